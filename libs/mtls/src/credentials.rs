//! A certificate, its private key and the trusted CAs.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rustls::RootCertStore;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::CertifiedKey;

use crate::ca::{BACKDATE, validity};
use crate::{Peer, Role};

/// An error from loading or using credentials.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the field names are self-explanatory")]
pub enum Error {
    /// A file could not be read.
    #[error("failed to read '{path}'")]
    Read { path: PathBuf, source: std::io::Error },
    /// A file is not valid PEM.
    #[error("failed to parse {what} as PEM")]
    Pem { what: &'static str, source: rustls::pki_types::pem::Error },
    /// A file contains no certificate.
    #[error("no certificate found in {what}")]
    Empty { what: &'static str },
    /// The certificate's subject has no known role.
    #[error("the certificate subject lacks the organization and common name of a replica, member or remote agent")]
    Subject,
    /// The certificate chain is invalid or does not match the key.
    #[error("failed to set up TLS")]
    Tls(#[from] rustls::Error),
    /// The verifier rejected the CA.
    #[error("failed to create the certificate verifier")]
    Verifier(#[from] rustls::server::VerifierBuilderError),
    /// The HTTP client could not be built.
    #[error("failed to build the client")]
    Client(#[from] reqwest::Error),
}

/// The trusted CA bundles, in PEM.
///
/// Replica certificates must chain to `replicas`. Member and remote agent certificates must chain to `members`. An
/// empty bundle trusts no peer in that role.
#[derive(Clone, Copy, Debug)]
pub struct CaBundles<'a> {
    /// The CA bundle for replicas.
    pub replicas: &'a [u8],
    /// The CA bundle for members and remote agents.
    pub members: &'a [u8],
}

/// The trust anchors of one role, for verifying both servers and clients.
#[derive(Clone, Debug)]
pub(crate) struct TrustAnchors {
    pub(crate) roots: Arc<RootCertStore>,
    /// The client certificate verifier, or `None` if the bundle is empty.
    pub(crate) client_verifier: Option<Arc<dyn ClientCertVerifier>>,
    /// When the last CA expires, or `None` if the bundle is empty.
    expires: Option<SystemTime>,
}

impl TrustAnchors {
    pub(crate) fn from_pem(what: &'static str, bundle: &[u8]) -> Result<Self, Error> {
        let mut roots = RootCertStore::empty();
        let mut expires = None;
        for trusted in parse_certificates(what, bundle)? {
            expires = expires.max(validity(&trusted).map(|(_, not_after)| not_after));
            roots.add(trusted)?;
        }
        let roots = Arc::new(roots);
        let build_verifier = || WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), provider()).build();
        let client_verifier = if roots.is_empty() { None } else { Some(build_verifier()?) };
        Ok(Self { roots, client_verifier, expires })
    }
}

/// A certificate with its key, and the CAs that peers must chain to.
pub struct Credentials {
    pub(crate) key: Arc<CertifiedKey>,
    replicas: TrustAnchors,
    members: TrustAnchors,
    subject: Peer,
    /// The certificate's `notBefore` and `notAfter` times.
    validity_period: (SystemTime, SystemTime),
}

impl std::fmt::Debug for Credentials {
    /// Omits the private key.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Credentials").field("subject", &self.subject).finish_non_exhaustive()
    }
}

impl Credentials {
    /// Reads `ca.crt`, `tls.crt` and `tls.key`, the file names of a `kubernetes.io/tls` Secret.
    pub fn from_dir(dir: &Path) -> Result<Self, Error> {
        let read = |name: &str| {
            let path = dir.join(name);
            std::fs::read(&path).map_err(|source| Error::Read { path, source })
        };
        Self::from_pem(&read("ca.crt")?, &read("tls.crt")?, &read("tls.key")?)
    }

    /// Parses credentials from PEM, with one CA bundle for all roles.
    pub fn from_pem(ca: &[u8], certificate: &[u8], key: &[u8]) -> Result<Self, Error> {
        if parse_certificates("the CA file", ca)?.is_empty() {
            return Err(Error::Empty { what: "the CA file" });
        }
        Self::with_ca_bundles(CaBundles { replicas: ca, members: ca }, certificate, key)
    }

    /// Parses a certificate and its key from PEM, with a separate CA bundle per role.
    pub fn with_ca_bundles(trusted: CaBundles<'_>, certificate: &[u8], key: &[u8]) -> Result<Self, Error> {
        let what = "the certificate file";
        let chain = parse_certificates(what, certificate)?;
        let leaf = chain.first().ok_or(Error::Empty { what })?;
        let subject = Peer::from_certificate(leaf).ok_or(Error::Subject)?;
        let validity_period = validity(leaf).ok_or(Error::Subject)?;
        let key = PrivateKeyDer::from_pem_slice(key).map_err(|source| Error::Pem { what: "the key", source })?;
        Ok(Self {
            key: Arc::new(CertifiedKey::from_der(chain, key, &provider())?),
            replicas: TrustAnchors::from_pem("the replica CA bundle", trusted.replicas)?,
            members: TrustAnchors::from_pem("the member CA bundle", trusted.members)?,
            subject,
            validity_period,
        })
    }

    /// Returns the role and name in the certificate.
    pub fn subject(&self) -> &Peer {
        &self.subject
    }

    /// Returns when to renew a certificate that a [`CertificateAuthority`](crate::CertificateAuthority) signed.
    ///
    /// This is after two thirds of its lifetime, which leaves one third to ride out a hub outage.
    pub fn renew_at(&self) -> SystemTime {
        let (not_before, not_after) = self.validity_period;
        let signed_at = not_before + BACKDATE;
        signed_at + not_after.duration_since(signed_at).unwrap_or(Duration::ZERO) * 2 / 3
    }

    /// Returns the fraction of the certificate's lifetime that remains at `now`, from 1 to 0.
    pub fn remaining_fraction(&self, now: SystemTime) -> f64 {
        let (not_before, not_after) = self.validity_period;
        let remaining = not_after.duration_since(now).unwrap_or(Duration::ZERO).as_secs_f64();
        let lifetime = not_after.duration_since(not_before).unwrap_or(Duration::ZERO).as_secs_f64();
        (remaining / lifetime.max(1.0)).clamp(0.0, 1.0)
    }

    /// Returns the certificate's `notBefore` and `notAfter` times, in Unix seconds.
    pub fn validity_seconds(&self) -> (u64, u64) {
        (unix_seconds(self.validity_period.0), unix_seconds(self.validity_period.1))
    }

    /// Returns when one of the roles has no valid CA any more, in Unix seconds.
    pub fn ca_expiry_seconds(&self) -> Option<u64> {
        self.replicas.expires.into_iter().chain(self.members.expires).min().map(unix_seconds)
    }

    /// Returns true if the certificate has expired.
    pub fn is_expired(&self, now: SystemTime) -> bool {
        now >= self.validity_period.1
    }

    pub(crate) fn anchors(&self, role: Role) -> &TrustAnchors {
        match role {
            Role::Replica => &self.replicas,
            Role::Member | Role::RemoteAgent => &self.members,
        }
    }
}

fn unix_seconds(time: SystemTime) -> u64 {
    time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs()
}

fn parse_certificates(what: &'static str, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, Error> {
    let parsed: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    parsed.map_err(|source| Error::Pem { what, source })
}

/// Returns the crypto provider. It is named explicitly because rustls has no default if several are compiled in.
pub(crate) fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// Returns the ALPN protocols in order of preference.
pub(crate) fn alpn_protocols() -> Vec<Vec<u8>> {
    vec![b"h2".to_vec(), b"http/1.1".to_vec()]
}
