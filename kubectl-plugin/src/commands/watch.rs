//! `watch`: on a terminal, redraws a tree. Otherwise it prints one line per change.

mod tree;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{IsTerminal as _, Write as _, stdout};
use std::pin::Pin;
use std::time::Duration;

use anyhow::Result;
use clap::Args;
use clap_complete::engine::ArgValueCandidates;
use crds::ClusterScopeRollout;
use futures::{Stream, StreamExt as _};
use jiff::Timestamp;
use kube::ResourceExt as _;
use kube::api::ListParams;
use kube::runtime::watcher::Event;
use kube::runtime::{WatchStreamExt as _, watcher};
use rollout_client::HubClient;
use rollout_client::run::{format_run, format_step};
use terminal_size::{Height, Width, terminal_size};

use crate::arguments::{Format, parse_rollout_name, rollout_names};
use crate::commands::watch::tree::Style;
use crate::namespaces::Namespaces;
use crate::output;

/// Interval between redraws when only ages change.
const REDRAW_INTERVAL: Duration = Duration::from_secs(1);
/// Default terminal width and height.
const DEFAULT_SIZE: (usize, usize) = (120, 40);

/// Watch the status of one or many rollouts (Ctrl-C to stop)
///
/// On a terminal, shows a live tree of the stages and steps. Otherwise, prints one line per status change.
#[derive(Debug, Args)]
pub(crate) struct WatchArguments {
    /// Name of the rollout. If omitted, all rollouts are watched
    #[arg(add = ArgValueCandidates::new(rollout_names), value_parser = parse_rollout_name)]
    pub name: Option<String>,
    #[command(flatten)]
    pub namespaces: Namespaces,
    #[arg(short, long, value_enum, default_value_t)]
    pub output: Format,
}

/// A change to a watched rollout.
pub(super) enum RolloutEvent {
    /// The rollout was added or modified.
    Applied(Box<ClusterScopeRollout>),
    /// The rollout with this name was deleted.
    Deleted(String),
}

/// Watches one rollout or all of them, reconnecting through hub outages.
pub(super) struct RolloutWatcher {
    events: Pin<Box<dyn Stream<Item = watcher::Result<Event<ClusterScopeRollout>>> + Send>>,
    known_names: BTreeSet<String>,
    /// Names seen in the relist in progress. Known rollouts that are missing from it were deleted.
    relisted_names: BTreeSet<String>,
    pending_deletions: Vec<String>,
}

impl RolloutWatcher {
    pub(super) async fn new(hub: &HubClient, name: Option<&str>, selector: Option<&str>) -> Result<Self> {
        let mut watcher_config = watcher::Config::default();
        if let Some(selector) = selector {
            // The watcher would retry an invalid selector forever.
            hub.list_page(&ListParams::default().labels(selector).limit(1)).await?;
            watcher_config = watcher_config.labels(selector);
        }
        if let Some(name) = name {
            // Fail early, because watching a nonexistent name would block forever.
            hub.rollout(name).await?;
            watcher_config = watcher_config.fields(&format!("metadata.name={name}"));
        }
        let events = Box::pin(watcher(hub.rollouts(), watcher_config).default_backoff());
        let known_names = name.into_iter().map(str::to_owned).collect();
        Ok(Self { events, known_names, relisted_names: BTreeSet::new(), pending_deletions: Vec::new() })
    }

    /// Leaves out the rollouts of other namespaces.
    fn within(self, namespaces: Namespaces) -> Self {
        let events = self.events.filter(move |event| {
            std::future::ready(match event {
                Ok(Event::InitApply(rollout) | Event::Apply(rollout) | Event::Delete(rollout)) => {
                    namespaces.selects(rollout)
                }
                _ => true,
            })
        });
        Self { events: Box::pin(events), ..self }
    }

    pub(super) async fn next(&mut self) -> Option<RolloutEvent> {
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

/// Watches one rollout, those that match a selector, or all of them until the process is interrupted.
pub(crate) async fn run(
    hub: &HubClient,
    name: Option<&str>,
    selector: Option<&str>,
    namespaces: &Namespaces,
    format: Format,
) -> Result<()> {
    if let Some(name) = name {
        namespaces.check_named(hub, name).await?;
    }
    let mut rollout_watcher = RolloutWatcher::new(hub, name, selector).await?.within(namespaces.clone());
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
    let line = format_status(rollout);
    if last_lines.insert(rollout.name_any(), line.clone()).as_ref() != Some(&line) {
        println!("{line}");
    }
    Ok(())
}

/// Formats a status line, for example "checkout v2 (ccaf0e5): Holding, run 2, step 1/2 (10%), 1/4 updated: …".
fn format_status(rollout: &ClusterScopeRollout) -> String {
    let name = rollout.name_any();
    let status = rollout.status.clone().unwrap_or_default();
    let mut parts = vec![status.phase_summary().unwrap_or("not observed yet").to_owned()];
    if status.run > 0 {
        let step = format_step(&status.stage, &status.step_summary);
        parts.push(format!("run {}, {step} ({}%), {}", status.run, status.weight, output::format_health(&status)));
    }
    // A relative time would make every line differ from the previous one.
    parts.extend(output::format_notes(&status, |time| format!("at {time}")));
    let message =
        status.waiting_on.as_ref().map(|waiting| format!(": {}", waiting.message_with_steps())).unwrap_or_default();
    let mut runs = vec![format!("{}: {}{message}", output::format_title(&name, &status), parts.join(", "))];
    runs.extend(output::other_runs(&status).map(|run| format!("{}: {}", format_run(run), run.waiting_on.reason)));
    output::sanitize_line(&runs.join(" | "))
}
