//! Computes the samples of a history, and writes them in the text format of `OpenMetrics`.

use std::f64::consts::TAU;
use std::fmt::Write as _;
use std::io::{self, Write};
use std::ops::Range;

use crds::WorkloadKind;
use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};

use super::convention::{Series, Totals};
use super::model::{History, Instance, Pod};
use super::spec::{HOUR, ReleaseKind, Spec};

/// The mean requests per second of a workload on one cluster.
const REQUEST_RATE: f64 = 20.0;
/// The usual duration of a successful request.
const USUAL_MILLIS: f64 = 40.0;

/// A scrape of one pod.
type Row = (u32, Totals);

/// Writes a history in consecutive periods, so that no file has to hold all of it.
pub(super) struct SampleWriter<'a> {
    history: &'a History,
    /// The counters of the pods of each instance.
    counters: Vec<Vec<Counter>>,
    written_until: u32,
}

impl<'a> SampleWriter<'a> {
    pub(super) fn new(history: &'a History) -> Self {
        let counters = history.instances.iter().map(|instance| instance.pods.iter().map(Counter::new).collect());
        Self { history, counters: counters.collect(), written_until: history.spec.start() }
    }

    /// Writes the samples before `until` that no earlier call has written.
    pub(super) fn write_until(&mut self, until: u32, out: &mut dyn Write) -> io::Result<()> {
        let history = self.history;
        let spec = &history.spec;
        let request_series = spec.convention.list_series();
        let pod_labels = spec.pod_labels.unwrap_or(spec.convention.pod_labels());
        for (instance, counters) in history.instances.iter().zip(&mut self.counters) {
            let load = Load::new(spec, instance);
            for (pod, counter) in instance.pods.iter().zip(counters) {
                let mut rows = counter.scrape_until(until, pod, &load);
                rows.retain(|(at, _)| is_kept(history, *at));
                let labels = format_labels(spec, instance, pod_labels, &pod.name);
                write_series(&request_series, &labels, &rows, out)?;
                if spec.kube_state_metrics {
                    let labels = format_labels(spec, instance, ["namespace", "pod"], &pod.name);
                    write_series(
                        &describe_pod(&instance.workload.name, instance.workload.kind, pod),
                        &labels,
                        &rows,
                        out,
                    )?;
                }
            }
            if spec.kube_state_metrics && instance.workload.kind == WorkloadKind::StatefulSet {
                write_revisions(history, instance, &(self.written_until..until), out)?;
            }
        }
        self.written_until = until;
        Ok(())
    }
}

/// The requests that reach a workload on one cluster.
struct Load<'a> {
    spec: &'a Spec,
    instance: &'a Instance,
    /// The sorted times at which pods start.
    starts: Vec<u32>,
    /// The sorted times at which pods end.
    ends: Vec<u32>,
}

impl<'a> Load<'a> {
    fn new(spec: &'a Spec, instance: &'a Instance) -> Self {
        let (mut starts, mut ends): (Vec<u32>, Vec<u32>) =
            instance.pods.iter().map(|pod| (pod.life.start, pod.life.end)).unzip();
        starts.sort_unstable();
        ends.sort_unstable();
        Self { spec, instance, starts, ends }
    }

    /// Returns the mean number of requests of a running pod in one scrape interval. The traffic varies by half over a day.
    fn count_requests(&self, at: u32) -> f64 {
        let pods = self.starts.partition_point(|start| *start <= at) - self.ends.partition_point(|end| *end <= at);
        let rate = REQUEST_RATE * (1.0 + 0.5 * (f64::from(at) / f64::from(24 * HOUR) * TAU).sin());
        rate * f64::from(self.spec.scrape_interval) / f64::from(u32::try_from(pods).unwrap_or(u32::MAX))
    }

    fn error_share(&self, kind: ReleaseKind, at: u32) -> f64 {
        let of_release = if kind == ReleaseKind::Errors { 0.03 } else { 0.0 };
        let of_outage = if self.instance.outages.iter().any(|outage| outage.contains(&at)) { 0.1 } else { 0.0 };
        self.instance.workload.usual_errors + of_release + of_outage
    }
}

/// Counts the requests of one pod.
struct Counter {
    next_scrape: u32,
    totals: Totals,
    random: SmallRng,
}

impl Counter {
    fn new(pod: &Pod) -> Self {
        Self { next_scrape: pod.life.start + 1, totals: Totals::default(), random: SmallRng::seed_from_u64(pod.seed) }
    }

    fn scrape_until(&mut self, until: u32, pod: &Pod, load: &Load<'_>) -> Vec<Row> {
        let mut rows = Vec::new();
        while self.next_scrape < until.min(pod.life.end) {
            rows.push((self.next_scrape, self.totals));
            if pod.template.kind != ReleaseKind::Hang {
                self.serve_interval(pod.template.kind, load);
            }
            self.next_scrape += load.spec.scrape_interval;
        }
        rows
    }

