use crds::{Manifest, WorkloadKind};
use serde_json::json;

use super::*;
use crate::testing::objects::object_ref;

const RBAC: &str = "rbac.authorization.k8s.io/v1";

fn policy(images: &[&str], manifests: &Value) -> Policy {
    Policy {
        agent_namespace: "rollout-system".to_owned(),
        controller_namespace: "rollout-system".to_owned(),
        image_namespaces: images.iter().map(|name| (*name).to_owned()).collect(),
        manifests: ManifestRules::parse(&manifests.to_string()).unwrap(),
        ..Policy::default()
    }
}

fn rules(group: &str, resources: &[&str]) -> Value {
    json!([{"apiGroups": [group], "resources": resources}])
}

fn check_images(policy: &Policy, namespace: &str) -> Result<(), Denial> {
    let namespace = namespace.to_owned();
    let name = "web".to_owned();
    policy.check_images(&AssignedWorkload { kind: WorkloadKind::Deployment, namespace, name, images: [].into() })
}

fn check(policy: &Policy, object: &ObjectRef, resource: &str) -> Result<(), Denial> {
    policy.check_object(object)?;
    policy.check_resource(object, resource)
}

fn check_config_map(policy: &Policy, namespace: &str) -> Result<(), Denial> {
    check(policy, &object_ref("v1", "ConfigMap", namespace, "a"), "configmaps")
}

fn check_create(policy: &Policy, manifest: &Value, role: Option<&Value>) -> Result<(), Denial> {
    policy.check_change(&DesiredObject::from_manifest(&Manifest(manifest.clone())), None, manifest, role)
}

#[test]
fn rule_47_system_namespaces_require_explicit_opt_in() {
    let namespaces = ["shop", "kube-system", "rollout-system"];
    let images = |listed| namespaces.map(|name| check_images(&policy(listed, &json!({})), name).is_err());
    assert_eq!(images(&[]), [false, true, true]);
    assert_eq!(images(&["shop", "kube-system"]), [false, false, true]);
    assert_eq!(images(&["rollout-system"]), [true, true, false]);
    let message = check_images(&policy(&["pay"], &json!({})), "shop").unwrap_err().to_string();
    assert!(message.contains("(allowed: pay)") && message.contains("workloads.namespaces"), "{message}");
    assert!(check_images(&policy(&[], &json!({})), "kube-system/deployments/dns?").is_err());

    let objects = |value| namespaces.map(|name| check_config_map(&policy(&namespaces, &value), name).is_err());
    let config_maps = rules("", &["configmaps"]);
    assert_eq!(objects(json!({})), [true, true, true], "namespaces for images do not enable manifests");
    assert_eq!(objects(json!({"cluster": {"rules": config_maps}})), [false, true, true]);
    let listed = namespaces.map(|name| json!({"namespace": name, "rules": config_maps}));
    assert_eq!(objects(json!({"namespaced": listed})), [false, false, true]);
}

#[test]
fn rule_47_hub_namespaces_cannot_be_opened() {
    let reserved = ["rollout-system", "rollout-members", "rollout-enrollment"];
    let listed = reserved.map(|name| json!({"namespace": name, "rules": rules("", &["configmaps"])}));
    let open = policy(&reserved, &json!({"namespaced": listed, "cluster": {"rules": rules("", &["namespaces"])}}));
    let on_hub = Policy { agent_namespace: "rollout-agent".to_owned(), ..open.clone() };
    for policy in [on_hub, Policy { chart: Chart::Hub, ..open }] {
        for name in reserved {
            assert!(check_images(&policy, name).is_err() && check_config_map(&policy, name).is_err(), "{name}");
        }
        let namespace = |name: &str| check(&policy, &object_ref("v1", "Namespace", "", name), "namespaces");
        for name in reserved.into_iter().chain(["rollout-agent", "kube-system", "kube-system?a="]) {
            assert!(namespace(name).is_err(), "{name}");
        }
        assert_eq!(namespace("shop"), Ok(()));
    }
}

