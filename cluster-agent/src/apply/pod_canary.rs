//! Holds the rolling update of a workload at the assignment's pod limit, and releases it (rule 89, ADR 21).
//!
//! The rest of the applier sees a workload without its borrowed fields, so they are neither drift nor part of a snapshot.
//! Only the writes here know about them.

pub(crate) mod support;

use crds::pod_canary::{check_workload, is_supported_kind, is_used_by, replaces_pods};
use crds::{Intent, ObjectRef, ReportOutcome};
use field_ownership::pod_canary::history::History;
use field_ownership::pod_canary::{BorrowedFields, Goal, apply_own_values, has_borrowed_fields};
use serde_json::Value;

use super::desired::DesiredObject;
use super::errors::{Error, SyncError};
use super::{ATTEMPT_LIMIT, Applier, SyncContext};
use crate::cluster::assignment::Assignment;
use crate::cluster::discovery::Kind;
use crate::cluster::objects::{self, ApplyOptions, WriteMode};
use crate::cluster::workload::{Recreation, Workload};
use crate::cluster::{self, limits, replica_sets};

/// A Deployment or `StatefulSet` that has borrowed fields or is about to.
#[derive(Clone, Copy)]
pub(super) struct CanaryTarget<'a> {
    pub assignment: &'a Assignment,
    pub object: &'a ObjectRef,
    pub kind: &'a Kind,
    pub manager: &'a str,
}

/// What to do about the borrowed fields of a workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CanaryAction {
    /// Keep a new template from replacing any pod.
    Pause,
    /// Bring the fields to the assignment's limit, or give them back if it has none. The workload must have the desired template.
    Sync,
    /// Restore the old template, because no field makes Kubernetes take new pods back. The next apply ends this.
    Recreate,
    /// Remove the canary if a user has undone it.
    FinishUndo,
    /// Remove the canary. The workload must have the template of its old pods.
    Remove,
}

/// Which pod template a workload has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TemplateState {
    Desired,
    /// That of the cluster's previous state.
    Previous,
    Other,
}

impl TemplateState {
    pub(super) fn of(is_in_sync: bool, is_previous: bool) -> Self {
        match (is_in_sync, is_previous) {
            (true, _) => Self::Desired,
            (false, true) => Self::Previous,
            (false, false) => Self::Other,
        }
    }
}

impl CanaryAction {
    /// Returns the action for a workload that has borrowed fields.
    pub(super) fn choose(
        assignment: &Assignment,
        template: TemplateState,
        recreation: Option<Recreation>,
    ) -> Option<Self> {
        use ReportOutcome::{Contended, Drifted, Undone};
        let leaves_drift = matches!(assignment.reported_outcome(), Some(Contended | Drifted | Undone));
        match (template, recreation) {
            _ if assignment.spec.intent == Intent::Observe => None,
            (TemplateState::Desired, Some(Recreation::Needed)) => Some(Self::Recreate),
            (TemplateState::Desired, _) => Some(Self::Sync),
            // The history cannot show this undo: a `StatefulSet` has none, and if the Deployment still has the canary's
            // annotation, its old `ReplicaSet` gets a copy and looks like a canary.
            (TemplateState::Previous, None) if leaves_drift => Some(Self::Remove),
            (TemplateState::Other, None) if leaves_drift => Some(Self::FinishUndo),
            _ => None,
        }
    }
}

/// A live workload and what a canary has borrowed of it, if anything.
struct BorrowedWorkload {
    live: Value,
    fields: Option<BorrowedFields>,
    history: History,
}

impl BorrowedWorkload {
    /// Returns the goal of a write that gives the workload the desired template.
    fn goal_of(&self, assignment: &Assignment) -> Goal {
        match assignment.pod_limit() {
            Some(pods) => Goal::Hold(pods),
            None if assignment.effective_intent() == Intent::Rollback => self.history.plan_removal(&self.live),
            None => Goal::Release,
        }
    }

    /// Returns the goal of the next write for `action`, or `None` if there is nothing to do yet.
    fn next_goal(&self, assignment: &Assignment, action: CanaryAction) -> Option<Goal> {
        let is_held = self.fields.as_ref().is_some_and(|fields| fields.pods.is_some());
        let goal = match action {
            CanaryAction::Pause => return (!is_held).then_some(Goal::Pause),
            _ if self.fields.is_none() => return None,
            CanaryAction::Recreate if !is_held => return None,
            CanaryAction::FinishUndo if self.history.sets().last()?.is_canary() => return None,
            CanaryAction::FinishUndo | CanaryAction::Remove => self.history.plan_removal(&self.live),
            CanaryAction::Sync | CanaryAction::Recreate => self.goal_of(assignment),
        };
        match goal {
            Goal::Hold(_) => Some(goal),
            _ if !self.history.has_canary_pods() || assignment.spec.intent == Intent::Withdraw => Some(Goal::Release),
            // A removal needs its `maxUnavailable`, and a promoted `ReplicaSet` must first copy the end of the limit.
            _ => is_held.then_some(goal),
        }
    }
}

