//! Builds the rollout's status and conditions for the hub.

mod actions;
pub(crate) mod alerts;
pub(crate) mod changes;
mod clusters;
mod conditions;
pub(crate) mod notifications;
pub(crate) mod outlook;
pub(crate) mod policies;
pub(crate) mod reason;
pub(crate) mod steps;
mod version;
pub(crate) mod wait;

use std::collections::{BTreeMap, BTreeSet};

use crds::{
    ClusterScopeRolloutStatus, Counts, GateMode, GateStatus, IMPLICIT_STAGE, Phase, PinnedStrategy, PinnedTemplate,
    PodCanaryStatus, Revision, RevisionStatus, RollbackStatus, RunStatus, RunningRevision, StagePhase, StageStatus,
    Verdict, WaitingOnStatus, micro_time_from_millis,
};

use crate::analysis::assess::report::GateReport;
use crate::analysis::describe::gaps::list_gaps;
use crate::analysis::describe::hold::describe_hold;
use crate::analysis::describe::report::describe_outcome;
use crate::analysis::describe::warnings::gate_warnings;
use crate::analysis::describe::window::describe_window_result;
use crate::analysis::sources::mode_without_gate;
use crate::common::{MemberName, RolloutName, RunNumber, StageName, Timestamp, format};
use crate::gate::QueryEvidence;
use crate::holds::may_enter_stage;
use crate::holds::rollback::incomplete_rollback;
use crate::model::{Inputs, MemberPhase, RolloutState, Run, RunPhase, StageProgress, strategy_key};
use crate::planning::next_run::{current_run, queued_revision};
use crate::planning::selection::select_members;
use crate::planning::version::describe_revision;
use crate::progress::reports::{MemberProblem, member_problem};
use crate::progress::rollback::RollbackCategory;
use crate::progress::tally::Tally;
use crate::progress::view::{RolloutView, RunView};
use crate::recovery::checkpoint::Checkpoint;
use crate::waiting::{UserImpact, WaitingOn};
use actions::AvailableActions;
use version::summarize_version;

/// The maximum length of `healthySummary`.
const MAX_SUMMARY_CHARS: usize = 40;
/// The maximum length of the gate's message.
const MAX_GATE_MESSAGE_CHARS: usize = 512;

/// The status and conditions to publish to the hub.
#[derive(Clone, Debug, PartialEq)]
pub struct Summary {
    /// The status. Its `conditions` are left empty because the publisher maintains their transition times.
    pub status: ClusterScopeRolloutStatus,
    /// The `Accepted`, `Ready`, `Reconciling`, `Stalled`, `Degraded` and `Complete` conditions, in this order.
    pub conditions: Vec<ConditionSummary>,
    /// The entries of `status.runs` that do not continue without an operator or a fix.
    pub held_runs: BTreeSet<RunNumber>,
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
    let inputs = inputs.not_before(state.header.decided_at);
    let tally = Tally::of(state, &inputs);
    let rollout_view = RolloutView::new(state, &inputs, &tally);
    let waiting = reason::select_reason(rollout_view);
    let catch_up = reason::catch_up_hold(rollout_view, waiting.as_ref());
    let catch_up_hold = state.accepted_run().zip(catch_up).or_else(|| reason::earlier_hold(rollout_view));
    let gates = state.active_runs().map(|run| (&run.revision, GateReport::of(run, state, &inputs))).collect();
    let view = StatusView {
        members: MemberScan::of(state, &inputs),
        actions: AvailableActions::new(rollout_view, waiting.as_ref(), &gates),
        rollout_view,
        waiting,
        catch_up_hold,
        gates,
    };
    let held_runs = state.active_runs().filter(|run| view.run_waiting(run).is_hold()).map(|run| run.number).collect();
    Summary { status: view.status(), conditions: conditions::build_conditions(&view), held_runs }
}

/// The data from which the status and all conditions are built.
struct StatusView<'a> {
    rollout_view: RolloutView<'a>,
    members: MemberScan<'a>,
    waiting: Option<WaitingOn>,
    /// The catch-up or an earlier run that is on hold, with its reason. It is reported in addition to `waiting`.
    catch_up_hold: Option<(&'a Run, WaitingOn)>,
    /// The gate's report for each run in progress.
    gates: BTreeMap<&'a Revision, GateReport<'a>>,
    actions: AvailableActions<'a>,
}

