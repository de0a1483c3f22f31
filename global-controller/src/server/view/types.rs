//! Rollouts and members as pages show them.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crds::{
    ActionKind, ClusterScopeRolloutStatus, ClusterStatus, Counts, GateStatus, Payload, Phase, Reason, ReportOutcome,
    Revision, RevisionStatus, RollbackStatus, RunStatus, StageStatus, WaitingOnStatus, WorkloadPayload,
    truncate_middle,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt as _;
use rollout_core::{
    ConditionSummary, MemberInfo, MemberPhase, Outlook, Reachability, RolloutState, Run, RunHistoryEntry, RunNumber,
    RunPhase,
};
use serde::Serialize;
use serde_json::{Value, json};

use super::images::{FoundImage, MAX_MATCHES, RolloutImages};
use super::query::{DisplayState, Row, Search, Sort, label_text, natural_order, version_text};
use crate::cache::hub::HubRollout;
use crate::cache::mirror::Mirror;
use crate::server::auth::visibility::Visibility;

/// Maximum length of a message in a table, so that no tenant or member determines the size of a page.
pub(super) const MAX_MESSAGE_CHARS: usize = 512;
/// Maximum number of runs that a review shows in addition to the first. Each one costs a history query.
const MAX_EVIDENCE_RUNS: usize = 10;

/// A rollout and its status.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct RolloutView {
    /// `metadata.name`.
    pub name: String,
    /// `metadata.uid`, used in links to the rollout's runs.
    pub uid: String,
    /// `metadata.generation`.
    #[serde(skip)]
    pub generation: Option<i64>,
    /// The revision of the spec, if that is valid.
    #[serde(skip)]
    pub spec_revision: Option<Revision>,
    #[serde(skip)]
    pub rollback_mode: crds::RollbackMode,
    pub labels: BTreeMap<String, String>,
    /// The namespaces that the spec changes.
    pub namespaces: BTreeSet<String>,
    pub state: DisplayState,
    /// How each run in progress or in its rollback window is doing.
    pub outlooks: BTreeMap<RunNumber, Outlook>,
    /// The message of the `Degraded` condition, if it is true.
    pub degraded: Option<String>,
    /// `status.versionSummary`, such as "v1 (v2 rolled back)". Before the first run, the version of the spec.
    pub version: Option<String>,
    pub phase: Option<Phase>,
    /// Whether the accepted revision succeeded without analysis.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub not_measured: bool,
    /// What the gate skipped for the accepted revision.
    #[serde(skip)]
    pub unmeasured: Vec<String>,
    pub paused: bool,
    pub run: i64,
    /// Name of the current stage. Empty for a rollout without stages.
    pub stage: String,
    pub stages: Vec<StageStatus>,
    /// The runs in progress, oldest first.
    pub runs: Vec<RunView>,
    /// The runs that were rejected since the latest one started, and the latest one if it was.
    #[serde(skip)]
    pub rejected_runs: Vec<RejectedRun>,
    pub revisions: Vec<RevisionStatus>,
    /// Current step, starting at 1. It is 0 while the stage waits for its `approvalBefore`.
    pub step: i32,
    /// The step and the number of steps, such as "2/3".
    pub step_summary: String,
    /// A description of each entry of `status.podCanaries`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub pod_canaries: Vec<String>,
    pub weight: i32,
    pub counts: Counts,
    pub workload: Option<WorkloadPayload>,
    /// For a manifest payload, its objects, such as "Deployment shop/checkout". For a fields payload, the object and
    /// its fields.
    pub objects: Vec<String>,
    pub revision: Option<Revision>,
    pub accepted_revision: Option<Revision>,
    pub queued_revision: Option<Revision>,
    pub expedited_by: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub strategy: Option<crds::PinnedStrategy>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub analysis_templates: Vec<crds::PinnedTemplate>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub policies: Vec<crds::MatchedPolicy>,
    pub rollback: Option<RollbackStatus>,
    pub waiting_on: Option<WaitingOnStatus>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub available_actions: Vec<ActionKind>,
    pub gate: Option<GateStatus>,
    pub started_at: Option<Time>,
    pub finished_at: Option<Time>,
    /// Members that need attention, at most 50.
    pub clusters: Vec<ClusterStatus>,
}

