//! Renders the member chart's `manifests` and `analysis` values without Helm, for agents that `enroll` installs.
//!
//! This mirrors `rbac-manifests.yaml` and `admission.yaml` of the chart. A cluster test compares the two.

use crds::permissions::jobs::JobRules;
use crds::permissions::{ManifestRules, NamespaceRules, POD_RESOURCES, Rule, SYSTEM_NAMESPACE, rbac};
use serde_json::{Value, json};

/// The annotation of the scope policy that holds the chart values for the agent's permissions, as JSON.
pub(super) const VALUES_ANNOTATION: &str = "rollout.example.com/values";
/// The name of the roles and bindings.
const ROLE_NAME: &str = "cluster-agent-manifests";
/// The name of the binding to `cluster-admin`.
const ADMIN_BINDING: &str = "cluster-agent-admin";
/// The names of the roles and bindings that the default values do not render.
pub(super) const GRANT_NAMES: [&str; 2] = [ROLE_NAME, ADMIN_BINDING];
/// The group and resource of Namespace objects.
const NAMESPACES: (&str, &str) = ("", "namespaces");

/// Adds `rules` to the objects that the chart renders with default values. The roles come last, so that they are
/// applied after the policies that restrict them. `values` are the chart values that result in `rules`.
pub(super) fn add_grants(objects: &mut Vec<Value>, rules: &ManifestRules, values: &Value) {
    if *rules == ManifestRules::default() {
        return;
    }
    for object in &mut *objects {
        let arguments = list_at(object, "/spec/template/spec/containers/0/args");
        for argument in
            arguments.filter(|argument| argument.as_str().is_some_and(|text| text.starts_with("--manifests=")))
        {
            *argument = json!(format!("--manifests={}", json!(rules)));
        }
        set_policy_variables(object, rules);
        add_namespace_rules(object, rules);
        for variable in list_at(object, "/spec/variables").filter(|variable| variable["name"] == "manifestsEnabled") {
            variable["expression"] = json!(enabled_expression(rules));
        }
        if object["metadata"]["annotations"].get(VALUES_ANNOTATION).is_some() {
            object["metadata"]["annotations"][VALUES_ANNOTATION] = json!(values.to_string());
            if let Some(Value::Array(matched)) = object.pointer_mut("/spec/matchConstraints/resourceRules") {
                matched.extend(rules.cluster.rules.iter().map(|rule| {
                    json!({"apiGroups": rule.api_groups, "apiVersions": ["*"], "resources": rule.resources,
                           "operations": ["CREATE", "UPDATE", "DELETE"], "scope": "*"})
                }));
            }
        }
    }
    let base = objects.iter().find(|object| object["kind"] == "ClusterRoleBinding").cloned().unwrap_or_default();
    if rules.cluster_admin {
        let mut binding = base.clone();
        binding["metadata"]["name"] = json!(ADMIN_BINDING);
        binding["roleRef"]["name"] = json!("cluster-admin");
        objects.push(binding);
    }
    let namespaced = rules.namespaced.iter().map(|entry| (Some(&entry.namespace), &entry.rules, entry.rbac_escalation));
    let cluster = (None, &rules.cluster.rules, rules.cluster.rbac_escalation);
    for (namespace, listed, rbac_escalation) in namespaced.chain([cluster]).filter(|(_, listed, _)| !listed.is_empty())
    {
        let mut metadata = base["metadata"].clone();
        metadata["name"] = json!(ROLE_NAME);
        if let Some(namespace) = namespace {
            metadata["namespace"] = json!(namespace);
            if rules.create_namespaces {
                objects.push(json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}}));
            }
        }
        let (version, kind) = (&base["apiVersion"], if namespace.is_some() { "Role" } else { "ClusterRole" });
        let role_rules = role_rules(listed, rbac_escalation, namespace.is_some());
        objects.push(json!({"apiVersion": version, "kind": kind, "metadata": metadata, "rules": role_rules}));
        objects.push(json!({"apiVersion": version, "kind": format!("{kind}Binding"), "metadata": metadata,
            "roleRef": {"apiGroup": rbac::GROUP, "kind": kind, "name": ROLE_NAME}, "subjects": base["subjects"]}));
    }
}

fn set_policy_variables(object: &mut Value, rules: &ManifestRules) {
    let has_pods = |rules: &[Rule]| rules.iter().flat_map(Rule::pairs).any(|pair| POD_RESOURCES.contains(&pair));
    let with_pods = rules.namespaced.iter().filter(|entry| has_pods(&entry.rules));
    let system = rules.cluster_admin.then_some(SYSTEM_NAMESPACE);
    set_variable(object, "podNamespaces", &with_pods.map(|entry| entry.namespace.as_str()).chain(system).collect());
    let lists_system = rules.namespaced.iter().any(|entry| entry.namespace == SYSTEM_NAMESPACE);
    set_variable(object, "listsKubeSystem", &(lists_system || rules.cluster_admin).into());
    set_variable(object, "hasClusterPodRule", &(has_pods(&rules.cluster.rules) || rules.cluster_admin).into());
    let guarded = with_namespace_object(rules).filter(|entry| !entry.rbac_escalation && !rules.cluster_admin);
    set_variable(object, "guardedNamespaces", &guarded.map(|entry| entry.namespace.as_str()).collect());
    set_variable(object, "allowsPodSecurityLabels", &rules.pod_security_labels.into());
}

/// Returns the entries that name their own Namespace object.
fn with_namespace_object(rules: &ManifestRules) -> impl Iterator<Item = &NamespaceRules> {
    rules.namespaced.iter().filter(|entry| entry.rules.iter().flat_map(Rule::pairs).any(|pair| pair == NAMESPACES))
}

