//! Scenarios that once ended wrongly. Versions are listed in the order of the member names.

use crds::Phase;

use super::event::Event::*;
use super::event::PayloadKind::{Images, Manifests, Variants};
use super::event::{Plan, WITH_SIDECAR};
use super::fleet::Fleet;

#[track_caller]
fn assert_fleet(fleet: &Fleet, phase: Phase, versions: &str) {
    assert_eq!((fleet.sim.phase(), fleet.versions().as_str()), (phase, versions), "{}", fleet.sim.message());
}

#[test]
fn rule_57_runs_that_changed_nothing_keep_the_previous_state() {
    let fleet = Fleet::run(Images, &[Release(2), Finish, Release(4), Revert, Release(5), Rollback, Finish]);
    assert_eq!(fleet.versions(), "111");
}

#[test]
fn rule_58_next_release_does_not_close_the_rollback_window() {
    for kind in [Images, Manifests] {
        for cause in [Degrade(3), Rollback] {
            let mut fleet = Fleet::run(kind, &[SetPlan(Plan::ApprovedStages), Queue(true), RollbackWindow(true)]);
            fleet.then(&[Release(2), Finish, Release(3), Finish, Release(4), Wait(35), cause, Wait(70)]);
            assert_fleet(&fleet, Phase::Holding, "422");
            fleet.then(&[Abort, Finish]);
            assert_fleet(&fleet, Phase::RolledBack, "222");
        }
    }
}

#[test]
fn rule_57_later_revision_holds_until_it_is_resumed_or_replaced() {
    for (event, versions) in [(Resume, "444"), (Release(5), "555")] {
        let mut fleet = Fleet::run(Images, &[Queue(true), Release(2), Finish, Release(3), Finish]);
        fleet.then(&[Release(4), Wait(5), Rollback, Finish]);
        assert_eq!(fleet.sim.reason(), "EarlierRevisionRejected");
        fleet.then(&[event, Finish]);
        assert_fleet(&fleet, Phase::Succeeded, versions);
    }
}

#[test]
fn rule_57_accepted_revision_rolls_back_after_the_next_one_was_aborted() {
    for kind in [Images, Manifests] {
        let mut fleet = Fleet::run(kind, &[Release(2), Finish, Release(3), Finish, Release(4), Wait(35), Abort]);
        fleet.then(&[Finish, Freeze(true), Pause(true), Rollback, Finish]);
        assert_fleet(&fleet, Phase::RolledBack, "222");
    }
}

#[test]
fn rule_57_rollback_rejects_a_run_in_progress_and_can_be_repeated() {
    let mut fleet = Fleet::run(Images, &[Release(2), Finish, Release(3), Wait(5)]);
    for _ in 0..2 {
        fleet.then(&[RollbackVersion(3), Finish]);
        assert_fleet(&fleet, Phase::RolledBack, "222");
    }
}

#[test]
fn rule_55_failure_in_a_skipped_stage_affects_only_its_members() {
    let mut fleet = Fleet::run(Images, &[SetPlan(Plan::Stages), Release(2), Finish, Degrade(2), Join("edge1"), Finish]);
    assert_fleet(&fleet, Phase::Failed, "2122");
    fleet.then(&[Join("prod3"), Finish]);
    assert_fleet(&fleet, Phase::Failed, "21221");
}

#[test]
fn rule_42_abort_keeps_its_cause_and_the_catch_up_after_a_store_loss() {
    let mut fleet = Fleet::run(Images, &[Release(2), Finish, Release(3), Wait(35), Abort, Finish]);
    fleet.then(&[LoseStore, Join("prod3"), Finish]);
    assert_fleet(&fleet, Phase::RolledBack, "2222");
    assert!(fleet.sim.message().contains("aborted by alice"), "{}", fleet.sim.message());
}

#[test]
fn rule_30_member_that_joined_keeps_its_workload_in_a_rollback_under_a_freeze() {
    let mut fleet = Fleet::run(Manifests, &[Release(2), Finish, Release(3), Finish, Join("prod3"), Finish]);
    fleet.then(&[Freeze(true), Rollback, Finish]);
    assert_fleet(&fleet, Phase::Failed, "2223");
    assert!(fleet.sim.message().contains("prod3"), "{}", fleet.sim.message());
    fleet.then(&[Freeze(false), Finish]);
    assert!(fleet.sim.assignments["prod3"].spec.manifests.as_ref().unwrap().skip_hooks);
    assert_fleet(&fleet, Phase::RolledBack, "2222");
}