/// A run in progress.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct RunView {
    #[serde(flatten)]
    pub status: RunStatus,
    pub state: DisplayState,
    /// `Progressing` or `Verifying`.
    #[serde(skip)]
    pub phase: Phase,
    /// The runs whose measurements and Events an approver sees, oldest first. The last one is this run.
    evidence_runs: Vec<RunNumber>,
    /// Whether the run has reached a member of its stage. Until then it waits at the entry.
    has_entered: bool,
}

impl RunView {
    fn of(status: RunStatus, runs: &[Run], history: &[RunHistoryEntry], is_paused: bool) -> Self {
        let run = runs.iter().find(|run| run.number == RunNumber::new(status.run));
        let usual = if is_paused { DisplayState::Paused } else { DisplayState::Updating };
        let is_verifying = run.is_some_and(|run| matches!(run.phase, RunPhase::Pausing(_) | RunPhase::Soaking(_)));
        Self {
            phase: if is_verifying { Phase::Verifying } else { Phase::Progressing },
            state: if status.waiting_on.reason == Reason::Approval { DisplayState::Approval } else { usual },
            evidence_runs: run.map_or_else(|| vec![RunNumber::new(status.run)], |run| list_evidence_runs(run, history)),
            has_entered: run.is_some_and(|run| !run.admitted.is_empty()),
            status,
        }
    }
}

/// Returns the number under which a run started, and those of its latest successors. Each edit of the strategy starts one.
fn list_evidence_runs(run: &Run, history: &[RunHistoryEntry]) -> Vec<RunNumber> {
    let first = run.id.first_number();
    // In a pipeline, the runs in between can be those of other revisions.
    let of_revision = history.iter().filter(|entry| entry.revision == run.revision).map(|entry| entry.number);
    let between = of_revision.filter(|number| first < *number && *number < run.number);
    let mut numbers: BTreeSet<RunNumber> = between.rev().take(MAX_EVIDENCE_RUNS - 1).collect();
    numbers.extend([first, run.number]);
    numbers.into_iter().collect()
}

/// A run that is rolling back or was rolled back.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct RejectedRun {
    pub run: RunNumber,
    /// `RollingBack`, `RolledBack` or `Failed`.
    pub phase: Phase,
    pub cause: String,
}

impl RejectedRun {
    fn of(run: &Run) -> Option<Self> {
        if !run.is_rolled_back() {
            return None;
        }
        let failure = run.failure.as_ref()?;
        Some(Self {
            run: run.number,
            phase: match run.phase {
                RunPhase::RollingBack => Phase::RollingBack,
                RunPhase::RolledBack => Phase::RolledBack,
                _ => Phase::Failed,
            },
            cause: truncate_middle(&failure.message, MAX_MESSAGE_CHARS),
        })
    }
}

impl RolloutView {
    /// Builds the view of a rollout from its spec, state and status. Without a valid spec, the payload is only a
    /// list of objects.
    pub fn of(
        object: &HubRollout,
        state: Option<&RolloutState>,
        status: ClusterScopeRolloutStatus,
        conditions: &[ConditionSummary],
    ) -> Self {
        let rollout = object.desired().rollout();
        let runs = state.map_or(&[][..], |state| &state.runs);
        let history = state.map_or(&[][..], |state| &state.history.runs);
        let run = runs.last().filter(|run| status.revision.as_ref() == Some(&run.revision));
        // The spec's payload is not the one that the status describes while it is queued.
        let running = if status.queued_revision.is_some() { run.map(|run| &run.payload) } else { None };
        let payload = running.or_else(|| Some(&rollout?.payload.as_ref()?.content));
        let workload = payload.and_then(Payload::workload).cloned();
        let objects = match payload.and_then(Payload::fields) {
            Some(fields) => vec![format!("{}: {fields}", fields.object)],
            None if workload.is_some() => Vec::new(),
            None => object.objects().iter().map(ToString::to_string).collect(),
        };
        let version = match payload {
            Some(payload) if status.version_summary.is_empty() => &payload.info.version,
            _ => &status.version_summary,
        };
        let version = Some(version.clone()).filter(|version| !version.is_empty());
        let paused = rollout.is_some_and(|rollout| rollout.paused);
        Self {
            name: object.name_any(),
            labels: object.labels().clone(),
            namespaces: object.scopes().namespaces,
            state: rollout_state(&status, conditions),
            outlooks: BTreeMap::new(),
            degraded: message_if_true(&status, conditions, "Degraded").cloned(),
            version: version.or_else(|| Some(status.revision.as_ref()?.short().to_owned())),
            uid: object.metadata.uid.clone().unwrap_or_default(),
            generation: object.metadata.generation,
            spec_revision: rollout.and_then(|rollout| rollout.payload.as_ref()).map(|payload| payload.revision.clone()),
            rollback_mode: rollout
                .map(|rollout| rollout.failures.mode)
                .or(run.map(|run| run.rules.mode))
                .unwrap_or_default(),
            phase: status.phase,
            paused,
            run: status.run,
            stage: status.stage,
            stages: status.stages,
            runs: status.runs.into_iter().map(|run| RunView::of(run, runs, history, paused)).collect(),
            rejected_runs: runs.iter().filter_map(RejectedRun::of).collect(),
            revisions: status.revisions,
            step: status.step,
            step_summary: status.step_summary,
            pod_canaries: status.pod_canaries.iter().map(ToString::to_string).collect(),
            weight: status.weight,
            counts: status.counts,
            workload,
            objects,
            revision: status.revision,
            accepted_revision: status.accepted_revision,
            queued_revision: status.queued_revision,
            expedited_by: status.expedited_by,
            not_measured: status.not_measured,
            unmeasured: status.unmeasured,
            strategy: status.strategy,
            analysis_templates: status.analysis_templates,
            rollback: status.rollback,
            policies: status.policies,
            waiting_on: status.waiting_on,
            available_actions: status.available_actions,
            gate: status.gate,
            started_at: status.started_at,
            finished_at: status.finished_at,
            clusters: status.clusters,
        }
    }

