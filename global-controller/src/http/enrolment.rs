//! `/v1/enrol` and `/v1/renew`: certificates for members; `/v1/enrol-host`: certificates for hosts of members.
//!
//! The token of an enrolment is one of the hub's own: of a `ServiceAccount` in a namespace of its own that has the
//! member's name. It counts once. The store remembers which key it was used with, and that key alone may ask again: an
//! answer that got lost would otherwise lock the member out. The account is deleted afterwards, with all its tokens.
//!
//! A host shows the token of its own `ServiceAccount` on the hub, as often as it wants another certificate.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::extract::State;
use axum::routing::post;
use axum::{Extension, Json, Router, middleware};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use crds::{
    ENROLMENT_AUDIENCE, ENROLMENT_NAMESPACE, Enrol, HOSTS_ACCOUNT, HOSTS_NAMESPACE, IssuedCertificate, Renew,
    is_dns_label, is_dns_part, short_sha256,
};
use federated_store::{Store, TxnOutcome};
use k8s_openapi::api::authentication::v1::{TokenReview, TokenReviewSpec, UserInfo};
use k8s_openapi::api::core::v1::ServiceAccount;
use kube::api::{DeleteParams, ObjectMeta, PostParams, Preconditions};
use kube::{Api, Client};
use mutual_tls::{Peer, Request, Role, gather};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;

use super::refusal::Refusal;
use crate::certificates::Registrar;
use crate::clock;
use crate::keys;
use crate::logging::with_causes;
use crate::pictures::Pictures;
use crate::records::{EnrolmentRecord, put, read, unchanged};

/// Deadline of one request to the hub.
const DEADLINE: Duration = Duration::from_secs(5);
/// Strangers that are looked at side by side, since each costs the hub a question.
const AT_ONCE: usize = 8;
/// The time for which the same key gets another certificate without the token.
const ANSWERED_AGAIN_MILLIS: i64 = 3_600_000;

/// Longest name of a host: that of a pod.
const MAX_HOST_BYTES: usize = 253;
/// The name under which a token says which pod it was made for.
const POD_NAME: &str = "authentication.kubernetes.io/pod-name";

/// The start of a `ServiceAccount`'s user name in [`ENROLMENT_NAMESPACE`].
fn account_prefix() -> String {
    format!("system:serviceaccount:{ENROLMENT_NAMESPACE}:")
}

#[derive(Clone)]
struct Office {
    pictures: Arc<Pictures>,
    store: Store,
    registrar: Arc<Registrar>,
    hub: Client,
    turns: Arc<Semaphore>,
}

/// The route for callers that have no certificate yet.
pub(crate) fn strangers(pictures: Arc<Pictures>, store: Store, registrar: Arc<Registrar>, hub: Client) -> Router {
    let turns = Arc::new(Semaphore::new(AT_ONCE));
    let office = Office { pictures, store, registrar, hub, turns };
    Router::new()
        .route("/v1/enrol", post(enrol))
        .route("/v1/enrol-host", post(enrol_host))
        .layer(middleware::from_fn(gather))
        .with_state(office)
}

/// The route for members that have one.
pub(crate) fn members(registrar: Arc<Registrar>) -> Router {
    Router::new().route("/v1/renew", post(renew)).with_state(registrar)
}

async fn renew(
    State(registrar): State<Arc<Registrar>>,
    Extension(peer): Extension<Peer>,
    Json(Renew { request }): Json<Renew>,
) -> Result<Json<IssuedCertificate>, Refusal> {
    if peer.role != Role::Member {
        return Err(Refusal::Forbidden(format!("'{}' is no member", peer.name)));
    }
    issue(&registrar, &parse(&request)?, &peer)
}

async fn enrol(State(office): State<Office>, body: Bytes) -> Result<Json<IssuedCertificate>, Refusal> {
    let _turn = office.turn()?;
    let (token, request) = read_enrolment(&body)?;
    office.enrol(&token, &request).await
}

async fn enrol_host(State(office): State<Office>, body: Bytes) -> Result<Json<IssuedCertificate>, Refusal> {
    let _turn = office.turn()?;
    let (token, request) = read_enrolment(&body)?;
    office.enrol_host(&token, &request).await
}

fn read_enrolment(body: &[u8]) -> Result<(String, Request), Refusal> {
    let unfit = |why: String| Refusal::Unfit(format!("this is no request for enrolment: {why}"));
    let Enrol { token, request } = serde_json::from_slice(body).map_err(|error| unfit(error.to_string()))?;
    Ok((token, parse(&request)?))
}

fn parse(request: &str) -> Result<Request, Refusal> {
    Request::parse(request).map_err(|error| Refusal::Unfit(with_causes(&error)))
}

fn issue(registrar: &Registrar, request: &Request, peer: &Peer) -> Result<Json<IssuedCertificate>, Refusal> {
    registrar.issue(request, peer).map(Json).map_err(|error| Refusal::Forbidden(with_causes(&error)))
}

/// The `ServiceAccount` of an enrolment.
struct Account {
    name: String,
    uid: String,
}

