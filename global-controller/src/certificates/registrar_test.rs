//! The authorities in the hub's Secrets: replicas that race for them, their succession, and a hub that fails.

use std::collections::BTreeMap;
use std::sync::Mutex;

use axum::http::StatusCode;
use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use serde_json::{Value, json};

use super::*;
use crate::certificates::Lives;
use crate::test_hub::NotingHub;

const HOUR: Duration = Duration::from_hours(1);
const LIVES: Lives = Lives { certificate: Duration::from_hours(10), authority: Duration::from_hours(100) };

/// The objects of a namespace by name, and the faults of its API server.
#[derive(Default)]
struct Namespace {
    objects: BTreeMap<String, Value>,
    /// The method that fails, and its code.
    fault: Option<(&'static str, StatusCode)>,
    /// The object that another replica writes just before the next write.
    rival: Option<Value>,
}

impl Namespace {
    fn put(&mut self, object: Value) {
        self.objects.insert(object["metadata"]["name"].as_str().unwrap().to_owned(), object);
    }

    fn answer(&mut self, line: &str, body: &Value) -> Result<Value, StatusCode> {
        if let Some((_, code)) = self.fault.filter(|(method, _)| line.starts_with(method)) {
            return Err(code);
        }
        if line.starts_with("GET") {
            return self.objects.get(line.rsplit('/').next().unwrap()).cloned().ok_or(StatusCode::NOT_FOUND);
        }
        if let Some(rival) = self.rival.take() {
            self.put(rival);
        }
        let version = &body["metadata"]["resourceVersion"];
        if let Some(known) = self.objects.get(body["metadata"]["name"].as_str().unwrap())
            && (line.starts_with("POST") || (!version.is_null() && *version != known["metadata"]["resourceVersion"]))
        {
            return Err(StatusCode::CONFLICT);
        }
        self.put(body.clone());
        Ok(body.clone())
    }
}

/// A hub that keeps what is written.
struct Hub {
    server: NotingHub,
    namespace: Arc<Mutex<Namespace>>,
}

impl Hub {
    fn new() -> Self {
        let namespace = Arc::new(Mutex::new(Namespace::default()));
        let shared = Arc::clone(&namespace);
        Self { server: NotingHub::scripted(move |line, body| shared.lock().unwrap().answer(line, body)), namespace }
    }

    fn namespace(&self) -> std::sync::MutexGuard<'_, Namespace> {
        self.namespace.lock().unwrap()
    }

    /// Starts a replica; its requests up to then are forgotten.
    async fn start(&self, id: &str) -> Arc<Registrar> {
        let issuing = Issuing { lives: LIVES, address: Some("https://hub:8443".to_owned()), agent_image: None };
        let opened = timeout(Duration::from_secs(40), Registrar::open(self.server.client(), "ours", id, issuing)).await;
        self.server.take();
        opened.unwrap()
    }

    /// The requests since the last call that were no reads.
    fn writes(&self) -> Vec<String> {
        self.server.take().into_iter().map(|(line, _)| line).filter(|line| !line.starts_with("GET")).collect()
    }

    /// The certificates of the authorities in a Secret.
    fn trusted(&self, name: &str) -> String {
        let secret: Secret = serde_json::from_value(self.namespace().objects[name].clone()).unwrap();
        Authorities::read(&secret.data.unwrap()).unwrap().trusted()
    }

    /// The data for those who enrol clusters.
    fn published(&self) -> Value {
        self.namespace().objects[JOIN_CONFIG_MAP]["data"].clone()
    }
}

/// A Secret with one authority that is so many hours old, and that authority's certificate.
fn secret(name: &str, hours: u32) -> (Value, String) {
    let role = if name == MEMBER_AUTHORITIES { Role::Member } else { Role::Replica };
    let mut authorities = Authorities::default();
    authorities.renew(role, SystemTime::now() - HOUR * hours, &LIVES).unwrap();
    let metadata = json!({"name": name, "resourceVersion": hours.to_string()});
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": authorities.write()});
    (secret, authorities.trusted())
}

fn issue(registrar: &Registrar) -> IssuedCertificate {
    let asked = Request::parse(&request(&new_key().unwrap(), "m1").unwrap()).unwrap();
    registrar.issue(&asked, &Peer::new(Role::Member, "m1")).unwrap()
}

fn own(registrar: &Registrar) -> Arc<Credentials> {
    registrar.identity().credentials().unwrap()
}

/// True if a server that trusts these authorities takes the certificate.
fn is_signed_by(issued: &IssuedCertificate, authorities: &str) -> bool {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(CertificateDer::pem_slice_iter(authorities.as_bytes()).map(Result::unwrap));
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider).build().unwrap();
    let certificate = CertificateDer::from_pem_slice(issued.certificate.as_bytes()).unwrap();
    verifier.verify_client_cert(&certificate, &[], UnixTime::now()).is_ok()
}

#[tokio::test]
async fn all_replicas_sign_members_by_one_authority_which_is_not_that_of_replicas() {
    let hub = Hub::new();
    for registrar in [hub.start("c1").await, hub.start("c2").await] {
        let (issued, of_replicas) = (issue(&registrar), hub.trusted(REPLICA_AUTHORITIES));
        assert!(is_signed_by(&issued, &hub.trusted(MEMBER_AUTHORITIES)));
        assert!(!is_signed_by(&issued, &of_replicas));
        assert_eq!(issued.authorities, of_replicas);
        assert_eq!(hub.published(), json!({"ca.crt": of_replicas, "address": "https://hub:8443"}));
    }
}

