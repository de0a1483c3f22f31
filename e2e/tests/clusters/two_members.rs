//! The canary example from the original design, on two members with three controllers and a leader crash. The second
//! member's agent has no webhook, as if it were behind NAT.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::common::{
    EAST, V1, V2, V3, WEST, apply, assert_contains_all, checkout_states, controllers, eventually, member_kubectl,
    members_with, rollout, rollout_of, set_image_manually, shared, wait_for_describe, wait_for_image, wait_for_none,
    wait_for_phase, wait_for_reason,
};
use crds::{Phase, millis_from_time};
use e2e::harness::{self, CHECKOUT, EDGE, LEDGER, WatchedWorkload};
use e2e::playground::Playground;

/// Pause of the example's first step.
const PAUSE_MILLIS: i64 = 20_000;
const HALF_FIRST: &str = "{canary: {steps: [{setWeight: 50}]}}";

/// The minimal rollout from the original design, plus a workload. Pause and soak are shortened for the test.
const DESIGN_EXAMPLE: &str = r#"
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata:
  name: fragment
spec:
  targetClusters: ["prod-us-east", "prod-us-west"]   # the canary batches, in order
  rolloutStrategy:
    canary:
      steps:
      - setWeight: 10    # first 10 % of the clusters
        pause: 20
      - setWeight: 50    # then up to 50 %
      soak: 2
  workload:
    kind: Deployment
    namespace: shop
    name: checkout
    images: {app: "registry.example.com/checkout:v2"}
"#;

#[test]
fn two_member_rollout_survives_leader_crash_and_reports_progress() {
    shared::REPLICATED.run(async |playground| {
        blocked_rollout_reports_reason(playground).await;
        pause_ends_on_time_despite_leader_crash(playground).await;
        kubectl_shows_status_and_events(playground).await;
        agent_enforces_workload_without_controllers(playground).await;
        new_image_supersedes_active_run(playground).await;
        deletion_changes_no_workload(playground).await;
        stateful_set_and_daemon_set_roll_out(playground).await;
        omitted_container_keeps_its_image(playground).await;
    });
}

async fn blocked_rollout_reports_reason(playground: &Playground) {
    let without = DESIGN_EXAMPLE.split("  workload:").next().unwrap().replace("name: fragment", "name: no-payload");
    apply(playground, &without).await;
    let status = wait_for_reason(playground, "no-payload", "NoPayload").await;
    assert_eq!(status.phase, Some(Phase::Pending));

    let missing = rollout("missing", "targetClusters: [prod-us-east, prod-mars]", V3, HALF_FIRST);
    apply(playground, &missing).await;
    let status = wait_for_reason(playground, "missing", "TargetMissing").await;
    assert!(status.waiting_on.unwrap().message.contains("prod-mars"));
    let condition = status.conditions.iter().find(|condition| condition.type_ == "Ready").unwrap();
    assert!(condition.message.contains("prod-mars") && condition.status == "False", "{condition:?}");
    assert_eq!(members_with(playground, V1).await, [EAST, WEST], "a pending rollout must not change any member");
    for name in ["no-payload", "missing"] {
        playground.kubectl().ok(&["delete", "csro", name, "--timeout=60s"]).await.unwrap();
    }
}

