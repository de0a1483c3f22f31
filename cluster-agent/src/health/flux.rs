//! Readiness of Flux sources, and what their consumers wait for.
//!
//! A source is ready only when all of its consumers have applied the new artifact. Otherwise a gate would measure the
//! old version. Listing the consumers requires a client; the assessment is pure.

mod indirect;

use std::collections::BTreeSet;
use std::slice;

use kube::api::{DynamicObject, ListParams};
use kube::{Api, Client};
use serde_json::Value;

pub(crate) use self::indirect::find_indirect_use;
use super::readiness::{Readiness, condition, is_status_stale, items_at, readiness_of, string_at};
use crate::cluster::json_object::JsonObject as _;
use crate::cluster::list::{OnOversized, list_mapped};
use crate::cluster::{Error, resource};

/// The API group of the sources that Flux objects read.
pub(crate) const SOURCE_GROUP: &str = "source.toolkit.fluxcd.io";
/// Source kinds whose artifacts other objects apply.
const SOURCE_KINDS: [&str; 4] = ["GitRepository", "OCIRepository", "Bucket", "HelmChart"];
/// Kinds that consume a source, as (group, version, kind, plural). Charts precede the releases that use them.
const CONSUMER_KINDS: [(&str, &str, &str, &str); 3] = [
    (SOURCE_GROUP, "v1", "HelmChart", "helmcharts"),
    ("kustomize.toolkit.fluxcd.io", "v1", "Kustomization", "kustomizations"),
    ("helm.toolkit.fluxcd.io", "v2", "HelmRelease", "helmreleases"),
];
/// Kinds whose health check can fail only because pods are slow or blocked.
const POD_KINDS: [&str; 6] = ["Deployment", "StatefulSet", "DaemonSet", "Rollout", "HelmRelease", "Kustomization"];

/// Returns true if the object is a Flux source.
pub(crate) fn is_source(object: &Value) -> bool {
    let group = string_at(object, "/apiVersion").split('/').next();
    group == Some(SOURCE_GROUP) && SOURCE_KINDS.contains(&object.kind())
}

/// Ignores an outage of a chart repository once the current spec is released, because it says nothing about the revision.
/// Otherwise adds Flux's error, which `Stalled` or an old `observedGeneration` would hide.
pub(super) fn refine_readiness(object: &Value, readiness: Readiness) -> Readiness {
    let is_flux = string_at(object, "/apiVersion").contains(".toolkit.fluxcd.io/");
    if !is_flux {
        return readiness;
    }
    let Some(ready) = condition(object, "Ready") else { return readiness };
    let generation = object["metadata"]["generation"].as_i64();
    let holds = |kind| condition(object, kind).is_some_and(|one| one.status == "True" && one.generation == generation);
    let has_released = match object.kind() {
        "HelmRepository" => holds("ArtifactInStorage"),
        "HelmRelease" => {
            let is_rechecking = ready.status == "True" || ["SourceNotReady", "ArtifactFailed"].contains(&ready.reason);
            is_rechecking && holds("Released")
        }
        _ => false,
    };
    if has_released && !is_status_stale(object) {
        Readiness::Ready
    } else if ready.status == "False" && ready.generation == generation {
        match condition(object, "Released").filter(|one| one.status == "False" && one.generation == generation) {
            // After a remediation, only `Released` has the error. It follows the names of the release and the chart.
            Some(failure) => {
                let error = failure.message.split_once(": ").map_or(failure.message, |(_, error)| error);
                readiness.map_message(|_| format!("{}: {error}", failure.reason))
            }
            None => readiness.with_cause(ready.message),
        }
    } else {
        readiness
    }
}

