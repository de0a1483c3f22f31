//! Property test for rule 94: whatever happens around a no-op, no member of prod is changed without an approval.

use proptest::prelude::*;
use rollout_core::Reachability;

use crate::simulation::scenarios::config;
use crate::simulation::stages::staged;
use crate::simulation::{Simulation, images};

/// The first three are there from the start.
const MEMBERS: [&str; 6] = ["dev1", "prod1", "prod2", "dev2", "prod3", "prod4"];
const STAGES: [[(&str, &str); 2]; 3] = [
    [("dev", "soak: 30"), ("prod", "approvalBefore: Required")],
    [("dev", "approvalBefore: Required"), ("prod", "approvalBefore: Required, soak: 30")],
    [("dev", ""), ("prod-new", "approvalBefore: Required, steps: [{setWeight: 50, pods: 1}]")],
];

#[derive(Clone, Debug)]
enum Event {
    Decide,
    Report(usize),
    Settle,
    Join(usize),
    /// A user sets another image, on a member that has no `Apply` assignment.
    SetImage(usize),
    Reach(usize, bool),
    Cordon(usize, bool),
    Pause(bool),
    Edit(usize),
    LoseStore,
}

fn event() -> impl Strategy<Value = Event> {
    let member = || 0..MEMBERS.len();
    prop_oneof![
        8 => Just(Event::Decide),
        8 => member().prop_map(Event::Report),
        4 => Just(Event::Settle),
        2 => member().prop_map(Event::Join),
        2 => member().prop_map(Event::SetImage),
        1 => (member(), any::<bool>()).prop_map(|(member, is_up)| Event::Reach(member, is_up)),
        1 => (member(), any::<bool>()).prop_map(|(member, is_set)| Event::Cordon(member, is_set)),
        1 => any::<bool>().prop_map(Event::Pause),
        1 => (0..STAGES.len()).prop_map(Event::Edit),
        1 => Just(Event::LoseStore),
    ]
}

/// Applies an event, and returns the member whose image a user has set.
fn apply_event(sim: &mut Simulation, event: &Event) -> Option<&'static str> {
    match *event {
        Event::Decide => drop(sim.decide()),
        Event::Settle => drop(sim.run_for(40)),
        Event::Pause(paused) => sim.edit(|spec| spec.paused = paused),
        Event::Edit(index) => sim.set_stages(&STAGES[index]),
        Event::LoseStore => drop(sim.lose_and_adopt()),
        Event::Join(member) if !sim.agents.contains_key(MEMBERS[member]) => sim.join(MEMBERS[member]),
        Event::Report(member) | Event::SetImage(member) | Event::Reach(member, _) | Event::Cordon(member, _)
            if !sim.agents.contains_key(MEMBERS[member]) => {}
        Event::Join(_) => {}
        Event::Report(member) => drop(sim.reconcile_agent(MEMBERS[member])),
        Event::Cordon(member, is_set) => sim.cordon(MEMBERS[member], is_set),
        Event::Reach(member, is_up) => {
            sim.set_reachability(
                MEMBERS[member],
                if is_up { Reachability::Reachable } else { Reachability::Unreachable },
            );
            sim.upload_all();
        }
        Event::SetImage(member) => {
            let agent = sim.agents.get_mut(MEMBERS[member]).filter(|agent| !agent.has_applied())?;
            agent.live_images = Some(images("v0"));
            return Some(MEMBERS[member]);
        }
    }
    None
}

proptest! {
    #![proptest_config(config(1000))]

    #[test]
    fn rule_94_no_op_opens_no_stage(stages in 0..STAGES.len(), script in proptest::collection::vec(event(), 0..40)) {
        let mut sim = staged(&MEMBERS[..3].join(" "), &STAGES[stages]);
        sim.edit(|spec| spec.image = Some("v1".to_owned()));
        let mut different = Vec::new();
        for event in script.iter().chain([&Event::Settle]) {
            different.extend(apply_event(&mut sim, event).filter(|member| member.starts_with("prod")));
            for member in &different {
                prop_assert_eq!(sim.agents[*member].live_images.as_ref(), Some(&images("v0")), "{}", member);
            }
        }
    }
}
