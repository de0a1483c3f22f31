//! `watch`: on a terminal, redraws a tree. Otherwise it prints one line per change.

mod tree;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{IsTerminal as _, Write as _, stdout};
use std::time::Duration;

use anyhow::Result;
use clap::Args;
use clap_complete::engine::ArgValueCandidates;
use crds::ClusterScopeRollout;
use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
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

/// Watches one rollout or all that the user may read, reconnecting through hub outages.
pub(super) struct RolloutWatcher(BoxStream<'static, RolloutEvent>);

impl RolloutWatcher {
    pub(super) async fn new(hub: &HubClient, name: &str) -> Result<Self> {
        Self::within(hub, Some(name), None, &Namespaces::default()).await
    }

    /// Watches the rollouts in `namespaces` that have this name or match this selector.
    async fn within(
        hub: &HubClient,
        name: Option<&str>,
        selector: Option<&str>,
        namespaces: &Namespaces,
    ) -> Result<Self> {
        let names = match name {
            // Fail early, because watching a nonexistent name would block forever.
            Some(name) => Some([hub.rollout(name).await?.name_any()].into()),
            None => hub.find_own_names().await?,
        };
        let fields: Vec<Option<String>> = match names {
            Some(names) => names.iter().map(|name| Some(format!("metadata.name={name}"))).collect(),
            None => vec![None],
        };
        let label_selector = selector.map(str::to_owned);
        if selector.is_some() {
            // The watcher would retry an invalid selector forever.
            let field_selector = fields.first().cloned().flatten();
            let first = ListParams { label_selector: label_selector.clone(), field_selector, ..ListParams::default() };
            hub.list_page(&first.limit(1)).await?;
        }
        let streams = fields.into_iter().map(|field_selector| {
            let config = watcher::Config {
                label_selector: label_selector.clone(),
                field_selector,
                ..watcher::Config::default()
            };
            let known = name.into_iter().map(str::to_owned).collect();
            let mut tracker = NameTracker { namespaces: namespaces.clone(), known, relisted: BTreeSet::new() };
            let events = watcher(hub.rollouts(), config).default_backoff();
            events.flat_map(move |event| stream::iter(tracker.translate(event))).boxed()
        });
        Ok(Self(stream::select_all(streams).boxed()))
    }

    pub(super) async fn next(&mut self) -> Option<RolloutEvent> {
        self.0.next().await
    }
}

/// Follows the names in one watch, to find the rollouts that were deleted while it was disconnected.
struct NameTracker {
    namespaces: Namespaces,
    known: BTreeSet<String>,
    /// Names seen in the relist in progress.
    relisted: BTreeSet<String>,
}

impl NameTracker {
    fn translate(&mut self, event: watcher::Result<Event<ClusterScopeRollout>>) -> Vec<RolloutEvent> {
        match event {
            Ok(Event::InitApply(rollout) | Event::Apply(rollout)) if self.namespaces.selects(&rollout) => {
                self.known.insert(rollout.name_any());
                self.relisted.insert(rollout.name_any());
                return vec![RolloutEvent::Applied(Box::new(rollout))];
            }
            Ok(Event::Delete(rollout)) if self.known.contains(&rollout.name_any()) => {
                self.known.remove(&rollout.name_any());
                return vec![RolloutEvent::Deleted(rollout.name_any())];
            }
            Ok(Event::InitDone) => {
                let deleted = self.known.extract_if(.., |name| !self.relisted.contains(name));
                return deleted.map(RolloutEvent::Deleted).collect();
            }
            Ok(Event::Init) => self.relisted.clear(),
            Ok(_) => {}
            Err(error) => eprintln!("watch failed, retrying: {error}"),
        }
        Vec::new()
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
    let mut rollout_watcher = RolloutWatcher::within(hub, name, selector, namespaces).await?;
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
