//! Tests of rollout previews and of access to their queries.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::ConnectInfo;
use axum::{Extension, Router};
use crds::{MemberCluster, MemberClusterSpec};
use serde_json::{Value, json};

use super::{PlanOptions, Planner, build_plan, preview_rollout, route};
use crate::config::Settings;
use crate::server::auth::login::hub_client_with_token;
use crate::testing::environment::{caches, member_names};
use crate::testing::objects::{nested_maps, set};
use crate::testing::replica::TestReplica;
use crate::testing::requests::{TestRequest, TestResponse, rollout};
use crate::testing::users::FakeUsers;

/// The socket address and `Host` header of a client.
#[derive(Clone, Copy)]
struct TestClient {
    address: &'static str,
    host: &'static str,
}

const LOCAL_CLIENT: TestClient = TestClient { address: "127.0.0.1:5", host: "localhost" };

async fn post_plan(replica: &TestReplica, TestClient { address, host }: TestClient, body: &Value) -> TestResponse {
    let client = ConnectInfo(address.parse::<SocketAddr>().unwrap());
    let planner = route(replica);
    let routes = Router::new().route("/", planner).layer(Extension(client)).layer(Extension(super::Visibility::All));
    TestRequest::post("/", body).header("host", host).header("x-forwarded-for", "127.0.0.1").send(&routes).await
}

fn request_with_pause() -> Value {
    let steps = json!([{"setWeight": 50, "pause": 300}]);
    json!({"rollout": set(rollout(), "spec.rolloutStrategy.canary.steps", steps)})
}

