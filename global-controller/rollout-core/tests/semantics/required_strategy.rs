//! Rule 75: attempts to reach a production member without the strategy that a policy requires. No admission policy
//! applies here, so the tenant can make any edit.

use crds::ActionKind::{Abort, Approve, Expedite, Resume, Rollback};
use rollout_core::{Impact, Policy, Problem, ProblemScope, member_impact};

use crate::simulation::Simulation;
use crate::simulation::metrics::{configured, single_value};
use crate::simulation::policies::{freeze, on_label, policy};
use crate::simulation::stages::APPROVAL;
use crate::simulation::strategies::{referencing, stages};

const DENIED: &str = "StrategyNotAllowed";
const SOAK: &str = "soak: 30s";
const HALF: &str = "steps: [{setWeight: 50, pause: 30s}]";
const CANARY: &str = "canary: {steps: [{setWeight: 10, pause: 30s}]}";
const CANARY_APPROVAL: &str = "canary: {steps: [{setWeight: 10, approval: Required}]}";

fn requires_standard() -> Policy {
    Policy { allowed_strategies: vec!["standard".to_owned()], ..policy("production") }
}

/// Returns a rollout that references `standard`, which a policy requires for the members named prod.
fn required(members: &str, strategy: &str) -> Simulation {
    let mut sim = referencing(members, strategy);
    sim.set_policies([on_label("env", "prod", requires_standard())]);
    sim
}

fn with_approval() -> Simulation {
    required("dev1 prod1", &stages(&[("dev", SOAK), ("prod", APPROVAL)]))
}

/// Returns a rollout whose v2 has passed the strategy on dev1 alone.
fn succeeded_on_dev(strategy: &str) -> Simulation {
    let mut sim = required("dev1 prod1", strategy);
    sim.select_only("dev1");
    sim.assert_ends("done", "v2 v1");
    sim
}

#[track_caller]
fn assert_settles(sim: &mut Simulation, reason: &str, tags: &str) {
    sim.settle();
    sim.assert_fleet(reason, tags);
}

#[test]
fn rule_75_inline_or_other_strategy_waits_until_the_reference_is_set() {
    for name in [None, Some("fast")] {
        let mut sim = with_approval();
        // Both copy the names of the stages.
        sim.set_stages(&[("dev", ""), ("prod", "")]);
        sim.apply_strategy("fast", &stages(&[("dev", "soak: 0"), ("prod", "soak: 0")]));
        sim.reference(name);
        sim.assert_ends(DENIED, "v2 v1");
        assert!(["production", "standard"].iter().all(|name| sim.message().contains(name)), "{}", sim.message());
        sim.reference(Some("standard"));
        assert_settles(&mut sim, "Soak", "v2 v1");
        sim.assert_ends("Approval", "v2 v1");
        sim.apply_action(Approve, "v2");
        sim.assert_ends("done", "v2 v2");
    }
}

#[test]
fn rule_75_plan_reports_a_strategy_that_is_not_allowed() {
    let mut sim = with_approval();
    sim.reference(None);
    assert!(sim.resolved_plan().warnings.iter().any(|warning| warning.contains(DENIED)));
}

#[test]
fn rule_75_success_of_inline_stages_with_the_same_names_does_not_count() {
    let mut sim = with_approval();
    sim.join("dev2");
    sim.reference(None);
    sim.set_stages(&[("prod", "targetClusters: [dev2]"), ("dev", "")]);
    sim.select_only("dev1 dev2");
    sim.assert_ends("done", "v2 v2 v1");
    sim.reference(Some("standard"));
    sim.settle();
    sim.select_only("dev1 dev2 prod1");
    sim.assert_ends("Approval", "v2 v2 v1");
}

