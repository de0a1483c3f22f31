//! Keeps `reference.snap` in sync with the registry. `scripts/reference` generates the metrics reference from it.

use super::*;

/// Returns metrics with one series in every family, because the registry omits empty families.
fn populated_metrics() -> Metrics {
    let metrics = Metrics::default();
    metrics.record_reconcile("Apply", "ok", Duration::from_secs(1));
    metrics.record_apply("applied");
    metrics.record_reports("sent", 1);
    metrics.record_accepted("webhook");
    metrics.record_member_query("sent");
    metrics
}

#[test]
fn metrics_match_the_reference_snapshot() {
    let metrics = populated_metrics();
    let text = metrics.encode().unwrap();
    // The registry lists its metrics, including empty families, only in its debug output.
    for descriptor in format!("{:?}", metrics.registry).split("Descriptor { name: \"").skip(1) {
        let help = descriptor.split('"').nth(2).unwrap();
        assert!(text.contains(help), "add a series to populated_metrics for the metric \"{help}\"");
    }
    // The series of a family have a random order, so those that are still zero are left out.
    let is_shown = |line: &&str| !line.contains("_bucket{") && !line.ends_with("} 0\n");
    let actual: String = text.split_inclusive('\n').filter(is_shown).collect();
    insta::with_settings!({
        snapshot_path => ".",
        prepend_module_to_snapshot => false,
        description => "Run make fix to update this snapshot and the metrics reference.",
    }, {
        insta::assert_snapshot!("reference", actual);
    });
}
