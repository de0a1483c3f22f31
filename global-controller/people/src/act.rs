//! Actions on a run: objects in the person's name, followed until the controller has said what became of them.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use crds::{
    ActedRollout, ActionKind, ActionOutcome, ClusterScopeRollout, Payload, Places, Revision, RolloutAction,
    RolloutActionSpec, RolloutActionStatus,
};
use kube::ResourceExt as _;
use kube::api::PostParams;
use kube::runtime::wait::await_condition;

use crate::{FIELD_MANAGER, Hub, answer};

/// Something that is done to a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deed {
    /// Lets a step go on: the one that is meant, or else whichever waits.
    Approve {
        /// Number of the step, from 1.
        step: Option<i32>,
    },
    /// Ends the run.
    Abort,
    /// Tries again what failed.
    Retry {
        /// True if the members are meant that failed to catch up.
        catch_up: bool,
    },
    /// Lets a run go on whose records were lost.
    Resume,
    /// Takes the hub as it is.
    AcceptHub,
}

impl Deed {
    fn kind(self) -> ActionKind {
        match self {
            Self::Approve { .. } => ActionKind::Approve,
            Self::Abort => ActionKind::Abort,
            Self::Retry { .. } => ActionKind::Retry,
            Self::Resume => ActionKind::Resume,
            Self::AcceptHub => ActionKind::AcceptHub,
        }
    }

    /// The payload that is meant.
    fn revision(self, rollout: &ClusterScopeRollout) -> Result<Revision> {
        let (name, status) = (rollout.name_any(), rollout.status.clone().unwrap_or_default());
        let wanted = Payload::of(&rollout.spec).as_ref().map(Revision::of);
        match self {
            Self::Approve { .. } | Self::Abort | Self::Resume => {
                status.revision.with_context(|| format!("no run of {name} has started yet"))
            }
            Self::Retry { catch_up: true } => status
                .accepted_revision
                .with_context(|| format!("no run of {name} has succeeded yet: there is nothing to catch up with")),
            // It is for what the spec wants, which need not be what ran last.
            Self::Retry { catch_up: false } => {
                wanted.context("there is nothing to roll out: set spec.workload or spec.manifests")
            }
            // It is about no run: a rollout that was just created again has none.
            Self::AcceptHub => Ok(status.revision.or(wanted).unwrap_or_else(|| Revision("none".to_owned()))),
        }
    }

    /// Run and step, as the status shows them.
    fn position(self, rollout: &ClusterScopeRollout) -> Result<(i64, i32)> {
        let status = rollout.status.clone().unwrap_or_default();
        match self {
            Self::AcceptHub => return Ok((status.run.max(1), status.step.max(1))),
            _ if status.run < 1 => bail!("no run of {} has started yet", rollout.name_any()),
            Self::Approve { step: Some(step) } if step != status.step => {
                let (run, at) = (status.run, status.step);
                bail!("step {step} was meant, but run {run} is at step {at}: nothing was approved")
            }
            _ => {}
        }
        Ok((status.run, status.step))
    }
}

/// Does something to the present run, in the person's name.
pub async fn create(hub: &Hub, name: &str, deed: Deed, why: &str) -> Result<RolloutAction> {
    let rollout = hub.rollout(name).await?;
    let (run, step) = deed.position(&rollout)?;
    let action = deed.kind();
    let spec = RolloutActionSpec {
        rollout: ActedRollout { name: name.to_owned(), uid: rollout.uid().unwrap_or_default() },
        run,
        step,
        revision: deed.revision(&rollout)?,
        action,
        places: Places::of(&rollout.spec),
        who: hub.who().await?,
        why: why.to_owned(),
    };
    let mut object = RolloutAction::new("", spec);
    object.metadata.name = None;
    object.metadata.generate_name = Some(format!("{name}-{}-", action.verb()));
    let parameters = PostParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PostParams::default() };
    answer(hub.actions().create(&parameters, &object)).await
}

/// The action with its outcome, or as it was when the time was over.
pub async fn follow(hub: &Hub, created: RolloutAction, patience: Duration) -> Result<RolloutAction> {
    let name = created.name_any();
    if patience.is_zero() {
        return Ok(created);
    }
    let settled =
        |action: Option<&RolloutAction>| action.is_none_or(|action| outcome(action).0 != ActionOutcome::Pending);
    match tokio::time::timeout(patience, await_condition(hub.actions(), &name, settled)).await {
        Ok(Ok(Some(action))) => Ok(action),
        Ok(Ok(None)) => bail!("somebody has deleted the action {name}"),
        Ok(Err(error)) => Err(anyhow::Error::from(error).context(format!("failed to follow the action {name}"))),
        Err(_) => answer(hub.actions().get(&name)).await,
    }
}

/// The outcome of an action, and its message.
pub fn outcome(action: &RolloutAction) -> (ActionOutcome, &str) {
    let none = (ActionOutcome::Pending, "");
    action.status.as_ref().map_or(none, |RolloutActionStatus { outcome, message, at: _ }| (*outcome, message.as_str()))
}

/// The outcome in a sentence.
pub fn words(action: &RolloutAction) -> String {
    let spec = &action.spec;
    let what = format!("{} of {}, run {}, step {}", spec.action.verb(), spec.rollout.name, spec.run, spec.step);
    match outcome(action) {
        (ActionOutcome::Applied, message) => format!("{what}: done: {message}"),
        (ActionOutcome::Refused, message) => format!("{what}: refused: {message}"),
        (ActionOutcome::Pending, message) => {
            let why = if message.is_empty() { "the controller has not taken it up yet" } else { message };
            format!("{what}: pending: {why}; follow it with: kubectl get ra {}", action.name_any())
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn action(status: &serde_json::Value) -> RolloutAction {
        let object = json!({
            "apiVersion": "rollout.example.com/v1alpha1",
            "kind": "RolloutAction",
            "metadata": {"name": "checkout-approve-x7"},
            "spec": {"rollout": {"name": "checkout", "uid": "u"}, "run": 2, "step": 1, "revision": "r",
                     "action": "Approve", "who": "alice"},
            "status": status,
        });
        serde_json::from_value(object).unwrap()
    }

    #[test]
    fn an_outcome_is_told_in_a_sentence() {
        let said = |status| words(&action(&status));
        assert_eq!(
            said(json!({"outcome": "Applied", "message": "step 1 goes on"})),
            "approve of checkout, run 2, step 1: done: step 1 goes on"
        );
        assert_eq!(
            said(json!({"outcome": "Refused", "message": "it is for run 2"})),
            "approve of checkout, run 2, step 1: refused: it is for run 2"
        );
        assert_eq!(
            said(json!(null)),
            "approve of checkout, run 2, step 1: pending: the controller has not taken it up yet; follow it with: kubectl get ra checkout-approve-x7"
        );
    }
}
