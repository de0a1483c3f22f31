//! Tests of enrollment and renewal with a real store, real keys and a scripted hub.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use axum::{Extension, Router};
use crds::{ENROLLMENT_AUDIENCE, IssuedCertificate};
use mtls::{Credentials, Peer, Role, create_csr, generate_key};
use rollout_core::TimeDelta;
use serde_json::{Value, json};

use super::{MAX_CONCURRENT_ENROLLMENTS, POD_NAME_KEY, REISSUE_WINDOW, enrollment_routes, renewal_routes};
use crate::common::keys;
use crate::common::records::{EnrollmentRecord, put};
use crate::config::{IssuerConfig, Lifetimes};
use crate::pki::Issuer;
use crate::server::agent::problems::ProblemStore;
use crate::server::auth::member::check_certificate;
use crate::testing::hub::FakeHub;
use crate::testing::objects::set;
use crate::testing::replica::TestReplica;
use crate::testing::requests::{TestRequest, TestResponse};

const MEMBER_PATH: &str = "/v1/enroll";
const REMOTE_AGENT_PATH: &str = "/v1/enroll-remote-agent";

/// A replica that issues certificates, and its hub.
struct Fixture {
    replica: TestReplica,
    hub: FakeHub,
    routes: Router,
}

impl Fixture {
    /// Starts a fixture whose hub has the members "m1" and "agentless", rejects deletions, and parses each token as the
    /// `TokenReview` status to return. A token with the field "member" is bound to the member with that UID.
    async fn start() -> Self {
        Self::with_hub(FakeHub::scripted(|line, body| {
            if let Some((_, name)) = line.split_once("/memberclusters/") {
                let connection_type = match name {
                    "m1" => "Agent",
                    "agentless" => "Kubeconfig",
                    _ => return Err(StatusCode::NOT_FOUND),
                };
                return Ok(json!({"metadata": {"name": name}, "spec": {"connection": {"type": connection_type}}}));
            }
            let token = body["spec"]["token"].as_str().ok_or(StatusCode::FORBIDDEN)?;
            let status: Value = serde_json::from_str(token).unwrap();
            let audience = &body["spec"]["audiences"][0];
            let is_valid = audience == ENROLLMENT_AUDIENCE
                || *audience == crds::member_audience(status["member"].as_str().unwrap_or_default());
            Ok(set(body.clone(), "status", if is_valid { status } else { json!({}) }))
        }))
        .await
    }

    async fn with_hub(hub: FakeHub) -> Self {
        let replica = TestReplica::with_records(Vec::new()).await;
        let routes = enrollment_routes(
            Arc::clone(&replica.caches.hub),
            replica.store.clone(),
            issuer().await,
            hub.client(),
            ProblemStore::new(&replica.context),
        );
        Self { replica, hub, routes }
    }

    async fn enroll(&self, path: &str, token: &Value, key: &str, name: &str) -> TestResponse {
        let body = json!({"token": token.to_string(), "request": create_csr(key, name).unwrap()});
        TestRequest::post(path, &body).send(&self.routes).await
    }

    /// Modifies the enrollment record of "m1".
    async fn edit_record(&self, change: impl FnOnce(&mut EnrollmentRecord)) {
        let key = keys::enrollment("m1");
        let mut record: EnrollmentRecord =
            serde_json::from_value(self.replica.stored_value(&key).await.unwrap()).unwrap();
        change(&mut record);
        self.replica.write_without_waiting(put(key, &record).unwrap()).await;
    }
}

async fn issuer() -> Arc<Issuer> {
    let hub = FakeHub::scripted(|_, body| if body.is_null() { Err(StatusCode::NOT_FOUND) } else { Ok(body.clone()) });
    let lifetimes = Lifetimes { certificate: Duration::from_hours(1), ca: Duration::from_hours(10) };
    Issuer::open(
        hub.ca_secrets().0,
        "c",
        IssuerConfig { lifetimes, address: None, agent_image: None, agent_architecture: None },
    )
    .await
}

/// Returns a token for `account`, given as "namespace:name".
fn token(account: &str, uid: &str) -> Value {
    json!({"authenticated": true, "user": {"username": format!("system:serviceaccount:{account}"), "uid": uid}})
}

fn m1_token(uid: &str) -> Value {
    token("rollout-enrollment:m1", uid)
}

