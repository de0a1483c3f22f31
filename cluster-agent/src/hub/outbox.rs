//! The queue of reports for the hub. It keeps the latest report of each rollout until the hub acknowledges it.

use std::collections::BTreeMap;
use std::sync::Arc;

use crds::{Report, Reports};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tracing::Instrument as _;

use super::HubClient;
use crate::cluster::limits::{MIB, value_size};
use crate::common::backoff::{Backoff, jitter};
use crate::common::logging::with_causes;
use crate::common::metrics::Metrics;

/// The maximum number of reports per request, which matches the hub's limit.
const MAX_BATCH: usize = 256;
/// The maximum number of rollouts with a pending report. This is about twice the number of targets for which a member
/// stores fences.
const MAX_PENDING: usize = 4_096;
/// The maximum memory of all pending reports: 16 KiB for each of 2,000 targets. A report can repeat a status that the
/// member's API server chose.
const MAX_PENDING_BYTES: usize = 32 * MIB;

/// The latest unacknowledged report of each rollout. No I/O.
#[derive(Debug, Default)]
struct PendingReports {
    reports: BTreeMap<String, Report>,
    /// The estimated memory of `reports`, in bytes.
    size: usize,
}

impl PendingReports {
    /// Adds a report, unless a newer one is already pending. Returns false if the queue is full.
    fn put(&mut self, mut report: Report) -> bool {
        let order = |report: &Report| (report.status.fence, report.status.sequence);
        let existing = self.reports.get(&report.rollout);
        if existing.is_some_and(|existing| order(existing) > order(&report)) {
            return true;
        }
        // A report that is not stored as a status has no log, and may be the last one for its rollout.
        if report.status.change_log.is_unset()
            && let Some(existing) = existing
        {
            report.status.change_log.clone_from(&existing.status.change_log);
        }
        let size = (self.size - existing.map_or(0, value_size)).saturating_add(value_size(&report));
        if size > MAX_PENDING_BYTES || (existing.is_none() && self.reports.len() >= MAX_PENDING) {
            return false;
        }
        self.size = size;
        self.reports.insert(report.rollout.clone(), report);
        true
    }

    fn batch(&self, limit: usize) -> Vec<Report> {
        self.reports.values().take(limit).cloned().collect()
    }

    /// Removes reports that the hub has processed. Newer reports that were added in the meantime remain.
    fn acknowledge(&mut self, sent: &[Report]) {
        for report in sent {
            if self.reports.get(&report.rollout) == Some(report) {
                self.reports.remove(&report.rollout);
                self.size -= value_size(report);
            }
        }
    }
}

/// Queues reports and sends them to the hub.
#[derive(Debug)]
pub struct Outbox {
    pending: Mutex<PendingReports>,
    added: Notify,
    metrics: Arc<Metrics>,
}

impl Outbox {
    /// Creates an empty outbox.
    pub fn new(metrics: Arc<Metrics>) -> Self {
        Self { pending: Mutex::default(), added: Notify::new(), metrics }
    }

    /// Queues a report.
    pub fn put(&self, report: Report) {
        if self.pending.lock().put(report) {
            self.added.notify_one();
        } else {
            self.metrics.record_reports("dropped", 1);
            tracing::error!("outbox is full; dropped a report");
        }
    }

    /// Sends queued reports. Never returns.
    pub async fn run(&self, hub: &HubClient) {
        let mut backoff = Backoff::hub();
        let mut limit = MAX_BATCH;
        loop {
            let batch = self.pending.lock().batch(limit);
            if batch.is_empty() {
                limit = MAX_BATCH;
                self.added.notified().await;
                continue;
            }
            let reports = Reports { reports: batch };
            let runs = reports.reports.iter().map(|report| (report.rollout_uid.as_str(), report.run));
            let span = telemetry::batch_span("send reports", runs);
            // A log line about several reports uses the trace ID of the first.
            let log_span = reports
                .reports
                .first()
                .map_or_else(tracing::Span::none, |first| telemetry::log_span(&first.rollout_uid, first.run));
            match hub.post("/v1/reports", &reports).instrument(span).await {
                Ok(()) => {
                    backoff.reset();
                    self.acknowledge(&reports.reports, "sent");
                }
                // One report in the batch is invalid, so send them one at a time.
                Err(error) if error.is_rejection() && reports.reports.len() > 1 => limit = 1,
                Err(error) if error.is_rejection() => {
                    log_span.in_scope(|| {
                        tracing::error!(error = with_causes(&error), "hub rejected a report; dropping it");
                    });
                    self.acknowledge(&reports.reports, "rejected");
                }
                Err(error) => {
                    self.metrics.record_reports("failed", reports.reports.len());
                    log_span.in_scope(|| {
                        tracing::warn!(error = with_causes(&error), "failed to send reports; retrying");
                    });
                    tokio::time::sleep(backoff.next(jitter())).await;
                }
            }
        }
    }

    fn acknowledge(&self, reports: &[Report], result: &'static str) {
        self.metrics.record_reports(result, reports.len());
        self.pending.lock().acknowledge(reports);
    }
}

#[cfg(test)]
mod tests {
    use crds::{Fence, RolloutAssignmentStatus};

    use super::*;

    fn report(rollout: &str, generation: i64, sequence: i64) -> Report {
        Report {
            member: "east".to_owned(),
            rollout: rollout.to_owned(),
            rollout_uid: "uid".to_owned(),
            run: 1,
            on_behalf_of: None,
            status: RolloutAssignmentStatus {
                fence: Fence { epoch: 1, generation },
                sequence,
                ..RolloutAssignmentStatus::default()
            },
        }
    }

    #[test]
    fn pending_reports_are_limited_in_size() {
        let large = |rollout: &str| Report { rollout_uid: "a".repeat(MAX_PENDING_BYTES / 2), ..report(rollout, 1, 1) };
        let mut pending = PendingReports::default();
        assert_eq!(["a", "a", "b"].map(|rollout| pending.put(large(rollout))), [true, true, false]);
        pending.acknowledge(&[large("a")]);
        assert_eq!(pending.size, 0);
    }

    #[test]
    fn latest_report_per_rollout_wins() {
        let mut pending = PendingReports::default();
        for report in [report("a", 5, 2), report("b", 4, 1), report("a", 5, 1), report("a", 4, 9), report("a", 6, 1)] {
            assert!(pending.put(report));
        }
        assert_eq!(pending.batch(MAX_BATCH), [report("a", 6, 1), report("b", 4, 1)]);
    }

    #[test]
    fn report_added_during_send_stays_pending() {
        let mut pending = PendingReports::default();
        pending.put(report("a", 5, 1));
        let sent = pending.batch(MAX_BATCH);
        pending.put(report("a", 5, 2));
        pending.acknowledge(&sent);
        assert_eq!(pending.batch(MAX_BATCH), [report("a", 5, 2)]);
        pending.acknowledge(&[report("a", 5, 2)]);
        assert!(pending.batch(MAX_BATCH).is_empty());
    }

    #[test]
    fn outbox_is_bounded() {
        let mut pending = PendingReports::default();
        let added = (0..=MAX_PENDING).filter(|number| pending.put(report(&format!("r{number}"), 1, 1))).count();
        assert_eq!(added, MAX_PENDING);
        assert_eq!(pending.batch(MAX_BATCH).len(), MAX_BATCH);
    }
}
