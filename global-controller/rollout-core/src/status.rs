//! Builds the rollout's status and conditions for the hub.

pub(crate) mod alerts;
pub(crate) mod changes;
mod clusters;
mod conditions;
pub(crate) mod notifications;
pub(crate) mod policies;
pub(crate) mod view;
pub(crate) mod waiting;

use std::collections::BTreeSet;

use crds::{
    ClusterScopeRolloutStatus, Counts, GateMode, GateStatus, IMPLICIT_STAGE, Phase, PinnedStrategy, PinnedTemplate,
    Revision, RollbackStatus, StagePhase, StageStatus, Verdict, micro_time_from_millis, time_from_millis,
};

use crate::analysis::GateEvaluation;
use crate::analysis::required::{pending_result, severity};
use crate::analysis::warnings::gate_warnings;
use crate::analysis::window::window_result;
use crate::common::format;
use crate::model::campaign::CampaignKind;
use crate::planning::waves::current_weight;
use crate::progress::reports::member_problem;
use crate::progress::rollback::members_without_known_good;
use crate::status::view::RolloutView;
use crate::status::waiting::{catch_up_hold, select};
use crate::{
    Campaign, DesiredState, FailureCause, Inputs, MemberPhase, MemberProblem, QueryEvidence, RolloutState, Run,
    RunPhase, StageProgress, WaitingOn, select_members, strategy_key,
};

/// The status and conditions to publish to the hub.
#[derive(Clone, Debug, PartialEq)]
pub struct Summary {
    /// The status. Its `conditions` are left empty because the publisher maintains their transition times.
    pub status: ClusterScopeRolloutStatus,
    /// The `Accepted`, `Ready`, `Reconciling`, `Stalled`, `Degraded` and `Complete` conditions, in this order.
    pub conditions: Vec<ConditionSummary>,
}

/// A condition without timestamps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConditionSummary {
    /// The condition type.
    pub kind: &'static str,
    /// The condition status. `None` means `Unknown`.
    pub status: Option<bool>,
    /// The machine-readable reason. Never empty.
    pub reason: String,
    /// The human-readable message.
    pub message: String,
}

/// Builds the status and conditions from a rollout's state and inputs.
pub fn summarize(state: &RolloutState, inputs: &Inputs) -> Summary {
    let inputs = state.effective_inputs(inputs);
    let rollout_view = RolloutView::new(state, &inputs);
    let waiting = select::select_reason(&rollout_view);
    let catch_up_hold = catch_up_hold(&rollout_view, waiting.as_ref());
    let view = StatusView { drifted_members: drifted_members(state, &inputs), rollout_view, waiting, catch_up_hold };
    Summary { status: view.status(), conditions: conditions::build_conditions(&view) }
}

/// The data from which the status and all conditions are built.
struct StatusView<'a> {
    rollout_view: RolloutView<'a>,
    drifted_members: Vec<MemberProblem>,
    waiting: Option<WaitingOn>,
    /// The reason the catch-up is on hold, reported in addition to `waiting`.
    catch_up_hold: Option<WaitingOn>,
}

/// Returns the reachable members that report drift, in any phase. Members that are rolling back are excluded because
/// they are listed as rolling back.
fn drifted_members(state: &RolloutState, inputs: &Inputs) -> Vec<MemberProblem> {
    let settled = state.members.iter().filter(|(_, record)| !record.phase.has_pending_rollback());
    let reachable = settled.filter(|(name, _)| inputs.is_reachable(name));
    let reports = reachable.filter_map(|(name, _)| Some((name, inputs.report(name)?.1)));
    reports.filter(|(_, report)| report.is_drifted()).map(|(name, report)| member_problem(name, Some(report))).collect()
}

