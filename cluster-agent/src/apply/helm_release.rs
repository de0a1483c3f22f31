//! Judges the workloads of a `HelmRelease` like those of the payload (rule 88).
//!
//! helm-controller checks them at most until its action ends, and with `disableWait` not at all.

use crds::deletion::{KEEP_PATCH, Retention, is_protected_kind, may_have_dependents, may_own_data};
use crds::{Intent, Manifest, MeasuredWorkload, ObjectRef, WORKLOADS_ANNOTATION};
use serde_json::Value;

use crate::apply::errors::Error;
use crate::apply::{Applier, SyncContext};
use crate::cluster::assignment::Assignment;
use crate::cluster::discovery::Kind;
use crate::health::footprint::Footprint;
use crate::health::gitops::{managed_objects, managed_workloads};
use crate::health::live_objects::{LiveObject, LiveObjects};
use crate::health::readiness::{Readiness, items_at, string_at};

impl Applier {
    /// Assesses a `HelmRelease` for this cluster, which is ready only while its workloads are.
    pub(super) async fn assess_release(
        &self,
        assignment: &Assignment,
        kind: &Kind,
        value: Value,
    ) -> Result<LiveObject, Error> {
        let targets = managed_workloads(&value);
        let flux_waits = value["spec"]["upgrade"]["disableWait"] != true
            && !items_at(&value, "/spec/healthCheckExprs").any(|check| check["apiVersion"] == "apps/v1");
        let mut release = self.inspector.assess_object(assignment, value, kind).await?;
        let unreadable = self.read_workloads(assignment, &targets, &mut release).await?;
        if release.readiness == Readiness::Ready {
            let remedy = "to rely on Flux, set disableWait to false, and remove healthCheckExprs";
            release.judge_workloads(unreadable.filter(|_| !flux_waits).map(|cause| format!("{cause}; {remedy}")));
        }
        Ok(release)
    }
}

/// Returns the workloads of the releases that a `HelmRelease` is about to take over, so that their old faults are recorded.
pub(super) fn footprint_before_takeover(assignment: &Assignment, live_objects: &LiveObjects) -> Footprint {
    let mut footprint = Footprint::default();
    for (object, manifest) in assignment.bundled.iter() {
        if assignment.spec.intent == Intent::Observe && object.is_helm_release() && live_objects.get(object).is_none() {
            let manifest = Manifest(manifest.unpack());
            let declared: Vec<_> = manifest.declared_workloads().into_iter().flatten().flatten().collect();
            footprint.add(&Footprint::of_object(&manifest.0).with_listed(declared.iter()));
        }
    }
    footprint
}

/// Returns true if the installation of a release took over running workloads, which an uninstall would delete.
pub(super) fn has_older_workloads(release: &LiveObject) -> bool {
    let created_at = |live: &LiveObject| string_at(&live.value.unpack(), "/metadata/creationTimestamp").to_owned();
    release.workloads.0.iter().flat_map(|(_, live)| live).any(|live| created_at(live) < created_at(release))
}

/// Returns the object, without its finalizer if it is a `HelmRelease` whose uninstall deletes no data and stops all pods.
pub(super) fn without_harmless_finalizer(release: &LiveObject) -> Value {
    let mut value = release.value.unpack();
    let Some(kept) = list_kept_objects(&value) else { return value };
    let is_known = value["status"]["inventory"].is_object() || value["status"]["storageNamespace"].is_null();
    let is_deletable =
        |object: &ObjectRef| release.workloads.value(object).is_some_and(|live| Retention::of(object, &live).is_none());
    // Flux does not uninstall a suspended release, so its pods would outlive the rollback.
    if is_known
        && value["spec"]["suspend"] != true
        && !kept.iter().any(may_own_data)
        && managed_workloads(&value).iter().all(|one| is_deletable(&one.object()))
    {
        value["metadata"]["finalizers"].take();
    }
    value
}

/// Lists the objects that Helm keeps because of [`KEEP_PATCH`], or returns `None` if the release lacks that patch.
fn list_kept_objects(release: &Value) -> Option<Vec<ObjectRef>> {
    let patches = items_at(release, "/spec/postRenderers").flat_map(|one| items_at(one, "/kustomize/patches"));
    let targets: Vec<_> = patches.filter(|patch| patch["patch"] == KEEP_PATCH).map(|patch| &patch["target"]).collect();
    if targets.is_empty() {
        return None;
    }
    let is_named =
        |object: &ObjectRef| targets.iter().any(|one| one["kind"] == object.kind && one["name"] == object.name);
    let objects = managed_objects(release)
        .map(|[namespace, name, group, kind]| ObjectRef::in_group(group, kind, namespace, name));
    Some(
        objects.filter(|object| is_protected_kind(object) || may_have_dependents(object) || is_named(object)).collect(),
    )
}

impl SyncContext<'_> {
    /// Lists the objects of the live releases that stay if a release drops them.
    pub(super) fn list_kept_by_helm(&self) -> Vec<ObjectRef> {
        let releases = self.live_objects.0.iter().filter(|(object, _)| object.is_helm_release());
        releases.filter_map(|(_, live)| list_kept_objects(&live.as_ref()?.value.unpack())).flatten().collect()
    }

    /// Describes a workload that `render` did not see, because of `valuesFrom` or `lookup`.
    pub(super) fn describe_undeclared_workload(&self) -> Option<String> {
        self.desired.objects.iter().filter(|target| target.object.is_helm_release()).find_map(|target| {
            let declared: Vec<_> = Manifest(target.manifest.unpack()).declared_workloads()?.flatten().collect();
            let workloads = &self.live_objects.get(&target.object)?.workloads.0;
            let mut live = workloads.iter().filter_map(|(object, _)| MeasuredWorkload::of(object));
            let entry = live.find(|workload| !declared.contains(workload))?.to_entry();
            Some(format!("{entry} is not in {WORKLOADS_ANNOTATION}, so only successRate.workloads can measure it"))
        })
    }
}
