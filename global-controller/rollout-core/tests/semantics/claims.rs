//! Rule 7: only one rollout at a time may change a target in a member, and conflicts name the holder of the claim.

use std::collections::{BTreeMap, BTreeSet};

use crds::{Phase, ReportOutcome};
use rollout_core::{
    Claim, ClaimTable, Contender, DesiredState, Inputs, MemberInfo, MemberMap, MemberName, Payload, Reachability,
    Rollout, Timestamp, claim_of, decide, reserved_by_older, targets,
};
use serde_json::json;

use crate::simulation::{Simulation, Spec};

const CHECKOUT: &str = "Deployment.apps/shop/checkout";

fn claims(verb: &str, members: &[&str]) -> Vec<String> {
    members.iter().map(|member| format!("{verb} {member}: {CHECKOUT}")).collect()
}

#[test]
fn rule_07_first_run_starts_in_the_decision_that_acquires_its_claims() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 50, pause: 60}]");
    assert_eq!(sim.decide_claims(), claims("Claim", &["m1", "m2"]));
    assert_eq!(sim.runs_started(), 1);
    assert_eq!(sim.decide_claims(), [""; 0], "claims are acquired once");
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    assert_eq!(sim.decide_claims(), [""; 0], "claims are kept for the next run");
}

#[test]
fn rule_07_conflicting_rollout_waits_names_the_holder_and_claims_nothing() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 100}]");
    sim.claim_for("other", "m2");
    assert_eq!(
        sim.decide(),
        [
            "Warning Conflicted: Claim conflict: rollout other already manages the same objects on cluster m2. Delete rollout other, or deselect the clusters in one of the two rollouts."
        ]
    );
    assert_eq!((sim.phase(), sim.claimed_members().len(), sim.state.run().is_none()), (Phase::Pending, 0, true));
    assert!(sim.state_of("m2").starts_with("Conflicted: Claimed by rollout other"), "{}", sim.state_of("m2"));
    assert_eq!(sim.decide(), [""; 0], "the event is emitted once");
    sim.release_claims("other");
    assert_eq!(sim.decide_commands(), ["Observe m1: run 1 v2", "Observe m2: run 1 v2"]);
    assert_eq!(sim.claimed_members().len(), 2);
}

#[test]
fn rule_07_deselecting_the_member_resolves_the_conflict() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 100}]");
    sim.claim_for("other", "m2");
    sim.decide();
    sim.edit(|spec| spec.targets = vec!["m1".to_owned()]);
    assert_eq!(sim.decide_commands(), ["Observe m1: run 1 v2"]);
}

#[test]
fn rule_07_rollout_that_cannot_start_claims_nothing() {
    let mut sim = Simulation::new(Spec::new(&["m1", "m9"], "[{setWeight: 100}]"), &["m1"]);
    assert_eq!((sim.decide_claims(), sim.reason()), (Vec::new(), "TargetMissing"));
    sim.add_member("m9", "prod");
    sim.hub_fresh = false;
    assert_eq!((sim.decide_claims(), sim.reason()), (Vec::new(), "HubUnreachable"));
}

#[test]
fn rule_07_younger_unstarted_rollout_yields_claims_to_the_older() {
    let mut sim = Simulation::with_fleet(60, Spec::selecting("[{setWeight: 100}]"));
    let ours = sim.rollout().unwrap().clone();
    let members: Vec<MemberName> = sim.member_names().iter().map(MemberName::from).collect();
    sim.claims.held.claim(&members[..40], &targets(&ours), &claim_of(&ours));
    sim.add_pending_claim("older", "m60");
    assert_eq!(sim.decide_claims().len(), 40);
    assert_eq!((sim.claimed_members().len(), sim.reason()), (0, "Conflicted"));
    sim.release_claims("older");
    sim.decide();
    assert_eq!((sim.claimed_members().len(), sim.runs_started()), (60, 1));
}

