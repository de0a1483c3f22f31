//! Rule 20: a revision that drops all workloads holds until a user confirms it, and an empty one retires the service.

use crds::{ActionKind, Phase, Reason};
use rollout_core::{WaitingOn, preview};

use crate::handover::{apply_recipient, deployments, running};
use crate::simulation::{Simulation, Spec};

const HOLD: &str = "DeletionUnconfirmed";

fn release(sim: &mut Simulation, manifests: Option<String>) {
    sim.edit(|spec| spec.manifests = manifests);
    sim.run_to_completion();
}

fn confirm(sim: &mut Simulation) {
    let action = sim.submit_action(ActionKind::Resume);
    sim.settle();
    assert!(sim.outcome_of(&action).starts_with("Applied"), "{}", sim.outcome_of(&action));
    sim.publish_outcomes();
}

fn deleted_objects(sim: &Simulation) -> Vec<String> {
    let Some(WaitingOn::DeletionUnconfirmed { objects }) = sim.waiting_on() else { panic!("{:?}", sim.waiting_on()) };
    objects.first
}

/// Returns the reason with which an update between two lists of manifests ends.
fn reason_after(before: &str, after: &str) -> &'static str {
    let spec = Spec::selecting("[{setWeight: 100}]").with(|spec| spec.manifests = Some(format!("[{before}]")));
    let mut sim = Simulation::with_fleet(1, spec);
    sim.run_to_completion();
    release(&mut sim, Some(format!("[{after}]")));
    sim.reason()
}

fn object(api_version: &str, kind: &str, name: &str, annotations: &str) -> String {
    format!(
        "{{apiVersion: {api_version}, kind: {kind}, metadata: {{namespace: shop, name: {name}, annotations: {{{annotations}}}}}}}"
    )
}

#[test]
fn rule_44_dropped_namespace_counts_until_the_success_and_for_a_rollback() {
    let in_shop = object("v1", "ConfigMap", "a", "");
    let both = format!("[{in_shop}, {}]", in_shop.replace("shop", "pay"));
    let spec = Spec::selecting("[{setWeight: 50, pause: 60}]").with(|spec| spec.manifests = Some(both));
    let mut sim = Simulation::with_fleet(2, spec);
    sim.run_to_completion();
    let scopes = |sim: &Simulation| [&sim.status.deployed_scopes, &sim.status.rollback_scopes].map(ToString::to_string);
    sim.edit(|spec| spec.manifests = Some(format!("[{in_shop}]")));
    sim.settle();
    assert_eq!(scopes(&sim), ["namespaces pay, shop", "none"]);
    sim.run_to_completion();
    assert_eq!(scopes(&sim), ["namespaces shop", "namespaces pay"]);

    let rollback = sim.submit_action(ActionKind::Rollback);
    sim.settle();
    assert!(sim.outcome_of(&rollback).starts_with("Rejected: The action's scopes"), "{}", sim.outcome_of(&rollback));
    assert_eq!(sim.status.recent_actions.last().unwrap().outcome, crds::ActionOutcome::Rejected);
    release(&mut sim, Some(format!("[{}]", object("v1", "ConfigMap", "b", ""))));
    assert_eq!(scopes(&sim), ["namespaces shop", "none"]);
}

fn helm_release(name: &str, workload: &str) -> String {
    let declared = format!("{}: Deployment/shop/{workload}", crds::WORKLOADS_ANNOTATION);
    object("helm.toolkit.fluxcd.io/v2", "HelmRelease", name, &declared)
}

#[test]
fn rule_20_revision_that_drops_all_workloads_changes_nothing_until_it_is_confirmed() {
    let mut sim = running(&["web"]);
    let elsewhere = deployments(&["web"]).map(|text| text.replace("shop", "pay"));
    sim.edit(|spec| spec.manifests = elsewhere);
    let plan = preview(&sim.state, sim.rollout().unwrap(), &sim.inputs());
    assert_eq!(plan.needs_action.map(|waiting| waiting.reason), Some(Reason::DeletionUnconfirmed));
    sim.settle();
    sim.submit_action(ActionKind::Expedite);
    sim.advance(3_600);
    sim.run_to_completion();
    assert_eq!((deleted_objects(&sim), sim.applied_members().len()), (vec!["Deployment shop/web".to_owned()], 0));
    assert!(sim.status.available_actions.contains(&ActionKind::Resume));

    // The confirmation survives a new leader and an edit of the steps.
    sim.edit(|spec| spec.paused = true);
    sim.settle();
    sim.edit(|spec| spec.paused = false);
    confirm(&mut sim);
    sim.start_term();
    sim.edit(|spec| spec.steps = "[{setWeight: 50, pause: 30}]".to_owned());
    sim.run_to_completion();
    assert_eq!((sim.reason(), sim.applied_members().len()), ("done", 2));
}

#[test]
fn rule_20_confirmation_covers_only_its_revision() {
    let mut sim = running(&["web"]);
    release(&mut sim, deployments(&["api"]));
    confirm(&mut sim);
    assert_eq!((sim.reason(), sim.applied_members().len()), ("Pause", 1));
    release(&mut sim, deployments(&["api", "cache"]));
    assert_eq!((sim.reason(), sim.applied_members().len()), (HOLD, 0));
}

