//! Roles that may or may not talk to each other, over real sockets.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, missing_docs)]

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use axum::{Extension, Router, response::IntoResponse as _, routing::get};
use mutual_tls::{
    Credentials, Identity, LastAnswer, Peer, Reason, Refusals, Request, Role, Routes, TrustedAuthorities, client,
    client_of_member, client_through, new_key, request, serve, serve_all, stranger,
};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair,
    KeyUsagePurpose,
};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;

struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    fn new() -> Self {
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.distinguished_name.push(DnType::CommonName, "test authority");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        Self(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap())
    }

    fn sign(&self, organization: &str, name: &str) -> Result<Credentials, mutual_tls::Error> {
        let mut params = CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
        params.distinguished_name.push(DnType::OrganizationName, organization);
        params.distinguished_name.push(DnType::CommonName, name);
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.0).unwrap().pem();
        Credentials::from_pem(self.0.pem().as_bytes(), certificate.as_bytes(), key.serialize_pem().as_bytes())
    }

    fn of(&self, role: Role, name: &str) -> Arc<Identity> {
        Identity::new(self.sign(role.organization(), name).unwrap())
    }
}

async fn who(Extension(peer): Extension<Peer>) -> String {
    format!("{:?} {}", peer.role, peer.name)
}

/// Starts a server that tells callers who they are; answers its url.
async fn start(identity: Arc<Identity>) -> String {
    let known = Router::new().route("/", get(who));
    start_with(identity, Routes { known, strangers: None, of_replicas: None }, Arc::default()).await
}

/// Starts a server with these routes, which ends with the test; answers its url.
async fn start_with(identity: Arc<Identity>, routes: Routes, refusals: Arc<Refusals>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://{}/", listener.local_addr().unwrap());
    tokio::spawn(async move { serve_all(listener, &identity, routes, refusals, CancellationToken::new()).await });
    url
}

async fn ask(client: &reqwest::Client, url: &str) -> reqwest::Result<String> {
    client.get(url).timeout(Duration::from_secs(10)).send().await?.text().await
}

#[tokio::test]
async fn a_route_learns_role_and_name_from_the_certificate() {
    let authority = Authority::new();
    let url = start(authority.of(Role::Replica, "controller-1")).await;
    let member = client(&authority.of(Role::Member, "cluster10"), Role::Replica).unwrap();
    assert_eq!(ask(&member, &url).await.unwrap(), "Member cluster10");
}

#[tokio::test]
async fn a_client_refuses_a_server_of_another_role() {
    let authority = Authority::new();
    // A member's certificate is of the same authority and for the same address, and still no controller's.
    let url = start(authority.of(Role::Member, "cluster1")).await;
    let agent = client(&authority.of(Role::Member, "cluster2"), Role::Replica).unwrap();
    assert!(ask(&agent, &url).await.is_err());
    let controller = client(&authority.of(Role::Replica, "controller-1"), Role::Member).unwrap();
    assert!(ask(&controller, &url).await.is_ok());
}

#[tokio::test]
async fn strangers_are_refused_by_both_sides() {
    let (ours, theirs) = (Authority::new(), Authority::new());
    let url = start(ours.of(Role::Replica, "controller-1")).await;
    let stranger = client(&theirs.of(Role::Member, "cluster1"), Role::Replica).unwrap();
    assert!(ask(&stranger, &url).await.is_err());
    let anonymous = reqwest::Client::builder().tls_danger_accept_invalid_certs(true).no_proxy();
    // The process has no default provider, so the stranger without a certificate brings rustls's own.
    let _ = rustls::crypto::ring::default_provider().install_default();
    assert!(ask(&anonymous.build().unwrap(), &url).await.is_err());
}

#[test]
fn a_certificate_of_no_known_organization_is_no_credential() {
    let error = Authority::new().sign("system:masters", "cluster1").unwrap_err();
    assert!(matches!(error, mutual_tls::Error::Subject), "{error}");
}

#[tokio::test]
async fn a_shutdown_ends_streams_that_never_end_by_themselves() {
    let authority = Authority::new();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://{}/", listener.local_addr().unwrap());
    let shutdown = CancellationToken::new();
    let endless = Router::new().route("/", get(std::future::pending::<String>));
    let identity = authority.of(Role::Replica, "controller-1");
    let stopped = shutdown.clone();
    let serving = tokio::spawn(async move { serve(listener, &identity, endless, stopped).await });
    let member = client(&authority.of(Role::Member, "cluster1"), Role::Replica).unwrap();
    let waiting = tokio::spawn(async move { ask(&member, &url).await });
    tokio::task::yield_now().await;
    shutdown.cancel();
    serving.await.unwrap().unwrap();
    assert!(waiting.await.unwrap().is_err());
}

/// The two authorities of a fleet, each for one role.
struct Authorities {
    replicas: mutual_tls::Authority,
    members: mutual_tls::Authority,
}

