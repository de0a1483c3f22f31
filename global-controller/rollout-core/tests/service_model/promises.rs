//! Checks the six promises of docs/concepts/analysis.md, by what the users get, what the clusters run, and the Events, alerts
//! and status that a person sees. It never reads the controller's state.

use crds::{ClusterScopeRolloutStatus, Phase};

use super::background::member_name;
use super::faults::{Recorded, Symptom};
use crate::simulation::service::Ingestion;

/// The documented number of requests that harm must have hit a minute ago, however old it is.
const EVIDENT_REQUESTS: f64 = 30.0;

/// The waiting reasons of a run that cannot go on while its users are hurt.
const WAITS_FOR_FIX: [&str; 8] = [
    "BaselineFailing",
    "EarlierStageFailing",
    "GateInconclusive",
    "GateNoData",
    "PodCanaryNoTraffic",
    "SlowerThanBaseline",
    "TrafficDropped",
    "UnchangedClustersFailing",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Promise {
    DoubtNeverWidens,
    NoHarmGoesUnreported,
    RetryIsNoLarger,
    FailedClusterIsMeasured,
    FixNeverWaits,
    ReasonIsTheCause,
}

/// A kind of harm, from the fastest to detect to the slowest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Harm {
    Errors,
    Hang,
    Slowness,
}

impl Harm {
    pub fn of(symptom: &Symptom) -> Option<Self> {
        match symptom {
            Symptom::Errors(_) | Symptom::Lost(_, Recorded::WithoutStatus) => Some(Self::Errors),
            Symptom::Slowness(_) => Some(Self::Slowness),
            Symptom::Lost(..) => Some(Self::Hang),
            Symptom::Recorded(_) => None,
        }
    }

    /// Returns the documented seconds after which no step ends.
    fn stops_steps_after(self) -> i64 {
        match self {
            Self::Errors | Self::Hang => 180,
            Self::Slowness => 900,
        }
    }

    /// Returns the documented seconds within which the run rolls back or alerts.
    fn is_reported_within(self) -> i64 {
        match self {
            Self::Errors => 180,
            Self::Hang => 360,
            Self::Slowness => 900,
        }
    }
}

/// What the users of one cluster got in one tick.
#[derive(Clone, Copy, Debug, Default)]
pub struct Experience {
    pub harm: Option<Harm>,
    /// The number of requests that the harm hit.
    pub requests: f64,
    /// Whether any request failed, for whatever cause.
    pub has_errors: bool,
    /// Whether any request was slow, even beside worse harm.
    pub is_slow: bool,
}

/// Harm of one kind without an interruption.
#[derive(Clone, Copy, Debug)]
struct Incident {
    kind: Harm,
    since: i64,
    requests: f64,
    /// The time at which it had hit [`EVIDENT_REQUESTS`].
    evident_at: Option<i64>,
}

impl Incident {
    /// Returns whether the incident is older than a detection time, and has hit enough requests.
    fn is_older_than(self, seconds: i64, now: i64) -> bool {
        now - self.since > seconds && self.evident_at.is_some_and(|at| now - at > 60)
    }
}

/// One update of a cluster with the release.
#[derive(Clone, Copy, Debug)]
struct Update {
    at: i64,
    /// The most pods that it has had.
    pods: i32,
    /// The time at which it got those.
    promoted_at: i64,
    is_measured: bool,
}

/// An update that was rolled back while the run went on.
#[derive(Clone, Copy, Debug)]
struct FailedUpdate {
    seconds: i64,
    pods: i32,
    /// Whether most of the clusters without the release were hurt at that time too.
    had_spread: bool,
}

/// What is known about one cluster. Times are in seconds since the first request.
#[derive(Clone, Debug, Default)]
#[allow(clippy::struct_excessive_bools)] // The flags are independent facts.
struct Cluster {
    update: Option<Update>,
    failed_update: Option<FailedUpdate>,
    /// What its users suffer now.
    incident: Option<Incident>,
    /// The last time with errors or a hang.
    failed_at: Option<i64>,
    was_slow: bool,
    /// Whether it had an outage at the run's first update. Until its own update, its duration then has no baseline.
    lacks_usual_duration: bool,
    /// Whether it lacked the release when the step began.
    is_unchanged: bool,
    /// Whether a user has cordoned it at some time.
    is_exempt: bool,
    is_cordoned: bool,
}

