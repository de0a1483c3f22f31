//! The keeper of the journal: it sees to it that this replica holds what is listed, and, on the leader, seals what the
//! table has and lets go what passes the limits.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use store_node::{KeyValue, MAX_OPERATIONS, Op, Role, SharedTable, Table, TermFence, TxnOutcome, When};
use tokio::time::Instant;

use super::files::{IndexError, KeepError};
use super::page::{all_pages, end_key, note_end};
use super::{JournalEnd, LISTINGS, Lifetime, PassedLimit, RECORDS, RecordKey, file};
use crate::handle::{MAX_PAGE, READ_DEADLINE, ReplicaState, WriteError};
use crate::transport::hello::describe;
use crate::transport::journal as peers;

/// A sealed file, as the table lists it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Listing {
    lifetime: Lifetime,
    /// The records of this lifetime up to this revision of the store are in this file, or in one before it.
    revision: u64,
    /// Number of records.
    records: usize,
    /// Length of the file where it was made.
    bytes: u64,
    /// Time of the newest record.
    last_millis: u64,
    /// Digest of the records.
    pub(crate) digest: String,
}

/// The sealed files that a table lists, by name. The order of the names of one lifetime is that of their revisions.
pub(crate) fn listed_by(table: &Table) -> BTreeMap<String, Listing> {
    read_listings(table.page(LISTINGS, None, usize::MAX).0)
}

/// The sealed files that are listed now. They are read once nothing waits for the table any more.
pub(crate) fn listed(table: &SharedTable) -> BTreeMap<String, Listing> {
    let (found, _) = table.read().page(LISTINGS, None, usize::MAX);
    read_listings(found)
}

fn read_listings(found: Vec<KeyValue>) -> BTreeMap<String, Listing> {
    let read = |item: KeyValue| {
        let listing = serde_json::from_slice(&item.value);
        let listing = listing.inspect_err(|error| tracing::error!(key = item.key, %error, "a listing can't be read"));
        Some((item.key.strip_prefix(LISTINGS)?.to_owned(), listing.ok()?))
    };
    found.into_iter().filter_map(read).collect()
}

/// The number of files of the journal that a table lists and that are not in a backup. One whose records are still in the
/// table isn't missed: the new store makes it again.
pub(crate) fn lacking(table: &Table, in_backup: &BTreeSet<String>) -> usize {
    let is_in_table = |one: &Listing| {
        let found = records(one.lifetime, one.revision, |prefix, after| table.page(prefix, after, MAX_PAGE));
        file::digest(&found) == one.digest
    };
    listed_by(table).iter().filter(|(name, one)| !in_backup.contains(*name) && !is_in_table(one)).count()
}

/// The records of a lifetime in a table, up to a revision, in the order of their keys.
fn records(lifetime: Lifetime, upto: u64, page: impl Fn(&str, Option<&str>) -> (Vec<KeyValue>, bool)) -> Vec<KeyValue> {
    let mut found = all_pages(&format!("{RECORDS}{}/", lifetime.as_str()), page);
    found.retain(|item| item.revision <= upto && RecordKey::of(&item.key).is_some());
    found
}

