//! The thing that a rollout waits for, as a value. The same value feeds the condition, the Event, the API and the
//! dashboard, and `messages` is the only place that words it.

pub(crate) mod choose;
mod messages;
mod short_list;

use std::collections::BTreeMap;

use crds::{ReportOutcome, Revision, Verdict, WaitingOnStatus, time_from_millis};

pub(crate) use choose::catch_up_hold;
pub use choose::waiting_on;
pub use short_list::ShortList;

use crate::{Concern, Millis, MissingSource, Problem, Run};

/// The words for a member whose agent has not said anything about its assignment.
pub(crate) const UNANSWERED: &str = "told, but its agent has not answered yet";

/// The thing that a rollout waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WaitingOn {
    /// Deletion: these members have not acknowledged yet.
    Withdrawal {
        /// The names of the members.
        members: ShortList<String>,
    },
    /// The object is invalid.
    Invalid {
        /// The problems of the object, all of them.
        problems: Vec<Problem>,
    },
    /// The hub was restored from an older backup: a person has to accept it.
    HubRewound {
        /// The sign that the hub went back, in words.
        told: String,
    },
    /// The store was lost or went back in the middle of a run: a person has to decide.
    StoreRebuilt {
        /// Number and revision of the run, if they are known.
        run: Option<(i64, Revision)>,
        /// Members that have not told yet what they were told before.
        unknown: ShortList<String>,
    },
    /// There is nothing to deliver.
    NoPayload,
    /// Targets without `MemberCluster` keep the run from starting.
    TargetMissing {
        /// The names of the targets.
        names: ShortList<String>,
    },
    /// No member is selected.
    EmptyPlan,
    /// Other rollouts have claims on members of this one.
    Conflicted {
        /// The names of the other rollouts, each with the members that it holds.
        holders: BTreeMap<String, Vec<String>>,
    },
    /// The payload was rolled back, and is never rolled out again.
    Quarantined {
        /// The objects and what was to run there.
        brought: PayloadWords,
        /// The reason for the rollback; empty where it was that of an earlier run.
        because: String,
    },
    /// The run was rolled back, and members have not returned within their deadline.
    RollbackIncomplete {
        /// The members, with what their agents say.
        members: ShortList<MemberTrouble>,
        /// The objects and what they may still run.
        brought: PayloadWords,
    },
    /// Members are going back to what they ran before.
    Rollback {
        /// The members, with what their agents say.
        members: ShortList<MemberTrouble>,
        /// The reason for the rollback.
        because: String,
        /// Touched members that are back.
        returned: usize,
        /// All touched members.
        touched: usize,
    },
    /// Another payload waits for the end of a rollback.
    RollbackFirst {
        /// Touched members that are back.
        returned: usize,
        /// All touched members.
        touched: usize,
    },
    /// Members that failed within budget are going back to what they ran before.
    Return {
        /// The members, with what their agents say.
        members: ShortList<MemberTrouble>,
    },
    /// A person has paused it.
    Paused {
        /// The time that is left of the pause or soak that was running, in milliseconds.
        remaining_millis: Option<i64>,
    },
    /// The hub's watch is silent.
    HubSilent,
    /// Members took longer than their deadline, or are contended, and nothing returns by itself; the run holds until
    /// they are healthy, the payload changes, or a person aborts or retries.
    DeadlinePassed {
        /// The members, with what their agents say.
        members: ShortList<MemberTrouble>,
        /// The deadline of one member, in seconds.
        deadline_seconds: i64,
    },
    /// Members don't have the workload or one of its containers.
    WorkloadMissing {
        /// The members, with what their agents say.
        members: ShortList<MemberTrouble>,
        /// The workload, for people: "Deployment shop/checkout".
        workload: String,
    },
    /// No member is left: all of them lack the workload, and `ifMissing` is `Skip`.
    NobodyHasIt {
        /// The members, with what their agents say.
        members: ShortList<MemberTrouble>,
        /// The workload, for people: "Deployment shop/checkout".
        workload: String,
    },
    /// API servers of members refuse the change.
    Refused {
        /// The members, with what their agents say.
        members: ShortList<MemberTrouble>,
    },
    /// Argo CD or Flux brings workloads of members back to what Git says.
    OwnedByGit {
        /// The members, with what their agents say.
        members: ShortList<MemberTrouble>,
    },
    /// A member that has the change can't take it back: a person has to accept that.
    NoWayBack {
        /// The member.
        member: String,
        /// Object, field and reason, in the words of its API server.
        reason: String,
    },
    /// Members that were healthy at the revision have not been for too long, and nothing returns by itself.
    MemberFailed {
        /// The members, with what their agents say.
        members: ShortList<MemberTrouble>,
    },
    /// Members that were healthy at the revision are no longer.
    MemberUnhealthy {
        /// The members, with what their agents say.
        members: ShortList<MemberTrouble>,
    },
    /// More members of the waves begun are silent than may be, or nobody else is there to tell how it goes.
    MemberUnreachable {
        /// The names of the members.
        members: ShortList<String>,
        /// `maxUnreachable`, as a number of members.
        allowed: usize,
    },
    /// So many members may have failed that no further one is touched, with `failureTolerance: Strict`: these are
    /// silent.
    StrictTolerance {
        /// The names of the members.
        members: ShortList<String>,
    },
    /// Members go back to what they ran before an earlier run first.
    ReturnFirst {
        /// The members, with what their agents say.
        members: ShortList<MemberTrouble>,
    },
    /// Too many have failed, and with `rollback.scope: Member` those in flux are waited for.
    Finishing {
        /// The members that have failed or return, and what their agents say.
        members: ShortList<MemberTrouble>,
        /// The reason for which no further member is touched.
        because: String,
    },
    /// The run ended with too many failures, or a failed gate, and the healthy members keep the revision.
    TooManyFailed {
        /// The reason for which the run ended.
        because: String,
        /// Members that run the revision.
        kept: usize,
        /// The objects and what runs there.
        brought: PayloadWords,
    },
    /// The run has succeeded, and so many have failed since that nobody catches up any more.
    CatchUpHeld {
        /// Failures of the run and of the catch-up.
        failures: usize,
        /// `maxFailures`, as a number of members.
        allowed: usize,
        /// The names of the members that have failed.
        members: ShortList<String>,
        /// Members that the revision is kept from.
        pending: usize,
    },
    /// A later run was given up, and so many have failed at what was accepted before it that nobody catches up with
    /// that any more. It says nothing of the latest run.
    LateCatchUpHeld {
        /// Failures of the catch-up.
        failures: usize,
        /// `maxFailures`, as a number of members.
        allowed: usize,
        /// The names of the members that have failed.
        members: ShortList<String>,
        /// Members that the revision is kept from.
        pending: usize,
    },
    /// Everybody in the waves begun that could be told to run the revision is kept out by a person.
    Cordoned {
        /// The names of the members.
        members: ShortList<String>,
    },
    /// Agents are too old for what is delivered.
    AgentTooOld {
        /// Names of their members.
        members: ShortList<String>,
        /// The level of the agents' API that it needs.
        needs: i32,
    },
    /// The run has succeeded, and members that are silent or cordoned are owed the revision.
    Owed {
        /// Names of the silent ones.
        members: ShortList<String>,
        /// Names of the cordoned ones.
        cordoned: ShortList<String>,
        /// The revision.
        revision: Revision,
    },
    /// A new leader has not heard these members yet.
    Heartbeat {
        /// The names of the members.
        members: ShortList<String>,
    },
    /// Members have not yet said what they run.
    Observation {
        /// The names of the members.
        members: ShortList<String>,
    },
    /// Owners of workloads have to delete old pods, as the update strategy there is `OnDelete`.
    PodDeletionByOwner {
        /// The members, and what their agents say.
        members: ShortList<MemberTrouble>,
    },
    /// Members were told to change, and are not healthy yet.
    MemberHealth {
        /// The members, with what their agents say.
        members: ShortList<MemberTrouble>,
        /// The time at which the first of them has failed, unless it is healthy by then; none if no deadline runs.
        until: Option<Millis>,
        /// True if a member that fails goes back.
        goes_back: bool,
    },
    /// The pause of a step.
    Pause {
        /// The time at which the pause ends.
        until: Millis,
        /// Members updated so far.
        members: usize,
    },
    /// The pause of a step is over, and a person has to let it go on.
    Approval {
        /// The number of the step, from 1.
        step: usize,
        /// The number of all steps, the implicit last one included.
        steps: usize,
        /// Members updated so far.
        members: usize,
    },
    /// The soak at the end.
    Soak {
        /// The time at which the soak ends.
        until: Millis,
        /// The number of members, all updated.
        members: usize,
    },
    /// The rollout is to be measured by a source that the controller's configuration doesn't have.
    SourceMissing {
        /// The name of the source, and those of the sources that there are.
        source: MissingSource,
    },
    /// Metrics: they have failed and nothing returns by itself, or a pause or soak is over and they don't let the run
    /// go on yet.
    Gate {
        /// The verdict of the metrics; none while too little was measured.
        verdict: Option<Verdict>,
        /// The basis of the verdict, in words for people.
        text: String,
        /// True if the wait has taken too long.
        holds: bool,
    },
    /// The default gate, which is tried before the first member is changed.
    Trial {
        /// The member that is asked about.
        member: String,
    },
    /// The default gate: its query finds no requests to a workload that is well, so no member is changed yet.
    MetricsMissing {
        /// The query and whose requests it has not found, in words for people.
        text: String,
    },
    /// Too few requests succeed on updated members, and in the control group too: nothing speaks against the revision.
    GlobalTrouble {
        /// The measurements, in words for people.
        text: String,
    },
    /// A pause or soak is over, but no metric source is configured, and that means hold.
    GateUnconfigured,
    /// The controller itself: the next decision goes on.
    Decision,
}

