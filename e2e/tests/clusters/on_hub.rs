//! A rollout of Argo CD `Application` objects on the hub, one per cluster. The members exist only as hub objects.
//!
//! The Argo CD controller does not run. The test writes application status as its documentation describes it.

use std::collections::BTreeMap;

use crds::{HUB_AGENT_NAMESPACE, MemberCluster, MemberClusterSpec, Phase};
use e2e::assets::Tool;
use e2e::harness::TestDir;
use e2e::node::Isolation;
use e2e::playground::{Options, Playground, charts};
use kube::Api;
use kube::api::DynamicObject;
use serde_json::{Value, json};
use tokio::process::Command;

use crate::common::agent_token::{StolenToken, Write, apps, core, named};
use crate::common::{
    apply, assets, rollout_of, start_fleet, stop_fleet, wait_for_none, wait_for_phase, wait_for_reason, wait_for_status,
};
use crate::fields::{APPLICATIONS, dynamic_api, install_crds, simulate_argo_cd};

const MEMBERS: [&str; 3] = ["eu", "prod-eu", "us"];
const NAMESPACE: &str = "argocd";

fn revision(tag: &str) -> String {
    let workload = "apiVersion: argoproj.io/v1alpha1, kind: Application, location: Hub, namespace: argocd, \
                    name: 'checkout-{{cluster}}'";
    let payload = format!("workload: {{{workload}, set: [{{path: spec.source.targetRevision, value: {tag}}}]}}");
    let strategy = "{progressDeadlineSeconds: 60, canary: {steps: [{setWeight: 33, pause: 1}], soak: 1}}";
    rollout_of("everywhere", "clusterSelector: {matchLabels: {argo: hub}}", &payload, strategy)
}

/// Returns the target revision of each member's application.
async fn target_revisions(api: &Api<DynamicObject>) -> BTreeMap<String, String> {
    let mut all = BTreeMap::new();
    for member in MEMBERS {
        let object = api.get(&format!("checkout-{member}")).await.unwrap();
        let revision = object.data["spec"]["source"]["targetRevision"].as_str().unwrap();
        all.insert(member.to_owned(), revision.to_owned());
    }
    all
}