const HOUR: Duration = Duration::from_hours(1);

impl Authorities {
    fn new() -> Self {
        let authority = |role| mutual_tls::Authority::new(role, SystemTime::now(), HOUR).unwrap();
        Self { replicas: authority(Role::Replica), members: authority(Role::Member) }
    }

    fn of(&self, role: Role) -> &mutual_tls::Authority {
        match role {
            Role::Replica => &self.replicas,
            Role::Member | Role::Host => &self.members,
        }
    }

    /// A certificate that `signer` signs, which need not be the authority of the role.
    fn sign(&self, signer: Role, peer: &Peer, life: Duration) -> Credentials {
        let key = new_key().unwrap();
        let asked = Request::parse(&request(&key, &peer.name).unwrap()).unwrap();
        let certificate = self.of(signer).sign(&asked, peer, SystemTime::now(), life).unwrap();
        let trusted = TrustedAuthorities {
            replicas: self.replicas.certificate().as_bytes(),
            members: self.members.certificate().as_bytes(),
        };
        Credentials::with_trusted(trusted, certificate.as_bytes(), key.as_bytes()).unwrap()
    }

    fn identity(&self, role: Role, name: &str) -> Arc<Identity> {
        Identity::new(self.sign(role, &Peer::new(role, name), HOUR))
    }
}

#[tokio::test]
async fn the_members_authority_can_make_no_replica() {
    let both = Authorities::new();
    let forged = Identity::new(both.sign(Role::Member, &Peer::new(Role::Replica, "controller-1"), HOUR));
    let url = start(forged.clone()).await;
    let member = client(&both.identity(Role::Member, "cluster1"), Role::Replica).unwrap();
    assert!(ask(&member, &url).await.is_err(), "as a server");
    let url = start(both.identity(Role::Replica, "controller-2")).await;
    assert!(ask(&client(&forged, Role::Replica).unwrap(), &url).await.is_err(), "as a client");
    assert_eq!(ask(&member, &url).await.unwrap(), "Member cluster1");
}

#[tokio::test]
async fn a_renewed_certificate_and_a_new_authority_need_no_new_client_or_server() {
    let (old, new) = (Authorities::new(), Authorities::new());
    let server = old.identity(Role::Replica, "controller-1");
    let url = start(Arc::clone(&server)).await;
    let agent = old.identity(Role::Member, "cluster1");
    // Without waiting connections, each request shakes hands anew.
    let fresh = |identity: &Arc<Identity>| client(identity, Role::Replica).unwrap();
    let kept = fresh(&agent);
    assert!(ask(&kept, &url).await.is_ok());
    server.replace(new.sign(Role::Replica, &Peer::new(Role::Replica, "controller-1"), HOUR));
    assert!(ask(&fresh(&agent), &url).await.is_err(), "each knows only authorities that the other has left");
    agent.replace(new.sign(Role::Member, &Peer { enrolled_at: 7, ..Peer::new(Role::Member, "cluster1") }, HOUR));
    assert!(ask(&fresh(&agent), &url).await.is_ok());
    assert!(ask(&kept, &url).await.is_ok(), "what is open goes on");
}

#[tokio::test]
async fn an_expired_certificate_is_refused() {
    let both = Authorities::new();
    let url = start(both.identity(Role::Replica, "controller-1")).await;
    let expired = both.sign(Role::Member, &Peer::new(Role::Member, "cluster1"), Duration::ZERO);
    // Certificates have whole seconds, and the last one counts.
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert!(expired.is_expired(SystemTime::now()));
    assert!(ask(&client(&Identity::new(expired), Role::Replica).unwrap(), &url).await.is_err());
}

#[tokio::test]
async fn a_members_webhook_is_known_by_its_name_and_not_by_its_address() {
    let both = Authorities::new();
    let url = start(both.identity(Role::Member, "cluster1")).await;
    let controller = both.identity(Role::Replica, "controller-1");
    assert!(ask(&client_of_member(&controller, "cluster1").unwrap(), &url).await.is_ok());
    assert!(ask(&client_of_member(&controller, "cluster10").unwrap(), &url).await.is_err());
}

#[tokio::test]
async fn a_stranger_reaches_only_what_is_for_strangers_and_only_replicas() {
    let both = Authorities::new();
    let server = both.identity(Role::Replica, "controller-1");
    let known = Router::new().route("/", get(who));
    let strangers = Router::new().route("/", get(|| async { "who are you?" }));
    let url = start_with(server, Routes { known, strangers: Some(strangers), of_replicas: None }, Arc::default()).await;
    let newcomer = stranger(both.replicas.certificate().as_bytes(), None).unwrap();
    assert_eq!(ask(&newcomer, &url).await.unwrap(), "who are you?");
    let member = client(&both.identity(Role::Member, "cluster1"), Role::Replica).unwrap();
    assert_eq!(ask(&member, &url).await.unwrap(), "Member cluster1");
    let elsewhere = stranger(Authorities::new().replicas.certificate().as_bytes(), None).unwrap();
    assert!(ask(&elsewhere, &url).await.is_err(), "a hub of other authorities");
    let url = start(both.identity(Role::Replica, "controller-2")).await;
    assert!(ask(&newcomer, &url).await.is_err(), "a server that wants a certificate from everybody");
}