    /// Adds how each run is doing. In a pipeline, the rollout has the state of its most urgent run.
    pub fn with_outlooks(mut self, outlooks: BTreeMap<RunNumber, Outlook>, held_runs: &BTreeSet<RunNumber>) -> Self {
        for run in &mut self.runs {
            let number = RunNumber::new(run.status.run);
            if held_runs.contains(&number) {
                run.state = DisplayState::Attention;
                self.state = DisplayState::Attention;
            } else if outlooks.get(&number).is_some_and(Outlook::is_at_risk) {
                run.state = DisplayState::AtRisk;
            }
        }
        // A run in its rollback window is not in `runs`.
        if outlooks.values().any(Outlook::is_at_risk) {
            self.state = self.state.min(DisplayState::AtRisk);
        }
        Self { outlooks, ..self }
    }

    /// Returns the fields that lists show.
    pub fn to_list_item(&self) -> Value {
        let shorten = |text: &str| truncate_middle(text, MAX_MESSAGE_CHARS);
        json!({
            "name": self.name,
            "state": self.state,
            "phase": self.phase,
            "paused": self.paused,
            "subject": shorten(&self.subject()),
            "version": self.version,
            "stage": self.stage,
            "step": self.step,
            "stepSummary": self.step_summary,
            "run": self.run,
            "counts": self.counts,
            "waitingOn": self.waiting_on.as_ref().map(|one| json!({"reason": one.reason, "message": shorten(&one.message)})),
            "degraded": self.degraded.as_deref().map(shorten),
            "startedAt": self.started_at,
        })
    }

    /// Returns the version of a revision. Empty if it has none.
    pub fn version_of(&self, revision: &Revision) -> &str {
        self.revisions.iter().find(|one| one.revision == *revision).map_or("", |one| &one.info.version)
    }

    /// Returns whether the page offers to pause the rollout.
    pub fn is_pausable(&self) -> bool {
        let has_ended = matches!(self.phase, Some(Phase::Succeeded | Phase::RolledBack | Phase::Failed));
        !self.paused && (!has_ended || !self.runs.is_empty())
    }

    fn subject(&self) -> String {
        match (&self.workload, self.objects.as_slice()) {
            (Some(workload), _) => format!("{:?} {}/{}", workload.kind, workload.namespace, workload.name),
            (None, []) => String::new(),
            (None, [object]) => object.clone(),
            (None, objects) => format!("{} objects", objects.len()),
        }
    }
}

/// Returns the message of a true condition. A status from the hub contains its conditions, and a summary lists them apart.
fn message_if_true<'a>(
    status: &'a ClusterScopeRolloutStatus,
    conditions: &'a [ConditionSummary],
    kind: &str,
) -> Option<&'a String> {
    let computed = conditions.iter().find(|one| one.kind == kind && one.status == Some(true));
    let published = status.conditions.iter().find(|one| one.type_ == kind && one.status == "True");
    computed.map(|one| &one.message).or(published.map(|one| &one.message))
}

