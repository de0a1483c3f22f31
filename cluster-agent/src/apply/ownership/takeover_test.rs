//! Tests adoption against responses recorded from Kubernetes 1.37.

use serde_json::json;

use super::*;
use crate::testing::objects::{OWN_MANAGER, recorded_object};

fn adopter(is_forced: bool, rollout_exists: &(dyn Fn(&str) -> bool + Sync)) -> Adopter<'_> {
    Adopter {
        manager: OWN_MANAGER,
        is_forced,
        rollout_exists,
        preserved_replicas: None,
        incompatible_locations: Vec::new(),
        restored_fields: Vec::new(),
        clears_incompatible: is_forced,
    }
}

/// Returns a baseline in which every live field results from a managed field.
fn baseline<'a>(predicted_new: &'a Value, live: &'a Value) -> Baseline<'a> {
    Baseline { predicted_new, recreated: Some(live) }
}

fn path_strings(set: &FieldSet) -> Vec<String> {
    set.paths().iter().map(ToString::to_string).collect()
}

/// Returns the field managers that own fields after the adoption.
fn owners(adoption: &Adoption) -> Vec<&str> {
    adoption.managed_fields.iter().flatten().map(|entry| entry_string(entry, "manager")).collect()
}

#[test]
fn stale_mutually_exclusive_defaults_and_aliases_are_removed() {
    let live = recorded_object("rolling");
    let predicted_new = recorded_object("recreate");
    let adoption = adopter(false, &|_| true).plan_adoption(&live, Some(baseline(&predicted_new, &live)));
    let expected = [
        ".spec.strategy.rollingUpdate.maxSurge",
        ".spec.strategy.rollingUpdate.maxUnavailable",
        ".spec.template.spec.serviceAccount",
        ".spec.template.spec.serviceAccountName",
    ];
    assert_eq!(path_strings(&adoption.stale_fields), expected);
    assert_eq!(owners(&adoption), [OWN_MANAGER]);
    let ours = FieldSet::applied_by(
        OWN_MANAGER,
        &json!({"apiVersion": "apps/v1", "metadata": {"managedFields": adoption.managed_fields}}),
    )
    .unwrap();
    assert!(ours.contains(&adoption.stale_fields));
}

#[test]
fn kubectl_fields_are_removed_when_forced_and_conflict_otherwise() {
    let live = recorded_object("kubectl");
    let predicted_new = recorded_object("without-shim");
    let forced = adopter(true, &|_| true).plan_adoption(&live, Some(baseline(&predicted_new, &live)));
    let paths = path_strings(&forced.stale_fields);
    assert!(
        paths.iter().any(|path| path.contains("shim")) && paths.iter().any(|path| path.contains("DEBUG")),
        "{paths:?}"
    );
    assert!(
        paths.iter().all(|path| path.contains("shim") || path.contains("DEBUG") || path.contains("last-applied")),
        "{paths:?}"
    );
    assert_eq!((forced.conflicts.len(), owners(&forced)), (0, vec![OWN_MANAGER]));
    let unforced = adopter(false, &|_| true).plan_adoption(&live, Some(baseline(&predicted_new, &live)));
    assert!(unforced.stale_fields.is_empty() && unforced.managed_fields.is_none(), "{unforced:?}");
    assert!(unforced.conflicts.iter().any(|path| path.to_string().contains("shim")), "{unforced:?}");
}

/// Returns `live` after an apply that changes only its owners. `created` is the object that the manifest would create.
fn with_applied_fields(live: &Value, created: &Value) -> Value {
    let mut predicted = live.clone();
    predicted["metadata"]["managedFields"] = managed_entries(live)
        .filter(|entry| entry_string(entry, "manager") != OWN_MANAGER)
        .chain(managed_entries(created))
        .cloned()
        .collect();
    predicted
}

