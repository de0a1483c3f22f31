//! Rules 80 and 81: the variants of a revision, and its version.

use crds::ActionKind::Approve;
use crds::{Manifest, Phase};
use rollout_core::manifests::render_object;

use crate::simulation::Simulation;
use crate::simulation::stages::staged;
use crate::validation::invalid_fields;

const VARIANTS: &str =
    "[{name: dev, clusterSelector: {matchLabels: {env: dev}}}, {name: eu, clusterSelector: {matchLabels: {env: eu}}}]";

pub fn deployment(name: &str, variants: &str, tag: &str) -> String {
    let metadata =
        format!("{{namespace: shop, name: {name}, annotations: {{rollout.example.com/variants: '{variants}'}}}}");
    let spec = format!("{{template: {{spec: {{containers: [{{name: app, image: 'shop:{tag}'}}]}}}}}}");
    format!("{{apiVersion: apps/v1, kind: Deployment, metadata: {metadata}, spec: {spec}}}")
}

fn manifests(tag: &str) -> String {
    format!("[{}, {}, {}]", deployment("web", "dev", tag), deployment("web", "eu", tag), deployment("cache", "eu", tag))
}

fn with_variants(members: &str) -> Simulation {
    let mut sim = staged(members, &[("dev", "soak: 30"), ("eu", "approvalBefore: Required, soak: 30")]);
    sim.edit(|spec| (spec.manifests, spec.variants) = (Some(manifests("v2")), Some(VARIANTS.to_owned())));
    sim
}

fn variant_of(sim: &Simulation, member: &str) -> String {
    sim.assignments[member].spec.manifests.as_ref().unwrap().variant.clone()
}

#[test]
fn rule_80_member_gets_only_the_objects_of_its_variant() {
    let objects: Vec<Manifest> = crds::yaml::from_str(&manifests("v2")).unwrap();
    for (variant, expected) in [("dev", &["web"][..]), ("eu", &["web", "cache"])] {
        let rendered: Vec<_> =
            objects.iter().filter_map(|one| render_object(one.clone(), variant, &[], &[]).unwrap()).collect();
        assert_eq!(rendered.iter().map(|one| one.object().name).collect::<Vec<_>>(), expected);
        assert!(rendered.iter().all(|one| one.0["metadata"].get("annotations").is_none()));
    }
}

#[test]
fn rule_80_member_is_measured_on_the_workloads_of_its_variant() {
    let mut sim = with_variants("dev1 eu1");
    sim.set_analysis("{interval: 10, successRate: {}}");
    sim.run_for(15);
    let keys: Vec<String> = sim.evidence.series.keys().map(|key| key.name.to_string()).collect();
    assert!(keys.iter().any(|key| key == "success-rate") && !keys.concat().contains("cache"), "{keys:?}");
}

#[test]
fn rule_80_member_without_a_variant_is_named_before_any_change() {
    let mut sim = with_variants("dev1 eu1 lab1");
    sim.settle();
    assert_eq!((sim.reason(), sim.assignments.len()), ("VariantMissing", 0));
    assert!(sim.message().contains("lab1"), "{}", sim.message());
}

#[test]
fn rule_80_relabeled_member_keeps_its_variant_until_its_new_stage_admits_the_revision() {
    let mut sim = with_variants("dev1 dev2 eu1");
    sim.run_for(40);
    sim.set_label("dev2", "env", "eu");
    sim.run_for(40);
    assert_eq!((sim.reason(), variant_of(&sim, "dev2").as_str()), ("Approval", "dev"));
    sim.submit_action(Approve);
    sim.run_for(40);
    assert_eq!((sim.phase(), variant_of(&sim, "dev2").as_str()), (Phase::Succeeded, "eu"));
    sim.set_label("dev2", "env", "dev");
    sim.settle();
    assert_eq!((sim.reason(), variant_of(&sim, "dev2").as_str()), ("done", "dev"));
}

#[test]
fn rule_80_objects_must_name_known_variants_once() {
    for (objects, variants, field) in [
        ([("web", "dev"), ("web", "dev,eu")], VARIANTS, "spec.manifests[1]"),
        (
            [("web", "dev,eu"), ("cache", "us")],
            VARIANTS,
            "spec.manifests[1].metadata.annotations[rollout.example.com/variants]",
        ),
        ([("web", "dev"), ("cache", "dev")], VARIANTS, "spec.manifests"),
        ([("web", "dev"), ("web", "eu")], "[{name: dev}, {name: eu}]", "spec.variants[0].clusterSelector"),
    ] {
        let objects = objects.map(|(name, variants)| deployment(name, variants, "v2")).join(", ");
        let fields = invalid_fields(|spec| {
            (spec.manifests, spec.variants) = (Some(format!("[{objects}]")), Some(variants.to_owned()));
        });
        assert_eq!(fields, [field]);
    }
}

#[test]
fn rule_81_version_is_the_image_tag_or_the_annotation() {
    let mut sim = with_variants("dev1 eu1");
    sim.settle();
    assert_eq!(sim.status.version, "v2");
    let mut object: crds::ClusterScopeRollout = crds::yaml::from_str(&sim.spec.yaml()).unwrap();
    let annotations = [(crds::VERSION_ANNOTATION, "6.14.1"), (crds::SOURCE_ANNOTATION, "javascript:alert(1)")];
    object.metadata.annotations = Some(annotations.map(|(key, value)| (key.to_owned(), value.to_owned())).into());
    let payload = rollout_core::validate(&object).unwrap().payload.unwrap();
    assert_eq!((payload.content.info.version.as_str(), payload.content.info.source.as_str()), ("6.14.1", ""));
    assert_eq!(Some(payload.revision), sim.status.revision);
}
