//! Tests with answers of API servers of Kubernetes 1.37, held against what has to go.

use serde_json::json;

use super::super::fixtures::{OURS, answer};
use super::*;

fn heir(is_forced: bool, is_rollout: &(dyn Fn(&str) -> bool + Sync)) -> Heir<'_> {
    Heir { manager: OURS, is_forced, is_rollout, kept_replicas: None, clashes: Vec::new(), clears: is_forced }
}

/// A fresh object, where everything that is there came from what was written.
fn anew<'a>(fresh: &'a Value, live: &'a Value) -> Anew<'a> {
    Anew { fresh, remade: Some(live) }
}

fn texts(set: &FieldSet) -> Vec<String> {
    set.paths().iter().map(ToString::to_string).collect()
}

/// The field managers that own fields after a handover.
fn owners(handover: &Handover) -> Vec<&str> {
    handover.managed.iter().flatten().map(|entry| text(entry, "manager")).collect()
}

#[test]
fn defaults_of_the_other_branch_and_aliases_of_what_is_gone_go_with_it() {
    let (live, fresh) = (answer("rolling"), answer("recreate"));
    let handover = heir(false, &|_| true).handover(&live, Some(anew(&fresh, &live)));
    let expected = [
        ".spec.strategy.rollingUpdate.maxSurge",
        ".spec.strategy.rollingUpdate.maxUnavailable",
        ".spec.template.spec.serviceAccount",
        ".spec.template.spec.serviceAccountName",
    ];
    assert_eq!(texts(&handover.left_over), expected);
    assert_eq!(owners(&handover), [OURS]);
    let ours =
        FieldSet::of(OURS, &json!({"apiVersion": "apps/v1", "metadata": {"managedFields": handover.managed}})).unwrap();
    assert!(ours.contains(&handover.left_over));
}

#[test]
fn what_kubectl_apply_had_set_goes_when_it_is_taken_over_and_is_named_when_not() {
    let (live, fresh) = (answer("kubectl"), answer("without-shim"));
    let forced = heir(true, &|_| true).handover(&live, Some(anew(&fresh, &live)));
    let said = texts(&forced.left_over);
    assert!(
        said.iter().any(|path| path.contains("shim")) && said.iter().any(|path| path.contains("DEBUG")),
        "{said:?}"
    );
    assert!(
        said.iter().all(|path| path.contains("shim") || path.contains("DEBUG") || path.contains("last-applied")),
        "{said:?}"
    );
    assert_eq!((forced.contested.len(), owners(&forced)), (0, vec![OURS]));
    let unforced = heir(false, &|_| true).handover(&live, Some(anew(&fresh, &live)));
    assert!(unforced.left_over.is_empty() && unforced.managed.is_none(), "{unforced:?}");
    assert!(unforced.contested.iter().any(|path| path.to_string().contains("shim")), "{unforced:?}");
}

#[test]
fn what_kubectl_apply_had_set_goes_back_to_its_default() {
    let (live, mut fresh) = (answer("kubectl"), answer("without-shim"));
    // The new file leaves it out.
    fresh["spec"]["template"]["spec"]["terminationGracePeriodSeconds"] = 30.into();
    let fields = fresh.pointer_mut("/metadata/managedFields/0/fieldsV1/f:spec/f:template/f:spec").unwrap();
    fields.as_object_mut().unwrap().remove("f:terminationGracePeriodSeconds");
    let path = ".spec.template.spec.terminationGracePeriodSeconds";
    let forced = heir(true, &|_| true).handover(&live, Some(anew(&fresh, &live)));
    assert!(texts(&forced.left_over).iter().any(|left| left == path), "{:?}", texts(&forced.left_over));
    let unforced = heir(false, &|_| true).handover(&live, Some(anew(&fresh, &live)));
    assert!(unforced.contested.iter().any(|left| left.to_string() == path), "{unforced:?}");
    // What the API server had filled in is nobody's wish.
    fresh["spec"]["template"]["spec"]["containers"][0]["imagePullPolicy"] = "Always".into();
    let unforced = heir(false, &|_| true).handover(&live, Some(anew(&fresh, &live)));
    assert!(!unforced.contested.iter().any(|left| left.to_string().contains("imagePullPolicy")), "{unforced:?}");
}

