//! The state and version of one rollout on one member, and their totals per group of members.
//!
//! A placement borrows from a snapshot and is never stored.

use std::cmp::{Ordering, Reverse};
use std::collections::{BTreeMap, BTreeSet};

use crds::{
    Intent, ReportOutcome, RolloutAssignmentStatus, WorkloadObservation, truncate_middle, version_of_images,
    version_of_workload,
};
use rollout_core::{MemberInfo, MemberName, MemberPhase, MemberRecord, PodCanary, RolloutState};
use serde::Serialize;
use serde_json::{Value, json};

use super::membership::{manifests_version, may_have_old_pods, members_of, revision_version};
use super::query::{DisplayState, Grouping, Row, Sort, label_text, natural_order, version_text};
use super::text::{Text, capitalize};
use super::types::{MAX_MESSAGE_CHARS, connection_state, is_error};
use crate::cache::Snapshot;

/// Maximum number of versions listed per group. With overrides, every member may have its own.
const MAX_VERSIONS: usize = 3;
/// Maximum number of images listed per member.
const MAX_IMAGES: usize = 4;
/// Maximum number of problems listed per member. An agent names only the first few objects.
const MAX_PROBLEMS: usize = 8;

/// Returns a rollout's placements, named by member.
pub(super) fn placements(snapshot: &Snapshot) -> impl Iterator<Item = Placement<'_>> {
    members_of(snapshot).into_iter().filter_map(|member| Placement::of(snapshot, member))
}

/// Returns every version that a member of the rollout has, also in its old pods.
pub(super) fn list_versions(snapshot: &Snapshot) -> BTreeSet<String> {
    placements(snapshot).flat_map(|placement| [placement.find_old_version(), placement.version]).flatten().collect()
}

/// One rollout on one member.
pub(super) struct Placement<'a> {
    /// The name of the row: the member's in the table of a rollout, and the rollout's in the table of a member.
    pub name: &'a str,
    /// The labels of the object that the row names.
    pub labels: &'a BTreeMap<String, String>,
    member: &'a MemberName,
    info: &'a MemberInfo,
    snapshot: &'a Snapshot,
    /// The report for the current assignment.
    report: Option<&'a RolloutAssignmentStatus>,
    /// The images by container, if no run has reached the member.
    unreached_images: Option<BTreeMap<String, String>>,
    state: DisplayState,
    canary: Option<&'a PodCanary>,
    version: Option<String>,
    /// The reason that the member cannot receive the revision, if it lacks the value of a variable.
    variable_problem: Option<String>,
}

impl<'a> Placement<'a> {
    /// Returns `None` if the member does not exist.
    pub fn of(snapshot: &'a Snapshot, member: &'a str) -> Option<Self> {
        let (member, info) = snapshot.inputs.members.get_key_value(member)?;
        let report = snapshot.inputs.report(member).map(|(_, report)| report);
        let outcome = report.map(|report| report.outcome);
        let canary = snapshot.state.members.get(member).and_then(|record| record.pod_canary.as_deref());
        let state = connection_state(info).unwrap_or_else(|| {
            match progress_state(current_phase(&snapshot.state, member), outcome) {
                DisplayState::Updating | DisplayState::Updated if is_being_retried(&snapshot.state, member) => {
                    DisplayState::Retrying
                }
                DisplayState::Updated if canary.is_some() => DisplayState::Updating,
                state @ (DisplayState::Pending | DisplayState::RolledBack) => {
                    waiting_state(&snapshot.state, member).unwrap_or(state)
                }
                state => state,
            }
        });
        let run = snapshot.state.run().filter(|run| state == DisplayState::Pending && !run.is_rolled_back());
        let variable_problem = run
            .and_then(|run| snapshot.inputs.find_variable_problem(&run.payload, member))
            .map(|problem| problem.text_with_remedy());
        let unreached_images = rollout_core::unreached_images(member, &snapshot.inputs);
        let placement = Self {
            name: member,
            labels: &info.labels,
            member,
            info,
            snapshot,
            report,
            unreached_images,
            state,
            canary,
            version: None,
            variable_problem,
        };
        Some(Self { version: placement.find_version(), ..placement })
    }

