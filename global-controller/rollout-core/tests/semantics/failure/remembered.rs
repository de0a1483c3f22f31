//! Rules 33 and 51: a rejected revision never returns unasked, whatever happens to the run, the selection or the rollout.

use crds::ActionKind::{Abort, Resume, Retry, Rollback};
use crds::{Binding, Phase};

use crate::simulation::service::{Load, Pods};
use crate::simulation::stages::staged;
use crate::simulation::{Simulation, Spec, events};

fn set_broken(sim: &mut Simulation, member: &str, is_broken: bool) {
    sim.agents.get_mut(member).unwrap().never_healthy = is_broken;
}

fn set_selected(sim: &mut Simulation, member: &str, is_selected: bool) {
    sim.set_label(member, "env", if is_selected { "prod" } else { "other" });
    sim.settle();
}

/// Returns the members m1 to m3 after v2 has succeeded without m2, where it has failed. A second update would succeed.
fn failed_on_m2() -> Simulation {
    let spec = Spec::selecting("[{setWeight: 30, pause: 60}]").with(|spec| spec.max_failures = Some("1".to_owned()));
    let mut sim = Simulation::new(spec, &["m1", "m2", "m3"]);
    sim.members.get_mut("m2").unwrap().binding = Binding { serial: 1, cluster_id: "first".to_owned() };
    set_broken(&mut sim, "m2", true);
    sim.run_to_completion();
    set_broken(&mut sim, "m2", false);
    sim.assert_fleet("done", "v2 v1 v2");
    sim
}

/// Asserts that the status reports m2 as failed, and that only a retry updates it.
#[track_caller]
fn assert_needs_retry(sim: &mut Simulation, case: &str) {
    sim.run_to_completion();
    assert_eq!((sim.phase(), sim.running_tags().as_str()), (Phase::Succeeded, "v2 v1 v2"), "{case}");
    let counts = sim.summary().status.counts;
    assert_eq!((counts.healthy, counts.failed), (2, 1), "{case}");
    assert!(sim.condition("Ready").message.contains("2 clusters healthy"), "{case}: {:?}", sim.condition("Ready"));
    assert_eq!(sim.condition("Complete").reason, "MembersFailed", "{case}");
    assert!(sim.state_of("m2").starts_with("RolledBack"), "{case}: {}", sim.state_of("m2"));
    sim.apply_action(Retry, "v2");
    sim.run_to_completion();
    assert_eq!((sim.reason(), sim.running_tags().as_str()), ("done", "v2 v2 v2"), "{case}");
}

#[test]
fn rule_33_failure_outlives_the_selection_the_member_the_run_and_the_rollout() {
    type Change = fn(&mut Simulation);
    let rows: [(&str, Change); 7] = [
        ("selected again", |sim| {
            set_selected(sim, "m2", false);
            set_selected(sim, "m2", true);
        }),
        ("selected again before it has acknowledged its release", |sim| {
            sim.set_label("m2", "env", "other");
            sim.decide();
            set_selected(sim, "m2", true);
        }),
        ("registered again", |sim| {
            let info = sim.members["m2"].clone();
            sim.delete_member("m2");
            sim.settle();
            sim.members.insert("m2".into(), info);
        }),
        ("selected again after a store loss", |sim| {
            set_selected(sim, "m2", false);
            sim.lose_and_adopt();
            set_selected(sim, "m2", true);
        }),
        ("a later revision fails on it too, and is rolled back", |sim| {
            set_broken(sim, "m2", true);
            sim.release_image("v3");
            sim.run_to_completion();
            set_broken(sim, "m2", false);
            sim.apply_action(Rollback, "v3");
            sim.release_image("v2");
        }),
        ("the revision runs again after a later one", |sim| {
            set_selected(sim, "m2", false);
            sim.release_image("v3");
            sim.run_to_completion();
            sim.release_image("v2");
            sim.run_to_completion();
            set_selected(sim, "m2", true);
        }),
        ("the rollout is recreated", |sim| assert!(sim.recreate())),
    ];
    for (case, change) in rows {
        let mut sim = failed_on_m2();
        change(&mut sim);
        assert_needs_retry(&mut sim, case);
    }
}

#[test]
fn rule_33_member_that_is_deselected_before_its_retry_needs_a_user() {
    let mut sim = Simulation::with_fleet(3, Spec::selecting("[{setWeight: 100, pause: 300}]"));
    sim.edit(|spec| spec.max_concurrency = Some("'100%'".to_owned()));
    sim.start_service(|_| Load::new(20.0, 100.0));
    let fails_on_m02 = |pods: Pods<'_>| {
        Load::new(20.0, 100.0).failing(if pods.member == "m02" && pods.tag == "v2" { 0.1 } else { 0.0 })
    };
    sim.serve_until(600, |sim| sim.state_of("m02").starts_with("Retrying"), fails_on_m02);
    sim.serve(30, fails_on_m02);
    set_selected(&mut sim, "m02", false);
    sim.serve_until(1_800, |sim| sim.phase() == Phase::Succeeded, fails_on_m02);
    sim.serve(30, fails_on_m02);
    assert!(!sim.state.members.contains_key("m02"));
    set_selected(&mut sim, "m02", true);
    assert_eq!((sim.running_tags().as_str(), sim.condition("Complete").reason.as_str()), ("v2 v1 v2", "MembersFailed"));
}

