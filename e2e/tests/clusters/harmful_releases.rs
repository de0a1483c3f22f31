//! Releases whose harm the default gate could excuse: a hang, a broken old version, an outage of the fleet, and a fault that
//! is slow or outlasts its rollback. Also the fixes that follow them.
//!
//! The tests mostly wait for query windows to pass, so they run at the same time, each with its own workload.

mod lost_requests;
pub mod service;

use std::time::Duration;

use crds::{ActionKind, ClusterScopeRolloutStatus, Phase};
use e2e::harness::wait_for;
use e2e::playground::{ALL_MEMBERS, Options, Playground, Rule, fakes};
use jiff::Timestamp;
use serde_json::{Value, json};

use crate::common::shared::{Group, SharedFleet};
use crate::common::{EAST, MARS, WEST, assert_contains_all, kubectl_on, status, wait_for_describe};
use service::{MEMBERS, Service, reason_of};

/// Enough fakes for a wave of ten. Only the tests of [`RELEASES`] use this fleet, because others would wait minutes for their turn.
static FLEET: SharedFleet = SharedFleet::new("harmful", |dir| Options {
    fakes: 10,
    ..Options::new(dir, 3, 1).named(&MEMBERS).with_prometheus()
});
pub static RELEASES: Group = Group::new(&FLEET);

pub const HANG: Rule = Rule { rps: Some(0.0), ..Rule::NONE };
const ERRORS: Rule = Rule { error_permille: Some(300.0), ..Rule::NONE };
const OUTAGE: Rule = Rule { error_permille: Some(1000.0), ..Rule::NONE };
/// Lasts from the first new pod on any member until all pods have the same tag again.
const OUTAGE_DURING_RELEASE: Rule = Rule { while_mixed: true, ..OUTAGE };

#[test]
#[ignore = "make test-long"]
fn rule_92_hung_cluster_is_not_outvoted_by_a_later_wave() {
    RELEASES.run(async |playground| {
        hang_first_cluster(&Service::create_with_history(playground, "hang").await, 15).await;
    });
}

/// After three minutes of usual traffic, the drop no longer comes with the update.
#[test]
#[ignore = "make test-long"]
fn rule_92_cluster_that_hangs_minutes_after_its_update_is_rolled_back() {
    RELEASES.run(async |playground| {
        hang_first_cluster(&Service::create_with_history(playground, "late-hang").await, 240).await;
    });
}

/// The first cluster passes a pause of `first_pause` seconds and hangs. The two of the second wave pass.
async fn hang_first_cluster(service: &Service<'_>, first_pause: u64) {
    // The approval puts the hang before the second pause, which is longer than the query window of two minutes.
    let steps = json!([
        {"setWeight": 25, "pause": first_pause, "approval": "Required"},
        {"setWeight": 75, "pause": 125},
    ]);
    service.release("v2", &[EAST, WEST, &fakes::name(0), MARS], steps).await;
    service.wait_for_reason("Approval", first_pause / 60).await;
    service.set_traffic(EAST, Some("v2"), HANG);
    service.run_action("approve").await;

    wait_for("the rollback of the first cluster", Duration::from_mins(8), || async {
        let changes = service.count_changes().await;
        assert_eq!(changes[2], 0, "the last wave has started");
        Ok(if changes[0] >= 2 {
            Ok(())
        } else {
            Err(format!("{:#?}", status(service.playground, service.name).await?))
        })
    })
    .await
    .unwrap();
    service.pods(EAST).await.wait_for(0, "updated", |pod| pod.tag == "v2").await;
    assert_eq!(status(service.playground, service.name).await.unwrap().quarantined_revisions, []);
    assert_eq!(service.count_changes().await[2], 0);
}

#[test]
#[ignore = "make test-long"]
fn rule_91_and_92_release_that_breaks_the_old_version_holds_until_a_resume() {
    RELEASES.run(async |playground| {
        let service = Service::create(playground, "migration").await;
        service.set_traffic(ALL_MEMBERS, Some("v1"), OUTAGE_DURING_RELEASE);
        service.release("v2", &MEMBERS, json!([{"setWeight": 33, "pause": 60}])).await;

        let held = service.wait_for_reason("UnchangedClustersFailing", 1).await;
        assert_eq!(held.phase, Some(Phase::Holding));
        let commands: Vec<_> =
            held.waiting_on.unwrap().next_steps.into_iter().filter_map(|step| step.command).collect();
        assert_contains_all(&commands.join("\n"), &["resume migration", "abort migration"]);
        service.assert_tags(["v2", "v1", "v1"]).await;

        service.run_action("resume").await;
        service.wait_for_phase(Phase::Succeeded, 2).await;
        service.assert_tags(["v2"; 3]).await;
        assert_eq!(service.count_changes().await, [1; 3]);
    });
}

