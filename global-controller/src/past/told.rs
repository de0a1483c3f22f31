//! The past as it is told: from the journal, and where it isn't there yet from the store's other records.

use std::collections::{BTreeMap, BTreeSet};

use crds::{DecisionRecord, PastLimits, Round, RunList, RunRecord, RunStory, time_from_millis};
use federated_store::{Book, JournalPage, Lifetime, PassedLimit, ReadError, Store};
use rollout_core::{Millis, PastRun, RolloutState};

use super::{RUNS, curves_of, decisions_of, payload_lines};
use crate::keys;
use crate::pictures::Pictures;
use crate::records::read;

/// Records that are looked through for one answer: a filter may pass over many.
const LOOKED_THROUGH: usize = 50_000;
/// Runs of one rollout whose decisions are looked for in one answer.
const MAX_RUNS: usize = 5_000;
/// Records of one page of the journal.
const PAGE: usize = 1_000;
/// Decisions that are read at once with what it takes to take them again, half a MiB each; and rounds, a tenth of that.
const DECISIONS_AT_ONCE: usize = 25;
const ROUNDS_AT_ONCE: usize = 100;
/// Decisions that are read for one answer about all rollouts.
const MAX_RECENT: usize = 20_000;
/// Decisions of one run that are told, the latest.
const MAX_DECISIONS: usize = 2_000;
/// Rounds that are read of a run, and that are told: a curve has no more points than a screen.
const MAX_ROUNDS: (usize, usize) = (4_000, 300);

/// A run as the past has it.
pub(super) fn run_record(state: &RolloutState, run: &PastRun) -> RunRecord {
    let RolloutState { header, history, .. } = state;
    let is_latest = state.run().is_some_and(|latest| latest.number == run.number);
    RunRecord {
        rollout: header.name.clone(),
        uid: header.uid.clone(),
        run: told_run(run),
        payload: history.payloads.get(&run.revision).map(payload_lines).unwrap_or_default(),
        members: if is_latest { state.planned().len() } else { 0 },
    }
}

/// A run as the API tells it.
pub(crate) fn told_run(past: &PastRun) -> crds::PastRun {
    let PastRun { number, revision, generation, started_at, finished_at, outcome, reason } = past;
    crds::PastRun {
        run: *number,
        revision: revision.clone(),
        generation: (*generation > 0).then_some(*generation),
        started_at: time_from_millis(*started_at),
        finished_at: finished_at.map(time_from_millis),
        outcome: *outcome,
        reason: reason.clone(),
    }
}

/// The runs that have ended, the latest first, of the rollouts whose names are wanted. `next` names a wanted rollout only.
pub(crate) async fn list(
    store: &Store,
    is_wanted: impl Fn(&str) -> bool,
    before: Option<&str>,
    limit: usize,
) -> Result<RunList, ReadError> {
    let mut list = RunList::default();
    let mut pages = Pages { before: before.and_then(cursor), ..Pages::of(store, RUNS, PAGE) };
    for _ in 0..LOOKED_THROUGH / PAGE {
        let Some(page) = pages.next().await? else { break };
        list.limits = limits(&page);
        for record in &page.records {
            if list.runs.len() >= limit {
                return Ok(list);
            }
            let is_told = is_wanted(record.name.split('_').next().unwrap_or_default());
            if is_told {
                // The last that a decision ended comes first.
                list.runs.extend(read::<Vec<RunRecord>>(&record.name, &record.value).into_iter().flatten().rev());
            }
            move_past(&mut list.next, record.at_millis, is_told.then_some(&record.name));
        }
        if !page.more {
            list.next = None;
        }
    }
    Ok(list)
}

/// The records of a book, page by page, the newest first.
struct Pages<'a> {
    store: &'a Store,
    book: Book<'a>,
    at_once: usize,
    /// Time and name of the last record that was read.
    before: Option<(u64, String)>,
    has_ended: bool,
}

impl<'a> Pages<'a> {
    fn of(store: &'a Store, book: Book<'a>, at_once: usize) -> Self {
        Self { store, book, at_once, before: None, has_ended: false }
    }

