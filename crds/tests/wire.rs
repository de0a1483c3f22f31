//! Checks the serialized form of the API types and wire messages.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, missing_docs)]

use std::collections::BTreeMap;

use crds::{
    AgentInfo, AssignmentEvent, ClusterScopeRollout, Fence, IntOrPercent, MemberQueryResponse, OnDrift, Phase, Reason,
    Report, ReportOutcome, Reports, RolloutAssignment, RolloutAssignmentStatus, Seconds, WorkloadKind, images_hash,
    millis_from_time, time_from_millis,
};

const MINIMAL_ROLLOUT: &str = r#"
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: fragment}
spec:
  targetClusters: ["prod-us-east", "prod-us-west"]   # the canary batches, in order
  rolloutStrategy:
    canary:
      steps:
      - setWeight: 10    # first 10 % of the clusters
        pause: 300       # 5 minutes, in which metrics are verified
      - setWeight: 50    # then up to 50 %
"#;

const ASSIGNMENT: &str = r#"{"type":"assign","assignment":{"apiVersion":"rollout.example.com/v1alpha1","kind":"RolloutAssignment","metadata":{"name":"checkout"},"spec":{"member":"m1","rollout":{"name":"checkout","uid":"u1","run":2},"revision":"2821cde69523ab29d4b59de088be65f8","intent":"Apply","fence":{"epoch":1,"generation":7},"workload":{"kind":"Deployment","namespace":"shop","name":"checkout","images":{"app":"shop:v2"}},"expectedHash":"00","previous":{"uid":"w1","images":{"app":"shop:v1"},"healthy":true},"deadlineSeconds":600}}}"#;

#[test]
fn minimal_rollout_parses_with_defaults() {
    let spec = crds::yaml::from_str::<ClusterScopeRollout>(MINIMAL_ROLLOUT).unwrap().spec;
    assert_eq!(spec.target_clusters, ["prod-us-east", "prod-us-west"]);
    assert_eq!((spec.workload, spec.cluster_selector, spec.paused), (None, None, false));
    let steps: Vec<(i32, Option<Seconds>)> = spec
        .rollout_strategy
        .clone()
        .unwrap()
        .canary
        .unwrap()
        .steps
        .iter()
        .map(|step| (step.set_weight, step.pause))
        .collect();
    assert_eq!(steps, [(10, Some(Seconds(300))), (50, None)]);
    assert_eq!(spec.rollout_strategy.as_ref().unwrap().max_concurrency, IntOrPercent::Percent(10));
    assert_eq!(spec.rollout_strategy.as_ref().unwrap().progress_deadline_seconds.0, 600);
}

