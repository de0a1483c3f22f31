//! The choice among all that a rollout could wait for: first what nothing gets past, then what comes next on its way.

use std::collections::BTreeSet;

use crds::{GateMode, RollbackMode, Verdict};

use super::{MemberTrouble, PayloadWords, ShortList, WaitingOn};
use crate::campaign::Which;
use crate::claims::Footing;
use crate::gates::{Judgement, OpenTrial, missing_source, unfound};
use crate::picture::Picture;
use crate::plan::order;
use crate::returns::Way;
use crate::tally::{Place, fails_unless_healthy, trouble};
use crate::{
    Clock, DesiredState, Hold, Inputs, MemberStage, Millis, Payload, Rollout, RolloutState, Run, Stage, WayBack,
    went_back, words,
};

/// The thing that the rollout waits for; none when it is done.
pub fn waiting_on(state: &RolloutState, inputs: &Inputs) -> Option<WaitingOn> {
    of(&Picture::new(state, &inputs.not_before(state.header.decided_at)))
}

/// The thing that the rollout of a picture waits for; none when it is done.
pub(crate) fn of(picture: &Picture<'_>) -> Option<WaitingOn> {
    let Picture { state, inputs, .. } = picture;
    let known = inputs.hub.rewound.as_ref().map(|rewound| rewound.told.clone());
    let found = || went_back(&state.header, &inputs.desired, &inputs.hub).filter(|_| inputs.hub_fresh);
    if let Some(told) = known.or_else(found) {
        return Some(WaitingOn::HubRewound { told });
    }
    let rollout = match &inputs.desired {
        DesiredState::Deleted { .. } => return rollback(picture, None).or_else(|| withdrawal(state)),
        DesiredState::Invalid { problems, .. } => {
            let problems = problems.iter().map(|problem| problem.naming(&inputs.members)).collect();
            return Some(WaitingOn::Invalid { problems });
        }
        DesiredState::Present { rollout } => rollout,
    };
    match state.header.hold {
        Some(Hold::StoreRebuilt { .. }) => return Some(rebuilt(state, inputs)),
        None => {}
    }
    if let Some(rollback) = rollback(picture, Some(rollout)) {
        return Some(rollback);
    }
    let Some(payload) = &rollout.payload else { return Some(WaitingOn::NoPayload) };
    let run = state.run().filter(|run| run.revision == payload.revision);
    let finishes = run.is_some_and(|run| run.stage == Stage::Finishing);
    if state.header.quarantine.contains(&payload.revision) && !finishes {
        return Some(quarantined(picture, payload));
    }
    let Some(run) = run.filter(|run| !run.gives_way()) else { return Some(before_start(state, rollout, inputs)) };
    match run.stage {
        Stage::Succeeded => return catch_up(picture, rollout, run),
        Stage::Finishing => return Some(finishing(picture, run)),
        _ if run.is_over() => return None,
        _ => {}
    }
    if rollout.paused {
        return Some(WaitingOn::Paused { remaining_millis: remaining(&run.stage, inputs.now) });
    }
    if state.planned().is_empty() {
        let nobody = nobody_has_it(state, run, inputs).or_else(|| left_out(rollout, inputs));
        return Some(nobody.unwrap_or(WaitingOn::EmptyPlan));
    }
    if let Some(source) = missing_source(rollout, &inputs.gates) {
        return Some(WaitingOn::SourceMissing { source });
    }
    let wait = stopped_by_members(picture, Which::Latest, run)
        .or_else(|| no_way_back(picture, run))
        .or_else(|| trial(picture, run))
        .or_else(|| on_the_way(picture, run));
    Some(wait.unwrap_or(WaitingOn::Decision))
}

fn rebuilt(state: &RolloutState, inputs: &Inputs) -> WaitingOn {
    let run = state.run().map(|run| (run.number, run.revision.clone()));
    let unknown = state.planned().iter().filter(|name| !inputs.is_known(name)).cloned().collect();
    WaitingOn::StoreRebuilt { run, unknown }
}

fn withdrawal(state: &RolloutState) -> Option<WaitingOn> {
    let members: ShortList<String> = state.members.keys().cloned().collect();
    match (members.is_empty(), state.header.finalizer_released) {
        (true, true) => None,
        (true, false) => Some(WaitingOn::Decision),
        (false, _) => Some(WaitingOn::Withdrawal { members }),
    }
}

