//! A file on the volume of a `StatefulSet` survives pruning, rollbacks and a replacement.

use crds::Phase;
use crds::deletion::FORCE_ANNOTATION;
use serde_json::{Value, json};

use crate::cluster::{apply, push_release, shell};
use crate::common::rollout_of;
use crate::workload::Workload;

const DATABASE: Workload = Workload { kind: "StatefulSet", name: "database" };

fn workload(kind: &str, name: &str, tag: &str) -> Value {
    let container = json!({"name": "app", "image": format!("registry.example.com/checkout:{tag}")});
    let template = json!({"metadata": {"labels": {"app": name}}, "spec": {"containers": [container]}});
    json!({"apiVersion": "apps/v1", "kind": kind, "metadata": {"namespace": "shop", "name": name},
        "spec": {"selector": {"matchLabels": {"app": name}}, "template": template}})
}

fn database(when_deleted: &str) -> Value {
    let mut database = workload("StatefulSet", "database", "v1");
    let spec = &mut database["spec"];
    let claim = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    spec["volumeClaimTemplates"] = json!([{"metadata": {"name": "state"}, "spec": claim}]);
    spec["persistentVolumeClaimRetentionPolicy"] = json!({"whenDeleted": when_deleted});
    spec["template"]["spec"]["securityContext"] = json!({"fsGroup": 1000});
    spec["template"]["spec"]["containers"][0]["volumeMounts"] = json!([{"name": "state", "mountPath": "/state"}]);
    database
}

fn rollout(objects: &[Value], step: &str) -> String {
    let payload = format!("manifests: {}\n  analysis: {{timerOnly: true}}", json!(objects));
    rollout_of(
        "database",
        "clusterSelector: {matchLabels: {env: prod}}",
        &payload,
        &format!("{{canary: {{steps: [{step}], soak: 0}}}}"),
    )
}

async fn roll_out(objects: &[Value]) {
    apply(&rollout(objects, "{setWeight: 100}")).await;
    DATABASE.expect_outcome(Phase::Succeeded, "v1").await;
}

/// Applies a revision that omits the `StatefulSet`, and confirms that.
async fn omit_database(objects: &[Value], step: &str) {
    apply(&rollout(objects, step)).await;
    DATABASE.wait_for_reason("DeletionUnconfirmed").await;
    shell().run("kubectl clusterrollout resume database --reason test").await;
}

async fn roll_back() {
    shell().run("kubectl clusterrollout rollback database --reason test").await;
    DATABASE.wait_for_status(|status| status.phase == Some(Phase::RolledBack)).await;
    DATABASE.wait_until_running("v1").await;
}

/// Appends to the file, and returns its content.
async fn write_note(text: &str) -> String {
    shell().run(&format!("kubectl exec -n shop database-0 -- /app --note={text}")).await.trim().to_owned()
}

#[tokio::test]
async fn file_survives_an_omitted_stateful_set_a_late_rollback_and_a_replacement() {
    let client = |tag| workload("Deployment", "client", tag);
    let all = rollout(&[database("Delete"), client("v1")], "{setWeight: 100}");
    let grant = "kubectl clusterrollout permissions -f - --apply --member-context prod-us-east";
    shell().run(&format!("{grant} <<'END'\n{all}\nEND")).await;
    shell().run("kubectl -n rollout-agent rollout status daemonset/cluster-agent").await;
    roll_out(&[database("Delete")]).await;
    assert_eq!(write_note("a").await, "a");

    // The agent prunes only while the revision is healthy, and under emulation the pod's status lags.
    push_release("forgetful", "--exit-code=5,--exit-after=50s").await;
    omit_database(&[client("forgetful")], "{setWeight: 100, pause: 600}").await;
    DATABASE
        .wait_for_status(|status| {
            status.clusters.iter().any(|cluster| cluster.message.contains("not pruned: StatefulSet shop/database"))
        })
        .await;
    DATABASE.expect_outcome(Phase::RolledBack, "v1").await;
    assert_eq!(write_note("b").await, "ab");

    omit_database(&[client("v1")], "{setWeight: 100}").await;
    DATABASE.expect_outcome(Phase::Succeeded, "v1").await;
    roll_back().await;
    assert_eq!(write_note("c").await, "abc");

    let mut replacement = database("Retain");
    replacement["spec"]["podManagementPolicy"] = json!("Parallel");
    replacement["metadata"]["annotations"] = json!({FORCE_ANNOTATION: "enabled"});
    apply(&rollout(std::slice::from_ref(&replacement), "{setWeight: 100}")).await;
    DATABASE
        .wait_for_status(|status| {
            status.waiting_on.iter().any(|waiting| waiting.message.contains("cannot be replaced"))
        })
        .await;
    roll_out(&[database("Retain")]).await;
    roll_out(&[replacement]).await;
    let policy = "kubectl get -n shop statefulset database -o=jsonpath={.spec.podManagementPolicy}";
    assert_eq!(shell().run(policy).await.trim(), "Parallel");
    roll_back().await;
    assert_eq!(shell().run(policy).await.trim(), "OrderedReady");
    assert_eq!(write_note("d").await, "abcd");
    shell().run("kubectl delete csro database; kubectl delete -n shop statefulset database").await;
}
