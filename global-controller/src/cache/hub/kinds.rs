//! The [`CachedKind`] trait: how objects of each hub kind are parsed, inserted and removed.

use std::sync::Arc;

use crds::{
    ClusterScopeRollout, MemberCluster, MemberClusterSpec, RolloutAction, RolloutAnalysisTemplate, RolloutPolicy,
};
use kube::api::ObjectMeta;
use kube::{Resource, ResourceExt as _};
use rollout_core::{AnalysisTemplate, Problem, strategy_key};
use tokio::time::Instant;

use super::policies::HubPolicy;
use super::raw_object::{RawObject, parse_object};
use super::{ActionIndex, ContactTimes, HubCache, HubRollout};
use crate::cache::bus::Notification;

/// How the controller received an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    List,
    Watch,
}

/// A kind that is stored in the hub cache.
pub(crate) trait CachedKind: Sized + Send + Sync + 'static {
    /// The API resource type.
    type Kind: Resource<DynamicType = ()>;
    /// Returns the cached object with the given name.
    fn get_cached(cache: &HubCache, name: &str) -> Option<Arc<Self>>;
    /// Returns the object without parsing its spec, if parsing is unnecessary or can wait.
    fn read_unparsed(_item: &RawObject, _cached: Option<&Self>, _source: Source) -> Option<Self> {
        None
    }

    /// Parses an object. The error describes why it is unreadable.
    fn read(item: &RawObject) -> Result<Self, Problem>;
    /// Returns the value to cache in place of an unreadable object, or `None` to skip the object.
    fn fallback(item: &RawObject, problem: Problem, cache: &HubCache) -> Option<Self>;
    /// Replaces all objects of this kind.
    fn replace(cache: &mut HubCache, objects: Vec<Self>);
    /// Inserts or replaces an object.
    fn put(cache: &mut HubCache, object: Self) -> Vec<Notification>;
    /// Removes an object.
    fn remove(cache: &mut HubCache, deleted: &ObjectMeta) -> Vec<Notification>;
    /// Returns the contact times of this kind.
    fn contact_times(cache: &mut HubCache) -> &mut ContactTimes;
}

impl CachedKind for HubRollout {
    type Kind = ClusterScopeRollout;

    fn get_cached(cache: &HubCache, name: &str) -> Option<Arc<Self>> {
        cache.rollouts.get(name).cloned()
    }

    fn read_unparsed(item: &RawObject, cached: Option<&Self>, source: Source) -> Option<Self> {
        let refreshed = cached.and_then(|cached| cached.with_metadata_and_status(item));
        match source {
            // A new leader lists the hub, and must then emit the Event for an unreadable rollout.
            Source::List => refreshed.filter(|rollout| !rollout.is_unreadable()),
            Source::Watch => refreshed.or_else(|| Self::read_new_generation(item, cached)),
        }
    }

    fn read(item: &RawObject) -> Result<Self, Problem> {
        Self::read(item)
    }

    fn fallback(item: &RawObject, problem: Problem, _: &HubCache) -> Option<Self> {
        Some(Self::unreadable(item, problem))
    }

    fn replace(cache: &mut HubCache, objects: Vec<Self>) {
        cache.rollout_names = objects.iter().filter_map(|object| Some((object.uid()?, object.name_any()))).collect();
        cache.rollouts_by_target = super::targets::TargetIndex::default();
        for object in &objects {
            cache.rollouts_by_target.insert(object);
        }
        cache.rollouts = objects.into_iter().map(|object| (object.name_any(), Arc::new(object))).collect();
    }

