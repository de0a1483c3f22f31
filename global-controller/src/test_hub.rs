//! A fake hub for tests: it notes what it is asked, and answers as the test says.

use std::convert::Infallible;
use std::sync::{Arc, Mutex};

use axum::http::{Request, Response, StatusCode};
use http_body_util::BodyExt as _;
use kube::Client;
use kube::client::Body;
use serde_json::{Value, json};

/// The answer to a request, given as "METHOD /path" and its body: an object, or the code of a failure.
type Script = dyn Fn(&str, &Value) -> Result<Value, StatusCode> + Send + Sync;

/// A hub that notes requests.
#[derive(Clone)]
pub(crate) struct NotingHub {
    /// The code of all answers of a hub without a script.
    pub code: StatusCode,
    /// A part of the paths whose requests are never answered.
    pub hangs_at: Option<&'static str>,
    script: Option<Arc<Script>>,
    asked: Arc<Mutex<Vec<(String, Value)>>>,
}

impl NotingHub {
    /// A hub that gives each request the same code.
    pub fn new(code: StatusCode) -> Self {
        Self { code, hangs_at: None, script: None, asked: Arc::default() }
    }

    /// A hub that answers by a script.
    pub fn scripted(script: impl Fn(&str, &Value) -> Result<Value, StatusCode> + Send + Sync + 'static) -> Self {
        Self { script: Some(Arc::new(script)), ..Self::new(StatusCode::OK) }
    }

    pub fn client(&self) -> Client {
        let hub = self.clone();
        Client::new(tower::service_fn(move |request| hub.clone().answer(request)), "default")
    }

    /// The requests since the last call, each as method and path, with its body.
    pub fn take(&self) -> Vec<(String, Value)> {
        std::mem::take(&mut self.asked.lock().unwrap())
    }

    async fn answer(self, request: Request<Body>) -> Result<Response<Body>, Infallible> {
        let line = format!("{} {}", request.method(), request.uri().path());
        let body = request.into_body().collect().await.unwrap().to_bytes();
        let body: Value = serde_json::from_slice(&body).unwrap_or_default();
        self.asked.lock().unwrap().push((line.clone(), body.clone()));
        if self.hangs_at.is_some_and(|part| line.contains(part)) {
            std::future::pending::<()>().await;
        }
        let (code, object) = match self.script.map_or(Err(self.code), |script| script(&line, &body)) {
            Ok(object) => (StatusCode::OK, object),
            Err(code) => {
                let reason = code.canonical_reason().unwrap_or_default().replace(' ', "");
                (code, json!({"kind": "Status", "status": "Failure", "code": code.as_u16(), "reason": reason}))
            }
        };
        Ok(Response::builder().status(code).body(Body::from(object.to_string().into_bytes())).unwrap())
    }
}
