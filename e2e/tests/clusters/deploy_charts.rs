//! The charts render objects that a real API server accepts.

use crate::common::{assets, cluster};
use e2e::bases;
use e2e::control_plane::Role;
use e2e::harness::TestFolder;
use e2e::playground::charts;

const NAMESPACE: &str = "apiVersion: v1\nkind: Namespace\nmetadata:\n  name: rollout-system\n---\n";
const MEMBER_VALUES: [&str; 6] = [
    "--set",
    "member.name=prod-us-east",
    "--set",
    "hub.urls={https://rollout.example.com:7443}",
    "--set",
    "failures.logLines=3",
];

#[tokio::test(flavor = "multi_thread")]
async fn every_object_of_both_charts_is_accepted() {
    let folder = TestFolder::new("charts").unwrap();
    let assets = assets().await;
    let cluster = cluster(&folder, "cluster", Role::Hub).await;
    for (chart, values) in [("rollout-hub", &[][..]), ("rollout-member", &MEMBER_VALUES[..])] {
        let manifests = charts::template(&assets, chart, values).await.unwrap();
        let arguments = ["apply", "--server-side", "-f", "-"];
        let output = cluster.kubectl().run_with_input(&arguments, &format!("{NAMESPACE}{manifests}")).await.unwrap();
        assert!(output.success, "{chart}: {}", output.stderr);
        assert!(!output.stderr.contains("Warning"), "{chart}: {}", output.stderr);
        assert!(output.stdout.contains("serverside-applied"), "{chart}: {}", output.stdout);
    }
    cluster.stop().await;
}

#[tokio::test]
async fn the_member_chart_says_what_it_must_be_told_when_others_make_the_certificate() {
    let assets = assets().await;
    let values = ["--set", "tls.secretName=mine"];
    let error = charts::template(&assets, "rollout-member", &values).await.unwrap_err().to_string();
    assert!(error.contains("member.name is required with tls.secretName"), "{error}");
}

#[tokio::test]
async fn the_bases_for_kustomize_say_what_the_charts_say() {
    let assets = assets().await;
    for (file, text) in bases::files(&assets).await.unwrap() {
        let there = std::fs::read_to_string(&file).unwrap_or_default();
        assert!(there == text, "{} is out of date: run make bases", file.display());
    }
}

#[tokio::test]
async fn the_page_stays_on_loopback_and_a_value_replaces_the_pods_unless_they_take_it_up_themselves() {
    let assets = assets().await;
    let with = async |value: &str| {
        let objects = charts::render(&assets, "rollout-hub", &["--set", value]).await.unwrap();
        let config = objects.iter().find_map(|object| object["data"]["config.yaml"].as_str()).unwrap();
        assert!(config.contains("people: \"127.0.0.1:8080\""), "{config}");
        objects.iter().find(|object| object["kind"] == "StatefulSet").unwrap()["spec"]["template"].clone()
    };
    let usual = with("replicaCount=1").await;
    for value in ["replicaCount=3", "gates.whenUnconfigured=TimerOnly", "alerts.resendSeconds=60"] {
        assert_eq!(with(value).await, usual, "{value}");
    }
    for value in
        ["agents.address=https://hub:7443", "people.exposed=true", "people.login=Always", "store.history.days=40"]
    {
        assert_ne!(with(value).await, usual, "{value}");
    }
}
