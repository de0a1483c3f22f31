//! Deletes rollouts without the effects that would carry over to the next test.

use e2e::playground::Playground;
use serde_json::{Value, json};

use super::eventually;

/// Deletes the named rollout, or all with `--all`, with `--cascade=orphan`. No unfinished run is rolled back.
pub async fn orphan(playground: &Playground, name: &str) {
    let kubectl = playground.kubectl();
    kubectl.ok(&["delete", "csro", name, "--cascade=orphan", "--wait=false"]).await.unwrap();
    let metadata = "-o=jsonpath={range .items[*]}{.metadata.name} {.metadata.finalizers}{'\\n'}{end}";
    eventually(&format!("the deletion of {name}"), || async {
        let listed = kubectl.ok(&["get", "csro", metadata]).await?;
        let rollouts = listed.lines().filter_map(|line| line.split_once(' '));
        let mut remaining = Vec::new();
        for (found, finalizers) in rollouts.filter(|(found, _)| name == "--all" || name == *found) {
            // The hub of a playground has no garbage collector, which would remove this finalizer.
            let is_released = serde_json::from_str::<Value>(finalizers).is_ok_and(|all| all == json!(["orphan"]));
            let patch = ["patch", "csro", found, "--type=merge", "--patch=metadata: {finalizers: null}"];
            if !is_released || !kubectl.run(&patch).await?.success {
                remaining.push(found);
            }
        }
        Ok(if remaining.is_empty() { Ok(()) } else { Err(format!("{remaining:?} remain")) })
    })
    .await;
}

/// Makes the controllers forget what deleted rollouts have rejected. The fleet needs fault injection.
pub async fn forget_rejections(playground: &Playground) {
    let file = playground.fault_file().with_extension("delete");
    e2e::disk::write_atomically(&file, "rejections/").unwrap();
    eventually("the rejections to be deleted", || async {
        Ok(if file.exists() { Err("the request is pending".to_owned()) } else { Ok(()) })
    })
    .await;
}
