//! Argo CD and Flux: what Git says comes back, unless they are told to let go of a field. Which of them a workload belongs
//! to, and whether it lets go, is pure; reading its object needs a client.

use crds::{Intent, OnDrift, ReportOutcome};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::DynamicObject;
use kube::core::ApiResource;
use kube::{Api, Client};
use serde_json::Value;

use super::ladder::going;
use crate::assignment::Assignment;
use crate::cluster::{call, resource};
use crate::logging::with_causes;

/// Label prefixes with which Flux marks what it has applied.
const KUSTOMIZATION: &str = "kustomize.toolkit.fluxcd.io/";
const HELM_RELEASE: &str = "helm.toolkit.fluxcd.io/";
/// Annotation with which Argo CD marks what it has applied: "APPLICATION:GROUP/KIND:NAMESPACE/NAME".
const TRACKING: &str = "argocd.argoproj.io/tracking-id";
/// Label with which Argo CD marks it where it is set up so, and Helm and others, too.
const INSTANCE: &str = "app.kubernetes.io/instance";
/// The namespace of Argo CD, unless the mark says another one.
const ARGO_CD: &str = "argocd";

/// The kind of object that brings a workload back to what Git says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Tool {
    Kustomization,
    HelmRelease,
    Application,
    ApplicationSet,
}

/// The object that brings a workload back to what Git says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GitOwner {
    tool: Tool,
    namespace: String,
    name: String,
}

/// The answer to the question whether Git lets go of a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Release {
    /// Git lets go.
    Granted,
    /// Git doesn't let go: whatever is set comes back.
    Withheld,
    /// Nobody may read it here, so only trying tells.
    Unknown,
}

/// The fields that a rollout is about to set, of one object.
#[derive(Clone, Copy, Debug)]
pub struct FieldsToSet<'a> {
    /// The object's API group, kind and name.
    pub object: (&'a str, &'a str, &'a str),
    /// The fields, as JSON pointers.
    pub paths: &'a [String],
    /// The rollout's field manager.
    pub manager: &'a str,
}

/// True if an assignment is about to set something that Git may bring back. A return and a withdrawal wait for nobody.
pub fn is_at_stake(assignment: &Assignment) -> bool {
    matches!(going(assignment), Intent::Observe | Intent::Apply) && assignment.spec.on_drift == OnDrift::Repair
}

impl GitOwner {
    /// The owner of an object, by the marks on it.
    pub fn of(metadata: &ObjectMeta) -> Option<Self> {
        let label = |name: &str| metadata.labels.as_ref()?.get(name).filter(|value| !value.is_empty()).cloned();
        for (tool, prefix) in [(Tool::Kustomization, KUSTOMIZATION), (Tool::HelmRelease, HELM_RELEASE)] {
            if let (Some(name), Some(namespace)) =
                (label(&format!("{prefix}name")), label(&format!("{prefix}namespace")))
            {
                return Some(Self { tool, namespace, name });
            }
        }
        // An application that is made from a template follows that.
        let owners = metadata.owner_references.iter().flatten();
        if let Some(set) = owners.into_iter().find(|one| one.kind == "ApplicationSet") {
            let namespace = metadata.namespace.clone().unwrap_or_default();
            return Some(Self { tool: Tool::ApplicationSet, namespace, name: set.name.clone() });
        }
        let mark = metadata.annotations.as_ref().and_then(|all| all.get(TRACKING)).and_then(|id| id.split(':').next());
        let managers = metadata.managed_fields.iter().flatten().filter_map(|entry| entry.manager.as_deref());
        let is_argos = || managers.into_iter().any(|manager| Tool::Application.is_manager(manager));
        let mark = mark.map(str::to_owned).or_else(|| label(INSTANCE).filter(|_| is_argos()))?;
        // Of an application in another namespace than Argo CD's own both are there.
        let (namespace, name) = mark.split_once('_').unwrap_or((ARGO_CD, &mark));
        Some(Self { tool: Tool::Application, namespace: namespace.to_owned(), name: name.to_owned() })
    }

    /// True if this field manager is the owner's.
    pub fn is_manager(&self, manager: &str) -> bool {
        self.tool.is_manager(manager)
    }

