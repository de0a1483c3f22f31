//! The leader's judgement of who is heard: noticed when it changes, written down, told.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use federated_store::{MAX_OPERATIONS, Op, Store, TermFence};
use rollout_core::Reachability;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::SILENT_AFTER;
use crate::bus::Notice;
use crate::pictures::Pictures;
use crate::records::{ReachRecord, put};
use crate::{clock, keys};

/// The time between two looks at the clock: silence is noticed this much late at most.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// The pause after a write that failed.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// Keys that say something of a member as such.
const KEYS: usize = 4;

/// Judges while this replica leads.
pub(crate) async fn run(pictures: Arc<Pictures>, store: Store, fence: TermFence, stop: CancellationToken) {
    tokio::select! {
        () = stop.cancelled() => {}
        () = notice_silence(&pictures) => {}
        () = write_down(&pictures, &store, fence) => {}
    }
}

/// Sends the notices that only the clock brings about. It never waits for the store: decisions rely on them.
async fn notice_silence(pictures: &Pictures) {
    let mut grace_until = pictures.presence().grace_until();
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        let now = Instant::now();
        for member in pictures.note_silence(now) {
            tracing::warn!(member, "the member's agent is silent");
        }
        if grace_until.take_if(|until| *until <= now).is_some() {
            // Whoever was never heard in this term turns from unknown to silent.
            pictures.bus.send(Notice::Everything);
        }
    }
}

/// Writes down what differs from what is written.
async fn write_down(pictures: &Pictures, store: &Store, fence: TermFence) {
    let mut changes = pictures.bus.subscribe();
    let mut unwritten = BTreeSet::new();
    loop {
        let dirty = if unwritten.is_empty() { changes.next(Duration::ZERO, None).await } else { changes.take_dirty() };
        // The first list of the hub brings a notice of everything.
        if !pictures.hub().is_complete() {
            continue;
        }
        unwritten.extend(dirty.members);
        if dirty.everything {
            unwritten.extend(pictures.hub().members().map(|(name, _)| name.clone()));
            unwritten.extend(pictures.mirror().members().cloned());
        }
        let (names, operations) = take_batch(pictures, &mut unwritten);
        if !operations.is_empty()
            && let Err(error) = store.txn(Some(fence), Vec::new(), operations).await
        {
            tracing::warn!(%error, "failed to write down who is heard; trying again");
            unwritten.extend(names);
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}

/// Takes members out until their operations fill one transaction. Those whose record is right take no room in it.
fn take_batch(pictures: &Pictures, unwritten: &mut BTreeSet<String>) -> (Vec<String>, Vec<Op>) {
    let (mut names, mut batch) = (Vec::new(), Vec::new());
    while batch.len() + KEYS <= MAX_OPERATIONS
        && let Some(name) = unwritten.pop_first()
    {
        batch.extend(operations(pictures, &name));
        names.push(name);
    }
    (names, batch)
}

fn operations(pictures: &Pictures, name: &str) -> Vec<Op> {
    if pictures.hub().member(name).is_none() {
        // Still heard: kept until it falls silent, for its MemberCluster may come (again), and agents introduce
        // themselves once. Its silence brings us back here.
        if pictures.presence().age(name, Instant::now()).is_some_and(|age| age < SILENT_AFTER) {
            // Who deletes its MemberCluster says that it is not to be believed.
            let ahead = pictures.mirror().is_ahead(name).then(|| Op::Delete { key: keys::ahead(name) });
            return ahead.into_iter().collect();
        }
        let known = pictures.mirror().member(name).is_some();
        pictures.presence().forget(name);
        let keys: [String; KEYS] =
            [keys::info(name), keys::reach(name), keys::upload_complete(name), keys::ahead(name)];
        let gone = keys.map(|key| Op::Delete { key });
        return if known { gone.into() } else { Vec::new() };
    }
    let reachable = match pictures.reachability(name) {
        Reachability::Unknown => return Vec::new(),
        Reachability::Reachable => true,
        Reachability::Unreachable => false,
    };
    let written = pictures.mirror().member(name).and_then(|member| member.reach.as_ref().map(|reach| reach.reachable));
    if written == Some(reachable) {
        return Vec::new();
    }
    let now = clock::now_millis();
    let age = pictures.presence().age(name, Instant::now());
    let last_heard = age.map_or(0, |age| now.saturating_sub_unsigned(clock::millis(age)));
    put(keys::reach(name), &ReachRecord { reachable, since: now, last_heard }).into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_world::{commit, names, pictures};

    /// Writes as the judge does; answers the number of operations in each transaction.
    fn write_all(pictures: &Pictures, members: &[String]) -> Vec<usize> {
        let (mut unwritten, mut sizes) = (members.iter().cloned().collect::<BTreeSet<_>>(), Vec::new());
        while !unwritten.is_empty() {
            let (_, operations) = take_batch(pictures, &mut unwritten);
            sizes.push(operations.len());
            commit(pictures, operations);
        }
        sizes
    }

    #[test]
    fn the_last_member_of_a_large_fleet_does_not_wait_behind_those_whose_record_is_right() {
        let members = names(201);
        let pictures = pictures(&members);
        pictures.begin_term();
        members[..200].iter().for_each(|member| pictures.hear_here(member));
        assert_eq!(write_all(&pictures, &members), [97, 97, 6]);
        pictures.hear_here(&members[200]);
        assert_eq!(write_all(&pictures, &members), [1]);
    }

    #[test]
    fn the_records_of_a_deleted_member_stay_while_its_agent_is_heard() {
        let members = names(1);
        let (pictures, member) = (pictures(&members), members[0].as_str());
        pictures.begin_term();
        pictures.hear_here(member);
        write_all(&pictures, &members);
        pictures.change_hub(|hub| hub.remove_member(member));
        assert_eq!(write_all(&pictures, &members), [0]);
        pictures.presence().forget(member);
        assert_eq!(write_all(&pictures, &members), [KEYS]);
        assert_eq!(pictures.mirror().member(member), None);
    }
}

#[cfg(test)]
#[path = "judge_test.rs"]
mod judge_test;
