use kube::ResourceExt as _;
use serde_json::json;

use super::*;
use crate::testing::objects::{checkout, config_map, nested_maps, set};

fn unreadable(metadata: &str) -> HubRollout {
    let json = format!(r#"{{"metadata": {metadata}, "spec": 7, "status": {{"run": 3}}}}"#);
    let item = RawObject::from_json(&json).unwrap();
    let problem = item.parse::<ClusterScopeRollout>().unwrap_err();
    HubRollout::unreadable(&item, problem)
}

fn metadata() -> ObjectMeta {
    ObjectMeta { generation: Some(4), ..ObjectMeta::default() }
}

#[test]
fn unreadable_rollout_is_invalid_and_keeps_finalizer_and_status() {
    let metadata = format!(r#"{{"name": "r", "uid": "u", "resourceVersion": "7", "finalizers": ["{FINALIZER}"]}}"#);
    let rollout = unreadable(&metadata);
    let DesiredState::Invalid { problems, .. } = rollout.desired() else { panic!("{:?}", rollout.desired()) };
    assert_eq!(problems[0].field, "spec");
    assert_eq!((rollout.name_any(), rollout.has_finalizer()), ("r".to_owned(), true));
    assert_eq!((rollout.status.as_ref().unwrap().run, rollout.targets()), (3, Vec::new()));
}

#[test]
fn deleting_rollout_is_deleted_regardless_of_spec() {
    let rollout = unreadable(
        r#"{"name": "r", "uid": "u", "resourceVersion": "7", "generation": 5, "deletionTimestamp": "2026-01-01T00:00:00Z"}"#,
    );
    assert!(matches!(rollout.desired(), DesiredState::Deleted { generation: 5 }));
}

#[test]
fn validation_panic_only_invalidates_the_object() {
    let found = desired(&metadata(), || panic!("simulated parser panic"));
    let DesiredState::Invalid { problems, generation: 4 } = found else { panic!("{found:?}") };
    assert!(problems[0].message.contains("revert the latest change"), "{}", problems[0]);
}

#[test]
fn query_that_panics_parser_is_reported() {
    let object = json!({
        "apiVersion": "rollout.example.com/v1alpha1",
        "kind": "ClusterScopeRollout",
        "metadata": {"name": "poison", "uid": "u", "generation": 1},
        "spec": {
            "targetClusters": ["prod-us-east"],
            "rolloutStrategy": {"canary": {"steps": [{"setWeight": 100}]}},
            "analysis": {"metrics": [{"name": "x", "query": "up offset 1e30", "condition": "value < 1"}]},
        },
    });
    let rollout = HubRollout::new(serde_json::from_value(object).unwrap());
    let mut settings = GateSettings { sources: vec!["central".to_owned()], ..GateSettings::default() };
    let DesiredState::Invalid { problems, .. } = rollout.desired_with(&settings) else { panic!("{rollout:?}") };
    assert_eq!(problems[0].field, "spec.analysis.metrics[0].query");
    settings.query_languages.insert("central".to_owned(), crds::QueryLanguage::MetricsQl);
    assert!(rollout.desired_with(&settings).rollout().is_some(), "the source decides about another dialect");
}

#[test]
fn rule_54_each_stage_is_checked_in_the_language_of_its_source() {
    let stage = |name: &str| {
        let metrics = json!([{"name": "x", "query": "up offset 1e30", "condition": "value < 1"}]);
        let analysis = json!({"prometheus": {"source": name}, "metrics": metrics});
        json!({"name": name, "targetClusters": [name], "soak": 60, "analysis": analysis})
    };
    let strategy = json!({"canary": null, "stages": [stage("m1"), stage("m2")]});
    let rollout = HubRollout::new(checkout(&json!({"spec": {"rolloutStrategy": strategy}})));
    let mut settings = GateSettings::default();
    settings.query_languages.insert("m1".to_owned(), crds::QueryLanguage::MetricsQl);
    let DesiredState::Invalid { problems, .. } = rollout.desired_with(&settings) else { panic!("{rollout:?}") };
    assert_eq!(problems[0].field, "spec.rolloutStrategy.stages[1].analysis.metrics[0].query");
}

#[test]
fn oversized_stages_are_named_before_parsing() {
    let spec = json!({"rolloutStrategy": {"stages": ["x".repeat(600_000)]}});
    assert_eq!(check_spec_size(&spec.to_string()).unwrap().field, "spec.rolloutStrategy.stages");
}

/// Reads and validates a rollout with this manifest.
fn with_manifest(manifest: &serde_json::Value) -> HubRollout {
    let patch = json!({"metadata": {"resourceVersion": "7"}, "spec": {"workload": null, "manifests": [manifest]}});
    let item = RawObject::from_json(&serde_json::to_string(&checkout(&patch)).unwrap()).unwrap();
    HubRollout::read(&item).unwrap().validated()
}

#[test]
fn invalid_rollout_keeps_scopes_and_hash_but_no_spec() {
    let long_key = json!({"k".repeat(50_000): vec![json!({"aRef": {"uid": "u".repeat(100)}}); 1_000]});
    let mut hashes = std::collections::BTreeSet::new();
    for value in [nested_maps(5_000), nested_maps(700), nested_maps(280), "x".repeat(300_000).into(), long_key] {
        let rollout = with_manifest(&set(config_map("red"), "x", value));
        assert!(matches!(rollout.desired(), DesiredState::Invalid { generation: 1, .. }) && !rollout.is_unreadable());
        assert_eq!((rollout.scopes().to_string(), rollout.has_finalizer()), ("namespaces shop".to_owned(), true));
        assert!(hashes.insert(rollout.hash().hash.clone()));
        assert!(format!("{rollout:?}").len() < 50_000, "the debug output shows everything that is kept");
    }
}

#[test]
fn valid_rollout_keeps_its_manifests_as_json() {
    // The densest realistic payload: a schema of 190 KiB with short names and no descriptions.
    let properties: serde_json::Map<_, _> =
        (0..7_200).map(|number| (format!("f{number:05}"), json!({"type": "string"}))).collect();
    let manifest = set(config_map("red"), "spec.properties", properties);
    let rollout = with_manifest(&manifest);
    let payload = rollout.desired().rollout().unwrap().payload.as_ref().unwrap();
    let json = rollout.manifests(payload.content.manifests().unwrap()).unwrap().get();
    assert!(json.len() > 189 * 1024);
    assert_eq!(json, json!([manifest]).to_string());
}

#[test]
fn rule_81_only_the_version_annotations_reach_validation() {
    let item = |version: &str| {
        let annotations = json!({VERSION_ANNOTATION: version, COMMIT_ANNOTATION: "x".repeat(9_000), "other": "x"});
        let manifest =
            |name: &str| set(config_map(name), "metadata.annotations", json!({crds::VARIANTS_ANNOTATION: name}));
        let variants = json!([{"name": "a", "clusterSelector": {"matchLabels": {"env": "a"}}}, {"name": "b"}]);
        let object = checkout(&json!({
            "metadata": {"resourceVersion": "1", "annotations": annotations},
            "spec": {"workload": null, "manifests": [manifest("a"), manifest("b")], "variants": variants},
        }));
        RawObject::from_json(&json!(object).to_string()).unwrap()
    };
    let rollout = HubRollout::read_new_generation(&item("1.2"), None).unwrap().validated();
    assert_eq!(rollout.desired().rollout().unwrap().payload.as_ref().unwrap().content.info.version, "1.2");
    assert_eq!((rollout.annotations().len(), rollout.objects().len()), (1, 1));
    assert!(rollout.with_metadata_and_status(&item("1.2")).is_some());
    assert!(rollout.with_metadata_and_status(&item("1.3")).is_none(), "a new version is validated again");
}
