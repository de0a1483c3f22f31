//! Bad input from one user or member is contained. Rollouts that cannot be parsed or validated become `Invalid`
//! individually, and a member that forges reports stops only itself.
//!
//! The forged reports carry an assignment [`Fence`]: the epoch and generation that order a member's assignments. A
//! fence that is ahead of the store suggests that the store has lost data.

use crate::common::controllers::epoch;
use crate::common::{
    EAST, V2, V3, WEST, apply, eventually, member_kubectl, members_with, rollout, shared, wait_for_output,
    wait_for_phase, wait_for_reason, wait_for_run, wait_for_status,
};
use crds::{ClusterScopeRollout, Fence, Phase, Report, Reports, RolloutAssignmentStatus};
use e2e::pki::MEMBER_ORGANIZATION;
use e2e::playground::Playground;
use jiff::Timestamp;
use kube::Api;
use reqwest::{Client, StatusCode};

/// Payloads with one image and with one manifest.
const IMAGE_PAYLOAD: &str =
    r#""workload": {"kind": "StatefulSet", "namespace": "shop", "name": "ledger", "images": {"app": "ledger:v1"}}"#;
const MANIFEST_PAYLOAD: &str = r#""manifests": [{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"namespace": "shop", "name": "deep"}, "data": {"a": "x"}}]"#;
/// A query with an out-of-range duration, which makes the PromQL parser panic.
const POISON_ANALYSIS: &str =
    r#""analysis": {"metrics": [{"name": "x", "query": "up offset 1e30", "condition": "value < 1"}]}"#;

/// Names of the bad rollouts and the offending field of each.
const BAD_ROLLOUTS: [(&str, &str); 4] = [
    ("poison-new", "spec.analysis.metrics[0].query"),
    ("poison-old", "spec.analysis.metrics[0].query"),
    ("deep-new", "spec.manifests[0]"),
    ("deep-old", "spec.manifests[0]"),
];

