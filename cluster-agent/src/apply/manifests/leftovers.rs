//! Names what an earlier revision left in a healthy cluster, apart from the retained objects (rule 20).

use std::collections::BTreeSet;

use crds::deletion::{allows_replacement, may_own_data};
use crds::{ObjectRef, RetainedObjects, WorkloadObservation};

use crate::apply::plan::prune::InUse;
use crate::apply::plan::{PruneAction, plan_prunes};
use crate::apply::state_machine::LiveState as _;
use crate::apply::{Applier, SyncContext};
use crate::cluster::assignment::truncate_message;
use crate::cluster::{claims, watch_scopes};
use crate::common::logging::with_causes;

impl Applier {
    /// Adds the objects that are not pruned yet or that Helm has kept, and the claims that a replaced `StatefulSet` has kept.
    pub(super) async fn report_leftovers(&self, ctx: &SyncContext<'_>, observed: &mut WorkloadObservation) {
        let mut prunes = plan_prunes(&ctx.diff(), &InUse::new(), &*self.cache);
        prunes.retain(|prune| prune.action == PruneAction::Defer);
        let deferred: Vec<ObjectRef> = prunes.into_iter().map(|prune| prune.object).collect();
        observed.has_deferred_deletions = !deferred.is_empty();
        let mut parts = Vec::from_iter(describe_unpruned(ctx, &deferred));
        if !deferred.is_empty() {
            let names: Vec<String> = deferred.iter().map(ToString::to_string).collect();
            parts.push(format!("to be deleted after the run and its rollback window: {}", names.join(", ")));
        }
        for target in ctx.desired.objects.iter().filter(|target| target.object.kind == "StatefulSet") {
            let outdated = self.describe_outdated_claims(ctx, &target.object).await;
            parts.extend(outdated.inspect(|_| watch_scopes::mark_unwatched()));
        }
        let current = BTreeSet::from_iter(ctx.list_kept_by_helm());
        let dropped: Vec<_> = ctx.stored.state.kept_by_helm.iter().filter(|object| !current.contains(object)).collect();
        if !dropped.is_empty() {
            let names: Vec<String> = dropped.iter().map(ToString::to_string).collect();
            parts.push(format!("dropped from the release, but kept by Helm: {}", names.join(", ")));
        }
        if parts.is_empty() {
            return;
        }
        let retained = observed.retained.take();
        let runs_rejected_revision = retained.as_ref().is_some_and(|retained| retained.runs_rejected_revision)
            || (ctx.desired.is_rollback && ctx.diff().has_started_apply() && dropped.into_iter().any(may_own_data));
        parts.extend(retained.map(|retained| retained.message));
        let message = truncate_message(&parts.join("; "));
        observed.retained = Some(Box::new(RetainedObjects { message, runs_rejected_revision }));
    }

    /// Only a replacement can change a claim template, and Kubernetes never updates the claims.
    async fn describe_outdated_claims(&self, ctx: &SyncContext<'_>, object: &ObjectRef) -> Option<String> {
        let live = ctx.live_objects.value(object).filter(allows_replacement)?;
        let claims = match claims::list(&self.client, &live).await {
            Ok(claims) => claims,
            Err(error) => return Some(format!("the claims of {object} were not checked: {}", with_causes(&error))),
        };
        let outdated: Vec<_> =
            claims.iter().filter_map(|claim| Some((&claim.object, claim.difference.as_ref()?))).collect();
        let (claim, difference) = outdated.first()?;
        Some(format!(
            "{claim} has {difference}; resize or migrate the claims of {object} ({} of {} differ)",
            outdated.len(),
            claims.len()
        ))
    }
}

/// Describes the dropped objects that are still in use or terminating, or that the agent may not read or delete.
fn describe_unpruned(ctx: &SyncContext<'_>, deferred: &[ObjectRef]) -> Option<String> {
    if ctx.desired.is_rollback || ctx.assignment.fields().is_some() {
        return None;
    }
    let state = &ctx.stored.state;
    let desired = ctx.desired.objects_and_hooks().map(|target| &target.object);
    let retained = state.retained.iter().filter(|object| ctx.live_objects.get(object).is_some());
    let known: Vec<&ObjectRef> = desired.chain(retained).chain(&state.unlisted).chain(deferred).collect();
    let dropped = state.inventory.iter().filter(|entry| !known.iter().any(|object| object.is_same(&entry.object)));
    let names: Vec<String> = dropped.map(|entry| entry.object.to_string()).collect();
    (!names.is_empty()).then(|| format!("not pruned yet: {}", names.join(", ")))
}
