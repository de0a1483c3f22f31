//! The commands of the plugin. They reach the controller through a port-forward, as those of a user do.

use std::time::Instant;

use anyhow::{Result, ensure};
use crds::{ClusterScopeRollout, Phase, Reason};
use serde_json::json;

use super::hub::{self, Hub};
use super::timings::Scope::{OneRollout, Other};
use super::timings::{Sample, Scope, Timings};
use crate::meter::print_row;
use crate::rollouts::LONG_PAUSE;

/// When a command has done its work.
#[derive(Clone, Copy)]
enum Done {
    /// It exits with this code.
    Exit(i32),
    /// It prints its first line, and keeps running.
    FirstLine,
}

/// What the rollout `{new}` must show before the next command starts. The wait is not timed.
#[derive(Clone, Copy)]
enum Next {
    AtOnce,
    InPhase(Phase),
    AtApproval,
}

const SUCCESS: Done = Done::Exit(0);
/// The exit code of `diff` if there are differences.
pub const DIFFERENT: i32 = 1;

/// Commands that take the rollout `{new}` through two releases, starting at its first approval.
const RELEASES: [(&str, Next); 10] = [
    ("pause {new}", Next::InPhase(Phase::Paused)),
    ("resume {new}", Next::AtApproval),
    ("approve {new}", Next::AtOnce),
    ("expedite {new} --yes --reason=urgent", Next::InPhase(Phase::Succeeded)),
    ("wait {new}", Next::AtOnce),
    ("set image {new} app=example.com/app:v3", Next::AtApproval),
    ("abort {new} --reason=unsure", Next::InPhase(Phase::RolledBack)),
    ("retry {new} --reason=harmless", Next::AtApproval),
    ("rollback {new} --reason=harmful", Next::InPhase(Phase::RolledBack)),
    ("undo {new}", Next::AtOnce),
];

/// The other commands. Those that make the controller examine all rollouts come last, so that they delay no other.
const COMMANDS: [(&str, Scope, Done); 28] = [
    ("get {name}", OneRollout, SUCCESS),
    ("watch {name}", OneRollout, Done::FirstLine),
    ("explain {name}", OneRollout, SUCCESS),
    ("history {name}", OneRollout, SUCCESS),
    ("history {name} --run={run}", OneRollout, SUCCESS),
    ("report {name}", OneRollout, SUCCESS),
    ("plan {name}", OneRollout, SUCCESS),
    ("plan -f {file} --diff", OneRollout, SUCCESS),
    ("diff -f {file}", OneRollout, Done::Exit(DIFFERENT)),
    ("permissions -f {file}", OneRollout, SUCCESS),
    ("can-i approve --rollout={name}", OneRollout, SUCCESS),
    ("replay {name} -n shop --since=1h", Other, SUCCESS),
    ("get", Other, SUCCESS),
    ("get --image={name}", Other, SUCCESS),
    ("changes --cluster={cluster}", Other, SUCCESS),
    ("report", Other, SUCCESS),
    ("check", Other, SUCCESS),
    ("dashboard --port=0", Other, Done::FirstLine),
    ("version", Other, SUCCESS),
    ("completion", Other, SUCCESS),
    ("adopt ledger -n shop --clusters={member} --no-analysis --member-kubeconfig={kubeconfig}", Other, SUCCESS),
    ("hand-over --member-kubeconfig={kubeconfig}", Other, SUCCESS),
    ("rebind {cluster}", Other, SUCCESS),
    ("enroll {new} --wait=0", Other, SUCCESS),
    ("cordon {member}", Other, SUCCESS),
    ("uncordon {member}", Other, SUCCESS),
    ("freeze --all --reason=benchmark", Other, SUCCESS),
    ("unfreeze --all", Other, SUCCESS),
];

/// A command that cannot succeed here, and the reason.
const UNTIMED: (&str, &str) = ("accept-hub", "it fails unless the hub was restored from a backup");

