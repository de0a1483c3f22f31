//! Tests for the driver with a single-replica store, an in-memory hub and simulated agents.

use crds::{ClusterScopeRollout, Intent, Report, ReportOutcome, RolloutAssignmentStatus, WorkloadObservation};
use rollout_core::{Run, RunNumber, RunPhase};
use serde_json::json;

use super::*;
use crate::cache::hub::{HubRollout, RawObject, artifacts};
use crate::common::keys;
use crate::common::records::put;
use crate::testing::environment::wait_until;
use crate::testing::objects::checkout;
use crate::testing::replica::TestReplica;

/// The number of members. It exceeds what one decision can change.
const MEMBERS: usize = 70;
const TIMEOUT: Duration = Duration::from_mins(1);

fn rollout(generation: i64, image: &str, members: &[String]) -> ClusterScopeRollout {
    let workload = json!({"images": {"app": image}});
    let spec = json!({"targetClusters": members, "workload": workload, "rolloutStrategy": {"maxConcurrency": "100%"}});
    checkout(&json!({"metadata": {"generation": generation}, "spec": spec}))
}

/// Returns a simulated agent's report. Without a previous report the agent runs `v1`. The bad image never becomes
/// healthy, and the agent reverts it on its own.
pub(super) fn report(spec: &crds::RolloutAssignmentSpec, previous: Option<&RolloutAssignmentStatus>) -> Report {
    let running = previous.and_then(|previous| Some(previous.workload.as_ref()?.images.clone()));
    let before = running.unwrap_or_else(|| [("app".to_owned(), "v1".to_owned())].into());
    let (images, outcome) = match spec.intent {
        Intent::Observe => (before, ReportOutcome::Observed),
        Intent::Apply if spec.images().get("app").is_some_and(|image| image == "bad") => {
            (before, ReportOutcome::Reverted)
        }
        _ => (spec.images().clone().into(), ReportOutcome::Healthy),
    };
    let applied_hash = (spec.intent != Intent::Observe).then(|| spec.content_hash()).flatten();
    let workload = WorkloadObservation { images, healthy: true, desired: 2, ..WorkloadObservation::default() };
    let status = RolloutAssignmentStatus {
        fence: spec.fence,
        outcome,
        applied_hash,
        workload: Some(workload),
        ..RolloutAssignmentStatus::default()
    };
    Report::new(spec, status)
}