fn rollout_state(status: &ClusterScopeRolloutStatus, conditions: &[ConditionSummary]) -> DisplayState {
    let mut waits = status.waiting_on.iter().chain(status.runs.iter().map(|run| &run.waiting_on));
    let needs_approval = waits.any(|waiting| waiting.reason == Reason::Approval);
    // A quarantine stalls the rollout too, but asks nothing more of a user.
    let is_quarantined = status.waiting_on.as_ref().is_some_and(|waiting| waiting.reason == Reason::Quarantined);
    match status.phase {
        _ if message_if_true(status, conditions, "Stalled").is_some() && !is_quarantined => DisplayState::Attention,
        Some(Phase::RolledBack) if needs_approval => DisplayState::Approval,
        Some(Phase::RollingBack | Phase::RolledBack) => DisplayState::RolledBack,
        _ if ["Stalled", "Degraded"].iter().any(|kind| message_if_true(status, conditions, kind).is_some()) => {
            DisplayState::Attention
        }
        Some(Phase::Failed) => DisplayState::Attention,
        _ if needs_approval => DisplayState::Approval,
        Some(Phase::Holding) => DisplayState::Attention,
        Some(Phase::Progressing | Phase::Verifying) => DisplayState::Updating,
        Some(Phase::Paused) => DisplayState::Paused,
        Some(Phase::Succeeded) if status.not_measured => DisplayState::NotMeasured,
        Some(Phase::Succeeded) => DisplayState::Updated,
        Some(Phase::Pending) | None => DisplayState::Pending,
    }
}

/// A rollout in a list.
pub(super) struct RolloutRow {
    pub view: Arc<RolloutView>,
    /// Empty unless the search could match an image.
    pub images: Arc<RolloutImages>,
    /// The versions on the members. Empty unless the search names a version.
    pub versions: Arc<BTreeSet<String>>,
}

impl RolloutRow {
    pub fn to_json(&self, search: &Search) -> Value {
        let mut item = self.view.to_list_item();
        if search.may_match_images() {
            item["images"] = json!(self.images.find(search).images);
        }
        item
    }
}

impl Row for RolloutRow {
    fn name(&self) -> &str {
        &self.view.name
    }

    fn state(&self) -> DisplayState {
        self.view.state
    }

    fn search_text(&self) -> String {
        let mut words = vec![label_text(&self.view.labels), self.view.subject(), format!("stage={}", self.view.stage)];
        words.extend(self.images.names().chain(&self.view.objects).cloned());
        words.extend(self.view.phase.map(|phase| format!("{phase:?}")));
        let of_runs = self.view.runs.iter().map(|run| &run.status.version);
        words.extend(self.view.version.iter().chain(of_runs).chain(&*self.versions).map(|one| version_text(one)));
        words.extend(self.view.waiting_on.as_ref().map(|waiting| waiting.reason.to_string()));
        let latest = self.view.revisions.iter().find(|one| Some(&one.revision) == self.view.revision.as_ref());
        words.extend(latest.map(|one| version_text(&one.info.version)));
        words.join(" ")
    }

    fn compare(&self, other: &Self, sort: Sort) -> Ordering {
        let progress = |view: &RolloutView| f64::from(view.counts.healthy) / f64::from(view.counts.total.max(1));
        match sort {
            Sort::Progress => progress(&self.view).total_cmp(&progress(&other.view)),
            Sort::Started => other.view.started_at.cmp(&self.view.started_at),
            _ => natural_order(self.view.version.as_deref().unwrap_or(""), other.view.version.as_deref().unwrap_or("")),
        }
    }
}

/// Returns true if the outcome needs attention.
pub(super) fn is_error(outcome: ReportOutcome) -> bool {
    !matches!(
        outcome,
        ReportOutcome::Accepted
            | ReportOutcome::Observed
            | ReportOutcome::Progressing
            | ReportOutcome::Healthy
            | ReportOutcome::Withdrawn
    )
}

/// Returns the state of a member whose reports may be out of date, or `None` if its agent works.
pub(super) fn connection_state(info: &MemberInfo) -> Option<DisplayState> {
    match info.reachable {
        Reachability::Unreachable => Some(DisplayState::Unreachable),
        _ if info.problem.is_some() => Some(DisplayState::Attention),
        Reachability::Unknown => Some(DisplayState::Unknown),
        Reachability::Reachable => None,
    }
}

