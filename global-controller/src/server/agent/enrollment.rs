//! Issues certificates: `/v1/enroll` and `/v1/renew` for members, `/v1/enroll-remote-agent` for remote agents.
//!
//! An enrollment token is a hub token for a `ServiceAccount` that is named after the member and lives in a dedicated
//! namespace. The token is single-use. The store records the key that it was used with, and only that key may repeat
//! the request, so that a lost response does not lock the member out. The `ServiceAccount` is then deleted, which
//! revokes all of its tokens. A second audience binds the token to the UID of the `MemberCluster`.
//!
//! Until a client has presented a valid token or the enrolled key, no response depends on whether a member exists.
//!
//! A remote agent presents the token of its own hub `ServiceAccount` each time it needs a certificate.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::Response;
use axum::routing::post;
use axum::{Extension, Json, Router, middleware};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use crds::{
    AgentProblem, ENROLLMENT_AUDIENCE, ENROLLMENT_NAMESPACE, EnrollRequest, IssuedCertificate, MemberCluster,
    ProblemReason, ProblemReport, REMOTE_AGENT_NAMESPACE, REMOTE_AGENT_SERVICE_ACCOUNT, RenewRequest, is_dns_label,
    is_dns_part, member_audience, short_sha256,
};
use k8s_openapi::api::authentication::v1::{TokenReview, TokenReviewSpec, UserInfo};
use k8s_openapi::api::core::v1::ServiceAccount;
use kube::api::{DeleteParams, ObjectMeta, PostParams, Preconditions};
use kube::{Api, Client};
use mtls::{Csr, Peer, Role, buffer_body};
use rollout_core::TimeDelta;
use store::{Store, TxnOutcome};
use tokio::time::timeout;

use super::problems::ProblemStore;
use crate::cache::SharedHub;
use crate::cache::enrollment::{MemberOnHub, bind, current_record, ineligibility};
use crate::common::logging::with_causes;
use crate::common::records::{EnrollmentRecord, decode, put, unchanged};
use crate::common::{clock, keys};
use crate::pki::Issuer;
use crate::server::auth::member::require_agent_member;
use crate::server::auth::review_queue::{Caller, ReviewQueue};
use crate::server::error::ApiError;

/// Timeout of one hub request.
const HUB_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of concurrent enrollments. The clients are not authenticated yet, and each enrollment costs a request
/// to the hub.
const MAX_CONCURRENT_ENROLLMENTS: usize = 16;
/// Maximum attempts to store an enrollment. The leader updates the same record when a member is recreated.
const MAX_ATTEMPTS: usize = 3;
/// How long after an enrollment the same key can obtain another certificate without a valid token.
const REISSUE_WINDOW: TimeDelta = TimeDelta::from_hours(1);

/// Maximum length of a remote agent name, which is a pod name.
const MAX_REMOTE_AGENT_NAME_BYTES: usize = 253;
/// The `UserInfo.extra` key that names the pod to which a token is bound.
const POD_NAME_KEY: &str = "authentication.kubernetes.io/pod-name";

/// Returns the username prefix of a `ServiceAccount` in [`ENROLLMENT_NAMESPACE`].
fn account_prefix() -> String {
    format!("system:serviceaccount:{ENROLLMENT_NAMESPACE}:")
}

#[derive(Clone)]
struct EnrollmentService {
    hub_cache: Arc<SharedHub>,
    store: Store,
    issuer: Arc<Issuer>,
    kube_client: Client,
    problems: ProblemStore,
}

/// Returns the routes for clients that have no certificate yet.
pub(crate) fn enrollment_routes(
    hub_cache: Arc<SharedHub>,
    store: Store,
    issuer: Arc<Issuer>,
    kube_client: Client,
    problems: ProblemStore,
) -> Router {
    let reviews = Arc::new(ReviewQueue::new(MAX_CONCURRENT_ENROLLMENTS));
    let service = EnrollmentService { hub_cache, store, issuer, kube_client, problems };
    Router::new()
        .route("/v1/enroll", post(enroll))
        .route("/v1/enroll-remote-agent", post(enroll_remote_agent))
        .route("/v1/enroll-problem", post(report_problem))
        .route_layer(middleware::from_fn_with_state(reviews, wait_for_review_permit))
        .layer(middleware::from_fn(buffer_body))
        .with_state(service)
}

