//! The routes of kubelet, Prometheus and Alertmanager.

use std::path::PathBuf;
use std::sync::Arc;

use axum::Router;
use serde_json::{Value, json};

use super::operations::router;
use super::readers::Readers;
use super::test_calls::Call;
use super::test_users::Users;
use crate::config::{Credentials, Settings};
use crate::keys;
use crate::records::put;
use crate::remote::Secrets;
use crate::test_objects::EPOCH;
use crate::test_replica::Replica;
use crate::test_world::commit;

fn routes(replica: &Replica) -> Router {
    router(Arc::clone(&replica.world), Secrets::none(), None)
}

/// Configures the file with the token of Alertmanagers.
fn expect_token(replica: &Replica, file: Option<PathBuf>) {
    let mut settings = Settings::default();
    settings.alerts.webhook = file.map(Credentials::BearerFile);
    replica.set_settings(settings);
}

/// A notification of alerts with these fingerprints.
fn notify<T: AsRef<str>>(status: &str, fingerprints: &[T]) -> Call {
    let alert = |fingerprint: &T| {
        json!({
            "status": status, "labels": {"alertname": "Errors"}, "fingerprint": fingerprint.as_ref(),
            "startsAt": "1970-01-01T00:00:01Z", "endsAt": "1970-01-01T00:00:02Z",
        })
    };
    Call::post("/api/v1/alerts", &json!({"alerts": fingerprints.iter().map(alert).collect::<Value>()}))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_is_alive_at_once_and_ready_when_it_has_read_store_and_hub() {
    let replica = Replica::unread().await;
    let routes = routes(&replica);
    Call::get("/healthz").to(&routes).await.says(200, "ok");
    Call::get("/readyz").to(&routes).await.says(503, "the store was not read yet; the hub was not read yet");
    Call::get("/debug/consistency").to(&routes).await.says(503, "not read completely");
    commit(&replica.pictures, vec![put(keys::EPOCH.to_owned(), &EPOCH).unwrap()]);
    Call::get("/readyz").to(&routes).await.says(503, "the hub was not read yet");
    replica.pictures.change_hub(|hub| hub.fill(Vec::new(), &[]));
    replica.store.get(keys::EPOCH).await.unwrap();
    Call::get("/readyz").to(&routes).await.says(200, "ok");
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_39_a_replica_whose_clock_is_off_is_not_ready_and_is_not_restarted() {
    let replica = Replica::with(Vec::new()).await;
    let routes = routes(&replica);
    replica.clock_off.send_replace(true);
    Call::get("/readyz").to(&routes).await.says(503, "the clock");
    Call::get("/healthz").to(&routes).await.says(200, "ok");
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_check_tells_a_sound_store_from_a_damaged_one_and_from_one_that_can_not_be_read() {
    let replica = Replica::with(Vec::new()).await;
    let routes = routes(&replica);
    assert_eq!(Call::get("/debug/consistency").to(&routes).await.json()["found"], 0);
    replica.write(vec![put(keys::enrolment("m1"), &"damaged").unwrap()]).await;
    Call::get("/debug/consistency").to(&routes).await.says(500, &keys::enrolment("m1"));
    replica.close().await;
    Call::get("/debug/consistency").to(&routes).await.says(503, "failed to read the store");
}

#[tokio::test(flavor = "multi_thread")]
async fn figures_need_a_right_for_their_path_while_probes_and_alerts_do_without_the_hub() {
    let replica = Replica::with(Vec::new()).await;
    let (users, config) = Users::serve(&[("prometheus", "get /metrics")]).await;
    let routes = router(Arc::clone(&replica.world), Secrets::none(), Some(Readers::new(config)));
    for (path, status) in [("/healthz", 200), ("/readyz", 200), ("/metrics", 401), ("/debug/consistency", 401)] {
        assert_eq!(Call::get(path).to(&routes).await.status, status, "{path}");
    }
    expect_token(&replica, Some(replica.file("token", "secret")));
    assert_eq!(notify("firing", &["7a"]).bearer("secret").to(&routes).await.status, 204);
    assert_eq!(users.take_questions(), 0);
    let figures = Call::get("/metrics").bearer("prometheus").to(&routes).await;
    figures.says(200, "requests_refused_total{listener=\"operations\",status=\"401\"} 2");
    Call::get("/debug/consistency").bearer("prometheus").to(&routes).await.says(403, "nonResourceURLs");
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn alerts_need_the_token_that_is_configured_now_before_their_body_is_read() {
    let replica = Replica::with(Vec::new()).await;
    let routes = routes(&replica);
    let unread = || Call::endless("/api/v1/alerts");
    expect_token(&replica, Some(replica.file("first", "old\n")));
    assert_eq!(notify("firing", &["7a"]).bearer("old").to(&routes).await.status, 204);
    assert_eq!(unread().to(&routes).await.status, 401);
    let second = replica.file("second", "new");
    for (file, status) in [(Some(second.with_extension("missing")), 503), (None, 403), (Some(second), 401)] {
        expect_token(&replica, file);
        assert_eq!(unread().bearer("old").to(&routes).await.status, status);
    }
    assert_eq!(notify("firing", &["7a"]).bearer("new").to(&routes).await.status, 204);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn more_alerts_than_a_transaction_bears_reach_the_gates_or_are_asked_for_again() {
    let replica = Replica::with(Vec::new()).await;
    let routes = routes(&replica);
    expect_token(&replica, Some(replica.file("token", "secret")));
    let group: Vec<String> = (0..250).map(|number| format!("{number:x}")).chain(["../epoch".to_owned()]).collect();
    for (status, ended_at) in [("firing", None), ("resolved", Some(2_000))] {
        assert_eq!(notify(status, &group).bearer("secret").to(&routes).await.status, 204);
        replica.catch_up().await;
        let heard = replica.pictures.mirror().alerts().iter().filter(|(_, alert)| alert.ended_at == ended_at).count();
        assert_eq!(heard, 250, "{status}");
    }
    assert_eq!(replica.metrics.alerts_left_out.get(), 2);
    replica.close().await;
    assert_eq!(notify("firing", &["fff"]).bearer("secret").to(&routes).await.status, 503);
}