#[test]
fn rule_75_widening_after_success_runs_the_strategy_again() {
    for (strategy, reason) in [
        (CANARY.to_owned(), "Pause"),
        (stages(&[("dev", SOAK)]), "Soak"),
        (stages(&[("dev", SOAK), ("prod", &format!("optional: true, {APPROVAL}"))]), "Soak"),
    ] {
        let mut sim = succeeded_on_dev(&strategy);
        sim.select_only("dev1 prod1");
        assert_settles(&mut sim, reason, "v2 v1");
        sim.auto_approve = true;
        sim.assert_ends("done", "v2 v2");
        assert_eq!(sim.status.run, 2);
    }
}

#[test]
fn rule_75_widening_a_stage_that_has_begun_runs_the_strategy_again() {
    for seconds in [1, 40, 90] {
        let mut sim = required("prod1 prod2 prod3", &stages(&[("prod", &format!("{APPROVAL}, {HALF}"))]));
        sim.settle();
        sim.select_only("prod1");
        sim.apply_action(Approve, "v2");
        sim.run_for(seconds);
        sim.select_only("prod1 prod2 prod3");
        sim.assert_ends("Approval", "v2 v1 v1");
    }
}

#[test]
fn rule_75_widening_gets_no_catch_up_after_a_failure_or_a_late_rollback() {
    for action in [Abort, Rollback] {
        let mut sim = succeeded_on_dev(CANARY);
        sim.release_image("v3");
        if action == Rollback {
            sim.run_to_completion();
        }
        sim.submit_action(action);
        sim.select_only("dev1 prod1");
        sim.assert_ends("Quarantined", "v2 v1");
        assert_eq!(sim.state.header.catch_up_held_for, Some(DENIED.into()));
    }
}

#[test]
fn rule_75_widening_with_a_revert_runs_the_strategy_again() {
    let mut sim = succeeded_on_dev(CANARY);
    sim.release_image("v3");
    sim.select_only("dev1 prod1");
    sim.release_image("v2");
    sim.assert_fleet("Pause", "v2 v1");
    sim.apply_action(Abort, "v2");
    sim.assert_ends("StageFailed", "v2 v1");
}

#[test]
fn rule_75_stage_cannot_be_left_out() {
    for optional in [true, false] {
        let strategy = stages(&[("dev", SOAK), ("pre", &format!("{SOAK}, optional: {optional}")), ("prod", SOAK)]);
        // The stage is deselected before the run, during the stage before it, and during its own soak.
        for (seconds, tags) in [(0, "v1 v1 v1"), (10, "v2 v1 v1"), (40, "v2 v2 v1")] {
            let mut sim = required("dev1 pre1 prod1", &strategy);
            if seconds > 0 {
                sim.run_for(seconds);
            }
            sim.select_only("dev1 prod1");
            assert_eq!(sim.resolved_plan().waiting_on.unwrap().reason.as_str(), "StageEmpty");
            sim.assert_ends("StageEmpty", tags);
            assert!(sim.message().contains("production"), "{}", sim.message());
            sim.select_only("dev1 pre1 prod1");
            sim.assert_ends("done", "v2 v2 v2");
        }
    }
}

#[test]
fn rule_75_optional_stage_is_skipped_only_if_the_hub_has_no_cluster_for_it() {
    let mut sim = required("dev1 prod1", &stages(&[("dev", "optional: true"), ("prod", SOAK)]));
    sim.select_only("prod1");
    sim.assert_ends("StageEmpty", "v1 v1");
    sim.delete_member("dev1");
    sim.assert_ends("done", "v1 v2");
}

#[test]
fn rule_75_skipped_or_claimed_member_does_not_pass_its_stage() {
    let strategy = stages(&[("dev", SOAK), ("pre", "optional: true"), ("prod", SOAK)]);
    let mut sim = required("dev1 pre1 prod1", &strategy);
    sim.edit(|spec| spec.if_missing = Some("Skip".to_owned()));
    sim.agents.get_mut("pre1").unwrap().live_images = None;
    sim.run_to_completion();
    assert_eq!((sim.reason(), sim.applied_members().len()), ("StageEmpty", 1));

    let mut sim = required("dev1 prod1", &strategy);
    sim.settle();
    sim.join("pre1");
    sim.claim_for("other", "pre1");
    sim.assert_ends("StageEmpty", "v2 v1 v1");
}

