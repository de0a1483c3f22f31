//! Local control planes start, behave like real clusters, and leave no processes behind.

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use crate::common::cluster;
use crds::WorkloadKind;
use e2e::capacity;
use e2e::cluster_client::read_workload;
use e2e::control_plane::{ControlPlane, Role};
use e2e::harness::{TestDir, wait_for};
use e2e::playground::samples;
use kube::Client;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

const DEADLINE: Duration = Duration::from_mins(1);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn all_workload_kinds_roll_out_unless_never_ready() {
    let dir = TestDir::new("workloads").unwrap();
    let cluster = cluster(&dir, "member-1", Role::Member { nodes: 2 }).await;
    cluster.kubectl().apply_server_side(&samples::workloads("v1")).await.unwrap();
    let client = cluster.client().await.unwrap();
    for (kind, name) in samples::WORKLOADS {
        wait_for_rollout(&client, kind, name, "v1").await;
    }
    assert_eq!(read_workload(&client, WorkloadKind::DaemonSet, "shop", "edge", "app").await.unwrap().desired, 2);

    set_images(&cluster, "v2").await;
    for (kind, name) in samples::WORKLOADS {
        wait_for_rollout(&client, kind, name, "v2").await;
    }

    set_images(&cluster, "never-ready-3").await;
    for (kind, name) in samples::WORKLOADS {
        wait_for_new_pod(&client, kind, name).await;
    }
    for (kind, name) in samples::WORKLOADS {
        let view = read_workload(&client, kind, "shop", name, "app").await.unwrap();
        assert!(!view.is_rolled_out(), "{kind} with a never-ready image was rolled out: {view:?}");
        assert!(view.ready < view.total || view.updated < view.desired, "{kind}: {view:?}");
    }
    let not_ready = "--field-selector=status.phase!=Running";
    let pods = cluster.kubectl().ok(&["get", "pods", "-n", "shop", not_ready, "-o", "name"]).await.unwrap();
    assert_eq!(pods, "", "never-ready pods should be running but not ready");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn restarted_part_keeps_its_port_and_data() {
    let dir = TestDir::new("restart").unwrap();
    let cluster = cluster(&dir, "hub", Role::Hub).await;
    let kubectl = cluster.kubectl();
    kubectl.ok(&["create", "namespace", "kept"]).await.unwrap();
    for name in ["apiserver", "etcd"] {
        let part = cluster.part(name).unwrap();
        let before = part.pid().unwrap();
        part.stop().await;
        assert_eq!(part.pid(), None);
        assert!(!is_alive(before), "{name}");
        part.start().await.unwrap();
        assert_ne!(part.pid().unwrap(), before);
    }
    let get_namespace = || async { anyhow::Ok(Ok(kubectl.ok(&["get", "namespace", "kept", "-o", "name"]).await?)) };
    assert_eq!(wait_for("the namespace", DEADLINE, get_namespace).await.unwrap(), "namespace/kept\n");
}

#[tokio::test]
#[ignore = "make test-long"]
async fn no_process_survives_sigkill_of_parent() {
    let _reservation = capacity::reserve(1).await;
    let dir = TestDir::new("kill").unwrap();
    let (mut parent, pids) = spawn_cluster_process(dir.path(), &[]);
    kill(pid_of(&parent), Signal::SIGKILL).unwrap();
    parent.wait().unwrap();
    assert_all_exit(&pids);
}

#[tokio::test]
#[ignore = "make test-long"]
async fn no_process_survives_panic_of_parent() {
    let _reservation = capacity::reserve(1).await;
    let dir = TestDir::new("panic").unwrap();
    let (mut parent, pids) = spawn_cluster_process(dir.path(), &["--panic-when-ready"]);
    assert_eq!(parent.wait().unwrap().code(), Some(101));
    assert_all_exit(&pids);
}

#[tokio::test]
#[ignore = "make test-long"]
async fn no_process_survives_ctrl_c() {
    let _reservation = capacity::reserve(1).await;
    let dir = TestDir::new("interrupt").unwrap();
    let (mut parent, pids) = spawn_cluster_process(dir.path(), &[]);
    kill(pid_of(&parent), Signal::SIGINT).unwrap();
    assert!(parent.wait().unwrap().success());
    // No grace period: the children must be gone when the parent has exited.
    assert!(pids.iter().all(|pid| !is_alive(*pid)));
}

fn spawn_cluster_process(dir: &Path, extra_args: &[&str]) -> (Child, Vec<u32>) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_cluster"));
    command.arg("--dir").arg(dir).args(extra_args).stdout(Stdio::piped());
    let mut child = command.spawn().unwrap();
    let output = BufReader::new(child.stdout.take().unwrap());
    let mut pids = Vec::new();
    for line in output.lines().map_while(Result::ok) {
        if let Some((_, pid)) = line.split_once(" pid ") {
            pids.push(pid.parse().unwrap());
        }
        if line.starts_with("kubeconfig ") {
            break;
        }
    }
    assert_eq!(pids.len(), 5, "a member has five processes");
    (child, pids)
}

fn assert_all_exit(pids: &[u32]) {
    let deadline = Instant::now() + Duration::from_secs(10);
    while pids.iter().any(|pid| is_alive(*pid)) {
        assert!(Instant::now() < deadline, "processes still running: {pids:?}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

fn is_alive(pid: u32) -> bool {
    // A zombie counts as dead. It only waits for init to reap it.
    std::fs::read_to_string(format!("/proc/{pid}/stat"))
        .is_ok_and(|stat| stat.rsplit(')').next().is_some_and(|rest| !rest.trim_start().starts_with('Z')))
}

fn pid_of(child: &Child) -> Pid {
    Pid::from_raw(child.id().cast_signed())
}

async fn set_images(cluster: &ControlPlane, tag: &str) {
    for (kind, name) in samples::WORKLOADS {
        let target = format!("{}/{name}", kind.as_str().to_lowercase());
        let image = format!("app=registry.example.com/{name}:{tag}");
        cluster.kubectl().ok(&["set", "image", "-n", "shop", &target, &image]).await.unwrap();
    }
}

async fn wait_for_rollout(client: &Client, kind: WorkloadKind, name: &str, tag: &str) {
    let image = format!("registry.example.com/{name}:{tag}");
    wait_for(&format!("{kind} {name} to run {tag}"), DEADLINE, || async {
        let view = read_workload(client, kind, "shop", name, "app").await?;
        Ok(if view.image == image && view.is_rolled_out() { Ok(()) } else { Err(format!("{view:?}")) })
    })
    .await
    .unwrap();
}

async fn wait_for_new_pod(client: &Client, kind: WorkloadKind, name: &str) {
    wait_for(&format!("a new pod of {kind} {name}"), DEADLINE, || async {
        let view = read_workload(client, kind, "shop", name, "app").await?;
        Ok(if view.observed && view.updated > 0 { Ok(()) } else { Err(format!("{view:?}")) })
    })
    .await
    .unwrap();
}
