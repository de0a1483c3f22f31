//! Rules 2, 14, 17 and 45 with single fields of an object as payload: whatever its kind, it goes out, is judged and goes
//! back as images do.

use crds::{AssignedManifests, Intent, Phase};
use rollout_core::{HubMember, Reachability, preview};

use crate::world::{Spec, World};

const APPLICATION: &str = "apiVersion: argoproj.io/v1alpha1, kind: Application, namespace: argocd, name: checkout";
const CLONE_SET: &str = "apiVersion: apps.kruise.io/v1alpha1, kind: CloneSet, namespace: shop, name: checkout";

fn revision(tag: &str) -> String {
    format!("{{{APPLICATION}, set: [{{path: spec.source.targetRevision, value: {tag}}}]}}")
}

fn fleet(members: usize, workload: &str) -> World {
    let spec = Spec::selecting("[{setWeight: 50, pause: 60}]").with(|spec| {
        spec.workload = Some(workload.to_owned());
        spec.max_concurrency = Some("'100%'".to_owned());
    });
    World::fleet(members, spec)
}

/// All that is wrong with this workload, as text.
fn wrong(workload: &str) -> String {
    let problems = fleet(1, workload).rollout().err().cloned().unwrap_or_default();
    problems.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
}

fn assigned<'a>(world: &'a World, member: &str) -> &'a AssignedManifests {
    world.assignments[member].spec.manifests.as_ref().unwrap()
}

#[test]
fn semantics_14_fields_of_any_kind_go_out_and_back_to_what_each_member_had() {
    let mut world = fleet(2, &revision("v2"));
    world.decide();
    let fields = assigned(&world, "m01").fields.as_ref().unwrap();
    assert_eq!(fields.object.to_string(), "Application argocd/checkout");
    assert_eq!(fields.set[0].to_string(), "spec.source.targetRevision=v2");
    world.finish();
    let v2 = world.agents["m01"].objects.clone();
    assert_eq!(world.phase(), Phase::Succeeded);
    world.agents.get_mut("m02").unwrap().cursed = true;
    world.edit(|spec| spec.workload = Some(revision("v3")));
    world.finish();
    assert_eq!(world.phase(), Phase::RolledBack);
    assert!(world.agents.values().all(|agent| agent.objects == v2), "both have v2 again");
    let back = &world.assignments["m01"].spec;
    assert_eq!(back.intent, Intent::Return);
    assert!(back.manifests.as_ref().unwrap().fields.is_some(), "its agent knows that the object has to be there");
}

/// Objects on the hub that stand for these members, whose own agents nobody ever heard.
fn on_hub(members: usize) -> World {
    let name = "name: 'checkout-{{cluster}}', location: Hub";
    let workload = revision("v2").replace("name: checkout", name);
    let mut world = fleet(members, &workload);
    let facts = world.members["m01"].clone();
    world.hub.member = Some(HubMember { name: "hub".to_owned(), facts });
    for name in world.members.clone().keys() {
        let member = world.members.get_mut(name).unwrap();
        (member.reachable, member.uploaded, member.api_level) = (Reachability::Unreachable, false, 1);
    }
    world
}

#[test]
fn semantics_50_the_hubs_own_agent_speaks_for_members_whose_objects_are_there() {
    let mut world = on_hub(2);
    world.decide();
    let spec = &world.assignments["m01"].spec;
    let stands_for = spec.stands_for.as_ref().unwrap();
    assert_eq!((stands_for.member.as_str(), stands_for.name.as_str()), ("m01", "checkout-{{cluster}}"));
    world.finish();
    assert_eq!(world.phase(), Phase::Succeeded);
    world.hub.member.as_mut().unwrap().facts.reachable = Reachability::Unreachable;
    world.edit(|spec| spec.workload = spec.workload.as_ref().map(|workload| workload.replace("v2", "v3")));
    world.finish();
    assert_eq!(world.reason(), "MemberUnreachable");
    let status = world.status.waiting_on.as_ref().unwrap();
    assert!(status.message.starts_with("1 member unreachable: hub;"), "{status:?}");
}

