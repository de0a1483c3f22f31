//! Warns if a rollout would change a workload that Helm manages.

use std::time::Duration;

use crds::{AssignedWorkload, Content, ObjectRef, PlanResponse, ProviderQuery, QueryResult, Verdict, WorkloadPayload};
use futures::future::join_all;
use rollout_core::Reachability;

use super::planner::Planner;
use crate::analysis::PLAN_TENANT;
use crate::common::clock;

/// The members that are asked. In a larger fleet, each step has its share.
const MAX_MEMBERS: usize = 32;
/// The time that a plan waits for an answer.
const TIMEOUT: Duration = Duration::from_secs(3);
/// The length of the longest namespace and release name.
const MAX_RELEASE_CHARS: usize = 120;

/// Returns the object whose images a rollout sets on the members.
pub(super) fn find_workload(workload: &crds::Workload) -> Option<ObjectRef> {
    match workload.content() {
        Content::Images(WorkloadPayload { kind, namespace, name, images, .. }) => {
            Some(AssignedWorkload { kind, namespace, name, images }.object())
        }
        Content::Fields(fields) if !workload.images.is_empty() && fields.location.is_member() => Some(fields.object),
        _ => None,
    }
}

/// Asks the agents about `workload`. Like a preflight, that needs a port-forward to the leader.
pub(super) async fn add_warning(planner: &Planner, workload: &ObjectRef, is_local: bool, plan: &mut PlanResponse) {
    let leader = planner.measurer.store.leadership().borrow().leader.clone();
    if !is_local || leader.as_ref() != Some(&planner.replica_id) {
        plan.leader = if is_local { leader } else { None };
        plan.notes.push(format!("only a port-forward to the leader can check whether Helm manages {workload}"));
        return;
    }
    let facts = planner.measurer.caches.member_facts();
    let can_answer =
        |name: &&String| facts.get(name.as_str()).is_some_and(|info| info.reachable == Reachability::Reachable);
    let share = (MAX_MEMBERS / plan.steps.len().max(1)).max(1);
    let members = plan.steps.iter().flat_map(|step| step.adds.iter().filter(can_answer).take(share));
    let answers = join_all(members.take(MAX_MEMBERS).map(|member| find_release(planner, member, workload))).await;
    if let Some(release) = answers.into_iter().flatten().next() {
        plan.warnings.push(format!(
            "{workload} belongs to {release}. While the rollout exists, helm upgrade fails with a conflict, or the agent reverts its change. Roll out the chart with the render command, or give Helm the same image."
        ));
    }
}

async fn find_release(planner: &Planner, member: &str, workload: &ObjectRef) -> Option<String> {
    let agents = planner.measurer.agent_queries(PLAN_TENANT);
    let query = agents.send(member, vec![ProviderQuery::HelmRelease(Box::new(workload.clone()))], clock::now());
    match tokio::time::timeout(TIMEOUT, query).await.ok()?.ok()?.pop()? {
        QueryResult::Finished(Verdict::Pass, release) if !release.is_empty() => {
            Some(format!("Helm release {} on cluster {member}", crds::truncate_middle(&release, MAX_RELEASE_CHARS)))
        }
        _ => None,
    }
}
