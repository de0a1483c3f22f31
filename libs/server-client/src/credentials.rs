//! Loads and briefly caches the credentials for a server. They are never logged.

use std::path::{Path, PathBuf};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use k8s_openapi::api::core::v1::Secret;
use kube::{Api, Client};
use reqwest::header::{AUTHORIZATION, HeaderMap, HeaderName, HeaderValue};
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::{Credentials, HeaderSource, Headers, SecretSource, Username};

/// The label that a credentials Secret must have, with the value for its [`CredentialPurpose`]. Without this check, a
/// configuration change could send any Secret in the namespace to any server.
pub const SECRET_LABEL: &str = "rollout.example.com/credentials";
/// Cache lifetime. A measurement round may query once per member, which should not reload the credentials each time. A
/// token stays valid for longer than this after it is rotated.
pub const CACHE_TTL: Duration = Duration::from_secs(30);
/// Timeout of reading a Secret, as of the controller's other requests to the hub.
const HUB_REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum size of a credentials file. A token or password is a single line.
const MAX_BYTES: u64 = 64 * 1024;

/// An error while loading credentials.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "each message describes its variant")]
pub enum Error {
    #[error("failed to read '{path}'")]
    Read { path: PathBuf, source: std::io::Error },
    #[error("'{path}' is larger than {MAX_BYTES} bytes")]
    TooLarge { path: PathBuf },
    #[error("'{path}' is empty")]
    Empty { path: PathBuf },
    #[error("failed to read Secret '{name}'")]
    Secret { name: String, source: Box<kube::Error> },
    #[error("timed out reading Secret '{name}' from the hub")]
    SecretTimeout { name: String },
    #[error("Secret '{name}' does not have the label {SECRET_LABEL}={value}")]
    SecretLabel { name: String, value: &'static str },
    #[error("key '{key}' of Secret '{name}' is missing, empty or not UTF-8")]
    SecretKey { name: String, key: String },
    #[error("cannot read Secret '{name}' without a connection to the hub")]
    NoHub { name: String },
    #[error("the credentials contain characters that are invalid in an HTTP header")]
    InvalidCharacters,
}

/// What a set of credentials is used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CredentialPurpose {
    /// Querying metrics.
    Prometheus,
    /// Sending the requests of web checks.
    Web,
    /// Sending and receiving alerts.
    Alertmanager,
    /// Sending notifications.
    Notifications,
    /// Pulling artifacts.
    Registry,
}

impl CredentialPurpose {
    fn label_value(self) -> &'static str {
        match self {
            Self::Prometheus => "prometheus",
            Self::Web => "web",
            Self::Alertmanager => "alertmanager",
            Self::Notifications => "notifications",
            Self::Registry => "registry",
        }
    }
}

/// Reads credentials from Secrets on the hub.
#[derive(Clone)]
pub struct Secrets {
    client_and_namespace: Option<(Client, String)>,
}

impl Secrets {
    /// Returns a reader for the Secrets in the controller's namespace.
    pub fn new(client: Client, namespace: &str) -> Self {
        Self { client_and_namespace: Some((client, namespace.to_owned())) }
    }

    /// Returns a reader without a hub. Servers that need a Secret cannot be used.
    pub fn none() -> Self {
        Self { client_and_namespace: None }
    }

    /// Reads a value from a file or a Secret, without surrounding whitespace. An empty value is an error.
    pub async fn load(&self, source: &SecretSource, purpose: CredentialPurpose) -> Result<String, Error> {
        match source {
            SecretSource::File(path) => match read_trimmed(path).await?.trim() {
                "" => Err(Error::Empty { path: path.clone() }),
                text => Ok(text.to_owned()),
            },
            SecretSource::SecretRef { name, key } => Ok(self.read(name, key, purpose).await?.trim().to_owned()),
        }
    }

    /// Reads the value of a key in a Secret that has the label for `purpose`.
    pub async fn read(&self, name: &str, key: &str, purpose: CredentialPurpose) -> Result<String, Error> {
        let owned_name = || name.to_owned();
        let (client, namespace) =
            self.client_and_namespace.as_ref().ok_or_else(|| Error::NoHub { name: owned_name() })?;
        let secrets: Api<Secret> = Api::namespaced(client.clone(), namespace);
        let read = tokio::time::timeout(HUB_REQUEST_TIMEOUT, secrets.get(name)).await;
        let read = read.map_err(|_| Error::SecretTimeout { name: owned_name() })?;
        let secret = read.map_err(|source| Error::Secret { name: owned_name(), source: Box::new(source) })?;
        let label = secret.metadata.labels.as_ref().and_then(|labels| labels.get(SECRET_LABEL));
        let value = purpose.label_value();
        if label.is_none_or(|found| found != value) {
            return Err(Error::SecretLabel { name: owned_name(), value });
        }
        let text = secret.data.and_then(|mut data| data.remove(key)).and_then(|bytes| String::from_utf8(bytes.0).ok());
        text.filter(|text| !text.trim().is_empty())
            .ok_or_else(|| Error::SecretKey { name: owned_name(), key: key.to_owned() })
    }
}

/// The cached headers of one server whose values are in the configuration, in files or in Secrets.
pub struct Authorization {
    credentials: Credentials,
    secrets: Secrets,
    purpose: CredentialPurpose,
    headers: Headers,
    cached: Mutex<Option<(Instant, HeaderMap)>>,
}

impl Authorization {
    /// Creates an empty cache.
    pub fn new(credentials: Credentials, secrets: Secrets, purpose: CredentialPurpose) -> Self {
        Self { credentials, secrets, purpose, headers: Headers::default(), cached: Mutex::new(None) }
    }

    pub(super) fn with_headers(self, headers: Headers) -> Self {
        Self { headers, ..self }
    }

