//! Tests for the CA Secrets on the hub: races between replicas, rotation and hub failures.

use std::collections::BTreeMap;
use std::sync::Mutex;

use axum::http::StatusCode;
use futures::FutureExt as _;
use k8s_openapi::api::core::v1::Secret;
use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use serde_json::{Value, json};

use super::*;
use crate::cache::enrollment::ENROLLMENT_ANNOTATION;
use crate::common::metrics::SecretLabels;
use crate::config::Lifetimes;
use crate::pki::ca_secrets::{MAX_ATTEMPTS, MEMBER_CA_SECRET, REPLACE_ANNOTATION, REPLICA_CA_SECRET};
use crate::testing::hub::FakeHub;

const HOUR: Duration = Duration::from_hours(1);
const LIFETIMES: Lifetimes = Lifetimes { certificate: Duration::from_hours(10), ca: Duration::from_hours(100) };

/// The objects of a namespace by name, with injectable API server faults.
#[derive(Default)]
struct Namespace {
    objects: BTreeMap<String, Value>,
    /// The HTTP method that fails, and its status code.
    fault: Option<(&'static str, StatusCode)>,
    /// The object that another replica writes just before the next write.
    competing_write: Option<Value>,
}

impl Namespace {
    fn put(&mut self, object: Value) {
        self.objects.insert(object["metadata"]["name"].as_str().unwrap().to_owned(), object);
    }

    fn respond(&mut self, line: &str, body: &Value) -> Result<Value, StatusCode> {
        if let Some((_, code)) = self.fault.filter(|(method, _)| line.starts_with(method)) {
            return Err(code);
        }
        if line.starts_with("GET") {
            return self.objects.get(line.rsplit('/').next().unwrap()).cloned().ok_or(StatusCode::NOT_FOUND);
        }
        if let Some(competing_write) = self.competing_write.take() {
            self.put(competing_write);
        }
        let version = &body["metadata"]["resourceVersion"];
        if let Some(existing) = self.objects.get(body["metadata"]["name"].as_str().unwrap())
            && (line.starts_with("POST") || (!version.is_null() && *version != existing["metadata"]["resourceVersion"]))
        {
            return Err(StatusCode::CONFLICT);
        }
        self.put(body.clone());
        Ok(body.clone())
    }
}

/// A fake hub that stores written objects.
struct Hub {
    server: FakeHub,
    namespace: Arc<Mutex<Namespace>>,
}

impl Hub {
    fn new() -> Self {
        let namespace = Arc::new(Mutex::new(Namespace::default()));
        let shared = Arc::clone(&namespace);
        Self { server: FakeHub::scripted(move |line, body| shared.lock().unwrap().respond(line, body)), namespace }
    }

    fn namespace(&self) -> std::sync::MutexGuard<'_, Namespace> {
        self.namespace.lock().unwrap()
    }

    /// Starts a replica and discards the requests that it made during startup.
    async fn start(&self, id: &str) -> Arc<Issuer> {
        let opened = timeout(Duration::from_secs(40), open(self.server.ca_secrets().0, id)).await;
        self.server.take_requests();
        opened.unwrap()
    }

    /// Returns the write requests since the last call.
    fn writes(&self) -> Vec<String> {
        self.server.take_requests().into_iter().map(|(line, _)| line).filter(|line| !line.starts_with("GET")).collect()
    }

    /// Returns the CA bundle in a Secret.
    fn trust_bundle(&self, name: &str) -> String {
        let secret: Secret = serde_json::from_value(self.namespace().objects[name].clone()).unwrap();
        CaSet::from_secret_data(&secret.data.unwrap()).unwrap().trust_bundle()
    }

    /// Returns the data of the join `ConfigMap`.
    fn join_config_data(&self) -> Value {
        self.namespace().objects[JOIN_CONFIG_MAP]["data"].clone()
    }
}

async fn open(secrets: CaSecrets, id: &str) -> Arc<Issuer> {
    let address = Some("https://hub:8443".to_owned());
    Issuer::open(
        secrets,
        id,
        IssuerConfig { lifetimes: LIFETIMES, address, agent_image: None, agent_architecture: None },
    )
    .await
}

/// Returns the values of the metrics `ca_secret_unusable` and `ca_secret_restores`.
fn ca_metrics(metrics: &crate::common::metrics::Metrics, secret: &'static str) -> (i64, u64) {
    let labels = SecretLabels { secret };
    (metrics.ca_secret_unusable.get_or_create(&labels).get(), metrics.ca_secret_restores.get_or_create(&labels).get())
}