#[test]
fn rule_30_rollback_is_incomplete_until_an_unreachable_member_confirms() {
    let events = [Tolerate(true), Release(2), Wait(35), Disconnect("prod2"), Abort, Finish];
    let mut fleet = Fleet::run(Images, &events);
    assert_fleet(&fleet, Phase::Failed, "112");
    assert!(fleet.sim.condition("Stalled").message.contains("prod2"));
    fleet.then(&[Reconnect, Finish]);
    assert_fleet(&fleet, Phase::RolledBack, "111");

    let mut fleet = Fleet::run(Images, &events);
    fleet.then(&[Release(3), Finish]);
    assert_fleet(&fleet, Phase::Holding, "332");
    fleet.then(&[Reconnect, Finish]);
    assert_fleet(&fleet, Phase::Succeeded, "333");
}

#[test]
fn rule_33_image_that_left_the_spec_before_a_success_is_restored() {
    let fleet = Fleet::run(Images, &[Release(WITH_SIDECAR), Wait(5), Release(2), Finish]);
    assert_fleet(&fleet, Phase::Succeeded, "222");
}

#[test]
fn rule_33_deselected_member_does_not_keep_a_superseded_revision() {
    let fleet = Fleet::run(Images, &[Release(2), Wait(5), Select("dev1", false), Release(3), Finish, Wait(5)]);
    assert_fleet(&fleet, Phase::Succeeded, "133");
}

#[test]
fn rule_24_reachable_member_replaces_a_canary_that_was_never_sent_the_revision() {
    let mut fleet = Fleet::run(Images, &[Disconnect("dev1"), Release(2), Finish]);
    assert_fleet(&fleet, Phase::Holding, "111");
    fleet.then(&[Tolerate(true), Wait(5)]);
    assert_fleet(&fleet, Phase::Verifying, "121");
    fleet.then(&[Finish]);
    assert_fleet(&fleet, Phase::Succeeded, "122");
}

/// Each scenario starts after version 2 has succeeded and version 3 was released.
#[test]
fn rule_30_mixed_scenarios_end_as_the_architecture_page_predicts() {
    let approved: &[_] = &[SetPlan(Plan::ApprovedStages)];
    let queued: &[_] = &[SetPlan(Plan::Stages), Queue(true), RollbackWindow(true)];
    let rows: &[(&[_], &[_], _, _)] = &[
        (&[], &[Wait(5), Release(4), Wait(5), Abort, Finish], Phase::RolledBack, "222"),
        (&[], &[Wait(5), Revert, Finish], Phase::Succeeded, "222"),
        (approved, &[Wait(35), Join("prod3"), Wait(5)], Phase::Holding, "3222"),
        (queued, &[Finish, Release(4), Wait(5), Degrade(3), Finish], Phase::Holding, "422"),
        (&[], &[Finish, Freeze(true), Pause(true), Rollback, Finish], Phase::RolledBack, "222"),
        (&[], &[Wait(5), Select("dev1", false), Abort, Finish], Phase::RolledBack, "222"),
        (&[], &[Wait(5), Disconnect("dev1"), Abort, Finish], Phase::Failed, "322"),
        (approved, &[Wait(35), SetPlan(Plan::Stages), Wait(70)], Phase::Holding, "322"),
        (&[], &[Wait(5), LoseStore, Wait(70)], Phase::Holding, "322"),
        (&[], &[Wait(5), LoseStore, Resume, Finish], Phase::Succeeded, "333"),
    ];
    for (settings, events, phase, versions) in rows {
        let fleet = Fleet::run(Images, &[settings, &[Release(2), Finish, Release(3)][..], events].concat());
        assert_eq!((fleet.sim.phase(), fleet.versions().as_str()), (*phase, *versions), "{events:?}");
    }
}

