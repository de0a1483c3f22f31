//! The results of one measurement, with what is needed to read them.

use crate::analysis::probe::names::Results;
use crate::analysis::probe::request::SeriesContext;
use crate::analysis::series::timing::SCRAPE_INTERVAL;
use crate::common::{TimeDelta, Timestamp};
use crate::gate::Metric;
use crate::gate::usual_shares::UsualShares;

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
