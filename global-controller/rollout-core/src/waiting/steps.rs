//! Decides what a user can do about each waiting reason. Every hold has a step that leads forward.

use crds::ActionKind::{Abort, Expedite, Resume, Retry, Rollback};
use crds::{ActionKind, NextStep, ReportOutcome, Revision, Verdict};

use super::{Impact, WaitingOn};
use crate::analysis::assess::hold::GateHold;
use crate::analysis::assess::preflight::PreflightFinding;
use crate::analysis::describe::alerts::ADD_ALERTMANAGER;
use crate::analysis::describe::delays::Delay;
use crate::analysis::describe::hold::{HoldText, WayOut, explain_hold};
use crate::analysis::sources::{MissingSource, SourceKind};
use crate::common::diagnosis::next_step;
use crate::common::{MemberName, RolloutName, format};
use crate::model::{Problem, ProblemScope, TemplateProblem};
use crate::planning::dependencies::DependencyWait;
use crate::planning::policy::{HotfixPath, PolicyBlock};
use crate::progress::reports::MemberProblem;

const SHOW_LABELS: &str = "kubectl get memberclusters --show-labels";
const WITHOUT_REQUESTS: &str =
    "If it never serves requests, set spec.analysis.timerOnly: true, or add a query or a Job to spec.analysis.metrics";

/// What the suggested commands act on.
#[derive(Clone, Copy)]
pub(crate) struct CommandTarget<'a> {
    pub rollout: &'a RolloutName,
    /// The revision of the run, if there is one.
    pub revision: Option<&'a Revision>,
    /// The revision that is queued behind the run.
    pub queued: Option<&'a Revision>,
    /// The actions that the run allows now.
    pub actions: &'a [ActionKind],
}

impl<'a> CommandTarget<'a> {
    /// Returns the target for a text that is read later, when other actions may be available.
    pub fn of(rollout: &'a RolloutName) -> Self {
        Self { rollout, revision: None, queued: None, actions: &ActionKind::ALL }
    }
}

/// Returns the next steps: the rollback while the revision may be hurting users, and then the most likely remedy. If the first
/// is an action, the dashboard makes it the button of the hold.
pub(super) fn next_steps(waiting: &WaitingOn, target: CommandTarget<'_>, impact: Option<&Impact>) -> Vec<NextStep> {
    let mut steps = Steps { target, list: Vec::new() };
    if let Some(impact) = impact.filter(|impact| impact.users.may_be_harmful()) {
        let purpose = if impact.is_installation {
            "To roll back, which deletes what this first revision created"
        } else {
            "The safe choice is to roll back all updated clusters. To do so"
        };
        steps = steps.run_action(purpose, Abort);
    }
    steps.for_reason(waiting).list
}

/// Returns the suffix of an alert or a notification, which points to the steps and details that it has no room for.
pub(crate) fn explain_hint(rollout: &RolloutName) -> String {
    format!(". For details, run: {}", crds::command!("kubectl clusterrollout explain {rollout}", rollout))
}

struct Steps<'a> {
    target: CommandTarget<'a>,
    list: Vec<NextStep>,
}

