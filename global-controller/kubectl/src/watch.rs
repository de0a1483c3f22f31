//! Rollouts as they go on: a tree that is drawn anew on a terminal, and elsewhere a line for each change. And the wait for
//! the end of one.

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
use people::Hub;
use terminal_size::{Height, Width, terminal_size};

use crate::arguments::Format;
use crate::output;
use crate::tree::{self, Style};

/// The time between two pictures in which nothing but ages changes.
const REDRAW_EVERY: Duration = Duration::from_secs(1);
/// Columns and lines of a terminal that doesn't tell them.
const SIZE: (usize, usize) = (120, 40);
/// The reasons for waiting that say that a specification is refused.
const REFUSALS: [&str; 2] = ["Invalid", "PayloadTooLarge"];
/// The exit code when a rollout has not ended in time, as of an action without outcome.
const UNDECIDED: u8 = 3;

/// Something that the hub tells about rollouts.
enum News {
    /// The rollout, as it is now.
    There(Box<ClusterScopeRollout>),
    /// The name of a rollout that is deleted.
    Gone(String),
}

/// The news about all rollouts, or one. A hub that is away for a while is waited for.
struct Follower {
    events: Pin<Box<dyn Stream<Item = watcher::Result<Event<ClusterScopeRollout>>> + Send>>,
    known: BTreeSet<String>,
    /// The names in a list that is still coming: what was known and isn't in it was deleted meanwhile.
    listed: BTreeSet<String>,
    gone: Vec<String>,
}

impl Follower {
    async fn new(hub: &Hub, name: Option<&str>) -> Result<Self> {
        let mut settings = watcher::Config::default();
        if let Some(name) = name {
            // A wrong name would be waited for without end.
            hub.rollout(name).await?;
            settings = settings.fields(&format!("metadata.name={name}"));
        }
        let events = Box::pin(watcher(hub.rollouts(), settings).default_backoff());
        let known = name.into_iter().map(str::to_owned).collect();
        Ok(Self { events, known, listed: BTreeSet::new(), gone: Vec::new() })
    }

    async fn next(&mut self) -> Option<News> {
        loop {
            if let Some(name) = self.gone.pop() {
                return Some(News::Gone(name));
            }
            match self.events.next().await? {
                Ok(Event::Init) => self.listed.clear(),
                Ok(Event::InitApply(rollout)) => {
                    self.listed.insert(rollout.name_any());
                    return Some(News::There(Box::new(rollout)));
                }
                Ok(Event::InitDone) => {
                    self.gone = self.known.difference(&self.listed).cloned().collect();
                    self.known = std::mem::take(&mut self.listed);
                }
                Ok(Event::Apply(rollout)) => {
                    self.known.insert(rollout.name_any());
                    return Some(News::There(Box::new(rollout)));
                }
                Ok(Event::Delete(rollout)) => {
                    self.known.remove(&rollout.name_any());
                    return Some(News::Gone(rollout.name_any()));
                }
                Err(error) => eprintln!("the hub's watch broke, trying again: {error}"),
            }
        }
    }
}

/// Follows rollouts, or one, until the process is ended.
pub(crate) async fn run(hub: &Hub, name: Option<&str>, format: Format) -> Result<()> {
    let mut follower = Follower::new(hub, name).await?;
    if format == Format::Table && stdout().is_terminal() {
        return draw(follower).await;
    }
    let mut shown: BTreeMap<String, String> = BTreeMap::new();
    while let Some(news) = follower.next().await {
        match news {
            News::There(rollout) => show(&rollout, format, &mut shown)?,
            News::Gone(name) if format == Format::Table => println!("{name}: deleted"),
            News::Gone(_) => {}
        }
    }
    Ok(())
}

/// Waits until a rollout has succeeded, was taken back or is refused as invalid, and says so by the exit code.
pub(crate) async fn wait(hub: &Hub, name: &str, most: Duration) -> Result<ExitCode> {
    let mut follower = Follower::new(hub, Some(name)).await?;
    let mut shown: BTreeMap<String, String> = BTreeMap::new();
    let end = async {
        while let Some(news) = follower.next().await {
            let News::There(rollout) = news else {
                eprintln!("{name} was deleted");
                return Ok(ExitCode::FAILURE);
            };
            show(&rollout, Format::Table, &mut shown)?;
            if let Some(code) = end_of(&rollout) {
                return Ok(code);
            }
        }
        Ok(ExitCode::from(UNDECIDED))
    };
    tokio::time::timeout(most, end).await.unwrap_or_else(|_| {
        eprintln!("{name} has not ended in time; it goes on");
        Ok(ExitCode::from(UNDECIDED))
    })
}