fn remote_agent_token() -> Value {
    token("rollout-members:cluster-agent-remote", "h")
}

fn key() -> String {
    generate_key().unwrap()
}

/// Returns the subject of the certificate in `response`, which must match `key`.
fn certificate_subject(response: &TestResponse, key: &str) -> Peer {
    let IssuedCertificate { certificate, ca_bundle } = serde_json::from_value(response.json()).unwrap();
    Credentials::from_pem(ca_bundle.as_bytes(), certificate.as_bytes(), key.as_bytes()).unwrap().subject().clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn token_is_single_use_even_if_its_account_cannot_be_deleted() {
    let (fixture, own_key) = (Fixture::start().await, key());
    let peer = certificate_subject(&fixture.enroll(MEMBER_PATH, &m1_token("a"), &own_key, "m1").await, &own_key);
    assert_eq!((peer.role, peer.name.as_str()), (Role::Member, "m1"));
    let requests = fixture.hub.take_requests();
    assert_eq!(requests[0].1["spec"]["audiences"], json!([ENROLLMENT_AUDIENCE]));
    let deletion = requests.last().unwrap();
    assert_eq!(deletion.0, "DELETE /api/v1/namespaces/rollout-enrollment/serviceaccounts/m1");
    assert_eq!(deletion.1["preconditions"]["uid"], "a", "a newer account with the same name must not be deleted");
    fixture.enroll(MEMBER_PATH, &m1_token("a"), &key(), "m1").await.assert_contains(403, "already been used");
    fixture.replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn certificate_is_reissued_for_an_hour_to_the_same_key_and_member() {
    let (fixture, own_key, expired_token) = (Fixture::start().await, key(), json!({}));
    let first = certificate_subject(&fixture.enroll(MEMBER_PATH, &m1_token("a"), &own_key, "m1").await, &own_key);
    assert_eq!(
        certificate_subject(&fixture.enroll(MEMBER_PATH, &expired_token, &own_key, "m1").await, &own_key),
        first
    );
    assert_eq!(fixture.enroll(MEMBER_PATH, &expired_token, &key(), "m1").await.status, 401);
    assert_eq!(fixture.enroll(MEMBER_PATH, &expired_token, &own_key, "m2").await.status, 401);
    fixture.edit_record(|record| record.at -= REISSUE_WINDOW + TimeDelta::from_secs(60)).await;
    fixture
        .enroll(MEMBER_PATH, &expired_token, &own_key, "m1")
        .await
        .assert_contains(401, "kubectl clusterrollout enroll NAME");
    fixture.replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_enrollment_revokes_the_previous_one_despite_clock_skew() {
    let (fixture, stolen_key, new_key) = (Fixture::start().await, key(), key());
    let mut old =
        certificate_subject(&fixture.enroll(MEMBER_PATH, &m1_token("a"), &stolen_key, "m1").await, &stolen_key);
    old.enrolled_at += 86_400;
    fixture.edit_record(|record| record.enrolled_at = old.enrolled_at).await;
    let new = certificate_subject(&fixture.enroll(MEMBER_PATH, &m1_token("b"), &new_key, "m1").await, &new_key);
    fixture.replica.catch_up().await;
    assert_eq!(
        [old, new]
            .map(|peer| check_certificate(&fixture.replica.caches.hub, &fixture.replica.caches.mirror, &peer).is_ok()),
        [false, true]
    );
    assert_eq!(fixture.enroll(MEMBER_PATH, &json!({}), &stolen_key, "m1").await.status, 401);
    fixture.replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_enrollments_with_one_token_issue_one_certificate() {
    let fixture = Fixture::start().await;
    // A first enrollment, then a re-enrollment.
    for token in [m1_token("a"), m1_token("b")] {
        let keys = [key(), key(), key(), key()];
        let responses =
            futures::future::join_all(keys.iter().map(|key| fixture.enroll(MEMBER_PATH, &token, key, "m1"))).await;
        assert_eq!(responses.iter().filter(|response| response.status == 200).count(), 1);
    }
    fixture.replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_members_own_token_enrolls_it() {
    let fixture = Fixture::start().await;
    let before = fixture.replica.key_revisions().await;
    for (token, status) in [
        (token("rollout-enrollment:m10", "a"), 403),
        (token("default:m1", "a"), 401),
        (token("rollout-enrollment-2:m1", "a"), 401),
        (remote_agent_token(), 401),
        (set(m1_token("a"), "user.username", "m1"), 401),
        (set(m1_token("a"), "user.uid", Value::Null), 401),
        (set(m1_token("a"), "authenticated", false), 401),
        (set(m1_token("a"), "authenticated", Value::Null), 401),
    ] {
        assert_eq!(fixture.enroll(MEMBER_PATH, &token, &key(), "m1").await.status, status, "{token}");
    }
    assert_eq!(fixture.replica.key_revisions().await, before);
    assert!(
        fixture.hub.take_requests().iter().all(|(line, _)| line.ends_with("tokenreviews")),
        "no account is deleted"
    );
    fixture.replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_request_is_rejected_without_calling_the_hub() {
    let fixture = Fixture::start().await;
    for path in [MEMBER_PATH, REMOTE_AGENT_PATH] {
        for name in ["../m1", "M1", "m1.", &"m".repeat(254)] {
            fixture.enroll(path, &m1_token("a"), &key(), name).await.assert_contains(422, "is not a valid");
        }
        for body in [json!("enroll me"), json!({"token": "{}", "request": "no PEM"})] {
            assert_eq!(TestRequest::post(path, &body).send(&fixture.routes).await.status, 422);
        }
    }
    fixture.replica.close().await;
    assert_eq!(
        fixture.enroll(MEMBER_PATH, &m1_token("a"), &key(), "m1").await.status,
        503,
        "token reuse cannot be checked without the store"
    );
    assert!(fixture.hub.take_requests().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn enrollment_reveals_no_member_without_its_token() {
    let fixture = Fixture::start().await;
    assert_eq!(fixture.enroll(MEMBER_PATH, &m1_token("a"), &key(), "m1").await.status, 200);
    fixture.hub.take_requests();
    for (path, token, status) in [
        (MEMBER_PATH, json!({}), 401),
        (MEMBER_PATH, token("rollout-enrollment:other", "a"), 403),
        (REMOTE_AGENT_PATH, json!({}), 401),
    ] {
        let mut bodies = std::collections::BTreeSet::new();
        for name in ["m1", "m2", "agentless", "unknown"] {
            let response = fixture.enroll(path, &token, &key(), name).await;
            assert_eq!(response.status, status, "{path} {name}");
            bodies.insert(response.text.replace(&format!("the request is for '{name}'"), ""));
        }
        assert_eq!(bodies.len(), 1, "{bodies:?}");
    }
    assert!(fixture.hub.take_requests().iter().all(|(line, _)| line.ends_with("tokenreviews")));
    fixture.replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn token_does_not_enroll_a_deleted_recreated_or_agentless_member() {
    let fixture = Fixture::start().await;
    let before = fixture.replica.key_revisions().await;
    for (name, token, message) in [
        ("m3", token("rollout-enrollment:m3", "a"), "MemberCluster 'm3' not found"),
        ("m1", set(m1_token("a"), "member", "earlier-uid"), "may have been recreated"),
        ("agentless", token("rollout-enrollment:agentless", "a"), "has connection.type Kubeconfig"),
    ] {
        fixture.enroll(MEMBER_PATH, &token, &key(), name).await.assert_contains(403, message);
    }
    assert_eq!(fixture.replica.key_revisions().await, before);
    fixture.replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hub_rejecting_the_controller_is_not_reported_as_an_invalid_token() {
    let fixture = Fixture::with_hub(FakeHub::new(StatusCode::UNAUTHORIZED)).await;
    for path in [MEMBER_PATH, REMOTE_AGENT_PATH] {
        fixture
            .enroll(path, &m1_token("a"), &key(), "m1")
            .await
            .assert_contains(503, "failed to review the token on the hub");
    }
    fixture.replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pending_enrollments_delay_only_their_own_source_and_reject_no_request() {
    let mut hub = FakeHub::new(StatusCode::OK);
    hub.hangs_at = Some("tokenreviews");
    let (fixture, token, key) = (Fixture::with_hub(hub).await, remote_agent_token(), key());
    let mut pending_enrollments: Vec<_> = (0..MAX_CONCURRENT_ENROLLMENTS)
        .map(|_| Box::pin(fixture.enroll(REMOTE_AGENT_PATH, &token, &key, "remote")))
        .collect();
    for enrollment in &mut pending_enrollments {
        assert!(futures::FutureExt::now_or_never(enrollment).is_none());
    }
    let invalid_request = || TestRequest::post(MEMBER_PATH, &json!({}));
    let mut from_other_source = invalid_request();
    from_other_source.0.extensions_mut().insert(mtls::Source::from(std::net::IpAddr::from([10, 0, 0, 1])));
    assert_eq!(from_other_source.send(&fixture.routes).await.status, 422);
    let mut from_same_source = Box::pin(invalid_request().send(&fixture.routes));
    assert!(futures::FutureExt::now_or_never(&mut from_same_source).is_none(), "the request waits for its turn");
    drop(pending_enrollments);
    assert_eq!(from_same_source.await.status, 422);
    fixture.replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn remote_agent_can_enroll_repeatedly_under_its_pod_name() {
    let fixture = Fixture::start().await;
    let pod_token = set(remote_agent_token(), "user.extra", json!({POD_NAME_KEY: ["remote-0"]}));
    for (token, name) in [(&pod_token, "remote-0"), (&pod_token, "remote-0"), (&remote_agent_token(), "m1")] {
        let key = key();
        assert_eq!(
            certificate_subject(&fixture.enroll(REMOTE_AGENT_PATH, token, &key, name).await, &key),
            Peer::new(Role::RemoteAgent, name)
        );
    }
    fixture
        .enroll(REMOTE_AGENT_PATH, &pod_token, &key(), "remote-1")
        .await
        .assert_contains(403, "bound to pod 'remote-0'");
    for token in [m1_token("a"), token("rollout-members:default", "a"), token("default:cluster-agent-remote", "a")] {
        assert_eq!(fixture.enroll(REMOTE_AGENT_PATH, &token, &key(), "remote-0").await.status, 401, "{token}");
    }
    fixture.replica.close().await;
}

#[tokio::test]
async fn only_members_renew_and_renewal_keeps_name_and_enrollment_time() {
    let (routes, key) = (renewal_routes(issuer().await), key());
    let renew = async |peer: &Peer, name: &str| {
        let body = json!({"request": create_csr(&key, name).unwrap()});
        TestRequest::post("/v1/renew", &body).send(&routes.clone().layer(Extension(peer.clone()))).await
    };
    let member = Peer { enrolled_at: 100, ..Peer::new(Role::Member, "m1") };
    assert_eq!(certificate_subject(&renew(&member, "m1").await, &key), member);
    assert_eq!(renew(&member, "m2").await.status, 403);
    for role in [Role::RemoteAgent, Role::Replica] {
        renew(&Peer::new(role, "m1"), "m1").await.assert_contains(403, "is not a member cluster");
    }
}

#[tokio::test]
async fn only_a_valid_token_gets_its_own_text_stored_as_a_problem() {
    let Fixture { replica, routes, .. } = Fixture::with_hub(FakeHub::scripted(|_, body| {
        let user = json!({"username": "system:serviceaccount:rollout-enrollment:m1", "uid": "a"});
        Ok(set(body.clone(), "status", json!({"authenticated": body["spec"]["token"] == "valid", "user": user})))
    }))
    .await;
    let mut member = crds::MemberCluster::new("m1", crds::MemberClusterSpec::default());
    member.metadata.uid = Some("uid-1".to_owned());
    replica.caches.hub.update(|hub| hub.put(member));
    let expired = |uid: &str| {
        let claims = json!({"sub": "system:serviceaccount:rollout-enrollment:m1", "aud": [crds::member_audience(uid)]});
        format!("a.{}.c", base64::Engine::encode(&super::URL_SAFE_NO_PAD, claims.to_string()))
    };
    for (token, expected) in
        [(expired("guessed"), None), (expired("uid-1"), Some("has expired")), ("valid".to_owned(), Some("own text"))]
    {
        let body = json!({"member": "m2", "token": token, "problem": {"reason": "New", "message": "own\ntext"}});
        TestRequest::post("/v1/enroll-problem", &body).send(&routes).await.assert_contains(204, "");
        let stored = replica.stored_value(&keys::problem("m1")).await;
        assert_eq!(stored.is_some(), expected.is_some(), "{stored:?}");
        assert!(stored.unwrap_or_default().to_string().contains(expected.unwrap_or_default()));
    }
}