#[test]
fn rule_75_member_that_a_claim_kept_out_of_the_run_gets_no_catch_up() {
    let mut sim = succeeded_on_dev(CANARY);
    sim.claim_for("other", "prod1");
    sim.select_only("dev1 prod1");
    sim.release_image("v3");
    sim.assert_ends("Conflicted", "v3 v1");
    sim.release_claims("other");
    assert_settles(&mut sim, "Pause", "v3 v1");
}

#[test]
fn rule_75_rollout_cannot_choose_its_unapproved_canaries() {
    for recreates in [false, true] {
        for members in ["prod2", "prod3 prod2", "prod3 prod2 prod1"] {
            let mut sim = required("prod1 prod2 prod3", CANARY_APPROVAL);
            sim.assert_ends("Approval", "v2 v1 v1");
            assert!(!recreates || sim.recreate());
            sim.select_only(members);
            sim.assert_ends("Approval", "v2 v1 v1");
            sim.auto_approve = true;
            sim.run_to_completion();
            assert_eq!(sim.reason(), "done");
        }
    }
    let mut sim = required("prod1 prod2", CANARY_APPROVAL);
    sim.select_only("prod2");
    assert_eq!(sim.resolved_plan().steps[0].number, 0);
}

#[test]
fn rule_75_rollout_cannot_choose_the_members_that_get_all_pods_before_an_approval() {
    let strategy = "canary: {steps: [{setWeight: 10}, {setWeight: 100, pods: 1, approval: Required}]}";
    for (members, applied) in [("prod1 prod2", 2), ("prod2", 0)] {
        let mut sim = required("prod1 prod2", strategy);
        sim.select_only(members);
        sim.run_to_completion();
        assert_eq!((sim.reason(), sim.applied_members().len()), ("Approval", applied));
    }
}

#[test]
fn rule_75_skipping_the_canary_does_not_promote_the_next_member() {
    let mut sim = required("prod1 prod2", CANARY_APPROVAL);
    sim.edit(|spec| spec.if_missing = Some("Skip".to_owned()));
    sim.agents.get_mut("prod1").unwrap().live_images = None;
    sim.run_to_completion();
    assert_eq!((sim.reason(), sim.applied_members().len()), ("Approval", 0));
    sim.auto_approve = true;
    sim.run_to_completion();
    assert_eq!((sim.reason(), sim.applied_members().len()), ("done", 1));
}

#[test]
fn rule_75_recreating_the_rollout_evades_nothing() {
    for (name, reason) in [(None, DENIED), (Some("standard"), "StageEmpty")] {
        let mut sim = with_approval();
        sim.assert_ends("Approval", "v2 v1");
        assert!(sim.recreate());
        sim.reference(name);
        sim.select_only("prod1");
        sim.assert_ends(reason, "v2 v1");
    }
}

#[test]
fn rule_75_queued_reference_does_not_count_for_the_run_ahead_of_it() {
    let mut sim = with_approval();
    sim.apply_strategy("standard", &format!("onNewRevision: Queue, {}", stages(&[("dev", SOAK), ("prod", APPROVAL)])));
    sim.set_stages(&[("dev", SOAK), ("prod", "")]);
    sim.edit(|spec| (spec.queue, spec.strategy_ref) = (true, None));
    assert_settles(&mut sim, "Soak", "v2 v1");
    sim.reference(Some("standard"));
    sim.release_image("v3");
    sim.assert_ends("Approval", "v3 v1");
    // Nor does the run ahead count for a queued revision with an inline strategy.
    sim.reference(None);
    sim.release_image("v4");
    sim.apply_action(Approve, "v3");
    sim.assert_ends(DENIED, "v4 v3");
}

