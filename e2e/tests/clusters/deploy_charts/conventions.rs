//! Both charts follow Helm's conventions, whichever tool installs them.

use e2e::assets::Tool;
use e2e::control_plane::ControlPlane;
use e2e::harness::TestDir;
use e2e::playground::charts;
use e2e::repository;
use serde_json::{Value, json};

use super::{ALL_PODS, find};
use crate::common::agent_token::{StolenToken, Write, core, named};
use crate::common::assets;
use crate::common::docs::Shell;

const CHARTS: [&str; 2] = ["rollout-hub", "rollout-member"];
/// The only container of a pod template.
const CONTAINER: &str = "/spec/containers/0";

/// Renders both charts with all their pods.
async fn render(values: &Value) -> Vec<Value> {
    let (assets, values) = (assets().await, format!("--set-json={values}"));
    let mut objects = charts::render(&assets, CHARTS[0], &["--set", ALL_PODS, &values]).await.unwrap();
    objects.extend(charts::render(&assets, CHARTS[1], &[&values]).await.unwrap());
    objects
}

fn pods(objects: &[Value]) -> Vec<&Value> {
    let pods: Vec<_> = objects.iter().filter_map(|object| object.pointer("/spec/template")).collect();
    assert_eq!(pods.len(), 5, "controller, remote agent, inventory importer, uninstall Job and agent");
    pods
}

/// Returns true if `actual` has all fields and list items of `expected`. A null field must be absent.
fn includes(actual: &Value, expected: &Value) -> bool {
    match (actual, expected) {
        (Value::Object(_), Value::Object(fields)) => fields.iter().all(|(key, value)| includes(&actual[key], value)),
        (Value::Array(all), Value::Array(items)) => items.iter().all(|item| all.contains(item)),
        _ => actual == expected,
    }
}

#[tokio::test]
async fn every_pod_of_both_charts_gets_every_value() {
    let conventions = [
        ("priorityClassName", "/spec/priorityClassName", json!("high")),
        ("nodeSelector", "/spec/nodeSelector", json!({"pool": "infra"})),
        ("tolerations", "/spec/tolerations", json!([{"key": "infra"}])),
        ("affinity", "/spec/affinity", json!({"nodeAffinity": {"marker": "set"}})),
        ("imagePullSecrets", "/spec/imagePullSecrets", json!([{"name": "pull"}])),
        ("dnsConfig", "/spec/dnsConfig", json!({"searches": ["example.com"]})),
        ("hostAliases", "/spec/hostAliases", json!([{"ip": "10.0.0.7", "hostnames": ["hub"]}])),
        ("commonLabels", "/metadata/labels", json!({"cost-center": "42"})),
        ("podLabels", "/metadata/labels", json!({"team": "platform"})),
        ("podAnnotations", "/metadata/annotations", json!({"owner": "true"})),
        ("podSecurityContext", "/spec/securityContext", json!({"runAsUser": 1_000_680_000, "fsGroup": null})),
        ("securityContext", "/spec/containers/0/securityContext", json!({"readOnlyRootFilesystem": false})),
        ("extraEnv", "/spec/containers/0/env", json!([{"name": "HTTPS_PROXY", "value": "http://proxy:3128"}])),
        ("extraVolumes", "/spec/volumes", json!([{"name": "ca", "configMap": {"name": "ca"}}])),
        ("extraVolumeMounts", "/spec/containers/0/volumeMounts", json!([{"name": "ca", "mountPath": "/ca"}])),
    ];
    let mut values: Value = conventions.iter().map(|(key, _, value)| (*key, value.clone())).collect();
    values["image"] = json!({"tag": 20_260_101, "pullPolicy": "Always"});
    values["extraArgs"] = json!(["--extra"]);
    for labels in ["commonLabels", "podLabels"] {
        values[labels]["app.kubernetes.io/name"] = json!("ignored");
    }
    let (plain, objects) = (render(&json!({})).await, render(&values).await);
    for pod in pods(&objects) {
        for (key, path, expected) in &conventions {
            assert!(pod.pointer(path).is_some_and(|actual| includes(actual, expected)), "{key}: {pod}");
        }
        let restricted =
            json!({"securityContext": {"runAsNonRoot": true}, "nodeSelector": {"kubernetes.io/os": "linux"}});
        let container = pod.pointer(CONTAINER).unwrap();
        assert!(includes(&pod["spec"], &restricted) && container["imagePullPolicy"] == "Always", "{pod}");
        assert!(container["image"].as_str().unwrap().ends_with(":20260101"), "{pod}");
        assert!(container["resources"]["requests"]["cpu"].is_string(), "{pod}");
        let is_main = ["global-controller", "cluster-agent"].iter().any(|name| container["name"] == *name);
        assert_eq!(includes(&container["args"], &values["extraArgs"]), is_main, "{pod}");
    }
    for (before, object) in plain.iter().zip(&objects) {
        let labels = json!({"cost-center": "42", "app.kubernetes.io/managed-by": "Helm"});
        assert!(
            includes(&object["metadata"]["labels"], &labels) && !object.to_string().contains("\"ignored\""),
            "{object}"
        );
        for immutable in ["selector", "volumeClaimTemplates"] {
            assert_eq!(before["spec"][immutable], object["spec"][immutable]);
        }
    }
}

