//! An index of claims by object and by holder. A [`Claim`] is the exclusive right of a rollout, its holder, to change
//! one object in one member.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;
use rollout_core::{Claim, ClaimTable, MemberName, Target};

use crate::common::records::ClaimsRecord;

/// All claims in the store.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClaimIndex {
    /// The store revision of the last change to any claim.
    pub version: Option<u64>,
    /// The claims and all their objects, by holder UID.
    by_holder: BTreeMap<String, (ClaimTable, BTreeSet<Target>)>,
    /// The UIDs of each object's holders, in any member.
    by_target: BTreeMap<Target, BTreeSet<String>>,
    /// The keys of `by_target` that are [patterns](Target::is_pattern).
    patterns: BTreeSet<Target>,
    /// The results of [`Self::table`] since the last change, by holder UID.
    tables: Arc<Mutex<BTreeMap<String, CachedTable>>>,
}

/// A table and the targets that it was built for.
type CachedTable = (Vec<Target>, ClaimTable);

impl PartialEq for ClaimIndex {
    fn eq(&self, other: &Self) -> bool {
        (&self.by_holder, &self.by_target, &self.patterns) == (&other.by_holder, &other.by_target, &other.patterns)
    }
}

impl ClaimIndex {
    /// Replaces the claims of one rollout. Returns the objects that it claimed before or claims now.
    pub fn set(&mut self, uid: &str, record: Option<&ClaimsRecord>) -> BTreeSet<Target> {
        self.tables = Arc::default();
        let (_, mut affected) = self.by_holder.remove(uid).unwrap_or_default();
        for target in &affected {
            if self.by_target.get_mut(target).is_some_and(|holders| holders.remove(uid) && holders.is_empty()) {
                self.by_target.remove(target);
                self.patterns.remove(target);
            }
        }
        if let Some(record) = record {
            let targets: BTreeSet<Target> = record.groups.iter().flat_map(|(targets, _)| targets).cloned().collect();
            for target in &targets {
                self.by_target.entry(target.clone()).or_default().insert(uid.to_owned());
                self.patterns.extend(target.is_pattern().then(|| target.clone()));
            }
            affected.extend(targets.clone());
            self.by_holder.insert(uid.to_owned(), (record.to_table(), targets));
        }
        affected
    }

    /// Returns the claims of one rollout.
    pub fn held_by(&self, uid: &str) -> ClaimTable {
        self.by_holder.get(uid).map(|(held, _)| held.clone()).unwrap_or_default()
    }

    /// Returns the objects that one rollout has claimed in any member.
    pub fn targets_of(&self, uid: &str) -> impl Iterator<Item = &Target> {
        self.by_holder.get(uid).into_iter().flat_map(|(_, targets)| targets)
    }

    /// Returns the UIDs of the rollouts that have claimed an object in any member.
    pub fn holders_of(&self, target: &Target) -> impl Iterator<Item = &String> {
        self.by_target.get(target).into_iter().flatten()
    }

    /// Returns all claims of the holder `uid`, plus the claims of other rollouts on `targets`. `hub` is the member that
    /// represents the hub.
    ///
    /// One object on the hub can be claimed under several keys, such as `app-{{cluster}}` in member `a` and `app-a` in
    /// the hub. Such a claim is returned under the caller's key.
    pub fn table(&self, uid: &str, targets: &[Target], hub: &str) -> ClaimTable {
        if let Some((_, table)) = self.tables.lock().get(uid).filter(|(cached_for, _)| cached_for == targets) {
            return table.clone();
        }
        let table = self.build_table(uid, targets, hub);
        if self.by_holder.contains_key(uid) {
            self.tables.lock().insert(uid.to_owned(), (targets.to_vec(), table.clone()));
        }
        table
    }

    fn build_table(&self, uid: &str, targets: &[Target], hub: &str) -> ClaimTable {
        let mut table = self.held_by(uid);
        let holders: BTreeSet<&String> =
            targets.iter().filter_map(|target| self.by_target.get(target)).flatten().collect();
        for (held, _) in
            holders.into_iter().filter(|holder| *holder != uid).filter_map(|holder| self.by_holder.get(holder))
        {
            for (claims, members) in held.groups() {
                let shared: Vec<Target> =
                    targets.iter().filter(|target| claims.contains_key(target)).cloned().collect();
                if let Some(claim) = shared.first().and_then(|target| claims.get(target)) {
                    table.claim(&members, &shared, claim);
                }
            }
        }
        for target in targets {
            // Targets are sorted by kind and namespace, and only those that share both can overlap.
            let first = Target { name: String::new(), ..target.clone() };
            let is_sibling = |alias: &&Target| alias.kind == target.kind && alias.namespace == target.namespace;
            let candidates: Vec<&Target> = if target.is_pattern() {
                self.by_target.range(&first..).map(|(alias, _)| alias).take_while(is_sibling).collect()
            } else {
                self.patterns.range(&first..).take_while(is_sibling).collect()
            };
            for alias in candidates.into_iter().filter(|alias| *alias != target && alias.may_overlap(target)) {
                for (alias_member, claim) in self.claims_of_others(uid, alias) {
                    let Some(name) = alias.name_on_hub(alias_member, hub) else { continue };
                    if let Some(member) = target.member_for(&name, hub) {
                        table.claim(&[MemberName::from(member)], std::slice::from_ref(target), claim);
                    }
                }
            }
        }

        table
    }

