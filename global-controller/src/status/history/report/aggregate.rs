//! Joins runs into releases and counts them, without I/O (rule 101).

use std::collections::BTreeMap;

use crds::{
    ReleaseCounts, ReportRow, Revision, RunFacts, RunKind, RunOutcome, RunRecord, RunStop, RunSummary, StopCause,
};
use rollout_core::{TimeDelta, Timestamp};

/// The part of a run's record that a report needs.
pub(super) struct ReportedRun {
    uid: String,
    number: i64,
    revision: Revision,
    started_at: Timestamp,
    finished_at: Option<Timestamp>,
    outcome: Option<RunOutcome>,
    facts: RunFacts,
    /// Whether the record has no facts, so that they follow from its outcome.
    is_inferred: bool,
    /// The names of the run's rows. Empty if the run is not selected.
    groups: Vec<String>,
}

impl ReportedRun {
    pub fn new(record: RunRecord, groups: Vec<String>) -> Self {
        let RunRecord { uid, run, facts, .. } = record;
        Self {
            uid,
            number: run.run,
            started_at: Timestamp::from_time(&run.started_at),
            finished_at: run.finished_at.as_ref().map(Timestamp::from_time),
            outcome: run.outcome,
            is_inferred: facts.is_none(),
            facts: facts.unwrap_or_else(|| infer_facts(&run)),
            revision: run.revision,
            groups,
        }
    }
}

/// Returns the facts that follow from the outcome of a run that was recorded without them.
fn infer_facts(run: &RunSummary) -> RunFacts {
    let stop = |cause, after_success| Some(RunStop { cause, stage: String::new(), after_success });
    let stop = match run.outcome {
        // A user's rollback of a run in progress has the outcome `Aborted`.
        Some(RunOutcome::RolledBack | RunOutcome::Failed) if run.rolled_back_by.is_some() => {
            stop(StopCause::User, true)
        }
        // Nothing shows that the gate has failed, so a retry that passes is no false alarm.
        Some(RunOutcome::RolledBack | RunOutcome::Failed) => stop(StopCause::Members, false),
        Some(RunOutcome::Aborted) => stop(StopCause::User, false),
        Some(RunOutcome::Reverted) => stop(StopCause::Revert, false),
        Some(RunOutcome::Succeeded | RunOutcome::Superseded | RunOutcome::Abandoned) | None => None,
    };
    let succeeded_at = run.finished_at.as_ref().filter(|_| run.outcome == Some(RunOutcome::Succeeded));
    // A run that updates a member waits for its health. A successor with no stage left to pass succeeds as it starts (rule 52).
    let is_immediate = succeeded_at == Some(&run.started_at);
    RunFacts {
        kind: if is_immediate { RunKind::Successor } else { RunKind::New },
        // A first run may have been a takeover, unless it was rolled back.
        has_changed: !is_immediate && (run.run > 1 || stop.is_some()),
        succeeded_at: succeeded_at.map(|at| Timestamp::from_time(at).as_millis()),
        stop,
        ..RunFacts::default()
    }
}

/// The counts of a report.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Summary {
    pub rows: Vec<ReportRow>,
    pub total: ReleaseCounts,
    /// The number of counted releases that have a run without facts.
    pub without_facts: usize,
}

/// Counts the releases that started at or after `since`.
///
/// `runs` has every run that ended since then or has not ended. Of several records of one run, the first counts.
pub(super) fn aggregate(mut runs: Vec<ReportedRun>, since: Timestamp, now: Timestamp) -> Summary {
    // The sort is stable. After a store loss, another revision can have the number of a run.
    runs.sort_by(|one, other| (&one.uid, one.number, &one.revision).cmp(&(&other.uid, other.number, &other.revision)));
    runs.dedup_by(|one, other| (&one.uid, one.number, &one.revision) == (&other.uid, other.number, &other.revision));
    let mut groups: BTreeMap<&str, Tally> = BTreeMap::new();
    let mut total = Tally::default();
    let mut without_facts = 0;
    for of_rollout in runs.chunk_by(|one, other| one.uid == other.uid) {
        for release in join_runs(of_rollout, now).iter().filter(|release| release.is_counted(since)) {
            total.add(release);
            without_facts += usize::from(release.has_inferred_run);
            for name in &release.first.groups {
                groups.entry(name.as_str()).or_default().add(release);
            }
        }
    }
    let rows = groups.into_iter().map(|(name, tally)| ReportRow { name: name.to_owned(), counts: tally.finish() });
    Summary { rows: rows.collect(), total: total.finish(), without_facts }
}

/// Joins the runs of one rollout, in ascending order, into releases.
fn join_runs(runs: &[ReportedRun], now: Timestamp) -> Vec<Release<'_>> {
    let mut releases: Vec<Release<'_>> = Vec::new();
    // The position in `releases` of each revision's latest release.
    let mut latest: BTreeMap<&Revision, usize> = BTreeMap::new();
    let mut last_success = None;
    for run in runs {
        let earlier = latest.get(&run.revision).copied();
        let is_accepted = last_success == Some(&run.revision);
        let continued = earlier.filter(|index| releases[*index].is_continued_by(run, is_accepted));
        let index = continued.unwrap_or(releases.len());
        if continued.is_none() {
            releases.push(Release::new(run));
            latest.insert(&run.revision, index);
        }
        releases[index].add(run, now);
        if run.facts.succeeded_at.is_none() {
            continue;
        }
        last_success = Some(&run.revision);
        let first = releases[index].first;
        if let Some(undone) = first.facts.undoes.as_ref().and_then(|revision| latest.get(revision)) {
            releases[*undone].mark_missed();
        }
    }
    releases
}

