//! Tracks the live remote agents and shards the members among them.
//!
//! Each remote agent renews a Lease on the hub. A member belongs to the remote agent with the highest score for it
//! (rendezvous hashing), so when one joins or leaves, only its own members move. Sharding is advisory, and the Lease in
//! the member decides which process acts.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use crds::REMOTE_AGENT_NAMESPACE;
use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use k8s_openapi::jiff::Timestamp;
use kube::api::{DeleteParams, ListParams, ObjectMeta, Patch, PatchParams};
use kube::{Api, Client, ResourceExt as _};
use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};
use tokio::sync::Notify;

use crate::cluster::{Error, call};
use crate::common::logging::with_causes;

/// The label on the Leases of remote agents.
const LEASE_LABEL: &str = "rollout.example.com/remote-agent";
/// The field manager that remote agents use for their Leases and for member conditions.
pub(super) const FIELD_MANAGER: &str = "cluster-agent-remote";
/// The interval between renewals.
const RENEW_INTERVAL: Duration = Duration::from_secs(5);
/// The time without a renewal after which a remote agent is considered dead. It allows two failed renewals.
const LEASE_DURATION: Duration = Duration::from_secs(15);
/// The time after which the Lease of a dead remote agent is deleted. Pods get new names, so their Leases would
/// otherwise accumulate.
const DELETE_AFTER: Duration = Duration::from_hours(1);

/// For each remote agent, by name: the `renewTime` of its Lease, and the local time at which that value was first
/// observed. Only the local clock is used for expiry. No I/O.
#[derive(Debug, Default)]
struct PeerRenewals(BTreeMap<String, (String, Instant)>);

impl PeerRenewals {
    /// Records the current remote agents, as (name, `renewTime` of the Lease).
    fn record(&mut self, observed: &[(String, String)], now: Instant) {
        self.0.retain(|peer, _| observed.iter().any(|(current, _)| current == peer));
        for (peer, renew_time) in observed {
            let current = self.0.entry(peer.clone()).or_insert_with(|| (renew_time.clone(), now));
            if current.0 != *renew_time {
                *current = (renew_time.clone(), now);
            }
        }
    }

    fn not_renewed_for(&self, min_age: Duration, now: Instant) -> BTreeSet<String> {
        let expired = self.0.iter().filter(|(_, (_, at))| now.saturating_duration_since(*at) >= min_age);
        expired.map(|(peer, _)| peer.clone()).collect()
    }

    fn live_peers(&self, now: Instant) -> BTreeSet<String> {
        let expired = self.not_renewed_for(LEASE_DURATION, now);
        self.0.keys().filter(|peer| !expired.contains(*peer)).cloned().collect()
    }
}

/// Returns the live remote agent that owns a member.
fn owner_of<'a>(member: &str, peers: &'a BTreeSet<String>) -> Option<&'a String> {
    let score = |peer: &str| <[u8; 32]>::from(Sha256::digest(format!("{peer}/{member}")));
    peers.iter().max_by_key(|peer| score(peer))
}

/// The set of live remote agents.
pub(super) struct Peers {
    api: Api<Lease>,
    process_name: String,
    live_names: Mutex<BTreeSet<String>>,
}

impl Peers {
    pub(super) fn new(hub_kube_client: Client, process_name: &str) -> Self {
        let api = Api::namespaced(hub_kube_client, REMOTE_AGENT_NAMESPACE);
        Self { api, process_name: process_name.to_owned(), live_names: Mutex::default() }
    }

    /// Returns true if this remote agent owns the member. It owns none until its peers are known.
    pub(super) fn owns(&self, member: &str) -> bool {
        owner_of(member, &self.live_names.lock()) == Some(&self.process_name)
    }

