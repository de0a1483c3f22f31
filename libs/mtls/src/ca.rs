//! Certificate authorities for replicas and members, and certificate signing requests (CSRs).

use std::time::{Duration, SystemTime};

use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, DistinguishedName, DnType, DnValue,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose, PublicKeyData as _,
};

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;

use crate::{Peer, Role};

/// How far `notBefore` is backdated, to tolerate member clocks that are behind.
pub(crate) const BACKDATE: Duration = Duration::from_mins(5);

/// An error from creating or signing a certificate.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A key, certificate or CSR is malformed, or the CSR's signature is invalid.
    #[error("failed to {operation}")]
    Malformed {
        /// The operation that failed.
        operation: &'static str,
        /// The underlying error.
        source: rcgen::Error,
    },
    /// No CA is available.
    #[error("no CA is available to sign the certificate")]
    MissingCa,
    /// The private key of a CA does not belong to its certificate.
    #[error("the CA key does not match the CA certificate")]
    KeyMismatch,
    /// The name in the CSR does not match the client that sent it.
    #[error("the CSR is for '{requested}', but the caller is '{caller}'")]
    NameMismatch {
        /// The name in the CSR.
        requested: String,
        /// The client's authenticated name.
        caller: String,
    },
}

fn malformed(operation: &'static str) -> impl Fn(rcgen::Error) -> Error {
    move |source| Error::Malformed { operation, source }
}

/// Generates a private key in PEM.
pub fn generate_key() -> Result<String, Error> {
    Ok(KeyPair::generate().map_err(malformed("generate a key"))?.serialize_pem())
}

/// Creates a CSR for `name`, signed by `key`. Both the key and the result are PEM.
pub fn create_csr(key: &str, name: &str) -> Result<String, Error> {
    let key = KeyPair::from_pem(key).map_err(malformed("parse the key"))?;
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    let malformed = malformed("create the CSR");
    params.serialize_request(&key).and_then(|csr| csr.pem()).map_err(malformed)
}

/// The DNS name in the certificate of every replica, for clients that verify a name, such as Prometheus.
pub const REPLICA_DNS_NAME: &str = "global-controller.rollout.example.com";

/// A parsed CSR with a verified signature, which proves possession of the private key.
#[derive(Debug)]
pub struct Csr(CertificateSigningRequestParams);

impl Csr {
    /// Parses a PEM CSR and verifies its signature.
    pub fn parse(text: &str) -> Result<Self, Error> {
        CertificateSigningRequestParams::from_pem(text).map(Self).map_err(malformed("parse the CSR"))
    }

    /// Returns the requested common name.
    pub fn name(&self) -> &str {
        match self.0.params.distinguished_name.get(&DnType::CommonName) {
            Some(DnValue::Utf8String(name)) => name,
            _ => "",
        }
    }

    /// Returns the public key.
    pub fn public_key(&self) -> &[u8] {
        self.0.public_key.der_bytes()
    }
}

/// A CA certificate with its private key.
#[derive(Debug)]
pub struct CertificateAuthority {
    certificate: String,
    issuer: Issuer<'static, KeyPair>,
    expires: SystemTime,
}

impl CertificateAuthority {
    /// Creates a self-signed CA for certificates of `role`.
    pub fn new(role: Role, now: SystemTime, lifetime: Duration) -> Result<Self, Error> {
        let key = KeyPair::generate().map_err(malformed("generate a key"))?;
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.distinguished_name = DistinguishedName::new();
        // Successive CAs have distinct names, so that a certificate identifies its issuer.
        let created_millis = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_millis();
        params.distinguished_name.push(DnType::CommonName, format!("{} {created_millis}", role.organization()));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        params.not_before = (now - BACKDATE).into();
        params.not_after = (now + lifetime).into();
        let certificate = params.self_signed(&key).map_err(malformed("self-sign the CA certificate"))?.pem();
        Ok(Self { certificate, issuer: Issuer::new(params, key), expires: now + lifetime })
    }

    /// Parses a CA certificate and key from PEM.
    ///
    /// # Errors
    ///
    /// Fails if the certificate or the key is malformed, or if the key belongs to another certificate.
    pub fn from_pem(certificate: &str, key: &str) -> Result<Self, Error> {
        let key = KeyPair::from_pem(key).map_err(malformed("parse the CA key"))?;
        let issuer = Issuer::from_ca_cert_pem(certificate, key).map_err(malformed("parse the CA certificate"))?;
        let der = CertificateDer::from_pem_slice(certificate.as_bytes()).map_err(|_| Error::MissingCa)?;
        let (_, parsed) = x509_parser::parse_x509_certificate(&der).map_err(|_| Error::MissingCa)?;
        if *parsed.public_key().subject_public_key.data != *issuer.key().der_bytes() {
            return Err(Error::KeyMismatch);
        }
        let (_, expires) = validity(&der).ok_or(Error::MissingCa)?;
        Ok(Self { certificate: certificate.to_owned(), issuer, expires })
    }

    /// Returns the CA certificate in PEM.
    pub fn certificate(&self) -> &str {
        &self.certificate
    }

    /// Returns the CA's expiry time, after which no certificate that it signed is valid.
    pub fn expires(&self) -> SystemTime {
        self.expires
    }

    /// Returns the CA's private key in PEM.
    pub fn key(&self) -> String {
        self.issuer.key().serialize_pem()
    }

    /// Signs a certificate for `subject` and returns it in PEM. Only the public key is taken from the CSR.
    pub fn sign(&self, csr: &Csr, subject: &Peer, now: SystemTime, lifetime: Duration) -> Result<String, Error> {
        if csr.name() != subject.name {
            return Err(Error::NameMismatch { requested: csr.name().to_owned(), caller: subject.name.clone() });
        }
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::OrganizationName, subject.role.organization());
        params.distinguished_name.push(DnType::CommonName, subject.name.as_str());
        if subject.enrolled_at > 0 {
            params.distinguished_name.push(DnType::OrganizationalUnitName, subject.enrolled_at.to_string());
        }
        if subject.role == Role::Replica {
            let name = REPLICA_DNS_NAME.try_into().map_err(malformed("add the DNS name"))?;
            params.subject_alt_names = vec![rcgen::SanType::DnsName(name)];
        }
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = true;
        params.not_before = (now - BACKDATE).into();
        params.not_after = (now + lifetime).into();
        let signed = params.signed_by(&csr.0.public_key, &self.issuer);
        Ok(signed.map_err(malformed("sign the certificate"))?.pem())
    }
}

/// Returns the `notBefore` and `notAfter` times of a certificate.
pub(crate) fn validity(certificate: &CertificateDer<'_>) -> Option<(SystemTime, SystemTime)> {
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate).ok()?;
    // Times before 1970 are clamped to the epoch.
    let to_system_time =
        |seconds: i64| SystemTime::UNIX_EPOCH + Duration::from_secs(u64::try_from(seconds).unwrap_or(0));
    let validity = parsed.validity();
    Some((to_system_time(validity.not_before.timestamp()), to_system_time(validity.not_after.timestamp())))
}
