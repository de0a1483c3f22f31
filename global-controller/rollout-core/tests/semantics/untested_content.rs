//! Rules 55 and 80: a variant or a set of overrides that no member has passed goes through the steps of its stage.

use crds::ActionKind::{Abort, Approve, Resume, Retry};
use crds::{ActionKind, Phase};
use rollout_core::Reachability;

use crate::simulation::metrics::of_thousand;
use crate::simulation::policies::freeze;
use crate::simulation::stages::{APPROVAL, numbered, staged};
use crate::simulation::{Simulation, events};
use crate::variants::deployment;

const STEPS: &str = "steps: [{setWeight: 25, pause: 30, approval: Required}], soak: 30";
const PROD: &str = "prod1 prod2 prod3 prod4";

/// Sets a revision with the variants `a`, `b` and `c`, which the label `tier` selects. The default is `a`.
pub fn set_variants(sim: &mut Simulation, tag: &str) {
    let selected =
        ["b", "c"].map(|name| format!("{{name: {name}, clusterSelector: {{matchLabels: {{tier: {name}}}}}}}"));
    let objects = ["a", "b", "c"].map(|name| deployment("web", name, &format!("{tag}-{name}")));
    sim.edit(|spec| {
        spec.manifests = Some(format!("[{}]", objects.join(", ")));
        spec.variants = Some(format!("[{}, {{name: a}}]", selected.join(", ")));
    });
}

fn fleet(members: &str, stages: &[(&str, &str)]) -> Simulation {
    let mut sim = staged(members, stages);
    set_variants(&mut sim, "v2");
    sim.set_analysis("{interval: 10, successRate: {}}");
    sim
}

fn released() -> Simulation {
    let mut sim = fleet(PROD, &[("prod", STEPS)]);
    expect(&mut sim, "Approval", "a---");
    act(&mut sim, Approve, "done", "aaaa");
    sim
}

fn relabel(sim: &mut Simulation, members: &str, tier: &str) {
    for member in members.split(' ') {
        sim.set_label(member, "tier", tier);
    }
}

/// Returns the variant of the spec's revision that each member runs, or `-`.
fn running(sim: &Simulation) -> String {
    let payload = &sim.rollout().unwrap().payload.as_ref().unwrap().content;
    let hash =
        |name| crds::AssignedManifests::of(payload.manifests().unwrap(), &[], Vec::new()).with_variant(name).hash;
    let variant = |objects: &String| ["a", "b", "c"].into_iter().find(|name| hash(*name) == *objects).unwrap_or("-");
    sim.agents.values().map(|agent| variant(&agent.objects)).collect()
}

#[track_caller]
fn expect(sim: &mut Simulation, reason: &str, variants: &str) -> Vec<String> {
    let lines = sim.run_for(100);
    assert_eq!((sim.reason(), running(sim).as_str()), (reason, variants), "{}\n{lines:#?}", sim.message());
    lines
}

#[track_caller]
fn act(sim: &mut Simulation, action: ActionKind, reason: &str, variants: &str) -> Vec<String> {
    sim.submit_action(action);
    expect(sim, reason, variants)
}

/// Returns a released fleet in which the first of two relabeled members runs `b`.
fn at_canary() -> Simulation {
    let mut sim = released();
    relabel(&mut sim, "prod3 prod4", "b");
    expect(&mut sim, "Approval", "aaba");
    sim
}

#[test]
fn rule_80_relabeling_after_a_success_repeats_the_stage() {
    for (members, canary, end) in [(PROD, "baaa", "bbbb"), ("prod4", "aaab", "aaab")] {
        let mut sim = released();
        relabel(&mut sim, members, "b");
        let lines = expect(&mut sim, "Approval", canary);
        assert!(events(&lines, "RunStarted")[0].contains("variant b"), "{lines:?}");
        act(&mut sim, Approve, "done", end);
        relabel(&mut sim, PROD, "a");
        expect(&mut sim, "done", "aaaa");
        assert_eq!(sim.status.run, 2, "a variant stays passed while no member runs it");
    }
}

