//! Assesses the readiness of live objects, reading related nodes, pods and storage classes as needed. The readiness
//! rules themselves are pure.

use cel_health::Health as CelHealth;
use crds::{HealthCheckExpr, Intent, ObjectRef};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::storage::v1::StorageClass;
use k8s_openapi::jiff::Timestamp;
use kube::{Api, Client};
use serde_json::Value;

use super::causes::{CauseFinder, PodOwner, describe_unready_pod};
use super::custom_checks::CheckRunner;
use super::footprint::{Footprint, PodSet, pod_selector};
use super::gitops::{PendingSync, SyncState};
use super::live_objects::{LiveObject, LiveObjects};
use super::pods::list_pods;
use super::readiness::rules::builtin::class_if_awaiting_consumer;
use super::readiness::{self, Readiness, integer_at, items_at, string_at};
use super::suspension::is_suspended;
use super::{baseline, flux, has_outdated_pods, health, nodes, pod_canary};
use crate::cluster::assignment::Assignment;
use crate::cluster::discovery::Kind;
use crate::cluster::json_object::JsonObject as _;
use crate::cluster::workload::Workload;
use crate::cluster::{Error, call, watch_scopes};
use crate::common::clock::now;

/// Grace period after a change during which an unready object is not diagnosed.
const GRACE_MILLIS: i64 = 5_000;
/// How long a controller has to report the first conditions of a new custom resource. The wait is short because some
/// kinds, such as those of Istio, have a status subresource that nothing writes.
const FIRST_STATUS_MILLIS: i64 = 10_000;

/// Assesses the health of live workloads and objects.
pub struct Inspector {
    client: Client,
    /// Diagnoses pods that are not ready.
    pub cause_finder: CauseFinder,
}

impl Inspector {
    /// Creates an inspector whose evidence includes up to `log_lines` log lines of a failed container.
    pub fn new(client: Client, log_lines: u8) -> Self {
        Self { cause_finder: CauseFinder { client: client.clone(), log_lines }, client }
    }

    /// Excludes unusable nodes from a workload's counts, excuses its old faults, and adds a diagnosis of its unready pods.
    pub async fn inspect_workload(
        &self,
        assignment: &Assignment,
        namespace: &str,
        name: &str,
        live: Workload,
    ) -> Result<Workload, Error> {
        if let Some(reason) = live.unreadable_canary {
            return Err(Error::unreadable_canary(&format!("{} {namespace}/{name}", live.kind), reason));
        }
        let now_millis = now().0.as_millisecond();
        let mut live = nodes::exclude_unusable(&self.client, namespace, live, now_millis).await?;
        let Some(all_pods) = PodSet::of_workload(namespace, name, &live) else { return Ok(live) };
        let selector = live.selector.clone();
        // Boxed because they contain several API calls that few reconciles need.
        Box::pin(pod_canary::find_canary(&self.client, assignment, &all_pods, &mut live)).await?;
        if let Some(set) = PodSet::of_workload(namespace, name, &live) {
            if live.is_narrowed() {
                let deadline = assignment.spec.deadline_seconds;
                live.blocked_reason =
                    Box::pin(pod_canary::find_lack_of_room(&self.client, &set, &live, deadline)).await?;
            }
            Box::pin(self.excuse_old_faults(assignment, &set, &mut live)).await?;
        }
        live.selector = selector;
        Box::pin(pod_canary::inspect_old_pods(&self.client, assignment, &all_pods, &mut live)).await?;
        let mut live = Box::pin(self.cause_finder.diagnose_workload(namespace, live, now_millis)).await;
        if let Some((fault, problem)) = live.canary_fault.as_mut().zip(live.problem.as_ref()) {
            *fault = format!("{fault}: {problem}");
        }
        pod_canary::describe_recreation(assignment, &mut live);
        Ok(live)
    }

