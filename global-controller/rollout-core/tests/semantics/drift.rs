//! Rule 22: drift is repaired or reported, depending on the run's phase and the spec. Also covers members contended by
//! another field manager.

mod returned_revision;

use std::collections::BTreeSet;

use crds::{ActionKind, OnDeadline, OnDrift, Phase, ReportOutcome};
use rollout_core::{MemberPhase, MemberRecord, Reachability, Run};

use crate::simulation::policies::freeze;
use crate::simulation::{Simulation, Spec, images};

const DRIFT_MESSAGE: &str = "kubectl-set has set app to shop:v9 instead of shop:v2";

/// Returns `m1` to `m3` in two waves, with unlimited concurrency, a 30s deadline and a 60s pause between the waves.
fn fixture(edit: impl FnOnce(&mut Spec)) -> Simulation {
    let spec = Spec::new(&["m1", "m2", "m3"], "[{setWeight: 60, pause: 60}]").with(|spec| {
        spec.deadline_seconds = Some(30);
        spec.max_concurrency = Some("3".to_owned());
        edit(spec);
    });
    Simulation::new(spec, &["m1", "m2", "m3"])
}

/// Returns a fleet that runs v2 with `enforce: false`.
fn unenforced() -> Simulation {
    let mut sim = fixture(|spec| spec.enforce = false);
    sim.run_to_completion();
    assert_eq!((sim.phase(), sim.reason()), (Phase::Succeeded, "done"));
    sim
}

/// Returns a fleet in which `m1` and `m2` failed on a bad image and rolled back.
fn rolled_back() -> Simulation {
    let mut sim = fixture(|spec| spec.image = Some("bad".to_owned()));
    sim.run_to_completion();
    assert_eq!((sim.phase(), sim.reason()), (Phase::RolledBack, "Quarantined"));
    sim
}

pub fn cause_drift(sim: &mut Simulation, member: &str) {
    sim.agents.get_mut(member).unwrap().live_images = Some(images("v9"));
}

fn report_only_members(sim: &Simulation) -> Vec<&str> {
    let report_only_members =
        sim.assignments.iter().filter(|(_, assignment)| assignment.spec.on_drift == OnDrift::Report);
    report_only_members.map(|(member, _)| member.as_str()).collect()
}

fn phase(sim: &Simulation, member: &str) -> MemberPhase {
    sim.state.members[member].phase
}

fn condition(sim: &Simulation, kind: &str) -> (Option<bool>, String) {
    let found = sim.condition(kind);
    (found.status, found.reason)
}

#[test]
fn rule_22_drift_is_repaired_during_and_after_a_successful_run_without_reassignment() {
    let mut sim = fixture(|_| ());
    sim.settle();
    cause_drift(&mut sim, "m1");
    sim.settle();
    assert_eq!((sim.reason(), &sim.agents["m1"].live_images), ("Pause", &Some(images("v2"))));
    let mut lines = sim.run_to_completion();
    let end = lines.iter().position(|line| line.starts_with("Normal Succeeded")).unwrap();
    assert_eq!(lines.split_off(end + 1), [""; 0]);
    cause_drift(&mut sim, "m1");
    sim.settle();
    assert_eq!(sim.agents["m1"].live_images, Some(images("v2")));
    assert_eq!(report_only_members(&sim), [""; 0]);
}

