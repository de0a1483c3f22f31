//! Lists the workloads of a `HelmRelease` for the success rate, because the hub cannot derive them from the payload.

use std::collections::BTreeSet;

use anyhow::Result;
use crds::{Manifest, MeasuredWorkload, ObjectRef};
use serde_json::{Value, json};

use super::rollout_file::RolloutFile;
use super::source::is_helm_hook;

/// The limit of `successRate.workloads`.
const MAX_WORKLOADS: usize = 32;
/// The built-in queries cannot select the pods of a workload with a longer name.
const MAX_NAME_LENGTH: usize = 56;

/// Returns the workloads that serve HTTP or gRPC in every variant. Any other in the list would put a run on hold.
pub(super) fn find_measurable(previews: &[Vec<Manifest>]) -> Vec<MeasuredWorkload> {
    let servers: Vec<_> = previews.iter().map(|preview| find_servers(preview)).collect();
    let mut measurable = Vec::new();
    for object in servers.iter().flatten().collect::<BTreeSet<_>>() {
        if !servers.iter().all(|of_variant| of_variant.contains(object)) {
            eprintln!("Note: the success rate omits {object}, because it does not serve requests in every variant.");
        } else if object.name.len() > MAX_NAME_LENGTH || measurable.len() == MAX_WORKLOADS {
            eprintln!(
                "Note: the success rate omits {object} (maximum {MAX_WORKLOADS} names of {MAX_NAME_LENGTH} characters)."
            );
        } else {
            let ObjectRef { kind, namespace, name, .. } = object.clone();
            measurable.push(MeasuredWorkload { kind, namespace, name });
        }
    }
    measurable
}

/// Returns the namespaces that have workloads, other than that of the release.
pub(super) fn find_other_namespaces(previews: &[Vec<Manifest>], own: Option<&str>) -> BTreeSet<String> {
    let workloads = previews.iter().flatten().filter(|manifest| is_workload(manifest));
    workloads.map(|workload| workload.object().namespace).filter(|namespace| Some(namespace.as_str()) != own).collect()
}

fn is_workload(manifest: &Manifest) -> bool {
    manifest.object().serves_requests() && !is_helm_hook(manifest)
}

fn find_servers(preview: &[Manifest]) -> Vec<ObjectRef> {
    let workloads = preview.iter().filter(|manifest| is_workload(manifest));
    workloads
        .filter(|workload| preview.iter().any(|other| sends_requests(other, workload)))
        .map(Manifest::object)
        .collect()
}

/// Returns true for a Service that has an HTTP or gRPC port, and selects the pods of the workload.
fn sends_requests(Manifest(service): &Manifest, Manifest(workload): &Manifest) -> bool {
    let Some(selector) = service["spec"]["selector"].as_object().filter(|labels| !labels.is_empty()) else {
        return false;
    };
    let labels = &workload["spec"]["template"]["metadata"]["labels"];
    service["kind"] == "Service"
        && service["metadata"]["namespace"] == workload["metadata"]["namespace"]
        && selector.iter().all(|(key, value)| labels[key] == *value)
        && service["spec"]["ports"].as_array().is_some_and(|ports| ports.iter().any(is_request_port))
}

fn is_request_port(port: &Value) -> bool {
    let names = format!("{} {} {}", port["name"], port["targetPort"], port["appProtocol"]).to_ascii_lowercase();
    let mentions = |words: &[&str]| words.iter().any(|word| names.contains(word));
    let is_http = mentions(&["http", "grpc", "h2c", "web"]) || matches!(port["port"].as_u64(), Some(80 | 443 | 8080));
    is_http && !mentions(&["metrics", "health", "webhook"])
}

/// Sets `successRate.workloads` if the rollout measures a success rate. A list that differs from the `recorded` one was
/// edited by hand, and stays.
pub(super) fn update_gate(
    file: &mut RolloutFile,
    recorded: &[MeasuredWorkload],
    found: &[MeasuredWorkload],
) -> Result<()> {
    let spec = &file.rollout["spec"];
    let listed = &spec["analysis"]["successRate"]["workloads"];
    if !measures_success_rate(spec) {
        if spec["analysis"].is_null() && found != recorded {
            eprintln!(
                "Note: to measure the chart's workloads, add a pause or analysis.successRate: {{}}, and run --update."
            );
        }
    } else if !listed.is_null() && *listed != json!(recorded) {
        if found != recorded {
            eprintln!(
                "Warning: the chart's workloads have changed. Review your list in analysis.successRate.workloads."
            );
        }
    } else if found.is_empty() {
        eprintln!("Warning: found no workload to measure. Set analysis.successRate.workloads, metrics or timerOnly.");
    } else {
        file.set(&["spec", "analysis", "successRate"], "workloads", json!(found))?;
    }
    Ok(())
}

