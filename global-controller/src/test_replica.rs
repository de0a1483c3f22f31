//! A test's replica: a world over a real store in which it leads, and a picture of the hub that the test sets.

use std::ops::Deref;
use std::sync::Arc;

use axum::{Extension, Router};
use crds::ClusterScopeRollout;
use federated_store::backup::Backup;
use federated_store::{Op, TermFence, TxnOutcome, restore};
use mutual_tls::{Peer, Role};
use serde::Serialize;
use serde_json::Value;
use tempfile::TempDir;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::budgets::Budgets;
use crate::config::Settings;
use crate::http::test_calls::Call;
use crate::hub::HubCache;
use crate::records::put;
use crate::remote::Secrets;
use crate::store::fixtures::leading;
use crate::test_objects::{EPOCH, MEMBERS};
use crate::world::World;
use crate::{event_queue, http, keys, mirror, reload};

/// The fence of a leader that was deposed and doesn't know it yet.
pub(crate) const DEPOSED: TermFence = TermFence(0);

/// A replica that leads, and runs no task but its mirror. It has all parts of its world.
pub(crate) struct Replica {
    pub world: Arc<World>,
    pub fence: TermFence,
    /// The budgets that all its routes for agents share.
    pub budgets: Arc<Budgets>,
    /// The token for tasks that a test starts; it fires when the replica is closed.
    pub stop: CancellationToken,
    /// The Events that wait for the hub.
    queued: std::sync::Mutex<mpsc::Receiver<event_queue::QueuedEvent>>,
    mirror: JoinSet<()>,
    folder: TempDir,
}

impl Deref for Replica {
    type Target = World;

    fn deref(&self) -> &World {
        &self.world
    }
}

impl Replica {
    /// A replica that reads neither its empty store nor the hub.
    pub async fn unread() -> Self {
        Self::in_folder(tempfile::tempdir().unwrap()).await
    }

    /// A mirrored replica whose store is restored from a backup.
    pub async fn restored(path: &std::path::Path) -> Self {
        let (folder, backup) = (tempfile::tempdir().unwrap(), Backup::read(path).unwrap());
        let request = restore::Request {
            cluster: "test".to_owned(),
            renamed_from: Some(backup.summary().cluster.clone()),
            id: "c".to_owned(),
            number: 1,
            data_dir: folder.path().join("data"),
            epoch: 1,
        };
        restore::prepare(&backup, &request).unwrap();
        Self::in_folder(folder).await.with_mirror().await
    }

    async fn in_folder(folder: TempDir) -> Self {
        let _ = rustls::crypto::ring::default_provider().install_default();
        let store = leading(folder.path()).await;
        let fence = store.leadership().borrow().fence.unwrap();
        let names = ("c".to_owned(), "hub".to_owned());
        let (events, queued) = event_queue::queue();
        let world = Arc::new(World::new(names, store, Settings::default(), Secrets::none(), events));
        Self {
            world,
            fence,
            budgets: Arc::default(),
            stop: CancellationToken::new(),
            queued: queued.into(),
            mirror: JoinSet::new(),
            folder,
        }
    }

    /// A replica whose mirror follows its empty store, and that has not read the hub.
    pub async fn mirrored() -> Self {
        Self::unread().await.with_mirror().await
    }

    async fn with_mirror(mut self) -> Self {
        self.mirror.spawn(mirror::follow(Arc::clone(&self.world.pictures), self.world.store.clone()));
        self.catch_up().await;
        self
    }

    /// A mirrored replica whose hub has the [`MEMBERS`] and no rollout.
    pub async fn open() -> Self {
        let replica = Self::mirrored().await;
        replica.list(Vec::new());
        replica
    }

    /// An open replica whose store has the [`EPOCH`] and these records.
    pub async fn with(mut records: Vec<Op>) -> Self {
        let replica = Self::open().await;
        records.push(put(keys::EPOCH.to_owned(), &EPOCH).unwrap());
        replica.write(records).await;
        replica
    }

