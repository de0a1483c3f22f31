//! The stream that an agent opens: first what it is to do now, by a linearizable read, then each change.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use crds::{AssignmentEvent, RolloutAssignment, RolloutAssignmentSpec};
use federated_store::{ReadError, Store};
use mutual_tls::Peer;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tracing::Instrument as _;

use super::{least_epoch, objects};
use crate::fault;
use crate::http::speakers;
use crate::keys::{self, Key};
use crate::mirror::{self, Mirror};
use crate::pictures::Pictures;
use crate::records::read;
use crate::world::World;

/// Sign of life on a quiet stream; an agent gives up after three missed ones.
const SIGN_OF_LIFE: Duration = Duration::from_secs(10);
/// Assignments of one page: a member has few.
const PAGE: usize = 500;
/// Lines that wait for a slow agent; beyond it the stream waits, and picks up the latest state afterwards.
const LINES: usize = 16;

/// Lines of a stream.
pub(crate) type Lines = mpsc::Receiver<Result<Bytes, std::io::Error>>;

/// Opens the stream of one member, for which `peer` speaks. The read happens before the first line, so a failure is an
/// HTTP error.
pub(crate) async fn open(world: Arc<World>, peer: Peer, member: String) -> Result<Lines, ReadError> {
    let mut wake = world.pictures.streams.subscribe(&member);
    wake.mark_unchanged();
    let initial = current(&world.pictures, &world.store, &member).await?;
    let (sender, lines) = mpsc::channel(LINES);
    tokio::spawn(async move {
        world.metrics.streams.inc();
        let stream = Stream { world: &world, peer: &peer, member: &member, sender, sent: BTreeMap::new() };
        // The agent comes back by itself, perhaps to another replica.
        let _ = stream.run(initial, &mut wake).await;
        world.metrics.streams.dec();
    });
    Ok(lines)
}

/// The assignments that the member's agent has, as of now.
///
/// Assignments of an earlier epoch are of a store that was restored or went back: what they say may be long over.
async fn current(
    pictures: &Pictures,
    store: &Store,
    member: &str,
) -> Result<Vec<(String, RolloutAssignment)>, ReadError> {
    let stored = store.get(keys::EPOCH).await?;
    let epoch = least_epoch(store, stored.and_then(|found| read(keys::EPOCH, &found.value)));
    let prefix = keys::assignments_of(member);
    let (mut found, mut after) = (Vec::new(), None::<String>);
    let revision = loop {
        let page = store.range(&prefix, after.as_deref(), PAGE).await?;
        after = page.items.last().map(|item| item.key.clone());
        for item in page.items {
            let Some(Key::Assignment { rollout, .. }) = Key::parse(&item.key) else { continue };
            let Some(mut spec) = read::<RolloutAssignmentSpec>(&item.key, &item.value) else { continue };
            if spec.fence.epoch < epoch || spec.stands_for.is_some() {
                continue;
            }
            spec.fence.generation = i64::try_from(item.revision).unwrap_or(i64::MAX);
            found.push((rollout.to_owned(), mirror::assignment(rollout, spec)));
        }
        if !page.more {
            break page.revision;
        }
    };
    if member == pictures.hub_member {
        // They lie under all members: what the mirror shows by now is as new as what was read.
        pictures.await_mirror(revision).await;
        found.extend(on_hub(pictures, &pictures.mirror(), epoch, |_, _| true));
    }
    Ok(found)
}

/// The assignments of objects on the hub, as the agent there gets them, by their names there: those that are wanted by name
/// and generation. There may be one for each member of a large fleet, so no other is copied.
fn on_hub(
    pictures: &Pictures,
    mirror: &Mirror,
    epoch: i64,
    is_wanted: impl Fn(&str, i64) -> bool,
) -> Vec<(String, RolloutAssignment)> {
    let present = mirror.on_hub().filter(|assignment| assignment.spec.fence.epoch >= epoch);
    let named = present.filter_map(|assignment| Some((assignment.spec.stands_for.as_ref()?.assignment(), assignment)));
    let wanted = named.filter(|(name, assignment)| is_wanted(name, assignment.spec.fence.generation));
    wanted.map(|(name, assignment)| (name, assignment.clone().to_hub(&pictures.hub_member))).collect()
}

/// The agent hung up, or should go to another replica.
struct StreamEnd;

struct Stream<'a> {
    world: &'a World,
    /// The caller that listens for the member.
    peer: &'a Peer,
    member: &'a str,
    sender: mpsc::Sender<Result<Bytes, std::io::Error>>,
    /// The generation that was sent last, by rollout.
    sent: BTreeMap<String, i64>,
}

