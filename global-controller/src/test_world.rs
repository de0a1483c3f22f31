//! A test's world, which all tasks share, over a store of one replica that leads; the routes of agents; and a hub that
//! only notes what it is asked.

#![allow(clippy::unwrap_used)]

use std::convert::Infallible;
use std::path::Path;
use std::sync::{Arc, Mutex};

use axum::http::{Request, Response, StatusCode};
use axum::{Extension, Router};
use federated_store::{Change, Op, TxnOutcome};
use http_body_util::BodyExt as _;
use kube::Client;
use kube::client::Body;
use mutual_tls::{Peer, Role};
use serde_json::{Value, json};
use tokio::sync::watch;

use crate::config::Settings;
use crate::incidents::Incidents;
use crate::metrics::Metrics;
use crate::pictures::Pictures;
use crate::remote::Secrets;
use crate::store::fixtures::leading;
use crate::world::World;
use crate::{http, notices};

/// A world with nothing in it. The store lies in this folder.
pub(crate) async fn open(folder: &Path) -> Arc<World> {
    let _ = rustls::crypto::ring::default_provider().install_default();
    let store = leading(folder).await;
    let (events, _notices) = notices::queue();
    Arc::new(World::new(("c".to_owned(), "hub".to_owned()), store, Settings::default(), Secrets::none(), events))
}

/// Pictures of a hub with these members, and of an empty store. There is no store behind them.
pub(crate) fn pictures(members: &[String]) -> Arc<Pictures> {
    let incidents = Incidents::new(&Metrics::new(), notices::queue().0, watch::Sender::default().subscribe());
    let pictures = Pictures::new("hub".to_owned(), Settings::default(), incidents);
    pictures.change_hub(|hub| hub.fill(Vec::new(), members));
    Arc::new(pictures)
}

/// So many names of members, in their order: `m000` and so on.
pub(crate) fn names(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("m{number:03}")).collect()
}

/// Lets the mirror show a transaction, as if a store had committed it.
pub(crate) fn commit(pictures: &Pictures, then: Vec<Op>) {
    let changes = then.into_iter().map(|operation| match operation {
        Op::Put { key, value } => Change { key, value: Some(value) },
        Op::Delete { key } => Change { key, value: None },
    });
    let revision = pictures.mirror().revision + 1;
    pictures.apply_to_mirror(&changes.collect::<Vec<_>>(), revision);
}

/// The agents' routes, as this certificate opens them.
pub(crate) fn routes(world: &Arc<World>, role: Role, name: &str) -> Router {
    let peer = Peer::new(role, name);
    http::agents::router(Arc::clone(world), reqwest::Client::new()).layer(Extension(peer))
}

/// Writes to the store, and waits until the mirror shows it.
pub(crate) async fn write(world: &World, then: Vec<Op>) {
    let TxnOutcome::Committed { revision } = world.store.txn(None, Vec::new(), then).await.unwrap() else { return };
    world.pictures.await_mirror(revision).await;
}

/// A hub that notes requests and gives each the same answer.
#[derive(Clone)]
pub(crate) struct NotingHub {
    /// The code of its answers.
    pub code: StatusCode,
    /// A part of the paths whose requests are never answered.
    pub hangs_at: Option<&'static str>,
    asked: Arc<Mutex<Vec<(String, Value)>>>,
}

impl NotingHub {
    pub fn new(code: StatusCode) -> Self {
        Self { code, hangs_at: None, asked: Arc::default() }
    }

    pub fn client(&self) -> Client {
        let hub = self.clone();
        let service = tower::service_fn(move |request: Request<Body>| {
            let hub = hub.clone();
            async move {
                let line = format!("{} {}", request.method(), request.uri().path());
                let body = request.into_body().collect().await.unwrap().to_bytes();
                let hangs = hub.hangs_at.is_some_and(|part| line.contains(part));
                hub.asked.lock().unwrap().push((line, serde_json::from_slice(&body).unwrap_or_default()));
                if hangs {
                    std::future::pending::<()>().await;
                }
                let reason = hub.code.canonical_reason().unwrap_or_default().replace(' ', "");
                let text = json!({"kind": "Status", "status": "Failure", "code": hub.code.as_u16(), "reason": reason});
                let response = Response::builder().status(hub.code).body(Body::from(text.to_string().into_bytes()));
                Ok::<_, Infallible>(response.unwrap())
            }
        });
        Client::new(service, "default")
    }

    /// The requests since the last call, each as method and path, with its body.
    pub fn take(&self) -> Vec<(String, Value)> {
        std::mem::take(&mut self.asked.lock().unwrap())
    }
}