/// Returns a manifest nested deeper than the controllers' JSON parser allows, but within the API server's limit.
pub(crate) fn deeply_nested_payload() -> String {
    MANIFEST_PAYLOAD.replace(r#""x""#, &format!("{}1{}", r#"{"a": "#.repeat(130), "}".repeat(130)))
}

#[test]
#[ignore = "make test-long"]
fn bad_rollouts_are_invalid_and_affect_no_others() {
    shared::REPLICATED.run(async |playground| {
        let pids = pids(playground);
        create_bad_rollouts(playground).await;
        apply(playground, &checkout(3600)).await;
        wait_for_reason(playground, "checkout", "Pause").await;
        let table = playground.plugin().ok(&["get"]).await.unwrap();
        assert!(table.contains("checkout") && table.contains("poison-new"), "{table}");
        assert_eq!(self::pids(playground), pids, "a controller crashed");

        // Restart all replicas, so the next leader reloads everything.
        for (id, _) in playground.controllers() {
            playground.stop_part(&id).await.unwrap();
            playground.start_part(&id).await.unwrap();
        }
        apply(playground, &checkout(1)).await;
        let done = wait_for_phase(playground, "checkout", Phase::Succeeded).await;
        assert_eq!((done.run, members_with(playground, V2).await.len()), (2, 2));
        for (name, _) in BAD_ROLLOUTS {
            playground.kubectl().ok(&["delete", "csro", name, "--wait=true", "--timeout=60s"]).await.unwrap();
        }
    });
}

#[test]
#[ignore = "make test-long"]
fn forged_fence_of_an_unknown_rollout_changes_nothing() {
    shared::REPLICATED.run(async |playground| {
        let before = epoch(playground).await;
        let east = MemberClient::new(playground, EAST).await;
        assert_eq!(east.send_report("made-up", "made-up", i64::MAX).await, StatusCode::UNPROCESSABLE_ENTITY);
        assert_eq!(east.send_report("made-up", "made-up", future_epoch()).await, StatusCode::NO_CONTENT);
        roll_out_checkout(playground).await;
        assert_eq!(epoch(playground).await, before, "a forged fence must not raise the epoch");
    });
}

async fn roll_out_checkout(playground: &Playground) {
    apply(playground, &checkout(1)).await;
    wait_for_phase(playground, "checkout", Phase::Succeeded).await;
    assert_eq!(members_with(playground, V2).await, [EAST, WEST]);
}

/// Two rollouts are invalid from the start. Two become invalid after they have the controllers' finalizer.
async fn create_bad_rollouts(playground: &Playground) {
    let kubectl = playground.kubectl();
    let create = async |name: &str, spec: &str| {
        let spec = format!(
            r#"{{"targetClusters": ["{EAST}"], "rolloutStrategy": {{"canary": {{"steps": [{{"setWeight": 100}}]}}}}, {spec}}}"#
        );
        let object = format!(
            r#"{{"apiVersion": "rollout.example.com/v1alpha1", "kind": "ClusterScopeRollout", "metadata": {{"name": "{name}"}}, "spec": {spec}}}"#
        );
        kubectl.ok_with_input(&["create", "-f", "-"], &object).await.unwrap();
    };
    create("poison-new", &format!("{IMAGE_PAYLOAD}, {POISON_ANALYSIS}")).await;
    create("deep-new", &deeply_nested_payload()).await;
    for (name, good, bad) in
        [("poison-old", IMAGE_PAYLOAD, POISON_ANALYSIS), ("deep-old", MANIFEST_PAYLOAD, &deeply_nested_payload())]
    {
        create(name, good).await;
        wait_for_field(playground, name, "{.metadata.finalizers}", &["rollout.example.com"]).await;
        kubectl
            .ok(&["patch", "csro", name, "--type", "merge", "--patch", &format!(r#"{{"spec": {{{bad}}}}}"#)])
            .await
            .unwrap();
    }
    for (name, field) in BAD_ROLLOUTS {
        let condition = r#"{.status.conditions[?(@.type=="Accepted")]}"#;
        wait_for_field(playground, name, condition, &[r#""status":"False""#, r#""reason":"Invalid""#, field]).await;
    }
}

/// A member that reports an unknown fence gets no new assignments. When a second member reports the same, the store is
/// rebuilt.
#[test]
#[ignore = "make test-long"]
fn forged_fence_stops_only_that_member() {
    shared::REPLICATED.run(async |playground| {
        roll_out_checkout(playground).await;
        let east = MemberClient::new(playground, EAST).await;
        let west = MemberClient::new(playground, WEST).await;
        let before = epoch(playground).await;
        let rollouts: Api<ClusterScopeRollout> = Api::all(playground.hub().client().await.unwrap());
        let uid = rollouts.get("checkout").await.unwrap().metadata.uid.unwrap();
        assert_eq!(east.send_report("checkout", &uid, future_epoch()).await, StatusCode::NO_CONTENT);
        let path = r#"jsonpath={.items[*].status.conditions[?(@.type=="Reachable")].reason}"#;
        wait_for_output(
            &playground.kubectl(),
            &["get", "membercluster", EAST, WEST, "-o", path],
            "AheadOfStore HeartbeatReceived",
        )
        .await;
        assert_eq!(epoch(playground).await, before, "a single member must not trigger a store rebuild");
        assert_eq!(west.send_report("checkout", &uid, future_epoch()).await, StatusCode::NO_CONTENT);
        eventually("a new epoch", || async {
            let epoch = epoch(playground).await;
            Ok(if epoch > before { Ok(()) } else { Err(epoch.to_string()) })
        })
        .await;
        let selector = format!("--field-selector=involvedObject.uid={uid},reason=Adopted");
        let adopted = ["get", "events", &selector, "-o=jsonpath={.items[0].reason}"];
        wait_for_output(&playground.kubectl(), &adopted, "Adopted").await;
        // An unfinished run would be on hold after the rebuild.
        wait_for_run(playground, "checkout", 1, Phase::Succeeded).await;
    });
}

/// A member has recorded the highest possible assignment fence, so it rejects every new assignment. The recovery
/// commands are those in `docs/troubleshooting/diagnostics.md`.
#[test]
#[ignore = "make test-long"]
fn poisoned_member_is_recovered_manually() {
    shared::REPLICATED.run(async |playground| {
        roll_out_checkout(playground).await;
        let member = member_kubectl(playground, WEST);
        let marks = r#"{"synced":true,"floor":{"epoch":9223372036854775807,"generation":1},"marks":{}}"#;
        let patch = serde_json::json!({"data": {"fences.json": marks}}).to_string();
        let fences =
            ["-n", "rollout-system", "patch", "configmap", "cluster-agent-fences", "--type", "merge", "--patch"];
        member.ok(&[&fences[..], &[patch.as_str()]].concat()).await.unwrap();
        apply(playground, &checkout(1).replace(V2, V3)).await;
        wait_for_status(playground, "checkout", "to wait for the poisoned member", |status| {
            status.clusters.iter().any(|cluster| cluster.name == WEST && cluster.state == "Observing")
        })
        .await;

        member
            .ok(&["-n", "rollout-system", "delete", "configmap", "cluster-agent-fences", "--wait=false"])
            .await
            .unwrap();
        member.ok(&["delete", "roas", "--all", "--wait=false"]).await.unwrap();
        playground.stop_part(&format!("{WEST}/agent")).await.unwrap();
        playground.start_part(&format!("{WEST}/agent")).await.unwrap();
        wait_for_phase(playground, "checkout", Phase::Succeeded).await;
        assert_eq!(members_with(playground, V3).await.len(), 2);
    });
}

/// Returns a rollout to both members that pauses for `pause` seconds after the first.
fn checkout(pause: u32) -> String {
    let strategy = format!("{{canary: {{steps: [{{setWeight: 50, pause: {pause}}}], soak: 0}}}}");
    rollout("checkout", &format!("targetClusters: [{EAST}, {WEST}]"), V2, &strategy)
}

/// Waits until a `JSONPath` of a rollout contains every substring. Reads it as text, because some of these rollouts
/// cannot be parsed.
async fn wait_for_field(playground: &Playground, rollout: &str, path: &str, substrings: &[&str]) {
    let path = format!("jsonpath={path}");
    eventually(&format!("{rollout} to contain {substrings:?}"), || async {
        let text = playground.kubectl().ok(&["get", "csro", rollout, "-o", &path]).await?;
        Ok(if substrings.iter().all(|substring| text.contains(substring)) { Ok(()) } else { Err(text) })
    })
    .await;
}

fn pids(playground: &Playground) -> Vec<Option<u32>> {
    playground.controllers().iter().map(|(id, _)| playground.pid(id).unwrap()).collect()
}

/// Returns a plausible epoch in the near future.
fn future_epoch() -> i64 {
    Timestamp::now().as_second() + 1_000
}

/// A client that holds a member's certificate.
struct MemberClient {
    name: String,
    binding: String,
    http_client: Client,
    /// Base URL of a controller's agent listener.
    controller_url: String,
}

impl MemberClient {
    async fn new(playground: &Playground, name: &str) -> Self {
        let binding = crate::common::binding_of(playground, name).await;
        let ca = playground.ca();
        let http_client = ca.client(&ca.issue(MEMBER_ORGANIZATION, name).unwrap()).unwrap();
        let (id, _) = playground.controllers().swap_remove(0);
        Self {
            name: name.to_owned(),
            binding,
            http_client,
            controller_url: playground.agents_url(&id).unwrap().to_owned(),
        }
    }

    /// Sends a report about a rollout with a fence of the given epoch.
    async fn send_report(&self, rollout: &str, uid: &str, epoch: i64) -> StatusCode {
        let fence = Fence { epoch, generation: 1 };
        let status = RolloutAssignmentStatus { fence, ..RolloutAssignmentStatus::default() };
        let (member, rollout, rollout_uid) = (self.name.clone(), rollout.to_owned(), uid.to_owned());
        let reports =
            Reports { reports: vec![Report { member, rollout, rollout_uid, run: 1, on_behalf_of: None, status }] };
        self.http_client
            .post(format!("{}/v1/reports", self.controller_url))
            .header(crds::BINDING_HEADER, &self.binding)
            .json(&reports)
            .send()
            .await
            .unwrap()
            .status()
    }
}
