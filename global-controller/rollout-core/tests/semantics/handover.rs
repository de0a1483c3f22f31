//! Rule 7: an object that moves to another rollout is handed over, and its claim is released without waiting for a run.

use std::sync::Arc;

use crds::{ActionKind, Intent, Phase};
use rollout_core::{MemberName, Reachability, Recipient, Target};

use crate::simulation::claims::claim_of;
use crate::simulation::{Simulation, Spec};

const SEARCH: &str = "Deployment.apps/shop/search";

/// Returns the manifests of these Deployments.
#[allow(clippy::unnecessary_wraps)] // Every caller assigns the result to `Spec::manifests`.
pub fn deployments(names: &[&str]) -> Option<String> {
    let manifest =
        |name| format!("{{apiVersion: apps/v1, kind: Deployment, metadata: {{namespace: shop, name: {name}}}}}");
    Some(format!("[{}]", names.iter().map(manifest).collect::<Vec<_>>().join(", ")))
}

/// Returns m01 and m02, which have succeeded with these Deployments, and are updated one after the other.
pub fn running(names: &[&str]) -> Simulation {
    let spec = Spec::selecting("[{setWeight: 50, pause: 60}]").with(|spec| spec.manifests = deployments(names));
    let mut sim = Simulation::with_fleet(2, spec);
    sim.run_to_completion();
    assert_eq!(sim.phase(), Phase::Succeeded);
    sim
}

fn target(name: &str) -> Target {
    Target::try_from(format!("Deployment.apps/shop/{name}")).unwrap()
}

/// Applies another rollout that has a Deployment for these members.
pub fn apply_recipient(sim: &mut Simulation, name: &str, members: &[&str]) {
    let spec = Spec::new(members, "[{setWeight: 100}]").with(|spec| spec.manifests = deployments(&[name]));
    let spec = Some(Arc::new(spec.validate().unwrap()));
    sim.claims.recipients = vec![Recipient { rollout: "other".into(), objects: [target(name)].into(), spec }];
}

fn claim_for_recipient(sim: &mut Simulation, name: &str) {
    let members: Vec<MemberName> = sim.members.keys().cloned().collect();
    sim.claims.held.claim(&members, &[target(name)], &claim_of("other"));
}

fn handed_over(sim: &Simulation, member: &str) -> Vec<String> {
    sim.assignments[member].spec.manifests.as_ref().unwrap().hand_over.clone()
}

/// Returns the members on which the rollout under test has claimed a Deployment.
fn holders(sim: &Simulation, name: &str) -> Vec<String> {
    let is_held = |member: &&MemberName| {
        sim.claims.holder(member, &target(name)).is_some_and(|claim| claim.uid == sim.state.header.uid)
    };
    sim.members.keys().filter(is_held).map(ToString::to_string).collect()
}

#[test]
fn rule_07_moved_object_is_handed_over_everywhere_before_the_run_ends() {
    let mut sim = running(&["web", "search"]);
    let hash = sim.assignments["m02"].spec.content_hash();
    apply_recipient(&mut sim, "search", &["m01", "m02"]);
    sim.edit(|spec| spec.manifests = deployments(&["web"]));
    sim.decide();
    assert_eq!([handed_over(&sim, "m01"), handed_over(&sim, "m02")], [[SEARCH]; 2]);
    assert_eq!(sim.assignments["m02"].spec.content_hash(), hash);
    assert_eq!(holders(&sim, "search"), ["m01", "m02"], "no agent has confirmed the handover");
    sim.settle();
    assert_eq!((sim.reason(), holders(&sim, "search").len()), ("Pause", 0));
    claim_for_recipient(&mut sim, "search");
    sim.run_to_completion();
    assert_eq!((sim.reason(), sim.applied_members().len()), ("done", 2));
}

#[test]
fn rule_07_run_that_drops_an_object_leaves_time_to_apply_the_other_rollout() {
    let mut sim = running(&["web", "search"]);
    sim.edit(|spec| spec.manifests = deployments(&["web"]));
    sim.settle();
    sim.submit_action(ActionKind::Expedite);
    sim.advance(19);
    sim.settle();
    assert_eq!((sim.reason(), sim.applied_members().len()), ("PruneDelay", 0));

    let mut alone = sim.clone();
    alone.run_to_completion();
    assert_eq!((alone.reason(), handed_over(&alone, "m01").len()), ("done", 0));

    apply_recipient(&mut sim, "search", &["m01", "m02"]);
    sim.decide();
    assert_eq!(handed_over(&sim, "m01"), [SEARCH]);
    sim.run_to_completion();
    assert_eq!((sim.reason(), holders(&sim, "search").len()), ("done", 0));
}

#[test]
fn rule_07_recipient_that_arrives_during_the_run_gets_the_object_on_the_remaining_members() {
    let mut sim = running(&["web", "search"]);
    sim.edit(|spec| spec.manifests = deployments(&["web"]));
    sim.settle();
    sim.advance(20);
    sim.settle();
    assert_eq!(sim.reason(), "Pause");
    apply_recipient(&mut sim, "search", &["m01", "m02"]);
    sim.settle();
    assert_eq!((sim.reason(), handed_over(&sim, "m02")), ("Pause", vec![SEARCH.to_owned()]));
    sim.run_to_completion();
    assert_eq!(sim.reason(), "done");
}

