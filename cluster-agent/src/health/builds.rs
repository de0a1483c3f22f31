//! Records the builds that pods run before an update, and decides whether a rollback has restored them (rule 30). No I/O.
//!
//! The agent never contacts a registry. It learns that a tag has moved when a pod with that tag reports another digest.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crds::{ContainerBuild, ImageBuild, ImageBuilds, WorkloadKind, WorkloadRecords};

use super::footprint::PodSet;
use super::pods::PodFacts;
use super::progress::PodCounts;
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

/// What the pods of a workload show about one recorded build during a rollback.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// No pod is known to run another build.
    Restored,
    /// This pod runs another build, and its controller is replacing it.
    Replacing(String),
    /// This pod runs another build, so the image needs the recorded digest.
    NeedsPin(String),
    /// This pod runs another build, and the agent cannot pin the recorded one.
    Blocked(String),
}

/// What a member that returns to an earlier state must not run.
#[derive(Clone, Copy, Debug)]
pub struct Check<'a> {
    /// Whether the workloads that the update has replaced must run the recorded builds, and no other.
    pub is_restoring: bool,
    /// The builds that unaccepted revisions have introduced.
    pub rejected: &'a [ImageBuild],
}

impl Check<'_> {
    /// Returns true if the pods of a workload have to be listed.
    pub fn covers(self, recorded: &[ContainerBuild], set: &PodSet) -> bool {
        let workload = set.key();
        self.rejected.iter().any(|build| build.workload == workload)
            || (self.is_restoring && recorded.iter().any(|build| build.replaced && applies_to(build, set)))
    }

    /// Returns the rejected builds that a workload runs under its restored images, each with one of its pods.
    ///
    /// A build that the workload already ran before the update is left out.
    pub fn find_rejected(
        self,
        recorded: &[ContainerBuild],
        set: &PodSet,
        pods: &[PodFacts],
    ) -> Vec<(ImageBuild, String)> {
        let workload = set.key();
        let mut found = Vec::new();
        for rejected in self.rejected.iter().filter(|build| build.workload == workload) {
            let Some(image) = set.images.get(&rejected.container) else { continue };
            let mut own = recorded.iter().filter(|build| build.is_of_container(rejected) && applies_to(build, set));
            if own.any(|build| build.digests.contains(&rejected.digest)) {
                continue;
            }
            let mut started = list_started(&rejected.container, pods);
            let pod =
                started.find(|(_, one)| one.digest == rejected.digest && one.has_tag_of(image) && !image.contains('@'));
            found.extend(
                pod.map(|(pod, _)| (ImageBuild { image: image.clone(), ..rejected.clone() }, pod.name.clone())),
            );
        }
        found
    }
}

/// Returns true if the workload has the image of this record.
pub fn applies_to(build: &ContainerBuild, set: &PodSet) -> bool {
    set.images.get(&build.container).is_some_and(|image| build.is_for_image(image)) && build.workload == set.key()
}

/// Judges the pods of a workload that has its previous template again, including any pin.
pub fn judge(build: &ContainerBuild, check: Check<'_>, set: &PodSet, pods: &[PodFacts]) -> Verdict {
    let allows_others = !check.is_restoring || !build.replaced;
    let is_unwanted = |digest: &String| {
        !allows_others || check.rejected.iter().any(|one| build.is_of_container(one) && one.digest == *digest)
    };
    let Some(main) = build.digests.first() else { return Verdict::Restored };
    let pod_image = build.pod_image.as_ref().unwrap_or(&build.image);
    let mut recorded = Vec::new();
    let mut others = Vec::new();
    let mut has_main = false;
    for (pod, running) in list_started(&build.container, pods) {
        // A runtime may report any digest of the image, also for a container that was started by one of them.
        let is_main = running.digest == *main || running.image.ends_with(main.as_str());
        has_main |= is_main;
        // A local ID never equals a repository digest, even for the same build.
        let is_comparable = running.is_local == build.local && without_digest(&running.image) == pod_image;
        if is_main || build.digests.contains(&running.digest) {
            recorded.push(pod);
        } else if is_comparable && is_unwanted(&running.digest) {
            others.push(pod);
        }
    }
    // One old pod may have had the new build. Nodes of another architecture also add a digest, but leave the main one.
    if is_settled(set) && !has_main && !allows_others {
        others.append(&mut recorded);
    }
    let Some(name) = others.first().map(|pod| pod.name.clone()) else { return Verdict::Restored };
    let has_pin = build.pinned && set.images.get(&build.container) != Some(&build.image);
    // Beside a pod canary, all old pods survive, and a pin would only restart them.
    let has_all_pods = set.counts.as_ref().is_some_and(|counts| {
        counts.updated >= counts.desired && recorded.len() >= usize::try_from(counts.desired).unwrap_or(0)
    });
    if has_pin || (has_all_pods && !is_settled(set)) || set.is_status_stale {
        Verdict::Replacing(name)
    } else if build.local || build.pinned {
        Verdict::Blocked(name)
    } else {
        Verdict::NeedsPin(name)
    }
}

/// Returns the pods that stay and have started a container, each with its build.
pub(super) fn list_started<'a>(
    container: &'a str,
    pods: &'a [PodFacts],
) -> impl Iterator<Item = (&'a PodFacts, &'a RunningBuild)> {
    let staying = pods.iter().filter(|pod| !pod.is_leaving());
    staying.filter_map(move |pod| Some((pod, pod.builds.iter().find(|build| build.container == container)?)))
}

/// Returns true if the workload has all its pods, and they have its current template.
fn is_settled(set: &PodSet) -> bool {
    let is_complete = |counts: &PodCounts| counts.outdated() == 0 && counts.available >= counts.desired;
    set.counts.as_ref().is_some_and(is_complete)
}

#[cfg(test)]
#[path = "builds_test.rs"]
mod tests;
