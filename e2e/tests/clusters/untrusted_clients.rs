//! Access control and overload protection of the controllers' listeners. Every route gives each kind of client the
//! right response, and a flood does not affect other clients.

mod flood;
mod routes;

use e2e::harness::TestDir;
use e2e::playground::Options;

use crate::common::{eventually, start_fleet, stop_fleet};

/// The member with a real agent.
const MEMBER: &str = "prod-us-east";
/// Two registered members that the test simulates.
const OTHER: &str = "prod-us-west";
const NOISY: &str = "prod-ap-south";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn routes_enforce_access_and_withstand_flood() {
    let dir = TestDir::new("untrusted-clients").unwrap();
    let playground = start_fleet(Options { issuer: true, ..Options::new(dir.path(), 1, 3).named(&[MEMBER]) }).await;
    for name in [OTHER, NOISY] {
        let object = format!(
            "{{apiVersion: rollout.example.com/v1alpha1, kind: MemberCluster, metadata: {{name: {name}}}, spec: {{}}}}"
        );
        playground.kubectl().apply_server_side(&object).await.unwrap();
    }
    for (id, url) in playground.controllers() {
        eventually(&format!("{id} to list the members"), || async {
            let clusters_json = reqwest::get(format!("{url}/api/v1/clusters")).await?.text().await?;
            Ok(if clusters_json.contains(NOISY) { Ok(()) } else { Err(clusters_json) })
        })
        .await;
    }
    routes::check_agent_listener(&playground).await;
    routes::check_dashboard_and_operations_listeners(&playground).await;
    flood::check_other_clients_unaffected(&playground).await;
    stop_fleet(playground).await;
}
