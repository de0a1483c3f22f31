//! The messages about objects that the API server refuses. No I/O.

use crds::ObjectRef;
use kube::core::response::StatusCause;
use serde_json::Value;

use super::fields::{managed_paths, owner_of};
use super::path::FieldPath;
use crate::cluster::{ContestedField, Error};

/// The most items that one message lists before "and N more".
const MOST_NAMED: usize = 3;

/// The longest value that a message repeats, in characters.
const LONGEST_VALUE: usize = 60;

/// The longest value that a message keeps before the reason of an invalid field, in bytes. A longer one is left out,
/// since the hub shows only the beginning of a message.
const LONGEST_INVALID_VALUE: usize = 25;

/// The message about fields that belong to others; the texts are those of [`claim`] and [`removal`].
pub(super) fn contested(object: &ObjectRef, fields: Vec<String>) -> String {
    format!("{object}: {}", listed(fields))
}

/// The message about one field that belongs to somebody else, with what would change if it were taken over.
pub(super) fn claim(field: &ContestedField, live: &Value, would: &Value) -> String {
    let mut paths = managed_paths(would).into_iter().chain(managed_paths(live));
    let path = paths.find(|path| path.to_string() == field.field);
    let change = match path.and_then(|path| Some((path.find(live)?, path.find(would)?))) {
        Some((is, to)) if is != to => format!(" and would change from {} to {}", short(is), short(to)),
        _ => String::new(),
    };
    format!("{} belongs to '{}'{change}", field.field, field.manager)
}

/// The message about one field that `kubectl apply` has set and that the manifest leaves out: it would go back to what it
/// is in `fresh`, the object as it would be if it were created anew.
pub(super) fn removal(path: &FieldPath, live: &Value, fresh: Option<&Value>) -> String {
    let owner = owner_of(live, path, "").unwrap_or("kubectl apply");
    let change = match (path.find(live), fresh.and_then(|fresh| path.find(fresh))) {
        (Some(is), Some(to)) => format!("change from {} to {}", short(is), short(to)),
        _ => "be removed".to_owned(),
    };
    format!("{path} belongs to '{owner}' and would {change}")
}

fn short(value: &Value) -> String {
    let text = value.to_string();
    if text.chars().count() <= LONGEST_VALUE { text } else { text.chars().take(LONGEST_VALUE).chain(['…']).collect() }
}

/// The message about an object whose kind or namespace the agent's chart doesn't allow.
pub(super) fn not_enabled(object: &ObjectRef) -> String {
    let place = match object.namespace.as_str() {
        "" => "manifests.cluster".to_owned(),
        namespace => format!("manifests.namespaced for namespace '{namespace}', or in manifests.cluster,"),
    };
    let group = if object.group().is_empty() { "the core API group" } else { object.group() };
    format!("{object}: the agent may not apply it; enable {} of {group} in {place} of the agent's chart", object.kind)
}

/// The message about an object that is refused; none for an error that is worth a retry.
pub(super) fn refused(object: &ObjectRef, error: &Error) -> Option<String> {
    let fields = error.contested();
    if !fields.is_empty() {
        let claims = fields.iter().map(|one| format!("{} belongs to '{}'", one.field, one.manager)).collect();
        return Some(contested(object, claims));
    }
    let message = error.refusal().or_else(|| error.untyped())?;
    // "User … cannot patch resource …": the words of RBAC. Others forbid things too, such as quotas and webhooks.
    let has_no_right = error.is_forbidden() && message.contains(" cannot ") && message.contains(" resource ");
    if has_no_right {
        return Some(format!("{} ({message})", not_enabled(object)));
    }
    Some(format!("{object}: {}", invalid(error).unwrap_or_else(|| message.to_owned())))
}

/// The message about an object that is invalid: field by field, without long values, which would bury the reason.
fn invalid(error: &Error) -> Option<String> {
    let Error::Answer { code: 422, causes, .. } = error else { return None };
    let text = |cause: &StatusCause| format!("{}: {}", cause.field, without_value(&cause.message));
    let texts: Vec<String> =
        causes.iter().filter(|cause| !["", "<nil>"].contains(&cause.field.as_str())).map(text).collect();
    (!texts.is_empty()).then(|| listed(texts))
}

