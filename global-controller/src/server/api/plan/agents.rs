//! Asks the agents what only they know: their permissions, the workload and its containers, whether it can have
//! a pod canary, and whether Helm, Argo CD or Flux manages it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crds::permissions::RequiredPermissions;
use crds::{
    CLUSTER_PLACEHOLDER, ClusterScopeRolloutSpec, HealthCheckExpr, IfMissing, Manifest, ManifestBundle, PayloadFinding,
    PayloadQuery, PlanResponse, PlannedContent, ProviderQuery, QueryResult, Scopes, Verdict, WaitingOnStatus, Workload,
    truncate_middle,
};
use futures::future::join_all;
use rollout_core::{Diagnosis, PreflightFinding, Reachability, RolloutName, ShortList, WaitingOn, named_clusters};
use tokio::time::timeout;

use super::diff::pod_canary::{Likelihood, UpdatedSets};
use super::payloads::PayloadReader;
use super::planner::Planner;
use crate::analysis::PLAN_TENANT;
use crate::common::clock;

/// The members that are asked. In a larger fleet, each step has its share.
const MAX_MEMBERS: usize = 32;
/// The time that a plan waits for its turn, and then for the answers.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The size of all outlines. Even when escaped, they fit in one line of an agent's stream.
const MAX_OUTLINE_BYTES: usize = 256 * 1024;
/// The length of a text from an agent.
const MAX_TEXT_CHARS: usize = 800;
const UNCHECKED: &str = "could not check the workload and the agent's permissions";

/// What an answer means for the plan.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Problem {
    Denied,
    Missing,
    NoPodCanary,
    GitOps,
    MaybeDenied,
    Unchecked,
    Helm,
}

/// The queries about one rollout.
pub(super) struct AgentCheck {
    /// The reference and the containers of `spec.workload`.
    workload: Option<Workload>,
    /// By the name of the variant. Empty if the payload is too large.
    queries: BTreeMap<String, PayloadQuery>,
    /// Whether another rollout may create the workload first.
    has_dependencies: bool,
    /// What the comparison of manifests has found. An agent gets only their outlines.
    pub updated_sets: UpdatedSets,
}

impl AgentCheck {
    /// This parses all manifests, so it must not run on the async runtime.
    pub fn new(spec: &ClusterScopeRolloutSpec, bundle: Option<&ManifestBundle>) -> Self {
        let queries = match &spec.workload {
            Some(workload) => {
                BTreeMap::from([(String::new(), build_workload_query(workload, &spec.health_check_exprs))])
            }
            None => build_manifest_queries(spec, bundle).unwrap_or_default(),
        };
        let workload = spec.workload.clone().map(|workload| Workload { set: Vec::new(), ..workload });
        Self { workload, queries, updated_sets: UpdatedSets::new(), has_dependencies: !spec.depends_on.is_empty() }
    }

    /// Returns the member whose agent changes the object of this member.
    fn find_agent<'a>(&self, planner: &'a Planner, member: &'a str) -> &'a str {
        let is_on_hub = self.workload.as_ref().is_some_and(|workload| !workload.location.is_member());
        if is_on_hub { &planner.measurer.caches.hub.hub_member_name } else { member }
    }

    /// Adds the findings to the plan, or the reason why there are none. `deadline_seconds` is the progress deadline.
    pub async fn run(
        &self,
        planner: &Planner,
        reader: &PayloadReader<'_>,
        scopes: &Scopes,
        deadline_seconds: i64,
        plan: &mut PlanResponse,
    ) {
        if !plan.steps.is_empty()
            && let Err(reason) = self.ask_members(planner, reader, scopes, deadline_seconds, plan).await
        {
            plan.warnings.push(format!("{UNCHECKED}: {reason}"));
        }
    }

