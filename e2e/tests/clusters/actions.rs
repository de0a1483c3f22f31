//! Approve, abort and retry through the kubectl plugin, subject to the API server's admission policies.

use crate::common::decision_log::decisions;
use crate::common::{
    EAST, V1, V2, V3, WEST, apply, assert_fails, checkout_states, controllers, eventually, member_kubectl,
    members_with, rollout, set_image_manually, shared, wait_for_describe, wait_for_image, wait_for_phase,
    wait_for_reason, wait_for_rolled_out, wait_for_run,
};
use crds::{ActionOutcome, Phase, RolloutAction, RolloutHistory, RunOutcome};
use e2e::harness::CHECKOUT;
use e2e::playground::Playground;
use kube::Api;
use kube::api::ListParams;

const ROLLOUT: &str = "checkout";

/// Alice may approve, abort and retry. Bob may edit the rollout and create actions, but has none of those verbs.
const USER_RBAC: &str = "
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: rollout-editor}
rules:
- {apiGroups: [rollout.example.com], resources: [clusterscoperollouts], verbs: [get, list, watch, patch, update, delete]}
- {apiGroups: [rollout.example.com], resources: [rolloutactions], verbs: [get, list, watch, create]}
- {apiGroups: [rollout.example.com], resources: [namespaces], resourceNames: [shop, dev], verbs: [deploy]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: rollout-owner}
rules:
- {apiGroups: [rollout.example.com], resources: [namespaces], resourceNames: [shop], verbs: [approve, abort, retry]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: rollout-editors}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: rollout-editor}
subjects: [{apiGroup: rbac.authorization.k8s.io, kind: User, name: alice}, {apiGroup: rbac.authorization.k8s.io, kind: User, name: bob}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: rollout-owners}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: rollout-owner}
subjects: [{apiGroup: rbac.authorization.k8s.io, kind: User, name: alice}]
";

/// Returns a rollout to both members that requires approval after the first, and soaks for `soak` seconds.
fn manifest(image: &str, soak: u32) -> String {
    let strategy = format!(
        "{{progressDeadlineSeconds: 20, canary: {{steps: [{{setWeight: 50, pause: 1, approval: Required}}], soak: {soak}}}}}"
    );
    rollout(ROLLOUT, &format!("targetClusters: [{EAST}, {WEST}]"), image, &strategy)
}

#[test]
fn rule_44_approve_abort_and_retry_require_permission() {
    shared::TWO.run(async |playground| {
        playground.kubectl().apply_server_side(USER_RBAC).await.unwrap();
        // Give the first member a different previous image.
        set_image_manually(playground, EAST, V3).await;
        wait_for_image(playground, EAST, V3).await;
        wait_for_rolled_out(playground, Some(EAST), CHECKOUT).await;

        apply(playground, &manifest(V2, 3600)).await;
        rule_09_step_waits_for_approval(playground).await;
        unauthorized_user_is_rejected(playground).await;
        authorized_user_approves(playground).await;
        abort_restores_each_previous_image(playground).await;
        retry_succeeds_after_fix(playground).await;
        rule_06_and_48_undo_restores_revision_from_history(playground).await;
    });
}

async fn rule_09_step_waits_for_approval(playground: &Playground) {
    let status = wait_for_reason(playground, ROLLOUT, "Approval").await;
    assert_eq!((status.phase, status.approval), (Some(Phase::Holding), Some(crds::Approval::Required)));
    wait_for_describe(playground, ROLLOUT, &["kubectl clusterrollout approve checkout --step 1", "ApprovalRequired"])
        .await;
    assert_eq!(members_with(playground, V2).await, [EAST], "no other member is updated before approval");
    let explained = playground.plugin().ok(&["explain", ROLLOUT]).await.unwrap();
    assert!(explained.contains("kubectl clusterrollout approve checkout --step 1"), "{explained}");
    let table = playground.plugin().ok(&["get"]).await.unwrap();
    assert!(table.contains("Holding") && table.contains("Approval"), "{table}");
    let names = playground.plugin().ok(&["get", "-o", "name"]).await.unwrap();
    assert_eq!(names.trim(), "clusterscoperollout.rollout.example.com/checkout");
    let late = playground.plugin().run(&["wait", ROLLOUT, "--wait-on-hold", "--timeout", "1s"]).await.unwrap();
    assert!(!late.success && late.stderr.contains("timed out waiting for rollout checkout"), "{}", late.stderr);
    let completed = playground.plugin().ok(&["complete", "--", "ab"]).await.unwrap();
    assert!(completed.starts_with("abort\t") && completed.ends_with(":4\n"), "{completed}");
}

