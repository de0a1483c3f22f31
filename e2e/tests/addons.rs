//! Installs, upgrades and rolls back well-known Helm charts with the commands of the guide, and rolls out an artifact
//! that the Flux CLI pushed.
//!
//! The charts come from their publishers' Helm repositories or `THIRD_PARTY_DIR`. Their pods are simulated, and
//! `docs/guides/helm-and-kustomize.md` lists what that leaves untested. Run with `make test-others`. To print the peak
//! memory of release binaries: `PROGRAMS=DIR cargo test --workspace --test addons -- kyverno --nocapture`.

#![allow(clippy::expect_used, clippy::panic, clippy::unwrap_used, missing_docs)]

#[path = "clusters/common/mod.rs"]
mod common;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use crds::{ClusterScopeRollout, Manifest, Phase};
use e2e::harness::TestDir;
use e2e::playground::{Options, Playground};
use serde_json::{Value, json};

use common::docs::Shell;
use common::{CANARY, WEST, apply, kubectl_on, label_member, member_kubectl, rollout_of, start_fleet, stop_fleet};

const MEMBERS: [&str; 2] = [CANARY, WEST];
/// Progress deadline of the broken revision and of its rollback.
const SHORT_DEADLINE_SECONDS: u32 = 90;
/// Timeout of one run. Debug binaries need minutes for the largest chart on a busy machine.
const RUN_TIMEOUT: Duration = Duration::from_mins(10);

