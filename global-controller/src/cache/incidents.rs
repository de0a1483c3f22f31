//! Tracks hub objects that are unreadable or that make the controller panic.
//!
//! Each incident affects only its own object. It is reported in an Event, a metric and an alert, together with the
//! remedy.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};

use crds::{ClusterScopeRollout, ClusterScopeRolloutStatus, Reason, RecordedEvent, WaitingOnStatus};
use k8s_openapi::api::core::v1::ObjectReference;
use kube::Resource;
use parking_lot::{Mutex, MutexGuard};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use rollout_core::{Alert, AlertKind, ConditionSummary, Severity, Summary, Timestamp};
use store::Leadership;
use tokio::sync::watch;

use crate::cache::Caches;
use crate::common::clock;
use crate::common::event_queue::EventQueue;
use crate::common::metrics::{Metrics, ObjectLabels};

/// The alert name and the Event reason.
const ALERT_NAME: &str = "RolloutObjectUnreadable";
const EVENT_REASON: &str = "Unreadable";
/// The message for a rollout that makes the controller panic.
const PANIC_MESSAGE: &str = "The controller panicked on this rollout and cannot progress it. Please report this bug";
/// Maximum number of tracked incidents. This many are enough to identify their source.
const MAX_INCIDENTS: usize = 500;

/// The active incidents, by object kind and name.
pub(crate) struct Incidents {
    active: Mutex<BTreeMap<ObjectLabels, Incident>>,
    unreadable_gauge: Family<ObjectLabels, Gauge>,
    panic_counter: Counter,
    events: EventQueue,
    leadership: watch::Receiver<Leadership>,
}

#[derive(Clone, Debug)]
struct Incident {
    uid: String,
    message: String,
    since: Timestamp,
    /// True if an Event was emitted.
    event_emitted: bool,
    /// True if the object is readable but makes the controller panic.
    causes_panic: bool,
}

/// The reason why an object cannot be processed.
pub(crate) enum IncidentCause<'a> {
    /// The object cannot be parsed.
    Unreadable(&'a str),
    /// The controller panics on the object.
    Panics,
}

impl Incidents {
    pub fn new(metrics: &Metrics, events: EventQueue, leadership: watch::Receiver<Leadership>) -> Self {
        let unreadable_gauge = metrics.hub_objects_unreadable.clone();
        let panic_counter = metrics.invariant_violations.clone();
        Self { active: Mutex::default(), unreadable_gauge, panic_counter, events, leadership }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<ObjectLabels, Incident>> {
        self.active.lock()
    }

    /// Records that an object cannot be processed. The leader emits one Event for it.
    pub fn record<K: Resource<DynamicType = ()>>(&self, name: &str, uid: &str, cause: &IncidentCause<'_>) {
        let object = ObjectLabels::new::<K>(name);
        let (causes_panic, description) = match cause {
            IncidentCause::Unreadable(problem) => (false, *problem),
            IncidentCause::Panics => (true, PANIC_MESSAGE),
        };
        let message = format!("{description}. {}", remedy::<K>(name));
        let is_leader = self.leadership.borrow().fence.is_some();
        let mut incidents = self.lock();
        if incidents.len() >= MAX_INCIDENTS && !incidents.contains_key(&object) {
            return;
        }
        let existing =
            incidents.get(&object).filter(|existing| existing.uid == uid && existing.message == message).cloned();
        let since = existing.as_ref().map_or_else(clock::now, |existing| existing.since);
        let was_reported = existing.as_ref().is_some_and(|existing| existing.event_emitted);
        let incident = Incident {
            uid: uid.to_owned(),
            message: message.clone(),
            since,
            event_emitted: was_reported || is_leader,
            causes_panic,
        };
        incidents.insert(object.clone(), incident);
        drop(incidents);
        self.unreadable_gauge.get_or_create(&object).set(1);
        if existing.is_none() {
            tracing::error!(
                kind = object.kind,
                name,
                detail = message,
                "skipping a hub object that cannot be processed"
            );
        }
        if is_leader && !was_reported {
            let reference = ObjectReference {
                api_version: Some(K::api_version(&()).into_owned()),
                kind: Some(object.kind),
                name: Some(name.to_owned()),
                uid: Some(uid.to_owned()),
                ..ObjectReference::default()
            };
            let event = RecordedEvent {
                kind: "Warning".to_owned(),
                reason: EVENT_REASON.to_owned(),
                message,
                ..RecordedEvent::default()
            };
            self.events.push_event(reference, event);
        }
    }

    /// Clears the incident of an object that was fixed or deleted.
    pub fn clear<K: Resource<DynamicType = ()>>(&self, name: &str) {
        let object = ObjectLabels::new::<K>(name);
        if self.lock().remove(&object).is_some() {
            self.unreadable_gauge.remove(&object);
        }
    }

    /// Clears the incidents of unreadable objects that are missing from a list response, because no watch will report
    /// their deletion. Panic incidents remain, because the rollout may exist only in the store.
    pub fn clear_unlisted<K: Resource<DynamicType = ()>>(&self, listed_names: &BTreeSet<String>) {
        self.lock().retain(|object, incident| {
            let keep = incident.causes_panic || object.kind != K::kind(&()) || listed_names.contains(&object.name);
            if !keep {
                self.unreadable_gauge.remove(object);
            }
            keep
        });
    }

    /// Clears the panic incident of a rollout that was processed successfully.
    pub fn clear_panic(&self, name: &str) {
        let object = ObjectLabels::new::<ClusterScopeRollout>(name);
        if self.lock().get(&object).is_some_and(|incident| incident.causes_panic) {
            self.clear::<ClusterScopeRollout>(name);
        }
    }

    /// Returns one alert per active incident.
    pub fn alerts(&self) -> Vec<Alert> {
        let incidents = self.lock();
        incidents.iter().map(|(object, incident)| alert(object, incident)).collect()
    }

    /// Returns the incident message of a rollout, if it has one.
    fn rollout_message(&self, name: &str) -> Option<String> {
        let object = ObjectLabels::new::<ClusterScopeRollout>(name);
        self.lock().get(&object).map(|incident| incident.message.clone())
    }
}

fn alert(object: &ObjectLabels, incident: &Incident) -> Alert {
    let ObjectLabels { kind, name } = object;
    let labels =
        [("alertname", ALERT_NAME), ("severity", Severity::Warning.as_str()), ("kind", kind.as_str()), ("name", name)];
    Alert {
        kind: AlertKind::Held,
        severity: Severity::Warning,
        labels: labels.map(|(label, value)| (label.to_owned(), value.to_owned())).into(),
        summary: format!("The controller cannot process {kind} {name}"),
        description: incident.message.clone(),
        since: incident.since,
        until: None,
    }
}

impl Caches {
    /// Runs `work` for one rollout. A panic is caught and recorded as an incident of that rollout.
    pub fn catch_panic<T>(&self, uid: &str, work: impl FnOnce() -> T) -> Option<T> {
        let result = catch_unwind(AssertUnwindSafe(work)).ok();
        if result.is_none() {
            self.incidents.panic_counter.inc();
            let name = self.hub.read().rollout_by_uid(uid).and_then(|object| object.metadata.name.clone());
            self.incidents.record::<ClusterScopeRollout>(name.as_deref().unwrap_or(uid), uid, &IncidentCause::Panics);
        }
        result
    }

