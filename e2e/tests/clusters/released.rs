//! Objects stored under an earlier release's CRDs survive an upgrade to the current CRDs.

use std::collections::BTreeMap;
use std::path::Path;

use e2e::control_plane::Role;
use e2e::harness::TestDir;
use e2e::kubectl::Kubectl;
use serde_json::Value;

use crate::common::cluster;

const KINDS: &str =
    "clusterscoperollouts,memberclusters,rolloutactions,rolloutanalysistemplates,rolloutpolicies,rolloutstrategies";

/// Returns the specs of all objects, by kind and name.
async fn specs(kubectl: &Kubectl) -> BTreeMap<String, Value> {
    let list: Value = serde_json::from_str(&kubectl.ok(&["get", KINDS, "-o", "json"]).await.unwrap()).unwrap();
    let to_entry = |object: &Value| {
        let (kind, name) = (object["kind"].as_str().unwrap(), object["metadata"]["name"].as_str().unwrap());
        (format!("{kind}/{name}"), object["spec"].clone())
    };
    list["items"].as_array().unwrap().iter().map(to_entry).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn objects_from_earlier_releases_stay_intact_and_writable() {
    let dir = TestDir::new("released").unwrap();
    let hub = cluster(&dir, "hub", Role::Hub).await;
    let kubectl = hub.kubectl();
    let crds = Path::new(env!("CARGO_MANIFEST_DIR")).join("../crds/released");
    for release in std::fs::read_dir(crds).unwrap().map(|entry| entry.unwrap().path()) {
        let file = |name: &str| std::fs::read_to_string(release.join(name)).unwrap();
        for name in [
            "clusterscoperollouts.yaml",
            "memberclusters.yaml",
            "rolloutactions.yaml",
            "rolloutanalysistemplates.yaml",
            "rolloutpolicies.yaml",
            "rolloutstrategies.yaml",
        ] {
            kubectl.apply_server_side(&file(name)).await.unwrap();
        }
        kubectl
            .wait_for_resources(&["csro", "membercluster", "rolloutaction", "roat", "ropol", "rostrat"])
            .await
            .unwrap();
        kubectl.apply_server_side(&file("objects.yaml")).await.unwrap();
        let before = specs(&kubectl).await;
        assert!(before.len() > 20, "{} objects", before.len());
        for crd in crds::hub_crds() {
            kubectl.apply_server_side(&serde_json::to_string(&crd).unwrap()).await.unwrap();
        }
        // Annotating makes the API server validate and rewrite each object.
        kubectl.ok(&["annotate", KINDS, "--all", "looked-at=again", "--overwrite"]).await.unwrap();
        assert_eq!(specs(&kubectl).await, before, "{}", release.display());
        kubectl.ok(&["delete", KINDS, "--all"]).await.unwrap();
    }
}
