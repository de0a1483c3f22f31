//! The members of the store, as this replica knows them: the newest membership that it applied itself or heard of.
//!
//! A replica that lags must let replicas in that joined after its last entry, or it could never catch up with them.
//! So a membership that a known member tells counts like one of its own, and the one with the highest index holds.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use store_node::{Membership, ReplicaInfo, Role, SnapshotMeta};

use crate::config::{CheckedConfig, ReplicaConfig};
use crate::disk::identity::Identity;

/// One member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Peer {
    pub(crate) number: u64,
    pub(crate) id: String,
    pub(crate) url: String,
    pub(crate) incarnation: u64,
    pub(crate) role: Role,
}

/// All members as of an index of the log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Roster {
    pub(crate) index: u64,
    pub(crate) members: Vec<Peer>,
    pub(crate) retired: BTreeMap<u64, String>,
}

impl Roster {
    /// The membership of the applied state.
    pub(crate) fn of(meta: &SnapshotMeta) -> Self {
        let membership = &meta.membership;
        let mut members = Vec::new();
        for (role, replicas) in [(Role::Voter, &membership.voters), (Role::Learner, &membership.learners)] {
            for (number, ReplicaInfo { name, url, incarnation }) in replicas {
                let (id, url) = (name.clone(), url.clone());
                members.push(Peer { number: *number, id, url, incarnation: *incarnation, role });
            }
        }
        members.sort_by_key(|member| member.number);
        Self { index: meta.position.index, members, retired: membership.retired.clone() }
    }

    /// Takes what is newer; says whether anything changed.
    pub(crate) fn learn(&mut self, other: Self) -> bool {
        let newer = other.index >= self.index && other != *self;
        if newer {
            *self = other;
        }
        newer
    }

    pub(crate) fn by_number(&self, number: u64) -> Option<&Peer> {
        self.members.iter().find(|peer| peer.number == number)
    }

    pub(crate) fn by_id(&self, id: &str) -> Option<&Peer> {
        self.members.iter().find(|peer| peer.id == id)
    }

    /// True when this very replica belongs to the store, and not one of the same name with another memory.
    pub(crate) fn has(&self, identity: &Identity) -> bool {
        self.by_number(identity.number)
            .is_some_and(|peer| peer.id == identity.id && peer.incarnation == identity.incarnation)
    }

    /// True if a replica of this name was removed, and no other has the name now.
    pub(crate) fn is_retired(&self, id: &str) -> bool {
        self.by_id(id).is_none() && self.retired.values().any(|retired| retired == id)
    }

    /// A number that no replica of this store ever had.
    pub(crate) fn unused_number(&self) -> u64 {
        let used = self.members.iter().map(|peer| peer.number).chain(self.retired.keys().copied());
        used.max().unwrap_or(0).saturating_add(1)
    }

    /// The configured url of a member wins over the one that it was added with: a replica that moved must be reachable
    /// before the membership can say so.
    pub(crate) fn with_configured_urls(mut self, config: &CheckedConfig) -> Self {
        for peer in &mut self.members {
            if let Some(url) = configured_url(config, peer) {
                peer.url = url.to_owned();
            }
        }
        self
    }
}

fn configured_url<'a>(config: &'a CheckedConfig, peer: &Peer) -> Option<&'a str> {
    let configured = config.by_id(&peer.id)?;
    (configured.number == peer.number && configured.url != peer.url).then_some(configured.url.as_str())
}

/// The membership with which the store was formed: incarnations of the formation, the rest as configured.
pub(crate) fn formed_membership(config: &CheckedConfig, identity: &Identity) -> Membership {
    let Some(formation) = &identity.formation else { return Membership::default() };
    let mut voters = BTreeMap::new();
    for ReplicaConfig { id, number, url } in &config.config.replicas {
        if let Some(incarnation) = formation.members.get(id) {
            let info = ReplicaInfo { name: id.clone(), url: url.clone(), incarnation: *incarnation };
            voters.insert(*number, info);
        }
    }
    Membership::of_voters(voters)
}

/// Says where configuration and membership differ; the membership holds.
pub(crate) fn compare(config: &CheckedConfig, membership: &Membership) {
    let members: BTreeMap<_, _> = membership.members().map(|(number, info)| (number, &info.name)).collect();
    let configured: BTreeMap<_, _> = config.config.replicas.iter().map(|r| (r.number, &r.id)).collect();
    if members != configured && !config.has_fixed_names() {
        tracing::warn!(
            ?members,
            ?configured,
            "the configuration names other replicas than belong to the store; the store's membership holds"
        );
    }
    for (number, ReplicaInfo { name, url, .. }) in membership.members() {
        let configured = config.by_id(name).filter(|replica| replica.number == number && replica.url != *url);
        if let Some(replica) = configured {
            tracing::info!(replica = name, url, configured = replica.url, "the configured url of a member is used");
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
        let voters = voters.iter().map(|(number, name)| {
            (*number, ReplicaInfo { name: (*name).to_owned(), url: "https://there".to_owned(), incarnation: 7 })
        });
        let membership = Membership::of_voters(voters.collect());
        Roster::of(&SnapshotMeta { position: Position { term: 1, index }, membership })
    }

    #[test]
    fn the_membership_of_the_highest_index_holds() {
        let mut known = roster(10, &[(1, "a"), (2, "b")]);
        assert!(!known.learn(roster(9, &[(1, "a")])));
        assert!(known.learn(roster(12, &[(1, "a"), (3, "c")])));
        assert!(!known.learn(roster(12, &[(1, "a"), (3, "c")])));
        assert_eq!(known.by_id("c").map(|peer| peer.number), Some(3));
        assert!(known.by_id("b").is_none());
    }

    #[test]
    fn the_configured_url_of_a_member_wins_and_that_of_another_number_does_not() {
        let config = |number| {
            let own = ReplicaConfig { id: "a".to_owned(), number, url: "https://moved".to_owned() };
            let (cluster, id, data_dir) = ("test".to_owned(), "a".to_owned(), "unused".into());
            let (replicas, tick) = (vec![own], Config::TICK);
            CheckedConfig::new(Config {
                cluster,
                id,
                data_dir,
                replicas,
                bootstrap: crate::Bootstrap::Form,
                client: None,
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