#[test]
fn rule_22_without_enforce_drift_is_repaired_until_success_then_reported() {
    let mut sim = fixture(|spec| spec.enforce = false);
    sim.settle();
    cause_drift(&mut sim, "m1");
    sim.settle();
    assert_eq!((sim.reason(), &sim.agents["m1"].live_images), ("Pause", &Some(images("v2"))));
    sim.run_to_completion();
    assert_eq!(report_only_members(&sim), ["m1", "m2", "m3"]);
    assert_eq!((sim.phase(), sim.summary().status.counts.healthy), (Phase::Succeeded, 3));

    cause_drift(&mut sim, "m2");
    sim.send_report_with_message("m2", ReportOutcome::Drifted, DRIFT_MESSAGE);
    assert_eq!(
        sim.decide()[0],
        format!("Warning MemberDrifted: Drift detected on cluster m2 and not repaired: {DRIFT_MESSAGE}")
    );
    assert_eq!(sim.state_of("m2"), format!("Drifted: {DRIFT_MESSAGE}"));
    let counts = sim.summary().status.counts;
    assert_eq!((counts.healthy, counts.updating, counts.failed), (2, 1, 0));
    assert_eq!((sim.phase(), sim.reason()), (Phase::Succeeded, "Drifted"));
    assert_eq!(condition(&sim, "Ready"), (Some(false), "Drifted".to_owned()));
    assert_eq!(condition(&sim, "Degraded"), (Some(true), "MembersDrifted".to_owned()));
    // The drift is never repaired, however long it lasts.
    sim.advance(100_000);
    assert_eq!(sim.run_to_completion(), [""; 0]);
    assert_eq!(sim.agents["m2"].live_images, Some(images("v9")));

    sim.agents.get_mut("m2").unwrap().live_images = Some(images("v2"));
    sim.run_to_completion();
    assert_eq!((sim.state_of("m2"), sim.summary().status.counts.healthy), (String::new(), 3));
    assert_eq!(condition(&sim, "Degraded"), (Some(false), "NotDegraded".to_owned()));
}

#[test]
fn rule_22_changed_enforce_updates_assignments_without_a_new_attempt() {
    let mut sim = unenforced();
    cause_drift(&mut sim, "m2");
    sim.settle();
    let before = sim.state.members["m1"].clone();
    sim.edit(|spec| spec.enforce = true);
    assert_eq!(sim.decide_commands().len(), 3);
    assert_eq!(report_only_members(&sim), [""; 0]);
    // The reissued assignments start no deadline that would roll a member back.
    assert!(sim.assignments.values().all(|assignment| assignment.spec.on_deadline == OnDeadline::Hold));
    let after = &sim.state.members["m1"];
    assert_eq!(
        (after.phase, &after.restore_point, after.assigned_at),
        (before.phase, &before.restore_point, before.assigned_at)
    );
    sim.run_to_completion();
    assert_eq!((&sim.agents["m2"].live_images, sim.summary().status.counts.healthy), (&Some(images("v2")), 3));
    assert_eq!(sim.decide_commands(), [""; 0]);
    sim.edit(|spec| spec.enforce = false);
    assert_eq!(sim.decide_commands().len(), 3);
    assert_eq!(sim.decide_commands(), [""; 0]);
}

#[test]
fn rule_22_report_on_earlier_fence_is_ignored_after_reassignment() {
    let mut sim = unenforced();
    cause_drift(&mut sim, "m2");
    sim.settle();
    sim.edit(|spec| spec.enforce = true);
    sim.decide_commands();
    // The report refers to the previous assignment.
    assert_eq!(
        (sim.state_of("m2"), sim.decide_commands()),
        ("Unhealthy: Assignment sent, no report yet".to_owned(), vec![])
    );
    sim.send_report_with_message("m2", ReportOutcome::Contended, "argocd");
    assert!(sim.decide().iter().all(|line| !line.contains("MemberContended")), "the drift was already reported");
    assert_eq!(sim.state_of("m2"), "Contended: argocd");
}

