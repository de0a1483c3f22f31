//! The local assignments, kept by a watch. They are the last known state: everything the agent does follows from them.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crds::{Intent, RolloutAssignment, RolloutAssignmentSpec};
use futures::StreamExt as _;
use kube::runtime::WatchStreamExt as _;
use kube::runtime::reflector::{self, ObjectRef, Store};
use kube::runtime::watcher::{self, Event, watcher};
use kube::{Api, Client, ResourceExt};
use tokio::sync::watch;

use super::queue::Queue;
use crate::assignment::{Target, WorkloadTarget};
use crate::hub::resync::Resync;
use crate::logging::with_causes;
use crate::metrics::Metrics;

/// The time after which the API server ends each watch, in seconds. A dead watch is noticed 5 s later.
const WATCH_SECONDS: u32 = 60;

/// The local assignments.
#[derive(Debug)]
pub struct Cache {
    store: Store<RolloutAssignment>,
    listed: AtomicBool,
    changes: watch::Sender<()>,
}

/// Writes what the watch says into the cache.
pub type Writer = reflector::store::Writer<RolloutAssignment>;

impl Cache {
    /// An empty cache, and what fills it.
    pub fn new() -> (Arc<Self>, Writer) {
        let (store, writer) = reflector::store();
        let cache = Self { store, listed: AtomicBool::new(false), changes: watch::Sender::new(()) };
        (Arc::new(cache), writer)
    }

    /// True if all assignments were listed once.
    pub fn is_listed(&self) -> bool {
        self.listed.load(Ordering::Relaxed)
    }

    /// All assignments.
    pub fn all(&self) -> Vec<Arc<RolloutAssignment>> {
        self.store.state()
    }

    /// Names of all assignments: those of their rollouts.
    pub fn names(&self) -> Vec<String> {
        self.all().iter().map(|assignment| assignment.name_any()).collect()
    }

    /// Waits until all assignments were listed once; for ever when nobody lists them any more.
    pub async fn listed(&self) {
        if self.store.wait_until_ready().await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// The assignment of a rollout.
    pub fn get(&self, rollout: &str) -> Option<Arc<RolloutAssignment>> {
        self.store.get(&ObjectRef::new(rollout))
    }

    /// The targets of all assignments.
    pub fn targets(&self) -> BTreeSet<Target> {
        self.all().iter().map(|assignment| Target::from(&assignment.spec)).collect()
    }

    /// Workloads that assignments are about.
    pub fn workloads(&self) -> BTreeSet<WorkloadTarget> {
        self.all().iter().filter_map(|assignment| assignment.spec.workload.as_ref()).map(WorkloadTarget::from).collect()
    }

    /// Rollouts whose assignment is about this workload.
    pub fn rollouts_of(&self, target: &WorkloadTarget) -> Vec<String> {
        let is_about =
            |one: &RolloutAssignment| one.spec.workload.as_ref().map(WorkloadTarget::from).as_ref() == Some(target);
        let assignments = self.store.state_filter(is_about);
        assignments.iter().map(|assignment| assignment.name_any()).collect()
    }

    /// True if the assignment of another rollout has this object.
    pub fn is_wanted_by_another(&self, rollout: &str, object: &crds::ObjectRef) -> bool {
        let others = self.store.state_filter(|one| one.spec.rollout.name != rollout && is_about(&one.spec, object));
        !others.is_empty()
    }

    /// Tells of each change.
    pub fn subscribe(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }
}

/// True if an assignment wants an object to be there: it sets it, or images of it.
fn is_about(spec: &RolloutAssignmentSpec, object: &crds::ObjectRef) -> bool {
    let workload = spec.workload.iter().map(|workload| crds::ObjectRef {
        api_version: "apps/v1".to_owned(),
        kind: workload.kind.to_string(),
        namespace: workload.namespace.clone(),
        name: workload.name.clone(),
    });
    let objects = spec.manifests.iter().flat_map(crds::AssignedManifests::references);
    spec.intent != Intent::Withdraw && workload.chain(objects).any(|wanted| wanted.is_same(object))
}

/// Follows the assignments for ever: wakes the queue for each one whose spec changes, and asks for the hub's list when
/// one is gone that was not withdrawn.
pub async fn follow(
    client: Client,
    cache: Arc<Cache>,
    writer: Writer,
    queue: Arc<Queue>,
    resync: Arc<Resync>,
    metrics: Arc<Metrics>,
) {
    let config = watcher::Config::default().timeout(WATCH_SECONDS);
    let api = Api::<RolloutAssignment>::all(client);
    let events = watcher(api, config).default_backoff().modify(forget_managers).reflect(writer);
    let mut events = pin!(events);
    let mut seen = SpecVersions::default();
    while let Some(event) = events.next().await {
        match event {
            Ok(event) => {
                let News { changed, gone, is_lost } = seen.note(&event);
                let dropped = changed.iter().filter(|name| !queue.wake(name)).count();
                metrics.wakes_dropped.inc_by(dropped as u64);
                for name in gone {
                    queue.forget(&name);
                }
                if is_lost {
                    tracing::warn!("an assignment was deleted that was not withdrawn, asking for the hub's list");
                    resync.ask();
                }
                if matches!(event, Event::InitDone) {
                    cache.listed.store(true, Ordering::Relaxed);
                }
                cache.changes.send_replace(());
            }
            Err(error) => tracing::warn!(error = with_causes(&error), "the watch of assignments broke, trying again"),
        }
    }
}

/// Drops the managed fields: they are half of an object, and nobody here reads them.
fn forget_managers(assignment: &mut RolloutAssignment) {
    assignment.managed_fields_mut().clear();
}

/// The news in an event, for the rest of the agent.
#[derive(Debug, Default, PartialEq, Eq)]
struct News {
    /// Assignments to be looked at.
    changed: Vec<String>,
    /// Assignments that are not there any more.
    gone: Vec<String>,
    /// True if one of the assignments that are gone was not withdrawn: somebody else deleted it.
    is_lost: bool,
}

/// The version of one assignment, as it was seen.
#[derive(Debug, PartialEq, Eq)]
struct Version {
    uid: Option<String>,
    generation: Option<i64>,
    intent: Intent,
}

impl Version {
    fn of(object: &RolloutAssignment) -> Self {
        let RolloutAssignment { metadata, spec, status: _ } = object;
        Self { uid: metadata.uid.clone(), generation: metadata.generation, intent: spec.intent }
    }
}

/// The version of each assignment's spec that was seen: the agent's own writes of statuses are no news. Pure.
#[derive(Debug, Default)]
struct SpecVersions {
    known: BTreeMap<String, Version>,
    /// The versions in a list that is not complete yet.
    listing: BTreeMap<String, Version>,
}

impl SpecVersions {
    fn note(&mut self, event: &Event<RolloutAssignment>) -> News {
        match event {
            Event::Apply(object) => {
                let (name, version) = (object.name_any(), Version::of(object));
                let is_new = self.known.get(&name) != Some(&version);
                self.known.insert(name.clone(), version);
                News { changed: is_new.then_some(name).into_iter().collect(), ..News::default() }
            }
            Event::Delete(object) => {
                self.known.remove(&object.name_any());
                // Withdrawn ones are deleted by the agent itself.
                let is_lost = object.spec.intent != Intent::Withdraw;
                News { gone: vec![object.name_any()], is_lost, ..News::default() }
            }
            Event::Init => {
                self.listing.clear();
                News::default()
            }
            // The cache has it only when the list is complete.
            Event::InitApply(object) => {
                self.listing.insert(object.name_any(), Version::of(object));
                News::default()
            }
            Event::InitDone => self.listed(),
        }
    }