#[test]
fn rule_75_manual_rollback_does_not_pass_a_failed_stage() {
    let mut sim = required("dev1 prod1", &stages(&[("dev", "soak: 90s, analysis: {successRate: {}}"), ("prod", SOAK)]));
    sim.gates = configured();
    sim.edit(|spec| spec.rollback = Some("{mode: Manual}".to_owned()));
    sim.degrade("dev1");
    sim.run_for(600);
    sim.assert_fleet("GateFailed", "v2 v1");
    sim.select_only("prod1");
    assert_settles(&mut sim, "StageEmpty", "v2 v1");
}

/// Returns a rollout whose v2 fails the analysis that the required strategy has in production. prod1 is the canary.
fn failing_in_production() -> Simulation {
    let metric = r#"{name: errors, failureLimit: 0, query: 'errors{cluster="{{cluster}}"}', condition: value < 1}"#;
    let prod = format!("{HALF}, {SOAK}, analysis: {{interval: 10, metrics: [{metric}]}}");
    let mut sim = required("dev1 prod1 prod2", &stages(&[("dev", "analysis: {timerOnly: true}"), ("prod", &prod)]));
    sim.gates = configured();
    for member in ["prod1", "prod2"] {
        sim.stub_metric("errors", Some(member), single_value(5.0));
    }
    sim
}

#[test]
fn rule_75_analysis_of_a_required_strategy_rolls_back_whatever_the_rollout_sets() {
    for analysis in [
        None,
        Some("{timerOnly: true}"),
        Some("{failureLimit: 1000, initialDelay: 20s, successRate: {minimum: '1%'}}"),
        Some("{metrics: [{name: errors, query: 'vector(0)', condition: value < 100}]}"),
    ] {
        let mut sim = failing_in_production();
        sim.edit(|spec| spec.analysis = analysis.map(str::to_owned));
        sim.run_for(5);
        sim.assert_fleet("Pause", "v2 v2 v1");
        sim.run_for(60);
        sim.assert_fleet("Quarantined", "v1 v1 v1");
        assert!(sim.message().contains("errors"), "{analysis:?}: {}", sim.message());
    }
}

#[test]
fn rule_75_edits_during_the_analysis_of_a_required_strategy_do_not_spread_a_bad_revision() {
    type Edit = fn(&mut Simulation);
    let attempts: [(Edit, &str, &str); 6] = [
        (|sim| sim.set_analysis("{timerOnly: true}"), "Quarantined", "v1 v1 v1"),
        (|sim| sim.edit(|spec| spec.paused = true), "Quarantined", "v1 v1 v1"),
        (|sim| sim.select_only("dev1 prod2"), "Quarantined", "v1 v1 v1"),
        (|sim| drop(sim.submit_action(Expedite)), "Quarantined", "v1 v1 v1"),
        // In these two cases, the revision stays on the canary and goes no further.
        (|sim| sim.edit(|spec| spec.rollback = Some("{mode: Manual}".to_owned())), "GateFailed", "v2 v2 v1"),
        (
            |sim| {
                sim.set_stages(&[("dev", ""), ("prod", "")]);
                sim.reference(None);
            },
            DENIED,
            "v2 v2 v1",
        ),
    ];
    for (edit, reason, tags) in attempts {
        let mut sim = failing_in_production();
        sim.run_for(5);
        edit(&mut sim);
        sim.run_for(600);
        sim.assert_fleet(reason, tags);
    }
}

