//! The agent protocol of a fake. Requests, intervals and retries match those of `cluster-agent/src/hub`, and both connect
//! through a [`Dialer`].

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::Result;
use crds::{
    AGENT_API_LEVEL, AgentInfo, AssignmentEvent, BINDING_HEADER, BindRequest, Binding, BundleRequest, Heartbeat,
    Heartbeats, Manifest, ManifestBundle, MemberQuery, MemberQueryResponse, ProviderQuery, QueryResult,
    RegisterRequest, Reports, RolloutAssignmentSpec, Verdict, short_sha256,
};
use mtls::Dialer;
use parking_lot::Mutex;
use reqwest::{Body, Client, RequestBuilder, Response};
use serde::Serialize;
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::{MissedTickBehavior, sleep, timeout, timeout_at};

use super::behavior::{Behavior, Behaviors};
use super::cluster::FakeCluster;
use crate::pki::{CertificateAuthority, MEMBER_ORGANIZATION};

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);
const ACK_TIMEOUT: Duration = Duration::from_secs(2);
const BIND_INTERVAL: Duration = Duration::from_millis(10_250);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const STREAM_IDLE_TIMEOUT: Duration = Duration::from_secs(30);
const PING_INTERVAL: Duration = Duration::from_millis(5_500);
const PING_TIMEOUT: Duration = Duration::from_secs(5);
const MIN_BACKOFF: Duration = Duration::from_millis(200);
const MAX_BACKOFF: Duration = Duration::from_secs(5);
const MAX_BATCH: usize = 256;

pub(super) struct FakeAgent {
    member: String,
    cluster: Mutex<FakeCluster>,
    behaviors: watch::Receiver<Behaviors>,
    dialer: Dialer,
    /// Base URLs of the replicas' agent listeners.
    urls: Arc<[String]>,
    /// Index of the replica that is tried first, modulo their number.
    replica: AtomicUsize,
    binding: Mutex<String>,
    /// The latest bundle of each rollout, reduced to its first object.
    bundles: Mutex<BTreeMap<String, (BundleRequest, Option<Manifest>)>>,
    /// Feeds the request body of the open stream.
    heartbeats: Mutex<Option<mpsc::WeakSender<()>>>,
    acknowledged: Notify,
    /// Whether the hub has confirmed the binding since the last check.
    is_confirmed: AtomicBool,
    connected: Notify,
    changed: Notify,
}

impl FakeAgent {
    pub fn new(
        cluster: FakeCluster,
        ca: &CertificateAuthority,
        urls: Arc<[String]>,
        replica: usize,
        behaviors: watch::Receiver<Behaviors>,
    ) -> Result<Self> {
        let builder = Dialer::configure(Client::builder())
            .pool_idle_timeout(None)
            .http2_keep_alive_interval(PING_INTERVAL)
            .http2_keep_alive_timeout(PING_TIMEOUT);
        let client = ca.client_from(builder, &ca.issue(MEMBER_ORGANIZATION, &cluster.member)?)?;
        Ok(Self {
            dialer: Dialer::new(client, urls.len()),
            member: cluster.member.clone(),
            cluster: Mutex::new(cluster),
            behaviors,
            urls,
            replica: AtomicUsize::new(replica),
            binding: Mutex::default(),
            bundles: Mutex::default(),
            heartbeats: Mutex::default(),
            acknowledged: Notify::new(),
            is_confirmed: AtomicBool::new(false),
            connected: Notify::new(),
            changed: Notify::new(),
        })
    }

    /// Talks to the hub whenever the fake is not set to be disconnected.
    pub async fn run(self) {
        let mut behaviors = self.behaviors.clone();
        let is_disconnected = |all: &Behaviors| Behavior::of(all, &self.member).disconnected;
        while behaviors.wait_for(|all| !is_disconnected(all)).await.is_ok() {
            tokio::select! {
                () = Box::pin(self.connect()) => {}
                result = behaviors.wait_for(is_disconnected) => if result.is_err() { return },
            }
        }
    }

    async fn connect(&self) {
        let mut backoff = Backoff::default();
        while self.bind().await.is_err() {
            backoff.wait().await;
        }
        tokio::join!(
            self.keep_bound(),
            self.keep_stream(),
            self.register(),
            self.send_heartbeats(),
            self.send_reports()
        );
    }

    async fn bind(&self) -> Result<()> {
        let request = BindRequest { member: self.member.clone(), cluster_id: short_sha256(&self.member), owner: None };
        let binding: Binding = self.post("/v1/bind", &request).await?.json().await?;
        *self.binding.lock() = binding.to_string();
        Ok(())
    }