impl Steps<'_> {
    fn advise(mut self, description: &str) -> Self {
        self.list.push(next_step(description, None));
        self
    }

    fn command(mut self, purpose: &str, command: &str) -> Self {
        self.list.push(next_step(&format!("{purpose}, run"), Some(command.to_owned())));
        self
    }

    /// Adds an action on the revision with this short hash.
    fn revision_action(self, purpose: &str, action: ActionKind, revision: Option<&str>) -> Self {
        let command = action.format_command(self.target.rollout.as_str(), revision);
        self.command(purpose, &command)
    }

    /// Adds the action on the run that ends its hold, even if that action is not available yet.
    fn remedy(self, purpose: &str, action: ActionKind) -> Self {
        let revision = self.target.revision.map(Revision::short);
        self.revision_action(purpose, action, revision)
    }

    /// Adds an action on the run, if it is available.
    fn run_action(self, purpose: &str, action: ActionKind) -> Self {
        if self.target.actions.contains(&action) { self.remedy(purpose, action) } else { self }
    }

    /// Adds a retry of the members that catch up with the run.
    fn retry_catch_up(self, purpose: &str) -> Self {
        let retry = Retry.format_command(self.target.rollout.as_str(), self.target.revision.map(Revision::short));
        self.command(purpose, &format!("{retry} --catch-up"))
    }

    /// Points to the other releases on the cluster where a run failed. A caller fails with the errors of its backend.
    fn show_changes(self, member: Option<&MemberName>) -> Self {
        let Some(member) = member else { return self };
        self.command(
            &format!("To see what else changed on cluster {member}"),
            &crds::command!("kubectl clusterrollout changes --cluster {member}", member),
        )
    }

    /// Adds a command for the first of the members, whose name replaces `CLUSTER`.
    fn member_action(self, purpose: &str, command: &str, member: Option<&MemberName>) -> Self {
        self.command(
            purpose,
            &command.replace("CLUSTER", &crds::command!("{name}", name = member.map_or("CLUSTER", MemberName::as_str))),
        )
    }

    /// Suggests a cordon, and says how far that reaches.
    fn cordon(self, purpose: &str, member: Option<&MemberName>) -> Self {
        let purpose = format!("A cordon stops the rollouts of every service on the cluster. {purpose}");
        self.member_action(&purpose, "kubectl clusterrollout cordon CLUSTER", member)
    }

    /// Has no wildcard arm, so that the compiler asks for the steps of a new reason.
    #[expect(clippy::too_many_lines, reason = "one arm per waiting reason")]
    fn for_reason(mut self, waiting: &WaitingOn) -> Self {
        let rollout = self.target.rollout;
        match waiting {
            WaitingOn::Invalid { problems } => self.advise(fix_problems(problems)),
            WaitingOn::SourceMissing { source } => self.advise(&fix_source(source)),
            WaitingOn::NoPayload => self.advise("Set spec.workload, spec.manifests or spec.artifact"),
            WaitingOn::TargetMissing { .. } => self.advise("Create it, or remove the name from spec.targetClusters"),
            WaitingOn::VariantMissing { .. } => self
                .advise("Correct the labels of the MemberCluster, or add a variant to spec.variants")
                .command("To list the labels", SHOW_LABELS),
            WaitingOn::NoMembersSelected => self.advise("Check spec.clusterSelector and the labels of the MemberClusters"),
            WaitingOn::StageEmpty { policy: Some(_), .. } => self.advise(
                "Select a cluster of this stage that has the workload and that no other rollout has claimed. If the strategy has approvals, that edit requires the verb approve",
            ),
            WaitingOn::StageEmpty { .. } => self.advise("Check the selectors and the labels of the MemberClusters, or set optional: true on the stage"),
            WaitingOn::Conflicted { holders } => match holders.keys().collect::<Vec<_>>().as_slice() {
                [one] => self.advise(&format!("Delete rollout {one}, or deselect the clusters in one of the two rollouts")),
                _ => self.advise("Delete those rollouts, or deselect the clusters there or in this rollout"),
            },
            WaitingOn::Dependency(DependencyWait::Cycle(_)) => self.advise("Remove one of them from spec.dependsOn"),
            WaitingOn::Dependency(DependencyWait::Missing(_)) => self.advise("Create that rollout, or remove it from spec.dependsOn"),
            WaitingOn::Dependency(DependencyWait::Failed(..)) => self.advise("Retry or fix that rollout, or remove it from spec.dependsOn"),
            WaitingOn::Policy { block: PolicyBlock::Unreadable(_), .. } => self.advise("Ask a hub administrator to correct the policy"),
            WaitingOn::Policy { block: PolicyBlock::Strategy(_), .. } => {
                self.advise("Set spec.strategyRef to one of them. If it is set, the clusters wait for the next run")
            }
            // A closed window is routine, so only a hotfix gets the steps to pass it.
            WaitingOn::Policy { block, hotfix: Some(hotfix), .. } if block.is_freeze() || hotfix.is_expedited => {
                self.for_hotfix(hotfix)
            }
            WaitingOn::HubRestored { .. } => {
                self.advise("Bring the hub up to date, including any missing rollouts").command(
                    "To accept the hub afterward",
                    &crds::command!("kubectl clusterrollout accept-hub {rollout} --reason REASON", rollout),
                )
            }
            WaitingOn::RolloutMissing { .. } => self.advise("To end the hold earlier, create the rollout again"),
            WaitingOn::RecordsUnreadable { .. } => self
                .remedy("To rebuild the records", Resume)
                .advise("If the controller was downgraded, run the newer release instead"),
            WaitingOn::StoreRebuilt { .. } => self
                .remedy("To resume", Resume)
                .run_action("To restart the stage", Retry)
                .run_action("To roll back", Abort),
            WaitingOn::HubUnreachable { is_new_leader: true } => {
                self.advise("If elections repeat, give the controllers more CPU or raise store.electionTimeoutMillis")
            }
            WaitingOn::HubUnreachable { .. } => {
                self.advise("Check the API server and the controller's permission to watch it")
            }
            WaitingOn::Paused { .. } => self.command("To resume", &crds::command!("kubectl clusterrollout resume {rollout}", rollout)),
            WaitingOn::Approval { stage, step, revision, .. }
            | WaitingOn::FullUpdateApproval { stage, step, revision, .. } => {
                let revision = revision.short();
                let command = if stage.is_empty() {
                    crds::command!("kubectl clusterrollout approve {rollout} --step {step} --revision {revision}", rollout, step, revision)
                } else {
                    crds::command!("kubectl clusterrollout approve {rollout} --stage {stage} --step {step} --revision {revision}", rollout, stage, step, revision)
                };
                self.command("To approve", &command)
            }
            WaitingOn::NeedsRetry { is_quarantined: false, payload, member, .. } => self
                .advise("If the clusters recovered with the rollback, the revision is the likely cause. Otherwise look for an incident in what they share")
                .show_changes(member.as_ref())
                .revision_action("If the revision is not the cause", Retry, Some(payload.revision.as_str())),
            WaitingOn::NeedsRetry { payload, member, .. } => self
                .revision_action("Apply a fix or, to retry", Retry, Some(payload.revision.as_str()))
                .show_changes(member.as_ref()),
            WaitingOn::CatchUpHeld { is_latest_run: true, .. } => self.remedy("To retry", Retry),
            WaitingOn::CatchUpHeld { .. } => self.retry_catch_up("To retry"),
            WaitingOn::CatchUpAnalysis { members, verdict: Some(Verdict::Fail), .. } => self
                .advise("Look for the cause on the cluster, or release a fix")
                .show_changes(members.first.first())
                .retry_catch_up("To measure it again"),
            WaitingOn::CatchUpAnalysis { members, verdict: Some(_), .. } => self
                .advise("Look for the cause on the cluster, such as pods that hang. The wait ends when the cluster passes, with a new revision, or with a cordon, which stops the rollouts of every service on the cluster")
                .show_changes(members.first.first()),
            WaitingOn::StageFailed { revision, member, .. } => self
                .advise("Check the labels of the further clusters")
                .show_changes(member.as_ref())
                .revision_action("To retry", Retry, Some(revision.short())),
            WaitingOn::EarlierRevisionRejected { revision, image: Some(_), .. } => self
                .advise("Revert or replace the image in the rollout's file, and apply it")
                .revision_action("If the image was not at fault", Resume, Some(revision.short())),
            WaitingOn::EarlierRevisionRejected { revision, .. } => {
                self.revision_action("Apply a fix or, to continue", Resume, Some(revision.short()))
            }
            WaitingOn::DegradedAfterSuccess { revision, .. } => self
                .revision_action("To roll back", Rollback, Some(revision.short()))
                .run_action("To measure again", Retry),
            // A retry is possible but bad advice: it rolls out a revision that some clusters could not roll back from.
            WaitingOn::RollbackIncomplete { .. } => {
                self.advise("Fix the cause, and the rollback continues automatically")
            }
            WaitingOn::DeletionUnconfirmed { .. } => self
                .advise("If this is a mistake, apply the earlier payload again, and give another service a rollout with another name")
                .run_action("To delete the objects", Resume),
            WaitingOn::TagMoved { .. } => self
                .advise("Release the build that you want by its digest or a new tag, so that the first step tests it")
                .run_action("To continue with both builds instead", Resume),
            WaitingOn::RollbackBlocked { .. } => {
                self.advise("Change the spec").run_action("To accept the risk instead", Resume)
            }
            WaitingOn::ProgressDeadlineExceeded { members, .. } if members.all_report(ReportOutcome::HookFailed) => {
                self.advise("To continue, change the payload").run_action("To run the hooks again", Retry)
            }
            WaitingOn::ProgressDeadlineExceeded { .. } | WaitingOn::MemberFailed { .. } => {
                self.advise("To continue, fix the workload or the spec")
            }
            WaitingOn::WorkloadMissing { .. } => self.advise(
                "Correct the names in spec.workload, create the workload, deselect the affected clusters, or set ifMissing: Skip",
            ),
            WaitingOn::WorkloadMissingEverywhere { .. } => self.advise("Create the workload to continue the run"),
            WaitingOn::Rejected { .. } => self.advise("Fix the cause on the cluster and the rollout continues automatically, or change the spec"),
            WaitingOn::ManagedByGitOps { members } => {
                // The suggested configuration is only useful in full and is nearly the same for all members.
                let Some(first) = members.first.first() else { return self };
                self.advise(&format!("Cluster {} reports: {}", first.name, first.message))
                    .run_action("If the agent cannot read the GitOps configuration, update that first. Afterward", Retry)
            }
            WaitingOn::Drifted { members, .. } => self.for_drift(&members.first),
            WaitingOn::ManualUndo { .. } => {
                self.run_action("To apply the revision again", Resume)
            }
            WaitingOn::MemberUnhealthy { .. } => self.advise("Check the workload's pods and Events there"),
            WaitingOn::UpdateBlocked { .. } => self.advise("To continue, resolve the reported cause"),
            WaitingOn::MemberUnreachable { .. } => self
                .advise("Check the agent's logs and its connection to the hub")
                .command("If a cluster has no agent", "kubectl clusterrollout enroll --contexts CONTEXT"),
            WaitingOn::Cordoned { members, .. } => {
                self.member_action("When the cluster is ready", "kubectl clusterrollout uncordon CLUSTER", members.first.first())
            }
            WaitingOn::ClusterMismatch { text, .. } => self.advise(text),
            WaitingOn::AgentTooOld { .. } => self.advise("Upgrade the agent to continue the run"),
            WaitingOn::Gate { remedy: Some(remedy), .. } => self.advise(&remedy.description),
            WaitingOn::Gate { verdict: Some(Verdict::Fail), .. } => self.run_action("If the revision is not the cause", Retry),
            WaitingOn::Gate { verdict: Some(Verdict::Inconclusive), .. } => self.advise("If this persists, check the metric and its source"),
            WaitingOn::Gate { verdict: Some(Verdict::NoData), .. } => self
                .advise("Check that the pods do not hang, that the workload receives traffic and that the query matches its labels")
                .advise(WITHOUT_REQUESTS)
                .advise("To measure only some workloads, list them in spec.analysis.successRate.workloads"),
            WaitingOn::CheckInconclusive { .. } => self.run_action("To restart the pause and its Jobs", Retry),
            WaitingOn::Delayed { delay, is_hold, members } if delay.is_baseline_failing || *is_hold => {
                self.for_delay(delay, members.first.first())
            }
            WaitingOn::Delayed { delay, .. } if delay.is_retry => self
                .advise("No action is needed. A second failure on the cluster rejects the revision")
                .advise("The Event MemberRetryPlanned has the evidence of the first failure"),
            WaitingOn::GateHold { has_failures: true, .. } => self
                .advise("Look for the failed requests in the logs of the pods. Measuring continues, and more errors fail the run"),
            WaitingOn::GateHold { hold, member, .. } => self.for_gate_hold(*hold, member.as_ref()),
            WaitingOn::GateUnconfigured => self.advise("Add a source").advise(
                "For a plain timer, set spec.analysis.timerOnly: true, or gates.whenUnconfigured: TimerOnly in the controller configuration",
            ),
            WaitingOn::Preflight { finding, diagnosis } => {
                self.list.extend(diagnosis.remedy.clone());
                self.for_preflight(*finding)
            }
            // These end by themselves.
            WaitingOn::Withdrawal { .. }
            | WaitingOn::StageBusy { .. }
            | WaitingOn::Dependency(DependencyWait::NotReady(..) | DependencyWait::Settling)
            | WaitingOn::Policy { block: PolicyBlock::Closed(_), .. }
            | WaitingOn::Rollback { .. }
            | WaitingOn::MemberRollback { .. }
            | WaitingOn::Delayed { .. }
            | WaitingOn::MemberDisrupted { .. }
            | WaitingOn::Deferred { .. }
            | WaitingOn::Observation { .. }
            | WaitingOn::MemberHealth { .. }
            | WaitingOn::Pause { .. }
            | WaitingOn::Soak { .. }
            | WaitingOn::PruneDelay { .. }
            | WaitingOn::Gate { verdict: None | Some(Verdict::Pass), .. }
            | WaitingOn::CatchUpAnalysis { verdict: None, .. }
            | WaitingOn::Cleanup { .. }
            | WaitingOn::Decision => self,
        }
    }

    fn for_hotfix(mut self, HotfixPath { is_expedited, freezes, policies }: &HotfixPath) -> Self {
        self = self.advise(if *is_expedited {
            "The fix is expedited, but passes only if every policy on these clusters allows that"
        } else {
            "Only an urgent fix should pass a freeze. It must be expedited, and every policy on these clusters must allow that"
        });
        if !policies.is_empty() {
            let names = format::list(&Vec::from_iter(policies));
            self = self.advise(&format!("Ask a hub administrator to set allowExpedite: true in RolloutPolicy {names}"));
        }
        if !freezes.is_empty() {
            let names: Vec<&str> = freezes.iter().map(String::as_str).collect();
            let names = format::fit_list(&names);
            self = self.command(
                "To let expedited runs pass while all others stay frozen",
                &crds::command!("kubectl clusterrollout unfreeze {names} --expedited-only", ..names),
            );
        }
        if *is_expedited {
            return self;
        }
        // The run may have the faulty revision. Without a revision, the command asks the user to confirm that of the spec.
        let fix = self.target.queued.map(Revision::short);
        self.revision_action("To expedite the fix", Expedite, fix)
    }

    fn for_delay(mut self, delay: &Delay, member: Option<&MemberName>) -> Self {
        self = self.advise(
            "Look for the cause on the cluster. The run continues by itself once the cluster meets the minimum",
        );
        if delay.is_baseline_failing {
            // A cluster that is retried has met the minimum before its first update.
            if !delay.is_retry {
                self = self.advise("If this rate is normal for the service, lower spec.analysis.successRate.minimum");
            }
            self = self.run_action("If this revision is the fix", Resume);
        } else if delay.is_retry {
            // A cordon leaves the second update in place, and the run waits for it as long as it serves requests.
            return self.cordon("To continue without the cluster anyway, move its traffic away. Afterward", member);
        }
        self.cordon("To continue without the cluster anyway", member)
    }

    fn for_drift(mut self, members: &[MemberProblem]) -> Self {
        // A retry cannot restore what Argo CD or Flux still reverts.
        if let Some(reverted) = members.iter().find(|member| member.outcome == Some(ReportOutcome::ManagedByGitOps)) {
            self = self.advise(&format!("Cluster {} reports: {}", reverted.name, reverted.message));
        }
        if members.iter().all(|member| member.outcome == Some(ReportOutcome::Undone)) && !members.is_empty() {
            return self
                .advise("If the revision is at fault, roll it back on all clusters or release a fix")
                .run_action("To apply the revision again", Retry);
        }
        self.run_action("To restore the accepted revision", Retry)
            .advise("Stop the named field manager from changing the workload, or the drift returns")
            .advise("To keep the change instead, release it through this rollout")
    }

    fn for_gate_hold(mut self, hold: GateHold, member: Option<&MemberName>) -> Self {
        let HoldText { advice, way_out, .. } = explain_hold(hold);
        self = self.advise(advice);
        match way_out {
            WayOut::Resume(condition) => self.run_action(condition, Resume),
            WayOut::Cordon => self.cordon("To continue without the cluster anyway", member),
        }
    }

    fn for_preflight(self, finding: PreflightFinding) -> Self {
        match finding {
            PreflightFinding::NoRequestMetrics => {
                self.advise(WITHOUT_REQUESTS).run_action("If this revision adds the metrics", Resume)
            }
            PreflightFinding::SourceUnreachable => {
                self.advise("Restore the source, or correct spec.analysis; the run then continues")
            }
            PreflightFinding::QueryRejected => {
                self.advise("Correct the metric, or the settings of its source or cluster; the run then continues")
            }
            PreflightFinding::PodCanaryUnsupported => self
                .advise("Remove pods from the step")
                .run_action("To update all pods of such clusters instead", Resume),
            PreflightFinding::PlaceholderUnresolved | PreflightFinding::Pending => self,
        }
    }
}

