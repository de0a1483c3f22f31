//! The `alerts` section of the configuration.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use reqwest::Url;
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::Problems;
use super::server::{
    BasicSection, Headers, OAuth2Section, SecretSection, Server, ServerFields, TlsSection, check_range,
};

/// Maximum number of receivers. Each has its own task, and a highly available Alertmanager counts as three.
const MAX_RECEIVERS: usize = 16;
/// Maximum number of extra labels, such as a region or a team.
const MAX_LABELS: usize = 16;
/// Maximum length of a label value, in bytes.
const MAX_VALUE_BYTES: usize = 256;
/// The default of `warmUpSeconds`. Prometheus resends an alert at its first evaluation after a minute, so with its default
/// interval within two minutes.
const DEFAULT_WARM_UP_SECONDS: u64 = 150;
/// Labels that the controller sets on alerts.
const RESERVED_LABELS: [&str; 7] = ["alertname", "rollout", "severity", "run", "revision", "step", "reason"];

/// The Alertmanagers and their settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlertsConfig {
    /// The Alertmanagers. Each receives all alerts, and alert gates read all of them.
    pub alertmanagers: Vec<ReceiverConfig>,
    /// The `haGroup` of each Alertmanager that has one, by address. A gate needs only one replica of a group.
    pub ha_groups: BTreeMap<String, String>,
    /// The external URL of the dashboard, linked from each alert.
    pub external_url: Option<String>,
    /// Labels added to every alert, such as the name of this hub.
    pub labels: BTreeMap<String, String>,
    /// The interval at which a firing alert is resent, 1s to 300s. An alert expires four intervals after it was last
    /// sent.
    pub resend: Duration,
    /// The time after the start of an Alertmanager in which it may still lack alerts, up to an hour.
    pub warm_up: Duration,
}

/// The endpoint of a receiver of alerts or notifications.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReceiverConfig {
    /// The receiver's address and the credentials for it.
    pub server: Server,
    /// The timeout of one attempt, 1s to 60s.
    pub timeout: Duration,
}

impl Default for AlertsConfig {
    fn default() -> Self {
        validate(Section::default(), &mut Problems::default())
    }
}

/// The raw `alerts` section.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub(crate) struct Section {
    alertmanagers: Vec<ReceiverSection>,
    external_url: Option<String>,
    labels: BTreeMap<String, String>,
    resend_seconds: u64,
    warm_up_seconds: u64,
    /// A removed setting, which gets its own error.
    webhook: Option<IgnoredAny>,
}

