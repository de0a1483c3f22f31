//! Test fixtures: a rollout with an open gate and a scripted Prometheus.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::http::StatusCode;
use axum::{Json, Router};
use crds::{
    FINALIZER, Fence, Intent, Report, ReportOutcome, RolloutAssignmentSpec, RolloutAssignmentStatus,
    WorkloadObservation,
};
use rollout_core::{
    AlertReading, DueMeasurements, GateSettings, Inputs, RolloutState, TimeDelta, Timestamp, alert_queries, decide,
    measurements_due,
};
use serde_json::{Value, json};

use crate::cache::{Caches, Snapshot};
use crate::common::keys;
use crate::common::records::{HeaderRecord, PlanRecord, ReachabilityRecord, put};
use crate::config::{Settings, SourceConfig};
use crate::testing::environment::{member_names, serve};
use crate::testing::replica::TestReplica;

/// How long the gate has been open. Its interval is one hour, so exactly one measurement is due.
const OPEN_FOR: TimeDelta = TimeDelta::from_mins(90);

/// A fake Prometheus that records its queries.
pub(crate) struct FakePrometheus {
    /// The source configuration, named "central".
    pub config: SourceConfig,
    queries: Arc<Mutex<Vec<String>>>,
}

impl FakePrometheus {
    /// Starts a server that responds to each query with the script's `data` or error code.
    pub async fn start(script: fn(&str) -> Result<Value, StatusCode>) -> Self {
        let queries = Arc::<Mutex<Vec<String>>>::default();
        let recorded = Arc::clone(&queries);
        let handler = move |form: String| {
            let url = reqwest::Url::parse(&format!("http://form/?{form}")).unwrap();
            let query = url.query_pairs().find(|(name, _)| name == "query").unwrap().1.into_owned();
            recorded.lock().unwrap().push(query.clone());
            std::future::ready(match script(&query) {
                Ok(mut data) => {
                    // A script puts the warnings of a response into its data.
                    let warnings = data.as_object_mut().and_then(|data| data.remove("warnings")).unwrap_or(json!([]));
                    (StatusCode::OK, Json(json!({"status": "success", "data": data, "warnings": warnings})))
                }
                Err(code) => {
                    let kind = if code.is_client_error() { "execution" } else { "unavailable" };
                    (code, Json(json!({"status": "error", "errorType": kind, "error": "no"})))
                }
            })
        };
        let address = prometheus_query::Address::parse(&serve(Router::new().fallback(handler)).await).unwrap();
        let config =
            SourceConfig { retries: 0, timeout: Duration::from_mins(1), ..SourceConfig::new("central", address) };
        Self { config, queries }
    }

    /// Returns the queries received so far.
    pub fn queries(&self) -> Vec<String> {
        self.queries.lock().unwrap().clone()
    }
}

/// Returns one series per member in the query, in reverse order. Each value is the member's number, such as 7 for
/// `m007`.
pub(crate) fn member_series(query: &str) -> Value {
    let named = member_names(300).into_iter().enumerate().rev().filter(|(_, name)| query.contains(name));
    let series = named.map(|(number, name)| json!({"metric": {"cluster": name}, "value": [1, number.to_string()]}));
    json!({"resultType": "vector", "result": series.collect::<Vec<_>>()})
}