    /// The reason, for people, why nothing is set: the owner would bring these fields back to what Git says, or has done it.
    /// Where nobody can read whether it lets go, one try tells, by `is_set_back`; after that only a new assignment tries
    /// again. Client required.
    pub async fn keeps(
        &self,
        client: &Client,
        assignment: &Assignment,
        claimed: FieldsToSet<'_>,
        is_set_back: bool,
    ) -> Option<String> {
        let is_kept = match self.ask(client, claimed).await {
            Release::Granted => false,
            Release::Withheld => true,
            // Each assignment is tried once.
            Release::Unknown => match assignment.answered() {
                None => false,
                Some(ReportOutcome::OwnedByGit) => true,
                Some(_) => is_set_back,
            },
        };
        is_kept.then(|| self.advice(claimed))
    }

    async fn ask(&self, client: &Client, claimed: FieldsToSet<'_>) -> Release {
        let resource = self.tool.resource();
        let api: Api<DynamicObject> = Api::namespaced_with(client.clone(), &self.namespace, &resource);
        match call("read who brings the workload back", api.get_opt(&self.name)).await {
            Ok(Some(object)) if self.releases(&object.data, claimed) => Release::Granted,
            Ok(Some(_)) => Release::Withheld,
            Ok(None) => Release::Unknown,
            Err(error) => {
                tracing::debug!(error = with_causes(&error), owner = %self, "it can't be read whether Git lets go");
                Release::Unknown
            }
        }
    }

    /// True if the owner, as it is, lets go of these fields, or does nothing by itself. Where it speaks in patterns it gets
    /// the benefit of the doubt: what comes back is noticed.
    fn releases(&self, object: &Value, claimed: FieldsToSet<'_>) -> bool {
        let at = |pointer: &str| object.pointer(pointer);
        match self.tool {
            Tool::Kustomization => {
                is_true(at("/spec/suspend")) || list(at("/spec/ignore")).any(|entry| is_ignored(entry, claimed))
            }
            Tool::HelmRelease => {
                let corrects = at("/spec/driftDetection/mode").and_then(Value::as_str) == Some("enabled");
                let ignored = list(at("/spec/driftDetection/ignore")).any(|entry| is_ignored(entry, claimed));
                is_true(at("/spec/suspend")) || !corrects || ignored
            }
            Tool::Application => {
                let heals = is_true(at("/spec/syncPolicy/automated/selfHeal"));
                let respects =
                    list(at("/spec/syncPolicy/syncOptions")).any(|one| one == "RespectIgnoreDifferences=true");
                !heals
                    || (respects && list(at("/spec/ignoreDifferences")).any(|entry| is_no_difference(entry, claimed)))
            }
            Tool::ApplicationSet => {
                let policy = at("/spec/syncPolicy/applicationsSync").and_then(Value::as_str).unwrap_or_default();
                let differences = list(at("/spec/ignoreApplicationDifferences"));
                ["create-only", "create-delete"].contains(&policy)
                    || differences.into_iter().any(|entry| is_left_alone(entry, claimed))
            }
        }
    }

    /// The sentence for people: whose the field is, and the lines with which it lets go.
    pub fn advice(&self, claimed: FieldsToSet<'_>) -> String {
        let (group, kind, name) = claimed.object;
        let quoted: Vec<String> = claimed.paths.iter().map(|path| format!("\"{path}\"")).collect();
        let ignore = format!("{{target: {{kind: {kind}, name: {name}}}, paths: [{}]}}", quoted.join(", "));
        let lines = match self.tool {
            Tool::Kustomization => format!("spec.ignore: [{ignore}] (Flux 2.9 or newer)"),
            Tool::HelmRelease => format!("spec.driftDetection.ignore: [{ignore}]"),
            // By its manager it would be simpler, but that fails without a word where Kubernetes is newer than Argo CD knows.
            Tool::Application => format!(
                "spec.ignoreDifferences: [{{group: {group}, kind: {kind}, name: {name}, jsonPointers: [{}]}}] and \
                 RespectIgnoreDifferences=true in spec.syncPolicy.syncOptions",
                quoted.join(", ")
            ),
            Tool::ApplicationSet => {
                format!("spec.ignoreApplicationDifferences: [{{jsonPointers: [{}]}}]", quoted.join(", "))
            }
        };
        format!(
            "{kind} {name} belongs to {self}, which sets it back to what Git says. To let go of the field, it needs {lines}"
        )
    }
}

