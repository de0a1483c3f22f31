//! The rollout's status and conditions, worded for the hub.

mod clusters;
mod conditions;

use crds::{
    ClusterScopeRolloutStatus, Counts, GateMode, GateStatus, Phase, Verdict, micro_time_from_millis, time_from_millis,
};

use crate::gates::{Judgement, NO_REQUESTS, OpenGate};
use crate::picture::Picture;
use crate::plan::order;
use crate::tally::trouble;
use crate::waiting::{catch_up_hold, choose};
use crate::waves::current_weight;
use crate::{
    Basis, Campaign, DesiredState, Inputs, MemberStage, MemberTrouble, RefusedBy, RolloutState, Run, Stage, WaitingOn,
    words,
};

/// Most members listed in a status, whatever the size of the fleet.
pub const MAX_CLUSTERS_IN_STATUS: usize = 50;

/// The status and the conditions that the hub is told.
#[derive(Clone, Debug, PartialEq)]
pub struct Summary {
    /// The status, `conditions` left empty: their transition times are the publisher's to keep.
    pub status: ClusterScopeRolloutStatus,
    /// Accepted, Ready, Reconciling, Stalled, Degraded and Complete, in this order.
    pub conditions: Vec<ConditionFact>,
}

/// A condition without its times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConditionFact {
    /// Type of the condition.
    pub kind: &'static str,
    /// The status of the condition; `None` is "Unknown".
    pub status: Option<bool>,
    /// A word for programs, never empty.
    pub reason: String,
    /// The message for people.
    pub message: String,
}

/// Words the state for the hub.
pub fn summarize(state: &RolloutState, inputs: &Inputs) -> Summary {
    let inputs = inputs.not_before(state.header.decided_at);
    let picture = Picture::new(state, &inputs);
    let waiting = choose::of(&picture);
    let catch_up_hold = catch_up_hold(&picture, waiting.as_ref());
    let view = View { drifted: drifted(state, &inputs), picture, waiting, catch_up_hold };
    Summary { status: view.status(), conditions: conditions::of(&view) }
}

/// The view of a rollout that all words are made from.
struct View<'a> {
    picture: Picture<'a>,
    drifted: Vec<MemberTrouble>,
    waiting: Option<WaitingOn>,
    /// The reason that keeps members from catching up, beside `waiting`.
    catch_up_hold: Option<WaitingOn>,
}

/// Members that are heard and say that somebody else has changed what they had set, wherever they stand. Those that are
/// on their way back are told of as such.
fn drifted(state: &RolloutState, inputs: &Inputs) -> Vec<MemberTrouble> {
    let settled = state.members.iter().filter(|(_, record)| !record.stage.owes_return());
    let heard = settled.filter(|(name, _)| inputs.is_heard(name));
    let answers = heard.filter_map(|(name, _)| Some((name, inputs.report(name)?.1)));
    answers.filter(|(_, report)| report.is_drift()).map(|(name, report)| trouble(name, Some(report))).collect()
}

