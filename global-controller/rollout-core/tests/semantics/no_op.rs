//! Rule 94: a run that changes nothing succeeds at once, and tests nothing.

use crds::ActionKind::{Approve, Rollback};
use crds::{Phase, ReportOutcome};
use rollout_core::Reachability;

use crate::simulation::metrics::no_series;
use crate::simulation::policies::freeze;
use crate::simulation::stages::{APPROVAL, staged};
use crate::simulation::{Simulation, events, images};

const STAGING: &str = "steps: [{setWeight: 100, pods: 1, pause: 30}], soak: 60";
const PROD: &str = "approvalBefore: Required, steps: [{setWeight: 50, pause: 30}], soak: 30";

/// Returns a rollout of v1, which its members already run. It has not started.
fn adoption(members: &str, stages: &[(&str, &str)]) -> Simulation {
    let mut sim = staged(members, stages);
    sim.set_analysis("{interval: 10, successRate: {}}");
    sim.edit(|spec| spec.image = Some("v1".to_owned()));
    sim
}

fn two_stages() -> Simulation {
    adoption("prod1 prod2 staging1", &[("staging", STAGING), ("prod", PROD)])
}

fn set_live(sim: &mut Simulation, member: &str, tag: &str) {
    sim.agents.get_mut(member).unwrap().live_images = Some(images(tag));
}

fn adopted() -> Simulation {
    let mut sim = two_stages();
    sim.settle();
    sim.assert_fleet("done", "v1 v1 v1");
    sim
}

#[test]
fn rule_94_no_op_needs_no_metrics_pause_or_approval() {
    for stages in [&[("staging", STAGING), ("prod", PROD)], &[("staging", APPROVAL), ("prod", APPROVAL)]] {
        let mut sim = adoption("prod1 prod2 staging1", stages);
        sim.edit(|spec| spec.rollback = Some("{window: 1h}".to_owned()));
        for member in sim.member_names() {
            sim.stub_metric("success-rate", Some(&member), no_series());
        }
        let lines = sim.settle();
        sim.assert_fleet("done", "v1 v1 v1");
        assert_eq!((sim.phase(), sim.summary().status.not_measured), (Phase::Succeeded, true));
        assert_eq!(sim.condition("Complete").reason, "NothingToDo");
        assert_eq!(sim.summary().status.stage, "prod");
        for reason in ["ApprovalRequired", "PauseStarted", "PodCanarySkipped", "RollbackWindowStarted", "Preflight"] {
            assert_eq!(events(&lines, reason), [""; 0]);
        }
        assert_eq!(sim.applied_members().len(), 3, "drift is corrected from now on");
    }
}

#[test]
fn rule_94_no_op_has_nothing_to_roll_back() {
    let mut sim = adopted();
    assert!(sim.status.rollback.is_none() && !sim.status.available_actions.contains(&crds::ActionKind::Rollback));
    sim.submit_action(crds::ActionKind::Rollback);
    sim.settle();
    sim.assert_fleet("done", "v1 v1 v1");
    assert_eq!((sim.phase(), sim.status.quarantined_revisions.len()), (Phase::Succeeded, 0));
}

#[test]
fn rule_94_manifests_that_match_are_a_no_op() {
    let mut sim = two_stages();
    sim.edit(|spec| {
        spec.manifests = Some("[{apiVersion: v1, kind: ConfigMap, metadata: {namespace: shop, name: web}}]".to_owned());
    });
    let payload = sim.rollout().unwrap().payload.clone().unwrap().content;
    let hash = crds::AssignedManifests::of(payload.manifests().unwrap(), &[], Vec::new()).hash;
    for agent in sim.agents.values_mut() {
        agent.objects.clone_from(&hash);
    }
    sim.settle();
    assert_eq!((sim.reason(), sim.condition("Complete").reason.as_str()), ("done", "NothingToDo"));
}

