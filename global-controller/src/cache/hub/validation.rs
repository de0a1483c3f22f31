//! Validates the specs of rollouts beside the hub watch.
//!
//! Validation compiles CEL and regular expressions and applies patches, so its cost is up to the rollout's author. Each
//! rollout has at most one validation queued or running, which takes the newest spec when its turn comes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use crds::ClusterScopeRollout;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use kube::ResourceExt as _;
use rollout_core::DesiredState;

use super::kinds::{CachedKind as _, notifications_for};
use super::{HubRollout, SharedHub};
use crate::cache::incidents::{IncidentCause, Incidents};
use crate::common::fair_pool::FairPool;

/// Validates rollouts as they enter the cache, forever. `validate` is [`HubRollout::validated`], except in tests.
pub(super) async fn run<V>(hub: &Arc<SharedHub>, incidents: &Incidents, validate: V)
where
    V: Fn(&HubRollout) -> HubRollout + Clone + Send + Sync + 'static,
{
    let validator = Validator { hub, incidents, pool: FairPool::default(), validate };
    let mut changes = hub.subscribe();
    let mut jobs = FuturesUnordered::new();
    let mut active_uids = BTreeSet::new();
    loop {
        let uids = tokio::select! {
            dirty = changes.next(Duration::ZERO, None) => {
                if dirty.everything { hub.read().rollout_uids().cloned().collect() } else { dirty.rollouts }
            }
            // The spec may have changed during its validation.
            Some(uid) = jobs.next() => active_uids.take::<String>(&uid).into_iter().collect(),
        };
        for uid in uids {
            if let Some(rollout) = unvalidated(hub, &uid)
                && active_uids.insert(uid.clone())
            {
                jobs.push(validator.validate(uid, queues(&rollout)));
            }
        }
    }
}

struct Validator<'a, V> {
    hub: &'a Arc<SharedHub>,
    incidents: &'a Incidents,
    pool: FairPool,
    validate: V,
}

impl<V: Fn(&HubRollout) -> HubRollout + Clone + Send + Sync + 'static> Validator<'_, V> {
    /// Validates the newest spec of a rollout and returns the UID.
    async fn validate(&self, uid: String, [size_queue, tenant_queue]: [String; 2]) -> String {
        let hub = Arc::clone(self.hub);
        let validate = self.validate.clone();
        let job_uid = uid.clone();
        let job = move || unvalidated(&hub, &job_uid).map(|rollout| (validate(&rollout), rollout));
        if let Some((validated, rollout)) = self.pool.run(&[&size_queue, &tenant_queue], job).await {
            self.store(&uid, &rollout, &validated);
        }
        uid
    }

    /// Caches the result, unless the spec has changed in the meantime.
    fn store(&self, uid: &str, unvalidated: &HubRollout, validated: &HubRollout) {
        self.hub.update(|cache| {
            let current = cache.rollout_by_uid(uid).and_then(|cached| cached.with_validation(unvalidated, validated));
            let Some(rollout) = current else { return Vec::new() };
            match rollout.desired() {
                DesiredState::Invalid { problems, .. } if rollout.is_unreadable() => {
                    let problem = problems.first().map(ToString::to_string).unwrap_or_default();
                    let cause = IncidentCause::Unreadable(&problem);
                    self.incidents.record::<ClusterScopeRollout>(&rollout.name_any(), uid, &cause);
                }
                _ => self.incidents.clear::<ClusterScopeRollout>(&rollout.name_any()),
            }
            // Dependents and newer rollouts with the same targets have been waiting for this result.
            let notifications = notifications_for(cache, &rollout, uid);
            HubRollout::put(cache, rollout);
            notifications
        });
    }
}

fn unvalidated(hub: &SharedHub, uid: &str) -> Option<Arc<HubRollout>> {
    hub.read()
        .rollout_by_uid(uid)
        .filter(|rollout| rollout.unvalidated_since().is_some() && rollout.pending_artifact().is_none())
        .cloned()
}

/// Returns the queues of a rollout: that of its tenant's specs of a similar size, and that of its tenant.
fn queues(rollout: &HubRollout) -> [String; 2] {
    let tenant = rollout.tenant();
    [format!("{} {tenant}", rollout.json_bytes().next_power_of_two()), tenant]
}

#[cfg(test)]
#[path = "validation_test.rs"]
mod tests;