/// `helm upgrade --reuse-values` omits the values that the installed chart lacks. Null has the same effect.
#[tokio::test]
async fn absent_values_get_their_defaults() {
    let assets = assets().await;
    for chart in CHARTS {
        let file = repository().join(format!("deploy/charts/{chart}/files/defaults.yaml"));
        let defaults: Value = crds::yaml::from_str(&std::fs::read_to_string(file).unwrap()).unwrap();
        let expected = charts::template(&assets, chart, &[]).await.unwrap();
        let nulls =
            |map: &Value| -> Value { map.as_object().unwrap().keys().map(|key| (key.clone(), Value::Null)).collect() };
        let sections = defaults.as_object().unwrap().iter().filter(|(_, value)| value.is_object());
        for values in [nulls(&defaults), sections.map(|(key, section)| (key.clone(), nulls(section))).collect()] {
            assert_eq!(charts::template(&assets, chart, &[&format!("--set-json={values}")]).await.unwrap(), expected);
        }
    }
}

#[tokio::test]
async fn hub_chart_rejects_the_namespaces_of_less_trusted_components() {
    for namespace in [crds::REMOTE_AGENT_NAMESPACE, crds::ENROLLMENT_NAMESPACE, crds::HUB_AGENT_NAMESPACE] {
        let error = charts::template(&assets().await, CHARTS[0], &["--namespace", namespace]).await.unwrap_err();
        assert!(error.to_string().contains("is reserved"), "{error}");
    }
}

/// Applies the hub chart, over the installed one, with the values from these reports:
///
/// - qdrant/qdrant-helm#480: a digest in `image.tag` fails the rendering.
/// - grafana/agent#6416: the node port is random.
/// - kgateway-dev/kgateway#7488, open-policy-agent/gatekeeper#1978: a mesh sidecar keeps a hook's Job running.
async fn reported_values_reach_the_api_server(shell: &Shell, dir: &TestDir) {
    let digest = format!("sha256:{}", "7".repeat(64));
    let values = json!({
        "image": {"tag": format!("v1@{digest}")},
        "agents": {"image": format!("agent:v1@{digest}"), "service": {"type": "NodePort", "nodePort": 30_043}},
        "podLabels": {"sidecar.istio.io/inject": "true"},
        "podAnnotations": {"linkerd.io/inject": "enabled"},
        "uninstall": {"hook": "Always"},
    });
    let apply = format!(
        r#"kubectl -n rollout-system delete job global-controller-uninstall --ignore-not-found
        helm template rollout-hub "$DEPLOY/charts/rollout-hub" -n rollout-system --set-json='{values}' |
          kubectl apply --server-side -o json -f - > applied.json"#
    );
    shell.run(&apply).await;
    let applied: Value = serde_json::from_slice(&std::fs::read(dir.path().join("applied.json")).unwrap()).unwrap();
    let objects = applied["items"].as_array().unwrap();
    assert_eq!(find(objects, "Service", "global-controller")["spec"]["ports"][0]["nodePort"], 30_043);
    for (kind, name, istio, linkerd) in [
        ("StatefulSet", "global-controller", "true", "enabled"),
        ("Job", "global-controller-uninstall", "false", "disabled"),
    ] {
        let pod = &find(objects, kind, name)["spec"]["template"];
        let mesh = json!({"labels": {"sidecar.istio.io/inject": istio}, "annotations": {"linkerd.io/inject": linkerd}});
        assert!(includes(&pod["metadata"], &mesh), "{pod}");
        assert_eq!(
            pod.pointer(CONTAINER).unwrap()["image"],
            format!("registry.example.com/global-controller@{digest}")
        );
    }
    let kept = &find(objects, "Namespace", crds::REMOTE_AGENT_NAMESPACE)["metadata"]["annotations"];
    assert_eq!(kept["kustomize.toolkit.fluxcd.io/prune"], "disabled");
}

