//! Rules 7 and 8: which members a run selects, and in which order.

use rollout_core::select_members;

use crate::simulation::{Simulation, Spec};

#[test]
fn rule_07_named_targets_come_in_list_order_then_selected_members_by_name() {
    let spec = Spec::new(&["z-last", "m3"], "[{setWeight: 10}]")
        .with(|spec| spec.selector = Some("{matchLabels: {env: prod}}".to_owned()));
    let mut sim = Simulation::new(spec, &["m4", "m1", "m3", "z-last"]);
    sim.add_member("m2", "test");
    sim.decide();
    assert_eq!(*sim.state.plan, ["z-last", "m3", "m1", "m4"]);
    assert_eq!(sim.started_members().len(), 1);
}

#[test]
fn rule_07_target_that_is_also_selected_is_planned_once() {
    let spec = Spec::new(&["m2"], "[{setWeight: 10}]")
        .with(|spec| spec.selector = Some("{matchLabels: {env: prod}}".to_owned()));
    let sim = Simulation::new(spec, &["m1", "m2"]);
    assert_eq!(select_members(sim.rollout().unwrap(), &sim.inputs().members).members, ["m2", "m1"]);
}

#[test]
fn rule_07_started_waves_keep_their_order_when_targets_are_reordered() {
    let mut sim = Simulation::with_targets(&["m1", "m2", "m3"], "[{setWeight: 30, pause: 60}]");
    sim.settle();
    sim.edit(|spec| spec.targets = ["m3", "m2", "m1"].map(str::to_owned).to_vec());
    assert_eq!(sim.decide(), [""; 0]);
    assert_eq!(*sim.state.plan, ["m3", "m2", "m1"]);
    assert_eq!(sim.started_members(), ["m1"], "an admitted member stays admitted");
}

#[test]
fn rule_08_target_without_member_cluster_blocks_the_run_from_starting() {
    let mut sim = Simulation::new(Spec::new(&["m1", "m2", "m3"], "[{setWeight: 100}]"), &["m1"]);
    assert_eq!(
        sim.decide(),
        [
            "Warning TargetMissing: MemberCluster not found for 2 clusters (m2, m3). Create it, or remove the name from spec.targetClusters."
        ]
    );
    assert_eq!(sim.decide(), [""; 0], "the event is emitted once");
    assert_eq!(sim.state.run(), None);
    sim.add_member("m2", "prod");
    sim.decide();
    assert_eq!(
        sim.message(),
        "MemberCluster not found for cluster m3. Create it, or remove the name from spec.targetClusters."
    );
    sim.add_member("m3", "prod");
    assert_eq!(sim.decide_commands(), ["Observe m1: run 1 v2", "Observe m2: run 1 v2", "Observe m3: run 1 v2"]);
}

#[test]
fn rule_08_missing_target_blocks_a_new_payload_from_superseding_the_run() {
    let mut sim = Simulation::in_first_pause();
    sim.edit(|spec| {
        spec.image = Some("v3".to_owned());
        spec.targets.push("m9".to_owned());
    });
    sim.settle();
    assert_eq!((sim.reason(), sim.runs_started()), ("TargetMissing", 1));
    sim.advance(3600);
    assert_eq!(sim.decide_commands(), [""; 0], "the outdated payload reaches no further member");
}

#[test]
fn rule_08_empty_plan_is_pending_and_never_succeeds() {
    let mut sim = Simulation::new(Spec::selecting("[{setWeight: 100}]"), &[]);
    sim.add_member("m1", "test");
    assert_eq!(sim.run_to_completion(), [""; 0]);
    assert_eq!(sim.reason(), "NoMembersSelected");
    assert_eq!(sim.summary().status.phase, Some(crds::Phase::Pending));
    sim.add_member("m2", "prod");
    assert_eq!(sim.decide_commands(), ["Observe m2: run 1 v2"]);
}

#[test]
fn rule_08_member_label_selects_all_members() {
    let selector = format!("{{matchExpressions: [{{key: {}, operator: Exists}}]}}", crds::MEMBER_LABEL);
    let spec = Spec::new(&[], "[{setWeight: 100}]").with(|spec| spec.selector = Some(selector));
    let mut sim = Simulation::new(spec, &["m1", "m2"]);
    sim.members.get_mut("m2").unwrap().labels.insert(crds::MEMBER_LABEL.to_owned(), String::new());
    assert_eq!(select_members(sim.rollout().unwrap(), &sim.inputs().members).members, ["m2"]);
}