#[test]
fn rule_07_new_member_claimed_by_another_rollout_is_skipped_until_released() {
    let mut sim = Simulation::with_fleet(2, Spec::selecting("[{setWeight: 50, pause: 60}]"));
    sim.settle();
    sim.claim_for("other", "m03");
    sim.add_member("m03", "prod");
    let expected = "Warning Conflicted: Claim conflict: rollout other already manages the same objects on cluster m03. Delete rollout other, or deselect the clusters in one of the two rollouts.";
    assert_eq!(sim.decide(), [expected]);
    assert_eq!((sim.reason(), sim.state.plan.len()), ("Pause", 2));
    assert!(sim.state_of("m03").starts_with("Conflicted: "), "{}", sim.state_of("m03"));
    assert_eq!(sim.decide(), [""; 0], "the event is emitted once");
    sim.run_to_completion();
    assert_eq!((sim.phase(), sim.reason()), (Phase::Succeeded, "Conflicted"), "the member is selected but not updated");
    sim.release_claims("other");
    sim.run_to_completion();
    assert_eq!((sim.reason(), sim.state.plan.len()), ("done", 3));
    assert!(sim.claimed_members().contains("m03"));
}

#[test]
fn rule_07_many_conflicts_do_not_repeat_events() {
    let mut sim = Simulation::with_fleet(2, Spec::selecting("[{setWeight: 50, pause: 60}]"));
    sim.settle();
    for number in 10..50 {
        let member = format!("m{number}");
        sim.claim_for(&format!("other-{number}"), &member);
        sim.add_member(&member, "prod");
    }
    sim.settle();
    let decided = sim.state.header.decisions;
    assert_eq!(sim.decide(), [""; 0], "the event is emitted once");
    assert_eq!(sim.state.header.decisions, decided);
}

#[test]
fn rule_07_new_payload_reaches_claimed_members_despite_a_conflict() {
    let mut sim = Simulation::with_fleet(2, Spec::selecting("[{setWeight: 50, pause: 60}]"));
    sim.settle();
    sim.claim_for("other", "m03");
    sim.add_member("m03", "prod");
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    sim.run_to_completion();
    assert_eq!((sim.phase(), sim.applied_members().len()), (Phase::Succeeded, 2));
}

#[test]
fn rule_07_claim_is_kept_until_the_withdrawal_is_acknowledged() {
    let mut sim = Simulation::with_fleet(2, Spec::selecting("[{setWeight: 100}]"));
    sim.run_to_completion();
    sim.add_member("m02", "test");
    assert_eq!(sim.decide_commands(), ["Withdraw m02: run 1 v2 over v1, previous v1"]);
    assert_eq!(sim.claimed_members().len(), 2);
    sim.send_report("m02", ReportOutcome::Withdrawn);
    assert_eq!(sim.decide_claims(), claims("Release", &["m02"]));
}

#[test]
fn rule_07_deleted_member_is_released_in_the_decision_that_forgets_it() {
    let mut sim = Simulation::with_fleet(2, Spec::selecting("[{setWeight: 100}]"));
    sim.run_to_completion();
    sim.delete_member("m02");
    assert_eq!(sim.decide_claims(), claims("Release", &["m02"]));
}

#[test]
fn rule_34_deletion_releases_all_claims_once_withdrawals_are_durable() {
    let mut sim = Simulation::with_fleet(2, Spec::selecting("[{setWeight: 100}]"));
    sim.run_to_completion();
    sim.set_unreachable("m02");
    sim.deleted = true;
    assert_eq!(sim.decide_claims(), [""; 0], "the withdrawals are not committed yet");
    assert_eq!(sim.decide_claims(), claims("Release", &["m01", "m02"]));
    assert!(sim.state.header.finalizer_released);
}