#[test]
fn a_request_for_another_name_is_not_signed() {
    let both = Authorities::new();
    let asked = Request::parse(&request(&new_key().unwrap(), "cluster2").unwrap()).unwrap();
    let error = both.members.sign(&asked, &Peer::new(Role::Member, "cluster1"), SystemTime::now(), HOUR).unwrap_err();
    assert_eq!(error.to_string(), "the request is for 'cluster2', but 'cluster1' asks");
}

#[test]
fn a_certificate_is_renewed_after_two_thirds_of_its_life() {
    let both = Authorities::new();
    let signed = both.sign(Role::Member, &Peer::new(Role::Member, "cluster1"), Duration::from_mins(30));
    let left = signed.renew_at().duration_since(SystemTime::now()).unwrap().as_secs();
    assert!((1_190..=1_200).contains(&left), "{left}");
}

/// A proxy that does what CONNECT asks for, once.
async fn proxy() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        let mut caller = BufReader::new(listener.accept().await.unwrap().0);
        let (mut asked, mut line) = (String::new(), String::new());
        caller.read_line(&mut asked).await.unwrap();
        while line != "\r\n" {
            line.clear();
            caller.read_line(&mut line).await.unwrap();
        }
        let target = asked.strip_prefix("CONNECT ").unwrap().split(' ').next().unwrap();
        let mut server = TcpStream::connect(target).await.unwrap();
        caller.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
        let _ = tokio::io::copy_bidirectional(&mut caller, &mut server).await;
    });
    url
}

#[tokio::test]
async fn a_member_behind_a_proxy_is_known_to_the_hub_all_the_same() {
    let both = Authorities::new();
    let url = start(both.identity(Role::Replica, "controller-1")).await;
    let member = client_through(&both.identity(Role::Member, "cluster1"), Some(&proxy().await)).unwrap();
    assert_eq!(ask(&member, &url).await.unwrap(), "Member cluster1");
}

#[tokio::test]
async fn one_members_connections_push_out_no_other_ones_and_replicas_have_their_own_runtime() {
    let both = Authorities::new();
    let own = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let server = both.identity(Role::Replica, "controller-1");
    let known = Router::new().route("/", get(|| async { format!("{:?}", tokio::runtime::Handle::current().id()) }));
    let routes = Routes { known, strangers: None, of_replicas: Some(own.handle().clone()) };
    let refusals = Arc::<Refusals>::default();
    let url = start_with(server, routes, Arc::clone(&refusals)).await;

    let quiet = client(&both.identity(Role::Member, "cluster1"), Role::Replica).unwrap();
    let here = format!("{:?}", tokio::runtime::Handle::current().id());
    assert_eq!(ask(&quiet, &url).await.unwrap(), here);
    let replica = client(&both.identity(Role::Replica, "controller-2"), Role::Replica).unwrap();
    assert_eq!(ask(&replica, &url).await.unwrap(), format!("{:?}", own.handle().id()));
    let mut loud = Vec::new();
    for _ in 0..20 {
        // Each has a connection, and keeps it.
        loud.push(client(&both.identity(Role::Member, "cluster2"), Role::Replica).unwrap());
        assert!(ask(&loud[loud.len() - 1], &url).await.is_ok(), "whoever comes gets in");
    }
    assert!(ask(&quiet, &url).await.is_ok());
    assert_eq!(refusals.of(Reason::NoRoom), 14, "all but six of one member");
    own.shutdown_background();
}

#[tokio::test]
async fn a_new_certificate_is_shown_soon_after_the_old_one_was_refused() {
    let both = Authorities::new();
    let enrolled_later = |Extension(peer): Extension<Peer>| async move {
        if peer.enrolled_at == 7 { "welcome".into_response() } else { (Extension(LastAnswer), "no").into_response() }
    };
    let router = Router::new().route("/", get(enrolled_later));
    let server = both.identity(Role::Replica, "controller-1");
    let url = start_with(server, Routes { known: router, strangers: None, of_replicas: None }, Arc::default()).await;

    let agent = both.identity(Role::Member, "cluster1");
    let member = client(&agent, Role::Replica).unwrap();
    assert_eq!(ask(&member, &url).await.unwrap(), "no");
    let peer = Peer { enrolled_at: 7, ..Peer::new(Role::Member, "cluster1") };
    agent.replace(both.sign(Role::Member, &peer, HOUR));
    let shown = async {
        // A request that comes while the connection ends is lost.
        while ask(&member, &url).await.unwrap_or_default() != "welcome" {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(Duration::from_mins(1), shown).await.unwrap();
}
