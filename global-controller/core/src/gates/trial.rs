//! The trial of the default gate before the first member is changed (rule 26): its query about all requests must find
//! some of a member where the workload is well. How many there are, and how many succeed, plays no part yet.

use super::due::filled;
use super::{Ask, Condition, DueMeasurements, GateId, Metric, Rule, SUCCESS_RATE, Sample, SampleKey, Template, Whom};
use crate::run::Trial;
use crate::{Inputs, Millis, Run};

/// Seconds that the trial looks back: several scrapes of a slow Prometheus.
const WINDOW_SECONDS: i64 = 300;
/// The pause between two attempts. A workload that has just started has no rate before its second scrape.
const INTERVAL_MILLIS: Millis = 5_000;

/// A trial under way.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OpenTrial<'a> {
    run: &'a Run,
    /// The member whose requests are looked for.
    pub member: &'a str,
    since: Millis,
    total: &'a Template,
}

impl<'a> OpenTrial<'a> {
    /// The trial of a run; none while none is under way.
    pub fn of(run: &'a Run) -> Option<Self> {
        let Trial::UnderWay { member, since } = &run.gating.trial else { return None };
        run.goes_forward().then_some(())?;
        Some(Self { run, member, since: *since, total: total(run)? })
    }

    /// The latest attempt; none before the first.
    pub fn sample<'i>(&self, inputs: &'i Inputs) -> Option<&'i Sample> {
        Sample::of_gate(inputs.samples.get(&self.key()), self.gate(), &self.run.revision)
    }

    /// The next attempt, if it is due, and the time of the one after it.
    pub(super) fn due(&self, inputs: &Inputs) -> DueMeasurements {
        let at = self.sample(inputs).map_or(self.since, |sample| sample.at + INTERVAL_MILLIS);
        let is_due = at <= inputs.now;
        let next_at = Some(if is_due { inputs.now + INTERVAL_MILLIS } else { at });
        DueMeasurements {
            asks: is_due.then(|| self.ask(inputs)).into_iter().collect(),
            next_at,
            ..DueMeasurements::default()
        }
    }

    fn key(&self) -> SampleKey {
        let member = self.total.names_member().then(|| self.member.to_owned());
        SampleKey { metric: SUCCESS_RATE.to_owned(), member, background: false }
    }

    fn gate(&self) -> GateId {
        GateId { run: self.run.number, step: 0, began_at: self.since }
    }

    fn ask(&self, inputs: &Inputs) -> Ask {
        let query = filled(self.total, self.run, (inputs, Some(self.member)), WINDOW_SECONDS);
        let source = self.run.gating.gate.as_ref().map(|gate| gate.source.clone()).unwrap_or_default();
        Ask {
            key: self.key(),
            gate: self.gate(),
            also: None,
            revision: self.run.revision.clone(),
            asked: Whom::Source(source),
            queries: vec![query],
            at: inputs.now,
            window_seconds: WINDOW_SECONDS,
            metric: Metric { name: SUCCESS_RATE.to_owned(), rule: presence(self.total) },
            compared: Vec::new(),
            interval: INTERVAL_MILLIS,
        }
    }
}

fn presence(total: &Template) -> Rule {
    Rule::Values { query: total.clone(), condition: Condition::of_any_count() }
}

/// The query for all requests of a run's success rate. What asks for the revision finds nothing before it is there.
fn total(run: &Run) -> Option<&Template> {
    let total = run.gating.gate.as_ref()?.metrics.iter().find_map(|metric| match &metric.rule {
        Rule::SuccessRate { total, .. } => Some(total),
        _ => None,
    });
    total.filter(|total| !total.names_revision())
}

impl Run {
    /// True if there is a query to be tried before the first member is changed: one that a pause will ask.
    pub(crate) fn can_try_gate(&self) -> bool {
        let has_pause = self.strategy.soak_seconds > 0 || self.strategy.steps.iter().any(|step| step.pause_seconds > 0);
        has_pause && total(self).is_some()
    }
}
