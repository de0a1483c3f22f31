//! The node thread: feeds commands and ticks to the node and dispatches its outputs.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, SyncSender};
use std::time::Instant;

use store_node::{
    Batch, DiskState, Input, MembershipOutcome, Node, Outputs, ProposalOutcome, ReplicaView, RequestId, SharedTable,
};
use tokio::sync::oneshot;

use crate::api::{Leadership, ReadError};
use crate::embedded::replica::ReplicaState;
use crate::embedded::replica::inbox::Command;
use crate::embedded::threads::background::BackgroundTask;
use crate::embedded::transport::Links;

/// Maximum commands per step. Their proposals share one WAL batch and one message per follower.
const MAX_COMMANDS_PER_STEP: usize = 1024;
/// Maximum peer messages per step. Each can hold 1 MiB of entries, and a step's entries go into one WAL write.
const MAX_MESSAGES_PER_STEP: usize = 64;
/// Maximum ticks to catch up on after the thread stalled. More would trigger elections only because of the stall.
const MAX_CATCH_UP_TICKS: u32 = 3;
/// Ticks that a closing leader waits for the leadership transfer: the maximum election timeout.
const TRANSFER_TIMEOUT_TICKS: u32 = 20;

pub(crate) struct NodeThread {
    pub(crate) node: Node<SharedTable>,
    pub(crate) commands: Receiver<Command>,
    pub(crate) batches: Sender<Batch>,
    pub(crate) tasks: SyncSender<BackgroundTask>,
    pub(crate) links: Links,
    pub(crate) shared: Arc<ReplicaState>,
    pub(crate) requests: Requests,
}

/// Requests that are waiting for a response. `snapshot` holds the index, file and reply channel of the snapshot
/// received in this step.
#[derive(Default)]
pub(crate) struct Requests {
    last_id: RequestId,
    txns: HashMap<RequestId, oneshot::Sender<ProposalOutcome>>,
    reads: HashMap<RequestId, oneshot::Sender<Result<(), ReadError>>>,
    changes: HashMap<RequestId, oneshot::Sender<MembershipOutcome>>,
    snapshot: Option<(u64, PathBuf, oneshot::Sender<()>)>,
}

impl Requests {
    fn next_id(&mut self) -> RequestId {
        self.last_id += 1;
        self.last_id
    }

    fn reply(
        &mut self,
        proposals: Vec<(RequestId, ProposalOutcome)>,
        changes: Vec<(RequestId, MembershipOutcome)>,
        reads: &[RequestId],
        expired_reads: &[RequestId],
    ) {
        for (id, outcome) in proposals {
            if let Some(reply) = self.txns.remove(&id) {
                let _ = reply.send(outcome);
            }
        }
        for (id, outcome) in changes {
            if let Some(reply) = self.changes.remove(&id) {
                let _ = reply.send(outcome);
            }
        }
        for (ids, reply) in [(reads, Ok(())), (expired_reads, Err(ReadError::Unavailable))] {
            for waiting in ids.iter().filter_map(|id| self.reads.remove(id)) {
                let _ = waiting.send(reply.clone());
            }
        }
    }
}

