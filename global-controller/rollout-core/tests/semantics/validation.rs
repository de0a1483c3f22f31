//! Validation parses an object once and reports all of its problems together.

use crds::{ClusterScopeRollout, IntOrPercent};
use rollout_core::{Problem, Rollout, Weight, validate};

use crate::simulation::{Spec, secs};

/// A reference manifest that must remain valid verbatim.
const FRAGMENT: &str = r#"
apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {name: fragment, uid: u1}
spec:
  targetClusters: ["prod-us-east", "prod-us-west"]
  rolloutStrategy:
    canary:
      steps:
      - setWeight: 10
        pause: 300
      - setWeight: 50
"#;

fn parse(yaml: &str) -> Result<Rollout, Vec<Problem>> {
    validate(&crds::yaml::from_str::<ClusterScopeRollout>(yaml).unwrap())
}

/// Returns the invalid fields of a single-target spec after `edit` is applied.
pub fn invalid_fields(edit: impl FnOnce(&mut Spec)) -> Vec<String> {
    match Spec::new(&["m1"], "[{setWeight: 100}]").with(edit).validate() {
        Ok(_) => Vec::new(),
        Err(problems) => problems.into_iter().map(|problem| problem.field).collect(),
    }
}

/// Returns the invalid fields of this workload, given as YAML.
fn invalid_workload_fields(workload: &str) -> Vec<String> {
    match parse(&format!("{FRAGMENT}  workload: {workload}\n")) {
        Ok(_) => Vec::new(),
        Err(problems) => problems.into_iter().map(|problem| problem.field).collect(),
    }
}

#[test]
fn rule_03_reference_manifest_is_accepted_verbatim() {
    let rollout = parse(FRAGMENT).unwrap();
    assert_eq!(rollout.targets, ["prod-us-east", "prod-us-west"]);
    let steps: Vec<(u8, u32)> =
        rollout.pipeline.stages[0].steps.iter().map(|step| (step.weight.percent(), step.pause_seconds)).collect();
    assert_eq!(steps, [(10, 300), (50, 0)]);
    assert_eq!((rollout.payload, rollout.selectors.first(), rollout.paused), (None, None, false));
}

#[test]
fn rule_10_and_12_defaults_match_the_rules() {
    let rollout = parse(FRAGMENT).unwrap();
    assert_eq!(rollout.pipeline.stages[0].soak_seconds, 300, "the longest pause");
    assert_eq!(rollout.pipeline.stages[0].max_concurrency, IntOrPercent::Percent(10));
    assert_eq!(rollout.failures, rollout_core::FailureRules::default());
    assert_eq!(rollout.failures.progress_deadline_seconds, 600);
}

#[test]
fn metadata_is_copied() {
    let rollout = Spec::new(&["m1"], "[{setWeight: 100}]").validate().unwrap();
    assert_eq!((rollout.name.as_str(), rollout.uid.as_str(), rollout.generation), ("checkout", "11e8-b0a7", 1));
    assert_eq!(rollout.created_at, crate::simulation::START - secs(60));
}

#[test]
fn all_problems_are_reported_together_with_field_value_and_remedy() {
    let problems = Spec::new(&["m1", "M2", "m1"], "[{setWeight: 50}, {setWeight: 0, pause: -1}]")
        .with(|spec| spec.max_concurrency = Some("0".to_owned()))
        .validate()
        .unwrap_err();
    let texts: Vec<String> = problems.iter().map(ToString::to_string).collect();
    assert_eq!(
        texts,
        [
            "spec.targetClusters[1]: \"M2\": must be a DNS label of 1 to 63 characters: a-z, 0-9 and -",
            "spec.targetClusters[2]: \"m1\": must not be listed more than once",
            "spec.rolloutStrategy.canary.steps[1].setWeight: \"0\": must be 1 to 100",
            "spec.rolloutStrategy.canary.steps[1].setWeight: \"0\": must not decrease from one step to the next",
            "spec.rolloutStrategy.canary.steps[1].pause: \"-1\": must be 0 to 2592000",
            "spec.rolloutStrategy.maxConcurrency: \"0\": must be 1 to 100000, or \"1%\" to \"100%\"",
        ]
    );
}

#[test]
fn rule_08_empty_selector_is_rejected_with_a_remedy() {
    let problems = Spec::selecting("[{setWeight: 100}]")
        .with(|spec| spec.selector = Some("{}".to_owned()))
        .validate()
        .unwrap_err();
    assert_eq!(problems.len(), 1);
    assert_eq!(problems[0].field, "spec.clusterSelector");
    assert!(problems[0].message.contains("{key: rollout.example.com/member, operator: Exists}"), "{problems:?}");
}

#[test]
fn rollout_without_targets_or_selector_is_rejected() {
    assert_eq!(invalid_fields(|spec| spec.targets.clear()), ["spec.targetClusters"]);
}

#[test]
fn selector_values_must_match_the_operator() {
    let field = "spec.clusterSelector.matchExpressions[0].values";
    for (expression, valid) in [
        ("{key: region, operator: In, values: [east]}", true),
        ("{key: region, operator: NotIn, values: []}", false),
        ("{key: region, operator: Exists}", true),
        ("{key: region, operator: DoesNotExist, values: [east]}", false),
    ] {
        let found = invalid_fields(|spec| spec.selector = Some(format!("{{matchExpressions: [{expression}]}}")));
        assert_eq!(found.is_empty(), valid, "{expression}");
        assert!(found.iter().all(|found| found == field), "{found:?}");
    }
}

