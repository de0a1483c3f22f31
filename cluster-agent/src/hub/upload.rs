//! Telling a hub whose store was lost, or went back, what this member was told before (rule 42).

use crds::{Fence, RolloutAssignment, Upload};
use kube::api::ObjectMeta;

use super::Hub;
use crate::accept::Acceptor;
use crate::logging::with_causes;

/// Assignments of one post, as the hub takes them. The largest has some 150 KiB with its status.
const MAX_ASSIGNMENTS: usize = 8;

/// Tells everything. If that fails, the hub asks again within 10 s.
pub(super) async fn all(member: &str, hub: &Hub, acceptor: &Acceptor) {
    let (seen, assignments) = match acceptor.told().await {
        Ok(told) => told,
        Err(error) => return tracing::warn!(error = with_causes(&error), "failed to read what the hub asks for"),
    };
    let count = assignments.len();
    for part in parts(member, seen, assignments) {
        if let Err(error) = hub.post("/v1/uploads", &part).await {
            return tracing::warn!(error = with_causes(&error), "failed to tell the hub what this member was told");
        }
    }
    tracing::info!(count, "told the hub, whose store is new or went back, what this member was told");
}

/// The posts of an upload; the last one says that it is the last. Pure.
fn parts(member: &str, seen: Fence, assignments: Vec<RolloutAssignment>) -> Vec<Upload> {
    let assignments: Vec<RolloutAssignment> = assignments.into_iter().map(bare).collect();
    let part = |some: &[RolloutAssignment], complete| Upload {
        member: member.to_owned(),
        seen,
        assignments: some.to_vec(),
        complete,
    };
    let mut chunks = assignments.chunks(MAX_ASSIGNMENTS);
    let last = chunks.next_back().unwrap_or_default();
    let mut parts: Vec<Upload> = chunks.map(|some| part(some, false)).collect();
    parts.push(part(last, true));
    parts
}

/// The assignment without what is of this cluster only, and without the objects, which the hub has from the rollout or
/// not at all.
fn bare(assignment: RolloutAssignment) -> RolloutAssignment {
    let RolloutAssignment { metadata, mut spec, status } = assignment;
    if let Some(manifests) = &mut spec.manifests {
        manifests.objects.clear();
    }
    RolloutAssignment { metadata: ObjectMeta { name: metadata.name, ..ObjectMeta::default() }, spec, status }
}

#[cfg(test)]
mod tests {
    use crds::AssignedManifests;

    use super::*;
    use crate::assignment::fixtures::assignment;

    #[test]
    fn only_the_last_part_is_complete_and_a_member_without_orders_says_so() {
        let complete = |count: usize| -> Vec<(usize, bool)> {
            let assignments = vec![assignment(5); count];
            let parts = parts("m", Fence::default(), assignments);
            parts.iter().map(|part| (part.assignments.len(), part.complete)).collect()
        };
        assert_eq!(complete(0), [(0, true)]);
        assert_eq!(complete(8), [(8, true)]);
        assert_eq!(complete(17), [(8, false), (8, false), (1, true)]);
    }

    #[test]
    fn nothing_of_this_cluster_is_told_beside_order_and_status() {
        let mut assignment = assignment(5);
        assignment.metadata.uid = Some("u".to_owned());
        let objects = vec![crds::Manifest(serde_json::json!({"kind": "ConfigMap"}))];
        let (hash, overrides) = ("aaaa".to_owned(), vec![2]);
        assignment.spec.manifests =
            Some(AssignedManifests { hash, overrides, force_conflicts: true, objects, ..AssignedManifests::default() });
        let told = bare(assignment.clone());
        assert_eq!((told.metadata.name.as_deref(), told.metadata.uid), (Some("checkout"), None));
        assignment.spec.manifests.iter_mut().for_each(|manifests| manifests.objects.clear());
        assert_eq!(told.spec, assignment.spec);
    }
}
