//! Decides whether a member that has returned to an earlier state runs the builds of that state (rule 30). No I/O.

use crds::{ContainerBuild, ImageBuild};

use super::list_started;
use crate::health::footprint::PodSet;
use crate::health::pods::PodFacts;
use crate::health::progress::PodCounts;
use crate::health::running_build::without_digest;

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
            let Some(image) = set.images.get(&rejected.container).filter(|image| !image.contains('@')) else {
                continue;
            };
            let mut own = recorded.iter().filter(|build| build.is_of_container(rejected) && applies_to(build, set));
            let mut started = list_started(&rejected.container, pods);
            if !own.any(|build| build.digests.contains(&rejected.digest))
                && let Some((pod, _)) = started.find(|(_, one)| one.digest == rejected.digest && one.has_tag_of(image))
            {
                found.push((ImageBuild { image: image.clone(), ..rejected.clone() }, pod.name.clone()));
            }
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

/// Returns true if the workload has all its pods, and they have its current template.
fn is_settled(set: &PodSet) -> bool {
    let is_complete = |counts: &PodCounts| counts.outdated() == 0 && counts.available >= counts.desired;
    set.counts.as_ref().is_some_and(is_complete)
}
