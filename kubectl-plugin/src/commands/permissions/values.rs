//! Turns payloads into chart values. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, anyhow, ensure};
use crds::permissions::{
    ManifestRules, POD_RESOURCES, POD_SECURITY_LABEL_PREFIX, RequiredPermissions, Rule, SYSTEM_NAMESPACE, rbac,
};
use crds::{ClusterScopeRolloutSpec, Manifest, ObjectRef, Variant};
use serde_json::{Value, json};

use super::jobs::JobRequirements;
use crate::commands::enroll::preset::{Permissions, RESERVED_NAMESPACES};
use crate::discovery::DEFAULT_NAMESPACE;

/// What the rollouts in the input require.
#[derive(Debug, Default)]
pub(super) struct Requirements {
    pub objects: RequiredPermissions,
    /// The objects of each variant. A binding needs the permissions of the role in its own variant.
    variants: BTreeMap<String, RequiredPermissions>,
    pub jobs: JobRequirements,
    /// The namespaces of rollouts that change only the images of a built-in workload, and of Helm releases.
    image_namespaces: BTreeSet<String>,
    /// True if a patch changes a role or binding, so that the result is unknown here.
    patches_rbac: bool,
    is_on_hub: bool,
}

impl Requirements {
    /// Adds everything in a spec except the objects of its artifact.
    pub fn add_spec(&mut self, spec: &ClusterScopeRolloutSpec) -> Result<()> {
        if let Some(workload) = &spec.workload {
            let object = workload.object();
            self.is_on_hub |= !workload.location.is_member();
            let is_built_in = object.is_cron_job() || (object.group() == "apps" && workload.location.is_member());
            if is_built_in && workload.set.is_empty() {
                self.image_namespaces.insert(object.namespace);
            } else {
                check_object(&object)?;
                ensure!(!object.is_secret(), "{object}: workload cannot name a Secret");
                self.add_patch(&object.kind, &json!(workload.set));
                self.objects.add_reference(object);
            }
        }
        for entry in &spec.overrides {
            if let Some(target) = &entry.target {
                self.add_patch(&target.kind, &json!(entry.json_patch));
            }
        }
        spec.manifests.iter().try_for_each(|manifest| self.add_manifest(manifest, &spec.variants))
    }

    pub fn add_manifest(&mut self, manifest: &Manifest, variants: &[Variant]) -> Result<()> {
        manifest.check_secret().with_context(|| manifest.object())?;
        if !manifest.is_excluded_hook() {
            check_object(&manifest.object())?;
            self.objects.add(manifest);
            let object = manifest.object();
            let spec = &manifest.0["spec"];
            if object.group() == "helm.toolkit.fluxcd.io" && spec["kubeConfig"].is_null() {
                self.add_release_namespace(spec["targetNamespace"].as_str().unwrap_or(&object.namespace));
                for workload in manifest.declared_workloads().into_iter().flatten().flatten() {
                    self.add_release_namespace(&workload.namespace);
                }
            }
            for variant in variants.iter().filter(|variant| manifest.is_in_variant(&variant.name)) {
                self.variants.entry(variant.name.clone()).or_default().add(manifest);
            }
        }
        Ok(())
    }

    /// Lets the agent follow the workloads of a `HelmRelease`. It reads them only where it may change images.
    fn add_release_namespace(&mut self, namespace: &str) {
        if crds::is_dns_label(namespace) && !RESERVED_NAMESPACES.contains(&namespace) {
            self.image_namespaces.insert(namespace.to_owned());
        }
    }

    fn add_patch(&mut self, kind: &str, patch: &Value) {
        self.patches_rbac |= ["Role", "RoleBinding", "ClusterRole", "ClusterRoleBinding"].contains(&kind);
        // A JSON pointer escapes the slash.
        let prefix = POD_SECURITY_LABEL_PREFIX.trim_end_matches('/');
        self.objects.pod_security_labels |= kind == "Namespace" && patch.to_string().contains(prefix);
    }

