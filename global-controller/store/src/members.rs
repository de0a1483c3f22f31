//! Membership changes and the list of members, as callers see them.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use store_node::{MembershipChange, MembershipOutcome, Progress, ReplicaInfo, Role};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use crate::config::ReplicaConfig;
use crate::handle::{ReplicaState, WriteError, not_applied, unknown};
use crate::inbox::Command;
use crate::journal::listed;
use crate::roster::Roster;
use crate::transport::hello::{self, Hello};
use crate::transport::journal::Silence;
use crate::transport::{journal, members};

/// A change is answered within this time: asking a new replica who it is takes up to two seconds, an election one.
pub(crate) const CHANGE_DEADLINE: Duration = Duration::from_secs(10);
/// Pause before a change is offered again that only waits for another one.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// One replica of the store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The replica's Raft id.
    pub number: u64,
    /// The replica's name.
    pub id: String,
    /// Address of its listener.
    pub url: String,
    /// The replica's role: a voter, or a learner that only follows.
    pub role: Role,
    /// True for the leader.
    pub leader: bool,
    /// The replica's progress, where the leader knows it.
    pub progress: Option<MemberProgress>,
}

/// The progress of a replica, as its leader knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberProgress {
    /// The last entry that it is known to hold.
    pub matched: u64,
    /// Entries that it lags behind the leader.
    pub lag: u64,
    /// True when the leader heard from it lately.
    pub active: bool,
}

/// A request about the members, for the leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the names of the fields say it")]
pub enum Wish {
    /// Lists all replicas, linearizable.
    List,
    /// Adds a replica without a vote. It must run with an empty folder and be configured to join, and neither its
    /// number nor its name may ever have belonged to another replica.
    AddLearner { number: u64, id: String, url: String },
    /// Gives a learner that has caught up a vote.
    Promote { id: String },
    /// Removes a replica for good: its number and its name can't be used again. A leader hands over first.
    Remove { id: String },
}

/// A replica's answer to a [`Wish`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum WishAnswer {
    Members(Vec<Member>),
    /// Nothing was done: the replica doesn't lead.
    NotLeader,
}

impl ReplicaState {
    /// Brings a wish to the leader, wherever it is.
    pub(crate) async fn grant(&self, wish: Wish) -> Result<Vec<Member>, WriteError> {
        let deadline = Instant::now() + CHANGE_DEADLINE;
        let mut leadership = self.leadership.subscribe();
        loop {
            let leader = self.await_leader(&mut leadership, deadline).await?;
            let granted = if leader == self.config.own.id {
                self.grant_here(&wish, deadline).await?
            } else {
                members::forward(self, &leader, &wish, deadline).await?
            };
            match granted {
                WishAnswer::Members(members) => return Ok(members),
                WishAnswer::NotLeader => self.pause(&mut leadership, deadline).await?,
            }
        }
    }

    /// Grants a wish if this replica leads.
    pub(crate) async fn grant_here(&self, wish: &Wish, deadline: Instant) -> Result<WishAnswer, WriteError> {
        let change = match wish {
            Wish::List => return self.list(deadline).await,
            Wish::AddLearner { number, id, url } => self.check_newcomer(*number, id, url).await?,
            Wish::Promote { id } => MembershipChange::Promote { number: self.number_of(id)? },
            Wish::Remove { id } => MembershipChange::Remove { number: self.number_of(id)? },
        };
        self.make(change, deadline).await
    }

    /// Makes a change if this replica leads, after the one that is under way.
    pub(crate) async fn make(&self, change: MembershipChange, deadline: Instant) -> Result<WishAnswer, WriteError> {
        if let MembershipChange::Remove { number } = change {
            self.check_journal_without(number).await?;
        }
        loop {
            match self.propose(|answer| Command::ChangeMembership { change: change.clone(), answer }, deadline).await? {
                MembershipOutcome::Applied(_) => return self.list_unconfirmed(deadline).await,
                MembershipOutcome::NotLeader => return Ok(WishAnswer::NotLeader),
                MembershipOutcome::Refused { reason }
                    if !reason.is_temporary() || Instant::now() + RETRY_PAUSE >= deadline =>
                {
                    return Err(not_applied(reason.to_string()));
                }
                MembershipOutcome::Refused { .. } => tokio::time::sleep(RETRY_PAUSE).await,
                MembershipOutcome::Unknown => return Err(unknown("another leader took over")),
            }
        }
    }

    /// Refuses to let a replica go that holds a part of the journal which a majority of the others still lacks. One that
    /// can't be reached can't help them any more.
    async fn check_journal_without(&self, number: u64) -> Result<(), WriteError> {
        let listed = listed(&self.table);
        if listed.is_empty() {
            return Ok(());
        }
        let unknown = |who: &str, why: &str| {
            not_applied(format!(
                "'{who}' doesn't say which part of the journal it holds ({why}): try again in a minute"
            ))
        };
        let (own, members) = (self.number(), self.roster.borrow().members.clone());
        let (mut leaving, mut others) = (None, Vec::new());
        for peer in members.iter().filter(|peer| peer.number == number || peer.role == Role::Voter) {
            let held = if peer.number != own {
                journal::held_by(self, peer).await
            } else if self.journal.is_loaded() {
                Ok(self.journal.sound())
            } else {
                return Err(unknown(&peer.id, "it has just started"));
            };
            let held = match held {
                Ok(held) => held,
                Err(Silence::Gone) => BTreeMap::new(),
                Err(Silence::Busy(why)) => return Err(unknown(&peer.id, &why)),
            };
            if peer.number == number { leaving = Some(held) } else { others.push(held) }
        }
        let leaving = leaving.unwrap_or_default();
        let is_kept = |name: &String, digest: &String| {
            others.iter().filter(|held| held.get(name) == Some(digest)).count() > others.len() / 2
        };
        let lacking =
            listed.iter().filter(|(name, one)| leaving.get(*name) == Some(&one.digest) && !is_kept(name, &one.digest));
        match lacking.count() {
            0 => Ok(()),
            count => {
                Err(not_applied(format!("the others still fetch {count} files of the journal: try again in a minute")))
            }
        }
    }