async fn unauthorized_user_is_rejected(playground: &Playground) {
    let output = playground.plugin().run(&["--as", "bob", "approve", ROLLOUT]).await.unwrap();
    assert_fails(
        &output,
        &["bob", "may not approve rollout", "verb approve in group rollout.example.com on namespaces shop"],
    );
    let output = playground.plugin().run(&["--as", "bob", "abort", ROLLOUT, "--reason", "no"]).await.unwrap();
    assert_fails(&output, &["bob", "may not abort rollout"]);
    // Neither user can create an action in the other's name.
    let forged = action(playground, "alice").await;
    let output = playground.kubectl().run_with_input(&["--as", "bob", "create", "-f", "-"], &forged).await.unwrap();
    assert_fails(&output, &["spec.user is \"alice\", but you are \"bob\""]);
    let output = playground
        .kubectl()
        .run_with_input(&["--as", "alice", "create", "-f", "-"], &action(playground, "bob").await)
        .await
        .unwrap();
    assert_fails(&output, &["spec.user is \"bob\", but you are \"alice\""]);
    // Bob cannot remove the approval, or raise its step's weight so that no member is left to wait for it.
    for steps in ["[{setWeight: 50, pause: 1}]", "[{setWeight: 90, pause: 1, approval: Required}]"] {
        let patch = format!("spec: {{rolloutStrategy: {{canary: {{steps: {steps}}}}}}}");
        let arguments = ["--as", "bob", "patch", "csro", ROLLOUT, "--type", "merge", "--patch", &patch];
        let output = playground.kubectl().run(&arguments).await.unwrap();
        assert_fails(&output, &["bob", "may not remove an approval of"]);
    }
    // Nor can he bypass it by swapping the target members one at a time.
    let patch = format!("spec: {{targetClusters: [{WEST}]}}");
    let arguments = ["--as", "bob", "patch", "csro", ROLLOUT, "--type", "merge", "--patch", &patch];
    assert_fails(&playground.kubectl().run(&arguments).await.unwrap(), &["bob", "may not change the target clusters"]);
    approval_outlives_edits(playground).await;
    stage_approvals_are_protected(playground).await;
    payload_cannot_leave_the_scope_of_its_approval(playground).await;
    assert!(list_actions(playground).await.is_empty(), "no action was stored");
}

/// A rollout without a payload whose second stage has both kinds of approval, and whose third has approvals on pods.
const STAGED_ROLLOUT: &str = "
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: staged, annotations: {rollout.example.com/namespace: shop}}
spec:
  targetClusters: [a, b]
  rolloutStrategy:
    stages:
    - {name: staging, targetClusters: [a], soak: 1h}
    - name: prod
      clusterSelector: {matchLabels: {env: prod}}
      approvalBefore: Required
      steps: [{setWeight: 10, pause: 5m, approval: Required}]
    - name: edge
      clusterSelector: {matchLabels: {env: edge}}
      steps: [{setWeight: 5}, {setWeight: 50, pods: 2, approval: Required}, {setWeight: 60, pods: 20%, approval: Required}]
";

