//! Rule 21: members without the workload, when `ifMissing` is `Skip`.

use crds::{Phase, ReportOutcome};
use rollout_core::MemberPhase;

use crate::simulation::{Simulation, Spec, images};

/// Returns ten members in steps of 20% and 100%. The given members have no workload.
fn without_workload(members: &[&str]) -> Simulation {
    let spec = Spec::selecting("[{setWeight: 20, pause: 60}]").with(|spec| {
        spec.if_missing = Some("Skip".to_owned());
        spec.max_concurrency = Some("'100%'".to_owned());
    });
    let mut sim = Simulation::with_fleet(10, spec);
    for member in members {
        sim.agents.get_mut(*member).unwrap().live_images = None;
    }
    sim
}

#[test]
fn rule_21_skipped_member_is_excluded_from_weights_and_replaced_by_the_next() {
    let mut sim = without_workload(&["m02"]);
    sim.decide();
    assert_eq!(sim.started_members(), ["m01", "m02"]);
    sim.send_report("m01", ReportOutcome::Observed);
    sim.send_report_with_message("m02", ReportOutcome::WorkloadMissing, "Deployment shop/checkout does not exist");
    assert_eq!(
        sim.decide(),
        [
            "Normal MemberSkipped: Skipped 1 cluster because the workload is missing (ifMissing is Skip): m02 (WorkloadMissing: Deployment shop/checkout does not exist). The plan now has 9 clusters.",
            "Observe m03: run 1 v2",
            "Apply m01: run 1 v2 over v1, previous v1",
        ]
    );
    assert_eq!(sim.started_members(), ["m01", "m03"]);
    let counts = sim.summary().status.counts;
    assert_eq!((counts.total, counts.skipped), (9, 1));
    assert_eq!(sim.state_of("m02"), "Skipped: Skipped (ifMissing is Skip): Deployment shop/checkout does not exist");
}

#[test]
fn rule_21_run_succeeds_without_skipped_members_and_lists_them() {
    let mut sim = without_workload(&["m02", "m09"]);
    let lines = sim.run_to_completion();
    assert_eq!((sim.reason(), sim.phase()), ("done", Phase::Succeeded));
    let succeeded = lines.iter().find(|line| line.starts_with("Normal Succeeded")).unwrap();
    assert_eq!(
        succeeded,
        "Normal Succeeded: Run 1 succeeded: 8 clusters healthy at revision v2; 2 skipped (workload missing): m02, m09; not measured"
    );
    assert_eq!(sim.summary().status.healthy_summary, "8/8");
    assert!(sim.assignments["m02"].spec.intent == crds::Intent::Observe, "the skipped member is still observed");
}

#[test]
fn rule_21_canary_without_the_workload_is_replaced_by_the_next_member() {
    let mut sim = without_workload(&["m01", "m02"]);
    sim.settle();
    assert_eq!(sim.started_members(), ["m03", "m04"]);
    assert_eq!(sim.applied_members().into_iter().collect::<Vec<_>>(), ["m03", "m04"]);
}

#[test]
fn rule_21_run_holds_until_at_least_one_member_has_the_workload() {
    let all: Vec<String> = (1..=10).map(|number| format!("m{number:02}")).collect();
    let mut sim = without_workload(&all.iter().map(String::as_str).collect::<Vec<_>>());
    sim.run_to_completion();
    assert_eq!((sim.reason(), sim.phase()), ("WorkloadMissing", Phase::Holding));
    assert!(sim.message().starts_with("Skipped 10 clusters because Deployment shop/checkout is missing"));
    assert!(sim.message().contains("No cluster is left to update"));
    sim.agents.get_mut("m07").unwrap().live_images = Some(images("v1"));
    sim.run_to_completion();
    assert_eq!((sim.reason(), sim.summary().status.counts.healthy), ("done", 1));
    assert_eq!(sim.agents["m07"].live_images, Some(images("v2")));
}

