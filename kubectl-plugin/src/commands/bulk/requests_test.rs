//! Counts the requests that a bulk command sends to the hub.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::http::{Method, Uri};
use clap::Parser as _;
use parking_lot::Mutex;
use rollout_client::HubClient;
use rollout_client::revision::spec_revision;
use serde_json::{Value, json};

use crate::cli::{Arguments, Command};

const ROLLOUTS: usize = 5;

#[derive(Default)]
struct FakeHub {
    /// By the method and the last segment of the path.
    requests: BTreeMap<String, usize>,
    actions: Vec<Value>,
}

fn succeeded_rollout(number: usize) -> Value {
    let workload = json!({"kind": "Deployment", "namespace": "shop", "name": "a", "images": {"app": "v2"}});
    let mut object = json!({"metadata": {"name": format!("r{number}"), "uid": "u"}, "spec": {"workload": workload}});
    let revision = spec_revision(&serde_json::from_value(object.clone()).unwrap());
    let rollback = json!({"revision": revision, "previousRevision": "aaaaaaa"});
    object["status"] = json!({"run": 2, "revision": revision, "rollback": rollback});
    object
}

async fn respond(State(hub): State<Arc<Mutex<FakeHub>>>, method: Method, uri: Uri, body: String) -> String {
    let mut hub = hub.lock();
    let request = format!("{method} {}", uri.path().rsplit('/').next().unwrap());
    *hub.requests.entry(request.clone()).or_default() += 1;
    let response = match request.as_str() {
        "POST selfsubjectaccessreviews" => json!({"metadata": {}, "spec": {}, "status": {"allowed": true}}),
        "POST selfsubjectreviews" => json!({"metadata": {}, "status": {"userInfo": {"username": "ada"}}}),
        "GET clusterscoperollouts" => {
            json!({"metadata": {}, "items": (0..ROLLOUTS).map(succeeded_rollout).collect::<Value>()})
        }
        "POST rolloutactions" => {
            let mut action: Value = serde_json::from_str(&body).unwrap();
            let number = (hub.actions.len() + 1).to_string();
            action["metadata"] = json!({"name": number, "resourceVersion": number});
            hub.actions.push(action.clone());
            action
        }
        "GET rolloutactions" => {
            let events = hub.actions.iter().cloned().map(|mut action| {
                action["status"] = json!({"outcome": "Applied"});
                json!({"type": "MODIFIED", "object": action}).to_string() + "\n"
            });
            return events.collect();
        }
        _ => panic!("unexpected request {request}"),
    };
    response.to_string()
}

#[tokio::test]
async fn rollback_by_selector_sends_one_request_per_rollout() {
    let state = Arc::<Mutex<FakeHub>>::default();
    let routes: Router = Router::new().fallback(respond).with_state(Arc::clone(&state));
    let hub = HubClient::new(kube::Client::new(routes, "default"));
    let Arguments { command, connection, .. } = Arguments::parse_from("cr rollback -l a=b --reason r -y".split(' '));
    let Command::Rollback(arguments) = command else { unreachable!() };
    assert_eq!(Box::pin(super::rollback(&hub, &connection, &arguments)).await.unwrap(), ExitCode::SUCCESS);
    let state = state.lock();
    let expected = json!({"POST selfsubjectaccessreviews": 2, "POST selfsubjectreviews": 1, "GET clusterscoperollouts": 1,
                          "POST rolloutactions": ROLLOUTS, "GET rolloutactions": 1});
    assert_eq!(json!(state.requests), expected);
    assert!(state.actions.iter().all(|action| action["spec"]["user"] == "ada"));
}
