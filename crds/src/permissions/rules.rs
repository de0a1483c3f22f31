//! The `manifests` value of the charts: the resources that rollouts may manage. No I/O.

use std::fmt;
use std::ops::Not;

use serde::{Deserialize, Serialize};

use crate::common::names::{is_dns_label, is_dns_part};
use crate::v1alpha1::object_ref::ObjectRef;

/// The namespace of the cluster's critical components.
pub const SYSTEM_NAMESPACE: &str = "kube-system";
/// The groups and resources that can run a pod as any `ServiceAccount` of their namespace.
pub const POD_RESOURCES: [(&str, &str); 8] = [
    ("", "pods"),
    ("", "replicationcontrollers"),
    ("apps", "daemonsets"),
    ("apps", "deployments"),
    ("apps", "replicasets"),
    ("apps", "statefulsets"),
    ("batch", "cronjobs"),
    ("batch", "jobs"),
];

/// The resources that manifests and field patches may change. The default allows none.
///
/// Unknown fields are errors. Ignoring `verbs` or `resourceNames` would allow more than the author intended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct ManifestRules {
    /// The rules for single namespaces.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub namespaced: Vec<NamespaceRules>,
    /// The rules for cluster-scoped resources, and for all namespaces except `kube-system`.
    #[serde(skip_serializing_if = "ClusterRules::is_empty")]
    pub cluster: ClusterRules,
    /// True if installing the agent creates the namespaces in `namespaced`.
    #[serde(skip_serializing_if = "Not::not")]
    pub create_namespaces: bool,
    /// True if rollouts may change Pod Security labels on namespaces.
    #[serde(skip_serializing_if = "Not::not")]
    pub pod_security_labels: bool,
    /// True if every resource, role and binding is allowed. Only the preset `cluster-admin` sets this.
    #[serde(skip_serializing_if = "Not::not")]
    pub cluster_admin: bool,
}

/// The rules for one namespace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct NamespaceRules {
    /// The name of the namespace.
    pub namespace: String,
    /// The allowed resources.
    pub rules: Vec<Rule>,
    /// True if the roles and bindings that these rules name may grant any permission.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub rbac_escalation: bool,
}

/// The rules for the whole cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct ClusterRules {
    /// The allowed resources.
    pub rules: Vec<Rule>,
    /// True if the roles and bindings that these rules name may grant any permission.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub rbac_escalation: bool,
}

/// Allows each of the resources in each of the groups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct Rule {
    /// The API groups. The core group is empty.
    pub api_groups: Vec<String>,
    /// The plural resource names.
    pub resources: Vec<String>,
}

impl ManifestRules {
    /// Parses the value from JSON.
    ///
    /// # Errors
    ///
    /// Returns a message if the JSON has another shape, or if it names a wildcard or a subresource.
    pub fn parse(json: &str) -> Result<Self, String> {
        let parsed: Self = serde_json::from_str(json).map_err(|error| error.to_string())?;
        if let Some(entry) = parsed.namespaced.iter().find(|entry| !is_dns_label(&entry.namespace)) {
            return Err(format!("namespace '{}' is not a DNS label", entry.namespace));
        }
        for rule in parsed.namespaced.iter().flat_map(|entry| &entry.rules).chain(&parsed.cluster.rules) {
            let mut names = rule.api_groups.iter().filter(|group| !group.is_empty()).chain(&rule.resources);
            if let Some(name) = names.find(|name| !name.split('.').all(is_dns_part)) {
                return Err(format!("'{name}' is not allowed; rules cannot name wildcards or subresources"));
            }
        }
        Ok(parsed)
    }

    /// Returns true if a rule names the resource. `namespace` is empty for a cluster-scoped resource.
    pub fn allows(&self, namespace: &str, group: &str, resource: &str) -> bool {
        let entries = self.namespaced.iter().filter(|entry| entry.namespace == namespace);
        let cluster: &[Rule] = if namespace == SYSTEM_NAMESPACE { &[] } else { &self.cluster.rules };
        let mut rules = entries.flat_map(|entry| &entry.rules).chain(cluster);
        self.cluster_admin || rules.any(|rule| rule.matches(group, resource))
    }

    /// Returns true if a rule names the object's resource. The entry of a namespace can name its own Namespace object.
    pub fn allows_object(&self, object: &ObjectRef, resource: &str) -> bool {
        self.allows(object.scope_namespace(), object.group(), resource)
    }

