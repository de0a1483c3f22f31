//! Communication with the hub's controller: assignments arrive over the stream or the webhook, and reports leave
//! through the outbox.
//!
//! [`HubClient`] posts to the controller replica that the stream is connected to, and fails over to the others. All
//! requests share one [`Dialer`], so the agent makes one connection attempt at a time. It never contacts the hub's API server.

pub mod accept;
pub mod admission;
#[cfg(test)]
mod connection_test;
pub mod heartbeat;
pub mod identity;
mod inbox;
pub mod lines;
mod link;
pub mod outbox;
pub mod problems;
mod progress;
pub mod resync;
pub mod stream;
pub mod unknown_event;
mod upload;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crds::{BundleRequest, ManifestBundle};
use mtls::{Dialer, SendError};
use reqwest::{Client, StatusCode, Url};
use serde::Serialize;
use serde::de::DeserializeOwned;

use self::link::{LinkGuard, StreamLink};

/// The timeout of one request to one replica. The response to a report is sent once a quorum has persisted it.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout for fetching a bundle from one replica. It allows 4 MiB at 15 kB/s. Pings detect a dead connection sooner.
const BUNDLE_TIMEOUT: Duration = Duration::from_mins(5);
/// The maximum number of bytes of an error response that are kept for logging.
const MAX_REASON_BYTES: usize = 512;

/// An error from a request to the hub.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The replica was unreachable or timed out.
    #[error("failed to reach '{url}'")]
    Unreachable {
        /// The URL of the request.
        url: Url,
        /// The underlying error.
        source: SendError,
    },
    /// The replica returned an error status.
    #[error("'{url}' returned {status}: {reason}")]
    Status {
        /// The URL of the request.
        url: Url,
        /// The HTTP status code.
        status: StatusCode,
        /// The response body, truncated.
        reason: String,
    },
    /// No hub URL is configured.
    #[error("no hub URL is configured")]
    NoUrls,
}

impl Error {
    /// Returns true if the hub may have processed the request despite the error.
    pub fn may_have_taken_effect(&self) -> bool {
        match self {
            Self::Unreachable { source, .. } => source.may_have_been_sent(),
            Self::Status { .. } => !self.is_rejection(),
            Self::NoUrls => false,
        }
    }

    /// Returns true if the hub does not consider this cluster to be the one that the member is bound to.
    pub fn is_not_bound(&self) -> bool {
        matches!(self, Self::Status { status: StatusCode::PRECONDITION_FAILED, .. })
    }

    /// Returns true if the hub rejected the request, so that retrying it unchanged would fail again.
    pub fn is_rejection(&self) -> bool {
        match self {
            Self::Status { status, .. } => {
                status.is_client_error() && ![408, 412, 421, 425, 429].contains(&status.as_u16())
            }
            Self::Unreachable { .. } | Self::NoUrls => false,
        }
    }
}

/// A client for the hub's controller replicas.
#[derive(Debug)]
pub struct HubClient {
    dialer: Dialer,
    urls: Vec<Url>,
    preferred_index: AtomicUsize,
    /// The value of [`crds::BINDING_HEADER`].
    binding: parking_lot::Mutex<String>,
    /// Notified when the hub does not accept that binding.
    binding_refused: tokio::sync::Notify,
    link: StreamLink,
    /// The member's own identity. `None` for a remote agent.
    identity: Option<Arc<mtls::Identity>>,
}

impl HubClient {
    /// Creates a client for the replicas at the given base URLs. `http_client` presents the client certificate.
    pub fn new(http_client: Client, urls: Vec<Url>) -> Self {
        Self::with_dialer(Dialer::new(http_client, urls.len()), urls)
    }

    /// Creates a client that shares its connections with the other users of `dialer`.
    pub fn with_dialer(dialer: Dialer, urls: Vec<Url>) -> Self {
        Self {
            dialer,
            urls,
            preferred_index: AtomicUsize::new(0),
            binding: parking_lot::Mutex::default(),
            binding_refused: tokio::sync::Notify::new(),
            link: StreamLink::default(),
            identity: None,
        }
    }

    /// Sets the identity whose certificate is reported at registration.
    #[must_use]
    pub fn with_identity(self, identity: Arc<mtls::Identity>) -> Self {
        Self { identity: Some(identity), ..self }
    }

    /// Sets the replica that is tried first, which is the one that the stream is connected to.
    pub fn prefer_replica(&self, index: usize) {
        self.preferred_index.store(index, Ordering::Relaxed);
    }

    /// Returns the base URLs of the replicas.
    pub fn urls(&self) -> &[Url] {
        &self.urls
    }

    /// Posts `body` as [`Self::send`] does and discards the response.
    pub async fn post<T: Serialize + Sync>(&self, path: &str, body: &T) -> Result<(), Error> {
        self.send(path, body, REQUEST_TIMEOUT).await.map(drop)
    }

