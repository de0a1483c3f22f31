//! Shortens the hub's rejection messages and suggests corrections for unknown fields.

use crds::{Manifest, ObjectRef};
use serde_json::Value;

/// Minimum similarity for suggesting a sibling field. 1 means identical.
const MIN_SIBLING_SIMILARITY: f64 = 0.85;
/// Minimum similarity for suggesting a field elsewhere in the schema, where there are many more candidates.
const MIN_GLOBAL_SIMILARITY: f64 = 0.95;
/// Common metadata fields, which the CRD schema does not list.
const METADATA_FIELDS: [&str; 5] = ["annotations", "finalizers", "labels", "name", "namespace"];
/// Maximum schema depth to search.
const MAX_DEPTH: usize = 16;

/// Rewrites kubectl's error output for a rejected object into a short message that names the object.
pub(crate) fn format_rejection(manifest: &Manifest, stderr: &str) -> String {
    let object = manifest.object();
    let unknown = unknown_fields(stderr);
    if unknown.is_empty() {
        // Drop the preceding lines, which repeat the object or the whole patch.
        let stderr = stderr.rsplit_once("\nfor: \"STDIN\": ").map_or(stderr, |(_, end)| end);
        let stderr = stderr.rsplit_once("from server for: \"STDIN\": ").map_or(stderr, |(_, end)| end);
        // kubectl calls the object "STDIN", because that is how it was passed. Use the object's name instead.
        return stderr.replace("\"STDIN\"", &format!("\"{object}\""));
    }
    let schema = schema(&object);
    let fields = unknown.iter().map(|field| match schema.as_ref().and_then(|schema| suggest_field(schema, field)) {
        Some(suggestion) => format!("unknown field \"{field}\", did you mean \"{suggestion}\"?"),
        None => format!("unknown field \"{field}\""),
    });
    format!("{object}: {}", fields.collect::<Vec<_>>().join("; "))
}

/// Extracts the unknown fields from a client-side or server-side apply error. The text before them may contain the
/// whole object.
fn unknown_fields(stderr: &str) -> Vec<&str> {
    if let Some((_, list)) = stderr.rsplit_once("strict decoding error: ") {
        return list.split("unknown field \"").skip(1).filter_map(|rest| rest.split('"').next()).collect();
    }
    let mut parts: Vec<&str> = stderr.split(": field not declared in schema").collect();
    parts.pop();
    parts.into_iter().filter_map(|part| Some(part.rsplit([' ', '[', '\n']).next()?.trim_start_matches('.'))).collect()
}

/// Returns the CRD schema compiled into this binary, which is close enough for a suggestion.
fn schema(object: &ObjectRef) -> Option<Value> {
    let all_crds = crds::custom_resource_definitions().into_iter().map(|(_, crd)| crd);
    let crd = all_crds.into_iter().find(|crd| crd.spec.names.kind == object.kind)?;
    let schema = crd.spec.versions.into_iter().next()?.schema?.open_api_v3_schema?;
    serde_json::to_value(schema).ok()
}

/// Suggests the intended field: a similarly spelled sibling, or else the path of a similarly named field elsewhere.
fn suggest_field(schema: &Value, path: &str) -> Option<String> {
    let (parent, name) = path.rsplit_once('.').unwrap_or(("", path));
    let siblings: Vec<&str> =
        if parent.ends_with("metadata") { METADATA_FIELDS.to_vec() } else { fields(schema_at(schema, parent)?) };
    let scored = siblings.iter().map(|field| (similarity(field, name), field));
    match scored.max_by(|left, right| left.0.total_cmp(&right.0)) {
        Some((score, field)) if score >= MIN_SIBLING_SIMILARITY => Some((*field).to_owned()),
        _ => find_in_schema(schema, name, MAX_DEPTH),
    }
}

fn similarity(left: &str, right: &str) -> f64 {
    strsim::jaro_winkler(&left.to_lowercase(), &right.to_lowercase())
}

fn fields(schema: &Value) -> Vec<&str> {
    schema["properties"].as_object().into_iter().flatten().map(|(name, _)| name.as_str()).collect()
}