/// The wait of a rollback under way; none without one.
fn rollback(picture: &Picture<'_>, rollout: Option<&Rollout>) -> Option<WaitingOn> {
    let run = picture.state.rolling_back()?;
    let (returned, touched) = (picture.returns().count(Way::Returned), picture.returns().total());
    let wanted = rollout.and_then(|rollout| rollout.payload.as_ref());
    if wanted.is_some_and(|wanted| wanted.revision != run.revision) {
        return Some(WaitingOn::RollbackFirst { returned, touched });
    }
    let on_their_way = picture.returns().count(Way::Returning) + picture.returns().count(Way::Overdue);
    let members = picture.as_planned(on_their_way, || on_their_way_back(picture));
    Some(WaitingOn::Rollback { members, because: run.refusal_worded(), returned, touched })
}

fn on_their_way_back(picture: &Picture<'_>) -> ShortList<MemberTrouble> {
    picture.returning(Way::Returning).and(picture.returning(Way::Overdue))
}

/// The wait of members that join after a success or were silent at it; none when every planned member has got it.
fn catch_up(picture: &Picture<'_>, rollout: &Rollout, run: &Run) -> Option<WaitingOn> {
    let Picture { state, inputs, .. } = picture;
    let latest = state.latest.as_ref()?;
    let pending = latest.pending(&state.members);
    if !run.catches_up() {
        let members = latest.given_back(&state.members).into_iter().map(str::to_owned).collect();
        let (failures, allowed) = (run.failures, run.limits.failures);
        return Some(WaitingOn::CatchUpHeld { failures, allowed, members, pending: pending.len() });
    }
    if pending.is_empty() {
        return left_out(rollout, inputs);
    }
    let begun: BTreeSet<&str> = latest.begun().iter().map(String::as_str).collect();
    let (late, cordoned) = latest.owed(&state.members, inputs);
    if pending.iter().all(|name| begun.contains(name)) && late.iter().all(|name| inputs.is_silent(name)) {
        let owned = |names: Vec<&str>| names.into_iter().map(str::to_owned).collect();
        let (cordoned, members) = (owned(cordoned), owned(late));
        return Some(WaitingOn::Owed { members, cordoned, revision: run.revision.clone() });
    }
    if rollout.paused {
        return Some(WaitingOn::Paused { remaining_millis: None });
    }
    // Neither silent members nor those that are healthy no longer hold it, also where it is their owner's turn.
    let wait = stopped_on_the_way(picture, Which::Latest, run);
    Some(wait.or_else(|| under_way(picture, run, true)).unwrap_or(WaitingOn::Decision))
}

/// The wait that keeps members from catching up with what was accepted before the latest run, which was given up; none
/// when nothing does. It is beside what the rollout is `waiting` for, which the latest run says. While nothing at all
/// moves it says nothing.
pub(crate) fn catch_up_hold(picture: &Picture<'_>, waiting: Option<&WaitingOn>) -> Option<WaitingOn> {
    let still = matches!(waiting, Some(WaitingOn::HubRewound { .. } | WaitingOn::StoreRebuilt { .. }));
    let ends = still || picture.inputs.desired.is_deleted();
    let campaign = picture.state.catch_up.as_ref().filter(|_| !ends)?;
    let (run, records) = (&campaign.run, &picture.state.members);
    if !run.catches_up() {
        let members = campaign.given_back(records).into_iter().map(str::to_owned).collect();
        let (failures, allowed, pending) = (run.failures, run.limits.failures, campaign.untold(records).len());
        return Some(WaitingOn::LateCatchUpHeld { failures, allowed, members, pending });
    }
    let of = |place| picture.troubles(Which::CatchUp, place);
    if let Some(stopped) = overdue(of(Place::Overdue), run).or_else(|| refused(of(Place::Refused))) {
        return Some(stopped);
    }
    let awaiting = of(Place::AwaitingOwner);
    if !awaiting.is_empty() && of(Place::Applying).is_empty() {
        return Some(WaitingOn::PodDeletionByOwner { members: awaiting });
    }
    too_old(picture, Which::CatchUp, run)
}

/// The wait of a run in which too many have failed and only those that fail return.
fn finishing(picture: &Picture<'_>, run: &Run) -> WaitingOn {
    let places = [
        Place::Overdue,
        Place::Sick,
        Place::Refused,
        Place::Missing,
        Place::OwnedByGit,
        Place::Unhealthy,
        Place::AwaitingOwner,
        Place::Applying,
        Place::Returning,
    ];
    let troubles = places.into_iter().map(|place| picture.troubles(Which::Latest, place));
    let members = troubles.fold(ShortList::default(), ShortList::and);
    WaitingOn::Finishing { members, because: run.refusal_worded() }
}

