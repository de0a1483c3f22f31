//! Tests of the reads, against a scripted Alertmanager.

use axum::extract::Query;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use axum::{Json, Router};
use rollout_core::AlertQuery;
use serde_json::json;

use super::client::MAX_MEBIBYTES;
use super::*;
use crate::config::{Credentials, Headers, ReceiverConfig, Server, ServerTls, Settings};
use crate::testing::environment::{serve, unsynced_caches, wait_until};
use crate::testing::gate::replica_with_analysis;

const LONG_AGO: &str = "2020-01-01T00:00:00.000Z";

#[derive(Clone)]
struct FakeAlertmanager {
    address: String,
    /// The filter of each request for alerts.
    requests: Arc<Mutex<Vec<String>>>,
    started_at: Arc<Mutex<String>>,
}

impl FakeAlertmanager {
    /// Starts a server that answers each filter with the script's response.
    async fn start(script: fn(&Self, &str) -> Response) -> Self {
        let started_at = Arc::new(Mutex::new(LONG_AGO.to_owned()));
        let fake = Self { address: String::new(), requests: Arc::default(), started_at: Arc::clone(&started_at) };
        let served = fake.clone();
        let list = async move |Query(parameters): Query<Vec<(String, String)>>| {
            let filter = parameters.into_iter().map(|(_, matcher)| matcher).collect::<Vec<_>>().join(",");
            served.requests.lock().push(filter.clone());
            script(&served, &filter)
        };
        let status = async move || Json(json!({"uptime": *started_at.lock()}));
        let routes = Router::new().route("/api/v2/alerts", get(list)).route("/api/v2/status", get(status));
        Self { address: serve(routes).await, ..fake }
    }

    fn take_requests(&self) -> Vec<String> {
        std::mem::take(&mut self.requests.lock())
    }

    fn configure(&self, settings: &SharedSettings) {
        let server = Server {
            address: self.address.clone(),
            tls: ServerTls::default(),
            credentials: Credentials::None,
            headers: Headers::default(),
        };
        let mut changed = Settings::clone(&settings.get());
        changed.alerts.alertmanagers = vec![ReceiverConfig { server, timeout: Duration::from_mins(1) }];
        settings.set(changed);
    }

    fn connect(&self) -> Alertmanagers {
        let settings = Arc::clone(&unsynced_caches().settings);
        self.configure(&settings);
        Alertmanagers::new(settings, Secrets::none())
    }
}

fn one_alert() -> Response {
    let labels = json!({"alertname": "Errors", "severity": "critical"});
    let never = "9999-12-31T23:59:59.000Z";
    Json(json!([{"labels": labels, "startsAt": LONG_AGO, "updatedAt": LONG_AGO, "endsAt": never}])).into_response()
}

fn critical_in(namespace: &str) -> AlertQueries {
    let query = AlertQuery::Matching([("severity".to_owned(), "critical".to_owned())].into());
    [(query, Some([namespace.to_owned()].into()))].into()
}

fn problem_of(readings: AlertReadings) -> Option<AlertmanagerProblem> {
    readings.into_values().next().unwrap().problem.map(|(_, problem)| problem)
}

#[tokio::test]
async fn rule_27_one_request_serves_all_rollouts_with_the_same_match() {
    let fake = FakeAlertmanager::start(|_, _| one_alert()).await;
    let rollouts: Vec<_> = (0..100).map(|number| critical_in(&format!("team-{number}"))).collect();
    let mut memory = Memory::default();
    fake.connect().read_round(&Vec::from_iter(&rollouts), &mut memory).await;
    assert_eq!(fake.take_requests(), [r#"severity="critical""#]);
    let reading = memory.select_readings(&rollouts[7]).into_values().next().unwrap();
    assert_eq!((reading.alerts.len(), reading.problem), (1, None));
}

#[tokio::test]
async fn rule_27_flood_blinds_only_the_gates_of_its_namespace() {
    let fake = FakeAlertmanager::start(|_, filter| {
        if filter.contains("shop") { one_alert() } else { " ".repeat(MAX_MEBIBYTES * 1024 * 1024 + 1).into_response() }
    })
    .await;
    let alertmanagers = fake.connect();
    let [noisy, shop] = ["noisy", "shop"].map(critical_in);
    let mut memory = Memory::default();
    for expected_requests in [3, 2] {
        alertmanagers.read_round(&[&noisy, &shop], &mut memory).await;
        assert_eq!(fake.take_requests().len(), expected_requests);
        assert_eq!(problem_of(memory.select_readings(&shop)), None);
        let too_large = AlertmanagerProblem::TooLarge { mebibytes: MAX_MEBIBYTES };
        assert_eq!(problem_of(memory.select_readings(&noisy)), Some(too_large));
    }
}

#[tokio::test]
async fn rule_27_refusal_and_foreign_response_are_no_evidence() {
    let refusing = FakeAlertmanager::start(|_, _| StatusCode::FORBIDDEN.into_response()).await;
    let login_page = FakeAlertmanager::start(|_, _| "<html>".into_response()).await;
    for (fake, expected) in [(refusing, "GET /api/v2/alerts: HTTP 403"), (login_page, "not a response of Alertmanager")]
    {
        let problem = problem_of(fake.connect().read_once(&critical_in("shop")).await);
        assert!(matches!(&problem, Some(AlertmanagerProblem::Failed(text)) if text.contains(expected)), "{problem:?}");
    }
}

#[tokio::test]
async fn rule_27_restart_during_a_read_is_no_evidence() {
    let fake = FakeAlertmanager::start(|fake, _| {
        *fake.started_at.lock() = jiff::Timestamp::now().to_string();
        Json(json!([])).into_response()
    })
    .await;
    let problem = problem_of(fake.connect().read_once(&critical_in("shop")).await);
    assert!(matches!(problem, Some(AlertmanagerProblem::WarmingUp { .. })), "{problem:?}");
}

#[test]
fn label_values_and_namespaces_stay_text() {
    let labels = [("team", "a\",b=~\"\\\n"), ("x=\"y\",z", "c")].map(|(name, value)| (name.into(), value.into()));
    let namespaces = Some([".*".to_owned(), "shop".to_owned()].into());
    let filter = Filter { query: AlertQuery::Matching(labels.into()), namespaces };
    assert_eq!(filter.to_matchers(), [r#"team="a\",b=~\"\\\n""#, r#"namespace=~"\\.\\*|shop|""#]);
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_27_leader_reads_only_for_a_run_with_an_alert_gate() {
    let fake = FakeAlertmanager::start(|_, _| one_alert()).await;
    let idle = unsynced_caches();
    refresh_readings(&idle, &fake.connect(), &mut Memory::default()).await;
    assert_eq!(fake.take_requests(), [""; 0]);

    let analysis = json!({"defaultGate": false, "alerts": {"match": {"severity": "critical"}}});
    let replica = replica_with_analysis(1, analysis, None).await;
    let caches = &replica.caches;
    fake.configure(&caches.settings);
    let stop = CancellationToken::new();
    let task = tokio::spawn(run(Arc::clone(caches), Arc::clone(&replica.context.alertmanagers), stop.clone()));
    let has_readings = || !caches.snapshot("u", &caches.member_facts()).inputs.alerts.is_empty();
    wait_until("a reading", has_readings).await;
    stop.cancel();
    task.await.unwrap();
    assert!(!has_readings(), "a later term must not use the readings");
    replica.close().await;
}