    async fn ask_members(
        &self,
        planner: &Planner,
        reader: &PayloadReader<'_>,
        scopes: &Scopes,
        deadline_seconds: i64,
        plan: &mut PlanResponse,
    ) -> Result<(), String> {
        let leader = planner.measurer.store.leadership().borrow().leader.clone();
        // The hub has not admitted the rollout, so it can name another tenant's workload.
        reader.authorize(scopes, None).await.map_err(|(_, reason)| reason)?;
        if !reader.is_local || leader.as_ref() != Some(&planner.replica_id) {
            plan.leader = leader.filter(|_| reader.is_local);
            return Err("that needs a port-forward to the leader".to_owned());
        }
        let _permit =
            timeout(TIMEOUT, planner.preflight_permits.acquire()).await.or(Err("too many plans are running"))?;
        let members = self.sample_members(planner, plan);
        let asked: Vec<_> =
            members.iter().map(|member| self.ask_member(planner, member, deadline_seconds, plan)).collect();
        let answers = join_all(asked).await;
        self.report(members.into_iter().zip(answers).collect(), plan);
        Ok(())
    }

    /// Returns the first reachable member of each step, then the second, and so on.
    fn sample_members(&self, planner: &Planner, plan: &PlanResponse) -> Vec<String> {
        let facts = planner.measurer.caches.member_facts();
        let can_answer = |name: &&String| {
            facts.get(self.find_agent(planner, name)).is_some_and(|info| info.reachable == Reachability::Reachable)
        };
        let mut members: Vec<_> = plan
            .steps
            .iter()
            .flat_map(|step| step.adds.iter().filter(can_answer).take(MAX_MEMBERS).enumerate())
            .collect();
        members.sort_by_key(|(position, _)| *position);
        members.into_iter().take(MAX_MEMBERS).map(|(_, name)| name.clone()).collect()
    }

    async fn ask_member(
        &self,
        planner: &Planner,
        member: &str,
        deadline_seconds: i64,
        plan: &PlanResponse,
    ) -> Result<PayloadFinding, String> {
        let content = find_content(plan, member).ok_or("no variant matches")?;
        let query = self.queries.get(&content.variant).ok_or("the payload has too many objects or RBAC rules")?;
        let mut query = query.clone();
        if let PayloadQuery::Images { object, rollout, .. } | PayloadQuery::Fields { object, rollout, .. } = &mut query
        {
            object.name = object.name.replace(CLUSTER_PLACEHOLDER, member);
            rollout.clone_from(&plan.name);
        }
        if let PayloadQuery::Fields { deadline_seconds: deadline, .. } = &mut query {
            *deadline = deadline_seconds;
        }
        if let PayloadQuery::Images { images, .. } = &mut query {
            // The plan lists the images of other kinds as fields.
            let requested = self.workload.iter().flat_map(|workload| workload.images.clone());
            *images = requested.chain(content.images.clone()).collect();
        }
        let agents = planner.measurer.agent_queries(PLAN_TENANT);
        let sent =
            agents.send(self.find_agent(planner, member), vec![ProviderQuery::Payload(Box::new(query))], clock::now());
        let results = timeout(TIMEOUT, sent).await.or(Err("the agent did not respond"))?;
        match results.map_err(|error| error.to_string())?.pop() {
            Some(QueryResult::Finished(Verdict::Pass, json)) => {
                serde_json::from_str(&json).map_err(|error| error.to_string())
            }
            Some(QueryResult::Failed(reason) | QueryResult::Unavailable(reason)) => Err(reason),
            _ => Err("the agent sent no result".to_owned()),
        }
    }

