//! Tests of the routes for the kubelet and Prometheus.

use axum::Router;

use super::auth::metrics::MetricsAuth;
use super::operations::router;
use crate::common::keys;
use crate::common::records::put;
use crate::testing::environment::commit;
use crate::testing::objects::EPOCH;
use crate::testing::replica::TestReplica;
use crate::testing::requests::TestRequest;
use crate::testing::users::FakeUsers;

fn routes(replica: &TestReplica) -> Router {
    router(&replica.context, None)
}

#[tokio::test(flavor = "multi_thread")]
async fn replica_is_live_immediately_and_ready_after_caches_sync() {
    let replica = TestReplica::unsynced().await;
    let routes = routes(&replica);
    TestRequest::get("/healthz").send(&routes).await.assert_contains(200, "ok");
    TestRequest::get("/readyz")
        .send(&routes)
        .await
        .assert_contains(503, "the store mirror has not synced yet; the hub cache has not synced yet");
    TestRequest::get("/debug/consistency").send(&routes).await.assert_contains(503, "have not synced yet");
    commit(&replica.caches, vec![put(keys::EPOCH.to_owned(), &EPOCH).unwrap()]);
    TestRequest::get("/readyz").send(&routes).await.assert_contains(503, "the hub cache has not synced yet");
    replica.caches.hub.update(|hub| hub.populate(Vec::new(), &[]));
    replica.store.get(keys::EPOCH).await.unwrap();
    TestRequest::get("/readyz").send(&routes).await.assert_contains(200, "ok");
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_39_clock_skew_fails_readiness_but_not_liveness() {
    let replica = TestReplica::with_records(Vec::new()).await;
    let routes = routes(&replica);
    replica.clock_skewed.send_replace(true);
    TestRequest::get("/readyz").send(&routes).await.assert_contains(503, "clock skew");
    TestRequest::get("/healthz").send(&routes).await.assert_contains(200, "ok");
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn consistency_check_distinguishes_healthy_corrupt_and_unreadable_stores() {
    let replica = TestReplica::with_records(Vec::new()).await;
    let routes = routes(&replica);
    assert_eq!(TestRequest::get("/debug/consistency").send(&routes).await.json()["found"], 0);
    replica.write(vec![put(keys::enrollment("m1"), &"damaged").unwrap()]).await;
    TestRequest::get("/debug/consistency").send(&routes).await.assert_contains(500, &keys::enrollment("m1"));
    replica.close().await;
    TestRequest::get("/debug/consistency").send(&routes).await.assert_contains(503, "failed to read the store");
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_require_rbac_but_probes_do_not_call_the_hub() {
    let replica = TestReplica::with_records(Vec::new()).await;
    let (users, config) = FakeUsers::serve(&[("prometheus", "get /metrics")]).await;
    let routes = router(&replica.context, Some(MetricsAuth::new(config)));
    for (path, status) in [("/healthz", 200), ("/readyz", 200), ("/metrics", 401), ("/debug/consistency", 401)] {
        assert_eq!(TestRequest::get(path).send(&routes).await.status, status, "{path}");
    }
    assert_eq!(users.take_request_count(), 0);
    let metrics = TestRequest::get("/metrics").bearer("prometheus").send(&routes).await;
    metrics.assert_contains(200, "requests_rejected_total{listener=\"operations\",status=\"401\"} 2");
    TestRequest::get("/debug/consistency")
        .bearer("prometheus")
        .send(&routes)
        .await
        .assert_contains(403, "nonResourceURLs");
    replica.close().await;
}
