//! A test's world, which all tasks share, over a store of one replica that leads, and the routes of agents.

#![allow(clippy::unwrap_used)]

use std::path::Path;
use std::sync::Arc;

use axum::{Extension, Router};
use federated_store::{Change, Op, TxnOutcome};
use mutual_tls::{Peer, Role};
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

/// A world with nothing in it, whose mirror follows the store.
pub(crate) async fn mirrored(folder: &Path) -> Arc<World> {
    let world = open(folder).await;
    tokio::spawn(crate::mirror::follow(Arc::clone(&world), tokio_util::sync::CancellationToken::new()));
    world.catch_up().await;
    world
}

/// Serves these routes by plain HTTP until the test ends, and answers their URL.
pub(crate) async fn serve(routes: Router) -> String {
    let _ = rustls::crypto::ring::default_provider().install_default();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, routes).into_future());
    url
}

/// Waits until a condition holds, a minute at most.
pub(crate) async fn until(awaited: &str, mut holds: impl FnMut() -> bool) {
    let began = std::time::Instant::now();
    while !holds() {
        assert!(began.elapsed().as_secs() < 60, "waited in vain for {awaited}");
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    }
}
