//! Fake API servers for scale tests.
//!
//! They implement only the verbs that a remote agent needs, and each has one Deployment whose pods are ready
//! immediately. All run in this process on one port, and the client certificate selects the cluster.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use axum::body::{Body, Bytes, to_bytes};
use axum::extract::{Extension, Request, State};
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse as _, Response};
use axum::{Json, Router};
use e2e::kubeconfig::{self, Server, User};
use e2e::pki::{CertificateAuthority, REMOTE_AGENT_ORGANIZATION};
use futures::stream;
use mtls::{Credentials, Identity, Peer};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

/// Maximum request body size.
const MAX_BYTES: usize = 4 * 1024 * 1024;
/// Collection path of each cluster's Deployment.
const DEPLOYMENTS: &str = "apis/apps/v1/namespaces/shop/deployments";

type Clusters = Arc<BTreeMap<String, Arc<Cluster>>>;

/// The API servers of a set of fake clusters.
pub struct FakeApiServers {
    clusters: Clusters,
    ca: CertificateAuthority,
    url: String,
    _serving: AbortOnDropHandle<()>,
}

struct Cluster {
    objects: Mutex<Objects>,
    changes: watch::Sender<u64>,
    hangs: AtomicBool,
    floods: AtomicBool,
}

/// A cluster's objects, keyed by collection path and name, and their watch events as (revision, collection path,
/// event).
#[derive(Default)]
struct Objects {
    revision: u64,
    by_key: BTreeMap<(String, String), Value>,
    events: Vec<(u64, String, Value)>,
}

impl FakeApiServers {
    /// Serves the named clusters on loopback. The server certificate is written to `dir`.
    pub async fn start(names: &[String], dir: &Path) -> Self {
        let ca = CertificateAuthority::new("fake clusters").unwrap();
        let tls = dir.join("fake-api-servers");
        ca.write(&ca.issue(REMOTE_AGENT_ORGANIZATION, "server").unwrap(), &tls).unwrap();
        let identity = Identity::new(Credentials::from_dir(&tls).unwrap());
        let clusters: BTreeMap<_, _> = names.iter().map(|name| (name.clone(), Arc::new(Cluster::new()))).collect();
        let clusters = Arc::new(clusters);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("https://{}", listener.local_addr().unwrap());
        let router = Router::new().fallback(handle_request).with_state(Arc::clone(&clusters));
        let serving = tokio::spawn(async move {
            mtls::serve(listener, &identity, router, CancellationToken::new()).await.unwrap();
        });
        Self { clusters, ca, url, _serving: AbortOnDropHandle::new(serving) }
    }

    /// Returns a cluster's kubeconfig.
    pub fn kubeconfig(&self, name: &str) -> String {
        let pair = self.ca.issue(REMOTE_AGENT_ORGANIZATION, name).unwrap();
        let server = Server { url: self.url.clone(), ca: self.ca.certificate().to_owned() };
        kubeconfig::text(name, &server, &User::Certificate(pair)).unwrap()
    }

    /// Sets whether a cluster's API server hangs on every request.
    pub fn set_hanging(&self, name: &str, hangs: bool) {
        self.clusters[name].hangs.store(hangs, Ordering::Relaxed);
    }

    /// Sets whether a cluster's API server answers every request with an endless body.
    pub fn set_flooding(&self, name: &str, floods: bool) {
        self.clusters[name].floods.store(floods, Ordering::Relaxed);
    }

    /// Returns the image that each cluster runs.
    pub fn images(&self) -> BTreeMap<&str, String> {
        let image = |cluster: &Cluster| {
            let objects = cluster.lock();
            let found = &objects.by_key[&(DEPLOYMENTS.to_owned(), "checkout".to_owned())];
            found["spec"]["template"]["spec"]["containers"][0]["image"].as_str().unwrap().to_owned()
        };
        self.clusters.iter().map(|(name, cluster)| (name.as_str(), image(cluster))).collect()
    }

    /// Returns the Lease holder of each cluster.
    pub fn lease_holders(&self) -> BTreeMap<&str, String> {
        let holder = |cluster: &Cluster| {
            let objects = cluster.lock();
            let lease = objects.by_key.iter().find(|((collection, _), _)| collection.ends_with("/leases"));
            lease.and_then(|(_, lease)| lease["spec"]["holderIdentity"].as_str()).unwrap_or_default().to_owned()
        };
        self.clusters.iter().map(|(name, cluster)| (name.as_str(), holder(cluster))).collect()
    }
}

impl Cluster {
    fn new() -> Self {
        let container = json!({"name": "app", "image": "registry.example.com/checkout:v1"});
        let labels = json!({"app": "checkout"});
        let checkout = json!({
            "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "checkout", "namespace": "shop"},
            "spec": {"replicas": 3, "selector": {"matchLabels": labels},
                     "template": {"metadata": {"labels": labels}, "spec": {"containers": [container]}}},
        });
        let mut objects = Objects::default();
        objects.write(DEPLOYMENTS, "checkout", checkout);
        let (hangs, floods) = Default::default();
        Self { objects: Mutex::new(objects), changes: watch::Sender::new(0), hangs, floods }
    }

