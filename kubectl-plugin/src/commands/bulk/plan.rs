//! Decides what a bulk operation does to one rollout.

use std::fmt;

use anyhow::{Result, bail, ensure};
use crds::{
    ActionKind, ClusterScopeRollout, ClusterScopeRolloutStatus, Phase, Reason, Revision, RolloutActionSpec, RunStatus,
};
use kube::ResourceExt as _;
use rollout_client::action::{ActionRequest, fetch_rollout};
use rollout_client::revision::{format_revision, spec_revision, version_in_status};
use rollout_client::spec::{Preconditions, is_observed};
use rollout_client::{HubClient, parse_rollout, parse_rollout_for_action, pause, run};

use crate::commands::action::WaitOptions;

/// What the user has asked for.
#[derive(Clone, Copy)]
pub(crate) enum Operation<'a> {
    Pause,
    /// `resume` without a reason, which can end only a pause.
    Unpause,
    Action {
        request: ActionRequest<'a>,
        reason: &'a str,
        wait: WaitOptions,
    },
}

/// What the user confirms for one rollout.
pub(super) struct Plan {
    pub name: String,
    pub revision: Revision,
    pub version: String,
    pub effect: Effect,
    /// What else the user should know, such as the rolled-back images that a resume allows.
    pub details: Vec<String>,
    /// Names the UID, run and revision, so it cannot affect a release that arrives during the prompt.
    pub action: Option<RolloutActionSpec>,
    /// Does the same for a pause and its end, which change the spec.
    pub preconditions: Preconditions,
}

impl Plan {
    /// Returns whether both plans do the same to the same run. That run may have advanced in between.
    pub fn has_effect_of(&self, other: &Self) -> bool {
        let run = |plan: &Self| plan.action.as_ref().map(|spec| spec.run);
        // A revision that was listed before its start is still the one that the user wants to expedite.
        (run(self) == run(other) || self.effect == Effect::Expedite)
            && self.revision == other.revision
            && self.effect == other.effect
            && self.details == other.details
    }
}

#[derive(Debug, PartialEq)]
pub(super) enum Effect {
    Skip(&'static str),
    Pause,
    Unpause,
    Waive(Reason),
    RollBackTo(String),
    /// A rollback skips a revision that the clusters ran before the rollout, or that an earlier rollback has restored.
    NoEarlierState,
    /// Approves this stage and step.
    Approve(String),
    Expedite,
    Retry,
}

impl fmt::Display for Effect {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Skip(reason) => write!(formatter, "skip: {reason}"),
            Self::Pause => write!(formatter, "pause"),
            Self::Unpause => write!(formatter, "end the pause"),
            Self::Waive(hold) => write!(formatter, "continue despite the hold {hold}"),
            Self::RollBackTo(target) => write!(formatter, "roll back to {target}"),
            Self::NoEarlierState => write!(formatter, "skip: no release to roll back"),
            Self::Approve(position) => write!(formatter, "approve {position}"),
            Self::Expedite => write!(formatter, "expedite"),
            Self::Retry => write!(formatter, "retry"),
        }
    }
}

