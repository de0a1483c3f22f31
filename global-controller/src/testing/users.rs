//! A fake API server that authenticates users by token. It listens on a socket because a client is created per token.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::{Json, Router};
use kube::Config;
use serde_json::{Value, json};

use crate::server::auth::login::bearer_token;
use crate::testing::environment::serve;

/// The permissions with which a user sees all rollouts.
pub(crate) const VIEW_PERMISSION: &str = "list clusterscoperollouts, get namespaces";

/// The users of a fake hub. Each user's token is the user's name.
#[derive(Clone, Default)]
pub(crate) struct FakeUsers(Arc<Mutex<Directory>>);

#[derive(Default)]
struct Directory {
    /// Comma-separated permissions by user. Each is a verb, a resource or path, and optionally an object name.
    permissions: BTreeMap<String, String>,
    is_failing: bool,
    requests: usize,
}

impl FakeUsers {
    /// Starts the server. The returned config has the controller's own token, which may view rollouts.
    pub async fn serve(permissions: &[(&str, &str)]) -> (Self, Config) {
        let _ = rustls::crypto::ring::default_provider().install_default();
        let users = Self::default();
        users.allow("controller", VIEW_PERMISSION);
        for (user, permission) in permissions {
            users.allow(user, permission);
        }
        let url = serve(Router::new().fallback(review).with_state(users.clone())).await;
        let mut config = Config::new(url.parse().unwrap());
        config.auth_info.token = Some("controller".to_owned().into());
        (users, config)
    }

    /// Replaces the user's permission.
    pub fn allow(&self, user: &str, permission: &str) {
        self.0.lock().unwrap().permissions.insert(user.to_owned(), permission.to_owned());
    }

    pub fn delete(&self, user: &str) {
        self.0.lock().unwrap().permissions.remove(user);
    }

    /// Makes every later request fail with an internal error.
    pub fn start_outage(&self) {
        self.0.lock().unwrap().is_failing = true;
    }

    /// Returns the number of requests since the last call.
    pub fn take_request_count(&self) -> usize {
        std::mem::take(&mut self.0.lock().unwrap().requests)
    }
}

async fn review(
    State(users): State<FakeUsers>,
    headers: HeaderMap,
    Json(mut review): Json<Value>,
) -> (StatusCode, Json<Value>) {
    let mut directory = users.0.lock().unwrap();
    directory.requests += 1;
    if directory.is_failing {
        return failure(StatusCode::INTERNAL_SERVER_ERROR);
    }
    let user = bearer_token(&headers).unwrap_or_default();
    let Some(permission) = directory.permissions.get(user) else { return failure(StatusCode::UNAUTHORIZED) };
    let mut allowed = false;
    let mut rules = Vec::new();
    for permission in permission.split(", ") {
        let (verb, object) = permission.split_once(' ').unwrap();
        let (object, name) = object.split_once(' ').map_or((object, None), |(object, name)| (object, Some(name)));
        for (attributes_key, field) in [("resourceAttributes", "resource"), ("nonResourceAttributes", "path")] {
            let attributes = &review["spec"][attributes_key];
            allowed |= attributes["verb"] == verb
                && attributes[field] == object
                && name.is_none_or(|name| attributes["name"] == name);
        }
        // The rules also include a namespaced role, which grants no access to cluster-scoped rollouts.
        let names = name.map(|name| [name, "of-a-namespaced-role"]);
        rules.push(json!({"verbs": [verb], "apiGroups": ["*"], "resources": [object], "resourceNames": names}));
    }
    review["status"] = json!({"allowed": allowed, "userInfo": {"username": user},
        "resourceRules": rules, "nonResourceRules": [], "incomplete": false});
    (StatusCode::CREATED, Json(review))
}

fn failure(code: StatusCode) -> (StatusCode, Json<Value>) {
    let message = code.canonical_reason();
    (code, Json(json!({"kind": "Status", "status": "Failure", "code": code.as_u16(), "message": message})))
}
