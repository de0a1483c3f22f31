//! Asks where a cluster's data ends, so that samples that arrive late are not taken for missing ones (rule 95).
//!
//! A success rate or a duration is scheduled in the time of its data. Before its queries are sent, a [`DataCheck`] asks whether the
//! data has reached their evaluation time. If not, the measurement waits, and a [`DataEnd`] records where the data ends.

use crds::MeasuredWorkload;

use crate::common::{MemberName, TimeDelta, Timestamp};
use crate::gate::baseline::Discovery;
use crate::gate::evidence::data_end::{LONGEST_POLL, MAX_LAG, ON_TIME};
use crate::gate::{DataEnd, DataEndKey, Metric, Query, SeriesName};
use crate::model::placeholders::QueryScope;
use crate::model::{Inputs, Run};

/// When a measurement is taken, and the time of the data that it reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Slot {
    pub due_at: Timestamp,
    /// The evaluation time, if the measurement is taken now.
    pub at: Timestamp,
}

impl Slot {
    /// Returns the slot of a measurement that the schedule has at the time `wanted`, and repeats at each `interval`.
    ///
    /// After a stall, the missed measurements follow each other at once. A pause then needs no more time to get all of them.
    pub fn of(wanted: Timestamp, interval: TimeDelta, data: Option<&DataEnd>, now: Timestamp) -> Self {
        let due_at = match data {
            Some(data) if data.is_too_old() => wanted.max(data.checked_at() + LONGEST_POLL),
            Some(data) if wanted <= data.at => data.checked_at(),
            Some(data) if data.is_late() || wanted <= data.checked_at() => {
                (wanted + data.rounded_lag()).min(wanted.max(data.checked_at() + LONGEST_POLL))
            }
            Some(_) | None => return Self { due_at: wanted, at: now },
        };
        // A round that has waited for a busy source skips measurements, as it does if the data is on time.
        let delay = now.saturating_since(due_at);
        let at = wanted + (delay - delay.rem_euclid(interval));
        Self { due_at, at: at.max(now - MAX_LAG) }
    }
}

/// The query that shows whether the data of a cluster has reached the evaluation time of a request.
#[derive(Clone, Debug, PartialEq)]
pub struct DataCheck {
    /// The query for the time of the latest sample.
    pub query: Query,
    /// The evaluation time of that query, which is the current time.
    pub at: Timestamp,
    pub(crate) key: DataEndKey,
    /// The time that the data must have reached.
    pub(crate) needed: Timestamp,
    /// The stored end of the data, if it was late.
    pub(crate) late_end: Option<Timestamp>,
}

/// What a [`DataCheck`] is built for.
#[derive(Clone, Copy)]
pub(crate) struct CheckedSeries<'a> {
    pub metric: &'a Metric,
    /// The name of the success rate's series.
    pub name: &'a SeriesName,
    pub workload: Option<&'a MeasuredWorkload>,
    pub discovery: Discovery,
    pub member: &'a MemberName,
}

impl DataCheck {
    /// Returns the check for queries that are evaluated `at` a time, or `None` if their metric needs none.
    pub(crate) fn of(series: CheckedSeries<'_>, at: Timestamp, run: &Run, inputs: &Inputs) -> Option<Self> {
        let CheckedSeries { metric, name, workload, discovery, member } = series;
        let template = metric.data_end_template(discovery)?;
        let scope = QueryScope { rollout: "", member: Some(member), pods: None, window_seconds: 0, gate: None };
        let query = run.render_series(metric, workload, &[template], scope, inputs).ok()?.pop()?;
        let late_end = inputs.evidence.data_end(name, member).filter(|data| data.is_late()).map(|data| data.at);
        let key = DataEndKey { rate: name.clone(), member: member.clone() };
        Some(Self { query, at: inputs.now, key, needed: at.min(inputs.now - ON_TIME), late_end })
    }

    /// Returns the check that also needs the data up to a time, however little it lacks. A pause passes only on data from its end.
    pub(crate) fn needing(self, time: Option<Timestamp>) -> Self {
        Self { needed: self.needed.max(time.unwrap_or(Timestamp::MIN)), ..self }
    }
}
