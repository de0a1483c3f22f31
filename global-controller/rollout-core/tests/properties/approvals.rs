//! Property tests for approvals: nothing but an `Approve` action lets a run exceed the weight of an approval step.

use crds::ActionKind;
use proptest::prelude::*;
use proptest::sample::select;

use crate::any_order::steps;
use crate::simulation::scenarios::{config, name};
use crate::simulation::{Simulation, Spec, images};

/// The number of members at the start. Up to as many again may join.
const MEMBERS: usize = 6;

/// An event that needs no permission to approve.
#[derive(Clone, Debug)]
enum Event {
    Steps(String),
    /// Sets `maxConcurrency` and `maxFailures`.
    Limits(&'static str),
    Pause(bool),
    Act(ActionKind),
    Join(usize),
    NewLeader,
    LoseStore,
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        8 => steps().prop_map(Event::Steps),
        1 => select(vec!["[{setWeight: 100}]", "[{setWeight: 101}]"]).prop_map(|steps| Event::Steps(steps.to_owned())),
        1 => select(vec!["1", "'100%'"]).prop_map(Event::Limits),
        1 => proptest::bool::weighted(0.3).prop_map(Event::Pause),
        4 => select(vec![ActionKind::Resume, ActionKind::Retry]).prop_map(Event::Act),
        1 => (MEMBERS..2 * MEMBERS).prop_map(Event::Join),
        1 => Just(Event::NewLeader),
        2 => Just(Event::LoseStore),
    ]
}

fn apply_event(sim: &mut Simulation, event: Event) {
    match event {
        Event::Steps(steps) => sim.edit(|spec| spec.steps = steps),
        Event::Limits(limit) => {
            sim.edit(|spec| (spec.max_concurrency, spec.max_failures) = (Some(limit.into()), Some(limit.into())));
        }
        Event::Pause(paused) => sim.edit(|spec| spec.paused = paused),
        Event::Act(kind) => drop(sim.submit_action(kind)),
        Event::Join(member) => sim.add_member(&name(member), "prod"),
        Event::NewLeader => sim.start_term(),
        Event::LoseStore => {
            sim.lose_store();
            sim.upload_all();
        }
    }
}

proptest! {
    #![proptest_config(config(100))]

    #[test]
    fn no_edit_updates_more_members_than_a_pending_approval_allows(
        steps in steps().prop_filter("has an approval", |steps| steps.contains("approval")),
        script in proptest::collection::vec((event(), any::<bool>()), 0..16),
    ) {
        let mut sim = Simulation::with_fleet(0, Spec::selecting(&steps));
        for member in 0..MEMBERS {
            sim.add_member(&name(member), "prod");
        }
        let weight = sim.rollout().unwrap().pipeline.stages[0].steps.iter().find(|step| step.approval.is_some()).unwrap().weight;
        sim.settle();
        for (event, decides) in script {
            apply_event(&mut sim, event);
            if decides {
                sim.run_to_completion();
            }
            let updated = sim.agents.values().filter(|agent| agent.live_images == Some(images("v2"))).count();
            prop_assert!(updated <= weight.of(sim.members.len()), "{updated} members updated: {:?}", sim.state.run());
            prop_assert_eq!(&sim.state.accepted_revision().cloned(), &None);
        }
    }
}