/// Shrunk failures of the random search.
#[test]
#[allow(clippy::too_many_lines)] // A table.
fn shrunk_scenarios_satisfy_the_oracle() {
    let scenarios: &[(_, &[_])] = &[
        (Images, &[Release(2), Finish, Rename("dev1"), LoseStore, Rollback]),
        (Images, &[Release(2), Finish, Release(3), Finish, Release(4), Rename("prod2"), Rollback, LoseStore]),
        (Images, &[Release(2), Finish, SetPlan(Plan::Shared), Rename("prod1"), Rollback, LoseStore]),
        (Images, &[RequireStrategy(true), Release(2), Finish, Release(6), Abort, Release(5), LoseStore]),
        (Manifests, &[Release(2), Wait(70), Rollback, LoseStore, Rename("prod2")]),
        (
            Images,
            &[Release(2), Finish, Select("prod2", false), Wait(5), Rollback, Degrade(5), Release(5), Wait(5), Expedite],
        ),
        (Manifests, &[Release(2), Finish, Rollback, Step, Release(3), LoseStore]),
        (Images, &[Release(2), Finish, Release(3), Wait(5), Rename("dev1"), Revert, Finish, Rollback]),
        (Images, &[Release(2), Finish, Release(3), Finish, Release(7), Step, Rollback, Step, Abort, Rename("dev1")]),
        (
            Manifests,
            &[
                Queue(true),
                Release(2),
                Release(3),
                Finish,
                Join("edge1"),
                Rollback,
                Step,
                Retry,
                Wait(5),
                RollbackVersion(5),
                LoseStore,
            ],
        ),
        (
            Manifests,
            &[
                Release(2),
                Finish,
                Release(3),
                Wait(5),
                Cordon("dev1", true),
                Revert,
                Finish,
                LoseStore,
                Release(3),
                Rename("dev1"),
                Rollback,
                Abort,
            ],
        ),
        (Variants, &[Release(7), Finish, Release(4), Release(7)]),
        (Variants, &[CheckDecisions, RequireStrategy(true), Release(2), Finish, SetPlan(Plan::SlowStages)]),
        (Images, &[Release(2), Finish, Release(3), Wait(35), Rename("prod2")]),
        (
            Manifests,
            &[
                Pipeline(true),
                Release(2),
                Finish,
                Release(3),
                Wait(35),
                Release(4),
                Rename("prod1"),
                LoseStore,
                Revert,
                Release(3),
            ],
        ),
        (Images, &[Pipeline(true), Release(5), Abort, Release(3), Release(5), LoseStore]),
        (
            Manifests,
            &[
                Release(2),
                Finish,
                Release(3),
                LoseStore,
                Abort,
                Join("dev2"),
                Release(6),
                Finish,
                Release(2),
                RollbackVersion(6),
            ],
        ),
        (Variants, &[CheckDecisions, Release(2), Finish, Release(3), LoseStore, Abort, Revert]),
        (
            Images,
            &[
                CheckDecisions,
                RequireStrategy(true),
                Pipeline(true),
                Release(2),
                Finish,
                SetPlan(Plan::SlowStages),
                Release(3),
            ],
        ),
        (
            Images,
            &[
                SetPlan(Plan::Stages),
                Pipeline(true),
                Release(2),
                Finish,
                Release(3),
                Wait(35),
                Release(4),
                Wait(5),
                Release(2),
                Cordon("dev1", true),
                Release(4),
                Step,
                Release(7),
            ],
        ),
        (Manifests, &[Release(2), Finish, Release(3), Finish, Rollback, Step, LoseStore, Revert]),
        (
            Images,
            &[
                Pipeline(true),
                Release(3),
                SetPlan(Plan::ApprovedStages),
                Finish,
                Release(6),
                Release(5),
                Wait(70),
                Release(3),
            ],
        ),
        (
            Manifests,
            &[
                SetPlan(Plan::ApprovedStages),
                Pipeline(true),
                Release(2),
                Finish,
                Release(3),
                Wait(35),
                Release(4),
                Wait(5),
                LoseStore,
                Abort,
                Finish,
                Revert,
            ],
        ),
        (Variants, &[Release(2), Finish, Release(4), LoseStore, Relabel("prod2", "dev"), Degrade(4)]),
        (Variants, &[SetPlan(Plan::Shared), Release(2), Finish, Release(3), Abort, Relabel("prod1", "edge")]),
        (Manifests, &[Tolerate(true), Release(2), Finish, Disconnect("prod2"), Rollback, Release(6), Finish]),
        (Manifests, &[Release(2), Finish, Release(4), Select("prod2", false), Degrade(2), Finish, Release(2)]),
        (
            Images,
            &[
                AnalysisJob(true),
                Pipeline(true),
                Release(2),
                Wait(35),
                Release(3),
                LoseStore,
                RollbackVersion(6),
                Freeze(true),
                Wait(5),
            ],
        ),
        (
            Manifests,
            &[
                Pipeline(true),
                SetPlan(Plan::SlowStages),
                Release(3),
                Wait(35),
                Release(4),
                Wait(35),
                Select("prod2", false),
                Select("prod1", false),
            ],
        ),
        (Images, &[Release(5), Wait(35), Disconnect("prod1"), LoseStore, Abort, Select("prod1", false), Wait(5)]),
        (
            Manifests,
            &[Release(5), Wait(35), Disconnect("prod1"), LoseStore, Select("prod1", false), LoseStore, Abort, Wait(5)],
        ),
        (Images, &[SetPlan(Plan::Shared), Release(2), Wait(70), Rename("dev1"), ApproveOldest]),
        (
            Manifests,
            &[
                Pipeline(true),
                SetPlan(Plan::Stages),
                Release(2),
                Release(3),
                Finish,
                Join("edge1"),
                Step,
                Step,
                Abort,
                RollbackVersion(3),
            ],
        ),
        (
            Images,
            &[
                Pipeline(true),
                SetPlan(Plan::SlowStages),
                Release(4),
                Wait(35),
                Release(7),
                Wait(5),
                Leave("dev1"),
                Release(4),
            ],
        ),
        (
            Images,
            &[
                Pipeline(true),
                Release(2),
                Finish,
                SetPlan(Plan::SlowStages),
                Release(3),
                Wait(35),
                Release(4),
                Wait(35),
                Rollback,
                Release(6),
                Step,
                Step,
                Rollback,
            ],
        ),
        (
            Variants,
            &[
                CheckDecisions,
                Pipeline(true),
                SetPlan(Plan::SlowStages),
                Release(3),
                Wait(35),
                Wait(35),
                Wait(35),
                Release(7),
                Release(6),
                Rename("prod2"),
            ],
        ),
        (
            Images,
            &[
                Tolerate(true),
                Pipeline(true),
                Release(2),
                Finish,
                Release(3),
                Wait(35),
                Release(4),
                Disconnect("dev1"),
                Finish,
                Release(2),
                RollbackVersion(3),
            ],
        ),
        (Images, &[SetPlan(Plan::SlowStages), Release(4), Wait(35), Release(7), Wait(5), Leave("dev1"), Release(4)]),
        (Manifests, &[Release(5), Finish, Release(7), Step, Rename("dev1"), RollbackVersion(5), LoseStore]),
        (
            Images,
            &[
                Pipeline(true),
                Release(2),
                Finish,
                SetPlan(Plan::SlowStages),
                Release(3),
                Wait(35),
                Release(4),
                Degrade(3),
                Finish,
                RollbackVersion(2),
                Select("prod1", false),
                Finish,
                Select("prod1", true),
                LoseStore,
            ],
        ),
        (
            Variants,
            &[
                Pipeline(true),
                SetPlan(Plan::SlowStages),
                Release(3),
                Wait(35),
                Release(4),
                Wait(35),
                LoseStore,
                Release(3),
                CheckDecisions,
                Release(5),
                SmallBatches,
            ],
        ),
        (Images, &[Release(2), Finish, Release(3), Leave("prod1"), Finish, Release(2), RollbackVersion(4)]),
        (
            Images,
            &[
                Queue(true),
                Release(2),
                Release(3),
                Finish,
                Rollback,
                Degrade(2),
                Wait(70),
                Leave("dev1"),
                Release(5),
                Finish,
                Release(2),
            ],
        ),
        (
            Images,
            &[
                Pipeline(true),
                Release(2),
                Finish,
                SetPlan(Plan::SlowStages),
                Release(3),
                Wait(35),
                Release(4),
                Wait(35),
                RollbackVersion(2),
                Wait(70),
                Release(7),
                Step,
                Release(4),
            ],
        ),
        (
            Images,
            &[
                Pipeline(true),
                SetPlan(Plan::SlowStages),
                Release(3),
                Wait(35),
                Release(4),
                Wait(35),
                Wait(35),
                Leave("prod2"),
                Select("prod1", false),
                Join("prod2"),
                Release(3),
                RollbackVersion(7),
            ],
        ),
        (
            Variants,
            &[
                Release(2),
                Finish,
                SetPlan(Plan::SlowStages),
                Release(3),
                Wait(35),
                Wait(35),
                Join("prod3"),
                Wait(35),
                Degrade(3),
                Select("prod3", false),
            ],
        ),
    ];
    for (kind, events) in scenarios {
        Fleet::run(*kind, &[&[CheckDecisions, Log], *events].concat()).check_recovery();
    }
}