/// What one pass over all members finds.
#[derive(Default)]
struct MemberScan<'a> {
    /// The reachable members that report drift, in any phase. Those that are rolling back are listed as such instead.
    drifted: Vec<MemberProblem>,
    pod_canaries: Vec<PodCanaryStatus>,
    /// The number of members that are healthy in the latest run, and keep old pods only because of a pod canary.
    healthy_canaries: usize,
    /// The revisions of the members' previous states.
    previous_revisions: BTreeSet<&'a Revision>,
}

impl<'a> MemberScan<'a> {
    fn of(state: &'a RolloutState, inputs: &Inputs) -> Self {
        let mut scan = Self::default();
        for (name, record) in state.members.iter() {
            scan.previous_revisions.extend(record.previous_revision());
            if record.phase.has_pending_rollback() {
                continue;
            }
            if inputs.is_reachable(name)
                && let Some((_, report)) = inputs.report(name)
                && report.is_drifted()
            {
                scan.drifted.push(member_problem(name, Some(report)));
            }
            if let Some(canary) = &record.pod_canary
                && !canary.workloads.is_empty()
            {
                let room = PodCanaryStatus::MAX_LISTED - scan.pod_canaries.len();
                scan.pod_canaries.extend(canary.to_status(name.as_str()).take(room));
                let is_healthy = matches!(state.phase_of(name), MemberPhase::Healthy { .. });
                scan.healthy_canaries += usize::from(is_healthy && !record.partial);
            }
        }
        scan
    }
}

