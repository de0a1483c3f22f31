//! Formats the status message for each waiting reason.
//!
//! A message states what happened, then where, then the evidence. The next step is a separate sentence. Times are
//! absolute, so that the status does not change every second.

use std::collections::BTreeMap;

use crds::{Payload, PodCanaryStatus, ReportOutcome, Revision, Verdict};

use super::policy::format_block;
use super::{NO_REPORT_YET, PayloadDescription, WaitingOn};
use crate::common::format;
use crate::{
    Address, DependencyWait, Finding, MemberName, MemberProblem, MissingSource, RolloutName, RunNumber, ShortList,
    SourceKind, StageName, TemplateProblem, Timestamp,
};

/// The next step for a run that is on hold because members failed. The abort command follows it.
const FIX_OR_ABORT: &str = "Fix the workload or the spec. To roll back, run:";

impl WaitingOn {
    /// Returns the human-readable message, at most 1024 characters long.
    ///
    /// Lists of names are truncated. Suggested commands refer to the rollout named `rollout`.
    pub fn message(&self, rollout: &RolloutName) -> String {
        let text = self.message_with_reports(rollout).unwrap_or_else(|| self.other_message(rollout));
        format::truncate_middle(&text, format::MAX_MESSAGE_CHARS)
    }

    /// Returns a lowercase fragment that describes the run's problem for later readers, or `None` if the run is only
    /// waiting.
    pub(crate) fn describe_problem(&self) -> Option<String> {
        let (members, problem) = match self {
            Self::Rejected { members } => (members, "had rejected the change"),
            Self::WorkloadMissing { members, .. } => (members, "lacked the workload"),
            Self::ManagedByGitOps { members } => (members, "had been reverted by GitOps"),
            Self::MemberFailed { members, .. } | Self::MemberUnhealthy { members, .. } => {
                (members, "had become unhealthy")
            }
            Self::ProgressDeadlineExceeded { members, .. }
            | Self::MemberHealth { members, .. }
            | Self::ManualPodDeletion { members } => (members, "had not become healthy"),
            Self::Gate { verdict: Some(_), text, .. }
            | Self::GateHold { text, .. }
            | Self::ControlGroupDegraded { text }
            | Self::CheckInconclusive { text } => {
                return Some(text.clone());
            }
            Self::RollbackBlocked { member, reason } => {
                return Some(format!("cluster {member} could not be rolled back: {reason}"));
            }
            _ => return None,
        };
        Some(format!("{} {problem}: {}", members.subject(), members.format_causes()))
    }

