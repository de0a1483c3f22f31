//! The policy that limits what rollouts may read and change in this cluster. No I/O.
//!
//! The policy does not rely on RBAC. The agent's service account has permissions that rollouts must not use, and the
//! kubeconfig of an agentless member often belongs to an administrator.

use std::collections::BTreeSet;

use crds::permissions::jobs::{JOB_NAME_PREFIX, JobGrant, JobRules, MissingGrant, service_account};
use crds::permissions::{ManifestRules, POD_SECURITY_LABEL_PREFIX, SYSTEM_NAMESPACE, rbac};
use crds::{
    AssignedWorkload, ENROLLMENT_NAMESPACE, HUB_AGENT_NAMESPACE, ObjectRef, REMOTE_AGENT_NAMESPACE, ROLLOUT_LABEL,
};
use serde_json::Value;

use super::desired::normalize::duplicate_keys;
use super::desired::{DesiredObject, DesiredObjects};
use crate::cluster::objects::validate_reference;

/// The hub's namespaces that have fixed names. Any member can be the hub, so they are reserved on all members.
const FIXED_HUB_NAMESPACES: [&str; 3] = [REMOTE_AGENT_NAMESPACE, ENROLLMENT_NAMESPACE, HUB_AGENT_NAMESPACE];
/// The end of a message about a missing permission.
const COMMAND_HINT: &str = "for the values, run kubectl clusterrollout permissions -f FILE";

/// The Helm chart whose values configure a policy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Chart {
    /// The member chart, for an in-cluster agent.
    #[default]
    Member,
    /// The hub chart, for a remote agent.
    Hub,
}

/// A refusal by the [`Policy`]. Holds the message for the user.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Denial(String);

/// Limits what rollouts may change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    /// The chart whose values rejections name.
    pub chart: Chart,
    /// The agent's own namespace.
    pub agent_namespace: String,
    /// The namespace of the controller on the hub.
    pub controller_namespace: String,
    /// Namespaces in which images may be changed. If empty, all except the agent's namespace and `kube-system`.
    pub image_namespaces: BTreeSet<String>,
    /// The objects that manifests and field patches may change.
    pub manifests: ManifestRules,
    /// What analysis Jobs may use.
    pub jobs: JobRules,
    /// True if web checks may call Services.
    pub allows_web_checks: bool,
    /// True if the agent must not delete stuck `StatefulSet` pods.
    pub keeps_stuck_pods: bool,
}

impl Policy {
    /// Checks that rollouts may read this workload and change its images.
    pub fn check_images(&self, target: &AssignedWorkload) -> Result<(), Denial> {
        let AssignedWorkload { kind, namespace, name, images: _ } = target;
        let object = ObjectRef {
            api_version: "apps/v1".to_owned(),
            kind: kind.to_string(),
            namespace: namespace.clone(),
            name: name.clone(),
        };
        self.check_images_of(&object)
    }

    /// Checks that rollouts may read this `apps/v1` workload or `CronJob` and change its images.
    pub fn check_images_of(&self, object: &ObjectRef) -> Result<(), Denial> {
        let namespace = &object.namespace;
        self.check_reference(object, namespace)?;
        let is_protected = ["", &self.agent_namespace].contains(&namespace.as_str())
            || (namespace == SYSTEM_NAMESPACE && !self.manifests.cluster_admin);
        if self.image_namespaces.contains(namespace) || (self.image_namespaces.is_empty() && !is_protected) {
            return Ok(());
        }
        let listed = self.image_namespaces.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
        let allowed = if listed.is_empty() { listed } else { format!(" (allowed: {listed})") };
        let value = self.chart_value("workloads.namespaces", "workloadNamespaces");
        Err(Denial(format!("image changes in namespace '{namespace}' are not allowed{allowed}; add it to {value}")))
    }