#[test]
fn rule_80_content_whose_stage_was_aborted_is_no_fallback() {
    Fleet::run(Variants, &[Release(2), Finish, Release(3), Select("dev1", false), Rollback]).check_recovery();
}

#[test]
fn rule_36_member_that_leaves_with_two_rejected_revisions_stays_named() {
    let mut fleet = Fleet::run(Manifests, &[Release(2), Finish, Release(3), Finish, Release(7), Wait(5), Rollback]);
    fleet.then(&[Abort, Step, Release(2), Select("dev1", false)]);
    fleet.check_recovery();
}

#[test]
fn rule_42_member_that_is_observed_for_a_confirmation_keeps_its_revision_after_a_store_loss() {
    let events = [Release(2), Finish, Release(4), Revert, Step, Release(6), LoseStore, Degrade(6)];
    Fleet::run(Variants, &events).check_recovery();
}

#[test]
fn queue_follows_a_stage_that_becomes_empty() {
    let mut fleet = Fleet::run(Images, &[CheckDecisions, Queue(true), Release(2), Finish, SetPlan(Plan::Stages)]);
    fleet.then(&[Release(4), Release(7), Rollback, Leave("dev1")]);
    fleet.check_recovery();
}

#[test]
fn rule_89_run_ends_only_once_its_abandoned_canaries_are_removed() {
    Fleet::run(Images, &[Pods(true), Release(3), Wait(5), Cordon("dev1", true)]).check_recovery();
    let mut fleet = Fleet::run(Images, &[Pods(true), SetPlan(Plan::SlowStages), Release(3), Wait(35), Wait(35)]);
    fleet.then(&[Join("edge1"), Wait(70), Select("edge1", false)]);
    fleet.check_recovery();
}

