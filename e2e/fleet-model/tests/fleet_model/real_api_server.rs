//! Replays the writes of generated scenarios on a real API server, and compares its responses with the model's.

use std::collections::{BTreeMap, BTreeSet};

use e2e::control_plane::Role;
use e2e::harness::{TestDir, start_cluster};
use kube::Client;
use serde_json::{Value, json};

use crate::cluster::api_server::{Exchange, Request};
use crate::cluster::managed_fields::{Path, flatten, read_entries};
use crate::cluster::{NAMESPACE, text};
use crate::runner::{Runner, read_number};
use crate::scenario::{Event, generate};

/// The number of scenarios in the sample.
const SAMPLE: u64 = 60;
const BUCKET_CRD: &str = "
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: bucketclaims.objectstorage.k8s.io
  annotations: {api-approved.kubernetes.io: 'unapproved, for tests'}
spec:
  group: objectstorage.k8s.io
  names: {kind: BucketClaim, plural: bucketclaims}
  scope: Namespaced
  versions:
  - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}
";
/// The values that an API server allocates.
const ALLOCATED: [&str; 2] = ["/metadata/uid", "/spec/clusterIP"];
/// The values that must be equal as a whole, so that a field which only one side removes is noticed too.
const COMPARED_WHOLE: [&str; 5] =
    ["/metadata/labels", "/metadata/annotations", "/spec/selector", "/spec/minReadySeconds", "/spec/template/metadata"];

#[test]
#[ignore = "make test-long"]
fn modeled_api_server_agrees_with_a_real_one() {
    let sample = record_sample(read_number("SEED").unwrap_or(0));
    let all = || sample.iter().flatten();
    assert!(all().any(|exchange| exchange.request.method == "DELETE"), "the sample deletes nothing");
    e2e::install_crypto_provider();
    let dir = TestDir::new("fleet-model").unwrap();
    let differences = tokio::runtime::Runtime::new().unwrap().block_on(async {
        let cluster = start_cluster(dir.path(), "real", Role::Hub).await.unwrap();
        cluster.kubectl().apply_server_side(BUCKET_CRD).await.unwrap();
        cluster.kubectl().wait_for_resources(&["bucketclaims.objectstorage.k8s.io"]).await.unwrap();
        let client = cluster.client().await.unwrap();
        let mut differences = Vec::new();
        for (index, exchanges) in sample.iter().enumerate() {
            let namespace = format!("sample-{index}");
            cluster.kubectl().ok(&["create", "namespace", &namespace]).await.unwrap();
            let replay = Replay { client: client.clone(), namespace, allocated: BTreeMap::new() };
            differences.extend(replay.run(exchanges).await.err());
        }
        differences
    });
    println!("replayed {} requests of {} scenarios", all().count(), sample.len());
    assert!(differences.is_empty(), "{}", differences.join("\n\n"));
}

/// Returns the requests that the first member has served in each scenario.
fn record_sample(seed: u64) -> Vec<Vec<Exchange>> {
    let mut runner = Runner::new();
    let mut sample = Vec::new();
    for mut scenario in (0..SAMPLE).map(|number| generate(seed, number)) {
        // A restore is no request.
        scenario.events.retain(|event| !matches!(event, Event::Restore(_)));
        let mut fleet = runner.install(scenario.setup);
        // The search judges the scenario.
        _ = runner.play(&mut fleet, &scenario.events);
        sample.extend(fleet.members[0].cluster.exchanges.take());
    }
    sample
}

struct Replay {
    client: Client,
    namespace: String,
    /// The real UID or address for each of the model's.
    allocated: BTreeMap<String, String>,
}

impl Replay {
    /// Returns the first difference.
    async fn run(mut self, exchanges: &[Exchange]) -> Result<(), String> {
        for Exchange { request, response } in exchanges {
            let result = match (response, self.send(request).await) {
                (Ok(_), Ok(_)) if request.method == "DELETE" => Ok(()),
                (Ok(modeled), Ok(real)) => self.compare(modeled, &real, request.uri.contains("dryRun")),
                (Err(modeled), Err(real)) => expect_equal("the failure", &summarize(modeled), &summarize(&real)),
                (modeled, real) => Err(format!("the model returns {modeled:?}, and the API server {real:?}")),
            };
            result
                .map_err(|difference| format!("{difference}\n{} {} {}", request.method, request.uri, request.body))?;
        }
        Ok(())
    }

