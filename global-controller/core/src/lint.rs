//! Invariants of a state. Each is worded as the sentence that is broken.

use std::collections::BTreeSet;
use std::sync::Arc;

use crds::{FailureTolerance, Intent, OnDrift, Revision, RollbackMode, RolloutAssignmentSpec};

use crate::claims::targets_of;
use crate::tally::{Place, Tally};
use crate::{
    Campaign, Command, Decision, History, Inputs, MAX_PAST_RUNS, MemberRecord, MemberStage, RolloutState, Run, Stage,
    Target, TouchState, Weight, is_recovering, went_back, words,
};

/// Every invariant that the state breaks, in words; empty when it is sound.
///
/// `inputs` may be older than the state, as they are right after a decision.
pub fn lint(state: &RolloutState, inputs: &Inputs) -> Vec<String> {
    let mut broken = Vec::new();
    lint_plans(state, &mut broken);
    if let Some(run) = state.run() {
        lint_run(state, run, &mut broken);
        // Records of a lost store's members are made anew one by one.
        if !is_recovering(state, inputs) {
            lint_members(state.members.iter(), run, inputs, &mut broken);
        }
    }
    // What a hub says that went back is not decided on.
    let in_doubt = inputs.hub.rewound.is_some() || went_back(&state.header, &inputs.desired, &inputs.hub).is_some();
    lint_history(state, &mut broken);
    lint_header(state, in_doubt || inputs.desired.is_deleted(), &mut broken);
    broken
}

/// Every invariant that a decision breaks, in words. While a run stays where it is, with the same members, only those that
/// the decision has changed are looked at: what it costs doesn't grow with the fleet.
pub fn lint_decision(before: &RolloutState, decision: &Decision, inputs: &Inputs) -> Vec<String> {
    let state = &decision.state;
    let mut broken = match state.run().filter(|_| stays(before, state) && !is_recovering(state, inputs)) {
        Some(run) => {
            let changed = decision.changed_members.iter().filter_map(|name| state.members.get_key_value(name));
            let mut broken = Vec::new();
            lint_members(changed, run, inputs, &mut broken);
            broken
        }
        None => lint(state, inputs),
    };
    broken.extend(lint_assignments(decision, inputs));
    broken
}

/// True if nothing but members' records and counts is other than before.
fn stays(before: &RolloutState, state: &RolloutState) -> bool {
    let place = |state: &RolloutState| {
        let campaigns = [&state.latest, &state.catch_up].into_iter().flatten();
        let places = campaigns.map(|one| (one.run.number, one.run.step, one.wave_end, one.run.stage.clone()));
        let header = &state.header;
        (places.collect::<Vec<_>>(), header.hold, header.deleting, header.settled_run, header.quarantine.len())
    };
    let members = |state: &RolloutState| state.latest.as_ref().map(|latest| Arc::as_ptr(&latest.members));
    place(before) == place(state) && members(before) == members(state)
}

fn lint_plans(state: &RolloutState, broken: &mut Vec<String>) {
    for campaign in state.latest.iter().chain(&state.catch_up) {
        lint_plan(campaign, broken);
    }
    if let Some(catch_up) = &state.catch_up {
        let of_earlier = state.run().is_some_and(|run| catch_up.run.number < run.number);
        require(of_earlier, broken, || format!("a catch-up with run {} beside no later one", catch_up.run.number));
    }
    for name in state.latest.iter().flat_map(Campaign::beyond) {
        let stage = state.stage_of(name);
        let untold = matches!(stage, MemberStage::Planned | MemberStage::Withdrawing) || stage.is_given_back();
        require(untold, broken, || format!("{name} is {stage:?}, but its wave has not begun"));
    }
}

