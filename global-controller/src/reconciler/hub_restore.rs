//! Detects that the hub was restored from a backup, before any decision is made. Once that is recorded, every rollout
//! is on hold until a user accepts the restored hub (rule 43).
//!
//! The evidence must be something that no user can produce. A missing rollout therefore counts only if the hub has also
//! lost the [marker](super::hub_marker), which the leader advances after it sees new rollouts.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use rollout_core::{HubInfo, MemberInfo, MemberMap, detect_hub_restore, is_missing};
use store::TxnOutcome;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::commit::hub_record_condition;
use super::hub_marker::{advance_marker, read_marker};
use super::{Driver, RETRY_DELAY};
use crate::cache::bus::Notification;
use crate::common::records::{HubMarker, HubRecord, HubRestore, put};
use crate::common::{clock, keys};

/// Minimum interval between two attempts to advance the marker. Users control how often rollouts are created.
const MARKER_INTERVAL: Duration = Duration::from_secs(10);
/// Number of failed reads of the marker for which decisions wait. A longer wait would block every rollback.
const MAX_BLOCKING_READS: u32 = 5;

/// What this leader has already checked against the marker.
#[derive(Default)]
pub(super) struct MarkerChecks {
    /// The names of the rollouts that are missing although the marker is intact, by UID.
    pub(super) missing: BTreeMap<String, String>,
    /// The UIDs of the rollouts that existed when the marker was last advanced.
    covered: BTreeSet<String>,
    /// The write of the marker that is in progress, and the UIDs that it covers. Decisions do not wait for the hub.
    pub(super) advancing: Option<(oneshot::Receiver<Result<HubMarker>>, BTreeSet<String>)>,
    /// The end of the last attempt to advance the marker, or of the last failed read.
    attempted_at: Option<Instant>,
    /// The number of consecutive failed reads.
    failed_reads: u32,
}

/// The result of comparing the stored rollouts with those on the hub.
enum Comparison {
    /// A rollout's object is older than the stored one. The text describes the evidence.
    Older(String),
    /// No object is older. These are the names of the missing rollouts, by UID.
    Missing(BTreeMap<String, String>),
}

