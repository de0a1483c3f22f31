//! The Secret `cluster-agent-tls`, which holds the member's key and certificate.
//!
//! A new key is persisted before the hub is asked to sign it, so that any pod can repeat the request if the response is
//! lost.

use std::collections::BTreeMap;
use std::time::SystemTime;

use crds::{AGENT_MANAGER, CA_BUNDLE_KEY, IssuedCertificate};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use kube::api::PostParams;
use mtls::{CaBundles, Credentials};

use super::Error;
use crate::cluster::call;

/// The name of the Secret, which the chart's Role refers to.
const SECRET_NAME: &str = "cluster-agent-tls";
/// The data keys of the certificate and private key, as in a `kubernetes.io/tls` Secret.
const CERTIFICATE: &str = "tls.crt";
const KEY: &str = "tls.key";
/// The data key of the pending private key.
const NEXT_KEY: &str = "next.key";
/// The data key of the hash of the token that the member enrolled with.
const TOKEN_HASH: &str = "token-hash";

/// An enrollment token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct EnrollmentToken {
    pub hash: String,
    pub text: String,
    /// The PEM-encoded CA certificates of the replicas.
    pub ca_bundle: Vec<u8>,
}

/// The next action for the certificate.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum CertificateAction<'a> {
    /// The certificate is valid and not due for renewal.
    Keep,
    /// The certificate is due for renewal.
    Renew,
    /// An unused token is available, for either a first or a repeated enrollment.
    Enroll(&'a EnrollmentToken),
    /// There is no usable certificate and no unused token.
    Expired,
}

/// The Secret as it was read. Writing it back fails if it has changed in the meantime.
#[derive(Clone, Debug, Default)]
pub(super) struct CertificateSecret(Option<Secret>);

impl CertificateSecret {
    pub async fn read(secrets: &Api<Secret>) -> Result<Self, Error> {
        Ok(Self(call("read the certificate Secret", secrets.get_opt(SECRET_NAME)).await?))
    }

    fn string_value(&self, name: &str) -> Option<String> {
        let bytes = self.0.as_ref()?.data.as_ref()?.get(name)?;
        String::from_utf8(bytes.0.clone()).ok()
    }

    /// Returns the key and certificate, or `None` before the first enrollment.
    pub fn credentials(&self) -> Result<Option<Credentials>, Error> {
        let (Some(certificate), Some(key)) = (self.string_value(CERTIFICATE), self.string_value(KEY)) else {
            return Ok(None);
        };
        let replicas = self.string_value(CA_BUNDLE_KEY).unwrap_or_default();
        let trusted = CaBundles { replicas: replicas.as_bytes(), members: &[] };
        Ok(Some(Credentials::with_ca_bundles(trusted, certificate.as_bytes(), key.as_bytes())?))
    }