fn lint_plan(campaign: &Campaign, broken: &mut Vec<String>) {
    let (members, wave_end, number) = (&campaign.members, campaign.wave_end, campaign.run.number);
    let distinct: BTreeSet<&String> = members.iter().collect();
    require(distinct.len() == members.len(), broken, || format!("the plan of run {number} names a member twice"));
    require(wave_end <= members.len(), broken, || {
        format!("waves of {wave_end} members of run {number} have begun in a plan of {}", members.len())
    });
}

fn lint_run(state: &RolloutState, run: &Run, broken: &mut Vec<String>) {
    let stage = &run.stage;
    require(run.step <= run.strategy.steps.len(), broken, || {
        format!("step {} of {}", run.step, run.strategy.steps.len())
    });
    require(run.number == state.header.runs_started, broken, || "the run is not the latest started".to_owned());
    require(run.is_over() == run.finished_at.is_some(), broken, || {
        "a run has an end if and only if it is over".to_owned()
    });
    let placed = match stage {
        Stage::Updating
        | Stage::Finishing
        | Stage::GivenUp
        | Stage::RollingBack
        | Stage::RolledBack
        | Stage::Failed => true,
        Stage::Pausing(_) | Stage::AwaitingApproval => !run.in_last_step(),
        Stage::Soaking(_) | Stage::Succeeded => run.in_last_step(),
    };
    require(placed, broken, || format!("{stage:?} in step {} of {}", run.step, run.strategy.steps.len()));
    let weights: Vec<Weight> = run.strategy.steps.iter().map(|step| step.weight).collect();
    require(weights.is_sorted(), broken, || "weights decrease".to_owned());
    // A deletion takes the assignments away again, wherever the run stands.
    let settled = matches!(stage, Stage::Pausing(_) | Stage::AwaitingApproval | Stage::Soaking(_) | Stage::Succeeded);
    if settled && !state.header.deleting {
        lint_left_behind(state, run, broken);
    }
    let refused = run.is_refused() && !run.gives_way();
    require(refused == state.header.quarantine.contains(&run.revision), broken, || {
        "a run was given up, and is not retried, if and only if its revision is in quarantine".to_owned()
    });
    require(!run.retry || run.gives_way() || run.stage == Stage::Succeeded || run.goes_forward(), broken, || {
        format!("a retry of a run that is {stage:?}")
    });
    let held = state.header.hold.is_some();
    require(!run.goes_forward() || run.failures <= run.limits.failures || is_manual(run) || held, broken, || {
        format!("{} failed, {} allowed, and the run goes on", run.failures, run.limits.failures)
    });
    if *stage == Stage::Succeeded {
        require(state.header.accepted_revision.as_ref() == Some(&run.revision), broken, || {
            "the run succeeded and its revision is not accepted".to_owned()
        });
    }
}

/// A step leaves behind as many as `maxUnreachable` bears, and those that are cordoned; after the end those who came
/// later are on their way, too.
fn lint_left_behind(state: &RolloutState, run: &Run, broken: &mut Vec<String>) {
    let updated = |stage: MemberStage| {
        matches!(stage, MemberStage::Healthy { .. } | MemberStage::Unhealthy { .. }) || stage.is_given_back()
    };
    let behind: Vec<&String> = state.begun().iter().filter(|name| !updated(state.stage_of(name))).collect();
    require(behind.len() <= run.limits.unreachable_most + run.caught_up + run.passed_over, broken, || {
        let stages: Vec<String> = behind.iter().map(|name| format!("{name} is {:?}", state.stage_of(name))).collect();
        format!("{} after the wave was healthy, {} allowed", words::list(&stages), run.limits.unreachable_most)
    });
}

