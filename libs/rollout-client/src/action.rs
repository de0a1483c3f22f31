//! Creates a `RolloutAction` as the user, and describes its outcome.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, bail, ensure};
use crds::{
    ActionKind, ActionOutcome, ActionTarget, ClusterScopeRollout, ClusterScopeRolloutStatus, Reason, Revision,
    RolloutAction, RolloutActionSpec, RolloutActionStatus, RunStatus, Scopes,
};
use kube::ResourceExt as _;
use kube::api::PostParams;

use crate::revision::{format_revision, resolve, resolve_reviewed, spec_revision};
use crate::run::{self, format_step};
use crate::spec::fetch_observed;
use crate::{FIELD_MANAGER, HubClient, rollback, with_timeout};

const NO_PAYLOAD: &str = "nothing to roll out: set spec.workload, spec.manifests or spec.artifact";

/// An action that a user requests on a run. A revision is a version, or a full or abbreviated hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ActionRequest<'a> {
    /// Approves the given stage and step, or else whichever is waiting.
    Approve {
        /// The name of the stage. Empty for a rollout without stages.
        stage: Option<&'a str>,
        /// The step number within the stage. Step 0 is the stage's `approvalBefore`.
        step: Option<i32>,
        /// The revision that the user has reviewed.
        revision: Option<&'a str>,
    },
    /// Aborts a run.
    Abort {
        /// The revision of the run. Required while an earlier run is in progress.
        revision: Option<&'a str>,
    },
    /// Rejects a revision, during its run or after it.
    Rollback {
        /// The revision. Defaults to that of the spec.
        revision: Option<&'a str>,
        /// Whether the user has confirmed that a first installation of manifests is deleted.
        uninstall: bool,
    },
    /// Takes a revision past the queue, pauses and soaks.
    Expedite {
        /// The revision of the spec or of a run in progress. Defaults to that of the spec, which the user must confirm:
        /// if the fix has not been applied yet, the spec still has the faulty revision.
        revision: Option<&'a str>,
    },
    /// Retries after a failure.
    Retry {
        /// Whether to retry the members that failed to catch up.
        catch_up: bool,
        /// The revision. Defaults to that of the spec, or of the run in progress that needs a retry. With `catch_up`, it
        /// can only be the accepted one.
        revision: Option<&'a str>,
    },
    /// Resumes a rollout that is on hold after store loss, or after an earlier revision was rejected.
    Resume {
        /// The revision of the run. Defaults to the run that is on hold.
        revision: Option<&'a str>,
    },
    /// Accepts a hub that was restored from a backup.
    AcceptHub,
}