impl Operation<'_> {
    /// Returns whether this is `resume`. With or without a reason, it ends only the pause of a paused rollout.
    pub(super) fn is_resume(self) -> bool {
        matches!(self, Self::Unpause | Self::Action { request: ActionRequest::Resume { .. }, .. })
    }

    /// Returns whether the user must see the revision first, even for one rollout. If a hotfix has not been applied yet,
    /// `expedite` would default to the faulty revision.
    pub(super) fn needs_review(self) -> bool {
        matches!(self, Self::Action { request: ActionRequest::Expedite { revision: None }, .. })
    }

    /// Returns whether a skipped rollout is in the requested state already. A skipped approval, in contrast, is still
    /// missing when the rollout reaches its step.
    pub(super) fn is_idempotent(self) -> bool {
        let Self::Action { request, .. } = self else { return true };
        !matches!(request, ActionRequest::Approve { .. } | ActionRequest::Expedite { .. } | ActionRequest::Retry { .. })
    }

    /// Returns the revisions that were rolled back for the same reason, if this is a rollback or an abort that names none.
    /// They show that the command is being repeated, perhaps after a hotfix.
    fn list_earlier_rollbacks(self, rollout: &ClusterScopeRollout) -> Vec<&Revision> {
        let Self::Action { request, reason, .. } = self else { return Vec::new() };
        if !matches!(request, ActionRequest::Abort { revision: None } | ActionRequest::Rollback { revision: None, .. })
        {
            return Vec::new();
        }
        let hash = crds::short_sha256(reason);
        let actions = rollout.status.iter().flat_map(|status| &status.recent_actions);
        let rejections = actions.filter_map(|action| action.rejection.as_ref());
        rejections.filter(|rejection| rejection.reason_hash == hash).map(|rejection| &rejection.revision).collect()
    }

    pub(super) async fn fetch(self, hub: &HubClient, name: &str) -> Result<ClusterScopeRollout> {
        match self {
            Self::Action { request, .. } => fetch_rollout(hub, name, request).await,
            Self::Pause | Self::Unpause => hub.rollout(name).await,
        }
    }

    /// Like [`Self::fetch`], for a rollout that a list has just returned as `json`.
    pub(super) async fn read_listed(self, hub: &HubClient, name: &str, json: &str) -> Result<ClusterScopeRollout> {
        let Self::Action { request, .. } = self else { return parse_rollout(name, json) };
        let rollout = parse_rollout_for_action(name, json)?;
        if request.needs_observed_spec() && !is_observed(&rollout) {
            return self.fetch(hub, name).await;
        }
        Ok(rollout)
    }

    pub(super) fn plan(self, rollout: &ClusterScopeRollout) -> Result<Plan> {
        let earlier = &self.list_earlier_rollbacks(rollout);
        let mut action = None;
        let effect = match self {
            Self::Pause if rollout.spec.paused => Effect::Skip("already paused"),
            Self::Pause => Effect::Pause,
            _ if self.is_resume() && rollout.spec.paused => Effect::Unpause,
            Self::Unpause => {
                pause::check_can_unpause(rollout)?;
                Effect::Skip("not paused")
            }
            Self::Action { request, .. } => match find_skip_reason(request, rollout) {
                Some(reason) => Effect::Skip(reason),
                None => plan_action(rollout, action.insert(request.to_spec(rollout, None)?), earlier)?,
            },
        };
        let revision = action.as_ref().map(|spec| spec.revision.clone()).or_else(|| spec_revision(rollout));
        let revision = revision.unwrap_or_else(|| Revision("none".into()));
        let version = rollout.status.as_ref().map_or("", |status| version_in_status(status, &revision)).to_owned();
        let details = list_details(rollout, &effect, &revision);
        let preconditions = Preconditions::of_spec(rollout);
        Ok(Plan { name: rollout.name_any(), revision, version, effect, details, action, preconditions })
    }
}

/// Returns what the name of an effect does not say.
fn list_details(rollout: &ClusterScopeRollout, effect: &Effect, revision: &Revision) -> Vec<String> {
    let status = &rollout.status.clone().unwrap_or_default();
    if matches!(effect, Effect::Waive(Reason::EarlierRevisionRejected | Reason::Rollback)) {
        // The action names the latest run, but it also starts the revision of the spec.
        let unstarted = spec_revision(rollout).filter(|desired| desired != revision);
        let mut details = pause::find_hold(rollout).map(|hold| hold.details.clone()).unwrap_or_default();
        details.extend(unstarted.map(|desired| format!("the spec has {}", format_revision(status, &desired))));
        return details;
    }
    let mut details = Vec::new();
    if *effect == Effect::Pause && status.runs.is_empty() {
        details.push("no run in progress; holds the next release");
    }
    if *effect == Effect::Retry && status.quarantined_revisions.contains(revision) {
        details.push("ends its quarantine");
    }
    let awaits_full_update =
        |run: &RunStatus| run.revision == *revision && run.waiting_on.reason == Reason::PodCanaryUnsupported;
    if matches!(effect, Effect::Approve(_)) && status.runs.iter().any(awaits_full_update) {
        details.push("updates all pods, without a pod canary");
    }
    if matches!(effect, Effect::Approve(_) | Effect::Expedite | Effect::Retry) && rollout.spec.paused {
        details.push("stays paused until resume");
    }
    details.into_iter().map(str::to_owned).collect()
}

