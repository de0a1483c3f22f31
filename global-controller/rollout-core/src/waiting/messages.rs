//! Formats the status message for each waiting reason.
//!
//! A message states what happened, then where, then the evidence. It has one or two sentences, and no advice or
//! query. Times are absolute, so that the status does not change every second.
//! [`super::impact`] adds what a hold means for users.

use std::collections::BTreeMap;

use crds::{Payload, PodCanaryStatus, ReportOutcome, Revision, Verdict};

use super::policy::format_block;
use super::{PayloadDescription, WaitingOn};
use crate::analysis::assess::preflight::PreflightFinding;
use crate::analysis::describe::hold::explain_hold;
use crate::analysis::sources::{MissingSource, SourceKind};
use crate::common::{MemberName, RolloutName, RunNumber, ShortList, StageName, Timestamp, format};
use crate::gate::Address;
use crate::model::{Problem, RolloutState, TemplateProblem};
use crate::planning::dependencies::DependencyWait;
use crate::progress::reports::MemberProblem;

impl WaitingOn {
    /// Returns the human-readable message, at most 1024 characters long.
    ///
    /// Lists of names are truncated.
    pub fn message(&self, rollout: &RolloutName) -> String {
        format::truncate_middle(&self.format_message(rollout), format::MAX_MESSAGE_CHARS)
    }

    /// Returns a lowercase fragment that describes the run's problem for later readers, or `None` if the run is only
    /// waiting.
    pub fn describe_problem(&self) -> Option<String> {
        let (members, problem) = match self {
            Self::Rejected { members } => (members, "had rejected the change"),
            Self::WorkloadMissing { members, .. } => (members, "lacked the workload"),
            Self::ManagedByGitOps { members } => (members, "had been reverted by GitOps"),
            Self::ManualUndo { members } => (members, "had been undone manually"),
            Self::MemberFailed { members, .. } | Self::MemberUnhealthy { members, .. } => {
                (members, "had become unhealthy")
            }
            Self::ProgressDeadlineExceeded { members, .. }
            | Self::MemberHealth { members, .. }
            | Self::UpdateBlocked { members } => (members, "had not become healthy"),
            Self::Gate { verdict: Some(_), text, .. }
            | Self::GateHold { text, .. }
            | Self::CheckInconclusive { text } => {
                return Some(text.clone());
            }
            Self::RecordsUnreadable { record, error, others } => {
                return Some(format_unreadable(record, error, *others));
            }
            Self::Delayed { members, delay, .. } => {
                return Some(format!("cluster {} {}", members.first.first()?, delay.text));
            }
            Self::RollbackBlocked { member, reason } => {
                return Some(format!("cluster {member} could not be rolled back: {reason}"));
            }
            _ => return None,
        };
        Some(format!("{} {problem}: {}", members.subject(), members.format_causes()))
    }

