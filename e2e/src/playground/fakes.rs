//! In-process fake agents for scale tests. They speak the agent protocol but have no cluster, and report every
//! assignment as applied and healthy immediately.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use crds::{
    AGENT_API_LEVEL, AgentInfo, AssignmentEvent, Connection, Heartbeat, Heartbeats, Intent, MemberCluster,
    MemberClusterSpec, RegisterRequest, Report, ReportOutcome, Reports, RolloutAssignment, RolloutAssignmentStatus,
    Upload, WorkloadObservation, short_sha256,
};
use futures::{StreamExt as _, TryStreamExt as _};
use kube::Api;
use kube::api::PostParams;
use reqwest::Client;
use serde::Serialize;
use tokio::task::JoinHandle;
use tokio_util::task::AbortOnDropHandle;

use super::controllers::Controller;
use super::traffic::Traffic;
use crate::control_plane::ControlPlane;
use crate::pki::{CertificateAuthority, MEMBER_ORGANIZATION};
use crate::poll::wait_for;

/// Heartbeat interval, the same as for real agents.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);
/// Delay before reopening a broken stream.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Timeout of one POST request.
const DEADLINE: Duration = Duration::from_secs(15);
/// Interval between fake agent starts, which also spreads their heartbeats.
const START_INTERVAL: Duration = Duration::from_millis(2);
/// Timeout for the hub to write the status of ten thousand members.
const REACHABLE_DEADLINE: Duration = Duration::from_mins(10);
/// Number of `MemberCluster` objects created concurrently.
const CREATE_CONCURRENCY: usize = 32;
/// Number of pods that each fake reports.
const PODS: usize = 3;
/// Name of the simulated workload and of its container.
const WORKLOAD: (&str, &str) = ("checkout", "app");

/// Dependencies shared by all fake agents.
pub(super) struct FakeContext<'a> {
    pub(super) ca: &'a CertificateAuthority,
    pub(super) hub: &'a ControlPlane,
    pub(super) controllers: &'a [Controller],
    /// The traffic simulator, if enabled.
    pub(super) traffic: Option<&'a Arc<Traffic>>,
}

/// Returns a fake member's name, such as `fake-0001`.
fn name(number: usize) -> String {
    format!("fake-{number:04}")
}

/// Creates `count` members labeled `env: fake` and runs a fake agent for each until the tasks are aborted.
pub(super) async fn start(count: usize, context: &FakeContext<'_>) -> Result<Vec<JoinHandle<()>>> {
    let names: Vec<String> = (1..=count).map(name).collect();
    // Use the API directly, because kubectl is limited to 50 requests per second.
    let members: Api<MemberCluster> = Api::all(context.hub.client().await?);
    let creations = futures::stream::iter(&names).map(|name| create_member(&members, name));
    creations.buffer_unordered(CREATE_CONCURRENCY).try_collect::<()>().await?;
    let (mut fakes, mut pace) = (Vec::new(), tokio::time::interval(START_INTERVAL));
    for (index, name) in names.into_iter().enumerate() {
        pace.tick().await;
        fakes.push(tokio::spawn(FakeAgent::new(name, index, context)?.run()));
    }
    Ok(fakes)
}

/// Waits until `count` fake members are reachable. Polls them one at a time, because repeatedly listing thousands would
/// dominate the hub's load.
pub(super) async fn wait_until_reachable(count: usize, hub: &ControlPlane) -> Result<()> {
    let members: Api<MemberCluster> = Api::all(hub.client().await?);
    for name in (1..=count).map(name) {
        wait_for(&format!("{name} to be reachable"), REACHABLE_DEADLINE, || async {
            let member = members.get(&name).await?;
            Ok(if super::is_reachable(&member) { Ok(()) } else { Err(format!("{:?}", member.status)) })
        })
        .await?;
    }
    Ok(())
}