#[test]
fn rule_89_cluster_that_is_registered_again_does_not_roll_back_to_its_canary() {
    let mut fleet = Fleet::run(Images, &[SetPlan(Plan::SlowStages), Pods(true), Pipeline(true), Release(2), Finish]);
    fleet.then(&[Release(3), Wait(35), Release(4), Wait(5), Degrade(3), Rename("dev1")]);
    fleet.check_recovery();
}

#[test]
fn rule_89_withdrawal_does_not_promote_the_canary_of_a_deleted_member() {
    let mut fleet = Fleet::run(Images, &[Pods(true), Release(2), Finish, Release(3), Wait(5), RollbackVersion(4)]);
    fleet.then(&[Rename("dev1"), Select("dev1", false)]);
    fleet.check_recovery();
}

#[test]
fn rule_89_rejected_pods_beside_the_canary_of_a_deleted_member_fall_back() {
    let mut fleet = Fleet::run(Images, &[Pods(true), RollbackWindow(true), Release(2), Finish, Release(3), Finish]);
    fleet.then(&[Join("edge1"), Release(4), Wait(5), Rename("dev1"), Degrade(3)]);
    fleet.check_recovery();
}

#[test]
fn rule_79_run_names_the_later_run_that_has_the_only_member_of_its_stage() {
    let mut fleet = Fleet::run(Manifests, &[Pods(true), SetPlan(Plan::Stages), Pipeline(true), Release(3), Wait(35)]);
    fleet.then(&[Release(4), Wait(5), Cordon("dev1", true), Relabel("dev1", "edge")]);
    fleet.check_recovery();
}