#[test]
fn rule_07_rollouts_that_swap_objects_do_not_wait_for_each_other() {
    let mut sim = running(&["web", "search"]);
    claim_for_recipient(&mut sim, "index");
    apply_recipient(&mut sim, "search", &["m01", "m02"]);
    sim.edit(|spec| spec.manifests = deployments(&["web", "index"]));
    sim.settle();
    assert_eq!((sim.reason(), holders(&sim, "search").len()), ("Conflicted", 0));
    sim.release_claims("other");
    claim_for_recipient(&mut sim, "search");
    sim.run_to_completion();
    assert_eq!((sim.reason(), holders(&sim, "index").len()), ("done", 2));
}

#[test]
fn rule_07_rollback_does_not_take_a_moved_object_back() {
    let mut sim = running(&["web", "search"]);
    apply_recipient(&mut sim, "search", &["m01", "m02", "m03"]);
    sim.edit(|spec| spec.manifests = deployments(&["web"]));
    sim.settle();
    sim.submit_action(ActionKind::Abort);
    sim.run_to_completion();
    assert_eq!((sim.phase(), holders(&sim, "search").len()), (Phase::RolledBack, 0));

    // A member that joins catches up with the accepted revision, which still lists the object.
    sim.add_member("m03", "prod");
    claim_for_recipient(&mut sim, "search");
    sim.run_to_completion();
    assert_eq!((sim.state.plan.len(), sim.assignments["m03"].spec.intent), (3, Intent::Apply));
    assert_eq!(handed_over(&sim, "m03"), [SEARCH]);
}

#[test]
fn rule_07_object_returns_when_the_move_is_reverted() {
    let mut sim = running(&["web", "search"]);
    apply_recipient(&mut sim, "search", &["m01", "m02"]);
    sim.edit(|spec| spec.manifests = deployments(&["web"]));
    sim.settle();
    claim_for_recipient(&mut sim, "search");
    sim.claims.recipients.clear();
    sim.edit(|spec| spec.manifests = deployments(&["web", "search"]));
    sim.settle();
    assert_eq!(handed_over(&sim, "m02"), [SEARCH], "the other rollout still has it");
    sim.release_claims("other");
    sim.run_to_completion();
    assert_eq!((sim.reason(), holders(&sim, "search").len()), ("done", 2));
    assert_eq!([handed_over(&sim, "m01").len(), handed_over(&sim, "m02").len()], [0, 0]);
}

#[test]
fn rule_07_object_is_handed_over_only_where_the_recipient_wants_it() {
    let mut sim = running(&["web", "search"]);
    apply_recipient(&mut sim, "search", &["m02"]);
    sim.edit(|spec| spec.manifests = deployments(&["web"]));
    sim.settle();
    assert_eq!((handed_over(&sim, "m01").len(), handed_over(&sim, "m02")), (0, vec![SEARCH.to_owned()]));
    assert_eq!(holders(&sim, "search"), ["m01"]);

    // Which members an invalid spec selects is unknown.
    sim.claims.recipients[0].spec = None;
    sim.decide();
    assert_eq!(handed_over(&sim, "m01"), [SEARCH]);
}

#[test]
fn rule_07_unreachable_member_keeps_its_claim_until_it_has_handed_over() {
    let mut sim = running(&["web", "search"]);
    sim.set_unreachable("m02");
    apply_recipient(&mut sim, "search", &["m01", "m02"]);
    sim.edit(|spec| spec.manifests = deployments(&["web"]));
    sim.settle();
    assert_eq!(holders(&sim, "search"), ["m02"]);
    sim.set_reachability("m02", Reachability::Reachable);
    sim.settle();
    assert_eq!((holders(&sim, "search").len(), handed_over(&sim, "m02")), (0, vec![SEARCH.to_owned()]));
}

#[test]
fn rule_07_object_of_a_run_in_progress_moves_after_that_run() {
    let mut sim = running(&["web", "search"]);
    sim.edit(|spec| (spec.manifests, spec.queue) = (deployments(&["web", "search", "cache"]), true));
    sim.settle();
    apply_recipient(&mut sim, "search", &["m01", "m02"]);
    sim.edit(|spec| spec.manifests = deployments(&["web", "cache"]));
    sim.settle();
    assert_eq!((handed_over(&sim, "m01").len(), holders(&sim, "search").len()), (0, 2));
    sim.run_to_completion();
    assert_eq!((sim.reason(), holders(&sim, "search").len()), ("done", 0));
}

#[test]
fn rule_49_agent_that_would_prune_a_moved_object_is_not_updated() {
    let mut sim = running(&["web", "search"]);
    sim.members.get_mut("m02").unwrap().api_level = crds::FIRST_API_LEVEL;
    apply_recipient(&mut sim, "search", &["m01", "m02"]);
    sim.edit(|spec| spec.manifests = deployments(&["web"]));
    sim.run_to_completion();
    assert_eq!((sim.reason(), sim.applied_members().len()), ("AgentTooOld", 1));
    assert_eq!((sim.assignments["m02"].spec.api_level(), holders(&sim, "search")), (1, vec!["m02".to_owned()]));
    sim.members.get_mut("m02").unwrap().api_level = crds::AGENT_API_LEVEL;
    sim.run_to_completion();
    assert_eq!((sim.reason(), holders(&sim, "search").len()), ("done", 0));
}
