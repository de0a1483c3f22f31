//! Forming a new store: it starts only when every initial replica answers that it is empty.
//!
//! Each replica made an incarnation when its folder was new. The first that hears from all others that they are
//! empty writes down all incarnations; the others adopt what it wrote. A replica whose folder was lost comes back with
//! another incarnation than the one written down, and stays out: it no longer knows how it voted. Where names are
//! fixed, it waits until the leader has added it as a new replica.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::Receiver;
use std::time::Duration;

use super::{Rounds, enter_store, joining, recovery, start_later};
use crate::config::OpenError;
use crate::disk::identity::{BackupMark, Formation, Identity};
use crate::disk::recover;
use crate::handle::ReplicaState;
use crate::inbox::Command;
use crate::restore;
use crate::roster::Roster;
use crate::transport::hello::{self, Hello};

/// Pause between two rounds of questions: short, as a store that starts should lead soon, and cheap.
const ROUND_PAUSE: Duration = Duration::from_millis(100);

/// The way into a store that a round of questions has found.
enum Entrance {
    /// This replica is one of those that form the store.
    Form(Formation),
    /// This replica was added, under this number, to a store that exists.
    Join(Formation, Roster, u64),
}

/// Asks until the store is formed, and starts the replica then.
pub(crate) async fn run(shared: Arc<ReplicaState>, commands: Receiver<Command>) {
    let mut rounds = Rounds::every(ROUND_PAUSE);
    let entrance = loop {
        match ask_all(&shared).await {
            Ok(entrance) => break entrance,
            Err(reason) if rounds.explains() => tracing::warn!(reason, "the store isn't formed yet"),
            Err(_) => {}
        }
        if !rounds.next(&shared).await {
            return;
        }
    };
    let enter = move |shared: &ReplicaState| match entrance {
        Entrance::Form(formation) => {
            tracing::info!(members = ?formation.members, "the store is formed");
            form(shared, formation)
        }
        Entrance::Join(formation, roster, number) => joining::join(shared, formation, roster, number),
    };
    start_later(shared, commands, enter).await;
}

/// Writes the beginning of a new store, which is the same on all its replicas.
pub(super) fn form(shared: &ReplicaState, formation: Formation) -> Result<(), OpenError> {
    let restored = formation.restored.clone();
    enter_store(shared, formation, shared.number(), |formed| {
        let path = shared.layout.root().to_owned();
        let options = recovery(shared, formed);
        match restored {
            None => recover::found(&shared.layout, &options).map_err(|source| OpenError::Recover { path, source }),
            Some(restored) => restore::found(&shared.layout, &restored, &options)
                .map_err(|source| OpenError::Restore { path, source }),
        }
    })
}

/// One round of questions: the way into the store, or everything that is missing for it.
async fn ask_all(shared: &ReplicaState) -> Result<Entrance, String> {
    let identity = shared.identity();
    let mut members: BTreeMap<String, u64> = [(identity.id.clone(), identity.incarnation)].into();
    let mut restored = identity.restored.clone();
    let mut missing = Vec::new();
    for peer in shared.config.others() {
        let hello = match hello::ask(shared, peer).await {
            Ok(hello) => hello,
            Err(error) => {
                missing.push(format!("{}: {}", peer.id, hello::describe(&error)));
                continue;
            }
        };
        if let Some(formation) = hello.formation {
            let is_founder = formation.members.get(&identity.id) == Some(&identity.incarnation);
            if is_founder || identity.restored.is_some() || !shared.config.has_fixed_names() {
                return adopt(shared, &peer.id, formation, hello.roster.as_ref()).map(Entrance::Form);
            }
            let roster = hello.roster.unwrap_or_default();
            let added = roster.by_id(&identity.id).filter(|added| added.incarnation == identity.incarnation);
            if let Some(number) = added.map(|added| added.number) {
                return Ok(Entrance::Join(formation, roster, number));
            }
            missing.push(format!(
                "{} belongs to a store, whose leader has not added this replica yet; if it has no leader because most \
                 volumes are lost, see 'When most volumes are lost' in docs/operations.md",
                peer.id
            ));
            continue;
        }
        match begin_with(restored.as_ref(), &hello) {
            Ok(agreed) => {
                restored = agreed;
                members.insert(hello.id, hello.incarnation);
            }
            Err(reason) => missing.push(format!("{}: {reason}", peer.id)),
        }
    }
    if missing.is_empty() { Ok(Entrance::Form(Formation { members, restored })) } else { Err(missing.join("; ")) }
}

/// The backup that this replica and one without a store would begin from together, if any, or why they can't.
fn begin_with(own: Option<&BackupMark>, hello: &Hello) -> Result<Option<BackupMark>, String> {
    if hello.joins {
        return Err("it is configured to join a store, and forms none".to_owned());
    }
    BackupMark::agree(own, hello.restored.as_ref())
}

