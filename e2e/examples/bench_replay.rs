//! Measures `kubectl clusterrollout replay` on 14 days of 20 workloads on 10 clusters, and on a tenth of that period.
#![allow(clippy::print_stdout, clippy::cast_precision_loss)]

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use clap::Parser;
use e2e::history::{Backend, Comparison, History, Plugin, Report, Server, Spec, Workload};
use e2e::process::{cpu_seconds, peak_resident_kibibytes};
use e2e::progress::Progress;
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike as _;

const FULL_HOURS: u32 = 14 * 24;
/// Interval between two readings of the plugin's peak memory, which is lost when the plugin exits.
const MEMORY_INTERVAL: Duration = Duration::from_millis(10);

/// Measure the replay of about 1,000 releases. The exit code is 0 only if all are found and judged correctly.
#[derive(Parser)]
struct Arguments {
    /// The binary kubectl-clusterrollout.
    #[arg(long, value_name = "FILE")]
    plugin: PathBuf,
    /// Where the loaded histories are kept for later runs.
    #[arg(long)]
    dir: PathBuf,
    /// Query VictoriaMetrics instead of Prometheus.
    #[arg(long)]
    victoria_metrics: bool,
}

struct Measurement {
    /// The name, the value and the number of decimals of each row.
    rows: Vec<(&'static str, f64, usize)>,
    comparison: Comparison,
}

#[tokio::main]
async fn main() -> ExitCode {
    e2e::exit(run().await)
}

async fn run() -> Result<ExitCode> {
    let arguments = Arguments::parse();
    let progress = Progress::stderr();
    let tenth = measure(&arguments, FULL_HOURS.div_ceil(10), &progress).await?;
    let full = measure(&arguments, FULL_HOURS, &progress).await?;
    println!("{:<28} {:>10} {:>10} {:>8}", "", "A TENTH", "FULL", "GROWTH");
    for (&(name, small, decimals), &(_, large, _)) in tenth.rows.iter().zip(&full.rows) {
        let growth = if small > 0.0 { format!("{:.1}x", large / small) } else { "-".to_owned() };
        println!("{name:<28} {small:>10.decimals$} {large:>10.decimals$} {growth:>8}");
    }
    tenth.comparison.check()?;
    full.comparison.check()?;
    Ok(ExitCode::SUCCESS)
}

async fn measure(arguments: &Arguments, hours: u32, progress: &Progress) -> Result<Measurement> {
    let workloads = ["", "1", "2", "3", "4"].into_iter().flat_map(Workload::four).collect();
    let history = History::generate(Spec { hours, clusters: 10, workloads, ..Spec::new("shop", 1) });
    let backend = if arguments.victoria_metrics { Backend::VictoriaMetrics } else { Backend::Prometheus };
    // With the hash in its name, the data of another plan is not reused.
    let name = format!("replay-{backend:?}-{hours}h-{}", crds::short_sha256(&format!("{history:?}")));
    let dir = arguments.dir.join(name.to_lowercase());
    let server = Server::start(backend, &dir, std::slice::from_ref(&history), progress).await?;
    let server_pid = server.part().pid().context("the server has exited")?.to_string();

    progress.line(format!("Replaying {hours} hours from {backend:?}"));
    let server_cpu_before = cpu_seconds(&server_pid)?;
    let plugin_cpu_before = exited_children_cpu_seconds()?;
    let started = Instant::now();
    let replay = Plugin::new(&arguments.plugin, &dir).start(server.url(), &history.spec, &["-o", "json"])?;
    let memory = tokio::spawn(watch_peak_kibibytes(replay.id().context("the plugin has exited")?));
    let output = Plugin::finish(replay).await?;
    let seconds = started.elapsed().as_secs_f64();
    let plugin_cpu = exited_children_cpu_seconds()? - plugin_cpu_before;
    let server_cpu = cpu_seconds(&server_pid)? - server_cpu_before;
    server.part().stop().await;

    let report = Report::parse(&output)?;
    let comparison = report.compare(&history);
    let releases = history.releases.len();
    let rows = vec![
        ("Hours", f64::from(hours), 0),
        ("Seconds", seconds, 1),
        ("Plugin's peak memory (MiB)", memory.await? as f64 / 1024.0, 0),
        ("Plugin's CPU (s)", plugin_cpu, 1),
        ("Server's CPU (s)", server_cpu, 1),
        ("Releases", releases as f64, 0),
        ("Releases found", (releases - comparison.missed.len()) as f64, 0),
        ("Releases invented", comparison.invented.len() as f64, 0),
        ("Wrong verdicts", comparison.wrong_verdicts.len() as f64, 0),
        ("Queries per release", f64::from(report.queries) / releases as f64, 1),
    ];
    Ok(Measurement { rows, comparison })
}

/// Returns the last peak that a process showed before it exited.
async fn watch_peak_kibibytes(pid: u32) -> u64 {
    let mut peak = 0;
    while let Ok(latest) = peak_resident_kibibytes(pid) {
        peak = latest;
        tokio::time::sleep(MEMORY_INTERVAL).await;
    }
    peak
}

fn exited_children_cpu_seconds() -> Result<f64> {
    let usage = getrusage(UsageWho::RUSAGE_CHILDREN)?;
    Ok((usage.user_time() + usage.system_time()).num_milliseconds() as f64 / 1000.0)
}
