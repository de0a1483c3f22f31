//! Table-driven tests of image assignment decisions.

use crds::{Deadline, DeadlineState, OnDeadline, OnDrift, RolloutAssignment};

use super::*;
use crate::cluster::assignment::fixtures::{self, accepted, assignment};
use crate::cluster::workload::fixtures::{DEPLOYMENT, STATEFUL_SET, images, workload};

const V2: (&str, &str) = ("shop:v1", "shop:v2");
const V9: (&str, &str) = ("shop:v1", "shop:v9");

/// Returns an `Apply` of `shop:v2` over the fixture's images.
fn apply() -> RolloutAssignment {
    let mut assignment = assignment(5);
    assignment.spec.expected_hash = Some(images_hash(&workload(DEPLOYMENT, &[]).images()));
    assignment
}

fn rollback() -> RolloutAssignment {
    let mut assignment = assignment(6);
    assignment.spec.intent = Intent::Rollback;
    assignment
}

/// Returns the stored assignment after `assignment` replaced `before`.
fn stored_assignment(assignment: &RolloutAssignment, before: Option<&RolloutAssignment>) -> Assignment {
    Assignment::from_object(&accepted(&assignment.spec, before))
}

/// Returns the assignment with a status that has this outcome and these applied images.
fn with_reported_status(
    assignment: &RolloutAssignment,
    outcome: ReportOutcome,
    applied: Option<&BTreeMap<String, String>>,
) -> RolloutAssignment {
    fixtures::with_status(&assignment.spec, outcome, applied.map(images_hash).as_deref())
}

fn outcome_and_message(step: ImageStep) -> (ReportOutcome, String) {
    match step {
        ImageStep::Report(assessment) => (assessment.outcome, assessment.message),
        step => panic!("expected a report, got {step:?}"),
    }
}

fn apply_step(drifted: bool, pairs: &[(&str, &str)]) -> ImageStep {
    ImageStep::Apply { images: images(pairs), drifted }
}

#[test]
fn observe_reports_all_containers_and_changes_nothing() {
    let mut observe = assignment(5);
    observe.spec.intent = Intent::Observe;
    let ImageStep::Report(assessment) =
        plan_image_step(&stored_assignment(&observe, None), Some(&workload(DEPLOYMENT, &[])))
    else {
        panic!()
    };
    assert_eq!(assessment.outcome, ReportOutcome::Observed);
    assert_eq!(
        assessment.workload.unwrap().images,
        images(&[("app", "shop:v1"), ("init", "init:v1"), ("proxy", "proxy:v1")]).into()
    );
    assert_eq!(assessment.applied_hash, None);
}

#[test]
fn missing_workload_or_container_is_reported_for_every_intent() {
    for intent in [Intent::Observe, Intent::Apply, Intent::Rollback] {
        let mut assignment = rollback();
        assignment.spec.intent = intent;
        let gone = outcome_and_message(plan_image_step(&stored_assignment(&assignment, None), None));
        assert_eq!(gone, (ReportOutcome::WorkloadMissing, "Deployment shop/checkout does not exist".to_owned()));
        let renamed = workload(DEPLOYMENT, &[("name: app, ", "name: main, ")]);
        let missing = outcome_and_message(plan_image_step(&stored_assignment(&assignment, None), Some(&renamed)));
        assert_eq!(
            missing,
            (
                ReportOutcome::WorkloadMissing,
                "Deployment shop/checkout has no container 'app'; its containers are init, main, proxy".to_owned()
            )
        );
    }
}

#[test]
fn apply_sets_images_when_workload_matches_observation() {
    let step = plan_image_step(&stored_assignment(&apply(), None), Some(&workload(DEPLOYMENT, &[])));
    assert_eq!(step, apply_step(false, &[("app", "shop:v2")]));
}

