//! Records the builds that a member's update has pulled, and notices a tag that moves during a run (rule 30).

use crds::ImageBuild;

use crate::common::MemberName;
use crate::decide::draft::Draft;
use crate::model::pulled_builds::PulledBuild;
use crate::progress::reports::current_report;

/// Adds the builds in a member's report that its run has not pulled before.
pub(super) fn record_pulled(draft: &mut Draft<'_>, name: &MemberName) {
    for pulled in list_unknown(draft, name) {
        let id = pulled.run;
        let accepted = pulled.base.clone();
        let predecessor = draft.state.previous_revision().cloned();
        let builds = &mut draft.state.header.pulled_builds;
        builds.retain_since([predecessor.as_ref(), accepted.as_ref()]);
        if let Some(moved) = builds.add(pulled) {
            draft.update_run(id, |run, _| _ = run.moved_tag.get_or_insert_with(|| Box::new(moved)));
        }
    }
}

fn list_unknown(draft: &Draft<'_>, name: &MemberName) -> Vec<PulledBuild> {
    let Draft { state, inputs, .. } = draft;
    let Some(record) = state.members.get(name).filter(|record| record.phase.is_assigned()) else { return Vec::new() };
    // A catch-up has a verdict of its own, whatever it has pulled (rule 35).
    let Some(run) = state.find_run(record.run).filter(|run| !run.is_accepted()) else { return Vec::new() };
    let observed = current_report(run, name, record.phase, inputs).and_then(|(_, report)| report.workload.as_ref());
    let accepted = state.accepted_revision();
    // For a member that has skipped the accepted v2, the builds of v2 are new too.
    let was_current = record.previous().is_some_and(|previous| previous.revision.as_ref() == accepted);
    let reported = observed.into_iter().flat_map(|observed| observed.builds.iter());
    let describe = |build: &ImageBuild| PulledBuild {
        run: run.id,
        revision: run.revision.clone(),
        base: accepted.cloned(),
        member: name.clone(),
        build: ImageBuild { changed: build.changed && was_current, ..build.clone() },
    };
    reported.map(describe).filter(|pulled| !state.header.pulled_builds.covers(pulled)).collect()
}
