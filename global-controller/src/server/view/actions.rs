//! The actions that a page offers: each with its dialog, and the request that carries what the dialog shows (rule 44).
//!
//! The status says which actions are available, and the core says what each one does.

use crds::{ActionKind, Reason, Revision, RunStatus, WaitingOnStatus};
use rollout_client::dashboard_api::ROLLBACK_PERMISSION;
use rollout_core::{ActionEffect, RunNumber, describe_action, describe_restore};
use serde::Serialize;
use serde_json::{Value, json};

use super::text::Text;
use super::types::RolloutView;
use crate::cache::Snapshot;

/// Maximum number of pending actions that a page lists, so that no tenant determines its size.
const MAX_PENDING: usize = 10;
const REVERT_REMINDER: &str = "The spec is not changed, so also revert the change in your file or Git repository.";

/// A button of the page. `Continue` ends a pause, and `Resume` a hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(super) enum Button {
    Approve,
    Review,
    Pause,
    Continue,
    Resume,
    Retry,
    Abort,
    Rollback,
    Expedite,
    Undo,
}

/// A button and its dialog.
#[derive(Debug, Serialize)]
pub(super) struct Offer {
    button: Button,
    /// The entry that the user's permissions on the rollout must have.
    verb: Option<&'static str>,
    label: String,
    title: String,
    text: Text,
    /// The body of `POST /api/v1/actions`, without the reason. Null if there is nothing to confirm.
    request: Value,
}

/// The run and the revision that an action names.
#[derive(Clone, Copy)]
struct Target<'a> {
    run: i64,
    stage: &'a str,
    step: i32,
    revision: &'a Revision,
    waiting: Option<&'a WaitingOnStatus>,
}

impl<'a> Target<'a> {
    fn of_run(run: &'a RunStatus) -> Self {
        Self {
            run: run.run,
            stage: &run.stage,
            step: run.step,
            revision: &run.revision,
            waiting: Some(&run.waiting_on),
        }
    }

    /// An action on a revision names the latest run, which may have another revision.
    fn of_revision(rollout: &'a RolloutView, revision: &'a Revision) -> Self {
        Self {
            run: rollout.run,
            stage: &rollout.stage,
            step: rollout.step,
            revision,
            waiting: rollout.waiting_on.as_ref(),
        }
    }
}

/// Builds the offers of one rollout.
#[derive(Clone, Copy)]
pub(super) struct Offers<'a> {
    pub rollout: &'a RolloutView,
    pub snapshot: Option<&'a Snapshot>,
}

impl<'a> Offers<'a> {
    /// Returns the actions on the rollout and on one of its runs.
    pub fn list(self, number: i64) -> Vec<Offer> {
        let rollout = self.rollout;
        let run = rollout.runs.iter().map(|run| &run.status).find(|run| run.run == number);
        let on_run = |action| {
            let run = run.filter(|run| run.available_actions.contains(&action))?;
            self.offer(action, Target::of_run(run))
        };
        let approval = on_run(ActionKind::Approve);
        let review = run.filter(|_| approval.is_some()).map(|run| self.offer_review(run));
        let retry = on_run(ActionKind::Retry).or_else(|| self.offer_retry().filter(|_| number == rollout.run));
        // The first resume of a paused rollout ends only the pause (rule 11).
        let resume = if rollout.paused { None } else { on_run(ActionKind::Resume).or_else(|| self.offer_resume()) };
        let accepted = rollout.rollback.as_ref().and_then(|accepted| self.offer_rollback(&accepted.revision));
        let offers = [
            approval,
            review,
            self.offer_pause(),
            self.offer_continue(),
            on_run(ActionKind::Abort),
            accepted,
            on_run(ActionKind::Expedite),
            self.offer_unstarted_expedite(),
            retry,
            resume,
        ];
        offers.into_iter().flatten().collect()
    }

