//! What a broken image costs on three clusters of ten pods under the default gate, with and without a pod canary.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crds::{Phase, Verdict};
use e2e::harness::{CHECKOUT, TestDir, wait_for};
use e2e::playground::{ALL_MEMBERS, Options, Playground, samples};

use crate::common::pods::Pods;
use crate::common::{
    HIGH_TRAFFIC, V2, apply, kubectl_on, members_with, start_fleet, status, stop_fleet, wait_for_phase,
    wait_for_rolled_out,
};
use crate::default_gate::{readme_example, whole_cluster_example};

/// Half the interval at which the simulator counts, so that a pod's last requests are seen before its series disappear.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);
/// The number of samples that span one second, over which the peak is taken.
const PEAK_SAMPLES: usize = 11;

/// The requests to `checkout` in the fleet so far.
struct Requests {
    total: f64,
    failed: f64,
}

#[derive(Debug)]
struct Damage {
    failed_requests: f64,
    /// The highest share of the fleet's requests that failed in one second.
    peak_share: f64,
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn rule_90_broken_image_fails_at_most_a_fifth_as_many_requests() {
    let dir = TestDir::new("pods-acceptance").unwrap();
    let fleet = start_fleet(Options::new(dir.path().join("playground"), 3, 1).with_prometheus()).await;
    fleet.set_traffic_rules(&[(ALL_MEMBERS, HIGH_TRAFFIC)]).unwrap();
    for member in fleet.member_names() {
        kubectl_on(&fleet, &member, &["scale", "-n", "shop", "deployment/checkout", "--replicas=10"]).await;
    }
    wait_for_rolled_out(&fleet, None, CHECKOUT).await;
    good_release_passes(&fleet).await;

    let uids = list_uids(&fleet).await;
    let with_pods = measure_damage(&fleet, &readme_example(&samples::image("checkout", "v3-e1000"))).await;
    assert_eq!(list_uids(&fleet).await, uids, "only the canary pod is removed");
    let without_pods = measure_damage(&fleet, &whole_cluster_example(&samples::image("checkout", "v4-e1000"))).await;

    let ratio = with_pods.failed_requests / without_pods.failed_requests;
    eprintln!("with pods: {with_pods:.4?}\nwithout pods: {without_pods:.4?}\nratio: {ratio:.3}");
    assert!(ratio <= 0.2);
    // One of eleven pods in one of three clusters gets 3% of the requests.
    assert!((0.02..=0.04).contains(&with_pods.peak_share));
    stop_fleet(fleet).await;
}

async fn good_release_passes(playground: &Playground) {
    apply(playground, &readme_example(V2)).await;
    wait_for("the good release to succeed", Duration::from_mins(5), || async {
        let status = status(playground, "checkout").await?;
        Ok(if status.phase == Some(Phase::Succeeded) { Ok(()) } else { Err(format!("{status:#?}")) })
    })
    .await
    .unwrap();
    assert_eq!(members_with(playground, V2).await.len(), 3);
}

async fn list_uids(playground: &Playground) -> BTreeSet<String> {
    let mut uids = BTreeSet::new();
    for member in playground.member_names() {
        uids.extend(Pods::of_workload(playground, &member, "checkout").await.list_uids().await);
    }
    uids
}

/// Applies a rollout, and counts requests until the gate has rolled it back.
async fn measure_damage(playground: &Playground, rollout: &str) -> Damage {
    let release = Box::pin(async {
        apply(playground, rollout).await;
        let status = wait_for_phase(playground, "checkout", Phase::RolledBack).await;
        assert_eq!(status.gate.unwrap().verdict, Some(Verdict::Fail));
        wait_for_rolled_out(playground, None, CHECKOUT).await;
    });
    let mut counts = Vec::new();
    tokio::select! {
        () = release => {}
        () = count_requests(playground, &mut counts) => {}
    }
    let shares = counts.windows(PEAK_SAMPLES).map(|window| {
        let last = &window[PEAK_SAMPLES - 1];
        (last.failed - window[0].failed) / (last.total - window[0].total).max(1.0)
    });
    Damage { failed_requests: counts.last().unwrap().failed - counts[0].failed, peak_share: shares.fold(0.0, f64::max) }
}

/// Samples the traffic simulator itself, not Prometheus, until the future is dropped.
async fn count_requests(playground: &Playground, counts: &mut Vec<Requests>) {
    let url = playground.state().traffic.unwrap();
    let client = reqwest::Client::builder().no_proxy().timeout(Duration::from_secs(30)).build().unwrap();
    // This keeps the last values of deleted pods.
    let mut series = BTreeMap::<String, f64>::new();
    loop {
        let text = client.get(&url).send().await.unwrap().text().await.unwrap();
        for (name, value) in text.lines().filter_map(|line| line.rsplit_once(' ')) {
            if name.starts_with("http_requests_total") && name.contains(r#"workload="checkout""#) {
                series.insert(name.to_owned(), value.parse().unwrap());
            }
        }
        let failed = series.iter().filter(|(name, _)| name.contains(r#"code="500""#)).map(|(_, value)| value).sum();
        counts.push(Requests { total: series.values().sum(), failed });
        tokio::time::sleep(SAMPLE_INTERVAL).await;
    }
}
