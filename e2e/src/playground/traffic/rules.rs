//! Traffic rules. A pod's behavior follows from its image tag unless `traffic.json` overrides it.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Default request rate per workload and member, enough for 100 requests in a window of a few seconds.
const REQUESTS_PER_SECOND: f64 = 50.0;
/// Maximum request rate. No test needs more, so a higher value is a mistake.
const MAX_REQUESTS_PER_SECOND: f64 = 1e6;
/// Default failures per 1,000 requests: a good service, with a success rate of 99.95%.
const DEFAULT_ERROR_PERMILLE: f64 = 0.5;
/// Default duration of a request.
const DEFAULT_LATENCY_MS: f64 = 20.0;
/// Maximum duration of a request: an hour.
const MAX_LATENCY_MS: f64 = 3.6e6;
/// Other teams' workloads on each member, which no rule affects. A gate that included the first would fail good releases,
/// and one that included the second would pass bad ones.
pub(super) const NEIGHBORS: [(&str, Behavior); 2] = [
    ("checkout-legacy", Behavior { requests_per_second: 10.0, success_ratio: 0.5, ..Behavior::DEFAULT }),
    ("search", Behavior { requests_per_second: 5000.0, success_ratio: 1.0, ..Behavior::DEFAULT }),
];
/// Rule key that matches every member without its own rule.
pub const ALL_MEMBERS: &str = "*";

/// Contents of `traffic.json`: rules by the pods that they select, as `MEMBER[/WORKLOAD][:TAG]`. The member can be `*`.
pub type Rules = BTreeMap<String, Rule>;

/// Traffic overrides for some pods. Omitted fields keep their defaults.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Rule {
    /// Failures per 1,000 requests, from 0 to 1000. Defaults to the tag's suffix (`-e8` means 8), or else 0.5.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error_permille: Option<f64>,
    /// Responses with the status 404 per 1,000 requests that do not fail, from 0 to 1000. Defaults to the tag's suffix (`-c8`
    /// means 8), or else 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_error_permille: Option<f64>,
    /// Responses with the status 307 per 1,000 requests without any error, from 0 to 1000. Defaults to 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub redirect_permille: Option<f64>,
    /// The duration of a request in milliseconds, up to an hour. Defaults to the tag's suffix (`-l200` means 200), or else 20.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub latency_ms: Option<f64>,
    /// Requests per second to each workload, from 0 to 1,000,000, split evenly across its pods. Defaults to 50. With 0,
    /// the pods hang: they are scraped, but count no requests.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rps: Option<f64>,
    /// If true, the pods expose no request series at all. Defaults to false.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub silent: Option<bool>,
    /// If set, the rule applies only to pods that have served for this many seconds, as with a leak.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after_seconds: Option<u64>,
    /// If true, the rule applies only while the fleet runs several tags of the workload, as if they shared a database.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub while_mixed: bool,
}

impl Rule {
    /// The rule that overrides nothing.
    pub const NONE: Self = Self {
        error_permille: None,
        client_error_permille: None,
        redirect_permille: None,
        latency_ms: None,
        rps: None,
        silent: None,
        after_seconds: None,
        while_mixed: false,
    };
}

/// What the rules can select a pod by.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ServingPod<'a> {
    pub(super) member: &'a str,
    pub(super) workload: &'a str,
    pub(super) tag: &'a str,
    /// How long the pod has served.
    pub(super) age: Duration,
    /// Whether any member runs another tag of the workload.
    pub(super) is_mixed: bool,
}

impl ServingPod<'_> {
    /// Returns the precedence of a rule, or `None` if it does not apply. The highest one wins.
    fn rank_rule(&self, key: &str, rule: &Rule) -> Option<[bool; 3]> {
        let (key, tag) = split_key(key, ':');
        let (member, workload) = split_key(key, '/');
        let applies = [self.member, ALL_MEMBERS].contains(&member)
            && workload.is_none_or(|workload| workload == self.workload)
            && tag.is_none_or(|tag| tag == self.tag)
            && rule.after_seconds.is_none_or(|seconds| self.age.as_secs() >= seconds)
            && (self.is_mixed || !rule.while_mixed);
        applies.then_some([workload.is_some(), tag.is_some(), member != ALL_MEMBERS])
    }
}

fn split_key(key: &str, separator: char) -> (&str, Option<&str>) {
    key.split_once(separator).map_or((key, None), |(start, end)| (start, Some(end)))
}