    fn report(&self, answers: BTreeMap<String, Result<PayloadFinding, String>>, plan: &mut PlanResponse) {
        if answers.len() < plan.members {
            let counts = format!("{} of {} clusters", plan.members - answers.len(), plan.members);
            plan.notes.push(format!("{UNCHECKED} on {counts}: plan asks at most {MAX_MEMBERS} reachable agents"));
        }
        let mut groups: BTreeMap<_, Vec<String>> = BTreeMap::new();
        let mut missing = 0;
        for (member, answer) in answers {
            if let Some((problem, text)) = self.find_problem(answer, &member, plan) {
                missing += usize::from(problem == Problem::Missing);
                let text = truncate_middle(&text, MAX_TEXT_CHARS).replace(char::is_control, " ");
                groups.entry((problem, text)).or_default().push(member);
            }
        }
        let skips =
            missing < plan.members && self.workload.as_ref().is_some_and(|one| one.if_missing == IfMissing::Skip);
        let rejected = WaitingOn::Rejected { members: ShortList::default() };
        let absent = WaitingOn::WorkloadMissing { members: ShortList::default(), workload: String::new() };
        let no_canary =
            WaitingOn::Preflight { finding: PreflightFinding::PodCanaryUnsupported, diagnosis: Diagnosis::default() };
        let reverted = WaitingOn::ManagedByGitOps { members: ShortList::default() };
        for ((problem, text), members) in groups {
            let clusters = named_clusters(&members);
            match problem {
                Problem::Denied => add_hold(&rejected, &text, &members, plan),
                Problem::NoPodCanary => add_hold(&no_canary, &text, &members, plan),
                Problem::GitOps => add_hold(&reverted, &text, &members, plan),
                Problem::Missing if skips => plan.warnings.push(format!("a run would skip {clusters}: {text}")),
                Problem::Missing if !self.has_dependencies => add_hold(&absent, &text, &members, plan),
                Problem::Missing | Problem::MaybeDenied => plan.warnings.push(format!("a run may hold on {clusters}: {text}")),
                Problem::Unchecked => plan.warnings.push(format!("{UNCHECKED} on {clusters}: {text}")),
                Problem::Helm => plan.warnings.push(format!(
                    "{text} on {clusters}. While the rollout exists, helm upgrade fails with a conflict, or the agent reverts its change. Roll out the chart with the render command, or give Helm the same image."
                )),
            }
        }
    }

    fn find_problem(
        &self,
        answer: Result<PayloadFinding, String>,
        member: &str,
        plan: &PlanResponse,
    ) -> Option<(Problem, String)> {
        let object = self.workload.as_ref().map(Workload::object).unwrap_or_default();
        match answer {
            Err(reason) => Some((Problem::Unchecked, reason)),
            Ok(PayloadFinding::Allowed) => None,
            Ok(PayloadFinding::NoPodCanary(obstacles)) => {
                let updated = self.updated_sets.get(member)?;
                let problems = obstacles.into_iter().filter_map(|(set, text)| match updated.get(&set)? {
                    Likelihood::Certain => Some((Problem::NoPodCanary, text)),
                    Likelihood::Possible => Some((
                        Problem::MaybeDenied,
                        format!("if {set} changes, {}: {text}", crds::Reason::PodCanaryUnsupported),
                    )),
                });
                problems.min()
            }
            Ok(PayloadFinding::Denied(message)) => Some((Problem::Denied, message)),
            Ok(PayloadFinding::MaybeDenied(message)) => Some((Problem::MaybeDenied, message)),
            Ok(PayloadFinding::Missing) => Some((Problem::Missing, format!("{object} does not exist"))),
            Ok(PayloadFinding::Found { containers, release, conflict, obstacle }) => {
                let content = find_content(plan, member)?;
                let wanted: BTreeSet<_> = self.workload.as_ref()?.images.keys().chain(content.images.keys()).collect();
                if let Some(name) = wanted.iter().find(|name| !containers.contains(**name)) {
                    let text =
                        format!("{object} has no container '{name}'; its containers are {}", containers.join(", "));
                    return Some((Problem::Missing, text));
                }
                let has_canary =
                    plan.steps.iter().any(|step| step.pods.is_some() && step.adds.iter().any(|name| name == member));
                // The configuration for a pod canary includes that for the images.
                match (obstacle, conflict) {
                    (Some(obstacle), _) if has_canary => Some((Problem::NoPodCanary, obstacle)),
                    (_, Some(conflict)) => Some((Problem::GitOps, conflict)),
                    _ if wanted.is_empty() => None,
                    _ => Some((Problem::Helm, format!("{object} belongs to Helm release {}", release?))),
                }
            }
        }
    }
}

