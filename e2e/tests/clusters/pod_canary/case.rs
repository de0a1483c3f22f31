//! A workload with its own rollout, so that several cases can run concurrently on one fleet.

use std::collections::BTreeSet;

use crds::{ClusterScopeRolloutStatus, Phase};
use e2e::kubectl::Kubectl;
use e2e::playground::{Playground, samples};
use serde_json::{Value, json};

use crate::common::pods::{PodView, Pods, workload};
use crate::common::{apply, eventually, member_kubectl, rollout_of, wait_for_approval, wait_for_phase};

/// A namespace in which manifests are not enabled, so that the admission policy compares every write.
pub const IMAGES_NAMESPACE: &str = "default";
/// The steps of a canary that lasts until it is approved.
pub const ONE_POD: &str = "[{setWeight: 100, pods: 1, approval: Required}]";
pub const MAX_SURGE: &str = "/spec/strategy/rollingUpdate/maxSurge";
/// Everything that a canary writes besides the template, as JSON pointers.
const BORROWED_FIELDS: [&str; 6] = [
    "/metadata/annotations/rollout.example.com~1pod-canary",
    "/spec/minReadySeconds",
    "/spec/progressDeadlineSeconds",
    MAX_SURGE,
    "/spec/strategy/rollingUpdate/maxUnavailable",
    "/spec/updateStrategy/rollingUpdate/partition",
];

/// Returns a spec that sets three borrowed fields, and leaves `progressDeadlineSeconds` to its default.
pub fn deployment_spec(replicas: u32) -> Value {
    let strategy = json!({"type": "RollingUpdate", "rollingUpdate": {"maxSurge": "60%", "maxUnavailable": 2}});
    json!({"replicas": replicas, "minReadySeconds": 1, "strategy": strategy})
}

pub struct Case<'a> {
    playground: &'a Playground,
    member: &'static str,
    /// The name of the workload and of the rollout.
    pub name: String,
    pub kind: &'static str,
    pub namespace: &'static str,
    /// The line of the rollout's spec that selects clusters.
    pub targets: String,
    pub deadline_seconds: u32,
    /// The pods before the canary.
    pub uids: BTreeSet<String>,
    /// The value and the owners of each borrowed field before the canary.
    pub fields: Value,
}

impl<'a> Case<'a> {
    pub fn new(playground: &'a Playground, member: &'static str, name: &str) -> Self {
        Self {
            playground,
            member,
            name: name.to_owned(),
            kind: "Deployment",
            namespace: IMAGES_NAMESPACE,
            targets: format!("targetClusters: [{member}]"),
            deadline_seconds: 600,
            uids: BTreeSet::new(),
            fields: Value::Null,
        }
    }

    /// Creates a Deployment with ten pods of `v1`.
    pub async fn create_deployment(playground: &'a Playground, member: &'static str, name: &str) -> Self {
        let mut case = Self::new(playground, member, name);
        case.create(deployment_spec(10)).await;
        case
    }

    /// Like [`Self::create_deployment`], with a canary of `v2` that awaits approval.
    pub async fn start_canary(playground: &'a Playground, member: &'static str, name: &str) -> Self {
        let case = Self::create_deployment(playground, member, name).await;
        case.release("v2", ONE_POD).await;
        case.wait_for_canary("v1", "v2").await;
        case
    }

    /// Creates the workload with `v1`, under another field manager than the agent's.
    pub async fn create(&mut self, spec: Value) {
        let replicas = usize::try_from(spec["replicas"].as_u64().unwrap()).unwrap();
        let mut object = workload(self.kind, &self.name, "v1", spec);
        object["metadata"]["namespace"] = json!(self.namespace);
        self.kubectl().apply_server_side(&object.to_string()).await.unwrap();
        self.wait_for_pods(&[("v1", replicas)]).await;
        self.run(&["rollout", "status", self.kind, &self.name]).await;
        self.record().await;
    }

    /// Records the pods and the fields with which later states are compared.
    pub async fn record(&mut self) {
        self.uids = self.pods().await.list_uids().await;
        self.fields = self.read_fields().await;
    }

    pub fn kubectl(&self) -> Kubectl {
        member_kubectl(self.playground, self.member)
    }

    /// Runs kubectl in the workload's namespace.
    pub async fn run(&self, arguments: &[&str]) -> String {
        self.kubectl().ok(&[&["-n", self.namespace][..], arguments].concat()).await.unwrap()
    }

    pub async fn pods(&self) -> Pods {
        Pods::of_workload(self.playground, self.member, &self.name).await.in_namespace(self.namespace)
    }

    pub async fn read(&self) -> Value {
        serde_json::from_str(&self.run(&["get", self.kind, &self.name, "-o=json", "--show-managed-fields"]).await)
            .unwrap()
    }