/// Edits of [`STAGED_ROLLOUT`]: original text, replacement, and the denial for a user who may not approve.
const STAGE_EDITS: &[(&str, &str, Option<&str>)] = &[
    ("approvalBefore: Required", "", Some("may not remove an approval")),
    ("setWeight: 10", "setWeight: 100", Some("may not remove an approval")),
    ("name: staging", "name: test", Some("rename or reorder the stages")),
    ("- {name: staging, targetClusters: [a], soak: 1h}", "", Some("rename or reorder the stages")),
    ("[a]", "[a, b]", Some("may not change the clusters of a stage")),
    ("env: prod", "env: none", Some("may not change the clusters of a stage")),
    ("soak: 1h", "optional: true", Some("may not make a stage optional")),
    ("soak: 1h", "soak: 1, maxFailures: 1, analysis: {}, optional: false, approvalBefore: Required", None),
    ("pause: 5m", "pause: 0", None),
    ("pods: 2,", "", MORE_PODS),
    ("pods: 2,", "pods: 3,", MORE_PODS),
    ("pods: 2,", "pods: 2%,", MORE_PODS),
    ("pods: 20%", "pods: 21%", MORE_PODS),
    ("pods: 20%", "pods: 20", MORE_PODS),
    ("{setWeight: 5}", "{setWeight: 49}", MORE_PODS),
    ("{setWeight: 5}", "{setWeight: 50, pods: 20%}", MORE_PODS),
    ("{setWeight: 60,", "{setWeight: 55}, {setWeight: 60,", MORE_PODS),
    ("pods: 2,", "pods: 1,", None),
    ("pods: 20%", "pods: 10%", None),
    ("{setWeight: 5}", "{setWeight: 1, pods: 50%}, {setWeight: 40, pods: 2}", None),
    ("pause: 5m", "pods: 1", None),
    ("20%, approval: Required}", "20%, approval: Required}, {setWeight: 90}", None),
];
const MORE_PODS: Option<&str> = Some("may not update more pods before an approval");

async fn stage_approvals_are_protected(playground: &Playground) {
    let kubectl = playground.kubectl();
    apply(playground, STAGED_ROLLOUT).await;
    for &(original, replacement, denial) in STAGE_EDITS {
        let patch = STAGED_ROLLOUT.replace(original, replacement);
        let arguments = ["--as", "bob", "patch", "csro/staged", "--dry-run=server", "--type=merge", "--patch", &patch];
        let output = kubectl.run(&arguments).await.unwrap();
        match denial {
            Some(expected) => assert_fails(&output, &[expected]),
            None => assert!(output.success, "{replacement}: {}", output.stderr),
        }
    }
    // The largest pipeline stays within the cost limits of admission.
    let steps: Vec<_> = (1..=32).map(|n| format!("{{setWeight: {n}, pods: '{n}%', approval: Required}}")).collect();
    let stage = |n| format!("{{name: s{n}, targetClusters: [a], steps: [{}]}}", steps.join(", "));
    let stages: Vec<_> = (0..16).map(stage).collect();
    let largest = format!("spec: {{rolloutStrategy: {{stages: [{}]}}}}", stages.join(", "));
    kubectl.ok(&["patch", "csro/staged", "--type=merge", "--patch", &largest]).await.unwrap();
    kubectl
        .ok(&["--as", "bob", "patch", "csro/staged", "--type=merge", "--patch", "spec: {paused: true}"])
        .await
        .unwrap();
    kubectl.ok(&["delete", "csro/staged", "--timeout", "60s"]).await.unwrap();
}

/// Bob can neither prepare a run without the approval, nor skip it by reordering the steps.
async fn approval_outlives_edits(playground: &Playground) {
    let kubectl = playground.kubectl();
    let patch = ["--as", "bob", "patch", "csro", ROLLOUT, "--type", "merge", "--patch"];
    for (change, expected) in [
        ("spec: {rolloutStrategy: {order: {spreadBy: region}}}", "may not change the cluster order"),
        ("spec: {rolloutStrategy: {canary: null, stages: [{name: a, targetClusters: [a]}]}}", "may not switch between"),
        ("metadata: {ownerReferences: [{apiVersion: v1, kind: Node, name: gone, uid: gone}]}", "may not add an owner"),
    ] {
        assert_fails(&kubectl.run(&[&patch[..], &[change]].concat()).await.unwrap(), &["bob", expected]);
    }
    let deletion = kubectl.run(&["--as", "bob", "delete", "csro", ROLLOUT]).await.unwrap();
    assert_fails(&deletion, &["bob", "may not delete rollout", "requires verb approve"]);
    let (approval, plain) = ("{setWeight: 50, pause: 1, approval: Required}", "{setWeight: 50}");
    for (steps, step) in
        [(format!("{plain}, {approval}"), 2), (format!("{approval}, {plain}"), 1), (approval.into(), 1)]
    {
        let change = format!("spec: {{rolloutStrategy: {{maxConcurrency: 2, canary: {{steps: [{steps}]}}}}}}");
        let output = ["-o", "jsonpath={.metadata.generation}"];
        let generation = kubectl.ok(&[&patch[..], &[change.as_str()], &output].concat()).await.unwrap();
        let status = crate::common::wait_for_status(playground, ROLLOUT, "to wait for the approval again", |status| {
            let is_waiting = status.waiting_on.as_ref().is_some_and(|waiting| waiting.reason.as_str() == "Approval");
            is_waiting && status.step == step && status.observed_generation.to_string() == generation.trim()
        })
        .await;
        assert_eq!((status.pending_approvals, status.counts.assigned), (vec![50], 1));
    }
}

