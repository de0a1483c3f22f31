//! Benchmarks the cost of a long history.
//!
//! Writes 10,000 runs of 100 members, with their decisions and measurements, to the journal of one replica. For
//! comparison, writes a sample of the same records as keys of the table. Memory is measured in a separate process that
//! opens the data directory.
//!
//! Run with `make bench-journal`. Set `RUNS=1000` for a shorter run.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::cast_precision_loss)]

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use store::{Config, JournalLimits, JournalPartition, Op, ReplicaConfig, Retention, SnapshotPolicy, Store, Tuning};

/// Number of decisions and of measurement rounds per run.
const DECISIONS: u64 = 20;
const ROUNDS: u64 = 20;
const MEMBERS: u64 = 100;
/// A timestamp in the year 2100, so that no record expires.
const START_MILLIS: u64 = 4_102_444_800_000;
const RUN_MILLIS: u64 = 600_000;

#[tokio::main]
async fn main() {
    if let Some(dir) = std::env::args_os().nth(1) {
        return measure_open(Path::new(&dir)).await;
    }
    let runs: u64 = std::env::var("RUNS").ok().and_then(|text| text.parse().ok()).unwrap_or(10_000);
    let empty = tempfile::tempdir().unwrap();
    open(empty.path()).await.close().await;
    print_usage("an empty replica", &empty);

    // A 5% sample is enough to extrapolate the cost of keeping all runs in the table.
    let (table, sample) = (tempfile::tempdir().unwrap(), (runs / 20).max(1));
    let store = open(table.path()).await;
    for run in 0..sample {
        write_run(&store, run, |partition, at, name| format!("table/{}/{at:013}/{name}", partition.name)).await;
    }
    store.close().await;
    print_usage(&format!("{sample} runs in the table"), &table);
    time_snapshot(table.path()).await;

    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path()).await;
    let (started, mut bytes) = (Instant::now(), 0);
    for run in 0..runs {
        bytes += write_run(&store, run, |partition, at, name| partition.key(at, name)).await;
        // Real runs arrive over months, so wait for written records to be sealed before writing more.
        while run % 200 == 199 && store.range("journal/", None, MAX_UNSEALED_RECORDS).await.unwrap().more {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
    println!(
        "{runs} runs: {:.0} MB of records, written and sealed in {:.0} s",
        bytes as f64 / 1e6,
        started.elapsed().as_secs_f64()
    );
    for (which, run) in [("oldest", 0), ("latest", runs - 1)] {
        let started = Instant::now();
        let (name, partition) = (decisions_partition(run), curves_partition(run));
        let decisions =
            store.journal(JournalPartition { retention: Retention::Lasting, name: &name }, None, 1000).await.unwrap();
        let rounds = store
            .journal(JournalPartition { retention: Retention::Lasting, name: &partition }, None, 1000)
            .await
            .unwrap();
        assert_eq!((decisions.records.len() as u64, rounds.records.len() as u64), (DECISIONS, ROUNDS));
        println!("read the {which} run in {:.1} ms", started.elapsed().as_secs_f64() * 1e3);
    }
    store.close().await;
    print_usage(&format!("{runs} runs in the journal"), &dir);
    time_snapshot(dir.path()).await;
}

/// Prints the time from a write until a snapshot contains it, with a snapshot taken after every entry.
async fn time_snapshot(dir: &Path) {
    let store = open_with(dir, SnapshotPolicy { entries: 1, bytes: u64::MAX }).await;
    // Let the snapshots triggered by startup finish first.
    tokio::time::sleep(Duration::from_secs(5)).await;
    let (before, started) = (newest_snapshot(dir), Instant::now());
    store.txn(None, vec![], vec![Op::Put { key: "one".to_owned(), value: "more".into() }]).await.unwrap();
    while newest_snapshot(dir) == before {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    let (elapsed, bytes) = (started.elapsed(), newest_snapshot(dir).metadata().unwrap().len());
    println!("wrote a snapshot of {:.2} MB in {elapsed:.0?}", bytes as f64 / 1e6);
    store.close().await;
}

fn newest_snapshot(dir: &Path) -> PathBuf {
    let files = std::fs::read_dir(dir.join("snapshots")).unwrap().map(|entry| entry.unwrap().path());
    files.filter(|path| path.extension().is_some_and(|extension| extension != "tmp")).max().unwrap()
}

/// Prints the journal size and newest snapshot size of a data directory, and the memory of a process that opens it.
fn print_usage(label: &str, dir: &tempfile::TempDir) {
    let output = Command::new(std::env::current_exe().unwrap()).arg(dir.path()).output().unwrap();
    let journal = dir_size(&dir.path().join("journal"));
    let newest = newest_snapshot(dir.path()).metadata().unwrap().len();
    println!(
        "{label}: {}; journal {:.0} MB, newest snapshot {:.2} MB",
        String::from_utf8_lossy(&output.stdout).trim(),
        journal as f64 / 1e6,
        newest as f64 / 1e6
    );
}

/// Opens a data directory, waits until no journal file is missing, and prints the resident memory.
async fn measure_open(dir: &Path) {
    let started = Instant::now();
    let store = open(dir).await;
    while store.journal(RUNS, None, 1).await.unwrap().missing_files > 0 {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    println!("memory {:.0} MB, opened in {:.1} s", resident_megabytes(), started.elapsed().as_secs_f64());
    store.close().await;
}

/// Maximum number of unsealed records left in the table. Slightly more than one journal file holds.
const MAX_UNSEALED_RECORDS: usize = 9_000;
const RUNS: JournalPartition<'static> = JournalPartition { retention: Retention::Lasting, name: "runs" };

fn decisions_partition(run: u64) -> String {
    format!("decisions/1b4e28ba-2fa1-11d2-883f-0016d3cca427/{run:08}")
}

fn curves_partition(run: u64) -> String {
    format!("curves/1b4e28ba-2fa1-11d2-883f-0016d3cca427/{run:08}")
}

async fn open(dir: &Path) -> Store {
    open_with(dir, SnapshotPolicy::default()).await
}

async fn open_with(dir: &Path, snapshots: SnapshotPolicy) -> Store {
    let replica = ReplicaConfig { id: "bench".to_owned(), raft_id: 1, url: "https://127.0.0.1:1".to_owned() };
    let config = Config {
        cluster: "bench".to_owned(),
        id: "bench".to_owned(),
        data_dir: dir.to_owned(),
        replicas: vec![replica],
        bootstrap: store::Bootstrap::Form,
        http_client: None,
        tick: Config::TICK,
        journal: JournalLimits::default(),
    };
    let tuning = Tuning { snapshots, journal_interval: Duration::from_millis(50), ..Tuning::default() };
    let (store, _) = Store::open_with(config, tuning).await.unwrap();
    store.leadership().wait_for(|view| view.fence.is_some()).await.unwrap();
    store
}

/// Writes the records of one run and returns their size in bytes.
async fn write_run(store: &Store, run: u64, key: impl Fn(JournalPartition<'_>, u64, &str) -> String) -> usize {
    let (start, mut ops) = (START_MILLIS + run * RUN_MILLIS, Vec::new());
    let (decisions, curves) = (decisions_partition(run), curves_partition(run));
    let partition = |name| JournalPartition { retention: Retention::Lasting, name };
    for number in 0..DECISIONS {
        let at = start + number * 30_000;
        ops.push((key(partition(&decisions), at, &format!("{number:012}")), decision(run, number, at)));
    }
    for number in 0..ROUNDS {
        let at = start + number * 30_000;
        ops.push((key(partition(&curves), at, "round"), round(run, number, at)));
    }
    let record = json!({"rollout": "checkout", "uid": "1b4e28ba", "run": run, "outcome": "Succeeded", "members": MEMBERS,
        "payload": [format!("app=registry.example.com/checkout:v{run}")], "reason": "100 members healthy"});
    ops.push((key(RUNS, start + RUN_MILLIS, &format!("checkout_1b4e28ba_{run:012}")), record));
    let ops: Vec<Op> = ops.into_iter().map(|(key, value)| Op::Put { key, value: value.to_string().into() }).collect();
    let bytes = ops.iter().map(|op| if let Op::Put { key, value } = op { key.len() + value.len() } else { 0 }).sum();
    store.txn(None, Vec::new(), ops).await.unwrap();
    bytes
}

fn decision(run: u64, number: u64, at: u64) -> Value {
    let commands: Vec<String> =
        (0..5).map(|index| format!("member-{:03}: Apply", (number * 5 + index) % MEMBERS)).collect();
    json!({"number": run * DECISIONS + number, "at": at, "by": "controller-1", "term": 7, "rollout": "checkout", "run": run,
        "step": number / 7 + 1, "stage": "Updating", "commands": commands,
        "events": [{"kind": "Normal", "reason": "StepStarted", "message": "step 2 of 3: 50% are 50 of 100 members, 40 new"}]})
}

fn round(run: u64, number: u64, at: u64) -> Value {
    let value = |member: u64| 1.0 - ((run * 31 + number * 7 + member * 13) % 1000) as f64 / 250_000.0;
    let members: serde_json::Map<String, Value> =
        (0..MEMBERS).map(|member| (format!("member-{member:03}"), json!(value(member)))).collect();
    json!({"at": at, "step": 2, "metrics": {"success-rate": {"unit": "Ratio", "atLeast": 0.995, "passed": MEMBERS,
        "failed": 0, "unknown": 0, "spread": [0.9961, 0.998, 1.0], "members": members}}})
}

/// Returns the resident memory of this process in MB.
fn resident_megabytes() -> f64 {
    e2e::process::resident_kibibytes(std::process::id()).unwrap() as f64 / 1000.0
}

fn dir_size(dir: &Path) -> u64 {
    std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().metadata().unwrap().len()).sum()
}