impl Cluster {
    /// Returns the incident of an updated cluster. Slow means slower than before the update, and is timed from the latest new pods.
    fn incident_since_update(&self) -> Option<Incident> {
        let (incident, update) = self.incident.zip(self.update)?;
        if incident.kind != Harm::Slowness {
            return Some(incident);
        }
        (incident.since >= update.at).then_some(Incident { since: incident.since.max(update.promoted_at), ..incident })
    }
}

/// What a person sees after the controller has settled.
pub struct Observation<'a> {
    /// The number of pods with the release on each cluster.
    pub pods: &'a [i32],
    /// The Events and commands since the last observation.
    pub lines: &'a [String],
    /// The measurements since the last observation.
    pub measurements: &'a [String],
    pub status: &'a ClusterScopeRolloutStatus,
    pub is_alerting: bool,
    pub is_rejected: bool,
}

pub struct Oracle {
    clusters: Vec<Cluster>,
    now: i64,
    sum_of_pauses: i64,
    first_update_at: Option<i64>,
    /// Whether the traffic has spikes in its duration, which the model does not know as harm.
    has_spikes: bool,
    has_alerted: bool,
    /// The time since which a later revision has waited behind a run that waits for a fix.
    fix_blocked_since: Option<i64>,
    pub ingestion: Option<Ingestion>,
    /// The first violation of each promise.
    pub violations: Vec<(Promise, String)>,
}

impl Oracle {
    pub fn new(clusters: usize, sum_of_pauses: i64, has_spikes: bool) -> Self {
        Self {
            clusters: vec![Cluster { is_unchanged: true, ..Cluster::default() }; clusters],
            now: 0,
            sum_of_pauses,
            first_update_at: None,
            has_spikes,
            has_alerted: false,
            fix_blocked_since: None,
            ingestion: None,
            violations: Vec::new(),
        }
    }

    /// Records what the users of a cluster got in the tick that began at `at`.
    pub fn record_tick(
        &mut self,
        cluster: usize,
        at: i64,
        Experience { harm, requests, has_errors, is_slow }: Experience,
    ) {
        let cluster = &mut self.clusters[cluster];
        if cluster.incident.map(|incident| incident.kind) != harm {
            cluster.incident = harm.map(|kind| Incident { kind, since: at, requests: 0.0, evident_at: None });
        }
        if let Some(incident) = &mut cluster.incident {
            incident.requests += requests;
            if incident.requests >= EVIDENT_REQUESTS {
                incident.evident_at.get_or_insert(at);
            }
        }
        if has_errors || harm == Some(Harm::Hang) {
            cluster.failed_at = Some(at);
        }
        cluster.was_slow |= is_slow || harm == Some(Harm::Slowness);
    }

    /// Records a user's choice to go on without a cluster, or its end.
    pub fn cordon(&mut self, cluster: usize, is_cordoned: bool) {
        self.clusters[cluster].is_cordoned = is_cordoned;
        self.clusters[cluster].is_exempt = true;
    }

    /// Checks the run of the release, up to the time `now`.
    pub fn observe(&mut self, now: i64, seen: &Observation<'_>) {
        self.now = now;
        self.record_measurements(seen.measurements);
        let has_event = |reason: &str| seen.lines.iter().any(|line| line.contains(&format!(" {reason}: ")));
        if has_event("GatePassed") || has_event("StepStarted") || has_event("Succeeded") {
            self.check_end_of_step();
            self.clusters.iter_mut().for_each(|cluster| cluster.is_unchanged = cluster.update.is_none());
        }
        for line in
            seen.lines.iter().filter(|line| line.contains("RollbackStarted: ") || line.contains("RetryPlanned: "))
        {
            self.check_reason(line);
        }
        let had_spread = self.is_most_of_unchanged(|incident| incident.kind != Harm::Slowness);
        for (index, pods) in seen.pods.iter().enumerate() {
            self.record_pods(index, *pods, had_spread, seen.is_rejected);
        }
        self.has_alerted |= seen.is_alerting;
        if seen.status.phase != Some(Phase::Succeeded) && !seen.is_alerting {
            self.check_silence();
        }
    }

