//! The interface that the suite needs of a backend, and helpers of its tests.

use federated_store::{Leadership, Store, VersionedValue};

use crate::common::eventually;

/// The demands of a test on its backend.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Needs {
    /// Nothing but using it.
    Use,
    /// The backend's history is made short.
    Forgetting,
    /// The backend's servers stop.
    Stopping,
}

/// A store in a test: several handles, as controller replicas have them.
pub trait Backend: Sized {
    /// Starts it; each of its handles is open.
    async fn start(needs: Needs) -> Self;
    /// Number of handles.
    fn places(&self) -> usize;
    /// The handle at a place, which must be open. A place beyond the last is counted from the first again.
    fn store(&self, place: usize) -> Store;
    /// Ends a handle in order.
    async fn close(&mut self, place: usize);
    /// Ends a handle as a crash would.
    async fn abort(&mut self, place: usize);
    /// Opens it again.
    async fn reopen(&mut self, place: usize);
    /// Something happens that takes a revision without touching the store's keys, if the backend has that.
    async fn noise(&self) {}
    /// Makes the history forget all that is older than a few revisions.
    async fn forget(&self);
    /// Ends everything.
    async fn end(self);
}

/// A backend on several servers.
pub trait Replicated: Backend {
    /// Ends servers until there is no majority; the handle at place 0 stays open.
    async fn lose_servers(&mut self);
    /// Starts them again.
    async fn regain_servers(&mut self);
}

/// The place of the handle that leads with a fence.
pub async fn leader(backend: &impl Backend, open: &[usize]) -> (usize, Leadership) {
    eventually(async || {
        let views: Vec<_> =
            open.iter().map(|place| (*place, backend.store(*place).leadership().borrow().clone())).collect();
        views.iter().find(|(_, view)| view.fence.is_some()).cloned().ok_or_else(|| format!("no leader: {views:?}"))
    })
    .await
}

/// All places.
pub fn all(backend: &impl Backend) -> Vec<usize> {
    (0..backend.places()).collect()
}

/// A key that must exist.
pub async fn found(store: &Store, key: &str) -> VersionedValue {
    store.get(key).await.unwrap().unwrap_or_else(|| panic!("'{key}' is not there"))
}
