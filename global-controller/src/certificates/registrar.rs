//! The controller as the authority of replicas and members. Does I/O.
//!
//! The authorities' keys lie in two Secrets of the hub, which only the controllers can read. Every replica keeps them in
//! order, signs its own certificate, and those of members that ask.

use std::sync::{Arc, PoisonError, RwLock};
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, bail};
use crds::{ADDRESS_KEY, AGENT_IMAGE_KEY, AUTHORITIES_KEY, CONTROLLER_MANAGER, IssuedCertificate, JOIN_CONFIG_MAP};
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use kube::api::{ObjectMeta, Patch, PatchParams, PostParams};
use kube::{Api, Client};
use mutual_tls::{AuthorityError, Credentials, Identity, Peer, Request, Role, TrustedAuthorities, new_key, request};
use tokio::time::timeout;

use super::authorities::Authorities;
use crate::config::Issuing;

/// Secrets with the authorities, which the chart's role names.
const REPLICA_AUTHORITIES: &str = "rollout-replica-authorities";
const MEMBER_AUTHORITIES: &str = "rollout-member-authorities";
/// Deadline of one request to the hub.
const DEADLINE: Duration = Duration::from_secs(5);
/// The pause before trying again while there is no certificate yet, as nothing works without.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// Looks in the life of a certificate, and their bounds. Another replica's successor of an authority is seen long before
/// it signs.
const LOOKS: u32 = 20;
const LOOK_EVERY: (Duration, Duration) = (Duration::from_secs(1), Duration::from_mins(1));
/// Attempts at a Secret that other replicas write, too.
const ATTEMPTS: usize = 5;

/// Signs certificates.
pub(crate) struct Registrar {
    hub: Client,
    namespace: String,
    own: Peer,
    issuing: Issuing,
    identity: Arc<Identity>,
    known: RwLock<Arc<KnownAuthorities>>,
}

/// The authorities as they were last read.
#[derive(Default)]
struct KnownAuthorities {
    replicas: Authorities,
    members: Authorities,
    /// The object that was last written for those who enrol clusters.
    published: Option<ConfigMap>,
}