    /// Adds the requirements to the values of the member chart or, if `agentless`, of the hub chart. `resources` has the
    /// resource name of each kind. Returns warnings.
    pub fn extend_values(
        &self,
        values: &mut Value,
        resources: &[(&ObjectRef, String)],
        agentless: bool,
    ) -> Result<Vec<String>> {
        let permissions = Permissions::from_values(values)?;
        let manifests = value_at(values, if agentless { "remoteAgents.manifests" } else { "manifests" })?;
        let parse =
            |value: &Value| ManifestRules::parse(&value.to_string()).map_err(|error| anyhow!("manifests: {error}"));
        let mut rules = if manifests.is_null() { ManifestRules::default() } else { parse(manifests)? };
        let listed_namespaces = rules.namespaced.len();
        let granted = permissions.extend(&rules)?;
        for (object, resource) in resources.iter().filter(|(object, resource)| !granted.allows_object(object, resource))
        {
            rules.add(&object.namespace, object.group(), resource);
        }
        rules.create_namespaces |= !agentless && rules.namespaced.len() > listed_namespaces;
        rules.pod_security_labels |= self.objects.pod_security_labels && !granted.pod_security_labels;
        let granted = permissions.extend(&rules)?;
        let patched = resources
            .iter()
            .map(|(object, _)| *object)
            .filter(|object| self.patches_rbac && object.group() == rbac::GROUP && !granted.cluster_admin);
        let payloads = [&self.objects].into_iter().chain(self.variants.values());
        let escalating: Vec<_> = payloads.flat_map(|objects| objects.escalating(&granted)).collect();
        for object in escalating.into_iter().chain(patched) {
            rules.add_escalation(object);
        }
        *manifests = json!(rules);
        // Names from the payload end up in RBAC rules and CEL expressions.
        parse(manifests)?;

        let mut warnings: Vec<String> = describe_privileges(&rules).into_iter().collect();
        warnings.extend(describe_gitops_privileges(&rules));
        for entry in rules.namespaced.iter().filter(|entry| entry.rbac_escalation) {
            warnings.push(format!(
                "rbacEscalation gives full control of namespace {}, including its Secrets",
                entry.namespace
            ));
        }
        let path = if agentless { "remoteAgents.workloadNamespaces" } else { "workloads.namespaces" };
        warnings.extend(self.extend_image_namespaces(values, path, granted.cluster_admin)?);
        let path = if agentless { "remoteAgents.analysis.jobs" } else { "analysis.jobs" };
        let current = path.split('.').fold(&*values, |value, key| &value[key]);
        if let Some(jobs) = self.jobs.extend(current, &granted, &mut warnings)? {
            *value_at(values, path)? = jobs;
        }
        if self.jobs.calls_services() {
            let path = if agentless { "remoteAgents.analysis.web.enabled" } else { "analysis.web.enabled" };
            *value_at(values, path)? = json!(true);
        }
        if self.is_on_hub {
            warnings.push("a workload has location Hub, so the agent on the hub needs these values".to_owned());
        }
        Ok(warnings)
    }

    /// An empty list allows image changes in all ordinary namespaces, so it stays empty if possible.
    fn extend_image_namespaces(&self, values: &mut Value, path: &str, is_admin: bool) -> Result<Option<String>> {
        let current = path.split('.').fold(&*values, |value, key| &value[key]).clone();
        let listed: Option<BTreeSet<String>> =
            serde_json::from_value(current).with_context(|| format!("invalid {path}"))?;
        let listed = listed.unwrap_or_default();
        let is_protected = |name: &String| name == DEFAULT_NAMESPACE || (name == SYSTEM_NAMESPACE && !is_admin);
        if listed.is_empty() && !self.image_namespaces.iter().any(is_protected) {
            return Ok(None);
        }
        *value_at(values, path)? = listed.union(&self.image_namespaces).cloned().collect();
        Ok(listed
            .is_empty()
            .then(|| format!("{path} now limits image changes; add the namespaces of your other rollouts")))
    }
}

/// Returns the value at a dotted path, which is created if necessary.
fn value_at<'a>(values: &'a mut Value, path: &str) -> Result<&'a mut Value> {
    path.split('.').try_fold(values, |value, key| {
        ensure!(value.is_object() || value.is_null(), "cannot set {path}, because the existing values are not a map");
        Ok(&mut value[key])
    })
}

/// Fails for an object that agents reject whatever their values are.
fn check_object(object: &ObjectRef) -> Result<()> {
    let namespace = object.scope_namespace();
    let is_reserved = RESERVED_NAMESPACES.contains(&namespace)
        || (object.is_namespace() && namespace == SYSTEM_NAMESPACE)
        || object.group() == crds::GROUP;
    ensure!(!is_reserved, "{object} belongs to ClusterRollout or to the system, so no values allow it; remove it");
    // A cluster rule for a namespaced kind would open every namespace, and the agent would still reject the object.
    let is_namespaced = match object.group() {
        "" => !["Namespace", "Node", "PersistentVolume"].contains(&object.kind.as_str()),
        rbac::GROUP => object.kind.starts_with("Role"),
        group => !group.contains('.'),
    };
    ensure!(!is_namespaced || !object.namespace.is_empty(), "{object} has no namespace; set metadata.namespace");
    Ok(())
}

