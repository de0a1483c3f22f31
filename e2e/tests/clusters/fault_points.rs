//! Crashes the leader at each stage of a reconcile, between its side effects. The run must end exactly like an
//! undisturbed one.

use crate::common::decision_log::{self, DecisionLog};
use crate::common::{
    apply, checkout_states, controllers, eventually, rollout, start_fleet, stop_fleet, wait_for_phase, wait_for_status,
};
use crds::{Counts, Phase};
use e2e::harness::TestDir;
use e2e::playground::{Options, Playground};

const ROLLOUT: &str = "faults";
/// Fault points as `stage:occurrence`. Later occurrences fall in the middle of the run, when only some members are
/// updated.
const FAULTS: [&str; 6] = ["watch", "plan", "act:3", "observe:2", "decide:4", "publish:3"];

/// The leader-independent result of a run.
#[derive(Debug, PartialEq)]
struct RunResult {
    log: DecisionLog,
    counts: Counts,
    /// Number of changes to each member's Deployment.
    changes: Vec<i64>,
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn leader_crash_at_any_stage_does_not_change_result() {
    let dir = TestDir::new("faults").unwrap();
    let options = Options::new(dir.path().join("playground"), 3, 3);
    let playground = start_fleet(Options { faults: true, ..options }).await;
    let undisturbed = run_rollout(&playground, 1, None).await;
    assert_eq!(undisturbed.changes, [1, 1, 1]);
    for (number, stage) in (2..).zip(FAULTS) {
        if stage.starts_with("observe") {
            move_agents_to_leader(&playground).await;
        }
        let disturbed = run_rollout(&playground, number, Some(stage)).await;
        assert_eq!(disturbed, undisturbed, "crash at {stage}");
    }
    wait_for_each_event_once(&playground).await;
    stop_fleet(playground).await;
}

/// If a leader crashes between a commit and publishing its Events, the next leader publishes them.
async fn wait_for_each_event_once(playground: &Playground) {
    eventually("the hub to have the Events of all decisions", || async {
        let records = decision_log::decisions(playground, ROLLOUT).await?;
        let recorded = records.iter().filter_map(|record| record["events"].as_array()).flatten();
        let mut recorded: Vec<&str> = recorded.filter_map(|event| event["reason"].as_str()).collect();
        let selector = format!("--field-selector=involvedObject.name={ROLLOUT}");
        let printed =
            playground.kubectl().ok(&["get", "events", &selector, "-o", "jsonpath={.items[*].reason}"]).await?;
        let mut published: Vec<&str> = printed.split_whitespace().collect();
        recorded.sort_unstable();
        published.sort_unstable();
        Ok(if published == recorded { Ok(()) } else { Err(format!("{published:?} of {recorded:?}")) })
    })
    .await;
}

/// Runs a rollout to completion, optionally crashing the leader at a fault point.
async fn run_rollout(playground: &Playground, number: i64, fault: Option<&str>) -> RunResult {
    let before = checkout_states(playground).await;
    let leader = controllers::leader(playground).await;
    if let Some(stage) = fault {
        controllers::arm_fault(playground, stage);
    }
    let selector = "clusterSelector: {matchLabels: {env: prod}}";
    let strategy = "{maxConcurrency: 1, canary: {steps: [{setWeight: 34, pause: 1}], soak: 1}}";
    let image = format!("registry.example.com/checkout:fault-{number}");
    apply(playground, &rollout(ROLLOUT, selector, &image, strategy)).await;
    if let Some(stage) = fault {
        let description = format!("{leader} to crash at {stage}");
        eventually(&description, || async {
            let (armed, pid) = (playground.fault_file().exists(), playground.pid(&leader)?);
            Ok(if armed || pid.is_some() { Err(format!("armed: {armed}, process {pid:?}")) } else { Ok(()) })
        })
        .await;
        playground.start_part(&leader).await.unwrap();
    }
    wait_for_status(playground, ROLLOUT, "to start the run", |status| status.run == number).await;
    let status = wait_for_phase(playground, ROLLOUT, Phase::Succeeded).await;
    let after = checkout_states(playground).await;
    assert!(after.iter().all(|(_, running, _)| *running == image), "{after:?}");
    let changes = before.iter().zip(&after).map(|((_, _, old), (_, _, new))| new - old).collect();
    let log = DecisionLog::load(playground, ROLLOUT, number).await.unwrap();
    RunResult { log, counts: status.counts, changes }
}

/// Moves all agents to the leader. Reports go to the replica that an agent's stream is connected to. When that replica
/// stops, the agent tries the next one, so stopping both followers in turn leaves all agents on the leader.
async fn move_agents_to_leader(playground: &Playground) {
    let leader = playground.leader().await.unwrap();
    let ids = controllers::ids(playground);
    let leader_index = ids.iter().position(|id| Some(id) == leader.id.as_ref()).unwrap();
    for offset in [1, 2] {
        let id = &ids[(leader_index + offset) % ids.len()];
        playground.stop_part(id).await.unwrap();
        eventually("the agents to reconnect elsewhere", || async {
            let mut open = 0.0;
            for other in ids.iter().filter(|other| *other != id) {
                open += open_stream_count(playground, other).await?;
            }
            Ok(if open > 2.5 { Ok(()) } else { Err(format!("{open} streams are open")) })
        })
        .await;
        playground.start_part(id).await.unwrap();
    }
    assert!(
        open_stream_count(playground, &ids[leader_index]).await.unwrap() > 2.5,
        "all agents are connected to the leader"
    );
    assert_eq!(playground.leader().await.unwrap(), leader, "the leader did not change");
}

async fn open_stream_count(playground: &Playground, controller: &str) -> anyhow::Result<f64> {
    let text = playground.metrics(controller).await?;
    let line = text.lines().find(|line| line.starts_with("clusterrollout_controller_streams "));
    Ok(line.and_then(|line| line.rsplit(' ').next()?.parse().ok()).unwrap_or_default())
}