#[test]
fn rule_89_prediction_lacks_the_fields_that_the_adoption_removes() {
    let live = recorded_object("kubectl");
    let created = recorded_object("without-shim");
    // The apply alone changes only the image and the owners.
    let mut predicted = with_applied_fields(&live, &created);
    let containers = predicted["spec"]["template"]["spec"]["containers"].as_array_mut().unwrap();
    let app = containers.iter_mut().find(|container| container["name"] == "app").unwrap();
    app["image"] = "registry.example.com/storefront:v2".into();
    let predict = |is_forced, predicted_new: Option<&Value>| {
        let baseline = predicted_new.map(|predicted_new| baseline(predicted_new, &live));
        let adoption = adopter(is_forced, &|_| true).plan_adoption(&live, baseline);
        adoption.remove_stale_fields(OWN_MANAGER, &predicted)
    };
    assert_eq!(predict(true, Some(&created)).unwrap()["spec"], created["spec"]);
    assert_eq!(predict(false, Some(&created)), None);
    // With a full quota, the API server rejects the dry run that creates a copy. The defaults then go too.
    let manifest = FieldSet::applied_by(OWN_MANAGER, &created).unwrap().project(&created);
    assert_eq!(predict(true, None).unwrap()["spec"], manifest["spec"]);
    assert_eq!(predict(false, None), None);
}

#[test]
fn rule_89_prediction_keeps_a_sidecar_of_another_manager_but_not_a_stale_injected_one() {
    let predicted_new = recorded_object("without-shim");
    let predict = |live: &Value| {
        let adoption = adopter(true, &|_| true).plan_adoption(live, Some(baseline(&predicted_new, live)));
        adoption.remove_stale_fields(OWN_MANAGER, live).unwrap()
    };
    let mut live = predicted_new.clone();
    let proxy = json!({"name": "proxy", "image": "registry.example.com/proxy:v1", "imagePullPolicy": "IfNotPresent"});
    live["spec"]["template"]["spec"]["containers"].as_array_mut().unwrap().push(proxy);
    assert_eq!(predict(&live)["spec"], predicted_new["spec"]);

    let containers = json!({r#"k:{"name":"proxy"}"#: {".": {}, "f:name": {}, "f:image": {}}});
    let fields = json!({"f:spec": {"f:template": {"f:spec": {"f:containers": containers}}}});
    let entry = json!({"manager": "mesh", "operation": "Apply", "fieldsV1": fields});
    live["metadata"]["managedFields"].as_array_mut().unwrap().push(entry);
    // The API server sets the default again.
    let mut expected = live["spec"].clone();
    let containers = expected["template"]["spec"]["containers"].as_array_mut().unwrap();
    containers.last_mut().unwrap().as_object_mut().unwrap().remove("imagePullPolicy");
    assert_eq!(predict(&live)["spec"], expected);
}

fn pod_entry(manager: &str, operation: &str, pod: &str) -> Value {
    let fields = json!({"f:spec": {"f:template": {"f:spec": yaml(pod)}}});
    json!({"manager": manager, "operation": operation, "apiVersion": "apps/v1", "fieldsV1": fields})
}

fn yaml(text: &str) -> Value {
    crds::yaml::from_str(text).unwrap()
}

fn deployment(pod: &str, entries: &[Value]) -> Value {
    let spec = json!({"template": {"spec": yaml(pod)}});
    json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"managedFields": entries}, "spec": spec})
}

/// Returns the predicted pod spec after a forced adoption by a manifest with the fields `applied`. `created` is the pod spec of
/// the dry-run copy, if there is one.
fn predict_pod(pod: &str, entries: &[Value], applied: &str, created: Option<&str>) -> Value {
    let live = deployment(pod, entries);
    let applied = [pod_entry(OWN_MANAGER, "Apply", applied)];
    let created = created.map(|pod| deployment(pod, &applied));
    let adoption = adopter(true, &|_| true).plan_adoption(&live, created.as_ref().map(|new| baseline(new, &live)));
    let predicted = deployment(pod, &[entries, &applied].concat());
    adoption.remove_stale_fields(OWN_MANAGER, &predicted).unwrap_or(predicted)["spec"]["template"]["spec"].take()
}

