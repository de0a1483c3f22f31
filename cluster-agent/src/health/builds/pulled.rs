//! Finds the builds that an update has pulled, which the hub compares across members (rule 30). No I/O.

use crds::{ContainerBuild, ImageBuild, WorkloadBaseline};

use super::list_started;
use crate::health::footprint::PodSet;
use crate::health::pods::PodFacts;
use crate::health::running_build::without_digest;

/// What is known about a workload from before its update.
#[derive(Clone, Copy)]
pub struct BeforeUpdate<'a> {
    /// The builds of all workloads.
    pub builds: &'a [ContainerBuild],
    /// The workload's baseline.
    pub baseline: &'a WorkloadBaseline,
    /// When the update started, in Unix seconds.
    pub until: i64,
    /// Whether the update gives some container another image. See [`changes_images`].
    pub had_other_images: bool,
}

/// Returns true if a container has another image than before. The update is then not about the images that it leaves
/// alone, such as that of a sidecar whose tag someone else has moved.
pub fn changes_images(recorded: &[ContainerBuild], sets: &[PodSet]) -> bool {
    sets.iter().any(|set| {
        let workload = set.key();
        set.images.iter().any(|(container, image)| {
            let old = recorded.iter().find(|build| build.workload == workload && build.container == *container);
            old.is_some_and(|old| old.image != without_digest(image))
        })
    })
}

/// Returns the build of each container in the newest pod that the update has started.
pub fn list(before: BeforeUpdate<'_>, set: &PodSet, pods: &[PodFacts]) -> Vec<ImageBuild> {
    let workload = set.key();
    let recorded = before.builds.iter().filter(|build| build.workload == workload);
    if recorded.clone().any(|build| !build.replaced && build.template == set.template) {
        return Vec::new();
    }
    let is_new = |pod: &PodFacts| pod.created_at >= before.until && !before.baseline.templates.contains(&pod.template);
    let mut pulled = Vec::new();
    for (container, image) in &set.images {
        let started = list_started(container, pods);
        let candidates = started.filter(|(pod, running)| is_new(pod) && running.has_tag_of(image) && !running.is_local);
        let Some((_, running)) = candidates.max_by_key(|(pod, _)| pod.created_at) else { continue };
        let old = recorded.clone().find(|build| build.container == *container && !build.local);
        let has_old_image = old.is_some_and(|old| old.is_for_image(image));
        // Each node may have cached another build of an unchanged image.
        if has_old_image && !running.pulls_always {
            continue;
        }
        let has_old_build = old.is_some_and(|old| old.digests.contains(&running.digest));
        // A node that has the same layers under an older tag may report that tag's digest, and a mirror may have its own.
        let is_alias = (has_old_build && !has_old_image) || without_digest(&running.image) != without_digest(image);
        // A first installation often has a common image, of which each node may have cached another build.
        let may_be_cached = old.is_none() && !running.pulls_always;
        pulled.push(ImageBuild {
            workload: workload.clone(),
            container: container.clone(),
            image: image.clone(),
            digest: running.digest.clone(),
            changed: old.is_some() && !has_old_build && !(has_old_image && before.had_other_images),
            ambiguous: running.may_be_of_platform || is_alias || may_be_cached || image.contains('@'),
        });
    }
    pulled
}
