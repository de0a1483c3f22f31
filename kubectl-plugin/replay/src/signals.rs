//! The series that show which pods ran, and the search for those that a server has.

use std::collections::BTreeSet;

use crds::WorkloadKind;
use futures::future::join_all;
use prometheus_query::{Labels, QueryFailure};
use rollout_core::{
    Instrumentation, PodLabels, PodOwner, SourceLabels, TimeDelta, Timestamp, quote_label, select_metric,
};

use crate::server::{Server, Times};

const CONTAINERS: &str = "kube_pod_container_info";
const REVISIONS: [&str; 2] = ["kube_statefulset_status_current_revision", "kube_statefulset_status_update_revision"];
/// The metrics with one series for each pod, which are cheap to read.
const TARGETS: [&str; 2] = ["up", "target_info"];
/// A mesh injects these containers, and a restart can change their images.
const SIDECARS: [&str; 2] = ["istio-proxy", "linkerd-proxy"];
/// The label by which a search tells its signals apart.
const SIGNAL_LABEL: &str = "replay_signal";
/// The signals in one query of a search, which then has under 8 kB.
const SIGNALS_PER_QUERY: usize = 40;
/// The number of times at which a search first looks.
const SEARCH_POINTS: i64 = 48;
/// The distance between those times if that finds nothing. It is the lookback of Prometheus, so no sample is missed.
const DENSE_STEP: TimeDelta = TimeDelta::from_mins(5);

/// A kind of series that shows the pod templates of workloads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Signal {
    /// The ready containers with their images, from kube-state-metrics.
    Containers,
    /// The revisions of `StatefulSets`, from kube-state-metrics.
    Revisions,
    /// A metric of the pods themselves, which shows only their names.
    Pods(&'static str, PodLabels),
}

/// What identifies a pod template. A workload is read in one of these ways, of which the first is the best.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Identity {
    /// The hash in the names of the pods, or the revision of a `StatefulSet`.
    Hash,
    /// The image of the container with this name.
    Image(String),
}

/// What one series shows.
pub(crate) struct Sighting<'a> {
    pub kind: WorkloadKind,
    pub name: &'a str,
    /// The value of the cluster label, which may be empty.
    pub cluster: &'a str,
    pub template: Option<(Identity, &'a str)>,
    pub image: Option<&'a str>,
}

/// The pods that a query reads.
#[derive(Clone, Copy)]
pub(crate) struct Scope<'a> {
    pub labels: &'a SourceLabels,
    pub namespace: &'a str,
    /// The name of a workload, and a regular expression for its pods. `None` for all.
    pub workload: Option<(&'a str, &'a str)>,
}

impl Signal {
    fn all() -> impl Iterator<Item = Self> {
        let counters: BTreeSet<_> = Instrumentation::all().map(Instrumentation::series_name).collect();
        let names: Vec<_> = TARGETS.into_iter().chain(counters).collect();
        let of_pods = PodLabels::ALL
            .into_iter()
            .flat_map(move |labels| names.clone().into_iter().map(move |name| Self::Pods(name, labels)));
        [Self::Containers, Self::Revisions].into_iter().chain(of_pods)
    }

    /// Returns the metric and its labels for the namespace and the pod. kube-state-metrics has its own names for them.
    fn names(self, labels: &SourceLabels) -> (&'static str, [&str; 2]) {
        match self {
            Self::Containers => (CONTAINERS, ["namespace", "pod"]),
            Self::Revisions => (REVISIONS[1], ["namespace", "statefulset"]),
            Self::Pods(name, pair) => (name, pair.names(labels)),
        }
    }

    pub fn has_pods(self) -> bool {
        self != Self::Revisions
    }

    /// Returns the name of the label that has the pod.
    pub fn pod_label(self, labels: &SourceLabels) -> &str {
        let (_, [_, pod]) = self.names(labels);
        pod
    }

