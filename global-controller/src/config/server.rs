//! Validates the connection settings shared by all external servers that the controller calls: address, TLS, credentials and headers.

use std::collections::BTreeMap;
use std::path::PathBuf;

use crds::credentials::is_secret_name;
use reqwest::Url;
use reqwest::header::{self, HeaderName, HeaderValue};
use serde::Deserialize;
pub use server_client::{Credentials, HeaderSource, Headers, OAuth2, SecretSource, Server, ServerTls, Username};

use super::Problems;

/// Maximum number of extra headers, such as a tenant ID or proxy tags.
const MAX_HEADERS: usize = 16;
/// The next step for a server's address that has credentials.
pub(super) const USE_CREDENTIAL_FIELDS: &str = "use basicAuth, secretRef, bearerTokenFile or headers";
/// Headers that cannot be configured, because the client sets them itself.
const RESERVED_HEADERS: [HeaderName; 6] = [
    header::PROXY_AUTHORIZATION,
    header::HOST,
    header::CONNECTION,
    header::CONTENT_LENGTH,
    header::CONTENT_TYPE,
    header::TRANSFER_ENCODING,
];

/// The raw fields that all server sections share.
pub(crate) struct ServerFields {
    pub address: String,
    pub tls: Option<TlsSection>,
    pub bearer_token_file: Option<PathBuf>,
    pub basic_auth: Option<BasicSection>,
    pub secret_ref: Option<SecretSection>,
    pub oauth2: Option<OAuth2Section>,
    pub headers: Headers,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct OAuth2Section {
    token_url: String,
    client_id: String,
    client_secret_file: Option<PathBuf>,
    client_secret_ref: Option<SecretSection>,
    #[serde(default)]
    scopes: Vec<String>,
    #[serde(default)]
    endpoint_params: BTreeMap<String, String>,
    tls: Option<TlsSection>,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct TlsSection {
    #[serde(default, rename = "caFile")]
    ca: Option<PathBuf>,
    #[serde(default, rename = "certFile")]
    certificate: Option<PathBuf>,
    #[serde(default, rename = "keyFile")]
    key: Option<PathBuf>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct BasicSection {
    username: Option<String>,
    username_file: Option<PathBuf>,
    password_file: PathBuf,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct SecretSection {
    pub name: String,
    pub key: String,
}

impl ServerFields {
    /// Returns the number of fields that set the `Authorization` header.
    pub(super) fn count_authorizations(&self) -> usize {
        let fields = [
            self.bearer_token_file.is_some(),
            self.basic_auth.is_some(),
            self.secret_ref.is_some(),
            self.oauth2.is_some(),
        ];
        let headers = self.headers.0.keys().map(|name| name.eq_ignore_ascii_case("authorization"));
        fields.into_iter().chain(headers).filter(|is_set| *is_set).count()
    }

    /// Validates the fields. `path` is their location in the configuration.
    pub(super) fn validate(self, path: &str, problems: &mut Problems) -> Server {
        let is_ambiguous = self.count_authorizations() > 1;
        problems.require(!is_ambiguous, path, || {
            "must set at most one of bearerTokenFile, basicAuth, secretRef, oauth2 and an Authorization header"
                .to_owned()
        });
        let Self { address, tls, bearer_token_file, basic_auth, secret_ref, oauth2, headers } = self;
        let https = check_address(&address, path, problems);
        problems.require(https || tls.is_none(), &format!("{path}.tls"), || "requires an https address".to_owned());
        check_headers(&headers, path, problems);
        let credentials = match oauth2 {
            _ if is_ambiguous => Credentials::None,
            Some(section) => check_oauth2(section, &format!("{path}.oauth2"), problems),
            None => check_credentials(bearer_token_file, basic_auth, secret_ref, path, problems),
        };
        Server { tls: check_tls(tls.unwrap_or_default(), path, problems), credentials, address, headers }
    }
}

fn check_oauth2(section: OAuth2Section, path: &str, problems: &mut Problems) -> Credentials {
    let OAuth2Section { token_url, client_id, client_secret_file, client_secret_ref, scopes, endpoint_params, tls } =
        section;
    // Unlike an address, a token URL may have a query (RFC 6749, section 3.2).
    let field = format!("{path}.tokenUrl");
    let url = Url::parse(&token_url).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    problems.require(url.is_some(), &field, || "must be a URL such as https://sso.example.com/token".to_owned());
    problems.check_public(&token_url, &field, "use clientId and clientSecretRef");
    problems.require(tls.is_none() || url.is_none_or(|url| url.scheme() == "https"), &format!("{path}.tls"), || {
        "requires an https tokenUrl".to_owned()
    });
    let tls = check_tls(tls.unwrap_or_default(), path, problems);
    problems.require(!client_id.is_empty(), &format!("{path}.clientId"), || "must not be empty".to_owned());
    for name in endpoint_params.keys() {
        let field = match name.as_str() {
            "client_id" => "clientId",
            "scope" => "scopes",
            _ if is_secret_name(name) => "clientSecretRef",
            _ => continue,
        };
        problems.add(&format!("{path}.endpointParams"), format!("'{name}' cannot be set here; use {field}"));
    }
    let client_secret = match (client_secret_file, client_secret_ref) {
        (Some(file), None) => SecretSource::File(file),
        (None, Some(SecretSection { name, key })) => {
            check_secret_ref(&name, &key, &format!("{path}.clientSecretRef"), problems);
            SecretSource::SecretRef { name, key }
        }
        _ => {
            problems.add(path, "must have either clientSecretFile or clientSecretRef");
            return Credentials::None;
        }
    };
    Credentials::OAuth2(Box::new(OAuth2 { token_url, client_id, client_secret, scopes, endpoint_params, tls }))
}

pub(super) fn check_secret_ref(name: &str, key: &str, field: &str, problems: &mut Problems) {
    problems.require(!name.is_empty() && !key.is_empty(), field, || "name and key must be set".to_owned());
}

/// Validates an address and returns true if it uses https. An invalid address is never echoed in full, because it may
/// contain a password.
fn check_address(address: &str, path: &str, problems: &mut Problems) -> bool {
    let field = format!("{path}.address");
    if !problems.check_public(address, &field, USE_CREDENTIAL_FIELDS) {
        return address.starts_with("https:");
    }
    let Ok(url) = Url::parse(address) else {
        problems.add(&field, "must be a URL such as https://prometheus.example.com:9090");
        return false;
    };
    problems.require(matches!(url.scheme(), "http" | "https") && url.has_host(), &field, || {
        format!("the scheme is '{}': must be http or https", url.scheme())
    });
    problems.require(url.query().is_none() && url.fragment().is_none(), &field, || {
        "must not have a query or fragment".to_owned()
    });
    url.scheme() == "https"
}

fn check_tls(section: TlsSection, path: &str, problems: &mut Problems) -> ServerTls {
    let TlsSection { ca, certificate, key } = section;
    problems.require(certificate.is_some() == key.is_some(), &format!("{path}.tls"), || {
        "certFile and keyFile must be set together".to_owned()
    });
    ServerTls { ca, client_certificate: certificate.zip(key) }
}

pub(super) fn check_credentials(
    bearer: Option<PathBuf>,
    basic: Option<BasicSection>,
    secret: Option<SecretSection>,
    path: &str,
    problems: &mut Problems,
) -> Credentials {
    match (bearer, basic, secret) {
        (None, None, None) => Credentials::None,
        (Some(file), None, None) => Credentials::BearerFile(file),
        (None, Some(basic), None) => check_basic(basic, path, problems),
        (None, None, Some(SecretSection { name, key })) => {
            check_secret_ref(&name, &key, &format!("{path}.secretRef"), problems);
            Credentials::Secret { name, key }
        }
        _ => {
            problems.add(path, "must set at most one of bearerTokenFile, basicAuth and secretRef");
            Credentials::None
        }
    }
}

fn check_basic(section: BasicSection, path: &str, problems: &mut Problems) -> Credentials {
    let BasicSection { username, username_file, password_file } = section;
    let user = match (username, username_file) {
        // In basic authentication, a colon terminates the user name.
        (Some(name), None) if !name.is_empty() && !name.contains(':') => Username::Name(name),
        (None, Some(file)) => Username::File(file),
        _ => {
            problems.add(&format!("{path}.basicAuth"), "must have either username, without a colon, or usernameFile");
            Username::Name(String::new())
        }
    };
    Credentials::Basic { user, password: password_file }
}

fn check_headers(Headers(headers): &Headers, path: &str, problems: &mut Problems) {
    let field = format!("{path}.headers");
    problems.require(headers.len() <= MAX_HEADERS, &field, || {
        format!("{} headers: at most {MAX_HEADERS} are allowed", headers.len())
    });
    for (name, value) in headers {
        let parsed = HeaderName::try_from(name.as_str());
        problems.require(parsed.is_ok(), &field, || format!("'{name}' is not a valid header name"));
        problems.require(!parsed.is_ok_and(|name| RESERVED_HEADERS.contains(&name)), &field, || {
            format!("'{name}' cannot be set here; the controller sets it")
        });
        if let HeaderSource::Secret(SecretSource::SecretRef { name: secret, key }) = value {
            check_secret_ref(secret, key, &format!("{field}.{name}.secretRef"), problems);
        }
        let HeaderSource::Literal(value) = value else { continue };
        problems.require(!is_secret_name(name), &field, || {
            format!("'{name}' cannot be set here as plain text; use file or secretRef")
        });
        problems.require(HeaderValue::try_from(value.as_str()).is_ok(), &field, || {
            format!("the value of '{name}' is not a valid header value")
        });
        problems.require(!value.contains("{{") && !value.contains("${"), &field, || {
            format!("the value of '{name}' contains a placeholder, but headers are sent as written")
        });
    }
}

pub(super) fn check_range(value: u64, min: u64, max: u64, field: &str, problems: &mut Problems) {
    problems.require((min..=max).contains(&value), field, || format!("{value}: must be {min} to {max}"));
}
