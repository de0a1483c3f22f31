//! The pictures that a replica has in memory: of the hub, of the store, and of who is heard. Everything that is decided,
//! published or shown is computed from them, without a store or a client.
//!
//! Whoever changes a picture sends its notice on the bus before the lock is released: a reader that has seen the change
//! finds the notice, too. Locks are taken in this order: facts, hub, mirror, presence.

mod claims;
mod look;
mod members;
mod streams;

use std::collections::BTreeSet;
use std::sync::atomic::AtomicI64;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard};

use arc_swap::ArcSwap;
use crds::RolloutAssignment;
use federated_store::KeyChange;
use mutual_tls::{Peer, Role};
use tokio::sync::watch;
use tokio::time::Instant;

pub(crate) use look::Look;

use crate::bus::{Bus, Notice};
use crate::config::Settings;
use crate::hub::HubCache;
use crate::incidents::Incidents;
use crate::mirror::Mirror;
use crate::presence::Presence;
use members::FactsCache;
use streams::Streams;

/// Members that must know of assignments which the store never gave before all others are stopped for it.
const WITNESSES: usize = 2;

/// The pictures of hub, store and presence, and the notices of their changes.
pub(crate) struct Pictures {
    /// Name of the member that is the hub itself.
    pub hub_member: String,
    /// Notices of changes, for tasks.
    pub bus: Bus,
    /// Notices of changes, for agents' streams.
    pub streams: Streams,
    /// Objects of the hub that can't be worked with.
    pub incidents: Incidents,
    /// A number that rises when the hub is to be listed afresh.
    pub relist: watch::Sender<u64>,
    /// The time at which this replica began to decide, in milliseconds since the Unix epoch; 0 while it doesn't.
    pub judging_since: AtomicI64,
    settings: ArcSwap<Settings>,
    hub: RwLock<HubCache>,
    mirror: RwLock<Mirror>,
    /// Revision of the mirror; 0 while it was never filled.
    mirrored: watch::Sender<u64>,
    presence: Mutex<Presence>,
    facts: Mutex<FactsCache>,
}

impl Pictures {
    pub fn new(hub_member: String, settings: Settings, incidents: Incidents) -> Self {
        let bus = Bus::new();
        Self {
            hub_member,
            facts: Mutex::new(FactsCache::new(&bus)),
            bus,
            streams: Streams::default(),
            incidents,
            relist: watch::Sender::new(0),
            judging_since: AtomicI64::new(0),
            settings: ArcSwap::from_pointee(settings),
            hub: RwLock::default(),
            mirror: RwLock::default(),
            mirrored: watch::Sender::new(0),
            presence: Mutex::default(),
        }
    }

    pub fn settings(&self) -> Arc<Settings> {
        self.settings.load_full()
    }

    pub fn set_settings(&self, settings: Settings) {
        self.settings.store(Arc::new(settings));
        self.bus.send(Notice::Everything);
    }

    /// The hub's objects.
    pub fn hub(&self) -> RwLockReadGuard<'_, HubCache> {
        self.hub.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes the picture of the hub; `change` answers who has to look.
    pub fn change_hub(&self, change: impl FnOnce(&mut HubCache) -> Vec<Notice>) {
        let mut hub = self.hub.write().unwrap_or_else(PoisonError::into_inner);
        self.announce(change(&mut hub));
    }

    /// Notes that this replica leads from now on: what the hub said before may be old news, so it is listed afresh, and
    /// until then nothing goes forward (rule 38).
    pub fn begin_term(&self) {
        let now = Instant::now();
        self.change_hub(|hub| {
            hub.begin_term(now);
            self.presence().begin_term(now);
            vec![Notice::Everything]
        });
        self.relist.send_modify(|asked| *asked += 1);
    }

    /// Notes that this replica leads no longer: the store says again who is heard.
    pub fn end_term(&self) {
        let mut presence = self.presence();
        presence.end_term();
        self.bus.send(Notice::Everything);
    }

    /// The store's content. Held briefly: nothing waits while it is.
    pub fn mirror(&self) -> RwLockReadGuard<'_, Mirror> {
        self.mirror.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn replace_mirror(&self, read: Mirror) {
        self.change_mirror(|mirror| {
            *mirror = read;
            self.streams.wake_all();
            vec![Notice::Everything]
        });
    }

    /// Takes up one revision, whole.
    pub fn apply_to_mirror(&self, changes: &[KeyChange], revision: u64) {
        self.change_mirror(|mirror| {
            let notices: Vec<Notice> = changes.iter().flat_map(|change| mirror.apply(change, revision)).collect();
            mirror.revision = revision;
            for notice in &notices {
                if matches!(notice, Notice::Assignment { member, rollout } if mirror.is_on_hub(member, rollout)) {
                    self.streams.wake(&self.hub_member);
                }
            }
            notices
        });
    }

    /// True if the mirror was ever filled.
    pub fn is_mirrored(&self) -> bool {
        self.mirror().epoch.is_some() || *self.mirrored.borrow() > 0
    }

