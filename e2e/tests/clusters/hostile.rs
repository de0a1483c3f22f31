//! Objects of one person and answers of one member harm only what is theirs: rollouts that can't be read or checked are
//! `Invalid` by themselves, and a member that makes orders up stops alone.

use crate::common::controllers::epoch;
use crate::common::{
    EAST, V2, V3, WEST, apply, eventually, kubectl, members_with, rollout, shared, until_described, until_phase,
    until_printed, until_waiting,
};
use crds::{ClusterScopeRollout, Fence, Phase, Report, Reports, RolloutAssignmentStatus};
use e2e::pki::MEMBER_ORGANIZATION;
use e2e::playground::Playground;
use jiff::Timestamp;
use kube::Api;
use reqwest::{Client, StatusCode};

/// Of a rollout that brings one image, and of one that brings one object.
const IMAGE: &str =
    r#""workload": {"kind": "StatefulSet", "namespace": "shop", "name": "ledger", "images": {"app": "ledger:v1"}}"#;
const OBJECT: &str = r#""manifests": [{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"namespace": "shop", "name": "deep"}, "data": {"a": "x"}}]"#;
/// A number of seconds that is no duration: the parser of queries panics at it.
const POISON: &str = r#""analysis": {"metrics": [{"name": "x", "query": "up offset 1e30", "condition": "value < 1"}]}"#;

/// Rollouts with the field that is at fault.
const BAD: [(&str, &str); 4] = [
    ("poison-new", "spec.analysis.metrics[0].query"),
    ("poison-old", "spec.analysis.metrics[0].query"),
    ("deep-new", "spec.manifests[0]"),
    ("deep-old", "spec.manifests[0]"),
];

