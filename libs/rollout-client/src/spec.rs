//! Changes a rollout's spec, but only the spec that the user has seen (rule 44).

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use crds::{ClusterScopeRollout, Revision};
use kube::ResourceExt as _;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::{HubClient, write_unless_conflict};

/// Maximum number of attempts to patch the rollout. Conflicts come from the controller's status updates, which are
/// seconds apart.
const MAX_ATTEMPTS: usize = 5;
/// How long to wait for the status to describe the spec, and at which interval to check.
const STATUS_TIMEOUT: Duration = Duration::from_secs(10);
const STATUS_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// What a dialog or a list has shown of a rollout. Only the fields that are set are checked.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Preconditions {
    /// `metadata.uid`.
    pub uid: Option<String>,
    /// `metadata.generation`.
    pub generation: Option<i64>,
    /// `status.run`.
    pub latest_run: Option<i64>,
    /// `status.acceptedRevision`, or an empty string if there was none.
    pub accepted_revision: Option<String>,
}

impl Preconditions {
    /// Returns the preconditions that hold until the spec changes.
    pub fn of_spec(rollout: &ClusterScopeRollout) -> Self {
        Self { uid: rollout.uid(), generation: rollout.metadata.generation, ..Self::default() }
    }

    /// Fails if the rollout is no longer the one that was shown.
    pub fn check(&self, rollout: &ClusterScopeRollout) -> Result<()> {
        if let Some(change) = self.find_change(rollout) {
            let name = rollout.name_any();
            bail!("nothing was changed, because rollout {name} {change} since it was shown. Review it and try again");
        }
        Ok(())
    }

    fn find_change(&self, rollout: &ClusterScopeRollout) -> Option<&'static str> {
        let status = rollout.status.as_ref();
        let accepted = status.and_then(|status| status.accepted_revision.as_ref()).map_or("", Revision::as_str);
        if self.uid.is_some() && self.uid != rollout.uid() {
            return Some("was recreated");
        }
        if self.generation.is_some() && self.generation != rollout.metadata.generation {
            return Some("has a new spec");
        }
        // The dashboard reads the store, so it can show a run before the status on the hub does.
        if self.latest_run.is_some_and(|shown| status.is_some_and(|status| status.run > shown)) {
            return Some("has started another run");
        }
        self.accepted_revision
            .as_ref()
            .is_some_and(|shown| shown != accepted)
            .then_some("has accepted another revision")
    }
}

/// Changes the payload with [`patch_spec`], and records the user as its author.
pub async fn write_spec(
    hub: &HubClient,
    rollout: ClusterScopeRollout,
    build_patch: impl Fn(&ClusterScopeRollout) -> Value,
) -> Result<()> {
    let generation = rollout.metadata.generation.unwrap_or_default();
    let next = crds::author_generation(&rollout.uid().unwrap_or_default(), generation + 1);
    // A change must not fail only because its author cannot be named.
    let author = hub.username().await.ok();
    let add_author = |current: &ClusterScopeRollout| {
        let mut patch = build_patch(current);
        if let Some(author) = &author {
            patch["metadata"]["annotations"][crds::AUTHOR_ANNOTATION] = json!(author);
            patch["metadata"]["annotations"][crds::AUTHOR_GENERATION_ANNOTATION] = json!(next);
        }
        patch
    };
    Box::pin(patch_spec(hub, rollout, add_author)).await
}

/// Changes the spec with a merge patch. Retries after a concurrent status update, but fails if the spec changed or the
/// rollout was recreated.
pub(crate) async fn patch_spec(
    hub: &HubClient,
    mut rollout: ClusterScopeRollout,
    build_patch: impl Fn(&ClusterScopeRollout) -> Value,
) -> Result<()> {
    let name = rollout.name_any();
    let original = Preconditions::of_spec(&rollout);
    for _ in 0..MAX_ATTEMPTS {
        let mut patch = build_patch(&rollout);
        patch["metadata"]["resourceVersion"] = json!(rollout.resource_version());
        if write_unless_conflict(hub.patch_rollout(&name, &patch)).await?.is_some() {
            return Ok(());
        }
        rollout = hub.rollout(&name).await?;
        ensure!(
            original.find_change(&rollout).is_none(),
            "the spec of rollout {name} was modified concurrently; review it and try again"
        );
    }
    bail!("failed to update rollout {name}: too many conflicts; try again")
}

/// Returns whether the status describes the current spec.
pub fn is_observed(rollout: &ClusterScopeRollout) -> bool {
    rollout.status.as_ref().map(|status| status.observed_generation) >= rollout.metadata.generation
}

/// Fetches a rollout once its status describes its spec, or else after ten seconds.
pub(crate) async fn fetch_observed(hub: &HubClient, name: &str) -> Result<ClusterScopeRollout> {
    let deadline = Instant::now() + STATUS_TIMEOUT;
    loop {
        let rollout = hub.rollout_for_action(name).await?;
        if is_observed(&rollout) || Instant::now() >= deadline {
            return Ok(rollout);
        }
        tokio::time::sleep(STATUS_POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rule_44_change_of_the_spec_is_refused_unless_the_rollout_is_as_shown() {
        let object = json!({"metadata": {"name": "r", "uid": "u", "generation": 3}, "spec": {"rolloutStrategy": {}},
                            "status": {"run": 2, "acceptedRevision": "a"}});
        let rollout: ClusterScopeRollout = serde_json::from_value(object).unwrap();
        for (shown, is_allowed) in [
            (json!({"uid": "u", "generation": 3, "latestRun": 2, "acceptedRevision": "a"}), true),
            (json!({"latestRun": 3}), true),
            (json!({"uid": "deleted"}), false),
            (json!({"generation": 2}), false),
            (json!({"latestRun": 1}), false),
            (json!({"acceptedRevision": ""}), false),
        ] {
            let preconditions: Preconditions = serde_json::from_value(shown.clone()).unwrap();
            assert_eq!(preconditions.check(&rollout).is_ok(), is_allowed, "{shown}");
        }
    }
}
