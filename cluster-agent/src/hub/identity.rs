//! The agent's client certificate, which identifies the member to the hub.
//!
//! The certificate is either provisioned externally into a directory or issued by the hub. For the latter, a user
//! applies the Secret `cluster-agent-enrollment`, which holds a single-use token. The pod that holds the Lease
//! exchanges the token for the first certificate and renews it from then on. The key and certificate are stored in the
//! Secret `cluster-agent-tls`, which all pods read.

mod secret;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use crds::{
    AgentProblem, CA_BUNDLE_KEY, ENROLLMENT_SECRET, EnrollRequest, IssuedCertificate, ProblemReason, ProblemReport,
    RenewRequest, TOKEN_KEY, short_sha256,
};
use k8s_openapi::api::core::v1::Secret;
use kube::{Api, Client};
use mtls::{CaError, Credentials, Identity, Role};

use self::secret::{CertificateAction, CertificateSecret, EnrollmentToken};
use crate::cluster::lease::LeaseWatch;
use crate::cluster::{self, call};
use crate::common::logging::with_causes;
use crate::common::problems::Problems;
use crate::hub::{self, HubClient};

/// The interval between checks of the files or Secrets in the steady state.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// The interval between checks while there is no certificate or its renewal is due.
const FAST_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// An error while loading, obtaining or renewing the certificate.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The certificate is invalid.
    #[error("failed to load the certificate")]
    Credentials(#[from] mtls::Error),
    /// The certificate has the wrong subject.
    #[error("certificate was issued for {found}, expected {expected}")]
    Subject {
        /// The role and name in the certificate.
        found: String,
        /// The expected role and name.
        expected: String,
    },
    /// A request for the Secrets failed.
    #[error(transparent)]
    Cluster(#[from] cluster::Error),
    /// The hub did not issue a certificate.
    #[error("failed to obtain a certificate from the hub")]
    Hub(#[from] hub::Error),
    /// The key or the certificate signing request could not be created.
    #[error("failed to create a certificate signing request")]
    Request(#[from] CaError),
    /// The cluster was never enrolled, or its certificate has expired.
    #[error(
        "{reason}. To create Secret '{ENROLLMENT_SECRET}' for this cluster, run on the hub: {}",
        crds::command!("kubectl clusterrollout enroll {member}", member)
    )]
    NotEnrolled {
        /// The reason.
        reason: &'static str,
        /// The name of this member.
        member: String,
    },
}

/// The settings of a [`CertificateManager`].
#[derive(Clone, Copy, Debug)]
pub struct CertificateSettings<'a> {
    /// The name of this member.
    pub member: &'a str,
    /// The namespace of the enrollment and certificate Secrets.
    pub namespace: &'a str,
    /// The certificate directory, or `None` if the hub issues the certificate.
    pub tls_dir: Option<&'a Path>,
    /// The proxy for connections to the hub.
    pub proxy: Option<&'a str>,
}

/// Loads and renews the agent's certificate.
pub struct CertificateManager {
    identity: Arc<Identity>,
    member: String,
    proxy: Option<String>,
    source: Source,
}

enum Source {
    Dir(PathBuf),
    Hub(Box<HubIssuer>),
}

/// The dependencies for obtaining a certificate from the hub.
struct HubIssuer {
    secrets: Api<Secret>,
    hub: Arc<HubClient>,
    lease_watch: LeaseWatch,
}

/// Returns the identity at startup. A certificate from a directory must already exist, whereas one from the hub is
/// obtained later.
pub fn init(dir: Option<&Path>, role: Role, name: &str) -> Result<Arc<Identity>, Error> {
    match dir {
        Some(dir) => Ok(Identity::new(load(dir, role, name)?)),
        None => Ok(Identity::empty()),
    }
}

impl CertificateManager {
    /// Creates a manager for `identity`. `lease_watch` indicates whether this pod is the one that requests certificates
    /// from the hub.
    pub fn new(
        settings: CertificateSettings<'_>,
        identity: &Arc<Identity>,
        client: &Client,
        hub: &Arc<HubClient>,
        lease_watch: &LeaseWatch,
    ) -> Self {
        let source = match settings.tls_dir {
            Some(dir) => Source::Dir(dir.to_owned()),
            None => Source::Hub(Box::new(HubIssuer {
                secrets: Api::namespaced(client.clone(), settings.namespace),
                hub: Arc::clone(hub),
                lease_watch: lease_watch.clone(),
            })),
        };
        let member = settings.member.to_owned();
        let proxy = settings.proxy.map(str::to_owned);
        Self { identity: Arc::clone(identity), member, proxy, source }
    }