impl Default for Section {
    fn default() -> Self {
        let alertmanagers = Vec::new();
        let labels = BTreeMap::new();
        Self {
            alertmanagers,
            external_url: None,
            labels,
            resend_seconds: default_resend(),
            warm_up_seconds: DEFAULT_WARM_UP_SECONDS,
            webhook: None,
        }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct ReceiverSection {
    address: String,
    ha_group: Option<String>,
    tls: Option<TlsSection>,
    bearer_token_file: Option<PathBuf>,
    basic_auth: Option<BasicSection>,
    secret_ref: Option<SecretSection>,
    oauth2: Option<OAuth2Section>,
    #[serde(default)]
    headers: Headers,
    #[serde(default = "default_timeout")]
    timeout_seconds: u64,
}

/// Returns the default of `resendSeconds`. It is half the Prometheus default, because rollouts change within minutes.
fn default_resend() -> u64 {
    30
}

pub(super) fn default_timeout() -> u64 {
    10
}

/// Validates the section and returns the resulting configuration.
pub(super) fn validate(section: Section, problems: &mut Problems) -> AlertsConfig {
    let Section { alertmanagers, external_url, labels, resend_seconds, warm_up_seconds, webhook } = section;
    problems.require(webhook.is_none(), "alerts.webhook", || {
        "was removed, because alert gates now read Alertmanager's API; delete it, and list your Alertmanagers in alerts.alertmanagers".to_owned()
    });
    check_range(warm_up_seconds, 0, 3600, "alerts.warmUpSeconds", problems);
    check_range(resend_seconds, 1, 300, "alerts.resendSeconds", problems);
    check_labels(&labels, problems);
    if let Some(url) = &external_url {
        problems.check_public(url, "alerts.externalUrl", "every receiver gets this link");
        let is_valid = Url::parse(url).is_ok_and(|url| matches!(url.scheme(), "http" | "https") && url.has_host());
        problems.require(is_valid, "alerts.externalUrl", || {
            "must be a URL such as https://rollouts.example.com".to_owned()
        });
    }
    let groups: Vec<_> = alertmanagers.iter().map(|section| section.ha_group.clone()).collect();
    let alertmanagers = check_receivers(alertmanagers, "alerts.alertmanagers", problems);
    let addresses = alertmanagers.iter().map(|receiver| receiver.server.address.clone());
    let ha_groups = addresses
        .zip(groups)
        .filter_map(|(address, group)| Some((address, group.filter(|name| !name.is_empty())?)))
        .collect();
    AlertsConfig {
        alertmanagers,
        ha_groups,
        external_url,
        labels,
        resend: Duration::from_secs(resend_seconds),
        warm_up: Duration::from_secs(warm_up_seconds),
    }
}

fn check_receivers(sections: Vec<ReceiverSection>, path: &str, problems: &mut Problems) -> Vec<ReceiverConfig> {
    problems.require(sections.len() <= MAX_RECEIVERS, path, || {
        format!("{} entries: at most {MAX_RECEIVERS} are allowed", sections.len())
    });
    let mut addresses = BTreeSet::new();
    let mut receivers = Vec::new();
    for (index, section) in sections.into_iter().enumerate() {
        let path = format!("{path}[{index}]");
        let receiver = check_receiver(section, &path, problems);
        let is_unique = addresses.insert(receiver.server.address.clone());
        problems.require(is_unique, &format!("{path}.address"), || "is used twice".to_owned());
        receivers.push(receiver);
    }
    receivers
}

fn check_receiver(section: ReceiverSection, path: &str, problems: &mut Problems) -> ReceiverConfig {
    let ReceiverSection {
        address,
        tls,
        bearer_token_file,
        basic_auth,
        secret_ref,
        oauth2,
        headers,
        timeout_seconds,
        ..
    } = section;
    check_range(timeout_seconds, 1, 60, &format!("{path}.timeoutSeconds"), problems);
    let fields = ServerFields { address, tls, bearer_token_file, basic_auth, secret_ref, oauth2, headers };
    ReceiverConfig { server: fields.validate(path, problems), timeout: Duration::from_secs(timeout_seconds) }
}

fn check_labels(labels: &BTreeMap<String, String>, problems: &mut Problems) {
    let field = "alerts.labels";
    problems.require(labels.len() <= MAX_LABELS, field, || {
        format!("{} labels: at most {MAX_LABELS} are allowed", labels.len())
    });
    for (name, value) in labels {
        let first = name.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_');
        let has_valid_chars = name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
        problems.require(first && has_valid_chars && !name.starts_with("__"), field, || {
            format!("'{name}' is not a valid label name: use letters, digits and '_'")
        });
        problems.require(!RESERVED_LABELS.contains(&name.as_str()), field, || format!("'{name}' is a reserved label"));
        problems.require(!value.is_empty() && value.len() <= MAX_VALUE_BYTES, field, || {
            format!("the value of '{name}' must be 1 to {MAX_VALUE_BYTES} bytes long")
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Credentials;

    fn parse(text: &str) -> (AlertsConfig, String) {
        let mut problems = Problems::default();
        let config = validate(crds::yaml::from_str(text).unwrap(), &mut problems);
        (config, problems.0.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))
    }

    #[test]
    fn defaults_apply_and_no_receivers_are_configured() {
        assert_eq!(parse("{}"), (AlertsConfig::default(), String::new()));
        let (config, problems) = parse("{alertmanagers: [{address: 'http://a:9093/base', bearerTokenFile: /t}]}");
        assert_eq!(problems, "");
        let [receiver] = config.alertmanagers.try_into().unwrap();
        assert_eq!((receiver.timeout, config.resend), (Duration::from_secs(10), Duration::from_secs(30)));
        assert_eq!(receiver.server.credentials, Credentials::BearerFile("/t".into()));
        let (config, _) = parse("{alertmanagers: [{address: 'http://a', haGroup: main}, {address: 'http://b'}]}");
        assert_eq!(config.ha_groups, [(config.alertmanagers[0].server.address.clone(), "main".to_owned())].into());
    }

    #[test]
    fn all_problems_are_reported_with_field_paths() {
        let (_, problems) = parse(
            "resendSeconds: 301
externalUrl: rollouts
webhook: {bearerTokenFile: /t}
warmUpSeconds: 3601
labels: {severity: page, 'a-b': c, team: ''}
alertmanagers:
- {address: 'http://a', timeoutSeconds: 0, tls: {caFile: /ca}}
- {address: 'http://a', secretRef: {name: '', key: k}}
",
        );
        for expected in [
            "alerts.resendSeconds: 301: must be 1 to 300",
            "alerts.externalUrl: must be a URL",
            "alerts.webhook: was removed",
            "alerts.warmUpSeconds: 3601: must be 0 to 3600",
            "alerts.labels: 'severity' is a reserved label",
            "alerts.labels: 'a-b' is not a valid label name",
            "alerts.labels: the value of 'team' must be 1 to 256 bytes long",
            "alerts.alertmanagers[0].timeoutSeconds: 0: must be 1 to 60",
            "alerts.alertmanagers[0].tls: requires an https address",
            "alerts.alertmanagers[1].address: is used twice",
            "alerts.alertmanagers[1].secretRef: name and key must be set",
        ] {
            assert!(problems.contains(expected), "expected '{expected}' in {problems}");
        }
    }
}
