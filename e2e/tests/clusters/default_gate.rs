//! The README's example, which configures no analysis, with a good and a bad release. One member is agentless.

use crds::{Phase, Verdict};
use serde_json::{Value, json};

use crate::common::{
    EAST, WEST, apply, assert_only_rolled_back, checkout_states, members_with, shared, wait_for_describe,
    wait_for_phase,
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
