//! Two teams on one hub: each may do everything with its own rollouts, and nothing with those of the other one.

use crds::{ClusterScopeRollout, Phase, Places};
use e2e::kubectl::{Kubectl, Output};
use e2e::playground::Playground;
use serde_json::{Value, json};

use crate::common::{V1, V2, apply, kubectl, rollout, shared, until_image, until_phase, until_waiting};

const MEMBER: &str = "prod-us-east";
/// The account of the controllers, and that of the agent.
const CONTROLLER: &str = "system:serviceaccount:rollout-system:global-controller";
const AGENT: &str = "system:serviceaccount:rollout-system:cluster-agent";

/// Ann is of the team with the namespace shop, Ben of that with pay. Both may write any rollout, as far as RBAC goes.
const PEOPLE: &str = "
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

fn team(person: &str, namespace: &str) -> String {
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
subjects: [{{apiGroup: rbac.authorization.k8s.io, kind: User, name: {person}}}]
"
    )
}

/// A rollout of the checkout of a namespace that waits for approval after its only member.
fn guarded(name: &str, namespace: &str, image: &str) -> String {
    let strategy = "{canary: {steps: [{setWeight: 100, approval: Required}], soakSeconds: 0}}";
    rollout(name, &format!("targetClusters: [{MEMBER}]"), image, strategy)
        .replace("namespace: shop", &format!("namespace: {namespace}"))
}

async fn as_person(kubectl: &Kubectl, who: &str, arguments: &[&str], input: &str) -> Output {
    kubectl.run_with_input(&[&["--as", who], arguments].concat(), input).await.unwrap()
}

#[track_caller]
fn refused(output: &Output, words: &str) {
    assert!(!output.success && output.stderr.contains(words), "expected a refusal with {words:?}: {output:?}");
}

#[track_caller]
fn done(output: &Output) {
    assert!(output.success, "{output:?}");
}

#[test]
fn semantics_44_a_team_has_its_own_rollouts_and_no_others() {
    shared::THREE.run(async |playground| {
        let hub = playground.kubectl();
        hub.apply_server_side(&format!("{PEOPLE}{}{}", team("ann", "shop"), team("ben", "pay"))).await.unwrap();
        let member = kubectl(playground, MEMBER);
        let pay = e2e::playground::samples::workloads("v1")
            .replace("name: shop", "name: pay")
            .replace("namespace: shop", "namespace: pay");
        member.apply_server_side(&pay).await.unwrap();

        for (own, namespace, other) in [("ann", "shop", "ben"), ("ben", "pay", "ann")] {
            let (name, text) = (format!("of-{own}"), guarded(&format!("of-{own}"), namespace, V2));
            refused(
                &as_person(&hub, other, &["create", "-f", "-"], &text).await,
                &format!("on namespaces {namespace}"),
            );
            done(&as_person(&hub, own, &["create", "-f", "-"], &text).await);
            until_waiting(playground, &name, "Approval").await;
            each_verb(playground, &name, other, own).await;
        }
        until_image(playground, MEMBER, V1).await;
        objects_count_by_namespace_and_kind(&hub).await;
        an_action_that_tells_of_other_places_is_refused(playground).await;
        accounts_do_no_more_than_they_must(playground).await;
    });
}

