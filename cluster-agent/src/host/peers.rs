//! The hosts that are alive, and which of them looks after a member.
//!
//! Each host renews a Lease on the hub. A member goes to the host with the highest score for it (rendezvous hashing), so
//! when a host comes or goes, only its own members move. This only says who should: the Lease in the member says who does.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use crds::HOSTS_NAMESPACE;
use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use k8s_openapi::jiff::Timestamp;
use kube::api::{DeleteParams, ListParams, ObjectMeta, Patch, PatchParams};
use kube::{Api, Client, ResourceExt as _};
use sha2::{Digest as _, Sha256};
use tokio::sync::Notify;

use crate::cluster::{Error, call};
use crate::lock::lock;
use crate::logging::with_causes;

/// Label of the hosts' Leases.
const LABEL: &str = "rollout.example.com/host";
/// Field manager of hosts for their Leases, and for what they say of members.
pub(super) const MANAGER: &str = "cluster-agent-host";
/// The time between renewals.
const RENEW: Duration = Duration::from_secs(5);
/// The time without a renewal after which a host counts as gone: two may fail.
const GONE_AFTER: Duration = Duration::from_secs(15);
/// The time after which somebody removes the Lease of a host that is gone. Pods have new names each time.
const FORGOTTEN_AFTER: Duration = Duration::from_hours(1);

/// The renewals that were seen, by host, and when each was new. Only the own clock counts. Pure.
#[derive(Debug, Default)]
struct Roll(BTreeMap<String, (String, Instant)>);

impl Roll {
    /// Takes up a list of hosts with their times of renewal.
    fn note(&mut self, seen: &[(String, String)], now: Instant) {
        self.0.retain(|host, _| seen.iter().any(|(known, _)| known == host));
        for (host, renewed) in seen {
            let known = self.0.entry(host.clone()).or_insert_with(|| (renewed.clone(), now));
            if known.0 != *renewed {
                *known = (renewed.clone(), now);
            }
        }
    }

    fn quiet_for(&self, least: Duration, now: Instant) -> BTreeSet<String> {
        let quiet = self.0.iter().filter(|(_, (_, at))| now.saturating_duration_since(*at) >= least);
        quiet.map(|(host, _)| host.clone()).collect()
    }

    fn alive(&self, now: Instant) -> BTreeSet<String> {
        let gone = self.quiet_for(GONE_AFTER, now);
        self.0.keys().filter(|host| !gone.contains(*host)).cloned().collect()
    }
}

/// The host that looks after a member, of all that are alive.
fn host_of<'a>(member: &str, hosts: &'a BTreeSet<String>) -> Option<&'a String> {
    let score = |host: &str| <[u8; 32]>::from(Sha256::digest(format!("{host}/{member}")));
    hosts.iter().max_by_key(|host| score(host))
}

/// The hosts that are alive.
pub(super) struct Peers {
    api: Api<Lease>,
    identity: String,
    alive: Mutex<BTreeSet<String>>,
}

impl Peers {
    pub(super) fn new(hub: Client, identity: &str) -> Self {
        let api = Api::namespaced(hub, HOSTS_NAMESPACE);
        Self { api, identity: identity.to_owned(), alive: Mutex::default() }
    }

    /// True if this host is to look after a member. Before the others are known none is.
    pub(super) fn is_ours(&self, member: &str) -> bool {
        host_of(member, &lock(&self.alive)) == Some(&self.identity)
    }

    /// Renews the own Lease and follows the others, for ever. As long as the hub doesn't answer, all stays as it was.
    pub(super) async fn follow(&self, news: &Notify) -> &'static str {
        let mut roll = Roll::default();
        loop {
            match self.look(&mut roll).await {
                Ok(alive) => {
                    let mut known = lock(&self.alive);
                    if *known != alive {
                        tracing::info!(hosts = ?alive, "these hosts are alive");
                        *known = alive;
                        news.notify_one();
                    }
                }
                Err(error) => tracing::warn!(error = with_causes(&error), "failed to renew the Lease of this host"),
            }
            tokio::time::sleep(RENEW).await;
        }
    }

    /// Tells the others that this host goes.
    pub(super) async fn leave(&self) {
        if let Err(error) = self.remove(&self.identity).await {
            tracing::warn!(error = with_causes(&error), "the others wait for the Lease of this host to end");
        }
    }

    async fn look(&self, roll: &mut Roll) -> Result<BTreeSet<String>, Error> {
        let spec = LeaseSpec {
            holder_identity: Some(self.identity.clone()),
            lease_duration_seconds: i32::try_from(GONE_AFTER.as_secs()).ok(),
            renew_time: Some(MicroTime(Timestamp::now())),
            ..LeaseSpec::default()
        };
        let labels = Some([(LABEL.to_owned(), "true".to_owned())].into());
        let metadata = ObjectMeta { name: Some(self.identity.clone()), labels, ..ObjectMeta::default() };
        let (parameters, lease) = (PatchParams::apply(MANAGER).force(), Lease { metadata, spec: Some(spec) });
        call("renew the Lease of this host", self.api.patch(&self.identity, &parameters, &Patch::Apply(lease))).await?;
        let list = call("list the hosts", self.api.list(&ListParams::default().labels(LABEL))).await?;
        let renewed = |lease: &Lease| {
            let time = lease.spec.as_ref().and_then(|spec| spec.renew_time.as_ref());
            (lease.name_any(), time.map(|time| time.0.to_string()).unwrap_or_default())
        };
        let now = Instant::now();
        roll.note(&list.items.iter().map(renewed).collect::<Vec<_>>(), now);
        for host in roll.quiet_for(FORGOTTEN_AFTER, now) {
            self.remove(&host).await?;
        }
        Ok(roll.alive(now))
    }

    async fn remove(&self, host: &str) -> Result<(), Error> {
        match call("remove the Lease of a host", self.api.delete(host, &DeleteParams::default())).await {
            Err(error) if !error.is_missing() => Err(error),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hosts(count: usize) -> BTreeSet<String> {
        (0..count).map(|number| format!("host-{number}")).collect()
    }

    #[test]
    fn an_eleventh_host_takes_its_share_and_no_other_member_moves() {
        let (ten, eleven) = (hosts(10), hosts(11));
        let members: Vec<String> = (0..1_000).map(|number| format!("member-{number}")).collect();
        let mut shares = BTreeMap::<&String, usize>::new();
        for member in &members {
            let (before, after) = (host_of(member, &ten), host_of(member, &eleven));
            assert!(after == before || after.is_some_and(|host| host == "host-10"), "{member}: {before:?}, {after:?}");
            *shares.entry(after.unwrap()).or_default() += 1;
        }
        assert!(shares.values().all(|share| (50..150).contains(share)), "{shares:?}");
        assert_eq!(host_of("member-1", &BTreeSet::new()), None);
    }

    #[test]
    fn a_host_is_gone_when_its_lease_was_not_renewed_for_a_while_whatever_its_clock_says() {
        let (mut roll, start) = (Roll::default(), Instant::now());
        let seen = |renewed: &str| [("a".to_owned(), renewed.to_owned()), ("b".to_owned(), "1999".to_owned())];
        roll.note(&seen("1"), start);
        roll.note(&seen("2"), start + GONE_AFTER);
        assert_eq!(roll.alive(start + GONE_AFTER), ["a".to_owned()].into());
        assert_eq!(roll.quiet_for(FORGOTTEN_AFTER, start + FORGOTTEN_AFTER), ["b".to_owned()].into());
        roll.note(&[], start + GONE_AFTER);
        assert!(roll.alive(start + GONE_AFTER).is_empty());
    }
}
