//! The causes of harm: the fault of a bad release, and outages that have nothing to do with it.

use std::ops::Range;

use super::background::{Traffic, cluster_index};
use super::routing::Routing;
use crate::simulation::service::{Ingestion, Load, Pods};

/// The tag of the release that is tested.
pub const RELEASE: &str = "v2";
/// The tag of a later release, which no fault or outage affects.
pub const FIX: &str = "v3";
/// The seconds after which a client gives up.
const TIMEOUT_SECONDS: i64 = 30;

/// What the users of the affected pods get.
#[derive(Clone, Debug)]
pub enum Symptom {
    /// This share of the requests gets server errors.
    Errors(f64),
    /// The requests take this many times as long.
    Slowness(f64),
    /// This share of the requests gets no usable answer, and no server error either.
    Lost(f64, Recorded),
    /// This traffic replaces the usual one, from its start on.
    Recorded(Traffic),
}

/// What the monitoring records of a lost request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recorded {
    /// An exception, as OpenTelemetry counts it.
    WithoutStatus,
    /// 499, once its client has given up.
    Timeout,
    Redirect,
    NotAtAll,
}

/// Which pods a fault affects.
#[derive(Clone, Debug)]
pub enum Reach {
    /// The new pods of these clusters: all, one, the busiest one, or a region.
    NewPods(Range<usize>),
    /// All pods of all clusters, through a dependency that any new pod breaks.
    SharedDependency,
    /// The old pods of all clusters, as after a migration that any new pod runs.
    OldPods,
}

/// When a fault shows. Times are in seconds since the pods that cause it have started.
#[derive(Clone, Copy, Debug)]
pub enum Course {
    AtOnce,
    After(i64),
    /// In the last `on` seconds of each `period`.
    Intermittent {
        on: i64,
        period: i64,
    },
    /// While at least half of the clusters have the release.
    OnceHalfIsUpdated,
    /// Begins `after` some time, and goes on for `seconds` after the rollback, on the old pods too.
    OutlastsRollback {
        after: i64,
        seconds: i64,
    },
}

#[derive(Clone, Debug)]
pub struct Fault {
    pub symptom: Symptom,
    pub reach: Reach,
    pub course: Course,
}

/// An incident that affects the old and the new pods alike.
#[derive(Clone, Debug)]
pub struct Outage {
    pub symptom: Symptom,
    pub clusters: Range<usize>,
    /// The seconds since the first request of the simulation.
    pub period: Range<i64>,
}

/// A service, with everything that happens to it during one release.
#[derive(Clone, Debug)]
pub struct Service {
    pub traffic: Traffic,
    pub fault: Option<Fault>,
    pub outage: Option<Outage>,
    pub routing: Routing,
    /// The probes per second on each cluster that have a path which the gate does not know. They succeed whatever users get.
    pub probes: f64,
    /// The share of the requests whose users leave before the answer, and the share that is redirected on purpose.
    pub usual_shares: (f64, f64),
    /// Whether replaced pods keep serving for an hour.
    pub drains_slowly: bool,
    /// How the samples reach Prometheus, unless that takes no time.
    pub ingestion: Option<Ingestion>,
    /// The seconds for which each cluster has had a pod of the release.
    ages: Vec<Option<i64>>,
    /// The time until which each cluster has damage that outlasts a rollback.
    damaged_until: Vec<i64>,
}

impl Symptom {
    /// No request is answered or counted. The probes still succeed.
    pub const HANG: Self = Self::Lost(1.0, Recorded::NotAtAll);

    /// Returns the share of the requests that the symptom is known to hit.
    pub fn hit_share(&self) -> f64 {
        match self {
            Self::Errors(share) | Self::Lost(share, _) => *share,
            Self::Slowness(_) => 1.0,
            Self::Recorded(_) => 0.0,
        }
    }