/// Returns a Secret without CAs that requests a new CA.
fn replacement_request(name: &str) -> Value {
    json!({"metadata": {"name": name, "annotations": {REPLACE_ANNOTATION: "true"}}})
}

/// Returns Secrets that are empty, lack a key or certificate, hold garbage or another CA's key, or have expired.
fn damaged_secrets(name: &str) -> Vec<Value> {
    let value_of = |secret: &Value, suffix: &str| {
        secret["data"].as_object().unwrap().iter().find(|(key, _)| key.ends_with(suffix)).unwrap().1.clone()
    };
    let (one, other) = (secret(name, 1).0, secret(name, 2).0);
    let (certificate, key) = (value_of(&one, "crt"), value_of(&one, "key"));
    let data = [
        Value::Null,
        json!({}),
        json!({"1.crt": certificate}),
        json!({"1.key": key}),
        json!({"1.crt": "AAAA", "1.key": key}),
        json!({"1.crt": certificate, "1.key": value_of(&other, "key")}),
        secret(name, 101).0["data"].clone(),
    ];
    data.map(|data| json!({"metadata": {"name": name}, "data": data})).into()
}

/// Returns a Secret with one CA that is `hours` old, and that CA's certificate.
fn secret(name: &str, hours: u32) -> (Value, String) {
    let role = if name == MEMBER_CA_SECRET { Role::Member } else { Role::Replica };
    let mut cas = CaSet::default();
    cas.rotate(role, SystemTime::now() - HOUR * hours, &LIFETIMES).unwrap();
    let metadata = json!({"name": name, "resourceVersion": hours.to_string()});
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": cas.to_secret_data()});
    (secret, cas.trust_bundle())
}

fn issue(issuer: &Issuer) -> IssuedCertificate {
    let csr = Csr::parse(&create_csr(&generate_key().unwrap(), "m1").unwrap()).unwrap();
    issuer.issue(&csr, &Peer::new(Role::Member, "m1")).unwrap()
}

fn own_credentials(issuer: &Issuer) -> Arc<Credentials> {
    issuer.identity().credentials().unwrap()
}

/// Returns true if a server that trusts the CA bundle accepts the certificate.
fn is_signed_by(issued: &IssuedCertificate, cas: &str) -> bool {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(CertificateDer::pem_slice_iter(cas.as_bytes()).map(Result::unwrap));
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider).build().unwrap();
    let certificate = CertificateDer::from_pem_slice(issued.certificate.as_bytes()).unwrap();
    verifier.verify_client_cert(&certificate, &[], UnixTime::now()).is_ok()
}

#[tokio::test]
async fn replicas_share_one_member_ca_separate_from_replica_ca() {
    let hub = Hub::new();
    for issuer in [hub.start("c1").await, hub.start("c2").await] {
        let (issued, replica_bundle) = (issue(&issuer), hub.trust_bundle(REPLICA_CA_SECRET));
        assert!(is_signed_by(&issued, &hub.trust_bundle(MEMBER_CA_SECRET)));
        assert!(!is_signed_by(&issued, &replica_bundle));
        assert_eq!(issued.ca_bundle, replica_bundle);
        assert_eq!(hub.join_config_data(), json!({"ca.crt": replica_bundle, "address": "https://hub:8443"}));
    }
}

#[tokio::test]
async fn replica_that_loses_ca_race_uses_winning_ca() {
    // Covers both the first CA and a successor.
    for before in [None, Some(secret(REPLICA_CA_SECRET, 75).0)] {
        let (hub, (competing_write, winner)) = (Hub::new(), secret(REPLICA_CA_SECRET, 1));
        if let Some(before) = before {
            hub.namespace().put(before);
        }
        hub.namespace().competing_write = Some(competing_write);
        let issuer = hub.start("c1").await;
        assert_eq!(hub.trust_bundle(REPLICA_CA_SECRET), winner);
        assert_eq!(issue(&issuer).ca_bundle, winner);
    }
}

#[tokio::test]
async fn successor_ca_is_distributed_while_old_ca_signs() {
    let hub = Hub::new();
    let [replica_bundle, member_bundle] = [REPLICA_CA_SECRET, MEMBER_CA_SECRET].map(|name| {
        let (secret, old) = secret(name, 75);
        hub.namespace().put(secret);
        old
    });
    let issuer = hub.start("c1").await;
    let issued = issue(&issuer);
    assert!(is_signed_by(&issued, &member_bundle));
    assert!(issued.ca_bundle.strip_prefix(&replica_bundle).unwrap().contains("BEGIN CERTIFICATE"));
    assert_eq!(hub.trust_bundle(REPLICA_CA_SECRET), issued.ca_bundle);
    assert_eq!(hub.join_config_data()["ca.crt"], issued.ca_bundle);
}