/// Lists the objects in the cluster that consume a source, directly, through a chart or through a Kustomization.
pub(crate) async fn list_consumers(client: &Client, source: &Value) -> Result<Vec<Value>, Error> {
    let mut consumers: Vec<Value> = Vec::new();
    for (group, version, kind, plural) in CONSUMER_KINDS {
        let resource = resource(group, version, kind, plural);
        let api: Api<DynamicObject> = Api::all_with(client.clone(), &resource);
        let summarize = |mut item: DynamicObject| {
            item.metadata.managed_fields = None;
            // The inventory lists every object that a consumer has applied. Only its workloads and namespaces matter.
            if let Some(entries) = item.data.pointer_mut("/status/inventory/entries").and_then(Value::as_array_mut) {
                let mut namespaces = BTreeSet::new();
                entries.retain(|entry| {
                    let id = string_at(entry, "/id");
                    namespaces.insert(id.split('_').next().map(str::to_owned))
                        || id.contains("_apps_")
                        || ["_Rollout", "_HelmRelease", "_Kustomization"].iter().any(|kind| id.ends_with(kind))
                });
            }
            let mut object = serde_json::to_value(item).ok()?;
            // List items have no `apiVersion` or `kind`.
            object["apiVersion"] = resource.api_version.clone().into();
            object["kind"] = kind.into();
            let is_consumer = uses_artifact(&object, source, &consumers) || is_nested_release(&object, &consumers);
            is_consumer.then_some(object)
        };
        match list_mapped("list Flux source consumers", &api, ListParams::default(), OnOversized::Skip, summarize).await
        {
            Ok(found) => consumers.extend(found),
            // That controller is not installed.
            Err(error) if error.is_not_found() => {}
            Err(error) => return Err(error),
        }
    }
    Ok(consumers)
}

/// Assesses a source that is itself ready by the state of its consumers.
pub(super) fn assess_consumers(source: &Value, consumers: &[Value]) -> Readiness {
    consumers.iter().find_map(|consumer| find_lag(consumer, source, consumers)).unwrap_or(Readiness::Ready)
}

/// Returns the readiness of one of the `consumers`, unless the source need not wait for it.
pub(super) fn find_lag(consumer: &Value, source: &Value, consumers: &[Value]) -> Option<Readiness> {
    let revision = string_at(source, "/status/artifact/revision");
    let has_attempted = has_attempted(consumer, source, consumers)?;
    let has_applied = match consumer.kind() {
        "Kustomization" => string_at(consumer, "/status/lastAppliedRevision") == revision,
        _ => has_attempted,
    };
    // A suspended consumer intentionally applies nothing.
    if is_suspended(consumer) {
        return None;
    }
    let readiness = readiness_of(consumer, None);
    if has_applied && (readiness.is_ready_or_unchecked() || is_periodic_reconcile(consumer, source)) {
        return None;
    }
    let detail = readiness.message().map_or_else(String::new, |message| format!(": {message}"));
    let problem = if has_applied { "is not ready".to_owned() } else { format!("has not applied {revision} yet") };
    let message = format!("consumer {} {} {problem}{detail}", consumer.kind(), qualified_name(consumer));
    Some(match readiness {
        Readiness::Failed(_) if has_applied => Readiness::Failed(message),
        _ => Readiness::InProgress(message),
    })
}

/// Returns whether one of the `consumers` has begun with the source's artifact, or `None` if it does not deploy it.
pub(super) fn has_attempted(consumer: &Value, source: &Value, consumers: &[Value]) -> Option<bool> {
    let revision = string_at(source, "/status/artifact/revision");
    let attempted = string_at(consumer, "/status/lastAttemptedRevision");
    match consumer.kind() {
        "Kustomization" if references_source(consumer, "/spec/sourceRef", source) => Some(attempted == revision),
        "HelmRelease" if source.kind() == "HelmChart" && uses_chart(consumer, source) => Some(attempted == revision),
        "HelmRelease" if references_source(consumer, "/spec/chartRef", source) => {
            let digest = string_at(consumer, "/status/lastAttemptedRevisionDigest");
            Some(!digest.is_empty() && revision.ends_with(digest))
        }
        "HelmRelease" => {
            let chart = find_chart(consumer, source, consumers);
            // The source also waits for the Kustomization that applies a nested release.
            let Some(chart) = chart else { return is_nested_release(consumer, consumers).then_some(true) };
            Some(is_packaged(chart, revision) && attempted == string_at(chart, "/status/artifact/revision"))
        }
        _ => None,
    }
}

/// Returns whether the artifact of a `HelmChart` is built from this revision of its source.
///
/// Flux reports the revision as observed before it has replaced the artifact. With `reconcileStrategy: Revision`, the
/// chart's version has the first 12 digits of the revision's hash.
fn is_packaged(chart: &Value, revision: &str) -> bool {
    let hash = revision.rsplit([':', '/']).next().unwrap_or_default();
    let has_hash = string_at(chart, "/status/artifact/revision").contains(hash.get(..12).unwrap_or(hash));
    string_at(chart, "/status/observedSourceArtifactRevision") == revision
        && (has_hash || chart["spec"]["reconcileStrategy"] != "Revision")
}

