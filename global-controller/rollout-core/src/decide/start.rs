//! Starts runs, and keeps track of a revision that waits for its run.

use super::draft::Draft;
use super::stages;
use crate::common::format;
use crate::model::decision::EventKind;
use crate::planning::approvals::order_canaries_first;
use crate::planning::dependencies::prerequisites;
use crate::{Campaign, Coverage, GateSettings, Millis, Payload, Rollout, Run, Strategy};

/// Another run of the latest run's revision.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Repetition {
    /// The run repeats no stage that the accepted revision has passed (rule 55).
    Extend,
    /// The run starts at the beginning of the strategy (rules 72 and 75).
    Restart,
}

/// Records the queue and the dependencies of the spec's revision, and forgets that another revision was expedited.
pub(super) fn track_newest_revision(draft: &mut Draft<'_>, rollout: &Rollout) {
    if !draft.inputs.hub_fresh {
        return;
    }
    draft.state.header.prerequisites = prerequisites(&draft.state, rollout, draft.inputs);
    let header = &mut draft.state.header;
    header.expedited.take_if(|(revision, _)| Some(&*revision) != rollout.newest_revision());
    let replaced = std::mem::replace(&mut header.queued, rollout.queued.clone());
    if let Some(queued) = rollout.queued.as_ref().filter(|_| replaced != rollout.queued) {
        let suffix =
            replaced.map(|old| format!(". It replaces revision {}, which never ran.", old.short())).unwrap_or_default();
        let message = format!("Revision {} is queued until run {} ends{suffix}", queued.short(), header.runs_started);
        draft.emit_event(EventKind::Normal, "RevisionQueued", &message);
    }
}

/// Creates a run that is at its first stage and has not started a wave.
pub(crate) fn new_run(number: i64, rollout: &Rollout, payload: &Payload, gates: &GateSettings, now: Millis) -> Run {
    let mut run = Run { strategy: Strategy::of(rollout), ..Run::new(number, payload.clone(), now) };
    run.gating.defaults = Some(gates.defaults(None, rollout.pipeline.needs_source()));
    run.gating.measured_since = now;
    run.coverage = Coverage::of(rollout);
    run.set_pipeline(&rollout.pipeline, |_| Vec::new());
    run
}

/// Creates the campaign of the next run.
pub(super) fn new_campaign(
    draft: &Draft<'_>,
    rollout: &Rollout,
    payload: &Payload,
    members: &[String],
    repetition: Option<Repetition>,
) -> Campaign {
    let Draft { state, inputs, .. } = draft;
    let mut run = new_run(state.header.runs_started + 1, rollout, payload, &inputs.gates, inputs.now);
    run.extending = repetition == Some(Repetition::Extend);
    run.gating.skips_preflight = repetition.is_none() && state.header.accepted_revision.as_ref() == Some(&run.revision);
    let mut campaign = Campaign::new(run, order_canaries_first(state, rollout, members.to_vec(), inputs));
    campaign.count_stages(&state.members, inputs);
    match repetition.zip(state.latest.as_ref()) {
        Some((Repetition::Extend, latest)) => {
            campaign.run.open_accepted_stages(&state.header.accepted_stages);
            campaign.run.coverage.clone_from(&latest.run.coverage);
        }
        Some((Repetition::Restart, latest)) => campaign.inherit_approvals(latest, &state.members, inputs),
        None => {}
    }
    campaign
}

/// Makes `campaign` the latest run, which supersedes a run in progress.
pub(super) fn start_run(draft: &mut Draft<'_>, rollout: &Rollout, mut campaign: Campaign) {
    let run = &mut campaign.run;
    if let Some(unsettled) = draft.state.run().filter(|run| run.number > draft.state.header.settled_run) {
        run.orphaned_clusters.clone_from(&unsettled.orphaned_clusters);
    }
    if draft.active_run().is_some_and(|superseded| draft.state.success_confirmed_by(superseded).is_some()) {
        // That run changed nothing, so the new run must not roll back to the previous states that it kept.
        draft.state.header.settled_run = draft.state.header.runs_started;
    }
    run.expedited_by = draft.state.header.expedited.take().map(|(_, user)| user);
    run.previous_namespaces = draft.state.previous_namespaces(draft.inputs);
    record_superseded_run(draft, run);
    let (number, revision, total) = (run.number, run.revision.short(), format::clusters(campaign.members.len()));
    let message = if run.restoring {
        format!("Run {number} started: confirming accepted revision {revision} on {total}")
    } else if run.extending {
        format!("Run {number} started: a stage that accepted revision {revision} has not passed now has clusters")
    } else {
        let strategy = run.pipeline.strategy_name().map(|name| format!(" with RolloutStrategy {name}"));
        format!("Run {number} started: updating {total} to revision {revision}{}", strategy.unwrap_or_default())
    };
    draft.emit_event(EventKind::Normal, "RunStarted", &message);
    let (is_restoring, is_extending) = (run.restoring, run.extending);
    campaign.protect_stages(&draft.state.members, draft.inputs);
    replace_latest(draft, campaign, rollout.generation);
    if !is_restoring {
        stages::start_next_stage(draft);
    }
    // Members may be waiting to catch up in the stages that have succeeded.
    draft.has_more |= is_extending;
}

/// Replaces the latest run, and keeps the old one if it can still be rolled back.
pub(super) fn replace_latest(draft: &mut Draft<'_>, campaign: Campaign, generation: i64) {
    let state = &mut draft.state;
    state.header.runs_started = campaign.run.number;
    state.header.epoch = draft.inputs.recovery.as_ref().map_or(0, |recovery| recovery.epoch);
    state.history.record_start(&campaign.run, generation);
    state.catch_up = None;
    if let Some((replaced, success)) = state.latest.replace(campaign).zip(state.header.last_success.as_mut()) {
        success.run.get_or_insert_with(|| Box::new(replaced.run));
    }
}

/// Emits the Events for a run in progress that `next` supersedes, and counts the runs that left members behind.
fn record_superseded_run(draft: &mut Draft<'_>, next: &Run) {
    let count = std::mem::take(&mut draft.state.header.superseded_runs);
    let Some(superseded) = draft.state.latest.as_ref().filter(|latest| latest.run.is_progressing()) else { return };
    let message = format!(
        "Run {} (revision {}) superseded by run {} (revision {})",
        superseded.run.number,
        superseded.run.revision.short(),
        next.number,
        next.revision.short()
    );
    let left_behind = superseded.unassigned_members(&draft.state.members);
    let names = format::named_clusters(&left_behind);
    if !left_behind.is_empty() {
        draft.state.header.superseded_runs = count.saturating_add(1);
    }
    draft.emit_event(EventKind::Normal, "Superseded", &message);
    if let Some(warning) = draft.state.starvation_warning() {
        draft.emit_event(EventKind::Warning, "ClustersLeftBehind", &format!("No update reached {names}. {warning}."));
    }
}
