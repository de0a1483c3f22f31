//! `watch` and `wait`. On a terminal, `watch` redraws a tree. Otherwise it prints one line per change.

mod tree;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{IsTerminal as _, Write as _, stdout};
use std::pin::Pin;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use crds::{ClusterScopeRollout, Phase};
use futures::{Stream, StreamExt as _};
use jiff::Timestamp;
use kube::ResourceExt as _;
use kube::runtime::watcher::Event;
use kube::runtime::{WatchStreamExt as _, watcher};
use rollout_client::HubClient;
use terminal_size::{Height, Width, terminal_size};

use crate::arguments::Format;
use crate::commands::get::table_row;
use crate::commands::watch::tree::Style;
use crate::output;

/// Interval between redraws when only ages change.
const REDRAW_INTERVAL: Duration = Duration::from_secs(1);
/// Default terminal width and height.
const DEFAULT_SIZE: (usize, usize) = (120, 40);
/// Waiting reasons that mean the spec was rejected or a catch-up failed. The phase then still describes the last run.
const FAILURE_REASONS: [&str; 3] = ["Invalid", "PayloadTooLarge", "CatchUpHeld"];
/// Exit code when the rollout does not finish in time. Same as for a pending action.
const EXIT_TIMEOUT: u8 = 3;

/// A change to a watched rollout.
enum RolloutEvent {
    /// The rollout was added or modified.
    Applied(Box<ClusterScopeRollout>),
    /// The rollout with this name was deleted.
    Deleted(String),
}

/// Watches one rollout or all of them, reconnecting through hub outages.
struct RolloutWatcher {
    events: Pin<Box<dyn Stream<Item = watcher::Result<Event<ClusterScopeRollout>>> + Send>>,
    known_names: BTreeSet<String>,
    /// Names seen in the relist in progress. Known rollouts that are missing from it were deleted.
    relisted_names: BTreeSet<String>,
    pending_deletions: Vec<String>,
}

impl RolloutWatcher {
    async fn new(hub: &HubClient, name: Option<&str>) -> Result<Self> {
        let mut watcher_config = watcher::Config::default();
        if let Some(name) = name {
            // Fail early, because watching a nonexistent name would block forever.
            hub.rollout(name).await?;
            watcher_config = watcher_config.fields(&format!("metadata.name={name}"));
        }
        let events = Box::pin(watcher(hub.rollouts(), watcher_config).default_backoff());
        let known_names = name.into_iter().map(str::to_owned).collect();
        Ok(Self { events, known_names, relisted_names: BTreeSet::new(), pending_deletions: Vec::new() })
    }

    async fn next(&mut self) -> Option<RolloutEvent> {
        loop {
            if let Some(name) = self.pending_deletions.pop() {
                return Some(RolloutEvent::Deleted(name));
            }
            match self.events.next().await? {
                Ok(Event::Init) => self.relisted_names.clear(),
                Ok(Event::InitApply(rollout)) => {
                    self.relisted_names.insert(rollout.name_any());
                    return Some(RolloutEvent::Applied(Box::new(rollout)));
                }
                Ok(Event::InitDone) => {
                    self.pending_deletions = self.known_names.difference(&self.relisted_names).cloned().collect();
                    self.known_names = std::mem::take(&mut self.relisted_names);
                }
                Ok(Event::Apply(rollout)) => {
                    self.known_names.insert(rollout.name_any());
                    return Some(RolloutEvent::Applied(Box::new(rollout)));
                }
                Ok(Event::Delete(rollout)) => {
                    self.known_names.remove(&rollout.name_any());
                    return Some(RolloutEvent::Deleted(rollout.name_any()));
                }
                Err(error) => eprintln!("watch failed, retrying: {error}"),
            }
        }
    }
}

/// Watches one rollout or all of them until the process is interrupted.
pub(crate) async fn run(hub: &HubClient, name: Option<&str>, format: Format) -> Result<()> {
    let mut rollout_watcher = RolloutWatcher::new(hub, name).await?;
    if format == Format::Table && stdout().is_terminal() {
        return draw_trees(rollout_watcher).await;
    }
    let mut last_lines: BTreeMap<String, String> = BTreeMap::new();
    while let Some(event) = rollout_watcher.next().await {
        match event {
            RolloutEvent::Applied(rollout) => print_status(&rollout, format, &mut last_lines)?,
            RolloutEvent::Deleted(name) if format == Format::Table => println!("{name}: deleted"),
            RolloutEvent::Deleted(_) => {}
        }
    }
    Ok(())
}

/// Waits until a rollout succeeds, fails or is rejected as invalid, and returns the matching exit code.
pub(crate) async fn wait(hub: &HubClient, name: &str, timeout: Duration) -> Result<ExitCode> {
    let mut rollout_watcher = RolloutWatcher::new(hub, Some(name)).await?;
    let mut last_lines: BTreeMap<String, String> = BTreeMap::new();
    let wait_until_finished = async {
        while let Some(event) = rollout_watcher.next().await {
            let RolloutEvent::Applied(rollout) = event else {
                eprintln!("error: rollout {name} was deleted");
                return Ok(ExitCode::FAILURE);
            };
            print_status(&rollout, Format::Table, &mut last_lines)?;
            if let Some(code) = exit_code(&rollout) {
                return Ok(code);
            }
        }
        Ok(ExitCode::from(EXIT_TIMEOUT))
    };
    tokio::time::timeout(timeout, wait_until_finished).await.unwrap_or_else(|_| {
        eprintln!("error: timed out waiting for rollout {name}; it is still in progress");
        Ok(ExitCode::from(EXIT_TIMEOUT))
    })
}

