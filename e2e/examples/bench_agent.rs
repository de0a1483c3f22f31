//! An idle agent beside a peer's, in the same member and at the same time: resident memory and processor time.
//!
//! The peer is the work agent of Open Cluster Management, built from its Go module. It is the half of that project's
//! agent that applies objects; heartbeats and certificates, which ours does too, are another process's work there. Each of
//! the two looks after one Deployment.
#![allow(clippy::unwrap_used, clippy::print_stdout, clippy::cast_precision_loss)]

use std::path::{Path, PathBuf};
use std::time::Duration;

use e2e::assets::go_module;
use e2e::harness::TestFolder;
use e2e::playground::{Options, Playground, samples};
use e2e::ports::Port;
use e2e::process::{Launch, Process, processor_seconds, resident_kibibytes};
use e2e::progress::Progress;
use serde_json::{Value, json};
use tokio::process::Command;
use tokio::time::sleep;

const PEER: &str = "open-cluster-management.io/ocm@v1.0.0";
const DEFINITIONS: [&str; 2] = [
    "manifests/cluster-manager/hub/0000_00_work.open-cluster-management.io_manifestworks.crd.yaml",
    "manifests/klusterlet/managed/0000_01_work.open-cluster-management.io_appliedmanifestworks.crd.yaml",
];
const MEMBER: &str = "member-1";
/// The time in which both come to rest, and the time that is measured.
const SETTLE: Duration = Duration::from_mins(1);
const MEASURE: Duration = Duration::from_mins(5);

const ROLLOUT: &str = "
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: checkout}
spec:
  targetClusters: [member-1]
  workload: {kind: Deployment, namespace: shop, name: checkout, images: {app: 'registry.example.com/checkout:v2'}}
  rolloutStrategy: {canary: {steps: [{setWeight: 100}], soakSeconds: 0}}
";

#[tokio::main]
async fn main() {
    let folder = TestFolder::new("bench-agent").unwrap();
    let module = go_module(PEER).await.unwrap();
    let program = build(&module, folder.path()).await;
    let playground = Playground::up(Options::new(folder.path(), 1, 1), Progress::stderr()).await.unwrap();
    let (hub, port) = (playground.kubectl(), Port::take().unwrap());
    let peer = start_peer(&playground, &module, &program, &port).await;
    hub.apply_server_side(ROLLOUT).await.unwrap();
    hub.ok(&["wait", "csro/checkout", "--for=jsonpath={.status.phase}=Succeeded", "--timeout=100s"]).await.unwrap();
    hub.ok(&["wait", "-n", MEMBER, "manifestwork/peer", "--for=condition=Applied", "--timeout=100s"]).await.unwrap();
    sleep(SETTLE).await;

    let pids = [playground.pid(&format!("{MEMBER}/agent")).unwrap().unwrap(), peer.pid()];
    let seconds = |pid: u32| processor_seconds(&pid.to_string()).unwrap();
    let before = pids.map(seconds);
    sleep(MEASURE).await;
    assert_eq!(peer.exit_status(), None, "the peer has ended");
    let memory = pids.map(|pid| resident_kibibytes(pid).unwrap() as f64 / 1024.0);
    let millicores = [0, 1].map(|one| (seconds(pids[one]) - before[one]) / MEASURE.as_secs_f64() * 1000.0);
    println!("Idle for {} s, beside the work agent of {PEER}:", MEASURE.as_secs());
    println!("{:>14} {:>8} {:>8} {:>8}", "", "ours", "peer", "ratio");
    for (what, [ours, theirs]) in [("resident MiB", memory), ("millicores", millicores)] {
        println!("{what:>14} {ours:>8.2} {theirs:>8.2} {:>8.2}", ours / theirs);
    }
    playground.stop().await;
}

async fn build(module: &Path, folder: &Path) -> PathBuf {
    eprintln!("compiling the work agent of {PEER}; the first time takes six minutes on two cores");
    let (program, mut go) = (folder.join("work"), Command::new("go"));
    go.args(["build", "-mod=readonly", "-o"]).arg(&program).arg("./cmd/work");
    assert!(go.env("CGO_ENABLED", "0").current_dir(module).status().await.unwrap().success());
    program
}

/// Starts the peer with the arguments that its operator gives a single replica, and gives it its Deployment.
async fn start_peer(playground: &Playground, module: &Path, program: &Path, port: &Port) -> Process {
    let (hub, member) = (playground.hub(), playground.member(MEMBER).unwrap());
    for (plane, file) in [hub, member].into_iter().zip(DEFINITIONS) {
        plane.kubectl().apply_server_side(&std::fs::read_to_string(module.join(file)).unwrap()).await.unwrap();
    }
    let objects: Vec<Value> = crds::yaml::documents(&samples::workloads("v1").replace("checkout", "peer")).unwrap();
    let work = json!({
        "apiVersion": "work.open-cluster-management.io/v1", "kind": "ManifestWork",
        "metadata": {"namespace": MEMBER, "name": "peer"},
        "spec": {"workload": {"manifests": [objects.iter().find(|object| object["kind"] == "Deployment")]}},
    });
    hub.kubectl().await_resources(&["manifestworks"]).await.unwrap();
    hub.kubectl().ok(&["create", "namespace", MEMBER]).await.unwrap();
    hub.kubectl().apply_server_side(&work.to_string()).await.unwrap();
    let launch = Launch::new(program)
        .args(["agent", "--spoke-cluster-name", MEMBER, "--agent-id=bench", "--namespace=default"])
        .args(["--status-sync-interval=60s", "--workload-source-driver=kube", "--workload-source-config"])
        .arg(hub.kubeconfig())
        .args([&format!("--listen=127.0.0.1:{}", port.number()), "--kubeconfig"])
        .arg(member.kubeconfig());
    Process::start(&launch.on_loopback_only(), &playground.dir().join("logs/peer.log")).unwrap()
}
