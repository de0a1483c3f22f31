//! The `notifications` section of the configuration.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use reqwest::Url;
use rollout_core::{NotificationEvent, RolloutNotification};
use serde::Deserialize;

use super::server::{
    BasicSection, Headers, OAuth2Section, SecretSection, ServerFields, TlsSection, check_range, check_secret_ref,
};
use super::{Problems, ReceiverConfig, SecretSource};

/// Maximum number of receivers. Each has one connection, and its name is stored with each of its notifications.
const MAX_RECEIVERS: usize = 100;
/// The address at which `kubectl clusterrollout dashboard` serves the dashboard.
const PORT_FORWARD_URL: &str = "http://127.0.0.1:8780/";
/// The address of a receiver until its secret address is read.
const UNRESOLVED_ADDRESS: &str = "https://unresolved.invalid";

/// A receiver of notifications.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotificationReceiver {
    /// A unique DNS label. Pending notifications belong to the name, so they survive changes to other fields.
    pub name: String,
    /// The format of the requests.
    pub format: NotificationFormat,
    /// The address, credentials and timeout.
    pub endpoint: ReceiverConfig,
    /// The source of an address that is itself a credential. It replaces the address in `endpoint`.
    pub secret_address: Option<SecretSource>,
    /// The events to send, or `None` for all.
    pub events: Option<BTreeSet<NotificationEvent>>,
    /// The namespaces that a payload must stay within, or `None` for all rollouts.
    pub namespaces: Option<BTreeSet<String>>,
    /// The URL of the dashboard, without a fragment.
    pub dashboard_url: String,
}

/// The format of the requests to a receiver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NotificationFormat {
    /// JSON that is signed as the Standard Webhooks specification describes, with the keys from this source.
    Webhook(SecretSource),
    /// A message for a Slack incoming webhook.
    Slack,
}

impl NotificationReceiver {
    /// Returns whether the notification passes the receiver's filters.
    pub fn accepts(&self, notification: &RolloutNotification) -> bool {
        self.subscribes_to(notification.event) && self.covers(&notification.namespaces)
    }

    /// Returns whether the receiver gets this event.
    pub fn subscribes_to(&self, event: NotificationEvent) -> bool {
        // A subscriber to rollbacks must not miss the rollback that failed, nor a subscriber to holds their end.
        let implied_by = match event {
            NotificationEvent::Failed => NotificationEvent::RolledBack,
            NotificationEvent::HoldEnded => NotificationEvent::OnHold,
            other => other,
        };
        self.events.as_ref().is_none_or(|events| events.contains(&event) || events.contains(&implied_by))
    }

    /// Returns whether the receiver gets events about a payload in these namespaces.
    pub fn covers(&self, namespaces: &BTreeSet<String>) -> bool {
        self.namespaces.as_ref().is_none_or(|allowed| !namespaces.is_empty() && namespaces.is_subset(allowed))
    }
}

/// The raw `notifications` section.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub(super) struct Section {
    external_url: Option<String>,
    receivers: Vec<ReceiverSection>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
struct ReceiverSection {
    name: String,
    r#type: ReceiverType,
    address: Option<String>,
    address_file: Option<PathBuf>,
    address_secret_ref: Option<SecretSection>,
    signing_key_file: Option<PathBuf>,
    signing_key_secret_ref: Option<SecretSection>,
    events: Option<BTreeSet<NotificationEvent>>,
    namespaces: Option<BTreeSet<String>>,
    tls: Option<TlsSection>,
    bearer_token_file: Option<PathBuf>,
    basic_auth: Option<BasicSection>,
    secret_ref: Option<SecretSection>,
    oauth2: Option<OAuth2Section>,
    headers: Headers,
    timeout_seconds: Option<u64>,
}

#[derive(Default, PartialEq, Deserialize)]
enum ReceiverType {
    #[default]
    Webhook,
    Slack,
}

/// Validates the section and returns its receivers. `alerts_url` is `alerts.externalUrl`.
pub(super) fn validate(
    section: Section,
    alerts_url: Option<&str>,
    problems: &mut Problems,
) -> Vec<NotificationReceiver> {
    let Section { external_url, receivers } = section;
    if let Some(url) = &external_url {
        problems.check_public(url, "notifications.externalUrl", "every receiver gets this link");
    }
    let dashboard_url = normalize_url(external_url.as_deref().or(alerts_url).unwrap_or(PORT_FORWARD_URL));
    problems.require(dashboard_url.is_some() || external_url.is_none(), "notifications.externalUrl", || {
        "must be a URL such as https://rollouts.example.com".to_owned()
    });
    problems.require(receivers.len() <= MAX_RECEIVERS, "notifications.receivers", || {
        format!("{} entries: at most {MAX_RECEIVERS} are allowed", receivers.len())
    });
    let mut names = BTreeSet::new();
    let checked = receivers.into_iter().enumerate().map(|(index, section)| {
        let path = format!("notifications.receivers[{index}]");
        let name = &section.name;
        problems.require(crds::is_dns_label(name) && names.insert(name.clone()), &format!("{path}.name"), || {
            format!("'{name}' must be a unique DNS label, such as shop-team")
        });
        check_filters(&section, &path, problems);
        check_receiver(section, dashboard_url.clone().unwrap_or_default(), &path, problems)
    });
    checked.collect()
}

