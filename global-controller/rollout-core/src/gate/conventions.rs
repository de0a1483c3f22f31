//! The built-in queries of the success rate, and the pod names by which they select a workload (rule 26).
//!
//! Prometheus Operator adds `namespace` and `pod` to every series that it scrapes from a pod. No other label identifies
//! a workload without extra relabeling ([ADR 81](../../../../docs/adr/0081-default-gate.md)).

use crds::{MeasuredFrom, MeasuredWorkload, MetricConvention};

use super::template::Template;

/// How one kind of instrumentation counts requests.
pub(crate) struct Convention {
    pub name: MetricConvention,
    counter: &'static str,
    /// Selects all requests. It requires the label that `good` reads, so that a series without it is no evidence.
    total: &'static str,
    /// Selects the successful requests among them.
    good: &'static str,
}

/// The usual paths of probes and scrapes, which succeed even if no user reaches the workload. Replaces `PROBES`.
const PROBE_PATHS: &str = "/(healthz?|livez|readyz?|metrics)";

pub(crate) const CONVENTIONS: [Convention; 5] = [
    Convention {
        name: MetricConvention::Prometheus,
        counter: "http_requests_total",
        total: r#"code=~"[1-5]..",handler!~"PROBES",path!~"PROBES""#,
        good: r#"code!~"5..""#,
    },
    Convention {
        name: MetricConvention::OpenTelemetry,
        counter: "http_server_request_duration_seconds_count",
        total: r#"http_response_status_code=~"[1-5]..",http_route!~"PROBES""#,
        good: r#"http_response_status_code!~"5..""#,
    },
    Convention {
        name: MetricConvention::Micrometer,
        counter: "http_server_requests_seconds_count",
        total: r#"status=~"[1-5]..",uri!~"/actuator.*""#,
        good: r#"status!~"5..""#,
    },
    Convention {
        name: MetricConvention::Istio,
        counter: "istio_requests_total",
        total: r#"reporter="destination",response_code=~"[1-5]..""#,
        // gRPC reports a server error with HTTP 200. These are the server errors in OpenTelemetry's RPC conventions.
        good: r#"response_code!~"5..",grpc_response_status!~"2|4|12|13|14|15""#,
    },
    Convention {
        name: MetricConvention::Linkerd,
        counter: "response_total",
        // 4191 is the admin port of the proxy.
        total: r#"direction="inbound",classification=~".+",route_name!="probe",target_port!="4191""#,
        good: r#"classification="success""#,
    },
];

/// Returns the matchers that select a workload's pods. A member's own Prometheus has no `cluster` label.
fn workload_matchers(from: MeasuredFrom) -> String {
    let cluster = if from.is_hub() { r#"cluster="{{cluster}}","# } else { "" };
    [cluster, r#"namespace="{{namespace}}",pod=~"{{pods}}""#].concat()
}

fn find_convention(name: MetricConvention) -> &'static Convention {
    CONVENTIONS.iter().find(|convention| convention.name == name).unwrap_or(&CONVENTIONS[0])
}

/// Returns the name of a convention's request counter.
pub fn convention_counter(name: MetricConvention) -> &'static str {
    find_convention(name).counter
}

/// Returns the `good` and `total` queries of a convention.
pub fn convention_queries(name: MetricConvention, from: MeasuredFrom) -> (Template, Template) {
    let Convention { counter, total, good, .. } = find_convention(name);
    let total = total.replace("PROBES", PROBE_PATHS);
    let workload = workload_matchers(from);
    let window = "{{window}}";
    let count = |matchers: &str| {
        let series = format!("{counter}{{{workload},{matchers}}}");
        // `increase` misses the first value of a series, and clients create one at the first error of each pod and route.
        // It counts only if the pod was already scraped, or it could include errors from before the pod was ready.
        let scraped = format!("{counter}{{{workload}}} offset {window}");
        let new = format!("({series} unless {series} offset {window}) and on (pod) {scraped}");
        Template::builtin(&format!("sum(({new}) or increase({series}[{window}]))"))
    };
    (count(&format!("{total},{good}")), count(&total))
}

/// Returns the query for the restarts of the containers that a built-in `total` query measures, or `None` for any other
/// query. The worst twentieth of the pods is ignored (rule 28).
///
/// Without kube-state-metrics, a restart still resets the request counter.
pub fn restart_query(total: &Template, from: MeasuredFrom) -> Option<Template> {
    let Convention { counter, .. } = CONVENTIONS.iter().find(|one| convention_queries(one.name, from).1 == *total)?;
    let range = format!("{{{}}}[{{{{window}}}}]", workload_matchers(from));
    let restarts = format!("max by (pod) (changes(kube_pod_container_status_restarts_total{range}))");
    let resets = format!("max by (pod) (resets({counter}{range}))");
    Some(Template::builtin(&format!("quantile(0.95, {restarts} or {resets})")))
}

/// Returns the series selector of a built-in query, which is the part that a reader can check, or any other query as is.
pub(crate) fn shorten_query(query: &str) -> &str {
    let last_term = query.strip_prefix("sum(((").and_then(|terms| terms.rsplit_once(") or increase("));
    last_term.and_then(|(_, term)| term.strip_suffix("))")).unwrap_or(query)
}

/// The random suffix of a generated name, from `rand.String` in Kubernetes. It has no vowels.
const SUFFIX: &str = "[b-df-hj-np-tv-xz24-9]{5}";
/// One character of a `pod-template-hash`, which encodes the decimal digits of a 32-bit number.
const HASH_CHAR: &str = "[4-9bcdf]";
/// The lengths of a hash. One in 400,000 is shorter, but allowing that would make `shop` match the pods of `shop-db`.
const HASH_LENGTHS: [usize; 2] = [5, 10];
/// The length at which the API server cuts `generateName`.
const MAX_PREFIX_LENGTH: usize = 58;

/// Returns a regular expression for the names of a workload's pods, or `None` if the names do not identify it.
pub fn pod_name_pattern(MeasuredWorkload { kind, name, .. }: &MeasuredWorkload) -> Option<String> {
    if !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-.".contains(&byte)) {
        return None;
    }
    let room = MAX_PREFIX_LENGTH.saturating_sub(name.len() + 1);
    let ending = match kind.as_str() {
        "StatefulSet" => "[0-9]+".to_owned(),
        "DaemonSet" | "CloneSet" if room > 0 => SUFFIX.to_owned(),
        "Deployment" | "Rollout" => replica_set_ending(room)?,
        "KnativeService" => {
            format!("[0-9]{{5}}-deployment-{}", replica_set_ending(room.saturating_sub("00001-deployment-".len()))?)
        }
        _ => return None,
    };
    Some(format!("{}-{ending}", name.replace('.', "[.]")))
}

/// Returns the pattern of the hash and the suffix, if `room` characters are left for the hash and its hyphen.
fn replica_set_ending(room: usize) -> Option<String> {
    let [shortest, longest] = HASH_LENGTHS;
    let whole = format!("{HASH_CHAR}{{{shortest},{longest}}}-");
    match room {
        0 => None,
        _ if room > longest => Some(format!("{whole}{SUFFIX}")),
        _ => Some(format!("({whole}|{HASH_CHAR}{{{room}}}){SUFFIX}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn built_in_query_is_shortened_to_its_selector() {
        let (_, total) = convention_queries(MetricConvention::Istio, MeasuredFrom::default());
        assert!(shorten_query(total.as_str()).starts_with("istio_requests_total{"), "{total}");
    }
}