impl NodeThread {
    /// Runs until the store is closed or aborted.
    pub(crate) fn run(mut self) {
        let _guard = crate::fatal::PanicGuard("node");
        // Connections, watchers and journal maintenance stop with the node.
        let _closing = self.shared.closed.clone().drop_guard();
        self.step(if self.is_sole_voter() { vec![Input::StartElection] } else { Vec::new() });
        let tick = self.shared.config.inner.tick;
        let mut next_tick = Instant::now() + tick;
        let mut closing_ticks_left: Option<u32> = None;
        let mut disk = DiskState::Writable;
        loop {
            let mut inputs = Vec::new();
            let close = self.collect_inputs(next_tick, &mut inputs);
            let previous_disk = std::mem::replace(&mut disk, self.shared.disk_state());
            if disk != previous_disk {
                self.log_disk_state(disk);
                inputs.insert(0, Input::SetDiskState(disk));
            }
            if self.shared.aborted.load(Ordering::Relaxed) {
                return;
            }
            if close && closing_ticks_left.is_none() {
                closing_ticks_left = Some(TRANSFER_TIMEOUT_TICKS);
                inputs.push(Input::TransferLeadership);
            }
            let now = Instant::now();
            if now >= next_tick {
                if !self.shared.removed.load(Ordering::Relaxed) {
                    inputs.push(Input::Tick);
                }
                next_tick = (next_tick + tick).max(now.checked_sub(tick * MAX_CATCH_UP_TICKS).unwrap_or(now));
                closing_ticks_left = closing_ticks_left.map(|left| left.saturating_sub(1));
            }
            self.step(inputs);
            self.sync_membership();
            if closing_ticks_left.is_some_and(|left| left == 0 || self.can_stop()) {
                self.shared.leadership.send_replace(Leadership::default());
                return;
            }
        }
    }

    fn log_disk_state(&self, disk: DiskState) {
        let problem = self.shared.write_error();
        match disk {
            DiskState::Writable => tracing::info!("this replica can write again"),
            DiskState::Full => tracing::error!(problem, "this replica cannot write; it leads only if no other can"),
            DiskState::Stalled => tracing::error!(problem, "this replica cannot write; it stores no more entries"),
        }
    }

    /// Returns true if this replica is the only voter.
    fn is_sole_voter(&self) -> bool {
        self.node.membership().voters.keys().eq([&self.shared.raft_id()])
    }

    /// Updates the connections and the published leader after the roster (the newest known membership) changed, whether
    /// through the log or a peer.
    fn sync_membership(&mut self) {
        if self.links.sync_if_changed() {
            self.publish_leadership(self.node.view());
        }
    }

    fn publish_leadership(&self, view: ReplicaView) {
        let leadership = Leadership::from_view(&self.shared.roster.borrow(), view);
        let removed = self.shared.removed.load(Ordering::Relaxed);
        self.shared.leadership.send_replace(if removed { Leadership::default() } else { leadership });
    }

    /// Returns true if no transaction is pending and no leadership transfer is needed.
    fn can_stop(&self) -> bool {
        self.requests.txns.is_empty() && (!self.node.is_leader() || self.is_sole_voter())
    }

    /// Collects queued commands, waiting for one until the next tick. Returns true if the store should close.
    fn collect_inputs(&mut self, deadline: Instant, inputs: &mut Vec<Input>) -> bool {
        let mut close = false;
        let mut messages = 0;
        let wait = deadline.saturating_duration_since(Instant::now());
        let mut next = match self.commands.recv_timeout(wait) {
            Ok(command) => Some(command),
            Err(RecvTimeoutError::Timeout) => None,
            // All senders are gone.
            Err(RecvTimeoutError::Disconnected) => return true,
        };
        while let Some(command) = next {
            messages += usize::from(matches!(command, Command::Message(_)));
            match command {
                Command::Close => close = true,
                Command::Progress { reply } => drop(reply.send(self.node.progress())),
                command => inputs.extend(self.convert_command(command)),
            }
            if inputs.len() >= MAX_COMMANDS_PER_STEP
                || messages >= MAX_MESSAGES_PER_STEP
                || self.requests.snapshot.is_some()
            {
                break;
            }
            next = self.commands.try_recv().ok();
        }
        close
    }

