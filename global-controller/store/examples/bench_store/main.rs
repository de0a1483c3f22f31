//! This store and etcd side by side: `make bench-store`, or `QUICK=1 make bench-store`.
//!
//! Three replicas of each on loopback, fsync and mutual TLS on for both, files on the same disk (`TMPDIR`), 256-byte
//! values, one after the other in the order ours, etcd, etcd, ours. Ratios within a pair say more than figures: those
//! differ between machines and hours. `ETCD` names etcd's program.
//!
//! It prints the table and writes the JSON that `OUT` names. `bench_store replica FOLDER` is a replica of ours, which
//! the bench starts by itself.

#![allow(clippy::print_stdout, clippy::print_stderr)]

mod certificates;
mod etcd;
mod handle;
mod kill;
mod load;
mod machine;
mod measures;
mod million;
mod ours;
mod plan;
mod process;
mod remote;
mod replica;
mod report;
mod service;
mod side;
mod watchers;

use std::path::Path;

use anyhow::{Result, bail};

use crate::plan::Plan;

/// Child processes end with the thread that started them, and this is the one that lives as long as the program: all
/// of them are started from here, never from a task.
#[tokio::main]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match words.as_slice() {
        [] => measures::run(&Plan::from_environment()?).await,
        ["replica", folder] => replica::run(Path::new(folder)).await,
        _ => bail!("bench_store takes no arguments; QUICK=1 makes it short"),
    }
}
