//! Rules 2, 14, 17 and 45 with individual fields as the payload. For any kind, fields are rolled out, evaluated and
//! rolled back like images.

use crds::{AssignedManifests, Intent, Phase};
use rollout_core::{HubMember, Reachability, preview};

use crate::simulation::metrics::single_value;
use crate::simulation::{Simulation, Spec};

const APPLICATION: &str = "apiVersion: argoproj.io/v1alpha1, kind: Application, namespace: argocd, name: checkout";
const CLONE_SET: &str = "apiVersion: apps.kruise.io/v1alpha1, kind: CloneSet, namespace: shop, name: checkout";

fn revision(tag: &str) -> String {
    format!("{{{APPLICATION}, set: [{{path: spec.source.targetRevision, value: {tag}}}]}}")
}

fn fleet(members: usize, workload: &str) -> Simulation {
    let spec = Spec::selecting("[{setWeight: 50, pause: 60}]").with(|spec| {
        spec.workload = Some(workload.to_owned());
        spec.max_concurrency = Some("'100%'".to_owned());
    });
    Simulation::with_fleet(members, spec)
}

/// Returns the validation problems of this workload as text.
fn problems_of(workload: &str) -> String {
    let problems = fleet(1, workload).rollout().err().cloned().unwrap_or_default();
    problems.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
}

fn assigned_manifests<'a>(sim: &'a Simulation, member: &str) -> &'a AssignedManifests {
    sim.assignments[member].spec.manifests.as_ref().unwrap()
}

#[test]
fn rule_14_fields_of_any_kind_roll_out_and_roll_back_per_member() {
    let mut sim = fleet(2, &revision("v2"));
    sim.decide();
    let fields = assigned_manifests(&sim, "m01").fields.as_ref().unwrap();
    assert_eq!(fields.object.to_string(), "Application argocd/checkout");
    assert_eq!(fields.set[0].to_string(), "spec.source.targetRevision=v2");
    sim.run_to_completion();
    let v2 = sim.agents["m01"].objects.clone();
    assert_eq!(sim.phase(), Phase::Succeeded);
    sim.agents.get_mut("m02").unwrap().never_healthy = true;
    sim.edit(|spec| spec.workload = Some(revision("v3")));
    sim.run_to_completion();
    assert_eq!(sim.phase(), Phase::RolledBack);
    assert!(sim.agents.values().all(|agent| agent.objects == v2), "both members are back at v2");
    let rollback = &sim.assignments["m01"].spec;
    assert_eq!(rollback.intent, Intent::Rollback);
    assert!(rollback.manifests.as_ref().unwrap().fields.is_some(), "the agent must know that the object has to exist");
}

/// Returns members that are represented by objects on the hub. Their own agents have never connected.
fn on_hub(members: usize) -> Simulation {
    let name = "name: 'checkout-{{cluster}}', location: Hub";
    let workload = revision("v2").replace("name: checkout", name);
    let mut sim = fleet(members, &workload);
    let facts = sim.members["m01"].clone();
    sim.hub.member = Some(HubMember { name: "hub".into(), info: facts });
    for name in sim.members.clone().keys() {
        let member = sim.members.get_mut(name).unwrap();
        (member.reachable, member.uploaded, member.api_level) = (Reachability::Unreachable, false, 0);
    }
    sim
}

#[test]
fn rule_28_prometheus_counts_the_restarts_behind_an_object_on_the_hub() {
    for (restarts, phase) in [(2.0, Phase::Succeeded), (3.0, Phase::RolledBack)] {
        let mut sim = on_hub(2);
        let workloads = ["web", "api"].map(|name| format!("{{kind: Deployment, namespace: shop, name: {name}}}"));
        sim.set_analysis(&format!("{{successRate: {{workloads: [{}]}}}}", workloads.join(", ")));
        sim.gates.success_rate = rollout_core::DefaultRate::default();
        sim.stub_metric("container-restarts:Deployment:shop:api", Some("m01"), single_value(restarts));
        sim.run_for(300);
        assert_eq!(sim.phase(), phase, "{}", sim.message());
    }
}

#[test]
fn rule_50_hub_agent_acts_on_behalf_of_members_with_objects_on_the_hub() {
    let mut sim = on_hub(2);
    sim.decide();
    let spec = &sim.assignments["m01"].spec;
    let on_behalf_of = spec.on_behalf_of.as_ref().unwrap();
    assert_eq!((on_behalf_of.member.as_str(), on_behalf_of.name.as_str()), ("m01", "checkout-{{cluster}}"));
    sim.run_to_completion();
    assert_eq!(sim.phase(), Phase::Succeeded);
    sim.hub.member.as_mut().unwrap().info.reachable = Reachability::Unreachable;
    sim.edit(|spec| spec.workload = spec.workload.as_ref().map(|workload| workload.replace("v2", "v3")));
    sim.run_to_completion();
    assert_eq!(sim.reason(), "MemberUnreachable");
    let status = sim.status.waiting_on.as_ref().unwrap();
    assert!(status.message.starts_with("Cannot reach cluster hub."), "{status:?}");
}