impl ActionRequest<'_> {
    fn kind(self) -> ActionKind {
        match self {
            Self::Approve { .. } => ActionKind::Approve,
            Self::Abort { .. } => ActionKind::Abort,
            Self::Rollback { .. } => ActionKind::Rollback,
            Self::Expedite { .. } => ActionKind::Expedite,
            Self::Retry { .. } => ActionKind::Retry,
            Self::Resume { .. } => ActionKind::Resume,
            Self::AcceptHub => ActionKind::AcceptHub,
        }
    }

    /// Returns whether the status must describe the current spec. Only the status has the version of a revision that was
    /// just applied.
    pub fn needs_observed_spec(self) -> bool {
        self.kind() == ActionKind::Expedite
    }

    /// Returns the revision that the user has named, if any.
    fn named_revision(
        self,
        rollout: &ClusterScopeRollout,
        status: &ClusterScopeRolloutStatus,
    ) -> Result<Option<Revision>> {
        let (text, revision) = match self {
            Self::Rollback { revision, uninstall } => {
                return rollback::select_revision(rollout, status, revision, uninstall).map(Some);
            }
            Self::Expedite { revision: None } => return spec_revision(rollout).context(NO_PAYLOAD).map(Some),
            // A retry of any other revision could release it from quarantine.
            Self::Retry { catch_up: true, revision: Some(text) } => {
                let accepted = self.default_revision(rollout, status)?;
                ensure!(
                    resolve(rollout, text)?.as_ref() == Some(&accepted),
                    "cannot catch up to revision {text}: the accepted revision of rollout {} is {}",
                    rollout.name_any(),
                    format_revision(status, &accepted)
                );
                return Ok(Some(accepted));
            }
            Self::Approve { revision: Some(text), .. } | Self::Expedite { revision: Some(text) } => {
                (text, resolve_reviewed(rollout, text)?)
            }
            Self::Abort { revision: Some(text) }
            | Self::Resume { revision: Some(text) }
            | Self::Retry { revision: Some(text), .. } => (text, resolve(rollout, text)?),
            _ => return Ok(None),
        };
        let mut candidates: Vec<Revision> = status.runs.iter().map(|run| run.revision.clone()).collect();
        candidates.extend(status.revision.clone());
        // An image that was rolled back in a deleted rollout can hold the first run.
        let resumes_first_run = matches!(self, Self::Resume { .. }) && status.revision.is_none();
        if resumes_first_run || matches!(self, Self::Expedite { .. } | Self::Retry { .. }) {
            candidates.extend(spec_revision(rollout));
        }
        if matches!(self, Self::Retry { .. }) {
            candidates.extend(status.accepted_revision.clone());
        }
        if revision.as_ref().is_some_and(|revision| candidates.contains(revision)) {
            return Ok(revision);
        }
        // A revision that waits for `resume` has no run yet, so the action is for the latest run.
        let is_held = match status.waiting_on.as_ref().map(|waiting| &waiting.reason) {
            Some(Reason::EarlierRevisionRejected) => true,
            // The status names the rollback of the rejected revision until that has ended.
            Some(Reason::Rollback) => status.available_actions.contains(&ActionKind::Resume),
            _ => false,
        };
        if matches!(self, Self::Resume { .. }) && is_held && revision.is_some() && revision == spec_revision(rollout) {
            return Ok(None);
        }
        let mut seen = BTreeSet::new();
        candidates.retain(|revision| seen.insert(revision.clone()));
        let names: Vec<String> = candidates.iter().map(|revision| format_revision(status, revision)).collect();
        bail!(
            "cannot {} revision {text}: rollout {} is at {}",
            self.kind().subcommand(),
            rollout.name_any(),
            names.join(", ")
        )
    }

    /// Returns the run that the user means without naming a revision. `None` stands for the latest run.
    fn default_run<'s>(
        self,
        rollout: &ClusterScopeRollout,
        status: &'s ClusterScopeRolloutStatus,
    ) -> Result<Option<&'s RunStatus>> {
        let name = rollout.name_any();
        let is_quarantined = || spec_revision(rollout).is_some_and(|one| status.quarantined_revisions.contains(&one));
        let candidates = match self {
            Self::Approve { stage, step, .. } => run::approvable_runs(status, stage, step),
            // Even if only one is left: the user may mean the latest run, and not know that it has just failed.
            Self::Abort { .. } if run::has_earlier_runs(status) => bail!(
                "an earlier run is in progress, so nothing was aborted. {}",
                run::format_choices(&name, ActionKind::Abort, status.runs.iter())
            ),
            Self::Retry { catch_up: false, .. } if !is_quarantined() => run::runs_to_retry(status),
            Self::Resume { .. } if run::shared_hold(status).is_none() => {
                run::runs_with_action(status, ActionKind::Resume)
            }
            _ => Vec::new(),
        };
        run::select_only(&name, self.kind(), &candidates)
    }

    /// Returns the revision of an action on the latest run.
    fn default_revision(self, rollout: &ClusterScopeRollout, status: &ClusterScopeRolloutStatus) -> Result<Revision> {
        let name = rollout.name_any();
        let latest = status.revision.clone();
        match self {
            Self::Retry { catch_up: true, .. } => {
                let accepted = status.accepted_revision.clone();
                accepted.with_context(|| format!("rollout {name} has no accepted revision to catch up to"))
            }
            // A retry applies to the revision in the spec, which may differ from the last run's, unless it is queued.
            Self::Retry { .. } if status.queued_revision.is_none() => spec_revision(rollout).context(NO_PAYLOAD),
            // This action is not about a run, and a recreated rollout may have none.
            Self::AcceptHub => Ok(latest.or_else(|| spec_revision(rollout)).unwrap_or_else(|| Revision("none".into()))),
            // An image that was rolled back in a deleted rollout can hold the first run.
            Self::Resume { .. } if latest.is_none() => spec_revision(rollout).context(NO_PAYLOAD),
            _ => latest.with_context(|| format!("rollout {name} has no runs yet")),
        }
    }

    /// Builds the action, without its user and reason. `seen_run` is the run that the user was looking at.
    pub fn to_spec(self, rollout: &ClusterScopeRollout, seen_run: Option<i64>) -> Result<RolloutActionSpec> {
        let name = rollout.name_any();
        let status = rollout.status.clone().unwrap_or_default();
        let needs_run = !matches!(self, Self::AcceptHub | Self::Expedite { .. })
            && !status.available_actions.contains(&self.kind());
        ensure!(status.run > 0 || !needs_run, "rollout {name} has no runs yet");
        let named = self.named_revision(rollout, &status)?;
        let run = match (seen_run, &named) {
            (Some(number), _) if number == status.run => None,
            (Some(number), _) => Some(status.runs.iter().find(|run| run.run == number).with_context(|| {
                format!(
                    "the action is for run {number}, but rollout {name} is now at run {}; nothing was changed",
                    status.run
                )
            })?),
            (None, Some(revision)) => status.runs.iter().find(|run| run.revision == *revision),
            (None, None) => self.default_run(rollout, &status)?,
        };
        let revision = named.or(run.map(|run| run.revision.clone()));
        let revision = revision.map_or_else(|| self.default_revision(rollout, &status), Ok)?;
        let spec = RolloutActionSpec {
            rollout: ActionTarget { name, uid: rollout.uid().unwrap_or_default() },
            run: run.map_or(status.run.max(1), |run| run.run),
            stage: run.map_or(&status.stage, |run| &run.stage).clone(),
            step: run.map_or(status.step, |run| run.step),
            scopes: Scopes::for_action(rollout, self.kind(), &revision),
            revision,
            action: self.kind(),
            effect: String::new(),
            user: String::new(),
            reason: String::new(),
        };
        self.check_position(&spec)?;
        if let Some(run) = status.runs.iter().find(|run| run.run == spec.run) {
            self.check_early_approval(&spec.rollout.name, run)?;
        }
        Ok(spec)
    }

    /// Fails if an approval that does not name its step would be given in advance. Otherwise, repeating the command would
    /// approve the next step.
    fn check_early_approval(self, name: &str, run: &RunStatus) -> Result<()> {
        let Self::Approve { stage, step, .. } = self else { return Ok(()) };
        let names_step = step.is_some() || (stage.is_some() && run.step == 0);
        ensure!(
            names_step || run.approval.is_none() || run.available_actions.contains(&ActionKind::Approve),
            "{} is not waiting for approval, but on {}; nothing was approved. To approve this step in advance, run: {}",
            run::format_run(run),
            run.waiting_on.reason,
            run::format_command(name, ActionKind::Approve, run)
        );
        Ok(())
    }

    /// Fails if an approval is for another stage or step than that of the run.
    fn check_position(self, spec: &RolloutActionSpec) -> Result<()> {
        let run = spec.run;
        match self {
            Self::Approve { stage: Some(stage), .. } if stage != spec.stage => {
                ensure!(!spec.stage.is_empty(), "cannot approve stage \"{stage}\": run {run} has no stages");
                bail!("cannot approve stage \"{stage}\": run {run} is at stage {}", spec.stage)
            }
            Self::Approve { step: Some(step), .. } if step != spec.step => {
                bail!("cannot approve step {step}: run {run} is at {}", format_step(&spec.stage, spec.step))
            }
            _ => Ok(()),
        }
    }
}

