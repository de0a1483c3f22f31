//! Callers of every kind at the controllers' doors: each route answers each of them as it should, and a crowd of them at
//! once harms nobody else.

mod flood;
mod routes;

use e2e::harness::TestFolder;
use e2e::playground::Options;

use crate::common::{down, eventually, up};

/// The member with an agent.
const MEMBER: &str = "prod-us-east";
/// Two that the hub knows, and that this test plays.
const OTHER: &str = "prod-us-west";
const EAGER: &str = "prod-ap-south";

#[tokio::test(flavor = "multi_thread")]
async fn each_caller_gets_what_is_meant_for_it_and_a_crowd_keeps_nobody_out() {
    let folder = TestFolder::new("strangers").unwrap();
    let playground = up(Options { issuer: true, ..Options::new(folder.path(), 1, 3).named(&[MEMBER]) }).await;
    for name in [OTHER, EAGER] {
        let object = format!(
            "{{apiVersion: rollout.example.com/v1alpha1, kind: MemberCluster, metadata: {{name: {name}}}, spec: {{}}}}"
        );
        playground.kubectl().apply_server_side(&object).await.unwrap();
    }
    for (id, url) in playground.controllers() {
        eventually(&format!("{id} to know the members"), || async {
            let known = reqwest::get(format!("{url}/api/v1/clusters")).await?.text().await?;
            Ok(if known.contains(EAGER) { Ok(()) } else { Err(known) })
        })
        .await;
    }
    routes::of_agents(&playground).await;
    routes::of_people_and_operations(&playground).await;
    flood::harms_nobody_else(&playground).await;
    down(playground).await;
}
