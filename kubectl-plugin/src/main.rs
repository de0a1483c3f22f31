//! The `kubectl clusterrollout` plugin, which inspects and controls rollouts.
//!
//! Tests named `rule_NN_…` verify the numbered rules in `docs/development/rules.md`.

// The macros apply only to the modules that follow.
#[macro_use]
mod stdio;

mod arguments;
mod cli;
mod commands;
mod controller;
mod discovery;
mod help;
mod hub;
mod input;
mod kubectl;
mod namespaces;
mod output;
mod port_forward;
mod registry;
mod schema;
#[cfg(test)]
mod suggested_commands_test;
mod time;

use std::io::{ErrorKind, Write as _, stderr};
use std::process::ExitCode;

use anyhow::{Result, bail};
use clap::{CommandFactory as _, FromArgMatches as _};

use cli::{Arguments, Command};
use commands::set_image::SetCommand;
use commands::{
    action, adopt, bulk, can_i, changes, check, complete, cordon, dashboard, diff, enroll, explain, freeze, get,
    hand_over, history, permissions, plan, rebind, render, report, set_image, version, wait, watch,
};
use rollout_client::{HubClient, UnauthenticatedError};

/// The exit code for invalid arguments.
const EXIT_USAGE: u8 = 2;

#[tokio::main]
async fn main() -> ExitCode {
    // If the shell requested completion, this prints the candidates and exits.
    clap_complete::CompleteEnv::with_factory(Arguments::command).complete();
    let matches = help::group_subcommands(Arguments::command()).try_get_matches();
    let arguments = match matches.and_then(|matches| Arguments::from_arg_matches(&matches)) {
        Ok(arguments) => arguments,
        // A usage error quotes the argument.
        Err(error) if error.use_stderr() => return fail(format_args!("{}", error.render()), EXIT_USAGE),
        Err(help) => help.exit(),
    };
    // The kube client uses the process-wide crypto provider, and several may be compiled in.
    let _ = rustls::crypto::ring::default_provider().install_default();
    // For these commands, 1 is a result: there are differences, or the rollout failed.
    let error_code = if matches!(arguments.command, Command::Diff(_) | Command::Wait(_)) { 2 } else { 1 };
    let error = match stdio::catch_write_error(Box::pin(run(arguments))).await {
        Ok(Ok(code)) => return code,
        Ok(Err(error)) => error,
        Err(error) if error.kind() == ErrorKind::BrokenPipe => return ExitCode::from(stdio::EXIT_CLOSED_PIPE),
        Err(error) => anyhow::Error::from(error).context("failed to print"),
    };
    fail(format_args!("error: {error:#}\n"), error_code)
}

fn fail(message: std::fmt::Arguments<'_>, code: u8) -> ExitCode {
    // If the error cannot be printed, the exit code still reports it.
    let _ = stderr().write_all(stdio::format_message(message).as_bytes());
    ExitCode::from(code)
}

async fn run(arguments: Arguments) -> Result<ExitCode> {
    let connection = &arguments.connection;
    // These commands need no hub connection.
    match arguments.command {
        Command::Render(options) => render::run(&options).await?,
        Command::Replay(options) => Box::pin(commands::replay::run(connection, &options)).await?,
        Command::Version(options) => version::run(connection, &options).await?,
        Command::Completion => print!("{}", complete::KUBECTL_SCRIPT),
        Command::Complete(options) => complete::print_candidates(Arguments::command(), options.words)?,
        Command::HandOver(options) => hand_over::run(connection, &options).await?,
        Command::Permissions(options) => permissions::run(connection, &options).await?,
        _ => return connect_and_run(arguments).await,
    }
    Ok(ExitCode::SUCCESS)
}

async fn connect_and_run(arguments: Arguments) -> Result<ExitCode> {
    let hub = hub::connect(&arguments.connection).await?;
    match Box::pin(run_on_hub(hub.clone(), arguments)).await {
        Err(error) if error.is::<UnauthenticatedError>() => {
            Err(error.context("the hub rejected the credential in the kubeconfig, which may have expired"))
        }
        Err(error) if hub::lacks_rollout_api(&hub).await => {
            bail!("{error:#}\nThis cluster is not a hub: it has no ClusterScopeRollout API. {}", hub::INSTALL_FIX)
        }
        result => result,
    }
}

async fn run_on_hub(hub: HubClient, arguments: Arguments) -> Result<ExitCode> {
    if let Some((name, namespaces)) = arguments.command.named_rollout() {
        namespaces.check_named(&hub, name).await?;
    }
    let connection = &arguments.connection;
    match arguments.command {
        Command::Adopt(options) => adopt::run(&hub, connection, &options).await?,
        Command::Plan(options) => plan::run(&hub, connection, &options).await?,
        Command::Diff(options) => return diff::run(&hub, connection, &options).await,
        Command::Set(SetCommand::Image(options)) => Box::pin(set_image::run(&hub, &options)).await?,
        Command::Wait(options) => return wait::run(&hub, connection, &options).await,
        Command::Get(options) => get::run(&hub, connection, &options).await?,
        Command::Watch(options) => {
            watch::run(&hub, options.name.as_deref(), None, &options.namespaces, options.output).await?;
        }
        Command::Explain(options) => explain::run(&hub, &options).await?,
        Command::History(options) => history::run(connection, &options).await?,
        Command::Changes(options) => changes::run(connection, &options).await?,
        Command::Report(options) => report::run(connection, &options).await?,
        Command::Dashboard(options) => dashboard::run(hub, connection, &options).await?,
        Command::Approve(options) => return bulk::approve(&hub, &options).await,
        Command::Pause(options) => return bulk::pause(&hub, &options).await,
        Command::Resume(options) => return bulk::resume(&hub, &options).await,
        Command::Expedite(options) => return bulk::expedite(&hub, &options).await,
        Command::Retry(options) => return bulk::retry(&hub, &options).await,
        Command::Freeze(options) => freeze::freeze(&hub, &options).await?,
        Command::Unfreeze(options) => freeze::unfreeze(&hub, &options).await?,
        Command::Rollback(options) => return bulk::rollback(&hub, connection, &options).await,
        Command::Abort(options) => return bulk::abort(&hub, &options).await,
        Command::Undo(options) => Box::pin(history::undo(&hub, connection, &options)).await?,
        Command::Enroll(options) => return enroll::run(&hub, connection, &options).await,
        Command::Check(options) => return check::run(&hub, connection, &options).await,
        Command::Cordon(options) => return cordon::run(&hub, &options.clusters.names, true).await,
        Command::Uncordon(options) => return cordon::run(&hub, &options.clusters.names, false).await,
        Command::Rebind(options) => rebind::run(&hub, &options).await?,
        Command::AcceptHub(options) => return action::accept_hub(&hub, &options).await,
        Command::CanI(options) => return can_i::run(&hub, options).await,
        Command::Completion
        | Command::Version(_)
        | Command::Complete(_)
        | Command::HandOver(_)
        | Command::Permissions(_)
        | Command::Replay(_)
        | Command::Render(_) => {}
    }
    Ok(ExitCode::SUCCESS)
}
