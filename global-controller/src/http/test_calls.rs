//! A test's replica with its store, and calls of routes without a socket.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::{HeaderMap, Request, header};
use federated_store::Op;
use mutual_tls::Role;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tower::ServiceExt as _;

use crate::records::put;
use crate::test_world::{open, routes, write};
use crate::world::World;
use crate::{keys, mirror};

/// The store's epoch.
pub(super) const EPOCH: i64 = 7;

/// A replica that leads, and has read its store and a hub with the members "m1" and "m2".
pub(super) struct Replica {
    pub world: Arc<World>,
    mirror: JoinHandle<()>,
    folder: TempDir,
}

impl Replica {
    /// A replica whose store has an epoch and these records.
    pub async fn with(mut records: Vec<Op>) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let world = open(folder.path()).await;
        world.pictures.change_hub(|hub| hub.fill(Vec::new(), &["m1".to_owned(), "m2".to_owned()]));
        let mirror = tokio::spawn(mirror::follow(Arc::clone(&world), CancellationToken::new()));
        records.push(put(keys::EPOCH.to_owned(), &EPOCH).unwrap());
        write(&world, records).await;
        Self { world, mirror, folder }
    }

    /// Leaves the mirror as it is from now on, as that of a replica that lags.
    pub async fn freeze_mirror(&mut self) {
        self.mirror.abort();
        (&mut self.mirror).await.unwrap_err();
    }

    /// Writes to the store without waiting for the mirror.
    pub async fn write_elsewhere(&self, operation: Op) {
        self.world.store.txn(None, Vec::new(), vec![operation]).await.unwrap();
    }

    /// Puts a rollout on the hub.
    pub fn show(&self, rollout: Value) {
        self.world.pictures.change_hub(|hub| hub.fill(vec![serde_json::from_value(rollout).unwrap()], &[]));
    }

    /// Writes a file, and answers its path.
    pub fn file(&self, name: &str, text: &str) -> std::path::PathBuf {
        let path = self.folder.path().join(name);
        std::fs::write(&path, text).unwrap();
        path
    }

    /// Posts with the certificate of a member, and answers the status.
    pub async fn hear(&self, member: &str, path: &str, body: &Value) -> u16 {
        Call::post(path, body).to(&routes(&self.world, Role::Member, member)).await.status
    }

    /// The value that the store has under a key.
    pub async fn stored(&self, key: &str) -> Option<Value> {
        let found = self.world.store.get(key).await.unwrap()?;
        Some(serde_json::from_slice(&found.value).unwrap())
    }

    /// The keys of the store, each with the revision at which it was last written.
    pub async fn written(&self) -> Vec<(String, u64)> {
        let page = self.world.store.range("", None, 1_000).await.unwrap();
        page.items.into_iter().map(|item| (item.key, item.revision)).collect()
    }

    /// Closes the store: each read and write fails from now on.
    pub async fn close(&self) {
        self.world.store.clone().close().await;
    }
}

/// A request that is not sent yet.
pub(super) struct Call(pub Request<Body>);

impl Call {
    pub fn get(path: &str) -> Self {
        Self(Request::get(path).body(Body::empty()).unwrap())
    }

    pub fn post(path: &str, body: &Value) -> Self {
        let request = Request::post(path).header(header::CONTENT_TYPE, "application/json");
        Self(request.body(Body::from(body.to_string())).unwrap())
    }

    /// A post whose body never arrives.
    pub fn endless(path: &str) -> Self {
        let never = futures::stream::pending::<std::io::Result<Vec<u8>>>();
        Self(Self::post(path, &Value::Null).0.map(|_| Body::from_stream(never)))
    }

    pub fn header(mut self, name: &'static str, value: &str) -> Self {
        self.0.headers_mut().insert(name, value.parse().unwrap());
        self
    }

    pub fn bearer(self, token: &str) -> Self {
        self.header("authorization", &format!("Bearer {token}"))
    }

    /// Sends the request, and reads the whole answer.
    pub async fn to(self, routes: &Router) -> Answer {
        let (parts, body) = soon(routes.clone().oneshot(self.0)).await.unwrap().into_parts();
        let text = String::from_utf8_lossy(&soon(to_bytes(body, usize::MAX)).await.unwrap()).into_owned();
        Answer { status: parts.status.as_u16(), headers: parts.headers, text }
    }
}

/// An answer that was read to its end.
pub(super) struct Answer {
    pub status: u16,
    pub headers: HeaderMap,
    pub text: String,
}

impl Answer {
    /// The body of an answer that must be a success.
    #[track_caller]
    pub fn json(&self) -> Value {
        assert_eq!(self.status, 200, "{}", self.text);
        serde_json::from_str(&self.text).unwrap()
    }

    /// Asserts that the answer has this status, and these words in its body.
    #[track_caller]
    pub fn says(&self, status: u16, words: &str) {
        assert!(self.status == status && self.text.contains(words), "{} {}", self.status, self.text);
    }
}

/// Waits for a future, and fails the test if it hangs.
pub(super) async fn soon<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(std::time::Duration::from_secs(40), future).await.unwrap()
}

/// The specification of a member's assignment of rollout "r", whose uid is "u".
pub(super) fn assigned(member: &str) -> Value {
    json!({
        "member": member, "rollout": {"name": "r", "uid": "u", "run": 1}, "revision": "7a", "intent": "Observe",
        "fence": {"epoch": EPOCH, "generation": 0}, "deadlineSeconds": 600,
    })
}

/// Rollout "r" of uid "u", for the members "m1" and "m2".
pub(super) fn rollout() -> Value {
    json!({
        "apiVersion": "rollout.example.com/v1alpha1",
        "kind": "ClusterScopeRollout",
        "metadata": {"name": "r", "uid": "u", "generation": 1},
        "spec": {
            "targetClusters": ["m1", "m2"],
            "workload": {"kind": "Deployment", "namespace": "shop", "name": "checkout", "images": {"app": "v2"}},
            "rolloutStrategy": {"canary": {"steps": [{"setWeight": 50}]}},
        },
    })
}

/// The object with another value at a path such as `status.fence.epoch`.
pub(super) fn set(mut object: Value, path: &str, value: impl Into<Value>) -> Value {
    *path.split('.').fold(&mut object, |inner, name| &mut inner[name]) = value.into();
    object
}
