//! The policies of the hub, as decisions see them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crds::{ClusterSelector, Content, Payload};
use serde::{Deserialize, Serialize};

use crate::{Millis, Problem};

/// A parsed `RolloutPolicy`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Policy {
    /// The policy's `metadata.name`.
    pub name: String,
    /// The members that the policy selects. `None` selects all.
    pub selector: Option<ClusterSelector>,
    /// The namespaces that the policy selects. Empty selects all.
    pub namespaces: BTreeSet<String>,
    /// The strategies, one of which a run must follow. Empty allows any.
    pub allowed_strategies: Vec<String>,
    /// Whether an expedited run may skip anything.
    pub allow_expedite: bool,
    /// The periods in which no update starts, in ascending order and without overlaps. The driver computes them from the
    /// windows, because the core has no calendar.
    pub closed: Vec<ClosedPeriod>,
    /// The user who created the policy, if it is a freeze. Empty if the user is unknown.
    pub frozen_by: Option<String>,
    /// Why the policy cannot be read. It then blocks the updates of every member that it selects.
    pub problem: Option<Problem>,
}

/// A period in which a policy lets no update start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClosedPeriod {
    /// The first instant of the period.
    pub start: Millis,
    /// The first instant after the period, or `Millis::MAX` if none is known.
    pub end: Millis,
    /// The description of the Deny window, if any.
    pub description: String,
}

/// Policies in the order of their names. Cloning takes constant time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policies(pub Arc<Vec<Arc<Policy>>>);

impl Policy {
    /// Returns whether the policy selects a member.
    pub fn selects(&self, member: &str, labels: &BTreeMap<String, String>) -> bool {
        self.selector.as_ref().is_none_or(|selector| selector.selects(member, labels))
    }

    /// Returns whether a payload has an object in one of the policy's namespaces. A cluster-scoped object, and an object
    /// on the hub that represents the member, can affect any namespace.
    pub fn covers(&self, payload: &Payload) -> bool {
        let is_covered = |namespace: &String| namespace.is_empty() || self.namespaces.contains(namespace);
        self.namespaces.is_empty()
            || match &payload.content {
                Content::Images(workload) => is_covered(&workload.namespace),
                Content::Fields(fields) => payload.is_on_hub() || is_covered(&fields.object.namespace),
                Content::Manifests(manifests) => manifests.objects.iter().any(|object| is_covered(&object.namespace)),
            }
    }
}

impl Policies {
    /// Returns whether there are no policies.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the policies that apply when `payload` is assigned to a member.
    pub fn matching<'a>(
        &'a self,
        payload: &'a Payload,
        member: &'a str,
        labels: &'a BTreeMap<String, String>,
    ) -> impl Iterator<Item = &'a Policy> + Clone {
        self.0.iter().map(AsRef::as_ref).filter(move |policy| policy.selects(member, labels) && policy.covers(payload))
    }
}
