//! Judges the workloads of a `HelmRelease` like those of the payload (rule 88).
//!
//! helm-controller checks them at most until its action ends, and with `disableWait` not at all.

use crds::deletion::is_helm_release;
use crds::{AssignedWorkload, Intent, Manifest, MeasuredWorkload, ObjectRef, WORKLOADS_ANNOTATION};
use serde_json::Value;

use crate::apply::errors::Error;
use crate::apply::{Applier, SyncContext};
use crate::cluster::assignment::Assignment;
use crate::cluster::discovery::Kind;
use crate::cluster::{limits, objects};
use crate::health::footprint::{Footprint, MAX_MANAGED_WORKLOADS};
use crate::health::gitops::{is_for_other_cluster, managed_workloads};
use crate::health::live_objects::{LiveObject, LiveObjects};
use crate::health::readiness::Readiness;

impl Applier {
    /// Assesses an object of the payload. A `HelmRelease` is ready only while its workloads are.
    pub(super) async fn assess_object(
        &self,
        assignment: &Assignment,
        object: &ObjectRef,
        kind: &Kind,
        value: Value,
    ) -> Result<LiveObject, Error> {
        if !is_helm_release(object) || is_for_other_cluster(&value) {
            return Ok(self.inspector.assess_object(assignment, value, kind).await?);
        }
        let targets = managed_workloads(&value);
        let flux_waits = value["spec"]["upgrade"]["disableWait"] != true;
        let mut release = self.inspector.assess_object(assignment, value, kind).await?;
        let mut unreadable = (targets.len() > MAX_MANAGED_WORKLOADS)
            .then(|| format!("the release has more than {MAX_MANAGED_WORKLOADS}; remove disableWait"));
        for target in targets.iter().take(MAX_MANAGED_WORKLOADS) {
            if let Some(rejection) = self.policy.check_images(target) {
                unreadable = Some(rejection);
                continue;
            }
            let live = limits::hold_packed(Box::pin(self.read_release_workload(assignment, target))).await?;
            release.workloads.insert(&target.object(), live);
        }
        if release.readiness == Readiness::Ready {
            judge_workloads(&mut release, unreadable.filter(|_| !flux_waits));
        }
        Ok(release)
    }

    async fn read_release_workload(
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

/// Gives a release that Flux has applied the readiness of its worst workload. `unreadable` says why some are not checked.
fn judge_workloads(release: &mut LiveObject, unreadable: Option<String>) {
    let mut problems = Vec::new();
    for (object, live) in &release.workloads.0 {
        let Some(live) = live else {
            problems.push(Readiness::InProgress(format!("{object} does not exist")));
            continue;
        };
        release.footprint.replace_managed(object, &live.footprint);
        release.is_partial |= live.is_partial;
        if !live.readiness.is_ready_or_unchecked() {
            problems.push(live.readiness.clone().map_message(|message| format!("{object}: {message}")));
        }
    }
    problems.extend(unreadable.map(|cause| Readiness::Held(format!("the agent cannot check the workloads: {cause}"))));
    let worst = problems.into_iter().min_by_key(|problem| matches!(problem, Readiness::Held(_)));
    release.readiness = worst.unwrap_or(Readiness::Ready);
}

/// Returns the workloads of the releases that a `HelmRelease` is about to take over, so that their old faults are recorded.
pub(super) fn footprint_before_takeover(assignment: &Assignment, live_objects: &LiveObjects) -> Footprint {
    let mut footprint = Footprint::default();
    for (object, manifest) in assignment.bundled.iter() {
        if assignment.spec.intent == Intent::Observe && is_helm_release(object) && live_objects.get(object).is_none() {
            let manifest = Manifest(manifest.unpack());
            let declared: Vec<_> = manifest.declared_workloads().into_iter().flatten().flatten().collect();
            footprint.add(&Footprint::of_object(&manifest.0).with_listed(declared.iter()));
        }
    }
    footprint
}

impl SyncContext<'_> {
    /// Describes a workload that `render` did not see, because of `valuesFrom` or `lookup`.
    pub(super) fn describe_undeclared_workload(&self) -> Option<String> {
        self.desired.objects.iter().filter(|target| is_helm_release(&target.object)).find_map(|target| {
            let declared: Vec<_> = Manifest(target.manifest.unpack()).declared_workloads()?.flatten().collect();
            let workloads = &self.live_objects.get(&target.object)?.workloads.0;
            let mut live = workloads.iter().filter_map(|(object, _)| MeasuredWorkload::of(object));
            let entry = live.find(|workload| !declared.contains(workload))?.to_entry();
            Some(format!("{entry} is not in {WORKLOADS_ANNOTATION}, so only successRate.workloads can measure it"))
        })
    }
}