/// Fetches the rollout to build an action from.
pub async fn fetch_rollout(hub: &HubClient, name: &str, request: ActionRequest<'_>) -> Result<ClusterScopeRollout> {
    if request.needs_observed_spec() { fetch_observed(hub, name).await } else { hub.rollout_for_action(name).await }
}

/// Creates a `RolloutAction` as the user, from the result of [`ActionRequest::to_spec`]. Admission requires
/// `user` to be [`HubClient::username`].
pub async fn submit_action(
    hub: &HubClient,
    mut spec: RolloutActionSpec,
    user: &str,
    reason: &str,
) -> Result<RolloutAction> {
    reason.trim().clone_into(&mut spec.reason);
    ensure!(
        spec.action == ActionKind::Approve || !spec.reason.is_empty(),
        "a reason is required, and must not be blank"
    );
    user.clone_into(&mut spec.user);
    let mut object = RolloutAction::new("", spec);
    object.metadata.name = None;
    object.metadata.generate_name = Some(format!("{}-{}-", object.spec.rollout.name, object.spec.action.subcommand()));
    let parameters = PostParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PostParams::default() };
    with_timeout(hub.actions().create(&parameters, &object)).await
}

/// Returns the outcome of an action and its message.
pub fn outcome(action: &RolloutAction) -> (ActionOutcome, &str) {
    let pending = (ActionOutcome::Pending, "");
    action
        .status
        .as_ref()
        .map_or(pending, |RolloutActionStatus { outcome, message, at: _ }| (*outcome, message.as_str()))
}