    /// Returns the summary of a rollout that makes the controller panic: its previous status and the remedy.
    pub fn incident_summary(&self, uid: &str) -> Summary {
        let object = self.hub.read().rollout_by_uid(uid).cloned();
        let previous_status = object.as_ref().and_then(|object| object.status.clone()).unwrap_or_default();
        let name = object.and_then(|object| object.metadata.name.clone()).unwrap_or_default();
        let message = self.incidents.rollout_message(&name).unwrap_or_default();
        let condition = |kind, status| ConditionSummary {
            kind,
            status: Some(status),
            reason: Reason::Invalid.to_string(),
            message: message.clone(),
        };
        let conditions = vec![
            condition("Accepted", false),
            condition("Ready", false),
            condition("Reconciling", false),
            condition("Stalled", true),
            condition("Degraded", true),
            condition("Complete", false),
        ];
        let description =
            "Check the controller's logs, and revert the rollout's last edit if it is the cause".to_owned();
        let next_steps = vec![crds::NextStep { description, command: None }];
        let waiting_on = Some(WaitingOnStatus { next_steps, ..WaitingOnStatus::new(Reason::Invalid, message.clone()) });
        let mut status = ClusterScopeRolloutStatus { waiting_on, ..previous_status };
        status.clear_available_actions();
        Summary { status, conditions, held_runs: BTreeSet::new() }
    }
}

/// Returns the remedy for users. Deletion always works, because the store determines what to withdraw.
fn remedy<K: Resource<DynamicType = ()>>(name: &str) -> String {
    let plural = K::plural(&());
    let edit = crds::command!("kubectl edit {plural} {name}", plural, name);
    let delete = crds::command!("kubectl delete {plural} {name}", plural, name);
    format!("Revert the latest change ({edit}) or delete the object ({delete})")
}

#[cfg(test)]
mod tests {
    use crate::testing::replica::TestReplica;

    #[tokio::test(flavor = "multi_thread")]
    async fn panic_affects_one_rollout_and_is_reported_until_cleared() {
        let replica = TestReplica::unsynced().await;
        assert_eq!(replica.caches.catch_panic("healthy", || 7), Some(7));
        assert_eq!(replica.caches.catch_panic("broken", || -> i32 { panic!("simulated panic") }), None);
        let alerts = replica.caches.incidents.alerts();
        assert_eq!(alerts.len(), 1);
        assert!(
            alerts[0].description.contains("delete the object (kubectl delete clusterscoperollouts broken)"),
            "{alerts:?}"
        );
        let reported = || replica.metrics.encode().unwrap().contains("name=\"broken\"");
        assert!(reported());
        replica.caches.incidents.clear_panic("broken");
        assert!(replica.caches.incidents.alerts().is_empty() && !reported());
        replica.close().await;
    }
}