#[test]
fn rule_89_prediction_keeps_only_the_owned_fields_of_a_map_that_was_empty() {
    const POD: &str = "{hostname: app, securityContext: {runAsUser: 1}}";
    const EMPTIED: &str = "{hostname: app, securityContext: {}}";
    const WITH_EMPTY_MAP: &str = "{'f:hostname': {}, 'f:securityContext': {}}";
    const USER: &str = "{'f:securityContext': {'f:runAsUser': {}}}";
    const HOSTNAME: &str = "{'f:hostname': {}}";
    let edited = [pod_entry(KUBECTL_CLIENT, "Update", WITH_EMPTY_MAP), pod_entry("kubectl-edit", "Update", USER)];
    assert_eq!(predict_pod(POD, &edited, HOSTNAME, None), yaml(POD));

    // The API server adds the empty map again.
    let restored = [pod_entry("kubectl-create", "Update", WITH_EMPTY_MAP), pod_entry(OWN_MANAGER, "Update", USER)];
    assert_eq!(predict_pod(POD, &restored, HOSTNAME, Some("{hostname: app}")), yaml("{hostname: app}"));

    let injected = [pod_entry(KUBECTL, "Apply", WITH_EMPTY_MAP)];
    assert_eq!(predict_pod(POD, &injected, WITH_EMPTY_MAP, Some(EMPTIED)), yaml("{hostname: app}"));
}