/// Writes the owner as "Flux's Kustomization apps/shop".
impl std::fmt::Display for GitOwner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { tool, namespace, name } = self;
        let is_argos = matches!(tool, Tool::Application | Tool::ApplicationSet);
        let whose = if is_argos { "Argo CD's" } else { "Flux's" };
        write!(f, "{whose} {tool:?} {namespace}/{name}")
    }
}

impl Tool {
    fn resource(self) -> ApiResource {
        let (group, version, plural) = match self {
            Self::Kustomization => ("kustomize.toolkit.fluxcd.io", "v1", "kustomizations"),
            Self::HelmRelease => ("helm.toolkit.fluxcd.io", "v2", "helmreleases"),
            Self::Application => ("argoproj.io", "v1alpha1", "applications"),
            Self::ApplicationSet => ("argoproj.io", "v1alpha1", "applicationsets"),
        };
        resource(group, version, &format!("{self:?}"), plural)
    }

    fn is_manager(self, manager: &str) -> bool {
        match self {
            Self::Kustomization => manager == "kustomize-controller",
            Self::HelmRelease => manager == "helm-controller",
            Self::Application | Self::ApplicationSet => manager.starts_with("argocd-"),
        }
    }
}

fn is_true(value: Option<&Value>) -> bool {
    value.and_then(Value::as_bool) == Some(true)
}

fn list(value: Option<&Value>) -> impl Iterator<Item = &Value> {
    value.and_then(Value::as_array).into_iter().flatten()
}

/// True if a pattern may mean this text. One that is no plain name is taken for an expression that does.
fn may_mean(pattern: Option<&Value>, text: &str) -> bool {
    let pattern = pattern.and_then(Value::as_str).unwrap_or_default();
    let is_plain = pattern.chars().all(|letter| letter.is_ascii_alphanumeric() || "-.".contains(letter));
    pattern.is_empty() || !is_plain || pattern == text
}

/// True if all fields are among these JSON pointers, or below one of them.
fn are_covered(pointers: Option<&Value>, paths: &[String]) -> bool {
    let covers = |path: &String| {
        list(pointers).filter_map(Value::as_str).any(|pointer| {
            path.strip_prefix(pointer.trim_end_matches('/'))
                .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        })
    };
    paths.iter().all(covers)
}

/// True if an entry of Flux's `ignore` is about these fields.
fn is_ignored(entry: &Value, FieldsToSet { object: (_, kind, name), paths, .. }: FieldsToSet<'_>) -> bool {
    let target = entry.get("target");
    let of = |field: &str| target.and_then(|target| target.get(field));
    may_mean(of("kind"), kind) && may_mean(of("name"), name) && are_covered(entry.get("paths"), paths)
}

/// True if an entry of Argo CD's `ignoreDifferences` is about these fields.
fn is_no_difference(
    entry: &Value,
    FieldsToSet { object: (group, kind, name), paths, manager }: FieldsToSet<'_>,
) -> bool {
    let is_meant =
        may_mean(entry.get("group"), group) && may_mean(entry.get("kind"), kind) && may_mean(entry.get("name"), name);
    is_meant
        && (list(entry.get("managedFieldsManagers")).any(|known| known == manager)
            || are_covered(entry.get("jsonPointers"), paths)
            || list(entry.get("jqPathExpressions")).next().is_some())
}

