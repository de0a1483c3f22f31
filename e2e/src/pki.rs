//! A test CA and the certificates it issues.

use std::fs::OpenOptions;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use anyhow::{Context as _, Result};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, date_time_ymd,
};
use reqwest::{Certificate, Client, ClientBuilder, Identity};

use crate::disk;

/// Subject organization of controller replicas.
pub const REPLICA_ORGANIZATION: &str = "rollout.example.com:replicas";
/// Subject organization of agents.
pub const MEMBER_ORGANIZATION: &str = "rollout.example.com:members";

/// Subject organization of remote agents, which manage agentless members.
pub const REMOTE_AGENT_ORGANIZATION: &str = "rollout.example.com:remote-agents";

/// A CA certificate with its signing key.
#[derive(Debug)]
pub struct CertificateAuthority {
    certificate: String,
    /// CA certificate that this CA's clients use to verify servers, PEM-encoded.
    server_ca: String,
    issuer: Issuer<'static, KeyPair>,
}

/// A certificate and its private key, PEM-encoded.
#[derive(Clone, Debug)]
pub struct CertifiedKey {
    /// The certificate.
    pub certificate: String,
    /// The private key (PKCS #8).
    pub key: String,
}

impl CertificateAuthority {
    /// Creates a self-signed CA. Certificates get rcgen's default validity, which outlasts any playground.
    pub fn new(name: &str) -> Result<Self> {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, name);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = KeyPair::generate().context("failed to generate the CA key")?;
        let certificate = params.self_signed(&key).context("failed to sign the CA certificate")?.pem();
        Ok(Self { server_ca: certificate.clone(), certificate, issuer: Issuer::new(params, key) })
    }

    /// Loads an existing CA whose clients verify servers against `server_ca`. All arguments are PEM-encoded.
    pub fn from_pem(certificate: &str, key: &str, server_ca: String) -> Result<Self> {
        let key = KeyPair::from_pem(key).context("failed to parse the CA key")?;
        let issuer = Issuer::from_ca_cert_pem(certificate, key).context("failed to parse the CA certificate")?;
        Ok(Self { certificate: certificate.to_owned(), server_ca, issuer })
    }

    /// Issues a certificate and returns it as the `stringData` of a `kubernetes.io/tls` Secret.
    pub fn issue_secret_data(&self, organization: &str, common_name: &str) -> Result<serde_json::Value> {
        let CertifiedKey { certificate, key } = self.issue(organization, common_name)?;
        Ok(serde_json::json!({"ca.crt": self.certificate, "tls.crt": certificate, "tls.key": key}))
    }

    /// Returns the CA certificate, PEM-encoded.
    pub fn certificate(&self) -> &str {
        &self.certificate
    }

    /// Issues a localhost certificate for both server and client authentication.
    pub fn issue(&self, organization: &str, common_name: &str) -> Result<CertifiedKey> {
        self.issue_with(organization, common_name, &[])
    }

    /// Issues a certificate with additional subject alternative names.
    pub fn issue_with(&self, organization: &str, common_name: &str, names: &[&str]) -> Result<CertifiedKey> {
        self.sign(organization, common_name, names, |_| {})
    }

    /// Issues an expired certificate.
    pub fn issue_expired(&self, organization: &str, common_name: &str) -> Result<CertifiedKey> {
        self.sign(organization, common_name, &[], |params| params.not_after = date_time_ymd(2001, 1, 1))
    }

    /// Creates an HTTP client that presents the given certificate.
    pub fn client(&self, pair: &CertifiedKey) -> Result<Client> {
        self.client_from(Client::builder(), pair)
    }

    /// Like [`Self::client`], with the settings of `builder`.
    pub(crate) fn client_from(&self, builder: ClientBuilder, pair: &CertifiedKey) -> Result<Client> {
        let identity = Identity::from_pem(format!("{}{}", pair.key, pair.certificate).as_bytes());
        self.build_client(builder.identity(identity.context("invalid client certificate")?))
    }

    /// Creates an HTTP client that presents no certificate.
    pub fn anonymous_client(&self) -> Result<Client> {
        self.build_client(Client::builder())
    }

    fn build_client(&self, builder: ClientBuilder) -> Result<Client> {
        let ca = Certificate::from_pem(self.server_ca.as_bytes());
        let builder = builder.no_proxy().tls_certs_only([ca.context("invalid server CA certificate")?]);
        // Replicas are identified by certificate subject, not by address.
        builder.tls_danger_accept_invalid_hostnames(true).build().context("failed to create an HTTP client")
    }

    fn sign(
        &self,
        organization: &str,
        common_name: &str,
        names: &[&str],
        customize: impl FnOnce(&mut CertificateParams),
    ) -> Result<CertifiedKey> {
        let all = ["127.0.0.1", "localhost"].iter().chain(names).map(|name| (*name).to_owned());
        let mut params = CertificateParams::new(all.collect::<Vec<_>>()).context("invalid subject alternative name")?;
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::OrganizationName, organization);
        params.distinguished_name.push(DnType::CommonName, common_name);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = true;
        customize(&mut params);
        let key = KeyPair::generate().context("failed to generate a key")?;
        let certificate = params.signed_by(&key, &self.issuer).context("failed to sign a certificate")?;
        Ok(CertifiedKey { certificate: certificate.pem(), key: key.serialize_pem() })
    }

    /// Writes `ca.crt`, `tls.crt` and `tls.key` into `dir`, as in a `kubernetes.io/tls` Secret.
    pub fn write(&self, pair: &CertifiedKey, dir: &Path) -> Result<()> {
        disk::create_dir(dir)?;
        write_secret(&dir.join("ca.crt"), &self.certificate)?;
        write_secret(&dir.join("tls.crt"), &pair.certificate)?;
        write_secret(&dir.join("tls.key"), &pair.key)
    }
}

/// Generates a key pair for signing service account tokens. Returns the PEM-encoded private and public key.
pub fn signing_key() -> Result<(String, String)> {
    let key = KeyPair::generate().context("failed to generate a signing key")?;
    Ok((key.serialize_pem(), key.public_key_pem()))
}

/// Writes a file that only its owner can read.
pub fn write_secret(path: &Path, text: &str) -> Result<()> {
    let context = || format!("failed to write \"{}\"", path.display());
    let mut options = OpenOptions::new();
    options.create(true).truncate(true).write(true).mode(0o600);
    options.open(path).with_context(context)?.write_all(text.as_bytes()).with_context(context)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn credential_files_are_complete_and_private() {
        let ca = CertificateAuthority::new("test").unwrap();
        let pair = ca.issue(MEMBER_ORGANIZATION, "member-1").unwrap();
        let dir = tempfile::tempdir().unwrap();
        ca.write(&pair, dir.path()).unwrap();
        for name in ["ca.crt", "tls.crt", "tls.key"] {
            let mode = std::fs::metadata(dir.path().join(name)).unwrap().permissions().mode();
            assert_eq!(mode & 0o777, 0o600, "{name}");
        }
        assert!(pair.key.starts_with("-----BEGIN PRIVATE KEY-----"));
    }
}
