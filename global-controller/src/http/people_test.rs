//! The routes of people: which of them are open, and what they tell of decisions, runs and payloads.

use std::sync::Arc;

use axum::Router;
use crds::{DecisionRecord, Payload, Revision, RunOutcome};
use federated_store::Op;
use rollout_core::{PastRun, RolloutState};
use serde_json::{Value, json};

use super::login::Login;
use super::people::router;
use super::test_calls::{Call, rollout};
use super::test_users::Users;
use crate::board::Board;
use crate::records::put;
use crate::remote::Secrets;
use crate::test_objects::set;
use crate::test_replica::Replica;
use crate::{clock, keys, past};

/// The paths whose answers are read from the store itself.
const OF_STORE: [&str; 5] = ["decisions", "decisions/replay?rollout=r", "runs", "runs/u/1", "rollouts/r/payloads/7a"];

/// The way by which people come to the page.
#[derive(Clone, Copy, PartialEq)]
enum Entrance {
    Login,
    PortForward,
}

/// The page of a hub with rollout "r".
async fn page(entrance: Entrance, records: Vec<Op>) -> (Replica, Router) {
    let replica = Replica::with(records).await;
    replica.show(rollout());
    let board = Board::new(Arc::clone(&replica.pictures), replica.store.leadership(), "fleet".to_owned());
    let login = Login::new(
        Users::serve(&[("una", "get clusterscoperollouts mine"), ("ada", "get clusterscoperollouts")]).await.1,
        entrance == Entrance::Login,
    );
    let routes = router(&replica.world, board, Secrets::none(), login, entrance == Entrance::PortForward);
    (replica, routes)
}

fn api(path: &str) -> Call {
    Call::get(&format!("/api/v1/{path}")).header("host", "localhost:8080")
}

fn decision(uid: &str, number: u64, at: u64) -> Op {
    let record = json!({"number": number, "at": at, "by": "c", "term": 1, "rollout": "r", "run": 1, "commands": [], "events": []});
    put(keys::decision(uid, number), &record).unwrap()
}

/// The record of a run that has ended; the rollout's name is its uid, too.
fn ended(name: &str, number: i64) -> Op {
    let before = RolloutState::new(name, name);
    let mut after = before.clone();
    let at = clock::now_millis() - 3_600_000 + number * 60_000;
    after.header.decided_at = at;
    after.history.runs.push(PastRun {
        number,
        revision: Revision("7a".to_owned()),
        generation: 1,
        started_at: at,
        finished_at: Some(at),
        outcome: Some(RunOutcome::RolledBack),
        reason: String::new(),
    });
    past::ended(&before, &after).unwrap().unwrap()
}