    /// Returns the member's group. Empty if the member lacks the label or the rollout has no stages.
    pub fn group(&self, grouping: &Grouping) -> &'a str {
        match grouping {
            Grouping::Stage => self.snapshot.state.stage_of(self.member, &self.snapshot.inputs),
            Grouping::Cluster => self.member,
            Grouping::Label(key) => self.info.labels.get(key).map_or("", String::as_str),
        }
    }

    /// Returns the last observation, which may precede the current assignment.
    fn observed(&self) -> Option<&'a WorkloadObservation> {
        self.snapshot.inputs.reports.get(self.member)?.workload.as_ref()
    }

    /// Returns the reported images, without those of containers that the rollout does not change.
    fn images(&self) -> Vec<&str> {
        let observed = self.observed().map(|observed| &*observed.images);
        let Some(images) = self.unreached_images.as_ref().or(observed) else { return Vec::new() };
        let payload = self.snapshot.state.run().and_then(|run| run.payload.workload());
        let is_changed = |container: &String| payload.is_some_and(|payload| payload.images.contains_key(container));
        let has_changed = images.keys().any(is_changed);
        let images = images.iter().filter(|(container, _)| !has_changed || is_changed(container));
        images.map(|(_, image)| image.as_str()).take(MAX_IMAGES).collect()
    }

    /// Returns the version of the revision that has the reported tags. With a sidecar, that names only one of them.
    fn name_images(&self) -> Option<String> {
        let images = self.images();
        let tags = version_of_images(images.iter().copied())?;
        let payloads = &self.snapshot.state.history.payloads;
        let Some(workload) = payloads.values().find_map(crds::Payload::workload).filter(|_| images.len() > 1) else {
            return Some(tags);
        };
        let known = payloads.values().filter(|payload| {
            let images = payload.workload().into_iter().flat_map(|workload| workload.images.values());
            version_of_images(images.map(String::as_str)).as_ref() == Some(&tags)
        });
        // Of several revisions with these tags, the first has no hash in its version.
        let version = known.map(|payload| &payload.info.version).min_by_key(|version| version.len());
        let reported = self.unreached_images.as_ref().or(self.observed().map(|observed| &*observed.images))?;
        let reported = reported.iter().filter(|(_, image)| images.contains(&image.as_str()));
        version.cloned().or_else(|| version_of_workload(&workload.name, reported))
    }

    /// Returns the version of the reported images, or that of the manifests or fields.
    fn find_version(&self) -> Option<String> {
        if self.snapshot.inputs.assignments.get(self.member).is_some_and(|spec| spec.manifests.is_some()) {
            return manifests_version(self.snapshot, self.member);
        }
        self.name_images()
    }

    /// Returns the version from before the update, while the member may have pods of it.
    fn find_old_version(&self) -> Option<String> {
        let record = self.snapshot.state.members.get(self.member).filter(|record| may_have_old_pods(record))?;
        let previous = &record.restore_point.as_ref()?.state;
        match &previous.revision {
            Some(revision) => Some(revision_version(self.snapshot, revision)),
            None => version_of_images(previous.images.values().map(String::as_str)),
        }
    }

    /// Returns what the agent reports about unhealthy objects and pods. It separates them with semicolons.
    fn problems(&self) -> Vec<String> {
        let is_unhealthy =
            |report: &&RolloutAssignmentStatus| report.cause.is_some() && self.state != DisplayState::Pending;
        let Some(report) = self.report.filter(is_unhealthy) else { return Vec::new() };
        let crash = self.observed().and_then(|observed| observed.recent_crash.as_ref()).map(|crash| &crash.message);
        let texts = [Some(&report.message), report.cause.as_ref().map(|cause| &cause.message), crash];
        let mut problems: Vec<String> = Vec::new();
        for part in texts.into_iter().flatten().flat_map(|text| text.split("; ")).filter(|part| !part.is_empty()) {
            if problems.len() < MAX_PROBLEMS && !problems.iter().any(|listed| listed.contains(part)) {
                problems.push(truncate_middle(part, MAX_MESSAGE_CHARS));
            }
        }
        problems
    }

    fn message(&self) -> &str {
        let problem =
            self.info.problem.as_deref().or(self.info.mismatch.as_deref()).or(self.variable_problem.as_deref());
        problem.unwrap_or_else(|| match self.state {
            DisplayState::AwaitingRetry => {
                "The success rate failed with this release. The cluster is updated again once it stays healthy."
            }
            DisplayState::Postponed => {
                "The success rate fails without this release. The cluster is updated once it recovers."
            }
            _ => self.report.map_or("", |report| &report.message),
        })
    }

    /// Says in a few words what the member reports, if that is more than its state says.
    fn describe_outcome(&self, intent: Option<Intent>) -> String {
        let outcome = self.report.map(|report| report.outcome);
        if self.state.is_stale() {
            let words = |outcome| outcome_text(outcome).map_or_else(|| outcome.as_str().to_lowercase(), str::to_owned);
            return format!("Last known: {}", outcome.map_or_else(|| "none".to_owned(), words));
        }
        capitalize(match outcome {
            _ if self.state == DisplayState::Updating && intent == Some(Intent::Rollback) => "rolling back",
            Some(ReportOutcome::Healthy) if self.canary.is_some() => "pod canary",
            Some(ReportOutcome::Healthy) if self.observed().is_some_and(|seen| seen.partial) => "partially updated",
            None if intent.is_some() => "no report yet",
            _ => outcome.and_then(outcome_text).unwrap_or_default(),
        })
    }

    /// Returns the row. `listed` is the member's message in the status of the rollout.
    pub fn to_json(&self, listed: Option<&str>) -> Value {
        let outcome = self.report.map(|report| report.outcome);
        // A healthy report of a cluster that is not updated describes an earlier run.
        let is_outdated = self.state == DisplayState::Pending && outcome == Some(ReportOutcome::Healthy);
        let message =
            truncate_middle(listed.unwrap_or(if is_outdated { "" } else { self.message() }), MAX_MESSAGE_CHARS);
        let problems = self.problems();
        let is_repeated = problems.iter().any(|problem| message.contains(problem));
        let message = if is_repeated { "" } else { message.as_str() };
        let spec = self.snapshot.inputs.assignments.get(self.member);
        let objects = if spec.is_some_and(|spec| spec.manifests.is_some()) { self.observed() } else { None };
        let mut row = json!({
            "name": self.name,
            "state": self.state,
            "stage": self.group(&Grouping::Stage),
            "version": self.version,
            "images": self.images(),
            "objects": objects.map(|seen| json!({"total": seen.desired, "ready": seen.ready, "unchecked": seen.unchecked})),
            "isStale": self.state.is_stale(),
            "outcome": outcome,
            "title": self.describe_outcome(spec.map(|spec| spec.intent)),
            "message": message,
            "text": Text::from(message),
            "problems": problems,
        });
        if let Some(canary) = self.canary.and_then(|canary| canary.to_status(self.member.as_str()).next()) {
            row["podCanary"] = json!(canary.to_string());
        }
        row
    }
}

