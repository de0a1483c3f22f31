//! Selects a rollout's members and determines their update order.

use std::collections::{BTreeMap, BTreeSet};

use crds::WaveOrder;

use crate::common::{MemberMap, MemberName};
use crate::model::{MemberInfo, Pipeline, Rollout};

/// The members that a rollout currently selects.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberSelection {
    /// The members in update order. Each stage has its named members in list order, and then its label-selected members
    /// by name or by `rolloutStrategy.order`.
    pub members: Vec<MemberName>,
    /// The named members that have no `MemberCluster`, or one that is being deleted.
    pub missing: Vec<MemberName>,
}

/// Selects and orders the members of `rollout` from those on the hub.
pub fn select_members(rollout: &Rollout, members: &MemberMap<MemberInfo>) -> MemberSelection {
    select_members_for(&rollout.pipeline, rollout, members)
}

/// Like [`select_members`], in the order of `pipeline`.
pub(crate) fn select_members_for(
    pipeline: &Pipeline,
    rollout: &Rollout,
    members: &MemberMap<MemberInfo>,
) -> MemberSelection {
    let named: BTreeSet<&MemberName> = rollout.targets.iter().collect();
    // A rollout without selectors does not scan the fleet.
    let by_label = rollout.selectors.first().into_iter().flat_map(|_| {
        members.iter().filter(|(name, info)| {
            !named.contains(name) && rollout.selectors.iter().any(|selector| selector.matches(&info.labels))
        })
    });
    let selected = rollout.targets.iter().filter_map(|name| members.get_key_value(name)).chain(by_label);
    let selected = selected.filter(|(_, info)| !info.is_leaving);
    MemberSelection { members: order_members(pipeline, &named, selected), missing: list_missing(rollout, members) }
}

/// Returns [`MemberSelection::missing`].
pub(crate) fn list_missing(rollout: &Rollout, members: &MemberMap<MemberInfo>) -> Vec<MemberName> {
    rollout.targets.iter().filter(|name| members.get(*name).is_none_or(|info| info.is_leaving)).cloned().collect()
}

/// Returns `members` in update order. The `named` ones keep their order and come first in their stages.
pub(crate) fn order_members<'a>(
    pipeline: &Pipeline,
    named: &BTreeSet<&MemberName>,
    members: impl Iterator<Item = (&'a MemberName, &'a MemberInfo)>,
) -> Vec<MemberName> {
    let mut by_stage = vec![Vec::new(); pipeline.stages.len()];
    for (name, info) in members {
        if let Some(group) = by_stage.get_mut(pipeline.position_of(name, &info.labels)) {
            group.push((name, info));
        }
    }
    let mut ordered = Vec::new();
    for (stage, group) in pipeline.stages.iter().zip(by_stage) {
        let (mut listed, mut selected): (Vec<_>, Vec<_>) =
            group.into_iter().partition(|(name, _)| stage.targets.contains_key(*name) || named.contains(name));
        // The stage's `targetClusters` come before those of the rollout, whose order the stable sort keeps (rule 7).
        listed.sort_by_key(|(name, _)| stage.targets.get(*name).copied().unwrap_or(usize::MAX));
        if let Some(wave_order) = &pipeline.order {
            sort_members(&mut selected, wave_order);
        }
        ordered.extend(listed.into_iter().chain(selected).map(|(name, _)| name.clone()));
    }
    ordered
}

/// Sorts name-ordered members by priority and, with `spreadBy`, round-robin across domains within each priority.
///
/// The last member of each domain goes after all others, so that no earlier wave covers a whole domain.
fn sort_members(members: &mut [(&MemberName, &MemberInfo)], wave_order: &WaveOrder) {
    let priority = |info: &MemberInfo| {
        let label = wave_order.priority_label.as_ref().map_or("", |key| info.label(key));
        // A member without a numeric priority goes last.
        label.parse::<i64>().unwrap_or(i64::MAX)
    };
    members.sort_by_cached_key(|(_, info)| priority(info));
    let Some(key) = &wave_order.spread_by else { return };
    let domain = |info: &MemberInfo| info.label(key).to_owned();
    // A later member of a domain replaces an earlier one in this map.
    let last_of_domain: BTreeMap<_, _> = members.iter().map(|(name, info)| (domain(info), *name)).collect();
    // Each member's index within its domain and priority.
    let mut next_index: BTreeMap<(String, i64), usize> = BTreeMap::new();
    let mut sort_keys: BTreeMap<&MemberName, (bool, i64, usize, String)> = BTreeMap::new();
    for (name, info) in members.iter() {
        let domain = domain(info);
        let priority = priority(info);
        let is_last = last_of_domain.get(&domain) == Some(name);
        let index = next_index.entry((domain.clone(), priority)).or_default();
        sort_keys.insert(name, (is_last, priority, *index, domain));
        *index += 1;
    }
    members.sort_by(|(one, _), (other, _)| sort_keys.get(one).cmp(&sort_keys.get(other)));
}