impl Office {
    fn turn(&self) -> Result<SemaphorePermit<'_>, Refusal> {
        let full = |_| Refusal::Unavailable("too many clusters are enrolled at this moment: try again".to_owned());
        self.turns.try_acquire().map_err(full)
    }

    /// Signs a certificate for a host. Its name is that of its pod, where the token says which one that is.
    async fn enrol_host(&self, token: &str, request: &Request) -> Result<Json<IssuedCertificate>, Refusal> {
        let name = request.name();
        if !name.split('.').all(is_dns_part) || name.len() > MAX_HOST_BYTES {
            return Err(Refusal::Unfit(format!("'{name}' is no name of a host")));
        }
        let user = self.user(token).await?;
        let ours = format!("system:serviceaccount:{HOSTS_NAMESPACE}:{HOSTS_ACCOUNT}");
        if user.username.as_ref() != Some(&ours) {
            return Err(Refusal::Unauthorized(format!("the token is no valid one of {ours}")));
        }
        let pod = user.extra.as_ref().and_then(|extra| extra.get(POD_NAME)?.first());
        if let Some(pod) = pod.filter(|pod| *pod != name) {
            return Err(Refusal::Forbidden(format!("the token is of pod '{pod}', and the request for '{name}'")));
        }
        tracing::info!(host = name, "signed a certificate for a host");
        issue(&self.registrar, request, &Peer::new(Role::Host, name))
    }

    async fn enrol(&self, token: &str, request: &Request) -> Result<Json<IssuedCertificate>, Refusal> {
        let member = request.name();
        let key = short_sha256(&STANDARD.encode(request.public_key()));
        if !is_dns_label(member) {
            return Err(Refusal::Unfit(format!("'{member}' is no name of a member")));
        }
        self.pictures.check_member(member).map_err(Refusal::Forbidden)?;
        let stored = self.store.get(&keys::enrolment(member)).await?;
        let before = stored.as_ref().and_then(|found| read::<EnrolmentRecord>(&keys::enrolment(member), &found.value));
        let now = clock::now_millis();
        if let Some(before) = before.as_ref().filter(|before| before.key == key)
            && now.saturating_sub(before.at) < ANSWERED_AGAIN_MILLIS
        {
            return issue(&self.registrar, request, &before.peer(member));
        }
        let account = self.account(token, member).await?;
        if account.name != member {
            let why = format!("the token is for member '{}', and the request for '{member}'", account.name);
            return Err(Refusal::Forbidden(why));
        }
        if before.as_ref().is_some_and(|before| before.token == account.uid) {
            return Err(Refusal::Forbidden(format!(
                "the token was used already: for another one run kubectl clusterrollout enroll {member}"
            )));
        }
        // Later than the one before, whatever the clock says: it tells certificates of different enrolments apart.
        let least = before.map_or(0, |before| before.enrolled_at + 1);
        let record = EnrolmentRecord { enrolled_at: least.max(now / 1_000), token: account.uid.clone(), key, at: now };
        let unchanged = unchanged(keys::enrolment(member), stored.map(|found| found.revision));
        let operation = put(keys::enrolment(member), &record)?;
        let TxnOutcome::Committed { .. } = self.store.txn(None, vec![unchanged], vec![operation]).await? else {
            return Err(Refusal::Unavailable("this member is being enrolled by another request".to_owned()));
        };
        tracing::info!(member, "enrolled a member");
        self.delete(&account).await;
        issue(&self.registrar, request, &record.peer(member))
    }

    /// Asks the hub whose token this is; nobody's, if it is no valid one for enrolment.
    async fn user(&self, token: &str) -> Result<UserInfo, Refusal> {
        let reviews: Api<TokenReview> = Api::all(self.hub.clone());
        let audiences = Some(vec![ENROLMENT_AUDIENCE.to_owned()]);
        let spec = TokenReviewSpec { token: token.to_owned(), audiences };
        let review = TokenReview { metadata: ObjectMeta::default(), spec, status: None };
        let answer = timeout(DEADLINE, reviews.create(&PostParams::default(), &review)).await;
        let unavailable = |why: String| Refusal::Unavailable(format!("the hub can't be asked about the token: {why}"));
        let answer = answer.map_err(|_| unavailable("no answer in time".to_owned()))?;
        let status = answer.map_err(|error| unavailable(with_causes(&error)))?.status.unwrap_or_default();
        Ok(status.user.filter(|_| status.authenticated == Some(true)).unwrap_or_default())
    }

    /// The account of the enrolment whose token `member` has shown.
    async fn account(&self, token: &str, member: &str) -> Result<Account, Refusal> {
        let user = self.user(token).await?;
        let name = user.username.as_deref().and_then(|name| name.strip_prefix(&account_prefix()).map(str::to_owned));
        match (name, user.uid) {
            (Some(name), Some(uid)) => Ok(Account { name, uid }),
            _ => Err(Refusal::Unauthorized(format!(
                "the token is no valid one for enrolment: it ends after an hour, and when it was used; for another one run \
                 kubectl clusterrollout enroll {member}"
            ))),
        }
    }

    /// Deletes the account, and with it all its tokens. It does no harm where it stays: the store knows that it was used.
    async fn delete(&self, Account { name, uid }: &Account) {
        let accounts: Api<ServiceAccount> = Api::namespaced(self.hub.clone(), ENROLMENT_NAMESPACE);
        let preconditions = Some(Preconditions { uid: Some(uid.clone()), resource_version: None });
        let parameters = DeleteParams { preconditions, ..DeleteParams::default() };
        match timeout(DEADLINE, accounts.delete(name, &parameters)).await {
            Ok(Ok(_)) => {}
            Ok(Err(kube::Error::Api(status))) if status.code == 404 => {}
            Ok(Err(error)) => tracing::warn!(name, error = with_causes(&error), "a used account for enrolment stays"),
            Err(_) => tracing::warn!(name, "a used account for enrolment stays: the hub did not answer in time"),
        }
    }
}

#[cfg(test)]
#[path = "enrolment_test.rs"]
mod tests;