impl Stream<'_> {
    async fn run(
        mut self,
        initial: Vec<(String, RolloutAssignment)>,
        wake: &mut tokio::sync::watch::Receiver<()>,
    ) -> Result<(), StreamEnd> {
        for (rollout, assignment) in initial {
            self.assign(rollout, assignment).await?;
        }
        let mut next_sign = Instant::now();
        let mut cut_off = self.world.cut_off.subscribe();
        let mut asked = self.world.pictures.streams.uploads_asked();
        let mut ask = true;
        loop {
            if *cut_off.borrow_and_update() {
                return Err(StreamEnd);
            }
            let speaks =
                speakers::check(&self.world.pictures, self.peer, self.member).map_err(|refusal| refusal.to_string());
            if let Err(why) = self.world.pictures.check_certificate(self.peer).and(speaks) {
                tracing::warn!(why, member = self.member, "a member's stream ends");
                return Err(StreamEnd);
            }
            if Instant::now() >= next_sign {
                self.line(&AssignmentEvent::Synced).await?;
                ask = true;
                next_sign = Instant::now() + SIGN_OF_LIFE;
            }
            if std::mem::take(&mut ask) && !self.world.pictures.mirror().is_uploaded(self.member) {
                self.line(&AssignmentEvent::Upload).await?;
            }
            for (rollout, assignment) in self.news() {
                self.assign(rollout, assignment).await?;
            }
            for inquiry in self.world.inquiries.take(self.member, Instant::now()) {
                self.line(&AssignmentEvent::Ask(inquiry)).await?;
            }
            tokio::select! {
                () = self.sender.closed() => return Err(StreamEnd),
                changed = wake.changed() => changed.map_err(|_| StreamEnd)?,
                changed = asked.changed() => {
                    changed.map_err(|_| StreamEnd)?;
                    ask = true;
                }
                changed = cut_off.changed() => changed.map_err(|_| StreamEnd)?,
                () = tokio::time::sleep_until(next_sign) => {}
            }
        }
    }

    /// Assignments that are newer than what was sent. The mirror may lag behind the first read, never the other way.
    fn news(&mut self) -> Vec<(String, RolloutAssignment)> {
        let mirror = self.world.pictures.mirror();
        let epoch = least_epoch(&self.world.store, mirror.epoch);
        let own = mirror
            .assignments_of(self.member)
            .filter(|(_, assignment)| assignment.spec.fence.epoch >= epoch && assignment.spec.stands_for.is_none());
        let is_news = |name: &str, generation: i64| self.sent.get(name).is_none_or(|sent| *sent < generation);
        let own = own.filter(|(name, assignment)| is_news(name, assignment.spec.fence.generation));
        let mut news: Vec<_> = own.map(|(name, assignment)| (name.clone(), assignment.clone())).collect();
        if self.member == self.world.pictures.hub_member {
            news.extend(on_hub(&self.world.pictures, &mirror, epoch, is_news));
        }
        news
    }

    async fn assign(&mut self, rollout: String, mut assignment: RolloutAssignment) -> Result<(), StreamEnd> {
        let is_understood = objects::is_understood(&self.world.pictures.mirror(), self.member, &assignment);
        if !is_understood {
            tracing::warn!(rollout, member = self.member, "an assignment is not sent: the agent is too old for it");
            return Ok(());
        }
        fault::pass(fault::Stage::Act);
        self.world.payloads.fill(&mut assignment).await.map_err(|error| {
            tracing::warn!(%error, rollout, "the objects of an assignment can't be read");
            StreamEnd
        })?;
        let generation = assignment.spec.fence.generation;
        let span = telemetry::span("assign", &assignment.spec.rollout.uid, assignment.spec.rollout.run);
        self.line(&AssignmentEvent::Assign(assignment)).instrument(span).await?;
        self.sent.insert(rollout, generation);
        Ok(())
    }

    async fn line(&self, event: &AssignmentEvent) -> Result<(), StreamEnd> {
        let mut line = serde_json::to_vec(event).map_err(|error| {
            tracing::error!(%error, "an assignment can't be encoded");
            StreamEnd
        })?;
        line.push(b'\n');
        self.sender.send(Ok(Bytes::from(line))).await.map_err(|_| StreamEnd)
    }
}

#[cfg(test)]
#[path = "stream_test.rs"]
mod tests;
