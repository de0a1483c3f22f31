//! Every cluster that gets a revision is judged by the default gate, whatever else the rollout measures or omits.
//!
//! Each test has its own Deployment, and checks what its pods run in the end.

use std::collections::BTreeSet;
use std::time::Duration;

use crds::{ClusterScopeRolloutStatus, Phase, Reason};
use e2e::harness::{TestDir, wait_for};
use e2e::playground::{Options, Playground, Rule};
use serde_json::{Value, json};

use crate::common::pods::{self, PodView, Pods, apply_objects, delete_workloads};
use crate::common::shared::{Group, SharedFleet};
use crate::common::{
    apply, assert_contains_all, eventually, kubectl_on, label_member, shared, start_fleet, status, stop_fleet,
    wait_for_phase, wait_for_reason, wait_for_status, wait_minutes_for_phase,
};

pub const MEMBERS: [&str; 2] = ["member-1", "member-2"];
/// A tag whose pods fail half of their requests.
pub const FAILING: &str = "v2-e500";
const REPLICAS: usize = 2;
const ONE_PAUSE: &str = "{canary: {steps: [{setWeight: 50, pause: 15s}]}}";
const NO_PAUSE: &str = "{canary: {steps: [{setWeight: 10}, {setWeight: 50}]}}";

static SHORT: Group =
    Group::new(&shared::TWO_WITH_PROMETHEUS).with_clean_up(|playground| Box::pin(delete_workloads(playground)));

static FLEET: SharedFleet = SharedFleet::new("effective-gate", |dir| {
    let rules = json!([{"apiGroups": [""], "resources": ["configmaps"]}, {"apiGroups": ["apps"], "resources": ["deployments"]}]);
    Options::new(dir, 2, 1).with_prometheus().with_alertmanagers(1, &[]).with_manifests("shop", rules)
});
static LONG: Group = Group::new(&FLEET);

/// A workload in `shop` on both members, and the rollout of the same name.
pub struct App<'a> {
    pub playground: &'a Playground,
    pub name: &'a str,
}

impl<'a> App<'a> {
    /// Creates a Deployment with the tag `v1`, and waits until it has a baseline.
    async fn start(playground: &'a Playground, name: &'a str) -> Self {
        let app = Self { playground, name };
        app.create(&[app.deployment("v1")]).await;
        app.wait_for_baseline().await;
        app
    }

    /// Returns a workload whose pods export no request metrics.
    fn without_requests(playground: &'a Playground, name: &'a str) -> Self {
        playground.set_traffic_rule(&format!("*/{name}"), Rule { silent: Some(true), ..Rule::NONE }).unwrap();
        Self { playground, name }
    }

    fn deployment(&self, tag: &str) -> Value {
        pods::workload("Deployment", self.name, tag, json!({"replicas": REPLICAS}))
    }

    /// Applies the objects to both members, and waits for the pods.
    pub async fn create(&self, objects: &[Value]) {
        for member in MEMBERS {
            apply_objects(self.playground, member, objects).await;
        }
        for member in MEMBERS {
            self.pods(member).await.wait_for(REPLICAS, "ready", PodView::is_ready).await;
        }
    }

