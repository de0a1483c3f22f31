//! Creates a `RolloutAction` as the user and waits for the controller to report its outcome.

use std::fmt::Display;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use crds::{
    ActionKind, ActionOutcome, ActionTarget, ClusterScopeRollout, ClusterScopeRolloutStatus, Payload, Revision,
    RolloutAction, RolloutActionSpec, RolloutActionStatus, Scopes,
};
use kube::ResourceExt as _;
use kube::api::PostParams;
use kube::runtime::wait::await_condition;

use crate::{FIELD_MANAGER, HubClient, RevisionPrefix, rollback, with_timeout};

/// An action that a user requests on a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ActionRequest<'a> {
    /// Approves the given stage and step, or else whichever is waiting.
    Approve {
        /// The name of the stage. Empty for a rollout without stages.
        stage: Option<&'a str>,
        /// The step number within the stage. Step 0 is the stage's `approvalBefore`.
        step: Option<i32>,
        /// The revision that the user has reviewed, possibly abbreviated.
        revision: Option<&'a str>,
    },
    /// Aborts the run.
    Abort,
    /// Rejects a revision, during its run or after it.
    Rollback {
        /// The revision, possibly abbreviated. Defaults to that of the spec.
        revision: Option<&'a str>,
        /// Whether the user has confirmed that a first installation of manifests is deleted.
        uninstall: bool,
    },
    /// Takes a revision past the queue, pauses and soaks.
    Expedite {
        /// The revision of the spec or of the current run, possibly abbreviated.
        revision: &'a str,
    },
    /// Retries after a failure.
    Retry {
        /// Whether to retry the members that failed to catch up.
        catch_up: bool,
    },
    /// Resumes a rollout that is on hold after store loss, or after an earlier revision was rejected.
    Resume,
    /// Accepts a hub that was restored from a backup.
    AcceptHub,
}

impl ActionRequest<'_> {
    fn kind(self) -> ActionKind {
        match self {
            Self::Approve { .. } => ActionKind::Approve,
            Self::Abort => ActionKind::Abort,
            Self::Rollback { .. } => ActionKind::Rollback,
            Self::Expedite { .. } => ActionKind::Expedite,
            Self::Retry { .. } => ActionKind::Retry,
            Self::Resume => ActionKind::Resume,
            Self::AcceptHub => ActionKind::AcceptHub,
        }
    }

    /// Returns the revision that the action applies to.
    fn revision(self, rollout: &ClusterScopeRollout) -> Result<Revision> {
        let (name, status) = (rollout.name_any(), rollout.status.clone().unwrap_or_default());
        let desired_revision = Payload::from_spec(&rollout.spec).as_ref().map(Revision::of);
        match self {
            Self::Approve { .. } | Self::Abort | Self::Resume => {
                let running = status.revision.with_context(|| format!("rollout {name} has no runs yet"))?;
                if let Self::Approve { revision: Some(expected), .. } = self {
                    let prefix = RevisionPrefix::parse(expected)?;
                    ensure!(
                        prefix.matches(&running),
                        "cannot approve revision {prefix}: run {} has revision {}",
                        status.run,
                        running.short()
                    );
                }
                Ok(running)
            }
            Self::Rollback { revision, uninstall } => rollback::select_revision(rollout, &status, revision, uninstall),
            Self::Expedite { revision } => {
                let prefix = RevisionPrefix::parse(revision)?;
                let mut candidates = desired_revision.into_iter().chain(status.revision);
                candidates.find(|candidate| prefix.matches(candidate)).with_context(|| {
                    format!("cannot expedite revision {prefix}: it is neither in the spec of rollout {name} nor in its current run")
                })
            }
            Self::Retry { catch_up: true } => status
                .accepted_revision
                .with_context(|| format!("rollout {name} has no accepted revision to catch up to")),
            // A retry applies to the revision in the spec, which may differ from the last run's, unless it is queued.
            Self::Retry { catch_up: false } => {
                let running_revision = status.queued_revision.and(status.revision);
                running_revision
                    .or(desired_revision)
                    .context("nothing to roll out: set spec.workload, spec.manifests or spec.artifact")
            }
            // This action is not about a run, and a recreated rollout may have none.
            Self::AcceptHub => Ok(status.revision.or(desired_revision).unwrap_or_else(|| Revision("none".into()))),
        }
    }

    /// Fails if the action cannot apply to the current run, stage and step.
    fn check_position(self, name: &str, status: &ClusterScopeRolloutStatus) -> Result<()> {
        let run = status.run;
        match self {
            Self::AcceptHub | Self::Expedite { .. } => Ok(()),
            _ if run < 1 => bail!("rollout {name} has no runs yet"),
            Self::Approve { stage: Some(stage), .. } if stage != status.stage => {
                ensure!(!status.stage.is_empty(), "cannot approve stage \"{stage}\": run {run} has no stages");
                bail!("cannot approve stage \"{stage}\": run {run} is at stage {}", status.stage)
            }
            Self::Approve { step: Some(step), .. } if step != status.step => {
                bail!("cannot approve step {step}: run {run} is at {}", format_step(&status.stage, status.step))
            }
            _ => Ok(()),
        }
    }
}