/// A chart, and what its installation must cover.
#[derive(Default)]
struct Chart {
    /// The name of the chart, the rollout, the release and the namespace.
    name: &'static str,
    /// The URL of the publisher's Helm repository.
    repository: &'static str,
    /// The chart versions before and after the upgrade.
    versions: [&'static str; 2],
    /// The published file's name without `-VERSION.tgz`, if it differs from `name`.
    file_prefix: Option<&'static str>,
    /// The argument of `--set` to which a workload's image tag is appended.
    set_tag: &'static str,
    /// Additional arguments of `render`.
    arguments: &'static str,
    /// Whether the rollout has inline manifests instead of an artifact.
    is_inline: bool,
    /// The minimum size of the new version as YAML.
    min_bytes: usize,
    /// The number of hook Jobs that run for the installation and for the upgrade.
    hook_jobs: [usize; 2],
    empty_secret: Option<&'static str>,
}

impl Chart {
    /// Returns the path of one version of the packaged chart.
    async fn pull(&self, version: &str) -> PathBuf {
        let file_name = format!("{}-{version}.tgz", self.file_prefix.unwrap_or(self.name));
        e2e::assets::published_chart(self.repository, self.name, version, &file_name).await.unwrap()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn kyverno() {
    check_chart(Chart {
        name: "kyverno",
        repository: "https://kyverno.github.io/kyverno",
        versions: ["3.3.6", "3.4.1"],
        set_tag: "admissionController.container.image.tag=",
        // Adds a PodDisruptionBudget, whose API version depends on `.Capabilities`.
        arguments: "--set admissionController.replicas=3",
        min_bytes: 2 * 1024 * 1024,
        hook_jobs: [0, 2],
        ..Chart::default()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn gatekeeper() {
    check_chart(Chart {
        name: "gatekeeper",
        repository: "https://open-policy-agent.github.io/gatekeeper/charts",
        versions: ["3.19.1", "3.23.0"],
        set_tag: "image.release=",
        // Without the quota controller, a quota rejects all pods. The hook keeps a working image in the broken revision.
        arguments: "--set resourceQuota=false,preInstall.crdRepository.image.repository=openpolicyagent/gatekeeper-crds",
        hook_jobs: [2, 1],
        empty_secret: Some("gatekeeper-webhook-server-cert"),
        ..Chart::default()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ingress_nginx() {
    check_chart(Chart {
        name: "ingress-nginx",
        repository: "https://kubernetes.github.io/ingress-nginx",
        versions: ["4.11.0", "4.11.1"],
        // The chart accepts only semantic versions as the tag, and the kubelet simulator reads the digest like one.
        set_tag: "controller.image.digest=sha256:",
        // The members have no load balancers.
        arguments: "--set controller.service.type=NodePort",
        is_inline: true,
        hook_jobs: [2, 2],
        ..Chart::default()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn external_dns() {
    check_chart(Chart {
        name: "external-dns",
        repository: "https://kubernetes-sigs.github.io/external-dns",
        versions: ["1.16.1", "1.17.0"],
        set_tag: "image.tag=",
        ..Chart::default()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sealed_secrets() {
    check_chart(Chart {
        name: "sealed-secrets",
        repository: "https://bitnami.github.io/sealed-secrets",
        versions: ["2.17.1", "2.17.2"],
        set_tag: "image.tag=",
        ..Chart::default()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_feature_discovery() {
    check_chart(Chart {
        name: "node-feature-discovery",
        repository: "https://kubernetes-sigs.github.io/node-feature-discovery/charts",
        versions: ["0.16.6", "0.17.3"],
        file_prefix: Some("node-feature-discovery-chart"),
        set_tag: "image.tag=",
        arguments: "--create-namespace",
        ..Chart::default()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn artifact_from_flux_cli_is_rolled_out() {
    let (dir, work) = (TestDir::new("flux-cli").unwrap(), TestDir::new("flux-cli-files").unwrap());
    let flux = e2e::assets::conda_packages(&["flux=2.8.8"], work.path()).await.unwrap();
    let rules = json!([{"apiGroups": [""], "resources": ["configmaps"]}]);
    let fleet = start_fleet(Options::new(dir.path(), 1, 1).named(&[CANARY]).with_manifests("shop", rules)).await;
    let url = format!("{}/settings", fleet.registry().url());
    let push = format!(
        "mkdir -p deploy/base
         echo 'Not a manifest' > deploy/README.md
         echo '{{apiVersion: v1, kind: ConfigMap, metadata: {{namespace: shop, name: pushed}}}}' > deploy/base/a.yaml
         flux push artifact {url}:v1 --path deploy --source local --revision v1 --output json"
    );
    let pushed: Value = serde_json::from_str(&Shell::new(work.path(), &[&flux]).run(&push).await).unwrap();
    let payload = format!("artifact: {}", json!({"url": url, "digest": pushed["digest"], "namespaces": ["shop"]}));
    let targets = format!("targetClusters: [{CANARY}]");
    apply(&fleet, &rollout_of("pushed", &targets, &payload, "{canary: {steps: [{setWeight: 100}]}}")).await;
    common::wait_for_phase(&fleet, "pushed", Phase::Succeeded).await;
    kubectl_on(&fleet, CANARY, &["get", "-n", "shop", "configmap/pushed"]).await;
    stop_fleet(fleet).await;
}

/// Each chart has its own fleet, so that its permissions and its peak memory do not depend on the other charts.
async fn check_chart(chart: Chart) {
    let old_chart = chart.pull(chart.versions[0]).await;
    let new_chart = chart.pull(chart.versions[1]).await;
    let (dir, work) = (TestDir::new(chart.name).unwrap(), TestDir::new("chart-files").unwrap());
    // With Prometheus, the default gate would hold a rollout that measures anything.
    let fleet = start_fleet(Options::new(dir.path(), 2, 1).named(&MEMBERS).with_prometheus()).await;
    label_member(&fleet, CANARY, "env=staging").await;
    let shell = Shell::with_tools(work.path()).await.with_env("OLD", old_chart).with_env("NEW", new_chart);
    render_revisions(&fleet, &shell, &chart).await;
    grant_permissions(&fleet, &shell).await;
    let read = |name| std::fs::read_to_string(work.path().join(name)).unwrap();
    let [old, broken, new] = ["old.yaml", "broken.yaml", "new.yaml"].map(read);

    roll_out(&fleet, chart.name, &old, 1, Phase::Succeeded).await;
    if let Some(secret) = chart.empty_secret {
        // Stands in for the add-on's controller.
        kubectl_on(&fleet, CANARY, &["patch", "-n", chart.name, "secret", secret, r#"-p={"data":{"a":"Yg=="}}"#]).await;
    }
    let objects = payload_objects(&old).await;
    let installed = assert_applied(&fleet, &objects).await;
    wait_for_completed_jobs(&fleet, chart.name, chart.hook_jobs[0]).await;

    roll_out(&fleet, chart.name, &broken, 2, Phase::RolledBack).await;
    for (name, restored) in assert_applied(&fleet, &objects).await {
        assert!(restored == installed[&name], "{name} was not restored:\n{restored}\n{}", installed[&name]);
    }
    for member in MEMBERS {
        let images = kubectl_on(&fleet, member, &["get", "-n", chart.name, "rs", "-o=jsonpath={..image}"]).await;
        assert_eq!(images.contains("never-ready"), member == CANARY, "{member} has run {images}");
    }

    roll_out(&fleet, chart.name, &new, 3, Phase::Succeeded).await;
    let objects = payload_objects(&new).await;
    assert_applied(&fleet, &objects).await;
    wait_for_completed_jobs(&fleet, chart.name, chart.hook_jobs.iter().sum()).await;
    if let Some(secret) = chart.empty_secret {
        let get = ["get", "-n", chart.name, "secret", secret, "-o=jsonpath={.data.a}"];
        assert_eq!(kubectl_on(&fleet, CANARY, &get).await, "Yg==");
    }

    let (bytes, json_bytes) = (crds::yaml::to_string(&objects).unwrap().len(), json!(objects).to_string().len());
    eprintln!("{}: {} objects, {bytes} bytes as YAML, {json_bytes} as JSON", chart.name, objects.len());
    print_peak_memory(&fleet, chart.name);
    assert!(bytes >= chart.min_bytes);
    stop_fleet(fleet).await;
}

/// Writes `old.yaml`, `new.yaml`, and `broken.yaml`, which is the new version with an image that never becomes ready.
/// The shell's `OLD` and `NEW` variables are the paths of the packaged charts.
async fn render_revisions(playground: &Playground, shell: &Shell, chart: &Chart) {
    let Chart { name, set_tag, arguments, .. } = chart;
    let push = (!chart.is_inline).then(|| format!("--push {}/{name} --plain-http", playground.registry().url()));
    let render = format!("kubectl clusterrollout render {name} -n {name} {arguments} {}", push.unwrap_or_default());
    for commands in [
        format!(r#"{render} --chart "$OLD" --stages env=staging,prod --no-analysis > old.yaml"#),
        format!(r#"cp old.yaml new.yaml; {render} --chart "$NEW" --set {set_tag}v9.0.0 --update new.yaml"#),
        format!(
            r"sed '/^  rolloutStrategy:/a\    progressDeadlineSeconds: {SHORT_DEADLINE_SECONDS}' old.yaml > broken.yaml"
        ),
        format!(r#"{render} --chart "$NEW" --set {set_tag}never-ready --update broken.yaml"#),
    ] {
        shell.run(&commands).await;
    }
}

/// Upgrades the member chart with the output of `permissions`. It covers both versions, so that one agent process handles
/// all runs.
async fn grant_permissions(playground: &Playground, shell: &Shell) {
    shell.run("kubectl clusterrollout permissions -f old.yaml -f new.yaml --plain-http > values.yaml").await;
    let shell = shell.with_env("CHART", e2e::repository().join("deploy/charts/rollout-member"));
    let upgrade = r#"helm template rollout-member "$CHART" -n rollout-system -f values.yaml --set log.format=text \
          --set 'nodeSelector.kubernetes\.io/hostname=node-1' | kubectl apply --server-side --validate=false -f -
        kubectl rollout status -n rollout-system daemonset/cluster-agent"#;
    for member in MEMBERS {
        shell.with_env("KUBECONFIG", playground.member(member).unwrap().kubeconfig()).run(upgrade).await;
    }
}

async fn roll_out(playground: &Playground, name: &str, rollout: &str, run: i64, expected: Phase) {
    apply(playground, rollout).await;
    let description = format!("run {run} of {name} to finish");
    let finished = e2e::harness::wait_for(&description, RUN_TIMEOUT, || async {
        let status = common::status(playground, name).await?;
        Ok(if status.run == run && status.finished_at.is_some() { Ok(status) } else { Err(json!(status).to_string()) })
    });
    let status = finished.await.unwrap();
    assert_eq!(status.phase, Some(expected), "{}", json!(status));
}

/// Returns the objects of a rollout, without its hooks.
async fn payload_objects(rollout: &str) -> Vec<Manifest> {
    let mut spec = crds::yaml::from_str::<ClusterScopeRollout>(rollout).unwrap().spec;
    if let Some(artifact) = spec.artifact {
        let registry = oci_artifact::Registry { plain_http: true, ..Default::default() };
        let layer = registry.pull(&artifact.url, &artifact.digest).await.unwrap();
        spec.manifests = oci_artifact::unpack(&layer).unwrap().manifests().map(Result::unwrap).collect();
    }
    spec.manifests.iter().filter(|manifest| manifest.hook().is_none()).cloned().collect()
}

/// Asserts that every member has the objects. Returns the live objects without their status, volatile metadata and
/// schemas.
async fn assert_applied(playground: &Playground, manifests: &[Manifest]) -> BTreeMap<String, Value> {
    let list = json!({"apiVersion": "v1", "kind": "List", "items": manifests}).to_string();
    let mut objects = BTreeMap::new();
    for member in MEMBERS {
        let found = member_kubectl(playground, member).ok_with_input(&["get", "-f", "-", "-o=json"], &list).await;
        let mut found: Value = serde_json::from_str(&found.unwrap()).unwrap();
        for (index, manifest) in manifests.iter().enumerate() {
            let (name, mut live) = (format!("{} on {member}", manifest.object()), found["items"][index].take());
            live["status"] = manifest.0["status"].clone();
            assert_contains_fields(&live, &manifest.0, &format!("{name}: "));
            live["metadata"] = json!({"uid": live["metadata"]["uid"], "labels": live["metadata"]["labels"]});
            // A rollback widens the schemas of a CRD (rule 20). Those of the manifest were checked above.
            for version in live.pointer_mut("/spec/versions").and_then(Value::as_array_mut).into_iter().flatten() {
                version["schema"].take();
            }
            objects.insert(name, live);
        }
    }
    objects
}

fn assert_contains_fields(live: &Value, manifest: &Value, path: &str) {
    match manifest {
        Value::Object(fields) => {
            for (name, value) in fields {
                assert_contains_fields(&live[name], value, &format!("{path}.{name}"));
            }
        }
        Value::Array(items) => {
            for (index, value) in items.iter().enumerate() {
                assert_contains_fields(&live[index], value, &format!("{path}[{index}]"));
            }
        }
        // The API server omits or defaults zero values, and normalizes quantities.
        value if value.is_null() || value == false || value == 0 || value == "" || path.ends_with("cpu") => {}
        value => assert_eq!(live, value, "{path}"),
    }
}

/// Counts the completed Jobs on the member that never gets the broken revision. Only Events remain of most hooks.
async fn wait_for_completed_jobs(playground: &Playground, namespace: &str, count: usize) {
    let get = ["get", "events", "-n", namespace, "--field-selector=reason=Completed", "-o=jsonpath={.items[*].reason}"];
    common::wait_for_output(&member_kubectl(playground, WEST), &get, &vec!["Completed"; count].join(" ")).await;
}

fn print_peak_memory(playground: &Playground, chart: &str) {
    for part in playground.part_names().iter().filter(|part| playground.slot(part).is_ok()) {
        let status =
            std::fs::read_to_string(format!("/proc/{}/status", playground.pid(part).unwrap().unwrap())).unwrap();
        let field = |name: &str| status.lines().find_map(|line| line.strip_prefix(name)).unwrap().trim();
        eprintln!("{chart}: peak RSS of {part}: {} (file-backed now: {})", field("VmHWM:"), field("RssFile:"));
    }
}