    fn translate(&self, value: &Value) -> Value {
        let own = format!(r#""namespace":"{}""#, self.namespace);
        let json = value.to_string().replace(&format!(r#""namespace":"{NAMESPACE}""#), &own);
        serde_json::from_str(&self.allocated.iter().fold(json, |json, (modeled, real)| json.replace(modeled, real)))
            .unwrap()
    }

    async fn send(&self, request: &Request) -> Result<Value, Value> {
        let mut body = self.translate(&request.body);
        // The real cluster has no controllers. They would change resource versions, and finish a foreground deletion.
        match &mut body {
            Value::Array(operations) => operations.retain(|operation| operation["path"] != "/metadata/resourceVersion"),
            options if request.method == "DELETE" => options["propagationPolicy"] = "Background".into(),
            object => _ = object["metadata"].as_object_mut().unwrap().remove("resourceVersion"),
        }
        let uri =
            request.uri.replace(&format!("/namespaces/{NAMESPACE}/"), &format!("/namespaces/{}/", self.namespace));
        let head = http::Request::builder().method(request.method.as_str()).uri(uri);
        let request = head.header("content-type", &request.content_type).body(body.to_string().into_bytes()).unwrap();
        self.client.request(request).await.map_err(|error| match error {
            kube::Error::Api(status) => json!(status),
            error => panic!("{error}"),
        })
    }

    fn compare(&mut self, modeled: &Value, real: &Value, is_dry_run: bool) -> Result<(), String> {
        let known = self.allocated.clone();
        for pointer in ALLOCATED {
            let [modeled, real] = [modeled, real].map(|object| object.pointer(pointer).map(text));
            let Some((modeled, real)) = modeled.zip(real) else { continue };
            if let Some(kept) = known.get(modeled) {
                expect_equal(pointer, kept.as_str(), real)?;
            } else if !is_dry_run && pointer == "/metadata/uid" && known.values().any(|other| other == real) {
                return Err("the model creates an object that the API server keeps".to_owned());
            }
            self.allocated.insert(modeled.to_owned(), real.to_owned());
        }
        let modeled = &self.translate(modeled);
        if is_dry_run {
            self.allocated = known;
        }
        let real_fields = flatten(real);
        let modeled_fields = flatten(modeled);
        for (path, value) in &modeled_fields {
            expect_equal(&path.replace('\n', " "), &Some(value), &real_fields.get(path))?;
        }
        // The API server adds labels to the pods of a Job.
        for pointer in COMPARED_WHOLE.into_iter().filter(|_| modeled["kind"] != "Job") {
            expect_equal(pointer, &modeled.pointer(pointer), &real.pointer(pointer))?;
        }
        // An update also owns the defaults that the model omits.
        let is_compared = |operation: &str, path: &Path| {
            if operation == "Apply" { real_fields.contains_key(path) } else { modeled_fields.contains_key(path) }
        };
        let owners = [modeled, real].map(|object| list_owners(object, is_compared));
        expect_equal(
            "the fields with only one owner",
            &owners[0].difference(&owners[1]).collect::<Vec<_>>(),
            &owners[1].difference(&owners[0]).collect(),
        )
    }
}

/// Returns a line for each manager of each field.
fn list_owners(object: &Value, is_compared: impl Fn(&str, &Path) -> bool) -> BTreeSet<String> {
    let mut owners = BTreeSet::new();
    for entry in read_entries(object) {
        let [manager, operation] = ["manager", "operation"].map(|name| text(&entry.header[name]));
        let paths = entry.paths.iter().filter(|path| is_compared(operation, path));
        owners.extend(paths.map(|path| format!("{manager} {operation}{}", path.replace('\n', " "))));
    }
    owners
}

/// Returns the code of a failure, and the fields of its conflicts.
fn summarize(status: &Value) -> (&Value, BTreeSet<&str>) {
    let causes = status["details"]["causes"].as_array().into_iter().flatten();
    let conflicts = causes.filter(|cause| cause["reason"] == "FieldManagerConflict");
    (&status["code"], conflicts.map(|cause| text(&cause["field"])).collect())
}

fn expect_equal<T: PartialEq + std::fmt::Debug + ?Sized>(subject: &str, modeled: &T, real: &T) -> Result<(), String> {
    if modeled == real { Ok(()) } else { Err(format!("{subject}: {modeled:?} in the model, but {real:?}")) }
}
