//! Rule 29: a gate sees the errors of a caller, and not which release causes them. `docs/guides/many-services.md` says what follows.

use crds::{ActionKind, Phase};

use crate::simulation::service::{Load, Pods};
use crate::simulation::{Simulation, Spec};

const STEPS: &str = "[{setWeight: 10, pause: 300}, {setWeight: 50, pause: 300}]";

fn serve(share_failing: f64) -> Load {
    Load::new(20.0, 100.0).failing(share_failing)
}

/// Returns a rollout of v2 to four members, which has not started.
fn service() -> Simulation {
    let mut sim = Simulation::with_fleet(4, Spec::selecting(STEPS));
    sim.edit(|spec| spec.soak_seconds = Some(300));
    sim.start_service(|_| serve(0.0));
    sim
}

/// Serves both services side by side. The backend's v2 fails 30% of its requests, and the caller passes those errors on.
fn serve_both(caller: &mut Simulation, backend: &mut Simulation, seconds: i64) {
    for _ in 0..seconds / 10 {
        backend.serve(10, |pods| serve(if pods.tag == "v2" { 0.3 } else { 0.0 }));
        let backend_tags = backend.running_tags();
        let is_bad = |member: &str| {
            backend.agents.keys().zip(backend_tags.split(' ')).any(|(name, tag)| name == member && tag == "v2")
        };
        caller.serve(10, |pods: Pods<'_>| serve(if is_bad(pods.member) { 0.3 } else { 0.0 }));
    }
}

fn list_commands(sim: &Simulation) -> Vec<String> {
    sim.summary().status.waiting_on.unwrap().next_steps.into_iter().filter_map(|step| step.command).collect()
}

#[test]
fn rule_29_good_caller_rolls_back_beside_a_bad_backend_and_passes_its_retry() {
    let (mut caller, mut backend) = (service(), service());
    serve_both(&mut caller, &mut backend, 600);
    backend.assert_fleet("Quarantined", "v1 v1 v1 v1");
    caller.assert_fleet("Quarantined", "v1 v1 v1 v1");
    let expected = ["retry checkout --revision 2821cde --reason REASON", "changes --cluster m01"];
    assert_eq!(list_commands(&caller), expected.map(|command| format!("kubectl clusterrollout {command}")));

    caller.apply_action(ActionKind::Retry, "v2");
    caller.serve_until(3600, |sim| sim.status.phase == Some(Phase::Succeeded), |_| serve(0.0));
    caller.assert_fleet("done", "v2 v2 v2 v2");
}

#[test]
fn rule_29_next_steps_name_the_cluster_that_failed() {
    let mut caller = service();
    caller.serve_until(
        3600,
        |sim| sim.status.phase == Some(Phase::RolledBack),
        |pods| serve(if pods.member == "m02" && pods.tag == "v2" { 0.3 } else { 0.0 }),
    );
    assert_eq!(list_commands(&caller)[1], "kubectl clusterrollout changes --cluster m02");
}
