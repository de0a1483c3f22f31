//! Detects that etcd rejects writes, for example after its NOSPACE alarm, also while this replica has nothing to write.

use std::sync::Arc;
use std::time::Duration;

use etcd_client::{Compare, CompareOp, Error, Txn, TxnOp};
use tokio::time::{sleep, timeout};
use tonic::Code;

use super::EtcdState;
use super::failure::RequestError;

/// Interval between probes, and the timeout of each.
const INTERVAL: Duration = Duration::from_secs(2);

/// Probes until the store is closed.
pub(super) async fn run(shared: Arc<EtcdState>) {
    let probing = async {
        loop {
            match timeout(INTERVAL, probe(&shared)).await {
                Ok(Ok(())) => set_write_error(&shared, None),
                Ok(Err(Error::GRpcStatus(status))) if is_lasting_rejection(&status) => {
                    set_write_error(&shared, Some(format!("etcd rejects writes: {}", status.message())));
                }
                // An unreachable etcd fails reads too, and says nothing about its alarms.
                Ok(Err(_)) | Err(_) => {}
            }
            sleep(INTERVAL).await;
        }
    };
    shared.closed.run_until_cancelled(probing).await;
}

/// Sends a write whose condition never holds. etcd checks its alarms and permissions first, and changes nothing.
///
/// Unlike a request for the list of alarms, this needs no permission beyond the store's prefix.
async fn probe(shared: &EtcdState) -> Result<(), Error> {
    let key = shared.keys.leader();
    let never = Compare::create_revision(key, CompareOp::Equal, i64::MAX);
    shared.connection.kv().await.txn(Txn::new().when([never]).and_then([TxnOp::put(key, "", None)])).await.map(drop)
}

fn is_lasting_rejection(status: &tonic::Status) -> bool {
    matches!(status.code(), Code::ResourceExhausted | Code::PermissionDenied | Code::DataLoss)
        && !matches!(RequestError::from(Error::GRpcStatus(status.clone())), RequestError::Retryable(_))
}

fn set_write_error(shared: &EtcdState, problem: Option<String>) {
    let mut current = shared.write_error.lock();
    match (current.as_ref(), &problem) {
        (None, Some(problem)) => tracing::error!(problem, "the store cannot be written"),
        (Some(_), None) => tracing::info!("etcd accepts writes again"),
        _ => {}
    }
    *current = problem;
}
