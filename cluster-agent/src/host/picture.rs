//! The hub's members without an agent, and the Secrets with their kubeconfigs, as watches keep them.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crds::{ConnectionType, HOSTS_NAMESPACE, KUBECONFIG_LABEL, KubeconfigSecret, MemberCluster, MemberClusterSpec};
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

use super::{Access, AccessResult};
use crate::logging::with_causes;

/// The time after which the API server ends each watch, in seconds. A dead watch is noticed 5 s later.
const WATCH_SECONDS: u32 = 120;
/// Kinds that are watched.
const KINDS: usize = 2;

/// The hub's members and Secrets.
pub(super) struct Picture {
    members: Store<DynamicObject>,
    secrets: Store<Secret>,
    /// Kinds that were listed completely.
    listed: Arc<AtomicUsize>,
}

impl Picture {
    /// Follows both kinds, in tasks that never end; `news` wakes whoever looks at them.
    pub(super) fn follow(tasks: &mut JoinSet<&'static str>, hub: &Client, news: &Arc<Notify>) -> Self {
        // Each is read by itself, as one that can't be must not hide the others.
        let resource = ApiResource::erase::<MemberCluster>(&());
        let members = Api::<DynamicObject>::all_with(hub.clone(), &resource);
        let secrets = Api::<Secret>::namespaced(hub.clone(), HOSTS_NAMESPACE);
        let labelled = watcher::Config::default().labels(&format!("{KUBECONFIG_LABEL}=true"));
        let (members_writer, secrets_writer) = (Writer::new(resource), Writer::new(()));
        let (known_members, known_secrets) = (members_writer.as_reader(), secrets_writer.as_reader());
        let listed = Arc::new(AtomicUsize::new(0));
        let told = || (Arc::clone(&listed), Arc::clone(news));
        tasks.spawn(
            follow(members, watcher::Config::default(), members_writer, told()).map(|()| "the watch of members"),
        );
        tasks.spawn(follow(secrets, labelled, secrets_writer, told()).map(|()| "the watch of kubeconfigs"));
        Self { members: known_members, secrets: known_secrets, listed }
    }

    /// True if everything was listed once.
    pub(super) fn is_complete(&self) -> bool {
        self.listed.load(Ordering::Relaxed) >= KINDS
    }

    /// The members that hosts look after, each with the Secret that has its kubeconfig, if one is named.
    pub(super) fn members(&self) -> Vec<(String, Option<KubeconfigSecret>)> {
        let hosted = |object: &Arc<DynamicObject>| {
            let spec = object.data.get("spec").cloned().unwrap_or_default();
            let spec: MemberClusterSpec = serde_json::from_value(spec).ok()?;
            let is_hosted = spec.connection.connection_type == ConnectionType::Kubeconfig;
            is_hosted.then(|| (object.name_any(), spec.connection.kubeconfig.map(|source| source.secret_ref)))
        };
        self.members.state().iter().filter_map(hosted).collect()
    }

    /// The access that a Secret gives; else, for people, why it gives none.
    pub(super) fn access(&self, KubeconfigSecret { name, key }: &KubeconfigSecret) -> AccessResult {
        let place = format!("Secret '{name}' in namespace {HOSTS_NAMESPACE}");
        let secret = self.secrets.get(&ObjectRef::new(name).within(HOSTS_NAMESPACE));
        let secret = secret.ok_or_else(|| {
            format!("there is no {place} with the label {KUBECONFIG_LABEL}=true, which connection.kubeconfig names")
        })?;
        let bytes = secret.data.as_ref().and_then(|data| data.get(key));
        let bytes = bytes.ok_or_else(|| format!("{place} has no key '{key}'"))?;
        Access::from_secret(&bytes.0).map_err(|why| format!("the kubeconfig in {place} can't be used: {why}"))
    }
}

async fn follow<K>(
    api: Api<K>,
    config: watcher::Config,
    writer: Writer<K>,
    (listed, news): (Arc<AtomicUsize>, Arc<Notify>),
) where
    K: kube::Resource + Clone + std::fmt::Debug + DeserializeOwned + Send + 'static,
    K::DynamicType: Eq + std::hash::Hash + Clone,
{
    let events = watcher(api, config.timeout(WATCH_SECONDS)).default_backoff();
    let events = events.modify(|object| object.managed_fields_mut().clear()).reflect(writer);
    let mut events = std::pin::pin!(events);
    let mut is_listed = false;
    while let Some(event) = events.next().await {
        match event {
            Ok(Event::InitDone) => {
                if !std::mem::replace(&mut is_listed, true) {
                    listed.fetch_add(1, Ordering::Relaxed);
                }
                news.notify_one();
            }
            Ok(Event::Apply(_) | Event::Delete(_)) => news.notify_one(),
            Ok(Event::Init | Event::InitApply(_)) => {}
            Err(error) => tracing::warn!(error = with_causes(&error), "a watch of the hub broke, trying again"),
        }
    }
}