    fn put(cache: &mut HubCache, object: Self) -> Vec<Notification> {
        let name = object.name_any();
        let uid = object.uid().unwrap_or_default();
        let object = Arc::new(object);
        let old = cache.rollouts.insert(name.clone(), Arc::clone(&object));
        cache.rollout_names.insert(uid.clone(), name);
        cache.rollouts_by_target.replace(old.as_deref(), &object);
        let Some(old) = old else { return notifications_for(cache, &object, &uid) };
        // Claims depend only on the spec, and deletion also increments the generation. A status change does not affect
        // other rollouts.
        if old.uid() == object.uid() && old.metadata.generation == object.metadata.generation {
            return vec![Notification::Rollout { uid }];
        }
        let mut notifications = notifications_for(cache, &object, &uid);
        // The old spec's targets may now be free. For example, an unreadable rollout claims nothing.
        let old_uid = old.uid().unwrap_or_default();
        notifications.extend(notifications_for(cache, &old, &old_uid));
        // The rollout was recreated under the same name before the deletion was observed.
        if old_uid != uid {
            cache.rollout_names.remove(&old_uid);
        }
        notifications
    }

    fn remove(cache: &mut HubCache, deleted: &ObjectMeta) -> Vec<Notification> {
        let (name, uid) = name_and_uid(deleted);
        cache.rollout_names.remove(&uid);
        cache.record_deletion(uid.clone(), Instant::now());
        match cache.rollouts.get(&name).filter(|cached| cached.metadata.uid == deleted.uid).cloned() {
            Some(cached) => {
                cache.rollouts.remove(&name);
                cache.rollouts_by_target.remove(&cached);
                notifications_for(cache, &cached, &uid)
            }
            None => vec![Notification::Rollout { uid }],
        }
    }

    fn contact_times(cache: &mut HubCache) -> &mut ContactTimes {
        &mut cache.rollouts_contact
    }
}

/// Returns notifications for the rollout and for those that may be waiting for its targets or depend on it.
pub(super) fn notifications_for(cache: &HubCache, object: &HubRollout, uid: &str) -> Vec<Notification> {
    let claims = object.targets().into_iter().map(|target| Notification::Claims { target });
    // The change may close or break a cycle. If the rollout is on several, the periodic resync covers the longer ones.
    let names =
        [object.name_any()].into_iter().chain(cache.find_cycle(object).into_iter().map(|name| name.to_string()));
    let dependencies = names.map(|name| Notification::Dependency { name });
    [Notification::Rollout { uid: uid.to_owned() }].into_iter().chain(claims).chain(dependencies).collect()
}

impl CachedKind for MemberCluster {
    type Kind = Self;

    fn get_cached(cache: &HubCache, name: &str) -> Option<Arc<Self>> {
        cache.members.get(name).cloned()
    }

    /// An unreadable status counts as empty, so that a writer of the status cannot hide changes to the spec or labels.
    fn read(item: &RawObject) -> Result<Self, Problem> {
        let member =
            item.labels_problem.clone().map_or_else(|| parse_object(&item.metadata, item.spec(), None), Err)?;
        Ok(Self { status: item.status(), ..member })
    }

    /// Returns the previously cached member, or a cordoned placeholder. The member must still exist, or its assignments
    /// would be dropped. The cordon keeps a placeholder from receiving new ones.
    fn fallback(item: &RawObject, _: Problem, cache: &HubCache) -> Option<Self> {
        let mut cached = previously_cached::<Self>(item, cache);
        // The controller must still see a deletion, and be able to remove its finalizer.
        if let Some(Self { metadata, .. }) = &mut cached {
            metadata.resource_version.clone_from(&item.metadata.resource_version);
            metadata.deletion_timestamp.clone_from(&item.metadata.deletion_timestamp);
            metadata.finalizers.clone_from(&item.metadata.finalizers);
        }
        let spec = MemberClusterSpec { cordoned: true, ..MemberClusterSpec::default() };
        let cordoned = || Self { metadata: item.metadata.clone(), spec, status: item.status() };
        Some(cached.unwrap_or_else(cordoned))
    }

    fn replace(cache: &mut HubCache, objects: Vec<Self>) {
        for object in &objects {
            cache.revocations.observe_listed(object);
        }
        cache.members = objects.into_iter().map(|object| (object.name_any(), Arc::new(object))).collect();
    }

