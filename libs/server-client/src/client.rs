//! The client of one configured server, with its TLS settings, headers and credentials.

use std::time::Duration;

use prometheus_query::{Address, AttemptResult, QueryFailure, QueryOutput, QueryRequest, send_query};
use reqwest::header::{AUTHORIZATION, HeaderMap};
use reqwest::{Client, RequestBuilder, Response};
use tokio::time::Instant;

use super::connection::Connection;
use super::credentials::{Authorization, CredentialPurpose, Secrets};
use super::error::RequestError;
use super::oauth2::TokenCache;
use crate::{Credentials, Server};

/// The client of one server. Keep it between requests, because it caches connections and access tokens.
pub struct ServerClient {
    connection: Connection,
    authorization: Authorization,
    tokens: Option<TokenCache>,
}

/// An HTTP client that follows no redirects, and the headers that each request needs.
pub struct RequestSetup {
    /// The client.
    pub client: Client,
    /// The configured headers and the credentials.
    pub headers: HeaderMap,
}

impl ServerClient {
    /// Creates a client without connecting. `secrets` and `purpose` apply to credentials in Secrets.
    pub fn new(server: &Server, secrets: Secrets, purpose: CredentialPurpose) -> Self {
        let tokens = match &server.credentials {
            Credentials::OAuth2(config) => Some(TokenCache::new(config, secrets.clone(), purpose)),
            _ => None,
        };
        let authorization =
            Authorization::new(server.credentials.clone(), secrets, purpose).with_headers(server.headers.clone());
        Self { connection: Connection::new(&server.address, &server.tls), authorization, tokens }
    }

    /// Sends the request that `build` returns. The server's headers replace those of the same name in the request.
    /// After HTTP 401 or 403, the request is repeated once if there are newer credentials.
    ///
    /// The caller must limit the time and the size of the response. Dropping the future is safe.
    pub async fn send(&self, build: impl Fn(&Client) -> RequestBuilder) -> Result<Response, RequestError> {
        let first = self.authorize().await?;
        let response = build(&first.client).headers(first.headers.clone()).send().await?;
        match self.renew_if_rejected(&first, response.status().as_u16()).await? {
            Some(renewed) => Ok(build(&renewed.client).headers(renewed.headers).send().await?),
            None => Ok(response),
        }
    }

    /// Sends a Prometheus query to `address`, with the same headers and renewal as [`Self::send`]. Each request gets `timeout`,
    /// and everything ends at `deadline`.
    ///
    /// # Errors
    ///
    /// Fails if the certificates or credentials cannot be loaded. A query that was sent and failed is `Ok`.
    pub async fn query(
        &self,
        address: &Address,
        request: QueryRequest<'_>,
        timeout: Duration,
        deadline: Instant,
    ) -> Result<AttemptResult, QueryFailure> {
        let send = |setup: &RequestSetup| {
            let time_limit = timeout.min(deadline.saturating_duration_since(Instant::now()));
            send_query(setup.client.clone(), address, setup.headers.clone(), request, time_limit)
        };
        let first = await_credentials(self.authorize(), deadline).await?;
        let outcome = send(&first).await;
        let QueryOutput::Failed(QueryFailure::Http { status, .. }) = outcome.0 else { return Ok(outcome) };
        match await_credentials(self.renew_if_rejected(&first, status), deadline).await? {
            Some(renewed) => Ok(send(&renewed).await),
            None => Ok(outcome),
        }
    }

    /// Checks that the credentials can be loaded, and that both sides accept each other's certificates.
    pub async fn check_connection(&self) -> Result<(), RequestError> {
        Ok(self.connection.check_tls(&self.authorize().await?.client).await?)
    }

    /// Returns the client and the current headers, for a caller that cannot use [`Self::send`].
    pub async fn authorize(&self) -> Result<RequestSetup, RequestError> {
        let client = self.connection.client().await?;
        let mut headers = self.authorization.headers(Instant::now()).await?;
        if let Some(tokens) = &self.tokens {
            headers.insert(AUTHORIZATION, tokens.header(Instant::now()).await?);
        }
        Ok(RequestSetup { client, headers })
    }

    /// Reloads the credentials if the HTTP `status` rejects them, and returns them if they differ from `used`.
    async fn renew_if_rejected(&self, used: &RequestSetup, status: u16) -> Result<Option<RequestSetup>, RequestError> {
        // Some proxies respond to an expired token with 403.
        if !matches!(status, 401 | 403) {
            return Ok(None);
        }
        self.authorization.invalidate().await;
        if let (Some(tokens), Some(rejected)) = (&self.tokens, used.headers.get(AUTHORIZATION)) {
            tokens.invalidate(rejected, Instant::now()).await;
        }
        let renewed = self.authorize().await?;
        Ok((renewed.headers != used.headers).then_some(renewed))
    }
}

async fn await_credentials<T>(
    loading: impl Future<Output = Result<T, RequestError>>,
    deadline: Instant,
) -> Result<T, QueryFailure> {
    match tokio::time::timeout_at(deadline, loading).await {
        Ok(Ok(loaded)) => Ok(loaded),
        Ok(Err(RequestError::Outage(message))) => Err(QueryFailure::Unreachable(message)),
        Ok(Err(RequestError::Misconfigured(message))) => Err(QueryFailure::Misconfigured(message)),
        Err(_) => Err(QueryFailure::Unreachable("timed out waiting for credentials".to_owned())),
    }
}
