//! Opens the configured store: the embedded Raft store or etcd.

use std::path::{Path, PathBuf};

use axum::Router;
use store::{Bootstrap, EtcdConfig, EtcdTls, EtcdUser, OpenError, Store};

use crate::config::{Config, Etcd};

/// An error while opening the store.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A certificate or password file cannot be read.
    #[error("failed to read '{path}'")]
    Read {
        /// The path of the file.
        path: PathBuf,
        /// The underlying error.
        source: std::io::Error,
    },
    /// The store failed to open.
    #[error("failed to open the store")]
    Open(#[from] OpenError),
}

/// Opens the store. Returns it with a router that serves Raft traffic between embedded replicas. The router is empty
/// for etcd.
pub async fn open(config: &Config, peer_client: reqwest::Client) -> Result<(Store, Router), Error> {
    match &config.store.etcd {
        None => Ok(Store::open(embedded_config(config, peer_client)).await?),
        Some(etcd) => Ok((Store::open_etcd(etcd_config(config, etcd)?).await?, Router::new())),
    }
}

fn embedded_config(config: &Config, peer_client: reqwest::Client) -> store::Config {
    store::Config {
        cluster: config.store.cluster.clone(),
        id: config.id.clone(),
        data_dir: config.data_dir.clone(),
        replicas: config.store.replicas.clone(),
        bootstrap: match config.store.stateful_set {
            Some(_) => Bootstrap::FormOrJoin,
            None if config.store.join => Bootstrap::Join,
            None => Bootstrap::Form,
        },
        http_client: Some(peer_client),
        tick: config.store.tick,
        journal: config.store.history,
    }
}

fn etcd_config(config: &Config, etcd: &Etcd) -> Result<EtcdConfig, Error> {
    let Etcd { endpoints, prefix, tls, user } = etcd;
    let tls = match tls {
        None => None,
        Some(files) => {
            let identity = match &files.client_certificate {
                None => None,
                Some((certificate, key)) => Some((read_file(certificate)?, read_file(key)?)),
            };
            Some(EtcdTls { ca: read_file(&files.ca)?, client_certificate_and_key: identity })
        }
    };
    let user = match user {
        None => None,
        Some((name, file)) => {
            // A trailing newline is not part of the password.
            let password = String::from_utf8_lossy(&read_file(file)?).trim_end_matches(['\r', '\n']).to_owned();
            Some(EtcdUser { name: name.clone(), password })
        }
    };
    let own_replica = config.store.replicas.iter().find(|replica| replica.id == config.id);
    Ok(EtcdConfig {
        cluster: config.store.cluster.clone(),
        id: config.id.clone(),
        // `Config::parse` guarantees that this replica is listed.
        url: own_replica.map(|replica| replica.url.clone()).unwrap_or_default(),
        endpoints: endpoints.clone(),
        prefix: prefix.clone(),
        tls,
        user,
        lease: EtcdConfig::LEASE,
        journal: config.store.history,
        journal_interval: EtcdConfig::JOURNAL_INTERVAL,
    })
}

fn read_file(path: &Path) -> Result<Vec<u8>, Error> {
    std::fs::read(path).map_err(|source| Error::Read { path: path.to_owned(), source })
}

/// Store fixtures for tests.
#[cfg(test)]
pub(crate) mod fixtures {
    use std::path::Path;

    use store::{Config, JournalLimits, ReplicaConfig, Store};

    /// Opens a single-replica store and waits until it is the leader.
    pub(crate) async fn open_leader(dir: &Path) -> Store {
        let config = Config {
            bootstrap: store::Bootstrap::Form,
            cluster: "test".to_owned(),
            id: "c".to_owned(),
            data_dir: dir.join("data"),
            replicas: vec![ReplicaConfig { id: "c".to_owned(), raft_id: 1, url: "https://127.0.0.1:1".to_owned() }],
            http_client: None,
            tick: Config::TICK,
            journal: JournalLimits::default(),
        };
        let (store, _router) = Store::open(config).await.unwrap();
        store.leadership().wait_for(|view| view.fence.is_some()).await.unwrap();
        store
    }
}
