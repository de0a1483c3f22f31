//! A plain HTTP server for clients without certificates: users behind a proxy, probes and Prometheus. It can also
//! accept TLS on the same port.
//!
//! A connection counts as unauthenticated until a route calls [`mark_authenticated`]. The two kinds have separate
//! limits, so an unauthenticated client cannot evict an authenticated one.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::ConnectInfo;
use axum::http::Extensions;
use axum::response::Response;
use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::graceful::GracefulShutdown;
use rustls::ServerConfig;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::either::Either;
use tokio_util::sync::CancellationToken;
use tower::ServiceExt as _;

use crate::connection_limit::{ConnectionLimiter, ConnectionSlot, track_body};
use crate::credentials::provider;
use crate::identity::Identity;
use crate::rejections::{RejectionCounters, RejectionReason};
use crate::serve::{MAX_HEADER_BYTES, SHUTDOWN_GRACE, next_connection};
use crate::source::Source;

/// Maximum number of unauthenticated connections, and of authenticated ones. Well above what users, probes and scrapers
/// need.
const MAX_CONNECTIONS: usize = 1_024;
/// Timeout for reading request headers, which also serves as the idle timeout.
const HEADER_TIMEOUT: Duration = Duration::from_secs(30);
/// The first byte of a TLS handshake. No HTTP method starts with it.
const TLS_HANDSHAKE: u8 = 0x16;

/// The request extension behind [`mark_authenticated`].
#[derive(Clone)]
struct OpenConnection {
    slot: Arc<ConnectionSlot>,
    authenticated: Arc<ConnectionLimiter>,
    rejections: Arc<RejectionCounters>,
}

/// Counts the connection of the request with these extensions as authenticated from now on.
///
/// At the connection limit, the `user` with the most connections loses one. Clients without a username count as one user.
pub fn mark_authenticated(extensions: &Extensions, user: Option<&str>) {
    if let Some(OpenConnection { slot, authenticated, rejections }) = extensions.get()
        && slot.move_to(authenticated, user)
    {
        rejections.record(RejectionReason::Evicted);
    }
}

/// Serves until `shutdown` is canceled. The client's address is added to each request's extensions as [`ConnectInfo`]
/// and as [`Source`].
pub async fn serve_plain(
    listener: TcpListener,
    router: Router,
    rejections: Arc<RejectionCounters>,
    shutdown: CancellationToken,
) -> std::io::Result<()> {
    serve(listener, None, router, rejections, shutdown).await;
    Ok(())
}

/// Like [`serve_plain`], but a client that starts with a TLS handshake gets the certificate of `identity`.
pub async fn serve_plain_or_tls(
    listener: TcpListener,
    identity: Arc<Identity>,
    router: Router,
    rejections: Arc<RejectionCounters>,
    shutdown: CancellationToken,
) -> Result<(), crate::Error> {
    let builder = ServerConfig::builder_with_provider(provider()).with_safe_default_protocol_versions()?;
    let acceptor = TlsAcceptor::from(Arc::new(builder.with_no_client_auth().with_cert_resolver(identity)));
    serve(listener, Some(acceptor), router, rejections, shutdown).await;
    Ok(())
}

async fn serve(
    listener: TcpListener,
    acceptor: Option<TlsAcceptor>,
    router: Router,
    rejections: Arc<RejectionCounters>,
    shutdown: CancellationToken,
) {
    let anonymous = ConnectionLimiter::new(MAX_CONNECTIONS);
    let authenticated = ConnectionLimiter::new(MAX_CONNECTIONS);
    let graceful = GracefulShutdown::new();
    while let Some((stream, address)) = next_connection(&listener, &shutdown).await {
        let (slot, evicted) = anonymous.acquire(Some(address.ip().into()));
        if evicted {
            rejections.record(RejectionReason::Evicted);
        }
        let slot = Arc::new(slot);
        let open = OpenConnection {
            slot: Arc::clone(&slot),
            authenticated: Arc::clone(&authenticated),
            rejections: Arc::clone(&rejections),
        };
        let watcher = graceful.watcher();
        let acceptor = acceptor.clone();
        let router = router.clone();
        let connection = async move {
            if let Ok(Ok(stream)) = tokio::time::timeout(HEADER_TIMEOUT, accept(stream, acceptor)).await {
                // An error only means that the client disconnected.
                let _ = watcher.watch(connection(stream, address, router, open)).await;
            }
        };
        let shutdown = shutdown.clone();
        tokio::spawn(async move {
            tokio::select! {
                () = connection => {}
                () = slot.closed() => {}
                () = async { shutdown.cancelled().await; tokio::time::sleep(SHUTDOWN_GRACE).await } => {}
            }
        });
    }
    drop(listener);
    let _ = tokio::time::timeout(SHUTDOWN_GRACE, graceful.shutdown()).await;
}

/// Completes the TLS handshake, if the listener has a certificate and the client starts one.
async fn accept(
    stream: TcpStream,
    acceptor: Option<TlsAcceptor>,
) -> std::io::Result<Either<TcpStream, Box<TlsStream<TcpStream>>>> {
    let mut first = [0];
    match acceptor {
        Some(acceptor) if stream.peek(&mut first).await? == 1 && first == [TLS_HANDSHAKE] => {
            Ok(Either::Right(Box::new(Box::pin(acceptor.accept(stream)).await?)))
        }
        _ => Ok(Either::Left(stream)),
    }
}

fn connection(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    address: SocketAddr,
    router: Router,
    open: OpenConnection,
) -> impl hyper_util::server::graceful::GracefulConnection<Error = hyper::Error> {
    let handler = move |mut request: Request<Incoming>| {
        request.extensions_mut().insert(ConnectInfo(address));
        request.extensions_mut().insert(Source::from(address.ip()));
        request.extensions_mut().insert(open.clone());
        let request_guard = open.slot.start_request();
        let response = router.clone().oneshot(request);
        async move {
            let response: Response = response.await?;
            Ok::<_, Infallible>(response.map(|body| track_body(body, request_guard)))
        }
    };
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(HEADER_TIMEOUT).max_buf_size(MAX_HEADER_BYTES);
    builder.serve_connection(TokioIo::new(stream), service_fn(handler))
}
