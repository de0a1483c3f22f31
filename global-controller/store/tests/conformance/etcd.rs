//! Real etcds of three members over mutual TLS. Most tests share one, with users and a prefix for each test; what stops
//! members or compacts has one of its own.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use etcd_client::Client;
use federated_store::{EtcdConfig, EtcdTls, EtcdUser, JournalLimits, Store};
use tokio::sync::OnceCell;

use crate::backend::{Backend, Needs, Replicated};
use crate::etcd_servers::{ROLLOUT, Servers};

/// The shortest: a leader that died is to be missed soon.
const LEASE: Duration = Duration::from_secs(2);
const REPLICAS: usize = 3;

/// The one that tests share. Its members end with this process.
static SHARED: OnceCell<Servers> = OnceCell::const_new();
/// Numbers the prefixes in it.
static PREFIXES: AtomicU64 = AtomicU64::new(1);

async fn start_with_users(mut servers: Servers) -> Servers {
    servers.start().await;
    servers.add_users().await;
    servers
}

fn new_prefix() -> String {
    format!("/clusterrollout/test-{}/", PREFIXES.fetch_add(1, Ordering::Relaxed))
}

pub struct Etcd {
    /// Servers for this test alone; `None`: the shared ones.
    own: Option<Servers>,
    prefix: String,
    stores: BTreeMap<usize, Store>,
}

impl Etcd {
    fn servers(&self) -> &Servers {
        self.own.as_ref().or(SHARED.get()).unwrap()
    }

    /// The configuration of a handle.
    pub fn config(&self, place: usize) -> EtcdConfig {
        let servers = self.servers();
        let (authority, certificate, key) = servers.client_pem();
        let identity = Some((certificate.into_bytes(), key.into_bytes()));
        let user = servers.has_users().then(|| EtcdUser { name: ROLLOUT.into(), password: ROLLOUT.into() });
        let number = place + 1;
        EtcdConfig {
            cluster: "test".into(),
            id: format!("controller-{number}"),
            url: format!("https://127.0.0.1:{number}"),
            endpoints: servers.endpoints(),
            prefix: Some(self.prefix.clone()),
            tls: Some(EtcdTls { authority: authority.into_bytes(), identity }),
            user,
            lease: LEASE,
            journal: JournalLimits::default(),
            journal_pause: Duration::from_millis(100),
        }
    }

    /// One of its own whose members don't run, without a handle.
    pub fn unstarted() -> Self {
        Self { own: Some(Servers::new()), prefix: new_prefix(), stores: BTreeMap::new() }
    }

    /// One of its own whose members refuse each other's tokens, without a handle.
    pub async fn with_separate_tokens() -> Self {
        let servers = start_with_users(Servers::new().with_separate_tokens()).await;
        Self { own: Some(servers), prefix: new_prefix(), stores: BTreeMap::new() }
    }

    /// Starts the members of its own.
    pub async fn start_servers(&mut self) {
        self.own.as_mut().unwrap().start().await;
    }

    /// Deletes the leader's key, as anybody with rights on our prefix may.
    pub async fn delete_leader(&self) {
        let mut client = self.raw().await;
        let deleted = client.delete(format!("{}leader", self.prefix), None).await.unwrap();
        assert_eq!(deleted.deleted(), 1, "the leader's key is elsewhere");
    }

    /// A client of etcd's own kind.
    async fn raw(&self) -> Client {
        self.servers().client(self.servers().has_users().then_some(ROLLOUT)).await
    }
}

impl Backend for Etcd {
    async fn start(needs: Needs) -> Self {
        let own = if needs == Needs::Use {
            SHARED.get_or_init(|| start_with_users(Servers::new())).await;
            None
        } else {
            let mut servers = Servers::new();
            servers.start().await;
            Some(servers)
        };
        let mut started = Self { own, prefix: new_prefix(), stores: BTreeMap::new() };
        for place in 0..REPLICAS {
            started.reopen(place).await;
        }
        started
    }

    fn places(&self) -> usize {
        REPLICAS
    }

    fn store(&self, place: usize) -> Store {
        self.stores[&(place % REPLICAS)].clone()
    }

    async fn close(&mut self, place: usize) {
        self.stores.remove(&place).unwrap().close().await;
    }

    async fn abort(&mut self, place: usize) {
        self.stores.remove(&place).unwrap().abort().await;
    }

    async fn reopen(&mut self, place: usize) {
        let store = Store::open_etcd(self.config(place)).await.unwrap();
        self.stores.insert(place, store);
    }

    async fn noise(&self) {
        self.raw().await.put("/clusterrollout/someone-else", "noise", None).await.unwrap();
    }

    /// Compacts the etcd's history, as another owner of it would.
    async fn forget(&self) {
        let mut client = self.raw().await;
        let header = client.get("any", None).await.unwrap().take_header().unwrap();
        client.compact(header.revision(), None).await.unwrap();
    }

    async fn end(mut self) {
        for store in std::mem::take(&mut self.stores).into_values() {
            store.close().await;
        }
    }
}

impl Replicated for Etcd {
    async fn lose_servers(&mut self) {
        self.own.as_mut().unwrap().kill();
    }

    async fn regain_servers(&mut self) {
        self.own.as_mut().unwrap().start().await;
    }
}
