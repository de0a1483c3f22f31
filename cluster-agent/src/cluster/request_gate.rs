//! Delays the requests of a reconcile while they would be useless or in the way (rule 62).
//!
//! On an overloaded API server, each request delays all others. The reconcile keeps what it has read and dry-run.

use futures::future::BoxFuture;

/// Returns a future that completes when the next request may be sent.
type Gate = Box<dyn Fn() -> BoxFuture<'static, ()> + Send + Sync>;

tokio::task_local! {
    static GATE: Gate;
}

/// Runs `work`, each of whose requests first awaits `gate`.
pub async fn scope<F: Future>(gate: Gate, work: F) -> F::Output {
    GATE.scope(gate, work).await
}

/// Waits until the current task may send a request.
pub(super) async fn wait() {
    if let Ok(gate) = GATE.try_with(|gate| gate()) {
        gate.await;
    }
}
