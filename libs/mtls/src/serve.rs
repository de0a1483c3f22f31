//! The mutual TLS server. It verifies each client certificate against the CA of its role and passes the client's
//! [`Peer`] to the routes.
//!
//! Connection limits are separate for pending handshakes, for unauthenticated clients, and for each member, remote
//! agent and replica. One client therefore cannot evict another client's authenticated connections.

use std::collections::HashMap;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::os::fd::AsFd as _;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::response::Response;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use hyper_util::server::graceful::{GracefulShutdown, Watcher};
use parking_lot::Mutex;
use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::NoServerSessionStorage;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, ServerConfig, SignatureScheme};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::runtime::Handle;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tower::ServiceExt as _;

use crate::bodies::{BodyLimiter, BodyLimits};
use crate::connection_limit::{ConnectionLimiter, ConnectionSlot, track_body};
use crate::credentials::{Error, alpn_protocols, provider};
use crate::rejections::{RejectionCounters, RejectionReason};
use crate::source::Source;
use crate::{Identity, Peer, Role};

/// Timeout of a TLS handshake. A handshake takes two round trips, and a stalled one would tie up a task.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for open requests to finish after shutdown. Streams never finish on their own.
pub(crate) const SHUTDOWN_GRACE: Duration = Duration::from_secs(1);
/// Delay before accepting again after an error, such as running out of file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);
/// Interval and timeout of HTTP/2 pings. They detect a dead peer within seconds and end its streams.
const KEEP_ALIVE: Duration = Duration::from_secs(5);
/// Idle time before an agent is pinged. It exceeds three heartbeat intervals, so the timer rarely wakes a connection.
const AGENT_PING_INTERVAL: Duration = Duration::from_secs(16);
/// HTTP/2 flow control window of a remote agent's connection. `h2` allows one unread small frame per 512 bytes of it, and
/// every stream can have an unread heartbeat.
const REMOTE_AGENT_WINDOW_BYTES: u32 = 1_024 * MAX_REMOTE_AGENT_STREAMS;
/// Maximum unsent data per response to an agent. A rollback cannot overtake this data.
const AGENT_SEND_BUFFER_BYTES: usize = 32 * 1024;
/// Maximum number of connections that wait to be accepted, which is Linux's default for `net.core.somaxconn`. All agents
/// reconnect at once after a restart, and each dropped SYN costs a second.
const LISTEN_BACKLOG: u32 = 4_096;
/// Maximum number of concurrent handshakes. Each normally takes milliseconds.
const MAX_PENDING_HANDSHAKES: usize = 512;
/// Maximum number of unauthenticated connections in total, and the lifetime of each, which is enough for one request.
const MAX_ANONYMOUS_CONNECTIONS: usize = 256;
const ANONYMOUS_CONNECTION_TTL: Duration = Duration::from_secs(30);
/// HTTP/2 flow control window of an unauthenticated connection, which bounds its unread data. The protocol's default.
const ANONYMOUS_WINDOW_BYTES: u32 = 65_535;
/// Maximum size of HTTP/1 request headers, which a client can make each connection buffer. Fits the token and the
/// session cookies of an OIDC proxy.
pub(crate) const MAX_HEADER_BYTES: usize = 32 * 1024;
/// Maximum body size for agents. Fits 10,000 heartbeats of members with long names.
const MAX_AGENT_BODY_BYTES: usize = 2 * 1024 * 1024;

/// Maximum number of streams per remote agent. More than the number of members that one process manages.
pub(crate) const MAX_REMOTE_AGENT_STREAMS: u32 = 4_096;
/// Number of tracked clients above which disconnected ones are pruned.
const PRUNE_THRESHOLD: usize = 20_000;

/// The resource limits of one client.
struct ClientLimits {
    /// Maximum number of concurrent connections.
    connections: usize,
    /// Maximum number of concurrent requests per connection.
    streams: u32,
    /// The limits for [`crate::buffer_body`]. `None` for replicas, which stream their bodies.
    bodies: Option<BodyLimits>,
}

