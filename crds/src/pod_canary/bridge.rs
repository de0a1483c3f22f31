//! Finds the selector and the target port with which a Service reaches the pods from before and after an update.

use serde_json::{Map, Value};

use crate::config_changes::items;

/// The labels of a pod, or those that a Service selects.
pub type Labels = Map<String, Value>;

/// The labels of a workload's pods. A side without pods has none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PodLabels {
    /// The labels that every pod has before the update.
    pub old: Labels,
    /// The labels of the pods after the update.
    pub next: Labels,
}

/// Returns the labels of a workload's pod template.
pub fn template_labels(workload: &Value) -> Labels {
    workload["spec"]["template"]["metadata"]["labels"].as_object().cloned().unwrap_or_default()
}

/// Returns the selector of a Service.
pub fn service_selector(service: &Value) -> Labels {
    service["spec"]["selector"].as_object().cloned().unwrap_or_default()
}

/// Returns true if a Service with this selector selects a pod with these labels. An empty selector selects nothing.
pub fn selects(selector: &Labels, labels: &Labels) -> bool {
    !selector.is_empty() && selector.iter().all(|(key, value)| labels.get(key) == Some(value))
}

/// Returns a selector for both the old pods that `old` selects and the new pods that `next` selects.
///
/// `workloads` are those of the Service's namespace. Returns `None` if the Service moves to other workloads, or if every such
/// selector would send requests to a workload that has none before or after the update.
pub fn find_common_selector(old: &Labels, next: &Labels, workloads: &[PodLabels]) -> Option<Labels> {
    if !workloads.iter().any(|pods| selects(old, &pods.old) && selects(next, &pods.next)) {
        return None;
    }
    let serving = workloads.iter().map(|pods| &pods.old).filter(|labels| selects(old, labels));
    let wanted = workloads.iter().map(|pods| &pods.next).filter(|labels| selects(next, labels));
    let needed: Vec<&Labels> = serving.chain(wanted).collect();
    let covers_all = |selector: &&Labels| needed.iter().all(|labels| selects(selector, labels));
    if let Some(selector) = [next, old].into_iter().find(covers_all) {
        return Some(selector.clone());
    }
    let mut common = (*needed.first()?).clone();
    common.retain(|key, value| needed.iter().all(|labels| labels.get(key) == Some(value)));
    let mut others = workloads.iter().filter(|pods| !selects(old, &pods.old) && !selects(next, &pods.next));
    let is_too_wide = others.any(|pods| selects(&common, &pods.old) || selects(&common, &pods.next));
    (!common.is_empty() && !is_too_wide).then_some(common)
}

/// Returns the `targetPort` of a Service's port, which defaults to its number.
pub fn target_port(port: &Value) -> &Value {
    port.get("targetPort").unwrap_or(&port["port"])
}

/// Returns true if two versions of a Service's port have the same number and protocol.
pub fn is_same_port(one: &Value, other: &Value) -> bool {
    let [first, second] = [one, other].map(|port| port["protocol"].as_str().unwrap_or("TCP"));
    one["port"] == other["port"] && first == second
}

/// Returns the ports that the containers of a pod or a pod template declare.
pub fn list_container_ports(pod: &Value) -> impl Iterator<Item = &Value> {
    let containers = items(&pod["spec"]["containers"]).chain(items(&pod["spec"]["initContainers"]));
    containers.flat_map(|container| items(&container["ports"]))
}

/// Returns the port of a workload's pods to which a `targetPort` leads, or `None` for a name that they lack.
pub fn resolve_port(target: &Value, workload: &Value) -> Option<i64> {
    let Some(name) = target.as_str() else { return target.as_i64() };
    list_container_ports(&workload["spec"]["template"]).find(|port| port["name"] == name)?["containerPort"].as_i64()
}

/// Returns a `targetPort` that leads where `old_target` does in the pods of the workload `old`, and where `next_target` does in
/// those of `next`. If the number changes, only a name that both templates have can do that.
pub fn find_common_port(old_target: &Value, next_target: &Value, old: &Value, next: &Value) -> Option<Value> {
    let old_number = resolve_port(old_target, old)?;
    let next_number = resolve_port(next_target, next)?;
    let names = list_container_ports(&old["spec"]["template"]).map(|port| port["name"].clone());
    let mut candidates = [next_target.clone(), old_target.clone(), old_number.into()].into_iter().chain(names);
    candidates
        .find(|target| resolve_port(target, old) == Some(old_number) && resolve_port(target, next) == Some(next_number))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn labels(text: &str) -> Labels {
        crate::yaml::from_str(&format!("{{{text}}}")).unwrap()
    }

    #[test]
    fn rule_28_common_selector_covers_both_versions_and_no_other_workload() {
        let web =
            PodLabels { old: labels("app: web, tier: a, v: a"), next: labels("app: web, tier: a, v: b, part: c") };
        let twin = PodLabels { old: labels("app: web, tier: a, v: x"), next: labels("app: web, tier: a, v: x") };
        for (old, next, workloads, expected) in [
            ("app: web, v: a", "app: web", vec![&web], Some("app: web")),
            ("app: web", "app: web, part: c", vec![&web], Some("app: web")),
            ("v: a", "v: b", vec![&web], Some("app: web, tier: a")),
            ("v: a", "v: b", vec![&web, &twin], None),
            ("v: a", "v: x", vec![&web, &twin], None),
        ] {
            let workloads: Vec<PodLabels> = workloads.into_iter().cloned().collect();
            let common = find_common_selector(&labels(old), &labels(next), &workloads);
            assert_eq!(common, expected.map(labels), "{old} to {next}");
        }
    }

    #[test]
    fn rule_28_common_port_reaches_both_versions() {
        let workload = |name: &str, port: u16| {
            let containers = json!([{"ports": [{"name": name, "containerPort": port}]}]);
            json!({"spec": {"template": {"spec": {"containers": containers}}}})
        };
        let old = workload("http", 8080);
        for (from, to, next, expected) in [
            (json!(8080), json!(9090), workload("http", 9090), Some(json!("http"))),
            (json!("http"), json!("web"), workload("web", 8080), Some(json!(8080))),
            (json!(8080), json!("http"), workload("http", 9090), Some(json!("http"))),
            (json!(8080), json!(9090), workload("web", 9090), None),
        ] {
            assert_eq!(find_common_port(&from, &to, &old, &next), expected, "{from} to {to}");
        }
    }
}