#[test]
fn rule_13_apply_requires_observed_state() {
    let actual =
        outcome_and_message(plan_image_step(&stored_assignment(&apply(), None), Some(&workload(DEPLOYMENT, &[V9]))));
    assert_eq!(actual.0, ReportOutcome::PreviousChanged);
    assert!(actual.1.contains("app=shop:v9"), "{}", actual.1);
    // A changed image in another container is also a mismatch, as is an assignment without an expected hash.
    let other = workload(DEPLOYMENT, &[("proxy:v1", "proxy:v2")]);
    assert_eq!(
        outcome_and_message(plan_image_step(&stored_assignment(&apply(), None), Some(&other))).0,
        ReportOutcome::PreviousChanged
    );
    assert_eq!(
        outcome_and_message(plan_image_step(
            &stored_assignment(&assignment(5), None),
            Some(&workload(DEPLOYMENT, &[]))
        ))
        .0,
        ReportOutcome::PreviousChanged
    );
}

#[test]
fn previous_changed_is_final_until_next_fence() {
    let assignment = Assignment::from_object(&with_reported_status(&apply(), ReportOutcome::PreviousChanged, None));
    for live in [workload(DEPLOYMENT, &[]), workload(DEPLOYMENT, &[V2])] {
        assert_eq!(outcome_and_message(plan_image_step(&assignment, Some(&live))).0, ReportOutcome::PreviousChanged);
    }
    let mut next = apply();
    next.spec.fence.generation = 6;
    let assignment =
        stored_assignment(&next, Some(&with_reported_status(&apply(), ReportOutcome::PreviousChanged, None)));
    assert_eq!(
        plan_image_step(&assignment, Some(&workload(DEPLOYMENT, &[]))),
        apply_step(false, &[("app", "shop:v2")])
    );
}

#[test]
fn in_sync_images_report_health_without_apply() {
    let hash = images_hash(&images(&[("app", "shop:v2")]));
    let rows = [
        (workload(DEPLOYMENT, &[V2]), ReportOutcome::Healthy),
        (workload(DEPLOYMENT, &[V2, ("updatedReplicas: 3", "updatedReplicas: 1")]), ReportOutcome::Progressing),
        (workload(DEPLOYMENT, &[V2, ("observedGeneration: 3", "observedGeneration: 2")]), ReportOutcome::Progressing),
    ];
    for (live, expected) in rows {
        let ImageStep::Report(assessment) = plan_image_step(&stored_assignment(&apply(), None), Some(&live)) else {
            panic!()
        };
        assert_eq!((assessment.outcome, assessment.applied_hash.as_deref()), (expected, Some(hash.as_str())));
    }
}

#[test]
fn rule_22_drift_is_repaired_under_later_fences_of_same_revision() {
    let applied = with_reported_status(&apply(), ReportOutcome::Healthy, Some(&images(&[("app", "shop:v2")])));
    let mut again = apply();
    again.spec.fence.generation = 7;
    again.spec.rollout.run = 2;
    for assignment in [Assignment::from_object(&applied), stored_assignment(&again, Some(&applied))] {
        let step = plan_image_step(&assignment, Some(&workload(DEPLOYMENT, &[V9])));
        assert_eq!(step, apply_step(true, &[("app", "shop:v2")]));
    }
}

/// Returns `assignment`, which already applied these images, resent with `onDrift: Report`.
fn resent_with_drift_report(assignment: &RolloutAssignment, set: &[(&str, &str)]) -> Assignment {
    let applied = with_reported_status(assignment, ReportOutcome::Healthy, Some(&images(set)));
    let mut again = assignment.clone();
    again.spec.fence.generation += 1;
    again.spec.on_drift = OnDrift::Report;
    stored_assignment(&again, Some(&applied))
}

#[test]
fn rule_22_reported_drift_names_manager_and_is_not_repaired() {
    let assignment = resent_with_drift_report(&apply(), &[("app", "shop:v2")]);
    let actual = outcome_and_message(plan_image_step(&assignment, Some(&workload(DEPLOYMENT, &[V9]))));
    let expected_message = "kubectl-client-side-apply set app to shop:v9 instead of shop:v2".to_owned();
    assert_eq!(actual, (ReportOutcome::Drifted, expected_message));
    assert_eq!(
        outcome_and_message(plan_image_step(&assignment, Some(&workload(DEPLOYMENT, &[V2])))).0,
        ReportOutcome::Healthy
    );
    // A revert to the previous image is drift too, although it matches the expected hash.
    assert_eq!(
        outcome_and_message(plan_image_step(&assignment, Some(&workload(DEPLOYMENT, &[])))).0,
        ReportOutcome::Drifted
    );
    // Nothing is applied even if the applied hash is unknown.
    let mut again = apply();
    again.spec.on_drift = OnDrift::Report;
    assert_eq!(
        outcome_and_message(plan_image_step(&stored_assignment(&again, None), Some(&workload(DEPLOYMENT, &[])))).0,
        ReportOutcome::Drifted
    );
}

