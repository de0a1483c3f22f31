//! Renders manifests for a member by applying the patches that select it.

use crds::{Manifest, ManifestBundle, ObjectRef, Override, PatchOperation};
use serde_json::Value;

use crate::model::JsonSize;

/// The maximum nesting depth. JSON parsers stop at 128 levels, and an assignment adds a few levels of its own.
pub(crate) const MAX_DEPTH: usize = 64;

/// The limit on one object of any payload.
pub(crate) const OBJECT_LIMIT: JsonSize =
    JsonSize { bytes: ManifestBundle::MAX_OBJECT_BYTES, parsed: ManifestBundle::MAX_PARSED_OBJECT_BYTES };

/// The error returned when a patch cannot be applied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A patch operation failed, for example because its path does not exist or a `test` did not match.
    #[error("patch does not apply to {object}: {reason}")]
    PatchFailed {
        /// The object, such as "Deployment shop/checkout".
        object: String,
        /// The operation and the reason it failed.
        reason: String,
    },
    /// The patch changes the identity of the object.
    #[error("patch turns {before} into {after}: apiVersion, kind, name and namespace must not change")]
    IdentityChanged {
        /// The object before the patch, such as "Deployment shop/checkout".
        before: String,
        /// The object after the patch.
        after: String,
    },
    /// The patch changes whether or when the object is a hook. All members must receive the same set of objects.
    #[error(
        "patch changes the hook annotation of {object}: it must not add or remove a hook or its events; set the annotation in spec.manifests"
    )]
    HookChanged {
        /// The object, such as "Job shop/cleanup".
        object: String,
    },
}

/// Renders an object for a member. `for_member` lists the indexes of the overrides that select it. If several
/// overrides patch the object, the last one wins. Returns `None` for an excluded hook, and for an object that the member's
/// `variant` lacks.
pub fn render_object(
    manifest: Manifest,
    variant: &str,
    overrides: &[Override],
    for_member: &[i32],
) -> Result<Option<Manifest>, Error> {
    let Some(manifest) = manifest.into_variant(variant) else { return Ok(None) };
    match patch_for(overrides, for_member, &manifest.object()) {
        _ if manifest.is_excluded_hook() => Ok(None),
        Some(patch) => apply_patch(&manifest, patch, OBJECT_LIMIT).map(Some),
        None => Ok(Some(manifest)),
    }
}

/// Returns the patch for an object on a member. `for_member` lists the indexes of the overrides that select the member.
pub(crate) fn patch_for<'a>(
    overrides: &'a [Override],
    for_member: &[i32],
    object: &ObjectRef,
) -> Option<&'a [PatchOperation]> {
    let mut matching = for_member.iter().rev().filter_map(|index| overrides.get(usize::try_from(*index).ok()?));
    let last = matching.find(|one| one.target.as_ref().is_some_and(|target| target.matches(object)))?;
    Some(&last.json_patch)
}

/// Applies a patch to a manifest, which must stay within `limit`.
pub(crate) fn apply_patch(
    manifest: &Manifest,
    operations: &[PatchOperation],
    limit: JsonSize,
) -> Result<Manifest, Error> {
    let before = manifest.object();
    let patch_error = |reason: String| Error::PatchFailed { object: before.to_string(), reason };
    // Both types serialize as RFC 6902 JSON.
    let written = serde_json::to_value(operations).map_err(|error| patch_error(error.to_string()))?;
    let patch: json_patch::Patch = serde_json::from_value(written).map_err(|error| patch_error(error.to_string()))?;
    let mut value = manifest.0.clone();
    for operation in patch.0 {
        json_patch::patch(&mut value, &[operation]).map_err(|error| patch_error(error.to_string()))?;
        // Repeatedly copying a value into itself would overflow the stack, here and wherever the value is serialized or
        // dropped.
        if depth(&value) > MAX_DEPTH {
            return Err(patch_error(format!("the result is nested more than {MAX_DEPTH} levels deep")));
        }
        // Repeated copies could exhaust memory before the final size check.
        let size = JsonSize::of_value(&value);
        if size.bytes > limit.bytes {
            return Err(patch_error(format!("the result exceeds {} bytes as JSON", limit.bytes)));
        }
        if size.parsed > limit.parsed {
            return Err(patch_error(format!(
                "the result takes more than {} KiB of memory when parsed",
                limit.parsed / 1024
            )));
        }
    }
    let patched = Manifest(value);
    let events = |manifest: &Manifest| (manifest.is_excluded_hook(), manifest.hook().map(|hook| hook.events));
    if events(&patched) != events(manifest) {
        return Err(Error::HookChanged { object: before.to_string() });
    }
    let after = patched.object();
    if after != before {
        return Err(Error::IdentityChanged { before: before.to_string(), after: after.to_string() });
    }
    Ok(patched)
}