    #[expect(clippy::too_many_lines, reason = "one arm per waiting reason")]
    fn format_message(&self, rollout: &RolloutName) -> String {
        match self {
            Self::ProgressDeadlineExceeded { members, deadline_seconds } => format_overdue(members, *deadline_seconds),
            Self::WorkloadMissing { members, workload } => format!(
                "{workload} or one of its containers is missing on {}: {}.",
                members.subject(),
                members.format_reports()
            ),
            Self::WorkloadMissingEverywhere { members, workload } => format!(
                "Skipped {} because {workload} is missing (ifMissing: Skip): {}. No cluster is left to update.",
                members.subject(),
                members.format_reports()
            ),
            Self::Rejected { members } => {
                format!("Change rejected on {}: {}.", members.subject(), members.format_causes())
            }
            Self::Drifted { members, revision } => format!(
                "Drift from accepted revision {} is not repaired on {}: {}.",
                revision.short(),
                members.subject(),
                members.format_reports()
            ),
            Self::MemberFailed { members, reason } => format!(
                "Workload {reason} on {}: {}. The rollout is on hold until the workload is healthy (rollback.mode is Manual).",
                members.subject(),
                members.format_reports()
            ),
            Self::RollbackIncomplete { members, revision, .. } => format!(
                "Rollback incomplete on {}: {}. Revision {revision} may still be running there.",
                members.subject(),
                members.format_causes()
            ),
            Self::EarlierRevisionRejected { revision, image: Some(found), .. } => format!(
                "Revision {} is on hold: it still has image {}, which a user rolled back with {}.",
                revision.short(),
                found.image,
                found.revision.with_version(&found.version)
            ),
            Self::EarlierRevisionRejected { revision, rejected, image: None, .. } => format!(
                "Revision {} is on hold: it was submitted before revision {} was rejected, and may have the same defect.",
                revision.short(),
                rejected.short()
            ),
            Self::StageFailed { revision, cause, .. } => format!(
                "Accepted revision {} was not rolled out to further clusters: {cause}. The clusters that already ran it keep it.",
                revision.short()
            ),
            Self::Rollback { members, cause, rolled_back, updated, has_next_revision, .. } => {
                let pending = if members.is_empty() {
                    String::new()
                } else {
                    format!("; waiting for {}", members.format_rolling_back())
                };
                let next = if *has_next_revision { "; the new revision starts after the rollback" } else { "" };
                format!(
                    "Rolling back: {cause}. {rolled_back} of {} rolled back{pending}{next}.",
                    format::clusters(*updated)
                )
            }
            Self::MemberRollback { members } => {
                format!(
                    "Waiting for {} to roll back: {}. The rollout then continues.",
                    members.subject(),
                    members.format_reports()
                )
            }
            Self::MemberUnhealthy { members, grace_period_seconds } => format!(
                "Workload no longer healthy on {}: {}. No more clusters are updated until it recovers, and a cluster that stays unhealthy for {} fails.",
                members.subject(),
                members.format_reports(),
                format::duration(*grace_period_seconds)
            ),
            Self::MemberDisrupted { members, until, auto_rollback } => format!(
                "Waiting for {} to recover from scaling or pod replacement; no pod is failing: {}{}",
                members.subject(),
                members.format_causes(),
                format_deadline(members.len(), "is not healthy", *until, *auto_rollback)
            ),
            Self::UpdateBlocked { members } => format!(
                "Update blocked on {}: {}. The progress deadline is suspended.",
                members.subject(),
                members.format_reports()
            ),
            Self::MemberHealth { members, until, auto_rollback } => format!(
                "Waiting for {}: {}{}",
                members.subject(),
                members.format_causes(),
                format_deadline(members.len(), "makes no progress", *until, *auto_rollback)
            ),
            Self::Withdrawal { members } => format!(
                "Waiting for {} to acknowledge the withdrawal. This does not delay the deletion.",
                members.format_clusters()
            ),
            Self::Invalid { problems } => format_invalid(problems),
            Self::HubRestored { evidence } => format!(
                "Hub restored from an older backup: {evidence}. All rollouts are on hold and no assignments are withdrawn, but aborts and rollbacks still work."
            ),
            Self::RolloutMissing { until } => format_rollout_missing(*until, rollout),
            Self::RecordsUnreadable { record, error, others } => {
                format!(
                    "The rollout neither advances nor rolls back, because {}.",
                    format_unreadable(record, error, *others)
                )
            }
            Self::StoreRebuilt { run, unknown } => format_store_rebuilt(run.as_ref(), unknown),
            Self::NoPayload => "Nothing to roll out.".to_owned(),
            Self::TargetMissing { names } => format!("MemberCluster not found for {}.", names.format_clusters()),
            Self::VariantMissing { members } => format!("No variant matches {}.", members.format_clusters()),
            Self::StageBusy { stage, occupant } => {
                format!("Waiting for revision {occupant} to finish{}", format::in_stage(stage))
            }
            Self::NoMembersSelected => "No clusters are selected.".to_owned(),
            Self::Conflicted { holders } => format_conflict(holders),
            Self::DeletionUnconfirmed { objects } => format_unconfirmed(objects),
            Self::PruneDelay { until } => {
                format!("Waiting until {} for another rollout to take over the dropped objects", format::time(*until))
            }
            Self::Paused { remaining: None } => "No more clusters are updated while spec.paused is true.".to_owned(),
            Self::Paused { remaining: Some(remaining) } => {
                format!("Paused with {} of the step's pause remaining.", format::duration(remaining.as_secs()))
            }
            Self::NeedsRetry { payload, cause, is_quarantined, .. } => {
                format_rolled_back(payload, cause, *is_quarantined)
            }
            Self::RollbackBlocked { member, reason } => format_rollback_blocked(member, reason),
            Self::TagMoved { moved } => format_moved_tag(moved),
            Self::ManualUndo { members } => {
                format!("Update undone manually on {}: {}.", members.subject(), members.format_causes())
            }
            Self::ManagedByGitOps { members } => format!(
                "Workload managed by GitOps on {}. No cluster has failed, and the run continues once the GitOps tool stops reverting the change.",
                members.subject()
            ),
            Self::HubUnreachable { is_new_leader: true } => {
                "A newly elected leader has not listed the hub's objects yet; rollout on hold until it has.".to_owned()
            }
            Self::HubUnreachable { is_new_leader: false } => {
                "Hub API server unreachable; rollout on hold until the watch recovers.".to_owned()
            }
            Self::MemberUnreachable { members, allowed } => format_members_unreachable(members, *allowed),
            Self::CatchUpHeld { failures, allowed, members, pending, is_latest_run, cause } => {
                let subject = if *is_latest_run { "Catch-up" } else { "Catch-up to the previously accepted revision" };
                format_catch_up_held(subject, *failures, *allowed, members, *pending, cause)
            }
            Self::CatchUpAnalysis { members, text, verdict, .. } => {
                let state = match verdict {
                    None | Some(Verdict::Pass) => "is being measured",
                    Some(Verdict::Fail) => "has failed the analysis, and is not rolled back automatically",
                    Some(Verdict::Inconclusive | Verdict::NoData) => "cannot pass the analysis",
                };
                format!("Catch-up on {} {state}: {text}.", members.format_clusters())
            }
            Self::Cleanup { members, remaining } => {
                let left =
                    format!("Dropped objects are deleted in waves, and remain on {}", format::clusters(*remaining));
                if members.is_empty() {
                    format!("{left}.")
                } else {
                    format!("{left}. The next wave starts once {} can do without them.", members.format_clusters())
                }
            }
            Self::Cordoned { members } => format!(
                "Step blocked by a cordon on {}: no other cluster can be updated in this step.",
                members.format_clusters()
            ),
            Self::ClusterMismatch { members, .. } => {
                format!("Cannot update {}: cluster identity mismatch.", members.format_clusters())
            }
            Self::Policy { members, block, description, opening, .. } => {
                format_block(members, block, description, *opening)
            }
            Self::AgentTooOld { members, required_level } => format_agent_too_old(members, *required_level),
            Self::Deferred { members, cordoned, revision } => format_deferred(members, cordoned, revision),
            Self::Observation { members } => {
                format!("Waiting for {} to report the current state", members.format_clusters())
            }
            Self::Pause { until, members, canary } => {
                format!("Step paused until {}: {}", format::time(*until), format_healthy(*members, canary.as_deref()))
            }
            Self::Approval { stage, step, steps, members, untested, canary, .. } => {
                let cause = untested.as_ref().map(|content| format!("No cluster has passed {content}. "));
                format!(
                    "{}{}",
                    cause.unwrap_or_default(),
                    format_approval(stage, *step, *steps, *members, canary.as_deref())
                )
            }
            Self::FullUpdateApproval { text, .. } => {
                format!("Pod canary not possible {text}. Updating all pods instead needs an approval.")
            }
            Self::StageEmpty { stage, policy: Some(policy) } => format!(
                "Stage {stage} has no clusters, and RolloutPolicy {policy} requires it before the later stages."
            ),
            Self::StageEmpty { stage, policy: None } => format!(
                "Stage {stage} has no clusters. A cluster must be selected by the rollout and match no earlier stage."
            ),
            Self::Dependency(wait) => format_dependency(wait),
            Self::DegradedAfterSuccess { revision, cause, reason } => format!(
                "Revision {0} degraded after it succeeded: {cause}. Nothing was rolled back because {reason}.",
                revision.short()
            ),
            Self::Soak { until, members } => {
                format!("Soaking until {}: {} healthy", format::time(*until), format::clusters(*members))
            }
            Self::SourceMissing { source } => format_missing_source(source),
            Self::Gate { verdict, text, .. } => format_gate(*verdict, text),
            Self::CheckInconclusive { text } => format!("Gate inconclusive: {text}."),
            Self::Preflight { finding, diagnosis } => format_preflight(*finding, &diagnosis.text),
            Self::Delayed { members, delay, .. } => format_delay(members, &delay.text),
            Self::GateHold { hold, text, .. } => format!("{}: {text}.", explain_hold(*hold).headline),
            Self::GateUnconfigured => {
                "Cannot evaluate the gate after the pause: no metric source is configured.".to_owned()
            }
            Self::Decision => "Waiting for the controller's next decision".to_owned(),
        }
    }
}