#[test]
fn rule_22_drift_after_rollback_is_reported() {
    let assignment = resent_with_drift_report(&rollback(), &[("app", "shop:v1")]);
    let actual = outcome_and_message(plan_image_step(&assignment, Some(&workload(DEPLOYMENT, &[V9]))));
    let expected_message = "kubectl-client-side-apply set app to shop:v9 instead of shop:v1".to_owned();
    assert_eq!(actual, (ReportOutcome::Drifted, expected_message));
    assert_eq!(
        outcome_and_message(plan_image_step(&assignment, Some(&workload(DEPLOYMENT, &[])))).0,
        ReportOutcome::Healthy
    );
}

#[test]
fn rule_22_contended_is_not_repaired_until_next_fence() {
    let mut assignment = Assignment::from_object(&with_reported_status(
        &apply(),
        ReportOutcome::Progressing,
        Some(&images(&[("app", "shop:v2")])),
    ));
    assert_eq!(
        plan_image_step(&assignment, Some(&workload(DEPLOYMENT, &[V9]))),
        apply_step(true, &[("app", "shop:v2")])
    );
    assignment.repairs_exhausted = true;
    // Without drift there is no contention.
    assert_eq!(
        outcome_and_message(plan_image_step(&assignment, Some(&workload(DEPLOYMENT, &[V2])))).0,
        ReportOutcome::Healthy
    );
    let (contended, actual) = outcome_and_message(plan_image_step(&assignment, Some(&workload(DEPLOYMENT, &[V9]))));
    assert_eq!(contended, ReportOutcome::Contended);
    let expected_message =
        "kubectl-client-side-apply changed images 3 times within 60m, most recently app to shop:v9 instead of shop:v2";
    assert_eq!(actual, expected_message);

    let mut object = with_reported_status(&apply(), ReportOutcome::Contended, Some(&images(&[("app", "shop:v2")])));
    object.status.as_mut().unwrap().message.clone_from(&actual);
    // The outcome survives an agent restart and an expired deadline.
    let mut assignment = Assignment::from_object(&object);
    assignment.is_overdue = true;
    for live in [workload(DEPLOYMENT, &[V9]), workload(DEPLOYMENT, &[V2])] {
        assert_eq!(
            outcome_and_message(plan_image_step(&assignment, Some(&live))),
            (ReportOutcome::Contended, actual.clone())
        );
    }
    let mut next = apply();
    next.spec.fence.generation = 6;
    let assignment = stored_assignment(&next, Some(&object));
    assert_eq!(
        plan_image_step(&assignment, Some(&workload(DEPLOYMENT, &[V9]))),
        apply_step(true, &[("app", "shop:v2")])
    );
}

#[test]
fn rule_22_first_apply_is_not_contended() {
    let mut assignment = stored_assignment(&apply(), None);
    assignment.repairs_exhausted = true;
    assert_eq!(
        plan_image_step(&assignment, Some(&workload(DEPLOYMENT, &[]))),
        apply_step(false, &[("app", "shop:v2")])
    );
}

#[test]
fn rule_22_drift_names_manager_per_container() {
    let mut two = apply();
    let desired = images(&[("app", "shop:v2"), ("init", "init:v2")]);
    two.spec.workload.as_mut().unwrap().images.clone_from(&desired);
    two.spec.on_drift = OnDrift::Report;
    let assignment = Assignment::from_object(&with_reported_status(&two, ReportOutcome::Healthy, Some(&desired)));
    let (_, actual) = outcome_and_message(plan_image_step(&assignment, Some(&workload(DEPLOYMENT, &[V9]))));
    let both = "kubectl-client-side-apply set app to shop:v9 instead of shop:v2, init to init:v1 instead of init:v2 (by unknown)";
    assert_eq!(actual, both);
}

