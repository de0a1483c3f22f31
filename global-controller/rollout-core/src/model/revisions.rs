//! One record per revision, which says whether clusters may keep it (ADR 19).
//!
//! ```text
//! Submitted ─▶ InProgress ─▶ Accepted ◀─▶ Replaced
//!               │   │            │
//!               ▼   ▼            ▼
//!     Superseded ◀─▶ Rejected ◀─▶ Quarantined
//! ```

use crds::Revision;
use serde::{Deserialize, Serialize};

use crate::model::Run;

/// The maximum number of quarantined revisions, and of other unaccepted ones. The oldest is evicted first.
const MAX_REVISIONS: usize = 64;
/// The maximum number of replaced revisions: the default `revisionHistoryLimit`. A record matters only if its revision runs again.
const MAX_REPLACED: usize = 10;

/// The revisions of a rollout, ordered by when each last started to roll out or was quarantined.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revisions(Vec<RevisionRecord>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct RevisionRecord {
    /// The hash of the payload.
    revision: Revision,
    /// Whether clusters may keep the payload.
    standing: RevisionPhase,
    /// Whether the payload has ever passed all stages, so that it may have served for months.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    was_accepted: bool,
    /// Whether only a deleted rollout has run the payload (rule 51).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_inherited: bool,
    /// The earlier payload whose rejection makes this one wait for `resume` (rule 57).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    held_by: Option<Revision>,
}

/// What is known about a revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RevisionPhase {
    /// No run has assigned it to a cluster. A revision without a record has this phase.
    Submitted,
    /// Its run is updating clusters.
    InProgress,
    /// Its run has ended without a verdict. Clusters keep it until a later run in progress reaches them.
    Superseded,
    /// It is the last one that has passed all stages.
    Accepted,
    /// It was accepted, and a later one has been accepted since. Clusters may keep it.
    Replaced,
    /// No run is left that would accept or replace it. Clusters must not keep it, but it may run again.
    Rejected,
    /// It has failed, or a user has rolled it back. Clusters must not keep it, and it runs again only after `retry`.
    Quarantined(Quarantine),
}

/// Whether a quarantined revision is still in the fleet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Quarantine {
    /// Clusters may have it, or may return to it.
    Present,
    /// No cluster has it or can return to it.
    Removed,
}

/// What can happen to a revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RevisionEvent {
    /// A run of it has started.
    RunStarted,
    /// A cluster may have got it from a run that has not succeeded.
    Assigned,
    /// Its run was superseded or reverted.
    RunStopped,
    /// Its run has passed all stages, or the revision that replaced it was rejected.
    Accepted,
    /// It has failed, or a user has rolled it back.
    Failed,
    /// No cluster has it or can return to it any more.
    Removed,
    /// A user has lifted its quarantine.
    Retried,
}

impl RevisionPhase {
    /// Returns whether no cluster may keep the revision.
    pub(crate) fn is_rejected(self) -> bool {
        matches!(self, Self::Rejected | Self::Quarantined(_))
    }

    /// Returns whether the revision is rejected, or is on clusters without a verdict.
    pub(crate) fn is_untrusted(self) -> bool {
        !matches!(self, Self::Submitted | Self::Accepted | Self::Replaced)
    }

    /// Returns whether clusters may have the revision although it is neither accepted nor replaced.
    pub(crate) fn is_unaccepted(self) -> bool {
        matches!(self, Self::InProgress | Self::Superseded | Self::Rejected | Self::Quarantined(Quarantine::Present))
    }
}

impl RevisionRecord {
    /// The table of transitions. [`Revisions::phase_among`] chooses between `InProgress`, `Superseded` and `Rejected`.
    fn phase_after(&self, event: RevisionEvent) -> RevisionPhase {
        use Quarantine::{Present, Removed};
        use RevisionEvent as Event;
        use RevisionPhase::{Accepted, InProgress, Quarantined, Rejected, Replaced, Submitted, Superseded};
        match (event, self.standing) {
            (Event::Assigned, Submitted | Accepted | Replaced) => InProgress,
            (Event::Accepted, _) => Accepted,
            (Event::Failed, InProgress | Superseded | Rejected | Accepted | Replaced)
            | (Event::Assigned, Quarantined(_)) => Quarantined(Present),
            // If v3 is aborted before any cluster has it, there is nothing to remove.
            (Event::Failed, Submitted) | (Event::Removed, Quarantined(_)) => Quarantined(Removed),
            (Event::Retried, Quarantined(Present)) => Rejected,
            (Event::Removed, Rejected) if self.was_accepted => Replaced,
            (Event::Removed, Rejected) | (Event::Retried, Quarantined(_)) => Submitted,
            (_, unchanged) => unchanged,
        }
    }
}

