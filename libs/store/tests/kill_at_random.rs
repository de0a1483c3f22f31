//! Kills replicas with SIGKILL at random while clients write through all of them, then audits every write.
//!
//! `KILL_ROUNDS` sets the number of kills, about one per second. `SEED` chooses their victims and intervals.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod common;

use std::sync::Arc;
use std::time::Duration;

use common::ledger::Ledger;
use common::process_cluster::{ProcessCluster, ProcessClusterConfig};
use common::protocol::{PARTITION, Request, Response};
use common::{clients, eventually};

const DEFAULT_ROUNDS: u64 = 18;
/// Together with the burst and the restart, this gives about one kill per second.
const KILL_INTERVAL: Duration = Duration::from_millis(800);
/// Duration of the write burst before each kill.
const BURST: Duration = Duration::from_millis(100);
/// Clients per replica that write their own keys, and that compare-and-set shared counters.
const WRITERS: usize = 6;
const COUNTERS: usize = 2;
/// Small, so that kills also hit snapshots and compaction.
const SNAPSHOT_ENTRIES: u64 = 1_000;

/// Which replicas are killed at a time.
#[derive(Clone, Copy)]
enum Victims {
    One,
    All,
}

#[tokio::test(flavor = "multi_thread")]
async fn killing_random_replicas_loses_and_duplicates_no_write() {
    common::replica::run_if_replica_process().await;
    let test = "killing_random_replicas_loses_and_duplicates_no_write";
    kill_replicas_under_load(test, Victims::One).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn killing_all_replicas_loses_and_duplicates_no_write() {
    common::replica::run_if_replica_process().await;
    let test = "killing_all_replicas_loses_and_duplicates_no_write";
    kill_replicas_under_load(test, Victims::All).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn killing_replicas_during_sealing_loses_no_journal_record() {
    /// A time in 2100, so that no record expires.
    const START_MILLIS: u64 = 4_102_444_800_000;
    const RECORDS: u64 = 1_500;
    common::replica::run_if_replica_process().await;
    let test = "killing_replicas_during_sealing_loses_no_journal_record";
    let mut random = seeded_random();
    let cluster =
        ProcessCluster::new(&ProcessClusterConfig { cluster: "test", test, snapshot_entries: 200, traced: false });
    cluster.start_all().await;
    for at in START_MILLIS..START_MILLIS + RECORDS {
        // Writing a record twice is idempotent.
        let record = vec![(PARTITION.key(at, "run"), "run ".repeat(50))];
        eventually(async || match cluster.replicas[0].txn(None, Vec::new(), record.clone()).await {
            Response::Committed { .. } => Ok(()),
            other => Err(format!("{other:?}")),
        })
        .await;
        if at % 100 == 50 {
            // Choices 0 to 2 kill that replica, and choice 3 kills all replicas.
            let choice = random.below(4);
            let victims = cluster.replicas.get(choice..=choice).unwrap_or(&cluster.replicas);
            for victim in victims {
                victim.kill();
            }
            for victim in victims {
                victim.start();
                victim.wait_until_serving().await;
            }
        }
    }
    let written: Vec<u64> = (START_MILLIS..START_MILLIS + RECORDS).rev().collect();
    for replica in &cluster.replicas {
        let times = eventually(async || match replica.request(Request::Journal).await {
            Response::Journal { times, missing_files: 0 } => Ok(times),
            other => Err(format!("{other:?}")),
        });
        assert_eq!(times.await, written);
    }
    let sealed = cluster.replicas[0].dir().join("journal").read_dir().unwrap().count();
    assert!(sealed > 1, "too few journal files were sealed");
}

fn read_number(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name} is not a number: '{text}'")))
}

fn seeded_random() -> Random {
    // The generator must not start at zero, and needs high bits to vary its first numbers.
    Random(read_number("SEED").unwrap_or(0) ^ 0x9e37_79b9_7f4a_7c15)
}

async fn kill_replicas_under_load(test: &'static str, victims: Victims) {
    let mut random = seeded_random();
    let cluster = ProcessCluster::new(&ProcessClusterConfig {
        cluster: "test",
        test,
        snapshot_entries: SNAPSHOT_ENTRIES,
        traced: false,
    });
    cluster.start_all().await;
    cluster.leader(|_, _| true).await;
    let ledger = Arc::new(Ledger::new());
    let clients = clients::start(&cluster, &ledger, WRITERS, COUNTERS);
    let mut kills = 0;
    for _ in 0..read_number("KILL_ROUNDS").unwrap_or(DEFAULT_ROUNDS) {
        // Add jitter, so that kills do not synchronize with any periodic activity.
        tokio::time::sleep(KILL_INTERVAL.mul_f64(0.7 + 0.6 * random.fraction())).await;
        clients.full_speed(true);
        tokio::time::sleep(BURST).await;
        match victims {
            Victims::One => {
                let victim = &cluster.replicas[random.below(3)];
                victim.kill();
                victim.start();
                kills += 1;
            }
            Victims::All => {
                cluster.kill_all();
                cluster.replicas.iter().for_each(|replica| replica.start());
                kills += 3;
            }
        }
        clients.full_speed(false);
        // Wait for the restart before the next kill, so that a quorum is almost always available.
        for replica in &cluster.replicas {
            replica.wait_until_serving().await;
        }
    }
    clients.stop().await;
    cluster.leader(|_, _| true).await;
    println!("{kills} kills; {}", ledger.summary());
    let problems = ledger.check(&cluster.read_all("").await);
    assert!(problems.is_empty(), "{} problems, the first: {:#?}", problems.len(), &problems[..problems.len().min(20)]);
    assert!(kills > 0 && ledger.acknowledged() > 0, "no kills or no acknowledged writes");
}

/// A xorshift generator, which is sufficient for choosing victims.
struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0
    }

    fn below(&mut self, bound: u64) -> usize {
        usize::try_from(self.next() % bound).unwrap()
    }

    fn fraction(&mut self) -> f64 {
        f64::from(u32::try_from(self.next() >> 32).unwrap()) / f64::from(u32::MAX)
    }
}

