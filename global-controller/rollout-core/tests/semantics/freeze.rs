//! Rule 77: a freeze stops every update that has not started, and no rollback.

use crds::{ActionKind, Intent, Phase, ReportOutcome};
use rollout_core::{Policy, Problem, ProblemScope, Reachability};

use crate::simulation::metrics::canaries;
use crate::simulation::policies::{closed, freeze, on_label, policy};
use crate::simulation::{Simulation, Spec, images, secs};

const DAY: i64 = 86_400;

/// Returns two members in one wave. The `Apply` of m01 is committed, but not delivered.
fn assigned(edit: impl FnOnce(&mut Spec)) -> Simulation {
    let mut sim = Simulation::with_fleet(2, Spec::selecting("[{setWeight: 100}]").with(edit));
    sim.observe_and_assign(&["m01", "m02"]);
    assert_eq!(Vec::from_iter(sim.applied_members()), ["m01"]);
    sim
}

/// Creates a policy while m01 is unreachable, and reconnects the member.
fn reconnect_under(sim: &mut Simulation, policy: Policy) {
    sim.set_unreachable("m01");
    sim.decide();
    sim.set_policies([policy]);
    sim.advance(60);
    sim.set_reachability("m01", Reachability::Reachable);
}

fn wait_a_day(sim: &mut Simulation) {
    sim.settle();
    sim.advance(DAY);
    sim.settle();
}

#[track_caller]
fn assert_runs(sim: &Simulation, tags: &[&str]) {
    assert_eq!(sim.running_images(), tags.iter().map(|tag| format!("shop:{tag}")).collect::<Vec<_>>());
}

#[track_caller]
fn assert_succeeds_after_unfreeze(mut sim: Simulation) {
    sim.set_policies([]);
    sim.run_to_completion();
    assert_eq!((sim.phase(), sim.status.counts.failed), (Phase::Succeeded, 0));
    assert_runs(&sim, &["v2", "v2"]);
}

fn set_image(sim: &mut Simulation, tag: &str) {
    sim.edit(|spec| spec.image = Some(tag.to_owned()));
    sim.run_to_completion();
}

#[test]
fn rule_77_freeze_in_mid_wave_stops_assignments_while_a_failing_member_rolls_back() {
    let mut sim = assigned(|spec| spec.max_failures = Some("1".to_owned()));
    sim.agents.get_mut("m01").unwrap().never_healthy = true;
    sim.settle();
    assert_runs(&sim, &["v2", "v1"]);
    sim.set_policies([freeze()]);
    wait_a_day(&mut sim);
    assert_eq!((sim.reason(), sim.status.counts.rolled_back), ("Frozen", 1));
    assert_runs(&sim, &["v1", "v1"]);
}

#[test]
fn rule_77_undelivered_update_is_withheld_and_gets_its_full_deadline_afterward() {
    let problem =
        Problem { field: "spec".into(), value: String::new(), message: "bad".into(), scope: ProblemScope::Field };
    for (blocking, reason) in [
        (freeze(), "Frozen"),
        (closed("nights", &[(30, 2 * DAY)]), "WindowClosed"),
        (Policy { problem: Some(problem), ..policy("broken") }, "PolicyUnreadable"),
    ] {
        let mut sim = assigned(|_| ());
        reconnect_under(&mut sim, blocking);
        assert!(!sim.reconcile_agent("m01"), "the stream opens before the leader decides");
        wait_a_day(&mut sim);
        assert_eq!(sim.reason(), reason);
        assert!(sim.state_of("m01").starts_with(reason), "{:?}", sim.clusters());
        assert_runs(&sim, &["v1", "v1"]);

        // Another replica sees the change first, so the report precedes the next decision.
        sim.set_policies([]);
        sim.send_report("m01", ReportOutcome::Progressing);
        sim.decide();
        assert_eq!(sim.wake_at, Some(sim.now + secs(600)));
        assert_succeeds_after_unfreeze(sim);
    }
}

#[test]
fn rule_77_member_that_applied_before_it_disconnected_is_evaluated_and_rolls_back() {
    let mut sim = assigned(|spec| spec.image = Some("bad".to_owned()));
    let reports = sim.reports.clone();
    sim.reconcile_agent("m01");
    sim.reports = reports;
    reconnect_under(&mut sim, freeze());
    sim.settle();
    assert_eq!(sim.reason(), "MemberHealth");
    sim.run_to_completion();
    assert_eq!(sim.phase(), Phase::RolledBack);
    assert_runs(&sim, &["v1", "v1"]);
}

