//! Asks the hub whether the agent may act on the cluster that it reaches, and removes what an earlier identity left
//! there (rule 53).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crds::{BindRequest, Binding, ClusterOwner, ProblemReason, RolloutAssignment};
use kube::api::{DeleteParams, ListParams, Preconditions};
use kube::{Api, ResourceExt as _};

use super::HubClient;
use super::accept::fences::FenceStore;
use super::accept::high_water_marks::HighWaterMarks;
use crate::cluster::id::ClusterId;
use crate::cluster::list::{OnOversized, list_mapped};
use crate::cluster::{Error, call, limits};
use crate::common::backoff::{Backoff, jitter};
use crate::common::logging::with_causes;
use crate::common::problems::Problems;

/// The interval between checks of an admitted agent. It bounds how long a change of cluster stays unreported while the
/// agent writes nothing.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The interval between requests of a refused agent, and so the delay with which a rebinding takes effect.
const REFUSED_INTERVAL: Duration = Duration::from_secs(3);
/// The minimum interval between checks, because a replica that lags refuses a valid binding for a moment.
const MIN_INTERVAL: Duration = Duration::from_millis(250);

/// The hub's answer.
enum Verdict {
    Bound(Binding),
    Refused,
    /// The hub gave no answer about the cluster with this ID.
    Unknown(String),
}

/// Decides whether the agent of one member may act.
pub struct Admission {
    /// The name of the member.
    pub member: String,
    /// The ID of the cluster that the agent reaches.
    pub cluster_id: Arc<ClusterId>,
    /// The client for the hub's controller replicas.
    pub hub: Arc<HubClient>,
    /// The local assignments.
    pub assignments: Api<RolloutAssignment>,
    /// The stored fences, which name their owner.
    pub fences: FenceStore,
    /// Whether the hub's latest answer was a refusal.
    pub is_refused: AtomicBool,
    /// The errors that block the member.
    pub problems: Arc<Problems>,
}

impl Admission {
    /// Waits until the agent may act, and writes nothing. Without the hub, it may if all local assignments were made
    /// for this member and this cluster (rule 17).
    ///
    /// # Errors
    ///
    /// Fails if the cluster ID cannot be determined for now.
    pub async fn wait(&self) -> Result<Binding, Error> {
        let mut backoff = Backoff::hub();
        loop {
            let request = self.read_request().await?;
            // The next attempt to connect can take 20s, during which no deadline would be enforced.
            if self.hub.dialer.check_reachable().is_err()
                && let Some(binding) = self.local_binding(&request.cluster_id).await
            {
                return Ok(binding);
            }
            let delay = match self.ask_hub(request).await {
                Verdict::Bound(binding) => return Ok(binding),
                Verdict::Refused => REFUSED_INTERVAL,
                Verdict::Unknown(id) => match self.local_binding(&id).await {
                    Some(binding) => return Ok(binding),
                    None => backoff.next(jitter()),
                },
            };
            tokio::time::sleep(delay).await;
        }
    }

    /// Presents `binding` to the hub, and returns once the hub refuses it or has a new one.
    pub async fn hold(&self, binding: &Binding) {
        let mut accepted = None;
        loop {
            tokio::time::sleep(MIN_INTERVAL).await;
            let was_refused = tokio::time::timeout(CHECK_INTERVAL, self.hub.binding_refused.notified()).await.is_ok();
            let request = match self.read_request().await {
                Ok(request) => request,
                Err(error) => {
                    tracing::warn!(error = with_causes(&error), "failed to check the cluster ID");
                    continue;
                }
            };
            if !was_refused && accepted.as_ref() == Some(&request) && self.hub.link.is_confirmed() {
                continue;
            }
            accepted = match self.ask_hub(request.clone()).await {
                // The ID may have become readable.
                Verdict::Bound(current) if current.serial == binding.serial => {
                    self.present(&current);
                    Some(request)
                }
                Verdict::Bound(_) | Verdict::Refused => return,
                Verdict::Unknown(_) => None,
            };
        }
    }

