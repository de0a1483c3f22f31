//! Measures the metrics of a run as they were before its first update, so that its charts have something to compare with.
//!
//! The queries of the first measurement are evaluated again at earlier times. The values affect no verdict.

use std::time::Duration;

use futures::future::join_all;
use rollout_core::{CompletedMeasurement, MeasurementRequest, Millis, RolloutState, Run, Samples, build_round};
use store::TermFence;

use super::providers::{Measurer, run_requests};
use crate::common::logging::with_causes;
use crate::status::history;

/// The number of earlier times, and the maximum number of series that are measured at each.
const POINTS: Millis = 3;
const MAX_SERIES: usize = 8;
/// The bounds of the time between two points. Within them, it is the time from the update to the first measurement.
const SPACING_MILLIS: (Millis, Millis) = (1_000, 300_000);
/// A third of the default interval, because the rollout's next round waits for the baseline.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The series of the member that a run updated first.
pub(super) struct Baseline {
    updated_at: Millis,
    requests: Vec<MeasurementRequest>,
}

impl Baseline {
    /// Returns the baseline to measure, if `due` has the first measurements of a run that is in its first stage.
    pub fn find(state: &RolloutState, samples: &Samples, due: &[MeasurementRequest]) -> Option<Self> {
        let is_first_stage = |run: &&Run| run.stages.iter().all(|stage| stage.phase != crds::StagePhase::Succeeded);
        state.active_runs().filter(is_first_stage).find_map(|run| {
            let is_first = |request: &&MeasurementRequest| {
                // A Job or a web check has no past.
                let is_query = !request.queries.is_empty() && request.queries.iter().all(|query| query.check.is_none());
                is_query
                    && request.gate.run == run.number
                    && !request.is_preflight()
                    && request.range_violation.is_none()
                    && samples.get(&request.key).is_none_or(|sample| sample.gate.run < run.id)
            };
            let mut first = due.iter().filter(is_first).peekable();
            first.peek()?;
            let updated = state.members.iter().filter(|(_, record)| record.run == run.id && record.phase.is_assigned());
            let (updated_at, member) = updated.map(|(name, record)| (record.assigned_at, name)).min()?;
            let own = first.filter(|request| request.key.member.as_ref().is_none_or(|name| name == member));
            let requests: Vec<_> = own.take(MAX_SERIES).cloned().collect();
            (!requests.is_empty()).then_some(Self { updated_at, requests })
        })
    }

    /// Adds the values to the run's history, unless the source is slow.
    pub async fn record(&self, measurer: &Measurer, term_fence: TermFence, tenant: &str, uid: &str) {
        let Some(first) = self.requests.first() else { return };
        let spacing = (first.at - self.updated_at).clamp(SPACING_MILLIS.0, SPACING_MILLIS.1);
        let rounds = (0..POINTS).map(|point| self.measure_at(measurer, tenant, self.updated_at - point * spacing));
        let rounds = tokio::time::timeout(TIMEOUT, join_all(rounds)).await.unwrap_or_default();
        let to_operation = |round| history::record_baseline(uid, first.gate.run, round).ok();
        let operations: Vec<_> = rounds.iter().flatten().filter_map(to_operation).collect();
        if operations.is_empty() {
            return;
        }
        // The write has no precondition, because a failed first measurement changes the rollout at this very moment.
        // Unlike samples, history expires by itself.
        if let Err(error) = measurer.store.txn(Some(term_fence), Vec::new(), operations).await {
            tracing::warn!(uid, error = with_causes(&error), "failed to write a baseline");
        }
    }

    async fn measure_at(&self, measurer: &Measurer, tenant: &str, at: Millis) -> Option<crds::MeasurementRound> {
        let mut requests = self.requests.clone();
        for request in &mut requests {
            request.at = at;
        }
        let results = run_requests(measurer, tenant, &requests).await;
        let answered = requests.iter().zip(&results);
        let samples: Vec<_> =
            answered.clone().map(|(request, results)| request.record_results(&Samples::new(), results)).collect();
        let completed: Vec<_> = answered
            .zip(&samples)
            .map(|((request, results), sample)| CompletedMeasurement { request, results, sample: sample.as_ref() })
            .collect();
        let mut round = build_round(&completed)?;
        round.metrics.retain(|_, metric| metric.spread.is_some());
        for metric in round.metrics.values_mut() {
            (metric.passed, metric.failed, metric.unknown) = (0, 0, 0);
        }
        (!round.metrics.is_empty()).then_some(round)
    }
}
