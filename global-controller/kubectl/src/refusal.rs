//! Refusals of the hub in few words: unknown fields with the ones that were probably meant.

use crds::{Manifest, ObjectRef};
use serde_json::Value;

/// The least likeness of two names where one is a slip of the other: 1 is the same.
const ALIKE: f64 = 0.85;
/// The least likeness for a field that stands elsewhere, of which there are many.
const SURELY_ALIKE: f64 = 0.95;
/// Fields that people write into metadata, of which the definitions say nothing.
const METADATA: [&str; 5] = ["annotations", "finalizers", "labels", "name", "namespace"];
/// The number of names of fields that may stand within each other: a bound for the search.
const MAX_LEVELS: usize = 16;

/// The message of kubectl when the hub refuses this object, in words that name it.
pub(crate) fn said(manifest: &Manifest, words: &str) -> String {
    let object = manifest.object();
    let unknown = unknown_fields(words);
    if unknown.is_empty() {
        // Before that stands the object, or the whole patch, over several lines.
        let words = words.rsplit_once("\nfor: \"STDIN\": ").map_or(words, |(_, end)| end);
        let words = words.rsplit_once("from server for: \"STDIN\": ").map_or(words, |(_, end)| end);
        // Each object is fed to kubectl by itself.
        return words.replace("\"STDIN\"", &format!("\"{object}\""));
    }
    let schema = schema(&object);
    let fields = unknown.iter().map(|field| match schema.as_ref().and_then(|schema| meant(schema, field)) {
        Some(meant) => format!("unknown field \"{field}\", did you mean \"{meant}\"?"),
        None => format!("unknown field \"{field}\""),
    });
    format!("{object}: {}", fields.collect::<Vec<_>>().join("; "))
}

/// Fields that the hub's definition lacks. Server-side apply has other words for them. What stands before can be the whole
/// object.
fn unknown_fields(words: &str) -> Vec<&str> {
    if let Some((_, list)) = words.rsplit_once("strict decoding error: ") {
        return list.split("unknown field \"").skip(1).filter_map(|rest| rest.split('"').next()).collect();
    }
    let mut parts: Vec<&str> = words.split(": field not declared in schema").collect();
    parts.pop();
    parts.into_iter().filter_map(|part| Some(part.rsplit([' ', '[', '\n']).next()?.trim_start_matches('.'))).collect()
}

/// The definition that this program was built with: good enough for a suggestion.
fn schema(object: &ObjectRef) -> Option<Value> {
    let definitions = crds::custom_resource_definitions().into_iter().map(|(_, definition)| definition);
    let definition = definitions.into_iter().find(|definition| definition.spec.names.kind == object.kind)?;
    let schema = definition.spec.versions.into_iter().next()?.schema?.open_api_v3_schema?;
    serde_json::to_value(schema).ok()
}

/// The field that was probably meant: one beside it that is spelt alike, else one of this name elsewhere, with its
/// path.
fn meant(schema: &Value, path: &str) -> Option<String> {
    let (parent, name) = path.rsplit_once('.').unwrap_or(("", path));
    let beside: Vec<&str> = if parent.ends_with("metadata") { METADATA.to_vec() } else { fields(at(schema, parent)?) };
    let rated = beside.iter().map(|field| (alike(field, name), field));
    match rated.max_by(|one, other| one.0.total_cmp(&other.0)) {
        Some((alike, field)) if alike >= ALIKE => Some((*field).to_owned()),
        _ => elsewhere(schema, name, MAX_LEVELS),
    }
}

fn alike(one: &str, other: &str) -> f64 {
    strsim::jaro_winkler(&one.to_lowercase(), &other.to_lowercase())
}

fn fields(schema: &Value) -> Vec<&str> {
    schema["properties"].as_object().into_iter().flatten().map(|(name, _)| name.as_str()).collect()
}

/// The schema of a field, as `spec.rolloutStrategy.canary.steps[0]`.
fn at<'a>(schema: &'a Value, path: &str) -> Option<&'a Value> {
    path.split('.').filter(|part| !part.is_empty()).try_fold(schema, |schema, part| {
        let name = part.split('[').next().unwrap_or(part);
        let field = schema["properties"].get(name)?;
        Some(if part.contains('[') { &field["items"] } else { field })
    })
}