/// Returns the message for delayed members. `text` is about the first.
fn format_delay(members: &ShortList<MemberName>, text: &str) -> String {
    let first = members.first.first().map_or("", MemberName::as_str);
    match members.len() {
        0 | 1 => format!("Cluster {first} {text}."),
        _ => format!("Cluster {first} {text}. The step waits for {}.", members.format_clusters()),
    }
}

fn format_healthy(members: usize, canary: Option<&PodCanaryStatus>) -> String {
    let pods = canary.map(|canary| format!(", with {canary}")).unwrap_or_default();
    format!("{} healthy{pods}", format::clusters(members))
}

fn format_approval(
    stage: &StageName,
    step: usize,
    steps: usize,
    members: usize,
    canary: Option<&PodCanaryStatus>,
) -> String {
    let subject = match (stage.as_str(), step) {
        ("", 0) => "to start the first step".to_owned(),
        ("", _) => format!("of step {step} of {steps}"),
        (_, 0) => format!("to start stage {stage}"),
        _ => format!("of step {step} of {steps} in stage {stage}"),
    };
    let healthy = if members == 0 { String::new() } else { format!(": {}", format_healthy(members, canary)) };
    format!("Waiting for approval {subject}{healthy}.")
}

fn format_dependency(wait: &DependencyWait) -> String {
    match wait {
        DependencyWait::Cycle(names) => {
            format!("The dependencies form a cycle: {}.", names.join(" -> "))
        }
        DependencyWait::Missing(name) => {
            format!("Dependency {name} does not exist.")
        }
        DependencyWait::NotReady(name, None) => format!("Waiting for dependency {name}, which has no valid payload"),
        DependencyWait::NotReady(name, Some(revision)) => {
            format!("Waiting for dependency {name} to succeed with revision {} or a later one", revision.short())
        }
        DependencyWait::Failed(name, revision) => format!(
            "Dependency {name} failed or was reverted, and must succeed with revision {} or a later one.",
            revision.short()
        ),
        DependencyWait::Settling => {
            "Waiting a few seconds for dependencies that are applied at the same time".to_owned()
        }
    }
}

