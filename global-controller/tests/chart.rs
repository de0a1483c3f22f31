//! Tests that the controller accepts the configuration that the hub chart renders into its `ConfigMap`.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, missing_docs)]

use e2e::assets::{Assets, Tool};
use e2e::harness::TestDir;
use e2e::playground::charts;
use e2e::progress::Progress;
use global_controller::{AlertsConfig, Config, Credentials};
use serde_json::Value;

const VALUES: &str = r#"
gates:
  whenUnconfigured: Hold
  allowedPrometheusOrigins: ["https://prometheus.team.example.com"]
  successRate:
    good: sum(increase(http_requests_total{cluster="{{cluster}}",code!~"5.."}[{{window}}]))
    total: sum(increase(http_requests_total{cluster="{{cluster}}"}[{{window}}]))
prometheus:
  filesSecretName: prometheus-files
  sources:
  - {name: central, address: "https://prometheus.example.com", secretRef: {name: token, key: token}}
  - name: second
    address: http://prometheus:9090/base
    externalUrl: https://metrics.example.com
    bearerTokenFile: /etc/global-controller/prometheus/token
    headers: {X-Scope-OrgID: shop}
    timeoutSeconds: 5
alerts:
  filesSecretName: alerts-files
  externalUrl: https://rollouts.example.com
  labels: {hub: eu}
  resendSeconds: 60
  warmUpSeconds: 300
  alertmanagers:
  - {address: "https://alertmanager-0.example.com", haGroup: main, secretRef: {name: alert-token, key: token}}
  - {address: "http://alertmanager-1:9093/base", bearerTokenFile: /etc/global-controller/alerts/token}
"#;

async fn render_hub_chart(values: &[&str]) -> Vec<Value> {
    let assets = Assets::ensure(&[Tool::Helm], &Progress::stderr()).await.unwrap();
    crds::yaml::documents(&charts::template(&assets, "rollout-hub", values).await.unwrap()).unwrap()
}

fn config(objects: &[Value]) -> Config {
    let config_map = objects.iter().find(|object| object["kind"] == "ConfigMap").unwrap();
    let text = config_map["data"]["config.yaml"].as_str().unwrap();
    Config::parse(text, Some("global-controller-0"), None).unwrap()
}

/// Returns the names of all Secrets that the chart's roles can read, except in the remote agent namespace.
fn readable_secrets(objects: &[Value]) -> Vec<String> {
    let roles = objects.iter().filter(|object| object["kind"] == "Role" || object["kind"] == "ClusterRole");
    let roles = roles.filter(|role| role["metadata"]["namespace"] != crds::REMOTE_AGENT_NAMESPACE);
    let rules = roles.flat_map(|role| role["rules"].as_array().unwrap().clone());
    let rule_contains =
        |rule: &Value, field: &str, value: &str| rule[field].as_array().unwrap().iter().any(|entry| entry == value);
    let secret_read_rules = rules.filter(|rule| {
        rule_contains(rule, "resources", "secrets")
            && ["get", "list", "watch", "*"].iter().any(|verb| rule_contains(rule, "verbs", verb))
    });
    let names = |rule: Value| serde_json::from_value::<Vec<String>>(rule["resourceNames"].clone());
    secret_read_rules.flat_map(|rule| names(rule).expect("no rule may grant access to all Secrets")).collect()
}

/// The Secrets that hold the CAs that the controller creates.
const CA_SECRETS: [&str; 2] = ["rollout-replica-ca", "rollout-member-ca"];

#[tokio::test]
async fn default_values_have_no_source_and_read_only_the_ca_secrets() {
    let objects = render_hub_chart(&[]).await;
    let settings = config(&objects).settings;
    assert_eq!((settings.sources.len(), *settings.gates == rollout_core::GateSettings::default()), (0, true));
    assert_eq!(settings.alerts, AlertsConfig::default());
    assert_eq!(readable_secrets(&objects), CA_SECRETS);
    let external_tls = render_hub_chart(&["--set", "tls.secretSuffix=tls"]).await;
    assert!(readable_secrets(&external_tls).is_empty(), "certificates are issued externally");
}