#[test]
fn rule_22_drift_after_rollback_is_only_reported() {
    let mut sim = rolled_back();
    assert_eq!(report_only_members(&sim), ["m1", "m2"]);
    let before = sim.summary().status;
    cause_drift(&mut sim, "m1");
    sim.send_report_with_message("m1", ReportOutcome::Drifted, "argocd has set app to shop:v9 instead of shop:v1");
    let expected = "Warning MemberDrifted: Drift detected on cluster m1 and not repaired: argocd has set app to shop:v9 instead of shop:v1";
    assert_eq!(sim.decide(), [expected]);
    assert_eq!(sim.state_of("m1"), "Drifted: argocd has set app to shop:v9 instead of shop:v1");
    assert!(sim.state_of("m2").starts_with("RolledBack: "));
    sim.advance(100_000);
    assert_eq!(sim.run_to_completion(), [""; 0]);
    let after = sim.summary().status;
    assert_eq!((after.phase, after.counts, after.waiting_on), (before.phase, before.counts, before.waiting_on));
    assert!(matches!(phase(&sim, "m1"), MemberPhase::RolledBack { .. }));
    assert_eq!(sim.agents["m1"].live_images, Some(images("v9")));
    // The next run uses the drifted images as the previous state.
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    sim.decide();
    sim.reconcile_agents();
    let assignments = sim.decide_commands();
    assert_eq!(assignments[0], "Apply m1: run 2 v3 over v9, previous v9");
    assert_eq!(report_only_members(&sim), [""; 0]);
    sim.run_to_completion();
    assert_eq!((sim.phase(), sim.state_of("m1")), (Phase::Succeeded, String::new()));
}

#[test]
fn rule_22_drift_is_repaired_until_a_deferred_rollback_completes() {
    let mut sim = fixture(|spec| spec.image = Some("bad".to_owned()));
    sim.settle();
    sim.set_unreachable("m2");
    sim.run_to_completion();
    assert_eq!((sim.phase(), phase(&sim, "m2")), (Phase::Failed, MemberPhase::Deferred));
    assert_eq!(report_only_members(&sim), ["m1"]);
    sim.set_reachability("m2", Reachability::Reachable);
    let lines = sim.settle();
    assert_eq!(
        lines[..2],
        ["Rollback m2: run 1 v1, previous v1, drift reported", "Warning RolledBack: Run 1 rolled back"]
    );
    assert!(matches!(phase(&sim, "m2"), MemberPhase::RolledBack { .. }));
    assert_eq!(sim.agents["m2"].live_images, Some(images("v1")));
}

#[test]
fn rule_22_individually_failed_member_follows_the_drift_policy_of_the_others() {
    let mut sim = fixture(|spec| spec.max_failures = Some("1".to_owned()));
    sim.agents.get_mut("m2").unwrap().never_healthy = true;
    sim.run_to_completion();
    assert_eq!((sim.phase(), report_only_members(&sim)), (Phase::Succeeded, vec![]));
    sim.edit(|spec| spec.enforce = false);
    sim.run_to_completion();
    assert_eq!(report_only_members(&sim), ["m1", "m2", "m3"]);
    assert_eq!(sim.summary().status.counts.failed, 1);
}

#[test]
fn rule_22_no_drift_is_repaired_after_a_failed_run_and_the_next_run_observes_it() {
    let mut sim = fixture(|_| ());
    sim.run_to_completion();
    sim.edit(|spec| spec.image = Some("bad".to_owned()));
    sim.run_to_completion();
    assert_eq!(sim.phase(), Phase::RolledBack);
    // m3 was not part of this run, so its assignment is from the previous one.
    assert_eq!(sim.assignments["m3"].spec.rollout.run, 1);
    assert_eq!(report_only_members(&sim), ["m1", "m2", "m3"]);
    let before = sim.state.members["m3"].clone();
    cause_drift(&mut sim, "m3");
    sim.settle();
    assert!(sim.state_of("m3").starts_with("Drifted: "));
    assert_eq!(sim.summary().status.healthy_summary, "0/3 (2 healthy at v2)");
    assert_eq!(sim.state.members["m3"], MemberRecord { drifted: true, phase: phase(&sim, "m3"), ..before });
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    sim.settle();
    assert_eq!((sim.reason(), report_only_members(&sim)), ("Pause", vec!["m3"]));
    sim.advance(60);
    sim.decide();
    sim.reconcile_agents();
    assert_eq!(sim.decide_commands(), ["Apply m3: run 3 v3 over v9, previous v9"]);
    sim.run_to_completion();
    assert_eq!((sim.phase(), report_only_members(&sim)), (Phase::Succeeded, vec![]));
}

