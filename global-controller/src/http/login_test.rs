//! The login of people, against an API server that knows them.

use axum::http::{Method, StatusCode};
use axum::routing::get;
use axum::{Router, middleware};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::{KNOWN_FOR, Login, MAX_KNOWN, Session, Sight, Verdict, check};
use crate::http::test_calls::{Answer, Call};
use crate::http::test_users::{LOOK, Users};

/// A page that "ada" may see, and "bob" may not.
async fn page(required: bool) -> (Users, Login, Router) {
    let (users, config) = Users::serve(&[("ada", LOOK), ("bob", "watch clusterscoperollouts")]).await;
    let login = Login::new(config, required);
    let routes = login.routes().merge(people::page::routes()).route("/data", get(|| async {}));
    (users, login.clone(), routes.layer(middleware::from_fn_with_state(login, check)))
}

async fn look(routes: &Router, token: &str) -> Answer {
    Call::get("/data").bearer(token).to(routes).await
}

fn log_in(token: &str) -> Call {
    Call::post("/api/v1/login", &json!({"token": token}))
}

/// The cookie with the token: name and value first, then its attributes.
fn cookie(answer: &Answer) -> Option<Vec<&str>> {
    let mut lines = answer.headers.get_all("set-cookie").iter().map(|line| line.to_str().unwrap());
    lines.find(|line| line.starts_with("rollout-token=")).map(|line| line.split("; ").collect())
}

fn let_verdicts_expire(login: &Login) {
    for (at, _) in login.known().values_mut() {
        *at = Instant::now() - KNOWN_FOR;
    }
}

#[tokio::test]
async fn people_are_judged_by_their_own_token_and_never_act_as_the_controller() {
    for (required, anonymous) in [(true, 401), (false, 200)] {
        let (_, _, routes) = page(required).await;
        assert_eq!(look(&routes, "ada").await.status, 200);
        look(&routes, "bob").await.says(403, "user \"bob\" may not see rollouts");
        look(&routes, "eve").await.says(401, "doesn't take this token");
        assert_eq!(Call::get("/data").to(&routes).await.status, anonymous);
        for (token, user) in [("ada", json!("ada")), ("bob", Value::Null), ("", Value::Null)] {
            assert_eq!(Call::get("/api/v1/me").bearer(token).to(&routes).await.json()["user"], user);
        }
    }
}

#[tokio::test]
async fn a_login_replaces_a_stale_cookie_by_one_that_no_script_or_other_site_can_use() {
    let (_, _, routes) = page(true).await;
    let answer = log_in(" ada\n").header("cookie", "rollout-token=ended").to(&routes).await;
    let given = cookie(&answer).unwrap();
    assert!(["HttpOnly", "Secure", "SameSite=Strict"].iter().all(|attribute| given.contains(attribute)), "{given:?}");
    assert_eq!(Call::get("/data").header("cookie", given[0]).to(&routes).await.status, 200);

    let mut log_out = Call::get("/api/v1/login");
    *log_out.0.method_mut() = Method::DELETE;
    let answer = log_out.to(&routes).await;
    let taken = cookie(&answer).unwrap();
    assert!(["rollout-token=", "Path=/", "Max-Age=0"].iter().all(|part| taken.contains(part)), "{taken:?}");
}

#[tokio::test]
async fn a_token_that_is_refused_or_would_add_attributes_gets_no_cookie() {
    let (users, _, routes) = page(true).await;
    let crafted = "ada;Domain=example.com";
    users.allow(crafted, LOOK);
    for (token, status) in [("bob", 403), ("eve", 401), (crafted, 400), ("ada\r\nLocation: /", 400), (" ", 400)] {
        let answer = log_in(token).to(&routes).await;
        assert_eq!((answer.status, cookie(&answer)), (status, None), "{token}");
    }
    let form = log_in("ada").header("content-type", "text/plain");
    assert_eq!(form.to(&routes).await.status, 415, "a form of another site logs nobody in");
}

#[tokio::test]
async fn a_verdict_spares_the_hub_for_a_while_and_then_counts_no_more() {
    let (users, login, routes) = page(true).await;
    let both = async || [look(&routes, "ada").await.status, look(&routes, "bob").await.status];
    assert_eq!(both().await, [200, 403]);
    users.delete("ada");
    users.allow("bob", LOOK);
    users.take_questions();
    assert_eq!((both().await, users.take_questions()), ([200, 403], 0));
    let_verdicts_expire(&login);
    assert_eq!(both().await, [401, 200]);
    users.break_down();
    let_verdicts_expire(&login);
    assert_eq!(both().await, [502, 502], "an outage lets nobody in, and calls no token wrong");
}

#[tokio::test]
async fn a_flood_of_tokens_neither_fills_the_memory_nor_locks_people_out() {
    let (_, login, routes) = page(true).await;
    let refused = (Instant::now(), Verdict::Refused(StatusCode::UNAUTHORIZED, String::new()));
    login.known().extend((0..MAX_KNOWN).map(|number| (number.to_string(), refused.clone())));
    assert_eq!(look(&routes, "ada").await.status, 200);
    assert!(login.known().len() <= MAX_KNOWN);
    let_verdicts_expire(&login);
    assert_eq!(look(&routes, "ada").await.status, 200);
    assert_eq!(login.known().len(), 1);
}

#[tokio::test]
async fn an_open_page_ends_with_its_token_or_its_right_and_not_with_an_outage() {
    let (users, login, _) = page(true).await;
    let session = Session { login: login.clone(), token: "ada".to_owned(), sight: Sight::All };
    let lasts = async || {
        let_verdicts_expire(&login);
        session.lasts().await
    };
    assert!(lasts().await);
    users.allow("ada", "watch clusterscoperollouts");
    assert!(!lasts().await);
    users.delete("ada");
    assert!(!lasts().await);
    users.break_down();
    assert!(lasts().await);
}