/// The reason alone in `Invalid value: {…}: field is immutable`, if the value is long.
fn without_value(message: &str) -> &str {
    let Some(rest) = message.strip_prefix("Invalid value: ") else { return message };
    let mut values = serde_json::Deserializer::from_str(rest).into_iter::<serde::de::IgnoredAny>();
    let end = if matches!(values.next(), Some(Ok(_))) { values.byte_offset() } else { rest.rfind(": ").unwrap_or(0) };
    let reason = rest.get(end..).and_then(|reason| reason.strip_prefix(": "));
    reason.filter(|_| end > LONGEST_INVALID_VALUE).unwrap_or(message)
}

/// The message that sums up the problems found before anything was applied.
pub(super) fn all(contested: Vec<String>, refused: Vec<String>) -> Option<String> {
    let is_contested = !contested.is_empty();
    let all: Vec<String> = contested.into_iter().chain(refused).collect();
    if all.is_empty() {
        return None;
    }
    let remedy = if is_contested { "; set forceConflicts to take fields over, or leave them out" } else { "" };
    Some(format!("nothing was applied: {}{remedy}", listed(all)))
}

/// The message about objects that the API server refuses during a return.
pub(super) fn way_back(refused: Vec<String>) -> Option<String> {
    (!refused.is_empty()).then(|| listed(refused))
}

fn listed(mut all: Vec<String>) -> String {
    let more = all.len().saturating_sub(MOST_NAMED);
    all.truncate(MOST_NAMED);
    if more > 0 {
        all.push(format!("and {more} more"));
    }
    all.join("; ")
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::reference;
    use super::*;
    use crate::cluster::api_error;

    fn object() -> ObjectRef {
        reference("apps/v1", "Deployment", "shop", "web")
    }

    #[test]
    fn semantics_14_fields_of_others_are_named_with_their_owners() {
        let field =
            |field: &str, manager: &str| ContestedField { field: field.to_owned(), manager: manager.to_owned() };
        let claim = |field: &ContestedField| claim(field, &Value::Null, &Value::Null);
        let one = contested(&object(), vec![claim(&field(".spec.replicas", "hpa"))]);
        assert_eq!(one, "Deployment shop/web: .spec.replicas belongs to 'hpa'");
        let said = all(vec![one], Vec::new());
        let expected = "nothing was applied: Deployment shop/web: .spec.replicas belongs to 'hpa'; set forceConflicts to take \
                        fields over, or leave them out";
        assert_eq!(said.as_deref(), Some(expected));
        let many = ["a", "b", "c", "d", "e"].map(|name| claim(&field(name, "x"))).into();
        assert!(contested(&object(), many).ends_with("c belongs to 'x'; and 2 more"));
        assert_eq!(all(Vec::new(), Vec::new()), None);
    }

    #[test]
    fn semantics_47_a_missing_right_is_told_from_what_others_forbid() {
        let rbac =
            r#"deployments.apps "web" is forbidden: User "x" cannot patch resource "deployments" in API group "apps""#;
        assert!(
            refused(&object(), &api_error(403, rbac))
                .unwrap()
                .contains("enable Deployment of apps in manifests.namespaced for namespace 'shop'")
        );
        let quota = "exceeded quota: pods";
        assert_eq!(
            refused(&object(), &api_error(403, quota)).as_deref(),
            Some("Deployment shop/web: exceeded quota: pods")
        );
    }

    #[test]
    fn the_reason_of_an_invalid_field_is_not_hidden_behind_its_value() {
        let value = format!("Invalid value: {{\"matchLabels\":{{\"app\":\"{}\"}}}}", "x".repeat(90));
        let cause = |message: String| StatusCause { reason: String::new(), message, field: "spec.selector".to_owned() };
        let causes = vec![cause(format!("{value}: field is immutable")), cause("Required value".to_owned())];
        let error = Error::Answer {
            what: "apply",
            code: 422,
            message: "Deployment.apps \"web\" is invalid".to_owned(),
            causes,
        };
        let expected = "Deployment shop/web: spec.selector: field is immutable; spec.selector: Required value";
        assert_eq!(refused(&object(), &error).as_deref(), Some(expected));
    }

    #[test]
    fn what_may_be_taken_the_next_time_is_not_refused() {
        let untyped = "failed to create typed patch object (shop/web; apps/v1, Kind=Deployment): .spec.replicas: expected numeric";
        assert!(refused(&object(), &api_error(500, untyped)).is_some());
        for code in [409, 429, 500, 503] {
            assert_eq!(refused(&object(), &api_error(code, "no")), None, "{code}");
        }
    }
}
