//! Adds the digests with which a rollback restores the builds whose tags have moved (rule 30). No I/O.

use crds::{ContainerBuild, ObjectRef, WorkloadKind, short_sha256};
use serde_json::Value;

use super::DesiredObject;
use crate::cluster::assignment::Assignment;
use crate::health::builds::workload_key;
use crate::health::live_objects::LiveObjects;
use crate::health::readiness::{items_at, string_at};

const CONTAINER_LISTS: [&str; 2] = ["/spec/template/spec/containers", "/spec/template/spec/initContainers"];

/// Returns the pinned builds that the desired state of an object must keep.
pub(crate) fn find_pins<'a>(assignment: &'a Assignment, object: &ObjectRef) -> Vec<&'a ContainerBuild> {
    let kind = WorkloadKind::from_name(&object.kind).filter(|_| object.group() == "apps");
    assignment.pins().filter(|build| build.workload == workload_key(kind, &object.namespace, &object.name)).collect()
}

/// Pins the images in the desired state of an object. A field patch that sets no image stays as it is.
pub(super) fn add_pins(assignment: &Assignment, target: &mut DesiredObject) {
    let pins = find_pins(assignment, &target.object);
    if pins.is_empty() {
        return;
    }
    target.manifest.edit(|manifest| pin_images(manifest, &pins));
    target.manifest_hash = short_sha256(&target.manifest.json());
    if let Some((_, values)) = &mut target.fields {
        values.edit(|values| pin_images(values, &pins));
    }
}

/// Keeps the digests of the live object that the accepted revision must not remove.
pub(in crate::apply) fn keep_live_pins(
    assignment: &Assignment,
    target: &mut DesiredObject,
    live_objects: &LiveObjects,
) {
    if !assignment.spec.accepted || !target.has_pod_template || target.is_field_patch {
        return;
    }
    let Some(live) = live_objects.value(&target.object) else { return };
    target.manifest.edit(|manifest| {
        for list in CONTAINER_LISTS {
            for container in manifest.pointer_mut(list).and_then(Value::as_array_mut).into_iter().flatten() {
                if let Some(running) = items_at(&live, list).find(|running| running["name"] == container["name"])
                    && assignment.keeps_pin(string_at(container, "/image"), string_at(running, "/image"))
                {
                    container["image"] = running["image"].clone();
                }
            }
        }
    });
    target.manifest_hash = short_sha256(&target.manifest.json());
}

fn pin_images(object: &mut Value, pins: &[&ContainerBuild]) {
    for list in CONTAINER_LISTS {
        for container in object.pointer_mut(list).and_then(Value::as_array_mut).into_iter().flatten() {
            let pin = pins.iter().find(|pin| container["name"] == pin.container && container["image"] == pin.image);
            if let Some(image) = pin.and_then(|pin| pin.pinned_image()) {
                container["image"] = image.into();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crds::{Intent, Manifest, Revision, RolloutAssignmentStatus, WorkloadRecords};
    use serde_json::json;

    use super::*;
    use crate::cluster::assignment::fixtures::{assignment, read_accepted};
    use crate::cluster::workload::fixtures::{DEPLOYMENT, fixture};

    #[test]
    fn rule_30_pin_stays_until_another_revision_is_applied() {
        let revision = |name: &str| Revision(name.to_owned().into());
        let build = ContainerBuild {
            workload: "Deployment shop/checkout".to_owned(),
            container: "init".to_owned(),
            image: "init:v1".to_owned(),
            digests: vec!["sha256:a".to_owned()],
            pinned: true,
            revision: Some(revision("v1")),
            ..ContainerBuild::default()
        };
        let records = WorkloadRecords { builds: vec![build], ..WorkloadRecords::default() };
        let mut assignment = read_accepted(&assignment(5));
        assignment.status =
            Some(RolloutAssignmentStatus { workload_records: Some(Box::new(records)), ..Default::default() });
        for (intent, assigned, expected) in [
            (Intent::Rollback, "v2", "init:v1@sha256:a"),
            (Intent::Apply, "v1", "init:v1@sha256:a"),
            (Intent::Apply, "v3", "init:v1"),
        ] {
            assignment.spec.intent = intent;
            assignment.spec.revision = revision(assigned);
            let mut target = DesiredObject::from_manifest(&Manifest(fixture(DEPLOYMENT, &[])));
            add_pins(&assignment, &mut target);
            let manifest = target.manifest.unpack();
            assert_eq!(manifest.pointer("/spec/template/spec/initContainers/0/image"), Some(&json!(expected)));
        }
    }
}