fn build_workload_query(workload: &Workload, checks: &[HealthCheckExpr]) -> PayloadQuery {
    let object = workload.object();
    let sets_only_images = workload.set.iter().all(|field| object.is_cron_job() && field.container(&object).is_some());
    if !sets_only_images {
        let has_health_check = HealthCheckExpr::find(checks, &object).is_some();
        return PayloadQuery::Fields {
            object,
            rollout: String::new(),
            set: workload.set.clone(),
            has_health_check,
            deadline_seconds: 0,
        };
    }
    // Each member gets its own images.
    PayloadQuery::Images { object, rollout: String::new(), images: BTreeMap::new() }
}

fn build_manifest_queries(
    spec: &ClusterScopeRolloutSpec,
    bundle: Option<&ManifestBundle>,
) -> Option<BTreeMap<String, PayloadQuery>> {
    // The spec is not validated yet, so the number of variants needs a bound.
    let mut variants: BTreeMap<_, Vec<String>> =
        spec.variants.iter().take(MAX_MEMBERS).map(|variant| (variant.name.clone(), Vec::new())).collect();
    if variants.is_empty() {
        variants.insert(String::new(), Vec::new());
    }
    let mut remaining = MAX_OUTLINE_BYTES;
    for manifest in spec.manifests.iter().cloned().map(Ok).chain(bundle.into_iter().flat_map(ManifestBundle::manifests))
    {
        let manifest: Manifest = manifest.ok()?;
        if manifest.is_excluded_hook() {
            continue;
        }
        let own: Vec<_> = variants.iter_mut().filter(|(name, _)| manifest.is_in_variant(name)).collect();
        let json = RequiredPermissions::outline(manifest).0.to_string();
        remaining = remaining.checked_sub(json.len())?;
        for (_, outlines) in own {
            outlines.push(json.clone());
        }
    }
    Some(variants.into_iter().map(|(name, outlines)| (name, PayloadQuery::Manifests(outlines))).collect())
}

fn find_content<'a>(plan: &'a PlanResponse, member: &str) -> Option<&'a PlannedContent> {
    plan.delivers.iter().find(|content| content.members.iter().any(|name| name == member))
}

/// Adds a hold with the reason and the next steps that a run would have.
fn add_hold(waiting: &WaitingOn, text: &str, members: &[String], plan: &mut PlanResponse) {
    let mut hold = WaitingOnStatus::new(waiting.reason(), format!("On {}: {text}", named_clusters(members)));
    hold.next_steps = waiting.next_steps(&RolloutName::from(&plan.name));
    let first_step = plan.steps.iter().find(|step| !step.adds.is_empty());
    if plan.waiting_on.is_none() && first_step.is_some_and(|step| members.iter().any(|name| step.adds.contains(name))) {
        plan.waiting_on = Some(hold.clone());
    } else {
        plan.warnings.push(format!("a run would hold: {}: {}", hold.reason, hold.message_with_steps()));
    }
    plan.needs_action.get_or_insert(hold);
}

#[cfg(test)]
mod tests {
    use crds::Reason;
    use serde_json::{Value, json};

    use super::*;
    use crate::testing::objects::{checkout, config_map, set};

    fn found(container: &str) -> PayloadFinding {
        PayloadFinding::Found { containers: vec![container.to_owned()], release: None, conflict: None, obstacle: None }
    }

    fn report(spec: &Value, answers: [Result<PayloadFinding, String>; 2]) -> PlanResponse {
        let members = vec!["m1".to_owned(), "m2".to_owned()];
        let delivers = vec![PlannedContent { members: members.clone(), ..PlannedContent::default() }];
        let step = json!({"number": 1, "weight": 50, "members": 1, "adds": ["m1"], "pods": 1, "maxConcurrency": 1,
                          "maxFailures": 0, "maxUnreachable": 0, "pauseSeconds": 0});
        let steps = vec![serde_json::from_value(step).unwrap()];
        let mut plan = PlanResponse { members: 2, delivers, steps, ..PlanResponse::default() };
        let check = AgentCheck::new(&checkout(&json!({"spec": spec})).spec, None);
        check.report(members.into_iter().zip(answers).collect(), &mut plan);
        plan
    }

