//! A watch cache of the hub's agentless members and their kubeconfig Secrets.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crds::{
    ConnectionType, KUBECONFIG_LABEL, KubeconfigSecret, MemberCluster, MemberClusterSpec, REMOTE_AGENT_NAMESPACE,
};
use futures::{FutureExt as _, StreamExt as _};
use k8s_openapi::api::core::v1::Secret;
use kube::api::DynamicObject;
use kube::core::ApiResource;
use kube::runtime::WatchStreamExt as _;
use kube::runtime::reflector::store::Writer;
use kube::runtime::reflector::{ObjectRef, Store};
use kube::runtime::watcher::{self, Event, watcher};
use kube::{Api, Client, ResourceExt as _};
use serde::de::DeserializeOwned;
use tokio::sync::Notify;
use tokio::task::JoinSet;

use super::{AccessResult, MemberAccess};
use crate::common::logging::with_causes;
use crate::inventory::{INVENTORY_LABEL, Owner, secret_name};

/// The server-side timeout of each watch, in seconds. A dead watch is detected 5s later.
const WATCH_TIMEOUT_SECONDS: u32 = 120;
/// The number of watched kinds.
const WATCHED_KINDS: usize = 2;

/// A member with `connection.type: Kubeconfig`.
pub(super) struct AgentlessMember {
    pub(super) name: String,
    /// The kubeconfig Secret, or `None` if the kubeconfig is in a directory.
    pub(super) secret: Option<KubeconfigSecret>,
    /// The owner, or `None` if the member was not imported.
    pub(super) owner: Option<Owner>,
}

/// The cached members and Secrets of the hub.
pub(super) struct HubCache {
    members: Store<DynamicObject>,
    secrets: Store<Secret>,
    /// The number of kinds whose initial list is complete.
    synced_kinds: Arc<AtomicUsize>,
}

impl HubCache {
    /// Spawns a watch for each kind. The watches never end, and they notify `changes` on every change.
    pub(super) fn start(tasks: &mut JoinSet<&'static str>, hub_kube_client: &Client, changes: &Arc<Notify>) -> Self {
        // Members are watched as dynamic objects and parsed one by one, so that a malformed one does not hide the
        // others.
        let resource = ApiResource::erase::<MemberCluster>(&());
        let members = Api::<DynamicObject>::all_with(hub_kube_client.clone(), &resource);
        let secrets = Api::<Secret>::namespaced(hub_kube_client.clone(), REMOTE_AGENT_NAMESPACE);
        let secret_watch_config = watcher::Config::default().labels(&format!("{KUBECONFIG_LABEL}=true"));
        let members_writer = Writer::new(resource);
        let secrets_writer = Writer::new(());
        let members_reader = members_writer.as_reader();
        let secrets_reader = secrets_writer.as_reader();
        let synced_kinds = Arc::new(AtomicUsize::new(0));
        let members_watch = run_watch(
            members,
            watcher::Config::default(),
            members_writer,
            Arc::clone(&synced_kinds),
            Arc::clone(changes),
        );
        let secrets_watch =
            run_watch(secrets, secret_watch_config, secrets_writer, Arc::clone(&synced_kinds), Arc::clone(changes));
        tasks.spawn(members_watch.map(|()| "MemberCluster watch"));
        tasks.spawn(secrets_watch.map(|()| "kubeconfig Secret watch"));
        Self { members: members_reader, secrets: secrets_reader, synced_kinds }
    }

    /// Returns true once the initial list of both kinds is complete.
    pub(super) fn has_synced(&self) -> bool {
        self.synced_kinds.load(Ordering::Relaxed) >= WATCHED_KINDS
    }

    /// Returns the agentless members.
    pub(super) fn members(&self) -> Vec<AgentlessMember> {
        let parse_agentless = |object: &Arc<DynamicObject>| {
            let spec = object.data.get("spec").cloned().unwrap_or_default();
            let spec: MemberClusterSpec = serde_json::from_value(spec).ok()?;
            let is_agentless = spec.connection.connection_type == ConnectionType::Kubeconfig;
            let secret = spec.connection.kubeconfig.map(|source| source.secret_ref);
            is_agentless.then(|| AgentlessMember { name: object.name_any(), secret, owner: Owner::of(&**object) })
        };
        self.members.state().iter().filter_map(parse_agentless).collect()
    }

    /// Returns the credentials in a Secret, or a human-readable reason why they are unavailable.
    pub(super) fn access(
        &self,
        member: &AgentlessMember,
        KubeconfigSecret { name, key }: &KubeconfigSecret,
    ) -> AccessResult {
        let expects_imported_secret = member.owner.is_some() && *name == secret_name(&member.name);
        let secret_name = format!("Secret {REMOTE_AGENT_NAMESPACE}/{name}");
        let secret = self.secrets.get(&ObjectRef::new(name).within(REMOTE_AGENT_NAMESPACE));
        let secret = secret.ok_or_else(|| {
            format!("{secret_name} referenced by connection.kubeconfig does not exist or lacks the label {KUBECONFIG_LABEL}=true")
        })?;
        // An admission policy sees one object at a time. It cannot stop the importer from naming a member after
        // another member's Secret, or from creating a Secret that another member refers to.
        match (expects_imported_secret, secret.labels().contains_key(INVENTORY_LABEL)) {
            (true, false) => {
                return Err(format!("{secret_name} was not imported, so an imported member cannot use it"));
            }
            (false, true) => return Err(format!("{secret_name} was imported, so only its imported member can use it")),
            _ => {}
        }
        let bytes = secret.data.as_ref().and_then(|data| data.get(key));
        let bytes = bytes.ok_or_else(|| format!("{secret_name} has no key '{key}'"))?;
        MemberAccess::from_secret(&bytes.0)
            .map_err(|reason| format!("kubeconfig in {secret_name} cannot be used: {reason}"))
    }
}

async fn run_watch<K>(
    api: Api<K>,
    config: watcher::Config,
    writer: Writer<K>,
    synced_kinds: Arc<AtomicUsize>,
    changes: Arc<Notify>,
) where
    K: kube::Resource + Clone + std::fmt::Debug + DeserializeOwned + Send + 'static,
    K::DynamicType: Eq + std::hash::Hash + Clone,
{
    let events = watcher(api, config.timeout(WATCH_TIMEOUT_SECONDS)).default_backoff();
    let events = events.modify(|object| object.managed_fields_mut().clear()).reflect(writer);
    let mut events = std::pin::pin!(events);
    let mut has_synced = false;
    while let Some(event) = events.next().await {
        match event {
            Ok(Event::InitDone) => {
                if !has_synced {
                    has_synced = true;
                    synced_kinds.fetch_add(1, Ordering::Relaxed);
                }
                changes.notify_one();
            }
            Ok(Event::Apply(_) | Event::Delete(_)) => changes.notify_one(),
            Ok(Event::Init | Event::InitApply(_)) => {}
            Err(error) => tracing::warn!(error = with_causes(&error), "hub watch failed; retrying"),
        }
    }
}