/// In another namespace, the permission to remove the approval would be checked against the wrong scope.
async fn payload_cannot_leave_the_scope_of_its_approval(playground: &Playground) {
    let kubectl = playground.kubectl();
    let manifests = |namespace: &str| {
        format!("manifests: [{{apiVersion: v1, kind: ConfigMap, metadata: {{namespace: {namespace}, name: flags}}}}]")
    };
    let strategy = "rolloutStrategy: {canary: {steps: [{setWeight: 50, approval: Required}]}}";
    let header = "apiVersion: rollout.example.com/v1alpha1\nkind: ClusterScopeRollout\nmetadata: {name: flags}";
    apply(playground, &format!("{header}\nspec: {{targetClusters: [absent], {strategy}, {}}}", manifests("shop")))
        .await;
    let patch = format!("spec: {{{}}}", manifests("dev"));
    let output = kubectl.run(&["--as", "bob", "patch", "csro", "flags", "--type", "merge", "--patch", &patch]).await;
    assert_fails(&output.unwrap(), &["bob", "may not remove a namespace or kind"]);
    kubectl.ok(&["--as", "alice", "delete", "csro", "flags", "--timeout", "60s"]).await.unwrap();
}

/// Returns an approval of the current step in the given user's name.
async fn action(playground: &Playground, user: &str) -> String {
    let kubectl = playground.kubectl();
    let found = kubectl.ok(&["get", "csro", ROLLOUT, "-o", "jsonpath={.metadata.uid} {.status.revision}"]);
    let found = found.await.unwrap();
    let (uid, revision) = found.split_once(' ').unwrap();
    format!(
        "apiVersion: rollout.example.com/v1alpha1
kind: RolloutAction
metadata: {{generateName: manual-}}
spec: {{rollout: {{name: {ROLLOUT}, uid: {uid}}}, run: 1, step: 1, revision: '{revision}', action: Approve, user: {user}, scopes: {{namespaces: [shop]}}}}
"
    )
}

/// Each of the three edits has started a run.
async fn authorized_user_approves(playground: &Playground) {
    let other = playground.plugin().run(&["--as", "alice", "approve", ROLLOUT, "--step", "2"]).await.unwrap();
    assert_fails(&other, &["cannot approve step 2: run 4 is at step 1"]);
    let other = playground.plugin().run(&["--as", "alice", "approve", ROLLOUT, "--revision", "0000000"]).await.unwrap();
    assert_fails(&other, &["cannot approve revision 0000000: rollout checkout is at v2 ("]);
    let message = wait_for_reason(playground, ROLLOUT, "Approval").await.waiting_on.unwrap().message_with_steps();
    let (_, suggested) = message.rsplit_once("kubectl clusterrollout ").unwrap();
    assert!(suggested.starts_with("approve checkout --step 1 --revision "), "{message}");
    let arguments: Vec<_> = ["--as", "alice"].into_iter().chain(suggested.split(' ')).collect();
    let stdout = playground.plugin().ok(&arguments).await.unwrap();
    assert!(stdout.starts_with("approve checkout v2 ("), "{stdout}");
    assert!(stdout.ends_with("), run 4, step 1: applied: Step 1 is approved, and the run continues\n"), "{stdout}");
    wait_for_reason(playground, ROLLOUT, "Soak").await;
    assert_eq!(members_with(playground, V2).await, [EAST, WEST]);
    let late = playground.plugin().run(&["--as", "alice", "approve", ROLLOUT]).await.unwrap();
    assert_fails(&late, &["rejected", "Step 2 of run 4 does not set approval: Required"]);
    wait_for_describe(playground, ROLLOUT, &["Approved", "Step 1 of run 4 approved by alice"]).await;
}

