//! One Argo CD on the hub, with an `Application` for each cluster: a rollout over members of which nobody but the hub has
//! anything to say, since they don't exist here.
//!
//! Argo CD's controller does not run. The test writes an application's status as its documentation describes it.

use std::collections::BTreeMap;

use crds::{MemberCluster, MemberClusterSpec, Phase};
use e2e::harness::TestFolder;
use e2e::node::Isolation;
use e2e::playground::{Options, Playground};
use kube::Api;
use kube::api::DynamicObject;
use serde_json::{Value, json};

use crate::common::{apply, down, rollout_of, until, until_none_left, until_phase, until_waiting, up};
use crate::fields::{APPLICATIONS, compare_as_argo_cd, define, objects};

const MEMBERS: [&str; 3] = ["eu", "prod-eu", "us"];
const NAMESPACE: &str = "argocd";

fn revision(tag: &str) -> String {
    let workload = "apiVersion: argoproj.io/v1alpha1, kind: Application, location: Hub, namespace: argocd, \
                    name: 'checkout-{{cluster}}'";
    let payload = format!("workload: {{{workload}, set: [{{path: spec.source.targetRevision, value: {tag}}}]}}");
    let strategy = "{progressDeadlineSeconds: 60, canary: {steps: [{setWeight: 33, pause: 1}], soakSeconds: 1}}";
    rollout_of("everywhere", "clusterSelector: {matchLabels: {argo: hub}}", &payload, strategy)
}

/// The revision of each member's application.
async fn revisions(api: &Api<DynamicObject>) -> BTreeMap<String, String> {
    let mut all = BTreeMap::new();
    for member in MEMBERS {
        let object = api.get(&format!("checkout-{member}")).await.unwrap();
        let revision = object.data["spec"]["source"]["targetRevision"].as_str().unwrap();
        all.insert(member.to_owned(), revision.to_owned());
    }
    all
}

async fn fill(playground: &Playground) {
    let kubectl = playground.kubectl();
    kubectl.ok(&["create", "namespace", NAMESPACE]).await.unwrap();
    define(&kubectl, &[APPLICATIONS]).await;
    // As docs/git.md has them.
    let role = "create role rollouts --resource=applications.argoproj.io --verb=get,list,watch,create,patch,delete";
    let binding = "create rolebinding rollouts --role=rollouts --serviceaccount=rollout-system:cluster-agent";
    for command in [role, binding] {
        let words: Vec<&str> = ["-n", NAMESPACE].into_iter().chain(command.split(' ')).collect();
        kubectl.ok(&words).await.unwrap();
    }
    let members = MEMBERS.iter().map(|name| {
        let mut member = MemberCluster::new(name, MemberClusterSpec::default());
        member.metadata.labels = Some([("argo".to_owned(), "hub".to_owned())].into());
        json!(member)
    });
    let applications = MEMBERS.iter().map(|member| {
        json!({"apiVersion": "argoproj.io/v1alpha1", "kind": "Application",
               "metadata": {"namespace": NAMESPACE, "name": format!("checkout-{member}")},
               "spec": {"source": {"repoURL": "https://git.example.com/shop", "path": member, "targetRevision": format!("{member}-1")}}})
    });
    let items: Vec<Value> = members.chain(applications).collect();
    let list = json!({"apiVersion": "v1", "kind": "List", "items": items});
    kubectl.apply_server_side(&list.to_string()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn semantics_50_applications_on_the_hub_stand_for_the_clusters() {
    let folder = TestFolder::new("on-hub").unwrap();
    // The isolation has no part in this test: it is tried here, which saves a fleet.
    let options = Options::new(folder.path(), 1, 1);
    let playground = up(Options { hub_member: true, isolation: Isolation::Machine, ..options }).await;
    fill(&playground).await;
    let client = playground.hub().client().await.unwrap();
    let api = objects(client.clone(), NAMESPACE, APPLICATIONS);
    let before = revisions(&api).await;
    let names = MEMBERS.map(|member| format!("checkout-{member}")).to_vec();
    let argo_cd = tokio::spawn(compare_as_argo_cd(vec![client], NAMESPACE, names));

    apply(&playground, &revision("bad")).await;
    let status = until_phase(&playground, "everywhere", Phase::RolledBack).await;
    assert_eq!((status.counts.failed, revisions(&api).await), (1, before));
    let said = playground.kubectl().ok(&["describe", "csro", "everywhere"]).await.unwrap();
    assert!(said.contains("Application argocd/checkout-eu") && said.contains("pods of checkout crash"), "{said}");

    apply(&playground, &revision("v2")).await;
    until_phase(&playground, "everywhere", Phase::Succeeded).await;
    let all = revisions(&api).await;
    assert!(all.values().all(|revision| revision == "v2"), "{all:?}");
    let assignments = playground.kubectl().ok(&["get", "roas", "-o", "name"]).await.unwrap();
    assert!(assignments.contains("everywhere.prod-eu"), "{assignments}");

    nobody_is_the_hub(&playground).await;
    argo_cd.abort();
    playground.kubectl().ok(&["delete", "csro", "everywhere"]).await.unwrap();
    until_none_left(&playground.kubectl(), "roas").await;
    assert_eq!(revisions(&api).await, all, "nothing is taken away");
    down(playground).await;
}

/// Without the hub as a member nothing goes forward, and the rollout says what to do.
async fn nobody_is_the_hub(playground: &Playground) {
    let kubectl = playground.kubectl();
    let member = kubectl.ok(&["get", "mc", "hub", "-o", "json"]).await.unwrap();
    kubectl.ok(&["delete", "mc", "hub"]).await.unwrap();
    let status = until_waiting(playground, "everywhere", "Invalid").await;
    let said = status.waiting_on.unwrap().message;
    assert!(said.contains("kubectl clusterrollout enroll hub"), "{said}");
    let mut member: Value = serde_json::from_str(&member).unwrap();
    member["metadata"] = json!({"name": "hub"});
    kubectl.apply_server_side(&member.to_string()).await.unwrap();
    until(playground, "everywhere", "to be well again", |status| status.waiting_on.is_none()).await;
}
