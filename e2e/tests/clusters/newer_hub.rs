//! A real agent whose hub sends messages that only a later release knows.

use std::convert::Infallible;
use std::path::Path;
use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::routing::post;
use axum::{Json, Router};
use crds::{
    BindRequest, Binding, FENCES_CONFIG_MAP, FENCES_KEY, MemberQueryResponse, QueryResult, ReportOutcome, Reports,
};
use e2e::binaries::ProductBinaries;
use e2e::control_plane::Role;
use e2e::harness::TestDir;
use e2e::pki::{CertificateAuthority, MEMBER_ORGANIZATION, REPLICA_ORGANIZATION};
use e2e::process::{Launch, Process};
use e2e::progress::Progress;
use futures::{StreamExt as _, stream};
use mtls::{Credentials, Identity};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::common::{self, EAST, V2, assert_contains_all, eventually};

/// The path and body of a request.
type Received = (String, Vec<u8>);

/// The requests that the hub has received.
#[derive(Clone, Default)]
struct Requests(Arc<Mutex<Vec<Received>>>);

impl Requests {
    fn list<T: DeserializeOwned>(&self, path: &str) -> Vec<T> {
        let requests = self.0.lock();
        let bodies = requests.iter().filter(|(found, _)| found == path);
        bodies.map(|(_, body)| serde_json::from_slice(body).unwrap()).collect()
    }

    async fn wait_for_report(&self, rollout: &str) -> crds::Report {
        eventually(&format!("a report on {rollout}"), || async {
            let mut reports = self.list::<Reports>("/v1/reports").into_iter().flat_map(|batch| batch.reports);
            Ok(reports.find(|report| report.rollout == rollout).ok_or_else(String::new))
        })
        .await
    }

    async fn wait_for_results(&self, id: &str) -> Vec<QueryResult> {
        eventually(&format!("the results of {id}"), || async {
            let mut responses = self.list::<MemberQueryResponse>("/v1/samples").into_iter();
            Ok(responses.find(|response| response.id == id).map(|response| response.results).ok_or_else(String::new))
        })
        .await
    }
}

/// Starts a hub that sends `events` on each stream, and accepts every request. Returns its URL.
async fn start_hub(ca: &CertificateAuthority, events: Vec<Value>, requests: Requests) -> String {
    let bind = async |Json(request): Json<BindRequest>| Json(Binding { serial: 1, cluster_id: request.cluster_id });
    let streams = requests.clone();
    let open_stream = move |heartbeats: Body| async move {
        streams.0.lock().push(("/v1/assignments".to_owned(), b"null".to_vec()));
        let acks = heartbeats.into_data_stream().map(|_| json!({"type": "ack"}));
        Body::from_stream(stream::iter(events).chain(acks).map(|event| Ok::<_, Infallible>(format!("{event}\n"))))
    };
    let record = move |request: Request| async move {
        let path = request.uri().path().to_owned();
        let body = to_bytes(request.into_body(), usize::MAX).await.unwrap();
        requests.0.lock().push((path, body.to_vec()));
    };
    let router =
        Router::new().route("/v1/bind", post(bind)).route("/v1/assignments", post(open_stream)).fallback(record);
    let pair = ca.issue(REPLICA_ORGANIZATION, "controller-1").unwrap();
    let credentials =
        Credentials::from_pem(ca.certificate().as_bytes(), pair.certificate.as_bytes(), pair.key.as_bytes());
    let identity = Identity::new(credentials.unwrap());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    tokio::spawn(async move { mtls::serve(listener, &identity, router, CancellationToken::new()).await });
    url
}

async fn start_agent(dir: &Path, ca: &CertificateAuthority, hub_url: &str, kubeconfig: &Path) -> Process {
    let tls_dir = dir.join("tls");
    ca.write(&ca.issue(MEMBER_ORGANIZATION, EAST).unwrap(), &tls_dir).unwrap();
    let binaries = ProductBinaries::ensure(dir, &Progress::stderr()).await.unwrap();
    let launch = Launch::new(binaries.agent)
        .args(["--member", EAST, "--hub", hub_url, "--identity=agent-1", "--namespace=default"])
        .args(["--listen=127.0.0.1:0", "--operations=127.0.0.1:0"])
        .args([Path::new("--tls-dir"), &tls_dir, Path::new("--kubeconfig"), kubeconfig]);
    Process::start(&launch, &dir.join("agent.log")).unwrap()
}

