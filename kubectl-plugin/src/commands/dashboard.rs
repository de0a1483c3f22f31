//! `dashboard`: serves the dashboard locally, with actions that use the user's own credentials.
//!
//! A small loopback server proxies requests to a controller through the hub API server. It performs dashboard actions
//! itself, using the kubeconfig. To keep out other local users and other sites in the browser, the printed URL contains
//! a secret that is exchanged for a cookie.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use axum::body::Body;
use axum::extract::{Path, Request, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::get;
use axum::{Extension, Router};
use clap::Args;
use kube::Client;
use parking_lot::RwLock;
use rollout_client::{HubClient, dashboard_api};
use tokio::net::TcpListener;

use crate::arguments::{Connection, ControllerOptions};
use crate::controller::controller_client;
use crate::port_forward::{ControllerAddress, connect_to_controller};

/// Delay before retrying the port-forward after its pod has gone.
const RECONNECT_DELAY: Duration = Duration::from_secs(1);
/// The default port. A fixed port makes links to a run work for anyone else who runs this command.
const DEFAULT_PORT: u16 = 8780;
/// Name of the session cookie.
const COOKIE: &str = "rollout-page";
/// Length of the secret in bytes.
const SECRET_BYTES: usize = 16;

/// Port-forward to the dashboard (Ctrl-C to stop)
#[derive(Debug, Args)]
pub(crate) struct DashboardArguments {
    /// Local port to listen on. Defaults to 8780, so that links can be shared, or to a free port if 8780 is in use
    #[arg(long)]
    pub port: Option<u16>,
    #[command(flatten)]
    pub controller: ControllerOptions,
}

/// Shared state of the proxy.
#[derive(Clone)]
struct Proxy {
    /// Client for the current port-forward.
    controller: Arc<RwLock<Client>>,
    secret: Arc<str>,
    /// The port that the proxy listens on.
    port: u16,
}

/// Prints the dashboard URL and serves it until interrupted.
pub(crate) async fn run(hub: HubClient, connection: &Connection, arguments: &DashboardArguments) -> Result<()> {
    let &DashboardArguments { port, ref controller } = arguments;
    let ControllerAddress { url, mut port_forward } = connect_to_controller(connection, controller).await?;
    let listener = match (TcpListener::bind(("127.0.0.1", port.unwrap_or(DEFAULT_PORT))).await, port) {
        (bind_result, Some(port)) => bind_result.with_context(|| format!("unable to listen on port {port}"))?,
        (Ok(listener), None) => listener,
        (Err(_), None) => TcpListener::bind(("127.0.0.1", 0)).await.context("unable to listen on any port")?,
    };
    let port = listener.local_addr()?.port();
    let shared_client = Arc::new(RwLock::new(controller_client(&url)?));
    let secret: Arc<str> = secret()?.into();
    let proxy = Proxy { controller: Arc::clone(&shared_client), secret: Arc::clone(&secret), port };
    let authenticated_routes = Router::new()
        .fallback(proxy_request)
        .with_state(proxy.clone())
        .merge(dashboard_api::routes().layer(Extension(hub)))
        .layer(middleware::from_fn_with_state(proxy.clone(), authenticate));
    let router = Router::new().route("/open/{secret}", get(open_session)).with_state(proxy).merge(authenticated_routes);
    println!(
        "http://127.0.0.1:{port}/open/{secret}\nServing the dashboard (Ctrl-C to stop). Actions use your kubeconfig credentials."
    );
    let server_task = tokio::spawn(async move { axum::serve(listener, router).await });
    loop {
        let Some(mut child) = port_forward.take() else {
            return server_task.await?.context("the dashboard proxy stopped");
        };
        let _ = child.wait().await;
        eprintln!("lost connection to the controller pod; reconnecting");
        while port_forward.is_none() {
            tokio::time::sleep(RECONNECT_DELAY).await;
            match connect_to_controller(connection, controller).await {
                Ok(address) => {
                    *shared_client.write() = controller_client(&address.url)?;
                    port_forward = address.port_forward;
                }
                Err(error) => eprintln!("{error:#}"),
            }
        }
    }
}

fn secret() -> Result<String> {
    let mut bytes = [0; SECRET_BYTES];
    let random = rustls::crypto::ring::default_provider().secure_random;
    random.fill(&mut bytes).map_err(|_| anyhow!("failed to generate a random secret"))?;
    Ok(hex::encode(bytes))
}

/// Exchanges the secret in the URL for a cookie, so that it does not appear in later URLs.
async fn open_session(State(proxy): State<Proxy>, Path(secret): Path<String>) -> Response {
    if secret != *proxy.secret {
        return (StatusCode::FORBIDDEN, "this link has expired; use the URL printed by the running command")
            .into_response();
    }
    // `Lax` rather than `Strict`, so that links from other sites work. Those sites still cannot read data or perform
    // actions.
    let cookie = format!("{COOKIE}={secret}; Path=/; HttpOnly; SameSite=Lax");
    ([(header::SET_COOKIE, cookie)], Redirect::to("/")).into_response()
}

/// Admits only the browser that opened the printed URL. Rejects any non-local `Host`, to prevent DNS rebinding.
async fn authenticate(State(proxy): State<Proxy>, request: Request, next: Next) -> Response {
    let is_local = |host: &str| {
        [format!("127.0.0.1:{}", proxy.port), format!("localhost:{}", proxy.port)].contains(&host.to_owned())
    };
    let host = request.headers().get(header::HOST).and_then(|host| host.to_str().ok());
    if !host.is_some_and(is_local) || session_cookie(request.headers()) != Some(&proxy.secret) {
        let hint = "open the dashboard with the URL printed by \"kubectl clusterrollout dashboard\"";
        return (StatusCode::FORBIDDEN, hint).into_response();
    }
    next.run(request).await
}

fn session_cookie(headers: &HeaderMap) -> Option<&str> {
    let lines = headers.get_all(header::COOKIE).into_iter().filter_map(|line| line.to_str().ok());
    lines.flat_map(|line| line.split(';')).find_map(|pair| pair.trim().strip_prefix(COOKIE)?.strip_prefix('='))
}

/// Proxies a request to the controller, without its cookies and `Host` header.
async fn proxy_request(State(proxy): State<Proxy>, mut request: Request) -> Response {
    let path = request.uri().path_and_query().map_or("/", |path| path.as_str()).to_owned();
    let client = proxy.controller.read().clone();
    let Ok(uri) = path.parse::<Uri>() else { return StatusCode::BAD_REQUEST.into_response() };
    *request.uri_mut() = uri;
    request.headers_mut().remove(header::COOKIE);
    request.headers_mut().remove(header::HOST);
    // A port-forward may not pass on that the controller has closed an idle connection, so none is reused.
    request.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    let (parts, body) = request.into_parts();
    let body = match axum::body::to_bytes(body, 1024 * 1024).await {
        Ok(body) => body.to_vec(),
        Err(error) => return (StatusCode::PAYLOAD_TOO_LARGE, error.to_string()).into_response(),
    };
    match client.send(axum::http::Request::from_parts(parts, body.into())).await {
        Ok(mut response) => {
            response.headers_mut().remove(header::CONNECTION);
            response.map(Body::new).into_response()
        }
        Err(error) => {
            (StatusCode::BAD_GATEWAY, format!("unable to connect to the controller: {error}")).into_response()
        }
    }
}
