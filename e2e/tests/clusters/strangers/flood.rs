//! Thousands of idle connections, slow bodies and registrations at once, from strangers and from one member. Meanwhile the
//! others must not notice. `FLOOD_SECONDS` says for how long; it is for a machine that does nothing else.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use crds::{AgentInfo, Phase, Register};
use e2e::pki::MEMBER_ORGANIZATION;
use e2e::playground::Playground;
use e2e::process::resident_kibibytes;
use futures::stream;
use reqwest::{Body, Client, StatusCode};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::runtime::{self, Runtime};

use super::{EAGER, MEMBER, OTHER};
use crate::common::{PATIENCE, V1, V2, apply, eventually, rollout, until_phase};

const IDLE: usize = 2_000;
const SLOW: usize = 1_000;
/// No more than the connections that a member may have, or they would push each other out.
const REGISTERING: usize = 5;
/// Of a pod's memory, whose limit is a gibibyte.
const MAX_MEMORY_MIB: u64 = 512;

pub async fn harms_nobody_else(playground: &Playground) {
    mutual_tls::raise_open_files();
    let asked = std::env::var("FLOOD_SECONDS").ok();
    let seconds = asked.as_ref().map_or(10, |seconds| seconds.parse().unwrap());
    // Beside other tests the machine may keep a replica from running for longer than an election takes.
    let bears_elections = asked.is_none();
    // The one that is flooded leads, so that the most depends on it.
    let leader = playground.leader().await.unwrap();
    let id = leader.id.clone().unwrap();
    let memory = || resident_kibibytes(playground.pid(&id).unwrap().unwrap()).unwrap() / 1_024;
    let before = memory();
    let (flood, registered) = start(playground, &id).await;

    let (started, mut most, mut longest, mut runs) = (Instant::now(), before, Duration::ZERO, 0);
    let awaits_refusal = || registered[1].load(Relaxed) == 0 && started.elapsed() < PATIENCE;
    while started.elapsed() < Duration::from_secs(seconds) || runs < 2 || awaits_refusal() {
        for (replica, _) in playground.controllers() {
            let probed_at = Instant::now();
            eventually(&format!("{replica} to answer its probe"), || async {
                let ready = playground.ask_operations(&replica, "/readyz").await?;
                let (status, text) = (ready.status(), ready.text().await?);
                if bears_elections && text == "the store has no leader" {
                    return Ok(Err(text));
                }
                assert_eq!(status, StatusCode::OK, "{replica}: {text}");
                Ok(Ok(()))
            })
            .await;
            longest = longest.max(probed_at.elapsed());
        }
        // Each run changes the member there and back, through the leader.
        let image = if runs % 2 == 0 { V1 } else { V2 };
        let strategy = "{canary: {steps: [{setWeight: 100}], soakSeconds: 0}}";
        apply(playground, &rollout("checkout", &format!("targetClusters: [{MEMBER}]"), image, strategy)).await;
        until_phase(playground, "checkout", Phase::Succeeded).await;
        assert!(is_reachable(playground).await, "{MEMBER} was lost");
        (most, runs) = (most.max(memory()), runs + 1);
    }
    if !bears_elections {
        assert_eq!(playground.leader().await.unwrap(), leader, "the replicas have lost each other");
    }
    let metrics = playground.metrics(&id).await.unwrap();
    drop(flood);
    eventually("a connection of the member that was played", || async {
        let authority = playground.authority();
        let client = authority.client(&authority.issue(MEMBER_ORGANIZATION, OTHER)?)?;
        let answer = client.get(format!("{}/v1/assignments", playground.agents_url(&id)?)).send().await?;
        Ok(if answer.status().is_success() { Ok(()) } else { Err(answer.status().to_string()) })
    })
    .await;
    let [taken, refused] = [0, 1].map(|kind| registered[kind].load(Relaxed));
    eprintln!(
        "{IDLE} idle connections, {SLOW} slow bodies and {} registrations ({refused} refused) in {} s: {runs} rollouts succeeded, \
         the slowest probe of a replica took {} ms; resident memory of the leader {before} MiB before, {most} during, {} after",
        taken + refused,
        started.elapsed().as_secs(),
        longest.as_millis(),
        memory()
    );
    for line in metrics.lines().filter(|line| line.contains("refused") && !line.starts_with('#')) {
        eprintln!("{line}");
    }
    assert!(refused > 0, "no registration was refused");
    assert!(most < MAX_MEMORY_MIB, "{most} MiB");
}

