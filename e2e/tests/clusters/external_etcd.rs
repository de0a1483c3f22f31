//! Controllers that store their state in an external three-member etcd cluster. Helm installs them into a namespace of
//! the user's choice, on a tainted node.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use e2e::assets::{Assets, Tool};
use e2e::part::{Part, Readiness};
use e2e::ports::Port;
use e2e::process::Launch;
use e2e::progress::Progress;

use crate::common::docs::Shell;
use crate::common::installed::{InstalledFleet, SYSTEM};
use crate::common::{V1, V2, V3, eventually, wait_for_output};

const MEMBERS: usize = 3;
const PLATFORM: &str = "platform";
/// Installs every pod of the chart on a hub whose only node is set aside for the platform team.
const INSTALL: &str = r#"
kubectl taint node node-1 example.com/platform:NoSchedule
kubectl label node node-1 example.com/pool=platform
kubectl create namespace argocd
helm install hub "$CHART" --namespace platform --create-namespace --set "store.etcd.endpoints={$ENDPOINTS}" -f - <<'YAML'
replicaCount: 3
tolerations: [{key: example.com/platform, operator: Exists, effect: NoSchedule}]
nodeSelector: {example.com/pool: platform}
topologySpreadConstraints: [{topologyKey: kubernetes.io/hostname, maxSkew: 1, whenUnsatisfiable: ScheduleAnyway}]
remoteAgents: {replicas: 1}
inventory: {from: [argo-cd], namespaces: [argocd]}
YAML"#;

/// A three-member etcd cluster.
struct Etcd {
    members: Vec<Arc<Part>>,
    endpoints: String,
    _ports: Vec<[Port; 2]>,
}

