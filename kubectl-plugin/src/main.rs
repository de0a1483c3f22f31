//! The `kubectl clusterrollout` plugin, which inspects and controls rollouts.
//!
//! Tests named `rule_NN_…` verify the numbered rules in `docs/development/rules.md`.

// The macros apply only to the modules that follow.
#[macro_use]
mod stdio;

mod arguments;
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
use jiff::Timestamp;

use arguments::{Arguments, Command, SetCommand};
use commands::{
    action, bulk, can_i, complete, dashboard, enroll, explain, get, history, plan, rebind, runs, wait, watch,
};
use port_forward::connect_to_controller;
use rollout_client::action::ActionRequest;
use rollout_client::{HubClient, UnauthenticatedError};

#[tokio::main]
async fn main() -> ExitCode {
    // If the shell requested completion, this prints the candidates and exits.
    clap_complete::CompleteEnv::with_factory(Arguments::command).complete();
    let matches = help::group_subcommands(Arguments::command()).get_matches();
    let arguments = Arguments::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    // The kube client uses the process-wide crypto provider, and several may be compiled in.
    let _ = rustls::crypto::ring::default_provider().install_default();
    // For these commands, 1 is a result: there are differences, or the rollout failed.
    let error_code = if matches!(arguments.command, Command::Diff(_) | Command::Wait { .. }) { 2 } else { 1 };
    let error = match stdio::catch_write_error(Box::pin(run(arguments))).await {
        Ok(Ok(code)) => return code,
        Ok(Err(error)) => error,
        Err(error) if error.kind() == ErrorKind::BrokenPipe => return ExitCode::from(stdio::EXIT_CLOSED_PIPE),
        Err(error) => anyhow::Error::from(error).context("failed to print"),
    };
    // If the error cannot be printed, the exit code still reports it.
    let _ = writeln!(stderr(), "error: {error:#}");
    ExitCode::from(error_code)
}