    fn number_of(&self, id: &str) -> Result<u64, WriteError> {
        let roster = self.applied_roster();
        if roster.is_retired(id) {
            return Err(not_applied(format!("'{id}' was removed")));
        }
        let found = roster.by_id(id).map(|peer| peer.number);
        found.ok_or_else(|| not_applied(format!("'{id}' is no replica of this store")))
    }

    /// Asks a replica that is to be added who it is: it must be empty, or it might vote on what it remembers.
    async fn check_newcomer(&self, number: u64, id: &str, url: &str) -> Result<MembershipChange, WriteError> {
        let newcomer = ReplicaConfig { id: id.to_owned(), number, url: url.to_owned() };
        if !url.starts_with("https://") {
            return Err(not_applied(format!("the url '{url}' is not https")));
        }
        // Replicas that lag would tell it that it was removed.
        if self.applied_roster().is_retired(id) {
            return Err(not_applied(format!("a replica '{id}' was removed; its name is never used again")));
        }
        let asked = hello::ask(self, &newcomer).await;
        let hello = asked.map_err(|error| not_applied(format!("'{id}' at '{url}': {}", hello::describe(&error))))?;
        if let Some(reason) = unfit(&hello, number) {
            return Err(not_applied(format!("'{id}' {reason}")));
        }
        let info = ReplicaInfo { name: newcomer.id, url: newcomer.url, incarnation: hello.incarnation };
        Ok(MembershipChange::AddLearner { number, info })
    }

    async fn list(&self, deadline: Instant) -> Result<WishAnswer, WriteError> {
        self.confirm(deadline).await.map_err(|error| not_applied(error.to_string()))?;
        self.list_unconfirmed(deadline).await
    }

    async fn list_unconfirmed(&self, deadline: Instant) -> Result<WishAnswer, WriteError> {
        let (answer, answered) = oneshot::channel();
        if self.inbox.try_send(Command::Progress { answer }).is_err() {
            return Err(not_applied("the replica is overloaded or closed"));
        }
        let progress = timeout_at(deadline, answered).await.ok().and_then(Result::ok).unwrap_or_default();
        let leader = self.leadership.borrow().leader.clone();
        Ok(WishAnswer::Members(list(self.applied_roster(), &progress, leader.as_deref())))
    }
}

/// The reason why a replica that answered can't be added under this number, if there is one.
fn unfit(hello: &Hello, number: u64) -> Option<String> {
    if let Some(formation) = &hello.formation {
        return Some(format!("isn't empty: it belongs to a store formed by {:?}", formation.members));
    }
    if let Some(restored) = &hello.restored {
        return Some(format!(
            "isn't empty: it was restored from the backup {} to begin a new store",
            restored.checksum
        ));
    }
    if hello.number != number {
        return Some(format!("is configured with the number {}", hello.number));
    }
    (!hello.joins).then(|| "isn't configured to join a store".to_owned())
}

fn list(roster: Roster, progress: &[Progress], leader: Option<&str>) -> Vec<Member> {
    let last = progress.iter().map(|progress| progress.matched).max().unwrap_or(0);
    let found = |number: u64| progress.iter().find(|progress| progress.number == number);
    let members = roster.members.into_iter().map(|peer| Member {
        number: peer.number,
        leader: leader == Some(peer.id.as_str()),
        id: peer.id,
        url: peer.url,
        role: peer.role,
        progress: found(peer.number).map(|Progress { matched, active, .. }| MemberProgress {
            matched: *matched,
            lag: last - matched,
            active: *active,
        }),
    });
    members.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::identity::BackupMark;

    #[test]
    fn only_an_empty_replica_that_is_configured_to_join_is_added() {
        let hello = Hello {
            cluster: "test".to_owned(),
            id: "controller-4".to_owned(),
            incarnation: 9,
            formation: None,
            number: 4,
            joins: true,
            roster: None,
            restored: None,
        };
        assert_eq!(unfit(&hello, 4), None);
        assert_eq!(unfit(&hello, 5), Some("is configured with the number 4".to_owned()));
        let forms = Hello { joins: false, ..hello.clone() };
        assert_eq!(unfit(&forms, 4), Some("isn't configured to join a store".to_owned()));
        let restored = Hello { restored: Some(BackupMark { checksum: "sum".to_owned(), epoch: 1 }), ..hello };
        let reason = unfit(&restored, 4).unwrap_or_default();
        assert!(reason.contains("isn't empty: it was restored from the backup sum"), "{reason}");
    }
}
