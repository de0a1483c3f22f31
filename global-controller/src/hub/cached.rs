//! The kinds that are kept of the hub: how an object of each is read, taken up, and taken away.

use std::sync::Arc;

use crds::{ClusterScopeRollout, MemberCluster, MemberClusterSpec, RolloutAction};
use kube::api::ObjectMeta;
use kube::{Resource, ResourceExt as _};
use rollout_core::Problem;
use tokio::time::Instant;

use super::item::Item;
use super::{Actions, ContactTimes, HubCache, HubRollout};
use crate::bus::Notice;

/// A kind that is kept in the cache.
pub(crate) trait Cached: Sized + Send + Sync + 'static {
    /// The kind, as the API server has it.
    type Kind: Resource<DynamicType = ()>;
    /// The object as it was read before.
    fn known(cache: &HubCache, name: &str) -> Option<Arc<Self>>;
    /// The object as it is by now, if only what needs no reading has changed since it was read.
    fn again(&self, _item: &Item) -> Option<Self> {
        None
    }
    /// Reads one object; the problem says why that can't be done.
    fn read(item: &Item) -> Result<Self, Problem>;
    /// The value that is taken up in the place of an object that can't be read; none: the object is left out.
    fn in_place_of(item: &Item, problem: Problem, cache: &HubCache) -> Option<Self>;
    /// Replaces all objects of this kind.
    fn replace(cache: &mut HubCache, objects: Vec<Self>);
    /// Takes up one object.
    fn put(cache: &mut HubCache, object: Self) -> Vec<Notice>;
    /// Takes one object away.
    fn remove(cache: &mut HubCache, gone: &ObjectMeta) -> Vec<Notice>;
    /// The record of when this kind was heard of.
    fn heard(cache: &mut HubCache) -> &mut ContactTimes;
}

impl Cached for HubRollout {
    type Kind = ClusterScopeRollout;

    fn known(cache: &HubCache, name: &str) -> Option<Arc<Self>> {
        cache.rollouts.get(name).cloned()
    }

    fn again(&self, item: &Item) -> Option<Self> {
        self.with_news(item)
    }

    fn read(item: &Item) -> Result<Self, Problem> {
        Self::read(item)
    }

    fn in_place_of(item: &Item, problem: Problem, _: &HubCache) -> Option<Self> {
        Some(Self::unread(item, problem))
    }

    fn replace(cache: &mut HubCache, objects: Vec<Self>) {
        cache.names = objects.iter().filter_map(|object| Some((object.uid()?, object.name_any()))).collect();
        cache.rollouts = objects.into_iter().map(|object| (object.name_any(), Arc::new(object))).collect();
    }

    fn put(cache: &mut HubCache, object: Self) -> Vec<Notice> {
        let (name, uid) = (object.name_any(), object.uid().unwrap_or_default());
        let object = Arc::new(object);
        let old = cache.rollouts.insert(name.clone(), Arc::clone(&object));
        cache.names.insert(uid.clone(), name);
        let Some(old) = old else { return concerned(&object, &uid) };
        // What it may claim stands in its spec; a deletion raises the generation, too. A new status tells others
        // nothing.
        if old.uid() == object.uid() && old.metadata.generation == object.metadata.generation {
            return vec![Notice::Rollout { uid }];
        }
        let mut changes = concerned(&object, &uid);
        // What it was about to claim may be free by now: one that can't be read any more claims nothing.
        let old_uid = old.uid().unwrap_or_default();
        changes.extend(concerned(&old, &old_uid));
        // Recreated under the same name before we saw the old one go.
        if old_uid != uid {
            cache.names.remove(&old_uid);
        }
        changes
    }

    fn remove(cache: &mut HubCache, gone: &ObjectMeta) -> Vec<Notice> {
        let (name, uid) = names(gone);
        cache.names.remove(&uid);
        cache.note_end(uid.clone(), Instant::now());
        match cache.rollouts.get(&name).filter(|kept| kept.metadata.uid == gone.uid).cloned() {
            Some(kept) => {
                cache.rollouts.remove(&name);
                concerned(&kept, &uid)
            }
            None => vec![Notice::Rollout { uid }],
        }
    }

