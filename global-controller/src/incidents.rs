//! Objects of the hub that can't be read, or that make the controller panic. Each is a matter of that object alone: it is
//! named in an Event, a metric and an alert, with what to do about it, and all others go on.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Mutex, MutexGuard, PoisonError};

use crds::{ClusterScopeRollout, ClusterScopeRolloutStatus, RecordedEvent, WaitingOnStatus};
use federated_store::Leadership;
use k8s_openapi::api::core::v1::ObjectReference;
use kube::Resource;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use rollout_core::{Alert, AlertKind, ConditionFact, Millis, Severity, Summary};
use tokio::sync::watch;

use crate::clock;
use crate::event_queue::Queue;
use crate::metrics::{HubObject, Metrics};
use crate::pictures::Pictures;

/// Name of the alert, and reason of the Event.
const ALERT: &str = "RolloutObjectUnreadable";
const REASON: &str = "Unreadable";
/// The message about a rollout at which the controller panics.
const FAULT: &str =
    "the controller fails at this rollout, which stands still: that is a fault of the controller, please report it";
/// The reason in conditions, as of any specification that can't be used.
const INVALID: &str = "Invalid";
/// Incidents that are kept. Who makes more of them is known by then.
const MOST: usize = 500;

/// The incidents that last, by kind and name of the object.
pub(crate) struct Incidents {
    lasting: Mutex<BTreeMap<HubObject, Incident>>,
    unreadable: Family<HubObject, Gauge>,
    panics: Counter,
    events: Queue,
    leadership: watch::Receiver<Leadership>,
}

#[derive(Clone, Debug)]
struct Incident {
    uid: String,
    message: String,
    since: Millis,
    /// True if an Event tells of it.
    told: bool,
    /// True if the object can be read, and the controller panics at it.
    panics: bool,
}

/// The reason why an object can't be worked with.
pub(crate) enum Why<'a> {
    /// The object can't be read.
    Unreadable(&'a str),
    /// The controller panics at the object.
    Panics,
}

