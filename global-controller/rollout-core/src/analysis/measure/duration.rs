//! Compares the mean request duration with its baseline (rule 82).

use crds::QueryResult;

use super::excuses::excuse_slowness;
use super::measurement::Measurement;
use super::reading::{DurationReading, Reading, Unusable};
use crate::analysis::probe::names::{QueryName, Span};
use crate::analysis::series::timing::SCRAPE_INTERVAL;
use crate::common::TimeDelta;
use crate::gate::SeriesHistory;
use crate::gate::baseline::{DurationMeasurement, Slowness, median};
use crate::gate::success_rate::BURST_DURATION;

pub(super) fn read_duration(measurement: &Measurement<'_>, max_slowdown: f64, history: &mut SeriesHistory) -> Reading {
    // An unchanged member that cannot be queried is left out.
    if let Some(reason) = measurement.results.find_error(&[QueryName::Duration(Span::Window)]) {
        return Reading::Unusable(Unusable::Failed(reason.to_owned()));
    }
    history.counted_at = Some(measurement.at);
    Reading::Duration(compare_duration(measurement, max_slowdown, history))
}

fn compare_duration(measurement: &Measurement<'_>, max_slowdown: f64, history: &mut SeriesHistory) -> DurationReading {
    let Measurement { context, results, at, .. } = *measurement;
    let baseline = context.baseline.and_then(|baseline| baseline.duration);
    let Some((duration, baseline)) = results.number(QueryName::Duration(Span::Window)).zip(baseline) else {
        // A cluster that was slow must not pass only because its requests have stopped.
        if let Some(slowness) = history.slowness.filter(|_| baseline.is_some() && !context.has_passed) {
            return DurationReading::UntimedAfterSlowness { is_persistent: slowness.is_persistent };
        }
        history.slowness = None;
        return DurationReading::Untimed;
    };
    let measured = DurationMeasurement {
        at,
        duration,
        baseline,
        max_slowdown,
        control_slowdown: median(results.all(QueryName::Slowdown).filter_map(QueryResult::first_number).collect()),
        has_passed: context.has_passed,
        // The pods of an unchanged cluster do not warm up, so a partial improvement must not end its failure.
        was_fast: history.has_met_baseline || context.is_unchanged(),
        patience: patience(measurement, history),
    };
    history.slowness = Slowness::after(history.slowness, &measured);
    let Some(slowness) = history.slowness else {
        // Until a quiet canary is scraped, this is the duration of the old pods, and no other series has its own.
        history.has_met_baseline |= !context.is_quiet || measurement.has_two_scrapes();
        return DurationReading::Passing(measured);
    };
    let Some(excuse) = excuse_slowness(&measured, slowness, &context, measured.was_fast) else {
        return DurationReading::Failing(measured);
    };
    let is_persistent = slowness.is_persistent;
    DurationReading::Excused { measured, excuse, is_persistent, is_in_window: context.is_in_window() }
}

/// Returns for how long a member may be slow.
fn patience(Measurement { metric, context, .. }: &Measurement<'_>, history: &SeriesHistory) -> TimeDelta {
    if context.has_passed {
        BURST_DURATION + metric.schedule.rate_window() + SCRAPE_INTERVAL
    } else if (history.has_met_baseline || context.is_promoted) && !context.is_in_window() {
        BURST_DURATION
    } else {
        TimeDelta::from_secs(metric.schedule.slow_start_seconds().into())
    }
}
