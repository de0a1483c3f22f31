//! Status messages of failed rollouts state the cause and the next step, and remain available afterwards.

use crds::Phase;
use e2e::playground::Playground;

use super::{IMAGE_PATH, apply_on_members, expect_phase, field_values, revisions_in};
use crate::common::{
    CANARY, apply, assert_contains_all, eventually, kubectl_on, member_kubectl, wait_for_phase, wait_for_reason,
    wait_for_status,
};

const INITIAL_OBJECTS: &str = include_str!("messages-before.yaml");

/// The command in the message works verbatim, even long after the failure.
pub(super) async fn failure_message_has_cause_and_working_command(playground: &Playground) {
    apply_on_members(playground, &INITIAL_OBJECTS.replace("NAMESPACE", "restricted")).await;
    let canary = member_kubectl(playground, CANARY);
    canary.ok(&["rollout", "status", "-n", "restricted", "deployment/app"]).await.unwrap();
    canary.ok(&["label", "namespace", "restricted", "pod-security.kubernetes.io/enforce=restricted"]).await.unwrap();
    expect_phase(playground, ("restricted", 1), revisions_in(include_str!("messages.yaml"))[0], Phase::RolledBack)
        .await;
    let waiting = wait_for_reason(playground, "restricted", "Quarantined").await.waiting_on.unwrap();
    let expected = ["Rolled back: ", "cluster prod-us-east made no progress for 20s", "violates PodSecurity"];
    assert_contains_all(&waiting.message, &expected);
    canary.ok(&["label", "namespace", "restricted", "pod-security.kubernetes.io/enforce-"]).await.unwrap();
    // The short deadline only served to fail quickly. A busy machine would miss it.
    let deadline = r#"{"spec": {"rolloutStrategy": {"progressDeadlineSeconds": 600}}}"#;
    playground.kubectl().ok(&["patch", "csro", "restricted", "--type=merge", "-p", deadline]).await.unwrap();
    let command = waiting.next_steps[0].command.as_ref().unwrap().strip_prefix("kubectl clusterrollout ").unwrap();
    playground.plugin().ok(&command.split(' ').collect::<Vec<_>>()).await.unwrap();
    wait_for_phase(playground, "restricted", Phase::Succeeded).await;
}

/// No suggested command may roll out the bad image again.
pub(super) async fn incomplete_rollback_is_reported_until_it_completes(playground: &Playground) {
    apply_on_members(playground, &INITIAL_OBJECTS.replace("NAMESPACE", "stuck")).await;
    apply(playground, revisions_in(include_str!("messages.yaml"))[1]).await;
    wait_for_canary_image(playground, "registry.example.com/app:never-ready-2").await;
    member_kubectl(playground, CANARY).apply(include_str!("messages-webhook.yaml")).await.unwrap();
    // On a busy machine, the rollback can exceed its deadline before the agent reports the cause.
    let status = wait_for_status(playground, "stuck", "to name the webhook that blocks the rollback", |status| {
        let waiting = status.waiting_on.as_ref();
        waiting.is_some_and(|one| {
            one.reason.as_str() == "RollbackIncomplete" && one.message.contains("gate.stuck.example.com")
        })
    });
    let message = status.await.waiting_on.unwrap().message;
    let expected = "Rollback incomplete on cluster prod-us-east: ";
    assert!(message.starts_with(expected), "{message}");
    assert_contains_all(&message, &["(app=registry.example.com/app:never-ready-2) may still be running"]);
    let explained = playground.plugin().ok(&["explain", "stuck"]).await.unwrap();
    assert!(!explained.contains("kubectl clusterrollout retry"), "{explained}");
    assert_contains_all(&explained, &["Next:      Fix the cause"]);
    let webhook = ["delete", "validatingwebhookconfiguration", "stuck-left-behind"];
    kubectl_on(playground, CANARY, &webhook).await;
    wait_for_canary_image(playground, "registry.example.com/app:v1").await;
}

async fn wait_for_canary_image(playground: &Playground, image: &str) {
    eventually(&format!("the canary to run {image}"), || async {
        let images = field_values(playground, "stuck", "deployment/app", IMAGE_PATH).await;
        Ok(if images[0] == image { Ok(()) } else { Err(format!("{images:?}")) })
    })
    .await;
}
