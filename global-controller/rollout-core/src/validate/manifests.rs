//! Validates manifests, as far as possible without a member's API server.

use crds::{Manifest, ObjectRef, is_dns_part};
use serde_json::Value;

use super::Problems;
use crate::model::manifests::{MAX_DEPTH, depth};

/// The maximum length of an object name, in bytes.
pub(super) const MAX_NAME_BYTES: usize = 253;
/// The maximum lengths of a kind and of an API version, in bytes. Together with the member, namespace and name, they
/// form a store key.
const MAX_KIND_BYTES: usize = 63;
const MAX_VERSION_BYTES: usize = 317;

/// Checks one object, either as written or after a patch.
pub(super) fn check_manifest(field: &str, manifest: &Manifest, object: &ObjectRef, problems: &mut Problems) {
    let depth = depth(&manifest.0);
    problems.require(depth <= MAX_DEPTH, field, &format!("{depth} levels"), "must be nested at most 64 levels deep");
    if let Err(error) = manifest.check_secret() {
        problems.add(field, &object.to_string(), &error.to_string());
    }
    // An excluded hook is only stored. Hooks often have `generateName` instead of a name.
    if manifest.is_excluded_hook() {
        return;
    }
    let ObjectRef { api_version: _, kind, namespace, name } = object;
    check_kind(field, object, problems);
    let is_list = kind.ends_with("List") && manifest.0.get("items").is_some_and(Value::is_array);
    problems.require(
        !is_list,
        &format!("{field}.kind"),
        kind,
        "must be a single object; list the items as separate manifests",
    );
    let is_valid_name = (1..=MAX_NAME_BYTES).contains(&name.len()) && !name.contains(['/', '%']);
    let message = if manifest.0["metadata"]["generateName"].is_string() {
        "must be set instead of generateName; a hook with a fixed name is created again in each run"
    } else {
        "must be a name of 1 to 253 characters"
    };
    problems.require(is_valid_name, &format!("{field}.metadata.name"), name, message);
    if !namespace.is_empty() {
        problems.check_dns_label(&format!("{field}.metadata.namespace"), namespace);
    }
    manifest.report_unportable_fields(field, &mut |field, value, message| problems.add(field, value, message));
}

/// Checks that the API version and kind are well formed.
pub(super) fn check_kind(field: &str, object: &ObjectRef, problems: &mut Problems) {
    let ObjectRef { api_version, kind, .. } = object;
    let parts: Vec<&str> = api_version.split('/').collect();
    let is_part = |part: &&str| !part.is_empty() && part.split('.').all(is_dns_part);
    let is_valid_version = api_version.len() <= MAX_VERSION_BYTES && parts.len() <= 2 && parts.iter().all(is_part);
    problems.require(is_valid_version, &format!("{field}.apiVersion"), api_version, "must be VERSION or GROUP/VERSION");
    let is_valid_kind =
        (1..=MAX_KIND_BYTES).contains(&kind.len()) && kind.chars().all(|character| character.is_ascii_alphanumeric());
    problems.require(is_valid_kind, &format!("{field}.kind"), kind, "must be a kind of at most 63 letters and digits");
}