    /// Returns the `Authorization` header, or `None` without a static token or password.
    pub async fn header(&self, now: Instant) -> Result<Option<HeaderValue>, Error> {
        Ok(self.headers(now).await?.remove(AUTHORIZATION))
    }

    pub(super) async fn headers(&self, now: Instant) -> Result<HeaderMap, Error> {
        // Hold the lock while loading, so that concurrent queries load only once.
        let mut cached = self.cached.lock().await;
        if let Some((loaded_at, headers)) = &*cached
            && now.duration_since(*loaded_at) < CACHE_TTL
        {
            return Ok(headers.clone());
        }
        let headers = self.read().await?;
        *cached = Some((now, headers.clone()));
        Ok(headers)
    }

    /// Drops the cached credentials after the server rejected them, so that the next attempt reloads them.
    pub(super) async fn invalidate(&self) {
        *self.cached.lock().await = None;
    }

    async fn read(&self) -> Result<HeaderMap, Error> {
        let mut headers = HeaderMap::new();
        for (name, source) in &self.headers.0 {
            let value = match source {
                HeaderSource::Literal(text) => sensitive_header(text)?,
                HeaderSource::Secret(source) => sensitive_header(&self.secrets.load(source, self.purpose).await?)?,
            };
            headers.insert(HeaderName::try_from(name).map_err(|_| Error::InvalidCharacters)?, value);
        }
        let text = match &self.credentials {
            Credentials::None | Credentials::OAuth2(_) => return Ok(headers),
            Credentials::BearerFile(file) => format!("Bearer {}", read_trimmed(file).await?),
            Credentials::Secret { name, key } => {
                format!("Bearer {}", self.secrets.read(name, key, self.purpose).await?.trim())
            }
            Credentials::Basic { user, password } => {
                let user = match user {
                    Username::Name(name) => name.clone(),
                    Username::File(file) => read_trimmed(file).await?,
                };
                format!("Basic {}", STANDARD.encode(format!("{user}:{}", read_trimmed(password).await?)))
            }
        };
        headers.insert(AUTHORIZATION, sensitive_header(&text)?);
        Ok(headers)
    }
}

/// Returns a header value that debug output does not show.
pub(super) fn sensitive_header(text: &str) -> Result<HeaderValue, Error> {
    let mut header = HeaderValue::try_from(text).map_err(|_| Error::InvalidCharacters)?;
    header.set_sensitive(true);
    Ok(header)
}

/// Reads a file without its trailing newline.
async fn read_trimmed(path: &Path) -> Result<String, Error> {
    let read_error = |source| Error::Read { path: path.to_owned(), source };
    if tokio::fs::metadata(path).await.map_err(read_error)?.len() > MAX_BYTES {
        return Err(Error::TooLarge { path: path.to_owned() });
    }
    let bytes = crate::files::read(path).await.map_err(read_error)?;
    let text = String::from_utf8(bytes).map_err(|_| Error::InvalidCharacters)?;
    Ok(text.trim_end_matches(['\r', '\n']).to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn header(credentials: Credentials) -> Result<Option<HeaderValue>, Error> {
        Authorization::new(credentials, Secrets::none(), CredentialPurpose::Prometheus).header(Instant::now()).await
    }

    #[tokio::test]
    async fn credential_files_become_sensitive_header() {
        let dir = tempfile::tempdir().unwrap();
        let token = dir.path().join("token");
        let password = dir.path().join("password");
        std::fs::write(&token, "hunter2\n").unwrap();
        std::fs::write(&password, " open sesame\r\n").unwrap();
        let bearer = header(Credentials::BearerFile(token)).await.unwrap().unwrap();
        assert_eq!(bearer, "Bearer hunter2");
        assert!(!format!("{bearer:?}").contains("hunter2"));
        let basic = Credentials::Basic { user: Username::Name("aladdin".into()), password };
        // The base64 encoding of "aladdin: open sesame".
        assert_eq!(header(basic).await.unwrap().unwrap(), "Basic YWxhZGRpbjogb3BlbiBzZXNhbWU=");
        assert_eq!(header(Credentials::None).await.unwrap(), None);
    }

    #[tokio::test]
    async fn rotated_token_is_reloaded_after_ttl_or_rejection() {
        let dir = tempfile::tempdir().unwrap();
        let token = dir.path().join("token");
        let write = |text: &str| std::fs::write(&token, text).unwrap();
        write("one");
        let authorization =
            Authorization::new(Credentials::BearerFile(token.clone()), Secrets::none(), CredentialPurpose::Prometheus);
        let start = Instant::now();
        let after = async |time: Duration| authorization.header(start + time).await.unwrap().unwrap();
        assert_eq!(after(Duration::ZERO).await, "Bearer one");
        write("two");
        assert_eq!(after(CACHE_TTL / 2).await, "Bearer one");
        assert_eq!(after(CACHE_TTL).await, "Bearer two");
        write("three");
        authorization.invalidate().await;
        assert_eq!(after(CACHE_TTL).await, "Bearer three");
    }

    #[tokio::test]
    async fn errors_do_not_leak_credentials() {
        let dir = tempfile::tempdir().unwrap();
        let missing = header(Credentials::BearerFile(dir.path().join("none"))).await.unwrap_err();
        assert!(missing.to_string().contains("none"), "{missing}");
        let invalid = dir.path().join("odd");
        std::fs::write(&invalid, "hun\nter2").unwrap();
        assert!(!header(Credentials::BearerFile(invalid)).await.unwrap_err().to_string().contains("hun"));
        let secret = header(Credentials::Secret { name: "s".into(), key: "k".into() }).await.unwrap_err();
        assert!(secret.to_string().contains("cannot read Secret 's' without a connection to the hub"), "{secret}");
    }
}
