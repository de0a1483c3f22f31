//! The charts render objects that a real API server accepts.

mod conventions;

use crate::common::{assets, cluster};
use e2e::bases;
use e2e::control_plane::Role;
use e2e::harness::TestDir;
use e2e::playground::charts;
use serde_json::{Value, json};

const NAMESPACE: &str = "apiVersion: v1\nkind: Namespace\nmetadata:\n  name: rollout-system\n---\n\
                         apiVersion: v1\nkind: Namespace\nmetadata:\n  name: rollout-agent\n---\n";
const MEMBER_VALUES: [&str; 8] = [
    "--set",
    "namespace=rollout-agent,workloads.namespaces={default}",
    "--set",
    "member.name=prod-us-east",
    "--set",
    "hub.urls={https://rollout.example.com:7443}",
    "--set",
    "failures.logLines=3",
];
/// Enables every pod of the hub chart.
const ALL_PODS: &str = "remoteAgents.replicas=2,inventory.from={cluster-profile},uninstall.hook=Always";
/// Exposes the dashboard behind a proxy and restricts both load balancers.
const RESTRICTED: &str = "dashboard.exposed=true,dashboard.login=Proxy,dashboard.proxySecretName=shared,\
    networkPolicy.dashboardFrom[0].podSelector.matchLabels.app=proxy,dashboard.service.type=LoadBalancer,\
    dashboard.service.loadBalancerSourceRanges={10.1.0.0/16},agents.service.loadBalancerSourceRanges={10.2.0.0/16},\
    agents.service.externalTrafficPolicy=Local";

#[tokio::test(flavor = "multi_thread")]
async fn api_server_accepts_both_charts() {
    let dir = TestDir::new("charts").unwrap();
    let assets = assets().await;
    let cluster = cluster(&dir, "cluster", Role::Hub).await;
    let hub_values = ["--set", ALL_PODS, "--set", RESTRICTED];
    for (chart, values) in [("rollout-hub", &hub_values[..]), ("rollout-member", &MEMBER_VALUES[..])] {
        let manifests = charts::template(&assets, chart, values).await.unwrap();
        let arguments = ["apply", "--server-side", "-f", "-"];
        let output = cluster.kubectl().run_with_input(&arguments, &format!("{NAMESPACE}{manifests}")).await.unwrap();
        assert!(output.success, "{chart}: {}", output.stderr);
        assert!(!output.stderr.contains("Warning"), "{chart}: {}", output.stderr);
        assert!(output.stdout.contains("serverside-applied"), "{chart}: {}", output.stdout);
    }
    conventions::other_installation_methods_work(&cluster, &dir).await;
    cluster.stop().await;
}

#[tokio::test]
async fn hub_chart_rejects_an_inventory_in_a_namespace_with_credentials() {
    let assets = assets().await;
    for namespace in ["rollout-members", "rollout-system", "rollout-agent"] {
        let values = format!("inventory.from={{argo-cd}},inventory.namespaces={{{namespace}}}");
        let error = charts::template(&assets, "rollout-hub", &["--set", &values]).await.unwrap_err().to_string();
        assert!(error.contains("inventory.namespaces"), "{error}");
    }
}

#[tokio::test]
async fn member_chart_requires_member_name_with_external_certificate() {
    let assets = assets().await;
    let values = ["--set", "tls.secretName=mine"];
    let error = charts::template(&assets, "rollout-member", &values).await.unwrap_err().to_string();
    assert!(error.contains("member.name is required with tls.secretName"), "{error}");
}

#[tokio::test]
async fn kustomize_bases_match_charts() {
    let assets = assets().await;
    for (file, text) in [bases::chart_files().unwrap(), bases::files(&assets).await.unwrap()].concat() {
        let committed = std::fs::read_to_string(&file).unwrap_or_default();
        assert!(committed == text, "{} is out of date: run make bases", file.display());
    }
}

#[tokio::test]
async fn dashboard_binds_loopback_and_only_static_values_restart_pods() {
    let assets = assets().await;
    let pod_template_with = async |value: &str| {
        let objects = charts::render(&assets, "rollout-hub", &["--set", value]).await.unwrap();
        let config = objects.iter().find_map(|object| object["data"]["config.yaml"].as_str()).unwrap();
        assert!(config.contains("dashboard: \"127.0.0.1:8080\""), "{config}");
        objects.iter().find(|object| object["kind"] == "StatefulSet").unwrap()["spec"]["template"].clone()
    };
    let baseline = pod_template_with("replicaCount=1").await;
    for value in ["replicaCount=3", "gates.whenUnconfigured=TimerOnly", "alerts.resendSeconds=60"] {
        assert_eq!(pod_template_with(value).await, baseline, "{value}");
    }
    for value in
        ["agents.address=https://hub:7443", "dashboard.exposed=true", "dashboard.login=Always", "store.history.days=40"]
    {
        assert_ne!(pod_template_with(value).await, baseline, "{value}");
    }
}

async fn render_hub(values: &[&str]) -> anyhow::Result<Vec<Value>> {
    let arguments: Vec<&str> = values.iter().flat_map(|value| ["--set", value]).collect();
    charts::render(&assets().await, "rollout-hub", &arguments).await
}

