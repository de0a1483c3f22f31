//! The `analysis.jobs` value of the charts, and what the pod of an analysis Job needs from it (rule 68). No I/O.
//!
//! `admission-jobs.yaml` in the member chart has the same restrictions. A cluster test runs the same cases against both.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::common::names::{is_dns_label, is_dns_part};

/// The prefix of the names of analysis Jobs. A payload cannot use it for a Job.
pub const JOB_NAME_PREFIX: &str = "rollout-analysis-";

/// The fields of a pod's spec that grant nothing, whatever their value. Fields that Kubernetes adds are refused.
const POD_FIELDS: [&str; 16] = [
    "activeDeadlineSeconds",
    "dnsConfig",
    "dnsPolicy",
    "enableServiceLinks",
    "hostAliases",
    "hostUsers",
    "hostname",
    "imagePullSecrets",
    "nodeSelector",
    "os",
    "resources",
    "restartPolicy",
    "shareProcessNamespace",
    "subdomain",
    "terminationGracePeriodSeconds",
    "topologySpreadConstraints",
];
/// The fields of a security context that allow no more than an empty one.
const SECURITY_FIELDS: [&str; 8] = [
    "allowPrivilegeEscalation",
    "fsGroup",
    "fsGroupChangePolicy",
    "readOnlyRootFilesystem",
    "runAsGroup",
    "runAsNonRoot",
    "runAsUser",
    "supplementalGroups",
];
/// The pod annotations that control sidecars, eviction and scraping. With others, a webhook can add credentials or volumes.
const POD_ANNOTATIONS: [&str; 12] = [
    "cluster-autoscaler.kubernetes.io/safe-to-evict",
    "config.alpha.linkerd.io/proxy-enable-native-sidecar",
    "consul.hashicorp.com/connect-inject",
    "karpenter.sh/do-not-disrupt",
    "kubectl.kubernetes.io/default-container",
    "kuma.io/sidecar-injection",
    "linkerd.io/inject",
    "prometheus.io/path",
    "prometheus.io/port",
    "prometheus.io/scrape",
    "sidecar.istio.io/inject",
    "sidecar.istio.io/nativeSidecar",
];

/// What analysis Jobs may use where manifests cannot create pods. The default allows no Jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct JobRules {
    /// True if the agent runs analysis Jobs.
    pub enabled: bool,
    /// The Secrets that a Job may read, each as `NAMESPACE/NAME`.
    pub secrets: Vec<String>,
    /// The `ServiceAccount`s that a Job may use, each as `NAMESPACE/NAME`.
    pub service_accounts: Vec<String>,
    /// The namespaces in which a Job may have any pod template.
    pub unrestricted_namespaces: Vec<String>,
}

/// One of the lists in [`JobRules`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobGrant {
    /// `secrets`.
    Secret,
    /// `serviceAccounts`.
    ServiceAccount,
    /// `unrestrictedNamespaces`.
    Unrestricted,
}

impl JobGrant {
    /// Returns the key of the list in the chart's values.
    pub fn key(self) -> &'static str {
        match self {
            Self::Secret => "secrets",
            Self::ServiceAccount => "serviceAccounts",
            Self::Unrestricted => "unrestrictedNamespaces",
        }
    }
}

/// An entry that a pod template needs in [`JobRules`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MissingGrant {
    /// The path in the pod template, without list indices, such as `spec.volumes.hostPath.path`.
    pub field: String,
    /// The list that lacks the entry.
    pub grant: JobGrant,
    /// A namespace, or `NAMESPACE/NAME`.
    pub entry: String,
}

impl JobRules {
    /// Parses the value from JSON.
    ///
    /// # Errors
    ///
    /// Returns a message if the JSON has another shape, or if an entry is not a valid name.
    pub fn parse(json: &str) -> Result<Self, String> {
        let parsed: Self = serde_json::from_str(json).map_err(|error| error.to_string())?;
        let is_valid = |(namespace, name): (&str, &str)| is_dns_label(namespace) && name.split('.').all(is_dns_part);
        let mut objects = parsed.secrets.iter().chain(&parsed.service_accounts);
        if let Some(entry) = objects.find(|entry| !entry.split_once('/').is_some_and(is_valid)) {
            return Err(format!("'{entry}' must have the form NAMESPACE/NAME"));
        }
        if let Some(entry) = parsed.unrestricted_namespaces.iter().find(|entry| !is_dns_label(entry)) {
            return Err(format!("namespace '{entry}' is not a DNS label"));
        }
        Ok(parsed)
    }