async fn run(arguments: Arguments) -> Result<ExitCode> {
    // These commands need no hub connection.
    match arguments.command {
        Command::Render(render) => return commands::render::run(&render).await.map(|()| ExitCode::SUCCESS),
        Command::Version { client, controller } => {
            return commands::version::run(&arguments.connection, &controller, client)
                .await
                .map(|()| ExitCode::SUCCESS);
        }
        Command::Completion => {
            print!("{}", complete::KUBECTL_SCRIPT);
            return Ok(ExitCode::SUCCESS);
        }
        Command::Complete { words } => return complete::print_candidates(words).map(|()| ExitCode::SUCCESS),
        Command::HandOver(options) => {
            return commands::hand_over::run(&arguments.connection, &options).await.map(|()| ExitCode::SUCCESS);
        }
        Command::Permissions(options) => {
            return commands::permissions::run(&arguments.connection, &options).await.map(|()| ExitCode::SUCCESS);
        }
        _ => {}
    }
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
    match arguments.command {
        Command::Get(options) => get::run(&hub, &arguments.connection, &options).await?,
        Command::Watch { name, namespaces, output } => {
            watch::run(&hub, name.as_deref(), None, &namespaces, output).await?;
        }
        Command::Wait { name: None, files, limits, .. } => {
            return wait::run_for_files(&hub, &arguments.connection, &files, &limits).await;
        }
        Command::Diff(options) => return commands::diff::run(&hub, &arguments.connection, &options).await,
        Command::Wait { name: Some(name), revision, limits, .. } => {
            return wait::run(&hub, &name, revision.as_deref(), &limits).await;
        }
        Command::Adopt(options) => commands::adopt::run(&hub, &arguments.connection, &options).await?,
        Command::Plan(plan_arguments) => plan::run(&hub, &arguments.connection, &plan_arguments).await?,
        Command::Set(SetCommand::Image { name, images, keep_overrides, .. }) => {
            Box::pin(commands::set_image::run(&hub, &name, images, keep_overrides)).await?;
        }
        Command::Check { controller, output } => {
            return commands::check::run(&hub, &arguments.connection, &controller, output).await;
        }
        Command::Explain { name, verbose, .. } => {
            let verbosity = if verbose { explain::Verbosity::Verbose } else { explain::Verbosity::Brief };
            output::print_sanitized(&explain::format_explanation(
                &hub.rollout(&name).await?,
                verbosity,
                Timestamp::now(),
            ));
        }
        Command::History { name, run, verbose, all, controller, output, .. } => {
            let address = connect_to_controller(&arguments.connection, &controller).await?;
            match run {
                Some(run) => {
                    runs::print_run(&address.url, &name, run, runs::RunOutput { format: output, verbose }).await?;
                }
                None if all => runs::print_all(&address.url, &name, output).await?,
                None => history::print_history(&address.url, &name, output).await?,
            }
        }
        Command::Changes(options) => commands::changes::run(&arguments.connection, &options).await?,
        Command::Undo { name, controller, undo, .. } => {
            let address = connect_to_controller(&arguments.connection, &controller).await?;
            Box::pin(history::undo(&hub, &address.url, &name, &undo)).await?;
        }
        Command::Dashboard { port, controller } => {
            dashboard::run(hub, &arguments.connection, &controller, port).await?;
        }
        Command::CanI(can_i_arguments) => return can_i::run(&hub, can_i_arguments).await,
        Command::Enroll(enroll_arguments) => return enroll::run(&hub, &arguments.connection, &enroll_arguments).await,
        Command::Freeze(options) => commands::freeze::freeze(&hub, &options).await?,
        Command::Unfreeze(options) => commands::freeze::unfreeze(&hub, &options).await?,
        Command::Cordon(clusters) => return commands::cordon::run(&hub, &clusters.names, true).await,
        Command::Uncordon(clusters) => return commands::cordon::run(&hub, &clusters.names, false).await,
        Command::Rebind(rebind_arguments) => rebind::run(&hub, &rebind_arguments).await?,
        Command::Approve { selection, stage, step, revision, options } => {
            let request = ActionRequest::Approve { stage: stage.as_deref(), step, revision: revision.as_deref() };
            return bulk::act(&hub, &selection, request, &options.reason, options.wait).await;
        }
        Command::Rollback { selection, image: Some(text), options, controller, .. } => {
            let address = connect_to_controller(&arguments.connection, &controller).await?;
            return Box::pin(bulk::roll_back_image(&hub, &address.url, &selection, &text, &options)).await;
        }
        Command::Rollback { selection, revision, uninstall, options, .. } => {
            let request = ActionRequest::Rollback { revision: revision.as_deref(), uninstall };
            return bulk::act(&hub, &selection, request, &options.reason, options.wait).await;
        }
        Command::Expedite { selection, revision, options } => {
            let request = ActionRequest::Expedite { revision: revision.as_deref() };
            return bulk::act(&hub, &selection, request, &options.reason, options.wait).await;
        }
        Command::Abort { selection, revision, options } => {
            let request = ActionRequest::Abort { revision: revision.as_deref() };
            return bulk::act(&hub, &selection, request, &options.reason, options.wait).await;
        }
        Command::Retry { selection, catch_up, revision, options } => {
            let request = ActionRequest::Retry { catch_up, revision: revision.as_deref() };
            return bulk::act(&hub, &selection, request, &options.reason, options.wait).await;
        }
        Command::AcceptHub { name, options } => {
            return action::run(&hub, &name, ActionRequest::AcceptHub, &options.reason, options.wait).await;
        }
        Command::Pause { selection, .. } => return bulk::run(&hub, &selection, bulk::Operation::Pause).await,
        Command::Resume { selection, reason: Some(reason), revision, wait } => {
            let request = ActionRequest::Resume { revision: revision.as_deref() };
            return bulk::act(&hub, &selection, request, &reason, wait).await;
        }
        Command::Completion
        | Command::Version { .. }
        | Command::Complete { .. }
        | Command::HandOver(_)
        | Command::Permissions(_)
        | Command::Render(_) => {}
        Command::Resume { selection, .. } => return bulk::run(&hub, &selection, bulk::Operation::Unpause).await,
    }
    Ok(ExitCode::SUCCESS)
}
