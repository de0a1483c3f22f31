//! Formats messages about images that another field manager has changed. No I/O.

use std::collections::BTreeMap;

use super::patch;
use crate::apply::contention::{MAX_REVERTS, WINDOW};
use crate::cluster::assignment::Assignment;
use crate::cluster::workload::Workload;

/// Formats the message for drift that is reported but not repaired.
pub fn drift_message(assignment: &Assignment, live: &Workload, desired: &BTreeMap<String, String>) -> String {
    let (manager, description) = describe_changes(assignment, live, desired);
    format!("{manager} set {description}")
}

/// Formats the message for a workload that another field manager keeps changing.
pub fn contention_message(assignment: &Assignment, live: &Workload, desired: &BTreeMap<String, String>) -> String {
    let (manager, description) = describe_changes(assignment, live, desired);
    let minutes = WINDOW.as_secs() / 60;
    format!("{manager} changed images {MAX_REVERTS} times within {minutes}m, most recently {description}")
}

/// Returns the field manager that changed the images, and a description of each changed container. Changes by any other
/// manager name that manager in parentheses.
fn describe_changes(assignment: &Assignment, live: &Workload, desired: &BTreeMap<String, String>) -> (String, String) {
    let own_manager = patch::field_manager_name(&assignment.spec.rollout.name);
    let live_images = live.images();
    let changed = desired.iter().filter(|(name, image)| live_images.get(*name) != Some(*image));
    let mut first_manager = None;
    let mut descriptions = Vec::new();
    for (name, image) in changed {
        let manager = live.last_image_manager(name, &own_manager).unwrap_or("unknown");
        let actual = live_images.get(name).map_or("", String::as_str);
        let attribution =
            if *first_manager.get_or_insert(manager) == manager { String::new() } else { format!(" (by {manager})") };
        descriptions.push(format!("{name} to {actual} instead of {image}{attribution}"));
    }
    (first_manager.unwrap_or("unknown").to_owned(), descriptions.join(", "))
}