    /// Returns true if a list has the entry.
    pub fn has(&self, grant: JobGrant, entry: &str) -> bool {
        let list = match grant {
            JobGrant::Secret => &self.secrets,
            JobGrant::ServiceAccount => &self.service_accounts,
            JobGrant::Unrestricted => &self.unrestricted_namespaces,
        };
        list.iter().any(|listed| listed == entry)
    }

    /// Adds an entry that [`Self::find_missing`] returned.
    pub fn add(&mut self, MissingGrant { grant, entry, .. }: MissingGrant) {
        match grant {
            JobGrant::Secret => self.secrets.push(entry),
            JobGrant::ServiceAccount => self.service_accounts.push(entry),
            JobGrant::Unrestricted => self.unrestricted_namespaces.push(entry),
        }
    }

    /// Returns the entries that a pod template needs and that these rules lack, each once.
    pub fn find_missing(&self, namespace: &str, template: &Value) -> Vec<MissingGrant> {
        let mut missing: Vec<MissingGrant> = Vec::new();
        if self.has(JobGrant::Unrestricted, namespace) {
            return missing;
        }
        visit_set_fields(template, &mut Vec::new(), &mut |path, value| {
            let Some(grant) = required_grant(path, value) else { return };
            let entry = match grant {
                JobGrant::Unrestricted => namespace.to_owned(),
                _ => format!("{namespace}/{}", value.as_str().unwrap_or_else(|| service_account(template))),
            };
            if !self.has(grant, &entry) && !missing.iter().any(|other| other.grant == grant && other.entry == entry) {
                missing.push(MissingGrant { field: path.join("."), grant, entry });
            }
        });
        missing
    }
}

/// Returns the name of the `ServiceAccount` of a pod template.
pub fn service_account(template: &Value) -> &str {
    let name = |key: &str| template["spec"][key].as_str().filter(|name| !name.is_empty());
    name("serviceAccountName").or_else(|| name("serviceAccount")).unwrap_or("default")
}

/// Calls `visit` for each scalar that is neither null nor false.
fn visit_set_fields<'a>(value: &'a Value, path: &mut Vec<&'a str>, visit: &mut impl FnMut(&[&str], &Value)) {
    match value {
        Value::Null | Value::Bool(false) => {}
        Value::Array(items) => items.iter().for_each(|item| visit_set_fields(item, path, visit)),
        Value::Object(fields) => {
            for (key, field) in fields {
                path.push(key);
                visit_set_fields(field, path, visit);
                path.pop();
            }
        }
        _ => visit(path, value),
    }
}

fn required_grant(path: &[&str], value: &Value) -> Option<JobGrant> {
    let is_harmless = match path {
        // Without a grant, the pod gets no token for the default account.
        ["spec", "serviceAccountName" | "serviceAccount"] if value == "default" || value == "" => true,
        ["spec", "serviceAccountName" | "serviceAccount" | "automountServiceAccountToken"] => {
            return Some(JobGrant::ServiceAccount);
        }
        ["spec", "volumes", "secret", "secretName"]
        | ["spec", "containers" | "initContainers", .., "secretKeyRef" | "secretRef", "name"] => {
            return Some(JobGrant::Secret);
        }
        ["spec", "securityContext", field @ ..]
        | ["spec", "containers" | "initContainers", "securityContext", field @ ..] => match field {
            ["capabilities", "drop"] => true,
            ["seccompProfile" | "appArmorProfile", "type"] => value == "RuntimeDefault",
            [name] => SECURITY_FIELDS.contains(name),
            _ => false,
        },
        // The kubelet sends a probe or a hook to `host` from the node's network.
        ["spec", "containers" | "initContainers", .., name] => !["host", "hostPort"].contains(name),
        ["spec", "volumes", source, ..] => ["name", "configMap", "downwardAPI", "emptyDir", "secret"].contains(source),
        // Pod anti-affinity can keep the pods of other namespaces from being scheduled.
        ["spec", "affinity", kind, ..] => *kind == "nodeAffinity",
        ["spec", "schedulerName"] => value == "default-scheduler",
        ["spec", name, ..] => POD_FIELDS.contains(name),
        ["metadata", "annotations", key] => POD_ANNOTATIONS.contains(key),
        // The Job controller copies only labels, annotations and finalizers.
        _ => !path.starts_with(&["metadata", "finalizers"]),
    };
    (!is_harmless).then_some(JobGrant::Unrestricted)
}