#[test]
fn rule_45_list_lengths_are_limited() {
    let targets = |count: usize| (0..count).map(|number| format!("m{number}")).collect::<Vec<_>>();
    assert_eq!(invalid_fields(|spec| spec.targets = targets(512)), [""; 0]);
    assert_eq!(invalid_fields(|spec| spec.targets = targets(513)), ["spec.targetClusters"]);
    let steps = |count: usize| format!("[{}]", "{setWeight: 7}, ".repeat(count));
    assert_eq!(invalid_fields(|spec| spec.steps = steps(32)), [""; 0]);
    for count in [0, 33] {
        assert_eq!(invalid_fields(|spec| spec.steps = steps(count)), ["spec.rolloutStrategy.canary.steps"]);
    }
    let labels = |count: usize| (0..count).map(|number| format!("l{number}: x, ")).collect::<Vec<_>>().concat();
    let selector = |count| Some(format!("{{matchLabels: {{{}}}}}", labels(count)));
    assert_eq!(invalid_fields(|spec| spec.selector = selector(32)), [""; 0]);
    assert_eq!(invalid_fields(|spec| spec.selector = selector(33)), ["spec.clusterSelector"]);
}

#[test]
fn numbers_are_range_checked() {
    let steps = "spec.rolloutStrategy.canary.steps[0]";
    for (pause, valid) in [(0, true), (2_592_000, true), (2_592_001, false), (-1, false)] {
        let expected = if valid { vec![] } else { vec![format!("{steps}.pause")] };
        assert_eq!(invalid_fields(|spec| spec.steps = format!("[{{setWeight: 1, pause: {pause}}}]")), expected);
        let expected = if valid { vec![] } else { vec!["spec.rolloutStrategy.canary.soak".to_owned()] };
        assert_eq!(invalid_fields(|spec| spec.soak_seconds = Some(pause)), expected);
    }
    for (seconds, valid) in [(0, false), (1, true), (86_400, true), (86_401, false)] {
        assert_eq!(invalid_fields(|spec| spec.deadline_seconds = Some(seconds)).is_empty(), valid, "{seconds}");
    }
    for (limit, valid) in
        [("1", true), ("100000", true), ("100001", false), ("'0%'", false), ("'1%'", true), ("'100%'", true)]
    {
        assert_eq!(invalid_fields(|spec| spec.max_concurrency = Some(limit.to_owned())).is_empty(), valid, "{limit}");
    }
    for (weight, valid) in [(0, false), (1, true), (100, true), (101, false), (356, false), (-100, false)] {
        assert_eq!(
            invalid_fields(|spec| spec.steps = format!("[{{setWeight: {weight}}}]")).is_empty(),
            valid,
            "{weight}"
        );
    }
}

#[test]
fn workload_is_validated_by_field() {
    let image = "images: {app: 'shop:v2'}";
    for (workload, expected) in [
        (format!("{{kind: DaemonSet, namespace: shop, name: log.agent, {image}}}"), vec![]),
        (format!("{{kind: Deployment, namespace: Shop, name: a, {image}}}"), vec!["spec.workload.namespace"]),
        (format!("{{kind: Deployment, namespace: shop, name: a..b, {image}}}"), vec!["spec.workload.name"]),
        (
            format!("{{kind: Deployment, namespace: shop, name: {}, {image}}}", "a".repeat(254)),
            vec!["spec.workload.name"],
        ),
        ("{kind: Deployment, namespace: shop, name: a, images: {}}".to_owned(), vec!["spec.workload.images"]),
        (
            "{kind: Deployment, namespace: shop, name: a, images: {A_b: x}}".to_owned(),
            vec!["spec.workload.images (key)"],
        ),
        (
            "{kind: Deployment, namespace: shop, name: a, images: {app: ''}}".to_owned(),
            vec!["spec.workload.images.app"],
        ),
        (
            "{kind: Deployment, namespace: shop, name: a, images: {app: 'a b'}}".to_owned(),
            vec!["spec.workload.images.app"],
        ),
        (
            format!("{{kind: Deployment, namespace: shop, name: a, images: {{app: {}}}}}", "x".repeat(513)),
            vec!["spec.workload.images.app"],
        ),
    ] {
        assert_eq!(invalid_workload_fields(&workload), expected, "{workload}");
    }
    let images = |count: usize| (0..count).map(|number| format!("c{number}: x, ")).collect::<Vec<_>>().concat();
    for (count, valid) in [(32, true), (33, false)] {
        let workload = format!("{{kind: Deployment, namespace: shop, name: a, images: {{{}}}}}", images(count));
        assert_eq!(invalid_workload_fields(&workload).is_empty(), valid, "{count} images");
    }
}

#[test]
fn object_without_name_or_uid_is_rejected() {
    let problems = parse(&FRAGMENT.replace("{name: fragment, uid: u1}", "{}")).unwrap_err();
    let fields: Vec<&str> = problems.iter().map(|problem| problem.field.as_str()).collect();
    assert_eq!(fields, ["metadata.name", "metadata.uid"]);
}

#[test]
fn rule_09_weight_is_1_to_100_also_when_deserialized() {
    for (percent, total, members) in
        [(1, 1, 1), (1, 1000, 10), (10, 11, 2), (50, 3, 2), (99, 100, 99), (100, 7, 7), (1, 0, 0)]
    {
        assert_eq!(Weight::try_from(percent).unwrap().of(total), members, "{percent}% of {total}");
    }
    assert_eq!(serde_json::from_str::<Weight>("7").unwrap().percent(), 7);
    let error = serde_json::from_str::<Weight>("101").unwrap_err().to_string();
    assert!(error.starts_with("invalid weight 101: must be 0 to 100"), "{error}");
}
