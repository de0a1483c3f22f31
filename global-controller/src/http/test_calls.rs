//! A test's calls of routes, without a socket.

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::{HeaderMap, Request, header};
use serde_json::{Value, json};
use tower::ServiceExt as _;

use crate::test_world::in_time;

/// A request that is not sent yet.
pub(crate) struct Call(pub Request<Body>);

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
        let (parts, body) = in_time(routes.clone().oneshot(self.0)).await.unwrap().into_parts();
        let text = String::from_utf8_lossy(&in_time(to_bytes(body, usize::MAX)).await.unwrap()).into_owned();
        Answer { status: parts.status.as_u16(), headers: parts.headers, text }
    }
}

/// An answer that was read to its end.
pub(crate) struct Answer {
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
