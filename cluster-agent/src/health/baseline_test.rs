use serde_json::{Value, json};

use super::*;
use crate::cluster::workload::fixtures::{DEPLOYMENT, fixture};
use crate::health::crashes::Crashes;
use crate::health::health;

/// The time of the update. All other times in these tests are relative to it.
const NOW: i64 = 1_700_000_000;

fn time(seconds: i64) -> Value {
    json!(crds::time_from_millis((NOW + seconds) * 1000))
}

fn facts(pods: &[Value]) -> Vec<PodFacts> {
    pods.iter().map(|pod| PodFacts::of(&serde_json::from_value(pod.clone()).unwrap())).collect()
}

/// Returns a pod for each letter: `r` is ready, `p` cannot be scheduled, `u` is not ready, and `l` is on a lost node.
fn pods(letters: &str) -> Vec<Value> {
    let pod = |letter| {
        let condition = match letter {
            'p' => json!({"type": "PodScheduled", "status": "False", "message": "Insufficient cpu. preemption: no"}),
            _ => json!({"type": "Ready", "status": if letter == 'r' { "True" } else { "False" }}),
        };
        let deleted = (letter == 'l').then(|| time(0));
        json!({"metadata": {"creationTimestamp": time(0), "deletionTimestamp": deleted}, "status": {"conditions": [condition]}})
    };
    letters.chars().map(pod).collect()
}

/// Judges a stalled workload with three desired pods, of which `updated` have the new template.
fn verdict(before: &[Value], after: &[Value], updated: i32, at: i64) -> &'static str {
    let baseline = record(&WorkloadBaseline::default(), Some(3), &facts(before), NOW);
    let mut object = fixture(DEPLOYMENT, &[]);
    object["metadata"]["managedFields"] = json!([{"subresource": "status", "time": time(-60)}]);
    let mut live = Workload::from_json(&object).unwrap();
    let after = facts(after);
    live.total = count(after.iter());
    live.updated = updated;
    live.available = count(after.iter().filter(|pod| matches!(pod.availability, Availability::Ready)));
    excuse_workload(&mut live, &baseline, after, NOW + at);
    match health(&live) {
        health if health.is_healthy() => "healthy",
        health if health.awaits_pod_deletion => "held",
        _ => "progressing",
    }
}

#[test]
fn rule_86_blocked_pods_are_excused_only_if_the_workload_is_no_worse() {
    for (case, before, after, updated, expected) in [
        ("as before", "rrp", "rrp", 3, "healthy"),
        ("a StatefulSet lacks the pod after the blocked one", "rp", "rp", 2, "healthy"),
        ("the fault is new", "rrr", "rrp", 3, "progressing"),
        ("more pods are blocked", "rrp", "rpp", 3, "progressing"),
        ("the old pod was not blocked", "rru", "rrp", 3, "progressing"),
        ("an unready pod is never excused", "rru", "rru", 3, "progressing"),
        ("nor in place of a blocked one", "rrp", "rru", 3, "progressing"),
        ("the blocked pod uses up maxUnavailable", "rrp", "rrp", 1, "held"),
        ("a full cluster blocks the surge pod too", "rrp", "rrpp", 1, "held"),
        ("the old fault is gone", "rrp", "rrrp", 1, "progressing"),
        ("a lost node keeps its pod", "rrpl", "rrppl", 1, "held"),
        ("the surge pod is broken", "rrp", "rrpu", 1, "progressing"),
        ("no pod runs the revision", "ppp", "ppp", 3, "held"),
    ] {
        assert_eq!(verdict(&pods(before), &pods(after), updated, 0), expected, "{case}");
    }
}

#[test]
fn rule_86_daemon_pod_is_excused_only_on_the_same_node() {
    let blocked_on = |node: &str| {
        let mut pods = pods("prr");
        pods[0]["spec"] = json!({"containers": [], "nodeName": node});
        pods
    };
    assert_eq!(["a", "b"].map(|node| verdict(&blocked_on("a"), &blocked_on(node), 3, 0)), ["healthy", "progressing"]);
}

/// Returns a pod whose container has just ended its run number `runs` at the time `at`, and is ready again.
fn worker(runs: i64, lifetime: i64, exit_code: i32, at: i64) -> Value {
    let exit = json!({"exitCode": exit_code, "startedAt": time(at - lifetime), "finishedAt": time(at)});
    json!({
        "metadata": {"creationTimestamp": time(at - runs * lifetime)},
        "status": {
            "conditions": [{"type": "Ready", "status": "True", "lastTransitionTime": time(at)}],
            "containerStatuses": [{"name": "app", "image": "", "imageID": "", "ready": true, "restartCount": runs,
                "state": {"running": {"startedAt": time(at)}}, "lastState": {"terminated": exit}}],
        },
    })
}

fn backing_off(mut pod: Value) -> Value {
    pod["status"]["conditions"][0]["status"] = json!("False");
    pod["status"]["containerStatuses"][0]["ready"] = json!(false);
    pod["status"]["containerStatuses"][0]["state"] = json!({"waiting": {"reason": "CrashLoopBackOff"}});
    pod
}

