//! Figures about rollouts, for Prometheus: what their status says, and how long runs and waves took.
//!
//! Only the leader has them, since only it publishes. They end when it does.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Error;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crds::{ClusterScopeRolloutStatus, Counts, Phase, Verdict, millis_from_time};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeLabelSet, EncodeMetric as _};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::{Registry, Unit};
use rollout_core::Millis;

/// The most rollouts with figures of their own. Each has some fifty series; any others have none.
const MOST: usize = 500;
/// Upper bounds of durations, in seconds: a wave without pauses, an hour, which objectives speak of, and three days.
const BOUNDS: [f64; 12] =
    [10.0, 30.0, 60.0, 300.0, 900.0, 1800.0, 3600.0, 7200.0, 14400.0, 43200.0, 86400.0, 259_200.0];

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct OfRollout {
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

/// The figures of all rollouts.
#[derive(Clone, Debug)]
pub(crate) struct Figures {
    known: Arc<Mutex<BTreeMap<String, StatusFigures>>>,
    runs: Durations<OutcomeLabels>,
    waves: Durations<OfRollout>,
    first_members: Durations<OfRollout>,
    last_members: Durations<OfRollout>,
    gates: Family<VerdictLabels, Counter>,
}

/// The part of a rollout's status that is figures.
#[derive(Clone, Debug)]
struct StatusFigures {
    phase: Option<Phase>,
    counts: Counts,
    run: i64,
    step: i32,
    steps: i64,
    reason: Option<String>,
    verdict: Option<Verdict>,
    started_at: Option<Millis>,
    /// True if a member was healthy at the revision in this run, or none will be.
    has_first: bool,
    /// True if the last wave has arrived in this run, or never will.
    has_last: bool,
    has_ended: bool,
    /// The time at which the step began; none if another leader saw that.
    step_since: Option<Millis>,
}

fn durations() -> Histogram {
    Histogram::new(BOUNDS)
}

impl Default for Figures {
    fn default() -> Self {
        Self {
            known: Arc::default(),
            runs: Family::new_with_constructor(durations),
            waves: Family::new_with_constructor(durations),
            first_members: Family::new_with_constructor(durations),
            last_members: Family::new_with_constructor(durations),
            gates: Family::default(),
        }
    }
}

impl Figures {
    pub fn register(&self, registry: &mut Registry) {
        let help = "Time from the begin of a run to its end, by outcome";
        registry.register_with_unit("run_duration", help, Unit::Seconds, self.runs.clone());
        let help = "Time from the begin of a step to the next one or to success, with its pause";
        registry.register_with_unit("wave_duration", help, Unit::Seconds, self.waves.clone());
        let help = "Time from the begin of a run to the first member that is healthy at the revision";
        registry.register_with_unit("first_member", help, Unit::Seconds, self.first_members.clone());
        let help = "Time from the begin of a run until no member of its last wave is on the way any more";
        registry.register_with_unit("last_member", help, Unit::Seconds, self.last_members.clone());
        registry.register("gates", "Verdicts of gates: one that holds and then passes has two", self.gates.clone());
        registry.register_collector(Box::new(self.clone()));
    }

    /// Notes that the hub has a status. The one before matters only of a rollout that isn't known here: what the hub's watch
    /// shows may be late.
    pub fn tell(&self, name: &str, before: &ClusterScopeRolloutStatus, after: &ClusterScopeRolloutStatus, now: Millis) {
        let mut known = self.lock();
        if !known.contains_key(name) && known.len() >= MOST {
            return;
        }
        let old = known.get(name).cloned().unwrap_or_else(|| StatusFigures::of(before));
        let mut new = StatusFigures::of(after);
        let seconds = |since: Millis| f64::from(i32::try_from((now - since).max(0) / 1000).unwrap_or(i32::MAX));
        let of = || OfRollout { rollout: name.to_owned() };
        let is_new = old.run != new.run;
        if is_new {
            new.step_since = new.started_at;
        } else {
            new.has_first |= old.has_first;
            new.has_last |= old.has_last;
            new.step_since = if old.step == new.step { old.step_since } else { Some(now) };
            if let Some(since) = old.step_since.filter(|_| old.step != new.step) {
                self.waves.get_or_create(&of()).observe(seconds(since));
            }
        }
        if let Some(started) = new.started_at {
            if new.counts.healthy > 0 && (is_new || !old.has_first) {
                self.first_members.get_or_create(&of()).observe(seconds(started));
            }
            if new.has_arrived() && (is_new || !old.has_last) {
                self.last_members.get_or_create(&of()).observe(seconds(started));
            }
            if let Some(phase) = new.phase.filter(|_| new.has_ended && (is_new || !old.has_ended)) {
                if let Some(since) = new.step_since.filter(|_| phase == Phase::Succeeded) {
                    self.waves.get_or_create(&of()).observe(seconds(since));
                }
                let ended = OutcomeLabels { rollout: name.to_owned(), outcome: phase.as_str() };
                self.runs.get_or_create(&ended).observe(seconds(started));
            }
        }
        if let Some(verdict) = new.verdict.filter(|_| is_new || old.verdict != new.verdict) {
            self.gates.get_or_create(&VerdictLabels { rollout: name.to_owned(), verdict: verdict.as_str() }).inc();
        }
        known.insert(name.to_owned(), new);
    }

    /// Forgets all rollouts but these.
    pub fn retain(&self, names: &BTreeSet<String>) {
        let mut known = self.lock();
        let gone: Vec<String> = known.keys().filter(|name| !names.contains(*name)).cloned().collect();
        for rollout in gone {
            known.remove(&rollout);
            let of = OfRollout { rollout: rollout.clone() };
            self.waves.remove(&of);
            self.first_members.remove(&of);
            self.last_members.remove(&of);
            for phase in [Phase::Succeeded, Phase::RolledBack, Phase::Failed] {
                self.runs.remove(&OutcomeLabels { rollout: rollout.clone(), outcome: phase.as_str() });
            }
            for verdict in [Verdict::Pass, Verdict::Fail, Verdict::Inconclusive, Verdict::NoData] {
                self.gates.remove(&VerdictLabels { rollout: rollout.clone(), verdict: verdict.as_str() });
            }
        }
    }

    /// Forgets what statuses say: another replica leads.
    pub fn end(&self) {
        self.lock().clear();
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, StatusFigures>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl StatusFigures {
    fn of(status: &ClusterScopeRolloutStatus) -> Self {
        let steps = status.step_summary.split_once('/').and_then(|(_, steps)| steps.parse().ok());
        let figures = Self {
            phase: status.phase,
            counts: status.counts,
            run: status.run,
            step: status.step,
            steps: steps.unwrap_or_default(),
            reason: status.waiting_on.as_ref().map(|on| on.reason.clone()),
            verdict: status.gate.as_ref().and_then(|gate| gate.verdict),
            started_at: status.started_at.as_ref().map(millis_from_time),
            has_first: status.counts.healthy > 0 || status.finished_at.is_some(),
            has_last: false,
            has_ended: status.finished_at.is_some(),
            step_since: None,
        };
        Self { has_last: figures.has_ended || figures.has_arrived(), ..figures }
    }

    /// True if the last wave has arrived: the run soaks, or has succeeded.
    fn has_arrived(&self) -> bool {
        i64::from(self.step) == self.steps && matches!(self.phase, Some(Phase::Verifying | Phase::Succeeded))
    }

    /// The members by state: together they are all that are planned.
    fn states(&self) -> [(&'static str, i32); 6] {
        let Counts { healthy, in_flux, owed, returning, returned, not_started, .. } = self.counts;
        [
            ("healthy", healthy),
            ("in_flux", in_flux),
            ("owed", owed),
            ("returning", returning),
            ("returned", returned),
            ("not_started", not_started),
        ]
    }
}

impl Collector for Figures {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), Error> {
        let known = self.lock();
        let mut each = |name, help, unit: Option<&Unit>, value: &dyn Fn(&StatusFigures) -> Option<i64>| {
            let mut metric = encoder.encode_descriptor(name, help, unit, MetricType::Gauge)?;
            for (rollout, one) in known.iter() {
                if let Some(value) = value(one) {
                    let labels = OfRollout { rollout: rollout.clone() };
                    ConstGauge::new(value).encode(metric.encode_family(&labels)?)?;
                }
            }
            Ok::<(), Error>(())
        };
        each("run", "Number of the latest run", None, &|one| Some(one.run))?;
        each("step", "Current step of the run, from 1", None, &|one| Some(one.step.into()))?;
        each("steps", "Steps of the run", None, &|one| Some(one.steps))?;
        let help = "Members that have failed in the run";
        each("members_failed", help, None, &|one| Some(one.counts.failed.into()))?;
        let help = "Members whose agent is silent";
        each("members_unreachable", help, None, &|one| Some(one.counts.unreachable.into()))?;
        let help = "Unix time at which the latest run began";
        each("run_started_timestamp", help, Some(&Unit::Seconds), &|one| one.started_at.map(|at| at / 1000))?;
        let help = "1 for the phase that a rollout is in";
        let mut phases = encoder.encode_descriptor("phase", help, None, MetricType::Gauge)?;
        for (rollout, one) in known.iter() {
            if let Some(phase) = one.phase {
                ConstGauge::new(1_i64)
                    .encode(phases.encode_family(&[("rollout", rollout.as_str()), ("phase", phase.as_str())])?)?;
            }
        }
        let help = "1 for what a rollout waits for";
        let mut waits = encoder.encode_descriptor("waiting", help, None, MetricType::Gauge)?;
        for (rollout, one) in known.iter() {
            if let Some(reason) = &one.reason {
                ConstGauge::new(1_i64).encode(waits.encode_family(&[("rollout", rollout), ("reason", reason)])?)?;
            }
        }
        let help = "Members of a rollout, each in one state";
        let mut members = encoder.encode_descriptor("members", help, None, MetricType::Gauge)?;
        for (rollout, one) in known.iter() {
            for (state, count) in one.states() {
                ConstGauge::new(i64::from(count))
                    .encode(members.encode_family(&[("rollout", rollout.as_str()), ("state", state)])?)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use prometheus_client::encoding::text::encode;
    use serde_json::{Value, json};

    use super::*;

    const START: Millis = 1_767_225_600_000;

    fn status(more: &Value) -> ClusterScopeRolloutStatus {
        let mut all = json!({"run": 1, "step": 1, "stepSummary": "1/2", "phase": "Progressing",
                             "startedAt": "2026-01-01T00:00:00Z", "counts": {"total": 2, "notStarted": 2}});
        all.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        serde_json::from_value(all).unwrap()
    }

    fn text(figures: &Figures) -> String {
        let mut registry = Registry::with_prefix("clusterrollout");
        figures.register(&mut registry);
        let mut text = String::new();
        encode(&mut text, &registry).unwrap();
        text
    }

    #[test]
    fn a_run_is_told_from_its_begin_to_its_end_and_no_longer() {
        let figures = Figures::default();
        let steps = [
            (0, status(&json!({}))),
            (20, status(&json!({"counts": {"total": 2, "healthy": 1, "notStarted": 1}}))),
            (
                90,
                status(&json!({"step": 2, "stepSummary": "2/2", "gate": {"verdict": "Pass", "message": ""},
                               "counts": {"total": 2, "healthy": 1, "inFlux": 1}})),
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
            let now = START + seconds * 1000;
            figures.tell("checkout", &before, &after, now);
            // The watch of the hub is late, and then it is not: nothing counts twice.
            figures.tell("checkout", &before, &after, now);
            figures.tell("checkout", &after, &after, now);
            before = after;
        }
        let all = text(&figures);
        for line in [
            r#"clusterrollout_run_duration_seconds_sum{rollout="checkout",outcome="Succeeded"} 120.0"#,
            r#"clusterrollout_run_duration_seconds_count{rollout="checkout",outcome="Succeeded"} 1"#,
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
            assert!(all.lines().any(|found| found == line), "{line} is not in\n{all}");
        }
        figures.end();
        assert!(!text(&figures).contains("clusterrollout_phase{"), "another replica tells it now");
        figures.tell("checkout", &before, &before, START);
        figures.retain(&BTreeSet::new());
        assert!(!text(&figures).contains("checkout"));
    }

    #[test]
    fn a_run_in_which_no_member_became_healthy_has_no_time_to_its_first_member() {
        let figures = Figures::default();
        let failed = status(&json!({"phase": "RolledBack", "finishedAt": "2026-01-01T00:10:00Z"}));
        figures.tell("checkout", &status(&json!({})), &failed, START + 600_000);
        assert!(!text(&figures).contains("first_member_seconds_count"));
    }

    #[test]
    fn names_are_bounded() {
        let figures = Figures::default();
        for number in 0..MOST + 10 {
            let status = status(&json!({}));
            figures.tell(&format!("r{number}"), &status, &status, START);
        }
        assert_eq!(text(&figures).matches("clusterrollout_phase{").count(), MOST);
    }
}
