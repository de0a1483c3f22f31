//! Detects workloads managed by Argo CD or Flux, which revert any field they are not configured to ignore.
//!
//! `field_ownership` finds the owner. Evaluating its ignore rules is pure. Reading the owner object requires a client.

mod pod_canary;
mod subject;

use crds::{Intent, OnDrift, ReportOutcome};
use field_ownership::gitops::{Owner, OwnerKind};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::DynamicObject;
use kube::core::ApiResource;
use kube::{Api, Client};
use serde_json::Value;

use self::subject::{Subject, is_unset_or};
use super::assignment::Assignment;
use super::{call, resource};
use crate::common::logging::with_causes;

/// The Argo CD or Flux object that syncs a workload from Git.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GitOpsOwner {
    owner: Owner,
    /// What the owner's ignore rules can select the workload by.
    subject: Subject,
}

/// Whether the owner ignores changes to a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FieldHandling {
    /// The owner ignores the field.
    Ignored,
    /// The owner reverts any change to the field.
    Reverted,
    /// The owner cannot be read in this cluster. The only test is to change the field.
    Unknown,
}

/// The fields of one object that a rollout is about to set.
#[derive(Clone, Copy, Debug)]
pub struct FieldsToSet<'a> {
    /// The object's API group, kind and name.
    pub object: (&'a str, &'a str, &'a str),
    /// The fields, as JSON pointers.
    pub paths: &'a [String],
    /// The rollout's field manager.
    pub manager: &'a str,
}

/// Returns true if the assignment sets fields that Argo CD or Flux could revert. Rollbacks and withdrawals skip the
/// check.
pub fn needs_gitops_check(assignment: &Assignment) -> bool {
    matches!(assignment.effective_intent(), Intent::Observe | Intent::Apply)
        && assignment.spec.on_drift == OnDrift::Repair
}

/// Returns true if this field manager belongs to Argo CD or Flux.
pub fn is_gitops_manager(manager: &str) -> bool {
    use field_ownership::gitops::OwnerKind::{Application, HelmRelease, Kustomization};
    [Application, HelmRelease, Kustomization].into_iter().any(|tool| tool.is_manager(manager))
}

/// Returns true if Argo CD syncs the Application by itself.
pub fn is_automated(app: &Value) -> bool {
    let automated = &app["spec"]["syncPolicy"]["automated"];
    automated.is_object() && automated["enabled"] != false
}

/// Returns true if an Argo CD or Flux object deploys to another cluster.
pub fn is_for_other_cluster(object: &Value) -> bool {
    let destination = &object["spec"]["destination"];
    let is_local = destination["server"].as_str().is_some_and(|url| url.starts_with("https://kubernetes.default.svc"))
        || destination["name"] == "in-cluster";
    object.pointer("/spec/kubeConfig").is_some() || (object["kind"] == "Application" && !is_local)
}

impl GitOpsOwner {
    /// Determines the owner of the object with this metadata.
    pub fn from_metadata(metadata: &ObjectMeta) -> Option<Self> {
        Some(Self { owner: Owner::from_metadata(metadata)?, subject: Subject::from_metadata(metadata) })
    }

    /// Returns true if this field manager belongs to the owner.
    pub fn is_manager(&self, manager: &str) -> bool {
        self.owner.tool.is_manager(manager)
    }

    /// Returns a message for the user if the owner would revert these fields, or already has.
    ///
    /// If the owner cannot be read, the change is tried once and `was_reverted` gives the result. Only a new assignment
    /// tries again.
    pub async fn find_conflict(
        &self,
        client: &Client,
        assignment: &Assignment,
        fields: FieldsToSet<'_>,
        was_reverted: bool,
    ) -> Option<String> {
        let reverts = match self.read_field_handling(client, fields).await {
            FieldHandling::Ignored => false,
            FieldHandling::Reverted => true,
            // Each assignment is tried once.
            FieldHandling::Unknown => match assignment.reported_outcome() {
                None => false,
                Some(ReportOutcome::ManagedByGitOps) => true,
                Some(_) => was_reverted,
            },
        };
        reverts.then(|| self.conflict_message(fields))
    }

