//! Where a cluster's data ends, so that samples that arrive late are not taken for missing ones (rule 95).

use serde::{Deserialize, Serialize};

use super::sample::Sample;
use crate::common::{TimeDelta, Timestamp};

/// The age from which data is no evidence. Prometheus itself looks back this far.
pub(crate) const MAX_LAG: TimeDelta = TimeDelta::from_mins(5);
/// The lag up to which queries are evaluated at the current time. Healthy remote write sends a batch every five seconds.
pub(crate) const ON_TIME: TimeDelta = TimeDelta::from_secs(10);
/// Longer lags are rounded up to a multiple of this, so that clusters with a similar lag share their queries.
const LAG_STEP: TimeDelta = TimeDelta::from_secs(15);
/// The same for data that is on time, for which only the end of a pause waits.
const ON_TIME_STEP: TimeDelta = TimeDelta::from_secs(2);
/// The longest time between two checks while a measurement waits for its data.
pub(crate) const LONGEST_POLL: TimeDelta = TimeDelta::from_mins(1);

/// The result of the latest check of a cluster's data. A cluster that is on time has one only briefly, at the end of a pause.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DataEnd {
    /// The time of the cluster's latest sample.
    pub at: Timestamp,
    /// The seconds from `at` until the check.
    #[serde(default)]
    pub lag_seconds: u32,
    /// Once the data is too old, the sample that stands in for those of its series.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stand_in: Option<Box<Sample>>,
}

impl DataEnd {
    pub(crate) fn lag(&self) -> TimeDelta {
        TimeDelta::from_secs(self.lag_seconds.into())
    }

    pub(crate) fn checked_at(&self) -> Timestamp {
        self.at + self.lag()
    }

    pub(crate) fn is_late(&self) -> bool {
        self.lag() > ON_TIME
    }

    pub(crate) fn is_too_old(&self) -> bool {
        self.lag() > MAX_LAG
    }

    /// Returns whether the data is on time, and has been for long enough to take all missed measurements.
    pub(crate) fn is_obsolete(&self, now: Timestamp) -> bool {
        !self.is_late() && now > self.checked_at() + LONGEST_POLL
    }

    /// Returns the lag with a margin, after which data should have arrived.
    pub(crate) fn rounded_lag(&self) -> TimeDelta {
        let step = if self.is_late() { LAG_STEP } else { ON_TIME_STEP };
        self.lag() - self.lag().rem_euclid(step) + step
    }

    /// Returns a recent time that the data is known to have reached.
    pub(crate) fn rounded_end(&self) -> Timestamp {
        self.at - (self.at - Timestamp::EPOCH).rem_euclid(LAG_STEP)
    }
}
