//! Helm and Argo CD hooks, as their annotations describe them (rule 64).

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The annotations of Helm and of Argo CD, in order of precedence: the events, the weight and the deletion policies.
const ANNOTATIONS: [[&str; 3]; 2] = [
    ["helm.sh/hook", "helm.sh/hook-weight", "helm.sh/hook-delete-policy"],
    ["argocd.argoproj.io/hook", "argocd.argoproj.io/sync-wave", "argocd.argoproj.io/hook-delete-policy"],
];
/// The events of hooks that are applied together with the other objects.
const ORDINARY_EVENTS: [&str; 2] = ["crd-install", "sync"];
/// With the value "false", this annotation starts the post hooks without waiting for the objects to be ready.
const WAIT_ANNOTATION: &str = "rollout.example.com/hook-wait";

/// A point in an installation or an upgrade at which hooks run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HookEvent {
    /// Before the objects are created.
    PreInstall,
    /// After the objects are created.
    PostInstall,
    /// Before the objects are updated.
    PreUpgrade,
    /// After the objects are updated.
    PostUpgrade,
}

impl HookEvent {
    /// Returns the post event that follows a pre event, and `None` for a post event.
    pub fn next(self) -> Option<Self> {
        match self {
            Self::PreInstall => Some(Self::PostInstall),
            Self::PreUpgrade => Some(Self::PostUpgrade),
            Self::PostInstall | Self::PostUpgrade => None,
        }
    }

    /// Parses a lowercase name. This is an allowlist, so that a misspelled or future event never runs.
    fn parse(name: &str) -> &'static [Self] {
        match name {
            "pre-install" => &[Self::PreInstall],
            "post-install" => &[Self::PostInstall],
            "pre-upgrade" => &[Self::PreUpgrade],
            "post-upgrade" => &[Self::PostUpgrade],
            "presync" => &[Self::PreInstall, Self::PreUpgrade],
            "postsync" => &[Self::PostInstall, Self::PostUpgrade],
            _ => &[],
        }
    }
}

impl fmt::Display for HookEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::PreInstall => "pre-install",
            Self::PostInstall => "post-install",
            Self::PreUpgrade => "pre-upgrade",
            Self::PostUpgrade => "post-upgrade",
        })
    }
}

/// An occasion on which a hook's object is deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum HookDeletePolicy {
    /// Before the hook runs again. This is the default.
    BeforeCreation,
    /// After the hook has succeeded and its event has ended.
    Succeeded,
    /// After the hook has failed.
    Failed,
}

/// The settings of an install or upgrade hook.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hook {
    /// The events at which the hook runs. Never empty.
    pub events: BTreeSet<HookEvent>,
    /// Hooks with a lower weight run first. As in Helm, a weight that is not an integer counts as 0.
    pub weight: i64,
    /// When the hook's object is deleted.
    pub delete_policies: BTreeSet<HookDeletePolicy>,
    /// False if the other objects need this hook to become ready.
    pub waits_for_objects: bool,
}

impl Hook {
    /// Parses an object's annotations. Returns `None` if they name no [`HookEvent`].
    ///
    /// A Namespace or CRD is an ordinary object, because those are created before the first hook and never deleted.
    pub fn parse(object: &Value) -> Option<Self> {
        if object["kind"] == "Namespace" || object["kind"] == "CustomResourceDefinition" {
            return None;
        }
        ANNOTATIONS.iter().find_map(|[events, weight, policies]| {
            let events: BTreeSet<_> = items(object, events).flat_map(|name| HookEvent::parse(&name)).copied().collect();
            let policies = items(object, policies).filter_map(|name| match name.replace('-', "").as_str() {
                "beforehookcreation" => Some(HookDeletePolicy::BeforeCreation),
                "hooksucceeded" => Some(HookDeletePolicy::Succeeded),
                "hookfailed" => Some(HookDeletePolicy::Failed),
                _ => None,
            });
            let mut delete_policies: BTreeSet<_> = policies.collect();
            if delete_policies.is_empty() {
                delete_policies.insert(HookDeletePolicy::BeforeCreation);
            }
            (!events.is_empty()).then(|| Self {
                events,
                weight: items(object, weight).next().and_then(|text| text.parse().ok()).unwrap_or(0),
                delete_policies,
                waits_for_objects: !items(object, WAIT_ANNOTATION).any(|value| value == "false"),
            })
        })
    }
}

/// Returns true if the object is a hook without an install or upgrade event.
pub(super) fn is_excluded(object: &Value) -> bool {
    let keys = ANNOTATIONS.map(|[events, ..]| events);
    let is_known = |name: String| !HookEvent::parse(&name).is_empty() || ORDINARY_EVENTS.contains(&name.as_str());
    keys.iter().any(|key| object["metadata"]["annotations"].get(key).is_some())
        && !keys.iter().flat_map(|key| items(object, key)).any(is_known)
}

/// Returns the items of a comma-separated annotation, in lowercase.
fn items(object: &Value, key: &str) -> impl Iterator<Item = String> {
    let list = object["metadata"]["annotations"][key].as_str().unwrap_or_default();
    list.split(',').map(|item| item.trim().to_ascii_lowercase())
}