    /// Returns the load of pods that would otherwise have the `usual` one. The symptom began `seconds` ago.
    fn apply(&self, usual: Load, pods: Pods<'_>, seconds: i64) -> Load {
        match self {
            Self::Errors(share) => {
                let server_errors = usual.server_errors + share * (usual.requests - usual.server_errors);
                Load { server_errors, seconds: usual.seconds * (1.0 - share), ..usual }
            }
            Self::Slowness(factor) => Load { seconds: usual.seconds * factor, ..usual },
            Self::Lost(share, Recorded::Redirect) => usual.redirecting(*share),
            Self::Lost(share, Recorded::WithoutStatus) => usual.unanswered(*share),
            Self::Lost(share, Recorded::Timeout) if seconds >= TIMEOUT_SECONDS => usual.unanswered(*share),
            Self::Lost(share, Recorded::Timeout | Recorded::NotAtAll) => usual.times(1.0 - share),
            Self::Recorded(traffic) => traffic.at(pods, seconds),
        }
    }
}

impl Service {
    pub fn new(traffic: Traffic) -> Self {
        Self {
            traffic,
            fault: None,
            outage: None,
            routing: Routing::Even,
            probes: 0.0,
            usual_shares: (0.0, 0.0),
            drains_slowly: false,
            ingestion: None,
            ages: Vec::new(),
            damaged_until: Vec::new(),
        }
    }

    pub fn with_fault(self, symptom: Symptom, reach: Reach, course: Course) -> Self {
        Self { fault: Some(Fault { symptom, reach, course }), ..self }
    }

    /// Sets for how long each cluster has had the release.
    pub fn set_ages(&mut self, ages: Vec<Option<i64>>, elapsed: i64) {
        self.damaged_until.resize(ages.len(), 0);
        self.ages = ages;
        if let Some(Fault { course: Course::OutlastsRollback { seconds, .. }, .. }) = self.fault {
            for cluster in 0..self.ages.len() {
                if self.is_triggered(cluster) {
                    self.damaged_until[cluster] = elapsed + seconds;
                }
            }
        }
    }

    /// Returns whether the pods that run now cause the fault on a cluster.
    fn is_triggered(&self, cluster: usize) -> bool {
        let Some(Fault { reach, course, .. }) = &self.fault else { return false };
        let age = match reach {
            Reach::NewPods(clusters) => {
                self.ages.get(cluster).copied().flatten().filter(|_| clusters.contains(&cluster))
            }
            Reach::SharedDependency | Reach::OldPods => self.ages.iter().flatten().max().copied(),
        };
        age.is_some_and(|age| match *course {
            Course::AtOnce => true,
            Course::After(after) | Course::OutlastsRollback { after, .. } => age >= after,
            Course::Intermittent { on, period } => age % period >= period - on,
            Course::OnceHalfIsUpdated => 2 * self.ages.iter().flatten().count() >= self.ages.len(),
        })
    }

    /// Returns what the release does to some pods now.
    pub fn find_fault(&self, pods: Pods<'_>) -> Option<&Symptom> {
        let Fault { symptom, reach, .. } = self.fault.as_ref().filter(|_| pods.tag != FIX)?;
        let cluster = cluster_index(pods.member);
        let is_new = pods.tag == RELEASE;
        let is_hit = if self.is_triggered(cluster) {
            match reach {
                Reach::NewPods(_) => is_new,
                Reach::SharedDependency => true,
                Reach::OldPods => !is_new,
            }
        } else {
            let is_spared = is_new && matches!(reach, Reach::OldPods);
            !is_spared && self.damaged_until.get(cluster).is_some_and(|until| pods.elapsed < *until)
        };
        is_hit.then_some(symptom)
    }

    /// Returns the outage that affects some pods now.
    pub fn find_outage(&self, pods: Pods<'_>) -> Option<&Outage> {
        self.outage.as_ref().filter(|outage| {
            pods.tag != FIX
                && outage.clusters.contains(&cluster_index(pods.member))
                && outage.period.contains(&pods.elapsed)
        })
    }

    pub fn usual_load(&self, pods: Pods<'_>) -> Load {
        let (abandoned, redirected) = self.usual_shares;
        let load = self.traffic.at(pods, pods.elapsed).unanswered(abandoned).redirecting(redirected);
        load.times(self.routing.weight(pods, &self.ages))
    }

    pub fn load(&self, pods: Pods<'_>) -> Load {
        let mut load = self.usual_load(pods);
        if let Some(Outage { symptom, period, .. }) = self.find_outage(pods) {
            load = symptom.apply(load, pods, pods.elapsed - period.start);
        }
        let load = self.find_fault(pods).map_or(load, |symptom| symptom.apply(load, pods, pods.age));
        load.combine(Load::new(self.probes, 1.0), 1.0)
    }
}