/// Returns the message for a preflight that is running or has failed.
fn format_preflight(finding: PreflightFinding, text: &str) -> String {
    match finding {
        PreflightFinding::NoRequestMetrics => format!("No request metrics {text}."),
        PreflightFinding::Pending => format!("Running the preflight of the analysis {text}"),
        PreflightFinding::SourceUnreachable => format!(
            "Source unreachable in the preflight {text}. Only clusters whose workload is absent or unhealthy are updated."
        ),
        PreflightFinding::QueryRejected => format!("Metric rejected in the preflight {text}."),
        PreflightFinding::PodCanaryUnsupported => format!("Pod canary not possible {text}."),
        PreflightFinding::PlaceholderUnresolved => format!("Unresolved placeholder {text}"),
    }
}

/// Returns the suffix that states the progress deadline of members that are not healthy yet, and its consequence.
fn format_deadline(count: usize, failure: &str, until: Option<Timestamp>, auto_rollback: bool) -> String {
    let Some(until) = until.map(format::time) else { return String::new() };
    let subject = if count == 1 { "The cluster" } else { "The first cluster" };
    let consequence = if auto_rollback { "rolled back" } else { "marked as failed" };
    format!(". {subject} will be {consequence} if it {failure} by {until}.")
}

/// Returns the message for a revision that was rolled back in this run or, if `cause` is empty, in an earlier run.
fn format_rolled_back(payload: &PayloadDescription, cause: &str, is_quarantined: bool) -> String {
    let revision = &payload.revision;
    let verdict = format::quarantine(is_quarantined);
    match cause {
        "" => format!("Rolled back in an earlier run. Revision {revision} {verdict}."),
        cause => format!("Rolled back: {cause}. Revision {revision} {verdict}."),
    }
}