#[test]
fn assignment_wire_format_is_stable() {
    let event: AssignmentEvent = serde_json::from_str(ASSIGNMENT).unwrap();
    assert_eq!(serde_json::to_string(&event).unwrap(), ASSIGNMENT);
    assert_eq!(serde_json::to_string(&AssignmentEvent::Synced).unwrap(), r#"{"type":"synced"}"#);
}

#[test]
fn rule_22_on_drift_is_serialized_only_when_not_repair() {
    let event: AssignmentEvent = serde_json::from_str(ASSIGNMENT).unwrap();
    let AssignmentEvent::Assign(assignment) = event else { panic!() };
    assert_eq!(assignment.spec.on_drift, OnDrift::Repair);
    let reported = ASSIGNMENT.replace(r#""deadlineSeconds":600"#, r#""deadlineSeconds":600,"onDrift":"Report""#);
    let event: AssignmentEvent = serde_json::from_str(&reported).unwrap();
    assert_eq!(serde_json::to_string(&event).unwrap(), reported);
}

#[test]
fn rule_22_enforce_defaults_to_true() {
    let spec = crds::yaml::from_str::<ClusterScopeRollout>(MINIMAL_ROLLOUT).unwrap().spec;
    assert!(spec.enforce);
    // The default is omitted, so a spec without the field keeps the hash that it had before the field existed.
    assert!(serde_json::to_value(&spec).unwrap().get("enforce").is_none());
    let text = MINIMAL_ROLLOUT.replace("spec:\n", "spec:\n  enforce: false\n");
    let spec = crds::yaml::from_str::<ClusterScopeRollout>(&text).unwrap().spec;
    assert!(!spec.enforce);
    assert_eq!(serde_json::to_value(&spec).unwrap()["enforce"], false);
}

#[test]
fn member_query_wire_format_is_stable() {
    let query_json = r#"{"type":"query","assignment":{"id":"c1-1-0","atMillis":7,"timeoutMillis":15000,"queries":["up",{"byOutcome":"n"}]}}"#;
    let event: AssignmentEvent = serde_json::from_str(query_json).unwrap();
    assert_eq!(serde_json::to_string(&event).unwrap(), query_json);
    let response_json = r#"{"member":"m1","id":"c1-1-0","results":[{"kind":"values","is":["0.5","NaN"]},{"kind":"failed","is":"timed out"}]}"#;
    let response: MemberQueryResponse = serde_json::from_str(response_json).unwrap();
    assert_eq!(serde_json::to_string(&response).unwrap(), response_json);
}

#[test]
fn agent_info_wire_format_is_stable() {
    let text = r#"{"agentVersion":"0.1.0","kubernetesVersion":"v1.37.2","nodes":1,"readyNodes":1,"apiLevel":1,"hasPrometheus":false}"#;
    let info: AgentInfo = serde_json::from_str(text).unwrap();
    assert_eq!(serde_json::to_string(&info).unwrap(), text);
}

#[test]
fn report_with_only_a_fence_defaults_to_accepted() {
    let text = r#"{"reports":[{"member":"m1","rollout":"checkout","rolloutUid":"u1","run":1,"status":{"fence":{"epoch":1,"generation":7}}}]}"#;
    let Reports { reports } = serde_json::from_str(text).unwrap();
    let [Report { status, .. }] = <[Report; 1]>::try_from(reports).unwrap();
    let fence = Fence { epoch: 1, generation: 7 };
    assert_eq!(
        status,
        RolloutAssignmentStatus { fence, outcome: ReportOutcome::Accepted, ..RolloutAssignmentStatus::default() }
    );
}

#[test]
fn unknown_fields_from_newer_releases_are_ignored() {
    let newer = ASSIGNMENT.replace(r#""deadlineSeconds":600"#, r#""deadlineSeconds":600,"enforce":true"#);
    let read = |text: &str| serde_json::from_str::<AssignmentEvent>(text).unwrap();
    assert_eq!(read(&newer), read(ASSIGNMENT));
}

#[test]
fn fences_are_ordered_by_epoch_then_generation() {
    let fence = |epoch, generation| Fence { epoch, generation };
    assert!(fence(2, 1) > fence(1, 9) && fence(1, 9) > fence(1, 8));
    assert_eq!(fence(1, 9).to_string(), "1/9");
}

#[test]
fn as_str_matches_serialized_values() {
    let as_string = |value: serde_json::Value| value.as_str().unwrap().to_owned();
    let outcomes = [
        ReportOutcome::Accepted,
        ReportOutcome::Observed,
        ReportOutcome::Progressing,
        ReportOutcome::UpdateBlocked,
        ReportOutcome::Healthy,
        ReportOutcome::PreviousChanged,
        ReportOutcome::WorkloadMissing,
        ReportOutcome::Rejected,
        ReportOutcome::Withdrawn,
        ReportOutcome::Reverted,
        ReportOutcome::Drifted,
        ReportOutcome::Contended,
        ReportOutcome::ManagedByGitOps,
        ReportOutcome::Undone,
        ReportOutcome::WaitingForHook,
    ];
    for outcome in outcomes {
        assert_eq!(as_string(serde_json::to_value(outcome).unwrap()), outcome.as_str());
    }
    let phases = [
        Phase::Pending,
        Phase::Progressing,
        Phase::Verifying,
        Phase::Paused,
        Phase::Holding,
        Phase::Succeeded,
        Phase::RollingBack,
        Phase::RolledBack,
        Phase::Failed,
    ];
    for phase in phases {
        assert_eq!(as_string(serde_json::to_value(phase).unwrap()), phase.as_str());
    }
    for kind in [WorkloadKind::Deployment, WorkloadKind::StatefulSet, WorkloadKind::DaemonSet] {
        assert_eq!(as_string(serde_json::to_value(kind).unwrap()), kind.as_str());
    }
}

#[test]
fn images_hash_is_equal_only_for_equal_sets() {
    let images = |pairs: &[(&str, &str)]| -> BTreeMap<String, String> {
        pairs.iter().map(|(container, image)| ((*container).to_owned(), (*image).to_owned())).collect()
    };
    let hash = images_hash(&images(&[("app", "shop:v1"), ("proxy", "proxy:v7")]));
    assert_eq!(hash, images_hash(&images(&[("proxy", "proxy:v7"), ("app", "shop:v1")])));
    assert_eq!(hash.len(), 32);
    for other in [images(&[]), images(&[("app", "shop:v1")]), images(&[("app", "proxy:v7"), ("proxy", "shop:v1")])] {
        assert_ne!(hash, images_hash(&other));
    }
}

#[test]
fn times_are_truncated_to_whole_seconds() {
    for (millis, expected) in [(1_767_225_600_999, 1_767_225_600_000), (0, 0), (-1, -1000), (i64::MAX, 0)] {
        assert_eq!(millis_from_time(&time_from_millis(millis)), expected, "{millis}");
    }
}

#[test]
fn yaml_streams_parse_and_errors_include_location() {
    let text = format!("---\n{MINIMAL_ROLLOUT}\n---\n# nothing\n---\n{MINIMAL_ROLLOUT}");
    assert_eq!(crds::yaml::documents::<ClusterScopeRollout>(&text).unwrap().len(), 2);
    let broken = MINIMAL_ROLLOUT.replace("setWeight: 50", "setWeight: many");
    let error = crds::yaml::from_str::<ClusterScopeRollout>(&broken).unwrap_err().to_string();
    assert!(error.contains("steps[1].setWeight") && error.contains("line 12"), "{error}");
}

#[test]
fn assignment_round_trips_through_yaml() {
    let AssignmentEvent::Assign(assignment) = serde_json::from_str(ASSIGNMENT).unwrap() else {
        panic!("expected an Assign event")
    };
    let text = crds::yaml::to_string(&assignment).unwrap();
    assert_eq!(crds::yaml::from_str::<RolloutAssignment>(&text).unwrap(), assignment);
}

#[test]
fn rule_49_known_and_newer_reasons_survive_a_round_trip() {
    for (json, reason) in [(r#""Soak""#, Reason::Soak), (r#""Newer""#, Reason::Other("Newer".to_owned()))] {
        assert_eq!(serde_json::from_str::<Reason>(json).unwrap(), reason);
        assert_eq!(serde_json::to_string(&reason).unwrap(), json);
    }
}

#[test]
fn rule_49_available_action_of_a_newer_release_is_skipped() {
    let json = r#"{"availableActions": ["Newer", "Abort"]}"#;
    let status: crds::ClusterScopeRolloutStatus = serde_json::from_str(json).unwrap();
    assert_eq!(status.available_actions, [crds::ActionKind::Abort]);
}
