//! Rules 73 and 74: which policies match, what they never block, and deployment windows.

use crds::ActionKind::{Abort, Expedite, Retry, Rollback};
use crds::{Intent, Phase, ReportOutcome};
use rollout_core::{Policy, Problem, ProblemScope, Reachability, Timestamp, preview};

use crate::simulation::metrics::canaries;
use crate::simulation::policies::{closed, freeze, on_label, policy};
use crate::simulation::stages::{APPROVAL, staged};
use crate::simulation::{START, Simulation, millis, secs};

const DAY: i64 = 86_400;

fn dev_and_eu() -> Simulation {
    staged("dev1 eu1", &[("dev", ""), ("eu", "")])
}

/// Returns a rollout that updates all members in one step, one at a time.
fn one_wave(members: &str) -> Simulation {
    let mut sim = staged(members, &[]);
    sim.edit(|spec| (spec.stages, spec.max_concurrency) = (None, Some("1".to_owned())));
    sim
}

fn closed_for_a_day(env: &str) -> Policy {
    on_label("env", env, closed(env, &[(0, DAY)]))
}

/// Sets manifests with one object in each namespace, and settles. An empty namespace adds a cluster-scoped object.
fn release_in(sim: &mut Simulation, namespaces: &[&str]) {
    let object = |namespace: &&str| match *namespace {
        "" => "{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: fast}}".to_owned(),
        _ => format!("{{apiVersion: v1, kind: ConfigMap, metadata: {{namespace: {namespace}, name: a}}}}"),
    };
    sim.edit(|spec| {
        spec.manifests = Some(format!("[{}]", namespaces.iter().map(object).collect::<Vec<_>>().join(", ")));
    });
    sim.settle();
}

fn pay_freeze() -> Policy {
    Policy { namespaces: ["pay".to_owned()].into(), ..freeze() }
}

fn seconds_until(sim: &Simulation) -> Option<i64> {
    sim.waiting_on()?.until().map(|time| (time - START).as_secs())
}

#[test]
fn rule_73_any_namespace_or_cluster_scoped_object_matches() {
    let mut sim = dev_and_eu();
    sim.set_policies([pay_freeze()]);
    for (namespaces, reason) in [(["shop", "pay"], "Frozen"), (["shop", ""], "Frozen"), (["shop", "web"], "done")] {
        release_in(&mut sim, &namespaces);
        assert_eq!((sim.reason(), sim.status.policies.is_empty()), (reason, reason == "done"), "{namespaces:?}");
    }
}

fn helm_release(spec: &str) -> String {
    let kind = "apiVersion: helm.toolkit.fluxcd.io/v2, kind: HelmRelease";
    format!("[{{{kind}, metadata: {{namespace: shop, name: a}}, spec: {{{spec}}}}}]")
}

#[test]
fn rule_73_namespace_that_flux_deploys_to_matches() {
    for (fields, reason) in
        [("targetNamespace: pay", "Frozen"), ("storageNamespace: pay", "Frozen"), ("targetNamespace: web", "done")]
    {
        let mut sim = one_wave("eu1");
        sim.set_policies([pay_freeze()]);
        sim.edit(|spec| spec.manifests = Some(helm_release(fields)));
        sim.settle();
        assert_eq!(sim.reason(), reason, "{fields}");
    }
}