#[test]
fn rule_47_rule_enables_only_its_group_resource_and_namespace() {
    let in_shop = json!([{"namespace": "shop", "rules": rules("", &["configmaps", "namespaces"])}]);
    let crds = json!([{"apiGroups": ["apiextensions.k8s.io", "rollout.example.com"],
                       "resources": ["customresourcedefinitions", "rolloutassignments"]}]);
    let policy =
        Policy { chart: Chart::Hub, ..policy(&[], &json!({"namespaced": in_shop, "cluster": {"rules": crds}})) };
    let crd = |name| object_ref("apiextensions.k8s.io/v1", "CustomResourceDefinition", "", name);
    assert_eq!(check_config_map(&policy, "shop"), Ok(()));
    assert_eq!(check(&policy, &crd("valves.example.com"), "customresourcedefinitions"), Ok(()));
    for (object, resource) in [
        (object_ref("v1", "Secret", "shop", "a"), "secrets"),
        (object_ref("example.com/v1", "ConfigMap", "shop", "a"), "configmaps"),
        (object_ref("v1", "Namespace", "", "pay"), "namespaces"),
        (object_ref("rollout.example.com/v1alpha1", "RolloutAssignment", "", "a"), "rolloutassignments"),
        (crd("memberclusters.rollout.example.com"), "customresourcedefinitions"),
    ] {
        assert!(check(&policy, &object, resource).is_err(), "{object}");
    }
    insta::assert_snapshot!(check_config_map(&policy, "pay").unwrap_err().to_string(), @"ConfigMap pay/a: rollouts may not manage this kind here; add configmaps of the core API group to remoteAgents.manifests.namespaced for namespace 'pay' in the hub's chart; for the values, run kubectl clusterrollout permissions -f FILE");
}

#[test]
fn rule_47_cluster_admin_opens_everything_but_the_reserved_namespaces() {
    let admin = policy(&[], &json!({"clusterAdmin": true}));
    for (namespace, is_allowed) in [("kube-system", true), ("rollout-system", false), ("rollout-members", false)] {
        assert_eq!(check_images(&admin, namespace).is_ok(), is_allowed, "{namespace}");
        assert_eq!(check_config_map(&admin, namespace).is_ok(), is_allowed, "{namespace}");
    }
    assert!(!admin.restricts_content(&object_ref(RBAC, "ClusterRoleBinding", "", "a")));
}