#[test]
fn a_service_that_kubectl_had_applied_gets_its_defaults_back_and_keeps_its_addresses() {
    let (live, fresh) = (answer("service"), answer("plain-service"));
    let handover = heir(true, &|_| true).handover(&live, Some(anew(&fresh, &live)));
    let expected = [
        ".metadata.annotations.kubectl.kubernetes.io/last-applied-configuration",
        ".spec.externalTrafficPolicy",
        ".spec.ports[port=80,protocol=\"TCP\"].targetPort",
        ".spec.sessionAffinity",
        ".spec.sessionAffinityConfig.clientIP.timeoutSeconds",
        ".spec.type",
    ];
    assert_eq!(texts(&handover.left_over), expected);
}

#[test]
fn the_node_that_a_template_named_goes_with_what_kubectl_had_applied() {
    let (mut live, fresh) = (answer("kubectl"), answer("without-shim"));
    live["spec"]["template"]["spec"]["nodeName"] = "node-1".into();
    live["metadata"]["managedFields"][0]["fieldsV1"]["f:spec"]["f:template"]["f:spec"]["f:nodeName"] = json!({});
    let handover = heir(true, &|_| true).handover(&live, Some(anew(&fresh, &live)));
    assert!(texts(&handover.left_over).contains(&".spec.template.spec.nodeName".to_owned()));
}

#[test]
fn what_a_policy_has_added_to_this_very_object_stays() {
    let (mut live, fresh) = (answer("rolling"), answer("recreate"));
    let remade = live.clone();
    let proxy = json!({"name": "proxy", "image": "registry.example.com/proxy:v1", "imagePullPolicy": "IfNotPresent"});
    live["spec"]["template"]["spec"]["containers"].as_array_mut().unwrap().insert(0, proxy);
    live["spec"]["template"]["spec"]["priorityClassName"] = "high".into();
    let left = |remade| heir(true, &|_| true).handover(&live, Some(Anew { fresh: &fresh, remade })).left_over;
    let said = texts(&left(Some(&remade)));
    assert!(said.iter().any(|path| path.contains("rollingUpdate")), "{said:?}");
    assert!(!said.iter().any(|path| path.contains("proxy") || path.contains("priority")), "{said:?}");
    // As long as nobody knows where it came from, it stays.
    assert!(!texts(&left(None)).iter().any(|path| path.contains("proxy")));
}

#[test]
fn without_managed_fields_what_kubectl_apply_has_noted_is_its_own() {
    let (mut live, fresh) = (answer("kubectl"), answer("without-shim"));
    assert_eq!(noted(&live), None);
    // What the noted manifest makes, with the fields that it has.
    let mut made = live.clone();
    let set = fields(&made["metadata"]["managedFields"][0]).named_in(&last_applied(&live).unwrap());
    made["metadata"]["managedFields"][0]["fieldsV1"] = set.into();
    live["metadata"].as_object_mut().unwrap().remove("managedFields");
    // Somebody has added it since.
    let hot = json!({"name": "HOT", "value": "fix"});
    live["spec"]["template"]["spec"]["containers"][0]["env"].as_array_mut().unwrap().push(hot);
    assert_eq!(noted(&live).unwrap()["kind"], "Deployment");
    let owned = with_owner(&live, &made);
    let handover = heir(true, &|_| true).handover(&owned, Some(Anew { fresh: &fresh, remade: None }));
    let said = texts(&handover.left_over);
    for path in ["containers[name=\"shim\"].image", "env[name=\"DEBUG\"].value", "last-applied"] {
        assert!(said.iter().any(|left| left.contains(path)), "{path}: {said:?}");
    }
    assert!(!said.iter().any(|left| left.contains("HOT") || left.contains("TIER")), "{said:?}");
    assert_eq!(owners(&handover), [OURS]);
    let unforced = heir(false, &|_| true).handover(&owned, Some(Anew { fresh: &fresh, remade: None }));
    assert!(unforced.managed.is_none() && !unforced.contested.is_empty(), "{unforced:?}");
    for text in ["", "[]", r#"{"metadata":"none"}"#] {
        live["metadata"]["annotations"] = json!({LAST_APPLIED: text});
        assert_eq!(noted(&live), None, "{text}");
    }
}