/// Returns the nesting depth of a value.
pub(crate) fn depth(value: &Value) -> usize {
    let inner = match value {
        Value::Array(items) => items.iter().map(depth).max(),
        Value::Object(fields) => fields.values().map(depth).max(),
        _ => return 1,
    };
    1 + inner.unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn render(manifests: &[Manifest], overrides: &[Override], for_member: &[i32]) -> Result<Vec<Manifest>, Error> {
        manifests
            .iter()
            .filter_map(|manifest| render_object(manifest.clone(), "", overrides, for_member).transpose())
            .collect()
    }

    fn manifests() -> Vec<Manifest> {
        let deployment = |name: &str| {
            Manifest(json!({
                "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"namespace": "shop", "name": name},
                "spec": {"replicas": 1, "template": {"spec": {"containers": [{"name": "app", "image": "shop:v1"}]}}},
            }))
        };
        vec![deployment("checkout"), deployment("cart")]
    }

    fn patch_override(name: &str, patch: &Value) -> Override {
        serde_json::from_value(json!({
            "clusterSelector": {"matchLabels": {"region": "east"}},
            "target": {"kind": "Deployment", "name": name},
            "jsonPatch": patch,
        }))
        .unwrap()
    }

    fn replicas(overrides: &[Override], for_member: &[i32]) -> Vec<Value> {
        let rendered = render(&manifests(), overrides, for_member).unwrap();
        rendered.iter().map(|one| one.0["spec"]["replicas"].clone()).collect()
    }

    #[test]
    fn rule_02_last_patch_for_an_object_wins() {
        let set = |name: &str, count: i64| {
            patch_override(name, &json!([{"op": "replace", "path": "/spec/replicas", "value": count}]))
        };
        let overrides = [set("checkout", 2), set("checkout", 3), set("cart", 4)];
        assert_eq!(replicas(&overrides, &[]), [1, 1]);
        assert_eq!(replicas(&overrides, &[0]), [2, 1]);
        assert_eq!(replicas(&overrides, &[0, 1, 2]), [3, 4]);
        assert_eq!(replicas(&overrides, &[1, 7]), [3, 1]);
    }

    #[test]
    fn patch_error_names_object_and_cause() {
        let fails =
            |patch: &Value| render(&manifests(), &[patch_override("cart", patch)], &[0]).unwrap_err().to_string();
        let error = fails(&json!([{"op": "replace", "path": "/spec/nothing/here", "value": 1}]));
        assert!(
            error.starts_with("patch does not apply to Deployment shop/cart: ") && error.contains("/spec/nothing/here"),
            "{error}"
        );
        let error = fails(&json!([{"op": "test", "path": "/spec/replicas", "value": 7}]));
        assert!(error.starts_with("patch does not apply to Deployment shop/cart: "), "{error}");
        assert_eq!(
            fails(&json!([{"op": "replace", "path": "/metadata/name", "value": "other"}])),
            "patch turns Deployment shop/cart into Deployment shop/other: apiVersion, kind, name and namespace must not change"
        );
    }

    #[test]
    fn recursive_copy_is_rejected_before_stack_overflow() {
        let deepest = "/spec".repeat(100);
        let copies: Vec<Value> =
            (1..=100).map(|depth| json!({"op": "copy", "from": "", "path": &deepest[..5 * depth]})).collect();
        let error = render(&manifests(), &[patch_override("cart", &json!(copies))], &[0]).unwrap_err().to_string();
        assert!(error.ends_with("the result is nested more than 64 levels deep"), "{error}");
    }

    #[test]
    fn null_is_a_valid_patch_value() {
        let patch = &json!([{"op": "add", "path": "/spec/paused", "value": null}]);
        let rendered = render(&manifests(), &[patch_override("cart", patch)], &[0]).unwrap();
        assert_eq!(rendered[1].0["spec"].get("paused"), Some(&Value::Null));
    }
}