impl Incidents {
    pub fn new(metrics: &Metrics, events: Queue, leadership: watch::Receiver<Leadership>) -> Self {
        let (unreadable, panics) = (metrics.hub_objects_unreadable.clone(), metrics.invariant_violations.clone());
        Self { lasting: Mutex::default(), unreadable, panics, events, leadership }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<HubObject, Incident>> {
        // What is guarded is changed in single steps: a panic elsewhere can't have left it half done.
        self.lasting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes that an object can't be worked with, and why. The leader tells people of it, once.
    pub fn note<K: Resource<DynamicType = ()>>(&self, name: &str, uid: &str, why: &Why<'_>) {
        let object = HubObject::new::<K>(name);
        let (panics, cause) = match why {
            Why::Unreadable(problem) => (false, *problem),
            Why::Panics => (true, FAULT),
        };
        let message = format!("{cause}; {}", remedy::<K>(name));
        let leads = self.leadership.borrow().fence.is_some();
        let mut all = self.lock();
        if all.len() >= MOST && !all.contains_key(&object) {
            return;
        }
        let known = all.get(&object).filter(|known| known.uid == uid && known.message == message).cloned();
        let since = known.as_ref().map_or_else(clock::now_millis, |known| known.since);
        let was_told = known.as_ref().is_some_and(|known| known.told);
        let incident =
            Incident { uid: uid.to_owned(), message: message.clone(), since, told: was_told || leads, panics };
        all.insert(object.clone(), incident);
        drop(all);
        self.unreadable.get_or_create(&object).set(1);
        if known.is_none() {
            tracing::error!(
                kind = object.kind,
                name,
                detail = message,
                "an object of the hub can't be worked with; the others go on"
            );
        }
        if leads && !was_told {
            let reference = ObjectReference {
                api_version: Some(K::api_version(&()).into_owned()),
                kind: Some(object.kind),
                name: Some(name.to_owned()),
                uid: Some(uid.to_owned()),
                ..ObjectReference::default()
            };
            let event = RecordedEvent { kind: "Warning".to_owned(), reason: REASON.to_owned(), message };
            self.events.announce(reference, event);
        }
    }

    /// Notes that an object can be worked with, or is gone.
    pub fn end<K: Resource<DynamicType = ()>>(&self, name: &str) {
        let object = HubObject::new::<K>(name);
        if self.lock().remove(&object).is_some() {
            self.unreadable.remove(&object);
        }
    }

    /// Notes that unreadable objects which a list lacks are gone: no watch tells of that any more. A panic may be about
    /// a rollout that only the store has, so it stays.
    pub fn end_unlisted<K: Resource<DynamicType = ()>>(&self, listed: &BTreeSet<String>) {
        self.lock().retain(|object, incident| {
            let stays = incident.panics || object.kind != K::kind(&()) || listed.contains(&object.name);
            if !stays {
                self.unreadable.remove(object);
            }
            stays
        });
    }

    /// Notes that the controller has done its work for a rollout without a panic.
    pub fn end_panic(&self, name: &str) {
        let object = HubObject::new::<ClusterScopeRollout>(name);
        if self.lock().get(&object).is_some_and(|incident| incident.panics) {
            self.end::<ClusterScopeRollout>(name);
        }
    }

    /// The alerts that tell of them.
    pub fn alerts(&self) -> Vec<Alert> {
        let all = self.lock();
        all.iter().map(|(object, incident)| alert(object, incident)).collect()
    }

    /// The message about a rollout that makes the controller panic.
    fn of_rollout(&self, name: &str) -> Option<String> {
        let object = HubObject::new::<ClusterScopeRollout>(name);
        self.lock().get(&object).map(|incident| incident.message.clone())
    }
}

fn alert(object: &HubObject, incident: &Incident) -> Alert {
    let HubObject { kind, name } = object;
    let labels =
        [("alertname", ALERT), ("severity", Severity::Warning.as_str()), ("kind", kind.as_str()), ("name", name)];
    Alert {
        kind: AlertKind::Held,
        labels: labels.map(|(label, value)| (label.to_owned(), value.to_owned())).into(),
        summary: format!("{kind} {name}: the controller can't work with it"),
        description: incident.message.clone(),
        since: incident.since,
        until: None,
    }
}

impl Pictures {
    /// Does some work for one rollout. A panic concerns that rollout alone, and is noted.
    pub fn contain<T>(&self, uid: &str, work: impl FnOnce() -> T) -> Option<T> {
        let done = catch_unwind(AssertUnwindSafe(work)).ok();
        if done.is_none() {
            self.incidents.panics.inc();
            let name = self.hub().rollout_by_uid(uid).and_then(|object| object.metadata.name.clone());
            self.incidents.note::<ClusterScopeRollout>(name.as_deref().unwrap_or(uid), uid, &Why::Panics);
        }
        done
    }

    /// The summary of a rollout at which the controller panics: all that was known before, and what to do.
    pub fn summary_of_incident(&self, uid: &str) -> Summary {
        let object = self.hub().rollout_by_uid(uid).cloned();
        let before = object.as_ref().and_then(|object| object.status.clone()).unwrap_or_default();
        let name = object.and_then(|object| object.metadata.name.clone()).unwrap_or_default();
        let message = self.incidents.of_rollout(&name).unwrap_or_default();
        let fact = |kind, status| ConditionFact {
            kind,
            status: Some(status),
            reason: INVALID.to_owned(),
            message: message.clone(),
        };
        let conditions = vec![
            fact("Accepted", false),
            fact("Ready", false),
            fact("Reconciling", false),
            fact("Stalled", true),
            fact("Degraded", true),
            fact("Complete", false),
        ];
        let waiting_on = Some(WaitingOnStatus { reason: INVALID.to_owned(), message: message.clone(), until: None });
        Summary { status: ClusterScopeRolloutStatus { waiting_on, ..before }, conditions }
    }
}

/// The way out, for people. Deleting always works: what is to be withdrawn follows from the store.
fn remedy<K: Resource<DynamicType = ()>>(name: &str) -> String {
    let plural = K::plural(&());
    format!("take the latest change back (kubectl edit {plural} {name}), or delete it (kubectl delete {plural} {name})")
}

#[cfg(test)]
mod tests {
    use crate::test_replica::Replica;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_panic_concerns_one_rollout_and_is_told_until_it_is_over() {
        let replica = Replica::unread().await;
        assert_eq!(replica.pictures.contain("sound", || 7), Some(7));
        assert_eq!(
            replica.pictures.contain("broken", || -> i32 { panic!("a query that nobody has thought of") }),
            None
        );
        let alerts = replica.pictures.incidents.alerts();
        assert_eq!(alerts.len(), 1);
        assert!(alerts[0].description.contains("delete it (kubectl delete clusterscoperollouts broken)"), "{alerts:?}");
        let told = || replica.metrics.encode().unwrap().contains("name=\"broken\"");
        assert!(told());
        replica.pictures.incidents.end_panic("broken");
        assert!(replica.pictures.incidents.alerts().is_empty() && !told());
        replica.close().await;
    }
}
