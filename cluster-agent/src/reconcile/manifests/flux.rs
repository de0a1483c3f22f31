//! Flux's sources: one has arrived only when all that use it have applied its new artefact, or a gate would measure the old
//! version. Which are its users, and how they are, is pure; reading them needs a client.

use kube::api::{DynamicObject, ListParams};
use kube::{Api, Client};
use serde_json::Value;

use super::readiness::{Readiness, condition, readiness_of, text};
use crate::cluster::{Error, call, resource};

const SOURCES: &str = "source.toolkit.fluxcd.io";
/// The kinds of sources whose artefact others apply.
const KINDS: [&str; 3] = ["GitRepository", "OCIRepository", "Bucket"];
/// The kinds that use a source, with their API group, version and plural.
const USERS: [(&str, &str, &str, &str); 3] = [
    ("kustomize.toolkit.fluxcd.io", "v1", "Kustomization", "kustomizations"),
    ("helm.toolkit.fluxcd.io", "v2", "HelmRelease", "helmreleases"),
    (SOURCES, "v1", "HelmChart", "helmcharts"),
];

/// True if an object is such a source.
pub(super) fn is_source(object: &Value) -> bool {
    let group = text(object, "/apiVersion").split('/').next();
    group == Some(SOURCES) && KINDS.contains(&text(object, "/kind"))
}

/// Reads all objects of the cluster that may use a source.
pub(super) async fn users(client: &Client) -> Result<Vec<Value>, Error> {
    let mut users = Vec::new();
    for (group, version, kind, plural) in USERS {
        let resource = resource(group, version, kind, plural);
        let api: Api<DynamicObject> = Api::all_with(client.clone(), &resource);
        match call("read who uses a source", api.list(&ListParams::default())).await {
            Ok(list) => users.extend(list.items.iter().map(|one| {
                let mut object = serde_json::to_value(one).unwrap_or_default();
                // Elements of a list don't say what they are.
                object["apiVersion"] = resource.api_version.clone().into();
                object["kind"] = kind.into();
                object
            })),
            // That controller is not installed.
            Err(error) if error.is_missing() => {}
            Err(error) => return Err(error),
        }
    }
    Ok(users)
}

/// The readiness of a source that is ready itself, by those that use it.
pub(super) fn by_users(source: &Value, users: &[Value]) -> Readiness {
    let revision = text(source, "/status/artifact/revision");
    let charts: Vec<&Value> = users.iter().filter(|user| text(user, "/kind") == "HelmChart").collect();
    let late = users.iter().find_map(|user| {
        let has_applied = match text(user, "/kind") {
            "Kustomization" if uses(user, "/spec/sourceRef", source) => {
                text(user, "/status/lastAppliedRevision") == revision
            }
            "HelmRelease" if uses(user, "/spec/chartRef", source) => {
                let digest = text(user, "/status/lastAttemptedRevisionDigest");
                !digest.is_empty() && revision.ends_with(digest)
            }
            "HelmRelease" => {
                let chart = charts.iter().find(|chart| {
                    let name = format!("{}/{}", text(chart, "/metadata/namespace"), text(chart, "/metadata/name"));
                    uses(chart, "/spec/sourceRef", source) && text(user, "/status/helmChart") == name
                })?;
                let version = text(chart, "/status/artifact/revision");
                let is_packed = text(chart, "/status/observedSourceArtifactRevision") == revision;
                is_packed && text(user, "/status/lastAttemptedRevision") == version
            }
            _ => return None,
        };
        // One that is suspended applies nothing, as it is meant to.
        if user.pointer("/spec/suspend") == Some(&Value::Bool(true)) {
            return None;
        }
        let readiness = readiness_of(user, None);
        if has_applied && (readiness.is_fine() || is_next_round(user, source)) {
            return None;
        }
        let said = readiness.message().map_or_else(String::new, |message| format!(": {message}"));
        let [kind, namespace, name] = ["/kind", "/metadata/namespace", "/metadata/name"].map(|path| text(user, path));
        let what = if has_applied { "is not ready".to_owned() } else { format!("has not applied {revision} yet") };
        let message = format!("{kind} {namespace}/{name}, which uses it, {what}{said}");
        Some(match readiness {
            Readiness::Failed(_) if has_applied => Readiness::Failed(message),
            _ => Readiness::InProgress(message),
        })
    });
    late.unwrap_or(Readiness::Ready)
}