    /// Keeps the certificate up to date. Never returns. Repeated errors are logged once.
    pub async fn run(self: Arc<Self>, problems: Arc<Problems>) {
        let mut last_error = None;
        loop {
            let lease = self.lease_acquired();
            let result = self.reconcile().await;
            problems.record(ProblemReason::EnrollmentFailed, &result);
            match result {
                Ok(()) => last_error = None,
                Err(error) => {
                    let text = with_causes(&error);
                    if last_error.as_ref() != Some(&text) {
                        tracing::warn!(error = text, "failed to load or renew the certificate; retrying");
                        last_error = Some(text);
                    }
                }
            }
            tokio::select! {
                () = tokio::time::sleep(self.next_check_delay()) => {}
                () = lease => {}
            }
        }
    }

    /// Reports a problem without a certificate. Does nothing if there is no enrollment token.
    ///
    /// # Errors
    ///
    /// Fails if the enrollment Secret cannot be read, or the hub does not accept the report.
    pub async fn report_with_token(&self, problem: AgentProblem) -> Result<(), Error> {
        let Source::Hub(issuer) = &self.source else { return Ok(()) };
        let enrollment = call("read the enrollment Secret", issuer.secrets.get_opt(ENROLLMENT_SECRET)).await?;
        let Some(token) = enrollment.as_ref().and_then(EnrollmentToken::from_secret) else { return Ok(()) };
        let client = mtls::anonymous_client(&token.ca_bundle, self.proxy.as_deref())?;
        let member = self.member.clone();
        let problem = Some(problem);
        let token = Some(token.text);
        let report = ProblemReport { member, problem, standby: true, token };
        Ok(HubClient::new(client, issuer.hub.urls().to_vec()).post("/v1/enroll-problem", &report).await?)
    }

    /// Waits until this pod acquires the Lease, because a new token may be waiting. Never completes if the Lease is
    /// already held.
    fn lease_acquired(&self) -> impl Future<Output = ()> {
        let awaited = match &self.source {
            Source::Hub(issuer) if !issuer.lease_watch.is_held() => Some(issuer.lease_watch.clone()),
            Source::Hub(_) | Source::Dir(_) => None,
        };
        async move {
            match awaited {
                Some(mut lease_watch) => lease_watch.acquired().await,
                None => std::future::pending().await,
            }
        }
    }

    fn next_check_delay(&self) -> Duration {
        let renewal = self.identity.credentials().map(|current| current.renew_at());
        let remaining = renewal.map_or(Duration::ZERO, |at| at.duration_since(SystemTime::now()).unwrap_or_default());
        remaining.clamp(FAST_CHECK_INTERVAL, CHECK_INTERVAL)
    }

    async fn reconcile(&self) -> Result<(), Error> {
        let issuer @ HubIssuer { secrets, lease_watch, .. } = match &self.source {
            Source::Dir(dir) => {
                self.identity.replace(load(dir, Role::Member, &self.member)?);
                return Ok(());
            }
            Source::Hub(issuer) => issuer.as_ref(),
        };
        let secret = CertificateSecret::read(secrets).await?;
        // The Secret may be that of an earlier name, which a new token replaces.
        let installed = self.install(&secret);
        if !lease_watch.is_held() {
            return installed;
        }
        let enrollment = call("read the enrollment Secret", secrets.get_opt(ENROLLMENT_SECRET)).await?;
        let token = enrollment.as_ref().and_then(EnrollmentToken::from_secret);
        match secret.next_action(token.as_ref(), SystemTime::now()) {
            CertificateAction::Keep => installed,
            CertificateAction::Renew if installed.is_err() => installed,
            CertificateAction::Expired if token.is_none() => Err(self.not_enrolled("cluster is not enrolled")),
            CertificateAction::Expired => Err(self.not_enrolled("certificate has expired")),
            CertificateAction::Renew => self.renew(issuer, secret).await,
            CertificateAction::Enroll(token) => {
                let Err(enroll_error) = self.enroll(issuer, secret, token).await else { return Ok(()) };
                // An expired token, or an old one restored by a GitOps tool, must not prevent renewal.
                let secret = CertificateSecret::read(secrets).await?;
                // If the hub may have processed the enrollment, a retry needs the same pending key, which a renewal
                // would consume.
                let may_be_enrolled = matches!(&enroll_error, Error::Hub(error) if error.may_have_taken_effect());
                if !may_be_enrolled
                    && installed.is_ok()
                    && secret.next_action(None, SystemTime::now()) == CertificateAction::Renew
                    && let Err(error) = self.renew(issuer, secret).await
                {
                    tracing::debug!(error = with_causes(&error), "fallback certificate renewal also failed");
                }
                Err(enroll_error)
            }
        }
    }

