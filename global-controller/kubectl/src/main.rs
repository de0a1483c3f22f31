//! The command `kubectl clusterrollout`: it tells what a rollout waits for, and lets people act on its runs.

mod act;
mod arguments;
mod can_i;
mod complete;
mod connect;
mod controller;
mod dashboard;
mod enroll;
mod enroll_hosted;
mod explain;
mod files;
mod history;
mod kubectl;
mod output;
mod past;
mod plan;
mod reach;
mod refusal;
mod tree;
mod watch;

use std::process::ExitCode;

use anyhow::Result;
use clap::{CommandFactory as _, Parser as _};

use arguments::{Arguments, Command};
use people::act::Deed;
use people::pause;
use reach::reach;

#[tokio::main]
async fn main() -> ExitCode {
    // Where a shell asks for completion, this answers and ends.
    clap_complete::CompleteEnv::with_factory(Arguments::command).complete();
    let arguments = Arguments::parse();
    // kube's client takes the process's provider, and several may be compiled in.
    let _ = rustls::crypto::ring::default_provider().install_default();
    match run(arguments).await {
        Ok(code) => code,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

async fn run(arguments: Arguments) -> Result<ExitCode> {
    // These need no hub.
    match arguments.command {
        Command::Completion => {
            print!("{}", complete::FOR_KUBECTL);
            return Ok(ExitCode::SUCCESS);
        }
        Command::Complete { words } => return complete::print(words).map(|()| ExitCode::SUCCESS),
        _ => {}
    }
    let hub = connect::connect(&arguments.connection).await?;
    match arguments.command {
        Command::Get { name, output } => output::get(&hub, name.as_deref(), output).await?,
        Command::Watch { name, output } => watch::run(&hub, name.as_deref(), output).await?,
        Command::Wait { name, timeout } => return watch::wait(&hub, &name, timeout).await,
        Command::Plan(planned) => plan::run(&hub, &arguments.connection, &planned).await?,
        Command::Explain { name } => output::show(&explain::text(&hub.rollout(&name).await?)),
        Command::History { name, run, all, controller, output } => {
            let reached = reach(&arguments.connection, &controller).await?;
            match run {
                Some(run) => past::print_run(&reached.url, &name, run, output).await?,
                None if all => past::print_all(&reached.url, &name, output).await?,
                None => history::print(&reached.url, &name, output).await?,
            }
        }
        Command::Undo { name, controller, undo } => {
            let reached = reach(&arguments.connection, &controller).await?;
            history::undo(&hub, &reached.url, &name, &undo).await?;
        }
        Command::Dashboard { port, controller } => {
            dashboard::run(hub, &arguments.connection, &controller, port).await?;
        }
        Command::CanI(asked) => return can_i::run(&hub, asked).await,
        Command::Enroll(newcomer) => return enroll::run(&hub, &arguments.connection, &newcomer).await,
        Command::Approve { name, step, act } => {
            return act::run(&hub, &name, Deed::Approve { step }, &act.why, act.waiting).await;
        }
        Command::Abort { name, act } => return act::run(&hub, &name, Deed::Abort, &act.why, act.waiting).await,
        Command::Retry { name, catch_up, act } => {
            return act::run(&hub, &name, Deed::Retry { catch_up }, &act.why, act.waiting).await;
        }
        Command::AcceptHub { name, act } => {
            return act::run(&hub, &name, Deed::AcceptHub, &act.why, act.waiting).await;
        }
        Command::Pause { name } => println!("{}", pause::set(&hub, &name, true).await?),
        Command::Resume { name, why: Some(why), waiting } => {
            return act::run(&hub, &name, Deed::Resume, &why, waiting).await;
        }
        Command::Completion | Command::Complete { .. } => {}
        Command::Resume { name, why: None, waiting: _ } => println!("{}", pause::end(&hub, &name).await?),
    }
    Ok(ExitCode::SUCCESS)
}
