//! Decides what a bulk operation does to one rollout.

use std::fmt;

use anyhow::{Result, bail, ensure};
use crds::{ActionKind, ActionOutcome, ClusterScopeRollout, Phase, Reason, Revision, RolloutActionSpec};
use kube::ResourceExt as _;
use kube::api::ListParams;
use rollout_client::action::{ActionRequest, is_observed, outcome};
use rollout_client::revision::{format_revision, spec_revision, version_in_status};
use rollout_client::{HubClient, pause, run, with_timeout};

use crate::arguments::WaitOptions;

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
#[derive(PartialEq)]
pub(super) struct Plan {
    pub name: String,
    pub revision: Revision,
    pub version: String,
    pub effect: Effect,
    /// The details of a hold on revisions, which list the rolled-back images that a resume allows.
    pub details: Vec<String>,
    /// Names the UID, run and revision, so it cannot affect a release that arrives during the prompt.
    pub action: Option<RolloutActionSpec>,
}

#[derive(Debug, PartialEq)]
pub(super) enum Effect {
    Skip(&'static str),
    Pause,
    Unpause,
    Waive(Reason),
    RollBackTo(String),
}

impl fmt::Display for Effect {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Skip(reason) => write!(formatter, "skip: {reason}"),
            Self::Pause => write!(formatter, "pause"),
            Self::Unpause => write!(formatter, "end the pause"),
            Self::Waive(hold) => write!(formatter, "continue despite the hold {hold}"),
            Self::RollBackTo(target) => write!(formatter, "roll back to {target}"),
        }
    }
}

impl Operation<'_> {
    /// Returns whether this is `resume`. With or without a reason, it ends only the pause of a paused rollout.
    pub(super) fn is_resume(self) -> bool {
        matches!(self, Self::Unpause | Self::Action { request: ActionRequest::Resume { .. }, .. })
    }

    /// Returns the rollbacks and aborts that had the same reason, if this is one that names no revision. They show that
    /// the command is being repeated, perhaps after a hotfix.
    pub(super) async fn list_earlier_rollbacks(self, hub: &HubClient) -> Vec<RolloutActionSpec> {
        let Self::Action { request, reason, .. } = self else { return Vec::new() };
        if !matches!(request, ActionRequest::Abort { revision: None } | ActionRequest::Rollback { revision: None, .. })
        {
            return Vec::new();
        }
        let list = with_timeout(hub.actions().list(&ListParams::default())).await;
        let list = list.inspect_err(|error| eprintln!("Warning: cannot check for earlier rollbacks: {error:#}"));
        list.into_iter()
            .flat_map(|list| list.items)
            .filter(|action| outcome(action).0 != ActionOutcome::Rejected)
            .map(|action| action.spec)
            .filter(|spec| spec.reason == reason && matches!(spec.action, ActionKind::Abort | ActionKind::Rollback))
            .collect()
    }

    pub(super) async fn fetch_plan(self, hub: &HubClient, name: &str, earlier: &[RolloutActionSpec]) -> Result<Plan> {
        let rollout = match self {
            Self::Action { .. } => hub.rollout_for_action(name).await?,
            Self::Pause | Self::Unpause => hub.rollout(name).await?,
        };
        self.plan(&rollout, earlier)
    }

    fn plan(self, rollout: &ClusterScopeRollout, earlier: &[RolloutActionSpec]) -> Result<Plan> {
        let mut action = None;
        let effect = match self {
            Self::Pause if rollout.spec.paused => Effect::Skip("already paused"),
            Self::Pause => Effect::Pause,
            _ if self.is_resume() && rollout.spec.paused => Effect::Unpause,
            Self::Unpause => {
                pause::check_can_unpause(rollout)?;
                Effect::Skip("not paused")
            }
            Self::Action { request, .. } => {
                plan_action(rollout, action.insert(request.to_spec(rollout, None)?), earlier)?
            }
        };
        let revision = action.as_ref().map(|spec| spec.revision.clone()).or_else(|| spec_revision(rollout));
        let revision = revision.unwrap_or_else(|| Revision("none".into()));
        let version = rollout.status.as_ref().map_or("", |status| version_in_status(status, &revision)).to_owned();
        let details = match (&effect, pause::find_hold(rollout)) {
            (Effect::Waive(Reason::EarlierRevisionRejected | Reason::Rollback), Some(hold)) => hold.details.clone(),
            _ => Vec::new(),
        };
        Ok(Plan { name: rollout.name_any(), revision, version, effect, details, action })
    }
}