    /// Returns true if manifests can create a pod with any spec in the namespace.
    pub fn allows_pods(&self, namespace: &str) -> bool {
        POD_RESOURCES.iter().any(|(group, resource)| self.allows(namespace, group, resource))
    }

    /// Allows the resource. `namespace` is empty for a cluster-scoped resource.
    pub fn add(&mut self, namespace: &str, group: &str, resource: &str) {
        if self.allows(namespace, group, resource) {
            return;
        }
        let rule = Rule { api_groups: vec![group.to_owned()], resources: vec![resource.to_owned()] };
        let (rules, _) = self.entry(namespace);
        match rules.iter_mut().find(|existing| existing.api_groups == rule.api_groups) {
            Some(existing) => existing.resources.extend(rule.resources),
            None => rules.push(rule),
        }
    }

    /// Returns true if a role or binding may grant any permission, because the entry of its own scope says so.
    pub fn allows_escalation(&self, object: &ObjectRef) -> bool {
        let resource = rbac_resource(object);
        let names_kind = |rules: &[Rule]| rules.iter().any(|rule| rule.matches(object.group(), &resource));
        let mut entries = self.namespaced.iter().filter(|entry| entry.namespace == object.namespace);
        self.cluster_admin
            || entries.any(|entry| entry.rbac_escalation && names_kind(&entry.rules))
            || (self.cluster.rbac_escalation && object.namespace.is_empty() && names_kind(&self.cluster.rules))
    }

    /// Lets a role or binding grant any permission, through the entry of its own namespace.
    pub fn add_escalation(&mut self, object: &ObjectRef) {
        if self.allows_escalation(object) {
            return;
        }
        let group = object.group();
        let resource = rbac_resource(object);
        let (rules, rbac_escalation) = self.entry(&object.namespace);
        *rbac_escalation = true;
        if !rules.iter().any(|rule| rule.matches(group, &resource)) {
            rules.push(Rule { api_groups: vec![group.to_owned()], resources: vec![resource] });
        }
    }

    /// Returns the rules and `rbacEscalation` of a namespace, or of the cluster for an empty name.
    pub fn entry(&mut self, namespace: &str) -> (&mut Vec<Rule>, &mut bool) {
        if !namespace.is_empty() && self.namespaced.iter().all(|entry| entry.namespace != namespace) {
            self.namespaced.push(NamespaceRules {
                namespace: namespace.to_owned(),
                rules: Vec::new(),
                rbac_escalation: false,
            });
        }
        match self.namespaced.iter_mut().find(|entry| entry.namespace == namespace) {
            Some(entry) => (&mut entry.rules, &mut entry.rbac_escalation),
            None => (&mut self.cluster.rules, &mut self.cluster.rbac_escalation),
        }
    }
}

fn rbac_resource(object: &ObjectRef) -> String {
    format!("{}s", object.kind.to_lowercase())
}

/// Formats the rules as "clusterroles (cluster-scoped); jobs, valves.example.com (namespace shop); rbacEscalation".
/// Built-in groups are omitted, so that the resources of a large chart fit into a status message.
impl fmt::Display for ManifestRules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = |(group, resource): (&str, &str)| {
            let is_built_in = !group.contains('.') || group.ends_with(".k8s.io");
            if is_built_in { resource.to_owned() } else { format!("{resource}.{group}") }
        };
        let list = |rules: &[Rule]| rules.iter().flat_map(Rule::pairs).map(name).collect::<Vec<_>>().join(", ");
        let mut parts = Vec::new();
        parts.extend((!self.cluster.is_empty()).then(|| format!("{} (cluster-scoped)", list(&self.cluster.rules))));
        parts.extend(
            self.namespaced.iter().map(|entry| format!("{} (namespace {})", list(&entry.rules), entry.namespace)),
        );
        parts.extend(self.pod_security_labels.then(|| "podSecurityLabels".to_owned()));
        let escalates = self.cluster.rbac_escalation || self.namespaced.iter().any(|entry| entry.rbac_escalation);
        parts.extend(escalates.then(|| "rbacEscalation".to_owned()));
        f.write_str(&parts.join("; "))
    }
}

impl ClusterRules {
    fn is_empty(&self) -> bool {
        self.rules.is_empty()
    }
}

impl Rule {
    /// Returns each group and resource that the rule allows.
    pub fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.api_groups.iter().flat_map(|group| self.resources.iter().map(|name| (group.as_str(), name.as_str())))
    }

    fn matches(&self, group: &str, resource: &str) -> bool {
        self.api_groups.iter().any(|name| name == group) && self.resources.iter().any(|name| name == resource)
    }
}
