//! The names of the labels that identify a cluster, a namespace and a pod (rule 26).

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde::{Deserialize, Serialize};

/// The label names that an administrator has set for a source. Only the built-in queries use them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceLabels {
    /// The label that identifies a member.
    pub cluster: String,
    /// The namespace label that is tried before the well-known ones.
    pub namespace: String,
    /// The pod label that goes with it.
    pub pod: String,
    /// The label of a `MemberCluster` whose value the cluster label has. `None` for the member's name.
    pub cluster_value_from: Option<String>,
}

impl Default for SourceLabels {
    fn default() -> Self {
        Self { cluster: "cluster".into(), namespace: "namespace".into(), pod: "pod".into(), cluster_value_from: None }
    }
}

impl SourceLabels {
    /// Returns the names of a source that sets none.
    pub(crate) fn standard() -> &'static Self {
        static STANDARD: LazyLock<SourceLabels> = LazyLock::new(SourceLabels::default);
        &STANDARD
    }

    /// Returns the value of the cluster label for a member with this name and these labels, or `None` if it lacks its label.
    pub fn cluster_value<'a>(&self, member: &'a str, labels: &'a BTreeMap<String, String>) -> Option<&'a str> {
        self.cluster_value_from.as_ref().map_or(Some(member), |key| labels.get(key).map(String::as_str))
    }
}

/// A pair of labels for the namespace and the pod, in the order in which discovery tries them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum PodLabels {
    /// Those of the source, which default to `namespace` and `pod`, as in Prometheus Operator.
    #[default]
    Configured,
    /// OpenTelemetry's resource attributes, translated by Prometheus or a Collector.
    Translated,
    /// The same attributes as they are, as VictoriaMetrics stores them.
    Dotted,
    /// Those of the example configuration of Prometheus, and of Azure's managed service.
    Kubernetes,
}

impl PodLabels {
    /// All pairs.
    pub const ALL: [Self; 4] = [Self::Configured, Self::Translated, Self::Dotted, Self::Kubernetes];

    /// Returns the namespace label and the pod label as a built-in template writes them.
    pub(super) fn in_template(self) -> [&'static str; 2] {
        match self {
            Self::Configured => ["{{source.namespace}}", "{{source.pod}}"],
            Self::Translated => ["k8s_namespace_name", "k8s_pod_name"],
            Self::Dotted => [r#""k8s.namespace.name""#, r#""k8s.pod.name""#],
            Self::Kubernetes => ["kubernetes_namespace", "kubernetes_pod_name"],
        }
    }

    /// Returns the names of the namespace label and the pod label in a source, without quotes.
    pub fn names(self, source: &SourceLabels) -> [&str; 2] {
        if self == Self::Configured {
            return [&source.namespace, &source.pod];
        }
        self.in_template().map(|name| name.trim_matches('"'))
    }

    /// Returns the name of the pod label, unless the source sets it.
    pub(crate) fn pod_label(self) -> Option<&'static str> {
        let [_, pod] = self.in_template();
        (self != Self::Configured).then(|| pod.trim_matches('"'))
    }
}

/// Returns a label name as PromQL writes it. Only Prometheus 3 and its peers accept a quoted one, so others stay bare.
pub fn quote_label(name: &str) -> Cow<'_, str> {
    if name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_') {
        return name.into();
    }
    format!("\"{name}\"").into()
}

/// Returns the selector of a metric. Every version of Prometheus accepts a dotted name as the value of `__name__`.
pub fn select_metric(name: &str, matchers: &str) -> String {
    if name.contains('.') {
        let comma = if matchers.is_empty() { "" } else { "," };
        return format!(r#"{{__name__="{name}"{comma}{matchers}}}"#);
    }
    format!("{name}{{{matchers}}}")
}
