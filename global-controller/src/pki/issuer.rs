//! The built-in certificate issuer for replicas and members.
//!
//! The CA keys are stored in two Secrets on the hub that only the controllers can read. Every replica rotates the CAs,
//! signs its own certificate and signs the requests of members.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result};
use crds::{
    ADDRESS_KEY, AGENT_ARCHITECTURE_KEY, AGENT_IMAGE_KEY, CA_BUNDLE_KEY, CONTROLLER_MANAGER, IssuedCertificate,
    JOIN_CONFIG_MAP,
};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::Api;
use kube::api::{ObjectMeta, Patch, PatchParams};
use mtls::{CaBundles, CaError, Credentials, Csr, Identity, Peer, Role, create_csr, generate_key};
use parking_lot::RwLock;
use tokio::time::timeout;

use super::ca_rotation::CaSet;
use super::ca_secrets::CaSecrets;
use crate::common::HUB_REQUEST_TIMEOUT;
use crate::config::IssuerConfig;

/// Retry interval until the first certificate is issued. The replica cannot work without one.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Number of syncs per leaf TTL, and bounds on the sync interval. A successor CA that another replica created is seen
/// long before it signs. The upper bound is also how long a deleted CA Secret exists only in memory.
const SYNCS_PER_TTL: u32 = 20;
const SYNC_INTERVAL_BOUNDS: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(10));

/// Issues certificates and rotates the CAs.
pub(crate) struct Issuer {
    secrets: CaSecrets,
    subject: Peer,
    config: IssuerConfig,
    identity: Arc<Identity>,
    ca_state: RwLock<Arc<CaState>>,
}

/// The CAs as of the last sync.
#[derive(Default)]
struct CaState {
    replica_cas: CaSet,
    member_cas: CaSet,
    /// The join `ConfigMap` as last written.
    published: Option<ConfigMap>,
}