/// Returns an HTTP URL without its fragment and with a trailing slash, which the dashboard's relative URLs need.
pub(super) fn normalize_url(text: &str) -> Option<String> {
    let mut url = Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https"))?;
    url.set_fragment(None);
    url.path_segments_mut().ok()?.pop_if_empty().push("");
    Some(url.into())
}

fn check_filters(ReceiverSection { events, namespaces, .. }: &ReceiverSection, path: &str, problems: &mut Problems) {
    for (field, count) in
        [("events", events.as_ref().map(BTreeSet::len)), ("namespaces", namespaces.as_ref().map(BTreeSet::len))]
    {
        problems.require(count != Some(0), &format!("{path}.{field}"), || {
            format!("must not be empty; omit it to receive all {field}")
        });
    }
    for namespace in namespaces.iter().flatten() {
        problems.require(crds::is_dns_label(namespace), &format!("{path}.namespaces"), || {
            format!("'{namespace}' must be the name of a namespace; patterns are not supported")
        });
    }
}

fn check_receiver(
    section: ReceiverSection,
    dashboard_url: String,
    path: &str,
    problems: &mut Problems,
) -> NotificationReceiver {
    let ReceiverSection {
        name,
        address,
        events,
        namespaces,
        tls,
        bearer_token_file,
        basic_auth,
        secret_ref,
        headers,
        ..
    } = section;
    let is_slack = section.r#type == ReceiverType::Slack;
    let secret_address =
        check_source(section.address_file, section.address_secret_ref, &format!("{path}.address"), problems);
    problems.require(address.is_some() != secret_address.is_some(), path, || {
        "must have exactly one of address, addressSecretRef and addressFile".to_owned()
    });
    problems.require(!is_slack || address.is_none(), &format!("{path}.address"), || {
        "a Slack webhook URL is a credential; use addressSecretRef or addressFile".to_owned()
    });
    let key =
        check_source(section.signing_key_file, section.signing_key_secret_ref, &format!("{path}.signingKey"), problems);
    problems.require(key.is_none() == is_slack, path, || {
        "signingKeySecretRef or signingKeyFile is required for type Webhook, and not allowed for type Slack".to_owned()
    });
    let timeout_seconds = section.timeout_seconds.unwrap_or_else(super::alerts::default_timeout);
    check_range(timeout_seconds, 1, 60, &format!("{path}.timeoutSeconds"), problems);
    let address = address.unwrap_or_else(|| UNRESOLVED_ADDRESS.to_owned());
    let server =
        ServerFields { address, tls, bearer_token_file, basic_auth, secret_ref, oauth2: section.oauth2, headers }
            .validate(path, problems);
    let endpoint = ReceiverConfig { server, timeout: Duration::from_secs(timeout_seconds) };
    let format = key.map_or(NotificationFormat::Slack, NotificationFormat::Webhook);
    NotificationReceiver { name, format, endpoint, secret_address, events, namespaces, dashboard_url }
}

/// Validates the pair of fields whose paths are `prefix` followed by `File` and by `SecretRef`.
fn check_source(
    file: Option<PathBuf>,
    secret: Option<SecretSection>,
    prefix: &str,
    problems: &mut Problems,
) -> Option<SecretSource> {
    let Some(SecretSection { name, key }) = secret else { return file.map(SecretSource::File) };
    let field = format!("{prefix}SecretRef");
    problems.require(file.is_none(), &field, || format!("must not be set together with {prefix}File"));
    check_secret_ref(&name, &key, &field, problems);
    Some(SecretSource::SecretRef { name, key })
}

/// Parses and validates a `notifications` section.
#[cfg(test)]
pub(crate) fn parse(text: &str) -> Result<Vec<NotificationReceiver>, super::Error> {
    let mut problems = Problems::default();
    let receivers = validate(crds::yaml::from_str(text)?, None, &mut problems);
    problems.into_result(receivers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_problems_are_reported_without_the_address() {
        let text = "externalUrl: rollouts
receivers:
- {name: a, type: Slack, address: 'https://hooks.example.com/hunter2', namespaces: []}
- {name: a, namespaces: ['shop-*'], events: []}
- {name: b, type: Slack, addressFile: /a, addressSecretRef: {name: a, key: b}, signingKeyFile: /k}";
        let problems = parse(text).unwrap_err().to_string();
        for expected in [
            "notifications.externalUrl: must be a URL",
            "[0].address: a Slack webhook URL is a credential",
            "[0].namespaces: must not be empty",
            "[1].name: 'a' must be a unique",
            "[1].namespaces: 'shop-*'",
            "[1].events: must not be empty",
            "[1]: must have exactly one of address",
            "[1]: signingKeySecretRef",
            "[2].addressSecretRef: must not be set together",
            "[2]: signingKeySecretRef",
        ] {
            assert!(problems.contains(expected), "expected '{expected}' in {problems}");
        }
        assert!(!problems.contains("hunter2"));
    }

    #[test]
    fn dashboard_url_ends_with_one_slash() {
        assert_eq!(normalize_url("https://a").unwrap(), "https://a/");
        for url in ["https://a/b", "https://a/b/", "https://a/b#view=matrix"] {
            assert_eq!(normalize_url(url).unwrap(), "https://a/b/");
        }
    }
}
