//! The model's API server. `real_api_server.rs` compares it with a real one.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::{Map, Value, json};

use super::managed_fields::{self, Writer};
use super::{Change, Cluster, Key, NAMESPACE, image_of, text};

/// The API version, kind and plural of each resource that discovery lists.
const RESOURCES: [(&str, &str, &str); 7] = [
    ("v1", "ConfigMap", "configmaps"),
    ("v1", "PersistentVolumeClaim", "persistentvolumeclaims"),
    ("v1", "Pod", "pods"),
    ("v1", "Service", "services"),
    ("apps/v1", "Deployment", "deployments"),
    ("batch/v1", "Job", "jobs"),
    ("objectstorage.k8s.io/v1", "BucketClaim", "bucketclaims"),
];
pub const APPLY_PATCH: &str = "application/apply-patch+yaml";
pub const JSON_PATCH: &str = "application/json-patch+json";

#[derive(Clone, Debug)]
pub struct Request {
    pub method: String,
    /// The path and the query.
    pub uri: String,
    pub content_type: String,
    pub body: Value,
}

/// An object, or a `Status` with the reason for a failure.
pub type Response = Result<Arc<Value>, Value>;

#[derive(Clone, Debug)]
pub struct Exchange {
    pub request: Request,
    pub response: Response,
}

/// The parts of a request's URI.
struct Route {
    plural: String,
    namespace: String,
    name: String,
    query: BTreeMap<String, String>,
}

impl Route {
    /// Parses a URI. For a discovery request, returns the API version as the error.
    fn parse(uri: &str) -> Result<Self, String> {
        let (path, query) = uri.split_once('?').unwrap_or((uri, ""));
        let parts: Vec<&str> = path.split('/').skip(1).collect();
        let (version, rest) = parts[1..].split_at(if parts[0] == "api" { 1 } else { 2 });
        let (namespace, rest) = match rest {
            [] => return Err(version.join("/")),
            ["namespaces", namespace, rest @ ..] if !rest.is_empty() => (*namespace, rest),
            rest => ("", rest),
        };
        assert!(rest.len() <= 2, "the model has no subresources: {uri}");
        Ok(Self {
            plural: rest[0].to_owned(),
            namespace: namespace.to_owned(),
            name: rest.get(1).copied().unwrap_or_default().to_owned(),
            query: form_urlencoded::parse(query.as_bytes()).into_owned().collect(),
        })
    }

    fn key(&self) -> Key {
        format!("{}/{}/{}", self.plural, self.namespace, self.name)
    }

    fn parameter(&self, name: &str) -> &str {
        self.query.get(name).map_or("", String::as_str)
    }
}

impl Cluster {
    pub fn handle(&mut self, request: &Request) -> Response {
        let mut route = match Route::parse(&request.uri) {
            Ok(route) => route,
            Err(version) => return Ok(Arc::new(discover(&version))),
        };
        if request.method == "POST" {
            text(&request.body["metadata"]["name"]).clone_into(&mut route.name);
        }
        let response = match (request.method.as_str(), route.plural.as_str()) {
            ("GET", "pods") if self.forbids_pods => return Err(failure(403, "Forbidden", "pods is forbidden")),
            ("GET", _) if route.name.is_empty() => return Ok(Arc::new(self.respond_with_list(&route))),
            ("GET", _) => return self.read(&route),
            ("POST", "selfsubjectaccessreviews") => {
                let mut review = request.body.clone();
                review["status"] = json!({"allowed": true});
                return Ok(Arc::new(review));
            }
            ("POST", "events") => return Ok(Arc::new(request.body.clone())),
            ("DELETE", _) => self.delete(&route, &request.body),
            _ => self.write(&route, request),
        };
        if route.namespace == NAMESPACE
            && let Some(exchanges) = &mut self.exchanges
        {
            exchanges.push(Exchange { request: request.clone(), response: response.clone() });
        }
        response
    }

    fn read(&mut self, route: &Route) -> Response {
        let key = route.key();
        if route.namespace == NAMESPACE && !self.reads.contains_key(&key) {
            self.reads.insert(key.clone(), self.version_of(&key).clone());
        }
        let pod = self.pods.iter().find(|pod| route.plural == "pods" && pod.name == route.name);
        let found =
            self.objects.get(&key).cloned().or_else(|| pod.map(|pod| Arc::new(pod.to_json(!self.omits_image_ids))));
        found.ok_or_else(|| failure(404, "NotFound", &format!("{key} not found")))
    }