async fn abort_restores_each_previous_image(playground: &Playground) {
    let arguments = ["--as", "alice", "abort", ROLLOUT, "--reason", "orders are lost", "-o", "json"];
    let stdout = playground.plugin().ok(&arguments).await.unwrap();
    let object: RolloutAction = serde_json::from_str(&stdout).unwrap();
    assert_eq!((object.spec.user.as_str(), object.status.unwrap().outcome), ("alice", ActionOutcome::Applied));
    let status = wait_for_phase(playground, ROLLOUT, Phase::RolledBack).await;
    assert_eq!((status.counts.rolled_back, status.quarantined_revisions.len()), (2, 1));
    let images: Vec<_> = checkout_states(playground).await.into_iter().map(|(_, image, _)| image).collect();
    assert_eq!(images, [V3, V1]);
    assert!(!playground.plugin().run(&["wait", ROLLOUT]).await.unwrap().success, "wait fails after a rollback");
    wait_for_describe(playground, ROLLOUT, &["aborted by alice (orders are lost)", "kubectl clusterrollout retry"])
        .await;
    let again = playground.plugin().run(&["--as", "alice", "abort", ROLLOUT, "--reason", "again"]).await.unwrap();
    assert_fails(&again, &["rejected", "was already rolled back"]);
}

/// The first retry fails because all nodes of the first member are cordoned. The second succeeds after they are
/// uncordoned.
async fn retry_succeeds_after_fix(playground: &Playground) {
    apply(playground, &manifest(V2, 1)).await;
    let member = member_kubectl(playground, EAST);
    let nodes = member.ok(&["get", "nodes", "-o", "name"]).await.unwrap();
    let nodes: Vec<&str> = nodes.lines().collect();
    member.ok(&[&["cordon"], nodes.as_slice()].concat()).await.unwrap();
    retry(playground, "the database is larger").await;
    wait_for_run(playground, ROLLOUT, 5, Phase::RolledBack).await;
    member.ok(&[&["uncordon"], nodes.as_slice()].concat()).await.unwrap();
    retry(playground, "the nodes are back").await;
    wait_for_reason(playground, ROLLOUT, "Approval").await;
    playground.plugin().ok(&["--as", "alice", "approve", ROLLOUT]).await.unwrap();
    let waited = playground.plugin().ok(&["wait", ROLLOUT]).await.unwrap();
    let last_line = ")   Succeeded (not measured)   requests (no Prometheus source is configured)\n";
    assert!(waited.contains("RESULT") && waited.ends_with(last_line), "{waited}");
    let done = wait_for_phase(playground, ROLLOUT, Phase::Succeeded).await;
    assert_eq!((done.run, done.counts.healthy), (6, 2));
    assert_eq!(done.quarantined_revisions, []);
    assert_eq!(members_with(playground, V2).await, [EAST, WEST]);
}

/// Undoes a payload that awaits approval: first to the accepted revision by default, then to an explicit revision.
async fn rule_06_and_48_undo_restores_revision_from_history(playground: &Playground) {
    apply(playground, &manifest(V3, 1)).await;
    wait_for_run(playground, ROLLOUT, 7, Phase::Holding).await;
    let url = controllers::dashboard_url(playground);
    let plugin_args = |arguments: &[&str]| -> Vec<String> {
        let mut all = vec!["--as", "alice"];
        all.extend(arguments);
        all.extend(["--controller", url.as_str()]);
        all.into_iter().map(str::to_owned).collect()
    };
    let unknown = playground.plugin().run(&plugin_args(&["undo", ROLLOUT, "--to-revision", "zzzz"])).await.unwrap();
    assert_fails(&unknown, &["revision \"zzzz\" not found in rollout checkout"]);
    let stdout = playground.plugin().ok(&plugin_args(&["undo", ROLLOUT])).await.unwrap();
    assert!(stdout.starts_with("clusterscoperollout/checkout spec restored to revision "), "{stdout}");
    let again = playground.plugin().run(&plugin_args(&["undo", ROLLOUT])).await.unwrap();
    assert_fails(&again, &["nothing to undo: rollout checkout has no other accepted revision"]);
    wait_for_run(playground, ROLLOUT, 8, Phase::Succeeded).await;
    let json = playground.plugin().ok(&plugin_args(&["history", ROLLOUT, "-o", "json"])).await.unwrap();
    let history: RolloutHistory = serde_json::from_str(&json).unwrap();
    let runs = history.runs.last_chunk::<5>().unwrap();
    let outcomes: Vec<_> = runs.iter().map(|run| run.outcome).collect();
    let ended = [RunOutcome::Aborted, RunOutcome::RolledBack, RunOutcome::Succeeded, RunOutcome::Reverted];
    assert_eq!(outcomes, ended.into_iter().chain([RunOutcome::Succeeded]).map(Some).collect::<Vec<_>>());
    assert_eq!(history.accepted_revision.as_ref(), Some(&runs[4].revision));
    assert_eq!(history.payloads[&runs[3].revision].workload().unwrap().images["app"], V3);
    let table = playground.plugin().ok(&plugin_args(&["history", ROLLOUT])).await.unwrap();
    assert!(table.contains("aborted by alice") && table.contains("Reverted"), "{table}");
    let reverted = runs[3].revision.to_string();
    playground.plugin().ok(&plugin_args(&["undo", ROLLOUT, "--to-revision", &reverted[..8]])).await.unwrap();
    wait_for_run(playground, ROLLOUT, 9, Phase::Holding).await;
}

