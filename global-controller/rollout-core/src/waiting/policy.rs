//! The waiting reasons for members that a policy blocks.

use std::collections::BTreeMap;

use super::WaitingOn;
use crate::common::{MemberMap, MemberName, ShortList, format};
use crate::model::{Inputs, MemberRecord, RolloutState, Run};
use crate::planning::policy::{HotfixPath, Opening, PolicyBlock, policy_block};

impl WaitingOn {
    /// Returns the most relevant reason why policies block some of these members: a hold, or else a freeze, or else the
    /// window that opens first.
    pub(crate) fn for_policies<'a>(
        run: &Run,
        names: impl IntoIterator<Item = &'a MemberName>,
        records: &MemberMap<MemberRecord>,
        inputs: &Inputs,
    ) -> Option<Self> {
        // Most members have the same policies.
        let mut openings = BTreeMap::new();
        let mut waits = Vec::new();
        for name in names {
            let Some(block) = policy_block(run, name, records.get(name), inputs) else { continue };
            let rank = if let PolicyBlock::Closed(policy) = &block {
                let policies: Vec<_> = inputs.policies_for(run, name).collect();
                let key: Vec<&String> = policies.iter().map(|policy| &policy.name).collect();
                let opening = *openings.entry(key).or_insert_with(|| Opening::of(&policies, inputs.now));
                Some((policy.frozen_by.is_none(), opening))
            } else {
                None
            };
            waits.push((name, (rank, block)));
        }
        let first = waits.iter().map(|(_, wait)| wait).min_by_key(|(rank, _)| *rank)?;
        let members = waits.iter().filter(|(_, wait)| wait == first).map(|(name, _)| MemberName::clone(name)).collect();
        let (rank, block) = first.clone();
        let period = if let PolicyBlock::Closed(policy) = &block { policy.period_at(inputs.now) } else { None };
        let description = period.map(|period| period.description.clone()).unwrap_or_default();
        let opening = rank.map_or(Opening::Never, |(_, opening)| opening);
        let blocked: Vec<&MemberName> = waits.iter().map(|(name, _)| *name).collect();
        Some(Self::Policy { members, block, description, opening, hotfix: HotfixPath::of(run, &blocked, inputs) })
    }

    /// Makes a wait for policies describe the way of a hotfix that is queued behind `run`, if there is one. It skips the queue
    /// only if the policies of all planned members allow that (rule 59).
    pub(crate) fn with_queued_hotfix(mut self, run: &Run, state: &RolloutState, inputs: &Inputs) -> Self {
        if let Self::Policy { hotfix: Some(hotfix), .. } = &mut self
            && state.header.expedited.is_some()
            && let Some(path) = HotfixPath::of(run, &state.plan.iter().collect::<Vec<_>>(), inputs)
        {
            *hotfix = HotfixPath { is_expedited: true, ..path };
        }
        self
    }
}

/// Returns the message of [`WaitingOn::Policy`].
pub(super) fn format_block(
    members: &ShortList<MemberName>,
    block: &PolicyBlock,
    description: &str,
    opening: Opening,
) -> String {
    let clusters = members.format_clusters();
    match block {
        PolicyBlock::Unreadable(policy) => format!(
            "Cannot update {clusters}, because RolloutPolicy {} cannot be read: {}.",
            policy.name,
            policy.problem.as_ref().map(ToString::to_string).unwrap_or_default()
        ),
        PolicyBlock::Strategy(policy) => format!(
            "Cannot update {clusters}: RolloutPolicy {} requires a run that follows an allowed strategy from its beginning ({}).",
            policy.name,
            format::list(&policy.allowed_strategies)
        ),
        PolicyBlock::Closed(policy) => {
            let cause = match policy.frozen_by.as_deref() {
                None => "Deployment window closed".to_owned(),
                Some("") => "Updates frozen".to_owned(),
                Some(user) => format!("Updates frozen by {user}"),
            };
            let detail = if description.is_empty() { String::new() } else { format!(": {description}") };
            let next = match (opening, &policy.frozen_by) {
                (Opening::At(time), None) => format!("The next window opens at {}", format::time(time)),
                (Opening::At(time), Some(_)) => format!("Updates resume at {}", format::time(time)),
                (Opening::NotBefore(time), _) => format!("No window opens before {}", format::time(time)),
                (Opening::Never, None) => "No window opens until a policy is changed".to_owned(),
                (Opening::Never, Some(_)) => "No end is scheduled".to_owned(),
            };
            format!("{cause} on {clusters} (RolloutPolicy {}{detail}). {next}.", policy.name)
        }
    }
}
