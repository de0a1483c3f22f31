//! Rule 79: with `onNewRevision: Pipeline`, each stage runs one revision at a time.

use crds::ActionKind::{Approve, Expedite, Resume, Rollback};
use crds::RunOutcome::{Succeeded, Superseded};
use crds::{Phase, Revision};
use rollout_core::{DependencyInfo, RunId, RunNumber};

use crate::simulation::Simulation;
use crate::simulation::metrics::single_value;
use crate::simulation::stages::staged;

const RINGS: [(&str, &str); 3] = [("dev", "soak: 30"), ("eu", "soak: 100"), ("us", "soak: 300")];
const APPROVED: [(&str, &str); 2] = [("dev", "soak: 30"), ("eu", "approvalBefore: Required, soak: 100")];

/// Returns a pipeline with one member per stage, in which v2 has just started.
fn pipeline(stages: &[(&str, &str)]) -> Simulation {
    let members: Vec<String> = stages.iter().map(|(name, _)| format!("{name}1")).collect();
    let mut sim = staged(&members.join(" "), stages);
    sim.set_analysis("{interval: 10, successRate: {}, alerts: {match: {alertname: Leak}}}");
    sim.edit(|spec| spec.pipeline = true);
    sim.settle();
    sim
}

/// Returns a pipeline that has accepted v2, and has v3, v4 and v5 in three stages.
fn three_in_progress() -> Simulation {
    let mut sim = pipeline(&RINGS);
    sim.run_for(440);
    for (tag, seconds) in [("v3", 35), ("v4", 100), ("v5", 5)] {
        sim.release_image(tag);
        sim.run_for(seconds);
    }
    assert_runs(&sim, "v3 us Soak, v4 eu Soak, v5 dev Soak");
    sim.assert_fleet("Soak", "v5 v4 v3");
    sim
}

/// Asserts the version, stage and waiting reason of each run in progress.
#[track_caller]
fn assert_runs(sim: &Simulation, expected: &str) {
    let runs = sim.status.runs.iter().map(|run| format!("{} {} {}", run.version, run.stage, run.waiting_on.reason));
    assert_eq!(runs.collect::<Vec<_>>().join(", "), expected, "{}", sim.message());
}

#[test]
fn rule_79_free_stage_takes_the_newest_revision_that_has_passed_the_earlier_ones() {
    let mut sim = three_in_progress();
    let stages = sim.status.stages.iter().flat_map(|stage| &stage.running);
    assert_eq!(
        stages.map(|one| (one.version.as_str(), one.healthy)).collect::<Vec<_>>(),
        [("v5", 1), ("v4", 1), ("v3", 1)]
    );
    sim.run_for(220);
    assert_runs(&sim, "v3 us Soak, v5 us StageBusy");
    assert_eq!(sim.running_tags(), "v5 v5 v3");
    sim.run_for(80);
    assert_eq!(sim.status.accepted_revision, Some(sim.revision_of("v3")));
    sim.assert_fleet("Soak", "v5 v5 v5");
    sim.run_for(300);
    sim.assert_fleet("done", "v5 v5 v5");
    assert_eq!(sim.run_outcomes(), [Succeeded, Succeeded, Superseded, Succeeded]);
}

#[test]
fn rule_79_failure_in_the_middle_holds_the_newest_and_spares_the_oldest() {
    let mut sim = three_in_progress();
    sim.fire_alert("1", &[("alertname", "Leak"), ("rollout", "checkout"), ("cluster", "eu1")], 0);
    sim.run_for(5);
    sim.assert_fleet("EarlierRevisionRejected", "v5 v3 v3");
    assert_runs(&sim, "v3 us Soak, v5 dev EarlierRevisionRejected");
    sim.resolve_alert("1");
    sim.run_for(300);
    assert_eq!((sim.phase(), sim.status.accepted_revision.clone()), (Phase::Holding, Some(sim.revision_of("v3"))));
    assert_eq!(sim.running_tags(), "v5 v3 v3");
    sim.apply_action(Resume, "v5");
    sim.run_for(450);
    sim.assert_fleet("done", "v5 v5 v5");
}

#[test]
fn rule_79_alert_without_a_cluster_fails_the_newest_run_and_holds_the_earlier_ones() {
    let mut sim = three_in_progress();
    sim.fire_alert("1", &[("alertname", "Leak"), ("rollout", "checkout")], 0);
    sim.run_for(300);
    assert_eq!(sim.running_tags(), "v4 v4 v3");
    assert_eq!(sim.status.quarantined_revisions, [sim.revision_of("v5")]);
    assert_eq!(sim.status.accepted_revision, Some(sim.revision_of("v2")));
    assert!(sim.status.runs[0].waiting_on.message.contains("a later revision may be the cause"));
    sim.resolve_alert("1");
    sim.run_for(350);
    assert_eq!(sim.running_tags(), "v4 v4 v4");
}

