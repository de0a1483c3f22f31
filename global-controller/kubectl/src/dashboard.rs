//! The command `dashboard`: the page on the user's own machine, with buttons that work with the user's own rights.
//!
//! A small server on loopback passes requests on to a controller, through the hub's API server. Only the actions of
//! buttons it performs itself, with the kubeconfig. Other people on this machine, and other pages in the browser, must
//! not get at it: the printed address has a secret that the browser swaps for a cookie.

use std::fmt::Write as _;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use axum::body::Body;
use axum::extract::{Path, Request, State};
use axum::http::{HeaderMap, StatusCode, Uri, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::get;
use axum::{Extension, Router};
use kube::Client;
use people::{Hub, page};
use tokio::net::TcpListener;

use crate::arguments::{Connection, Controller};
use crate::controller::client;
use crate::reach::{ControllerAddress, reach};

/// The pause before another port-forward is tried when the pod behind the present one is gone.
const PAUSE: Duration = Duration::from_secs(1);
/// The default port: with it a link to a run also works for a colleague who runs this command.
const USUAL_PORT: u16 = 8780;
/// Name of the cookie that this user's browser has.
const COOKIE: &str = "rollout-page";
/// Bytes of the secret.
const SECRET_BYTES: usize = 16;

/// The state that all requests share.
#[derive(Clone)]
struct Server {
    /// The controller, as it is reached at the moment.
    controller: Arc<RwLock<Client>>,
    secret: Arc<str>,
    /// The port that it listens on.
    port: u16,
}

/// Says where the page is, and serves it until it is interrupted.
pub(crate) async fn run(hub: Hub, connection: &Connection, controller: &Controller, port: Option<u16>) -> Result<()> {
    let ControllerAddress { url, forward: mut way } = reach(connection, controller).await?;
    let listener = match (TcpListener::bind(("127.0.0.1", port.unwrap_or(USUAL_PORT))).await, port) {
        (bound, Some(port)) => bound.with_context(|| format!("port {port} can't be had"))?,
        (Ok(listener), None) => listener,
        (Err(_), None) => TcpListener::bind(("127.0.0.1", 0)).await.context("no port can be had")?,
    };
    let port = listener.local_addr()?.port();
    let controllers = Arc::new(RwLock::new(client(&url)?));
    let secret: Arc<str> = secret()?.into();
    let server = Server { controller: Arc::clone(&controllers), secret: Arc::clone(&secret), port };
    let guarded = Router::new()
        .fallback(pass_on)
        .with_state(server.clone())
        .merge(page::routes().layer(Extension(hub)))
        .layer(middleware::from_fn_with_state(server.clone(), guard));
    let router = Router::new().route("/open/{secret}", get(open)).with_state(server).merge(guarded);
    println!(
        "http://127.0.0.1:{port}/open/{secret}\nThe page is there until you press Ctrl-C. Its buttons act in your name."
    );
    let serving = tokio::spawn(async move { axum::serve(listener, router).await });
    loop {
        let Some(mut present) = way.take() else { return serving.await?.context("the page's server ended") };
        let _ = present.wait().await;
        eprintln!("the controller behind the page is gone; looking for another one");
        while way.is_none() {
            tokio::time::sleep(PAUSE).await;
            match reach(connection, controller).await {
                Ok(reached) => {
                    *controllers.write().unwrap_or_else(PoisonError::into_inner) = client(&reached.url)?;
                    way = reached.forward;
                }
                Err(error) => eprintln!("{error:#}"),
            }
        }
    }
}

fn secret() -> Result<String> {
    let mut bytes = [0; SECRET_BYTES];
    let random = rustls::crypto::ring::default_provider().secure_random;
    random.fill(&mut bytes).map_err(|_| anyhow!("this system gives no random numbers"))?;
    Ok(bytes.iter().fold(String::new(), |mut text, byte| {
        // Writing to a String cannot fail.
        let _ = write!(text, "{byte:02x}");
        text
    }))
}

/// Swaps the secret of the address for a cookie, so that it is in no address from then on.
async fn open(State(server): State<Server>, Path(secret): Path<String>) -> Response {
    if secret != *server.secret {
        return (
            StatusCode::FORBIDDEN,
            "this link is from an earlier start: use the one that the running command has printed",
        )
            .into_response();
    }
    // Lax and not Strict, so that links from other sites work. These still can't read the page, or press a button.
    let cookie = format!("{COOKIE}={secret}; Path=/; HttpOnly; SameSite=Lax");
    ([(header::SET_COOKIE, cookie)], Redirect::to("/")).into_response()
}

/// Lets in only the browser that came by the printed address. Any `Host` but this machine is refused, against DNS
/// rebinding.
async fn guard(State(server): State<Server>, request: Request, next: Next) -> Response {
    let is_ours = |host: &str| {
        [format!("127.0.0.1:{}", server.port), format!("localhost:{}", server.port)].contains(&host.to_owned())
    };
    let host = request.headers().get(header::HOST).and_then(|host| host.to_str().ok());
    if !host.is_some_and(is_ours) || cookie(request.headers()) != Some(&server.secret) {
        let hint = "open the page by the address that \"kubectl clusterrollout dashboard\" has printed";
        return (StatusCode::FORBIDDEN, hint).into_response();
    }
    next.run(request).await
}

fn cookie(headers: &HeaderMap) -> Option<&str> {
    let all = headers.get_all(header::COOKIE).into_iter().filter_map(|line| line.to_str().ok());
    all.flat_map(|line| line.split(';')).find_map(|one| one.trim().strip_prefix(COOKIE)?.strip_prefix('='))
}

/// Passes a request on to the controller, without its cookies and its `Host`.
async fn pass_on(State(server): State<Server>, mut request: Request) -> Response {
    let path = request.uri().path_and_query().map_or("/", |path| path.as_str()).to_owned();
    let client = server.controller.read().unwrap_or_else(PoisonError::into_inner).clone();
    let Ok(uri) = path.parse::<Uri>() else { return StatusCode::BAD_REQUEST.into_response() };
    *request.uri_mut() = uri;
    request.headers_mut().remove(header::COOKIE);
    request.headers_mut().remove(header::HOST);
    let (parts, body) = request.into_parts();
    let body = match axum::body::to_bytes(body, 1024 * 1024).await {
        Ok(body) => body.to_vec(),
        Err(error) => return (StatusCode::PAYLOAD_TOO_LARGE, error.to_string()).into_response(),
    };
    match client.send(axum::http::Request::from_parts(parts, body.into())).await {
        Ok(answer) => answer.map(Body::new).into_response(),
        Err(error) => (StatusCode::BAD_GATEWAY, format!("the controller can't be reached: {error}")).into_response(),
    }
}
