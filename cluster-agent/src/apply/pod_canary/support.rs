//! Determines before an update whether it could start with a pod canary. The hub knows whether its step asks for one.

use crds::pod_canary::{
    Obstacle, Update, check_workload, find_scaled_stateful_set, has_other_content, is_reloaded, is_stateful_set,
    is_used_by, replaces_pods,
};
use crds::{AssignedWorkload, CanaryPods, ObjectRef, PodCanarySupport};
use field_ownership::pod_canary::without_canary;
use kube::Client;
use serde_json::Value;

use crate::apply::desired::DesiredObject;
use crate::apply::errors::Error;
use crate::apply::{Applier, SyncContext};
use crate::cluster::assignment::{MAX_MESSAGE_CHARS, truncate_message};
use crate::cluster::autoscalers::AutoscalerCache;
use crate::cluster::discovery::Kind;
use crate::cluster::gitops::FieldsToSet;
use crate::cluster::workload::Workload;
use crate::cluster::{claims, objects, watch_scopes};
use crate::health::readiness::items_at;

impl Applier {
    /// Returns the support for a change to the images of a workload.
    pub(in crate::apply) async fn find_image_support(
        &self,
        target: &AssignedWorkload,
        manager: &str,
    ) -> Result<PodCanarySupport, Error> {
        let object = &target.object();
        let live = objects::read(&self.client, object, &Kind::of_workload(target.kind)).await?.unwrap_or_default();
        let paths = Workload::from_json(&live).map(|live| live.paths_of(&target.images)).unwrap_or_default();
        let images = FieldsToSet { object: ("apps", &object.kind, &object.name), paths: &paths, manager };
        let mut autoscalers = AutoscalerCache::default();
        let obstacle =
            find_obstacle(&self.client, &mut autoscalers, object, &without_canary(live), Some(images)).await?;
        Ok(obstacle.map(|obstacle| refuse(object, &obstacle)).unwrap_or_default())
    }

    /// Returns the support for a change to manifests or fields, or `None` if it replaces no pod and no workload.
    pub(in crate::apply) async fn find_manifest_support(
        &self,
        ctx: &SyncContext<'_>,
    ) -> Result<Option<PodCanarySupport>, Error> {
        let mut workloads = Vec::new();
        let mut autoscalers = AutoscalerCache::default();
        for target in &ctx.desired.objects {
            let object = &target.object;
            let is_relevant = target.is_field_patch || object.serves_requests() || object.deploys_other_objects();
            let Some((old, next)) = is_relevant.then(|| ctx.predict(target)).flatten() else { continue };
            let is_borrowed = ctx.live_objects.get(object).is_some_and(|live| live.has_borrowed_fields);
            let obstacle = if target.is_field_patch && old != next {
                Some(check_workload(object, &next).err().unwrap_or(Obstacle::FieldPatch))
            } else if target.is_field_patch {
                continue;
            } else if !is_borrowed && !replaces_pods(object, &old, &next) {
                let Some(config_map) = ctx.find_reloaded_config(&old) else { continue };
                Some(Obstacle::Reloader(config_map))
            } else if ctx.dry_runs.replacements.contains(object) {
                Some(Obstacle::Replacement)
            } else if workloads.len() == CanaryPods::MAX_WORKLOADS {
                Some(Obstacle::TooMany)
            } else if let Some(autoscaler) = ctx.find_desired_autoscaler(object) {
                Some(Obstacle::Autoscaler(autoscaler.to_string()))
            } else {
                find_obstacle(&self.client, &mut autoscalers, object, &next, None).await?
            };
            if let Some(obstacle) = obstacle {
                return Ok(Some(refuse(object, &obstacle)));
            }
            workloads.push(old);
        }
        if let Some((object, obstacle)) = ctx.build_update().find_obstacle(&workloads) {
            return Ok(Some(refuse(object, &obstacle)));
        }
        Ok((!workloads.is_empty()).then(|| ctx.find_shared_objects(&workloads)))
    }
}

/// Checks a workload whose update replaces pods. `images` are the changed fields, or `None` if the payload is its manifest.
pub(crate) async fn find_obstacle(
    client: &Client,
    autoscalers: &mut AutoscalerCache,
    object: &ObjectRef,
    next: &Value,
    images: Option<FieldsToSet<'_>>,
) -> Result<Option<Obstacle>, Error> {
    if let Err(obstacle) = check_workload(object, next) {
        return Ok(Some(obstacle));
    }
    if let Some(obstacle) = find_live_autoscaler(client, autoscalers, object).await? {
        return Ok(Some(obstacle));
    }
    for volume in items_at(next, "/spec/template/spec/volumes") {
        if let Some(claim) = volume["persistentVolumeClaim"]["claimName"].as_str()
            && object.kind == "Deployment"
            && claims::is_exclusive(client, &object.namespace, claim).await?
        {
            watch_scopes::mark_unwatched();
            return Ok(Some(Obstacle::Volume(claim.to_owned())));
        }
    }
    let Some(owner) = Workload::from_json(next).and_then(|workload| workload.gitops_owner) else { return Ok(None) };
    let Some(images) = images else { return Ok(Some(Obstacle::GitOps)) };
    // A user removes this obstacle in an object of Argo CD or Flux.
    let conflict = owner.find_canary_conflict(client, next, images).await.inspect(|_| watch_scopes::mark_unwatched());
    Ok(conflict.map(Obstacle::Reverted))
}

