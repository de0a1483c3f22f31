//! `/api/v1/receivers`: says who is notified of a hold, and sends tests. Any replica sends them itself, to report the result.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::{ConnectInfo, FromRequestParts, Path, State};
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use axum::routing::{get, post};
use axum::{Extension, Json, Router};
use crds::{HoldCoverage, Scopes, TestDelivery};
use futures::future::join_all;
use kube::ResourceExt as _;
use rollout_client::HubClient;
use rollout_core::NotificationEvent;
use server_client::Secrets;
use tokio::time::Instant;

use crate::cache::Caches;
use crate::common::clock;
use crate::config::NotificationReceiver;
use crate::context::Context;
use crate::server::ErrorResponse;
use crate::server::agent::rate_limit::{WriteBudgets, WriteKind};
use crate::server::auth::login::{Username, auth_error_response};
use crate::server::auth::visibility::Visibility;
use crate::server::guard::is_local;
use crate::status::alerts::send_test_alert;
use crate::status::notifications::send_test_notification;
use crate::status::test_message::TestMessage;

#[derive(Clone)]
struct Tester {
    caches: Arc<Caches>,
    secrets: Secrets,
    budgets: Arc<WriteBudgets>,
}

/// The user who asks for a test.
struct Caller {
    name: Option<Username>,
    client: Option<HubClient>,
    is_local: bool,
}

/// Returns the routes. Those without a rollout's name are only for users who see all rollouts.
pub(super) fn routes(context: &Context) -> Router {
    let tester =
        Tester { caches: Arc::clone(&context.caches), secrets: context.secrets.clone(), budgets: Arc::default() };
    Router::new()
        .route("/api/v1/receivers", get(get_coverage))
        .route("/api/v1/receivers/test", post(test_all))
        .route("/api/v1/rollouts/{name}/receivers/test", post(test_rollout))
        .with_state(tester)
}

async fn get_coverage(State(tester): State<Tester>) -> Result<Json<HoldCoverage>, ErrorResponse> {
    tester.require_hub()?;
    let settings = tester.caches.settings.get();
    let receivers: Vec<_> = settings.notifications.iter().filter(|receiver| gets_holds(receiver)).collect();
    let alertmanagers = settings.alerts.alertmanagers.len();
    let mut uncovered = Vec::new();
    for (name, rollout) in tester.caches.hub.read().rollouts() {
        if alertmanagers == 0 && !receivers.iter().any(|receiver| receiver.covers(&rollout.scopes().namespaces)) {
            uncovered.push(name.clone());
        }
    }
    Ok(Json(HoldCoverage { alertmanagers, receivers: receivers.len(), uncovered }))
}

fn gets_holds(receiver: &NotificationReceiver) -> bool {
    receiver.subscribes_to(NotificationEvent::OnHold)
}

/// Sends a test to every receiver and Alertmanager.
async fn test_all(State(tester): State<Tester>, caller: Caller) -> Result<Json<Vec<TestDelivery>>, ErrorResponse> {
    caller.authorize(&Scopes { namespaces: ["*".to_owned()].into(), ..Scopes::default() }).await?;
    tester.send("", &caller.build_test(), |_| true).await.map(Json)
}

/// Sends a test to those that would get a hold of one rollout.
async fn test_rollout(
    State(tester): State<Tester>,
    Path(name): Path<String>,
    Extension(visibility): Extension<Visibility>,
    caller: Caller,
) -> Result<Json<Vec<TestDelivery>>, ErrorResponse> {
    tester.require_hub()?;
    let rollout = tester.caches.hub.read().rollout(&name).cloned();
    let rollout = rollout.filter(|rollout| visibility.includes_uid(&name, &rollout.uid().unwrap_or_default()));
    let rollout = rollout.ok_or_else(|| (StatusCode::NOT_FOUND, format!("rollout \"{name}\" not found")))?;
    caller.authorize(&rollout.scopes()).await?;
    let test = TestMessage {
        rollout: name,
        uid: rollout.uid().unwrap_or_default(),
        namespaces: rollout.scopes().namespaces,
        labels: rollout.owner_labels(),
        ..caller.build_test()
    };
    let is_selected = |receiver: &NotificationReceiver| gets_holds(receiver) && receiver.covers(&test.namespaces);
    // The prefix keeps a rollout without scopes from using up the budget of the administrators.
    tester.send(&format!("tenant {}", rollout.tenant()), &test, is_selected).await.map(Json)
}