/// Returns the schema at a path such as `spec.rolloutStrategy.canary.steps[0]`.
fn schema_at<'a>(schema: &'a Value, path: &str) -> Option<&'a Value> {
    path.split('.').filter(|part| !part.is_empty()).try_fold(schema, |schema, part| {
        let name = part.split('[').next().unwrap_or(part);
        let field = schema["properties"].get(name)?;
        Some(if part.contains('[') { &field["items"] } else { field })
    })
}

/// Returns the shallowest path of a field with this name or a very similar one.
fn find_in_schema(schema: &Value, name: &str, depth: usize) -> Option<String> {
    if let Some(field_name) = fields(schema).into_iter().find(|field| similarity(field, name) >= MIN_GLOBAL_SIMILARITY)
    {
        return Some(field_name.to_owned());
    }
    if depth == 0 {
        return None;
    }
    let properties = schema["properties"].as_object()?;
    let nested_paths = properties.iter().filter(|(field, _)| *field != "status").filter_map(|(field, field_schema)| {
        let items = field_schema.get("items");
        let path = find_in_schema(items.unwrap_or(field_schema), name, depth - 1)?;
        Some(format!("{field}{}.{path}", if items.is_some() { "[]" } else { "" }))
    });
    nested_paths.min_by_key(|path| path.matches('.').count())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn format(stderr: &str) -> String {
        let object = json!({"apiVersion": "rollout.example.com/v1alpha1", "kind": "ClusterScopeRollout", "metadata": {"name": "a"}});
        format_rejection(&Manifest(object), stderr)
    }

    /// The inputs come from a real API server: a create, an update and a server-side apply.
    #[test]
    fn unknown_field_gets_a_suggestion() {
        let new = "Error from server (BadRequest): error when creating \"STDIN\": ClusterScopeRollout in version \
                   \"v1alpha1\" cannot be handled as a ClusterScopeRollout: strict decoding error: unknown field \
                   \"spec.rolloutStrategy.canary.steps[0].approvals\"";
        let unknown = "unknown field \"spec.rolloutStrategy.canary.steps[0].approvals\", did you mean \"approval\"?";
        assert_eq!(format(new), format!("ClusterScopeRollout a: {unknown}"));
        let update = "The request is invalid: patch: Invalid value: \"{\\\"spec\\\":{\\\"pausd\\\":true}}\": strict decoding \
                     error: unknown field \"spec.pausd\", unknown field \"spec.steps\", unknown field \"spec.xyz\"";
        assert_eq!(
            format(update),
            "ClusterScopeRollout a: unknown field \"spec.pausd\", did you mean \"paused\"?; unknown field \"spec.steps\", \
             did you mean \"spec.rolloutStrategy.canary.steps\"?; unknown field \"spec.xyz\""
        );
        let server_side = "Error from server: failed to create typed patch object (/a; rollout.example.com/v1alpha1, \
                           Kind=ClusterScopeRollout): .metadata.lables: field not declared in schema";
        assert!(format(server_side).ends_with("unknown field \"metadata.lables\", did you mean \"labels\"?"));
        let both = "Error from server: failed to create typed patch object (/a; rollout.example.com/v1alpha1, \
                    Kind=ClusterScopeRollout): errors:\n  .spec.rollback.mod: field not declared in schema\n  \
                    .spec.maxFailurs: field not declared in schema";
        assert_eq!(
            format(both),
            "ClusterScopeRollout a: unknown field \"spec.rollback.mod\", did you mean \"mode\"?; unknown field \
             \"spec.maxFailurs\", did you mean \"spec.rolloutStrategy.maxFailures\"?"
        );
    }

    #[test]
    fn other_rejections_keep_their_message() {
        let stderr = "Error from server (Forbidden): error when creating \"STDIN\": no";
        assert_eq!(format(stderr), "Error from server (Forbidden): error when creating \"ClusterScopeRollout a\": no");
        let stderr = "Error from server (Forbidden): error when retrieving current configuration of:\nName: \"a\"\nfrom server \
                     for: \"STDIN\": clusterscoperollouts \"a\" is forbidden";
        assert_eq!(format(stderr), "clusterscoperollouts \"a\" is forbidden");
        let stderr = "Error from server (Conflict): error when applying patch:\n{\"metadata\":{}}\nto:\nResource: \"x\"\nfor: \
                     \"STDIN\": Operation cannot be fulfilled on clusterscoperollouts \"a\": the object has been modified";
        assert!(format(stderr).starts_with("Operation cannot be fulfilled"), "{}", format(stderr));
    }
}
