//! Looks for a workload's requests where the default gate does not, to explain why it finds none (rule 26).
//!
//! Every query matches the workload's namespace, so it shows a tenant nothing of another. No result is evidence for a verdict.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use crds::{MeasuredFrom, QueryResult};
use serde::{Deserialize, Serialize};

use super::conventions::cluster_matcher;
use super::conventions::table::ROWS;
use super::labels::{PodLabels, SourceLabels};
use crate::common::{TimeDelta, Timestamp};
use crate::gate::Template;

/// The series in which Prometheus keeps the resource attributes that are not promoted to labels.
const TARGET_INFO: &str = "target_info";
/// The request counters of ingress controllers that name the namespace of the backend.
const INGRESS_COUNTERS: [&str; 1] = ["nginx_ingress_controller_requests"];
/// The labels that a scraper renames because it has its own.
const EXPORTED_LABELS: [&str; 2] = ["exported_namespace", "exported_pod"];
/// Common names of the cluster label. The search returns a series for each of their values.
const CLUSTER_LABELS: &str = "cluster, cluster_id, cluster_name, k8s_cluster, k8s_cluster_name, kubernetes_cluster";
/// The number of label values or names that a message quotes.
const MAX_QUOTED: usize = 8;

type Labels = BTreeMap<String, String>;

/// What was found instead of a workload's series.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all_fields = "camelCase")]
pub(crate) enum Mismatch {
    /// The latest sample is too old. The age is unknown if the preflight has only seen that.
    OldData { seconds: Option<i64> },
    /// The cluster is identified by another label, or by values that name no member.
    ClusterLabel { label: String, values: Vec<String>, names_members: bool },
    /// No label seems to identify the cluster. The series has these.
    NoClusterLabel { labels: Vec<String> },
    /// Only other members have the series.
    OnlyOtherClusters,
    /// The namespace and the pod are in labels that discovery does not try.
    PodLabels { namespace: String, pod: String },
    /// The series match, but their metric belongs to another convention, lacks the status, or counts only probes.
    NotCounted { metric: String },
    /// The pod is only an attribute of its OpenTelemetry resource.
    OnlyInTargetInfo,
    /// A request metric in the namespace names no pod.
    NoPodLabel { metric: String },
    /// Only an ingress controller counts requests in the namespace.
    OnlyIngress { metric: String },
    /// The source did not answer the search.
    Unanswered,
}

/// What the gate has looked for.
pub(crate) struct ExpectedSeries<'a> {
    pub workload: &'a str,
    /// The settings of the source, or `None` for a member's own Prometheus.
    pub source: Option<&'a SourceLabels>,
    /// The member's value of the cluster label.
    pub cluster: &'a str,
    /// Returns whether any member has this value.
    pub is_member: &'a dyn Fn(&str) -> bool,
}

/// The labels under which a query looks for the namespace and the pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LabelPair {
    /// Those that discovery tries.
    Known(PodLabels),
    /// Those that a scraper has renamed.
    Exported,
}

impl LabelPair {
    /// Returns the namespace label and the pod label, as a template writes them.
    fn in_template(self) -> [&'static str; 2] {
        if let Self::Known(labels) = self { labels.in_template() } else { EXPORTED_LABELS }
    }
}

/// Returns the queries for the labels of some series that may count the workload's requests, on any cluster.
pub(crate) fn label_queries() -> &'static [(LabelPair, Template)] {
    static QUERIES: LazyLock<Vec<(LabelPair, Template)>> = LazyLock::new(build_label_queries);
    &QUERIES
}