#[test]
fn rule_44_target_namespace_cannot_be_set_where_admission_does_not_see_it() {
    let invalid_field = |change: &dyn Fn(&mut crate::simulation::Spec)| {
        let mut spec = one_wave("eu1").spec.clone();
        change(&mut spec);
        let problem = spec.validate().unwrap_err().remove(0);
        assert!(problem.message.contains("targetNamespace"), "{problem:?}");
        problem.field
    };
    let variable = invalid_field(&|spec| {
        spec.manifests = Some(helm_release("targetNamespace: '${NS}'"));
        spec.substitute = Some("{NS: pay}".to_owned());
    });
    assert_eq!(variable, "spec.manifests[0].spec");
    let patch = invalid_field(&|spec| {
        spec.manifests = Some(helm_release(""));
        let patch = "target: {kind: HelmRelease, namespace: shop, name: a}, jsonPatch: [{op: add, path: /spec/targetNamespace, value: pay}]";
        spec.overrides = Some(format!("[{{clusterSelector: {{matchLabels: {{env: eu}}}}, {patch}}}]"));
    });
    assert_eq!(patch, "spec.overrides[0].jsonPatch");
    for set in ["path: spec.targetNamespace, value: pay", "path: spec, value: {storageNamespace: pay}"] {
        let object = "apiVersion: helm.toolkit.fluxcd.io/v2, kind: HelmRelease, namespace: shop, name: a";
        let field = invalid_field(&|spec| spec.workload = Some(format!("{{{object}, set: [{{{set}}}]}}")));
        assert_eq!(field, "spec.workload.set[0].path");
    }

    let mut object: crds::ClusterScopeRollout = crds::yaml::from_str(&one_wave("eu1").spec.yaml()).unwrap();
    let digest = format!("sha256:{}", "0".repeat(64));
    let artifact = format!("{{url: 'oci://example.com/a', digest: '{digest}', namespaces: [shop]}}");
    (object.spec.workload, object.spec.artifact) = (None, crds::yaml::from_str(&artifact).unwrap());
    let manifests: Vec<crds::Manifest> = crds::yaml::from_str(&helm_release("targetNamespace: pay")).unwrap();
    let bundle = crds::ManifestBundle::build(manifests.into_iter().map(Ok::<_, crds::BundleError>)).unwrap();
    let problem = rollout_core::validate_with_artifact(&object, Some(&bundle)).unwrap_err().remove(0);
    assert_eq!((problem.field.as_str(), problem.value.as_str()), ("spec.artifact.namespaces", "pay"));
}

#[test]
fn rule_73_pruning_matches_until_every_member_has_pruned() {
    let mut sim = one_wave("eu1 eu2");
    release_in(&mut sim, &["shop", "pay"]);
    sim.set_policies([on_label("env", "eu", pay_freeze())]);
    release_in(&mut sim, &["shop"]);
    assert_eq!((sim.reason(), sim.applied_members().len()), ("Frozen", 0));
    sim.set_label("eu1", "env", "dev");
    sim.cordon("eu2", true);
    sim.settle();
    assert_eq!(sim.phase(), Phase::Succeeded);
    sim.cordon("eu2", false);
    release_in(&mut sim, &["shop", "web"]);
    assert_eq!((sim.reason(), sim.applied_members().len()), ("Frozen", 1), "eu2 still has the object");
    sim.set_policies([]);
    sim.settle();
    sim.set_policies([pay_freeze()]);
    release_in(&mut sim, &["web"]);
    assert_eq!(sim.reason(), "done");
}

#[test]
fn rule_73_editing_or_recreating_the_rollout_evades_nothing() {
    let mut sim = dev_and_eu();
    sim.set_policies([on_label("env", "eu", freeze())]);
    sim.settle();
    let frozen = "Updates frozen by carol on cluster eu1 (RolloutPolicy freeze: incident 42). No end is scheduled.";
    assert!(sim.message().starts_with(frozen), "{}", sim.message());
    sim.edit(|spec| spec.stages = None);
    sim.release_image("v3");
    sim.assert_fleet("Frozen", "v3 v1");
    assert!(sim.recreate());
    sim.settle();
    sim.assert_fleet("Frozen", "v3 v1");
    sim.edit(|spec| (spec.selector, spec.targets) = (None, vec!["dev1".to_owned()]));
    sim.settle();
    sim.edit(|spec| spec.targets.push("eu1".to_owned()));
    sim.settle();
    sim.assert_fleet("Frozen", "v3 v1");
}