    /// The next page; none after the last.
    async fn next(&mut self) -> Result<Option<JournalPage>, ReadError> {
        if self.has_ended {
            return Ok(None);
        }
        let before = self.before.as_ref().map(|(at, name)| (*at, name.as_str()));
        let page = self.store.journal(self.book, before, self.at_once).await?;
        self.before = page.records.last().map(|last| (last.at_millis, last.name.clone()));
        self.has_ended = !page.more;
        Ok(Some(page))
    }
}

/// Moves a cursor past a record, whose name it has only if the record was told. Without a name the next page looks at all
/// records of that millisecond again, so that isn't done once one of them was told.
pub(super) fn move_past(next: &mut Option<String>, at: u64, name: Option<&str>) {
    match name {
        Some(name) => *next = Some(format!("{at}/{name}")),
        None if next.as_deref().and_then(cursor).is_some_and(|(time, name)| time == at && !name.is_empty()) => {}
        None => *next = Some(format!("{}/", at + 1)),
    }
}

fn cursor(text: &str) -> Option<(u64, String)> {
    let (at, name) = text.split_once('/')?;
    Some((at.parse().ok()?, name.to_owned()))
}

/// One run with what was decided and measured in it; none if nobody knows of it.
pub(crate) async fn story(
    pictures: &Pictures,
    store: &Store,
    uid: &str,
    number: i64,
) -> Result<Option<RunStory>, ReadError> {
    let present = {
        let mirror = pictures.mirror();
        let state = mirror.rollout(uid).map(|stored| &stored.state);
        state.and_then(|state| {
            let run = state.history.runs.iter().find(|run| run.number == number)?;
            Some(run_record(state, run))
        })
    };
    // The journal also knows how many members an earlier run had.
    let record = match present {
        Some(record) if record.run.outcome.is_none() || record.members > 0 => Some(record),
        present => find(store, uid, number).await?.or(present),
    };
    let Some(record) = record else { return Ok(None) };
    let (decisions, limits) = decisions(store, uid, number).await?;
    let trace_id = crds::trace_id(uid, number);
    Ok(Some(RunStory { record, trace_id, decisions, rounds: rounds(store, uid, number).await?, limits }))
}

/// The record of a run whose rollout no longer has it. A run ends by a decision of its own or of the next run, so the search
/// begins at the last of these, however many runs of others came later.
async fn find(store: &Store, uid: &str, number: i64) -> Result<Option<RunRecord>, ReadError> {
    for run in [number.saturating_add(1), number] {
        let book = decisions_of(uid, run);
        let page = store.journal(Book { lifetime: Lifetime::Lasting, name: &book }, None, 1).await?;
        let Some(last) = page.records.first() else { continue };
        if let Some(found) = find_before(store, uid, number, Some((last.at_millis + 1, String::new()))).await? {
            return Ok(Some(found));
        }
    }
    find_before(store, uid, number, None).await
}

async fn find_before(
    store: &Store,
    uid: &str,
    number: i64,
    before: Option<(u64, String)>,
) -> Result<Option<RunRecord>, ReadError> {
    let mut pages = Pages { before, ..Pages::of(store, RUNS, PAGE) };
    for _ in 0..LOOKED_THROUGH / PAGE {
        let Some(page) = pages.next().await? else { break };
        for record in page.records.iter().filter(|record| record.name.split('_').nth(1) == Some(uid)) {
            let runs = read::<Vec<RunRecord>>(&record.name, &record.value).into_iter().flatten();
            if let Some(found) = runs.into_iter().find(|one| one.run.run == number) {
                return Ok(Some(found));
            }
        }
    }
    Ok(None)
}

/// True while this replica lacks files of the journal, so that a run which it doesn't find may be known all the same.
pub(crate) async fn is_incomplete(store: &Store) -> Result<bool, ReadError> {
    Ok(store.journal(RUNS, None, 1).await?.missing_files > 0)
}

/// Up to `limit` decisions of a rollout that are in the journal, the latest first: those before the given one, in its run and
/// in earlier runs.
pub(crate) async fn older_decisions(
    store: &Store,
    uid: &str,
    (run, number): (i64, u64),
    limit: usize,
) -> Result<Vec<DecisionRecord>, ReadError> {
    let mut found = Vec::new();
    for run in (0..=run).rev().take(MAX_RUNS) {
        let book = decisions_of(uid, run);
        let mut pages = Pages::of(store, Book { lifetime: Lifetime::Lasting, name: &book }, PAGE);
        while found.len() < limit
            && let Some(page) = pages.next().await?
        {
            let records = page.records.iter().filter_map(|record| read::<DecisionRecord>(&record.name, &record.value));
            found.extend(records.filter(|record| record.number < number));
        }
    }
    found.truncate(limit);
    Ok(found)
}

