//! Rules 1 to 5: which changes start a new run, and which modify the current one.

use crds::{ReportOutcome, Revision};

use crate::simulation::{Simulation, Spec, images, secs};

#[test]
fn rule_01_first_payload_starts_the_first_run() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 50, pause: 60}]");
    assert_eq!(
        sim.decide(),
        [
            "Normal RunStarted: Run 1 started: updating 2 clusters to revision v2",
            "Normal StepStarted: Step 1 of 2 started: 50% covers 1 of 2 clusters (1 new); at most 1 updating at once",
            "Observe m1: run 1 v2",
        ]
    );
    assert_eq!(sim.decide(), [""; 0]);
}

#[test]
fn rule_01_changed_payload_supersedes_the_run_and_starts_at_the_first_step() {
    let mut sim = Simulation::in_first_pause();
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    assert_eq!(
        sim.decide(),
        [
            "Normal Superseded: Run 1 (revision v2) superseded by run 2 (revision v3)",
            "Normal RunStarted: Run 2 started: updating 2 clusters to revision v3",
            "Normal StepStarted: Step 1 of 2 started: 50% covers 1 of 2 clusters (1 new); at most 1 updating at once",
            "Observe m1: run 2 v3, previous v1",
        ]
    );
}

#[test]
fn rule_01_reverting_to_an_earlier_payload_starts_a_new_run() {
    let mut sim = Simulation::in_first_pause();
    for image in ["v3", "v2"] {
        sim.edit(|spec| spec.image = Some(image.to_owned()));
        sim.decide();
    }
    let run = sim.state.run().unwrap();
    assert_eq!((run.number.get(), run.step), (3, 0));
}

#[test]
fn rule_01_changes_to_other_fields_start_no_run() {
    let mut sim = Simulation::in_first_pause();
    sim.edit(|spec| {
        spec.targets.reverse();
        spec.selector = Some("{matchLabels: {env: prod}}".to_owned());
        spec.max_concurrency = Some("2".to_owned());
        spec.deadline_seconds = Some(30);
    });
    assert_eq!(sim.decide(), [""; 0]);
    sim.edit(|spec| spec.paused = true);
    assert_eq!(sim.decide(), ["Normal Paused: Rollout paused. No more clusters are updated until it is resumed."]);
    assert_eq!(sim.runs_started(), 1);
}

#[test]
fn rule_01_edit_of_the_pipeline_starts_a_successor_that_touches_no_updated_member() {
    type Edit = fn(&mut Spec);
    let rows: [(Edit, i64); 4] = [
        (|spec| spec.steps = "[{setWeight: 50, pause: 300}]".to_owned(), 300),
        (|spec| spec.steps = "[{setWeight: 25, pause: 20}, {setWeight: 75}]".to_owned(), 20),
        (|spec| spec.steps = "[{setWeight: 20}, {setWeight: 50, pause: 45}]".to_owned(), 45),
        (|spec| spec.soak_seconds = Some(30), 60),
    ];
    for (edit, pause) in rows {
        let mut sim = Simulation::with_targets(&["m1", "m2", "m3", "m4"], "[{setWeight: 50, pause: 60}]");
        sim.settle();
        sim.advance(10);
        sim.edit(edit);
        assert_eq!(sim.decide_commands(), [""; 0]);
        assert_eq!((sim.status.run, sim.running_tags().as_str()), (2, "v2 v2 v1 v1"));
        assert_eq!(sim.waiting_on().and_then(|waiting| waiting.until()), Some(sim.now + secs(pause)));
        sim.run_to_completion();
        sim.assert_fleet("done", "v2 v2 v2 v2");
    }
}

#[test]
fn rule_01_rejecting_a_successor_rolls_back_the_members_of_the_run_before_it() {
    let mut sim = Simulation::in_first_pause();
    sim.edit(|spec| spec.soak_seconds = Some(30));
    sim.settle();
    sim.apply_action(crds::ActionKind::Abort, "v2");
    sim.assert_fleet("Quarantined", "v1 v1");
}

#[test]
fn rule_02_assignment_carries_the_revision_and_its_images() {
    let mut sim = Simulation::with_targets(&["m1"], "[{setWeight: 100}]");
    sim.decide();
    let spec = &sim.assignments["m1"].spec;
    let payload = sim.rollout().unwrap().payload.as_ref().unwrap();
    assert_eq!(spec.revision, payload.revision);
    assert_eq!(spec.revision, Revision::of(&payload.content));
    assert_eq!(*spec.images(), images("v2"));
}