type Counts = Arc<[std::sync::atomic::AtomicU64; 2]>;

/// The attackers, on a thread of their own: on the test's, its questions would wait behind thousands of them.
struct Flood(Option<Runtime>);

impl Drop for Flood {
    fn drop(&mut self) {
        self.0.take().unwrap().shutdown_background();
    }
}

async fn start(playground: &Playground, controller: &str) -> (Flood, Counts) {
    let hub = playground.agents_url(controller).unwrap().to_owned();
    let of_agents = hub.trim_start_matches("https://").to_owned();
    let url = playground.controllers().into_iter().find(|(id, _)| id == controller).unwrap().1;
    let of_people = url.trim_start_matches("http://").to_owned();
    let authority = playground.authority();
    let client = |member| authority.client(&authority.issue(MEMBER_ORGANIZATION, member).unwrap()).unwrap();

    let flood = runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let counts = Counts::default();
    for _ in 0..REGISTERING {
        flood.spawn(register(client(EAGER), format!("{hub}/v1/register"), Arc::clone(&counts)));
    }
    // Before the crowd, which pushes out handshakes that are slow: on a busy machine these would never get in.
    eventually("the first refused registration", || async {
        Ok(if counts[1].swap(0, Relaxed) > 0 { Ok(()) } else { Err(format!("{counts:?}")) })
    })
    .await;
    for number in 0..IDLE {
        let address = if number % 2 == 0 { of_agents.clone() } else { of_people.clone() };
        flood.spawn(sit(address));
    }
    for _ in 0..SLOW / 2 {
        flood.spawn(trickle(of_people.clone()));
    }
    // A client has one connection, with at most so many requests at once as the server allows.
    for _ in 0..SLOW / 2 / 25 {
        let client = client(OTHER);
        for _ in 0..25 {
            flood.spawn(trickle_as_member(client.clone(), format!("{hub}/v1/reports")));
        }
    }
    (Flood(Some(flood)), counts)
}

/// Holds a connection open and says nothing, again and again.
async fn sit(address: String) {
    loop {
        if let Ok(mut stream) = TcpStream::connect(&address).await {
            let _ = stream.read(&mut [0]).await;
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

/// Sends a body a byte a second.
async fn trickle(address: String) {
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

async fn trickle_as_member(client: Client, url: String) {
    loop {
        let bytes = stream::unfold((), |()| async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            Some((Ok::<_, std::io::Error>(" "), ()))
        });
        let asked = client.post(&url).header("content-type", "application/json").body(Body::wrap_stream(bytes));
        let _ = asked.send().await;
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

/// Introduces itself with other figures each time.
async fn register(client: Client, url: String, counts: Counts) {
    for nodes in 0.. {
        let body = Register { member: EAGER.to_owned(), info: AgentInfo { nodes, ..AgentInfo::default() } };
        match client.post(&url).json(&body).send().await {
            Ok(answer) => {
                let refused = usize::from(answer.status() == StatusCode::TOO_MANY_REQUESTS);
                counts[refused].fetch_add(1, Relaxed);
            }
            // The connection had to make room.
            Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    }
}

async fn is_reachable(playground: &Playground) -> bool {
    let path = r#"jsonpath={.status.conditions[?(@.type=="Reachable")].status}"#;
    playground.kubectl().ok(&["get", "mc", MEMBER, "-o", path]).await.unwrap() == "True"
}
