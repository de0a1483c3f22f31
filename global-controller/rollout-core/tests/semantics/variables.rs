//! Rule 66: `spec.substitute` gives each member its own values within one revision.

use crds::{ActionKind, Intent, Phase, ReportOutcome};
use rollout_core::{Impact, member_impact, preview};
use serde_json::json;

use crate::simulation::{Simulation, Spec};

const CONFIG_MAP: &str =
    "[{apiVersion: v1, kind: ConfigMap, metadata: {namespace: shop, name: web}, data: {a: '${SITE}'}}]";
const APPLICATION: &str = "{apiVersion: argoproj.io/v1alpha1, kind: Application, namespace: shop, name: web, set: [{path: spec.x, value: {a: ['${SITE}']}}]}";

fn spec() -> Spec {
    Spec::selecting("[{setWeight: 100}]").with(|spec| {
        spec.max_concurrency = Some("'100%'".to_owned());
        spec.image = Some("v2-${SITE}".to_owned());
        spec.substitute = Some("{SITE: '{{annotations.site}}'}".to_owned());
    })
}

fn annotate(sim: &mut Simulation, member: &str, site: &str) {
    sim.members.get_mut(member).unwrap().annotations.insert("site".to_owned(), site.to_owned());
}

/// Returns one member for each site. An empty site is a missing value.
fn fleet(spec: Spec, sites: &[&str]) -> Simulation {
    let mut sim = Simulation::with_fleet(sites.len(), spec);
    for (member, site) in sim.member_names().iter().zip(sites) {
        annotate(&mut sim, member, site);
    }
    sim
}

#[test]
fn rule_66_values_are_resolved_at_assignment_and_templates_are_part_of_the_revision() {
    let overrides =
        "[{clusterSelector: {matchLabels: {rollout.example.com/member: m02}}, images: {app: 'own:${SITE}'}}]";
    let mut sim = fleet(spec().with(|spec| spec.overrides = Some(overrides.to_owned())), &["east", "west"]);
    sim.run_to_completion();
    annotate(&mut sim, "m01", "north");
    annotate(&mut sim, "m02", "");
    sim.run_to_completion();
    assert_eq!((sim.phase(), sim.reason()), (Phase::Succeeded, "done"));
    assert_eq!(sim.running_images(), ["shop:v2-east", "own:west"]);
    sim.edit(|spec| spec.substitute = Some("{SITE: '{{ cluster }}.{{labels.env}}'}".to_owned()));
    sim.run_to_completion();
    assert_eq!(sim.running_images(), ["shop:v2-m01.prod", "own:m02.prod"]);
}

#[test]
fn rule_66_unusable_value_holds_only_that_member_and_its_step() {
    for (site, evidence) in
        [("", "membercluster m01 site=VALUE"), ("two words", "no spaces"), (&"\n".repeat(3_000), "4096 bytes")]
    {
        let mut sim = fleet(spec(), &[site, "west"]);
        sim.run_to_completion();
        assert_eq!((sim.reason(), sim.assignments.contains_key("m01")), ("PlaceholderUnresolved", false));
        assert!(sim.message().contains("m01") && sim.state_of("m01").contains(evidence), "{}", sim.message());
        assert_eq!(sim.running_images(), ["shop:v1", "shop:v2-west"]);
        assert_eq!(sim.state.accepted_revision().cloned(), None);
        annotate(&mut sim, "m01", "east");
        sim.run_to_completion();
        assert_eq!((sim.phase(), sim.running_images()[0].as_str()), (Phase::Succeeded, "shop:v2-east"));
    }
}

#[test]
fn rule_66_member_is_observed_again_if_its_value_changes_before_the_update() {
    for outcome in [ReportOutcome::Observed, ReportOutcome::Rejected] {
        let mut sim = fleet(spec().with(|spec| spec.manifests = Some(CONFIG_MAP.to_owned())), &["typo"]);
        sim.decide();
        sim.send_report("m01", outcome);
        for site in ["", "east"] {
            annotate(&mut sim, "m01", site);
            sim.decide();
        }
        let assigned = &sim.assignments["m01"].spec;
        assert_eq!((assigned.intent, &assigned.previous), (Intent::Observe, &None));
        assert_eq!(assigned.manifests.as_ref().unwrap().variables["SITE"], "east");
        sim.run_to_completion();
        assert_eq!(sim.phase(), Phase::Succeeded);
    }
}

#[test]
fn rule_66_hub_substitutes_fields_within_a_limit() {
    let on_hub = APPLICATION.replace("name: web", "name: 'web-{{cluster}}', location: Hub");
    for workload in [APPLICATION, &on_hub] {
        let workload = workload.replace("${SITE}", &"${SITE}".repeat(3));
        let mut sim = fleet(spec().with(|spec| spec.workload = Some(workload)), &["e", &"w".repeat(4_000)]);
        sim.settle();
        let fields = sim.assignments["m01"].spec.manifests.as_ref().unwrap().fields.as_ref().unwrap();
        assert_eq!(fields.set[0].value, json!({"a": ["eee"]}));
        assert!(sim.state_of("m02").contains("more than 8192 bytes"), "{}", sim.state_of("m02"));
    }
}