/// The decisions that aren't in the journal yet, of one rollout or of all: so many keys are read at once.
pub(crate) async fn recent_decisions(
    store: &Store,
    prefix: &str,
    at_once: usize,
) -> Result<Vec<DecisionRecord>, ReadError> {
    let (mut records, mut after) = (Vec::new(), None::<String>);
    loop {
        let page = store.range(prefix, after.as_deref(), at_once).await?;
        records.extend(page.items.iter().filter_map(|item| read::<DecisionRecord>(&item.key, &item.value)));
        after = page.items.last().map(|item| item.key.clone());
        // Each rollout keeps some hundred, so a question about all of many rollouts reads the first ones only.
        if !page.more || records.len() >= MAX_RECENT {
            return Ok(records);
        }
    }
}

/// The decisions of a run, in their order: the latest, which are keys of their own, and those in the journal.
async fn decisions(store: &Store, uid: &str, run: i64) -> Result<(Vec<DecisionRecord>, PastLimits), ReadError> {
    let mut decisions: BTreeMap<u64, DecisionRecord> = BTreeMap::new();
    let mut add = |record: Option<DecisionRecord>| {
        if let Some(record) = record.filter(|record| record.run == run) {
            decisions.insert(record.number, record);
        }
    };
    // In this order none is missed that is moved meanwhile.
    for record in recent_decisions(store, &keys::decisions_of(uid), DECISIONS_AT_ONCE).await? {
        add(Some(record));
    }
    let book = decisions_of(uid, run);
    let page = store.journal(Book { lifetime: Lifetime::Lasting, name: &book }, None, MAX_DECISIONS).await?;
    for record in &page.records {
        add(read(&record.name, &record.value));
    }
    let surplus = decisions.len().saturating_sub(MAX_DECISIONS);
    Ok((decisions.into_values().skip(surplus).collect(), limits(&page)))
}

/// The rounds of a run: each as long as they are kept, else one a minute; of very many some, without the values of each
/// member.
async fn rounds(store: &Store, uid: &str, run: i64) -> Result<Vec<Round>, ReadError> {
    let book = curves_of(uid, run);
    let mut rounds: BTreeMap<Millis, Round> = BTreeMap::new();
    for lifetime in [Lifetime::Brief, Lifetime::Lasting] {
        let (mut pages, mut count) = (Pages::of(store, Book { lifetime, name: &book }, ROUNDS_AT_ONCE), 0);
        while count < MAX_ROUNDS.0
            && let Some(page) = pages.next().await?
        {
            for record in &page.records {
                let Some(mut round) = read::<Round>(&record.name, &record.value) else { continue };
                count += 1;
                if count > MAX_ROUNDS.1 {
                    for measured in round.metrics.values_mut() {
                        measured.members.clear();
                    }
                }
                rounds.entry(round.at).or_insert(round);
            }
        }
    }
    let every = rounds.len().div_ceil(MAX_ROUNDS.1).max(1);
    // The last one is always told, and so are the latest that have failed: they are why somebody looks.
    let failed: BTreeSet<Millis> =
        rounds.values().rev().filter(|round| round.has_failure()).take(MAX_ROUNDS.1).map(|round| round.at).collect();
    let last = rounds.len().saturating_sub(1);
    let told = rounds
        .into_values()
        .enumerate()
        .filter(|(place, round)| (last - place).is_multiple_of(every) || failed.contains(&round.at));
    Ok(told.map(|(_, round)| round).collect())
}

fn limits(page: &JournalPage) -> PastLimits {
    let because = |why| match why {
        PassedLimit::Age => "it was older than store.history.days",
        PassedLimit::Bytes => "there was more than store.history.maxMebibytes",
    };
    PastLimits {
        gone_until: page.end.and_then(|end| Some(time_from_millis(Millis::try_from(end.until_millis).ok()?))),
        gone_because: page.end.map(|end| because(end.why).to_owned()).unwrap_or_default(),
        missing_files: page.missing_files,
    }
}
