//! What identifies the owner of a rollout to receivers: its namespaces and its labels.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// Maximum number of labels, and of namespaces in a label. Each stored alert has a copy of both.
const MAX_ENTRIES: usize = 16;
/// Maximum length of a label's key with its prefix, and of its value.
const MAX_LABEL_BYTES: usize = 63;
/// The labels that the controller sets on alerts. A rollout cannot set one, even where the alert lacks it.
const OWN_LABELS: [&str; 10] =
    ["alertname", "namespace", "reason", "revision", "rollout", "run", "severity", "stage", "step", "uid"];

/// The labels of a rollout that alerts and notifications carry, by their Kubernetes keys. Tenants choose them freely.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct OwnerLabels(BTreeMap<String, String>);

impl OwnerLabels {
    /// Selects at most 16 of a rollout's labels. Those without a prefix come first, so that tools cannot displace `team`.
    pub fn select(labels: &BTreeMap<String, String>) -> Self {
        let mut usable: Vec<_> = labels.iter().filter(|(key, value)| is_usable(key) && is_usable(value)).collect();
        usable.sort_by_key(|(key, _)| key.contains('/'));
        Self(usable.into_iter().take(MAX_ENTRIES).map(|(key, value)| (key.clone(), value.clone())).collect())
    }

    /// Returns whether there are no labels.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the keys and values.
    pub fn entries(&self) -> impl Iterator<Item = (&String, &String)> {
        self.0.iter()
    }

    /// Returns the labels under valid Prometheus names, together with the `own` labels of an alert that have a value.
    pub fn to_prometheus(&self, own: &[(&str, &str)]) -> BTreeMap<String, String> {
        let converted = self.entries().map(|(key, value)| (prometheus_name(key), value.clone()));
        let mut labels: BTreeMap<_, _> = converted.filter(|(name, _)| !OWN_LABELS.contains(&name.as_str())).collect();
        labels.extend(own.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())));
        labels.retain(|_, value| !value.is_empty());
        labels
    }
}

/// Returns whether a key or a value is short, and has the syntax of Kubernetes. Such a text needs no escaping.
fn is_usable(text: &str) -> bool {
    text.len() <= MAX_LABEL_BYTES
        && text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text.chars().all(|character| character.is_ascii_alphanumeric() || "-_./".contains(character))
}

/// Converts `app.kubernetes.io/name` to `app_kubernetes_io_name`, and `3scale` to `_3scale`.
fn prometheus_name(key: &str) -> String {
    let prefix = if key.starts_with(|first: char| first.is_ascii_digit()) { "_" } else { "" };
    format!("{prefix}{}", key.replace(['-', '.', '/'], "_"))
}

/// Returns the value of the `namespace` label, such as `pay,shop`. It ends with `...` if it omits a name, so that a route
/// for the others does not match. An invalid spec can have any text as a namespace.
pub fn namespace_label(namespaces: &BTreeSet<String>) -> String {
    let valid = namespaces.iter().map(String::as_str).filter(|name| crds::is_dns_label(name));
    let mut names: Vec<&str> = valid.take(MAX_ENTRIES).collect();
    if names.len() < namespaces.len() {
        names.push("...");
    }
    names.join(",")
}
