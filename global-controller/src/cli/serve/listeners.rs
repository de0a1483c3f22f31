//! Binds the controller's ports, and serves their routes.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use mtls::{Identity, Routes};
use tokio::net::{TcpListener, TcpSocket};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::cache::SharedHub;
use crate::common::metrics::ListenerRejections;
use crate::config::Config;

/// How long a starting replica refuses agents and peers while it lists the hub. A hub that hangs delays a quorum by as much.
const MAX_LIST_WAIT: Duration = Duration::from_secs(10);

/// An address is in use or unavailable.
#[derive(Debug, thiserror::Error)]
#[error("failed to listen on {listener} address {address}")]
pub struct ListenError {
    /// The listener: "agent", "dashboard" or "operations".
    pub(super) listener: &'static str,
    pub(super) address: SocketAddr,
    pub(super) source: std::io::Error,
}

pub(super) struct Listeners {
    agents: TcpSocket,
    dashboard: TcpListener,
    exposed: Option<TcpListener>,
    operations: TcpListener,
}

impl Listeners {
    pub async fn bind(config: &Config) -> Result<Self, ListenError> {
        let bind = |listener, address| async move {
            TcpListener::bind(address).await.map_err(|source| ListenError { listener, address, source })
        };
        let address = config.listen.agents;
        Ok(Self {
            agents: mtls::bind(address).map_err(|source| ListenError { listener: "agent", address, source })?,
            dashboard: bind("dashboard", config.listen.dashboard).await?,
            exposed: match config.listen.exposed {
                Some(address) => Some(bind("dashboard", address).await?),
                None => None,
            },
            operations: bind("operations", config.listen.operations).await?,
        })
    }

    pub fn serve(
        self,
        servers: &mut JoinSet<Result<(), Box<dyn std::error::Error + Send + Sync>>>,
        identity: &Arc<Identity>,
        routers: Routers,
        rejections: &ListenerRejections,
        hub: &SharedHub,
        stop: &CancellationToken,
    ) {
        let Routers { agents: routes, dashboard, exposed, operations, reserved } = routers;
        let ListenerRejections { agents, dashboard: dashboard_rejections, operations: operations_rejections } =
            rejections.clone();
        let operations_identity = Arc::clone(identity);
        let identity = Arc::clone(identity);
        let token = stop.clone();
        let has_tried_list = hub.has_tried_list.subscribe();
        servers.spawn(async move {
            let address = self.agents.local_addr()?;
            let listening = listen_after_hub_list(self.agents, has_tried_list, MAX_LIST_WAIT, &token).await;
            let listener = listening.map_err(|source| ListenError { listener: "agent", address, source })?;
            Ok(mtls::serve_all(listener, &identity, routes, agents, token).await?)
        });
        for (listener, routes) in [(self.dashboard, dashboard)].into_iter().chain(self.exposed.zip(Some(exposed))) {
            let rejections = Arc::clone(&dashboard_rejections);
            let token = stop.clone();
            servers.spawn(async move { Ok(mtls::serve_plain(listener, routes, rejections, token).await?) });
        }
        let token = stop.clone();
        let serving = async move {
            // A listener is polled by the runtime that registered it, so register it again on the reserved one.
            let listener = TcpListener::from_std(self.operations.into_std()?)?;
            Ok(mtls::serve_plain_or_tls(listener, operations_identity, operations, operations_rejections, token)
                .await?)
        };
        servers.spawn_on(serving, &reserved);
    }
}

/// The routes of all listeners. `exposed` is an optional second dashboard listener that is not restricted to loopback.
pub(super) struct Routers {
    pub agents: Routes,
    pub dashboard: Router,
    pub exposed: Router,
    pub operations: Router,
    /// The runtime that serves the operations listener.
    pub reserved: Handle,
}

/// Listens for agents once the first list of the hub has ended.
///
/// No decision is made before that list. The handshakes of a reconnecting fleet would take the CPU from it, and a refused
/// connection costs nothing and sends the agent to another replica.
async fn listen_after_hub_list(
    socket: TcpSocket,
    mut has_tried_list: watch::Receiver<bool>,
    max_wait: Duration,
    stop: &CancellationToken,
) -> std::io::Result<TcpListener> {
    let list = async { drop(has_tried_list.wait_for(|has_tried| *has_tried).await) };
    stop.run_until_cancelled(tokio::time::timeout(max_wait, list)).await;
    mtls::listen(socket)
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use tokio::net::TcpStream;

    use super::*;

    #[tokio::test]
    async fn agents_are_refused_until_the_hub_has_been_listed_or_hangs() {
        for is_hub_hanging in [false, true] {
            let socket = mtls::bind(([127, 0, 0, 1], 0).into()).unwrap();
            let address = socket.local_addr().unwrap();
            let has_tried_list = watch::Sender::new(false);
            let stop = CancellationToken::new();
            let max_wait = if is_hub_hanging { Duration::ZERO } else { Duration::from_hours(1) };
            let mut listening =
                std::pin::pin!(listen_after_hub_list(socket, has_tried_list.subscribe(), max_wait, &stop));
            let _listener = if is_hub_hanging {
                listening.await.unwrap()
            } else {
                assert!((&mut listening).now_or_never().is_none());
                assert!(TcpStream::connect(address).await.is_err());
                has_tried_list.send_replace(true);
                listening.now_or_never().unwrap().unwrap()
            };
            TcpStream::connect(address).await.unwrap();
        }
    }
}