/// Returns the message for members whose update is deferred, and until when.
fn format_deferred(
    unreachable: &ShortList<MemberName>,
    cordoned: &ShortList<MemberName>,
    revision: &Revision,
) -> String {
    let mut groups = Vec::new();
    let mut ends = Vec::new();
    for (names, reason, end) in [(unreachable, "unreachable", "reachable again"), (cordoned, "cordoned", "uncordoned")]
    {
        if !names.is_empty() {
            groups.push(format!("{}: {reason}", names.format_clusters()));
            ends.push(end);
        }
    }
    format!(
        "Update deferred on {}. Revision {} is applied to each cluster when it is {}.",
        groups.join("; and on "),
        revision.short(),
        ends.join(" or ")
    )
}

fn format_rollback_blocked(member: &MemberName, reason: &str) -> String {
    format!(
        "Rollback would fail on cluster {member}, which is already updated: {}. No more clusters are updated.",
        crds::shorten_message(reason, format::MAX_MESSAGE_CHARS / 2)
    )
}

/// Returns the message for more unreachable members than `maxUnreachable` allows.
fn format_members_unreachable(members: &ShortList<MemberName>, allowed: usize) -> String {
    let limit = if allowed == 0 { String::new() } else { format!("; maxUnreachable allows {allowed}") };
    format!("Cannot reach {}{limit}.", members.format_clusters())
}

/// Returns the message for a catch-up that is on hold after too many failures.
fn format_catch_up_held(
    subject: &str,
    failures: usize,
    allowed: usize,
    members: &ShortList<MemberName>,
    pending: usize,
    cause: &str,
) -> String {
    let cause = if cause.is_empty() { String::new() } else { format!(": {cause}") };
    let names = format::list_of(format::fit_list(&members.first), members.total);
    let names = if members.is_empty() { String::new() } else { format!(" ({names})") };
    let waiting = if pending == 0 { "further clusters".to_owned() } else { format::clusters(pending) };
    format!(
        "{subject} on hold: {} failed{names}, {allowed} allowed{cause}. The update of {waiting} waits for a higher maxFailures or a new revision.",
        format::clusters(failures),
    )
}

