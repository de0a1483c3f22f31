//! Decides who may act for a member cluster: its own agent, or a remote agent if the member is agentless.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use crds::{BINDING_HEADER, Binding, ConnectionType, MemberCluster};
use mtls::{Peer, Role};

use crate::analysis::MemberQueries;
use crate::cache::binding::is_current;
use crate::cache::enrollment::{MemberOnHub, certificates_valid_from, current_record, ineligibility};
use crate::cache::{Liveness, SharedHub, SharedMirror};
use crate::common::clock;
use crate::common::records::RevocationCause;
use crate::context::Context;
use crate::delivery::stream::Subscriber;
use crate::server::error::ApiError;

/// Checks that `peer` may act for `member`. Names must match exactly, so "cluster1" cannot act for "cluster10".
pub(crate) fn authorize(hub_cache: &SharedHub, peer: &Peer, member: &str) -> Result<(), ApiError> {
    let forbidden = |message: String| Err(ApiError::Forbidden(message));
    match peer.role {
        Role::Member if peer.name == member => Ok(()),
        Role::Member => forbidden(format!("the certificate is for cluster '{}', not '{member}'", peer.name)),
        Role::Replica => forbidden(format!("'{}' is a replica, not a member cluster", peer.name)),
        Role::RemoteAgent => {
            let hub_cache = hub_cache.read();
            match hub_cache.member(member).map(|cluster| cluster.spec.connection.connection_type) {
                Some(ConnectionType::Kubeconfig) => Ok(()),
                Some(ConnectionType::Agent) => forbidden(format!(
                    "cluster '{member}' has its own agent; remote agents only serve clusters with connection.type Kubeconfig"
                )),
                None if hub_cache.is_complete() => forbidden(format!("MemberCluster '{member}' not found on the hub")),
                // An agent's certificate names its member, but a remote agent can only be authorized by the
                // `MemberCluster`, which may not have been synced yet.
                None => Err(ApiError::Unavailable("this replica has not synced its hub cache yet".to_owned())),
            }
        }
    }
}

/// Returns the `MemberCluster` if an agent may act for it.
pub(crate) fn require_agent_member<'a>(
    name: &str,
    object: Option<&'a MemberCluster>,
) -> Result<&'a MemberCluster, ApiError> {
    let Some(object) = object else {
        return Err(ApiError::Forbidden(format!(
            "MemberCluster '{name}' not found on the hub; to add this cluster, run: {}",
            crds::command!("kubectl clusterrollout enroll {name}", name)
        )));
    };
    let problem = match ineligibility(object) {
        None => return Ok(object),
        Some(RevocationCause::Deleted) => "is being deleted. Wait for the deletion",
        Some(RevocationCause::Agentless) => "has connection.type Kubeconfig. To use an agent, change the type to Agent",
    };
    Err(ApiError::Forbidden(format!(
        "MemberCluster '{name}' {problem}, then run: {}",
        crds::command!("kubectl clusterrollout enroll {name}", name)
    )))
}

/// Checks that a member's certificate has not been revoked: by deleting the `MemberCluster`, by making the member
/// agentless, or by enrolling the member again.
pub(crate) fn check_certificate(hub_cache: &SharedHub, mirror: &SharedMirror, peer: &Peer) -> Result<(), ApiError> {
    if peer.role != Role::Member {
        return Ok(());
    }
    let Peer { name, enrolled_at, .. } = peer;
    let is_mirror_loaded = mirror.is_loaded();
    let hub = hub_cache.read();
    // Externally issued certificates carry no enrollment time. The operator chose to trust their CA, and such a replica
    // can start and serve members while the hub is down.
    if *enrolled_at == 0 {
        let object = hub.member(name).map(AsRef::as_ref);
        return if hub.is_complete() { require_agent_member(name, object).map(drop) } else { Ok(()) };
    }
    if !hub.is_complete() || !is_mirror_loaded {
        return Err(ApiError::Unavailable("this replica has not loaded the certificate revocations yet".to_owned()));
    }
    let mirror = mirror.read();
    let member = MemberOnHub::cached(&hub, &mirror, name);
    let object = require_agent_member(name, member.object)?;
    let record = current_record(mirror.enrollment(name), member, clock::now());
    if *enrolled_at >= certificates_valid_from(record.as_ref(), object) {
        return Ok(());
    }
    Err(ApiError::Forbidden(match record.map_or(Some(RevocationCause::Deleted), |record| record.revoked) {
        Some(cause) => cause.message(name),
        None => format!(
            "this certificate was revoked, or cluster '{name}' was enrolled again. To get a new certificate, run: {}",
            crds::command!("kubectl clusterrollout enroll {name}", name)
        ),
    }))
}

/// Gives a request its [`MemberAuth`], with the binding that the request presents.
pub(crate) async fn read_binding(State(auth): State<MemberAuth>, mut request: Request, next: Next) -> Response {
    let header = request.headers().get(BINDING_HEADER).and_then(|value| Binding::parse(value.to_str().ok()?));
    request.extensions_mut().insert(MemberAuth { presented: header.unwrap_or_default(), ..auth });
    next.run(request).await
}