#[test]
fn rule_80_canary_strategy_repeats_its_steps() {
    let mut sim = fleet(PROD, &[]);
    sim.edit(|spec| (spec.stages, spec.steps) = (None, "[{setWeight: 50, pause: 30, approval: Required}]".to_owned()));
    expect(&mut sim, "Approval", "aa--");
    act(&mut sim, Approve, "done", "aaaa");
    relabel(&mut sim, "prod3 prod4", "b");
    expect(&mut sim, "Approval", "aaba");
    sim.edit(|spec| spec.soak_seconds = Some(40));
    expect(&mut sim, "Approval", "aaba");
    act(&mut sim, Abort, "StageFailed", "aaaa");
}

#[test]
fn rule_80_only_members_with_a_passed_variant_catch_up() {
    let mut sim = released();
    sim.join("prod5 prod6 prod7");
    relabel(&mut sim, "prod5 prod6", "b");
    expect(&mut sim, "Approval", "aaaab-a");
    act(&mut sim, Abort, "StageFailed", "aaaa--a");
    sim.join("prod8");
    expect(&mut sim, "StageFailed", "aaaa--aa");
}

#[test]
fn rule_80_failed_variant_rolls_back_only_its_members_until_a_retry() {
    for max_failures in ["0", "'100%'"] {
        let mut sim = released();
        sim.edit(|spec| spec.max_failures = Some(max_failures.to_owned()));
        sim.agents.get_mut("prod3").unwrap().never_healthy = true;
        let untouched = sim.assignments["prod1"].clone();
        relabel(&mut sim, "prod3 prod4", "b");
        sim.run_for(10);
        sim.advance(3600);
        expect(&mut sim, "StageFailed", "aaaa");
        assert_eq!((sim.phase(), sim.status.run), (Phase::Failed, 2));
        assert_eq!(sim.assignments["prod1"].spec, untouched.spec);
        sim.agents.get_mut("prod3").unwrap().never_healthy = false;
        act(&mut sim, Retry, "Approval", "aaba");
        act(&mut sim, Approve, "done", "aabb");
        assert_eq!(sim.status.run, 3);
    }
}

#[test]
fn rule_80_later_stage_does_not_outweigh_the_gate_of_a_new_variant() {
    let mut sim = fleet("dev1 dev2 prod1", &[("dev", "soak: 30"), ("prod", "soak: 30")]);
    expect(&mut sim, "done", "aaa");
    relabel(&mut sim, "dev2", "b");
    sim.run_for(5);
    sim.degrade("dev2");
    expect(&mut sim, "StageFailed", "aaa");
    relabel(&mut sim, "dev2", "a");
    act(&mut sim, Retry, "done", "aaa");
}

#[test]
fn rule_80_restoring_the_labels_ends_the_run_and_passes_nothing() {
    let mut sim = at_canary();
    relabel(&mut sim, PROD, "a");
    expect(&mut sim, "done", "aaaa");
    relabel(&mut sim, PROD, "b");
    expect(&mut sim, "Approval", "baaa");
}

#[test]
fn rule_80_abort_restores_a_member_that_was_relabeled_twice() {
    for (members, variants) in [("prod3", "aacb"), (PROD, "caba")] {
        let mut sim = at_canary();
        relabel(&mut sim, members, "c");
        expect(&mut sim, "Approval", variants);
        act(&mut sim, Abort, "StageFailed", "aaaa");
    }
}

#[test]
fn rule_80_new_variant_restarts_the_current_stage() {
    let mut sim = fleet(PROD, &[("prod", STEPS)]);
    expect(&mut sim, "Approval", "a---");
    sim.submit_action(Approve);
    sim.run_for(10);
    relabel(&mut sim, "prod3 prod4", "b");
    let lines = expect(&mut sim, "Approval", "aaba");
    assert_eq!(events(&lines, "StageRestarted").len(), 1);
    act(&mut sim, Approve, "done", "aabb");
}

