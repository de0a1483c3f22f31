//! Stops a reconcile pass before its first write, if it has skipped the quorum reads of rule 15.
//!
//! The member's client calls [`wait_if_read_only`], so no code path can forget the check. The pass is dropped instead
//! of failed, because some callers turn the error of a write into a report.

use tokio_util::sync::CancellationToken;

tokio::task_local! {
    static WANTS_WRITE: Option<CancellationToken>;
}

/// Runs `work` until it tries to write, in which case the result is `None`.
pub async fn scope<F: Future>(work: F) -> Option<F::Output> {
    let wants_write = CancellationToken::new();
    wants_write.run_until_cancelled(WANTS_WRITE.scope(Some(wants_write.clone()), work)).await
}

/// Runs a write even in a read-only scope. Its precondition must fail if the assignment has changed.
pub fn exempt<F: Future>(write: F) -> impl Future<Output = F::Output> {
    WANTS_WRITE.scope(None, write)
}

/// Returns true in a read-only scope.
pub fn is_active() -> bool {
    WANTS_WRITE.try_with(Option::is_some).unwrap_or(false)
}

/// Ends the current read-only scope and never returns, or returns at once outside such a scope.
pub(super) async fn wait_if_read_only() {
    if let Ok(Some(wants_write)) = WANTS_WRITE.try_with(Clone::clone) {
        wants_write.cancel();
        std::future::pending::<()>().await;
    }
}
