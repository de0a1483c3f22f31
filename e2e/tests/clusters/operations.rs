//! Runs the commands of the operations guide against an installation with real Helm, kubectl and pods.

use e2e::node::images::NEXT_TAG;
use serde_json::Value;

use crate::common::docs::Shell;
use crate::common::installed::{InstalledFleet, SYSTEM};
use crate::common::{V1, V2, V3, accounts, eventually, rollout, wait_for_output};

/// The member and rollout names used in the guide.
const MEMBER: &str = "prod-eu";
const ROLLOUT: &str = "checkout";
const AGENTLESS_MEMBER: &str = "prod-us";
const HELM_INSTALL: &str = "helm install rollout-hub $CHART --namespace rollout-system --create-namespace";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn store_survives_scaling_volume_loss_and_upgrade_during_rollouts() {
    let (fleet, shell) = install("replicas", &[MEMBER]).await;
    let (epoch_before, generation) = (epoch(&fleet).await, fleet.generations().await[0]);
    for (raft_ids, image) in [(&[1, 2, 3][..], V3), (&[1, 2, 3, 4, 5], V2), (&[1], V3), (&[1, 6, 7], V2)] {
        let shell = shell.with_env("REPLICAS", raft_ids.len().to_string());
        tokio::join!(shell.run_section("store", "Scaling the store"), fleet.roll_out(ROLLOUT, image));
        assert_eq!(wait_for_voters(&fleet, raft_ids.len(), raft_ids[raft_ids.len() - 1]).await, raft_ids);
    }
    shell.run_section("disaster-recovery", "Recovering from a lost volume").await;
    wait_for_voters(&fleet, 3, 8).await;
    assert_eq!(shell.run_section("store", "Listing replicas").await.matches("voter").count(), 3);

    shell.run(&format!("helm package $CHART --version 9.0.0 --app-version {NEXT_TAG}")).await;
    let next = shell.with_env("CHART", "./rollout-hub-9.0.0.tgz");
    tokio::join!(next.run_section("upgrades", "Upgrading the hub"), fleet.roll_out(ROLLOUT, V3));
    let images = shell.run("kubectl -n rollout-system get pods -o=jsonpath={.items[*].spec..image}").await;
    assert_eq!(images.matches(NEXT_TAG).count(), 3, "{images}");
    shell.run_section("upgrades", "Upgrading agents").await;
    let image = shell.run("kubectl --context prod-eu -n rollout-system get daemonset -o=jsonpath={..image}").await;
    assert!(image.ends_with(NEXT_TAG), "{image}");
    assert_eq!(epoch(&fleet).await, epoch_before, "the store was not rebuilt");
    assert_eq!(fleet.generations().await, [generation + 5], "each rollout changes the member once");

    let lost = "pvc/data-global-controller-{1,2} pod/global-controller-{1,2}";
    shell.run(&format!("kubectl -n {SYSTEM} delete {lost}")).await;
    wait_for_pod_phases(&fleet, "Running Running Running").await;
    shell.with_env("POD", "global-controller-0").run_section("disaster-recovery", "Recovering from quorum loss").await;
    shell
        .with_env("BACKUP", "global-controller-0.backup")
        .run_section("disaster-recovery", "Restoring from a backup")
        .await;
    assert_eq!(wait_for_voters(&fleet, 3, 3).await, [1, 2, 3]);
    wait_for_runs(&fleet, 6).await;
    assert_eq!(fleet.generations().await, [generation + 5], "a restore changes no member");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn fleet_survives_ca_compromise_and_hub_replacement_with_history() {
    let (mut fleet, shell) = install("new-hub", &[MEMBER, AGENTLESS_MEMBER]).await;
    deleted_ca_secret_is_written_back(&fleet).await;
    let get = r"kubectl -n rollout-system get configmap rollout-join -o=jsonpath='{.data.ca\.crt}'";
    let stolen_ca = shell.run(get).await;
    shell.run_section("certificates", "Replacing a compromised CA").await;
    wait_for_voters(&fleet, 1, 1).await;
    assert!(!shell.run(get).await.contains(&stolen_ca));
    shell.run_section("clusters", "Enrolling a cluster").await;
    rollback_works_after_namespace_deletion(&fleet, &shell).await;
    fleet.roll_out(ROLLOUT, V1).await;
    shell.run_section("disaster-recovery", "Backing up").await;
    let before = fleet.generations().await;

    // The members get new UIDs on the new hub, and keep their certificates.
    fleet.replace_hub().await;
    let shell = fleet.shell().await;
    restore_hub(&shell).await;
    let hub_url = format!("https://{}:7443", fleet.controller_ips().await[0]);
    shell.with_env("HUB_URL", hub_url).run_section("disaster-recovery", "Changing the hub address").await;
    shell.run("kubectl wait csro/checkout --for=jsonpath={.status.waitingOn.reason}=HubRestored --timeout=2m").await;
    shell.run_section("disaster-recovery", "Accepting the new hub").await;
    fleet.roll_out(ROLLOUT, V1).await;
    assert_eq!(fleet.generations().await, before, "the members already run this image");
    fleet.roll_out(ROLLOUT, V2).await;
    wait_for_runs(&fleet, 5).await;

    exposed_dashboard_is_reachable_by_plugin(&fleet, &shell).await;
    dashboard_behind_a_proxy_rejects_other_pods(&fleet, &shell).await;
    volumes_are_expanded_without_a_restart(&shell).await;
    uninstall_job_is_harmless_while_the_controller_exists(&shell).await;
    shell.run_section("clusters", "Removing a cluster").await;
    let released = ["get", "events", "--field-selector=reason=MemberReleased", "-o=jsonpath={..involvedObject.name}"];
    wait_for_output(&fleet.hub.kubectl(), &released, "checkout").await;
    let workload = shell
        .run("kubectl --context prod-eu -n shop get deploy,rolloutassignments -o yaml --show-managed-fields")
        .await;
    assert!(!workload.contains("rollout.example.com"), "{workload}");
    let remaining = shell.run("kubectl --context prod-eu get daemonsets,namespaces -A -o name").await;
    assert!(remaining.contains("namespace/rollout-system") && !remaining.contains("cluster-agent"), "{remaining}");
    shell.run_section("uninstall", "Uninstalling with Helm").await;
    let remaining = shell.run("kubectl get clusterrolebindings,rolebindings,serviceaccounts,jobs -A -o name").await;
    assert!(!remaining.contains("global-controller"), "{remaining}");
    shell.run("kubectl delete csro checkout --timeout=20s").await;
    assert_eq!(fleet.generations().await, [before[0] + 1, before[1] + 1], "workloads are unchanged");
}

async fn deleted_ca_secret_is_written_back(fleet: &InstalledFleet) {
    let hub = fleet.hub.kubectl();
    let get = ["-n", SYSTEM, "get", "secret", "rollout-member-ca", "--ignore-not-found", "-o=jsonpath={.data}"];
    let before = hub.ok(&get).await.unwrap();
    hub.ok(&["-n", SYSTEM, "delete", "secret", "rollout-member-ca", "--wait=false"]).await.unwrap();
    let events = ["get", "events", "--field-selector=reason=CARestored", "-o=jsonpath={..involvedObject.name}"];
    wait_for_output(&hub, &events, "rollout-member-ca").await;
    assert_eq!(hub.ok(&get).await.unwrap(), before);
}

/// Loses the hub's namespace while both members run a revision that awaits approval. No member is enrolled again.
async fn rollback_works_after_namespace_deletion(fleet: &InstalledFleet, shell: &Shell) {
    let hub = fleet.hub.kubectl();
    let strategy = "{canary: {steps: [{setWeight: 100, approval: Required}], soak: 0}}";
    let manifest = rollout(ROLLOUT, "clusterSelector: {matchLabels: {env: prod}}", V3, strategy);
    hub.apply_server_side(&manifest).await.unwrap();
    let get_reason = ["get", "csro", ROLLOUT, "-o=jsonpath={.status.waitingOn.reason}"];
    wait_for_output(&hub, &get_reason, "Approval").await;
    shell.run("kubectl -n rollout-system create secret generic prometheus-token --from-literal=token=secret").await;
    shell.run_section("disaster-recovery", "Backing up").await;
    shell.run("kubectl delete namespace rollout-system").await;

    // A reinstallation without the CAs, as by a GitOps tool, waits and raises the alert.
    shell.run(&format!("{HELM_INSTALL} --set operations.login=false")).await;
    let http = reqwest::Client::builder().no_proxy().build().unwrap();
    eventually("the controller to report the lost CA", || async {
        let Some(address) = fleet.controller_ips().await.pop() else { return Ok(Err("no pod".to_owned())) };
        let Ok(response) = http.get(format!("http://{address}:8081/metrics")).send().await else {
            return Ok(Err("not listening".to_owned()));
        };
        let text = response.text().await?;
        Ok(if text.contains(r#"ca_secret_unusable{secret="rollout-member-ca"} 1"#) { Ok(()) } else { Err(text) })
    })
    .await;
    assert!(!shell.run("kubectl -n rollout-system get secrets -o name").await.contains("-ca"));
    shell.run_section("certificates", "Recovering a lost CA").await;

    restore_hub(shell).await;
    shell.run("kubectl -n rollout-system get secret prometheus-token").await;
    wait_for_output(&hub, &get_reason, "StoreRebuilt").await;
    // The status can predate the restart. An action from before the restored store's recovery is rejected.
    eventually("the abort to be accepted", || async {
        let output = fleet.plugin.run(&["abort", ROLLOUT, "--reason", "restored"]).await?;
        Ok(if output.success { Ok(()) } else { Err(output.stderr) })
    })
    .await;
    wait_for_output(&hub, &["get", "csro", ROLLOUT, "-o=jsonpath={.status.phase}"], "RolledBack").await;
    for member in &fleet.members {
        wait_for_output(&member.kubectl(), &["-n", "shop", "get", "deployment", ROLLOUT, "-o=jsonpath={..image}"], V2)
            .await;
    }
}

async fn restore_hub(shell: &Shell) {
    let shell = shell.with_env("BACKUP", "backup/store.backup");
    for heading in ["Reinstalling the controller", "Restoring from a backup", "Restoring members and rollouts"] {
        shell.run_section("disaster-recovery", heading).await;
    }
}

/// Changes only a Helm value, one that requires a restart.
async fn exposed_dashboard_is_reachable_by_plugin(fleet: &InstalledFleet, shell: &Shell) {
    shell.run_section("dashboard", "Exposing the dashboard").await;
    let http = reqwest::Client::builder().no_proxy().build().unwrap();
    let page = format!("http://{}:8082", fleet.controller_ips().await[0]);
    let policy = http.get(&page).send().await.unwrap().headers()["content-security-policy"].clone();
    assert!(policy.to_str().unwrap().contains("default-src"), "{policy:?}");
    assert_eq!(http.get(format!("{page}/api/v1/rollouts")).send().await.unwrap().status(), 401);
    fleet.hub.kubectl().apply_server_side(accounts::USERS).await.unwrap();
    let history = "kubectl clusterrollout history checkout";
    let token = shell.with_env("CLUSTERROLLOUT_TOKEN", accounts::token(&fleet.hub.kubectl(), "vera").await);
    for output in [shell.run(history).await, token.run(&format!("{history} --controller {page}")).await] {
        assert!(output.contains("Succeeded"), "{output}");
    }
}

async fn dashboard_behind_a_proxy_rejects_other_pods(fleet: &InstalledFleet, shell: &Shell) {
    shell.run_section("dashboard", "Using an authenticating proxy").await;
    let secret =
        shell.run("kubectl -n rollout-system get secret dashboard-proxy -o=jsonpath={.data.secret} | base64 -d");
    let (secret, http) = (secret.await, reqwest::Client::builder().no_proxy().build().unwrap());
    let url = format!("http://{}:8082/api/v1/runs", fleet.controller_ips().await[0]);
    assert_eq!(http.get(&url).send().await.unwrap().status(), 403);
    assert_eq!(http.get(&url).header("X-Rollout-Proxy-Secret", secret).send().await.unwrap().status(), 200);
}

async fn volumes_are_expanded_without_a_restart(shell: &Shell) {
    let upgrade = "helm upgrade rollout-hub $CHART -n rollout-system --reset-then-reuse-values";
    for (value, heading) in
        [("size=20Gi", "Expanding the volumes"), ("storageClassName=a", "Changing the StorageClass")]
    {
        let error = shell.run(&format!("! {upgrade} --set store.{value}")).await;
        assert!(error.contains(heading), "{error}");
    }
    shell.run(&format!("{upgrade} --set store.size=10240Mi --dry-run=server >/dev/null")).await;
    // The test cluster has no default StorageClass.
    shell
        .run(
            r#"echo '{"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "expandable"},
                "provisioner": "example.com/none", "allowVolumeExpansion": true}' | kubectl create -f -
            kubectl -n rollout-system patch pvc data-global-controller-0 -p '{"spec": {"storageClassName": "expandable"}}'"#,
        )
        .await;
    let pod_uid = "kubectl -n rollout-system get pod global-controller-0 -o=jsonpath={.metadata.uid}";
    let before = shell.run(pod_uid).await;
    shell.with_env("SIZE", "20Gi").run_section("store", "Expanding the volumes").await;
    let sizes = "kubectl -n rollout-system get pvc,statefulset -o=jsonpath={..requests.storage}";
    assert_eq!((shell.run(sizes).await.as_str(), shell.run(pod_uid).await), ("20Gi 20Gi", before));
}

/// Applies the hook as a tool that ignores hook annotations would.
async fn uninstall_job_is_harmless_while_the_controller_exists(shell: &Shell) {
    shell
        .run(
            "helm template rollout-hub $CHART -n rollout-system --set uninstall.hook=Always -s templates/uninstall.yaml |
                kubectl apply -f -
            kubectl -n rollout-system wait --for=condition=complete job/global-controller-uninstall --timeout=2m",
        )
        .await;
    let replicas = shell.run("kubectl -n rollout-system get statefulset -o=jsonpath={..spec.replicas}").await;
    let finalizers = shell.run("kubectl get csro checkout -o=jsonpath={.metadata.finalizers}").await;
    assert!(replicas == "1" && finalizers.contains(crds::FINALIZER), "{replicas} {finalizers}");
}

/// Installs a single-replica hub, enrolls the members and runs a first rollout.
async fn install(name: &str, members: &[&str]) -> (InstalledFleet, Shell) {
    let fleet = InstalledFleet::empty(name, members).await;
    let shell = fleet.shell().await;
    let has_agentless_member = members.contains(&AGENTLESS_MEMBER);
    shell.run(&format!("{HELM_INSTALL} --set remoteAgents.replicas={}", u8::from(has_agentless_member))).await;
    fleet.wait_for_controllers().await;
    shell.run_section("clusters", "Enrolling a cluster").await;
    if has_agentless_member {
        let name = AGENTLESS_MEMBER;
        shell
            .run(&format!("kubectl clusterrollout enroll {name} --agentless --member-context {name} -l env=prod"))
            .await;
    }
    fleet.roll_out(ROLLOUT, V2).await;
    (fleet, shell)
}

async fn epoch(fleet: &InstalledFleet) -> String {
    let arguments = ["-n", SYSTEM, "get", "configmap", "rollout-epoch", "-o=jsonpath={.data.epoch}"];
    fleet.hub.kubectl().ok(&arguments).await.unwrap()
}

async fn wait_for_pod_phases(fleet: &InstalledFleet, phases: &str) {
    let get = ["-n", SYSTEM, "get", "pods", "-o=jsonpath={.items[*].status.phase}"];
    wait_for_output(&fleet.hub.kubectl(), &get, phases).await;
}

/// Waits until the store has `count` running voters and the newest has the Raft ID `newest_raft_id`. Returns their Raft
/// IDs.
async fn wait_for_voters(fleet: &InstalledFleet, count: usize, newest_raft_id: u64) -> Vec<u64> {
    wait_for_pod_phases(fleet, &vec!["Running"; count].join(" ")).await;
    let list = "-n rollout-system exec global-controller-0 -- global-controller store members list -o json";
    let description = format!("{count} voters up to number {newest_raft_id}");
    eventually(&description, || async {
        let text = fleet.hub.kubectl().ok(&list.split(' ').collect::<Vec<_>>()).await?;
        let replicas: Vec<Value> = serde_json::from_str(&text)?;
        let raft_ids: Vec<u64> = replicas.iter().filter_map(|replica| replica["number"].as_u64()).collect();
        let all_vote = replicas.iter().all(|replica| replica["role"] == "Voter");
        Ok(if all_vote && raft_ids.len() == count && raft_ids.last() == Some(&newest_raft_id) {
            Ok(raft_ids)
        } else {
            Err(text)
        })
    })
    .await
}

/// Waits until the run history has `count` runs.
async fn wait_for_runs(fleet: &InstalledFleet, count: usize) {
    let url = format!("http://{}:8080/api/v1/runs", fleet.controller_ips().await[0]);
    let http = reqwest::Client::builder().no_proxy().build().unwrap();
    eventually(&format!("{count} runs in the history"), || async {
        let page: Value = http.get(&url).send().await?.json().await?;
        Ok(if page["runs"].as_array().map(Vec::len) == Some(count) { Ok(()) } else { Err(page.to_string()) })
    })
    .await;
}