/// Effective traffic behavior of one pod.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Behavior {
    pub(super) requests_per_second: f64,
    pub(super) success_ratio: f64,
    pub(super) client_error_ratio: f64,
    pub(super) redirect_ratio: f64,
    pub(super) latency_seconds: f64,
    pub(super) silent: bool,
}

impl Behavior {
    const DEFAULT: Self = Self {
        requests_per_second: REQUESTS_PER_SECOND,
        success_ratio: 1.0 - DEFAULT_ERROR_PERMILLE / 1000.0,
        client_error_ratio: 0.0,
        redirect_ratio: 0.0,
        latency_seconds: DEFAULT_LATENCY_MS / 1000.0,
        silent: false,
    };
}

/// Returns the behavior of a pod under the most specific rule that applies to it.
pub(super) fn behavior(rules: &Rules, pod: ServingPod<'_>) -> Behavior {
    let ranked = rules.iter().filter_map(|(key, rule)| Some((pod.rank_rule(key, rule)?, *rule)));
    let Rule { error_permille, client_error_permille, redirect_permille, latency_ms, rps, silent, .. } =
        ranked.max_by_key(|(rank, _)| *rank).map_or(Rule::NONE, |(_, rule)| rule);
    let tag = pod.tag;
    Behavior {
        requests_per_second: rps.unwrap_or(REQUESTS_PER_SECOND),
        success_ratio: 1.0 - error_permille.unwrap_or_else(|| error_permille_of(tag)) / 1000.0,
        client_error_ratio: client_error_permille.or(read_suffix(tag, "-c", 1000.0)).unwrap_or(0.0) / 1000.0,
        redirect_ratio: redirect_permille.unwrap_or(0.0) / 1000.0,
        latency_seconds: latency_ms.or(read_suffix(tag, "-l", MAX_LATENCY_MS)).unwrap_or(DEFAULT_LATENCY_MS) / 1000.0,
        silent: silent.unwrap_or(false),
    }
}

fn error_permille_of(tag: &str) -> f64 {
    read_suffix(tag, "-e", 1000.0).unwrap_or(DEFAULT_ERROR_PERMILLE)
}

/// Parses the number after the last `prefix` in a tag, as in `v2-e8` or `v2-e0.5-l200`, if it is from 0 to `max`.
fn read_suffix(tag: &str, prefix: &str, max: f64) -> Option<f64> {
    let number = tag.rsplit_once(prefix)?.1.split('-').next()?.parse().ok()?;
    (0.0..=max).contains(&number).then_some(number)
}

/// Reloads the rules file when it changes.
pub(super) struct RulesWatcher {
    file: PathBuf,
    text: String,
    rules: Rules,
}

impl RulesWatcher {
    pub(super) fn new(file: PathBuf) -> Self {
        Self { file, text: String::new(), rules: Rules::new() }
    }

    pub(super) fn rules(&self) -> &Rules {
        &self.rules
    }

    /// Reloads the file and returns a progress message if it changed. An invalid file leaves the rules unchanged. A
    /// missing file clears them.
    pub(super) fn reload(&mut self) -> Option<String> {
        let text = std::fs::read_to_string(&self.file).unwrap_or_default();
        if text == self.text {
            return None;
        }
        let read = parse(&text);
        self.text = text;
        Some(match read {
            Ok(rules) => {
                self.rules = rules;
                format!("traffic: loaded {} rules from \"{}\"", self.rules.len(), self.file.display())
            }
            Err(problem) => format!("traffic: ignoring \"{}\": {problem}", self.file.display()),
        })
    }
}

fn parse(text: &str) -> Result<Rules, String> {
    if text.is_empty() {
        return Ok(Rules::new());
    }
    let rules: Rules = serde_json::from_str(text).map_err(|error| error.to_string())?;
    for (member, rule) in &rules {
        check_range(rule.rps, MAX_REQUESTS_PER_SECOND).map_err(|problem| format!("{member}.rps: {problem}"))?;
        check_range(rule.error_permille, 1000.0).map_err(|problem| format!("{member}.error_permille: {problem}"))?;
        check_range(rule.client_error_permille, 1000.0)
            .map_err(|problem| format!("{member}.client_error_permille: {problem}"))?;
        check_range(rule.redirect_permille, 1000.0)
            .map_err(|problem| format!("{member}.redirect_permille: {problem}"))?;
        check_range(rule.latency_ms, MAX_LATENCY_MS).map_err(|problem| format!("{member}.latency_ms: {problem}"))?;
    }
    Ok(rules)
}

