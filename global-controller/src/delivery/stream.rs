//! The assignment stream that an agent opens. It sends the current assignments from a linearizable read, then every
//! change.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use crds::{AssignmentEvent, RolloutAssignment, RolloutAssignmentSpec};
use prometheus_client::metrics::gauge::Gauge;
use store::ReadError;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tracing::Instrument as _;

use super::{AssignmentSource, manifests, min_epoch};
use crate::analysis::MemberQueries;
use crate::cache::StreamWakers;
use crate::cache::mirror::{self, Mirror};
use crate::common::fault;
use crate::common::keys::{self, Key};
use crate::common::records::decode;

/// Heartbeat interval on an idle stream. An agent disconnects after three missed heartbeats.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);
/// Page size for reading assignments. A member has only a few.
const PAGE_SIZE: usize = 500;
/// Number of lines buffered for a slow agent. When the buffer is full, the stream blocks and then resumes from the
/// latest state.
const LINE_BUFFER: usize = 16;

/// The lines of a stream.
pub(crate) type Lines = mpsc::Receiver<Result<Bytes, std::io::Error>>;

/// Opens the assignment streams of this replica.
pub(crate) struct StreamService {
    pub source: AssignmentSource,
    pub wakers: Arc<StreamWakers>,
    /// Queries for the members' own Prometheus servers, which are sent on the same stream.
    pub member_queries: Arc<MemberQueries>,
    /// True if this replica has had no leader for a while. Its streams then close.
    pub partitioned: watch::Receiver<bool>,
    pub open_streams: Gauge,
}

impl StreamService {
    /// Opens the stream of a member. The initial read precedes the first line, so a failure becomes an HTTP error.
    ///
    /// `authorize` is called whenever the stream wakes. If it returns an error, the stream closes.
    pub async fn open(
        self: Arc<Self>,
        member: String,
        authorize: impl Fn() -> Result<(), String> + Send + 'static,
    ) -> Result<Lines, ReadError> {
        let mut wake = self.wakers.subscribe(&member);
        wake.mark_unchanged();
        let initial = read_assignments(&self.source, &member).await?;
        let (sender, lines) = mpsc::channel(LINE_BUFFER);
        tokio::spawn(async move {
            self.open_streams.inc();
            let stream = Stream { service: &self, member: &member, sender, sent_generations: BTreeMap::new() };
            // The agent reconnects on its own, possibly to another replica.
            let _ = stream.run(initial, &mut wake, authorize).await;
            self.open_streams.dec();
        });
        Ok(lines)
    }
}

/// Reads the current assignments of the member's agent, as (assignment name, assignment).
///
/// Assignments of an earlier epoch predate a store restore or rewind. They may be obsolete and are skipped.
async fn read_assignments(
    AssignmentSource { hub, mirror, store, .. }: &AssignmentSource,
    member: &str,
) -> Result<Vec<(String, RolloutAssignment)>, ReadError> {
    let stored = store.get(keys::EPOCH).await?;
    let epoch = min_epoch(store, stored.and_then(|entry| decode(keys::EPOCH, &entry.value)));
    let prefix = keys::assignments_of(member);
    let (mut assignments, mut after) = (Vec::new(), None::<String>);
    let revision = loop {
        let page = store.range(&prefix, after.as_deref(), PAGE_SIZE).await?;
        after = page.items.last().map(|item| item.key.clone());
        for item in page.items {
            let Some(Key::Assignment { rollout, .. }) = Key::parse(&item.key) else { continue };
            let Some(mut spec) = decode::<RolloutAssignmentSpec>(&item.key, &item.value) else { continue };
            if spec.fence.epoch < epoch || spec.on_behalf_of.is_some() {
                continue;
            }
            spec.fence.generation = i64::try_from(item.revision).unwrap_or(i64::MAX);
            assignments.push((rollout.to_owned(), mirror::build_assignment(rollout, spec)));
        }
        if !page.more {
            break page.revision;
        }
    };
    if member == hub.hub_member_name {
        // Assignments for objects on the hub are stored under the members that they are for, so read them from the
        // store mirror. After this wait the mirror is at least as new as the read above.
        mirror.wait_for(revision).await;
        assignments.extend(hub_assignments(member, &mirror.read(), epoch, |_, _| true));
    }
    Ok(assignments)
}

/// Returns the assignments for objects on the hub, named and formatted for the hub's agent. Only those that match
/// `include` by name and generation are cloned, because a large fleet may have one per member.
fn hub_assignments(
    hub_member: &str,
    mirror: &Mirror,
    epoch: i64,
    include: impl Fn(&str, i64) -> bool,
) -> Vec<(String, RolloutAssignment)> {
    let current_assignments = mirror.hub_assignments().filter(|assignment| assignment.spec.fence.epoch >= epoch);
    let named = current_assignments
        .filter_map(|assignment| Some((assignment.spec.on_behalf_of.as_ref()?.assignment_name(), assignment)));
    let included = named.filter(|(name, assignment)| include(name, assignment.spec.fence.generation));
    included.map(|(name, assignment)| (name, assignment.clone().to_hub(hub_member))).collect()
}