/// Returns the plugin's subcommand for an action.
fn subcommand(action: ActionKind) -> &'static str {
    if action == ActionKind::Rollback { "rollback" } else { action.verb() }
}

/// Formats a position in a run: "stage prod, step 2", or "step 2" for a rollout without stages.
pub fn format_step(stage: &str, step: impl Display) -> String {
    if stage.is_empty() { format!("step {step}") } else { format!("stage {stage}, step {step}") }
}

/// Creates a `RolloutAction` for the current run, as the user.
pub async fn create_action(
    hub: &HubClient,
    name: &str,
    request: ActionRequest<'_>,
    reason: &str,
) -> Result<RolloutAction> {
    let rollout = hub.rollout_for_action(name).await?;
    let status = rollout.status.clone().unwrap_or_default();
    request.check_position(name, &status)?;
    let action = request.kind();
    let spec = RolloutActionSpec {
        rollout: ActionTarget { name: name.to_owned(), uid: rollout.uid().unwrap_or_default() },
        run: status.run.max(1),
        stage: status.stage,
        step: status.step,
        revision: request.revision(&rollout)?,
        action,
        scopes: Scopes::from_spec(&rollout.spec),
        user: hub.username().await?,
        reason: reason.to_owned(),
    };
    let mut object = RolloutAction::new("", spec);
    object.metadata.name = None;
    object.metadata.generate_name = Some(format!("{name}-{}-", subcommand(action)));
    let parameters = PostParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PostParams::default() };
    with_timeout(hub.actions().create(&parameters, &object)).await
}

/// Waits up to `timeout` for the action's outcome, and returns the latest state of the action.
pub async fn wait_for_outcome(
    hub: &HubClient,
    created_action: RolloutAction,
    timeout: Duration,
) -> Result<RolloutAction> {
    let name = created_action.name_any();
    if timeout.is_zero() {
        return Ok(created_action);
    }
    let is_finished =
        |action: Option<&RolloutAction>| action.is_none_or(|action| outcome(action).0 != ActionOutcome::Pending);
    match tokio::time::timeout(timeout, await_condition(hub.actions(), &name, is_finished)).await {
        Ok(Ok(Some(action))) => Ok(action),
        Ok(Ok(None)) => bail!("RolloutAction {name} was deleted"),
        Ok(Err(error)) => Err(anyhow::Error::from(error).context(format!("failed to watch RolloutAction {name}"))),
        Err(_) => with_timeout(hub.actions().get(&name)).await,
    }
}

/// Returns the outcome of an action and its message.
pub fn outcome(action: &RolloutAction) -> (ActionOutcome, &str) {
    let pending = (ActionOutcome::Pending, "");
    action
        .status
        .as_ref()
        .map_or(pending, |RolloutActionStatus { outcome, message, at: _ }| (*outcome, message.as_str()))
}

