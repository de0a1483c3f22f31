//! The object that exists in each member, and what of it is the change.

use crds::{CLUSTER, FieldValue, PathStep, Workload, WorkloadKind, is_dns_part};

use super::{Problems, check_images, manifests};
use crate::manifests::{MAX_DEPTH, depth};

/// Longest name of an object, in bytes.
const MAX_NAME_BYTES: usize = 253;
/// Most fields of one payload, beside images.
const MAX_FIELDS: usize = 16;
/// Most bytes of all fields together, as JSON: they are in the assignment of each member.
const MAX_BYTES: usize = 4 * 1024;

const FIELD: &str = "spec.workload";

pub(super) fn check(workload: &Workload, problems: &mut Problems) {
    let Workload { api_version, kind, namespace, name, location, images, set, if_missing: _ } = workload;
    let is_own = api_version == "apps/v1";
    if is_own || !namespace.is_empty() {
        problems.dns_label(&format!("{FIELD}.namespace"), namespace);
    }
    // As long as the longest name of a member makes it.
    let named = name.replace(CLUSTER, &"m".repeat(crds::MAX_NAME_BYTES));
    let sound = named.len() <= MAX_NAME_BYTES && named.split('.').all(is_dns_part);
    problems.require(sound, &format!("{FIELD}.name"), name, "must be a DNS subdomain of at most 253 characters");
    let placed = "must have {{cluster}} with location: Hub, where each member has an object of its own, and only there";
    problems.require(name.contains(CLUSTER) != location.is_member(), &format!("{FIELD}.name"), name, placed);
    let is_known = !is_own || WorkloadKind::named(kind).is_some();
    let kinds = "must be Deployment, StatefulSet or DaemonSet; one of another API group needs its apiVersion, too";
    problems.require(is_known, &format!("{FIELD}.kind"), kind, kinds);
    if !is_own {
        manifests::check_kind(FIELD, &workload.object(), problems);
    }
    if !images.is_empty() || set.is_empty() {
        check_images(&format!("{FIELD}.images"), images, problems);
    }
    check_fields(workload, problems);
}

fn check_fields(workload: &Workload, problems: &mut Problems) {
    let field = format!("{FIELD}.set");
    let set = &workload.set;
    problems.require(set.len() <= MAX_FIELDS, &field, &set.len().to_string(), "must have at most 16 entries");
    // Plain data: there is nothing in it that can't be written as JSON.
    let bytes = serde_json::to_string(set).map_or(0, |json| json.len());
    problems.require(bytes <= MAX_BYTES, &field, &format!("{bytes} bytes"), "must have at most 4096 bytes as JSON");
    let payload = crds::Payload::from(workload.content());
    let all: Vec<(&FieldValue, Vec<PathStep>)> = payload
        .fields()
        .into_iter()
        .flat_map(|fields| &fields.set)
        .filter_map(|one| Some((one, one.steps()?)))
        .collect();
    for (index, one) in set.iter().enumerate() {
        let path = format!("{field}[{index}].path");
        let Some(steps) = one.steps() else {
            problems.require(
                false,
                &path,
                &one.path,
                "must be as in spec.template.spec.containers[name=app].image, or metadata.annotations[\"example.com/team\"]",
            );
            continue;
        };
        let forbidden = "must not be of apiVersion, kind or status, and of metadata only a single label or annotation";
        problems.require(is_allowed(&steps), &path, &one.path, forbidden);
        problems.require(!one.value.is_null(), &format!("{field}[{index}].value"), "null", "must be a value");
        let fits = one.value.is_object() || !matches!(steps.last(), Some(PathStep::Element(..)));
        problems.require(fits, &path, &one.path, "must go on to a field of the list's element, as the value is no map");
        let levels = depth(&one.value);
        problems.require(levels <= MAX_DEPTH, &path, &format!("{levels} levels"), "must have at most 64 levels");
        let within = all.iter().filter(|(_, other)| steps.starts_with(other) || other.starts_with(&steps)).count();
        problems.require(within <= 1, &path, &one.path, "must not be there twice, nor within another one or images");
    }
}

fn is_allowed(steps: &[PathStep]) -> bool {
    let name = |index: usize| match steps.get(index) {
        Some(PathStep::Field(name)) => name.as_str(),
        _ => "",
    };
    match name(0) {
        "apiVersion" | "kind" | "status" => false,
        "metadata" => ["labels", "annotations"].contains(&name(1)) && steps.len() == 3 && !name(2).is_empty(),
        _ => true,
    }
}
