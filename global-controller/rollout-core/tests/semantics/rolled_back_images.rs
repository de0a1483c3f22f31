//! Rule 57: a later revision with an image that a user has rolled back waits for `resume`.

use crds::ActionKind::{self, Abort, Expedite, Resume, Retry, Rollback};
use rollout_core::WaitingOn;

use crate::simulation::Simulation;
use crate::simulation::stages::staged;

const HELD: &str = "EarlierRevisionRejected";

fn fleet() -> Simulation {
    staged("dev1 eu1", &[("dev", "soak: 30"), ("eu", "")])
}

fn set_images(sim: &mut Simulation, app: &str, proxy: &str) {
    let images = format!("{{app: 'shop:{app}', proxy: 'proxy:{proxy}'}}");
    let workload = format!("{{kind: Deployment, namespace: shop, name: checkout, images: {images}}}");
    sim.edit(|spec| spec.workload = Some(workload));
}

fn release(sim: &mut Simulation, app: &str, proxy: &str) {
    set_images(sim, app, proxy);
    sim.run_to_completion();
}

fn release_manifests(sim: &mut Simulation, app: &str, replicas: u32) {
    let pod = format!("{{spec: {{containers: [{{image: 'shop:{app}'}}, {{image: 'proxy:v1'}}]}}}}");
    let object = "apiVersion: apps/v1, kind: Deployment, metadata: {namespace: shop, name: checkout}";
    sim.edit(|spec| spec.manifests = Some(format!("[{{{object}, spec: {{replicas: {replicas}, template: {pod}}}}}]")));
    sim.run_to_completion();
}

/// Applies an action to the latest run, and returns its outcome.
#[track_caller]
fn act(sim: &mut Simulation, action: ActionKind) -> String {
    let revision = sim.state.run().unwrap().revision.clone();
    let uid = sim.submit_action_with(action, |spec| spec.revision = revision);
    sim.run_to_completion();
    let outcome = sim.outcome_of(&uid);
    assert!(outcome.starts_with("Applied"), "{outcome}");
    sim.publish_outcomes();
    outcome
}

fn held_image(sim: &Simulation) -> Option<String> {
    let WaitingOn::EarlierRevisionRejected { image, .. } = sim.waiting_on()? else { return None };
    Some(image?.image)
}

/// Returns a rollout that a user has rolled back from this tag to v2.
fn rolled_back(tag: &str) -> Simulation {
    let mut sim = fleet();
    release(&mut sim, "v2", "v1");
    release(&mut sim, tag, "v1");
    act(&mut sim, Rollback);
    sim
}

#[test]
fn rule_57_rolled_back_image_outlasts_edits_a_revert_and_a_hotfix_until_it_is_resumed() {
    let mut sim = rolled_back("v3");
    for (app, proxy, reason, tags) in [
        ("v3", "v2", HELD, "v2 v2"),
        ("v3", "v3", HELD, "v2 v2"),
        ("v2", "v1", "done", "v2 v2"),
        ("v4", "v1", "done", "v4 v4"),
        ("v3", "v2", HELD, "v4 v4"),
    ] {
        release(&mut sim, app, proxy);
        sim.assert_fleet(reason, tags);
    }
    assert_eq!(held_image(&sim).as_deref(), Some("shop:v3"));
    assert_eq!(sim.summary().status.rolled_back_images, ["shop:v3"]);
    assert!(act(&mut sim, Resume).contains("image shop:v3 is allowed again"));
    assert!(sim.summary().status.rolled_back_images.is_empty());
    sim.assert_fleet("done", "v3 v3");
    release(&mut sim, "v5", "v1");
    release(&mut sim, "v3", "v4");
    sim.assert_fleet("done", "v3 v3");
}

#[test]
fn rule_57_hold_and_resume_name_the_images_of_one_or_several_rollbacks() {
    for rollbacks in [vec![("v3", "v2")], vec![("v3", "v1"), ("v2", "v2")]] {
        let mut sim = fleet();
        release(&mut sim, "v2", "v1");
        for (app, proxy) in rollbacks {
            release(&mut sim, app, proxy);
            act(&mut sim, Rollback);
        }
        release(&mut sim, "v3@sha256:aa", "v2");
        let images = "proxy:v2, shop:v3@sha256:aa";
        let details = sim.summary().status.waiting_on.unwrap().details;
        assert_eq!(details, [format!("Rolled-back images that resume allows: {images}")]);
        assert!(act(&mut sim, Resume).contains(&format!("images {images} are allowed again")));
    }
}