impl Issuer {
    /// Reads the CAs, creating them on first start, and signs this replica's certificate. Retries until the hub
    /// responds and both CAs are available.
    pub async fn open(secrets: CaSecrets, id: &str, config: IssuerConfig) -> Arc<Self> {
        let issuer = Self {
            secrets,
            subject: Peer::new(Role::Replica, id),
            config,
            identity: Identity::empty(),
            ca_state: RwLock::default(),
        };
        let mut last_error = String::new();
        while let Err(error) = issuer.sync().await {
            let error = format!("{error:#}");
            if error != last_error {
                tracing::error!(error, "failed to issue a certificate for this replica; retrying");
                last_error = error;
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        Arc::new(issuer)
    }

    /// Returns this replica's TLS identity: its current certificate, key and trusted CAs.
    pub fn identity(&self) -> &Arc<Identity> {
        &self.identity
    }

    /// Rotates the CAs and renews this replica's certificate, forever.
    pub async fn run(&self) {
        let interval =
            (self.config.lifetimes.certificate / SYNCS_PER_TTL).clamp(SYNC_INTERVAL_BOUNDS.0, SYNC_INTERVAL_BOUNDS.1);
        loop {
            tokio::time::sleep(interval).await;
            if let Err(error) = self.sync().await {
                tracing::warn!(error = format!("{error:#}"), "failed to sync certificates; retrying");
            }
        }
    }

    /// Signs a certificate for a member.
    pub fn issue(&self, request: &Csr, member: &Peer) -> Result<IssuedCertificate, CaError> {
        let now = SystemTime::now();
        let state = self.ca_state();
        let Some(ca) = state.member_cas.signing_ca(now, &self.config.lifetimes) else {
            // `sync` creates a CA before any request can arrive.
            return Err(CaError::MissingCa);
        };
        let certificate = ca.sign(request, member, now, self.config.lifetimes.certificate)?;
        Ok(IssuedCertificate { certificate, ca_bundle: state.replica_cas.trust_bundle() })
    }

    fn ca_state(&self) -> Arc<CaState> {
        Arc::clone(&self.ca_state.read())
    }

    async fn sync(&self) -> Result<()> {
        let now = SystemTime::now();
        let previous = self.ca_state();
        let lifetimes = &self.config.lifetimes;
        let replica_result = self.secrets.sync(Role::Replica, &previous.replica_cas, lifetimes).await;
        let member_result = self.secrets.sync(Role::Member, &previous.member_cas, lifetimes).await;
        // While a Secret cannot be synced, the CAs in memory stay in use and this replica's certificate is renewed.
        let replica_cas = replica_result.as_ref().unwrap_or(&previous.replica_cas).clone();
        let member_cas = member_result.as_ref().unwrap_or(&previous.member_cas).clone();
        let synced = replica_result.and(member_result).map(drop);
        if !replica_cas.is_usable(now) || !member_cas.is_usable(now) {
            return synced;
        }
        let cas_unchanged = previous.replica_cas.trust_bundle() == replica_cas.trust_bundle()
            && previous.member_cas.trust_bundle() == member_cas.trust_bundle();
        let is_fresh = self.identity.credentials().is_some_and(|credentials| credentials.renew_at() > now);
        if !cas_unchanged || !is_fresh {
            self.identity.replace(self.sign_own_certificate(&replica_cas, &member_cas, now)?);
        }
        // Members receive new CAs even while the ConfigMap cannot be written.
        let written = match synced {
            Ok(()) => self.publish_join_config(&replica_cas, previous.published.as_ref()).await,
            Err(error) => Err(error),
        };
        let published = written.as_ref().ok().or(previous.published.as_ref()).cloned();
        *self.ca_state.write() = Arc::new(CaState { replica_cas, member_cas, published });
        written.map(drop)
    }

    fn sign_own_certificate(&self, replica_cas: &CaSet, member_cas: &CaSet, now: SystemTime) -> Result<Credentials> {
        let lifetimes = &self.config.lifetimes;
        let key = generate_key()?;
        let csr = Csr::parse(&create_csr(&key, &self.subject.name)?)?;
        let ca = replica_cas.signing_ca(now, lifetimes).context("no signing CA is available")?;
        let certificate = ca.sign(&csr, &self.subject, now, lifetimes.certificate)?;
        let replica_cas = replica_cas.trust_bundle();
        let member_cas = member_cas.trust_bundle();
        let trusted = CaBundles { replicas: replica_cas.as_bytes(), members: member_cas.as_bytes() };
        Ok(Credentials::with_ca_bundles(trusted, certificate.as_bytes(), key.as_bytes())?)
    }

    /// Writes the join `ConfigMap`, which holds the CA bundle, controller address and agent image for enrolling
    /// clusters. Skips the write if nothing changed since the last one and the hub still has the CA bundle. The other
    /// keys are not compared with the hub, because replicas disagree about them during an upgrade.
    async fn publish_join_config(&self, replica_cas: &CaSet, previous: Option<&ConfigMap>) -> Result<ConfigMap> {
        let config = &self.config;
        let data = [
            (CA_BUNDLE_KEY, Some(replica_cas.trust_bundle())),
            (ADDRESS_KEY, config.address.clone()),
            (AGENT_IMAGE_KEY, config.agent_image.clone()),
            (AGENT_ARCHITECTURE_KEY, config.agent_architecture.clone()),
        ];
        let data = data.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?)));
        let metadata = ObjectMeta { name: Some(JOIN_CONFIG_MAP.to_owned()), ..ObjectMeta::default() };
        let object = ConfigMap { metadata, data: Some(data.collect()), ..ConfigMap::default() };
        let CaSecrets { client, namespace, .. } = &self.secrets;
        let config_maps: Api<ConfigMap> = Api::namespaced(client.clone(), namespace);
        let error_context = || format!("failed to write ConfigMap '{namespace}/{JOIN_CONFIG_MAP}'");
        let on_hub =
            timeout(HUB_REQUEST_TIMEOUT, config_maps.get_opt(JOIN_CONFIG_MAP)).await.with_context(error_context)?;
        let bundle_on_hub = on_hub.with_context(error_context)?.and_then(|map| map.data?.remove(CA_BUNDLE_KEY));
        if previous != Some(&object) || bundle_on_hub != Some(replica_cas.trust_bundle()) {
            let parameters = PatchParams::apply(CONTROLLER_MANAGER).force();
            let apply = Patch::Apply(&object);
            let written = config_maps.patch(JOIN_CONFIG_MAP, &parameters, &apply);
            timeout(HUB_REQUEST_TIMEOUT, written).await.with_context(error_context)?.with_context(error_context)?;
        }
        Ok(object)
    }
}

#[cfg(test)]
#[path = "issuer_test.rs"]
mod tests;
