//! Explains why a manual change to a workload is gone, in an Event on that workload (rule 22).
//!
//! Events are best effort. They are written in the background, and neither retried nor awaited.

use std::time::{Duration, Instant};

use crds::{Intent, ObjectRef, short_sha256, truncate_middle};
use k8s_openapi::api::core::v1::ObjectReference;
use k8s_openapi::api::events::v1::Event;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta};
use kube::api::PostParams;
use kube::{Api, Client};
use parking_lot::Mutex;
use tracing::Instrument as _;

use crate::cluster::assignment::Assignment;
use crate::cluster::{call, limits};
use crate::common::clock::now;
use crate::common::logging::with_causes;

/// The member chart's admission policy allows only this reason.
const REASON: &str = "DriftRepaired";
const REPORTER: &str = "rollout.example.com/cluster-agent";
/// A workload gets at most one Event in this time.
const WINDOW: Duration = Duration::from_mins(1);
/// Maximum number of requests per [`WINDOW`]. A request times out within a window, so this also bounds the tasks.
const MAX_EVENTS_PER_WINDOW: usize = 50;
/// Leaves room for the advice within the 1,024 bytes of an Event's note.
const MAX_CHANGE_CHARS: usize = 400;

/// Writes the Events of one member cluster.
#[derive(Debug, Default)]
pub struct DriftEvents {
    /// The start of the current window, and the number of requests in it.
    window: Mutex<Option<(Instant, usize)>>,
}

/// A workload whose drift was repaired.
pub(super) struct RepairedWorkload<'a> {
    pub object: &'a ObjectRef,
    /// `kubectl describe` finds Events by UID.
    pub uid: &'a str,
    /// Names the workload, and what was restored if that is known.
    pub change: &'a str,
}

impl DriftEvents {
    /// Starts writing the Event of a repair, unless there have been too many.
    pub(super) fn publish(&self, client: &Client, assignment: &Assignment, workload: &RepairedWorkload<'_>) {
        if !self.try_reserve(Instant::now()) {
            return;
        }
        let events = Api::<Event>::namespaced(client.clone(), &workload.object.namespace);
        let event = build_event(assignment, workload);
        let task = async move {
            match call("create an Event", events.create(&PostParams::default(), &event)).await {
                Err(error) if !error.is_conflict() => {
                    tracing::warn!(error = with_causes(&error), "failed to publish the Event of a drift repair");
                }
                _ => {}
            }
        };
        tokio::spawn(limits::hold_buffers(task).in_current_span());
    }

    fn try_reserve(&self, now: Instant) -> bool {
        let mut window = self.window.lock();
        window.take_if(|(start, _)| now.saturating_duration_since(*start) >= WINDOW);
        let (_, count) = window.get_or_insert((now, 0));
        *count += 1;
        *count <= MAX_EVENTS_PER_WINDOW
    }
}

fn build_event(assignment: &Assignment, workload: &RepairedWorkload<'_>) -> Event {
    let time = now().0;
    // The API server rejects a second Event with the same name.
    let id = short_sha256(&format!("{} {}", workload.uid, time.as_second().unsigned_abs() / WINDOW.as_secs()));
    let ObjectRef { api_version, kind, namespace, name } = workload.object.clone();
    Event {
        metadata: ObjectMeta { name: Some(format!("drift-repaired.{id}")), ..ObjectMeta::default() },
        type_: Some("Warning".to_owned()),
        action: Some("Repair".to_owned()),
        reason: Some(REASON.to_owned()),
        note: Some(describe_repair(assignment, workload.change)),
        regarding: Some(ObjectReference {
            api_version: Some(api_version),
            kind: Some(kind),
            namespace: Some(namespace),
            name: Some(name),
            uid: Some(workload.uid.to_owned()),
            ..ObjectReference::default()
        }),
        event_time: Some(MicroTime(time)),
        reporting_controller: Some(REPORTER.to_owned()),
        reporting_instance: Some(assignment.spec.member.clone()),
        ..Event::default()
    }
}

fn describe_repair(assignment: &Assignment, change: &str) -> String {
    let spec = &assignment.spec;
    let name = spec.on_behalf_of.as_ref().map_or(&spec.rollout.name, |owner| &owner.rollout);
    let revision = spec.revision.short();
    let reverted = format!("Rollout {name} reverted a change to {}", truncate_middle(change, MAX_CHANGE_CHARS));
    if assignment.effective_intent() == Intent::Rollback {
        return format!(
            "{reverted}. It is rolling this cluster back, and keeps manual changes only once that has finished. To follow it, run on the hub: {}",
            crds::command!("kubectl clusterrollout watch {name}", name)
        );
    }
    format!(
        "{reverted}. It keeps this cluster at revision {revision}. To roll back, run on the hub: {} (use abort instead of rollback while the run is in progress). To keep manual changes after a success, set the rollout's spec.enforce to false.",
        crds::command!("kubectl clusterrollout rollback {name} --revision {revision} --reason REASON", name, revision)
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::assignment::fixtures::{assignment, read_accepted};

    #[test]
    fn rule_22_events_are_limited_per_window() {
        let events = DriftEvents::default();
        let start = Instant::now();
        for now in [start, start + WINDOW] {
            assert_eq!((0..1_000).filter(|_| events.try_reserve(now)).count(), MAX_EVENTS_PER_WINDOW);
        }
    }

    #[test]
    fn rule_22_event_fits_its_note_and_suggests_a_rollback_only_for_an_update() {
        let mut assignment = read_accepted(&assignment(5));
        assignment.spec.rollout.name = "n".repeat(63);
        for (intent, suggests_rollback) in [(Intent::Apply, true), (Intent::Rollback, false)] {
            assignment.spec.intent = intent;
            let note = describe_repair(&assignment, &"x".repeat(5_000));
            assert!(note.len() <= 1_024, "{note}");
            assert_eq!(note.contains("clusterrollout rollback"), suggests_rollback, "{note}");
        }
    }
}
