//! Property tests for the loss of the store, or the restore of an older backup, at any point of a rollout.
//!
//! No member gets a new assignment until a user resolves the hold, no member gets a revision that was rolled back, and
//! the rollout finishes.

use std::collections::BTreeSet;

use crds::{ActionKind, Intent, Phase, Revision};
use proptest::prelude::*;
use proptest::sample::select;
use rollout_core::{Command, Decision, Reachability};

use crate::simulation::scenarios::{config, image, name, one_of, stages};
use crate::simulation::{Backup, Simulation, Spec, images};

const MEMBERS: usize = 5;

/// An event in a scenario. Members are identified by number.
#[derive(Clone, Debug)]
enum Event {
    ReconcileAll,
    Reconcile(usize),
    AgentDeadline(usize),
    SetReachable(usize, bool),
    /// Sets the image: v2 to v4, or one of two whose pods never become ready.
    Payload(u8),
    AdvanceTime(i64),
    Wake,
    Backup,
    Restore,
    LoseStore,
    Act(ActionKind),
}

fn event() -> impl Strategy<Value = Event> {
    use Event::*;
    let member = 0..MEMBERS;
    prop_oneof![
        10 => Just(ReconcileAll),
        6 => member.clone().prop_map(Reconcile),
        2 => member.clone().prop_map(AgentDeadline),
        4 => (member, proptest::bool::weighted(0.6)).prop_map(|(member, reachable)| SetReachable(member, reachable)),
        3 => (2..7_u8).prop_map(Payload),
        4 => (1..200_i64).prop_map(AdvanceTime),
        6 => Just(Wake),
        1 => Just(Backup),
        1 => Just(Restore),
        3 => Just(LoseStore),
        6 => select(vec![ActionKind::Resume, ActionKind::Abort, ActionKind::Approve, ActionKind::Rollback]).prop_map(Act),
    ]
}

fn spec() -> impl Strategy<Value = Spec> {
    let limit = || one_of(vec![None, None, Some("1"), Some("'40%'")]);
    let rollback = one_of(vec![None, None, Some("{maxConcurrency: 1}"), Some("{mode: Manual}")]);
    let steps =
        select(vec!["[{setWeight: 20, pause: 30}, {setWeight: 60}]", "[{setWeight: 100}]", "[{setWeight: 40}]"]);
    (steps, limit(), limit(), rollback, stages(), any::<bool>()).prop_map(
        |(steps, max_failures, max_unreachable, rollback, stages, queue)| {
            Spec::selecting(steps).with(|spec| {
                spec.max_concurrency = Some("'50%'".to_owned());
                spec.deadline_seconds = Some(60);
                spec.max_failures = max_failures;
                spec.max_unreachable = max_unreachable;
                spec.rollback = rollback;
                // No Prometheus is configured.
                spec.stages = stages.map(|stages| stages.replace(", analysis: {interval: 10s}", ""));
                spec.queue = queue;
            })
        },
    )
}

struct Scenario {
    sim: Simulation,
    backup: Option<Backup>,
    /// All revisions that were ever rolled back.
    quarantined: BTreeSet<Revision>,
}

impl Scenario {
    fn apply_event(&mut self, event: &Event) {
        let sim = &mut self.sim;
        match event {
            Event::ReconcileAll => drop(sim.reconcile_agents()),
            Event::Reconcile(member) => drop(sim.reconcile_agent(&name(*member))),
            Event::AgentDeadline(member) => sim.expire_agent_deadline(&name(*member)),
            Event::SetReachable(member, reachable) => {
                let reach = if *reachable { Reachability::Reachable } else { Reachability::Unreachable };
                sim.set_reachability(&name(*member), reach);
                // Reachable members are asked to upload their assignments.
                sim.upload_all();
            }
            Event::Payload(tag) => sim.edit(|spec| spec.image = Some(image(*tag))),
            Event::AdvanceTime(seconds) => sim.advance(*seconds),
            Event::Wake => sim.now = sim.wake_at.unwrap_or(sim.now),
            Event::Backup => self.backup = Some(sim.backup()),
            Event::Restore => {
                if let Some(backup) = self.backup.clone() {
                    sim.restore(backup);
                    sim.upload_all();
                }
            }
            Event::LoseStore => {
                sim.lose_store();
                sim.upload_all();
            }
            Event::Act(action) => {
                if sim.state.run().is_some() {
                    sim.publish_outcomes();
                    sim.submit_action(*action);
                }
            }
        }
    }

