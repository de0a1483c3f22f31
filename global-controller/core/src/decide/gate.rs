//! Metric gates: what is measured follows the specification, and a pause begins anew with it.

use crds::Verdict;

use super::{clock, draft::Draft};
use crate::campaign::Which;
use crate::decision::EventKind;
use crate::gates::{Judgement, OpenTrial};
use crate::run::Trial;
use crate::tally::{Place, current_report};
use crate::{Gate, MemberStage, Rollout, Run, Stage};

/// Tells if the run's gate needs no trial, or no longer, before one of the members that are ready is changed. It is tried
/// where the workload of one of them is well. The fix for a workload that is down doesn't wait for metrics, nor does one
/// for members that an earlier run has touched; and who asks for metrics in `analysis` knows them.
pub(super) fn is_tried(draft: &mut Draft<'_>, rollout: &Rollout, run: &Run, ready: &[String]) -> bool {
    if run.gating.trial == Trial::Done {
        return true;
    }
    let touched = || draft.state.members.values().any(|record| draft.state.is_touched(record));
    let tries = rollout.analysis.is_none() && run.can_try_gate() && !touched();
    let is_well = |name: &&String| {
        let reported = current_report(run, name, MemberStage::Observing, draft.inputs);
        let observed = reported.and_then(|(_, report)| report.workload.as_ref());
        observed.is_some_and(|observed| observed.serves(&run.payload))
    };
    let well: Vec<&String> = ready.iter().filter(is_well).collect();
    let trial = match (&run.gating.trial, well.first().filter(|_| tries)) {
        (_, None) => Trial::Done,
        (Trial::UnderWay { member, .. }, _) if well.contains(&member) => {
            let open = OpenTrial::of(run).and_then(|trial| trial.sample(draft.inputs));
            if open.is_some_and(|sample| sample.verdict == Verdict::Pass) {
                Trial::Done
            } else {
                run.gating.trial.clone()
            }
        }
        (_, Some(first)) => Trial::UnderWay { member: (*first).clone(), since: draft.inputs.now },
    };
    let is_done = trial == Trial::Done;
    if let Some(run) = draft.active_run_mut() {
        run.gating.trial = trial;
    }
    is_done
}

/// Takes over what is to be measured; with a change the present pause or soak begins anew, in full. The configuration's
/// part is kept from the start of the run, or from when there first was one (rules 1 and 26).
pub(super) fn follow(draft: &mut Draft<'_>, rollout: &Rollout) {
    let (settings, analysis) = (&draft.inputs.gates, rollout.analysis.as_ref());
    let Some(run) = draft.active_run_mut() else { return };
    run.gating.defaults = settings.defaults_after(run.gating.defaults.take(), analysis);
    let wanted = Gate::of(analysis, &run.payload, run.gating.defaults.as_ref());
    if run.gating.gate == wanted {
        return leave_trouble(draft);
    }
    run.gating.gate = wanted;
    restart(draft, "GateChanged", "what is measured has changed: the pause begins anew");
}

/// Begins anew when trouble is over that updated members and the control group had at a time. What was measured says
/// nothing about the revision, and nothing from before will be measured again.
fn leave_trouble(draft: &mut Draft<'_>) {
    if !Judgement::has_left_trouble(&draft.state, draft.inputs) {
        return;
    }
    let now = draft.inputs.now;
    if let Some(run) = draft.active_run_mut() {
        run.gating.troubled_until = now;
    }
    restart(draft, "TroubleOver", "the control group is well again: the pause begins anew");
}

/// Begins the present pause or soak anew, in full, and the background, with no measurement taken.
pub(super) fn restart(draft: &mut Draft<'_>, reason: &'static str, message: &str) {
    let healthy = draft.tally(Which::Latest).map_or(0, |tally| tally.count(Place::Evident));
    let now = draft.inputs.now;
    let Some(run) = draft.active_run_mut() else { return };
    run.begin_background(now);
    let (last, pause_seconds) = (run.in_last_step(), run.pause_seconds());
    let waits = matches!(run.stage, Stage::Pausing(_) | Stage::AwaitingApproval | Stage::Soaking(_));
    if waits && pause_seconds > 0 {
        draft.announce(EventKind::Normal, reason, message);
        clock::start(draft, last, pause_seconds, healthy);
    }
}

/// True if the gate has failed.
pub(super) fn has_failed(draft: &Draft<'_>) -> bool {
    Judgement::of(&draft.state, draft.inputs).is_some_and(|judged| judged.failure().is_some())
}