#[test]
fn rule_21_member_whose_workload_appears_joins_a_later_step() {
    let mut sim = without_workload(&["m02"]);
    sim.settle();
    assert_eq!(sim.reason(), "Pause");
    sim.agents.get_mut("m02").unwrap().live_images = Some(images("v1"));
    assert_eq!(sim.settle(), [""; 0]);
    assert_eq!(sim.state.phase_of(&"m02".into()), MemberPhase::Observing);
    assert_eq!((sim.started_members().len(), sim.state.plan.len()), (2, 10), "the member is not admitted");
    sim.run_to_completion();
    assert_eq!((sim.reason(), sim.applied_members().len()), ("done", 10));
}

#[test]
fn rule_21_workload_that_appears_after_success_gets_the_accepted_revision() {
    let mut sim = without_workload(&["m02"]);
    sim.run_to_completion();
    sim.agents.get_mut("m02").unwrap().live_images = Some(images("v1"));
    sim.run_to_completion();
    assert_eq!((sim.reason(), sim.agents["m02"].live_images.clone()), ("done", Some(images("v2"))));
}

#[test]
fn rule_21_workload_that_appears_in_the_last_step_waits_for_the_run_to_end() {
    let mut sim = without_workload(&["m02"]);
    sim.settle();
    sim.advance(60);
    sim.decide();
    assert!(sim.state.run().unwrap().is_past_steps());
    sim.agents.get_mut("m02").unwrap().live_images = Some(images("v1"));
    sim.settle();
    assert!(!sim.applied_members().contains("m02"));
    sim.run_to_completion();
    assert_eq!((sim.reason(), sim.applied_members().len()), ("done", 10));
}

#[test]
fn rule_21_new_member_without_the_workload_is_skipped_after_success() {
    let mut sim = without_workload(&[]);
    sim.run_to_completion();
    sim.add_member("m11", "prod");
    sim.agents.get_mut("m11").unwrap().live_images = None;
    sim.run_to_completion();
    assert_eq!((sim.reason(), sim.state.phase_of(&"m11".into())), ("done", MemberPhase::Skipped));
}

#[test]
fn rule_21_previously_updated_member_is_not_skipped() {
    let mut sim = without_workload(&[]);
    sim.settle();
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    sim.decide();
    sim.agents.get_mut("m01").unwrap().live_images = None;
    sim.settle();
    assert_eq!(sim.reason(), "WorkloadMissing");
    assert_eq!(sim.state.plan.len(), 10);
}

#[test]
fn rule_21_switching_to_hold_waits_for_skipped_members() {
    let mut sim = without_workload(&["m02"]);
    sim.settle();
    sim.edit(|spec| spec.if_missing = None);
    sim.run_to_completion();
    assert_eq!((sim.reason(), sim.runs_started()), ("WorkloadMissing", 1));
    sim.edit(|spec| spec.if_missing = Some("Skip".to_owned()));
    sim.run_to_completion();
    assert_eq!(sim.reason(), "done");
}

#[test]
fn rule_21_every_run_reevaluates_which_members_to_skip() {
    let mut sim = without_workload(&["m02"]);
    sim.run_to_completion();
    sim.agents.get_mut("m02").unwrap().live_images = Some(images("v1"));
    sim.agents.get_mut("m05").unwrap().live_images = None;
    sim.edit(|spec| spec.image = Some("v3".to_owned()));
    sim.run_to_completion();
    assert_eq!(sim.agents["m02"].live_images, Some(images("v3")));
    assert_eq!((sim.reason(), sim.state.phase_of(&"m05".into())), ("done", MemberPhase::Skipped));
}

#[test]
fn rule_21_deselected_skipped_member_is_withdrawn() {
    let mut sim = without_workload(&["m02"]);
    sim.run_to_completion();
    sim.add_member("m02", "test");
    assert_eq!(sim.decide_commands(), ["Withdraw m02: run 1 v2"]);
    sim.settle();
    assert!(!sim.state.members.contains_key("m02"));
}
