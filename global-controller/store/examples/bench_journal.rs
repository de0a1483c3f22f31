//! The cost of a long past: 10,000 runs of 100 members with their decisions and measurements, in the journal of one replica, and
//! the same records of some runs as keys of the table beside it. Memory is that of another process that opens the folder.
//!
//! `make bench-journal` runs it; `RUNS=1000` makes it short.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::cast_precision_loss)]

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use federated_store::{Book, Config, JournalLimits, Lifetime, Op, ReplicaConfig, SnapshotPolicy, Store, Tuning};
use serde_json::{Value, json};

/// Decisions and rounds of measurements of a run.
const DECISIONS: u64 = 20;
const ROUNDS: u64 = 20;
const MEMBERS: u64 = 100;
/// In 2100: nothing here is too old.
const BEGAN: u64 = 4_102_444_800_000;
const RUN_MILLIS: u64 = 600_000;

#[tokio::main]
async fn main() {
    if let Some(folder) = std::env::args_os().nth(1) {
        return look(Path::new(&folder)).await;
    }
    let runs: u64 = std::env::var("RUNS").ok().and_then(|text| text.parse().ok()).unwrap_or(10_000);
    let empty = tempfile::tempdir().unwrap();
    open(empty.path()).await.close().await;
    print("an empty replica", &empty);

    // A twentieth in the table is enough to see what all would cost.
    let (table, sample) = (tempfile::tempdir().unwrap(), (runs / 20).max(1));
    let store = open(table.path()).await;
    for run in 0..sample {
        write(&store, run, |book, at, name| format!("table/{}/{at:013}/{name}", book.name)).await;
    }
    store.close().await;
    print(&format!("{sample} runs in the table"), &table);
    time_snapshot(table.path()).await;

    let folder = tempfile::tempdir().unwrap();
    let store = open(folder.path()).await;
    let (started, mut bytes) = (Instant::now(), 0);
    for run in 0..runs {
        bytes += write(&store, run, |book, at, name| book.key(at, name)).await;
        // They come over months: what was written is sealed before there is more.
        while run % 200 == 199 && store.range("journal/", None, SEALED).await.unwrap().more {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
    println!(
        "{runs} runs are {:.0} MB of records; written and sealed in {:.0} s",
        bytes as f64 / 1e6,
        started.elapsed().as_secs_f64()
    );
    for (which, run) in [("oldest", 0), ("latest", runs - 1)] {
        let started = Instant::now();
        let (name, book) = (decisions_of(run), curves_of(run));
        let decisions = store.journal(Book { lifetime: Lifetime::Lasting, name: &name }, None, 1000).await.unwrap();
        let rounds = store.journal(Book { lifetime: Lifetime::Lasting, name: &book }, None, 1000).await.unwrap();
        assert_eq!((decisions.records.len() as u64, rounds.records.len() as u64), (DECISIONS, ROUNDS));
        println!("the {which} run opens in {:.1} ms", started.elapsed().as_secs_f64() * 1e3);
    }
    store.close().await;
    print(&format!("{runs} runs in the journal"), &folder);
    time_snapshot(folder.path()).await;
}

/// Prints the time from a write to the snapshot that has it, in a store that takes one after each.
async fn time_snapshot(folder: &Path) {
    let store = open_with(folder, SnapshotPolicy { entries: 1, bytes: u64::MAX }).await;
    // Those that its start brings about are written first.
    tokio::time::sleep(Duration::from_secs(5)).await;
    let (before, started) = (newest_snapshot(folder), Instant::now());
    store.txn(None, vec![], vec![Op::Put { key: "one".to_owned(), value: "more".into() }]).await.unwrap();
    while newest_snapshot(folder) == before {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    let (took, bytes) = (started.elapsed(), newest_snapshot(folder).metadata().unwrap().len());
    println!("a snapshot of {:.2} MB is on disk after {took:.0?}", bytes as f64 / 1e6);
    store.close().await;
}

fn newest_snapshot(folder: &Path) -> PathBuf {
    let files = std::fs::read_dir(folder.join("snapshots")).unwrap().map(|entry| entry.unwrap().path());
    files.filter(|path| path.extension().is_some_and(|end| end != "tmp")).max().unwrap()
}

/// Prints what a folder costs: its disk, its newest snapshot, and the memory of a process that opens it.
fn print(what: &str, folder: &tempfile::TempDir) {
    let seen = Command::new(std::env::current_exe().unwrap()).arg(folder.path()).output().unwrap();
    let journal = size(&folder.path().join("journal"));
    let newest = newest_snapshot(folder.path()).metadata().unwrap().len();
    println!(
        "{what}: {}; journal {:.0} MB, newest snapshot {:.2} MB",
        String::from_utf8_lossy(&seen.stdout).trim(),
        journal as f64 / 1e6,
        newest as f64 / 1e6
    );
}

/// Opens a folder, waits until all of it is there, and prints the memory.
async fn look(folder: &Path) {
    let started = Instant::now();
    let store = open(folder).await;
    while store.journal(RUNS, None, 1).await.unwrap().missing_files > 0 {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    println!("memory {:.0} MB, opened in {:.1} s", resident(), started.elapsed().as_secs_f64());
    store.close().await;
}

/// Records that may be left in the table, a little more than go into one file.
const SEALED: usize = 9_000;
const RUNS: Book<'static> = Book { lifetime: Lifetime::Lasting, name: "runs" };

fn decisions_of(run: u64) -> String {
    format!("decisions/1b4e28ba-2fa1-11d2-883f-0016d3cca427/{run:08}")
}

fn curves_of(run: u64) -> String {
    format!("curves/1b4e28ba-2fa1-11d2-883f-0016d3cca427/{run:08}")
}

async fn open(folder: &Path) -> Store {
    open_with(folder, SnapshotPolicy::default()).await
}

async fn open_with(folder: &Path, snapshots: SnapshotPolicy) -> Store {
    let replica = ReplicaConfig { id: "bench".to_owned(), number: 1, url: "https://127.0.0.1:1".to_owned() };
    let config = Config {
        cluster: "bench".to_owned(),
        id: "bench".to_owned(),
        data_dir: folder.to_owned(),
        replicas: vec![replica],
        bootstrap: federated_store::Bootstrap::Form,
        client: None,
        tick: Config::TICK,
        journal: JournalLimits::default(),
    };
    let tuning = Tuning { snapshots, journal_pause: Duration::from_millis(50), ..Tuning::default() };
    let (store, _) = Store::open_with(config, tuning).await.unwrap();
    store.leadership().wait_for(|view| view.fence.is_some()).await.unwrap();
    store
}

/// Writes one run, and returns its bytes.
async fn write(store: &Store, run: u64, key: impl Fn(Book<'_>, u64, &str) -> String) -> usize {
    let (began, mut then) = (BEGAN + run * RUN_MILLIS, Vec::new());
    let (decisions, curves) = (decisions_of(run), curves_of(run));
    let book = |name| Book { lifetime: Lifetime::Lasting, name };
    for number in 0..DECISIONS {
        let at = began + number * 30_000;
        then.push((key(book(&decisions), at, &format!("{number:012}")), decision(run, number, at)));
    }
    for number in 0..ROUNDS {
        let at = began + number * 30_000;
        then.push((key(book(&curves), at, "round"), round(run, number, at)));
    }
    let record = json!({"rollout": "checkout", "uid": "1b4e28ba", "run": run, "outcome": "Succeeded", "members": MEMBERS,
        "payload": [format!("app=registry.example.com/checkout:v{run}")], "reason": "100 members healthy"});
    then.push((key(RUNS, began + RUN_MILLIS, &format!("checkout_1b4e28ba_{run:012}")), record));
    let then: Vec<Op> = then.into_iter().map(|(key, value)| Op::Put { key, value: value.to_string().into() }).collect();
    let bytes = then.iter().map(|op| if let Op::Put { key, value } = op { key.len() + value.len() } else { 0 }).sum();
    store.txn(None, Vec::new(), then).await.unwrap();
    bytes
}

fn decision(run: u64, number: u64, at: u64) -> Value {
    let commands: Vec<String> =
        (0..5).map(|one| format!("member-{:03}: Apply", (number * 5 + one) % MEMBERS)).collect();
    json!({"number": run * DECISIONS + number, "at": at, "by": "controller-1", "term": 7, "rollout": "checkout", "run": run,
        "step": number / 7 + 1, "stage": "Updating", "commands": commands,
        "events": [{"kind": "Normal", "reason": "StepStarted", "message": "step 2 of 3: 50% are 50 of 100 members, 40 new"}]})
}

fn round(run: u64, number: u64, at: u64) -> Value {
    let value = |member: u64| 1.0 - ((run * 31 + number * 7 + member * 13) % 1000) as f64 / 250_000.0;
    let members: serde_json::Map<String, Value> =
        (0..MEMBERS).map(|member| (format!("member-{member:03}"), json!(value(member)))).collect();
    json!({"at": at, "step": 2, "metrics": {"success-rate": {"isShare": true, "atLeast": 0.995, "passed": MEMBERS,
        "failed": 0, "unknown": 0, "spread": [0.9961, 0.998, 1.0], "members": members}}})
}

/// Resident memory of this process in MB.
fn resident() -> f64 {
    e2e::process::resident_kibibytes(std::process::id()).unwrap() as f64 / 1000.0
}

fn size(folder: &Path) -> u64 {
    std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().metadata().unwrap().len()).sum()
}