    /// Returns the action to take at `now`.
    pub fn next_action<'a>(&self, token: Option<&'a EnrollmentToken>, now: SystemTime) -> CertificateAction<'a> {
        let used_token_hash = self.string_value(TOKEN_HASH);
        match (self.credentials(), token) {
            (_, Some(token)) if used_token_hash.as_ref() != Some(&token.hash) => CertificateAction::Enroll(token),
            (Ok(Some(current)), _) if current.renew_at() > now => CertificateAction::Keep,
            (Ok(Some(current)), _) if !current.is_expired(now) => CertificateAction::Renew,
            _ => CertificateAction::Expired,
        }
    }

    /// Ensures that a pending key is stored, and returns a certificate signing request for it.
    pub async fn with_next_key(self, secrets: &Api<Secret>, member: &str) -> Result<(Self, String), Error> {
        if let Some(key) = self.string_value(NEXT_KEY) {
            return Ok((self, mtls::create_csr(&key, member)?));
        }
        let key = mtls::generate_key()?;
        let request = mtls::create_csr(&key, member)?;
        let stored = self.write(secrets, |data| drop(data.insert(NEXT_KEY.to_owned(), bytes(key)))).await?;
        Ok((stored, request))
    }

    /// Stores the certificate, promotes the pending key, and records the token that was used.
    pub async fn with_certificate(
        self,
        secrets: &Api<Secret>,
        issued: &IssuedCertificate,
        token: Option<&EnrollmentToken>,
    ) -> Result<Self, Error> {
        let IssuedCertificate { certificate, ca_bundle } = issued;
        self.write(secrets, |data| {
            if let Some(key) = data.remove(NEXT_KEY) {
                data.insert(KEY.to_owned(), key);
            }
            data.insert(CERTIFICATE.to_owned(), bytes(certificate.clone()));
            data.insert(CA_BUNDLE_KEY.to_owned(), bytes(ca_bundle.clone()));
            if let Some(token) = token {
                data.insert(TOKEN_HASH.to_owned(), bytes(token.hash.clone()));
            }
        })
        .await
    }

    async fn write(
        self,
        secrets: &Api<Secret>,
        change: impl FnOnce(&mut BTreeMap<String, ByteString>),
    ) -> Result<Self, Error> {
        let parameters = PostParams { field_manager: Some(AGENT_MANAGER.to_owned()), ..PostParams::default() };
        let is_new = self.0.is_none();
        let mut secret = self.0.unwrap_or_default();
        secret.metadata.name = Some(SECRET_NAME.to_owned());
        change(secret.data.get_or_insert_default());
        let written = if is_new {
            call("create the certificate Secret", secrets.create(&parameters, &secret)).await?
        } else {
            call("update the certificate Secret", secrets.replace(SECRET_NAME, &parameters, &secret)).await?
        };
        Ok(Self(Some(written)))
    }
}

fn bytes(text: String) -> ByteString {
    ByteString(text.into_bytes())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use mtls::{CertificateAuthority, Csr, Peer, Role};

    use super::*;

    const HOUR: Duration = Duration::from_hours(1);

    fn token(hash: &str) -> EnrollmentToken {
        EnrollmentToken { hash: hash.to_owned(), text: String::new(), ca_bundle: Vec::new() }
    }

    /// Returns a Secret with a one-hour certificate that was obtained with the token "a".
    fn enrolled(now: SystemTime) -> CertificateSecret {
        let ca = CertificateAuthority::new(Role::Member, now, HOUR).unwrap();
        let key = mtls::generate_key().unwrap();
        let request = Csr::parse(&mtls::create_csr(&key, "east").unwrap()).unwrap();
        let certificate = ca.sign(&request, &Peer::new(Role::Member, "east"), now, HOUR).unwrap();
        let data = [(KEY, key), (CERTIFICATE, certificate), (TOKEN_HASH, "a".to_owned())];
        let data = data.map(|(name, text)| (name.to_owned(), bytes(text))).into();
        CertificateSecret(Some(Secret { data: Some(data), ..Secret::default() }))
    }

    #[test]
    fn certificate_is_kept_then_renewed_then_expired() {
        let now = SystemTime::now();
        let stored = enrolled(now);
        let used = token("a");
        let action_at = |minutes| stored.next_action(Some(&used), now + Duration::from_mins(minutes));
        assert_eq!(
            [39, 41, 61].map(action_at),
            [CertificateAction::Keep, CertificateAction::Renew, CertificateAction::Expired]
        );
    }

    #[test]
    fn unused_token_always_triggers_enrollment() {
        let now = SystemTime::now();
        let stored = enrolled(now);
        let new = token("b");
        assert_eq!(stored.next_action(Some(&new), now), CertificateAction::Enroll(&new));
        assert_eq!(CertificateSecret::default().next_action(Some(&new), now), CertificateAction::Enroll(&new));
        assert_eq!(CertificateSecret::default().next_action(None, now), CertificateAction::Expired);
        assert_eq!(stored.next_action(None, now), CertificateAction::Keep, "the enrollment Secret may be deleted");
    }
}
