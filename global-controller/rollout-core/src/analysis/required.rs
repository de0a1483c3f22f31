//! Applies the analysis of policies to the members that have a [`Verification`] (rule 76).
//!
//! Each member has one [`AnalysisRun`] per policy, with its own timer. Nothing here reads the rollout's analysis or steps.

use std::borrow::Cow;
use std::collections::BTreeMap;

use crds::{Intent, Verdict};

use super::received_alerts::find_firing_alerts;
use super::run::Subject;
use super::{AnalysisRun, GateEvaluation, PolicyScope};
use crate::progress::category::progress_deadline;
use crate::progress::reports::proves_health;
use crate::{
    GateId, Inputs, MemberName, MemberPhase, MemberRecord, Outage, Policy, QueryEvidence, RolloutState, Run, RunPhase,
    TimeDelta, Timestamp, Verification, VerificationPhase,
};

/// How long a member may take to become healthy before it is measured anyway, and how much longer than expected a deleted
/// rollout waits for a verdict. It equals the default progress deadline, which a tenant can raise.
pub(crate) const GRACE_PERIOD: TimeDelta = TimeDelta::from_mins(10);

/// A member that the analysis of policies applies to.
pub(crate) struct VerifiedMember<'a> {
    pub name: &'a MemberName,
    pub record: &'a MemberRecord,
    pub verification: &'a Verification,
    /// The run of the update. `None` if too many later ones have displaced it.
    pub run: Option<&'a Run>,
    /// The matching policies that have an analysis or cannot be read.
    pub policies: Vec<&'a Policy>,
}

/// The health of a member's workload, regardless of `minReadySeconds`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Health {
    /// There is no report on the current assignment.
    Unknown,
    Unhealthy,
    /// The workload is healthy, and has zero replicas.
    Idle,
    Serving,
}

/// Returns the members that are measured or have yet to be. This reads all records if `header.verifying` is set.
pub(crate) fn verified_members<'a>(state: &'a RolloutState, inputs: &'a Inputs) -> Vec<VerifiedMember<'a>> {
    if !state.header.verifying {
        return Vec::new();
    }
    let records = state.members.iter().filter(|(name, record)| is_measured(state, record) && inputs.has_agent(name));
    let members = records.filter_map(|(name, record)| {
        let verification = record.verification.as_deref()?;
        let run = state.find_run(verification.run);
        let applies = |policy: &&Policy| {
            (policy.analysis.is_some() || policy.problem.is_some())
                && policy.selects(name, inputs.labels_of(name))
                && run.is_none_or(|run| policy.covers_run(run))
        };
        let policies = inputs.hub.policies.0.iter().map(AsRef::as_ref).filter(applies).collect();
        Some(VerifiedMember { name, record, verification, run, policies })
    });
    members.collect()
}

/// Returns whether a member has yet to pass, or has passed and is in a pause of its stage or in the rollback window.
pub(crate) fn is_measured(state: &RolloutState, record: &MemberRecord) -> bool {
    let Some(verification) = record.verification.as_ref().filter(|one| !state.standing(&one.revision).is_rejected())
    else {
        return false;
    };
    let is_in_pause = |run: &Run| {
        matches!(run.phase, RunPhase::Pausing(_) | RunPhase::Soaking(_))
            && run.id == verification.run
            && record.stage.as_ref().is_none_or(|name| name == run.stage_name() || run.pipeline.stage(name).is_none())
    };
    // As in rule 58, a late failure does not uninstall manifests.
    let has_previous = state.previous_revision().is_some();
    let is_in_window = window_of(state, record).is_some_and(|run| has_previous || run.payload.manifests().is_none());
    let is_assigned =
        record.content.revision() == Some(&verification.revision) && record.phase != MemberPhase::Withdrawing;
    record.is_unverified()
        || (is_assigned && !state.header.deleting && (is_in_window || state.active_runs().any(is_in_pause)))
}

/// Returns the run in its rollback window, if it updated the member before it succeeded.
pub(crate) fn window_of<'a>(state: &'a RolloutState, record: &MemberRecord) -> Option<&'a Run> {
    let id = record.verification.as_ref()?.run;
    state
        .run_in_window()
        .filter(|run| run.id == id && run.acceptance.is_some_and(|one| record.assigned_at <= Some(one.at)))
}