#[test]
fn rules_with_wildcards_or_unknown_fields_are_invalid() {
    for rules in [
        rules("*", &["configmaps"]),
        rules("", &["*"]),
        rules("", &["pods/exec"]),
        json!([{"apiGroups": [""], "resources": ["configmaps"], "resourceNames": ["a"]}]),
    ] {
        assert!(ManifestRules::parse(&json!({"cluster": {"rules": rules}}).to_string()).is_err(), "{rules}");
    }
    assert!(ManifestRules::parse(r#"{"namespaced": [{"namespace": "", "rules": []}]}"#).is_err());
}

#[test]
fn rule_47_rollout_cannot_allow_privileged_pods() {
    let namespace = |labels: Value| json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop", "labels": labels}});
    let level = |level: &str| namespace(json!({"pod-security.kubernetes.io/enforce": level}));
    let default = policy(&[], &json!({}));
    let unlabeled = namespace(json!({"team": "shop"}));
    let message = check_create(&default, &level("privileged"), None).unwrap_err().to_string();
    assert!(message.contains("manifests.podSecurityLabels"), "{message}");
    assert_eq!(check_create(&policy(&[], &json!({"podSecurityLabels": true})), &level("privileged"), None), Ok(()));
    assert_eq!(check_create(&default, &unlabeled, None), Ok(()));
    let target = DesiredObject::from_manifest(&Manifest(unlabeled.clone()));
    let restricted = level("restricted");
    let is_rejected = |live, next| default.check_change(&target, live, next, None).is_err();
    assert!(is_rejected(Some(&restricted), &unlabeled), "removing the label also allows privileged pods");
    assert!(!is_rejected(Some(&restricted), &restricted));
    assert!(!is_rejected(None, &restricted), "an admission webhook may add the label");
}

#[test]
fn rule_47_roles_and_bindings_cannot_exceed_the_manifest_rules() {
    let enabled = json!({"cluster": {"rules": rules("", &["configmaps", "namespaces", "secrets"])}});
    let default = policy(&[], &enabled);
    let escalating = policy(&[], &escalating_rules());
    let object = |kind: &str, namespace: &str, key: &str, value: Value| json!({"apiVersion": RBAC, "kind": kind, "metadata": {"namespace": namespace, "name": "a"}, key: value});
    let role = |resource: &str, verb: &str| {
        let rule = json!({"apiGroups": [""], "resources": [resource], "verbs": [verb], "resourceNames": ["a"]});
        object("Role", "shop", "rules", json!([rule]))
    };
    let reference = json!({"kind": "ClusterRole", "name": "b"});
    let binding = object("RoleBinding", "shop", "roleRef", reference.clone());
    let reader = role("configmaps", "get");
    assert_eq!(
        (check_create(&default, &reader, None), check_create(&default, &binding, Some(&reader))),
        (Ok(()), Ok(()))
    );
    for excessive in [
        role("secrets", "get"),
        role("*", "get"),
        role("configmaps/status", "get"),
        role("namespaces", "patch"),
        role("configmaps", "*"),
        role("configmaps", "escalate"),
        object("Role", "shop", "rules", json!([{"nonResourceURLs": ["/metrics"], "verbs": ["get"]}])),
        object("Role", "shop", "aggregationRule", json!({})),
    ] {
        assert!(check_create(&default, &excessive, None).is_err(), "{excessive}");
        assert!(check_create(&default, &binding, Some(&excessive)).is_err(), "{excessive}");
    }
    for rejected in
        [binding, object("ClusterRoleBinding", "", "roleRef", reference), object("ClusterRole", "", "rules", json!([]))]
    {
        let message = check_create(&default, &rejected, None).unwrap_err().to_string();
        assert!(message.contains(".rbacEscalation"), "{message}");
        assert_eq!(check_create(&escalating, &rejected, None), Ok(()));
    }
}

#[test]
fn rule_47_role_or_binding_that_a_rollback_could_not_restore_is_not_changed() {
    let enabled = policy(&[], &json!({"cluster": {"rules": rules("", &["configmaps"])}}));
    let escalating = policy(&[], &escalating_rules());
    let [allowed, excessive] = ["configmaps", "secrets"]
        .map(|resource| json!({"rules": [{"apiGroups": [""], "resources": [resource], "verbs": ["get"]}]}));
    let live_binding = json!({"roleRef": {"kind": "Role", "name": "a"}});
    let [role, binding] = ["Role", "RoleBinding"].map(|kind| object_ref(RBAC, kind, "shop", "a"));
    assert_eq!(enabled.check_restore(&role, &allowed, None), Ok(()));
    assert_eq!(enabled.check_restore(&binding, &live_binding, Some(&allowed)), Ok(()));
    assert_eq!(enabled.check_restore(&object_ref("v1", "Namespace", "", "shop"), &json!({}), None), Ok(()));
    for (object, live, bound) in [(&role, &excessive, None), (&binding, &live_binding, Some(&excessive))] {
        let message = enabled.check_restore(object, live, bound).unwrap_err().to_string();
        assert!(message.contains("'secrets'") && message.contains(".rbacEscalation"), "{message}");
        assert_eq!(escalating.check_restore(object, live, bound), Ok(()));
    }
}

#[test]
fn rule_69_web_checks_need_the_value_and_a_namespace_for_workloads() {
    let disabled = Policy { agent_namespace: "agent".to_owned(), ..Policy::default() };
    assert!(disabled.check_web("shop", "app").unwrap_err().to_string().contains("analysis.web.enabled"));
    let enabled = Policy { allows_web_checks: true, ..disabled };
    assert_eq!(enabled.check_web("shop", "app"), Ok(()));
    for namespace in ["", "agent", "kube-system", "rollout-members", "shop/../bank"] {
        assert!(enabled.check_web(namespace, "app").is_err(), "{namespace}");
    }
    assert!(Policy { image_namespaces: ["bank".to_owned()].into(), ..enabled }.check_web("shop", "app").is_err());
}

fn escalating_rules() -> Value {
    let resources = ["roles", "rolebindings", "clusterroles", "clusterrolebindings"];
    let rules = json!([{"apiGroups": [rbac::GROUP], "resources": resources}]);
    let entry = |namespace| json!({"namespace": namespace, "rbacEscalation": true, "rules": rules});
    json!({"cluster": {"rbacEscalation": true, "rules": rules}, "namespaced": [entry("shop")]})
}

#[test]
fn rule_65_escalation_for_an_add_on_does_not_extend_to_other_namespaces() {
    let binding = |kind: &str, namespace: &str| ObjectRef {
        api_version: format!("{}/v1", rbac::GROUP),
        kind: kind.to_owned(),
        namespace: namespace.to_owned(),
        name: "admin".to_owned(),
    };
    let mut policy = Policy::default();
    policy.manifests.add("", rbac::GROUP, "rolebindings");
    for object in [binding("ClusterRoleBinding", ""), binding("RoleBinding", "add-on")] {
        policy.manifests.add_escalation(&object);
        assert!(!policy.restricts_content(&object));
    }
    assert!(policy.restricts_content(&binding("RoleBinding", "shop")));
}