#[test]
fn rule_02_simulated_agent_keeps_the_applied_hash_within_a_revision() {
    let mut sim = Simulation::with_targets(&["m1"], "[{setWeight: 100, pause: 60}]");
    sim.observe_and_assign(&["m1"]);
    sim.send_report("m1", ReportOutcome::Healthy);
    let same = sim.assignments["m1"].spec.revision.clone();
    let other = Revision("other".to_owned().into());
    for (revision, expected) in [(same, Some(crds::images_hash(&images("v2")))), (other, None)] {
        let spec = &mut sim.assignments.get_mut("m1").unwrap().spec;
        spec.fence.generation += 1;
        spec.intent = crds::Intent::Observe;
        spec.revision = revision;
        sim.send_report("m1", ReportOutcome::Observed);
        assert_eq!(sim.reports["m1"].applied_hash, expected);
    }
}

#[test]
fn rule_02_healthy_report_must_match_the_assigned_hash_and_images() {
    let mut sim = Simulation::with_targets(&["m1"], "[{setWeight: 100, pause: 60}]");
    for outcome in [ReportOutcome::Observed, ReportOutcome::Healthy] {
        sim.decide();
        sim.send_report("m1", outcome);
    }
    let good = sim.reports["m1"].clone();
    let mut other_hash = good.clone();
    other_hash.applied_hash = Some(crds::images_hash(&images("v9")));
    let mut other_images = good.clone();
    other_images.workload.as_mut().unwrap().images = images("v1").into();
    let mut old_generation = good.clone();
    old_generation.workload.as_mut().unwrap().observed_generation = 6;
    let mut no_observation = good.clone();
    no_observation.workload = None;
    for report in [other_hash, other_images, old_generation, no_observation] {
        sim.reports.insert("m1".into(), report.clone());
        sim.decide();
        assert_eq!(sim.reason(), "MemberHealth", "accepted {report:?} as healthy");
    }
    sim.reports.insert("m1".into(), good);
    sim.decide();
    assert_eq!(sim.reason(), "Pause");
}

#[test]
fn rule_03_rollout_without_payload_is_accepted_and_waits() {
    let mut sim =
        Simulation::new(Spec::new(&["m1"], "[{setWeight: 10, pause: 300}]").with(|spec| spec.image = None), &["m1"]);
    assert_eq!(sim.decide(), [""; 0]);
    assert_eq!(sim.reason(), "NoPayload");
    assert_eq!(sim.wake_at, None);
    sim.edit(|spec| spec.image = Some("v2".to_owned()));
    assert_eq!(sim.decide_commands(), ["Observe m1: run 1 v2"]);
}

#[test]
fn rule_04_accepted_revision_is_from_the_last_successful_run() {
    let mut sim = Simulation::with_targets(&["m1"], "[{setWeight: 100}]");
    sim.decide();
    assert_eq!(sim.summary().status.accepted_revision, None);
    sim.run_to_completion();
    let accepted = sim.state.run().map(|run| run.revision.clone());
    assert_eq!(sim.summary().status.accepted_revision, accepted);
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    sim.decide();
    assert_eq!(sim.runs_started(), 2);
    assert_eq!(
        sim.summary().status.accepted_revision,
        accepted,
        "an unfinished run does not change the accepted revision"
    );
    sim.run_to_completion();
    assert_ne!(sim.summary().status.accepted_revision, accepted);
}

#[test]
fn rule_05_run_that_changes_no_member_ends_with_nothing_to_do() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 50}]");
    for agent in sim.agents.values_mut() {
        agent.live_images = Some(images("v2"));
    }
    let event = "Normal NothingToDo: Run 1 changed nothing: 2 clusters already ran revision v2; not measured";
    assert!(sim.run_to_completion().iter().any(|line| line == event));
    let complete = sim.summary().conditions.pop().unwrap();
    assert_eq!((complete.kind, complete.status, complete.reason.as_str()), ("Complete", Some(true), "NothingToDo"));
}

#[test]
fn rule_05_image_without_digest_is_reported() {
    let mut sim = Simulation::with_targets(&["m1"], "[{setWeight: 50, pause: 60}]");
    let accepted = |sim: &Simulation| sim.condition("Accepted").message;
    assert!(accepted(&sim).contains("shop:v2 has no digest"), "{}", accepted(&sim));
    sim.edit(|spec| spec.image = Some(format!("v2@sha256:{}", "a".repeat(64))));
    assert_eq!(accepted(&sim), "Spec is valid");
    let workload = "{kind: Deployment, namespace: shop, name: checkout, images: {app: 'shop:v2', proxy: 'proxy:v9'}}";
    sim.edit(|spec| spec.workload = Some(workload.to_owned()));
    let message = accepted(&sim);
    assert!(["proxy:v9", "shop:v2", "have no digest"].iter().all(|text| message.contains(text)), "{message}");
}

#[test]
fn rule_05_one_changed_member_is_enough_for_success() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 50}]");
    sim.agents.get_mut("m1").unwrap().live_images = Some(images("v2"));
    let last = sim.run_to_completion().pop();
    assert_eq!(
        last.as_deref(),
        Some("Normal Succeeded: Run 1 succeeded: 2 clusters healthy at revision v2; not measured")
    );
}
