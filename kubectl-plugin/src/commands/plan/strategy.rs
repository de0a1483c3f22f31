//! Shows what a changed `RolloutStrategy` means for the rollouts that reference it, for `plan` and `diff`.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use crds::{ObjectChange, RolloutStrategy, StrategyChange, StrategyPreview, StrategyPreviewRequest};
use kube::ResourceExt as _;
use rollout_client::diff::FieldDiff;

use super::files::AppliedObjects;
use crate::controller;
use crate::output::wrap;

/// Previews a strategy of the `applied` files. It leaves out the rollouts in those files, whose specs may change too.
pub(crate) async fn request_preview(
    url: &str,
    strategy: &RolloutStrategy,
    applied: &AppliedObjects,
) -> Result<StrategyPreview> {
    let request = StrategyPreviewRequest { strategy: strategy.clone(), templates: applied.templates.clone() };
    let preview = controller::preview_strategy(url, &request).await;
    let mut preview = preview.with_context(|| format!("RolloutStrategy {} was not previewed", strategy.name_any()))?;
    preview.rollouts.retain(|change| applied.rollouts.iter().all(|rollout| rollout.name_any() != change.name));
    Ok(preview)
}

/// Lists the rollouts, with one entry for all that change in the same way.
pub(crate) fn format_preview(preview: &StrategyPreview, applied: &AppliedObjects) -> String {
    let other = if applied.rollouts.is_empty() { "" } else { " other" };
    let users = match preview.rollouts.len() {
        0 => format!("no{other} rollout"),
        1 => format!("1{other} rollout"),
        count => format!("{count}{other} rollouts"),
    };
    let state = if preview.is_changed { "changed" } else { "unchanged" };
    let suffix = if preview.is_partial { " that you may see" } else { "" };
    let mut text = format!("RolloutStrategy {}: {state}, used by {users}{suffix}\n", preview.name);
    let mut groups: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for change in &preview.rollouts {
        groups.entry(format_change(change, preview.is_changed)).or_default().push(&change.name);
    }
    for (change, names) in groups {
        text.push('\n');
        text += &wrap("", &format!("{}:", names.join(", ")));
        text += &change;
    }
    text
}

fn format_change(change: &StrategyChange, is_strategy_changed: bool) -> String {
    let [before, after] = [&change.before, &change.after]
        .map(|lines| lines.iter().flat_map(|line| [line.as_str(), "\n"]).collect::<String>());
    let mut lines = FieldDiff::default();
    lines.compare_text("", &before, &after);
    let mut text = match lines.into_object_diff(String::new(), ObjectChange::Changed) {
        Some(diff) => String::clone(&diff.text),
        None if after.is_empty() => String::new(),
        None if is_strategy_changed => {
            "  Its steps, limits and conditions stay the same on the current clusters.\n".to_owned()
        }
        None => return "  No changes.\n".to_owned(),
    };
    text += &wrap("  ", &format!("{}.", change.effect));
    if let Some(hold) = &change.hold {
        text += &wrap("  Warning: ", &format!("the rollout would hold: {}: {}", hold.reason, hold.message));
    }
    text
}

/// Returns an error for each rollout that the strategy would put on hold.
pub(super) fn list_errors(preview: &StrategyPreview) -> impl Iterator<Item = String> {
    preview.rollouts.iter().filter_map(|change| {
        let reason = &change.hold.as_ref()?.reason;
        Some(format!("{} would hold with RolloutStrategy {}: {reason}", change.name, preview.name))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rollouts_with_the_same_change_share_an_entry() {
        let change = |name: &str, after: &str| StrategyChange {
            name: name.to_owned(),
            before: vec!["step 1: pause 5m".to_owned(), "step 2".to_owned()],
            after: vec![after.to_owned(), "step 2".to_owned()],
            effect: "Later".to_owned(),
            hold: None,
        };
        let rollouts =
            vec![change("a", "step 1: pause 1m"), change("b", "step 1: pause 5m"), change("c", "step 1: pause 1m")];
        let preview = StrategyPreview { name: "s".to_owned(), is_changed: true, is_partial: true, rollouts };
        let expected = [
            "RolloutStrategy s: changed, used by 3 rollouts that you may see\n",
            "b:\n  Its steps, limits and conditions stay the same on the current clusters.\n  Later.\n",
            "a, c:\n-   step 1: pause 5m\n+   step 1: pause 1m\n  Later.\n",
        ];
        assert_eq!(format_preview(&preview, &AppliedObjects::default()), expected.join("\n"));
    }
}