/// Returns why there is no run to build an action for. A selector usually matches such rollouts too.
fn find_skip_reason(request: ActionRequest<'_>, rollout: &ClusterScopeRollout) -> Option<&'static str> {
    let status = &rollout.status.clone().unwrap_or_default();
    match request {
        ActionRequest::Approve { stage, step, .. } => {
            // Only an approval that names its step may be given in advance.
            let may_approve = |run: &&RunStatus| step.is_some() || run.available_actions.contains(&ActionKind::Approve);
            let has_run = run::approvable_runs(status, stage, step).iter().any(may_approve);
            (!has_run).then_some("not waiting for this approval")
        }
        ActionRequest::Retry { .. } if status.run == 0 => Some("no run has started"),
        _ => None,
    }
}

fn plan_action(rollout: &ClusterScopeRollout, spec: &RolloutActionSpec, earlier: &[&Revision]) -> Result<Effect> {
    let status = &rollout.status.clone().unwrap_or_default();
    let is_available = status.actions_of(&spec.revision).contains(&spec.action);
    Ok(match spec.action {
        ActionKind::Approve => Effect::Approve(run::format_step(&spec.stage, spec.step)),
        ActionKind::Expedite | ActionKind::Retry if !is_observed(rollout) => {
            bail!("the controller has not seen the latest spec yet. Try again")
        }
        ActionKind::Expedite if is_available => Effect::Expedite,
        ActionKind::Expedite => Effect::Skip("already finished, failed or expedited"),
        // After an edit of a shared strategy, all of its rollouts offer a retry.
        ActionKind::Retry if is_available && (spec.run != status.run || !run::is_retry_optional(status)) => {
            Effect::Retry
        }
        ActionKind::Retry if status.phase == Some(Phase::RollingBack) => bail!("still rolling back. Retry after that"),
        ActionKind::Retry => Effect::Skip("nothing to retry"),
        ActionKind::Resume => {
            let hold = run::shared_hold(status).or(find_run(status, spec).map(|run| &run.waiting_on.reason));
            hold.cloned().map_or(Effect::Skip("not on hold"), Effect::Waive)
        }
        _ => plan_rollback(rollout, status, spec, earlier)?,
    })
}

/// Returns the run of an action, if it is in progress and offers that action.
fn find_run<'a>(status: &'a ClusterScopeRolloutStatus, spec: &RolloutActionSpec) -> Option<&'a RunStatus> {
    run::runs_with_action(status, spec.action).into_iter().find(|run| run.run == spec.run)
}

/// Returns the accepted revision after a rollback of `revision`. `None` stands for the state before the rollout.
pub(super) fn find_predecessor<'a>(status: &'a ClusterScopeRolloutStatus, revision: &Revision) -> Option<&'a Revision> {
    match &status.rollback {
        Some(accepted) if accepted.revision == *revision => accepted.previous_revision.as_ref(),
        _ => status.accepted_revision.as_ref(),
    }
}

