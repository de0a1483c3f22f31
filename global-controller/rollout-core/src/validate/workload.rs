//! Validates `spec.workload`: the existing object on each member and the changes to make to it.

use crds::{
    CLUSTER_PLACEHOLDER, FieldValue, PathSegment, TARGET_NAMESPACE_FIELDS, Workload, WorkloadKind, is_dns_part,
};

use super::{Problems, check_images, manifests};
use crate::model::manifests::{MAX_DEPTH, depth};
use crate::model::{FIELDS_LIMIT, JsonSize};

/// The maximum length of an object name, in bytes.
const MAX_NAME_BYTES: usize = 253;
/// The maximum number of fields in one payload, not counting images.
const MAX_FIELDS: usize = 16;

const FIELD: &str = "spec.workload";

pub(super) fn check_workload(workload: &Workload, problems: &mut Problems) {
    let Workload { api_version, kind, namespace, name, location, images, set, if_missing: _ } = workload;
    let is_apps_v1 = api_version == "apps/v1";
    if is_apps_v1 || !namespace.is_empty() {
        problems.check_dns_label(&format!("{FIELD}.namespace"), namespace);
    }
    // Expand the placeholder with the longest possible member name.
    let longest_name = name.replace(CLUSTER_PLACEHOLDER, &"m".repeat(crds::MAX_NAME_BYTES));
    let is_valid = longest_name.len() <= MAX_NAME_BYTES && longest_name.split('.').all(is_dns_part);
    problems.require(is_valid, &format!("{FIELD}.name"), name, "must be a DNS subdomain of at most 253 characters");
    let placeholder_message =
        "must contain {{cluster}} if and only if location is Hub, where each cluster has its own object";
    problems.require(
        name.contains(CLUSTER_PLACEHOLDER) != location.is_member(),
        &format!("{FIELD}.name"),
        name,
        placeholder_message,
    );
    let is_known = !is_apps_v1 || WorkloadKind::from_name(kind).is_some();
    let kind_message =
        "must be Deployment, StatefulSet or DaemonSet; for a kind in another API group, also set apiVersion";
    problems.require(is_known, &format!("{FIELD}.kind"), kind, kind_message);
    if !is_apps_v1 {
        let object = workload.object();
        manifests::check_kind(FIELD, &object, problems);
        let message = "must not be a Secret: anyone who can read rollouts could read it";
        problems.require(!object.is_secret(), FIELD, &object.to_string(), message);
    }
    if !images.is_empty() || set.is_empty() {
        check_images(&format!("{FIELD}.images"), images, problems);
    }
    let keeps_pods =
        matches!((api_version.as_str(), kind.as_str()), ("batch/v1", "Job") | ("v1", "ReplicationController"));
    problems.require(
        images.is_empty() || !keeps_pods,
        &format!("{FIELD}.kind"),
        kind,
        "cannot replace its pods when images change; target a CronJob or Deployment, or roll out a Job with a new name in manifests",
    );
    check_fields(workload, problems);
}

fn check_fields(workload: &Workload, problems: &mut Problems) {
    let field = format!("{FIELD}.set");
    let set = &workload.set;
    problems.require(set.len() <= MAX_FIELDS, &field, &set.len().to_string(), "must have at most 16 entries");
    if !problems.check_size(FIELDS_LIMIT, JsonSize::of_value(set)) {
        return;
    }
    let payload = crds::Payload::from(workload.content());
    let all_paths: Vec<(&FieldValue, Vec<PathSegment>)> = payload
        .fields()
        .into_iter()
        .flat_map(|fields| &fields.set)
        .filter_map(|entry| Some((entry, entry.segments()?)))
        .collect();
    for (index, entry) in set.iter().enumerate() {
        let path = format!("{field}[{index}].path");
        let Some(segments) = entry.segments() else {
            problems.add(&path,
                &entry.path,
                "must be a path such as spec.template.spec.containers[name=app].image or metadata.annotations[\"example.com/team\"]",
            );
            continue;
        };
        let forbidden_message = "must not refer to apiVersion, kind or status; under metadata, only a single label or annotation is allowed";
        problems.require(is_allowed_path(&segments), &path, &entry.path, forbidden_message);
        problems.require(
            !workload.object().is_applied_by_flux() || !sets_target_namespace(&segments, entry),
            &path,
            &entry.path,
            "must not set targetNamespace or storageNamespace; roll out the whole object in manifests instead",
        );
        problems.require(!entry.value.is_null(), &format!("{field}[{index}].value"), "null", "must not be null");
        let value_fits_path = entry.value.is_object() || !matches!(segments.last(), Some(PathSegment::Element(..)));
        problems.require(
            value_fits_path,
            &path,
            &entry.path,
            "must refer to a field of the list element unless the value is a map",
        );
        let levels = depth(&entry.value);
        problems.require(
            levels <= MAX_DEPTH,
            &path,
            &format!("{levels} levels"),
            "must be nested at most 64 levels deep",
        );
        let overlapping =
            all_paths.iter().filter(|(_, other)| segments.starts_with(other) || other.starts_with(&segments)).count();
        problems.require(overlapping <= 1, &path, &entry.path, "must not duplicate or overlap another path or images");
    }
}

/// Admission does not read the fields, so it cannot authorize a namespace in them (rule 44).
fn sets_target_namespace(segments: &[PathSegment], entry: &FieldValue) -> bool {
    match segments {
        [PathSegment::Field(spec)] if spec == "spec" => {
            TARGET_NAMESPACE_FIELDS.iter().any(|field| entry.value.get(field).is_some())
        }
        [PathSegment::Field(spec), PathSegment::Field(field)] if spec == "spec" => {
            TARGET_NAMESPACE_FIELDS.contains(&field.as_str())
        }
        _ => false,
    }
}

fn is_allowed_path(segments: &[PathSegment]) -> bool {
    let name = |index: usize| match segments.get(index) {
        Some(PathSegment::Field(name)) => name.as_str(),
        _ => "",
    };
    match name(0) {
        "apiVersion" | "kind" | "status" => false,
        "metadata" => ["labels", "annotations"].contains(&name(1)) && segments.len() == 3 && !name(2).is_empty(),
        _ => true,
    }
}
