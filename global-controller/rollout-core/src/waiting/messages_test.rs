//! Renders every waiting reason with long names and a fleet of 200 clusters.

use std::sync::Arc;

use crds::ReportOutcome;

use super::*;
use crate::analysis::assess::hold::GateHold;
use crate::analysis::sources::SourceKind;
use crate::gate::queries::template::UnresolvedPlaceholder;
use crate::model::{Policy, ProblemScope};

/// Four lines of `explain`, half of which the evidence may take.
const MAX_CHARS: usize = 420;
const ROLLOUT: &str = "payments-checkout-gateway";
const CLUSTER: &str = "prod-europe-west4-payments-001";
const WORKLOAD: &str = "Deployment payments-production/checkout-gateway";
const REPORT: &str = "pod 'checkout-gateway-86d59ddd4f-795sc' has container 'app' in CrashLoopBackOff, exit code 2";
const EVIDENCE: &str =
    "metric success-rate failed on cluster prod-europe-west4-payments-001 (96.96%, minimum 99.5%, 998 requests)";

fn names() -> ShortList<MemberName> {
    (0..200).map(|index| MemberName::from(&format!("prod-europe-west4-payments-{index:03}"))).collect()
}

fn reports(outcome: ReportOutcome) -> ShortList<MemberProblem> {
    let report = |name| MemberProblem { name, outcome: Some(outcome), message: REPORT.into(), cause: REPORT.into() };
    names().first.into_iter().map(report).collect()
}

fn failing() -> ShortList<MemberProblem> {
    reports(ReportOutcome::Progressing)
}

fn revision() -> Revision {
    Revision("2821cde69523ab29d4b59de088be65f8".into())
}

fn problem(scope: ProblemScope) -> Problem {
    let field = "spec.rolloutStrategy.canary.steps[1].setWeight".to_owned();
    Problem { field, value: "5".into(), message: "must not be less than the previous weight".into(), scope }
}

fn sources() -> Vec<MissingSource> {
    let list = || vec!["thanos-production".to_owned(), "thanos-staging".to_owned()];
    let field = || "spec.analysis".to_owned();
    vec![
        MissingSource::Unknown { kind: SourceKind::Prometheus, name: "thanos".into(), configured: list() },
        MissingSource::Alertmanager,
        MissingSource::NotForNamespace {
            kind: SourceKind::Web,
            name: "datadog".into(),
            namespace: "payments".into(),
            allowed: list(),
        },
        MissingSource::Template(TemplateProblem::Missing { template: ROLLOUT.into(), field: field() }),
        MissingSource::Template(TemplateProblem::ArgumentMissing {
            template: ROLLOUT.into(),
            field: field(),
            names: list(),
            undeclared: list(),
        }),
        MissingSource::Template(TemplateProblem::Invalid(problem(ProblemScope::Field))),
    ]
}

fn blocks() -> [PolicyBlock; 4] {
    let policy = Policy { name: "production-change-windows".into(), ..Policy::default() };
    let frozen = Arc::new(Policy { frozen_by: Some("alice@example.com".into()), ..policy.clone() });
    let policy = Arc::new(policy);
    [
        PolicyBlock::Unreadable(Arc::clone(&policy)),
        PolicyBlock::Strategy(Arc::clone(&policy)),
        PolicyBlock::Closed(policy),
        PolicyBlock::Closed(frozen),
    ]
}

fn dependencies() -> [DependencyWait; 5] {
    [
        DependencyWait::Cycle(vec![ROLLOUT.into(); 3]),
        DependencyWait::Missing(ROLLOUT.into()),
        DependencyWait::NotReady(ROLLOUT.into(), Some(revision())),
        DependencyWait::Failed(ROLLOUT.into(), revision()),
        DependencyWait::Settling,
    ]
}

fn diagnosis(finding: PreflightFinding) -> Diagnosis {
    if finding == PreflightFinding::PlaceholderUnresolved {
        return UnresolvedPlaceholder::Label("metrics-name".into()).describe(&CLUSTER.into());
    }
    Diagnosis { queries: vec!["sum(up{job=\"checkout\"})".into()], ..Diagnosis::new(EVIDENCE) }
}

const NOW: Timestamp = Timestamp::EPOCH;
const VERDICTS: [Verdict; 3] = [Verdict::Fail, Verdict::Inconclusive, Verdict::NoData];
const SCOPES: [ProblemScope; 4] =
    [ProblemScope::Field, ProblemScope::Registry, ProblemScope::StrategyMissing, ProblemScope::StrategyInvalid];