#[test]
fn rule_34_member_with_deferred_rollback_keeps_its_claim_after_deletion() {
    let spec = Spec::selecting("[{setWeight: 50}]").with(|spec| spec.image = Some("bad5".to_owned()));
    let mut sim = Simulation::with_fleet(2, spec);
    sim.settle();
    sim.set_unreachable("m01");
    sim.advance(3600);
    sim.settle();
    sim.set_reachability("m01", Reachability::Reachable);
    sim.settle();
    sim.advance(600);
    sim.decide();
    sim.set_unreachable("m01");
    sim.settle();
    assert_eq!(sim.phase(), Phase::Failed);
    sim.deleted = true;
    sim.settle();
    assert!(sim.state.header.finalizer_released);
    assert_eq!(sim.claimed_members().into_iter().collect::<Vec<_>>(), ["m01"]);
}

#[test]
fn rule_07_run_from_a_version_without_claims_acquires_them_before_assigning() {
    let mut sim = Simulation::with_fleet(
        60,
        Spec::selecting("[{setWeight: 100}]").with(|spec| spec.max_concurrency = Some("60".to_owned())),
    );
    sim.decide();
    sim.start_term();
    sim.claims = rollout_core::Claims::default();
    let planned = sim.state.plan.to_vec();
    assert_eq!(sim.decide_commands().len(), 30);
    assert_eq!(*sim.state.plan, planned);
    assert_eq!(sim.claimed_members().len(), 60);
}