#[tokio::test]
async fn replica_renews_at_two_thirds_of_ttl_without_hub_writes() {
    let hub = Hub::new();
    let issuer = hub.start("c1").await;
    let existing = issuer.ca_state();
    for (hours, unchanged) in [(6, true), (7, false)] {
        let aged = issuer
            .sign_own_certificate(&existing.replica_cas, &existing.member_cas, SystemTime::now() - HOUR * hours)
            .unwrap();
        issuer.identity().replace(aged);
        let before = own_credentials(&issuer).renew_at();
        issuer.sync().await.unwrap();
        assert_eq!(own_credentials(&issuer).renew_at() == before, unchanged, "{hours} h");
    }
    assert_eq!(*own_credentials(&issuer).subject(), Peer::new(Role::Replica, "c1"));
    assert_eq!(hub.writes(), [""; 0]);
}

#[tokio::test]
async fn ca_from_another_replica_is_adopted_on_next_sync() {
    let hub = Hub::new();
    let issuer = hub.start("c1").await;
    for name in [MEMBER_CA_SECRET, REPLICA_CA_SECRET] {
        let before = own_credentials(&issuer);
        hub.namespace().put(secret(name, 1).0);
        issuer.sync().await.unwrap();
        assert!(!Arc::ptr_eq(&before, &own_credentials(&issuer)), "connections must use the new {name}");
        assert!(is_signed_by(&issue(&issuer), &hub.trust_bundle(MEMBER_CA_SECRET)));
    }
}

#[tokio::test]
async fn running_replica_restores_a_missing_or_damaged_ca_secret() {
    for name in [MEMBER_CA_SECRET, REPLICA_CA_SECRET] {
        let hub = Hub::new();
        let (secrets, mut events) = hub.server.ca_secrets();
        let (issuer, other) = (open(secrets, "c1").await, hub.start("c2").await);
        let before = hub.trust_bundle(name);
        for (restores, damaged) in (1..).zip(damaged_secrets(name).into_iter().map(Some).chain([None])) {
            hub.namespace().objects.remove(name);
            hub.namespace().objects.extend(damaged.map(|secret| (name.to_owned(), secret)));
            issuer.sync().await.unwrap();
            other.sync().await.unwrap();
            assert_eq!((hub.trust_bundle(name), hub.writes().len()), (before.clone(), 1), "{name}, case {restores}");
            assert_eq!(ca_metrics(&issuer.secrets.reporter.metrics, name), (0, restores));
            assert_eq!(events.try_recv().unwrap().event.reason, "CARestored");
        }
    }
}

#[tokio::test]
async fn secret_that_lost_one_of_two_cas_is_completed() {
    let (hub, (outdated, _)) = (Hub::new(), secret(MEMBER_CA_SECRET, 75));
    hub.namespace().put(outdated.clone());
    let issuer = hub.start("c1").await;
    let with_successor = hub.trust_bundle(MEMBER_CA_SECRET);
    hub.namespace().put(outdated);
    issuer.sync().await.unwrap();
    assert_eq!(hub.trust_bundle(MEMBER_CA_SECRET), with_successor);
}

#[tokio::test]
async fn failed_restore_is_reported_and_signing_continues() {
    let hub = Hub::new();
    let issuer = hub.start("c1").await;
    let before = hub.trust_bundle(MEMBER_CA_SECRET);
    hub.namespace().objects.remove(MEMBER_CA_SECRET);
    for (fault, writes) in [
        (("POST", StatusCode::FORBIDDEN), 1),
        (("POST", StatusCode::CONFLICT), MAX_ATTEMPTS),
        (("GET", StatusCode::FORBIDDEN), 0),
    ] {
        hub.namespace().fault = Some(fault);
        issuer.sync().await.unwrap_err();
        assert_eq!(hub.writes().len(), writes);
        assert_eq!(ca_metrics(&issuer.secrets.reporter.metrics, MEMBER_CA_SECRET), (1, 0));
        assert!(is_signed_by(&issue(&issuer), &before));
    }
}

