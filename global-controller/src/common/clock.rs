//! Wall clock access and millisecond conversions. No other module reads the wall clock.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rollout_core::{TimeDelta, Timestamp};

/// Clock skew injected by tests, in milliseconds.
static SKEW_MILLIS: AtomicI64 = AtomicI64::new(0);

/// Injects clock skew. Used by fault injection.
pub(crate) fn set_skew(millis: i64) {
    SKEW_MILLIS.store(millis, Ordering::Relaxed);
}

/// Returns the time on this machine. Decision times stay monotonic even if this clock
/// steps back; see `Header::decided_at`.
pub(crate) fn now() -> Timestamp {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Timestamp::EPOCH + TimeDelta::from_duration(since) + TimeDelta::from_millis(SKEW_MILLIS.load(Ordering::Relaxed))
}

/// Returns a duration in whole milliseconds, saturating at `u64::MAX`.
pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Returns the CPU time that the calling thread has used. Unlike elapsed time, it does not depend on the node's load.
pub(crate) fn thread_cpu_time() -> std::time::Duration {
    nix::time::ClockId::CLOCK_THREAD_CPUTIME_ID.now().map(Into::into).unwrap_or_default()
}
