//! User actions on the current run, and their outcomes.

use crds::{ActionKind, ActionOutcome, ActionTarget, Revision, RolloutActionSpec, Scopes};
use rollout_core::{ActionInfo, WaitingOn};

use super::Simulation;

impl Simulation {
    /// Submits an action by the user alice on the current run. Returns the action's UID.
    pub fn submit_action(&mut self, action: ActionKind) -> String {
        self.submit_action_with(action, |_| ())
    }

    /// Like `submit_action`, but applies `edit` to the action first.
    pub fn submit_action_with(&mut self, action: ActionKind, edit: impl FnOnce(&mut RolloutActionSpec)) -> String {
        let header = &self.state.header;
        let run = self.state.run();
        let payload = self.rollout().ok().and_then(|rollout| rollout.payload.as_ref());
        let spec_revision = payload.filter(|_| action == ActionKind::Retry).map(|payload| payload.revision.clone());
        let mut spec = RolloutActionSpec {
            stage: run.map_or("", |run| run.stage_name()).to_owned(),
            rollout: ActionTarget { name: header.name.to_string(), uid: header.uid.clone() },
            run: run.map_or(1, |run| run.number.get()),
            step: run.map_or(1, |run| i32::try_from(run.step_number()).expect("there are at most 33 steps")),
            revision: spec_revision.or_else(|| run.map(|run| run.revision.clone())).unwrap_or(Revision("none".into())),
            action,
            scopes: Scopes::default(),
            user: "alice".to_owned(),
            reason: "testing".to_owned(),
            effect: String::new(),
        };
        let latest = spec.revision.clone();
        edit(&mut spec);
        // Like the plugin, name the run of an earlier revision that is in progress.
        if let Some(run) = self.status.runs.iter().find(|run| run.revision == spec.revision && run.revision != latest) {
            spec.run = run.run;
            spec.stage.clone_from(&run.stage);
            spec.step = run.step;
        }
        self.actions_created += 1;
        let uid = format!("a{:03}", self.actions_created);
        self.actions.push(ActionInfo { uid: uid.clone(), created_at: self.now, spec });
        self.actions.sort_by(|one, other| (one.created_at, &one.uid).cmp(&(other.created_at, &other.uid)));
        uid
    }

    /// Returns the outcome of an action, or "Pending" if it has none yet.
    pub fn outcome_of(&self, uid: &str) -> String {
        let handled = self.state.header.handled.get(uid);
        let text = handled.map(|action| format!("{}: {}", action.outcome.as_str(), action.message));
        self.replace_hashes(text.unwrap_or_else(|| ActionOutcome::Pending.as_str().to_owned()))
    }

    /// Writes the action outcomes to the hub, which removes those actions from the inputs.
    pub fn publish_outcomes(&mut self) {
        let handled = self.state.header.handled.clone();
        self.actions.retain(|action| handled.get(&action.uid).is_none());
    }

    /// Approves the current step if it is waiting for approval. Returns true if it was.
    pub fn approve_if_waiting(&mut self) -> bool {
        let waiting = matches!(self.waiting_on(), Some(WaitingOn::Approval { .. }));
        if waiting {
            self.publish_outcomes();
            self.submit_action(ActionKind::Approve);
        }
        waiting
    }
}