    fn put(cache: &mut HubCache, object: Self) -> Vec<Notification> {
        let name = object.name_any();
        if let Some(old) = cache.members.get(&name) {
            cache.revocations.observe_update(old, &object);
        }
        cache.members.insert(name.clone(), Arc::new(object));
        vec![Notification::Member { name }]
    }

    fn remove(cache: &mut HubCache, deleted: &ObjectMeta) -> Vec<Notification> {
        let (name, uid) = name_and_uid(deleted);
        cache.revocations.observe_deletion(uid);
        cache.members.remove(&name);
        vec![Notification::Member { name }]
    }

    fn contact_times(cache: &mut HubCache) -> &mut ContactTimes {
        &mut cache.members_contact
    }
}

impl CachedKind for RolloutAction {
    type Kind = Self;

    fn get_cached(cache: &HubCache, name: &str) -> Option<Arc<Self>> {
        cache.actions.get(name).cloned()
    }

    fn read(item: &RawObject) -> Result<Self, Problem> {
        Ok(Self { metadata: item.identity(), ..item.parse()? })
    }

    /// Returns the previously cached action, because actions are immutable. An action that was never readable is not
    /// executed.
    fn fallback(item: &RawObject, _: Problem, cache: &HubCache) -> Option<Self> {
        previously_cached(item, cache)
    }

    fn replace(cache: &mut HubCache, objects: Vec<Self>) {
        cache.actions = ActionIndex::default();
        for object in objects {
            cache.actions.put(object);
        }
    }

    fn put(cache: &mut HubCache, object: Self) -> Vec<Notification> {
        let uid = object.spec.rollout.uid.clone();
        cache.actions.put(object);
        vec![Notification::Rollout { uid }]
    }

    fn remove(cache: &mut HubCache, deleted: &ObjectMeta) -> Vec<Notification> {
        let (name, _) = name_and_uid(deleted);
        let rollout = cache.actions.get(&name).map(|action| action.spec.rollout.uid.clone());
        cache.actions.remove(&name);
        rollout.map(|uid| Notification::Rollout { uid }).into_iter().collect()
    }

    fn contact_times(cache: &mut HubCache) -> &mut ContactTimes {
        &mut cache.actions_contact
    }
}

impl CachedKind for AnalysisTemplate {
    type Kind = RolloutAnalysisTemplate;

    fn get_cached(cache: &HubCache, name: &str) -> Option<Arc<Self>> {
        cache.templates.current.get(name).cloned()
    }

    /// Checks only the size. The spec is parsed when a rollout that references it is resolved.
    fn read(item: &RawObject) -> Result<Self, Problem> {
        let template = read_template(item);
        template.spec.as_ref().map_err(Problem::clone)?;
        Ok(template)
    }

    /// Returns the template with its problem, which the rollouts that reference it report.
    fn fallback(item: &RawObject, _: Problem, _: &HubCache) -> Option<Self> {
        Some(read_template(item))
    }

    fn replace(cache: &mut HubCache, objects: Vec<Self>) {
        cache.templates.current.retain(|_, object| object.is_strategy());
        cache.templates.extend(objects);
    }

    fn put(cache: &mut HubCache, object: Self) -> Vec<Notification> {
        let notifications = cache.templates.notify_users(&object.name);
        cache.templates.current.insert(object.name.clone(), Arc::new(object));
        notifications
    }

    fn remove(cache: &mut HubCache, deleted: &ObjectMeta) -> Vec<Notification> {
        let (name, _) = name_and_uid(deleted);
        cache.templates.current.remove(&name);
        cache.templates.notify_users(&name)
    }

    fn contact_times(cache: &mut HubCache) -> &mut ContactTimes {
        &mut cache.templates_contact
    }
}

/// A `RolloutStrategy`, which is cached among the templates.
pub(crate) struct HubStrategy(AnalysisTemplate);

