//! Handles `/v1/samples`: passes the results of queries that agents ran against their cluster's own Prometheus to the
//! leader, which issued the queries.

use std::time::Duration;

use crds::MemberQueryResponse;
use mtls::Role;
use store::Store;

use crate::analysis::MemberQueries;
use crate::server::error::ApiError;

/// Timeout for forwarding results, which is a request of a few kilobytes to a nearby replica.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of results per member query, as defined by the agent API.
const MAX_RESULTS: usize = 64;

/// Accepts query results, or forwards them to the leader. Results that are no longer awaited are dropped without an
/// error.
pub(super) async fn accept_results(
    own_id: &str,
    store: &Store,
    member_queries: &MemberQueries,
    peer_client: &reqwest::Client,
    sender_role: Role,
    results: MemberQueryResponse,
) -> Result<(), ApiError> {
    if results.results.len() > MAX_RESULTS {
        return Err(ApiError::Invalid(format!(
            "too many query results: {} (at most {MAX_RESULTS})",
            results.results.len()
        )));
    }
    let leadership = store.leadership().borrow().clone();
    if leadership.leader.as_deref() == Some(own_id) {
        let member = results.member.clone();
        let id = results.id.clone();
        if !member_queries.complete(results) {
            tracing::debug!(member, id, "ignoring results for a query that is not pending");
        }
        return Ok(());
    }
    // Forward only once. Otherwise two replicas that each consider the other the leader would loop.
    let url = if sender_role == Role::Replica { None } else { leadership.url };
    let url = url.ok_or_else(|| ApiError::Unavailable("this replica is not the leader".to_owned()))?;
    let url = format!("{}/v1/samples", url.trim_end_matches('/'));
    let response = peer_client.post(url).timeout(FORWARD_TIMEOUT).json(&results).send().await;
    let to_api_error =
        |error: reqwest::Error| ApiError::Unavailable(format!("failed to forward the results to the leader: {error}"));
    response.and_then(reqwest::Response::error_for_status).map(drop).map_err(to_api_error)
}

#[cfg(test)]
#[path = "query_results_test.rs"]
mod tests;
