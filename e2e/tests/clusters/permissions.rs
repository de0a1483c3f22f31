//! Compares the effective permissions of every service account with `permissions.snap`, and checks the
//! admission policies that narrow the permissions of the hub's accounts.
//!
//! `scripts/reference` copies the snapshot to `docs/operations/permissions.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use e2e::control_plane::{ControlPlane, Role};
use e2e::harness::TestDir;
use e2e::objects::{namespace, to_yaml};
use e2e::playground::charts;
use e2e::repository;
use k8s_openapi::api::authorization::v1::{SelfSubjectRulesReview, SelfSubjectRulesReviewSpec};
use k8s_openapi::api::core::v1::{Namespace, ServiceAccount};
use kube::api::{ListParams, PostParams};
use kube::{Api, CustomResourceExt as _, ResourceExt as _};
use serde_json::{Value, json};

use crate::common::agent_token::Write::{Create, Patch, Update};
use crate::common::agent_token::{StolenToken, core, named};
use crate::common::{assets, cluster, eventually};

const CHARTS: [&str; 2] = ["rollout-hub", "rollout-member"];
/// A namespace without bindings. Whatever an account may do in it, it may do cluster-wide.
const UNRELATED: &str = "unrelated";
const CLUSTER_WIDE: &str = "all";
/// The values of each chart that enable every optional permission.
const ALL_OPTIONS: [&[&str]; 2] = [
    &[
        "--set=uninstall.hook=Always,remoteAgents.replicas=1,inventory.namespaces={clusters}",
        "--set=inventory.from={kubefed,cluster-profile,open-cluster-management,karmada,cluster-api,argo-cd}",
        r#"--set-json=alerts.alertmanagers=[{"address": "https://alertmanager", "secretRef": {"name": "credentials", "key": "token"}}]"#,
    ],
    &[
        "--set=analysis.jobs.enabled=true,analysis.web.enabled=true,failures.logLines=1,workloads.namespaces={shop}",
        r#"--set-json=manifests.namespaced=[{"namespace": "shop", "rules": [{"apiGroups": [""], "resources": ["services"]}]}]"#,
    ],
];

/// One verb on one resource. The namespace is [`CLUSTER_WIDE`] or a name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Permission {
    namespace: String,
    resource: String,
    verb: String,
}

/// The permissions of each account, keyed by `NAMESPACE/NAME`.
type Listing = BTreeMap<String, BTreeSet<Permission>>;

#[tokio::test(flavor = "multi_thread")]
async fn service_account_permissions_match_the_threat_model() {
    let dir = TestDir::new("permissions").unwrap();
    let cluster = cluster(&dir, "cluster", Role::Hub).await;
    let namespaces = [UNRELATED, "rollout-system", crds::HUB_AGENT_NAMESPACE, "shop", "clusters"];
    let mut objects = namespaces.map(|name| namespace(name, false)).to_vec();
    objects.push(account(UNRELATED, "anyone"));
    cluster.kubectl().apply_unvalidated(&to_yaml(&objects).unwrap()).await.unwrap();
    // Before the charts, so that a permission that they grant to a group shows up.
    let baseline = effective_permissions(&cluster, &StolenToken::of(&cluster, UNRELATED, "anyone").await).await;

    hub_chart_refuses_an_agent_in_its_namespace(&cluster).await;
    install(&cluster, "defaults", [&[], &[]]).await;
    let defaults = list_accounts(&cluster, &baseline).await;
    let objects = install(&cluster, "options", ALL_OPTIONS).await;
    let mut options = list_accounts(&cluster, &baseline).await;
    accounts_cannot_forge_a_helm_release(&cluster).await;
    remote_agent_writes_only_its_condition_and_enrollment_tokens(&cluster).await;
    cluster.stop().await;
    let rendered = objects.iter().filter(|object| object["kind"] == "ServiceAccount").count();
    assert_eq!(rendered, accounts_in_templates(), "ALL_OPTIONS must enable every ServiceAccount in the charts");
    options.retain(|account, permissions| {
        let Some(by_default) = defaults.get(account) else { return true };
        permissions.retain(|permission| !by_default.contains(permission));
        !permissions.is_empty()
    });
    assert_matches_snapshot(&(table("Default values", &defaults) + &table("Added by optional values", &options)));
}