/// A parent chart with a condition, an alias, global values, templates named like those of `helm create hub`, and
/// subchart versions as Flux produces them. A strict schema must accept `global` and `enabled` (helm/helm#10392).
const PARENT_CHART: &str = r#"
mkdir -p hub/charts hub/templates
for chart in hub member; do
  helm package "$DEPLOY/charts/rollout-$chart" --version 0.1.0+4fda46fd8c4e --destination hub/charts >/dev/null
done
echo '{{ define "hub.name" }}{{ fail "clash" }}{{ end }}' > hub/templates/_helpers.tpl
cat > hub/Chart.yaml <<'YAML'
{apiVersion: v2, name: hub, version: 1.0.0, dependencies: [
  {name: rollout-hub, version: "*", alias: controller, condition: controller.enabled},
  {name: rollout-member, version: "*", alias: agent, condition: agent.enabled}]}
YAML
cat > hub/values.yaml <<'YAML'
global: {imageRegistry: mirror.example.com/team, imagePullSecrets: [pull], commonLabels: {team: a}, other: 1,
  tolerations: [{key: infra}]}
controller:
  commonLabels: {tier: hub}
  enabled: true
  podSecurityContext: {enabled: false}
  remoteAgents: {replicas: 1}
  inventory: {from: [cluster-profile]}
  uninstall: {hook: Always}
agent:
  enabled: true
  podSecurityContext: {enabled: false}
  namespace: rollout-agent
  hub: {namespace: default, urls: ["https://hub:7443"]}
  member: {name: "123"}
YAML
helm template "$(printf '7%.0s' {1..53})" hub > rendered.yaml
"#;

/// Runs in a cluster that has both charts, and replaces them.
pub(super) async fn other_installation_methods_work(cluster: &ControlPlane, dir: &TestDir) {
    let assets = assets().await;
    let tools = [Tool::Helm, Tool::Kubectl].map(|tool| assets.path(tool).parent().unwrap());
    let shell =
        Shell::new(dir.path(), &tools).with_env("KUBECONFIG", cluster.kubeconfig()).with_env("HOME", dir.path());
    let shell = shell.with_env("DEPLOY", repository().join("deploy"));
    reported_values_reach_the_api_server(&shell, dir).await;
    shell.run(PARENT_CHART).await;
    let objects: Vec<Value> =
        crds::yaml::documents(&std::fs::read_to_string(dir.path().join("rendered.yaml")).unwrap()).unwrap();
    for pod in pods(&objects) {
        let expected = json!({"metadata": {"labels": {"team": "a"}},
            "spec": {"imagePullSecrets": [{"name": "pull"}], "tolerations": [{"key": "infra"}],
                "securityContext": {"runAsUser": null, "runAsNonRoot": true}}});
        let image = pod.pointer(CONTAINER).unwrap()["image"].as_str().unwrap();
        assert!(includes(pod, &expected) && image.starts_with("mirror.example.com/team/"), "{pod}");
    }
    // Without --namespace, the controller shares the namespace of its Events. A GitOps tool sees no difference afterward.
    let apply = "kubectl delete validatingadmissionpolicybinding global-controller-agent
        kubectl apply -f rendered.yaml >/dev/null || kubectl apply -f rendered.yaml # The deletion is asynchronous.
        kubectl diff -f rendered.yaml
        kubectl -n default get roles global-controller global-controller-events";
    shell.run(apply).await;

    // The agent's policies must follow the agent into the namespace of an overlay. The annotation satisfies the hub.
    let overlay = r#"mkdir overlay && cp -r "$DEPLOY/member" overlay/base
        printf '%s\n' 'namespace: moved' 'resources: [base]' \
          'commonAnnotations: {rollout.example.com/controller-namespace: default}' > overlay/kustomization.yaml
        kubectl apply --server-side --force-conflicts -k overlay >/dev/null
        echo 'namePrefix: prod-' >> overlay/kustomization.yaml
        kubectl kustomize overlay | grep serviceaccount:moved:prod-cluster-agent"#;
    shell.run(overlay).await;
    let token = StolenToken::of(cluster, "moved", "cluster-agent").await;
    let config_maps = core("moved", "configmaps");
    token.assert_denied(Write::Create(&config_maps, named("other")), "not one of its own objects").await;
    token.assert_allowed(Write::Create(&config_maps, named("cluster-agent-fences"))).await;
}