    /// Converts a command to a node input. Returns `None` for commands that the node does not handle.
    fn convert_command(&mut self, command: Command) -> Option<Input> {
        let input = match command {
            Command::Message(message) => Input::Message(message),
            Command::Txn { txn, reply } => {
                let id = self.requests.next_id();
                self.requests.txns.insert(id, reply);
                Input::Propose { id, txn }
            }
            Command::ChangeMembership { change, reply } => {
                let id = self.requests.next_id();
                self.requests.changes.insert(id, reply);
                Input::ChangeMembership { id, change }
            }
            Command::Read { reply } => {
                let id = self.requests.next_id();
                self.requests.reads.insert(id, reply);
                Input::Read { id }
            }
            Command::Persisted(number) => Input::Persisted { number },
            Command::Unreachable(peer) => Input::Unreachable { peer },
            Command::SnapshotReceived { message, table, file, reply } => {
                let index = message.meta().position.index;
                self.shared.received_snapshots.offer(index, &file);
                self.requests.snapshot = Some((index, file, reply));
                Input::Snapshot { message, table }
            }
            Command::SnapshotSent { peer, delivered } => Input::SnapshotSent { peer, delivered },
            Command::SnapshotTaken(meta) => Input::SnapshotTaken(meta),
            Command::SnapshotFailed => Input::SnapshotFailed,
            Command::SetEligible(eligible) => Input::SetEligible(eligible),
            Command::Close | Command::Progress { .. } => return None,
        };
        Some(input)
    }

    fn step(&mut self, mut inputs: Vec<Input>) {
        loop {
            let outputs = match self.node.step(inputs) {
                Ok(outputs) => outputs,
                Err(error) => crate::fatal::abort("fatal replica error", &error),
            };
            inputs = self.dispatch_outputs(outputs);
            if inputs.is_empty() {
                return;
            }
        }
    }

    /// Dispatches the node's outputs. Returns the inputs that must be fed back immediately.
    fn dispatch_outputs(&mut self, outputs: Outputs) -> Vec<Input> {
        let Outputs {
            messages,
            batches,
            proposals,
            membership_responses,
            membership,
            reads,
            expired_reads,
            changes,
            restored_revision,
            view,
            snapshots,
            snapshot_due,
            repaired,
        } = outputs;
        if membership.is_some() {
            // Connect to new replicas before sending them messages. Connections to removed replicas close after this
            // step.
            self.shared.update_roster(self.shared.applied_roster());
            self.links.connect_new_replicas();
        }
        // Reporting dropped messages makes raft probe the peer instead of waiting for a response.
        let unreachable_peers = self.links.send(messages);
        let mut inputs: Vec<_> = unreachable_peers.into_iter().map(|peer| Input::Unreachable { peer }).collect();
        self.finish_snapshot_receipt(&batches);
        for batch in batches {
            // An error means that the writer has exited, which only happens when the process exits or the store is
            // aborted.
            let _ = self.batches.send(batch);
        }
        if let Some(revision) = restored_revision {
            self.shared.history.reset(revision);
        }
        self.shared.history.extend(changes);
        self.requests.reply(proposals, membership_responses, &reads, &expired_reads);
        for request in snapshots {
            self.links.send_snapshot(request);
        }
        if snapshot_due && self.tasks.try_send(BackgroundTask::Snapshot).is_err() {
            tracing::warn!("background queue is full; snapshot postponed");
            inputs.push(Input::SnapshotFailed);
        }
        if repaired && self.tasks.try_send(BackgroundTask::FinishRepair).is_err() {
            tracing::warn!("background queue is full; the completed repair repeats at the next start");
        }
        if let Some(view) = view {
            self.publish_leadership(view);
        }
        inputs
    }

    /// Deletes the file of a received snapshot that raft did not accept, and responds to the sender.
    fn finish_snapshot_receipt(&mut self, batches: &[Batch]) {
        let Some((index, file, reply)) = self.requests.snapshot.take() else { return };
        let accepted =
            batches.iter().any(|batch| batch.snapshot.as_ref().is_some_and(|meta| meta.position.index == index));
        if !accepted {
            self.shared.received_snapshots.withdraw(index, &file);
            if let Err(error) = std::fs::remove_file(&file) {
                tracing::warn!(%error, "failed to remove an unused snapshot");
            }
        }
        let _ = reply.send(());
    }
}
