//! Rule 81: a version names what its revision changes, and differs from the others.

use crds::ActionKind;

use crate::simulation::Simulation;
use crate::simulation::stages::staged;

fn fleet() -> Simulation {
    staged("dev1 eu1", &[("dev", "soak: 30"), ("eu", "")])
}

fn set_images(sim: &mut Simulation, app: &str, proxy: &str) {
    let images = format!("{{app: 'shop:{app}', proxy: 'envoy:{proxy}'}}");
    let workload = format!("{{kind: Deployment, namespace: shop, name: checkout, images: {images}}}");
    sim.edit(|spec| spec.workload = Some(workload));
}

/// Releases a chart of one object, and returns its version.
fn release_chart(sim: &mut Simulation, chart: &str, object: &str) -> String {
    sim.edit(|spec| {
        spec.declared_version = Some(chart.to_owned());
        spec.manifests = Some(format!("[{{metadata: {{namespace: shop, name: checkout}}, {object}}}]"));
    });
    sim.run_to_completion();
    sim.status.version.clone()
}

#[test]
fn rule_81_version_is_the_tag_of_the_container_that_changed() {
    let mut sim = fleet();
    for (app, proxy, expected) in
        [("v2", "1.30", "v2"), ("v2", "1.31", "1.31"), ("v3", "1.32", "1.32,v3"), ("v2", "1.31", "1.31")]
    {
        set_images(&mut sim, app, proxy);
        sim.run_to_completion();
        assert_eq!(sim.status.version, expected);
        assert_eq!(sim.state.history.payloads[sim.status.revision.as_ref().unwrap()].info.version, expected);
    }
}

#[test]
fn rule_81_queued_revision_has_its_version_before_it_starts() {
    let mut sim = fleet();
    sim.edit(|spec| spec.queue = true);
    set_images(&mut sim, "v2", "1.30");
    sim.settle();
    set_images(&mut sim, "v2", "1.31");
    sim.settle();
    let versions: Vec<_> = sim.status.revisions.iter().map(|one| one.info.version.as_str()).collect();
    assert_eq!((sim.status.version.as_str(), versions), ("v2", vec!["v2", "1.31"]));
}

#[test]
fn rule_81_chart_is_named_after_its_version_only_if_that_is_new() {
    let deployment = |tag: &str, replicas: u32| {
        let pod = format!("{{spec: {{containers: [{{image: 'envoy:1.30'}}, {{image: 'shop:{tag}'}}]}}}}");
        format!("apiVersion: apps/v1, kind: Deployment, spec: {{replicas: {replicas}, template: {pod}}}")
    };
    let release = |tag: &str, replicas: u32| {
        let values = format!("{{replicas: {replicas}, image: {{tag: {tag}}}}}");
        format!("apiVersion: helm.toolkit.fluxcd.io/v2, kind: HelmRelease, spec: {{values: {values}}}")
    };
    for object in [&deployment as &dyn Fn(&str, u32) -> String, &release] {
        let mut sim = staged("dev1", &[("dev", "")]);
        assert_eq!(release_chart(&mut sim, "1.0.0", &object("v1", 1)), "1.0.0");
        assert_eq!(release_chart(&mut sim, "1.0.0", &object("v2", 1)), "v2");
        let scaled = release_chart(&mut sim, "1.0.0", &object("v2", 2));
        assert_eq!(scaled, format!("v2+{}", sim.status.revision.as_ref().unwrap().short()));
        assert_eq!(release_chart(&mut sim, "1.1.0", &object("v3", 2)), "1.1.0");
        assert_eq!(release_chart(&mut sim, "1.1.0", &object("v4", 2)), "v4");

        let revision = sim.status.revision.clone().unwrap();
        sim.submit_action_with(ActionKind::Rollback, |spec| spec.revision = revision);
        sim.run_to_completion();
        assert_eq!(sim.status.version_summary, "1.1.0 (v4 rolled back)");
    }
}
