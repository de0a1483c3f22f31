//! The builds that the updates of each run have pulled (rule 30).
//!
//! A tag can be pushed again, so a revision does not say which build a cluster runs. One member's report can only hold a
//! run or keep a rollback from completing. No cluster is ever given a digest that another one has reported.

use crds::{ImageBuild, Revision};
use serde::{Deserialize, Serialize};

use crate::common::{MemberName, RunId};

/// The maximum number of builds: those of two full reports. The header is written in every decision.
const MAX_BUILDS: usize = 32;

/// The builds of the runs since the last two accepted revisions, in the order of their first reports.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PulledBuilds(Vec<PulledBuild>);

/// A build, and the update that pulled it first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PulledBuild {
    pub run: RunId,
    pub revision: Revision,
    /// The revision that was accepted at the time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub base: Option<Revision>,
    pub member: MemberName,
    pub build: ImageBuild,
}

/// An image for which one run has pulled two builds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MovedTag {
    /// The image in the pod template.
    pub image: String,
    /// The member that reported the first build, and its digest.
    pub first: (MemberName, String),
    /// The member that reported the other build, and its digest.
    pub other: (MemberName, String),
}

impl PulledBuilds {
    pub(crate) fn iter(&self) -> impl Iterator<Item = &PulledBuild> {
        self.0.iter()
    }

    /// Returns whether a report of a build adds nothing to what is known of its run.
    pub(crate) fn covers(&self, pulled: &PulledBuild) -> bool {
        let new = &pulled.build;
        let mut same = self.0.iter().filter(|known| known.run == pulled.run).map(|known| &known.build);
        same.any(|old| {
            is_same(old, new) && old.image == new.image && old.changed >= new.changed && old.ambiguous <= new.ambiguous
        })
    }

    /// Returns the revision that last pulled a build.
    pub(crate) fn revision_of(&self, build: &ImageBuild) -> Option<&Revision> {
        Some(&self.0.iter().rfind(|known| is_same(&known.build, build))?.revision)
    }

    /// Adds a build that is not covered yet. Returns the contradiction, if it shows that a tag has moved.
    pub(crate) fn add(&mut self, pulled: PulledBuild) -> Option<MovedTag> {
        if self.0.len() >= MAX_BUILDS {
            // Only a later run may evict a build. Otherwise, two runs would evict each other's in every decision.
            let oldest = self.0.iter().position(|known| known.run < pulled.run)?;
            self.0.remove(oldest);
        }
        let moved = self.find_moved_tag(&pulled);
        self.0.push(pulled);
        moved
    }

    fn find_moved_tag(&self, pulled: &PulledBuild) -> Option<MovedTag> {
        let PulledBuild { run, member, build, .. } = pulled;
        let is_comparable =
            |known: &&PulledBuild| known.run == *run && known.build.image == build.image && !known.build.ambiguous;
        let mut of_image = self.0.iter().filter(is_comparable);
        if build.ambiguous || of_image.clone().any(|known| known.build.digest == build.digest) {
            return None;
        }
        let first = of_image.next()?;
        Some(MovedTag {
            image: build.image.clone(),
            first: (first.member.clone(), first.build.digest.clone()),
            other: (member.clone(), build.digest.clone()),
        })
    }

    /// Forgets the builds that were pulled before any of these revisions was accepted.
    pub(crate) fn retain_since(&mut self, accepted: [Option<&Revision>; 2]) {
        let start = self.0.iter().position(|known| accepted.contains(&known.base.as_ref()));
        self.0.drain(..start.unwrap_or(self.0.len()));
    }
}

/// Returns whether both are the same build of the same container.
pub(crate) fn is_same(one: &ImageBuild, other: &ImageBuild) -> bool {
    one.digest == other.digest && one.container == other.container && one.workload == other.workload
}