async fn create_member(members: &Api<MemberCluster>, name: &str) -> Result<()> {
    let spec = MemberClusterSpec { connection: Connection::default(), cordoned: false };
    let mut object = MemberCluster::new(name, spec);
    object.metadata.labels = Some(BTreeMap::from([("env".to_owned(), "fake".to_owned())]));
    members.create(&PostParams::default(), &object).await.with_context(|| format!("failed to create {name}"))?;
    Ok(())
}

struct FakeAgent {
    name: String,
    http_client: Client,
    /// Base URL of the agent listener of the controller that this agent connects to.
    controller_url: String,
    traffic: Option<Arc<Traffic>>,
    images: BTreeMap<String, String>,
    /// Hash of the simulated live manifests. The next field maps a snapshot ID to the hash before the last apply, for
    /// rollbacks.
    manifests_hash: String,
    previous_hashes: BTreeMap<String, String>,
    generation: i64,
    sequence: i64,
}

impl FakeAgent {
    fn new(name: String, index: usize, context: &FakeContext<'_>) -> Result<Self> {
        let FakeContext { ca, controllers, traffic, .. } = context;
        let controller =
            controllers.get(index % controllers.len().max(1)).context("the playground has no controllers")?;
        let pair = ca.issue(MEMBER_ORGANIZATION, &name)?;
        let image = super::samples::image(WORKLOAD.0, "v1");
        Ok(Self {
            http_client: ca.client(&pair)?,
            controller_url: controller.agents_url.clone(),
            traffic: traffic.cloned(),
            images: BTreeMap::from([(WORKLOAD.1.to_owned(), image)]),
            manifests_hash: String::new(),
            previous_hashes: BTreeMap::new(),
            generation: 1,
            sequence: 0,
            name,
        })
    }