    /// Checks that a later revision does not wait for a run that only that revision can end.
    pub fn observe_fix(&mut self, now: i64, status: &ClusterScopeRolloutStatus) {
        self.now = now;
        let waits = status.waiting_on.iter().chain(status.runs.iter().map(|run| &run.waiting_on));
        let reasons: Vec<&str> = waits.map(|waiting| waiting.reason.as_str()).collect();
        let is_waiting = status.queued_revision.is_some() || reasons.contains(&"StageBusy");
        let is_hurt = self.clusters.iter().any(|cluster| cluster.incident.is_some());
        if !(is_waiting && is_hurt && reasons.iter().any(|reason| WAITS_FOR_FIX.contains(reason))) {
            self.fix_blocked_since = None;
        } else if now - *self.fix_blocked_since.get_or_insert(now) > 60 {
            self.report(Promise::FixNeverWaits, &format!("the fix waits behind {reasons:?}"));
        }
    }

    /// Checks what remains after the run has succeeded.
    pub fn finish(&mut self) {
        let is_unmeasured =
            |one: &Cluster| one.failed_update.is_some() && one.update.is_some_and(|one| !one.is_measured);
        if let Some(index) = self.clusters.iter().position(is_unmeasured) {
            let text = format!("{} got the release again, and was not measured", member_name(index));
            self.report(Promise::FailedClusterIsMeasured, &text);
        }
    }

    /// Returns the time up to which the gate must have seen the harm. The documented detection times begin when its samples arrive.
    fn seen_until(&self) -> i64 {
        let Some(Ingestion { lag, scrape, stall, .. }) = &self.ingestion else { return self.now };
        // The gate looks for the end of a stall once a minute, and rounds a lag up.
        let now =
            if !stall.is_empty() && (stall.start..stall.end + 60).contains(&self.now) { stall.start } else { self.now };
        now - lag - scrape - 20
    }

    /// Returns whether the gate can stop detecting harm after it has alerted.
    fn may_be_hidden(&self, kind: Harm) -> bool {
        let mut unchanged =
            self.clusters.iter().filter(|cluster| cluster.is_unchanged && cluster.update.is_none()).peekable();
        self.has_alerted
            && match kind {
                Harm::Errors => false,
                // Beside a canary that serves, a late hang of the old pods shows only on the unchanged clusters.
                Harm::Hang => unchanged.peek().is_some() && unchanged.all(|cluster| cluster.is_cordoned),
                // If the baseline had spikes, a calm minute of a slow release is within the limit. See SEED=11, scenarios 2503 and 3153.
                Harm::Slowness => self.has_spikes,
            }
    }

    fn record_measurements(&mut self, measurements: &[String]) {
        for (index, cluster) in self.clusters.iter_mut().enumerate().filter(|(_, one)| one.failed_update.is_some()) {
            let prefix = format!("success-rate on {}:", member_name(index));
            if let Some(update) = &mut cluster.update {
                update.is_measured |= measurements.iter().any(|line| line.starts_with(&prefix));
            }
        }
    }

    fn record_pods(&mut self, index: usize, pods: i32, had_spread: bool, is_rejected: bool) {
        let now = self.now;
        let cluster = &mut self.clusters[index];
        if pods == 0 {
            // A cordon also removes a pod canary, which is no failure.
            if let Some(update) = cluster.update.take().filter(|_| !is_rejected && !cluster.is_cordoned) {
                cluster.failed_update = Some(FailedUpdate { seconds: now - update.at, pods: update.pods, had_spread });
            }
            return;
        }
        let is_new = cluster.update.is_none();
        let update = cluster.update.get_or_insert(Update { at: now, pods, promoted_at: now, is_measured: false });
        if pods > update.pods {
            update.pods = pods;
            update.promoted_at = now;
            // Harm that one pod could not show begins with the promotion.
            cluster.incident.take_if(|incident| incident.evident_at.is_none());
        }
        let failed = cluster.failed_update.filter(|_| is_new);
        if self.first_update_at.is_none() {
            self.first_update_at = Some(now);
            for cluster in &mut self.clusters {
                cluster.lacks_usual_duration = cluster.incident.is_some_and(|one| one.kind == Harm::Errors);
            }
        }
        let Some(failed) = failed else { return };
        let name = member_name(index);
        if failed.had_spread {
            self.report(Promise::RetryIsNoLarger, &format!("{name} is retried, although the harm had spread"));
        } else if pods > failed.pods {
            self.report(Promise::RetryIsNoLarger, &format!("{name} is retried on {pods} pods, after {}", failed.pods));
        }
    }