#[test]
fn of_what_cannot_be_made_anew_all_that_kubectl_apply_had_set_goes_over() {
    let handover = heir(true, &|_| true).handover(&answer("kubectl"), None);
    let managed = handover.managed.unwrap();
    assert!(managed[0].pointer("/fieldsV1/f:spec/f:template/f:spec/f:containers/k:{\"name\":\"shim\"}").is_some());
}

#[test]
fn what_somebody_else_has_set_stays() {
    let (mut live, fresh) = (answer("kubectl"), answer("without-shim"));
    let labels = json!({"f:metadata": {"f:labels": {"f:team": {}}}, "f:spec": {"f:minReadySeconds": {}}});
    let entry = json!({"manager": "helm", "operation": "Update", "apiVersion": "apps/v1", "fieldsV1": labels});
    live["metadata"]["managedFields"].as_array_mut().unwrap().push(entry);
    live["metadata"]["labels"] = json!({"team": "a"});
    live["spec"]["minReadySeconds"] = 5.into();
    let handover = heir(true, &|_| true).handover(&live, Some(anew(&fresh, &live)));
    let said = texts(&handover.left_over);
    assert!(!said.iter().any(|path| path.contains("team") || path.contains("minReady")), "{said:?}");
    assert_eq!(owners(&handover), ["helm", OURS]);
}

#[test]
fn a_rollout_that_is_gone_stands_in_nobodys_way() {
    let mut live = answer("rolling");
    live["metadata"]["managedFields"][0]["manager"] = "rollout.example.com:cart".into();
    let fresh = answer("rolling");
    let gone = heir(false, &|name| name != "cart").handover(&live, Some(anew(&fresh, &live)));
    assert_eq!(owners(&gone), [OURS]);
    assert!(heir(false, &|name| name != "cart").is_gone("rollout.example.com:cart"));
    let there = heir(false, &|_| true);
    assert!(!there.is_gone("rollout.example.com:cart") && !there.is_gone(OURS) && !there.is_gone("kubectl"));
}

#[test]
fn replicas_that_are_left_out_are_given_up_and_stay() {
    let mut live = answer("rolling");
    live["metadata"]["managedFields"][0]["fieldsV1"]["f:spec"]["f:replicas"] = json!({});
    let path = ReplicasPath::default();
    let heir = Heir { kept_replicas: Some(&path), ..heir(false, &|_| true) };
    let handover = heir.handover(&live, Some(anew(&answer("rolling"), &live)));
    assert!(handover.left_over.is_empty());
    let managed = handover.managed.unwrap();
    assert!(managed[0].pointer("/fieldsV1/f:spec/f:selector").is_some());
    assert!(managed[0].pointer("/fieldsV1/f:spec/f:replicas").is_none());
}

#[test]
fn fields_that_were_written_in_an_older_version_are_moved_to_the_one_that_is_applied() {
    let entry = |version: &str, operation: &str, port: &str| {
        let set = json!({"f:spec": {port: {}}});
        json!({"apiVersion": version, "manager": OURS, "operation": operation, "fieldsV1": set})
    };
    let gate = |managed: Value| json!({"apiVersion": "example.com/v1", "metadata": {"managedFields": managed}});
    let old = gate(json!([entry("example.com/v1beta1", "Update", "f:a"), entry("example.com/v1", "Update", "f:b")]));
    let moved = in_one_version(&old).unwrap();
    let all = json!([{"apiVersion": "example.com/v1", "manager": OURS, "operation": "Update", "fieldsV1": {"f:spec": {"f:a": {}, "f:b": {}}}}]);
    assert_eq!(moved, gate(all));
    assert_eq!(in_one_version(&moved), None);
}

/// An object in which these managers have updated these fields.
fn updated(spec: &Value, entries: &[(&str, Value)]) -> Value {
    let entry = |(manager, set): &(&str, Value)| {
        json!({"manager": manager, "operation": if *manager == OURS { "Apply" } else { "Update" }, "apiVersion": "apps/v1",
            "fieldsV1": {"f:spec": set}})
    };
    let managed: Vec<Value> = entries.iter().map(entry).collect();
    json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"managedFields": managed}, "spec": spec})
}