    fn lock(&self) -> MutexGuard<'_, Objects> {
        self.objects.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Objects {
    /// Stores an object as an API server would and returns the stored version.
    fn write(&mut self, collection: &str, name: &str, object: Value) -> Value {
        let key = (collection.to_owned(), name.to_owned());
        let object = self.preview(&key, object);
        self.revision += 1;
        let kind = if self.by_key.contains_key(&key) { "MODIFIED" } else { "ADDED" };
        self.events.push((self.revision, collection.to_owned(), json!({"type": kind, "object": object})));
        self.by_key.insert(key, object.clone());
        object
    }

    /// Returns the object as it would be stored, without storing it.
    fn preview(&self, key: &(String, String), mut object: Value) -> Value {
        let before = self.by_key.get(key);
        let previous_field = |pointer: &str| before.and_then(|before| before.pointer(pointer)).cloned();
        let revision = self.revision + 1;
        let is_spec_unchanged = before.is_some_and(|before| before["spec"] == object["spec"]);
        let generation = previous_field("/metadata/generation").and_then(|value| value.as_i64()).unwrap_or(0)
            + i64::from(!is_spec_unchanged);
        object["metadata"]["name"] = key.1.clone().into();
        object["metadata"]["uid"] = previous_field("/metadata/uid").unwrap_or_else(|| format!("uid-{revision}").into());
        object["metadata"]["resourceVersion"] = revision.to_string().into();
        object["metadata"]["generation"] = generation.into();
        if key.0 == DEPLOYMENTS {
            let replicas = &object["spec"]["replicas"];
            object["status"] = json!({"observedGeneration": generation, "replicas": replicas, "updatedReplicas": replicas,
                                      "readyReplicas": replicas, "availableReplicas": replicas});
        }
        object
    }
}

/// Returns the result of a server-side apply. Deployments are applied partially, so their spec is merged.
fn server_side_apply(before: Option<&Value>, body: &Value, replaces_spec: bool) -> Value {
    let Some(before) = before else { return body.clone() };
    let mut next = before.clone();
    merge(&mut next["metadata"], &body["metadata"]);
    match body.get("spec") {
        Some(spec) if replaces_spec => next["spec"] = spec.clone(),
        Some(spec) => merge(&mut next["spec"], spec),
        None => {}
    }
    next
}

fn merge(into: &mut Value, from: &Value) {
    match (into, from) {
        (Value::Object(into), Value::Object(from)) => {
            for (name, value) in from {
                merge(into.entry(name.clone()).or_insert(Value::Null), value);
            }
        }
        (Value::Array(into), Value::Array(from)) if from.iter().all(|item| item.get("name").is_some()) => {
            for item in from {
                match into.iter_mut().find(|existing| existing["name"] == item["name"]) {
                    Some(existing) => merge(existing, item),
                    None => into.push(item.clone()),
                }
            }
        }
        (into, from) => *into = from.clone(),
    }
}

/// Splits a request path into collection, name and subresource.
fn parse_path(path: &str) -> (String, Option<&str>, Option<&str>) {
    let parts: Vec<&str> = path.trim_matches('/').split('/').collect();
    let version = if parts[0] == "api" { 2 } else { 3 };
    let is_namespaced = parts.get(version) == Some(&"namespaces") && parts.len() > version + 2;
    let end = (version + if is_namespaced { 3 } else { 1 }).min(parts.len());
    (parts[..end].join("/"), parts.get(end).copied(), parts.get(end + 1).copied())
}

fn error_response(code: StatusCode, reason: &str) -> Response {
    let status = json!({"apiVersion": "v1", "kind": "Status", "status": "Failure", "message": reason, "reason": reason,
                        "code": code.as_u16()});
    (code, Json(status)).into_response()
}

async fn handle_request(
    State(clusters): State<Clusters>,
    Extension(peer): Extension<Peer>,
    request: Request,
) -> Response {
    let Some(cluster) = clusters.get(&peer.name).cloned() else {
        return error_response(StatusCode::FORBIDDEN, "Forbidden");
    };
    if cluster.hangs.load(Ordering::Relaxed) {
        std::future::pending::<()>().await;
    }
    if cluster.floods.load(Ordering::Relaxed) {
        let chunk = Ok::<_, std::convert::Infallible>(Bytes::from(vec![b' '; 1 << 16]));
        return Body::from_stream(stream::repeat(chunk)).into_response();
    }
    let (parts, body) = request.into_parts();
    let (path, query) = (parts.uri.path().to_owned(), parts.uri.query().unwrap_or_default().to_owned());
    if path == "/version" {
        let names = ["buildDate", "compiler", "gitCommit", "gitTreeState", "goVersion", "major", "minor", "platform"];
        let mut version: BTreeMap<&str, &str> = names.into_iter().map(|name| (name, "")).collect();
        version.insert("gitVersion", "v1.37.0-fake");
        return Json(version).into_response();
    }
    let (collection, name, subresource) = parse_path(&path);
    let Some(name) = name else {
        return match parts.method {
            Method::GET if query.contains("watch=") => handle_watch(cluster, collection, &query),
            Method::GET => handle_list(&cluster, &collection),
            _ => {
                let body: Value = serde_json::from_slice(&read_body(body).await).unwrap();
                let name = body["metadata"]["name"].as_str().unwrap().to_owned();
                handle_write(&cluster, (&collection, &name), body, (&parts.method, None, &query))
            }
        };
    };
    let existing = cluster.lock().by_key.get(&(collection.clone(), name.to_owned())).cloned();
    match (parts.method, existing) {
        (Method::GET, Some(object)) => Json(object).into_response(),
        (Method::GET | Method::PUT | Method::DELETE, None) => error_response(StatusCode::NOT_FOUND, "NotFound"),
        (Method::PATCH, Some(mut lease)) if collection.ends_with("/leases") => {
            for operation in serde_json::from_slice::<Vec<Value>>(&read_body(body).await).unwrap() {
                match lease.pointer_mut(operation["path"].as_str().unwrap()) {
                    Some(value) if operation["op"] != "test" || *value == operation["value"] => {
                        value.clone_from(&operation["value"]);
                    }
                    _ => return error_response(StatusCode::UNPROCESSABLE_ENTITY, "Invalid"),
                }
            }
            handle_write(&cluster, (&collection, name), lease, (&Method::PUT, None, &query))
        }
        (Method::DELETE, Some(object)) => {
            let mut objects = cluster.lock();
            objects.revision += 1;
            let revision = objects.revision;
            objects.events.push((revision, collection.clone(), json!({"type": "DELETED", "object": object})));
            objects.by_key.remove(&(collection, name.to_owned()));
            cluster.changes.send_replace(revision);
            Json(object).into_response()
        }
        (method, _) => {
            let body = serde_json::from_slice(&read_body(body).await).unwrap();
            handle_write(&cluster, (&collection, name), body, (&method, subresource, &query))
        }
    }
}

async fn read_body(body: Body) -> Bytes {
    to_bytes(body, MAX_BYTES).await.unwrap()
}

fn handle_write(
    cluster: &Cluster,
    (collection, name): (&str, &str),
    body: Value,
    (method, subresource, query): (&Method, Option<&str>, &str),
) -> Response {
    let mut objects = cluster.lock();
    let key = (collection.to_owned(), name.to_owned());
    let existing = objects.by_key.get(&key);
    let expected = body.pointer("/metadata/resourceVersion").and_then(Value::as_str);
    let is_stale =
        existing.zip(expected).is_some_and(|(existing, expected)| existing["metadata"]["resourceVersion"] != expected);
    if is_stale || (*method == Method::POST && existing.is_some()) {
        return error_response(StatusCode::CONFLICT, if is_stale { "Conflict" } else { "AlreadyExists" });
    }
    let next = match (method, subresource) {
        (_, Some(_)) => {
            let mut next = existing.cloned().unwrap_or_default();
            next["status"] = body["status"].clone();
            next
        }
        (&Method::PATCH, None) => server_side_apply(existing, &body, collection != DEPLOYMENTS),
        _ => body,
    };
    if query.contains("dryRun") {
        return Json(objects.preview(&key, next)).into_response();
    }
    let object = objects.write(collection, name, next);
    cluster.changes.send_replace(objects.revision);
    Json(object).into_response()
}

fn handle_list(cluster: &Cluster, collection: &str) -> Response {
    let objects = cluster.lock();
    let items: Vec<&Value> =
        objects.by_key.iter().filter(|((item, _), _)| item == collection).map(|(_, item)| item).collect();
    let metadata = json!({"resourceVersion": objects.revision.to_string()});
    Json(json!({"apiVersion": "v1", "kind": "List", "metadata": metadata, "items": items})).into_response()
}

/// Streams a collection's watch events after the query's `resourceVersion`, indefinitely.
fn handle_watch(cluster: Arc<Cluster>, collection: String, query: &str) -> Response {
    let since = query.split('&').find_map(|part| part.strip_prefix("resourceVersion=")?.parse().ok()).unwrap_or(0);
    let changes = cluster.changes.subscribe();
    let events =
        stream::unfold((cluster, collection, since, changes), |(cluster, collection, since, mut changes)| async move {
            loop {
                let next = {
                    let objects = cluster.lock();
                    let after =
                        objects.events.iter().find(|(revision, item, _)| *revision > since && *item == collection);
                    after.map(|(revision, _, event)| (*revision, format!("{event}\n")))
                };
                if let Some((revision, line)) = next {
                    return Some((Ok::<_, std::io::Error>(line), (cluster, collection, revision, changes)));
                }
                changes.changed().await.ok()?;
            }
        });
    Body::from_stream(events).into_response()
}
