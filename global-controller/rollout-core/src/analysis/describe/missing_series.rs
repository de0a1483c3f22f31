//! Says what a preflight found instead of a workload's series, and which setting fixes that (rule 26).

use super::series::format_workload;
use crate::analysis::series::rates::list_rate_series;
use crate::common::{Diagnosis, MemberName, format};
use crate::gate::queries::mismatch::Mismatch;
use crate::gate::{Metric, PreflightResult, SourceLabels};
use crate::model::{Inputs, Run};

/// The source that the hub chart's `prometheus.url` defines.
const DEFAULT_SOURCE: &str = "default";

/// Describes the `preflight` of the first of these members, in which the default gate has found no series.
pub(crate) fn describe_missing_series(
    run: &Run,
    members: &[&MemberName],
    preflight: &PreflightResult,
    inputs: &Inputs,
) -> Diagnosis {
    let clusters = format::named_clusters(members);
    let queries = preflight.queries.clone();
    let found = members.first().and_then(|member| {
        let mut all_series = list_rate_series(run, member, inputs).into_iter();
        all_series.find_map(|series| {
            let mismatch = preflight.baselines.get(&series.name)?.mismatch.as_deref()?;
            Some((series.workload?, describe_mismatch(mismatch, series.metric, member, inputs)))
        })
    });
    if let Some((workload, found)) = found {
        return Diagnosis {
            queries,
            ..found.with_context(&format!("for {} on {clusters}", format_workload(&workload)))
        };
    }
    let text = format!("for {} on {clusters}, under any name that the gate knows", format::workload(&run.payload));
    Diagnosis { queries, ..Diagnosis::new(text).with_remedy(CHECK_SCRAPING, None) }
}

pub(super) const CHECK_SCRAPING: &str = "Check that Prometheus scrapes the workload or receives its metrics. If they have \
    other names, set good, total and duration in spec.analysis.successRate";

/// Describes what was found on a member, with the setting that fixes it.
pub(super) fn describe_mismatch(
    mismatch: &Mismatch,
    metric: &Metric,
    member: &MemberName,
    inputs: &Inputs,
) -> Diagnosis {
    let source = inputs.gates.labels_of(metric);
    let set = |fields: &str| match metric.source.name.as_deref() {
        Some(DEFAULT_SOURCE) => format!("In the hub chart, set {fields} under prometheus"),
        Some(address) if address.contains("://") => {
            format!("Instead of an address, use a source of the hub with {fields}")
        }
        Some(name) => format!("In the hub chart, set {fields} for {name} in prometheus.sources"),
        None => format!("Relabel the series, or query them through a source of the hub with {fields}"),
    };
    let own_queries = "set good, total and duration in spec.analysis.successRate";
    let (text, remedy) = match mismatch {
        Mismatch::ClusterLabel { label, values, names_members } => {
            return describe_cluster_label(label, values, *names_members, source, member, &set);
        }
        Mismatch::OldData { seconds: None } => (
            "its queries find earlier requests but no current samples, and the query for the time of the cluster's latest sample returned nothing".to_owned(),
            "Check that the pods are scraped, and that the cluster's samples reach Prometheus. The run continues when the queries find current samples".to_owned(),
        ),
        Mismatch::OldData { seconds: Some(seconds) } => (
            format!("the latest sample is about {} old", format::duration(*seconds)),
            "Check the cluster's Prometheus or Collector, and its remote write. The run continues when recent samples arrive".to_owned(),
        ),
        Mismatch::NoClusterLabel { labels } => (
            format!("found without a {} label, only with {}", source.cluster, labels.join(", ")),
            format!(
                "If each cluster has its own Prometheus, set gates.from: Member in the hub chart, and prometheus.url in each \
                 member chart. If another label identifies the cluster: {}",
                set("labels.cluster: LABEL")
            ),
        ),
        Mismatch::OnlyOtherClusters => (
            "found only for other clusters".to_owned(),
            format!("Check that the cluster sends the workload's metrics with the label {}, and that it has had requests", source.cluster),
        ),
        Mismatch::PodLabels { namespace, pod } => {
            (format!("found with the labels {namespace} and {pod}"), set(&format!("labels.namespace: {namespace} and labels.pod: {pod}")))
        }
        Mismatch::NotCounted { metric } => (
            format!("found {metric}, but it is too new for a rate, counts only probes, has no known status label, or is not of the chosen convention"),
            format!("Wait for its second sample, send the workload a request, remove successRate.convention, or {own_queries}"),
        ),
        Mismatch::OnlyInTargetInfo => (
            "k8s.pod.name is only in target_info, and on no known request metric".to_owned(),
            format!(
                "Promote it: add k8s.cluster.name, k8s.namespace.name and k8s.pod.name to otlp.promote_resource_attributes in \
                 Prometheus, or enable resource_to_telemetry_conversion in the Collector's exporter. If that is done, the \
                 workload has had no request, or its metrics have other names: {own_queries}"
            ),
        ),
        Mismatch::NoPodLabel { metric } => (
            format!("found {metric} in its namespace, but without a {} label", source.pod),
            format!("Keep that label where the series are scraped or aggregated, or {own_queries}"),
        ),
        Mismatch::Unanswered => ("the search under other labels failed".to_owned(), CHECK_SCRAPING.to_owned()),
        Mismatch::OnlyIngress { metric } => (
            format!("only the ingress counts requests in its namespace, in {metric}"),
            format!("To measure there, {own_queries}, as examples/ingress-metrics.yaml does"),
        ),
    };
    Diagnosis::new(text).with_remedy(&remedy, None)
}

fn describe_cluster_label(
    label: &str,
    values: &[String],
    names_members: bool,
    source: &SourceLabels,
    member: &MemberName,
    set: &dyn Fn(&str) -> String,
) -> Diagnosis {
    let own = values.iter().find(|value| *value == member.as_str()).or(values.first()).map_or("", String::as_str);
    let others: Vec<String> = values.iter().filter(|value| *value != own).map(|value| format!("{value:?}")).collect();
    let others =
        if others.is_empty() || names_members { String::new() } else { format!(" (also {})", others.join(", ")) };
    let found = Diagnosis::new(format!("found with {label}={own:?}{others}"));
    let mut fields = Vec::new();
    if label != source.cluster {
        fields.push(format!("labels.cluster: {label}"));
    }
    if names_members {
        return found.with_remedy(&set(&fields.concat()), None);
    }
    let key = source.cluster_value_from.as_deref().unwrap_or("metrics-cluster");
    if source.cluster_value_from.is_none() {
        fields.push(format!("clusterValue: \"{{{{labels.{key}}}}}\""));
    }
    let label_members = "each member with the value of its cluster, for example";
    let remedy = if fields.is_empty() {
        format!("Label {label_members}")
    } else {
        format!("{}. Then label {label_members}", set(&fields.join(" and ")))
    };
    // Only a user knows which value is that of the member, and a wrong one would measure another cluster.
    let value = if own.contains(member.as_str()) { own } else { "VALUE" };
    let value =
        if value.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte)) { value } else { "VALUE" };
    found.with_remedy(
        &remedy,
        Some(crds::command!("kubectl label --overwrite membercluster {member} {key}={value}", member, key, value)),
    )
}