#[test]
fn semantics_50_an_object_for_each_member_has_the_members_name() {
    let named = |name: &str| revision("v2").replace("name: checkout", name);
    assert_eq!(wrong(&named("name: '{{cluster}}.checkout', location: Hub")), "");
    for name in ["name: checkout, location: Hub", "name: 'checkout-{{cluster}}'"] {
        assert!(wrong(&named(name)).contains("must have {{cluster}} with location: Hub"), "{name}");
    }
    let long = format!("name: '{}{{{{cluster}}}}', location: Hub", "x.".repeat(100));
    assert!(wrong(&named(&long)).contains("at most 253 characters"), "with the longest name of a member");
}

#[test]
fn semantics_02_images_of_other_kinds_have_overrides_too() {
    let mut world = fleet(2, &format!("{{{CLONE_SET}, images: {{app: 'shop:v2'}}}}"));
    let east = "[{clusterSelector: {matchLabels: {rollout.example.com/member: m02}}, images: {app: 'east/shop:v2'}}]";
    world.edit(|spec| spec.overrides = Some(east.to_owned()));
    let rollout = std::sync::Arc::clone(world.rollout().as_ref().unwrap());
    let plan = preview(&world.state, &rollout, &world.inputs());
    let told: Vec<&str> = plan.delivers.iter().map(|one| one.objects[0].patches[0].as_str()).collect();
    let path = "spec.template.spec.containers[name=app].image";
    assert_eq!(told, [format!("{path}=shop:v2"), format!("{path}=east/shop:v2")]);
    world.finish();
    assert_eq!(world.phase(), Phase::Succeeded);
    assert_ne!(world.agents["m01"].objects, world.agents["m02"].objects);
}

#[test]
fn semantics_45_fields_are_checked_one_by_one() {
    let set = |path: &str| format!("{{{APPLICATION}, set: [{{path: '{path}', value: x}}]}}");
    for sound in
        ["spec.source.targetRevision", "data.a", r#"metadata.annotations["example.com/team"]"#, "metadata.labels.team"]
    {
        assert_eq!(wrong(&set(sound)), "", "{sound}");
    }
    for (path, expected) in [
        ("spec..a", "must be as in"),
        ("spec.containers[name=app]", "must go on to a field"),
        ("status.a", "must not be of apiVersion"),
        ("kind", "must not be of apiVersion"),
        ("metadata.name", "must not be of apiVersion"),
        ("metadata.labels", "must not be of apiVersion"),
    ] {
        let said = wrong(&set(path));
        assert!(said.starts_with("spec.workload.set[0].path") && said.contains(expected), "{path}: {said}");
    }
    let both = |more: &str| format!("{{{CLONE_SET}, images: {{app: a}}, set: [{more}]}}");
    for (workload, expected) in [
        (both("{path: spec.template, value: {}}"), "must not be there twice"),
        (both("{path: 'spec.template.spec.containers[name=app].image', value: b}"), "must not be there twice"),
        (both("{path: spec.a, value: {}}, {path: spec.a.b, value: 1}"), "must not be there twice"),
        (format!("{{{CLONE_SET}}}"), "must name 1 to 32 containers"),
        ("{kind: Job, namespace: shop, name: a, images: {app: a}}".to_owned(), "needs its apiVersion, too"),
        (
            "{apiVersion: v1, kind: Secret, namespace: shop, name: a, set: [{path: data.a, value: b}]}".to_owned(),
            "no Secret",
        ),
    ] {
        let said = wrong(&workload);
        assert!(said.contains(expected), "{workload}: {said}");
    }
}

#[test]
fn semantics_50_the_object_of_a_removed_member_is_let_go_like_any_other() {
    let mut world = on_hub(2);
    world.finish();
    world.delete_member("m02");
    world.decide();
    assert_eq!(world.assignments["m02"].spec.intent, Intent::Withdraw, "the hub's agent is there to be told");
    world.finish();
    assert_eq!(world.assignments.keys().collect::<Vec<_>>(), ["m01"]);
}