/// A member's assignments by reported outcome.
#[derive(Clone, Copy, Default, Serialize)]
pub(super) struct AssignmentCounts {
    total: u32,
    updating: u32,
    errors: u32,
}

impl AssignmentCounts {
    pub fn of(member: &str, mirror: &Mirror, visibility: &Visibility) -> Self {
        let mut counts = Self::default();
        for (rollout, assignment) in mirror.assignments_of(member).filter(|(name, _)| visibility.includes(name)) {
            let report = mirror.report(member, rollout).filter(|report| report.value().fence == assignment.fence);
            let is_skipped = || {
                let stored = mirror.rollout(&assignment.rollout.uid);
                stored.is_some_and(|stored| stored.state.phase_of(&member.into()) == MemberPhase::Skipped)
            };
            counts.total += 1;
            match report.map(|report| report.value().outcome) {
                None | Some(ReportOutcome::Accepted | ReportOutcome::Progressing) => counts.updating += 1,
                Some(outcome) => counts.errors += u32::from(is_error(outcome) && !is_skipped()),
            }
        }
        counts
    }

    /// Returns true if a decision can change the counts without a new assignment or report, by skipping the member.
    pub fn is_provisional(self) -> bool {
        self.errors > 0
    }
}

/// A member in the cluster list.
pub(super) struct ClusterRow<'a> {
    pub name: &'a str,
    pub info: &'a MemberInfo,
    pub assignments: AssignmentCounts,
    /// The images that match the search.
    pub images: Vec<FoundImage<'a>>,
}

impl ClusterRow<'_> {
    pub fn to_json(&self, mirror: &Mirror) -> Value {
        json!({
            "name": self.name,
            "state": self.state(),
            "isStale": self.state().is_stale(),
            "labels": self.info.labels,
            "clusterID": self.info.binding.cluster_id,
            "cordoned": self.info.cordoned,
            "mismatch": self.info.mismatch,
            "problem": self.info.problem,
            "agent": mirror.member(self.name).and_then(|member| member.info.as_ref()),
            "assignments": self.assignments,
            "images": self.images.iter().take(MAX_MATCHES).collect::<Vec<_>>(),
            "imageCount": self.images.len(),
        })
    }
}

impl Row for ClusterRow<'_> {
    fn name(&self) -> &str {
        self.name
    }

    fn state(&self) -> DisplayState {
        connection_state(self.info).unwrap_or(match self.assignments {
            AssignmentCounts { errors: 1.., .. } => DisplayState::Attention,
            AssignmentCounts { updating: 1.., .. } => DisplayState::Updating,
            _ => DisplayState::Reachable,
        })
    }

    fn search_text(&self) -> String {
        let cordoned = if self.info.cordoned { "cordoned " } else { "" };
        let images: String = self.images.iter().flat_map(|found| [found.image, " "]).collect();
        label_text(&self.info.labels) + cordoned + &images + self.info.problem.as_deref().unwrap_or_default()
    }

    fn compare(&self, _: &Self, _: Sort) -> Ordering {
        Ordering::Equal
    }
}

#[cfg(test)]
mod tests {
    use rollout_core::{RunAuthors, RunId};

    use super::*;
    use crate::testing::objects::pipeline_state;

    #[test]
    fn evidence_is_that_of_the_first_and_the_latest_runs_of_the_revision() {
        let mut run = pipeline_state(&[json!({})]).runs.remove(0);
        run.id = RunId::starting_with(RunNumber::new(2));
        let entries = (1..=20).map(|number| RunHistoryEntry {
            number: RunNumber::new(number),
            revision: if number == 3 { Revision("7a".into()) } else { run.revision.clone() },
            generation: 0,
            started_at: run.started_at,
            finished_at: None,
            outcome: None,
            reason: String::new(),
            expedited_by: None,
            authors: RunAuthors::default(),
            strategy: None,
            facts: None,
        });
        let history: Vec<_> = entries.collect();
        for (number, expected) in
            [(2, json!([2])), (5, json!([2, 4, 5])), (20, json!([2, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20]))]
        {
            run.number = RunNumber::new(number);
            assert_eq!(json!(list_evidence_runs(&run, &history)), expected);
        }
    }
}