fn format_missing_source(source: &MissingSource) -> String {
    let names_of = |kind| match kind {
        SourceKind::Prometheus => ("Prometheus", "analysis.prometheus.source"),
        SourceKind::Web => ("Web", "web.source"),
    };
    let ((title, field), name, configured) = match source {
        MissingSource::Unknown { kind, name, configured } => (names_of(*kind), name, configured),
        MissingSource::Alertmanager => {
            return "No Alertmanager is configured, but spec.analysis.alerts needs one.".to_owned();
        }
        MissingSource::Template(problem) => return format_template_problem(problem),
        MissingSource::NotAllowed { address, allowed } => return format_address_not_allowed(address, allowed),
        MissingSource::NotForNamespace { kind, name, namespace, allowed } => {
            let (title, field) = names_of(*kind);
            let scope = if namespace.is_empty() {
                "cluster-scoped objects".to_owned()
            } else {
                format!("namespace {namespace}")
            };
            return format!(
                "{title} source \"{name}\" ({field}) is not allowed for {scope}, only for {}.",
                format::list(allowed)
            );
        }
    };
    match (name.as_str(), configured.is_empty()) {
        ("", _) => "No Prometheus source is configured, but spec.analysis needs one.".to_owned(),
        (name, true) => format!("{title} source \"{name}\" ({field}) not found: no sources are configured."),
        (name, false) => format!(
            "{title} source \"{name}\" ({field}) not found: the configured sources are {}.",
            format::list(configured)
        ),
    }
}

fn format_invalid(problems: &[Problem]) -> String {
    use crate::{Problem, ProblemScope};
    match problems {
        [Problem { value, message, scope: ProblemScope::Registry, .. }] => {
            format!("Cannot pull artifact {value}: {message}. The controller keeps trying.")
        }
        [Problem { message, scope: ProblemScope::StrategyMissing | ProblemScope::StrategyInvalid, .. }] => {
            format!("{message}.")
        }
        _ => {
            let problems: Vec<String> = problems.iter().map(ToString::to_string).collect();
            format!("Invalid spec: {}.", format::list_bounded(&problems, format::MAX_PROBLEMS))
        }
    }
}

fn format_template_problem(problem: &TemplateProblem) -> String {
    match problem {
        TemplateProblem::Missing { template, .. } => {
            format!("RolloutAnalysisTemplate {template} not found.")
        }
        TemplateProblem::ArgumentMissing { template, names, undeclared, .. } => {
            let hint = if undeclared.is_empty() {
                String::new()
            } else {
                format!(", and does not declare {}", format::list(undeclared))
            };
            let names = format::list(names);
            format!("RolloutAnalysisTemplate {template} requires a value for {names}{hint}.")
        }
        TemplateProblem::Strategy(problem) => format_invalid(std::slice::from_ref(problem)),
        TemplateProblem::Invalid(problem) => {
            format!("Invalid analysis template: {problem}.")
        }
    }
}

fn format_address_not_allowed(address: &Address, allowed: &[String]) -> String {
    let policy = match allowed {
        [] => "allows no addresses".to_owned(),
        allowed => format!("allows only {}", format::list(allowed)),
    };
    format!(
        "Prometheus address \"{address}\" (analysis.prometheus.address) is not allowed: the controller configuration {policy}."
    )
}

fn format_gate(verdict: Option<Verdict>, text: &str) -> String {
    match verdict {
        None | Some(Verdict::Pass) => format!("Waiting for more measurements: {text}"),
        Some(Verdict::Fail) => format!(
            "Gate failed: {text}. The rollout is on hold until the revision or the analysis changes (rollback.mode is Manual)."
        ),
        Some(Verdict::Inconclusive) => {
            format!("Gate inconclusive after the pause: {text}. Measurements continue.")
        }
        Some(Verdict::NoData) => {
            format!("Gate has no data after the pause: {text}. Measurements continue.")
        }
    }
}

fn format_agent_too_old(members: &ShortList<MemberName>, required_level: i32) -> String {
    format!("Agent too old on {}: the revision requires API level {required_level}.", members.format_clusters())
}

/// Returns the message for a revision that would delete these objects.
fn format_unconfirmed(objects: &ShortList<String>) -> String {
    if objects.is_empty() {
        return "The revision drops all workloads of the rollout, and would delete them.".to_owned();
    }
    let names = format::list_of(format::fit_list(&objects.first), objects.total);
    format!("The revision drops all workloads of the rollout. It would delete {names}.")
}

