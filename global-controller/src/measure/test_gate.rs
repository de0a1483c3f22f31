//! A test's rollout whose gate is open, and a Prometheus that answers as the test says.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::http::StatusCode;
use axum::{Json, Router};
use crds::{
    FINALIZER, Fence, Intent, Report, ReportOutcome, RolloutAssignmentSpec, RolloutAssignmentStatus,
    WorkloadObservation,
};
use rollout_core::{DueMeasurements, GateSettings, Inputs, Millis, RolloutState, decide, measurements_due};
use serde_json::{Value, json};

use crate::config::{Settings, SourceConfig};
use crate::keys;
use crate::pictures::{Look, Pictures};
use crate::records::{HeaderRecord, PlanRecord, ReachRecord, put};
use crate::test_replica::Replica;
use crate::test_world::{names, serve};

/// The time for which the gate has been open. Its interval is an hour, so one measurement is due, and no second one.
const OPEN_FOR: Millis = 90 * 60 * 1000;

/// A Prometheus that notes its queries.
pub(super) struct Prometheus {
    /// The configuration of the source, whose name is "central".
    pub config: SourceConfig,
    asked: Arc<Mutex<Vec<String>>>,
}

impl Prometheus {
    /// A server that answers each query with the script's `data`, or with the code of its failure.
    pub async fn start(script: fn(&str) -> Result<Value, StatusCode>) -> Self {
        let asked = Arc::<Mutex<Vec<String>>>::default();
        let noted = Arc::clone(&asked);
        let answer = move |form: String| {
            let url = reqwest::Url::parse(&format!("http://form/?{form}")).unwrap();
            let query = url.query_pairs().find(|(name, _)| name == "query").unwrap().1.into_owned();
            noted.lock().unwrap().push(query.clone());
            std::future::ready(match script(&query) {
                Ok(data) => (StatusCode::OK, Json(json!({"status": "success", "data": data}))),
                Err(code) => {
                    let kind = if code.is_client_error() { "execution" } else { "unavailable" };
                    (code, Json(json!({"status": "error", "errorType": kind, "error": "no"})))
                }
            })
        };
        let config = SourceConfig::of_address(&serve(Router::new().fallback(answer)).await);
        let config = SourceConfig { name: "central".to_owned(), retries: 0, timeout: Duration::from_mins(1), ..config };
        Self { config, asked }
    }

    /// The queries so far.
    pub fn asked(&self) -> Vec<String> {
        self.asked.lock().unwrap().clone()
    }
}

/// The series of the members that a query names, last one first. The value of each is its number: 7 for `m007`.
pub(super) fn numbers(query: &str) -> Value {
    let named = names(300).into_iter().enumerate().rev().filter(|(_, name)| query.contains(name));
    let series = named.map(|(number, name)| json!({"metric": {"cluster": name}, "value": [1, number.to_string()]}));
    json!({"resultType": "vector", "result": series.collect::<Vec<_>>()})
}

/// A metric of each member that looks back over this range, and passes below 1.
pub(super) fn metric(name: &str, range: &str) -> Value {
    let query = format!(r#"sum(rate({name}{{cluster="{{{{cluster}}}}"}}[{range}]))"#);
    json!({"name": name, "query": query, "condition": "value < 1"})
}

/// A replica whose rollout "u" has updated so many members and is in a pause. Without a Prometheus, agents are asked.
pub(super) async fn gated(members: usize, metrics: &[Value], source: Option<&Prometheus>) -> Replica {
    let (replica, members) = (Replica::mirrored().await, names(members));
    let sources: Vec<_> = source.iter().map(|source| source.config.clone()).collect();
    let gates =
        GateSettings { sources: sources.iter().map(|one| one.name.clone()).collect(), ..GateSettings::default() };
    replica.set_settings(Settings { gates: Arc::new(gates), sources, ..Settings::default() });
    let heard = ReachRecord { reachable: true, since: 1, last_heard: 1 };
    replica.write(members.iter().map(|name| put(keys::reach(name), &heard).unwrap()).collect()).await;
    let rollout = json!({
        "metadata": {"name": "checkout", "uid": "u", "generation": 1, "finalizers": [FINALIZER]},
        "spec": {
            "targetClusters": members,
            "workload": {"kind": "Deployment", "namespace": "shop", "name": "checkout", "images": {"app": "v2"}},
            "rolloutStrategy": {"maxConcurrency": "100%", "canary": {"steps": [{"setWeight": 100, "pause": 86_400}]}},
            "analysis": {"from": if source.is_some() { "Hub" } else { "Member" }, "interval": 3_600, "metrics": metrics},
        },
    });
    replica.pictures.change_hub(|hub| hub.fill(vec![serde_json::from_value(rollout).unwrap()], &members));
    let (state, inputs) = until_pause(&replica.pictures);
    replica.write(vec![put(keys::header("u"), &HeaderRecord::of(&state)).unwrap()]).await;
    let mut then = vec![put(keys::plan("u"), &PlanRecord::of(&state)).unwrap()];
    for name in &members {
        then.push(put(keys::member("u", name), &state.members[name]).unwrap());
        then.push(put(keys::assignment(name, "checkout"), &inputs.assignments[name].spec).unwrap());
    }
    replica.write(then).await;
    // The store has given the fences that reports must name.
    let assigned = replica.pictures.mirror().assigned("u");
    let reports = assigned.iter().map(|(name, one)| put(keys::report(name, "checkout"), &obeyed(&one.spec)).unwrap());
    replica.write(reports.collect()).await;
    replica
}

/// The measurements that the gate asks for now.
pub(super) fn due(replica: &Replica) -> DueMeasurements {
    let look = replica.pictures.look("u", &replica.pictures.member_facts());
    measurements_due(&look.state, &look.inputs)
}

fn until_pause(pictures: &Pictures) -> (RolloutState, Inputs) {
    let Look { mut state, mut inputs, .. } = pictures.look("u", &pictures.member_facts());
    inputs.now -= OPEN_FOR;
    for generation in 1..10 {
        let decision = decide(&state, &inputs);
        inputs.follow("checkout", &decision.commands, Fence { epoch: 1, generation });
        inputs.reports =
            inputs.assignments.iter().map(|(name, one)| (name.clone(), obeyed(&one.spec).status)).collect();
        state = decision.state;
    }
    assert!(state.is_measured(), "no gate is open: {state:?}, {:?}", inputs.desired);
    (state, inputs)
}

fn obeyed(spec: &RolloutAssignmentSpec) -> Report {
    let (images, outcome, applied_hash) = match spec.intent {
        Intent::Observe => ([("app".to_owned(), "v1".to_owned())].into(), ReportOutcome::Observed, None),
        _ => (spec.images().clone(), ReportOutcome::Healthy, spec.content_hash()),
    };
    let workload = Some(WorkloadObservation { images, healthy: true, desired: 2, ..WorkloadObservation::default() });
    let status = RolloutAssignmentStatus { fence: spec.fence, outcome, applied_hash, workload, ..Default::default() };
    Report::new(spec, status)
}
