//! Detects the progress that restarts a progress deadline (rule 85). No I/O.
//!
//! Only a new best count is progress. Pods that flap or are recreated return to a count that was reached before.

use crds::{Intent, UpdateProgress, WorkloadRecords, short_sha256};
use serde::Serialize;
use serde_json::Value;

use crate::cluster::workload::Workload;

/// The pod counts of a workload whose controller has observed its template.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct PodCounts {
    /// Identifies the workload and its template.
    pub template: String,
    /// The number of desired pods.
    pub desired: i32,
    /// The number of existing pods.
    pub total: i32,
    /// The number of pods with the template.
    pub updated: i32,
    /// The number of available pods with any template.
    pub available: i32,
}

impl PodCounts {
    pub(super) fn of_workload(live: &Workload) -> Option<Self> {
        let Workload { desired, total, updated, available, .. } = *live;
        // The counts of a canary must not become the best that its promotion has to beat.
        let limit = live.pod_limit.map(|limit| format!(" {limit}")).unwrap_or_default();
        let template = format!("{} {}{limit}", live.uid, live.template_hash);
        (live.observed_generation >= live.generation).then_some(Self { template, desired, total, updated, available })
    }

    /// Reads the counts of a custom resource that names them as a Deployment does.
    pub(super) fn of_custom_resource(object: &Value) -> Option<Self> {
        let count = |path: &str| i32::try_from(object.pointer(path)?.as_u64()?).ok();
        let total = count("/status/replicas")?;
        let template = object.pointer("/spec/template").unwrap_or(&object["metadata"]["generation"]);
        Some(Self {
            template: format!("{} {}", object["metadata"]["uid"], short_sha256(&template.to_string())),
            desired: count("/spec/replicas").unwrap_or(total),
            total,
            updated: count("/status/updatedReplicas").unwrap_or(0),
            available: count("/status/availableReplicas").or(count("/status/readyReplicas")).unwrap_or(0),
        })
    }

    /// Reads the counts of a workload in another cluster from its entry in the status of an Argo CD Application.
    ///
    /// Only the health message has counts: `2 out of 5 new pods have been updated`, or `3 old replicas are pending
    /// termination`. Each wording has its own best count. That of a `StatefulSet` stays at `1 pods to be ready`.
    pub(super) fn of_remote_workload(resource: &Value) -> Option<Self> {
        if resource["group"] != "apps"
            || resource["kind"] == "StatefulSet"
            || resource["health"]["status"] != "Progressing"
        {
            return None;
        }
        let mut template = format!("{} {}", resource["namespace"], resource["name"]);
        let mut numbers = Vec::new();
        for word in resource["health"]["message"].as_str()?.split(' ') {
            match word.parse::<i32>() {
                Ok(number) => numbers.push(number),
                Err(_) => template.push_str(word),
            }
        }
        match numbers[..] {
            [updated, desired] => Some(Self { template, desired, total: updated, updated, available: 0 }),
            [remaining] => Some(Self { template, desired: 0, total: remaining, updated: 0, available: 0 }),
            _ => None,
        }
    }

    /// Returns the number of pods with another template.
    pub fn outdated(&self) -> i32 {
        self.total.saturating_sub(self.updated).max(0)
    }

    /// Adds the counts to the best ones so far. Returns true if that is progress.
    pub fn record(&self, intent: Intent, updates: &mut Vec<UpdateProgress>) -> bool {
        let id = short_sha256(&format!("{} {}", self.template, intent.as_str()));
        let outdated = self.outdated();
        let available = self.available.saturating_sub(outdated).max(0);
        let Some(best) = updates.iter_mut().find(|best| best.id == id) else {
            let has_begun = (outdated > 0 || available < self.desired) && updates.len() < WorkloadRecords::MAX_UPDATES;
            if has_begun {
                updates.push(UpdateProgress { id, desired: self.desired, updated: self.updated, available, outdated });
            }
            return has_begun;
        };
        // Scaling is no progress: a new node gets a pod of the new template, however broken that is.
        if self.desired != best.desired {
            best.updated = best.updated.saturating_add(self.desired.saturating_sub(best.desired).max(0));
            best.outdated = best.outdated.min(outdated);
            best.desired = self.desired;
        }
        let before = best.clone();
        best.updated = best.updated.max(self.updated);
        best.available = best.available.max(available);
        best.outdated = best.outdated.min(outdated);
        *best != before
    }
}

