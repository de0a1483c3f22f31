//! The etcd backend, on real three-member clusters over mutual TLS.
//!
//! Most tests share one cluster with authentication and use their own prefix. Tests that stop members or run compaction
//! get a dedicated cluster.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use etcd_client::{AlarmAction, AlarmOptions, AlarmType, Client};
use store::{EtcdConfig, EtcdTls, EtcdUser, JournalLimits, Store};
use tokio::sync::OnceCell;

use crate::backend::{Backend, Replicated, Requirement};
use crate::etcd_servers::{ROLLOUT_USER, ROOT_USER, Servers};

/// The minimum lease, so that a dead leader is detected quickly.
const LEASE: Duration = Duration::from_secs(2);
const REPLICAS: usize = 3;

/// The shared cluster. Its members exit with this process.
static SHARED_SERVERS: OnceCell<Servers> = OnceCell::const_new();
/// Counter for unique key prefixes.
static NEXT_PREFIX: AtomicU64 = AtomicU64::new(1);

async fn start_with_users(mut servers: Servers) -> Servers {
    servers.start().await;
    servers.add_users().await;
    servers
}

fn new_prefix() -> String {
    format!("/clusterrollout/test-{}/", NEXT_PREFIX.fetch_add(1, Ordering::Relaxed))
}

pub struct Etcd {
    /// The dedicated cluster, or `None` to use the shared one.
    dedicated: Option<Servers>,
    prefix: String,
    stores: BTreeMap<usize, Store>,
}

impl Etcd {
    fn servers(&self) -> &Servers {
        self.dedicated.as_ref().or(SHARED_SERVERS.get()).unwrap()
    }

    /// Returns the configuration of a handle.
    pub fn config(&self, index: usize) -> EtcdConfig {
        let servers = self.servers();
        let (ca, certificate, key) = servers.client_pem();
        let identity = Some((certificate.into_bytes(), key.into_bytes()));
        let user = servers.has_users().then(|| EtcdUser { name: ROLLOUT_USER.into(), password: ROLLOUT_USER.into() });
        let number = index + 1;
        EtcdConfig {
            cluster: "test".into(),
            id: format!("controller-{number}"),
            url: format!("https://127.0.0.1:{number}"),
            endpoints: servers.endpoints(),
            prefix: Some(self.prefix.clone()),
            tls: Some(EtcdTls { ca: ca.into_bytes(), client_certificate_and_key: identity }),
            user,
            lease: LEASE,
            journal: JournalLimits::default(),
            journal_interval: Duration::from_millis(100),
        }
    }

    /// Creates a dedicated cluster that is not running and has no handles.
    pub fn unstarted() -> Self {
        Self { dedicated: Some(Servers::new()), prefix: new_prefix(), stores: BTreeMap::new() }
    }

    /// Starts a dedicated cluster without handles, whose members reject each other's auth tokens.
    pub async fn with_separate_tokens() -> Self {
        let servers = start_with_users(Servers::new().with_separate_tokens()).await;
        Self { dedicated: Some(servers), prefix: new_prefix(), stores: BTreeMap::new() }
    }

    /// Starts the dedicated cluster.
    pub async fn start_servers(&mut self) {
        self.dedicated.as_mut().unwrap().start().await;
    }

    /// Deletes the leader key, as any client with permissions on the prefix could.
    pub async fn delete_leader(&self) {
        let mut client = self.raw_client().await;
        let deleted = client.delete(format!("{}leader", self.prefix), None).await.unwrap();
        assert_eq!(deleted.deleted(), 1, "leader key not found");
    }

    /// Activates or disarms the alarm that etcd raises when it exceeds its quota. Needs a dedicated cluster.
    pub async fn set_space_alarm(&self, action: AlarmAction) {
        let mut client = self.servers().client(self.servers().has_users().then_some(ROOT_USER)).await;
        let mut options = AlarmOptions::new();
        options.with_member(client.member_list().await.unwrap().members()[0].id());
        client.alarm(action, AlarmType::Nospace, Some(options)).await.unwrap();
    }

    /// Starts a dedicated cluster with authentication and without handles.
    pub async fn with_users() -> Self {
        Self { dedicated: Some(start_with_users(Servers::new()).await), prefix: new_prefix(), stores: BTreeMap::new() }
    }

    /// Returns a plain etcd client.
    async fn raw_client(&self) -> Client {
        self.servers().client(self.servers().has_users().then_some(ROLLOUT_USER)).await
    }
}

impl Backend for Etcd {
    async fn start(requirement: Requirement) -> Self {
        let dedicated = if requirement == Requirement::Basic {
            SHARED_SERVERS.get_or_init(|| start_with_users(Servers::new())).await;
            None
        } else {
            let mut servers = Servers::new();
            servers.start().await;
            Some(servers)
        };
        let mut started = Self { dedicated, prefix: new_prefix(), stores: BTreeMap::new() };
        for index in 0..REPLICAS {
            started.reopen(index).await;
        }
        started
    }

    fn handle_count(&self) -> usize {
        REPLICAS
    }

    fn store(&self, index: usize) -> Store {
        self.stores[&(index % REPLICAS)].clone()
    }

    async fn close(&mut self, index: usize) {
        self.stores.remove(&index).unwrap().close().await;
    }

    async fn abort(&mut self, index: usize) {
        self.stores.remove(&index).unwrap().abort().await;
    }

    async fn reopen(&mut self, index: usize) {
        let store = Store::open_etcd(self.config(index)).await.unwrap();
        self.stores.insert(index, store);
    }

    async fn write_foreign_key(&self) {
        self.raw_client().await.put("/clusterrollout/someone-else", "noise", None).await.unwrap();
    }

    /// Compacts etcd's history, as another user of the cluster would.
    async fn compact(&self) {
        let mut client = self.raw_client().await;
        let header = client.get("any", None).await.unwrap().take_header().unwrap();
        client.compact(header.revision(), None).await.unwrap();
    }

    async fn shut_down(mut self) {
        for store in std::mem::take(&mut self.stores).into_values() {
            store.close().await;
        }
    }
}

impl Replicated for Etcd {
    async fn lose_quorum(&mut self) {
        self.dedicated.as_mut().unwrap().kill();
    }

    async fn restore_quorum(&mut self) {
        self.dedicated.as_mut().unwrap().start().await;
    }
}
