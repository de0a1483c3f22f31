//! Rule 53: members whose agents reach the wrong cluster, and members that are rebound.

use crds::{Binding, Phase};
use rollout_core::Reachability;

use crate::simulation::Simulation;

fn fleet() -> Simulation {
    let mut sim = Simulation::with_targets(&["m1", "m2"], "[{setWeight: 50, pause: 60}]");
    sim.members.get_mut("m1").unwrap().binding = Binding { serial: 1, cluster_id: "old".to_owned() };
    sim
}

fn displace(sim: &mut Simulation) {
    let member = sim.members.get_mut("m1").unwrap();
    (member.mismatch, member.reachable) = (Some("Rebind it".to_owned()), Reachability::Unreachable);
}

fn rebind(sim: &mut Simulation) {
    let member = sim.members.get_mut("m1").unwrap();
    (member.mismatch, member.reachable) = (None, Reachability::Reachable);
    member.binding = Binding { serial: 2, cluster_id: "new".to_owned() };
    let agent = sim.agents.get_mut("m1").unwrap();
    agent.assignment = None;
    agent.live_images.iter_mut().flatten().for_each(|(_, image)| "rebuilt".clone_into(image));
}

#[test]
fn rule_53_mismatch_holds_and_rebinding_observes_the_new_cluster() {
    let starts: [fn(&mut Simulation); 3] = [|_| {}, |sim| drop(sim.settle()), |sim| drop(sim.run_to_completion())];
    for start in starts {
        let mut sim = fleet();
        start(&mut sim);
        displace(&mut sim);
        sim.run_to_completion();
        assert_eq!((sim.reason(), sim.state_of("m1").as_str()), ("ClusterMismatch", "ClusterMismatch: Rebind it"));
        assert!(sim.summary().status.counts.healthy < 2);
        assert_eq!(sim.condition("Ready").status, Some(false));
        rebind(&mut sim);
        sim.run_to_completion();
        assert_eq!((sim.phase(), sim.waiting_on(), sim.summary().status.counts.healthy), (Phase::Succeeded, None, 2));
        let spec = &sim.assignments.get("m1").unwrap().spec;
        assert_eq!(spec.binding.cluster_id, "new");
        assert!(spec.previous.as_ref().unwrap().images.values().all(|image| image == "rebuilt"));
    }
}

#[test]
fn rule_53_new_cluster_never_gets_the_rollback_of_the_old_one() {
    let mut sim = fleet();
    sim.settle();
    displace(&mut sim);
    sim.submit_action(crds::ActionKind::Abort);
    sim.run_to_completion();
    rebind(&mut sim);
    let lines = sim.run_to_completion();
    assert!(lines.iter().all(|line| !line.starts_with("Rollback m1")), "{lines:?}");
    assert!(sim.assignments.get("m1").is_none());
}

#[test]
fn rule_53_renamed_cluster_is_new_and_gets_the_accepted_revision_after_a_rollback() {
    let mut sim = fleet();
    sim.run_to_completion();
    sim.release_image("v3");
    sim.delete_member("m1");
    sim.add_member("m3", "prod");
    let agent = sim.agents.remove("m1").unwrap();
    sim.agents.get_mut("m3").unwrap().live_images = agent.live_images;
    sim.members.get_mut("m3").unwrap().binding = Binding { serial: 2, cluster_id: "old".to_owned() };
    sim.edit(|spec| spec.targets = vec!["m3".to_owned(), "m2".to_owned()]);
    assert_eq!(crate::simulation::events(&sim.settle(), "MemberReleased").len(), 1);
    sim.apply_action(crds::ActionKind::Abort, "v3");
    assert_eq!((sim.phase(), sim.count_running("v2")), (Phase::RolledBack, 2));
}
