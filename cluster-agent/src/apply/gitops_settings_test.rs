use serde_json::json;

use super::*;

fn parse(text: &str) -> Value {
    crds::yaml::from_str(text).unwrap()
}

/// Checks a change that sets the `requested` spec, after which the object has the `next` spec.
fn check(kind: &str, requested: &str, next: &str) -> Result<(), Obstacle> {
    let group = match kind {
        "Application" => "argoproj.io",
        "HelmRelease" => "helm.toolkit.fluxcd.io",
        "Kustomization" => "kustomize.toolkit.fluxcd.io",
        "CronJob" => "batch",
        _ => flux::SOURCE_GROUP,
    };
    let [requested, next] = &[requested, next].map(|spec| parse(&format!("{{kind: {kind}, spec: {{{spec}}}}}")));
    Change { object: &ObjectRef::in_group(group, kind, "shop", "web"), requested, next, deadline_seconds: 1200 }
        .check_spec()
}

fn overridden(field: &str, by: &str) -> Result<(), Obstacle> {
    Err(Obstacle::Overridden { field: field.to_owned(), by: by.to_owned() })
}

#[test]
fn rule_13_application_must_sync_the_source_that_changes() {
    let source = "source: {targetRevision: v2}";
    for (other_fields, expected) in [
        ("syncPolicy: {automated: {}}", Ok(())),
        ("syncPolicy: {automated: {enabled: true}}, sources: []", Ok(())),
        ("syncPolicy: {}", Err(Obstacle::NotAutomated)),
        ("syncPolicy: {automated: {enabled: false}}", Err(Obstacle::AutomationDisabled)),
        ("syncPolicy: {automated: {}}, sources: [{}]", overridden("spec.source", "spec.sources")),
        ("syncPolicy: {automated: {}}, sourceHydrator: {}", overridden("spec.source", "spec.sourceHydrator")),
    ] {
        assert_eq!(check("Application", source, &format!("{source}, {other_fields}")), expected, "{other_fields}");
    }
    assert_eq!(check("Application", "project: shop", source), Ok(()));
    let hydrated = check("Application", "sourceHydrator: {}", "sourceHydrator: {hydrateTo: {}}");
    assert_eq!(hydrated, Err(Obstacle::HydratedElsewhere));

    let object = &ObjectRef::in_group("argoproj.io", "Application", "shop", "web");
    for (skip, expected) in [("True", Err(Obstacle::Skipped)), ("false", Ok(()))] {
        let next = &json!({"metadata": {"annotations": {SKIP_RECONCILE_ANNOTATION: skip}},
                           "spec": {"source": {}, "syncPolicy": {"automated": {}}}});
        assert_eq!(Change { object, requested: next, next, deadline_seconds: 60 }.check_spec(), expected);
    }
}

#[test]
fn rule_13_flux_must_use_the_reference_that_changes() {
    for (kind, field, other, is_overridden) in [
        ("GitRepository", "tag", "branch", false),
        ("GitRepository", "tag", "semver", true),
        ("GitRepository", "tag", "name", true),
        ("GitRepository", "name", "commit", true),
        ("GitRepository", "branch", "tag", true),
        ("GitRepository", "commit", "branch", false),
        ("OCIRepository", "tag", "semver", true),
        ("OCIRepository", "semver", "digest", true),
        ("OCIRepository", "digest", "tag", false),
    ] {
        let next = format!("ref: {{{field}: a, {other}: b}}");
        let expected =
            if is_overridden { overridden(&format!("spec.ref.{field}"), &format!("spec.ref.{other}")) } else { Ok(()) };
        assert_eq!(check(kind, &format!("ref: {{{field}: a}}"), &next), expected, "{kind} {next}");
        assert_eq!(check(kind, &next, &next), Ok(()), "the rollout sets both");
    }
    assert_eq!(check("OCIRepository", "ref: {tag: a}", "ref: {tag: a, semver: ''}"), Ok(()));
}

#[test]
fn rule_13_helm_release_must_use_the_version_that_changes() {
    let version = "chart: {spec: {version: '2'}}";
    let from = |kind| format!("chart: {{spec: {{version: '2', sourceRef: {{kind: {kind}}}}}}}");
    let ignored = |kind: &str| {
        Err(Obstacle::VersionIgnored { kind: kind.to_owned(), field: "spec.chart.spec.version".to_owned() })
    };
    for (next, expected) in [
        (from("HelmRepository"), Ok(())),
        (from("GitRepository"), ignored("GitRepository")),
        ("chart: {kind: OCIRepository, spec: {version: '2'}}".to_owned(), ignored("OCIRepository")),
        (format!("{version}, chartRef: {{}}"), overridden("spec.chart", "spec.chartRef")),
    ] {
        assert_eq!(check("HelmRelease", version, &next), expected, "{next}");
    }
}

#[test]
fn rule_13_flux_object_may_be_suspended_only_by_the_rollout() {
    for kind in ["GitRepository", "Bucket", "Kustomization", "HelmRelease"] {
        assert_eq!(check(kind, "interval: 1m", "suspend: true"), Err(Obstacle::Suspended));
        assert_eq!(check(kind, "suspend: true", "suspend: true"), Ok(()));
    }
    assert_eq!(check("CronJob", "schedule: a", "suspend: true"), Ok(()));
}

#[test]
fn rule_13_health_check_of_a_kustomization_must_not_outlast_the_deadline() {
    for (spec, is_refused) in [
        ("wait: true, interval: 1h0m0s", true),
        ("healthChecks: [{}], interval: 1m, timeout: 0.5h", true),
        ("wait: true, interval: 1h, timeout: 20m", false),
        ("wait: true, interval: 20m30s", false),
        ("interval: 1h", false),
    ] {
        let result = check("Kustomization", "path: v2", spec);
        assert_eq!(matches!(result, Err(Obstacle::LongHealthCheck { .. })), is_refused, "{spec}");
    }
}

#[test]
fn rule_13_source_needs_a_consumer_that_deploys_each_revision() {
    let object = |kind: &str, spec: &str| {
        parse(&format!("{{kind: {kind}, metadata: {{namespace: shop, name: web}}, spec: {{{spec}}}}}"))
    };
    let reference = "sourceRef: {kind: GitRepository, name: web}";
    let active = object("Kustomization", reference);
    let suspended = object("Kustomization", &format!("{reference}, suspend: true"));
    let chart = |strategy| object("HelmChart", &format!("{reference}, reconcileStrategy: {strategy}"));
    let release = object("HelmRelease", "chartRef: {kind: HelmChart, name: web}");
    for (consumers, expected) in [
        (vec![], Err(Obstacle::NoConsumer)),
        (vec![chart("Revision")], Err(Obstacle::NoConsumer)),
        (vec![suspended.clone()], Err(Obstacle::SuspendedConsumer("Kustomization shop/web".to_owned()))),
        (vec![suspended, active.clone()], Ok(())),
        (vec![chart("Revision"), release.clone()], Ok(())),
        (
            vec![active, chart("ChartVersion"), release],
            Err(Obstacle::ChartVersionStrategy("HelmRelease shop/web".to_owned())),
        ),
    ] {
        assert_eq!(check_consumers(&object("GitRepository", ""), &consumers), expected, "{consumers:?}");
    }
}