async fn create_fixtures(playground: &Playground) {
    let kubectl = playground.kubectl();
    install_crds(&kubectl, &[APPLICATIONS]).await;
    let members = MEMBERS.iter().map(|name| {
        let mut member = MemberCluster::new(name, MemberClusterSpec::default());
        member.metadata.labels = Some([("argo".to_owned(), "hub".to_owned())].into());
        json!(member)
    });
    let applications = MEMBERS.iter().map(|member| {
        json!({"apiVersion": "argoproj.io/v1alpha1", "kind": "Application",
               "metadata": {"namespace": NAMESPACE, "name": format!("checkout-{member}")},
               "spec": {"syncPolicy": {"automated": {}},
                        "source": {"repoURL": "https://git.example.com/shop", "path": member, "targetRevision": format!("{member}-1")}}})
    });
    let items: Vec<Value> = members.chain(applications).collect();
    let list = json!({"apiVersion": "v1", "kind": "List", "items": items});
    kubectl.apply_server_side(&list.to_string()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn rule_50_hub_applications_represent_clusters() {
    let dir = TestDir::new("on-hub").unwrap();
    // This test also covers `Isolation::Machine`, which is unrelated but saves starting another fleet.
    let rules = json!([{"apiGroups": ["argoproj.io"], "resources": ["applications"]}]);
    let options = Options::new(dir.path(), 1, 1).with_manifests(NAMESPACE, rules);
    let playground = start_fleet(Options { hub_member: true, isolation: Isolation::Machine, ..options }).await;
    create_fixtures(&playground).await;
    let client = playground.hub().client().await.unwrap();
    let api = dynamic_api(client.clone(), NAMESPACE, APPLICATIONS);
    let before = target_revisions(&api).await;
    let names = MEMBERS.map(|member| format!("checkout-{member}")).to_vec();
    let argo_cd = tokio::spawn(simulate_argo_cd(vec![client], NAMESPACE, names));

    apply(&playground, &revision("bad")).await;
    let status = wait_for_phase(&playground, "everywhere", Phase::RolledBack).await;
    assert_eq!((status.counts.failed, target_revisions(&api).await), (1, before));
    let message = playground.kubectl().ok(&["describe", "csro", "everywhere"]).await.unwrap();
    assert!(
        message.contains("Application argocd/checkout-eu") && message.contains("pods of checkout crash"),
        "{message}"
    );

    apply(&playground, &revision("v2")).await;
    wait_for_phase(&playground, "everywhere", Phase::Succeeded).await;
    let all = target_revisions(&api).await;
    assert!(all.values().all(|revision| revision == "v2"), "{all:?}");
    let assignments = playground.kubectl().ok(&["get", "roas", "-o", "name"]).await.unwrap();
    assert!(assignments.contains("everywhere.prod-eu"), "{assignments}");

    missing_hub_member_is_reported(&playground).await;
    argo_cd.abort();
    playground.kubectl().ok(&["delete", "csro", "everywhere"]).await.unwrap();
    wait_for_none(&playground.kubectl(), "roas").await;
    assert_eq!(target_revisions(&api).await, all, "deletion leaves the applications unchanged");
    agent_token_cannot_reach_the_controller(&playground).await;
    agent_cannot_be_installed_next_to_the_controller(&playground).await;
    stop_fleet(playground).await;
}

/// The token of the hub's agent is on every node of the hub. It must not lead to the CAs or to other members.
async fn agent_token_cannot_reach_the_controller(playground: &Playground) {
    let token = StolenToken::of(playground.hub(), HUB_AGENT_NAMESPACE, "cluster-agent").await;
    token.assert_limited_to_own_state().await;
    let (system, reserved) = ("rollout-system", "reserved for the hub");
    token.assert_denied(Write::Create(&core(system, "secrets"), named("cluster-agent-tls")), "cannot create").await;
    token.assert_denied(Write::Update(&core(system, "configmaps"), named("rollout-join")), "cannot update").await;
    token.assert_denied(Write::Delete(&core(system, "pods"), "controller-1"), reserved).await;
    token.assert_denied(Write::Patch(&apps(system, "statefulsets"), "controller", json!({})), reserved).await;
    let remote_agents = apps(crds::REMOTE_AGENT_NAMESPACE, "deployments");
    token.assert_denied(Write::Patch(&remote_agents, "cluster-agent-remote", json!({})), reserved).await;
}

/// Every installation method refuses the controller's namespace, whatever the hub's name as a member is.
async fn agent_cannot_be_installed_next_to_the_controller(playground: &Playground) {
    let (kubectl, plugin, assets) = (playground.kubectl(), playground.plugin(), assets().await);
    let kubeconfig = playground.hub().kubeconfig().to_str().unwrap();
    let enroll = ["enroll", "central", "--wait=0", "--member-kubeconfig", kubeconfig];
    for mode in [&[][..], &["--agentless"], &["--no-agent"]] {
        let output = plugin.run(&[&enroll[..], mode, &["--agent-namespace=rollout-system"]].concat()).await.unwrap();
        assert!(output.stderr.contains("namespace rollout-system is reserved for the hub"), "{output:?}");
    }
    // A cluster can be enrolled under a new name only after its member is deleted.
    kubectl.ok(&["delete", "membercluster", "hub"]).await.unwrap();
    plugin.ok(&[&enroll[..], &["--no-agent"]].concat()).await.unwrap();
    kubectl.ok(&["-n", HUB_AGENT_NAMESPACE, "get", "secret", crds::ENROLLMENT_SECRET]).await.unwrap();

    let helm = Command::new(assets.path(Tool::Helm))
        .args(["template", "agent", "--namespace=rollout-system", "--dry-run=server", "--kubeconfig", kubeconfig])
        .arg(e2e::repository().join("deploy/charts/rollout-member"))
        .output();
    let stderr = String::from_utf8(helm.await.unwrap().stderr).unwrap();
    assert!(stderr.contains("is reserved for the hub's components"), "{stderr}");

    // Manifests that were rendered without access to the cluster are checked by the hub.
    let dry_run = ["apply", "--server-side", "--force-conflicts", "--validate=false", "--dry-run=server", "-f", "-"];
    let printed = plugin
        .ok(&["enroll", "central", "--permissions=images", "--agent-namespace", HUB_AGENT_NAMESPACE])
        .await
        .unwrap();
    kubectl.ok_with_input(&dry_run, &printed).await.unwrap();
    assert!(printed.contains("'rollout-system'"), "the policy names the controller's namespace: {printed}");
    let render = async |values| charts::template(&assets, "rollout-member", &["--set", values]).await.unwrap();
    for (manifests, expected) in [
        (
            plugin.ok(&["enroll", "central", "--permissions=images"]).await.unwrap(),
            "may not run or have permissions in the hub's namespaces",
        ),
        (render("namespace=rollout-agent,hub.namespace=other").await, "does not protect the controller's namespace"),
        (render("namespace=rollout-agent,failures.logLines=1").await, "may not read logs in all namespaces"),
    ] {
        let output = kubectl.run_with_input(&dry_run, &manifests).await.unwrap();
        assert!(output.stderr.contains(expected), "{output:?}");
    }

    // The part of a member's manifests that the hub accepts does not free the hub's agent.
    let mistaken = render("namespace=rollout-system").await;
    assert!(!kubectl.run_with_input(&[&dry_run[..4], &["-f", "-"]].concat(), &mistaken).await.unwrap().success);
    let token = StolenToken::of(playground.hub(), HUB_AGENT_NAMESPACE, "cluster-agent").await;
    token.assert_denied(Write::Delete(&core("rollout-system", "pods"), "controller-1"), "reserved for the hub").await;
}

/// Without the hub as a member, the rollout cannot proceed and reports how to fix that.
async fn missing_hub_member_is_reported(playground: &Playground) {
    let kubectl = playground.kubectl();
    let member = kubectl.ok(&["get", "membercluster", "hub", "-o", "json"]).await.unwrap();
    kubectl.ok(&["delete", "membercluster", "hub"]).await.unwrap();
    let status = wait_for_reason(playground, "everywhere", "Invalid").await;
    let message = status.waiting_on.unwrap().message_with_steps();
    assert!(message.contains("kubectl clusterrollout enroll hub"), "{message}");
    let mut member: Value = serde_json::from_str(&member).unwrap();
    member["metadata"] = json!({"name": "hub"});
    kubectl.apply_server_side(&member.to_string()).await.unwrap();
    wait_for_status(playground, "everywhere", "to recover", |status| status.waiting_on.is_none()).await;
}
