//! Records the builds that pods run before an update (rule 30). No I/O.
//!
//! The agent never contacts a registry. It learns that a tag has moved when a pod with that tag reports another digest.

mod check;
pub mod pulled;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crds::{ContainerBuild, ImageBuild, ImageBuilds, WorkloadKind, WorkloadRecords};

pub use self::check::{Check, Verdict, applies_to, judge};
use super::footprint::PodSet;
use super::pods::PodFacts;
use super::running_build::{RunningBuild, without_digest};

/// Returns the value of [`ContainerBuild::workload`]. `kind` is `None` for a custom resource.
pub fn workload_key(kind: Option<WorkloadKind>, namespace: &str, name: &str) -> String {
    kind.map_or_else(|| format!("{namespace}/{name}"), |kind| format!("{kind} {namespace}/{name}"))
}

impl PodSet {
    /// Returns the value of [`ContainerBuild::workload`].
    pub fn key(&self) -> String {
        workload_key(self.kind, &self.namespace, &self.name)
    }
}

/// Returns the builds of a workload whose pods are about to be updated.
///
/// Each container also keeps the latest of its `earlier` records that has another image. If v3 is observed and aborted, a
/// rollback of v2 still needs the build of v1.
///
/// Pods that run a `rejected` build do not replace the record of their image.
pub fn record(
    earlier: &[ContainerBuild],
    rejected: &[ImageBuild],
    set: &PodSet,
    pods: &[PodFacts],
) -> Vec<ContainerBuild> {
    let workload = set.key();
    let mut builds = Vec::new();
    for (container, image) in &set.images {
        let tag = without_digest(image);
        let mut own = earlier.iter().filter(|build| build.workload == workload && build.container == *container);
        let same = own.clone().find(|build| build.image == tag);
        let current = record_container(set, container, pods);
        let is_pinned = same.is_some_and(|same| same.pinned_image().as_ref() == Some(image));
        if is_pinned || current.as_ref().is_some_and(|current| is_rejected(current, rejected)) {
            builds.extend(same.cloned());
        } else {
            builds.extend(current);
        }
        builds.extend(own.find(|build| build.image != tag).cloned());
    }
    builds
}

/// Returns true if most pods ran one of the `rejected` builds.
pub fn is_rejected(build: &ContainerBuild, rejected: &[ImageBuild]) -> bool {
    rejected.iter().any(|one| build.is_of_container(one) && build.digests.first() == Some(&one.digest))
}

/// Returns what the hub keeps of the records: the main build of each container, under its latest image.
pub fn summarize(builds: &[ContainerBuild]) -> ImageBuilds {
    let containers = builds.chunk_by(|one, next| one.workload == next.workload && one.container == next.container);
    let latest = containers.filter_map(<[_]>::first);
    ImageBuild::collect(latest.filter(|build| !build.local).filter_map(ContainerBuild::main_build))
}

/// Restores the records from the hub's copy, if they were lost or come from a backup. `sets` must not be updated yet.
pub fn recover(builds: &mut Vec<ContainerBuild>, missing: &[&ImageBuild], sets: &[PodSet]) {
    for &kept in missing {
        let ImageBuild { workload, container, image, digest, .. } = kept.clone();
        builds.retain(|build| !build.is_of_container(kept) || build.image != image);
        let template =
            sets.iter().find(|set| set.key() == workload).map(|set| set.template.clone()).unwrap_or_default();
        let digests = vec![digest];
        builds.insert(0, ContainerBuild { workload, container, image, digests, template, ..ContainerBuild::default() });
    }
    truncate(builds);
}

fn record_container(set: &PodSet, container: &str, pods: &[PodFacts]) -> Option<ContainerBuild> {
    // If `latest@sha256:…` is left from an earlier rollback, a fallback to `latest` needs that build.
    let image = without_digest(set.images.get(container)?);
    let mut running: Vec<_> = list_started(container, pods).collect();
    // If all pods have the current template, another image is the work of an admission policy.
    let is_rolling = set.counts.as_ref().is_none_or(|counts| counts.outdated() > 0);
    if is_rolling || running.iter().any(|(_, build)| without_digest(&build.image) == image) {
        running.retain(|(_, build)| without_digest(&build.image) == image);
    }
    let local = running.iter().all(|(_, build)| build.is_local);
    running.retain(|(_, build)| build.is_local == local);
    let pod_image = without_digest(&running.first()?.1.image);
    if image.len().max(pod_image.len()) > ContainerBuild::MAX_IMAGE_BYTES {
        return None;
    }
    // A pod that started after the tag was pushed again may already run the new build, so the majority decides, and
    // then the oldest pod.
    let mut ranks: BTreeMap<&String, (Reverse<usize>, i64)> = BTreeMap::new();
    for (pod, build) in &running {
        let (Reverse(ready), created_at) = ranks.entry(&build.digest).or_insert((Reverse(0), pod.created_at));
        *ready += usize::from(pod.is_ready());
        *created_at = pod.created_at.min(*created_at);
    }
    let mut digests: Vec<&String> = ranks.keys().copied().collect();
    digests.sort_by_key(|digest| ranks.get(digest));
    Some(ContainerBuild {
        workload: set.key(),
        container: container.to_owned(),
        image: image.to_owned(),
        pod_image: (pod_image != image).then(|| pod_image.to_owned()),
        digests: digests.into_iter().take(ContainerBuild::MAX_DIGESTS).cloned().collect(),
        local,
        template: set.template.clone(),
        ..ContainerBuild::default()
    })
}

/// Limits the records to what fits in an assignment. The first record of each container has precedence.
pub fn truncate(builds: &mut Vec<ContainerBuild>) {
    if builds.len() > WorkloadRecords::MAX_BUILDS {
        builds.dedup_by(|later, first| later.workload == first.workload && later.container == first.container);
        builds.truncate(WorkloadRecords::MAX_BUILDS);
    }
}

/// Marks the builds of the workloads that have another pod template now, or are gone. `sets` must list all workloads.
///
/// A rollback leaves the other workloads alone. It must not downgrade a database that the release never touched.
pub fn mark_replaced(builds: &mut [ContainerBuild], sets: &[PodSet]) {
    if builds.iter().all(|build| build.replaced) {
        return;
    }
    let templates: BTreeMap<String, &String> = sets.iter().map(|set| (set.key(), &set.template)).collect();
    for build in builds {
        build.replaced |= templates.get(&build.workload) != Some(&&build.template);
    }
}

/// Returns the pods that stay and have started a container, each with its build.
fn list_started<'a>(
    container: &'a str,
    pods: &'a [PodFacts],
) -> impl Iterator<Item = (&'a PodFacts, &'a RunningBuild)> {
    let staying = pods.iter().filter(|pod| !pod.is_leaving());
    staying.filter_map(move |pod| Some((pod, pod.builds.iter().find(|build| build.container == container)?)))
}

#[cfg(test)]
#[path = "builds_test.rs"]
mod tests;
