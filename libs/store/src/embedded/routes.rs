//! The `/raft/` routes, which other replicas and admin tools call. Every route authorizes the client first.

use std::sync::Arc;

use axum::body::to_bytes;
use axum::extract::{Request, State};
use axum::routing::post;
use axum::{Json, Router};
use tokio::time::Instant;

use crate::embedded::replica::ReplicaState;
use crate::embedded::transport::admission::{self, Rejection};
use crate::embedded::transport::{backups, hello, journal, snapshots, streams, transactions};
use crate::protocol::{CHANGE_DEADLINE, LeaderResponse, MembershipRequest, MembershipResponse, ReplicaStatus};

/// Maximum size of a membership request, which holds only a name, a URL and a Raft ID.
const MAX_REQUEST_BYTES: usize = 8 * 1024;

/// Builds the routes that other replicas call.
pub(crate) fn router(shared: Arc<ReplicaState>) -> Router {
    Router::new()
        .route("/raft/hello", post(hello::handle))
        .route("/raft/stream", post(streams::receive))
        .route("/raft/txn", post(transactions::receive))
        .route("/raft/members", post(receive_membership_request))
        .route("/raft/snapshot", post(snapshots::receive))
        .route("/raft/backup", post(backups::send))
        .route("/raft/journal/held", post(journal::handle_list))
        .route("/raft/journal/file", post(journal::send))
        .with_state(shared)
}

/// Handles a membership request. A tool's request is forwarded to the leader. A replica's request is never forwarded
/// again.
async fn receive_membership_request(
    State(shared): State<Arc<ReplicaState>>,
    request: Request,
) -> Result<Json<LeaderResponse<MembershipResponse>>, Rejection> {
    let (parts, body) = request.into_parts();
    let from_tool = admission::is_from_tool(&parts);
    if from_tool {
        admission::authorize_admin(&shared, &parts)?;
    } else {
        admission::authorize_current_replica(&shared, &parts)?;
    }
    let bytes = to_bytes(body, MAX_REQUEST_BYTES).await.map_err(Rejection::bad_request)?;
    let membership_request: MembershipRequest = serde_json::from_slice(&bytes).map_err(Rejection::bad_request)?;
    tracing::info!(?membership_request, from_tool, "received a membership request");
    let result = if from_tool {
        shared
            .route_membership_request(membership_request)
            .await
            .map(|members: Vec<ReplicaStatus>| MembershipResponse::Members(members))
    } else {
        // Slightly shorter than the sender's deadline, so that the response arrives in time.
        shared.handle_membership_request(&membership_request, Instant::now() + CHANGE_DEADLINE * 9 / 10).await
    };
    Ok(Json(result.into()))
}