/// The exit code of a rollout that has ended; none while it is under way, or not looked at since its last change.
fn end_of(rollout: &ClusterScopeRollout) -> Option<ExitCode> {
    let status = rollout.status.as_ref()?;
    let is_present = Some(status.observed_generation) == rollout.metadata.generation;
    // The phase of an invalid specification is that of the run before it.
    let is_refused = status.waiting_on.as_ref().is_some_and(|waiting| REFUSALS.contains(&waiting.reason.as_str()));
    match status.phase.filter(|_| is_present)? {
        _ if is_refused => Some(ExitCode::FAILURE),
        Phase::Succeeded => Some(ExitCode::SUCCESS),
        Phase::RolledBack | Phase::Failed => Some(ExitCode::FAILURE),
        _ => None,
    }
}

/// Draws trees, for ever.
async fn draw(mut follower: Follower) -> Result<()> {
    let mut rollouts: BTreeMap<String, ClusterScopeRollout> = BTreeMap::new();
    let colours = std::env::var_os("NO_COLOR").is_none();
    loop {
        match tokio::time::timeout(REDRAW_EVERY, follower.next()).await {
            Ok(Some(News::There(rollout))) => drop(rollouts.insert(rollout.name_any(), *rollout)),
            Ok(Some(News::Gone(name))) => drop(rollouts.remove(&name)),
            Ok(None) => return Ok(()),
            Err(_) => {}
        }
        let (width, height) =
            terminal_size().map_or(SIZE, |(Width(width), Height(height))| (width.into(), height.into()));
        let now = Timestamp::now();
        let trees = rollouts.values().flat_map(|rollout| tree::lines(rollout, now, Style { colours, width }));
        let picture: Vec<String> = trees.take(height.saturating_sub(1)).collect();
        // From the first corner on, and everything below is wiped: nothing flickers.
        let mut out = stdout().lock();
        write!(out, "\x1b[H")?;
        for line in picture {
            writeln!(out, "{line}\x1b[K")?;
        }
        write!(out, "\x1b[J")?;
        out.flush()?;
    }
}

fn show(rollout: &ClusterScopeRollout, format: Format, shown: &mut BTreeMap<String, String>) -> Result<()> {
    if format != Format::Table {
        return output::print(rollout, format);
    }
    let line = line(rollout, Timestamp::now());
    if shown.insert(rollout.name_any(), line.clone()).as_ref() != Some(&line) {
        println!("{line}");
    }
    Ok(())
}

/// The line for a rollout: "checkout: Holding, run 2, step 1/2 (10%), 1/4 healthy: 1 member healthy; step 1 …".
fn line(rollout: &ClusterScopeRollout, now: Timestamp) -> String {
    let [name, phase, run, step, weight, healthy, ..] = output::row(rollout, now);
    let waiting = rollout.status.as_ref().and_then(|status| status.waiting_on.as_ref());
    let message = waiting.map(|waiting| format!(": {}", output::on_a_line(&waiting.message))).unwrap_or_default();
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
    fn a_wait_ends_with_the_rollout_as_it_is_wanted_now() {
        let end_waiting = |phase: &str, observed: i64, reason: &str| {
            let object = json!({
                "apiVersion": "rollout.example.com/v1alpha1", "kind": "ClusterScopeRollout",
                "metadata": {"name": "checkout", "generation": 3},
                "spec": {"targetClusters": ["east"], "rolloutStrategy": {"canary": {"steps": []}}},
                "status": {"phase": phase, "observedGeneration": observed, "run": 2, "waitingOn": {"reason": reason, "message": ""}},
            });
            end_of(&serde_json::from_value(object).unwrap()).map(|code| code == ExitCode::SUCCESS)
        };
        let end = |phase: &str, observed: i64| end_waiting(phase, observed, "Owed");
        assert_eq!(end_waiting("Succeeded", 3, "Invalid"), Some(false), "that was the change before");
        assert_eq!(end_waiting("Pending", 3, "PayloadTooLarge"), Some(false));
        assert_eq!(end("Succeeded", 3), Some(true));
        assert_eq!(end("RolledBack", 3), Some(false));
        assert_eq!(end("Succeeded", 2), None, "that was the change before");
        assert_eq!(end("Holding", 3), None);
    }
}