    async fn keep_bound(&self) {
        loop {
            sleep(BIND_INTERVAL).await;
            if !self.is_confirmed.swap(false, Ordering::Relaxed) {
                // Without an answer, an agent keeps its binding.
                let _ = self.bind().await;
            }
        }
    }

    async fn keep_stream(&self) {
        let mut backoff = Backoff::default();
        let mut replica = self.replica.load(Ordering::Relaxed);
        loop {
            replica = self.dialer.next_replica(replica).await;
            let result = self.read_stream(replica, &mut backoff).await;
            tracing::debug!(fake = self.member, ?result, "assignment stream ended");
            replica += 1;
            backoff.wait().await;
        }
    }

    async fn read_stream(&self, replica: usize, backoff: &mut Backoff) -> Result<()> {
        // Dropping the sender ends the request body.
        let sender = Mutex::new(None);
        let build = |client: &Client, _| {
            let (heartbeats, mut receiver) = mpsc::channel(1);
            *self.heartbeats.lock() = Some(heartbeats.downgrade());
            *sender.lock() = Some(heartbeats);
            let body = futures::stream::poll_fn(move |context| {
                receiver.poll_recv(context).map(|heartbeat| heartbeat.map(|()| Ok::<_, Infallible>("\n")))
            });
            let request = self.request(client, replica, "/v1/assignments");
            request.body(Body::wrap_stream(body)).query(&[("member", &self.member)])
        };
        let mut stream = Box::pin(self.dialer.send(replica, REQUEST_TIMEOUT, build)).await?.error_for_status()?;
        self.replica.store(replica, Ordering::Relaxed);
        let ledger = Arc::clone(&self.cluster.lock().ledger);
        let (mut buffer, mut connection) = (Vec::new(), None);
        while let Some(chunk) = timeout(STREAM_IDLE_TIMEOUT, stream.chunk()).await?? {
            buffer.extend_from_slice(&chunk);
            let Some(end) = buffer.iter().rposition(|byte| *byte == b'\n') else { continue };
            for line in str::from_utf8(&buffer[..end])?.lines().filter(|line| !line.is_empty()) {
                match serde_json::from_str(line)? {
                    AssignmentEvent::Assign(assignment) => {
                        let first = self.fetch_first_object(&assignment.spec).await?;
                        let behavior = Behavior::of(&self.behaviors.borrow(), &self.member);
                        self.cluster.lock().accept(assignment.spec, first.as_ref(), behavior);
                        self.changed.notify_one();
                    }
                    AssignmentEvent::Synced if connection.is_none() => {
                        connection = Some(ledger.record_connection());
                        *backoff = Backoff::default();
                        self.cluster.lock().resend_reports();
                        self.connected.notify_one();
                        self.changed.notify_one();
                    }
                    AssignmentEvent::Upload => {
                        let uploads = self.cluster.lock().uploads();
                        for upload in uploads {
                            self.post("/v1/uploads", &upload).await?;
                        }
                    }
                    AssignmentEvent::Ack => self.acknowledged.notify_waiters(),
                    AssignmentEvent::Confirmed => self.is_confirmed.store(true, Ordering::Relaxed),
                    AssignmentEvent::Query(query) => self.answer_query(query).await?,
                    AssignmentEvent::Synced => {}
                }
            }
            buffer.drain(..=end);
        }
        Ok(())
    }

    /// Answers a query for the images of a workload, or that of a plan. A fake has no metrics and runs no checks.
    async fn answer_query(&self, MemberQuery { id, queries, .. }: MemberQuery) -> Result<()> {
        if Behavior::of(&self.behaviors.borrow(), &self.member).silent {
            return Ok(());
        }
        let answer = match queries.as_slice() {
            [ProviderQuery::Images(workload)] => serde_json::to_string(&self.cluster.lock().images_of(&workload.name))?,
            [ProviderQuery::Payload(query)] => serde_json::to_string(&self.cluster.lock().check_payload(query))?,
            _ => return Ok(()),
        };
        let results = vec![QueryResult::Finished(Verdict::Pass, answer)];
        // The leader treats a lost answer as a timeout.
        let _ = self.post("/v1/samples", &MemberQueryResponse { member: self.member.clone(), id, results }).await;
        Ok(())
    }

    /// Returns the first object of an assignment's bundle, which gives the version. Each bundle is fetched once.
    async fn fetch_first_object(&self, spec: &RolloutAssignmentSpec) -> Result<Option<Manifest>> {
        let Some(request) = BundleRequest::of(spec) else { return Ok(None) };
        if self.bundles.lock().get(&request.rollout).is_none_or(|(fetched, _)| *fetched != request) {
            let bundle = ManifestBundle::from_bytes(&self.post("/v1/bundles", &request).await?.bytes().await?)?;
            let first = bundle.manifests().next().transpose()?;
            self.bundles.lock().insert(request.rollout.clone(), (request.clone(), first));
        }
        Ok(self.bundles.lock()[&request.rollout].1.clone())
    }