/// Path of a field with this name, or one that is spelt alike, that is the fewest levels down.
fn elsewhere(schema: &Value, name: &str, levels: usize) -> Option<String> {
    if let Some(here) = fields(schema).into_iter().find(|field| alike(field, name) >= SURELY_ALIKE) {
        return Some(here.to_owned());
    }
    let properties = schema["properties"].as_object().filter(|_| levels > 0)?;
    let found = properties.iter().filter(|(field, _)| *field != "status").filter_map(|(field, inner)| {
        let items = inner.get("items");
        let path = elsewhere(items.unwrap_or(inner), name, levels - 1)?;
        Some(format!("{field}{}.{path}", if items.is_some() { "[]" } else { "" }))
    });
    found.min_by_key(|path| path.matches('.').count())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn refused(words: &str) -> String {
        let object = json!({"apiVersion": "rollout.example.com/v1alpha1", "kind": "ClusterScopeRollout", "metadata": {"name": "a"}});
        said(&Manifest(object), words)
    }

    /// Words of a real API server: of an object that is new, one that is there, and by server-side apply.
    #[test]
    fn an_unknown_field_comes_with_the_one_that_was_meant() {
        let new = "Error from server (BadRequest): error when creating \"STDIN\": ClusterScopeRollout in version \
                   \"v1alpha1\" cannot be handled as a ClusterScopeRollout: strict decoding error: unknown field \
                   \"spec.rolloutStrategy.canary.steps[0].approvals\"";
        let unknown = "unknown field \"spec.rolloutStrategy.canary.steps[0].approvals\", did you mean \"approval\"?";
        assert_eq!(refused(new), format!("ClusterScopeRollout a: {unknown}"));
        let known = "The request is invalid: patch: Invalid value: \"{\\\"spec\\\":{\\\"pausd\\\":true}}\": strict decoding \
                     error: unknown field \"spec.pausd\", unknown field \"spec.steps\", unknown field \"spec.xyz\"";
        assert_eq!(
            refused(known),
            "ClusterScopeRollout a: unknown field \"spec.pausd\", did you mean \"paused\"?; unknown field \"spec.steps\", \
             did you mean \"spec.rolloutStrategy.canary.steps\"?; unknown field \"spec.xyz\""
        );
        let server_side = "Error from server: failed to create typed patch object (/a; rollout.example.com/v1alpha1, \
                           Kind=ClusterScopeRollout): .metadata.lables: field not declared in schema";
        assert!(refused(server_side).ends_with("unknown field \"metadata.lables\", did you mean \"labels\"?"));
        let both = "Error from server: failed to create typed patch object (/a; rollout.example.com/v1alpha1, \
                    Kind=ClusterScopeRollout): errors:\n  .spec.rollback.mod: field not declared in schema\n  \
                    .spec.maxFailurs: field not declared in schema";
        assert_eq!(
            refused(both),
            "ClusterScopeRollout a: unknown field \"spec.rollback.mod\", did you mean \"mode\"?; unknown field \
             \"spec.maxFailurs\", did you mean \"spec.rolloutStrategy.maxFailures\"?"
        );
    }

    #[test]
    fn any_other_refusal_stays_as_it_is_said() {
        let words = "Error from server (Forbidden): error when creating \"STDIN\": no";
        assert_eq!(refused(words), "Error from server (Forbidden): error when creating \"ClusterScopeRollout a\": no");
        let words = "Error from server (Forbidden): error when retrieving current configuration of:\nName: \"a\"\nfrom server \
                     for: \"STDIN\": clusterscoperollouts \"a\" is forbidden";
        assert_eq!(refused(words), "clusterscoperollouts \"a\" is forbidden");
        let words = "Error from server (Conflict): error when applying patch:\n{\"metadata\":{}}\nto:\nResource: \"x\"\nfor: \
                     \"STDIN\": Operation cannot be fulfilled on clusterscoperollouts \"a\": the object has been modified";
        assert!(refused(words).starts_with("Operation cannot be fulfilled"), "{}", refused(words));
    }
}
