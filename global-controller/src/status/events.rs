//! Writes Kubernetes Events for `kubectl describe`.
//!
//! Events are best effort, because the decision in the store is the record. An Event that the hub keeps rejecting is
//! logged and dropped. While the hub is unreachable, Events wait, because one of them may report that very outage.
//!
//! Each Event is a separate object. The `kube` recorder would merge Events with the same reason into a series and keep
//! only the first message, which loses the message of each step.

use std::time::Duration;

use crds::RecordedEvent;
use k8s_openapi::api::events::v1::Event;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use kube::api::{ObjectMeta, PostParams};
use kube::{Api, Client};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::common::HUB_REQUEST_TIMEOUT;
use crate::common::backoff::Backoff;
use crate::common::event_queue::QueuedEvent;

/// The namespace for Events of cluster-scoped objects.
const NAMESPACE: &str = "default";
/// Number of rejections after which an Event is dropped.
const MAX_REJECTIONS: u32 = 5;
/// How long an Event waits for an unreachable hub. The hub itself retains Events for one hour.
const MAX_EVENT_AGE: Duration = Duration::from_hours(1);
/// Initial and maximum retry backoff. The maximum is short so that Events appear soon after the hub recovers.
const BACKOFF: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(5));
/// Maximum length of an Event's note that the API allows, in bytes.
const MAX_NOTE_BYTES: usize = 1024;

/// Writes queued Events until `stop` is canceled.
pub(crate) async fn run(
    replica_id: String,
    client: Client,
    mut queued: mpsc::Receiver<QueuedEvent>,
    stop: CancellationToken,
) {
    let events: Api<Event> = Api::namespaced(client, NAMESPACE);
    loop {
        let next = tokio::select! {
            biased;
            () = stop.cancelled() => return,
            next = queued.recv() => next,
        };
        let Some(next) = next else { return };
        let event = build_event(&replica_id, next);
        // An unreachable hub must not delay the leadership handover on shutdown.
        tokio::select! {
            () = stop.cancelled() => return,
            () = create_with_retries(&events, &event) => {}
        }
    }
}

fn build_event(replica_id: &str, QueuedEvent { reference, event, at, position }: QueuedEvent) -> Event {
    let RecordedEvent { kind, reason, message, .. } = event;
    let end = message.floor_char_boundary(MAX_NOTE_BYTES);
    // The name is the same on every replica, and names sort chronologically.
    let object_name = reference.name.as_deref().unwrap_or_default();
    let (decision, index) = position;
    let name = format!("{object_name}.{:x}.{decision:06x}.{index:02x}", at.as_microsecond());
    Event {
        metadata: ObjectMeta { name: Some(name), namespace: Some(NAMESPACE.to_owned()), ..ObjectMeta::default() },
        action: Some(reason.clone()),
        event_time: Some(MicroTime(at)),
        note: message.get(..end).map(str::to_owned),
        reason: Some(reason),
        regarding: Some(reference),
        reporting_controller: Some(format!("{}/{}", crds::GROUP, crds::CONTROLLER_MANAGER)),
        reporting_instance: Some(replica_id.to_owned()),
        type_: Some(kind),
        ..Event::default()
    }
}

async fn create_with_retries(events: &Api<Event>, event: &Event) {
    let parameters = PostParams::default();
    let mut rejections = 0;
    let mut backoff = Backoff::new(BACKOFF.0, BACKOFF.1);
    let started_at = Instant::now();
    loop {
        let create = events.create(&parameters, event);
        let (error, is_rejected) = match tokio::time::timeout(HUB_REQUEST_TIMEOUT, create).await {
            Ok(Ok(_)) => return,
            // An earlier attempt succeeded, possibly by a previous leader.
            Ok(Err(kube::Error::Api(status))) if status.code == 409 => return,
            Ok(Err(error)) => (error.to_string(), is_rejection(&error)),
            Err(_) => ("request to the hub timed out".to_owned(), false),
        };
        rejections += u32::from(is_rejected);
        if rejections >= MAX_REJECTIONS || started_at.elapsed() > MAX_EVENT_AGE {
            return tracing::warn!(reason = event.reason, error, "failed to publish Event; dropping it");
        }
        tokio::time::sleep(backoff.next_delay()).await;
    }
}

/// Returns true if the hub rejected the Event. An unreachable, starting or overloaded hub may accept it later.
fn is_rejection(error: &kube::Error) -> bool {
    matches!(error, kube::Error::Api(status) if (400..500).contains(&status.code) && status.code != 429)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_errors_and_throttling_are_not_rejections() {
        let api_error = |code: u16| {
            let status = kube::core::Status { code, ..kube::core::Status::default() };
            kube::Error::Api(Box::new(status))
        };
        assert!([400, 403, 404, 422].into_iter().all(|code| is_rejection(&api_error(code))));
        assert!([429, 500, 503].into_iter().all(|code| !is_rejection(&api_error(code))));
    }
}

#[cfg(test)]
#[path = "events_test.rs"]
mod events_test;
