//! Determines how a change to one member affects a rollout, so that unaffected rollouts do no work (rule 61).

use std::collections::BTreeSet;

use crds::{ClusterSelector, Payload};

use super::policy::relevant_policies;
use crate::common::MemberName;
use crate::gate::{Analysis, GateDefaults, RateRule, Template};
use crate::model::variables::{Part, template_parts};
use crate::model::{DesiredState, MemberInfo, Pipeline, Policies, Rollout, RolloutState, Run};

/// What a change to a member can change in a rollout, in ascending order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Impact {
    /// Neither a decision nor the status.
    None,
    /// The member's progress, but not the plan.
    Progress,
    /// Anything.
    Plan,
}

/// Returns the impact on a rollout if the member `name` changes from `before` to `after`. `None` means that the member
/// has no `MemberCluster`.
///
/// The member that represents the hub is a separate input ([`crate::HubInfo::member`]), which this does not cover.
pub fn member_impact(
    state: &RolloutState,
    desired: &DesiredState,
    policies: &Policies,
    name: &MemberName,
    before: Option<&MemberInfo>,
    after: Option<&MemberInfo>,
) -> Impact {
    let changes_policies = |before: &MemberInfo, after: &MemberInfo| {
        let changed =
            policies.0.iter().filter(|one| one.selects(name, &before.labels) != one.selects(name, &after.labels));
        before.labels != after.labels && !relevant_policies(&changed.cloned().collect(), state, desired).is_empty()
    };
    let impact = match (before, after) {
        (Some(before), Some(after)) if changes_policies(before, after) => Impact::Plan,
        (Some(before), Some(after)) => impact_if_involved(state, desired, before, after),
        // An alert gate checks whether an alert names any member.
        _ if state.watches_alerts() => return Impact::Plan,
        _ => Impact::Plan,
    };
    // Members that are not selected determine which stages may be skipped, and which members are canaries (rule 75).
    let changes_selection = before.zip(after).is_none_or(|(before, after)| before.labels != after.labels);
    let requires_strategy = policies.0.iter().any(|policy| !policy.allowed_strategies.is_empty());
    let may_be_protected = requires_strategy && state.active_runs().any(|run| run.pipeline.strategy_name().is_some());
    if impact == Impact::Plan && changes_selection && may_be_protected {
        return impact;
    }
    let is_involved = || {
        state.members.contains_key(name)
            || before.into_iter().chain(after).any(|info| concerns_member(desired, name, info))
            || state.plan.iter().any(|planned| planned == name)
    };
    if impact != Impact::None && is_involved() { impact } else { Impact::None }
}

/// Returns whether a rollout selects a member or has a record of it, so that the member's policies can affect it.
pub fn involves_member(state: &RolloutState, desired: &DesiredState, name: &MemberName, info: &MemberInfo) -> bool {
    state.members.contains_key(name) || concerns_member(desired, name, info)
}

/// Returns whether the rollout reads a member even if it has neither planned nor assigned it.
fn concerns_member(desired: &DesiredState, name: &MemberName, info: &MemberInfo) -> bool {
    match desired {
        DesiredState::Present { rollout } => {
            rollout.selectors.iter().any(|selector| selector.matches(&info.labels))
                || rollout.targets.iter().any(|target| target == name)
        }
        DesiredState::Invalid { problems, .. } => problems.iter().any(|problem| problem.affects(name, info)),
        DesiredState::Deleted { .. } => false,
    }
}

