//! A certificate, its key, and the authorities that we trust.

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

use crate::authority::BACKDATED;
use crate::{Peer, Role};

/// The reason why credentials can't be used.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the names of the fields say it")]
pub enum Error {
    /// A file can't be read.
    #[error("failed to read '{path}'")]
    Read { path: PathBuf, source: std::io::Error },
    /// A file is no PEM.
    #[error("failed to parse {what} as PEM")]
    Pem { what: &'static str, source: rustls::pki_types::pem::Error },
    /// A file holds no certificate.
    #[error("there is no certificate in {what}")]
    Empty { what: &'static str },
    /// The certificate's subject is not one of ours.
    #[error("the certificate's subject has no organization and common name of a replica, member or host")]
    Subject,
    /// The certificates don't fit each other, or the key doesn't fit.
    #[error("failed to set up TLS")]
    Tls(#[from] rustls::Error),
    /// The verifier refuses the authority.
    #[error("failed to set up the check of certificates")]
    Verifier(#[from] rustls::server::VerifierBuilderError),
    /// The HTTP client can't be built.
    #[error("failed to build the client")]
    Client(#[from] reqwest::Error),
}

/// The authorities that are trusted, as certificates in PEM: who is a replica must be of one of `replicas`, who is a
/// member or a host of one of `members`. Without any, nobody is trusted to have that role.
#[derive(Clone, Copy, Debug)]
pub struct TrustedAuthorities<'a> {
    /// The authorities of replicas.
    pub replicas: &'a [u8],
    /// The authorities of members.
    pub members: &'a [u8],
}

/// The authorities of one role, ready for both directions.
#[derive(Clone, Debug)]
pub(crate) struct Anchors {
    pub(crate) roots: Arc<RootCertStore>,
    /// The check of callers; none where nobody is trusted.
    pub(crate) callers: Option<Arc<dyn ClientCertVerifier>>,
}

impl Anchors {
    pub(crate) fn of(what: &'static str, authorities: &[u8]) -> Result<Self, Error> {
        let mut roots = RootCertStore::empty();
        for trusted in certificates(what, authorities)? {
            roots.add(trusted)?;
        }
        let roots = Arc::new(roots);
        let checker = || WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), provider()).build();
        let callers = if roots.is_empty() { None } else { Some(checker()?) };
        Ok(Self { roots, callers })
    }
}

/// A certificate with its key, and the authorities that the other side's must be of.
pub struct Credentials {
    pub(crate) key: Arc<CertifiedKey>,
    replicas: Anchors,
    members: Anchors,
    subject: Peer,
    /// The times from and until which the certificate is valid.
    valid: (SystemTime, SystemTime),
}

impl std::fmt::Debug for Credentials {
    /// Leaves the key out.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Credentials").field("subject", &self.subject).finish_non_exhaustive()
    }
}

impl Credentials {
    /// Reads `ca.crt`, `tls.crt` and `tls.key`, the names that a `kubernetes.io/tls` Secret has.
    pub fn from_dir(dir: &Path) -> Result<Self, Error> {
        let read = |name: &str| {
            let path = dir.join(name);
            std::fs::read(&path).map_err(|source| Error::Read { path, source })
        };
        Self::from_pem(&read("ca.crt")?, &read("tls.crt")?, &read("tls.key")?)
    }

    /// Parses the same from PEM: one authority for both roles.
    pub fn from_pem(authority: &[u8], certificate: &[u8], key: &[u8]) -> Result<Self, Error> {
        if certificates("the authority's file", authority)?.is_empty() {
            return Err(Error::Empty { what: "the authority's file" });
        }
        Self::with_trusted(TrustedAuthorities { replicas: authority, members: authority }, certificate, key)
    }

    /// Parses a certificate and its key from PEM, with authorities of each role.
    pub fn with_trusted(trusted: TrustedAuthorities<'_>, certificate: &[u8], key: &[u8]) -> Result<Self, Error> {
        let what = "the certificate's file";
        let chain = certificates(what, certificate)?;
        let leaf = chain.first().ok_or(Error::Empty { what })?;
        let subject = Peer::of(leaf).ok_or(Error::Subject)?;
        let valid = validity(leaf).ok_or(Error::Subject)?;
        let key = PrivateKeyDer::from_pem_slice(key).map_err(|source| Error::Pem { what: "the key", source })?;
        Ok(Self {
            key: Arc::new(CertifiedKey::from_der(chain, key, &provider())?),
            replicas: Anchors::of("the replicas' authorities", trusted.replicas)?,
            members: Anchors::of("the members' authorities", trusted.members)?,
            subject,
            valid,
        })
    }

    /// Our own role and name, as the certificate says.
    pub fn subject(&self) -> &Peer {
        &self.subject
    }

    /// The time at which a certificate that an [`Authority`](crate::Authority) signed is to be renewed: two thirds of
    /// its life are over then, and a third is left for a hub that is away.
    pub fn renew_at(&self) -> SystemTime {
        let (from, until) = self.valid;
        let signed = from + BACKDATED;
        signed + until.duration_since(signed).unwrap_or(Duration::ZERO) * 2 / 3
    }

    /// The part of the certificate's life that is left at this time, from 1 to 0.
    pub fn remaining(&self, now: SystemTime) -> f64 {
        let (from, until) = self.valid;
        let left = until.duration_since(now).unwrap_or(Duration::ZERO).as_secs_f64();
        let life = until.duration_since(from).unwrap_or(Duration::ZERO).as_secs_f64();
        (left / life.max(1.0)).clamp(0.0, 1.0)
    }

    /// True if the certificate is of no use any more.
    pub fn is_expired(&self, now: SystemTime) -> bool {
        now >= self.valid.1
    }

    pub(crate) fn anchors(&self, role: Role) -> &Anchors {
        match role {
            Role::Replica => &self.replicas,
            Role::Member | Role::Host => &self.members,
        }
    }
}

fn certificates(what: &'static str, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, Error> {
    let parsed: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    parsed.map_err(|source| Error::Pem { what, source })
}

/// The times from and until which a certificate is valid.
pub(crate) fn validity(certificate: &CertificateDer<'_>) -> Option<(SystemTime, SystemTime)> {
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate).ok()?;
    // What began before 1970 is as good as what began then.
    let at = |seconds: i64| SystemTime::UNIX_EPOCH + Duration::from_secs(u64::try_from(seconds).unwrap_or(0));
    let validity = parsed.validity();
    Some((at(validity.not_before.timestamp()), at(validity.not_after.timestamp())))
}

/// Named, not taken from the process: several providers may be compiled in, and then rustls refuses to choose.
pub(crate) fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// Protocols that both sides speak, the better one first.
pub(crate) fn protocols() -> Vec<Vec<u8>> {
    vec![b"h2".to_vec(), b"http/1.1".to_vec()]
}
