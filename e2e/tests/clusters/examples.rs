//! Applies every file in `examples/` to a real hub, and checks that the guides quote these files verbatim.

mod failing_release;

use std::collections::{BTreeMap, BTreeSet};

use crds::Phase;
use e2e::playground::{ALL_MEMBERS, Playground, Rule};
use e2e::repository;
use serde_json::{Value, json};

use crate::common::{
    HIGH_TRAFFIC, apply, eventually, kubectl_on, label_member, member_kubectl, members_with, shared, wait_for_approval,
    wait_for_none, wait_for_output, wait_for_phase, wait_for_reason, wait_minutes_for_phase,
};
use crate::fields::{APPLICATIONS, install_crds, simulate_argo_cd};

/// How an example is exercised.
#[derive(Clone, Copy)]
enum Check {
    /// The image reaches every member.
    Image,
    /// Like `Image`, after an approval.
    Approval,
    /// The canary is updated and the run is put on hold, because the playground does not have the metric.
    NoData,
    /// Like `Image`, with one member in each stage and with each approval in turn.
    Stages([&'static str; 3], &'static [StageApproval]),
    /// Like `Image`, after the file's other rollout has succeeded.
    DependsOn,
    /// Like `Image`, and the rollback window opens.
    Window,
    /// The run succeeds.
    Succeeds,
    /// Each member gets the image from its own mirror.
    Mirrors,
    Manifests,
    ArgoCd,
    /// Like `Manifests`, with an artifact in the playground's registry.
    Artifact,
    Agentless,
    Rbac,
}

/// An approval that a run waits for: the stage, the step, and the number of members that are updated by then.
type StageApproval = (&'static str, i32, usize);

/// Examples that run on a fleet whose pauses are plain timers.
const WITHOUT_PROMETHEUS: [(&str, Check); 16] = [
    ("alert-gate.yaml", Check::Image),
    ("approval.yaml", Check::Approval),
    ("argo-cd.yaml", Check::ArgoCd),
    ("artifact.yaml", Check::Artifact),
    ("config-change.yaml", Check::Succeeds),
    ("depends-on.yaml", Check::DependsOn),
    ("drift.yaml", Check::Image),
    ("hooks.yaml", Check::Succeeds),
    ("manifests.yaml", Check::Manifests),
    ("per-cluster-values.yaml", Check::Mirrors),
    ("queue.yaml", Check::Image),
    ("rbac.yaml", Check::Rbac),
    ("replacement.yaml", Check::Succeeds),
    ("rollback.yaml", Check::Image),
    ("secrets.yaml", Check::Succeeds),
    // Last, because it briefly adds a member that the other examples would select.
    ("agentless.yaml", Check::Agentless),
];

const WITH_PROMETHEUS: [(&str, Check); 11] = [
    ("analysis-template.yaml", Check::Image),
    ("annotated.yaml", Check::Approval),
    ("baseline.yaml", Check::Image),
    ("canary.yaml", Check::Image),
    ("cluster-retry.yaml", Check::Image),
    ("latency-gate.yaml", Check::NoData),
    ("metric-analysis.yaml", Check::Image),
    ("pod-canary.yaml", Check::Image),
    ("progressive-sync.yaml", Check::Stages(["dev", "qa", "prod"], &[("qa", 0, 1)])),
    ("rollback-window.yaml", Check::Window),
    ("stages.yaml", Check::Stages(["staging", "canary", "prod"], &[("canary", 1, 2), ("prod", 0, 2)])),
];

/// The name that the test gives to a rollout that another one depends on.
const DEPENDENCY: &str = "example-dependency";

/// Returns the files in a directory of the repository, by name.
fn read_files(dir: &str) -> BTreeMap<String, String> {
    let entries = std::fs::read_dir(repository().join(dir)).unwrap().map(Result::unwrap);
    entries
        .filter(|entry| entry.path().is_file())
        .map(|entry| (entry.file_name().into_string().unwrap(), std::fs::read_to_string(entry.path()).unwrap()))
        .collect()
}

#[test]
fn every_example_is_tested_and_indexed() {
    let mut examples = read_files("examples");
    let index = examples.remove("README.md").unwrap();
    let mut tested: BTreeSet<_> = WITHOUT_PROMETHEUS.iter().chain(&WITH_PROMETHEUS).map(|(file, _)| *file).collect();
    // `notifications.rs` configures these receivers.
    tested.insert("notifications-values.yaml");
    // `ci.rs` validates this one.
    tested.insert("image-automation.yaml");
    // `adopt.rs` generates and applies this one.
    tested.insert("adopted.yaml");
    // `api_validation.rs` applies this one.
    tested.insert("target-clusters.yaml");
    // `freeze.rs` applies this one.
    tested.insert("freeze.yaml");
    // `render.rs` generates and applies this one.
    tested.insert("helm.yaml");
    // `render.rs` generates this one.
    tested.insert("helm-release.yaml");
    // `required_analysis.rs` runs this one.
    tested.insert("required-analysis.yaml");
    // `windows.rs` runs these.
    tested.extend(["policy.yaml", "deployment-windows.yaml", "hands-off.yaml"]);
    // `job_analysis.rs` runs this one.
    tested.insert("job-analysis.yaml");
    // `strategies.rs` runs this one.
    tested.insert("required-strategy.yaml");
    // `web_analysis.rs` runs this one.
    tested.insert("web-analysis.yaml");
    // `own_monitoring.rs` runs this one.
    tested.insert("ingress-metrics.yaml");
    // `pipeline.rs` runs this one.
    tested.insert("pipeline.yaml");
    // `rings.rs` runs these.
    tested.extend(["rings.yaml", "oauth2-values.yaml"]);
    // `argo_rollouts.rs` in `e2e/tests` runs this one.
    tested.insert("argo-rollouts.yaml");
    assert_eq!(examples.keys().map(String::as_str).collect::<BTreeSet<_>>(), tested);
    for file in tested {
        assert!(index.contains(&format!("({file})")), "examples/README.md does not link to {file}");
    }
    // `argo_cd.rs` and `flux.rs` in `e2e/tests` run these.
    for repository in ["gitops/argo-cd", "gitops/flux", "flux-controllers"] {
        assert!(index.contains(&format!("({repository})")), "examples/README.md does not link to {repository}");
    }
}

#[test]
fn guides_start_with_an_example() {
    let mut examples = read_files("examples");
    examples.extend(read_files("examples/templates"));
    examples.extend(read_files("examples/gitops/argo-cd/hub"));
    examples.extend(read_files("examples/ci"));
    let mut pages = read_files("docs/guides");
    pages.insert("README.md".to_owned(), std::fs::read_to_string(repository().join("README.md")).unwrap());
    for (name, page) in pages {
        let block = page.split("```yaml\n").nth(1).and_then(|rest| rest.split("```").next()).unwrap_or_default();
        let is_example = examples.values().any(|example| example == block);
        assert!(is_example, "the first YAML block of {name} differs from every file in examples/:\n{block}");
    }
}

#[test]
fn examples_without_prometheus_reach_expected_state() {
    shared::TWO.run(async |playground| {
        create_applications(playground).await;
        check_examples(playground, &WITHOUT_PROMETHEUS, 1).await;
    });
}

#[test]
#[ignore = "make test-long"]
fn examples_with_prometheus_reach_expected_state() {
    shared::THREE_WITH_PROMETHEUS.run(async |playground| {
        // The playground has no data from yesterday, so `baseline.yaml` counts every error as new.
        let traffic = Rule { error_permille: Some(0.1), ..HIGH_TRAFFIC };
        playground.set_traffic_rules(&[(ALL_MEMBERS, traffic)]).unwrap();
        check_examples(playground, &WITH_PROMETHEUS, 5).await;
    });
}

/// `global-controller/tests/prometheus/templates.rs` tests the verdicts of these templates.
#[test]
fn shipped_templates_are_indexed_and_pass_the_preflight() {
    shared::TWO_WITH_PROMETHEUS.run(async |playground| {
        let (hub, templates) = (playground.kubectl(), read_files("examples/templates"));
        let all = templates.values().cloned().collect::<Vec<_>>().join("---\n");
        hub.ok_with_input(&["apply", "--validate=strict", "-f", "-"], &all).await.unwrap();
        for file in templates.keys() {
            assert!(read_files("examples")["README.md"].contains(&format!("(templates/{file})")), "{file}");
            let names = BTreeSet::from([file.trim_end_matches(".yaml"), "pod-restarts"]);
            let references: Vec<_> = names.iter().map(|name| json!({"templateName": name})).collect();
            let mut rollout: Value = crds::yaml::from_str(&read_files("examples")["canary.yaml"]).unwrap();
            rollout["spec"]["analysis"] = json!({"templates": references});
            // The playground has none of these metrics, so the warning shows that Prometheus ran the queries.
            eventually(&format!("plan to accept {file}"), || async {
                let plan = playground.plugin().ok_with_input(&["plan", "-f", "-"], &rollout.to_string()).await?;
                Ok(if plan.contains("found no series") && !plan.contains("would not start") {
                    Ok(())
                } else {
                    Err(plan)
                })
            })
            .await;
        }
        hub.ok_with_input(&["delete", "-f", "-"], &all).await.unwrap();
    });
}

async fn check_examples(playground: &Playground, examples: &[(&str, Check)], pause_seconds: u32) {
    let (hub, files) = (playground.kubectl(), read_files("examples"));
    for (file, check) in examples {
        eprintln!("checking examples/{file}");
        let mut manifest = files[*file].clone();
        hub.ok_with_input(&["apply", "--dry-run=server", "--validate=strict", "-f", "-"], &manifest).await.unwrap();
        // A unique name keeps the runs out of other tests' history. A unique tag makes each example update pods.
        let name = format!("example-{}", file.trim_end_matches(".yaml"));
        let image = format!("registry.example.com/checkout:v2.{name}");
        let image = if matches!(check, Check::Mirrors) { "${MIRROR}/checkout:v2".to_owned() } else { image };
        if let Check::ArgoCd = check {
            // The simulated Application has no pods to measure.
            manifest.truncate(manifest.find("  analysis:").unwrap());
        }
        if !matches!(check, Check::Agentless | Check::Rbac) {
            manifest = adapt_rollouts(&manifest, &name, &image, pause_seconds);
        }
        if let Check::Artifact = check {
            manifest = publish_artifact(playground, &manifest).await;
        }
        if let Check::Stages(environments, _) = check {
            set_environments(playground, *environments).await;
        }
        apply(playground, &manifest).await;
        match check {
            Check::Image => wait_for_image_everywhere(playground, &name, &image).await,
            Check::Approval => {
                wait_for_reason(playground, &name, "Approval").await;
                playground.plugin().ok(&["approve", &name, "--step", "1"]).await.unwrap();
                wait_for_image_everywhere(playground, &name, &image).await;
            }
            Check::NoData => check_latency_gate(playground, &name, &image).await,
            Check::Stages(_, approvals) => {
                approve_stages(playground, &name, &image, approvals).await;
                wait_for_image_everywhere(playground, &name, &image).await;
                set_environments(playground, ["prod"; 3]).await;
            }
            Check::DependsOn => {
                wait_for_image_everywhere(playground, &name, &image).await;
                let dependency = wait_for_phase(playground, DEPENDENCY, Phase::Succeeded).await;
                let dependent = wait_for_phase(playground, &name, Phase::Succeeded).await;
                assert!(dependency.finished_at.unwrap().0 <= dependent.started_at.unwrap().0);
            }
            Check::Window => {
                wait_for_image_everywhere(playground, &name, &image).await;
                let status = wait_for_phase(playground, &name, Phase::Succeeded).await;
                assert!(status.rollback.unwrap().window_ends_at.is_some());
            }
            Check::Succeeds => drop(wait_for_phase(playground, &name, Phase::Succeeded).await),
            Check::Manifests => check_manifests(playground, &name).await,
            Check::Mirrors => crate::variables::check_mirrors(playground, &name).await,
            Check::Artifact => check_artifact(playground, &name).await,
            Check::ArgoCd => check_argo_cd(playground, &name).await,
            Check::Agentless => check_agentless(playground).await,
            Check::Rbac => check_rbac(playground).await,
        }
        hub.ok_with_input(&["delete", "--timeout=100s", "-f", "-"], &manifest).await.unwrap();
        for member in playground.member_names() {
            wait_for_none(&member_kubectl(playground, &member), "rolloutassignments").await;
        }
    }
}

/// Adapts the rollouts in a file. If there are two, the first is the dependency of the second. Other objects are unchanged.
fn adapt_rollouts(file: &str, name: &str, image: &str, pause_seconds: u32) -> String {
    let (rollouts, others): (Vec<_>, Vec<_>) =
        file.rsplit("---\n").partition(|text| text.contains("kind: ClusterScopeRollout"));
    let others = others.iter().map(|text| crds::yaml::from_str::<Value>(text).unwrap().to_string());
    let rollouts =
        rollouts.iter().zip([name, DEPENDENCY]).map(|(text, name)| adapt_rollout(text, name, image, pause_seconds));
    let adapted: Vec<_> = others.chain(rollouts).collect();
    // kubectl reads a stream of JSON objects.
    adapted.join("\n")
}

/// Renames a rollout, replaces its image, shortens its pauses, and moves its workload to the playground's namespace.
fn adapt_rollout(manifest: &str, name: &str, image: &str, pause_seconds: u32) -> String {
    let mut rollout: Value = crds::yaml::from_str(manifest).unwrap();
    rollout["metadata"]["name"] = json!(name);
    let replacements = [
        ("/spec/workload/images/app", json!(image)),
        ("/spec/workload/namespace", json!("shop")),
        ("/spec/analysis/interval", json!(5)),
        ("/spec/analysis/initialDelay", json!(0)),
        ("/spec/rolloutStrategy/canary/soak", json!(pause_seconds)),
        ("/spec/dependsOn/0/name", json!(DEPENDENCY)),
        ("/spec/rolloutStrategy/stages/0/soak", json!(pause_seconds)),
    ];
    for (pointer, replacement) in replacements {
        if let Some(value) = rollout.pointer_mut(pointer) {
            *value = replacement;
        }
    }
    let steps = rollout.pointer_mut("/spec/rolloutStrategy/canary/steps").and_then(Value::as_array_mut);
    for step in steps.into_iter().flatten() {
        if let Some(pause) = step.get_mut("pause") {
            *pause = json!(pause_seconds);
        }
    }
    rollout.to_string()
}

async fn wait_for_image_everywhere(playground: &Playground, name: &str, image: &str) {
    // Two stages may still have their default soak.
    wait_minutes_for_phase(playground, name, Phase::Succeeded, 2).await;
    assert_eq!(members_with(playground, image).await.len(), playground.member_names().len(), "{name}");
}

async fn set_environments(playground: &Playground, environments: [&str; 3]) {
    for (member, environment) in playground.member_names().iter().zip(environments) {
        label_member(playground, member, &format!("env={environment}")).await;
    }
}

async fn approve_stages(playground: &Playground, name: &str, image: &str, approvals: &[StageApproval]) {
    for &(stage, step, updated) in approvals {
        wait_for_approval(playground, name, stage, step).await;
        let mut expected = playground.member_names()[..updated].to_vec();
        expected.sort();
        assert_eq!(members_with(playground, image).await, expected, "before the approval in {stage}");
        playground.plugin().ok(&["approve", name, "--stage", stage, "--step", &step.to_string()]).await.unwrap();
    }
}

async fn check_latency_gate(playground: &Playground, name: &str, image: &str) {
    let get = ["get", "csro", name, "-o=jsonpath={.status.waitingOn}"];
    eventually("the latency metric to have no data", || async {
        let waiting = playground.kubectl().ok(&get).await?;
        Ok(if waiting.contains("GateNoData") && waiting.contains("p99-latency") { Ok(()) } else { Err(waiting) })
    })
    .await;
    assert_eq!(members_with(playground, image).await.len(), 1, "only the canary is updated");
}

async fn check_manifests(playground: &Playground, name: &str) {
    wait_for_phase(playground, name, Phase::Succeeded).await;
    for member in playground.member_names() {
        let get = ["get", "configmap", "-n", "shop", "checkout-settings", "-o=jsonpath={.data.currency}"];
        assert_eq!(kubectl_on(playground, &member, &get).await, "EUR", "{member}");
    }
}

/// Publishes an artifact, and returns the rollout with its URL and digest.
async fn publish_artifact(playground: &Playground, rollout: &str) -> String {
    let object =
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"namespace": "shop", "name": "published"}});
    let artifact = playground.registry().push("shop/checkout", &[crds::Manifest(object)]).await.unwrap();
    let mut rollout: Value = serde_json::from_str(rollout).unwrap();
    rollout["spec"]["artifact"]["url"] = json!(artifact.url);
    rollout["spec"]["artifact"]["digest"] = json!(artifact.digest);
    rollout.to_string()
}

