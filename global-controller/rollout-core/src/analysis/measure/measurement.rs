//! The results of one measurement, with what is needed to read them.

use super::reading::Unusable;
use super::requests::count_requests;
use crate::analysis::probe::names::{QueryName, Results, Span};
use crate::analysis::probe::request::SeriesContext;
use crate::analysis::series::timing::SCRAPE_INTERVAL;
use crate::common::{TimeDelta, Timestamp};
use crate::gate::usual_shares::{UsualShares, count_unusual};
use crate::gate::{Metric, Requests};

/// The results of one measurement of a series.
#[derive(Clone, Copy)]
pub(crate) struct Measurement<'a> {
    pub metric: &'a Metric,
    pub context: SeriesContext,
    /// The evaluation time.
    pub at: Timestamp,
    /// The time for which the revision has been measurable.
    pub age: TimeDelta,
    pub results: Results<'a>,
}

impl Measurement<'_> {
    pub fn usual_shares(&self) -> UsualShares {
        self.context.baseline.map_or(UsualShares::UNKNOWN, |baseline| baseline.usual_shares())
    }

    /// Returns the requests of a span. Of those without an answer, the usual share is no evidence, and the others have failed.
    pub fn count_requests(&self, span: Span) -> Result<Requests, Unusable> {
        let Requests { total, failed } = count_requests(self.results, span)?;
        let unanswered =
            self.results.count(QueryName::Answered(span)).map_or(0.0, |answered| (total - failed - answered).max(0.0));
        let unusual = count_unusual(unanswered, total, self.usual_shares().unanswered);
        // A user's `good` may take them for successes. Beside that query, they count as client errors, which are still checked.
        let failed = if self.metric.rule.ignores_server_errors() { failed } else { failed + unusual };
        Ok(Requests { total: total - unanswered + unusual, failed })
    }

    /// Returns the length of a success rate's window.
    pub fn window(&self) -> TimeDelta {
        let schedule = self.metric.schedule;
        (self.age - schedule.initial_delay()).clamp(TimeDelta::ZERO, schedule.rate_window())
    }

    pub fn has_full_window(&self) -> bool {
        self.window() >= self.metric.schedule.rate_window()
    }

    /// Returns whether the new pods have had time for two samples. The first can be a scrape interval late, and arrive later still.
    pub fn has_two_scrapes(&self) -> bool {
        self.age >= self.metric.schedule.initial_delay() + self.metric.schedule.rate_window() + SCRAPE_INTERVAL
    }
}
