//! Follows the restart counts of a revision's containers, ready or not (rule 28).
//!
//! A workload's status shows a crash briefly or not at all. The counts are kept in memory. After a restart, the agent
//! starts again from what the pods show.

use std::collections::{BTreeMap, BTreeSet};

use crds::{LOG_HINT, PodState, RecentCrash};

use super::evidence::FailedPod;
use super::pods::{PodFacts, Restarts};
use crate::cluster::assignment::truncate_message;

/// The number of crashes of one container that fails the member. Two can be a coincidence.
const MAX_CRASHES: i32 = 3;
/// The same for a container whose pod has never been ready, and may be waiting for a dependency. With the kubelet's back-off,
/// this allows more than a minute.
const MAX_STARTUP_CRASHES: i32 = 5;
/// How long a container must run for its earlier crashes to be forgotten. A memory leak can take hours.
const FORGET_SECONDS: i64 = 6 * 3600;
/// The shortest and the longest time for which a restarted container delays a step.
const OBSERVATION_SECONDS: [i64; 2] = [60, 600];
/// Crashes in no more than one of this many pods are routine, or caused by a node.
const ROUTINE_PODS_PER_CRASH: usize = 20;

/// A container that has terminated, and its crashes that count against the revision.
#[derive(Clone, Debug)]
struct Container {
    seen: Restarts,
    crashes: i32,
    was_ready: bool,
    /// Whether the container was already crashing before the update.
    is_chronic: bool,
    is_routine: bool,
}

impl Container {
    fn is_looping(&self) -> bool {
        self.has_reached_limit() && !self.seen.is_inconclusive
    }

    fn has_reached_limit(&self) -> bool {
        self.crashes >= if self.was_ready { MAX_CRASHES } else { MAX_STARTUP_CRASHES }
    }

    /// Returns whether the container has crashed, and has yet to clearly outlive its previous run.
    fn is_suspect(&self, now: i64) -> bool {
        let [shortest, longest] = OBSERVATION_SECONDS;
        let longest = if self.has_reached_limit() { FORGET_SECONDS } else { longest };
        let period = (self.seen.lifetime * 3 / 2).clamp(shortest, longest);
        self.crashes > 0 && self.seen.running_since.is_none_or(|since| now < since + period)
    }
}

/// The crashes of one revision on this cluster. Bounded by the number of its containers.
#[derive(Clone, Debug)]
pub struct Crashes {
    /// The time at which the update started, in Unix seconds.
    applied_at: i64,
    containers: BTreeMap<String, Container>,
    /// The crash of a pod that has been deleted since, until the member is healthy.
    pub deleted: Option<String>,
    /// Why the latest list of pods failed.
    list_error: Option<String>,
}

impl Crashes {
    /// Starts counting for an update that started at `applied_at`, in Unix seconds.
    pub fn new(applied_at: i64) -> Self {
        Self { applied_at, containers: BTreeMap::new(), deleted: None, list_error: None }
    }

    /// Updates the counts from the pods of each workload. Pods of an earlier template count only once the member
    /// `was_healthy`, which shows that the revision keeps them.
    pub fn observe(&mut self, workloads: &[Vec<PodFacts>], was_healthy: bool, now: i64) {
        let mut all = BTreeMap::new();
        for pods in workloads {
            let old_templates: BTreeSet<&String> =
                pods.iter().filter(|pod| pod.created_at < self.applied_at).map(|pod| &pod.template).collect();
            let mut containers = Vec::new();
            let mut counted_pods = 0;
            for pod in pods {
                let counts = was_healthy || !old_templates.contains(&pod.template);
                counted_pods += usize::from(counts);
                containers.extend(pod.containers.iter().map(|seen| self.count_crashes(pod, seen, counts)));
            }
            let suspects = containers.iter().filter(|container| container.is_suspect(now)).count();
            for mut container in containers {
                container.is_routine = container.seen.is_excused || suspects * ROUTINE_PODS_PER_CRASH <= counted_pods;
                all.insert(container.seen.id.clone(), container);
            }
        }
        if let Some(gone) = self.containers.values().find(|old| old.is_suspect(now) && !all.contains_key(&old.seen.id))
        {
            self.deleted = Some(gone.seen.description.clone());
        }
        self.containers = all;
        self.list_error = None;
    }

    /// Records that crashes could go unnoticed until the next [`Self::observe`].
    pub fn record_list_error(&mut self, error: &str) {
        self.list_error = Some(truncate_message(error));
    }

