//! The certificate of a remote agent. It is either loaded from a directory, or issued by the controller on demand for
//! the remote agent's `ServiceAccount`. In the latter case, the key is never persisted.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use crds::{
    CA_BUNDLE_KEY, ENROLLMENT_AUDIENCE, EnrollRequest, IssuedCertificate, JOIN_CONFIG_MAP, REMOTE_AGENT_NAMESPACE,
    REMOTE_AGENT_SERVICE_ACCOUNT,
};
use k8s_openapi::api::authentication::v1::{TokenRequest, TokenRequestSpec};
use k8s_openapi::api::core::v1::{ConfigMap, ServiceAccount};
use kube::api::PostParams;
use kube::{Api, Client};
use mtls::{CaBundles, CaError, Credentials, Identity, Role};

use super::RemoteAgentSettings;
use crate::cluster::{self, call};
use crate::common::logging::with_causes;
use crate::common::problems::Problems;
use crate::hub::identity;
use crate::hub::{self, HubClient};

/// The interval between certificate checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// The delay between retries while there is no certificate.
const RETRY_DELAY: Duration = Duration::from_secs(2);
/// The token lifetime in seconds, which is the minimum that the API server allows.
const TOKEN_SECONDS: i64 = 600;

/// An error while obtaining a certificate.
#[derive(Debug, thiserror::Error)]
enum Error {
    #[error(transparent)]
    Cluster(#[from] cluster::Error),
    #[error(
        "ConfigMap '{0}/{JOIN_CONFIG_MAP}' with the controllers' CA bundle not found on the hub; check the controller pods"
    )]
    NoCaBundle(String),
    #[error("the hub's TokenRequest response contains no token")]
    NoToken,
    #[error("failed to create a certificate signing request")]
    Request(#[from] CaError),
    #[error("failed to set up TLS")]
    Tls(#[from] mtls::Error),
    #[error("failed to obtain a certificate from the controllers")]
    Hub(#[from] hub::Error),
    #[error(transparent)]
    Identity(#[from] identity::Error),
}

/// Renews the certificate in a loop that never returns. Repeated errors are logged once.
pub(super) async fn run_renewal(
    settings: RemoteAgentSettings,
    hub_kube_client: Client,
    identity: Arc<Identity>,
    problems: Arc<Problems>,
) -> &'static str {
    let mut last_error = None;
    loop {
        let renewed = match &settings.tls_dir {
            Some(dir) => {
                identity::load(dir, Role::RemoteAgent, &settings.common.process_name).map(Some).map_err(Error::from)
            }
            None if identity.credentials().is_some_and(|current| current.renew_at() > SystemTime::now()) => Ok(None),
            None => request_certificate(&settings, &hub_kube_client).await.map(Some),
        };
        problems.record(crds::ProblemReason::EnrollmentFailed, &renewed);
        match renewed {
            Ok(credentials) => {
                if let Some(credentials) = credentials {
                    identity.replace(credentials);
                }
                last_error = None;
            }
            Err(error) => {
                let text = with_causes(&error);
                if last_error.as_ref() != Some(&text) {
                    tracing::warn!(error = text, "failed to load or renew the certificate; retrying");
                    last_error = Some(text);
                }
            }
        }
        let has_certificate = identity.credentials().is_some();
        tokio::time::sleep(if has_certificate { CHECK_INTERVAL } else { RETRY_DELAY }).await;
    }
}

async fn request_certificate(settings: &RemoteAgentSettings, hub_kube_client: &Client) -> Result<Credentials, Error> {
    let namespace = &settings.common.policy.controller_namespace;
    let config_maps: Api<ConfigMap> = Api::namespaced(hub_kube_client.clone(), namespace);
    let config_map = call("read the join ConfigMap", config_maps.get_opt(JOIN_CONFIG_MAP)).await?;
    let ca_bundle = config_map.and_then(|config_map| config_map.data?.remove(CA_BUNDLE_KEY));
    let ca_bundle = ca_bundle.ok_or_else(|| Error::NoCaBundle(namespace.clone()))?;
    let accounts: Api<ServiceAccount> = Api::namespaced(hub_kube_client.clone(), REMOTE_AGENT_NAMESPACE);
    let spec = TokenRequestSpec {
        audiences: Some(vec![ENROLLMENT_AUDIENCE.to_owned()]),
        expiration_seconds: Some(TOKEN_SECONDS),
        ..TokenRequestSpec::default()
    };
    let token_request = TokenRequest { spec: Some(spec), ..TokenRequest::default() };
    let parameters = PostParams::default();
    let response = accounts.create_token_request(REMOTE_AGENT_SERVICE_ACCOUNT, &parameters, &token_request);
    let response = call("request an enrollment token", response).await?;
    let token = response.status.and_then(|status| status.token).ok_or(Error::NoToken)?;
    let key = mtls::generate_key()?;
    let request = mtls::create_csr(&key, &settings.common.process_name)?;
    let anonymous_client = mtls::anonymous_client(ca_bundle.as_bytes(), settings.proxy.as_deref())?;
    let issued: IssuedCertificate = HubClient::new(anonymous_client, settings.hub_urls.clone())
        .request("/v1/enroll-remote-agent", &EnrollRequest { token, request })
        .await?;
    let trusted = CaBundles { replicas: issued.ca_bundle.as_bytes(), members: &[] };
    let credentials = Credentials::with_ca_bundles(trusted, issued.certificate.as_bytes(), key.as_bytes())?;
    tracing::info!("obtained a remote agent certificate from the controllers");
    Ok(credentials)
}
