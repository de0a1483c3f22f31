//! Two teams on one hub. Each has full control of its own rollouts and none over the other's.

mod isolation;
mod queries;

use crds::{ClusterScopeRollout, Phase, Scopes};
use e2e::kubectl::{Kubectl, Output};
use e2e::playground::Playground;
use serde_json::{Value, json};

use crate::common::agent_token::{CRDS, StolenToken, Write, apps, core, crd, harmful_metadata};
use crate::common::docs::Shell;
use crate::common::{
    V1, V2, apply, assert_contains_all, controllers, member_kubectl, rollout, rollout_of, shared, wait_for_image,
    wait_for_none, wait_for_phase, wait_for_reason, wait_for_run,
};

const MEMBER: &str = "prod-us-east";
/// Service accounts of the controllers and of the agent.
const CONTROLLER: &str = "system:serviceaccount:rollout-system:global-controller";
const AGENT: &str = "system:serviceaccount:rollout-system:cluster-agent";

/// Ann's team owns namespace `shop` and Ben's owns `pay`. RBAC alone lets both write any rollout.
const USER_RBAC: &str = "
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: rollouts}
rules:
- {apiGroups: [rollout.example.com], resources: [clusterscoperollouts, rolloutactions], verbs: ['*']}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: rollouts}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: rollouts}
subjects: [{apiGroup: rbac.authorization.k8s.io, kind: User, name: ann}, {apiGroup: rbac.authorization.k8s.io, kind: User, name: ben}]
";

fn team_rbac(user: &str, namespace: &str) -> String {
    format!(
        "---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {{name: team-{namespace}}}
rules:
- apiGroups: [rollout.example.com]
  resources: [namespaces]
  resourceNames: [{namespace}]
  verbs: [deploy, approve, abort, retry, resume]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {{name: team-{namespace}}}
roleRef: {{apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: team-{namespace}}}
subjects: [{{apiGroup: rbac.authorization.k8s.io, kind: User, name: {user}}}]
"
    )
}

/// Returns a rollout of a namespace's checkout that requires approval after its only member.
fn rollout_with_approval(name: &str, namespace: &str, image: &str) -> String {
    let strategy = "{canary: {steps: [{setWeight: 100, approval: Required}], soak: 0}}";
    rollout(name, &format!("targetClusters: [{MEMBER}]"), image, strategy)
        .replace("namespace: shop", &format!("namespace: {namespace}"))
}

async fn run_as(kubectl: &Kubectl, user: &str, arguments: &[&str], input: &str) -> Output {
    kubectl.run_with_input(&[&["--as", user], arguments].concat(), input).await.unwrap()
}

#[track_caller]
fn assert_rejected(output: &Output, expected: &str) {
    assert!(
        !output.success && output.stderr.contains(expected),
        "expected a rejection containing {expected:?}: {output:?}"
    );
}

#[track_caller]
fn assert_succeeded(output: &Output) {
    assert!(output.success, "{output:?}");
}

