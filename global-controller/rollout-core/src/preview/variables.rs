//! The values of `spec.substitute` in a plan.

use crds::{Payload, PlanResponse, PlannedVariables};

use crate::analysis::assess::preflight::PreflightFinding;
use crate::common::{MemberName, format};
use crate::model::Inputs;
use crate::model::variables::resolve_variables;
use crate::waiting::WaitingOn;

/// The maximum number of distinct sets of values in a plan. With `{{cluster}}`, every member has its own.
const MAX_GROUPS: usize = 100;

/// Groups the members by their values.
pub(super) fn add_values(payload: &Payload, members: &[MemberName], inputs: &Inputs, plan: &mut PlanResponse) {
    if payload.substitute.is_empty() {
        return;
    }
    let mut omitted = 0;
    for member in members {
        let Ok(values) = resolve_variables(payload, member, inputs.members.get(member)) else { continue };
        if let Some(group) = plan.variables.iter_mut().find(|group| group.values == values) {
            group.members.push(member.to_string());
        } else if plan.variables.len() < MAX_GROUPS {
            plan.variables.push(PlannedVariables { values, members: vec![member.to_string()] });
        } else {
            omitted += 1;
        }
    }
    if omitted > 0 {
        plan.notes.push(format!("the values of spec.substitute are not shown for {}", format::clusters(omitted)));
    }
}

/// Reports the members that lack a value: as the waiting reason if one is in the first step, and otherwise as a warning.
pub(super) fn report_missing(payload: &Payload, members: &[MemberName], inputs: &Inputs, plan: &mut PlanResponse) {
    let problem = |name: &&MemberName| inputs.find_variable_problem(payload, name);
    let names: Vec<&MemberName> = members.iter().filter(|name| problem(name).is_some()).collect();
    let Some((first, problem)) = names.first().and_then(|name| Some((*name, problem(name)?))) else { return };
    let diagnosis = problem.with_context(&format!("on {}", format::named_clusters(&names)));
    let waiting = WaitingOn::Preflight { finding: PreflightFinding::PlaceholderUnresolved, diagnosis };
    let first_step = plan.steps.iter().find(|step| !step.adds.is_empty());
    if first_step.is_some_and(|step| step.adds.iter().any(|added| first == added)) {
        waiting.block_start(plan, inputs);
    } else {
        waiting.warn_of_hold(plan, inputs);
    }
}