#[test]
fn rule_22_rollback_repairs_drift_even_if_it_was_only_reported_before() {
    let mut sim = unenforced();
    assert_eq!(report_only_members(&sim), ["m1", "m2", "m3"]);
    sim.submit_action(ActionKind::Rollback);
    // The first decision applies the action, and the second assigns the rollbacks.
    sim.decide();
    sim.decide();
    assert_eq!((sim.phase(), report_only_members(&sim)), (Phase::RollingBack, vec![]));
    sim.run_to_completion();
    assert_eq!((sim.phase(), report_only_members(&sim)), (Phase::RolledBack, vec!["m1", "m2", "m3"]));
}

#[test]
fn rule_22_drift_is_only_reported_after_rollback_even_with_invalid_spec() {
    let mut sim = fixture(|spec| spec.image = Some("bad".to_owned()));
    sim.settle();
    sim.edit(|spec| spec.steps = "[{setWeight: 101}]".to_owned());
    sim.run_to_completion();
    assert_eq!((sim.phase(), report_only_members(&sim)), (Phase::RolledBack, vec!["m1", "m2"]));
}

#[test]
fn rule_22_reassignment_of_unhealthy_member_after_success_has_no_deadline() {
    let mut sim = fixture(|_| ());
    sim.run_to_completion();
    sim.send_report_with_message("m1", ReportOutcome::Progressing, "1 of 2 pods");
    sim.decide();
    sim.edit(|spec| spec.enforce = false);
    assert_eq!(sim.decide_commands().len(), 3);
    let assignment = &sim.assignments["m1"].spec;
    assert_eq!((assignment.on_drift, assignment.on_deadline), (OnDrift::Report, OnDeadline::Hold));
}

#[test]
fn rule_22_drift_policy_change_is_batched_over_several_decisions() {
    let spec = Spec::selecting("[{setWeight: 100}]").with(|spec| spec.max_concurrency = Some("'100%'".to_owned()));
    let mut sim = Simulation::with_fleet(65, spec);
    sim.run_to_completion();
    sim.edit(|spec| spec.enforce = false);
    let assignments: Vec<usize> = (0..4).map(|_| sim.decide_commands().len()).collect();
    assert_eq!(assignments, [30, 30, 5, 0]);
    assert!(sim.decider_is_incremental(), "otherwise every decision and report would scan the whole fleet");
    let reassigned: BTreeSet<_> = report_only_members(&sim).into_iter().collect();
    assert_eq!(reassigned.len(), 65);
}

#[test]
fn rule_22_contended_member_fails_immediately_and_is_assigned_a_rollback() {
    let mut sim = fixture(|_| ());
    sim.observe_and_assign(&["m1", "m2"]);
    sim.reconcile_agent("m2");
    let message =
        "argocd has set other images 3 times within 60 minutes, the last time app to shop:v1 instead of shop:v2";
    sim.send_report_with_message("m1", ReportOutcome::Contended, message);
    assert_eq!(
        sim.decide(),
        [
            format!(
                "Warning MemberContended: Drift repair stopped on cluster m1 because another field manager keeps changing the workload: {message}"
            ),
            format!(
                "Warning FailedMember: Cluster m1 did not become healthy because another field manager keeps changing the workload (Contended: {message}). Rolling it back to its previous state."
            ),
            "Rollback m1: run 1 v1, previous v1".to_owned(),
            format!(
                "Warning RollbackStarted: Run 1 failed: cluster m1 did not become healthy because another field manager keeps changing the workload ({message}). All updated clusters are being rolled back. Revision v2 is quarantined."
            ),
            "Rollback m2: run 1 v1, previous v1".to_owned(),
        ]
    );
    sim.run_to_completion();
    assert_eq!((sim.phase(), sim.summary().status.counts.failed), (Phase::RolledBack, 1));
    assert_eq!(sim.agents["m1"].live_images, Some(images("v1")));
}