impl Revisions {
    /// Records an event. No other function changes a phase. `runs` must already reflect the event.
    pub(super) fn record(&mut self, revision: &Revision, event: RevisionEvent, runs: &[Run]) {
        let index = self.find_or_add(revision);
        let record = &mut self.0[index];
        let before = record.standing;
        record.standing = record.phase_after(event);
        record.was_accepted |= event == RevisionEvent::Accepted;
        record.is_inherited &= matches!(record.standing, RevisionPhase::Quarantined(_));
        // The order decides which revision is later. If v2 runs again after v3, it becomes the later one: at its start
        // if clusters may still have it, and otherwise with its first assignment.
        let is_newest = match (event, before) {
            (_, RevisionPhase::Quarantined(_)) => false,
            (RevisionEvent::Failed, _) => true,
            (RevisionEvent::RunStarted, _) => before.is_unaccepted(),
            (RevisionEvent::Assigned, _) => !before.is_unaccepted(),
            _ => false,
        };
        if is_newest {
            self.0[index..].rotate_left(1);
        }

        // The event also affects other revisions. If v3 has superseded v2 and fails, v2 is rejected too.
        for index in 0..self.0.len() {
            let is_replaced = event == RevisionEvent::Accepted && self.0[index].revision != *revision;
            self.0[index].standing = match self.phase_among(runs, index) {
                RevisionPhase::Accepted if is_replaced => RevisionPhase::Replaced,
                phase => phase,
            };
        }
        self.prune();
    }

    /// Returns the phase of the record at `index`, given the runs that could still accept or replace its revision.
    fn phase_among(&self, runs: &[Run], index: usize) -> RevisionPhase {
        let record = &self.0[index];
        if !matches!(record.standing, RevisionPhase::InProgress | RevisionPhase::Superseded | RevisionPhase::Rejected) {
            return record.standing;
        }
        // Clusters keep a stopped v2 while a later v3 is in progress, because v3 will replace it. A candidate without a
        // position has not been assigned yet, so it is later. Without such a run, v2 must be rolled back (rule 30).
        let mut candidates = runs.iter().filter(|run| run.is_candidate()).map(|run| &run.revision);
        if candidates.clone().any(|candidate| *candidate == record.revision) {
            RevisionPhase::InProgress
        } else if candidates.any(|candidate| self.position_of(candidate).is_none_or(|position| position > index)) {
            RevisionPhase::Superseded
        } else {
            RevisionPhase::Rejected
        }
    }

    /// Returns whether no other revision has been on a cluster or was rejected, and this one is not accepted yet.
    pub(crate) fn is_first(&self, revision: &Revision) -> bool {
        self.0.iter().all(|record| record.is_inherited || (record.revision == *revision && !record.was_accepted))
    }

    /// Records that the quarantine of a revision comes from a deleted rollout.
    pub(crate) fn mark_inherited(&mut self, revision: &Revision) {
        let index = self.find_or_add(revision);
        self.0[index].is_inherited = true;
    }

    /// Returns whether the quarantine of a revision comes from a deleted rollout.
    pub(crate) fn is_inherited(&self, revision: &Revision) -> bool {
        self.find(revision).is_some_and(|record| record.is_inherited)
    }

    /// Returns a revision whose phase contradicts the runs, because an event was not recorded.
    pub(crate) fn find_outdated(&self, runs: &[Run]) -> Option<&Revision> {
        let mut records = self.0.iter().enumerate();
        let (_, record) = records.find(|(index, record)| record.standing != self.phase_among(runs, *index))?;
        Some(&record.revision)
    }

    fn find(&self, revision: &Revision) -> Option<&RevisionRecord> {
        self.0.iter().rfind(|record| record.revision == *revision)
    }

