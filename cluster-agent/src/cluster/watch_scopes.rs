//! Tracks what each reconcile has read, so that watches can replace polling (rule 22).
//!
//! A reconcile runs in [`WatchRegistry::track`], and each read of an object or a pod calls [`record_read`]. Code whose
//! result depends on anything else, or on the time, calls [`mark_unwatched`] or [`recheck_at`].

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;
use std::time::Instant;

use kube::api::{DynamicObject, PartialObjectMeta};
use kube::core::ApiResource;
use kube::{Api, Client};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::cluster::{api, resource};

/// The maximum number of scopes of all rollouts together. It allows four for each of the 2,000 targets that a member can
/// have. A rollout that exceeds any of these limits is polled.
const MAX_SCOPES: usize = 8_000;
/// The maximum number of scopes of one rollout. Each watch has its own connection and buffers.
const MAX_ROLLOUT_SCOPES: usize = 100;
/// How many of those only workloads can use, because their health changes most often.
const WORKLOAD_SCOPES: usize = 20;
/// The maximum number of reads in one scope. Each takes about 100 bytes.
pub const MAX_SCOPE_OBJECTS: usize = 5_000;
/// The same for all scopes together.
const MAX_READS: usize = 50_000;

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

    /// Returns true for the kinds of `apps` and `batch`.
    pub fn has_workloads(&self) -> bool {
        ["apps", "batch"].contains(&self.group.as_str())
    }
}

/// The hash of an object's name, and the rollout that has read it. Hashes bound what an API server can make us keep.
type ReadKey = (u64, Arc<str>);

/// One rollout's latest read of one object.
#[derive(Debug)]
struct Read {
    /// The hash of the `resourceVersion`, or `None` if the object did not exist.
    version: Option<u64>,
    /// False while the watch that was opened since has not shown the object.
    is_confirmed: bool,
    /// The hash of the `resourceVersion` that the open watch has last shown.
    shown: Option<u64>,
}

#[derive(Debug, Default)]
struct ScopeState {
    reads: BTreeMap<ReadKey, Read>,
    is_broken: bool,
}

/// The objects that each rollout depends on. It keeps nothing about other objects.
#[derive(Debug, Default)]
pub struct WatchRegistry {
    scopes: Mutex<BTreeMap<WatchScope, ScopeState>>,
    /// The scopes that show the health of a recent update.
    urgent: Mutex<BTreeSet<WatchScope>>,
    added: Notify,
}

impl WatchRegistry {
    /// Runs one reconcile pass, whose reads replace those of the rollout's previous pass.
    pub async fn track<F: Future>(self: &Arc<Self>, rollout: &str, work: F) -> F::Output {
        let pass = Pass {
            registry: Arc::clone(self),
            rollout: rollout.into(),
            names: BTreeMap::new(),
            coverage: Coverage::Watched(None),
        };
        let work = async { (work.await, PASS.with(|pass| std::mem::take(&mut pass.borrow_mut().names))) };
        let (output, names) = PASS.scope(RefCell::new(pass), work).await;
        // A pass that failed before its first read must not stop the watches.
        if !names.is_empty() {
            self.retain(rollout, &names);
        }
        output
    }

    /// Removes the reads of a rollout whose assignment was deleted.
    pub fn forget(&self, rollout: &str) {
        self.retain(rollout, &BTreeMap::new());
    }

    fn retain(&self, rollout: &str, names: &BTreeMap<WatchScope, BTreeSet<u64>>) {
        for (scope, state) in &mut *self.scopes.lock() {
            let names = names.get(scope);
            state.reads.retain(|(name, reader), _| **reader != *rollout || names.is_some_and(|all| all.contains(name)));
        }
    }

    /// Stores a read. Returns false if there is no room for it.
    fn insert(&self, scope: &WatchScope, key: ReadKey, version: Option<u64>) -> bool {
        let mut scopes = self.scopes.lock();
        let read = Read { version, is_confirmed: true, shown: None };
        if let Some(known) = scopes.get_mut(scope).and_then(|state| state.reads.get_mut(&key)) {
            *known = Read { shown: known.shown, ..read };
            return true;
        }
        let total: usize = scopes.values().map(|state| state.reads.len()).sum();
        let has_room = match scopes.get(scope) {
            Some(state) => state.reads.len() < MAX_SCOPE_OBJECTS,
            None => scopes.len() < MAX_SCOPES,
        };
        if !has_room || total >= MAX_READS {
            return false;
        }
        if !scopes.contains_key(scope) {
            self.added.notify_one();
        }
        scopes.entry(scope.clone()).or_default().reads.insert(key, read);
        true
    }

    /// Waits until a scope has been added since the last call.
    pub async fn added(&self) {
        self.added.notified().await;
    }

    /// Returns all scopes.
    pub fn all(&self) -> BTreeSet<WatchScope> {
        self.scopes.lock().keys().cloned().collect()
    }