/// Returns whether the current step of a run waits for the analysis of a reachable member. A pod canary can fail that
/// analysis, but need not pass it, because it starts again with the promotion.
pub(crate) fn holds_step(run: &Run, state: &RolloutState, inputs: &Inputs) -> bool {
    state.header.verifying
        && state.members.iter().any(|(name, record)| {
            record.is_unverified()
                && record.verification.as_ref().is_some_and(|verification| verification.run == run.id)
                && !record.phase.is_pending()
                && record.pod_canary.is_none()
                && inputs.is_reachable(name)
                && !run.stage_at(inputs.stage_of(run, name, Some(record))).is_expedited
        })
}

impl VerifiedMember<'_> {
    /// Returns the gates that are being measured, each with its policy.
    pub fn gates(&self) -> impl Iterator<Item = (&Policy, AnalysisRun<'_>)> {
        let Verification { run, phase, since, .. } = *self.verification;
        let is_due = !matches!(phase, VerificationPhase::Assigned | VerificationPhase::Started);
        self.policies.iter().filter_map(move |policy| {
            if !is_due {
                return None;
            }
            let analysis = policy.analysis.as_deref()?;
            let ends_at = since + TimeDelta::from_secs(analysis.min_duration_seconds.into());
            let active = AnalysisRun {
                subject: Subject::Run,
                run: self.run?,
                gate: Cow::Borrowed(&analysis.gate),
                stage: 0,
                id: GateId { run: run.first_number(), step: analysis.version as usize, started_at: since },
                ends_at: (phase == VerificationPhase::Measuring).then_some(ends_at),
                is_outside_pause: false,
                policy: Some(PolicyScope {
                    member: self.name,
                    assigned_at: self.assigned_at(),
                    has_passed: phase == VerificationPhase::Passed,
                    analysis,
                }),
            };
            Some((*policy, active))
        })
    }

    /// Returns the time from which alerts count. The time of the assignment is unknown after a store loss, and says
    /// nothing about an update that was withheld.
    fn assigned_at(&self) -> Timestamp {
        match self.record.assigned_at {
            Some(at) if self.record.outage != Outage::Withheld => at,
            _ => self.verification.since,
        }
    }

    pub fn health(&self, inputs: &Inputs) -> Health {
        let Some((assignment, report)) = inputs.report(self.name) else { return Health::Unknown };
        let Some((workload, run)) = report.workload.as_ref().zip(self.run) else { return Health::Unknown };
        match assignment.intent {
            _ if self.record.has_other_pod_limit(assignment) => Health::Unknown,
            Intent::Apply if !proves_health(assignment, report) => Health::Unhealthy,
            Intent::Apply if workload.desired == 0 || workload.scaled_to_zero => Health::Idle,
            Intent::Apply => Health::Serving,
            // A later run has observed the member, but has not updated it.
            Intent::Observe if !run.has_issued(assignment) && workload.is_serving(&run.payload) => Health::Serving,
            _ => Health::Unknown,
        }
    }

    /// Returns the time at which a deleted rollout stops waiting for a verdict.
    pub fn deletion_deadline(&self) -> Timestamp {
        let expected = self.policies.iter().filter_map(|policy| Some(policy.analysis.as_ref()?.expected_seconds()));
        self.verification.since + TimeDelta::from_secs(expected.max().unwrap_or(0).into()) + GRACE_PERIOD
    }

    /// Returns an evaluation that no measurement has produced. `text` follows the name of the member.
    pub fn without_evidence(&self, verdict: Option<Verdict>, text: &str) -> GateEvaluation {
        let policy = self.policies.iter().min_by_key(|policy| policy.problem.is_none());
        let text = format!("policy {}: cluster {} {text}", policy.map_or("", |policy| &policy.name), self.name);
        GateEvaluation { verdict, ..GateEvaluation::failed(text, QueryEvidence::default()) }
    }

    /// Returns the worst result among the member's policies. Its text names the policy.
    pub fn evaluate(&self, state: &RolloutState, inputs: &Inputs) -> GateEvaluation {
        let with_name = |policy: &Policy, result: GateEvaluation| GateEvaluation {
            text: format!("policy {}: {}", policy.name, result.text),
            ..result
        };
        let assigned = BTreeMap::from([(self.name, self.assigned_at())]);
        let is_withheld =
            self.record.outage == Outage::Withheld && self.verification.phase == VerificationPhase::Assigned;
        let counts_alerts = !is_withheld && inputs.has_received_update(self.name, self.record);
        let alerts = self.policies.iter().filter_map(|policy| {
            if !counts_alerts {
                return None;
            }
            let mut rules = policy.analysis.as_ref()?.gate.alerts.iter();
            let text = rules.find_map(|rule| {
                find_firing_alerts(rule, Subject::Run, &assigned, self.assigned_at(), self.run?, state, inputs)
            })?;
            Some(with_name(policy, GateEvaluation::failed(text, QueryEvidence::default())))
        });
        let gates =
            self.gates().map(|(policy, gate)| with_name(policy, GateEvaluation::evaluate_active(&gate, state, inputs)));
        let worst = alerts.chain(gates).max_by_key(|result| severity(result, inputs.now));
        let is_unreadable = self.policies.iter().any(|policy| policy.problem.is_some());
        let (verdict, text) = match (worst, self.health(inputs)) {
            (Some(failed), _) if failed.failure().is_some() => return failed,
            _ if is_unreadable => (Some(Verdict::Inconclusive), "cannot pass while the policy is unreadable"),
            _ if !inputs.is_reachable(self.name) => (None, "is unreachable"),
            (_, Health::Idle) => (Some(Verdict::NoData), "has zero replicas, so it provides no evidence"),
            (Some(worst), health) if health == Health::Serving || !worst.passes() => return worst,
            _ => (None, "is not healthy yet"),
        };
        self.without_evidence(verdict, text)
    }
}