fn assign(rollout: &str, generation: i64, intent: &str) -> Value {
    let spec = json!({
        "member": EAST, "binding": {"serial": 1}, "rollout": {"name": rollout, "uid": rollout, "run": 1},
        "revision": "aaaa", "intent": intent, "fence": {"epoch": 1, "generation": generation}, "deadlineSeconds": 600,
        "workload": {"kind": "Deployment", "namespace": "shop", "name": rollout, "images": {"app": V2}},
    });
    let object = json!({
        "apiVersion": "rollout.example.com/v1alpha1", "kind": "RolloutAssignment", "metadata": {"name": rollout}, "spec": spec,
    });
    json!({"type": "assign", "assignment": object})
}

fn newer_events() -> Vec<Value> {
    let known_query = json!({"kind": "Deployment", "namespace": "shop", "name": "absent", "images": {}});
    let queries = json!([{"tracesOf": "checkout"}, known_query]);
    vec![
        json!({"type": "greeting"}),
        json!({"type": "greeting", "assignment": {"text": "hello"}}),
        assign("newer", 5, "Rehearse"),
        assign("listed", 9, "Observe"),
        json!({"type": "synced"}),
        json!({"type": "query", "assignment": {"id": "mixed", "atMillis": 1, "timeoutMillis": 60_000, "queries": queries}}),
        json!({"type": "query", "assignment": {"id": "reshaped", "at": "now", "queries": ["up", "up"]}}),
        assign("later", 10, "Observe"),
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn agent_skips_unknown_messages_and_keeps_its_stream() {
    let dir = TestDir::new("newer-hub").unwrap();
    let cluster = common::cluster(&dir, EAST, Role::Hub).await;
    let kubectl = cluster.kubectl();
    let crd = e2e::disk::read(&e2e::repository().join("deploy/crds/rolloutassignments.yaml")).unwrap();
    kubectl.apply_server_side(&crd).await.unwrap();
    kubectl.wait_for_resources(&["rolloutassignments"]).await.unwrap();
    let ca = CertificateAuthority::new("hub").unwrap();
    let requests = Requests::default();
    let hub_url = start_hub(&ca, newer_events(), requests.clone()).await;
    let _agent = start_agent(dir.path(), &ca, &hub_url, cluster.kubeconfig()).await;

    for known in ["listed", "later"] {
        assert_eq!(requests.wait_for_report(known).await.status.outcome, ReportOutcome::WorkloadMissing);
    }
    let rejected = requests.wait_for_report("newer").await.status;
    assert_eq!((rejected.outcome, rejected.fence.generation), (ReportOutcome::Rejected, 5));
    assert_contains_all(&rejected.message, &["Rehearse", "upgrade the agent"]);
    let mixed = requests.wait_for_results("mixed").await;
    assert!(matches!(mixed[..], [QueryResult::Failed(_), QueryResult::Finished(..)]), "{mixed:?}");
    let reshaped = requests.wait_for_results("reshaped").await;
    assert!(matches!(reshaped[..], [QueryResult::Failed(_), QueryResult::Failed(_)]), "{reshaped:?}");
    assert_eq!(requests.list::<Value>("/v1/assignments").len(), 1, "the agent reconnected");

    let fences: Value = serde_json::from_str(
        &kubectl.ok(&["get", "configmap", FENCES_CONFIG_MAP, "-n=default", "-o=json"]).await.unwrap(),
    )
    .unwrap();
    let marks: Value = serde_json::from_str(fences["data"][FENCES_KEY].as_str().unwrap()).unwrap();
    assert_eq!(marks["synced"], true);
    assert!(
        marks["floor"]["generation"].as_i64().unwrap() < 5,
        "an upgraded agent would reject the skipped assignment"
    );
    let log = e2e::disk::read(&dir.path().join("agent.log")).unwrap();
    assert_eq!(log.lines().filter(|line| line.contains("greeting")).count(), 1, "{log}");
}
