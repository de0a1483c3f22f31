//! The messages that explain why a rollout is waiting, rolling back or finished, with errors from real API servers.
//!
//! Each message names the member, the cause and the remedy, and remains available a day later.

use crds::{ActionKind, ReportOutcome};
use rollout_core::AlertKind;

use crate::simulation::{Simulation, secs};

const QUOTA: &str = "0 of 2 pods updated, 2 available; pod creation rejected: exceeded quota: team-quota, requested: \
                     pods=1, used: pods=2, limited: pods=2";
const IMMUTABLE: &str = "nothing was applied: Deployment shop/web: spec.selector: field is immutable";
const WEBHOOK: &str = "failed to set the images: failed calling webhook \"check.sidecar.example.com\": connect: \
                       connection refused (500)";

/// Returns two members with a 45s deadline. m1 is assigned v2 and reports this outcome and message.
fn reporting(outcome: ReportOutcome, message: &str) -> Simulation {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 50, pause: 60}]");
    sim.edit(|spec| spec.deadline_seconds = Some(45));
    sim.observe_and_assign(&["m1"]);
    sim.send_report_with_message("m1", outcome, message);
    sim.decide();
    sim
}

#[test]
fn waiting_message_has_the_cause_and_the_deadline() {
    let sim = reporting(ReportOutcome::Progressing, QUOTA);
    let until = sim.waiting_on().unwrap().until().unwrap();
    assert_eq!(until, sim.now + secs(45));
    let at = sim.summary().status.waiting_on.unwrap().until.unwrap().0;
    assert_eq!(
        sim.message(),
        format!("Waiting for cluster m1: {QUOTA}. The cluster will be rolled back if it makes no progress by {at}.")
    );
}

#[test]
fn cause_is_reported_during_rollback_and_a_day_later() {
    let mut sim = reporting(ReportOutcome::Progressing, QUOTA);
    sim.advance(45);
    sim.decide();
    let cause = format!("cluster m1 made no progress for 45s ({QUOTA})");
    let progress = "0 of 1 cluster rolled back; waiting for m1.";
    assert_eq!(sim.message(), format!("Rolling back: {cause}. {progress}"));
    sim.settle();
    sim.advance(24 * 3600);
    let remedy = "Revision 2821cde is quarantined. Apply a fix or, to retry, run: kubectl clusterrollout retry checkout --revision 2821cde --reason REASON. To see what else changed on cluster m1, run: kubectl clusterrollout changes --cluster m1";
    assert_eq!(sim.message(), format!("Rolled back: {cause}. {remedy}"));
    assert_eq!(sim.state.history.runs[0].reason, cause);
    let alert = sim.alert(AlertKind::RolledBack);
    assert_eq!(alert.summary, "Rollout checkout was rolled back (Deployment shop/checkout)");
    let next =
        "Revision 2821cde (app=shop:v2) is quarantined. For details, run: kubectl clusterrollout explain checkout";
    assert_eq!(alert.description, format!("Rolled back: {cause}. {next}"));
}

#[test]
fn log_command_is_shown_only_while_the_pod_exists() {
    let crash = "pod 'web-84cdb798b6-tknrt' has container 'app' in CrashLoopBackOff, last terminated with \
                 exit code 137 (OOMKilled)";
    let log = format!("{}kubectl logs -n shop web-84cdb798b6-tknrt -c app --previous", crds::LOG_HINT);
    for (suffix, retained) in [("", ""), ("; last log line: no memory", "; last log line: no memory")] {
        let mut sim = reporting(ReportOutcome::Progressing, &format!("{crash}{log}{suffix}"));
        assert!(sim.message().contains(&log), "{}", sim.message());
        sim.advance(45);
        sim.settle();
        assert_eq!(
            sim.state.history.runs[0].reason,
            format!("cluster m1 made no progress for 45s ({crash}{retained})")
        );
    }
}

