//! Journal maintenance. Every replica keeps its files in line with the [`Listing`]s, which are the table's metadata for
//! each file. The leader also seals records (moves them from the table into an immutable file) and enforces retention.
//!
//! The leader's writes carry the leader-term fence ([`TermFence`]), so they have no effect after it is deposed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use store_node::{KeyValue, MAX_OPERATIONS, Op, Precondition, Role, TermFence, TxnOutcome};
use tokio::time::Instant;

use crate::api::{MAX_PAGE, READ_DEADLINE, WriteError, error_chain};
use crate::embedded::replica::ReplicaState;
use crate::embedded::transport::journal as peers;
use crate::journal::files::{IndexError, SaveError};
use crate::journal::listing::{Listing, current_listings, records};
use crate::journal::page::{truncation_key, truncation_op};
use crate::journal::{ExceededLimit, LISTINGS, RecordKey, Retention, TruncationMarker, file};

/// A failed maintenance step. The next pass retries it.
#[derive(Debug, thiserror::Error)]
enum Error {
    #[error("failed to store a journal file")]
    Save(#[from] SaveError),
    #[error("failed to write journal metadata")]
    Write(#[from] WriteError),
    #[error("failed to encode journal metadata")]
    Encode(#[from] serde_json::Error),
    #[error("background task failed")]
    Task(#[from] tokio::task::JoinError),
}

impl From<IndexError> for Error {
    fn from(error: IndexError) -> Self {
        Self::Save(error.into())
    }
}

pub(crate) struct JournalMaintainer {
    pub(crate) shared: Arc<ReplicaState>,
}

impl JournalMaintainer {
    /// Runs maintenance passes forever. The caller cancels it when the store is closed.
    pub(crate) async fn run(&self) {
        loop {
            self.run_pass().await;
            tokio::time::sleep(self.shared.tuning.journal_interval).await;
        }
    }

    /// Runs one maintenance pass. A failed step does not block the others and is retried in the next pass.
    async fn run_pass(&self) {
        let log_failure = |result: Result<(), Error>| {
            if let Err(error) = result {
                tracing::warn!(error = error_chain(&error), "journal maintenance failed; will retry");
            }
        };
        if !self.shared.journal.is_loaded()
            && let Err(error) = self.shared.journal.load()
        {
            return log_failure(Err(error.into()));
        }
        let fence = self.shared.leadership.borrow().fence;
        if let Some(fence) = fence {
            // Retention runs first, because it frees space that the other steps may need.
            log_failure(self.enforce_retention(&current_listings(&self.shared.table), fence).await);
        }
        let listings = current_listings(&self.shared.table);
        log_failure(self.remove_unlisted().await);
        for (name, listing) in &listings {
            log_failure(self.ensure_local_file(name, listing).await);
        }
        if let Some(fence) = fence {
            for retention in Retention::ALL {
                log_failure(self.seal(retention, &listings, fence).await);
            }
        }
    }

    /// Removes files that are no longer listed. Waits for a read index first, because a replica that lags or is under
    /// repair may see no listings.
    async fn remove_unlisted(&self) -> Result<(), Error> {
        // Check only the keys. A listing written by a newer release may not parse, but its file is still valid.
        let unlisted_files = || -> Vec<String> {
            let table = self.shared.table.read();
            let is_listed = |name: &String| table.get(&format!("{LISTINGS}{name}")).is_some();
            self.shared.journal.digests().into_keys().filter(|name| !is_listed(name)).collect()
        };
        if unlisted_files().is_empty() || self.shared.wait_for_read_index(Instant::now() + READ_DEADLINE).await.is_err()
        {
            return Ok(());
        }
        for name in unlisted_files() {
            self.shared.journal.remove(&name)?;
        }
        Ok(())
    }

    /// Recreates a missing or corrupt file from the table, or fetches it from a peer.
    async fn ensure_local_file(&self, name: &str, listing: &Listing) -> Result<(), Error> {
        let journal = &self.shared.journal;
        let is_corrupt = journal.corrupt_files().contains(name);
        if !is_corrupt && journal.digests().get(name) == Some(&listing.digest) {
            return Ok(());
        }
        let records = self.records_in_table(listing.lifetime, listing.revision);
        if file::digest(&records) == listing.digest {
            return self.save_file(name, records).await.map(drop);
        }
        journal.check_space()?;
        match peers::fetch(&self.shared, name, &listing.digest).await {
            Ok((file, index)) => journal.replace(name, &file, &index)?,
            Err(reason) => tracing::warn!(name, reason, "failed to fetch a missing journal file; will retry"),
        }
        Ok(())
    }

    fn records_in_table(&self, retention: Retention, upto: u64) -> Vec<KeyValue> {
        records(retention, upto, |prefix, after| self.shared.table.read().page(prefix, after, MAX_PAGE))
    }

    async fn save_file(&self, name: &str, records: Vec<KeyValue>) -> Result<file::FileIndex, Error> {
        let shared = Arc::clone(&self.shared);
        let name = name.to_owned();
        Ok(tokio::task::spawn_blocking(move || shared.journal.save(&name, &records)).await??)
    }

    /// Deletes the newest file's records from the table once a quorum holds the file, and then seals the next file.
    async fn seal(
        &self,
        retention: Retention,
        listings: &BTreeMap<String, Listing>,
        fence: TermFence,
    ) -> Result<(), Error> {
        // Records written while the table is being paged through belong to the next file.
        let upto = self.shared.table.read().revision();
        let mut unsealed = self.records_in_table(retention, upto);
        // Ignore a file that this replica cannot obtain. The next file includes its records.
        let digests = self.shared.journal.intact_digests();
        let newest = listings.iter().rfind(|(_, listing)| listing.lifetime == retention);
        let newest = newest.filter(|(name, listing)| digests.get(*name) == Some(&listing.digest));
        if let Some((name, listing)) = newest {
            let sealed: Vec<KeyValue> = unsealed.extract_if(.., |record| record.revision <= listing.revision).collect();
            if !sealed.is_empty() {
                return if self.is_on_quorum(name, &listing.digest).await {
                    self.delete_from_table(sealed, fence).await
                } else {
                    Ok(())
                };
            }
        }
        let bytes: usize = unsealed.iter().map(|record| record.key.len() + record.value.len()).sum();
        if bytes < self.shared.tuning.journal_file_bytes {
            return Ok(());
        }
        let revision = unsealed.iter().map(|record| record.revision).max().unwrap_or_default();
        let last_millis = unsealed.iter().filter_map(|record| Some(RecordKey::parse(&record.key)?.at_millis)).max();
        let name = format!("{}-{revision:020}", retention.as_str());
        let records = unsealed.len();
        let index = self.save_file(&name, unsealed).await?;
        let last_millis = last_millis.unwrap_or_default();
        let listing =
            Listing { lifetime: retention, revision, records, bytes: index.bytes, last_millis, digest: index.digest };
        tracing::info!(name, records, bytes = listing.bytes, "sealed journal file");
        let key = format!("{LISTINGS}{name}");
        let put = Op::Put { key: key.clone(), value: Bytes::from(serde_json::to_vec(&listing)?) };
        self.commit_fenced(fence, vec![put], vec![Precondition::Absent { key }]).await.map(drop)
    }

    /// Returns true if a quorum of the voters, counting this replica, holds the file.
    async fn is_on_quorum(&self, name: &str, digest: &str) -> bool {
        let own_raft_id = self.shared.raft_id();
        let members = self.shared.roster.borrow().members.clone();
        let voters: Vec<_> = members.into_iter().filter(|member| member.role == Role::Voter).collect();
        let mut holders = usize::from(voters.iter().any(|voter| voter.number == own_raft_id));
        let needed = voters.len() / 2 + 1;
        for voter in voters.iter().filter(|voter| voter.number != own_raft_id) {
            if holders >= needed {
                break;
            }
            let digests = peers::list_files(&self.shared, voter).await;
            holders +=
                usize::from(digests.is_ok_and(|digests| digests.get(name).is_some_and(|digests| digests == digest)));
        }
        holders >= needed
    }

    async fn delete_from_table(&self, records: Vec<KeyValue>, fence: TermFence) -> Result<(), Error> {
        // Each record needs a precondition and a delete, and both count toward the transaction limit `MAX_OPERATIONS`.
        for chunk in records.chunks(MAX_OPERATIONS / 2) {
            let when = chunk
                .iter()
                .map(|record| Precondition::AtRevision { key: record.key.clone(), revision: record.revision });
            let then = chunk.iter().map(|record| Op::Delete { key: record.key.clone() });
            if !self.commit_fenced(fence, then.collect(), when.collect()).await? {
                return Ok(());
            }
        }
        Ok(())
    }

    /// Deletes the oldest records that exceed the age or size limit, short-retention records first.
    async fn enforce_retention(&self, listings: &BTreeMap<String, Listing>, fence: TermFence) -> Result<(), Error> {
        let limits = self.shared.config.inner.journal;
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let mut bytes: u64 = listings.values().map(|listing| listing.bytes).sum();
        for retention in Retention::ALL {
            let oldest_retained = now.saturating_sub(limits.max_age(retention)).as_millis();
            let is_old = |at_millis: u64| u128::from(at_millis) < oldest_retained;
            for (name, listing) in listings.iter().filter(|(_, listing)| listing.lifetime == retention) {
                let reason = match (is_old(listing.last_millis), bytes > limits.bytes) {
                    (true, _) => ExceededLimit::Age,
                    (false, true) => ExceededLimit::Bytes,
                    (false, false) => break,
                };
                bytes = bytes.saturating_sub(listing.bytes);
                tracing::info!(name, records = listing.records, ?reason, "deleting the oldest journal records");
                self.write_truncation_marker(
                    retention,
                    TruncationMarker { until_millis: listing.last_millis, reason },
                    fence,
                )
                .await?;
                // Records still in the table would otherwise be sealed into the next file.
                self.delete_from_table(self.records_in_table(retention, listing.revision), fence).await?;
                let then = vec![Op::Delete { key: format!("{LISTINGS}{name}") }];
                self.commit_fenced(fence, then, Vec::new()).await?;
            }
            // At low write rates, records expire before there are enough to seal a file.
            let record_millis =
                |record: &KeyValue| RecordKey::parse(&record.key).map(|record_key| record_key.at_millis);
            let mut expired_records = self.records_in_table(retention, u64::MAX);
            expired_records.retain(|record| record_millis(record).is_some_and(is_old));
            if let Some(until_millis) = expired_records.iter().filter_map(record_millis).max() {
                self.write_truncation_marker(
                    retention,
                    TruncationMarker { until_millis, reason: ExceededLimit::Age },
                    fence,
                )
                .await?;
                self.delete_from_table(expired_records, fence).await?;
            }
        }
        Ok(())
    }

    /// Writes the truncation marker of a retention class. This precedes the deletion, so that readers always know that
    /// records are gone.
    async fn write_truncation_marker(
        &self,
        retention: Retention,
        truncation: TruncationMarker,
        fence: TermFence,
    ) -> Result<(), Error> {
        let existing = self.shared.table.read().get(&truncation_key(retention)).cloned();
        let Some(marker) = truncation_op(retention, existing.as_ref(), truncation)? else { return Ok(()) };
        self.commit_fenced(fence, vec![marker], Vec::new()).await.map(drop)
    }

    /// Commits a fenced transaction. Returns false if leadership was lost or a precondition failed; the next pass
    /// retries.
    async fn commit_fenced(&self, fence: TermFence, then: Vec<Op>, when: Vec<Precondition>) -> Result<bool, Error> {
        Ok(matches!(self.shared.txn(Some(fence), when, then).await?, TxnOutcome::Committed { .. }))
    }
}
