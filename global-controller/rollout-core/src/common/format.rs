//! Formatting helpers shared by the status, Events and alerts: bounded lists of names, revisions, durations and times.

use std::collections::BTreeMap;

pub(crate) use crds::truncate_middle;
use crds::{Content, Counts, FieldsPayload, Payload, Seconds};

use crate::common::{MemberName, StageName, Timestamp};

/// The maximum number of names in a message. Ten names of 63 characters fit within the limit of 1024 characters.
pub(crate) const MAX_NAMES: usize = 10;
/// The maximum number of members in a message that also quotes their agents' reports.
pub(crate) const MAX_PROBLEMS: usize = 4;
/// The maximum number of conflicting rollouts in a message, each listed with up to four members of 63 characters.
pub(crate) const MAX_CONFLICTS: usize = 2;
/// The maximum length of an agent's message when quoted in a list. Four of them fit in one status message.
pub(crate) const MAX_PROBLEM_CHARS: usize = 120;
/// The maximum length of a payload's images in a message: one image with registry, path and digest, or several short
/// ones.
const MAX_IMAGES_CHARS: usize = 240;
/// The maximum length of a message, as set by the schema.
pub(crate) const MAX_MESSAGE_CHARS: usize = 1024;

/// Formats a list as "a, b and 12 more".
pub fn list<T: AsRef<str>>(items: &[T]) -> String {
    list_bounded(items, MAX_NAMES)
}

/// Formats a list of `total` items of which only the `first` are available.
pub(crate) fn list_of<T: AsRef<str>>(first: &[T], total: usize) -> String {
    join_truncated(first, total, MAX_NAMES)
}

/// Formats the first `max_items` items and counts the rest.
pub(crate) fn list_bounded<T: AsRef<str>>(items: &[T], max_items: usize) -> String {
    join_truncated(items, items.len(), max_items)
}

fn join_truncated<T: AsRef<str>>(first: &[T], total: usize, max_items: usize) -> String {
    let shown: Vec<&str> = first.iter().take(max_items).map(AsRef::as_ref).collect();
    match total.saturating_sub(shown.len()) {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}

/// Formats a number of members as "1 cluster" or "2 clusters".
pub(crate) fn clusters(count: usize) -> String {
    if count == 1 { "1 cluster".to_owned() } else { format!("{count} clusters") }
}

/// Formats the suffix for failures within the budget: "; 2 failed within maxFailures: a, b". Empty if there are none.
pub(crate) fn tolerated_suffix<T: AsRef<str>>(failed: &[T]) -> String {
    match failed.len() {
        0 => String::new(),
        count => format!("; {count} failed within maxFailures: {}", list(failed)),
    }
}

/// Formats the suffix for members that were updated twice: "; 2 passed on retry: a, b". Empty if there are none.
pub(crate) fn retried_suffix(clusters: &[&MemberName]) -> String {
    match clusters.len() {
        0 => String::new(),
        count => format!("; {count} passed on retry: {}", list(clusters)),
    }
}

/// Formats the suffix for deferred members: "; 2 deferred (unreachable): a, b; 1 deferred (cordoned): c". Empty if
/// there are none.
pub(crate) fn deferred_suffix(unreachable: &[&MemberName], cordoned: &[&MemberName]) -> String {
    let suffix_for = |reason: &str, names: &[&MemberName]| match names.len() {
        0 => String::new(),
        count => format!("; {count} deferred ({reason}): {}", list(names)),
    };
    suffix_for("unreachable", unreachable) + &suffix_for("cordoned", cordoned)
}

/// Formats the suffix for skipped members: "; 2 skipped (workload missing): a, b". Empty if there are none.
pub(crate) fn skipped_suffix(clusters: &[&MemberName]) -> String {
    match clusters.len() {
        0 => String::new(),
        count => format!("; {count} skipped (workload missing): {}", list(clusters)),
    }
}

/// Formats the healthy and total member counts as "5/10" or "5/10 (2 partial)".
pub(crate) fn healthy_summary(Counts { healthy, total, partial, .. }: Counts) -> String {
    let partial = if partial == 0 { String::new() } else { format!(" ({partial} partial)") };
    format!("{healthy}/{total}{partial}")
}

/// Formats the suffix for partially updated members: "; 2 partially updated (a partition keeps older pods): a, b".
/// Empty if there are none.
pub(crate) fn partial_suffix(clusters: &[&MemberName]) -> String {
    match clusters.len() {
        0 => String::new(),
        count => format!("; {count} partially updated (a partition keeps older pods): {}", list(clusters)),
    }
}

/// The length of a list in a message. Further entries are counted there, and listed in the details.
const MAX_LIST_CHARS: usize = 150;

/// Returns the entries that a message has room for: the first, and more if they are short.
pub(crate) fn fit_list<T: AsRef<str>>(entries: &[T]) -> &[T] {
    let mut length = 0;
    for (index, entry) in entries.iter().enumerate() {
        length += entry.as_ref().len() + ", ".len();
        if index == MAX_NAMES || (index > 0 && length > MAX_LIST_CHARS) {
            return &entries[..index];
        }
    }
    entries
}

/// Formats the workload as "Deployment shop/checkout" or "5 objects".
pub(crate) fn workload(payload: &Payload) -> String {
    match &payload.content {
        Content::Images(workload) => format!("{} {}/{}", workload.kind, workload.namespace, workload.name),
        Content::Manifests(manifests) => manifests.to_string(),
        Content::Fields(fields) => fields.object.to_string(),
    }
}

/// Formats fields and their values as "spec.source.targetRevision=v1.4.2".
pub(crate) fn field_values(fields: &FieldsPayload) -> String {
    truncate_middle(&fields.to_string(), MAX_IMAGES_CHARS)
}

/// Formats images by container as "app=shop:v3, proxy=proxy:v2".
pub(crate) fn images(images: &BTreeMap<String, String>) -> String {
    let images: Vec<String> = images.iter().map(|(name, image)| format!("{name}={image}")).collect();
    truncate_middle(&list(&images), MAX_IMAGES_CHARS)
}

/// Formats seconds in the style of kubectl, but without rounding: "90s", "5m", "9m58s", "1h30m", "7d".
pub(crate) fn duration(total: i64) -> String {
    Seconds(total).to_string()
}

/// Formats members as "cluster a" or "14 clusters (a, b and 12 more)".
pub fn named_clusters<T: AsRef<str>>(names: &[T]) -> String {
    named_clusters_of(names, names.len())
}

/// Like [`named_clusters`], for `total` members of which only the `first` names are available.
pub(crate) fn named_clusters_of<T: AsRef<str>>(first: &[T], total: usize) -> String {
    match first {
        [] => clusters(total),
        [name] if total == 1 => format!("cluster {}", name.as_ref()),
        _ => format!("{} ({})", clusters(total), list_of(first, total)),
    }
}

/// Says what became of a revision that was rolled back, as a phrase that follows its name.
pub(crate) fn quarantine(is_quarantined: bool) -> &'static str {
    if is_quarantined { "is quarantined" } else { "may not be the cause, and is not quarantined" }
}

