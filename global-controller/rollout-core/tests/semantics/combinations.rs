//! Combinations of features that the generator of `mixed` does not draw.

use crds::ActionKind::{Abort, Approve, Rollback};
use crds::{Intent, Phase, ReportOutcome};

use crate::simulation::stages::{numbered, staged};
use crate::simulation::{Simulation, Spec};

/// Returns a rollout in which v2 has succeeded, and v3 is in its rollback window.
fn in_window(members: &str, cordoned: Option<&str>) -> Simulation {
    let mut sim = staged(members, &[("dev", "soak: 30"), ("eu", "soak: 30")]);
    sim.set_analysis("{interval: 10, successRate: {}, alerts: {match: {alertname: Leak}}}");
    sim.run_to_completion();
    if let Some(member) = cordoned {
        sim.cordon(member, true);
    }
    sim.edit(|spec| (spec.image, spec.rollback) = (Some("v3".to_owned()), Some("{window: 30m}".to_owned())));
    sim.run_for(90);
    assert_eq!(sim.status.accepted_revision, Some(sim.revision_of("v3")), "setup: {}", sim.message());
    sim
}

/// Returns `count` members that get v2 at once, may have one failure, and have a deadline of 60s.
fn tolerant(count: usize) -> Simulation {
    let spec = Spec::selecting("[{setWeight: 100}]").with(|spec| {
        spec.max_concurrency = Some("'100%'".to_owned());
        spec.max_failures = Some("1".to_owned());
        spec.deadline_seconds = Some(60);
    });
    Simulation::with_fleet(count, spec)
}

/// Like `settle`, but `member` reports that it lacks the container `proxy`, as a real agent does.
fn settle_without_proxy(sim: &mut Simulation, member: &str) {
    for _ in 0..30 {
        sim.decide();
        sim.publish_outcomes();
        for name in sim.member_names() {
            let Some(assignment) = sim.assignments.get(name.as_str()) else { continue };
            let needs_proxy =
                assignment.spec.intent == Intent::Observe && assignment.spec.images().contains_key("proxy");
            if needs_proxy && name == member {
                sim.send_report(&name, ReportOutcome::Observed);
                sim.reports.get_mut(name.as_str()).unwrap().outcome = ReportOutcome::WorkloadMissing;
            } else {
                sim.reconcile_agent(&name);
            }
        }
    }
    sim.decide();
}

#[test]
fn fix_does_not_blame_the_accepted_revision_for_the_alert_of_a_failed_one() {
    let mut sim = in_window("dev1 eu1", None);
    sim.release_image("v4");
    sim.run_for(5);
    sim.fire_alert("1", &[("alertname", "Leak"), ("rollout", "checkout")], 0);
    sim.run_for(10);
    sim.assert_fleet("Quarantined", "v3 v3");
    // The alert that v4 caused has not resolved yet.
    sim.release_image("v5");
    assert_eq!(sim.status.accepted_revision, Some(sim.revision_of("v3")), "{}", sim.message());
}

#[test]
fn rollback_includes_a_member_that_a_later_revision_has_skipped() {
    let spec = Spec::selecting("[{setWeight: 50, pause: 60}]").with(|spec| spec.if_missing = Some("Skip".to_owned()));
    let mut sim = Simulation::with_fleet(3, spec);
    for member in ["m02", "m03"] {
        let live = sim.agents.get_mut(member).unwrap().live_images.as_mut().unwrap();
        live.insert("proxy".to_owned(), "proxy:v1".to_owned());
    }
    sim.run_to_completion();
    sim.release_image("v3");
    sim.run_to_completion();
    sim.assert_fleet("done", "v3 v3 v3");
    let v3 = sim.revision_of("v3");
    let workload = "{kind: Deployment, namespace: shop, name: checkout, ifMissing: Skip, images: {app: 'shop:v4', proxy: 'proxy:v4'}}";
    sim.edit(|spec| spec.workload = Some(workload.to_owned()));
    settle_without_proxy(&mut sim, "m01");
    sim.submit_action(Abort);
    settle_without_proxy(&mut sim, "m01");
    assert_eq!(sim.running_tags(), "v3 v3 v3", "setup");
    sim.submit_action_with(Rollback, |spec| spec.revision = v3);
    settle_without_proxy(&mut sim, "m01");
    assert_eq!(sim.running_tags(), "v2 v2 v2", "the phase is {:?}: {}", sim.phase(), sim.message());
}

