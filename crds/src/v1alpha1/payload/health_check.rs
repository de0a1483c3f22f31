//! Custom health checks, which are defined in the rollout and evaluated by the agent.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ObjectRef;

/// CEL expressions that determine the health of objects of one kind. The fields have the same names and meaning as
/// healthCheckExprs in a Flux Kustomization.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct HealthCheckExpr {
    /// The API group and version of the objects, for example example.com/v1. The entry applies to every version of the
    /// group.
    #[schemars(length(min = 1, max = 317), regex(pattern = "^([-a-z0-9.]+/)?[a-z0-9]+$"))]
    pub api_version: String,
    /// The kind of the objects. If empty, the entry applies to all kinds in the group that have no entry of their own.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 63))]
    pub kind: String,
    /// An expression that is true when the object has reached its desired state, for example status.phase == 'Running'.
    /// Expressions can access the object's top-level fields, such as metadata, spec and status. Accessing a missing
    /// field is an error, and the object is then considered in progress. Use has(status.phase) to test for a nested
    /// field. 1 to 1024 characters.
    #[schemars(length(min = 1, max = 1024))]
    pub current: String,
    /// An expression that is true while the object is still progressing. It is evaluated first. At most 1024
    /// characters.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 1024))]
    pub in_progress: String,
    /// An expression that is true when the object cannot reach its desired state. It is evaluated after inProgress and
    /// before current. At most 1024 characters.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 1024))]
    pub failed: String,
}

impl HealthCheckExpr {
    /// Returns the entry that applies to an object. An entry for its kind takes precedence over an entry for its whole
    /// group.
    pub fn find<'a>(all: &'a [Self], object: &ObjectRef) -> Option<&'a Self> {
        let group = |check: &Self| check.api_version.split_once('/').map_or("", |(group, _)| group).to_owned();
        let in_group = || all.iter().filter(|check| group(check) == object.group());
        in_group().find(|check| check.kind == object.kind).or_else(|| in_group().find(|check| check.kind.is_empty()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kind_entry_takes_precedence_over_group_entry() {
        let entry = |api_version: &str, kind: &str| HealthCheckExpr {
            api_version: api_version.to_owned(),
            kind: kind.to_owned(),
            ..HealthCheckExpr::default()
        };
        let all = [entry("example.com/v1", ""), entry("example.com/v1beta1", "Door"), entry("v1", "ConfigMap")];
        let find = |api_version: &str, kind: &str| {
            let object = ObjectRef { api_version: api_version.into(), kind: kind.into(), ..ObjectRef::default() };
            all.iter().position(|check| HealthCheckExpr::find(&all, &object) == Some(check))
        };
        assert_eq!(find("example.com/v2", "Door"), Some(1));
        assert_eq!(find("example.com/v2", "Window"), Some(0));
        assert_eq!(
            (find("v1", "ConfigMap"), find("v1", "Secret"), find("other.com/v1", "Door")),
            (Some(2), None, None)
        );
    }
}