    /// Returns the message for a waiting reason that quotes agent reports, or `None` for other reasons.
    fn message_with_reports(&self, rollout: &RolloutName) -> Option<String> {
        Some(match self {
            Self::ProgressDeadlineExceeded { members, deadline_seconds } => {
                format_overdue(members, *deadline_seconds, rollout)
            }
            Self::WorkloadMissing { members, workload } => format!(
                "{workload} or one of its containers is missing on {}: {}. Correct the names in spec.workload, create the workload, deselect the affected clusters, or set ifMissing: Skip.",
                members.subject(),
                members.format_reports()
            ),
            Self::WorkloadMissingEverywhere { members, workload } => format!(
                "Skipped {} because {workload} is missing (ifMissing: Skip): {}. No cluster is left to update. Create the workload to continue the run.",
                members.subject(),
                members.format_reports()
            ),
            Self::Rejected { members } => format_rejected(members),
            Self::MemberFailed { members, reason } => format!(
                "Workload {reason} on {}: {}. The rollout is on hold until the workload is healthy (rollback.mode is Manual). {FIX_OR_ABORT} kubectl clusterrollout abort {rollout} --reason REASON",
                members.subject(),
                members.format_reports()
            ),
            Self::RollbackIncomplete { members, revision, cause } => format!(
                "Rollback incomplete on {}: {}. Revision {} may still be running there. Fix the cause, and the rollback continues automatically.{}",
                members.subject(),
                members.format_causes(),
                revision,
                if cause.is_empty() { String::new() } else { format!(" Reason for the rollback: {cause}") }
            ),
            Self::EarlierRevisionRejected { revision, rejected } => format!(
                "Revision {} is on hold: it was submitted before revision {} was rejected, and may have the same defect. Apply a fix or, to continue, run: kubectl clusterrollout resume {rollout} --reason REASON",
                revision.short(),
                rejected.short()
            ),
            Self::StageFailed { revision, cause } => format!(
                "Accepted revision {} failed on further clusters, which were rolled back: {cause}. The other clusters keep it. Check the labels of the failed ones. To retry, run: kubectl clusterrollout retry {rollout} --reason REASON",
                revision.short()
            ),
            Self::Rollback { members, cause, rolled_back, updated, has_next_revision } => {
                let pending = if members.is_empty() {
                    String::new()
                } else {
                    format!("; waiting for {}", members.format_rolling_back())
                };
                let next = if *has_next_revision { " The new revision starts after the rollback." } else { "" };
                format!(
                    "Rolling back: {cause}. {rolled_back} of {} rolled back{pending}.{next}",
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
                "Workload no longer healthy on {}: {}. No more clusters are updated until it recovers. A cluster that stays unhealthy for {} fails. Check the workload's pods and Events there.",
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
            Self::ManualPodDeletion { members } => format!(
                "Update blocked on {}: {}. The progress deadline is suspended. To continue, resolve the reported cause.",
                members.subject(),
                members.format_reports()
            ),
            Self::MemberHealth { members, until, auto_rollback } => format!(
                "Waiting for {}: {}{}",
                members.subject(),
                members.format_causes(),
                format_deadline(members.len(), "makes no progress", *until, *auto_rollback)
            ),
            _ => return None,
        })
    }

    fn other_message(&self, rollout: &RolloutName) -> String {
        match self {
            Self::Withdrawal { members } => format!(
                "Waiting for {} to acknowledge the withdrawal. This does not delay the deletion.",
                members.format_clusters()
            ),
            Self::Invalid { problems } => format_invalid(problems),
            Self::HubRestored { evidence } => format_hub_restored(evidence, rollout),
            Self::RolloutMissing { until } => format_rollout_missing(*until, rollout),
            Self::StoreRebuilt { run, unknown } => format_store_rebuilt(run.as_ref(), unknown, rollout),
            Self::NoPayload => "Nothing to roll out. Set spec.workload, spec.manifests or spec.artifact.".to_owned(),
            Self::TargetMissing { names } => format!(
                "MemberCluster not found for {}. Create it, or remove the name from spec.targetClusters.",
                names.format_clusters()
            ),
            Self::VariantMissing { members } => format!(
                "No variant matches {}. Correct the labels of the MemberCluster, or add a variant to spec.variants.",
                members.format_clusters()
            ),
            Self::StageBusy { stage, occupant } => {
                format!("Waiting for revision {occupant} to finish{}", format::in_stage(stage))
            }
            Self::NoMembersSelected => "No clusters are selected. Check spec.clusterSelector and the labels of the MemberClusters.".to_owned(),
            Self::Conflicted { holders } => format_conflict(holders),
            Self::Paused { remaining: None } => "Paused. To resume, set spec.paused to false.".to_owned(),
            Self::Paused { remaining: Some(remaining) } => format!(
                "Paused with {} of the step's pause remaining. To resume, set spec.paused to false.",
                format::duration(remaining.as_secs())
            ),
            Self::Quarantined { payload, cause } => format_quarantined(payload, cause, rollout),
            Self::RollbackBlocked { member, reason } => format_rollback_blocked(member, reason, rollout),
            Self::ManagedByGitOps { members } => format_managed_by_gitops(members, rollout),
            Self::HubUnreachable { is_new_leader: true } => "A newly elected leader has not listed the hub's objects yet; rollout on hold until it has. If elections repeat, give the controllers more CPU or raise store.electionTimeoutMillis.".to_owned(),
            Self::HubUnreachable { is_new_leader: false } => "Hub API server unreachable; rollout on hold until the watch recovers. Check the API server and the controller's permission to watch it.".to_owned(),
            Self::MemberUnreachable { members, allowed } => format_members_unreachable(members, *allowed),
            Self::CatchUpHeld { failures, allowed, members, pending, is_latest_run: true } => format!(
                "{} To retry, run: kubectl clusterrollout retry {rollout} --reason REASON",
                format_catch_up_held("Catch-up", *failures, *allowed, members, *pending)
            ),
            Self::CatchUpHeld { failures, allowed, members, pending, is_latest_run: false } => format!(
                "{} To retry, run: kubectl clusterrollout retry {rollout} --catch-up --reason REASON",
                format_catch_up_held("Catch-up to the previously accepted revision", *failures, *allowed, members, *pending)
            ),
            Self::Cordoned { members } => format!(
                "Step blocked by a cordon on {}: no other cluster can be updated in this step. To continue, set spec.cordoned to false on the MemberCluster.",
                members.format_clusters()
            ),
            Self::ClusterMismatch { members, text } => format!("Cannot update {}. {text}", members.format_clusters()),
            Self::Policy { members, block, description, opening } => format_block(members, block, description, *opening),
            Self::AgentTooOld { members, required_level } => format_agent_too_old(members, *required_level),
            Self::Deferred { members, cordoned, revision } => format_deferred(members, cordoned, revision),
            Self::Observation { members } => format!("Waiting for {} to report the current state", members.format_clusters()),
            Self::Pause { until, members, canary } => {
                format!("Step paused until {}: {}", format::time(*until), format_healthy(*members, canary.as_deref()))
            }
            Self::Approval { stage, step, steps, members, revision, untested, canary } => {
                let cause = untested.as_ref().map(|content| format!("No cluster has passed {content}. "));
                format!("{}{} --revision {}", cause.unwrap_or_default(), format_approval(stage, *step, *steps, *members, canary.as_deref(), rollout), revision.short())
            }
            Self::StageEmpty { stage, policy: Some(policy) } => format!(
                "Stage {stage} has no clusters, and RolloutPolicy {policy} requires it before the later stages. Select a cluster of this stage that has the workload and that no other rollout has claimed. If the strategy has approvals, that edit requires the verb approve."
            ),
            Self::StageEmpty { stage, policy: None } => format!(
                "Stage {stage} has no clusters. A cluster must be selected by the rollout and match no earlier stage. Check the selectors and the labels of the MemberClusters, or set optional: true on the stage."
            ),
            Self::Dependency(wait) => format_dependency(wait),
            Self::DegradedAfterSuccess { revision, cause, reason } => format!(
                "Revision {0} degraded after it succeeded: {cause}. Nothing was rolled back because {reason}. To roll back, run: kubectl clusterrollout rollback {rollout} --revision {0} --reason REASON",
                revision.short()
            ),
            Self::Soak { until, members } => {
                format!("Soaking until {}: {} healthy", format::time(*until), format::clusters(*members))
            }
            Self::SourceMissing { source } => format_missing_source(source),
            Self::Gate { verdict, text, .. } => format_gate(*verdict, text, rollout),
            Self::CheckInconclusive { text } => format!(
                "Gate inconclusive: {text}. To restart the pause and its Jobs, run: kubectl clusterrollout retry {rollout} --reason REASON"
            ),
            Self::PolicyAnalysis { verdict, text, .. } => format_policy_analysis(*verdict, text, rollout),
            Self::Preflight { finding, text } => format_preflight(*finding, text, rollout),
            Self::GateHold { hold, text } => format_gate_hold(*hold, text, rollout),
            Self::ControlGroupDegraded { text } => format!(
                "Control group degraded along with the updated clusters: {text}. The failures are not attributed to the revision, so the rollout is on hold without a rollback. The pause restarts when the control group recovers. Look for an incident that affects both groups."
            ),
            Self::GateUnconfigured => "Cannot evaluate the gate after the pause: no metric source is configured. Add a source. For a plain timer, set spec.analysis.timerOnly: true, or gates.whenUnconfigured: TimerOnly in the controller configuration.".to_owned(),
            _ => "Waiting for the controller's next decision".to_owned(),
        }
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
    rollout: &RolloutName,
) -> String {
    let subject = match (stage.as_str(), step) {
        ("", 0) => "to start the first step".to_owned(),
        ("", _) => format!("of step {step} of {steps}"),
        (_, 0) => format!("to start stage {stage}"),
        _ => format!("of step {step} of {steps} in stage {stage}"),
    };
    let stage_flag = if stage.is_empty() { String::new() } else { format!(" --stage {stage}") };
    let healthy = if members == 0 { String::new() } else { format!(": {}", format_healthy(members, canary)) };
    format!(
        "Waiting for approval {subject}{healthy}. To approve, run: kubectl clusterrollout approve {rollout}{stage_flag} --step {step}"
    )
}

fn format_dependency(wait: &DependencyWait) -> String {
    match wait {
        DependencyWait::Cycle(names) => {
            format!("The dependencies form a cycle: {}. Remove one of them from spec.dependsOn.", names.join(" -> "))
        }
        DependencyWait::Missing(name) => {
            format!("Dependency {name} does not exist. Create that rollout, or remove it from spec.dependsOn.")
        }
        DependencyWait::NotReady(name, None) => format!("Waiting for dependency {name}, which has no valid payload"),
        DependencyWait::NotReady(name, Some(revision)) => {
            format!("Waiting for dependency {name} to succeed with revision {} or a later one", revision.short())
        }
        DependencyWait::Failed(name, revision) => format!(
            "Dependency {name} failed or was reverted, and must succeed with revision {} or a later one. Retry or fix that rollout, or remove it from spec.dependsOn.",
            revision.short()
        ),
        DependencyWait::Settling => {
            "Waiting a few seconds for dependencies that are applied at the same time".to_owned()
        }
    }
}

fn format_gate_hold(hold: crate::GateHold, text: &str, rollout: &RolloutName) -> String {
    let (summary, next_step) = match hold {
        crate::GateHold::TrafficDropped => ("Traffic dropped with the update", "If that is expected"),
        crate::GateHold::PodCanaryNoTraffic => {
            ("Too few requests reach the canary pods", "If that is expected, as with long-lived connections")
        }
        crate::GateHold::SlowerThanBaseline => ("Slower than before the update", "If the revision is not the cause"),
        crate::GateHold::EarlierStageFailing => {
            ("Failing only in an earlier stage", "If the revision is not the cause")
        }
    };
    format!(
        "{summary}: {text}. {next_step}, run: kubectl clusterrollout resume {rollout} --reason REASON; to roll back, run: kubectl clusterrollout abort {rollout} --reason REASON"
    )
}

/// Returns the message for a preflight that is running or has failed.
fn format_preflight(finding: Finding, text: &str, rollout: &RolloutName) -> String {
    match finding {
        Finding::NoRequestMetrics => format!(
            "No request metrics {text}. Check that Prometheus scrapes the workload. If it serves no requests, set spec.analysis.timerOnly: true, or add a query or a Job to spec.analysis.metrics. If this revision adds the metrics, run: kubectl clusterrollout resume {rollout} --reason REASON"
        ),
        Finding::Pending => format!("Running the preflight of the analysis {text}"),
        Finding::SourceUnreachable => format!(
            "Source unreachable in the preflight {text}. Only clusters whose workload is absent or unhealthy are updated. Restore the source, or correct spec.analysis; the run then continues."
        ),
        Finding::QueryRejected => format!(
            "Metric rejected in the preflight {text}. Correct the metric, or the settings of its source or cluster; the run then continues."
        ),
        Finding::PodCanaryUnsupported => format!(
            "Pod canary not possible {text}. Remove pods from the step, or update all pods of such clusters with: kubectl clusterrollout resume {rollout} --reason REASON"
        ),
        Finding::PlaceholderUnresolved => format!("Unresolved placeholder {text}"),
    }
}

/// Returns the message for members on which a `GitOps` tool would revert the change.
fn format_managed_by_gitops(members: &ShortList<MemberProblem>, rollout: &RolloutName) -> String {
    let names: Vec<&str> = members.first.iter().map(|member| member.name.as_str()).collect();
    // The suggested configuration is only useful in full and is nearly the same for all members, so quote one report.
    let message = members.first.first().map_or("", |member| member.message.as_str());
    let names = format::named_clusters_of(&names, members.len());
    format!(
        "Workload managed by GitOps on {names}: {}. No cluster has failed, and the run continues once the GitOps tool stops reverting the change. If the agent cannot read the GitOps configuration, update that first and then run: kubectl clusterrollout retry {rollout} --reason REASON",
        message.trim_end_matches('.')
    )
}

fn format_rejected(members: &ShortList<MemberProblem>) -> String {
    let remedy = "Fix the cause on the cluster and the rollout continues automatically, or change the spec.";
    format!("Change rejected on {}: {}. {remedy}", members.subject(), members.format_causes())
}

/// Returns the suffix that states the progress deadline of members that are not healthy yet, and its consequence.
fn format_deadline(count: usize, failure: &str, until: Option<Timestamp>, auto_rollback: bool) -> String {
    let Some(until) = until.map(format::time) else { return String::new() };
    let subject = if count == 1 { "The cluster" } else { "The first cluster" };
    let consequence = if auto_rollback { "rolled back" } else { "marked as failed" };
    format!(". {subject} will be {consequence} if it {failure} by {until}.")
}

/// Returns the message for a revision that was rolled back in this run or, if `cause` is empty, in an earlier run.
fn format_quarantined(payload: &PayloadDescription, cause: &str, rollout: &RolloutName) -> String {
    let revision = &payload.revision;
    let remedy = format_retry_hint(rollout);
    match cause {
        "" => format!("Rolled back in an earlier run. Revision {revision} is quarantined. {remedy}"),
        cause => format!("Rolled back: {cause}. Revision {revision} is quarantined. {remedy}"),
    }
}

fn format_retry_hint(rollout: &RolloutName) -> String {
    format!("To retry, run: kubectl clusterrollout retry {rollout} --reason REASON")
}

/// Returns the message for members whose update is deferred, and until when.
fn format_deferred(
    unreachable: &ShortList<MemberName>,
    cordoned: &ShortList<MemberName>,
    revision: &Revision,
) -> String {
    let mut parts = Vec::new();
    for (names, reason, until) in
        [(unreachable, "unreachable", "reachable again"), (cordoned, "cordoned", "uncordoned")]
    {
        if !names.is_empty() {
            parts.push(format!(
                "Update deferred on {}: {reason}. Revision {} is applied to each cluster when it is {until}.",
                names.format_clusters(),
                revision.short()
            ));
        }
    }
    parts.join(" ")
}

fn format_rollback_blocked(member: &MemberName, reason: &str, rollout: &RolloutName) -> String {
    format!(
        "Rollback would fail on cluster {member}, which is already updated: {}. No more clusters are updated. Change the spec, or accept the risk by running: kubectl clusterrollout resume {rollout} --reason REASON",
        crds::shorten_message(reason, format::MAX_MESSAGE_CHARS / 2)
    )
}

/// Returns the message for more unreachable members than `maxUnreachable` allows.
fn format_members_unreachable(members: &ShortList<MemberName>, allowed: usize) -> String {
    let limit = if allowed == 0 { String::new() } else { format!("; maxUnreachable allows {allowed}") };
    format!(
        "Cannot reach {}{limit}. The rollout is on hold until the connection recovers. Check the agent's logs and its connection to the hub. If a cluster has no agent, run kubectl clusterrollout enroll --contexts CONTEXT",
        members.format_clusters()
    )
}

/// Returns the message for a catch-up that is on hold after too many failures, without the retry command.
fn format_catch_up_held(
    subject: &str,
    failures: usize,
    allowed: usize,
    members: &ShortList<MemberName>,
    pending: usize,
) -> String {
    let names = format::list_of(&members.first, members.total);
    let names = if members.is_empty() { String::new() } else { format!(" ({names})") };
    let waiting = if pending == 0 { "further clusters".to_owned() } else { format::clusters(pending) };
    format!(
        "{subject} on hold: {} failed{names}, {allowed} allowed. The update of {waiting} waits until maxFailures is raised or the revision changes.",
        format::clusters(failures),
    )
}

fn format_missing_source(source: &MissingSource) -> String {
    let names_of = |kind| match kind {
        SourceKind::Prometheus => ("Prometheus", "analysis.prometheus.source", "prometheus.sources"),
        SourceKind::Web => ("Web", "web.source", "web.sources"),
    };
    let ((title, field, list), name, configured) = match source {
        MissingSource::Unknown { kind, name, configured } => (names_of(*kind), name, configured),
        MissingSource::Template(problem) => return format_template_problem(problem),
        MissingSource::NotAllowed { address, allowed } => return format_address_not_allowed(address, allowed),
        MissingSource::NotForNamespace { kind, name, namespace, allowed } => {
            let (title, field, _) = names_of(*kind);
            let scope = if namespace.is_empty() {
                "cluster-scoped objects".to_owned()
            } else {
                format!("namespace {namespace}")
            };
            return format!(
                "{title} source \"{name}\" ({field}) is not allowed for {scope}, only for {}. Use another source, or extend the source's namespaces in the controller configuration.",
                format::list(allowed)
            );
        }
    };
    match (name.as_str(), configured.is_empty()) {
        ("", _) => "No Prometheus source is configured, but spec.analysis needs one. Add it to prometheus.sources in the controller configuration.".to_owned(),
        (name, true) => format!(
            "{title} source \"{name}\" ({field}) not found: no sources are configured. Add it to {list} in the controller configuration."
        ),
        (name, false) => format!(
            "{title} source \"{name}\" ({field}) not found: the configured sources are {}. Use one of them, or add it to {list} in the controller configuration.",
            format::list(configured)
        ),
    }
}

fn format_invalid(problems: &[crate::Problem]) -> String {
    use crate::{Problem, ProblemScope};
    match problems {
        [Problem { value, message, scope: ProblemScope::Registry, .. }] => {
            format!("Cannot pull artifact {value}: {message}. The controller keeps trying.")
        }
        [Problem { message, scope: ProblemScope::StrategyMissing, .. }] => {
            format!("{message}. Create it, or correct spec.strategyRef.name.")
        }
        [Problem { message, scope: ProblemScope::StrategyInvalid, .. }] => {
            format!("{message}. Correct the strategy or the rollout.")
        }
        _ => {
            let problems: Vec<String> = problems.iter().map(ToString::to_string).collect();
            format!(
                "Invalid spec: {}. Fix the spec to continue.",
                format::list_bounded(&problems, format::MAX_PROBLEMS)
            )
        }
    }
}

fn format_template_problem(problem: &TemplateProblem) -> String {
    match problem {
        TemplateProblem::Missing { template, field } => {
            format!("RolloutAnalysisTemplate {template} not found. Create it, or correct {field}.templates.")
        }
        TemplateProblem::ArgumentMissing { template, field, names, undeclared } => {
            let hint = if undeclared.is_empty() {
                String::new()
            } else {
                format!(", and does not declare {}", format::list(undeclared))
            };
            let names = format::list(names);
            format!("RolloutAnalysisTemplate {template} requires a value for {names}{hint}. Set it in {field}.args.")
        }
        TemplateProblem::Strategy(problem) => format_invalid(std::slice::from_ref(problem)),
        TemplateProblem::Invalid(problem) => {
            format!("Invalid analysis template: {problem}. Correct the template or the rollout.")
        }
    }
}

fn format_address_not_allowed(address: &Address, allowed: &[String]) -> String {
    let fix =
        format!("Add {} to gates.allowedPrometheusOrigins, or use a source from prometheus.sources.", address.origin());
    let policy = match allowed {
        [] => "allows no addresses".to_owned(),
        allowed => format!("allows only {}", format::list(allowed)),
    };
    format!(
        "Prometheus address \"{address}\" (analysis.prometheus.address) is not allowed: the controller configuration {policy}. {fix}"
    )
}

fn format_policy_analysis(verdict: Option<Verdict>, text: &str, rollout: &RolloutName) -> String {
    match verdict {
        None => format!("Waiting for the analysis of {text}"),
        Some(Verdict::Fail) => format!(
            "Catch-up on hold after a cluster failed {text}. That cluster rolls back. To try again, run: kubectl clusterrollout retry {rollout} --reason REASON"
        ),
        Some(_) => format!(
            "No verdict from the analysis of {text}. Measurements continue. Check the workload's traffic and the metric source. To repeat a Job, run: kubectl clusterrollout retry {rollout} --reason REASON"
        ),
    }
}

fn format_gate(verdict: Option<Verdict>, text: &str, rollout: &RolloutName) -> String {
    match verdict {
        None | Some(Verdict::Pass) => format!("Waiting for more measurements: {text}"),
        Some(Verdict::Fail) => format!(
            "Gate failed: {text}. The rollout is on hold until the revision or the analysis changes (rollback.mode is Manual). To retry, run: kubectl clusterrollout retry {rollout} --reason REASON; to roll back, run: kubectl clusterrollout abort {rollout} --reason REASON"
        ),
        Some(Verdict::Inconclusive) => {
            format!(
                "Gate inconclusive after the pause: {text}. Measurements continue. If this persists, check the metric and its source."
            )
        }
        Some(Verdict::NoData) => {
            format!(
                "Gate has no data after the pause: {text}. Measurements continue. Check that the workload receives traffic and that the query matches its labels."
            )
        }
    }
}

fn format_agent_too_old(members: &ShortList<MemberName>, required_level: i32) -> String {
    format!(
        "Agent too old on {}: the revision requires API level {required_level}. Upgrade the agent to continue the run.",
        members.format_clusters()
    )
}

/// Returns the message for a hub that was restored from a backup.
fn format_hub_restored(evidence: &str, rollout: &RolloutName) -> String {
    format!(
        "Hub restored from an older backup: {evidence}. All rollouts are on hold and no assignments are withdrawn. Aborts and rollbacks still work. Bring the hub up to date, including any missing rollouts. Then run: kubectl clusterrollout accept-hub {rollout} --reason REASON"
    )
}

/// Returns the message for a rollout that disappeared from the hub.
fn format_rollout_missing(until: Timestamp, rollout: &RolloutName) -> String {
    format!(
        "Rollout {rollout} disappeared from the hub while the controller was not watching. Its clusters keep their assignments until {}, and the rollout then counts as deleted. To end the hold earlier, create the rollout again.",
        format::time(until)
    )
}

/// Returns the message for a run that was recovered after the store was lost or rewound.
fn format_store_rebuilt(
    run: Option<&(RunNumber, Revision)>,
    unknown: &ShortList<MemberName>,
    rollout: &RolloutName,
) -> String {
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
        "Controller store lost or rewound: {recovered} was recovered from the hub and the clusters and is on hold.{unknown} Resume, abort or retry the run to continue. To resume, run: kubectl clusterrollout resume {rollout} --reason REASON"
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
    let remedy = match holders.keys().collect::<Vec<_>>().as_slice() {
        [one] => format!("Delete rollout {one}, or deselect the clusters in one of the two rollouts."),
        _ => "Delete those rollouts, or deselect the clusters there or in this rollout.".to_owned(),
    };
    format!("Claim conflict: {}. {remedy}", format::list_bounded(&claims, format::MAX_CONFLICTS))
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

    /// Returns the short revision followed by its content, if known: "ccaf0e5 (app=shop:v3)".
    pub(crate) fn revision_with_content(&self) -> String {
        if self.content.is_empty() { self.revision.clone() } else { format!("{} ({})", self.revision, self.content) }
    }
}

impl ShortList<MemberProblem> {
    /// Formats the members as "cluster m1" or "3 clusters".
    pub(crate) fn subject(&self) -> String {
        match self.first.as_slice() {
            [one] if self.total == 1 => format!("cluster {}", one.name),
            _ => format::clusters(self.total),
        }
    }

    /// Formats the causes that follow [`Self::subject`]. Names are included only if there are several members.
    pub(crate) fn format_causes(&self) -> String {
        match self.first.as_slice() {
            [one] if self.total == 1 => one.format_cause(format::MAX_PROBLEMS * format::MAX_PROBLEM_CHARS),
            _ => self.format_names_with_causes(),
        }
    }

    /// Formats the reports that follow [`Self::subject`]. Names are included only if there are several members.
    fn format_reports(&self) -> String {
        match self.first.as_slice() {
            [one] if self.total == 1 => one.format_report(),
            _ => self.format_each(MemberProblem::format_with_report_within),
        }
    }

    /// Formats each name with its cause: "m1 (image not found), m2 (quota exceeded) and 3 more".
    fn format_names_with_causes(&self) -> String {
        self.format_each(|member, max_chars| format!("{} ({})", member.name, member.format_cause(max_chars)))
    }

    /// Formats the names of members that are rolling back, with a cause for each member that is blocked.
    fn format_rolling_back(&self) -> String {
        self.format_each(|member, max_chars| match member.cause.as_str() {
            "" => member.name.to_string(),
            cause => format!("{} ({})", member.name, crds::shorten_message(cause, max_chars)),
        })
    }

    /// Formats the first few members and counts the rest. The closure receives the character budget of one member.
    fn format_each(&self, format_member: impl Fn(&MemberProblem, usize) -> String) -> String {
        let shown = self.first.len().clamp(1, format::MAX_PROBLEMS);
        let max_chars = format::MAX_PROBLEMS * format::MAX_PROBLEM_CHARS / shown;
        let entries: Vec<String> =
            self.first.iter().take(shown).map(|member| format_member(member, max_chars)).collect();
        format::list_of(&entries, self.total)
    }
}

impl ShortList<MemberName> {
    /// Formats the members as "cluster m1" or "14 clusters (a, b and 12 more)".
    pub(super) fn format_clusters(&self) -> String {
        format::named_clusters_of(&self.first, self.total)
    }
}

impl MemberProblem {
    /// Returns the cause of the delay or failure, falling back to the agent's message.
    pub(crate) fn cause(&self) -> &str {
        if self.cause.is_empty() { &self.message } else { &self.cause }
    }

    /// Formats the cause in at most `max_chars` characters, falling back to the reported outcome.
    fn format_cause(&self, max_chars: usize) -> String {
        match (self.outcome, self.cause()) {
            (None, "") => NO_REPORT_YET.to_owned(),
            (Some(ReportOutcome::Healthy), _) => "healthy, waiting for minReadySeconds".to_owned(),
            (Some(outcome), "") => outcome.as_str().to_owned(),
            (_, cause) => crds::shorten_message(cause.trim_end_matches('.'), max_chars),
        }
    }

    /// Formats the member with its latest report: "m1 (Rejected: no such kind)".
    pub(crate) fn format_with_report(&self) -> String {
        self.format_with_report_within(format::MAX_PROBLEMS * format::MAX_PROBLEM_CHARS)
    }

    fn format_with_report_within(&self, max_chars: usize) -> String {
        format!("{} ({})", self.name, self.format_report_within(max_chars))
    }

    /// Formats the latest report without the member's name: "Rejected: no such kind".
    pub(crate) fn format_report(&self) -> String {
        self.format_report_within(format::MAX_PROBLEMS * format::MAX_PROBLEM_CHARS)
    }

    fn format_report_within(&self, max_chars: usize) -> String {
        let message = crds::shorten_message(self.message.trim_end_matches('.'), max_chars);
        match self.outcome {
            None => NO_REPORT_YET.to_owned(),
            Some(outcome) if message.is_empty() => outcome.as_str().to_owned(),
            Some(outcome) => format!("{}: {message}", outcome.as_str()),
        }
    }
}

/// Formats the message for members that did not become healthy and are not rolled back automatically.
fn format_overdue(members: &ShortList<MemberProblem>, deadline_seconds: i64, rollout: &RolloutName) -> String {
    let all_report = |outcome| members.first.iter().all(|member| member.outcome == Some(outcome));
    let subject = members.subject();
    let reports = members.format_reports();
    if all_report(ReportOutcome::HookFailed) {
        return format!(
            "A hook failed on {subject}: {reports}. Change the payload, abort the run, or run the hooks again: kubectl clusterrollout retry {rollout} --reason REASON"
        );
    }
    let headline = if all_report(ReportOutcome::Contended) {
        format!("Another field manager keeps changing the workload on {subject}")
    } else {
        format!("Progress deadline ({}) exceeded on {subject}", format::duration(deadline_seconds))
    };
    format!(
        "{headline}: {reports}. The rollout is on hold until the workload is healthy. {FIX_OR_ABORT} kubectl clusterrollout abort {rollout} --reason REASON"
    )
}