#[test]
fn rule_07_claims_cost_objects_plus_members() {
    const MAX_BYTES: usize = 100 * (500 + 2_000);
    let sim = Simulation::with_fleet(2_000, Spec::selecting("[{setWeight: 1}]"));
    let object = |number| {
        crds::Manifest(json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": format!("c{number}")}}))
    };
    let manifests = crds::Manifests::of(&(0..500).map(object).collect::<Vec<_>>());
    let payload = Some(Payload::new(crds::Content::Manifests(manifests).into()));
    let rollout = Rollout { payload, ..Rollout::clone(sim.rollout().unwrap()) }.into();
    let mut inputs = Inputs { desired: DesiredState::Present { rollout }, ..sim.inputs() };
    let mut state = sim.state;
    let fence = crds::Fence { epoch: 1, generation: 1 };
    let mut commit = |inputs: &mut Inputs| {
        let decision = decide(&state, inputs);
        assert!(json!(decision.commands).to_string().len() < MAX_BYTES);
        inputs.apply_commands(&decision.commands, fence);
        state = decision.state;
    };

    commit(&mut inputs);
    let held = &inputs.claims.held;
    let copies: BTreeSet<_> = held.values().map(|claims| &raw const **claims).collect();
    assert_eq!((held.len(), held["m2000"].len(), copies.len()), (2_000, 500, 1));

    inputs.desired = DesiredState::Deleted { generation: 2 };
    for _ in 0..3 {
        commit(&mut inputs);
    }
    assert_eq!(inputs.claims.held.len(), 0);
}

// Pending claims of other rollouts that have not started.

fn fleet(names: &[&str]) -> MemberMap<MemberInfo> {
    let reachable = Reachability::Reachable;
    let facts = || MemberInfo {
        binding: crds::Binding::default(),
        mismatch: None,
        annotations: BTreeMap::new(),
        labels: BTreeMap::new(),
        reachable,
        cordoned: false,
        is_leaving: false,
        uploaded: true,
        api_level: crds::AGENT_API_LEVEL,
        problem: None,
    };
    names.iter().map(|name| ((*name).into(), facts())).collect()
}

fn rollout(name: &str, created_at: i64, targets: &[&str]) -> Rollout {
    let valid = Spec::new(targets, "[{setWeight: 100}]").validate().unwrap();
    Rollout { name: name.into(), uid: format!("uid-{name}"), created_at: Timestamp::from_millis(created_at), ..valid }
}

fn held_by(claim: &Claim, member: &str) -> ClaimTable {
    let target = targets(&rollout("any", 0, &["m1"])).remove(0);
    [(member.into(), [(target, claim.clone())].into_iter().collect())].into_iter().collect()
}

/// Returns the members that older rollouts are about to claim, each with the name of that rollout.
fn pending_claims(others: &[(&Rollout, bool)], held: &ClaimTable) -> Vec<String> {
    let ours = rollout("ours", 100, &["m1", "m2", "m3"]);
    let contenders: Vec<Contender<'_>> =
        others.iter().map(|(rollout, started)| Contender { rollout, started: *started }).collect();
    let table = reserved_by_older(&ours, &contenders, &fleet(&["m1", "m2", "m3"]), held);
    let formatted = table
        .iter()
        .flat_map(|(member, claims)| claims.values().map(move |claim| format!("{member} {}", claim.rollout)));
    formatted.collect()
}

#[test]
fn rule_07_simultaneous_claims_are_ordered_by_creation_time_then_uid() {
    let none = ClaimTable::default();
    let (older, younger) = (rollout("older", 99, &["m1"]), rollout("younger", 101, &["m2"]));
    let (lower, higher) = (rollout("a", 100, &["m2"]), rollout("z", 100, &["m3"]));
    assert_eq!(pending_claims(&[(&older, false), (&younger, false)], &none), ["m1 older"]);
    assert_eq!(pending_claims(&[(&lower, false), (&higher, false)], &none), ["m2 a"]);
    assert_eq!(pending_claims(&[(&older, true)], &none), [""; 0], "a started rollout already holds its claims");
}

#[test]
fn rule_07_older_rollout_that_cannot_get_all_claims_blocks_no_other() {
    let older = rollout("older", 1, &["m1", "m2"]);
    let started = rollout("started", 50, &["m2"]);
    assert_eq!(pending_claims(&[(&older, false), (&started, true)], &held_by(&claim_of(&started), "m2")), [""; 0]);
    let deleted = Claim { uid: "gone".to_owned(), rollout: "gone".into(), created_at: Timestamp::from_millis(60) };
    assert_eq!(
        pending_claims(&[(&older, false)], &held_by(&deleted, "m2")),
        [""; 0],
        "also when it is blocked by a rollout that is being deleted"
    );
    let missing_target = rollout("without", 1, &["m1", "m9"]);
    assert_eq!(
        pending_claims(&[(&missing_target, false)], &ClaimTable::default()),
        [""; 0],
        "one of its targets is missing"
    );
    let oldest = rollout("oldest", 0, &["m2"]);
    assert_eq!(pending_claims(&[(&older, false), (&oldest, false)], &ClaimTable::default()), ["m2 oldest"]);
}

#[test]
fn rule_07_claims_of_younger_unstarted_rollout_are_no_obstacle() {
    let (older, younger) = (rollout("older", 1, &["m1", "m2"]), rollout("younger", 60, &["m2"]));
    let others = [(&older, false), (&younger, false)];
    assert_eq!(pending_claims(&others, &held_by(&claim_of(&younger), "m2")), ["m1 older", "m2 older"]);
}

#[test]
fn rule_07_claim_is_released_once_when_member_leaves_before_the_start() {
    let mut sim = Simulation::new(Spec::new(&["m1", "m9"], "[{setWeight: 50}]"), &["m1"]);
    let mut started = Simulation::with_targets(&["m1"], "[{setWeight: 50}]");
    started.decide();
    sim.claims = started.claims;
    sim.delete_member("m1");
    assert_eq!(sim.decide_claims(), claims("Release", &["m1"]));
}

#[test]
fn rule_07_catch_up_takes_claims_after_the_payload_is_removed() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 100}]");
    sim.edit(|spec| spec.targets.truncate(1));
    sim.run_to_completion();
    sim.edit(|spec| (spec.image, spec.targets) = (None, vec!["m2".to_owned()]));
    // Every decision is checked for assignments without a claim.
    sim.settle();
    assert_eq!(sim.running_images(), ["shop:v2"; 2]);
}
