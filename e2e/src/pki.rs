//! Certificates: one authority, and what it signs.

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

/// Organization of the controller's replicas.
pub const REPLICA_ORGANIZATION: &str = "rollout.example.com:replicas";
/// Organization of members' agents.
pub const MEMBER_ORGANIZATION: &str = "rollout.example.com:members";

/// Organization of hosts, which look after members without an agent.
pub const HOST_ORGANIZATION: &str = "rollout.example.com:hosts";

/// A certificate authority with its key.
#[derive(Debug)]
pub struct Authority {
    certificate: String,
    /// The authority of the servers that its clients trust, PEM.
    servers: String,
    issuer: Issuer<'static, KeyPair>,
}

/// A certificate with its key, both PEM.
#[derive(Clone, Debug)]
pub struct Pair {
    /// The certificate.
    pub certificate: String,
    /// The pair's private key (PKCS #8).
    pub key: String,
}

impl Authority {
    /// A new authority. Certificates get rcgen's validity, which outlives any playground.
    pub fn new(name: &str) -> Result<Self> {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, name);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = KeyPair::generate().context("failed to make the key of an authority")?;
        let certificate = params.self_signed(&key).context("failed to sign an authority")?.pem();
        Ok(Self { servers: certificate.clone(), certificate, issuer: Issuer::new(params, key) })
    }

    /// An authority that somebody else has made, whose clients trust the authority `servers`. All three are PEM.
    pub fn read(certificate: &str, key: &str, servers: String) -> Result<Self> {
        let key = KeyPair::from_pem(key).context("failed to read an authority's key")?;
        let issuer = Issuer::from_ca_cert_pem(certificate, key).context("failed to read an authority")?;
        Ok(Self { certificate: certificate.to_owned(), servers, issuer })
    }

    /// A new certificate as the texts of a `kubernetes.io/tls` Secret.
    pub fn files(&self, organization: &str, common_name: &str) -> Result<serde_json::Value> {
        let Pair { certificate, key } = self.issue(organization, common_name)?;
        Ok(serde_json::json!({"ca.crt": self.certificate, "tls.crt": certificate, "tls.key": key}))
    }

    /// The authority's own certificate, PEM.
    pub fn certificate(&self) -> &str {
        &self.certificate
    }

    /// Signs a certificate for a server on this machine that is also a client.
    pub fn issue(&self, organization: &str, common_name: &str) -> Result<Pair> {
        self.issue_with(organization, common_name, &[])
    }

    /// Signs a certificate with further names that the server may be called by.
    pub fn issue_with(&self, organization: &str, common_name: &str, names: &[&str]) -> Result<Pair> {
        self.sign(organization, common_name, names, |_| {})
    }

    /// Signs a certificate that has ended long ago.
    pub fn issue_expired(&self, organization: &str, common_name: &str) -> Result<Pair> {
        self.sign(organization, common_name, &[], |params| params.not_after = date_time_ymd(2001, 1, 1))
    }

    /// A client that shows this certificate.
    pub fn client(&self, pair: &Pair) -> Result<Client> {
        let identity = Identity::from_pem(format!("{}{}", pair.key, pair.certificate).as_bytes());
        self.build(Client::builder().identity(identity.context("a certificate that no client can use")?))
    }

    /// A client without a certificate.
    pub fn stranger(&self) -> Result<Client> {
        self.build(Client::builder())
    }

    fn build(&self, builder: ClientBuilder) -> Result<Client> {
        let authority = Certificate::from_pem(self.servers.as_bytes());
        let builder = builder.no_proxy().tls_certs_only([authority.context("an authority that no client can use")?]);
        // A replica is known by its subject, wherever it listens.
        builder.tls_danger_accept_invalid_hostnames(true).build().context("failed to make a client")
    }

    fn sign(
        &self,
        organization: &str,
        common_name: &str,
        names: &[&str],
        change: impl FnOnce(&mut CertificateParams),
    ) -> Result<Pair> {
        let all = ["127.0.0.1", "localhost"].iter().chain(names).map(|name| (*name).to_owned());
        let mut params =
            CertificateParams::new(all.collect::<Vec<_>>()).context("a name that no certificate can hold")?;
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::OrganizationName, organization);
        params.distinguished_name.push(DnType::CommonName, common_name);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = true;
        change(&mut params);
        let key = KeyPair::generate().context("failed to make a key")?;
        let certificate = params.signed_by(&key, &self.issuer).context("failed to sign a certificate")?;
        Ok(Pair { certificate: certificate.pem(), key: key.serialize_pem() })
    }

    /// Writes `ca.crt`, `tls.crt` and `tls.key`, named as in a `kubernetes.io/tls` Secret, into `folder`.
    pub fn write(&self, pair: &Pair, folder: &Path) -> Result<()> {
        disk::create_folder(folder)?;
        write_secret(&folder.join("ca.crt"), &self.certificate)?;
        write_secret(&folder.join("tls.crt"), &pair.certificate)?;
        write_secret(&folder.join("tls.key"), &pair.key)
    }
}

/// A key pair for signing service account tokens, as (private, public) PEM.
pub fn signing_key() -> Result<(String, String)> {
    let key = KeyPair::generate().context("failed to make a signing key")?;
    Ok((key.serialize_pem(), key.public_key_pem()))
}

/// Writes a file that only its owner can read.
pub fn write_secret(path: &Path, text: &str) -> Result<()> {
    let say = || format!("failed to write \"{}\"", path.display());
    let mut options = OpenOptions::new();
    options.create(true).truncate(true).write(true).mode(0o600);
    options.open(path).with_context(say)?.write_all(text.as_bytes()).with_context(say)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn a_folder_of_credentials_is_complete_and_private() {
        let authority = Authority::new("test").unwrap();
        let pair = authority.issue(MEMBER_ORGANIZATION, "member-1").unwrap();
        let folder = tempfile::tempdir().unwrap();
        authority.write(&pair, folder.path()).unwrap();
        for name in ["ca.crt", "tls.crt", "tls.key"] {
            let mode = std::fs::metadata(folder.path().join(name)).unwrap().permissions().mode();
            assert_eq!(mode & 0o777, 0o600, "{name}");
        }
        assert!(pair.key.starts_with("-----BEGIN PRIVATE KEY-----"));
    }
}
