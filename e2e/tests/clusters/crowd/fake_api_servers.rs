//! Fake API servers, for scale: they speak the few verbs that looking after a member takes, and have one Deployment whose pods
//! are ready at once. All are in this process, behind one port; whose certificate comes says which is meant.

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
use e2e::pki::{Authority, HOST_ORGANIZATION};
use futures::stream;
use mutual_tls::{Credentials, Identity, Peer};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

/// Largest body that is read.
const MAX_BYTES: usize = 4 * 1024 * 1024;
/// The Deployment that each has.
const DEPLOYMENTS: &str = "apis/apps/v1/namespaces/shop/deployments";

type Clusters = Arc<BTreeMap<String, Arc<Cluster>>>;

/// The API servers of so many clusters.
pub struct FakeApiServers {
    clusters: Clusters,
    authority: Authority,
    url: String,
    _serving: AbortOnDropHandle<()>,
}

struct Cluster {
    objects: Mutex<Objects>,
    changes: watch::Sender<u64>,
    hangs: AtomicBool,
}

/// The objects by collection and name, and all that has happened to them.
#[derive(Default)]
struct Objects {
    revision: u64,
    all: BTreeMap<(String, String), Value>,
    log: Vec<(u64, String, Value)>,
}

impl FakeApiServers {
    /// Serves clusters of these names on loopback; `folder` takes the server's certificate.
    pub async fn start(names: &[String], folder: &Path) -> Self {
        let authority = Authority::new("fake clusters").unwrap();
        let tls = folder.join("fake-api-servers");
        authority.write(&authority.issue(HOST_ORGANIZATION, "server").unwrap(), &tls).unwrap();
        let identity = Identity::new(Credentials::from_dir(&tls).unwrap());
        let clusters: BTreeMap<_, _> = names.iter().map(|name| (name.clone(), Arc::new(Cluster::new()))).collect();
        let clusters = Arc::new(clusters);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("https://{}", listener.local_addr().unwrap());
        let router = Router::new().fallback(answer).with_state(Arc::clone(&clusters));
        let serving = tokio::spawn(async move {
            mutual_tls::serve(listener, &identity, router, CancellationToken::new()).await.unwrap();
        });
        Self { clusters, authority, url, _serving: AbortOnDropHandle::new(serving) }
    }

    /// The kubeconfig of a cluster.
    pub fn kubeconfig(&self, name: &str) -> String {
        let pair = self.authority.issue(HOST_ORGANIZATION, name).unwrap();
        let server = Server { url: self.url.clone(), ca: self.authority.certificate().to_owned() };
        kubeconfig::text(name, &server, &User::Certificate(pair)).unwrap()
    }

    /// Makes a cluster's API server leave all requests without an answer, or answer again.
    pub fn hang(&self, name: &str, hangs: bool) {
        self.clusters[name].hangs.store(hangs, Ordering::Relaxed);
    }

    /// The image that each cluster runs.
    pub fn images(&self) -> BTreeMap<&str, String> {
        let image = |cluster: &Cluster| {
            let objects = cluster.lock();
            let found = &objects.all[&(DEPLOYMENTS.to_owned(), "checkout".to_owned())];
            found["spec"]["template"]["spec"]["containers"][0]["image"].as_str().unwrap().to_owned()
        };
        self.clusters.iter().map(|(name, cluster)| (name.as_str(), image(cluster))).collect()
    }