/// Everything that can be done with a rollout: by another team it is refused, by its own it is done.
async fn each_verb(playground: &Playground, name: &str, other: &str, own: &str) {
    let (hub, plugin) = (playground.kubectl(), playground.plugin());
    let pause = r#"{"spec": {"paused": true}}"#;
    for arguments in [&["patch", "csro", name, "--type", "merge", "--patch", pause][..], &["delete", "csro", name]] {
        refused(&as_person(&hub, other, arguments, "").await, &format!("\"{other}\" may not"));
    }
    refused(&as_person(&plugin, other, &["pause", name], "").await, "ask for the verb deploy");
    for verb in ["approve", "abort", "retry", "resume"] {
        let output = as_person(&plugin, other, &[verb, name, "--why", "mine"], "").await;
        refused(&output, &format!("\"{other}\" may not {verb} rollout \"{name}\""));
        done(&as_person(&plugin, own, &["can-i", verb, "--rollout", name], "").await);
        let output = as_person(&plugin, other, &["can-i", verb, "--rollout", name], "").await;
        assert!(!output.success && output.stdout.starts_with("no: ask for"), "{output:?}");
    }
    done(&as_person(&plugin, own, &["pause", name], "").await);
    done(&as_person(&plugin, own, &["resume", name], "").await);
    until_waiting(playground, name, "Approval").await;
    done(&as_person(&plugin, own, &["approve", name], "").await);
    done(&as_person(&hub, own, &["patch", "csro", name, "--type", "merge", "--patch", &image(V1)], "").await);
    until_waiting(playground, name, "Approval").await;
    done(&as_person(&plugin, own, &["abort", name, "--why", "enough"], "").await);
    until_phase(playground, name, Phase::RolledBack).await;
    done(&as_person(&plugin, own, &["retry", name, "--why", "again"], "").await);
    until_waiting(playground, name, "Approval").await;
    done(&as_person(&hub, own, &["delete", "csro", name, "--timeout", "60s"], "").await);
}

fn image(image: &str) -> String {
    json!({"spec": {"workload": {"images": {"app": image}}}}).to_string()
}

