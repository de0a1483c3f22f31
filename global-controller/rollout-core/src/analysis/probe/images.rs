//! Asks for the images of the members that no run has reached (rule 81).
//!
//! They are only displayed. An `Observe` assignment would also report them, but it would send the payload to a stage that has not
//! admitted it.

use std::collections::BTreeMap;

use crds::{AssignedWorkload, WorkloadKind};

use crate::common::MemberName;
use crate::gate::{Evidence, Fact, LiveImages};
use crate::model::placeholders::{has_namespace, list_workloads};
use crate::model::{Inputs, RolloutState, Run};

/// A request for the images of one member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImageLookup {
    /// The name of the member.
    pub member: MemberName,
    /// The workload to read. It lists no images, so that it reveals nothing about the revision.
    pub workload: AssignedWorkload,
}

/// Returns a lookup for each reachable member of the plan that has no assignment. For manifests, it reads the first workload.
pub fn image_lookups(state: &RolloutState, inputs: &Inputs) -> Vec<ImageLookup> {
    let Some(run) = state.run() else { return Vec::new() };
    let unreached = state.plan.iter().filter(|name| {
        !inputs.assignments.contains_key(*name) && inputs.is_reachable(name) && inputs.members.contains_key(*name)
    });
    let lookups = unreached.filter_map(|name| {
        let workload = find_workload(run, inputs.variant_of(&run.payload, name)?)?;
        Some(ImageLookup { member: name.clone(), workload })
    });
    lookups.collect()
}

/// Returns the first workload of a variant that the member's agent can look up. An object on the hub has none.
fn find_workload(run: &Run, variant: &str) -> Option<AssignedWorkload> {
    if run.payload.is_on_hub() {
        return None;
    }
    list_workloads(&run.payload, variant).into_iter().find_map(|workload| {
        // A declared workload may be in another tenant's namespace.
        if !has_namespace(&run.payload, &workload.namespace) {
            return None;
        }
        let kind = WorkloadKind::from_name(&workload.kind)?;
        Some(AssignedWorkload { kind, namespace: workload.namespace, name: workload.name, images: BTreeMap::new() })
    })
}

impl ImageLookup {
    /// Returns the fact that stores the agent's answer, or `None` if the answer is unchanged.
    pub fn record(&self, found: LiveImages, evidence: &Evidence) -> Option<Fact> {
        (evidence.images.get(&self.member) != Some(&found)).then(|| Fact::Images(self.member.clone(), found))
    }
}

/// Returns the images of a member without an assignment, by container. `None` if they or the workload have not been found.
pub fn unreached_images(member: &MemberName, inputs: &Inputs) -> Option<BTreeMap<String, String>> {
    if inputs.assignments.contains_key(member) {
        return None;
    }
    inputs.evidence.images.get(member)?.images.clone()
}