impl StatusView<'_> {
    fn state(&self) -> &RolloutState {
        self.rollout_view.state
    }

    fn inputs(&self) -> &Inputs {
        self.rollout_view.inputs
    }

    fn name(&self) -> &RolloutName {
        &self.state().header.name
    }

    /// Returns the view of the latest run.
    fn latest(&self) -> Option<RunView<'_>> {
        Some(self.rollout_view.of(self.state().run()?))
    }

    /// Returns the planned members whose phase in the latest run matches `predicate`.
    fn members_in(&self, predicate: fn(MemberPhase) -> bool) -> Vec<&MemberName> {
        self.state().run().map(|run| self.state().members_in(run, predicate)).unwrap_or_default()
    }

    /// Returns the planned members that failed in the latest run and were assigned a rollback.
    fn failed_members(&self) -> Vec<&MemberName> {
        self.state().run().map(|run| self.state().failed_members(run)).unwrap_or_default()
    }

    /// Returns the planned members that are healthy at the revision but still run pods of an older template.
    fn partial_members(&self) -> Vec<&MemberName> {
        self.state().run().map(|run| self.state().partial_members(run)).unwrap_or_default()
    }

    fn status(&self) -> ClusterScopeRolloutStatus {
        let run = self.state().run();
        let counts = self.counts();
        let steps = run.map_or(0, |run| run.stage_spec().step_count());
        let step = run.map_or(0, Run::step_number);
        let runs: Vec<RunStatus> = self.state().active_runs().map(|run| self.run_status(run)).collect();
        let accepted_payload = self.state().accepted_run().map(|run| &run.payload);
        let deployed_scopes = self.state().deployed_scopes();
        ClusterScopeRolloutStatus {
            observed_generation: self.inputs().desired.generation(),
            conditions: Vec::new(),
            phase: Some(self.phase()),
            not_measured: self.state().accepted_run().is_some_and(Run::is_unmeasured),
            unmeasured: self.state().accepted_run().map(|run| list_gaps(self.rollout_view.of(run))).unwrap_or_default(),
            run: run.map_or(0, |run| run.number.get()),
            stage: run
                .filter(|run| run.stage().members > 0 || !run.is_finished())
                .map_or(StageName::UNNAMED, Run::stage_name)
                .to_string(),
            stages: run.map(|run| self.stages(run)).unwrap_or_default(),
            queued_revision: self.queued_revision().cloned(),
            expedited_by: run.and_then(|run| run.expedited_by.clone()),
            strategy: run.and_then(|run| self.pinned_strategy(run)),
            strategy_has_approvals: self.state().strategy_has_approvals(self.inputs()),
            rollback_scopes: self
                .state()
                .rollback_scopes(&deployed_scopes, self.members.previous_revisions.iter().copied()),
            deployed_scopes,
            recent_actions: self.state().header.handled.list_recent(),
            analysis_templates: run.map(|run| self.pinned_templates(run)).unwrap_or_default(),
            policies: run
                .into_iter()
                .flat_map(|run| policies::matched_policies(run, &self.state().plan, self.inputs()))
                .take(policies::MAX_POLICIES_IN_STATUS)
                .collect(),
            rollback: self.rollback_status(),
            step: format::status_count(step),
            approval: run.and_then(|run| run.current_step()?.approval),
            pending_approvals: run
                .into_iter()
                .flat_map(|run| run.pending_approvals(run.stage_index))
                .map(|weight| weight.percent().into())
                .collect(),
            step_summary: run.map_or_else(String::new, |_| format!("{step}/{steps}")),
            weight: run.map_or(0, |run| i32::from(run.weight().percent())),
            counts,
            healthy_summary: self.healthy_summary(counts),
            pod_canaries: self.members.pod_canaries.clone(),
            revision: run.map(|run| run.revision.clone()),
            version: run.map(|run| run.payload.info.version.clone()).unwrap_or_default(),
            version_summary: run
                .map(|run| summarize_version(run, self.phase(), self.state(), self.inputs()))
                .unwrap_or_default(),
            available_actions: self.actions.of_rollout(&runs),
            runs,
            revisions: self.revisions(),
            accepted_revision: self.state().accepted_revision().cloned(),
            quarantined_revisions: self.state().header.revisions.quarantined().cloned().collect(),
            rolled_back_images: self.state().header.rolled_back_images.list(accepted_payload),
            settled_run: self.state().header.settled_run.get(),
            checkpoint: Checkpoint::encode(self.state()),
            waiting_on: self.waiting.as_ref().map(|waiting| self.waiting_with_queries(waiting, self.current_run())),
            gate: self.gate_status(),
            started_at: run.map(|run| run.started_at.to_time()),
            finished_at: run.and_then(|run| run.finished_at).map(Timestamp::to_time),
            clusters: clusters::clusters_needing_attention(self),
        }
    }

    fn queued_revision(&self) -> Option<&Revision> {
        queued_revision(self.state(), self.inputs())
    }

    /// Describes a wait, and suggests only the actions that `run` allows.
    fn waiting_status(&self, waiting: &WaitingOn, run: Option<&Run>) -> WaitingOnStatus {
        let state = self.state();
        let Some(run) = run.or(state.run()) else { return waiting.status(self.name(), self.inputs()) };
        wait::describe_wait(self.rollout_view, waiting, run, &self.actions.of_run(run, Some(waiting)))
    }

    /// Adds the queries of the gate that causes the wait to [`Self::waiting_status`].
    fn waiting_with_queries(&self, waiting: &WaitingOn, run: Option<&Run>) -> WaitingOnStatus {
        let queries = match waiting {
            WaitingOn::Gate { verdict: Some(_), .. } => {
                run.and_then(|run| self.gates.get(&run.revision)).map(|gate| gate.outcome().queries().queries)
            }
            WaitingOn::DegradedAfterSuccess { .. } => self.gate_status().map(|gate| gate.queries),
            WaitingOn::Rollback { .. } | WaitingOn::NeedsRetry { .. } | WaitingOn::StageFailed { .. } => {
                run.and_then(Run::failed_analysis).map(|evidence| evidence.queries.clone())
            }
            _ => None,
        };
        let mut status = self.waiting_status(waiting, run);
        status.queries.extend(queries.unwrap_or_default());
        status
    }

    fn run_waiting(&self, run: &Run) -> WaitingOn {
        reason::select_run_reason(self.rollout_view.of(run), self.waiting.as_ref())
    }

    fn run_status(&self, run: &Run) -> RunStatus {
        let waiting = self.run_waiting(run);
        let waiting_on = self.waiting_with_queries(&waiting, Some(run));
        let passed = run.stages.iter().filter(|stage| stage.has_succeeded());
        RunStatus {
            passed_stages: passed.map(|stage| stage.name.to_string()).collect(),
            run: run.number.get(),
            revision: run.revision.clone(),
            version: run.payload.info.version.clone(),
            stage: run.stage_name().to_string(),
            step: format::status_count(run.step_number()),
            approval: run.current_step().and_then(|step| step.approval),
            waiting_on,
            available_actions: self.actions.of_run(run, Some(&waiting)),
        }
    }

    /// Lists the revisions of all runs and of the spec, each once.
    fn revisions(&self) -> Vec<RevisionStatus> {
        let desired = self.inputs().desired.rollout().and_then(|rollout| rollout.payload.as_ref());
        let of_runs = self.state().runs.iter().map(|run| (&run.revision, run.payload.info.clone()));
        let waiting = desired.filter(|payload| self.state().runs.iter().all(|run| run.revision != payload.revision));
        let waiting = waiting.map(|one| (&one.revision, describe_revision(&one.revision, &one.content, self.state())));
        let mut seen = BTreeSet::new();
        let all = of_runs.chain(waiting).filter(|(revision, _)| seen.insert(*revision));
        all.map(|(revision, info)| RevisionStatus {
            revision: revision.clone(),
            info,
            available_actions: self.actions.of_revision(revision),
        })
        .collect()
    }

    /// Describes the revision that a stage runs. A member that has rolled back to it counts as well.
    fn running_in(&self, latest: &Run, index: usize) -> Option<RunningRevision> {
        let state = self.state();
        let inputs = self.inputs();
        let name = &latest.stage_at(index).name;
        // The accepted revision may have succeeded with other stages.
        let run = state.run_in_stage(name).or(state.accepted_run().filter(|run| run.pipeline.stage(name).is_none()))?;
        let healthy = state.members.iter().filter(|(name, record)| {
            let observed = inputs.reports.get(*name).and_then(|report| report.workload.as_ref());
            record.content.revision() == Some(&run.revision)
                && !record.phase.is_updating()
                && !record.phase.has_pending_rollback()
                && inputs.stage_of(latest, name, Some(record)) == index
                && inputs.is_reachable(name)
                && observed.is_some_and(|workload| workload.healthy)
        });
        let healthy = format::status_count(healthy.count());
        Some(RunningRevision { revision: run.revision.clone(), version: run.payload.info.version.clone(), healthy })
    }

    fn stages(&self, run: &Run) -> Vec<StageStatus> {
        let to_status = |(index, stage): (usize, &StageProgress)| StageStatus {
            name: stage.name.to_string(),
            phase: match stage.phase {
                StagePhase::Progressing if run.is_rolled_back() => StagePhase::Failed,
                // In a pipeline, v3 may still wait at the entry of a stage that v2 occupies (rule 79).
                StagePhase::Progressing if may_enter_stage(run, self.state(), self.inputs()).is_err() => {
                    StagePhase::Pending
                }
                // A skipped stage that has gained members will still run (rule 55).
                StagePhase::Skipped if stage.members > 0 => StagePhase::Pending,
                phase => phase,
            },
            total: format::status_count(stage.members),
            healthy: format::status_count(self.rollout_view.of(run).stage(index).healthy),
            running: self.running_in(run, index),
            failed: format::status_count(stage.failures),
            pending_approvals: run.pending_approvals(index).iter().map(|weight| weight.percent().into()).collect(),
        };
        // The only stage of `canary` has no name, and the implicit last stage is usually empty (rule 54).
        let is_listed = |stage: &StageStatus| match stage.name.as_str() {
            "" => run.stages.len() > 1,
            name => name != IMPLICIT_STAGE || stage.total > 0 || !stage.pending_approvals.is_empty(),
        };
        run.stages.iter().enumerate().map(to_status).filter(is_listed).collect()
    }

    fn rollback_status(&self) -> Option<RollbackStatus> {
        let run = self.state().successful_run().filter(|run| !run.has_released_nothing())?;
        Some(RollbackStatus {
            revision: run.revision.clone(),
            previous_revision: self.state().previous_revision().cloned(),
            window_ends_at: run.window_ends_at().map(Timestamp::to_time),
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
        let has_rejected = incomplete_rollback(self.rollout_view).is_some();
        match (waiting, phase) {
            (WaitingOn::EarlierRevisionRejected { .. }, _) => Phase::Holding,
            (_, None) | (WaitingOn::NoPayload | WaitingOn::NoMembersSelected, _) => Phase::Pending,
            // A member may still have a rejected revision, or a stage of the accepted one has failed (rules 30 and 55).
            (_, Some(RunPhase::RolledBack)) if has_rejected || self.is_run_of_accepted_revision() => Phase::Failed,
            (_, Some(RunPhase::RolledBack)) => Phase::RolledBack,
            (_, Some(RunPhase::Failed)) => Phase::Failed,
            // The run has finished but is waiting for a catch-up, or for members to acknowledge a deletion.
            (_, Some(RunPhase::Succeeded)) if !has_rejected => Phase::Succeeded,
            (WaitingOn::Paused { .. }, _) => Phase::Paused,
            (waiting, _) if waiting.is_hold() || matches!(waiting, WaitingOn::Approval { .. }) => Phase::Holding,
            (_, Some(RunPhase::Pausing(_) | RunPhase::AwaitingApproval | RunPhase::Soaking(_))) => Phase::Verifying,
            (_, Some(RunPhase::Updating | RunPhase::RollingBack | RunPhase::Succeeded | RunPhase::Superseded)) => {
                Phase::Progressing
            }
        }
    }

    fn is_run_of_accepted_revision(&self) -> bool {
        self.state().run().is_some_and(Run::is_accepted)
    }

    /// Counts the members that are healthy at the latest run's revision. After its rollback, it adds what they run again.
    fn healthy_summary(&self, counts: Counts) -> String {
        let Counts { healthy: updated, total, updating, rolled_back, .. } = counts;
        match self.phase() {
            // Without an earlier revision, a member that the run never reached has not reported its health.
            Phase::RolledBack if self.state().accepted_revision().is_none() => {
                format!("0/{total} ({rolled_back} rolled back)")
            }
            Phase::RolledBack => self.summarize_restored_health(total),
            Phase::Succeeded if updating > 0 => format!("{updated}/{total} ({updating} not ready)"),
            _ => format::healthy_summary(counts),
        }
    }

    /// Counts the members that are healthy at the accepted revision, or at that of an earlier run in progress.
    fn summarize_restored_health(&self, total: i32) -> String {
        let inputs = self.inputs();
        let accepted = self.state().accepted_revision();
        let mut healthy = 0;
        for (name, record) in self.state().members.iter() {
            let observed = inputs.reports.get(name).and_then(|report| report.workload.as_ref());
            let is_healthy =
                inputs.is_reachable(name) && !record.drifted && observed.is_some_and(|workload| workload.healthy);
            let is_in_progress = self.state().active_runs().any(|run| record.content.revision() == Some(&run.revision));
            healthy += usize::from(is_healthy && (record.content.revision() == accepted || is_in_progress));
        }
        let without_version = format!("0/{total} ({healthy} healthy)");
        if self.state().active_runs().next().is_some() {
            return without_version;
        }
        let version = self.state().accepted_run().map(|run| run.payload.info.version.as_str());
        let names = version.filter(|version| !version.is_empty()).into_iter().chain(accepted.map(Revision::short));
        let mut summaries = names.map(|name| format!("0/{total} ({healthy} healthy at {name})"));
        summaries.find(|summary| summary.len() <= MAX_SUMMARY_CHARS).unwrap_or(without_version)
    }

    fn current_run(&self) -> Option<&Run> {
        current_run(self.state(), self.inputs())
    }

    /// Returns whether the desired revision was rolled out successfully.
    fn is_done(&self) -> bool {
        self.inputs().desired.rollout().is_some()
            && self.current_run().is_some_and(|run| run.phase == RunPhase::Succeeded)
    }

    fn counts(&self) -> Counts {
        let state = self.state();
        let inputs = self.inputs();
        let planned = match (state.run(), inputs.desired.rollout()) {
            (None, Some(rollout)) => select_members(rollout, &inputs.members).members,
            _ => state.plan.to_vec(),
        };
        let is_unreachable = |name: &&MemberName| inputs.is_unreachable(name);
        // Include members that no step has reached: those that a superseded run updated also roll back.
        let phases: Vec<MemberPhase> = planned.iter().map(|name| state.phase_of(name)).collect();
        let count_phases =
            |matches_phase: fn(MemberPhase) -> bool| phases.iter().filter(|phase| matches_phase(**phase)).count();
        let assigned = count_phases(MemberPhase::is_assigned);
        let updating = count_phases(MemberPhase::is_updating);
        let failed_members = count_phases(MemberPhase::is_rollback_assigned);
        // A member that still runs the rejected revision has not rolled back.
        let unchanged: BTreeSet<&MemberName> =
            self.rollout_view.rollbacks(&RollbackCategory::REMAINING).map(|(_, name)| name).collect();
        let is_stuck = |name: &&MemberName| {
            unchanged.contains(name) && matches!(state.phase_of(name), MemberPhase::RolledBack { .. })
        };
        let rolling_back = count_phases(MemberPhase::has_pending_rollback) + planned.iter().filter(is_stuck).count();
        let deferred = self.deferred_members();
        let deferred_assigned = deferred.iter().filter(|name| state.phase_of(name).is_assigned()).count();
        // A member may have failed with the revision in an earlier run, or have missed its retry.
        let given_up = if state.run().is_some_and(Run::is_rolled_back) { 0 } else { self.failed_members().len() };
        let failures = state.run().map_or(0, Run::failures).max(given_up);
        // Such a member was healthy on a cluster that its name no longer leads to.
        let is_displaced = |name: &&MemberName| {
            inputs.mismatch(name).is_some() && matches!(state.phase_of(name), MemberPhase::Healthy { .. })
        };
        let displaced = planned.iter().filter(is_displaced).count();
        Counts {
            total: format::status_count(planned.len()),
            assigned: format::status_count(assigned - displaced),
            healthy: format::status_count(assigned - updating - displaced),
            partial: format::status_count(self.partial_members().len() + self.members.healthy_canaries),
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

    /// Returns the admitted members whose update is deferred: cordoned members, and unreachable members
    /// that were not healthy at the revision when last seen.
    fn deferred_members(&self) -> Vec<&MemberName> {
        let Some(latest) = self.latest() else { return Vec::new() };
        let inputs = self.inputs();
        let others = self.rollout_view.tally.unhealthy_members(latest.run.id).map(|(name, _)| name);
        let deferred = others.filter(|name| {
            let phase = self.state().phase_of(name);
            (inputs.is_unreachable(name) || inputs.is_blocked_by_cordon(name, phase))
                && !matches!(phase, MemberPhase::Healthy { .. })
                && !phase.is_rollback_assigned()
        });
        deferred.collect()
    }

    fn pinned_strategy(&self, run: &Run) -> Option<PinnedStrategy> {
        let strategy = run.pipeline.resolution.strategy.as_ref()?;
        let PinnedTemplate { generation, outdated, .. } = self.pinned_template(run, &strategy_key(&strategy.name))?;
        Some(PinnedStrategy {
            name: strategy.name.clone(),
            generation,
            outdated,
            on_new_revision: strategy.on_new_revision,
        })
    }

    fn pinned_templates(&self, run: &Run) -> Vec<PinnedTemplate> {
        let strategy = run.pipeline.strategy_name().map(strategy_key);
        let names = run.pipeline.resolution.versions.keys().filter(|name| Some(*name) != strategy.as_ref());
        names.filter_map(|name| self.pinned_template(run, name)).collect()
    }

    /// Describes a pinned template or strategy. It is outdated if it has been edited since the run started (rule 70).
    fn pinned_template(&self, run: &Run, name: &str) -> Option<PinnedTemplate> {
        let pinned = &run.pipeline.resolution;
        let current = self.inputs().desired.rollout().filter(|rollout| rollout.pipeline.hash == run.pipeline.hash);
        let outdated = current.is_some_and(|rollout| !rollout.pipeline.resolution.has_same_version(name, pinned));
        Some(PinnedTemplate { name: name.to_owned(), generation: pinned.versions.get(name)?.generation, outdated })
    }

    /// Returns the gate status, or `None` if the rollout has no pause or soak.
    fn gate_status(&self) -> Option<GateStatus> {
        let state = self.state();
        let inputs = self.inputs();
        let rollout = inputs.desired.rollout()?;
        // While v3 runs, the status shows its gate instead of the rollback window of v2.
        let has_succeeded = state.run().is_some_and(|run| run.is_accepted() && run.is_finished());
        let window =
            GateReport::of_window(state, inputs).filter(|_| has_succeeded).map(|report| report.window_result());
        let window = window.map(|result| (result.verdict(), describe_window_result(&result), result.queries()));
        let has_gate =
            window.is_some() || self.current_run().map_or(&rollout.pipeline, |run| &run.pipeline).longest_pause() > 0;
        let last_result = window.or_else(|| self.last_gate_result());
        let is_unmeasured = match state.run() {
            Some(run) => run.gating.gate.is_none() && (!inputs.gates.has_default_source() || run.is_timer_only()),
            None => !inputs.gates.has_default_source(),
        };
        if last_result.is_none() && is_unmeasured {
            return has_gate.then(|| self.unmeasured_gate_status());
        }
        let report = state.run().filter(|run| run.is_progressing()).and_then(|run| self.gates.get(&run.revision));
        let outcome = report.map(GateReport::outcome);
        let current =
            outcome.and_then(|outcome| Some((outcome.verdict(), describe_outcome(outcome)?, outcome.queries())));
        let schedule_message = "Each updated cluster is measured from the time it is healthy";
        let (verdict, message, evidence) = match self.gate_hold_result(report).or(current).or(last_result) {
            Some(result) => result,
            // No more measurements will be taken.
            None if state.run().is_some_and(Run::is_finished) => return None,
            None => (None, schedule_message.to_owned(), QueryEvidence::default()),
        };
        (has_gate || verdict.is_some()).then(|| GateStatus {
            mode: None,
            verdict,
            message: format::truncate_middle(&format::capitalize(&message), MAX_GATE_MESSAGE_CHARS),
            queries: evidence.queries,
            measured_at: (evidence.at > Timestamp::EPOCH).then(|| micro_time_from_millis(evidence.at.as_millis())),
            warnings: state.run().map(|run| gate_warnings(run, inputs)).unwrap_or_default(),
        })
    }

    /// Returns the result of a gate that holds the latest run or its catch-up. The other series may pass meanwhile, and
    /// so has the last pause.
    fn gate_hold_result(&self, report: Option<&GateReport<'_>>) -> Option<(Option<Verdict>, String, QueryEvidence)> {
        if report.is_some_and(|report| report.failure().is_some()) {
            return None;
        }
        let (verdict, text) = match &self.waiting {
            Some(WaitingOn::GateHold { hold, text, .. }) => (hold.verdict(), text.clone()),
            Some(WaitingOn::CatchUpAnalysis { verdict: Some(verdict), text, .. }) => (*verdict, text.clone()),
            _ => report?.hold().map(|hold| (hold.kind.verdict(), describe_hold(&hold)))?,
        };
        let queries = report.map(|report| report.outcome().queries()).unwrap_or_default();
        Some((Some(verdict), text, queries))
    }

    /// Returns the verdict, message and queries of the gate that failed the run or that passed last, if any.
    fn last_gate_result(&self) -> Option<(Option<Verdict>, String, QueryEvidence)> {
        let run = self.state().run()?;
        if let Some(evidence) = run.failed_analysis() {
            return Some((Some(Verdict::Fail), run.describe_failure(), evidence.clone()));
        }
        if run.gating.pass_evidence.is_empty() {
            return None;
        }
        let is_outdated =
            self.waiting.as_ref().and_then(WaitingOn::user_impact).is_some_and(UserImpact::may_be_harmful);
        let prefix = if is_outdated { "before this hold, " } else { "" };
        Some((Some(Verdict::Pass), format!("{prefix}{}", run.gating.pass_evidence), QueryEvidence::default()))
    }

    /// Explains why no metrics are checked, and how a pause ends instead (rule 26).
    fn unmeasured_gate_status(&self) -> GateStatus {
        let run = self.state().run();
        let settings = &self.inputs().gates;
        let mode = run.map_or(settings.when_unconfigured, |run| mode_without_gate(run, settings));
        let message = match mode {
            _ if run.is_some_and(Run::is_timer_only) => {
                "No metrics were checked. Pauses end on their timer (analysis.timerOnly or defaultGate: false)."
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