async fn pause_ends_on_time_despite_leader_crash(playground: &Playground) {
    let before = checkout_states(playground).await;
    apply(playground, DESIGN_EXAMPLE).await;
    let pausing = wait_for_reason(playground, "fragment", "Pause").await;
    let deadline = millis_from_time(&pausing.waiting_on.unwrap().until.unwrap());
    // 10% of two members rounds up to one, the first listed.
    assert_eq!(members_with(playground, V2).await, [EAST]);
    assert_eq!(members_with(playground, V1).await, [WEST]);

    // Kill the leader halfway through. A successor that restarted the pause would finish half a pause late.
    sleep_until(deadline - PAUSE_MILLIS / 2).await;
    let leader = playground.leader().await.unwrap();
    let id = leader.id.unwrap();
    playground.kill_part(&id).await.unwrap();
    eventually("a new leader", || async {
        let now = playground.leader().await?;
        Ok(if now.term > leader.term && now.id.as_ref() != Some(&id) { Ok(now) } else { Err(format!("{now:?}")) })
    })
    .await;
    assert!(now_millis() < deadline, "the failover took longer than the pause, so the test is inconclusive");
    assert_eq!(members_with(playground, V2).await, [EAST]);
    wait_for_image(playground, WEST, V2).await;
    let late_millis = now_millis() - deadline;
    // The status truncates to whole seconds, so the pause ends up to 1s after the displayed time.
    assert!(
        (0..PAUSE_MILLIS / 2).contains(&late_millis),
        "WEST was updated {late_millis}ms after the original end of the pause"
    );

    let done = wait_for_phase(playground, "fragment", Phase::Succeeded).await;
    assert_eq!((done.counts.healthy, done.counts.total), (2, 2));
    assert!(done.gate.unwrap().message.contains("No metrics were checked"));
    // Each Deployment's spec changed exactly once, so nothing was applied twice.
    let after = checkout_states(playground).await;
    for ((member, _, old), (_, image, new)) in before.iter().zip(&after) {
        assert_eq!(image, V2, "{member}");
        assert_eq!(*new, old + 1, "{member}: generation");
    }
    playground.start_part(&id).await.unwrap();
    // One agent gets assignments by webhook and stream. The other relies on the stream alone.
    assert!(accepted_assignments(playground, EAST, "webhook").await > 0.0);
    assert!(accepted_assignments(playground, WEST, "webhook").await < 0.5);
    assert!(accepted_assignments(playground, WEST, "stream").await > 0.0);
}

/// Returns the number of assignments that a member's agent accepted from the given source.
async fn accepted_assignments(playground: &Playground, member: &str, source: &str) -> f64 {
    let text = playground.metrics(&format!("{member}/agent")).await.unwrap();
    let label = format!("source=\"{source}\"");
    let line = text.lines().find(|line| line.contains("assignments_accepted_total") && line.contains(&label));
    line.and_then(|line| line.rsplit(' ').next()?.parse().ok()).unwrap_or(0.0)
}

fn now_millis() -> i64 {
    i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis()).unwrap()
}

async fn sleep_until(millis: i64) {
    let remaining = u64::try_from(millis - now_millis()).unwrap_or(0);
    tokio::time::sleep(Duration::from_millis(remaining)).await;
}

async fn kubectl_shows_status_and_events(playground: &Playground) {
    let table = playground.kubectl().ok(&["get", "csro", "fragment"]).await.unwrap();
    let row = table.lines().nth(1).unwrap();
    assert_contains_all(row, &["fragment", "Succeeded", "3/3", "100", "2/2"]);
    let expected = ["RunStarted", "StepStarted", "PauseStarted", "SoakStarted", "Succeeded", "2 clusters healthy"];
    let text = wait_for_describe(playground, "fragment", &expected).await;
    assert!(text.contains("Step 2 of 3"), "each step has its own event:\n{text}");
    let members = playground.kubectl().ok(&["get", "membercluster"]).await.unwrap();
    assert_eq!(members.matches("True").count(), 4, "both are reachable and bound: {members}");
    let label = format!("rollout.example.com/member={EAST}");
    assert!(
        playground.kubectl().ok(&["get", "membercluster", "-l", &label, "-o", "name"]).await.unwrap().contains(EAST)
    );
}

async fn agent_enforces_workload_without_controllers(playground: &Playground) {
    controllers::stop_all(playground).await;
    let agent = format!("{EAST}/agent");
    playground.stop_part(&agent).await.unwrap();
    set_image_manually(playground, EAST, "registry.example.com/checkout:debug").await;
    // The agent becomes ready without the hub.
    playground.start_part(&agent).await.unwrap();
    wait_for_image(playground, EAST, V2).await;
    controllers::start_all(playground).await;
    // The restarted controllers can know the rollout only from the store.
    let url = controllers::dashboard_url(playground);
    eventually("the rollout from the store", || async {
        let rollouts: serde_json::Value = reqwest::get(format!("{url}/api/v1/rollouts")).await?.json().await?;
        let rollouts = &rollouts["items"];
        let found = rollouts[0]["name"] == "fragment" && rollouts[0]["phase"] == "Succeeded";
        Ok(if found && rollouts[0]["counts"]["healthy"] == 2 { Ok(()) } else { Err(rollouts.to_string()) })
    })
    .await;
}