/// Takes over the formation that another replica has written down, if this replica is part of it.
fn adopt(
    shared: &ReplicaState,
    from: &str,
    formation: Formation,
    roster: Option<&Roster>,
) -> Result<Formation, String> {
    let identity = shared.identity();
    if let Some(own) = &identity.restored
        && formation.restored.as_ref().is_none_or(|theirs| theirs.checksum != own.checksum)
    {
        return Err(format!(
            "this replica was restored from the backup {}, but {from} belongs to a store that was not: restore every \
             replica from the same file, or start this one with an empty folder as a new replica of that store",
            own.checksum
        ));
    }
    if let Some(lost) = lost_folder(&identity, from, Some(&formation), roster) {
        return Err(lost);
    }
    let mut ids = shared.config.ids();
    ids.sort();
    if !formation.members.keys().eq(ids.iter()) {
        return Err(format!(
            "{from} belongs to a store that was formed of {:?}, configured is {ids:?}; to join that store, configure \
             this replica to join and add it",
            formation.members
        ));
    }
    Ok(formation)
}

/// The complaint of a replica whose folder was lost: `from` knows one of this name that remembers something else.
pub(crate) fn lost_folder(
    identity: &Identity,
    from: &str,
    formation: Option<&Formation>,
    roster: Option<&Roster>,
) -> Option<String> {
    let member = roster.and_then(|roster| roster.members.iter().find(|peer| peer.id == identity.id));
    let formed = formation.and_then(|formation| formation.members.get(&identity.id)).copied();
    let known = member.map(|peer| peer.incarnation).or(formed)?;
    if known == identity.incarnation {
        return None;
    }
    let id = &identity.id;
    Some(format!(
        "the folder is new (incarnation {}), but {from} knows '{id}' as incarnation {known}: its folder was lost, and it \
         may not vote under its old id. Restore the folder; or re-join under a new id: run 'global-controller store \
         members remove --id {id} --config FILE', then give this replica an id and number that were never used, an \
         empty folder and 'join: true', start it, and run 'global-controller store members add --number NUMBER --id ID \
         --url URL --config FILE' with them. FILE is the configuration of a member of the store in both: its \
         certificate is needed, this replica's is not let in",
        identity.incarnation
    ))
}

#[cfg(test)]
mod tests {
    use store_node::Role;

    use super::*;
    use crate::disk::Layout;
    use crate::roster::Peer;

    fn identity(folder: &tempfile::TempDir) -> Identity {
        Identity::open(&Layout::new(folder.path()).unwrap(), "test", "controller-2", 2).unwrap()
    }

    fn roster(incarnation: u64) -> Roster {
        let (id, url) = ("controller-2".to_owned(), "https://there".to_owned());
        let members = vec![Peer { number: 2, id, url, incarnation, role: Role::Voter }];
        Roster { index: 7, members, ..Roster::default() }
    }

    #[test]
    fn a_replica_whose_folder_was_lost_says_what_it_found_and_how_to_join_again() {
        let folder = tempfile::tempdir().unwrap();
        let identity = identity(&folder);
        let formation = Formation { members: [("controller-2".to_owned(), 5)].into(), restored: None };
        for (formation, roster) in [(Some(&formation), None), (None, Some(&roster(5)))] {
            let said = lost_folder(&identity, "controller-1", formation, roster).unwrap();
            for words in [
                "controller-1 knows 'controller-2' as incarnation 5",
                "may not vote under its old id",
                "store members remove --id controller-2",
                "'join: true'",
                "store members add --number NUMBER --id ID --url URL --config FILE",
                "configuration of a member",
            ] {
                assert!(said.contains(words), "no '{words}' in: {said}");
            }
        }
    }

    #[test]
    fn no_store_is_formed_with_a_replica_that_is_configured_to_join() {
        let hello = |joins| Hello {
            cluster: "test".to_owned(),
            id: "controller-2".to_owned(),
            incarnation: 5,
            formation: None,
            number: 2,
            joins,
            roster: None,
            restored: None,
        };
        assert_eq!(begin_with(None, &hello(false)), Ok(None));
        let reason = begin_with(None, &hello(true)).unwrap_err();
        assert!(reason.contains("is configured to join"), "{reason}");
    }

    #[test]
    fn a_replica_that_is_known_as_it_is_or_not_at_all_lost_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let identity = identity(&folder);
        let same = roster(identity.incarnation);
        assert_eq!(lost_folder(&identity, "controller-1", None, Some(&same)), None);
        assert_eq!(lost_folder(&identity, "controller-1", None, Some(&Roster::default())), None);
        // It was formed with another replica of this name, which has been replaced by this one since.
        let formation = Formation { members: [("controller-2".to_owned(), 5)].into(), restored: None };
        assert_eq!(lost_folder(&identity, "controller-1", Some(&formation), Some(&same)), None);
    }
}