/// Returns a per-member metric with the given range that passes below 1.
pub(crate) fn metric(name: &str, range: &str) -> Value {
    let query = format!(r#"sum(rate({name}{{cluster="{{{{cluster}}}}"}}[{range}]))"#);
    json!({"name": name, "query": query, "condition": "value < 1"})
}

/// Returns a replica whose rollout "u" has updated `members` members and is paused. Without `source`, the gate queries
/// the agents.
pub(crate) async fn replica_with_open_gate(
    members: usize,
    metrics: &[Value],
    source: Option<&FakePrometheus>,
) -> TestReplica {
    replica_with_analysis(members, json!({"defaultGate": false, "metrics": metrics}), source).await
}

/// Like [`replica_with_open_gate`], with any `spec.analysis`.
pub(crate) async fn replica_with_analysis(
    members: usize,
    mut analysis: Value,
    source: Option<&FakePrometheus>,
) -> TestReplica {
    analysis["from"] = json!(if source.is_some() { "Hub" } else { "Member" });
    analysis["interval"] = json!(3_600);
    let (replica, members) = (TestReplica::mirrored().await, member_names(members));
    let sources: Vec<_> = source.iter().map(|source| source.config.clone()).collect();
    let gates = GateSettings {
        sources: sources.iter().map(|item| item.name.clone()).collect(),
        has_alertmanager: true,
        ..GateSettings::default()
    };
    replica.set_settings(Settings { gates: Arc::new(gates), sources, ..Settings::default() });
    let reachable = ReachabilityRecord {
        reachable: true,
        since: Timestamp::from_millis(1),
        last_seen: Some(Timestamp::from_millis(1)),
    };
    replica.write(members.iter().map(|name| put(keys::reachability(name), &reachable).unwrap()).collect()).await;
    let rollout = json!({
        "metadata": {"name": "checkout", "uid": "u", "generation": 1, "finalizers": [FINALIZER]},
        "spec": {
            "targetClusters": members,
            "workload": {"kind": "Deployment", "namespace": "shop", "name": "checkout", "images": {"app": "v2"}},
            "rolloutStrategy": {"minReadySeconds": 0, "maxConcurrency": "100%", "canary": {"steps": [{"setWeight": 100, "pause": 86_400}]}},
            "analysis": analysis,
        },
    });
    replica.caches.hub.update(|hub| hub.populate(vec![serde_json::from_value(rollout).unwrap()], &members));
    let (state, inputs) = run_until_pause(&replica.caches);
    replica.write(vec![put(keys::header("u"), &HeaderRecord::of(&state)).unwrap()]).await;
    let mut operations = vec![put(keys::plan("u"), &PlanRecord::of(&state)).unwrap()];
    for name in &members {
        operations.push(put(keys::member("u", name), &state.members[name.as_str()]).unwrap());
        operations.push(put(keys::assignment(name, "checkout"), &inputs.assignments[name.as_str()]).unwrap());
    }
    replica.write(operations).await;
    // Reports must carry the fences that the store assigned.
    let assigned = replica.caches.mirror.read().assignments_by_rollout("u");
    let reports =
        assigned.iter().map(|(name, item)| put(keys::report(name, "checkout"), &successful_report(item)).unwrap());
    replica.write(reports.collect()).await;
    replica
}

/// Returns the measurements that are due now.
pub(crate) fn due_measurements(replica: &TestReplica) -> DueMeasurements {
    let snapshot = replica.caches.snapshot("u", &replica.caches.member_facts());
    measurements_due(&snapshot.state, &snapshot.inputs)
}

fn run_until_pause(caches: &Caches) -> (RolloutState, Inputs) {
    let Snapshot { mut state, mut inputs, .. } = caches.snapshot("u", &caches.member_facts());
    inputs.now -= OPEN_FOR;
    for generation in 1..10 {
        let decision = decide(&state, &inputs);
        inputs.apply_commands(&decision.commands, Fence { epoch: 1, generation });
        inputs.reports =
            inputs.assignments.iter().map(|(name, item)| (name.clone(), successful_report(item).status)).collect();
        state = decision.state;
        let no_alerts = AlertReading { at: inputs.now, alerts: Arc::default(), problem: None };
        inputs.alerts = alert_queries(&state, &inputs).into_keys().map(|query| (query, no_alerts.clone())).collect();
        for request in measurements_due(&state, &inputs).requests.iter().filter(|request| request.is_preflight()) {
            let results = vec![crds::QueryResult::Values(vec![0.0]); request.queries.len()];
            let fact = rollout_core::record_results(request, &inputs.evidence, &results);
            inputs.evidence.extend(fact);
        }
    }
    assert!(rollout_core::is_measured(&state), "no gate is open: {state:?}, {:?}", inputs.desired);
    (state, inputs)
}

fn successful_report(spec: &RolloutAssignmentSpec) -> Report {
    let (images, outcome, applied_hash) = match spec.intent {
        Intent::Observe => ([("app".to_owned(), "v1".to_owned())].into(), ReportOutcome::Observed, None),
        _ => (spec.images().clone(), ReportOutcome::Healthy, spec.content_hash()),
    };
    let workload = Some(WorkloadObservation {
        images: images.into(),
        healthy: true,
        desired: 2,
        ..WorkloadObservation::default()
    });
    let status = RolloutAssignmentStatus { fence: spec.fence, outcome, applied_hash, workload, ..Default::default() };
    Report::new(spec, status)
}
