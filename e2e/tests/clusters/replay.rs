//! `kubectl clusterrollout replay` on generated histories in a real Prometheus. The plugin has no kubeconfig.

mod advice;
mod errors;
mod live_gate;
mod lost_samples;
mod page;
mod servers;

use crds::WorkloadKind;
use e2e::history::ReleaseKind::{Errors, Good, Hang, Slow};
use e2e::history::{Backend, Convention, History, MINUTE, Report, Spec, Verdict, Workload};

use crate::common::past::Past;

async fn load(specs: impl IntoIterator<Item = Spec>) -> Past {
    Past::load(Backend::Prometheus, specs.into_iter().map(History::generate).collect()).await
}

/// Returns three hours of one Deployment, with a release that fails requests.
fn one_bad_release(namespace: &str) -> Spec {
    Spec::scripted(namespace, vec![Workload::new("cart", &[Errors])])
}

/// Returns a history with a release of each kind.
fn all_kinds(namespace: &str) -> Spec {
    Spec::scripted(namespace, vec![Workload::new("cart", &[Good, Errors]), Workload::new("search", &[Slow, Hang])])
}

async fn assert_five_seeds(hours: u32, clusters: u32) {
    let past = load((1..=5).map(|seed| Spec { hours, clusters, ..Spec::new(&format!("seed-{seed}"), seed) })).await;
    for history in &past.histories {
        let report = past.assert_replayed(&history.spec.namespace, &[]).await;
        assert_stopped_before_reverts(&report);
    }
}

fn assert_stopped_before_reverts(report: &Report) {
    for release in &report.releases {
        assert!(release.started_at <= release.decided_at, "{release:#?}");
        assert!(release.reverted_at.as_ref().is_none_or(|at| release.decided_at < *at), "{release:#?}");
    }
}

#[tokio::test]
async fn rule_100_five_seeds_have_their_releases_reverts_and_verdicts() {
    assert_five_seeds(12, 3).await;
}

#[tokio::test]
#[ignore = "make test-long"]
async fn rule_100_five_seeds_of_three_days_have_their_releases_reverts_and_verdicts() {
    assert_five_seeds(72, 6).await;
}

#[tokio::test]
async fn rule_100_cluster_that_already_fails_does_not_hide_a_bad_release_on_a_later_one() {
    let mut history = History::generate(Spec { hours: 5, stagger: Some(70 * MINUTE), ..one_bad_release("shop") });
    let started_at = history.releases[0].started_at;
    history.add_outage("prod-1", &(started_at - 20 * MINUTE..started_at + 20 * MINUTE));
    let past = Past::load(Backend::Prometheus, vec![history]).await;
    let report = past.assert_replayed("shop", &[]).await;
    assert!(report.releases[0].evidence.contains("prod-2"), "{report:#?}");
}

#[tokio::test]
#[ignore = "make test-long"]
async fn rule_100_other_conventions_give_the_same_verdicts() {
    let conventions = [Convention::Micrometer, Convention::OpenTelemetry, Convention::Grpc, Convention::Istio];
    let create = |convention: Convention| Spec { convention, ..all_kinds(&format!("{convention:?}").to_lowercase()) };
    let past = load(conventions.map(create)).await;
    for history in &past.histories {
        past.assert_replayed(&history.spec.namespace, &[]).await;
    }
}

#[tokio::test]
#[ignore = "make test-long"]
async fn rule_100_other_scrape_intervals_give_the_same_verdicts() {
    let past = load(
        [15, 60].map(|scrape_interval| Spec { scrape_interval, ..all_kinds(&format!("every-{scrape_interval}s")) }),
    )
    .await;
    for history in &past.histories {
        past.assert_replayed(&history.spec.namespace, &[]).await;
    }
}

#[tokio::test]
async fn rule_100_labels_can_be_named_and_series_without_a_cluster_label_are_one_cluster() {
    let past = load([
        Spec { cluster_label: Some("site"), pod_labels: Some(["project", "replica"]), ..all_kinds("named") },
        Spec { pod_labels: Some(["kubernetes_namespace", "kubernetes_pod_name"]), ..one_bad_release("known") },
        Spec { cluster_label: None, clusters: 1, ..all_kinds("single") },
    ])
    .await;
    let labels = ["--cluster-label", "site", "--namespace-label", "project", "--pod-label", "replica"];
    assert_eq!(past.assert_replayed("named", &labels).await.releases[0].clusters, ["prod-1", "prod-2"]);
    past.assert_replayed("known", &[]).await;
    past.assert_replayed("single", &[]).await;
}

#[tokio::test]
async fn rule_100_workloads_with_similar_or_long_names_are_kept_apart() {
    let workloads = vec![
        Workload::new("api", &[Good]),
        Workload::new("api-v2", &[Errors]),
        // Its name ends like a template hash, so its pods begin like those of `api`.
        Workload::new("api-6d4b7c9f58", &[Errors]),
        // The names of its pods have only a part of the hash.
        Workload::new("customer-notification-preferences-synchronizer-east", &[Errors]),
    ];
    let past = load([Spec::scripted("shop", workloads)]).await;
    assert_eq!(past.assert_replayed("shop", &[]).await.workloads.len(), 4);

    let named = past.replay("shop", &["api"]).await;
    let verdicts: Vec<_> = named.releases.iter().map(|release| (release.workload.as_str(), release.verdict)).collect();
    assert_eq!(verdicts, [("api", Verdict::Pass)]);
}

#[tokio::test]
async fn rule_100_kube_state_metrics_shows_images_and_other_kinds() {
    let workloads = vec![
        Workload { differs_by_cluster: true, ..Workload::new("cart", &[Good, Hang]) },
        Workload { kind: WorkloadKind::DaemonSet, ..Workload::new("edge", &[Errors, Good]) },
        Workload { kind: WorkloadKind::StatefulSet, ..Workload::new("ledger", &[Good, Errors]) },
    ];
    let past = load([Spec { kube_state_metrics: true, ..Spec::scripted("shop", workloads) }]).await;
    let report = past.assert_replayed("shop", &[]).await;
    let kinds: Vec<_> = report.workloads.iter().map(|summary| summary.kind.as_str()).collect();
    assert_eq!(kinds, ["Deployment", "DaemonSet", "StatefulSet"]);
    for name in ["cart", "edge", "ledger"] {
        let own = report.releases.iter().filter(|release| release.workload == name);
        let images: Vec<_> = own.map(|release| release.images.join(" ")).collect();
        assert_eq!(images, ["v2", "v3"].map(|tag| format!("registry.example.com/{name}:{tag}")));
    }
}
