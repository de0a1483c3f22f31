//! The current controller and agents continue from what earlier commits have stored. `e2e/fixtures/scenarios.sh` shows how
//! each rollout was left.

use std::collections::{BTreeMap, BTreeSet};

use crds::{ClusterScopeRollout, ClusterScopeRolloutStatus, Phase, Reason, RolloutHistory, RunOutcome};
use e2e::fixture::{Fixture, MEMBERS, fleet_options};
use e2e::harness::{TestDir, wait_for};
use e2e::playground::{ALL_MEMBERS, Playground, samples};
use futures::future::try_join_all;
use kube::api::ListParams;
use kube::{Api, ResourceExt as _};
use serde_json::{Value, json};

use crate::common::{
    HIGH_TRAFFIC, TIMEOUT, controllers, delete_and_withdraw, eventually, fake_alertmanager, kubectl_on,
    start_fleet_early, status, stop_fleet, wait_for_phase, wait_for_reason,
};

/// What lets a recorded rollout continue.
#[derive(Clone, Copy, PartialEq)]
enum Trigger {
    /// The rollout has finished, or waits only for another rollout.
    None,
    /// The cause of the wait is gone once the fixture is loaded.
    Load,
    Approve,
    Abort,
    Resume,
    Unfreeze,
}

/// How a recorded rollout must end.
struct Ending {
    /// The name of the rollout and of its workload.
    name: &'static str,
    trigger: Trigger,
    /// The outcome of each run, oldest first.
    history: &'static [RunOutcome],
    /// The tag of all pods on each member, or an empty string if the member lacks the workload.
    tags: [&'static str; 2],
}

const ENDINGS: [Ending; 24] = {
    use RunOutcome::{Aborted, Reverted, RolledBack, Succeeded, Superseded};
    const fn ends(name: &'static str, trigger: Trigger, history: &'static [RunOutcome], tag: &'static str) -> Ending {
        Ending { name, trigger, history, tags: [tag; 2] }
    }
    [
        ends("pod-canary", Trigger::Approve, &[Succeeded], "v2"),
        ends("pod-canary-manifests", Trigger::Abort, &[Succeeded, Aborted], "v1"),
        ends("artifact", Trigger::Approve, &[Succeeded], "v2"),
        ends("manifests", Trigger::Approve, &[Succeeded, Succeeded], "v2"),
        ends("config-change", Trigger::None, &[Succeeded, Succeeded], "v1"),
        ends("paused", Trigger::Resume, &[Succeeded], "v2"),
        ends("held", Trigger::Abort, &[Aborted], "v1"),
        ends("member-retry", Trigger::Load, &[Succeeded], "v2"),
        ends("postponed", Trigger::Load, &[Succeeded], "v2"),
        ends("retried", Trigger::Approve, &[Aborted, Succeeded], "v2"),
        ends("rolling-back", Trigger::Load, &[Aborted], "v1"),
        ends("quarantined", Trigger::None, &[Succeeded, RolledBack], "v2"),
        ends("rolled-back", Trigger::None, &[Succeeded, RolledBack], "v2"),
        ends("crashing", Trigger::None, &[RolledBack], "v1"),
        ends("pipeline", Trigger::Approve, &[Succeeded, Succeeded], "v3"),
        ends("queued", Trigger::Approve, &[Succeeded, Succeeded], "v3"),
        ends("superseded", Trigger::None, &[Superseded, Succeeded, Reverted, Succeeded], "v3"),
        ends("custom-gate", Trigger::Approve, &[Succeeded], "v2"),
        ends("web-check", Trigger::Abort, &[Aborted], "v1"),
        ends("from-member", Trigger::None, &[Succeeded], "v2"),
        ends("dependent", Trigger::None, &[Succeeded], "v2"),
        ends("fields", Trigger::Approve, &[Succeeded], "v2"),
        Ending { tags: ["v2", ""], ..ends("frozen", Trigger::Unfreeze, &[Succeeded], "") },
        Ending { tags: ["by-hand", "v2"], ..ends("drifted", Trigger::None, &[Succeeded], "") },
    ]
};

/// The rollout whose analysis has one custom metric. In format 1, it also has `compare`.
const OWN_METRIC: &str = "own-metric";

#[tokio::test(flavor = "multi_thread")]
async fn runs_of_format_1_finish() {
    Box::pin(finish_runs(1)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn runs_of_format_2_finish() {
    Box::pin(finish_runs(2)).await;
}

/// Without the store, the runs come from `status.checkpoint` and from the agents' assignments.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn runs_are_recovered_from_the_hub_and_the_members() {
    for fixture in Fixture::all() {
        let dir = TestDir::new("format-recovery").unwrap();
        let fleet =
            start_fleet_early(fleet_options(dir.path()).with_external_alertmanager(fake_alertmanager::url())).await;
        fixture.load_without_store(&fleet).await.unwrap();
        // The recovery would wait a minute for this member.
        fleet.kubectl().ok(&["delete", "membercluster", "never-connected"]).await.unwrap();
        for (action, name) in [("resume", "retried"), ("abort", "pod-canary-manifests")] {
            wait_for_reason(&fleet, name, "StoreRebuilt").await;
            // An action from before the end of the recovery is rejected.
            eventually(&format!("{action} to be accepted"), || async {
                fleet.plugin().ok(&[action, name, "--reason", "test"]).await.map(Ok)
            })
            .await;
        }
        approve_until_finished(&fleet, &[("retried", 2), ("pod-canary-manifests", 2), ("quarantined", 2)]).await;
        for member in MEMBERS {
            for (name, tag) in [("retried", "v2"), ("pod-canary-manifests", "v1"), ("quarantined", "v2")] {
                let image = ["-n", "shop", "get", "deployment", name, "-o=jsonpath={.spec..image}"];
                assert_eq!(kubectl_on(&fleet, member, &image).await, samples::image(name, tag), "{member}");
            }
        }
        assert_quarantines_are_kept(&fleet, &fixture).await;
        stop_fleet(fleet).await;
    }
}

async fn finish_runs(format: u32) {
    let fixture = Fixture::of_format(format);
    let dir = TestDir::new(&format!("format-{format}")).unwrap();
    let fleet = start_fleet_early(fleet_options(dir.path()).with_external_alertmanager(fake_alertmanager::url())).await;
    fleet.set_traffic_rule(ALL_MEMBERS, HIGH_TRAFFIC).unwrap();
    fixture.load(&fleet).await.unwrap();

    // The statuses are those of the recording until the controller and the agents are at work, which this rollback shows.
    wait_for_phase(&fleet, "rolling-back", Phase::RolledBack).await;
    let recorded_pods = MEMBERS.map(|member| group_pods(&fixture.objects(member).unwrap()));
    for (member, recorded) in MEMBERS.iter().zip(&recorded_pods) {
        let pods = list_pods(&fleet, member).await;
        for Ending { name, .. } in ENDINGS.iter().filter(|ending| ending.trigger != Trigger::Load) {
            assert_eq!(pods.get(*name), recorded.get(*name), "{name} on {member} did not wait");
        }
    }

    tokio::join!(finish_rollouts(&fleet), reject_bad_release(&fleet));
    for (index, recorded) in recorded_pods.iter().enumerate() {
        assert_final_pods(&fleet, index, recorded).await;
    }
    assert_quarantines_are_kept(&fleet, &fixture).await;
    let read_tag = ["-n", "shop", "get", "configmap", "pod-canary-manifests", "-o=jsonpath={.data.tag}"];
    assert_eq!(kubectl_on(&fleet, MEMBERS[0], &read_tag).await, "v1", "the agent restores its snapshot");
    delete_and_withdraw(&fleet, OWN_METRIC).await;
    stop_fleet(fleet).await;
}

async fn finish_rollouts(playground: &Playground) {
    let plugin = playground.plugin();
    for Ending { name, trigger, .. } in &ENDINGS {
        let output = match trigger {
            Trigger::None | Trigger::Load | Trigger::Approve => continue,
            Trigger::Abort => plugin.ok(&["abort", name, "--reason", "test"]).await,
            Trigger::Resume => plugin.ok(&["resume", name]).await,
            Trigger::Unfreeze => playground.kubectl().ok(&["delete", "rolloutpolicy", "freeze"]).await,
        };
        output.unwrap();
    }
    approve_until_finished(playground, &ENDINGS.map(|ending| (ending.name, ending.history.len()))).await;
    for Ending { name, history, .. } in &ENDINGS {
        assert_eq!(list_outcomes(playground, name).await, *history, "{name}");
    }
}

/// Lets the recorded run succeed, and then releases an image that fails 30% of its requests.
async fn reject_bad_release(playground: &Playground) {
    approve_until_finished(playground, &[(OWN_METRIC, 1)]).await;
    let before = list_outcomes(playground, OWN_METRIC).await;
    assert_eq!(before.last(), Some(&RunOutcome::Succeeded));
    // A patch keeps the analysis as the upgrade has left it.
    let patch = json!({"spec": {"workload": {"images": {"app": samples::image(OWN_METRIC, "v3-e300")}}}});
    playground.kubectl().ok(&["patch", "csro", OWN_METRIC, "--type=merge", "-p", &patch.to_string()]).await.unwrap();
    approve_until_finished(playground, &[(OWN_METRIC, before.len() + 1)]).await;
    assert_eq!(list_outcomes(playground, OWN_METRIC).await, [before, vec![RunOutcome::RolledBack]].concat());
}

/// Gives every approval until each of the named rollouts has finished at least the given number of runs.
async fn approve_until_finished(playground: &Playground, runs: &[(&str, usize)]) {
    let rollouts: Api<ClusterScopeRollout> = Api::all(playground.hub().client().await.unwrap());
    let runs = runs.iter().copied().collect::<BTreeMap<_, _>>();
    let plugin = playground.plugin();
    // Some rollouts need several approvals and runs in a row.
    wait_for("the runs to finish", 3 * TIMEOUT, || async {
        let (mut unfinished, mut approvals) = (Vec::new(), Vec::new());
        for rollout in rollouts.list(&ListParams::default()).await? {
            let name = rollout.name_any();
            let Some((count, status)) = runs.get(name.as_str()).zip(rollout.status) else { continue };
            if let Some(revision) = find_awaited_revision(&status) {
                approvals.push(["approve".to_owned(), name.clone(), format!("--revision={revision}")]);
            }
            let has_ended = matches!(status.phase, Some(Phase::Succeeded | Phase::RolledBack));
            if !has_ended || status.run < i64::try_from(*count)? {
                unfinished.push(format!("{name}: run {} is {:?}: {:?}", status.run, status.phase, status.waiting_on));
            }
        }
        // A rejection is no failure, because the status may be outdated.
        try_join_all(approvals.iter().map(|arguments| plugin.run(arguments.as_slice()))).await?;
        Ok(if unfinished.is_empty() { Ok(()) } else { Err(unfinished.join("\n")) })
    })
    .await
    .unwrap();
}

/// Returns the outcome of each run in a rollout's history, oldest first.
async fn list_outcomes(playground: &Playground, name: &str) -> Vec<RunOutcome> {
    let url = format!("{}/api/v1/rollouts/{name}/history", controllers::dashboard_url(playground));
    let history: RolloutHistory = reqwest::get(url).await.unwrap().json().await.unwrap();
    history.runs.iter().map(|run| run.outcome.unwrap_or_else(|| panic!("{name} has not finished {run:?}"))).collect()
}

/// Returns a revision that waits for an approval.
fn find_awaited_revision(status: &ClusterScopeRolloutStatus) -> Option<String> {
    let earlier = status.runs.iter().map(|run| (&run.waiting_on, &run.revision));
    let mut waits = earlier.chain(status.waiting_on.as_ref().zip(status.revision.as_ref()));
    waits.find(|(waiting, _)| waiting.reason == Reason::Approval).map(|(_, revision)| revision.to_string())
}

/// The tag and the UID of each pod, by workload.
type PodsByWorkload = BTreeMap<String, BTreeSet<(String, String)>>;

fn group_pods(objects: &[Value]) -> PodsByWorkload {
    let mut pods = PodsByWorkload::new();
    for pod in objects.iter().filter(|object| object["kind"] == "Pod") {
        let Some(workload) = pod["metadata"]["labels"]["app"].as_str() else { continue };
        let (_, tag) = pod["spec"]["containers"][0]["image"].as_str().unwrap().rsplit_once(':').unwrap();
        let uid = pod["metadata"]["uid"].as_str().unwrap();
        pods.entry(workload.to_owned()).or_default().insert((tag.to_owned(), uid.to_owned()));
    }
    pods
}

async fn list_pods(playground: &Playground, member: &str) -> PodsByWorkload {
    let list: Value =
        serde_json::from_str(&kubectl_on(playground, member, &["get", "pods", "-A", "-o=json"]).await).unwrap();
    group_pods(list["items"].as_array().unwrap())
}

/// Asserts that each workload on a member runs only its final tag, and that no recorded pod with that tag was replaced.
async fn assert_final_pods(playground: &Playground, member_index: usize, recorded: &PodsByWorkload) {
    let member = MEMBERS[member_index];
    let final_tags = ENDINGS.iter().map(|ending| (ending.name, ending.tags[member_index])).chain([(OWN_METRIC, "v2")]);
    let final_tags: BTreeMap<&str, &str> = final_tags.filter(|(_, tag)| !tag.is_empty()).collect();
    let pods = eventually(&format!("{member} to run {final_tags:?}"), || async {
        let pods = list_pods(playground, member).await;
        for (name, tag) in &final_tags {
            if !pods.get(*name).is_some_and(|own| own.len() == 2 && own.iter().all(|(running, _)| running == tag)) {
                return Ok(Err(format!("{name} has {:?}", pods.get(*name))));
            }
        }
        Ok(Ok(pods))
    })
    .await;
    // The bad release has replaced the pods of `own-metric`.
    for (name, tag) in final_tags.into_iter().filter(|(name, _)| *name != OWN_METRIC) {
        for pod in recorded.get(name).into_iter().flatten().filter(|(recorded_tag, _)| recorded_tag == tag) {
            assert!(pods[name].contains(pod), "{name} on {member} has lost the pod {pod:?}");
        }
    }
}

/// Also asserts that the test covers every recorded rollout.
async fn assert_quarantines_are_kept(playground: &Playground, fixture: &Fixture) {
    let mut quarantines = 0;
    for rollout in fixture.objects("hub").unwrap().iter().filter(|object| object["kind"] == "ClusterScopeRollout") {
        let name = rollout["metadata"]["name"].as_str().unwrap();
        assert!(name == OWN_METRIC || ENDINGS.iter().any(|ending| ending.name == name), "{name} has no ending");
        let current = json!(status(playground, name).await.unwrap());
        for field in ["quarantinedRevisions", "rolledBackImages"] {
            if !rollout["status"][field].is_null() {
                assert_eq!(current[field], rollout["status"][field], "{field} of {name}");
                quarantines += 1;
            }
        }
    }
    assert!(quarantines > 0);
}