/// The payload of a run, in words.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PayloadWords {
    /// The workload or the objects: "Deployment shop/checkout", "5 objects".
    pub workload: String,
    /// True if these are several.
    pub several: bool,
    /// The images: "app=shop:v3"; of whole objects the revision.
    pub what: String,
}

/// A member and what its agent says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberTrouble {
    /// The member.
    pub name: String,
    /// The agent's answer to the present assignment, if there is one yet.
    pub outcome: Option<ReportOutcome>,
    /// The agent's message, may be empty.
    pub message: String,
    /// The cause of the member's wait or failure, in the words of whoever keeps it from going on; may be empty.
    pub cause: String,
}

impl WaitingOn {
    /// The wait of a run's current step for a person, when everything but a person lets it go on.
    pub(crate) fn approval(run: &Run, members: usize) -> Self {
        let (step, steps) = (run.step_number(), run.strategy.steps.len() + 1);
        Self::Approval { step, steps, members }
    }

    /// The reason for the wait, as a word for programs.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::Withdrawal { .. } => "Withdrawal",
            Self::Invalid { problems } if problems.iter().any(|problem| problem.concern == Concern::Size) => {
                "PayloadTooLarge"
            }
            Self::Invalid { .. } => "Invalid",
            Self::HubRewound { .. } => "HubRewound",
            Self::StoreRebuilt { .. } => "StoreRebuilt",
            Self::NoPayload => "NoPayload",
            Self::TargetMissing { .. } => "TargetMissing",
            Self::EmptyPlan => "EmptyPlan",
            Self::Conflicted { .. } => "Conflicted",
            Self::Quarantined { .. } => "Quarantined",
            Self::RollbackIncomplete { .. } => "RollbackIncomplete",
            Self::Rollback { .. } => "Rollback",
            Self::RollbackFirst { .. } => "RollbackFirst",
            Self::Return { .. } => "Return",
            Self::MemberFailed { .. } => "MemberFailed",
            Self::Paused { .. } => "Paused",
            Self::HubSilent => "HubSilent",
            Self::DeadlinePassed { .. } => "DeadlinePassed",
            Self::WorkloadMissing { .. } | Self::NobodyHasIt { .. } => "WorkloadMissing",
            Self::Refused { .. } => "Refused",
            Self::OwnedByGit { .. } => "OwnedByGit",
            Self::NoWayBack { .. } => "NoWayBack",
            Self::MemberUnhealthy { .. } => "MemberUnhealthy",
            Self::MemberUnreachable { .. } => "MemberUnreachable",
            Self::StrictTolerance { .. } => "StrictTolerance",
            Self::ReturnFirst { .. } => "ReturnFirst",
            Self::Finishing { .. } => "Finishing",
            Self::TooManyFailed { .. } => "TooManyFailed",
            Self::CatchUpHeld { .. } | Self::LateCatchUpHeld { .. } => "CatchUpHeld",
            Self::Cordoned { .. } => "Cordoned",
            Self::AgentTooOld { .. } => "AgentTooOld",
            Self::Owed { .. } => "Owed",
            Self::Heartbeat { .. } => "Heartbeat",
            Self::Observation { .. } => "Observation",
            Self::PodDeletionByOwner { .. } => "PodDeletionByOwner",
            Self::MemberHealth { .. } => "MemberHealth",
            Self::Pause { .. } => "Pause",
            Self::Approval { .. } => "Approval",
            Self::Soak { .. } => "Soak",
            Self::SourceMissing { source: MissingSource::Unknown { .. } } => "SourceMissing",
            Self::SourceMissing { source: MissingSource::NotForNamespace { .. } } => "SourceNotAllowed",
            Self::SourceMissing { source: MissingSource::NotAllowed { .. } } => "AddressNotAllowed",
            Self::Trial { .. } | Self::Gate { verdict: None | Some(Verdict::Pass), .. } => "Measurement",
            Self::Gate { verdict: Some(Verdict::Fail), .. } => "GateFailed",
            Self::Gate { verdict: Some(Verdict::Inconclusive), .. } => "GateInconclusive",
            Self::Gate { verdict: Some(Verdict::NoData), .. } => "GateNoData",
            Self::MetricsMissing { .. } => "MetricsMissing",
            Self::GlobalTrouble { .. } => "GlobalTrouble",
            Self::GateUnconfigured => "GateUnconfigured",
            Self::Decision => "Decision",
        }
    }

    /// The whole wait, as the status and a plan show it.
    pub(crate) fn status(&self, rollout: &str) -> WaitingOnStatus {
        let until = self.until().map(time_from_millis);
        WaitingOnStatus { reason: self.reason().to_owned(), message: self.message(rollout), until }
    }

    /// The time at which the wait ends by itself, if it does.
    pub fn until(&self) -> Option<Millis> {
        match self {
            Self::Pause { until, .. } | Self::Soak { until, .. } => Some(*until),
            Self::MemberHealth { until, .. } => *until,
            _ => None,
        }
    }

    /// True if the run does not go on by itself: a person or a repair is needed.
    pub fn holds(&self) -> bool {
        match self {
            Self::Invalid { .. }
            | Self::HubRewound { .. }
            | Self::StoreRebuilt { .. }
            | Self::TargetMissing { .. }
            | Self::Conflicted { .. }
            | Self::Quarantined { .. }
            | Self::RollbackIncomplete { .. }
            | Self::MemberFailed { .. }
            | Self::HubSilent
            | Self::DeadlinePassed { .. }
            | Self::WorkloadMissing { .. }
            | Self::NobodyHasIt { .. }
            | Self::Refused { .. }
            | Self::OwnedByGit { .. }
            | Self::NoWayBack { .. }
            | Self::PodDeletionByOwner { .. }
            | Self::MemberUnreachable { .. }
            | Self::StrictTolerance { .. }
            | Self::Cordoned { .. }
            | Self::AgentTooOld { .. }
            | Self::TooManyFailed { .. }
            | Self::CatchUpHeld { .. }
            | Self::LateCatchUpHeld { .. }
            | Self::SourceMissing { .. }
            | Self::MetricsMissing { .. }
            | Self::GlobalTrouble { .. }
            | Self::GateUnconfigured => true,
            Self::Gate { holds, .. } => *holds,
            Self::Withdrawal { .. }
            | Self::NoPayload
            | Self::EmptyPlan
            | Self::Rollback { .. }
            | Self::RollbackFirst { .. }
            | Self::Return { .. }
            | Self::ReturnFirst { .. }
            | Self::Finishing { .. }
            | Self::Owed { .. }
            | Self::Paused { .. }
            | Self::MemberUnhealthy { .. }
            | Self::Heartbeat { .. }
            | Self::Observation { .. }
            | Self::MemberHealth { .. }
            | Self::Pause { .. }
            | Self::Approval { .. }
            | Self::Soak { .. }
            | Self::Trial { .. }
            | Self::Decision => false,
        }
    }
}