/// The numbers in one field of each item of a list.
fn column(list: &Value, field: &str) -> Vec<u64> {
    list.as_array().unwrap().iter().map(|item| item[field].as_u64().unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_about_the_fleet_is_told_and_no_body_is_read_before_the_login() {
    let (replica, routes) = page(Entrance::Login, Vec::new()).await;
    let others = ["rollouts", "clusters", "events", "rollouts/r/history", "rollouts/r/rights", "runs/u/app.js"];
    for path in OF_STORE.into_iter().chain(others) {
        assert_eq!(api(path).to(&routes).await.status, 401, "{path}");
    }
    for path in ["/api/v1/plan", "/api/v1/press"] {
        Call::endless(path).to(&routes).await.says(401, "log in first");
    }
    for path in ["/", "/app.js", "/api/v1/me", "/api/v1/leader"] {
        assert_eq!(Call::get(path).header("host", "rollouts.example.com").to(&routes).await.status, 200, "{path}");
    }
    Call::endless("/api/v1/alerts").bearer("not the hub's").to(&routes).await.says(403, "alerts.webhook");
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_page_without_a_login_answers_to_no_other_name_than_localhost() {
    let (replica, routes) = page(Entrance::PortForward, Vec::new()).await;
    assert_eq!(api("rollouts").to(&routes).await.status, 200);
    for call in [Call::get("/"), api("rollouts"), api("events"), Call::endless("/api/v1/plan")] {
        call.header("host", "evil.example:8080").to(&routes).await.says(421, "localhost alone");
    }
    assert!(replica.metrics.encode().unwrap().contains("{listener=\"people\",status=\"421\"} 4"));
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_latest_decisions_are_told_by_time_and_a_damaged_one_hides_no_other() {
    let damaged = put(keys::decision("u", 2), &"damaged").unwrap();
    let records = vec![decision("u", 1, 10), damaged, decision("u", 3, 30), decision("u2", 1, 20)];
    let (replica, routes) = page(Entrance::PortForward, records).await;
    for (query, times) in
        [("", vec![10, 20, 30]), ("?limit=2", vec![20, 30]), ("?limit=0", vec![30]), ("?rollout=r", vec![10, 30])]
    {
        assert_eq!(column(&api(&format!("decisions{query}")).to(&routes).await.json(), "at"), times, "{query}");
    }
    api("decisions?rollout=typo").to(&routes).await.says(404, "no rollout 'typo'");
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_decisions_of_a_rollout_go_on_in_the_journal_by_their_numbers_whatever_the_clocks_said() {
    let now = u64::try_from(clock::now_millis()).unwrap();
    let older = (1..=3).map(|number| {
        let record = DecisionRecord { number, run: 1, at: clock::now_millis(), ..DecisionRecord::default() };
        past::decided("u", &record).unwrap()
    });
    let records = older.chain([decision("u", 4, now + 9), decision("u", 5, now + 1)]);
    let (replica, routes) = page(Entrance::PortForward, records.collect()).await;
    let pages =
        [("limit=1", vec![5]), ("limit=2&before=5", vec![3, 4]), ("before=3", vec![1, 2]), ("before=1", vec![])];
    for (query, numbers) in pages {
        let told = api(&format!("decisions?rollout=r&{query}")).to(&routes).await.json();
        assert_eq!(column(&told, "number"), numbers, "{query}");
    }
    api("decisions?before=3").to(&routes).await.says(422, "name one");
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_person_is_told_the_past_of_the_rollouts_that_they_may_get_and_of_no_other() {
    let records = vec![ended("mine", 1), ended("theirs", 2), ended("of-a-namespaced-role", 3)];
    let (replica, routes) = page(Entrance::Login, records).await;
    let ask = async |user: &str, path: &str| api(path).bearer(user).to(&routes).await;
    assert_eq!(column(&ask("ada", "runs").await.json()["runs"], "run"), [3, 2, 1], "who may get all needs no list");
    assert_eq!(column(&ask("una", "runs").await.json()["runs"], "run"), [1]);
    assert_eq!(ask("una", "runs?rollout=theirs").await.json()["runs"], json!([]));
    assert_eq!(ask("una", "runs/mine/1").await.status, 200);
    ask("una", "runs/theirs/2").await.says(404, "nobody knows run 2");
    for path in ["decisions", "decisions/replay?rollout=r", "rollouts/r/history", "rollouts/r/payloads/7a"] {
        ask("una", path).await.says(403, "rollouts that you may not see");
    }
    Call::endless("/api/v1/plan").bearer("una").to(&routes).await.says(403, "rollouts that you may not see");
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn decisions_to_replay_come_in_pages_without_a_gap_or_a_repetition() {
    let records = (1..=60).map(|number| decision("u", number, 0)).chain([decision("u2", 61, 0)]);
    let (replica, routes) = page(Entrance::PortForward, records.collect()).await;
    for (query, numbers, more) in [("", 1..=50, true), ("&after=50", 51..=60, false)] {
        let told = api(&format!("decisions/replay?rollout=r{query}")).to(&routes).await.json();
        assert_eq!(column(&told["decisions"], "number"), numbers.collect::<Vec<u64>>());
        assert_eq!(told["more"], more);
    }
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_runs_of_a_rollout_that_is_gone_are_still_told_page_by_page() {
    let (replica, routes) =
        page(Entrance::PortForward, vec![ended("gone", 1), ended("gone-2", 2), ended("gone", 3)]).await;
    let first = api("runs?rollout=gone&limit=0").to(&routes).await.json();
    let rest = api(&format!("runs?rollout=gone&before={}", first["next"].as_str().unwrap())).to(&routes).await.json();
    assert_eq!([column(&first["runs"], "run"), column(&rest["runs"], "run")], [[3], [1]]);
    assert_eq!(api("runs/gone/3").to(&routes).await.json()["outcome"], "RolledBack");
    api("runs/gone/2").to(&routes).await.says(404, "nobody knows run 2");
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollout_that_is_created_again_offers_no_payload_of_its_namesake_for_an_undo() {
    let payload = Payload::of(&serde_json::from_value(rollout()["spec"].clone()).unwrap()).unwrap();
    let record = put(keys::payload("u", &Revision("7a".to_owned())), &payload).unwrap();
    let (replica, routes) = page(Entrance::PortForward, vec![record]).await;
    assert_eq!(api("rollouts/r/payloads/7a").to(&routes).await.json(), json!(payload));
    replica.show(set(rollout(), "metadata.uid", "again"));
    api("rollouts/r/payloads/7a").to(&routes).await.says(404, "nobody knows the payload");
    let history = api("rollouts/r/history").to(&routes).await.json();
    assert_eq!((&history["uid"], &history["runs"]), (&json!("again"), &json!([])));
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_can_not_be_read_is_not_told_as_an_empty_past() {
    let (replica, routes) = page(Entrance::PortForward, Vec::new()).await;
    replica.close().await;
    for path in OF_STORE {
        assert_eq!(api(path).to(&routes).await.status, 503, "{path}");
    }
}
