//! Secret `cluster-agent-tls`: key and certificate of the member. Does I/O, except for the choice of the next
//! step.
//!
//! A new key is written down before the hub is asked to certify it. So an answer that got lost can be asked for again,
//! also by another pod.

use std::collections::BTreeMap;
use std::time::SystemTime;

use crds::{AGENT_MANAGER, AUTHORITIES_KEY, IssuedCertificate};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use kube::api::PostParams;
use mutual_tls::{Credentials, TrustedAuthorities};

use super::Error;
use crate::cluster::call;

/// Name of the Secret, which the chart's role names.
const NAME: &str = "cluster-agent-tls";
/// Names of certificate and key, as in a `kubernetes.io/tls` Secret.
const CERTIFICATE: &str = "tls.crt";
const KEY: &str = "tls.key";
/// Name of the key that is to follow.
const NEXT_KEY: &str = "next.key";
/// Name of the hash of the token with which the member was enrolled.
const TOKEN: &str = "token-hash";

/// The token of an enrolment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Token {
    pub hash: String,
    pub text: String,
    /// The replicas' authorities, PEM.
    pub authorities: Vec<u8>,
}

/// The next thing to do about the certificate.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step<'a> {
    /// The certificate is good.
    Keep,
    /// Another one is due.
    Renew,
    /// Somebody has enrolled the cluster, for the first time or anew.
    Enrol(&'a Token),
    /// There is none, or none that is of use, and nobody has enrolled the cluster since.
    Expired,
}

/// The Secret as it was read; writing it back fails when somebody else wrote in between.
#[derive(Clone, Debug, Default)]
pub(super) struct CertificateSecret(Option<Secret>);

impl CertificateSecret {
    pub async fn read(secrets: &Api<Secret>) -> Result<Self, Error> {
        Ok(Self(call("read the certificate", secrets.get_opt(NAME)).await?))
    }

    fn text(&self, name: &str) -> Option<String> {
        let bytes = self.0.as_ref()?.data.as_ref()?.get(name)?;
        String::from_utf8(bytes.0.clone()).ok()
    }

    /// Key and certificate; none before the first enrolment.
    pub fn credentials(&self) -> Result<Option<Credentials>, Error> {
        let (Some(certificate), Some(key)) = (self.text(CERTIFICATE), self.text(KEY)) else { return Ok(None) };
        let replicas = self.text(AUTHORITIES_KEY).unwrap_or_default();
        let trusted = TrustedAuthorities { replicas: replicas.as_bytes(), members: &[] };
        Ok(Some(Credentials::with_trusted(trusted, certificate.as_bytes(), key.as_bytes())?))
    }

    /// The step to take now.
    pub fn step<'a>(&self, token: Option<&'a Token>, now: SystemTime) -> Step<'a> {
        let used = self.text(TOKEN);
        match (self.credentials(), token) {
            (_, Some(token)) if used.as_ref() != Some(&token.hash) => Step::Enrol(token),
            (Ok(Some(own)), _) if own.renew_at() > now => Step::Keep,
            (Ok(Some(own)), _) if !own.is_expired(now) => Step::Renew,
            _ => Step::Expired,
        }
    }

    /// Makes sure that there is a key to follow; answers a request for it.
    pub async fn with_next_key(self, secrets: &Api<Secret>, member: &str) -> Result<(Self, String), Error> {
        if let Some(key) = self.text(NEXT_KEY) {
            return Ok((self, mutual_tls::request(&key, member)?));
        }
        let key = mutual_tls::new_key()?;
        let request = mutual_tls::request(&key, member)?;
        let kept = self.write(secrets, |data| drop(data.insert(NEXT_KEY.to_owned(), bytes(key)))).await?;
        Ok((kept, request))
    }

    /// Takes the certificate for the key that was to follow, and notes the token that was used for it.
    pub async fn with_certificate(
        self,
        secrets: &Api<Secret>,
        issued: &IssuedCertificate,
        token: Option<&Token>,
    ) -> Result<Self, Error> {
        let IssuedCertificate { certificate, authorities } = issued;
        self.write(secrets, |data| {
            if let Some(key) = data.remove(NEXT_KEY) {
                data.insert(KEY.to_owned(), key);
            }
            data.insert(CERTIFICATE.to_owned(), bytes(certificate.clone()));
            data.insert(AUTHORITIES_KEY.to_owned(), bytes(authorities.clone()));
            if let Some(token) = token {
                data.insert(TOKEN.to_owned(), bytes(token.hash.clone()));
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
        secret.metadata.name = Some(NAME.to_owned());
        change(secret.data.get_or_insert_default());
        let written = if is_new {
            call("create the Secret of the certificate", secrets.create(&parameters, &secret)).await?
        } else {
            call("write the Secret of the certificate", secrets.replace(NAME, &parameters, &secret)).await?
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

    use mutual_tls::{Authority, Peer, Request, Role};

    use super::*;

    const HOUR: Duration = Duration::from_hours(1);

    fn token(hash: &str) -> Token {
        Token { hash: hash.to_owned(), text: String::new(), authorities: Vec::new() }
    }

    /// A Secret with a certificate for an hour, which the token "a" has brought.
    fn enrolled(now: SystemTime) -> CertificateSecret {
        let authority = Authority::new(Role::Member, now, HOUR).unwrap();
        let key = mutual_tls::new_key().unwrap();
        let request = Request::parse(&mutual_tls::request(&key, "east").unwrap()).unwrap();
        let certificate = authority.sign(&request, &Peer::new(Role::Member, "east"), now, HOUR).unwrap();
        let data = [(KEY, key), (CERTIFICATE, certificate), (TOKEN, "a".to_owned())];
        let data = data.map(|(name, text)| (name.to_owned(), bytes(text))).into();
        CertificateSecret(Some(Secret { data: Some(data), ..Secret::default() }))
    }

    #[test]
    fn a_certificate_is_kept_then_renewed_and_of_no_use_in_the_end() {
        let now = SystemTime::now();
        let (kept, used) = (enrolled(now), token("a"));
        let step = |minutes| kept.step(Some(&used), now + Duration::from_mins(minutes));
        assert_eq!([39, 41, 61].map(step), [Step::Keep, Step::Renew, Step::Expired]);
    }

    #[test]
    fn a_token_that_was_not_used_yet_enrols_whatever_there_is() {
        let now = SystemTime::now();
        let (kept, new) = (enrolled(now), token("b"));
        assert_eq!(kept.step(Some(&new), now), Step::Enrol(&new));
        assert_eq!(CertificateSecret::default().step(Some(&new), now), Step::Enrol(&new));
        assert_eq!(CertificateSecret::default().step(None, now), Step::Expired);
        assert_eq!(kept.step(None, now), Step::Keep, "the Secret of the enrolment may be deleted");
    }
}
