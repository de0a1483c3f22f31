//! Determines whether the policies let a run update a member (rules 73 and 74).
//!
//! `policy_block` is the only enforcement point. The tally, the waiting reasons, plans and the lint all use it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crds::{Intent, Reason, RolloutAssignmentSpec, RolloutAssignmentStatus};

use crate::common::{MemberName, Timestamp};
use crate::model::policy::namespaces_of;
use crate::model::{DesiredState, Inputs, MemberRecord, Policies, Policy, RolloutState, Run, RunPhase};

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

/// What it takes to get a run past closed windows and freezes (rule 59).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HotfixPath {
    /// Whether the run, or the revision that is queued behind it, is expedited already.
    pub is_expedited: bool,
    /// The freezes that do not allow expedited runs.
    pub freezes: BTreeSet<String>,
    /// The other policies that do not, whether or not their windows are closed.
    pub policies: BTreeSet<String>,
}

impl HotfixPath {
    /// Returns the path for these members of a run, unless the run has ended.
    pub(crate) fn of(run: &Run, members: &[&MemberName], inputs: &Inputs) -> Option<Self> {
        if !run.is_progressing() {
            return None;
        }
        let matching = members.iter().flat_map(|name| inputs.policies_for(run, name));
        let obstacles: BTreeMap<&String, bool> = matching
            .filter(|policy| !policy.allow_expedite)
            .map(|policy| (&policy.name, policy.frozen_by.is_some()))
            .collect();
        let mut path = Self { is_expedited: run.expedited_by.is_some(), ..Self::default() };
        for (name, is_freeze) in obstacles {
            let names = if is_freeze { &mut path.freezes } else { &mut path.policies };
            names.insert(name.clone());
        }
        Some(path)
    }
}

impl PolicyBlock {
    /// Returns whether the block is a fault that someone must fix, as opposed to an intended wait.
    pub fn is_hold(&self) -> bool {
        self.reason().is_hold()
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

/// Returns why a run may not assign its revision to a member now. Holds take precedence over a freeze, and a freeze
/// over a window.
pub fn policy_block(
    run: &Run,
    member: &MemberName,
    record: Option<&MemberRecord>,
    inputs: &Inputs,
) -> Option<PolicyBlock> {
    if inputs.hub.policies.is_empty() {
        return None;
    }
    // A member that returns from v3 to the accepted v2 that it has run is not updated, so no freeze stops it (rule 73).
    if let Some(record) = record
        && (inputs.has_run_content(run, member, record) || missed_recall(run, member, record, inputs))
    {
        return None;
    }
    let policies: Vec<_> = inputs.policies_for(run, member).collect();
    if let Some(policy) = policies.iter().find(|policy| policy.problem.is_some()) {
        return Some(PolicyBlock::Unreadable(Arc::clone(policy)));
    }
    if let Some(policy) = policies.iter().find(|policy| !policy.allows_strategy(run.followed_strategy())) {
        return Some(PolicyBlock::Strategy(Arc::clone(policy)));
    }
    let closed = policies.into_iter().filter(|policy| policy.is_closed_at(inputs.now));
    let policy = closed.min_by_key(|policy| policy.frozen_by.is_none())?;
    (!skips_windows(run, member, inputs)).then(|| PolicyBlock::Closed(Arc::clone(policy)))
}

/// Returns whether windows do not apply. A catch-up can follow weeks after the emergency, so it is not expedited.
fn skips_windows(run: &Run, member: &MemberName, inputs: &Inputs) -> bool {
    run.is_progressing() && inputs.is_expedited(run, member)
}

/// Returns the next time at which [`policy_block`] can change without new input.
pub(crate) fn next_policy_edge(run: &Run, member: &MemberName, inputs: &Inputs) -> Option<Timestamp> {
    inputs.policies_for(run, member).filter_map(|policy| policy.next_edge(inputs.now)).min()
}

/// Returns `previous_namespaces` for the next run. They include those that its payload keeps, because that
/// run may be blocked and never deliver it.
///
/// If v2 drops the objects that v1 has in namespace shop, it prunes them, so the policies of shop match it (rule 73).
pub(crate) fn previous_namespaces(state: &RolloutState, inputs: &Inputs) -> BTreeSet<String> {
    let Some(latest) = state.run() else { return BTreeSet::new() };
    let delivered = state.active_runs().chain([latest]);
    let earlier = delivered
        .filter(|run| run.has_assigned() && run.phase != RunPhase::RolledBack)
        .chain(state.accepted_run())
        .map(|run| &run.payload)
        .filter(|one| one.manifests().is_some());
    // A claim on a dropped object is released once its member has pruned it (rule 7).
    let claimed = inputs.claims.held_by(&state.header.uid).flat_map(|(_, targets)| targets);
    let left =
        claimed.map(|target| target.namespace.as_str()).filter(|name| latest.previous_namespaces.contains(*name));
    earlier.flat_map(namespaces_of).chain(left).map(str::to_owned).collect()
}

/// Returns whether the agent applied the run's update just before `Observe` replaced it (rule 77). The member must then
/// be assigned again, so that it is evaluated.
fn missed_recall(run: &Run, member: &MemberName, record: &MemberRecord, inputs: &Inputs) -> bool {
    let was_assigned = record.run == run.id && record.stage.is_some();
    was_assigned
        && inputs.report(member).is_some_and(|(spec, report)| {
            spec.intent == Intent::Observe && run.has_issued(spec) && has_applied(spec, report)
        })
}

/// Returns whether the agent reports that it has applied the content of this assignment, under any fence.
pub(super) fn has_applied(spec: &RolloutAssignmentSpec, report: &RolloutAssignmentStatus) -> bool {
    report.applied_hash.is_some() && report.applied_hash == spec.content_hash()
}

/// Returns whether a policy requires a strategy for a member of the run.
pub(crate) fn is_protected(run: &Run, member: &MemberName, inputs: &Inputs) -> bool {
    strategy_policies(run, member, inputs).next().is_some()
}

/// Returns the policies that require a strategy for a member of the run.
pub(super) fn strategy_policies<'a>(
    run: &'a Run,
    member: &'a MemberName,
    inputs: &'a Inputs,
) -> impl Iterator<Item = &'a Arc<Policy>> {
    inputs.policies_for(run, member).filter(|policy| !policy.allowed_strategies.is_empty())
}

/// Returns the policies whose namespaces a current run of a rollout, or its next one, can affect.
pub fn relevant_policies(policies: &Policies, state: &RolloutState, desired: &DesiredState) -> Policies {
    if policies.0.iter().all(|policy| policy.namespaces.is_empty()) {
        return policies.clone();
    }
    let next = desired.rollout().and_then(|rollout| rollout.payload.as_ref()).map(|payload| &payload.content);
    let namespaces: BTreeSet<&str> =
        state.runs.iter().flat_map(Run::affected_namespaces).chain(next.into_iter().flat_map(namespaces_of)).collect();
    policies.0.iter().filter(|policy| policy.covers(namespaces.iter().copied())).cloned().collect()
}