async fn new_image_supersedes_active_run(playground: &Playground) {
    apply(playground, &DESIGN_EXAMPLE.replace("checkout:v2", "checkout:v4").replace("pause: 20", "pause: 500")).await;
    let paused_until = wait_for_reason(playground, "fragment", "Pause").await.waiting_on.unwrap().until;
    assert!(paused_until.is_some());
    apply(
        playground,
        &DESIGN_EXAMPLE.replace("checkout:v2", "checkout:never-ready-3").replace("pause: 20", "pause: 1"),
    )
    .await;
    let health = wait_for_reason(playground, "fragment", "MemberHealth").await.waiting_on.unwrap();
    assert_ne!(health.until, paused_until, "the status must not keep the previous wait's deadline");
    assert_eq!(members_with(playground, V2).await, [WEST], "an unready member blocks the wave");
    apply(playground, &DESIGN_EXAMPLE.replace("checkout:v2", "checkout:v3").replace("pause: 20", "pause: 1")).await;
    let done = wait_for_phase(playground, "fragment", Phase::Succeeded).await;
    assert_eq!(done.run, 4);
    assert_eq!(members_with(playground, V3).await, [EAST, WEST]);
}

async fn deletion_changes_no_workload(playground: &Playground) {
    let before = checkout_states(playground).await;
    // A stopped agent does not delay the deletion.
    playground.stop_part(&format!("{WEST}/agent")).await.unwrap();
    playground.kubectl().ok(&["delete", "csro", "fragment", "--timeout=60s"]).await.unwrap();
    wait_for_none(&member_kubectl(playground, EAST), "roas").await;
    assert_eq!(checkout_states(playground).await, before);
    playground.start_part(&format!("{WEST}/agent")).await.unwrap();
    wait_for_none(&member_kubectl(playground, WEST), "roas").await;
    assert_eq!(checkout_states(playground).await, before);
}

async fn stateful_set_and_daemon_set_roll_out(playground: &Playground) {
    for (kind, watched) in [("StatefulSet", LEDGER), ("DaemonSet", EDGE)] {
        let name = watched.name;
        let image = format!("registry.example.com/{name}:v2");
        let payload = format!("workload: {{kind: {kind}, namespace: shop, name: {name}, images: {{app: '{image}'}}}}");
        let manifest = rollout_of(name, "clusterSelector: {matchLabels: {env: prod}}", &payload, HALF_FIRST);
        apply(playground, &manifest).await;
        wait_for_phase(playground, name, Phase::Succeeded).await;
        let views = harness::views(&playground.member_clients().await.unwrap(), watched).await.unwrap();
        assert!(views.values().all(|view| view.image == image && view.is_rolled_out()), "{kind}: {views:?}");
    }
}

async fn omitted_container_keeps_its_image(playground: &Playground) {
    let pair = "apiVersion: apps/v1
kind: Deployment
metadata: {name: pair, namespace: shop}
spec:
  selector: {matchLabels: {app: pair}}
  template:
    metadata: {labels: {app: pair}}
    spec:
      containers: [{name: left, image: 'left:v1'}, {name: right, image: 'right:v1'}]
";
    for member in [EAST, WEST] {
        let output = member_kubectl(playground, member).apply(pair).await.unwrap();
        assert!(output.success, "{}", output.stderr);
    }
    let rollout = |images: &str| {
        let payload = format!("workload: {{kind: Deployment, namespace: shop, name: pair, images: {images}}}");
        rollout_of("pair", &format!("targetClusters: [{EAST}, {WEST}]"), &payload, HALF_FIRST)
    };
    apply(playground, &rollout("{left: 'left:v2', right: 'right:v2'}")).await;
    wait_for_phase(playground, "pair", Phase::Succeeded).await;
    apply(playground, &rollout("{left: 'left:v3'}")).await;
    wait_for_phase(playground, "pair", Phase::Succeeded).await;
    let clients = playground.member_clients().await.unwrap();
    for (container, image) in [("left", "left:v3"), ("right", "right:v2")] {
        let watched = WatchedWorkload { name: "pair", container, ..CHECKOUT };
        let views = harness::views(&clients, watched).await.unwrap();
        assert!(views.values().all(|view| view.image == image), "{container}: {views:?}");
    }
}