    fn serve_interval(&mut self, kind: ReleaseKind, load: &Load<'_>) {
        let at = self.next_scrape;
        let requests = (load.count_requests(at) * (0.9 + 0.2 * self.draw())).round();
        let errors = (requests * load.error_share(kind, at) + self.draw()).floor();
        let slowdown = if kind == ReleaseKind::Slow { 5.0 } else { 1.0 };
        // The sum of three uniform numbers is nearly normal, with a standard deviation of 0.5. The durations vary by 8%.
        let noise = (0.16 * (self.draw() + self.draw() + self.draw() - 1.5)).exp();
        self.totals.successes += requests - errors;
        self.totals.errors += errors;
        self.totals.success_millis += ((requests - errors) * USUAL_MILLIS * slowdown * noise).round();
    }

    /// Returns a number from 0 to 1.
    fn draw(&mut self) -> f64 {
        self.random.random()
    }
}

fn is_kept(history: &History, at: u32) -> bool {
    history.loss.is_none_or(|loss| !loss.drops(at, history.spec.scrape_interval))
}

/// Returns the labels of an object. `labels` are the names of those that have its namespace and its name.
fn format_labels(spec: &Spec, instance: &Instance, labels: [&str; 2], name: &str) -> String {
    let [namespace_label, name_label] = labels;
    let cluster = spec.cluster_label.map(|label| format!(r#"{label}="{}","#, instance.cluster)).unwrap_or_default();
    format!(r#"{cluster}{namespace_label}="{}",{name_label}="{name}""#, spec.namespace)
}

/// Returns the series of kube-state-metrics for a ready pod.
fn describe_pod(workload: &str, kind: WorkloadKind, pod: &Pod) -> [Series; 3] {
    let owner = match kind {
        WorkloadKind::Deployment => {
            format!(r#",owner_kind="ReplicaSet",owner_name="{workload}-{}""#, pod.template.hash)
        }
        WorkloadKind::StatefulSet => format!(r#",owner_kind="StatefulSet",owner_name="{workload}""#),
        WorkloadKind::DaemonSet => format!(r#",owner_kind="DaemonSet",owner_name="{workload}""#),
    };
    [
        Series::info("kube_pod_container_info", &format!(r#",container="app",image="{}""#, pod.template.image)),
        Series::info("kube_pod_status_ready", r#",condition="true""#),
        Series::info("kube_pod_owner", &owner),
    ]
}

/// Writes the revisions of a `StatefulSet` within a period. The current revision changes at the end of an update.
fn write_revisions(history: &History, instance: &Instance, period: &Range<u32>, out: &mut dyn Write) -> io::Result<()> {
    let spec = &history.spec;
    let name = &instance.workload.name;
    let labels = format_labels(spec, instance, ["namespace", "statefulset"], name);
    let scrapes = std::iter::successors(Some(spec.start()), |at| Some(at + spec.scrape_interval));
    for at in scrapes.take_while(|at| *at < spec.end).filter(|at| period.contains(at) && is_kept(history, *at)) {
        let started = instance.updates.iter().rfind(|update| update.period.start <= at);
        let finished = instance.updates.iter().rfind(|update| update.period.end <= at);
        for (field, update) in [("update", started), ("current", finished)] {
            let Some(update) = update else { continue };
            let revision = format!("{name}-{}", update.hash);
            writeln!(out, r#"kube_statefulset_status_{field}_revision{{{labels},revision="{revision}"}} 1 {at}"#)?;
        }
    }
    Ok(())
}

fn write_series(all: &[Series], labels: &str, rows: &[Row], out: &mut dyn Write) -> io::Result<()> {
    let mut text = String::new();
    for series in all {
        let name = format!("{}{{{labels}{}}}", series.metric, series.labels);
        for (at, totals) in rows {
            // Writing to a String cannot fail.
            let _ = writeln!(text, "{name} {} {at}", (series.value)(totals));
        }
    }
    out.write_all(text.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::super::spec::{Loss, MINUTE, Workload};
    use super::*;

    fn ledger() -> History {
        let ledger = Workload { kind: WorkloadKind::StatefulSet, ..Workload::new("ledger", &[ReleaseKind::Errors]) };
        History::generate(Spec { kube_state_metrics: true, clusters: 1, ..Spec::scripted("shop", vec![ledger]) })
    }

    /// Writes the periods that end at these times, and returns the sorted lines.
    fn write_lines(history: &History, ends: &[u32]) -> Vec<String> {
        let mut writer = SampleWriter::new(history);
        let mut out = Vec::new();
        for end in ends {
            writer.write_until(*end, &mut out).unwrap();
        }
        let mut lines: Vec<_> = String::from_utf8(out).unwrap().lines().map(str::to_owned).collect();
        lines.sort();
        lines
    }

    #[test]
    fn periods_add_up_to_the_whole_history() {
        let history = ledger();
        let end = history.spec.end;
        assert_eq!(write_lines(&history, &[end - HOUR, end]), write_lines(&history, &[end]));
    }

    #[test]
    fn thinning_keeps_one_sample_of_each_interval() {
        let history = History { loss: Some(Loss::Thinned(5 * MINUTE)), ..ledger() };
        let lines = write_lines(&history, &[history.spec.end]);
        let revisions = lines.iter().filter(|line| line.starts_with("kube_statefulset_status_update_revision"));
        assert_eq!(revisions.count(), 3 * 12);
    }
}