impl ClientLimits {
    fn for_role(role: Option<Role>) -> Self {
        // Every body needs a permit. An agent has its own permits, so a stalled body delays only that agent.
        let bodies =
            |max_large_bodies| Some(BodyLimits { max_bytes: MAX_AGENT_BODY_BYTES, small_bytes: 0, max_large_bodies });
        match role {
            Some(Role::Replica) => Self { connections: 64, streams: 1_024, bodies: None },
            // An agent uses one connection with two or three requests, and briefly a second one.
            Some(Role::Member) => Self { connections: 6, streams: 32, bodies: bodies(8) },
            // A remote agent has one stream per member, all on one connection.
            Some(Role::RemoteAgent) => Self { connections: 16, streams: MAX_REMOTE_AGENT_STREAMS, bodies: bodies(64) },
            None => Self { connections: MAX_ANONYMOUS_CONNECTIONS, streams: 4, bodies: Some(BodyLimits::ANONYMOUS) },
        }
    }
}

/// Binds a socket, which refuses connections until it is passed to [`listen`].
pub fn bind(address: SocketAddr) -> std::io::Result<TcpSocket> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    // The connections of the previous process may still be in TIME_WAIT.
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket)
}

/// Starts to listen, with a backlog that fits a reconnecting fleet.
pub fn listen(socket: TcpSocket) -> std::io::Result<TcpListener> {
    socket.listen(LISTEN_BACKLOG)
}

/// Serves until `shutdown` is canceled. Adds the client's [`Peer`] to each request's extensions, and rejects clients
/// without a trusted certificate.
pub async fn serve(
    listener: TcpListener,
    identity: &Arc<Identity>,
    router: Router,
    shutdown: CancellationToken,
) -> Result<(), Error> {
    let routes = Routes { authenticated: router, anonymous: None, replica_runtime: None };
    serve_all(listener, identity, routes, Arc::default(), shutdown).await
}

/// The routes of a listener. Routes that accept a body need [`crate::buffer_body`].
#[derive(Clone)]
pub struct Routes {
    /// Routes for clients with a certificate.
    pub authenticated: Router,
    /// Routes for clients without a certificate. If `None`, such clients are rejected.
    pub anonymous: Option<Router>,
    /// A dedicated runtime for replica connections, so that other load cannot delay Raft traffic. If `None`, the
    /// current runtime is used.
    pub replica_runtime: Option<Handle>,
}

/// Like [`serve`], but optionally also serves clients without a certificate, and counts rejections.
pub async fn serve_all(
    listener: TcpListener,
    identity: &Arc<Identity>,
    routes: Routes,
    rejections: Arc<RejectionCounters>,
    shutdown: CancellationToken,
) -> Result<(), Error> {
    let acceptor = TlsAcceptor::from(Arc::new(config(identity, routes.anonymous.is_some())?));
    // Otherwise axum builds a handler's route for each request.
    let routes = Routes { authenticated: routes.authenticated.with_state(()), ..routes };
    let server = Arc::new(Server {
        acceptor,
        routes,
        rejections,
        handshakes: ConnectionLimiter::for_handshakes(MAX_PENDING_HANDSHAKES),
        clients: Mutex::default(),
    });
    let graceful = GracefulShutdown::new();
    while let Some((stream, address)) = next_connection(&listener, &shutdown).await {
        let server = Arc::clone(&server);
        let watcher = graceful.watcher();
        let shutdown = shutdown.clone();
        tokio::spawn(async move {
            tokio::select! {
                () = server.handle_connection(stream, address.ip().into(), watcher) => {}
                () = async { shutdown.cancelled().await; tokio::time::sleep(SHUTDOWN_GRACE).await } => {}
            }
        });
    }
    drop(listener);
    let _ = tokio::time::timeout(SHUTDOWN_GRACE, graceful.shutdown()).await;
    Ok(())
}

/// Accepts the next connection. Returns `None` once `shutdown` is canceled.
pub(crate) async fn next_connection(
    listener: &TcpListener,
    shutdown: &CancellationToken,
) -> Option<(TcpStream, SocketAddr)> {
    loop {
        let accepted = tokio::select! {
            () = shutdown.cancelled() => return None,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok(connection) => return Some(connection),
            Err(error) => {
                tracing::warn!(%error, "failed to accept a connection");
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            }
        }
    }
}