async fn check_artifact(playground: &Playground, name: &str) {
    wait_for_phase(playground, name, Phase::Succeeded).await;
    for member in playground.member_names() {
        kubectl_on(playground, &member, &["get", "configmap", "-n", "shop", "published"]).await;
    }
}

/// Creates the Application that the Argo CD example updates on each member.
async fn create_applications(playground: &Playground) {
    let source = json!({"repoURL": "https://git.example.com/shop", "path": "storefront", "targetRevision": "v1.4.1"});
    let application = json!({"apiVersion": "argoproj.io/v1alpha1", "kind": "Application",
                             "metadata": {"namespace": "shop", "name": "storefront"},
                             "spec": {"source": source, "syncPolicy": {"automated": {}}}});
    for member in playground.member_names() {
        let kubectl = member_kubectl(playground, &member);
        install_crds(&kubectl, &[APPLICATIONS]).await;
        kubectl.apply_server_side(&application.to_string()).await.unwrap();
    }
}

async fn check_argo_cd(playground: &Playground, name: &str) {
    let clients = playground.member_clients().await.unwrap().into_values().collect();
    let argo_cd = tokio::spawn(simulate_argo_cd(clients, "shop", vec!["storefront".to_owned()]));
    wait_for_phase(playground, name, Phase::Succeeded).await;
    argo_cd.abort();
    for member in playground.member_names() {
        let get = ["get", "application", "-n", "shop", "storefront", "-o=jsonpath={.spec.source.targetRevision}"];
        assert_eq!(kubectl_on(playground, &member, &get).await, "v1.4.2", "{member}");
    }
}

/// The kubeconfig is a placeholder, so the controller tracks the member but never reaches it.
async fn check_agentless(playground: &Playground) {
    let get = ["get", "membercluster", "prod-eu", r#"-o=jsonpath={.status.conditions[?(@.type=="Reachable")].reason}"#];
    wait_for_output(&playground.kubectl(), &get, "NeverConnected").await;
}

async fn check_rbac(playground: &Playground) {
    let can_deploy = async |namespace: &str| {
        playground.plugin().run(&["--as", "dev", "--as-group", "shop-developers", "can-i", "deploy", namespace]).await
    };
    eventually("the group to have its permissions", || async {
        let output = can_deploy("shop").await?;
        Ok(if output.success { Ok(()) } else { Err(output.stdout) })
    })
    .await;
    assert!(!can_deploy("payments").await.unwrap().success, "other namespaces are not allowed");
}
