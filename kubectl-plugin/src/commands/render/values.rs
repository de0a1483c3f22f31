//! Computes the values that a user passes to a chart.

use anyhow::{Context as _, Result};
use k8s_openapi::ByteString;
use serde::Deserialize as _;
use serde_json::Value;

use super::arguments::RenderSource;
use super::source::{render_once, select_flags};

/// The flags of Helm that supply values.
pub(super) const FLAGS: [&str; 7] =
    ["-f", "--values", "--set", "--set-file", "--set-json", "--set-literal", "--set-string"];
const TEMPLATE: &str =
    "apiVersion: v1\nkind: Values\nmetadata: {name: values}\njson: {{ toJson .Values | b64enc | quote }}";

/// Returns the user's values as Helm merges them. Renders a chart without defaults, so that nulls remain.
pub(super) async fn merge(source: &RenderSource) -> Result<Value> {
    let args = select_flags(&source.args, &FLAGS);
    if source.chart.is_none() || (source.values.is_empty() && source.set.is_empty() && args.is_empty()) {
        return Ok(serde_json::json!({}));
    }
    let dir = tempfile::tempdir()?;
    std::fs::create_dir(dir.path().join("templates"))?;
    std::fs::write(dir.path().join("Chart.yaml"), "{apiVersion: v2, name: values, version: 1.0.0}")?;
    std::fs::write(dir.path().join("templates/values.yaml"), TEMPLATE)?;
    let chart = Some(dir.path().display().to_string());
    let (printed, _) =
        render_once(&RenderSource { chart, args, repo: None, version: None, ..source.clone() }, "values").await?;
    let json = printed.first().and_then(|manifest| ByteString::deserialize(&manifest.0["json"]).ok());
    serde_json::from_slice(&json.unwrap_or_default().0).context("failed to parse the values that helm printed")
}
