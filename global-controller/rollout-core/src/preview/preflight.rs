//! The preflight of a plan. It uses the requests and the messages of a run's preflight (rule 26).

use crds::PlanResponse;

use crate::analysis::warnings::{describe_preflight, gate_warnings};
use crate::analysis::{Finding, MAX_COMPARED, Preflight, missing_source};
use crate::common::format;
use crate::decide::new_run;
use crate::{Inputs, MeasurementRequest, Rollout, RolloutState, Run, Samples, WaitingOn};

/// The maximum number of members that a plan queries. They fit in one batched query.
const MAX_QUERIED: usize = 100;

/// The preflight of a rollout that has not started.
#[derive(Clone, Debug)]
pub struct PlanPreflight {
    run: Run,
    /// The members in update order.
    members: Vec<String>,
    /// The number of members in the first step.
    first_step: usize,
    inputs: Inputs,
}

impl PlanPreflight {
    /// Returns the preflight for a `plan` from [`super::preview`], or `None` if the rollout could not run one.
    pub fn of(plan: &PlanResponse, state: &RolloutState, rollout: &Rollout, inputs: &Inputs) -> Option<Self> {
        let payload = rollout.payload.as_ref().filter(|_| missing_source(rollout, &inputs.gates).is_none())?;
        let run = new_run(super::RUN, rollout, payload, &inputs.gates, inputs.now);
        let members = plan.steps.iter().flat_map(|step| step.adds.clone()).collect();
        let is_accepted = state.header.accepted_revision.as_ref() == Some(&payload.revision);
        let first_step = if is_accepted { 0 } else { plan.steps.first()?.members };
        Some(Self { run, members, first_step, inputs: inputs.clone() })
    }

    /// Returns the queries to run, for the first 100 members. Unreachable agents are not asked.
    pub fn requests(&self) -> Vec<MeasurementRequest> {
        let Some(preflight) = Preflight::of(&self.run, &self.inputs) else { return Vec::new() };
        let from_hub = self.run.gating.gate.as_ref().is_some_and(|gate| gate.from.is_hub());
        let members = self.members.iter().take(MAX_QUERIED).filter(|name| from_hub || self.inputs.is_reachable(name));
        members.filter_map(|name| preflight.request(name)).collect()
    }

    /// Adds the findings to the plan. `samples` are the results of [`Self::requests`], if those ran.
    pub fn report(&self, samples: &Samples, plan: &mut PlanResponse) {
        let has_comparison =
            self.run.gating.gate.iter().flat_map(|gate| &gate.metrics).any(|one| one.rule.is_comparison());
        for (finding, position, text) in self.findings(samples) {
            let is_compared = has_comparison && finding == Finding::PlaceholderUnresolved && self.first_step > 0;
            let holds_start = position < self.first_step + if is_compared { MAX_COMPARED } else { 0 };
            let waiting = WaitingOn::Preflight { finding, text }.status(&plan.name, &self.inputs);
            if holds_start && plan.waiting_on.is_none() {
                plan.waiting_on = Some(waiting);
            } else {
                plan.warnings.push(format!("a run would hold: {}: {}", waiting.reason, waiting.message));
            }
        }
        plan.warnings.extend(gate_warnings(&self.run, samples, &self.inputs));
        if self.members.len() > MAX_QUERIED && !samples.is_empty() {
            plan.notes.push(format!("the preflight queried only the first {MAX_QUERIED} clusters"));
        }
    }

    /// Returns each kind of finding, with the position of its first member and its description.
    fn findings(&self, samples: &Samples) -> Vec<(Finding, usize, String)> {
        let position = |member: &str| self.members.iter().position(|name| name == member);
        let unresolved = || {
            let problem = |name: &&str| self.run.find_unresolved(name, None, &self.inputs);
            let names: Vec<&str> =
                self.members.iter().map(String::as_str).filter(|name| problem(name).is_some()).collect();
            let text = format!("on {}: {}", format::named_clusters(&names), problem(names.first()?)?);
            Some((Finding::PlaceholderUnresolved, position(names.first()?)?, text))
        };
        let failed = |finding: Finding| {
            let found = samples.iter().filter(|(_, sample)| Finding::of(sample.verdict) == Some(finding));
            let mut found: Vec<_> = found.filter_map(|(key, sample)| Some((key.member.as_deref()?, sample))).collect();
            found.sort_by_key(|(name, _)| position(name));
            let (names, (first, sample)): (Vec<&str>, _) =
                (found.iter().map(|(name, _)| *name).collect(), found.first()?);
            Some((finding, position(first)?, describe_preflight(&names, sample)))
        };
        [unresolved(), failed(Finding::QueryRejected), failed(Finding::SourceUnreachable)]
            .into_iter()
            .flatten()
            .collect()
    }
}
