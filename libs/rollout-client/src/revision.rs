//! Revisions as users name them: by version, or by a full or abbreviated hash (rule 81).

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use crds::{ClusterScopeRollout, ClusterScopeRolloutStatus, Payload, Revision, RevisionInfo, RolloutHistory};

/// The length of [`Revision::short`]. A shorter prefix, such as the version 12, could match another revision.
const MIN_LENGTH: usize = 7;
/// The number of hexadecimal digits of a revision.
const FULL_LENGTH: usize = 32;

/// Returns the revision of the spec, or `None` if it has no payload.
pub fn spec_revision(rollout: &ClusterScopeRollout) -> Option<Revision> {
    Payload::from_spec(&rollout.spec).as_ref().map(Revision::of)
}

/// Returns the version, commit and source of a revision, if the status lists it.
pub fn find_info<'a>(status: &'a ClusterScopeRolloutStatus, revision: &Revision) -> Option<&'a RevisionInfo> {
    status.revisions.iter().find(|one| one.revision == *revision).map(|one| &one.info)
}

/// Returns the version of a revision according to the status, or an empty string.
pub fn version_in_status<'a>(status: &'a ClusterScopeRolloutStatus, revision: &Revision) -> &'a str {
    find_info(status, revision).map_or("", |info| &info.version)
}

/// Returns the version of a revision according to the history, or an empty string.
pub fn version_in_history<'a>(history: &'a RolloutHistory, revision: &Revision) -> &'a str {
    history.payloads.get(revision).map_or("", |payload| &payload.info.version)
}

/// Names a revision for users, such as "v2 (ccaf0e5)".
pub fn format_revision(status: &ClusterScopeRolloutStatus, revision: &Revision) -> String {
    revision.with_version(version_in_status(status, revision))
}

/// Returns the revision in the spec or the status that `text` names. A full hash always names itself.
///
/// # Errors
///
/// Fails if `text` is empty or names several revisions.
pub fn resolve(rollout: &ClusterScopeRollout, text: &str) -> Result<Option<Revision>> {
    // The status does not list every superseded revision, so only the controller can check a full hash.
    if text.len() == FULL_LENGTH && is_hash(text) {
        return Ok(Some(Revision(text.into())));
    }
    let desired = spec_revision(rollout);
    let empty_status = ClusterScopeRolloutStatus::default();
    let status = rollout.status.as_ref().unwrap_or(&empty_status);
    let listed = status.revisions.iter().map(|one| &one.revision);
    let previous = status.rollback.iter().filter_map(|rollback| rollback.previous_revision.as_ref());
    let current = desired.iter().chain(&status.revision).chain(&status.accepted_revision);
    let known = listed.chain(current).chain(previous).chain(&status.quarantined_revisions);
    Ok(find_unique(known.map(|revision| (revision, version_in_status(status, revision))), text)?.cloned())
}

/// Like [`resolve`], but what looks like a hash is never a version. Otherwise, an author could get a payload approved by
/// naming it after the hash of the reviewed one.
pub(crate) fn resolve_reviewed(rollout: &ClusterScopeRollout, text: &str) -> Result<Option<Revision>> {
    Ok(resolve(rollout, text)?.filter(|revision| !is_hash(text) || revision.as_str().starts_with(text)))
}

/// Returns the revision that `text` names, from pairs of a revision and its version.
pub(crate) fn find_unique<'a>(
    known: impl Iterator<Item = (&'a Revision, &'a str)>,
    text: &str,
) -> Result<Option<&'a Revision>> {
    ensure!(!text.is_empty(), "the revision is empty: use a version, or at least {MIN_LENGTH} digits of the hash");
    let matches: BTreeSet<(&Revision, &str)> = known
        .filter(|(revision, version)| *version == text || (is_hash(text) && revision.as_str().starts_with(text)))
        .collect();
    let names: Vec<String> = matches.iter().map(|(revision, version)| format!("{revision} {version}")).collect();
    ensure!(names.len() <= 1, "revision \"{text}\" is ambiguous. Use one of these hashes:\n  {}", names.join("\n  "));
    Ok(matches.first().map(|(revision, _)| *revision))
}

fn is_hash(text: &str) -> bool {
    text.len() >= MIN_LENGTH && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn rollout() -> ClusterScopeRollout {
        let revisions =
            [("aaaaaaaa", "v1"), ("bbbbbbbb", "v2"), ("cccccccc", "v2"), ("dddddddd", "1234567"), ("eeeeeeee", "")]
                .map(|(revision, version)| json!({"revision": revision, "version": version}));
        let status = json!({"revisions": revisions, "acceptedRevision": "aaaaaaaa"});
        serde_json::from_value(json!({"metadata": {}, "spec": {"rolloutStrategy": {}}, "status": status})).unwrap()
    }

    #[test]
    fn rule_81_revision_is_named_by_an_unambiguous_version_or_hash() {
        for (text, expected) in [
            ("v1", Some("aaaaaaaa")),
            ("bbbbbbb", Some("bbbbbbbb")),
            ("1234567", Some("dddddddd")),
            ("b", None),
            ("v", None),
        ] {
            assert_eq!(resolve(&rollout(), text).unwrap().as_ref().map(Revision::as_str), expected, "{text}");
        }
        let error = resolve(&rollout(), "v2").unwrap_err().to_string();
        assert!(error.contains("bbbbbbbb") && error.contains("cccccccc"), "{error}");
        assert!(resolve(&rollout(), "").is_err());
    }

    #[test]
    fn rule_81_version_cannot_pose_as_a_reviewed_hash() {
        assert_eq!(resolve_reviewed(&rollout(), "1234567").unwrap(), None);
        assert!(resolve_reviewed(&rollout(), "v1").unwrap().is_some());
    }
}
