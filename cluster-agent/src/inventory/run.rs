//! Following inventories: one task each, which looks at all of its objects whenever one has changed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::select_all;
use k8s_openapi::api::core::v1::Secret;
use kube::api::{DynamicObject, ListParams, PartialObjectMeta};
use kube::core::ApiResource;
use kube::runtime::WatchStreamExt as _;
use kube::runtime::watcher::{self, watcher};
use kube::{Api, Client, ResourceExt as _};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::{Credentials, Inventory, InventorySettings, Keeper, Listing, SecretData, all};
use crate::agent::{self, listen};
use crate::caretaker::PartFailure;
use crate::cluster::{self, Error, api, call};
use crate::logging::with_causes;
use crate::metrics::Metrics;
use crate::operations::{self, Probes, Vitals};

/// The time between two looks when nothing is heard: credentials change without a word.
const LOOK_EVERY: Duration = Duration::from_secs(30);
/// The pause before looking for a kind again that the hub doesn't have, or after a failure.
const RETRY: Duration = Duration::from_secs(10);
/// The wait for further news.
const SETTLE: Duration = Duration::from_millis(200);
/// The time after which the API server ends each watch, in seconds.
const WATCH_SECONDS: u32 = 240;

/// Follows the inventories until `stop` fires.
pub async fn run(settings: InventorySettings, stop: CancellationToken) -> Result<(), agent::Error> {
    let hub = cluster::client(settings.hub_kubeconfig.as_deref()).await?;
    let operations = listen(settings.operations).await?;
    let (vitals, metrics) = (Arc::<Vitals>::default(), Arc::<Metrics>::default());
    let mut parts: JoinSet<&'static str> = JoinSet::new();
    parts.spawn(operations::serve(operations, Arc::new(InventoryProbes(Arc::clone(&vitals))), metrics, stop.clone()));
    for inventory in all().into_iter().filter(|one| settings.from.iter().any(|name| name == one.name())) {
        tracing::info!(inventory = inventory.name(), "follows an inventory");
        let is_confined = inventory.is_namespaced() && !settings.namespaces.is_empty();
        let places = if is_confined { settings.namespaces.clone() } else { vec![String::new()] };
        let follower = Follower { inventory, hub: hub.clone(), places };
        parts.spawn(follower.run(Arc::clone(&vitals)));
    }
    let ended = tokio::select! {
        () = stop.cancelled() => return Ok(()),
        ended = parts.join_next() => ended,
    };
    // The server of figures ends by itself then.
    if stop.is_cancelled() {
        return Ok(());
    }
    Err(PartFailure(ended.and_then(Result::ok).unwrap_or("a part that panicked")).into())
}

struct InventoryProbes(Arc<Vitals>);

impl Probes for InventoryProbes {
    fn is_alive(&self) -> Result<(), &'static str> {
        if self.0.is_alive() { Ok(()) } else { Err("no inventory was looked at for a minute") }
    }

    fn is_ready(&self) -> Result<(), &'static str> {
        if self.0.is_connected() { Ok(()) } else { Err("the hub does not answer") }
    }
}

/// Follows one inventory.
struct Follower {
    inventory: Box<dyn Inventory>,
    hub: Client,
    /// The namespaces that are looked into; an empty name: everywhere.
    places: Vec<String>,
}