#[test]
fn history_keeps_the_end_of_a_long_cause() {
    let long =
        format!("Internal error occurred: {}: service \"sidecar-injector\" not found", "failed to call ".repeat(60));
    let mut sim = reporting(ReportOutcome::Progressing, &long);
    sim.advance(45);
    sim.settle();
    let reason = &sim.state.history.runs[0].reason;
    assert!(reason.starts_with("cluster m1 made no progress for 45s (Internal error"), "{reason}");
    assert!(reason.ends_with("service \"sidecar-injector\" not found)"), "{reason}");
}

#[test]
fn rule_44_abort_records_the_user_reason_and_the_current_problem() {
    let mut sim = reporting(ReportOutcome::Rejected, IMMUTABLE);
    sim.submit_action_with(ActionKind::Abort, |spec| spec.reason = "a selector can't change".to_owned());
    sim.settle();
    let cause = format!(
        "aborted by alice (a selector can't change); at the time, cluster m1 had rejected the change: {IMMUTABLE}"
    );
    assert_eq!(sim.state.history.runs[0].reason, cause);
    assert!(sim.message().contains(&cause), "{}", sim.message());
    assert!(sim.alert(AlertKind::RolledBack).description.starts_with(&format!("Rolled back: {cause}")));
}

#[test]
fn rule_30_incomplete_rollback_names_the_member_and_what_it_may_still_run() {
    let mut sim = reporting(ReportOutcome::Progressing, QUOTA);
    sim.advance(45);
    sim.decide();
    sim.send_report_with_message("m1", ReportOutcome::Progressing, WEBHOOK);
    sim.advance(45);
    sim.decide();
    sim.decide();
    let expected = format!(
        "Rollback incomplete on cluster m1: {WEBHOOK}. Revision 2821cde (app=shop:v2) may still be running there. Fix the cause, and the rollback continues automatically."
    );
    assert_eq!(sim.reason(), "RollbackIncomplete");
    assert!(sim.message().starts_with(&expected), "{}", sim.message());
    let summary = "Rollout checkout could not be rolled back on all clusters (Deployment shop/checkout)";
    assert_eq!(sim.alert(AlertKind::RollbackIncomplete).summary, summary);
}

#[test]
fn finished_run_shows_no_pending_gate() {
    let mut sim = reporting(ReportOutcome::Progressing, QUOTA);
    sim.gates = crate::simulation::metrics::configured();
    sim.advance(45);
    sim.settle();
    assert_eq!(sim.summary().status.gate, None);
}

#[test]
fn failure_and_abort_keep_the_failed_pod_instead_of_a_log_command() {
    let message = format!("exit code 2{}kubectl logs web-x", crds::LOG_HINT);
    let evidence = crds::PodEvidence { exit_code: Some(2), ..crds::PodEvidence::default() };
    for is_aborted in [false, true] {
        let mut sim = reporting(ReportOutcome::Progressing, &message);
        let mut report = sim.reports.get("m1").unwrap().clone();
        report.cause = Some(crds::Cause {
            message: message.clone(),
            since: crds::time_from_millis(0),
            partially_applied: false,
            outage: false,
            evidence: Some(Box::new(evidence.clone())),
        });
        sim.reports.insert("m1".into(), report);
        if is_aborted {
            sim.submit_action_with(ActionKind::Abort, |spec| spec.reason = "crashes".to_owned());
        } else {
            sim.advance(45);
        }
        let decision = sim.propose();
        let mut kept = Vec::new();
        for command in &decision.commands {
            let rollout_core::Command::EmitEvent { event } = command else { continue };
            assert!(!event.message.contains("kubectl logs"), "{}", event.message);
            kept.extend(event.evidence.get("m1"));
        }
        assert_eq!(kept, [&evidence]);
    }
}

#[test]
fn expedited_run_no_longer_offers_expedite() {
    let mut sim = reporting(ReportOutcome::Progressing, QUOTA);
    assert!(sim.summary().status.available_actions.contains(&ActionKind::Expedite));
    sim.submit_action(ActionKind::Expedite);
    sim.decide();
    assert!(!sim.summary().status.available_actions.contains(&ActionKind::Expedite));
}