#[test]
fn rule_77_update_that_the_agent_could_not_apply_is_recalled() {
    for outcome in [ReportOutcome::Rejected, ReportOutcome::WorkloadMissing, ReportOutcome::ManagedByGitOps] {
        let mut sim = assigned(|_| ());
        sim.send_report("m01", outcome);
        sim.decide();
        sim.set_policies([freeze()]);
        wait_a_day(&mut sim);
        assert_eq!((sim.reason(), sim.assignments["m01"].spec.intent), ("Frozen", Intent::Observe));
        assert_runs(&sim, &["v1", "v1"]);
        assert_succeeds_after_unfreeze(sim);
    }
}

#[test]
fn rule_77_member_that_applied_just_before_the_recall_is_evaluated_and_rolls_back() {
    let mut sim = assigned(|spec| spec.image = Some("bad".to_owned()));
    sim.send_report("m01", ReportOutcome::Rejected);
    sim.set_policies([freeze()]);
    sim.decide();
    sim.agents.get_mut("m01").unwrap().live_images = Some(images("bad"));
    sim.send_report("m01", ReportOutcome::Observed);
    sim.reports.get_mut("m01").unwrap().applied_hash = Some(crds::images_hash(&images("bad")));
    sim.run_to_completion();
    assert_eq!(sim.phase(), Phase::RolledBack);
    assert_runs(&sim, &["v1", "v1"]);
}

#[test]
fn rule_77_withheld_update_of_a_failed_run_is_never_delivered() {
    let mut sim = Simulation::with_fleet(2, Spec::selecting("[{setWeight: 100}]"));
    sim.edit(|spec| spec.max_concurrency = Some("2".into()));
    sim.observe_and_assign(&["m01", "m02"]);
    sim.agents.get_mut("m02").unwrap().never_healthy = true;
    sim.set_policies([on_label(crds::MEMBER_LABEL, "m01", freeze())]);
    sim.run_to_completion();
    assert_eq!((sim.phase(), sim.assignments["m01"].spec.intent), (Phase::RolledBack, Intent::Rollback));
}

#[test]
fn rule_77_edits_do_not_release_a_withheld_update() {
    let edits: [fn(&mut Spec); 4] = [
        |spec| spec.force_conflicts = true,
        |spec| spec.deadline_seconds = Some(45),
        |spec| spec.steps = "[{setWeight: 101}]".to_owned(),
        |spec| spec.manifests = spec.manifests.as_ref().map(|text| text.replace("shop", "other")),
    ];
    for edit in edits {
        let manifests = "[{apiVersion: v1, kind: ConfigMap, metadata: {namespace: shop, name: theme}}]";
        let mut sim = assigned(|spec| spec.manifests = Some(manifests.to_owned()));
        reconnect_under(&mut sim, Policy { namespaces: ["shop".to_owned()].into(), ..freeze() });
        sim.edit(edit);
        wait_a_day(&mut sim);
        assert!(!sim.agents["m01"].has_applied(), "{:?}", sim.spec);
    }
}

#[test]
fn rule_77_edit_does_not_restart_an_update_that_the_agent_reverted() {
    let mut sim = assigned(|spec| spec.image = Some("bad".to_owned()));
    sim.settle();
    sim.set_policies([freeze()]);
    sim.expire_agent_deadline("m01");
    sim.edit(|spec| spec.rollback = Some("{mode: Manual}".to_owned()));
    sim.settle();
    assert_runs(&sim, &["v1", "v1"]);
}

#[test]
fn rule_77_tenant_cannot_start_an_update_during_a_freeze() {
    let mut frozen = assigned(|_| ());
    for tag in ["v2", "v3", "bad"] {
        set_image(&mut frozen, tag);
    }
    frozen.set_policies([freeze()]);
    frozen.add_member("m03", "prod");
    for attempt in ["catch-up", "new payload", "undo", "recreate", "retry", "expedite"] {
        let mut sim = frozen.clone();
        match attempt {
            "new payload" | "expedite" => set_image(&mut sim, "v4"),
            "undo" => set_image(&mut sim, "v2"),
            "recreate" => {
                assert!(sim.recreate());
                set_image(&mut sim, "v4");
            }
            "retry" => drop(sim.submit_action(ActionKind::Retry)),
            _ => set_image(&mut sim, "v3"),
        }
        if attempt == "expedite" {
            sim.submit_action(ActionKind::Expedite);
        }
        wait_a_day(&mut sim);
        assert_eq!(sim.reason(), "Frozen", "{attempt}");
        assert_runs(&sim, &["v3", "v3", "v1"]);
    }
}