    /// Checks the part of the policy that does not depend on API discovery: the object's namespace, group and name.
    pub fn check_object(&self, object: &ObjectRef) -> Result<(), Denial> {
        let namespace = object.scope_namespace();
        let is_own_crd = (object.group(), object.kind.as_str()) == ("apiextensions.k8s.io", "CustomResourceDefinition")
            && object.name.split_once('.').is_some_and(|(_, group)| group == crds::GROUP);
        if namespace == self.agent_namespace
            || object.group() == crds::GROUP
            || is_own_crd
            || (object.is_namespace() && namespace == SYSTEM_NAMESPACE)
        {
            return Err(Denial(format!(
                "{object}: rollouts may not change the agent's own objects or system namespaces"
            )));
        }
        if (object.group(), object.kind.as_str()) == ("batch", "Job") && object.name.starts_with(JOB_NAME_PREFIX) {
            return Err(Denial(format!(
                "{object}: the prefix {JOB_NAME_PREFIX} is reserved for analysis Jobs; rename the Job"
            )));
        }
        self.check_reference(object, namespace)
    }

    /// Checks that an analysis may run this Job, which requires that rollouts can already run code in its namespace.
    pub fn check_job(&self, job: &ObjectRef) -> Result<(), Denial> {
        if !self.jobs.enabled {
            return Err(Denial(format!("analysis Jobs are disabled; set {} to true", self.jobs_value("enabled"))));
        }
        self.check_analysis_namespace(job)
    }

    /// Checks that a web check may call this Service. Code that a rollout runs in the namespace could call it too.
    pub fn check_web(&self, namespace: &str, service: &str) -> Result<(), Denial> {
        if !self.allows_web_checks {
            let value = self.chart_value("analysis.web.enabled", "analysis.web.enabled");
            return Err(Denial(format!("web checks of Services are disabled; set {value} to true")));
        }
        let [api_version, kind, namespace, name] = ["v1", "Service", namespace, service].map(str::to_owned);
        self.check_analysis_namespace(&ObjectRef { api_version, kind, namespace, name })
    }

    fn check_analysis_namespace(&self, object: &ObjectRef) -> Result<(), Denial> {
        let namespace = &object.namespace;
        if namespace.is_empty() || *namespace == self.agent_namespace {
            return Err(Denial(format!("an analysis cannot run in namespace '{namespace}'; use another namespace")));
        }
        if self.manifests.allows_pods(namespace) {
            return self.check_reference(object, namespace);
        }
        self.check_images_of(object).map_err(|reason| {
            Denial(format!("an analysis needs a namespace in which rollouts can run an image: {reason}"))
        })
    }

    /// Limits the pod template of an analysis Job to what deploying in the namespace allows (rule 68).
    ///
    /// # Errors
    ///
    /// Returns the fields that are not allowed, and the chart values that would allow them.
    pub fn restrict_job_pod(&self, namespace: &str, template: &mut Value) -> Result<(), Denial> {
        if self.manifests.allows_pods(namespace) || self.jobs.has(JobGrant::Unrestricted, namespace) {
            return Ok(());
        }
        let describe = |MissingGrant { field, grant, entry }| {
            format!("pod field {field} is not allowed; remove it, or add {entry} to {}", self.jobs_value(grant.key()))
        };
        let missing: Vec<String> = self.jobs.find_missing(namespace, template).into_iter().map(describe).collect();
        if !missing.is_empty() {
            return Err(Denial(missing.join("; ")));
        }
        // The default account can have permissions that no workload in the namespace has.
        if !self.jobs.has(JobGrant::ServiceAccount, &format!("{namespace}/{}", service_account(template))) {
            template["spec"]["automountServiceAccountToken"] = false.into();
        }
        Ok(())
    }

