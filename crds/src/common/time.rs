//! Conversions between the timestamps used in decisions (milliseconds since the Unix epoch) and Kubernetes API times.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
pub use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;

/// Converts milliseconds since the Unix epoch to a `Time`, truncated to whole seconds as the API server does.
/// Out-of-range values (beyond year 9999) become the epoch.
pub fn time_from_millis(millis: i64) -> Time {
    Time(Timestamp::from_second(millis.div_euclid(1000)).unwrap_or(Timestamp::UNIX_EPOCH))
}

/// Converts milliseconds since the Unix epoch to a `MicroTime`, for fields that need sub-second precision.
pub fn micro_time_from_millis(millis: i64) -> MicroTime {
    MicroTime(Timestamp::from_millisecond(millis).unwrap_or(Timestamp::UNIX_EPOCH))
}

/// Converts a `Time` to milliseconds since the Unix epoch.
pub fn millis_from_time(time: &Time) -> i64 {
    time.0.as_millisecond()
}
