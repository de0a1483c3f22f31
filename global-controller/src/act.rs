//! Brings committed assignments to agents. Both ways carry the same message and end in the same upsert, so a member
//! may get one twice; its fence makes that harmless.

pub(crate) mod objects;
pub(crate) mod stream;
pub(crate) mod webhook;

use federated_store::{EmbeddedStore, Store};

/// The epoch that assignments must have to be sent. That of a restored replica may be above the `stored` one, until a
/// leader has raised that.
fn least_epoch(store: &Store, stored: Option<i64>) -> i64 {
    let restored = store.embedded().map_or(1, EmbeddedStore::epoch);
    stored.unwrap_or(0).max(i64::try_from(restored).unwrap_or(i64::MAX))
}