const OUTCOMES: [ReportOutcome; 3] = [ReportOutcome::Progressing, ReportOutcome::HookFailed, ReportOutcome::Contended];
const HOLDS: [GateHold; 6] = [
    GateHold::UnchangedFailing,
    GateHold::NoData,
    GateHold::TrafficDropped,
    GateHold::PodCanaryNoTraffic,
    GateHold::SlowerThanBaseline,
    GateHold::EarlierStageFailing,
];
const FINDINGS: [PreflightFinding; 6] = [
    PreflightFinding::Pending,
    PreflightFinding::NoRequestMetrics,
    PreflightFinding::SourceUnreachable,
    PreflightFinding::QueryRejected,
    PreflightFinding::PlaceholderUnresolved,
    PreflightFinding::PodCanaryUnsupported,
];

fn delay(is_retry: bool) -> Delay {
    Delay { is_baseline_failing: !is_retry, is_retry, text: EVIDENCE.into(), until: None, hold_at: None }
}

/// Defines `examples`, which does not compile unless it covers every variant.
macro_rules! examples {
    ($($variant:ident $fields:tt $(for $name:ident in $values:expr)?;)*) => {
        fn examples() -> Vec<WaitingOn> {
            let mut all = Vec::new();
            $($(for $name in $values)? { all.extend([WaitingOn::$variant $fields]); })*
            match all[0] {
                $(WaitingOn::$variant { .. })|* => all,
            }
        }
    };
}

examples! {
    Withdrawal { members: names() };
    Invalid { problems: vec![problem(scope)] } for scope in SCOPES;
    HubRestored { evidence: EVIDENCE.into() };
    RolloutMissing { until: NOW };
    RecordsUnreadable { record: format!("assignments/{CLUSTER}/{ROLLOUT}"), error: EVIDENCE.into(), others: 200 };
    StoreRebuilt { run: None, unknown: names() };
    NoPayload {};
    TargetMissing { names: names() };
    VariantMissing { members: names() };
    StageBusy { stage: "production".into(), occupant: "v1.42.0 (2821cde)".into() };
    NoMembersSelected {};
    StageEmpty { stage: "production".into(), policy } for policy in [None, Some(ROLLOUT.to_owned())];
    Dependency(wait) for wait in dependencies();
    DegradedAfterSuccess { revision: revision(), cause: EVIDENCE.into(), reason: "rollback.mode is Manual" };
    Conflicted { holders: BTreeMap::from([(ROLLOUT.into(), names().first)]) };
    NeedsRetry {
        is_quarantined,
        payload: PayloadDescription { workload: WORKLOAD.into(), revision: "2821cde".into(), content: String::new() },
        cause: EVIDENCE.into(),
        member: Some(CLUSTER.into())
    } for is_quarantined in [false, true];
    RollbackIncomplete { members: failing(), revision: "2821cde (v1.42.0)".into(), cause: EVIDENCE.into() };
    EarlierRevisionRejected { revision: revision(), rejected: revision(), image: None, held_images: Vec::new() };
    StageFailed { revision: revision(), cause: EVIDENCE.into(), member: Some(CLUSTER.into()) };
    Rollback {
        members: failing(), cause: EVIDENCE.into(), rolled_back: 150, updated: 200, has_next_revision: true,
        held_images: vec!["shop:v3".to_owned(); 200]
    };
    MemberRollback { members: failing() };
    Delayed { members: names(), delay: delay(is_retry), is_hold: true } for is_retry in [false, true];
    Paused { remaining: Some(TimeDelta::from_mins(9)) };
    HubUnreachable { is_new_leader } for is_new_leader in [false, true];
    ProgressDeadlineExceeded { members: reports(outcome), deadline_seconds: 600 } for outcome in OUTCOMES;
    WorkloadMissing { members: failing(), workload: WORKLOAD.into() };
    WorkloadMissingEverywhere { members: failing(), workload: WORKLOAD.into() };
    Rejected { members: failing() };
    ManagedByGitOps { members: failing() };
    ManualUndo { members: failing() };
    Drifted { members: reports(outcome), revision: revision() }
        for outcome in [ReportOutcome::Contended, ReportOutcome::ManagedByGitOps];
    RollbackBlocked { member: CLUSTER.into(), reason: REPORT.into() };
    MemberFailed { members: failing(), reason: "unhealthy for 60s".into() };
    MemberUnhealthy { members: failing(), grace_period_seconds: 60 };
    MemberDisrupted { members: failing(), until: Some(NOW), auto_rollback: true };
    MemberUnreachable { members: names(), allowed: 10 };
    CatchUpHeld { failures: 200, allowed: 10, members: names(), pending: 20, is_latest_run: false, cause: EVIDENCE.into() };
    Cleanup { members: names(), remaining: 200 };
    Cordoned { members: names() };
    ClusterMismatch { members: names(), text: REPORT.into() };
    Policy { members: names(), block, description: "Holidays".into(), opening: Opening::At(NOW), hotfix: Some(HotfixPath { is_expedited: true, freezes: ["incident".into()].into(), policies: ["production-change-windows".into()].into() }) } for block in blocks();
    AgentTooOld { members: names(), required_level: 12 };
    Deferred { members: names(), cordoned: names().first.into_iter().take(1).collect(), revision: revision() };
    Observation { members: names() };
    UpdateBlocked { members: failing() };
    MemberHealth { members: failing(), until: Some(NOW), auto_rollback: true };
    Pause { until: NOW, members: 200, canary: None };
    Approval {
        stage: "production".into(), step: 2, steps: 4, members: 200, revision: revision(),
        untested: Some("variant small".into()), canary: None
    };
    FullUpdateApproval {
        text: format!("on cluster {CLUSTER}: {WORKLOAD} has the Recreate strategy"), stage: "production".into(), step: 2,
        revision: revision()
    };
    DeletionUnconfirmed { objects: (0..60).map(|index| format!("Deployment shop/checkout-{index}")).collect() };
    TagMoved {
        moved: Box::new(crate::model::MovedTag {
            image: "registry.example.com/shop/checkout:latest".into(),
            first: (CLUSTER.into(), format!("sha256:{:064}", 1)),
            other: (CLUSTER.into(), format!("sha256:{:064}", 2)),
        })
    };
    PruneDelay { until: NOW };
    Soak { until: NOW, members: 200 };
    CatchUpAnalysis { members: names(), text: EVIDENCE.into(), until: None, verdict: Some(verdict) } for verdict in VERDICTS;
    SourceMissing { source } for source in sources();
    Gate { remedy: None, verdict: Some(verdict), text: EVIDENCE.into(), is_hold: true } for verdict in VERDICTS;
    GateHold { hold, text: EVIDENCE.into(), has_failures: hold == HOLDS[0], lacks_requests: false, member: None } for hold in HOLDS;
    Preflight { finding, diagnosis: diagnosis(finding) } for finding in FINDINGS;
    CheckInconclusive { text: EVIDENCE.into() };
    GateUnconfigured {};
    Decision {};
}

