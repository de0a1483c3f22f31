//! Compares the source in an Application's spec with those that its status records. No I/O.

use serde_json::Value;

use crate::health::readiness::{items_at, string_at};

/// Returns true if the last comparison used a different source, revision or parameters, or the current revision has not been
/// hydrated yet.
pub(super) fn is_comparison_stale(app: &Value) -> bool {
    let compared = &app["status"]["sync"]["comparedTo"];
    let rendered = app.pointer("/status/sourceHydrator/currentOperation/sourceHydrator/drySource");
    let to_render = app.pointer("/spec/sourceHydrator/drySource");
    let is_hydration_stale =
        rendered.zip(to_render).is_some_and(|(actual, desired)| source_key(actual) != source_key(desired));
    is_hydration_stale || !has_source(app, compared, is_subset)
}

/// Returns true unless a sync operation, or its result, names another source than the spec.
pub(super) fn is_source_of(app: &Value, sync: &Value) -> bool {
    // Each operation starts with an empty status, so a parameter that the spec lacks is a real difference.
    has_source(app, sync, |desired, actual| is_subset(desired, actual) && is_subset(actual, desired))
}

/// Returns true until the comparison uses the commit to which the source hydrator has rendered the spec.
pub(super) fn is_hydrating(app: &Value) -> bool {
    let operation = &app["status"]["sourceHydrator"]["currentOperation"];
    app["spec"]["sourceHydrator"].is_object()
        && (operation["phase"] != "Hydrated" || operation["hydratedSHA"] != app["status"]["sync"]["revision"])
}

fn has_source(app: &Value, record: &Value, has_parameters: fn(&Value, &Value) -> bool) -> bool {
    let recorded = list_sources(record);
    let Some(first) = recorded.first() else { return true };
    if let Some(hydrator) = app.pointer("/spec/sourceHydrator") {
        let branch = ["/syncSource/path", "/syncSource/targetBranch"].map(|path| string_at(hydrator, path));
        return branch == ["/path", "/targetRevision"].map(|path| string_at(first, path));
    }
    let desired = list_sources(&app["spec"]);
    let is_same = |(desired, actual)| source_key(desired) == source_key(actual) && has_parameters(desired, actual);
    desired.len() == recorded.len() && desired.into_iter().zip(recorded).all(is_same)
}

/// Returns `sources`, or else `source`, as Argo CD chooses. A status has the unused field too, but empty.
fn list_sources(parent: &Value) -> Vec<&Value> {
    if is_multi_source(parent) {
        return items_at(parent, "/sources").collect();
    }
    parent.get("source").into_iter().filter(|source| !string_at(source, "/repoURL").is_empty()).collect()
}

pub(super) fn is_multi_source(parent: &Value) -> bool {
    items_at(parent, "/sources").next().is_some()
}

fn source_key(source: &Value) -> [&str; 4] {
    ["/repoURL", "/path", "/chart", "/targetRevision"].map(|name| string_at(source, name))
}

/// Returns true if `actual` has every value of `desired`. Equality would be too strict, because Argo CD omits empty
/// values from its status (argoproj/argo-cd#3262), and its status patches can leave removed keys behind.
fn is_subset(desired: &Value, actual: &Value) -> bool {
    match (desired, actual) {
        (Value::Object(fields), _) => {
            fields.iter().all(|(name, value)| is_subset(value, actual.get(name).unwrap_or(&Value::Null)))
        }
        (Value::Array(items), Value::Array(others)) => {
            items.len() == others.len() && items.iter().zip(others).all(|(item, other)| is_subset(item, other))
        }
        (Value::Array(items), Value::Null) => items.is_empty(),
        (Value::String(text), Value::Null) => text.is_empty(),
        (Value::Bool(is_set), Value::Null) => !is_set,
        _ => desired == actual,
    }
}
