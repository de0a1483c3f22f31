//! Upgrades a Helm installation of an earlier commit to this checkout, with the commands of the upgrade guide.

use std::collections::BTreeMap;

use e2e::commit_build::CommitBuild;
use e2e::fixture::Fixture;
use e2e::node::images;
use e2e::playground::{StandaloneMetrics, samples};

use crate::common::docs::Shell;
use crate::common::installed::InstalledFleet;
use crate::common::{rollout_of, wait_for_output};

/// The guide upgrades the first of these members, which gets the pod canaries.
const MEMBERS: [&str; 2] = ["prod-eu", "prod-us"];
/// The image tag of the earlier commit.
const EARLIER: &str = "earlier";
const ONE_POD: &str = "{setWeight: 50, pods: 1, pause: 10, approval: Required}";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn hub_and_agents_are_upgraded_during_a_pod_canary() {
    let earlier = CommitBuild::ensure(&Fixture::of_format(2).commit().unwrap()).await.unwrap();
    let earlier_images = images::with_tag(&earlier.binaries, EARLIER).await.unwrap();
    let fleet = InstalledFleet::with_images("upgrade", &MEMBERS, earlier_images).await;
    let shell = fleet.shell().await;
    let _metrics = install(&fleet, &shell, &earlier).await;
    release(&fleet, "DaemonSet", "edge", "{setWeight: 100}").await;
    release(&fleet, "StatefulSet", "ledger", ONE_POD).await;
    release(&fleet, "Deployment", "checkout", ONE_POD).await;
    wait_for_field(&fleet, "edge", "phase", "Succeeded").await;
    for name in ["ledger", "checkout"] {
        wait_for_field(&fleet, name, "waitingOn.reason", "Approval").await;
    }
    let before = list_pods(&shell, "edge,checkout").await;
    assert_eq!(before.iter().filter(|pod| pod.contains("checkout:v2")).count(), 1, "{before:?}");

    shell.run_section("upgrades", "Upgrading the hub").await;
    assert_eq!(count_earlier_pods(&shell).await, [0, 1, 1]);
    approve_and_finish(&fleet, "ledger").await;
    assert_eq!(list_pods(&shell, "edge,checkout").await, before, "the hub's upgrade changes no pod");

    shell.run_section("upgrades", "Upgrading agents").await;
    shell.run("kubectl clusterrollout enroll --contexts prod-us").await;
    for member in MEMBERS {
        shell
            .run(&format!("kubectl --context {member} -n rollout-system rollout status daemonset/cluster-agent"))
            .await;
    }
    assert_eq!(count_earlier_pods(&shell).await, [0, 0, 0]);
    assert_eq!(list_pods(&shell, "edge,checkout").await, before, "the agents' upgrade changes no pod");

    approve_and_finish(&fleet, "checkout").await;
    let after = list_pods(&shell, "edge,checkout,ledger").await;
    assert!(after.iter().all(|pod| pod.contains(":v2")), "{after:?}");
    for pod in before.iter().filter(|pod| pod.contains(":v2")) {
        assert!(after.contains(pod), "{pod} was replaced: {after:?}");
    }
    for member in MEMBERS {
        let replica_sets = shell.run(&format!("kubectl --context {member} -n shop get replicasets -o name")).await;
        assert_eq!(replica_sets.lines().count(), 2, "the template of checkout changes once on {member}");
    }
    shell.run_section("upgrades", "Checking the upgrade").await;
}

/// Installs three replicas and the agents with the earlier commit's chart and plugin. The default gate measures them.
async fn install(fleet: &InstalledFleet, shell: &Shell, earlier: &CommitBuild) -> StandaloneMetrics {
    let mut clients = BTreeMap::new();
    for member in &fleet.members {
        clients.insert(member.name().to_owned(), member.client().await.unwrap());
    }
    let metrics = StandaloneMetrics::start(fleet.dir(), clients).await.unwrap();
    let shell = shell.with_env("DEPLOY", &earlier.deploy).with_env("PROMETHEUS", metrics.prometheus().url());
    shell
        .run(&format!(
            r#"echo '{{"*": {{"rps": 1000}}}}' > traffic.json
            helm package "$DEPLOY/charts/rollout-hub" --version 0.0.1 --app-version {EARLIER}
            helm install rollout-hub ./rollout-hub-0.0.1.tgz --namespace rollout-system --create-namespace \
                --set replicaCount=3 --set prometheus.url="$PROMETHEUS""#
        ))
        .await;
    fleet.wait_for_controllers().await;
    let enroll = format!(r#""$PLUGIN" enroll --contexts {} -l env=prod"#, MEMBERS.join(","));
    shell.with_env("PLUGIN", &earlier.binaries.plugin).run(&enroll).await;
    assert_eq!(count_earlier_pods(&shell).await, [3, 1, 1]);
    metrics
}

/// Releases the tag `v2` to a sample workload.
async fn release(fleet: &InstalledFleet, kind: &str, name: &str, step: &str) {
    let image = samples::image(name, "v2");
    let payload = format!("workload: {{kind: {kind}, namespace: shop, name: {name}, images: {{app: '{image}'}}}}");
    let targets = "clusterSelector: {matchLabels: {env: prod}}\n  analysis: {interval: 5}";
    let strategy = format!("{{minReadySeconds: 0, canary: {{steps: [{step}], soak: 5}}}}");
    fleet.hub.kubectl().apply_server_side(&rollout_of(name, targets, &payload, &strategy)).await.unwrap();
}

async fn approve_and_finish(fleet: &InstalledFleet, name: &str) {
    fleet.plugin.ok(&["approve", name, "--step=1"]).await.unwrap();
    wait_for_field(fleet, name, "phase", "Succeeded").await;
    wait_for_field(fleet, name, "run", "1").await;
}

async fn wait_for_field(fleet: &InstalledFleet, name: &str, field: &str, value: &str) {
    let path = format!("-o=jsonpath={{.status.{field}}}");
    wait_for_output(&fleet.hub.kubectl(), &["get", "csro", name, &path], value).await;
}

/// Returns the UID and the image of each pod of these comma-separated workloads, on all members.
async fn list_pods(shell: &Shell, workloads: &str) -> Vec<String> {
    let columns = "--no-headers -o custom-columns=:metadata.uid,:spec.containers[0].image";
    let get = |member| format!("kubectl --context {member} -n shop get pods -l 'app in ({workloads})' {columns}\n");
    let text = shell.run(&MEMBERS.map(get).concat()).await;
    text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect()
}

/// Returns the number of pods with an earlier image on the hub and on each member.
async fn count_earlier_pods(shell: &Shell) -> Vec<usize> {
    let mut counts = Vec::new();
    for context in ["hub"].into_iter().chain(MEMBERS) {
        let get =
            format!("kubectl --context {context} -n rollout-system get pods -o=jsonpath={{.items[*].spec..image}}");
        counts.push(shell.run(&get).await.matches(EARLIER).count());
    }
    counts
}