    /// Returns a message for the user if the configuration of the owner shows that it would revert these fields.
    pub async fn predict_conflict(&self, client: &Client, fields: FieldsToSet<'_>) -> Option<String> {
        let handling = self.read_field_handling(client, fields).await;
        (handling == FieldHandling::Reverted).then(|| self.conflict_message(fields))
    }

    async fn read_field_handling(&self, client: &Client, fields: FieldsToSet<'_>) -> FieldHandling {
        match self.read(client).await {
            Some(object) if self.ignores_fields(&object, fields) => FieldHandling::Ignored,
            Some(_) => FieldHandling::Reverted,
            None => FieldHandling::Unknown,
        }
    }

    /// Returns the owner, if it is in this cluster and the agent can read it.
    async fn read(&self, client: &Client) -> Option<Value> {
        let resource = find_resource(self.owner.tool);
        let api: Api<DynamicObject> = Api::namespaced_with(client.clone(), &self.owner.namespace, &resource);
        match call("read the GitOps owner", api.get_opt(&self.owner.name)).await {
            Ok(object) => object.map(|object| object.data),
            Err(error) => {
                tracing::debug!(error = with_causes(&error), owner = %self, "failed to check whether the GitOps owner ignores the fields");
                None
            }
        }
    }

    /// Returns true if the owner ignores these fields or does not correct drift automatically.
    fn ignores_fields(&self, object: &Value, fields: FieldsToSet<'_>) -> bool {
        let at = |pointer: &str| object.pointer(pointer);
        match self.owner.tool {
            OwnerKind::Kustomization => {
                is_true(at("/spec/suspend"))
                    || array_items(at("/spec/ignore")).any(|entry| flux_ignores(entry, &self.subject, fields))
            }
            OwnerKind::HelmRelease => {
                let ignored = array_items(at("/spec/driftDetection/ignore"))
                    .any(|entry| flux_ignores(entry, &self.subject, fields));
                is_true(at("/spec/suspend")) || !corrects_helm_drift(object) || ignored
            }
            OwnerKind::Application => {
                // Even without `selfHeal`, the sync of each commit applies all objects.
                !is_automated(object)
                    || (respects_ignore_differences(object)
                        && array_items(at("/spec/ignoreDifferences"))
                            .any(|entry| application_ignores(entry, &self.subject, fields)))
            }
            OwnerKind::ApplicationSet => {
                let policy = at("/spec/syncPolicy/applicationsSync").and_then(Value::as_str).unwrap_or_default();
                let differences = array_items(at("/spec/ignoreApplicationDifferences"));
                ["create-only", "create-delete"].contains(&policy)
                    || differences.into_iter().any(|entry| application_set_ignores(entry, fields))
            }
        }
    }

    /// Formats a message that names the owner and the configuration that makes it ignore the fields.
    pub fn conflict_message(&self, fields: FieldsToSet<'_>) -> String {
        let (_, kind, name) = fields.object;
        let config = self.format_ignore_rule(fields);
        format!(
            "{kind} {name} is managed by {self}, which reverts it to the state in Git. To ignore the field, set {config}"
        )
    }

    fn format_ignore_rule(&self, fields: FieldsToSet<'_>) -> String {
        let (group, kind, name) = fields.object;
        let quoted: Vec<String> = fields.paths.iter().map(|path| format!("\"{path}\"")).collect();
        let ignore = format!("{{target: {{kind: {kind}, name: {name}}}, paths: [{}]}}", quoted.join(", "));
        match self.owner.tool {
            OwnerKind::Kustomization => format!("spec.ignore: [{ignore}] (Flux 2.9 or newer)"),
            OwnerKind::HelmRelease => format!("spec.driftDetection.ignore: [{ignore}]"),
            // `managedFieldsManagers` would be simpler, but it fails silently if Kubernetes is newer than Argo CD's
            // built-in schema.
            OwnerKind::Application => format!(
                "spec.ignoreDifferences: [{{group: {group}, kind: {kind}, name: {name}, jsonPointers: [{}]}}] and \
                 RespectIgnoreDifferences=true in spec.syncPolicy.syncOptions",
                quoted.join(", ")
            ),
            OwnerKind::ApplicationSet => {
                format!("spec.ignoreApplicationDifferences: [{{jsonPointers: [{}]}}]", quoted.join(", "))
            }
        }
    }
}

