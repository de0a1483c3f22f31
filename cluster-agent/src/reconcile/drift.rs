//! The messages about images that somebody else has set. No I/O.

use std::collections::BTreeMap;

use super::apply;
use super::contention::{MAX_REVERTS, WINDOW};
use super::workload::Workload;
use crate::assignment::Assignment;

/// The message about a workload that is left alone, as the assignment wants it so.
pub fn reported(assignment: &Assignment, live: &Workload, wanted: &BTreeMap<String, String>) -> String {
    let (who, what) = changes(assignment, live, wanted);
    format!("{who} has set {what}")
}

/// The message about a workload that somebody else changes again and again.
pub fn contended(assignment: &Assignment, live: &Workload, wanted: &BTreeMap<String, String>) -> String {
    let (who, what) = changes(assignment, live, wanted);
    let minutes = WINDOW.as_secs() / 60;
    format!("{who} has set other images {MAX_REVERTS} times within {minutes} minutes, the last time {what}")
}

/// The field manager that changed images, and the containers with the image that each has instead of the wanted one.
/// Where several were at it, each container but the first says whose it is.
fn changes(assignment: &Assignment, live: &Workload, wanted: &BTreeMap<String, String>) -> (String, String) {
    let (ours, there) = (apply::manager(&assignment.spec.rollout.name), live.images());
    let changed = wanted.iter().filter(|(name, image)| there.get(*name) != Some(*image));
    let (mut first, mut texts) = (None, Vec::new());
    for (name, image) in changed {
        let who = live.set_by(name, &ours).unwrap_or("unknown");
        let now = there.get(name).map_or("", String::as_str);
        let by = if *first.get_or_insert(who) == who { String::new() } else { format!(" (by {who})") };
        texts.push(format!("{name} to {now} instead of {image}{by}"));
    }
    (first.unwrap_or("unknown").to_owned(), texts.join(", "))
}