#[test]
fn rule_94_any_doubt_about_one_member_keeps_all_steps() {
    let doubts: [fn(&mut Simulation); 5] = [
        |sim| set_live(sim, "prod2", "v0"),
        |sim| sim.set_unreachable("prod2"),
        |sim| sim.cordon("prod2", true),
        |sim| sim.agents.get_mut("prod2").unwrap().healthy = false,
        |sim| sim.agents.get_mut("prod2").unwrap().live_images = None,
    ];
    for (index, doubt) in doubts.into_iter().enumerate() {
        let mut sim = two_stages();
        doubt(&mut sim);
        sim.run_for(60);
        assert_eq!(sim.reason(), "Soak", "doubt {index}: {}", sim.message());
        sim.run_for(60);
        assert_eq!(sim.reason(), "Approval", "doubt {index}: {}", sim.message());
        assert_eq!(Vec::from_iter(sim.applied_members()), ["staging1"], "doubt {index}");
    }
}

#[test]
fn rule_94_ordinary_release_observes_no_later_stage() {
    let mut sim = two_stages();
    sim.release_image("v2");
    assert_eq!(sim.assignments.keys().map(ToString::to_string).collect::<Vec<_>>(), ["staging1"]);
}

#[test]
fn rule_94_skipped_member_does_not_prevent_a_no_op_and_needs_its_approval_later() {
    let mut sim = two_stages();
    sim.edit(|spec| spec.if_missing = Some("Skip".to_owned()));
    sim.agents.get_mut("prod2").unwrap().live_images = None;
    sim.settle();
    assert_eq!(sim.phase(), Phase::Succeeded);
    set_live(&mut sim, "prod2", "v0");
    sim.run_for(100);
    sim.assert_fleet("Approval", "v1 v0 v1");
}

#[test]
fn rule_94_workload_that_a_whole_stage_lacks_is_a_no_op() {
    for (missing, next_reason) in [(&["staging1"][..], "StageEmpty"), (&["prod1", "prod2"], "Pause")] {
        let mut sim = two_stages();
        sim.edit(|spec| spec.if_missing = Some("Skip".to_owned()));
        for member in missing {
            sim.agents.get_mut(*member).unwrap().live_images = None;
        }
        sim.settle();
        assert_eq!((sim.phase(), sim.reason()), (Phase::Succeeded, "done"), "{missing:?}");
        sim.release_image("v2");
        assert_eq!(sim.reason(), next_reason, "{missing:?}");
    }
}

#[test]
fn rule_94_release_passes_an_optional_stage_that_lacks_the_workload() {
    let optional = format!("optional: true, {STAGING}");
    let mut sim = adoption("prod1 prod2 staging1", &[("staging", &optional), ("prod", PROD)]);
    sim.edit(|spec| spec.if_missing = Some("Skip".to_owned()));
    sim.agents.get_mut("staging1").unwrap().live_images = None;
    sim.settle();
    assert_eq!((sim.phase(), sim.reason()), (Phase::Succeeded, "done"));
    sim.release_image("v2");
    assert_eq!(sim.reason(), "Approval");
}

#[test]
fn rule_94_joining_member_needs_the_approval_of_its_own_stage() {
    let mut sim = adopted();
    sim.join("staging2");
    set_live(&mut sim, "staging2", "v0");
    sim.run_for(150);
    sim.assert_fleet("done", "v1 v1 v1 v1");
    assert!(!sim.summary().status.not_measured);

    // What staging has tested opens no other stage.
    sim.join("prod3");
    set_live(&mut sim, "prod3", "v0");
    sim.run_for(100);
    sim.assert_fleet("Approval", "v1 v1 v0 v1 v1");
    sim.submit_action(Approve);
    sim.run_for(100);
    sim.assert_fleet("done", "v1 v1 v1 v1 v1");

    sim.join("prod4");
    set_live(&mut sim, "prod4", "v0");
    sim.run_for(100);
    sim.assert_fleet("done", "v1 v1 v1 v1 v1 v1");
}