#[test]
fn renaming_a_stage_does_not_shrink_its_failure_budget() {
    let fields = "steps: [{setWeight: 10}, {setWeight: 100}], maxConcurrency: 1, maxFailures: '20%'";
    let mut sim = staged(&numbered("eu", 10), &[("eu", fields)]);
    sim.edit(|spec| (spec.min_ready_seconds, spec.deadline_seconds) = (Some(30), Some(120)));
    sim.agents.get_mut("eu02").unwrap().never_healthy = true;
    sim.run_for(160);
    let run = sim.state.run().unwrap();
    assert_eq!((run.is_progressing(), run.failures()), (true, 1), "setup: {}", sim.message());
    sim.set_stages(&[("eu-new", fields)]);
    sim.run_to_completion();
    assert_eq!((sim.phase(), sim.count_running("v2")), (Phase::Succeeded, 9), "{}", sim.message());
}

#[test]
fn window_still_rolls_back_after_a_stage_with_a_deferred_member_is_renamed() {
    let mut sim = in_window("dev1 eu1 eu2", Some("eu2"));
    assert_eq!(sim.running_tags(), "v3 v3 v2", "setup");
    sim.set_stages(&[("dev", "soak: 30"), ("eu-new", "soak: 30")]);
    sim.degrade("eu1");
    sim.run_for(180);
    assert_eq!(sim.running_tags(), "v2 v2 v2", "{}: {}", sim.reason(), sim.message());
}

#[test]
fn edit_does_not_remove_the_second_pending_approval() {
    let steps = "[{setWeight: 25, approval: Required}, {setWeight: 50, approval: Required}]";
    let mut sim = Simulation::with_fleet(4, Spec::selecting(steps));
    sim.run_to_completion();
    sim.assert_fleet("Approval", "v2 v1 v1 v1");
    sim.edit(|spec| spec.steps = "[{setWeight: 25, approval: Required}]".to_owned());
    sim.run_to_completion();
    sim.submit_action(Approve);
    sim.run_to_completion();
    assert_eq!(sim.reason(), "Approval", "one of two pending approvals led to {}", sim.running_tags());
}

#[test]
fn edit_of_a_later_stage_does_not_lift_the_manual_hold_of_a_failed_gate() {
    let mut sim = staged("dev1 eu1 eu2", &[("dev", "soak: 30"), ("eu", "steps: [{setWeight: 50, pause: 600}]")]);
    sim.set_analysis("{interval: 10, successRate: {}}");
    sim.edit(|spec| spec.rollback = Some("{mode: Manual}".to_owned()));
    sim.run_for(60);
    sim.degrade("dev1");
    sim.run_for(180);
    assert_eq!((sim.phase(), sim.running_tags().as_str()), (Phase::Holding, "v2 v2 v1"), "setup");
    sim.set_stages(&[("dev", "soak: 30"), ("eu", "steps: [{setWeight: 100, pause: 600}]")]);
    sim.run_for(180);
    assert_eq!(sim.running_tags(), "v2 v2 v1", "dev1 has failed throughout, and no user has retried");
}

#[test]
fn rollback_is_complete_although_an_override_pins_a_member_to_what_it_ran() {
    let spec = Spec::selecting("[{setWeight: 100, pause: 60}]").with(|spec| {
        let pin = "[{clusterSelector: {matchLabels: {pinned: old}}, images: {app: 'shop:v1'}}]";
        spec.overrides = Some(pin.to_owned());
    });
    let mut sim = Simulation::with_fleet(2, spec);
    // `check_outcome` would also take the pinned content for the rejected revision.
    sim.is_thorough = false;
    sim.set_label("m01", "pinned", "old");
    sim.settle();
    sim.assert_fleet("Pause", "v1 v2");
    sim.apply_action(Abort, "v2");
    assert_eq!((sim.phase(), sim.running_tags().as_str()), (Phase::RolledBack, "v1 v1"), "{}", sim.message());
}

#[test]
fn deletion_finishes_the_rollback_of_a_failed_member() {
    let mut sim = tolerant(3);
    sim.agents.get_mut("m02").unwrap().never_healthy = true;
    sim.settle();
    sim.advance(60);
    sim.decide();
    assert_eq!(sim.assignments["m02"].spec.intent, Intent::Rollback, "setup");
    sim.orphan();
    sim.settle();
    assert_eq!(sim.running_tags(), "v2 v1 v2");
}