    fn check_end_of_step(&mut self) {
        for (index, cluster) in self.clusters.clone().into_iter().enumerate().filter(|(_, one)| !one.is_exempt) {
            let name = member_name(index);
            let Some(update) = cluster.update else {
                if cluster.failed_update.is_some() {
                    self.report(Promise::DoubtNeverWidens, &format!("a step ended before the retry of {name}"));
                }
                continue;
            };
            let lasted = self.now - update.at;
            if let Some(failed) = cluster.failed_update.filter(|one| lasted < one.seconds.min(self.sum_of_pauses)) {
                let text =
                    format!("the retry of {name} passed in {lasted}s, but it had failed after {}s", failed.seconds);
                self.report(Promise::RetryIsNoLarger, &text);
            }
            if let Some(incident @ Incident { kind, since, .. }) = cluster.incident_since_update()
                && self.seen_until() - update.at > kind.stops_steps_after()
                && incident.is_older_than(kind.stops_steps_after(), self.seen_until())
                && !self.may_be_hidden(kind)
            {
                let text = format!("a step ended after {}s of {kind:?} on {name}", self.now - since);
                self.report(Promise::DoubtNeverWidens, &text);
            }
        }
    }

    fn check_silence(&mut self) {
        let now = self.seen_until();
        let hidden = [Harm::Hang, Harm::Slowness].map(|kind| self.may_be_hidden(kind).then_some(kind));
        let is_overdue = |incident: Incident| {
            incident.is_older_than(incident.kind.is_reported_within(), now) && !hidden.contains(&Some(incident.kind))
        };
        let find_harm = |cluster: &Cluster| {
            let incident = cluster.incident_since_update()?;
            (!cluster.is_exempt && incident.since >= cluster.update?.at && is_overdue(incident))
                .then_some(incident.kind)
        };
        if let Some((index, kind)) =
            self.clusters.iter().enumerate().find_map(|(index, one)| Some((index, find_harm(one)?)))
        {
            self.report(Promise::NoHarmGoesUnreported, &format!("{kind:?} on the updated {}", member_name(index)));
        }
        if self.is_most_of_unchanged(is_overdue) {
            self.report(Promise::NoHarmGoesUnreported, "harm on most unchanged clusters");
        }
    }

    /// Returns whether most unchanged clusters have harm that began after the first update, and that `counts`.
    fn is_most_of_unchanged(&self, counts: impl Fn(Incident) -> bool) -> bool {
        let Some(first_update_at) = self.first_update_at else { return false };
        let unchanged = || self.clusters.iter().filter(|cluster| cluster.is_unchanged);
        let is_hurt = |cluster: &&Cluster| {
            let lacks_release = cluster.update.is_none() && cluster.failed_update.is_none() && !cluster.is_exempt;
            let incident = cluster.incident.filter(|one| one.kind != Harm::Slowness || !cluster.lacks_usual_duration);
            lacks_release && incident.is_some_and(|one| one.since >= first_update_at && counts(one))
        };
        2 * unchanged().filter(is_hurt).count() > unchanged().count()
    }

    /// Checks that the Event of a rollback first quotes a failed measurement that its users have felt.
    fn check_reason(&mut self, line: &str) {
        let quoted = line.split_once("metric ").and_then(|(_, rest)| {
            let (metric, rest) = rest.split_once(" failed ")?;
            let (name, _) = rest.split_once("on cluster ")?.1.split_once(' ')?;
            let index = (0..self.clusters.len()).find(|index| member_name(*index) == name)?;
            Some((metric, &self.clusters[index]))
        });
        let is_true = quoted.is_some_and(|(metric, cluster)| {
            let is_slowness = metric == "mean-duration";
            let was_felt = if is_slowness { self.has_spikes || cluster.was_slow } else { cluster.failed_at.is_some() };
            was_felt && (cluster.update.is_some() || cluster.failed_update.is_some())
        });
        if !is_true || line.contains("latest measurement: ") {
            self.report(Promise::ReasonIsTheCause, line);
        }
    }

    fn report(&mut self, promise: Promise, text: &str) {
        if self.violations.iter().all(|(other, _)| *other != promise) {
            let seconds = self.now - self.first_update_at.unwrap_or(self.now);
            self.violations.push((promise, format!("{text}, {seconds}s after the first update")));
        }
    }
}