    fn decide(&mut self) {
        let decision = self.sim.propose();
        self.check(&decision);
        self.quarantined.extend(decision.state.header.revisions.quarantined().cloned());
        self.sim.commit(decision);
    }

    /// Decides until no work remains, as the driver does before it handles anything else.
    fn decide_all(&mut self) {
        self.decide();
        while self.sim.more {
            self.decide();
        }
    }

    fn check(&self, decision: &Decision) {
        for command in &decision.commands {
            let Command::Assign { member, spec } = command else { continue };
            let current = self.sim.agents[member.as_str()].assignment.as_ref().map(|assignment| &assignment.spec);
            let repeated = current.is_some_and(|current| {
                current.intent == spec.intent && current.revision == spec.revision && current.workload == spec.workload
            });
            let forward = matches!(spec.intent, Intent::Apply | Intent::Observe);
            let quarantined = self.quarantined.contains(&spec.revision);
            assert!(!forward || !quarantined || repeated, "{member} gets {}, which was rolled back", spec.revision);
            let uploaded = self.sim.members[member].uploaded;
            assert!(!forward || uploaded, "{member} is assigned before it has uploaded its assignment");
            if decision.state.header.rebuilt_at.is_some() && forward {
                assert!(repeated, "{member} gets a new assignment while the rollout is on hold");
            }
        }
    }

    /// Makes all members reachable and resumes the rollout.
    fn heal(&mut self) {
        self.sim.auto_approve = true;
        for member in (0..MEMBERS).map(name) {
            self.sim.set_reachability(&member, Reachability::Reachable);
        }
        self.sim.upload_all();
        self.decide_all();
        self.apply_event(&Event::Act(ActionKind::Resume));
        self.decide_all();
    }
}

proptest! {
    #![proptest_config(config(512))]

    #[test]
    fn rule_42_store_loss_never_reverts_members_or_reapplies_rolled_back_revisions(
        spec in spec(),
        script in proptest::collection::vec(event(), 0..60),
    ) {
        let mut scenario = Scenario { sim: Simulation::with_fleet(0, spec), backup: None, quarantined: BTreeSet::new() };
        for number in 0..MEMBERS {
            scenario.sim.add_member(&name(number), "prod");
            scenario.sim.set_label(&name(number), "ring", ["a", "b", "b", "c", "none"][number]);
            scenario.sim.agents.get_mut(&name(number)).unwrap().live_images = Some(images(&format!("v1-{number}")));
        }
        for event in &script {
            scenario.apply_event(event);
            scenario.decide_all();
        }
        scenario.heal();
        scenario.sim.run_to_completion();
        let status = scenario.sim.summary().status;
        if status.phase == Some(Phase::RolledBack) {
            for (member, agent) in &scenario.sim.agents {
                let live_image = &agent.live_images.as_ref().unwrap()["app"];
                prop_assert!(!live_image.contains("bad"), "{member} still runs {live_image}");
            }
        }
        scenario.sim.edit(|spec| {
            spec.image = Some("v9".to_owned());
            spec.rollback = None;
            spec.queue = false;
        });
        scenario.sim.run_to_completion();
        prop_assert_eq!(scenario.sim.phase(), Phase::Succeeded, "waiting for {:?}", scenario.sim.waiting_on());
        for (member, agent) in &scenario.sim.agents {
            prop_assert_eq!(agent.live_images.as_ref(), Some(&images("v9")), "{}", member);
        }
    }
}
