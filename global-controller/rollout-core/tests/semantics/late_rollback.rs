//! Rules 57 and 58: a user or the rollback window rolls back a run that has succeeded.

use crds::ActionKind::{Abort, Retry, Rollback};
use crds::RunOutcome::{RolledBack, Succeeded, Superseded};
use crds::{Intent, Phase, Verdict};
use rollout_core::{AlertKind, Reachability};

use crate::simulation::metrics::{no_series, single_value};
use crate::simulation::stages::{numbered, staged};
use crate::simulation::{Simulation, events, images};

const WINDOW: &str = "{window: 1m}";

/// Returns a rollout with this `spec.rollback` in which v2 has succeeded, and v3 has just succeeded.
fn succeeded(rollback: &str) -> Simulation {
    let mut sim = staged("dev1 eu1", &[("dev", "soak: 30"), ("eu", "")]);
    sim.set_analysis("{interval: 10, successRate: {}, alerts: {match: {alertname: Leak}}}");
    sim.run_to_completion();
    sim.edit(|spec| (spec.image, spec.rollback) = (Some("v3".to_owned()), Some(rollback.to_owned())));
    sim.run_for(90);
    sim.assert_fleet("done", "v3 v3");
    sim
}

/// Starts a run that observes dev1, and holds before its first change until a member joins the stage `us`.
fn start_observing(sim: &mut Simulation, tag: &str) {
    sim.set_stages(&[("dev", "soak: 30"), ("eu", ""), ("us", "")]);
    sim.release_image(tag);
    assert_eq!((sim.reason(), sim.assignments["dev1"].spec.intent), ("StageEmpty", Intent::Observe));
}

#[test]
fn rule_57_rollback_quarantines_the_revision_and_accepts_the_one_before() {
    let mut sim = succeeded("{}");
    sim.assert_rejected(Rollback, "v2");
    sim.edit(|spec| spec.paused = true);
    let lines = sim.apply_action(Rollback, "v3");
    sim.assert_fleet("Quarantined", "v2 v2");
    assert_eq!((events(&lines, "RollbackStarted").len(), events(&lines, "RolledBack").len()), (1, 1));
    assert_eq!((sim.phase(), sim.run_outcomes()), (Phase::RolledBack, vec![Succeeded, RolledBack]));
    assert_eq!(sim.status.accepted_revision, Some(sim.revision_of("v2")));
    sim.assert_rejected(Rollback, "v2");
    sim.edit(|spec| spec.paused = false);
    sim.release_image("v2");
    sim.assert_fleet("done", "v2 v2");
    sim.assert_rejected(Rollback, "v2");
}

#[test]
fn rule_57_first_run_of_a_large_fleet_returns_each_member_to_its_own_state() {
    let mut sim = staged(&format!("{} {}", numbered("dev", 40), numbered("eu", 60)), &[("dev", ""), ("eu", "")]);
    sim.agents.get_mut("eu60").unwrap().live_images = Some(images("v0"));
    sim.settle();
    sim.apply_action(Rollback, "v2");
    assert_eq!((sim.phase(), sim.count_running("v0"), sim.count_running("v1")), (Phase::RolledBack, 1, 99));
    assert_eq!(sim.status.accepted_revision, None);
}

#[test]
fn rule_57_joiners_and_unreachable_members_end_at_the_revision_accepted_before() {
    let mut sim = succeeded("{}");
    sim.edit(|spec| spec.history_limit = Some(1));
    sim.join("dev2");
    sim.settle();
    sim.set_unreachable("eu1");
    sim.apply_action(Rollback, "v3");
    sim.assert_fleet("RollbackIncomplete", "v2 v2 v3");
    sim.join("dev3");
    sim.set_reachability("eu1", Reachability::Reachable);
    sim.settle();
    sim.assert_fleet("Quarantined", "v2 v2 v2 v2");
}

