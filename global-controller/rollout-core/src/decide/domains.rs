//! Limits how many members of each failure domain may be updating at once. A failure domain is the set of members that
//! have the same value of the `spreadBy` label.

use std::collections::BTreeMap;

use crds::IntOrPercent;

use crate::common::MemberName;
use crate::model::Inputs;
use crate::progress::category::Category;
use crate::progress::view::RunView;

/// The number of updating members in each domain, and the limit.
pub(super) struct DomainLimits<'a> {
    label: &'a str,
    limit: IntOrPercent,
    counts: BTreeMap<&'a str, DomainCount>,
    inputs: &'a Inputs,
}

#[derive(Default)]
struct DomainCount {
    planned: usize,
    updating: usize,
}

impl<'a> DomainLimits<'a> {
    /// Counts the planned members by domain. Returns `None` if there is no per-domain limit.
    ///
    /// An unreachable member keeps its slot, because the update may be what took it down.
    pub(super) fn of(RunView { run, rollout }: RunView<'a>) -> Option<Self> {
        let order = run.pipeline.order.as_ref()?;
        let label = order.spread_by.as_deref()?;
        let mut domains = Self { label, limit: order.max_per_domain?, counts: BTreeMap::new(), inputs: rollout.inputs };
        for name in rollout.state.plan.iter() {
            let count = domains.count_of(name);
            count.planned += 1;
            // A pod canary that could not start must not occupy the slot that its own promotion needs.
            let is_ready = rollout.tally.progress_of(name).is_some_and(|one| one.category == Category::Ready);
            count.updating += usize::from(rollout.state.phase_in(run, name).is_updating() && !is_ready);
        }
        Some(domains)
    }

    /// Counts one more member as updating, and returns whether its domain had the capacity.
    pub(super) fn reserve(&mut self, name: &MemberName) -> bool {
        let limit = self.limit;
        let count = self.count_of(name);
        let fits = count.updating < limit.resolve_ceil(count.planned).max(1);
        count.updating += usize::from(fits);
        fits
    }

    /// Members without the label form one domain.
    fn count_of(&mut self, name: &MemberName) -> &mut DomainCount {
        let domain = self.inputs.members.get(name).map_or("", |info| info.label(self.label));
        self.counts.entry(domain).or_default()
    }
}