    fn count_crashes(&self, pod: &PodFacts, seen: &Restarts, counts: bool) -> Container {
        let before = self.containers.get(&seen.id);
        let is_whole_history_recent = pod.created_at >= self.applied_at.max(seen.terminated_at - FORGET_SECONDS);
        let just_before_update = self.applied_at - FORGET_SECONDS..self.applied_at;
        let is_chronic = before.map_or(just_before_update.contains(&seen.terminated_at), |before| before.is_chronic);
        let new = match before {
            _ if !counts || is_chronic || seen.was_lost || seen.terminated_at < self.applied_at => 0,
            Some(before) => seen.terminations.saturating_sub(before.seen.terminations),
            None if is_whole_history_recent => seen.terminations,
            None => 1,
        };
        let mut crashes = before.map_or(0, |before| before.crashes).saturating_add(new).max(0);
        let was_ready = before.is_some_and(|before| before.was_ready);
        // Without a readiness probe, a container is ready whenever it runs, although its pod waits for a sidecar.
        let is_ready = seen.is_ready && pod.is_ready();
        // The attempts of one successful start count once.
        let has_started =
            is_ready && !was_ready && seen.lifetime < OBSERVATION_SECONDS[0] && crashes < MAX_STARTUP_CRASHES;
        if seen.is_excused {
            crashes = 0;
        } else if has_started || seen.starts_as_before || seen.lifetime > FORGET_SECONDS {
            crashes = crashes.min(1);
        }
        Container { seen: seen.clone(), crashes, was_ready: was_ready || is_ready, is_chronic, is_routine: false }
    }

    fn find_worst(&self, now: i64) -> Option<&Container> {
        let suspects = self.containers.values().filter(|container| container.is_suspect(now) && !container.is_routine);
        suspects.max_by_key(|container| (container.is_looping(), container.crashes))
    }

    /// Returns the pod of the worst crash, or else an unready pod. Pods of the update with a faulty container come first.
    pub fn find_failed_pod(&self, workloads: &[Vec<PodFacts>], now: i64) -> Option<Box<FailedPod>> {
        if let Some(worst) = self.find_worst(now) {
            return Some(worst.seen.pod.clone());
        }
        let unready = workloads.iter().flatten().filter_map(|pod| Some((pod.created_at, pod.unready.as_ref()?)));
        let best = unready.max_by_key(|(at, pod)| (*at >= self.applied_at, pod.evidence.container.is_some(), *at));
        best.map(|(_, pod)| pod.clone())
    }

    /// Describes the worst crash that may still repeat, or else why one could go unnoticed.
    pub fn describe_recent(&self, now: i64) -> Option<RecentCrash> {
        let Some(worst) = self.find_worst(now) else {
            return self.list_error.clone().map(|message| RecentCrash { count: 0, message });
        };
        let message = format!("{}{LOG_HINT}{}", worst.seen.description, worst.seen.log_command);
        Some(RecentCrash { count: worst.crashes, message: truncate_message(&message) })
    }

    /// Describes a container whose restarts may be by design, and would otherwise fail the member. If the member `is_stalled`,
    /// that is any such container: among many workers, one is always restarting.
    pub fn describe_inconclusive(&self, is_stalled: bool, now: i64) -> Option<String> {
        let mut suspects = self.containers.values().filter(|one| one.seen.is_inconclusive && one.is_suspect(now));
        let container = suspects.find(|one| is_stalled || (one.has_reached_limit() && !one.is_routine))?;
        Some(format!("no earlier pod shows whether these restarts are normal: {}", container.seen.description))
    }

    /// Refines what the pods show at this moment. A container that restarts gets as long to start as a new one.
    pub fn refine_state(&self, state: Option<PodState>, now: i64) -> Option<PodState> {
        if self
            .containers
            .values()
            .any(|container| container.is_looping() && container.is_suspect(now) && !container.is_routine)
        {
            return Some(PodState::CrashLooping);
        }
        if state != Some(PodState::Crashing) {
            return state;
        }
        let restarting =
            self.containers.values().filter(|one| (one.crashes > 0 || one.seen.is_excused) && !one.seen.is_ready);
        let states = restarting.map(|container| {
            // After a short run, the container's own count soon decides.
            let is_short = container.seen.lifetime < OBSERVATION_SECONDS[0];
            if container.is_looping() {
                PodState::Crashing
            } else if container.is_routine || container.seen.is_inconclusive || is_short {
                PodState::Disrupted
            } else {
                PodState::Restarted
            }
        });
        states.max().or(state)
    }
}

#[cfg(test)]
#[path = "crashes_test.rs"]
mod tests;