#[test]
fn rule_20_correction_or_revert_ends_the_hold_in_every_mode() {
    for (queue, pipeline) in [(false, false), (true, false), (false, true)] {
        for correction in [&["web"][..], &["web", "cache"]] {
            let mut sim = running(&["web"]);
            sim.edit(|spec| (spec.queue, spec.pipeline) = (queue, pipeline));
            release(&mut sim, deployments(&["api"]));
            assert_eq!(sim.reason(), HOLD);
            release(&mut sim, deployments(correction));
            assert_eq!(sim.reason(), "done", "queue {queue}, pipeline {pipeline}, {correction:?}");
        }
    }
}

#[test]
fn rule_20_workloads_of_a_first_run_in_progress_are_protected() {
    let spec = Spec::selecting("[{setWeight: 50, pause: 60}]").with(|spec| spec.manifests = deployments(&["web"]));
    let mut sim = Simulation::with_fleet(2, spec);
    sim.settle();
    release(&mut sim, deployments(&["api"]));
    assert_eq!(deleted_objects(&sim), ["Deployment shop/web"]);
}

#[test]
fn rule_20_workloads_that_are_handed_over_need_no_confirmation() {
    for next in [&["api"][..], &[]] {
        let mut sim = running(&["web"]);
        release(&mut sim, deployments(next));
        apply_recipient(&mut sim, "web", &["m01"]);
        sim.run_to_completion();
        assert_eq!(sim.reason(), HOLD, "m02 would lose the workload");
        apply_recipient(&mut sim, "web", &["m01", "m02"]);
        sim.run_to_completion();
        assert_eq!(sim.reason(), "done");
    }
}

#[test]
fn rule_20_only_the_loss_of_all_workloads_holds() {
    let web = object("apps/v1", "Deployment", "web", "");
    let api = object("apps/v1", "Deployment", "api", "");
    let config = |name| object("v1", "ConfigMap", name, "");
    for (case, before, after, reason) in [
        ("one of two workloads", format!("{web}, {api}"), web.clone(), "done"),
        ("no workloads", config("a"), config("b"), "done"),
        ("only a ConfigMap stays", format!("{web}, {}", config("a")), config("a"), HOLD),
        ("a CronJob", object("batch/v1", "CronJob", "report", ""), config("a"), HOLD),
        ("all objects", config("a"), String::new(), HOLD),
        ("a chart moves into a HelmRelease", web.clone(), helm_release("web", "web"), "done"),
        ("another chart", web.clone(), helm_release("api", "api"), HOLD),
        ("Flux would uninstall the release", helm_release("web", "web"), web.clone(), HOLD),
        ("a renamed HelmRelease", helm_release("web", "web"), helm_release("site", "web"), HOLD),
        ("a release with other workloads", helm_release("web", "web"), helm_release("web", "api"), HOLD),
    ] {
        assert_eq!(reason_after(&before, &after), reason, "{case}");
    }
}

#[test]
fn rule_20_variant_that_loses_its_workloads_holds() {
    let of_variant = |kind, name, variant| {
        let api_version = if kind == "Deployment" { "apps/v1" } else { "v1" };
        object(api_version, kind, name, &format!("{}: {variant}", crds::VARIANTS_ANNOTATION))
    };
    let mut sim = running(&["web"]);
    sim.set_label("m02", "region", "eu");
    let variants = "[{name: eu, clusterSelector: {matchLabels: {region: eu}}}, {name: rest}]";
    sim.edit(|spec| spec.variants = Some(variants.to_owned()));
    let objects = [of_variant("Deployment", "web", "rest"), of_variant("ConfigMap", "a", "eu")].join(", ");
    release(&mut sim, Some(format!("[{objects}]")));
    assert_eq!(deleted_objects(&sim), ["Deployment shop/web"]);
}

#[test]
fn rule_20_empty_payload_retires_the_service_wave_by_wave() {
    let mut sim = running(&["web"]);
    release(&mut sim, deployments(&[]));
    assert_eq!(deleted_objects(&sim), ["Deployment shop/web"]);
    confirm(&mut sim);
    assert_eq!((sim.reason(), sim.applied_members().len()), ("Pause", 1));
    assert!(sim.assignments["m01"].spec.manifests.as_ref().unwrap().empty);
    sim.run_to_completion();
    assert_eq!((sim.phase(), sim.claimed_members().len()), (Phase::Succeeded, 0));
    assert_eq!(sim.status.deployed_scopes.to_string(), "namespaces shop");
    release(&mut sim, deployments(&["web"]));
    assert_eq!(sim.reason(), "done");
}

#[test]
fn rule_03_empty_payload_of_a_new_rollout_is_no_payload() {
    let spec = Spec::selecting("[{setWeight: 100}]").with(|spec| spec.manifests = deployments(&[]));
    let mut sim = Simulation::with_fleet(1, spec);
    sim.run_to_completion();
    assert_eq!((sim.reason(), sim.runs_started()), ("NoPayload", 0));
}

#[test]
fn rule_42_resume_after_a_store_loss_confirms_no_deletion() {
    let mut sim = running(&["web"]);
    release(&mut sim, deployments(&["api"]));
    sim.lose_and_adopt();
    sim.resolve_hold(ActionKind::Resume);
    sim.run_to_completion();
    assert_eq!((sim.reason(), sim.applied_members().len()), (HOLD, 0));
}
