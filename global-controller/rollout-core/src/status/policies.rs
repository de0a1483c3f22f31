//! Describes the policies that match a run, for the status and for plans.

use crds::MatchedPolicy;

use crate::common::{MemberName, format};
use crate::model::{Inputs, Policy, Run};

/// The maximum number of policies in a status, as set by the schema.
pub(super) const MAX_POLICIES_IN_STATUS: usize = 32;
/// The maximum length of a policy's requirements, as set by the schema.
const MAX_REQUIREMENTS_CHARS: usize = 512;

/// Returns the policies that match a run on one of `members`.
pub(crate) fn matched_policies<'a>(
    run: &'a Run,
    members: &'a [MemberName],
    inputs: &'a Inputs,
) -> impl Iterator<Item = MatchedPolicy> {
    let matching = inputs.hub.policies.0.iter().filter(|policy| {
        policy.covers_run(run) && members.iter().any(|name| policy.selects(name, inputs.labels_of(name)))
    });
    matching.map(|policy| MatchedPolicy {
        name: policy.name.clone(),
        requirements: format::truncate_middle(&describe(policy), MAX_REQUIREMENTS_CHARS),
    })
}

fn describe(policy: &Policy) -> String {
    if let Some(problem) = &policy.problem {
        return format!("blocks updates, because it cannot be read: {problem}");
    }
    let strategies = &policy.allowed_strategies;
    let parts = [
        policy.frozen_by.as_ref().filter(|user| !user.is_empty()).map(|user| format!("freeze by {user}")),
        (!strategies.is_empty()).then(|| format!("requires strategy {}", strategies.join(" or "))),
        (!policy.windows.is_empty()).then(|| policy.windows.clone()),
        Some(if policy.allow_expedite { "expedite allowed" } else { "expedite not allowed" }.to_owned()),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join("; ")
}
