//! `RolloutAnalysisTemplate`: an analysis with arguments that rollouts share.

use std::borrow::Cow;

use kube::CustomResource;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::Analysis;

/// The length of the longest `{{ args.NAME }}`, with a unit after it.
const MAX_REFERENCE_CHARS: u64 = 80;

/// An analysis with arguments.
#[derive(Clone, Debug, PartialEq, Eq, CustomResource, Serialize, Deserialize)]
#[kube(
    group = "rollout.example.com",
    version = "v1alpha1",
    kind = "RolloutAnalysisTemplate",
    plural = "rolloutanalysistemplates",
    shortname = "roat",
    category = "clusterrollout-api",
    derive = "PartialEq",
    doc = "A RolloutAnalysisTemplate is an analysis that rollouts and stages reference in analysis.templates. A run pins its templates when it starts, so editing or deleting a template does not affect a run in progress.",
    validation = Rule::new("self.metadata.name.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$') && size(self.metadata.name) <= 63").message("metadata.name must be a DNS label of at most 63 characters").reason(Reason::FieldValueInvalid),
    printcolumn(name = "Generation", type_ = "integer", json_path = ".metadata.generation", description = "Generation that a new run pins"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
pub struct RolloutAnalysisTemplateSpec {
    /// The arguments that the template takes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub args: Vec<TemplateArgument>,
    /// The other fields of an [`Analysis`]. A duration or a percentage can be parsed only after substitution.
    #[serde(flatten)]
    pub analysis: Map<String, Value>,
}

/// An argument that a template takes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TemplateArgument {
    /// The name in `{{args.NAME}}`.
    pub name: String,
    /// The default value. Without one, the argument is required.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
}

/// The schema is derived from that of [`Analysis`], so a new field or provider needs no change here.
impl JsonSchema for RolloutAnalysisTemplateSpec {
    fn schema_name() -> Cow<'static, str> {
        "RolloutAnalysisTemplateSpec".into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let mut schema = Analysis::json_schema(generator).to_value();
        let mut args = schema["properties"]["args"].take();
        if let Some(fields) = schema["properties"].as_object_mut() {
            fields.remove("templates");
            fields.remove("timerOnly");
            fields.remove("defaultGate");
        }
        if let Some(rules) = schema["x-kubernetes-validations"].as_array_mut() {
            rules.retain(|rule| rule["fieldPath"] != ".timerOnly");
        }
        allow_arguments(&mut schema);
        args["description"] = json!("The arguments that the template takes. At most 32.");
        args["items"]["required"] = json!(["name"]);
        args["items"]["properties"]["value"]["description"] = json!(
            "The default value, which can contain placeholders such as `{{workload}}`. If unset, each rollout must set the argument in analysis.args. At most 1024 characters."
        );
        schema["properties"]["args"] = args;
        schema["description"] = json!(
            "The analysis, with the same fields as spec.analysis of a rollout. Every string except an enumerated value can contain `{{args.NAME}}`. At most 48 KiB as JSON."
        );
        schema.try_into().unwrap_or_default()
    }
}

/// Exempts strings with `{{args.NAME}}` from format checks. The controller checks them after substitution.
fn allow_arguments(schema: &mut Value) {
    if let Some(pattern) = schema["pattern"].as_str() {
        schema["pattern"] = json!(format!("{pattern}|[{{][{{] *args[.]"));
        if let Some(length) = schema["maxLength"].as_u64() {
            schema["maxLength"] = json!(length.max(MAX_REFERENCE_CHARS));
        }
    }
    for validation in schema.get_mut("x-kubernetes-validations").and_then(Value::as_array_mut).into_iter().flatten() {
        let rule = validation["rule"].as_str().unwrap_or_default();
        if rule.contains("duration(self)") {
            validation["rule"] = json!(rule.replacen("||", "|| self.startsWith('{{') ||", 1));
        }
    }
    if let Some(fields) = schema.get_mut("properties").and_then(Value::as_object_mut) {
        fields.values_mut().for_each(allow_arguments);
    }
    if let Some(items) = schema.get_mut("items") {
        allow_arguments(items);
    }
}
