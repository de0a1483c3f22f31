//! The HTTP stack of a client, which renews its credentials and follows rotated files.

use std::sync::Arc;
use std::time::{Duration, Instant};

use client_tls::Trust;
use http::header::{AUTHORIZATION, LOCATION};
use http::{HeaderValue, Method, Request, Response, StatusCode, Uri};
use http_body_util::BodyExt as _;
use hyper_rustls::{FixedServerNameResolver, HttpsConnector, HttpsConnectorBuilder, MaybeHttpsStream};
use hyper_timeout::TimeoutConnector;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::proxy::{SocksV5, Tunnel};
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::{TokioExecutor, TokioIo};
use jiff::Timestamp;
use kube::Config;
use kube::client::retry::RetryPolicy;
use kube::client::{Body, ClientBuilder, ConfigExt as _, DynBody};
use kube::config::AuthInfo;
use rustls::ClientConfig;
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tower::retry::{Policy, RetryLayer};
use tower::util::{BoxCloneSyncService, BoxService};
use tower::{BoxError, ServiceBuilder, ServiceExt as _};

use crate::Error;
use crate::credentials::Credentials;

/// The minimum interval between renewals, so that rejected requests do not each start a plugin.
const MIN_RENEWAL_INTERVAL: Duration = Duration::from_secs(5);
/// The delays before the retries after an internal error or a lost connection, in milliseconds. A reconcile sends
/// dozens of requests, and would never finish on a flaky API server if each error restarted it.
const ERROR_RETRY_MILLIS: [u64; 3] = [50, 150, 400];
/// A slower internal error is not retried. It usually names a webhook that timed out, and the caller needs that message.
const MAX_RETRIED_ATTEMPT: Duration = Duration::from_secs(5);

/// The HTTP stack of a client.
pub type Service = BoxService<Request<Body>, Response<Box<DynBody>>, BoxError>;
/// Opens a connection to the server, directly or through a proxy.
type Dialer = BoxCloneSyncService<Uri, MaybeHttpsStream<TokioIo<TcpStream>>, BoxError>;
type Pool = hyper_util::client::legacy::Client<TimeoutConnector<HttpsConnector<Dialer>>, Body>;

/// A request extension for a request that the API server proxies to a workload. The status of the response is the
/// workload's, so the client does not retry, renew its credentials or report a redirect.
#[derive(Clone, Copy, Debug)]
pub struct ProxiedRequest;

/// Retries the requests that an overloaded API server fails.
#[derive(Clone)]
struct ApiServerRetry {
    /// Handles 429, 503 and 504, and obeys `Retry-After`.
    throttling: RetryPolicy,
    errors: usize,
    sent_at: Instant,
}

impl<B> Policy<Request<Body>, Response<B>, BoxError> for ApiServerRetry {
    type Future = tokio::time::Sleep;

    fn retry(
        &mut self,
        request: &mut Request<Body>,
        result: &mut Result<Response<B>, BoxError>,
    ) -> Option<Self::Future> {
        // The holder of a Lease counts from the time of each attempt, so it retries by itself.
        let is_lease = request.uri().path().contains("/apis/coordination.k8s.io/");
        if is_lease || request.extensions().get::<ProxiedRequest>().is_some() {
            return None;
        }
        let has_failed = match result {
            Ok(response) => matches!(response.status().as_u16(), 500 | 502),
            Err(error) => error.is::<hyper_util::client::legacy::Error>(),
        };
        // A creation may have succeeded. Other requests are idempotent or have a precondition.
        if has_failed && request.method() != Method::POST && self.sent_at.elapsed() < MAX_RETRIED_ATTEMPT {
            let delay = Duration::from_millis(*ERROR_RETRY_MILLIS.get(self.errors)?);
            self.errors += 1;
            return Some(tokio::time::sleep(delay));
        }
        self.throttling.retry(request, result)
    }

    fn clone_request(&mut self, request: &Request<Body>) -> Option<Request<Body>> {
        self.sent_at = Instant::now();
        Policy::<_, Response<B>, _>::clone_request(&mut self.throttling, request)
    }
}

/// Returns the builder of a client. Runs the user's exec plugin, if any, but sends no request.
///
/// # Errors
///
/// Fails if the credentials cannot be obtained, or a certificate, the key or the proxy is unusable.
pub async fn connect(config: Config) -> Result<ClientBuilder<Service>, Error> {
    let credentials = Credentials::obtain(&config.auth_info).await?;
    build(config, credentials)
}

/// Returns the builder of a client that authenticates with `token` only. The credentials in `config` are dropped.
///
/// # Errors
///
/// Fails if the token is not a valid header value, or the certificate authority or the proxy is unusable.
pub fn connect_with_token(config: &Config, token: &str) -> Result<ClientBuilder<Service>, Error> {
    let mut config = config.clone();
    config.auth_info = AuthInfo { token: Some(token.to_owned().into()), ..AuthInfo::default() };
    let credentials = Credentials::read(&config.auth_info)?;
    build(config, credentials)
}

