//! Rule 77: an incident commander freezes a fleet while rollouts are in progress.

use crds::{ClusterScopeRollout, Intent, Phase};
use e2e::kubectl::{Kubectl, Output};
use e2e::playground::Playground;
use kube::Api;
use kube::api::{Patch, PatchParams};

use crate::common::{
    BAD, EAST, MARS, V1, V2, WEST, apply, assert_contains_all, assert_fails, assignment, eventually, members_with,
    rollout, rollout_of, shared, wait_for_image, wait_for_phase, wait_for_reason, wait_for_status,
};

const EXAMPLE: &str = include_str!("../../../examples/freeze.yaml");
const TENANT_ROLES: &str = include_str!("../../../examples/rbac.yaml");
const COMMANDER: &str = "--as=ines --as-group=incident-commanders";
const TENANT: &str = "--as=dev --as-group=shop-developers";
const ORDINARY: &str = "apiVersion: rollout.example.com/v1alpha1
kind: RolloutPolicy
metadata: {name: freeze-in-name-only}
spec: {namespaces: [payments]}
";

#[test]
#[ignore = "make test-long"]
fn rule_77_freeze_withholds_updates_while_a_failing_member_rolls_back() {
    shared::THREE.run(async |playground| {
        let (hub, plugin) = (playground.kubectl(), playground.plugin());
        create_roles_and_policies(playground).await;
        assign_to_disconnected_member(playground).await;

        // The failure of the first member frees the slot for the second.
        let strategy =
            "{maxConcurrency: 1, maxFailures: 1, progressDeadlineSeconds: 15, minReadySeconds: 0, canary: {steps: [{setWeight: 100}]}}";
        apply(playground, &rollout("failing", &format!("targetClusters: [{EAST}, {WEST}]"), BAD, strategy)).await;
        eventually("one member to run the bad image", || async {
            Ok(members_with(playground, BAD).await.pop().ok_or_else(String::new))
        })
        .await;
        let frozen = run(&plugin, COMMANDER, "freeze --all -n shop --for=1h --reason=INC-7", "").await;
        assert_contains_all(&frozen.stdout, &["all clusters (3) in namespace shop", "(in 1h)"]);

        playground.start_part(&format!("{MARS}/agent")).await.unwrap();
        let status = wait_for_reason(playground, "undelivered", "Frozen").await;
        assert_contains_all(&status.waiting_on.unwrap().message, &["ines", "INC-7", MARS]);
        wait_for_status(playground, "failing", "to roll back one member and wait", |status| {
            status.counts.rolled_back == 1
                && status.waiting_on.as_ref().is_some_and(|waiting| waiting.reason.as_str() == "Frozen")
        })
        .await;
        assert_eq!(assignment(playground, MARS, "undelivered").await.unwrap().spec.intent, Intent::Observe);
        assert_eq!(members_with(playground, V1).await.len(), 3);

        hub.ok(&["delete", "csro", "failing"]).await.unwrap();
        let first = run(&plugin, COMMANDER, "unfreeze -l env==prod", "").await;
        assert_contains_all(&first.stdout, &["freeze-audit deleted", "remain", "ines", "INC-7"]);
        assert!(run(&plugin, COMMANDER, "unfreeze --all", "").await.success);
        wait_for_image(playground, MARS, V2).await;
        wait_for_phase(playground, "undelivered", Phase::Succeeded).await;
        assert_eq!(
            hub.ok(&["get", "ropol", "-o=jsonpath={.items[*].metadata.name}"]).await.unwrap(),
            "freeze-in-name-only"
        );
        delete_roles_and_policies(playground).await;
    });
}

fn roles_and_policies() -> String {
    [EXAMPLE, &TENANT_ROLES.replace("cart]", "during-freeze]"), ORDINARY].join("---\n")
}

async fn create_roles_and_policies(playground: &Playground) {
    apply(playground, &roles_and_policies()).await;
    let plugin = playground.plugin();
    eventually("the commander to list freezes", || async {
        let output = run(&plugin, COMMANDER, "freeze --list", "").await;
        Ok(if output.stdout.contains("Annual audit") { Ok(()) } else { Err(output.stderr) })
    })
    .await;
}

async fn delete_roles_and_policies(playground: &Playground) {
    let delete = ["delete", "--ignore-not-found", "-f", "-"];
    playground.kubectl().ok_with_input(&delete, &roles_and_policies()).await.unwrap();
}

async fn run(tool: &Kubectl, user: &str, command: &str, input: &str) -> Output {
    let arguments: Vec<_> = user.split_whitespace().chain(command.split(' ')).collect();
    tool.run_with_input(&arguments, input).await.unwrap()
}

/// Commits an `Apply` for a member whose agent has just died.
async fn assign_to_disconnected_member(playground: &Playground) {
    let strategy = "{canary: {steps: [{setWeight: 100}], soak: 0}}";
    let manifest = rollout("undelivered", &format!("targetClusters: [{MARS}]"), V2, strategy);
    apply(playground, &format!("{manifest}  paused: true\n")).await;
    wait_for_status(playground, "undelivered", "to observe the member", |status| {
        status.phase == Some(Phase::Paused) && status.counts.total == 1 && status.clusters.is_empty()
    })
    .await;
    // The rollout must resume before the hub misses the agent. Under load, `kubectl apply` can take longer than that.
    let rollouts: Api<ClusterScopeRollout> = Api::all(playground.hub().client().await.unwrap());
    let resume = Patch::Merge(serde_json::json!({"spec": {"paused": false}}));
    playground.kill_part(&format!("{MARS}/agent")).await.unwrap();
    rollouts.patch("undelivered", &PatchParams::default(), &resume).await.unwrap();
    wait_for_status(playground, "undelivered", "to lose the assigned member", |status| {
        (status.counts.assigned, status.counts.unreachable) == (1, 1)
    })
    .await;
}

