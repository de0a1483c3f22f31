//! The replicas of the store follow the `StatefulSet` that runs them: its number of pods, and volumes that were lost.
//!
//! The leader makes the changes. A pod that is scaled away stays until it was removed, since the others may need its vote
//! for that. ADR 40 has the reasons.

use std::time::Duration;

use anyhow::{Context as _, Result};
use federated_store::{EmbeddedStore, ReplicaConfig, Store};
use k8s_openapi::api::apps::v1 as apps;
use kube::{Api, Client};
use tokio::time::{Instant, sleep, timeout};

use crate::config::Config;

/// The time between two looks of the leader: several fit into the time that a pod has to leave.
const LOOK_EVERY: Duration = Duration::from_secs(2);
/// Deadline of one request to the hub.
const DEADLINE: Duration = Duration::from_secs(3);
/// The time that a pod waits for its removal. The chart gives it a minute, of which the rest of its end may take 21 s.
const LEAVE_DEADLINE: Duration = Duration::from_secs(38);
/// The time between two looks of a pod that waits for its removal.
const LEAVE_POLL: Duration = Duration::from_millis(100);
/// The most replicas that a store has.
const MAX_REPLICAS: usize = 5;

/// The `StatefulSet` of the controllers, as one of its pods sees it.
#[derive(Clone)]
pub(crate) struct StatefulSet {
    api: Api<apps::StatefulSet>,
    name: String,
    own: ReplicaConfig,
    store: EmbeddedStore,
}

impl StatefulSet {
    /// The one that the configuration names; none if it names none, or the store is an etcd.
    pub fn of(config: &Config, store: &Store, hub: &Client) -> Option<Self> {
        Some(Self {
            api: Api::namespaced(hub.clone(), &config.hub.namespace),
            name: config.store.stateful_set.clone()?,
            own: config.store.replicas.iter().find(|replica| replica.id == config.id)?.clone(),
            store: store.embedded()?.clone(),
        })
    }

    /// Follows the `StatefulSet` whenever this replica leads. Returns once this replica was removed from the store.
    pub async fn follow(&self) {
        let mut told = None;
        while !self.store.is_removed() {
            match self.step().await.map_err(|error| format!("{error:#}")) {
                Ok(true) => continue,
                Ok(false) => told = None,
                Err(error) if told.as_ref() == Some(&error) => {}
                Err(error) => {
                    tracing::warn!(error, "the store's replicas don't follow their StatefulSet yet; trying again");
                    told = Some(error);
                }
            }
            sleep(LOOK_EVERY).await;
        }
    }

    /// Waits until the store can do without this pod, if it is scaled away. One that is only restarted doesn't wait.
    pub async fn leave(&self) {
        let Some(wanted) = self.wanted_at_the_end().await else { return };
        if wanted.iter().any(|replica| replica.id == self.own.id) {
            return;
        }
        tracing::info!(
            replicas = wanted.len(),
            "this pod is scaled away, and waits until it is removed from the store"
        );
        let removal = async {
            while self.store.is_member() {
                sleep(LEAVE_POLL).await;
            }
        };
        if timeout(LEAVE_DEADLINE, removal).await.is_err() {
            tracing::error!(
                "this pod ends although the store still counts on it. If the others have no leader now, set replicaCount \
                 back, wait until all pods are ready, and try again: nothing is lost"
            );
        }
    }

    /// The replicas that there should be, for a pod that ends: it can't wait long for a hub that is away.
    async fn wanted_at_the_end(&self) -> Option<Vec<ReplicaConfig>> {
        let began = Instant::now();
        loop {
            match self.wanted().await {
                Ok(wanted) => return wanted,
                Err(_) if began.elapsed() < DEADLINE => sleep(LEAVE_POLL).await,
                Err(error) => {
                    let error = format!("{error:#}");
                    tracing::warn!(
                        error,
                        "this pod ends as for a restart, since it can't tell whether it is scaled away"
                    );
                    return None;
                }
            }
        }
    }

    /// Makes one change, if this replica leads; true if there was one to make.
    async fn step(&self) -> Result<bool> {
        if self.store.leadership().borrow().fence.is_none() {
            return Ok(false);
        }
        let Some(wanted) = self.wanted().await? else { return Ok(false) };
        Ok(self.store.resize(&wanted).await?)
    }

    /// The replicas that there should be; none while all pods are stopped, which changes no membership.
    async fn wanted(&self) -> Result<Option<Vec<ReplicaConfig>>> {
        let what = || format!("failed to read the scale of StatefulSet '{}'", self.name);
        let scale = timeout(DEADLINE, self.api.get_scale(&self.name)).await.with_context(what)?.with_context(what)?;
        let count = scale.spec.and_then(|spec| usize::try_from(spec.replicas?).ok()).unwrap_or(0);
        Ok((count > 0).then(|| pods(&self.name, &self.own).take(count.min(MAX_REPLICAS)).collect()))
    }
}

/// The pods of a `StatefulSet` in their order. The URL of each is that of `own`, with the other name. Numbers count
/// from 1, wherever `spec.ordinals` lets the names begin.
fn pods(set: &str, own: &ReplicaConfig) -> impl Iterator<Item = ReplicaConfig> {
    let ordinal: u32 = own.id.rsplit('-').next().and_then(|text| text.parse().ok()).unwrap_or(0);
    let first = (u64::from(ordinal) + 1).saturating_sub(own.number);
    (0..).map(move |place| {
        let id = format!("{set}-{}", first + place);
        ReplicaConfig { url: own.url.replacen(&own.id, &id, 1), id, number: place + 1 }
    })
}

/// True if these replicas are the first pods of a `StatefulSet`, so that the names and URLs of further ones follow.
pub(crate) fn are_pods(set: &str, replicas: &[ReplicaConfig]) -> bool {
    replicas.iter().all(|own| own.url.contains(&own.id) && pods(set, own).zip(replicas).all(|(pod, one)| pod == *one))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replica(id: &str, number: u64, host: &str) -> ReplicaConfig {
        ReplicaConfig { id: id.to_owned(), number, url: format!("https://{host}:7443") }
    }

    #[test]
    fn further_pods_are_found_by_the_url_of_this_one() {
        let own = replica("c-1", 2, "c-1.peers.c-1.svc");
        assert_eq!(pods("c", &own).nth(4), Some(replica("c-4", 5, "c-4.peers.c-1.svc")));
    }

    #[test]
    fn replicas_from_which_no_further_pod_follows_are_refused() {
        assert!(are_pods("c", &[replica("c-0", 1, "c-0.peers"), replica("c-1", 2, "c-1.peers")]));
        assert!(are_pods("c", &[replica("c-1", 1, "c-1.peers"), replica("c-2", 2, "c-2.peers")]));
        assert!(!are_pods("c", &[replica("c-0", 1, "c-0.peers"), replica("c-2", 2, "c-2.peers")]));
        assert!(!are_pods("c", &[replica("c-0", 1, "10.0.0.1")]));
        assert!(!are_pods("other", &[replica("c-0", 1, "c-0.peers")]));
        assert!(!are_pods("c", &[replica("c-0", 1, "c-0.peers"), replica("c-1", 2, "c-1.elsewhere")]));
    }
}

#[cfg(test)]
#[path = "stateful_set_test.rs"]
mod stateful_set_test;
