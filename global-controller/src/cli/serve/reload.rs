//! Reloads the configuration file and applies the settings that do not need a restart.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use tokio_util::sync::CancellationToken;

use crate::analysis::Sources;
use crate::cache::SharedSettings;
use crate::config::{Config, Error, Settings};

/// Poll interval. The kubelet takes up to a minute to update a mounted `ConfigMap`, and inotify events are lost when it
/// swaps the directory's symlink.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Polls the file until `stop` is canceled. An invalid file is ignored and reported once.
pub(crate) async fn run(
    shared_settings: Arc<SharedSettings>,
    sources: Arc<Sources>,
    failures: Counter,
    path: PathBuf,
    initial: Config,
    stop: CancellationToken,
) {
    let mut current = initial;
    let mut last_error: Option<String> = None;
    loop {
        tokio::select! {
            () = stop.cancelled() => return,
            () = tokio::time::sleep(POLL_INTERVAL) => {}
        }
        let file = path.clone();
        let id = current.id.clone();
        let store = current.store_argument.clone();
        let address = current.listen_address;
        let read = move || Ok(Config::read(&file, Some(&id), store.as_deref())?.with_listen_address(address));
        let read = tokio::task::spawn_blocking(read).await;
        let read = read.unwrap_or_else(|join_error| {
            Err(Error::Read { path: path.clone(), source: std::io::Error::other(join_error) })
        });
        match read {
            Ok(read) if read == current => last_error = None,
            Ok(read) => {
                apply_config(&shared_settings, &sources, &current, &read);
                current = read;
                last_error = None;
            }
            Err(error) => {
                let message = crate::common::logging::with_causes(&error);
                if last_error.as_ref() != Some(&message) {
                    tracing::error!(error = message, "failed to reload the configuration; keeping the previous one");
                    failures.inc();
                    last_error = Some(message);
                }
            }
        }
    }
}

fn apply_config(shared_settings: &SharedSettings, sources: &Sources, before: &Config, after: &Config) {
    let Settings { gates, sources: source_configs, web_sources: _, alerts, notifications: _, registries: _ } =
        &after.settings;
    if before.settings != after.settings {
        let names: Vec<_> = source_configs.iter().map(|source| source.name.as_str()).collect();
        let mode = gates.when_unconfigured;
        let minimum = gates.success_rate.minimum;
        let alertmanagers = alerts.alertmanagers.len();
        tracing::info!(?mode, %minimum, sources = names.join(","), alertmanagers, "configuration reloaded");
        set_settings(shared_settings, sources, after.settings.clone());
    }
    let mut without_reloadable_changes = Config { settings: before.settings.clone(), ..after.clone() };
    if after.store.stateful_set.is_some() {
        without_reloadable_changes.store.replicas.clone_from(&before.store.replicas);
    }
    if without_reloadable_changes != *before {
        tracing::warn!(
            "some configuration changes require a restart; only gates, prometheus, web, alerts, notifications and registries are reloaded"
        );
    }
}

/// Publishes new settings and updates the Prometheus sources to match them.
pub(crate) fn set_settings(shared_settings: &SharedSettings, sources: &Sources, settings: Settings) {
    sources.replace(&settings.sources);
    sources.set_allowed_origins(&settings.gates.allowed_origins);
    shared_settings.set(settings);
}

#[cfg(test)]
#[path = "reload_test.rs"]
mod tests;
