//! Starts a local fleet, and stops or restarts its parts. A part is one named process, such as `hub/apiserver`.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;
use clap::{Args, Parser, Subcommand};
use e2e::playground::{Action, Options, Playground, send_action};
use e2e::progress::Progress;
use e2e::signals::Signals;

/// Run a fleet of real Kubernetes clusters on this machine.
#[derive(Parser)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Start the playground, write DIR/state.json once it is ready, and run until SIGINT or SIGTERM.
    Up(Up),
    /// Stop one part of a running playground, such as hub/apiserver, member-2/agent or controller-1.
    Stop(PartArguments),
    /// Restart a stopped part with its previous ports and data, and wait until it is ready.
    Start(PartArguments),
}

#[derive(Args)]
struct Up {
    /// Number of member clusters, named member-1, member-2 and so on.
    #[arg(long, default_value_t = 4, conflicts_with = "names")]
    members: usize,
    /// Comma-separated member cluster names.
    #[arg(long, value_delimiter = ',')]
    names: Vec<String>,
    /// Number of additional members with a fake agent and no cluster. Edit DIR/fakes.json to change their behavior.
    #[arg(long, default_value_t = 0)]
    fakes: usize,
    /// Number of controller replicas: 1, 3 or 5.
    #[arg(long, default_value_t = 3)]
    controllers: usize,
    /// Comma-separated members whose agent has no webhook and uses only its outbound stream.
    #[arg(long, value_delimiter = ',')]
    no_webhook: Vec<String>,
    /// Comma-separated agentless members, managed by a remote agent on the hub.
    #[arg(long, value_delimiter = ',')]
    hosted: Vec<String>,
    /// Number of nodes per member.
    #[arg(long, default_value_t = 2)]
    nodes: u32,
    /// Also run Prometheus with simulated traffic. Edit DIR/traffic.json to change the traffic.
    #[arg(long)]
    prometheus: bool,
    /// Also run an Alertmanager that receives the controllers' alerts, and that alert gates read.
    #[arg(long)]
    alertmanager: bool,
    /// Directory for data, logs and state.json.
    #[arg(long)]
    dir: PathBuf,
}

#[derive(Args)]
struct PartArguments {
    /// Name of the part.
    part: String,
    /// Directory of the running playground.
    #[arg(long)]
    dir: PathBuf,
}

#[tokio::main]
async fn main() -> ExitCode {
    let result = match Arguments::parse().command {
        Command::Up(up) => run(up).await,
        Command::Stop(PartArguments { part, dir }) => send_action(&dir, Action::Stop, &part).await,
        Command::Start(PartArguments { part, dir }) => send_action(&dir, Action::Start, &part).await,
    };
    e2e::exit(result.map(|()| ExitCode::SUCCESS))
}

async fn run(up: Up) -> Result<()> {
    let Up { members, names, fakes, controllers, no_webhook, hosted, nodes, prometheus, alertmanager, dir } = up;
    let mut options = Options::new(dir, members, controllers);
    if !names.is_empty() {
        options.members = names;
    }
    options.no_webhook = no_webhook;
    options.agentless = hosted;
    options.fakes = fakes;
    options.nodes = nodes;
    options.prometheus = prometheus;
    options.alertmanagers = usize::from(alertmanager);
    let progress = Progress::stdout();
    let mut signals = Signals::new()?;
    // A signal during startup drops the partially started fleet, which kills its processes.
    let playground = tokio::select! {
        playground = Playground::up(options, progress.clone()) => playground?,
        () = signals.recv() => {
            progress.line("Interrupted during startup. All processes were stopped.");
            return Ok(());
        }
    };
    progress.line(format!("ready: {}", playground.dir().join("state.json").display()));
    signals.recv().await;
    playground.stop().await;
    Ok(())
}
