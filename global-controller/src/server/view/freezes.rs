//! The freezes in the banner of every page.

use crds::truncate_middle;
use rollout_core::{Policies, Timestamp};
use serde_json::{Value, json};

/// Maximum number of freezes that are shown. More would fill the screen, and each `time` event repeats them.
const MAX_FREEZES: usize = 5;
/// Maximum length of a selector or a list of namespaces: about one line.
const MAX_SCOPE_CHARS: usize = 200;

/// Returns the number of freezes that are active at `now`, and the first of them by name.
pub(super) fn active_freezes(policies: &Policies, now: Timestamp) -> Value {
    let active =
        policies.0.iter().filter_map(|policy| Some((policy, policy.frozen_by.as_ref()?, policy.period_at(now)?)));
    let items = active.clone().take(MAX_FREEZES).map(|(policy, author, period)| {
        let namespaces: Vec<_> = policy.namespaces.iter().map(String::as_str).collect();
        json!({
            "name": policy.name,
            "author": author,
            "reason": period.description,
            "selector": policy.selector.as_ref().map(|selector| truncate_middle(&selector.to_string(), MAX_SCOPE_CHARS)),
            "namespaces": truncate_middle(&namespaces.join(", "), MAX_SCOPE_CHARS),
            "end": (period.end < Timestamp::MAX).then_some(period.end),
            "allowExpedite": policy.allow_expedite,
        })
    });
    json!({"total": active.count(), "items": items.collect::<Vec<_>>()})
}
