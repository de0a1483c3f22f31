//! Adds and removes the digests with which a rollback restores a build whose tag has moved (rule 30). No I/O.

use std::collections::BTreeMap;

use crds::ContainerBuild;

use crate::cluster::assignment::{Assignment, Target};
use crate::cluster::workload::Workload;

/// Returns the pinned ones among the builds of the assignment's workload, each with its image.
fn list_pins<'a>(
    assignment: &'a Assignment,
    builds: impl Iterator<Item = &'a ContainerBuild>,
) -> impl Iterator<Item = (&'a ContainerBuild, String)> {
    let pinned = builds.filter_map(|build| Some((build, build.pinned_image()?)));
    pinned.filter(|(build, _)| build.workload == Target::from(&assignment.spec).to_string())
}

/// Adds the pins to the desired images. They can include a sidecar that the rollout does not name, because the update has
/// restarted that too.
pub(super) fn add_pins(assignment: &Assignment, images: &mut BTreeMap<String, String>) {
    let Some(previous) = &assignment.spec.previous else { return };
    for (build, pinned) in list_pins(assignment, assignment.pins()) {
        let image = images.get(&build.container).or_else(|| previous.images.get(&build.container));
        if image.is_some_and(|image| build.is_for_image(image)) {
            images.insert(build.container.clone(), pinned);
        }
    }
}

/// Adds the tags of the pinned containers that an update does not name. Nothing else would ever remove their pins.
pub(super) fn remove_pins(assignment: &Assignment, live: &Workload, images: &mut BTreeMap<String, String>) {
    let live_images = live.images();
    for (build, image) in list_pins(assignment, assignment.builds().iter()) {
        if live_images.get(&build.container) == Some(&image) {
            images.entry(build.container.clone()).or_insert_with(|| build.image.clone());
        }
    }
}

/// Keeps the digests of the live workload that the accepted revision must not remove.
pub(super) fn keep_live_pins(assignment: &Assignment, live: &Workload, images: &mut BTreeMap<String, String>) {
    for (container, live_image) in live.images() {
        if let Some(image) = images.get_mut(&container).filter(|image| assignment.keeps_pin(image, &live_image)) {
            *image = live_image;
        }
    }
}