fn plan_rollback(
    rollout: &ClusterScopeRollout,
    status: &ClusterScopeRolloutStatus,
    spec: &RolloutActionSpec,
    earlier: &[&Revision],
) -> Result<Effect> {
    if find_run(status, spec).is_none() {
        let is_abort = spec.action == ActionKind::Abort;
        ensure!(!is_abort || is_observed(rollout), "the spec has just changed, so a run may be starting. Try again");
        if status.quarantined_revisions.contains(&spec.revision) {
            ensure!(status.phase != Some(Phase::Failed), "quarantined, but not fully rolled back. Run explain");
            return Ok(Effect::Skip("already quarantined"));
        }
        if status.accepted_revision.as_ref() == Some(&spec.revision) && status.rollback.is_none() {
            return Ok(Effect::NoEarlierState);
        }
        let has_succeeded = status.phase == Some(Phase::Succeeded);
        ensure!(!is_abort || !has_succeeded, "not stopped, because it has succeeded. To roll it back, use rollback");
    }
    if let Some(first) = earlier.iter().find(|revision| ***revision != spec.revision) {
        bail!(
            "{} was already rolled back for this reason, so {} may be the fix. To roll it back too, use another --reason",
            format_revision(status, first),
            format_revision(status, &spec.revision)
        );
    }
    Ok(Effect::RollBackTo(match find_predecessor(status, &spec.revision) {
        _ if run::has_earlier_runs(status) => "the previous revision of each stage".to_owned(),
        Some(previous) if *previous == spec.revision => bail!("the revision has no predecessor to return to; use undo"),
        Some(previous) => format_revision(status, previous),
        None if rollout.spec.workload.is_some() => "the state before the rollout".to_owned(),
        None => "the state before the rollout (deletes the objects that it created)".to_owned(),
    }))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::arguments::Format;

    /// Returns a rollout whose latest run has the revision of the spec.
    fn rollout(status: impl Fn(&Revision) -> Value) -> ClusterScopeRollout {
        let workload = json!({"kind": "Deployment", "namespace": "shop", "name": "a", "images": {"app": "v2"}});
        let object = json!({"metadata": {"name": "a"}, "spec": {"workload": workload, "rolloutStrategy": {}}});
        let mut rollout: ClusterScopeRollout = serde_json::from_value(object).unwrap();
        let revision = spec_revision(&rollout).unwrap();
        let mut status = status(&revision);
        status["run"] = json!(2);
        status["revision"] = json!(revision);
        rollout.status = serde_json::from_value(status).unwrap();
        rollout
    }

    fn action(request: ActionRequest<'_>) -> Operation<'_> {
        Operation::Action { request, reason: "r", wait: WaitOptions { wait_seconds: 0, output: Format::Table } }
    }

    #[test]
    fn repeated_rollback_takes_back_no_other_revision() {
        let rollback = action(ActionRequest::Rollback { revision: None, uninstall: false });
        let accepted = rollout(|revision| json!({"rollback": {"revision": revision, "previousRevision": "aaaaaaa"}}));
        let plan = rollback.plan(&accepted).unwrap();
        assert_eq!(plan.effect, Effect::RollBackTo("aaaaaaa".to_owned()));
        let rejected = rollout(|revision| json!({"quarantinedRevisions": [revision]}));
        assert!(matches!(rollback.plan(&rejected).unwrap().effect, Effect::Skip(_)));
        let Operation::Action { reason, .. } = rollback else { panic!("not an action") };
        for (earlier_reason, is_repeated) in [(reason, true), ("another incident", false)] {
            let rejection = json!({"revision": "bad", "reasonHash": crds::short_sha256(earlier_reason)});
            let earlier = json!({"uid": "a", "outcome": "Applied", "rejection": rejection});
            let mut fixed = accepted.clone();
            fixed.status.as_mut().unwrap().recent_actions = vec![serde_json::from_value(earlier).unwrap()];
            assert_eq!(rollback.plan(&fixed).is_err(), is_repeated);
        }
    }

    #[test]
    fn rule_94_rollback_and_abort_skip_a_service_that_was_never_released() {
        let adopted = rollout(|revision| json!({"phase": "Succeeded", "acceptedRevision": revision}));
        let requests =
            [ActionRequest::Rollback { revision: None, uninstall: false }, ActionRequest::Abort { revision: None }];
        for request in requests {
            assert_eq!(action(request).plan(&adopted).unwrap().effect, Effect::NoEarlierState);
        }
    }

    #[test]
    fn approval_is_bound_to_the_listed_revision_and_step() {
        let at = |reason: &'static str, actions: &'static [&str]| {
            rollout(move |revision| {
                let run = json!({"run": 2, "revision": revision, "stage": "prod", "step": 1, "approval": "Required",
                                 "waitingOn": {"reason": reason, "message": ""}, "availableActions": actions});
                json!({"runs": [run]})
            })
        };
        let plan = |stage, step, rollout: &ClusterScopeRollout| {
            action(ActionRequest::Approve { stage, step, revision: None }).plan(rollout).unwrap()
        };
        let waiting = at("Approval", &["Approve"]);
        let listed = plan(None, None, &waiting);
        let spec = listed.action.unwrap();
        assert_eq!((spec.revision, spec.run, spec.stage.as_str(), spec.step), (listed.revision, 2, "prod", 1));
        assert!(plan(Some("qa"), None, &waiting).action.is_none());
        assert!(plan(None, None, &at("Pause", &[])).action.is_none());
        assert!(plan(None, Some(1), &at("Pause", &[])).action.is_some());
        assert!(plan(None, None, &rollout(|_| json!({"phase": "Succeeded"}))).action.is_none());
    }

    #[test]
    fn expedite_and_retry_skip_the_rollouts_that_do_not_need_them() {
        let offering = |actions: &'static [&str], outdated: bool| {
            rollout(move |revision| {
                json!({"revisions": [{"revision": revision, "availableActions": actions}],
                       "analysisTemplates": [{"name": "t", "generation": 1, "outdated": outdated}]})
            })
        };
        let expedite = action(ActionRequest::Expedite { revision: None });
        let retry = action(ActionRequest::Retry { catch_up: false, revision: None });
        assert!(expedite.needs_review());
        assert_eq!(expedite.plan(&offering(&["Expedite"], false)).unwrap().effect, Effect::Expedite);
        assert_eq!(retry.plan(&offering(&["Retry"], false)).unwrap().effect, Effect::Retry);
        for (operation, rollout) in
            [(expedite, offering(&[], false)), (retry, offering(&[], false)), (retry, offering(&["Retry"], true))]
        {
            assert!(matches!(operation.plan(&rollout).unwrap().effect, Effect::Skip(_)));
        }
    }

    #[test]
    fn abort_fails_if_the_revision_keeps_running() {
        let abort = action(ActionRequest::Abort { revision: None });
        assert!(abort.plan(&rollout(|_| json!({"phase": "Succeeded"}))).is_err());
        let incomplete = rollout(|revision| json!({"phase": "Failed", "quarantinedRevisions": [revision]}));
        assert!(abort.plan(&incomplete).is_err());
    }

    #[test]
    fn resume_of_a_paused_rollout_ends_only_the_pause() {
        let mut held = rollout(|_| json!({"waitingOn": {"reason": "EarlierRevisionRejected", "message": "app:v2"}}));
        assert!(pause::check_can_unpause(&held).unwrap_err().to_string().contains("app:v2"));
        held.spec.paused = true;
        for operation in [Operation::Unpause, action(ActionRequest::Resume { revision: None })] {
            let plan = operation.plan(&held).unwrap();
            assert!(plan.effect == Effect::Unpause && plan.action.is_none());
        }
    }

    #[test]
    fn resume_waives_a_hold_only_with_a_reason_and_names_it() {
        let hold = json!({"reason": "EarlierRevisionRejected", "message": "", "details": ["app:v2, proxy:v2"]});
        let held = rollout(|_| json!({"waitingOn": hold}));
        assert!(Operation::Unpause.plan(&held).is_err());
        let plan = action(ActionRequest::Resume { revision: None }).plan(&held).unwrap();
        assert_eq!(plan.effect, Effect::Waive(Reason::EarlierRevisionRejected));
        assert_eq!(plan.details, ["app:v2, proxy:v2"]);
    }

    #[test]
    fn rule_44_listed_retry_does_not_end_a_later_quarantine() {
        let plan = |step: i32, is_quarantined: bool| {
            let rollout = rollout(|revision| {
                json!({"step": step, "revisions": [{"revision": revision, "availableActions": ["Retry"]}],
                       "quarantinedRevisions": Vec::from_iter(is_quarantined.then_some(revision))})
            });
            action(ActionRequest::Retry { catch_up: false, revision: None }).plan(&rollout).unwrap()
        };
        assert!(plan(2, false).has_effect_of(&plan(1, false)));
        assert!(!plan(1, true).has_effect_of(&plan(1, false)));
    }
}