/// Capitalizes a fragment so that it can start a message. The fragment must not start with a name or a field path.
pub(crate) fn capitalize(fragment: &str) -> String {
    let mut chars = fragment.chars();
    chars.next().map(|first| first.to_ascii_uppercase()).into_iter().chain(chars).collect()
}

/// Formats a time as in Kubernetes objects: "2026-01-02T03:04:05Z".
pub(crate) fn time(at: Timestamp) -> String {
    at.to_time().0.to_string()
}

/// Converts a count to the type of a status field, saturating on overflow.
pub(crate) fn status_count(clusters: usize) -> i32 {
    i32::try_from(clusters).unwrap_or(i32::MAX)
}

/// Returns " in stage prod", or an empty string for the unnamed stage of `canary`.
pub(crate) fn in_stage(name: &StageName) -> String {
    if name.is_empty() { String::new() } else { format!(" in stage {name}") }
}

/// Formats a step: "step 2", "step 2 in stage prod", or "the start of stage prod" for step 0.
pub(crate) fn step(stage: &StageName, number: i32) -> String {
    if number == 0 && !stage.is_empty() {
        format!("the start of stage {stage}")
    } else {
        format!("step {number}{}", in_stage(stage))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_name_ten_items_and_count_the_rest() {
        let names: Vec<String> = (1..=22).map(|number| format!("m{number}")).collect();
        assert_eq!(list(&names[..2]), "m1, m2");
        assert!(list(&names).ends_with("m10 and 12 more"), "{}", list(&names));
    }

    #[test]
    fn durations_and_times_are_formatted_like_kubectl() {
        assert_eq!(duration(300), "5m");
        assert_eq!(duration(90), "90s");
        assert_eq!(duration(598), "9m58s");
        assert_eq!(duration(5400), "1h30m");
        assert_eq!(time(Timestamp::from_millis(1_767_323_045_678)), "2026-01-02T03:04:05Z");
    }
}