#[test]
fn rule_94_joining_member_that_fails_rolls_back_alone() {
    let mut sim = adopted();
    sim.edit(|spec| spec.rollback = Some("{retry: Never}".to_owned()));
    sim.join("prod3");
    set_live(&mut sim, "prod3", "v0");
    sim.degrade("prod3");
    sim.run_for(100);
    sim.submit_action(Approve);
    sim.run_for(200);
    assert_eq!((sim.phase(), sim.running_tags().as_str()), (Phase::Failed, "v1 v1 v0 v1"));
}

#[test]
fn rule_94_approval_survives_an_edit_and_a_store_loss() {
    let changes: [fn(&mut Simulation); 2] =
        [|sim| sim.set_stages(&[("staging", "soak: 5"), ("prod-new", PROD)]), |sim| drop(sim.lose_and_adopt())];
    for change in changes {
        let mut sim = adopted();
        change(&mut sim);
        sim.run_for(100);
        sim.assert_fleet("done", "v1 v1 v1");
        assert!(sim.summary().status.not_measured);
        sim.join("prod3");
        set_live(&mut sim, "prod3", "v0");
        sim.run_for(100);
        sim.assert_fleet("Approval", "v1 v1 v0 v1");
    }
}

#[test]
fn rule_94_member_that_changes_after_its_observation_needs_its_approval() {
    let mut sim = two_stages();
    sim.observe_and_assign(&["staging1"]);
    sim.send_reports(&["prod1", "prod2"], ReportOutcome::Observed);
    sim.decide();
    assert_eq!(sim.phase(), Phase::Succeeded);
    set_live(&mut sim, "prod2", "v0");
    sim.run_for(100);
    sim.assert_fleet("Approval", "v1 v0 v1");
}

#[test]
fn rule_94_new_revision_cannot_accept_images_that_await_their_verdict() {
    let mut sim = adoption("prod1", &[("prod", "steps: [{setWeight: 100, approval: Required}]")]);
    sim.release_image("v2");
    sim.run_for(100);
    sim.assert_fleet("Approval", "v2");
    sim.edit(|spec| spec.substitute = Some("{UNUSED: x}".to_owned()));
    sim.run_for(100);
    sim.assert_fleet("Approval", "v2");
}

#[test]
fn rule_94_no_op_check_waits_for_a_new_leader_and_for_a_resume() {
    let mut sim = two_stages();
    sim.edit(|spec| spec.paused = true);
    sim.set_reachability("prod2", Reachability::Unknown);
    sim.settle();
    assert_eq!(sim.phase(), Phase::Paused);
    sim.edit(|spec| spec.paused = false);
    sim.settle();
    assert_eq!(sim.reason(), "Observation");
    sim.set_reachability("prod2", Reachability::Reachable);
    sim.settle();
    sim.assert_fleet("done", "v1 v1 v1");
}

#[test]
fn success_is_marked_unless_an_analysis_has_passed() {
    for (analysis, expected) in [("{interval: 10, successRate: {}}", false), ("{timerOnly: true}", true)] {
        let mut sim = adopted();
        sim.set_analysis(analysis);
        sim.release_image("v2");
        sim.run_for(150);
        sim.submit_action(Approve);
        let lines = sim.run_for(100);
        sim.assert_fleet("done", "v2 v2 v2");
        assert_eq!(sim.summary().status.not_measured, expected);
        assert_eq!(events(&lines, "Succeeded")[0].ends_with("; not measured"), expected, "{lines:?}");
    }
}

#[test]
fn rule_94_only_the_first_revision_can_be_a_no_op() {
    let mut sim = adopted();
    sim.edit(|spec| spec.substitute = Some("{UNUSED: x}".to_owned()));
    let lines = sim.run_for(150);
    sim.assert_fleet("Approval", "v1 v1 v1");
    assert!(!events(&lines, "GatePassed").is_empty(), "{lines:?}");
}