#[test]
fn rule_80_relabeling_during_a_pause_restarts_it() {
    for (planned, relabeled, variants) in [("a", "prod3 prod4", "a-b-"), ("b", "prod1", "b---")] {
        let mut sim = fleet(PROD, &[("prod", STEPS)]);
        relabel(&mut sim, "prod4", planned);
        sim.run_for(20);
        relabel(&mut sim, relabeled, "b");
        sim.run_for(20);
        assert_eq!((sim.reason(), running(&sim).as_str()), ("Pause", variants));
        act(&mut sim, Abort, "Quarantined", "----");
    }
}

#[test]
fn rule_80_run_returns_to_a_stage_that_it_has_passed() {
    let mut sim = fleet("dev1 dev2 prod1", &[("dev", STEPS), ("prod", APPROVAL)]);
    expect(&mut sim, "Approval", "a--");
    act(&mut sim, Approve, "Approval", "aa-");
    relabel(&mut sim, "dev1 dev2", "b");
    expect(&mut sim, "Approval", "ba-");
    act(&mut sim, Approve, "Approval", "bb-");
    act(&mut sim, Approve, "done", "bba");
}

#[test]
fn rule_80_pipeline_leaves_a_new_variant_to_its_latest_run() {
    let mut sim = fleet("dev1 prod1", &[("dev", "steps: [{setWeight: 25, pause: 30}]"), ("prod", APPROVAL)]);
    sim.edit(|spec| spec.pipeline = true);
    expect(&mut sim, "Approval", "a-");
    set_variants(&mut sim, "v3");
    sim.run_for(100);
    sim.join("dev2 dev3");
    relabel(&mut sim, "dev2 dev3", "b");
    sim.run_for(10);
    assert_eq!((running(&sim).as_str(), sim.agents["dev3"].has_applied()), ("ab--", false));
    expect(&mut sim, "Approval", "abb-");
    assert_eq!(sim.state.active_runs().count(), 2);
}

#[test]
fn rule_80_new_revision_supersedes_a_repeated_stage_and_a_revert_resumes_it() {
    let mut sim = at_canary();
    set_variants(&mut sim, "v3");
    sim.run_for(10);
    set_variants(&mut sim, "v2");
    expect(&mut sim, "Approval", "aaba");
    act(&mut sim, Abort, "StageFailed", "aaaa");
}

#[test]
fn rule_80_new_variant_waits_for_a_freeze() {
    let mut sim = released();
    sim.set_policies([freeze()]);
    relabel(&mut sim, PROD, "b");
    expect(&mut sim, "Frozen", "aaaa");
    sim.set_policies([]);
    expect(&mut sim, "Approval", "baaa");
}

#[test]
fn rule_80_variant_of_a_deferred_member_has_not_passed() {
    let mut sim = fleet(PROD, &[("prod", STEPS)]);
    sim.edit(|spec| spec.max_unreachable = Some("1".to_owned()));
    relabel(&mut sim, "prod4", "b");
    sim.set_unreachable("prod4");
    expect(&mut sim, "Approval", "a---");
    act(&mut sim, Approve, "Deferred", "aaa-");
    sim.set_reachability("prod4", Reachability::Reachable);
    sim.decide();
    sim.decide();
    sim.set_unreachable("prod4");
    expect(&mut sim, "MemberUnreachable", "aaa-");
    sim.set_reachability("prod4", Reachability::Reachable);
    expect(&mut sim, "Approval", "aaab");
}

#[test]
fn rule_80_store_loss_keeps_what_has_passed() {
    for (action, reason, variants) in [(Approve, "done", "aabba"), (Abort, "StageFailed", "aaaaa")] {
        let mut sim = at_canary();
        sim.lose_and_adopt();
        sim.resolve_hold(Resume);
        sim.join("prod5");
        expect(&mut sim, "Approval", "aabaa");
        act(&mut sim, action, reason, variants);
        sim.lose_and_adopt();
        expect(&mut sim, reason, variants);
        assert_eq!(sim.status.run, 2);
    }
}

