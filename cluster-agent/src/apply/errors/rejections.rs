//! Formats messages about objects that the API server rejects. No I/O.

use crds::ObjectRef;
use field_ownership::path::FieldPath;
use field_ownership::{managed_paths, owner_of};
use kube::core::response::StatusCause;
use serde_json::Value;

use super::Rejection;
use crate::cluster::{Error, FieldConflict};

/// Maximum number of items that a message lists before "and N more".
const MAX_LISTED: usize = 3;

/// Maximum length of a value quoted in a message, in characters.
const MAX_VALUE_CHARS: usize = 60;

/// Maximum length of an invalid value shown before its reason, in bytes. Longer values are omitted because the hub
/// shows only the start of a message.
const MAX_INVALID_VALUE_BYTES: usize = 25;

/// Formats an object's field conflicts, as produced by [`describe_conflict`] and [`describe_removal`].
pub(crate) fn conflict_message(object: &ObjectRef, fields: Vec<String>) -> String {
    format!("{object}: {}", format_list(fields))
}

/// Describes a field that another manager owns, and how forcing the conflict would change it.
pub(crate) fn describe_conflict(field: &FieldConflict, live: &Value, predicted: &Value) -> String {
    let mut paths = managed_paths(predicted).into_iter().chain(managed_paths(live));
    let path = paths.find(|path| path.to_string() == field.field);
    let change = match path.and_then(|path| Some((path.find(live)?, path.find(predicted)?))) {
        Some((old, new)) if old != new => {
            format!(" and would change from {} to {}", truncate_value(old), truncate_value(new))
        }
        _ => String::new(),
    };
    format!("{} is owned by '{}'{change}", field.field, field.manager)
}

/// Describes a field that `kubectl apply` set and the manifest omits. The field would reset to its value in
/// `predicted_new`, the object that the manifest alone would create.
pub(crate) fn describe_removal(path: &FieldPath, live: &Value, predicted_new: Option<&Value>) -> String {
    let owner = owner_of(live, path, "").unwrap_or("kubectl apply");
    let change = match (path.find(live), predicted_new.and_then(|predicted_new| path.find(predicted_new))) {
        (Some(old), Some(new)) => format!("change from {} to {}", truncate_value(old), truncate_value(new)),
        _ => "be removed".to_owned(),
    };
    format!("{path} is owned by '{owner}' and would {change}")
}

fn truncate_value(value: &Value) -> String {
    let text = value.to_string();
    if text.chars().count() <= MAX_VALUE_CHARS {
        text
    } else {
        text.chars().take(MAX_VALUE_CHARS).chain(['…']).collect()
    }
}

/// Formats the message for an object that the policy allows but the member's RBAC does not.
pub(crate) fn not_enabled_message(object: &ObjectRef) -> String {
    format!("{object}: {}", rbac_remedy(object))
}

fn rbac_remedy(object: &ObjectRef) -> String {
    let cause = if object.namespace.is_empty() {
        "ClusterRole is outdated"
    } else {
        "Role is outdated or was deleted with the namespace"
    };
    format!(
        "the agent's {cause}; upgrade the member chart, or run kubectl clusterrollout permissions -f FILE --apply --member-context CONTEXT"
    )
}

/// Returns the rejection message for an object, or `None` if the error is retryable.
pub(crate) fn rejection_message(object: &ObjectRef, error: &Error) -> Option<String> {
    let fields = error.field_conflicts();
    if !fields.is_empty() {
        let conflicts =
            fields.iter().map(|conflict| format!("{} is owned by '{}'", conflict.field, conflict.manager)).collect();
        return Some(conflict_message(object, conflicts));
    }
    let message = error.rejection().or_else(|| error.schema_mismatch())?;
    // RBAC denials read "User … cannot patch resource …". Quotas and webhooks also return 403.
    let is_rbac_denial = error.is_forbidden() && message.contains(" cannot ") && message.contains(" resource ");
    if is_rbac_denial {
        // The remedy comes last, because a long message loses its middle.
        return Some(format!("{object}: {message}; {}", rbac_remedy(object)));
    }
    Some(format!("{object}: {}", validation_message(error).unwrap_or_else(|| message.to_owned())))
}

/// Formats a validation error field by field, omitting long values that would bury the reason.
fn validation_message(error: &Error) -> Option<String> {
    let Error::Status { code: 422, causes, .. } = error else { return None };
    let format_cause = |cause: &StatusCause| format!("{}: {}", cause.field, without_value(&cause.message));
    let field_errors: Vec<String> =
        causes.iter().filter(|cause| !["", "<nil>"].contains(&cause.field.as_str())).map(format_cause).collect();
    (!field_errors.is_empty()).then(|| format_list(field_errors))
}

