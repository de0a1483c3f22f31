//! Rule 53: two names for one cluster, and one name that leads to another cluster.

use std::path::Path;

use crds::Phase;
use e2e::playground::Playground;

use super::admin_kubeconfig::store_kubeconfig;
use super::{DIRECTORY, KUBEFED, MEMBERS, SECRET};
use crate::common::{
    V2, apply, assignment, eventually, kubectl_on, members_with, rollout, set_image_manually, wait_for_image,
    wait_for_output, wait_for_reason, wait_for_status,
};

const REBUILT: &str = "registry.example.com/checkout:rebuilt";

/// Requires the rollout `checkout` to have succeeded on all members. `file` is the kubeconfig of [`DIRECTORY`].
pub async fn member_is_a_cluster_not_a_name(playground: &Playground, file: &Path) {
    for member in MEMBERS {
        let shown = ["get", "membercluster", member, "-o", "jsonpath={.status.clusterID}"];
        wait_for_output(&playground.kubectl(), &shown, &cluster_id(playground, member).await).await;
    }
    tokio::join!(second_name_is_a_duplicate(playground), name_moves_only_by_rebinding(playground, file));
}

async fn second_name_is_a_duplicate(playground: &Playground) {
    const SECOND: &str = "shop-node-1";
    let (kubectl, file) = (playground.kubectl(), playground.kubeconfig_dir().join(format!("{SECOND}.yaml")));
    std::fs::write(&file, kubeconfig(playground, KUBEFED, SECOND)).unwrap();
    let message = wait_for_bound(playground, SECOND, "DuplicateCluster").await;
    assert!(message.contains(KUBEFED), "{message}");
    let output = playground.plugin().ok(&["rebind", KUBEFED, "--distinct"]).await.unwrap();
    assert!(output.contains("unchanged"), "the first member keeps its previous states: {output}");
    let (targets, strategy) = (format!("targetClusters: [{SECOND}]"), "{canary: {steps: [{setWeight: 100}]}}");
    apply(playground, &rollout("twice", &targets, "registry.example.com/checkout:v3", strategy)).await;
    assert_eq!(wait_for_reason(playground, "twice", "ClusterMismatch").await.counts.healthy, 0);
    assert!(assignment(playground, KUBEFED, "twice").await.is_err());
    run_suggested_command(playground, &message).await;
    let undo = wait_for_bound(playground, SECOND, "DuplicateIgnored").await;
    wait_for_status(playground, "twice", "to leave the duplicate out", |status| status.counts.total == 0).await;
    kubectl.ok(&["delete", "csro", "twice"]).await.unwrap();
    run_suggested_command(playground, &undo).await;
    wait_for_bound(playground, SECOND, "DuplicateCluster").await;
    std::fs::remove_file(file).unwrap();
    super::wait_for_condition(playground, SECOND, "Listed", "False").await;
    kubectl.ok(&["delete", "membercluster", SECOND]).await.unwrap();
}

/// Two members get each other's kubeconfig, and then their own again. Each cluster then holds the assignments, fences
/// and Lease of the other name.
async fn name_moves_only_by_rebinding(playground: &Playground, file: &Path) {
    for (secret_cluster, directory_cluster) in [(DIRECTORY, SECRET), (SECRET, DIRECTORY)] {
        store_kubeconfig(playground, &kubeconfig(playground, secret_cluster, SECRET)).await;
        std::fs::write(file, kubeconfig(playground, directory_cluster, DIRECTORY)).unwrap();
        let mut messages = Vec::new();
        for member in [SECRET, DIRECTORY] {
            messages.push(wait_for_bound(playground, member, "ClusterChanged").await);
        }
        wait_for_reason(playground, "checkout", "ClusterMismatch").await;
        wait_for_status(playground, "checkout", "to count three members", |status| status.counts.healthy == 3).await;
        assert_eq!(assignment(playground, secret_cluster, "checkout").await.unwrap().spec.member, DIRECTORY);
        set_image_manually(playground, secret_cluster, REBUILT).await;
        for message in messages {
            run_suggested_command(playground, &message).await;
        }
        wait_for_image(playground, secret_cluster, V2).await;
        wait_for_status(playground, "checkout", "to be done", |status| {
            status.phase == Some(Phase::Succeeded) && status.waiting_on.is_none() && status.counts.healthy == 5
        })
        .await;
        let spec = assignment(playground, secret_cluster, "checkout").await.unwrap().spec;
        assert_eq!(
            (spec.member.as_str(), spec.binding.cluster_id.clone()),
            (SECRET, cluster_id(playground, secret_cluster).await)
        );
        // If drift repair had set the image, or the old cluster's state had been kept, this would differ.
        assert!(spec.previous.unwrap().images.values().any(|image| image == REBUILT));
    }
    assert_eq!(members_with(playground, V2).await, MEMBERS);
}

async fn cluster_id(playground: &Playground, cluster: &str) -> String {
    kubectl_on(playground, cluster, &["get", "namespace", "kube-system", "-o", "jsonpath={.metadata.uid}"]).await
}

/// Returns the kubeconfig of `cluster`, with its context renamed.
fn kubeconfig(playground: &Playground, cluster: &str, context: &str) -> String {
    std::fs::read_to_string(playground.member_kubeconfig(cluster).unwrap()).unwrap().replace(cluster, context)
}

/// Waits until a member's `Bound` condition has the given reason, and returns its message.
async fn wait_for_bound(playground: &Playground, member: &str, reason: &str) -> String {
    let path = r#"jsonpath={range .status.conditions[?(@.type=="Bound")]}{.reason}: {.message}{end}"#;
    eventually(&format!("{member} to have the reason {reason}"), || async {
        let text = playground.kubectl().ok(&["get", "membercluster", member, "--ignore-not-found", "-o", path]).await?;
        Ok(if text.starts_with(reason) { Ok(text) } else { Err(text) })
    })
    .await
}

async fn run_suggested_command(playground: &Playground, message: &str) {
    let (_, command) = message.split_once("kubectl clusterrollout ").unwrap();
    playground.plugin().ok(&command.split_whitespace().collect::<Vec<_>>()).await.unwrap();
}