#[test]
fn rule_77_expedited_run_passes_if_every_active_freeze_allows_it() {
    let mut sim = assigned(|_| ());
    let strict = Policy { frozen_by: Some("dana".to_owned()), ..closed("freeze-strict", &[(0, 60)]) };
    sim.set_policies([Policy { allow_expedite: true, ..freeze() }, strict]);
    sim.submit_action(ActionKind::Expedite);
    sim.settle();
    assert_runs(&sim, &["v1", "v1"]);
    sim.run_to_completion();
    assert_runs(&sim, &["v2", "v2"]);
}

#[test]
fn rule_77_drift_repair_continues_while_a_new_revision_waits() {
    let mut sim = assigned(|_| ());
    sim.run_to_completion();
    sim.set_policies([freeze()]);
    set_image(&mut sim, "v3");
    sim.agents.get_mut("m01").unwrap().live_images = Some(images("manual"));
    sim.settle();
    assert_runs(&sim, &["v2", "v2"]);
}

#[test]
fn rule_77_alert_does_not_fail_the_gate_of_a_withheld_update() {
    let mut sim = canaries(60, "{alerts: {match: {severity: page}}}");
    sim.run_until_assigned("m1");
    sim.set_policies([freeze()]);
    sim.settle();
    sim.advance(60);
    sim.fire_alert("1", &[("alertname", "Incident"), ("severity", "page"), ("cluster", "m1")], 1);
    sim.settle();
    sim.assert_fleet("Frozen", "v1 v1 v1 v1");
}

#[test]
fn rule_77_freeze_that_has_ended_is_not_listed() {
    let mut sim = Simulation::with_fleet(2, Spec::selecting("[{setWeight: 100}]"));
    sim.set_policies([Policy { closed: closed("", &[(0, 60)]).closed, ..freeze() }]);
    sim.settle();
    assert_eq!(sim.status.policies.len(), 1);
    wait_a_day(&mut sim);
    assert_eq!(sim.status.policies, []);
}

#[test]
fn rule_77_hotfix_that_meets_a_freeze_alerts_and_is_told_every_obstacle() {
    let mut sim = Simulation::with_fleet(2, Spec::selecting("[{setWeight: 100}]"));
    sim.set_policies([freeze(), policy("prod"), on_label("env", "elsewhere", policy("unrelated"))]);
    sim.settle();
    let commands = |sim: &Simulation| -> Vec<String> {
        sim.summary().status.waiting_on.unwrap().next_steps.into_iter().filter_map(|step| step.command).collect()
    };
    let unfreeze = "kubectl clusterrollout unfreeze freeze --expedited-only";
    assert_eq!(commands(&sim), [unfreeze, "kubectl clusterrollout expedite checkout --reason REASON"]);
    assert_eq!(sim.firing_alerts(), [""; 0], "an ordinary release is meant to wait");

    sim.apply_action(ActionKind::Expedite, "v2");
    assert_eq!((sim.reason(), commands(&sim)), ("Frozen", vec![unfreeze.to_owned()]));
    assert_eq!(sim.firing_alerts(), ["RolloutHeld run=1 reason=Frozen"]);
    let message = &sim.notifications.last().unwrap().message;
    assert!(message.contains(unfreeze) && message.contains("allowExpedite: true in RolloutPolicy prod."), "{message}");

    sim.set_policies([freeze(), policy("prod")].map(|policy| Policy { allow_expedite: true, ..policy }));
    sim.run_to_completion();
    assert_runs(&sim, &["v2", "v2"]);
    assert_eq!(sim.firing_alerts(), [""; 0]);
}

#[test]
fn rule_77_queued_hotfix_is_told_the_way_past_the_window_of_the_run_ahead() {
    let mut sim = assigned(|spec| spec.queue = true);
    sim.reconcile_agent("m01");
    sim.set_policies([closed("nights", &[(0, DAY)])]);
    sim.settle();
    sim.release_image("v3");
    assert_eq!(sim.firing_alerts(), [""; 0]);
    sim.apply_action(ActionKind::Expedite, "v3");
    assert_eq!(sim.firing_alerts(), ["RolloutHeld run=1 reason=WindowClosed"]);
    assert!(sim.message().contains("allowExpedite: true in RolloutPolicy nights"), "{}", sim.message());
}

#[test]
fn rule_77_suggested_expedite_names_the_queued_revision() {
    let mut sim = assigned(|spec| spec.queue = true);
    sim.reconcile_agent("m01");
    sim.set_policies([freeze()]);
    sim.settle();
    sim.release_image("v3");
    let message = sim.replace_hashes(sim.message());
    assert!(message.contains("expedite checkout --revision v3 --reason"), "{message}");
}
