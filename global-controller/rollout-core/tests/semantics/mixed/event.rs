//! The events of a scenario, and their generator. Settings are events too, so that shrinking removes them.

use proptest::prelude::*;
use proptest::sample::select;

/// A release. Members start at version 1, or without the objects if the payload is manifests.
pub type Version = u8;

/// The version that also sets the image of a second container.
pub const WITH_SIDECAR: Version = 6;
/// The version whose pods never become ready.
pub const UNREADY: Version = 7;

/// The clusters. A name gives the initial stage, and the first three are members from the start.
pub const CLUSTERS: [&str; 6] = ["dev1", "prod1", "prod2", "dev2", "prod3", "edge1"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PayloadKind {
    Images,
    Manifests,
    /// Manifests with one variant for prod and one for the other members.
    Variants,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Plan {
    Canary,
    /// The stages dev, prod and the optional edge.
    Stages,
    /// The same stages with other steps.
    SlowStages,
    /// The same stages, with an approval before prod.
    ApprovedStages,
    /// `ApprovedStages` in a `RolloutStrategy`.
    Shared,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    Release(Version),
    /// Sets the spec to the accepted revision.
    Revert,
    /// The version fails its metrics from now on, wherever it runs.
    Degrade(Version),
    SetPlan(Plan),
    /// Adds steps with `pods` to every plan, or removes them.
    Pods(bool),
    /// Adds a Job to `spec.analysis`, or removes it.
    AnalysisJob(bool),
    Queue(bool),
    Pipeline(bool),
    Pause(bool),
    RollbackWindow(bool),
    /// Sets `maxFailures` and `maxUnreachable` to 1, or removes them.
    Tolerate(bool),
    /// Approves the latest run.
    Approve,
    /// Approves the oldest run that waits for it.
    ApproveOldest,
    Abort,
    Retry,
    Resume,
    Expedite,
    /// Rolls back the accepted revision.
    Rollback,
    RollbackVersion(Version),
    /// This policy and the next one select the prod members.
    Freeze(bool),
    RequireStrategy(bool),
    Join(&'static str),
    Leave(&'static str),
    Select(&'static str, bool),
    Relabel(&'static str, &'static str),
    /// Registers the cluster again under another name.
    Rename(&'static str),
    Cordon(&'static str, bool),
    Disconnect(&'static str),
    Reconnect,
    LeaderChange,
    LoseStore,
    /// Limits each decision to one member.
    SmallBatches,
    /// Turns on the slow checks of the simulation, such as idempotence.
    CheckDecisions,
    /// Prints the events and decisions from now on.
    Log,
    /// Each agent acts once.
    Step,
    /// The agents and the controller run for this many seconds.
    Wait(i64),
    /// The rollout runs, with all approvals, until it ends or holds.
    Finish,
}

/// Generates a scenario. Most start with one or two successful releases, so that there is something to return to.
pub fn scenario() -> impl Strategy<Value = (PayloadKind, Vec<Event>)> {
    use Event::*;
    let kind = select(vec![PayloadKind::Images, PayloadKind::Images, PayloadKind::Manifests, PayloadKind::Variants]);
    let history = select(vec![
        vec![Release(2)],
        vec![Release(2), Finish],
        vec![Release(2), Finish, Release(3), Wait(5)],
        vec![Release(2), Finish, Release(3), Finish],
        vec![Pipeline(true), SetPlan(Plan::Stages), Release(2), Wait(35), Release(3), Wait(5)],
        vec![Pipeline(true), Release(2), Finish, SetPlan(Plan::SlowStages), Release(3), Wait(35), Release(4), Wait(35)],
        vec![Pipeline(true), Release(2), Finish, Release(3), Wait(35), Release(4), Wait(5), Release(5)],
    ]);
    let settings = proptest::collection::vec(setting(), 0..5);
    let events = proptest::collection::vec(event(), 5..30);
    let pods = prop_oneof![3 => Just(vec![Pods(true)]), 7 => Just(Vec::new())];
    (kind, pods, settings, history, events)
        .prop_map(|(kind, pods, settings, history, events)| (kind, [pods, settings, history, events].concat()))
}

fn setting() -> impl Strategy<Value = Event> {
    use Event::*;
    let plan = select(vec![Plan::Canary, Plan::Stages, Plan::SlowStages, Plan::ApprovedStages, Plan::Shared]);
    let enabled = proptest::bool::weighted(0.8);
    prop_oneof![
        8 => plan.prop_map(SetPlan),
        2 => enabled.prop_map(AnalysisJob),
        2 => any::<bool>().prop_map(Pods),
        3 => enabled.prop_map(Queue),
        3 => enabled.prop_map(Pipeline),
        4 => enabled.prop_map(RollbackWindow),
        4 => enabled.prop_map(Tolerate),
        1 => any::<bool>().prop_map(RequireStrategy),
        2 => Just(SmallBatches),
        1 => Just(CheckDecisions),
    ]
}

fn event() -> impl Strategy<Value = Event> {
    use Event::*;
    let cluster = || select(CLUSTERS.to_vec());
    prop_oneof![
        14 => (2..=UNREADY).prop_map(Release),
        4 => Just(Revert),
        4 => (2..UNREADY).prop_map(Degrade),
        5 => setting(),
        2 => any::<bool>().prop_map(Pause),
        16 => select(vec![Approve, ApproveOldest, Abort, Abort, Retry, Resume, Resume, Expedite, Rollback, Rollback]),
        4 => (2..=UNREADY).prop_map(RollbackVersion),
        5 => any::<bool>().prop_map(Freeze),
        8 => cluster().prop_map(Join),
        1 => cluster().prop_map(Leave),
        4 => (cluster(), any::<bool>()).prop_map(|(name, selected)| Select(name, selected)),
        2 => (cluster(), select(vec!["dev", "prod", "edge"])).prop_map(|(name, stage)| Relabel(name, stage)),
        2 => cluster().prop_map(Rename),
        2 => (cluster(), any::<bool>()).prop_map(|(name, cordoned)| Cordon(name, cordoned)),
        4 => cluster().prop_map(Disconnect),
        3 => Just(Reconnect),
        2 => Just(LeaderChange),
        3 => Just(LoseStore),
        14 => Just(Step),
        16 => select(vec![5, 5, 35, 70]).prop_map(Wait),
        8 => Just(Finish),
    ]
}