    /// Returns the claims on `target` that `uid` does not hold, with their members.
    fn claims_of_others<'a>(&'a self, uid: &'a str, target: &'a Target) -> impl Iterator<Item = (&'a str, &'a Claim)> {
        let holders = self.by_target.get(target).into_iter().flatten().filter(move |holder| *holder != uid);
        let held = holders.filter_map(|holder| self.by_holder.get(holder)).flat_map(|(held, _)| held.iter());
        held.filter_map(move |(member, claims)| Some((member.as_str(), claims.get(target)?)))
    }
}

#[cfg(test)]
mod tests {
    use rollout_core::Timestamp;

    use super::*;

    fn target(name: &str) -> Target {
        Target { kind: "Deployment.apps".to_owned(), namespace: "shop".to_owned(), name: name.to_owned() }
    }

    fn claim(uid: &str) -> Claim {
        Claim { uid: uid.to_owned(), rollout: format!("{uid}-name").into(), created_at: Timestamp::from_millis(7) }
    }

    fn take(index: &mut ClaimIndex, uid: &str, member: &str, target: &Target) {
        let mut held = index.held_by(uid);
        held.claim(&[MemberName::from(member)], std::slice::from_ref(target), &claim(uid));
        index.set(uid, ClaimsRecord::of(&held).as_ref());
    }

    #[test]
    fn table_has_own_claims_and_other_claims_on_targets() {
        let mut index = ClaimIndex::default();
        take(&mut index, "a", "m1", &target("checkout"));
        take(&mut index, "b", "m2", &target("checkout"));
        take(&mut index, "a", "m2", &target("ledger"));
        take(&mut index, "b", "m3", &target("ledger"));
        let visible = index.table("a", &[target("checkout")], "hub");
        let visible: Vec<_> = visible
            .iter()
            .flat_map(|(member, claims)| {
                claims.iter().map(move |(on, by)| (member.as_str(), on.name.as_str(), by.uid.as_str()))
            })
            .collect();
        assert_eq!(visible, [("m1", "checkout", "a"), ("m2", "checkout", "b"), ("m2", "ledger", "a")]);
        index.set("b", None);
        assert_eq!(index.table("a", &[target("checkout")], "hub"), index.held_by("a"));
    }

    #[test]
    fn rule_50_claim_on_a_hub_object_conflicts_under_every_name() {
        // Each row is the object `app-a-a` on the hub.
        let keys = [
            ("hub", "app-a-a"),
            ("a-a", "app-{{cluster}}"),
            ("app", "{{cluster}}-a-a"),
            ("a", "app-{{cluster}}-{{cluster}}"),
        ];
        for (held_member, held_name) in keys {
            let mut index = ClaimIndex::default();
            take(&mut index, "holder", held_member, &target(held_name));
            for (member, name) in keys {
                let table = index.table("other", &[target(name)], "hub");
                assert_eq!(table.keys().collect::<Vec<_>>(), [member], "{held_name} and {name}");
                assert_eq!(table[member].get(&target(name)), Some(&claim("holder")));
            }
            let elsewhere = Target { namespace: "pay".to_owned(), ..target("app-{{cluster}}") };
            assert!(index.table("other", &[target("app-a-b"), target("db-{{cluster}}"), elsewhere], "hub").is_empty());
            index.set("holder", None);
            assert_eq!(index, ClaimIndex::default());
        }
        let mut index = ClaimIndex::default();
        take(&mut index, "holder", "a", &target("app-a"));
        assert!(index.table("other", &[target("app-{{cluster}}")], "hub").is_empty(), "the object is not on the hub");
    }

    #[test]
    fn members_share_the_claims_of_other_rollouts() {
        let targets: Vec<_> = (0..500).map(|number| target(&number.to_string())).collect();
        let mut index = ClaimIndex::default();
        for (first, uid) in ["a", "b"].into_iter().enumerate() {
            let members = (first..2_000).step_by(2).map(|number| format!("m{number}").into()).collect();
            index.set(
                uid,
                Some(&ClaimsRecord { holder: claim(uid), groups: vec![(targets.iter().cloned().collect(), members)] }),
            );
        }
        let table = index.table("a", &targets, "hub");
        let copies: BTreeSet<_> = table.values().map(|claims| &raw const **claims).collect();
        assert_eq!((table.len(), copies.len()), (2_000, 2));
    }

    #[test]
    fn record_lists_each_object_and_member_once() {
        let mut index = ClaimIndex::default();
        for member in ["m1", "m2", "m3"] {
            for name in ["checkout", "ledger"] {
                take(&mut index, "a", member, &target(name));
            }
        }
        let record = ClaimsRecord::of(&index.held_by("a")).unwrap();
        assert_eq!(
            record.groups.iter().map(|(targets, members)| (targets.len(), members.len())).collect::<Vec<_>>(),
            [(2, 3)]
        );
    }
}
