//! The command-line flags for the credentials of a Prometheus server. They offer the kinds that the hub's sources have.

use std::path::PathBuf;

use crds::credentials::{is_in_address, is_secret_name};
use prometheus_query::Address;
use reqwest::Url;
use reqwest::header::{HeaderName, HeaderValue};

use crate::{Credentials, HeaderSource, Headers, OAuth2, SecretSource, Server, ServerTls, Username};

/// How to authenticate to Prometheus. The command must have the URL in an argument with the ID `prometheus_url`.
#[derive(Clone, Debug, clap::Args)]
pub struct PrometheusFlags {
    /// Header to send with each query, such as X-Scope-OrgID=shop for a Mimir tenant. Can be repeated.
    #[arg(long = "prometheus-header", value_name = "NAME=VALUE", requires = "prometheus_url")]
    headers: Vec<String>,
    /// Header whose value is in a file, such as an API key. Can be repeated.
    #[arg(long = "prometheus-header-file", value_name = "NAME=FILE", requires = "prometheus_url")]
    header_files: Vec<String>,
    /// File that contains a bearer token.
    #[arg(long = "prometheus-token-file", value_name = "FILE", requires = "prometheus_url")]
    bearer_token_file: Option<PathBuf>,
    /// User name for basic authentication.
    #[arg(long = "prometheus-username", value_name = "NAME", requires_all = ["prometheus_url", "password_file"])]
    username: Option<String>,
    /// File that contains the password for basic authentication.
    #[arg(long = "prometheus-password-file", value_name = "FILE", requires = "username")]
    password_file: Option<PathBuf>,
    /// File that contains PEM-encoded CA certificates for verifying Prometheus. Defaults to the system trust store.
    #[arg(long = "prometheus-ca-file", value_name = "FILE", requires = "prometheus_url")]
    server_ca_file: Option<PathBuf>,
    /// File that contains a PEM-encoded client certificate.
    #[arg(long = "prometheus-cert-file", value_name = "FILE", requires_all = ["prometheus_url", "client_key_file"])]
    client_cert_file: Option<PathBuf>,
    /// File that contains the key of the client certificate.
    #[arg(long = "prometheus-key-file", value_name = "FILE", requires = "client_cert_file")]
    client_key_file: Option<PathBuf>,
    /// URL of an OAuth 2.0 token endpoint, for the client credentials grant.
    #[arg(long = "prometheus-oauth2-token-url", value_name = "URL", requires_all = ["prometheus_url", "client_id", "client_secret_file"])]
    token_url: Option<String>,
    /// OAuth 2.0 client ID.
    #[arg(long = "prometheus-oauth2-client-id", value_name = "ID", requires = "token_url")]
    client_id: Option<String>,
    /// File that contains the OAuth 2.0 client secret.
    #[arg(long = "prometheus-oauth2-client-secret-file", value_name = "FILE", requires = "token_url")]
    client_secret_file: Option<PathBuf>,
    /// OAuth 2.0 scope to request. Can be repeated.
    #[arg(long = "prometheus-oauth2-scope", value_name = "SCOPE", requires = "token_url")]
    scopes: Vec<String>,
    /// Additional parameter of the token request, such as audience=metrics. Can be repeated.
    #[arg(long = "prometheus-oauth2-param", value_name = "NAME=VALUE", requires = "token_url")]
    endpoint_params: Vec<String>,
    /// File that contains PEM-encoded CA certificates for verifying the token endpoint. Defaults to the system trust store.
    #[arg(long = "prometheus-oauth2-ca-file", value_name = "FILE", requires = "token_url")]
    token_ca_file: Option<PathBuf>,
}

