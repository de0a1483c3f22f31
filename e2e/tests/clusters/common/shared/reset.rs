//! Resets a shared fleet to its initial state between tests.
//!
//! After a reset, all parts run with their initial configuration and default traffic. The hub has no rollouts, actions,
//! rejections or Events. The members have no assignments, their nodes are schedulable, and their sample workloads are pristine.
//! Other objects that a test created remain, so tests must use unique names. The controllers' history and counters and
//! the Prometheus series also remain, except for past errors.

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

use crate::common::{controllers, deletion, eventually, member_kubectl, wait_for_rolled_out};

/// A fleet's initial settings.
pub struct Baseline {
    configuration: Value,
}

impl Baseline {
    pub fn capture(playground: &Playground) -> Self {
        Self { configuration: playground.configuration().unwrap() }
    }

    pub async fn restore(&self, playground: &Playground) {
        let current = playground.configuration().unwrap();
        if current != self.configuration {
            // Only the changed sections are restored, because each replica has its own addresses in the others.
            let is_changed = |key: &str| current[key] != self.configuration[key];
            let restore = |config: &mut Value| {
                let sections = config.as_object_mut().unwrap();
                sections.retain(|key, _| !is_changed(key));
                sections.extend(
                    self.configuration.as_object().unwrap().clone().into_iter().filter(|(key, _)| is_changed(key)),
                );
            };
            playground.configure(restore).await.unwrap();
            // The controllers would reload the configuration themselves, but only during the next test.
            controllers::stop_all(playground).await;
            controllers::start_all(playground).await;
        }
        for part in playground.part_names() {
            if playground.pid(&part).unwrap().is_none() {
                playground.start_part(&part).await.unwrap();
            }
        }
        if playground.prometheus().is_ok() {
            playground.set_traffic_rules(&[]).unwrap();
        }
        deletion::orphan(playground, "--all").await;
        deletion::forget_rejections(playground).await;
        playground
            .kubectl()
            .ok(&["delete", "rolloutactions,roat,ropol,rostrat", "--all", "--timeout=100s"])
            .await
            .unwrap();
        join_all(playground.member_names().iter().map(|member| restore_member(playground, member))).await;
        if !playground.member_names().is_empty() {
            for workload in [CHECKOUT, LEDGER, EDGE] {
                wait_for_rolled_out(playground, None, workload).await;
            }
        }
        if let Ok(prometheus) = playground.prometheus() {
            // The errors of one test would postpone the updates of the next for two minutes (rule 91).
            prometheus.delete_samples(r#"http_requests_total{code!="200"}"#).await.unwrap();
        }
        let events: Api<Event> = Api::default_namespaced(playground.hub().client().await.unwrap());
        events.delete_collection(&DeleteParams::default(), &ListParams::default()).await.unwrap();
        playground.wait_until_reachable().await.unwrap();
    }
}

async fn restore_member(playground: &Playground, member: &str) {
    let client = playground.member(member).unwrap().client().await.unwrap();
    wait_for_deletion(&Api::<crds::RolloutAssignment>::all(client.clone()), &ListParams::default()).await;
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
        member_kubectl(playground, member).apply_unvalidated(&samples::workloads("v1")).await.unwrap();
    }
}

/// Deletes a sample workload and its pods if a test changed it. Returns true if it must be recreated.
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
    wait_for_deletion(&pods, &ListParams::default().labels(&format!("app={name}"))).await;
    true
}

async fn wait_for_deletion<K>(objects: &Api<K>, params: &ListParams)
where
    K: Resource<DynamicType = ()> + Clone + DeserializeOwned + Debug,
{
    eventually(&format!("the previous test's {} to be deleted", K::plural(&())), || async {
        let remaining: Vec<String> = objects.list_metadata(params).await?.iter().map(ResourceExt::name_any).collect();
        Ok(if remaining.is_empty() { Ok(()) } else { Err(format!("{remaining:?}")) })
    })
    .await;
}
