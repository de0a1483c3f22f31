//! The in-cluster agent: one pod of the `DaemonSet`, with its own webhook and certificate.

use std::sync::Arc;
use std::time::Duration;

use mtls::{Identity, Role};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::cli::options::AgentSettings;
use crate::cluster;
use crate::cluster::assignment_cache::AssignmentCache;
use crate::common::metrics::Metrics;
use crate::common::probes::{self, HealthTracker, Probes};
use crate::controller::{MemberContext, MemberController};
use crate::hub::HubClient;
use crate::hub::accept::webhook;
use crate::hub::identity::{self, CertificateManager, CertificateSettings};
use crate::process::{Error, TaskExited, listen};

/// The time allowed for in-flight requests at shutdown. Together with releasing the Lease (1s), shutdown takes less
/// than 3s.
const SHUTDOWN_GRACE: Duration = Duration::from_millis(1_500);

/// Runs the agent until `stop` is canceled.
pub async fn run(settings: AgentSettings, stop: CancellationToken) -> Result<(), Error> {
    mtls::raise_open_files();
    let identity = identity::init(settings.tls_dir.as_deref(), Role::Member, &settings.member)?;
    let hub = HubClient::new(mtls::client_with_proxy(&identity, settings.proxy.as_deref())?, settings.hub_urls.clone())
        .with_identity(Arc::clone(&identity));
    let kube_client = cluster::create_member_client(settings.kubeconfig.as_deref()).await?;
    let webhook = listen(settings.listen).await?;
    let operations = listen(settings.operations).await?;
    let metrics = Arc::new(Metrics::default());
    metrics.watch_certificate(&identity);
    let prometheus = settings.prometheus.clone();
    let controller_metrics = Arc::clone(&metrics);
    let context = MemberContext { client: kube_client.clone(), hub, prometheus, metrics: controller_metrics };
    let (controller, writer) = MemberController::new(&settings.member, &settings.common, context);
    tracing::info!(member = settings.member, identity = settings.common.process_name, "starting agent");

    let mut servers = serve(&controller, metrics, webhook, operations, &identity, &stop);
    let certificate_settings = CertificateSettings {
        member: &settings.member,
        namespace: &settings.common.namespace,
        tls_dir: settings.tls_dir.as_deref(),
        proxy: settings.proxy.as_deref(),
    };
    let certificate = CertificateManager::new(
        certificate_settings,
        &identity,
        &kube_client,
        &controller.hub,
        &controller.lease_watch,
    );
    let certificates = Arc::new(certificate);
    let certificate = tokio::spawn(Arc::clone(&certificates).run(Arc::clone(&controller.problems)));
    let mut running = std::pin::pin!(controller.run(writer, &identity, &stop));
    let result = tokio::select! {
        result = &mut running => result,
        never = controller.report_problems(&identity, Some(certificates)) => never,
        result = servers.join_next() => {
            let stop_requested = stop.is_cancelled();
            stop.cancel();
            let controller_result = running.await;
            if stop_requested { controller_result } else { Err(TaskExited(result.and_then(Result::ok).unwrap_or("panicked server"))) }
        }
    };
    stop.cancel();
    certificate.abort();
    let drain = async { while servers.join_next().await.is_some() {} };
    let _ = tokio::time::timeout(SHUTDOWN_GRACE, drain).await;
    Ok(result?)
}

/// Serves the webhook and the operations endpoints until `stop` is canceled.
fn serve(
    controller: &MemberController,
    metrics: Arc<Metrics>,
    webhook: TcpListener,
    operations: TcpListener,
    identity: &Arc<Identity>,
    stop: &CancellationToken,
) -> JoinSet<&'static str> {
    let mut servers = JoinSet::new();
    let acceptor = Arc::clone(&controller.acceptor);
    let outbox = Arc::clone(&controller.outbox);
    let router = webhook::router(acceptor, outbox, controller.lease_watch.clone());
    let server_identity = Arc::clone(identity);
    let stopping = stop.clone();
    servers.spawn(async move {
        if let Err(error) = mtls::serve(webhook, &server_identity, router, stopping).await {
            tracing::error!(%error, "failed to serve the webhook");
        }
        "webhook server"
    });
    let health = Arc::clone(&controller.health);
    let cache = Arc::clone(&controller.cache);
    let probes = AgentProbes { health, cache, identity: Arc::clone(identity) };
    servers.spawn(probes::serve(operations, Arc::new(probes), metrics, stop.clone()));
    servers
}

/// The state that the agent's health probes check.
struct AgentProbes {
    health: Arc<HealthTracker>,
    cache: Arc<AssignmentCache>,
    identity: Arc<Identity>,
}

impl Probes for AgentProbes {
    fn is_alive(&self) -> Result<(), &'static str> {
        if self.health.is_alive() { Ok(()) } else { Err("main loop is stalled") }
    }

    fn is_ready(&self) -> Result<(), &'static str> {
        if !self.health.is_connected() {
            return Err("local API server is unreachable");
        }
        if self.identity.credentials().is_none() {
            return Err("cluster is not enrolled; see the agent's logs for the next step");
        }
        if self.cache.has_synced() { Ok(()) } else { Err("assignment cache has not synced") }
    }
}