#[test]
fn rule_80_new_set_of_overrides_repeats_the_stage() {
    for (first, joining, tags) in [("a", "b", "v2 own v1"), ("b", "a", "own v2 v1")] {
        let mut sim = staged("prod1", &[("prod", STEPS)]);
        let overrides = "[{clusterSelector: {matchLabels: {tier: b}}, images: {app: 'shop:own'}}]";
        sim.edit(|spec| spec.overrides = Some(overrides.to_owned()));
        relabel(&mut sim, "prod1", first);
        sim.run_for(40);
        sim.submit_action(Approve);
        sim.run_for(40);
        sim.join("prod2 prod3");
        relabel(&mut sim, "prod2 prod3", joining);
        sim.run_for(40);
        sim.assert_fleet("Approval", tags);
    }
}

#[test]
fn rule_19_standby_variant_does_not_hold_a_release() {
    let mut sim = fleet("prod1 prod2", &[("prod", "soak: 30")]);
    relabel(&mut sim, "prod2", "b");
    sim.agents.get_mut("prod2").unwrap().desired = 0;
    expect(&mut sim, "done", "ab");
}

#[test]
fn rule_80_each_variant_has_its_own_rollback_check() {
    let mut sim = fleet(PROD, &[("prod", "soak: 30")]);
    relabel(&mut sim, "prod3 prod4", "b");
    sim.agents.get_mut("prod3").unwrap().rollback_rejection = Some("immutable field".to_owned());
    expect(&mut sim, "RollbackBlocked", "aab-");
}

/// Returns two stages in the rollback window of their second revision. One of them is repeated for `member`.
fn repeated_in_window(member: &str) -> Simulation {
    let mut sim = fleet("dev1 dev2 prod1 prod2", &[("dev", "soak: 150"), ("prod", "soak: 150")]);
    sim.set_analysis("{interval: 10, successRate: {}, alerts: {match: {alertname: Leak}}}");
    sim.run_for(320);
    set_variants(&mut sim, "v3");
    sim.edit(|spec| spec.rollback = Some("{window: 2h}".to_owned()));
    sim.run_for(220);
    expect(&mut sim, "done", "aaaa");
    relabel(&mut sim, member, "b");
    sim.run_for(5);
    sim
}

#[test]
fn rule_58_window_covers_the_other_members_of_a_repeated_stage() {
    for (is_aborted, is_alert) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut sim = repeated_in_window("prod2");
        if is_aborted {
            act(&mut sim, Abort, "StageFailed", "aaaa");
        }
        if is_alert {
            sim.fire_alert("1", &[("alertname", "Leak"), ("cluster", "prod1")], 0);
        } else {
            sim.degrade("prod1");
        }
        sim.run_for(400);
        assert_eq!(sim.status.run, 3);
        // No member has passed variant b of v2, so prod2 cannot fall back to it (rule 80).
        assert_eq!(sim.reason(), "RollbackIncomplete", "{}", sim.message());
        assert!(sim.message().contains("cluster prod2: no cluster has passed"), "{}", sim.message());
        assert_eq!(running(&sim).matches('-').count(), 3, "the other members roll back");
        if is_alert {
            continue;
        }
        sim.publish_outcomes();
        set_variants(&mut sim, "v4");
        sim.stub_metric("success-rate", Some("prod1"), crate::simulation::metrics::of_thousand(1000.0));
        sim.run_for(600);
        assert_eq!(sim.reason(), "done", "{}", sim.message());
    }
}

#[test]
fn rule_58_failed_variant_does_not_reject_the_accepted_revision() {
    let mut sim = repeated_in_window("prod2");
    let mut alerted = sim.clone();
    sim.degrade("prod2");
    expect(&mut sim, "StageFailed", "aaaa");
    sim.stub_metric("success-rate", Some("prod2"), of_thousand(1000.0));
    relabel(&mut sim, "prod2", "a");
    expect(&mut sim, "StageFailed", "aaaa");
    alerted.fire_alert("1", &[("alertname", "Leak"), ("cluster", "prod2"), ("rollout", &sim.state.header.name)], 0);
    expect(&mut alerted, "StageFailed", "aaaa");
}

