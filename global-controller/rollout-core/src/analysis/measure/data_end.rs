//! Decides whether a request's queries are sent, or wait for data that is late (rule 95).

use crds::{QueryResult, Verdict};

use crate::analysis::probe::data_checks::DataCheck;
use crate::analysis::probe::preflight_check::{BaselineProbe, DataAge, ProbeKind};
use crate::analysis::probe::request::{MeasurementRequest, RequestPurpose};
use crate::common::{TimeDelta, Timestamp};
use crate::gate::evidence::data_end::MAX_LAG;
use crate::gate::evidence::sample::store_queries;
use crate::gate::finding::Finding;
use crate::gate::{DataEnd, DataEndKey, Sample, SeriesHistory, SeriesName};

/// The lag at which the series that showed it count as gone. Measuring then goes on without them.
const FORGOTTEN_AFTER: TimeDelta = TimeDelta::from_hours(1);

/// What a request does after its checks.
#[derive(Clone, Debug, PartialEq)]
pub enum DataState {
    /// Its queries are sent.
    Ready,
    /// It is dropped, and is due again once its data should have arrived.
    Late,
    /// The source is down, so each of its queries has this result without being sent.
    Unavailable(QueryResult),
}

/// Reads the results of a request's data checks. Returns its next step, and the ends of the data that must be stored.
pub(crate) fn measure_data_ends(
    request: &mut MeasurementRequest,
    results: &[QueryResult],
) -> (DataState, Vec<(DataEndKey, DataEnd)>) {
    let mut ends = Vec::new();
    if let Some(outage) = results.iter().find(|result| matches!(result, QueryResult::Unavailable(_))) {
        return (DataState::Unavailable(outage.clone()), ends);
    }
    let mut state = DataState::Ready;
    for (check, result) in std::mem::take(&mut request.data_checks).into_iter().zip(results) {
        let end = read_end(&check, result);
        let age = match end.map(|end| check.at - end) {
            Some(lag) if lag > MAX_LAG => DataAge::TooOld { seconds: lag.as_secs() },
            _ if result.values().is_ok_and(<[f64]>::is_empty) => DataAge::Unknown,
            _ => DataAge::Recent,
        };
        // A preflight does not wait for such data. It reports a lack of series, which a user can accept.
        if request.is_preflight() && age != DataAge::Recent {
            set_data_age(request, &check.key.rate, age);
            continue;
        }
        let is_late = matches!(age, DataAge::TooOld { .. }) || end.is_some_and(|end| end < check.needed);
        if is_late {
            state = DataState::Late;
        }
        if is_late || check.late_end.is_some() {
            let data = build_data_end(request, &check, end.unwrap_or(check.at));
            ends.push((check.key, data));
        }
    }
    (state, ends)
}

/// Returns the end of the data. Prometheus forgets a series five minutes after its last sample, so a stored end outlasts that.
fn read_end(check: &DataCheck, result: &QueryResult) -> Option<Timestamp> {
    let end = result.first_number().map(Timestamp::from_secs_f64).or(check.late_end)?;
    (check.at - end < FORGOTTEN_AFTER).then(|| end.min(check.at))
}

/// Records the age of the cluster's data for a series of a preflight.
fn set_data_age(request: &mut MeasurementRequest, rate: &SeriesName, age: DataAge) {
    let RequestPurpose::Preflight(check) = &mut request.purpose else { return };
    for checked in &mut check.series {
        if let Some(BaselineProbe { series, kind: ProbeKind::Requests(probe), .. }) = &mut checked.probe
            && series == rate
        {
            probe.data_age = age;
        }
    }
}

fn build_data_end(request: &MeasurementRequest, check: &DataCheck, end: Timestamp) -> DataEnd {
    let lag_seconds = u32::try_from((check.at - end).as_secs_ceil()).unwrap_or(u32::MAX);
    let mut data = DataEnd { at: end, lag_seconds, stand_in: None };
    if data.is_too_old() {
        let history = SeriesHistory { finding: Finding::NoData, errored_at: end, ..SeriesHistory::default() };
        let sample = Sample::after(None, request.gate, &request.revision, Verdict::Inconclusive, &history, end);
        data.stand_in = Some(Box::new(Sample { queries: store_queries([&check.query]), ..sample }));
    }
    data
}