#[test]
fn rule_57_member_that_joined_with_the_revision_is_rolled_back_by_the_catch_up() {
    let mut sim = succeeded("{}");
    sim.join("dev2");
    sim.agents.get_mut("dev2").unwrap().live_images = Some(images("v3"));
    sim.settle();
    sim.apply_action(Rollback, "v3");
    sim.assert_fleet("Quarantined", "v2 v2 v2");
    assert_eq!((sim.phase(), sim.run_outcomes()), (Phase::RolledBack, vec![Succeeded, RolledBack]));
}

#[test]
fn rule_57_rollback_holds_runs_that_have_only_observed() {
    let mut sim = succeeded("{}");
    start_observing(&mut sim, "v4");
    start_observing(&mut sim, "v5");
    sim.apply_action(Rollback, "v3");
    sim.assert_fleet("EarlierRevisionRejected", "v2 v2");
    assert_eq!(sim.run_outcomes(), [Succeeded, RolledBack, Superseded]);
    sim.apply_action(crds::ActionKind::Resume, "v5");
    sim.join("us1");
    sim.settle();
    sim.assert_fleet("Soak", "v5 v2 v2");
    sim.apply_action(Abort, "v5");
    sim.assert_fleet("Quarantined", "v2 v2 v2");
}

#[test]
fn rule_57_rollback_is_possible_after_aborting_a_run_that_has_only_observed() {
    let mut sim = succeeded("{}");
    start_observing(&mut sim, "v4");
    sim.apply_action(Abort, "v4");
    sim.apply_action(Rollback, "v3");
    sim.assert_fleet("Quarantined", "v2 v2");
}

#[test]
fn rule_57_rollback_and_window_survive_runs_that_only_confirm_the_revision() {
    let mut reverted = succeeded(WINDOW);
    start_observing(&mut reverted, "v4");
    reverted.release_image("v3");
    let mut extended = succeeded(WINDOW);
    extended.set_stages(&[("dev", "soak: 30"), ("eu", ""), ("us", "soak: 10")]);
    extended.join("us1");
    extended.run_for(10);
    for (sim, run, last, tags) in [(&mut reverted, 4, "eu1", "v2 v2"), (&mut extended, 3, "us1", "v2 v2 v1")] {
        assert_eq!((sim.reason(), sim.status.run), ("done", run));
        sim.degrade(last);
        sim.run_for(20);
        sim.assert_fleet("Quarantined", tags);
    }
}

#[test]
fn rule_58_window_judges_only_the_members_that_still_run_its_revision() {
    for (member, reason, tags) in [("eu1", "EarlierRevisionRejected", "v4 v2"), ("dev1", "Quarantined", "v3 v3")] {
        let mut sim = succeeded(WINDOW);
        assert_eq!(events(&sim.release_image("v4"), "RollbackWindowEnded").len(), 0);
        sim.degrade(member);
        sim.run_for(40);
        sim.assert_fleet(reason, tags);
    }
}

#[test]
fn rule_58_failed_series_or_alert_rolls_back_the_fleet() {
    let mut sim = succeeded("{window: 1m}");
    sim.run_for(20);
    assert_eq!((sim.phase(), sim.condition("Ready").status), (Phase::Succeeded, Some(true)));
    let mut alerted = sim.clone();
    alerted.fire_alert("1", &[("alertname", "Leak"), ("cluster", "dev1")], 0);
    alerted.settle();
    // A failure in an earlier stage is only reported (rule 83).
    alerted.assert_fleet("DegradedAfterSuccess", "v3 v3");
    alerted.fire_alert("2", &[("alertname", "Leak"), ("cluster", "eu1")], 0);
    alerted.settle();
    alerted.assert_fleet("Quarantined", "v2 v2");
    sim.degrade("eu1");
    sim.run_for(10);
    sim.assert_fleet("Quarantined", "v2 v2");
}