async fn hub_chart_refuses_an_agent_in_its_namespace(cluster: &ControlPlane) {
    let (kubectl, subject) = (cluster.kubectl(), "--serviceaccount=rollout-system:cluster-agent");
    kubectl
        .ok(&["create", "clusterrolebinding", "cluster-agent", "--clusterrole=cluster-agent", subject])
        .await
        .unwrap();
    let flags = ["--dry-run=server", "--kubeconfig", cluster.kubeconfig().to_str().unwrap()];
    let error = charts::template(&assets().await, CHARTS[0], &flags).await.unwrap_err().to_string();
    assert!(error.contains("this cluster has an agent in namespace"), "{error}");
    kubectl.ok(&["delete", "clusterrolebinding", "cluster-agent"]).await.unwrap();
}

/// Helm finds releases by name and by label, and runs their hooks with an administrator's permissions.
async fn accounts_cannot_forge_a_helm_release(cluster: &ControlPlane) {
    let (system, added) = ("rollout-system", "may not add labels or annotations");
    let controller = StolenToken::of(cluster, system, "global-controller").await;
    for (resource, own) in [("secrets", "rollout-member-ca"), ("configmaps", "rollout-epoch")] {
        let path = core(system, resource);
        controller.assert_denied(Create(&path, named("sh.helm.release.v1.rollout-hub.v2")), "its two CA Secrets").await;
        for field in ["labels", "annotations"] {
            let forged = json!({"metadata": {"name": own, field: {"owner": "helm"}}});
            controller.assert_denied(Create(&path, forged), added).await;
        }
        controller.assert_allowed(Create(&path, named(own))).await;
    }
    // The controller keeps an operator's labels, and removes the request for a new CA.
    let mut metadata = json!({"namespace": system, "name": "rollout-replica-ca", "labels": {"backup": "daily"}});
    let replaced = json!({"metadata": metadata});
    metadata["annotations"] = json!({"rollout.example.com/replace-ca": "true"});
    let request = json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata});
    cluster.kubectl().apply_unvalidated(&request.to_string()).await.unwrap();
    controller.assert_allowed(Update(&core(system, "secrets"), replaced)).await;

    let importer = StolenToken::of(cluster, crds::REMOTE_AGENT_NAMESPACE, "cluster-inventory").await;
    let secrets = core(crds::REMOTE_AGENT_NAMESPACE, "secrets");
    let labels = json!({"rollout.example.com/inventory": "kubefed", crds::KUBECONFIG_LABEL: "true"});
    let mut secret = json!({"metadata": {"name": "member-new", "labels": labels}});
    importer.assert_allowed(Create(&secrets, secret.clone())).await;
    secret["metadata"]["labels"]["owner"] = json!("helm");
    importer.assert_denied(Create(&secrets, secret), added).await;
}

