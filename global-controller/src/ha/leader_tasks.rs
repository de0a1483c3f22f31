//! Starts and stops the tasks that only run on the leader.

use std::sync::Arc;
use std::time::Duration;

use kube::Client;
use store::TermFence;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::format::raise_format;
use crate::cache::bus::Notification;
use crate::context::Context;
use crate::reconciler::HubEpochStore;
use crate::reconciler::binding::Binder;
use crate::reconciler::reachability::ReachabilityMonitor;
use crate::reconciler::revocation::Revoker;
use crate::status::{self, alerts};
use crate::{analysis, delivery, reconciler};
use server_client::Secrets;

/// Delay before exited tasks restart, so that a persistent fault does not cause a busy loop.
const RESTART_DELAY: Duration = Duration::from_millis(500);

/// The clients that leader tasks need in addition to the context.
#[derive(Clone)]
pub(crate) struct LeaderClients {
    /// The client for the hub's API server.
    pub hub_client: Client,
    /// The epoch storage on the hub.
    pub epoch_store: HubEpochStore,
    /// Builds clients for agent webhooks.
    pub webhook_clients: delivery::webhook::ClientFactory,
    /// Credentials for Alertmanagers and notification receivers.
    pub secrets: Secrets,
}

/// Follows leadership changes until `stop` is canceled. The tasks of one term finish before those of the next start.
pub(crate) async fn run(context: Arc<Context>, clients: LeaderClients, stop: CancellationToken) {
    let mut leadership = context.store.leadership();
    loop {
        let view = leadership.borrow_and_update().clone();
        context.caches.bus.send(Notification::Leader);
        let term = CancellationToken::new();
        let mut tasks = JoinSet::new();
        if let Some(term_fence) = view.fence {
            tokio::select! {
                () = stop.cancelled() => return,
                () = wait_for_leadership_change(&mut leadership, view.fence) => continue,
                () = raise_format(&context.store, term_fence) => {}
            }
            tracing::info!(term = term_fence.0, "became leader");
            context.metrics.leading.set(1);
            context.caches.begin_term();
            spawn_leader_tasks(&mut tasks, &context, &clients, term_fence, &term);
        }
        let stopped = tokio::select! {
            () = stop.cancelled() => true,
            () = wait_for_leadership_change(&mut leadership, view.fence) => false,
            Some(result) = tasks.join_next(), if !tasks.is_empty() => {
                // A task exits normally when the store rejects its leader-term fence, and a leadership change follows.
                // A panicked task is restarted.
                if let Err(error) = result {
                    tracing::error!(%error, "leader task panicked; restarting all leader tasks");
                    context.metrics.invariant_violations.inc();
                }
                tokio::time::sleep(RESTART_DELAY).await;
                false
            }
        };
        term.cancel();
        while tasks.join_next().await.is_some() {}
        if view.fence.is_some() {
            tracing::info!("no longer leader");
            context.caches.liveness.end_term();
            context.metrics.leading.set(0);
        }
        if stopped {
            return;
        }
    }
}

/// Waits until this replica's leader-term fence changes, which means that a term as leader started or ended. On a
/// follower, also returns when the known leader changes, so that subscribers are notified.
async fn wait_for_leadership_change(
    leadership: &mut tokio::sync::watch::Receiver<store::Leadership>,
    term_fence: Option<TermFence>,
) {
    let before = leadership.borrow().clone();
    // The sender lives as long as the store handle, which the context holds.
    let _ = leadership.wait_for(|view| view.fence != term_fence || (term_fence.is_none() && *view != before)).await;
}

fn spawn_leader_tasks(
    tasks: &mut JoinSet<()>,
    context: &Arc<Context>,
    clients: &LeaderClients,
    term_fence: TermFence,
    term: &CancellationToken,
) {
    let Context { caches, store, metrics, .. } = context.as_ref();
    tasks.spawn(ReachabilityMonitor::new(caches).run(store.clone(), term_fence, term.clone()));
    tasks.spawn(reconciler::run(Arc::clone(context), clients.epoch_store.clone(), term_fence, term.clone()));
    let hub = clients.epoch_store.clone();
    tasks.spawn(Revoker { caches: Arc::clone(caches), store: store.clone(), hub, term_fence }.run(term.clone()));
    tasks.spawn(Binder { caches: Arc::clone(caches), store: store.clone(), term_fence }.run(term.clone()));
    let source = context.assignment_source();
    let changes = caches.bus.subscribe(|_| true);
    tasks.spawn(delivery::webhook::run(
        source,
        changes,
        Arc::clone(metrics),
        Arc::clone(&clients.webhook_clients),
        term.clone(),
    ));
    tasks.spawn(analysis::measure(context.measurer(), term_fence, term.clone()));
    tasks.spawn(analysis::alerts::run(Arc::clone(caches), Arc::clone(&context.alertmanagers), term.clone()));
    tasks.spawn(status::run(
        Arc::clone(caches),
        store.clone(),
        Arc::clone(metrics),
        clients.hub_client.clone(),
        term.clone(),
    ));
    tasks.spawn(context.dispatcher(clients.secrets.clone(), term_fence).run(term.clone()));
    tasks.spawn(alerts::run(
        Arc::clone(caches),
        store.clone(),
        Arc::clone(metrics),
        clients.secrets.clone(),
        term.clone(),
    ));
}

#[cfg(test)]
#[path = "leader_tasks_test.rs"]
mod tests;
