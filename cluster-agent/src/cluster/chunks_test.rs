//! Tests of chunked storage against an API server that can fail after any number of requests.

use std::sync::Arc;

use axum::body::Body;
use axum::http::{Request, Response};
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::*;

#[derive(Default)]
struct Server {
    objects: BTreeMap<String, Value>,
    requests: usize,
    fails_after: Option<usize>,
}

impl Server {
    fn respond(&mut self, method: &str, last_segment: &str, mut body: Value) -> (u16, Value) {
        let failure = |code: u16, reason| (code, json!({"status": "Failure", "code": code, "reason": reason}));
        self.requests += 1;
        let name = body["metadata"]["name"].as_str().unwrap_or(last_segment).to_owned();
        let expected = &body.get("preconditions").unwrap_or(&body["metadata"])["resourceVersion"];
        match (method, self.objects.get(&name)) {
            _ if self.fails_after.is_some_and(|limit| self.requests > limit) => failure(500, "InternalError"),
            ("GET", _) if name == "configmaps" => {
                let items: Vec<_> = self.objects.keys().map(|name| json!({"metadata": {"name": name}})).collect();
                (200, json!({"metadata": {}, "items": items}))
            }
            ("GET" | "PUT" | "DELETE", None) => failure(404, "NotFound"),
            ("POST", Some(_)) => failure(409, "AlreadyExists"),
            (_, Some(found)) if expected.is_string() && *expected != found["metadata"]["resourceVersion"] => {
                failure(409, "Conflict")
            }
            ("GET", Some(found)) => (200, found.clone()),
            ("DELETE", _) => (200, self.objects.remove(&name).unwrap()),
            _ => {
                body["metadata"]["resourceVersion"] = self.requests.to_string().into();
                self.objects.insert(name, body.clone());
                (200, body)
            }
        }
    }
}

fn start() -> (ChunkStore, Arc<Mutex<Server>>) {
    let server = Arc::<Mutex<Server>>::default();
    let shared = Arc::clone(&server);
    let service = tower::service_fn(move |request: Request<kube::client::Body>| {
        let server = Arc::clone(&shared);
        async move {
            let (parts, body) = request.into_parts();
            let body = serde_json::from_slice(&body.collect_bytes().await.unwrap()).unwrap_or_default();
            let last_segment = parts.uri.path().rsplit('/').next().unwrap();
            let (status, body) = server.lock().respond(parts.method.as_str(), last_segment, body);
            Response::builder().status(status).body(Body::from(body.to_string()))
        }
    });
    (ChunkStore(Api::default_namespaced(kube::Client::new(service, "default"))), server)
}

async fn write(store: &ChunkStore, bytes: &[u8]) -> Result<Head, Error> {
    let mut head = store.read_head("head".to_owned()).await?;
    store.write(&mut head, BTreeMap::new(), bytes).await.map(|()| head)
}

#[tokio::test]
async fn interrupted_write_leaves_complete_data_and_the_next_write_cleans_up() {
    let new = vec![7; CHUNK_BYTES + 1];
    for allowed in 0..=6 {
        let (store, server) = start();
        write(&store, b"old").await.unwrap();
        let requests = server.lock().requests;
        server.lock().fails_after = Some(requests + allowed);
        let expected = if write(&store, &new).await.is_ok() { &new[..] } else { b"old" };
        server.lock().fails_after = None;
        let head = store.read_head("head".to_owned()).await.unwrap();
        assert_eq!(digest(&store.read_chunks(&head).await.unwrap().unwrap()), digest(expected), "{allowed}");
        assert!(!write(&store, b"").await.unwrap().has_chunks());
        assert_eq!(server.lock().objects.len(), 1, "{allowed}");
    }
}

#[tokio::test]
async fn rule_13_outdated_head_cannot_write_delete_or_appear_lost() {
    let (store, server) = start();
    let mut outdated = write(&store, b"old").await.unwrap();
    let current = write(&store, b"new").await.unwrap();
    assert!(store.read_chunks(&outdated).await.unwrap_err().is_conflict());
    assert!(store.write(&mut outdated, BTreeMap::new(), b"late").await.unwrap_err().is_conflict());
    store.delete(&outdated).await.unwrap();
    assert_eq!(store.read_chunks(&current).await.unwrap().unwrap(), b"new");

    server.lock().objects.remove(&current.index().unwrap().names()[0]);
    assert_eq!(store.read_chunks(&current).await.unwrap(), None);
    store.delete(&current).await.unwrap();
    assert!(server.lock().objects.is_empty());
}