    async fn excuse_old_faults(&self, assignment: &Assignment, set: &PodSet, live: &mut Workload) -> Result<(), Error> {
        let now = now().0.as_second();
        let mut before = set.find_baseline(assignment.baselines());
        let may_have_faults = assignment.records_baselines() || before.has_faults() || live.allows_clean_exits;
        let is_explained = health(live).is_healthy() || live.problem.is_some() || live.blocked_reason.is_some();
        let is_near_end = live.has_few_missing_pods() || !has_outdated_pods(live) || live.is_stalled(now * 1000);
        if !may_have_faults || is_explained || !is_near_end {
            return Ok(());
        }
        let pods = match list_pods(&self.client, set).await {
            Err(error) if !error.is_overload() => return Ok(()),
            pods => pods?,
        };
        if assignment.records_baselines() {
            before = baseline::record(&before, set.desired(), &pods, now);
        }
        // An old pod that could not start does not excuse a canary that never ran.
        if live.is_narrowed() {
            before.unavailable = 0;
            before.nodes.clear();
        }
        baseline::excuse_workload(live, &before, pods, now);
        Ok(())
    }

    /// Assesses an object with the built-in rules. A workload is inspected first.
    pub async fn assess_object(&self, assignment: &Assignment, value: Value, kind: &Kind) -> Result<LiveObject, Error> {
        self.assess_object_as(assignment, value, kind, None).await
    }

    /// Like [`Self::assess_object`], but starts from `readiness` if the caller has assessed the status.
    pub async fn assess_object_as(
        &self,
        assignment: &Assignment,
        value: Value,
        kind: &Kind,
        readiness: Option<Readiness>,
    ) -> Result<LiveObject, Error> {
        let [namespace, name] = ["/metadata/namespace", "/metadata/name"].map(|path| string_at(&value, path));
        let (health, mut footprint) = match Workload::from_json(&value) {
            Some(workload) => {
                let workload = self.inspect_workload(assignment, namespace, name, workload).await?;
                (Some(health(&workload)), Footprint::of_workload(namespace, name, &workload))
            }
            None => (None, Footprint::of_object(&value)),
        };
        let mut readiness = readiness
            .unwrap_or_else(|| flux::refine_readiness(&value, readiness::readiness_of(&value, health.as_ref())));
        if kind.has_status || readiness == Readiness::Ready {
            readiness = wait_for_controller(&value, readiness);
        }
        let mut may_await_pods = footprint.pod_sets.iter().any(|set| !set.is_judged_by_agent && set.counts.is_some());
        if readiness == Readiness::Ready && flux::is_source(&value) {
            watch_scopes::mark_unwatched();
            let all = flux::list_consumers(&self.client, &value).await?;
            let was_healthy = assignment.effective_intent() == Intent::Apply && assignment.healthy_at().is_some();
            let mut consumers = Vec::new();
            for consumer in &all {
                footprint.add(&Footprint::of_object(consumer));
                if !flux::is_unrelated_release(consumer, &value, &all, was_healthy) {
                    consumers.push(consumer.clone());
                }
            }
            readiness = flux::assess_consumers(&value, &consumers);
            // Among manifests, a source can be meant for consumers that come later.
            let is_changing = assignment.spec.intent != Intent::Observe && !assignment.is_confirmed();
            if readiness == Readiness::Ready && is_changing && assignment.fields().is_some() {
                readiness = flux::require_consumer(&value, &consumers);
            }
            if let Some(records) = assignment.workload_records().filter(|_| is_changing)
                && readiness == Readiness::Ready
            {
                readiness = flux::await_resumption(&value, &consumers, &records.active_consumers);
            }
            footprint.active_consumers.extend(flux::list_active(&consumers));
            for consumer in &consumers {
                if flux::find_lag(consumer, &value, &consumers).is_some() {
                    let artifact = match flux::has_attempted(consumer, &value, &consumers) {
                        Some(true) => flux::Artifact::Attempted,
                        Some(false) | None => flux::Artifact::Pending,
                    };
                    footprint.pending_syncs.extend(PendingSync::of(consumer, artifact, &consumers));
                }
            }
            may_await_pods = flux::consumers_await_pods(&value, &consumers);
        }
        if !readiness.is_ready_or_unchecked() {
            readiness = self.diagnose_object(&value, readiness, &mut footprint).await;
            let sync = PendingSync::of(&value, flux::Artifact::Attempted, &[]);
            may_await_pods |= sync.as_ref().is_some_and(|sync| sync.state != SyncState::Other);
            footprint.pending_syncs.extend(sync);
            footprint.has_unready_object = !readiness.is_ready_or_unchecked() && !may_await_pods;
            footprint.has_unready_non_workload = footprint.has_unready_object && footprint.pod_sets.is_empty();
        }
        let recreation = health.as_ref().and_then(|health| health.recreation);
        let mut observed = health.map(|health| health.observation).unwrap_or_default();
        let canary = observed.canaries.pop().map(Box::new);
        Ok(LiveObject {
            is_partial: observed.partial,
            canary,
            recreation,
            footprint,
            ..LiveObject::new(value, readiness)
        })
    }

