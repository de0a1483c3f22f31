//! The times that several parts of the gate agree on.

use crate::common::TimeDelta;

/// How long after a request Prometheus may first see it: its default scrape interval.
pub(crate) const SCRAPE_INTERVAL: TimeDelta = TimeDelta::from_mins(1);
/// The shortest period that has the two samples that a rate needs.
pub(crate) const TWO_SCRAPES: TimeDelta = TimeDelta::from_secs(2 * SCRAPE_INTERVAL.as_secs());
/// How long after a pause a metric with data may stay undecided before the run is on hold. At one request per second, an
/// unlucky cluster of a good release needs several minutes.
pub(crate) const UNDECIDED_GRACE: TimeDelta = TimeDelta::from_mins(15);
/// The time after a change in which the earlier pods may still serve: their default grace period.
pub(crate) const DRAIN: TimeDelta = TimeDelta::from_secs(30);
/// The length of the shortest baseline, in seconds.
pub(crate) const SHORTEST_SECONDS: i64 = 30;
/// How long a member must have been healthy before its retry, in seconds (rule 93).
pub(crate) const HEALTHY_SECONDS: i64 = 300;
