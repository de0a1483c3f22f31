//! Formats the objects that leave the payload.

use std::fmt::Write as _;

use crds::{PlannedDeletions, RetainedObject};

use crate::output::{format_names, wrap};

/// What only the hub's claims and the live objects decide.
const EXCEPTIONS: &str = "an object that another rollout contains is handed over instead. The agent may also retain one, \
    for example if it existed before the rollout, or owns a volume claim. Services with an address and objects with data \
    are deleted only after the run succeeds.";

/// Lists the deleted and the retained objects of each group of clusters.
pub(super) fn format_deletions(groups: &[PlannedDeletions]) -> String {
    let mut text = String::new();
    // Writing to a string cannot fail.
    for PlannedDeletions { members, deleted, retained } in groups {
        if !deleted.is_empty() {
            let _ = writeln!(text, "\nDeletes on {}:", format_names(members));
        }
        for object in deleted {
            let _ = writeln!(text, "  {object}");
        }
        if !retained.is_empty() {
            let _ = writeln!(text, "\nNo longer in the payload, but retained on {}:", format_names(members));
        }
        for RetainedObject { object, reason } in retained {
            let _ = writeln!(text, "  {object}: {reason}");
        }
    }
    if groups.iter().any(|group| !group.deleted.is_empty()) {
        text.push('\n');
        text += &wrap("Note: ", EXCEPTIONS);
    }
    text
}