    /// Makes the cluster that of `binding`: deletes the assignments of any other binding, and resets their fences. Calls
    /// `delete_state` for each of their rollouts first. Workloads are not changed.
    ///
    /// # Errors
    ///
    /// Fails if a request to the API server fails. The call can be repeated.
    pub async fn take_over<F>(&self, binding: &Binding, delete_state: impl Fn(String) -> F) -> Result<(), Error>
    where
        F: Future<Output = Result<(), Error>>,
    {
        self.present(binding);
        let owner = ClusterOwner { member: self.member.clone(), serial: binding.serial };
        let stored = self.fences.read().await?;
        if stored.marks.as_ref().is_some_and(|marks| marks.owner.as_ref() == Some(&owner)) {
            return Ok(());
        }
        let foreign = |assignment: RolloutAssignment| {
            let is_own = assignment.spec.member == owner.member && assignment.spec.binding.serial == owner.serial;
            (!is_own).then(|| (assignment.name_any(), assignment.uid()))
        };
        for (name, uid) in self.list(foreign).await? {
            tracing::info!(rollout = name, "deleting an assignment of an earlier binding");
            limits::hold_responses(delete_state(name.clone())).await?;
            let parameters = DeleteParams::default().preconditions(Preconditions { uid, resource_version: None });
            match limits::hold_responses(call("delete an assignment", self.assignments.delete(&name, &parameters)))
                .await
            {
                Err(error) if !error.is_not_found() => return Err(error),
                _ => {}
            }
        }
        self.fences.write(stored, &HighWaterMarks { owner: Some(owner), ..HighWaterMarks::default() }).await
    }

    fn present(&self, binding: &Binding) {
        *self.hub.binding.lock() = binding.to_string();
    }

    async fn read_request(&self) -> Result<BindRequest, Error> {
        let mut cluster_id = self.cluster_id.read().await?;
        let mut owner = None;
        if cluster_id.is_empty() {
            // An API server that is starting denies every request. A denial counts only after a permitted read.
            owner = self.fences.read().await?.marks.and_then(|marks| marks.owner);
            cluster_id = self.cluster_id.read().await?;
        }
        let owner = owner.filter(|owner| cluster_id.is_empty() && crds::is_dns_label(&owner.member));
        Ok(BindRequest { member: self.member.clone(), cluster_id, owner })
    }

    async fn ask_hub(&self, request: BindRequest) -> Verdict {
        match self.hub.request("/v1/bind", &request).await {
            Ok(binding) => {
                self.is_refused.store(false, Ordering::Relaxed);
                if request.cluster_id.is_empty() {
                    self.cluster_id.unpin();
                }
                Verdict::Bound(binding)
            }
            Err(error) if error.is_not_bound() => {
                if !self.is_refused.swap(true, Ordering::Relaxed) {
                    tracing::error!(error = with_causes(&error), "the hub refuses this cluster; changing nothing");
                }
                Verdict::Refused
            }
            Err(error) => {
                tracing::warn!(error = with_causes(&error), "failed to confirm the cluster ID with the hub");
                self.problems.fail(ProblemReason::ControllerUnreachable, with_causes(&error));
                Verdict::Unknown(request.cluster_id)
            }
        }
    }

    /// Returns the binding of the local assignments, if there are any and all were made for this member and cluster.
    async fn local_binding(&self, cluster_id: &str) -> Option<Binding> {
        if self.is_refused.load(Ordering::Relaxed) {
            return None;
        }
        let own = |assignment: RolloutAssignment| {
            let is_own = assignment.spec.member == self.member && assignment.spec.binding.allows(cluster_id);
            Some(is_own.then_some(assignment.spec.binding))
        };
        let bindings: Option<Vec<crds::CopyOnWrite<Binding>>> = self.list(own).await.ok()?.into_iter().collect();
        let serial = bindings?.iter().map(|binding| binding.serial).max()?;
        Some(Binding { serial, cluster_id: cluster_id.to_owned() })
    }

    async fn list<T: serde::Serialize>(&self, map: impl Fn(RolloutAssignment) -> Option<T>) -> Result<Vec<T>, Error> {
        let list = list_mapped("list assignments", &self.assignments, ListParams::default(), OnOversized::Skip, map);
        limits::hold_responses(list).await
    }
}