async fn remote_agent_writes_only_its_condition_and_enrollment_tokens(cluster: &ControlPlane) {
    let kubectl = cluster.kubectl();
    kubectl.apply_unvalidated(&json!(crds::MemberCluster::crd()).to_string()).await.unwrap();
    let members = [("agent", "Agent"), ("agentless", "Kubeconfig")].map(|(name, connection)| {
        json!({"apiVersion": "rollout.example.com/v1alpha1", "kind": "MemberCluster", "metadata": {"name": name},
               "spec": {"connection": {"type": connection}}})
    });
    eventually("the API server to serve members", || async {
        Ok(kubectl.apply_unvalidated(&to_yaml(&members).unwrap()).await.map(drop).map_err(|error| error.to_string()))
    })
    .await;

    let token = StolenToken::of(cluster, crds::REMOTE_AGENT_NAMESPACE, crds::REMOTE_AGENT_SERVICE_ACCOUNT).await;
    let path = "/apis/rollout.example.com/v1alpha1/memberclusters";
    let condition = |kind: &str, time: &str| {
        let condition =
            json!({"type": kind, "status": "True", "reason": "Any", "message": "", "lastTransitionTime": time});
        json!({"status": {"conditions": [condition]}})
    };
    let (time, only_connected) = ("2026-01-01T00:00:00Z", "may only set the Connected condition");
    for (name, patch, expected) in [
        ("agent/status", condition("Connected", time), only_connected),
        ("agentless/status", condition("Reachable", time), only_connected),
        ("agentless/status", json!({"status": {"nodes": 9}}), only_connected),
        ("agentless/status", condition("Connected", "9999-12-31T23:59:59-23:00"), "a time in UTC"),
    ] {
        token.assert_denied(Patch(path, name, patch), expected).await;
    }
    token.assert_allowed(Patch(path, "agentless/status", condition("Connected", time))).await;

    let path = core(crds::REMOTE_AGENT_NAMESPACE, "serviceaccounts/cluster-agent-remote/token");
    let request =
        |audiences: &[&str], seconds: u32| json!({"spec": {"audiences": audiences, "expirationSeconds": seconds}});
    let enrollment = crds::ENROLLMENT_AUDIENCE;
    for forged in [request(&[], 600), request(&[enrollment, "other"], 600), request(&[enrollment], 601)] {
        token.assert_denied(Create(&path, forged), "may only request tokens for the audience").await;
    }
    token.assert_allowed(Create(&path, request(&[enrollment], 600))).await;
}

fn account(namespace: &str, name: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"namespace": namespace, "name": name}})
}

fn accounts_in_templates() -> usize {
    let directories = CHARTS.map(|chart| repository().join("deploy/charts").join(chart).join("templates"));
    let files = directories.iter().flat_map(|directory| std::fs::read_dir(directory).unwrap());
    let texts = files.map(|file| std::fs::read_to_string(file.unwrap().path()).unwrap());
    texts.map(|text| text.lines().filter(|line| *line == "kind: ServiceAccount").count()).sum()
}

/// Applies both charts with their hooks, waits until the authorizer has loaded them, and returns their objects.
async fn install(cluster: &ControlPlane, stage: &str, [hub, member]: [&[&str]; 2]) -> Vec<Value> {
    let (assets, kubectl) = (assets().await, cluster.kubectl());
    let mut objects = charts::render(&assets, CHARTS[0], hub).await.unwrap();
    let member = [&["--set=namespace=rollout-agent"], member].concat();
    objects.extend(charts::render(&assets, CHARTS[1], &member).await.unwrap());
    // `enroll` creates an account like this one for each cluster.
    let mut others = vec![account(crds::ENROLLMENT_NAMESPACE, "member")];
    // The authorizer watches each RBAC kind in order, so it has seen the charts once it has seen one more object of each.
    for kind in ["ClusterRole", "Role"] {
        let (version, metadata) = ("rbac.authorization.k8s.io/v1", json!({"namespace": UNRELATED, "name": stage}));
        let rules = json!([{"apiGroups": ["example.com"], "resources": [kind], "verbs": [stage]}]);
        others.push(json!({"apiVersion": version, "kind": kind, "metadata": metadata, "rules": rules}));
        others.push(json!({"apiVersion": version, "kind": format!("{kind}Binding"), "metadata": metadata,
            "roleRef": {"kind": kind, "name": stage},
            "subjects": [{"kind": "ServiceAccount", "namespace": UNRELATED, "name": "anyone"}]}));
    }
    kubectl.apply_unvalidated(&to_yaml(objects.iter().chain(&others)).unwrap()).await.unwrap();
    let anyone = StolenToken::of(cluster, UNRELATED, "anyone").await;
    eventually("the authorizer to load the charts", || async {
        let loaded = review(&anyone, UNRELATED).await.iter().filter(|(_, verb)| verb == stage).count();
        Ok(if loaded == 2 { Ok(()) } else { Err(format!("{loaded} of 2 marker roles")) })
    })
    .await;
    objects
}