fn config(identity: &Arc<Identity>, allow_anonymous: bool) -> Result<ServerConfig, Error> {
    let verifier = Arc::new(ClientVerifier { identity: Arc::clone(identity), allow_anonymous });
    let builder = ServerConfig::builder_with_provider(provider()).with_safe_default_protocol_versions()?;
    let resolver: Arc<Identity> = Arc::clone(identity);
    let mut config = builder.with_client_cert_verifier(verifier).with_cert_resolver(resolver);
    config.alpn_protocols = alpn_protocols();
    // Disable session resumption, which would reuse the old certificate without verifying it again.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}

/// Verifies a client certificate against the current CA bundle of the role that it claims.
#[derive(Debug)]
struct ClientVerifier {
    identity: Arc<Identity>,
    /// Whether clients without a certificate are accepted.
    allow_anonymous: bool,
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        !self.allow_anonymous
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        // No hints are needed, because each client has only one certificate.
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        let invalid = |error| rustls::Error::InvalidCertificate(error);
        let peer =
            Peer::from_certificate(end_entity).ok_or(invalid(CertificateError::ApplicationVerificationFailure))?;
        let credentials = self.identity.require_credentials()?;
        let verifier = credentials.anchors(peer.role).client_verifier.as_ref();
        verifier.ok_or(invalid(CertificateError::UnknownIssuer))?.verify_client_cert(end_entity, intermediates, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signature, &provider().signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signature, &provider().signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        provider().signature_verification_algorithms.supported_schemes()
    }
}

/// Shared state of a running listener.
struct Server {
    acceptor: TlsAcceptor,
    routes: Routes,
    rejections: Arc<RejectionCounters>,
    handshakes: Arc<ConnectionLimiter>,
    clients: Mutex<HashMap<Option<(Role, String)>, ClientLimiters>>,
}

/// The limiters shared by all connections of one client.
#[derive(Clone)]
struct ClientLimiters {
    connections: Arc<ConnectionLimiter>,
    bodies: Option<Arc<BodyLimiter>>,
}

impl Server {
    async fn handle_connection(self: Arc<Self>, stream: TcpStream, source: Source, watcher: Watcher) {
        // A future is as large as its largest state, for the life of the connection. Boxes keep it small.
        let Some(mut stream) = Box::pin(self.handshake(stream, source)).await else { return };
        let certificate = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first());
        // The handshake has already validated the subject, and whether a certificate is optional.
        let peer = certificate.and_then(Peer::from_certificate);
        let has_certificate = certificate.is_some();
        if has_certificate != peer.is_some() {
            return;
        }
        let is_replica = peer.as_ref().is_some_and(|peer| peer.role == Role::Replica);
        let runtime = if is_replica { self.routes.replica_runtime.clone() } else { None };
        let Some(runtime) = runtime else {
            return self.serve(stream, peer, source, watcher).await;
        };
        let serving = runtime.spawn(async move {
            match move_to_current_runtime(stream.get_mut().0) {
                Ok(()) => self.serve(stream, peer, source, watcher).await,
                Err(error) => tracing::warn!(%error, "failed to move a replica connection to its runtime"),
            }
        });
        let _ = AbortOnDropHandle::new(serving).await;
    }

    async fn handshake(&self, stream: TcpStream, source: Source) -> Option<Box<TlsStream<TcpStream>>> {
        // Send small frames immediately, because replicas wait for them.
        let _ = stream.set_nodelay(true);
        let slot = self.acquire_slot(&self.handshakes, Some(source));
        let handshake = tokio::time::timeout(HANDSHAKE_TIMEOUT, self.acceptor.accept(stream));
        tokio::select! {
            result = handshake => match result {
                Ok(Ok(stream)) => return Some(Box::new(stream)),
                Ok(Err(error)) => {
                    self.rejections.record(RejectionReason::Handshake);
                    tracing::debug!(%error, "TLS handshake failed");
                }
                Err(_) => self.rejections.record(RejectionReason::Slow),
            },
            () = slot.closed() => {}
        }
        None
    }

    /// Serves the requests of a connection until it closes.
    async fn serve(&self, stream: Box<TlsStream<TcpStream>>, peer: Option<Peer>, source: Source, watcher: Watcher) {
        let router = if peer.is_some() { Some(&self.routes.authenticated) } else { self.routes.anonymous.as_ref() };
        let Some(router) = router.cloned() else { return };
        let role = peer.as_ref().map(|peer| peer.role);
        let limiters = self.client_limiters(peer.as_ref());
        let slot = Arc::new(self.acquire_slot(&limiters.connections, peer.is_none().then_some(source)));
        let request_slot = Arc::clone(&slot);
        // `Router::layer` would copy every route for each connection.
        let service = service_fn(move |mut request: Request<Incoming>| {
            let extensions = request.extensions_mut();
            if let Some(bodies) = &limiters.bodies {
                extensions.insert(Arc::clone(bodies));
            }
            if let Some(peer) = &peer {
                extensions.insert(peer.clone());
            } else {
                extensions.insert(source);
            }
            Box::pin(handle_request(router.clone(), Arc::clone(&request_slot), request))
        });
        let serving =
            Box::pin(watcher.watch(http_builder(role).serve_connection(TokioIo::new(stream), service).into_owned()));
        let expired = async {
            match role {
                Some(_) => std::future::pending().await,
                None => tokio::time::sleep(ANONYMOUS_CONNECTION_TTL).await,
            }
        };
        tokio::select! {
            // An error only means that the client disconnected.
            _ = serving => {}
            () = slot.closed() => {}
            () = expired => self.rejections.record(RejectionReason::Slow),
        }
    }

    fn acquire_slot(&self, connections: &Arc<ConnectionLimiter>, source: Option<Source>) -> ConnectionSlot {
        let (slot, evicted) = connections.acquire(source);
        if evicted {
            self.rejections.record(RejectionReason::Evicted);
        }
        slot
    }

    /// Returns the limiters of a client. All unauthenticated clients share one set.
    fn client_limiters(&self, peer: Option<&Peer>) -> ClientLimiters {
        let limits = ClientLimits::for_role(peer.map(|peer| peer.role));
        let mut clients = self.clients.lock();
        if clients.len() >= PRUNE_THRESHOLD {
            // This may prune a client that has not acquired its slot yet. Its limits then reset, which is harmless.
            clients.retain(|_, limiters| !limiters.connections.is_empty());
        }
        let new_limiters = || ClientLimiters {
            connections: ConnectionLimiter::new(limits.connections),
            bodies: limits.bodies.map(|limits| BodyLimiter::new(limits, Arc::clone(&self.rejections))),
        };
        clients.entry(peer.map(|peer| (peer.role, peer.name.clone()))).or_insert_with(new_limiters).clone()
    }
}