#[tokio::test]
async fn starting_replica_creates_no_ca_after_an_earlier_one_until_requested() {
    let members = |metadata: Value| json!({"metadata": {"name": "memberclusters"}, "items": [{"metadata": metadata}]});
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("identity.json"), "").unwrap();
    let (dir, mut cases) = (dir.path(), Vec::new());
    for (name, intact) in [(MEMBER_CA_SECRET, REPLICA_CA_SECRET), (REPLICA_CA_SECRET, MEMBER_CA_SECRET)] {
        let evidence = [
            json!({"metadata": {"name": JOIN_CONFIG_MAP}}),
            members(json!({"name": "m1", "annotations": {ENROLLMENT_ANNOTATION: "m1/1"}})),
            members(json!({"name": "m1", "managedFields": [{"manager": CONTROLLER_MANAGER}]})),
        ];
        // The case without an object has only the data directory as evidence.
        for object in evidence.into_iter().chain(damaged_secrets(name)).map(Some).chain([None]) {
            cases.push(async move {
                let hub = Hub::new();
                let (mut secrets, _events) = hub.server.ca_secrets();
                secrets.data_dir = object.is_none().then(|| dir.to_owned());
                object.iter().cloned().chain([secret(intact, 1).0]).for_each(|object| hub.namespace().put(object));
                let reporter = secrets.reporter.clone();
                let mut opening = Box::pin(open(secrets, "c1"));
                tokio::select! {
                    _ = &mut opening => panic!("started with {object:?}"),
                    () = reporter.ca_lost.notified() => {}
                }
                assert_eq!((hub.writes().len(), ca_metrics(&reporter.metrics, name)), (0, (1, 0)), "{object:?}");
                hub.namespace().put(replacement_request(name));
                opening.await;
                assert_eq!(ca_metrics(&reporter.metrics, name), (0, 0));
            });
        }
    }
    timeout(Duration::from_mins(1), futures::future::join_all(cases)).await.unwrap();
}

#[tokio::test]
async fn first_start_completes_after_an_interruption_and_with_racing_replicas() {
    let hub = Hub::new();
    hub.namespace().put(secret(REPLICA_CA_SECRET, 1).0);
    hub.namespace().put(json!({"metadata": {"name": "memberclusters"}, "items": [{"metadata": {"name": "from-git"}}]}));
    for issuer in futures::future::join_all(["c1", "c2", "c3"].map(|id| hub.start(id))).await {
        assert!(is_signed_by(&issue(&issuer), &hub.trust_bundle(MEMBER_CA_SECRET)));
        assert!(issuer.secrets.reporter.ca_lost.notified().now_or_never().is_none());
    }
}

#[tokio::test]
async fn requested_replacement_creates_one_ca_and_is_not_undone() {
    let hub = Hub::new();
    let issuers = [hub.start("c1").await, hub.start("c2").await, hub.start("c3").await];
    let compromised = hub.trust_bundle(MEMBER_CA_SECRET);
    hub.namespace().objects.get_mut(MEMBER_CA_SECRET).unwrap()["metadata"]["annotations"] =
        json!({REPLACE_ANNOTATION: "true"});
    for issuer in issuers.iter().chain(&issuers) {
        issuer.sync().await.unwrap();
        assert!(is_signed_by(&issue(issuer), &hub.trust_bundle(MEMBER_CA_SECRET)));
    }
    assert_eq!(hub.writes().len(), 1);
    assert!(!hub.trust_bundle(MEMBER_CA_SECRET).contains(&compromised));
}

#[tokio::test]
async fn deleted_join_config_map_is_published_again() {
    let hub = Hub::new();
    let issuer = hub.start("c1").await;
    let before = hub.namespace().objects.remove(JOIN_CONFIG_MAP).unwrap();
    issuer.sync().await.unwrap();
    assert_eq!(hub.join_config_data(), before["data"]);
}

#[tokio::test]
async fn failed_publish_is_retried_on_next_sync() {
    let (hub, (secret, new)) = (Hub::new(), secret(REPLICA_CA_SECRET, 1));
    let issuer = hub.start("c1").await;
    hub.namespace().put(secret);
    hub.namespace().fault = Some(("PATCH", StatusCode::INTERNAL_SERVER_ERROR));
    issuer.sync().await.unwrap_err();
    assert_eq!(issue(&issuer).ca_bundle, new, "members receive the new CA in the meantime");
    hub.namespace().fault = None;
    issuer.sync().await.unwrap();
    assert_eq!(hub.join_config_data()["ca.crt"], new);
}
