//! The preflight: analysis that cannot work holds a run before any member changes, and `plan` shows the same.

use crate::common::{
    EAST, V2, WEST, apply, assert_contains_all, assert_only_rolled_back, checkout_states, delete_and_withdraw,
    kubectl_on, rollout, rollout_of, shared, wait_for_phase, wait_for_reason, wait_for_status,
};
use crds::Phase;
use e2e::playground::Playground;
use serde_json::json;

const STRATEGY: &str = "{canary: {steps: [{setWeight: 50, pause: 15}], soak: 10}}";

/// Returns the spec's lines for two members and one metric.
fn targets(from: &str, query: &str) -> String {
    let metric = format!("{{name: errors, condition: value < 0.5, query: '{query}'}}");
    format!("targetClusters: [{EAST}, {WEST}]\n  analysis: {{from: {from}, interval: 5, metrics: [{metric}]}}")
}

/// Asserts that `plan` and then the run report `reason` and the `evidence`, and that no member is updated.
async fn assert_holds(playground: &Playground, name: &str, manifest: &str, reason: &str, evidence: &[&str]) {
    let planned = playground.plugin().run_with_input(&["plan", "--verbose", "-f", "-"], manifest).await.unwrap();
    // Only an outage ends without an edit.
    assert_eq!(planned.success, reason == "SourceUnreachable", "{planned:?}");
    assert_contains_all(&planned.stdout, &[&[format!("would not start: {reason}").as_str()], evidence].concat());
    apply(playground, manifest).await;
    let held = wait_for_reason(playground, name, reason).await;
    assert_eq!((held.phase, held.counts.assigned), (Some(Phase::Holding), 0));
    assert_contains_all(&held.waiting_on.unwrap().message, evidence);
}

#[test]
fn rule_25_and_26_missing_label_and_rejected_query_hold_before_any_change() {
    shared::THREE_WITH_PROMETHEUS.run(async |playground| {
        tokio::join!(missing_label_holds(playground), rejected_member_query_holds(playground));
    });
}

/// With an empty matcher, the fallback would pass an image that fails 30% of its requests.
async fn missing_label_holds(playground: &Playground) {
    let before = checkout_states(playground).await;
    let query = r#"sum(rate(http_requests_total{cluster="{{labels.metrics-name}}",workload="checkout",code=~"5.."}[{{window}}])) or vector(0)"#;
    // The default gate would roll this image back too.
    let targets = targets("Hub", query).replace("from:", "defaultGate: false, from:");
    let manifest = rollout("checkout", &targets, "registry.example.com/checkout:v2-e300", STRATEGY);
    let evidence = ["cluster prod-us-east has no value for label metrics-name"];
    assert_holds(playground, "checkout", &manifest, "PlaceholderUnresolved", &evidence).await;
    let kubectl = playground.kubectl();
    kubectl.ok(&["label", "--overwrite", "membercluster", EAST, &format!("metrics-name={EAST}")]).await.unwrap();
    wait_for_phase(playground, "checkout", Phase::RolledBack).await;
    assert_only_rolled_back(playground, &before, EAST).await;
    kubectl.ok(&["label", "membercluster", EAST, "metrics-name-"]).await.unwrap();
}

/// The query is valid PromQL, and only Prometheus finds the invalid regular expression.
async fn rejected_member_query_holds(playground: &Playground) {
    let payload =
        "workload: {kind: StatefulSet, namespace: shop, name: ledger, images: {app: 'registry.example.com/ledger:v2'}}";
    let manifest = |query: &str| rollout_of("ledger", &targets("Member", query), payload, STRATEGY);
    let invalid = manifest(r#"label_replace(up, "a", "b", "job", "(")"#);
    assert_holds(playground, "ledger", &invalid, "QueryRejected", &["metric errors", "invalid regular expression"])
        .await;
    apply(playground, &manifest("sum(misspelled_total) or vector(0)")).await;
    let status = wait_for_status(playground, "ledger", "to update a member", |status| status.counts.assigned > 0).await;
    assert_contains_all(&status.gate.unwrap().warnings.concat(), &["found no series", "metric errors"]);
}

#[test]
#[ignore = "make test-long"]
fn rule_26_unreachable_source_holds_only_where_the_workload_is_healthy() {
    shared::TWO.run(async |playground| {
        let sources = json!([{"name": "central", "address": "http://127.0.0.1:1", "retries": 0}]);
        playground.configure(|config| config["prometheus"]["sources"] = sources).await.unwrap();
        let targets = targets("Hub", "sum(errors_total)");
        let manifests = |names: &[&str]| {
            let deployment = |name: &&str| {
                let labels = json!({"app": name});
                let pod = json!({"containers": [{"name": "app", "image": V2}]});
                json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"namespace": "shop", "name": name}, "spec": {
                    "selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}}})
            };
            let objects = json!(names.iter().map(deployment).collect::<Vec<_>>());
            rollout_of("checkout", &targets, &format!("forceConflicts: true\n  manifests: {objects}"), STRATEGY)
        };
        apply(playground, &manifests(&["checkout"])).await;
        wait_for_reason(playground, "checkout", "SourceUnreachable").await;
        assert_holds(playground, "checkout", &manifests(&["checkout"]), "SourceUnreachable", &["metric errors"]).await;
        // The absent workload may be the source.
        apply(playground, &manifests(&["checkout", "preflight-source"])).await;
        wait_for_phase(playground, "checkout", Phase::Verifying).await;
        delete_and_withdraw(playground, "checkout").await;
        kubectl_on(playground, EAST, &["delete", "-n", "shop", "deployment", "preflight-source"]).await;
    });
}
