//! Tests of the dashboard API: access control, decisions, runs and payloads.

use std::sync::Arc;

use axum::Router;
use crds::{DecisionRecord, Payload, Revision, RunOutcome};
use futures::FutureExt as _;
use rollout_core::{RolloutState, RunHistoryEntry, RunNumber, TimeDelta};
use serde_json::{Value, json};
use store::Op;

use super::{BODY_LIMITS, MAX_CONCURRENT_QUERIES, router};
use crate::common::records::put;
use crate::common::{clock, keys};
use crate::config::DashboardAccess;
use crate::server::view::DashboardView;
use crate::status::history;
use crate::testing::objects::set;
use crate::testing::replica::TestReplica;
use crate::testing::requests::{TestRequest, rollout};
use crate::testing::users::FakeUsers;

/// Paths that read directly from the store.
const STORE_PATHS: [&str; 4] = ["decisions", "runs", "runs/u/1", "rollouts/r/payloads/7a"];

/// How users reach the dashboard.
#[derive(Clone, Copy, PartialEq)]
enum AccessMode {
    Login,
    PortForward,
    /// Through a proxy that presents this secret.
    Proxy(&'static str),
}

/// Starts the dashboard routes on a hub with rollout "r".
async fn setup(mode: AccessMode, records: Vec<Op>) -> (TestReplica, Router) {
    let replica = TestReplica::with_records(records).await;
    replica.add_rollout(rollout());
    let view = DashboardView::new(Arc::clone(&replica.caches), replica.store.leadership(), "fleet".to_owned());
    let (_, hub_config) = FakeUsers::serve(&[
        ("una", "get clusterscoperollouts mine, get namespaces shop"),
        ("ada", "get clusterscoperollouts, get namespaces"),
        ("shop", "list clusterscoperollouts, deploy namespaces shop"),
        ("pay", "list clusterscoperollouts, deploy namespaces pay"),
        ("approver", "list clusterscoperollouts, approve namespaces shop"),
        ("reader", "list clusterscoperollouts"),
    ])
    .await;
    let access = match mode {
        AccessMode::Login => DashboardAccess::Token,
        AccessMode::PortForward => DashboardAccess::Loopback,
        AccessMode::Proxy(secret) => DashboardAccess::Proxy(replica.write_file("proxy", &format!("{secret}\n"))),
    };
    let routes = router(&replica.context, &mtls::Identity::empty(), view, hub_config, access);
    (replica, routes)
}

fn api_request(path: &str) -> TestRequest {
    TestRequest::get(&format!("/api/v1/{path}")).header("host", "localhost:8080")
}

fn decision(uid: &str, number: u64, at: u64) -> Op {
    let record = json!({"number": number, "at": at, "by": "c", "term": 1, "rollout": "r", "run": 1, "commands": [], "events": []});
    put(keys::decision(uid, number), &record).unwrap()
}

/// Returns the journal record of a finished run. The rollout's UID equals its name.
fn finished_run(name: &str, number: i64) -> Op {
    finished_run_in("shop", name, number)
}

fn finished_run_in(namespace: &str, name: &str, number: i64) -> Op {
    let before = RolloutState::new(&name.into(), name);
    let mut after = before.clone();
    let at = clock::now() - TimeDelta::from_hours(1) + TimeDelta::from_mins(number);
    after.header.decided_at = at;
    let spec = set(rollout(), "spec.workload.namespace", namespace)["spec"].take();
    after
        .history
        .payloads
        .insert(Revision("7a".into()), Payload::from_spec(&serde_json::from_value(spec).unwrap()).unwrap());
    after.history.runs.push(RunHistoryEntry {
        number: RunNumber::new(number),
        revision: Revision("7a".into()),
        generation: 1,
        started_at: at,
        finished_at: Some(at),
        outcome: Some(RunOutcome::RolledBack),
        reason: String::new(),
        expedited_by: None,
        authors: rollout_core::RunAuthors::default(),
        strategy: None,
        facts: None,
    });
    history::record_finished_runs(&before, &after).unwrap().unwrap()
}

/// Returns the numeric `field` of each list item.
fn field_values(list: &Value, field: &str) -> Vec<u64> {
    list.as_array().unwrap().iter().map(|item| item[field].as_u64().unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn team_sees_and_plans_only_the_rollouts_of_its_namespaces() {
    // The finished run belongs to a deleted rollout of the same name.
    let header = crate::common::records::HeaderRecord::of(&RolloutState::new(&"r".into(), "u"));
    let records = vec![finished_run_in("pay", "r", 1), put(keys::header("u"), &header).unwrap()];
    let (replica, routes) = setup(AccessMode::Login, records).await;
    let client = axum::extract::ConnectInfo("10.0.0.7:5".parse::<std::net::SocketAddr>().unwrap());
    let routes = routes.layer(axum::Extension(client));
    let mut with_foreign_uid = rollout();
    with_foreign_uid["spec"]["workload"]["namespace"] = json!("pay");
    for (user, history, own_plan) in
        [("shop", 200, 200), ("approver", 200, 403), ("pay", 403, 403), ("reader", 403, 403)]
    {
        assert_eq!(api_request("rollouts/r/history").bearer(user).send(&routes).await.status, history, "{user}");
        for (object, status) in [(rollout(), own_plan), (with_foreign_uid.clone(), 403)] {
            let request = TestRequest::post("/api/v1/plan", &json!({"rollout": object})).bearer(user);
            assert_eq!(request.send(&routes).await.status, status, "{user} {object}");
        }
    }
    for (user, runs, status) in [("ada", 1, 200), ("shop", 0, 404)] {
        let list = api_request("runs?rollout=r").bearer(user).send(&routes).await.json();
        assert_eq!(list["runs"].as_array().unwrap().len(), runs, "{user}");
        assert_eq!(api_request("runs/r/1").bearer(user).send(&routes).await.status, status, "{user}");
    }
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_101_report_has_only_the_releases_that_the_user_may_read() {
    // Both rollouts have been deleted.
    let records = vec![finished_run_in("pay", "billing", 1), finished_run_in("shop", "cart", 2)];
    let (replica, routes) = setup(AccessMode::Login, records).await;
    let client = axum::extract::ConnectInfo("10.0.0.7:5".parse::<std::net::SocketAddr>().unwrap());
    let routes = routes.layer(axum::Extension(client));
    for (user, query, expected) in [
        ("ada", "", vec!["billing", "cart"]),
        ("ada", "by=namespace&rollout=cart", vec!["shop"]),
        ("ada", "sinceSeconds=60", vec![]),
        ("shop", "", vec!["cart"]),
        ("shop", "namespace=pay", vec![]),
        ("una", "", vec![]),
    ] {
        let report = api_request(&format!("report?{query}")).bearer(user).send(&routes).await.json();
        let rows = report["rows"].as_array().unwrap();
        let names: Vec<&str> = rows.iter().map(|row| row["name"].as_str().unwrap()).collect();
        assert_eq!(names, expected, "{user} {query}");
        assert_eq!(report["total"]["releases"], expected.len(), "{user} {query}");
    }
    for query in ["by=a%20b", "selector=%3D", "sinceSeconds=-1", "other=1"] {
        assert_eq!(api_request(&format!("report?{query}")).bearer("ada").send(&routes).await.status, 400, "{query}");
    }
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unfinished_reports_do_not_block_the_history() {
    let (replica, routes) = setup(AccessMode::PortForward, Vec::new()).await;
    let mut reports = Vec::new();
    for _ in 0..MAX_CONCURRENT_QUERIES {
        // A report that is polled only once keeps its permit while it waits for the store.
        let mut report = Box::pin(tokio::task::unconstrained(api_request("report").send(&routes)));
        report.as_mut().now_or_never();
        reports.push(report);
    }
    assert_eq!(api_request("runs").send(&routes).await.status, 200);
    drop(reports);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_data_is_served_and_no_body_is_read_before_login() {
    let (replica, routes) = setup(AccessMode::Login, Vec::new()).await;
    let others = [
        "rollouts",
        "clusters",
        "clusters/m1",
        "matrix",
        "rollouts/r",
        "rollouts/r/history",
        "rollouts/r/permissions",
        "runs/u/app.js",
    ];
    for path in STORE_PATHS.into_iter().chain(others) {
        assert_eq!(api_request(path).send(&routes).await.status, 401, "{path}");
    }
    for path in ["/api/v1/plan", "/api/v1/actions"] {
        TestRequest::stalled_post(path).send(&routes).await.assert_contains(401, "login required");
    }
    for path in ["/", "/app.js", "/api/v1/me", "/api/v1/leader"] {
        assert_eq!(
            TestRequest::get(path).header("host", "rollouts.example.com").send(&routes).await.status,
            200,
            "{path}"
        );
    }
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replica_that_is_loading_serves_no_data_and_denies_no_team() {
    let (replica, routes) = setup(AccessMode::Login, Vec::new()).await;
    let cached =
        ["rollouts", "rollouts?watch=true", "rollouts/r", "rollouts/r/history", "clusters", "images", "health"];
    let assert_loading = async |subject: &str| {
        for path in cached.into_iter().chain(STORE_PATHS) {
            let user = if path == "health" { "ada" } else { "shop" };
            api_request(path).bearer(user).send(&routes).await.assert_contains(503, subject);
        }
        for path in ["/", "/api/v1/me", "/api/v1/leader"] {
            assert_eq!(TestRequest::get(path).send(&routes).await.status, 200, "{path}");
        }
    };
    replica.caches.hub.update(|hub| {
        *hub = crate::cache::hub::HubCache::default();
        Vec::new()
    });
    assert_loading("loading the objects of the hub").await;
    replica.add_rollout(rollout());
    assert_eq!(api_request("rollouts").bearer("shop").send(&routes).await.json()["total"], 1);
    replica.caches.mirror.release_for_reload();
    assert_loading("loading the store").await;
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn request_that_bypasses_the_proxy_gets_nothing() {
    const HEADER: &str = "x-rollout-proxy-secret";
    const SECRET: &str = "0123456789abcdef0123456789abcdef";
    let (replica, routes) = setup(AccessMode::Proxy(SECRET), Vec::new()).await;
    for path in ["/", "/api/v1/leader", "/api/v1/runs", "/api/v1/login", "/api/v1/plan", "/unknown"] {
        let get = || TestRequest::get(path).header("host", "localhost");
        let guesses = ["", &SECRET[1..], &SECRET.replace('f', "e")].map(|guess| get().header(HEADER, guess));
        for request in [get(), get().bearer("ada"), TestRequest::stalled_post(path)].into_iter().chain(guesses) {
            request.send(&routes).await.assert_contains(403, HEADER);
        }
    }
    let proxied = |path| api_request(path).header(HEADER, SECRET);
    assert_eq!(proxied("runs").send(&routes).await.status, 200);
    assert_eq!(proxied("me").bearer("ada").send(&routes).await.json()["user"], "ada");
    replica.close().await;

    for weak_secret in ["", "short"] {
        let (replica, routes) = setup(AccessMode::Proxy(weak_secret), Vec::new()).await;
        assert_eq!(api_request("runs").header(HEADER, weak_secret).send(&routes).await.status, 503);
        replica.close().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn login_and_abort_complete_while_other_bodies_are_stalled() {
    let (replica, routes) = setup(AccessMode::Login, Vec::new()).await;
    let login = |token: &str| TestRequest::post("/api/v1/login", &json!({"token": token}));
    assert_eq!(login("ada").send(&routes).await.status, 204);
    let large_plan = || {
        let start = futures::stream::iter([Ok::<_, std::io::Error>(vec![b' '; BODY_LIMITS.small_bytes + 1])]);
        let body = axum::body::Body::from_stream(futures::StreamExt::chain(start, futures::stream::pending()));
        TestRequest(TestRequest::stalled_post("/api/v1/plan").bearer("ada").0.map(|_| body))
    };
    let requests =
        (0..=BODY_LIMITS.max_large_bodies).flat_map(|_| [TestRequest::stalled_post("/api/v1/login"), large_plan()]);
    let mut stalled: Vec<_> = requests.map(|request| Box::pin(request.send(&routes))).collect();
    let mut all_are_open = || stalled.iter_mut().all(|request| futures::FutureExt::now_or_never(request).is_none());
    assert!(all_are_open());
    assert_eq!(login("ada").send(&routes).await.status, 204);
    let abort = json!({"rollout": "r", "button": "Abort", "run": 1, "step": 1});
    let abort = TestRequest::post("/api/v1/actions", &abort).bearer("ada").send(&routes).await;
    abort.assert_contains(403, "x-rollout-page");
    assert_eq!(login(&"a".repeat(mtls::BodyLimits::ANONYMOUS.max_bytes)).send(&routes).await.status, 413);
    assert!(all_are_open());
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_bodies_delay_only_their_own_user() {
    let (replica, routes) = setup(AccessMode::Login, Vec::new()).await;
    let action = |user: &str, reason_bytes: usize| {
        let body = json!({"rollout": "r", "button": "Abort", "run": 1, "step": 1, "reason": "x".repeat(reason_bytes)});
        TestRequest::post("/api/v1/actions", &body).bearer(user)
    };
    action("ada", 0).send(&routes).await.assert_contains(403, "x-rollout-page");
    let stalled_action = || {
        let start = futures::stream::iter([Ok::<_, std::io::Error>(vec![b' '; BODY_LIMITS.small_bytes + 1])]);
        let body = axum::body::Body::from_stream(futures::StreamExt::chain(start, futures::stream::pending()));
        TestRequest(action("ada", 0).0.map(|_| body))
    };
    let requests = (0..BODY_LIMITS.max_large_bodies).map(|_| stalled_action()).chain([action("ada", 0)]);
    let mut stalled: Vec<_> =
        requests.map(|request| Box::pin(tokio::task::unconstrained(request.send(&routes)))).collect();
    assert!(stalled.iter_mut().all(|request| futures::FutureExt::now_or_never(request).is_none()));
    action("una", BODY_LIMITS.small_bytes).send(&routes).await.assert_contains(403, "x-rollout-page");
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dashboard_without_login_only_accepts_localhost() {
    let (replica, routes) = setup(AccessMode::PortForward, Vec::new()).await;
    assert_eq!(api_request("rollouts").send(&routes).await.status, 200);
    for call in [
        TestRequest::get("/"),
        api_request("rollouts"),
        api_request("rollouts?watch=true"),
        TestRequest::stalled_post("/api/v1/plan"),
    ] {
        call.header("host", "evil.example:8080").send(&routes).await.assert_contains(421, "only served on localhost");
    }
    assert!(replica.metrics.encode().unwrap().contains("{listener=\"dashboard\",status=\"421\"} 4"));
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn latest_decisions_are_sorted_by_time_and_skip_corrupt_records() {
    let damaged = put(keys::decision("u", 2), &"damaged").unwrap();
    let records = vec![decision("u", 1, 10), damaged, decision("u", 3, 30), decision("u2", 1, 20)];
    let (replica, routes) = setup(AccessMode::PortForward, records).await;
    for (query, times) in
        [("", vec![10, 20, 30]), ("?limit=2", vec![20, 30]), ("?limit=0", vec![30]), ("?rollout=r", vec![10, 30])]
    {
        assert_eq!(
            field_values(&api_request(&format!("decisions{query}")).send(&routes).await.json(), "at"),
            times,
            "{query}"
        );
    }
    api_request("decisions?rollout=typo").send(&routes).await.assert_contains(404, "rollout 'typo' not found");
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn decisions_page_into_the_journal_by_number_despite_clock_skew() {
    let now = u64::try_from(clock::now().as_millis()).unwrap();
    let older = (1..=3).flat_map(|number| {
        let record = DecisionRecord { number, run: 1, at: clock::now().as_millis(), ..DecisionRecord::default() };
        history::record_decision("u", &record).unwrap()
    });
    let records = older.chain([decision("u", 4, now + 9), decision("u", 5, now + 1)]);
    let (replica, routes) = setup(AccessMode::PortForward, records.collect()).await;
    let pages =
        [("limit=1", vec![5]), ("limit=2&before=5", vec![3, 4]), ("before=3", vec![1, 2]), ("before=1", vec![])];
    for (query, numbers) in pages {
        let body = api_request(&format!("decisions?rollout=r&{query}")).send(&routes).await.json();
        assert_eq!(field_values(&body, "number"), numbers, "{query}");
    }
    api_request("decisions?before=3").send(&routes).await.assert_contains(422, "before requires rollout");
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn user_sees_only_the_history_of_permitted_rollouts() {
    let mut records = vec![finished_run("mine", 1), finished_run("theirs", 2), finished_run("of-a-namespaced-role", 3)];
    records.push(finished_run_in("pay", "mine", 4));
    let (replica, routes) = setup(AccessMode::Login, records).await;
    let get_as = async |user: &str, path: &str| api_request(path).bearer(user).send(&routes).await;
    assert_eq!(
        field_values(&get_as("ada", "runs").await.json()["runs"], "run"),
        [4, 3, 2, 1],
        "get on all rollouts is enough without list"
    );
    assert_eq!(field_values(&get_as("una", "runs").await.json()["runs"], "run"), [1]);
    assert_eq!(get_as("una", "runs?rollout=theirs").await.json()["runs"], json!([]));
    assert_eq!(get_as("una", "runs/mine/1").await.status, 200);
    get_as("una", "runs/theirs/2").await.assert_contains(404, "run 2 of rollout theirs not found");
    assert_eq!(get_as("una", "runs/mine/4").await.status, 404, "that revision is in another namespace");
    for path in ["decisions", "rollouts/r/history", "rollouts/r/payloads/7a"] {
        get_as("una", path).await.assert_contains(403, "cannot view the requested rollouts");
    }
    let routes =
        routes.layer(axum::Extension(axum::extract::ConnectInfo(std::net::SocketAddr::from(([10, 0, 0, 7], 5)))));
    let plan = TestRequest::post("/api/v1/plan", &json!({"rollout": rollout()})).bearer("una");
    plan.send(&routes).await.assert_contains(403, "requires the deploy verb");
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn runs_of_a_deleted_rollout_are_still_listed_in_pages() {
    let (replica, routes) = setup(
        AccessMode::PortForward,
        vec![finished_run("gone", 1), finished_run("gone-2", 2), finished_run("gone", 3)],
    )
    .await;
    let first = api_request("runs?rollout=gone&limit=0").send(&routes).await.json();
    let rest = api_request(&format!("runs?rollout=gone&before={}", first["next"].as_str().unwrap()))
        .send(&routes)
        .await
        .json();
    assert_eq!([field_values(&first["runs"], "run"), field_values(&rest["runs"], "run")], [[3], [1]]);
    assert_eq!(api_request("runs/gone/3").send(&routes).await.json()["outcome"], "RolledBack");
    api_request("runs/gone/2").send(&routes).await.assert_contains(404, "run 2 of rollout gone not found");
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn recreated_rollout_does_not_serve_its_predecessors_payloads() {
    let payload = Payload::from_spec(&serde_json::from_value(rollout()["spec"].clone()).unwrap()).unwrap();
    let record = put(keys::payload("u", &Revision("7a".into())), &payload).unwrap();
    let (replica, routes) = setup(AccessMode::PortForward, vec![record]).await;
    assert_eq!(api_request("rollouts/r/payloads/7a").send(&routes).await.json(), json!(payload));
    replica.add_rollout(set(rollout(), "metadata.uid", "again"));
    api_request("rollouts/r/payloads/7a").send(&routes).await.assert_contains(404, "payload of revision 7a not found");
    let history = api_request("rollouts/r/history").send(&routes).await.json();
    assert_eq!((&history["uid"], &history["runs"]), (&json!("again"), &json!([])));
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn store_read_error_is_not_reported_as_empty_history() {
    let (replica, routes) = setup(AccessMode::PortForward, Vec::new()).await;
    replica.close().await;
    for path in STORE_PATHS {
        assert_eq!(api_request(path).send(&routes).await.status, 503, "{path}");
    }
}

/// Returns the journal record of a report from "m1" after `count` changes, none of which the hub had recorded.
fn reported_changes(replica: &TestReplica, rollout: &str, count: usize) -> Op {
    let spec = json!({
        "member": "m1", "rollout": {"name": rollout, "uid": rollout, "run": 1}, "revision": "7a", "intent": "Apply",
        "fence": {"epoch": 1, "generation": 1}, "deadlineSeconds": 60,
    });
    let (spec, mut log) = (serde_json::from_value(spec).unwrap(), crds::ChangeLog::default());
    for _ in 0..count {
        log.push(&spec, crds::ChangeKind::DriftRepair, "", 1);
    }
    let (report, mirror) = (crds::Report::new(&spec, crds::RolloutAssignmentStatus::default()), &replica.caches.mirror);
    assert_eq!(history::changes::build_record(mirror, &report, &log, log.version()).unwrap(), None);
    let (key, value) = history::changes::build_record(mirror, &report, &log, 0).unwrap().unwrap();
    // The store has no such rollout, so the record lacks the scopes of its revision.
    let scoped = String::from_utf8_lossy(&value).replace(r#""kind":"#, r#""scopes":{"namespaces":["shop"]},"kind":"#);
    Op::Put { key, value: scoped.into() }
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_78_changes_are_filtered_by_tenant_and_name_their_gaps() {
    let (replica, routes) = setup(AccessMode::Login, Vec::new()).await;
    let get_as =
        async |user, query: &str| api_request(&format!("clusters/m1/changes?{query}")).bearer(user).send(&routes).await;
    let check = async |user, query: &str, count: usize, gap: &str, has_gap: bool| {
        let list: crds::ClusterChanges = serde_json::from_value(get_as(user, query).await.json()).unwrap();
        assert_eq!((list.changes.len(), list.gaps.iter().any(|one| one.reason == gap)), (count, has_gap), "{list:?}");
    };
    replica.write(vec![reported_changes(&replica, "theirs", 6)]).await;
    get_as("una", "").await.assert_contains(404, "not found");
    replica.write(vec![reported_changes(&replica, "mine", 1)]).await;
    check("una", "", 1, "Restricted", true).await;
    check("una", "", 1, "LogOverflow", false).await;
    check("ada", "", 6, "LogOverflow", true).await;
    check("ada", "limit=6", 6, "Limit", false).await;
    check("ada", "limit=5", 5, "Limit", true).await;
    replica
        .put("journal-ends/brief", &json!({"untilMillis": clock::now().as_millis() - 3_600_000, "reason": "bytes"}))
        .await;
    check("ada", "", 6, "Retention", true).await;
    check("ada", "sinceSeconds=1800", 6, "Retention", false).await;
    replica.close().await;
}