    fn heard(cache: &mut HubCache) -> &mut ContactTimes {
        &mut cache.rollouts_heard
    }
}

/// The rollout itself, and those that may wait for what it holds or is about to claim.
fn concerned(object: &HubRollout, uid: &str) -> Vec<Notice> {
    let claims = object.targets().into_iter().map(|target| Notice::Claims { target });
    [Notice::Rollout { uid: uid.to_owned() }].into_iter().chain(claims).collect()
}

impl Cached for MemberCluster {
    type Kind = Self;

    fn known(cache: &HubCache, name: &str) -> Option<Arc<Self>> {
        cache.members.get(name).cloned()
    }

    fn read(item: &Item) -> Result<Self, Problem> {
        item.parse()
    }

    /// The member as it was known before. A member of which nothing is known exists all the same, or all that its agent
    /// was told would be forgotten: it gets nothing new.
    fn in_place_of(item: &Item, _: Problem, cache: &HubCache) -> Option<Self> {
        let known = read_before::<Self>(item, cache);
        let spec = MemberClusterSpec { cordoned: true, ..MemberClusterSpec::default() };
        let cordoned = || Self { metadata: item.metadata.clone(), spec, status: item.status() };
        Some(known.unwrap_or_else(cordoned))
    }

    fn replace(cache: &mut HubCache, objects: Vec<Self>) {
        cache.members = objects.into_iter().map(|object| (object.name_any(), Arc::new(object))).collect();
    }

    fn put(cache: &mut HubCache, object: Self) -> Vec<Notice> {
        let name = object.name_any();
        cache.members.insert(name.clone(), Arc::new(object));
        vec![Notice::Member { name }]
    }

    fn remove(cache: &mut HubCache, gone: &ObjectMeta) -> Vec<Notice> {
        let (name, _) = names(gone);
        cache.members.remove(&name);
        vec![Notice::Member { name }]
    }

    fn heard(cache: &mut HubCache) -> &mut ContactTimes {
        &mut cache.members_heard
    }
}

impl Cached for RolloutAction {
    type Kind = Self;

    fn known(cache: &HubCache, name: &str) -> Option<Arc<Self>> {
        cache.actions.get(name).cloned()
    }

    fn read(item: &Item) -> Result<Self, Problem> {
        item.parse()
    }

    /// The action as it was known before: an action is immutable. An action of which nothing is known is done by
    /// nobody.
    fn in_place_of(item: &Item, _: Problem, cache: &HubCache) -> Option<Self> {
        read_before(item, cache)
    }

    fn replace(cache: &mut HubCache, objects: Vec<Self>) {
        cache.actions = Actions::default();
        for object in objects {
            cache.actions.put(object);
        }
    }

    fn put(cache: &mut HubCache, object: Self) -> Vec<Notice> {
        let uid = object.spec.rollout.uid.clone();
        cache.actions.put(object);
        vec![Notice::Rollout { uid }]
    }

    fn remove(cache: &mut HubCache, gone: &ObjectMeta) -> Vec<Notice> {
        let (name, _) = names(gone);
        let rollout = cache.actions.get(&name).map(|known| known.spec.rollout.uid.clone());
        cache.actions.remove(&name);
        rollout.map(|uid| Notice::Rollout { uid }).into_iter().collect()
    }

    fn heard(cache: &mut HubCache) -> &mut ContactTimes {
        &mut cache.actions_heard
    }
}

/// This very object as it was read before. One of its name with another uid was deleted while nobody watched.
fn read_before<K: Cached + Resource + Clone>(item: &Item, cache: &HubCache) -> Option<K> {
    let known = K::known(cache, item.metadata.name.as_deref()?)?;
    (known.uid() == item.metadata.uid).then(|| K::clone(&known))
}

/// Name and uid.
fn names(metadata: &ObjectMeta) -> (String, String) {
    (metadata.name.clone().unwrap_or_default(), metadata.uid.clone().unwrap_or_default())
}

#[cfg(test)]
#[path = "cached_test.rs"]
mod tests;