/// Gives the agent's `ClusterRole` the permissions for the Namespace objects that entries name.
fn add_namespace_rules(object: &mut Value, rules: &ManifestRules) {
    let names: Vec<&String> = with_namespace_object(rules).map(|entry| &entry.namespace).collect();
    if let Some(current) = agent_role_rules(object).filter(|_| !names.is_empty()) {
        current.push(json!({"apiGroups": [""], "resources": ["namespaces"], "verbs": ["list", "watch"]}));
        current.push(json!({"apiGroups": [""], "resources": ["namespaces"], "resourceNames": names,
            "verbs": ["get", "create", "patch"]}));
    }
}

/// Returns the object's rules if it is the agent's `ClusterRole`.
fn agent_role_rules(object: &mut Value) -> Option<&mut Vec<Value>> {
    let is_agent_role = object["kind"] == "ClusterRole" && object["metadata"]["name"] == "cluster-agent";
    object.get_mut("rules").filter(|_| is_agent_role)?.as_array_mut()
}

/// Adds the `analysis.jobs` value to the objects that the chart renders without it.
pub(super) fn add_job_grants(objects: &mut [Value], jobs: &JobRules) {
    let rules = [json!({"apiGroups": ["batch"], "resources": ["jobs"], "verbs": ["get", "create", "patch", "delete"]})];
    for object in objects {
        set_argument(object, "--analysis-jobs=", &json!(jobs));
        set_variable(object, "jobsEnabled", &json!(jobs.enabled));
        set_variable(object, "jobSecrets", &json!(jobs.secrets));
        set_variable(object, "jobServiceAccounts", &json!(jobs.service_accounts));
        set_variable(object, "unrestrictedNamespaces", &json!(jobs.unrestricted_namespaces));
        add_analysis_value(object, "jobs", &json!(jobs), &rules);
    }
}

/// Adds `analysis.web.enabled: true` to the objects that the chart renders without it.
pub(super) fn add_web_grants(objects: &mut [Value]) {
    let rules = [
        json!({"apiGroups": [""], "resources": ["services"], "verbs": ["get"]}),
        json!({"apiGroups": [""], "resources": ["services/proxy"], "verbs": ["get", "create"]}),
    ];
    for object in objects {
        set_argument(object, "--analysis-web=", &json!(true));
        add_analysis_value(object, "web", &json!({"enabled": true}), &rules);
    }
}

/// Records the value of a provider, and gives the agent the provider's RBAC `rules` if the value enables it.
fn add_analysis_value(object: &mut Value, provider: &str, value: &Value, rules: &[Value]) {
    if let Some(Ok(mut values)) =
        object["metadata"]["annotations"][VALUES_ANNOTATION].as_str().map(serde_json::from_str::<Value>)
    {
        values["analysis"][provider] = value.clone();
        object["metadata"]["annotations"][VALUES_ANNOTATION] = json!(values.to_string());
    }
    if let Some(current) = agent_role_rules(object).filter(|_| value["enabled"] == true) {
        current.splice(1..1, rules.iter().cloned());
    }
}

/// Sets the value of the agent's argument that starts with `prefix`.
fn set_argument(object: &mut Value, prefix: &str, value: &Value) {
    for argument in list_at(object, "/spec/template/spec/containers/0/args") {
        if argument.as_str().is_some_and(|text| text.starts_with(prefix)) {
            *argument = json!(format!("{prefix}{value}"));
        }
    }
}

/// Sets a variable of an admission policy to a literal.
pub(super) fn set_variable(object: &mut Value, name: &str, literal: &Value) {
    for variable in list_at(object, "/spec/variables").filter(|variable| variable["name"] == name) {
        variable["expression"] = json!(literal.to_string());
    }
}

fn list_at<'a>(object: &'a mut Value, pointer: &str) -> impl Iterator<Item = &'a mut Value> {
    object.pointer_mut(pointer).and_then(Value::as_array_mut).into_iter().flatten()
}

/// Returns the CEL expression that is true for the requests that `rules` allow.
fn enabled_expression(rules: &ManifestRules) -> String {
    let clause = |target: &str, rules: &[Rule]| {
        let names: Value = rules.iter().flat_map(Rule::pairs).map(|(group, name)| format!("{group}/{name}")).collect();
        format!("(variables.target {target} && variables.resource in {names})")
    };
    let namespaced = rules.namespaced.iter().map(|entry| clause(&format!("== '{}'", entry.namespace), &entry.rules));
    let clauses: Vec<String> = namespaced.chain([clause("!= 'kube-system'", &rules.cluster.rules)]).collect();
    let any = if rules.cluster_admin { "true || " } else { "" };
    format!("!variables.inAgentNamespace && ( {any}{})", clauses.join(" || "))
}

fn role_rules(rules: &[Rule], rbac_escalation: bool, is_namespaced: bool) -> Vec<Value> {
    let mut granted = Vec::new();
    for (group, resource) in rules.iter().flat_map(Rule::pairs).filter(|pair| !is_namespaced || *pair != NAMESPACES) {
        let mut grant = |resources: &[&str], verbs: &[&str]| {
            granted.push(json!({"apiGroups": [group], "resources": resources, "verbs": verbs}));
        };
        grant(&[resource], if (group, resource) == ("", "secrets") { &["create"] } else { &rbac::VERBS });
        if rbac_escalation && group == rbac::GROUP {
            if resource.ends_with("bindings") {
                grant(&["clusterroles", "roles"], &["bind"]);
            } else {
                grant(&[resource], &["escalate"]);
            }
        }
    }
    granted
}