    async fn run(mut self) {
        self.publish_traffic();
        let info = AgentInfo {
            agent_version: "fake".to_owned(),
            kubernetes_version: "v1.37.0".to_owned(),
            nodes: 1,
            ready_nodes: 1,
            api_level: AGENT_API_LEVEL,
            ..AgentInfo::default()
        };
        let heartbeats =
            tokio::spawn(send_heartbeats(self.http_client.clone(), self.controller_url.clone(), self.name.clone()));
        let _heartbeat_guard = AbortOnDropHandle::new(heartbeats);
        loop {
            let register = RegisterRequest { member: self.name.clone(), info: info.clone() };
            let Err(error) = async {
                post(&self.http_client, &self.controller_url, "/v1/register", &register).await?;
                self.watch_assignments().await
            }
            .await;
            tracing::debug!(fake = self.name, error = format!("{error:#}"), "assignment stream ended");
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    async fn watch_assignments(&mut self) -> Result<std::convert::Infallible> {
        let url = format!("{}/v1/assignments", self.controller_url);
        let mut stream = self.http_client.get(url).send().await?.error_for_status()?;
        let mut buffer: Vec<u8> = Vec::new();
        while let Some(chunk) = stream.chunk().await? {
            buffer.extend_from_slice(&chunk);
            while let Some(end) = buffer.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = buffer.drain(..=end).collect();
                if !line.trim_ascii().is_empty() {
                    self.handle_event(serde_json::from_slice(&line).context("invalid assignment event")?).await?;
                }
            }
        }
        bail!("the hub closed the stream")
    }

    async fn handle_event(&mut self, event: AssignmentEvent) -> Result<()> {
        match event {
            AssignmentEvent::Assign(assignment) => {
                let reports = Reports { reports: vec![self.process_assignment(&assignment)] };
                post(&self.http_client, &self.controller_url, "/v1/reports", &reports).await
            }
            AssignmentEvent::Upload => {
                let upload = Upload { member: self.name.clone(), complete: true, ..Upload::default() };
                post(&self.http_client, &self.controller_url, "/v1/uploads", &upload).await
            }
            // Ignore `Synced` and events that only real agents can handle.
            _ => Ok(()),
        }
    }

    /// Returns the snapshot ID of the current manifests.
    fn snapshot_id(&self) -> String {
        short_sha256(&self.manifests_hash)
    }

    /// Applies or rolls back the simulated manifests.
    fn apply_manifests(&mut self, intent: Intent, hash: &str) {
        if intent == Intent::Rollback {
            self.manifests_hash = self.previous_hashes.get(hash).cloned().unwrap_or_default();
            return;
        }
        if self.manifests_hash != hash {
            let before = std::mem::replace(&mut self.manifests_hash, hash.to_owned());
            self.previous_hashes = BTreeMap::from([(short_sha256(&before), before)]);
        }
    }

    fn process_assignment(&mut self, assignment: &RolloutAssignment) -> Report {
        let spec = &assignment.spec;
        let desired = spec.images();
        let is_mutating = matches!(spec.intent, Intent::Apply | Intent::Rollback);
        if is_mutating && desired.iter().any(|(container, image)| self.images.get(container) != Some(image)) {
            self.images.extend(desired.clone());
            self.generation += 1;
            self.publish_traffic();
        }
        if let Some(manifests) = spec.manifests.as_ref().filter(|_| is_mutating) {
            self.apply_manifests(spec.intent, &manifests.hash);
        }
        self.sequence += 1;
        let outcome = match spec.intent {
            Intent::Observe => ReportOutcome::Observed,
            Intent::Apply | Intent::Rollback => ReportOutcome::Healthy,
            Intent::Withdraw => ReportOutcome::Withdrawn,
        };
        let pods = i32::try_from(PODS).unwrap_or(i32::MAX);
        let status = RolloutAssignmentStatus {
            fence: spec.fence,
            sequence: self.sequence,
            outcome,
            applied_hash: spec.content_hash().filter(|_| is_mutating),
            workload: Some(WorkloadObservation {
                uid: format!("{}-uid", self.name),
                generation: self.generation,
                observed_generation: self.generation,
                images: self.images.clone().into(),
                rewritten: BTreeMap::new(),
                desired: pods,
                updated: pods,
                ready: pods,
                available: pods,
                healthy: true,
                snapshot: spec.manifests.as_ref().map(|_| self.snapshot_id()),
                ..WorkloadObservation::default()
            }),
            message: "Applied by a fake agent (no cluster)".to_owned(),
            ..RolloutAssignmentStatus::default()
        };
        Report::new(spec, status)
    }

    /// Registers the fake's pods and current image with the traffic simulator.
    fn publish_traffic(&self) {
        let image = self.images.get(WORKLOAD.1).map_or("", String::as_str);
        let tag = image.rsplit_once(':').map_or("latest", |(_, tag)| tag);
        if let Some(traffic) = &self.traffic {
            traffic.set_pods(&self.name, BTreeMap::from([(WORKLOAD.0.to_owned(), vec![tag.to_owned(); PODS])]));
        }
    }
}

async fn send_heartbeats(http_client: Client, controller_url: String, member: String) {
    let heartbeats = Heartbeats { heartbeats: vec![Heartbeat { member, age_millis: 0 }] };
    loop {
        // Sleep first, so that the heartbeat reuses the connection opened by registration.
        tokio::time::sleep(HEARTBEAT_INTERVAL).await;
        // A lost heartbeat makes the member look unreachable, as with a real agent.
        let _ = post(&http_client, &controller_url, "/v1/heartbeats", &heartbeats).await;
    }
}

async fn post(
    http_client: &Client,
    controller_url: &str,
    path: &str,
    body: &(impl Serialize + Sync + ?Sized),
) -> Result<()> {
    let response = http_client.post(format!("{controller_url}{path}")).timeout(DEADLINE).json(body).send().await?;
    let status = response.status();
    if !status.is_success() {
        bail!("{path} returned {status}: {}", response.text().await.unwrap_or_default());
    }
    Ok(())
}
