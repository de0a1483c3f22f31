//! The graph that `spec.dependsOn` forms between the rollouts on the hub (rule 60).

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use kube::ResourceExt as _;
use rollout_core::RolloutName;

use super::{HubCache, HubRollout};

/// Maximum number of rollouts that one search for a cycle visits. Any tenant can extend the graph, and every snapshot
/// searches it. A cycle beyond the limit is not reported, but its rollouts still wait for each other.
const MAX_VISITED: usize = 256;

impl HubCache {
    /// Returns the UIDs of the rollouts that depend directly on any of the named rollouts.
    pub fn dependents(&self, names: &BTreeSet<String>) -> Vec<String> {
        if names.is_empty() {
            return Vec::new();
        }
        let dependents = self
            .rollouts
            .values()
            .filter(|object| object.depends_on().iter().any(|name| names.contains(name.as_str())));
        dependents.filter_map(|object| object.metadata.uid.clone()).collect()
    }

    /// Returns the shortest path of names from `object` back to itself, or an empty path if there is none. `object`
    /// takes the place of the cached rollout with its name.
    pub fn find_cycle(&self, object: &HubRollout) -> Vec<RolloutName> {
        let start = RolloutName::from(object.name_any());
        let mut reached_from: BTreeMap<&RolloutName, &RolloutName> = BTreeMap::new();
        let mut queue = VecDeque::from([(&start, object.depends_on())]);
        while let Some((name, depends_on)) = queue.pop_front() {
            if depends_on.contains(&start) {
                let mut path = vec![start.clone()];
                path.extend(std::iter::successors(Some(name), |name| reached_from.get(*name).copied()).cloned());
                path.reverse();
                return path;
            }
            for next in depends_on {
                if reached_from.len() < MAX_VISITED
                    && !reached_from.contains_key(next)
                    && let Some(dependency) = self.rollouts.get(next.as_str())
                {
                    reached_from.insert(next, name);
                    queue.push_back((next, dependency.depends_on()));
                }
            }
        }
        Vec::new()
    }
}

#[cfg(test)]
#[path = "dependencies_test.rs"]
mod tests;
