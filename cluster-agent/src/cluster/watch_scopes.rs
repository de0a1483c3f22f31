//! Tracks the kinds and namespaces that must be watched because they contain a rollout's objects.

use std::collections::{BTreeMap, BTreeSet};

use kube::api::{DynamicObject, PartialObjectMeta};
use kube::core::ApiResource;
use kube::{Api, Client};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::cluster::{api, resource};

/// The maximum number of scopes of all rollouts together. It allows four for each of the 2,000 targets that a member can
/// have. The periodic resync covers any others.
const MAX_SCOPES: usize = 8_000;
/// The maximum number of scopes of one rollout. Each watch has its own connection and buffers.
const MAX_ROLLOUT_SCOPES: usize = 100;

/// The scope of one watch: one kind in one namespace.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct WatchScope {
    group: String,
    version: String,
    kind: String,
    plural: String,
    /// The namespace, which is empty for cluster-scoped kinds.
    namespace: String,
}

impl WatchScope {
    /// Creates the scope of a resource in a namespace.
    pub fn new(resource: &ApiResource, namespace: &str) -> Self {
        let ApiResource { group, version, api_version: _, kind, plural } = resource.clone();
        Self { group, version, kind, plural, namespace: namespace.to_owned() }
    }

    /// Returns the metadata-only API for this scope.
    pub fn api(&self, client: &Client) -> Api<PartialObjectMeta<DynamicObject>> {
        let Self { group, version, kind, plural, namespace } = self;
        api(client, &resource(group, version, kind, plural), namespace)
    }
}

/// The watch scopes that each rollout needs. There is at most one entry per assignment.
#[derive(Debug, Default)]
pub struct WatchRegistry {
    scopes: Mutex<BTreeMap<String, BTreeSet<WatchScope>>>,
    changed: Notify,
}

impl WatchRegistry {
    /// Sets the watch scopes of a rollout.
    pub fn set(&self, rollout: &str, scopes: &BTreeSet<WatchScope>) {
        let mut all = self.scopes.lock();
        let before = all.remove(rollout);
        let capacity = MAX_SCOPES.saturating_sub(all.values().map(BTreeSet::len).sum());
        // Workloads come first, because their health changes most often.
        let mut ranked: Vec<&WatchScope> = scopes.iter().collect();
        ranked.sort_by_key(|scope| !["apps", "batch"].contains(&scope.group.as_str()));
        ranked.truncate(capacity.min(MAX_ROLLOUT_SCOPES));
        let scopes = all.entry(rollout.to_owned()).or_insert(ranked.into_iter().cloned().collect());
        if before.as_ref() != Some(scopes) {
            self.changed.notify_one();
        }
    }

    /// Removes the watch scopes of a rollout whose assignment was deleted.
    pub fn forget(&self, rollout: &str) {
        if self.scopes.lock().remove(rollout).is_some() {
            self.changed.notify_one();
        }
    }

    /// Waits until the scopes have changed since the last call.
    pub async fn changed(&self) {
        self.changed.notified().await;
    }

    /// Returns the scopes of all rollouts.
    pub fn all(&self) -> BTreeSet<WatchScope> {
        self.scopes.lock().values().flatten().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scope(plural: &str) -> WatchScope {
        WatchScope::new(&resource("apps", "v1", "Any", plural), "shop")
    }

    #[test]
    fn shared_watch_ends_with_last_rollout() {
        let registry = WatchRegistry::default();
        registry.set("a", &[scope("deployments"), scope("statefulsets")].into());
        registry.set("b", &[scope("deployments")].into());
        assert_eq!(registry.all(), [scope("deployments"), scope("statefulsets")].into());
        registry.forget("a");
        assert_eq!(registry.all(), [scope("deployments")].into());
        registry.forget("b");
        assert!(registry.all().is_empty());
    }
}