#[test]
fn apply_of_another_revision_is_not_drift() {
    let applied = with_reported_status(&apply(), ReportOutcome::Healthy, Some(&images(&[("app", "shop:v2")])));
    let mut other = apply();
    other.spec.fence.generation = 7;
    other.spec.revision.0 = "bbbb".to_owned().into();
    let actual = outcome_and_message(plan_image_step(
        &stored_assignment(&other, Some(&applied)),
        Some(&workload(DEPLOYMENT, &[V9])),
    ));
    assert_eq!(actual.0, ReportOutcome::PreviousChanged);
}

#[test]
fn rollback_restores_only_named_containers() {
    let applied = with_reported_status(&apply(), ReportOutcome::Progressing, Some(&images(&[("app", "shop:v2")])));
    let assignment = stored_assignment(&rollback(), Some(&applied));
    assert_eq!(
        plan_image_step(&assignment, Some(&workload(DEPLOYMENT, &[V2]))),
        apply_step(false, &[("app", "shop:v1")])
    );
    let ImageStep::Report(assessment) = plan_image_step(&assignment, Some(&workload(DEPLOYMENT, &[]))) else {
        panic!()
    };
    assert_eq!(assessment.outcome, ReportOutcome::Healthy);
    assert_eq!(assessment.applied_hash, Some(images_hash(&images(&[("app", "shop:v1")]))));
}

#[test]
fn rollback_without_previous_state_is_rejected() {
    let mut no_previous = rollback();
    no_previous.spec.previous = None;
    let actual = outcome_and_message(plan_image_step(
        &stored_assignment(&no_previous, None),
        Some(&workload(DEPLOYMENT, &[V2])),
    ));
    assert_eq!(actual, (ReportOutcome::Rejected, "no previous state to roll back to".to_owned()));
}

#[test]
fn rule_49_pruned_assignment_is_rejected() {
    let mut object = accepted(&apply().spec, None);
    object.spec.expected_hash = None;
    let actual =
        outcome_and_message(plan_image_step(&Assignment::from_object(&object), Some(&workload(DEPLOYMENT, &[]))));
    assert_eq!(actual.0, ReportOutcome::Rejected);
    assert!(actual.1.starts_with("SchemaPruned:"), "{}", actual.1);
}

#[test]
fn withdraw_never_changes_workload() {
    let mut withdraw = apply();
    withdraw.spec.intent = Intent::Withdraw;
    let mut object = accepted(&withdraw.spec, None);
    object.spec.previous = None;
    for live in [None, Some(workload(DEPLOYMENT, &[]))] {
        assert_eq!(plan_image_step(&Assignment::from_object(&object), live.as_ref()), ImageStep::Withdraw);
    }
}

/// Returns an `Apply` of `shop:v2` with automatic rollback and this deadline state.
fn assignment_with_deadline(state: DeadlineState, outcome: ReportOutcome) -> Assignment {
    let mut apply = apply();
    apply.spec.on_deadline = OnDeadline::Rollback;
    let mut object = with_reported_status(&apply, outcome, Some(&images(&[("app", "shop:v2")])));
    object.status.as_mut().unwrap().deadline = Some(Deadline { state, until: None });
    Assignment::from_object(&object)
}

#[test]
fn rule_17_expired_deadline_is_reported_before_rollback() {
    let mut assignment = assignment_with_deadline(DeadlineState::Running, ReportOutcome::Progressing);
    let hanging = workload(DEPLOYMENT, &[V2, ("updatedReplicas: 3", "updatedReplicas: 1")]);
    let starts_rollback = |assignment: &Assignment, live: &Workload| match plan_image_step(assignment, Some(live)) {
        ImageStep::Report(assessment) => (assessment.outcome, assessment.starts_rollback),
        step => panic!("expected a report, got {step:?}"),
    };
    assert_eq!(starts_rollback(&assignment, &hanging), (ReportOutcome::Progressing, false));
    assignment.is_overdue = true;
    assert_eq!(starts_rollback(&assignment, &hanging), (ReportOutcome::Progressing, true));
    // Images that were never applied, or have drifted, are not applied after the deadline.
    assert_eq!(starts_rollback(&assignment, &workload(DEPLOYMENT, &[V9])), (ReportOutcome::Progressing, true));
    assert_eq!(starts_rollback(&assignment, &workload(DEPLOYMENT, &[V2])), (ReportOutcome::Healthy, false));
    let assignment = assignment_with_deadline(DeadlineState::Exceeded, ReportOutcome::Progressing);
    assert_eq!(plan_image_step(&assignment, Some(&hanging)), apply_step(false, &[("app", "shop:v1")]));
}

