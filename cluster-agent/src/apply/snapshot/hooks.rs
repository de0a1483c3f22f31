//! The stored progress of a change's hooks. No I/O.

use crds::{HookEvent, ObjectRef, RolloutAssignmentSpec};
use serde::{Deserialize, Serialize};

/// The progress of the hooks of one event. The first event records whether the change is an installation or an upgrade.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HookProgress {
    /// The current event.
    pub event: HookEvent,
    /// Marks the objects that are created for this event, so that a restarted agent recognizes them.
    pub token: String,
    /// When the event became current, in Unix milliseconds.
    pub since: i64,
    /// The hooks that were started, in order.
    pub started: Vec<StartedHook>,
    /// The number of started hooks that have succeeded.
    pub succeeded: usize,
    /// The failure of the last started hook.
    pub failure: Option<HookFailure>,
    /// True once the post hooks have succeeded and their deletion policies have been applied.
    pub is_complete: bool,
}

/// The object of a started hook.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartedHook {
    /// The object's name, which differs from the manifest's if that name was taken.
    pub name: String,
    /// The object's `metadata.uid`.
    pub uid: String,
}

/// A Job or Pod that may still be running. Unlike [`HookProgress`], this record outlives its change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LastHook {
    /// The object, whose name differs from the manifest's if that name was taken.
    pub object: ObjectRef,
    /// How long the hook may run after its creation.
    pub deadline_seconds: i64,
}

/// The failure of a hook. It is final until the next run or a retry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HookFailure {
    /// The message that names the hook and the cause.
    pub message: String,
    /// The run and the time of its last retry.
    attempt: (i64, i64),
}

impl HookProgress {
    /// Starts an event. `now` is in Unix milliseconds.
    pub fn new(event: HookEvent, spec: &RolloutAssignmentSpec, now: i64) -> Self {
        let token = format!("{event} {} {now}", spec.fence);
        Self { event, token, since: now, started: Vec::new(), succeeded: 0, failure: None, is_complete: false }
    }

    /// Records that the last started hook has failed.
    pub fn fail(&mut self, spec: &RolloutAssignmentSpec, message: String) {
        self.failure = Some(HookFailure { message, attempt: attempt(spec) });
    }

    /// Returns true if a hook has failed and the assignment asks for another attempt. A new fence alone does not.
    pub fn is_retried(&self, spec: &RolloutAssignmentSpec) -> bool {
        self.failure.as_ref().is_some_and(|failure| failure.attempt != attempt(spec))
    }
}

fn attempt(spec: &RolloutAssignmentSpec) -> (i64, i64) {
    (spec.rollout.run, spec.manifests.as_ref().and_then(|manifests| manifests.retried_at).unwrap_or(0))
}