/// Returns the obstacle if `object` is a `StatefulSet` that an autoscaler in the cluster targets.
pub(crate) async fn find_live_autoscaler(
    client: &Client,
    autoscalers: &mut AutoscalerCache,
    object: &ObjectRef,
) -> Result<Option<Obstacle>, Error> {
    if !is_stateful_set(object) {
        return Ok(None);
    }
    match autoscalers.find(client, object).await {
        // Every observation asks, so a missing permission must not stop the rollouts without a canary.
        Err(error) if !error.is_overload() => Ok(Some(Obstacle::UnknownAutoscalers(error.to_string()))),
        found => Ok(found?.map(Obstacle::Autoscaler)),
    }
}

impl SyncContext<'_> {
    /// Returns an autoscaler in the payload that targets the `StatefulSet` `object`. It may not exist yet.
    fn find_desired_autoscaler(&self, object: &ObjectRef) -> Option<&ObjectRef> {
        let may_scale = |target: &&DesiredObject| {
            target.object.kind.ends_with("Autoscaler") || target.object.kind == "ScaledObject"
        };
        let scales_object = |target: &&DesiredObject| {
            find_scaled_stateful_set(&target.manifest.unpack()).is_some_and(|set| set.is_same(object))
        };
        self.desired.objects.iter().filter(may_scale).find(scales_object).map(|target| &target.object)
    }

    fn build_update(&self) -> Update {
        let mut update = Update::default();
        for target in self.desired.objects.iter().filter(|target| Update::involves(&target.object)) {
            let (old, mut next) = self.predict(target).unwrap_or_else(|| (Value::Null, target.manifest.unpack()));
            // A Service that waits for other pods still moves all its requests at once.
            if let Some(last) = self.transition.finals.iter().find(|last| last.object == target.object) {
                next = last.next_content(&old);
            }
            update.add(&target.object, &old, &next);
        }
        for object in self.desired.to_prune.iter().filter(|object| Update::involves(object)) {
            update.add(object, &self.live_objects.value(object).unwrap_or_default(), &Value::Null);
        }
        update
    }

    /// Returns an object before and after the change, if it exists.
    pub(super) fn predict(&self, target: &DesiredObject) -> Option<(Value, Value)> {
        let old = self.live_objects.value(&target.object)?;
        let next = match self.dry_runs.next_content(&target.object) {
            Some(next) => next,
            None if self.diff().is_object_in_sync(target) => old.clone(),
            None => target.next_content(&old),
        };
        Some((old, next))
    }

    /// Returns the name of a changed `ConfigMap` for which Reloader would restart several pods of `workload`.
    fn find_reloaded_config(&self, workload: &Value) -> Option<String> {
        if !is_reloaded(workload) {
            return None;
        }
        let config_maps = self.desired.objects.iter().filter(|target| target.object.is_config_map());
        let mut changes = config_maps.filter_map(|target| self.predict(target));
        let (old, _) = changes.find(|(old, next)| is_used_by(old, workload) && has_other_content(old, next))?;
        old["metadata"]["name"].as_str().map(str::to_owned)
    }

    /// Finds the changed objects that the old pods of `workloads` use.
    fn find_shared_objects(&self, workloads: &[Value]) -> PodCanarySupport {
        let mut shared = Vec::new();
        // The other groups have nothing that pods use, but they have the largest objects.
        for target in self.desired.objects.iter().filter(|one| matches!(one.object.group(), "" | "networking.k8s.io")) {
            let Some((old, next)) = self.predict(target) else { continue };
            if workloads.iter().any(|workload| is_used_by(&old, workload)) && has_other_content(&old, &next) {
                shared.push(target.object.to_string());
            }
        }
        PodCanarySupport { obstacle: None, shared_objects: truncate_message(&shared.join(", ")) }
    }
}

fn refuse(object: &ObjectRef, obstacle: &Obstacle) -> PodCanarySupport {
    // The text can have configuration to copy, whose values must not be elided.
    let text = crds::truncate_middle(&format!("{object} {obstacle}"), MAX_MESSAGE_CHARS);
    PodCanarySupport { obstacle: Some(text), ..Default::default() }
}
