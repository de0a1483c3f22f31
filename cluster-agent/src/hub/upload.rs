//! Uploads the member's existing assignments to a hub whose store was lost or rewound (rule 42).

use crds::{Fence, ProblemReason, Report, RolloutAssignment, Upload};
use kube::api::ObjectMeta;

use super::HubClient;
use crate::common::logging::with_causes;
use crate::common::problems::Problems;
use crate::hub::accept::Acceptor;

/// The maximum number of assignments per request, which matches the hub's limit. The largest is about 150 KiB with its
/// status.
const MAX_ASSIGNMENTS: usize = 8;

/// Uploads all assignments. If this fails, the hub repeats its request within 10s.
pub(super) async fn upload_assignments(member: &str, hub: &HubClient, acceptor: &Acceptor, problems: &Problems) {
    let stored = acceptor.list_for_upload().await;
    let stored = stored.inspect_err(|error| problems.fail(ProblemReason::UploadFailed, with_causes(error)));
    let (highest_fence, assignments) = match stored {
        Ok(stored) => stored,
        Err(error) => return tracing::warn!(error = with_causes(&error), "failed to read assignments for upload"),
    };
    let count = assignments.len();
    for part in split_into_parts(member, highest_fence, assignments) {
        if let Err(error) = hub.post("/v1/uploads", &part).await {
            problems.fail(ProblemReason::UploadFailed, with_causes(&error));
            return tracing::warn!(error = with_causes(&error), "failed to upload assignments to the hub");
        }
    }
    problems.clear(ProblemReason::UploadFailed);
    tracing::info!(count, "uploaded assignments to the hub");
}

/// Splits an upload into requests and marks the last one as complete. No I/O.
fn split_into_parts(member: &str, highest_fence: Fence, assignments: Vec<RolloutAssignment>) -> Vec<Upload> {
    let assignments: Vec<RolloutAssignment> = assignments.into_iter().map(strip_for_upload).collect();
    let part = |chunk: &[RolloutAssignment]| Upload {
        member: member.to_owned(),
        highest_fence,
        assignments: chunk.to_vec(),
        complete: false,
    };
    let mut chunks = assignments.chunks(MAX_ASSIGNMENTS);
    let last = chunks.next_back().unwrap_or_default();
    let mut uploads: Vec<Upload> = chunks.map(part).collect();
    uploads.push(Upload { complete: true, ..part(last) });
    uploads
}

/// Strips cluster-local metadata from an assignment.
fn strip_for_upload(assignment: RolloutAssignment) -> RolloutAssignment {
    let RolloutAssignment { metadata, spec, status } = assignment;
    let status = status.map(|status| Report::new(&spec, status).status);
    RolloutAssignment { metadata: ObjectMeta { name: metadata.name, ..ObjectMeta::default() }, spec, status }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::assignment::fixtures::assignment;

    #[test]
    fn only_last_part_is_complete_even_when_empty() {
        let complete = |count: usize| -> Vec<(usize, bool)> {
            let assignments = vec![assignment(5); count];
            let uploads = split_into_parts("m", Fence::default(), assignments);
            uploads.iter().map(|part| (part.assignments.len(), part.complete)).collect()
        };
        assert_eq!(complete(0), [(0, true)]);
        assert_eq!(complete(8), [(8, true)]);
        assert_eq!(complete(17), [(8, false), (8, false), (1, true)]);
    }

    #[test]
    fn upload_omits_local_metadata() {
        let mut assignment = assignment(5);
        assignment.metadata.uid = Some("u".to_owned());
        let stripped = strip_for_upload(assignment.clone());
        assert_eq!((stripped.metadata.name.as_deref(), stripped.metadata.uid), (Some("checkout"), None));
        assert_eq!(stripped.spec, assignment.spec);
    }
}