#[test]
fn every_message_is_short_and_every_hold_has_a_step_forward() {
    let rollout = RolloutName::from(ROLLOUT);
    // An abort is no step forward.
    let target =
        CommandTarget { actions: &[crds::ActionKind::Resume, crds::ActionKind::Retry], ..CommandTarget::of(&rollout) };
    for waiting in examples() {
        let message = waiting.message(&rollout);
        assert!(message.len() <= MAX_CHARS, "{} characters: {message}", message.len());
        assert!(message.split(". ").count() <= 2, "more than two sentences: {message}");
        assert!(!message.contains("kubectl") && !message.contains('{'), "command or query: {message}");
        let steps = steps::next_steps(&waiting, target, None);
        assert!(waiting.reason().kind().is_some(), "not in the table of waiting reasons: {}", waiting.reason());
        let needs_step = waiting.is_hold() || waiting.reason().needs_user();
        assert!(!needs_step || !steps.is_empty(), "no next step: {message}");
        assert!(steps.iter().all(|step| !step.to_string().contains("clusterrollout abort")), "{steps:?}");
        assert!(steps.len().max(waiting.details().len()) <= WaitingOnStatus::MAX_LISTED, "{message}");
    }
}

#[test]
fn long_evidence_displaces_neither_the_exposure_nor_the_first_step() {
    let rollout = RolloutName::from(ROLLOUT);
    let waiting = WaitingOn::GateHold {
        hold: GateHold::UnchangedFailing,
        text: EVIDENCE.repeat(5),
        has_failures: false,
        lacks_requests: false,
        member: None,
    };
    let exposure = "Exposed: all pods on 20 of 200 clusters.";
    let mut status = WaitingOnStatus::new(waiting.reason(), format!("{} {exposure}", waiting.message(&rollout)));
    status.next_steps = vec![waiting.next_steps(&rollout).remove(1); 4];
    let start = format!("{} {}", status.message, status.next_steps[0]);
    let line = waiting.join_steps(status, &rollout);
    assert!(line.starts_with(&start), "{line}");
    assert!(line.len() + explain_hint(&rollout).len() <= format::MAX_MESSAGE_CHARS, "{line}");
}
