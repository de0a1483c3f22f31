//! Detects clock skew against the other replicas. A replica with a skewed clock must not lead, because pauses and
//! deadlines use the leader's clock (rule 39).

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use rollout_core::{TimeDelta, Timestamp};
use serde::{Deserialize, Serialize};
use store::Store;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::common::metrics::Metrics;
use crate::common::{clock, fault};

/// Interval between checks. It is short compared to any rollout timer and long compared to the cost of a request.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Request timeout. A slower response is too imprecise, because the time was read at an unknown point during the
/// request.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);
/// Maximum tolerated clock skew.
const MAX_SKEW: TimeDelta = TimeDelta::from_secs(1);

/// The response of `GET /v1/time`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct TimeResponse {
    /// Milliseconds since the Unix epoch.
    pub unix_millis: Timestamp,
}

/// Compares clocks until `stop` is canceled.
pub(crate) async fn run(
    replica_id: String,
    store: Store,
    metrics: Arc<Metrics>,
    clock_skewed: watch::Sender<bool>,
    http_client: reqwest::Client,
    stop: CancellationToken,
) {
    loop {
        clock::set_skew(fault::clock_skew(&replica_id));
        check_skew(&store, &metrics, &clock_skewed, &http_client).await;
        tokio::select! {
            () = stop.cancelled() => return,
            () = tokio::time::sleep(CHECK_INTERVAL) => {}
        }
    }
}

async fn check_skew(
    store: &Store,
    metrics: &Metrics,
    clock_skewed: &watch::Sender<bool>,
    http_client: &reqwest::Client,
) {
    let Some(store) = store.embedded() else { return };
    let peer_urls = store.peer_urls();
    let responses = join_all(peer_urls.iter().map(|url| measure_offset(http_client, url))).await;
    let offsets: Vec<TimeDelta> = responses.into_iter().flatten().collect();
    // Too few replicas responded to draw a conclusion.
    let Some(skew) = median_offset(&offsets, peer_urls.len()) else { return };
    metrics.clock_offset_millis.set(skew.as_millis());
    let is_skewed = skew.abs() > MAX_SKEW;
    let changed = clock_skewed.send_if_modified(|current| std::mem::replace(current, is_skewed) != is_skewed);
    if !changed {
        return;
    }
    if is_skewed {
        tracing::error!(
            skew_millis = skew.as_millis(),
            "clock is skewed from the other replicas; this replica will not lead until it is corrected"
        );
    } else {
        tracing::info!(skew_millis = skew.as_millis(), "clock is in sync with the other replicas again");
    }
    store.set_leader_eligible(!is_skewed).await;
}

/// Returns how far another replica's clock is ahead of this one.
async fn measure_offset(http_client: &reqwest::Client, url: &str) -> Option<TimeDelta> {
    let sent_at = clock::now();
    let response =
        http_client.get(format!("{}/v1/time", url.trim_end_matches('/'))).timeout(REQUEST_TIMEOUT).send().await.ok()?;
    let TimeResponse { unix_millis } = response.error_for_status().ok()?.json().await.ok()?;
    let received_at = clock::now();
    // Assume symmetric latency. If a clock was adjusted during the request, the next check corrects the result.
    Some(unix_millis - (sent_at + (received_at - sent_at) / 2))
}

/// Returns the median clock offset of all replicas including this one, or `None` if no majority responded. With an even
/// count, picks the middle value closer to zero, because with two replicas the skewed one cannot be identified.
fn median_offset(offsets: &[TimeDelta], peer_count: usize) -> Option<TimeDelta> {
    let mut all: Vec<TimeDelta> = offsets.iter().copied().chain([TimeDelta::ZERO]).collect();
    if 2 * all.len() <= peer_count + 1 {
        return None;
    }
    all.sort_unstable();
    let upper = all.len() / 2;
    let lower = (all.len() - 1) / 2;
    [all[lower], all[upper]].into_iter().min_by_key(|skew| skew.abs())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn median_millis(offsets: &[i64], peer_count: usize) -> Option<i64> {
        let offsets: Vec<_> = offsets.iter().copied().map(TimeDelta::from_millis).collect();
        median_offset(&offsets, peer_count).map(TimeDelta::as_millis)
    }

    #[test]
    fn rule_39_skew_is_measured_against_median() {
        assert_eq!(median_millis(&[], 0), Some(0), "a single replica has no skew");
        assert_eq!(median_millis(&[5_000, 4_900], 2), Some(4_900), "this clock is behind");
        assert_eq!(median_millis(&[-5_000, 20], 2), Some(0), "another clock is skewed");
        assert_eq!(median_millis(&[-5_000, 5_000], 2), Some(0));
        assert_eq!(median_millis(&[3_000, 3_100, 2_900, 10], 4), Some(2_900));
    }

    #[test]
    fn skew_needs_majority_and_more_than_two_clocks() {
        assert_eq!(median_millis(&[], 2), None);
        assert_eq!(median_millis(&[5_000], 4), None);
        assert_eq!(median_millis(&[5_000], 2), Some(0));
        assert_eq!(median_millis(&[5_000], 1), Some(0));
    }
}

#[cfg(test)]
#[path = "clock_skew_test.rs"]
mod clock_skew_test;