#[tokio::test]
async fn a_replica_that_loses_the_race_for_an_authority_takes_the_winners() {
    // The very first authority, and a successor.
    for before in [None, Some(secret(REPLICA_AUTHORITIES, 75).0)] {
        let (hub, (rival, winner)) = (Hub::new(), secret(REPLICA_AUTHORITIES, 1));
        if let Some(before) = before {
            hub.namespace().put(before);
        }
        hub.namespace().rival = Some(rival);
        let registrar = hub.start("c1").await;
        assert_eq!(hub.trusted(REPLICA_AUTHORITIES), winner);
        assert_eq!(issue(&registrar).authorities, winner);
    }
}

#[tokio::test]
async fn a_successor_is_told_to_everybody_while_the_old_authority_still_signs() {
    let hub = Hub::new();
    let [of_replicas, of_members] = [REPLICA_AUTHORITIES, MEMBER_AUTHORITIES].map(|name| {
        let (secret, old) = secret(name, 75);
        hub.namespace().put(secret);
        old
    });
    let registrar = hub.start("c1").await;
    let issued = issue(&registrar);
    assert!(is_signed_by(&issued, &of_members));
    assert!(issued.authorities.strip_prefix(&of_replicas).unwrap().contains("BEGIN CERTIFICATE"));
    assert_eq!(hub.trusted(REPLICA_AUTHORITIES), issued.authorities);
    assert_eq!(hub.published()["ca.crt"], issued.authorities);
}

#[tokio::test]
async fn a_replica_renews_its_certificate_after_two_thirds_of_its_life_and_writes_nothing_for_it() {
    let hub = Hub::new();
    let registrar = hub.start("c1").await;
    let known = registrar.known();
    for (hours, stays) in [(6, true), (7, false)] {
        let aged = registrar.sign_own(&known.replicas, &known.members, SystemTime::now() - HOUR * hours).unwrap();
        registrar.identity().replace(aged);
        let before = own(&registrar).renew_at();
        registrar.look().await.unwrap();
        assert_eq!(own(&registrar).renew_at() == before, stays, "{hours} h");
    }
    assert_eq!(*own(&registrar).subject(), Peer::new(Role::Replica, "c1"));
    assert_eq!(hub.writes(), [""; 0]);
}

#[tokio::test]
async fn an_authority_that_another_replica_has_made_is_taken_up_at_the_next_look() {
    let hub = Hub::new();
    let registrar = hub.start("c1").await;
    for name in [MEMBER_AUTHORITIES, REPLICA_AUTHORITIES] {
        let before = own(&registrar);
        hub.namespace().put(secret(name, 1).0);
        registrar.look().await.unwrap();
        assert!(!Arc::ptr_eq(&before, &own(&registrar)), "connections go by {name}");
        assert!(is_signed_by(&issue(&registrar), &hub.trusted(MEMBER_AUTHORITIES)));
    }
}

#[tokio::test]
async fn a_secret_that_is_damaged_or_can_not_be_read_is_never_replaced_and_signing_goes_on() {
    let hub = Hub::new();
    let registrar = hub.start("c1").await;
    let before = hub.trusted(MEMBER_AUTHORITIES);
    let (mut keyless, _) = secret(MEMBER_AUTHORITIES, 1);
    keyless["data"].as_object_mut().unwrap().retain(|name, _| name.ends_with("crt"));
    hub.namespace().put(keyless);
    for (fault, words) in [(None, "is damaged: restore it"), (Some(("GET", StatusCode::FORBIDDEN)), "failed to keep")] {
        hub.namespace().fault = fault;
        let error = registrar.look().await.unwrap_err().to_string();
        assert!(error.contains(words), "{error}");
        assert_eq!(hub.writes(), [""; 0]);
        assert!(is_signed_by(&issue(&registrar), &before));
    }
}

#[tokio::test]
async fn an_authority_that_the_hub_has_not_kept_signs_nothing() {
    let hub = Hub::new();
    let registrar = hub.start("c1").await;
    let before = hub.trusted(MEMBER_AUTHORITIES);
    hub.namespace().objects.remove(MEMBER_AUTHORITIES);
    for (code, attempts) in [(StatusCode::FORBIDDEN, 1), (StatusCode::CONFLICT, ATTEMPTS)] {
        hub.namespace().fault = Some(("POST", code));
        registrar.look().await.unwrap_err();
        assert_eq!(hub.writes().len(), attempts);
        assert!(is_signed_by(&issue(&registrar), &before));
    }
}

#[tokio::test]
async fn an_authority_that_could_not_be_published_is_published_at_the_next_look() {
    let (hub, (secret, new)) = (Hub::new(), secret(REPLICA_AUTHORITIES, 1));
    let registrar = hub.start("c1").await;
    hub.namespace().put(secret);
    hub.namespace().fault = Some(("PATCH", StatusCode::INTERNAL_SERVER_ERROR));
    registrar.look().await.unwrap_err();
    assert_eq!(issue(&registrar).authorities, new, "members hear of it meanwhile");
    hub.namespace().fault = None;
    registrar.look().await.unwrap();
    assert_eq!(hub.published()["ca.crt"], new);
}