    /// Returns what each action on a selection does to this rollout, or why it skips the rollout.
    pub fn list_bulk(self) -> Value {
        let pause = self.offer_pause().map(|offer| ("pause".to_owned(), offer));
        let pause =
            pause.ok_or_else(|| if self.rollout.paused { "already paused" } else { "no run in progress" }.to_owned());
        let to_row = |plan: Result<(String, Offer), String>| match plan {
            Ok((text, offer)) => json!({"text": text, "verb": offer.verb, "request": offer.request}),
            Err(reason) => json!({"text": format!("skipped, {reason}")}),
        };
        json!({"Pause": to_row(pause), "Rollback": to_row(self.plan_bulk_rollback())})
    }

    /// Only the latest revision is rejected, so repeating a rollback never takes the one before it too.
    fn plan_bulk_rollback(self) -> Result<(String, Offer), String> {
        let rollout = self.rollout;
        let nothing = || "nothing to roll back".to_owned();
        let revision = rollout.revision.as_ref().ok_or_else(nothing)?;
        let others = rollout.runs.iter().map(|run| &run.status.revision).filter(|other| *other != revision);
        let earlier: Vec<String> = others.map(|other| self.name_of(other)).collect();
        if !earlier.is_empty() {
            return Err(format!("its pipeline also has {}; use its own page", earlier.join(", ")));
        }
        let offer = self.offer_rollback(revision).ok_or_else(nothing)?;
        let target = match &rollout.rollback {
            Some(accepted) if accepted.revision == *revision => accepted.previous_revision.as_ref(),
            _ => rollout.accepted_revision.as_ref(),
        };
        if target.is_none() && rollout.workload.is_none() {
            return Err("a rollback may uninstall it; use its own page".to_owned());
        }
        let target = target.map_or_else(|| "the state before the rollout".to_owned(), |target| self.name_of(target));
        Ok((format!("roll back from {} to {target}", self.name_of(revision)), offer))
    }

    /// Returns the dialog that writes an earlier revision to the spec.
    pub fn offer_restore(self, revision: &Revision) -> Offer {
        let effect = self.snapshot.and_then(|snapshot| describe_restore(revision, &snapshot.state, &snapshot.inputs));
        let Some(text) = effect else {
            let text = "Nothing to restore: the spec has this revision already, or its payload is no longer kept.";
            return Offer { request: Value::Null, ..self.offer_edit(Button::Undo, "Restore revision", text) };
        };
        let mut offer = self.offer_edit(Button::Undo, "Restore revision", &text);
        offer.request["revision"] = json!(revision);
        // Whether the revision is restored at once or step by step depends on which one is accepted.
        let accepted = self.rollout.accepted_revision.as_ref().map_or("", Revision::as_str);
        offer.request["preconditions"]["acceptedRevision"] = json!(accepted);
        offer
    }

    /// Describes the actions and the change to the spec that the hub has stored, and the controller has not processed yet.
    pub fn list_pending(self) -> Vec<String> {
        let Some(Snapshot { state, inputs, .. }) = self.snapshot else { return Vec::new() };
        let pending = inputs.actions.iter().filter(|action| state.header.handled.get(&action.uid).is_none());
        let lines = pending.take(MAX_PENDING).map(|action| &action.spec).map(|spec| {
            format!("{} of revision {}, requested by {}", spec.action.as_str(), self.name_of(&spec.revision), spec.user)
        });
        let is_unseen = state.header.seen.as_ref().is_some_and(|seen| seen.generation < inputs.desired.generation());
        lines.chain(is_unseen.then(|| "The last change to the spec".to_owned())).collect()
    }

    /// Returns what the controller has processed, so that a page can follow the requests that it did not wait for.
    pub fn list_outcomes(self) -> Value {
        let header = self.snapshot.map(|snapshot| &snapshot.state.header);
        json!({
            "generation": header.and_then(|header| header.seen.as_ref()).map(|seen| seen.generation),
            "actions": header.map(|header| header.handled.list_recent()).unwrap_or_default(),
        })
    }

