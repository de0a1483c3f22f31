//! The `global-controller` binary.

use std::process::ExitCode;

use clap::{Parser, Subcommand};
use global_controller::cli;

/// Unlike the system allocator, mimalloc returns the memory that a busy period has freed.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// ClusterRollout hub controller: progressive delivery across Kubernetes clusters.
#[derive(Parser)]
#[command(version)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run a controller replica until SIGINT or SIGTERM.
    Serve(cli::serve::Arguments),
    /// Remove the finalizer from all rollouts and members after the controller has been deleted.
    Uninstall(cli::uninstall::Arguments),
    /// Back up, restore or inspect the embedded store.
    #[command(subcommand)]
    Store(cli::store::StoreCommand),
}

#[tokio::main]
async fn main() -> ExitCode {
    let result = match Arguments::parse().command {
        Command::Serve(arguments) => cli::serve::run(arguments).await,
        Command::Uninstall(arguments) => cli::uninstall::run(arguments).await,
        Command::Store(command) => cli::store::run(command).await,
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}
