//! Certificates: this replica's own, and those that members ask for.
//!
//! Either somebody else makes them and they lie in a folder ([`files`]), or the controller is the authority of replicas
//! and members itself ([`registrar`]).

mod authorities;
mod files;
mod registrar;

use std::path::PathBuf;
use std::sync::Arc;

use mutual_tls::{Credentials, Identity, Peer, Role};
use tokio_util::sync::CancellationToken;

use crate::config::{Certificates, Config};
use crate::serve::hub_client;

pub use authorities::Lives;
pub(crate) use registrar::Registrar;

/// The reason why this replica has no certificate.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Certificates can't be used.
    #[error("failed to load the certificates from '{dir}'")]
    Credentials {
        /// The folder.
        dir: PathBuf,
        /// The reason for the failure.
        source: mutual_tls::Error,
    },
    /// The hub, which keeps the authorities, can't be asked.
    #[error("failed to ask the hub for a certificate")]
    Hub(#[source] Box<crate::serve::Error>),
    /// The certificate is another's.
    #[error("the certificate in '{dir}' is of {found}, but this is replica '{id}'")]
    Identity {
        /// The folder.
        dir: PathBuf,
        /// The owner of the certificate.
        found: String,
        /// The id of this replica.
        id: String,
    },
}

/// The certificate of this replica, kept fresh by [`Source::run`].
pub(crate) struct Own {
    pub identity: Arc<Identity>,
    pub source: Source,
}

/// The place where certificates come from.
#[derive(Clone)]
pub(crate) enum Source {
    /// A folder, with the id of this replica.
    Files { dir: PathBuf, id: String },
    /// The controller itself.
    Registrar(Arc<Registrar>),
}

impl Own {
    /// Loads the certificate, or has one signed. The latter needs the hub, and is tried until it answers.
    pub async fn obtain(config: &Config) -> Result<Self, Error> {
        match &config.certificates {
            Certificates::Files(dir) => {
                let identity = Identity::new(load(dir, &config.id)?);
                Ok(Self { identity, source: Source::Files { dir: dir.clone(), id: config.id.clone() } })
            }
            Certificates::Issued(issuing) => {
                let hub = hub_client(config).await.map_err(|error| Error::Hub(Box::new(error)))?;
                let registrar = Registrar::open(hub, &config.hub.namespace, &config.id, issuing.clone()).await;
                Ok(Self { identity: Arc::clone(registrar.identity()), source: Source::Registrar(registrar) })
            }
        }
    }
}

impl Source {
    /// The registrar, if the controller signs certificates itself.
    pub fn registrar(&self) -> Option<&Arc<Registrar>> {
        match self {
            Self::Files { .. } => None,
            Self::Registrar(registrar) => Some(registrar),
        }
    }

    /// Keeps the certificate fresh until told to stop.
    pub async fn run(self, identity: Arc<Identity>, stop: CancellationToken) {
        let work = async {
            match self {
                Self::Files { dir, id } => files::follow(&dir, &id, &identity).await,
                Self::Registrar(registrar) => registrar.run().await,
            }
        };
        tokio::select! {
            () = stop.cancelled() => {}
            () = work => {}
        }
    }
}

/// Loads the certificate of this replica from a folder, and the authority that it trusts.
fn load(dir: &std::path::Path, id: &str) -> Result<Credentials, Error> {
    let dir = dir.to_owned();
    let credentials = Credentials::from_dir(&dir).map_err(|source| Error::Credentials { dir: dir.clone(), source })?;
    let Peer { role, name, enrolled_at: _ } = credentials.subject();
    if *role == Role::Replica && name == id {
        return Ok(credentials);
    }
    Err(Error::Identity { dir, found: format!("{role:?} '{name}'"), id: id.to_owned() })
}

#[cfg(test)]
mod files_test;