impl Follower {
    async fn run(self, vitals: Arc<Vitals>) -> &'static str {
        let name = self.inventory.name();
        let mut keeper = Keeper::new(&self.hub, name);
        let mut complaints = BTreeMap::new();
        loop {
            vitals.beat();
            let looked = self.look(&mut complaints).await;
            if looked.is_ok() {
                vitals.answered();
            }
            match looked {
                Ok(Some((resource, found))) => {
                    // What it can't write it has said, and tries again.
                    let pause = if keeper.keep(&found).await.is_ok() { LOOK_EVERY } else { RETRY };
                    let _ = tokio::time::timeout(pause, self.changed(&resource)).await;
                    tokio::time::sleep(SETTLE).await;
                }
                Ok(None) => {
                    tracing::debug!(inventory = name, "the hub doesn't have this kind");
                    tokio::time::sleep(RETRY).await;
                }
                Err(error) => {
                    tracing::warn!(inventory = name, error = with_causes(&error), "failed to look at an inventory");
                    tokio::time::sleep(RETRY).await;
                }
            }
        }
    }

    /// Lists the inventory's objects, and what they say. An object that can't be used is told once, and left out. Without
    /// an answer nothing is left out, or all members would be cordoned.
    async fn look(&self, complaints: &mut BTreeMap<String, String>) -> Result<Option<(ApiResource, Listing)>, Error> {
        for resource in self.inventory.resources() {
            let Some(objects) = self.list(&resource).await? else { continue };
            let mut found = Listing::default();
            for object in &objects {
                let secret = secret(&self.hub, self.inventory.credentials(object)).await?;
                let namespace = object.namespace().map_or_else(String::new, |namespace| format!("{namespace}/"));
                let place = format!("{} {namespace}{}", resource.kind, object.name_any());
                let cluster = self.inventory.cluster(object, secret.as_ref()).and_then(|cluster| {
                    match found.clusters.iter().find(|(_, known)| known.name == cluster.name) {
                        Some((other, known)) => Err(format!("{other} is member '{}' already", known.name)),
                        None => Ok(cluster),
                    }
                });
                match cluster {
                    Ok(cluster) => {
                        complaints.remove(&place);
                        found.clusters.insert(place, cluster);
                    }
                    Err(why) => {
                        if complaints.get(&place) != Some(&why) {
                            tracing::warn!(object = place, why, "a cluster of an inventory can't be used");
                            complaints.insert(place.clone(), why);
                        }
                        found.unusable.insert(place);
                    }
                }
            }
            return Ok(Some((resource, found)));
        }
        Ok(None)
    }

    /// The objects of all places; none where the hub doesn't have the kind.
    async fn list(&self, resource: &ApiResource) -> Result<Option<Vec<DynamicObject>>, Error> {
        let mut objects = Vec::new();
        let labels = self.inventory.selector();
        let parameters = labels.map_or_else(ListParams::default, |labels| ListParams::default().labels(labels));
        for place in &self.places {
            let api: Api<DynamicObject> = api(&self.hub, resource, place);
            match call("list an inventory", api.list(&parameters)).await {
                Err(error) if error.is_missing() => return Ok(None),
                list => objects.extend(list?.items),
            }
        }
        Ok(Some(objects))
    }

    /// Waits until an object of the inventory changes.
    async fn changed(&self, resource: &ApiResource) {
        let labels = self.inventory.selector();
        let config = labels.map_or_else(watcher::Config::default, |labels| watcher::Config::default().labels(labels));
        let watches = self.places.iter().map(|place| {
            let api: Api<PartialObjectMeta<DynamicObject>> = api(&self.hub, resource, place);
            watcher(api, config.clone().timeout(WATCH_SECONDS)).default_backoff().boxed()
        });
        let mut events = select_all(watches);
        while let Some(event) = events.next().await {
            if let Ok(watcher::Event::Apply(_) | watcher::Event::Delete(_)) = event {
                return;
            }
        }
    }
}

async fn secret(hub: &Client, place: Credentials) -> Result<Option<SecretData>, Error> {
    let what = "read the credentials of a cluster";
    let secrets = |namespace: &str| Api::<Secret>::namespaced(hub.clone(), namespace);
    let found = match place {
        Credentials::None => return Ok(None),
        Credentials::Secret(namespace, name) => call(what, secrets(&namespace).get_opt(&name)).await?,
        Credentials::Labelled(namespace, labels) => {
            let first = ListParams::default().labels(&labels).limit(1);
            call(what, secrets(&namespace).list(&first)).await?.items.into_iter().next()
        }
    };
    Ok(found.and_then(|secret| secret.data))
}
