//! Tests the playground itself: its state file, stopping and starting parts, and cleanup.
//!
//! A part is a named process of the playground that can be stopped and started on its own, such as `controller-1` or
//! `prod-us-west/agent`.

use std::panic::AssertUnwindSafe;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::common::installed::SYSTEM;
use crate::common::{start_fleet_with_progress, stop_fleet, wait_for_output};
use e2e::capacity;
use e2e::harness::{TestDir, wait_for};
use e2e::node::images::NEXT_TAG;
use e2e::playground::{Action, Options, Playground, PlaygroundState, send_action};
use e2e::progress::Progress;
use futures::FutureExt as _;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

const DEADLINE: Duration = Duration::from_secs(30);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn state_tracks_stopped_and_restarted_parts() {
    let dir = TestDir::new("playground").unwrap();
    let lines = Arc::new(Mutex::new(Vec::new()));
    let recorded = Arc::clone(&lines);
    let progress = Progress::new(move |line| {
        eprintln!("{line}");
        recorded.lock().unwrap().push(line.to_owned());
    });
    let options = Options::new(dir.path(), 1, 1).named(&["prod-us-east", "prod-us-west"]);
    let options = options.without_webhook(&["prod-us-west"]);
    let playground = start_fleet_with_progress(options, progress).await;

    let state = read_state(dir.path());
    assert_eq!(state, playground.state());
    assert_eq!(state.members.iter().map(|member| member.name.as_str()).collect::<Vec<_>>(), playground.member_names());
    for name in playground.part_names() {
        assert!(is_alive(playground.pid(&name).unwrap().unwrap()), "{name}");
    }
    let endpoints = "jsonpath={range .items[*]}{.metadata.name}={.spec.connection.endpoint};{end}";
    let endpoints = playground.kubectl().ok(&["get", "membercluster", "-o", endpoints]).await.unwrap();
    assert!(endpoints.starts_with("prod-us-east=https://127.") && endpoints.ends_with("prod-us-west=;"));

    // The kubectl wrapper needs no kubeconfig flag and includes the plugin.
    for arguments in [&["get", "membercluster"][..], &["clusterrollout", "--help"]] {
        let kubectl = std::process::Command::new(dir.path().join("kubectl")).args(arguments).output().unwrap();
        assert!(kubectl.status.success() && !kubectl.stdout.is_empty(), "{arguments:?}: {kubectl:?}");
    }

    // A second playground or an unknown part name fails without side effects.
    let second = Playground::up(Options::new(dir.path(), 1, 1), Progress::stderr()).await;
    assert!(second.unwrap_err().to_string().contains("in use"));
    let unknown = send_action(dir.path(), Action::Stop, "member-9/agent").await.unwrap_err().to_string();
    assert!(unknown.contains("prod-us-west/agent"), "{unknown}");

    // Stop and start a part through the socket, as the `playground` binary does.
    let agent = state.members[1].agent_pids[0];
    send_action(dir.path(), Action::Stop, "prod-us-west/agent").await.unwrap();
    assert!(!is_alive(agent));
    assert!(read_state(dir.path()).members[1].agent_pids.is_empty());
    send_action(dir.path(), Action::Start, "prod-us-west/agent").await.unwrap();
    assert_ne!(read_state(dir.path()).members[1].agent_pids, [agent]);
    assert_eq!(read_state(dir.path()).members[1].agent_pids.len(), 1);

    // An externally killed part is reported and can be restarted.
    let controller = state.controllers[0].pid.unwrap();
    kill(Pid::from_raw(controller.cast_signed()), Signal::SIGKILL).unwrap();
    wait_for("the exit to be detected", DEADLINE, || async {
        let pid = read_state(dir.path()).controllers[0].pid;
        Ok(if pid.is_none() { Ok(()) } else { Err(format!("{pid:?}")) })
    })
    .await
    .unwrap();
    assert!(lines.lock().unwrap().iter().any(|line| line.contains("controller-1: exited unexpectedly (signal: 9")));
    playground.start_part("controller-1").await.unwrap();
    assert!(is_alive(read_state(dir.path()).controllers[0].pid.unwrap()));

    new_image_tag_replaces_pods(&playground).await;
    container_over_its_memory_limit_is_killed(&playground).await;
    assert!(lines.lock().unwrap().iter().any(|line| line.contains("prod-us-west/agent: OOMKilled: used ")));

    let pids: Vec<u32> = playground.part_names().iter().filter_map(|name| playground.pid(name).unwrap()).collect();
    // The OOM kill fails the teardown, as it would in any other test.
    let failure = AssertUnwindSafe(stop_fleet(playground)).catch_unwind().await.unwrap_err();
    let failure = failure.downcast_ref::<String>().unwrap();
    assert!(failure.contains("prod-us-west/agent: OOMKilled"), "{failure}");
    assert!(pids.iter().all(|pid| !is_alive(*pid)));
    assert!(!dir.path().join("state.json").exists());
    let not_running = send_action(dir.path(), Action::Start, "controller-1").await.unwrap_err().to_string();
    assert!(not_running.contains("no playground is running"), "{not_running}");
}