#[test]
fn rule_59_expedite_needs_every_matching_policy() {
    let strategy = stages(&[("dev", "soak: 1h"), ("prod", "steps: [{setWeight: 50, pause: 1h}]")]);
    let mut sim = referencing("dev1 prod1 prod2", &format!("onNewRevision: Queue, {strategy}"));
    let lenient = on_label("env", "prod", Policy { allow_expedite: true, ..requires_standard() });
    sim.set_policies([lenient.clone(), on_label("env", "prod", policy("strict"))]);
    sim.settle();
    let action = sim.submit_action(Expedite);
    sim.run_for(5);
    sim.assert_fleet("Pause", "v2 v2 v1");
    assert!(sim.outcome_of(&action).contains("allowExpedite is not set in policy strict"));

    let mut queued = sim.clone();
    queued.release_image("v3");
    queued.apply_action(Expedite, "v3");
    queued.assert_fleet("Pause", "v2 v2 v1");

    sim.set_policies([lenient]);
    assert_settles(&mut sim, "done", "v2 v2 v2");
}

#[test]
fn rule_75_joining_member_catches_up_with_a_revision_that_passed_the_strategy() {
    let mut sim = with_approval();
    sim.auto_approve = true;
    sim.run_to_completion();
    sim.lose_and_adopt();
    let mut count = 1;
    let mut assert_catches_up = |sim: &mut Simulation| {
        count += 1;
        let run = sim.status.run;
        sim.join(&format!("prod{count}"));
        sim.settle();
        assert_eq!((sim.count_running("v2"), sim.status.run), (count + 1, run), "{}", sim.message());
    };
    assert_catches_up(&mut sim);
    sim.release_image("v3");
    sim.apply_action(Abort, "v3");
    assert_catches_up(&mut sim);
    sim.release_image("v2");
    assert_catches_up(&mut sim);
    sim.release_image("v4");
    sim.run_to_completion();
    sim.apply_action(Rollback, "v4");
    assert_catches_up(&mut sim);
}

#[test]
fn rule_75_joining_member_extends_the_run_to_its_stage() {
    let mut sim = required("dev1", &stages(&[("dev", SOAK), ("prod", &format!("optional: true, {APPROVAL}"))]));
    sim.run_to_completion();
    sim.join("prod1");
    assert_settles(&mut sim, "Approval", "v2 v1");
    sim.apply_action(Approve, "v2");
    sim.assert_ends("done", "v2 v2");
}

#[test]
fn rule_75_store_loss_does_not_turn_inline_progress_into_that_of_the_strategy() {
    let mut sim = with_approval();
    sim.set_stages(&[("dev", ""), ("prod", "")]);
    sim.reference(None);
    sim.assert_ends(DENIED, "v2 v1");
    sim.reference(Some("standard"));
    sim.lose_and_adopt();
    sim.resolve_hold(Resume);
    assert_settles(&mut sim, "Soak", "v2 v1");
}

#[test]
fn rule_75_no_sequence_of_edits_replaces_the_approval() {
    let staged = stages(&[("dev", "optional: true, soak: 30s"), ("prod", &format!("optional: true, {APPROVAL}"))]);
    for seed in 0..24_u64 {
        let mut sim = required("dev1 prod1 prod2", if seed % 3 == 0 { CANARY_APPROVAL } else { &staged });
        sim.apply_strategy("fast", &format!("onNewRevision: Queue, {CANARY}"));
        sim.select_only("dev1");
        let mut random = seed;
        for _ in 0..20 {
            // Knuth's linear congruential generator.
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            let choice = usize::try_from(random >> 62).unwrap();
            match (random >> 40) % 8 {
                0 | 1 => sim.select_only(["dev1", "prod2", "prod2 dev1", "dev1 prod1 prod2"][choice]),
                2 | 3 => sim.reference([None, Some("fast"), Some("standard"), Some("standard")][choice]),
                4 => sim.edit(|spec| spec.image = Some(format!("v{}", 2 + choice % 2))),
                5 => drop(sim.submit_action(if choice == 0 { Abort } else { Rollback })),
                _ => drop(sim.run_to_completion()),
            }
            if random & (1 << 30) == 0 {
                sim.settle();
            }
            assert_eq!(sim.running_images()[2], "shop:v1", "seed {seed}");
        }
    }
}