fn plan_action(
    rollout: &ClusterScopeRollout,
    spec: &RolloutActionSpec,
    earlier: &[RolloutActionSpec],
) -> Result<Effect> {
    let status = &rollout.status.clone().unwrap_or_default();
    let available = run::runs_with_action(status, spec.action).into_iter().find(|run| run.run == spec.run);
    if spec.action == ActionKind::Resume {
        let hold = run::shared_hold(status).or(available.map(|run| &run.waiting_on.reason));
        return Ok(hold.cloned().map_or(Effect::Skip("not on hold"), Effect::Waive));
    }
    if available.is_none() {
        let is_abort = spec.action == ActionKind::Abort;
        ensure!(!is_abort || is_observed(rollout), "the spec has just changed, so a run may be starting. Try again");
        if status.quarantined_revisions.contains(&spec.revision) {
            ensure!(status.phase != Some(Phase::Failed), "quarantined, but not fully rolled back. Run explain");
            return Ok(Effect::Skip("already quarantined"));
        }
        let has_succeeded = status.phase == Some(Phase::Succeeded);
        ensure!(!is_abort || !has_succeeded, "not stopped, because it has succeeded. To roll it back, use rollback");
    }
    if let Some(first) = earlier.iter().find(|one| one.rollout.uid == spec.rollout.uid && one.revision != spec.revision)
    {
        bail!(
            "{} was already rolled back for this reason, so {} may be the fix. To roll it back too, use another --reason",
            format_revision(status, &first.revision),
            format_revision(status, &spec.revision)
        );
    }
    let previous = match &status.rollback {
        Some(accepted) if accepted.revision == spec.revision => &accepted.previous_revision,
        _ => &status.accepted_revision,
    };
    Ok(Effect::RollBackTo(match previous {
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
        let plan = rollback.plan(&accepted, &[]).unwrap();
        assert_eq!(plan.effect, Effect::RollBackTo("aaaaaaa".to_owned()));
        let rejected = rollout(|revision| json!({"quarantinedRevisions": [revision]}));
        assert!(matches!(rollback.plan(&rejected, &[]).unwrap().effect, Effect::Skip(_)));
        let before_hotfix = RolloutActionSpec { revision: Revision("bad".into()), ..plan.action.unwrap() };
        assert!(rollback.plan(&accepted, &[before_hotfix]).is_err());
    }

    #[test]
    fn abort_fails_if_the_revision_keeps_running() {
        let abort = action(ActionRequest::Abort { revision: None });
        assert!(abort.plan(&rollout(|_| json!({"phase": "Succeeded"})), &[]).is_err());
        let incomplete = rollout(|revision| json!({"phase": "Failed", "quarantinedRevisions": [revision]}));
        assert!(abort.plan(&incomplete, &[]).is_err());
    }

    #[test]
    fn resume_of_a_paused_rollout_ends_only_the_pause() {
        let mut held = rollout(|_| json!({"waitingOn": {"reason": "EarlierRevisionRejected", "message": "app:v2"}}));
        assert!(pause::check_can_unpause(&held).unwrap_err().to_string().contains("app:v2"));
        held.spec.paused = true;
        for operation in [Operation::Unpause, action(ActionRequest::Resume { revision: None })] {
            let plan = operation.plan(&held, &[]).unwrap();
            assert!(plan.effect == Effect::Unpause && plan.action.is_none());
        }
    }

    #[test]
    fn resume_waives_a_hold_only_with_a_reason_and_names_it() {
        let hold = json!({"reason": "EarlierRevisionRejected", "message": "", "details": ["app:v2, proxy:v2"]});
        let held = rollout(|_| json!({"waitingOn": hold}));
        assert!(Operation::Unpause.plan(&held, &[]).is_err());
        let plan = action(ActionRequest::Resume { revision: None }).plan(&held, &[]).unwrap();
        assert_eq!(plan.effect, Effect::Waive(Reason::EarlierRevisionRejected));
        assert_eq!(plan.details, ["app:v2, proxy:v2"]);
    }
}