#[test]
fn rule_22_contended_rollback_is_incomplete() {
    let mut sim = fixture(|spec| spec.image = Some("bad".to_owned()));
    sim.settle();
    sim.advance(30);
    sim.decide();
    sim.reconcile_agent("m2");
    sim.send_report_with_message("m1", ReportOutcome::Contended, "argocd");
    sim.decide();
    assert_eq!((sim.phase(), sim.state_of("m1")), (Phase::RollingBack, "RollingBack: Contended: argocd".to_owned()));
    sim.advance(30);
    sim.decide();
    assert_eq!((sim.phase(), sim.reason()), (Phase::Failed, "RollbackIncomplete"));
    assert_eq!(sim.state_of("m1"), "Failed: Contended: argocd");
}

#[test]
fn rule_22_healthy_member_fails_after_one_minute_of_contention() {
    let mut sim = fixture(|_| ());
    sim.settle();
    sim.send_report_with_message("m1", ReportOutcome::Contended, "argocd");
    assert_eq!(
        sim.decide(),
        [
            "Warning MemberContended: Drift repair stopped on cluster m1 because another field manager keeps changing the workload: argocd"
        ]
    );
    assert_eq!((sim.reason(), sim.state_of("m1")), ("MemberUnhealthy", "Contended: argocd".to_owned()));
    sim.advance(59);
    assert_eq!(sim.decide_commands(), [""; 0]);
    sim.advance(1);
    assert_eq!(sim.decide_commands(), ["Rollback m1: run 1 v1, previous v1", "Rollback m2: run 1 v1, previous v1"]);
}

#[test]
fn rule_22_contention_resets_min_ready_seconds() {
    let mut sim = fixture(|spec| {
        spec.min_ready_seconds = Some(10);
        spec.rollback = Some("{mode: Manual}".to_owned());
    });
    sim.observe_and_assign(&["m1", "m2"]);
    sim.reconcile_agents();
    sim.decide();
    assert!(sim.state.members["m1"].ready_since.is_some());
    sim.send_report("m1", ReportOutcome::Contended);
    sim.decide();
    assert_eq!(sim.state.members["m1"].ready_since, None);
    assert!(matches!(phase(&sim, "m1"), MemberPhase::Applying { .. }));
}

#[test]
fn rule_22_and_32_contended_member_holds_the_run_until_retry_in_manual_mode() {
    let mut sim = fixture(|spec| spec.rollback = Some("{mode: Manual}".to_owned()));
    sim.observe_and_assign(&["m1", "m2"]);
    sim.reconcile_agent("m2");
    sim.send_report_with_message("m1", ReportOutcome::Contended, "argocd");
    sim.decide();
    assert_eq!((sim.phase(), sim.reason()), (Phase::Holding, "ProgressDeadlineExceeded"));
    assert!(
        sim.message().contains("Another field manager keeps changing the workload on cluster m1: Contended: argocd."),
        "{}",
        sim.message()
    );
    sim.submit_action(ActionKind::Retry);
    assert_eq!(sim.decide_commands(), ["Apply m1: run 1 v2 over v1, previous v1"]);
    sim.run_to_completion();
    assert_eq!(sim.phase(), Phase::Succeeded);
}

/// Returns a fleet that has succeeded with v2, and whose `m1` has since reported this outcome for the image v9.
fn drifted_after_success(outcome: ReportOutcome, edit: impl FnOnce(&mut Spec)) -> Simulation {
    let mut sim = fixture(edit);
    sim.run_to_completion();
    sim.reconcile_agents();
    cause_drift(&mut sim, "m1");
    sim.send_report_with_message("m1", outcome, DRIFT_MESSAGE);
    sim.decide();
    sim
}