/// Fails if a command has no case here or in `elsewhere`. The CLI reference is generated from clap, and `make verify` keeps it current.
pub fn check_coverage(elsewhere: &[&str]) -> Result<()> {
    let reference = include_str!("../../../../docs/reference/cli.md");
    let mut lines = vec![UNTIMED.0];
    lines.extend(RELEASES.map(|(line, _)| line).iter().chain(&COMMANDS.map(|(line, ..)| line)).chain(elsewhere));
    let has_case = |command: &str| lines.iter().any(|line| format!("{line} ").starts_with(&format!("{command} ")));
    let commands: Vec<_> =
        reference.lines().filter_map(|line| line.strip_prefix("### kubectl clusterrollout ")).collect();
    ensure!(!commands.is_empty(), "the CLI reference lists no commands");
    let missing: Vec<_> = commands.into_iter().filter(|command| !has_case(command)).collect();
    ensure!(missing.is_empty(), "add a case to {} for these commands: {missing:?}", file!());
    print_row(UNTIMED.0, format!("not timed: {}", UNTIMED.1));
    Ok(())
}

/// Takes one sample of each command that the plugin has.
pub async fn time(hub: &Hub, sample: u8, timings: &mut Timings) -> Result<()> {
    time_releases(hub, sample, timings).await?;
    for (line, scope, done) in COMMANDS {
        let command = line.split(' ').next().unwrap_or_default();
        if !hub.fleet.playground.plugin().run(&[command, "--help"]).await?.success {
            eprintln!("Skipping a command that this plugin does not have: {line}");
            continue;
        }
        let expanded = hub.expand(line, sample);
        let result = match done {
            Done::Exit(code) => run(hub, &expanded, code).await,
            Done::FirstLine => run_until_first_line(hub, &expanded).await,
        };
        timings.record(line, scope, result);
    }
    Ok(())
}

async fn time_releases(hub: &Hub, sample: u8, timings: &mut Timings) -> Result<()> {
    let name = hub.expand("{new}", sample);
    let mut spec = hub::spec(&name, "v2");
    let steps = json!([{"setWeight": 50, "approval": "Required"}, {"setWeight": 100, "pause": LONG_PAUSE}]);
    spec["rolloutStrategy"] =
        json!({"maxConcurrency": "100%", "minReadySeconds": 0, "canary": {"steps": steps, "soak": 0}});
    spec["analysis"] = json!({"timerOnly": true});
    hub.fleet.apply_object::<ClusterScopeRollout>(&name, spec).await?;
    hub.fleet.wait_for_reason(&name, Reason::Approval).await?;
    for (line, next) in RELEASES {
        let result = run(hub, &hub.expand(line, sample), 0).await;
        let has_failed = result.is_err();
        timings.record(line, OneRollout, result);
        match next {
            // Each command needs the result of the previous one.
            _ if has_failed => break,
            Next::AtOnce => {}
            Next::InPhase(phase) => hub.fleet.wait_for_phase(&name, phase).await?,
            Next::AtApproval => hub.fleet.wait_for_reason(&name, Reason::Approval).await?,
        }
    }
    Ok(())
}

/// Times a command line without placeholders. Fails unless it exits with `code`.
pub async fn run(hub: &Hub, line: &str, code: i32) -> Result<Sample> {
    hub.fleet.waiting_for.replace(format!("the command {line}"));
    let started = Instant::now();
    let output = hub.fleet.playground.plugin().run(&line.split(' ').collect::<Vec<_>>()).await?;
    ensure!(output.code == Some(code), "{line} exited with {:?}: {}{}", output.code, output.stderr, output.stdout);
    Ok(Sample::since(started, output.stdout.len()))
}

async fn run_until_first_line(hub: &Hub, line: &str) -> Result<Sample> {
    let started = Instant::now();
    let (_child, first) = hub.fleet.playground.plugin().start(&line.split(' ').collect::<Vec<_>>()).await?;
    ensure!(!first.is_empty(), "{line} printed nothing");
    Ok(Sample::since(started, first.len()))
}
