//! The connection to one agentless member. It connects to the API server, installs the prerequisites, and manages the
//! member until it is released.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use kube::Client;
use mtls::{Dialer, Identity};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tracing::Instrument as _;

use super::condition::{ConnectedConditionWriter, Connectivity};
use super::{AccessResult, RemoteAgentSettings};
use crate::cluster::crd_install;
use crate::cluster::limits::Budget;
use crate::cluster::{self, call};
use crate::common::backoff::{Backoff, jitter};
use crate::common::logging::with_causes;
use crate::common::metrics::Metrics;
use crate::common::problems::Problems;
use crate::controller::{self, MemberController};
use crate::hub::HubClient;

/// The minimum and maximum delay before retrying a member that cannot be managed.
const RETRY_DELAY: (Duration, Duration) = (Duration::from_secs(1), Duration::from_mins(1));
/// The interval between connectivity checks of the member's API server.
const CHECK_INTERVAL: Duration = Duration::from_secs(15);

/// The dependencies that all member connections of a remote agent share.
pub(super) struct RemoteAgentContext {
    pub settings: RemoteAgentSettings,
    /// The client for the hub's API server.
    pub hub_kube_client: Client,
    /// The connections to the controllers.
    pub dialer: Dialer,
    pub identity: Arc<Identity>,
    pub metrics: Arc<Metrics>,
    /// The failure to obtain the certificate, which blocks all members.
    pub problems: Arc<Problems>,
}

/// One member and its current credentials. `None` means that the member must be released.
pub(super) struct MemberConnection {
    pub member: String,
    pub access_updates: watch::Receiver<Option<AccessResult>>,
    pub context: Arc<RemoteAgentContext>,
}

impl MemberConnection {
    /// Manages the member until it is released. Failures are reported and retried.
    pub(super) async fn run(self) {
        let span = tracing::info_span!("agentless", member = self.member);
        Box::pin(self.run_with_retry()).instrument(span).await;
    }

    async fn run_with_retry(self) {
        let Self { member, mut access_updates, context } = self;
        let mut condition = ConnectedConditionWriter::new(&context.hub_kube_client, &member);
        let mut backoff = Backoff::new(RETRY_DELAY.0, RETRY_DELAY.1);
        // The budget outlives each attempt, so that the condition does not flap while a violation recurs.
        let budget = Budget::new(context.settings.member_memory_bytes);
        loop {
            let Some(access) = access_updates.borrow_and_update().clone() else { return };
            let stop = CancellationToken::new();
            let failure = {
                let mut running =
                    pin!(budget.enter(manage_member(&member, access, &context, &budget, &mut condition, &stop)));
                tokio::select! {
                    failure = &mut running => failure,
                    // This also fires when the sender is dropped, which happens only when the remote agent exits and
                    // aborts this task.
                    _ = access_updates.changed() => {
                        stop.cancel();
                        running.await;
                        backoff.reset();
                        continue;
                    }
                }
            };
            if let Some(reason) = failure {
                let (connectivity, reason) = budget
                    .violation()
                    .map_or((Connectivity::Failed, reason), |limit| (Connectivity::LimitExceeded, limit));
                tracing::warn!(reason, "failed to manage member; retrying");
                condition.set(connectivity, &reason).await;
            }
            tokio::select! {
                () = tokio::time::sleep(backoff.next(jitter())) => {}
                _ = access_updates.changed() => backoff.reset(),
            }
        }
    }
}

