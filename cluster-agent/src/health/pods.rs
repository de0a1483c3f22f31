//! Lists the pods of workloads, and keeps what they say about availability and restarts.

use std::collections::BTreeSet;

use crds::WorkloadBaseline;
use k8s_openapi::api::apps::v1::ReplicaSet;
use k8s_openapi::api::core::v1::{ContainerStatus, Pod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt as _};
use serde::Serialize;

use super::causes::{awaits_first_pull, describe_unready_pod, format_exit, phase, restarts_always};
use super::evidence::{FailedPod, container_statuses, waiting_reason};
use super::footprint::{ARGO_ROLLOUT_SELECTOR, Footprint, PodSet};
use super::nodes;
use super::progress::PodCounts;
use super::running_build::RunningBuild;
use crate::cluster::list::{OnOversized, list_mapped};
use crate::cluster::pods::CLEAN_EXITS_ANNOTATION;
use crate::cluster::{Error, pods, resource, watch_scopes, workload};
use crate::common::clock::now;

/// How long a working node may take to create the sandbox of a pod, or to remove a pod after its grace period.
const STUCK_SECONDS: i64 = 120;
/// The shortest run of a container that has served before a clean exit. Without a readiness probe, a container is ready
/// even if it exits at once.
const MIN_SERVED_SECONDS: i64 = 10;
/// The same before an exit with an error. An application can wait this long for a dependency before it gives up.
const MIN_SERVED_SECONDS_BEFORE_ERROR: i64 = 45;
/// The default `terminationGracePeriodSeconds`.
const DEFAULT_GRACE_SECONDS: i64 = 30;
/// The kubelet's shortest back-off.
const BACK_OFF_SECONDS: i64 = 10;
/// The maximum length of the scheduler's message.
const MAX_REASON_CHARS: usize = 160;

/// Whether a pod serves, and why not.
#[derive(Debug, Serialize)]
pub(super) enum Availability {
    Ready,
    /// The pod is not ready, and nor are this many of its containers.
    Unready(usize),
    /// Scheduling or the node keeps the containers from starting, as this text says.
    Blocked(String),
    Terminating,
    Ended,
}

impl Availability {
    fn of(pod: &Pod, created_at: i64) -> Self {
        let now = now().0.as_second();
        let is_false = |kind| pods::find_condition(pod, kind).filter(|condition| condition.status == "False");
        let containers = pod.status.iter().flat_map(|status| status.container_statuses.iter().flatten());
        let lacks_sandbox = is_false("PodReadyToStartContainers").is_some() || containers.clone().next().is_none();
        let name = pod.name_any();
        let node = pods::node_name(pod).map(|node| format!(" on node '{node}'")).unwrap_or_default();
        // A pod on a lost node never finishes terminating.
        let is_lost = to_seconds(pod.metadata.deletion_timestamp.as_ref()).is_some_and(|at| at + STUCK_SECONDS < now);
        if is_lost || matches!(phase(pod), "Failed" | "Succeeded") {
            Self::Ended
        } else if pods::is_terminating(pod) {
            Self::Terminating
        } else if pods::ready_condition(pod).is_some() {
            Self::Ready
        } else if let Some(unscheduled) = is_false("PodScheduled") {
            // The first sentence has the cause, and the others are about preemption.
            let reason = unscheduled.message.iter().flat_map(|message| message.split(". ")).next().unwrap_or_default();
            Self::Blocked(format!("pod '{name}' cannot be scheduled{node}: {reason:.MAX_REASON_CHARS$}"))
        } else if phase(pod) == "Pending" && lacks_sandbox && created_at + STUCK_SECONDS < now {
            Self::Blocked(format!("pod '{name}' cannot start{node}"))
        } else {
            Self::Unready(containers.filter(|container| !container.ready).count())
        }
    }
}