/// Returns a warning if the rules give control of the cluster.
fn describe_privileges(rules: &ManifestRules) -> Option<String> {
    let mut causes = Vec::new();
    for (group, resource) in rules.cluster.rules.iter().flat_map(Rule::pairs) {
        let controls_api = ["admissionregistration.k8s.io", "apiregistration.k8s.io"].contains(&group);
        if (group == rbac::GROUP && rules.cluster.rbac_escalation) || controls_api || resource == "persistentvolumes" {
            causes.push(resource.to_owned());
        }
    }
    let system = rules.namespaced.iter().filter(|entry| entry.namespace == SYSTEM_NAMESPACE);
    let system_escalates = system.clone().any(|entry| entry.rbac_escalation);
    for (group, resource) in system.flat_map(|entry| &entry.rules).flat_map(Rule::pairs) {
        if (group == rbac::GROUP && system_escalates) || POD_RESOURCES.iter().any(|(_, name)| *name == resource) {
            causes.push(format!("{resource} in {SYSTEM_NAMESPACE}"));
        }
    }
    causes.extend(rules.pod_security_labels.then(|| "podSecurityLabels".to_owned()));
    if causes.is_empty() {
        return None;
    }
    Some(format!(
        "these values amount to cluster-admin, for the agent and for everyone who may roll out the following: {}",
        causes.join(", ")
    ))
}

