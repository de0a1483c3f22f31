//! Keeps the endpoints of a Service while a change replaces the pods behind it (rule 28).
//!
//! A Service changes at once, and its pods do not. Until the pods that it will select are all there, its desired state has a
//! selector and target ports that reach the pods that serve. Updates and rollbacks are treated alike.

mod cut_off;
mod pods;

use crds::ObjectRef;
use crds::pod_canary::bridge::{
    Labels, PodLabels, find_common_port, find_common_selector, is_same_port, list_container_ports, resolve_port,
    selects, service_selector, target_port,
};
use crds::pod_canary::is_referenced_by;
use serde_json::Value;

pub use self::cut_off::CutOff;
use self::pods::{Pods, Progress};
use super::prune::is_service;
use crate::apply::desired::{DesiredObject, DesiredObjects};
use crate::apply::images::field_manager_name;
use crate::apply::snapshot::ManifestState;
use crate::cluster::assignment::Assignment;
use crate::health::live_objects::LiveObjects;
use crate::health::readiness::items_at;

/// The parts of a change that wait for pods.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Transition {
    /// The final state of each object whose desired state is an intermediate one.
    pub finals: Vec<DesiredObject>,
    /// The objects that a rollback does not prune yet.
    pub unpruned: Vec<ObjectRef>,
    /// Why the member is not healthy at full size yet. `None` if only a partition keeps old pods.
    pub wait_reason: Option<String>,
    /// The Services for which an update that has not begun must be rejected, unless other pods serve them.
    pub cut_offs: Vec<CutOff>,
}

impl Transition {
    /// Returns the objects whose last change is still to come.
    pub fn held(&self) -> impl Iterator<Item = &ObjectRef> {
        self.finals.iter().map(|target| &target.object).chain(&self.unpruned)
    }
}

/// A Service that has a selector both before and after the change.
struct ServiceChange {
    object: ObjectRef,
    live: Value,
    next: Value,
    old_selector: Labels,
    next_selector: Labels,
}

impl ServiceChange {
    fn of(target: &DesiredObject, live_objects: &LiveObjects) -> Option<Self> {
        let object = &target.object;
        if !is_service(object) || target.is_field_patch {
            return None;
        }
        let live = live_objects.value(object)?;
        let next = target.next_content(&live);
        let [old_selector, next_selector] = [&live, &next].map(service_selector);
        let has_pods = !old_selector.is_empty() && !next_selector.is_empty() && next["spec"]["type"] != "ExternalName";
        has_pods.then(|| Self { object: object.clone(), live, next, old_selector, next_selector })
    }
}

/// Changes the desired state so that each Service keeps reaching the pods that serve it, and those pods stay.
///
/// Call this after every other change to the desired workloads.
pub fn keep_endpoints(
    assignment: &Assignment,
    desired: &mut DesiredObjects,
    state: &ManifestState,
    live_objects: &LiveObjects,
) -> Transition {
    let mut transition = Transition::default();
    let is_applied = assignment.applied_hash() == Some(&desired.hash);
    if (is_applied && state.held.is_empty()) || desired.objects.iter().all(|one| one.object.kind != "Service") {
        return transition;
    }
    // Once an object has its final state, a difference is drift, however unready the pods are.
    let may_hold = |object: &ObjectRef| !is_applied || state.is_held(object);
    let is_new_update = !is_applied
        && !assignment.returns_to_earlier_state()
        && !state.has_started(&desired.hash, &assignment.spec.rollout);
    let all = pods::list_pods(desired, state, live_objects, &field_manager_name(&assignment.spec.rollout.name));
    let mut retiring: Vec<&ObjectRef> = Vec::new();
    for index in 0..desired.objects.len() {
        let Some(change) = ServiceChange::of(&desired.objects[index], live_objects) else { continue };
        let workloads: Vec<&Pods> =
            all.iter().filter(|pods| pods.object.namespace == change.object.namespace).collect();
        if is_new_update {
            transition.cut_offs.extend(cut_off::find_cut_off(&change, &workloads, desired, live_objects));
        }
        let Some(switch) = Switch::of(&change, &workloads, state.is_held(&change.object)) else { continue };
        let held = switch.hold_service();
        let is_held = held != change.next && may_hold(&change.object);
        if is_held {
            transition.finals.push(desired.objects[index].clone());
            desired.objects[index].set_next_content(&change.live, held);
        }
        let count = retiring.len();
        let stopping = switch.serving.iter().filter(|pods| pods.labels.next.is_empty()).map(|pods| &pods.object);
        retiring.extend(stopping.filter(|object| may_hold(object)));
        let is_partitioned = |pods: &&&Pods| live_objects.get(&pods.object).is_some_and(|live| live.is_partial);
        if (is_held || retiring.len() > count)
            && let Some(pods) = switch.awaited.iter().find(|pods| !is_partitioned(pods))
        {
            transition.wait_reason = Some(format!("{} is waiting for the pods of {}", change.object, pods.object));
        }
    }
    retiring.sort();
    retiring.dedup();
    for object in retiring {
        keep_running(object, desired, live_objects, &mut transition);
    }
    if transition.held().next().is_none() {
        transition.wait_reason = None;
    }
    transition
}