/// True if a Kustomization applies once more what it has applied with success since the source has changed. Flux does so in
/// each of its rounds, and says meanwhile that nobody knows how it is.
fn is_next_round(user: &Value, source: &Value) -> bool {
    let is_unknown = condition(user, "Ready").is_some_and(|condition| condition.status == "Unknown");
    let last = |name: &str| text(user, &format!("/status/history/0/{name}"));
    // Both are in UTC and of the same form.
    is_unknown
        && last("lastReconciledStatus") == "ReconciliationSucceeded"
        && last("lastReconciled") > text(source, "/status/artifact/lastUpdateTime")
}

/// True if a reference of this object is to the source.
fn uses(user: &Value, reference: &str, source: &Value) -> bool {
    let of = |name: &str| text(user, &format!("{reference}/{name}"));
    let namespace = if of("namespace").is_empty() { text(user, "/metadata/namespace") } else { of("namespace") };
    of("kind") == text(source, "/kind")
        && of("name") == text(source, "/metadata/name")
        && namespace == text(source, "/metadata/namespace")
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOURCE: &str = "{apiVersion: source.toolkit.fluxcd.io/v1, kind: OCIRepository, metadata: {namespace: apps, name: shop}, \
                          status: {artifact: {revision: 'v2@sha256:bb', lastUpdateTime: '2026-12-20T10:00:05Z'}}}";

    fn value(text: &str) -> Value {
        crds::yaml::from_str(text).unwrap()
    }

    fn said(user: &str) -> Option<String> {
        let source = value(SOURCE);
        assert!(is_source(&source));
        let chart = "{kind: HelmChart, metadata: {namespace: apps, name: apps-shop}, spec: {sourceRef: {kind: OCIRepository, name: \
                     shop}}, status: {observedSourceArtifactRevision: 'v2@sha256:bb', artifact: {revision: 1.2.0}}}";
        by_users(&source, &[value(user), value(chart)]).message().map(ToOwned::to_owned)
    }

    #[test]
    fn semantics_19_a_source_has_arrived_when_all_that_use_it_have_applied_it() {
        let ready = "conditions: [{type: Ready, status: 'True', observedGeneration: 1}], observedGeneration: 1";
        let user = |kind: &str, spec: &str, status: &str| {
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
            assert_eq!(said(&user(kind, spec, new)), None, "{kind}");
            let late = said(&user(kind, spec, old)).unwrap();
            assert_eq!(late, format!("{kind} apps/a, which uses it, has not applied v2@sha256:bb yet"));
        }
        let failing = user("Kustomization", source, "lastAppliedRevision: 'v2@sha256:bb'")
            .replace("status: 'True'", "status: 'False', message: no such image");
        assert!(said(&failing).unwrap().ends_with("is not ready: no such image"), "{:?}", said(&failing));
        let again = |at: &str| {
            let history =
                format!("history: [{{lastReconciledStatus: ReconciliationSucceeded, lastReconciled: '{at}'}}], ");
            said(
                &failing
                    .replace("status: 'False'", "status: Unknown")
                    .replace("status: {cond", &format!("status: {{{history}cond")),
            )
        };
        assert_eq!(again("2026-12-20T10:00:07Z"), None, "the next round");
        assert!(again("2026-12-20T10:00:03Z").is_some(), "what it had before another revision was tried");
        let elsewhere =
            user("Kustomization", "{sourceRef: {kind: OCIRepository, name: pay}}", "lastAppliedRevision: ''");
        assert_eq!(said(&elsewhere), None);
        let suspended = user("Kustomization", "{suspend: true, sourceRef: {kind: OCIRepository, name: shop}}", "a: b");
        assert_eq!(said(&suspended), None);
    }
}
