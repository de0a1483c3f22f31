//! The surroundings of tests that need no store: pictures, servers, and ways to wait.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use federated_store::{KeyChange, Op};
use tokio::sync::watch;

use crate::config::Settings;
use crate::event_queue;
use crate::incidents::Incidents;
use crate::metrics::Metrics;
use crate::pictures::Pictures;

/// Pictures of a replica that has read neither hub nor store. There is no store behind them.
pub(crate) fn unread_pictures() -> Arc<Pictures> {
    let incidents = Incidents::new(&Metrics::new(), event_queue::queue().0, watch::Sender::default().subscribe());
    Arc::new(Pictures::new("hub".to_owned(), Settings::default(), incidents))
}

/// Pictures of a hub with these members, and of an empty store.
pub(crate) fn pictures(members: &[String]) -> Arc<Pictures> {
    let pictures = unread_pictures();
    pictures.change_hub(|hub| hub.fill(Vec::new(), members));
    pictures
}

/// So many names of members, in their order: `m000` and so on.
pub(crate) fn names(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("m{number:03}")).collect()
}

/// Lets the mirror show a transaction, as if a store had committed it.
pub(crate) fn commit(pictures: &Pictures, then: Vec<Op>) {
    let changes = then.into_iter().map(|operation| match operation {
        Op::Put { key, value } => KeyChange { key, value: Some(value) },
        Op::Delete { key } => KeyChange { key, value: None },
    });
    let revision = pictures.mirror().revision + 1;
    pictures.apply_to_mirror(&changes.collect::<Vec<_>>(), revision);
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
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Awaits something that a bug would keep from ever ending.
pub(crate) async fn in_time<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_mins(1), future).await.unwrap()
}
