//! The driver over a real store of one replica, with a hub in memory and agents that do as they are told.

use crds::{
    ClusterScopeRollout, Intent, Report, ReportOutcome, RolloutAssignment, RolloutAssignmentStatus, WorkloadObservation,
};
use rollout_core::{Run, Stage};
use serde_json::json;

use super::*;
use crate::keys;
use crate::records::put;
use crate::test_objects::checkout;
use crate::test_replica::Replica;

/// The number of members: more than one decision changes.
const MEMBERS: usize = 70;
const PATIENCE: Duration = Duration::from_mins(1);

fn rollout(generation: i64, image: &str, members: &[String]) -> ClusterScopeRollout {
    let workload = json!({"images": {"app": image}});
    let spec = json!({"targetClusters": members, "workload": workload, "rolloutStrategy": {"maxConcurrency": "100%"}});
    checkout(&json!({"metadata": {"generation": generation}, "spec": spec}))
}

/// The report of an agent that has said this before, or else runs `v1`: the bad image never becomes healthy, and the
/// agent goes back by itself.
fn report(assignment: &RolloutAssignment, known: Option<&RolloutAssignmentStatus>) -> Report {
    let spec = &assignment.spec;
    let runs = known.and_then(|known| Some(known.workload.as_ref()?.images.clone()));
    let before = runs.unwrap_or_else(|| [("app".to_owned(), "v1".to_owned())].into());
    let (images, outcome) = match spec.intent {
        Intent::Observe => (before, ReportOutcome::Observed),
        Intent::Apply if spec.images()["app"] == "bad" => (before, ReportOutcome::Reverted),
        _ => (spec.images().clone(), ReportOutcome::Healthy),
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

/// Reports whatever is assigned, until the latest run is over.
async fn obey_until(replica: &Replica, run: i64, stage: &Stage) {
    let patience = Instant::now() + PATIENCE;
    loop {
        let (assigned, reported, latest) = {
            let mirror = replica.pictures.mirror();
            let latest = mirror.rollout("u").and_then(|stored| stored.state.run().cloned());
            (mirror.assigned("u"), mirror.reported("u"), latest)
        };
        let is_it = |latest: &Run| latest.number == run && latest.stage == *stage;
        if latest.as_ref().is_some_and(is_it) {
            return;
        }
        assert!(Instant::now() < patience, "run {run} is not {stage:?}: {latest:?}");
        for (member, assignment) in assigned.iter() {
            if reported.get(member).is_none_or(|known| known.fence != assignment.spec.fence) {
                let operation =
                    put(keys::report(member, "checkout"), &report(assignment, reported.get(member))).unwrap();
                replica.store.txn(None, Vec::new(), vec![operation]).await.unwrap();
            }
        }
        for name in assigned.keys() {
            replica.pictures.hear_here(name);
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fleet_gets_a_revision_in_waves_and_goes_back_from_a_bad_one() {
    let replica = Replica::mirrored().await;
    let members: Vec<String> = (0..MEMBERS).map(|number| format!("m{number:02}")).collect();
    replica.pictures.change_hub(|hub| hub.fill(vec![rollout(1, "v2", &members)], &members));
    {
        let (mut presence, now) = (replica.pictures.presence(), Instant::now());
        presence.begin_term(now);
        for name in &members {
            presence.hear_here(name, now);
        }
    }
    let (world, fence) = (Arc::clone(&replica.world), replica.fence);
    let driving = tokio::spawn(async move {
        let mut changes = world.pictures.bus.subscribe();
        Driver::new(&world, fence, 1).go_on(&mut changes).await;
    });
    obey_until(&replica, 1, &Stage::Succeeded).await;
    replica.pictures.change_hub(|hub| hub.fill(vec![rollout(2, "bad", &members)], &members));
    obey_until(&replica, 2, &Stage::RolledBack).await;
    let images = |member: &String| {
        replica.pictures.mirror().reported("u")[member].workload.as_ref().unwrap().images["app"].clone()
    };
    assert_eq!(members.iter().map(images).filter(|image| image == "v2").count(), MEMBERS);
    assert_eq!(replica.metrics.invariant_violations.get(), 0);
    driving.abort();
    replica.close().await;
}
