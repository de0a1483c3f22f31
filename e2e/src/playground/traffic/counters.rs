//! Request counters and their Prometheus text exposition.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};

use super::super::samples;
use super::pods::Pods;
use super::rules::{Behavior, NEIGHBORS, Rules, ServingPod, behavior};

/// Request counts by member, workload and pod. Only the pods that served at the last update have an entry.
#[derive(Debug)]
pub(super) struct Counters {
    counts: BTreeMap<[String; 3], Count>,
    random: SmallRng,
}

impl Default for Counters {
    fn default() -> Self {
        Self { counts: BTreeMap::new(), random: SmallRng::seed_from_u64(1) }
    }
}

#[derive(Debug, Default)]
struct Count {
    /// Fractional, so that low rates accumulate.
    total: f64,
    failed: f64,
    /// Fractional, like `total`.
    client_errors: f64,
    /// Fractional, like `total`.
    redirects: f64,
    /// The sum of the durations in seconds.
    seconds: f64,
    /// How long the pod has served.
    age: Duration,
    /// The tag of its image.
    tag: String,
}

impl Count {
    /// Adds requests that fail independently. Draws the gaps between failures, so the work does not grow with the rate.
    fn add(&mut self, requests: f64, behavior: Behavior, random: &mut SmallRng) {
        let (success_ratio, failed_before) = (behavior.success_ratio, self.failed);
        let whole_requests = (self.total + requests).floor() - self.total.floor();
        let mut remaining = whole_requests;
        self.total += requests;
        while success_ratio < 1.0 && remaining > 0.0 {
            remaining -= (1.0 - random.random::<f64>()).log(success_ratio).floor() + 1.0;
            self.failed += f64::from(remaining >= 0.0);
        }
        let good = whole_requests - (self.failed - failed_before);
        self.client_errors += good * behavior.client_error_ratio;
        self.redirects += good * (1.0 - behavior.client_error_ratio) * behavior.redirect_ratio;
        self.seconds += whole_requests * behavior.latency_seconds;
    }
}

impl Counters {
    /// Adds the requests that each member's ready pods served during `elapsed`.
    pub(super) fn advance(&mut self, members: &BTreeMap<String, Pods>, rules: &Rules, elapsed: Duration) {
        let mut before = std::mem::take(&mut self.counts);
        let mixed = find_mixed_workloads(members);
        for (member, workloads) in members {
            for (workload, pods) in workloads {
                let neighbor = NEIGHBORS.iter().find(|(name, _)| name == workload);
                // There are at most a few dozen pods, so the conversion is exact.
                #[allow(clippy::cast_precision_loss)]
                let share = elapsed.as_secs_f64() / pods.len() as f64;
                for (pod, tag) in pods {
                    let key = [member, workload, pod].map(String::clone);
                    let mut count = before.remove(&key).unwrap_or_default();
                    count.age += elapsed;
                    let pod = ServingPod { member, workload, tag, age: count.age, is_mixed: mixed.contains(workload) };
                    let behavior = neighbor.map_or_else(|| behavior(rules, pod), |(_, behavior)| *behavior);
                    if behavior.silent {
                        count = Count { age: count.age, ..Count::default() };
                    } else {
                        count.add(behavior.requests_per_second * share, behavior, &mut self.random);
                    }
                    count.tag.clone_from(tag);
                    self.counts.insert(key, count);
                }
            }
        }
    }