    pub fn set_settings(&self, settings: Settings) {
        reload::set_settings(&self.pictures, &self.sources, settings);
    }

    /// The agents' routes, as this certificate opens them.
    pub fn routes(&self, role: Role, name: &str) -> Router {
        let routes = http::agents::router(Arc::clone(&self.world), Arc::clone(&self.budgets), reqwest::Client::new());
        routes.layer(Extension(Peer::new(role, name)))
    }

    /// Waits until the mirror shows all that was committed.
    pub async fn catch_up(&self) {
        mirror::catch_up(&self.pictures, &self.store).await;
    }

    /// Leaves the mirror as it is from now on, as that of a replica that lags.
    pub async fn freeze_mirror(&mut self) {
        self.mirror.shutdown().await;
    }

    /// Writes to the store, and waits until the mirror shows it.
    pub async fn write(&self, then: Vec<Op>) {
        let TxnOutcome::Committed { revision } = self.store.txn(None, Vec::new(), then).await.unwrap() else { return };
        self.pictures.await_mirror(revision).await;
    }

    /// Lists the hub afresh: it has the members and just these rollouts.
    pub fn list(&self, rollouts: Vec<ClusterScopeRollout>) {
        self.pictures.change_hub(|hub| {
            *hub = HubCache::default();
            hub.fill(rollouts, &MEMBERS.map(str::to_owned))
        });
    }

    /// Writes a record, and waits until the mirror shows it.
    pub async fn put(&self, key: impl Into<String>, value: &impl Serialize) {
        self.write(vec![put(key.into(), value).unwrap()]).await;
    }

    /// The keys of the store below a prefix.
    pub async fn keys(&self, prefix: &str) -> Vec<String> {
        let page = self.store.range(prefix, None, 1_000).await.unwrap();
        page.items.into_iter().map(|item| item.key).collect()
    }

    /// The revision of the store, which rises with each write.
    pub async fn revision(&self) -> u64 {
        self.store.range("", None, 1).await.unwrap().revision
    }

    /// Writes to the store without waiting for the mirror.
    pub async fn write_elsewhere(&self, operation: Op) {
        self.store.txn(None, Vec::new(), vec![operation]).await.unwrap();
    }

    /// Puts a rollout on the hub.
    pub fn show(&self, rollout: Value) {
        self.pictures.change_hub(|hub| hub.fill(vec![serde_json::from_value(rollout).unwrap()], &[]));
    }

    /// Takes the Events that wait for the hub, each as its place and its reason.
    pub fn take_events(&self) -> Vec<((u64, usize), String)> {
        let mut queued = self.queued.lock().unwrap();
        std::iter::from_fn(|| queued.try_recv().ok()).map(|notice| (notice.place, notice.event.reason)).collect()
    }

    /// Writes a file, and answers its path.
    pub fn file(&self, name: &str, text: &str) -> std::path::PathBuf {
        let path = self.folder.path().join(name);
        std::fs::write(&path, text).unwrap();
        path
    }

    /// Posts with the certificate of a member, and answers the status.
    pub async fn hear(&self, member: &str, path: &str, body: &Value) -> u16 {
        Call::post(path, body).to(&self.routes(Role::Member, member)).await.status
    }

    /// The value that the store has under a key.
    pub async fn stored(&self, key: &str) -> Option<Value> {
        let found = self.store.get(key).await.unwrap()?;
        Some(serde_json::from_slice(&found.value).unwrap())
    }

    /// The keys of the store, each with the revision at which it was last written.
    pub async fn written(&self) -> Vec<(String, u64)> {
        let page = self.store.range("", None, 1_000).await.unwrap();
        page.items.into_iter().map(|item| (item.key, item.revision)).collect()
    }

    /// Closes the store: each read and write fails from now on.
    pub async fn close(&self) {
        self.stop.cancel();
        self.store.clone().close().await;
    }
}