fn quarantined(picture: &Picture<'_>, payload: &Payload) -> WaitingOn {
    let state = picture.state;
    let brought = PayloadWords::of(&payload.revision, &payload.content);
    let Some(run) = state.run().filter(|run| run.revision == payload.revision) else {
        return WaitingOn::Quarantined { brought, because: String::new() };
    };
    if run.stage == Stage::Failed {
        let members = on_their_way_back(picture);
        if !members.is_empty() {
            return WaitingOn::RollbackIncomplete { members, brought };
        }
    }
    if run.stage == Stage::GivenUp {
        let kept = state.planned().iter().filter(|name| state.stage_of(name).is_assigned()).count();
        return WaitingOn::TooManyFailed { because: run.refusal_worded(), kept, brought };
    }
    WaitingOn::Quarantined { brought, because: run.refusal_worded() }
}

fn before_start(state: &RolloutState, rollout: &Rollout, inputs: &Inputs) -> WaitingOn {
    let order = order(rollout, &inputs.members);
    let holders = Footing::of(rollout, &order.members, &inputs.claims).contested;
    let held: usize = holders.values().map(Vec::len).sum();
    // What has started once goes on without those that others hold, as long as anybody is left.
    let conflicted = held > 0 && (state.header.runs_started == 0 || held == order.members.len());
    if !order.missing.is_empty() {
        WaitingOn::TargetMissing { names: order.missing.into_iter().collect() }
    } else if order.members.is_empty() {
        WaitingOn::EmptyPlan
    } else if conflicted {
        WaitingOn::Conflicted { holders }
    } else if let Some(source) = missing_source(rollout, &inputs.gates) {
        WaitingOn::SourceMissing { source }
    } else if inputs.hub_fresh {
        WaitingOn::Decision
    } else {
        WaitingOn::HubSilent
    }
}

/// The wait of a rollout without members, as all that are meant lack the workload, and are left out.
fn nobody_has_it(state: &RolloutState, run: &Run, inputs: &Inputs) -> Option<WaitingOn> {
    let said = |name: &str| trouble(name, inputs.report(name).map(|(_, report)| report));
    let members: ShortList<MemberTrouble> = state.skipped().into_iter().map(said).collect();
    (!members.is_empty()).then(|| WaitingOn::NobodyHasIt { members, workload: words::workload(&run.payload) })
}

/// The wait for members that are left out although they are meant.
fn left_out(rollout: &Rollout, inputs: &Inputs) -> Option<WaitingOn> {
    let members = order(rollout, &inputs.members).members;
    let holders = Footing::of(rollout, &members, &inputs.claims).contested;
    (!holders.is_empty()).then_some(WaitingOn::Conflicted { holders })
}

fn remaining(stage: &Stage, now: Millis) -> Option<i64> {
    match stage {
        Stage::Pausing(clock) | Stage::Soaking(clock) => Some(match clock {
            Clock::Running { ends_at } => (ends_at - now).max(0),
            Clock::Stopped { remaining_millis } => *remaining_millis,
        }),
        _ => None,
    }
}

/// The wait that keeps every further member from being touched.
fn stopped_by_members(picture: &Picture<'_>, which: Which, run: &Run) -> Option<WaitingOn> {
    if let Some(members) = some(picture.troubles(which, Place::Overdue)) {
        return overdue(members, run);
    }
    if let Some(members) = some(picture.troubles(which, Place::Sick)) {
        return Some(WaitingOn::MemberFailed { members });
    }
    if let Some(stopped) = stopped_on_the_way(picture, which, run) {
        return Some(stopped);
    }
    if let Some(members) = some(picture.troubles(which, Place::Unhealthy)) {
        return Some(WaitingOn::MemberUnhealthy { members });
    }
    let (members, allowed) = (picture.names(which, Place::SilentAssigned), run.limits.unreachable);
    (members.len() > allowed).then(|| unreachable(picture, members, allowed))
}

/// The wait that keeps members that were never healthy at the revision from becoming so.
fn stopped_on_the_way(picture: &Picture<'_>, which: Which, run: &Run) -> Option<WaitingOn> {
    let missing = || {
        let members = some(picture.troubles(which, Place::Missing))?;
        Some(WaitingOn::WorkloadMissing { members, workload: words::workload(&run.payload) })
    };
    overdue(picture.troubles(which, Place::Overdue), run)
        .or_else(missing)
        .or_else(|| some(picture.troubles(which, Place::OwnedByGit)).map(|members| WaitingOn::OwnedByGit { members }))
        .or_else(|| refused(picture.troubles(which, Place::Refused)))
}