fn build_label_queries() -> Vec<(LabelPair, Template)> {
    let counters: BTreeSet<String> = ROWS.iter().map(|row| row.counter.replace('.', "[.]")).collect();
    let counters = Vec::from_iter(counters).join("|");
    let ingress = INGRESS_COUNTERS.join("|");
    let build = |[namespace, pod]: [&str; 2]| {
        let select =
            |names: &str, more: &str| format!(r#"{{__name__=~"{names}",{namespace}="{{{{namespace}}}}"{more}}}"#);
        let of_pods = select(&format!("{counters}|{TARGET_INFO}"), &format!(r#",{pod}=~"{{{{pods}}}}""#));
        let dotted = if pod.contains('"') { r#", "k8s.cluster.name""# } else { "" };
        let by_cluster = format!("topk by (__name__, {{{{source.cluster}}}}, {CLUSTER_LABELS}{dotted}) (1, {of_pods})");
        let without_pod = select(&counters, &format!(r#",{pod}="""#));
        Template::builtin(&format!(
            "topk(48, {by_cluster}) or topk(12, {without_pod}) or topk(1, {})",
            select(&ingress, "")
        ))
    };
    let pairs = PodLabels::ALL.into_iter().map(LabelPair::Known).chain([LabelPair::Exported]);
    pairs.map(|pair| (pair, build(pair.in_template()))).collect()
}

/// Returns the query for the time of the namespace's latest scrape in the last hour, in Unix seconds.
pub(crate) fn last_scrape_query(from: MeasuredFrom) -> Template {
    let up = ["up{", cluster_matcher(from), r#"{{source.namespace}}="{{namespace}}"}"#].concat();
    // The last step of the subquery can be four minutes old, so it decides only if there is no current sample.
    Template::builtin(&format!("max(timestamp({up})) or max(max_over_time(timestamp({up})[1h:4m]))"))
}

/// Returns whether a label has a common name of the cluster label. Istio's `destination_cluster` is the same in all clusters.
fn is_cluster_label(name: &str) -> bool {
    CLUSTER_LABELS.split(", ").any(|known| known == name.replace('.', "_"))
}

/// A series that a query of [`label_queries`] has returned.
struct Found<'a> {
    labels: &'a Labels,
    metric: &'a str,
    queried: LabelPair,
}

impl Mismatch {
    /// Reads the results of [`label_queries`] and [`last_scrape_query`]. `max_lag` is the age at which data is too old.
    pub fn find(
        results: &[(LabelPair, &QueryResult)],
        last_scrape: &QueryResult,
        expected: &ExpectedSeries<'_>,
        now: Timestamp,
        max_lag: TimeDelta,
    ) -> Option<Self> {
        let age = last_scrape.first_number().map(|seconds| now - Timestamp::from_secs_f64(seconds));
        if let Some(age) = age.filter(|age| *age > max_lag) {
            return Some(Self::OldData { seconds: Some(age.as_secs()) });
        }
        let mut found = Vec::new();
        for &(queried, result) in results {
            let QueryResult::Labels(series) = result else { continue };
            found.extend(
                series.iter().filter_map(|labels| Some(Found { labels, metric: labels.get("__name__")?, queried })),
            );
        }
        let (ingress, found): (Vec<_>, Vec<_>) = found.iter().partition(|one| INGRESS_COUNTERS.contains(&one.metric));
        let (resources, counters): (Vec<_>, Vec<_>) = found.into_iter().partition(|one| one.metric == TARGET_INFO);
        let own: Vec<_> =
            counters.iter().filter_map(|one| Some((*one, one.find_pod_label(expected.workload)?))).collect();
        if let Some((first, pod)) = own.first() {
            let series: Vec<&Labels> = own.iter().map(|(one, _)| one.labels).collect();
            // In a large fleet, the member's own series may not be among those that were returned.
            return match first.explain_pod_label(pod, expected) {
                labels @ Self::PodLabels { .. } => Some(labels),
                other => Some(Self::of_cluster(&series, expected).unwrap_or(other)),
            };
        }
        if !resources.is_empty() {
            return Some(Self::OnlyInTargetInfo);
        }
        let without_pod = counters.iter().find(|one| one.labels.keys().all(|name| !name.contains("pod")));
        let without_pod = without_pod.map(|one| Self::NoPodLabel { metric: one.metric.to_owned() });
        let found = without_pod.or_else(|| Some(Self::OnlyIngress { metric: ingress.first()?.metric.to_owned() }));
        let is_unanswered = results.iter().any(|(queried, result)| match result {
            // Prometheus 2 rejects the queries that have quoted label names.
            QueryResult::Failed(_) => *queried == LabelPair::Known(PodLabels::Configured),
            other => matches!(other, QueryResult::Unavailable(_)),
        });
        found.or(is_unanswered.then_some(Self::Unanswered))
    }

    /// Returns why none of the workload's `series` counts for the member, or `None` if one does.
    fn of_cluster(series: &[&Labels], expected: &ExpectedSeries<'_>) -> Option<Self> {
        let configured = &expected.source?.cluster;
        let values_of = |label: &String| series.iter().filter_map(|labels| labels.get(label)).collect::<BTreeSet<_>>();
        if values_of(configured).iter().any(|value| *value == expected.cluster) {
            return None;
        }
        let names: BTreeSet<&String> = series.iter().flat_map(|labels| labels.keys()).collect();
        let mut others = names.iter().filter(|name| **name != configured);
        let names_members = |label: &String| values_of(label).iter().any(|value| (expected.is_member)(value));
        if !names_members(configured)
            && let Some(label) = others.find(|label| names_members(label))
        {
            let values = values_of(label).into_iter().take(MAX_QUOTED).cloned().collect();
            return Some(Self::ClusterLabel { label: (*label).clone(), values, names_members: true });
        }
        let Some(label) = names.get(configured).or_else(|| names.iter().find(|name| is_cluster_label(name))) else {
            let names = names.into_iter().filter(|name| *name != "__name__");
            return Some(Self::NoClusterLabel { labels: names.take(2 * MAX_QUOTED).cloned().collect() });
        };
        let unknown = values_of(label).into_iter().filter(|value| !(expected.is_member)(value));
        let mut values: Vec<String> = unknown.cloned().collect();
        // `eks-east` is the likeliest value of the member `east`.
        values.sort_by_key(|value| !value.contains(expected.cluster));
        values.truncate(MAX_QUOTED);
        if values.is_empty() {
            return Some(Self::OnlyOtherClusters);
        }
        Some(Self::ClusterLabel { label: (*label).clone(), values, names_members: false })
    }
}

impl<'a> Found<'a> {
    /// Returns the label that names a pod of the workload. That of the query is preferred.
    fn find_pod_label(&self, workload: &str) -> Option<&'a String> {
        let prefix = format!("{workload}-");
        let mut labels = self.labels.iter().filter(|(_, value)| value.starts_with(&prefix)).map(|(name, _)| name);
        let [_, queried] = self.queried.in_template();
        let is_queried = |name: &&String| *name == queried.trim_matches('"') || *name == "pod";
        labels.clone().find(is_queried).or_else(|| labels.find(|name| name.contains("pod") || *name == "instance"))
    }

    /// Returns why a series of the right cluster does not count, given its `pod` label.
    fn explain_pod_label(&self, pod: &str, expected: &ExpectedSeries<'_>) -> Mismatch {
        let source = expected.source.unwrap_or(SourceLabels::standard());
        let [namespace, queried_pod] = match self.queried {
            LabelPair::Known(PodLabels::Configured) => [source.namespace.as_str(), source.pod.as_str()],
            pair => pair.in_template().map(|name| name.trim_matches('"')),
        };
        if pod == queried_pod && self.queried != LabelPair::Exported {
            return Mismatch::NotCounted { metric: self.metric.to_owned() };
        }
        Mismatch::PodLabels { namespace: namespace.to_owned(), pod: pod.to_owned() }
    }
}