    /// Renders the counters. As in the Prometheus client libraries, a series appears with its first request.
    ///
    /// A pod that has counted none shows only in `kube_pod_container_info`, the series of kube-state-metrics.
    pub(super) fn render(&self) -> String {
        let mut text = "# HELP http_requests_total Requests simulated by the playground.\n\
                        # TYPE http_requests_total counter\n"
            .to_owned();
        let mut durations = "# TYPE http_request_duration_seconds summary\n".to_owned();
        let mut containers = "# TYPE kube_pod_container_info gauge\n".to_owned();
        for ([member, workload, pod], count) in &self.counts {
            let scope = format!(r#"cluster="{member}",namespace="{}""#, samples::NAMESPACE);
            let image = samples::image(workload, &count.tag);
            let _ = writeln!(
                containers,
                r#"kube_pod_container_info{{{scope},pod="{pod}",container="app",image="{image}"}} 1"#
            );
            let labels = format!(r#"{scope},workload="{workload}",pod="{pod}""#);
            let (total, client_errors) = (count.total.floor(), count.client_errors.floor());
            let redirects = count.redirects.floor();
            let successful = total - count.failed - client_errors - redirects;
            let by_code = [("200", successful), ("307", redirects), ("404", client_errors), ("500", count.failed)];
            for (code, requests) in by_code {
                if requests < 1.0 {
                    continue;
                }
                // Writing to a String cannot fail.
                let _ = writeln!(text, "http_requests_total{{{labels},code=\"{code}\"}} {requests}");
            }
            if total >= 1.0 {
                let _ = writeln!(durations, "http_request_duration_seconds_sum{{{labels}}} {}", count.seconds);
                let _ = writeln!(durations, "http_request_duration_seconds_count{{{labels}}} {total}");
            }
        }
        text + &durations + &containers
    }
}

/// Returns the workloads whose pods do not all have the same tag, across all members.
fn find_mixed_workloads(members: &BTreeMap<String, Pods>) -> BTreeSet<&String> {
    let mut first_tags = BTreeMap::new();
    let mut mixed = BTreeSet::new();
    for (workload, pods) in members.values().flatten() {
        for tag in pods.values() {
            if *first_tags.entry(workload).or_insert(tag) != tag {
                mixed.insert(workload);
            }
        }
    }
    mixed
}

#[cfg(test)]
mod tests {
    use super::super::rules::Rule;
    use super::*;

    fn fleet(tags: &[&str]) -> BTreeMap<String, Pods> {
        let pods = tags.iter().map(|tag| (format!("pod-{tag}"), (*tag).to_owned())).collect();
        BTreeMap::from([("member-1".to_owned(), Pods::from([("checkout".to_owned(), pods)]))])
    }

    /// Returns the successful and the failed requests of each pod.
    fn rendered_values(counters: &Counters) -> Vec<u32> {
        let text = counters.render();
        text.lines()
            .filter(|line| line.starts_with("http_requests_total"))
            .filter_map(|line| line.split_once("} ")?.1.parse().ok())
            .collect()
    }

    #[test]
    fn ready_pods_share_requests_and_fail_by_tag() {
        let mut counters = Counters::default();
        counters.advance(&fleet(&["v1-e0", "v2-e1000", "v3-e100"]), &Rules::new(), Duration::from_mins(10));
        let values = rendered_values(&counters);
        assert_eq!(values[..2], [10_000, 10_000]);
        assert!((900..1100).contains(&values[3]), "{values:?}");
    }

    #[test]
    fn pod_without_requests_shows_its_image() {
        let mut counters = Counters::default();
        let rules = Rules::from([("*".to_owned(), Rule { rps: Some(0.0), ..Rule::NONE })]);
        counters.advance(&fleet(&["v2"]), &rules, Duration::from_secs(2));
        let text = counters.render();
        let series: Vec<_> = text.lines().filter(|line| !line.starts_with('#')).collect();
        let labels = r#"cluster="member-1",namespace="shop",pod="pod-v2",container="app""#;
        assert_eq!(
            series,
            [format!(r#"kube_pod_container_info{{{labels},image="registry.example.com/checkout:v2"}} 1"#)]
        );
    }

    #[test]
    fn redirects_replace_successful_requests() {
        let mut counters = Counters::default();
        let rules = Rules::from([("*".to_owned(), Rule { redirect_permille: Some(250.0), ..Rule::NONE })]);
        counters.advance(&fleet(&["v1-e0"]), &rules, Duration::from_secs(2));
        assert_eq!(rendered_values(&counters), [75, 25]);
    }

    #[test]
    fn low_rate_accumulates_and_silent_pods_have_no_series() {
        let mut counters = Counters::default();
        let rules = |silent| Rules::from([("*".to_owned(), Rule { rps: Some(1.0), silent, ..Rule::default() })]);
        for _ in 0..11 {
            counters.advance(&fleet(&["v1-e0"]), &rules(None), Duration::from_millis(100));
        }
        assert_eq!(rendered_values(&counters), [1]);
        counters.advance(&fleet(&["v1-e0"]), &rules(Some(true)), Duration::from_secs(1));
        assert!(rendered_values(&counters).is_empty());
    }

    #[test]
    fn pods_that_hang_beside_another_tag_keep_their_series() {
        let mut counters = Counters::default();
        let rules = Rules::from([("*:v1-e0".to_owned(), Rule { rps: Some(0.0), while_mixed: true, ..Rule::NONE })]);
        counters.advance(&fleet(&["v1-e0"]), &rules, Duration::from_secs(2));
        counters.advance(&fleet(&["v1-e0", "v2-e0"]), &rules, Duration::from_secs(2));
        assert_eq!(rendered_values(&counters), [100, 50]);
    }
}
