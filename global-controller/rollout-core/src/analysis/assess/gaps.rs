//! What a pause skips, because no user has asked for it and there is nothing to measure (rule 96).

use super::assessment::Assessment;
use crate::analysis::series::state::Series;
use crate::common::MemberName;

/// What the current pause or soak has not measured.
pub(crate) struct Unmeasured<'a> {
    /// Whether no updated member has pods.
    pub has_no_members: bool,
    /// A member on which a part of the release is not in use yet, and the cause that its agent has reported.
    pub untested: Option<(&'a MemberName, &'a String)>,
    /// The success rates that are skipped.
    pub rates: Vec<Series<'a>>,
    /// Whether nothing at all was measured.
    pub is_total: bool,
}

/// Returns `None` outside of a pause or soak.
pub(super) fn find_unmeasured<'a>(gate: &Assessment<'a>) -> Option<Unmeasured<'a>> {
    let Assessment { state, inputs, .. } = *gate;
    let pause = gate.pause()?;
    let members = pause.active.measurable_members(state, inputs);
    let find_untested = |&name: &&'a MemberName| {
        let (_, report) = inputs.report(name)?;
        Some((name, report.workload.as_ref()?.untested_config.as_ref()?))
    };
    Some(Unmeasured {
        has_no_members: members.is_empty(),
        untested: members.keys().find_map(find_untested),
        rates: pause.sorted().skipped.iter().filter(|series| series.metric.rule.is_success_rate()).cloned().collect(),
        is_total: pause.judged().is_empty() && pause.active.gate.alerts.is_empty(),
    })
}
