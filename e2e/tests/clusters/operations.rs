//! The life of an installation by the commands of `docs/operations.md`: real Helm, real kubectl, pods that really run.

use e2e::node::images::NEXT_TAG;
use serde_json::Value;

use crate::common::installed::{Installed, SYSTEM};
use crate::common::pages::{Shell, operations};
use crate::common::{V1, V2, V3, accounts, eventually, until_printed};

/// The member and the rollout that the page names.
const MEMBER: &str = "prod-eu";
const ROLLOUT: &str = "checkout";

#[tokio::test(flavor = "multi_thread")]
async fn a_store_grows_shrinks_loses_volumes_and_is_upgraded_while_rollouts_go_on() {
    let (fleet, shell) = install("replicas").await;
    let (epoch_before, generation) = (epoch(&fleet).await, fleet.generations().await[0]);
    for (numbers, image) in [(&[1, 2, 3][..], V3), (&[1, 2, 3, 4, 5], V2), (&[1], V3), (&[1, 6, 7], V2)] {
        let shell = shell.with("REPLICAS", numbers.len().to_string());
        tokio::join!(shell.follow("More or fewer replicas"), fleet.roll_out(ROLLOUT, image));
        assert_eq!(until_voters(&fleet, numbers.len(), numbers[numbers.len() - 1]).await, numbers);
    }
    shell.follow("When a volume is lost").await;
    until_voters(&fleet, 3, 8).await;
    assert_eq!(shell.follow("The store").await.matches("voter").count(), 3);

    shell.run(&format!("helm package $CHART --version 9.0.0 --app-version {NEXT_TAG}")).await;
    let next = shell.with("CHART", "./rollout-hub-9.0.0.tgz");
    tokio::join!(next.follow("Upgrades"), fleet.roll_out(ROLLOUT, V3));
    let images = shell.run("kubectl -n rollout-system get pods -o=jsonpath={.items[*].spec..image}").await;
    assert_eq!(images.matches(NEXT_TAG).count(), 3, "{images}");
    shell.follow("Upgrading members").await;
    let image = shell.run("kubectl --context prod-eu -n rollout-system get daemonset -o=jsonpath={..image}").await;
    assert!(image.ends_with(NEXT_TAG), "{image}");
    assert_eq!(epoch(&fleet).await, epoch_before, "it is still the store of the beginning");
    assert_eq!(fleet.generations().await, [generation + 5], "each rollout has changed the member once");

    let lost = "pvc/data-global-controller-{1,2} pod/global-controller-{1,2}";
    shell.run(&format!("kubectl -n {SYSTEM} delete {lost}")).await;
    until_pods(&fleet, "Running Running Running").await;
    shell.with("POD", "global-controller-0").follow("When most volumes are lost").await;
    shell.with("BACKUP", "global-controller-0.backup").follow("Restore").await;
    assert_eq!(until_voters(&fleet, 3, 3).await, [1, 2, 3]);
    until_runs(&fleet, 6).await;
    assert_eq!(fleet.generations().await, [generation + 5], "a restore changes no member");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fleet_outlives_a_stolen_key_and_its_hub_and_keeps_its_past() {
    let (mut fleet, shell) = install("new-hub").await;
    let ask = r"kubectl -n rollout-system get configmap rollout-join -o=jsonpath='{.data.ca\.crt}'";
    let stolen = shell.run(ask).await;
    shell.follow("When an authority's key was stolen").await;
    until_voters(&fleet, 1, 1).await;
    assert!(!shell.run(ask).await.contains(&stolen));
    shell.follow("A cluster joins").await;
    fleet.roll_out(ROLLOUT, V3).await;
    shell.follow("Backup").await;
    let before = fleet.generations().await;

    fleet.replace_hub().await;
    let shell = fleet.shell().await;
    shell.follow("Installation").await;
    shell.with("BACKUP", "store.backup").follow("Restore").await;
    let [bring_objects, accept] = operations("A new hub").try_into().unwrap();
    shell.run(&bring_objects).await;
    shell.follow("A cluster joins").await;
    shell.run("kubectl wait csro/checkout --for=jsonpath={.status.waitingOn.reason}=HubRewound --timeout=2m").await;
    shell.run(&accept).await;
    fleet.roll_out(ROLLOUT, V3).await;
    assert_eq!(fleet.generations().await, before, "the member ran that already");
    fleet.roll_out(ROLLOUT, V1).await;
    until_runs(&fleet, 4).await;

    the_page_is_exposed_and_the_plugin_still_reaches_it(&fleet, &shell).await;
    shell.follow("A cluster leaves").await;
    let left = shell.run("kubectl --context prod-eu get daemonsets,namespaces -A -o name").await;
    assert!(left.contains("namespace/rollout-system") && !left.contains("cluster-agent"), "{left}");
    shell.follow("Removal").await;
    shell.run("kubectl delete csro checkout --timeout=20s").await;
    assert_eq!(fleet.generations().await, [before[0] + 1], "workloads stay as they are");
}

/// Nothing but a value changes, and that one needs a restart.
async fn the_page_is_exposed_and_the_plugin_still_reaches_it(fleet: &Installed, shell: &Shell) {
    shell.follow("The dashboard for everybody").await;
    let http = reqwest::Client::builder().no_proxy().build().unwrap();
    let page = format!("http://{}:8082", fleet.addresses().await[0]);
    let policy = http.get(&page).send().await.unwrap().headers()["content-security-policy"].clone();
    assert!(policy.to_str().unwrap().contains("default-src"), "{policy:?}");
    assert_eq!(http.get(format!("{page}/api/v1/rollouts")).send().await.unwrap().status(), 401);
    fleet.hub.kubectl().apply_server_side(accounts::PEOPLE).await.unwrap();
    let history = "kubectl clusterrollout history checkout";
    let token = shell.with("CLUSTERROLLOUT_TOKEN", accounts::token(&fleet.hub.kubectl(), "vera").await);
    for said in [shell.run(history).await, token.run(&format!("{history} --controller {page}")).await] {
        assert!(said.contains("Succeeded"), "{said}");
    }
}

/// A hub with one replica and one member, after their first rollout.
async fn install(name: &str) -> (Installed, Shell) {
    let fleet = Installed::empty(name, &[MEMBER]).await;
    let shell = fleet.shell().await;
    shell.follow("Installation").await;
    shell.follow("A cluster joins").await;
    fleet.roll_out(ROLLOUT, V2).await;
    (fleet, shell)
}

async fn epoch(fleet: &Installed) -> String {
    fleet.hub.kubectl().ok(&["-n", SYSTEM, "get", "configmap", "rollout-epoch", "-o=jsonpath={.data}"]).await.unwrap()
}

async fn until_pods(fleet: &Installed, phases: &str) {
    let ask = ["-n", SYSTEM, "get", "pods", "-o=jsonpath={.items[*].status.phase}"];
    until_printed(&fleet.hub.kubectl(), &ask, phases).await;
}

/// Waits until there are so many pods, which all vote, and the youngest has this number. Answers the numbers of all.
async fn until_voters(fleet: &Installed, count: usize, youngest: u64) -> Vec<u64> {
    until_pods(fleet, &vec!["Running"; count].join(" ")).await;
    let list = "-n rollout-system exec global-controller-0 -- global-controller store members list -o json";
    let what = format!("{count} voters up to number {youngest}");
    eventually(&what, || async {
        let text = fleet.hub.kubectl().ok(&list.split(' ').collect::<Vec<_>>()).await?;
        let members: Vec<Value> = serde_json::from_str(&text)?;
        let numbers: Vec<u64> = members.iter().filter_map(|member| member["number"].as_u64()).collect();
        let all_vote = members.iter().all(|member| member["role"] == "Voter");
        Ok(if all_vote && numbers.len() == count && numbers.last() == Some(&youngest) {
            Ok(numbers)
        } else {
            Err(text)
        })
    })
    .await
}

/// Waits until the dashboard's past has so many runs.
async fn until_runs(fleet: &Installed, count: usize) {
    let url = format!("http://{}:8080/api/v1/runs", fleet.addresses().await[0]);
    let http = reqwest::Client::builder().no_proxy().build().unwrap();
    eventually(&format!("{count} runs in the past"), || async {
        let page: Value = http.get(&url).send().await?.json().await?;
        Ok(if page["runs"].as_array().map(Vec::len) == Some(count) { Ok(()) } else { Err(page.to_string()) })
    })
    .await;
}