#[test]
fn rule_22_unrepaired_drift_after_success_alerts_until_a_retry_restores_the_revision() {
    for (outcome, enforce) in [(ReportOutcome::Contended, true), (ReportOutcome::Drifted, false)] {
        let mut sim = drifted_after_success(outcome, |spec| spec.enforce = enforce);
        sim.advance(100_000);
        assert_eq!(sim.decide(), [""; 0]);
        let status = sim.summary().status;
        assert_eq!((status.phase_summary(), sim.reason()), (Some("Succeeded (drifted)"), "Drifted"));
        assert!(sim.message().contains("cluster m1") && sim.message().contains("kubectl-set"), "{}", sim.message());
        let command = status.waiting_on.unwrap().next_steps[0].command.clone();
        assert_eq!(
            command.as_deref(),
            Some("kubectl clusterrollout retry checkout --revision 2821cde --reason REASON")
        );
        assert_eq!(sim.firing_alerts(), ["RolloutHeld run=1 reason=Drifted"]);
        assert_eq!(condition(&sim, "Degraded"), (Some(true), "MembersDrifted".to_owned()));

        sim.submit_action(ActionKind::Retry);
        assert_eq!(sim.decide_commands(), ["Apply m1: run 1 v2 over v1, previous v1"]);
        assert_eq!((sim.decide_commands(), sim.reason()), (vec![], "MemberHealth"));
        sim.run_to_completion();
        assert_eq!((sim.reason(), &sim.agents["m1"].live_images), ("done", &Some(images("v2"))));
        assert_eq!((sim.firing_alerts().len(), sim.summary().status.run), (0, 1));
        assert_eq!(report_only_members(&sim).len(), if enforce { 0 } else { 3 });
        assert!(!sim.summary().status.available_actions.contains(&ActionKind::Retry));
    }
}

#[test]
fn rule_22_workload_that_is_deleted_after_success_alerts_until_it_exists_again() {
    let mut sim = fixture(|_| ());
    sim.run_to_completion();
    sim.agents.get_mut("m1").unwrap().live_images = None;
    sim.send_report("m1", ReportOutcome::WorkloadMissing);
    sim.decide();
    assert_eq!((sim.summary().status.phase_summary(), sim.reason()), (Some("Succeeded (drifted)"), "WorkloadMissing"));
    assert_eq!(sim.firing_alerts(), ["RolloutHeld run=1 reason=WorkloadMissing"]);

    sim.agents.get_mut("m1").unwrap().live_images = Some(images("v2"));
    sim.run_to_completion();
    assert_eq!((sim.reason(), sim.firing_alerts().len()), ("done", 0));
}

#[test]
fn rule_22_refused_repair_is_not_a_plain_success() {
    let sim = drifted_after_success(ReportOutcome::Rejected, |_| ());
    assert_eq!((sim.summary().status.phase_summary(), sim.reason()), (Some("Succeeded (drifted)"), "Rejected"));
}

#[test]
fn rule_22_drift_is_shown_beside_a_deferred_cluster_and_repaired_despite_a_freeze_and_a_cordon() {
    let mut sim = unenforced();
    sim.edit(|spec| spec.selector = Some("{matchLabels: {env: prod}}".to_owned()));
    sim.add_member("m4", "prod");
    sim.cordon("m4", true);
    sim.settle();
    assert_eq!(sim.reason(), "Deferred");
    cause_drift(&mut sim, "m1");
    sim.cordon("m1", true);
    sim.set_policies([freeze()]);
    sim.settle();
    assert_eq!(sim.reason(), "Drifted");
    sim.submit_action(ActionKind::Retry);
    sim.settle();
    assert_eq!((sim.reason(), &sim.agents["m1"].live_images), ("Deferred", &Some(images("v2"))));
}

