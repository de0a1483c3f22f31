//! Advice for a service whose usual success rate of 99.05% is below the default minimum.

use e2e::history::ReleaseKind::{Errors, Good, HiddenFault};
use e2e::history::{Spec, Verdict, Workload};
use serde_json::json;

use super::load;

#[tokio::test]
async fn rule_100_advised_minimum_passes_the_good_releases_and_stops_the_bad_one() {
    let past = load([Spec::scripted("shop", vec![Workload::unreliable("reco", &[Good, Errors, Good])])]).await;
    let report = past.replay("shop", &[]).await;
    let verdicts: Vec<_> = report.releases.iter().map(|release| release.verdict).collect();
    assert_eq!([verdicts[0], verdicts[2]], [Verdict::Hold; 2], "{report:#?}");
    let reco = &report.workloads[0];
    assert!((reco.usual_rate.unwrap() - 0.9905).abs() < 0.001, "{reco:#?}");
    let analysis = reco.advice.analysis.as_ref().expect("reco gets advice");
    assert_eq!(*analysis, json!({"successRate": {"minimum": "98.5%"}}));

    let rollout = json!({
        "apiVersion": "rollout.example.com/v1alpha1",
        "kind": "ClusterScopeRollout",
        "metadata": {"name": "reco"},
        "spec": {
            "clusterSelector": {"matchLabels": {"env": "prod"}},
            "workload": {"kind": "Deployment", "namespace": "shop", "name": "reco", "images": {"app": "reco:v9"}},
            "rolloutStrategy": {"canary": {"steps": [{"setWeight": 50, "pause": "5m"}]}},
            "analysis": analysis,
        },
    });
    let file = past.dir.path().join("rollout.yaml");
    std::fs::write(&file, crds::yaml::to_string(&rollout).unwrap()).unwrap();
    let advised = past.assert_replayed("shop", &["-f", file.to_str().unwrap()]).await;
    assert_eq!(advised.workloads[0].advice.analysis, None);
}

#[tokio::test]
async fn rule_100_setting_that_would_pass_a_reverted_release_is_not_advised() {
    let past = load([Spec::scripted("shop", vec![Workload::unreliable("reco", &[Good, HiddenFault])])]).await;
    let report = past.replay("shop", &[]).await;
    let verdicts: Vec<_> = report.releases.iter().map(|one| (one.verdict, one.reverted_at.is_some())).collect();
    assert_eq!(verdicts, [(Verdict::Hold, false), (Verdict::Hold, true)], "{report:#?}");
    assert_eq!(report.workloads[0].advice.analysis, None);
}