#[tokio::test]
async fn authentication_guide_values_grant_their_secrets_and_run_their_sidecars() {
    let dir = TestDir::new("chart-authentication").unwrap();
    let file = dir.path().join("values.yaml");
    let guide = std::fs::read_to_string(e2e::repository().join("docs/guides/metric-analysis.md")).unwrap();
    let (_, guide) = guide.split_once("\n## Authenticate to a source\n").unwrap();
    let (mut secrets, mut sidecars) = (Vec::new(), Vec::new());
    for block in guide.split("```yaml\n").skip(1).filter_map(|rest| rest.split("```").next()) {
        std::fs::write(&file, block).unwrap();
        let objects = render_hub_chart(&["--values", file.to_str().unwrap(), "--set=remoteAgents.replicas=1"]).await;
        assert_eq!(config(&objects).settings.sources.len(), 1);
        secrets.extend(readable_secrets(&objects).split_off(CA_SECRETS.len()));

        let values: Value = crds::yaml::from_str(block).unwrap();
        let find = |kind: &str| {
            objects.iter().find(|object| object["kind"] == kind && object["metadata"]["name"] == "global-controller")
        };
        assert_eq!(find("ServiceAccount").unwrap()["metadata"]["annotations"], values["serviceAccount"]["annotations"]);
        let (pod, label) = (&find("StatefulSet").unwrap()["spec"]["template"], "azure.workload.identity/use");
        assert_eq!(pod["metadata"]["labels"][label], values["podLabels"][label]);
        assert_eq!(pod["spec"]["containers"][1]["args"], values["extraContainers"][0]["args"]);
        for sidecar in objects.iter().filter_map(|object| object.pointer("/spec/template/spec/containers/1")) {
            let restricted = serde_json::json!({"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}});
            assert_eq!(sidecar["securityContext"], restricted);
            sidecars.push(sidecar["name"].clone());
        }
    }
    assert_eq!(secrets, ["metrics-client", "metrics-keys", "metrics-client"]);
    assert_eq!(sidecars, ["sigv4-proxy", "frontend", "aad-auth-proxy"], "only the controller's pod has a sidecar");
}

#[tokio::test]
async fn source_alertmanager_and_gate_values_reach_the_controller_config() {
    let dir = TestDir::new("chart").unwrap();
    let file = dir.path().join("values.yaml");
    std::fs::write(&file, VALUES).unwrap();
    let objects = render_hub_chart(&["--values", file.to_str().unwrap()]).await;
    let settings = config(&objects).settings;
    let origins: Vec<String> = settings.gates.allowed_origins.iter().map(ToString::to_string).collect();
    assert_eq!(origins, ["https://prometheus.team.example.com"]);
    let rate = &settings.gates.success_rate;
    assert!(rate.queries.as_ref().unwrap().0.as_str().contains(r#"cluster="{{cluster}}""#), "{rate:?}");
    assert_eq!(rate.minimum.to_string(), "99.5%");
    let names: Vec<_> = settings.sources.iter().map(|source| source.name.as_str()).collect();
    assert_eq!(names, ["central", "second"]);
    assert_eq!(settings.sources[1].external_url.as_deref(), Some("https://metrics.example.com/"));
    assert_eq!(settings.sources[0].credentials, Credentials::Secret { name: "token".into(), key: "token".into() });
    assert_eq!(readable_secrets(&objects), [&CA_SECRETS[..], &["token", "alert-token"]].concat());
    for dir in ["prometheus", "alerts"] {
        let path = format!("/etc/global-controller/{dir}\"");
        assert!(objects.iter().any(|object| object.to_string().contains(&path)), "no Secret is mounted at {path}");
    }
    let AlertsConfig { alertmanagers, external_url, labels, resend, ha_groups, warm_up } = settings.alerts;
    assert_eq!((ha_groups["https://alertmanager-0.example.com"].as_str(), warm_up.as_secs()), ("main", 300));
    let addresses: Vec<_> = alertmanagers.iter().map(|entry| entry.server.address.as_str()).collect();
    assert_eq!(addresses, ["https://alertmanager-0.example.com", "http://alertmanager-1:9093/base"]);
    assert_eq!(external_url.as_deref(), Some("https://rollouts.example.com"));
    assert_eq!((labels["hub"].as_str(), resend.as_secs()), ("eu", 60));
}

#[tokio::test]
async fn leftover_alert_webhook_is_rejected_with_its_replacement() {
    let assets = Assets::ensure(&[Tool::Helm], &Progress::stderr()).await.unwrap();
    let error = charts::template(&assets, "rollout-hub", &["--set=alerts.webhook.bearerTokenFile=/token"]).await;
    let error = format!("{:#}", error.unwrap_err());
    assert!(error.contains("list your Alertmanagers in alerts.alertmanagers"), "{error}");
    // `helm upgrade --reuse-values` keeps the former default.
    render_hub_chart(&["--set-json=alerts.webhook={}"]).await;
}

#[tokio::test]
async fn notification_example_is_valid_and_its_secrets_are_readable() {
    let file = e2e::repository().join("examples/notifications-values.yaml");
    let overrides = "notifications.receivers[1].signingKeySecretRef.name=key,notifications.filesSecretName=files";
    let objects = render_hub_chart(&["--values", file.to_str().unwrap(), "--set", overrides]).await;
    let [chat, audit] = config(&objects).settings.notifications.try_into().unwrap();
    assert_eq!((chat.namespaces, audit.namespaces), (Some(["shop".to_owned()].into()), None));
    assert_eq!(chat.dashboard_url, "https://rollouts.example.com/");
    assert_eq!(readable_secrets(&objects), [&CA_SECRETS[..], &["notifications", "key"]].concat());
    let pod = |objects: &[Value]| {
        objects.iter().find(|object| object["kind"] == "StatefulSet").unwrap()["spec"]["template"].clone()
    };
    assert!(pod(&objects).to_string().contains("/etc/global-controller/notifications"));
    assert_eq!(pod(&objects)["metadata"], pod(&render_hub_chart(&[]).await)["metadata"], "receivers need no restart");
}