/// Every invariant that the assignments of a decision break, in words; empty when they are sound.
pub fn lint_assignments(decision: &Decision, inputs: &Inputs) -> Vec<String> {
    let mut broken = Vec::new();
    let state = &decision.state;
    let Some(latest) = &state.latest else { return broken };
    let catch_up = state.catch_up.as_ref();
    let mut applies = BTreeSet::new();
    for command in &decision.commands {
        let Command::Assign { member, spec } = command else { continue };
        let forward = matches!(spec.intent, Intent::Apply | Intent::Observe);
        // The same assignment under a new fence touches nobody anew.
        let uploaded = inputs.recovery.as_ref().and_then(|recovery| recovery.assignments.get(member));
        let known = inputs.assignments.get(member).into_iter().chain(uploaded);
        let again = known.into_iter().any(|known| is_same_order(&known.spec, spec));
        require(!forward || again || !state.header.quarantine.contains(&spec.revision), &mut broken, || {
            format!("{member} is told to {} a revision in quarantine", spec.intent.as_str())
        });
        let begun = latest.begun().contains(member) || catch_up.is_some_and(|one| one.begun().contains(member));
        require(!forward || again || begun, &mut broken, || {
            format!("{member} is told to {}, but its wave has not begun", spec.intent.as_str())
        });
        if spec.intent == Intent::Apply && !again {
            applies.insert(spec.rollout.run);
        }
        require(!forward || again || is_claimed(decision, inputs, member, spec), &mut broken, || {
            format!("{member} is told to {} without a claim on it", spec.intent.as_str())
        });
    }
    // Each run's limits bind its own assignments: a catch-up goes on whatever became of members of the run that was
    // given up.
    let inputs = inputs.not_before(state.header.decided_at);
    for campaign in [Some(latest), catch_up].into_iter().flatten().filter(|one| applies.contains(&one.run.number)) {
        lint_limits(&Tally::of(campaign, &state.members, &inputs), &campaign.run, &mut broken);
    }
    broken
}

/// True if a member was told the same before.
fn is_same_order(known: &RolloutAssignmentSpec, spec: &RolloutAssignmentSpec) -> bool {
    known.intent == spec.intent && known.revision == spec.revision && known.rollout == spec.rollout
}

/// True if the rollout holds the claim on what it changes there, or takes it with the assignment.
fn is_claimed(decision: &Decision, inputs: &Inputs, name: &str, spec: &RolloutAssignmentSpec) -> bool {
    let uid = &decision.state.header.uid;
    let is_ours = |wanted: &Target| {
        let held = inputs.claims.holder(name, wanted);
        let taken = |command: &Command| matches!(command, Command::Claim { member, target, .. } if member == name && target == wanted);
        held.is_some_and(|claim| claim.uid == *uid) || (held.is_none() && decision.commands.iter().any(taken))
    };
    match &spec.workload {
        Some(workload) => is_ours(&Target::of_assigned(workload)),
        None => objects_of(&decision.state, spec).iter().all(is_ours),
    }
}

/// The objects of an assignment of whole objects, which itself names none.
fn objects_of(state: &RolloutState, spec: &RolloutAssignmentSpec) -> Vec<Target> {
    let runs = state.latest.iter().chain(&state.catch_up).map(|campaign| &campaign.run);
    runs.filter(|run| run.number == spec.rollout.run).flat_map(|run| targets_of(&run.payload)).collect()
}

/// Checks the limits that must hold whenever a member is told to apply.
fn lint_limits(tally: &Tally, run: &Run, broken: &mut Vec<String>) {
    require(tally.in_flux <= run.limits.flux, broken, || {
        format!("{} in flux, {} allowed", tally.in_flux, run.limits.flux)
    });
    let perhaps_failed = run.failures + tally.in_flux + tally.silent_in_flux;
    let strict = run.strategy.failure_rules.tolerance == FailureTolerance::Strict;
    require(!strict || perhaps_failed <= run.limits.failures + 1, broken, || {
        format!("{perhaps_failed} may have failed, {} allowed, and the tolerance is Strict", run.limits.failures)
    });
    let silent = tally.count(Place::SilentAssigned);
    require(!run.goes_forward() || silent <= run.limits.unreachable, broken, || {
        format!("{silent} assigned and silent, {} allowed, and the run goes on", run.limits.unreachable)
    });
}