impl View<'_> {
    fn state(&self) -> &RolloutState {
        self.picture.state
    }

    fn inputs(&self) -> &Inputs {
        self.picture.inputs
    }

    fn name(&self) -> &str {
        &self.state().header.name
    }

    /// The planned members that `find` finds in the latest run; none without a run.
    fn planned<'a>(&'a self, find: impl Fn(&'a Campaign) -> Vec<&'a str>) -> Vec<&'a str> {
        self.state().latest.as_ref().map(find).unwrap_or_default()
    }

    /// Planned members that failed in the latest run and were told to return.
    fn given_back(&self) -> Vec<&str> {
        self.planned(|latest| latest.given_back(&self.state().members))
    }

    /// Planned members that are healthy at the revision, and also run pods of an older template.
    fn partial(&self) -> Vec<&str> {
        self.planned(|latest| latest.partial(&self.state().members))
    }

    fn status(&self) -> ClusterScopeRolloutStatus {
        let run = self.state().run();
        let counts = self.counts();
        let steps = run.map_or(0, |run| run.strategy.steps.len() + 1);
        let step = run.map_or(0, |run| run.step + 1);
        ClusterScopeRolloutStatus {
            observed_generation: self.inputs().desired.generation(),
            conditions: Vec::new(),
            phase: Some(self.phase()),
            run: run.map_or(0, |run| run.number),
            step: words::count(step),
            approval: run.and_then(|run| run.strategy.steps.get(run.step)?.approval),
            step_summary: run.map_or_else(String::new, |_| format!("{step}/{steps}")),
            weight: run.map_or(0, |run| i32::from(current_weight(run).percent())),
            counts,
            healthy_summary: words::healthy(counts),
            revision: run.map(|run| run.revision.clone()),
            accepted_revision: self.state().header.accepted_revision.clone(),
            quarantined_revisions: self.state().header.quarantine.clone(),
            settled_run: self.state().header.settled_run,
            waiting_on: self.waiting.as_ref().map(|waiting| waiting.status(self.name())),
            gate: self.gate(),
            started_at: run.map(|run| time_from_millis(run.started_at)),
            finished_at: run.and_then(|run| run.finished_at).map(time_from_millis),
            clusters: clusters::needing_attention(self),
        }
    }

    fn phase(&self) -> Phase {
        if matches!(self.waiting, Some(WaitingOn::HubRewound { .. } | WaitingOn::StoreRebuilt { .. })) {
            return Phase::Holding;
        }
        if self.state().rolling_back().is_some() {
            return Phase::RollingBack;
        }
        let Some(waiting) = &self.waiting else {
            return if self.is_done() { Phase::Succeeded } else { Phase::Pending };
        };
        let stage = self.current_run().map(|run| &run.stage);
        match (waiting, stage) {
            (_, None) | (WaitingOn::NoPayload | WaitingOn::EmptyPlan, _) => Phase::Pending,
            (_, Some(Stage::RolledBack)) => Phase::RolledBack,
            (_, Some(Stage::Failed | Stage::GivenUp)) => Phase::Failed,
            // Over and still waiting: for members that catch up, or for a deletion that some have not acknowledged.
            (_, Some(Stage::Succeeded)) => Phase::Succeeded,
            (WaitingOn::Paused { .. }, _) => Phase::Paused,
            (waiting, _) if waiting.holds() || matches!(waiting, WaitingOn::Approval { .. }) => Phase::Holding,
            (_, Some(Stage::Pausing(_) | Stage::AwaitingApproval | Stage::Soaking(_))) => Phase::Verifying,
            (_, Some(Stage::Updating | Stage::Finishing | Stage::RollingBack)) => Phase::Progressing,
        }
    }

    /// The run, unless a person wants another revision than it has, or another run.
    fn current_run(&self) -> Option<&Run> {
        let run = self.state().run().filter(|run| !run.gives_way())?;
        match &self.inputs().desired {
            DesiredState::Present { rollout } => {
                rollout.payload.as_ref().filter(|payload| payload.revision == run.revision).map(|_| run)
            }
            DesiredState::Invalid { .. } | DesiredState::Deleted { .. } => Some(run),
        }
    }

    /// True if the wanted revision has arrived.
    fn is_done(&self) -> bool {
        self.inputs().desired.rollout().is_some() && self.current_run().is_some_and(|run| run.stage == Stage::Succeeded)
    }

    fn counts(&self) -> Counts {
        let (state, inputs) = (self.state(), self.inputs());
        let planned = match (state.run(), inputs.desired.rollout()) {
            (None, Some(rollout)) => order(rollout, &inputs.members).members,
            _ => state.planned().to_vec(),
        };
        let silent = |name: &&String| inputs.is_silent(name);
        // Also those beyond the waves begun, whom a superseded run touched: they return too.
        let stages: Vec<MemberStage> = planned.iter().map(|name| state.stage_of(name)).collect();
        let number = |is: fn(MemberStage) -> bool| stages.iter().filter(|stage| is(**stage)).count();
        let (assigned, in_flux) = (number(MemberStage::is_assigned), number(MemberStage::is_in_flux));
        let (given_back, returning) = (number(MemberStage::is_given_back), number(MemberStage::owes_return));
        let owed = self.owed();
        let told = owed.iter().filter(|name| state.stage_of(name).is_assigned()).count();
        let failures = state.run().map_or(0, |run| run.failures);
        Counts {
            total: words::count(planned.len()),
            assigned: words::count(assigned),
            healthy: words::count(assigned - in_flux),
            partial: words::count(self.partial().len()),
            in_flux: words::count(in_flux - told),
            owed: words::count(owed.len()),
            returning: words::count(returning),
            returned: words::count(given_back - returning),
            failed: words::count(failures),
            not_started: words::count(planned.len() - assigned - given_back - (owed.len() - told)),
            unreachable: words::count(planned.iter().filter(silent).count()),
            skipped: words::count(state.skipped().len()),
        }
    }

    /// Silent members whose waves have begun, and that were not healthy at the revision when last heard, and those that
    /// a person keeps out.
    fn owed(&self) -> Vec<&String> {
        let (state, inputs) = (self.state(), self.inputs());
        let owed = |name: &&String| {
            let stage = state.stage_of(name);
            (inputs.is_silent(name) || inputs.keeps_out(name, stage))
                && !matches!(stage, MemberStage::Healthy { .. })
                && !stage.is_given_back()
        };
        let runs = state.run().is_some_and(Run::judges);
        state.begun().iter().filter(|_| runs).filter(owed).collect()
    }

    /// Members that have failed to catch up, and those that the revision is kept from because of that.
    fn late_members(&self) -> (Vec<&str>, Vec<&str>) {
        let Some(campaign) = &self.state().catch_up else { return Default::default() };
        let records = &self.state().members;
        let held = if campaign.run.catches_up() { Vec::new() } else { campaign.untold(records) };
        (campaign.given_back(records), held)
    }

    /// Says whether metrics are checked, wherever a pause or soak would check them.
    fn gate(&self) -> Option<GateStatus> {
        let (state, inputs) = (self.state(), self.inputs());
        let rollout = inputs.desired.rollout()?;
        let background = state.run().is_some_and(|run| OpenGate::in_background(run).is_some());
        let gated = background || rollout.soak_seconds > 0 || rollout.steps.iter().any(|step| step.pause_seconds > 0);
        if inputs.gates.sources.is_empty() && state.run().is_none_or(|run| run.gating.gate.is_none()) {
            return gated.then(|| self.unmeasured());
        }
        let judged = Judgement::of(state, inputs);
        let when = if background {
            "metrics are measured in the background, and for the step in its pause"
        } else {
            "metrics are measured in the next pause"
        };
        let (verdict, message, basis) = match judged {
            Some(judged) => (judged.verdict, judged.text, judged.basis),
            None => match self.last_gate() {
                Some(last) => last,
                // Nothing will be measured any more.
                None if state.run().is_some_and(Run::is_over) => return None,
                None => (None, when.to_owned(), Basis::default()),
            },
        };
        gated.then(|| GateStatus {
            mode: None,
            verdict,
            message: words::bounded(&message, 512),
            queries: basis.queries,
            measured_at: (basis.at > 0).then(|| micro_time_from_millis(basis.at)),
        })
    }

    /// The verdict, the message and the basis of the gate that took the run back, or that passed last; none before the
    /// first.
    fn last_gate(&self) -> Option<(Option<Verdict>, String, Basis)> {
        let run = self.state().run()?;
        if run.is_refused() && run.refusal.by == RefusedBy::Gate {
            return Some((
                Some(Verdict::Fail),
                run.refusal.because.clone(),
                run.refusal.basis.clone().unwrap_or_default(),
            ));
        }
        (!run.gating.passed_on.is_empty())
            .then(|| (Some(Verdict::Pass), run.gating.passed_on.clone(), Basis::default()))
    }

    fn unmeasured(&self) -> GateStatus {
        let run = self.state().run();
        let settings = &self.inputs().gates;
        let mode = run.map_or(settings.when_unconfigured, |run| settings.without_gate(run));
        let message = match mode {
            _ if run.is_some_and(|run| !run.payload.serves_requests()) => NO_REQUESTS,
            GateMode::TimerOnly => {
                "no metric was checked: no metric source is configured, and gates.whenUnconfigured is TimerOnly, so a pause is a timer only"
            }
            GateMode::Hold => {
                "no metric was checked: no metric source is configured, and gates.whenUnconfigured is Hold, so the run holds at the end of a pause"
            }
        };
        GateStatus { mode: Some(mode), message: message.to_owned(), ..GateStatus::default() }
    }
}
