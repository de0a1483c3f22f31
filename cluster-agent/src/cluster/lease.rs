//! Leader election through the Lease `cluster-agent`. Of all agent pods in a member, only the holder reconciles,
//! reports and registers.
//!
//! Rule 15 needs a check, immediately before each write, that the Lease is still held by the local monotonic clock.
//! `kube-lease-manager` has no such check.

pub mod decision;

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::http::Request;
use axum::http::header::CONTENT_TYPE;
use crds::ProblemReason;
use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use k8s_openapi::jiff::Timestamp;
use kube::api::PostParams;
use kube::{Api, Client};
use serde_json::json;
use tokio::sync::watch;

use self::decision::{LEASE_DURATION, LeaseDecision, LeaseObserver, LeaseRecord, RENEW_DEADLINE, RENEW_INTERVAL};
use crate::cluster::{Error, call_with_timeout};
use crate::common::logging::with_causes;
use crate::common::probes::HealthTracker;
use crate::common::problems::Problems;

/// The name of the Lease.
const LEASE_NAME: &str = "cluster-agent";
/// The timeout of a renewal. As in client-go, one that hangs leaves time for another.
const RENEW_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval between checks while another pod holds the Lease, so that a release is detected quickly.
const POLL_INTERVAL: Duration = Duration::from_secs(3);
/// The timeout for releasing the Lease at shutdown. The release is best effort; without it, the next holder waits 15s.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);

/// Observes whether this process holds the Lease.
#[derive(Clone, Debug)]
pub struct LeaseWatch(watch::Receiver<Option<Instant>>);

impl From<watch::Receiver<Option<Instant>>> for LeaseWatch {
    /// Wraps a channel with the time until which the Lease is held.
    fn from(held_until: watch::Receiver<Option<Instant>>) -> Self {
        Self(held_until)
    }
}

impl LeaseWatch {
    /// Returns true if the Lease is currently held.
    pub fn is_held(&self) -> bool {
        self.0.borrow().is_some_and(|until| Instant::now() < until)
    }

