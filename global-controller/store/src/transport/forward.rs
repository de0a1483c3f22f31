//! Transactions that a follower brings to the leader.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::body::to_bytes;
use axum::extract::{Request, State};
use serde::{Deserialize, Serialize};
use store_node::{MAX_TXN_BYTES, Txn, TxnOutcome};
use tokio::time::Instant;

use super::admission::{self, Refusal};
use super::leader::{self, LeaderAnswer};
use crate::handle::{ReplicaState, WriteError};

/// Time that the leader may take: less than a caller's deadline, so that its answer still arrives.
const LEADER_DEADLINE: Duration = Duration::from_millis(4_500);
/// A conflict names up to 100 keys of up to 1 KiB, each character perhaps escaped.
const MAX_ANSWER_BYTES: usize = 1024 * 1024;

/// A replica's answer to a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum TxnAnswer {
    /// The transaction went through the log.
    Outcome(TxnOutcome),
    /// The transaction didn't enter any log: the replica doesn't lead.
    NotLeader,
}

/// Brings a transaction to the leader.
pub(crate) async fn txn(
    shared: &ReplicaState,
    leader: &str,
    txn: &Txn,
    deadline: Instant,
) -> Result<TxnAnswer, WriteError> {
    let body = |request: reqwest::RequestBuilder| request.body(txn.encode());
    let answer = leader::ask(shared, leader, "/raft/txn", body, MAX_ANSWER_BYTES, deadline).await?;
    Ok(answer.unwrap_or(TxnAnswer::NotLeader))
}

/// Takes a transaction from a follower.
pub(crate) async fn receive(
    State(shared): State<Arc<ReplicaState>>,
    request: Request,
) -> Result<Json<LeaderAnswer<TxnAnswer>>, Refusal> {
    let (parts, body) = request.into_parts();
    admission::member(&shared, &parts)?;
    let bytes = to_bytes(body, MAX_TXN_BYTES).await.map_err(Refusal::unfit)?;
    let txn = Txn::decode(bytes).map_err(Refusal::unfit)?;
    let Ok(_permit) = shared.operations.try_acquire() else {
        return Ok(Json(LeaderAnswer::NotApplied("too many operations are under way at the leader".to_owned())));
    };
    Ok(Json(shared.write_here(txn, Instant::now() + LEADER_DEADLINE).await.into()))
}