#[test]
fn rule_17_after_rollback_drift_is_repaired_to_previous_images() {
    for before in [ReportOutcome::Progressing, ReportOutcome::Reverted, ReportOutcome::Rejected] {
        let assignment = assignment_with_deadline(DeadlineState::Exceeded, before);
        let ImageStep::Report(assessment) = plan_image_step(&assignment, Some(&workload(DEPLOYMENT, &[]))) else {
            panic!()
        };
        assert_eq!(assessment.outcome, ReportOutcome::Reverted);
        assert_eq!(assessment.applied_hash, Some(images_hash(&images(&[("app", "shop:v1")]))));
        assert!(
            assessment
                .message
                .starts_with("no progress for 600s; rolled back automatically; health after the rollback: "),
            "{}",
            assessment.message
        );
        for live in [workload(DEPLOYMENT, &[V2]), workload(DEPLOYMENT, &[V9])] {
            assert_eq!(plan_image_step(&assignment, Some(&live)), apply_step(false, &[("app", "shop:v1")]));
        }
    }
}

#[test]
fn rule_18_on_delete_waits_for_manual_deletion_without_deadline() {
    let on_delete = ("type: RollingUpdate\n    rollingUpdate: {partition: 0}", "type: OnDelete");
    let old = ("updatedReplicas: 3", "updatedReplicas: 1");
    let starting = ("availableReplicas: 3", "availableReplicas: 2");
    let ledger =
        |image, more: &[(&str, &str)]| workload(STATEFUL_SET, &[&[on_delete, ("ledger:v1", image)], more].concat());
    let mut assignment = assignment_with_deadline(DeadlineState::Suspended, ReportOutcome::UpdateBlocked);
    for (more, expected) in [
        (&[old][..], ReportOutcome::UpdateBlocked),
        (&[old, starting], ReportOutcome::Progressing),
        (&[], ReportOutcome::Healthy),
    ] {
        assert_eq!(outcome_and_message(plan_image_step(&assignment, Some(&ledger("shop:v2", more)))).0, expected);
        assert_eq!(
            outcome_and_message(plan_image_step(&stored_assignment(&rollback(), None), Some(&ledger("shop:v1", more))))
                .0,
            expected
        );
    }
    // The wait for manual deletion started just as the deadline expired.
    assignment.is_overdue = true;
    let ImageStep::Report(assessment) = plan_image_step(&assignment, Some(&ledger("shop:v2", &[old]))) else {
        panic!()
    };
    assert_eq!((assessment.outcome, assessment.starts_rollback), (ReportOutcome::UpdateBlocked, false));
    let ImageStep::Report(assessment) = plan_image_step(&assignment, Some(&ledger("shop:v2", &[old, starting]))) else {
        panic!()
    };
    assert_eq!((assessment.outcome, assessment.starts_rollback), (ReportOutcome::Progressing, true));
    // An automatic rollback is reported as such, even while pods await deletion.
    let assignment = assignment_with_deadline(DeadlineState::Exceeded, ReportOutcome::Reverted);
    assert_eq!(
        outcome_and_message(plan_image_step(&assignment, Some(&ledger("shop:v1", &[old])))).0,
        ReportOutcome::Reverted
    );
}