/// Returns the exit code of a finished rollout, or `None` if it is in progress or its latest generation has not been
/// observed.
fn exit_code(rollout: &ClusterScopeRollout) -> Option<ExitCode> {
    let status = rollout.status.as_ref()?;
    let is_observed = Some(status.observed_generation) == rollout.metadata.generation;
    let reason = status.waiting_on.as_ref().map(|waiting| waiting.reason.as_str());
    match status.phase.filter(|_| is_observed)? {
        _ if reason.is_some_and(|reason| FAILURE_REASONS.contains(&reason)) => Some(ExitCode::FAILURE),
        // The phase stays `Succeeded` while newly selected members catch up. The spec tolerates deferred members.
        Phase::Succeeded if matches!(reason, None | Some("Deferred")) => Some(ExitCode::SUCCESS),
        Phase::RolledBack | Phase::Failed => Some(ExitCode::FAILURE),
        _ => None,
    }
}

/// Redraws the trees until the watch ends.
async fn draw_trees(mut rollout_watcher: RolloutWatcher) -> Result<()> {
    let mut rollouts: BTreeMap<String, ClusterScopeRollout> = BTreeMap::new();
    let colors = std::env::var_os("NO_COLOR").is_none();
    loop {
        match tokio::time::timeout(REDRAW_INTERVAL, rollout_watcher.next()).await {
            Ok(Some(RolloutEvent::Applied(rollout))) => drop(rollouts.insert(rollout.name_any(), *rollout)),
            Ok(Some(RolloutEvent::Deleted(name))) => drop(rollouts.remove(&name)),
            Ok(None) => return Ok(()),
            Err(_) => {}
        }
        let (width, height) =
            terminal_size().map_or(DEFAULT_SIZE, |(Width(width), Height(height))| (width.into(), height.into()));
        let now = Timestamp::now();
        let trees = rollouts.values().flat_map(|rollout| tree::render(rollout, now, Style { colors, width }));
        let frame: Vec<String> = trees.take(height.saturating_sub(1)).collect();
        // Overwrite from the top left and clear only the remainder, to avoid flicker.
        let mut out = stdout().lock();
        write!(out, "\x1b[H")?;
        for line in frame {
            writeln!(out, "{line}\x1b[K")?;
        }
        write!(out, "\x1b[J")?;
        out.flush()?;
    }
}

fn print_status(
    rollout: &ClusterScopeRollout,
    format: Format,
    last_lines: &mut BTreeMap<String, String>,
) -> Result<()> {
    if format != Format::Table {
        return output::print(rollout, format);
    }
    let line = format_status(rollout, Timestamp::now());
    if last_lines.insert(rollout.name_any(), line.clone()).as_ref() != Some(&line) {
        println!("{line}");
    }
    Ok(())
}

/// Formats a status line, for example "checkout: Holding, run 2, step 1/2 (10%), 1/4 healthy: …".
fn format_status(rollout: &ClusterScopeRollout, now: Timestamp) -> String {
    let [name, phase, run, step, weight, healthy, ..] = table_row(rollout, now);
    let waiting = rollout.status.as_ref().and_then(|status| status.waiting_on.as_ref());
    let message = waiting.map(|waiting| format!(": {}", output::sanitize_line(&waiting.message))).unwrap_or_default();
    if run == "0" {
        return format!("{name}: {phase}{message}");
    }
    format!("{name}: {phase}, run {run}, step {step} ({weight}), {healthy} healthy{message}")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn wait_ends_only_for_the_observed_generation() {
        let result_with_reason = |phase: &str, observed: i64, reason: &str| {
            let object = json!({
                "apiVersion": "rollout.example.com/v1alpha1", "kind": "ClusterScopeRollout",
                "metadata": {"name": "checkout", "generation": 3},
                "spec": {"targetClusters": ["east"], "rolloutStrategy": {"canary": {"steps": []}}},
                "status": {"phase": phase, "observedGeneration": observed, "run": 2, "waitingOn": {"reason": reason, "message": ""}},
            });
            exit_code(&serde_json::from_value(object).unwrap()).map(|code| code == ExitCode::SUCCESS)
        };
        let result_for = |phase: &str, observed: i64| result_with_reason(phase, observed, "Deferred");
        assert_eq!(
            result_with_reason("Succeeded", 3, "Invalid"),
            Some(false),
            "the phase belongs to the previous generation"
        );
        assert_eq!(result_with_reason("Pending", 3, "PayloadTooLarge"), Some(false));
        assert_eq!(result_with_reason("Succeeded", 3, "MemberHealth"), None, "a new member is catching up");
        assert_eq!(result_with_reason("Succeeded", 3, "CatchUpHeld"), Some(false));
        assert_eq!(result_for("Succeeded", 3), Some(true));
        assert_eq!(result_for("RolledBack", 3), Some(false));
        assert_eq!(result_for("Succeeded", 2), None, "the phase belongs to the previous generation");
        assert_eq!(result_for("Holding", 3), None);
    }
}