/// What a pod says about its health. Times are in Unix seconds.
#[derive(Debug, Serialize)]
pub struct PodFacts {
    pub(super) name: String,
    /// The hash of the pod's template, or an empty string if it has none.
    pub template: String,
    pub(super) created_at: i64,
    pub(super) availability: Availability,
    /// The grace period of a terminating pod, or 0.
    grace_seconds: i64,
    /// The time at which the pod last became ready or unready, or else was created.
    pub(super) changed_at: i64,
    /// Whether the kubelet cannot create a container, for example without its image or its Secret.
    pub(super) cannot_start: bool,
    /// Whether the reason is a failed pull.
    pub(super) awaits_image: bool,
    /// The node that the pod runs on or was created for.
    pub(super) node: Option<String>,
    /// The containers that have terminated at least once.
    pub(super) containers: Vec<Restarts>,
    /// The init containers that have completed after a restart. They cannot crash again, so `containers` omits them.
    pub(super) completed_inits: Vec<CompletedInit>,
    pub(super) unready: Option<Box<FailedPod>>,
    /// What the containers have started.
    pub(super) builds: Vec<RunningBuild>,
}

/// An init container that has completed after a restart.
#[derive(Debug, Serialize)]
pub(super) struct CompletedInit {
    pub(super) name: String,
    pub(super) restarts: i32,
    /// The start of the run that completed.
    pub(super) started_at: i64,
}

impl CompletedInit {
    /// Ignores `lastState`, because the kubelet removes the earlier runs of an init container.
    fn of(container: &ContainerStatus) -> Option<Self> {
        let exit = container.state.as_ref()?.terminated.as_ref()?;
        if exit.exit_code != 0 || container.restart_count == 0 {
            return None;
        }
        let started_at = to_seconds(exit.started_at.as_ref())?;
        Some(Self { name: container.name.clone(), restarts: container.restart_count, started_at })
    }
}

/// A container that has terminated at least once.
#[allow(clippy::struct_excessive_bools)] // The flags are independent observations.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Restarts {
    /// The UID of the pod and the name of the container.
    pub(super) id: String,
    /// The number of terminations, including one that the kubelet has not restarted yet.
    pub(super) terminations: i32,
    pub(super) terminated_at: i64,
    /// The seconds for which the container ran before its last termination.
    pub(super) lifetime: i64,
    /// Whether the container was last stopped by a reboot of its node.
    pub(super) was_lost: bool,
    pub(super) running_since: Option<i64>,
    pub(super) is_ready: bool,
    pub(super) name: String,
    pub(super) exit_code: i32,
    /// Whether the container was ready for a while before its last termination.
    pub(super) has_served: bool,
    /// The time of the termination or the start that followed it, until the container has been ready again.
    pub(super) restarting_since: Option<i64>,
    /// Whether the kubelet is delaying the restart, or has delayed it.
    pub(super) has_backed_off: bool,
    /// Whether the container restarts by design, or as it did before the update.
    pub(super) is_excused: bool,
    /// Whether the container has only exited while its pod was starting, about as often as in the old pods.
    pub(super) starts_as_before: bool,
    /// Whether nothing shows if the container restarts by design.
    pub(super) is_inconclusive: bool,
    pub(super) description: String,
    /// The command that prints the log of the termination, while the pod exists.
    pub(super) log_command: String,
    pub(super) pod: Box<FailedPod>,
}

impl PodFacts {
    /// Summarizes a pod.
    pub fn of(pod: &Pod) -> Self {
        let status = pod.status.as_ref();
        let init = status.into_iter().flat_map(|status| status.init_container_statuses.iter().flatten());
        let unfinished = init.clone().filter(|container| {
            container.state.as_ref().and_then(|state| state.terminated.as_ref()).is_none_or(|exit| exit.exit_code != 0)
        });
        let containers = status.into_iter().flat_map(|status| status.container_statuses.iter().flatten());
        let created_at = to_seconds(pod.metadata.creation_timestamp.as_ref()).unwrap_or_default();
        let availability = Availability::of(pod, created_at);
        let mut restarts = Vec::new();
        if !matches!(availability, Availability::Terminating | Availability::Ended) {
            restarts.extend(unfinished.chain(containers).filter_map(|container| Restarts::of(pod, container)));
        }
        let ready = pods::find_condition(pod, "Ready");
        Self {
            name: pod.name_any(),
            changed_at: to_seconds(ready.and_then(|ready| ready.last_transition_time.as_ref())).unwrap_or(created_at),
            cannot_start: container_statuses(pod).any(cannot_be_created),
            awaits_image: container_statuses(pod).any(awaits_first_pull),
            template: pods::template_hash(pod).cloned().unwrap_or_default(),
            created_at,
            availability,
            grace_seconds: pod.metadata.deletion_grace_period_seconds.unwrap_or(0),
            node: pods::node_name(pod),
            containers: restarts,
            completed_inits: init.filter_map(CompletedInit::of).collect(),
            unready: describe_unready_pod(pod),
            builds: RunningBuild::list(pod),
        }
    }