fn check_range(value: Option<f64>, max: f64) -> Result<(), String> {
    match value {
        Some(value) if !(0.0..=max).contains(&value) => Err(format!("{value} must be between 0 and {max}")),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::float_cmp)]
    use super::*;

    #[test]
    fn tag_suffix_sets_error_rate() {
        for (tag, permille) in [("v2-e30", 30.0), ("v2-e0.5", 0.5), ("v-e1000", 1000.0), ("v2-e0", 0.0)] {
            assert_eq!(error_permille_of(tag), permille, "{tag}");
        }
        for tag in ["v2", "v2-e", "v2-e1001", "v2-e-1", "v2-edge", "v2-eNaN", "e2"] {
            assert_eq!(error_permille_of(tag), 0.5, "{tag}");
        }
    }

    #[test]
    fn tag_suffixes_combine() {
        let Behavior { success_ratio, client_error_ratio, latency_seconds, .. } =
            behavior(&Rules::new(), ServingPod { tag: "v2-l250-e500-c100", ..ServingPod::default() });
        assert_eq!((success_ratio, client_error_ratio, latency_seconds), (0.5, 0.1, 0.25));
    }

    #[test]
    fn member_rule_overrides_wildcard_and_falls_back_to_tag() {
        let rules = parse(
            r#"{"member-1": {"error_permille": 8, "rps": 2.5, "silent": false},
                "member-2": {"silent": true}, "*": {"rps": 20}}"#,
        )
        .unwrap();
        let resolve = |member: &str, tag: &str| behavior(&rules, ServingPod { member, tag, ..ServingPod::default() });
        let first = Behavior { requests_per_second: 2.5, success_ratio: 0.992, ..Behavior::DEFAULT };
        assert_eq!(resolve("member-1", "v2-e30"), first);
        assert_eq!(
            resolve("member-2", "v2-e30"),
            Behavior { requests_per_second: 50.0, success_ratio: 0.97, silent: true, ..Behavior::DEFAULT }
        );
        assert_eq!(
            resolve("member-3", "v2"),
            Behavior { requests_per_second: 20.0, success_ratio: 0.9995, ..Behavior::DEFAULT }
        );
    }

    #[test]
    fn most_specific_rule_that_applies_wins() {
        let rules = parse(
            r#"{"east": {"rps": 1}, "*:v2": {"rps": 2}, "*/cart": {"rps": 3}, "east/cart": {"rps": 4},
                "*/cart:v2": {"rps": 5, "while_mixed": true}, "east/cart:v2": {"rps": 6, "after_seconds": 60}}"#,
        )
        .unwrap();
        let cart = ServingPod { member: "east", workload: "cart", tag: "v2", ..ServingPod::default() };
        for (pod, rps) in [
            (ServingPod { workload: "orders", tag: "v1", ..cart }, 1.0),
            (ServingPod { workload: "orders", ..cart }, 2.0),
            (ServingPod { member: "west", ..cart }, 3.0),
            (cart, 4.0),
            (ServingPod { is_mixed: true, ..cart }, 5.0),
            (ServingPod { is_mixed: true, age: Duration::from_mins(1), ..cart }, 6.0),
        ] {
            assert_eq!(behavior(&rules, pod).requests_per_second, rps, "{pod:?}");
        }
    }

    #[test]
    fn invalid_file_is_ignored_and_reported_once() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("traffic.json");
        let mut watcher = RulesWatcher::new(file.clone());
        assert_eq!(watcher.reload(), None, "a missing file has no rules");
        std::fs::write(&file, r#"{"m": {"silent": true}}"#).unwrap();
        assert!(watcher.reload().unwrap().contains("1 rules"));
        for (text, expected) in [
            (r#"{"m": {"silnt": true}}"#, "silnt"),
            (r#"{"m": {}, "n": {"error_permille": 1001}}"#, "n.error_permille: 1001 must be between 0 and 1000"),
            (r#"{"m": {"rps": -1}}"#, "m.rps: -1 must"),
            ("[]", "expected a map"),
        ] {
            std::fs::write(&file, text).unwrap();
            let message = watcher.reload().unwrap();
            assert!(message.contains("ignoring") && message.contains(expected), "{message}");
            assert_eq!(watcher.reload(), None);
            assert_eq!(watcher.rules().len(), 1);
        }
        std::fs::remove_file(&file).unwrap();
        assert!(watcher.reload().unwrap().contains("0 rules"));
    }
}