fn some<T>(members: ShortList<T>) -> Option<ShortList<T>> {
    Some(members).filter(|members| !members.is_empty())
}

fn overdue(members: ShortList<MemberTrouble>, run: &Run) -> Option<WaitingOn> {
    let deadline_seconds = run.strategy.failure_rules.progress_deadline_seconds;
    some(members).map(|members| WaitingOn::DeadlinePassed { members, deadline_seconds })
}

fn refused(members: ShortList<MemberTrouble>) -> Option<WaitingOn> {
    some(members).map(|members| WaitingOn::Refused { members })
}

/// The wait for a person because the change can't be taken back, as long as somebody would still get it.
fn no_way_back(picture: &Picture<'_>, run: &Run) -> Option<WaitingOn> {
    let told = picture.tally(Which::Latest).map_or(0, |tally| tally.assigned);
    match &run.way_back {
        WayBack::Refused { member, reason } if told < picture.state.planned().len() => {
            Some(WaitingOn::NoWayBack { member: member.clone(), reason: reason.clone() })
        }
        _ => None,
    }
}

/// The wait for metrics of a workload that nothing has changed yet.
fn trial(picture: &Picture<'_>, run: &Run) -> Option<WaitingOn> {
    let trial = OpenTrial::of(run)?;
    let member = trial.member.to_owned();
    let Some(sample) = trial.sample(picture.inputs) else { return Some(WaitingOn::Trial { member }) };
    if sample.verdict == Verdict::Pass {
        return None;
    }
    let query = sample.asked.join(" and ");
    let text = if sample.verdict == Verdict::NoData {
        unfound(&run.payload, Some(&member), &query)
    } else {
        format!(
            "requests to {} on {member} can't be asked for: {}: {query}.",
            words::workload(&run.payload),
            sample.found
        )
    };
    Some(WaitingOn::MetricsMissing { text })
}

/// The wait of a run without troubles.
fn on_the_way(picture: &Picture<'_>, run: &Run) -> Option<WaitingOn> {
    let Picture { state, inputs, .. } = picture;
    let gate = Judgement::of(state, inputs);
    if let Some(failed) = gate.as_ref().filter(|gate| gate.failure().is_some()) {
        return Some(gate_wait(failed, inputs.now));
    }
    if let Some(troubled) = gate.as_ref().filter(|gate| gate.is_global) {
        return Some(WaitingOn::GlobalTrouble { text: troubled.text.clone() });
    }
    let members = picture.tally(Which::Latest).map_or(0, |tally| tally.assigned);
    let clock = match run.stage {
        Stage::Pausing(Clock::Running { ends_at }) | Stage::Soaking(Clock::Running { ends_at }) => Some(ends_at),
        _ => None,
    };
    // Of those that its owner keeps from the revision it is said at once, not only when the pause is over.
    if let Some(until) = clock.filter(|until| *until > inputs.now && picture.count(Place::AwaitingOwner) == 0) {
        let soaking = matches!(run.stage, Stage::Soaking(_));
        return Some(if soaking { WaitingOn::Soak { until, members } } else { WaitingOn::Pause { until, members } });
    }
    if let Some(wait) = under_way(picture, run, false).or_else(|| nobody_to_tell(picture, run)) {
        return Some(wait);
    }
    let awaits = run.stage == Stage::AwaitingApproval;
    let unconfigured = gate.is_none() && inputs.gates.without_gate(run) == GateMode::Hold;
    if let Some(gate) = gate.filter(|gate| !(awaits && gate.passes())) {
        return Some(gate_wait(&gate, inputs.now));
    }
    if clock.is_some() && unconfigured {
        return Some(WaitingOn::GateUnconfigured);
    }
    awaits.then(|| WaitingOn::approval(run, members))
}

/// The wait for members that are silent; where the hub has their objects, for the hub's own agent.
fn unreachable(picture: &Picture<'_>, members: ShortList<String>, allowed: usize) -> WaitingOn {
    match &picture.inputs.hub.member {
        Some(hub) => WaitingOn::MemberUnreachable { members: [hub.name.clone()].into_iter().collect(), allowed: 0 },
        None => WaitingOn::MemberUnreachable { members, allowed },
    }
}

