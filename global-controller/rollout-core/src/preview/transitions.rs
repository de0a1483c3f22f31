//! Pairs what each member runs with what it would receive, for `plan --diff`.

use std::collections::{BTreeMap, BTreeSet};

use crds::{AssignedWorkload, Intent, ReportOutcome, Revision};

use crate::analysis::probe::images::unreached_images;
use crate::common::MemberName;
use crate::model::content::MemberContent;
use crate::model::{Inputs, Rollout, RolloutState, Target};
use crate::planning::selection::select_members;

const UNKNOWN: &str = "the hub has no record of what these clusters run, so the whole payload is shown; existing objects would be updated";
const DRIFTED: &str = "these clusters have drifted; the diff is against what the rollout last applied";
const UNREACHABLE: &str = "these clusters are unreachable; the diff is against their last report";

/// The content of a payload on one member.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ContentVersion {
    /// Images or fields.
    Values {
        /// The object, such as "Deployment shop/checkout".
        object: String,
        /// The values as text, by container or path.
        values: BTreeMap<String, String>,
    },
    /// Manifests.
    Manifests {
        /// The revision whose payload has the manifests.
        revision: Revision,
        /// The name of the variant. Empty if the payload has none.
        variant: String,
        /// The indexes of the overrides that apply.
        overrides: Vec<i32>,
        /// The values of `spec.substitute`.
        variables: BTreeMap<String, String>,
    },
}

/// The change that a rollout would make on a member.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Transition {
    /// What the member runs according to its agent's reports, or `None` if that is unknown.
    pub before: Option<ContentVersion>,
    /// What the member would receive, or `None` if a variable has no value.
    pub after: Option<ContentVersion>,
    /// The dropped objects that are handed over to other rollouts.
    pub moved: BTreeSet<Target>,
    /// What limits the accuracy of `before`.
    pub note: Option<&'static str>,
}

/// Returns the selected members by their transition.
pub fn transitions(state: &RolloutState, rollout: &Rollout, inputs: &Inputs) -> BTreeMap<Transition, Vec<MemberName>> {
    let mut groups: BTreeMap<Transition, Vec<MemberName>> = BTreeMap::new();
    let Some(payload) = &rollout.payload else { return groups };
    for member in select_members(rollout, &inputs.members).members {
        let content = inputs.resolve_content(&payload.content, &member).ok();
        let before = match &content {
            Some(MemberContent::Workload(workload)) => {
                reported_images(workload, &member, inputs).map(|content| version(&payload.revision, content))
            }
            Some(MemberContent::Manifests(_)) => applied_version(state, &member, inputs),
            None => None,
        };
        let is_drifted =
            payload.content.workload().is_none() && state.members.get(&member).is_some_and(|record| record.drifted);
        let notes = [(before.is_none(), UNKNOWN), (is_drifted, DRIFTED), (inputs.is_unreachable(&member), UNREACHABLE)];
        let note = notes.into_iter().find_map(|(applies, note)| applies.then_some(note));
        let after = content.map(|content| version(&payload.revision, content));
        let moved = inputs.wanted_elsewhere(&member).into_iter().cloned().collect();
        groups.entry(Transition { before, after, moved, note }).or_default().push(member);
    }
    groups
}

/// Returns the live images of the containers in `workload`.
fn reported_images(workload: &AssignedWorkload, member: &MemberName, inputs: &Inputs) -> Option<MemberContent> {
    if let Some(mut images) = unreached_images(member, inputs) {
        images.retain(|container, _| workload.images.contains_key(container));
        return Some(MemberContent::Workload(AssignedWorkload { images, ..workload.clone() }));
    }
    let assigned = inputs.assignments.get(member)?.workload.as_deref()?;
    let is_same =
        (assigned.kind, &assigned.namespace, &assigned.name) == (workload.kind, &workload.namespace, &workload.name);
    // If the spec now names another workload, the images in the last report are not its images.
    if !is_same {
        return None;
    }
    let observed = inputs.reports.get(member)?.workload.as_ref()?;
    let image =
        |name: &String| Some((name.clone(), observed.rewritten.get(name).or(observed.images.get(name))?.clone()));
    let images = workload.images.keys().filter_map(image).collect();
    Some(MemberContent::Workload(AssignedWorkload { images, ..workload.clone() }))
}

/// Returns the manifests or fields that the agent has applied, or restored with a rollback.
fn applied_version(state: &RolloutState, member: &MemberName, inputs: &Inputs) -> Option<ContentVersion> {
    let assignment = inputs.assignments.get(member)?;
    let record = state.members.get(member)?;
    if assignment.intent == Intent::Apply {
        let report = inputs.reports.get(member)?;
        let is_applied = report.applied_hash == assignment.content_hash() && report.outcome != ReportOutcome::Reverted;
        if !is_applied {
            return None;
        }
        let manifests = assignment.manifests.as_deref()?;
        return Some(version(&assignment.revision, MemberContent::Manifests(manifests.clone())));
    }
    if !record.is_at_previous() {
        return None;
    }
    let revision = record.content.revision()?;
    // The hash differs if the member's labels or annotations have changed since.
    let content = inputs.content_for(state.history.payloads.get(revision)?, member);
    record.accepted_hashes.contains(&content.hash()).then(|| version(revision, content))
}

fn version(revision: &Revision, content: MemberContent) -> ContentVersion {
    match content {
        MemberContent::Workload(AssignedWorkload { kind, namespace, name, images }) => ContentVersion::Values {
            object: format!("{kind} {namespace}/{name}"),
            values: images
                .into_iter()
                .map(|(container, image)| (format!("image of container {container}"), image))
                .collect(),
        },
        MemberContent::Manifests(manifests) => match manifests.fields {
            Some(fields) => ContentVersion::Values {
                object: fields.object.to_string(),
                values: fields.set.into_iter().map(|field| (field.path, field.value.to_string())).collect(),
            },
            None => ContentVersion::Manifests {
                revision: revision.clone(),
                variant: manifests.variant,
                overrides: manifests.overrides,
                variables: manifests.variables,
            },
        },
    }
}