/// Returns the HTTP settings for a client with this role.
fn http_builder(role: Option<Role>) -> Builder<TokioExecutor> {
    let mut builder = Builder::new(TokioExecutor::new());
    builder.http1().timer(TokioTimer::new());
    builder
        .http2()
        .timer(TokioTimer::new())
        .keep_alive_interval(KEEP_ALIVE)
        .keep_alive_timeout(KEEP_ALIVE)
        .max_concurrent_streams(ClientLimits::for_role(role).streams);
    match role {
        None => {
            builder.http1().max_buf_size(MAX_HEADER_BYTES);
            builder.http2().initial_connection_window_size(ANONYMOUS_WINDOW_BYTES);
        }
        Some(Role::Member) => {
            builder.http2().max_send_buf_size(AGENT_SEND_BUFFER_BYTES).keep_alive_interval(AGENT_PING_INTERVAL);
            // Every distinct `Date` would stay in the connection's HPACK table.
            builder.http2().auto_date_header(false);
        }
        Some(Role::RemoteAgent) => {
            builder.http2().max_send_buf_size(AGENT_SEND_BUFFER_BYTES);
            builder.http2().initial_connection_window_size(REMOTE_AGENT_WINDOW_BYTES);
        }
        Some(Role::Replica) => {}
    }
    builder
}

/// Re-registers the socket with the current runtime's I/O driver.
fn move_to_current_runtime(stream: &mut TcpStream) -> std::io::Result<()> {
    let duplicate = std::net::TcpStream::from(stream.as_fd().try_clone_to_owned()?);
    *stream = TcpStream::from_std(duplicate)?;
    Ok(())
}

/// A response extension that closes the connection after the response.
///
/// Use it when the client's certificate is no longer valid. A client presents a new certificate only on a new
/// connection, and would otherwise keep the old connection open.
#[derive(Clone, Copy, Debug)]
pub struct CloseConnection;

/// Marks the connection as busy during a request, and closes it after a [`CloseConnection`] response.
async fn handle_request(
    router: Router,
    slot: Arc<ConnectionSlot>,
    request: Request<Incoming>,
) -> Result<Response, Infallible> {
    let guard = slot.start_request();
    let response = router.oneshot(request).await?;
    if response.extensions().get::<CloseConnection>().is_some() {
        slot.close_soon();
    }
    Ok(response.map(|body| track_body(body, guard)))
}