#[test]
fn rule_73_unreadable_policy_holds_its_members_even_if_expedited() {
    let mut sim = dev_and_eu();
    let problem =
        Problem { field: "spec".into(), value: "x".into(), message: "bad".into(), scope: ProblemScope::Field };
    sim.set_policies([on_label(
        "env",
        "eu",
        Policy { problem: Some(problem), allow_expedite: true, ..policy("broken") },
    )]);
    let plan = preview(&sim.state, sim.rollout().unwrap(), &sim.inputs());
    assert!(plan.warnings[0].contains("PolicyUnreadable"), "{:?}", plan.warnings);
    sim.settle();
    sim.apply_action(Expedite, "v2");
    sim.assert_fleet("PolicyUnreadable", "v2 v1");
    assert_eq!((sim.phase(), sim.alerts().len()), (Phase::Holding, 1));
    sim.set_policies([policy("broken")]);
    sim.settle();
    sim.assert_fleet("done", "v2 v2");
}

#[test]
fn rule_73_rollbacks_proceed_but_deliver_nothing_that_a_member_never_ran() {
    for action in [None, Some(Abort), Some(Rollback)] {
        let mut sim = one_wave("eu1");
        sim.settle();
        sim.join("eu2");
        sim.edit(|spec| spec.soak_seconds = Some(if action == Some(Rollback) { 0 } else { 60 }));
        sim.release_image("v3");
        assert_eq!(sim.count_running("v3"), 2);
        sim.set_policies([freeze()]);
        match action {
            Some(action) => sim.apply_action(action, "v3"),
            None => sim.release_image("v2"),
        };
        match action {
            Some(Rollback) => sim.assert_fleet("RollbackIncomplete", "v2 v3"),
            Some(_) => sim.assert_fleet("Quarantined", "v2 v1"),
            None => sim.assert_fleet("Frozen", "v2 v1"),
        }
        sim.set_policies([]);
        sim.settle();
        assert_eq!(sim.count_running("v2"), 2, "{action:?}");
    }
}

#[test]
fn rule_73_catch_up_completes_a_late_rollback_on_a_member_that_ran_the_content() {
    let mut sim = one_wave("eu1");
    sim.settle();
    sim.release_image("v3");
    sim.edit(|spec| spec.soak_seconds = Some(60));
    sim.release_image("v4");
    sim.apply_action(crds::ActionKind::Abort, "v4");
    sim.set_policies([freeze()]);
    sim.apply_action(Rollback, "v3");
    sim.assert_fleet("Quarantined", "v2");
    assert_eq!(sim.assignments["eu1"].spec.intent, Intent::Apply);
}

#[test]
fn rule_73_retry_and_force_conflicts_do_not_restart_a_blocked_update() {
    let mut sim = one_wave("eu1");
    sim.edit(|spec| spec.rollback = Some("{mode: Manual}".to_owned()));
    sim.agents.get_mut("eu1").unwrap().never_healthy = true;
    sim.set_policies([closed("night", &[(60, DAY)])]);
    release_in(&mut sim, &["shop"]);
    sim.advance(3600);
    sim.settle();
    assert_eq!(sim.reason(), "ProgressDeadlineExceeded");
    let before = sim.assignments["eu1"].spec.clone();
    sim.edit(|spec| spec.force_conflicts = true);
    sim.assert_rejected(Retry, "v2");
    assert_eq!(sim.assignments["eu1"].spec, before);
    sim.advance(DAY);
    sim.settle();
    assert!(sim.assignments["eu1"].spec.manifests.as_ref().unwrap().force_conflicts);
    sim.apply_action(Retry, "v2");
}

#[test]
fn rule_73_label_that_only_a_policy_reads_takes_effect() {
    let mut sim = one_wave("eu1");
    sim.set_label("eu1", "tier", "gold");
    sim.set_policies([on_label("tier", "gold", freeze())]);
    sim.settle();
    sim.assert_fleet("Frozen", "v1");
    sim.set_label("eu1", "tier", "silver");
    sim.settle();
    sim.assert_fleet("done", "v2");
}

