//! The identity of an object that a rollout changes.

use std::fmt;

use crds::{AssignedWorkload, CLUSTER_PLACEHOLDER, ObjectRef, WorkloadPayload};
use serde::{Deserialize, Serialize};

/// An object that a rollout changes in each of its members.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Target {
    /// The kind and API group, without the version, such as `Deployment.apps`. Kinds in the core group have no suffix,
    /// such as `Service`.
    pub kind: String,
    /// The namespace of the object. Empty for cluster-scoped objects.
    pub namespace: String,
    /// The name of the object.
    pub name: String,
}

/// The error returned when a string is not a valid [`Target`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid target '{0}': must be kind/namespace/name")]
pub struct TargetError(String);

impl Target {
    /// Returns the target of a single-workload payload.
    pub fn of_payload(workload: &WorkloadPayload) -> Self {
        Self::of(workload.kind, &workload.namespace, &workload.name)
    }

    /// Returns the target of a single-workload assignment.
    pub fn of_assigned(workload: &AssignedWorkload) -> Self {
        Self::of(workload.kind, &workload.namespace, &workload.name)
    }

    /// Returns the target of a manifest.
    pub fn of_object(object: &ObjectRef) -> Self {
        Self { kind: object.qualified_kind(), namespace: object.namespace.clone(), name: object.name.clone() }
    }

    /// Returns whether this is the target of a manifest.
    pub(crate) fn is(&self, object: &ObjectRef) -> bool {
        self.name == object.name && *self == Self::of_object(object)
    }

    /// Returns whether the name contains `{{cluster}}`, so that the target is one object on the hub for each member.
    pub fn is_pattern(&self) -> bool {
        self.name.contains(CLUSTER_PLACEHOLDER)
    }

    /// Returns false if the two targets cannot be the same object, whatever the members are named.
    pub fn may_overlap(&self, other: &Self) -> bool {
        if (&self.kind, &self.namespace) != (&other.kind, &other.namespace) {
            return false;
        }
        let [(prefix, suffix), (other_prefix, other_suffix)] = [self, other].map(Self::prefix_and_suffix);
        (prefix.starts_with(other_prefix) || other_prefix.starts_with(prefix))
            && (suffix.ends_with(other_suffix) || other_suffix.ends_with(suffix))
    }

    /// Returns the name of the object on the hub that this target is in `member`, or `None` if the object is not on the
    /// hub. `hub` is the member that represents the hub.
    pub fn name_on_hub(&self, member: &str, hub: &str) -> Option<String> {
        (self.is_pattern() || member == hub).then(|| self.name.replace(CLUSTER_PLACEHOLDER, member))
    }

    /// Returns the member in which this target is the hub's object `name`. The inverse of [`Self::name_on_hub`].
    pub fn member_for<'a>(&self, name: &'a str, hub: &'a str) -> Option<&'a str> {
        // If `{{cluster}}-app-{{cluster}}` is `eu-app-eu`, the text outside the pattern's literal parts is 4 bytes, so
        // the member's name has 2. Without a placeholder, the object belongs to the hub's own member.
        let count = self.name.matches(CLUSTER_PLACEHOLDER).count();
        let member_bytes = name.len().checked_sub(self.name.len() - count * CLUSTER_PLACEHOLDER.len())?;
        let (prefix, _) = self.prefix_and_suffix();
        let member = match member_bytes.checked_div(count) {
            Some(length) => name.strip_prefix(prefix)?.get(..length)?,
            None => hub,
        };
        (self.name_on_hub(member, hub)? == name).then_some(member)
    }

    /// Returns the text before the first placeholder and after the last one. Without one, both are the whole name.
    fn prefix_and_suffix(&self) -> (&str, &str) {
        let mut forward = self.name.split(CLUSTER_PLACEHOLDER);
        let mut backward = self.name.rsplit(CLUSTER_PLACEHOLDER);
        (forward.next().unwrap_or_default(), backward.next().unwrap_or_default())
    }

    fn of(kind: crds::WorkloadKind, namespace: &str, name: &str) -> Self {
        Self { kind: format!("{kind}.apps"), namespace: namespace.to_owned(), name: name.to_owned() }
    }
}

/// Formats a target as "Deployment.apps/shop/checkout". No part can contain a slash.
impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, namespace, name } = self;
        write!(f, "{kind}/{namespace}/{name}")
    }
}

impl From<Target> for String {
    fn from(target: Target) -> Self {
        target.to_string()
    }
}

impl TryFrom<String> for Target {
    type Error = TargetError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        match text.split('/').collect::<Vec<_>>().as_slice() {
            [kind, namespace, name] => {
                Ok(Self { kind: (*kind).to_owned(), namespace: (*namespace).to_owned(), name: (*name).to_owned() })
            }
            _ => Err(TargetError(text)),
        }
    }
}