fn after_back_off(mut pod: Value) -> Value {
    pod["status"]["containerStatuses"][0]["state"]["running"]["startedAt"] = time(400);
    pod
}

fn by_design(mut pod: Value) -> Value {
    pod["metadata"]["annotations"] = json!({CLEAN_EXITS_ANNOTATION: "true"});
    pod
}

fn never_ready(pod: Value) -> Value {
    let mut pod = backing_off(pod);
    pod["status"]["conditions"][0]["lastTransitionTime"] = pod["metadata"]["creationTimestamp"].clone();
    pod
}

#[test]
fn rule_86_restarts_are_excused_only_if_they_are_like_those_before() {
    let same: fn(Value) -> Value = |pod| pod;
    for (case, before, lifetime, exit_code, state, is_excused) in [
        ("as before", worker(500, 60, 0, 0), 60, 0, same, true),
        ("with the kubelet's back-off", backing_off(worker(500, 60, 0, 0)), 60, 0, backing_off, true),
        ("an old memory leak", worker(9, 3600, 137, 0), 3000, 137, same, true),
        ("the leak is faster", worker(9, 3600, 137, 0), 600, 137, same, false),
        ("an error in place of a clean exit", worker(500, 60, 0, 0), 60, 1, same, false),
        ("the predecessor never restarted", pods("r").remove(0), 60, 0, same, false),
        ("or not for a day", worker(500, 60, 0, -86_400), 60, 0, same, false),
        ("or only once", worker(1, 60, 1, 0), 60, 1, same, false),
        ("both are in a crash loop", backing_off(worker(500, 60, 1, 0)), 60, 1, backing_off, false),
        ("also while it runs", backing_off(worker(500, 60, 1, 0)), 60, 1, after_back_off, false),
        ("both exit at once", worker(500, 1, 0, 0), 1, 0, same, false),
        ("it is never ready", worker(500, 60, 0, 0), 60, 0, never_ready, false),
        ("the annotation needs no baseline", pods("r").remove(0), 60, 0, by_design, true),
        ("but excuses no error", pods("r").remove(0), 60, 1, by_design, false),
        ("nor an exit at once", pods("r").remove(0), 1, 0, by_design, false),
        ("nor a pod that is never ready", pods("r").remove(0), 60, 0, |pod| by_design(never_ready(pod)), false),
    ] {
        let baseline = record(&WorkloadBaseline::default(), Some(1), &facts(&[before]), NOW);
        let mut crashes = Crashes::new(NOW);
        for runs in 1..=6 {
            let at = runs * lifetime;
            let mut pods = facts(&[state(worker(runs, lifetime, exit_code, at))]);
            excuse_restarts(&baseline, &mut pods, NOW + at);
            crashes.observe(&[pods], true, NOW + at);
        }
        let now = NOW + 6 * lifetime;
        assert_eq!(crashes.describe_recent(now).is_none(), is_excused, "{case}");
        assert_eq!(crashes.refine_state(None, now).is_none(), is_excused, "{case}");
    }
}

#[test]
fn rule_86_pool_of_workers_is_healthy_while_some_restart() {
    let before = vec![worker(500, 60, 0, 0); 3];
    let ready = worker(2, 60, 0, 120);
    let restarting = backing_off(ready.clone());
    let some = [ready, restarting.clone(), restarting.clone()];
    assert_eq!(verdict(&before, &some, 3, 130), "healthy");
    assert_eq!(verdict(&before, &some, 3, 500), "progressing", "the containers have not returned");
    assert_eq!(verdict(&before, &vec![restarting; 3], 3, 130), "progressing", "no pod is healthy");
}

#[test]
fn rule_86_young_pods_keep_the_rate_of_their_predecessors() {
    let hourly = record(&WorkloadBaseline::default(), Some(1), &facts(&[worker(9, 3600, 0, 0)]), NOW);
    let after = |seconds| record(&hourly, Some(1), &facts(&pods("r")), NOW + seconds).restarts;
    assert_eq!((after(600), after(86_400)), (hourly.restarts.clone(), Vec::new()));
}

#[test]
fn rule_86_clean_exits_are_inconclusive_only_without_a_serving_predecessor() {
    for (before, lifetime, exit_code, holds) in
        [("", 60, 0, true), ("p", 60, 0, true), ("r", 60, 0, false), ("", 60, 1, false), ("", 1, 0, false)]
    {
        let baseline = record(&WorkloadBaseline::default(), Some(1), &facts(&pods(before)), NOW);
        let now = NOW + 6 * lifetime;
        let mut pods = facts(&[worker(6, lifetime, exit_code, 6 * lifetime)]);
        mark_inconclusive_restarts(&baseline, &mut pods);
        let mut crashes = Crashes::new(NOW);
        crashes.observe(&[pods], true, now);
        assert_eq!(crashes.describe_inconclusive(false, now).is_some(), holds, "{before} {lifetime} {exit_code}");
        assert_eq!(crashes.refine_state(None, now).is_none(), holds, "{before} {lifetime} {exit_code}");
    }
}