/// Returns the `HelmChart` among the `consumers` through which a `HelmRelease` uses the source.
pub(crate) fn find_chart<'a>(release: &Value, source: &Value, consumers: &'a [Value]) -> Option<&'a Value> {
    consumers.iter().find(|chart| {
        chart.kind() == "HelmChart" && references_source(chart, "/spec/sourceRef", source) && uses_chart(release, chart)
    })
}

fn uses_chart(release: &Value, chart: &Value) -> bool {
    string_at(release, "/status/helmChart") == qualified_name(chart)
        || references_source(release, "/spec/chartRef", chart)
}

/// Lists the `consumers` that deploy the source's own artifact.
pub(crate) fn list_deployers<'a>(source: &'a Value, consumers: &'a [Value]) -> impl Iterator<Item = &'a Value> {
    consumers
        .iter()
        .filter(move |consumer| consumer.kind() != "HelmChart" && uses_artifact(consumer, source, consumers))
}

/// Returns true if an object references the source, or a chart among the `consumers` that does.
fn uses_artifact(object: &Value, source: &Value, consumers: &[Value]) -> bool {
    ["/spec/sourceRef", "/spec/chartRef"].iter().any(|at| references_source(object, at, source))
        || find_chart(object, source, consumers).is_some()
}

fn is_suspended(consumer: &Value) -> bool {
    consumer["spec"]["suspend"] == true
}

fn hash_identity(consumer: &Value) -> String {
    crds::short_sha256(&format!("{} {}", consumer.kind(), qualified_name(consumer)))
}

/// Returns what identifies each consumer that is not suspended, for [`await_resumption`].
pub(super) fn list_active(consumers: &[Value]) -> impl Iterator<Item = String> {
    consumers.iter().filter(|consumer| !is_suspended(consumer)).map(hash_identity)
}

/// Holds a source for a consumer that was `active` before the update, and has been suspended with another artifact.
pub(super) fn await_resumption(source: &Value, consumers: &[Value], active: &BTreeSet<String>) -> Readiness {
    let revision = string_at(source, "/status/artifact/revision");
    let is_left_behind = |consumer: &&Value| {
        is_suspended(consumer)
            && active.contains(&hash_identity(consumer))
            && has_attempted(consumer, source, consumers) == Some(false)
    };
    consumers.iter().find(is_left_behind).map_or(Readiness::Ready, |consumer| {
        let [kind, name] = [consumer.kind(), &qualified_name(consumer)].map(str::to_owned);
        Readiness::Held(format!("consumer {kind} {name} was suspended before it applied {revision}; resume it"))
    })
}

/// Assesses a source that waits for none of its consumers, which is also true if they are suspended or deleted.
pub(super) fn require_consumer(source: &Value, consumers: &[Value]) -> Readiness {
    if list_deployers(source, consumers).any(|consumer| !is_suspended(consumer)) {
        return Readiness::Ready;
    }
    let revision = string_at(source, "/status/artifact/revision");
    Readiness::Held(format!(
        "no Kustomization or HelmRelease is deploying {revision}; resume or restore the source's consumer"
    ))
}

/// Returns true for a nested `HelmRelease` that neither its Kustomization nor this update has to wait for. It may have failed
/// last week, or upgrade by itself once the member `was_healthy`.
pub(super) fn is_unrelated_release(object: &Value, source: &Value, consumers: &[Value], was_healthy: bool) -> bool {
    let mut parents = consumers.iter().filter(|parent| is_nested_release(object, slice::from_ref(parent)));
    let uses_source = references_source(object, "/spec/chartRef", source)
        || references_source(object, "/spec/chart/spec/sourceRef", source);
    if uses_source || !parents.any(|parent| find_lag(parent, source, consumers).is_none()) {
        return false;
    }
    // Both timestamps are UTC in the same format, so they compare as strings.
    let is_unchanged = items_at(object, "/status/conditions").any(|ready| {
        ready["type"] == "Ready"
            && ready["observedGeneration"] == object["metadata"]["generation"]
            && string_at(ready, "/lastTransitionTime") < string_at(source, "/status/artifact/lastUpdateTime")
    });
    was_healthy || is_unchanged
}

/// Returns true for a `HelmRelease` that one of the `consumers` applies to this cluster.
fn is_nested_release(object: &Value, consumers: &[Value]) -> bool {
    let id = format!("{}_helm.toolkit.fluxcd.io_{}", qualified_name(object).replace('/', "_"), object.kind());
    let local = consumers.iter().filter(|consumer| consumer.pointer("/spec/kubeConfig").is_none());
    local.flat_map(|consumer| items_at(consumer, "/status/inventory/entries")).any(|entry| entry["id"] == id)
}