/// Changing the image replaces the pods, and the new pods take over the same parts.
async fn new_image_tag_replaces_pods(playground: &Playground) {
    let member = playground.member("prod-us-east").unwrap();
    for (plane, workload, binary, part) in [
        (playground.hub(), "statefulset/controller", "global-controller", "controller-1"),
        (member, "daemonset/cluster-agent", "cluster-agent", "prod-us-east/agent"),
    ] {
        let before = playground.pid(part).unwrap().unwrap();
        let image = format!("{binary}=registry.example.com/{binary}:{NEXT_TAG}");
        plane.kubectl().ok(&["-n", SYSTEM, "set", "image", workload, &image]).await.unwrap();
        plane.kubectl().ok(&["-n", SYSTEM, "rollout", "status", workload, "--timeout=110s"]).await.unwrap();
        assert!(!is_alive(before) && is_alive(playground.pid(part).unwrap().unwrap()), "{part}");
    }
    wait_for("state.json to list the new processes", DEADLINE, || async {
        let state = read_state(playground.dir());
        Ok(if state == playground.state() { Ok(()) } else { Err(format!("{state:?}")) })
    })
    .await
    .unwrap();
}

/// Lowers an agent's memory limit below what the agent needs to start.
async fn container_over_its_memory_limit_is_killed(playground: &Playground) {
    assert_eq!(playground.oom_killer().kills(), []);
    let kubectl = playground.member("prod-us-west").unwrap().kubectl();
    let lower = ["set", "resources", "daemonset/cluster-agent", "--requests=memory=1Mi", "--limits=memory=1Mi"];
    kubectl.ok(&[&["-n", SYSTEM], &lower[..]].concat()).await.unwrap();
    let reason = "-o=jsonpath={.items[*].status.containerStatuses[0].state.terminated.reason}";
    wait_for_output(&kubectl, &["-n", SYSTEM, "get", "pods", reason], "OOMKilled").await;
    assert_eq!(playground.pid("prod-us-west/agent").unwrap(), None);
    let kills = playground.oom_killer().kills();
    assert_eq!(kills.iter().map(|kill| kill.limit_bytes).collect::<Vec<_>>(), [1 << 20]);
}

/// Runs the demo as a user would. It exits with 0 only if the good image reached every member, the bad ones were
/// rolled back, and the last one awaits approval.
#[tokio::test]
#[ignore = "make test-long"]
async fn demo_succeeds_and_leaves_no_processes() {
    let _reservation = capacity::reserve(3).await;
    let dir = TestDir::new("demo").unwrap();
    let mut demo = std::process::Command::new(env!("CARGO_BIN_EXE_demo"));
    demo.args(["--once", "--members", "2", "--controllers", "1", "--dir"]).arg(dir.path());
    let output = demo.output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{text}");
    assert!(text.contains("checkout finished as expected: Succeeded"), "{text}");
    assert_eq!(text.matches("checkout finished as expected: RolledBack").count(), 3, "{text}");
    assert!(text.contains("Canary: 1 of 3 pods"), "{text}");
    assert!(text.matches("this may be a warm-up").count() > 2, "a long wait repeats its status: {text}");
    assert!(text.find("success-rate failed") < text.find("Scenario 3") && !text.contains("increase("), "{text}");
    assert!(text.contains("Status: Rolled back: metric mean-duration failed"), "{text}");
    let status =
        text.lines().find(|line| line.contains("Status: Rolled back: metric success-rate failed")).expect(&text);
    assert!(status.contains("%, minimum 99.5%, ") && status.contains(" requests; baseline "), "{text}");
    assert!(text.contains("kubectl clusterrollout retry checkout"), "{text}");
    assert!(text.contains("checkout awaits approval as expected"), "{text}");
    assert!(text.contains("To approve, run: kubectl clusterrollout approve checkout"), "{text}");
    assert!(text.contains("All processes stopped"), "{text}");
}

fn read_state(dir: &Path) -> PlaygroundState {
    // No retry is needed, because the file is replaced atomically.
    serde_json::from_str(&std::fs::read_to_string(dir.join("state.json")).unwrap()).unwrap()
}

fn is_alive(pid: u32) -> bool {
    Path::new(&format!("/proc/{pid}")).exists()
}
