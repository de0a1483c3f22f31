//! The progress of a run as its page draws it: the stages and steps, with the clusters in each.

use std::collections::{BTreeMap, BTreeSet};

use crds::Phase;
use rollout_core::{ClusterContent, MemberName, Run, StepPosition, StepSummary, list_remaining_rollbacks, list_steps};
use serde_json::{Value, json};

use super::query::DisplayState;
use super::text::format_clusters;
use super::verdict::RunFocus;
use crate::cache::Snapshot;

/// Maximum number of clusters that a step names. The others are only counted.
const MAX_NAMED: usize = 3;

/// Returns the stages of a run and their summary. `states` has the state of each of the rollout's members.
pub(super) fn build_ladder(
    run: &Run,
    focus: &RunFocus<'_>,
    snapshot: &Snapshot,
    states: &BTreeMap<&str, DisplayState>,
) -> Value {
    let remaining = if run.is_rolled_back() {
        list_remaining_rollbacks(&snapshot.state, &snapshot.inputs)
    } else {
        BTreeSet::new()
    };
    let ladder = Ladder { run, snapshot, states, remaining };
    let stages = run.stages.iter().zip(list_steps(run, &snapshot.state, &snapshot.inputs));
    // The implicit last stage is usually empty.
    let stages = stages.filter(|(stage, _)| stage.members > 0 || stage.name != crds::IMPLICIT_STAGE);
    let mut totals = Totals::default();
    let mut items = Vec::new();
    for (stage, steps) in stages {
        let is_current = steps.iter().any(|step| step.position == StepPosition::Current);
        let position = if is_current { Some(StepPosition::Current) } else { steps.first().map(|step| step.position) };
        totals.clusters += stage.members;
        let steps = ladder.build_steps(steps, &mut totals);
        items.push(json!({"name": stage.name, "total": stage.members, "position": position, "steps": steps}));
    }
    if totals.clusters == 0 {
        return Value::Null;
    }
    json!({"summary": totals.summarize(focus.state, focus.phase), "stages": items})
}

/// The numbers of clusters in all stages.
#[derive(Default)]
struct Totals {
    clusters: usize,
    updated: usize,
    updating: usize,
    rolled_back: usize,
    /// Whether the current step is a pod canary.
    is_canary: bool,
}

impl Totals {
    fn summarize(&self, state: DisplayState, phase: Option<Phase>) -> String {
        let Self { updated, updating, rolled_back, .. } = *self;
        let total = format_clusters(self.clusters);
        match (state, phase) {
            (_, Some(Phase::RolledBack)) if rolled_back == 0 => "No cluster runs this release".to_owned(),
            (_, Some(Phase::RolledBack)) => format!("Reached {rolled_back} of {total}, all rolled back"),
            (DisplayState::RolledBack, _) | (_, Some(Phase::Failed)) => {
                format!("{} rolled back so far", format_clusters(rolled_back))
            }
            _ if self.is_canary && updating > 0 && updated == 0 => format!("Canary in {updating} of {total}"),
            _ => format!("{updated} of {total} updated"),
        }
    }
}

struct Ladder<'a> {
    run: &'a Run,
    snapshot: &'a Snapshot,
    states: &'a BTreeMap<&'a str, DisplayState>,
    /// The members that a rollback has left on a rejected revision.
    remaining: BTreeSet<MemberName>,
}