#[test]
fn rule_58_window_measures_through_changes_to_the_fleet_the_spec_and_the_store() {
    let assert_notices = |member: &str, case: &str, change: fn(&mut Simulation)| {
        let mut sim = succeeded("{window: 5m}");
        change(&mut sim);
        sim.run_for(10);
        assert_eq!(sim.count_running("v3"), sim.agents.len(), "{case}");
        sim.degrade(member);
        sim.run_for(10);
        if member == "dev1" {
            // A failure in an earlier stage is only reported (rule 83).
            assert!(sim.alert(AlertKind::GateFailed).description.contains("dev1"), "{case}");
        } else {
            assert_eq!(sim.count_running("v2"), sim.agents.len(), "{case}: {}", sim.message());
        }
    };
    assert_notices("eu1", "unhealthy", |sim| sim.agents.get_mut("eu1").unwrap().never_healthy = true);
    assert_notices("us1", "joiner", |sim| {
        sim.join("us1");
        sim.run_for(60);
    });
    assert_notices("dev1", "observed", |sim| start_observing(sim, "v4"));
    assert_notices("dev1", "invalid spec", |sim| sim.set_stages(&[("unmatched", "")]));
    assert_notices("eu1", "store loss", |sim| drop(sim.lose_and_adopt()));
}

#[test]
fn rule_58_stage_is_measured_with_its_own_queries_failure_limit_and_range() {
    let own = "soak: 2m, analysis: {interval: 10, failureLimit: 1, metrics: [{name: lag, query: 'lag{c=\"{{cluster}}\"}[{{window}}]', condition: value < 1}]}";
    let mut sim = staged("dev1 eu1", &[("dev", own), ("eu", "")]);
    sim.set_analysis("{interval: 10}");
    sim.edit(|spec| spec.rollback = Some("{window: 24h}".to_owned()));
    assert_eq!(events(&sim.run_for(180), "RollbackWindowStarted").len(), 1);
    sim.advance(5 * 3600);
    let requests = sim.due_measurements().requests;
    let queries: Vec<_> = requests.iter().map(|request| request.queries[0].text.as_str()).collect();
    assert_eq!(queries, ["lag{c=\"dev1\"}[120s]", "good{cluster=\"dev1\"}[120s]", "good{cluster=\"eu1\"}[120s]"]);
    sim.stub_metric("lag", Some("dev1"), single_value(5.0));
    sim.run_for(9);
    sim.assert_fleet("done", "v2 v2");
    sim.run_for(1);
    sim.assert_fleet("DegradedAfterSuccess", "v2 v2");
}

#[test]
fn rule_58_missing_data_never_rolls_back_and_the_window_ends_on_time() {
    let mut sim = succeeded(WINDOW);
    sim.stub_metric("success-rate", Some("dev1"), no_series());
    sim.run_for(59);
    assert_eq!(sim.status.gate.as_ref().unwrap().verdict, Some(Verdict::NoData));
    assert_eq!(events(&sim.run_for(1), "RollbackWindowEnded").len(), 1);
    assert!(!rollout_core::is_measured(&sim.state) && !sim.state.watches_alerts());
    sim.apply_action(Rollback, "v3");
}

#[test]
fn rule_58_manual_mode_reports_until_a_user_acts_or_the_window_ends() {
    let mut sim = succeeded("{window: 1m, mode: Manual}");
    sim.degrade("dev1");
    sim.run_for(10);
    sim.stubbed_results.clear();
    sim.run_for(20);
    sim.assert_fleet("DegradedAfterSuccess", "v3 v3");
    assert_eq!((sim.phase(), sim.alert(AlertKind::GateFailed).until), (Phase::Succeeded, None));
    for (action, reason, tags) in [(Rollback, "Quarantined", "v2 v2"), (Retry, "done", "v3 v3")] {
        let mut sim = sim.clone();
        sim.apply_action(action, "v3");
        sim.assert_fleet(reason, tags);
    }
    sim.run_for(30);
    sim.assert_fleet("done", "v3 v3");
}