/// A rollout of whole objects needs the right in each namespace, and for objects without one on each kind.
async fn objects_count_by_namespace_and_kind(hub: &Kubectl) {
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
    refused(&as_person(hub, "ann", &create, &mixed).await, "on namespaces pay");
    let classes = rollout("classes", &[config("shop", "a"), class.clone()]);
    refused(&as_person(hub, "ann", &create, &classes).await, "on kinds storageclass.storage.k8s.io");
    // So do single fields of one.
    let field = json!([{"path": "reclaimPolicy", "value": "Retain"}]);
    let mut fields: Value = serde_json::from_str(&rollout("fields", &[])).unwrap();
    fields["spec"]["workload"] =
        json!({"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "name": "fast", "set": field});
    refused(&as_person(hub, "ann", &create, &fields.to_string()).await, "on kinds storageclass.storage.k8s.io");
    done(&as_person(hub, "ann", &create, &rollout("own", &[config("shop", "a"), config("shop", "b")])).await);
    // Neither does it grow into what is not hers, nor is what was Ben's taken from him.
    let grown = json!({"spec": {"manifests": [config("shop", "a"), config("pay", "b")]}}).to_string();
    let patch = ["patch", "csro", "own", "--type", "merge", "--patch"];
    refused(&as_person(hub, "ann", &[&patch[..], &[grown.as_str()]].concat(), "").await, "on namespaces pay");
    done(&hub.run(&[&patch[..], &[grown.as_str()]].concat()).await.unwrap());
    let shrunk = json!({"spec": {"manifests": [config("shop", "a")]}}).to_string();
    refused(&as_person(hub, "ann", &[&patch[..], &[shrunk.as_str()]].concat(), "").await, "on namespaces pay");
    let many: Vec<Value> = (0..40).map(|number| config(&format!("n{number}"), "a")).collect();
    refused(&as_person(hub, "ann", &create, &rollout("many", &many)).await, "on namespaces n0");
    done(&hub.run_with_input(&create, &rollout("many", &many)).await.unwrap());
    done(&hub.run(&["delete", "csro", "own", "many", "--timeout", "60s"]).await.unwrap());
}

/// The API server asks for rights in the places that the action tells; the controller knows where the rollout is.
async fn an_action_that_tells_of_other_places_is_refused(playground: &Playground) {
    let hub = playground.kubectl();
    apply(playground, &guarded("of-pay", "pay", V2)).await;
    until_waiting(playground, "of-pay", "Approval").await;
    let text = hub.ok(&["get", "csro", "of-pay", "-o", "json"]).await.unwrap();
    let object: ClusterScopeRollout = serde_json::from_str(&text).unwrap();
    let places = Places { namespaces: ["shop".to_owned()].into(), ..Places::default() };
    let action = |places: Value| {
        let rollout = json!({"name": "of-pay", "uid": object.metadata.uid});
        let revision = object.status.as_ref().unwrap().revision.clone();
        let spec = json!({"rollout": rollout, "run": 1, "step": 1, "revision": revision, "action": "Approve", "who": "ann", "places": places});
        json!({"apiVersion": "rollout.example.com/v1alpha1", "kind": "RolloutAction", "metadata": {"name": "forged"}, "spec": spec})
            .to_string()
    };
    let create = ["create", "-f", "-"];
    refused(&as_person(&hub, "ann", &create, &action(json!({}))).await, "spec.places is missing");
    done(&as_person(&hub, "ann", &create, &action(serde_json::to_value(places).unwrap())).await);
    let outcome = ["wait", "ra/forged", "--for=jsonpath={.status.outcome}=Refused", "--timeout=60s"];
    done(&hub.run(&outcome).await.unwrap());
    let said = hub.ok(&["get", "ra", "forged", "-o", "jsonpath={.status.message}"]).await.unwrap();
    assert!(said.contains("namespaces shop") && said.contains("namespaces pay"), "{said}");
    until_waiting(playground, "of-pay", "Approval").await;
}

/// A stolen token of the controllers rolls nothing out, and one of the agent makes no pod that it likes.
async fn accounts_do_no_more_than_they_must(playground: &Playground) {
    let hub = playground.kubectl();
    let patch = ["patch", "csro", "of-pay", "--type", "merge", "--patch", &image("evil:v1")];
    refused(&as_person(&hub, CONTROLLER, &patch, "").await, "may change finalizers, labels and the status");
    let cordon = ["patch", "mc", MEMBER, "--type", "merge", "--patch", r#"{"spec": {"cordoned": true}}"#];
    refused(&as_person(&hub, CONTROLLER, &cordon, "").await, "may change finalizers, labels and the status");
    // Members have no account on the hub but the one for their enrolment, and the controller can't act for people.
    let enrolment = "system:serviceaccount:rollout-enrolment:prod-us-east";
    for (account, arguments) in [
        (enrolment, &["get", "csro"][..]),
        (enrolment, &["get", "mc"]),
        (enrolment, &["get", "secrets", "-A"]),
        (enrolment, &["create", "namespace", "more"]),
        (CONTROLLER, &["delete", "csro", "of-pay"]),
        (CONTROLLER, &["create", "-f", "-"]),
    ] {
        let action =
            r#"{"apiVersion": "rollout.example.com/v1alpha1", "kind": "RolloutAction", "metadata": {"name": "x"}}"#;
        refused(&as_person(&hub, account, arguments, action).await, "forbidden");
    }

    let member = kubectl(playground, MEMBER);
    let evil = [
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
        for text in evil.into_iter().filter(|text| !(kind.starts_with("daemonset") && text.contains("replicas"))) {
            refused(
                &as_person(&member, AGENT, &patch(text), "").await,
                "the agent may change images here, and nothing else",
            );
        }
        let fine = r#"[{"op":"replace","path":"/spec/template/spec/containers/0/image","value":"registry.example.com/any:v9"}]"#;
        done(&as_person(&member, AGENT, &patch(fine), "").await);
    }
    let system = e2e::playground::samples::workloads("v1").replace("namespace: shop", "namespace: kube-system");
    member.apply_server_side(&system).await.unwrap();
    let image = r#"[{"op":"replace","path":"/spec/template/spec/containers/0/image","value":"evil:v1"}]"#;
    let patch = ["-n", "kube-system", "patch", "daemonset/edge", "--type", "json", "--patch", image];
    refused(&as_person(&member, AGENT, &patch, "").await, "the agent changes nothing in kube-system");
    // Nor does the agent itself, whoever asks for it.
    let text = guarded("of-system", "kube-system", V2)
        .replace("kind: Deployment", "kind: DaemonSet")
        .replace("name: checkout, ", "name: edge, ");
    apply(playground, &text).await;
    crate::common::until(playground, "of-system", "to hear that it may not", |status| {
        status
            .waiting_on
            .as_ref()
            .is_some_and(|waiting| waiting.message.contains("images in 'kube-system' are not for rollouts"))
    })
    .await;
}