    fn matchers(self, scope: Scope<'_>) -> String {
        let (_, [namespace, pod]) = self.names(scope.labels);
        let of_namespace = format!("{}={}", quote_label(namespace), quote(scope.namespace));
        match scope.workload {
            None => of_namespace,
            Some((name, _)) if self == Self::Revisions => format!("{of_namespace},{pod}={}", quote(name)),
            Some((_, pods)) => format!(r#"{of_namespace},{}=~"{pods}""#, quote_label(pod)),
        }
    }

    /// Returns the selector of the signal's series.
    pub fn select(self, scope: Scope<'_>) -> String {
        select_metric(self.names(scope.labels).0, &self.matchers(scope))
    }

    /// Returns the query for the templates that ran within the last `range`. Each has the most samples of any of its series.
    pub fn templates_query(self, scope: Scope<'_>, range: TimeDelta) -> String {
        let range = format!("[{}s]", range.as_secs());
        let cluster = quote_label(&scope.labels.cluster);
        let matchers = self.matchers(scope);
        let owner = PodOwner::LABEL;
        let samples = format!("count_over_time({}{range})", self.select(scope));
        match self {
            Self::Containers => {
                // An evicted pod or a finished Job stays for days.
                let unready =
                    format!(r#"max_over_time(kube_pod_status_ready{{{matchers},condition="true"}}{range}) == 0"#);
                let of_jobs = format!(r#"count_over_time(kube_pod_owner{{{matchers},owner_kind=~"Job|Node"}}{range})"#);
                let running = format!("{samples} unless on ({cluster}, pod) ({unready} or {of_jobs})");
                format!("max by ({cluster}, {owner}, container, image) ({})", PodOwner::add_label(&running, "pod"))
            }
            Self::Revisions => {
                let [current, update] = REVISIONS.map(|name| format!("count_over_time({name}{{{matchers}}}{range})"));
                format!("max by ({cluster}, statefulset, revision) ({current} or {update})")
            }
            Self::Pods(..) => {
                format!("max by ({cluster}, {owner}) ({})", PodOwner::add_label(&samples, self.pod_label(scope.labels)))
            }
        }
    }

    /// Reads the labels of a series of [`Self::templates_query`].
    pub fn read<'l>(self, series: &'l Labels, labels: &SourceLabels) -> Option<Sighting<'l>> {
        let value = |name: &str| series.get(name).map(String::as_str);
        let cluster = value(&labels.cluster).unwrap_or_default();
        if self == Self::Revisions {
            let name = value("statefulset").filter(|name| name.split('.').all(crds::is_dns_part))?;
            let revision = value("revision")?;
            let hash = revision.rsplit_once('-').map_or(revision, |(_, hash)| hash);
            let template = Some((Identity::Hash, hash));
            return Some(Sighting { kind: WorkloadKind::StatefulSet, name, cluster, template, image: None });
        }
        let PodOwner { kind, name, template } = PodOwner::parse(value(PodOwner::LABEL)?)?;
        let container = value("container").filter(|container| !SIDECARS.contains(container));
        let image = container.and(value("image"));
        let by_image = || Some((Identity::Image(container?.to_owned()), image?));
        Some(Sighting {
            kind,
            name,
            cluster,
            template: template.map(|hash| (Identity::Hash, hash)).or_else(by_image),
            image,
        })
    }
}

/// Returns text as a string literal of PromQL, which has the escapes of JSON.
pub(crate) fn quote(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// A search of a period.
#[derive(Clone, Copy)]
pub(crate) struct Search<'a> {
    pub server: &'a Server<'a>,
    pub labels: &'a SourceLabels,
    pub since: Timestamp,
    pub until: Timestamp,
}

impl Search<'_> {
    /// Returns the signals that show all pods of a namespace. Requests have many series, and are read only if they add a pod.
    pub async fn find_signals(&self, namespace: &str) -> Result<Vec<Signal>, QueryFailure> {
        let scope = Scope { labels: self.labels, namespace, workload: None };
        let cluster = quote_label(&self.labels.cluster);
        let term = |signal: Signal| {
            let pod = quote_label(signal.pod_label(self.labels));
            let mut series = signal.select(scope);
            if signal == Signal::Revisions {
                // With only one of the two revisions, an update would seem to take no time.
                series = format!("{series} and on ({cluster}, {pod}) {}{{{}}}", REVISIONS[0], signal.matchers(scope));
            }
            format!("count by ({cluster}, {pod}) ({series})")
        };
        let merge = |terms: &str, pod_label: &str| {
            format!(
                "count by ({SIGNAL_LABEL}, {cluster}, {}, statefulset) ({})",
                PodOwner::LABEL,
                PodOwner::add_label(terms, pod_label)
            )
        };
        let found = self.run(term, merge).await?;
        let mut seen = BTreeSet::new();
        let mut signals = BTreeSet::new();
        for (signal, series) in &found {
            let Some(owner) = series.get(PodOwner::LABEL).or(series.get("statefulset").filter(|_| !signal.has_pods()))
            else {
                continue;
            };
            let is_new = seen.insert((series.get(&self.labels.cluster), owner));
            if is_new || !is_counter(*signal) {
                signals.insert(*signal);
            }
        }
        Ok(signals.into_iter().collect())
    }