/// The reason why a turn ended early. The next one tries again.
#[derive(Debug, thiserror::Error)]
enum Error {
    #[error("failed to keep a file of the journal")]
    Keep(#[from] KeepError),
    #[error("failed to write about the journal")]
    Write(#[from] WriteError),
    #[error("failed to write about the journal as JSON")]
    Encode(#[from] serde_json::Error),
    #[error("the work was stopped")]
    Stopped(#[from] tokio::task::JoinError),
}

impl From<IndexError> for Error {
    fn from(error: IndexError) -> Self {
        Self::Keep(error.into())
    }
}

pub(crate) struct Keeper {
    pub(crate) shared: Arc<ReplicaState>,
}

impl Keeper {
    /// Takes turns for ever; whoever runs it ends it when the store is closed.
    pub(crate) async fn run(&self) {
        loop {
            self.turn().await;
            tokio::time::sleep(self.shared.tuning.journal_pause).await;
        }
    }

    /// One look at everything. What fails is tried again at the next one, and keeps nothing else from being done.
    async fn turn(&self) {
        let report = |done: Result<(), Error>| {
            if let Err(error) = done {
                tracing::warn!(error = describe(&error), "the journal is looked after later");
            }
        };
        if !self.shared.journal.is_loaded()
            && let Err(error) = self.shared.journal.load()
        {
            return report(Err(error.into()));
        }
        let fence = self.shared.leadership.borrow().fence;
        if let Some(fence) = fence {
            // First of all: it frees the space that the rest may need.
            report(self.let_go(&listed(&self.shared.table), fence).await);
        }
        let listed = listed(&self.shared.table);
        report(self.remove_unlisted().await);
        for (name, listing) in &listed {
            report(self.obtain(name, listing).await);
        }
        if let Some(fence) = fence {
            for lifetime in Lifetime::ALL {
                report(self.seal(lifetime, &listed, fence).await);
            }
        }
    }

    /// Removes the files that are no longer listed, once a majority has confirmed that this replica's list is the present
    /// one: one that lags, or is in repair, may know of none.
    async fn remove_unlisted(&self) -> Result<(), Error> {
        // By their keys: a listing of a later release may be unreadable here, and its file is as good as any.
        let unlisted = || -> Vec<String> {
            let table = self.shared.table.read();
            let is_listed = |name: &String| table.get(&format!("{LISTINGS}{name}")).is_some();
            self.shared.journal.held().into_keys().filter(|name| !is_listed(name)).collect()
        };
        if unlisted().is_empty() || self.shared.confirm(Instant::now() + READ_DEADLINE).await.is_err() {
            return Ok(());
        }
        for name in unlisted() {
            self.shared.journal.remove(&name)?;
        }
        Ok(())
    }

    /// Makes a listed file that is missing here from the table, or gets it from another member.
    async fn obtain(&self, name: &str, listing: &Listing) -> Result<(), Error> {
        let journal = &self.shared.journal;
        let is_doubtful = journal.doubtful().contains(name);
        if !is_doubtful && journal.held().get(name) == Some(&listing.digest) {
            return Ok(());
        }
        let records = self.records(listing.lifetime, listing.revision);
        if file::digest(&records) == listing.digest {
            return self.keep(name, records).await.map(drop);
        }
        journal.check_space()?;
        match peers::fetch(&self.shared, name, &listing.digest).await {
            Ok((file, index)) => journal.replace(name, &file, &index)?,
            Err(why) => tracing::warn!(name, why, "a file of the journal is missing here; it is tried again"),
        }
        Ok(())
    }

    fn records(&self, lifetime: Lifetime, upto: u64) -> Vec<KeyValue> {
        records(lifetime, upto, |prefix, after| self.shared.table.read().page(prefix, after, MAX_PAGE))
    }

    async fn keep(&self, name: &str, records: Vec<KeyValue>) -> Result<file::FileIndex, Error> {
        let (shared, name) = (Arc::clone(&self.shared), name.to_owned());
        Ok(tokio::task::spawn_blocking(move || shared.journal.keep(&name, &records)).await??)
    }

    /// Takes out of the table what the newest file has, once a majority holds that, and then makes the next one.
    async fn seal(
        &self,
        lifetime: Lifetime,
        listed: &BTreeMap<String, Listing>,
        fence: TermFence,
    ) -> Result<(), Error> {
        // What is written while the table is read, page by page, belongs to the next file.
        let upto = self.shared.table.read().revision();
        let mut open = self.records(lifetime, upto);
        // A file that this replica can't get counts for nothing: the next one has its records too.
        let held = self.shared.journal.sound();
        let newest = listed.iter().rfind(|(_, listing)| listing.lifetime == lifetime);
        let newest = newest.filter(|(name, listing)| held.get(*name) == Some(&listing.digest));
        if let Some((name, listing)) = newest {
            let inside: Vec<KeyValue> = open.extract_if(.., |record| record.revision <= listing.revision).collect();
            if !inside.is_empty() {
                return if self.is_safe(name, &listing.digest).await {
                    self.take_out(inside, fence).await
                } else {
                    Ok(())
                };
            }
        }
        let bytes: usize = open.iter().map(|record| record.key.len() + record.value.len()).sum();
        if bytes < self.shared.tuning.journal_file_bytes {
            return Ok(());
        }
        let revision = open.iter().map(|record| record.revision).max().unwrap_or_default();
        let last_millis = open.iter().filter_map(|record| Some(RecordKey::of(&record.key)?.at_millis)).max();
        let (name, records) = (format!("{}-{revision:020}", lifetime.as_str()), open.len());
        let places = self.keep(&name, open).await?;
        let last_millis = last_millis.unwrap_or_default();
        let listing = Listing { lifetime, revision, records, bytes: places.bytes, last_millis, digest: places.digest };
        tracing::info!(name, records, bytes = listing.bytes, "a file of the journal is sealed");
        let key = format!("{LISTINGS}{name}");
        let put = Op::Put { key: key.clone(), value: Bytes::from(serde_json::to_vec(&listing)?) };
        self.write(fence, vec![put], vec![When::Absent { key }]).await.map(drop)
    }

    /// True when a majority of the voters, this replica included, holds a file.
    async fn is_safe(&self, name: &str, digest: &str) -> bool {
        let own = self.shared.number();
        let members = self.shared.roster.borrow().members.clone();
        let voters: Vec<_> = members.into_iter().filter(|member| member.role == Role::Voter).collect();
        let (mut holders, needed) = (usize::from(voters.iter().any(|voter| voter.number == own)), voters.len() / 2 + 1);
        for voter in voters.iter().filter(|voter| voter.number != own) {
            if holders >= needed {
                break;
            }
            let held = peers::held_by(&self.shared, voter).await;
            holders += usize::from(held.is_ok_and(|held| held.get(name).is_some_and(|held| held == digest)));
        }
        holders >= needed
    }

    async fn take_out(&self, records: Vec<KeyValue>, fence: TermFence) -> Result<(), Error> {
        // A record counts twice: with its condition and its removal.
        for some in records.chunks(MAX_OPERATIONS / 2) {
            let when = some.iter().map(|record| When::At { key: record.key.clone(), revision: record.revision });
            let then = some.iter().map(|record| Op::Delete { key: record.key.clone() });
            if !self.write(fence, then.collect(), when.collect()).await? {
                return Ok(());
            }
        }
        Ok(())
    }

    /// Lets the oldest records go that are too old, or too many: details before what is told of the past.
    async fn let_go(&self, listed: &BTreeMap<String, Listing>, fence: TermFence) -> Result<(), Error> {
        let limits = self.shared.config.config.journal;
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let mut bytes: u64 = listed.values().map(|listing| listing.bytes).sum();
        for lifetime in Lifetime::ALL {
            let oldest_kept = now.saturating_sub(limits.age(lifetime)).as_millis();
            let is_old = |at_millis: u64| u128::from(at_millis) < oldest_kept;
            for (name, listing) in listed.iter().filter(|(_, listing)| listing.lifetime == lifetime) {
                let why = match (is_old(listing.last_millis), bytes > limits.bytes) {
                    (true, _) => PassedLimit::Age,
                    (false, true) => PassedLimit::Bytes,
                    (false, false) => break,
                };
                bytes = bytes.saturating_sub(listing.bytes);
                tracing::info!(name, records = listing.records, ?why, "the oldest records of the journal are let go");
                self.end(lifetime, JournalEnd { until_millis: listing.last_millis, why }, fence).await?;
                // Those that were not taken out yet would become the next file.
                self.take_out(self.records(lifetime, listing.revision), fence).await?;
                let then = vec![Op::Delete { key: format!("{LISTINGS}{name}") }];
                self.write(fence, then, Vec::new()).await?;
            }
            // Where little happens, they grow old before there are enough for a file.
            let time = |record: &KeyValue| RecordKey::of(&record.key).map(|place| place.at_millis);
            let mut old = self.records(lifetime, u64::MAX);
            old.retain(|record| time(record).is_some_and(is_old));
            if let Some(until_millis) = old.iter().filter_map(time).max() {
                self.end(lifetime, JournalEnd { until_millis, why: PassedLimit::Age }, fence).await?;
                self.take_out(old, fence).await?;
            }
        }
        Ok(())
    }

    /// Notes where the records of a lifetime end. It comes before their removal, so that none is ever gone unsaid.
    async fn end(&self, lifetime: Lifetime, end: JournalEnd, fence: TermFence) -> Result<(), Error> {
        let there = self.shared.table.read().get(&end_key(lifetime)).cloned();
        let Some(note) = note_end(lifetime, there.as_ref(), end)? else { return Ok(()) };
        self.write(fence, vec![note], Vec::new()).await.map(drop)
    }

    /// True when it was written. Otherwise another replica leads, or something changed: the next turn looks again.
    async fn write(&self, fence: TermFence, then: Vec<Op>, when: Vec<When>) -> Result<bool, Error> {
        Ok(matches!(self.shared.txn(Some(fence), when, then).await?, TxnOutcome::Committed { .. }))
    }
}
