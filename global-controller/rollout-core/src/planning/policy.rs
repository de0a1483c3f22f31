//! Determines whether the policies let a run update a member (rules 73 and 74).
//!
//! [`Inputs::policy_block`] is the only enforcement point. The tally, the waiting reasons, plans and the lint all use it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crds::{Content, Payload, Reason};

use crate::{DesiredState, Inputs, MemberName, MemberRecord, Policies, Policy, RolloutState, Run, RunPhase, Timestamp};

/// Why a policy keeps a run from updating a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PolicyBlock {
    /// The policy cannot be read.
    Unreadable(Arc<Policy>),
    /// The run has not followed one of the policy's `allowedStrategies` (rule 75).
    Strategy(Arc<Policy>),
    /// The policy's windows are closed, or it is a freeze.
    Closed(Arc<Policy>),
}

/// When the windows of several policies are all open, in ascending order of the wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Opening {
    /// At this time.
    At(Timestamp),
    /// Not before this time, after which the windows are not known.
    NotBefore(Timestamp),
    /// Only after a policy is changed.
    Never,
}

impl PolicyBlock {
    /// Returns whether the block is a fault that someone must fix, as opposed to an intended wait.
    pub fn is_hold(&self) -> bool {
        !matches!(self, Self::Closed(_))
    }

    /// Returns whether the block is a freeze.
    pub(crate) fn is_freeze(&self) -> bool {
        matches!(self, Self::Closed(policy) if policy.frozen_by.is_some())
    }

    /// Returns the waiting reason.
    pub fn reason(&self) -> Reason {
        match self {
            Self::Unreadable(_) => Reason::PolicyUnreadable,
            Self::Strategy(_) => Reason::StrategyNotAllowed,
            Self::Closed(_) if self.is_freeze() => Reason::Frozen,
            Self::Closed(_) => Reason::WindowClosed,
        }
    }
}

impl Opening {
    /// Returns the first opening at or after `from`. Each iteration passes a closed period, which bounds the loop.
    pub(crate) fn of(policies: &[&Arc<Policy>], from: Timestamp) -> Self {
        let mut time = from;
        while let Some(end) = policies.iter().filter_map(|policy| Some(policy.period_at(time)?.end)).max() {
            time = end;
        }
        match time {
            Timestamp::MAX => Self::Never,
            _ if policies.iter().any(|policy| policy.is_closed_at(time)) => Self::NotBefore(time),
            _ => Self::At(time),
        }
    }

    /// Returns the time of the opening, if it is known.
    pub(crate) fn time(self) -> Option<Timestamp> {
        if let Self::At(time) = self { Some(time) } else { None }
    }
}

impl Inputs {
    /// Returns the policies that apply when a run updates a member.
    pub fn policies_for<'a>(
        &'a self,
        run: &'a Run,
        member: &'a MemberName,
    ) -> impl Iterator<Item = &'a Arc<Policy>> + Clone {
        self.hub.policies.matching(run, member, self.labels_of(member))
    }

    /// Returns why a run may not assign its revision to a member now. Holds take precedence over a freeze, and a freeze
    /// over a window.
    pub fn policy_block(&self, run: &Run, member: &MemberName, record: Option<&MemberRecord>) -> Option<PolicyBlock> {
        if self.hub.policies.is_empty()
            || record.is_some_and(|record| {
                self.has_run_content(run, member, record) || self.missed_recall(run, member, record)
            })
        {
            return None;
        }
        let policies: Vec<_> = self.policies_for(run, member).collect();
        if let Some(policy) = policies.iter().find(|policy| policy.problem.is_some()) {
            return Some(PolicyBlock::Unreadable(Arc::clone(policy)));
        }
        if let Some(policy) = policies.iter().find(|policy| !policy.allows_strategy(run.followed_strategy())) {
            return Some(PolicyBlock::Strategy(Arc::clone(policy)));
        }
        let closed = policies.into_iter().filter(|policy| policy.is_closed_at(self.now));
        let policy = closed.min_by_key(|policy| policy.frozen_by.is_none())?;
        (!self.skips_windows(run, member)).then(|| PolicyBlock::Closed(Arc::clone(policy)))
    }

    /// Returns whether the run is expedited, and every policy that matches on the member allows that.
    pub fn is_expedited(&self, run: &Run, member: &MemberName) -> bool {
        run.expedited_by.is_some() && self.policies_for(run, member).all(|policy| policy.allow_expedite)
    }

    /// Returns whether windows do not apply. A catch-up can follow weeks after the emergency, so it is not expedited.
    pub(crate) fn skips_windows(&self, run: &Run, member: &MemberName) -> bool {
        run.is_progressing() && self.is_expedited(run, member)
    }

    /// Returns the next time at which [`Self::policy_block`] can change without new input.
    pub(crate) fn next_policy_edge(&self, run: &Run, member: &MemberName) -> Option<Timestamp> {
        self.policies_for(run, member).filter_map(|policy| policy.next_edge(self.now)).min()
    }

    /// Returns whether `run` is accepted, and the member has been healthy with exactly the content that it gets in that run.
    /// Labels may have changed since, so that other overrides or values apply.
    pub(crate) fn has_run_content(&self, run: &Run, member: &MemberName, record: &MemberRecord) -> bool {
        if !run.is_accepted() {
            return false;
        }
        // After a store loss, only the revision and the previous state are known.
        let has_revision = record.content.converged_revision() == Some(&run.revision);
        let previous = record.previous().filter(|one| one.healthy && one.revision.as_ref() == Some(&run.revision));
        (run.payload.is_uniform() && has_revision)
            || previous.is_some_and(|previous| self.runs_revision(run, member, &previous.images))
            || record.accepted_hashes.contains(&self.content_for(&run.payload, member).hash())
    }
}

