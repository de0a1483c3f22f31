//! A test's leading replica, whose mirror follows a real store, and whose picture of the hub the test sets.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;
use std::time::Duration;

use crds::{ClusterScopeRollout, FINALIZER, RolloutAction};
use federated_store::Fence;
use serde::Serialize;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio_util::sync::CancellationToken;

use crate::hub::HubCache;
use crate::records::put;
use crate::world::World;
use crate::{mirror, test_world};

/// The members of the hub.
pub(crate) const MEMBERS: [&str; 2] = ["m1", "m2"];
/// The fence of a leader that was deposed and doesn't know it yet.
pub(crate) const DEPOSED: Fence = Fence(0);

/// A replica that leads, and runs no task but its mirror.
pub(crate) struct Scene {
    pub world: Arc<World>,
    pub fence: Fence,
    pub stop: CancellationToken,
    _folder: TempDir,
}

impl Scene {
    /// A replica with an empty store, and a hub that has the members and no rollout.
    pub async fn open() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let (world, stop) = (test_world::open(folder.path()).await, CancellationToken::new());
        tokio::spawn(mirror::follow(Arc::clone(&world), stop.clone()));
        let fence = world.store.leadership().borrow().fence.unwrap();
        let scene = Self { world, fence, stop, _folder: folder };
        scene.list(Vec::new());
        scene
    }

    /// Lists the hub afresh: it has the members and just these rollouts.
    pub fn list(&self, rollouts: Vec<ClusterScopeRollout>) {
        self.world.pictures.change_hub(|hub| {
            *hub = HubCache::default();
            hub.fill(rollouts, &MEMBERS.map(str::to_owned))
        });
    }

    /// Writes a record, and waits until the mirror shows it.
    pub async fn put(&self, key: impl Into<String>, value: &impl Serialize) {
        test_world::write(&self.world, vec![put(key.into(), value).unwrap()]).await;
    }

    /// The keys of the store below a prefix.
    pub async fn keys(&self, prefix: &str) -> Vec<String> {
        let page = self.world.store.range(prefix, None, 1_000).await.unwrap();
        page.items.into_iter().map(|item| item.key).collect()
    }

    /// The revision of the store, which rises with each write.
    pub async fn revision(&self) -> u64 {
        self.world.store.range("", None, 1).await.unwrap().revision
    }

    pub async fn close(&self) {
        self.stop.cancel();
        self.world.store.clone().close().await;
    }
}

/// The rollout `checkout` of uid `u` over the members, with our finalizer, after this merge patch.
pub(crate) fn checkout(patch: &Value) -> ClusterScopeRollout {
    let mut object = json!({
        "apiVersion": "rollout.example.com/v1alpha1",
        "kind": "ClusterScopeRollout",
        "metadata": {"name": "checkout", "uid": "u", "generation": 1, "finalizers": [FINALIZER]},
        "spec": {
            "targetClusters": MEMBERS,
            "workload": {"kind": "Deployment", "namespace": "shop", "name": "checkout", "images": {"app": "v2"}},
            "rolloutStrategy": {"canary": {"steps": [{"setWeight": 50}]}},
        },
    });
    merge(&mut object, patch);
    serde_json::from_value(object).unwrap()
}

/// The action `a1` of uid `a` about the first step of `checkout`, after this merge patch.
pub(crate) fn action(kind: &str, patch: &Value) -> RolloutAction {
    let mut object = json!({
        "apiVersion": "rollout.example.com/v1alpha1",
        "kind": "RolloutAction",
        "metadata": {"name": "a1", "uid": "a"},
        "spec": {"rollout": {"name": "checkout", "uid": "u"}, "run": 1, "step": 1, "revision": "7a", "action": kind,
                 "who": "alice"},
    });
    merge(&mut object, patch);
    serde_json::from_value(object).unwrap()
}

/// A whole object of a rollout.
pub(crate) fn config_map(colour: &str) -> Value {
    let metadata = json!({"namespace": "shop", "name": "theme"});
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"colour": colour}})
}

/// Awaits something that a bug would keep from ever ending.
pub(crate) async fn in_time<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(25), future).await.unwrap()
}

/// Waits until a condition holds.
pub(crate) async fn until(mut holds: impl FnMut() -> bool) {
    let looking = async {
        while !holds() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    in_time(looking).await;
}

fn merge(object: &mut Value, patch: &Value) {
    let Some(fields) = patch.as_object() else { return object.clone_from(patch) };
    for (name, value) in fields {
        merge(&mut object[name], value);
    }
}
