//! Rules 30 and 34: how a rollback ends when some members do not complete it, or when the rollout is deleted during it.

use crds::{Phase, ReportOutcome};
use rollout_core::Reachability;

use crate::rollback::two_of_three_failed;
use crate::simulation::{Simulation, Spec, images, millis, secs};

#[test]
fn rule_30_incomplete_rollback_fails_names_the_members_and_keeps_their_previous_states() {
    let mut sim = two_of_three_failed();
    sim.decide();
    for member in ["m01", "m03"] {
        sim.reconcile_agent(member);
    }
    sim.send_report_with_message("m02", ReportOutcome::Progressing, "0 of 2 pods");
    sim.decide();
    assert_eq!((sim.reason(), sim.wake_at), ("Rollback", Some(sim.now + secs(30))));
    sim.now += millis(29_999);
    assert_eq!(sim.decide(), [""; 0]);
    sim.now += millis(1);
    assert_eq!(
        sim.decide(),
        ["Warning RollbackIncomplete: Rollback of run 1 incomplete on cluster m02; 2 rolled back"]
    );
    let reported =
        ["Rollback m01: run 1 v1, previous v1, drift reported", "Rollback m03: run 1 v0, previous v0, drift reported"];
    assert_eq!(sim.decide(), reported, "the event is emitted once, and m02 keeps retrying");
    assert_eq!((sim.phase(), sim.reason()), (Phase::Failed, "RollbackIncomplete"));
    assert!(
        sim.message()
            .starts_with("Rollback incomplete on cluster m02: 0 of 2 pods. Revision 97b872f (app=shop:bad) may")
    );
    assert_eq!(sim.state_of("m02"), "Failed: Progressing: 0 of 2 pods");
    let complete = sim.summary().conditions.pop().unwrap();
    assert_eq!((complete.status, complete.reason.as_str()), (Some(false), "RollbackIncomplete"));
    sim.set_reachability("m04", Reachability::Reachable);
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    let commands = sim.decide_commands();
    assert!(commands.contains(&"Observe m02: run 2 v3, previous v1-hotfix".to_owned()), "{commands:?}");
    sim.run_to_completion();
    assert_eq!(sim.phase(), Phase::Succeeded);
}

#[test]
fn rule_30_late_rollback_is_recorded() {
    let mut sim = two_of_three_failed();
    sim.decide();
    sim.send_reports(&["m01", "m03"], ReportOutcome::Healthy);
    sim.advance(30);
    sim.decide();
    sim.reconcile_agent("m02");
    sim.decide();
    assert_eq!((sim.phase(), sim.reason()), (Phase::RolledBack, "Quarantined"));
    assert_eq!(sim.summary().status.counts.rolled_back, 3);
}

#[test]
fn rule_30_member_unhealthy_before_the_run_need_not_be_healthy_after_rollback() {
    let mut sim = two_of_three_failed();
    for name in ["m01", "m02", "m03"] {
        let record = sim.state.members.get_mut(name).unwrap();
        record.restore_point.as_mut().unwrap().state.healthy = false;
    }
    for name in sim.assignments.clone().keys() {
        let assignment = sim.assignments.get_mut(name).unwrap();
        assignment.spec.previous.as_mut().into_iter().for_each(|previous| previous.healthy = false);
    }
    sim.decide();
    sim.send_reports(&["m01", "m02", "m03"], ReportOutcome::Progressing);
    for name in ["m01", "m02"] {
        sim.reports.get_mut(name).unwrap().workload.as_mut().unwrap().outdated_pods = true;
    }
    sim.decide();
    assert_eq!(sim.summary().status.counts.rolled_back, 2, "pods of the rejected revision still serve on m01");
    sim.send_report("m01", ReportOutcome::Progressing);
    sim.decide();
    assert_eq!(sim.phase(), Phase::RolledBack);
}