/// Returns the words for an outcome that says more than the member's state.
fn outcome_text(outcome: ReportOutcome) -> Option<&'static str> {
    Some(match outcome {
        ReportOutcome::Observed | ReportOutcome::Progressing | ReportOutcome::Healthy => return None,
        ReportOutcome::Accepted => "assignment accepted",
        ReportOutcome::ManagedByGitOps => "reverted by GitOps",
        ReportOutcome::Undone => "undone manually",
        ReportOutcome::UpdateBlocked => "update blocked",
        ReportOutcome::PreviousChanged => "changed before the update",
        ReportOutcome::WorkloadMissing => "workload missing",
        ReportOutcome::Rejected => "rejected by the API server",
        ReportOutcome::Reverted => "rolled back by the agent",
        ReportOutcome::Drifted => "drifted",
        ReportOutcome::Contended => "field manager conflict",
        ReportOutcome::HookFailed => "hook failed",
        ReportOutcome::WaitingForHook => "waiting for a hook",
        ReportOutcome::Withdrawn => "withdrawn",
    })
}

/// Returns a member's phase in its own run while that is unfinished, and otherwise in the latest run.
pub(super) fn current_phase(state: &RolloutState, member: &MemberName) -> MemberPhase {
    match state.members.get(member) {
        Some(record) if state.find_run(record.run).is_some_and(|run| !run.is_finished()) => record.phase,
        _ => state.phase_of(member),
    }
}

/// Returns the state of a member whose run will update it once its success rate allows that (rules 91 and 92).
pub(super) fn waiting_state(state: &RolloutState, member: &MemberName) -> Option<DisplayState> {
    let MemberRecord { run, attempt, .. } = state.members.get(member)?;
    let run = state.find_run(*run)?;
    if run.is_finished() || run.is_rolled_back() || attempt.waiting_since().is_none() {
        return None;
    }
    Some(if attempt.has_failed_once() { DisplayState::AwaitingRetry } else { DisplayState::Postponed })
}

