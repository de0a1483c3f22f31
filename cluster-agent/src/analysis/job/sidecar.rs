//! Continues or keeps a Job whose pods linger because of an injected sidecar. Every write can be repeated.

use crds::ObjectRef;
use kube::api::{DynamicObject, Patch, PatchParams};
use serde_json::{Value, json};

use super::manifest::{FIELD_MANAGER, Owner};
use super::verdict::{self, FAILURES_ANNOTATION, JobPod, count_at};
use super::{JobProvider, JobQuery};
use crate::cluster::discovery::Kind;
use crate::cluster::{self, Error, objects};

impl JobProvider {
    /// Lets the Job controller start the next pods.
    pub(super) async fn unblock_job(&self, job: &ObjectRef, live: &Value, pods: &[JobPod]) -> Result<(), Error> {
        // A pod that has passed stays as evidence, because Kubernetes would count its deletion as a failure.
        let passed = pods.iter().filter(|pod| pod.is_lingering && !pod.needs_retry()).count();
        let requested = Owner::of(live).map_or(1, |owner| owner.parallelism.max(1));
        let parallelism = requested.saturating_add(passed).min(count_at(live, "/spec/completions"));
        if parallelism > count_at(live, "/spec/parallelism") {
            self.patch_job(job, live, pods, &json!({"parallelism": parallelism})).await?;
        } else if pods.iter().any(JobPod::needs_retry) {
            self.patch_job(job, live, pods, &json!({})).await?;
        }
        let kind = Kind { resource: cluster::resource("", "v1", "Pod", "pods"), ..self.kind.clone() };
        for pod in pods.iter().filter(|pod| pod.needs_retry()) {
            let object = ObjectRef {
                api_version: "v1".to_owned(),
                kind: "Pod".to_owned(),
                namespace: job.namespace.clone(),
                name: pod.name.clone(),
            };
            objects::delete(&self.client, &object, &kind, &pod.uid).await?;
        }
        Ok(())
    }

    /// Protects the logs of a failed Job from the cleanup and the deadline. An error must not withhold the verdict.
    pub(super) async fn keep_failed_job(&self, query: &JobQuery<'_>, live: &Value, pods: &[JobPod]) {
        if verdict::has_failed(live) {
            return;
        }
        let object = query.object();
        // Only the deadline stops the other pods of a load test.
        let is_working = pods.iter().any(JobPod::is_working);
        let spec = if is_working { json!({}) } else { json!({"activeDeadlineSeconds": null}) };
        let result = tokio::time::timeout(query.timeout / 3, self.patch_job(&object, live, pods, &spec)).await;
        if !matches!(result, Ok(Ok(()))) {
            tracing::warn!(%object, ?result, "failed to mark the analysis Job as failed; its logs will not be kept");
        }
    }

    /// Records the failures of the pods, and merges `spec` into the Job. Fails if the Job has been replaced.
    async fn patch_job(&self, job: &ObjectRef, live: &Value, pods: &[JobPod], spec: &Value) -> Result<(), Error> {
        let failures = json!(verdict::list_failures(live, pods)).to_string();
        let metadata = json!({"uid": live["metadata"]["uid"], "annotations": {FAILURES_ANNOTATION: failures}});
        let patch = Patch::Merge(json!({"metadata": metadata, "spec": spec}));
        let parameters = PatchParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PatchParams::default() };
        let api = cluster::api::<DynamicObject>(&self.client, &self.kind.resource, &job.namespace);
        cluster::call_mutation("patch an analysis Job", api.patch(&job.name, &parameters, &patch)).await.map(drop)
    }
}
