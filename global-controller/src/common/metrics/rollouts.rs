//! Per-rollout Prometheus metrics: the current status and the durations of runs and waves.
//!
//! Only the leader exports the status gauges, because only it publishes statuses. They are cleared when its term ends.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Error;
use std::sync::Arc;

use crds::{ClusterScopeRolloutStatus, Counts, Phase, Reason, Revision, RunOutcome, StagePhase, StageStatus, Verdict};
use parking_lot::{Mutex, MutexGuard};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeLabelSet, EncodeMetric as _};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::{Registry, Unit};
use rollout_core::{OwnerLabels, RunHistoryEntry, TimeDelta, Timestamp, namespace_label};

use super::alerts::{SeriesLabels, to_series_labels};

/// Maximum number of rollouts with metrics. Each has about 120 series and 3 per stage, and further rollouts have none.
const MAX_ROLLOUTS: usize = 500;
/// Histogram buckets in seconds, from a wave without pauses, through the one-hour SLO, to three days.
const DURATION_BUCKETS: [f64; 12] =
    [10.0, 30.0, 60.0, 300.0, 900.0, 1800.0, 3600.0, 7200.0, 14400.0, 43200.0, 86400.0, 259_200.0];
const OUTCOMES: [Phase; 3] = [Phase::Succeeded, Phase::RolledBack, Phase::Failed];
const VERDICTS: [Verdict; 4] = [Verdict::Pass, Verdict::Fail, Verdict::Inconclusive, Verdict::NoData];

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct RolloutLabels {
    rollout: String,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct OutcomeLabels {
    rollout: String,
    outcome: &'static str,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct VerdictLabels {
    rollout: String,
    verdict: &'static str,
}

type Durations<L> = Family<L, Histogram, fn() -> Histogram>;

/// The metrics of all rollouts.
#[derive(Clone, Debug)]
pub(crate) struct RolloutMetrics {
    statuses: Arc<Mutex<BTreeMap<String, StatusMetrics>>>,
    run_durations: Durations<OutcomeLabels>,
    wave_durations: Durations<RolloutLabels>,
    time_to_first_member: Durations<RolloutLabels>,
    time_to_last_member: Durations<RolloutLabels>,
    gate_verdicts: Family<VerdictLabels, Counter>,
}

/// The part of a rollout's status that is exported as metrics.
#[derive(Clone, Debug)]
struct StatusMetrics {
    /// The labels of the `rollout_labels` series.
    owner: SeriesLabels,
    phase: Option<Phase>,
    counts: Counts,
    run: i64,
    queued_revision: Option<Revision>,
    stage: String,
    stages: Vec<StageStatus>,
    step: i32,
    step_count: i64,
    /// What the rollout waits for, and `Approval` if any run waits for one.
    waiting_reasons: BTreeSet<String>,
    revision: Option<Revision>,
    /// The runs that continue after a later one has started, by number.
    earlier_runs: BTreeMap<i64, EarlierRun>,
    verdict: Option<Verdict>,
    started_at: Option<Timestamp>,
    /// True if a member became healthy at the revision in this run, or none ever will.
    has_first_healthy: bool,
    /// True if the last wave finished updating in this run, or never will.
    has_last_wave_updated: bool,
    has_ended: bool,
    /// The start time of the step, or `None` if it started under another leader or the run has ended.
    step_started_at: Option<Timestamp>,
}

/// The times of a run in progress that is no longer the latest.
#[derive(Clone, Debug)]
struct EarlierRun {
    revision: Option<Revision>,
    /// The stage and the step.
    position: (String, i32),
    step_started_at: Option<Timestamp>,
    /// The start of the run, until its last wave has finished updating.
    started_at: Option<Timestamp>,
}

fn whole_seconds(duration: TimeDelta) -> f64 {
    f64::from(i32::try_from(duration.as_secs().max(0)).unwrap_or(i32::MAX))
}

fn duration_histogram() -> Histogram {
    Histogram::new(DURATION_BUCKETS)
}

impl Default for RolloutMetrics {
    fn default() -> Self {
        Self {
            statuses: Arc::default(),
            run_durations: Family::new_with_constructor(duration_histogram),
            wave_durations: Family::new_with_constructor(duration_histogram),
            time_to_first_member: Family::new_with_constructor(duration_histogram),
            time_to_last_member: Family::new_with_constructor(duration_histogram),
            gate_verdicts: Family::default(),
        }
    }
}

impl RolloutMetrics {
    pub fn register(&self, registry: &mut Registry) {
        let help = "Duration of a run, by outcome";
        registry.register_with_unit("run_duration", help, Unit::Seconds, self.run_durations.clone());
        let help = "Duration of a step including its pause, until the next step or success";
        registry.register_with_unit("wave_duration", help, Unit::Seconds, self.wave_durations.clone());
        let help = "Time from the start of a run until the first member is healthy at the revision";
        registry.register_with_unit("first_member", help, Unit::Seconds, self.time_to_first_member.clone());
        let help = "Time from the start of a run until its last wave has finished updating";
        registry.register_with_unit("last_member", help, Unit::Seconds, self.time_to_last_member.clone());
        registry.register(
            "gates",
            "Gate verdicts; a gate that holds and then passes counts twice",
            self.gate_verdicts.clone(),
        );
        registry.register_collector(Box::new(self.clone()));
    }

    /// Records a status that is on the hub. `before` is only used for a rollout that is not tracked yet, because the
    /// hub watch may lag.
    pub fn record_status(
        &self,
        name: &str,
        before: &ClusterScopeRolloutStatus,
        after: &ClusterScopeRolloutStatus,
        now: Timestamp,
    ) {
        let mut statuses = self.lock();
        if !statuses.contains_key(name) && statuses.len() >= MAX_ROLLOUTS {
            return;
        }
        if !statuses.contains_key(name) {
            self.export_zeros(name);
        }
        let old = statuses.get(name).cloned().unwrap_or_else(|| StatusMetrics::from_status(before));
        let mut new = StatusMetrics::from_status(after);
        let seconds_since = |since: Timestamp| whole_seconds(now - since);
        let labels = || RolloutLabels { rollout: name.to_owned() };
        let is_new_run = old.run != new.run;
        if is_new_run {
            new.step_started_at = new.started_at;
        } else {
            new.has_first_healthy |= old.has_first_healthy;
            new.has_last_wave_updated |= old.has_last_wave_updated;
            let is_same_step = (&old.stage, old.step) == (&new.stage, new.step);
            new.step_started_at = if is_same_step { old.step_started_at } else { Some(now) };
            // Step 0 only waits for an approval.
            if let Some(since) = old.step_started_at
                && !is_same_step
                && old.step > 0
            {
                self.wave_durations.get_or_create(&labels()).observe(seconds_since(since));
            }
        }
        if let Some(started) = new.started_at {
            if new.counts.healthy > 0 && (is_new_run || !old.has_first_healthy) {
                self.time_to_first_member.get_or_create(&labels()).observe(seconds_since(started));
            }
            if new.is_last_wave_updated() && (is_new_run || !old.has_last_wave_updated) {
                self.time_to_last_member.get_or_create(&labels()).observe(seconds_since(started));
            }
        }
        if let Some(since) = new.step_started_at
            && new.phase == Some(Phase::Succeeded)
            && (is_new_run || !old.has_ended)
        {
            self.wave_durations.get_or_create(&labels()).observe(seconds_since(since));
        }
        if let Some(verdict) = new.verdict
            && (is_new_run || old.verdict != new.verdict)
        {
            self.gate_verdicts
                .get_or_create(&VerdictLabels { rollout: name.to_owned(), verdict: verdict.as_str() })
                .inc();
        }
        if new.has_ended {
            new.step_started_at = None;
        }
        new.owner = old.owner;
        new.earlier_runs = old.earlier_runs;
        if is_new_run && !old.has_ended {
            let earlier = EarlierRun {
                revision: old.revision,
                position: (old.stage, old.step),
                step_started_at: old.step_started_at,
                started_at: if old.has_last_wave_updated { None } else { old.started_at },
            };
            new.earlier_runs.insert(old.run, earlier);
        }
        new.earlier_runs.retain(|number, run| self.record_earlier_run(&labels(), *number, run, after, now));
        statuses.insert(name.to_owned(), new);
    }

    /// Creates the counters of a rollout, because `increase` misses the first event of a series that starts at 1.
    fn export_zeros(&self, name: &str) {
        for durations in [&self.wave_durations, &self.time_to_first_member, &self.time_to_last_member] {
            drop(durations.get_or_create(&RolloutLabels { rollout: name.to_owned() }));
        }
        for phase in OUTCOMES {
            drop(
                self.run_durations.get_or_create(&OutcomeLabels { rollout: name.to_owned(), outcome: phase.as_str() }),
            );
        }
        for verdict in VERDICTS {
            drop(
                self.gate_verdicts
                    .get_or_create(&VerdictLabels { rollout: name.to_owned(), verdict: verdict.as_str() }),
            );
        }
    }

    /// Records who owns a rollout that has a status.
    pub fn record_owner(&self, name: &str, namespaces: &BTreeSet<String>, labels: &OwnerLabels) {
        if let Some(status) = self.lock().get_mut(name) {
            let namespace = namespace_label(namespaces);
            let own = [("rollout", name), ("stage", status.stage.as_str()), ("namespace", namespace.as_str())];
            status.owner = to_series_labels(labels.to_prometheus(&own));
        }
    }

    /// Records the progress of an earlier run. Returns whether it is still in progress.
    fn record_earlier_run(
        &self,
        labels: &RolloutLabels,
        number: i64,
        run: &mut EarlierRun,
        status: &ClusterScopeRolloutStatus,
        now: Timestamp,
    ) -> bool {
        let current = status.runs.iter().find(|current| current.run == number);
        if current.is_none() && (run.revision.is_none() || run.revision != status.accepted_revision) {
            return false;
        }
        let position = current.map(|current| (current.stage.clone(), current.step)).unwrap_or_default();
        if position != run.position {
            if let Some(since) = run.step_started_at.replace(now)
                && run.position.1 > 0
            {
                self.wave_durations.get_or_create(labels).observe(whole_seconds(now - since));
            }
            run.position = position;
        }
        let last_stage = status.stages.iter().rfind(|stage| stage.total > 0).map_or("", |stage| &stage.name);
        let is_updated =
            current.is_none_or(|current| current.stage == last_stage && current.waiting_on.reason == Reason::Soak);
        if let Some(started) = run.started_at.take_if(|_| is_updated) {
            self.time_to_last_member.get_or_create(labels).observe(whole_seconds(now - started));
        }
        current.is_some()
    }

    /// Records the runs that a decision ended, given the history before and after it. The status does not show them, because it
    /// shows only the latest run. A rollback after success ends a run again.
    pub fn record_outcomes(&self, name: &str, before: &[RunHistoryEntry], after: &[RunHistoryEntry]) {
        let statuses = self.lock();
        if !statuses.contains_key(name) && statuses.len() >= MAX_ROLLOUTS {
            return;
        }
        for old in before.iter().filter(|old| matches!(old.outcome, None | Some(RunOutcome::Succeeded))) {
            let Some(run) = after.iter().find(|run| run.number == old.number && run.outcome != old.outcome) else {
                continue;
            };
            let phase = match run.outcome {
                Some(RunOutcome::Succeeded) => Phase::Succeeded,
                Some(RunOutcome::RolledBack | RunOutcome::Aborted) => Phase::RolledBack,
                Some(RunOutcome::Failed) => Phase::Failed,
                _ => continue,
            };
            let labels = OutcomeLabels { rollout: name.to_owned(), outcome: phase.as_str() };
            let duration = run.finished_at.map_or(TimeDelta::ZERO, |at| at - run.started_at);
            self.run_durations.get_or_create(&labels).observe(whole_seconds(duration));
        }
    }

    /// Removes the metrics of all rollouts not in `names`.
    pub fn retain(&self, names: &BTreeSet<String>) {
        let mut statuses = self.lock();
        let removed: Vec<String> = statuses.keys().filter(|name| !names.contains(*name)).cloned().collect();
        for rollout in removed {
            statuses.remove(&rollout);
            let labels = RolloutLabels { rollout: rollout.clone() };
            self.wave_durations.remove(&labels);
            self.time_to_first_member.remove(&labels);
            self.time_to_last_member.remove(&labels);
            for phase in OUTCOMES {
                self.run_durations.remove(&OutcomeLabels { rollout: rollout.clone(), outcome: phase.as_str() });
            }
            for verdict in VERDICTS {
                self.gate_verdicts.remove(&VerdictLabels { rollout: rollout.clone(), verdict: verdict.as_str() });
            }
        }
    }

    /// Clears the status gauges when this replica stops being the leader.
    pub fn clear_statuses(&self) {
        self.lock().clear();
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, StatusMetrics>> {
        self.statuses.lock()
    }
}

impl StatusMetrics {
    fn from_status(status: &ClusterScopeRolloutStatus) -> Self {
        let steps = status.step_summary.split_once('/').and_then(|(_, steps)| steps.parse().ok());
        // Any other reason of an earlier run would be taken for the cause of the rollout's phase.
        let approvals = status.runs.iter().map(|run| &run.waiting_on).filter(|on| on.reason == Reason::Approval);
        let waits = status.waiting_on.iter().chain(approvals);
        let metrics = Self {
            owner: SeriesLabels::new(),
            phase: status.phase,
            counts: status.counts,
            run: status.run,
            queued_revision: status.queued_revision.clone(),
            stage: status.stage.clone(),
            stages: status.stages.clone(),
            step: status.step,
            step_count: steps.unwrap_or_default(),
            waiting_reasons: waits.map(|on| on.reason.to_string()).collect(),
            revision: status.revision.clone(),
            earlier_runs: BTreeMap::new(),
            verdict: status.gate.as_ref().and_then(|gate| gate.verdict),
            started_at: status.started_at.as_ref().map(Timestamp::from_time),
            has_first_healthy: status.counts.healthy > 0 || status.finished_at.is_some(),
            has_last_wave_updated: false,
            has_ended: status.finished_at.is_some(),
            step_started_at: None,
        };
        Self { has_last_wave_updated: metrics.has_ended || metrics.is_last_wave_updated(), ..metrics }
    }

    /// Returns true if the last wave finished updating, so that the run is soaking or has succeeded.
    fn is_last_wave_updated(&self) -> bool {
        let has_next_stage = self.stages.iter().any(|stage| stage.phase == StagePhase::Pending && stage.total > 0);
        !has_next_stage
            && i64::from(self.step) == self.step_count
            && matches!(self.phase, Some(Phase::Verifying | Phase::Succeeded))
    }

    /// Returns the member counts by state. They add up to the number of planned members.
    fn member_counts_by_state(&self) -> [(&'static str, i32); 6] {
        let Counts { healthy, updating, deferred, rolling_back, rolled_back, not_started, .. } = self.counts;
        [
            ("healthy", healthy),
            ("updating", updating),
            ("deferred", deferred),
            ("rolling_back", rolling_back),
            ("rolled_back", rolled_back),
            ("not_started", not_started),
        ]
    }
}

impl Collector for RolloutMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), Error> {
        let statuses = self.lock();
        let mut encode_gauge = |name, help, unit: Option<&Unit>, value: &dyn Fn(&StatusMetrics) -> Option<i64>| {
            let mut metric = encoder.encode_descriptor(name, help, unit, MetricType::Gauge)?;
            for (rollout, status) in statuses.iter() {
                if let Some(value) = value(status) {
                    let labels = RolloutLabels { rollout: rollout.clone() };
                    ConstGauge::new(value).encode(metric.encode_family(&labels)?)?;
                }
            }
            Ok::<(), Error>(())
        };
        encode_gauge("run", "Number of the latest run", None, &|status| Some(status.run))?;
        encode_gauge("step", "Current step of the stage, or 0 before its approval", None, &|status| {
            Some(status.step.into())
        })?;
        encode_gauge("steps", "Number of steps in the current stage", None, &|status| Some(status.step_count))?;
        let help = "1 if a revision is waiting for the current run to finish";
        encode_gauge("revision_queued", help, None, &|status| Some(status.queued_revision.is_some().into()))?;
        let help = "Members that failed in the run";
        encode_gauge("members_failed", help, None, &|status| Some(status.counts.failed.into()))?;
        let help = "Members whose agent is unreachable";
        encode_gauge("members_unreachable", help, None, &|status| Some(status.counts.unreachable.into()))?;
        let help = "Unix time at which the latest run started";
        encode_gauge("run_started_timestamp", help, Some(&Unit::Seconds), &|status| {
            status.started_at.map(Timestamp::as_secs)
        })?;
        let help = "1 for each rollout, with its stage, its namespaces and its labels";
        let mut owners = encoder.encode_descriptor("rollout_labels", help, None, MetricType::Gauge)?;
        for status in statuses.values().filter(|status| !status.owner.is_empty()) {
            ConstGauge::new(1_i64).encode(owners.encode_family(&status.owner)?)?;
        }
        let help = "1 for the rollout's current phase";
        let mut phases = encoder.encode_descriptor("phase", help, None, MetricType::Gauge)?;
        for (rollout, status) in statuses.iter() {
            if let Some(phase) = status.phase {
                ConstGauge::new(1_i64)
                    .encode(phases.encode_family(&[("rollout", rollout.as_str()), ("phase", phase.as_str())])?)?;
            }
        }
        let help = "1 for the reason that the rollout is waiting";
        let mut waits = encoder.encode_descriptor("waiting", help, None, MetricType::Gauge)?;
        for (rollout, status) in statuses.iter() {
            for reason in &status.waiting_reasons {
                ConstGauge::new(1_i64).encode(waits.encode_family(&[("rollout", rollout), ("reason", reason)])?)?;
            }
        }
        let help = "Members of the rollout, by state";
        let mut members = encoder.encode_descriptor("members", help, None, MetricType::Gauge)?;
        for (rollout, status) in statuses.iter() {
            for (state, count) in status.member_counts_by_state() {
                ConstGauge::new(i64::from(count))
                    .encode(members.encode_family(&[("rollout", rollout.as_str()), ("state", state)])?)?;
            }
        }
        encode_stages(&mut encoder, &statuses)
    }
}

fn encode_stages(encoder: &mut DescriptorEncoder<'_>, statuses: &BTreeMap<String, StatusMetrics>) -> Result<(), Error> {
    let stages: Vec<(&str, &StageStatus)> = statuses
        .iter()
        .flat_map(|(rollout, status)| status.stages.iter().map(move |stage| (rollout.as_str(), stage)))
        .collect();
    let help = "1 for the phase of each stage in the latest run";
    let mut phases = encoder.encode_descriptor("stage_phase", help, None, MetricType::Gauge)?;
    for &(rollout, stage) in &stages {
        let labels = [("rollout", rollout), ("stage", stage.name.as_str()), ("phase", stage.phase.as_str())];
        ConstGauge::new(1_i64).encode(phases.encode_family(&labels)?)?;
    }
    let mut encode_count = |name, help, count: fn(&StageStatus) -> i32| {
        let mut metric = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for &(rollout, stage) in &stages {
            let labels = [("rollout", rollout), ("stage", stage.name.as_str())];
            ConstGauge::new(i64::from(count(stage))).encode(metric.encode_family(&labels)?)?;
        }
        Ok::<(), Error>(())
    };
    encode_count("stage_members", "Members of the stage", |stage| stage.total)?;
    encode_count("stage_members_healthy", "Members of the stage that are healthy at the revision", |stage| {
        stage.healthy
    })
}

#[cfg(test)]
mod tests {
    use prometheus_client::encoding::text::encode;
    use rollout_core::RunNumber;
    use serde_json::{Value, json};

    use super::*;

    const START: Timestamp = Timestamp::from_secs(1_767_225_600);

    fn status(overrides: &Value) -> ClusterScopeRolloutStatus {
        let mut all = json!({"run": 1, "step": 1, "stepSummary": "1/2", "phase": "Progressing",
                             "startedAt": "2026-01-01T00:00:00Z", "counts": {"total": 2, "notStarted": 2}});
        all.as_object_mut().unwrap().extend(overrides.as_object().unwrap().clone());
        serde_json::from_value(all).unwrap()
    }

    fn encode_metrics(metrics: &RolloutMetrics) -> String {
        let mut registry = Registry::with_prefix("clusterrollout");
        metrics.register(&mut registry);
        let mut text = String::new();
        encode(&mut text, &registry).unwrap();
        text
    }

    #[test]
    fn rule_79_earlier_run_is_timed_and_its_wait_is_exported() {
        let metrics = RolloutMetrics::default();
        let earlier = |step: i32, reason: &str| {
            let run = json!({"run": 1, "revision": "a", "step": step, "waitingOn": {"reason": reason, "message": ""}});
            status(&json!({"run": 2, "revision": "b", "runs": [run]}))
        };
        let record = |seconds: i64, after| {
            metrics.record_status(
                "r",
                &ClusterScopeRolloutStatus::default(),
                &after,
                START + TimeDelta::from_secs(seconds),
            );
            encode_metrics(&metrics)
        };
        record(0, status(&json!({"revision": "a"})));
        assert!(record(10, earlier(1, "Approval")).contains(r#"waiting{rollout="r",reason="Approval"} 1"#));
        record(30, earlier(2, "MemberHealth"));
        let text = record(70, status(&json!({"run": 2, "revision": "b", "acceptedRevision": "a"})));
        for line in [r#"wave_duration_seconds_count{rollout="r"} 2"#, r#"last_member_seconds_sum{rollout="r"} 70.0"#] {
            assert!(text.contains(line), "{line}\n{text}");
        }
    }

    #[test]
    fn run_metrics_are_recorded_once_and_cleared() {
        let metrics = RolloutMetrics::default();
        let steps = [
            (0, status(&json!({}))),
            (20, status(&json!({"counts": {"total": 2, "healthy": 1, "notStarted": 1}}))),
            (
                90,
                status(&json!({"step": 2, "stepSummary": "2/2", "gate": {"verdict": "Pass", "message": ""},
                               "counts": {"total": 2, "healthy": 1, "updating": 1}})),
            ),
            (
                100,
                status(
                    &json!({"step": 2, "stepSummary": "2/2", "phase": "Verifying", "gate": {"verdict": "Pass", "message": ""}, "counts": {"total": 2, "healthy": 2}}),
                ),
            ),
            (
                120,
                status(
                    &json!({"step": 2, "stepSummary": "2/2", "phase": "Succeeded", "finishedAt": "2026-01-01T00:02:00Z",
                                "gate": {"verdict": "Pass", "message": ""}, "counts": {"total": 2, "healthy": 2}}),
                ),
            ),
        ];
        let mut before = ClusterScopeRolloutStatus::default();
        for (seconds, after) in steps {
            let now = START + TimeDelta::from_secs(seconds);
            metrics.record_status("checkout", &before, &after, now);
            // Nothing is counted twice, whether or not the hub watch lags.
            metrics.record_status("checkout", &before, &after, now);
            metrics.record_status("checkout", &after, &after, now);
            before = after;
        }
        let all = encode_metrics(&metrics);
        for line in [
            r#"clusterrollout_first_member_seconds_sum{rollout="checkout"} 20.0"#,
            r#"clusterrollout_wave_duration_seconds_sum{rollout="checkout"} 120.0"#,
            r#"clusterrollout_wave_duration_seconds_count{rollout="checkout"} 2"#,
            r#"clusterrollout_last_member_seconds_sum{rollout="checkout"} 100.0"#,
            r#"clusterrollout_gates_total{rollout="checkout",verdict="Pass"} 1"#,
            r#"clusterrollout_phase{rollout="checkout",phase="Succeeded"} 1"#,
            r#"clusterrollout_members{rollout="checkout",state="healthy"} 2"#,
            r#"clusterrollout_steps{rollout="checkout"} 2"#,
            r#"clusterrollout_run_started_timestamp_seconds{rollout="checkout"} 1767225600"#,
        ] {
            assert!(all.lines().any(|found| found == line), "{line} not found in\n{all}");
        }
        metrics.clear_statuses();
        assert!(!encode_metrics(&metrics).contains("clusterrollout_phase{"), "another replica exports it now");
        metrics.record_status("checkout", &before, &before, START);
        metrics.retain(&BTreeSet::new());
        assert!(!encode_metrics(&metrics).contains("checkout"));
    }

    #[test]
    fn run_without_healthy_member_has_no_first_member_time() {
        let metrics = RolloutMetrics::default();
        let failed = status(&json!({"phase": "RolledBack", "finishedAt": "2026-01-01T00:10:00Z"}));
        metrics.record_status("checkout", &status(&json!({})), &failed, START + TimeDelta::from_secs(600));
        assert!(encode_metrics(&metrics).contains(r#"first_member_seconds_count{rollout="checkout"} 0"#));
    }

    #[test]
    fn counters_are_zero_before_the_first_rollback_and_the_first_verdict() {
        let metrics = RolloutMetrics::default();
        metrics.record_status("r", &status(&json!({})), &status(&json!({})), START);
        let all = encode_metrics(&metrics);
        for line in [
            r#"run_duration_seconds_count{rollout="r",outcome="RolledBack"} 0"#,
            r#"gates_total{rollout="r",verdict="Fail"} 0"#,
        ] {
            assert!(all.contains(line), "{line} not found in\n{all}");
        }
    }

    #[test]
    fn waves_of_all_stages_are_counted() {
        let metrics = RolloutMetrics::default();
        let end = "2026-01-01T00:01:00Z";
        let pending = json!([{"name": "prod", "phase": "Pending", "total": 1}]);
        for (seconds, overrides) in [
            (10, json!({"stage": "staging", "stepSummary": "1/1", "phase": "Verifying", "stages": pending})),
            (20, json!({"stage": "prod", "stepSummary": "1/1"})),
            (60, json!({"stage": "prod", "stepSummary": "1/1", "phase": "Succeeded", "finishedAt": end})),
            (900, json!({"phase": "RolledBack", "finishedAt": end})),
        ] {
            let before = ClusterScopeRolloutStatus::default();
            metrics.record_status("r", &before, &status(&overrides), START + TimeDelta::from_secs(seconds));
        }
        let all = encode_metrics(&metrics);
        for line in [r#"wave_duration_seconds_count{rollout="r"} 2"#, r#"last_member_seconds_sum{rollout="r"} 60.0"#] {
            assert!(all.contains(line), "{line} not found in\n{all}");
        }
    }

    #[test]
    fn each_end_of_an_earlier_run_is_counted_once() {
        let metrics = RolloutMetrics::default();
        let run = |number, outcome| RunHistoryEntry {
            number,
            revision: Revision("7a".into()),
            generation: 1,
            started_at: START,
            finished_at: Some(START + TimeDelta::from_secs(60)),
            outcome,
            reason: String::new(),
            expedited_by: None,
            authors: rollout_core::RunAuthors::default(),
            strategy: None,
            facts: None,
        };
        let mut before = None;
        for after in [Some(RunOutcome::Succeeded), Some(RunOutcome::Succeeded), None, Some(RunOutcome::RolledBack)] {
            metrics.record_outcomes(
                "r",
                &[run(RunNumber::new(1), before), run(RunNumber::new(2), None)],
                &[run(RunNumber::new(1), after), run(RunNumber::new(2), None)],
            );
            before = after;
        }
        let all = encode_metrics(&metrics);
        for outcome in ["Succeeded", "RolledBack"] {
            assert!(all.contains(&format!(r#"seconds_sum{{rollout="r",outcome="{outcome}"}} 60.0"#)), "{all}");
        }
    }

    #[test]
    fn rollout_count_is_bounded() {
        let metrics = RolloutMetrics::default();
        for number in 0..MAX_ROLLOUTS + 10 {
            let status = status(&json!({}));
            metrics.record_status(&format!("r{number}"), &status, &status, START);
        }
        assert_eq!(encode_metrics(&metrics).matches("clusterrollout_phase{").count(), MAX_ROLLOUTS);
    }
}