    /// Runs `work` while the Lease is held. Returns `None` if the Lease is lost before it completes.
    pub async fn while_held<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let mut lease_watch = self.clone();
        tokio::select! {
            // Check the Lease first, so that no work starts without it.
            biased;
            () = lease_watch.lost() => None,
            done = work => Some(done),
        }
    }

    /// Runs `work`, but does not poll it while the Lease is not held.
    pub async fn suspend_unless_held<T>(mut self, work: impl Future<Output = T>) -> T {
        let mut work = std::pin::pin!(work);
        loop {
            self.acquired().await;
            if let Some(done) = self.while_held(&mut work).await {
                return done;
            }
        }
    }

    /// Waits for the result of a late renewal. Returns true if this process still is the holder, so that no other can
    /// have acted in the meantime.
    pub async fn renewed(&mut self) -> bool {
        let result = self.0.wait_for(|until| until.is_none_or(|until| Instant::now() < until)).await;
        result.is_ok_and(|until| until.is_some())
    }

    /// Waits until the Lease is held. Never completes if the elector has been dropped.
    pub async fn acquired(&mut self) {
        while !self.is_held() {
            if self.0.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Waits until the Lease is no longer held.
    pub async fn lost(&mut self) {
        loop {
            let until = *self.0.borrow_and_update();
            let Some(until) = until.filter(|until| Instant::now() < *until) else { return };
            tokio::select! {
                () = tokio::time::sleep_until(until.into()) => {}
                changed = self.0.changed() => if changed.is_err() { return },
            }
        }
    }
}

/// Acquires, renews and releases the Lease.
#[derive(Debug)]
pub struct LeaderElector {
    api: Api<Lease>,
    process_name: String,
    held_until: watch::Sender<Option<Instant>>,
    health: Arc<HealthTracker>,
    problems: Arc<Problems>,
}

impl LeaderElector {
    /// Creates an elector for the Lease in `namespace`, and a watch on its state.
    pub fn new(
        client: Client,
        namespace: &str,
        process_name: &str,
        health: Arc<HealthTracker>,
        problems: Arc<Problems>,
    ) -> (Self, LeaseWatch) {
        let (held_until, receiver) = watch::channel(None);
        let elector = Self {
            api: Api::namespaced(client, namespace),
            process_name: process_name.to_owned(),
            held_until,
            health,
            problems,
        };
        (elector, LeaseWatch(receiver))
    }

    /// Acquires and renews the Lease. Never returns.
    pub async fn run(&self) {
        let mut observer = LeaseObserver::default();
        let mut held_uid = None;
        loop {
            self.health.record_tick();
            // Count from before the request, because other pods observe the renewal only after this instant.
            let requested_at = Instant::now();
            let result = self.try_acquire_or_renew(&mut observer, &mut held_uid).await;
            self.problems.record(ProblemReason::LeaseFailed, &result);
            let delay = match result {
                Ok(LeaseDecision::Acquire) => {
                    self.problems.clear(ProblemReason::LeaseHeld);
                    self.health.record_response();
                    if self.held_until.send_replace(Some(requested_at + RENEW_DEADLINE)).is_none() {
                        tracing::info!(identity = self.process_name, "acquired the Lease");
                    }
                    RENEW_INTERVAL
                }
                Ok(LeaseDecision::Wait) => {
                    self.health.record_response();
                    POLL_INTERVAL
                }
                Err(error) => {
                    tracing::warn!(error = with_causes(&error), "failed to acquire or renew the Lease");
                    RENEW_INTERVAL
                }
            };
            tokio::time::sleep_until((requested_at + delay).into()).await;
        }
    }

    /// Releases the Lease if it is held, so that another pod can acquire it immediately.
    pub async fn release(&self) {
        if self.held_until.send_replace(None).is_none() {
            return;
        }
        let release = async {
            let mut lease = call("get the Lease", self.api.get(LEASE_NAME)).await?;
            let spec = lease.spec.get_or_insert_with(LeaseSpec::default);
            if spec.holder_identity.as_deref() != Some(&self.process_name) {
                return Ok(());
            }
            spec.holder_identity = None;
            call("release the Lease", self.api.replace(LEASE_NAME, &PostParams::default(), &lease)).await.map(drop)
        };
        match tokio::time::timeout(RELEASE_TIMEOUT, release).await {
            Ok(Ok(())) => tracing::info!("released the Lease"),
            Ok(Err(error)) => tracing::warn!(error = with_causes(&error), "failed to release the Lease"),
            Err(_) => tracing::warn!("timed out releasing the Lease"),
        }
    }

    /// `held_uid` is the UID of the Lease while this process holds it.
    async fn try_acquire_or_renew(
        &self,
        observer: &mut LeaseObserver,
        held_uid: &mut Option<String>,
    ) -> Result<LeaseDecision, Error> {
        if let Some(uid) = held_uid {
            match call_with_timeout(RENEW_TIMEOUT, "renew the Lease", self.renew(uid)).await {
                Err(error) if error.is_conflict() || error.rejection().is_some() => {
                    *held_uid = None;
                    if self.held_until.send_replace(None).is_some() {
                        tracing::warn!(identity = self.process_name, "lost the Lease to another pod");
                    }
                }
                renewed => return renewed.map(|_| LeaseDecision::Acquire),
            }
        }
        let found = call("get the Lease", self.api.get_opt(LEASE_NAME)).await?;
        let Some(mut lease) = found else {
            let mut lease = Lease::default();
            lease.metadata.name = Some(LEASE_NAME.to_owned());
            self.set_holder(lease.spec.get_or_insert_default());
            let created = call("create the Lease", self.api.create(&PostParams::default(), &lease)).await;
            return decision_from_write(created.map(|lease| *held_uid = lease.metadata.uid));
        };
        let spec = lease.spec.get_or_insert_default();
        let decision = observer.decide(&to_lease_record(spec), &self.process_name, Instant::now());
        if decision == LeaseDecision::Wait {
            let holder = spec.holder_identity.clone();
            let namespace = self.api.namespace();
            let message = format!(
                "'{}' holds Lease {}/{LEASE_NAME} in the cluster. If it is the agent of an earlier installation, uninstall it",
                holder.unwrap_or_default(),
                namespace.unwrap_or_default()
            );
            self.problems.fail(ProblemReason::LeaseHeld, message);
            return Ok(LeaseDecision::Wait);
        }
        self.set_holder(spec);
        let acquired = call("acquire the Lease", self.api.replace(LEASE_NAME, &PostParams::default(), &lease)).await;
        decision_from_write(acquired.map(|lease| *held_uid = lease.metadata.uid))
    }

    /// Renews the Lease with one request. A `resourceVersion` would conflict with an earlier renewal whose response was
    /// lost. The UID shows that this is still the same cluster.
    async fn renew(&self, uid: &str) -> kube::Result<Lease> {
        let patch = json!([
            {"op": "test", "path": "/metadata/uid", "value": uid},
            {"op": "test", "path": "/spec/holderIdentity", "value": self.process_name},
            {"op": "add", "path": "/spec/renewTime", "value": MicroTime(Timestamp::now())},
        ]);
        let request = Request::patch(format!("{}/{LEASE_NAME}", self.api.resource_url()));
        let request = request.header(CONTENT_TYPE, "application/json-patch+json").body(patch.to_string().into());
        self.api.clone().into_client().request(request.map_err(kube::Error::HttpError)?).await
    }

    fn set_holder(&self, spec: &mut LeaseSpec) {
        let now = MicroTime(Timestamp::now());
        if spec.holder_identity.as_deref() != Some(&self.process_name) {
            spec.lease_transitions = Some(spec.lease_transitions.map_or(0, |count| count.saturating_add(1)));
            spec.acquire_time = Some(now.clone());
        }
        spec.holder_identity = Some(self.process_name.clone());
        spec.lease_duration_seconds = i32::try_from(LEASE_DURATION.as_secs()).ok();
        spec.renew_time = Some(now);
    }
}

async fn call<T>(operation: &'static str, request: impl Future<Output = kube::Result<T>>) -> Result<T, Error> {
    call_with_timeout(RENEW_DEADLINE, operation, request).await
}

/// Converts the result of a write to a decision. A conflict means that another pod wrote first and holds the Lease.
fn decision_from_write(written: Result<(), Error>) -> Result<LeaseDecision, Error> {
    match written {
        Ok(()) => Ok(LeaseDecision::Acquire),
        Err(error) if error.is_conflict() => Ok(LeaseDecision::Wait),
        Err(error) => Err(error),
    }
}

fn to_lease_record(spec: &LeaseSpec) -> LeaseRecord {
    LeaseRecord {
        holder: spec.holder_identity.clone().unwrap_or_default(),
        renew_time: spec.renew_time.as_ref().map(|time| time.0.to_string()).unwrap_or_default(),
        duration: Duration::from_secs(spec.lease_duration_seconds.and_then(|s| u64::try_from(s).ok()).unwrap_or(0)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn rule_15_work_is_canceled_when_lease_expires() {
        let (sender, receiver) = watch::channel(None);
        let lease_watch = LeaseWatch(receiver);
        assert_eq!(lease_watch.while_held(async { 1 }).await, None, "no work starts without the Lease");
        sender.send_replace(Some(Instant::now() + RENEW_DEADLINE));
        assert_eq!(lease_watch.while_held(async { 1 }).await, Some(1));
        sender.send_replace(Some(Instant::now() + Duration::from_millis(20)));
        assert_eq!(lease_watch.while_held(std::future::pending::<()>()).await, None);
    }
}
