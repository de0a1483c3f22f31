//! Rule 30: what the hub does with the builds that members report.

use crds::ActionKind::{Abort, Resume, Retry, Rollback};
use crds::{ImageBuild, Intent, Phase, ReportOutcome};

use crate::simulation::{Simulation, Spec, events};

fn build(digest: &str) -> ImageBuild {
    ImageBuild {
        workload: "Deployment shop/checkout".to_owned(),
        container: "app".to_owned(),
        image: "shop:latest".to_owned(),
        digest: format!("sha256:{digest}"),
        changed: true,
        ambiguous: false,
    }
}

/// Returns a fleet that updates one member after the other. Each pulls one of the space-separated `digests`.
fn fleet(digests: &str) -> Simulation {
    let spec = Spec::selecting("[{setWeight: 25, pause: 60}]").with(|spec| {
        spec.soak_seconds = Some(0);
        spec.max_concurrency = Some("1".to_owned());
    });
    let mut sim = Simulation::with_fleet(3, spec);
    push(&mut sim, digests);
    sim
}

fn push(sim: &mut Simulation, digests: &str) {
    for (agent, digest) in sim.agents.values_mut().zip(digests.split(' ')) {
        agent.pulled = Some(build(digest));
    }
}

fn rejected(sim: &Simulation, member: &str) -> Vec<ImageBuild> {
    sim.assignments[member].spec.rejected_builds.to_vec()
}

#[test]
fn rule_30_tag_that_moves_during_a_run_holds_it_until_a_user_accepts_each_build() {
    let mut sim = fleet("a b c");
    sim.run_to_completion();
    sim.assert_fleet("TagMoved", "v2 v2 v1");
    assert!(sim.message().contains("sha256:a on cluster m01, and then sha256:b on cluster m02"), "{}", sim.message());
    sim.apply_action(Resume, "v2");
    sim.run_to_completion();
    sim.assert_fleet("TagMoved", "v2 v2 v2");
    sim.apply_action(Resume, "v2");
    sim.run_to_completion();
    assert_eq!(sim.phase(), Phase::Succeeded);
}

#[test]
fn rule_30_digest_that_other_clusters_may_not_report_holds_nothing() {
    for member in ["m01", "m02"] {
        let mut sim = fleet("a a a");
        sim.agents.get_mut(member).unwrap().pulled = Some(ImageBuild { ambiguous: true, ..build("b") });
        sim.run_to_completion();
        sim.assert_fleet("done", "v2 v2 v2");
    }
}

#[test]
fn rule_30_first_report_of_a_build_does_not_hide_what_later_ones_show() {
    let mut sim = fleet("a a b");
    sim.agents.get_mut("m01").unwrap().pulled = Some(ImageBuild { ambiguous: true, changed: false, ..build("a") });
    sim.run_to_completion();
    sim.assert_fleet("TagMoved", "v2 v2 v2");
    sim.apply_action(Abort, "v2");
    assert_eq!(rejected(&sim, "m01"), [build("b"), build("a")]);
}

#[test]
fn rule_30_catch_up_may_pull_the_build_of_a_revision_in_progress() {
    let mut sim = fleet("a a a");
    sim.run_to_completion();
    push(&mut sim, "b b b");
    sim.release_image("v3");
    sim.add_member("m04", "prod");
    sim.settle();
    assert_eq!((sim.assignments["m04"].spec.accepted, rejected(&sim, "m04")), (true, vec![]));
}

#[test]
fn rule_30_retry_may_pull_another_build() {
    let mut sim = fleet("a a a");
    sim.settle();
    sim.apply_action(Abort, "v2");
    push(&mut sim, "b b b");
    sim.apply_action(Retry, "v2");
    sim.run_to_completion();
    sim.assert_fleet("done", "v2 v2 v2");
}

#[test]
fn rule_30_rollback_and_fallback_know_the_builds_that_the_rejected_revision_has_introduced() {
    let mut sim = fleet("a a a");
    sim.run_to_completion();
    push(&mut sim, "b b b");
    sim.release_image("v3");
    sim.run_to_completion();
    sim.add_member("m04", "prod");
    sim.run_to_completion();
    assert_eq!(rejected(&sim, "m04"), []);
    sim.apply_action(Rollback, "v3");
    sim.run_to_completion();
    assert_eq!((sim.assignments["m04"].spec.intent, rejected(&sim, "m04")), (Intent::Apply, vec![build("b")]));
    assert_eq!(rejected(&sim, "m01"), [build("b")]);
}

#[test]
fn rule_30_build_is_no_longer_rejected_once_a_later_revision_is_accepted() {
    let mut sim = fleet("a a a");
    sim.settle();
    sim.apply_action(Abort, "v2");
    sim.release_image("v3");
    sim.run_to_completion();
    push(&mut sim, "b b b");
    sim.release_image("v4");
    sim.apply_action(Abort, "v4");
    assert_eq!(rejected(&sim, "m01"), [build("b")]);
}

#[test]
fn rule_30_rejected_build_that_starts_after_the_rollback_reopens_it() {
    let mut sim = fleet("a a a");
    sim.settle();
    sim.apply_action(Abort, "v2");
    assert_eq!(sim.phase(), Phase::RolledBack);
    sim.reports.get_mut("m01").unwrap().workload.as_mut().unwrap().builds = vec![build("a")].into();
    assert_eq!(events(&sim.decide(), "RejectedRevisionReturned").len(), 1);
    assert_eq!((sim.phase(), sim.reason()), (Phase::Failed, "RollbackIncomplete"));
    sim.run_to_completion();
    assert_eq!(sim.phase(), Phase::RolledBack);
}

#[test]
fn rule_30_fallback_that_is_blocked_by_a_rejected_build_is_incomplete_and_lets_a_fix_start() {
    let mut sim = fleet("a a a");
    sim.run_to_completion();
    sim.release_image("v3");
    sim.run_to_completion();
    sim.add_member("m04", "prod");
    sim.run_to_completion();
    let revision = sim.revision_of("v3");
    sim.submit_action_with(Rollback, |action| action.revision = revision);
    while sim.assignments["m04"].spec.intent != Intent::Apply
        || sim.assignments["m04"].spec.images()["app"] != "shop:v2"
    {
        sim.reconcile_agents();
        sim.decide();
    }
    sim.send_report("m04", ReportOutcome::UpdateBlocked);
    sim.decide();
    sim.advance(3_600);
    sim.decide();
    assert_eq!((sim.phase(), sim.reason()), (Phase::Failed, "RollbackIncomplete"));
    sim.edit(|spec| spec.image = Some("v4".to_owned()));
    sim.decide();
    assert_eq!(sim.runs_started(), 3);
}

#[test]
fn rule_30_member_that_is_older_than_its_previous_state_falls_back_or_stays_incomplete() {
    for (has_accepted, phase) in [(true, Phase::RolledBack), (false, Phase::Failed)] {
        let mut sim = fleet("a a a");
        if has_accepted {
            sim.run_to_completion();
        }
        sim.release_image("v3");
        sim.apply_action(Abort, "v3");
        sim.send_report("m01", ReportOutcome::PreviousChanged);
        sim.decide();
        assert_eq!((sim.phase(), sim.reason()), (Phase::Failed, "RollbackIncomplete"));
        sim.run_to_completion();
        assert_eq!(sim.phase(), phase);
    }
}