    /// Waits until the mirror shows this revision.
    pub async fn await_mirror(&self, revision: u64) {
        let mut mirrored = self.mirrored.subscribe();
        // The sender lives as long as self.
        let _ = mirrored.wait_for(|reached| *reached >= revision).await;
    }

    pub fn presence(&self) -> MutexGuard<'_, Presence> {
        lock(&self.presence)
    }

    /// Notes that members were heard by another replica, each so many milliseconds ago.
    pub fn hear_elsewhere(&self, ages: impl IntoIterator<Item = (String, u64)>) {
        let (mut presence, now) = (self.presence(), Instant::now());
        for (name, age_millis) in ages {
            let at = now.checked_sub(std::time::Duration::from_millis(age_millis));
            if at.is_some_and(|at| presence.hear(&name, at, now)) {
                self.bus.send(Notice::Member { name });
            }
        }
    }

    /// Notes that a member's agent has spoken to this replica.
    pub fn hear_here(&self, member: &str) {
        let mut presence = self.presence();
        if presence.hear_here(member, Instant::now()) {
            self.bus.send(Notice::Member { name: member.to_owned() });
        }
    }

    /// Notes which members have turned silent by now, and answers them.
    pub fn note_silence(&self, now: Instant) -> Vec<String> {
        let mut presence = self.presence();
        let silent = presence.take_expired(now);
        for name in &silent {
            self.bus.send(Notice::Member { name: name.clone() });
        }
        silent
    }

    /// The epoch that members prove the store to have had before, if they do: they know of assignments that it never
    /// gave since it has the present `epoch`. Two must say so, as one alone could stop all others by a lie, and only
    /// the only one of its hub speaks for everybody; the epoch is one that each of them has seen, or passed.
    pub fn told_epoch(&self, epoch: i64) -> Option<i64> {
        let hub = self.hub();
        let mirror = self.mirror();
        let witnesses = mirror.ahead(epoch).filter(|(name, _)| hub.member(name).is_some());
        let mut told: Vec<i64> = witnesses.map(|(_, ahead)| ahead.fence.epoch).collect();
        told.sort_unstable_by_key(|epoch| std::cmp::Reverse(*epoch));
        let needed = hub.members().take(WITNESSES).count();
        told.get(needed.checked_sub(1)?).copied()
    }

    /// Checks that a member is one of this fleet; if not, says why. As long as the hub was not read, all are.
    pub fn check_member(&self, name: &str) -> Result<(), String> {
        let hub = self.hub();
        if !hub.is_complete() || hub.member(name).is_some() {
            return Ok(());
        }
        Err(format!(
            "the hub has no MemberCluster '{name}': to let this cluster join run kubectl clusterrollout enroll {name}"
        ))
    }

    /// Checks that a certificate still speaks for its member; if not, says why.
    pub fn check_certificate(&self, peer: &Peer) -> Result<(), String> {
        if peer.role != Role::Member {
            return Ok(());
        }
        self.check_member(&peer.name)?;
        let latest = self.mirror().enrolment(&peer.name).map_or(0, |latest| latest.enrolled_at);
        // Those that others have made tell no time: whoever trusts such an authority has said so.
        if peer.enrolled_at == 0 || peer.enrolled_at >= latest {
            return Ok(());
        }
        Err(format!("member '{}' was enrolled anew: this certificate is of an earlier time, and not valid", peer.name))
    }

    /// The member whose agent has an assignment of this one: the member itself, or the hub.
    pub fn speaker<'a>(&'a self, member: &'a str, assignment: &RolloutAssignment) -> &'a str {
        if assignment.spec.stands_for.is_some() { &self.hub_member } else { member }
    }

    /// Uids of all rollouts, of the hub and of the store. One lock after the other: nobody holds two of them in the
    /// other order.
    pub fn rollouts(&self) -> BTreeSet<String> {
        let mut uids: BTreeSet<_> = self.hub().uids().cloned().collect();
        uids.extend(self.mirror().rollouts().cloned());
        uids
    }

    fn change_mirror(&self, change: impl FnOnce(&mut Mirror) -> Vec<Notice>) {
        let mut mirror = self.mirror.write().unwrap_or_else(PoisonError::into_inner);
        self.announce(change(&mut mirror));
        let (revision, recovery) = (mirror.revision, mirror.recovery);
        drop(mirror);
        self.streams.ask_for_uploads(recovery.map_or(0, |recovery| recovery.epoch));
        self.mirrored.send_replace(revision);
    }

    fn announce(&self, notices: Vec<Notice>) {
        for notice in notices {
            // The stream of a member that is gone, or was enrolled anew, ends.
            if let Notice::Assignment { member, .. } | Notice::Member { name: member } = &notice {
                self.streams.wake(member);
            }
            self.bus.send(notice);
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // What is guarded is changed in single steps: a panic elsewhere can't have left it half done.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
#[path = "pictures/pictures_test.rs"]
mod tests;