impl PrometheusFlags {
    /// Returns the address and the settings of the server at `url`, which is the value of `url_flag`.
    ///
    /// # Errors
    ///
    /// Returns the first problem. It never quotes a value, which may be secret.
    pub fn to_server(&self, url: &str, url_flag: &str) -> Result<(Address, Server), String> {
        if is_in_address(url) {
            return Err(format!(
                "{url_flag} must not contain credentials; use --prometheus-password-file, --prometheus-token-file or --prometheus-header-file"
            ));
        }
        let headers = self.parse_headers()?;
        let mut kinds = self.list_credentials()?;
        let count = kinds.len() + headers.0.keys().filter(|name| name.eq_ignore_ascii_case("authorization")).count();
        if count > 1 {
            return Err(
                "set at most one of a token, a user name, OAuth 2.0 and an Authorization header for Prometheus"
                    .to_owned(),
            );
        }
        let client_certificate = self.client_cert_file.clone().zip(self.client_key_file.clone());
        let tls = ServerTls { ca: self.server_ca_file.clone(), client_certificate };
        let prefers_https = count > 0 || tls != ServerTls::default() || !self.header_files.is_empty();
        let url = if prefers_https { Address::parse_preferring_https(url) } else { Address::parse(url) };
        let url = url.map_err(|error| format!("{url_flag} {error}"))?;
        if tls.client_certificate.is_some() && !url.is_https() {
            return Err(format!("--prometheus-cert-file requires an https {url_flag}"));
        }
        let credentials = kinds.pop().unwrap_or(Credentials::None);
        let server = Server { address: url.to_string(), tls, credentials, headers };
        Ok((url, server))
    }

    fn parse_headers(&self) -> Result<Headers, String> {
        let mut headers = Headers::default();
        for header in &self.headers {
            let (name, value) = split_header(header)
                .filter(|(name, value)| !is_secret_name(name.as_str()) && HeaderValue::try_from(*value).is_ok())
                .ok_or("--prometheus-header must be NAME=VALUE, and must not be Authorization or another credential; for those, use --prometheus-header-file")?;
            headers.0.insert(name.to_string(), HeaderSource::Literal(value.to_owned()));
        }
        for header in &self.header_files {
            let (name, file) = split_header(header).ok_or("--prometheus-header-file must be NAME=FILE")?;
            headers.0.insert(name.to_string(), HeaderSource::Secret(SecretSource::File(file.into())));
        }
        Ok(headers)
    }

    /// Returns each kind of credentials that is set.
    fn list_credentials(&self) -> Result<Vec<Credentials>, String> {
        let mut kinds = Vec::from_iter(self.bearer_token_file.clone().map(Credentials::BearerFile));
        if let Some((name, password)) = self.username.clone().zip(self.password_file.clone()) {
            if name.is_empty() || name.contains(':') {
                return Err("--prometheus-username must not be empty or contain a colon".to_owned());
            }
            kinds.push(Credentials::Basic { user: Username::Name(name), password });
        }
        let (Some(token_url), Some(client_id), Some(secret)) =
            (&self.token_url, &self.client_id, &self.client_secret_file)
        else {
            return Ok(kinds);
        };
        if !Url::parse(token_url).is_ok_and(|url| matches!(url.scheme(), "http" | "https")) || is_in_address(token_url)
        {
            return Err("--prometheus-oauth2-token-url must be an http or https URL without credentials".to_owned());
        }
        let pairs = self
            .endpoint_params
            .iter()
            .map(|pair| pair.split_once('=').filter(|(name, _)| !is_secret_name(name)))
            .map(|pair| pair.map(|(name, value)| (name.into(), value.into())));
        kinds.push(Credentials::OAuth2(Box::new(OAuth2 {
            token_url: token_url.clone(),
            client_id: client_id.clone(),
            client_secret: SecretSource::File(secret.clone()),
            scopes: self.scopes.clone(),
            endpoint_params: pairs
                .collect::<Option<_>>()
                .ok_or("--prometheus-oauth2-param must be NAME=VALUE, and not a credential")?,
            tls: ServerTls { ca: self.token_ca_file.clone(), client_certificate: None },
        })));
        Ok(kinds)
    }
}

fn split_header(text: &str) -> Option<(HeaderName, &str)> {
    let (name, value) = text.split_once('=')?;
    Some((name.try_into().ok()?, value))
}