/// Formats the outcome of an action as one line. `version` is that of its revision, or empty.
pub fn format_outcome(action: &RolloutAction, version: &str) -> String {
    let spec = &action.spec;
    let position = match spec.action {
        ActionKind::Rollback | ActionKind::Expedite => String::new(),
        _ => format!(", run {}, {}", spec.run, format_step(&spec.stage, spec.step)),
    };
    let revision = spec.revision.with_version(version);
    let subject = format!("{} {} {revision}{position}", spec.action.subcommand(), spec.rollout.name);
    match outcome(action) {
        (ActionOutcome::Applied, message) => format!("{subject}: applied: {message}"),
        (ActionOutcome::Rejected, message) => format!("{subject}: rejected: {message}"),
        (ActionOutcome::Pending, message) => {
            let reason = if message.is_empty() { "the controller has not processed it yet" } else { message };
            format!(
                "{subject}: pending: {reason}. To check its status, run: {}",
                crds::command!("kubectl clusterrollout explain {name}", name = spec.rollout.name)
            )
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
        let format = |status| format_outcome(&action(&status), "v2");
        assert_eq!(
            format(json!({"outcome": "Applied", "message": "step 1 approved"})),
            "approve checkout v2 (r), run 2, step 1: applied: step 1 approved"
        );
        assert_eq!(
            format(json!({"outcome": "Rejected", "message": "the action is for run 2"})),
            "approve checkout v2 (r), run 2, step 1: rejected: the action is for run 2"
        );
        assert_eq!(
            format(json!(null)),
            "approve checkout v2 (r), run 2, step 1: pending: the controller has not processed it yet. To check its status, run: kubectl clusterrollout explain checkout"
        );
    }

    fn rollout(status: &serde_json::Value) -> ClusterScopeRollout {
        let workload = json!({"kind": "Deployment", "namespace": "shop", "name": "checkout", "images": {"app": "v3"}});
        let spec = json!({"workload": workload, "rolloutStrategy": {}});
        serde_json::from_value(json!({"metadata": {"name": "checkout"}, "spec": spec, "status": status})).unwrap()
    }

    const ABORT: ActionRequest<'_> = ActionRequest::Abort { revision: None };
    const RETRY: ActionRequest<'_> = ActionRequest::Retry { catch_up: false, revision: None };

    fn approve<'a>(stage: Option<&'a str>, revision: Option<&'a str>) -> ActionRequest<'a> {
        ActionRequest::Approve { stage, step: None, revision }
    }

    /// Returns a rollout whose run N has version vN and the hash NNNNNNNN, with these stages and waiting reasons.
    fn pipeline(runs: &[(&str, &str)]) -> ClusterScopeRollout {
        let to_run = |(number, (stage, reason)): (i64, &(&str, &str))| {
            let actions: &[&str] = match *reason {
                "Approval" => &["Approve"],
                "GateFailed" => &["Retry"],
                "RollbackBlocked" => &["Resume"],
                "StoreRebuilt" => &["Retry", "Resume"],
                _ => &[],
            };
            json!({"run": number, "revision": number.to_string().repeat(8), "version": format!("v{number}"),
                   "stage": stage, "step": 0, "waitingOn": {"reason": reason, "message": ""},
                   "availableActions": actions})
        };
        let runs: Vec<_> = (1..).zip(runs).map(to_run).collect();
        let mut status = runs.last().unwrap().clone();
        status["runs"] = json!(runs);
        status["revisions"] = json!(runs);
        rollout(&status)
    }

    fn target(request: ActionRequest<'_>, rollout: &ClusterScopeRollout, seen_run: Option<i64>) -> String {
        let spec = request.to_spec(rollout, seen_run).unwrap();
        format!("{} {} {}", spec.run, spec.stage, spec.revision)
    }

    #[test]
    fn rule_54_approval_must_match_the_stage_and_step() {
        let rollout = rollout(&json!({"run": 2, "revision": "r", "stage": "prod", "step": 0}));
        let is_allowed =
            |stage, step| ActionRequest::Approve { stage, step, revision: None }.to_spec(&rollout, None).is_ok();
        assert!(is_allowed(None, None) && is_allowed(Some("prod"), Some(0)));
        assert!(!is_allowed(Some("qa"), Some(0)) && !is_allowed(Some(""), Some(0)) && !is_allowed(None, Some(1)));
    }

    #[test]
    fn rule_44_approval_must_match_the_reviewed_revision() {
        let rollout = rollout(&json!({"run": 3, "revision": "bbbbbbbb", "acceptedRevision": "aaaaaaaa"}));
        let approve = |revision| approve(None, revision).to_spec(&rollout, None);
        assert_eq!(approve(Some("bbbbbbb")).unwrap().revision.as_str(), "bbbbbbbb");
        assert!(approve(Some("aaaaaaa")).is_err() && approve(Some("")).is_err());
    }

    #[test]
    fn rule_44_approval_in_advance_must_name_its_step() {
        let at_step = |step: i32, reason: &str| {
            let mut rollout = pipeline(&[("prod", reason)]);
            let run = &mut rollout.status.as_mut().unwrap().runs[0];
            (run.step, run.approval) = (step, Some(crds::Approval::Required));
            rollout
        };
        for request in [approve(None, None), approve(None, Some("v1")), approve(Some("prod"), None)] {
            assert!(request.to_spec(&at_step(2, "Approval"), None).is_ok());
            let error = request.to_spec(&at_step(2, "MemberHealth"), None).unwrap_err().to_string();
            assert!(error.contains("approve checkout --stage prod --step 2 --revision 1111111"), "{error}");
        }
        let named = ActionRequest::Approve { stage: None, step: Some(2), revision: None };
        assert!(named.to_spec(&at_step(2, "MemberHealth"), None).is_ok());
        assert!(approve(Some("prod"), None).to_spec(&at_step(0, "StageBusy"), None).is_ok());
    }

    #[test]
    fn rule_56_actions_name_the_running_revision() {
        let rollout = rollout(&json!({"run": 2, "revision": "running", "queuedRevision": "queued"}));
        for request in [approve(None, None), ABORT, RETRY] {
            assert_eq!(request.to_spec(&rollout, None).unwrap().revision.as_str(), "running");
        }
    }

    #[test]
    fn rule_44_retry_and_resume_can_name_a_revision_without_a_run() {
        let rollout = rollout(&json!({"availableActions": ["Retry", "Resume"]}));
        let desired = spec_revision(&rollout).unwrap();
        let revision = Some(desired.as_str());
        for request in [ActionRequest::Retry { catch_up: false, revision }, ActionRequest::Resume { revision }] {
            assert_eq!(request.to_spec(&rollout, Some(0)).unwrap().revision, desired);
        }
    }

    #[test]
    fn rule_44_suggested_command_acts_only_on_the_revision_that_it_names() {
        let status = json!({"run": 2, "revision": "bbbbbbbb", "acceptedRevision": "aaaaaaaa",
                            "quarantinedRevisions": ["cccccccc"],
                            "waitingOn": {"reason": "EarlierRevisionRejected", "message": ""}});
        let rollout = rollout(&status);
        let held = spec_revision(&rollout).unwrap();
        let catch_up = ActionRequest::Retry { catch_up: true, revision: Some("aaaaaaa") };
        assert_eq!(target(catch_up, &rollout, None), "2  aaaaaaaa");
        assert_eq!(target(ActionRequest::Resume { revision: Some(held.short()) }, &rollout, None), "2  bbbbbbbb");
        for revision in [Some("ccccccc"), Some("ddddddd")] {
            for request in [
                ActionRequest::Abort { revision },
                ActionRequest::Retry { catch_up: false, revision },
                ActionRequest::Resume { revision },
            ] {
                assert!(request.to_spec(&rollout, None).is_err(), "{request:?}");
            }
        }
    }

    #[test]
    fn rule_44_catch_up_can_name_only_the_accepted_revision() {
        let rollout = rollout(&json!({"run": 2, "revision": "bbbbbbbb", "acceptedRevision": "aaaaaaaa",
                                      "quarantinedRevisions": ["bbbbbbbb"]}));
        let desired = spec_revision(&rollout).unwrap();
        for revision in [Some("bbbbbbb"), Some(desired.short())] {
            assert!(ActionRequest::Retry { catch_up: false, revision }.to_spec(&rollout, None).is_ok());
            let error = ActionRequest::Retry { catch_up: true, revision }.to_spec(&rollout, None).unwrap_err();
            assert!(error.to_string().contains("the accepted revision of rollout checkout is"), "{error}");
        }
    }

    #[test]
    fn rule_57_held_revision_can_be_resumed_during_the_rollback() {
        for (reason, actions, is_allowed) in
            [("Rollback", vec!["Resume"], true), ("Rollback", vec![], false), ("TrafficDropped", vec!["Resume"], false)]
        {
            let rollout = rollout(&json!({"run": 2, "revision": "bbbbbbbb", "availableActions": actions,
                                          "waitingOn": {"reason": reason, "message": ""}}));
            let held = spec_revision(&rollout).unwrap();
            let spec = ActionRequest::Resume { revision: Some(held.short()) }.to_spec(&rollout, None);
            assert_eq!(spec.is_ok(), is_allowed, "{reason} {actions:?}");
        }
    }

    #[test]
    fn rule_59_expedite_names_the_revision_of_the_spec_or_the_run() {
        let rollout = rollout(&json!({"run": 2, "revision": "aaaaaaaa"}));
        let desired = spec_revision(&rollout).unwrap();
        let expand = |revision: &str| ActionRequest::Expedite { revision: Some(revision) }.to_spec(&rollout, None);
        assert_eq!(expand(desired.short()).unwrap().revision, desired);
        assert_eq!(expand("aaaaaaa").unwrap().revision.as_str(), "aaaaaaaa");
        for revision in ["", "a", "bbbbbbb"] {
            assert!(expand(revision).is_err(), "{revision}");
        }
    }

    #[test]
    fn rule_79_actions_apply_to_the_run_of_the_named_revision() {
        let rollout = pipeline(&[("prod", "Soak"), ("qa", "Soak")]);
        let revision = Some("v1");
        for request in [
            approve(None, revision),
            ActionRequest::Abort { revision },
            ActionRequest::Rollback { revision, uninstall: false },
            ActionRequest::Retry { catch_up: false, revision },
            ActionRequest::Resume { revision },
            ActionRequest::Expedite { revision: Some("1111111") },
        ] {
            assert_eq!(target(request, &rollout, None), "1 prod 11111111", "{request:?}");
        }
    }

    #[test]
    fn rule_79_action_without_a_revision_takes_the_only_run_that_needs_it() {
        let resume = ActionRequest::Resume { revision: None };
        for (request, reason) in [(approve(None, None), "Approval"), (RETRY, "GateFailed"), (resume, "RollbackBlocked")]
        {
            assert_eq!(target(request, &pipeline(&[("prod", reason), ("qa", "Soak")]), None), "1 prod 11111111");
            let error = request.to_spec(&pipeline(&[("prod", reason), ("qa", reason)]), None).unwrap_err().to_string();
            assert!(error.contains("--revision 1111111") && error.contains("--revision 2222222"), "{error}");
        }
        let rollout = pipeline(&[("prod", "Approval"), ("qa", "Approval")]);
        assert_eq!(target(approve(Some("prod"), None), &rollout, None), "1 prod 11111111");
    }

    #[test]
    fn rule_79_hold_of_all_runs_needs_no_choice() {
        let rollout = pipeline(&[("prod", "StoreRebuilt"), ("qa", "StoreRebuilt")]);
        for request in [RETRY, ActionRequest::Resume { revision: None }] {
            assert_eq!(request.to_spec(&rollout, None).unwrap().run, 2);
        }
    }

    #[test]
    fn rule_79_abort_never_defaults_to_an_earlier_run() {
        let mut rollout = pipeline(&[("prod", "Soak"), ("qa", "Soak")]);
        assert!(ABORT.to_spec(&rollout, None).is_err());
        rollout.status.as_mut().unwrap().runs.pop();
        let error = ABORT.to_spec(&rollout, None).unwrap_err().to_string();
        assert!(error.contains("abort checkout --revision 1111111 --reason REASON"), "{error}");
    }

    #[test]
    fn rule_79_action_applies_to_the_run_that_the_user_saw() {
        let rollout = pipeline(&[("prod", "Approval"), ("qa", "Soak")]);
        assert_eq!(target(ABORT, &rollout, Some(1)), "1 prod 11111111");
        assert_eq!(target(approve(None, None), &rollout, Some(2)), "2 qa 22222222");
        assert!(ABORT.to_spec(&rollout, Some(3)).is_err());
    }
}
