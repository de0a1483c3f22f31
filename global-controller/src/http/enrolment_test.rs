//! Enrolment and renewal, with a real store, real keys and a scripted hub.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use axum::{Extension, Router};
use crds::{ENROLMENT_AUDIENCE, IssuedCertificate};
use mutual_tls::{Credentials, Peer, Role, new_key, request};
use serde_json::{Value, json};

use super::{ANSWERED_AGAIN_MILLIS, AT_ONCE, POD_NAME, members, strangers};
use crate::certificates::{Lives, Registrar};
use crate::config::Issuing;
use crate::http::test_calls::{Answer, Call};
use crate::keys;
use crate::records::{EnrolmentRecord, put};
use crate::test_hub::NotingHub;
use crate::test_objects::set;
use crate::test_replica::Replica;

const MEMBER: &str = "/v1/enrol";
const HOST: &str = "/v1/enrol-host";

/// A replica that signs certificates, and its hub.
struct Desk {
    replica: Replica,
    hub: NotingHub,
    routes: Router,
}

impl Desk {
    /// A desk whose hub deletes no account, and reads in each token what to say of it.
    async fn open() -> Self {
        Self::at(NotingHub::scripted(|_, body| {
            let token = body["spec"]["token"].as_str().ok_or(StatusCode::FORBIDDEN)?;
            Ok(set(body.clone(), "status", serde_json::from_str::<Value>(token).unwrap()))
        }))
        .await
    }

    async fn at(hub: NotingHub) -> Self {
        let replica = Replica::with(Vec::new()).await;
        let routes = strangers(Arc::clone(&replica.pictures), replica.store.clone(), registrar().await, hub.client());
        Self { replica, hub, routes }
    }

    async fn ask(&self, path: &str, token: &Value, key: &str, name: &str) -> Answer {
        let body = json!({"token": token.to_string(), "request": request(key, name).unwrap()});
        Call::post(path, &body).to(&self.routes).await
    }

    /// Changes the record of the enrolment of "m1".
    async fn amend(&self, change: impl FnOnce(&mut EnrolmentRecord)) {
        let key = keys::enrolment("m1");
        let mut record: EnrolmentRecord = serde_json::from_value(self.replica.stored(&key).await.unwrap()).unwrap();
        change(&mut record);
        self.replica.write_elsewhere(put(key, &record).unwrap()).await;
    }
}

async fn registrar() -> Arc<Registrar> {
    let hub = NotingHub::scripted(|_, body| if body.is_null() { Err(StatusCode::NOT_FOUND) } else { Ok(body.clone()) });
    let lives = Lives { certificate: Duration::from_hours(1), authority: Duration::from_hours(10) };
    Registrar::open(hub.client(), "ours", "c", Issuing { lives, address: None, agent_image: None }).await
}

/// The token of an account, given as "namespace:name".
fn token(account: &str, uid: &str) -> Value {
    json!({"authenticated": true, "user": {"username": format!("system:serviceaccount:{account}"), "uid": uid}})
}

fn of_m1(uid: &str) -> Value {
    token("rollout-enrolment:m1", uid)
}

fn of_hosts() -> Value {
    token("rollout-members:cluster-agent-hosted", "h")
}

fn key() -> String {
    new_key().unwrap()
}