/// Strips a long value from a message such as `Invalid value: {…}: field is immutable`.
fn without_value(message: &str) -> &str {
    let Some(rest) = message.strip_prefix("Invalid value: ") else { return message };
    let mut values = serde_json::Deserializer::from_str(rest).into_iter::<serde::de::IgnoredAny>();
    let end = if matches!(values.next(), Some(Ok(_))) { values.byte_offset() } else { rest.rfind(": ").unwrap_or(0) };
    if end <= MAX_INVALID_VALUE_BYTES {
        return message;
    }
    let reason = rest.get(end..).and_then(|reason| reason.strip_prefix(": "));
    reason.unwrap_or(message)
}

/// Summarizes the problems that were found before anything was applied.
pub(crate) fn summarize(conflicts: Vec<String>, rejections: Vec<String>) -> Option<Rejection> {
    let has_conflicts = !conflicts.is_empty();
    let problems: Vec<String> = conflicts.into_iter().chain(rejections).collect();
    if problems.is_empty() {
        return None;
    }
    let remedy = if has_conflicts {
        "; set forceConflicts to take ownership of these fields, or remove them from the manifest"
    } else {
        ""
    };
    Some(Rejection::Preflight(format!("{}{remedy}", format_list(problems))))
}

/// Summarizes the rejections from a rollback dry run.
pub(crate) fn summarize_rollback(rejections: Vec<String>) -> Option<String> {
    (!rejections.is_empty()).then(|| format_list(rejections))
}

fn format_list(mut items: Vec<String>) -> String {
    let omitted = items.len().saturating_sub(MAX_LISTED);
    items.truncate(MAX_LISTED);
    if omitted > 0 {
        items.push(format!("and {omitted} more"));
    }
    items.join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::api_error;
    use crate::testing::objects::object_ref;

    fn object() -> ObjectRef {
        object_ref("apps/v1", "Deployment", "shop", "web")
    }

    #[test]
    fn rule_14_conflicts_name_field_and_owner() {
        let field = |field: &str, manager: &str| FieldConflict { field: field.to_owned(), manager: manager.to_owned() };
        let describe_conflict = |field: &FieldConflict| describe_conflict(field, &Value::Null, &Value::Null);
        let conflict = conflict_message(&object(), vec![describe_conflict(&field(".spec.replicas", "hpa"))]);
        assert_eq!(conflict, "Deployment shop/web: .spec.replicas is owned by 'hpa'");
        let message = summarize(vec![conflict], Vec::new()).as_ref().map(Rejection::to_string);
        let expected = "nothing was applied: Deployment shop/web: .spec.replicas is owned by 'hpa'; set forceConflicts to take ownership of these fields, or remove them from the manifest";
        assert_eq!(message.as_deref(), Some(expected));
        let many = ["a", "b", "c", "d", "e"].map(|name| describe_conflict(&field(name, "x"))).into();
        assert!(conflict_message(&object(), many).ends_with("c is owned by 'x'; and 2 more"));
        assert_eq!(summarize(Vec::new(), Vec::new()), None);
    }

    #[test]
    fn rule_47_rbac_denial_is_distinguished_from_other_403s() {
        let rbac =
            r#"deployments.apps "web" is forbidden: User "x" cannot patch resource "deployments" in API group "apps""#;
        assert!(
            rejection_message(&object(), &api_error(403, rbac))
                .unwrap()
                .contains("deleted with the namespace; upgrade the member chart")
        );
        assert!(rejection_message(&object(), &api_error(403, rbac)).unwrap().contains(rbac));
        let quota = "exceeded quota: pods";
        assert_eq!(
            rejection_message(&object(), &api_error(403, quota)).as_deref(),
            Some("Deployment shop/web: exceeded quota: pods")
        );
    }

    #[test]
    fn long_invalid_value_is_omitted() {
        let value = format!("Invalid value: {{\"matchLabels\":{{\"app\":\"{}\"}}}}", "x".repeat(90));
        let cause = |message: String| StatusCause { reason: String::new(), message, field: "spec.selector".to_owned() };
        let causes = vec![cause(format!("{value}: field is immutable")), cause("Required value".to_owned())];
        let error = Error::Status {
            operation: "apply",
            code: 422,
            message: "Deployment.apps \"web\" is invalid".to_owned(),
            causes,
        };
        let expected = "Deployment shop/web: spec.selector: field is immutable; spec.selector: Required value";
        assert_eq!(rejection_message(&object(), &error).as_deref(), Some(expected));
    }

    #[test]
    fn retryable_errors_are_not_rejections() {
        let untyped = "failed to create typed patch object (shop/web; apps/v1, Kind=Deployment): .spec.replicas: expected numeric";
        assert!(rejection_message(&object(), &api_error(500, untyped)).is_some());
        for code in [409, 429, 500, 503] {
            assert_eq!(rejection_message(&object(), &api_error(code, "no")), None, "{code}");
        }
    }
}
