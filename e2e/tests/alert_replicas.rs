//! Runs alert gates against a real Alertmanager behind two real Prometheus replicas. Its configuration is like that of
//! kube-prometheus, and has nothing for the controller.
//!
//! Run with `make test-others`.

#![allow(clippy::expect_used, clippy::panic, clippy::unwrap_used, missing_docs)]

#[path = "clusters/common/mod.rs"]
mod common;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use axum::routing::{get, post};
use axum::{Json, Router};
use common::{
    CANARY, Fleet, WEST, apply, assert_contains_all, controllers, eventually, members_with, rollout, start_fleet,
    stop_fleet, wait_for_describe, wait_for_reason, wait_for_run, wait_for_status,
};
use crds::Phase;
use e2e::alertmanager::Alertmanager;
use e2e::assets::{Assets, Tool};
use e2e::harness::TestDir;
use e2e::part::{Part, Readiness};
use e2e::playground::Options;
use e2e::ports::Port;
use e2e::process::Launch;
use e2e::progress::Progress;
use jiff::{SignedDuration, Timestamp};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::net::TcpListener;

/// The value of a label that all alerts have and every gate matches. It needs each escape of Alertmanager's filter.
const TEAM: &str = "a \"b\", c\\d\n}";
/// A pause that no test outlasts.
const LONG_PAUSE: u32 = 3600;

async fn serve(routes: Router) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move { axum::serve(listener, routes).await });
    address
}

/// A Prometheus with its own exporter, so that the replicas can see a fault at different times.
struct Replica {
    part: Arc<Part>,
    metrics: Arc<Mutex<String>>,
    _port: Port,
}

impl Replica {
    async fn prepare(name: &str, dir: &Path, alertmanager: &Alertmanager) -> Self {
        let metrics = Arc::<Mutex<String>>::default();
        let served = Arc::clone(&metrics);
        let exporter = serve(Router::new().route("/metrics", get(async move || served.lock().clone()))).await;
        let labels = json!({"severity": "critical", "namespace": "shop", "team": TEAM});
        let rules = ["Errors", "Latency", "NodeDown"]
            .map(|alert| json!({"alert": alert, "expr": format!("fault{{kind='{alert}'}}"), "labels": labels}));
        let watchdog = json!({"alert": "Watchdog", "expr": "vector(1)", "labels": {"severity": "none"}});
        let rules = json!({"groups": [{"name": "general", "rules": [watchdog]}, {"name": "shop", "rules": rules}]});
        let config = json!({
            "global": {"scrape_interval": "1s", "evaluation_interval": "1s", "external_labels": {"prometheus_replica": name}},
            "rule_files": ["rules.yaml", e2e::repository().join("deploy/charts/rollout-hub/files/rules.yaml")],
            "scrape_configs": [{
                "job_name": "shop",
                "static_configs": [{"targets": [exporter]}],
                "relabel_configs": [{"target_label": "instance", "replacement": "checkout"}],
            }],
            "alerting": {
                "alert_relabel_configs": [{"action": "labeldrop", "regex": "prometheus_replica"}],
                "alertmanagers": [{"static_configs": [{"targets": [alertmanager.url().trim_start_matches("http://")]}]}],
            },
        });
        let home = dir.join(name);
        std::fs::create_dir_all(&home).unwrap();
        for (file, content) in [("rules.yaml", rules), ("prometheus.yml", config)] {
            std::fs::write(home.join(file), crds::yaml::to_string(&content).unwrap()).unwrap();
        }
        let assets = Assets::ensure(&[Tool::Prometheus], &Progress::stderr()).await.unwrap();
        let port = Port::reserve().unwrap();
        let address = format!("127.0.0.1:{}", port.number());
        let launch = Launch::new(assets.path(Tool::Prometheus))
            .args(["--config.file", "prometheus.yml", "--storage.tsdb.path", "data"])
            .args(["--web.listen-address", &address, "--rules.alert.resend-delay", "10s"])
            .dir(home);
        let ready = Readiness::Http { url: format!("http://{address}/-/ready"), ca: None };
        Self { part: Part::new(name, launch, dir, ready), metrics, _port: port }
    }

