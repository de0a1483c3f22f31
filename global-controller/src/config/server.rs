//! Connection settings shared by all external servers that the controller calls: address, TLS, credentials and headers.

use std::collections::BTreeMap;
use std::path::PathBuf;

use reqwest::Url;
use reqwest::header::{self, HeaderName, HeaderValue};
use serde::Deserialize;

use super::Problems;

/// Maximum number of extra headers, such as a tenant ID or proxy tags.
const MAX_HEADERS: usize = 16;
/// Headers that cannot be configured. The client sets them itself, or they carry credentials, which have dedicated
/// fields and must not be in a plaintext file.
const RESERVED_HEADERS: [HeaderName; 8] = [
    header::AUTHORIZATION,
    header::PROXY_AUTHORIZATION,
    header::COOKIE,
    header::HOST,
    header::CONNECTION,
    header::CONTENT_LENGTH,
    header::CONTENT_TYPE,
    header::TRANSFER_ENCODING,
];

/// An external server that the controller calls.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Server {
    /// The base URL (http or https), with an optional path.
    pub address: String,
    /// TLS settings for https.
    pub tls: ServerTls,
    /// The credentials for the server.
    pub credentials: Credentials,
    /// The headers sent with each request.
    pub headers: Headers,
}

/// Paths of PEM files for TLS. The files may change while the controller runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServerTls {
    /// The CA bundle that verifies the server. Defaults to the system roots.
    pub ca: Option<PathBuf>,
    /// The client certificate and its key.
    pub client_certificate: Option<(PathBuf, PathBuf)>,
}

/// A reference to credentials. The configuration itself never contains them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Credentials {
    /// No authentication.
    None,
    /// A file that contains a bearer token.
    BearerFile(PathBuf),
    /// Basic authentication.
    Basic {
        /// The user name.
        user: Username,
        /// A file that contains the password.
        password: PathBuf,
    },
    /// A bearer token in a Secret in the controller's namespace.
    Secret {
        /// The name of the Secret.
        name: String,
        /// The key in the Secret's data.
        key: String,
    },
}

/// The user name for basic authentication.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Username {
    /// A literal name.
    Name(String),
    /// A file that contains the name.
    File(PathBuf),
}

/// Headers by name. Values may be sensitive and are never printed.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Headers(pub BTreeMap<String, String>);

impl std::fmt::Debug for Headers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

/// The raw fields that all server sections share.
pub(crate) struct ServerFields {
    pub address: String,
    pub tls: Option<TlsSection>,
    pub bearer_token_file: Option<PathBuf>,
    pub basic_auth: Option<BasicSection>,
    pub secret_ref: Option<SecretSection>,
    pub headers: BTreeMap<String, String>,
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
    name: String,
    key: String,
}

impl ServerFields {
    /// Validates the fields. `path` is their location in the configuration.
    pub(super) fn validate(self, path: &str, problems: &mut Problems) -> Server {
        let Self { address, tls, bearer_token_file, basic_auth, secret_ref, headers } = self;
        let https = check_address(&address, path, problems);
        problems.require(https || tls.is_none(), &format!("{path}.tls"), || "requires an https address".to_owned());
        check_headers(&headers, path, problems);
        Server {
            tls: check_tls(tls.unwrap_or_default(), path, problems),
            credentials: check_credentials(bearer_token_file, basic_auth, secret_ref, path, problems),
            address,
            headers: Headers(headers),
        }
    }
}

/// Validates an address and returns true if it uses https. An invalid address is never echoed in full, because it may
/// contain a password.
fn check_address(address: &str, path: &str, problems: &mut Problems) -> bool {
    let field = format!("{path}.address");
    let Ok(url) = Url::parse(address) else {
        problems.require(false, &field, || "must be a URL such as https://prometheus.example.com:9090".to_owned());
        return false;
    };
    problems.require(matches!(url.scheme(), "http" | "https") && url.has_host(), &field, || {
        format!("the scheme is '{}': must be http or https", url.scheme())
    });
    problems.require(url.username().is_empty() && url.password().is_none(), &field, || {
        "must not contain a user name or password; use basicAuth".to_owned()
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
            problems.require(!name.is_empty() && !key.is_empty(), &format!("{path}.secretRef"), || {
                "name and key must be set".to_owned()
            });
            Credentials::Secret { name, key }
        }
        _ => {
            problems
                .require(false, path, || "must set at most one of bearerTokenFile, basicAuth and secretRef".to_owned());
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
            problems.require(false, &format!("{path}.basicAuth"), || {
                "must have either username, without a colon, or usernameFile".to_owned()
            });
            Username::Name(String::new())
        }
    };
    Credentials::Basic { user, password: password_file }
}

fn check_headers(headers: &BTreeMap<String, String>, path: &str, problems: &mut Problems) {
    let field = format!("{path}.headers");
    problems.require(headers.len() <= MAX_HEADERS, &field, || {
        format!("{} headers: at most {MAX_HEADERS} are allowed", headers.len())
    });
    for (name, value) in headers {
        let parsed = HeaderName::try_from(name.as_str());
        problems.require(parsed.is_ok(), &field, || format!("'{name}' is not a valid header name"));
        problems.require(parsed.is_ok_and(|name| !RESERVED_HEADERS.contains(&name)), &field, || {
            format!("'{name}' cannot be set here; use the dedicated credential fields")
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
