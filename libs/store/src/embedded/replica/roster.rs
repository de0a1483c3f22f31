//! The roster: the newest membership that this replica has applied or learned from a peer.
//!
//! A lagging replica must admit replicas that joined after its last entry, or it could never catch up from them. A
//! membership reported by a known replica is therefore trusted, and the one with the highest index wins.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use store_node::{Membership, ReplicaInfo, ReplicaView, Role, SnapshotMeta};

use crate::api::Leadership;
use crate::config::{ReplicaConfig, ValidatedConfig};
use crate::disk::identity::Identity;

/// One voter or learner. `number` is its Raft ID and `id` is its name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RosterEntry {
    pub(crate) number: u64,
    pub(crate) id: String,
    pub(crate) url: String,
    pub(crate) incarnation: u64,
    pub(crate) role: Role,
}

/// The membership as of log index `index`. `members` holds the voters and learners, and `retired` holds the names of
/// removed replicas by Raft ID.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Roster {
    pub(crate) index: u64,
    pub(crate) members: Vec<RosterEntry>,
    pub(crate) retired: BTreeMap<u64, String>,
}

impl Roster {
    /// Builds the roster from snapshot metadata.
    pub(crate) fn from_meta(meta: &SnapshotMeta) -> Self {
        let membership = &meta.membership;
        let mut members = Vec::new();
        for (role, replicas) in [(Role::Voter, &membership.voters), (Role::Learner, &membership.learners)] {
            for (raft_id, ReplicaInfo { name, url, incarnation }) in replicas {
                let id = name.clone();
                let url = url.clone();
                members.push(RosterEntry { number: *raft_id, id, url, incarnation: *incarnation, role });
            }
        }
        members.sort_by_key(|member| member.number);
        Self { index: meta.position.index, members, retired: membership.removed.clone() }
    }

    /// Adopts `other` if it is newer. Returns true if the roster changed.
    pub(crate) fn update(&mut self, other: Self) -> bool {
        let newer = other.index >= self.index && other != *self;
        if newer {
            *self = other;
        }
        newer
    }

    pub(crate) fn by_raft_id(&self, raft_id: u64) -> Option<&RosterEntry> {
        self.members.iter().find(|peer| peer.number == raft_id)
    }

    pub(crate) fn by_name(&self, id: &str) -> Option<&RosterEntry> {
        self.members.iter().find(|peer| peer.id == id)
    }

    /// Returns true if the roster lists this exact replica, with the same Raft ID, name and incarnation.
    pub(crate) fn contains(&self, identity: &Identity) -> bool {
        self.by_raft_id(identity.number)
            .is_some_and(|peer| peer.id == identity.id && peer.incarnation == identity.incarnation)
    }

    /// Returns true if a replica with this name was removed and no current replica has the name.
    pub(crate) fn was_removed(&self, id: &str) -> bool {
        self.by_name(id).is_none() && self.retired.values().any(|retired| retired == id)
    }

    /// Returns a Raft ID that this store has never used.
    pub(crate) fn unused_raft_id(&self) -> u64 {
        let used = self.members.iter().map(|peer| peer.number).chain(self.retired.keys().copied());
        used.max().unwrap_or(0).saturating_add(1)
    }

    /// Overrides replica URLs with the configured ones, because a replica that moved must be reachable before the
    /// membership can reflect it.
    pub(crate) fn with_configured_urls(mut self, config: &ValidatedConfig) -> Self {
        for peer in &mut self.members {
            if let Some(url) = configured_url(config, peer) {
                peer.url = url.to_owned();
            }
        }
        self
    }
}

fn configured_url<'a>(config: &'a ValidatedConfig, peer: &RosterEntry) -> Option<&'a str> {
    let configured = config.by_name(&peer.id)?;
    (configured.raft_id == peer.number && configured.url != peer.url).then_some(configured.url.as_str())
}

