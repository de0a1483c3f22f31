//! Reports on their way into a real store, also where the mirror lags behind it.

use std::time::Duration;

use crds::WorkloadObservation;
use federated_store::Op;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::reports::check;
use crate::budgets::Write;
use crate::keys;
use crate::records::put;
use crate::test_objects::{EPOCH, assigned, set};
use crate::test_replica::Replica;

fn assignment(member: &str) -> Op {
    put(keys::assignment(member, "r"), &assigned(member, "r", "u")).unwrap()
}

fn report(member: &str, sequence: i64) -> Value {
    let status = json!({"fence": {"epoch": EPOCH, "generation": 1}, "sequence": sequence});
    json!({"member": member, "rollout": "r", "rolloutUid": "u", "run": 1, "status": status})
}

fn stand_in(member: &str) -> Value {
    json!({"member": member, "rollout": "r", "name": "{{cluster}}-app"})
}

/// Sends a report with the certificate of the member that it names.
async fn send(replica: &Replica, report: &Value) -> u16 {
    replica.hear(report["member"].as_str().unwrap(), "/v1/reports", &json!({"reports": [report]})).await
}

/// The number of the member's report in the store.
async fn sequence(replica: &Replica, member: &str) -> Option<i64> {
    replica.stored(&keys::report(member, "r")).await?["status"]["sequence"].as_i64()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_lags_never_hides_a_newer_report_and_still_writes_the_newest() {
    let known = put(keys::report("m2", "r"), &report("m2", 1)).unwrap();
    let mut replica = Replica::with(vec![assignment("m1"), assignment("m2"), known]).await;
    replica.freeze_mirror().await;
    for member in ["m1", "m2"] {
        for (sent, kept) in [(5, 5), (4, 5), (6, 6)] {
            assert_eq!(send(&replica, &report(member, sent)).await, 204);
            assert_eq!(sequence(&replica, member).await, Some(kept), "{member} sent {sent}");
        }
    }
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn of_reports_that_meet_the_newest_stays() {
    let replica = Replica::with(vec![assignment("m1")]).await;
    let reports = [2, 4, 1, 3].map(|sequence| report("m1", sequence));
    assert_eq!(replica.hear("m1", "/v1/reports", &json!({"reports": reports})).await, 204);
    assert_eq!(sequence(&replica, "m1").await, Some(4));
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_answer_to_an_assignment_that_only_another_replica_has_seen_is_kept_and_alarms_nobody() {
    let mut replica = Replica::with(vec![assignment("m2")]).await;
    replica.freeze_mirror().await;
    for member in ["m1", "m2"] {
        replica.write_elsewhere(assignment(member)).await;
        let given = replica.store.get(&keys::assignment(member, "r")).await.unwrap().unwrap().revision;
        assert_eq!(send(&replica, &set(report(member, 1), "status.fence.generation", given)).await, 204);
        assert_eq!(sequence(&replica, member).await, Some(1), "{member}");
        assert_eq!(replica.stored(&keys::ahead(member)).await, None);
    }
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_report_about_an_assignment_that_was_just_forgotten_or_never_given_leaves_nothing_behind() {
    let mut replica = Replica::with(vec![assignment("m1"), assignment("m2")]).await;
    replica.freeze_mirror().await;
    replica.write_elsewhere(Op::Delete { key: keys::assignment("m1", "r") }).await;
    let before = replica.written().await;
    let of_namesake = set(report("m2", 1), "rolloutUid", "earlier");
    for report in [report("m1", 1), of_namesake, set(report("m1", 1), "rollout", "../m2/r")] {
        assert_eq!(send(&replica, &report).await, 204);
        assert_eq!(replica.written().await, before, "{report}");
    }
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_report_under_a_fence_that_was_never_given_does_not_hide_those_after_it() {
    let replica = Replica::with(vec![assignment("m1")]).await;
    assert_eq!(send(&replica, &set(report("m1", 9), "status.fence.generation", i64::MAX)).await, 204);
    assert_eq!(send(&replica, &report("m1", 1)).await, 204);
    assert_eq!(sequence(&replica, "m1").await, Some(1));
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_50_the_hub_alone_reports_of_objects_on_the_hub_and_of_no_others() {
    let on_hub = put(keys::assignment("m1", "r"), &set(assigned("m1", "r", "u"), "standsFor", stand_in("m1"))).unwrap();
    let replica = Replica::with(vec![on_hub, assignment("m2")]).await;
    let standing = |speaker: &str, member: &str| set(report(speaker, 1), "standsFor", stand_in(member));
    let before = replica.written().await;
    for (report, status) in [
        (standing("m2", "m1"), 403),
        (standing("m1", "m1"), 403),
        (report("m1", 1), 204),
        (standing("hub", "m2"), 204),
        (standing("hub", "m1/r"), 422),
    ] {
        assert_eq!(send(&replica, &report).await, status, "{report}");
        assert_eq!(replica.written().await, before, "{report}");
    }
    assert_eq!(send(&replica, &standing("hub", "m1")).await, 204);
    assert_eq!(sequence(&replica, "m1").await, Some(1));
    replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_report_that_was_not_written_is_not_acknowledged() {
    let replica = Replica::with(vec![assignment("m1"), assignment("m2")]).await;
    assert_eq!(replica.hear("m1", "/v1/reports", &json!({"reports": vec![report("m1", 1); 257]})).await, 422);
    assert_eq!(send(&replica, &set(report("m1", 1), "status.message", "x".repeat(1025))).await, 422);
    replica.budgets.spend("m1", Write::Report, Instant::now() + Duration::from_hours(1)).unwrap();
    assert_eq!(send(&replica, &report("m1", 1)).await, 429);
    assert_eq!(sequence(&replica, "m1").await, None);
    replica.close().await;
    assert_eq!(send(&replica, &report("m2", 1)).await, 503);
    assert_eq!(send(&replica, &set(report("m2", 1), "rollout", "not-mirrored")).await, 503);
}

#[test]
fn semantics_45_every_text_and_list_of_a_report_has_the_maximum_of_its_schema() {
    type Filling = fn(usize) -> Value;
    let bytes: Filling = |count| "x".repeat(count).into();
    let characters: Filling = |count| "€".repeat(count).into();
    let images: Filling = |count| (0..count).map(|number| (format!("c{number}"), "v1")).collect();
    let limits: [(&str, usize, Filling); 12] = [
        ("status.message", 1024, characters),
        ("status.returnRefusal", 1024, characters),
        ("status.cause.message", 512, characters),
        ("status.appliedHash", 64, bytes),
        ("status.completedJobs", 100, |count| vec!["7a"; count].into()),
        ("status.completedJobs", 32, |count| vec!["x".repeat(count)].into()),
        ("status.workload.uid", 64, bytes),
        ("status.workload.snapshot", 64, bytes),
        ("status.workload.images", 64, images),
        ("status.workload.images", 16, |count| (0..count).map(|at| (format!("{at:02}"), "x".repeat(510))).collect()),
        ("status.workload.rewritten", 64, images),
        ("status.workload.rewritten.app", 512, bytes),
    ];
    let sound = set(report("m1", 1), "status.workload", json!(WorkloadObservation::default()));
    let sound = set(sound, "status.cause", json!({"message": "", "since": "2026-01-01T00:00:00Z"}));
    let fits =
        |path: &str, value: Value| check(&serde_json::from_value(set(sound.clone(), path, value)).unwrap()).is_ok();
    let wrong = limits.into_iter().filter(|(path, most, fill)| !fits(path, fill(*most)) || fits(path, fill(most + 1)));
    assert_eq!(wrong.map(|(path, ..)| path).collect::<Vec<_>>(), [""; 0]);
}