#[test]
fn rule_50_per_member_object_name_must_contain_the_member_name() {
    let with_name = |name: &str| revision("v2").replace("name: checkout", name);
    assert_eq!(problems_of(&with_name("name: '{{cluster}}.checkout', location: Hub")), "");
    for name in ["name: checkout, location: Hub", "name: 'checkout-{{cluster}}'"] {
        assert!(
            problems_of(&with_name(name)).contains("must contain {{cluster}} if and only if location is Hub"),
            "{name}"
        );
    }
    let long = format!("name: '{}{{{{cluster}}}}', location: Hub", "x.".repeat(100));
    assert!(
        problems_of(&with_name(&long)).contains("at most 253 characters"),
        "the limit applies with the longest member name"
    );
}

#[test]
fn rule_02_images_of_other_kinds_support_overrides() {
    let mut sim = fleet(2, &format!("{{{CLONE_SET}, images: {{app: 'shop:v2'}}}}"));
    let east = "[{clusterSelector: {matchLabels: {rollout.example.com/member: m02}}, images: {app: 'east/shop:v2'}}]";
    sim.edit(|spec| spec.overrides = Some(east.to_owned()));
    let rollout = std::sync::Arc::clone(sim.rollout().as_ref().unwrap());
    let plan = preview(&sim.state, &rollout, &sim.inputs());
    let patches: Vec<&str> = plan.delivers.iter().map(|variant| variant.objects[0].patches[0].as_str()).collect();
    let path = "spec.template.spec.containers[name=app].image";
    assert_eq!(patches, [format!("{path}=shop:v2"), format!("{path}=east/shop:v2")]);
    sim.run_to_completion();
    assert_eq!(sim.phase(), Phase::Succeeded);
    assert_ne!(sim.agents["m01"].objects, sim.agents["m02"].objects);
}

#[test]
fn rule_45_fields_are_validated_individually() {
    let set = |path: &str| format!("{{{APPLICATION}, set: [{{path: '{path}', value: x}}]}}");
    for valid in
        ["spec.source.targetRevision", "data.a", r#"metadata.annotations["example.com/team"]"#, "metadata.labels.team"]
    {
        assert_eq!(problems_of(&set(valid)), "", "{valid}");
    }
    for (path, expected) in [
        ("spec..a", "must be a path such as"),
        ("spec.containers[name=app]", "must refer to a field of the list element"),
        ("status.a", "must not refer to apiVersion"),
        ("kind", "must not refer to apiVersion"),
        ("metadata.name", "must not refer to apiVersion"),
        ("metadata.labels", "must not refer to apiVersion"),
    ] {
        let problems = problems_of(&set(path));
        assert!(problems.starts_with("spec.workload.set[0].path") && problems.contains(expected), "{path}: {problems}");
    }
    let with_images = |more: &str| format!("{{{CLONE_SET}, images: {{app: a}}, set: [{more}]}}");
    for (workload, expected) in [
        (
            "{apiVersion: batch/v1, kind: Job, namespace: shop, name: a, images: {app: a}}".to_owned(),
            "cannot replace its pods",
        ),
        (with_images("{path: spec.template, value: {}}"), "must not duplicate or overlap"),
        (
            with_images("{path: 'spec.template.spec.containers[name=app].image', value: b}"),
            "must not duplicate or overlap",
        ),
        (with_images("{path: spec.a, value: {}}, {path: spec.a.b, value: 1}"), "must not duplicate or overlap"),
        (format!("{{{CLONE_SET}}}"), "must name 1 to 32 containers"),
        ("{kind: Job, namespace: shop, name: a, images: {app: a}}".to_owned(), "also set apiVersion"),
        (
            "{apiVersion: v1, kind: Secret, namespace: shop, name: a, set: [{path: data.a, value: b}]}".to_owned(),
            "must not be a Secret",
        ),
    ] {
        let problems = problems_of(&workload);
        assert!(problems.contains(expected), "{workload}: {problems}");
    }
}

#[test]
fn rule_50_object_of_removed_member_is_withdrawn() {
    let mut sim = on_hub(2);
    sim.run_to_completion();
    sim.delete_member("m02");
    sim.decide();
    assert_eq!(
        sim.assignments["m02"].spec.intent,
        Intent::Withdraw,
        "the hub's agent can still receive the withdrawal"
    );
    sim.run_to_completion();
    assert_eq!(sim.assignments.keys().collect::<Vec<_>>(), ["m01"]);
}