fn find<'a>(objects: &'a [Value], kind: &str, name: &str) -> &'a Value {
    objects.iter().find(|object| object["kind"] == kind && object["metadata"]["name"] == name).expect(name)
}

fn pod_templates(objects: &[Value]) -> Vec<&Value> {
    let templates: Vec<_> = objects.iter().filter_map(|object| object.pointer("/spec/template")).collect();
    assert_eq!(templates.len(), 4, "controller, remote agent, inventory importer and uninstall Job");
    templates
}

#[tokio::test]
async fn pods_in_the_members_namespace_can_have_their_own_values() {
    let values = "nodeSelector.pool=infra,imagePullSecrets[0].name=pull,extraVolumes[0].name=ca";
    let objects = render_hub(&[ALL_PODS, values]).await.unwrap();
    let budget = find(&objects, "PodDisruptionBudget", "cluster-agent-remote");
    assert_eq!(budget["spec"]["selector"], find(&objects, "Deployment", "cluster-agent-remote")["spec"]["selector"]);

    let overrides = "remoteAgents.imagePullSecrets[0].name=members,remoteAgents.nodeSelector.pool=members,\
        remoteAgents.extraVolumes[0].name=members";
    let objects = render_hub(&[ALL_PODS, values, overrides]).await.unwrap();
    for (kind, name, secret, pool) in [
        ("Deployment", "cluster-agent-remote", "members", "members"),
        ("Deployment", "cluster-inventory", "members", "members"),
        ("StatefulSet", "global-controller", "pull", "infra"),
    ] {
        let spec = &find(&objects, kind, name)["spec"]["template"]["spec"];
        assert!(spec["imagePullSecrets"][0]["name"] == secret && spec["nodeSelector"]["pool"] == pool, "{spec}");
        let volumes = spec["volumes"].as_array().unwrap();
        assert_eq!(volumes.iter().any(|volume| volume["name"] == "ca"), kind == "StatefulSet", "{spec}");
    }
}

#[tokio::test]
async fn single_architecture_keeps_every_pod_off_other_nodes() {
    let objects = render_hub(&[ALL_PODS, "image.architecture=arm64,remoteAgents.nodeSelector.pool=a"]).await.unwrap();
    for pod in pod_templates(&objects) {
        assert_eq!(pod["spec"]["nodeSelector"]["kubernetes.io/arch"], "arm64", "{pod}");
    }
    let config = find(&objects, "ConfigMap", "global-controller")["data"]["config.yaml"].as_str().unwrap();
    assert!(config.contains("agentArchitecture: arm64"), "enroll selects these nodes: {config}");
    let error = render_hub(&[r"image.architecture=arm64,nodeSelector.kubernetes\.io/arch=amd64"]).await.unwrap_err();
    assert!(error.to_string().contains("another architecture"), "{error}");
}

#[tokio::test]
async fn digest_must_cover_the_agent_image() {
    let digest = format!("sha256:{}", "7".repeat(64));
    let controller = format!("image.digest={digest}");
    for agent in ["agents.image=", "agents.image=agent:1"] {
        let error = render_hub(&[&controller, agent]).await.unwrap_err().to_string();
        assert!(error.contains("set agents.image"), "{error}");
    }
    let objects = render_hub(&[ALL_PODS, &controller, &format!("agents.image=agent@{digest}")]).await.unwrap();
    for pod in pod_templates(&objects) {
        assert!(pod["spec"]["containers"][0]["image"].as_str().unwrap().ends_with(&digest), "{pod}");
    }
    let config = find(&objects, "ConfigMap", "global-controller")["data"]["config.yaml"].as_str().unwrap();
    assert!(config.contains(&format!("agentImage: \"agent@{digest}\"")), "enroll installs this image: {config}");
}

#[tokio::test]
async fn proxy_login_requires_a_secret_and_ports_can_be_restricted() {
    let error = render_hub(&["dashboard.login=Proxy"]).await.unwrap_err().to_string();
    assert!(error.contains("requires dashboard.proxySecretName"), "{error}");
    let objects = render_hub(&[RESTRICTED]).await.unwrap();
    let rules = json!([
        {"ports": [{"port": "agents", "protocol": "TCP"}, {"port": "operations", "protocol": "TCP"}]},
        {"ports": [{"port": "dashboard", "protocol": "TCP"}], "from": [{"podSelector": {"matchLabels": {"app": "proxy"}}}]},
    ]);
    assert_eq!(find(&objects, "NetworkPolicy", "global-controller")["spec"]["ingress"], rules);
    let classed = render_hub(&["agents.service.loadBalancerClass=example.com/lb"]).await.unwrap();
    assert_eq!(find(&classed, "Service", "global-controller")["spec"]["loadBalancerClass"], "example.com/lb");
    for (service, range) in [("global-controller-dashboard", "10.1.0.0/16"), ("global-controller", "10.2.0.0/16")] {
        assert_eq!(find(&objects, "Service", service)["spec"]["loadBalancerSourceRanges"], json!([range]));
    }
}

#[tokio::test]
async fn helm_template_renders_neither_the_uninstall_job_nor_its_permissions() {
    for object in render_hub(&[]).await.unwrap() {
        assert_ne!(object["metadata"]["name"], "global-controller-uninstall", "{object}");
    }
}