/// In any other rollout, `successRate` would be invalid, or add a soak that never passes without request metrics.
fn measures_success_rate(spec: &Value) -> bool {
    let analysis = &spec["analysis"];
    if !analysis.is_object() {
        return analysis.is_null() && has_default_gate(&spec["rolloutStrategy"]);
    }
    if !analysis["successRate"].is_null() {
        let selects_pods =
            |query: &str| ["{{workload}}", "{{pods}}"].iter().any(|text| query.replace(' ', "").contains(text));
        return analysis["successRate"].is_object()
            && analysis["successRate"]["total"].as_str().is_none_or(selects_pods);
    }
    let has_other_checks = ["metrics", "alerts", "templates"].iter().any(|field| !analysis[field].is_null());
    analysis["timerOnly"] != true && (analysis["compare"].is_object() || !has_other_checks)
}

/// Returns true if a part of a strategy has a pause or soak, and no analysis of its own.
fn has_default_gate(part: &Value) -> bool {
    match part {
        Value::Array(items) => items.iter().any(has_default_gate),
        Value::Object(fields) if !fields.contains_key("analysis") => {
            fields.iter().any(|(key, value)| match key.as_str() {
                "pause" | "soak" | "soakSeconds" => *value != 0 && *value != "0s",
                "canary" | "stages" | "steps" => has_default_gate(value),
                _ => false,
            })
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server(name: &str, port: &str) -> Vec<Manifest> {
        let metadata = json!({"namespace": "shop", "name": name});
        let pods = json!({"template": {"metadata": {"labels": {"app": name}}}});
        let ports = json!({"selector": {"app": name}, "ports": [{"name": port}]});
        vec![
            Manifest(json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": pods})),
            Manifest(json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": ports})),
        ]
    }

    fn listed(name: &str) -> [MeasuredWorkload; 1] {
        [MeasuredWorkload { kind: "Deployment".into(), namespace: "shop".into(), name: name.into() }]
    }

    #[test]
    fn only_http_servers_of_all_variants_are_measured() {
        let shared = [server("web", "http"), server("db", "redis"), server("worker", "http-metrics")].concat();
        let larger = [shared.clone(), server("extra", "grpc")].concat();
        assert_eq!(find_measurable(&[larger, shared]), listed("web"));
        let many = (0..40).flat_map(|index| server(&format!("web-{index}"), "http")).collect();
        assert_eq!(find_measurable(&[many]).len(), MAX_WORKLOADS);
    }

    #[test]
    fn workloads_are_listed_only_for_a_success_rate_without_an_edited_list() {
        let with_list = |name| format!("analysis: {}", json!({"successRate": {"workloads": listed(name)}}));
        for (spec, expected) in [
            ("rolloutStrategy: {canary: {steps: [{setWeight: 10}]}}", None),
            ("rolloutStrategy: {canary: {steps: [{setWeight: 10, pause: 5m}]}}", Some("new")),
            ("rolloutStrategy: {stages: [{soak: 1h, analysis: {timerOnly: true}}]}", None),
            ("strategyRef: {name: standard}", None),
            ("analysis: {timerOnly: true}", None),
            ("analysis: {metrics: [{}]}", None),
            ("analysis: {successRate: {good: a, total: b}}", None),
            ("analysis: {interval: 10}", Some("new")),
            ("analysis:\n    successRate: {}", Some("new")),
            (&with_list("old"), Some("new")),
            (&with_list("mine"), Some("mine")),
        ] {
            let text = format!("kind: ClusterScopeRollout\nmetadata: {{name: web}}\nspec:\n  {spec}");
            let mut file = RolloutFile::parse(&text, None).unwrap();
            update_gate(&mut file, &listed("old"), &listed("new")).unwrap();
            assert_eq!(
                file.rollout["spec"]["analysis"]["successRate"]["workloads"],
                json!(expected.map(listed)),
                "{spec}"
            );
        }
    }
}