/// Defers the scale-down or the deletion of a workload that serves until its successor does. An update prunes later anyway.
fn keep_running(
    object: &ObjectRef,
    desired: &mut DesiredObjects,
    live_objects: &LiveObjects,
    transition: &mut Transition,
) {
    let Some(live) = live_objects.value(object).filter(|live| !pods::may_block_successor(live)) else { return };
    if let Some(target) = desired.objects.iter_mut().find(|target| target.object.is_same(object)) {
        let mut next = target.next_content(&live);
        if next["spec"]["replicas"] != live["spec"]["replicas"] {
            transition.finals.push(target.clone());
            next["spec"]["replicas"] = live["spec"]["replicas"].clone();
            target.set_next_content(&live, next);
        }
    } else if desired.is_rollback {
        let is_needed = |other: &mut ObjectRef| {
            other.is_same(object) || live_objects.value(other).is_some_and(|used| is_referenced_by(&used, &live))
        };
        transition.unpruned.extend(desired.to_prune.extract_if(.., is_needed));
    }
}

/// A Service between the pods that serve it and those that it waits for.
struct Switch<'a, 'b> {
    change: &'b ServiceChange,
    /// The workloads that the live Service selects. Empty if none of them belongs to the rollout.
    serving: Vec<&'a Pods>,
    /// The incomplete workloads that the final Service selects.
    awaited: Vec<&'a Pods>,
    /// What is known about the labels of all workloads in the namespace.
    labels: Vec<PodLabels>,
}

impl<'a, 'b> Switch<'a, 'b> {
    /// Returns `None` if the Service has nothing to wait for, or nothing to lose.
    fn of(change: &'b ServiceChange, workloads: &[&'a Pods], was_held: bool) -> Option<Self> {
        let is_awaited =
            |pods: &Pods| pods.progress != Progress::Complete && selects(&change.next_selector, &pods.labels.next);
        let has_selected_template = |pods: &Pods| selects(&change.old_selector, &pods.labels.old);
        // Without a common selector, the Service has stayed with pods whose template is gone.
        let is_left_behind = was_held && !workloads.iter().any(|pods| has_selected_template(pods));
        let mut switch = Self { change, serving: Vec::new(), awaited: Vec::new(), labels: Vec::new() };
        for &pods in workloads {
            let is_selected = has_selected_template(pods) || (is_left_behind && pods.is_mixed && is_awaited(pods));
            let mut labels = pods.labels.clone();
            // If v3 supersedes a stuck v2, the live template says nothing about the v1 pods that serve.
            if is_selected && pods.is_mixed {
                labels.old.clone_from(&pods.selector);
                labels.old.extend(change.old_selector.clone());
            }
            switch.labels.push(labels);
            switch.awaited.extend(is_awaited(pods).then_some(pods));
            switch.serving.extend((is_selected && (pods.is_serving || is_awaited(pods))).then_some(pods));
        }
        // The pods of a workload that the rollout has never had may be serving. Leaving them now could only lose endpoints.
        let is_starting = |pods: &&Pods| pods.progress < Progress::Halfway && (was_held || !pods.is_serving);
        let may_have_other_pods = !workloads.iter().any(|pods| has_selected_template(pods))
            && change.old_selector != change.next_selector
            && switch.awaited.iter().all(is_starting);
        (!switch.awaited.is_empty() && (may_have_other_pods || !switch.serving.is_empty())).then_some(switch)
    }

    /// Returns the Service as it should be now.
    fn hold_service(&self) -> Value {
        let ServiceChange { live, next, next_selector, .. } = self.change;
        let mut held = next.clone();
        let selector = self.choose_selector();
        let reaches_new_pods = self.awaited.iter().any(|pods| selects(&selector, &pods.labels.next));
        if selector != *next_selector {
            held["spec"]["selector"] = selector.into();
        }
        for port in held.pointer_mut("/spec/ports").and_then(Value::as_array_mut).into_iter().flatten() {
            let Some(before) = items_at(live, "/spec/ports").find(|before| is_same_port(before, port)) else {
                continue;
            };
            let old = target_port(before);
            let target = if reaches_new_pods { self.choose_target(old, target_port(port)) } else { old.clone() };
            if target != *target_port(port) {
                port["targetPort"] = target;
            }
        }
        held
    }

    fn choose_selector(&self) -> Labels {
        let ServiceChange { old_selector, next_selector, .. } = self.change;
        if let Some(common) = find_common_selector(old_selector, next_selector, &self.labels) {
            return common;
        }
        // A workload that keeps all its pods can serve until the end. One that replaces them cannot.
        let is_draining = self.serving.iter().any(|pods| self.awaited.iter().any(|other| other.object == pods.object));
        if is_draining && self.has_new_majority() { next_selector.clone() } else { old_selector.clone() }
    }

    /// Chooses between two target ports, while the Service selects both old and new pods.
    fn choose_target(&self, old: &Value, next: &Value) -> Value {
        let (Some(from), Some(to)) = (self.serving.first(), self.awaited.first()) else { return next.clone() };
        if old == next {
            return next.clone();
        }
        if !from.is_mixed
            && let Some(common) = find_common_port(old, next, &from.old, &to.next)
        {
            return common;
        }
        let mut declared = list_container_ports(&to.next["spec"]["template"]);
        let reaches_new_pods = resolve_port(old, &to.next) == resolve_port(next, &to.next)
            || declared.any(|port| port["containerPort"] == *old);
        if reaches_new_pods || !self.has_new_majority() { old.clone() } else { next.clone() }
    }

    /// Returns true if most requests would reach new pods. That decides when nothing can reach both versions.
    fn has_new_majority(&self) -> bool {
        let has_old_pods = |pods: &&Pods| {
            let is_replaced =
                pods.progress != Progress::Pending && self.awaited.iter().any(|to| to.object == pods.object);
            pods.is_serving && (pods.is_mixed || !is_replaced)
        };
        self.awaited.iter().all(|pods| pods.progress >= Progress::Halfway) || !self.serving.iter().any(has_old_pods)
    }
}

#[cfg(test)]
#[path = "selectors_test.rs"]
mod tests;
