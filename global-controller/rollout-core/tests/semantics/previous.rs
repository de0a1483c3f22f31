//! Rule 13: observe a member before updating it, apply only on top of the observed state, and retain the original
//! state.

use std::collections::BTreeMap;

use crds::{Intent, PreviousState, ReportOutcome, images_hash};
use rollout_core::{MemberPhase, UpdateStatus};

use crate::simulation::{Simulation, images};

/// Returns a run in which m1 has not yet reported on its Apply of v2 over v1.
fn applying() -> Simulation {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 50, pause: 60}]");
    sim.decide();
    sim.send_report("m1", ReportOutcome::Observed);
    assert_eq!(sim.decide(), ["Apply m1: run 1 v2 over v1, previous v1"]);
    sim
}

fn previous_images(sim: &Simulation, member: &str) -> Option<BTreeMap<String, String>> {
    sim.state.members[member].previous().map(|previous| (*previous.images).clone())
}

#[test]
fn rule_13_observation_comes_first_and_becomes_the_previous_state() {
    let mut sim = Simulation::with_targets(&["m1"], "[{setWeight: 100}]");
    let agent = sim.agents.get_mut("m1").unwrap();
    agent.live_images.as_mut().unwrap().insert("proxy".to_owned(), "proxy:v7".to_owned());
    agent.healthy = false;
    assert_eq!(sim.decide_commands(), ["Observe m1: run 1 v2"]);
    assert_eq!(sim.decide_commands(), [""; 0], "nothing is applied before the report");
    sim.send_report("m1", ReportOutcome::Observed);
    assert_eq!(sim.decide_commands(), ["Apply m1: run 1 v2 over v1+proxy=proxy:v7, previous v1+proxy=proxy:v7"]);
    let mut images = images("v1");
    images.insert("proxy".to_owned(), "proxy:v7".to_owned());
    let previous = PreviousState {
        uid: "w1".to_owned(),
        images: images.into(),
        healthy: false,
        snapshot: None,
        matched_revision: None,
        revision: None,
        builds: crds::ImageBuilds::default(),
    };
    assert_eq!(sim.state.members["m1"].previous(), Some(&previous));
}

#[test]
fn rule_13_apply_assignment_has_all_fields() {
    let mut sim = applying();
    sim.edit(|spec| spec.deadline_seconds = Some(77));
    let spec = serde_json::to_value(&sim.assignments["m1"].spec).unwrap();
    let expected = serde_json::json!({
        "member": "m1",
        "rollout": {"name": "checkout", "uid": "11e8-b0a7", "run": 1},
        "revision": sim.rollout().unwrap().payload.as_ref().unwrap().revision,
        "intent": "Apply",
        "fence": {"epoch": 1, "generation": 2},
        "workload": {"kind": "Deployment", "namespace": "shop", "name": "checkout", "images": {"app": "shop:v2"}},
        "expectedHash": images_hash(&images("v1")),
        "previous": {"uid": "w1", "images": {"app": "shop:v1"}, "healthy": true},
        "deadlineSeconds": 600,
        "onDeadline": "Rollback",
    });
    assert_eq!(spec, expected);
}

#[test]
fn rule_13_accepted_or_incomplete_report_is_not_an_observation() {
    let mut sim = Simulation::with_targets(&["m1"], "[{setWeight: 100}]");
    sim.decide();
    sim.send_report("m1", ReportOutcome::Accepted);
    assert_eq!(sim.decide(), [""; 0]);
    sim.send_report("m1", ReportOutcome::Observed);
    sim.reports.get_mut("m1").unwrap().workload = None;
    assert_eq!(sim.decide(), [""; 0]);
    assert_eq!(sim.reason(), "Observation");
}

#[test]
fn rule_13_newer_observation_replaces_the_older_before_any_update() {
    let mut sim = Simulation::with_targets(&["m1"], "[{setWeight: 100}]");
    sim.edit(|spec| spec.paused = true);
    sim.decide();
    for tag in ["v1", "v1-hotfix"] {
        sim.agents.get_mut("m1").unwrap().live_images = Some(images(tag));
        sim.send_report("m1", ReportOutcome::Observed);
        sim.decide();
    }
    sim.edit(|spec| spec.paused = false);
    assert_eq!(sim.decide_commands(), ["Apply m1: run 1 v2 over v1-hotfix, previous v1-hotfix"]);
}

