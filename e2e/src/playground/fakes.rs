//! In-process fake members for scale tests. Their agents speak the agent protocol, but have no cluster.

mod agent;
mod behavior;
mod cluster;
mod ledger;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use crds::{Connection, MemberCluster, MemberClusterSpec};
use futures::{StreamExt as _, TryStreamExt as _};
use kube::Api;
use kube::api::PostParams;
use tokio::sync::watch;
use tokio::task::JoinHandle;

pub use behavior::Behavior;
pub use cluster::{INITIAL_VERSION, VERSION_LABEL};
pub use ledger::{Anomalies, Ledger, ReceivedRun};

use super::Fleet;
use crate::disk;
use crate::pki::CertificateAuthority;
use crate::poll::wait_for;
use agent::FakeAgent;
use cluster::FakeCluster;

/// Interval between fake agent starts, which also spreads their heartbeats.
const START_INTERVAL: Duration = Duration::from_millis(2);
/// Timeout for the hub to write the status of ten thousand members.
const JOIN_DEADLINE: Duration = Duration::from_mins(15);
/// Number of `MemberCluster` objects created concurrently.
const CREATE_CONCURRENCY: usize = 32;
/// One in this many fakes is labeled `env: staging`.
const STAGING_RATIO: usize = 10;
/// Number of regions. It is coprime to [`STAGING_RATIO`], so that every region has both environments.
const REGIONS: usize = 9;

/// Returns the name of the fake with a 0-based index. The first is `fake-0001`.
pub fn name(index: usize) -> String {
    format!("fake-{:04}", index + 1)
}

/// The fake members of a playground.
#[derive(Debug)]
pub struct Fakes {
    ledger: Arc<Ledger>,
    behavior_file: PathBuf,
    behaviors: watch::Sender<behavior::Behaviors>,
}

impl Fakes {
    pub(super) fn new(behavior_file: PathBuf) -> Self {
        Self { ledger: Arc::default(), behavior_file, behaviors: watch::Sender::default() }
    }

    /// Returns the record of what the fakes have received.
    pub fn ledger(&self) -> &Ledger {
        &self.ledger
    }

    /// Replaces all entries of `fakes.json`, and waits until they are in effect. The key `*` matches every other fake.
    pub async fn set_behaviors(&self, entries: &[(&str, Behavior)]) -> Result<()> {
        let desired: behavior::Behaviors = entries.iter().map(|(name, entry)| ((*name).to_owned(), *entry)).collect();
        disk::write_atomically(&self.behavior_file, serde_json::to_string_pretty(&desired)?)?;
        self.behaviors.subscribe().wait_for(|loaded| *loaded == desired).await?;
        Ok(())
    }

    /// Creates `count` members, adds the tasks of their agents to `tasks`, and waits until all have joined.
    pub(super) async fn start(
        &self,
        count: usize,
        fleet: &Fleet,
        ca: &CertificateAuthority,
        tasks: &mut Vec<JoinHandle<()>>,
    ) -> Result<()> {
        mtls::raise_open_files();
        let reload = behavior::reload(self.behavior_file.clone(), self.behaviors.clone(), fleet.progress.clone());
        tasks.push(tokio::spawn(reload));
        // Use the API directly, because kubectl is limited to 50 requests per second.
        let members: Api<MemberCluster> = Api::all(fleet.hub.client().await?);
        let creations = futures::stream::iter(0..count).map(|index| create_member(&members, index));
        creations.buffer_unordered(CREATE_CONCURRENCY).try_collect::<()>().await?;
        fleet.progress.line(format!("Fake members created: {count}"));

        let urls: Arc<[String]> = fleet.controllers.iter().map(|entry| entry.agents_url.clone()).collect();
        let mut pace = tokio::time::interval(START_INTERVAL);
        for index in 0..count {
            pace.tick().await;
            let traffic = fleet.metrics.as_ref().map(|metrics| Arc::clone(&metrics.traffic));
            let cluster = FakeCluster::new(name(index), Arc::clone(&self.ledger), traffic);
            let agent = FakeAgent::new(cluster, ca, Arc::clone(&urls), index, self.behaviors.subscribe());
            tasks.push(tokio::spawn(agent?.run()));
        }
        self.wait_until_joined(count, &members).await?;
        fleet.progress.line(format!("Fake agents connected: {count}"));
        Ok(())
    }

    async fn wait_until_joined(&self, count: usize, members: &Api<MemberCluster>) -> Result<()> {
        wait_for("the fake agents to connect", JOIN_DEADLINE, || async {
            let connected = self.ledger.connected();
            Ok(if connected == count { Ok(()) } else { Err(format!("{connected} of {count} connected")) })
        })
        .await?;
        // Poll one member at a time, because repeatedly listing thousands would dominate the hub's load.
        for name in (0..count).map(name) {
            wait_for(&format!("{name} to be reachable"), JOIN_DEADLINE, || async {
                let member = members.get(&name).await?;
                Ok(if super::is_reachable(&member) { Ok(()) } else { Err(format!("{:?}", member.status)) })
            })
            .await?;
        }
        Ok(())
    }
}

async fn create_member(members: &Api<MemberCluster>, index: usize) -> Result<()> {
    let name = name(index);
    let spec = MemberClusterSpec { connection: Connection::default(), cordoned: false };
    let mut object = MemberCluster::new(&name, spec);
    let env = if index.is_multiple_of(STAGING_RATIO) { "staging" } else { "prod" };
    let labels = [("fake", "true"), ("env", env), ("region", &format!("r{}", index % REGIONS + 1))];
    object.metadata.labels = Some(BTreeMap::from(labels.map(|(key, value)| (key.to_owned(), value.to_owned()))));
    members.create(&PostParams::default(), &object).await.with_context(|| format!("failed to create {name}"))?;
    Ok(())
}