    /// Makes exactly these alerts fire, each on a cluster.
    fn set_faults(&self, faults: &[(&str, &str)]) {
        let lines = faults.iter().map(|(kind, cluster)| format!("fault{{kind=\"{kind}\",cluster=\"{cluster}\"}} 1\n"));
        *self.metrics.lock() = lines.collect::<Vec<_>>().concat();
    }

    async fn wait_until_firing(&self, name: &str) {
        eventually(&format!("{name} to fire in {}", self.part.name()), || async {
            let alerts = self.part.get("/api/v1/alerts").await?.text().await?;
            Ok(if alerts.contains(&format!(r#""alertname":"{name}""#)) { Ok(()) } else { Err(alerts) })
        })
        .await;
    }

    fn signal(&self, signal: Signal) {
        kill(Pid::from_raw(self.part.pid().unwrap().try_into().unwrap()), signal).unwrap();
    }
}

struct Stack {
    fleet: Fleet,
    replicas: [Replica; 2],
    /// The names of the alerts that the default receiver has got.
    pages: Arc<Mutex<BTreeSet<String>>>,
    _dir: TestDir,
}

impl Stack {
    /// Starts a fleet. Its Alertmanager and the replicas do not run yet.
    async fn prepare(name: &str) -> Self {
        let dir = TestDir::new(name).unwrap();
        let options = Options::new(dir.path().join("playground"), 2, 1).named(&[CANARY, WEST]);
        let fleet = start_fleet(options.with_alertmanagers(1, &[])).await;
        fleet.configure(|config| config["alerts"]["warmUpSeconds"] = json!(20)).await.unwrap();
        fleet.stop_part("alertmanager-1").await.unwrap();

        let pages = Arc::<Mutex<BTreeSet<String>>>::default();
        let recorded = Arc::clone(&pages);
        let page = async move |Json(notification): Json<Value>| {
            let alerts = notification["alerts"].as_array().unwrap().iter();
            recorded.lock().extend(alerts.map(|alert| alert["labels"]["alertname"].as_str().unwrap().to_owned()));
        };
        let pager = serve(Router::new().route("/", post(page))).await;
        let alertmanager = &fleet.alertmanagers()[0];
        let config = json!({
            "route": {
                "receiver": "pager", "group_by": ["namespace"], "group_wait": "1s", "group_interval": "1h",
                "routes": [{"matchers": ["alertname = Watchdog"], "receiver": "null"}],
            },
            "inhibit_rules": [{"source_matchers": ["alertname = NodeDown"], "target_matchers": ["alertname = Latency"]}],
            "receivers": [{"name": "null"}, {"name": "pager", "webhook_configs": [{"url": format!("http://{pager}/")}]}],
        });
        alertmanager.set_config(&config).unwrap();
        let first = Replica::prepare("prometheus-0", dir.path(), alertmanager).await;
        let second = Replica::prepare("prometheus-1", dir.path(), alertmanager).await;
        Self { fleet, replicas: [first, second], pages, _dir: dir }
    }

    async fn start(name: &str) -> Self {
        let stack = Self::prepare(name).await;
        stack.fleet.start_part("alertmanager-1").await.unwrap();
        for replica in &stack.replicas {
            replica.part.start().await.unwrap();
        }
        stack
    }

    async fn stop(self) {
        for replica in &self.replicas {
            replica.part.stop().await;
        }
        stop_fleet(self.fleet).await;
    }

    fn alertmanager(&self) -> &Alertmanager {
        &self.fleet.alertmanagers()[0]
    }

    fn set_faults(&self, faults: &[(&str, &str)]) {
        for replica in &self.replicas {
            replica.set_faults(faults);
        }
    }

    /// Waits until Alertmanager lists an alert whose start `is_wanted`, and returns that start.
    async fn wait_for_start(&self, name: &str, is_wanted: impl Fn(Timestamp) -> bool) -> Timestamp {
        eventually(&format!("Alertmanager to list {name}"), || async {
            let alerts = self.alertmanager().alerts().await?;
            let named = alerts.iter().filter(|alert| alert.labels["alertname"] == name);
            let starts: Vec<Timestamp> = named.map(|alert| alert.starts_at.parse().unwrap()).collect();
            assert!(starts.len() <= 1, "the alerts of the replicas are not merged: {alerts:?}");
            Ok(starts.first().copied().filter(|start| is_wanted(*start)).ok_or(format!("{starts:?}")))
        })
        .await
    }

    /// Starts a run, and waits until it has reached its pause.
    async fn release(&self, run: i64, pause: u32) {
        apply(&self.fleet, &checkout(run, pause)).await;
        wait_for_status(&self.fleet, "checkout", "to update the canary", |status| {
            status.run == run && status.counts.healthy > 0
        })
        .await;
    }

    async fn assert_rolled_back_by(&self, run: i64, alert: &str) {
        let status = wait_for_run(&self.fleet, "checkout", run, Phase::RolledBack).await;
        assert_eq!((status.counts.rolled_back, status.counts.not_started), (1, 1));
        let cause = format!("Run {run} failed: 1 alert fired ({alert} on cluster {CANARY})");
        wait_for_describe(&self.fleet, "checkout", &[&cause]).await;
    }

    async fn wait_for_message(&self, reason: &str, text: &str) {
        wait_for_status(&self.fleet, "checkout", &format!("to hold with {reason}: {text}"), |status| {
            let waiting = status.waiting_on.as_ref();
            waiting.is_some_and(|waiting| waiting.reason.to_string() == reason && waiting.message.contains(text))
        })
        .await;
    }
}

fn image(run: i64) -> String {
    format!("registry.example.com/checkout:v2.{run}")
}

fn checkout(run: i64, pause: u32) -> String {
    let alerts = json!({"match": {"severity": "critical", "team": TEAM}, "watchdog": {"silentSeconds": 30}});
    let targets = format!("targetClusters: [{CANARY}, {WEST}]\n  analysis: {{alerts: {alerts}}}");
    let strategy = format!("{{canary: {{steps: [{{setWeight: 10, pause: {pause}}}], soak: 1}}}}");
    rollout("checkout", &targets, &image(run), &strategy)
}

#[tokio::test(flavor = "multi_thread")]
async fn grouped_silenced_and_inhibited_alerts_count_until_they_end() {
    let stack = Stack::start("alert-muting").await;

    // The default receiver still pages. The canary's alert then waits for the next notification of its group.
    stack.release(1, LONG_PAUSE).await;
    stack.set_faults(&[("NodeDown", WEST)]);
    eventually("the page", || async { Ok(stack.pages.lock().contains("NodeDown").then_some(()).ok_or(String::new())) })
        .await;
    stack.set_faults(&[("NodeDown", WEST), ("Errors", CANARY)]);
    stack.assert_rolled_back_by(1, "Errors").await;
    assert!(!stack.pages.lock().contains("Errors"));

    // NodeDown inhibits Latency. A user silences Errors, and repairs its cause.
    let now = Timestamp::now();
    let silence = json!({
        "matchers": [{"name": "alertname", "value": "Errors", "isRegex": false}], "createdBy": "ada", "comment": "known",
        "startsAt": now.to_string(), "endsAt": (now + SignedDuration::from_hours(1)).to_string(),
    });
    let request = reqwest::Client::new().post(format!("{}/api/v2/silences", stack.alertmanager().url()));
    request.json(&silence).send().await.unwrap().error_for_status().unwrap();
    stack.set_faults(&[("NodeDown", WEST)]);
    for (run, alert) in [(2, "Latency"), (3, "Errors")] {
        stack.release(run, LONG_PAUSE).await;
        stack.set_faults(&[("NodeDown", WEST), (alert, CANARY)]);
        stack.assert_rolled_back_by(run, alert).await;
        let url = format!("{}/api/v2/alerts?active=false", stack.alertmanager().url());
        let muted = reqwest::get(url).await.unwrap().text().await.unwrap();
        assert_contains_all(&muted, &[alert]);
    }

    // The silenced alert ends without a notification.
    stack.set_faults(&[]);
    stack.release(4, 1).await;
    wait_for_run(&stack.fleet, "checkout", 4, Phase::Succeeded).await;
    stack.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn start_that_moves_between_replicas_and_a_restart_mislead_no_gate() {
    let stack = Stack::prepare("alert-replicas").await;
    let fleet = &stack.fleet;
    let [early, late] = &stack.replicas;

    // Nothing is updated while Alertmanager is unreachable.
    let arguments = ["plan", "-f", "-", "--controller", &controllers::dashboard_url(fleet)];
    let unreachable = format!("cannot read the alerts of Alertmanager {}", stack.alertmanager().url());
    let plan =
        fleet.plugin().ok_with_input(&arguments, &checkout(1, 40)).await.unwrap_or_else(|error| format!("{error:#}"));
    assert_contains_all(&plan, &["would not start", &unreachable]);
    apply(fleet, &checkout(1, 40)).await;
    stack.wait_for_message("SourceUnreachable", &unreachable).await;
    let arguments = ["check", "--controller", &controllers::dashboard_url(fleet)];
    let report = fleet.plugin().ok(&arguments).await.unwrap_or_else(|error| format!("{error:#}"));
    assert_contains_all(&report, &["sources: rollout checkout", &unreachable]);
    assert_eq!(members_with(fleet, &image(1)).await, [""; 0]);

    // The start of the watchdog moves back, in a pause that is longer than `silentSeconds`.
    early.part.start().await.unwrap();
    early.wait_until_firing("Watchdog").await;
    early.signal(Signal::SIGSTOP);
    fleet.start_part("alertmanager-1").await.unwrap();
    late.part.start().await.unwrap();
    let first_start = stack.wait_for_start("Watchdog", |_| true).await;
    wait_for_reason(fleet, "checkout", "Pause").await;
    early.signal(Signal::SIGCONT);
    stack.wait_for_start("Watchdog", |start| start < first_start).await;
    wait_for_run(fleet, "checkout", 1, Phase::Succeeded).await;

    // An older alert holds the run. A restart first hides it, and then moves its start to after the update.
    early.set_faults(&[("Errors", CANARY)]);
    let first_start = stack.wait_for_start("Errors", |_| true).await;
    stack.release(2, 1).await;
    wait_for_reason(fleet, "checkout", "GateInconclusive").await;
    late.set_faults(&[("Errors", CANARY)]);
    late.wait_until_firing("Errors").await;
    early.part.kill();
    fleet.kill_part("alertmanager-1").await.unwrap();
    stack.wait_for_message("GateNoData", &unreachable).await;
    fleet.start_part("alertmanager-1").await.unwrap();
    stack.wait_for_message("GateNoData", "has just started").await;
    stack.wait_for_start("Errors", |start| start > first_start).await;
    wait_for_reason(fleet, "checkout", "GateInconclusive").await;
    assert_eq!(members_with(fleet, &image(2)).await, [CANARY]);
    late.set_faults(&[]);
    wait_for_run(fleet, "checkout", 2, Phase::Succeeded).await;
    stack.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn flood_in_another_namespace_hides_no_alert() {
    let stack = Stack::start("alert-flood").await;
    let ends_at = (Timestamp::now() + SignedDuration::from_hours(1)).to_string();
    for number in 0..20 {
        let labels =
            json!({"alertname": format!("Noise{number}"), "severity": "critical", "team": TEAM, "namespace": "noisy"});
        let alert = json!({"labels": labels, "annotations": {"text": "x".repeat(1024 * 1024)}, "endsAt": ends_at});
        stack.alertmanager().post(&json!([alert])).await.unwrap();
    }
    stack.release(1, 1).await;
    wait_for_run(&stack.fleet, "checkout", 1, Phase::Succeeded).await;
    stack.release(2, LONG_PAUSE).await;
    stack.set_faults(&[("Errors", CANARY)]);
    stack.assert_rolled_back_by(2, "Errors").await;
    stack.stop().await;
}
