//! Reading the clock of another replica, and taking up what was read.

use axum::http::StatusCode;
use axum::routing::get;
use axum::{Json, Router};

use super::*;
use crate::test_replica::Replica;
use crate::test_world::serve;

#[tokio::test]
async fn semantics_39_a_replica_that_hangs_refuses_or_says_something_else_tells_no_time() {
    let _ = rustls::crypto::ring::default_provider().install_default();
    let client = reqwest::Client::builder().no_proxy().build().unwrap();
    let refuse = || async { (StatusCode::SERVICE_UNAVAILABLE, Json(Time { unix_millis: 0 })) };
    for answer in [get(std::future::pending::<()>), get(refuse), get(|| async { "{}" })] {
        let url = serve(Router::new().route("/v1/time", answer)).await;
        assert_eq!(offset(&client, &url).await, None);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_39_a_replica_whose_clock_was_off_is_right_once_it_is_the_only_one() {
    let replica = Replica::unread().await;
    replica.clock_off.send_replace(true);
    compare(&replica.store, &replica.metrics, &replica.clock_off, &reqwest::Client::new()).await;
    assert!(!*replica.clock_off.borrow(), "or nobody would ever lead");
    replica.close().await;
}