/// Returns when and why a member that has not passed rolls back without a failed measurement.
pub(crate) fn deadline(
    member: &VerifiedMember<'_>,
    state: &RolloutState,
    inputs: &Inputs,
) -> Option<(Timestamp, &'static str)> {
    let VerifiedMember { name, record, .. } = member;
    if !record.is_unverified() {
        return None;
    }
    let Some(run) = member.run else {
        return Some((Timestamp::EPOCH, "runs a revision that too many later ones displaced before it passed"));
    };
    if state.header.deleting {
        // Without the object, another rollout can take the name, and with it the member's assignment and reports.
        let at = if inputs.hub.spec.is_some() { member.deletion_deadline() } else { Timestamp::EPOCH };
        return Some((at, "has not passed, and the rollout is deleted"));
    }
    // In automatic mode, a member of a live run fails as usual (rule 28).
    let is_judged = record.run == run.id && run.evaluates_members();
    let at = match record.phase {
        _ if is_judged && run.rules.mode == crds::RollbackMode::Automatic => return None,
        _ if !inputs.is_reachable(name) || member.health(inputs) != Health::Unhealthy => return None,
        _ if is_judged => progress_deadline(run, name, record, inputs)?,
        // The record of a superseded run follows only the progress, so the verification knows when the update started.
        MemberPhase::Applying { since }
            if !record.awaits_pod_deletion
                && matches!(member.verification.phase, VerificationPhase::Started | VerificationPhase::Unready) =>
        {
            member.verification.since.max(since) + run.rules.progress_deadline()
        }
        _ => return None,
    };
    Some((at, "was not healthy by its deadline"))
}

/// Returns whether the next decision rolls back a member for a policy, which it does regardless of `rollback.mode`.
pub(crate) fn is_rollback_due(state: &RolloutState, inputs: &Inputs) -> bool {
    verified_members(state, inputs).iter().filter(|member| !member.policies.is_empty()).any(|member| {
        member.evaluate(state, inputs).failure().is_some()
            || deadline(member, state, inputs).is_some_and(|(at, _)| at <= inputs.now)
    })
}

/// Ranks a result: a pass, one in progress, a hold, a hold that needs a retry, and a failure.
pub(crate) fn severity(result: &GateEvaluation, now: Timestamp) -> (bool, bool, bool, bool) {
    (result.failure().is_some(), result.needs_retry, result.is_hold(now), !result.passes())
}

/// Returns the worst result of the wanted members that have yet to pass, and the last end of their `minDuration`.
pub(crate) fn pending_result(
    state: &RolloutState,
    inputs: &Inputs,
    is_wanted: impl Fn(&Verification) -> bool,
) -> Option<(GateEvaluation, Option<Timestamp>)> {
    let mut members = verified_members(state, inputs);
    members.retain(|member| {
        let is_awaited = state.header.deleting || inputs.is_reachable(member.name);
        member.record.is_unverified() && !member.policies.is_empty() && is_awaited && is_wanted(member.verification)
    });
    let ends_at = members.iter().flat_map(VerifiedMember::gates).filter_map(|(_, gate)| gate.ends_at).max();
    // The others may yet provide the evidence for a member without pods.
    let results =
        members.iter().rev().map(|member| (member.health(inputs) != Health::Idle, member.evaluate(state, inputs)));
    let (_, worst) = results.max_by_key(|(has_pods, result)| (*has_pods, severity(result, inputs.now)))?;
    Some((worst, ends_at.filter(|at| *at > inputs.now)))
}