fn is_manual(run: &Run) -> bool {
    run.strategy.failure_rules.mode == RollbackMode::Manual
}

fn lint_members<'a>(
    members: impl Iterator<Item = (&'a String, &'a MemberRecord)>,
    run: &Run,
    inputs: &Inputs,
    broken: &mut Vec<String>,
) {
    for (name, record) in members {
        require(record.run <= run.number, broken, || format!("{name} speaks of run {} of {}", record.run, run.number));
        let assigned = record.run == run.number && record.stage.is_assigned();
        let told = assigned || record.stage.is_given_back();
        if told {
            require(record.previous.is_some(), broken, || {
                format!("{name} was touched with no previous state recorded")
            });
            require(record.touched != TouchState::No, broken, || {
                format!("{name} was told to apply or to return and counts as untouched")
            });
        }
        let on_its_way = matches!(record.stage, MemberStage::Applying { .. }) || record.stage.owes_return();
        let repaired = record.standing.on_drift == OnDrift::Repair;
        require(record.run != run.number || !on_its_way || repaired, broken, || {
            format!("{name} is {:?}, and drift is only reported", record.stage)
        });
        require(!(assigned && run.is_over() && run.is_rolled_back()), broken, || {
            format!("{name} is {:?} after the rollback", record.stage)
        });
        let assignment = inputs.assignments.get(name).filter(|assignment| {
            let spec = &assignment.spec;
            let meant = if assigned { spec.intent == Intent::Apply } else { spec.intent == Intent::Return };
            told && meant && spec.rollout.run == run.number && record.run == run.number
        });
        if let Some(assignment) = assignment {
            let spec = &assignment.spec;
            require(spec.revision == run.revision, broken, || {
                format!("{name} is assigned another revision than the run's")
            });
            require(spec.previous == record.previous, broken, || {
                format!("{name}: the assignment's previous state is not the record's")
            });
        }
    }
}

fn lint_header(state: &RolloutState, may_be_gone: bool, broken: &mut Vec<String>) {
    let header = &state.header;
    require(header.settled_run <= header.runs_started, broken, || "a run was settled that never started".to_owned());
    require(may_be_gone || !header.finalizer_released, broken, || "a rollout that is there was let go".to_owned());
    require(header.deleting || !header.finalizer_released, broken, || "let go without deletion".to_owned());
    // A return that a rollback has left behind is carried out first.
    let let_go = |stage: MemberStage| stage == MemberStage::Withdrawing || stage.is_given_back();
    let withdrawn = state.members.values().all(|record| let_go(record.stage));
    require(!header.finalizer_released || withdrawn, broken, || "let go before every member was withdrawn".to_owned());
}

/// Checks the history: its runs are in their order and ended but for the latest, and each payload is named by its hash.
fn lint_history(state: &RolloutState, broken: &mut Vec<String>) {
    let History { runs, payloads } = &state.history;
    // Beside the latest, and what was accepted last.
    require(runs.len() <= MAX_PAST_RUNS + 2, broken, || format!("{} runs are kept", runs.len()));
    require(runs.is_sorted_by(|one, next| one.number < next.number), broken, || {
        "past runs are not in their order".to_owned()
    });
    let latest = state.run().map(|run| (run.number, &run.revision));
    for past in runs.iter().filter(|past| latest != Some((past.number, &past.revision))) {
        require(past.outcome.is_some() || latest.is_none(), broken, || {
            format!("run {} is over and nobody knows how it ended", past.number)
        });
    }
    for (revision, payload) in payloads {
        require(Revision::of(payload) == *revision, broken, || format!("payload {revision} has another hash"));
    }
}

fn require(holds: bool, broken: &mut Vec<String>, sentence: impl FnOnce() -> String) {
    if !holds {
        broken.push(sentence());
    }
}
