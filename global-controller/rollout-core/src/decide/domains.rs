//! Limits how many members of each failure domain may be updating at once.
//!
//! A failure domain is the set of members that have the same value of the `spreadBy` label. The counts cover one
//! [`crate::Campaign`] (the latest run or the catch-up) in the [`Draft`], the decision under construction.

use std::collections::BTreeMap;

use crds::IntOrPercent;

use super::draft::Draft;

use crate::model::campaign::CampaignKind;

/// The number of updating members in each domain, and the limit.
pub(super) struct DomainLimits {
    label: String,
    limit: IntOrPercent,
    /// The numbers of planned and updating members, by domain.
    counts: BTreeMap<String, DomainCount>,
}

#[derive(Default)]
struct DomainCount {
    planned: usize,
    updating: usize,
}

impl DomainLimits {
    /// Counts a campaign's members by domain. Returns `None` if there is no per-domain limit.
    ///
    /// An unreachable member keeps its slot, because the update may be what took it down.
    pub(super) fn of(draft: &Draft<'_>, kind: CampaignKind) -> Option<Self> {
        let order = draft.run(kind)?.pipeline.order.as_ref()?;
        let (label, limit) = (order.spread_by.clone()?, order.max_per_domain?);
        let mut domains = Self { label, limit, counts: BTreeMap::new() };
        let campaign = draft.state.campaign(kind)?;
        for name in campaign.members.iter() {
            let domain = domains.domain(draft, name);
            let count = domains.counts.entry(domain).or_default();
            count.planned += 1;
            count.updating += usize::from(campaign.phase_of(&draft.state.members, name).is_updating());
        }
        Some(domains)
    }

    pub(super) fn has_capacity(&self, draft: &Draft<'_>, name: &str) -> bool {
        let count = self.counts.get(&self.domain(draft, name));
        count.is_none_or(|count| count.updating < self.limit.resolve_ceil(count.planned).max(1))
    }

    /// Counts one more member as updating.
    pub(super) fn reserve(&mut self, draft: &Draft<'_>, name: &str) {
        self.counts.entry(self.domain(draft, name)).or_default().updating += 1;
    }

    /// Returns a member's domain. Members without the label form one domain.
    fn domain(&self, draft: &Draft<'_>, name: &str) -> String {
        let info = draft.inputs.members.get(name);
        info.map_or("", |info| info.label(&self.label)).to_owned()
    }
}