    /// Checks whether an unready object is legitimately waiting, and otherwise adds the cause. Failed lookups leave the
    /// readiness unchanged.
    async fn diagnose_object(&self, object: &Value, readiness: Readiness, footprint: &mut Footprint) -> Readiness {
        if let Some(class) = class_if_awaiting_consumer(object) {
            let classes: Api<StorageClass> = Api::all(self.client.clone());
            let found = call("read a storage class", classes.get_opt(class)).await;
            if let Some(readiness) = found.ok().and_then(|found| readiness_from_storage_class(class, found.as_ref())) {
                return readiness;
            }
        }
        if object.is::<Pod>() {
            footprint.failed_pod =
                serde_json::from_value(object.clone()).ok().and_then(|pod: Pod| describe_unready_pod(&pod));
        }
        match self.find_cause(object, footprint).await {
            Some(cause) => readiness.with_cause(&cause),
            None => readiness,
        }
    }

    /// Returns the reason an object is not ready, from its pods or Events. `apps/v1` workloads were already diagnosed
    /// with their health.
    async fn find_cause(&self, object: &Value, footprint: &mut Footprint) -> Option<String> {
        let [namespace, uid] = ["/metadata/namespace", "/metadata/uid"].map(|path| string_at(object, path));
        // The Events of a `HelmRelease` repeat its conditions, followed by Helm's debug log.
        if Workload::from_json(object).is_some() || uid.is_empty() || object.kind() == "HelmRelease" {
            return None;
        }
        // Avoid listing pods and Events on every reconcile while the object is making progress.
        let now_millis = now().0.as_millisecond();
        let is_past_grace_period =
            |since: Option<Timestamp>| since.is_none_or(|time| time.as_millisecond() + GRACE_MILLIS <= now_millis);
        if let Some(selector) = pod_selector(object)
            && (object.is::<Job>() || is_past_grace_period(last_write_time(object)))
        {
            let owner = PodOwner { namespace: namespace.to_owned(), uid: uid.to_owned(), selector };
            if let Some(found) = self.cause_finder.diagnose_pods(&owner).await {
                footprint.failed_pod = found.pod;
                return Some(found.text);
            }
        }
        // Warnings from before the last change are unrelated.
        let changed_at = last_change_time(object);
        if !is_past_grace_period(changed_at) {
            return None;
        }
        self.cause_finder.latest_warning(namespace, uid, changed_at).await
    }
}

/// Replaces a passing `readiness` with `InProgress` while the controller of a custom resource may not have reacted yet
/// to its creation or its last change.
fn wait_for_controller(object: &Value, readiness: Readiness) -> Readiness {
    let (since, wait_millis) = match readiness {
        Readiness::Ready if readiness::has_unversioned_conditions(object) => (last_change_time(object), GRACE_MILLIS),
        Readiness::Unchecked if readiness::is_custom_resource(object) => {
            (string_at(object, "/metadata/creationTimestamp").parse::<Timestamp>().ok(), FIRST_STATUS_MILLIS)
        }
        _ => return readiness,
    };
    if since.is_some_and(|time| time.as_millisecond() + wait_millis > now().0.as_millisecond()) {
        watch_scopes::mark_unwatched();
        return Readiness::InProgress("waiting for the controller to observe the change".to_owned());
    }
    readiness
}

/// Derives the readiness of an unused PVC from its storage class. Returns `None` if the class is inconclusive.
fn readiness_from_storage_class(name: &str, class: Option<&StorageClass>) -> Option<Readiness> {
    match class {
        None => Some(Readiness::InProgress(format!("not bound: storage class '{name}' not found"))),
        Some(class) if class.volume_binding_mode.as_deref() == Some("WaitForFirstConsumer") => Some(Readiness::Ready),
        Some(_) => None,
    }
}