#[test]
fn rule_83_later_stage_outweighs_tested_content_while_a_stage_is_repeated() {
    for (member, variants) in [("prod2", "aaab"), ("dev2", "abaa")] {
        let mut sim = repeated_in_window(member);
        sim.fire_alert("1", &[("alertname", "Leak"), ("cluster", "dev1")], 0);
        sim.run_for(100);
        expect(&mut sim, "DegradedAfterSuccess", variants);
    }
}

/// Returns a fleet in its soak, which `members` have just joined with the variant `b`.
fn joined_in_soak(members: &str) -> Simulation {
    let mut sim = fleet(PROD, &[("prod", "steps: [{setWeight: 10, pause: 30}], soak: 30")]);
    sim.edit(|spec| spec.max_failures = Some("1".to_owned()));
    sim.run_for(40);
    sim.join(members);
    relabel(&mut sim, members, "b");
    sim
}

#[test]
fn rule_80_max_failures_covers_a_joiner_with_a_new_variant() {
    for (members, variants) in [("prod5", "aaaa-"), ("prod5 prod6 prod7", "aaaa-bb")] {
        let mut sim = joined_in_soak(members);
        sim.agents.get_mut("prod5").unwrap().never_healthy = true;
        sim.run_for(10);
        sim.advance(3600);
        sim.run_for(10);
        assert!(running(&sim).ends_with('-'));
        sim.run_for(100);
        assert_eq!((sim.phase(), running(&sim).as_str()), (Phase::Succeeded, variants), "{}", sim.message());
    }
}

#[test]
fn rule_80_new_variant_counts_once_a_member_is_available() {
    let mut sim = joined_in_soak("prod5");
    let mut cordoned = sim.clone();
    cordoned.cordon("prod5", true);
    expect(&mut cordoned, "Deferred", "aaaa-");
    sim.set_unreachable("prod5");
    sim.run_for(5);
    expect(&mut sim.clone(), "Deferred", "aaaa-");
    sim.set_reachability("prod5", Reachability::Reachable);
    assert_eq!(events(&sim.decide(), "StageRestarted").len(), 1);
    expect(&mut sim, "done", "aaaab");
}

#[test]
fn rule_80_each_new_variant_needs_its_own_canary() {
    let mut sim = released();
    sim.edit(|spec| spec.max_unreachable = Some("1".to_owned()));
    relabel(&mut sim, "prod1 prod2", "b");
    relabel(&mut sim, "prod3 prod4", "c");
    sim.run_for(10);
    sim.set_unreachable("prod3");
    expect(&mut sim, "MemberUnreachable", "baca");
    sim.set_reachability("prod3", Reachability::Reachable);
    expect(&mut sim, "Approval", "baca");
    act(&mut sim, Approve, "done", "bbcc");
}

#[test]
fn rule_26_rollback_check_lets_no_member_skip_its_preflight() {
    let steps = "maxConcurrency: 2, steps: [{setWeight: 1, pause: 30}], soak: 30";
    let mut sim = fleet(&numbered("prod", 20), &[("prod", steps)]);
    let names = sim.member_names();
    relabel(&mut sim, &names[1..19].join(" "), "b");
    relabel(&mut sim, &names[19], "c");
    sim.run_for(10);
    sim.stub_preflight(&names[19], crds::QueryResult::Failed("server returned HTTP 401".to_owned()));
    sim.run_for(100);
    assert!(running(&sim).starts_with("abb") && running(&sim).ends_with('-'), "{}", running(&sim));
}

#[test]
fn rule_35_catch_up_keeps_its_failure_budget_after_an_aborted_repeat() {
    let mut sim = at_canary();
    act(&mut sim, Abort, "StageFailed", "aaaa");
    sim.join("prod5");
    sim.agents.get_mut("prod5").unwrap().never_healthy = true;
    sim.run_for(10);
    sim.advance(3600);
    sim.run_for(10);
    sim.join("prod6");
    expect(&mut sim, "StageFailed", "aaaa--");
}
