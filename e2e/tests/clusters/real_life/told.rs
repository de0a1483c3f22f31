//! Messages of a rollout that went wrong: one sentence with the cause and with what to do, also afterwards.

use crds::Phase;
use e2e::playground::Playground;

use super::{IMAGE, ends, found, on_members, revisions_in};
use crate::common::{CANARY, apply, assert_says, eventually, kubectl, on, until_phase, until_waiting};

const BEFORE: &str = include_str!("told-before.yaml");

/// The command in the message works as it is printed, also for somebody who comes the day after.
pub(super) async fn the_cause_is_told_with_a_command_that_works_as_it_is_printed(playground: &Playground) {
    on_members(playground, &BEFORE.replace("NAMESPACE", "told")).await;
    let canary = kubectl(playground, CANARY);
    canary.ok(&["rollout", "status", "-n", "told", "deployment/app"]).await.unwrap();
    canary.ok(&["label", "namespace", "told", "pod-security.kubernetes.io/enforce=restricted"]).await.unwrap();
    ends(playground, ("told", 1), revisions_in(include_str!("told.yaml"))[0], Phase::RolledBack).await;
    let told = until_waiting(playground, "told", "Quarantined").await.waiting_on.unwrap().message;
    let words =
        ["Deployment told/app is as it was before", "prod-us-east: not healthy within 20 s", "violates PodSecurity"];
    assert_says(&told, &words);
    canary.ok(&["label", "namespace", "told", "pod-security.kubernetes.io/enforce-"]).await.unwrap();
    let (_, command) = told.rsplit_once("kubectl clusterrollout ").unwrap();
    playground.plugin().ok(&command.split(' ').collect::<Vec<_>>()).await.unwrap();
    until_phase(playground, "told", Phase::Succeeded).await;
}

/// Nothing that is offered rolls the bad image out again.
pub(super) async fn what_cannot_be_taken_back_is_named_until_it_goes_back_by_itself(playground: &Playground) {
    on_members(playground, &BEFORE.replace("NAMESPACE", "stuck")).await;
    apply(playground, revisions_in(include_str!("told.yaml"))[1]).await;
    until_canary_runs(playground, "registry.example.com/app:never-ready-2").await;
    kubectl(playground, CANARY).apply(include_str!("told-webhook.yaml")).await.unwrap();
    let told = until_waiting(playground, "stuck", "RollbackIncomplete").await.waiting_on.unwrap().message;
    let words = "prod-us-east could not be taken back and may still run app=registry.example.com/app:never-ready-2: ";
    assert!(told.starts_with(words) && told.contains("gate.told.example.com"), "{told}");
    let explained = playground.plugin().ok(&["explain", "stuck"]).await.unwrap();
    assert!(!explained.contains("kubectl clusterrollout retry"), "{explained}");
    let webhook = ["delete", "validatingwebhookconfiguration", "told-left-behind"];
    on(playground, CANARY, &webhook).await;
    until_canary_runs(playground, "registry.example.com/app:v1").await;
}

async fn until_canary_runs(playground: &Playground, image: &str) {
    eventually(&format!("the canary to run {image}"), || async {
        let images = found(playground, "stuck", "deployment/app", IMAGE).await;
        Ok(if images[0] == image { Ok(()) } else { Err(format!("{images:?}")) })
    })
    .await;
}