    /// Checks that rollouts may read and change this object. `resource` is the plural name of its kind.
    pub fn check_resource(&self, object: &ObjectRef, resource: &str) -> Result<(), Denial> {
        if self.manifests.allows_object(object, resource) {
            return Ok(());
        }
        let group = if object.group().is_empty() { "the core API group" } else { object.group() };
        let value = match object.namespace.as_str() {
            "" => self.manifests_value("cluster.rules"),
            namespace => self.manifests_value(&format!("namespaced for namespace '{namespace}'")),
        };
        Err(Denial(format!(
            "{object}: rollouts may not manage this kind here; add {resource} of {group} to {value}; {COMMAND_HINT}"
        )))
    }

    /// Returns true if the object's content can grant privileges, so that [`Self::check_change`] must see each write.
    pub fn restricts_content(&self, object: &ObjectRef) -> bool {
        (object.is_namespace() && !self.manifests.pod_security_labels)
            || (object.group() == rbac::GROUP && !self.manifests.allows_escalation(object))
    }

    /// Checks the change of an object from `live` to `next`. For a binding, `role` is the role that
    /// [`Self::bound_role`] names, or `None` if that role cannot be read.
    pub fn check_change(
        &self,
        target: &DesiredObject,
        live: Option<&Value>,
        next: &Value,
        role: Option<&Value>,
    ) -> Result<(), Denial> {
        let object = &target.object;
        if !self.restricts_content(object) {
            return Ok(());
        }
        if object.is_namespace() {
            let manifest = target.manifest.unpack();
            // A label that only `next` has was added by an admission webhook.
            let mut labels = live.into_iter().chain([&manifest]).flat_map(pod_security_labels);
            let label = labels.find(|label| {
                live.map_or(&Value::Null, |live| &live["metadata"]["labels"][label])
                    != &next["metadata"]["labels"][label]
            });
            let Some(label) = label else { return Ok(()) };
            let value = self.manifests_value("podSecurityLabels");
            return Err(Denial(format!(
                "{object}: rollouts may not set or remove the Pod Security label {label}; enable {value} to allow it; {COMMAND_HINT}"
            )));
        }
        let Err(escalation) = rbac::check_grant(object, next, role, &self.manifests) else { return Ok(()) };
        Err(Denial(format!(
            "{object}: {escalation}; enable {} to allow it; {COMMAND_HINT}",
            self.escalation_value(object)
        )))
    }

    /// Checks that [`Self::check_change`] would let a rollback restore `live`, the current content of an object. `role`
    /// is as for that function.
    pub fn check_restore(&self, object: &ObjectRef, live: &Value, role: Option<&Value>) -> Result<(), Denial> {
        if object.group() != rbac::GROUP || self.manifests.allows_escalation(object) {
            return Ok(());
        }
        let Err(escalation) = rbac::check_grant(object, live, role, &self.manifests) else { return Ok(()) };
        Err(Denial(format!(
            "{object}: a rollback could not restore the existing object, because {escalation}; change the object by hand first, or enable {}",
            self.escalation_value(object)
        )))
    }

    /// Returns the role that a `RoleBinding` grants, or `None` for other objects and for an invalid reference.
    pub fn bound_role(object: &ObjectRef, binding: &Value) -> Option<ObjectRef> {
        rbac::bound_role(object, binding).filter(|role| validate_reference(role).is_ok())
    }

    /// Returns the chart value that lets the agent delete stuck pods, for messages.
    pub fn pod_deletion_value(&self) -> String {
        self.chart_value("stuckPods.delete", "deleteStuckPods")
    }

    /// Formats the message that lists all permissions that the policy or the member's RBAC lacks.
    pub fn describe_missing(&self, missing: &ManifestRules) -> String {
        match self.chart {
            Chart::Member => format!(
                "the agent lacks permissions: {missing}; to grant them, run kubectl clusterrollout permissions -f FILE --apply --contexts CONTEXT"
            ),
            Chart::Hub => format!(
                "remoteAgents.manifests or the kubeconfig's user lacks permissions: {missing}; {COMMAND_HINT} --agentless"
            ),
        }
    }