    /// Registers after each new connection.
    async fn register(&self) {
        let info = AgentInfo {
            agent_version: "fake".to_owned(),
            kubernetes_version: "v1.37.0".to_owned(),
            nodes: 1,
            ready_nodes: 1,
            api_level: AGENT_API_LEVEL,
            has_prometheus: false,
            certificate: None,
            privileged_namespaces: Vec::new(),
        };
        let request = RegisterRequest { member: self.member.clone(), info };
        loop {
            self.connected.notified().await;
            let mut backoff = Backoff::default();
            while self.post("/v1/register", &request).await.is_err() {
                backoff.wait().await;
            }
        }
    }

    async fn send_heartbeats(&self) {
        let body = Heartbeats { heartbeats: vec![Heartbeat { member: self.member.clone(), age_millis: 0 }] };
        let mut ticks = tokio::time::interval(HEARTBEAT_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            let acknowledged = self.acknowledged.notified();
            let stream = self.heartbeats.lock().as_ref().and_then(mpsc::WeakSender::upgrade);
            if stream.is_some_and(|stream| stream.try_send(()).is_ok())
                && timeout(ACK_TIMEOUT, acknowledged).await.is_ok()
            {
                continue;
            }
            // Lost heartbeats make the member unreachable, as with a real agent.
            let _ = self.post("/v1/heartbeats", &body).await;
        }
    }

    /// Sends the pending reports, one batch at a time.
    async fn send_reports(&self) {
        let (mut backoff, mut limit) = (Backoff::default(), MAX_BATCH);
        loop {
            let next_update = self.cluster.lock().finish_updates();
            let batch = Reports { reports: self.cluster.lock().pending_reports(limit) };
            if batch.reports.is_empty() {
                limit = MAX_BATCH;
                match next_update {
                    Some(at) => timeout_at(at, self.changed.notified()).await.unwrap_or_default(),
                    None => self.changed.notified().await,
                }
                continue;
            }
            match self.post("/v1/reports", &batch).await {
                Err(error) if !is_rejection(&error) => backoff.wait().await,
                // One report in the batch is invalid, so send them one at a time.
                Err(_) if batch.reports.len() > 1 => limit = 1,
                result => {
                    backoff = Backoff::default();
                    let mut cluster = self.cluster.lock();
                    cluster.ledger.anomalies.lock().rejected_reports += usize::from(result.is_err());
                    cluster.acknowledge(&batch.reports);
                }
            }
        }
    }

    /// Posts to the stream's replica, then to the others, until one accepts or rejects the request.
    async fn post(&self, path: &str, body: &(impl Serialize + Sync)) -> Result<Response> {
        let first = self.dialer.next_replica(self.replica.load(Ordering::Relaxed)).await;
        let mut offset = 0;
        loop {
            match Box::pin(self.post_to(first + offset, path, body)).await {
                Err(error) if !is_rejection(&error) && offset + 1 < self.urls.len() => offset += 1,
                result => return result,
            }
        }
    }

    async fn post_to(&self, replica: usize, path: &str, body: &(impl Serialize + Sync)) -> Result<Response> {
        let build = |client: &Client, limit| self.request(client, replica, path).timeout(limit).json(body);
        Ok(self.dialer.send(replica, REQUEST_TIMEOUT, build).await?.error_for_status()?)
    }

    fn request(&self, client: &Client, replica: usize, path: &str) -> RequestBuilder {
        let url = format!("{}{path}", self.urls[replica % self.urls.len()]);
        client.post(url).header(BINDING_HEADER, self.binding.lock().as_str())
    }
}

/// Returns true if retrying the request unchanged would fail again.
fn is_rejection(error: &anyhow::Error) -> bool {
    error
        .downcast_ref()
        .and_then(reqwest::Error::status)
        .is_some_and(|status| status.is_client_error() && ![408, 412, 421, 425, 429].contains(&status.as_u16()))
}

/// Exponential backoff. Each delay is jittered between 50% and 100% of its value.
#[derive(Default)]
struct Backoff(Duration);

impl Backoff {
    async fn wait(&mut self) {
        self.0 = (self.0 * 2).clamp(MIN_BACKOFF, MAX_BACKOFF);
        let [random, ..] = RandomState::new().hash_one(0).to_le_bytes();
        sleep(self.0.mul_f64(0.5 + f64::from(random) / 510.0)).await;
    }
}