#[test]
fn rule_44_teams_control_only_their_own_rollouts() {
    shared::THREE.run(async |playground| {
        let hub = playground.kubectl();
        hub.apply_server_side(&format!("{USER_RBAC}{}{}", team_rbac("ann", "shop"), team_rbac("ben", "pay")))
            .await
            .unwrap();
        let member = member_kubectl(playground, MEMBER);
        let pay = e2e::playground::samples::workloads("v1")
            .replace("name: shop", "name: pay")
            .replace("namespace: shop", "namespace: pay");
        member.apply_server_side(&pay).await.unwrap();

        for (own, namespace, other) in [("ann", "shop", "ben"), ("ben", "pay", "ann")] {
            let (name, text) = (format!("of-{own}"), rollout_with_approval(&format!("of-{own}"), namespace, V2));
            assert_rejected(
                &run_as(&hub, other, &["create", "-f", "-"], &text).await,
                &format!("on namespaces {namespace}"),
            );
            assert_succeeded(&run_as(&hub, own, &["create", "-f", "-"], &text).await);
            wait_for_reason(playground, &name, "Approval").await;
            check_each_verb(playground, &name, other, own).await;
        }
        // The deletion has returned the member to the accepted revision.
        wait_for_image(playground, MEMBER, V2).await;
        wait_for_none(&member, "roas").await;
        for namespace in ["shop", "pay"] {
            member.ok(&["-n", namespace, "set", "image", "deployment/checkout", &format!("app={V1}")]).await.unwrap();
        }
        manifests_need_permission_per_namespace_and_kind(&hub).await;
        rollout_without_payload_needs_permission(&hub).await;
        action_with_wrong_scopes_is_rejected(playground).await;
        service_accounts_have_least_privilege(playground).await;
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_44_retired_rollout_stays_with_its_team() {
    shared::TWO.run(async |playground| {
        let (hub, plugin) = (playground.kubectl(), playground.plugin());
        let roles = format!("{USER_RBAC}{}{}", team_rbac("ann", "shop"), team_rbac("ben", "pay"));
        hub.apply_server_side(&roles).await.unwrap();
        let payload = "manifests: [{apiVersion: v1, kind: ConfigMap, metadata: {namespace: shop, name: retired}}]";
        let strategy = "{minReadySeconds: 0, canary: {steps: [{setWeight: 100}], soak: 0}}";
        apply(playground, &rollout_of("retired", &format!("targetClusters: [{MEMBER}]"), payload, strategy)).await;
        wait_for_run(playground, "retired", 1, Phase::Succeeded).await;

        let patch = |change| ["patch", "csro", "retired", "--type", "merge", "--patch", change];
        let retire = patch("spec: {manifests: []}");
        assert_rejected(&run_as(&hub, "ben", &retire, "").await, "on namespaces shop");
        assert_rejected(&run_as(&hub, "ann", &patch("spec: {manifests: null}"), "").await, "set manifests: []");
        assert_succeeded(&run_as(&hub, "ann", &retire, "").await);
        wait_for_reason(playground, "retired", "DeletionUnconfirmed").await;
        let images = patch("spec: {workload: {kind: Deployment, namespace: shop, name: checkout, images: {app: v2}}}");
        assert_rejected(&run_as(&hub, "ann", &images, "").await, "workload cannot be set");

        let resume = ["resume", "retired", "--reason", "unused"];
        assert_rejected(&run_as(&plugin, "ben", &resume, "").await, "on namespaces shop");
        assert_succeeded(&run_as(&plugin, "ann", &resume, "").await);
        wait_for_run(playground, "retired", 2, Phase::Succeeded).await;
        let delete = ["delete", "csro", "retired", "--timeout", "60s"];
        assert_rejected(&run_as(&hub, "ben", &delete, "").await, "on namespaces shop");
        assert_succeeded(&run_as(&hub, "ann", &delete, "").await);
    });
}

/// Binds the roles of the example to a `ServiceAccount`, because only that has a token here.
const EXAMPLE_TEAM: &str = "---
{apiVersion: v1, kind: ServiceAccount, metadata: {namespace: default, name: shop-team}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: shop-team-rollout-user}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: rollout-user}
subjects: [{kind: ServiceAccount, namespace: default, name: shop-team}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: shop-team-team-shop}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: team-shop}
subjects: [{kind: ServiceAccount, namespace: default, name: shop-team}]
";

#[test]
fn rule_44_example_role_reads_and_plans_only_its_own_rollouts() {
    shared::THREE.run(async |playground| {
        let hub = playground.kubectl();
        let roles = format!("{}{EXAMPLE_TEAM}", include_str!("../../../examples/rbac.yaml")).replace("cart]", "own]");
        hub.apply_server_side(&roles).await.unwrap();
        let strategy = "{minReadySeconds: 0, canary: {steps: [{setWeight: 100}], soak: 0}}";
        let own = |image| rollout("own", &format!("targetClusters: [{MEMBER}]"), image, strategy);
        apply(playground, &own(V2).replace("own", "foreign").replace("namespace: shop", "namespace: elsewhere")).await;
        for (run, image) in [(1, V1), (2, V2)] {
            apply(playground, &own(image)).await;
            wait_for_run(playground, "own", run, Phase::Succeeded).await;
        }
        let dir = playground.dir().join("team");
        std::fs::create_dir_all(&dir).unwrap();
        std::fs::write(dir.join("own.yaml"), own(V1)).unwrap();
        let shell = Shell::with_tools(&dir).await.with_env("KUBECONFIG", playground.hub().kubeconfig());
        let command =
            |text: &str| format!("kubectl clusterrollout {text} --as system:serviceaccount:default:shop-team 2>&1");
        let refusal = shell.run(&format!("! {}", command("history own"))).await;
        assert_contains_all(&refusal, &["exposed dashboard", "CLUSTERROLLOUT_CONTROLLER", "CLUSTERROLLOUT_TOKEN"]);

        let token = hub.ok(&["-n", "default", "create", "token", "shop-team"]).await.unwrap();
        let shell = shell.with_env("CLUSTERROLLOUT_TOKEN", token);
        let shell = shell.with_env("CLUSTERROLLOUT_CONTROLLER", controllers::dashboard_url(playground));
        for (text, expected) in [
            ("history own", "Succeeded"),
            ("history own --all", "Succeeded"),
            ("history own --run 1", "RunStarted"),
            ("plan -f own.yaml --diff", V1),
            ("get --image checkout", "own"),
            ("undo own", "spec restored"),
        ] {
            let output = shell.run(&command(text)).await;
            assert!(output.contains(expected) && !output.contains("foreign"), "{text}: {output}");
        }
        for (text, expected) in
            [("history foreign", "(403)"), ("plan foreign", "forbidden"), ("undo foreign", "forbidden")]
        {
            assert_contains_all(&shell.run(&format!("! {}", command(text))).await, &[expected]);
        }
        wait_for_image(playground, MEMBER, V1).await;
        hub.ok_with_input(&["delete", "-f", "-"], &roles).await.unwrap();
    });
}

/// Every operation on a rollout is rejected for the other team and allowed for the owning team.
async fn check_each_verb(playground: &Playground, name: &str, other_user: &str, owner: &str) {
    let (hub, plugin) = (playground.kubectl(), playground.plugin());
    let pause = r#"{"spec": {"paused": true}}"#;
    for arguments in [&["patch", "csro", name, "--type", "merge", "--patch", pause][..], &["delete", "csro", name]] {
        assert_rejected(&run_as(&hub, other_user, arguments, "").await, &format!("\"{other_user}\" may not"));
    }
    assert_rejected(&run_as(&plugin, other_user, &["pause", name], "").await, "requires verb deploy");
    for verb in ["approve", "abort", "retry", "resume"] {
        let output = run_as(&plugin, other_user, &[verb, name, "--reason", "mine"], "").await;
        assert_rejected(&output, &format!("\"{other_user}\" may not {verb} rollout \"{name}\""));
        assert_succeeded(&run_as(&plugin, owner, &["can-i", verb, "--rollout", name], "").await);
        let output = run_as(&plugin, other_user, &["can-i", verb, "--rollout", name], "").await;
        assert!(!output.success && output.stdout.starts_with("no - requires"), "{output:?}");
    }
    assert_succeeded(&run_as(&plugin, owner, &["pause", name], "").await);
    assert_succeeded(&run_as(&plugin, owner, &["resume", name], "").await);
    wait_for_reason(playground, name, "Approval").await;
    assert_succeeded(&run_as(&plugin, owner, &["approve", name], "").await);
    assert_succeeded(
        &run_as(&hub, owner, &["patch", "csro", name, "--type", "merge", "--patch", &image(V1)], "").await,
    );
    wait_for_reason(playground, name, "Approval").await;
    assert_succeeded(&run_as(&plugin, owner, &["abort", name, "--reason", "enough"], "").await);
    wait_for_phase(playground, name, Phase::RolledBack).await;
    assert_succeeded(&run_as(&plugin, owner, &["retry", name, "--reason", "again"], "").await);
    wait_for_reason(playground, name, "Approval").await;
    assert_succeeded(&run_as(&hub, owner, &["delete", "csro", name, "--timeout", "60s"], "").await);
}

fn image(image: &str) -> String {
    json!({"spec": {"workload": {"images": {"app": image}}}}).to_string()
}

/// A manifest rollout needs permission in each namespace, and on each cluster-scoped kind.
async fn manifests_need_permission_per_namespace_and_kind(hub: &Kubectl) {
    let rollout = |name: &str, objects: &[Value]| {
        let strategy = json!({"canary": {"steps": [{"setWeight": 100}]}});
        let spec =
            json!({"targetClusters": [MEMBER], "paused": true, "manifests": objects, "rolloutStrategy": strategy});
        json!({"apiVersion": "rollout.example.com/v1alpha1", "kind": "ClusterScopeRollout", "metadata": {"name": name}, "spec": spec})
            .to_string()
    };
    let config = |namespace: &str, name: &str| json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"namespace": namespace, "name": name}});
    let class = json!({"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "fast"}, "provisioner": "x"});
    let create = ["create", "-f", "-"];
    let mixed = rollout("mixed", &[config("shop", "a"), config("pay", "b")]);
    assert_rejected(&run_as(hub, "ann", &create, &mixed).await, "on namespaces pay");
    // Flux would write to Ben's namespace on Ann's behalf.
    let release = |spec: Value| {
        let metadata = json!({"namespace": "shop", "name": "a"});
        let object = json!({"apiVersion": "helm.toolkit.fluxcd.io/v2", "kind": "HelmRelease", "metadata": metadata, "spec": spec});
        rollout("release", &[object, config("shop", "a")])
    };
    for field in crds::TARGET_NAMESPACE_FIELDS {
        assert_rejected(&run_as(hub, "ann", &create, &release(json!({field: "pay"}))).await, "on namespaces pay");
    }
    let own = release(json!({"targetNamespace": "shop", "storageNamespace": null}));
    assert_succeeded(&run_as(hub, "ann", &["create", "--dry-run=server", "-f", "-"], &own).await);
    let classes = rollout("classes", &[config("shop", "a"), class.clone()]);
    assert_rejected(&run_as(hub, "ann", &create, &classes).await, "on kinds storageclass.storage.k8s.io");
    // The same applies to single fields of a cluster-scoped object.
    let field = json!([{"path": "reclaimPolicy", "value": "Retain"}]);
    let mut fields: Value = serde_json::from_str(&rollout("fields", &[])).unwrap();
    fields["spec"]["workload"] =
        json!({"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "name": "fast", "set": field});
    assert_rejected(&run_as(hub, "ann", &create, &fields.to_string()).await, "on kinds storageclass.storage.k8s.io");
    assert_succeeded(&run_as(hub, "ann", &create, &rollout("own", &[config("shop", "a"), config("shop", "b")])).await);
    // Ann can neither extend her rollout into Ben's namespace nor remove his objects from it.
    let grown = json!({"spec": {"manifests": [config("shop", "a"), config("pay", "b")]}}).to_string();
    let patch = ["patch", "csro", "own", "--type", "merge", "--patch"];
    assert_rejected(&run_as(hub, "ann", &[&patch[..], &[grown.as_str()]].concat(), "").await, "on namespaces pay");
    assert_succeeded(&hub.run(&[&patch[..], &[grown.as_str()]].concat()).await.unwrap());
    let shrunk = json!({"spec": {"manifests": [config("shop", "a")]}}).to_string();
    assert_rejected(&run_as(hub, "ann", &[&patch[..], &[shrunk.as_str()]].concat(), "").await, "on namespaces pay");
    let many: Vec<Value> = (0..40).map(|number| config(&format!("n{number}"), "a")).collect();
    assert_rejected(&run_as(hub, "ann", &create, &rollout("many", &many)).await, "on namespaces n0");
    assert_succeeded(&hub.run_with_input(&create, &rollout("many", &many)).await.unwrap());
    assert_succeeded(&hub.run(&["delete", "csro", "own", "many", "--timeout", "60s"]).await.unwrap());
}

/// A rollout without a payload belongs to the namespace in its annotation, or else to all namespaces.
async fn rollout_without_payload_needs_permission(hub: &Kubectl) {
    let rollout = |annotations: Value| {
        let spec = json!({"targetClusters": [MEMBER], "rolloutStrategy": {"canary": {"steps": [{"setWeight": 100}]}}});
        let metadata = json!({"name": "empty", "annotations": annotations});
        json!({"apiVersion": "rollout.example.com/v1alpha1", "kind": "ClusterScopeRollout", "metadata": metadata, "spec": spec})
            .to_string()
    };
    let create = ["create", "-f", "-"];
    assert_rejected(&run_as(hub, "ann", &create, &rollout(json!({}))).await, "on all namespaces");
    let of_shop = rollout(json!({"rollout.example.com/namespace": "shop"}));
    assert_rejected(&run_as(hub, "ben", &create, &of_shop).await, "on namespaces shop");
    assert_succeeded(&run_as(hub, "ann", &create, &of_shop).await);
    let patch = ["patch", "csro", "empty", "--type", "merge", "--patch"];
    let takeover = "spec: {workload: {kind: Deployment, namespace: pay, name: checkout, images: {app: v2}}}";
    assert_rejected(&run_as(hub, "ben", &[&patch[..], &[takeover]].concat(), "").await, "on namespaces shop");
    // Hub restore detection relies on users being unable to lower the generation.
    let edit = |change| [&patch[..], &[change, "-o", "jsonpath={.metadata.generation}"]].concat();
    for change in ["metadata: {generation: 1}\nspec: {paused: true}", "metadata: {generation: 1, finalizers: null}"] {
        let output = run_as(hub, "ann", &edit(change), "").await;
        assert_eq!(output.stdout.trim(), "2", "{output:?}");
    }
    let delete = ["delete", "csro", "empty", "--timeout", "60s"];
    assert_rejected(&run_as(hub, "ben", &delete, "").await, "on namespaces shop");
    assert_succeeded(&run_as(hub, "ann", &delete, "").await);
}

/// The API server checks permissions for the scopes that the action declares. The controller verifies that they match
/// the rollout.
async fn action_with_wrong_scopes_is_rejected(playground: &Playground) {
    let hub = playground.kubectl();
    apply(playground, &rollout_with_approval("of-pay", "pay", V2)).await;
    wait_for_reason(playground, "of-pay", "Approval").await;
    let text = hub.ok(&["get", "csro", "of-pay", "-o", "json"]).await.unwrap();
    let object: ClusterScopeRollout = serde_json::from_str(&text).unwrap();
    let scopes = Scopes { namespaces: ["shop".to_owned()].into(), ..Scopes::default() };
    let action = |scopes: Value| {
        let rollout = json!({"name": "of-pay", "uid": object.metadata.uid});
        let revision = object.status.as_ref().unwrap().revision.clone();
        let spec = json!({"rollout": rollout, "run": 1, "step": 1, "revision": revision, "action": "Approve", "user": "ann", "reason": "test", "scopes": scopes});
        json!({"apiVersion": "rollout.example.com/v1alpha1", "kind": "RolloutAction", "metadata": {"name": "forged"}, "spec": spec})
            .to_string()
    };
    let create = ["create", "-f", "-"];
    assert_rejected(&run_as(&hub, "ann", &create, &action(json!({}))).await, "spec.scopes is missing");
    let forged = action(serde_json::to_value(scopes).unwrap());
    for (field, value, expected) in [
        ("finalizers", json!(["example.com/keep"]), "may not have finalizers"),
        ("annotations", json!({"padding": "x".repeat(40_000)}), "may not exceed 32 KiB"),
    ] {
        let mut padded: Value = serde_json::from_str(&forged).unwrap();
        padded["metadata"][field] = value;
        assert_rejected(&run_as(&hub, "ann", &create, &padded.to_string()).await, expected);
    }
    // Rollback needs the verb abort, which Ann has. No other verb implies expedite.
    let dry_run = ["create", "--dry-run=server", "-f", "-"];
    assert_succeeded(&run_as(&hub, "ann", &dry_run, &forged.replace("Approve", "Rollback")).await);
    let of_pay = action(json!({"namespaces": ["pay"]})).replace("Approve", "Rollback");
    assert_rejected(&run_as(&hub, "ann", &dry_run, &of_pay).await, "requires verb abort");
    assert_rejected(&run_as(&hub, "ann", &dry_run, &forged.replace("Approve", "Expedite")).await, "verb expedite");
    assert_succeeded(&run_as(&hub, "ann", &create, &forged).await);
    let outcome = ["wait", "rolloutaction/forged", "--for=jsonpath={.status.outcome}=Rejected", "--timeout=60s"];
    assert_succeeded(&hub.run(&outcome).await.unwrap());
    let message = hub.ok(&["get", "rolloutaction", "forged", "-o", "jsonpath={.status.message}"]).await.unwrap();
    assert!(message.contains("namespaces shop") && message.contains("namespaces pay"), "{message}");
    wait_for_reason(playground, "of-pay", "Approval").await;
}

/// The controller cannot have an object garbage collected, obtain another account's token, or install other CRDs.
async fn controller_token_has_no_indirect_uses(playground: &Playground) {
    let token = StolenToken::of(playground.hub(), "rollout-system", "global-controller").await;
    let [(owners, expected), ..] = harmful_metadata();
    // The approval policy also rejects this change to the rollout, and the API server reports either policy.
    for (resource, name, expected) in
        [("clusterscoperollouts", "of-pay", "denied request"), ("memberclusters", MEMBER, expected)]
    {
        let path = format!("/apis/rollout.example.com/v1alpha1/{resource}");
        token.assert_denied(Write::Patch(&path, name, json!({"metadata": owners})), expected).await;
    }
    let metadata = json!({"name": "token", "annotations": {"kubernetes.io/service-account.name": "default"}});
    let secret = json!({"metadata": metadata, "type": "kubernetes.io/service-account-token"});
    token.assert_denied(Write::Create(&core("rollout-system", "secrets"), secret), "denied request").await;
    token.assert_denied(Write::Create(CRDS, crd("other.example.com")), "may only write CRDs of the group").await;
}

/// The agent cannot obtain another account's token, or delete a workload through the garbage collector.
async fn agent_token_cannot_change_metadata(playground: &Playground) {
    let token = StolenToken::of(playground.member(MEMBER).unwrap(), "rollout-system", "cluster-agent").await;
    token.assert_limited_to_own_state().await;
    for (namespace, reason, expected) in
        [("shop", "Forged", "reason DriftRepaired"), ("kube-system", "DriftRepaired", "nor other objects there")]
    {
        let event = json!({"metadata": {"name": "forged"}, "type": "Warning", "action": "Repair", "reason": reason,
            "eventTime": "2026-01-01T00:00:00.000000Z", "reportingController": "a", "reportingInstance": "a",
            "regarding": {"namespace": namespace}});
        let path = format!("/apis/events.k8s.io/v1/namespaces/{namespace}/events");
        token.assert_denied(Write::Create(&path, event), expected).await;
    }
    let deployments = apps("shop", "deployments");
    let assignments = "/apis/rollout.example.com/v1alpha1/rolloutassignments";
    for (metadata, expected) in harmful_metadata() {
        for (path, name) in [(deployments.as_str(), "checkout"), (assignments, "of-pay")] {
            token.assert_denied(Write::Patch(path, name, json!({"metadata": metadata})), expected).await;
        }
    }
}

/// A stolen controller token cannot roll anything out, and a stolen agent token cannot create arbitrary pods.
async fn service_accounts_have_least_privilege(playground: &Playground) {
    let hub = playground.kubectl();
    let patch = ["patch", "csro", "of-pay", "--type", "merge", "--patch", &image("evil:v1")];
    assert_rejected(&run_as(&hub, CONTROLLER, &patch, "").await, "may only change metadata and status");
    let cordon = ["patch", "membercluster", MEMBER, "--type", "merge", "--patch", r#"{"spec": {"cordoned": true}}"#];
    assert_rejected(&run_as(&hub, CONTROLLER, &cordon, "").await, "may only change metadata and status");
    // A member's only hub account is for enrollment, and the controller cannot act on behalf of users.
    let enrollment = "system:serviceaccount:rollout-enrollment:prod-us-east";
    for (account, arguments) in [
        (enrollment, &["get", "csro"][..]),
        (enrollment, &["get", "membercluster"]),
        (enrollment, &["get", "secrets", "-A"]),
        (enrollment, &["create", "namespace", "more"]),
        (CONTROLLER, &["delete", "csro", "of-pay"]),
        (CONTROLLER, &["create", "-f", "-"]),
    ] {
        let action =
            r#"{"apiVersion": "rollout.example.com/v1alpha1", "kind": "RolloutAction", "metadata": {"name": "x"}}"#;
        assert_rejected(&run_as(&hub, account, arguments, action).await, "forbidden");
    }

    controller_token_has_no_indirect_uses(playground).await;
    agent_token_cannot_change_metadata(playground).await;

    let member = member_kubectl(playground, MEMBER);
    let forbidden_patches = [
        r#"[{"op":"add","path":"/spec/template/spec/volumes","value":[{"name":"r","hostPath":{"path":"/"}}]}]"#,
        r#"[{"op":"add","path":"/spec/template/spec/hostPID","value":true}]"#,
        r#"[{"op":"add","path":"/spec/template/spec/containers/0/command","value":["sh"]}]"#,
        r#"[{"op":"add","path":"/spec/template/spec/containers/0/securityContext","value":{"runAsUser":0}}]"#,
        r#"[{"op":"add","path":"/spec/template/spec/containers/-","value":{"name":"more","image":"evil:v1"}}]"#,
        r#"[{"op":"add","path":"/spec/template/spec/serviceAccountName","value":"admin"}]"#,
        r#"[{"op":"replace","path":"/spec/replicas","value":0}]"#,
    ];
    for kind in ["deployment/checkout", "statefulset/ledger", "daemonset/edge"] {
        let patch = |text: &'static str| ["-n", "shop", "patch", kind, "--type", "json", "--patch", text];
        for text in
            forbidden_patches.into_iter().filter(|text| !(kind.starts_with("daemonset") && text.contains("replicas")))
        {
            assert_rejected(
                &run_as(&member, AGENT, &patch(text), "").await,
                "the agent may only change container images",
            );
        }
        let allowed_patch = r#"[{"op":"replace","path":"/spec/template/spec/containers/0/image","value":"registry.example.com/any:v9"}]"#;
        assert_succeeded(&run_as(&member, AGENT, &patch(allowed_patch), "").await);
    }
    let system = e2e::playground::samples::workloads("v1").replace("namespace: shop", "namespace: kube-system");
    member.apply_server_side(&system).await.unwrap();
    let image = r#"[{"op":"replace","path":"/spec/template/spec/containers/0/image","value":"evil:v1"}]"#;
    let patch = ["-n", "kube-system", "patch", "daemonset/edge", "--type", "json", "--patch", image];
    assert_rejected(&run_as(&member, AGENT, &patch, "").await, "the agent may not change workloads in kube-system");
    // The agent itself also rejects such a rollout, regardless of who created it.
    let text = rollout_with_approval("of-system", "kube-system", V2)
        .replace("kind: Deployment", "kind: DaemonSet")
        .replace("name: checkout, ", "name: edge, ");
    apply(playground, &text).await;
    crate::common::wait_for_status(playground, "of-system", "to report the protected namespace", |status| {
        status
            .waiting_on
            .as_ref()
            .is_some_and(|waiting| waiting.message.contains("image changes in namespace 'kube-system' are not allowed"))
    })
    .await;
}