    /// Checks that the reference is valid and that `namespace` does not belong to the hub.
    fn check_reference(&self, object: &ObjectRef, namespace: &str) -> Result<(), Denial> {
        validate_reference(object).map_err(Denial)?;
        self.check_hub_namespace(object, namespace)
    }

    /// Rejects the hub's namespaces, which hold the CA keys and the members' credentials. No value opens them.
    fn check_hub_namespace(&self, object: &ObjectRef, namespace: &str) -> Result<(), Denial> {
        let is_hub_namespace = FIXED_HUB_NAMESPACES.contains(&namespace) || namespace == self.controller_namespace;
        // An in-cluster agent never shares a namespace with the controller. If the names match, this is not the hub.
        let is_agent_pod_namespace = self.chart == Chart::Member && namespace == self.agent_namespace;
        if is_hub_namespace && !is_agent_pod_namespace && !namespace.is_empty() {
            return Err(Denial(format!(
                "{object}: namespace '{namespace}' is reserved for the hub's components; use another namespace"
            )));
        }
        Ok(())
    }

    fn escalation_value(&self, object: &ObjectRef) -> String {
        match object.namespace.as_str() {
            "" => self.manifests_value("cluster.rbacEscalation"),
            namespace => self.manifests_value(&format!("namespaced[{namespace}].rbacEscalation")),
        }
    }

    fn jobs_value(&self, key: &str) -> String {
        let value = format!("analysis.jobs.{key}");
        self.chart_value(&value, &value)
    }

    fn manifests_value(&self, key: &str) -> String {
        let value = format!("manifests.{key}");
        self.chart_value(&value, &value)
    }

    /// Names a value of the member chart, or its counterpart under `remoteAgents` in the hub chart.
    fn chart_value(&self, member: &str, remote: &str) -> String {
        match self.chart {
            Chart::Member => format!("{member} in the agent's chart"),
            Chart::Hub => format!("remoteAgents.{remote} in the hub's chart"),
        }
    }
}

fn pod_security_labels(object: &Value) -> impl Iterator<Item = &String> {
    let labels = object["metadata"]["labels"].as_object().into_iter().flat_map(|labels| labels.keys());
    labels.filter(|label| label.starts_with(POD_SECURITY_LABEL_PREFIX))
}

/// Validates the manifests. The error describes the first problem.
pub fn validate_manifests(desired: &DesiredObjects, rollout: &str) -> Result<(), String> {
    let has_foreign_label = |manifest: &Value| {
        let label = manifest.pointer("/metadata/labels").and_then(|labels| labels.get(ROLLOUT_LABEL));
        label.is_some_and(|label| label.as_str() != Some(rollout))
    };
    let objects = &desired.objects;
    let is_duplicate =
        |target: &DesiredObject| objects.iter().filter(|other| other.object.is_same(&target.object)).count() > 1;
    for target in objects {
        if is_duplicate(target) {
            return Err(format!("{} is listed more than once", target.object));
        }
        let manifest = target.manifest.unpack();
        if has_foreign_label(&manifest) {
            return Err(format!(
                "{}: the label {ROLLOUT_LABEL} is reserved for the agent; remove it from the manifest",
                target.object
            ));
        }
        if target.object.is_secret() && target.fields.is_some() {
            return Err(format!("{}: rollouts may not set the fields of a Secret", target.object));
        }
        if target.object.is_secret() {
            crds::Manifest(manifest).check_secret().map_err(|error| format!("{}: {error}", target.object))?;
            continue;
        }
        // A rollback restores the previous fields unchecked.
        if target.fields.is_none()
            && let Some(message) = duplicate_keys::describe_duplicate(&manifest)
        {
            return Err(format!("{}: {message}", target.object));
        }
    }
    Ok(())
}

#[cfg(test)]
#[path = "policy/policy_test.rs"]
mod tests;
