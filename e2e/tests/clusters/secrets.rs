//! Empty Secrets in payloads (rule 65).

use crds::Phase;
use serde_json::{Value, json};

use crate::common::{
    EAST, apply, assert_fails, delete_and_withdraw, member_kubectl, rollout_of, shared, wait_for_output, wait_for_run,
};

const NAME: &str = "empty-secrets";
/// "hunter2" in Base64.
const CONTENT: &str = "aHVudGVyMg==";

fn secret(name: &str, mut fields: Value) -> Value {
    (fields["apiVersion"], fields["kind"]) = (json!("v1"), json!("Secret"));
    (fields["metadata"]["namespace"], fields["metadata"]["name"]) = (json!("shop"), json!(name));
    fields
}

fn rollout(objects: &[Value]) -> String {
    let (targets, payload) = (format!("targetClusters: [{EAST}]"), format!("manifests: {}", json!(objects)));
    rollout_of(NAME, &targets, &payload, "{canary: {steps: [{setWeight: 100}], soak: 0}}")
}

#[test]
fn rule_65_secret_is_created_and_then_left_alone() {
    shared::TWO.run(async |playground| {
        let member = member_kubectl(playground, EAST);
        let fill = async |name: &str| {
            let patch = json!({"data": {"tls.key": CONTENT}}).to_string();
            member.ok(&["-n", "shop", "patch", "secret", name, "-p", &patch]).await.unwrap();
        };
        let empty = || json!({"data": {"tls.key": ""}});
        member.ok(&["-n", "shop", "create", "secret", "generic", "existing"]).await.unwrap();
        fill("existing").await;
        let first = [secret("existing", empty()), secret("pruned", json!({"type": "kubernetes.io/tls"}))];
        apply(playground, &rollout(&first)).await;
        wait_for_run(playground, NAME, 1, Phase::Succeeded).await;

        member.ok(&["-n", "shop", "delete", "secret", "pruned"]).await.unwrap();
        let get = ["-n", "shop", "get", "secret", "pruned", "--ignore-not-found", "-o=jsonpath={.type}"];
        wait_for_output(&member, &get, "kubernetes.io/tls").await;
        fill("pruned").await;

        apply(playground, &rollout(&[secret("existing", json!({"data": null})), secret("added", empty())])).await;
        wait_for_run(playground, NAME, 2, Phase::Succeeded).await;
        fill("added").await;
        playground.plugin().ok(&["rollback", NAME, "--reason", "test"]).await.unwrap();
        wait_for_run(playground, NAME, 2, Phase::RolledBack).await;
        delete_and_withdraw(playground, NAME).await;

        for name in ["existing", "pruned", "added"] {
            let get = ["-n", "shop", "get", "secret", name, r"-o=jsonpath={.data.tls\.key}"];
            assert_eq!(member.ok(&get).await.unwrap(), CONTENT, "{name}");
        }
    });
}

#[test]
fn rule_65_hub_and_member_admit_only_empty_secrets() {
    shared::TWO.run(async |playground| {
        let (hub, member) = (playground.kubectl(), member_kubectl(playground, EAST));
        let agent = "--as=system:serviceaccount:rollout-system:cluster-agent";
        let account = json!({"annotations": {"kubernetes.io/service-account.name": "default"}});
        for (fields, expected) in [
            (json!({"data": {"a": "", "b": CONTENT}}), "External Secrets"),
            (json!({"stringData": {"a": "hunter2"}}), "HelmRelease"),
            (json!({"type": "kubernetes.io/service-account-token", "metadata": account}), "type Opaque"),
            (json!({"type": "bootstrap.kubernetes.io/token"}), "type Opaque"),
            (json!({"metadata": account}), "ServiceAccount annotations"),
        ] {
            let object = secret("refused", fields);
            let created = member.run_with_input(&[agent, "create", "-f", "-"], &object.to_string()).await.unwrap();
            assert_fails(&created, &["the agent may only"]);
            assert_fails(&hub.apply(&rollout(&[object])).await.unwrap(), &["Secret refused", expected]);
        }
        let patched = rollout(&[secret("refused", json!({}))])
            + "  overrides: [{clusterSelector: {matchLabels: {a: b}}, target: {kind: Secret, name: refused}, \
               jsonPatch: [{op: add, path: /stringData, value: {a: hunter2}}]}]";
        assert_fails(&hub.apply(&patched).await.unwrap(), &["only the metadata of a Secret"]);
        for verb in ["get", "list", "watch", "update", "patch", "delete"] {
            let allowed = member.run(&[agent, "-n", "shop", "auth", "can-i", verb, "secrets"]).await.unwrap();
            assert_eq!(allowed.stdout.trim(), "no", "{verb}");
        }
    });
}
