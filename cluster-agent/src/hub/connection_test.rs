//! Tests of how many connections the agent opens, over real sockets.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, SystemTime};

use axum::Router;
use futures::future::{join_all, try_join_all};
use mtls::{CertificateAuthority, Credentials, Csr, Identity, Peer, Role};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;

use super::{HubClient, heartbeat};

async fn listen() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    (listener, address)
}

fn hub_client(identity: &Arc<Identity>, replicas: &[SocketAddr]) -> Arc<HubClient> {
    let urls = replicas.iter().map(|address| format!("https://localhost:{}", address.port()).parse().unwrap());
    Arc::new(HubClient::new(mtls::client_with_proxy(identity, None).unwrap(), urls.collect()))
}

fn issue(ca: &CertificateAuthority, role: Role) -> Arc<Identity> {
    let key = mtls::generate_key().unwrap();
    let csr = Csr::parse(&mtls::create_csr(&key, "east").unwrap()).unwrap();
    let certificate = ca.sign(&csr, &Peer::new(role, "east"), SystemTime::now(), Duration::from_hours(1)).unwrap();
    Identity::new(Credentials::from_pem(ca.certificate().as_bytes(), certificate.as_bytes(), key.as_bytes()).unwrap())
}

/// Starts a replica that accepts every request. Returns its address and the number of its connections so far.
async fn start_replica(identity: Arc<Identity>) -> (SocketAddr, Arc<AtomicUsize>) {
    let (server, server_address) = listen().await;
    let routes = Router::new().fallback(|| async {});
    tokio::spawn(async move { mtls::serve(server, &identity, routes, CancellationToken::new()).await });
    let (proxy, address) = listen().await;
    let connections = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&connections);
    tokio::spawn(async move {
        while let Ok((mut client, _)) = proxy.accept().await {
            counter.fetch_add(1, Ordering::Relaxed);
            let mut server = TcpStream::connect(server_address).await.unwrap();
            tokio::spawn(async move { tokio::io::copy_bidirectional(&mut client, &mut server).await });
        }
    });
    (address, connections)
}

#[tokio::test]
async fn hub_that_never_answers_gets_one_connection_attempt_at_a_time() {
    let (listener, address) = listen().await;
    let hub = hub_client(&Identity::empty(), &[address, address]);
    let agent = async {
        let link = hub.link.guard();
        let paths = ["/v1/bind", "/v1/problems", "/v1/register", "/v1/renew", "/v1/reports", "/v1/samples"];
        tokio::join!(
            hub.open_stream(1, "east", &link),
            heartbeat::send_heartbeats("east".to_owned(), Arc::clone(&hub)),
            join_all(paths.map(|path| hub.post(path, &()))),
        )
    };
    let count_attempts = async {
        let (mut first, _) = listener.accept().await.unwrap();
        let mut discarded = tokio::io::sink();
        let mut others = Vec::new();
        loop {
            tokio::select! {
                biased;
                _ = tokio::io::copy(&mut first, &mut discarded) => return 1 + others.len(),
                other = listener.accept() => others.push(other),
            }
        }
    };
    tokio::select! {
        _ = agent => unreachable!("heartbeats never end"),
        attempts = count_attempts => assert_eq!(attempts, 1),
    }
}

#[tokio::test]
async fn requests_fail_over_from_a_silent_replica_and_share_one_connection() {
    let ca = CertificateAuthority::new(Role::Replica, SystemTime::now(), Duration::from_hours(24)).unwrap();
    let (_silent, silent_address) = listen().await;
    let (address, connections) = start_replica(issue(&ca, Role::Replica)).await;
    let hub = hub_client(&issue(&ca, Role::Member), &[silent_address, address]);
    try_join_all((0..20).map(|_| hub.post("/v1/reports", &()))).await.unwrap();
    hub.open_stream(1, "east", &hub.link.guard()).await.unwrap();
    assert_eq!(connections.load(Ordering::Relaxed), 1);
    assert!(hub.dialer.check_reachable().is_ok());
}
