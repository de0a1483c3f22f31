//! The agent's certificate, by which the hub knows the member.
//!
//! Either somebody else makes it and it lies in a folder, or it comes from the hub. Then a person applies Secret
//! `cluster-agent-enrolment` with a token that counts once. The pod with the Lease gets the first certificate with it,
//! and renews it from then on. Key and certificate lie in Secret `cluster-agent-tls`, which all pods read.

mod kept;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use crds::{AUTHORITIES_KEY, ENROLMENT_SECRET, Enrol, IssuedCertificate, Renew, TOKEN_KEY, short_sha256};
use k8s_openapi::api::core::v1::Secret;
use kube::{Api, Client};
use mutual_tls::{AuthorityError, Credentials, Identity, Role};

use self::kept::{CertificateSecret, Step, Token};
use crate::cluster::{self, call};
use crate::hub::{self, Hub};
use crate::lease::LeaseWatch;
use crate::logging::with_causes;
use crate::options::Settings;

/// The time between two looks at files or Secrets while all is well.
const LOOK_EVERY: Duration = Duration::from_secs(30);
/// The time between two looks before there is a certificate, and while it is to be renewed soon.
const LOOK_SOON: Duration = Duration::from_secs(1);

/// The reason why there is no certificate, or no new one.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The certificate is unusable.
    #[error("failed to load the certificate")]
    Credentials(#[from] mutual_tls::Error),
    /// The certificate is somebody else's.
    #[error("the certificate is that of {found}; it must be that of {wanted}")]
    Subject {
        /// The role and name in the certificate.
        found: String,
        /// The role and name that it must have.
        wanted: String,
    },
    /// The member's API server can't be asked for the Secrets.
    #[error(transparent)]
    Cluster(#[from] cluster::Error),
    /// The hub gives no certificate.
    #[error("the hub gives no certificate")]
    Hub(#[from] hub::Error),
    /// A key or request can't be made.
    #[error("failed to ask for a certificate")]
    Request(#[from] AuthorityError),
    /// Nobody has enrolled this cluster, or too long ago.
    #[error(
        "{why}: on the hub run kubectl clusterrollout enroll {member}, which makes Secret '{ENROLMENT_SECRET}' for this \
         cluster"
    )]
    NotEnrolled {
        /// The reason.
        why: &'static str,
        /// This member.
        member: String,
    },
}

/// The certificate, and how it stays fresh.
pub struct Keeper {
    identity: Arc<Identity>,
    member: String,
    proxy: Option<String>,
    source: Source,
}

enum Source {
    Folder(PathBuf),
    Hub(Box<HubIssuer>),
}

/// The means to get a certificate from the hub.
struct HubIssuer {
    secrets: Api<Secret>,
    hub: Arc<Hub>,
    held: LeaseWatch,
}

/// The certificate as far as it is known at the start: that of a folder must be there, that of the hub comes later.
pub fn begin(dir: Option<&Path>, role: Role, name: &str) -> Result<Arc<Identity>, Error> {
    match dir {
        Some(dir) => Ok(Identity::new(load(dir, role, name)?)),
        None => Ok(Identity::unknown()),
    }
}

impl Keeper {
    /// Keeps this certificate fresh; `held` tells whether this pod is the one that asks the hub.
    pub fn new(
        settings: &Settings,
        identity: &Arc<Identity>,
        client: &Client,
        hub: &Arc<Hub>,
        held: &LeaseWatch,
    ) -> Self {
        let source = match &settings.tls_dir {
            Some(dir) => Source::Folder(dir.clone()),
            None => Source::Hub(Box::new(HubIssuer {
                secrets: Api::namespaced(client.clone(), &settings.care.namespace),
                hub: Arc::clone(hub),
                held: held.clone(),
            })),
        };
        Self { identity: Arc::clone(identity), member: settings.member.clone(), proxy: settings.proxy.clone(), source }
    }

    /// Looks after the certificate, for ever. What is wrong is said once.
    pub async fn run(self) {
        let mut said = None;
        loop {
            let lease = self.next_lease();
            match self.look().await {
                Ok(()) => said = None,
                Err(error) => {
                    let text = with_causes(&error);
                    if said.as_ref() != Some(&text) {
                        tracing::warn!(error = text, "the certificate is not as it should be; trying again");
                        said = Some(text);
                    }
                }
            }
            tokio::select! {
                () = tokio::time::sleep(self.pause()) => {}
                () = lease => {}
            }
        }
    }

    /// Waits until this pod gains a Lease that it doesn't hold at the call: a new token may be waiting for it.
    fn next_lease(&self) -> impl Future<Output = ()> {
        let awaited = match &self.source {
            Source::Hub(enrolled) if !enrolled.held.now() => Some(enrolled.held.clone()),
            Source::Hub(_) | Source::Folder(_) => None,
        };
        async move {
            match awaited {
                Some(mut held) => held.gained().await,
                None => std::future::pending().await,
            }
        }
    }

    fn pause(&self) -> Duration {
        let renewal = self.identity.credentials().map(|own| own.renew_at());
        let left = renewal.map_or(Duration::ZERO, |at| at.duration_since(SystemTime::now()).unwrap_or_default());
        left.clamp(LOOK_SOON, LOOK_EVERY)
    }

    async fn look(&self) -> Result<(), Error> {
        let issuer @ HubIssuer { secrets, held, .. } = match &self.source {
            Source::Folder(dir) => {
                self.identity.replace(load(dir, Role::Member, &self.member)?);
                return Ok(());
            }
            Source::Hub(enrolled) => enrolled.as_ref(),
        };
        let kept = CertificateSecret::read(secrets).await?;
        self.take(&kept)?;
        if !held.now() {
            return Ok(());
        }
        let enrolment = call("read the enrolment", secrets.get_opt(ENROLMENT_SECRET)).await?;
        let token = enrolment.as_ref().and_then(Token::of);
        match kept.step(token.as_ref(), SystemTime::now()) {
            Step::Keep => Ok(()),
            Step::Expired if token.is_none() => Err(self.not_enrolled("this cluster is not enrolled yet")),
            Step::Expired => Err(self.not_enrolled("the certificate has expired")),
            Step::Renew => self.renew(issuer, kept).await,
            Step::Enrol(token) => {
                let Err(refusal) = self.enrol(issuer, kept, token).await else { return Ok(()) };
                // A token that came too late, or an old one that Git has put back, must not let the certificate run out.
                let kept = CertificateSecret::read(secrets).await?;
                // An enrolment that the hub may have taken needs the next key for another attempt, and a renewal uses that up.
                let is_undecided = matches!(&refusal, Error::Hub(error) if error.may_have_taken_effect());
                if !is_undecided
                    && kept.step(None, SystemTime::now()) == Step::Renew
                    && let Err(error) = self.renew(issuer, kept).await
                {
                    tracing::debug!(error = with_causes(&error), "the certificate is not renewed either");
                }
                Err(refusal)
            }
        }
    }

    async fn renew(&self, HubIssuer { secrets, hub, .. }: &HubIssuer, kept: CertificateSecret) -> Result<(), Error> {
        let (kept, request) = kept.with_next_key(secrets, &self.member).await?;
        let issued: IssuedCertificate = hub.ask("/v1/renew", &Renew { request }).await?;
        let kept = kept.with_certificate(secrets, &issued, None).await?;
        tracing::info!("the certificate is renewed");
        self.take(&kept)
    }

    async fn enrol(
        &self,
        HubIssuer { secrets, hub, .. }: &HubIssuer,
        kept: CertificateSecret,
        token: &Token,
    ) -> Result<(), Error> {
        let (kept, request) = kept.with_next_key(secrets, &self.member).await?;
        let stranger = Hub::new(mutual_tls::stranger(&token.authorities, self.proxy.as_deref())?, hub.urls().to_vec());
        let issued: IssuedCertificate =
            stranger.ask("/v1/enrol", &Enrol { token: token.text.clone(), request }).await?;
        let kept = kept.with_certificate(secrets, &issued, Some(token)).await?;
        tracing::info!(member = self.member, "the hub has enrolled this cluster");
        self.take(&kept)
    }

    /// Uses what the Secret has, if it is anything new.
    fn take(&self, kept: &CertificateSecret) -> Result<(), Error> {
        let Some(credentials) = kept.credentials()? else { return Ok(()) };
        check_subject(&credentials, Role::Member, &self.member)?;
        if self.identity.credentials().is_none_or(|own| own.renew_at() != credentials.renew_at()) {
            self.identity.replace(credentials);
        }
        Ok(())
    }

    fn not_enrolled(&self, why: &'static str) -> Error {
        Error::NotEnrolled { why, member: self.member.clone() }
    }
}

/// Reads the certificate of a folder, which must be of this role and name.
pub(crate) fn load(dir: &Path, role: Role, name: &str) -> Result<Credentials, Error> {
    let credentials = Credentials::from_dir(dir)?;
    check_subject(&credentials, role, name)?;
    Ok(credentials)
}

/// Checks that a certificate is of this role and name.
fn check_subject(credentials: &Credentials, role: Role, name: &str) -> Result<(), Error> {
    let subject = credentials.subject();
    if subject.role == role && subject.name == name {
        return Ok(());
    }
    let found = format!("{} '{}'", word(subject.role), subject.name);
    Err(Error::Subject { found, wanted: format!("{} '{name}'", word(role)) })
}

fn word(role: Role) -> &'static str {
    match role {
        Role::Replica => "replica",
        Role::Member => "member",
        Role::Host => "host",
    }
}

impl Token {
    /// The token of an enrolment; none while there is none.
    fn of(secret: &Secret) -> Option<Self> {
        let data = secret.data.as_ref()?;
        let text = String::from_utf8(data.get(TOKEN_KEY)?.0.clone()).ok()?.trim().to_owned();
        let authorities = data.get(AUTHORITIES_KEY)?.0.clone();
        (!text.is_empty()).then(|| Self { hash: short_sha256(&text), text, authorities })
    }
}