    /// Makes the scopes with the workloads and pods of these rollouts the urgent ones.
    pub fn set_urgent(&self, rollouts: &BTreeSet<String>) {
        let scopes = self.scopes.lock();
        let urgent = scopes.iter().filter(|(scope, state)| {
            (scope.has_workloads() || scope.kind == "Pod")
                && state.reads.keys().any(|(_, rollout)| rollouts.contains(&**rollout))
        });
        *self.urgent.lock() = urgent.map(|(scope, _)| scope.clone()).collect();
    }

    /// Returns the number of urgent scopes, if this is one of them.
    pub fn count_urgent(&self, scope: &WatchScope) -> Option<usize> {
        let urgent = self.urgent.lock();
        urgent.contains(scope).then(|| urgent.len())
    }

    /// Returns the number of scopes.
    pub fn count(&self) -> usize {
        self.scopes.lock().len()
    }

    /// Removes the scopes that no rollout reads.
    pub fn prune(&self) {
        self.scopes.lock().retain(|_, state| !state.reads.is_empty());
    }

    /// Records that a new watch is about to show every object of the scope.
    pub fn reopen(&self, scope: &WatchScope) {
        let mut scopes = self.scopes.lock();
        for read in scopes.get_mut(scope).into_iter().flat_map(|state| state.reads.values_mut()) {
            read.is_confirmed = read.version.is_none();
            read.shown = None;
        }
    }

    /// Records a watch event, whose `version` is `None` for a deletion. Returns the rollouts that read another version.
    pub fn observe(&self, scope: &WatchScope, name: &str, version: Option<&str>) -> Vec<Arc<str>> {
        let mut scopes = self.scopes.lock();
        let Some(state) = scopes.get_mut(scope) else { return Vec::new() };
        let name = hash(name);
        let mut outdated = Vec::new();
        for ((_, rollout), read) in state.reads.range_mut((name, Arc::from(""))..).take_while(|(key, _)| key.0 == name)
        {
            read.is_confirmed = true;
            read.shown = version.map(hash);
            if read.version != read.shown {
                outdated.push(Arc::clone(rollout));
            }
        }
        outdated
    }

    /// Returns the rollouts with an object that the watch has not shown. It is gone, or the watch is silent.
    pub fn unconfirmed(&self, scope: &WatchScope) -> BTreeSet<Arc<str>> {
        let scopes = self.scopes.lock();
        let reads = scopes.get(scope).into_iter().flat_map(|state| &state.reads);
        reads.filter(|(_, read)| !read.is_confirmed).map(|((_, rollout), _)| Arc::clone(rollout)).collect()
    }

    /// Records that a scope has no watch. Returns the rollouts that relied on it until now.
    pub fn mark_broken(&self, scope: &WatchScope) -> BTreeSet<Arc<str>> {
        let mut scopes = self.scopes.lock();
        let Some(state) = scopes.get_mut(scope).filter(|state| !state.is_broken) else { return BTreeSet::new() };
        state.is_broken = true;
        state.reads.keys().map(|(_, rollout)| Arc::clone(rollout)).collect()
    }

    /// Records that the watch of a scope works.
    pub fn mark_working(&self, scope: &WatchScope) {
        if let Some(state) = self.scopes.lock().get_mut(scope) {
            state.is_broken = false;
        }
    }
}

/// Whether a watch reports every change that could alter the result of a pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Coverage {
    /// It does, until the given time if there is one.
    Watched(Option<Instant>),
    /// The assignment must be polled.
    Unwatched,
}

/// The reads of the current reconcile pass.
struct Pass {
    registry: Arc<WatchRegistry>,
    rollout: Arc<str>,
    names: BTreeMap<WatchScope, BTreeSet<u64>>,
    coverage: Coverage,
}

tokio::task_local! {
    static PASS: RefCell<Pass>;
}

fn with_pass<T>(action: impl FnOnce(&mut Pass) -> T) -> Option<T> {
    PASS.try_with(|pass| action(&mut pass.borrow_mut())).ok()
}

/// Records that the current pass, if any, depends on an object. `version` is `None` if the object does not exist.
pub fn record_read(resource: &ApiResource, namespace: &str, name: &str, version: Option<&str>) {
    with_pass(|pass| {
        let scope = WatchScope::new(resource, namespace);
        let name = hash(name);
        let limit = MAX_ROLLOUT_SCOPES - if scope.has_workloads() { 0 } else { WORKLOAD_SCOPES };
        let is_allowed = match pass.names.get(&scope) {
            // The result may be based on the first read.
            Some(names) if names.contains(&name) => return,
            Some(_) => true,
            // The status of a GitOps object can name any namespace.
            None => pass.names.len() < limit && (namespace.is_empty() || crds::is_dns_label(namespace)),
        };
        if is_allowed && pass.registry.insert(&scope, (name, Arc::clone(&pass.rollout)), version.map(hash)) {
            pass.names.entry(scope).or_default().insert(name);
        } else {
            pass.coverage = Coverage::Unwatched;
        }
    });
}

