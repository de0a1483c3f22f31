//! The Kustomize bases: what each chart renders without any value, and nothing that only Helm needs. One source, so both
//! ways to install say the same.

use std::path::PathBuf;

use anyhow::Result;
use serde_json::Value;

use crate::assets::Assets;
use crate::playground::charts::{self, NAMESPACE};
use crate::{objects, repository};

/// The bases: each a folder in `deploy`, with the chart that it is made of.
const BASES: [(&str, &str); 2] = [("hub", "rollout-hub"), ("member", "rollout-member")];

/// The first lines of each file.
const HEADER: &str =
    "# Generated from the chart by `make bases`; edits here are lost. Change it by an overlay of Kustomize.\n";
/// Labels that Helm looks for.
const LABELS_OF_HELM: [&str; 3] = ["helm.sh/chart", "app.kubernetes.io/managed-by", "app.kubernetes.io/instance"];
/// Annotation of objects that Helm applies only at some moment, such as before it removes the others.
const HOOK: &str = "helm.sh/hook";

/// All files that are made of the charts, and what should be in them.
pub async fn files(assets: &Assets) -> Result<Vec<(PathBuf, String)>> {
    let mut files = Vec::new();
    for (base, chart) in BASES {
        let folder = repository().join("deploy").join(base);
        let (before_removal, installed): (Vec<_>, Vec<_>) =
            charts::render(assets, chart, &[]).await?.into_iter().partition(is_hook);
        // With Helm, `--create-namespace` makes it.
        let namespace = objects::namespace(NAMESPACE, true);
        files.push((folder.join("install.yaml"), text([namespace].into_iter().chain(installed))?));
        if !before_removal.is_empty() {
            files.push((folder.join("uninstall.yaml"), text(before_removal.into_iter())?));
        }
    }
    Ok(files)
}

/// True for what Helm applies before it removes the rest.
fn is_hook(object: &Value) -> bool {
    object["metadata"]["annotations"].get(HOOK).is_some()
}

fn text(rendered: impl Iterator<Item = Value>) -> Result<String> {
    let all: Vec<Value> = rendered.map(plain).collect();
    Ok(format!("{HEADER}{}", objects::text(&all)?))
}

/// The object without what is only for Helm, also in its pod template.
fn plain(mut object: Value) -> Value {
    if let Some(Value::Object(annotations)) = object.pointer_mut("/metadata/annotations") {
        annotations.retain(|name, _| !name.starts_with(HOOK));
    }
    for path in ["/metadata/labels", "/spec/template/metadata/labels"] {
        if let Some(Value::Object(labels)) = object.pointer_mut(path) {
            labels.retain(|name, _| !LABELS_OF_HELM.contains(&name.as_str()));
        }
    }
    object
}