    /// Posts `body` as [`Self::send`] does and decodes the JSON response.
    pub async fn request<T: Serialize + Sync, R: DeserializeOwned>(&self, path: &str, body: &T) -> Result<R, Error> {
        let response = self.send(path, body, REQUEST_TIMEOUT).await?;
        let url = response.url().clone();
        response.json().await.map_err(|error| Error::Unreachable { url, source: error.into() })
    }

    /// Fetches the bytes of a bundle. Stops reading once they exceed the limit for a bundle.
    pub async fn fetch_bundle(&self, request: &BundleRequest) -> Result<Vec<u8>, Error> {
        let path = "/v1/bundles";
        // A reconcile must not wait out an outage of the hub, because it may have a deadline to enforce.
        if let Err(source) = self.dialer.check_reachable() {
            return Err(Error::Unreachable { url: self.url(0, path).ok_or(Error::NoUrls)?, source });
        }
        let mut response = self.send(path, request, BUNDLE_TIMEOUT).await?;
        let mut bytes = Vec::new();
        while bytes.len() <= ManifestBundle::MAX_COMPRESSED_BYTES {
            match response.chunk().await {
                Ok(Some(chunk)) => bytes.extend_from_slice(&chunk),
                Ok(None) => break,
                Err(error) => return Err(Error::Unreachable { url: response.url().clone(), source: error.into() }),
            }
        }
        Ok(bytes)
    }

    /// Posts to the preferred replica, then to the others in order, until one accepts or rejects the request.
    async fn send<T: Serialize + Sync>(
        &self,
        path: &str,
        body: &T,
        timeout: Duration,
    ) -> Result<reqwest::Response, Error> {
        let first = self.dialer.next_replica(self.preferred_index.load(Ordering::Relaxed)).await;
        let mut failure = Error::NoUrls;
        for offset in 0..self.urls.len() {
            match self.post_to(first.wrapping_add(offset), path, body, timeout).await {
                Err(error) if !error.is_rejection() && !error.is_not_bound() => failure = error,
                result => return result,
            }
        }
        Err(failure)
    }

    async fn post_to<T: Serialize + Sync>(
        &self,
        index: usize,
        path: &str,
        body: &T,
        timeout: Duration,
    ) -> Result<reqwest::Response, Error> {
        let url = self.url(index, path).ok_or(Error::NoUrls)?;
        let build = |client: &Client, limit| {
            self.with_binding(client.post(url.clone())).headers(telemetry::trace_headers()).timeout(limit).json(body)
        };
        let sent = self.dialer.send(index, timeout, build).await;
        let response = sent.map_err(|source| Error::Unreachable { url: url.clone(), source })?;
        if response.status().is_success() { Ok(response) } else { Err(self.rejection(url, response).await) }
    }

    /// Opens the assignment stream of `member` to one replica, with the heartbeats of `link` as the request body.
    async fn open_stream(&self, index: usize, member: &str, link: &LinkGuard<'_>) -> Result<reqwest::Response, Error> {
        let mut url = self.url(index, "/v1/assignments").ok_or(Error::NoUrls)?;
        url.query_pairs_mut().append_pair("member", member);
        let build = |client: &Client, _| self.with_binding(client.post(url.clone())).body(link.attach());
        let sent = self.dialer.send(index, REQUEST_TIMEOUT, build).await;
        let response = sent.map_err(|source| Error::Unreachable { url: url.clone(), source })?;
        if response.status() == StatusCode::OK { Ok(response) } else { Err(self.rejection(url, response).await) }
    }

    fn with_binding(&self, request: reqwest::RequestBuilder) -> reqwest::RequestBuilder {
        request.header(crds::BINDING_HEADER, self.binding.lock().as_str())
    }

    /// Converts an error response, and has the binding checked if the hub did not accept it.
    async fn rejection(&self, url: Url, response: reqwest::Response) -> Error {
        if response.status() == StatusCode::PRECONDITION_FAILED {
            self.binding_refused.notify_one();
        }
        status_error(url, response).await
    }

    fn url(&self, index: usize, path: &str) -> Option<Url> {
        let mut url = self.urls.get(index % self.urls.len().max(1))?.clone();
        url.set_path(path);
        Some(url)
    }
}

async fn status_error(url: Url, response: reqwest::Response) -> Error {
    let status = response.status();
    let text = tokio::time::timeout(REQUEST_TIMEOUT, response.text()).await;
    let mut reason = text.ok().and_then(Result::ok).unwrap_or_default();
    reason.truncate(reason.floor_char_boundary(MAX_REASON_BYTES));
    Error::Status { url, status, reason }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_permanent_errors_are_rejections() {
        let response = |code: u16| Error::Status {
            url: "https://hub".parse().unwrap(),
            status: StatusCode::from_u16(code).unwrap(),
            reason: String::new(),
        };
        assert!([400, 403, 413, 422].into_iter().all(|code| response(code).is_rejection()));
        assert!([302, 408, 429, 500, 503].into_iter().all(|code| !response(code).is_rejection()));
    }
}