/// Returns true if the current pass's rollout has read the object before, and a working watch has last shown this version.
pub fn is_last_shown(resource: &ApiResource, namespace: &str, name: &str, version: &str) -> bool {
    let shown = with_pass(|pass| {
        let scopes = pass.registry.scopes.lock();
        let state = scopes.get(&WatchScope::new(resource, namespace)).filter(|state| !state.is_broken)?;
        state.reads.get(&(hash(name), Arc::clone(&pass.rollout)))?.shown
    });
    shown.flatten() == Some(hash(version))
}

/// Records that the result of the current pass can change without a watch event.
pub fn mark_unwatched() {
    with_pass(|pass| pass.coverage = Coverage::Unwatched);
}

/// Records that the current pass has postponed a read until `due`.
pub fn recheck_at(due: Instant) {
    with_pass(|pass| {
        if let Coverage::Watched(until) = &mut pass.coverage {
            *until = Some(until.map_or(due, |until| until.min(due)));
        }
    });
}

/// Returns the coverage of the current pass.
pub fn coverage() -> Coverage {
    let coverage = with_pass(|pass| {
        let scopes = pass.registry.scopes.lock();
        let is_working = |scope| scopes.get(scope).is_some_and(|state: &ScopeState| !state.is_broken);
        if pass.names.keys().all(is_working) { pass.coverage } else { Coverage::Unwatched }
    });
    coverage.unwrap_or(Coverage::Unwatched)
}

fn hash(text: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    text.hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn deployments() -> ApiResource {
        resource("apps", "v1", "Deployment", "deployments")
    }

    fn scope() -> WatchScope {
        WatchScope::new(&deployments(), "shop")
    }

    async fn read(registry: &Arc<WatchRegistry>, rollout: &str, objects: &[(&str, Option<&str>)]) -> Coverage {
        let pass = async {
            for (name, version) in objects {
                record_read(&deployments(), "shop", name, *version);
            }
            coverage()
        };
        registry.track(rollout, pass).await
    }

    #[tokio::test]
    async fn shared_watch_ends_with_last_rollout() {
        let registry = Arc::default();
        read(&registry, "a", &[("web", Some("1"))]).await;
        read(&registry, "b", &[("db", Some("1"))]).await;
        for (rollout, remaining) in [("a", 1), ("b", 0)] {
            registry.forget(rollout);
            registry.prune();
            assert_eq!(registry.all().len(), remaining);
        }
    }

    #[tokio::test]
    async fn rule_22_event_concerns_the_rollouts_that_read_another_version() {
        let registry = Arc::default();
        read(&registry, "a", &[("old", Some("1"))]).await;
        read(&registry, "a", &[("web", Some("1")), ("web", Some("2")), ("absent", None)]).await;
        read(&registry, "b", &[("web", Some("2"))]).await;
        let concerned = |name, version| registry.observe(&scope(), name, version).join(" ");
        assert_eq!(concerned("web", Some("2")), "a");
        assert_eq!(concerned("web", None), "a b");
        assert_eq!(concerned("absent", Some("3")), "a");
        assert_eq!(concerned("absent", None), "");
        assert_eq!(concerned("old", Some("3")), "");
        assert_eq!(concerned("unrelated", Some("3")), "");
        assert_eq!(registry.scopes.lock()[&scope()].reads.len(), 3);
    }

    #[tokio::test]
    async fn rule_22_rollout_without_a_working_watch_is_polled() {
        let registry = Arc::default();
        let web = [("web", Some("1"))];
        assert_eq!(read(&registry, "a", &web).await, Coverage::Watched(None));
        assert_eq!((registry.mark_broken(&scope()).len(), registry.mark_broken(&scope()).len()), (1, 0));
        assert_eq!(read(&registry, "a", &web).await, Coverage::Unwatched);
        registry.mark_working(&scope());
        assert_eq!(read(&registry, "a", &web).await, Coverage::Watched(None));

        let many_namespaces = async {
            for index in 0..=MAX_ROLLOUT_SCOPES {
                record_read(&deployments(), &format!("team-{index}"), "web", None);
            }
            recheck_at(Instant::now());
            coverage()
        };
        assert_eq!(registry.track("a", many_namespaces).await, Coverage::Unwatched);
    }

    #[tokio::test]
    async fn rule_22_only_the_latest_event_of_the_open_watch_vouches_for_a_version() {
        let registry = Arc::<WatchRegistry>::default();
        let scope = WatchScope::new(&deployments(), "shop");
        let vouches = async || registry.track("a", async { is_last_shown(&deployments(), "shop", "web", "1") }).await;
        registry.track("a", async { record_read(&deployments(), "shop", "web", Some("1")) }).await;
        assert!(!vouches().await);
        for (version, expected) in [(Some("2"), false), (None, false), (Some("1"), true)] {
            registry.observe(&scope, "web", version);
            assert_eq!(vouches().await, expected, "{version:?}");
        }
        registry.reopen(&scope);
        assert!(!vouches().await);
        registry.observe(&scope, "web", Some("1"));
        registry.mark_broken(&scope);
        assert!(!vouches().await);
    }
}