#[test]
fn rule_22_retry_without_enforce_repairs_only_until_the_revision_is_applied() {
    let mut sim = drifted_after_success(ReportOutcome::Drifted, |spec| spec.enforce = false);
    sim.submit_action(ActionKind::Retry);
    sim.decide();
    sim.send_report_with_message("m1", ReportOutcome::Rejected, "denied by a webhook");
    sim.decide();
    assert_eq!((sim.reason(), report_only_members(&sim)), ("Rejected", vec!["m2", "m3"]));
    sim.agents.get_mut("m1").unwrap().never_healthy = true;
    sim.settle();
    assert_eq!((&sim.agents["m1"].live_images, report_only_members(&sim).len()), (&Some(images("v2")), 3));
}

#[test]
fn rule_22_and_64_retry_restores_drifted_manifests_without_their_hooks() {
    let manifests = "[{apiVersion: v1, kind: ConfigMap, metadata: {namespace: shop, name: settings}}]";
    let spec = Spec::new(&["m1"], "[{setWeight: 100}]").with(|spec| spec.manifests = Some(manifests.to_owned()));
    let mut sim = Simulation::new(spec, &["m1"]);
    sim.run_to_completion();
    sim.send_report_with_message("m1", ReportOutcome::Contended, "helm");
    sim.decide();
    let before = sim.assignments["m1"].spec.clone();
    sim.submit_action(ActionKind::Retry);
    sim.decide();
    let after = &sim.assignments["m1"].spec;
    assert!(after.fence > before.fence && after.manifests.is_some());
    assert_eq!(after.manifests, before.manifests);
}

#[test]
fn rule_22_and_35_drifted_members_do_not_block_catch_up() {
    let mut sim = unenforced();
    for member in ["m1", "m2", "m3"] {
        cause_drift(&mut sim, member);
    }
    sim.edit(|spec| {
        spec.selector = Some("{matchLabels: {env: prod}}".to_owned());
        spec.max_concurrency = Some("1".to_owned());
    });
    sim.settle();
    sim.add_member("m4", "prod");
    sim.run_to_completion();
    assert_eq!((sim.reason(), &sim.agents["m4"].live_images), ("Drifted", &Some(images("v2"))));
    assert_eq!((report_only_members(&sim).len(), sim.summary().status.counts.updating), (4, 3));
}

#[test]
fn rule_22_unreachable_state_overrides_the_last_report() {
    let mut sim = unenforced();
    cause_drift(&mut sim, "m1");
    sim.settle();
    sim.set_unreachable("m1");
    assert_eq!(sim.state_of("m1"), "Deferred: Agent unreachable; update deferred until it reconnects");
    assert_eq!(sim.reason(), "Drifted", "an outage repairs nothing");
}

#[test]
fn rule_22_and_42_adoption_infers_completion_from_drift_reporting_assignments() {
    for setup in [unenforced, rolled_back] {
        let mut sim = setup();
        cause_drift(&mut sim, "m1");
        sim.settle();
        let before = sim.summary().status;
        sim.lose_and_adopt();
        // Longer than any deadline. The member neither fails nor rolls back.
        sim.advance(100_000);
        sim.run_to_completion();
        let after = sim.summary().status;
        assert_eq!((after.phase, after.counts), (before.phase, before.counts));
        assert!(sim.state_of("m1").starts_with("Drifted: "), "{}", sim.state_of("m1"));
        assert_eq!(sim.agents["m1"].live_images, Some(images("v9")));
        sim.edit(|spec| (spec.image, spec.enforce) = (Some("v3".to_owned()), true));
        sim.run_to_completion();
        assert_eq!((sim.phase(), report_only_members(&sim)), (Phase::Succeeded, vec![]));
    }
}

