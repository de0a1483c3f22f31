//! Compares the resident memory and CPU time of an idle agent with a peer's, side by side on the same member.
//!
//! The peer is the Open Cluster Management work agent, built from its Go module. It only applies objects; heartbeats
//! and certificates, which the ClusterRollout agent also handles, belong to a separate process in that project. Each
//! agent manages one Deployment.
#![allow(clippy::unwrap_used, clippy::print_stdout, clippy::cast_precision_loss)]

use std::path::{Path, PathBuf};
use std::time::Duration;

use e2e::assets::published_file;
use e2e::harness::TestDir;
use e2e::playground::{Options, Playground, samples};
use e2e::ports::Port;
use e2e::process::{Launch, Process, cpu_seconds, resident_kibibytes};
use e2e::progress::Progress;
use serde_json::{Value, json};
use tokio::process::Command;
use tokio::time::sleep;

const PEER_VERSION: &str = "v1.0.0";
const HUB_CRD: &str = "manifests/cluster-manager/hub/0000_00_work.open-cluster-management.io_manifestworks.crd.yaml";
const MEMBER_CRD: &str =
    "manifests/klusterlet/managed/0000_01_work.open-cluster-management.io_appliedmanifestworks.crd.yaml";
const MEMBER: &str = "member-1";
/// Warm-up time before the measurement starts.
const WARM_UP: Duration = Duration::from_mins(1);
const MEASURE_DURATION: Duration = Duration::from_mins(5);

const ROLLOUT: &str = "
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: checkout}
spec:
  targetClusters: [member-1]
  workload: {kind: Deployment, namespace: shop, name: checkout, images: {app: 'registry.example.com/checkout:v2'}}
  rolloutStrategy: {canary: {steps: [{setWeight: 100}], soak: 0}}
";

#[tokio::main]
async fn main() {
    let dir = TestDir::new("bench-agent").unwrap();
    let peer_crds = [read_crd("manifestworks", HUB_CRD).await, read_crd("appliedmanifestworks", MEMBER_CRD).await];
    let binary = build_peer(dir.path()).await;
    let playground = Playground::up(Options::new(dir.path(), 1, 1), Progress::stderr()).await.unwrap();
    let (hub, port) = (playground.kubectl(), Port::reserve().unwrap());
    let peer = start_peer(&playground, &peer_crds, &binary, &port).await;
    hub.apply_server_side(ROLLOUT).await.unwrap();
    hub.ok(&["wait", "csro/checkout", "--for=jsonpath={.status.phase}=Succeeded", "--timeout=100s"]).await.unwrap();
    hub.ok(&["wait", "-n", MEMBER, "manifestwork/peer", "--for=condition=Applied", "--timeout=100s"]).await.unwrap();
    sleep(WARM_UP).await;

    let pids = [playground.pid(&format!("{MEMBER}/agent")).unwrap().unwrap(), peer.pid()];
    let seconds = |pid: u32| cpu_seconds(&pid.to_string()).unwrap();
    let before = pids.map(seconds);
    sleep(MEASURE_DURATION).await;
    assert_eq!(peer.exit_status(), None, "the peer exited");
    let memory = pids.map(|pid| resident_kibibytes(pid).unwrap() as f64 / 1024.0);
    let millicores =
        [0, 1].map(|index| (seconds(pids[index]) - before[index]) / MEASURE_DURATION.as_secs_f64() * 1000.0);
    println!("Idle for {}s, compared with the work agent of OCM {PEER_VERSION}:", MEASURE_DURATION.as_secs());
    println!("{:>14} {:>8} {:>8} {:>8}", "", "ours", "peer", "ratio");
    for (metric, [ours, theirs]) in [("resident MiB", memory), ("millicores", millicores)] {
        println!("{metric:>14} {ours:>8.2} {theirs:>8.2} {:>8.2}", ours / theirs);
    }
    playground.stop().await;
}

/// Returns a CRD from the peer's repository or `THIRD_PARTY_DIR`.
async fn read_crd(resource: &str, path: &str) -> String {
    let url = format!("https://raw.githubusercontent.com/open-cluster-management-io/ocm/{PEER_VERSION}/{path}");
    let file = published_file(&url, &format!("ocm-{resource}-{PEER_VERSION}.yaml")).await.unwrap();
    std::fs::read_to_string(file).unwrap()
}

async fn build_peer(dir: &Path) -> PathBuf {
    eprintln!("Building the work agent of OCM {PEER_VERSION} (about 6m on two cores the first time)");
    let mut go = Command::new("go");
    go.arg("install").arg(format!("open-cluster-management.io/ocm/cmd/work@{PEER_VERSION}"));
    assert!(go.env("CGO_ENABLED", "0").env("GOBIN", dir).status().await.unwrap().success());
    dir.join("work")
}

/// Starts the peer with the arguments that its operator uses for a single replica, and assigns it a Deployment.
async fn start_peer(playground: &Playground, peer_crds: &[String; 2], binary: &Path, port: &Port) -> Process {
    let (hub, member) = (playground.hub(), playground.member(MEMBER).unwrap());
    for (plane, crd) in [hub, member].into_iter().zip(peer_crds) {
        plane.kubectl().apply_server_side(crd).await.unwrap();
    }
    let objects: Vec<Value> = crds::yaml::documents(&samples::workloads("v1").replace("checkout", "peer")).unwrap();
    let work = json!({
        "apiVersion": "work.open-cluster-management.io/v1", "kind": "ManifestWork",
        "metadata": {"namespace": MEMBER, "name": "peer"},
        "spec": {"workload": {"manifests": [objects.iter().find(|object| object["kind"] == "Deployment")]}},
    });
    hub.kubectl().wait_for_resources(&["manifestworks"]).await.unwrap();
    hub.kubectl().ok(&["create", "namespace", MEMBER]).await.unwrap();
    hub.kubectl().apply_server_side(&work.to_string()).await.unwrap();
    let launch = Launch::new(binary)
        .args(["agent", "--spoke-cluster-name", MEMBER, "--agent-id=bench", "--namespace=default"])
        .args(["--status-sync-interval=60s", "--workload-source-driver=kube", "--workload-source-config"])
        .arg(hub.kubeconfig())
        .args([&format!("--listen=127.0.0.1:{}", port.number()), "--kubeconfig"])
        .arg(member.kubeconfig());
    Process::start(&launch.on_loopback_only(), &playground.dir().join("logs/peer.log")).unwrap()
}
