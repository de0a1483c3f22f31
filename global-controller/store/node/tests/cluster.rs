//! Three nodes in one thread, with lost messages, crashes and slow disks.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod common;

use common::{Cluster, NO_SNAPSHOTS};
use store_node::{Input, MembershipChange, Message, MessageType, PeerMessage, ProposalOutcome, SnapshotPolicy};

#[test]
fn one_replica_acknowledges_nothing_before_its_disk_does() {
    let mut cluster = Cluster::new(1, 1, NO_SNAPSHOTS);
    cluster.elect();
    cluster.replicas.get_mut(&1).unwrap().flushing = false;
    cluster.propose(1, 7, "a");
    cluster.ticks(50);
    assert!(cluster.answers.is_empty(), "acknowledged before it was on disk");
    assert!(cluster.node(1).state().get("a").is_none());
    cluster.flush(1);
    assert!(cluster.is_committed(7));
}

#[test]
fn nothing_is_acknowledged_before_a_majority_of_disks_has_it() {
    let mut cluster = Cluster::new(3, 1, NO_SNAPSHOTS);
    let leader = cluster.elect();
    for replica in cluster.replicas.values_mut() {
        replica.flushing = false;
    }
    cluster.sent.clear();
    cluster.propose(leader, 7, "a");
    cluster.settle();
    let sent = |cluster: &Cluster, kind| cluster.sent.iter().filter(|sent| sent.get_msg_type() == kind).count();
    assert_eq!(sent(&cluster, MessageType::MsgAppend), 2, "the leader sends before its own flush");
    assert_eq!(sent(&cluster, MessageType::MsgAppendResponse), 0, "a follower answered before its flush");
    let follower = (1..=3).find(|id| *id != leader).unwrap();
    cluster.flush(follower);
    cluster.settle();
    assert_eq!(sent(&cluster, MessageType::MsgAppendResponse), 1);
    assert!(!cluster.is_committed(7), "one of three disks is no majority");
    cluster.flush(leader);
    cluster.settle();
    assert!(cluster.is_committed(7));
}

#[test]
fn heartbeats_go_on_while_all_disks_hang() {
    let mut cluster = Cluster::new(3, 1, NO_SNAPSHOTS);
    let leader = cluster.elect();
    let term = cluster.node(leader).view().term;
    for replica in cluster.replicas.values_mut() {
        replica.flushing = false;
    }
    cluster.propose(leader, 7, "a");
    cluster.ticks(200);
    assert_eq!(cluster.leaders(), vec![leader]);
    assert_eq!(cluster.node(leader).view().term, term, "a hanging disk caused an election");
}

#[test]
fn a_vote_is_not_given_before_it_is_on_disk() {
    let mut cluster = Cluster::new(3, 1, NO_SNAPSHOTS);
    let leader = cluster.elect();
    cluster.crash(leader);
    for replica in cluster.replicas.values_mut() {
        replica.flushing = false;
    }
    cluster.sent.clear();
    cluster.ticks(100);
    let votes = cluster.sent.iter().filter(|sent| {
        matches!(sent.get_msg_type(), MessageType::MsgRequestVote | MessageType::MsgRequestVoteResponse)
    });
    assert_eq!(votes.count(), 0, "a vote was asked for or given while no disk flushed");
    assert!(cluster.leaders().is_empty());
}

/// Found by the simulation: after a crash it led the same term again, and its learner kept entries of the first time.
#[test]
fn a_leader_that_votes_alone_sends_nothing_of_its_term_before_the_term_is_on_disk() {
    let mut cluster = Cluster::new(1, 1, NO_SNAPSHOTS);
    cluster.elect();
    let change = MembershipChange::AddLearner { number: 2, info: common::info(2) };
    cluster.step(1, [Input::ChangeMembership { id: 7, change }]);
    cluster.settle();
    let term = cluster.node(1).view().term;
    cluster.crash(1);
    cluster.start(1);
    cluster.replicas.get_mut(&1).unwrap().flushing = false;
    cluster.sent.clear();
    cluster.ticks(50);
    assert!(cluster.node(1).view().term > term, "it doesn't campaign");
    let of_next_term = |cluster: &Cluster| cluster.sent.iter().filter(|sent| sent.term > term).count();
    assert_eq!(of_next_term(&cluster), 0, "messages of a term left that isn't on disk");
    cluster.flush(1);
    cluster.tick();
    assert!(of_next_term(&cluster) > 0);
}

fn message(kind: MessageType, from: u64, to: u64, term: u64) -> Input {
    let mut message = Message { from, to, term, log_term: term - 1, index: 1_000, ..Message::default() };
    message.set_msg_type(kind);
    if kind == MessageType::MsgRequestVote {
        // As after a hand-over: it counts although a leader was heard from a moment ago.
        message.context = b"CampaignTransfer".to_vec().into();
    }
    Input::Message(PeerMessage::from_raft(message).unwrap())
}

