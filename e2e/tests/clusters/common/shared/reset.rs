//! The way back of a shared fleet to its first state, between two tests.
//!
//! Afterwards all parts run, with their first configuration and the usual traffic. The hub has no rollout, action or Event.
//! The members have no assignment, their nodes take pods, and their sample workloads are as new. Other objects that a test
//! has made stay, so it gives them names of its own. The controllers' past and counters and Prometheus' series stay, too.

use std::fmt::Debug;

use e2e::harness::{CHECKOUT, EDGE, LEDGER};
use e2e::playground::{Playground, samples};
use futures::future::join_all;
use k8s_openapi::api::apps::v1::{DaemonSet, Deployment, StatefulSet};
use k8s_openapi::api::core::v1::{Event, Node, Pod};
use kube::api::{DeleteParams, ListParams};
use kube::{Api, Client, Resource, ResourceExt};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::common::{controllers, eventually, kubectl, until_rolled_out};

/// The settings with which a fleet has started.
pub struct Baseline {
    configuration: Value,
}

impl Baseline {
    pub fn of(playground: &Playground) -> Self {
        Self { configuration: playground.configuration().unwrap() }
    }

    pub async fn restore(&self, playground: &Playground) {
        if playground.configuration().unwrap() != self.configuration {
            playground.configure(|config| config.clone_from(&self.configuration)).await.unwrap();
            // They would take it up by themselves, but in the next test.
            controllers::stop_all(playground).await;
            controllers::start_all(playground).await;
        }
        for part in playground.part_names() {
            if playground.pid(&part).unwrap().is_none() {
                playground.start_part(&part).await.unwrap();
            }
        }
        if playground.prometheus().is_ok() {
            playground.shape_traffic(&[]).unwrap();
        }
        playground.kubectl().ok(&["delete", "csro,rolloutactions", "--all", "--timeout=100s"]).await.unwrap();
        join_all(playground.member_names().iter().map(|member| restore_member(playground, member))).await;
        for workload in [CHECKOUT, LEDGER, EDGE] {
            until_rolled_out(playground, None, workload).await;
        }
        let events: Api<Event> = Api::default_namespaced(playground.hub().client().await.unwrap());
        events.delete_collection(&DeleteParams::default(), &ListParams::default()).await.unwrap();
        playground.await_reachable().await.unwrap();
    }
}

async fn restore_member(playground: &Playground, member: &str) {
    let client = playground.member(member).unwrap().client().await.unwrap();
    until_there_is_no(&Api::<crds::RolloutAssignment>::all(client.clone()), &ListParams::default()).await;
    let nodes: Api<Node> = Api::all(client.clone());
    for node in nodes.list(&ListParams::default().fields("spec.unschedulable=true")).await.unwrap() {
        nodes.uncordon(&node.name_any()).await.unwrap();
    }
    let deleted = tokio::join!(
        delete_if_changed::<Deployment>(&client, CHECKOUT.name),
        delete_if_changed::<StatefulSet>(&client, LEDGER.name),
        delete_if_changed::<DaemonSet>(&client, EDGE.name),
    );
    if deleted != (false, false, false) {
        kubectl(playground, member).set_up(&samples::workloads("v1")).await.unwrap();
    }
}

/// Deletes a sample workload that a test has changed, with its pods. True if it has done so.
async fn delete_if_changed<K>(client: &Client, name: &str) -> bool
where
    K: Resource<Scope = kube::core::NamespaceResourceScope, DynamicType = ()> + Clone + DeserializeOwned + Debug,
{
    let workloads: Api<K> = Api::namespaced(client.clone(), samples::NAMESPACE);
    let found = workloads.get_opt(name).await.unwrap();
    if found.as_ref().is_some_and(|found| found.meta().generation == Some(1) && found.labels().is_empty()) {
        return false;
    }
    if found.is_some() {
        workloads.delete(name, &DeleteParams::background()).await.unwrap();
    }
    let pods: Api<Pod> = Api::namespaced(client.clone(), samples::NAMESPACE);
    until_there_is_no(&pods, &ListParams::default().labels(&format!("app={name}"))).await;
    true
}

async fn until_there_is_no<K>(objects: &Api<K>, which: &ListParams)
where
    K: Resource<DynamicType = ()> + Clone + DeserializeOwned + Debug,
{
    eventually(&format!("the {} of the last test to be gone", K::plural(&())), || async {
        let left: Vec<String> = objects.list_metadata(which).await?.iter().map(ResourceExt::name_any).collect();
        Ok(if left.is_empty() { Ok(()) } else { Err(format!("{left:?}")) })
    })
    .await;
}