impl Applier {
    async fn read_borrowed(&self, target: CanaryTarget<'_>) -> Result<BorrowedWorkload, cluster::Error> {
        let live = objects::read(&self.client, target.object, target.kind).await?.unwrap_or_default();
        let (true, Some(workload)) = (has_borrowed_fields(&live), Workload::from_json(&live)) else {
            return Ok(BorrowedWorkload { live, fields: None, history: History::default() });
        };
        let history = replica_sets::list(&self.client, &target.object.namespace, &workload).await?;
        let fields =
            history.find_borrowed(&live).map_err(|reason| cluster::Error::unreadable_canary(target.object, reason))?;
        Ok(BorrowedWorkload { fields: Some(fields), live, history })
    }

    /// Applies `body` together with the borrowed fields, or with their own values if the assignment has no limit.
    ///
    /// The fields are borrowed only together with a new template. By itself, a long `minReadySeconds` would reach the old
    /// `ReplicaSet`, whose pods would then count as unavailable.
    pub(super) async fn apply_with_canary(
        &self,
        target: CanaryTarget<'_>,
        mut body: Value,
        options: ApplyOptions,
    ) -> Result<Value, cluster::Error> {
        let CanaryTarget { assignment, object, kind, manager } = target;
        let dry_run = ApplyOptions { mode: WriteMode::DryRun, ..options };
        let borrowed = self.read_borrowed(target).await?;
        let live = &borrowed.live;
        let own = if let Some(fields) = &borrowed.fields {
            let mut own = fields.give_back(live);
            apply_own_values(&mut own, &body, manager);
            Some(own)
        } else {
            // This also finds the conflicts in the payload, which the forced apply would hide.
            let next = objects::apply(&self.client, object, kind, &body, manager, dry_run).await?;
            (replaces_pods(object, live, &next) && check_workload(object, &next).is_ok()).then_some(next)
        };
        let Some(own) = own else { return objects::apply(&self.client, object, kind, &body, manager, options).await };
        let fields = borrowed.fields.clone().unwrap_or_default().plan(&own, borrowed.goal_of(assignment));
        fields.write_to(&mut body);
        if live["spec"]["paused"] == true && own["spec"]["paused"] != true {
            body["spec"]["paused"] = false.into();
        }
        if fields.pods.is_some() {
            let admitted =
                objects::apply(&self.client, object, kind, &body, manager, ApplyOptions { force: true, ..dry_run })
                    .await?;
            if let Some(path) = fields.find_changed(&admitted) {
                let message = format!(
                    "an admission policy changes {path}, which a pod canary needs; exempt the workload from it, or remove pods from the step"
                );
                return Err(cluster::Error::Status {
                    operation: "start a pod canary",
                    code: 422,
                    message,
                    causes: vec![],
                });
            }
        }
        objects::apply(&self.client, object, kind, &body, manager, ApplyOptions { force: true, ..options }).await
    }

    /// Restores a snapshot and the borrowed values in one patch. `seen` is the workload on which that was decided.
    pub(super) async fn restore_with_canary(
        &self,
        target: CanaryTarget<'_>,
        desired: &DesiredObject,
        seen: &Value,
    ) -> Result<Value, cluster::Error> {
        let CanaryTarget { assignment, object, kind, manager } = target;
        let borrowed = self.read_borrowed(target).await?;
        let goal = if assignment.pod_limit().is_some() { Goal::Release } else { borrowed.goal_of(assignment) };
        let BorrowedWorkload { mut live, fields, .. } = borrowed;
        let fields = fields.unwrap_or_default();
        live["metadata"]["resourceVersion"] = seen["metadata"]["resourceVersion"].clone();
        let mut next = desired.next_content(&fields.give_back(&live));
        fields.plan(&next, goal).write_to(&mut next);
        let changed =
            objects::patch_object(&self.client, object, kind, &live, &next, manager, WriteMode::Persist).await?;
        Ok(changed.unwrap_or(live))
    }

    /// Takes `action` as far as it can go now. Returns the workload if it was changed.
    pub(super) async fn sync_canary(
        &self,
        target: CanaryTarget<'_>,
        action: CanaryAction,
    ) -> Result<Option<Value>, Error> {
        let mut changed = None;
        // Giving the fields back takes two writes, and each races with the status updates that it causes.
        for _ in 0..4 * ATTEMPT_LIMIT {
            match limits::hold_packed(Box::pin(self.write_borrowed(target, action))).await {
                Ok(None) => return Ok(changed),
                Ok(written) => changed = written,
                Err(error) if error.is_conflict() => {}
                Err(error) => return Err(error),
            }
        }
        Err(Error::ObjectChanged(target.object.to_string()))
    }