/// The holder of the certificate in an answer, which must be for this key.
fn holder(answer: &Answer, key: &str) -> Peer {
    let IssuedCertificate { certificate, authorities } = serde_json::from_value(answer.json()).unwrap();
    Credentials::from_pem(authorities.as_bytes(), certificate.as_bytes(), key.as_bytes()).unwrap().subject().clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_counts_once_even_where_its_account_can_not_be_deleted() {
    let (desk, own) = (Desk::open().await, key());
    let peer = holder(&desk.ask(MEMBER, &of_m1("a"), &own, "m1").await, &own);
    assert_eq!((peer.role, peer.name.as_str()), (Role::Member, "m1"));
    let asked = desk.hub.take();
    assert_eq!(asked[0].1["spec"]["audiences"], json!([ENROLMENT_AUDIENCE]));
    assert_eq!(asked[1].0, "DELETE /api/v1/namespaces/rollout-enrolment/serviceaccounts/m1");
    assert_eq!(asked[1].1["preconditions"]["uid"], "a", "a later account of that name stays");
    desk.ask(MEMBER, &of_m1("a"), &key(), "m1").await.says(403, "used already");
    desk.replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_answer_is_given_again_for_an_hour_to_that_key_and_for_that_member_alone() {
    let (desk, own, ended) = (Desk::open().await, key(), json!({}));
    let first = holder(&desk.ask(MEMBER, &of_m1("a"), &own, "m1").await, &own);
    assert_eq!(holder(&desk.ask(MEMBER, &ended, &own, "m1").await, &own), first);
    assert_eq!(desk.ask(MEMBER, &ended, &key(), "m1").await.status, 401);
    assert_eq!(desk.ask(MEMBER, &ended, &own, "m2").await.status, 401);
    desk.amend(|record| record.at -= ANSWERED_AGAIN_MILLIS + 60_000).await;
    desk.ask(MEMBER, &ended, &own, "m1").await.says(401, "kubectl clusterrollout enroll m1");
    desk.replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_enrolment_ends_the_one_before_even_if_that_was_by_a_clock_ahead() {
    let (desk, stolen, fresh) = (Desk::open().await, key(), key());
    let mut old = holder(&desk.ask(MEMBER, &of_m1("a"), &stolen, "m1").await, &stolen);
    old.enrolled_at += 86_400;
    desk.amend(|record| record.enrolled_at = old.enrolled_at).await;
    let new = holder(&desk.ask(MEMBER, &of_m1("b"), &fresh, "m1").await, &fresh);
    desk.replica.catch_up().await;
    assert_eq!([old, new].map(|peer| desk.replica.pictures.check_certificate(&peer).is_ok()), [false, true]);
    assert_eq!(desk.ask(MEMBER, &json!({}), &stolen, "m1").await.status, 401);
    desk.replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn of_keys_that_show_one_token_at_once_one_gets_a_certificate() {
    let desk = Desk::open().await;
    // The first enrolment, and one in the place of another.
    for token in [of_m1("a"), of_m1("b")] {
        let rivals = [key(), key(), key(), key()];
        let answers = futures::future::join_all(rivals.iter().map(|key| desk.ask(MEMBER, &token, key, "m1"))).await;
        assert_eq!(answers.iter().filter(|answer| answer.status == 200).count(), 1);
    }
    desk.replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_token_but_the_members_own_enrols_it() {
    let desk = Desk::open().await;
    let before = desk.replica.written().await;
    for (token, status) in [
        (token("rollout-enrolment:m10", "a"), 403),
        (token("default:m1", "a"), 401),
        (token("rollout-enrolment-2:m1", "a"), 401),
        (of_hosts(), 401),
        (set(of_m1("a"), "user.username", "m1"), 401),
        (set(of_m1("a"), "user.uid", Value::Null), 401),
        (set(of_m1("a"), "authenticated", false), 401),
        (set(of_m1("a"), "authenticated", Value::Null), 401),
    ] {
        assert_eq!(desk.ask(MEMBER, &token, &key(), "m1").await.status, status, "{token}");
    }
    assert_eq!(desk.replica.written().await, before);
    assert!(desk.hub.take().iter().all(|(line, _)| line.ends_with("tokenreviews")), "no account is deleted");
    desk.replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_that_can_not_succeed_costs_the_hub_no_question() {
    let desk = Desk::open().await;
    for path in [MEMBER, HOST] {
        for name in ["../m1", "M1", "m1.", &"m".repeat(254)] {
            desk.ask(path, &of_m1("a"), &key(), name).await.says(422, "is no name");
        }
        for body in [json!("enrol me"), json!({"token": "{}", "request": "no PEM"})] {
            assert_eq!(Call::post(path, &body).to(&desk.routes).await.status, 422);
        }
    }
    desk.ask(MEMBER, &token("rollout-enrolment:m3", "a"), &key(), "m3").await.says(403, "no MemberCluster");
    desk.replica.close().await;
    assert_eq!(desk.ask(MEMBER, &of_m1("a"), &key(), "m1").await.status, 503, "nobody knows whether it was used");
    assert!(desk.hub.take().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hub_that_refuses_the_controller_is_not_blamed_on_the_token() {
    let desk = Desk::at(NotingHub::new(StatusCode::UNAUTHORIZED)).await;
    for path in [MEMBER, HOST] {
        desk.ask(path, &of_m1("a"), &key(), "m1").await.says(503, "the hub can't be asked");
    }
    desk.replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn few_strangers_wait_for_a_hub_that_hangs_and_one_that_leaves_makes_room() {
    let mut hub = NotingHub::new(StatusCode::OK);
    hub.hangs_at = Some("tokenreviews");
    let (desk, token, key) = (Desk::at(hub).await, of_hosts(), key());
    let mut waiting: Vec<_> = (0..AT_ONCE).map(|_| Box::pin(desk.ask(HOST, &token, &key, "host"))).collect();
    for stranger in &mut waiting {
        assert!(futures::FutureExt::now_or_never(stranger).is_none());
    }
    desk.ask(MEMBER, &token, &key, "m3").await.says(503, "too many");
    drop(waiting.pop());
    desk.ask(MEMBER, &token, &key, "m3").await.says(403, "no MemberCluster");
    desk.replica.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_gets_certificates_again_and_again_in_the_name_of_its_own_pod() {
    let desk = Desk::open().await;
    let of_pod = set(of_hosts(), "user.extra", json!({POD_NAME: ["host-0"]}));
    for (token, name) in [(&of_pod, "host-0"), (&of_pod, "host-0"), (&of_hosts(), "m1")] {
        let key = key();
        assert_eq!(holder(&desk.ask(HOST, token, &key, name).await, &key), Peer::new(Role::Host, name));
    }
    desk.ask(HOST, &of_pod, &key(), "host-1").await.says(403, "of pod 'host-0'");
    for token in [of_m1("a"), token("rollout-members:default", "a"), token("default:cluster-agent-hosted", "a")] {
        assert_eq!(desk.ask(HOST, &token, &key(), "host-0").await.status, 401, "{token}");
    }
    desk.replica.close().await;
}

#[tokio::test]
async fn only_a_member_renews_and_it_keeps_its_name_and_the_time_of_its_enrolment() {
    let (routes, key) = (members(registrar().await), key());
    let renew = async |peer: &Peer, name: &str| {
        let body = json!({"request": request(&key, name).unwrap()});
        Call::post("/v1/renew", &body).to(&routes.clone().layer(Extension(peer.clone()))).await
    };
    let member = Peer { enrolled_at: 100, ..Peer::new(Role::Member, "m1") };
    assert_eq!(holder(&renew(&member, "m1").await, &key), member);
    assert_eq!(renew(&member, "m2").await.status, 403);
    for role in [Role::Host, Role::Replica] {
        renew(&Peer::new(role, "m1"), "m1").await.says(403, "is no member");
    }
}