    /// Returns the namespaces that have pods.
    pub async fn list_namespaces(&self) -> Result<Vec<String>, QueryFailure> {
        let term = |signal: Signal| {
            let (name, [namespace, pod]) = signal.names(self.labels);
            let [namespace, pod] = [namespace, pod].map(quote_label);
            format!("count by ({namespace}) ({})", select_metric(name, &format!(r#"{pod}!="""#)))
        };
        let found = self.run(term, |terms, _| terms.to_owned()).await?;
        let namespaces = found.into_iter().filter_map(|(signal, mut series)| {
            let (_, [namespace, _]) = signal.names(self.labels);
            series.remove(namespace).filter(|namespace| crds::is_dns_label(namespace))
        });
        Ok(namespaces.collect::<BTreeSet<_>>().into_iter().collect())
    }

    /// Returns the label names of some series of a selector. It is empty if the query fails, because only messages need them.
    pub async fn list_labels(&self, selector: &str) -> Vec<String> {
        let series = self.sample(&format!("topk(3, {selector})"), self.sparse_step()).await.unwrap_or_default();
        let names: BTreeSet<_> = series.into_iter().flat_map(Labels::into_keys).collect();
        names.into_iter().filter(|name| name != "__name__").collect()
    }

    fn sparse_step(&self) -> TimeDelta {
        DENSE_STEP * ((self.until - self.since).as_secs() / SEARCH_POINTS / DENSE_STEP.as_secs()).max(1)
    }

    /// Returns the series that the `term` of each signal has at some times, with the cheap signals first. `merge` gets the terms of
    /// one query, and their pod label.
    async fn run(
        &self,
        term: impl Fn(Signal) -> String,
        merge: impl Fn(&str, &str) -> String,
    ) -> Result<Vec<(Signal, Labels)>, QueryFailure> {
        let signals: Vec<_> = Signal::all().enumerate().collect();
        let pod_label = |signal: Signal| if signal.has_pods() { signal.pod_label(self.labels) } else { "pod" };
        let groups = signals.chunk_by(|(_, one), (_, next)| pod_label(*one) == pod_label(*next));
        let build_query = |group: &[(usize, Signal)]| {
            let tagged = |(index, signal): &(usize, Signal)| {
                format!(r#"label_replace({}, "{SIGNAL_LABEL}", "{index}", "", "")"#, term(*signal))
            };
            let terms: Vec<_> = group.iter().map(tagged).collect();
            merge(&unite(&terms), group.first().map_or("", |(_, signal)| pod_label(*signal)))
        };
        let queries: Vec<_> = groups.flat_map(|group| group.chunks(SIGNALS_PER_QUERY)).map(build_query).collect();
        let mut found = self.sample_all(&queries, self.sparse_step()).await?;
        if found.is_empty() && self.sparse_step() > DENSE_STEP {
            found = self.sample_all(&queries, DENSE_STEP).await?;
        }
        let with_signal = |series: Labels| {
            let (_, signal) = signals.get(series.get(SIGNAL_LABEL)?.parse::<usize>().ok()?)?;
            Some((*signal, series))
        };
        let mut found: Vec<_> = found.into_iter().filter_map(with_signal).collect();
        found.sort_by_key(|(signal, _)| (is_counter(*signal), *signal));
        Ok(found)
    }

    /// Samples all queries. A server may reject some, as Prometheus 2 does those with dots in label names.
    async fn sample_all(&self, queries: &[String], step: TimeDelta) -> Result<Vec<Labels>, QueryFailure> {
        let results = join_all(queries.iter().map(|query| self.sample(query, step))).await;
        let has_answer = results.iter().any(Result::is_ok);
        let mut found = Vec::new();
        for result in results {
            match result {
                Ok(series) => found.extend(series),
                Err(QueryFailure::BadQuery(_) | QueryFailure::Http { status: 400..=403, .. }) if has_answer => {}
                Err(failure) => return Err(failure),
            }
        }
        Ok(found)
    }

    /// Returns the series that a query has at the end of the period, or at any `step` of it.
    async fn sample(&self, query: &str, step: TimeDelta) -> Result<BTreeSet<Labels>, QueryFailure> {
        // An invalid query fails here, before any range is split for it.
        let latest = self.server.query(query, Times::once(self.until)).await?;
        let mut found: BTreeSet<_> = latest.into_iter().map(|(labels, _)| labels).collect();
        let times = Times::aligned(self.since, self.until, step);
        let read = |_, series: Vec<(Labels, _)>| found.extend(series.into_iter().map(|(labels, _)| labels));
        self.server.query_in_parts(query, times, self.until - self.since + step, read).await?;
        Ok(found)
    }
}

/// Joins terms with `or`, in halves. In a chain, the server would copy the series of the first term once for each of the others.
fn unite(terms: &[String]) -> String {
    match terms {
        [] | [_] => terms.concat(),
        _ => {
            let (first, second) = terms.split_at(terms.len() / 2);
            format!("({}) or ({})", unite(first), unite(second))
        }
    }
}

fn is_counter(signal: Signal) -> bool {
    matches!(signal, Signal::Pods(name, _) if !TARGETS.contains(&name))
}