    pub async fn read_fields(&self) -> Value {
        let live = self.read().await;
        let mut fields = json!({});
        for pointer in BORROWED_FIELDS {
            let entries = live["metadata"]["managedFields"].as_array().unwrap().iter();
            let owners: BTreeSet<_> = entries
                .filter(|entry| entry["fieldsV1"].pointer(&pointer.replace('/', "/f:")).is_some())
                .map(|entry| [entry["manager"].as_str(), entry["operation"].as_str()])
                .collect();
            fields[pointer] = json!({"value": live.pointer(pointer), "owners": owners});
        }
        fields
    }

    pub fn image_payload(&self, tag: &str) -> String {
        let images = json!({"app": samples::image("app", tag)});
        let target = json!({"kind": self.kind, "namespace": self.namespace, "name": self.name, "images": images});
        format!("workload: {target}")
    }

    pub async fn release(&self, tag: &str, steps: &str) {
        self.release_payload(&self.image_payload(tag), steps).await;
    }

    pub async fn release_payload(&self, payload: &str, steps: &str) {
        let deadline = self.deadline_seconds;
        let strategy =
            format!("{{progressDeadlineSeconds: {deadline}, minReadySeconds: 0, canary: {{steps: {steps}, soak: 1}}}}");
        apply(self.playground, &rollout_of(&self.name, &self.targets, payload, &strategy)).await;
    }

    /// Runs `abort`, `resume` or `retry`.
    pub async fn act(&self, action: &str) {
        self.playground.plugin().ok(&[action, &self.name, "--reason", "test"]).await.unwrap();
    }

    pub async fn approve(&self, step: i32) {
        wait_for_approval(self.playground, &self.name, "", step).await;
        self.playground.plugin().ok(&["approve", &self.name, "--step", &step.to_string()]).await.unwrap();
    }

    /// Approves the canary, and checks the result.
    pub async fn promote(&self, tag: &str) {
        self.approve(1).await;
        self.wait_for_success(tag).await;
    }

    /// Waits until the workload has exactly these numbers of pods by tag, and all are ready.
    pub async fn wait_for_pods(&self, expected: &[(&str, usize)]) {
        let pods = self.pods().await;
        let total: usize = expected.iter().map(|(_, count)| count).sum();
        eventually(&format!("{} to run {expected:?}", self.name), || async {
            let found = pods.list().await?;
            let has_tags =
                expected.iter().all(|(tag, count)| found.iter().filter(|pod| pod.tag == *tag).count() == *count);
            let is_done = has_tags && found.len() == total && found.iter().all(PodView::is_ready);
            let states: Vec<_> = found.iter().map(|pod| (&pod.tag, pod.is_ready())).collect();
            Ok(if is_done { Ok(()) } else { Err(format!("tags and readiness: {states:?}")) })
        })
        .await;
    }

    /// Waits until a step awaits approval with these pods.
    pub async fn wait_for_step(&self, step: i32, expected: &[(&str, usize)]) -> ClusterScopeRolloutStatus {
        let status = wait_for_approval(self.playground, &self.name, "", step).await;
        self.wait_for_pods(expected).await;
        status
    }

    /// Waits until one new pod runs beside all recorded pods of a Deployment.
    pub async fn wait_for_canary(&self, old: &str, new: &str) -> ClusterScopeRolloutStatus {
        let status = self.wait_for_step(1, &[(old, self.uids.len()), (new, 1)]).await;
        assert!(self.pods().await.list_uids().await.is_superset(&self.uids), "{} lost an old pod", self.name);
        status
    }

    /// Waits until all pods have `tag`, and checks that the fields are back.
    pub async fn wait_for_success(&self, tag: &str) {
        let status = wait_for_phase(self.playground, &self.name, Phase::Succeeded).await;
        assert!(status.pod_canaries.is_empty(), "{:?}", status.pod_canaries);
        assert_eq!(self.read_fields().await, self.fields, "{}", self.name);
        self.wait_for_pods(&[(tag, self.uids.len())]).await;
    }

    pub async fn wait_for_rollback(&self, tag: &str) {
        wait_for_phase(self.playground, &self.name, Phase::RolledBack).await;
        self.wait_for_restore(tag).await;
    }

    /// Waits until the fields are back.
    pub async fn wait_for_fields(&self) {
        eventually(&format!("{} to have the fields {}", self.name, self.fields), || async {
            let fields = self.read_fields().await;
            Ok(if fields == self.fields { Ok(()) } else { Err(fields.to_string()) })
        })
        .await;
    }

    /// Waits until the fields are back, and only the recorded pods run.
    pub async fn wait_for_restore(&self, tag: &str) {
        self.wait_for_fields().await;
        self.wait_for_pods(&[(tag, self.uids.len())]).await;
        assert_eq!(self.pods().await.list_uids().await, self.uids, "{}", self.name);
    }
}