/// Returns the store's initial membership: incarnations from the formation, and everything else from the configuration.
pub(crate) fn initial_membership(config: &ValidatedConfig, identity: &Identity) -> Membership {
    let Some(formation) = &identity.formation else { return Membership::default() };
    let mut voters = BTreeMap::new();
    for ReplicaConfig { id, raft_id, url } in &config.inner.replicas {
        if let Some(incarnation) = formation.members.get(id) {
            let info = ReplicaInfo { name: id.clone(), url: url.clone(), incarnation: *incarnation };
            voters.insert(*raft_id, info);
        }
    }
    Membership::from_voters(voters)
}

/// Logs differences between the configuration and the membership, which is authoritative.
pub(crate) fn log_config_mismatch(config: &ValidatedConfig, membership: &Membership) {
    let members: BTreeMap<_, _> = membership.replicas().map(|(raft_id, info)| (raft_id, &info.name)).collect();
    let configured: BTreeMap<_, _> = config.inner.replicas.iter().map(|r| (r.raft_id, &r.id)).collect();
    if members != configured && !config.has_fixed_names() {
        tracing::warn!(
            ?members,
            ?configured,
            "configured replicas differ from the store's membership; using the membership"
        );
    }
    for (raft_id, ReplicaInfo { name, url, .. }) in membership.replicas() {
        let configured = config.by_name(name).filter(|replica| replica.raft_id == raft_id && replica.url != *url);
        if let Some(replica) = configured {
            tracing::info!(replica = name, url, configured = replica.url, "using the configured URL of a member");
        }
    }
}

impl Leadership {
    /// Resolves the node's view against the roster. A leader that is not in the roster is unreachable, so it is
    /// omitted.
    pub(crate) fn from_view(roster: &Roster, view: ReplicaView) -> Self {
        let leader = view.leader.and_then(|raft_id| roster.by_raft_id(raft_id));
        Self {
            leader: leader.map(|peer| peer.id.clone()),
            url: leader.map(|peer| peer.url.clone()),
            term: view.term,
            fence: view.fence,
            stalled: view.stalled,
        }
    }
}

#[cfg(test)]
mod tests {
    use store_node::Position;

    use super::*;
    use crate::config::Config;
    use crate::journal::JournalLimits;

    fn roster(index: u64, voters: &[(u64, &str)]) -> Roster {
        let voters = voters.iter().map(|(raft_id, name)| {
            (*raft_id, ReplicaInfo { name: (*name).to_owned(), url: "https://there".to_owned(), incarnation: 7 })
        });
        let membership = Membership::from_voters(voters.collect());
        Roster::from_meta(&SnapshotMeta { position: Position { term: 1, index }, membership })
    }

    #[test]
    fn roster_with_highest_index_wins() {
        let mut known = roster(10, &[(1, "a"), (2, "b")]);
        assert!(!known.update(roster(9, &[(1, "a")])));
        assert!(known.update(roster(12, &[(1, "a"), (3, "c")])));
        assert!(!known.update(roster(12, &[(1, "a"), (3, "c")])));
        assert_eq!(known.by_name("c").map(|peer| peer.number), Some(3));
        assert!(known.by_name("b").is_none());
    }

    #[test]
    fn configured_url_applies_only_to_matching_raft_id() {
        let config = |raft_id| {
            let own = ReplicaConfig { id: "a".to_owned(), raft_id, url: "https://moved".to_owned() };
            let (cluster, id, data_dir) = ("test".to_owned(), "a".to_owned(), "unused".into());
            let (replicas, tick) = (vec![own], Config::TICK);
            ValidatedConfig::new(Config {
                cluster,
                id,
                data_dir,
                replicas,
                bootstrap: crate::Bootstrap::Form,
                http_client: None,
                tick,
                journal: JournalLimits::default(),
            })
            .unwrap()
        };
        let known = roster(10, &[(1, "a")]);
        assert_eq!(known.clone().with_configured_urls(&config(1)).members[0].url, "https://moved");
        assert_eq!(known.with_configured_urls(&config(2)).members[0].url, "https://there");
    }
}