#[test]
fn rule_57_retry_allows_the_images_again() {
    let mut sim = rolled_back("v3");
    act(&mut sim, Retry);
    release(&mut sim, "v4", "v1");
    release(&mut sim, "v3", "v2");
    sim.assert_fleet("done", "v3 v3");
}

#[test]
fn rule_57_automatic_rollback_holds_no_image() {
    let mut sim = fleet();
    release(&mut sim, "bad", "v1");
    release(&mut sim, "bad", "v2");
    assert_eq!((sim.reason(), sim.runs_started()), ("Quarantined", 2));
}

#[test]
fn rule_57_first_revision_holds_only_the_images_that_it_changed() {
    let mut sim = fleet();
    for agent in sim.agents.values_mut() {
        agent.live_images.as_mut().unwrap().insert("proxy".to_owned(), "proxy:v1".to_owned());
    }
    set_images(&mut sim, "v2", "v1");
    sim.settle();
    act(&mut sim, Abort);
    release(&mut sim, "v2", "v2");
    sim.assert_fleet(HELD, "v1 v1");
    release(&mut sim, "v3", "v1");
    sim.assert_fleet("done", "v3 v3");
}

#[test]
fn rule_57_manifests_are_held_until_the_image_changes() {
    let mut sim = fleet();
    for tag in ["v2", "v4"] {
        release_manifests(&mut sim, tag, 1);
        act(&mut sim, Rollback);
        release_manifests(&mut sim, tag, 2);
        assert_eq!(held_image(&sim), Some(format!("shop:{tag}")));
        release_manifests(&mut sim, &format!("{tag}-fix"), 2);
        assert_eq!(sim.reason(), "done");
    }
}

#[test]
fn rule_57_digests_decide_if_both_images_have_one() {
    for (tag, reason) in [("v3@sha256:bb", "done"), ("v4@sha256:aa", HELD), ("v3", HELD)] {
        let mut sim = rolled_back("v3@sha256:aa");
        release(&mut sim, tag, "v1");
        assert_eq!(sim.reason(), reason, "{tag}");
    }
}

#[test]
fn rule_57_image_hold_survives_a_store_loss_and_an_expedite_and_is_planned() {
    let mut sim = rolled_back("v3");
    sim.lose_and_adopt();
    set_images(&mut sim, "v3", "v2");
    let plan = rollout_core::preview(&sim.state, sim.rollout().unwrap(), &sim.inputs());
    assert_eq!(plan.waiting_on.unwrap().reason, crds::Reason::EarlierRevisionRejected);
    sim.apply_action(Expedite, "v3");
    sim.assert_fleet(HELD, "v2 v2");
}

#[test]
fn rule_57_queued_or_pipelined_revision_is_held_by_an_abort_in_the_first_stage() {
    for pipeline in [false, true] {
        let mut sim = fleet();
        sim.edit(|spec| (spec.queue, spec.pipeline) = (true, pipeline));
        sim.run_to_completion();
        sim.release_image("v3");
        let revision = sim.revision_of("v3");
        set_images(&mut sim, "v3", "v2");
        sim.settle();
        sim.submit_action_with(Rollback, |spec| spec.revision = revision);
        sim.run_to_completion();
        sim.assert_fleet(HELD, "v2 v2");
    }
}

#[test]
fn rule_57_hotfix_finishes_before_a_later_revision_is_held() {
    for (queue, pipeline) in [(false, false), (true, false), (true, true)] {
        let mut sim = rolled_back("v3");
        sim.edit(|spec| (spec.queue, spec.pipeline) = (queue, pipeline));
        set_images(&mut sim, "v4", "v1");
        sim.settle();
        set_images(&mut sim, "v3", "v2");
        sim.settle();
        assert!(!sim.summary().status.available_actions.contains(&Resume));
        sim.run_to_completion();
        sim.assert_fleet(HELD, "v4 v4");
    }
}

#[test]
fn rule_81_version_leads_with_what_runs_while_a_run_holds_before_its_first_update() {
    let mut sim = staged("dev1", &[("dev", "")]);
    release(&mut sim, "v2", "v2");
    sim.edit(|spec| spec.paused = true);
    set_images(&mut sim, "v3", "v3");
    sim.decide();
    let summary = sim.summary().status.version_summary;
    assert!(summary.starts_with("v2"), "{summary}");
}
