//! Tests of dashboard authentication against a fake API server.

use axum::http::{Method, StatusCode};
use axum::routing::get;
use axum::{Router, middleware};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::{
    AuthDecision, Authenticator, Caller, MAX_CACHED_DENIALS, MAX_CACHED_TOKENS, MAX_CONCURRENT_CHECKS, Session,
    TOKEN_CACHE_TTL, Visibility, authenticate,
};
use crate::testing::environment::unsynced_caches;
use crate::testing::requests::{TestRequest, TestResponse};
use crate::testing::users::{FakeUsers, VIEW_PERMISSION};

/// Returns routes that "ada" may view and "bob" may not.
async fn setup(required: bool) -> (FakeUsers, Authenticator, Router) {
    let (users, config) = FakeUsers::serve(&[("ada", VIEW_PERMISSION), ("bob", "watch clusterscoperollouts")]).await;
    let authenticator = Authenticator::new(config, std::sync::Arc::clone(&unsynced_caches().hub), required);
    let routes = authenticator.routes().merge(rollout_client::dashboard_api::routes()).route("/data", get(|| async {}));
    (users, authenticator.clone(), routes.layer(middleware::from_fn_with_state(authenticator, authenticate)))
}

async fn get_data(routes: &Router, token: &str) -> TestResponse {
    TestRequest::get("/data").bearer(token).send(routes).await
}

fn log_in(token: &str) -> TestRequest {
    TestRequest::post("/api/v1/login", &json!({"token": token}))
}

/// Returns the token cookie split into its parts: name and value first, then the attributes.
fn token_cookie(response: &TestResponse) -> Option<Vec<&str>> {
    let mut lines = response.headers.get_all("set-cookie").iter().map(|line| line.to_str().unwrap());
    lines.find(|line| line.starts_with("rollout-token=")).map(|line| line.split("; ").collect())
}

fn expire_cache(authenticator: &Authenticator) {
    for (at, _) in authenticator.cache().values_mut() {
        *at = Instant::now() - TOKEN_CACHE_TTL;
    }
}

#[tokio::test]
async fn requests_use_the_users_token_not_the_controllers() {
    for (required, anonymous_status) in [(true, 401), (false, 200)] {
        let (_, _, routes) = setup(required).await;
        assert_eq!(get_data(&routes, "ada").await.status, 200);
        get_data(&routes, "bob").await.assert_contains(403, "user \"bob\" cannot view rollouts");
        get_data(&routes, "eve").await.assert_contains(401, "the hub rejected the token");
        assert_eq!(TestRequest::get("/data").send(&routes).await.status, anonymous_status);
        for (token, user) in [("ada", json!("ada")), ("bob", Value::Null), ("", Value::Null)] {
            assert_eq!(TestRequest::get("/api/v1/me").bearer(token).send(&routes).await.json()["user"], user);
        }
    }
}

#[tokio::test]
async fn login_replaces_a_stale_cookie_with_a_secure_one() {
    let (_, _, routes) = setup(true).await;
    let response = log_in(" ada\n").header("cookie", "rollout-token=ended").send(&routes).await;
    let issued_cookie = token_cookie(&response).unwrap();
    assert!(
        ["HttpOnly", "Secure", "SameSite=Strict"].iter().all(|attribute| issued_cookie.contains(attribute)),
        "{issued_cookie:?}"
    );
    assert_eq!(TestRequest::get("/data").header("cookie", issued_cookie[0]).send(&routes).await.status, 200);

    let mut log_out = TestRequest::get("/api/v1/login");
    *log_out.0.method_mut() = Method::DELETE;
    let response = log_out.send(&routes).await;
    let cleared_cookie = token_cookie(&response).unwrap();
    assert!(
        ["rollout-token=", "Path=/", "Max-Age=0"].iter().all(|part| cleared_cookie.contains(part)),
        "{cleared_cookie:?}"
    );
}