#[test]
fn rule_30_serving_pods_of_a_superseded_revision_are_not_rolled_back() {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 50, pause: 60}]");
    sim.agents.get_mut("m1").unwrap().live_images = Some(images("bad-before"));
    sim.agents.get_mut("m1").unwrap().healthy = false;
    sim.settle();
    assert_eq!(sim.phase(), Phase::Verifying);
    sim.edit(|spec| spec.image = Some("bad".to_owned()));
    sim.settle();
    sim.submit_action(crds::ActionKind::Abort);
    sim.decide();
    for (outdated_pods, phase) in [(true, Phase::RollingBack), (false, Phase::RolledBack)] {
        sim.send_report("m1", ReportOutcome::Progressing);
        sim.reports.get_mut("m1").unwrap().workload.as_mut().unwrap().outdated_pods = outdated_pods;
        sim.decide();
        assert_eq!(sim.phase(), phase);
    }
}

#[test]
fn rule_30_report_with_other_images_does_not_complete_the_rollback() {
    let mut sim = two_of_three_failed();
    sim.decide();
    sim.reconcile_agents();
    let report = sim.reports.get_mut("m02").unwrap();
    report.workload.as_mut().unwrap().images = images("bad").into();
    sim.decide();
    assert_eq!(sim.phase(), Phase::RollingBack);
}

#[test]
fn rule_30_rollback_of_unreachable_member_is_deferred_until_it_reconnects() {
    let mut sim = two_of_three_failed();
    sim.set_unreachable("m01");
    assert_eq!(sim.decide_commands().len(), 3, "the assignment is stored for later delivery");
    for member in ["m02", "m03"] {
        sim.reconcile_agent(member);
    }
    assert_eq!(
        sim.decide(),
        ["Warning RollbackIncomplete: Rollback of run 1 incomplete on cluster m01; 2 rolled back"]
    );
    sim.decide();
    assert_eq!(sim.phase(), Phase::Failed);
    assert_eq!(sim.state_of("m01"), "Unreachable: Agent unreachable; rollback deferred until it reconnects");
    assert_eq!((sim.summary().status.counts.rolling_back, sim.summary().status.counts.rolled_back), (1, 2));
    sim.advance(86_400);
    assert_eq!(sim.decide(), [""; 0]);
    sim.set_reachability("m01", Reachability::Reachable);
    sim.settle();
    assert_eq!(sim.agents["m01"].live_images, Some(images("v1")));
    assert_eq!(sim.summary().status.counts.rolled_back, 3);
}

#[test]
fn rule_30_member_unreachable_during_rollback_gets_a_full_deadline_on_reconnect() {
    let mut sim = two_of_three_failed();
    sim.decide();
    sim.set_unreachable("m01");
    sim.decide();
    sim.reconcile_agent("m02");
    sim.advance(25);
    sim.set_reachability("m01", Reachability::Reachable);
    sim.decide();
    sim.reconcile_agent("m03");
    sim.advance(29);
    sim.decide();
    assert_eq!(sim.phase(), Phase::RollingBack);
    sim.reconcile_agent("m01");
    sim.decide();
    assert_eq!(sim.phase(), Phase::RolledBack);
}

#[test]
fn rule_30_member_with_deferred_rollback_keeps_its_target_when_the_next_run_fails() {
    let mut sim = two_of_three_failed();
    sim.set_unreachable("m01");
    sim.decide();
    sim.set_reachability("m04", Reachability::Reachable);
    sim.settle();
    assert_eq!(sim.phase(), Phase::Failed);
    sim.edit(|spec| spec.image = Some("bad-again".to_owned()));
    sim.set_reachability("m01", Reachability::Reachable);
    sim.reports.remove("m01");
    assert_eq!(sim.decide_commands()[0], "Observe m02: run 2 bad-again", "m01 rolls back first");
    sim.reconcile_agent("m01");
    assert_eq!(sim.decide_commands()[0], "Observe m01: run 2 bad-again");
    sim.run_to_completion();
    assert_eq!(sim.phase(), Phase::RolledBack);
    assert_eq!(sim.agents["m01"].live_images, Some(images("v1")));
}