#[test]
fn rule_94_joining_member_that_runs_the_revision_needs_no_approval() {
    // In the second fleet, the member is the first of its stage.
    for (members, tags) in [("prod1 staging1", "v1 v1 v1"), ("staging1", "v1 v1")] {
        let mut sim = adoption(members, &[("staging", STAGING), ("prod", PROD)]);
        sim.settle();
        sim.join("prod3");
        let lines = sim.settle();
        sim.assert_fleet("done", tags);
        assert_eq!((sim.runs_started(), events(&lines, "ApprovalRequired").len()), (1, 0));
        assert!(sim.applied_members().contains("prod3"), "drift is corrected from now on");

        // That has tested nothing.
        sim.join("prod4");
        set_live(&mut sim, "prod4", "v0");
        sim.run_for(100);
        assert_eq!((sim.reason(), sim.count_running("v0")), ("Approval", 1));
        sim.join("prod5");
        sim.run_for(100);
        assert_eq!((sim.reason(), sim.count_running("v0")), ("Approval", 1));
        assert!(sim.applied_members().contains("prod5"));
    }
}

/// Releases v2 to all members, and rolls it back while `absent` is deselected.
fn roll_back_without(sim: &mut Simulation, absent: &str) {
    sim.release_image("v2");
    sim.run_for(150);
    sim.approve_if_waiting();
    sim.run_for(150);
    assert_eq!(sim.phase(), Phase::Succeeded);
    sim.members.get_mut(absent).unwrap().labels.clear();
    sim.settle();
    sim.apply_action(Rollback, "v2");
    sim.run_for(60);
}

#[test]
fn rule_94_member_that_returns_with_a_rejected_revision_gets_the_accepted_one() {
    let mut sim = adoption("prod1 staging1", &[("staging", STAGING), ("prod", PROD)]);
    sim.settle();
    roll_back_without(&mut sim, "prod1");
    assert_eq!(sim.running_tags(), "v2 v1");
    sim.set_policies([freeze()]);
    sim.join("prod1");
    sim.run_for(60);
    assert_eq!(sim.running_tags(), "v2 v1", "rule 73");
    sim.set_policies([]);
    sim.run_for(60);
    assert_eq!((sim.phase(), sim.running_tags().as_str()), (Phase::RolledBack, "v1 v1"));
}

#[test]
fn rule_94_rejected_image_opens_only_a_stage_without_approvals() {
    let mut sim = adoption("prod1 staging1 staging2", &[("staging", STAGING), ("prod", PROD)]);
    sim.settle();
    roll_back_without(&mut sim, "staging2");
    for member in ["prod2", "staging3"] {
        sim.join(member);
        set_live(&mut sim, member, "v2");
    }
    sim.run_for(200);
    assert_eq!(sim.running_tags(), "v1 v2 v1 v2 v1");
}

#[test]
fn rule_94_rejected_revision_opens_no_approval_of_a_stage_that_never_ran_the_accepted_one() {
    let mut sim = adoption("staging1 staging2", &[("staging", STAGING), ("prod", &format!("optional: true, {PROD}"))]);
    sim.settle();
    roll_back_without(&mut sim, "staging2");
    sim.join("prod1");
    set_live(&mut sim, "prod1", "v2");
    sim.run_for(200);
    assert_eq!(sim.running_tags(), "v2 v1 v2");
}

#[test]
fn rule_94_stage_that_changes_a_member_after_a_no_op_opens_the_rollback_window() {
    let mut sim = adoption("prod1", &[("prod", "soak: 30")]);
    sim.edit(|spec| spec.rollback = Some("{window: 1h}".to_owned()));
    sim.run_for(7_200);
    sim.join("prod2");
    set_live(&mut sim, "prod2", "v0");
    assert_eq!(events(&sim.run_for(120), "RollbackWindowStarted").len(), 1);
    sim.assert_fleet("done", "v1 v1");
    let window = sim.status.rollback.clone().and_then(|rollback| rollback.window_ends_at);
    assert!(window.is_some());

    // An edit starts a run that changes nothing.
    sim.set_stages(&[("prod", "soak: 60")]);
    sim.settle();
    assert_eq!(sim.status.rollback.clone().and_then(|rollback| rollback.window_ends_at), window);
    sim.degrade("prod2");
    sim.run_for(1_200);
    assert_eq!(sim.running_tags(), "v1 v0");
}