/// Limits concurrent enrollments. Runs after the body has arrived, so that a stalled client holds no permit.
async fn wait_for_review_permit(
    State(reviews): State<Arc<ReviewQueue>>,
    request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    let caller = Caller::unknown(request.extensions());
    let _permit = reviews.acquire(caller).await.map_err(|error| ApiError::Unavailable(error.to_string()))?;
    Ok(next.run(request).await)
}

/// Returns the renewal route for members that have a certificate.
pub(crate) fn renewal_routes(issuer: Arc<Issuer>) -> Router {
    Router::new().route("/v1/renew", post(renew)).with_state(issuer)
}

async fn renew(
    State(issuer): State<Arc<Issuer>>,
    Extension(peer): Extension<Peer>,
    Json(RenewRequest { request }): Json<RenewRequest>,
) -> Result<Json<IssuedCertificate>, ApiError> {
    if peer.role != Role::Member {
        return Err(ApiError::Forbidden(format!("'{}' is not a member cluster", peer.name)));
    }
    issue_certificate(&issuer, &parse_csr(&request)?, &peer)
}

async fn enroll(State(service): State<EnrollmentService>, body: Bytes) -> Result<Json<IssuedCertificate>, ApiError> {
    let (token, request) = parse_enrollment(&body)?;
    service.enroll(&token, &request).await
}

async fn enroll_remote_agent(
    State(service): State<EnrollmentService>,
    body: Bytes,
) -> Result<Json<IssuedCertificate>, ApiError> {
    let (token, request) = parse_enrollment(&body)?;
    service.enroll_remote_agent(&token, &request).await
}

/// Stores why an agent has no valid certificate.
///
/// A valid token vouches for the agent's own message. Any other token only gets a fixed message stored, and only if it
/// contains the UID of the `MemberCluster`, which an outsider does not know.
async fn report_problem(State(service): State<EnrollmentService>, body: Bytes) -> Result<StatusCode, ApiError> {
    let Ok(ProblemReport { problem: Some(problem), token: Some(token), .. }) = serde_json::from_slice(&body) else {
        return Err(ApiError::Invalid("the request must have a problem and a token".to_owned()));
    };
    let (member, problem) = match service.token_account(&token).await {
        Ok(account) => (account.name, problem),
        Err(ApiError::Unauthorized(_)) => {
            let Some(member) = claimed_member(&service.hub_cache, &token) else { return Ok(StatusCode::NO_CONTENT) };
            let message = format!(
                "the agent has no valid certificate, and its enrollment token has expired or was already used. To create a new token, run: {}",
                crds::command!("kubectl clusterrollout enroll {member}", member)
            );
            (member, AgentProblem::new(ProblemReason::EnrollmentFailed, &message))
        }
        Err(error) => return Err(error),
    };
    if service.hub_cache.read().member(&member).is_some_and(|object| ineligibility(object).is_none()) {
        service.problems.record_from_standby(&member, Some(problem)).await?;
    }
    Ok(StatusCode::NO_CONTENT)
}

/// Returns the member that a token names, if the token also has the member's UID. The signature is not checked.
fn claimed_member(hub_cache: &SharedHub, token: &str) -> Option<String> {
    #[derive(serde::Deserialize)]
    struct Claims {
        sub: String,
        aud: Vec<String>,
    }
    let Claims { sub, aud } = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?).ok()?;
    let member = sub.strip_prefix(&account_prefix())?;
    let audience = member_audience(hub_cache.read().member(member)?.metadata.uid.as_deref()?);
    aud.contains(&audience).then(|| member.to_owned())
}

fn parse_enrollment(body: &[u8]) -> Result<(String, Csr), ApiError> {
    let invalid = |reason: String| ApiError::Invalid(format!("invalid enrollment request: {reason}"));
    let EnrollRequest { token, request } = serde_json::from_slice(body).map_err(|error| invalid(error.to_string()))?;
    Ok((token, parse_csr(&request)?))
}

fn parse_csr(request: &str) -> Result<Csr, ApiError> {
    Csr::parse(request).map_err(|error| ApiError::Invalid(with_causes(&error)))
}

fn issue_certificate(issuer: &Issuer, csr: &Csr, peer: &Peer) -> Result<Json<IssuedCertificate>, ApiError> {
    issuer.issue(csr, peer).map(Json).map_err(|error| ApiError::Forbidden(with_causes(&error)))
}