fn build(config: Config, credentials: Credentials) -> Result<ClientBuilder<Service>, Error> {
    let headers = config.extra_headers_layer().map_err(|error| Error(format!("invalid user.as: {error}")))?;
    let retry = ApiServerRetry { throttling: RetryPolicy::server_retry(), errors: 0, sent_at: Instant::now() };
    let stack = ServiceBuilder::new()
        .layer(config.base_uri_layer())
        .option_layer(config.default_retry.then(|| RetryLayer::new(retry)))
        .layer(headers);
    let namespace = config.default_namespace.clone();
    let now = Instant::now();
    let lifetime = credentials.lifetime;
    let session = Ok(Arc::new(Session::new(&config, credentials, None)?));
    let state = Mutex::new(CachedSession { session, obtained_at: now, lifetime });
    let transport = Arc::new(Transport { config, state });
    let service = stack.service_fn(move |request| Arc::clone(&transport).send(request));
    Ok(ClientBuilder::new(service.boxed(), namespace))
}

struct Transport {
    config: Config,
    state: Mutex<CachedSession>,
}

/// The result of the last attempt to obtain credentials.
struct CachedSession {
    session: Result<Arc<Session>, Error>,
    obtained_at: Instant,
    lifetime: Duration,
}

impl CachedSession {
    fn is_current(&self) -> bool {
        self.obtained_at.elapsed() < self.lifetime.max(MIN_RENEWAL_INTERVAL)
    }
}

impl Transport {
    async fn send(self: Arc<Self>, mut request: Request<Body>) -> Result<Response<Box<DynBody>>, BoxError> {
        let current = Some(self.state.lock().await).filter(|state| state.is_current()).map(|s| s.session.clone());
        let session = match current {
            Some(session) => session?,
            // In its own task, a slow plugin finishes even if the request that started it times out.
            None => tokio::spawn(Arc::clone(&self).renew()).await??,
        };
        request.headers_mut().extend(session.authorization.clone().map(|value| (AUTHORIZATION, value)));
        let is_proxied = request.extensions().get::<ProxiedRequest>().is_some();
        let response = session.pool.request(request).await.map_err(|error| self.describe(error))?;
        let response = response.map(|body| Box::new(body.map_err(BoxError::from)) as Box<DynBody>);
        if is_proxied {
            return Ok(response);
        }
        if response.status() == StatusCode::UNAUTHORIZED {
            self.state.lock().await.lifetime = Duration::ZERO;
            if let Some(expiry) = session.certificate_expiry.filter(|expiry| *expiry < Timestamp::now()) {
                return Err(Error(format!("Unauthorized: the client certificate expired at {expiry}")).into());
            }
            if self.config.auth_info.auth_provider.is_some() {
                let advice = "which is not refreshed here. Run any kubectl command, or use an exec plugin";
                return Err(Error(format!("Unauthorized: the server rejected the id-token, {advice}")).into());
            }
        }
        // `kube` takes a redirect for a success, and would report that its body is not JSON.
        if response.status().is_redirection()
            && let Some(location) = response.headers().get(LOCATION)
        {
            // The path and the query of a login page may contain credentials.
            let target = Uri::try_from(location.as_bytes()).unwrap_or_default();
            let host = target.host().unwrap_or("another path");
            let status = response.status();
            let advice = "Redirects are not followed; set cluster.server to the API server's own address";
            return Err(Error(format!("the server redirects to {host} ({status}). {advice}")).into());
        }
        Ok(response)
    }

    async fn renew(self: Arc<Self>) -> Result<Arc<Session>, Error> {
        let mut state = self.state.lock().await;
        if !state.is_current() {
            let credentials = Credentials::obtain(&self.config.auth_info).await;
            state.lifetime = credentials.as_ref().map_or(Duration::ZERO, |credentials| credentials.lifetime);
            let previous = state.session.as_deref().ok();
            let session = credentials.and_then(|credentials| Session::new(&self.config, credentials, previous));
            // A file may be incomplete while it is replaced, and its previous content is usually still valid.
            if session.is_ok() || self.config.auth_info.exec.is_some() {
                state.session = session.map(Arc::new);
            }
            state.obtained_at = Instant::now();
        }
        state.session.clone()
    }

