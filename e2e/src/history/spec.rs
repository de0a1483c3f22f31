//! The parameters of a history. Times are Unix seconds, and durations are seconds.

use crds::WorkloadKind;

use super::convention::Convention;

/// One minute.
pub const MINUTE: u32 = 60;
/// One hour.
pub const HOUR: u32 = 60 * MINUTE;
/// A time in June 2025 at which a block of any size up to 54 hours ends.
const FIXED_END: u32 = 9_000 * 54 * HOUR;

/// The parameters of the history of one namespace. Equal parameters give equal samples.
#[derive(Clone, Debug)]
pub struct Spec {
    /// The namespace of all workloads.
    pub namespace: String,
    /// The seed of all random choices.
    pub seed: u64,
    /// The end of the history.
    pub end: u32,
    /// Its length.
    pub hours: u32,
    /// The number of clusters, which are named `prod-1` and so on.
    pub clusters: u32,
    /// The workloads, each of which runs three pods on every cluster.
    pub workloads: Vec<Workload>,
    /// The time between the updates of two clusters. `None` for a random one of up to four minutes.
    pub stagger: Option<u32>,
    /// The time between two samples of a series.
    pub scrape_interval: u32,
    /// The names of the request metrics.
    pub convention: Convention,
    /// The label with the name of the cluster. `None` is meant for a single cluster.
    pub cluster_label: Option<&'static str>,
    /// The labels of the request metrics that have the namespace and the pod. `None` for those of the convention.
    pub pod_labels: Option<[&'static str; 2]>,
    /// Whether kube-state-metrics describes the pods. Otherwise only their names show a release.
    pub kube_state_metrics: bool,
}

impl Spec {
    /// Returns a day of four Deployments on three clusters. It ends at a fixed time, so that every run has the same samples.
    pub fn new(namespace: &str, seed: u64) -> Self {
        Self {
            namespace: namespace.to_owned(),
            seed,
            end: FIXED_END,
            hours: 24,
            clusters: 3,
            workloads: Workload::four(""),
            stagger: None,
            scrape_interval: 30,
            convention: Convention::Prometheus,
            cluster_label: Some("cluster"),
            pod_labels: None,
            kube_state_metrics: false,
        }
    }

    /// Returns the shortest history in which each workload has the releases of its script.
    pub fn scripted(namespace: &str, workloads: Vec<Workload>) -> Self {
        let releases = workloads.iter().filter_map(|workload| u32::try_from(workload.script.len()).ok()).max();
        Self { hours: 3 * releases.unwrap_or(1), clusters: 2, workloads, ..Self::new(namespace, 1) }
    }

    /// Returns the start of the history.
    pub fn start(&self) -> u32 {
        self.end - self.hours * HOUR
    }
}

/// A workload and its releases.
#[derive(Clone, Debug)]
pub struct Workload {
    /// Its name.
    pub name: String,
    /// Its kind, which determines the names of its pods.
    pub kind: WorkloadKind,
    /// The share of requests that fail in a good version, from 0 to 1.
    pub usual_errors: f64,
    /// Whether each cluster has its own template hash, as with values that differ by cluster.
    pub differs_by_cluster: bool,
    /// The releases, which are spread evenly and need three hours each. If there are none, a random release comes every five to
    /// eight hours, and is followed by a drain, an autoscaler's extra pods or an outage.
    pub script: Vec<ReleaseKind>,
}

impl Workload {
    /// Returns a Deployment with a success rate of 99.97% and the releases of a [script](Self::script).
    pub fn new(name: &str, script: &[ReleaseKind]) -> Self {
        Self {
            name: name.to_owned(),
            kind: WorkloadKind::Deployment,
            usual_errors: 0.0003,
            differs_by_cluster: false,
            script: script.to_vec(),
        }
    }

    /// Like [`Self::new`], with a success rate of 99.05%, which is below the default minimum.
    pub fn unreliable(name: &str, script: &[ReleaseKind]) -> Self {
        Self { usual_errors: 0.0095, ..Self::new(name, script) }
    }

    /// Returns four Deployments with random releases, whose names end with `suffix`.
    pub fn four(suffix: &str) -> Vec<Self> {
        let create =
            |name: &str| Self { differs_by_cluster: name == "search", ..Self::new(&format!("{name}{suffix}"), &[]) };
        ["checkout", "checkout-worker", "cart", "search"].map(create).into()
    }
}

/// What a release does. The team reverts all but good releases after 35 to 70 minutes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReleaseKind {
    /// It changes no metric.
    Good,
    /// Another 3% of the requests fail.
    Errors,
    /// Requests take five times as long.
    Slow,
    /// No request returns.
    Hang,
    /// It has a fault that no metric shows.
    HiddenFault,
}

/// Samples that the server does not have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// Those of an outage of the monitoring.
    Gap {
        /// The start of the outage.
        from: u32,
        /// Its end.
        until: u32,
    },
    /// Those before this time, as after the retention period.
    Before(u32),
    /// All but one in each interval of this length, as after downsampling.
    Thinned(u32),
}

impl Loss {
    pub(super) fn drops(self, at: u32, scrape_interval: u32) -> bool {
        match self {
            Self::Gap { from, until } => (from..until).contains(&at),
            Self::Before(start) => at < start,
            Self::Thinned(interval) => at % interval >= scrape_interval,
        }
    }
}
