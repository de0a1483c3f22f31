//! Tests for measuring another replica's clock and applying the result.

use axum::http::StatusCode;
use axum::routing::get;
use axum::{Json, Router};
use rollout_core::Timestamp;

use super::*;
use crate::testing::environment::serve;
use crate::testing::replica::TestReplica;

#[tokio::test]
async fn rule_39_hung_failing_or_malformed_response_gives_no_offset() {
    let _ = rustls::crypto::ring::default_provider().install_default();
    let client = reqwest::Client::builder().no_proxy().build().unwrap();
    let unavailable =
        || async { (StatusCode::SERVICE_UNAVAILABLE, Json(TimeResponse { unix_millis: Timestamp::EPOCH })) };
    for handler in [get(std::future::pending::<()>), get(unavailable), get(|| async { "{}" })] {
        let url = serve(Router::new().route("/v1/time", handler)).await;
        assert_eq!(measure_offset(&client, &url).await, None);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_39_single_replica_is_never_skewed() {
    let replica = TestReplica::unsynced().await;
    replica.clock_skewed.send_replace(true);
    check_skew(&replica.store, &replica.metrics, &replica.clock_skewed, &reqwest::Client::new()).await;
    assert!(!*replica.clock_skewed.borrow(), "otherwise no replica could lead");
    replica.close().await;
}