async fn retry(playground: &Playground, reason: &str) {
    let stdout = playground.plugin().ok(&["--as", "alice", "retry", ROLLOUT, "--reason", reason]).await.unwrap();
    assert!(stdout.contains("applied: Revision "), "{stdout}");
}

#[test]
#[ignore = "make test-long"]
fn rule_44_action_is_applied_once_across_leader_crash() {
    shared::REPLICATED.run(async |playground| {
        apply(playground, &manifest(V2, 3600)).await;
        wait_for_reason(playground, ROLLOUT, "Approval").await;
        // Crash after the decision but before the commit.
        crash_leader_during(playground, "decide", &["approve", ROLLOUT]).await;
        wait_for_reason(playground, ROLLOUT, "Soak").await;
        assert_eq!(count_events(playground, "Approved").await, 1);
        assert_eq!(count_events(playground, "ApprovalRequired").await, 1);
        // Crash after the commit but before publishing to the hub.
        crash_leader_during(playground, "publish", &["abort", ROLLOUT, "--reason", "a test"]).await;
        wait_for_phase(playground, ROLLOUT, Phase::RolledBack).await;
        assert_eq!(count_events(playground, "Aborted").await, 1);
        eventually("both actions to have an outcome", || async {
            let all = list_actions(playground).await;
            let outcomes: Vec<_> = all.iter().map(|action| action.status.clone().unwrap_or_default().outcome).collect();
            Ok(if outcomes == [ActionOutcome::Applied; 2] { Ok(()) } else { Err(format!("{outcomes:?}")) })
        })
        .await;
        let images: Vec<_> = checkout_states(playground).await.into_iter().map(|(_, image, _)| image).collect();
        assert_eq!(images, [V1, V1]);
    });
}

/// Submits an action and crashes the leader at the given stage of processing it.
async fn crash_leader_during(playground: &Playground, stage: &str, action: &[&str]) {
    let leader = controllers::leader(playground).await;
    controllers::arm_fault(playground, stage);
    let stdout = playground.plugin().ok(&[action, &["--wait", "120"]].concat()).await.unwrap();
    assert!(stdout.contains(": applied: "), "{stdout}");
    assert!(!playground.fault_file().exists(), "the fault at {stage} was not triggered");
    assert_eq!(playground.pid(&leader).unwrap(), None, "{leader} should have crashed");
    playground.start_part(&leader).await.unwrap();
}

/// Returns the number of recorded Events with this reason.
async fn count_events(playground: &Playground, reason: &str) -> usize {
    let records = decisions(playground, ROLLOUT).await.unwrap();
    let events = records.iter().flat_map(|record| record["events"].as_array().into_iter().flatten());
    events.filter(|event| event["reason"] == reason).count()
}

async fn list_actions(playground: &Playground) -> Vec<RolloutAction> {
    let api: Api<RolloutAction> = Api::all(playground.hub().client().await.unwrap());
    api.list(&ListParams::default()).await.unwrap().items
}