/// Reports on every assignment until the given run reaches `phase`.
async fn simulate_agents_until(replica: &TestReplica, run: i64, phase: &RunPhase) {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let (assigned, reported, latest) = {
            let mirror = replica.caches.mirror.read();
            let latest = mirror.rollout("u").and_then(|stored| stored.state.run().cloned());
            (mirror.assignments_by_rollout("u"), mirror.reports_by_rollout("u"), latest)
        };
        let is_expected = |latest: &Run| latest.number == RunNumber::new(run) && latest.phase == *phase;
        if latest.as_ref().is_some_and(is_expected) {
            return;
        }
        assert!(Instant::now() < deadline, "run {run} did not reach {phase:?}: {latest:?}");
        for (member, assignment) in assigned.iter() {
            if reported.get(member).is_none_or(|previous| previous.fence != assignment.fence) {
                let operation =
                    put(keys::report(member, "checkout"), &report(assignment, reported.get(member))).unwrap();
                replica.store.txn(None, Vec::new(), vec![operation]).await.unwrap();
            }
        }
        for name in assigned.keys() {
            replica.caches.liveness.record_local_heartbeat(name);
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn fleet_rolls_out_in_waves_and_rolls_back_bad_revision() {
    let replica = TestReplica::mirrored().await;
    let members: Vec<String> = (0..MEMBERS).map(|number| format!("m{number:02}")).collect();
    replica.caches.hub.update(|hub| hub.populate(vec![rollout(1, "v2", &members)], &members));
    let task = start_driver(&replica, &members);
    simulate_agents_until(&replica, 1, &RunPhase::Succeeded).await;
    replica.caches.hub.update(|hub| hub.populate(vec![rollout(2, "bad", &members)], &members));
    simulate_agents_until(&replica, 2, &RunPhase::RolledBack).await;
    let images = |member: &String| {
        replica.caches.mirror.read().reports_by_rollout("u")[member.as_str()].workload.as_ref().unwrap().images["app"]
            .clone()
    };
    assert_eq!(members.iter().map(images).filter(|image| image == "v2").count(), MEMBERS);
    assert_eq!(replica.metrics.invariant_violations.get(), 0);
    task.abort();
    replica.close().await;
}

fn start_driver(replica: &TestReplica, members: &[String]) -> tokio::task::JoinHandle<()> {
    {
        let (mut heartbeats, now) = (replica.caches.liveness.lock(), Instant::now());
        heartbeats.begin_term(now);
        for name in members {
            heartbeats.record_local_heartbeat(name, now);
        }
    }
    let (context, fence) = (Arc::clone(&replica.context), replica.fence);
    tokio::spawn(async move {
        let mut changes = context.caches.bus.subscribe(|_| true);
        Driver::new(&context, iteration_test::unavailable_hub(), fence, 1).run(&mut changes).await;
    })
}

fn artifact_rollout(generation: i64, digest: i64, namespace: &str) -> ClusterScopeRollout {
    let mut object = rollout(generation, "unused", &["m".to_owned()]);
    let (url, digest) = ("oci://registry/shop".to_owned(), format!("sha256:{digest:064}"));
    object.spec.artifact =
        Some(crds::Artifact { url, digest, namespaces: [namespace.to_owned()].into(), kinds: [].into() });
    object.spec.workload = None;
    object.metadata.resource_version = Some(generation.to_string());
    object
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_63_store_keeps_the_last_two_successful_artifacts_for_use_without_a_registry() {
    let (replica, members) = (TestReplica::mirrored().await, ["m".to_owned()]);
    let hub = &replica.caches.hub;
    hub.update(|hub| hub.populate(Vec::new(), &members));
    replica.put(keys::info("m"), &crds::AgentInfo { api_level: crds::AGENT_API_LEVEL, ..Default::default() }).await;
    // Hashes compress to half their size, which takes two chunks.
    let data: String = (0..32_000).map(|number| crds::short_sha256(&number.to_string())).collect();
    let object = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"namespace": "shop", "name": "a"}, "data": {"a": data}});
    let bundle = crds::ManifestBundle::build([anyhow::Ok(crds::Manifest(object))]).unwrap();
    let driver = start_driver(&replica, &members);
    for run in 1..=3 {
        let validated = HubRollout::validate(artifact_rollout(run, run, "shop"), Some(&bundle));
        hub.update(|hub| hub.put(validated));
        simulate_agents_until(&replica, run, &RunPhase::Succeeded).await;
    }
    wait_until("the oldest artifact is deleted", || replica.caches.mirror.read().artifact_keys("u").len() == 4).await;
    driver.abort();

    let loader = tokio::spawn(artifacts::run(Arc::clone(hub), replica.store.clone(), Arc::clone(&replica.artifacts)));
    for (digest, namespace, problem) in
        [(2, "shop", None), (1, "shop", Some("not in an allowed registry")), (2, "pay", Some("must also list shop"))]
    {
        let raw = RawObject::from_json(&json!(artifact_rollout(4, digest, namespace)).to_string()).unwrap();
        hub.update(|hub| hub.put(HubRollout::read(&raw).unwrap().validated()));
        let cached = || hub.read().rollout_by_uid("u").cloned().unwrap();
        assert_eq!(cached().tenant(), format!("namespaces/{namespace}"));
        wait_until("the artifact is loaded", || cached().unvalidated_since().is_none()).await;
        let desired = format!("{:?}", cached().desired());
        assert!(problem.is_none_or(|problem| desired.contains(problem)), "{desired}");
        assert_eq!(cached().bundle().map(|(_, bundle)| bundle), problem.is_none().then_some(&bundle));
    }
    loader.abort();
    replica.close().await;
}