/// Returns the README's steps, with a first pause that outlasts the test.
fn pod_canary_steps() -> Value {
    json!([
        {"setWeight": 10, "pods": 1, "pause": "1h"},
        {"setWeight": 10, "pause": "5m"},
        {"setWeight": 50, "pause": "5m"},
    ])
}

#[test]
fn rule_92_canary_that_breaks_all_old_pods_for_good_is_rolled_back_without_a_quarantine() {
    RELEASES.run(async |playground| {
        let service = Service::create(playground, "schema").await;
        service.release("v2", &MEMBERS, pod_canary_steps()).await;
        service.pods(EAST).await.wait_for(1, "a canary", |pod| pod.tag == "v2").await;
        service.set_traffic(ALL_MEMBERS, Some("v1"), OUTAGE);
        service.wait_for_phase(Phase::RolledBack, 1).await;
        assert_awaits_retry(&service).await;
    });
}

#[test]
fn rule_92_canary_that_takes_down_the_fleet_is_rolled_back_without_a_quarantine() {
    RELEASES.run(async |playground| {
        take_down_fleet(&Service::create(playground, "lock").await).await;
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_92_canary_that_took_down_the_fleet_returns_only_after_a_retry() {
    RELEASES.run(async |playground| {
        let service = Service::create(playground, "flood").await;
        take_down_fleet(&service).await;

        // An automatic retry would be due after five healthy minutes.
        let requests = service.select_requests(EAST);
        let errors = requests.replace('}', r#",code="500"}"#);
        let recovered = format!("sum(increase({errors}[6m])) / sum(increase({requests}[6m])) < 0.005");
        service.wait_for_series(&recovered, 6).await;
        let pods =
            playground.prometheus().unwrap().query(&format!("count by (pod) (last_over_time({requests}[1h]))")).await;
        assert_eq!(pods.unwrap().len(), 4, "three old pods and one canary");
        assert_awaits_retry(&service).await;

        service.run_action("retry").await;
        service.pods(EAST).await.wait_for(1, "a canary", |pod| pod.tag == "v2").await;
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_90_release_that_fails_its_one_request_per_minute_is_rolled_back() {
    RELEASES.run(async |playground| {
        let service = Service { playground, name: "rare" };
        let rare = Rule { rps: Some(1.0 / 60.0), ..Rule::NONE };
        service.set_traffic(ALL_MEMBERS, None, rare);
        service.set_traffic(ALL_MEMBERS, Some("v2"), Rule { rps: rare.rps, ..OUTAGE });
        service.deploy(|_| ()).await;
        for member in MEMBERS {
            service.wait_for_series(&format!("sum(increase({}[10m])) > 1", service.select_requests(member)), 4).await;
        }

        let steps = json!([{"setWeight": 10, "pods": 1, "pause": "5m"}, {"setWeight": 10, "pause": "5m"}]);
        service.release("v2", &MEMBERS, steps).await;
        let ended = service.wait_for_phase(Phase::RolledBack, 10).await;
        println!("the run lasted from {:?} to {:?}", ended.started_at, ended.finished_at);
        assert_eq!(ended.quarantined_revisions.len(), 1, "{ended:#?}");
        service.assert_tags(["v1"; 3]).await;
        assert_eq!(service.count_changes().await[1..], [0, 0]);
    });
}

/// All requests on all members fail while the canary pod exists.
async fn take_down_fleet(service: &Service<'_>) {
    service.set_traffic(ALL_MEMBERS, None, OUTAGE_DURING_RELEASE);
    service.release("v2", &MEMBERS, pod_canary_steps()).await;
    service.wait_for_phase(Phase::RolledBack, 1).await;
    assert_awaits_retry(service).await;
}

/// Asserts that the first run has ended without its canary, and that only a user starts another.
async fn assert_awaits_retry(service: &Service<'_>) {
    let ended = service.wait_for_reason("RetryRequired", 0).await;
    assert_eq!((ended.run, ended.phase), (1, Some(Phase::RolledBack)));
    assert_eq!(ended.quarantined_revisions, []);
    assert!(ended.available_actions.contains(&ActionKind::Retry), "{ended:#?}");
    service.assert_tags(["v1"; 3]).await;
    assert_eq!(service.count_changes().await[1..], [0, 0]);
}

#[test]
#[ignore = "make test-long"]
fn rule_93_cluster_that_fails_after_its_rollback_stops_the_updates_of_a_wave() {
    RELEASES.run(async |playground| {
        let service = Service::create(playground, "corruption").await;
        let fakes: Vec<_> = (0..10).map(fakes::name).collect();
        let members: Vec<_> = [EAST].into_iter().chain(fakes.iter().map(String::as_str)).chain([WEST, MARS]).collect();
        // The second wave has eleven members, and takes over five minutes.
        let canary = json!({"steps": [{"setWeight": 10, "pause": 60}], "soak": 15});
        let strategy = json!({"maxConcurrency": 1, "minReadySeconds": 30, "canary": canary});
        service.apply_rollout("v2", json!({"targetClusters": members, "rolloutStrategy": strategy})).await;
        service.wait_for_status("to reach step 2", 2, |status| status.step >= 2).await;
        service.set_traffic(EAST, None, OUTAGE);
        wait_for_describe(playground, service.name, &["MemberRetryPlanned"]).await;
        let count_updated = async || {
            let real = service.count_changes().await.into_iter().filter(|changes| *changes == 1).count();
            real + playground.fakes().ledger().count(service.name, "v2")
        };
        let updated_at_failure = count_updated().await;

        let is_stopped =
            |status: &ClusterScopeRolloutStatus| status.counts.updating == 0 && reason_of(status) == "BaselineFailing";
        service.wait_for_status("to stop its updates", 5, is_stopped).await;
        assert_eq!(service.count_changes().await[0], 2);
        // One assignment may have been on its way.
        let updated = count_updated().await;
        assert!(
            updated <= updated_at_failure + 1,
            "{updated} members are updated, {updated_at_failure} at the failure"
        );
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_93_wave_of_ten_does_not_end_before_a_retry_has_passed() {
    const PAUSE: i64 = 30;
    RELEASES.run(async |playground| {
        // The fakes serve only this workload before their update.
        let service = Service { playground, name: "checkout" };
        service.wait_for_baseline().await;
        let fakes: Vec<_> = (0..10).map(fakes::name).collect();
        let members: Vec<_> = fakes.iter().map(String::as_str).chain(MEMBERS).collect();
        // The waves are one fake, nine fakes and the first real member, and the other two.
        let steps = json!([{"setWeight": 1, "pause": 15}, {"setWeight": 84, "pause": PAUSE}]);
        service.set_traffic(EAST, Some("v2"), OUTAGE);
        service.release("v2", &members, steps).await;

        // The release has corrupted the data, so the rollback does not help.
        wait_for_describe(playground, service.name, &["MemberRetryPlanned"]).await;
        service.set_traffic(EAST, None, OUTAGE);
        service.wait_for_reason("BaselineFailing", 2).await;
        service.assert_tags(["v1"; 3]).await;
        assert_eq!(service.count_changes().await, [2, 0, 0]);

        service.set_traffic(EAST, Some("v2"), Rule::NONE);
        service.set_traffic(EAST, None, Rule::NONE);
        service.wait_for_phase(Phase::Succeeded, 9).await;
        service.assert_tags(["v2"; 3]).await;
        assert_eq!(service.count_changes().await, [3, 1, 1]);
        let retried_at = read_update_time(&service, EAST).await;
        for member in [WEST, MARS] {
            let delay = read_update_time(&service, member).await.duration_since(retried_at);
            assert!(delay.as_secs() >= PAUSE, "{member} was updated {delay:#} after the retry");
        }
    });
}

/// Returns when the oldest pod on a member was started.
async fn read_update_time(service: &Service<'_>, member: &str) -> Timestamp {
    let pods = service.pods(member).await.list().await.unwrap();
    pods.iter().map(|pod| pod.status["startTime"].as_str().unwrap().parse().unwrap()).min().unwrap()
}

#[test]
#[ignore = "make test-long"]
fn rule_93_slow_fault_that_outlasted_its_rollback_fails_the_retry() {
    RELEASES.run(async |playground| {
        let service = Service::create(playground, "leak").await;
        // The fault begins in the second pause. A retry of only that pause, and then the soak, would end before it.
        service.set_traffic(EAST, Some("v2"), Rule { after_seconds: Some(150), ..ERRORS });
        let steps = json!([{"setWeight": 66, "pause": 120}, {"setWeight": 66, "pause": 90}]);
        service.release("v2", &MEMBERS, steps).await;

        // The old pods return to a backlog.
        service.wait_for_status("to reach step 2", 2, |status| status.step >= 2).await;
        service.set_traffic(EAST, Some("v1"), ERRORS);
        service.wait_for_reason("BaselineFailing", 3).await;
        service.assert_tags(["v1", "v2", "v1"]).await;
        service.set_traffic(EAST, Some("v1"), Rule::NONE);

        let ended = service.wait_for_phase(Phase::RolledBack, 10).await;
        assert_eq!(reason_of(&ended), "Quarantined");
        assert_eq!(ended.quarantined_revisions, [ended.revision.unwrap()]);
        service.assert_tags(["v1"; 3]).await;
        assert_eq!(service.count_changes().await, [4, 2, 0]);
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_56_queued_fix_replaces_a_run_that_waits_for_failing_clusters() {
    RELEASES.run(async |playground| fix_outage(playground, "queued-outage", "Queue").await);
}

#[test]
#[ignore = "make test-long"]
fn rule_56_fix_in_a_pipeline_replaces_a_run_that_waits_for_failing_clusters() {
    RELEASES.run(async |playground| fix_outage(playground, "staged-outage", "Pipeline").await);
}

#[test]
#[ignore = "make test-long"]
fn rule_56_queued_fix_replaces_a_run_that_broke_the_old_version() {
    RELEASES.run(async |playground| fix_migration(playground, "queued-migration", "Queue").await);
}

#[test]
#[ignore = "make test-long"]
fn rule_56_fix_in_a_pipeline_replaces_a_run_that_broke_the_old_version() {
    RELEASES.run(async |playground| fix_migration(playground, "staged-migration", "Pipeline").await);
}

/// All members fail before a routine release, which therefore waits. Only the next release ends the errors.
async fn fix_outage(playground: &Playground, name: &'static str, on_new_revision: &str) {
    playground.set_traffic_rule(&format!("{ALL_MEMBERS}/{name}:v1"), ERRORS).unwrap();
    let service = Service::create(playground, name).await;
    service.apply_rollout("v2-e300", one_stage(on_new_revision)).await;
    service.wait_for_reason("BaselineFailing", 0).await;
    service.apply_rollout("v3", one_stage(on_new_revision)).await;
    ship_second_run(&service).await;
    service.assert_tags(["v3"; 3]).await;
    assert_eq!(service.count_changes().await, [1; 3], "no member gets the routine release");
}

/// A release breaks the old pods and holds. The next release replaces it.
async fn fix_migration(playground: &Playground, name: &'static str, on_new_revision: &str) {
    let service = Service::create(playground, name).await;
    service.set_traffic(ALL_MEMBERS, Some("v1"), OUTAGE_DURING_RELEASE);
    service.apply_rollout("v2", one_stage(on_new_revision)).await;
    service.wait_for_reason("UnchangedClustersFailing", 1).await;
    service.apply_rollout("v3", one_stage(on_new_revision)).await;
    ship_second_run(&service).await;
    service.assert_tags(["v3"; 3]).await;
    assert_eq!(service.count_changes().await, [2, 1, 1], "no further member gets the first release");
}

fn one_stage(on_new_revision: &str) -> Value {
    let steps = json!([{"setWeight": 33, "pause": 60}]);
    let stage = json!({"name": "prod", "targetClusters": MEMBERS, "steps": steps, "soak": 15});
    json!({"rolloutStrategy": {"onNewRevision": on_new_revision, "stages": [stage]}})
}

/// Waits until the second run has succeeded. Resumes it once if it waits with `BaselineFailing`.
async fn ship_second_run(service: &Service<'_>) {
    let is_stopped = |status: &ClusterScopeRolloutStatus| {
        status.run == 2 && (status.phase == Some(Phase::Succeeded) || reason_of(status) == "BaselineFailing")
    };
    if reason_of(&service.wait_for_status("to ship run 2", 3, is_stopped).await) == "BaselineFailing" {
        service.run_action("resume").await;
    }
    service.wait_for_phase(Phase::Succeeded, 3).await;
}

#[test]
#[ignore = "make test-long"]
fn rule_25_fix_is_not_blamed_for_a_draining_pod_of_the_rejected_revision() {
    RELEASES.run(async |playground| {
        let service = Service::create_edited(playground, "streams", |deployment| {
            let template = &mut deployment["spec"]["template"];
            template["metadata"]["labels"]["drains"] = json!("true");
            template["spec"]["terminationGracePeriodSeconds"] = json!(3600);
        })
        .await;
        let steps = json!([{"setWeight": 10, "pods": 1, "pause": 60}, {"setWeight": 10, "pause": 60}]);
        service.release("v2-e300", &MEMBERS, steps.clone()).await;
        let canary = service.pods(EAST).await.wait_for(1, "a canary", |pod| pod.tag == "v2-e300").await.remove(0);
        assert_eq!(reason_of(&service.wait_for_phase(Phase::RolledBack, 1).await), "Quarantined");

        service.release("v3", &MEMBERS, steps).await;
        ship_second_run(&service).await;
        service.assert_tags(["v3"; 3]).await;

        let get = ["-n", "shop", "get", "pod", &canary.name, "-o=jsonpath={.metadata.deletionGracePeriodSeconds}"];
        assert_eq!(kubectl_on(playground, EAST, &get).await, "3600", "the rejected pod must still drain");
        let errors = format!(r#"rate(http_requests_total{{pod="{}",code="500"}}[10s]) > 0"#, canary.name);
        service.wait_for_series(&errors, 0).await;
    });
}
