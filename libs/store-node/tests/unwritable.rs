//! Tests which replica leads while some replicas cannot write.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod common;

use common::{Cluster, NO_SNAPSHOTS};
use store_node::{DiskState, Input, Message, MessageType, PeerMessage, SnapshotPolicy};

const SEEDS: u64 = 20;

/// Returns a cluster of three, and its replicas with the leader first.
fn elected(seed: u64, snapshots: SnapshotPolicy) -> (Cluster, [u64; 3]) {
    let mut cluster = Cluster::new(3, seed, snapshots);
    let leader = cluster.elect();
    (cluster, [0, 1, 2].map(|offset| 1 + (leader - 1 + offset) % 3))
}

fn set_disks(cluster: &mut Cluster, replicas: &[u64], disk: DiskState) {
    for replica in replicas {
        cluster.step(*replica, [Input::SetDiskState(disk)]);
    }
}

#[test]
fn full_leader_hands_over_to_the_only_writable_replica_and_does_not_return() {
    for seed in 0..SEEDS {
        for writable_first in [false, true] {
            let (mut cluster, [old, second, third]) = elected(seed, NO_SNAPSHOTS);
            let (writable, full) = if writable_first { (second, third) } else { (third, second) };
            set_disks(&mut cluster, &[old, full], DiskState::Full);
            cluster.ticks(20);
            assert_eq!(cluster.leaders(), [writable], "seed {seed}");
            cluster.propose(writable, 1, "rollback");
            cluster.deliver_all();
            assert!(cluster.is_committed(1), "seed {seed}");

            let view = cluster.node(writable).view();
            for disk in [DiskState::Writable, DiskState::Full].repeat(5) {
                set_disks(&mut cluster, &[old], disk);
                cluster.ticks(30);
            }
            assert_eq!(cluster.node(writable).view(), view, "seed {seed}: a flapping follower caused an election");
        }
    }
}

#[test]
fn full_leader_does_not_hand_over_to_an_ineligible_replica() {
    for seed in 0..SEEDS {
        let (mut cluster, [old, ineligible, other]) = elected(seed, NO_SNAPSHOTS);
        cluster.step(ineligible, [Input::SetEligible(false)]);
        set_disks(&mut cluster, &[old], DiskState::Full);
        cluster.ticks(20);
        assert_eq!(cluster.leaders(), [other], "seed {seed}");
    }
}

#[test]
fn full_replica_refuses_a_transfer_and_leaves_the_election_to_a_writable_one() {
    for seed in 0..SEEDS {
        let (mut cluster, [old, full, writable]) = elected(seed, NO_SNAPSHOTS);
        set_disks(&mut cluster, &[full], DiskState::Full);
        let mut transfer = Message { from: old, to: full, term: cluster.node(old).view().term, ..Message::default() };
        transfer.set_msg_type(MessageType::MsgTimeoutNow);
        cluster.sent.clear();
        cluster.step(full, [Input::Message(PeerMessage::from_raft(transfer).unwrap())]);
        cluster.crash(old);
        assert_eq!(cluster.elect(), writable, "seed {seed}");
        let kinds = [MessageType::MsgRequestPreVote, MessageType::MsgRequestVote];
        assert!(!cluster.sent.iter().any(|sent| sent.from == full && kinds.contains(&sent.get_msg_type())));
    }
}

#[test]
fn full_replica_with_the_newest_entries_leads_until_they_are_replicated() {
    for seed in 0..SEEDS {
        let (mut cluster, [old, full, writable]) = elected(seed, NO_SNAPSHOTS);
        set_disks(&mut cluster, &[full], DiskState::Full);
        cluster.isolated.insert(writable);
        cluster.propose(old, 1, "only here");
        cluster.deliver_all();
        cluster.crash(old);
        cluster.isolated.clear();
        cluster.ticks(100);
        assert_eq!(cluster.leaders(), [writable], "seed {seed}");
        assert!(cluster.node(writable).state().get("only here").is_some(), "seed {seed}");
    }
}

#[test]
fn full_replicas_keep_a_leader_for_reads_until_one_can_write() {
    for seed in 0..SEEDS {
        let (mut cluster, all @ [old, second, third]) = elected(seed, NO_SNAPSHOTS);
        let view = cluster.node(old).view();
        set_disks(&mut cluster, &all, DiskState::Full);
        cluster.ticks(200);
        assert_eq!(cluster.node(old).view(), view, "seed {seed}");

        cluster.crash(old);
        let leader = cluster.elect();
        let follower = if leader == second { third } else { second };
        cluster.step(follower, [Input::Read { id: 1 }]);
        cluster.deliver_all();
        assert_eq!(cluster.reads, [(follower, 1)], "seed {seed}");

        set_disks(&mut cluster, &[follower], DiskState::Writable);
        cluster.ticks(20);
        assert_eq!(cluster.leaders(), [follower], "seed {seed}");
    }
}

#[test]
fn stalled_follower_gets_no_data_until_it_can_write() {
    for snapshots in [NO_SNAPSHOTS, SnapshotPolicy { entries: 3, bytes: u64::MAX }] {
        let (mut cluster, [leader, stalled, _]) = elected(1, snapshots);
        set_disks(&mut cluster, &[stalled], DiskState::Stalled);
        cluster.ticks(2);
        let before = cluster.applied(stalled);
        for id in 0..20 {
            cluster.propose(leader, id, "key");
            cluster.tick();
            assert!(cluster.is_committed(id));
        }
        assert_eq!(cluster.applied(stalled), before);
        assert!(cluster.node(stalled).view().stalled);

        set_disks(&mut cluster, &[stalled], DiskState::Writable);
        cluster.ticks(10);
        assert_eq!(cluster.applied(stalled), cluster.applied(leader));
        assert!(!cluster.node(stalled).view().stalled);
    }
}
