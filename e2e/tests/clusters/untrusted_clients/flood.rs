//! Floods the leader with thousands of idle connections, slow bodies and registrations, from unauthenticated peers and
//! members. Other clients must be unaffected.
//!
//! `FLOOD_SECONDS` sets the duration and is meant for an otherwise idle machine.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use crds::{AgentInfo, Phase, RegisterRequest};
use e2e::pki::MEMBER_ORGANIZATION;
use e2e::playground::Playground;
use e2e::process::resident_kibibytes;
use futures::stream;
use reqwest::{Body, Client, StatusCode};
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::runtime::{self, Runtime};

use super::{MEMBER, NOISY, OTHER};
use crate::common::{TIMEOUT, V1, V2, apply, eventually, rollout, wait_for_phase};

const IDLE_CONNECTIONS: usize = 2_000;
const SLOW_BODIES: usize = 1_000;
/// More than the 32 large bodies that the dashboard reads at a time.
const STALLED_LOGINS: usize = 48;
/// All requests of one user that the dashboard reads at a time, apart from actions.
const STALLED_PLANS: usize = 4;
/// Concurrent registrations. Within the per-member connection limit, so they do not evict each other.
const CONCURRENT_REGISTRATIONS: usize = 5;
/// Memory budget. The pod's limit is 1 GiB.
const MAX_MEMORY_MIB: u64 = 512;

/// Stalls more request bodies than the dashboard has permits. A login and an action must complete while all of the
/// stalled requests are still open.
pub async fn check_stalled_bodies_delay_no_request(url: &str, token: &str) {
    let address = url.trim_start_matches("http://");
    let mut stalled = Vec::new();
    let bearer = format!("Authorization: Bearer {token}\r\n");
    for (path, authorization, count) in [("login", "", STALLED_LOGINS), ("plan", bearer.as_str(), STALLED_PLANS)] {
        let head = format!(
            "POST /api/v1/{path} HTTP/1.1\r\nHost: {address}\r\n{authorization}Content-Length: 100\r\nExpect: 100-continue\r\n\r\n"
        );
        let stall = async |_| {
            let mut stream = TcpStream::connect(address).await.unwrap();
            stream.write_all(head.as_bytes()).await.unwrap();
            // The server sends this line when it starts to read the body.
            stream.read_exact(&mut [0; "HTTP/1.1 100 Continue\r\n\r\n".len()]).await.unwrap();
            stream
        };
        stalled.extend(futures::future::join_all((0..count).map(stall)).await);
    }
    let post = |path: &str| Client::new().post(format!("{url}/api/v1/{path}")).header("x-rollout-page", "1");
    let login = post("login").json(&json!({"token": token})).send().await.unwrap();
    assert_eq!(login.status(), StatusCode::NO_CONTENT);
    let abort = json!({"rollout": "checkout", "button": "Abort", "run": 1, "step": 1});
    let abort = post("actions").bearer_auth(token).json(&abort).send().await.unwrap();
    assert_eq!(abort.status(), StatusCode::UNPROCESSABLE_ENTITY, "the hub rejects the action of a viewer");
    for stream in stalled {
        assert_eq!(stream.try_read(&mut [0]).map_err(|error| error.kind()), Err(std::io::ErrorKind::WouldBlock));
    }
}

pub async fn check_other_clients_unaffected(playground: &Playground) {
    mtls::raise_open_files();
    let configured = std::env::var("FLOOD_SECONDS").ok();
    let seconds = configured.as_ref().map_or(10, |seconds| seconds.parse().unwrap());
    // When other tests share the machine, a replica can be starved for longer than the election timeout.
    let tolerates_elections = configured.is_none();
    // Flood the leader, because it makes all decisions: overloading it would stall every rollout.
    let leader = playground.leader().await.unwrap();
    let id = leader.id.clone().unwrap();
    let memory = || resident_kibibytes(playground.pid(&id).unwrap().unwrap()).unwrap() / 1_024;
    let before = memory();
    let (flood, registration_counts) = start_flood(playground, &id).await;

    let (started, mut peak_mib, mut slowest_probe, mut runs) = (Instant::now(), before, Duration::ZERO, 0);
    let awaits_rejection = || registration_counts[1].load(Relaxed) == 0 && started.elapsed() < TIMEOUT;
    while started.elapsed() < Duration::from_secs(seconds) || runs < 2 || awaits_rejection() {
        for (replica, _) in playground.controllers() {
            let probed_at = Instant::now();
            eventually(&format!("{replica} to pass its readiness probe"), || async {
                let ready = playground.get_operations(&replica, "/readyz").await?;
                let (status, text) = (ready.status(), ready.text().await?);
                if tolerates_elections && text == "the store has no leader" {
                    return Ok(Err(text));
                }
                assert_eq!(status, StatusCode::OK, "{replica}: {text}");
                Ok(Ok(()))
            })
            .await;
            slowest_probe = slowest_probe.max(probed_at.elapsed());
        }
        // Runs alternate between two images, and each goes through the leader.
        let image = if runs % 2 == 0 { V1 } else { V2 };
        let strategy = "{canary: {steps: [{setWeight: 100}], soak: 0}}";
        apply(playground, &rollout("checkout", &format!("targetClusters: [{MEMBER}]"), image, strategy)).await;
        wait_for_phase(playground, "checkout", Phase::Succeeded).await;
        assert!(is_reachable(playground).await, "{MEMBER} became unreachable");
        (peak_mib, runs) = (peak_mib.max(memory()), runs + 1);
    }
    if !tolerates_elections {
        assert_eq!(playground.leader().await.unwrap(), leader, "the leader changed");
    }
    let metrics = playground.metrics(&id).await.unwrap();
    drop(flood);
    eventually("the simulated member to connect again", || async {
        let ca = playground.ca();
        let client = ca.client(&ca.issue(MEMBER_ORGANIZATION, OTHER)?)?;
        let response = client.post(format!("{}/v1/assignments", playground.agents_url(&id)?)).send().await?;
        Ok(if response.status().is_success() { Ok(()) } else { Err(response.status().to_string()) })
    })
    .await;
    let [accepted, rejected] = [0, 1].map(|kind| registration_counts[kind].load(Relaxed));
    eprintln!(
        "{IDLE_CONNECTIONS} idle connections, {SLOW_BODIES} slow bodies and {} registrations ({rejected} rejected) in {}s: {runs} rollouts succeeded, \
         slowest readiness probe {}ms; leader resident memory {before} MiB before, {peak_mib} peak, {} after",
        accepted + rejected,
        started.elapsed().as_secs(),
        slowest_probe.as_millis(),
        memory()
    );
    for line in metrics.lines().filter(|line| line.contains("rejected") && !line.starts_with('#')) {
        eprintln!("{line}");
    }
    assert!(rejected > 0, "no registration was rejected");
    assert!(peak_mib < MAX_MEMORY_MIB, "{peak_mib} MiB");
}