#[test]
fn rule_89_prediction_lacks_an_omitted_list_element_that_another_manager_has_edited() {
    let volume = |fields: &str| format!(r#"{{'f:hostname': {{}}, 'f:volumes': {{'k:{{"name":"a"}}': {fields}}}}}"#);
    let entries = [
        pod_entry(KUBECTL, "Apply", &volume("{.: {}, 'f:name': {}}")),
        pod_entry("kubectl-edit", "Update", &volume("{'f:emptyDir': {}}")),
    ];
    for created in [Some("{hostname: app}"), None] {
        let next =
            predict_pod("{hostname: app, volumes: [{name: a, emptyDir: {}}]}", &entries, "{'f:hostname': {}}", created);
        assert_eq!(next, yaml("{hostname: app}"));
    }
}

#[test]
fn omitted_kubectl_field_resets_to_default() {
    let live = recorded_object("kubectl");
    let mut predicted_new = recorded_object("without-shim");
    // The new manifest omits the field.
    predicted_new["spec"]["template"]["spec"]["terminationGracePeriodSeconds"] = 30.into();
    let fields = predicted_new.pointer_mut("/metadata/managedFields/0/fieldsV1/f:spec/f:template/f:spec").unwrap();
    fields.as_object_mut().unwrap().remove("f:terminationGracePeriodSeconds");
    let path = ".spec.template.spec.terminationGracePeriodSeconds";
    let forced = adopter(true, &|_| true).plan_adoption(&live, Some(baseline(&predicted_new, &live)));
    assert!(
        path_strings(&forced.stale_fields).iter().any(|stale| stale == path),
        "{:?}",
        path_strings(&forced.stale_fields)
    );
    let next = forced.remove_stale_fields(OWN_MANAGER, &with_applied_fields(&live, &predicted_new)).unwrap();
    assert_eq!(next["spec"]["template"]["spec"].get("terminationGracePeriodSeconds"), None);
    let unforced = adopter(false, &|_| true).plan_adoption(&live, Some(baseline(&predicted_new, &live)));
    assert!(unforced.conflicts.iter().any(|stale| stale.to_string() == path), "{unforced:?}");
    // A defaulted field is not a conflict.
    predicted_new["spec"]["template"]["spec"]["containers"][0]["imagePullPolicy"] = "Always".into();
    let unforced = adopter(false, &|_| true).plan_adoption(&live, Some(baseline(&predicted_new, &live)));
    assert!(!unforced.conflicts.iter().any(|stale| stale.to_string().contains("imagePullPolicy")), "{unforced:?}");
}

#[test]
fn adopted_service_resets_defaults_and_keeps_addresses() {
    let live = recorded_object("service");
    let predicted_new = recorded_object("plain-service");
    let adoption = adopter(true, &|_| true).plan_adoption(&live, Some(baseline(&predicted_new, &live)));
    let expected = [
        ".metadata.annotations.kubectl.kubernetes.io/last-applied-configuration",
        ".spec.externalTrafficPolicy",
        ".spec.ports[port=80,protocol=\"TCP\"].targetPort",
        ".spec.sessionAffinity",
        ".spec.sessionAffinityConfig.clientIP.timeoutSeconds",
        ".spec.type",
    ];
    assert_eq!(path_strings(&adoption.stale_fields), expected);
}

#[test]
fn node_name_set_by_kubectl_is_removed() {
    let mut live = recorded_object("kubectl");
    let predicted_new = recorded_object("without-shim");
    live["spec"]["template"]["spec"]["nodeName"] = "node-1".into();
    live["metadata"]["managedFields"][0]["fieldsV1"]["f:spec"]["f:template"]["f:spec"]["f:nodeName"] = json!({});
    let adoption = adopter(true, &|_| true).plan_adoption(&live, Some(baseline(&predicted_new, &live)));
    assert!(path_strings(&adoption.stale_fields).contains(&".spec.template.spec.nodeName".to_owned()));
}

#[test]
fn fields_added_by_admission_are_kept() {
    let mut live = recorded_object("rolling");
    let predicted_new = recorded_object("recreate");
    let recreated = live.clone();
    let proxy = json!({"name": "proxy", "image": "registry.example.com/proxy:v1", "imagePullPolicy": "IfNotPresent"});
    live["spec"]["template"]["spec"]["containers"].as_array_mut().unwrap().insert(0, proxy);
    live["spec"]["template"]["spec"]["priorityClassName"] = "high".into();
    let stale = |recreated| {
        adopter(true, &|_| true)
            .plan_adoption(&live, Some(Baseline { predicted_new: &predicted_new, recreated }))
            .stale_fields
    };
    let paths = path_strings(&stale(Some(&recreated)));
    assert!(paths.iter().any(|path| path.contains("rollingUpdate")), "{paths:?}");
    assert!(!paths.iter().any(|path| path.contains("proxy") || path.contains("priority")), "{paths:?}");
    // A field of unknown origin is kept.
    assert!(!path_strings(&stale(None)).iter().any(|path| path.contains("proxy")));
}

#[test]
fn last_applied_determines_ownership_without_managed_fields() {
    let mut live = recorded_object("kubectl");
    let predicted_new = recorded_object("without-shim");
    assert_eq!(last_applied_if_unmanaged(&live), None);
    // The object that the last-applied manifest creates, with its managed fields.
    let mut created = live.clone();
    let set = entry_fields(&created["metadata"]["managedFields"][0]).named_in(&last_applied(&live).unwrap());
    created["metadata"]["managedFields"][0]["fieldsV1"] = set.into();
    live["metadata"].as_object_mut().unwrap().remove("managedFields");
    // A user added this variable later.
    let hot = json!({"name": "HOT", "value": "fix"});
    live["spec"]["template"]["spec"]["containers"][0]["env"].as_array_mut().unwrap().push(hot);
    assert_eq!(last_applied_if_unmanaged(&live).unwrap()["kind"], "Deployment");
    let owned = with_kubectl_owner(&live, &created);
    let adoption = adopter(true, &|_| true)
        .plan_adoption(&owned, Some(Baseline { predicted_new: &predicted_new, recreated: None }));
    let paths = path_strings(&adoption.stale_fields);
    for path in ["containers[name=\"shim\"].image", "env[name=\"DEBUG\"].value", "last-applied"] {
        assert!(paths.iter().any(|stale| stale.contains(path)), "{path}: {paths:?}");
    }
    assert!(!paths.iter().any(|stale| stale.contains("HOT") || stale.contains("TIER")), "{paths:?}");
    assert_eq!(owners(&adoption), [OWN_MANAGER]);
    let unforced = adopter(false, &|_| true)
        .plan_adoption(&owned, Some(Baseline { predicted_new: &predicted_new, recreated: None }));
    assert!(unforced.managed_fields.is_none() && !unforced.conflicts.is_empty(), "{unforced:?}");
    for text in ["", "[]", r#"{"metadata":"none"}"#] {
        live["metadata"]["annotations"] = json!({LAST_APPLIED: text});
        assert_eq!(last_applied_if_unmanaged(&live), None, "{text}");
    }
}

#[test]
fn all_kubectl_fields_are_inherited_without_baseline() {
    let adoption = adopter(true, &|_| true).plan_adoption(&recorded_object("kubectl"), None);
    let managed = adoption.managed_fields.unwrap();
    assert!(managed[0].pointer("/fieldsV1/f:spec/f:template/f:spec/f:containers/k:{\"name\":\"shim\"}").is_some());
}

#[test]
fn fields_of_other_managers_are_kept() {
    let mut live = recorded_object("kubectl");
    let predicted_new = recorded_object("without-shim");
    let labels = json!({"f:metadata": {"f:labels": {"f:team": {}}}, "f:spec": {"f:minReadySeconds": {}}});
    let entry = json!({"manager": "operator", "operation": "Update", "apiVersion": "apps/v1", "fieldsV1": labels});
    live["metadata"]["managedFields"].as_array_mut().unwrap().push(entry);
    live["metadata"]["labels"] = json!({"team": "a"});
    live["spec"]["minReadySeconds"] = 5.into();
    let adoption = adopter(true, &|_| true).plan_adoption(&live, Some(baseline(&predicted_new, &live)));
    let paths = path_strings(&adoption.stale_fields);
    assert!(!paths.iter().any(|path| path.contains("team") || path.contains("minReady")), "{paths:?}");
    assert_eq!(owners(&adoption), ["operator", OWN_MANAGER]);
}

#[test]
fn fields_of_deleted_rollout_are_adopted() {
    let mut live = recorded_object("rolling");
    live["metadata"]["managedFields"][0]["manager"] = "rollout.example.com:cart".into();
    let predicted_new = recorded_object("rolling");
    let adopted = adopter(false, &|name| name != "cart").plan_adoption(&live, Some(baseline(&predicted_new, &live)));
    assert_eq!(owners(&adopted), [OWN_MANAGER]);
    assert!(
        adopter(false, &|name| name != "cart").is_from_deleted_rollout(&json!({"manager": "rollout.example.com:cart"}))
    );
    let with_live_rollouts = adopter(false, &|_| true);
    assert!(
        !with_live_rollouts.is_from_deleted_rollout(&json!({"manager": "rollout.example.com:cart"}))
            && !with_live_rollouts.is_from_deleted_rollout(&json!({"manager": OWN_MANAGER}))
            && !with_live_rollouts.is_from_deleted_rollout(&json!({"manager": "kubectl"}))
    );
}

#[test]
fn omitted_replicas_are_released_and_preserved() {
    let mut live = recorded_object("rolling");
    live["metadata"]["managedFields"][0]["fieldsV1"]["f:spec"]["f:replicas"] = json!({});
    let path = ReplicasPath::default();
    let adopter = Adopter { preserved_replicas: Some(&path), ..adopter(false, &|_| true) };
    let adoption = adopter.plan_adoption(&live, Some(baseline(&recorded_object("rolling"), &live)));
    assert!(adoption.stale_fields.is_empty());
    let managed = adoption.managed_fields.unwrap();
    assert!(managed[0].pointer("/fieldsV1/f:spec/f:selector").is_some());
    assert!(managed[0].pointer("/fieldsV1/f:spec/f:replicas").is_none());
}

#[test]
fn managed_fields_are_moved_to_applied_version() {
    let entry = |version: &str, operation: &str, port: &str| {
        let set = json!({"f:spec": {port: {}}});
        json!({"apiVersion": version, "manager": OWN_MANAGER, "operation": operation, "fieldsV1": set})
    };
    let gate = |managed: Value| json!({"apiVersion": "example.com/v1", "metadata": {"managedFields": managed}});
    let old = gate(json!([entry("example.com/v1beta1", "Update", "f:a"), entry("example.com/v1", "Update", "f:b")]));
    let moved = unify_managed_versions(&old).unwrap();
    let all = json!([{"apiVersion": "example.com/v1", "manager": OWN_MANAGER, "operation": "Update", "fieldsV1": {"f:spec": {"f:a": {}, "f:b": {}}}}]);
    assert_eq!(moved, gate(all));
    assert_eq!(unify_managed_versions(&moved), None);
}

/// Returns a Deployment with this spec. `entries` lists each field manager with the spec fields that it owns.
fn deployment_with_owners(spec: &Value, entries: &[(&str, Value)]) -> Value {
    let entry = |(manager, set): &(&str, Value)| {
        json!({"manager": manager, "operation": if *manager == OWN_MANAGER { "Apply" } else { "Update" }, "apiVersion": "apps/v1",
            "fieldsV1": {"f:spec": set}})
    };
    let managed: Vec<Value> = entries.iter().map(entry).collect();
    json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"managedFields": managed}, "spec": spec})
}