impl Ladder<'_> {
    /// Each member shows its state once. That of a pod canary moves on to the step that promotes it.
    fn build_steps(&self, mut steps: Vec<StepSummary<'_>>, totals: &mut Totals) -> Vec<Value> {
        let mut reached = BTreeSet::new();
        for step in steps.iter_mut().rev().filter(|step| step.position != StepPosition::Next) {
            step.members.retain(|member| reached.insert(*member));
        }
        let mut shown = BTreeSet::new();
        let mut result = Vec::new();
        for StepSummary { step, kind, position, bypass, members } in steps {
            totals.is_canary |= position == StepPosition::Current && step.pods.is_some();
            let mut states = BTreeMap::<_, usize>::new();
            let mut clusters = Vec::new();
            for member in members {
                let state = if shown.insert(member) { self.state_of(member, position) } else { DisplayState::Pending };
                *states.entry(state).or_default() += 1;
                totals.updated += usize::from(self.is_updated(member, state));
                totals.updating += usize::from(state == DisplayState::Updating);
                totals.rolled_back += usize::from(state == DisplayState::RolledBack);
                clusters.push((state, member));
            }
            clusters.sort_by_key(|(state, _)| *state);
            let named: Vec<_> =
                clusters.iter().take(MAX_NAMED).map(|(state, member)| self.describe(member, *state)).collect();
            result.push(json!({
                "step": step, "kind": kind, "position": position, "total": clusters.len(), "states": states, "clusters": named,
                "bypass": bypass,
            }));
        }
        result
    }

    /// In a pipeline, a member's row describes its own run, which may be another one.
    fn state_of(&self, member: &MemberName, position: StepPosition) -> DisplayState {
        let state = self.states.get(member.as_str()).copied().unwrap_or(DisplayState::Unknown);
        let Some(record) = self.snapshot.state.members.get(member) else { return state };
        let has_revision = record.content.revision() == Some(&self.run.revision);
        if matches!(state, DisplayState::Attention | DisplayState::Unreachable | DisplayState::Unknown) {
            return state;
        }
        if self.run.is_rolled_back() {
            let was_updated = position != StepPosition::Next && record.assigned_at >= Some(self.run.started_at);
            return match (has_revision || self.remaining.contains(member), was_updated) {
                (true, _) if self.run.is_finished() => DisplayState::Attention,
                (true, _) => DisplayState::Updating,
                (false, _) if state == DisplayState::Updating && record.run == self.run.id => state,
                (false, true) => DisplayState::RolledBack,
                (false, false) => DisplayState::Pending,
            };
        }
        match state {
            DisplayState::Pending if has_revision => DisplayState::Updated,
            _ if record.run == self.run.id => state,
            _ if record.run > self.run.id && position == StepPosition::Done => DisplayState::Updated,
            _ => DisplayState::Pending,
        }
    }

    /// An unreachable member keeps what it was last seen with.
    fn is_updated(&self, member: &MemberName, state: DisplayState) -> bool {
        let record = self.snapshot.state.members.get(member).filter(|record| record.pod_canary.is_none());
        match (state, record.map(|record| &record.content)) {
            (DisplayState::Unreachable | DisplayState::Unknown, Some(ClusterContent::At { revision, .. })) => {
                *revision == self.run.revision
            }
            _ => state == DisplayState::Updated,
        }
    }

    fn describe(&self, member: &MemberName, state: DisplayState) -> Value {
        let record = self.snapshot.state.members.get(member).filter(|_| state != DisplayState::Pending);
        let canary = record.filter(|record| record.run == self.run.id).and_then(|record| record.pod_canary.as_ref());
        let pods: Vec<_> =
            canary.into_iter().flat_map(|canary| canary.to_status(member.as_str())).take(MAX_NAMED).collect();
        json!({"name": member, "state": state, "pods": pods})
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summary_counts_what_matters_in_the_phase() {
        let canary = Totals { clusters: 3, updating: 1, is_canary: true, ..Totals::default() };
        let rollback = Totals { clusters: 3, rolled_back: 1, ..Totals::default() };
        for (totals, state, phase, expected) in [
            (&canary, DisplayState::Updating, Phase::Verifying, "Canary in 1 of 3 clusters"),
            (&canary, DisplayState::RolledBack, Phase::RolledBack, "No cluster runs this release"),
            (&rollback, DisplayState::Updating, Phase::Progressing, "0 of 3 clusters updated"),
            (&rollback, DisplayState::RolledBack, Phase::RollingBack, "1 cluster rolled back so far"),
            (&rollback, DisplayState::RolledBack, Phase::RolledBack, "Reached 1 of 3 clusters, all rolled back"),
        ] {
            assert_eq!(totals.summarize(state, Some(phase)), expected);
        }
    }
}
