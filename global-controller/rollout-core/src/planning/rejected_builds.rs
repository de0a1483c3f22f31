//! Determines which builds a member must not run after it has returned to an earlier revision (rule 30).

use crds::{ImageBuild, ImageBuilds, Revision};

use crate::model::pulled_builds::{PulledBuild, is_same};
use crate::model::{RevisionPhase, RolloutState};

/// Returns the builds that a member must not run once it has returned to `target`, the latest first.
///
/// These are the builds that have replaced those of the accepted revision, unless `target` has pulled them too. A
/// revision without a verdict counts only if the member is rolling back from it.
pub(crate) fn rejected_builds(
    state: &RolloutState,
    target: Option<&Revision>,
    outgoing: Option<&Revision>,
) -> ImageBuilds {
    let all = &state.header.pulled_builds;
    let accepted = state.accepted_revision();
    let is_trusted = |known: &&PulledBuild| {
        let revision = Some(&known.revision);
        match state.revision_phase(&known.revision) {
            RevisionPhase::Accepted | RevisionPhase::Replaced => true,
            RevisionPhase::InProgress | RevisionPhase::Superseded => revision != outgoing,
            RevisionPhase::Submitted | RevisionPhase::Rejected | RevisionPhase::Quarantined(_) => revision == target,
        }
    };
    let mut rejected: Vec<ImageBuild> = Vec::new();
    for known in all.iter().skip_while(|known| known.base.as_ref() != accepted).filter(|known| known.build.changed) {
        let mut excluded = all.iter().filter(is_trusted).map(|trusted| &trusted.build).chain(&rejected);
        if !excluded.any(|build| is_same(build, &known.build)) {
            rejected.push(known.build.clone());
        }
    }
    ImageBuild::collect(rejected.into_iter().rev())
}