impl CachedKind for HubStrategy {
    type Kind = crds::RolloutStrategy;

    fn get_cached(cache: &HubCache, name: &str) -> Option<Arc<Self>> {
        AnalysisTemplate::get_cached(cache, &strategy_key(name)).map(|one| Arc::new(Self(Arc::unwrap_or_clone(one))))
    }

    fn read(item: &RawObject) -> Result<Self, Problem> {
        let strategy = read_strategy(item);
        strategy.0.spec.as_ref().map_err(Problem::clone)?;
        Ok(strategy)
    }

    /// Returns the strategy with its problem, which the rollouts that reference it report.
    fn fallback(item: &RawObject, _: Problem, _: &HubCache) -> Option<Self> {
        Some(read_strategy(item))
    }

    fn replace(cache: &mut HubCache, objects: Vec<Self>) {
        cache.templates.current.retain(|_, object| !object.is_strategy());
        cache.templates.extend(objects.into_iter().map(|strategy| strategy.0));
    }

    fn put(cache: &mut HubCache, object: Self) -> Vec<Notification> {
        CachedKind::put(cache, object.0)
    }

    fn remove(cache: &mut HubCache, deleted: &ObjectMeta) -> Vec<Notification> {
        let name = deleted.name.as_deref().map(strategy_key);
        AnalysisTemplate::remove(cache, &ObjectMeta { name, ..ObjectMeta::default() })
    }

    fn contact_times(cache: &mut HubCache) -> &mut ContactTimes {
        &mut cache.strategies_contact
    }
}

fn read_strategy(item: &RawObject) -> HubStrategy {
    let (name, _) = name_and_uid(&item.metadata);
    HubStrategy(AnalysisTemplate::of_strategy(&name, item.metadata.generation.unwrap_or_default(), item.spec()))
}

fn read_template(item: &RawObject) -> AnalysisTemplate {
    let (name, _) = name_and_uid(&item.metadata);
    AnalysisTemplate::new(name, item.metadata.generation.unwrap_or_default(), item.spec())
}

impl CachedKind for HubPolicy {
    type Kind = RolloutPolicy;

    fn get_cached(cache: &HubCache, name: &str) -> Option<Arc<Self>> {
        cache.policies.get(name).cloned()
    }

    fn read(item: &RawObject) -> Result<Self, Problem> {
        Self::parse(&item.metadata, item.spec())
    }

    /// Never returns the previous version, because the edit may have been meant to forbid more.
    fn fallback(item: &RawObject, problem: Problem, _: &HubCache) -> Option<Self> {
        Some(Self::unreadable(&item.metadata, item.spec(), problem))
    }

    fn replace(cache: &mut HubCache, objects: Vec<Self>) {
        cache.policies.replace(objects);
    }

    fn put(cache: &mut HubCache, object: Self) -> Vec<Notification> {
        cache.policies.put([object])
    }

    fn remove(cache: &mut HubCache, deleted: &ObjectMeta) -> Vec<Notification> {
        cache.policies.remove(&name_and_uid(deleted).0)
    }

    fn contact_times(cache: &mut HubCache) -> &mut ContactTimes {
        &mut cache.policies_contact
    }
}

/// Returns the cached object if it has the same UID. A different UID means that the cached one was deleted and the
/// watch missed the deletion.
fn previously_cached<K: CachedKind + Resource + Clone>(item: &RawObject, cache: &HubCache) -> Option<K> {
    let cached = K::get_cached(cache, item.metadata.name.as_deref()?)?;
    (cached.uid() == item.metadata.uid).then(|| K::clone(&cached))
}

/// Returns the name and the UID.
fn name_and_uid(metadata: &ObjectMeta) -> (String, String) {
    (metadata.name.clone().unwrap_or_default(), metadata.uid.clone().unwrap_or_default())
}

#[cfg(test)]
#[path = "kinds_test.rs"]
mod tests;