    fn offer_pause(self) -> Option<Offer> {
        let text = format!(
            "Pauses the rollout{}. No more clusters are updated, and the step timer stops until the rollout is resumed.",
            self.describe_position()
        );
        self.rollout.is_pausable().then(|| self.offer_edit(Button::Pause, "Pause", &text))
    }

    fn offer_continue(self) -> Option<Offer> {
        let is_held = self.rollout.available_actions.contains(&ActionKind::Resume);
        let text = format!("Ends the pause{}. Any hold stays in effect.", self.describe_position());
        self.rollout
            .paused
            .then(|| self.offer_edit(Button::Continue, if is_held { "End pause" } else { "Resume" }, &text))
    }

    /// Names the revisions that a pause holds: those in progress, and that of the spec.
    fn describe_position(self) -> String {
        let mut revisions: Vec<&Revision> = self.rollout.runs.iter().map(|run| &run.status.revision).collect();
        revisions.extend(self.spec_revision().filter(|revision| !revisions.contains(revision)));
        let names: Vec<String> = revisions.into_iter().map(|revision| self.name_of(revision)).collect();
        if names.is_empty() { String::new() } else { format!(" at revision {}", names.join(" and ")) }
    }

    fn offer_review(self, run: &RunStatus) -> Offer {
        let text = format!("Revision {} waits for an approval that you may not give.", self.name_of(&run.revision));
        let title = format!("Review: {} {}", self.rollout.name, self.version_of(&run.revision));
        Offer {
            button: Button::Review,
            verb: None,
            label: "Review".to_owned(),
            title,
            text: Text(text),
            request: Value::Null,
        }
    }

    /// A retry of the rollout is for the revision of the spec, which may not be that of the latest run, unless it is queued.
    fn offer_retry(self) -> Option<Offer> {
        let rollout = self.rollout;
        if !rollout.available_actions.contains(&ActionKind::Retry) {
            return None;
        }
        let revision =
            if rollout.queued_revision.is_some() { rollout.revision.as_ref() } else { self.spec_revision() }?;
        let offer = self.offer(ActionKind::Retry, Target::of_revision(rollout, revision))?;
        Some(self.label_with_version(offer, "Retry", revision))
    }

    fn offer_resume(self) -> Option<Offer> {
        let rollout = self.rollout;
        if !rollout.available_actions.contains(&ActionKind::Resume) {
            return None;
        }
        let revision = rollout.revision.as_ref().or(self.spec_revision())?;
        self.offer(ActionKind::Resume, Target::of_revision(rollout, revision))
    }

    fn offer_rollback(self, revision: &'a Revision) -> Option<Offer> {
        let listed = self.rollout.revisions.iter().find(|listed| listed.revision == *revision)?;
        if !listed.available_actions.contains(&ActionKind::Rollback) {
            return None;
        }
        let mut offer = self.offer(ActionKind::Rollback, Target::of_revision(self.rollout, revision))?;
        // The dialog says if the rollback deletes a first installation.
        let is_first =
            |accepted: &crds::RollbackStatus| accepted.revision == *revision && accepted.previous_revision.is_none();
        offer.request["uninstall"] = json!(self.rollout.rollback.as_ref().is_some_and(is_first));
        let is_in_progress = self.rollout.runs.iter().any(|run| run.status.revision == *revision);
        if !is_in_progress || self.rollout.accepted_revision.as_ref() == Some(revision) {
            offer.verb = Some(ROLLBACK_PERMISSION);
        }
        Some(self.label_with_version(offer, "Roll back from", revision))
    }

    fn offer_unstarted_expedite(self) -> Option<Offer> {
        let rollout = self.rollout;
        let has_run = |revision: &Revision| rollout.runs.iter().any(|run| run.status.revision == *revision);
        let mut listed = rollout.revisions.iter().filter(|one| one.available_actions.contains(&ActionKind::Expedite));
        let revision = &listed.find(|one| !has_run(&one.revision))?.revision;
        let offer = self.offer(ActionKind::Expedite, Target::of_revision(rollout, revision))?;
        Some(self.label_with_version(offer, "Expedite", revision))
    }