    /// Names the server and the cause of a connection or TLS error.
    fn describe(&self, error: hyper_util::client::legacy::Error) -> BoxError {
        let explanation = client_tls::causes(&error).find_map(|cause| match cause.downcast_ref()? {
            error @ rustls::Error::InvalidCertificate(rustls::CertificateError::NotValidForNameContext { .. }) => {
                Some(format!("{error}; correct the server or set tls-server-name"))
            }
            error => client_tls::explain(error),
        });
        if explanation.is_none() && !error.is_connect() {
            return error.into();
        }
        let mut texts: Vec<_> = client_tls::causes(&error).skip(1).map(ToString::to_string).collect();
        texts.dedup();
        let server = self.config.cluster_url.to_string();
        let proxy = self.config.proxy_url.as_ref().and_then(Uri::host).map(|host| format!(" through proxy {host}"));
        let proxy = proxy.unwrap_or_default();
        let reason = explanation.unwrap_or_else(|| texts.join(": "));
        Error(format!("cannot connect to {}{proxy}: {reason}", server.trim_end_matches('/'))).into()
    }
}

/// A connection pool and the credentials that it uses.
struct Session {
    pool: Pool,
    authorization: Option<HeaderValue>,
    trust: Trust,
    identity: Option<(Vec<u8>, Vec<u8>)>,
    certificate_expiry: Option<Timestamp>,
}

impl Session {
    /// Creates a session. It keeps the connections of `previous` unless a certificate has changed.
    fn new(config: &Config, credentials: Credentials, previous: Option<&Self>) -> Result<Self, Error> {
        let Credentials { authorization, identity, .. } = credentials;
        let rotated =
            config.root_cert_file.as_ref().and_then(|path| client_tls::parse_roots(&std::fs::read(path).ok()?).ok());
        let trust = match rotated.or_else(|| config.root_cert.clone()) {
            _ if config.accept_invalid_certs => Trust::Any,
            Some(roots) => Trust::Roots(roots),
            // Without TLS, a system that has no certificates must not fail.
            None if config.cluster_url.scheme_str() == Some("http") && config.proxy_url.is_none() => Trust::Any,
            None => Trust::System(Vec::new()),
        };
        let (pool, certificate_expiry) =
            if let Some(same) = previous.filter(|previous| previous.trust == trust && previous.identity == identity) {
                (same.pool.clone(), same.certificate_expiry)
            } else {
                let (tls, expiry) = client_tls::client_config(&trust, identity.as_ref())?;
                (create_pool(config, tls)?, expiry)
            };
        Ok(Self { pool, authorization, trust, identity, certificate_expiry })
    }
}

fn create_pool(config: &Config, tls: ClientConfig) -> Result<Pool, Error> {
    let proxy = config.proxy_url.as_ref().map(|url| {
        let proxy = Matcher::builder().all(url.to_string()).build().intercept(&config.cluster_url);
        let proxy = proxy.filter(|proxy| !matches!(proxy.uri().scheme_str(), Some("socks4" | "socks4a")));
        proxy.ok_or_else(|| Error("the proxy is not an http, https or socks5 URL".to_owned()))
    });
    let dialer = create_dialer(proxy.transpose()?, &tls);
    let mut https = HttpsConnectorBuilder::new().with_tls_config(tls).https_or_http();
    if let Some(name) = config.tls_server_name.clone() {
        let name = name.try_into().map_err(|_| Error("cluster.tls-server-name is not a host name".to_owned()))?;
        https = https.with_server_name_resolver(FixedServerNameResolver::new(name));
    }
    let mut connector = TimeoutConnector::new(https.enable_http1().wrap_connector(dialer));
    connector.set_connect_timeout(config.connect_timeout);
    connector.set_read_timeout(config.read_timeout);
    connector.set_write_timeout(config.write_timeout);
    connector.set_reset_reader_on_write(config.reset_reader_on_write);
    Ok(hyper_util::client::legacy::Builder::new(TokioExecutor::new()).build(connector))
}

fn create_dialer(proxy: Option<Intercept>, tls: &ClientConfig) -> Dialer {
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    // As in Go. Otherwise the end of a large request can wait 40ms for a delayed acknowledgment.
    tcp.set_nodelay(true);
    let Some(proxy) = proxy else { return Dialer::new(tcp.map_response(MaybeHttpsStream::Http).map_err(Into::into)) };
    if matches!(proxy.uri().scheme_str(), Some("http" | "https")) {
        let tunnel = Tunnel::new(proxy.uri().clone(), HttpsConnector::from((tcp, tls.clone())));
        let tunnel = proxy.basic_auth().into_iter().cloned().fold(tunnel, Tunnel::with_auth);
        return Dialer::new(tunnel.map_err(Into::into));
    }
    let mut socks = SocksV5::new(proxy.uri().clone(), tcp);
    if let Some((user, password)) = proxy.raw_auth() {
        socks = socks.with_auth(user.to_owned(), password.to_owned());
    }
    Dialer::new(socks.map_response(MaybeHttpsStream::Http).map_err(Into::into))
}