    fn find_or_add(&mut self, revision: &Revision) -> usize {
        if let Some(index) = self.0.iter().rposition(|record| record.revision == *revision) {
            return index;
        }
        let revision = revision.clone();
        self.0.push(RevisionRecord {
            revision,
            standing: RevisionPhase::Submitted,
            was_accepted: false,
            is_inherited: false,
            held_by: None,
        });
        self.0.len() - 1
    }

    fn prune(&mut self) {
        self.keep_newest(0, |record| record.standing == RevisionPhase::Submitted && record.held_by.is_none());
        self.keep_newest(MAX_REPLACED, |record| record.standing == RevisionPhase::Replaced && record.held_by.is_none());
        self.keep_newest(MAX_REVISIONS, |record| {
            matches!(record.standing, RevisionPhase::Superseded | RevisionPhase::Rejected)
        });
        self.keep_newest(MAX_REVISIONS, |record| matches!(record.standing, RevisionPhase::Quarantined(_)));
    }

    /// Removes the oldest of the counted records until `limit` of them are left.
    fn keep_newest(&mut self, limit: usize, is_counted: fn(&RevisionRecord) -> bool) {
        let excess = self.0.iter().filter(|record| is_counted(record)).count().saturating_sub(limit);
        self.0.extract_if(.., |record| is_counted(record)).take(excess).for_each(drop);
    }

    /// Returns the phase of a revision.
    pub fn phase_of(&self, revision: &Revision) -> RevisionPhase {
        self.find(revision).map_or(RevisionPhase::Submitted, |record| record.standing)
    }

    /// Returns whether a revision runs again only after `retry`.
    pub fn is_quarantined(&self, revision: &Revision) -> bool {
        matches!(self.phase_of(revision), RevisionPhase::Quarantined(_))
    }

    /// Returns whether a revision has ever passed all stages.
    pub(crate) fn was_accepted(&self, revision: &Revision) -> bool {
        self.find(revision).is_some_and(|record| record.was_accepted)
    }

    /// Returns the quarantined revisions, oldest first.
    pub fn quarantined(&self) -> impl Iterator<Item = &Revision> {
        self.0.iter().filter(|record| matches!(record.standing, RevisionPhase::Quarantined(_))).map(|one| &one.revision)
    }

    /// Returns the revisions that clusters may have although they are neither accepted nor replaced, oldest first.
    pub(crate) fn unaccepted(&self) -> impl Iterator<Item = &Revision> {
        self.0.iter().filter(|record| record.standing.is_unaccepted()).map(|record| &record.revision)
    }

    /// Returns whether clusters may have an [unaccepted](Self::unaccepted) revision that is later than `revision`.
    pub(super) fn has_unaccepted_after(&self, revision: &Revision) -> bool {
        let mut later = self.0.iter().rev().take_while(|record| record.revision != *revision);
        later.any(|record| record.standing.is_unaccepted())
    }

    /// Orders the [unaccepted](Self::unaccepted) revisions. Any other revision has no position.
    pub(super) fn position_of(&self, revision: &Revision) -> Option<usize> {
        self.0.iter().rposition(|record| record.standing.is_unaccepted() && record.revision == *revision)
    }

    /// Returns the rejected revision because of which a revision waits for `resume`.
    pub(crate) fn held_by(&self, revision: &Revision) -> Option<&Revision> {
        self.find(revision)?.held_by.as_ref()
    }

    /// Returns each revision that waits for `resume`, with the rejected revision that is the cause.
    pub fn holds(&self) -> impl Iterator<Item = (&Revision, &Revision)> {
        self.0.iter().filter_map(|record| Some((&record.revision, record.held_by.as_ref()?)))
    }

    /// Makes a revision wait for `resume`, because it probably has the same defect as the `rejected` one.
    pub(crate) fn hold(&mut self, revision: &Revision, rejected: &Revision) {
        let index = self.find_or_add(revision);
        self.0[index].held_by = Some(rejected.clone());
    }

    /// Ends the hold of each revision that matches.
    pub(crate) fn release_holds(&mut self, matches: impl Fn(&Revision) -> bool) {
        for record in self.0.iter_mut().filter(|record| record.held_by.is_some() && matches(&record.revision)) {
            record.held_by = None;
        }
        self.prune();
    }
}