    /// The news of a complete list. All assignments are looked at: who was woken before the list was complete was not
    /// found in the cache. Deletions may have been missed before it.
    fn listed(&mut self) -> News {
        let mut before = std::mem::replace(&mut self.known, std::mem::take(&mut self.listing));
        before.retain(|name, _| !self.known.contains_key(name));
        let is_lost = before.values().any(|version| version.intent != Intent::Withdraw);
        News { changed: self.known.keys().cloned().collect(), gone: before.into_keys().collect(), is_lost }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::assignment::fixtures::assignment;

    fn named(name: &str, intent: Intent) -> RolloutAssignment {
        let mut object = assignment(5);
        object.metadata.name = Some(name.to_owned());
        object.metadata.generation = Some(1);
        object.spec.intent = intent;
        object
    }

    fn list(seen: &mut SpecVersions, objects: &[&RolloutAssignment]) -> News {
        assert_eq!(seen.note(&Event::Init), News::default());
        for object in objects {
            assert_eq!(seen.note(&Event::InitApply((*object).clone())), News::default());
        }
        seen.note(&Event::InitDone)
    }

    fn changed(names: &[&str]) -> News {
        News { changed: names.iter().map(|name| (*name).to_owned()).collect(), ..News::default() }
    }

    fn gone(name: &str, is_lost: bool) -> News {
        News { gone: vec![name.to_owned()], is_lost, ..News::default() }
    }

    #[test]
    fn only_a_new_spec_wakes_the_agent() {
        let mut seen = SpecVersions::default();
        let mut object = named("a", Intent::Apply);
        assert_eq!(list(&mut seen, &[&object]), changed(&["a"]));
        object.metadata.resource_version = Some("2".to_owned());
        assert_eq!(seen.note(&Event::Apply(object.clone())), changed(&[]));
        object.metadata.generation = Some(2);
        assert_eq!(seen.note(&Event::Apply(object.clone())), changed(&["a"]));
        seen.note(&Event::Delete(object.clone()));
        assert_eq!(seen.note(&Event::Apply(object)), changed(&["a"]));
    }

    #[test]
    fn a_complete_list_wakes_all_and_before_it_nobody_is_woken() {
        let (mut seen, a, b) = (SpecVersions::default(), named("a", Intent::Apply), named("b", Intent::Observe));
        assert_eq!(list(&mut seen, &[&a, &b]), changed(&["a", "b"]));
        assert_eq!(list(&mut seen, &[&b, &a]), changed(&["a", "b"]));
    }

    #[test]
    fn only_a_deletion_that_is_no_withdrawal_is_a_loss() {
        let mut seen = SpecVersions::default();
        for (intent, is_lost) in
            [(Intent::Observe, true), (Intent::Apply, true), (Intent::Return, true), (Intent::Withdraw, false)]
        {
            let object = named("a", intent);
            seen.note(&Event::Apply(object.clone()));
            assert_eq!(seen.note(&Event::Delete(object)), gone("a", is_lost), "{intent:?}");
        }
    }

    #[test]
    fn a_deletion_that_the_watch_missed_is_found_by_the_next_list() {
        for (intent, is_lost) in [(Intent::Apply, true), (Intent::Withdraw, false)] {
            let mut seen = SpecVersions::default();
            list(&mut seen, &[&named("a", intent)]);
            assert_eq!(list(&mut seen, &[]), gone("a", is_lost), "{intent:?}");
            assert_eq!(list(&mut seen, &[]), News::default());
        }
    }
}