/// Returns the time of the last write to an object, including its status.
fn last_write_time(object: &Value) -> Option<Timestamp> {
    items_at(object, "/metadata/managedFields").filter_map(entry_time).max()
}

/// Returns the time of the last write to an object, except for writes to its status.
fn last_change_time(object: &Value) -> Option<Timestamp> {
    let entries = items_at(object, "/metadata/managedFields");
    entries.filter(|entry| string_at(entry, "/subresource") != "status").filter_map(entry_time).max()
}

fn entry_time(entry: &Value) -> Option<Timestamp> {
    string_at(entry, "/time").parse().ok()
}

/// Reassesses objects whose readiness the rollout defines, either with a custom health check or by suspending them in
/// the manifest, and objects that lag behind another of its objects.
///
/// `manifest_of` returns an object's desired manifest.
pub async fn apply_readiness_overrides(
    rollout: &str,
    checks: &[HealthCheckExpr],
    manifest_of: impl Fn(&ObjectRef) -> Option<Value>,
    live_objects: &mut LiveObjects,
) {
    let mut runner = CheckRunner::new(rollout);
    let lags: Vec<_> = live_objects.0.iter().map(|(object, _)| check_workload_ref(object, live_objects)).collect();
    for ((object, live), lag) in live_objects.0.iter_mut().zip(lags) {
        // A custom health check describes a finished update, so it waits for the promotion of a canary.
        let Some(live) = live.as_mut().filter(|live| !live.has_borrowed_fields) else { continue };
        if let Some(readiness) = lag {
            live.readiness = readiness;
        } else if let Some(check) = HealthCheckExpr::find(checks, object)
            && let Some(readiness) = evaluate_health_check(&mut runner, check, &mut live.value.unpack()).await
        {
            live.readiness = wait_for_controller(&live.value.unpack(), readiness);
        }
        let is_intentional =
            || manifest_of(object).as_ref().is_some_and(is_suspended) && is_suspended(&live.value.unpack());
        let is_waiting = matches!(live.readiness, Readiness::InProgress(_) | Readiness::Held(_));
        if is_waiting && !live.is_terminating && is_intentional() {
            live.readiness = Readiness::Unchecked;
        }
    }
}

/// Returns `InProgress` if the status of an Argo `Rollout` predates the pod template in its `workloadRef`. A new
/// template does not change the generation of the `Rollout` itself.
fn check_workload_ref(object: &ObjectRef, live_objects: &LiveObjects) -> Option<Readiness> {
    if object.kind != "Rollout" {
        return None;
    }
    let live = &live_objects.get(object)?.value.unpack();
    let observed: i64 = string_at(live, "/status/workloadObservedGeneration").parse().ok()?;
    let [api_version, kind, name] =
        ["apiVersion", "kind", "name"].map(|field| string_at(live, &format!("/spec/workloadRef/{field}")).to_owned());
    let workload = ObjectRef { api_version, kind, namespace: object.namespace.clone(), name };
    (observed < integer_at(&live_objects.value(&workload)?, "/metadata/generation", 0))
        .then(|| Readiness::InProgress(format!("the controller has not observed the change to {workload} yet")))
}

/// Evaluates a custom health check. Returns `None` if the object is terminating or its controller has not observed the
/// latest generation, because the generic rules apply first.
async fn evaluate_health_check(
    runner: &mut CheckRunner<'_>,
    check: &HealthCheckExpr,
    object: &mut Value,
) -> Option<Readiness> {
    if readiness::is_status_stale(object) {
        return None;
    }
    let detail = readiness::status_message(object).map_or_else(String::new, |detail| format!(": {detail}"));
    Some(match runner.evaluate(check, object).await {
        Ok(CelHealth::Current) => Readiness::Ready,
        Ok(CelHealth::InProgress) => Readiness::InProgress(format!("healthCheckExprs reports in progress{detail}")),
        Ok(CelHealth::Failed) => Readiness::Failed(format!("healthCheckExprs reports failure{detail}")),
        Err(error) => Readiness::InProgress(format!("failed to evaluate healthCheckExprs: {error}")),
    })
}

#[cfg(test)]
#[path = "inspector_test.rs"]
mod tests;
