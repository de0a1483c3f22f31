//! Rules for the kinds of Argo, whose words have a meaning of their own. No I/O.

use serde_json::Value;

use super::readiness::{Readiness, list, text};
use super::rules::by_phase;

/// Judges a canary or blue-green update. A pause is meant, however long it takes, and ends when a person promotes the
/// update or its time is over.
pub(super) fn rollout(object: &Value) -> Readiness {
    match by_phase(object, "/status/phase", ("Healthy", "Degraded")) {
        Readiness::InProgress(message) if text(object, "/status/phase") == "Paused" => Readiness::Held(message),
        readiness => readiness,
    }
}

/// Judges an application. Its status is about what was compared last: there is no generation that would tell.
pub(super) fn application(object: &Value) -> Readiness {
    if is_compared_before(object) {
        return Readiness::InProgress("Argo CD has not compared its source yet".to_owned());
    }
    let (sync, health) = (text(object, "/status/sync/status"), text(object, "/status/health/status"));
    let words = ["/status/operationState/message", "/status/health/message"].map(|path| text(object, path));
    let words = words.into_iter().find(|text| !text.is_empty()).map_or_else(String::new, |text| format!(": {text}"));
    let operation = text(object, "/status/operationState/phase");
    match (sync, health, operation) {
        ("", _, _) => Readiness::InProgress("Argo CD has not looked at it yet".to_owned()),
        (_, _, "Failed" | "Error") if sync != "Synced" => Readiness::Failed(format!("its sync has failed{words}")),
        (_, _, "Running") => Readiness::InProgress(format!("it is being synced{words}")),
        ("Synced", "Suspended", _) if has_pauses(object) => {
            Readiness::Held("it is Suspended: an update in it is paused".to_owned())
        }
        // What its source suspends is suspended as it is to be.
        ("Synced", "Healthy" | "Suspended", _) => Readiness::Ready,
        ("Synced", "Degraded", _) => Readiness::Failed(format!("it is Degraded{words}")),
        _ => Readiness::InProgress(format!("it is {sync} and {health}{words}")),
    }
}

/// True if an application has kinds that pause in the middle of their work. Argo CD may keep the health of each object
/// elsewhere.
fn has_pauses(application: &Value) -> bool {
    let pauses = |object: &&Value| {
        text(object, "/group") == "argoproj.io"
            && matches!(text(object, "/kind"), "Rollout" | "Workflow")
            && matches!(text(object, "/health/status"), "" | "Suspended")
    };
    list(application, "/status/resources").any(|object| pauses(&object))
}

/// True if the last comparison was with another place or revision than the present one, or the manifests of the present
/// one have not been rendered.
fn is_compared_before(application: &Value) -> bool {
    let of = |path: &str| application.pointer(path).map(sources).unwrap_or_default();
    let compared = of("/status/sync/comparedTo");
    let rendered = application.pointer("/status/sourceHydrator/currentOperation/sourceHydrator/drySource");
    let to_render = application.pointer("/spec/sourceHydrator/drySource");
    let is_rendered_before = rendered.zip(to_render).is_some_and(|(is, to)| place(is) != place(to));
    is_rendered_before || (!compared.is_empty() && compared != of("/spec"))
}

/// The sources of an application's manifests, to compare: with a hydrator, the branch to which it renders them.
fn sources(of: &Value) -> Vec<[&str; 4]> {
    if let Some(hydrator) = of.get("sourceHydrator") {
        let names = ["/drySource/repoURL", "/syncSource/path", "/chart", "/syncSource/targetBranch"];
        return vec![names.map(|name| text(hydrator, name))];
    }
    let all = of.get("source").into_iter().chain(list(of, "/sources"));
    // With several sources the single one is there all the same, and empty.
    all.map(place).filter(|place| !place[0].is_empty()).collect()
}

fn place(source: &Value) -> [&str; 4] {
    ["/repoURL", "/path", "/chart", "/targetRevision"].map(|name| text(source, name))
}