mod audit {
    use super::common::ledger::{KeyWrite, Ledger, WriteOutcome};
    use super::common::protocol::Item;

    fn item(key: &str, value: &str, revision: u64) -> Item {
        Item { key: key.into(), value: value.into(), revision }
    }

    fn write(key: &str, write_outcome: WriteOutcome) -> KeyWrite {
        KeyWrite { key: key.into(), value: "v".into(), outcome: write_outcome }
    }

    fn count_problems(writes: Vec<KeyWrite>, stored_items: &[Item]) -> usize {
        let ledger = Ledger::new();
        for written in writes {
            ledger.record(written);
        }
        ledger.check(stored_items).len()
    }

    #[test]
    fn lost_duplicated_and_denied_writes_are_detected() {
        let done = WriteOutcome::Acknowledged { revision: 5 };
        assert_eq!(count_problems(vec![write("own/a", done)], &[item("own/a", "v", 5)]), 0);
        assert_eq!(count_problems(vec![write("own/a", done)], &[]), 1, "lost");
        assert_eq!(
            count_problems(vec![write("own/a", done)], &[item("own/a", "v", 9)]),
            1,
            "applied again at revision 9"
        );
        assert_eq!(
            count_problems(vec![write("own/a", WriteOutcome::Rejected)], &[item("own/a", "v", 5)]),
            1,
            "denied, but applied"
        );
        assert_eq!(count_problems(vec![write("own/a", WriteOutcome::Unknown)], &[item("own/a", "v", 5)]), 0);
        assert_eq!(count_problems(vec![write("own/a", WriteOutcome::Unknown)], &[]), 0);
        assert_eq!(count_problems(vec![], &[item("own/a", "v", 5)]), 1, "never written");
    }

    #[test]
    fn forked_and_broken_counter_chains_are_detected() {
        let link = |count: u64, token: &str, before: &str, revision: u64| {
            let written = KeyWrite {
                key: format!("link/0/{count:012}/{token}"),
                value: before.into(),
                outcome: WriteOutcome::Acknowledged { revision },
            };
            (written.clone(), item(&written.key, before, revision))
        };
        let chain = |links: Vec<(KeyWrite, Item)>, counter: &str, revision: u64| {
            let (writes, mut found): (Vec<_>, Vec<_>) = links.into_iter().unzip();
            found.push(item("counter/0", counter, revision));
            count_problems(writes, &found)
        };
        assert_eq!(chain(vec![link(1, "x", "", 3), link(2, "y", "x", 4)], "2 y", 4), 0);
        assert_ne!(chain(vec![link(1, "x", "", 3), link(1, "y", "", 4)], "1 y", 4), 0, "two links share a predecessor");
        assert_ne!(chain(vec![link(2, "y", "x", 4)], "2 y", 4), 0, "the first link is missing");
        assert_ne!(chain(vec![link(1, "x", "", 3), link(2, "y", "z", 4)], "2 y", 4), 0, "wrong predecessor");
        assert_ne!(chain(vec![link(1, "x", "", 3)], "2 y", 4), 0, "the counter is ahead of its links");
    }
}