/// Whether Flux has begun to apply the current artifact of an object's source.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Artifact {
    /// Flux has begun, or the object is assessed without its source.
    Attempted,
    /// Flux is not known to have begun.
    Pending,
}

/// Returns true if an unready Kustomization or `HelmRelease` may have applied a revision other than its current one.
///
/// `lastAppliedRevision` does not show this, because Flux sets it only after the health checks have passed.
pub(super) fn is_behind(object: &Value, artifact: Artifact) -> bool {
    let attempted = string_at(object, "/status/lastAttemptedRevision");
    if attempted.is_empty() {
        return false;
    }
    let current =
        |kind| condition(object, kind).filter(|one| one.generation == object["metadata"]["generation"].as_i64());
    let is_applied = match current("Ready").map_or("", |ready| ready.reason) {
        "HealthCheckFailed" => true,
        "InstallFailed" | "UpgradeFailed" => has_timed_out(object) && !is_remediating(object),
        "DependencyNotReady" => {
            string_at(object, "/status/lastAppliedRevision") == attempted
                || object["status"]["lastAttemptedGeneration"] == object["metadata"]["generation"]
        }
        _ => current("Healthy").is_some_and(|check| check.status == "Unknown" && check.message.contains(attempted)),
    };
    artifact == Artifact::Pending || !is_applied
}

/// Returns true while Helm removes a failed release. Meanwhile, `Ready` keeps the reason of that failure.
fn is_remediating(release: &Value) -> bool {
    let action = condition(release, "Reconciling").map_or("", |reconciling| reconciling.message);
    ["Running 'rollback'", "Running 'uninstall'"].iter().any(|text| action.starts_with(text))
}

/// Returns true if Flux has failed a release because of its workloads. A Kustomization retries after a mere timeout.
pub(super) fn has_failed_workload(object: &Value) -> bool {
    has_timed_out(object) || condition(object, "Ready").is_some_and(|ready| ready.message.contains("status: 'Failed'"))
}

/// Returns true if a Kustomization or a `HelmRelease` may only be waiting for pods, or has given up waiting for them.
pub(super) fn awaits_pods(object: &Value) -> bool {
    condition(object, "Ready").is_some_and(|ready| {
        ready.status == "Unknown" || (ready.reason == "HealthCheckFailed" && !names_other_failure(ready.message))
    }) || has_timed_out(object)
}

/// Returns true if a source is ready except for consumers that [await pods](awaits_pods), and their dependents.
pub(super) fn consumers_await_pods(source: &Value, consumers: &[Value]) -> bool {
    let is_dependent =
        |consumer| condition(consumer, "Ready").is_some_and(|ready| ready.reason == "DependencyNotReady");
    let mut lagging = consumers.iter().filter(|consumer| find_lag(consumer, source, consumers).is_some());
    lagging.clone().any(awaits_pods) && lagging.all(|consumer| awaits_pods(consumer) || is_dependent(consumer))
}

/// Returns true if a `HelmRelease` has given up waiting for its objects. It stays failed when they recover.
fn has_timed_out(release: &Value) -> bool {
    // A missing chart leaves `Released` as it was.
    let reasons = ["InstallFailed", "UpgradeFailed", "RollbackSucceeded", "RollbackFailed"];
    if !condition(release, "Ready").is_some_and(|ready| reasons.contains(&ready.reason)) {
        return false;
    }
    // A wrong template and a hanging hook have the same reason, so only the message distinguishes them.
    let message = condition(release, "Released").map_or("", |released| released.message);
    let is_timeout =
        ["timeout waiting", "context deadline", "stalled resources"].iter().any(|text| message.contains(text));
    is_timeout && !message.contains("hooks failed") && !names_other_failure(message)
}

/// Returns true if a health check names a failure that pods do not explain, such as `[Job/shop/migrate status: 'Failed']`.
fn names_other_failure(message: &str) -> bool {
    let entries: Vec<&str> = message.split(['[', ',']).filter(|entry| entry.contains(" status: '")).collect();
    let needs_pods =
        |entry: &&str| entry.trim_start().split_once('/').is_some_and(|(kind, _)| POD_KINDS.contains(&kind));
    let (workloads, others): (Vec<&str>, Vec<&str>) = entries.into_iter().partition(needs_pods);
    // A claim or an APIService may be waiting for the pods of a workload.
    others.iter().any(|entry| workloads.is_empty() || entry.contains("status: 'Failed'"))
}