#[test]
fn rule_22_only_a_return_to_earlier_images_is_an_undo() {
    let desired = images(&[("app", "shop:v2")]);
    let repair = apply_step(true, &[("app", "shop:v2")]);
    let step = |last, edits: &[(&str, &str)]| {
        let reported = with_reported_status(&apply(), last, Some(&desired));
        let mut next = apply();
        next.spec.fence.generation = 6;
        plan_image_step(&stored_assignment(&next, Some(&reported)), Some(&workload(DEPLOYMENT, edits)))
    };
    let message = "kubectl-client-side-apply set app to shop:v1 instead of shop:v2".to_owned();
    assert_eq!(outcome_and_message(step(ReportOutcome::Healthy, &[])), (ReportOutcome::Undone, message));
    assert_eq!(step(ReportOutcome::Healthy, &[V9]), repair);
    assert_eq!(step(ReportOutcome::Healthy, &[("kubectl-client-side-apply", "argocd-controller")]), repair);
    assert_eq!(step(ReportOutcome::ManagedByGitOps, &[]), repair);
    assert_eq!(outcome_and_message(step(ReportOutcome::Undone, &[V9])).0, ReportOutcome::Undone);
    assert_eq!(outcome_and_message(step(ReportOutcome::Undone, &[V2])).0, ReportOutcome::Healthy);
    // `kubectl rollout undo --to-revision`, and a server-side apply.
    let kubectl = ("kubectl-client-side-apply", "kubectl");
    assert_eq!(outcome_and_message(step(ReportOutcome::Healthy, &[V9, kubectl])).0, ReportOutcome::Undone);
    assert_eq!(step(ReportOutcome::Healthy, &[V9, kubectl, ("operation: Update", "operation: Apply")]), repair);
    // A retry.
    assert_eq!(step(ReportOutcome::Drifted, &[]), repair);
    assert_eq!(step(ReportOutcome::Contended, &[]), repair);
}

#[test]
fn rule_30_rollback_sets_pinned_images_and_the_next_update_removes_the_pins() {
    let pin = |container: &str, image: &str| crds::ContainerBuild {
        workload: "Deployment shop/checkout".to_owned(),
        container: container.to_owned(),
        image: image.to_owned(),
        digests: vec!["sha256:a".to_owned()],
        pinned: true,
        ..crds::ContainerBuild::default()
    };
    let records =
        crds::WorkloadRecords { builds: vec![pin("app", "shop:v1"), pin("init", "init:v1")], ..Default::default() };
    let with_pins = |object: &RolloutAssignment| {
        let mut object = with_reported_status(object, ReportOutcome::Progressing, None);
        object.status.as_mut().unwrap().workload_records = Some(Box::new(records.clone()));
        Assignment::from_object(&object)
    };
    let step = plan_image_step(&with_pins(&rollback()), Some(&workload(DEPLOYMENT, &[])));
    assert_eq!(step, apply_step(false, &[("app", "shop:v1@sha256:a"), ("init", "init:v1@sha256:a")]));

    let pinned = workload(DEPLOYMENT, &[("shop:v1", "shop:v1@sha256:a"), ("init:v1", "init:v1@sha256:a")]);
    let ImageStep::Report(done) = plan_image_step(&with_pins(&rollback()), Some(&pinned)) else { panic!() };
    let previous = images(&[("app", "shop:v1")]);
    assert_eq!((done.outcome, done.applied_hash), (ReportOutcome::Healthy, Some(images_hash(&previous))));
    assert_eq!(done.workload.unwrap().rewritten, previous);

    let mut update = apply();
    update.spec.expected_hash = Some(images_hash(&pinned.images()));
    let step = plan_image_step(&with_pins(&update), Some(&pinned));
    assert_eq!(step, apply_step(false, &[("app", "shop:v2"), ("init", "init:v1")]));
}

#[test]
fn rule_22_undo_outlasts_a_new_fence_but_not_an_observation() {
    let undone = with_reported_status(&apply(), ReportOutcome::Undone, Some(&images(&[("app", "shop:v2")])));
    let live = workload(DEPLOYMENT, &[]);
    let mut next = apply();
    next.spec.fence.generation = 6;
    let reissued = plan_image_step(&stored_assignment(&next, Some(&undone)), Some(&live));
    assert_eq!(outcome_and_message(reissued).0, ReportOutcome::Undone);
    next.spec.intent = Intent::Observe;
    let ImageStep::Report(observed) = plan_image_step(&stored_assignment(&next, Some(&undone)), Some(&live)) else {
        panic!()
    };
    assert_eq!((observed.outcome, observed.applied_hash), (ReportOutcome::Observed, None));
}
