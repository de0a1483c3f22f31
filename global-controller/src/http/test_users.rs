//! A test's API server that knows users by their tokens. It has a socket, since a client is made for each token.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::{Json, Router};
use kube::Config;
use serde_json::{Value, json};

use super::login::bearer;
use crate::test_world::serve;

/// The right that the page asks for.
pub(super) const LOOK: &str = "list clusterscoperollouts";

/// The users of a hub. The token of each is their name.
#[derive(Clone, Default)]
pub(super) struct Users(Arc<Mutex<Directory>>);

#[derive(Default)]
struct Directory {
    /// The one right of each user, as verb, resource or path, and perhaps the name of an object.
    rights: BTreeMap<String, String>,
    is_broken: bool,
    questions: usize,
}

impl Users {
    /// Starts the server. The configuration is the controller's own, with a token that may see rollouts.
    pub async fn serve(rights: &[(&str, &str)]) -> (Self, Config) {
        let _ = rustls::crypto::ring::default_provider().install_default();
        let users = Self::default();
        users.allow("controller", LOOK);
        for (user, right) in rights {
            users.allow(user, right);
        }
        let url = serve(Router::new().fallback(review).with_state(users.clone())).await;
        let mut config = Config::new(url.parse().unwrap());
        config.auth_info.token = Some("controller".to_owned().into());
        (users, config)
    }

    /// Gives a user this right in the place of the one before.
    pub fn allow(&self, user: &str, right: &str) {
        self.0.lock().unwrap().rights.insert(user.to_owned(), right.to_owned());
    }

    pub fn delete(&self, user: &str) {
        self.0.lock().unwrap().rights.remove(user);
    }

    /// Makes each answer an internal error.
    pub fn break_down(&self) {
        self.0.lock().unwrap().is_broken = true;
    }

    /// The number of requests since the last call.
    pub fn take_questions(&self) -> usize {
        std::mem::take(&mut self.0.lock().unwrap().questions)
    }
}

async fn review(
    State(users): State<Users>,
    headers: HeaderMap,
    Json(mut review): Json<Value>,
) -> (StatusCode, Json<Value>) {
    let mut directory = users.0.lock().unwrap();
    directory.questions += 1;
    if directory.is_broken {
        return failure(StatusCode::INTERNAL_SERVER_ERROR);
    }
    let user = bearer(&headers).unwrap_or_default();
    let Some(right) = directory.rights.get(user) else { return failure(StatusCode::UNAUTHORIZED) };
    let (verb, object) = right.split_once(' ').unwrap();
    let (object, name) = object.split_once(' ').map_or((object, None), |(object, name)| (object, Some(name)));
    let allowed =
        [("resourceAttributes", "resource"), ("nonResourceAttributes", "path")].into_iter().any(|(sort, field)| {
            let asked = &review["spec"][sort];
            asked["verb"] == verb && asked[field] == object && name.is_none_or(|name| asked["name"] == name)
        });
    // A role of the namespace is among the rules too, and gives no right to a rollout.
    let names: Vec<&str> = name.into_iter().chain(["of-a-namespaced-role"]).collect();
    let rules = json!([{"verbs": [verb], "apiGroups": ["*"], "resources": [object], "resourceNames": names}]);
    review["status"] = json!({"allowed": allowed, "userInfo": {"username": user},
        "resourceRules": rules, "nonResourceRules": [], "incomplete": false});
    (StatusCode::CREATED, Json(review))
}

fn failure(code: StatusCode) -> (StatusCode, Json<Value>) {
    let message = code.canonical_reason();
    (code, Json(json!({"kind": "Status", "status": "Failure", "code": code.as_u16(), "message": message})))
}
