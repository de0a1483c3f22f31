//! Determines which claims a rollout needs, and whether it can take them (rule 7).

use std::collections::{BTreeMap, BTreeSet};

use super::selection::select_members;
use crate::common::{MemberMap, MemberName, RolloutName, Timestamp};
use crate::model::{
    Claim, ClaimTable, Claims, Inputs, MemberInfo, Rollout, RolloutState, Target, claim_of, targets, targets_of,
};

/// A rollout that could start if it acquired its claims.
#[derive(Clone, Copy, Debug)]
pub struct Contender<'a> {
    /// The validated rollout.
    pub rollout: &'a Rollout,
    /// Whether the rollout has started a run. If so, it keeps the claims that it holds.
    pub started: bool,
}

/// The availability of the claims that a rollout needs on its selected members.
#[derive(Debug, Default)]
pub(crate) struct ClaimAvailability {
    /// Groups of uncontested members, each with the targets that are unclaimed in them.
    pub free: Vec<(Vec<MemberName>, Vec<Target>)>,
    /// The members that other rollouts have claimed, keyed by rollout name.
    pub contested: BTreeMap<RolloutName, Vec<MemberName>>,
}

impl ClaimAvailability {
    /// Checks the rollout's own targets on all `members`.
    pub fn of(rollout: &Rollout, members: &[MemberName], claims: &Claims) -> Self {
        Self::for_targets(rollout, &targets(rollout), members, claims)
    }

    /// Checks the given `targets` on all `members`.
    pub fn for_targets(rollout: &Rollout, targets: &[Target], members: &[MemberName], claims: &Claims) -> Self {
        let mut availability = Self::default();
        // Most members have the same claims, so each distinct set is checked once. This has the conflicting claim and
        // the index in `free` for each.
        let mut results = BTreeMap::new();
        for member in members {
            let key = (claims.held.get(member), claims.reserved.get(member));
            let (conflict, index) = *results.entry(key).or_insert_with(|| {
                let conflict = claims.find_conflict(&rollout.uid, member, targets);
                let free = targets.iter().filter(|target| claims.holder(member, target).is_none());
                availability.free.push((Vec::new(), free.cloned().collect()));
                (conflict, availability.free.len() - 1)
            });
            match conflict {
                Some(claim) => availability.contested.entry(claim.rollout.clone()).or_default().push(member.clone()),
                None => availability.free[index].0.push(member.clone()),
            }
        }
        availability.free.retain(|(members, targets)| !members.is_empty() && !targets.is_empty());
        availability
    }

    /// Returns the members that another rollout has claimed.
    pub fn contested_members(&self) -> BTreeSet<&MemberName> {
        self.contested.values().flatten().collect()
    }
}

/// Returns the selected members that other rollouts have claimed, by rollout.
pub(crate) fn find_contested(rollout: &Rollout, inputs: &Inputs) -> BTreeMap<RolloutName, Vec<MemberName>> {
    // A selector reads the whole fleet.
    if !inputs.claims.has_rivals(&rollout.uid) {
        return BTreeMap::new();
    }
    ClaimAvailability::of(rollout, &select_members(rollout, &inputs.members).members, &inputs.claims).contested
}

/// Returns the objects that members may receive whatever the spec is: those of the accepted run and the run in progress.
pub fn live_targets(state: &RolloutState) -> Vec<Target> {
    state.live_runs().flat_map(|run| targets_of(&run.payload)).collect()
}

/// Returns the claims that older, unstarted `contenders` are about to take.
///
/// Contenders are served oldest first. A contender that cannot get all of its claims takes none.
pub fn reserved_by_older(
    rollout: &Rollout,
    contenders: &[Contender<'_>],
    members: &MemberMap<MemberInfo>,
    held: &ClaimTable,
) -> ClaimTable {
    let unstarted = contenders.iter().filter(|contender| !contender.started).map(|contender| contender.rollout);
    let mut older: Vec<&Rollout> =
        unstarted.clone().filter(|other| priority_key(other) < priority_key(rollout)).collect();
    older.sort_by_key(|other| priority_key(other));
    let unstarted: BTreeMap<&str, &Rollout> = unstarted.chain([rollout]).map(|one| (one.uid.as_str(), one)).collect();
    let mut reserved = ClaimTable::default();
    for contender in older {
        let selection = select_members(contender, members);
        let is_blocked = |member: &MemberName, target: &Target| {
            let holder =
                held.get(member).and_then(|claims| claims.get(target)).filter(|claim| claim.uid != contender.uid);
            // A holder that has started keeps its claim. One that has not loses it to an older contender.
            let has_priority = |claim: &Claim| {
                unstarted.get(claim.uid.as_str()).is_none_or(|holder| priority_key(holder) < priority_key(contender))
            };
            holder.is_some_and(has_priority) || reserved.get(member).is_some_and(|claims| claims.contains_key(target))
        };
        let targets = targets(contender);
        // One member stands for all that have the same claims.
        let distinct: BTreeMap<_, _> =
            selection.members.iter().map(|member| ((held.get(member), reserved.get(member)), member)).collect();
        let is_any_blocked =
            distinct.into_values().any(|member| targets.iter().any(|target| is_blocked(member, target)));
        if is_any_blocked || !selection.missing.is_empty() {
            continue;
        }
        reserved.claim(&selection.members, &targets, &claim_of(contender));
    }
    reserved
}

/// Orders rollouts that request the same object. The lower key wins.
fn priority_key(rollout: &Rollout) -> (Timestamp, &str) {
    (rollout.created_at, &rollout.uid)
}