    pub(super) fn is_ready(&self) -> bool {
        matches!(self.availability, Availability::Ready)
    }

    /// Returns true if only the pod's containers decide whether it is ready.
    pub(super) fn is_placed(&self) -> bool {
        matches!(self.availability, Availability::Ready | Availability::Unready(_))
    }

    /// Returns true if the pod is terminating, and may serve its connections for longer than by default.
    pub fn drains_slowly(&self) -> bool {
        matches!(self.availability, Availability::Terminating) && self.grace_seconds > DEFAULT_GRACE_SECONDS
    }

    /// Returns true if the pod is terminating or has ended.
    pub fn is_leaving(&self) -> bool {
        matches!(self.availability, Availability::Terminating | Availability::Ended)
    }
}

fn cannot_be_created(container: &ContainerStatus) -> bool {
    !matches!(waiting_reason(container), None | Some("" | "ContainerCreating" | "PodInitializing" | "CrashLoopBackOff"))
}

impl Restarts {
    fn of(pod: &Pod, container: &ContainerStatus) -> Option<Self> {
        let state = container.state.as_ref()?;
        let exit = state.terminated.as_ref().or_else(|| container.last_state.as_ref()?.terminated.as_ref())?;
        let terminated_at = to_seconds(exit.finished_at.as_ref())?;
        // A container that could not start has a start time of 1970.
        let started_at = to_seconds(exit.started_at.as_ref()).filter(|at| *at > 0);
        let reason = exit.reason.as_deref().unwrap_or("Error");
        let name = &container.name;
        let pod_name = pod.name_any();
        let lifetime = terminated_at - started_at.unwrap_or(terminated_at);
        let was_lost = matches!(reason, "Unknown" | "ContainerStatusUnknown");
        let running_since = state.running.as_ref().and_then(|running| to_seconds(running.started_at.as_ref()));
        // The condition of a pod that is never ready has been false since before its container started.
        let ready_until =
            pods::find_condition(pod, "Ready").and_then(|one| to_seconds(one.last_transition_time.as_ref()));
        let min_seconds = if exit.exit_code == 0 { MIN_SERVED_SECONDS } else { MIN_SERVED_SECONDS_BEFORE_ERROR };
        let is_restarting = !container.ready && running_since.is_none_or(|since| ready_until <= Some(since + 1));
        let has_served = (container.ready || ready_until > started_at) && lifetime >= min_seconds && !was_lost;
        let may_be_by_design = has_served && exit.exit_code == 0;
        let mut exit_text = format_exit(exit);
        if may_be_by_design {
            exit_text =
                format!("{exit_text}; set the pod annotation {CLEAN_EXITS_ANNOTATION}=true if it exits by design");
        }
        Some(Self {
            name: name.clone(),
            exit_code: exit.exit_code,
            has_served,
            restarting_since: is_restarting.then(|| running_since.unwrap_or(terminated_at)),
            has_backed_off: running_since >= Some(terminated_at + BACK_OFF_SECONDS)
                || waiting_reason(container) == Some("CrashLoopBackOff"),
            is_excused: may_be_by_design && pods::allows_clean_exits(&pod.metadata),
            starts_as_before: false,
            is_inconclusive: false,
            id: format!("{}/{name}", pod.uid().unwrap_or_default()),
            terminations: container.restart_count.saturating_add(state.running.is_none().into()),
            terminated_at,
            lifetime,
            was_lost,
            running_since,
            is_ready: container.ready,
            pod: FailedPod::new(pod, Some(name.as_str())),
            description: format!(
                "pod '{pod_name}' has container '{name}' with restart count {}, last terminated with {exit_text}",
                container.restart_count
            ),
            log_command: crds::command!(
                "kubectl logs -n {namespace} {pod_name} -c {name} --previous",
                pod_name,
                name,
                namespace = pod.namespace().unwrap_or_default()
            ),
        })
    }
}

