//! Posts to an Alertmanager that refuses, hangs or sends us elsewhere.

use axum::Router;
use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderMap, StatusCode};
use axum::response::Redirect;
use axum::routing::any;
use rollout_core::AlertKind;

use super::*;
use crate::alerts::tests::receiver;
use crate::config::Credentials;

async fn failure(config: &ReceiverConfig) -> String {
    Endpoint::new(config, Secrets::none()).post(b"[]".to_vec()).await.unwrap_err()
}

#[tokio::test]
async fn an_alert_that_was_refused_stays_due_and_is_told_with_the_token_of_now() {
    let check = |headers: HeaderMap| async move {
        if headers[AUTHORIZATION] == "Bearer new" { StatusCode::OK } else { StatusCode::UNAUTHORIZED }
    };
    let (mut config, token) = (receiver(Router::new().fallback(check)).await, tempfile::NamedTempFile::new().unwrap());
    config.server.credentials = Credentials::BearerFile(token.path().to_owned());
    let mut receiver = Receiver::new(&config, Secrets::none(), Figures::default());
    let (summary, description) = (String::new(), String::new());
    let alert = Alert { kind: AlertKind::Held, labels: [].into(), summary, description, since: 1, until: None };
    let told = AlertBatch { alerts: vec![alert], external_url: None, resend: Duration::from_mins(5) };
    for (content, taken) in [("old", false), ("new", true)] {
        std::fs::write(token.path(), content).unwrap();
        assert_eq!(receiver.tell(&told, &[&told.alerts[0]]).await, taken);
        assert_eq!(receiver.outbox.due(&told, Instant::now(), 2).is_empty(), taken);
    }
}

#[tokio::test]
async fn a_redirect_to_a_page_to_log_in_is_not_taken_for_a_delivery() {
    let routes =
        Router::new().route("/login", any(|| async { "welcome" })).fallback(|| async { Redirect::to("/login") });
    let why = failure(&receiver(routes).await).await;
    assert!(why.starts_with("it answered 303"), "{why}");
}

#[tokio::test]
async fn an_alertmanager_that_never_answers_is_given_up() {
    let hanging = receiver(Router::new().fallback(std::future::pending::<()>)).await;
    assert_eq!(failure(&ReceiverConfig { timeout: Duration::from_millis(20), ..hanging }).await, "no answer in time");
}

#[tokio::test]
async fn a_long_refusal_is_cut_short_also_in_the_middle_of_a_character() {
    let routes = Router::new().fallback(|| async { (StatusCode::BAD_REQUEST, "€".repeat(100_000)) });
    let why = failure(&receiver(routes).await).await;
    assert!(why.starts_with("it answered 400 Bad Request: €") && why.len() < 600, "{why}");
}
