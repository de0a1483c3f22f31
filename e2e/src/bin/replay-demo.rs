//! Generates four days of releases, serves them from a real Prometheus, and replays them with the kubectl plugin.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, Result, ensure};
use clap::Parser;
use clap::builder::FalseyValueParser;
use e2e::history::ReleaseKind::{Errors, Good};
use e2e::history::{Backend, History, Server, Spec, Workload};
use e2e::progress::Progress;
use e2e::signals::Signals;
use jiff::Timestamp;
use tokio::process::Command;

/// Replay a generated history of releases. It needs no cluster.
#[derive(Parser)]
struct Arguments {
    /// The binary kubectl-clusterrollout.
    #[arg(long, value_name = "FILE")]
    plugin: PathBuf,
    /// Where to write the HTML page.
    #[arg(long, value_name = "FILE")]
    html: String,
    /// Stop Prometheus and exit after the replay.
    #[arg(long, env = "ONCE", value_parser = FalseyValueParser::new())]
    once: bool,
}

#[tokio::main]
async fn main() -> ExitCode {
    e2e::exit(run().await)
}

async fn run() -> Result<ExitCode> {
    let arguments = Arguments::parse();
    let mut signals = Signals::new()?;
    let dir = tempfile::tempdir().context("failed to create a temporary directory")?;
    let _server = tokio::select! {
        server = replay_history(&arguments, dir.path()) => server?,
        () = signals.recv() => return Ok(ExitCode::FAILURE),
    };
    if !arguments.once {
        println!("\nPrometheus is still running. Press Ctrl-C to stop it.");
        signals.recv().await;
    }
    Ok(ExitCode::SUCCESS)
}

async fn replay_history(arguments: &Arguments, dir: &Path) -> Result<Server> {
    let progress = Progress::stdout();
    let history = generate_history()?;
    progress.line(format!("Generating {} releases on {} clusters", history.releases.len(), history.spec.clusters));
    let server = Server::start(Backend::Prometheus, dir, &[history], &progress).await?;

    let replay = ["replay", "--prometheus", server.url(), "-n", "shop", "--since", "4d"];
    let plugin = arguments.plugin.display().to_string();
    let describe = |more: &[&str]| {
        let words = [&replay[..], more].concat();
        crds::command!("{plugin} {words}", plugin, ..words)
    };
    let html = ["--html", arguments.html.as_str()];
    println!("\n$ {}", describe(&html));
    let mut command = Command::new(&plugin);
    command.args(replay).args(html).env("NO_PROXY", "127.0.0.1").kill_on_drop(true);
    let status = command.status().await.with_context(|| format!("failed to run \"{plugin}\""))?;
    ensure!(status.success(), "the replay failed ({status})");

    println!("\nOpen {} in a browser for the charts.", arguments.html);
    if !arguments.once {
        println!("To list the releases of one workload, run this in another terminal:\n\n  {}", describe(&["cart"]));
    }
    Ok(server)
}

/// Returns a history that ends now. The team reverted two releases of `cart`, and `reco` always misses the default minimum.
fn generate_history() -> Result<History> {
    let mut cart = [Good; 14];
    cart[3] = Errors;
    cart[10] = Errors;
    let workloads = vec![Workload::new("cart", &cart), Workload::unreliable("reco", &[Good; 9])];
    let end = u32::try_from(Timestamp::now().as_second()).context("the system clock is out of range")?;
    Ok(History::generate(Spec { end, hours: 4 * 24, workloads, ..Spec::new("shop", 1) }))
}