/// Returns whether each workload has as many available pods as a rolling update keeps by default, and one has any.
pub fn keeps_capacity(all: &[PodCounts]) -> bool {
    all.iter().any(|one| one.available > 0) && all.iter().all(|one| one.available >= one.desired - one.desired / 4)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rule_23_capacity_needs_three_quarters_of_each_workload_that_has_pods() {
        let keeps = |workloads: &[(i32, i32)]| {
            let counts = |&(desired, available): &(i32, i32)| PodCounts {
                template: String::new(),
                desired,
                total: desired,
                updated: 1,
                available,
            };
            keeps_capacity(&workloads.iter().map(counts).collect::<Vec<_>>())
        };
        assert!(keeps(&[(8, 6), (0, 0)]));
        assert!(!keeps(&[(8, 8), (3, 2)]));
        assert!(!keeps(&[(0, 0)]));
    }

    /// Returns `+` for each state that is progress. A state has the desired, existing, updated and available pods.
    fn follow(states: &[[i32; 4]]) -> String {
        let mut updates = Vec::new();
        let mark = |&[desired, total, updated, available]: &[i32; 4]| {
            let counts = PodCounts { template: String::new(), desired, total, updated, available };
            if counts.record(Intent::Apply, &mut updates) { '+' } else { '.' }
        };
        states.iter().map(mark).collect()
    }

    #[test]
    fn rule_85_each_replaced_pod_is_progress() {
        assert_eq!(follow(&[[3, 3, 3, 3], [3, 4, 1, 3], [3, 4, 1, 3], [3, 4, 2, 3], [3, 4, 3, 3]]), ".+.++");
        assert_eq!(follow(&[[3, 4, 1, 0], [3, 4, 2, 1], [3, 4, 3, 2]]), "+++", "the old pods are broken");
        assert_eq!(follow(&[[3, 3, 3, 0], [3, 3, 3, 1], [3, 3, 3, 2]]), "+++", "an installation");
        assert_eq!(follow(&[[90, 91, 45, 90], [10, 11, 5, 10], [10, 11, 6, 10]]), "+.+", "after a scale-down");
    }

    #[test]
    fn rule_85_remote_workload_has_the_counts_in_its_health_message() {
        let mut updates = Vec::new();
        let progress = ["1 of 3", "2 of 3", "1 of 3", "2 of 3", "3 of 4", "2 old", "1 old", "3 old"].map(|message| {
            let resource =
                serde_json::json!({"group": "apps", "health": {"status": "Progressing", "message": message}});
            PodCounts::of_remote_workload(&resource).unwrap().record(Intent::Apply, &mut updates)
        });
        assert_eq!(progress, [true, true, false, false, false, true, true, false]);
        assert_eq!(updates.len(), 2);
    }

    #[test]
    fn rule_85_pods_that_flap_or_are_recreated_are_no_progress() {
        assert_eq!(follow(&[[3, 3, 3, 1], [3, 3, 3, 2], [3, 3, 3, 1], [3, 3, 3, 2]]), "++..");
        assert_eq!(follow(&[[3, 3, 1, 2], [4, 3, 1, 2], [4, 4, 2, 2], [3, 3, 2, 1]]), "+...", "nodes are replaced");
        assert_eq!(follow(&[[3, 4, 1, 3], [3, 3, 0, 3], [3, 4, 1, 3], [3, 4, 1, 2], [3, 4, 1, 3]]), "+....");
    }
}
