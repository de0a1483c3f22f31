//! Judging live objects, with what has to be asked for beside them: nodes, pods, storage classes. Does I/O; the
//! rules themselves are pure.

use crds::HealthCheckExpr;
use health_checks::Health as Said;
use k8s_openapi::api::storage::v1::StorageClass;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use k8s_openapi::jiff::Timestamp;
use kube::Api;
use serde::Deserialize as _;
use serde_json::Value;

use super::super::causes::Owner;
use super::super::health::health;
use super::super::{Error, Reconciler, now};
use super::flux;
use super::kind_rules::awaits_consumer;
use super::readiness::{self, Readiness, list, text};
use super::sight::{Live, Lives};
use super::state::is_going;
use super::suspension::is_suspended;
use super::wanted::WantedObject;
use crate::cluster::call;

/// The time after a change in which nobody asks why an object is not ready yet.
const QUICK_MILLIS: i64 = 5_000;

impl Reconciler {
    /// Judges an object by the agent's own rules; a `DaemonSet` without the nodes that don't count.
    pub(super) async fn judge(&self, value: Value) -> Result<Live, Error> {
        let namespace = text(&value, "/metadata/namespace");
        let workload = match readiness::workload(&value) {
            Some(workload) => Some(self.looked_into(namespace, workload).await?),
            None => None,
        };
        let health = workload.map(|workload| health(&workload));
        let mut readiness = readiness::readiness_of(&value, health.as_ref());
        let is_new = written_at(&value, false)
            .is_some_and(|time| time.as_millisecond() + QUICK_MILLIS > now().0.as_millisecond());
        if readiness == Readiness::Ready && is_new && readiness::is_undated(&value) {
            readiness = Readiness::InProgress("its controller has had no time yet to react to the change".to_owned());
        }
        if readiness == Readiness::Ready && flux::is_source(&value) {
            readiness = flux::by_users(&value, &flux::users(&self.client).await?);
        }
        if !readiness.is_fine() {
            readiness = self.explained(&value, readiness).await;
        }
        let is_partial = health.is_some_and(|health| health.observation.partial);
        Ok(Live { value, readiness, is_partial })
    }

    /// Looks beside an object that is not ready: whether it rightly waits, and what keeps it from becoming ready. What
    /// can't be found out changes nothing.
    async fn explained(&self, object: &Value, readiness: Readiness) -> Readiness {
        if let Some(class) = awaits_consumer(object) {
            let classes: Api<StorageClass> = Api::all(self.client.clone());
            let found = call("read a storage class", classes.get_opt(class)).await;
            if let Some(readiness) = found.ok().and_then(|found| by_class(class, found.as_ref())) {
                return readiness;
            }
        }
        match self.cause(object).await {
            Some(cause) => readiness.because(&cause),
            None => readiness,
        }
    }

    /// The cause that keeps an object from becoming ready, as its pods or the Events about it say. Workloads of apps/v1
    /// have been explained with their health.
    async fn cause(&self, object: &Value) -> Option<String> {
        let [namespace, uid] = ["/metadata/namespace", "/metadata/uid"].map(|path| text(object, path));
        if readiness::workload(object).is_some() || uid.is_empty() {
            return None;
        }
        // While an object is on its way, its many pods and Events aren't listed at each look.
        let now_millis = now().0.as_millisecond();
        let is_still =
            |since: Option<Timestamp>| since.is_none_or(|time| time.as_millisecond() + QUICK_MILLIS <= now_millis);
        let is_job = (text(object, "/apiVersion"), text(object, "/kind")) == ("batch/v1", "Job");
        if let Some(selector) = selector(object).filter(|_| is_job || is_still(written_at(object, true))) {
            let owner = Owner { namespace: namespace.to_owned(), uid: uid.to_owned(), selector };
            if let Some(found) = self.causes.find(&owner).await {
                return Some(found.text);
            }
        }
        // Warnings of before the last change are about something else.
        let changed = written_at(object, false);
        if is_still(changed) { self.causes.warning(namespace, uid, changed).await } else { None }
    }
}

/// The selector of an object's pods, if it has any. That of a Service is of another form, and names pods of others.
fn selector(object: &Value) -> Option<LabelSelector> {
    let selector = LabelSelector::deserialize(object.pointer("/spec/selector")?).ok()?;
    (selector.match_labels.is_some() || selector.match_expressions.is_some()).then_some(selector)
}

/// The readiness of a claim that no pod uses yet, by its storage class; none where that tells nothing.
fn by_class(name: &str, class: Option<&StorageClass>) -> Option<Readiness> {
    match class {
        None => Some(Readiness::InProgress(format!("it is not bound: there is no storage class '{name}'"))),
        Some(class) if class.volume_binding_mode.as_deref() == Some("WaitForFirstConsumer") => Some(Readiness::Ready),
        Some(_) => None,
    }
}

/// The time when somebody last wrote what an object is to be, or also its status.
fn written_at(object: &Value, with_status: bool) -> Option<Timestamp> {
    let entries = list(object, "/metadata/managedFields");
    let counts = entries.filter(|entry| with_status || text(entry, "/subresource") != "status");
    counts.filter_map(|entry| text(entry, "/time").parse().ok()).max()
}

/// Judges the objects anew of which the rollout itself says when they are ready: by a person's health check, or because
/// their manifest keeps their controllers from doing anything.
pub(super) fn by_rollout(checks: &[HealthCheckExpr], wanted: &[WantedObject], lives: &mut Lives) {
    for (object, live) in &mut lives.0 {
        let Some(live) = live else { continue };
        if let Some(readiness) = HealthCheckExpr::find(checks, object).and_then(|check| by_check(check, &live.value)) {
            live.readiness = readiness;
        }
        let target = wanted.iter().find(|target| target.object.is_same(object));
        let is_meant = target.is_some_and(|target| is_suspended(&target.manifest)) && is_suspended(&live.value);
        let is_waiting = matches!(live.readiness, Readiness::InProgress(_) | Readiness::Held(_));
        if is_meant && is_waiting && !is_going(&live.value) {
            live.readiness = Readiness::Unchecked;
        }
    }
}

/// The readiness by a person's health check; none where the object has to be judged first by what is the same for all
/// kinds: it is being deleted, or its controller has not seen it yet.
fn by_check(check: &HealthCheckExpr, object: &Value) -> Option<Readiness> {
    if readiness::is_early(object) {
        return None;
    }
    let words = readiness::own_words(object).map_or_else(String::new, |words| format!(": {words}"));
    Some(match health_checks::judge(check, object) {
        Ok(Said::Current) => Readiness::Ready,
        Ok(Said::InProgress) => Readiness::InProgress(format!("it is in progress, as healthCheckExprs say{words}")),
        Ok(Said::Failed) => Readiness::Failed(format!("it has failed, as healthCheckExprs say{words}")),
        Err(error) => Readiness::InProgress(format!("healthCheckExprs can't tell how it is: {error}")),
    })
}

#[cfg(test)]
#[path = "judge_test.rs"]
mod tests;