    fn respond_with_list(&self, route: &Route) -> Value {
        let selector = route.parameter("labelSelector");
        let is_selected = |object: &Value| matches_labels(selector, &object["metadata"]["labels"]);
        let mut items: Vec<Value> = match route.plural.as_str() {
            "pods" => {
                let pods = self.pods.iter().filter(|pod| is_selected(&pod.template));
                pods.map(|pod| pod.to_json(!self.omits_image_ids)).collect()
            }
            "replicasets" => {
                let sets = self.replica_sets.iter().filter(|set| is_selected(&set.template));
                sets.map(|set| set.to_json(&self.pods)).collect()
            }
            plural => {
                let namespace = if route.namespace.is_empty() { NAMESPACE } else { &route.namespace };
                let prefix = format!("{plural}/{namespace}/");
                let found = self.objects.iter().filter(|(key, object)| key.starts_with(&prefix) && is_selected(object));
                found.map(|(_, object)| (**object).clone()).collect()
            }
        };
        if let Some(name) = route.parameter("fieldSelector").strip_prefix("metadata.name=") {
            items.retain(|item| item["metadata"]["name"] == name);
        }
        let mut list = json!({"apiVersion": "v1", "kind": "List", "metadata": {}});
        list["items"] = items.into();
        list
    }

    fn delete(&mut self, route: &Route, options: &Value) -> Response {
        let key = route.key();
        let live = self.read(route)?;
        check_preconditions(&live, &options["preconditions"])?;
        if !options["dryRun"].is_null() {
            return Ok(live);
        }
        self.objects.remove(&key);
        if route.plural == "pods" {
            self.delete_pod(|pod| pod.name == route.name);
        } else if route.namespace == NAMESPACE {
            assert_ne!(options["propagationPolicy"], "Orphan", "the model cannot orphan the pods of {key}");
            self.changes.push(Change::Deleted(key.clone()));
            self.delete_dependents(&key);
            self.update_endpoints();
        }
        self.has_work |= route.namespace == NAMESPACE;
        Ok(live)
    }

    fn write(&mut self, route: &Route, request: &Request) -> Response {
        let key = route.key();
        let is_apply = request.content_type == APPLY_PATCH;
        let is_creation = request.method == "POST";
        let live = match self.read(route) {
            Ok(_) if is_creation => return Err(failure(409, "AlreadyExists", &format!("{key} already exists"))),
            Err(_) if is_creation || is_apply => Arc::new(json!({})),
            found => found?,
        };
        let mut next = match request.content_type.as_str() {
            JSON_PATCH => patch(&live, &request.body)?,
            "application/json" | APPLY_PATCH => request.body.clone(),
            other => panic!("the model cannot handle {other}: {request:?}"),
        };
        check_preconditions(&live, &next["metadata"])?;
        if route.namespace != NAMESPACE {
            // Only the agent writes its own `ConfigMap`s, so they need no managed fields.
            next["metadata"]["uid"] = key.clone().into();
            return Ok(self.store(&key, next));
        }
        let writer = Writer { manager: route.parameter("fieldManager"), time: &self.timestamp() };
        if is_apply {
            let force = route.parameter("force") == "true";
            next = managed_fields::apply(&live, &next, writer, force).map_err(|fields| conflict(&fields))?;
            set_defaults(&mut next);
        } else {
            set_defaults(&mut next);
            keep_address(&live, &mut next);
            managed_fields::update(&live, &mut next, writer);
        }
        self.admit(&live, &mut next)?;
        if !route.parameter("dryRun").is_empty() || next == *live {
            return Ok(Arc::new(next));
        }
        Ok(self.commit(key, &live, next))
    }

    /// Checks the immutable fields, and sets those that the API server allocates or counts.
    fn admit(&mut self, live: &Value, next: &mut Value) -> Result<(), Value> {
        if live["metadata"].is_null() {
            self.initialize(next);
            return Ok(());
        }
        keep_address(live, next);
        let immutable = match text(&next["kind"]) {
            "Deployment" => "selector",
            "Job" => "template",
            _ => "clusterIP",
        };
        if live["spec"][immutable] != next["spec"][immutable] {
            return Err(failure(422, "Invalid", &format!("spec.{immutable}: Invalid value: field is immutable")));
        }
        let is_changed =
            live["spec"] != next["spec"] || live["metadata"]["annotations"] != next["metadata"]["annotations"];
        if is_changed && let Some(generation) = live["metadata"]["generation"].as_i64() {
            next["metadata"]["generation"] = (generation + 1).into();
        }
        Ok(())
    }

    fn initialize(&mut self, object: &mut Value) {
        let number = self.next_number();
        let uid = format!("00000000-0000-4000-8000-{number:012}");
        object["metadata"]["creationTimestamp"] = self.timestamp();
        match text(&object["kind"]) {
            "Deployment" => object["metadata"]["generation"] = 1.into(),
            "Job" => {
                let label = "batch.kubernetes.io/controller-uid";
                object["spec"]["selector"] = json!({"matchLabels": {label: uid}});
                object["spec"]["template"]["metadata"]["labels"][label] = uid.clone().into();
            }
            "Service" if object["spec"]["clusterIP"].is_null() => {
                object["spec"]["clusterIP"] = format!("172.31.{}.{}", number / 100, 100 + number % 100).into();
            }
            "PersistentVolumeClaim" => object["status"] = json!({"phase": "Bound"}),
            _ => {}
        }
        object["metadata"]["uid"] = uid.into();
    }

