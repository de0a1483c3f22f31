//! A Deployment with a rollout of the same name, and what the members really run of it.

use std::collections::BTreeSet;
use std::time::Duration;

use crds::{ClusterScopeRolloutStatus, Phase};
use e2e::harness::{self, CHECKOUT, WatchedWorkload, wait_for};
use e2e::playground::{Playground, Rule, samples};
use serde_json::{Value, json};

use crate::common::pods::{self, Pods};
use crate::common::{EAST, MARS, TIMEOUT, WEST, apply, status, wait_for_rolled_out};

/// The real members, in the order of their updates.
pub const MEMBERS: [&str; 3] = [EAST, WEST, MARS];

/// One test's workload in `shop`. It starts with the tag `v1`.
pub struct Service<'a> {
    pub playground: &'a Playground,
    pub name: &'static str,
}

impl<'a> Service<'a> {
    /// Creates the Deployment on the real members, and waits until it has a baseline.
    pub async fn create(playground: &'a Playground, name: &'static str) -> Self {
        Self::create_edited(playground, name, |_| ()).await
    }

    /// Like [`Self::create`], with a change to the Deployment.
    pub async fn create_edited(playground: &'a Playground, name: &'static str, edit: fn(&mut Value)) -> Self {
        let service = Self { playground, name };
        service.deploy(edit).await;
        service.wait_for_baseline().await;
        service
    }

    /// Creates the Deployment on the real members, and waits until it is ready.
    pub async fn deploy(&self, edit: fn(&mut Value)) {
        let Self { playground, name } = *self;
        let mut deployment = pods::workload("Deployment", name, "v1", json!({"replicas": 3}));
        deployment["spec"]["template"]["spec"]["containers"][0]["image"] = json!(samples::image(name, "v1"));
        edit(&mut deployment);
        for member in MEMBERS {
            pods::apply_objects(playground, member, std::slice::from_ref(&deployment)).await;
        }
        wait_for_rolled_out(playground, None, self.workload()).await;
    }

    /// Waits until every real member has served about ten seconds of traffic.
    pub async fn wait_for_baseline(&self) {
        wait_for_rolled_out(self.playground, None, self.workload()).await;
        for member in MEMBERS {
            let requests = self.select_requests(member);
            self.wait_for_series(&format!("sum(increase({requests}[10m])) > 500"), 0).await;
        }
    }

    /// Like [`Self::create`], and waits for three minutes of traffic, from which the gate knows how many answers to expect.
    pub async fn create_with_history(playground: &'a Playground, name: &'static str) -> Self {
        let service = Self::create(playground, name).await;
        for member in MEMBERS {
            service.wait_for_series(&format!("{} offset 3m", service.select_requests(member)), 3).await;
        }
        service
    }

    fn workload(&self) -> WatchedWorkload<'static> {
        WatchedWorkload { name: self.name, ..CHECKOUT }
    }

    /// Returns the PromQL selector of a member's request counters.
    pub fn select_requests(&self, member: &str) -> String {
        format!(r#"http_requests_total{{cluster="{member}",workload="{}"}}"#, self.name)
    }

    /// Waits until a query has a result, for `minutes` longer than usual.
    pub async fn wait_for_series(&self, query: &str, minutes: u64) {
        wait_for(query, Duration::from_mins(minutes) + TIMEOUT, || async {
            let series = self.playground.prometheus()?.query(query).await?;
            Ok(if series.is_empty() { Err("no series".to_owned()) } else { Ok(()) })
        })
        .await
        .unwrap();
    }

    /// Sets the traffic of a member's pods, or of those with a tag.
    pub fn set_traffic(&self, member: &str, tag: Option<&str>, rule: Rule) {
        let tag = tag.map(|tag| format!(":{tag}")).unwrap_or_default();
        self.playground.set_traffic_rule(&format!("{member}/{}{tag}", self.name), rule).unwrap();
    }

    /// Releases a tag to the `members` in canary steps, with a short soak.
    pub async fn release(&self, tag: &str, members: &[&str], steps: Value) {
        let strategy = json!({"maxConcurrency": members.len(), "canary": {"steps": steps, "soak": 15}});
        self.apply_rollout(tag, json!({"targetClusters": members, "rolloutStrategy": strategy})).await;
    }

    /// Applies the rollout. `spec` has the fields other than the workload.
    pub async fn apply_rollout(&self, tag: &str, mut spec: Value) {
        let images = json!({"app": samples::image(self.name, tag)});
        spec["workload"] = json!({"kind": "Deployment", "namespace": "shop", "name": self.name, "images": images});
        let rollout = json!({
            "apiVersion": "rollout.example.com/v1alpha1",
            "kind": "ClusterScopeRollout",
            "metadata": {"name": self.name},
            "spec": spec,
        });
        apply(self.playground, &rollout.to_string()).await;
    }

    /// Runs an action of the plugin, such as `resume`.
    pub async fn run_action(&self, action: &str) {
        self.playground.plugin().ok(&[action, self.name, "--reason", "test"]).await.unwrap();
    }

    /// Waits until the status satisfies the predicate, for `minutes` longer than usual. Fails as soon as the run ends otherwise.
    pub async fn wait_for_status(
        &self,
        description: &str,
        minutes: u64,
        predicate: impl Fn(&ClusterScopeRolloutStatus) -> bool,
    ) -> ClusterScopeRolloutStatus {
        let description = format!("rollout {} {description}", self.name);
        let status = wait_for(&description, Duration::from_mins(minutes) + TIMEOUT, || async {
            let status = status(self.playground, self.name).await?;
            let has_ended = matches!(status.phase, Some(Phase::Succeeded | Phase::RolledBack));
            Ok(if has_ended || predicate(&status) { Ok(status) } else { Err(format!("{status:#?}")) })
        })
        .await
        .unwrap();
        assert!(predicate(&status), "expected {description}, but the run has ended: {status:#?}");
        status
    }

    pub async fn wait_for_phase(&self, phase: Phase, minutes: u64) -> ClusterScopeRolloutStatus {
        let description = format!("to be {}", phase.as_str());
        self.wait_for_status(&description, minutes, |status| status.phase == Some(phase)).await
    }

    pub async fn wait_for_reason(&self, reason: &str, minutes: u64) -> ClusterScopeRolloutStatus {
        self.wait_for_status(&format!("to wait for {reason}"), minutes, |status| reason_of(status) == reason).await
    }

    pub async fn pods(&self, member: &str) -> Pods {
        Pods::of_workload(self.playground, member, self.name).await
    }

    /// Asserts the tag of each of the [`MEMBERS`], on all pods that are not terminating.
    pub async fn assert_tags(&self, tags: [&str; 3]) {
        for (member, tag) in MEMBERS.into_iter().zip(tags) {
            let pods = self.pods(member).await.list().await.unwrap();
            let running: BTreeSet<_> = pods.iter().map(|pod| pod.tag.as_str()).collect();
            assert_eq!(running, BTreeSet::from([tag]), "{member}");
        }
    }

    /// Returns how often the Deployment of each of the [`MEMBERS`] has changed. An update and its rollback are two changes.
    pub async fn count_changes(&self) -> [i64; 3] {
        let clients = self.playground.member_clients().await.unwrap();
        let views = harness::views(&clients, self.workload()).await.unwrap();
        MEMBERS.map(|member| views[member].generation - 1)
    }
}

/// Returns what a rollout waits for, or an empty string.
pub fn reason_of(status: &ClusterScopeRolloutStatus) -> &str {
    status.waiting_on.as_ref().map_or("", |waiting| waiting.reason.as_str())
}
