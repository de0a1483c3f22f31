//! Instants and durations with a resolution of one millisecond. Both are serialized as a number of milliseconds.

use std::ops::{Add, AddAssign, Div, Mul, Sub, SubAssign};
use std::time::Duration;

use crds::Time;
use serde::{Deserialize, Serialize};

const MILLIS_PER_SECOND: i64 = 1000;

/// An instant on the wall clock. The default is [`Self::EPOCH`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Timestamp(i64);

impl Timestamp {
    /// The Unix epoch, which is earlier than any reading of a clock.
    pub const EPOCH: Self = Self(0);
    /// The earliest instant, for a period without a start.
    pub const MIN: Self = Self(i64::MIN);
    /// The latest instant, for a period without an end.
    pub const MAX: Self = Self(i64::MAX);

    /// Creates an instant from milliseconds since the Unix epoch.
    pub const fn from_millis(millis: i64) -> Self {
        Self(millis)
    }

    /// Creates an instant from seconds since the Unix epoch.
    pub const fn from_secs(seconds: i64) -> Self {
        Self(seconds * MILLIS_PER_SECOND)
    }

    /// Converts Unix seconds from a query. The cast saturates, and the limits leave room for arithmetic.
    #[allow(clippy::cast_possible_truncation)]
    pub fn from_secs_f64(seconds: f64) -> Self {
        Self((seconds.clamp(0.0, 1e12) * 1000.0).round() as i64)
    }

    /// Converts a time in a Kubernetes object.
    pub fn from_time(time: &Time) -> Self {
        Self(crds::millis_from_time(time))
    }

    /// Returns the milliseconds since the Unix epoch.
    pub const fn as_millis(self) -> i64 {
        self.0
    }

    /// Returns the seconds since the Unix epoch, rounded down.
    pub const fn as_secs(self) -> i64 {
        self.0.div_euclid(MILLIS_PER_SECOND)
    }

    /// Returns the time for a Kubernetes object, rounded down to a second.
    pub fn to_time(self) -> Time {
        crds::time_from_millis(self.0)
    }

    /// Returns the time that has passed since `earlier`, or zero if that is later. Never overflows.
    pub fn saturating_since(self, earlier: Self) -> TimeDelta {
        TimeDelta(self.0.saturating_sub(earlier.0).max(0))
    }
}

/// The signed difference between two instants.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct TimeDelta(i64);

impl TimeDelta {
    /// No time.
    pub const ZERO: Self = Self(0);

    /// Creates a delta from milliseconds.
    pub const fn from_millis(millis: i64) -> Self {
        Self(millis)
    }

    /// Creates a delta from seconds.
    pub const fn from_secs(seconds: i64) -> Self {
        Self(seconds * MILLIS_PER_SECOND)
    }

    /// Creates a delta from minutes.
    pub const fn from_mins(minutes: i64) -> Self {
        Self::from_secs(minutes * 60)
    }

    /// Creates a delta from hours.
    pub const fn from_hours(hours: i64) -> Self {
        Self::from_mins(hours * 60)
    }

    /// Creates a delta from days of 24 hours.
    pub const fn from_days(days: i64) -> Self {
        Self::from_hours(days * 24)
    }

    /// Converts a duration, saturating on overflow.
    pub fn from_duration(duration: Duration) -> Self {
        Self(i64::try_from(duration.as_millis()).unwrap_or(i64::MAX))
    }

    /// Returns the milliseconds.
    pub const fn as_millis(self) -> i64 {
        self.0
    }

    /// Returns the seconds, rounded toward zero.
    pub const fn as_secs(self) -> i64 {
        self.0 / MILLIS_PER_SECOND
    }

    /// Returns the seconds, rounded up.
    pub(crate) const fn as_secs_ceil(self) -> i64 {
        (self.0 + MILLIS_PER_SECOND - 1).div_euclid(MILLIS_PER_SECOND)
    }

    /// Returns the seconds with their fraction.
    pub fn as_secs_f64(self) -> f64 {
        self.fraction_of(Self::from_secs(1))
    }

    /// Returns the delta as a duration, or `None` if it is negative.
    pub fn to_duration(self) -> Option<Duration> {
        u64::try_from(self.0).ok().map(Duration::from_millis)
    }

    /// Returns this delta divided by `whole`.
    #[allow(clippy::cast_precision_loss)] // A century in milliseconds is far below the precision limit of `f64`.
    pub(crate) fn fraction_of(self, whole: Self) -> f64 {
        self.0 as f64 / whole.0 as f64
    }

    /// Returns the absolute value.
    #[must_use]
    pub const fn abs(self) -> Self {
        Self(self.0.abs())
    }

    /// Returns the time since the last multiple of `period`, which is never negative.
    pub(crate) const fn rem_euclid(self, period: Self) -> Self {
        Self(self.0.rem_euclid(period.0))
    }
}

impl Add<TimeDelta> for Timestamp {
    type Output = Self;

    fn add(self, delta: TimeDelta) -> Self {
        Self(self.0 + delta.0)
    }
}

impl AddAssign<TimeDelta> for Timestamp {
    fn add_assign(&mut self, delta: TimeDelta) {
        self.0 += delta.0;
    }
}

impl Sub<TimeDelta> for Timestamp {
    type Output = Self;

    fn sub(self, delta: TimeDelta) -> Self {
        Self(self.0 - delta.0)
    }
}

impl SubAssign<TimeDelta> for Timestamp {
    fn sub_assign(&mut self, delta: TimeDelta) {
        self.0 -= delta.0;
    }
}

impl Sub for Timestamp {
    type Output = TimeDelta;

    fn sub(self, other: Self) -> TimeDelta {
        TimeDelta(self.0 - other.0)
    }
}

impl Add for TimeDelta {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self(self.0 + other.0)
    }
}

impl AddAssign for TimeDelta {
    fn add_assign(&mut self, other: Self) {
        self.0 += other.0;
    }
}

impl Sub for TimeDelta {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self(self.0 - other.0)
    }
}

impl Mul<i64> for TimeDelta {
    type Output = Self;

    fn mul(self, factor: i64) -> Self {
        Self(self.0 * factor)
    }
}

impl Div<i64> for TimeDelta {
    type Output = Self;

    fn div(self, divisor: i64) -> Self {
        Self(self.0 / divisor)
    }
}
