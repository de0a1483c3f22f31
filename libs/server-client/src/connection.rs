//! The HTTP client of one server, rebuilt when its certificate files change.

use std::path::{Path, PathBuf};
use std::time::Duration;

use reqwest::Client;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::ServerTls;

/// Interval between checks of the certificate files. The kubelet takes up to a minute to update them.
const RELOAD_INTERVAL: Duration = Duration::from_mins(1);
/// Connect timeout. A handshake is two round trips, under a second even across continents.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// An error while building the client.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("failed to read '{path}'")]
    Read { path: PathBuf, source: std::io::Error },
    #[error("failed to load the certificates")]
    Certificates(#[from] client_tls::Error),
    #[error("failed to build the client")]
    Client(#[source] reqwest::Error),
}

/// The client of one server.
pub(crate) struct Connection {
    address: String,
    tls: ServerTls,
    built: Mutex<Option<BuiltClient>>,
}

struct BuiltClient {
    client: Client,
    files: TlsFiles,
    checked_at: Instant,
}

/// The contents of the certificate files, used only for comparison and parsing.
#[derive(PartialEq, Eq)]
struct TlsFiles {
    ca: Option<Vec<u8>>,
    client_certificate: Option<(Vec<u8>, Vec<u8>)>,
}

impl Connection {
    pub(crate) fn new(address: &str, tls: &ServerTls) -> Self {
        Self { address: address.to_owned(), tls: tls.clone(), built: Mutex::new(None) }
    }

    /// Returns the client. If changed files are unusable, the old client is kept, because they may be partially
    /// written.
    pub(crate) async fn client(&self) -> Result<Client, Error> {
        let mut built = self.built.lock().await;
        if let Some(built) = &*built
            && built.checked_at.elapsed() < RELOAD_INTERVAL
        {
            return Ok(built.client.clone());
        }
        let checked_at = Instant::now();
        let current_client = match (TlsFiles::read(&self.tls).await, built.take()) {
            (Ok(files), Some(old)) if old.files == files => BuiltClient { checked_at, ..old },
            (Ok(files), old) => match (self.build(&files), old) {
                (Ok(client), _) => BuiltClient { client, files, checked_at },
                (Err(error), Some(old)) => keep_old_client(&error, old, checked_at),
                (Err(error), None) => return Err(error),
            },
            (Err(error), Some(old)) => keep_old_client(&error, old, checked_at),
            (Err(error), None) => return Err(error),
        };
        Ok(built.insert(current_client).client.clone())
    }

    /// Completes a TLS handshake, if the server uses TLS. The request has neither credentials nor an effect.
    pub(crate) async fn check_tls(&self, client: &Client) -> reqwest::Result<()> {
        if self.is_https() {
            client.request(reqwest::Method::OPTIONS, &self.address).send().await?;
        }
        Ok(())
    }

    fn is_https(&self) -> bool {
        self.address.get(..5).is_some_and(|scheme| scheme.eq_ignore_ascii_case("https"))
    }

    fn build(&self, files: &TlsFiles) -> Result<Client, Error> {
        let builder =
            client_tls::server_client(self.is_https(), files.ca.as_deref(), files.client_certificate.as_ref())?;
        builder.connect_timeout(CONNECT_TIMEOUT).build().map_err(Error::Client)
    }
}

fn keep_old_client(error: &Error, old: BuiltClient, checked_at: Instant) -> BuiltClient {
    tracing::warn!(
        error = prometheus_query::with_causes(error),
        "failed to reload the certificates for a server; keeping the previous ones"
    );
    BuiltClient { checked_at, ..old }
}

impl TlsFiles {
    async fn read(tls: &ServerTls) -> Result<Self, Error> {
        let ca = match &tls.ca {
            Some(path) => Some(read_file(path).await?),
            None => None,
        };
        let client_certificate = match &tls.client_certificate {
            Some((certificate, key)) => Some((read_file(certificate).await?, read_file(key).await?)),
            None => None,
        };
        Ok(Self { ca, client_certificate })
    }
}

async fn read_file(path: &Path) -> Result<Vec<u8>, Error> {
    crate::files::read(path).await.map_err(|source| Error::Read { path: path.to_owned(), source })
}