/// Returns the command that retries a `HelmRelease`, if it has timed out.
pub(super) fn format_retry_command(object: &Value) -> Option<String> {
    let [namespace, name] = ["/metadata/namespace", "/metadata/name"].map(|path| string_at(object, path));
    has_timed_out(object)
        .then(|| crds::command!("flux reconcile helmrelease -n {namespace} {name} --reset", namespace, name))
}

/// Returns `NAMESPACE/NAME`, the format of `status.helmChart`.
fn qualified_name(object: &Value) -> String {
    format!("{}/{}", string_at(object, "/metadata/namespace"), string_at(object, "/metadata/name"))
}

/// Returns true if a Kustomization is reapplying a revision that it applied successfully after the source changed. Flux
/// does this at every interval and reports `Ready=Unknown` meanwhile.
fn is_periodic_reconcile(consumer: &Value, source: &Value) -> bool {
    let is_unknown = condition(consumer, "Ready").is_some_and(|condition| condition.status == "Unknown");
    let last_history_field = |name: &str| string_at(consumer, &format!("/status/history/0/{name}"));
    // Both timestamps are UTC in the same format, so they compare as strings.
    is_unknown
        && last_history_field("lastReconciledStatus") == "ReconciliationSucceeded"
        && last_history_field("lastReconciled") > string_at(source, "/status/artifact/lastUpdateTime")
}

