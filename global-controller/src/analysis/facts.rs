//! Writes the facts of gates to the store.

use rollout_core::{Fact, FactKey};
use store::{Op, Store, TermFence, TxnOutcome};

use crate::cache::SharedMirror;
use crate::common::{keys, records};

/// Number of operations per transaction, which keeps facts with long queries within the store's size limit.
const WRITE_BATCH_SIZE: usize = 50;

/// The outcome of writing facts. `Fenced` means that another leader has taken over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WriteOutcome {
    Written,
    Failed,
    Fenced,
}

/// Returns the operations that write new facts and delete obsolete ones. A fact that cannot be encoded indicates a
/// bug; it is logged and skipped.
pub(super) fn fact_ops(uid: &str, facts: &[Fact], obsolete: &[FactKey]) -> Vec<Op> {
    let put = |fact: &Fact| {
        let put = records::put_compressed(keys::fact(uid, &fact.key()), fact);
        put.inspect_err(|error| tracing::error!(uid, %error, "failed to encode a fact")).ok()
    };
    let delete = |key| Op::Delete { key: keys::fact(uid, key) };
    facts.iter().filter_map(put).chain(obsolete.iter().map(delete)).collect()
}

/// Writes facts only if the rollout's plan record is unchanged. If the rollout were deleted meanwhile, the facts
/// would never be cleaned up.
pub(super) async fn write_facts(
    mirror: &SharedMirror,
    store: &Store,
    term_fence: TermFence,
    uid: &str,
    operations: Vec<Op>,
) -> WriteOutcome {
    for chunk in operations.chunks(WRITE_BATCH_SIZE) {
        let revision =
            mirror.read().rollout(uid).filter(|stored| !stored.state.is_fully_deleted()).map(|one| one.plan_revision);
        let Some(revision) = revision else { return WriteOutcome::Written };
        let unchanged = records::unchanged(keys::plan(uid), revision);
        match store.txn(Some(term_fence), vec![unchanged], chunk.to_vec()).await {
            Ok(TxnOutcome::Committed { revision }) => mirror.wait_for(revision).await,
            Ok(TxnOutcome::Fenced) => return WriteOutcome::Fenced,
            Ok(TxnOutcome::Conflict { .. }) => return WriteOutcome::Failed,
            Err(error) => {
                tracing::warn!(uid, error = crate::common::logging::with_causes(&error), "failed to write facts");
                return WriteOutcome::Failed;
            }
        }
    }
    WriteOutcome::Written
}