/// Returns the message for a tag that has moved. It has the first 12 digits of each digest, as container runtimes print them.
fn format_moved_tag(moved: &crate::model::MovedTag) -> String {
    let image = format::truncate_middle(&moved.image, format::MAX_PROBLEM_CHARS);
    let [first, other] =
        [&moved.first, &moved.other].map(|(member, digest)| format!("{digest:.19} on cluster {member}"));
    format!("Tag {image} has moved: the run has pulled {first}, and then {other}.")
}

/// Returns the message for a rollout that disappeared from the hub.
fn format_rollout_missing(until: Timestamp, rollout: &RolloutName) -> String {
    format!(
        "Rollout {rollout} disappeared from the hub while the controller was not watching. Its clusters keep their assignments until {}, and the rollout then counts as deleted.",
        format::time(until)
    )
}

/// Returns the message for a run that was recovered after the store was lost or rewound.
fn format_unreadable(record: &str, error: &str, others: usize) -> String {
    let others = if others == 0 { String::new() } else { format!(" and {others} more") };
    format!("the controller cannot read record {record}{others}: {}", format::truncate_middle(error, 200))
}

fn format_store_rebuilt(run: Option<&(RunNumber, Revision)>, unknown: &ShortList<MemberName>) -> String {
    let recovered = run.map_or_else(
        || "the run".to_owned(),
        |(number, revision)| format!("run {number} (revision {})", revision.short()),
    );
    let unknown = if unknown.is_empty() {
        String::new()
    } else {
        format!(" No assignments received yet from {}.", unknown.format_clusters())
    };
    format!(
        "Controller store lost or rewound: {recovered} was recovered from the hub and the clusters and is on hold.{unknown}"
    )
}

/// Returns the message for members that other rollouts have claimed.
fn format_conflict(holders: &BTreeMap<RolloutName, Vec<MemberName>>) -> String {
    let claims: Vec<String> = holders
        .iter()
        .map(|(rollout, members)| {
            let first: Vec<&MemberName> = members.iter().take(format::MAX_PROBLEMS).collect();
            format!(
                "rollout {rollout} already manages the same objects on {}",
                format::named_clusters_of(&first, members.len())
            )
        })
        .collect();
    format!("Claim conflict: {}.", format::list_bounded(&claims, format::MAX_CONFLICTS))
}

impl PayloadDescription {
    /// Describes a payload.
    pub(crate) fn of(revision: &Revision, payload: &Payload) -> Self {
        // The images of an adopted run may be unknown.
        let images = payload.workload().map(|workload| &workload.images).filter(|images| !images.is_empty());
        let fields = payload.fields().filter(|fields| !fields.set.is_empty()).map(format::field_values);
        let content = images.map(format::images).or(fields).unwrap_or_else(|| payload.info.version.clone());
        Self { workload: format::workload(payload), revision: revision.short().to_owned(), content }
    }

    /// Returns [`Self::revision_with_content`] of a revision whose payload the history may no longer have.
    pub(crate) fn format_revision(revision: &Revision, state: &RolloutState) -> String {
        match state.history.payloads.get(revision) {
            Some(payload) => Self::of(revision, payload).revision_with_content(),
            None => revision.short().to_owned(),
        }
    }

    /// Returns the short revision followed by its content, if known: "ccaf0e5 (app=shop:v3)".
    pub(crate) fn revision_with_content(&self) -> String {
        if self.content.is_empty() { self.revision.clone() } else { format!("{} ({})", self.revision, self.content) }
    }
}

/// Formats the message for members that did not become healthy and are not rolled back automatically.
fn format_overdue(members: &ShortList<MemberProblem>, deadline_seconds: i64) -> String {
    let subject = members.subject();
    let reports = members.format_reports();
    if members.all_report(ReportOutcome::HookFailed) {
        return format!("A hook failed on {subject}: {reports}.");
    }
    let headline = if members.all_report(ReportOutcome::Contended) {
        format!("Another field manager keeps changing the workload on {subject}")
    } else {
        format!("Progress deadline ({}) exceeded on {subject}", format::duration(deadline_seconds))
    };
    format!("{headline}: {reports}. The rollout is on hold until the workload is healthy.")
}