#[test]
fn rule_73_lint_rejects_an_apply_that_a_policy_blocks() {
    let mut sim = one_wave("eu1");
    sim.decide();
    sim.send_report("eu1", ReportOutcome::Observed);
    let decision = sim.propose();
    sim.set_policies([freeze()]);
    assert_eq!(
        rollout_core::lint_decision(&sim.state, &decision, &sim.inputs()),
        ["eu1 is assigned Apply despite a policy (Frozen)"]
    );
}

#[test]
fn rule_74_waiting_member_keeps_drift_repair_uses_no_deadline_and_blocks_no_other_region() {
    let mut sim = one_wave("eu1 us1 us2");
    sim.settle();
    let before = sim.assignments["eu1"].spec.clone();
    sim.set_policies([closed_for_a_day("eu")]);
    sim.release_image("v3");
    sim.now = START + secs(DAY) - millis(1);
    sim.settle();
    sim.assert_fleet("WindowClosed", "v2 v3 v3");
    assert_eq!(sim.assignments["eu1"].spec, before);
    assert_eq!((sim.phase(), sim.alerts().len(), sim.wake_at), (Phase::Progressing, 0, Some(sim.now + millis(1))));
    assert!(sim.state_of("eu1").ends_with("The next window opens at 2026-01-02T00:00:00Z."));
    sim.run_to_completion();
    sim.assert_fleet("done", "v3 v3 v3");
}

#[test]
fn rule_74_catch_up_waits_only_for_its_own_window() {
    let mut sim = one_wave("us1");
    sim.settle();
    sim.set_policies([closed_for_a_day("eu")]);
    sim.join("eu1 eu2 us2");
    sim.settle();
    sim.assert_fleet("WindowClosed", "v1 v1 v2 v2");
    sim.run_to_completion();
    sim.assert_fleet("done", "v2 v2 v2 v2");
}

#[test]
fn rule_74_joiner_of_an_earlier_stage_does_not_delay_the_run() {
    let mut sim = staged("dev1 eu1", &[("dev", ""), ("eu", APPROVAL)]);
    sim.settle();
    sim.set_policies([closed_for_a_day("dev")]);
    sim.join("dev2");
    sim.auto_approve = true;
    sim.settle();
    sim.assert_fleet("WindowClosed", "v2 v1 v2");
    assert_eq!(sim.phase(), Phase::Succeeded);
}

#[test]
fn rule_74_observed_member_gets_a_new_preflight_and_previous_state() {
    let mut sim = canaries(60, "");
    sim.set_policies([closed("night", &[(1, DAY)])]);
    sim.decide();
    sim.reconcile_agents();
    assert!(sim.run_preflights());
    sim.advance(1);
    sim.settle();
    sim.assert_fleet("WindowClosed", "v1 v1 v1 v1");
    assert_eq!(sim.due_measurements().next_at, Some(START + secs(DAY)));
    sim.agents.get_mut("m1").unwrap().live_images = Some(crate::simulation::images("hotfix"));
    sim.advance(DAY);
    sim.decide();
    sim.assert_fleet("Measurement", "hotfix v1 v1 v1");
    sim.settle();
    sim.assert_fleet("Pause", "v2 v2 v1 v1");
    sim.apply_action(Abort, "v2");
    sim.assert_fleet("Quarantined", "hotfix v1 v1 v1");
}

