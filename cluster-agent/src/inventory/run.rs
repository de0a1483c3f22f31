//! Runs one task per inventory, which relists all of its objects whenever one changes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crds::MemberCluster;
use futures::future::ready;
use futures::stream::{BoxStream, select_all};
use futures::{FutureExt as _, StreamExt as _};
use kube::api::{DynamicObject, PartialObjectMeta};
use kube::core::ApiResource;
use kube::runtime::WatchStreamExt as _;
use kube::runtime::watcher::{self, Event, watcher};
use kube::{Api, Client, ResourceExt as _};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::reader::{InventoryReader, PAGE_SIZE};
use super::{InventorySettings, InventorySyncer, Owner, all_inventories};
use crate::cluster::{self, api};
use crate::common::metrics::Metrics;
use crate::common::probes::{self, HealthTracker, Probes};
use crate::process::{self, TaskExited, listen};

/// The interval between resyncs when there are no changes. Credential Secrets are not watched.
const RESYNC_INTERVAL: Duration = Duration::from_secs(30);
/// The delay before retrying after an error, or when the hub does not serve the kind.
const RETRY_DELAY: Duration = Duration::from_secs(10);
/// The debounce delay for changes.
const DEBOUNCE: Duration = Duration::from_millis(200);
/// The interval at which a running sync reports to the liveness probe, which fails after a minute.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);
/// The server-side timeout of each watch, in seconds.
const WATCH_TIMEOUT_SECONDS: u32 = 240;

/// Syncs the inventories until `stop` is canceled.
pub async fn run(settings: InventorySettings, stop: CancellationToken) -> Result<(), process::Error> {
    let hub_kube_client = cluster::create_client(settings.hub_kubeconfig.as_deref()).await?;
    let operations = listen(settings.operations).await?;
    let health = Arc::<HealthTracker>::default();
    let metrics = Arc::<Metrics>::default();
    let mut tasks: JoinSet<&'static str> = JoinSet::new();
    tasks.spawn(probes::serve(operations, Arc::new(InventoryProbes(Arc::clone(&health))), metrics, stop.clone()));
    for inventory in all_inventories()
        .into_iter()
        .filter(|candidate| settings.inventories.iter().any(|name| name == candidate.name()))
    {
        tracing::info!(inventory = inventory.name(), "watching inventory");
        let is_restricted = inventory.is_namespaced() && !settings.namespaces.is_empty();
        let namespaces = if is_restricted { settings.namespaces.clone() } else { vec![String::new()] };
        let reader = InventoryReader { inventory, hub_kube_client: hub_kube_client.clone(), namespaces };
        tasks.spawn(run_inventory(reader, settings.hub_member.clone(), Arc::clone(&health)));
    }
    let exited = tokio::select! {
        () = stop.cancelled() => return Ok(()),
        exited = tasks.join_next() => exited,
    };
    // The operations server exits on its own when `stop` is canceled.
    if stop.is_cancelled() {
        return Ok(());
    }
    Err(TaskExited(exited.and_then(Result::ok).unwrap_or("panicked task")).into())
}

struct InventoryProbes(Arc<HealthTracker>);

impl Probes for InventoryProbes {
    fn is_alive(&self) -> Result<(), &'static str> {
        if self.0.is_alive() { Ok(()) } else { Err("no inventory was checked in the last minute") }
    }

    fn is_ready(&self) -> Result<(), &'static str> {
        if self.0.is_connected() { Ok(()) } else { Err("hub API server is unreachable") }
    }
}

/// Watches and syncs one inventory. Never returns.
async fn run_inventory(reader: InventoryReader, hub_member: String, health: Arc<HealthTracker>) -> &'static str {
    let name = reader.inventory.name();
    let mut syncer = InventorySyncer::new(&reader.hub_kube_client, name, Some(hub_member));
    let mut watched_resource = None;
    let mut changes = futures::stream::pending().boxed();
    loop {
        let Some((resource, listing)) = with_heartbeat(&health, reader.read()).await else {
            health.record_response();
            tracing::debug!(inventory = name, "hub does not serve the inventory's kind");
            tokio::time::sleep(RETRY_DELAY).await;
            continue;
        };
        let is_synced = with_heartbeat(&health, syncer.sync(&listing)).await;
        if is_synced || listing.unreadable.len() < reader.namespaces.len() {
            health.record_response();
        }
        if watched_resource.as_ref() != Some(&resource) {
            changes = watch_changes(&reader, &resource);
            watched_resource = Some(resource);
        }
        let delay = if is_synced && listing.unreadable.is_empty() { RESYNC_INTERVAL } else { RETRY_DELAY };
        let _ = tokio::time::timeout(delay, changes.next()).await;
        tokio::time::sleep(DEBOUNCE).await;
        while let Some(Some(())) = changes.next().now_or_never() {}
    }
}

/// Keeps the liveness probe passing during `work`. Every request has a timeout, but many slow objects add up, and a
/// restart would never reach the objects behind them.
async fn with_heartbeat<T>(health: &HealthTracker, work: impl Future<Output = T>) -> T {
    let mut work = std::pin::pin!(work);
    loop {
        health.record_tick();
        if let Ok(output) = tokio::time::timeout(HEARTBEAT_INTERVAL, &mut work).await {
            return output;
        }
    }
}

/// Returns a stream that yields when an object of the inventory changes, or when a member is created, deleted or handed
/// over. The sync reports errors, so the watches only retry.
fn watch_changes(reader: &InventoryReader, resource: &ApiResource) -> BoxStream<'static, ()> {
    let mut owners = BTreeMap::new();
    let members = watch_metadata(&reader.hub_kube_client, &ApiResource::erase::<MemberCluster>(&()), "", None);
    let handovers = members.filter_map(move |event| {
        let is_change = match event {
            Event::InitApply(member) | Event::Apply(member) => {
                let owner = Owner::of(&member);
                owners.insert(member.name_any(), owner.clone()) != Some(owner)
            }
            Event::Delete(member) => owners.remove(&member.name_any()).is_some(),
            Event::Init | Event::InitDone => false,
        };
        ready(is_change.then_some(()))
    });
    let objects = reader.namespaces.iter().map(|namespace| {
        let events = watch_metadata(&reader.hub_kube_client, resource, namespace, reader.inventory.selector());
        // The end of the initial list counts, because an object may have changed since the last sync.
        events.filter_map(|event| ready((!matches!(event, Event::Init | Event::InitApply(_))).then_some(()))).boxed()
    });
    select_all(objects.chain([handovers.boxed()])).boxed()
}

fn watch_metadata(
    hub_kube_client: &Client,
    resource: &ApiResource,
    namespace: &str,
    selector: Option<&str>,
) -> BoxStream<'static, Event<PartialObjectMeta<DynamicObject>>> {
    let api: Api<PartialObjectMeta<DynamicObject>> = api(hub_kube_client, resource, namespace);
    let config = watcher::Config { label_selector: selector.map(str::to_owned), ..watcher::Config::default() };
    let events = watcher(api, config.page_size(PAGE_SIZE).timeout(WATCH_TIMEOUT_SECONDS)).default_backoff();
    events.filter_map(|event| ready(event.ok())).boxed()
}