#[test]
fn rule_66_rollback_and_revert_need_no_value() {
    for is_revert in [false, true] {
        let mut sim = fleet(spec(), &["east", "west"]);
        sim.run_to_completion();
        sim.edit(|spec| (spec.image, spec.soak_seconds) = (Some("v3-${SITE}".to_owned()), Some(600)));
        sim.settle();
        assert_eq!(sim.running_images(), ["shop:v3-east", "shop:v3-west"]);
        annotate(&mut sim, "m01", "");
        if is_revert {
            sim.edit(|spec| spec.image = Some("v2-${SITE}".to_owned()));
        } else {
            sim.submit_action(ActionKind::Abort);
        }
        sim.settle();
        assert_eq!(sim.running_images(), ["shop:v2-east", "shop:v2-west"]);
    }
}

#[test]
fn rule_66_store_loss_keeps_assigned_values_and_new_members_get_their_own() {
    let mut sim = fleet(spec().with(|spec| spec.max_concurrency = Some("1".to_owned())), &["east"]);
    sim.run_to_completion();
    annotate(&mut sim, "m01", "north");
    sim.lose_and_adopt();
    sim.add_member("m02", "prod");
    sim.add_member("m03", "prod");
    annotate(&mut sim, "m03", "west");
    sim.run_to_completion();
    assert_eq!(sim.running_images(), ["shop:v2-east", "shop:v1", "shop:v2-west"]);
    assert_eq!(sim.reason(), "PlaceholderUnresolved");
}

#[test]
fn rule_66_unread_annotations_cause_no_work() {
    let mut sim = fleet(spec(), &["east"]);
    sim.settle();
    let before = sim.members["m01"].clone();
    for (key, is_read) in [("heartbeat", false), ("site", true)] {
        sim.members.get_mut("m01").unwrap().annotations.insert(key.to_owned(), "new".to_owned());
        let inputs = sim.inputs();
        let impact = member_impact(
            &sim.state,
            &inputs.desired,
            &inputs.hub.policies,
            &"m01".into(),
            Some(&before),
            sim.members.get("m01"),
        );
        assert_eq!(impact != Impact::None, is_read);
    }
}

#[test]
fn rule_66_plan_shows_resolved_and_missing_values() {
    let sim = fleet(spec().with(|spec| spec.steps = "[{setWeight: 25}]".to_owned()), &["east", "west", "east", ""]);
    let plan = preview(&sim.state, sim.rollout().unwrap(), &sim.inputs());
    let images: Vec<_> =
        plan.delivers.iter().map(|group| (group.images["app"].as_str(), group.members.len())).collect();
    assert_eq!(images, [("shop:v2-${SITE}", 1), ("shop:v2-east", 2), ("shop:v2-west", 1)]);
    assert_eq!((plan.variables.len(), plan.variables[0].values["SITE"].as_str()), (2, "east"));
    assert!(plan.waiting_on.is_none() && plan.warnings[0].contains("m04 site=VALUE"), "{plan:?}");
}

#[test]
fn rule_66_variables_are_rejected_where_the_hub_relies_on_the_text() {
    let manifest = |from: &str, to: &str| spec().with(|spec| spec.manifests = Some(CONFIG_MAP.replace(from, to)));
    let workload = |from: &str, to: &str| spec().with(|spec| spec.workload = Some(APPLICATION.replace(from, to)));
    let declared = |yaml: &str| spec().with(|spec| spec.substitute = Some(yaml.to_owned()));
    let patch = "[{clusterSelector: {matchLabels: {a: b}}, target: {kind: ConfigMap, name: web}, jsonPatch: [{op: add, path: '/data/${SITE}', value: x}]}]";
    let hook = "web, annotations: {helm.sh/hook: '${SITE}'}";
    for (spec, field) in [
        (manifest("v1", "'${SITE}'"), "spec.manifests[0].apiVersion"),
        (manifest("ConfigMap", "'${SITE}'"), "spec.manifests[0].kind"),
        (manifest("web", "'web-${SITE}'"), "spec.manifests[0].metadata.name"),
        (manifest("shop", "'${SITE}'"), "spec.manifests[0].metadata.namespace"),
        (manifest("{a:", "{'${SITE}':"), "spec.manifests[0] (map key)"),
        (manifest("web", hook), "spec.manifests[0].metadata.annotations[\"helm.sh/hook\"]"),
        (
            manifest("", "").with(|spec| spec.overrides = Some(patch.to_owned())),
            "spec.overrides[0].jsonPatch (map key)",
        ),
        (workload("spec.x", "'spec.x[name=${SITE}].y'"), "spec.workload.set[0].path"),
        (workload("{a:", "{'${SITE}':"), "spec.workload.set[0].value (map key)"),
        (declared("{a-b: x}"), "spec.substitute (key)"),
        (declared("{A: '{{label.site}}'}"), "spec.substitute.A"),
        (declared("{A: '{{cluster'}"), "spec.substitute.A"),
        (declared(&format!("{{A: {}}}", "x".repeat(4_096))), "spec.substitute"),
    ] {
        assert_eq!(spec.validate().unwrap_err()[0].field, field);
    }
    manifest("{a:", "{'${UNDECLARED}':").validate().unwrap();
}
