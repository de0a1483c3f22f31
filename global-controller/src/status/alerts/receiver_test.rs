//! Tests for posting to an Alertmanager that rejects, hangs or redirects.

use axum::Router;
use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderMap, StatusCode};
use axum::response::Redirect;
use axum::routing::any;
use rollout_core::{AlertKind, Timestamp};

use super::*;
use crate::config::Credentials;
use crate::status::alerts::tests::receiver;

async fn post_error(config: &ReceiverConfig) -> String {
    Endpoint::new(config, Secrets::none()).post(b"[]".to_vec()).await.unwrap_err()
}

#[tokio::test]
async fn rejected_alert_stays_due_and_is_retried_with_current_token() {
    let check = |headers: HeaderMap| async move {
        if headers[AUTHORIZATION] == "Bearer new" { StatusCode::OK } else { StatusCode::UNAUTHORIZED }
    };
    let (mut config, token) = (receiver(Router::new().fallback(check)).await, tempfile::NamedTempFile::new().unwrap());
    config.server.credentials = Credentials::BearerFile(token.path().to_owned());
    let mut receiver = Receiver::new(&config, Secrets::none(), AlertMetrics::default());
    let (summary, description) = (String::new(), String::new());
    let alert = Alert {
        kind: AlertKind::Held,
        severity: rollout_core::Severity::Warning,
        labels: [].into(),
        summary,
        description,
        since: Timestamp::from_millis(1),
        until: None,
    };
    let batch = AlertBatch { alerts: vec![alert], external_url: None, resend: Duration::from_mins(5) };
    for (content, accepted) in [("old", false), ("new", true)] {
        std::fs::write(token.path(), content).unwrap();
        assert_eq!(receiver.send_alerts(&batch, &[&batch.alerts[0]]).await, accepted);
        assert_eq!(receiver.outbox.due_alerts(&batch, Instant::now(), Timestamp::from_millis(2)).is_empty(), accepted);
    }
}

#[tokio::test]
async fn login_redirect_is_not_a_delivery() {
    let routes =
        Router::new().route("/login", any(|| async { "welcome" })).fallback(|| async { Redirect::to("/login") });
    let reason = post_error(&receiver(routes).await).await;
    assert!(reason.starts_with("HTTP 303"), "{reason}");
}

#[tokio::test]
async fn hung_alertmanager_times_out() {
    let hanging = receiver(Router::new().fallback(std::future::pending::<()>)).await;
    assert_eq!(
        post_error(&ReceiverConfig { timeout: Duration::from_millis(20), ..hanging }).await,
        "request timed out"
    );
}

#[tokio::test]
async fn long_error_body_is_truncated_at_char_boundary() {
    let routes = Router::new().fallback(|| async { (StatusCode::BAD_REQUEST, "€".repeat(100_000)) });
    let reason = post_error(&receiver(routes).await).await;
    assert!(reason.starts_with("HTTP 400 Bad Request: €") && reason.len() < 600, "{reason}");
}