impl Etcd {
    async fn start(dir: &Path) -> Self {
        let assets = Assets::ensure(&[Tool::Etcd], &Progress::stderr()).await.unwrap();
        let ports: Vec<[Port; 2]> =
            (0..MEMBERS).map(|_| [Port::reserve().unwrap(), Port::reserve().unwrap()]).collect();
        let url = |port: &Port| format!("http://127.0.0.1:{}", port.number());
        let peers = ports.iter().enumerate().map(|(number, [_, peer])| format!("etcd-{number}={}", url(peer)));
        let peers = peers.collect::<Vec<_>>().join(",");
        let member = |(number, [client, peer]): (usize, &[Port; 2])| {
            let (name, client, peer) = (format!("etcd-{number}"), url(client), url(peer));
            let launch = Launch::new(assets.path(Tool::Etcd))
                .arg("--data-dir")
                .arg(dir.join(&name))
                .args(["--name", &name, "--initial-cluster", &peers, "--log-level", "warn"])
                .args(["--listen-client-urls", &client, "--advertise-client-urls", &client])
                .args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);
            Part::new(&name, launch, dir, Readiness::Immediate)
        };
        let members: Vec<_> = ports.iter().enumerate().map(member).collect();
        let endpoints = ports.iter().map(|[client, _]| url(client)).collect::<Vec<_>>().join(",");
        for member in &members {
            member.start().await.unwrap();
        }
        Self { members, endpoints, _ports: ports }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn rollouts_survive_controller_and_etcd_member_failures() {
    let mut fleet = InstalledFleet::empty("etcd", &["prod-us-east"]).await;
    fleet.namespace = PLATFORM;
    let etcd = Etcd::start(fleet.dir()).await;
    let shell = fleet.shell().await;
    shell.with_env("ENDPOINTS", &etcd.endpoints).run(INSTALL).await;
    fleet.wait_for_controllers().await;
    fleet.enroll(&fleet.members[0], &[]).await;
    fleet.roll_out("steady", V2).await;
    tenant_finds_the_controller_and_cannot_pose_as_it(&fleet, &shell).await;

    let kubectl = fleet.hub.kubectl();
    let nodes = ["-n", crds::REMOTE_AGENT_NAMESPACE, "get", "pods", "-o=jsonpath={.items[*].spec.nodeName}"];
    wait_for_output(&kubectl, &nodes, "node-1 node-1").await;
    let agents = shell.run("kubectl --context prod-us-east get daemonsets -A -o=jsonpath={..metadata.namespace}").await;
    assert!(agents.contains(SYSTEM) && !agents.contains(PLATFORM), "the hub's namespace is not the agent's: {agents}");
    for number in 0..MEMBERS {
        // Deleting each pod in turn includes the leader.
        let pod = format!("global-controller-{number}");
        kubectl.ok(&["-n", PLATFORM, "delete", "pod", &pod, "--grace-period=1"]).await.unwrap();
        fleet.roll_out("steady", if number % 2 == 0 { V3 } else { V2 }).await;
        fleet.wait_for_controllers().await;
    }
    for (number, member) in etcd.members.iter().enumerate() {
        member.kill();
        fleet.roll_out("steady", if number % 2 == 0 { V1 } else { V2 }).await;
        member.start().await.unwrap();
        // Let the restarted member catch up before killing the next one.
        tokio::time::sleep(Duration::from_secs(3)).await;
    }
    kubectl.ok(&["-n", PLATFORM, "delete", "pods", "--all", "--grace-period=1"]).await.unwrap();
    fleet.roll_out("steady", V3).await;
    let history = fleet.plugin.ok(&["history", "steady", "-o", "json"]).await.unwrap();
    let history: crds::RolloutHistory = serde_json::from_str(&history).unwrap();
    assert_eq!(history.runs.len(), 8, "{history:?}");
    assert!(history.runs.iter().all(|run| run.outcome == Some(crds::RunOutcome::Succeeded)), "{history:?}");
    assert_changes_are_listed(&fleet).await;

    let claims = kubectl.ok(&["get", "pvc", "-A", "-o", "name"]).await.unwrap();
    assert_eq!(claims, "", "the controllers need no volumes");
    // Helm waits for the hook's Job, which must tolerate the taint too.
    shell.run("helm uninstall hub --namespace platform --timeout=110s").await;
    kubectl.ok(&["delete", "csro", "steady", "--timeout=20s"]).await.unwrap();
}

async fn tenant_finds_the_controller_and_cannot_pose_as_it(fleet: &InstalledFleet, shell: &Shell) {
    // The tenant owns the namespace that the plugin would use by default, and runs a look-alike there.
    let setup = "kubectl create namespace rollout-system
        kubectl -n rollout-system run global-controller-9 --image=impostor -l app.kubernetes.io/name=global-controller
        kubectl -n platform create role forward --verb=get,list,create --resource=pods,pods/portforward
        kubectl -n platform create rolebinding forward --role=forward --user=ann";
    shell.run(setup).await;
    eventually("the tenant to reach the controller", || async {
        let output = fleet.plugin.run(&["--as=ann", "history", "steady"]).await?;
        Ok(if output.stdout.contains("Succeeded") { Ok(()) } else { Err(output.stderr) })
    })
    .await;
    shell.run("kubectl delete clusterrolebinding global-controller-discovery").await;
    eventually("the plugin to ask for the namespace instead of guessing", || async {
        let output = fleet.plugin.run(&["--as=ann", "history", "steady"]).await?;
        Ok(if output.stderr.contains("--controller-namespace") { Ok(()) } else { Err(output.stderr) })
    })
    .await;
    fleet.plugin.ok(&["--as=ann", "history", "steady", "--controller-namespace", PLATFORM]).await.unwrap();
}

/// Asserts that each run is listed once, with a user as its author if Helm could install the mutating policy.
async fn assert_changes_are_listed(fleet: &InstalledFleet) {
    let list = fleet.plugin.ok(&["changes", "--cluster", fleet.members[0].name(), "-o", "json"]).await.unwrap();
    let crds::ClusterChanges { changes, .. } = serde_json::from_str(&list).unwrap();
    assert!(changes.iter().map(|change| change.run).eq((1..=8).rev()), "{list}");
    let resources = fleet.hub.kubectl().ok(&["get", "--raw", "/apis/admissionregistration.k8s.io/v1"]).await.unwrap();
    let names_users = resources.contains("mutatingadmissionpolicies");
    assert!(changes.iter().all(|change| matches!(change.author, crds::Author::User(_)) == names_users), "{list}");
}