#[test]
fn mutually_exclusive_field_is_removed_regardless_of_owner() {
    let limits = json!({"maxSurge": 1});
    let live = deployment_with_owners(
        &json!({"paused": true, "strategy": {"type": "RollingUpdate", "rollingUpdate": limits}}),
        &[(
            "operator",
            json!({"f:paused": {}, "f:strategy": {"f:type": {}, "f:rollingUpdate": {".": {}, "f:maxSurge": {}}}}),
        )],
    );
    let predicted_new = deployment_with_owners(
        &json!({"strategy": {"type": "Recreate"}}),
        &[(OWN_MANAGER, json!({"f:strategy": {"f:type": {}}}))],
    );
    let incompatible = || vec![vec!["spec".to_owned(), "strategy".to_owned()]];
    let forced = Adopter { incompatible_locations: incompatible(), ..adopter(true, &|_| true) }
        .plan_adoption(&live, Some(baseline(&predicted_new, &live)));
    assert_eq!(path_strings(&forced.stale_fields), [".spec.strategy.rollingUpdate.maxSurge"]);
    let unforced = Adopter { incompatible_locations: incompatible(), ..adopter(false, &|_| true) }
        .plan_adoption(&live, Some(baseline(&predicted_new, &live)));
    let named: Vec<String> = unforced.conflicts.iter().map(ToString::to_string).collect();
    assert_eq!(
        (named, unforced.stale_fields.is_empty()),
        (vec![".spec.strategy.rollingUpdate.maxSurge".to_owned()], true)
    );
    assert!(
        adopter(true, &|_| true).plan_adoption(&live, Some(baseline(&predicted_new, &live))).stale_fields.is_empty(),
        "no incompatible fields"
    );
}