impl std::fmt::Display for GitOpsOwner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.owner.fmt(f)
    }
}

fn find_resource(tool: OwnerKind) -> ApiResource {
    let (group, version, plural) = match tool {
        OwnerKind::Kustomization => ("kustomize.toolkit.fluxcd.io", "v1", "kustomizations"),
        OwnerKind::HelmRelease => ("helm.toolkit.fluxcd.io", "v2", "helmreleases"),
        OwnerKind::Application => ("argoproj.io", "v1alpha1", "applications"),
        OwnerKind::ApplicationSet => ("argoproj.io", "v1alpha1", "applicationsets"),
    };
    resource(group, version, &format!("{tool:?}"), plural)
}

fn corrects_helm_drift(release: &Value) -> bool {
    release["spec"]["driftDetection"]["mode"] == "enabled"
}

/// Returns true if a sync of the Application keeps the ignored fields.
fn respects_ignore_differences(application: &Value) -> bool {
    array_items(application.pointer("/spec/syncPolicy/syncOptions")).any(|item| item == "RespectIgnoreDifferences=true")
}

fn is_true(value: Option<&Value>) -> bool {
    value.and_then(Value::as_bool) == Some(true)
}

fn array_items(value: Option<&Value>) -> impl Iterator<Item = &Value> {
    value.and_then(Value::as_array).into_iter().flatten()
}

/// Returns true if every path is at or below one of the JSON pointers.
fn are_covered(pointers: Option<&Value>, paths: &[String]) -> bool {
    let covers = |path: &String| {
        array_items(pointers).filter_map(Value::as_str).any(|pointer| {
            path.strip_prefix(pointer.trim_end_matches('/'))
                .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        })
    };
    paths.iter().all(covers)
}

/// Returns true if an entry of Flux's `ignore` covers these fields.
fn flux_ignores(entry: &Value, subject: &Subject, fields: FieldsToSet<'_>) -> bool {
    are_covered(entry.get("paths"), fields.paths) && subject.is_flux_target(&entry["target"], fields.object)
}

/// Returns true if an entry of Argo CD's `ignoreDifferences` covers these fields.
fn application_ignores(entry: &Value, subject: &Subject, fields: FieldsToSet<'_>) -> bool {
    let FieldsToSet { paths, manager, .. } = fields;
    subject.is_argo_cd_target(entry, fields.object)
        && (array_items(entry.get("managedFieldsManagers")).any(|ignored_manager| ignored_manager == manager)
            || are_covered(entry.get("jsonPointers"), paths)
            || array_items(entry.get("jqPathExpressions")).next().is_some())
}