async fn list_accounts(cluster: &ControlPlane, baseline: &BTreeSet<Permission>) -> Listing {
    let accounts: Api<ServiceAccount> = Api::all(cluster.client().await.unwrap());
    let mut listing = Listing::new();
    for account in accounts.list(&ListParams::default()).await.unwrap() {
        let (namespace, name) = (account.namespace().unwrap(), account.name_any());
        if namespace != UNRELATED {
            let permissions = effective_permissions(cluster, &StolenToken::of(cluster, &namespace, &name).await).await;
            listing.insert(format!("{namespace}/{name}"), &permissions - baseline);
        }
    }
    listing
}

async fn effective_permissions(cluster: &ControlPlane, token: &StolenToken) -> BTreeSet<Permission> {
    let in_namespace = |namespace: &str, (resource, verb): &(String, String)| Permission {
        namespace: namespace.to_owned(),
        resource: resource.clone(),
        verb: verb.clone(),
    };
    let cluster_wide = review(token, UNRELATED).await;
    let mut all: BTreeSet<Permission> = cluster_wide.iter().map(|rule| in_namespace(CLUSTER_WIDE, rule)).collect();
    let namespaces: Api<Namespace> = Api::all(cluster.client().await.unwrap());
    for name in namespaces.list(&ListParams::default()).await.unwrap().iter().map(Namespace::name_any) {
        all.extend(review(token, &name).await.difference(&cluster_wide).map(|rule| in_namespace(&name, rule)));
    }
    all
}

/// Asks the API server what the token may do in a namespace. Returns pairs of resource and verb.
async fn review(token: &StolenToken, namespace: &str) -> BTreeSet<(String, String)> {
    let spec = SelfSubjectRulesReviewSpec { namespace: Some(namespace.to_owned()) };
    let request = SelfSubjectRulesReview { spec, ..SelfSubjectRulesReview::default() };
    let status = Api::all(token.client.clone()).create(&PostParams::default(), &request).await.unwrap().status.unwrap();
    assert!(!status.incomplete, "{status:?}");
    let mut pairs = BTreeSet::new();
    let mut add = |resource: String, verbs: &[String]| {
        pairs.extend(verbs.iter().map(|verb| (resource.clone(), verb.clone())));
    };
    for rule in &status.resource_rules {
        let names: Vec<String> = rule.resource_names.iter().flatten().map(|name| format!(" named `{name}`")).collect();
        let names = if names.is_empty() { vec![String::new()] } else { names };
        for group in rule.api_groups.iter().flatten() {
            let group = if group.is_empty() { String::new() } else { format!(" ({group})") };
            for resource in rule.resources.iter().flatten() {
                for name in &names {
                    add(format!("`{resource}`{group}{name}"), &rule.verbs);
                }
            }
        }
    }
    for rule in &status.non_resource_rules {
        for url in rule.non_resource_urls.iter().flatten() {
            add(format!("URL `{url}`"), &rule.verbs);
        }
    }
    pairs
}

/// Renders one row per account, namespace and resource, so that each line of a diff stands on its own.
fn table(title: &str, listing: &Listing) -> String {
    let mut text = format!("\n## {title}\n\n| ServiceAccount | Namespace | Resource | Verbs |\n|---|---|---|---|\n");
    for (account, permissions) in listing {
        let mut rows: BTreeMap<(&str, &str), Vec<&str>> = BTreeMap::new();
        for Permission { namespace, resource, verb } in permissions {
            rows.entry((namespace, resource)).or_default().push(verb);
        }
        if rows.is_empty() {
            rows.insert((CLUSTER_WIDE, "none"), vec!["none"]);
        }
        for ((namespace, resource), verbs) in rows {
            writeln!(text, "| `{account}` | {namespace} | {resource} | {} |", verbs.join(", ")).unwrap();
        }
    }
    text
}

fn assert_matches_snapshot(tables: &str) {
    let permissions = tables.trim_start();
    insta::with_settings!({
        snapshot_path => ".",
        prepend_module_to_snapshot => false,
        description => "To accept a change, follow docs/operations/permissions.md and review the threat model.",
    }, {
        insta::assert_snapshot!("permissions", permissions);
    });
}