impl Registrar {
    /// Reads the authorities, makes them at the very first start, and signs this replica's certificate. Tries until the
    /// hub answers.
    pub async fn open(hub: Client, namespace: &str, id: &str, issuing: Issuing) -> Arc<Self> {
        let registrar = Self {
            hub,
            namespace: namespace.to_owned(),
            own: Peer::new(Role::Replica, id),
            issuing,
            identity: Identity::unknown(),
            known: RwLock::default(),
        };
        while let Err(error) = registrar.look().await {
            tracing::warn!(error = format!("{error:#}"), "there is no certificate for this replica yet; trying again");
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        Arc::new(registrar)
    }

    /// This replica's own certificate.
    pub fn identity(&self) -> &Arc<Identity> {
        &self.identity
    }

    /// Keeps authorities and the own certificate in order, for ever.
    pub async fn run(&self) {
        let every = (self.issuing.lives.certificate / LOOKS).clamp(LOOK_EVERY.0, LOOK_EVERY.1);
        loop {
            tokio::time::sleep(every).await;
            if let Err(error) = self.look().await {
                tracing::warn!(error = format!("{error:#}"), "failed to look after the certificates; trying again");
            }
        }
    }

    /// Signs a certificate for a member.
    pub fn issue(&self, request: &Request, member: &Peer) -> Result<IssuedCertificate, AuthorityError> {
        let (now, known) = (SystemTime::now(), self.known());
        let Some(authority) = known.members.signing(now, &self.issuing.lives) else {
            // `look` has made one before anybody can ask.
            return Err(AuthorityError::Missing);
        };
        let certificate = authority.sign(request, member, now, self.issuing.lives.certificate)?;
        Ok(IssuedCertificate { certificate, authorities: known.replicas.trusted() })
    }

    fn known(&self) -> Arc<KnownAuthorities> {
        Arc::clone(&self.known.read().unwrap_or_else(PoisonError::into_inner))
    }

    async fn look(&self) -> Result<()> {
        let (now, before) = (SystemTime::now(), self.known());
        let replicas = self.authorities(REPLICA_AUTHORITIES, Role::Replica, now).await?;
        let members = self.authorities(MEMBER_AUTHORITIES, Role::Member, now).await?;
        let same = before.replicas.trusted() == replicas.trusted() && before.members.trusted() == members.trusted();
        let is_fresh = self.identity.credentials().is_some_and(|own| own.renew_at() > now);
        if !same || !is_fresh {
            self.identity.replace(self.sign_own(&replicas, &members, now)?);
        }
        // Members hear of new authorities also while the ConfigMap can't be written.
        let written = self.publish(&replicas, before.published.as_ref()).await;
        let published = written.as_ref().ok().cloned();
        *self.known.write().unwrap_or_else(PoisonError::into_inner) =
            Arc::new(KnownAuthorities { replicas, members, published });
        written.map(drop)
    }

    fn sign_own(&self, replicas: &Authorities, members: &Authorities, now: SystemTime) -> Result<Credentials> {
        let lives = &self.issuing.lives;
        let key = new_key()?;
        let asked = Request::parse(&request(&key, &self.own.name)?)?;
        let authority = replicas.signing(now, lives).context("there is no authority")?;
        let certificate = authority.sign(&asked, &self.own, now, lives.certificate)?;
        let (replicas, members) = (replicas.trusted(), members.trusted());
        let trusted = TrustedAuthorities { replicas: replicas.as_bytes(), members: members.as_bytes() };
        Ok(Credentials::with_trusted(trusted, certificate.as_bytes(), key.as_bytes())?)
    }

    /// The authorities of a role, with a successor where one is due. Whichever replica is first makes it.
    async fn authorities(&self, name: &str, role: Role, now: SystemTime) -> Result<Authorities> {
        let secrets: Api<Secret> = Api::namespaced(self.hub.clone(), &self.namespace);
        let what = || format!("failed to keep Secret '{}/{name}'", self.namespace);
        for _ in 0..ATTEMPTS {
            let found = timeout(DEADLINE, secrets.get_opt(name)).await.with_context(what)?.with_context(what)?;
            let data = found.as_ref().and_then(|secret| secret.data.clone()).unwrap_or_default();
            let mut authorities = Authorities::read(&data).with_context(|| {
                format!(
                    "Secret '{}/{name}' is damaged: restore it, or delete it and then enrol each cluster again",
                    self.namespace
                )
            })?;
            if !authorities.renew(role, now, &self.issuing.lives)? {
                return Ok(authorities);
            }
            let is_new = found.is_none();
            let mut secret = found.unwrap_or_else(|| Secret {
                metadata: ObjectMeta { name: Some(name.to_owned()), ..ObjectMeta::default() },
                ..Secret::default()
            });
            secret.data = Some(authorities.write());
            let parameters = PostParams { field_manager: Some(CONTROLLER_MANAGER.to_owned()), ..PostParams::default() };
            let write = async {
                if is_new {
                    secrets.create(&parameters, &secret).await
                } else {
                    secrets.replace(name, &parameters, &secret).await
                }
            };
            match timeout(DEADLINE, write).await.with_context(what)? {
                Ok(_) => {
                    tracing::info!(secret = name, "made an authority for certificates");
                    return Ok(authorities);
                }
                // Another replica was quicker: its authority counts.
                Err(kube::Error::Api(status)) if status.code == 409 => {}
                Err(error) => return Err(error).with_context(what),
            }
        }
        bail!("Secret '{}/{name}' is written by others all the time", self.namespace)
    }

    /// Writes the `ConfigMap` for those who enrol clusters, unless it was written like this before.
    async fn publish(&self, replicas: &Authorities, before: Option<&ConfigMap>) -> Result<ConfigMap> {
        let issuing = &self.issuing;
        let data = [
            (AUTHORITIES_KEY, Some(replicas.trusted())),
            (ADDRESS_KEY, issuing.address.clone()),
            (AGENT_IMAGE_KEY, issuing.agent_image.clone()),
        ];
        let data = data.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?)));
        let metadata = ObjectMeta { name: Some(JOIN_CONFIG_MAP.to_owned()), ..ObjectMeta::default() };
        let object = ConfigMap { metadata, data: Some(data.collect()), ..ConfigMap::default() };
        if before != Some(&object) {
            let maps: Api<ConfigMap> = Api::namespaced(self.hub.clone(), &self.namespace);
            let parameters = PatchParams::apply(CONTROLLER_MANAGER).force();
            let what = || format!("failed to write ConfigMap '{}/{JOIN_CONFIG_MAP}'", self.namespace);
            let apply = Patch::Apply(&object);
            let written = maps.patch(JOIN_CONFIG_MAP, &parameters, &apply);
            timeout(DEADLINE, written).await.with_context(what)?.with_context(what)?;
        }
        Ok(object)
    }
}

#[cfg(test)]
#[path = "registrar_test.rs"]
mod tests;