    pub async fn wait_for_baseline(&self) {
        let query =
            format!(r#"sum by (cluster) (increase(http_requests_total{{workload="{}"}}[10m])) > 500"#, self.name);
        eventually(&format!("{} to have a baseline", self.name), || async {
            let found = self.playground.prometheus()?.query(&query).await?;
            Ok(if found.len() == MEMBERS.len() { Ok(()) } else { Err(format!("{found:?}")) })
        })
        .await;
    }

    async fn pods(&self, member: &str) -> Pods {
        Pods::of_workload(self.playground, member, self.name).await
    }

    /// Returns a rollout of a tag to both members. `strategy` is flow-style YAML.
    fn rollout(&self, tag: &str, strategy: &str) -> Value {
        let images = json!({"app": format!("registry.example.com/app:{tag}")});
        json!({"apiVersion": "rollout.example.com/v1alpha1", "kind": "ClusterScopeRollout", "metadata": {"name": self.name},
               "spec": {"targetClusters": MEMBERS, "rolloutStrategy": crds::yaml::from_str::<Value>(strategy).unwrap(),
                        "workload": {"kind": "Deployment", "namespace": "shop", "name": self.name, "images": images}}})
    }

    /// Like [`Self::rollout`], with manifests as the payload.
    fn rollout_of_manifests(&self, manifests: &[Value], strategy: &str) -> Value {
        let mut rollout = self.rollout("", strategy);
        rollout["spec"].as_object_mut().unwrap().remove("workload");
        rollout["spec"]["manifests"] = json!(manifests);
        rollout
    }

    async fn release(&self, tag: &str, strategy: &str, analysis: Value) {
        let mut rollout = self.rollout(tag, strategy);
        if !analysis.is_null() {
            rollout["spec"]["analysis"] = analysis;
        }
        apply(self.playground, &rollout.to_string()).await;
    }

    /// Returns the tags that the pods of each member run, separated by commas.
    pub async fn list_tags(&self) -> Vec<String> {
        let mut all = Vec::new();
        for member in MEMBERS {
            let pods = self.pods(member).await.list().await.unwrap();
            all.push(Vec::from_iter(pods.into_iter().map(|pod| pod.tag).collect::<BTreeSet<_>>()).join(","));
        }
        all
    }

    /// Waits until the run has ended, needs a user, or has the expected hold.
    pub async fn wait_for_outcome(&self, minutes: u64, hold: Option<Reason>) -> ClusterScopeRolloutStatus {
        let description = format!("rollout {} to end or hold", self.name);
        let outcome = wait_for(&description, Duration::from_mins(minutes), || async {
            let status = status(self.playground, self.name).await?;
            let reason = status.waiting_on.as_ref().map(|waiting| &waiting.reason);
            let has_ended = matches!(status.phase, Some(Phase::Succeeded | Phase::RolledBack));
            let is_held = status.phase == Some(Phase::Holding)
                && reason.is_some_and(|reason| reason.needs_user() || Some(reason) == hold.as_ref());
            Ok(if has_ended || is_held { Ok(status) } else { Err(format!("{status:#?}")) })
        });
        outcome.await.unwrap()
    }

    /// Asserts that the gate rolls the release back with this evidence, and that no pod keeps it.
    async fn assert_rolled_back(&self, evidence: &[&str]) {
        let status = self.wait_for_outcome(4, None).await;
        assert_eq!(status.phase, Some(Phase::RolledBack), "{status:#?}");
        assert_contains_all(&status.waiting_on.unwrap().message, evidence);
        assert_eq!(self.list_tags().await, ["v1"; 2]);
    }

    /// Asserts that `v2` reaches all pods, and that the last line of `wait` says what was not measured.
    async fn assert_succeeds(&self, unmeasured: &[&str]) -> ClusterScopeRolloutStatus {
        let status = wait_minutes_for_phase(self.playground, self.name, Phase::Succeeded, 4).await;
        assert_eq!(self.list_tags().await, ["v2"; 2]);
        let waited = self.playground.plugin().ok(&["wait", self.name]).await.unwrap();
        assert_contains_all(waited.lines().last().unwrap(), unmeasured);
        status
    }
}

#[test]
fn own_metric_adds_to_the_default_gate() {
    SHORT.run(async |playground| {
        let app = App::start(playground, "own-metric").await;
        let rate = |series: &str| {
            let selector = r#"{cluster="{{cluster}}",namespace="{{namespace}}",pod=~"{{pods}}"}[{{window}}]"#;
            format!("sum(rate(http_request_duration_seconds_{series}{selector}))")
        };
        let query = format!("{} / {}", rate("sum"), rate("count"));
        let metric = json!({"name": "latency", "query": query, "condition": "value < 0.25"});
        app.release(FAILING, ONE_PAUSE, json!({"interval": 5, "metrics": [metric]})).await;
        app.assert_rolled_back(&["success-rate failed on cluster member-1"]).await;
    });
}

#[test]
#[ignore = "make test-long"]
fn stage_without_a_soak_is_measured() {
    SHORT.run(async |playground| {
        let app = App::start(playground, "no-soak").await;
        let errors = Rule { error_permille: Some(500.0), ..Rule::NONE };
        playground.set_traffic_rule("member-2/no-soak:v2", errors).unwrap();
        let stages = "{stages: [{name: staging, targetClusters: [member-1], soak: 15s}, {name: prod, targetClusters: [member-2]}]}";
        let mut rollout = app.rollout("v2", stages);
        // A cluster that fails alone would otherwise be updated a second time.
        rollout["spec"]["rollback"] = json!({"retry": "Never"});
        apply(playground, &rollout.to_string()).await;
        app.assert_rolled_back(&["success-rate failed on cluster member-2"]).await;
    });
}

#[test]
#[ignore = "make test-long"]
fn alert_rule_adds_to_the_default_gate() {
    LONG.run(async |playground| {
        let app = App::start(playground, "alert-rule").await;
        app.release(FAILING, ONE_PAUSE, json!({"alerts": {"match": {"severity": "critical"}}})).await;
        app.assert_rolled_back(&["success-rate failed"]).await;
    });
}

#[test]
#[ignore = "make test-long"]
fn own_success_rate_still_checks_client_errors() {
    LONG.run(async |playground| {
        let app = App::start(playground, "own-rate").await;
        let [template, example] =
            crds::yaml::documents::<Value>(include_str!("../../../examples/analysis-template.yaml"))
                .unwrap()
                .try_into()
                .unwrap();
        apply(playground, &template.to_string()).await;
        let mut analysis = example["spec"]["analysis"].clone();
        analysis["args"][0]["value"] = json!(app.name);
        analysis["interval"] = json!(5);
        app.release("v2-c1000", ONE_PAUSE, analysis).await;
        app.assert_rolled_back(&["got client errors"]).await;
    });
}

#[test]
#[ignore = "make test-long"]
fn steps_without_pauses_are_measured() {
    LONG.run(async |playground| {
        let app = App::start(playground, "no-pause").await;
        app.release(FAILING, NO_PAUSE, Value::Null).await;
        app.assert_rolled_back(&["success-rate failed"]).await;
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_84_unread_config_change_is_reported_in_a_takeover_and_held_afterward() {
    LONG.run(async |playground| {
        let app = App { playground, name: "recreated" };
        let mut deployment = app.deployment("v2");
        deployment["spec"]["strategy"] = json!({"type": "Recreate"});
        deployment["spec"]["template"]["spec"]["containers"][0]["envFrom"] =
            json!([{"configMapRef": {"name": app.name}}]);
        let objects = |host: &str| {
            let metadata = json!({"namespace": "shop", "name": app.name});
            let config = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"HOST": host}});
            [config, deployment.clone()]
        };
        let rollout = |host: &str| {
            let mut rollout = app.rollout_of_manifests(&objects(host), ONE_PAUSE);
            rollout["spec"]["forceConflicts"] = json!(true);
            rollout.to_string()
        };
        app.create(&objects("first")).await;
        app.wait_for_baseline().await;
        apply(playground, &rollout("old")).await;
        app.assert_succeeds(&["ConfigMap shop/recreated is untested"]).await;

        apply(playground, &rollout("new")).await;
        wait_for_reason(playground, app.name, "Rejected").await;
        for member in MEMBERS {
            let get = ["get", "-n", "shop", "configmap", app.name, "-o=jsonpath={.data.HOST}"];
            assert_eq!(kubectl_on(playground, member, &get).await, "old", "{member}");
        }
    });
}

#[test]
#[ignore = "make test-long"]
fn cluster_that_fails_its_catch_up_rolls_back_alone_and_alerts() {
    LONG.run(async |playground| {
        let app = App::start(playground, "joined").await;
        playground.set_traffic_rule("member-2/joined:v2", Rule { error_permille: Some(500.0), ..Rule::NONE }).unwrap();
        let mut rollout = app.rollout("v2", ONE_PAUSE);
        rollout["spec"].as_object_mut().unwrap().remove("targetClusters");
        rollout["spec"]["clusterSelector"] = json!({"matchLabels": {"joined": "true"}});
        label_member(playground, MEMBERS[0], "joined=true").await;
        apply(playground, &rollout.to_string()).await;
        wait_minutes_for_phase(playground, app.name, Phase::Succeeded, 1).await;

        label_member(playground, MEMBERS[1], "joined=true").await;
        let alert = wait_for("an alert about the catch-up", Duration::from_mins(4), || async {
            let alerts = playground.alertmanagers()[0].alerts().await?;
            let found =
                alerts.into_iter().find(|alert| alert.labels.get("rollout").is_some_and(|name| name == app.name));
            let status = status(playground, app.name).await?;
            Ok(found.ok_or_else(|| format!("{status:#?}")))
        });
        assert_contains_all(&alert.await.unwrap().annotations["description"], &[MEMBERS[1]]);
        app.pods(MEMBERS[1]).await.wait_for(0, "updated", |pod| pod.tag == "v2").await;
        assert_eq!(app.list_tags().await, ["v2", "v1"]);
        assert_eq!(wait_for_reason(playground, app.name, "CatchUpHeld").await.quarantined_revisions, []);
    });
}

/// The pods still answer their probes, which are a twentieth of their requests.
#[test]
#[ignore = "make test-long"]
fn rule_82_deadlock_after_three_good_minutes_is_rolled_back() {
    LONG.run(async |playground| {
        let app = App::start(playground, "deadlock").await;
        let deadlock = Rule { rps: Some(2.5), after_seconds: Some(210), ..Rule::NONE };
        playground.set_traffic_rule("*/deadlock:v2", deadlock).unwrap();
        app.release("v2", "{canary: {steps: [{setWeight: 50, pause: 6m}], soak: 15s}}", json!({"interval": 10})).await;
        wait_minutes_for_phase(playground, app.name, Phase::RolledBack, 10).await;
        assert_eq!(wait_for_reason(playground, app.name, "RetryRequired").await.quarantined_revisions, []);
        assert_eq!(app.list_tags().await, ["v1"; 2]);
    });
}

#[test]
#[ignore = "make test-long"]
fn queue_worker_needs_only_its_own_metric() {
    LONG.run(async |playground| {
        let app = App::without_requests(playground, "worker");
        app.create(&[app.deployment("v1")]).await;
        let lag = json!({"name": "lag", "query": "sum(up)", "condition": "value < 1000"});
        app.release("v2", ONE_PAUSE, json!({"metrics": [lag]})).await;
        assert!(!app.assert_succeeds(&["requests to Deployment shop/worker"]).await.not_measured);
    });
}

#[test]
#[ignore = "make test-long"]
fn add_on_without_pauses_is_installed_and_updated() {
    LONG.run(async |playground| {
        let app = App::without_requests(playground, "add-on");
        apply(playground, &app.rollout_of_manifests(&[app.deployment("v1")], NO_PAUSE).to_string()).await;
        wait_minutes_for_phase(playground, app.name, Phase::Succeeded, 3).await;
        apply(playground, &app.rollout_of_manifests(&[app.deployment("v2")], NO_PAUSE).to_string()).await;
        wait_for_status(playground, app.name, "to start its update", |status| status.run == 2).await;
        app.assert_succeeds(&["(not measured)", "requests to Deployment shop/add-on"]).await;
    });
}

/// The hub has the chart's defaults, and so would hold after a pause.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn hub_without_prometheus_rolls_out_steps_without_pauses() {
    let dir = TestDir::new("no-prometheus").unwrap();
    let mut options = Options::new(dir.path(), 2, 1);
    options.hub_values.insert("gates".to_owned(), json!({}));
    let fleet = start_fleet(options).await;
    let app = App { playground: &fleet, name: "unmeasured" };
    app.create(&[app.deployment("v1")]).await;
    app.release("v2", NO_PAUSE, Value::Null).await;
    wait_for_phase(&fleet, app.name, Phase::Succeeded).await;
    app.assert_succeeds(&["(not measured)", "no Prometheus source"]).await;
    stop_fleet(fleet).await;
}