/// True if an entry of an `ApplicationSet`'s `ignoreApplicationDifferences` is about these fields.
fn is_left_alone(entry: &Value, FieldsToSet { object: (_, _, name), paths, .. }: FieldsToSet<'_>) -> bool {
    let is_covered = are_covered(entry.get("jsonPointers"), paths);
    may_mean(entry.get("name"), name) && (is_covered || list(entry.get("jqPathExpressions")).next().is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn owner(metadata: &str) -> Option<GitOwner> {
        GitOwner::of(&crds::yaml::from_str(metadata).unwrap())
    }

    const FLUX: &str =
        "{labels: {kustomize.toolkit.fluxcd.io/name: shop, kustomize.toolkit.fluxcd.io/namespace: apps}}";
    const ARGO: &str = "{annotations: {argocd.argoproj.io/tracking-id: 'shop:apps/Deployment:shop/checkout'}}";

    const SET: &str = "{namespace: argocd, ownerReferences: [{apiVersion: argoproj.io/v1alpha1, kind: ApplicationSet, name: shops, uid: u}]}";

    #[test]
    fn semantics_22_a_return_and_a_withdrawal_wait_for_no_git() {
        let is_asked = |intent, on_drift| {
            let mut object = crate::assignment::fixtures::assignment(5);
            (object.spec.intent, object.spec.on_drift) = (intent, on_drift);
            is_at_stake(&crate::assignment::fixtures::as_read(&object))
        };
        for (intent, expected) in
            [(Intent::Observe, true), (Intent::Apply, true), (Intent::Return, false), (Intent::Withdraw, false)]
        {
            assert_eq!(is_asked(intent, OnDrift::Repair), expected, "{intent:?}");
        }
        assert!(!is_asked(Intent::Apply, OnDrift::Report));
    }

    #[test]
    fn a_workload_says_who_brings_it_back_to_what_git_says() {
        let by_label = "{labels: {app.kubernetes.io/instance: shop}, managedFields: [{manager: MANAGER}]}";
        for (metadata, expected) in [
            (FLUX.to_owned(), Some("Flux's Kustomization apps/shop")),
            (FLUX.replace("kustomize", "helm"), Some("Flux's HelmRelease apps/shop")),
            (ARGO.to_owned(), Some("Argo CD's Application argocd/shop")),
            (ARGO.replace("'shop:", "'team_shop:"), Some("Argo CD's Application team/shop")),
            (by_label.replace("MANAGER", "argocd-controller"), Some("Argo CD's Application argocd/shop")),
            (SET.to_owned(), Some("Argo CD's ApplicationSet argocd/shops")),
            // Helm writes the same label.
            (by_label.replace("MANAGER", "helm"), None),
            ("{}".to_owned(), None),
        ] {
            assert_eq!(owner(&metadata).map(|owner| owner.to_string()).as_deref(), expected, "{metadata}");
        }
    }

    #[test]
    fn git_lets_go_of_a_field_with_the_lines_that_people_are_told() {
        let paths = ["/spec/template/spec/containers/0/image".to_owned()];
        let claimed = FieldsToSet {
            object: ("apps", "Deployment", "checkout"),
            paths: &paths,
            manager: "rollout.example.com:checkout",
        };
        let releases = |metadata: &str, spec: &str| {
            owner(metadata).unwrap().releases(&crds::yaml::from_str(&format!("{{spec: {spec}}}")).unwrap(), claimed)
        };
        let (flux, argo) = (owner(FLUX).unwrap().advice(claimed), owner(ARGO).unwrap().advice(claimed));
        let told = |advice: &str, from: &str, to: &str| {
            let begin = advice.find(from).unwrap() + from.len();
            advice[begin..begin + advice[begin..].find(to).unwrap()].to_owned()
        };
        let ignore = told(&flux, "spec.ignore: ", " (Flux");
        assert!(releases(FLUX, &format!("{{ignore: {ignore}}}")), "{flux}");
        assert!(!releases(FLUX, &format!("{{ignore: {}}}", ignore.replace("checkout", "other"))));
        assert!(!releases(FLUX, "{}") && releases(FLUX, "{suspend: true}"));
        let differences = told(&argo, "spec.ignoreDifferences: ", " and Respect");
        let heals = |more: &str| {
            format!("{{syncPolicy: {{automated: {{selfHeal: true}}{more}}}, ignoreDifferences: {differences}}}")
        };
        assert!(releases(ARGO, &heals(", syncOptions: [RespectIgnoreDifferences=true]")), "{argo}");
        assert!(!releases(ARGO, &heals("")), "differences that are only not shown come back all the same");
        assert!(releases(ARGO, "{syncPolicy: {automated: {}}}"), "without selfHeal nothing comes back by itself");
        let set = owner(SET).unwrap().advice(claimed);
        let (_, lines) = set.split_once("it needs spec.").unwrap();
        assert!(releases(SET, &format!("{{{lines}}}")), "{set}");
        assert!(!releases(SET, "{}") && !releases(SET, "{ignoreApplicationDifferences: [{jsonPointers: [/spec/a]}]}"));
        assert!(releases(SET, "{syncPolicy: {applicationsSync: create-only}}"));
    }
}