/// More levels than the controllers' reader of JSON takes, and fewer than the API server does.
pub(crate) fn deep() -> String {
    OBJECT.replace(r#""x""#, &format!("{}1{}", r#"{"a": "#.repeat(130), "}".repeat(130)))
}

#[test]
fn what_one_person_writes_or_one_member_says_harms_nobody_else() {
    shared::REPLICATED.run(async |playground| {
        let pids = pids(playground);
        bad_rollouts_are_invalid(playground).await;
        apply(playground, &checkout(3600)).await;
        until_waiting(playground, "checkout", "Pause").await;
        let table = playground.plugin().ok(&["get"]).await.unwrap();
        assert!(table.contains("checkout") && table.contains("poison-new"), "{table}");
        assert_eq!(self::pids(playground), pids, "a controller has ended");

        // Whoever leads after that has read everything anew.
        for (id, _) in playground.controllers() {
            playground.stop_part(&id).await.unwrap();
            playground.start_part(&id).await.unwrap();
        }
        let before = epoch(playground).await;
        let [east, west] = [EAST, WEST].map(|name| Member::of(playground, name));
        assert_eq!(east.tell("made-up", "made-up", i64::MAX).await, StatusCode::UNPROCESSABLE_ENTITY);
        assert_eq!(east.tell("made-up", "made-up", later()).await, StatusCode::NO_CONTENT);
        apply(playground, &checkout(1)).await;
        let done = until_phase(playground, "checkout", Phase::Succeeded).await;
        assert_eq!((done.run, members_with(playground, V2).await.len()), (1, 2));
        for (name, _) in BAD {
            playground.kubectl().ok(&["delete", "csro", name, "--wait=true", "--timeout=60s"]).await.unwrap();
        }
        assert_eq!(epoch(playground).await, before, "an order that nobody gave has raised the epoch");
        a_member_that_makes_an_order_up_stops_alone(playground, [&east, &west]).await;
        a_poisoned_member_is_healed_by_hand(playground).await;
    });
}

/// Two are written so; two were good, and have the controllers' finalizer, when they are made so.
async fn bad_rollouts_are_invalid(playground: &Playground) {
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
    create("poison-new", &format!("{IMAGE}, {POISON}")).await;
    create("deep-new", &deep()).await;
    for (name, good, bad) in [("poison-old", IMAGE, POISON), ("deep-old", OBJECT, &deep())] {
        create(name, good).await;
        until_said(playground, name, "{.metadata.finalizers}", &["rollout.example.com"]).await;
        kubectl
            .ok(&["patch", "csro", name, "--type", "merge", "--patch", &format!(r#"{{"spec": {{{bad}}}}}"#)])
            .await
            .unwrap();
    }
    for (name, field) in BAD {
        let condition = r#"{.status.conditions[?(@.type=="Accepted")]}"#;
        until_said(playground, name, condition, &[r#""status":"False""#, r#""reason":"Invalid""#, field]).await;
    }
}

/// Nobody knows what it was told, so it gets nothing new; when the other one says the same, all is learnt anew.
async fn a_member_that_makes_an_order_up_stops_alone(playground: &Playground, [east, west]: [&Member; 2]) {
    let before = epoch(playground).await;
    let rollouts: Api<ClusterScopeRollout> = Api::all(playground.hub().client().await.unwrap());
    let uid = rollouts.get("checkout").await.unwrap().metadata.uid.unwrap();
    assert_eq!(east.tell("checkout", &uid, later()).await, StatusCode::NO_CONTENT);
    let path = r#"jsonpath={.items[*].status.conditions[?(@.type=="Reachable")].reason}"#;
    until_printed(&playground.kubectl(), &["get", "mc", EAST, WEST, "-o", path], "AheadOfStore Heard").await;
    assert_eq!(epoch(playground).await, before, "one member's word has stopped all");
    assert_eq!(west.tell("checkout", &uid, later()).await, StatusCode::NO_CONTENT);
    eventually("a new epoch", || async {
        let epoch = epoch(playground).await;
        Ok(if epoch > before { Ok(()) } else { Err(epoch.to_string()) })
    })
    .await;
    until_described(playground, "checkout", &["Adopted", "was over and stays so"]).await;
    until_phase(playground, "checkout", Phase::Succeeded).await;
}

/// A member believes that it has seen an order that no hub can ever surpass. `docs/operations.md` has these commands.
async fn a_poisoned_member_is_healed_by_hand(playground: &Playground) {
    let member = kubectl(playground, WEST);
    let marks = r#"{"synced":true,"floor":{"epoch":9223372036854775807,"generation":1},"marks":{}}"#;
    let patch = serde_json::json!({"data": {"fences.json": marks}}).to_string();
    let fences = ["-n", "rollout-system", "patch", "configmap", "cluster-agent-fences", "--type", "merge", "--patch"];
    member.ok(&[&fences[..], &[patch.as_str()]].concat()).await.unwrap();
    apply(playground, &checkout(1).replace(V2, V3)).await;
    until_described(playground, "checkout", &["prod-us-west", "has not reported what is running yet"]).await;

    member.ok(&["-n", "rollout-system", "delete", "configmap", "cluster-agent-fences", "--wait=false"]).await.unwrap();
    member.ok(&["delete", "roas", "--all", "--wait=false"]).await.unwrap();
    playground.stop_part(&format!("{WEST}/agent")).await.unwrap();
    playground.start_part(&format!("{WEST}/agent")).await.unwrap();
    until_phase(playground, "checkout", Phase::Succeeded).await;
    assert_eq!(members_with(playground, V3).await.len(), 2);
}

/// One image over both members, the first alone for so many seconds.
fn checkout(pause: u32) -> String {
    let strategy = format!("{{canary: {{steps: [{{setWeight: 50, pause: {pause}}}], soakSeconds: 0}}}}");
    rollout("checkout", &format!("targetClusters: [{EAST}, {WEST}]"), V2, &strategy)
}

/// Waits until a part of a rollout has all these words. It is asked for as text: not all of these can be parsed.
async fn until_said(playground: &Playground, rollout: &str, path: &str, words: &[&str]) {
    let path = format!("jsonpath={path}");
    eventually(&format!("{rollout} to say {words:?}"), || async {
        let text = playground.kubectl().ok(&["get", "csro", rollout, "-o", &path]).await?;
        Ok(if words.iter().all(|word| text.contains(word)) { Ok(()) } else { Err(text) })
    })
    .await;
}

fn pids(playground: &Playground) -> Vec<Option<u32>> {
    playground.controllers().iter().map(|(id, _)| playground.pid(id).unwrap()).collect()
}

/// An epoch that could be.
fn later() -> i64 {
    Timestamp::now().as_second() + 1_000
}

/// Whoever has a member's certificate.
struct Member {
    name: String,
    client: Client,
    /// Base URL of a controller's listener for agents.
    hub: String,
}

impl Member {
    fn of(playground: &Playground, name: &str) -> Self {
        let authority = playground.authority();
        let client = authority.client(&authority.issue(MEMBER_ORGANIZATION, name).unwrap()).unwrap();
        let (id, _) = playground.controllers().swap_remove(0);
        Self { name: name.to_owned(), client, hub: playground.agents_url(&id).unwrap().to_owned() }
    }

    /// Reports about a rollout, under an order of this epoch.
    async fn tell(&self, rollout: &str, uid: &str, epoch: i64) -> StatusCode {
        let fence = Fence { epoch, generation: 1 };
        let status = RolloutAssignmentStatus { fence, ..RolloutAssignmentStatus::default() };
        let (member, rollout, rollout_uid) = (self.name.clone(), rollout.to_owned(), uid.to_owned());
        let reports =
            Reports { reports: vec![Report { member, rollout, rollout_uid, run: 1, stands_for: None, status }] };
        self.client.post(format!("{}/v1/reports", self.hub)).json(&reports).send().await.unwrap().status()
    }
}