#[tokio::test(flavor = "multi_thread")]
async fn plan_includes_supplied_members_without_storing_them() {
    let replica = TestReplica::with_records(Vec::new()).await;
    let before = replica.key_revisions().await;
    let rollout = set(rollout(), "spec.targetClusters", json!(["new", "m1"]));
    let body = json!({"rollout": rollout, "members": [MemberCluster::new("new", MemberClusterSpec::default())]});
    let plan = post_plan(&replica, LOCAL_CLIENT, &body).await.json();
    assert_eq!([&plan["steps"][0]["adds"], &plan["steps"][1]["adds"]], [&json!(["new"]), &json!(["m1"])], "{plan}");
    assert!(!replica.caches.member_facts().contains_key("new"));
    assert!(replica.caches.rollout_uids().is_empty());
    assert_eq!(replica.key_revisions().await, before);
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_request_is_rejected_with_a_reason() {
    let replica = TestReplica::with_records(Vec::new()).await;
    for (path, value, expected) in [
        ("rollout.spec.rolloutStrategy.canary.steps", json!([{"setWeight": 101}]), "setWeight"),
        ("rollout.spec.targetClusters", json!(7), "targetClusters"),
        ("rollout.metadata.deletionTimestamp", json!("2026-01-01T00:00:00Z"), "being deleted"),
        ("rollout.spec.manifests", json!([{"x": nested_maps(700)}]), "KiB of memory when parsed"),
        ("rollout.metadata.managedFields", json!([{"fieldsV1": nested_maps(1_000)}]), "request body"),
        ("unknown", json!(60), "unknown field"),
    ] {
        post_plan(&replica, LOCAL_CLIENT, &set(json!({"rollout": rollout()}), path, value))
            .await
            .assert_contains(422, expected);
    }
    replica.close().await;
}

#[test]
fn plan_is_unavailable_until_the_store_mirror_syncs() {
    let result = preview_rollout(
        &caches(&member_names(2)),
        serde_json::from_value(json!({"rollout": rollout()})).unwrap(),
        None,
    );
    assert_eq!(result.err().map(|(status, _)| status.as_u16()), Some(503));
}

#[tokio::test(flavor = "multi_thread")]
async fn only_local_clients_can_run_a_preflight() {
    let replica = TestReplica::with_records(Vec::new()).await;
    let mut settings = Settings::default();
    Arc::make_mut(&mut settings.gates).sources = vec!["central".to_owned()];
    replica.set_settings(settings);
    for client in [
        TestClient { address: "10.0.0.7:5", host: "localhost" },
        TestClient { address: "127.0.0.1:5", host: "rollouts.example.com" },
    ] {
        post_plan(&replica, client, &request_with_pause())
            .await
            .assert_contains(200, "runs them only for a port-forward");
    }
    for client in [LOCAL_CLIENT, TestClient { address: "[::ffff:127.0.0.1]:5", host: "localhost" }] {
        // The source has no client, so a query that runs is rejected.
        post_plan(&replica, client, &request_with_pause()).await.assert_contains(200, "QueryRejected");
    }
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_46_preflight_of_a_restricted_source_requires_deploy_in_its_namespaces() {
    let replica = TestReplica::with_records(Vec::new()).await;
    let mut settings = Settings::default();
    let gates = Arc::make_mut(&mut settings.gates);
    gates.sources = vec!["payments".to_owned()];
    gates.namespaces.insert("payments".to_owned(), ["pay".to_owned()].into());
    replica.set_settings(settings);
    let (_, config) = FakeUsers::serve(&[("ada", "deploy namespaces pay"), ("eve", "deploy namespaces shop")]).await;
    let planner = Planner::new(&replica);
    for (is_local, user, namespace, refusal) in [
        (true, Some("eve"), "pay", Some("querying it requires the deploy verb")),
        (true, Some("eve"), "shop", Some("cannot use it")),
        (true, None, "pay", Some("querying it requires a login")),
        (false, Some("ada"), "pay", Some("runs them only for a port-forward")),
        (true, Some("ada"), "pay", None),
    ] {
        let hub = user.map(|user| hub_client_with_token(&config, user).unwrap());
        let body = set(request_with_pause(), "rollout.spec.workload.namespace", namespace);
        // The rest of the plan is returned even if the queries are refused.
        let plan =
            build_plan(&planner, is_local, hub.as_ref(), serde_json::from_value(body).unwrap(), PlanOptions::default())
                .await;
        let plan = json!(plan.unwrap()).to_string();
        assert_eq!(plan.contains("QueryRejected"), refusal.is_none(), "{plan}");
        assert_eq!(plan.contains("the queries were not checked"), refusal.is_some(), "{plan}");
        assert_eq!(plan.contains("preflightError"), refusal.is_some(), "{plan}");
        assert!(refusal.is_none_or(|reason| plan.contains(reason)), "{plan}");
    }
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_46_restricted_source_of_a_later_stage_requires_a_login() {
    let replica = TestReplica::with_records(Vec::new()).await;
    let mut settings = Settings::default();
    let gates = Arc::make_mut(&mut settings.gates);
    gates.sources = vec!["central".to_owned(), "restricted".to_owned()];
    gates.namespaces.insert("restricted".to_owned(), ["shop".to_owned()].into());
    replica.set_settings(settings);
    let stages = json!([
        {"name": "staging", "targetClusters": ["m1"], "soak": 300},
        {"name": "prod", "targetClusters": ["m2"], "soak": 300, "analysis": {"prometheus": {"source": "restricted"}}},
    ]);
    let body = json!({"rollout": set(rollout(), "spec.rolloutStrategy", json!({"stages": stages}))});
    post_plan(&replica, LOCAL_CLIENT, &body).await.assert_contains(200, "requires a login");
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_63_diff_and_artifact_require_deploy() {
    let replica = TestReplica::with_records(Vec::new()).await;
    let registries = crds::yaml::from_str("[{url: 'oci://127.0.0.1:1', namespaces: [shop], plainHttp: true}]").unwrap();
    replica.set_settings(Settings { registries, ..Settings::default() });
    replica.add_rollout(rollout());
    let (_, config) = FakeUsers::serve(&[("ada", "deploy namespaces shop"), ("eve", "deploy namespaces pay")]).await;
    let diff = json!({"rollout": rollout(), "diff": true});
    let with_foreign_uid = set(diff.clone(), "rollout.spec.workload.namespace", "pay");
    let artifact = json!({"url": "oci://127.0.0.1:1/a", "digest": format!("sha256:{:064}", 0), "namespaces": ["shop"]});
    let artifact = json!({"rollout": set(set(rollout(), "spec.workload", Value::Null), "spec.artifact", artifact)});
    for (body, user, is_local, expected) in [
        (&diff, Some("ada"), false, None),
        (&diff, Some("eve"), true, Some(403)),
        (&diff, None, false, Some(401)),
        (&with_foreign_uid, Some("eve"), true, Some(403)),
        (&artifact, Some("eve"), true, Some(403)),
        (&artifact, None, true, Some(401)),
        // The pull is attempted.
        (&artifact, Some("ada"), true, Some(422)),
    ] {
        let hub = user.map(|user| hub_client_with_token(&config, user).unwrap());
        let error = build_plan(
            &Planner::new(&replica),
            is_local,
            hub.as_ref(),
            serde_json::from_value(body.clone()).unwrap(),
            PlanOptions::default(),
        )
        .await
        .err();
        assert_eq!(error.as_ref().map(|(status, _)| status.as_u16()), expected, "{user:?} {body}: {error:?}");
    }
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_79_diff_of_a_run_covers_its_stage_and_hides_variables_without_deploy() {
    use crate::common::keys;
    use crate::common::records::{HeaderRecord, PlanRecord, put};
    use crate::testing::objects::{checkout, pipeline_state};

    let stages = json!([{"name": "staging", "targetClusters": ["m1"]}, {"name": "prod", "targetClusters": ["m2"]}]);
    let (_, config) = FakeUsers::serve(&[("ada", "deploy namespaces shop"), ("eve", "approve namespaces shop")]).await;
    for (substitute, user, status) in
        [(json!({}), "eve", 200), (json!({"A": "b"}), "eve", 403), (json!({"A": "b"}), "ada", 200)]
    {
        let patches = ["v2", "v3"].map(|image| {
            let image = if substitute == json!({}) { image.to_owned() } else { format!("{image}-${{A}}") };
            let strategy = json!({"canary": null, "stages": stages});
            let patch = json!({"spec": {"workload": {"images": {"app": image}}, "rolloutStrategy": strategy}});
            if substitute == json!({}) { patch } else { set(patch, "spec.substitute", substitute.clone()) }
        });
        let mut state = pipeline_state(&patches);
        state.plan = Arc::new(vec!["m1".into(), "m2".into()]);
        state.runs[0].stage_index = 1;
        let records =
            [put(keys::header("u"), &HeaderRecord::of(&state)), put(keys::plan("u"), &PlanRecord::of(&state))];
        let replica = TestReplica::with_records(records.map(Result::unwrap).into()).await;
        replica.set_rollouts(vec![checkout(&patches[1])]);
        let routes = Router::new()
            .route("/{name}/{run}", super::diff_route(&replica))
            .layer(Extension(ConnectInfo("10.0.0.7:5".parse::<SocketAddr>().unwrap())))
            .layer(Extension(Arc::new(crate::server::auth::visibility::Grants::All)))
            .layer(Extension(hub_client_with_token(&config, user).unwrap()));
        let response = TestRequest::get("/checkout/1").send(&routes).await;
        response.assert_contains(status, if status == 200 { "+   v2" } else { "deploy verb" });
        if status == 200 {
            assert_eq!(response.json()[0]["members"], json!(["m2"]));
        }
        TestRequest::get("/checkout/3").send(&routes).await.assert_contains(404, "not in progress");
        replica.close().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn agents_are_not_asked_about_another_tenants_workload() {
    let replica = TestReplica::with_records(Vec::new()).await;
    let (_, config) = FakeUsers::serve(&[("ada", "deploy namespaces shop"), ("eve", "deploy namespaces pay")]).await;
    for (user, is_refused) in [("ada", false), ("eve", true)] {
        let hub = hub_client_with_token(&config, user).unwrap();
        let body = serde_json::from_value(json!({"rollout": rollout()})).unwrap();
        let plan = build_plan(&Planner::new(&replica), true, Some(&hub), body, PlanOptions::default()).await.unwrap();
        assert_eq!(plan.warnings.concat().contains("deploy verb"), is_refused, "{plan:?}");
    }
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn plan_can_skip_the_agents() {
    let replica = TestReplica::with_records(Vec::new()).await;
    let client = ConnectInfo("10.0.0.7:5".parse::<SocketAddr>().unwrap());
    let routes =
        Router::new().route("/", route(&replica)).layer(Extension(client)).layer(Extension(super::Visibility::All));
    for (path, needs_agents) in [("/", true), ("/?skipAgents=true", false)] {
        let plan = TestRequest::post(path, &json!({"rollout": rollout()})).send(&routes).await.json();
        assert_eq!(plan["warnings"].to_string().contains("could not check the workload"), needs_agents, "{plan}");
    }
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn strategy_preview_has_only_its_users_that_the_caller_may_see() {
    let replica = TestReplica::with_records(Vec::new()).await;
    for (name, strategy) in [("mine", "standard"), ("theirs", "standard"), ("unrelated", "fast")] {
        let mut object = set(rollout(), "metadata", json!({"name": name, "uid": name}));
        object["spec"].as_object_mut().unwrap().remove("rolloutStrategy");
        replica.add_rollout(set(object, "spec.strategyRef", json!({"name": strategy})));
    }
    let body =
        json!({"strategy": {"metadata": {"name": "standard"}, "spec": {"canary": {"steps": [{"setWeight": 100}]}}}});
    let own = ["mine", "unrelated"].map(|name| (name.to_owned(), Some(name.to_owned())));
    for (visibility, expected) in
        [(super::Visibility::All, &["mine", "theirs"][..]), (super::Visibility::Only(Arc::new(own.into())), &["mine"])]
    {
        let routes = Router::new().route("/", super::strategy_route(&replica)).layer(Extension(visibility));
        let preview: crds::StrategyPreview =
            serde_json::from_value(TestRequest::post("/", &body).send(&routes).await.json()).unwrap();
        assert_eq!(preview.rollouts.iter().map(|change| change.name.as_str()).collect::<Vec<_>>(), expected);
        assert_eq!((preview.is_changed, preview.is_partial), (true, expected.len() == 1));
        assert!(preview.rollouts[0].before.is_empty() && !preview.rollouts[0].after.is_empty(), "{preview:?}");
    }
    replica.close().await;
}