fn fix_problems(problems: &[Problem]) -> &'static str {
    match problems {
        [Problem { scope: ProblemScope::Registry, .. }] => {
            "Check spec.artifact and the controller's access to the registry"
        }
        [Problem { scope: ProblemScope::StrategyMissing, .. }] => "Create it, or correct spec.strategyRef.name",
        [Problem { scope: ProblemScope::StrategyInvalid, .. }] => "Correct the strategy or the rollout",
        _ => "Fix the spec to continue",
    }
}

fn fix_source(source: &MissingSource) -> String {
    match source {
        MissingSource::Unknown { kind, name, configured } => {
            let verb = if name.is_empty() || configured.is_empty() { "Add" } else { "Use one of them, or add" };
            let section = if matches!(kind, SourceKind::Web) { "web" } else { "prometheus" };
            format!("{verb} it to {section}.sources in the controller configuration")
        }
        MissingSource::Alertmanager => ADD_ALERTMANAGER.to_owned(),
        MissingSource::NotForNamespace { .. } => {
            "Use another source, or extend the source's namespaces in the controller configuration".to_owned()
        }
        MissingSource::NotAllowed { address, .. } => {
            format!(
                "Add {} to gates.allowedPrometheusOrigins, or use a source from prometheus.sources",
                address.origin()
            )
        }
        MissingSource::Template(problem) => match problem {
            TemplateProblem::Missing { field, .. } => format!("Create it, or correct {field}.templates"),
            TemplateProblem::ArgumentMissing { field, .. } => format!("Set it in {field}.args"),
            TemplateProblem::Strategy(problem) => fix_problems(std::slice::from_ref(problem)).to_owned(),
            TemplateProblem::Invalid(_) => "Correct the template or the rollout".to_owned(),
        },
    }
}
