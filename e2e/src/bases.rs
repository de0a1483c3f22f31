//! Generates the Kustomize bases from the charts, rendered with default values and without Helm-specific metadata. A
//! single source keeps both installation methods identical. Also generates the files that the charts copy from
//! elsewhere.

use std::path::PathBuf;

use anyhow::{Context as _, Result};
use serde_json::Value;

use crate::assets::Assets;
use crate::playground::charts::{self, NAMESPACE};
use crate::{objects, repository};

/// Directory under `deploy`, source chart and Helm arguments of each base.
const BASES: [(&str, &str, &[&str]); 2] =
    [("hub", "rollout-hub", &["--set", "uninstall.hook=Always"]), ("member", "rollout-member", &[])];

/// Header of each generated file.
const HEADER: &str =
    "# Generated from the Helm chart by `make bases`. Do not edit; customize with a Kustomize overlay.\n";
/// Helm-specific labels.
const HELM_LABELS: [&str; 3] = ["helm.sh/chart", "app.kubernetes.io/managed-by", "app.kubernetes.io/instance"];
/// Annotation that marks Helm hooks, such as the post-delete hook.
const HOOK_ANNOTATION: &str = "helm.sh/hook";

/// Values that `null` removes, as in other charts. Every other absent value gets its default.
const REMOVABLE_VALUES: [&str; 3] = ["podSecurityContext", "resources", "tolerations"];

/// Returns the path and expected content of the generated files in the charts. The bases depend on these files.
pub fn chart_files() -> Result<Vec<(PathBuf, String)>> {
    let charts = repository().join("deploy/charts");
    let read =
        |file: &str| std::fs::read_to_string(charts.join(file)).with_context(|| format!("failed to read {file}"));
    // Template names are global in a parent chart, which may combine different versions of the two charts.
    let common = read("rollout-hub/templates/_common.tpl")?.replace("\"rollout-hub.", "\"rollout-member.");
    let header = "{{- /* Generated from the hub chart by `make bases`. Do not edit. */ -}}";
    let mut files = vec![(charts.join("rollout-member/templates/_common.tpl"), format!("{header}\n\n{common}"))];
    for (_, chart, _) in BASES {
        let mut defaults: Value = crds::yaml::from_str(&read(&format!("{chart}/values.yaml"))?)?;
        strip_removable_values(&mut defaults);
        let header = "# Generated from values.yaml by `make bases`. Do not edit.";
        files.push((
            charts.join(chart).join("files/defaults.yaml"),
            format!("{header}\n{}", crds::yaml::to_readable_string(&defaults)?),
        ));
    }
    Ok(files)
}

fn strip_removable_values(values: &mut Value) {
    if let Value::Object(values) = values {
        values.retain(|key, _| !REMOVABLE_VALUES.contains(&key.as_str()));
        values.values_mut().for_each(strip_removable_values);
    }
}

/// Returns the path and expected content of the generated files in the bases.
pub async fn files(assets: &Assets) -> Result<Vec<(PathBuf, String)>> {
    let mut files = Vec::new();
    for (base, chart, values) in BASES {
        let dir = repository().join("deploy").join(base);
        let (hooks, regular_objects): (Vec<_>, Vec<_>) =
            charts::render(assets, chart, values).await?.into_iter().partition(is_hook);
        // Helm users create the namespace with `--create-namespace`.
        let namespace = objects::namespace(NAMESPACE, true);
        files.push((dir.join("install.yaml"), to_yaml([namespace].into_iter().chain(regular_objects))?));
        if !hooks.is_empty() {
            files.push((dir.join("uninstall.yaml"), to_yaml(hooks.into_iter())?));
        }
    }
    Ok(files)
}

/// Returns true if the object is a Helm hook, which runs after uninstall.
fn is_hook(object: &Value) -> bool {
    object["metadata"]["annotations"].get(HOOK_ANNOTATION).is_some()
}

fn to_yaml(rendered: impl Iterator<Item = Value>) -> Result<String> {
    let all: Vec<Value> = rendered.map(strip_helm_metadata).collect();
    Ok(format!("{HEADER}{}", objects::to_yaml(&all)?))
}

/// Removes Helm-specific metadata from an object and its pod template.
fn strip_helm_metadata(mut object: Value) -> Value {
    if let Some(Value::Object(annotations)) = object.pointer_mut("/metadata/annotations") {
        annotations.retain(|name, _| !name.starts_with(HOOK_ANNOTATION));
    }
    for path in ["/metadata/labels", "/spec/template/metadata/labels"] {
        if let Some(Value::Object(labels)) = object.pointer_mut(path) {
            labels.retain(|name, _| !HELM_LABELS.contains(&name.as_str()));
        }
    }
    object
}