#[tokio::test]
async fn rejected_or_malformed_token_sets_no_cookie() {
    let (users, _, routes) = setup(true).await;
    let crafted_token = "ada;Domain=example.com";
    users.allow(crafted_token, VIEW_PERMISSION);
    for (token, status) in [("bob", 403), ("eve", 401), (crafted_token, 400), ("ada\r\nLocation: /", 400), (" ", 400)] {
        let response = log_in(token).send(&routes).await;
        assert_eq!((response.status, token_cookie(&response)), (status, None), "{token}");
    }
    let form = log_in("ada").header("content-type", "text/plain");
    assert_eq!(form.send(&routes).await.status, 415, "a cross-site form must not log in");
}

#[tokio::test]
async fn token_checks_are_cached_until_the_ttl_expires() {
    let (users, authenticator, routes) = setup(true).await;
    let statuses = async || [get_data(&routes, "ada").await.status, get_data(&routes, "bob").await.status];
    assert_eq!(statuses().await, [200, 403]);
    users.delete("ada");
    users.allow("bob", VIEW_PERMISSION);
    users.take_request_count();
    assert_eq!((statuses().await, users.take_request_count()), ([200, 403], 0));
    expire_cache(&authenticator);
    assert_eq!(statuses().await, [401, 200]);
    users.start_outage();
    expire_cache(&authenticator);
    assert_eq!(statuses().await, [502, 502], "an outage must neither grant access nor report an invalid token");
}

#[tokio::test]
async fn token_cache_is_bounded_and_does_not_lock_users_out() {
    let (_, authenticator, routes) = setup(true).await;
    let denied = (Instant::now(), AuthDecision::Denied(StatusCode::UNAUTHORIZED, String::new()));
    authenticator.cache().extend((0..MAX_CACHED_TOKENS).map(|number| (number.to_string(), denied.clone())));
    assert_eq!(get_data(&routes, "ada").await.status, 200);
    assert!(authenticator.cache().len() <= MAX_CACHED_TOKENS);
    expire_cache(&authenticator);
    assert_eq!(get_data(&routes, "ada").await.status, 200);
    assert_eq!(authenticator.cache().len(), 1);
}

#[tokio::test]
async fn session_ends_with_the_token_or_permission_but_not_an_outage() {
    let (users, authenticator, _) = setup(true).await;
    let session =
        Session { authenticator: authenticator.clone(), token: "ada".to_owned(), visibility: Visibility::All };
    let is_valid = async || {
        expire_cache(&authenticator);
        session.is_valid().await
    };
    assert!(is_valid().await);
    users.allow("ada", "watch clusterscoperollouts");
    assert!(!is_valid().await);
    users.delete("ada");
    assert!(!is_valid().await);
    users.start_outage();
    assert!(is_valid().await);
}

#[tokio::test]
async fn made_up_tokens_neither_delay_a_known_user_nor_fill_the_cache() {
    let (users, authenticator, routes) = setup(true).await;
    assert_eq!(get_data(&routes, "ada").await.status, 200);
    expire_cache(&authenticator);
    let denied = (Instant::now(), AuthDecision::Denied(StatusCode::UNAUTHORIZED, String::new()));
    authenticator.cache().extend((0..MAX_CACHED_DENIALS).map(|number| (number.to_string(), denied.clone())));
    assert_eq!(get_data(&routes, "eve").await.status, 401);
    assert_eq!(authenticator.cache().len(), MAX_CACHED_DENIALS);

    let mut permits = Vec::new();
    for host in (0..=u8::MAX).take(MAX_CONCURRENT_CHECKS) {
        let caller = Caller::Unknown(Some(std::net::IpAddr::from([10, 0, 0, host]).into()));
        permits.push(authenticator.reviews.acquire(caller).await.unwrap());
    }
    assert_eq!(get_data(&routes, "ada").await.status, 200);
    users.take_request_count();
    assert_eq!((get_data(&routes, "ada").await.status, users.take_request_count()), (200, 0));
}