#[test]
fn rule_101_time_on_hold_counts_for_every_held_run() {
    let mut sim = three_in_progress();
    sim.set_stages(&[("dev", "steps: [{setWeight: 101}]")]);
    sim.run_for(20);
    assert_runs(&sim, "v3 us Invalid, v4 eu Invalid, v5 dev Invalid");
    let in_progress = sim.state.history.runs.iter().filter(|run| run.outcome.is_none());
    let held = in_progress.map(|run| run.facts.as_ref().unwrap().held_millis_at(sim.now.as_millis()));
    assert_eq!(held.collect::<Vec<_>>(), [20_000; 3]);
}

#[test]
fn rule_79_bad_build_rejects_no_earlier_run_through_a_metric_without_a_cluster() {
    let mut sim = pipeline(&[("dev", "soak: 60"), ("eu", "soak: 100")]);
    sim.set_analysis("{interval: 10, metrics: [{name: errors, query: errors, condition: value < 1}]}");
    let set_errors = |sim: &mut Simulation, value| {
        for key in ["dev.errors", "eu.errors"] {
            sim.stub_metric(key, None, single_value(value));
        }
    };
    set_errors(&mut sim, 0.0);
    sim.run_for(70);
    sim.release_image("v3");
    sim.run_for(5);
    assert_runs(&sim, "v2 eu Soak, v3 dev Soak");
    set_errors(&mut sim, 9.0);
    sim.run_for(200);
    assert_eq!((sim.running_tags().as_str(), &sim.status.accepted_revision), ("v2 v2", &None));
    assert_eq!(sim.status.quarantined_revisions, [sim.revision_of("v3")]);
    set_errors(&mut sim, 0.0);
    sim.run_for(30);
    assert_eq!(sim.status.accepted_revision, Some(sim.revision_of("v2")));
}

#[test]
fn rule_81_member_that_no_run_has_reached_shows_its_images() {
    let mut sim = pipeline(&APPROVED);
    sim.run_for(40);
    assert!(sim.state.has_unreached_members());
    let [lookup] = rollout_core::image_lookups(&sim.state, &sim.inputs()).try_into().unwrap();
    assert_eq!((lookup.member.as_str(), lookup.workload.images.len()), ("eu1", 0));
    let found = rollout_core::LiveImages { images: Some(crate::simulation::images("v1")) };
    sim.evidence.extend(lookup.record(found.clone(), &sim.evidence));
    sim.run_for(40);
    assert_eq!(
        rollout_core::unreached_images(&"eu1".into(), &sim.inputs()),
        Some([("app".into(), "shop:v1".into())].into())
    );
    assert_eq!(lookup.record(found, &sim.evidence), None);
    sim.apply_action(Approve, "v2");
    sim.run_for(20);
    assert_eq!(
        (sim.state.has_unreached_members(), rollout_core::unreached_images(&"eu1".into(), &sim.inputs())),
        (false, None)
    );
}

#[test]
fn rule_79_fix_replaces_a_held_revision() {
    let mut sim = three_in_progress();
    sim.apply_action(Rollback, "v4");
    sim.release_image("v6");
    assert_runs(&sim, "v3 us Soak, v6 dev Soak");
}

#[test]
fn rule_79_bad_build_returns_to_the_revision_that_its_stage_ran_last() {
    let mut sim = three_in_progress();
    sim.degrade("dev1");
    sim.run_for(40);
    assert_eq!((sim.phase(), sim.running_tags().as_str()), (Phase::RolledBack, "v4 v4 v3"), "{}", sim.message());
    assert_runs(&sim, "v3 us Soak, v4 eu Soak");
    // The member no longer has a previous state to restore.
    sim.apply_action(Rollback, "v4");
    assert_eq!(sim.running_tags(), "v3 v3 v3");
}

#[test]
fn rule_79_approval_belongs_to_one_revision_which_stays_on_offer() {
    let mut sim = pipeline(&APPROVED);
    for tag in ["v3", "v4"] {
        sim.run_for(35);
        sim.release_image(tag);
    }
    sim.run_for(35);
    assert_runs(&sim, "v2 eu Approval, v4 eu Approval");
    sim.apply_action(Approve, "v2");
    assert_runs(&sim, "v2 eu Soak, v4 eu StageBusy");
    sim.run_for(200);
    sim.assert_fleet("Approval", "v4 v2");
}