    #[test]
    fn only_a_certain_hold_needs_action() {
        let skip = json!({"workload": {"ifMissing": "Skip"}});
        for (spec, findings, expected) in [
            (json!({}), [found("app"), found("web")], Some(Reason::WorkloadMissing)),
            (json!({}), [found("app"), PayloadFinding::Denied("no".into())], Some(Reason::Rejected)),
            (json!({}), [found("app"), PayloadFinding::MaybeDenied("no".into())], None),
            (skip.clone(), [found("app"), PayloadFinding::Missing], None),
            (skip, [found("web"), PayloadFinding::Missing], Some(Reason::WorkloadMissing)),
        ] {
            let plan = report(&spec, findings.map(Ok));
            assert!(!plan.warnings.is_empty());
            assert!(plan.needs_action.iter().all(|hold| !hold.next_steps.is_empty()));
            assert_eq!(plan.needs_action.map(|hold| hold.reason), expected, "{:?}", plan.warnings);
        }
    }

    #[test]
    fn rule_89_obstacle_counts_only_on_a_cluster_with_a_pod_canary() {
        let held = |conflict: Option<&str>| PayloadFinding::Found {
            containers: vec!["app".to_owned()],
            release: None,
            conflict: conflict.map(str::to_owned),
            obstacle: Some("no".to_owned()),
        };
        for (findings, expected) in [
            ([held(Some("reverted")), found("app")], Some(Reason::PodCanaryUnsupported)),
            ([found("app"), held(None)], None),
            ([found("app"), held(Some("reverted"))], Some(Reason::ManagedByGitOps)),
        ] {
            assert_eq!(report(&json!({}), findings.map(Ok)).needs_action.map(|hold| hold.reason), expected);
        }
    }

    #[test]
    fn rule_89_live_obstacle_counts_only_for_a_stateful_set_that_changes() {
        let set = crds::ObjectRef { kind: "StatefulSet".into(), ..Default::default() };
        let mut check = AgentCheck::new(&checkout(&json!({})).spec, None);
        for (member, likelihood) in [("m1", Likelihood::Certain), ("m2", Likelihood::Possible)] {
            check.updated_sets.insert(member.to_owned(), BTreeMap::from([(set.clone(), likelihood)]).into());
        }
        let problems = ["m1", "m2", "m3"].map(|member| {
            let finding = PayloadFinding::NoPodCanary(vec![(set.clone(), "no".to_owned())]);
            check.find_problem(Ok(finding), member, &PlanResponse::default()).map(|(problem, _)| problem)
        });
        assert_eq!(problems, [Some(Problem::NoPodCanary), Some(Problem::MaybeDenied), None]);
    }

    #[test]
    fn failed_check_is_reported_on_one_line() {
        let plan = report(&json!({}), [Ok(found("app")), Err("a\nb".into())]);
        assert_eq!(plan.warnings, [format!("{UNCHECKED} on cluster m2: a b")]);
        assert_eq!(plan.needs_action, None);
    }

    #[test]
    fn agent_gets_only_the_outlines_of_its_variant() {
        let manifest = set(config_map("red"), "metadata.annotations", json!({crds::VARIANTS_ANNOTATION: "prod"}));
        let spec = json!({"workload": null, "manifests": [manifest], "variants": [{"name": "qa"}, {"name": "prod"}]});
        let queries = build_manifest_queries(&checkout(&json!({"spec": spec})).spec, None).unwrap();
        assert_eq!(queries["qa"], PayloadQuery::Manifests(Vec::new()));
        let query = ProviderQuery::Payload(Box::new(queries["prod"].clone()));
        let json = json!(query).to_string();
        assert!(json.contains("ConfigMap") && !json.contains("color"), "{json}");
        assert_eq!(serde_json::from_str::<ProviderQuery>(&json).unwrap(), query);
    }
}