impl Policy {
    /// Returns whether a run changes or prunes an object in the policy's namespaces.
    pub fn covers_run(&self, run: &Run) -> bool {
        self.covers(run.affected_namespaces())
    }
}

impl Policies {
    /// Returns the policies that apply when a run updates a member.
    pub fn matching<'a>(
        &'a self,
        run: &'a Run,
        member: &'a MemberName,
        labels: &'a BTreeMap<String, String>,
    ) -> impl Iterator<Item = &'a Arc<Policy>> + Clone {
        self.0.iter().filter(move |policy| policy.selects(member, labels) && policy.covers_run(run))
    }

    /// Returns the policies whose namespaces a current run of a rollout, or its next one, can affect.
    #[must_use]
    pub fn relevant_to(&self, state: &RolloutState, desired: &DesiredState) -> Self {
        if self.0.iter().all(|policy| policy.namespaces.is_empty()) {
            return self.clone();
        }
        let next = desired.rollout().and_then(|rollout| rollout.payload.as_ref()).map(|payload| &payload.content);
        let namespaces: BTreeSet<&str> = state
            .runs
            .iter()
            .flat_map(Run::affected_namespaces)
            .chain(next.into_iter().flat_map(namespaces_of))
            .collect();
        self.0.iter().filter(|policy| policy.covers(namespaces.iter().copied())).cloned().collect()
    }
}

impl RolloutState {
    /// Returns [`Run::previous_namespaces`] for the next run. They include those that its payload keeps, because that
    /// run may be blocked and never deliver it.
    pub(crate) fn previous_namespaces(&self, inputs: &Inputs) -> BTreeSet<String> {
        let Some(latest) = self.run() else { return BTreeSet::new() };
        let delivered = self.active_runs().chain([latest]);
        let earlier = delivered
            .filter(|run| run.has_assigned() && run.phase != RunPhase::RolledBack)
            .chain(self.accepted_run())
            .map(|run| &run.payload)
            .filter(|one| one.manifests().is_some());
        // A claim on a dropped object is released once its member has pruned it (rule 7).
        let claimed = inputs.claims.held_by(&self.header.uid).flat_map(|(_, targets)| targets);
        let left =
            claimed.map(|target| target.namespace.as_str()).filter(|name| latest.previous_namespaces.contains(*name));
        earlier.flat_map(namespaces_of).chain(left).map(str::to_owned).collect()
    }
}

impl Run {
    /// Returns the namespaces in which the run changes or prunes objects, as in [`namespaces_of`].
    pub(crate) fn affected_namespaces(&self) -> impl Iterator<Item = &str> {
        namespaces_of(&self.payload).chain(self.previous_namespaces.iter().map(String::as_str))
    }
}

/// Returns the namespace of each object in a payload. It is empty for a cluster-scoped object and for an object on the
/// hub that represents the member, because those can affect any namespace.
fn namespaces_of(payload: &Payload) -> impl Iterator<Item = &str> {
    let single = match &payload.content {
        Content::Images(workload) => Some(workload.namespace.as_str()),
        Content::Fields(_) if payload.is_on_hub() => Some(""),
        Content::Fields(fields) => Some(fields.object.namespace.as_str()),
        Content::Manifests(_) => None,
    };
    let objects = payload.manifests().into_iter().flat_map(|manifests| manifests.objects.iter());
    single.into_iter().chain(objects.map(|object| object.namespace.as_str()))
}