    async fn write_borrowed(&self, target: CanaryTarget<'_>, action: CanaryAction) -> Result<Option<Value>, Error> {
        let CanaryTarget { assignment, object, kind, manager } = target;
        let borrowed = self.read_borrowed(target).await?;
        let Some(goal) = borrowed.next_goal(assignment, action) else { return Ok(None) };
        let BorrowedWorkload { live, fields, history } = borrowed;
        let fields = fields.unwrap_or_default();
        let mut next = fields.next_state(&live, goal);
        if action == CanaryAction::Recreate
            && let Some(restored) = self.restore_template(target, &live, history.find_previous(&fields)).await?
        {
            next = restored;
            let mut removal = fields.plan(&fields.give_back(&live), history.plan_removal(&live));
            removal.is_recreating = true;
            removal.write_to(&mut next);
        }
        if next == live {
            return Ok(None);
        }
        self.check_fence(assignment).await?;
        self.with_lease(objects::patch_object(&self.client, object, kind, &live, &next, manager, WriteMode::Persist))
            .await
    }

    /// Returns a live workload with the template of its old pods, which the revision named `previous` has.
    async fn restore_template(
        &self,
        target: CanaryTarget<'_>,
        live: &Value,
        previous: Option<&str>,
    ) -> Result<Option<Value>, Error> {
        let Some(workload) = Workload::from_json(live) else { return Ok(None) };
        let mut restored = live.clone();
        if target.assignment.spec.workload.is_some() {
            // The admission policy lets the agent change nothing else in the template.
            for (container, image) in target.assignment.previous_images().unwrap_or_default() {
                if let Some(field) = workload.image_paths.get(&container).and_then(|path| restored.pointer_mut(path)) {
                    *field = image.into();
                }
            }
        } else if let Some(name) = previous
            && let Some(template) =
                replica_sets::read_template(&self.client, &target.object.namespace, &workload, name).await?
        {
            restored["spec"]["template"] = template;
        }
        Ok((restored != *live).then_some(restored))
    }

    /// Runs [`Self::sync_canary`] on the manifests that have borrowed fields. Returns true if it changed any.
    pub(super) async fn sync_canaries(&self, ctx: &mut SyncContext<'_>) -> Result<bool, SyncError> {
        let mut actions = Vec::new();
        for desired in &ctx.desired.objects {
            if let Some(live) = ctx.live_objects.get(&desired.object).filter(|live| live.has_borrowed_fields) {
                let diff = ctx.diff();
                let template = TemplateState::of(diff.is_object_in_sync(desired), diff.has_previous_template(desired));
                let action = CanaryAction::choose(ctx.assignment, template, live.recreation);
                actions.extend(action.map(|action| (desired.object.clone(), action)));
            }
        }
        self.run_canary_actions(ctx, actions).await
    }

    /// Pauses the workloads that read `config_map` and have yet to start their canary. Reloader changes their templates as
    /// soon as the `ConfigMap` is written, and the canary's own template cannot come first: its pods must read the new content.
    pub(super) async fn pause_readers(
        &self,
        ctx: &mut SyncContext<'_>,
        config_map: &ObjectRef,
    ) -> Result<(), SyncError> {
        let content = objects::manifest(config_map, &serde_json::json!({}));
        let mut actions = Vec::new();
        for target in ctx.desired.objects.iter().filter(|target| is_supported_kind(&target.object)) {
            let object = &target.object;
            if let Some((old, next)) = ctx.predict(target)
                && is_used_by(&content, &old)
                && replaces_pods(object, &old, &next)
                && check_workload(object, &next).is_ok()
            {
                actions.push((object.clone(), CanaryAction::Pause));
            }
        }
        self.run_canary_actions(ctx, actions).await.map(drop)
    }

    async fn run_canary_actions(
        &self,
        ctx: &mut SyncContext<'_>,
        actions: Vec<(ObjectRef, CanaryAction)>,
    ) -> Result<bool, SyncError> {
        let assignment = ctx.assignment;
        let mut has_changed = false;
        for (object, action) in &actions {
            let Some(kind) = &self.find_allowed_kind(object).await? else { continue };
            let target = CanaryTarget { assignment, object, kind, manager: &ctx.manager };
            let changed = self.sync_canary(target, *action).await;
            if let Some(changed) = changed.map_err(|error| SyncError::classify(object, error))? {
                ctx.live_objects.insert(object, Some(self.assess_object(assignment, object, kind, changed).await?));
                has_changed = true;
            }
        }
        Ok(has_changed)
    }
}

impl SyncContext<'_> {
    /// Returns the target for a write to an object, if that involves borrowed fields.
    pub(super) fn canary_target<'a>(&'a self, object: &'a ObjectRef, kind: &'a Kind) -> Option<CanaryTarget<'a>> {
        let is_limited = self.assignment.pod_limit().is_some() && is_supported_kind(object);
        let is_canary = self.live_objects.get(object)?.has_borrowed_fields || is_limited;
        is_canary.then_some(CanaryTarget { assignment: self.assignment, object, kind, manager: &self.manager })
    }
}
