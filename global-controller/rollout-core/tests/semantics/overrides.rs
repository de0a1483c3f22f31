//! Rules 1 and 2 with `overrides`: members may get different content, but share one revision.

use crds::{ActionKind, Phase, RunOutcome};
use rollout_core::preview;

use crate::simulation::{Simulation, Spec, images};

/// Returns an image override for the members in this region.
fn region_override(region: &str, tag: &str) -> String {
    format!("{{clusterSelector: {{matchLabels: {{region: {region}}}}}, images: {{app: 'shop:{tag}'}}}}")
}

/// Returns m01 and m02 in the east, m03 in the west, and m04 without a region. All run v1.
fn fleet(overrides: &[String]) -> Simulation {
    let spec = Spec::selecting("[{setWeight: 100}]").with(|spec| {
        spec.max_concurrency = Some("'100%'".to_owned());
        spec.overrides = Some(format!("[{}]", overrides.join(", ")));
    });
    let mut sim = Simulation::with_fleet(4, spec);
    for (member, region) in [("m01", "east"), ("m02", "east"), ("m03", "west")] {
        sim.set_label(member, "region", region);
    }
    sim
}

fn running_tags(sim: &Simulation) -> Vec<String> {
    let tag = |name: &&str| sim.agents[*name].live_images.as_ref().unwrap()["app"].replace("shop:", "");
    ["m01", "m02", "m03", "m04"].iter().map(tag).collect()
}

#[test]
fn rule_02_members_get_their_overrides_under_one_revision() {
    let mut sim = fleet(&[region_override("east", "v2-east"), region_override("west", "v2-west")]);
    sim.run_to_completion();
    assert_eq!(sim.phase(), Phase::Succeeded);
    assert_eq!(running_tags(&sim), ["v2-east", "v2-east", "v2-west", "v2"]);
    assert_eq!(sim.state.history.payloads.len(), 1, "the payload is stored once");
    let revision = sim.state.accepted_revision().cloned();
    assert!(sim.assignments.values().all(|assignment| Some(&assignment.spec.revision) == revision.as_ref()));
}

#[test]
fn rule_01_changed_override_is_a_new_payload_and_rolls_back_per_member() {
    let mut sim = fleet(&[region_override("east", "v2-east")]);
    sim.run_to_completion();
    sim.edit(|spec| spec.overrides = Some(format!("[{}]", region_override("east", "bad"))));
    sim.run_to_completion();
    assert_eq!((sim.phase(), sim.runs_started()), (Phase::RolledBack, 2));
    assert_eq!(running_tags(&sim), ["v2-east", "v2-east", "v2", "v2"]);
    sim.edit(|spec| spec.overrides = None);
    sim.run_to_completion();
    assert_eq!((sim.phase(), running_tags(&sim)), (Phase::Succeeded, ["v2"; 4].map(str::to_owned).to_vec()));
    let outcomes: Vec<_> = sim.state.history.runs.iter().map(|run| run.outcome.unwrap()).collect();
    assert_eq!(outcomes, [RunOutcome::Succeeded, RunOutcome::RolledBack, RunOutcome::Succeeded]);
}

#[test]
fn rule_02_labels_are_evaluated_at_assignment_time() {
    let mut sim = fleet(&[region_override("east", "v2-east")]);
    sim.run_to_completion();
    sim.set_label("m04", "region", "east");
    assert_eq!(sim.decide_commands(), [""; 0], "the existing assignment is unchanged");
    sim.add_member("m05", "prod");
    sim.set_label("m05", "region", "east");
    sim.run_to_completion();
    assert_eq!(sim.agents["m05"].live_images, Some(images("v2-east")));
    assert_eq!(sim.agents["m04"].live_images, Some(images("v2")));
}

#[test]
fn rule_02_override_can_select_by_member_name_before_the_label_is_written() {
    let by_name = "{clusterSelector: {matchLabels: {rollout.example.com/member: m03}}, images: {app: 'shop:v2-own'}}";
    let mut sim = fleet(&[region_override("west", "v2-west"), by_name.to_owned()]);
    sim.run_to_completion();
    assert_eq!(running_tags(&sim), ["v2", "v2", "v2-own", "v2"], "the last matching override wins");
}

#[test]
fn rule_05_run_has_nothing_to_do_if_all_members_match_their_overrides() {
    let mut sim = fleet(&[region_override("east", "v2-east")]);
    for (member, tag) in [("m01", "v2-east"), ("m02", "v2-east"), ("m03", "v2"), ("m04", "v2")] {
        sim.agents.get_mut(member).unwrap().live_images = Some(images(tag));
    }
    sim.run_to_completion();
    assert_eq!((sim.phase(), sim.state.run().unwrap().effect), (Phase::Succeeded, rollout_core::Effect::Confirmed));
}