#[test]
fn rule_13_previous_changed_triggers_a_new_observation_before_apply() {
    let mut sim = applying();
    sim.agents.get_mut("m1").unwrap().live_images = Some(images("v1-hotfix"));
    sim.send_report("m1", ReportOutcome::PreviousChanged);
    assert_eq!(
        sim.decide(),
        [
            "Warning PreviousChanged: Workload changed on cluster m1 after it was observed, so nothing was applied. Observing it again.",
            "Observe m1: run 1 v2",
        ]
    );
    sim.send_report("m1", ReportOutcome::Observed);
    assert_eq!(sim.decide(), ["Apply m1: run 1 v2 over v1-hotfix, previous v1-hotfix"]);
}

#[test]
fn rule_13_previous_changed_keeps_the_previous_state_of_an_updated_member() {
    let mut sim = applying();
    sim.send_report("m1", ReportOutcome::Healthy);
    sim.decide();
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    assert_eq!(sim.observe_and_assign(&["m1"]), ["Apply m1: run 2 v3 over v2, previous v1"]);
    sim.agents.get_mut("m1").unwrap().live_images = Some(images("v2-hotfix"));
    sim.send_report("m1", ReportOutcome::PreviousChanged);
    assert_eq!(sim.decide_commands(), ["Observe m1: run 2 v3, previous v1"]);
    sim.send_report("m1", ReportOutcome::Observed);
    assert_eq!(sim.decide_commands(), ["Apply m1: run 2 v3 over v2-hotfix, previous v1"]);
}

#[test]
fn rule_13_superseding_never_overwrites_the_previous_state() {
    let mut sim = applying();
    for image in ["v3", "v4", "v5"] {
        sim.send_report("m1", ReportOutcome::Progressing);
        sim.decide();
        sim.edit(|spec| spec.image = Some(image.to_owned()));
        sim.observe_and_assign(&["m1"]);
        assert_eq!(previous_images(&sim, "m1"), Some(images("v1")), "in the run to {image}");
    }
}

#[test]
fn rule_13_superseded_apply_without_report_counts_as_updated() {
    let mut sim = applying();
    assert_eq!(sim.state.members["m1"].updated(), UpdateStatus::Maybe);
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    assert_eq!(sim.decide_commands(), ["Observe m1: run 2 v3, previous v1"]);
    // The first assignment was applied, but its report was lost.
    sim.agents.get_mut("m1").unwrap().live_images = Some(images("v2"));
    sim.send_report("m1", ReportOutcome::Observed);
    assert_eq!(sim.decide_commands(), ["Apply m1: run 2 v3 over v2, previous v1"]);
}

#[test]
fn rule_13_member_that_was_only_observed_uses_the_observation_of_the_next_run() {
    let mut sim = Simulation::with_targets(&["m1"], "[{setWeight: 100}]");
    sim.edit(|spec| spec.paused = true);
    sim.decide();
    sim.send_report("m1", ReportOutcome::Observed);
    sim.decide();
    sim.agents.get_mut("m1").unwrap().live_images = Some(images("v1-hotfix"));
    sim.edit(|spec| {
        spec.image = Some("v3".to_owned());
        spec.paused = false;
    });
    assert_eq!(sim.observe_and_assign(&["m1"]), ["Apply m1: run 2 v3 over v1-hotfix, previous v1-hotfix"]);
}

#[test]
fn rule_13_previous_state_is_recorded_again_after_success() {
    let mut sim = Simulation::with_targets(&["m1"], "[{setWeight: 100}]");
    sim.run_to_completion();
    assert_eq!(sim.reason(), "done");
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    assert_eq!(sim.decide_commands(), ["Observe m1: run 2 v3"]);
    sim.send_report("m1", ReportOutcome::Observed);
    assert_eq!(sim.decide_commands(), ["Apply m1: run 2 v3 over v2, previous v2"]);
}

#[test]
fn rule_13_late_report_on_an_earlier_assignment_is_ignored() {
    let mut sim = Simulation::with_targets(&["m1"], "[{setWeight: 100}]");
    sim.decide();
    sim.send_report("m1", ReportOutcome::Observed);
    let observed = sim.reports["m1"].clone();
    sim.decide();
    sim.send_report("m1", ReportOutcome::Healthy);
    let healthy = sim.reports["m1"].clone();
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    sim.decide();
    for late in [observed, healthy] {
        sim.reports.insert("m1".into(), late);
        assert_eq!(sim.decide(), [""; 0]);
    }
    assert_eq!(sim.state.members["m1"].phase, MemberPhase::Observing);
    assert_eq!(sim.assignments["m1"].spec.intent, Intent::Observe);
}