/// Formats the outcome of an action as one line.
pub fn format_outcome(action: &RolloutAction) -> String {
    let spec = &action.spec;
    let step = format_step(&spec.stage, spec.step);
    let target = match spec.action {
        ActionKind::Rollback | ActionKind::Expedite => format!("revision {}", spec.revision.short()),
        _ => format!("run {}, {step}", spec.run),
    };
    let subject = format!("{} {} ({target})", subcommand(spec.action), spec.rollout.name);
    match outcome(action) {
        (ActionOutcome::Applied, message) => format!("{subject}: applied: {message}"),
        (ActionOutcome::Rejected, message) => format!("{subject}: rejected: {message}"),
        (ActionOutcome::Pending, message) => {
            let reason = if message.is_empty() { "the controller has not processed it yet" } else { message };
            format!("{subject}: pending: {reason}. To check its status, run: kubectl get ra {}", action.name_any())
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
                     "action": "Approve", "user": "alice"},
            "status": status,
        });
        serde_json::from_value(object).unwrap()
    }

    #[test]
    fn outcome_is_formatted_as_one_line() {
        let format = |status| format_outcome(&action(&status));
        assert_eq!(
            format(json!({"outcome": "Applied", "message": "step 1 approved"})),
            "approve checkout (run 2, step 1): applied: step 1 approved"
        );
        assert_eq!(
            format(json!({"outcome": "Rejected", "message": "the action is for run 2"})),
            "approve checkout (run 2, step 1): rejected: the action is for run 2"
        );
        assert_eq!(
            format(json!(null)),
            "approve checkout (run 2, step 1): pending: the controller has not processed it yet. To check its status, run: kubectl get ra checkout-approve-x7"
        );
    }

    fn rollout(status: &serde_json::Value) -> ClusterScopeRollout {
        let workload = json!({"kind": "Deployment", "namespace": "shop", "name": "checkout", "images": {"app": "v3"}});
        let spec = json!({"workload": workload, "rolloutStrategy": {}});
        serde_json::from_value(json!({"metadata": {"name": "checkout"}, "spec": spec, "status": status})).unwrap()
    }

    #[test]
    fn rule_54_approval_must_match_the_stage_and_step() {
        let status = rollout(&json!({"run": 2, "stage": "prod", "step": 0})).status.unwrap();
        let is_allowed =
            |stage, step| ActionRequest::Approve { stage, step, revision: None }.check_position("r", &status).is_ok();
        assert!(is_allowed(None, None) && is_allowed(Some("prod"), Some(0)));
        assert!(!is_allowed(Some("qa"), Some(0)) && !is_allowed(Some(""), Some(0)) && !is_allowed(None, Some(1)));
    }

    #[test]
    fn rule_44_approval_must_match_the_reviewed_revision() {
        let rollout = rollout(&json!({"run": 3, "revision": "bbbbbbbb"}));
        let approve = |revision| ActionRequest::Approve { stage: None, step: None, revision }.revision(&rollout);
        assert_eq!(approve(Some("bbbbbbb")).unwrap().as_str(), "bbbbbbbb");
        assert!(approve(Some("aaaaaaa")).is_err() && approve(Some("")).is_err());
    }

    #[test]
    fn rule_56_actions_name_the_running_revision() {
        let rollout = rollout(&json!({"run": 2, "revision": "running", "queuedRevision": "queued"}));
        let approve = ActionRequest::Approve { stage: None, step: None, revision: None };
        for request in [approve, ActionRequest::Abort, ActionRequest::Retry { catch_up: false }] {
            assert_eq!(request.revision(&rollout).unwrap().as_str(), "running");
        }
    }

    #[test]
    fn rule_59_expedite_names_the_revision_of_the_spec_or_the_run() {
        let rollout = rollout(&json!({"run": 2, "revision": "aaaaaaaa"}));
        let desired = Revision::of(&Payload::from_spec(&rollout.spec).unwrap());
        let expand = |revision: &str| ActionRequest::Expedite { revision }.revision(&rollout);
        assert_eq!(expand(desired.short()).unwrap(), desired);
        assert_eq!(expand("aaaaaaa").unwrap().as_str(), "aaaaaaaa");
        for revision in ["", "a", "bbbbbbb"] {
            assert!(expand(revision).is_err(), "{revision}");
        }
    }
}
