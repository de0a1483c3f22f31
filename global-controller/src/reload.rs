//! The configuration's second life: when the file changes, what can change without a restart does.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use tokio_util::sync::CancellationToken;

use crate::config::{Config, Error, Settings};
use crate::measure::Sources;
use crate::pictures::Pictures;

/// The time between two looks at the file. A kubelet takes up to a minute to bring a changed `ConfigMap` into a pod,
/// and notices by inotify get lost when it swaps the folder's link.
const LOOK_EVERY: Duration = Duration::from_secs(2);

/// Looks at the file until told to stop. A file that doesn't fit changes nothing and is reported once.
pub(crate) async fn run(
    pictures: Arc<Pictures>,
    sources: Arc<Sources>,
    failures: Counter,
    path: PathBuf,
    started_with: Config,
    stop: CancellationToken,
) {
    let mut current = started_with;
    let mut reported: Option<String> = None;
    loop {
        tokio::select! {
            () = stop.cancelled() => return,
            () = tokio::time::sleep(LOOK_EVERY) => {}
        }
        let (file, id, store) = (path.clone(), current.id.clone(), current.store_argument.clone());
        let address = current.address;
        let read = move || Ok(Config::read(&file, Some(&id), store.as_deref())?.listening_on(address));
        let read = tokio::task::spawn_blocking(read).await;
        let read = read
            .unwrap_or_else(|stopped| Err(Error::Read { path: path.clone(), source: std::io::Error::other(stopped) }));
        match read {
            Ok(read) if read == current => reported = None,
            Ok(read) => {
                take(&pictures, &sources, &current, &read);
                current = read;
                reported = None;
            }
            Err(error) => {
                let text = crate::logging::with_causes(&error);
                if reported.as_ref() != Some(&text) {
                    tracing::error!(error = text, "the changed configuration does not fit; the old one stays");
                    failures.inc();
                    reported = Some(text);
                }
            }
        }
    }
}

fn take(pictures: &Pictures, sources: &Sources, before: &Config, now: &Config) {
    let Settings { gates, sources: servers, alerts } = &now.settings;
    if before.settings != now.settings {
        let names: Vec<_> = servers.iter().map(|source| source.name.as_str()).collect();
        let (mode, minimum) = (gates.when_unconfigured, gates.success_rate.minimum);
        let alertmanagers = alerts.alertmanagers.len();
        tracing::info!(?mode, %minimum, sources = names.join(","), alertmanagers, "configuration reloaded");
        set_settings(pictures, sources, now.settings.clone());
    }
    let mut restart = Config { settings: before.settings.clone(), ..now.clone() };
    if now.store.stateful_set.is_some() {
        restart.store.replicas.clone_from(&before.store.replicas);
    }
    if restart != *before {
        tracing::warn!(
            "the configuration changed in fields that need a restart: only gates, prometheus and alerts take effect"
        );
    }
}

/// Lets these settings count from now on.
pub(crate) fn set_settings(pictures: &Pictures, sources: &Sources, settings: Settings) {
    sources.replace(&settings.sources);
    sources.allow(&settings.gates.allowed_origins);
    pictures.set_settings(settings);
}

#[cfg(test)]
#[path = "reload_test.rs"]
mod tests;