/// Manages a member until `stop` is canceled or an error occurs. Returns a human-readable message in the latter case.
async fn manage_member(
    member: &str,
    access: AccessResult,
    context: &RemoteAgentContext,
    budget: &Budget,
    condition: &mut ConnectedConditionWriter,
    stop: &CancellationToken,
) -> Option<String> {
    let mut settings = context.settings.common.clone();
    if let Some(namespace) = access.as_ref().ok().and_then(|access| access.agent_namespace()) {
        namespace.clone_into(&mut settings.namespace);
        namespace.clone_into(&mut settings.policy.agent_namespace);
    }
    let connect =
        async { cluster::client_from_kubeconfig(access?.kubeconfig()).await.map_err(|error| with_causes(&error)) };
    let client = tokio::select! {
        () = stop.cancelled() => return None,
        connected = connect => match connected {
            Ok(client) => client,
            Err(reason) => return Some(reason),
        },
    };
    let hub = HubClient::with_dialer(context.dialer.clone(), context.settings.hub_urls.clone());
    let member_context = controller::MemberContext {
        client: client.clone(),
        hub,
        prometheus: None,
        metrics: Arc::clone(&context.metrics),
    };
    let (controller, writer) = MemberController::new(member, &settings, member_context);
    // Nothing may be written to the wrong cluster, not even the Lease, which another member may need.
    let admitted = async {
        let admission = async {
            context.identity.wait_for_credentials().await;
            controller.admission.wait().await
        };
        tokio::select! {
            admitted = admission => admitted.map_err(|error| with_causes(&error))?,
            reason = watch_refused_connection(context, &controller, &client, budget, condition) => return Err(reason),
        };
        ensure_prerequisites(&client, &settings.namespace).await
    };
    if let Err(reason) = stop.run_until_cancelled(admitted).await? {
        return Some(reason);
    }
    let release = stop.child_token();
    let release_when_unbound = async {
        controller.unbound.notified().await;
        release.cancel();
        std::future::pending().await
    };
    tokio::select! {
        never = release_when_unbound => never,
        never = controller.report_problems(&context.identity, None) => never,
        result = controller.run(writer, &context.identity, &release) => result.err().map(|result| with_causes(&result)),
        reason = watch_connection(&client, budget, condition) => Some(reason),
    }
}

/// Periodically reports whether the member's API server accepts the remote agent's requests and stays within the limits.
/// Never returns.
async fn watch_connection(client: &Client, budget: &Budget, condition: &mut ConnectedConditionWriter) -> String {
    loop {
        let version = call("reach the cluster's API server", client.apiserver_version()).await;
        let (connectivity, message) = match (budget.violation(), version) {
            (Some(violation), _) => (Connectivity::LimitExceeded, violation),
            (None, Ok(version)) => {
                (Connectivity::Succeeded, format!("Connected to API server {}", version.git_version))
            }
            (None, Err(error)) => (Connectivity::Failed, with_causes(&error)),
        };
        condition.set(connectivity, &message).await;
        let _ = tokio::time::timeout(CHECK_INTERVAL, budget.violated()).await;
    }
}

/// Like [`watch_connection`], once the hub has refused the cluster. Until then, the prerequisites may still fail, and
/// only a controller that does not answer is reported.
async fn watch_refused_connection(
    context: &RemoteAgentContext,
    controller: &MemberController,
    client: &Client,
    budget: &Budget,
    condition: &mut ConnectedConditionWriter,
) -> String {
    while !controller.admission.is_refused.load(std::sync::atomic::Ordering::Relaxed) {
        let has_certificate = context.identity.credentials().is_some();
        if let Some(problem) =
            context.problems.current(|_| !has_certificate).or_else(|| controller.problems.current(|_| true))
        {
            let message = format!("the remote agent is not connected to the controller: {}", problem.message);
            condition.set(Connectivity::NoController, &message).await;
        }
        tokio::time::sleep(RETRY_DELAY.0).await;
    }
    watch_connection(client, budget, condition).await
}

/// Ensures that the member has the namespace for the agent's Lease and `ConfigMap`s, and the `RolloutAssignment` CRD.
/// These are its only prerequisites besides RBAC permissions.
async fn ensure_prerequisites(client: &Client, namespace: &str) -> Result<(), String> {
    let describe = |error: &cluster::Error, forbidden_hint: &str| {
        let reason = with_causes(error);
        if error.is_forbidden() { format!("{forbidden_hint}: {reason}") } else { reason }
    };
    let namespace_hint = format!(
        "namespace '{namespace}' does not exist in the cluster, and the kubeconfig's user is not permitted to create it"
    );
    crd_install::ensure_namespace(client, namespace).await.map_err(|error| describe(&error, &namespace_hint))?;
    let crd_hint = "the RolloutAssignment CRD is not installed in the cluster, and the kubeconfig's user is not permitted to install it; apply deploy/crds/rolloutassignments.yaml to the cluster";
    crd_install::install_crd_if_missing(client).await.map_err(|error| describe(&error, crd_hint))
}
