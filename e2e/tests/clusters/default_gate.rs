//! The README's example, which configures no analysis, with a good and a bad release. One member is agentless.

use std::time::Duration;

use crds::{ClusterScopeRolloutStatus, Phase, Verdict};
use e2e::harness::wait_for;
use serde_json::{Value, json};

use crate::common::{
    EAST, WEST, apply, assert_contains_all, assert_only_rolled_back, checkout_states, eventually, members_with, shared,
    status, wait_for_describe, wait_for_phase, wait_for_status,
};

/// Returns the README's rollout with another image. Only the pauses are shorter.
fn readme_example(image: &str) -> String {
    let readme = std::fs::read_to_string(e2e::repository().join("README.md")).unwrap();
    let (example, _) = readme.split_once("```yaml\n").unwrap().1.split_once("```").unwrap();
    let mut rollout: Value = crds::yaml::from_str(example).unwrap();
    rollout["spec"]["workload"]["images"]["app"] = json!(image);
    for step in rollout["spec"]["rolloutStrategy"]["canary"]["steps"].as_array_mut().unwrap() {
        step["pause"] = json!(15);
    }
    rollout.to_string()
}

#[test]
fn good_release_reaches_every_member() {
    shared::HALF_AGENTLESS.run(async |playground| {
        let image = "registry.example.com/checkout:v2";
        apply(playground, &readme_example(image)).await;
        wait_for_phase(playground, "checkout", Phase::Succeeded).await;
        assert_eq!(members_with(playground, image).await, [EAST, WEST]);
        wait_for_describe(playground, "checkout", &["GatePassed", "success-rate passed on cluster"]).await;
    });
}

#[test]
fn bad_release_is_rolled_back_on_an_agentless_canary() {
    shared::HALF_AGENTLESS.run(async |playground| {
        let before = checkout_states(playground).await;
        // The pods of this image are ready, but fail 5% of their requests.
        apply(playground, &readme_example("registry.example.com/checkout:v3-e50")).await;
        let status = wait_for_phase(playground, "checkout", Phase::RolledBack).await;
        assert_eq!(status.gate.unwrap().verdict, Some(Verdict::Fail));
        assert_only_rolled_back(playground, &before, EAST).await;
    });
}

/// Each release is compared with a baseline that the one before must not have replaced.
#[test]
fn rule_82_releases_that_refuse_users_or_are_slow_are_rolled_back() {
    shared::HALF_AGENTLESS.run(async |playground| {
        let before = checkout_states(playground).await;
        let prometheus = playground.prometheus().unwrap();
        eventually("enough requests for a baseline", || async {
            let query = r#"sum by (cluster) (increase(http_requests_total{workload="checkout"}[10m])) > 1000"#;
            let members = prometheus.query(query).await?.len();
            Ok(if members == 2 { Ok(()) } else { Err(format!("{members} members have them")) })
        })
        .await;
        apply(playground, &readme_example("registry.example.com/checkout:v2-c1000")).await;
        let refused = wait_for_phase(playground, "checkout", Phase::RolledBack).await.gate.unwrap();
        assert_contains_all(&refused.message, &["success-rate failed", "got client errors"]);
        assert_only_rolled_back(playground, &before, EAST).await;

        let slow = "registry.example.com/checkout:v3-l200";
        let mut rollout: Value = serde_json::from_str(&readme_example(slow)).unwrap();
        // A warm-up may last ten intervals, and at least two minutes.
        rollout["spec"]["analysis"] = json!({"interval": 5});
        apply(playground, &rollout.to_string()).await;
        let has_verdict = |status: &ClusterScopeRolloutStatus, text: &str| {
            status.gate.as_ref().is_some_and(|gate| gate.message.contains(text))
        };
        wait_for_status(playground, "checkout", "to be slow", |status| has_verdict(status, "may be a warm-up")).await;
        wait_for("the rollback", Duration::from_mins(5), || async {
            let status = status(playground, "checkout").await?;
            let is_done = status.phase == Some(Phase::RolledBack) && has_verdict(&status, "mean-duration failed");
            Ok(if is_done { Ok(()) } else { Err(format!("{:?}", status.gate)) })
        })
        .await
        .unwrap();
        assert_eq!(members_with(playground, slow).await, [""; 0]);
    });
}