impl Tester {
    fn require_hub(&self) -> Result<(), ErrorResponse> {
        if self.caches.hub.read().is_complete() {
            return Ok(());
        }
        Err((StatusCode::SERVICE_UNAVAILABLE, "this replica has not synced its hub cache yet".to_owned()))
    }

    /// Sends a test to the selected receivers and to all Alertmanagers, unless the `budget` is used up.
    async fn send(
        &self,
        budget: &str,
        test: &TestMessage,
        is_selected: impl Fn(&NotificationReceiver) -> bool,
    ) -> Result<Vec<TestDelivery>, ErrorResponse> {
        if let Err(wait) = self.budgets.spend(budget, WriteKind::TestMessage, Instant::now()) {
            let message = format!("too many tests were sent; try again in {}s", wait.as_secs() + 1);
            return Err((StatusCode::TOO_MANY_REQUESTS, message));
        }
        let settings = self.caches.settings.get();
        let mut notifications = Vec::new();
        for receiver in settings.notifications.iter().filter(|receiver| is_selected(receiver)) {
            let sent = send_test_notification(test, receiver, self.secrets.clone());
            notifications.push(report(format!("receiver {}", receiver.name), sent));
        }
        let mut alerts = Vec::new();
        for alertmanager in &settings.alerts.alertmanagers {
            let sent = send_test_alert(test, alertmanager, &settings.alerts, self.secrets.clone());
            alerts.push(report(format!("Alertmanager {}", alertmanager.server.address), sent));
        }
        let (mut deliveries, alerts) = tokio::join!(join_all(notifications), join_all(alerts));
        deliveries.extend(alerts);
        Ok(deliveries)
    }
}

async fn report(receiver: String, sent: impl Future<Output = Result<(), String>>) -> TestDelivery {
    TestDelivery { receiver, error: sent.await.err() }
}

impl Caller {
    /// Allows a test for a user who could cause a real hold in these scopes. Without a login, that takes a port-forward.
    async fn authorize(&self, scopes: &Scopes) -> Result<(), ErrorResponse> {
        let is_allowed = match &self.client {
            Some(_) if scopes.is_empty() => false,
            Some(hub) => hub.can_in_scopes("deploy", scopes).await.map_err(|error| auth_error_response(&error))?,
            None => self.is_local,
        };
        if is_allowed {
            return Ok(());
        }
        Err((StatusCode::FORBIDDEN, format!("sending a test requires the deploy verb on {scopes}")))
    }

    fn build_test(&self) -> TestMessage {
        let user = self.name.as_ref().map_or("A user with a port-forward", |Username(name)| &**name);
        TestMessage {
            text: format!("{user} has requested this test. Nothing is wrong."),
            at: clock::now(),
            ..TestMessage::default()
        }
    }
}

impl<S: Sync> FromRequestParts<S> for Caller {
    type Rejection = ErrorResponse;

    fn from_request_parts(parts: &mut Parts, _: &S) -> impl Future<Output = Result<Self, ErrorResponse>> + Send {
        let peer = parts.extensions.get::<ConnectInfo<SocketAddr>>();
        let caller = Self {
            name: parts.extensions.get().cloned(),
            client: parts.extensions.get().cloned(),
            is_local: peer.is_some_and(|ConnectInfo(peer)| is_local(*peer, &parts.headers)),
        };
        // Another site can make a browser post a form to a port-forward, but not with this type.
        let is_json = parts.headers.get(header::CONTENT_TYPE).is_some_and(|value| value == "application/json");
        let unsupported =
            || (StatusCode::UNSUPPORTED_MEDIA_TYPE, "the Content-Type must be application/json".to_owned());
        std::future::ready(if is_json { Ok(caller) } else { Err(unsupported()) })
    }
}

#[cfg(test)]
#[path = "receivers_test.rs"]
mod tests;
