//! Compares the errors of an updated member with those of the members without the revision (rule 92).

use crds::QueryResult;

use super::pod_canary::least_error_rate;
use crate::analysis::request::{MeasurementRequest, QueryRole};
use crate::gate::baseline::{BaselinePeriod, median};
use crate::gate::measure::parse_request_counts;
use crate::gate::{RateLimits, Requests};

/// How many times the error rate of the other clusters a series may have from the same cause. They are scraped at different
/// times, and may depend less on what has failed.
const SHARED_OUTAGE_FACTOR: f64 = 4.0;

impl MeasurementRequest {
    /// Returns the median success rate of the clusters without the revision, if `window` has errors that theirs can explain.
    pub(super) fn find_failing_clusters(
        &self,
        window: Requests,
        limits: RateLimits,
        results: &[QueryResult],
    ) -> Option<f64> {
        let budget = 1.0 - limits.minimum.ratio();
        let results: Vec<_> = self.results_of(QueryRole::Unchanged, results).cloned().collect();
        let counts = results.chunks(2).filter_map(|pair| parse_request_counts(pair).ok());
        let clusters: Vec<Requests> = counts.filter(|one| one.total > 0.0).collect();
        // Of two clusters, one may have a burst of its own. The higher success rate counts.
        let rate = median(clusters.iter().map(|one| one.success_rate()).collect())?;
        // Together, the clusters have enough requests to show an outage that one of them alone would not.
        let pooled = clusters.into_iter().fold(Requests::default(), Requests::plus);
        if rate >= limits.minimum.ratio() || !pooled.clearly_exceeds(budget) {
            return None;
        }
        let is_comparable = window.exceeds(budget) && least_error_rate(window) <= SHARED_OUTAGE_FACTOR * (1.0 - rate);
        (is_comparable || window.total <= 0.0).then_some(rate)
    }

    /// Returns whether the clusters without the revision return far more client errors than the `baseline` has, as when a
    /// shared login fails.
    pub(super) fn are_unchanged_clusters_refusing(&self, baseline: &BaselinePeriod, results: &[QueryResult]) -> bool {
        let counts: Vec<_> = self.results_of(QueryRole::Unchanged, results).cloned().collect();
        let mut shares = Vec::new();
        for (pair, successful) in counts.chunks(2).zip(self.results_of(QueryRole::UnchangedSuccessful, results)) {
            if let Ok(requests) = parse_request_counts(pair)
                && requests.total > 0.0
                && successful.values().is_ok()
            {
                let client_errors = requests.total - requests.failed - successful.first_number().unwrap_or(0.0);
                shares.push(client_errors / requests.total);
            }
        }
        median(shares).is_some_and(|share| baseline.has_fewer_client_errors_than(share, 1.0))
    }
}