#[test]
fn env_value_is_removed_when_switching_to_value_from() {
    let pods = |env: Value| json!({"template": {"spec": {"containers": [{"name": "app", "env": env}]}}});
    let set = |variables: Value| {
        let container = json!({".": {}, "f:name": {}, "f:env": variables});
        json!({"f:template": {"f:spec": {"f:containers": {r#"k:{"name":"app"}"#: container}}}})
    };
    let variable = |field: &str| json!({".": {}, r#"k:{"name":"A"}"#: {".": {}, "f:name": {}, field: {}}});
    let live =
        deployment_with_owners(&pods(json!([{"name": "A", "value": "x"}])), &[("operator", set(variable("f:value")))]);
    let from = json!([{"name": "A", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}]);
    let predicted_new = deployment_with_owners(&pods(from), &[(OWN_MANAGER, set(variable("f:valueFrom")))]);
    let location = ["spec", "template", "spec", "containers", "[]", "env", "[]"].map(str::to_owned).to_vec();
    let adopter = Adopter { incompatible_locations: vec![location], ..adopter(true, &|_| true) };
    let stale_paths = path_strings(&adopter.plan_adoption(&live, Some(baseline(&predicted_new, &live))).stale_fields);
    assert_eq!(stale_paths, [r#".spec.template.spec.containers[name="app"].env[name="A"].value"#]);
}

#[test]
fn dropped_container_is_removed_with_fields_of_others() {
    let pods = |containers: Value| json!({"template": {"spec": {"containers": containers}}});
    let set = |containers: Value| json!({"f:template": {"f:spec": {"f:containers": containers}}});
    let app = r#"k:{"name":"app"}"#;
    let shim = r#"k:{"name":"shim"}"#;
    let own = || json!({".": {}, "f:name": {}, "f:image": {}});
    let env = json!([{"name": "HAND", "value": "1"}]);
    let live = |manual_fields: Value| {
        deployment_with_owners(
            &pods(json!([{"name": "app", "image": "a"}, {"name": "shim", "image": "b", "env": env}])),
            &[(OWN_MANAGER, set(json!({app: own(), shim: own()}))), ("kubectl-set", set(json!({shim: manual_fields})))],
        )
    };
    let predicted_new = deployment_with_owners(
        &pods(json!([{"name": "app", "image": "a"}])),
        &[(OWN_MANAGER, set(json!({app: own()})))],
    );
    let env = json!({"f:env": {".": {}, r#"k:{"name":"HAND"}"#: {".": {}, "f:name": {}, "f:value": {}}}});
    let changed = live(env.clone());
    let adoption = adopter(false, &|_| true).plan_adoption(&changed, Some(baseline(&predicted_new, &changed)));
    assert!(
        path_strings(&adoption.stale_fields).iter().any(|path| path.contains("HAND")),
        "{:?}",
        path_strings(&adoption.stale_fields)
    );
    assert_eq!(owners(&adoption), [OWN_MANAGER]);
    // A container that another manager added is kept.
    let mut created = env;
    created["."] = json!({});
    let shared = live(created);
    let adoption = adopter(false, &|_| true).plan_adoption(&shared, Some(baseline(&predicted_new, &shared)));
    assert!(
        !path_strings(&adoption.stale_fields).iter().any(|path| path.contains("HAND")),
        "{:?}",
        path_strings(&adoption.stale_fields)
    );
}

#[test]
fn namespace_keeps_the_annotation_that_prevents_its_deletion() {
    let entry = json!({"manager": HELM, "operation": "Apply", "fieldsV1": {"f:metadata": {
        "f:labels": {"f:a": {}}, "f:annotations": {"f:helm.sh/resource-policy": {}}}}});
    let live = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "a", "managedFields": [entry],
        "labels": {"a": "b"}, "annotations": {"helm.sh/resource-policy": "keep"}}});
    let predicted_new = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "a"}});
    let adoption = adopter(true, &|_| true).plan_adoption(&live, Some(baseline(&predicted_new, &live)));
    let owned = adoption.managed_fields.unwrap().iter().map(entry_fields).collect::<Vec<_>>();
    assert_eq!(owned.iter().flat_map(path_strings).collect::<Vec<_>>(), [".metadata.labels.a"]);
}