/// Returns the impact of a change to a member, supposing that the rollout selects it or has a record of it.
fn impact_if_involved(state: &RolloutState, desired: &DesiredState, before: &MemberInfo, after: &MemberInfo) -> Impact {
    // The pattern has no `..`, so that a new field does not compile until it has an impact.
    let MemberInfo {
        labels,
        annotations,
        reachable,
        cordoned,
        is_leaving,
        uploaded,
        api_level,
        problem,
        binding,
        mismatch,
    } = before;
    let mut changed_keys =
        labels.keys().chain(after.labels.keys()).filter(|key| labels.get(*key) != after.labels.get(*key));
    // Without a valid spec, it is unknown which labels it reads.
    let is_read = |key: &String| desired.rollout().is_none_or(|rollout| reads_label(state, rollout, key));
    let changes_eligibility = (cordoned, is_leaving, uploaded, api_level, binding)
        != (&after.cordoned, &after.is_leaving, &after.uploaded, &after.api_level, &after.binding);
    let changes_variable = *annotations != after.annotations
        && annotations_read(state, desired).iter().any(|key| annotations.get(key) != after.annotations.get(key));
    if changes_eligibility || changes_variable || changed_keys.any(is_read) {
        return Impact::Plan;
    }
    let is_unchanged = (reachable, problem, mismatch) == (&after.reachable, &after.problem, &after.mismatch);
    if is_unchanged { Impact::None } else { Impact::Progress }
}

/// Returns the keys of the member annotations that a rollout's decisions and status can depend on.
pub fn annotations_read(state: &RolloutState, desired: &DesiredState) -> BTreeSet<String> {
    let desired = desired.rollout().and_then(|rollout| rollout.payload.as_ref()).map(|payload| &payload.content);
    let payloads = state.runs.iter().map(|run| &run.payload).chain(desired).chain(state.history.payloads.values());
    let key = |part: Part<'_>| if let Part::Annotation(key) = part { Some(key.to_owned()) } else { None };
    payloads.flat_map(template_parts).filter_map(key).collect()
}

/// Returns whether the spec, a run or a stored payload depends on a member label.
fn reads_label(state: &RolloutState, rollout: &Rollout, key: &str) -> bool {
    let mut payloads = rollout.payload.iter().map(|payload| &payload.content).chain(state.history.payloads.values());
    rollout.selectors.iter().any(|selector| selector_reads(selector, key))
        || pipeline_reads(&rollout.pipeline, key)
        || payloads.any(|payload| payload_reads(payload, key))
        || state.runs.iter().any(|run| run_reads(run, key))
}

fn run_reads(run: &Run, key: &str) -> bool {
    let defaults_read = |GateDefaults { success_rate, member_labels, .. }: &GateDefaults| {
        let counts = success_rate.queries.iter().flat_map(|(good, total)| [good, total]);
        member_labels.contains(key) || counts.chain(&success_rate.duration).any(|query| query.reads_label(key))
    };
    pipeline_reads(&run.pipeline, key)
        || payload_reads(&run.payload, key)
        || run.gating.defaults.as_ref().is_some_and(defaults_read)
}

fn pipeline_reads(Pipeline { stages, order, analysis, hash: _, resolution: _ }: &Pipeline, key: &str) -> bool {
    let mut order_keys = order.iter().flat_map(|order| order.priority_label.iter().chain(&order.spread_by));
    let analyses = stages.iter().flat_map(|stage| &stage.analysis).chain(analysis);
    order_keys.any(|order_key| order_key == key)
        || stages.iter().flat_map(|stage| &stage.selector).any(|selector| selector_reads(selector, key))
        || analyses.flat_map(Analysis::parts).any(|analysis| analysis_reads(analysis, key))
}

fn analysis_reads(analysis: &Analysis, key: &str) -> bool {
    let rate = analysis.success_rate.iter().flat_map(RateRule::list_queries).map(|(_, query)| query);
    let reads = |query: &Template| query.reads_label(key);
    analysis.metrics.iter().any(|metric| metric.rule.any_template(reads)) || rate.into_iter().any(reads)
}

fn payload_reads(payload: &Payload, key: &str) -> bool {
    payload.overrides.iter().any(|entry| selector_reads(&entry.cluster_selector, key))
        || payload.variants.iter().flat_map(|one| &one.cluster_selector).any(|selector| selector_reads(selector, key))
        || template_parts(payload).any(|part| part == Part::Label(key))
}

fn selector_reads(selector: &ClusterSelector, key: &str) -> bool {
    selector.match_labels.contains_key(key)
        || selector.match_expressions.iter().any(|requirement| requirement.key == key)
}
