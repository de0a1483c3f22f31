//! `fakes.json`: which fakes are slow, failing, silent or disconnected.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::playground::traffic::ALL_MEMBERS;
use crate::progress::Progress;

const RELOAD_INTERVAL: Duration = Duration::from_millis(250);

/// Behaviors by member name, with `*` as the fallback.
pub(super) type Behaviors = BTreeMap<String, Behavior>;

/// How a fake behaves. By default, it is connected and every change is healthy immediately.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
#[allow(clippy::struct_excessive_bools)] // Each flag is an independent fault.
pub struct Behavior {
    /// Time until an update or a rollback is healthy, in milliseconds.
    pub delay_millis: u32,
    /// Updates never become healthy. Rollbacks do.
    pub fail: bool,
    /// The agent closes its stream and sends no requests.
    pub disconnected: bool,
    /// The agent carries out assignments, but answers no query.
    pub silent: bool,
    /// Updates do not change the simulated traffic, so new workloads have none.
    pub frozen_traffic: bool,
}

impl Behavior {
    pub(super) fn of(behaviors: &Behaviors, member: &str) -> Self {
        behaviors.get(member).or(behaviors.get(ALL_MEMBERS)).copied().unwrap_or_default()
    }
}

/// Publishes each change of the file. An invalid file changes nothing, and a missing file restores the defaults.
pub(super) async fn reload(file: PathBuf, behaviors: watch::Sender<Behaviors>, progress: Progress) {
    let mut loaded = "{}".to_owned();
    loop {
        tokio::time::sleep(RELOAD_INTERVAL).await;
        let text = std::fs::read_to_string(&file).unwrap_or_else(|_| "{}".to_owned());
        if text == loaded {
            continue;
        }
        match serde_json::from_str::<Behaviors>(&text) {
            Ok(entries) => {
                progress.line(format!("fakes: loaded {} entries from \"{}\"", entries.len(), file.display()));
                behaviors.send_replace(entries);
            }
            Err(error) => progress.line(format!("fakes: ignoring \"{}\": {error}", file.display())),
        }
        loaded = text;
    }
}
