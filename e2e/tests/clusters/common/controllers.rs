//! The controllers of a playground, as tests ask, stop and start them.

use e2e::playground::Playground;

/// The names of their parts.
pub fn ids(playground: &Playground) -> Vec<String> {
    playground.controllers().into_iter().map(|(id, _)| id).collect()
}

/// The base URL for people of the first one.
pub fn url(playground: &Playground) -> String {
    playground.controllers().remove(0).1
}

/// The name of the one that leads.
pub async fn leader(playground: &Playground) -> String {
    playground.leader().await.unwrap().id.unwrap()
}

/// Makes the leader die when it comes to this stage.
pub fn arm_fault(playground: &Playground, stage: &str) {
    e2e::disk::replace(&playground.fault_file(), stage).unwrap();
}

pub async fn stop_all(playground: &Playground) {
    for id in ids(playground) {
        playground.stop_part(&id).await.unwrap();
    }
}

pub async fn start_all(playground: &Playground) {
    // None of them is ready without the others.
    for id in ids(playground) {
        playground.launch_part(&id).await.unwrap();
    }
    for id in ids(playground) {
        playground.start_part(&id).await.unwrap();
    }
}

/// The epoch that the hub keeps.
pub async fn epoch(playground: &Playground) -> i64 {
    let path = r#"jsonpath={.items[?(@.metadata.name=="rollout-epoch")].data.epoch}"#;
    playground.kubectl().ok(&["get", "configmap", "-A", "-o", path]).await.unwrap().trim().parse().unwrap()
}