/// One revision's way through the fleet: a run with its successors and retries.
struct Release<'a> {
    first: &'a ReportedRun,
    last: &'a ReportedRun,
    /// Whether a run has changed a member before the success.
    has_changed: bool,
    success: Option<Success>,
    /// The first rejection, other than a user's rollback of a success.
    first_stop: Option<&'a RunStop>,
    gate: GateRecord,
    is_missed: bool,
    held_millis: i64,
    has_inferred_run: bool,
}

/// The first success of a release.
#[derive(Clone, Copy)]
struct Success {
    /// Unknown if a rollback has replaced a record without facts.
    at: Option<Timestamp>,
}

/// What has become of the gate's verdict on a release.
#[derive(Clone, Copy, PartialEq, Eq)]
enum GateRecord {
    NeverFailed,
    Failed,
    /// The gate has failed, and a retry has passed and was not rolled back.
    Contradicted,
}

impl<'a> Release<'a> {
    fn new(first: &'a ReportedRun) -> Self {
        Self {
            first,
            last: first,
            has_changed: false,
            success: None,
            first_stop: None,
            gate: GateRecord::NeverFailed,
            is_missed: false,
            held_millis: 0,
            has_inferred_run: false,
        }
    }

    /// Returns whether a later run of the revision belongs to this release. `is_accepted` says whether the revision has the
    /// rollout's last success.
    fn is_continued_by(&self, run: &ReportedRun, is_accepted: bool) -> bool {
        if run.facts.kind != RunKind::New {
            return true;
        }
        run.is_inferred && (is_accepted || self.last.facts.stop.is_some() || self.last.number + 1 == run.number)
    }

    fn add(&mut self, run: &'a ReportedRun, now: Timestamp) {
        let facts = &run.facts;
        self.last = run;
        self.has_inferred_run |= run.is_inferred;
        self.held_millis += facts.held_millis_at(run.finished_at.unwrap_or(now).as_millis());
        // A return to a revision that was taken over changes members, but does not make the takeover a release.
        self.has_changed |= facts.has_changed && self.success.is_none();
        if facts.succeeded_at.is_some() || facts.stop.as_ref().is_some_and(|stop| stop.after_success) {
            self.success = self.success.or(Some(Success { at: facts.succeeded_at.map(Timestamp::from_millis) }));
            if self.gate == GateRecord::Failed {
                self.gate = GateRecord::Contradicted;
            }
        }
        match &facts.stop {
            Some(RunStop { cause: StopCause::User, after_success: true, .. }) => self.mark_missed(),
            Some(stop) => {
                self.first_stop = self.first_stop.or(Some(stop));
                if stop.cause == StopCause::Gate {
                    self.gate = GateRecord::Failed;
                }
            }
            None => {}
        }
    }

    /// Records that a user has rolled the success back or undone it. If the gate had failed before, it was probably right.
    fn mark_missed(&mut self) {
        self.is_missed = true;
        if self.gate == GateRecord::Contradicted {
            self.gate = GateRecord::Failed;
        }
    }

    /// Returns whether this is a selected release that started in the period.
    fn is_counted(&self, since: Timestamp) -> bool {
        let first = self.first;
        // A retry or successor without its first run belongs to an earlier period. Records have whole seconds.
        if first.facts.kind != RunKind::New || first.started_at.as_secs() < since.as_secs() {
            return false;
        }
        if first.groups.is_empty() || first.facts.undoes.is_some() {
            return false;
        }
        // A first run is a takeover until it changes a member. A later one is a release unless it succeeds without a change.
        self.has_changed || (first.number > 1 && self.success.is_none())
    }
}

/// The counts of a group, while releases are added.
#[derive(Default)]
struct Tally {
    counts: ReleaseCounts,
    held_millis: i64,
    seconds_to_production: Vec<i64>,
}

impl Tally {
    fn add(&mut self, release: &Release<'_>) {
        let counts = &mut self.counts;
        counts.releases += 1;
        counts.likely_false_alarms += usize::from(release.gate == GateRecord::Contradicted);
        counts.likely_misses += usize::from(release.is_missed);
        self.held_millis += release.held_millis;
        if let Some(stop) = release.first_stop {
            counts.stopped += 1;
            if stop.after_success {
                counts.stopped_after_success += 1;
            } else if !stop.stage.is_empty() {
                *counts.stopped_by_stage.entry(stop.stage.clone()).or_default() += 1;
            }
        }
        if let Some(Success { at }) = release.success {
            counts.succeeded += 1;
            self.seconds_to_production.extend(at.map(|at| at.saturating_since(release.first.started_at).as_secs()));
        } else if release.last.outcome.is_none() && release.last.facts.stop.is_none() {
            counts.in_progress += 1;
        } else if release.first_stop.is_none() {
            counts.superseded += 1;
        }
    }

    fn finish(self) -> ReleaseCounts {
        ReleaseCounts {
            held_seconds: TimeDelta::from_millis(self.held_millis).as_secs(),
            median_seconds_to_production: median(self.seconds_to_production),
            ..self.counts
        }
    }
}

fn median(mut values: Vec<i64>) -> Option<i64> {
    values.sort_unstable();
    let lower = values[values.len().checked_sub(1)? / 2];
    let upper = values[values.len() / 2];
    Some(lower + (upper - lower) / 2)
}
