//! Validates overrides, which change the payload for some members.

use std::collections::BTreeMap;

use crds::{ClusterScopeRolloutSpec, Override, PatchOp};

use super::{Problems, check_images, check_selector};
use crate::model::{JsonSize, OVERRIDES_LIMIT};

/// The maximum number of overrides.
const MAX_OVERRIDES: usize = 32;
/// The maximum number of operations in a patch.
const MAX_OPERATIONS: usize = 32;

/// Checks the form of the overrides. Returns those to try on the objects, which is none if they are too large.
pub(super) fn check_overrides<'a>(spec: &'a ClusterScopeRolloutSpec, problems: &mut Problems) -> &'a [Override] {
    let field = "spec.overrides";
    let overrides = &spec.overrides;
    problems.check_count(field, overrides.len(), 0..=MAX_OVERRIDES, "must have at most 32 entries");
    if !problems.check_size(OVERRIDES_LIMIT, JsonSize::of_value(overrides)) {
        return &[];
    }
    for (index, entry) in overrides.iter().enumerate() {
        let field = format!("{field}[{index}]");
        let Override { cluster_selector, images, target, json_patch } = entry;
        check_selector(&format!("{field}.clusterSelector"), cluster_selector, problems);
        let has_one_form = images.is_empty() != json_patch.is_empty() && target.is_some() != json_patch.is_empty();
        problems.require(
            has_one_form,
            &format!("{field}.images"),
            "",
            "either images, or target and jsonPatch, must be set",
        );
        if !images.is_empty() {
            check_override_images(&format!("{field}.images"), images, spec, problems);
        }
        check_operations(&format!("{field}.jsonPatch"), entry, problems);
    }
    overrides
}

fn check_override_images(
    field: &str,
    images: &BTreeMap<String, String>,
    spec: &ClusterScopeRolloutSpec,
    problems: &mut Problems,
) {
    check_images(field, images, problems);
    for container in images.keys() {
        let is_listed = spec.workload.as_ref().is_some_and(|workload| workload.images.contains_key(container));
        problems.require(is_listed, field, container, "must be a container listed in spec.workload.images");
    }
}

fn check_operations(field: &str, entry: &Override, problems: &mut Problems) {
    problems.check_count(field, entry.json_patch.len(), 0..=MAX_OPERATIONS, "must have 1 to 32 operations");
    for (index, operation) in entry.json_patch.iter().enumerate() {
        let needs_value = matches!(operation.op, PatchOp::Add | PatchOp::Replace | PatchOp::Test);
        problems.require(
            operation.value.is_some() == needs_value,
            &format!("{field}[{index}].value"),
            operation.op.as_str(),
            "must be set for add, replace and test, and for no other operation",
        );
    }
}