impl StatusView<'_> {
    fn state(&self) -> &RolloutState {
        self.rollout_view.state
    }

    fn inputs(&self) -> &Inputs {
        self.rollout_view.inputs
    }

    fn name(&self) -> &str {
        &self.state().header.name
    }

    /// Applies `find` to the [`Campaign`] (the run and its members) of the latest run. Returns an empty list if no run
    /// has started.
    fn find_planned_members<'a>(&'a self, find: impl Fn(&'a Campaign) -> Vec<&'a str>) -> Vec<&'a str> {
        self.state().latest.as_ref().map(find).unwrap_or_default()
    }

    /// Returns the planned members that failed in the latest run and were assigned a rollback.
    fn failed_members(&self) -> Vec<&str> {
        self.find_planned_members(|latest| latest.failed_members(&self.state().members))
    }

    /// Returns the planned members that are healthy at the revision but still run pods of an older template.
    fn partial_members(&self) -> Vec<&str> {
        self.find_planned_members(|latest| latest.partial_members(&self.state().members))
    }

    fn status(&self) -> ClusterScopeRolloutStatus {
        let run = self.state().run();
        let counts = self.counts();
        let steps = run.map_or(0, |run| run.strategy.step_count());
        let step = run.map_or(0, Run::step_number);
        ClusterScopeRolloutStatus {
            observed_generation: self.inputs().desired.generation(),
            conditions: Vec::new(),
            phase: Some(self.phase()),
            run: run.map_or(0, |run| run.number),
            stage: run
                .filter(|run| run.stage().members > 0 || !run.is_finished())
                .map_or("", Run::stage_name)
                .to_owned(),
            stages: run.map(|run| self.stages(run)).unwrap_or_default(),
            queued_revision: self.queued_revision().cloned(),
            expedited_by: run.and_then(|run| run.expedited_by.clone()),
            strategy: run.and_then(|run| self.pinned_strategy(run)),
            strategy_has_approvals: self.state().strategy_has_approvals(self.inputs()),
            analysis_templates: run.map(|run| self.pinned_templates(run)).unwrap_or_default(),
            policies: run
                .into_iter()
                .flat_map(|run| policies::matched_policies(run, self.state().planned_members(), self.inputs()))
                .take(policies::MAX_POLICIES_IN_STATUS)
                .collect(),
            rollback: self.rollback_status(),
            step: format::status_count(step),
            approval: run.and_then(|run| run.strategy.steps.get(run.step)?.approval),
            pending_approvals: run
                .into_iter()
                .flat_map(Run::pending_approvals)
                .map(|weight| weight.percent().into())
                .collect(),
            step_summary: run.map_or_else(String::new, |_| format!("{step}/{steps}")),
            weight: run.map_or(0, |run| i32::from(current_weight(run).percent())),
            counts,
            healthy_summary: format::healthy_summary(counts),
            revision: run.map(|run| run.revision.clone()),
            accepted_revision: self.state().header.accepted_revision.clone(),
            quarantined_revisions: self.state().header.quarantine.clone(),
            settled_run: self.state().header.settled_run,
            restoring: run.is_some_and(Run::is_restoring),
            waiting_on: self.waiting.as_ref().map(|waiting| waiting.status(self.name(), self.inputs())),
            gate: self.gate_status(),
            started_at: run.map(|run| time_from_millis(run.started_at)),
            finished_at: run.and_then(|run| run.finished_at).map(time_from_millis),
            clusters: clusters::clusters_needing_attention(self),
        }
    }

    fn queued_revision(&self) -> Option<&Revision> {
        self.inputs().desired.rollout()?.queued.as_ref()
    }

    fn stages(&self, run: &Run) -> Vec<StageStatus> {
        let tally = self.rollout_view.tally(CampaignKind::Latest);
        let to_status = |(index, stage): (usize, &StageProgress)| StageStatus {
            name: stage.name.clone(),
            phase: match stage.phase {
                StagePhase::Progressing if run.is_failed_or_aborted() => StagePhase::Failed,
                StagePhase::Skipped if stage.members > 0 => StagePhase::Pending,
                StagePhase::Succeeded if run.is_restoring() => StagePhase::Progressing,
                phase => phase,
            },
            total: format::status_count(stage.members),
            healthy: format::status_count(tally.map_or(0, |tally| tally.stage(index).healthy)),
            failed: format::status_count(stage.failures),
            pending_approvals: run.pending_approvals_of(index).iter().map(|weight| weight.percent().into()).collect(),
        };
        let is_listed = |stage: &StageStatus| match stage.name.as_str() {
            "" => run.stages.len() > 1,
            name => name != IMPLICIT_STAGE || stage.total > 0 || !stage.pending_approvals.is_empty(),
        };
        run.stages.iter().enumerate().map(to_status).filter(is_listed).collect()
    }

    fn rollback_status(&self) -> Option<RollbackStatus> {
        let run = self.state().successful_run()?;
        Some(RollbackStatus {
            revision: run.revision.clone(),
            previous_revision: self.state().header.last_success.as_ref()?.previous_revision.clone(),
            window_ends_at: run.gating.window_ends_at.map(time_from_millis),
        })
    }

    fn phase(&self) -> Phase {
        if matches!(
            self.waiting,
            Some(WaitingOn::HubRestored { .. } | WaitingOn::RolloutMissing { .. } | WaitingOn::StoreRebuilt { .. })
        ) {
            return Phase::Holding;
        }
        if self.state().rolling_back_run().is_some() {
            return Phase::RollingBack;
        }
        let Some(waiting) = &self.waiting else {
            return if self.is_done() { Phase::Succeeded } else { Phase::Pending };
        };
        let phase = self.current_run().map(|run| &run.phase);
        match (waiting, phase) {
            (_, None) | (WaitingOn::NoPayload | WaitingOn::NoMembersSelected, _) => Phase::Pending,
            (_, Some(RunPhase::RolledBack)) => Phase::RolledBack,
            (_, Some(RunPhase::Failed | RunPhase::Halted)) => Phase::Failed,
            // The run has finished but is waiting for a catch-up, or for members to acknowledge a deletion.
            (_, Some(RunPhase::Succeeded)) if !self.current_run().is_some_and(|run| run.restoring) => Phase::Succeeded,
            (WaitingOn::Paused { .. }, _) => Phase::Paused,
            (waiting, _) if waiting.is_hold() || matches!(waiting, WaitingOn::Approval { .. }) => Phase::Holding,
            (WaitingOn::PolicyAnalysis { .. }, _)
            | (_, Some(RunPhase::Pausing(_) | RunPhase::AwaitingApproval | RunPhase::Soaking(_))) => Phase::Verifying,
            (_, Some(RunPhase::Updating | RunPhase::Finishing | RunPhase::RollingBack | RunPhase::Succeeded)) => {
                Phase::Progressing
            }
        }
    }

    /// Returns the latest run, unless the spec has a different revision or a user requested a new run.
    fn current_run(&self) -> Option<&Run> {
        let run = self.state().run().filter(|run| !run.awaits_rerun())?;
        match &self.inputs().desired {
            DesiredState::Present { rollout } => {
                rollout.payload.as_ref().filter(|payload| payload.revision == run.revision).map(|_| run)
            }
            DesiredState::Invalid { .. } | DesiredState::Deleted { .. } => Some(run),
        }
    }

    /// Returns whether the desired revision was rolled out successfully.
    fn is_done(&self) -> bool {
        self.inputs().desired.rollout().is_some()
            && self.current_run().is_some_and(|run| run.phase == RunPhase::Succeeded)
    }

    fn counts(&self) -> Counts {
        let (state, inputs) = (self.state(), self.inputs());
        let planned = match (state.run(), inputs.desired.rollout()) {
            (None, Some(rollout)) => select_members(rollout, &inputs.members).members,
            _ => state.planned_members().to_vec(),
        };
        let is_unreachable = |name: &&String| inputs.is_unreachable(name);
        // Include members beyond the started waves: those that a superseded run updated also roll back.
        let phases: Vec<MemberPhase> = planned.iter().map(|name| state.phase_of(name)).collect();
        let count_phases =
            |matches_phase: fn(MemberPhase) -> bool| phases.iter().filter(|phase| matches_phase(**phase)).count();
        let (assigned, updating) = (count_phases(MemberPhase::is_assigned), count_phases(MemberPhase::is_updating));
        let (failed_members, rolling_back) =
            (count_phases(MemberPhase::is_rollback_assigned), count_phases(MemberPhase::has_pending_rollback));
        // A member that still runs the rejected revision has not rolled back.
        let unchanged: BTreeSet<&String> = members_without_known_good(state, inputs).into_iter().collect();
        let is_stuck =
            |name: &&String| unchanged.contains(name) && matches!(state.phase_of(name), MemberPhase::RolledBack { .. });
        let rolling_back = rolling_back + planned.iter().filter(is_stuck).count();
        let deferred = self.deferred_members();
        let deferred_assigned = deferred.iter().filter(|name| state.phase_of(name).is_assigned()).count();
        let failures = state.run().map_or(0, Run::failures);
        // Such a member was healthy on a cluster that its name no longer leads to.
        let is_displaced = |name: &&String| {
            inputs.mismatch(name).is_some() && matches!(state.phase_of(name), MemberPhase::Healthy { .. })
        };
        let displaced = planned.iter().filter(is_displaced).count();
        Counts {
            total: format::status_count(planned.len()),
            assigned: format::status_count(assigned - displaced),
            healthy: format::status_count(assigned - updating - displaced),
            partial: format::status_count(self.partial_members().len()),
            updating: format::status_count(updating - deferred_assigned),
            deferred: format::status_count(deferred.len() + displaced),
            rolling_back: format::status_count(rolling_back),
            rolled_back: format::status_count(failed_members - rolling_back),
            failed: format::status_count(failures),
            not_started: format::status_count(
                planned.len() - assigned - failed_members - (deferred.len() - deferred_assigned),
            ),
            unreachable: format::status_count(planned.iter().filter(is_unreachable).count()),
            skipped: format::status_count(state.skipped_members().len()),
        }
    }

    /// Returns the members in the started waves whose update is deferred: cordoned members, and unreachable members
    /// that were not healthy at the revision when last seen.
    fn deferred_members(&self) -> Vec<&String> {
        let (state, inputs) = (self.state(), self.inputs());
        let deferred = |name: &&String| {
            let phase = state.phase_of(name);
            (inputs.is_unreachable(name) || inputs.is_blocked_by_cordon(name, phase))
                && !matches!(phase, MemberPhase::Healthy { .. })
                && !phase.is_rollback_assigned()
        };
        let is_active = state.run().is_some_and(Run::evaluates_members);
        state.started_members().iter().filter(|_| is_active).filter(deferred).collect()
    }

    /// Returns `(members that failed to catch up, members that those failures block)`.
    fn catch_up_failures(&self) -> (Vec<&str>, Vec<&str>) {
        let Some(campaign) = &self.state().catch_up else { return Default::default() };
        let records = &self.state().members;
        let blocked_members =
            if campaign.run.allows_catch_up() { Vec::new() } else { campaign.unassigned_members(records) };
        (campaign.failed_members(records), blocked_members)
    }

    fn pinned_strategy(&self, run: &Run) -> Option<PinnedStrategy> {
        let strategy = run.pipeline.resolution.strategy.as_ref()?;
        let current = self.inputs().desired.rollout().map(|rollout| &rollout.pipeline.resolution.hashes);
        let coverage = run.coverage.as_ref().filter(|one| !one.is_partial && one.strategy == strategy.name);
        Some(PinnedStrategy {
            name: strategy.name.clone(),
            generation: strategy.generation,
            outdated: current
                .and_then(|all| all.get(&strategy_key(&strategy.name)))
                .is_some_and(|hash| *hash != strategy.hash),
            on_new_revision: strategy.on_new_revision,
            selection_hash: coverage.map(|coverage| coverage.selection_hash.clone()),
        })
    }

    fn pinned_templates(&self, run: &Run) -> Vec<PinnedTemplate> {
        let current = self.inputs().desired.rollout().map(|rollout| &rollout.pipeline.resolution.hashes);
        let pinned = run.pipeline.resolution.pinned.iter().map(|(name, template)| PinnedTemplate {
            name: name.clone(),
            generation: template.generation,
            outdated: current.and_then(|hashes| hashes.get(name)).is_some_and(|hash| *hash != template.hash),
        });
        let strategy = run.pipeline.strategy_name().map(strategy_key);
        pinned.filter(|template| Some(&template.name) != strategy.as_ref()).collect()
    }

    /// Returns the gate status, or `None` if the rollout has no pause or soak.
    fn gate_status(&self) -> Option<GateStatus> {
        let (state, inputs) = (self.state(), self.inputs());
        let rollout = inputs.desired.rollout()?;
        let window = window_result(state, inputs).filter(|_| state.run().is_some_and(Run::is_finished));
        let required = pending_result(state, inputs, |_| true).map(|(result, _)| result);
        let has_gate = required.is_some()
            || window.is_some()
            || rollout.pinned_pipeline.as_ref().unwrap_or(&rollout.pipeline).longest_pause() > 0;
        if window.is_none()
            && required.is_none()
            && self.last_gate_result().is_none()
            && (inputs.gates.sources.is_empty() || state.run().is_some_and(Run::is_timer_only))
            && state.run().is_none_or(|run| run.gating.gate.is_none())
        {
            return has_gate.then(|| self.unmeasured_gate_status());
        }
        let evaluation = GateEvaluation::of(state, inputs)
            .into_iter()
            .chain(required)
            .max_by_key(|result| severity(result, inputs.now));
        let schedule_message = "Each updated cluster is measured from the time it is healthy";
        let (verdict, message, evidence) = match evaluation {
            Some(evaluation) => (evaluation.verdict, evaluation.text, evaluation.evidence),
            None => match window.or_else(|| self.last_gate_result()) {
                Some(last) => last,
                // No more measurements will be taken.
                None if state.run().is_some_and(Run::is_finished) => return None,
                None => (None, schedule_message.to_owned(), QueryEvidence::default()),
            },
        };
        (has_gate || verdict.is_some()).then(|| GateStatus {
            mode: None,
            verdict,
            message: format::truncate_middle(&format::capitalize(&message), 512),
            queries: evidence.queries,
            measured_at: (evidence.at > 0).then(|| micro_time_from_millis(evidence.at)),
            warnings: state.run().map(|run| gate_warnings(run, &inputs.samples, inputs)).unwrap_or_default(),
        })
    }

    /// Returns the verdict, message and queries of the gate that failed the run or that passed last, if any.
    fn last_gate_result(&self) -> Option<(Option<Verdict>, String, QueryEvidence)> {
        let run = self.state().run()?;
        if run.is_failed_or_aborted() && run.failure.cause == FailureCause::Gate {
            return Some((
                Some(Verdict::Fail),
                run.failure.message.clone(),
                run.failure.evidence.clone().unwrap_or_default(),
            ));
        }
        (!run.gating.pass_evidence.is_empty())
            .then(|| (Some(Verdict::Pass), run.gating.pass_evidence.clone(), QueryEvidence::default()))
    }

    fn unmeasured_gate_status(&self) -> GateStatus {
        let run = self.state().run();
        let settings = &self.inputs().gates;
        let mode = run.map_or(settings.when_unconfigured, |run| settings.mode_without_gate(run));
        let message = match mode {
            _ if run.is_some_and(Run::is_timer_only) => {
                "No metrics were checked. Pauses end on their timer (analysis.timerOnly)."
            }
            GateMode::TimerOnly => {
                "No metrics were checked: no metric source is configured. Pauses end on their timer (gates.whenUnconfigured is TimerOnly)."
            }
            GateMode::Hold => {
                "No metrics were checked: no metric source is configured. The run goes on hold at the end of a pause (gates.whenUnconfigured is Hold)."
            }
        };
        GateStatus { mode: Some(mode), message: message.to_owned(), ..GateStatus::default() }
    }
}