#[test]
fn rule_33_later_revision_and_rebuilt_cluster_need_no_retry() {
    let mut sim = failed_on_m2();
    set_selected(&mut sim, "m2", false);
    set_selected(&mut sim, "m2", true);
    let mut rebuilt = sim.clone();
    sim.release_image("v3");
    sim.run_to_completion();
    sim.assert_fleet("done", "v3 v3 v3");
    rebuilt.members.get_mut("m2").unwrap().binding = Binding { serial: 2, cluster_id: "second".to_owned() };
    rebuilt.run_to_completion();
    rebuilt.assert_fleet("done", "v2 v2 v2");
}

#[test]
fn rule_33_run_does_not_start_if_the_revision_has_failed_on_a_whole_stage() {
    let mut sim = staged("dev1 eu1", &[("dev", ""), ("eu", "")]);
    sim.run_to_completion();
    sim.join("eu2");
    set_broken(&mut sim, "eu2", true);
    sim.run_to_completion();
    set_broken(&mut sim, "eu2", false);
    sim.delete_member("eu1");
    assert!(sim.recreate());
    sim.run_to_completion();
    sim.assert_fleet("RetryRequired", "v2 v2 v1");
    sim.apply_action(Retry, "v2");
    sim.run_to_completion();
    sim.assert_fleet("done", "v2 v2 v2");
}

/// Returns a new rollout of v3 to m1 and m2, before its first decision. A user has rolled v3 back in its predecessor.
fn recreated_after_rollback() -> Simulation {
    let mut sim = Simulation::new(Spec::selecting("[{setWeight: 50, pause: 60}]"), &["m1", "m2"]);
    sim.run_to_completion();
    sim.release_image("v3");
    sim.run_to_completion();
    sim.apply_action(Rollback, "v3");
    assert!(sim.recreate());
    sim
}

#[test]
fn rule_51_quarantine_outlives_the_rollout_until_a_retry() {
    let mut sim = recreated_after_rollback();
    for _ in 0..2 {
        sim.run_to_completion();
        sim.assert_fleet("Quarantined", "v2 v2");
        assert!(sim.recreate());
    }
    sim.settle();
    assert_eq!(sim.status.available_actions, [Retry]);
    sim.apply_action(Retry, "v3");
    sim.run_to_completion();
    sim.assert_fleet("done", "v3 v3");
    assert!(sim.claims.rejections.is_empty());
    assert!(sim.recreate());
    sim.settle();
    sim.assert_fleet("done", "v3 v3");
}

#[test]
fn rule_51_recreation_with_the_accepted_revision_is_a_no_op_and_passes_the_quarantine_on() {
    let mut sim = recreated_after_rollback();
    sim.release_image("v2");
    assert_eq!(sim.condition("Complete").reason, "NothingToDo");
    assert!(sim.recreate());
    sim.release_image("v3");
    sim.assert_fleet("Quarantined", "v2 v2");
}

#[test]
fn rule_51_rolled_back_image_holds_the_first_run_until_it_is_resumed() {
    let mut sim = recreated_after_rollback();
    sim.edit(|spec| {
        let images = "{app: 'shop:v3', proxy: 'proxy:v7'}";
        spec.workload = Some(format!("{{kind: Deployment, namespace: shop, name: checkout, images: {images}}}"));
    });
    sim.settle();
    sim.assert_fleet("EarlierRevisionRejected", "v2 v2");
    assert_eq!(sim.status.available_actions, [Resume]);
    sim.apply_action(Resume, "v3");
    sim.assert_fleet("Pause", "v3 v2");
}

#[test]
fn rule_51_rollouts_of_other_objects_or_clusters_inherit_no_rejection() {
    let mut other_team = recreated_after_rollback();
    let workload = "{kind: Deployment, namespace: pay, name: checkout, images: {app: 'shop:v3'}}";
    other_team.edit(|spec| spec.workload = Some(workload.to_owned()));
    let mut other_clusters = recreated_after_rollback();
    other_clusters.add_member("m3", "test");
    other_clusters.edit(|spec| spec.selector = Some("{matchLabels: {env: test}}".to_owned()));
    for sim in [&mut other_team, &mut other_clusters] {
        assert_eq!(events(&sim.run_to_completion(), "RejectionsInherited"), [""; 0]);
        assert_eq!((sim.phase(), sim.claims.rejections.is_empty()), (Phase::Succeeded, false));
    }

    // The revision stays accepted, but does not reach a cluster on which it was rolled back.
    other_clusters.set_label("m1", "env", "test");
    other_clusters.run_to_completion();
    assert_eq!((other_clusters.phase(), other_clusters.running_tags().as_str()), (Phase::Succeeded, "v2 v2 v3"));
    assert!(other_clusters.state_of("m1").contains("needs a retry"), "{}", other_clusters.state_of("m1"));
}

#[test]
fn rule_51_abort_that_is_still_rolling_back_at_the_deletion_is_inherited() {
    let mut sim = Simulation::in_first_pause();
    sim.submit_action(Abort);
    sim.decide();
    assert!(sim.recreate());
    sim.run_to_completion();
    sim.assert_fleet("Quarantined", "v1 v1");
}
