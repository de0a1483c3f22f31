//! `spec.substitute` gives each member values from its `MemberCluster`.

use crds::Phase;
use e2e::playground::Playground;
use serde_json::json;

use crate::common::{
    EAST, WEST, apply, assert_contains_all, controllers, kubectl_on, member_kubectl, members_with, rollout_of, shared,
    wait_for_output, wait_for_phase, wait_for_reason, wait_for_run,
};

const ROLLOUT: &str = "variables";
const MANIFESTS: &str = "manifests:
  - apiVersion: v1
    kind: ConfigMap
    metadata: {namespace: shop, name: variables, labels: {site: '${SITE}'}, annotations: null, creationTimestamp: null}
    data: {text: '${NAME} ${datasource} {{cluster}}'}
  overrides:
  - clusterSelector: {matchLabels: {env: prod}}
    target: {kind: ConfigMap, name: variables}
    jsonPatch: [{op: add, path: /data/patched, value: '${SITE}'}]";

fn manifest(substitute: &str) -> String {
    rollout(&format!("substitute: {substitute}\n  {MANIFESTS}"))
}

fn rollout(payload: &str) -> String {
    let strategy = "{canary: {steps: [{setWeight: 50}], soak: 0}}";
    rollout_of(ROLLOUT, &format!("targetClusters: [{EAST}, {WEST}]"), payload, strategy)
}

async fn annotate(playground: &Playground, member: &str, annotation: &str) {
    playground.kubectl().ok(&["annotate", "--overwrite", "membercluster", member, annotation]).await.unwrap();
}

async fn wait_for_site(playground: &Playground, member: &str, site: &str) {
    let output = "jsonpath={.metadata.labels.site} {.data.patched} {.data.text}";
    let arguments = ["get", "configmap", "variables", "-n", "shop", "--ignore-not-found", "-o", output];
    let expected = [site, site, member, "${datasource} {{cluster}}"].join(" ");
    wait_for_output(&member_kubectl(playground, member), &arguments, &expected).await;
}

/// Checks `examples/per-cluster-values.yaml`, which was applied as the rollout `name`.
pub async fn check_mirrors(playground: &Playground, name: &str) {
    wait_for_reason(playground, name, "PlaceholderUnresolved").await;
    for member in [EAST, WEST] {
        annotate(playground, member, &format!("mirror={member}.example.com")).await;
    }
    wait_for_phase(playground, name, Phase::Succeeded).await;
    for member in [EAST, WEST] {
        assert_eq!(members_with(playground, &format!("{member}.example.com/checkout:v2")).await, [member]);
    }
    annotate(playground, "--all", "mirror-").await;
}

#[test]
#[ignore = "make test-long"]
fn rule_66_manifests_get_the_values_of_each_member() {
    shared::TWO.run(async |playground| {
        let (plugin, url) = (playground.plugin(), controllers::dashboard_url(playground));
        let first = manifest("{SITE: '{{annotations.example.com/site}}', NAME: '{{cluster}}'}");
        let next_step = format!("membercluster {WEST} example.com/site=VALUE");
        annotate(playground, EAST, "example.com/site=berlin").await;
        apply(playground, &first).await;
        wait_for_site(playground, EAST, "berlin").await;
        wait_for_reason(playground, ROLLOUT, "PlaceholderUnresolved").await;
        let file = playground.dir().join("variables.yaml");
        std::fs::write(&file, &first).unwrap();
        let plan = plugin.ok(&["plan", "-f", file.to_str().unwrap(), "--controller", &url]).await.unwrap();
        assert_contains_all(&plan, &["SITE=berlin", &next_step]);

        // The dry run rejects a bad value, and correcting the annotation is enough to continue.
        annotate(playground, WEST, "example.com/site=not a label value").await;
        wait_for_reason(playground, ROLLOUT, "Rejected").await;
        annotate(playground, WEST, "example.com/site=paris").await;
        let accepted = wait_for_run(playground, ROLLOUT, 1, Phase::Succeeded).await;
        wait_for_site(playground, WEST, "paris").await;

        apply(playground, &manifest("{SITE: '{{labels.env}}', NAME: '{{cluster}}', UNUSED: x}")).await;
        wait_for_run(playground, ROLLOUT, 2, Phase::Succeeded).await;
        wait_for_site(playground, WEST, "prod").await;
        plugin.ok(&["undo", ROLLOUT, "--controller", &url]).await.unwrap();
        assert_eq!(wait_for_run(playground, ROLLOUT, 3, Phase::Succeeded).await.revision, accepted.revision);

        // Neither drift repair nor a rollback reads the annotations.
        annotate(playground, "--all", "example.com/site-").await;
        kubectl_on(playground, WEST, &["label", "--overwrite", "-n", "shop", "configmap", "variables", "site=x"]).await;
        wait_for_site(playground, WEST, "paris").await;
        plugin.ok(&["rollback", ROLLOUT, "--reason", "test"]).await.unwrap();
        wait_for_phase(playground, ROLLOUT, Phase::RolledBack).await;
        wait_for_site(playground, WEST, "prod").await;
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_66_artifact_gets_the_values_of_each_member() {
    shared::TWO.run(async |playground| {
        let apply_artifact = async |name: &str| {
            let metadata = json!({"namespace": "shop", "name": name});
            let object =
                json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"a": "${NAME}"}});
            let artifact = playground.registry().push("shop/variables", &[crds::Manifest(object)]).await.unwrap();
            let payload = format!("artifact: {}\n  substitute: {}", json!(artifact), json!({"NAME": "{{cluster}}"}));
            apply(playground, &rollout(&payload)).await;
        };
        apply_artifact("identity").await;
        wait_for_phase(playground, ROLLOUT, Phase::Succeeded).await;
        for member in [EAST, WEST] {
            let get = ["get", "configmap", "identity", "-n", "shop", "-o", "jsonpath={.data.a}"];
            assert_eq!(kubectl_on(playground, member, &get).await, member);
        }
        apply_artifact("identity-${NAME}").await;
        let message = wait_for_reason(playground, ROLLOUT, "Invalid").await.waiting_on.unwrap().message;
        assert_contains_all(&message, &["metadata.name", "must not contain a variable"]);
    });
}
