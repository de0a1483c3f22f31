//! Delays the requests of a reconcile while they would be useless or in the way (rule 62).
//!
//! On an overloaded API server, each request delays all others. The reconcile keeps what it has read and dry-run.

use futures::future::BoxFuture;
use tokio::sync::OwnedSemaphorePermit;

/// Returns a future that completes when the next request may be sent. The request holds the permit.
type Gate = Box<dyn Fn() -> BoxFuture<'static, Option<OwnedSemaphorePermit>> + Send + Sync>;

tokio::task_local! {
    static GATE: Option<Gate>;
}

/// Runs `work`, each of whose requests first awaits `gate`.
pub fn scope<F: Future>(gate: Gate, work: F) -> impl Future<Output = F::Output> {
    GATE.scope(Some(gate), work)
}

/// Runs `work` without the gate. A write must not wait, or the checks before it (rule 15) would become stale.
pub fn skip<F: Future>(work: F) -> impl Future<Output = F::Output> {
    GATE.scope(None, work)
}

/// Waits until the current task may send a request.
pub(super) async fn wait() -> Option<OwnedSemaphorePermit> {
    GATE.try_with(|gate| gate.as_ref().map(|gate| gate())).ok()??.await
}