    fn label_with_version(self, offer: Offer, prefix: &str, revision: &Revision) -> Offer {
        let label = format!("{prefix} {}", self.version_of(revision));
        Offer { title: format!("{label}: {}", self.rollout.name), label, ..offer }
    }

    /// Returns the offer of a `RolloutAction`, unless it no longer applies.
    fn offer(self, action: ActionKind, target: Target<'_>) -> Option<Offer> {
        let (button, label) = match action {
            ActionKind::Approve => (Button::Approve, "Approve"),
            ActionKind::Abort => (Button::Abort, "Abort and roll back"),
            ActionKind::Rollback => (Button::Rollback, "Roll back"),
            ActionKind::Expedite => (Button::Expedite, "Expedite"),
            ActionKind::Retry => (Button::Retry, "Retry"),
            ActionKind::Resume => (Button::Resume, "Resume"),
            ActionKind::AcceptHub => return None,
        };
        let Target { run, stage, step, revision, waiting } = target;
        let ActionEffect { id, text } = self.find_effect(action, target)?;
        let text = match (action, waiting) {
            (ActionKind::Abort | ActionKind::Rollback, _) => format!("{text} {REVERT_REMINDER}"),
            (ActionKind::Resume, Some(hold)) => format!("{}\n\n{text}", hold.message),
            (ActionKind::Retry, Some(drift)) if drift.reason == Reason::Drifted => {
                format!("{}\n\n{text}", drift.message)
            }
            _ => text,
        };
        let name = &self.rollout.name;
        Some(Offer {
            button,
            verb: Some(action.verb()),
            label: label.to_owned(),
            title: format!("{label}: {name} {}", self.version_of(revision)),
            text: Text(text),
            request: json!({
                "rollout": name, "button": button, "run": run, "stage": stage, "step": step, "revision": revision,
                "effect": id, "preconditions": {"uid": self.rollout.uid},
            }),
        })
    }

    fn find_effect(
        self,
        action: ActionKind,
        Target { run, revision, waiting, .. }: Target<'_>,
    ) -> Option<ActionEffect> {
        // No decision is made from unreadable records. A resume rebuilds them first, so the core cannot tell its effect.
        if waiting.is_some_and(|waiting| waiting.reason == Reason::RecordsUnreadable) {
            let text = "Discards the unreadable records, and rebuilds the rollout's state from its status and its assignments.";
            return (action == ActionKind::Resume).then(|| ActionEffect { id: String::new(), text: text.to_owned() });
        }
        let Snapshot { state, inputs, .. } = self.snapshot?;
        describe_action(action, RunNumber::new(run), revision, state, inputs)
    }

    /// Returns the offer of a change to the spec, which applies only to the spec and the run that the page shows.
    fn offer_edit(self, button: Button, label: &str, text: &str) -> Offer {
        let RolloutView { name, uid, generation, run, step, .. } = self.rollout;
        Offer {
            button,
            verb: Some("deploy"),
            label: label.to_owned(),
            title: format!("{label}: {name}"),
            text: text.into(),
            request: json!({
                "rollout": name, "button": button, "run": run, "step": step,
                "preconditions": {"uid": uid, "generation": generation, "latestRun": run},
            }),
        }
    }

    fn spec_revision(self) -> Option<&'a Revision> {
        self.rollout.spec_revision.as_ref()
    }

    fn name_of(self, revision: &Revision) -> String {
        revision.with_version(self.rollout.version_of(revision))
    }

    fn version_of(self, revision: &Revision) -> String {
        let version = self.rollout.version_of(revision);
        if version.is_empty() { revision.short() } else { version }.to_owned()
    }
}