#[test]
fn rule_22_records_without_on_drift_default_to_repair() {
    let sim = unenforced();
    let mut run = serde_json::to_value(sim.state.run().unwrap()).unwrap();
    let mut record = serde_json::to_value(&sim.state.members["m1"]).unwrap();
    assert_eq!((&run["onDrift"], &record["policy"]["onDrift"]), (&"Report".into(), &"Report".into()));
    run.as_object_mut().unwrap().remove("onDrift");
    record["policy"].as_object_mut().unwrap().remove("onDrift");
    let (run, record): (Run, MemberRecord) =
        (serde_json::from_value(run).unwrap(), serde_json::from_value(record).unwrap());
    assert_eq!((run.on_drift, record.policy.on_drift), (OnDrift::Repair, OnDrift::Repair));
}

const GITOPS_MESSAGE: &str = "Deployment checkout is managed by Flux Kustomization apps/shop; set spec.ignore";

#[test]
fn rule_22_gitops_managed_workload_holds_the_run_before_any_update() {
    let mut sim = fixture(|_| ());
    sim.decide();
    for member in ["m1", "m2"] {
        sim.send_report_with_message(member, ReportOutcome::ManagedByGitOps, GITOPS_MESSAGE);
    }
    assert_eq!(sim.decide_commands(), [""; 0]);
    assert_eq!((sim.phase(), sim.reason()), (Phase::Holding, "ManagedByGitOps"));
    assert!(sim.summary().status.waiting_on.unwrap().message_with_steps().contains(GITOPS_MESSAGE));
    // The hold has no timeout.
    sim.advance(86_400);
    assert_eq!((sim.decide_commands(), sim.reason()), (vec![], "ManagedByGitOps"));
    sim.run_to_completion();
    assert_eq!((sim.phase(), sim.summary().status.counts.failed), (Phase::Succeeded, 0));
}

#[test]
fn rule_22_member_reverted_by_gitops_does_not_fail_and_gets_a_full_deadline_later() {
    let mut sim = fixture(|_| ());
    sim.observe_and_assign(&["m1", "m2"]);
    sim.reconcile_agent("m2");
    sim.advance(20);
    sim.send_report_with_message("m1", ReportOutcome::ManagedByGitOps, GITOPS_MESSAGE);
    sim.decide();
    assert_eq!((sim.phase(), sim.reason()), (Phase::Holding, "ManagedByGitOps"));
    assert_eq!(sim.state_of("m1"), format!("ManagedByGitOps: {GITOPS_MESSAGE}"));
    sim.advance(600);
    assert_eq!((sim.decide_commands(), sim.reason()), (vec![], "ManagedByGitOps"));
    sim.send_report_with_message("m1", ReportOutcome::Progressing, "1 of 2 pods");
    sim.decide();
    sim.advance(20);
    sim.decide();
    assert_eq!((sim.phase(), sim.summary().status.counts.failed), (Phase::Progressing, 0));
    sim.run_to_completion();
    assert_eq!(sim.phase(), Phase::Succeeded);
}

#[test]
fn rule_22_retry_reassigns_member_reverted_by_gitops() {
    let mut sim = fixture(|_| ());
    sim.observe_and_assign(&["m1", "m2"]);
    sim.send_report_with_message("m1", ReportOutcome::ManagedByGitOps, GITOPS_MESSAGE);
    sim.decide();
    let message = sim.summary().status.waiting_on.unwrap().message_with_steps();
    assert!(message.contains("kubectl clusterrollout retry checkout --revision 2821cde --reason REASON"), "{message}");
    let fence = sim.assignments["m1"].spec.fence;
    sim.submit_action(ActionKind::Retry);
    sim.decide();
    assert!(sim.assignments["m1"].spec.fence > fence, "m1 gets a new assignment");
    sim.run_to_completion();
    assert_eq!((sim.phase(), sim.summary().status.counts.failed), (Phase::Succeeded, 0));
}