    /// The host that holds the Lease of each cluster.
    pub fn holders(&self) -> BTreeMap<&str, String> {
        let holder = |cluster: &Cluster| {
            let objects = cluster.lock();
            let lease = objects.all.iter().find(|((collection, _), _)| collection.ends_with("/leases"));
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
        Self { objects: Mutex::new(objects), changes: watch::Sender::new(0), hangs: AtomicBool::new(false) }
    }

    fn lock(&self) -> MutexGuard<'_, Objects> {
        self.objects.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Objects {
    /// Writes an object as an API server does, and returns what it is then.
    fn write(&mut self, collection: &str, name: &str, object: Value) -> Value {
        let key = (collection.to_owned(), name.to_owned());
        let object = self.next(&key, object);
        self.revision += 1;
        let kind = if self.all.contains_key(&key) { "MODIFIED" } else { "ADDED" };
        self.log.push((self.revision, collection.to_owned(), json!({"type": kind, "object": object})));
        self.all.insert(key, object.clone());
        object
    }

    /// The object as it would be after it was written.
    fn next(&self, key: &(String, String), mut object: Value) -> Value {
        let before = self.all.get(key);
        let was = |pointer: &str| before.and_then(|before| before.pointer(pointer)).cloned();
        let revision = self.revision + 1;
        let same = before.is_some_and(|before| before["spec"] == object["spec"]);
        let generation = was("/metadata/generation").and_then(|value| value.as_i64()).unwrap_or(0) + i64::from(!same);
        object["metadata"]["name"] = key.1.clone().into();
        object["metadata"]["uid"] = was("/metadata/uid").unwrap_or_else(|| format!("uid-{revision}").into());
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

/// An object after a server-side apply: of a Deployment only some fields are sent.
fn applied(before: Option<&Value>, body: &Value, is_whole: bool) -> Value {
    let Some(before) = before else { return body.clone() };
    let mut next = before.clone();
    merge(&mut next["metadata"], &body["metadata"]);
    match body.get("spec") {
        Some(spec) if is_whole => next["spec"] = spec.clone(),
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
        (Value::Array(into), Value::Array(from)) if from.iter().all(|one| one.get("name").is_some()) => {
            for one in from {
                match into.iter_mut().find(|known| known["name"] == one["name"]) {
                    Some(known) => merge(known, one),
                    None => into.push(one.clone()),
                }
            }
        }
        (into, from) => *into = from.clone(),
    }
}

/// Collection, name and subresource of a path.
fn place(path: &str) -> (String, Option<&str>, Option<&str>) {
    let parts: Vec<&str> = path.trim_matches('/').split('/').collect();
    let version = if parts[0] == "api" { 2 } else { 3 };
    let is_within = parts.get(version) == Some(&"namespaces") && parts.len() > version + 2;
    let end = (version + if is_within { 3 } else { 1 }).min(parts.len());
    (parts[..end].join("/"), parts.get(end).copied(), parts.get(end + 1).copied())
}

fn refusal(code: StatusCode, reason: &str) -> Response {
    let status = json!({"apiVersion": "v1", "kind": "Status", "status": "Failure", "message": reason, "reason": reason,
                        "code": code.as_u16()});
    (code, Json(status)).into_response()
}

async fn answer(State(clusters): State<Clusters>, Extension(peer): Extension<Peer>, request: Request) -> Response {
    let Some(cluster) = clusters.get(&peer.name).cloned() else { return refusal(StatusCode::FORBIDDEN, "Forbidden") };
    if cluster.hangs.load(Ordering::Relaxed) {
        std::future::pending::<()>().await;
    }
    let (parts, body) = request.into_parts();
    let (path, query) = (parts.uri.path().to_owned(), parts.uri.query().unwrap_or_default().to_owned());
    if path == "/version" {
        let names = ["buildDate", "compiler", "gitCommit", "gitTreeState", "goVersion", "major", "minor", "platform"];
        let mut version: BTreeMap<&str, &str> = names.into_iter().map(|name| (name, "")).collect();
        version.insert("gitVersion", "v1.37.0-fake");
        return Json(version).into_response();
    }
    let (collection, name, subresource) = place(&path);
    let Some(name) = name else {
        return match parts.method {
            Method::GET if query.contains("watch=") => followed(cluster, collection, &query),
            Method::GET => listed(&cluster, &collection),
            _ => {
                let body: Value = serde_json::from_slice(&read(body).await).unwrap();
                let name = body["metadata"]["name"].as_str().unwrap().to_owned();
                written(&cluster, (&collection, &name), body, (&parts.method, None, &query))
            }
        };
    };
    let known = cluster.lock().all.get(&(collection.clone(), name.to_owned())).cloned();
    match (parts.method, known) {
        (Method::GET, Some(object)) => Json(object).into_response(),
        (Method::GET | Method::PUT | Method::DELETE, None) => refusal(StatusCode::NOT_FOUND, "NotFound"),
        (Method::DELETE, Some(object)) => {
            let mut objects = cluster.lock();
            objects.revision += 1;
            let revision = objects.revision;
            objects.log.push((revision, collection.clone(), json!({"type": "DELETED", "object": object})));
            objects.all.remove(&(collection, name.to_owned()));
            cluster.changes.send_replace(revision);
            Json(object).into_response()
        }
        (method, _) => {
            let body = serde_json::from_slice(&read(body).await).unwrap();
            written(&cluster, (&collection, name), body, (&method, subresource, &query))
        }
    }
}

async fn read(body: Body) -> Bytes {
    to_bytes(body, MAX_BYTES).await.unwrap()
}

fn written(
    cluster: &Cluster,
    (collection, name): (&str, &str),
    body: Value,
    (method, subresource, query): (&Method, Option<&str>, &str),
) -> Response {
    let mut objects = cluster.lock();
    let key = (collection.to_owned(), name.to_owned());
    let known = objects.all.get(&key);
    let expected = body.pointer("/metadata/resourceVersion").and_then(Value::as_str);
    let is_other =
        known.zip(expected).is_some_and(|(known, expected)| known["metadata"]["resourceVersion"] != expected);
    if is_other || (*method == Method::POST && known.is_some()) {
        return refusal(StatusCode::CONFLICT, if is_other { "Conflict" } else { "AlreadyExists" });
    }
    let next = match (method, subresource) {
        (_, Some(_)) => {
            let mut next = known.cloned().unwrap_or_default();
            next["status"] = body["status"].clone();
            next
        }
        (&Method::PATCH, None) => applied(known, &body, collection != DEPLOYMENTS),
        _ => body,
    };
    if query.contains("dryRun") {
        return Json(objects.next(&key, next)).into_response();
    }
    let object = objects.write(collection, name, next);
    cluster.changes.send_replace(objects.revision);
    Json(object).into_response()
}

fn listed(cluster: &Cluster, collection: &str) -> Response {
    let objects = cluster.lock();
    let items: Vec<&Value> = objects.all.iter().filter(|((one, _), _)| one == collection).map(|(_, one)| one).collect();
    let metadata = json!({"resourceVersion": objects.revision.to_string()});
    Json(json!({"apiVersion": "v1", "kind": "List", "metadata": metadata, "items": items})).into_response()
}

/// All that happens in a collection after the revision that the query names, for ever.
fn followed(cluster: Arc<Cluster>, collection: String, query: &str) -> Response {
    let since = query.split('&').find_map(|part| part.strip_prefix("resourceVersion=")?.parse().ok()).unwrap_or(0);
    let changes = cluster.changes.subscribe();
    let events =
        stream::unfold((cluster, collection, since, changes), |(cluster, collection, since, mut changes)| async move {
            loop {
                let next = {
                    let objects = cluster.lock();
                    let after = objects.log.iter().find(|(revision, one, _)| *revision > since && *one == collection);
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