#[test]
fn rule_74_new_leader_at_an_edge_follows_the_window() {
    for (offset, assigned) in [(9_999, 1), (10_000, 0), (19_999, 0), (20_000, 1)] {
        let mut sim = one_wave("eu1");
        sim.set_policies([closed("night", &[(10, 20)])]);
        sim.decide();
        sim.reconcile_agents();
        sim.now = START + millis(offset);
        // Only a decision that changes something records its time.
        sim.edit(|_| ());
        sim.start_term();
        sim.set_reachability("eu1", Reachability::Unknown);
        sim.settle();
        // The next leader's clock is behind, so the time of the last decision counts.
        sim.now -= millis(500);
        sim.start_term();
        sim.set_reachability("eu1", Reachability::Reachable);
        sim.settle();
        assert_eq!(sim.applied_members().len(), assigned, "{offset}");
        sim.now += millis(500);
        sim.run_to_completion();
        sim.assert_fleet("done", "v2");
    }
}

#[test]
fn rule_74_next_opening_is_common_to_all_policies_and_within_the_horizon() {
    let mut sim = one_wave("eu1");
    let (first, second) = (closed("a", &[(0, 10), (20, 30)]), closed("b", &[(5, 20), (40, 50)]));
    sim.set_policies([first.clone(), second.clone()]);
    sim.settle();
    assert_eq!(seconds_until(&sim), Some(30));
    sim.set_policies([Policy { horizon: Some(START + secs(30)), ..first }, second]);
    assert_eq!(seconds_until(&sim), None);
    assert!(sim.message().ends_with("No window opens before 2026-01-01T00:00:30Z."), "{}", sim.message());
    sim.run_to_completion();
    sim.assert_fleet("WindowClosed", "v1");
}

#[test]
fn rule_74_expedite_skips_windows_only_if_every_policy_allows_it() {
    let mut sim = dev_and_eu();
    let night = Policy { allow_expedite: true, ..closed("night", &[(0, DAY)]) };
    sim.set_policies([night.clone(), on_label("env", "eu", policy("strict"))]);
    sim.settle();
    sim.apply_action(Expedite, "v2");
    sim.assert_fleet("WindowClosed", "v2 v1");
    sim.set_policies([night]);
    sim.settle();
    sim.join("eu2");
    sim.settle();
    sim.assert_fleet("WindowClosed", "v2 v2 v1");
}

#[test]
fn rule_74_plan_predicts_the_start_of_each_stage() {
    let mut sim = staged("dev1 eu1 us1", &[("dev", "soak: 100"), ("eu", "soak: 50"), ("us", "")]);
    sim.set_policies([closed("night", &[(0, 10), (100, 500)]), on_label("env", "asia", policy("other"))]);
    let plan = preview(&sim.state, sim.rollout().unwrap(), &sim.inputs());
    let starts: Vec<_> =
        plan.steps.iter().map(|step| Timestamp::from_time(step.earliest_start.as_ref().unwrap())).collect();
    assert_eq!(starts, [10_000, 500_000, 550_000].map(|offset| START + millis(offset)));
    sim.run_to_completion();
    assert_eq!(starts, ["dev1", "eu1", "us1"].map(|name| sim.state.members[name].assigned_at.unwrap()));
    assert_eq!((plan.policies.len(), &plan.policies), (1, &sim.status.policies));
    sim.set_policies([on_label("env", "eu", freeze())]);
    let plan = preview(&sim.state, sim.rollout().unwrap(), &sim.inputs());
    assert_eq!(plan.steps.iter().filter(|step| step.earliest_start.is_some()).count(), 1);
    assert!(plan.warnings[0].starts_with("step 1 in stage eu cannot end"), "{:?}", plan.warnings);
}

#[test]
fn rule_73_blocked_revision_in_between_does_not_hide_a_pruned_namespace() {
    let mut sim = one_wave("eu1");
    sim.edit(|spec| spec.soak_seconds = Some(3600));
    release_in(&mut sim, &["shop", "pay"]);
    assert_eq!(sim.applied_members().len(), 1);
    sim.set_policies([pay_freeze()]);
    release_in(&mut sim, &["shop", "pay", "web"]);
    assert_eq!(sim.reason(), "Frozen");
    release_in(&mut sim, &["shop"]);
    assert_eq!((sim.reason(), sim.applied_members().len()), ("Frozen", 0), "eu1 prunes its object in pay");
}