fn to_seconds(time: Option<&Time>) -> Option<i64> {
    time.map(|time| time.0.as_second())
}

/// Lists the pods that are judged, and the old pods that are ignored for their earlier faults. Those may still serve.
pub async fn list_pods_and_ignored(client: &Client, set: &PodSet) -> Result<(Vec<PodFacts>, Vec<PodFacts>), Error> {
    let all = list_pods(client, &PodSet { ignored_pods: BTreeSet::new(), ..set.clone() }).await?;
    Ok(all.into_iter().partition(|pod| !set.ignored_pods.contains(&pod.name)))
}

/// Returns the pod sets of all workloads. Call [`Footprint::retain_readable`] first.
pub async fn read_pod_sets(client: &Client, footprint: &Footprint) -> Result<Vec<PodSet>, Error> {
    let mut pod_sets = footprint.pod_sets.clone();
    for target in &footprint.managed {
        if let Some(live) = workload::read(client, target).await? {
            let live = nodes::exclude_unusable(client, &target.namespace, live, now().0.as_millisecond()).await?;
            let set = PodSet::of_workload(&target.namespace, &target.name, &live);
            pod_sets.extend(set.map(|set| PodSet { is_judged_by_agent: false, ..set }));
        }
    }
    let namespaces: BTreeSet<&String> = footprint.argo_rollouts.iter().map(|target| &target.namespace).collect();
    for namespace in namespaces {
        let replica_sets = list_argo_replica_sets(client, namespace).await?;
        for target in footprint.argo_rollouts.iter().filter(|target| target.namespace == *namespace) {
            let counts = count_argo_rollout_pods(&target.name, &replica_sets);
            pod_sets.push(PodSet { counts, ..PodSet::of_argo_rollout(target) });
        }
    }
    Ok(pod_sets)
}

/// A `ReplicaSet` of an Argo Rollout, which the agent may not read itself.
#[derive(Serialize)]
struct ArgoReplicaSet {
    rollout: String,
    revision: i32,
    counts: PodCounts,
}

async fn list_argo_replica_sets(client: &Client, namespace: &str) -> Result<Vec<ArgoReplicaSet>, Error> {
    watch_scopes::mark_unwatched();
    let api: Api<ReplicaSet> = Api::namespaced(client.clone(), namespace);
    let summarize = |replica_set: ReplicaSet| {
        let rollout = replica_set.owner_references().iter().find(|owner| owner.kind == "Rollout")?.name.clone();
        let number = |key| replica_set.annotations().get(key)?.parse::<i32>().ok();
        let status = replica_set.status.as_ref()?;
        let counts = PodCounts {
            template: replica_set.uid()?,
            desired: number("rollout.argoproj.io/desired-replicas")?,
            total: status.replicas,
            updated: status.replicas,
            available: status.available_replicas.unwrap_or(0),
        };
        Some(ArgoReplicaSet { rollout, revision: number("rollout.argoproj.io/revision")?, counts })
    };
    let parameters = ListParams::default().labels(ARGO_ROLLOUT_SELECTOR);
    list_mapped("list ReplicaSets", &api, parameters, OnOversized::Skip, summarize).await
}

fn count_argo_rollout_pods(rollout: &str, replica_sets: &[ArgoReplicaSet]) -> Option<PodCounts> {
    let owned = replica_sets.iter().filter(|set| set.rollout == rollout);
    let newest = owned.clone().max_by_key(|set| set.revision)?;
    let total = owned.clone().map(|set| set.counts.total).fold(0, i32::saturating_add);
    let available = owned.map(|set| set.counts.available).fold(0, i32::saturating_add);
    Some(PodCounts { total, available, ..newest.counts.clone() })
}