#[test]
fn rule_79_resubmitted_revision_continues_when_a_rollback_accepts_it_again() {
    let mut fleet = Fleet::run(Manifests, &[Pipeline(true), SetPlan(Plan::SlowStages), Release(3), Release(5), Finish]);
    fleet.then(&[Release(4), Wait(70), Release(3), Release(6), Step, Rollback]);
    fleet.check_recovery();
}

#[test]
fn rule_36_cluster_that_returns_with_the_later_of_two_revisions_is_not_rolled_back_to_it() {
    let mut fleet = Fleet::run(Variants, &[Pipeline(true), Pods(true), SetPlan(Plan::Stages), Release(2), Wait(35)]);
    fleet.then(&[Release(3), Wait(5), Release(7), Rename("dev1"), Abort, Wait(70), Release(2)]);
    fleet.check_recovery();
}

#[test]
fn rule_42_incomplete_rollback_of_a_successful_run_survives_a_later_run_and_a_store_loss() {
    let mut fleet = Fleet::run(Manifests, &[Pipeline(true), Release(2), Finish, Rollback, Disconnect("prod2"), Step]);
    fleet.then(&[Release(7), LoseStore, Wait(35), Retry, Release(5), RollbackVersion(4)]);
    fleet.check_recovery();
}

#[test]
fn rollback_of_recovered_variants_needs_no_recount() {
    let mut fleet = Fleet::run(Variants, &[CheckDecisions, Pipeline(true), Release(3), Wait(35), Release(6), Wait(70)]);
    fleet.then(&[LoseStore, Release(2), LoseStore, Release(6), SmallBatches, Revert, Select("prod2", false)]);
    fleet.check_recovery();
}

#[test]
fn rule_90_job_that_tested_a_removed_canary_is_no_evidence() {
    let mut fleet = Fleet::run(Variants, &[Pods(true), AnalysisJob(true), CheckDecisions, Pipeline(true), Release(2)]);
    fleet.then(&[SetPlan(Plan::SlowStages), Release(3), Wait(35), RollbackVersion(2), Wait(70)]);
    fleet.check_recovery();
    assert_eq!(fleet.job_starts.values().max(), Some(&1), "{:?}", fleet.job_starts);
}

#[test]
fn rule_36_cluster_that_is_renamed_while_a_freeze_withholds_its_fallback_is_not_rolled_back() {
    let mut fleet = Fleet::run(Images, &[Pipeline(true), Release(2), Release(3), Finish, Join("prod3"), Step, Step]);
    fleet.then(&[RollbackVersion(7), Step, Freeze(true), Rename("prod3")]);
    fleet.check_recovery();
}

#[test]
fn rule_36_cluster_that_is_renamed_before_an_update_arrives_leaves_its_rejected_old_revision() {
    for kind in [Images, Manifests, Variants] {
        for pods in [true, false] {
            let mut fleet =
                Fleet::run(kind, &[Pods(pods), RollbackWindow(true), Release(2), Finish, Release(3), Finish]);
            fleet.then(&[Release(7), Step, Degrade(3), Rename("dev1")]);
            fleet.check_recovery();
        }
    }
}

#[test]
fn rule_89_relabeled_member_waits_for_its_new_stage_after_its_canary_is_removed() {
    let mut fleet = Fleet::run(Images, &[Pods(true), SetPlan(Plan::Stages), Release(2), Wait(35)]);
    fleet.then(&[Relabel("prod2", "dev"), LoseStore, Relabel("prod2", "prod")]);
    fleet.check_recovery();
}

#[test]
fn rule_79_resubmitted_revision_of_the_old_pods_waits_for_the_run_ahead() {
    let mut fleet = Fleet::run(Variants, &[Pods(true), RequireStrategy(true), Pipeline(true), SetPlan(Plan::Stages)]);
    fleet.then(&[Release(2), Wait(35), Release(3), Wait(5), Release(4), LoseStore, Resume, Release(2)]);
    fleet.check_recovery();
}