/// Returns true if the consumer's `reference` field points to the source.
fn references_source(consumer: &Value, reference: &str, source: &Value) -> bool {
    let ref_field = |name: &str| string_at(consumer, &format!("{reference}/{name}"));
    let namespace = if ref_field("namespace").is_empty() {
        string_at(consumer, "/metadata/namespace")
    } else {
        ref_field("namespace")
    };
    ref_field("kind") == source.kind()
        && ref_field("name") == string_at(source, "/metadata/name")
        && namespace == string_at(source, "/metadata/namespace")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const SOURCE: &str = "{apiVersion: source.toolkit.fluxcd.io/v1, kind: OCIRepository, metadata: {namespace: apps, name: shop}, \
                          status: {artifact: {revision: 'v2@sha256:bb', lastUpdateTime: '2026-12-20T10:00:05Z'}}}";

    fn value(text: &str) -> Value {
        crds::yaml::from_str(text).unwrap()
    }

    fn detail(consumer: &str) -> Option<String> {
        let source = value(SOURCE);
        assert!(is_source(&source));
        let chart = "{kind: HelmChart, metadata: {namespace: apps, name: apps-shop}, spec: {sourceRef: {kind: OCIRepository, name: \
                     shop}}, status: {observedSourceArtifactRevision: 'v2@sha256:bb', artifact: {revision: 1.2.0}}}";
        assess_consumers(&source, &[value(consumer), value(chart)]).message().map(ToOwned::to_owned)
    }

    #[test]
    fn rule_86_failed_release_awaits_pods_only_after_a_timeout() {
        let timeout = "timeout waiting for: [DaemonSet/shop/a status: 'InProgress']";
        for (reason, message, expected) in [
            ("UpgradeFailed", timeout, true),
            ("UpgradeFailed", "rate: Wait(n=1) would exceed context deadline", true),
            ("UpgradeFailed", "failed early due to stalled resources: [Deployment/shop/b status: 'Failed']", true),
            (
                "UpgradeFailed",
                "pre-upgrade hooks failed: timeout waiting for: [Job/shop/a status: 'InProgress']",
                false,
            ),
            ("UpgradeFailed", "parse error at (shop/templates/a.yaml:1): unclosed action", false),
            ("SourceNotReady", timeout, false),
        ] {
            let conditions = json!([{"type": "Ready", "reason": reason}, {"type": "Released", "message": message}]);
            assert_eq!(awaits_pods(&json!({"status": {"conditions": conditions}})), expected, "{reason} {message}");
        }
    }

    #[test]
    fn rule_86_source_awaits_pods_only_if_no_consumer_has_another_problem() {
        let consumer = |reason| {
            json!({"kind": "Kustomization", "metadata": {"namespace": "apps"},
                   "spec": {"sourceRef": {"kind": "OCIRepository", "name": "shop"}},
                   "status": {"conditions": [{"type": "Ready", "status": "False", "reason": reason}]}})
        };
        for (reasons, expected) in [
            (["HealthCheckFailed", "DependencyNotReady"], true),
            (["HealthCheckFailed", "BuildFailed"], false),
            (["DependencyNotReady", "DependencyNotReady"], false),
        ] {
            assert_eq!(consumers_await_pods(&value(SOURCE), &reasons.map(consumer)), expected, "{reasons:?}");
        }
    }

    #[test]
    fn rule_19_consumer_that_was_suspended_during_the_run_holds_the_source() {
        let consumer = |suspend: bool, revision: &str| {
            let spec = json!({"suspend": suspend, "sourceRef": {"kind": "OCIRepository", "name": "shop"}});
            [json!({"kind": "Kustomization", "metadata": {"namespace": "apps", "name": "a"}, "spec": spec,
                    "status": {"lastAttemptedRevision": revision}})]
        };
        for (was_suspended, revision, is_held) in
            [(false, "v3", true), (true, "v3", false), (false, "v2@sha256:bb", false)]
        {
            let active = list_active(&consumer(was_suspended, "")).collect();
            let readiness = await_resumption(&value(SOURCE), &consumer(true, revision), &active);
            assert_eq!(matches!(readiness, Readiness::Held(_)), is_held, "{was_suspended} {revision}");
        }
    }

    #[test]
    fn rule_19_chart_that_has_only_observed_a_revision_is_not_packaged() {
        let revision = "2.0.0@sha1:c84a4bffe7da0123456789";
        for (version, expected) in [("1.0.0+09d4c93f5f9f", false), ("1.0.0+c84a4bffe7da", true)] {
            let status = json!({"observedSourceArtifactRevision": revision, "artifact": {"revision": version}});
            let chart = json!({"spec": {"reconcileStrategy": "Revision"}, "status": status});
            assert_eq!(is_packaged(&chart, revision), expected, "{version}");
        }
    }

    #[test]
    fn rule_19_source_is_ready_when_all_consumers_applied_it() {
        let ready = "conditions: [{type: Ready, status: 'True', observedGeneration: 1}], observedGeneration: 1";
        let consumer = |kind: &str, spec: &str, status: &str| {
            let group = if kind == "Kustomization" { "kustomize" } else { "helm" };
            format!(
                "{{apiVersion: {group}.toolkit.fluxcd.io/v1, kind: {kind}, metadata: {{namespace: apps, name: a, generation: 1}}, spec: {spec}, \
                 status: {{{ready}, {status}}}}}"
            )
        };
        let source = "{sourceRef: {kind: OCIRepository, name: shop}}";
        let chart = "{chartRef: {kind: OCIRepository, name: shop}}";
        for (kind, spec, new, old) in [
            ("Kustomization", source, "lastAppliedRevision: 'v2@sha256:bb'", "lastAppliedRevision: 'v1@sha256:aa'"),
            (
                "HelmRelease",
                chart,
                "lastAttemptedRevisionDigest: 'sha256:bb'",
                "lastAttemptedRevisionDigest: 'sha256:aa'",
            ),
            (
                "HelmRelease",
                "{}",
                "helmChart: apps/apps-shop, lastAttemptedRevision: 1.2.0",
                "helmChart: apps/apps-shop, lastAttemptedRevision: 1.1.0",
            ),
        ] {
            assert_eq!(detail(&consumer(kind, spec, new)), None, "{kind}");
            let lagging = detail(&consumer(kind, spec, old)).unwrap();
            assert_eq!(lagging, format!("consumer {kind} apps/a has not applied v2@sha256:bb yet"));
        }
        let failing = consumer("Kustomization", source, "lastAppliedRevision: 'v2@sha256:bb'")
            .replace("status: 'True'", "status: 'False', message: no such image");
        assert!(detail(&failing).unwrap().ends_with("is not ready: no such image"), "{:?}", detail(&failing));
        let again = |at: &str| {
            let history =
                format!("history: [{{lastReconciledStatus: ReconciliationSucceeded, lastReconciled: '{at}'}}], ");
            detail(
                &failing
                    .replace("status: 'False'", "status: Unknown")
                    .replace("status: {cond", &format!("status: {{{history}cond")),
            )
        };
        assert_eq!(again("2026-12-20T10:00:07Z"), None, "periodic reconcile");
        assert!(again("2026-12-20T10:00:03Z").is_some(), "the last success predates the new revision");
        let elsewhere =
            consumer("Kustomization", "{sourceRef: {kind: OCIRepository, name: pay}}", "lastAppliedRevision: ''");
        assert_eq!(detail(&elsewhere), None);
        let suspended =
            consumer("Kustomization", "{suspend: true, sourceRef: {kind: OCIRepository, name: shop}}", "a: b");
        assert_eq!(detail(&suspended), None);
    }
}