/// Returns a warning if the rules allow objects whose content Flux or Argo CD applies with its own permissions.
fn describe_gitops_privileges(rules: &ManifestRules) -> Option<String> {
    let all = rules.cluster.rules.iter().chain(rules.namespaced.iter().flat_map(|entry| &entry.rules));
    let deploys = |(group, resource): &(&str, &str)| {
        group.ends_with(".toolkit.fluxcd.io") && ["helmreleases", "kustomizations"].contains(resource)
            || *group == "argoproj.io" && ["applications", "applicationsets"].contains(resource)
    };
    let resources: BTreeSet<_> = all.flat_map(Rule::pairs).filter(deploys).map(|(_, resource)| resource).collect();
    (!resources.is_empty()).then(|| {
        format!(
            "these values amount to cluster-admin, for the agent and for everyone who may roll out {}, unless Flux runs \
             with --default-service-account or an Argo CD project limits them",
            Vec::from_iter(resources).join(", ")
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn yaml(text: &str) -> Value {
        crds::yaml::from_str(text).unwrap()
    }

    fn extend(existing: &str, spec: &str) -> Result<(Value, String)> {
        let mut requirements = Requirements::default();
        let spec = yaml(&format!("{{rolloutStrategy: {{}}, {spec}}}"));
        requirements.add_spec(&serde_json::from_value(spec).unwrap())?;
        let kinds = requirements.objects.kinds();
        let resources: Vec<_> = kinds.iter().map(|(object, _)| (*object, object.kind.to_lowercase() + "s")).collect();
        let mut values = yaml(existing);
        let warnings = requirements.extend_values(&mut values, &resources, false)?;
        Ok((values, warnings.concat()))
    }

    #[test]
    fn workloads_of_a_helm_release_become_readable() {
        let spec = "manifests: [{apiVersion: helm.toolkit.fluxcd.io/v2, kind: HelmRelease,
            metadata: {namespace: b, name: x}, spec: {targetNamespace: c}}]";
        assert_eq!(extend("workloads: {namespaces: [a]}", spec).unwrap().0["workloads"], yaml("namespaces: [a, c]"));
        assert_eq!(extend("null", spec).unwrap().0["workloads"], Value::Null);
    }

    #[test]
    fn kinds_that_flux_or_argo_cd_applies_get_a_warning() {
        for (version, kind, is_admin) in [
            ("helm.toolkit.fluxcd.io/v2", "HelmRelease", true),
            ("kustomize.toolkit.fluxcd.io/v1", "Kustomization", true),
            ("argoproj.io/v1alpha1", "Application", true),
            ("argoproj.io/v1alpha1", "Rollout", false),
        ] {
            let spec =
                format!("manifests: [{{apiVersion: {version}, kind: {kind}, metadata: {{namespace: a, name: x}}}}]");
            assert_eq!(extend("null", &spec).unwrap().1.contains("amount to cluster-admin"), is_admin, "{kind}");
        }
    }

    #[test]
    fn existing_values_are_kept_and_not_widened() {
        let values = |more: &str| {
            format!(
                "{{log: {{format: text}}, manifests: {{namespaced: [{{namespace: a, rules: [{{apiGroups: ['', b], resources: [pods]}}{more}]}}]}}}}"
            )
        };
        let spec = "manifests: [{apiVersion: v1, kind: Pod, metadata: {namespace: a, name: x}},
            {apiVersion: v1, kind: Secret, metadata: {namespace: a, name: x}},
            {apiVersion: v1, kind: Service, metadata: {namespace: a, name: x, annotations: {helm.sh/hook: test}}}]";
        let expected = yaml(&values(", {apiGroups: [''], resources: [secrets]}"));
        assert_eq!(extend(&values(""), spec).unwrap(), (expected, String::new()));
    }

    #[test]
    fn rule_65_escalation_is_enabled_only_if_needed_and_with_a_warning() {
        for (kind, namespace, resource, expected) in [
            ("Role", "a", "roles", None),
            ("Role", "a", "secrets", Some("full control")),
            ("Role", "kube-system", "secrets", Some("cluster-admin")),
            ("ClusterRole", "", "roles", Some("cluster-admin")),
        ] {
            let role = json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": kind,
                "metadata": {"namespace": namespace, "name": "x"},
                "rules": [{"apiGroups": [rbac::GROUP], "resources": [resource], "verbs": ["get"]}]});
            let (values, warnings) = extend("null", &format!("manifests: [{role}]")).unwrap();
            assert_eq!(values.to_string().contains("rbacEscalation"), expected.is_some(), "{role}");
            assert!(expected.map_or(warnings.is_empty(), |text| warnings.contains(text)), "{warnings}");
        }
    }

    #[test]
    fn rule_80_binding_is_checked_against_the_role_of_its_variant() {
        let role = json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "Role", "rules": [],
            "metadata": {"namespace": "a", "name": "x", "annotations": {crds::VARIANTS_ANNOTATION: "one"}}});
        let binding = json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "RoleBinding",
            "metadata": {"namespace": "a", "name": "x"}, "roleRef": {"apiGroup": rbac::GROUP, "kind": "Role", "name": "x"}});
        for (variants, expected) in [("{name: one}", false), ("{name: one}, {name: two}", true)] {
            let (values, _) =
                extend("null", &format!("variants: [{variants}], manifests: [{role}, {binding}]")).unwrap();
            assert_eq!(values.to_string().contains("rbacEscalation"), expected, "{variants}");
        }
    }

    #[test]
    fn only_what_the_preset_lacks_is_added() {
        let spec = "manifests: [{apiVersion: v1, kind: Namespace, metadata: {name: a}},
            {apiVersion: v1, kind: LimitRange, metadata: {namespace: a, name: x}},
            {apiVersion: rbac.authorization.k8s.io/v1, kind: Role, metadata: {namespace: a, name: x},
             rules: [{apiGroups: [coordination.k8s.io], resources: [leases], verbs: [update]}]}]";
        let added = |preset: &str| extend(&format!("permissions: {preset}"), spec).unwrap().0["manifests"].clone();
        let limits = "{createNamespaces: true, namespaced: [{namespace: a, rules: [{apiGroups: [''], resources: [limitranges]}]}]}";
        assert_eq!(added("{preset: namespaces, namespaces: [a]}"), yaml(limits));
        assert_eq!(added("{preset: cluster-admin}"), json!({}));
    }

    #[test]
    fn image_rollouts_list_namespaces_only_if_needed() {
        let listed = |existing: &str, namespace: &str| {
            let spec = format!("workload: {{kind: Deployment, namespace: {namespace}, name: x, images: {{a: b}}}}");
            extend(existing, &spec).unwrap().0["workloads"]["namespaces"].clone()
        };
        assert_eq!(listed("{}", "shop"), Value::Null);
        assert_eq!(listed("{}", "kube-system"), json!(["kube-system"]));
        assert_eq!(listed("workloads: {namespaces: [pay]}", "shop"), json!(["pay", "shop"]));
    }

    #[test]
    fn objects_that_no_values_allow_are_errors() {
        for namespace in ["rollout-system", "", "a' || true || '"] {
            let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"namespace": namespace, "name": "x"}});
            assert!(extend("{}", &format!("manifests: [{pod}]")).is_err(), "{namespace}");
        }
    }
}