    fn commit(&mut self, key: Key, live: &Value, next: Value) -> Arc<Value> {
        let stored = self.store(&key, next);
        let image = image_of(&stored["spec"]["template"]);
        self.changes.push(if live["metadata"].is_null() { Change::Created(key) } else { Change::Updated(key) });
        if stored["kind"] == "Deployment" && image != image_of(&live["spec"]["template"]) {
            self.changes.push(Change::ImageSet(image.to_owned()));
        }
        self.has_work = true;
        self.update_endpoints();
        stored
    }
}

fn discover(version: &str) -> Value {
    let served = RESOURCES.iter().filter(|(other, _, _)| *other == version);
    let resources: Vec<Value> = served
        .map(|(_, kind, plural)| json!({"name": plural, "singularName": "", "kind": kind, "namespaced": true, "verbs": []}))
        .collect();
    json!({"apiVersion": "v1", "kind": "APIResourceList", "groupVersion": version, "resources": resources})
}

fn matches_labels(selector: &str, labels: &Value) -> bool {
    assert!(!selector.contains(['!', '(']), "the model cannot select by {selector}");
    selector.split(',').filter(|term| !term.is_empty()).all(|term| match term.split_once('=') {
        Some((name, value)) => labels[name] == value,
        None => !labels[term].is_null(),
    })
}

fn check_preconditions(live: &Value, expected: &Value) -> Result<(), Value> {
    let differs = |name: &&str| !expected[name].is_null() && expected[name] != live["metadata"][name];
    match ["uid", "resourceVersion"].into_iter().find(differs) {
        Some(name) => Err(failure(409, "Conflict", &format!("the object has another {name}"))),
        None => Ok(()),
    }
}

fn patch(live: &Value, operations: &Value) -> Result<Value, Value> {
    let operations: json_patch::Patch = serde_json::from_value(operations.clone()).unwrap();
    let mut next = live.clone();
    match json_patch::patch(&mut next, &operations) {
        Ok(()) => Ok(next),
        Err(_) => Err(failure(422, "Invalid", "the server rejected our request due to an error in our request")),
    }
}

/// Sets the defaults that the agent or the controllers read, and drops the values that are not stored.
fn set_defaults(object: &mut Value) {
    for pointer in ["/metadata", "/spec/template/metadata"] {
        if let Some(metadata) = object.pointer_mut(pointer).and_then(Value::as_object_mut) {
            metadata.retain(|_, value| !value.is_null() && !value.as_object().is_some_and(Map::is_empty));
        }
    }
    let defaults: &[(&[&str], Value)] = &match text(&object["kind"]) {
        "Deployment" => vec![
            (&["replicas"][..], json!(1)),
            (&["progressDeadlineSeconds"], json!(600)),
            (&["strategy", "type"], json!("RollingUpdate")),
            (&["strategy", "rollingUpdate", "maxSurge"], json!("25%")),
            (&["strategy", "rollingUpdate", "maxUnavailable"], json!("25%")),
        ],
        "Service" => vec![(&["type"][..], json!("ClusterIP"))],
        _ => Vec::new(),
    };
    for (names, default) in defaults {
        let field = names.iter().fold(&mut object["spec"], |parent, name| &mut parent[name]);
        if field.is_null() {
            field.clone_from(default);
        }
    }
    if object["spec"]["minReadySeconds"] == 0 || object["spec"]["paused"] == false {
        let is_zero = |name: &str, value: &Value| (name == "minReadySeconds" && *value == 0) || *value == false;
        object["spec"].as_object_mut().unwrap().retain(|name, value| !is_zero(name, value));
    }
}

/// An update that omits the address of a Service keeps it.
fn keep_address(live: &Value, next: &mut Value) {
    if next["spec"]["clusterIP"].is_null() && !live["spec"]["clusterIP"].is_null() {
        next["spec"]["clusterIP"] = live["spec"]["clusterIP"].clone();
    }
}

fn conflict(fields: &[(String, managed_fields::Path)]) -> Value {
    let to_cause = |(manager, path): &(String, managed_fields::Path)| {
        let message = format!("conflict with \"{manager}\"");
        json!({"reason": "FieldManagerConflict", "message": message, "field": managed_fields::describe(path)})
    };
    let mut status = failure(409, "Conflict", "Apply failed with conflicts");
    status["details"] = json!({"causes": fields.iter().map(to_cause).collect::<Vec<_>>()});
    status
}

fn failure(code: u16, reason: &str, message: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "Status", "status": "Failure", "code": code, "reason": reason, "message": message})
}
