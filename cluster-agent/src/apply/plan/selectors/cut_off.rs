//! Finds the Services that an update would leave without endpoints for good, although their workload stays.

use crds::ObjectRef;
use crds::pod_canary::bridge::{
    Labels, is_same_port, list_container_ports, resolve_port, selects, target_port, template_labels,
};
use serde_json::Value;

use super::ServiceChange;
use super::pods::Pods;
use crate::apply::desired::DesiredObjects;
use crate::health::live_objects::LiveObjects;
use crate::health::readiness::items_at;

/// A Service that has endpoints, and would reach none of the payload's pods after the update.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CutOff {
    /// The Service.
    pub service: ObjectRef,
    /// Its selector after the update.
    pub selector: Labels,
    /// The name of the port that the selected pod templates lack, if the selector itself matches.
    pub port: Option<String>,
    /// The selectors of the workloads whose pods lose a selected label or that port.
    leaving: Vec<Labels>,
}

impl CutOff {
    /// Returns true if a ready pod that matches the selector is still an endpoint after the update. It can belong to another
    /// rollout, or have labels and ports that its template lacks.
    pub fn is_served_by(&self, pod: &Value) -> bool {
        let labels = pod["metadata"]["labels"].as_object().cloned().unwrap_or_default();
        !self.leaving.iter().any(|selector| selects(selector, &labels))
            && self.port.as_ref().is_none_or(|name| list_container_ports(pod).any(|port| port["name"] == **name))
    }

    /// Formats the rejection of the update.
    pub fn describe(&self) -> String {
        let service = &self.service;
        if let Some(port) = &self.port {
            return format!(
                "{service} would lose its endpoints: no selected pod would have a port named {port}; correct its targetPort, or use a number"
            );
        }
        let pairs = self.selector.iter().map(|(key, value)| format!("{key}={}", value.as_str().unwrap_or_default()));
        format!(
            "{service} would lose its endpoints: no pod would match {}; correct its selector, or the labels of the pod template",
            pairs.collect::<Vec<_>>().join(",")
        )
    }
}

/// Checks one Service. `workloads` are those of its namespace.
pub(super) fn find_cut_off(
    change: &ServiceChange,
    workloads: &[&Pods],
    desired: &DesiredObjects,
    live_objects: &LiveObjects,
) -> Option<CutOff> {
    let selector = &change.next_selector;
    // Whoever drops a workload or scales it to zero means to stop serving.
    let stays = |pods: &&&Pods| {
        pods.is_serving && selects(&change.old_selector, &pods.labels.old) && !pods.labels.next.is_empty()
    };
    let serving: Vec<&&Pods> = workloads.iter().filter(stays).collect();
    if serving.is_empty() {
        return None;
    }
    let selected: Vec<&&Pods> = workloads.iter().filter(|pods| selects(selector, &pods.labels.next)).collect();
    let port = if selected.is_empty() { None } else { Some(find_lost_port(change, &serving, &selected)?) };
    if may_start_other_pods(change, desired, live_objects) {
        return None;
    }
    let is_leaving = |pods: &&&Pods| match &port {
        Some(name) => resolve_port(name, &pods.old).is_some(),
        None => selector
            .iter()
            .any(|(key, value)| pods.labels.old.get(key) == Some(value) && pods.labels.next.get(key) != Some(value)),
    };
    Some(CutOff {
        service: change.object.clone(),
        selector: selector.clone(),
        port: port.and_then(Value::as_str).map(str::to_owned),
        leaving: workloads.iter().filter(is_leaving).map(|pods| pods.selector.clone()).collect(),
    })
}

/// Returns the named `targetPort` of a port that has endpoints, if none of the `selected` workloads will declare it.
fn find_lost_port<'a>(change: &'a ServiceChange, serving: &[&&Pods], selected: &[&&Pods]) -> Option<&'a Value> {
    let is_lost = |port: &&Value| {
        let mut before = items_at(&change.live, "/spec/ports").filter(|before| is_same_port(before, port));
        before.any(|before| serving.iter().any(|pods| resolve_port(target_port(before), &pods.old).is_some()))
            && target_port(port).is_string()
            && selected.iter().all(|pods| resolve_port(target_port(port), &pods.next).is_none())
    };
    items_at(&change.next, "/spec/ports").find(is_lost).map(target_port)
}

/// Returns true if the Service may get its pods from another kind of object, such as a new custom resource.
fn may_start_other_pods(change: &ServiceChange, desired: &DesiredObjects, live_objects: &LiveObjects) -> bool {
    desired.objects.iter().any(|target| {
        let object = &target.object;
        let is_custom = object.group().contains('.') && !object.group().ends_with(".k8s.io");
        let is_new = (is_custom || object.kind == "Pod") && live_objects.get(object).is_none();
        let is_other_workload = target.has_pod_template && (object.group() != "apps" || object.kind == "ReplicaSet");
        is_new || (is_other_workload && selects(&change.next_selector, &template_labels(&target.manifest.unpack())))
    })
}
