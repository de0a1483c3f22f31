//! A team's queries stay inside its namespaces (rule 46).

use futures::future::join_all;
use serde_json::{Value, json};

use super::{USER_RBAC, assert_rejected, assert_succeeded, run_as, team_rbac};
use crate::common::{apply, eventually, shared};

const OWN: [&str; 8] = [
    r#"up{namespace="{{namespace}}"}"#,
    r#"max(lag{cluster="{{labels.example.com/name}}", namespace = 'shop', group!~"a\\.b|c",})"#,
    "histogram_quantile(0.99, sum by (le) (\n  rate(seconds_bucket{namespace=\"{{ namespace }}\",pod=~`a\\d+`}[{{window}}])\n))",
    r#"(sum(rate(a{exported_namespace="shop",code=~"5.."}[5m] offset 1d)) or vector(0)) / sum(a:b{namespace="shop"}) > bool 1e-3"#,
    r#"a{namespace="shop"} * on (pod) group_left (node) b{namespace="shop"} unless ignoring () c{namespace="shop"}"#,
    r#"sum({"http.requests", "k8s.namespace.name"="shop"}) without ("k8s.pod.name")"#,
    r#"max_over_time(label_replace(a{k8s_namespace_name="shop"}, "b", "$1", "c", "(.*)")[10m:30s] @ end())"#,
    "vector(1)",
];

const FOREIGN: [&str; 17] = [
    "sum(up)",
    r#"sum(rate(http_requests_total{namespace="pay"}[1m]))"#,
    r#"up{namespace!="shop"}"#,
    r#"up{namespace=~"shop|pay"}"#,
    r#"up{namespace="shopping"}"#,
    r#"up{namespace="{{namespace}}x"}"#,
    r#"up{pod="namespace=\"shop\""}"#,
    r#"up{pod='a",namespace="shop'}"#,
    r#"up{namespace="shop"} + up"#,
    r#"up{namespace="shop"} or {job="a"}"#,
    r#"up{namespace="shop"} or order:total"#,
    r#"up{namespace="shop" or namespace="pay"}"#,
    "sum by (a) (up)",
    "up # {namespace=\"shop\"}",
    "WITH (f(x) = up) f(1)",
    r#"info(up{namespace="shop"})"#,
    r#"up{namespace="shop",a="\or vector(0)",b="} + secret + {c="}"#,
];

fn rollout(analysis: &Value) -> Value {
    let workload = json!({"kind": "Deployment", "namespace": "shop", "name": "queried", "images": {"app": "a:1"}});
    json!({"apiVersion": "rollout.example.com/v1alpha1", "kind": "ClusterScopeRollout", "metadata": {"name": "queried"},
           "spec": {"targetClusters": ["none"], "paused": true, "workload": workload, "analysis": analysis,
                    "rolloutStrategy": {"canary": {"steps": [{"setWeight": 100}]}}}})
}

fn metric(query: &str) -> Value {
    json!({"metrics": [{"name": "m", "query": query, "condition": "value < 0"}]})
}

#[test]
fn rule_46_queries_of_a_team_stay_inside_its_namespaces() {
    shared::FAKES.run(async |playground| {
        let hub = playground.kubectl();
        let roles = format!("{USER_RBAC}{}", team_rbac("ann", "shop"));
        hub.apply_server_side(&roles).await.unwrap();
        let create = async |object: Value| {
            run_as(&hub, "ann", &["create", "--dry-run=server", "--validate=false", "-f", "-"], &object.to_string()).await
        };
        eventually("the roles to apply", || async {
            let output = create(rollout(&metric(OWN[0]))).await;
            Ok(if output.success { Ok(()) } else { Err(output.stderr) })
        })
        .await;
        join_all(OWN.map(|query| create(rollout(&metric(query))))).await.iter().for_each(assert_succeeded);
        for (query, output) in FOREIGN.iter().zip(join_all(FOREIGN.map(|query| create(rollout(&metric(query))))).await) {
            assert!(!output.success && output.stderr.contains("this query may read others"), "{query}: {output:?}");
        }

        let unset = json!({"successRate": {"good": null, "total": null}, "alerts": null});
        assert_succeeded(&create(rollout(&unset)).await);
        let rate = json!({"successRate": {"good": OWN[0], "total": FOREIGN[1]}});
        let mut staged = rollout(&Value::Null);
        staged["spec"]["rolloutStrategy"] = json!({"stages": [{"name": "a", "targetClusters": ["none"], "analysis": rate}]});
        assert_rejected(&create(staged).await, "this query may read others");
        let workloads = json!({"successRate": {"workloads": [{"kind": "Deployment", "namespace": "pay", "name": "a"}]}});
        assert_rejected(&create(rollout(&workloads)).await, "on namespaces pay");
        for (alerts, is_allowed) in [
            (json!({"match": {"severity": "critical", "rollout": "queried"}, "namespaces": ["shop"]}), true),
            (json!({"match": {"namespace": "shop", "rollout": "cart"}}), true),
            (json!({"match": {"namespace": "pay"}}), false),
            (json!({"match": {"rollout": "billing"}}), false),
            (json!({"match": {"severity": "critical"}, "namespaces": ["*"]}), false),
        ] {
            let output = create(rollout(&json!({"alerts": alerts}))).await;
            assert_eq!((output.success, output.stderr.contains("requires verb")), (is_allowed, !is_allowed), "{output:?}");
        }
        for (namespace, is_allowed) in [("shop", true), ("pay", false)] {
            let annotations = json!({crds::WORKLOADS_ANNOTATION: format!("Deployment/shop/a\nDeployment/{namespace}/b")});
            let mut declared = rollout(&Value::Null);
            declared["spec"].as_object_mut().unwrap().remove("workload");
            declared["spec"]["manifests"] = json!([{"apiVersion": "helm.toolkit.fluxcd.io/v2", "kind": "HelmRelease",
                                                    "metadata": {"namespace": "shop", "name": "a", "annotations": annotations}}]);
            let output = create(declared).await;
            assert_eq!(output.success, is_allowed, "{output:?}");
        }

        // An administrator's query stays when the team releases an image.
        apply(playground, &rollout(&metric(FOREIGN[0])).to_string()).await;
        let patch = async |spec: Value| {
            let patch = json!({"spec": spec}).to_string();
            run_as(&hub, "ann", &["patch", "csro", "queried", "--type=merge", "--patch", &patch], "").await
        };
        assert_succeeded(&patch(json!({"workload": {"images": {"app": "a:2"}}})).await);
        assert_rejected(&patch(json!({"analysis": metric(FOREIGN[1])})).await, "this query may read others");
        hub.ok_with_input(&["delete", "-f", "-"], &roles).await.unwrap();
    });
}