/// Authorizes agent requests. An authorized request also counts as a heartbeat.
#[derive(Clone)]
pub(crate) struct MemberAuth {
    mirror: Arc<SharedMirror>,
    /// The binding that the request presents.
    presented: Binding,
    hub_cache: Arc<SharedHub>,
    liveness: Arc<Liveness>,
    member_queries: Arc<MemberQueries>,
}

impl MemberAuth {
    pub fn new(Context { caches, member_queries, .. }: &Context) -> Self {
        let hub_cache = Arc::clone(&caches.hub);
        let liveness = Arc::clone(&caches.liveness);
        let mirror = Arc::clone(&caches.mirror);
        let presented = Binding::default();
        Self { mirror, presented, hub_cache, liveness, member_queries: Arc::clone(member_queries) }
    }

    /// Checks that `peer` may act for `member`, and that it presents the member's current binding (rule 53).
    pub fn authorize(&self, peer: &Peer, member: &str) -> Result<(), ApiError> {
        authorize(&self.hub_cache, peer, member)?;
        let hub = self.hub_cache.read();
        let mirror = self.mirror.read();
        let stored = mirror.bindings.record(member);
        let is_presented = stored.map_or(self.presented.is_unset(), |stored| {
            stored.binding == self.presented && stored.duplicate_of.is_none()
        });
        if is_presented && hub.member(member).is_none_or(|object| is_current(stored, object, clock::now())) {
            return Ok(());
        }
        Err(ApiError::NotBound(format!("the request does not carry the current binding of cluster '{member}'")))
    }

    /// Checks that `peer` may act for all `names`, then records a heartbeat for each.
    pub fn authorize_and_mark_seen<'a>(
        &self,
        peer: &Peer,
        names: impl IntoIterator<Item = &'a str>,
    ) -> Result<(), ApiError> {
        let members: BTreeSet<&str> = names.into_iter().collect();
        members.iter().try_for_each(|member| self.authorize(peer, member))?;
        for member in members {
            self.mark_seen(member);
        }
        Ok(())
    }

    fn mark_seen(&self, member: &str) {
        self.liveness.record_local_heartbeat(member);
        self.member_queries.mark_local(member);
    }
}

/// The agent that opened an assignment stream.
pub(crate) struct StreamPeer {
    pub auth: MemberAuth,
    pub peer: Peer,
}

impl Subscriber for StreamPeer {
    fn authorize(&self, member: &str) -> Result<(), String> {
        let Self { auth, peer } = self;
        check_certificate(&auth.hub_cache, &auth.mirror, peer)
            .and_then(|()| auth.authorize(peer, member))
            .map_err(|rejection| rejection.to_string())
    }

    fn record_heartbeat(&self, member: &str) {
        self.auth.mark_seen(member);
    }
}

#[cfg(test)]
mod tests {
    use crds::{Connection, MemberCluster, MemberClusterSpec};
    use tokio::time::Instant;

    use super::*;
    use crate::testing::environment::unsynced_caches;

    #[test]
    fn remote_agent_can_only_act_for_agentless_members() {
        let caches = unsynced_caches();
        let connection = Connection { connection_type: ConnectionType::Kubeconfig, ..Connection::default() };
        let spec = MemberClusterSpec { connection, ..MemberClusterSpec::default() };
        caches.hub.update(|hub_cache| hub_cache.put(MemberCluster::new("agentless", spec)));
        let remote_agent = Peer::new(Role::RemoteAgent, "remote-1");
        assert!(
            matches!(authorize(&caches.hub, &remote_agent, "m1"), Err(ApiError::Unavailable(_))),
            "the hub cache has not synced"
        );
        caches.hub.update(|hub_cache| hub_cache.populate(Vec::new(), &["m1".to_owned()]));
        assert!(authorize(&caches.hub, &remote_agent, "agentless").is_ok());
        for (member, message) in [("m1", "has its own agent"), ("remote-1", "MemberCluster 'remote-1' not found")] {
            let error = authorize(&caches.hub, &remote_agent, member).unwrap_err().to_string();
            assert!(error.contains(message), "{error}");
        }
        let hub_cache = Arc::clone(&caches.hub);
        let liveness = Arc::clone(&caches.liveness);
        let mirror = Arc::clone(&caches.mirror);
        let presented = Binding::default();
        let auth = MemberAuth { mirror, presented, hub_cache, liveness, member_queries: Arc::default() };
        let members = ["agentless", "m1"];
        assert!(
            auth.authorize_and_mark_seen(&remote_agent, members).is_err(),
            "one unauthorized member rejects the whole request"
        );
        assert_eq!(caches.liveness.lock().heartbeat_age("agentless", Instant::now()), None);
    }
}