/// Returns whether a member has failed once in a run in progress, and has not passed its second update yet.
fn is_being_retried(state: &RolloutState, member: &MemberName) -> bool {
    state.members.get(member).is_some_and(|MemberRecord { run, attempt, .. }| {
        attempt.is_being_retried() && state.active_runs().any(|active| active.id == *run)
    })
}

/// Returns the state of a reachable member. A healthy report alone does not make it updated, because the report may be
/// for an earlier run or for a rollback.
pub(super) fn progress_state(phase: MemberPhase, outcome: Option<ReportOutcome>) -> DisplayState {
    match (phase, outcome) {
        (MemberPhase::Skipped, _) => DisplayState::Pending,
        (_, Some(outcome)) if is_error(outcome) => DisplayState::Attention,
        (MemberPhase::Unhealthy { .. }, _) => DisplayState::Attention,
        (MemberPhase::Healthy { .. }, Some(ReportOutcome::Healthy)) => DisplayState::Updated,
        (MemberPhase::RolledBack { .. }, _) => DisplayState::RolledBack,
        (MemberPhase::Planned | MemberPhase::Observing | MemberPhase::Withdrawing, _) => DisplayState::Pending,
        _ => DisplayState::Updating,
    }
}

impl Row for Placement<'_> {
    fn name(&self) -> &str {
        self.name
    }

    fn state(&self) -> DisplayState {
        self.state
    }

    fn search_text(&self) -> String {
        let mut images = self.images();
        if let Some(observed) = self.observed() {
            let of_workloads = observed.workloads.iter().flat_map(|workload| &workload.images);
            images.extend(observed.images.values().chain(of_workloads).map(String::as_str));
        }
        format!(
            "{}stage={} {}{} {} {}",
            label_text(self.labels),
            self.group(&Grouping::Stage),
            version_text(self.version.as_deref().unwrap_or("unknown")),
            images.join(" "),
            self.report.map_or("", |report| report.outcome.as_str()),
            self.message()
        )
    }

    fn compare(&self, other: &Self, _: Sort) -> Ordering {
        natural_order(self.version.as_deref().unwrap_or(""), other.version.as_deref().unwrap_or(""))
    }
}

/// The totals of one rollout in one group of members: a cell of the matrix, or a stage.
#[derive(Debug, Serialize)]
pub(super) struct GroupTotals {
    value: String,
    total: usize,
    /// The state that stands for the whole group.
    state: DisplayState,
    states: BTreeMap<DisplayState, usize>,
    /// The most common versions, as (version, members). The version is null if it is unknown.
    versions: Vec<(Option<String>, usize)>,
}

/// Returns the totals of each group that has members, in the order of the stages or by label value.
pub(super) fn group_totals(snapshot: &Snapshot, grouping: &Grouping) -> Vec<GroupTotals> {
    let mut groups = BTreeMap::<&str, (BTreeMap<DisplayState, usize>, BTreeMap<_, usize>)>::new();
    for placement in placements(snapshot) {
        let (states, versions) = groups.entry(placement.group(grouping)).or_default();
        *states.entry(placement.state).or_default() += 1;
        *versions.entry(placement.version).or_default() += 1;
    }
    let run = snapshot.state.run().filter(|_| *grouping == Grouping::Stage);
    let position = |value: &str| run?.stages.iter().position(|stage| stage.name == value);
    let mut groups: Vec<_> = groups.into_iter().collect();
    groups.sort_by(|(left, _), (right, _)| position(left).cmp(&position(right)).then(natural_order(left, right)));
    let totals = groups.into_iter().map(|(value, (states, versions))| {
        let state = group_state(&states, versions.len());
        let mut versions: Vec<_> = versions.into_iter().collect();
        versions.sort_by_key(|(_, count)| Reverse(*count));
        let versions = versions.iter().take(MAX_VERSIONS).cloned().collect();
        GroupTotals { value: value.to_owned(), total: states.values().sum(), state, states, versions }
    });
    totals.collect()
}

/// Returns the most urgent state of a group. A few unreachable members are normal in a large fleet, and must not hide
/// the progress of the others, unless they have another version.
pub(super) fn group_state(states: &BTreeMap<DisplayState, usize>, versions: usize) -> DisplayState {
    match states.keys().copied().find(|state| !state.is_stale()) {
        Some(DisplayState::Updated) if versions > 1 && states.len() > 1 => DisplayState::Unreachable,
        Some(DisplayState::Pending) if states.contains_key(&DisplayState::Updated) => DisplayState::Updating,
        state => state.unwrap_or(DisplayState::Unreachable),
    }
}
