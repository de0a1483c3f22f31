//! Decides which certificates of a member are valid, from its enrollment record and its `MemberCluster`. No I/O.
//!
//! An enrollment belongs to one `MemberCluster` object, identified by its UID. The enrollment is revoked when that object
//! is deleted or becomes agentless. An object with another UID is either a recreation or a restore. The leader marks every
//! enrolled member with [`ENROLLMENT_ANNOTATION`], which a backup carries and a manifest in Git does not. The annotation
//! also outlives a lost store.
//!
//! Every replica applies [`current_record`] to each request, so a revocation takes effect before the leader has stored it.

use crds::{ConnectionType, FINALIZER, MemberCluster};
use kube::ResourceExt as _;
use rollout_core::Timestamp;

use super::hub::HubCache;
use super::mirror::Mirror;
pub(crate) use crate::common::records::ENROLLMENT_ANNOTATION;
use crate::common::records::{EnrollmentRecord, RevocationCause};

/// How far the annotation may be ahead of the clock, in seconds. Later values are ignored, because every new enrollment
/// must exceed the annotation.
const MAX_AHEAD_SECONDS: i64 = 86_400;

/// What the hub shows about one member.
#[derive(Clone, Copy)]
pub(crate) struct MemberOnHub<'a> {
    /// The `MemberCluster`, if it exists.
    pub object: Option<&'a MemberCluster>,
    pub hub: &'a HubCache,
    /// True while a restored hub has not been accepted. Its objects may then be outdated or applied again, so only
    /// observed changes revoke an enrollment.
    pub is_hub_restored: bool,
}

impl<'a> MemberOnHub<'a> {
    pub fn cached(hub: &'a HubCache, mirror: &Mirror, name: &str) -> Self {
        let is_hub_restored = mirror.hub_record.restored.is_some();
        Self { object: hub.member(name).map(AsRef::as_ref), hub, is_hub_restored }
    }
}

/// Returns the earliest enrollment time of a member's valid certificates, in Unix seconds.
pub(crate) fn certificates_valid_from(current: Option<&EnrollmentRecord>, object: &MemberCluster) -> i64 {
    // Without a record, either the mirror lags behind a first enrollment, or the store was lost. A certificate that is
    // older than the object belongs to a deleted member.
    let created = object.metadata.creation_timestamp.as_ref().map_or(0, |time| time.0.as_second());
    current.map_or(created, |record| record.enrolled_at)
}

/// Returns the stored record, updated for the changes on the hub. Returns `None` if no enrollment is known.
pub(crate) fn current_record(
    stored: Option<&EnrollmentRecord>,
    member: MemberOnHub<'_>,
    now: Timestamp,
) -> Option<EnrollmentRecord> {
    let annotated = member.object.and_then(|object| Some((object, annotated_time(object, now)?)));
    let mut record = match annotated {
        // The store was lost, or restored from a backup that predates the latest enrollment or revocation.
        Some((object, enrolled_at)) if stored.is_none_or(|stored| stored.enrolled_at < enrolled_at) => {
            bind(EnrollmentRecord { enrolled_at, ..EnrollmentRecord::default() }, object)
        }
        _ => stored?.clone(),
    };
    if record.revoked.is_none()
        && let Some(cause) = revocation_cause(&record, member, annotated.is_some())
    {
        // The clock also covers certificates that are newer than a restored record.
        record.enrolled_at = record.enrolled_at.max(now.as_secs()) + 1;
        record.key.clear();
        record.revoked = Some(cause);
    }
    // A restore of the hub's etcd can also lower the generation.
    let is_outdated = |object: &&MemberCluster| {
        !is_bound(&record, object) || object.metadata.generation.unwrap_or_default() < record.member_generation
    };
    Some(match member.object.filter(is_outdated) {
        Some(object) => bind(record, object),
        None => record,
    })
}

fn revocation_cause(record: &EnrollmentRecord, member: MemberOnHub<'_>, is_annotated: bool) -> Option<RevocationCause> {
    if let Some(cause) = member.hub.revocations.cause(record) {
        return Some(cause);
    }
    // An absent member is not revoked, because a restore may not have created it yet. Its requests are rejected anyway.
    if member.is_hub_restored {
        return None;
    }
    let object = member.object?;
    // A record that was stored without a UID belongs to the current object.
    let is_recreated = !record.member_uid.is_empty() && !is_bound(record, object) && !is_annotated;
    if is_recreated { Some(RevocationCause::Deleted) } else { ineligibility(object) }
}

/// Returns whether a member is being deleted, and its agent may still roll back and withdraw its assignments (rule 36).
pub(crate) fn is_leaving(object: &MemberCluster) -> bool {
    object.metadata.deletion_timestamp.is_some() && object.finalizers().iter().any(|name| name == FINALIZER)
}

/// Returns the reason why no agent may act for the member in its current state, if there is one.
pub(crate) fn ineligibility(object: &MemberCluster) -> Option<RevocationCause> {
    if object.metadata.deletion_timestamp.is_some() && !is_leaving(object) {
        return Some(RevocationCause::Deleted);
    }
    (object.spec.connection.connection_type == ConnectionType::Kubeconfig).then_some(RevocationCause::Agentless)
}

/// Returns the record as an enrollment of `object`.
pub(crate) fn bind(record: EnrollmentRecord, object: &MemberCluster) -> EnrollmentRecord {
    let member_generation = object.metadata.generation.unwrap_or_default();
    EnrollmentRecord { member_uid: object.uid().unwrap_or_default(), member_generation, ..record }
}

fn is_bound(record: &EnrollmentRecord, object: &MemberCluster) -> bool {
    object.metadata.uid.as_deref().unwrap_or_default() == record.member_uid
}

/// Returns the value to write to [`ENROLLMENT_ANNOTATION`], if the annotation is missing or outdated.
///
/// Only the object that the stored record belongs to is annotated. An annotation on a recreated object would make that
/// object look restored before its revocation is stored.
pub(crate) fn pending_annotation(stored: &EnrollmentRecord, object: &MemberCluster, now: Timestamp) -> Option<String> {
    let is_outdated = annotated_time(object, now).is_none_or(|enrolled_at| enrolled_at < stored.enrolled_at);
    let value = format!("{}/{}", object.name_any(), stored.enrolled_at);
    let is_written = object.annotations().get(ENROLLMENT_ANNOTATION) == Some(&value);
    (is_bound(stored, object) && is_outdated && !is_written).then_some(value)
}

/// Returns the enrollment time in the member's annotation, in Unix seconds.
fn annotated_time(object: &MemberCluster, now: Timestamp) -> Option<i64> {
    let (name, seconds) = object.annotations().get(ENROLLMENT_ANNOTATION)?.split_once('/')?;
    let seconds = seconds.parse().ok().filter(|seconds| (1..now.as_secs() + MAX_AHEAD_SECONDS).contains(seconds))?;
    (object.metadata.name.as_deref() == Some(name)).then_some(seconds)
}
