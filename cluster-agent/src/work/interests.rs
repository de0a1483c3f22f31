//! The places where the objects of rollouts are, so that what happens to these objects wakes their assignments at once.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crds::ROLLOUT_LABEL;
use futures::StreamExt as _;
use kube::api::{DynamicObject, PartialObjectMeta};
use kube::core::ApiResource;
use kube::runtime::WatchStreamExt as _;
use kube::runtime::watcher::{self, Event, watcher};
use kube::{Api, Client, ResourceExt as _};
use tokio::sync::Notify;
use tokio_util::task::AbortOnDropHandle;
use tracing::Instrument as _;

use super::queue::Queue;
use super::watches::WATCH_SECONDS;
use crate::cluster::{api, resource};
use crate::lock::lock;
use crate::logging::with_causes;

/// The wait for further objects: those of a rollout become known one look after another.
const SETTLE: Duration = Duration::from_millis(20);

/// Objects of one kind in one namespace.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    group: String,
    version: String,
    kind: String,
    plural: String,
    /// The namespace; empty for objects that are in none.
    namespace: String,
}

impl Place {
    /// The place of a resource's objects in this namespace.
    pub fn of(resource: &ApiResource, namespace: &str) -> Self {
        let ApiResource { group, version, api_version: _, kind, plural } = resource.clone();
        Self { group, version, kind, plural, namespace: namespace.to_owned() }
    }

    fn api(&self, client: &Client) -> Api<PartialObjectMeta<DynamicObject>> {
        let Self { group, version, kind, plural, namespace } = self;
        api(client, &resource(group, version, kind, plural), namespace)
    }
}

/// The places of each rollout; at most as many rollouts as there are assignments.
#[derive(Debug, Default)]
pub struct Interests {
    places: Mutex<BTreeMap<String, BTreeSet<Place>>>,
    changed: Notify,
}

impl Interests {
    /// Notes the places where the objects of a rollout are.
    pub fn set(&self, rollout: &str, places: &BTreeSet<Place>) {
        let before = lock(&self.places).insert(rollout.to_owned(), places.clone());
        if before.as_ref() != Some(places) {
            self.changed.notify_one();
        }
    }

    /// Forgets the places of a rollout whose assignment is gone.
    pub fn forget(&self, rollout: &str) {
        if lock(&self.places).remove(rollout).is_some() {
            self.changed.notify_one();
        }
    }

    /// All places.
    fn all(&self) -> BTreeSet<Place> {
        lock(&self.places).values().flatten().cloned().collect()
    }
}

/// Keeps one watch for each place, for ever; they end when this future is dropped.
pub async fn run(client: Client, interests: Arc<Interests>, queue: Arc<Queue>) {
    let mut running: BTreeMap<Place, AbortOnDropHandle<()>> = BTreeMap::new();
    loop {
        let needed = interests.all();
        running.retain(|place, watch| needed.contains(place) && !watch.is_finished());
        for place in needed {
            running.entry(place.clone()).or_insert_with(|| {
                let watch = follow(place.api(&client), place, Arc::clone(&queue));
                AbortOnDropHandle::new(tokio::spawn(watch.in_current_span()))
            });
        }
        interests.changed.notified().await;
        tokio::time::sleep(SETTLE).await;
    }
}

/// Follows the objects of one place. Only metadata is asked for, and only of objects that carry the label.
async fn follow(api: Api<PartialObjectMeta<DynamicObject>>, place: Place, queue: Arc<Queue>) {
    let config = watcher::Config::default().labels(ROLLOUT_LABEL).timeout(WATCH_SECONDS);
    let mut events = pin!(watcher(api, config).default_backoff());
    while let Some(event) = events.next().await {
        match event {
            Ok(Event::Apply(object) | Event::InitApply(object) | Event::Delete(object)) => {
                if let Some(rollout) = object.labels().get(ROLLOUT_LABEL) {
                    queue.wake_soon(rollout);
                }
            }
            Ok(Event::Init | Event::InitDone) => {}
            Err(error) => tracing::warn!(?place, error = with_causes(&error), "the watch of objects broke"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn place(plural: &str) -> Place {
        Place::of(&resource("apps", "v1", "Any", plural), "shop")
    }

    #[test]
    fn rollouts_share_a_watch_and_it_ends_with_the_last_of_them() {
        let interests = Interests::default();
        interests.set("a", &[place("deployments"), place("statefulsets")].into());
        interests.set("b", &[place("deployments")].into());
        assert_eq!(interests.all(), [place("deployments"), place("statefulsets")].into());
        interests.forget("a");
        assert_eq!(interests.all(), [place("deployments")].into());
        interests.forget("b");
        assert!(interests.all().is_empty());
    }
}