/// The `ServiceAccount` behind an enrollment token.
struct Account {
    name: String,
    uid: String,
}

impl EnrollmentService {
    /// Issues a certificate to a remote agent. If the token is bound to a pod, the requested name must be the pod's
    /// name.
    async fn enroll_remote_agent(&self, token: &str, request: &Csr) -> Result<Json<IssuedCertificate>, ApiError> {
        let name = request.name();
        if !name.split('.').all(is_dns_part) || name.len() > MAX_REMOTE_AGENT_NAME_BYTES {
            return Err(ApiError::Invalid(format!("'{name}' is not a valid remote agent name")));
        }
        let user = self.review_token(token, ENROLLMENT_AUDIENCE).await?;
        let expected_user = format!("system:serviceaccount:{REMOTE_AGENT_NAMESPACE}:{REMOTE_AGENT_SERVICE_ACCOUNT}");
        if user.username.as_ref() != Some(&expected_user) {
            return Err(ApiError::Unauthorized(format!("the token is not a valid token for {expected_user}")));
        }
        let pod = user.extra.as_ref().and_then(|extra| extra.get(POD_NAME_KEY)?.first());
        if let Some(pod) = pod.filter(|pod| *pod != name) {
            return Err(ApiError::Forbidden(format!(
                "the token is bound to pod '{pod}', but the request is for '{name}'"
            )));
        }
        tracing::info!(remote_agent = name, "issued a certificate to a remote agent");
        issue_certificate(&self.issuer, request, &Peer::new(Role::RemoteAgent, name))
    }

    async fn enroll(&self, token: &str, request: &Csr) -> Result<Json<IssuedCertificate>, ApiError> {
        for _ in 0..MAX_ATTEMPTS {
            if let Some(peer) = self.record_enrollment(token, request).await? {
                return issue_certificate(&self.issuer, request, &peer);
            }
        }
        Err(ApiError::Unavailable("another request is enrolling this cluster".to_owned()))
    }

    /// Checks the token and stores the enrollment. Returns the identity to certify, or `None` if the record changed in
    /// the meantime.
    async fn record_enrollment(&self, token: &str, request: &Csr) -> Result<Option<Peer>, ApiError> {
        let member = request.name();
        let key_hash = short_sha256(&STANDARD.encode(request.public_key()));
        if !is_dns_label(member) {
            return Err(ApiError::Invalid(format!("'{member}' is not a valid cluster name")));
        }
        let stored = self.store.get(&keys::enrollment(member)).await?;
        let previous =
            stored.as_ref().and_then(|entry| decode::<EnrollmentRecord>(&keys::enrollment(member), &entry.value));
        let now = clock::now();
        if let Some(previous) = previous.as_ref().filter(|previous| previous.key == key_hash)
            && now.saturating_since(previous.at) < REISSUE_WINDOW
        {
            // The certificate has the original enrollment time, so a revocation that is not stored yet covers it too.
            return Ok(Some(previous.peer(member)));
        }
        let account = self.token_account(token).await?;
        if account.name != member {
            let reason = format!("the token is for cluster '{}', but the request is for '{member}'", account.name);
            return Err(ApiError::Forbidden(reason));
        }
        if previous.as_ref().is_some_and(|previous| previous.token == account.uid) {
            return Err(ApiError::Forbidden(format!(
                "the token has already been used. To create a new one, run: {}",
                crds::command!("kubectl clusterrollout enroll {member}", member)
            )));
        }
        let object = self.read_member(member).await?;
        let object = require_agent_member(member, object.as_ref())?;
        let audience = member_audience(object.metadata.uid.as_deref().unwrap_or_default());
        if self.review_token(token, &audience).await?.username.is_none() {
            return Err(ApiError::Forbidden(format!(
                "the token was not created for the current MemberCluster '{member}', which may have been recreated. To create a new token, run: {}",
                crds::command!("kubectl clusterrollout enroll {member}", member)
            )));
        }
        let current = {
            let on_hub = MemberOnHub { object: Some(object), hub: &self.hub_cache.read(), is_hub_restored: false };
            current_record(previous.as_ref(), on_hub, now)
        };
        // `enrolled_at` distinguishes certificates of different enrollments, so it must increase even if the clock does
        // not.
        let enrolled_at = current.as_ref().map_or(0, |current| current.enrolled_at + 1).max(now.as_secs());
        // The marker dates the first enrollment of this object.
        let hub_marker = current.filter(|current| current.revoked.is_none()).and_then(|current| current.hub_marker);
        let record = EnrollmentRecord {
            enrolled_at,
            token: account.uid.clone(),
            key: key_hash,
            at: now,
            hub_marker,
            ..EnrollmentRecord::default()
        };
        let record = bind(record, object);
        let precondition = unchanged(keys::enrollment(member), stored.map(|entry| entry.revision));
        let operation = put(keys::enrollment(member), &record)?;
        let TxnOutcome::Committed { .. } = self.store.txn(None, vec![precondition], vec![operation]).await? else {
            return Ok(None);
        };
        tracing::info!(member, "enrolled a member");
        self.delete_account(&account).await;
        Ok(Some(record.peer(member)))
    }

