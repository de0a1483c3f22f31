//! `kubectl clusterrollout report` on the history of a real rollout.

use crds::{Phase, ReleaseCounts, ReleaseReport};
use e2e::kubectl::Output;
use e2e::playground::Playground;

use crate::common::{
    apply, assert_contains_all, assert_fails, controllers, delete_and_withdraw, gates, shared, wait_for_run,
};

/// The shared fleet has the history of earlier tests, so no other test may use this name or label value.
const NAME: &str = "reported";
const ERROR_RATE: &str = r#"sum(rate(http_requests_total{cluster="{{cluster}}",workload="{{workload}}",code=~"5.."}[{{window}}])) or vector(0)"#;
/// Conditions that an image with 30% errors fails and passes.
const STRICT: &str = "value < 0.5";
const LENIENT: &str = "value < 100000";

async fn release(playground: &Playground, tag: &str, condition: &str) {
    let manifest = gates::manifest("checkout", tag, "", (ERROR_RATE, condition));
    let metadata = format!("metadata: {{name: {NAME}, labels: {{team: {NAME}}}}}");
    apply(playground, &manifest.replace("metadata: {name: checkout}", &metadata)).await;
}

async fn report(playground: &Playground, arguments: &[&str]) -> Output {
    let url = controllers::dashboard_url(playground);
    playground.plugin().run(&[&["report", "--controller", url.as_str()][..], arguments].concat()).await.unwrap()
}

#[test]
fn rule_101_report_counts_false_alarms_and_misses_of_a_deleted_rollout() {
    shared::TWO_WITH_PROMETHEUS.run(async |playground| {
        let plugin = playground.plugin();
        release(playground, "v1", LENIENT).await;
        wait_for_run(playground, NAME, 1, Phase::Succeeded).await;
        assert_contains_all(&report(playground, &[NAME]).await.stdout, &["No releases found"]);

        release(playground, "v2-e300", STRICT).await;
        wait_for_run(playground, NAME, 2, Phase::RolledBack).await;
        release(playground, "v2-e300", LENIENT).await;
        wait_for_run(playground, NAME, 2, Phase::RolledBack).await;
        plugin.ok(&["retry", NAME, "--reason=test"]).await.unwrap();
        wait_for_run(playground, NAME, 3, Phase::Succeeded).await;

        release(playground, "v3", LENIENT).await;
        wait_for_run(playground, NAME, 4, Phase::Succeeded).await;
        plugin.ok(&["rollback", NAME, "--reason=test"]).await.unwrap();
        wait_for_run(playground, NAME, 4, Phase::RolledBack).await;
        delete_and_withdraw(playground, NAME).await;

        let output = report(playground, &["--by=team", "-l", &format!("team={NAME}"), "-o=json"]).await;
        let ReleaseReport { rows, total, .. } = serde_json::from_str(&output.stdout).expect(&output.stderr);
        assert!(total.median_seconds_to_production.is_some(), "{total:?}");
        let expected = ReleaseCounts {
            releases: 2,
            succeeded: 2,
            stopped: 1,
            likely_false_alarms: 1,
            likely_misses: 1,
            held_seconds: total.held_seconds,
            median_seconds_to_production: total.median_seconds_to_production,
            ..ReleaseCounts::default()
        };
        assert_eq!(total, expected);
        assert_eq!(rows.iter().map(|row| (row.name.as_str(), &row.counts)).collect::<Vec<_>>(), [(NAME, &expected)]);
        let table = report(playground, &[NAME, "--by=namespace"]).await.stdout;
        assert_contains_all(&table, &["NAMESPACE", "shop", "TOTAL"]);
        assert_fails(&report(playground, &["--by=a b"]).await, &["cannot group by"]);
    });
}