#[test]
fn rule_58_only_a_user_uninstalls_the_first_revision_of_manifests() {
    let manifests =
        |name: &str| format!("[{{apiVersion: v1, kind: ConfigMap, metadata: {{namespace: shop, name: {name}}}}}]");
    let mut sim = staged("dev1", &[("dev", "soak: 30")]);
    sim.set_analysis("{alerts: {match: {alertname: Leak}}}");
    sim.edit(|spec| spec.rollback = Some(WINDOW.to_owned()));
    let mut release_and_alert = |name: &str| {
        sim.edit(|spec| spec.manifests = Some(manifests(name)));
        sim.alertmanager.alerts.clear();
        sim.run_for(31);
        assert_eq!(sim.reason(), "done");
        sim.fire_alert(name, &[("alertname", "Leak"), ("cluster", "dev1")], 0);
        sim.run_for(1);
        sim.clone()
    };
    let (mut first, second) = (release_and_alert("a"), release_and_alert("b"));
    assert_eq!((first.reason(), second.reason()), ("DegradedAfterSuccess", "Quarantined"));
    assert_eq!(second.agents["dev1"].objects, first.agents["dev1"].objects);
    let mut edited = first.clone();
    edited.set_stages(&[("dev", "soak: 40")]);
    edited.run_for(1);
    assert_eq!(edited.reason(), "DegradedAfterSuccess", "an edit hides the alert");
    first.submit_action(Rollback);
    first.settle();
    assert_eq!((first.phase(), first.agents["dev1"].objects.as_str()), (Phase::RolledBack, ""));
}

#[test]
fn rule_57_rolled_back_joiner_catches_up_despite_a_pause_or_the_next_run() {
    for paused in [true, false] {
        let mut sim = succeeded("{}");
        sim.join("eu2");
        sim.settle();
        if paused {
            sim.edit(|spec| spec.paused = true);
        } else {
            start_observing(&mut sim, "v4");
        }
        sim.join("eu3");
        sim.apply_action(Rollback, "v3");
        if paused {
            sim.assert_fleet("Quarantined", "v2 v2 v2 v1");
        } else {
            sim.assert_fleet("EarlierRevisionRejected", "v2 v2 v2 v2");
        }
    }
}

#[test]
fn rule_57_stuck_joiner_delays_the_next_run_only_until_the_deadline() {
    let mut sim = succeeded("{mode: Manual}");
    sim.join("eu2");
    sim.settle();
    start_observing(&mut sim, "v4");
    sim.agents.get_mut("eu2").unwrap().never_healthy = true;
    sim.apply_action(Rollback, "v3");
    sim.release_image("v5");
    assert_eq!(sim.reason(), "Rollback");
    sim.run_for(1300);
    assert_eq!(sim.reason(), "StageEmpty");
}

#[test]
fn rule_57_joiner_of_a_newer_stage_catches_up_unless_it_needs_an_approval() {
    for (fields, tags) in [("soak: 30", "v3 v3 v3"), ("approvalBefore: Required", "v3 v3 v1")] {
        let mut sim = succeeded("{}");
        sim.auto_approve = true;
        sim.set_stages(&[("dev", ""), ("eu-new", fields)]);
        sim.release_image("v4");
        sim.run_to_completion();
        sim.join("eu2");
        sim.settle();
        sim.apply_action(Rollback, "v4");
        sim.assert_fleet("Quarantined", tags);
    }
}

#[test]
fn rule_58_cluster_that_was_deleted_with_an_old_failure_does_not_weaken_the_window() {
    let mut sim = succeeded(WINDOW);
    sim.release_image("v4");
    sim.delete_member("dev1");
    sim.apply_action(Abort, "v4");
    sim.join("dev2");
    sim.release_image("v5");
    sim.run_for(90);
    assert_eq!(sim.reason(), "done");
    sim.set_stages(&[("dev", "soak: 30"), ("eu", ""), ("us", "")]);
    sim.release_image("v6");
    sim.fire_alert("1", &[("alertname", "Leak"), ("rollout", "checkout")], 0);
    sim.settle();
    assert_eq!(sim.count_running("v5"), 0);
}
