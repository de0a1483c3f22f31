//! Writes the facts of gates to the store.

use rollout_core::{Fact, FactKey};
use store::{MAX_TXN_BYTES, Op, Store, TermFence, TxnOutcome};

use crate::cache::SharedMirror;
use crate::common::{keys, records};

/// The most operations in a transaction. Each transaction causes a decision, so a round of a hundred members has only one.
const MAX_BATCH_SIZE: usize = 250;
/// The size at which a transaction takes no further operation. A rollback may have to wait for it.
const MAX_BATCH_BYTES: usize = MAX_TXN_BYTES / 4;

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
    // The condition counts toward the store's limit.
    for batch in split_into_batches(operations, MAX_BATCH_SIZE.min(store.max_operations() - 1)) {
        let revision =
            mirror.read().rollout(uid).filter(|stored| !stored.state.is_fully_deleted()).map(|one| one.plan_revision);
        let Some(revision) = revision else { return WriteOutcome::Written };
        let unchanged = records::unchanged(keys::plan(uid), revision);
        match store.txn(Some(term_fence), vec![unchanged], batch).await {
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

fn split_into_batches(operations: Vec<Op>, max_size: usize) -> Vec<Vec<Op>> {
    let mut batches: Vec<Vec<Op>> = Vec::new();
    let mut bytes = 0;
    for operation in operations {
        let size = records::op_size(&operation);
        if let Some(batch) =
            batches.last_mut().filter(|batch| batch.len() < max_size && bytes + size <= MAX_BATCH_BYTES)
        {
            batch.push(operation);
            bytes += size;
        } else {
            batches.push(vec![operation]);
            bytes = size;
        }
    }
    batches
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_are_limited_by_count_and_by_size() {
        let sizes = |count: usize, bytes: usize| {
            let operations = vec![Op::Put { key: String::new(), value: vec![0; bytes].into() }; count];
            split_into_batches(operations, 100).iter().map(Vec::len).collect::<Vec<_>>()
        };
        assert_eq!(sizes(201, 300), [100, 100, 1]);
        assert_eq!(sizes(5, MAX_BATCH_BYTES / 2), [2, 2, 1]);
    }
}
