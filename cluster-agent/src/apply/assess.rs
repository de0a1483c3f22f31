//! Assesses the objects of a payload, together with the workloads that Argo CD or Flux deploys for them.

use crds::{AssignedWorkload, ObjectRef};
use serde_json::Value;

use super::Applier;
use super::errors::Error;
use crate::cluster::assignment::Assignment;
use crate::cluster::discovery::Kind;
use crate::cluster::gitops::is_for_other_cluster;
use crate::cluster::{limits, objects};
use crate::health::footprint::MAX_MANAGED_WORKLOADS;
use crate::health::live_objects::LiveObject;

impl Applier {
    /// Assesses an object of the payload.
    pub(super) async fn assess_object(
        &self,
        assignment: &Assignment,
        object: &ObjectRef,
        kind: &Kind,
        value: Value,
    ) -> Result<LiveObject, Error> {
        if object.is_application() {
            Box::pin(self.assess_application(assignment, object, kind, value)).await
        } else if object.is_helm_release() && !is_for_other_cluster(&value) {
            Box::pin(self.assess_release(assignment, kind, value)).await
        } else {
            Ok(self.inspector.assess_object(assignment, value, kind).await?)
        }
    }

    /// Adds the workloads that `parent` deploys to it. Returns the reason if some are left out.
    pub(super) async fn read_workloads(
        &self,
        assignment: &Assignment,
        targets: &[AssignedWorkload],
        parent: &mut LiveObject,
    ) -> Result<Option<String>, Error> {
        let mut unreadable =
            (targets.len() > MAX_MANAGED_WORKLOADS).then(|| format!("there are more than {MAX_MANAGED_WORKLOADS}"));
        for target in targets.iter().take(MAX_MANAGED_WORKLOADS) {
            if let Err(denied) = self.policy.check_images(target) {
                unreadable = Some(denied.to_string());
                continue;
            }
            let live = limits::hold_packed(Box::pin(self.read_managed_workload(assignment, target))).await?;
            parent.workloads.insert(&target.object(), live);
        }
        Ok(unreadable)
    }

    async fn read_managed_workload(
        &self,
        assignment: &Assignment,
        target: &AssignedWorkload,
    ) -> Result<Option<LiveObject>, Error> {
        let object = target.object();
        let Some(kind) = self.kinds.find(&self.client, &object).await? else { return Ok(None) };
        let Some(value) = objects::read(&self.client, &object, &kind).await? else { return Ok(None) };
        Ok(Some(self.inspector.assess_object(assignment, value, &kind).await?))
    }
}