    async fn renew(&self, HubIssuer { secrets, hub, .. }: &HubIssuer, secret: CertificateSecret) -> Result<(), Error> {
        let (secret, request) = secret.with_next_key(secrets, &self.member).await?;
        let issued: IssuedCertificate = hub.request("/v1/renew", &RenewRequest { request }).await?;
        let secret = secret.with_certificate(secrets, &issued, None).await?;
        tracing::info!("renewed the certificate");
        self.install(&secret)
    }

    async fn enroll(
        &self,
        HubIssuer { secrets, hub, .. }: &HubIssuer,
        secret: CertificateSecret,
        token: &EnrollmentToken,
    ) -> Result<(), Error> {
        let (secret, request) = secret.with_next_key(secrets, &self.member).await?;
        let anonymous_hub =
            HubClient::new(mtls::anonymous_client(&token.ca_bundle, self.proxy.as_deref())?, hub.urls().to_vec());
        let issued: IssuedCertificate =
            anonymous_hub.request("/v1/enroll", &EnrollRequest { token: token.text.clone(), request }).await?;
        let secret = secret.with_certificate(secrets, &issued, Some(token)).await?;
        tracing::info!(member = self.member, "enrolled with the hub");
        self.install(&secret)
    }

    /// Installs the credentials from the Secret if they are new.
    fn install(&self, secret: &CertificateSecret) -> Result<(), Error> {
        let Some(credentials) = secret.credentials()? else { return Ok(()) };
        check_subject(&credentials, Role::Member, &self.member)?;
        if self.identity.credentials().is_none_or(|current| current.renew_at() != credentials.renew_at()) {
            self.identity.replace(credentials);
        }
        Ok(())
    }

    fn not_enrolled(&self, reason: &'static str) -> Error {
        Error::NotEnrolled { reason, member: self.member.clone() }
    }
}

/// Loads a certificate from a directory and checks that it has the given role and name.
pub(crate) fn load(dir: &Path, role: Role, name: &str) -> Result<Credentials, Error> {
    let credentials = Credentials::from_dir(dir)?;
    check_subject(&credentials, role, name)?;
    Ok(credentials)
}

/// Checks that a certificate has the given role and name.
fn check_subject(credentials: &Credentials, role: Role, name: &str) -> Result<(), Error> {
    let subject = credentials.subject();
    if subject.role == role && subject.name == name {
        return Ok(());
    }
    let found = format!("{} '{}'", role_name(subject.role), subject.name);
    Err(Error::Subject { found, expected: format!("{} '{name}'", role_name(role)) })
}

fn role_name(role: Role) -> &'static str {
    match role {
        Role::Replica => "replica",
        Role::Member => "member",
        Role::RemoteAgent => "remote agent",
    }
}

impl EnrollmentToken {
    /// Reads the token from the enrollment Secret, if it has one.
    fn from_secret(secret: &Secret) -> Option<Self> {
        let data = secret.data.as_ref()?;
        let text = String::from_utf8(data.get(TOKEN_KEY)?.0.clone()).ok()?.trim().to_owned();
        let ca_bundle = data.get(CA_BUNDLE_KEY)?.0.clone();
        (!text.is_empty()).then(|| Self { hash: short_sha256(&text), text, ca_bundle })
    }
}