/// Returns true if a workload has outdated pods, other than from an update that was already stuck `before`.
pub async fn has_new_outdated_pods(client: &Client, set: &PodSet, before: &WorkloadBaseline) -> Result<bool, Error> {
    match set.counts.as_ref().map_or(0, PodCounts::outdated) {
        0 => Ok(false),
        outdated if outdated > before.outdated => Ok(true),
        _ => Ok(list_pods(client, set).await?.iter().any(|pod| !before.templates.contains(&pod.template))),
    }
}

/// Returns true if pods of a rejected revision still serve, or take the place of pods that served `before`.
///
/// Kubernetes keeps a surge pod that never started for as long as a restored pod is unready too. That pod does not count.
pub async fn has_rejected_pods(client: &Client, set: &PodSet, before: &WorkloadBaseline) -> Result<bool, Error> {
    if !has_new_outdated_pods(client, set, before).await? {
        return Ok(false);
    }
    if before.was_serving && set.counts.as_ref().is_some_and(|counts| counts.updated < counts.desired) {
        return Ok(true);
    }
    let pods = list_pods(client, set).await?;
    Ok(pods
        .iter()
        .any(|pod| matches!(pod.availability, Availability::Ready) && !before.templates.contains(&pod.template)))
}

/// Lists the pods of one workload, except those on its excluded nodes.
pub async fn list_pods(client: &Client, set: &PodSet) -> Result<Vec<PodFacts>, Error> {
    let api: Api<Pod> = Api::namespaced(client.clone(), &set.namespace);
    let is_excluded = |pod: &Pod| pods::node_name(pod).is_some_and(|node| set.excluded_nodes.contains(&node));
    let resource = resource("", "v1", "Pod", "pods");
    if !set.is_judged_by_agent {
        // An operator can add a pod without any change to an object that was read.
        watch_scopes::mark_unwatched();
    }
    let summarize = |pod: Pod| {
        let facts = (set.owns(&pod) && restarts_always(&pod) && !is_excluded(&pod)).then(|| PodFacts::of(&pod))?;
        if facts.is_ready() {
            // A container can restart without any change to the status of its workload.
            watch_scopes::record_read(&resource, &set.namespace, &facts.name, pod.metadata.resource_version.as_deref());
        } else if !facts.is_leaving() {
            watch_scopes::mark_unwatched();
        }
        Some(facts)
    };
    let parameters = ListParams::default().labels(&set.selector);
    let listed = list_mapped("list pods", &api, parameters, OnOversized::Skip, summarize).await;
    listed.inspect_err(|_| watch_scopes::mark_unwatched())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::fake_api_server::fake_api_server;

    #[tokio::test]
    async fn rule_85_argo_rollout_in_an_inventory_has_the_counts_of_its_replica_sets() {
        let replica_sets = [("web", "10", 2), ("web", "9", 3), ("other", "11", 7)].map(|(owner, revision, pods)| {
            let owner = json!({"apiVersion": "argoproj.io/v1alpha1", "kind": "Rollout", "name": owner, "uid": owner});
            let annotations =
                json!({"rollout.argoproj.io/revision": revision, "rollout.argoproj.io/desired-replicas": "4"});
            json!({"metadata": {"uid": revision, "annotations": annotations, "ownerReferences": [owner]},
                   "status": {"replicas": pods, "availableReplicas": pods - 1}})
        });
        let client = fake_api_server(move |request| (200, request.page(3, |index| replica_sets[index].to_string())));
        let entries = json!([{"id": "shop_web_argoproj.io_Rollout"}]);
        let footprint = Footprint::of_object(&json!({"status": {"inventory": {"entries": entries}}}));
        let sets = read_pod_sets(&client, &footprint).await.unwrap();
        let expected = PodCounts { template: "10".to_owned(), desired: 4, total: 5, updated: 2, available: 3 };
        assert_eq!(sets[0].counts, Some(expected));
    }
}