/// Found by the simulation: a read that waited for the disk left with the term of a vote that still waited.
#[test]
fn a_forwarded_read_never_names_a_term_that_is_not_on_disk() {
    let mut cluster = Cluster::new(3, 1, NO_SNAPSHOTS);
    let leader = cluster.elect();
    let term = cluster.node(leader).view().term;
    let [one, other] = [1, 2].map(|offset| 1 + (leader - 1 + offset) % 3);
    cluster.replicas.get_mut(&one).unwrap().flushing = false;
    cluster.step(one, [message(MessageType::MsgRequestVote, other, one, term + 1)]);
    let first = cluster.replicas[&one].disk.waiting.back().unwrap().number;
    cluster.step(one, [message(MessageType::MsgAppend, other, one, term + 1)]);
    cluster.step(one, [Input::Read { id: 9 }]);
    cluster.step(one, [message(MessageType::MsgRequestVote, leader, one, term + 2)]);
    cluster.sent.clear();
    cluster.step(one, [Input::Persisted { number: first }]);
    let reads: Vec<_> = cluster.sent.iter().filter(|sent| sent.get_msg_type() == MessageType::MsgReadIndex).collect();
    assert!(!reads.is_empty(), "the read wasn't forwarded");
    assert!(reads.iter().all(|read| read.term == term + 1), "{reads:?}");
}

#[test]
fn a_leader_that_is_cut_off_steps_down_within_two_election_periods() {
    let mut cluster = Cluster::new(3, 1, NO_SNAPSHOTS);
    let leader = cluster.elect();
    cluster.cut.insert(leader);
    let ticks = (0..).take_while(|_| {
        cluster.tick();
        cluster.node(leader).view().leader == Some(leader)
    });
    assert!(ticks.count() <= 20);
    let next = cluster.elect();
    assert_ne!(next, leader);
}

#[test]
fn a_proposal_of_a_deposed_leader_is_replaced_and_never_applied() {
    let mut cluster = Cluster::new(3, 3, NO_SNAPSHOTS);
    let old = cluster.elect();
    cluster.cut.insert(old);
    cluster.propose(old, 7, "lost");
    cluster.settle();
    let new = cluster.elect();
    cluster.propose(new, 8, "kept");
    cluster.settle();
    assert!(cluster.is_committed(8));
    cluster.cut.clear();
    cluster.ticks(50);
    assert!(cluster.answers.contains(&(old, 7, ProposalOutcome::Replaced)), "{:?}", cluster.answers);
    for id in 1..=3 {
        assert!(cluster.node(id).state().get("lost").is_none());
        assert!(cluster.node(id).state().get("kept").is_some());
    }
}

#[test]
fn a_follower_does_not_propose_and_says_so() {
    let mut cluster = Cluster::new(3, 1, NO_SNAPSHOTS);
    let leader = cluster.elect();
    let follower = (1..=3).find(|id| *id != leader).unwrap();
    cluster.propose(follower, 7, "a");
    assert_eq!(cluster.answers, vec![(follower, 7, ProposalOutcome::NotLeader)]);
}

#[test]
fn a_read_on_a_follower_sees_what_was_acknowledged_before_it() {
    let mut cluster = Cluster::new(3, 1, NO_SNAPSHOTS);
    let leader = cluster.elect();
    let follower = (1..=3).find(|id| *id != leader).unwrap();
    cluster.propose(leader, 7, "a");
    cluster.settle();
    assert!(cluster.is_committed(7));
    cluster.step(follower, [Input::Read { id: 9 }]);
    cluster.settle();
    assert_eq!(cluster.reads, vec![(follower, 9)]);
    assert!(cluster.node(follower).state().get("a").is_some());
}

#[test]
fn a_read_on_a_leader_that_is_cut_off_is_not_served() {
    let mut cluster = Cluster::new(3, 1, NO_SNAPSHOTS);
    let old = cluster.elect();
    cluster.cut.insert(old);
    cluster.step(old, [Input::Read { id: 9 }]);
    cluster.ticks(100);
    assert!(cluster.reads.is_empty(), "a stale leader served a read");
    cluster.cut.clear();
    cluster.ticks(50);
    assert_eq!(cluster.reads, vec![(old, 9)], "the read is served once the replica is back");
}