    /// Renews this remote agent's Lease and tracks its peers. Never returns. The set is unchanged while the hub is
    /// unreachable.
    pub(super) async fn run(&self, changes: &Notify) -> &'static str {
        let mut renewals = PeerRenewals::default();
        loop {
            match self.renew_and_list(&mut renewals).await {
                Ok(alive) => {
                    let mut current = self.live_names.lock();
                    if *current != alive {
                        tracing::info!(remote_agents = ?alive, "set of live remote agents changed");
                        *current = alive;
                        changes.notify_one();
                    }
                }
                Err(error) => tracing::warn!(error = with_causes(&error), "failed to renew the remote agent's Lease"),
            }
            tokio::time::sleep(RENEW_INTERVAL).await;
        }
    }

    /// Deletes this remote agent's Lease, so that its peers take over immediately.
    pub(super) async fn leave(&self) {
        if let Err(error) = self.delete_lease(&self.process_name).await {
            tracing::warn!(
                error = with_causes(&error),
                "failed to delete the remote agent's Lease; peers will wait for it to expire"
            );
        }
    }

    async fn renew_and_list(&self, renewals: &mut PeerRenewals) -> Result<BTreeSet<String>, Error> {
        let spec = LeaseSpec {
            holder_identity: Some(self.process_name.clone()),
            lease_duration_seconds: i32::try_from(LEASE_DURATION.as_secs()).ok(),
            renew_time: Some(MicroTime(Timestamp::now())),
            ..LeaseSpec::default()
        };
        let labels = Some([(LEASE_LABEL.to_owned(), "true".to_owned())].into());
        let metadata = ObjectMeta { name: Some(self.process_name.clone()), labels, ..ObjectMeta::default() };
        let parameters = PatchParams::apply(FIELD_MANAGER).force();
        let lease = Lease { metadata, spec: Some(spec) };
        call("renew the remote agent's Lease", self.api.patch(&self.process_name, &parameters, &Patch::Apply(lease)))
            .await?;
        let list = call("list remote agent Leases", self.api.list(&ListParams::default().labels(LEASE_LABEL))).await?;
        let name_and_renew_time = |lease: &Lease| {
            let time = lease.spec.as_ref().and_then(|spec| spec.renew_time.as_ref());
            (lease.name_any(), time.map(|time| time.0.to_string()).unwrap_or_default())
        };
        let now = Instant::now();
        renewals.record(&list.items.iter().map(name_and_renew_time).collect::<Vec<_>>(), now);
        for peer in renewals.not_renewed_for(DELETE_AFTER, now) {
            self.delete_lease(&peer).await?;
        }
        Ok(renewals.live_peers(now))
    }

    async fn delete_lease(&self, peer: &str) -> Result<(), Error> {
        match call("delete a remote agent's Lease", self.api.delete(peer, &DeleteParams::default())).await {
            Err(error) if !error.is_not_found() => Err(error),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer_names(count: usize) -> BTreeSet<String> {
        (0..count).map(|number| format!("agent-{number}")).collect()
    }

    #[test]
    fn adding_a_peer_moves_only_its_share_of_members() {
        let ten = peer_names(10);
        let eleven = peer_names(11);
        let members: Vec<String> = (0..1_000).map(|number| format!("member-{number}")).collect();
        let mut shares = BTreeMap::<&String, usize>::new();
        for member in &members {
            let before = owner_of(member, &ten);
            let after = owner_of(member, &eleven);
            assert!(after == before || after.is_some_and(|peer| peer == "agent-10"), "{member}: {before:?}, {after:?}");
            *shares.entry(after.unwrap()).or_default() += 1;
        }
        assert!(shares.values().all(|share| (50..150).contains(share)), "{shares:?}");
        assert_eq!(owner_of("member-1", &BTreeSet::new()), None);
    }

    #[test]
    fn peer_expiry_uses_only_the_local_clock() {
        let mut renewals = PeerRenewals::default();
        let start = Instant::now();
        let observed = |renewed: &str| [("a".to_owned(), renewed.to_owned()), ("b".to_owned(), "1999".to_owned())];
        renewals.record(&observed("1"), start);
        renewals.record(&observed("2"), start + LEASE_DURATION);
        assert_eq!(renewals.live_peers(start + LEASE_DURATION), ["a".to_owned()].into());
        assert_eq!(renewals.not_renewed_for(DELETE_AFTER, start + DELETE_AFTER), ["b".to_owned()].into());
        renewals.record(&[], start + LEASE_DURATION);
        assert!(renewals.live_peers(start + LEASE_DURATION).is_empty());
    }
}