#[test]
fn rule_79_member_that_rolls_back_from_a_later_revision_counts_for_the_earlier_run() {
    let mut fleet = Fleet::run(Manifests, &[Pipeline(true), SetPlan(Plan::Stages), Release(2), Wait(35), Release(3)]);
    fleet.then(&[Wait(5), SetPlan(Plan::Shared), Pause(true), CheckDecisions, Release(2), Release(3), Finish]);
    fleet.then(&[LoseStore, Step]);
    fleet.check_recovery();
}

#[test]
fn rule_36_cluster_that_returns_with_a_replaced_revision_waits_for_its_stage() {
    let mut fleet = Fleet::run(Images, &[SetPlan(Plan::Stages), Release(2), Wait(35), Join("edge1"), Wait(35)]);
    fleet.then(&[Select("edge1", false), Release(6), Finish, Release(2), Rename("edge1"), RollbackVersion(5)]);
    fleet.then(&[Release(4), Leave("dev1")]);
    fleet.check_recovery();
}

#[test]
fn rule_89_canary_on_a_deselected_unreachable_cluster_is_removed_after_a_store_loss() {
    let mut fleet = Fleet::run(Images, &[Pods(true), Pipeline(true), SetPlan(Plan::Stages), Release(2), Wait(35)]);
    fleet.then(&[Release(3), Disconnect("prod1"), RollbackVersion(4), Select("prod1", false), Finish, LoseStore]);
    fleet.then(&[Reconnect, Finish]);
    assert_eq!(fleet.versions(), "212");
    assert_eq!(fleet.sim.status.clusters, []);
    fleet.check_recovery();
}

#[test]
fn rule_36_cluster_that_is_forgotten_before_its_rollback_arrives_may_have_the_accepted_revision() {
    for loss in [LoseStore, Rename("prod1")] {
        let mut fleet = Fleet::run(Images, &[Pods(true), SetPlan(Plan::Stages), Release(2), Wait(35)]);
        fleet.then(&[Disconnect("prod1"), Select("prod1", false), Finish, loss, RollbackVersion(2), Finish]);
        fleet.check_recovery();
    }
}

#[test]
fn rule_90_measurement_of_a_removed_canary_is_no_evidence() {
    let mut fleet = Fleet::run(Images, &[Pods(true), CheckDecisions, SetPlan(Plan::ApprovedStages), Pipeline(true)]);
    fleet.then(&[Release(3), Wait(35), Release(4), Wait(5), Release(5), Degrade(3), Finish, RollbackVersion(4)]);
    fleet.check_recovery();
}

#[test]
fn rule_36_cluster_that_returns_without_the_accepted_revision_catches_up_after_a_rollback() {
    for (kind, releases) in [(Images, 4..=4), (Manifests, 4..=4), (Images, 4..=5), (Manifests, 4..=5)] {
        let mut fleet = Fleet::run(kind, &[Release(2), Finish, Release(3), Step, Leave("dev1"), Finish, Join("dev1")]);
        for version in releases {
            fleet.then(&[Release(version), Wait(5)]);
            assert_eq!(fleet.versions(), format!("{version}33"));
            fleet.then(&[Abort, Step]);
        }
        fleet.then(&[Finish]);
        assert_eq!(fleet.versions(), "333");
        fleet.check_recovery();
    }
}

#[test]
fn rule_36_cluster_that_is_renamed_during_a_rollback_may_have_its_previous_revision() {
    let mut fleet = Fleet::run(Variants, &[Pipeline(true), Release(2), Finish, SetPlan(Plan::SlowStages), Release(3)]);
    fleet.then(&[Release(4), Wait(35), Revert, Step, LoseStore, Rename("prod1"), Release(7), Rollback]);
    fleet.then(&[Select("dev1", false)]);
    fleet.check_recovery();
}

#[test]
fn rule_36_cluster_that_returns_with_a_rejected_revision_can_be_a_canary() {
    let mut fleet = Fleet::run(Images, &[Pods(true), Release(2), Finish, Release(5), Abort, Rollback, Rename("dev1")]);
    fleet.then(&[Release(6), Wait(5), Release(5)]);
    fleet.check_recovery();
}
