//! Finds the values that turn off the Secrets of a chart, by rendering it with each boolean value reversed.

use std::collections::BTreeMap;

use crds::Manifest;
use futures::StreamExt as _;
use serde_json::Value;

use super::arguments::RenderSource;
use super::source::render_once;

/// The maximum number of renders. Large charts have hundreds of booleans, and a render takes up to a second.
const MAX_ATTEMPTS: usize = 48;
/// The number of Helm processes that run at once.
const CONCURRENCY: usize = 4;
/// The maximum number of values in the advice.
const MAX_SUGGESTIONS: usize = 3;
/// Values with one of these words in their path are tried first.
const LIKELY_WORDS: [&str; 7] = ["secret", "auth", "password", "credential", "token", "tls", "cert"];

/// Adds the boolean values by path. Leaves out the keys that `--set` would need an escape for.
pub(super) fn collect(values: &Value, prefix: &str, switches: &mut BTreeMap<String, bool>) {
    for (key, value) in values.as_object().into_iter().flatten() {
        if !key.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte)) {
            continue;
        }
        match value {
            // The values of a chart come first, and override those of its subcharts.
            Value::Bool(is_on) => _ = switches.entry(format!("{prefix}{key}")).or_insert(*is_on),
            _ => collect(value, &format!("{prefix}{key}."), switches),
        }
    }
}

/// Returns the flags with which `source` has no refused Secret. Those that remove the fewest other objects come first.
pub(super) async fn find_flags(
    source: &RenderSource,
    name: &str,
    switches: BTreeMap<String, bool>,
    manifests: &[Manifest],
) -> Vec<String> {
    let mut switches = Vec::from_iter(switches);
    switches.sort_by_cached_key(|(path, is_on)| {
        let path = path.to_ascii_lowercase();
        (!LIKELY_WORDS.iter().any(|word| path.contains(word)), !is_on, path.matches('.').count())
    });
    let attempts = switches.iter().take(MAX_ATTEMPTS).map(async |(path, is_on)| {
        let assignment = format!("{path}={}", !is_on);
        let mut source = source.clone();
        source.set.push(assignment.clone());
        let (rendered, _) = render_once(&source, name).await.ok()?;
        Some((count_removed(manifests, &rendered)?, assignment))
    });
    let results: Vec<_> = futures::stream::iter(attempts).buffered(CONCURRENCY).collect().await;
    let mut found: Vec<_> = results.into_iter().flatten().collect();
    found.sort_by_key(|(removed, _)| *removed);
    found.iter().take(MAX_SUGGESTIONS).map(|(removed, assignment)| describe(assignment, *removed)).collect()
}

/// Returns how many objects other than Secrets are gone. Returns `None` if a Secret is still refused, or nothing is left.
fn count_removed(before: &[Manifest], after: &[Manifest]) -> Option<usize> {
    let applied = after.iter().filter(|manifest| !manifest.is_excluded_hook());
    if after.is_empty() || applied.clone().any(|manifest| manifest.check_secret().is_err()) {
        return None;
    }
    let kept: Vec<_> = applied.map(Manifest::object).collect();
    Some(before.iter().map(Manifest::object).filter(|object| !object.is_secret() && !kept.contains(object)).count())
}

fn describe(assignment: &str, removed: usize) -> String {
    let flag = crds::command!("--set {assignment}", assignment);
    match removed {
        0 => flag,
        1 => format!("{flag} (also removes 1 other object)"),
        _ => format!("{flag} (also removes {removed} other objects)"),
    }
}
