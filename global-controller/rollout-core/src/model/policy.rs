//! The policies of the hub, as decisions see them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crds::{ClusterSelector, Content, Payload};

use crate::common::{MemberName, Timestamp};
use crate::model::{Problem, Run};

/// A parsed `RolloutPolicy`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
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
    /// A summary of the windows, for users.
    pub windows: String,
    /// The periods in which no update starts, in ascending order and without overlaps. The driver computes them from the
    /// windows, because the core has no calendar.
    pub closed: Vec<ClosedPeriod>,
    /// The time up to which `closed` is complete, if the policy has recurring windows. No update starts from then on, so
    /// the driver extends the periods long before.
    pub horizon: Option<Timestamp>,
    /// The user who created the policy, if it is a freeze. Empty if the user is unknown.
    pub frozen_by: Option<String>,
    /// Why the policy cannot be read. It then blocks the updates of every member that it selects.
    pub problem: Option<Problem>,
}

/// A period in which a policy lets no update start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClosedPeriod {
    /// The first instant of the period.
    pub start: Timestamp,
    /// The first instant after the period, or `Timestamp::MAX` if it never ends.
    pub end: Timestamp,
    /// The description of the Deny window, if any.
    pub description: String,
}

/// Policies in the order of their names. Cloning takes constant time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Policies(pub Arc<Vec<Arc<Policy>>>);

impl Policy {
    /// Returns whether the policy selects a member.
    pub fn selects(&self, member: &MemberName, labels: &BTreeMap<String, String>) -> bool {
        self.selector.as_ref().is_none_or(|selector| selector.selects(member, labels))
    }

    /// Returns whether the policy allows the `RolloutStrategy` with this name. `None` stands for any other way to update.
    pub(crate) fn allows_strategy(&self, name: Option<&str>) -> bool {
        self.allowed_strategies.is_empty() || self.allowed_strategies.iter().any(|one| Some(one.as_str()) == name)
    }

    /// Returns whether the policy covers one of the namespaces. The empty namespace stands for all of them.
    pub(crate) fn covers<'a>(&self, mut namespaces: impl Iterator<Item = &'a str>) -> bool {
        self.namespaces.is_empty() || namespaces.any(|name| name.is_empty() || self.namespaces.contains(name))
    }

    /// Returns the closed period that contains `time`, or else the next one.
    fn period_from(&self, time: Timestamp) -> Option<&ClosedPeriod> {
        self.closed.get(self.closed.partition_point(|period| period.end <= time))
    }

    /// Returns the closed period that contains `time`.
    pub fn period_at(&self, time: Timestamp) -> Option<&ClosedPeriod> {
        self.period_from(time).filter(|period| period.start <= time)
    }

    /// Returns whether the windows let no update start at `time`, or are not known that far ahead.
    pub fn is_closed_at(&self, time: Timestamp) -> bool {
        self.period_at(time).is_some() || self.horizon.is_some_and(|horizon| horizon <= time)
    }

    /// Returns the first time after `time` at which a closed period starts or ends.
    pub(crate) fn next_edge(&self, time: Timestamp) -> Option<Timestamp> {
        let edges = self.period_from(time).into_iter().flat_map(|period| [period.start, period.end]);
        edges.chain(self.horizon).filter(|edge| *edge > time && *edge < Timestamp::MAX).min()
    }

    /// Returns whether a run changes or prunes an object in the policy's namespaces.
    pub fn covers_run(&self, run: &Run) -> bool {
        self.covers(run.affected_namespaces())
    }
}

impl FromIterator<Arc<Policy>> for Policies {
    fn from_iter<I: IntoIterator<Item = Arc<Policy>>>(policies: I) -> Self {
        Self(Arc::new(policies.into_iter().collect()))
    }
}

impl Policies {
    /// Returns whether there are no policies.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the policies that have an effect from `now` on. A freeze that has ended is omitted, and one that has not
    /// started allows expedited runs.
    #[must_use]
    pub fn effective_at(&self, now: Timestamp) -> Self {
        let is_inactive = |policy: &Arc<Policy>| policy.frozen_by.is_some() && !policy.is_closed_at(now);
        if !self.0.iter().any(is_inactive) {
            return self.clone();
        }
        let effective = |policy: &Arc<Policy>| {
            if !is_inactive(policy) {
                return Some(Arc::clone(policy));
            }
            // A freeze that starts on Friday must not keep a hotfix on Monday from being expedited (rule 77).
            policy.next_edge(now).map(|_| Arc::new(Policy { allow_expedite: true, ..Policy::clone(policy) }))
        };
        self.0.iter().filter_map(effective).collect()
    }

    /// Returns the policies that apply when a run updates a member.
    pub fn matching<'a>(
        &'a self,
        run: &'a Run,
        member: &'a MemberName,
        labels: &'a BTreeMap<String, String>,
    ) -> impl Iterator<Item = &'a Arc<Policy>> + Clone {
        self.0.iter().filter(move |policy| policy.selects(member, labels) && policy.covers_run(run))
    }
}

impl Run {
    /// Returns the namespaces in which the run changes or prunes objects, as in [`namespaces_of`].
    pub(crate) fn affected_namespaces(&self) -> impl Iterator<Item = &str> {
        namespaces_of(&self.payload).chain(self.previous_namespaces.iter().map(String::as_str))
    }
}

/// Returns the namespace of each object in a payload, and those that Flux deploys to. It is empty for a cluster-scoped
/// object and for an object on the hub that represents the member, because those can affect any namespace.
pub(crate) fn namespaces_of(payload: &Payload) -> impl Iterator<Item = &str> {
    let single = match &payload.content {
        Content::Images(workload) => Some(workload.namespace.as_str()),
        Content::Fields(_) if payload.is_on_hub() => Some(""),
        Content::Fields(fields) => Some(fields.object.namespace.as_str()),
        Content::Manifests(_) => None,
    };
    let objects = payload.manifests().into_iter().flat_map(|manifests| manifests.objects.iter());
    let targets = payload.manifests().into_iter().flat_map(|manifests| &manifests.target_namespaces);
    single.into_iter().chain(objects.map(|object| &object.namespace).chain(targets).map(String::as_str))
}
