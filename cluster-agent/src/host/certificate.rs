//! The certificate of a host. It comes from a folder, or the controller signs one for the host's own `ServiceAccount`, as
//! often as one is wanted: its key is never written down.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use crds::{
    AUTHORITIES_KEY, ENROLMENT_AUDIENCE, Enrol, HOSTS_ACCOUNT, HOSTS_NAMESPACE, IssuedCertificate, JOIN_CONFIG_MAP,
};
use k8s_openapi::api::authentication::v1::{TokenRequest, TokenRequestSpec};
use k8s_openapi::api::core::v1::{ConfigMap, ServiceAccount};
use kube::api::PostParams;
use kube::{Api, Client};
use mutual_tls::{AuthorityError, Credentials, Identity, Role, TrustedAuthorities};

use super::HostSettings;
use crate::cluster::{self, call};
use crate::hub::{self, Hub};
use crate::identity;
use crate::logging::with_causes;

/// The time between two looks at the certificate.
const LOOK_EVERY: Duration = Duration::from_secs(30);
/// The pause before trying again while there is none.
const RETRY: Duration = Duration::from_secs(2);
/// Life of the token: the shortest that an API server gives.
const TOKEN_SECONDS: i64 = 600;

/// The reason why there is no new certificate.
#[derive(Debug, thiserror::Error)]
enum Error {
    #[error(transparent)]
    Cluster(#[from] cluster::Error),
    #[error("the hub has no ConfigMap '{0}/{JOIN_CONFIG_MAP}' with the controllers' authorities: look at their pods")]
    NoAuthorities(String),
    #[error("the hub answered without a token")]
    NoToken,
    #[error("failed to ask for a certificate")]
    Request(#[from] AuthorityError),
    #[error("failed to set up TLS")]
    Tls(#[from] mutual_tls::Error),
    #[error("the controllers give no certificate")]
    Hub(#[from] hub::Error),
    #[error(transparent)]
    Identity(#[from] identity::Error),
}

/// Keeps the certificate fresh, for ever. What is wrong is said once.
pub(super) async fn keep(settings: HostSettings, hub: Client, identity: Arc<Identity>) -> &'static str {
    let mut said = None;
    loop {
        let renewed = match &settings.tls_dir {
            Some(dir) => identity::load(dir, Role::Host, &settings.care.identity).map(Some).map_err(Error::from),
            None if identity.credentials().is_some_and(|own| own.renew_at() > SystemTime::now()) => Ok(None),
            None => ask(&settings, &hub).await.map(Some),
        };
        match renewed {
            Ok(credentials) => {
                if let Some(credentials) = credentials {
                    identity.replace(credentials);
                }
                said = None;
            }
            Err(error) => {
                let text = with_causes(&error);
                if said.as_ref() != Some(&text) {
                    tracing::warn!(error = text, "the certificate is not as it should be; trying again");
                    said = Some(text);
                }
            }
        }
        let is_there = identity.credentials().is_some();
        tokio::time::sleep(if is_there { LOOK_EVERY } else { RETRY }).await;
    }
}

async fn ask(settings: &HostSettings, hub: &Client) -> Result<Credentials, Error> {
    let namespace = &settings.controller_namespace;
    let maps: Api<ConfigMap> = Api::namespaced(hub.clone(), namespace);
    let map = call("read how to join the hub", maps.get_opt(JOIN_CONFIG_MAP)).await?;
    let authorities = map.and_then(|map| map.data?.remove(AUTHORITIES_KEY));
    let authorities = authorities.ok_or_else(|| Error::NoAuthorities(namespace.clone()))?;
    let accounts: Api<ServiceAccount> = Api::namespaced(hub.clone(), HOSTS_NAMESPACE);
    let spec = TokenRequestSpec {
        audiences: Some(vec![ENROLMENT_AUDIENCE.to_owned()]),
        expiration_seconds: Some(TOKEN_SECONDS),
        ..TokenRequestSpec::default()
    };
    let wanted = TokenRequest { spec: Some(spec), ..TokenRequest::default() };
    let parameters = PostParams::default();
    let answer = accounts.create_token_request(HOSTS_ACCOUNT, &parameters, &wanted);
    let answer = call("get a token for the controllers", answer).await?;
    let token = answer.status.and_then(|status| status.token).ok_or(Error::NoToken)?;
    let key = mutual_tls::new_key()?;
    let request = mutual_tls::request(&key, &settings.care.identity)?;
    let stranger = mutual_tls::stranger(authorities.as_bytes(), settings.proxy.as_deref())?;
    let issued: IssuedCertificate =
        Hub::new(stranger, settings.hub.clone()).ask("/v1/enrol-host", &Enrol { token, request }).await?;
    let trusted = TrustedAuthorities { replicas: issued.authorities.as_bytes(), members: &[] };
    let credentials = Credentials::with_trusted(trusted, issued.certificate.as_bytes(), key.as_bytes())?;
    tracing::info!("the controllers have signed the certificate of this host");
    Ok(credentials)
}