    /// Reads a `MemberCluster` from the hub. The cache could still show a deleted object of the same name.
    async fn read_member(&self, name: &str) -> Result<Option<MemberCluster>, ApiError> {
        let members: Api<MemberCluster> = Api::all(self.kube_client.clone());
        let unavailable = |reason: String| ApiError::Unavailable(format!("failed to read the MemberCluster: {reason}"));
        let response = timeout(HUB_TIMEOUT, members.get_opt(name)).await;
        response
            .map_err(|_| unavailable("request timed out".to_owned()))?
            .map_err(|error| unavailable(with_causes(&error)))
    }

    /// Authenticates the token with a `TokenReview`. Returns an empty user if the token is not valid for the audience.
    async fn review_token(&self, token: &str, audience: &str) -> Result<UserInfo, ApiError> {
        let reviews: Api<TokenReview> = Api::all(self.kube_client.clone());
        let audiences = Some(vec![audience.to_owned()]);
        let spec = TokenReviewSpec { token: token.to_owned(), audiences };
        let review = TokenReview { metadata: ObjectMeta::default(), spec, status: None };
        let response = timeout(HUB_TIMEOUT, reviews.create(&PostParams::default(), &review)).await;
        let unavailable =
            |reason: String| ApiError::Unavailable(format!("failed to review the token on the hub: {reason}"));
        let response = response.map_err(|_| unavailable("request timed out".to_owned()))?;
        let status = response.map_err(|error| unavailable(with_causes(&error)))?.status.unwrap_or_default();
        if status.authenticated != Some(true) {
            return Ok(UserInfo::default());
        }
        Ok(status.user.unwrap_or_default())
    }

    /// Returns the `ServiceAccount` of an enrollment token.
    async fn token_account(&self, token: &str) -> Result<Account, ApiError> {
        let user = self.review_token(token, ENROLLMENT_AUDIENCE).await?;
        let name = user.username.as_deref().and_then(|name| name.strip_prefix(&account_prefix()).map(str::to_owned));
        match (name, user.uid) {
            (Some(name), Some(uid)) => Ok(Account { name, uid }),
            _ => Err(ApiError::Unauthorized(
                "the enrollment token is invalid, expired (after 1h) or already used. To create a new one, run: kubectl clusterrollout enroll NAME".to_owned(),
            )),
        }
    }

    /// Deletes the `ServiceAccount`, which revokes its tokens. Failure is harmless because the store records that the
    /// token was used.
    async fn delete_account(&self, Account { name, uid }: &Account) {
        let accounts: Api<ServiceAccount> = Api::namespaced(self.kube_client.clone(), ENROLLMENT_NAMESPACE);
        let preconditions = Some(Preconditions { uid: Some(uid.clone()), resource_version: None });
        let parameters = DeleteParams { preconditions, ..DeleteParams::default() };
        match timeout(HUB_TIMEOUT, accounts.delete(name, &parameters)).await {
            Ok(Ok(_)) => {}
            Ok(Err(kube::Error::Api(status))) if status.code == 404 => {}
            Ok(Err(error)) => {
                tracing::warn!(name, error = with_causes(&error), "failed to delete a used enrollment ServiceAccount");
            }
            Err(_) => tracing::warn!(name, "timed out deleting a used enrollment ServiceAccount"),
        }
    }
}

#[cfg(test)]
#[path = "enrollment_test.rs"]
mod tests;