#[test]
fn rule_77_commander_can_write_only_signed_freezes() {
    shared::THREE.run(async |playground| {
        create_roles_and_policies(playground).await;
        let (hub, plugin) = (playground.kubectl(), playground.plugin());
        for (command, error) in [
            ("freeze -l env=prd --reason=x", "no cluster matches"),
            ("freeze --all --until=2020-01-01T00:00:00Z --reason=x", "the end must be after"),
            ("freeze --all --reason=", "a value is required"),
            ("unfreeze freeze-in-name-only", "no freeze is named"),
            ("unfreeze -l env=qa", "no freeze has exactly"),
        ] {
            assert_fails(&run(&plugin, COMMANDER, command, "").await, &[error]);
        }
        let anonymous = EXAMPLE.rsplit("---\n").next().unwrap().replace("freeze-audit", "freeze-other");
        let signed = anonymous.replace("  labels:", "  annotations: {rollout.example.com/author: ines}\n  labels:");
        for (manifest, error) in [
            (anonymous, "your own username"),
            (signed.replace("ines", "bob"), "your own username"),
            (signed.replace("Annual audit", "''"), "with the reason"),
            (signed.replace("Deny", "Allow"), "exactly one window"),
            (format!("{signed}  allowedStrategies: [mine]\n"), "exactly one window"),
            (signed.replace("freeze-other", "prod"), "must start with freeze-"),
            (signed.replace("\"true\"", "\"false\""), "not a freeze"),
        ] {
            assert_fails(&run(&hub, COMMANDER, "create --validate=false -f -", &manifest).await, &[error]);
        }
        for (user, command, error) in [
            (COMMANDER, "delete ropol freeze-in-name-only", "not a freeze"),
            (COMMANDER, "label ropol freeze-in-name-only rollout.example.com/freeze=true", "cannot patch"),
            ("", "annotate ropol freeze-audit rollout.example.com/author=ines", "your own username"),
        ] {
            assert_fails(&run(&hub, user, command, "").await, &[error]);
        }
        delete_roles_and_policies(playground).await;
    });
}

#[test]
fn rule_77_tenant_can_neither_change_a_freeze_nor_get_past_it() {
    shared::THREE.run(async |playground| {
        create_roles_and_policies(playground).await;
        let frozen = run(&playground.plugin(), COMMANDER, "freeze --all -n shop --for=1h --reason=INC-7", "").await;
        assert!(frozen.success, "{frozen:?}");
        let freeze = frozen.stdout.split(' ').next().unwrap();
        let hub = playground.kubectl();
        let edit = format!(r#"patch ropol {freeze} --type=merge -p {{"spec":{{"allowExpedite":true}}}}"#);
        for command in [&format!("delete ropol {freeze}"), &edit] {
            assert_fails(&run(&hub, TENANT, command, "").await, &["forbidden"]);
        }
        // An administrator cannot change it in the commander's name.
        assert_fails(&run(&hub, "", &edit, "").await, &["your own username"]);
        let payload = "workload: {kind: StatefulSet, namespace: shop, name: ledger, images: {app: 'ledger:v2'}}";
        let manifest = rollout_of(
            "during-freeze",
            &format!("targetClusters: [{EAST}]"),
            payload,
            "{canary: {steps: [{setWeight: 100}]}}",
        );
        let created = run(&hub, TENANT, "create --validate=false -f -", &manifest).await;
        assert!(created.success, "{created:?}");
        assert_eq!(wait_for_reason(playground, "during-freeze", "Frozen").await.counts.assigned, 0);
        follow_the_way_through(playground, freeze).await;
        delete_roles_and_policies(playground).await;
    });
}

/// Runs the command that the frozen rollout suggests, as the tenant and as the commander.
async fn follow_the_way_through(playground: &Playground, freeze: &str) {
    let steps = wait_for_reason(playground, "during-freeze", "Frozen").await.waiting_on.unwrap().next_steps;
    let suggested = steps.iter().filter_map(|step| step.command.as_ref()).find(|command| command.contains(freeze));
    let command = suggested.unwrap().strip_prefix("kubectl clusterrollout ").unwrap();
    assert_fails(&run(&playground.plugin(), TENANT, command, "").await, &["forbidden"]);
    let replaced = run(&playground.plugin(), COMMANDER, command, "").await;
    assert_contains_all(&replaced.stdout, &[&format!("{freeze} deleted"), "INC-7", "allowed"]);
    let status = wait_for_status(playground, "during-freeze", "to wait for the new freeze", |status| {
        let steps = status.waiting_on.iter().flat_map(|waiting| &waiting.next_steps);
        let commands: Vec<_> = steps.filter_map(|step| step.command.as_ref()).collect();
        matches!(commands[..], [command] if command.contains("expedite during-freeze"))
    })
    .await;
    assert_eq!(status.counts.assigned, 0, "a run that is not expedited stays frozen");
}