#[test]
fn a_follower_that_missed_compacted_entries_catches_up_by_snapshot() {
    let mut cluster = Cluster::new(3, 1, SnapshotPolicy { entries: 10, bytes: u64::MAX });
    let leader = cluster.elect();
    let behind = (1..=3).find(|id| *id != leader).unwrap();
    cluster.cut.insert(behind);
    for n in 0..100 {
        cluster.propose(leader, n, &format!("k{n}"));
        cluster.settle();
    }
    let (first, _) = cluster.node(leader).log_span();
    assert!(first > cluster.applied(behind).index + 1, "the log wasn't compacted");
    cluster.cut.clear();
    cluster.ticks(100);
    assert_eq!(cluster.applied(behind), cluster.applied(leader));
    assert!(cluster.node(behind).state().iter().eq(cluster.node(leader).state().iter()));
    cluster.crash(behind);
    cluster.start(behind);
    cluster.ticks(50);
    assert_eq!(cluster.applied(behind), cluster.applied(leader));
}

#[test]
fn a_leader_that_is_about_to_stop_hands_over_without_an_election_timeout() {
    let mut cluster = Cluster::new(3, 1, NO_SNAPSHOTS);
    let old = cluster.elect();
    cluster.tick();
    cluster.tick();
    cluster.step(old, [Input::HandOver]);
    cluster.settle();
    let leaders = cluster.leaders();
    assert!(leaders.len() == 1 && leaders[0] != old, "{leaders:?}");
}

#[test]
fn semantics_39_a_replica_that_may_not_stand_hands_over_and_does_not_campaign_but_votes() {
    let mut cluster = Cluster::new(3, 1, NO_SNAPSHOTS);
    let off = cluster.elect();
    cluster.step(off, [Input::Stand(false)]);
    cluster.ticks(20);
    let second = cluster.elect();
    assert_ne!(second, off, "it handed over");
    cluster.crash(second);
    let third = cluster.elect();
    assert_ne!(third, off, "of those left it is the other one, with this one's vote");
    cluster.crash(third);
    let term = cluster.node(off).view().term;
    cluster.ticks(200);
    assert_eq!(cluster.node(off).view().term, term, "it began no election");
    cluster.step(off, [Input::Stand(true)]);
    cluster.start(second);
    cluster.elect();
}

/// The leader dies after a write that only the replica with the wrong clock holds besides it.
#[test]
fn semantics_39_a_replica_that_may_not_stand_leads_without_a_fence_until_another_has_what_only_it_knew() {
    for seed in 0..20 {
        let mut cluster = Cluster::new(3, seed, NO_SNAPSHOTS);
        let leader = cluster.elect();
        let [off, other] = [1, 2].map(|offset| 1 + (leader - 1 + offset) % 3);
        cluster.step(off, [Input::Stand(false)]);
        cluster.cut.insert(other);
        cluster.propose(leader, 1, "only here");
        cluster.settle();
        assert!(cluster.is_committed(1));
        cluster.crash(leader);
        cluster.cut.clear();
        assert_eq!(cluster.elect(), other, "seed {seed}");
        assert!(cluster.node(other).state().get("only here").is_some(), "seed {seed}");
    }
}

/// The timeout of the next election is drawn anew by whatever makes raft work between two ticks.
#[test]
fn semantics_39_a_replica_that_may_not_stand_does_not_campaign_while_others_ask_it_for_reads_and_votes() {
    for seed in 0..20 {
        for asks_for_vote in [false, true] {
            let mut cluster = Cluster::new(3, seed, NO_SNAPSHOTS);
            let leader = cluster.elect();
            let [off, other] = [1, 2].map(|offset| 1 + (leader - 1 + offset) % 3);
            cluster.step(off, [Input::Stand(false)]);
            let term = cluster.node(off).view().term;
            cluster.crash(leader);
            cluster.crash(other);
            for id in 0..100 {
                let request = if asks_for_vote {
                    message(MessageType::MsgRequestPreVote, other, off, term + 1)
                } else {
                    Input::Read { id }
                };
                cluster.step(off, [request]);
                cluster.tick();
            }
            let asked = cluster.sent.iter().any(|sent| {
                sent.from == off && sent.term > term && sent.get_msg_type() == MessageType::MsgRequestPreVote
            });
            assert!(!asked, "seed {seed}, asked for votes: {asks_for_vote}: it began an election");
        }
    }
}

#[test]
fn the_same_seed_gives_the_same_run() {
    let run = |seed| {
        let mut cluster = Cluster::new(3, seed, NO_SNAPSHOTS);
        cluster.loss_percent = 20;
        let views: Vec<_> = (0..300)
            .map(|_| {
                cluster.tick();
                (1..=3).map(|id| cluster.node(id).view()).collect::<Vec<_>>()
            })
            .collect();
        views
    };
    assert_eq!(run(5), run(5));
    assert_ne!(run(5), run(6));
}