/// The wait because nobody in the waves begun is healthy and heard, so that nobody can tell how it goes.
fn nobody_to_tell(picture: &Picture<'_>, run: &Run) -> Option<WaitingOn> {
    let (allowed, evident) = (run.limits.unreachable, picture.count(Place::Evident));
    let silent = picture.count(Place::SilentAssigned) + picture.count(Place::SilentUnassigned);
    if silent > 0 && (evident == 0 || silent > allowed) {
        let names = |place| picture.names(Which::Latest, place);
        let members = names(Place::SilentAssigned).and(names(Place::SilentUnassigned));
        return Some(unreachable(picture, members, allowed));
    }
    let cordoned = picture.names(Which::Latest, Place::Cordoned);
    (evident == 0 && !cordoned.is_empty()).then_some(WaitingOn::Cordoned { members: cordoned })
}

/// The wait for an open gate whose clock has ended, or that has failed.
fn gate_wait(gate: &Judgement, now: Millis) -> WaitingOn {
    let unsettled = matches!(gate.verdict, Some(Verdict::Inconclusive | Verdict::NoData));
    let failed = gate.failure().is_some();
    let holds = failed || (unsettled && now >= gate.patience_ends_at);
    WaitingOn::Gate { verdict: gate.verdict, text: gate.text.clone(), holds }
}

/// The wait for members of a run that are under way, or after its success of a catch-up.
fn under_way(picture: &Picture<'_>, run: &Run, catches_up: bool) -> Option<WaitingOn> {
    if !picture.inputs.hub_fresh {
        return Some(WaitingOn::HubSilent);
    }
    let of = |place| some(picture.troubles(Which::Latest, place));
    let applying =
        picture.as_planned(picture.count(Place::Applying), || picture.troubles(Which::Latest, Place::Applying));
    if let Some(members) = some(applying) {
        return Some(not_healthy_yet(picture, run, members));
    }
    if let Some(members) = of(Place::Returning) {
        return Some(WaitingOn::Return { members });
    }
    if let Some(members) = of(Place::GoingBack) {
        return Some(WaitingOn::ReturnFirst { members });
    }
    let mut awaiting = picture.troubles(Which::Latest, Place::AwaitingOwner);
    if catches_up {
        let applies =
            |member: &MemberTrouble| matches!(picture.state.stage_of(&member.name), MemberStage::Applying { .. });
        awaiting = awaiting.first.into_iter().filter(applies).collect();
    }
    if let Some(members) = some(awaiting) {
        return Some(WaitingOn::PodDeletionByOwner { members });
    }
    if let Some(wait) = no_room(picture, run) {
        return Some(wait);
    }
    let named = |place| some(picture.as_planned(picture.count(place), || picture.names(Which::Latest, place)));
    if let Some(members) = named(Place::Unobserved).or_else(|| named(Place::Unasked)) {
        return Some(WaitingOn::Observation { members });
    }
    if let Some(members) = named(Place::Unheard) {
        return Some(WaitingOn::Heartbeat { members });
    }
    too_old(picture, Which::Latest, run)
}

/// The wait for members that were told to run the revision, and for how long it lasts at most.
fn not_healthy_yet(picture: &Picture<'_>, run: &Run, members: ShortList<MemberTrouble>) -> WaitingOn {
    let Picture { state, inputs, .. } = picture;
    let deadline = |member: &MemberTrouble| {
        let record = state.members.get(&member.name)?;
        fails_unless_healthy(run, &member.name, record, inputs)
    };
    let until = members.first.iter().filter_map(deadline).filter(|at| *at > inputs.now).min();
    let goes_back = run.strategy.failure_rules.mode == RollbackMode::Automatic;
    WaitingOn::MemberHealth { members, until, goes_back }
}

/// The wait for members that take the place of those that are ready.
fn no_room(picture: &Picture<'_>, run: &Run) -> Option<WaitingOn> {
    let tally = picture.tally(Which::Latest).filter(|tally| tally.count(Place::Ready) > 0 && tally.room(run) == 0)?;
    if let Some(members) = some(picture.troubles(Which::Latest, Place::Unhealthy)) {
        return Some(WaitingOn::MemberUnhealthy { members });
    }
    let members = picture.names(Which::Latest, Place::SilentAssigned);
    (tally.silent_in_flux > 0).then_some(WaitingOn::StrictTolerance { members })
}

fn too_old(picture: &Picture<'_>, which: Which, run: &Run) -> Option<WaitingOn> {
    let members = picture.names(which, Place::TooOld);
    (!members.is_empty()).then(|| WaitingOn::AgentTooOld { members, needs: run.payload.api_level() })
}