/// Returns true if an entry of an `ApplicationSet`'s `ignoreApplicationDifferences` covers these fields.
fn application_set_ignores(entry: &Value, FieldsToSet { object: (_, _, name), paths, .. }: FieldsToSet<'_>) -> bool {
    let is_covered = are_covered(entry.get("jsonPointers"), paths);
    is_unset_or(&entry["name"], name) && (is_covered || array_items(entry.get("jqPathExpressions")).next().is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn owner(metadata: &str) -> Option<GitOpsOwner> {
        GitOpsOwner::from_metadata(&crds::yaml::from_str(metadata).unwrap())
    }

    const FLUX: &str =
        "{labels: {kustomize.toolkit.fluxcd.io/name: shop, kustomize.toolkit.fluxcd.io/namespace: apps}}";
    const ARGO: &str = "{annotations: {argocd.argoproj.io/tracking-id: 'shop:apps/Deployment:shop/checkout'}}";

    const SET: &str = "{namespace: argocd, ownerReferences: [{apiVersion: argoproj.io/v1alpha1, kind: ApplicationSet, name: shops, uid: u}]}";

    #[test]
    fn rule_22_rollback_and_withdrawal_skip_gitops_check() {
        let is_checked = |intent, on_drift| {
            let mut object = crate::cluster::assignment::fixtures::assignment(5);
            object.spec.intent = intent;
            object.spec.on_drift = on_drift;
            needs_gitops_check(&crate::cluster::assignment::fixtures::read_accepted(&object))
        };
        for (intent, expected) in
            [(Intent::Observe, true), (Intent::Apply, true), (Intent::Rollback, false), (Intent::Withdraw, false)]
        {
            assert_eq!(is_checked(intent, OnDrift::Repair), expected, "{intent:?}");
        }
        assert!(!is_checked(Intent::Apply, OnDrift::Report));
    }

    #[test]
    fn owner_is_detected_from_metadata() {
        let by_label = "{labels: {app.kubernetes.io/instance: shop}, managedFields: [{manager: MANAGER}]}";
        for (metadata, expected) in [
            (FLUX.to_owned(), Some("Flux Kustomization apps/shop")),
            (FLUX.replace("kustomize", "helm"), Some("Flux HelmRelease apps/shop")),
            (ARGO.to_owned(), Some("Argo CD Application argocd/shop")),
            (ARGO.replace("'shop:", "'team_shop:"), Some("Argo CD Application team/shop")),
            (by_label.replace("MANAGER", "argocd-controller"), Some("Argo CD Application argocd/shop")),
            (SET.to_owned(), Some("Argo CD ApplicationSet argocd/shops")),
            (FLUX.replace("{labels", "{annotations: {kustomize.toolkit.fluxcd.io/ssa: IfNotPresent}, labels"), None),
            // Helm writes the same label.
            (by_label.replace("MANAGER", "helm"), None),
            ("{}".to_owned(), None),
        ] {
            assert_eq!(owner(&metadata).map(|owner| owner.to_string()).as_deref(), expected, "{metadata}");
        }
    }

    #[test]
    fn suggested_configuration_ignores_the_field() {
        let paths = ["/spec/template/spec/containers/0/image".to_owned()];
        let fields = FieldsToSet {
            object: ("apps", "Deployment", "checkout"),
            paths: &paths,
            manager: "rollout.example.com:checkout",
        };
        let ignores_fields = |metadata: &str, spec: &str| {
            owner(metadata)
                .unwrap()
                .ignores_fields(&crds::yaml::from_str(&format!("{{spec: {spec}}}")).unwrap(), fields)
        };
        let flux = owner(FLUX).unwrap().conflict_message(fields);
        let argo = owner(ARGO).unwrap().conflict_message(fields);
        let extract = |conflict_message: &str, from: &str, to: &str| {
            let start = conflict_message.find(from).unwrap() + from.len();
            conflict_message[start..start + conflict_message[start..].find(to).unwrap()].to_owned()
        };
        let ignore = extract(&flux, "spec.ignore: ", " (Flux");
        assert!(ignores_fields(FLUX, &format!("{{ignore: {ignore}}}")), "{flux}");
        assert!(!ignores_fields(FLUX, &format!("{{ignore: {}}}", ignore.replace("checkout", "other"))));
        assert!(!ignores_fields(FLUX, "{}") && ignores_fields(FLUX, "{suspend: true}"));
        let differences = extract(&argo, "spec.ignoreDifferences: ", " and Respect");
        let heals = |more: &str| {
            format!("{{syncPolicy: {{automated: {{selfHeal: true}}{more}}}, ignoreDifferences: {differences}}}")
        };
        assert!(ignores_fields(ARGO, &heals(", syncOptions: [RespectIgnoreDifferences=true]")), "{argo}");
        assert!(!ignores_fields(ARGO, &heals("")), "without RespectIgnoreDifferences a sync still reverts the field");
        assert!(!ignores_fields(ARGO, "{syncPolicy: {automated: {}}}"), "the next commit reverts the field");
        assert!(ignores_fields(ARGO, "{}") && ignores_fields(ARGO, "{syncPolicy: {automated: {enabled: false}}}"));
        let set = owner(SET).unwrap().conflict_message(fields);
        let (_, config) = set.split_once("To ignore the field, set spec.").unwrap();
        assert!(ignores_fields(SET, &format!("{{{config}}}")), "{set}");
        assert!(
            !ignores_fields(SET, "{}")
                && !ignores_fields(SET, "{ignoreApplicationDifferences: [{jsonPointers: [/spec/a]}]}")
        );
        assert!(ignores_fields(SET, "{syncPolicy: {applicationsSync: create-only}}"));
    }
}
