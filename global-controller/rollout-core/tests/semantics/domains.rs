//! Rule 7 with `order`: priorities and failure domains.

use crds::ReportOutcome;
use rollout_core::{MemberName, select_members};

use crate::simulation::{Simulation, Spec};

/// Returns a fleet of members given as `name/priority/region`. Priority and region are optional.
fn fleet(rollout_order: &str, steps: &str, members: &[&str]) -> Simulation {
    let spec = Spec::selecting(steps).with(|spec| spec.order = Some(rollout_order.to_owned()));
    let mut sim = Simulation::new(spec, &[]);
    for member in members {
        let mut parts = member.split('/');
        let name = parts.next().unwrap();
        sim.add_member(name, "prod");
        for key in ["priority", "region"] {
            if let Some(value) = parts.next().filter(|value| !value.is_empty()) {
                sim.set_label(name, key, value);
            }
        }
    }
    sim
}

fn planned(rollout_order: &str, members: &[&str]) -> Vec<MemberName> {
    let sim = fleet(rollout_order, "[{setWeight: 10}]", members);
    select_members(sim.rollout().unwrap(), &sim.inputs().members).members
}

#[test]
fn rule_07_lower_priority_values_come_first_and_unlabeled_members_last() {
    let members = ["a", "b/20", "c/9", "d/-1", "e/soon", "f/9"];
    assert_eq!(planned("{priorityLabel: priority}", &members), ["d", "c", "f", "b", "a", "e"]);
}

#[test]
fn rule_07_named_targets_come_first() {
    let mut sim = fleet("{priorityLabel: priority}", "[{setWeight: 10}]", &["a/3", "b/2", "c/1"]);
    sim.edit(|spec| spec.targets = vec!["a".to_owned()]);
    assert_eq!(select_members(sim.rollout().unwrap(), &sim.inputs().members).members, ["a", "c", "b"]);
}

#[test]
fn rule_07_domains_alternate_and_the_last_member_of_each_comes_last() {
    let members = ["a1//east", "a2//east", "a3//east", "b1//west", "b2//west", "c1//north", "n"];
    let planned = planned("{spreadBy: region}", &members);
    assert_eq!(planned, ["a1", "b1", "a2", "n", "c1", "b2", "a3"]);
    // Holds for every wave size that leaves as many members as there are domains.
    for wave in 1..=members.len() - 4 {
        for domain in ["a", "b", "c", "n"] {
            let all = planned.iter().filter(|name| name.starts_with(domain)).count();
            let taken = planned.iter().take(wave).filter(|name| name.starts_with(domain)).count();
            assert!(taken < all, "a first wave of {wave} contains all of domain {domain}");
        }
    }
}

#[test]
fn rule_07_domains_alternate_within_a_priority() {
    let members = ["a/1/east", "b/1/east", "c/2/east", "d/1/west", "e/2/west", "f/2/west"];
    assert_eq!(planned("{priorityLabel: priority, spreadBy: region}", &members), ["a", "d", "b", "e", "c", "f"]);
}

#[test]
fn rule_12_updating_members_per_domain_stay_within_max_per_domain() {
    let members = ["a1//east", "a2//east", "a3//east", "b1//west", "b2//west"];
    for (limit, expected) in [("1", (1, 1)), ("\"40%\"", (2, 1)), ("3", (3, 2))] {
        let order = format!("{{spreadBy: region, maxPerDomain: {limit}}}");
        let mut sim = fleet(&order, "[{setWeight: 100}]", &members);
        sim.edit(|spec| spec.max_concurrency = Some("5".to_owned()));
        sim.decide();
        sim.send_reports(&["a1", "a2", "a3", "b1", "b2"], ReportOutcome::Observed);
        let assignments = sim.decide_commands();
        let assigned_in =
            |domain: char| assignments.iter().filter(|order| order.starts_with(&format!("Apply {domain}"))).count();
        assert_eq!((assigned_in('a'), assigned_in('b')), expected, "{limit}: {assignments:?}");
        sim.settle();
        assert_eq!(sim.applied_members().len(), 5, "the others follow once these are healthy");
    }
}

#[test]
fn rule_07_max_per_domain_requires_spread_by() {
    let problems = |order: &str| {
        let spec = Spec::selecting("[{setWeight: 10}]").with(|spec| spec.order = Some(order.to_owned()));
        spec.validate().unwrap_err().iter().map(ToString::to_string).collect::<Vec<_>>()
    };
    assert_eq!(
        problems("{maxPerDomain: 1}"),
        [
            "spec.rolloutStrategy.order: \"{}\": must set priorityLabel, spreadBy or both",
            "spec.rolloutStrategy.order.maxPerDomain: \"1\": requires spreadBy, which defines the domains",
        ]
    );
    assert_eq!(
        problems("{spreadBy: region, maxPerDomain: 0}"),
        ["spec.rolloutStrategy.order.maxPerDomain: \"0\": must be 1 to 100000, or \"1%\" to \"100%\""]
    );
}