#[test]
fn rule_80_member_that_is_relabeled_past_an_approval_is_named() {
    let mut sim = pipeline(&APPROVED);
    sim.run_for(40);
    assert_eq!(sim.status.clusters, []);
    sim.set_label("dev1", "env", "eu");
    sim.settle();
    let named: Vec<_> = sim.status.clusters.iter().map(|one| (one.name.as_str(), one.state.as_str())).collect();
    assert_eq!(named, [("dev1", "AheadOfStage")]);
}

#[test]
fn rule_57_abort_of_an_earlier_run_names_its_unhealthy_member() {
    let mut sim = pipeline(&RINGS);
    sim.agents.get_mut("eu1").unwrap().never_healthy = true;
    sim.run_for(35);
    sim.release_image("v3");
    let lines = sim.apply_action(Rollback, "v2").join("\n");
    let cause = sim.state.find_run(RunId::starting_with(RunNumber::new(1))).unwrap().failure.as_ref().unwrap();
    assert!(cause.message.contains("cluster eu1 had not become healthy"), "{cause:?}\n{lines}");
}

#[test]
fn rule_79_approver_picks_a_newer_revision() {
    let mut sim = pipeline(&APPROVED);
    sim.run_for(35);
    sim.release_image("v3");
    sim.run_for(35);
    sim.apply_action(Approve, "v3");
    assert_runs(&sim, "v3 eu Soak");
    sim.assert_rejected(Approve, "v2");
}

#[test]
fn rule_79_expedited_revision_overtakes_the_earlier_ones() {
    let mut sim = three_in_progress();
    sim.apply_action(Expedite, "v5");
    sim.assert_fleet("done", "v5 v5 v5");
}

#[test]
fn rule_52_return_to_a_revision_in_progress_reverts_only_the_later_ones() {
    let mut sim = three_in_progress();
    sim.release_image("v3");
    assert_runs(&sim, "v3 us Soak");
    assert_eq!((sim.running_tags().as_str(), sim.status.quarantined_revisions.len()), ("v3 v3 v3", 0));
}

#[test]
fn rule_79_relabeled_member_is_not_downgraded() {
    let mut sim = pipeline(&APPROVED);
    sim.join("dev2");
    sim.run_for(70);
    sim.release_image("v3");
    sim.run_for(5);
    sim.set_label("dev1", "env", "eu");
    sim.apply_action(Approve, "v2");
    sim.run_for(110);
    assert_eq!(sim.status.accepted_revision, Some(sim.revision_of("v2")));
    assert_eq!(sim.running_tags(), "v3 v3 v2");
}

#[test]
fn rule_60_each_stage_waits_for_the_same_stage_of_a_dependency() {
    let revision = |name: &str| Revision(name.to_owned().into());
    let mut sim = pipeline(&RINGS[..2]);
    sim.run_for(140);
    let ledger = DependencyInfo { revision: Some(revision("b")), generation: 2, ..DependencyInfo::default() };
    sim.hub.dependencies.rollouts.insert("ledger".into(), ledger);
    sim.edit(|spec| spec.depends_on = Some("[{name: ledger}]".to_owned()));
    sim.release_image("v3");
    sim.run_for(10);
    assert_runs(&sim, "v3 dev DependencyNotReady");
    // The dependency moves on, and v3 still needs only the revision that it was submitted with.
    let ledger = sim.hub.dependencies.rollouts.get_mut("ledger").unwrap();
    (ledger.revision, ledger.generation) = (Some(revision("c")), 3);
    ledger.passed.insert("dev".into(), (revision("b"), 2));
    sim.run_for(40);
    assert_runs(&sim, "v3 eu DependencyNotReady");
    sim.release_image("v4");
    sim.run_for(10);
    sim.hub.dependencies.rollouts.get_mut("ledger").unwrap().accepted_revision = Some(revision("b"));
    sim.settle();
    assert_runs(&sim, "v3 eu Soak, v4 dev DependencyNotReady");
}

#[test]
fn rule_42_runs_in_progress_survive_a_store_loss() {
    let mut sim = three_in_progress();
    sim.lose_store();
    sim.upload_all();
    sim.run_for(2);
    sim.apply_action(Resume, "v5");
    assert_runs(&sim, "v3 us Soak, v4 eu Soak, v5 dev Soak");
}

#[test]
fn rule_54_rollout_without_a_selection_has_the_members_of_its_stages() {
    let mut sim = staged("dev1 eu1 lab1", &RINGS[..2]);
    sim.edit(|spec| spec.selector = None);
    sim.run_to_completion();
    sim.assert_fleet("done", "v2 v2 v1");
}