/// The agent disconnected or should reconnect to another replica.
struct StreamEnd;

struct Stream<'a> {
    service: &'a StreamService,
    member: &'a str,
    sender: mpsc::Sender<Result<Bytes, std::io::Error>>,
    /// The generation of the last assignment fence sent, by assignment name.
    sent_generations: BTreeMap<String, i64>,
}

impl Stream<'_> {
    async fn run(
        mut self,
        initial: Vec<(String, RolloutAssignment)>,
        wake: &mut watch::Receiver<()>,
        authorize: impl Fn() -> Result<(), String>,
    ) -> Result<(), StreamEnd> {
        for (rollout, assignment) in initial {
            self.send_assignment(rollout, assignment).await?;
        }
        let mut next_heartbeat = Instant::now();
        let mut partitioned = self.service.partitioned.clone();
        let mut upload_requests = self.service.wakers.upload_requests();
        let mut request_upload = true;
        loop {
            if *partitioned.borrow_and_update() {
                return Err(StreamEnd);
            }
            if let Err(reason) = authorize() {
                tracing::warn!(reason, member = self.member, "closing assignment stream");
                return Err(StreamEnd);
            }
            if Instant::now() >= next_heartbeat {
                self.send_event(&AssignmentEvent::Synced).await?;
                request_upload = true;
                next_heartbeat = Instant::now() + HEARTBEAT_INTERVAL;
            }
            if std::mem::take(&mut request_upload) && !self.service.source.mirror.read().has_uploaded(self.member) {
                self.send_event(&AssignmentEvent::Upload).await?;
            }
            for (rollout, assignment) in self.unsent_assignments() {
                self.send_assignment(rollout, assignment).await?;
            }
            for query in self.service.member_queries.take_unsent(self.member, Instant::now()) {
                self.send_event(&AssignmentEvent::Query(query)).await?;
            }
            tokio::select! {
                () = self.sender.closed() => return Err(StreamEnd),
                changed = wake.changed() => changed.map_err(|_| StreamEnd)?,
                changed = upload_requests.changed() => {
                    changed.map_err(|_| StreamEnd)?;
                    request_upload = true;
                }
                changed = partitioned.changed() => changed.map_err(|_| StreamEnd)?,
                () = tokio::time::sleep_until(next_heartbeat) => {}
            }
        }
    }

    /// Returns the assignments that are newer than those already sent. The mirror may lag behind the initial read,
    /// never the reverse.
    fn unsent_assignments(&mut self) -> Vec<(String, RolloutAssignment)> {
        let mirror = self.service.source.mirror.read();
        let epoch = min_epoch(&self.service.source.store, mirror.epoch);
        let own_assignments = mirror
            .assignments_of(self.member)
            .filter(|(_, assignment)| assignment.spec.fence.epoch >= epoch && assignment.spec.on_behalf_of.is_none());
        let is_unsent =
            |name: &str, generation: i64| self.sent_generations.get(name).is_none_or(|sent| *sent < generation);
        let own_assignments =
            own_assignments.filter(|(name, assignment)| is_unsent(name, assignment.spec.fence.generation));
        let mut unsent: Vec<_> = own_assignments.map(|(name, assignment)| (name.clone(), assignment.clone())).collect();
        if self.member == self.service.source.hub.hub_member_name {
            unsent.extend(hub_assignments(self.member, &mirror, epoch, is_unsent));
        }
        unsent
    }

    async fn send_assignment(&mut self, rollout: String, mut assignment: RolloutAssignment) -> Result<(), StreamEnd> {
        // The leader is about to forget an assignment that was made for an earlier binding.
        if !super::has_current_binding(&self.service.source.mirror.read(), self.member, &assignment) {
            return Ok(());
        }
        let is_supported =
            manifests::is_supported_by_agent(&self.service.source.mirror.read(), self.member, &assignment);
        if !is_supported {
            tracing::warn!(rollout, member = self.member, "assignment not sent: agent version does not support it");
            return Ok(());
        }
        fault::crash_point(fault::Stage::Act);
        self.service.source.payloads.fill_manifests(&mut assignment).await.map_err(|error| {
            tracing::warn!(%error, rollout, "failed to read the manifests of an assignment");
            StreamEnd
        })?;
        let generation = assignment.spec.fence.generation;
        let span = telemetry::span("assign", &assignment.spec.rollout.uid, assignment.spec.rollout.run);
        self.send_event(&AssignmentEvent::Assign(assignment)).instrument(span).await?;
        self.sent_generations.insert(rollout, generation);
        Ok(())
    }

    async fn send_event(&self, event: &AssignmentEvent) -> Result<(), StreamEnd> {
        let mut line = serde_json::to_vec(event).map_err(|error| {
            tracing::error!(%error, "failed to encode an assignment");
            StreamEnd
        })?;
        line.push(b'\n');
        self.sender.send(Ok(Bytes::from(line))).await.map_err(|_| StreamEnd)
    }
}

#[cfg(test)]
#[path = "stream_test.rs"]
mod tests;
