//! Three replicas over real sockets, each of which can be closed, aborted and started again on its port and folder.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use federated_store::{Bootstrap, Config, ReplicaConfig, Store, Tuning, restore};
use tokio::net::{TcpListener, TcpSocket};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::secure::{Authority, Role};
use super::tool::Tool;
use super::{eventually, single};

pub struct Running {
    pub store: Store,
    shutdown: CancellationToken,
    serving: JoinHandle<()>,
}

pub struct Cluster {
    pub authority: Authority,
    pub replicas: Vec<ReplicaConfig>,
    pub running: Vec<Option<Running>>,
    pub tuning: Tuning,
    /// Replicas with which the store is formed; those after them join.
    formed: usize,
    /// The number of replicas that a pod is told of when it starts; none if the replicas are no pods.
    pods: Option<usize>,
    folder: PathBuf,
    /// Sockets that are bound to the ports of the replicas, and never listen.
    reserved: Vec<TcpSocket>,
    temporary: Option<tempfile::TempDir>,
}

impl Cluster {
    pub async fn new(tuning: Tuning) -> Self {
        let mut cluster = Self::unstarted(tuning);
        cluster.start_all().await;
        cluster
    }

    /// A store of one replica, which may grow.
    pub async fn one(tuning: Tuning) -> Self {
        let mut cluster = Self::unstarted(tuning);
        cluster.formed = 1;
        cluster.replicas.truncate(1);
        cluster.running.truncate(1);
        cluster.start(0).await;
        cluster
    }

    pub fn unstarted(tuning: Tuning) -> Self {
        let temporary = tempfile::tempdir().unwrap();
        let mut cluster = Self::in_folder(temporary.path(), tuning);
        cluster.temporary = Some(temporary);
        cluster
    }

    /// Replicas whose folders outlive this process.
    pub fn in_folder(folder: &Path, tuning: Tuning) -> Self {
        let mut cluster = Self {
            authority: Authority::new(),
            replicas: Vec::new(),
            running: Vec::new(),
            tuning,
            formed: 3,
            pods: None,
            folder: folder.to_owned(),
            reserved: Vec::new(),
            temporary: None,
        };
        while cluster.add_place() < 2 {}
        cluster
    }

    pub fn folder(&self, place: usize) -> PathBuf {
        self.folder.join(format!("replica-{place}"))
    }

    pub fn config(&self, place: usize, folder: &Path) -> Config {
        let id = self.replicas[place].id.clone();
        let client = Some(self.authority.client(Role::Replica, &id));
        let (replicas, bootstrap) = match self.pods {
            Some(count) => (self.replicas[..count].to_vec(), Bootstrap::FormOrJoin),
            None if place < self.formed => (self.replicas.clone(), Bootstrap::Form),
            None => (self.replicas.clone(), Bootstrap::Join),
        };
        Config { id, replicas, bootstrap, client, ..single(folder) }
    }

    /// Starts a replica that waits to be added, under a number that was never used; returns its place.
    pub async fn start_joining(&mut self) -> usize {
        let place = self.add_place();
        self.start(place).await;
        place
    }

    /// Five replicas with fixed names, of which none runs yet.
    pub fn of_pods() -> Self {
        let mut cluster = Self::unstarted(Tuning::default());
        while cluster.add_place() < 4 {}
        cluster
    }

    /// Starts those of the first pods that don't run. The others keep their configuration.
    pub async fn scale_up(&mut self, count: usize) {
        self.pods = Some(count);
        for place in 0..count {
            if self.running[place].is_none() {
                self.start(place).await;
            }
        }
    }

    fn add_place(&mut self) -> usize {
        let place = self.replicas.len();
        let (number, url) = (place as u64 + 1, self.reserve_port());
        self.replicas.push(ReplicaConfig { id: format!("controller-{number}"), number, url });
        self.running.push(None);
        place
    }

    /// The URL of a port that the system gives nobody else, also while its replica doesn't run.
    fn reserve_port(&mut self) -> String {
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_reuseaddr(true).unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let url = format!("https://{}", socket.local_addr().unwrap());
        self.reserved.push(socket);
        url
    }

    pub async fn start(&mut self, place: usize) {
        let config = self.config(place, &self.folder(place));
        let (store, router) = Store::open_with(config, self.tuning).await.unwrap();
        let listener = listen(self.replicas[place].url.split("//").nth(1).unwrap().parse().unwrap()).await;
        let shutdown = CancellationToken::new();
        let serving = self.authority.serve(&self.replicas[place].id, listener, router, shutdown.clone());
        self.running[place] = Some(Running { store, shutdown, serving: tokio::spawn(serving) });
    }

    pub fn store(&self, place: usize) -> Store {
        self.running[place].as_ref().unwrap().store.clone()
    }

    /// A tool that talks to the replica at a place, with that replica's certificate.
    pub fn tool(&self, place: usize) -> Tool {
        let ReplicaConfig { id, url, .. } = &self.replicas[place];
        Tool { client: self.authority.client(Role::Replica, id), urls: vec![url.clone()] }
    }

    /// The request to restore the replica at a place.
    pub fn restore_request(&self, place: usize, epoch: u64) -> restore::Request {
        let ReplicaConfig { id, number, .. } = self.replicas[place].clone();
        let data_dir = self.folder(place);
        restore::Request { cluster: "test".to_owned(), renamed_from: None, id, number, data_dir, epoch }
    }

    /// Ends a replica in order.
    pub async fn close(&mut self, place: usize) {
        let Running { store, shutdown, serving } = self.running[place].take().unwrap();
        store.close().await;
        shutdown.cancel();
        let _ = serving.await;
    }

    /// Ends a replica as a crash would: its connections break first, nothing more is written.
    pub async fn abort(&mut self, place: usize) {
        let Running { store, shutdown, serving } = self.running[place].take().unwrap();
        serving.abort();
        let _ = serving.await;
        store.abort().await;
        shutdown.cancel();
    }

    /// The place of the replica that leads with a fence.
    pub async fn leader(&self) -> usize {
        let view = |running: &Running| running.store.leadership().borrow().clone();
        eventually(async || {
            let views: Vec<_> =
                self.running.iter().map(|running| running.as_ref().map(view).unwrap_or_default()).collect();
            views.iter().position(|view| view.fence.is_some()).ok_or_else(|| format!("no leader: {views:?}"))
        })
        .await
    }

    /// Crashes a replica, and starts it again with an empty folder.
    pub async fn lose_folder(&mut self, place: usize) {
        self.abort(place).await;
        std::fs::remove_dir_all(self.folder(place)).unwrap();
        self.start(place).await;
    }

    pub async fn start_all(&mut self) {
        for place in 0..self.running.len() {
            self.start(place).await;
        }
    }

    pub async fn abort_all(&mut self) {
        for place in 0..self.running.len() {
            self.abort(place).await;
        }
    }

    pub async fn close_all(mut self) {
        for place in 0..self.running.len() {
            if self.running[place].is_some() {
                self.close(place).await;
            }
        }
    }
}

/// Listens on the port that a replica had before; `bind` sets `SO_REUSEADDR`.
pub async fn listen(address: SocketAddr) -> TcpListener {
    eventually(async || TcpListener::bind(address).await).await
}
