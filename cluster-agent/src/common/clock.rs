//! The wall clock.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;

tokio::task_local! {
    static FIXED_TIME: Time;
}

/// Returns the current time truncated to seconds, the precision that the API server stores.
pub fn now() -> Time {
    FIXED_TIME.try_with(Time::clone).unwrap_or_else(|_| crds::time_from_millis(Timestamp::now().as_millisecond()))
}

/// Runs `work` with [`now`] fixed at `time`. Only tests that simulate time call this.
pub async fn with_time<T>(time: Time, work: impl Future<Output = T>) -> T {
    FIXED_TIME.scope(time, work).await
}