#[test]
fn rule_38_new_leader_does_not_end_a_rollback_while_reachability_is_unknown() {
    let mut sim = two_of_three_failed();
    sim.decide();
    sim.reconcile_agents();
    sim.reports.remove("m03");
    sim.set_reachability("m03", Reachability::Unknown);
    sim.advance(3600);
    sim.decide();
    assert_eq!(sim.phase(), Phase::RollingBack);
    sim.set_reachability("m03", Reachability::Unreachable);
    sim.decide();
    assert_eq!(sim.phase(), Phase::Failed);
}

#[test]
fn rule_34_deletion_during_a_rollback_finishes_the_rollback_first() {
    let mut sim = two_of_three_failed();
    sim.decide();
    sim.deleted = true;
    assert_eq!(
        sim.decide(),
        ["Normal Deleting: Rollout deleted while run 1 is rolling back. The rollback finishes first."]
    );
    assert_eq!(sim.reason(), "Rollback");
    for member in ["m01", "m02"] {
        sim.reconcile_agent(member);
    }
    assert_eq!(sim.decide(), [""; 0]);
    sim.advance(30);
    assert_eq!(
        sim.decide(),
        ["Warning RollbackIncomplete: Rollback of run 1 incomplete on cluster m03; 2 rolled back"],
        "the wait is bounded by the deadlines"
    );
    let assignments = sim.decide_commands();
    let (withdrawals, others): (Vec<String>, Vec<String>) =
        assignments.into_iter().partition(|line| line.starts_with("Withdraw "));
    assert_eq!(withdrawals.len(), 4, "{withdrawals:?}");
    assert_eq!(others, ["Retain m03: previous v0"], "only m03 has not rolled back");
    assert_eq!(sim.decide_commands(), ["RetainRejections", "ReleaseFinalizer"]);
}

#[test]
fn rule_48_run_is_not_on_hold_just_before_an_automatic_rollback() {
    let sim = two_of_three_failed();
    assert_eq!((sim.phase(), sim.reason()), (Phase::Progressing, "Decision"));
}

/// An Argo CD Application whose previous revision does not resolve keeps the pods of the rejected one.
#[test]
fn rule_30_rollback_that_leaves_the_rejected_revision_running_waits_for_the_accepted_one() {
    let manifests = |tag: &str| {
        let metadata = format!("{{namespace: shop, name: checkout, labels: {{v: {tag}}}}}");
        Some(format!("[{{apiVersion: apps/v1, kind: Deployment, metadata: {metadata}}}]"))
    };
    let spec = Spec::selecting("[{setWeight: 50, pause: 60}]").with(|spec| spec.manifests = manifests("v2"));
    let mut sim = Simulation::with_fleet(1, spec);
    sim.run_to_completion();
    sim.add_member("joined", "prod");
    sim.agents.get_mut("joined").unwrap().never_healthy = true;
    sim.edit(|spec| spec.manifests = manifests("v3"));
    sim.settle();
    sim.agents.get_mut("joined").unwrap().never_healthy = false;
    sim.submit_action(crds::ActionKind::Abort);
    sim.decide();
    sim.reconcile_agent("joined");
    let retained =
        crds::RetainedObjects { message: "Application argocd/shop".to_owned(), runs_rejected_revision: true };
    sim.reports.get_mut("joined").unwrap().workload.as_mut().unwrap().retained = Some(retained.into());
    for _observe_and_apply in 0..2 {
        sim.decide();
        assert_eq!(sim.phase(), crds::Phase::RollingBack);
        sim.reconcile_agent("joined");
    }
    sim.run_to_completion();
    assert_eq!((sim.phase(), &sim.agents["joined"].objects), (crds::Phase::RolledBack, &sim.agents["m01"].objects));
}