impl Driver<'_> {
    /// Returns the member facts after making sure that any hub restore is recorded. The check follows the read of the
    /// facts, so members that are missing from a restored hub are not mistaken for deleted ones.
    pub(super) async fn checked_member_facts(&mut self) -> MemberMap<MemberInfo> {
        loop {
            let members = self.caches.member_facts();
            let recorded = match self.find_restore_evidence().await {
                Ok(None) => return members,
                Ok(Some(evidence)) => self.record_hub_restore(evidence).await,
                Err(error) => Err(error),
            };
            match recorded {
                Ok(TxnOutcome::Committed { .. }) => {}
                // Another replica is the leader, so no decision made here will be committed.
                Ok(TxnOutcome::Fenced) => return members,
                Ok(TxnOutcome::Conflict { .. }) => tokio::time::sleep(RETRY_DELAY).await,
                Err(error) => {
                    let error = format!("{error:#}");
                    tracing::warn!(error, "failed to check for a hub restore; decisions are blocked");
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
        }
    }

    /// Returns evidence of a restore that is not recorded yet. If there is none, keeps the marker up to date.
    async fn find_restore_evidence(&mut self) -> Result<Option<String>> {
        let record = self.caches.mirror.read().hub_record.clone();
        if record.restored.is_some() {
            self.marker_checks = MarkerChecks::default();
            return Ok(None);
        }
        let missing = match self.compare_with_hub() {
            None => return Ok(None),
            Some(Comparison::Older(evidence)) => return Ok(Some(evidence)),
            Some(Comparison::Missing(missing)) => missing,
        };
        let newly_missing: Vec<_> =
            missing.iter().filter(|(uid, _)| !self.marker_checks.missing.contains_key(*uid)).collect();
        if let Some(((_, name), written)) = newly_missing.first().zip(record.marker) {
            let Some(found) = self.try_read_marker().await? else { return Ok(None) };
            if found.uid != written.uid || found.count < written.count {
                return Ok(Some(format!(
                    "rollout {name} disappeared, and the ConfigMap rollout-epoch lacks the controller's latest write"
                )));
            }
        }
        for (uid, rollout) in newly_missing {
            tracing::warn!(uid, rollout, "rollout disappeared from the hub; only this rollout is on hold");
        }
        self.metrics.rollouts_missing.set(i64::try_from(missing.len()).unwrap_or(i64::MAX));
        self.marker_checks.missing = missing;
        if let Err(error) = self.cover_new_rollouts().await {
            tracing::warn!(error = format!("{error:#}"), "failed to advance the hub marker; retrying later");
        }
        Ok(None)
    }

    /// Reads the marker. After [`MAX_BLOCKING_READS`] errors, returns `None` instead, so that decisions continue, and
    /// retries at every [`MARKER_INTERVAL`].
    async fn try_read_marker(&mut self) -> Result<Option<HubMarker>> {
        let checks = &mut self.marker_checks;
        let is_blocking = checks.failed_reads < MAX_BLOCKING_READS;
        if !is_blocking && checks.attempted_at.is_some_and(|at| at.elapsed() < MARKER_INTERVAL) {
            return Ok(None);
        }
        let error = match read_marker(&self.epoch_store).await.context("failed to read the hub marker") {
            Ok(marker) => {
                checks.failed_reads = 0;
                return Ok(Some(marker));
            }
            Err(error) => error,
        };
        checks.failed_reads = checks.failed_reads.saturating_add(1);
        checks.attempted_at = Some(Instant::now());
        if is_blocking {
            return Err(error);
        }
        tracing::warn!(
            error = format!("{error:#}"),
            "cannot check for a hub restore; only missing rollouts are on hold"
        );
        Ok(None)
    }

    /// Compares the stored rollouts with those on the hub. Returns `None` if the hub cache is stale. Until this leader
    /// has listed the hub, the cache may be older than the previous leader's inputs.
    fn compare_with_hub(&self) -> Option<Comparison> {
        let hub = self.caches.hub.read();
        let mirror = self.caches.mirror.read();
        if !hub.is_fresh(Instant::now()) {
            return None;
        }
        let mut missing = BTreeMap::new();
        for (uid, stored) in mirror.rollout_uids().filter_map(|uid| Some((uid, mirror.rollout(uid)?))) {
            let header = &stored.state.header;
            let object = hub.rollout_by_uid(uid);
            let spec = object.map(|object| object.hash().clone());
            let finalizer_removed = hub.was_deleted(uid);
            let accepted = mirror.hub_record.accepted;
            let hub_info = HubInfo { spec, finalizer_removed, accepted, ..HubInfo::default() };
            if let Some(evidence) = object.and_then(|object| detect_hub_restore(header, object.desired(), &hub_info)) {
                return Some(Comparison::Older(evidence));
            }
            if is_missing(header, &hub_info) {
                missing.insert(uid.clone(), header.name.to_string());
            }
        }
        Some(Comparison::Missing(missing))
    }

    /// Advances the marker if there are new rollouts, so that a backup without them also lacks the marker. The hub is
    /// written first, so the store is never ahead of an intact hub.
    async fn cover_new_rollouts(&mut self) -> Result<()> {
        let checks = &mut self.marker_checks;
        if let Some((result, uids)) = checks.advancing.take_if(|(result, _)| !result.is_empty()) {
            checks.attempted_at = Some(Instant::now());
            return self.store_marker(result.await??, uids).await;
        }
        if checks.advancing.is_some() || checks.attempted_at.is_some_and(|at| at.elapsed() < MARKER_INTERVAL) {
            return Ok(());
        }
        let uids: BTreeSet<String> = {
            let mirror = self.caches.mirror.read();
            if mirror.rollout_uids().all(|uid| checks.covered.contains(uid)) {
                return Ok(());
            }
            mirror.rollout_uids().cloned().collect()
        };
        let (sender, result) = oneshot::channel();
        let hub = self.epoch_store.clone();
        let bus = self.caches.bus.clone();
        let uid = uids.first().cloned().unwrap_or_default();
        tokio::spawn(async move {
            if sender.send(advance_marker(&hub).await).is_ok() {
                // Any notification wakes the driver.
                bus.send(Notification::Rollout { uid });
            }
        });
        checks.advancing = Some((result, uids));
        Ok(())
    }

    async fn store_marker(&mut self, marker: HubMarker, uids: BTreeSet<String>) -> Result<()> {
        let outcome = self.update_hub_record(|record| record.marker = Some(marker)).await?;
        if !matches!(outcome, TxnOutcome::Committed { .. }) {
            bail!("the marker was not stored: {outcome:?}");
        }
        self.marker_checks.covered = uids;
        Ok(())
    }

    async fn record_hub_restore(&self, evidence: String) -> Result<TxnOutcome> {
        tracing::error!(
            evidence,
            "the hub was restored from an older backup; all rollouts are on hold until a user accepts it"
        );
        let restore = HubRestore { since: clock::now(), evidence };
        self.update_hub_record(|record| record.restored = Some(restore)).await
    }

    /// Changes the hub record, and waits until the mirror shows the change.
    async fn update_hub_record(&self, change: impl FnOnce(&mut HubRecord)) -> Result<TxnOutcome> {
        let condition = hub_record_condition(&self.caches.mirror);
        let mut record = self.caches.mirror.read().hub_record.clone();
        change(&mut record);
        let operation = put(keys::HUB.to_owned(), &record)?;
        let outcome = self.store.txn(Some(self.term_fence), vec![condition], vec![operation]).await?;
        if let TxnOutcome::Committed { revision } = outcome {
            self.caches.mirror.wait_for(revision).await;
        }
        Ok(outcome)
    }
}