type RegistrationCounts = Arc<[std::sync::atomic::AtomicU64; 2]>;

/// The flood's own runtime. On the test's runtime, the test's requests would queue behind thousands of flood tasks.
struct Flood(Option<Runtime>);

impl Drop for Flood {
    fn drop(&mut self) {
        self.0.take().unwrap().shutdown_background();
    }
}

async fn start_flood(playground: &Playground, controller: &str) -> (Flood, RegistrationCounts) {
    let controller_url = playground.agents_url(controller).unwrap().to_owned();
    let agent_address = controller_url.trim_start_matches("https://").to_owned();
    let url = playground.controllers().into_iter().find(|(id, _)| id == controller).unwrap().1;
    let dashboard_address = url.trim_start_matches("http://").to_owned();
    let ca = playground.ca();
    let client = |member| ca.client(&ca.issue(MEMBER_ORGANIZATION, member).unwrap()).unwrap();

    let flood = runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let counts = RegistrationCounts::default();
    for _ in 0..CONCURRENT_REGISTRATIONS {
        flood.spawn(register_forever(client(NOISY), format!("{controller_url}/v1/register"), Arc::clone(&counts)));
    }
    // Start these before the idle connections, which evict slow handshakes. On a busy machine they would never connect
    // otherwise.
    eventually("the first rejected registration", || async {
        Ok(if counts[1].swap(0, Relaxed) > 0 { Ok(()) } else { Err(format!("{counts:?}")) })
    })
    .await;
    for number in 0..IDLE_CONNECTIONS {
        let address = if number % 2 == 0 { agent_address.clone() } else { dashboard_address.clone() };
        flood.spawn(hold_idle_connection(address));
    }
    for _ in 0..SLOW_BODIES / 2 {
        flood.spawn(send_slow_body(dashboard_address.clone()));
    }
    // Each client multiplexes its requests over one connection, and the server limits the concurrent requests per
    // connection. Spread the requests over several clients.
    for _ in 0..SLOW_BODIES / 2 / 25 {
        let client = client(OTHER);
        for _ in 0..25 {
            flood.spawn(send_slow_body_as_member(client.clone(), format!("{controller_url}/v1/reports")));
        }
    }
    (Flood(Some(flood)), counts)
}

/// Holds an idle connection open, reconnecting whenever it is closed.
async fn hold_idle_connection(address: String) {
    loop {
        if let Ok(mut stream) = TcpStream::connect(&address).await {
            let _ = stream.read(&mut [0]).await;
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

/// Sends a request body at one byte per second.
async fn send_slow_body(address: String) {
    let head = format!(
        "POST /api/v1/plan HTTP/1.1\r\nHost: {address}\r\nContent-Type: application/json\r\nContent-Length: 100000\r\n\r\n"
    );
    loop {
        if let Ok(mut stream) = TcpStream::connect(&address).await {
            let _ = stream.write_all(head.as_bytes()).await;
            while stream.write_all(b" ").await.is_ok() {
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

async fn send_slow_body_as_member(client: Client, url: String) {
    loop {
        let bytes = stream::unfold((), |()| async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            Some((Ok::<_, std::io::Error>(" "), ()))
        });
        let request = client.post(&url).header("content-type", "application/json").body(Body::wrap_stream(bytes));
        let _ = request.send().await;
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

/// Registers repeatedly, with a different node count each time. Counts HTTP 429 responses in `counts[1]` and all other
/// responses in `counts[0]`.
async fn register_forever(client: Client, url: String, counts: RegistrationCounts) {
    for nodes in 0.. {
        let body = RegisterRequest {
            member: NOISY.to_owned(),
            info: AgentInfo { nodes, api_level: crds::AGENT_API_LEVEL, ..AgentInfo::default() },
        };
        match client.post(&url).json(&body).send().await {
            Ok(response) => {
                let rejected = usize::from(response.status() == StatusCode::TOO_MANY_REQUESTS);
                counts[rejected].fetch_add(1, Relaxed);
            }
            // The connection was evicted.
            Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    }
}

async fn is_reachable(playground: &Playground) -> bool {
    let path = r#"jsonpath={.status.conditions[?(@.type=="Reachable")].status}"#;
    playground.kubectl().ok(&["get", "membercluster", MEMBER, "-o", path]).await.unwrap() == "True"
}