#[test]
fn rule_42_new_member_gets_its_override_after_store_loss() {
    let mut sim = fleet(&[region_override("east", "v2-east")]);
    sim.run_to_completion();
    sim.lose_and_adopt();
    sim.add_member("m05", "prod");
    sim.set_label("m05", "region", "east");
    sim.run_to_completion();
    assert_eq!(sim.agents["m05"].live_images, Some(images("v2-east")), "the payload is recovered from the spec");
}

/// Each member uploads only the content that it received.
#[test]
fn rule_42_new_member_gets_nothing_if_the_accepted_payload_is_unknown() {
    let mut sim = fleet(&[region_override("east", "v2-east")]);
    sim.run_to_completion();
    sim.edit(|spec| {
        spec.targets = vec!["nowhere".to_owned()];
        spec.image = Some("v3".to_owned());
    });
    sim.run_to_completion();
    assert_eq!(sim.reason(), "TargetMissing");
    sim.lose_and_adopt();
    sim.add_member("m05", "prod");
    sim.run_to_completion();
    assert_eq!(sim.agents["m05"].live_images, Some(images("v1")));
}

/// The spec changes while the store is lost, and changes back before the run is resumed.
#[test]
fn rule_42_partially_adopted_run_recovers_its_payload_from_the_spec() {
    let mut sim = fleet(&[region_override("east", "v2-east")]);
    sim.edit(|spec| {
        spec.steps = "[{setWeight: 25, pause: 60}]".to_owned();
        spec.max_concurrency = Some("1".to_owned());
    });
    sim.settle();
    assert_eq!(
        (sim.reason(), running_tags(&sim)),
        ("Pause", ["v2-east", "v1", "v1", "v1"].map(str::to_owned).to_vec())
    );
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    sim.lose_and_adopt();
    sim.edit(|spec| spec.image = Some("v2".to_owned()));
    sim.submit_action(ActionKind::Resume);
    sim.run_to_completion();
    assert_eq!(running_tags(&sim), ["v2-east", "v2-east", "v2", "v2"]);
}

#[test]
fn plan_shows_content_per_member_and_unused_overrides() {
    let sim = fleet(&[region_override("east", "v2-east"), region_override("north", "v2-north")]);
    let plan = preview(&sim.state, sim.rollout().unwrap(), &sim.inputs());
    let delivers: Vec<_> = plan.delivers.iter().map(|item| (item.images["app"].as_str(), item.members.len())).collect();
    assert_eq!(delivers, [("shop:v2", 2), ("shop:v2-east", 2)]);
    assert_eq!(plan.delivers[1].members, ["m01", "m02"]);
    assert!(plan.notes.contains(&"spec.overrides[1] matches no cluster of the rollout".to_owned()), "{plan:?}");
}

#[test]
fn rule_45_overrides_are_validated_by_field() {
    let problems = |overrides: &str| {
        let spec = Spec::selecting("[{setWeight: 100}]").with(|spec| spec.overrides = Some(overrides.to_owned()));
        spec.validate().map(|_| ()).map_err(|all| all.into_iter().map(|item| item.to_string()).collect::<Vec<_>>())
    };
    assert_eq!(problems("[{clusterSelector: {matchLabels: {a: b}}, images: {app: x}}]"), Ok(()));
    let unknown = problems("[{clusterSelector: {matchLabels: {a: b}}, images: {proxy: x}}]").unwrap_err();
    let expected = r#"spec.overrides[0].images: "proxy": must be a container listed in spec.workload.images"#;
    assert_eq!(unknown, [expected]);
    let empty_selector = problems("[{clusterSelector: {}, images: {app: x}}]").unwrap_err();
    assert!(empty_selector[0].starts_with(r#"spec.overrides[0].clusterSelector: "{}": must not be empty"#));
    let empty_images = problems("[{clusterSelector: {matchLabels: {a: b}}, images: {}}]").unwrap_err();
    assert!(empty_images[0].starts_with("spec.overrides[0].images"), "{empty_images:?}");
    let long = "x".repeat(500);
    let item = format!("{{clusterSelector: {{matchLabels: {{a: b}}}}, images: {{app: {long}}}}}");
    let too_large = problems(&format!("[{}]", vec![item.clone(); 20].join(", "))).unwrap_err();
    assert!(too_large[0].contains("at most 8192 bytes as JSON"), "{too_large:?}");
    let too_many = problems(&format!("[{}]", vec![item; 33].join(", "))).unwrap_err();
    assert!(too_many[0].contains("at most 32 entries"), "{too_many:?}");
}