#[test]
fn rule_75_widening_before_the_first_update_does_not_skip_a_stage() {
    let strategy = stages(&[("dev", "optional: true, soak: 30s"), ("prod", "steps: [{setWeight: 50, pause: 30s}]")]);
    let mut sim = referencing("dev1 prod1 prod2", &strategy);
    sim.set_label("prod2", "tier", "gold");
    sim.set_policies([on_label("tier", "gold", requires_standard())]);
    let mut honest = sim.clone();
    honest.select_only("prod1 prod2");
    honest.assert_ends("StageEmpty", "v1 v1 v1");

    sim.select_only("prod1");
    sim.edit(|spec| spec.paused = true);
    sim.settle();
    sim.select_only("prod1 prod2");
    sim.settle();
    sim.edit(|spec| spec.paused = false);
    sim.run_to_completion();
    assert_eq!(sim.running_images()[2], "shop:v1", "prod2 was updated without the stage dev");
}

#[test]
fn rule_75_run_that_repeats_the_strategy_can_be_rolled_back() {
    let mut sim = succeeded_on_dev(CANARY);
    sim.select_only("dev1 prod1");
    sim.assert_ends("done", "v2 v2");
    sim.apply_action(Rollback, "v2");
    assert_eq!(sim.running_images()[1], "shop:v1");
}

#[test]
fn rule_77_store_loss_does_not_turn_a_repeated_run_into_a_restoring_one() {
    let mut sim = required("dev1 prod1 prod2", CANARY);
    sim.select_only("dev1");
    sim.assert_ends("done", "v2 v1 v1");
    sim.select_only("dev1 prod1 prod2");
    sim.run_until_assigned("prod1");
    sim.set_policies([freeze(), on_label("env", "prod", requires_standard())]);
    sim.settle();
    sim.assert_fleet("Frozen", "v2 v1 v1");
    sim.lose_and_adopt();
    sim.resolve_hold(Resume);
    sim.settle();
    assert_eq!(sim.running_tags(), "v2 v1 v1", "{}", sim.message());
}

#[test]
fn rule_75_widening_while_the_policy_is_unreadable_runs_the_strategy_again() {
    let mut sim = succeeded_on_dev(CANARY);
    let problem =
        Problem { field: "spec".into(), value: String::new(), message: "bad".into(), scope: ProblemScope::Field };
    // As in `HubPolicy::unreadable`, only the selection is known.
    sim.set_policies([on_label("env", "prod", Policy { problem: Some(problem), ..policy("production") })]);
    sim.select_only("dev1 prod1");
    sim.settle();
    assert_eq!(sim.running_tags(), "v2 v1");
    sim.set_policies([on_label("env", "prod", requires_standard())]);
    sim.settle();
    sim.assert_fleet("Pause", "v2 v1");
}

#[test]
fn rule_77_new_revision_does_not_release_an_update_whose_strategy_is_not_allowed() {
    let mut sim = Simulation::with_targets(&["prod1"], "[{setWeight: 100}]");
    sim.run_until_assigned("prod1");
    sim.set_policies([requires_standard()]);
    sim.settle();
    sim.assert_fleet("StrategyNotAllowed", "v1");
    sim.release_image("v3");
    sim.assert_fleet("StrategyNotAllowed", "v1");
}

#[test]
fn rule_61_cordoning_an_unselected_member_does_not_affect_a_protected_run() {
    let mut sim = required("prod1 prod2 other1", CANARY);
    sim.select_only("prod1 prod2");
    sim.settle();
    sim.assert_fleet("Pause", "v1 v2 v1");
    let before = sim.members["other1"].clone();
    sim.cordon("other1", true);
    let (inputs, after) = (sim.inputs(), &sim.members["other1"]);
    let impact =
        member_impact(&sim.state, &inputs.desired, &inputs.hub.policies, &"other1".into(), Some(&before), Some(after));
    assert_eq!(impact, Impact::None);
}