#[test]
fn the_other_branch_of_a_union_goes_whoever_has_set_it_where_the_api_server_refuses_both() {
    let limits = json!({"maxSurge": 1});
    let live = updated(
        &json!({"paused": true, "strategy": {"type": "RollingUpdate", "rollingUpdate": limits}}),
        &[(
            "helm",
            json!({"f:paused": {}, "f:strategy": {"f:type": {}, "f:rollingUpdate": {".": {}, "f:maxSurge": {}}}}),
        )],
    );
    let fresh = updated(&json!({"strategy": {"type": "Recreate"}}), &[(OURS, json!({"f:strategy": {"f:type": {}}}))]);
    let clashes = || vec![vec!["spec".to_owned(), "strategy".to_owned()]];
    let forced = Heir { clashes: clashes(), ..heir(true, &|_| true) }.handover(&live, Some(anew(&fresh, &live)));
    assert_eq!(texts(&forced.left_over), [".spec.strategy.rollingUpdate.maxSurge"]);
    let unforced = Heir { clashes: clashes(), ..heir(false, &|_| true) }.handover(&live, Some(anew(&fresh, &live)));
    let named: Vec<String> = unforced.contested.iter().map(ToString::to_string).collect();
    assert_eq!(
        (named, unforced.left_over.is_empty()),
        (vec![".spec.strategy.rollingUpdate.maxSurge".to_owned()], true)
    );
    assert!(heir(true, &|_| true).handover(&live, Some(anew(&fresh, &live))).left_over.is_empty(), "nothing clashes");
}

#[test]
fn a_variable_that_gets_its_value_from_elsewhere_loses_the_one_that_others_have_set() {
    let pods = |env: Value| json!({"template": {"spec": {"containers": [{"name": "app", "env": env}]}}});
    let set = |variables: Value| {
        let container = json!({".": {}, "f:name": {}, "f:env": variables});
        json!({"f:template": {"f:spec": {"f:containers": {r#"k:{"name":"app"}"#: container}}}})
    };
    let variable = |field: &str| json!({".": {}, r#"k:{"name":"A"}"#: {".": {}, "f:name": {}, field: {}}});
    let live = updated(&pods(json!([{"name": "A", "value": "x"}])), &[("helm", set(variable("f:value")))]);
    let from = json!([{"name": "A", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}]);
    let fresh = updated(&pods(from), &[(OURS, set(variable("f:valueFrom")))]);
    let place = ["spec", "template", "spec", "containers", "[]", "env", "[]"].map(str::to_owned).to_vec();
    let heir = Heir { clashes: vec![place], ..heir(true, &|_| true) };
    let left_over = texts(&heir.handover(&live, Some(anew(&fresh, &live))).left_over);
    assert_eq!(left_over, [r#".spec.template.spec.containers[name="app"].env[name="A"].value"#]);
}

#[test]
fn a_container_that_the_rollout_had_and_drops_goes_with_what_others_have_set_in_it() {
    let pods = |containers: Value| json!({"template": {"spec": {"containers": containers}}});
    let set = |containers: Value| json!({"f:template": {"f:spec": {"f:containers": containers}}});
    let (app, shim) = (r#"k:{"name":"app"}"#, r#"k:{"name":"shim"}"#);
    let own = || json!({".": {}, "f:name": {}, "f:image": {}});
    let env = json!([{"name": "HAND", "value": "1"}]);
    let live = |by_hand: Value| {
        updated(
            &pods(json!([{"name": "app", "image": "a"}, {"name": "shim", "image": "b", "env": env}])),
            &[(OURS, set(json!({app: own(), shim: own()}))), ("kubectl-set", set(json!({shim: by_hand})))],
        )
    };
    let fresh = updated(&pods(json!([{"name": "app", "image": "a"}])), &[(OURS, set(json!({app: own()})))]);
    let env = json!({"f:env": {".": {}, r#"k:{"name":"HAND"}"#: {".": {}, "f:name": {}, "f:value": {}}}});
    let changed = live(env.clone());
    let handover = heir(false, &|_| true).handover(&changed, Some(anew(&fresh, &changed)));
    assert!(texts(&handover.left_over).iter().any(|path| path.contains("HAND")), "{:?}", texts(&handover.left_over));
    assert_eq!(owners(&handover), [OURS]);
    // A container that somebody else has put there stays.
    let mut made = env;
    made["."] = json!({});
    let shared = live(made);
    let handover = heir(false, &|_| true).handover(&shared, Some(anew(&fresh, &shared)));
    assert!(!texts(&handover.left_over).iter().any(|path| path.contains("HAND")), "{:?}", texts(&handover.left_over));
}
