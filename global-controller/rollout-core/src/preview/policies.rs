//! Adds the matching policies to a plan, and estimates when their windows let each step start.

use std::collections::BTreeMap;

use crds::PlanResponse;
use persistent_map::Map;

use crate::common::{MemberName, RolloutName, StageName, TimeDelta, Timestamp, format};
use crate::model::{Inputs, Run};
use crate::planning::policy::{Opening, policy_block};
use crate::status::policies::matched_policies;
use crate::waiting::WaitingOn;

/// Lists the matching policies, and reports the members that they block now.
pub(super) fn add_policies(run: &Run, members: &[MemberName], inputs: &Inputs, plan: &mut PlanResponse) {
    plan.policies = matched_policies(run, members, inputs).collect();
    let Some(waiting) = WaitingOn::for_policies(run, members, &Map::new(), inputs) else { return };
    let is_held = |name: &MemberName| policy_block(run, name, None, inputs).is_some_and(|block| block.is_hold());
    let first_step = plan.steps.iter().find(|step| !step.adds.is_empty());
    if !waiting.is_hold() {
        let status = waiting.status(&RolloutName::from(&plan.name), inputs);
        plan.notes.push(format!("a run would wait now: {}: {}", status.reason, status.message));
    } else if first_step.is_some_and(|step| step.adds.iter().all(|name| is_held(&name.into()))) {
        waiting.block_start(plan, inputs);
    } else {
        waiting.warn_of_hold(plan, inputs);
    }
}

/// Sets the earliest start of each step. `offsets` are the seconds from now at which the steps would start without windows.
pub(super) fn estimate_starts(run: &Run, offsets: &[i64], inputs: &Inputs, plan: &mut PlanResponse) {
    let has_windows = |name: &MemberName| inputs.policies_for(run, name).any(|policy| !policy.closed.is_empty());
    if !plan.steps.iter().flat_map(|step| &step.adds).any(|name| has_windows(&name.into())) {
        return;
    }
    let mut delay = TimeDelta::ZERO;
    for (step, offset) in plan.steps.iter_mut().zip(offsets) {
        let reached_at = inputs.now + TimeDelta::from_secs(*offset) + delay;
        // Most members have the same policies.
        let mut openings = BTreeMap::new();
        let updated: Vec<MemberName> = step.promotes.iter().chain(&step.adds).map(MemberName::from).collect();
        for name in updated.iter().filter(|name| !inputs.is_cordoned(name)) {
            let policies: Vec<_> = inputs.policies_for(run, name).collect();
            let key: Vec<&String> = policies.iter().map(|policy| &policy.name).collect();
            openings.entry(key).or_insert_with(|| (Opening::of(&policies, reached_at), name));
        }
        let first = openings.values().min().map_or(Some(reached_at), |(opening, _)| opening.time());
        step.earliest_start = first.map(Timestamp::to_time);
        let Some((policies, (last, name))) = openings.iter().max_by_key(|(_, (opening, _))| *opening) else { continue };
        let limit = match last {
            Opening::At(time) => {
                // A step ends with its last cluster. If that one waits an hour, all later steps start an hour later.
                delay += *time - reached_at;
                continue;
            }
            Opening::NotBefore(time) => format!("before {}", format::time(*time)),
            Opening::Never => "until a policy is changed".to_owned(),
        };
        plan.warnings.push(format!(
            "step {}{} cannot end: no window opens on cluster {name} {limit} (policies: {})",
            step.number,
            format::in_stage(&StageName::from(&step.stage)),
            format::list(policies)
        ));
        return;
    }
}
