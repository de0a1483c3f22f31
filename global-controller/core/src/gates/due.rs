//! The measurements that are due, and when.

use std::collections::BTreeSet;

use crds::{CLUSTER, Content, Payload, Revision};

use super::compare::{COMPARABLE, GroupMember, Limits, groups};
use super::series::Series;
use super::template::{Query, Values};
use super::{
    GateId, Measurement, Metric, OpenGate, OpenTrial, QueryAnswer, Rule, SUCCESS_RATE, Sample, SampleKey, Samples,
    Template,
};
use crate::{Inputs, Millis, RolloutState, Run};

/// The measurements to take now, and the time at which the next one is due.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DueMeasurements {
    /// Measurements to take now.
    pub asks: Vec<Ask>,
    /// Series of earlier gates that are measured no more: their samples may be removed.
    pub obsolete: Vec<SampleKey>,
    /// The time at which the next measurement is due after those in `asks`; none while no gate is open.
    pub next_at: Option<Millis>,
}

/// The Prometheus that a measurement is asked of.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Whom {
    /// The configured source of this name, or the server at this address.
    Source(String),
    /// The Prometheus beside the agent of this member.
    Member(String),
}

/// One measurement to take.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ask {
    /// The series.
    pub key: SampleKey,
    /// The gate that it counts in.
    pub gate: GateId,
    /// The series of the background for this metric, where the measurement counts in that too.
    pub(super) also: Option<(SampleKey, GateId)>,
    /// The revision that it speaks of.
    pub revision: Revision,
    /// The Prometheus to ask.
    pub asked: Whom,
    /// The queries to ask: as many answers go into the measurement.
    pub queries: Vec<Query>,
    /// The moment that the queries are about.
    pub at: Millis,
    /// Seconds for which there has been something to measure: what looks back further sees what was before.
    pub window_seconds: i64,
    pub(super) metric: Metric,
    /// The members whose requests are compared, where that is what is measured: two queries each.
    pub(super) compared: Vec<GroupMember>,
    pub(super) interval: Millis,
}

impl Ask {
    /// The samples with one more measurement, from the answers to all queries.
    pub fn answered(&self, before: &Samples, answers: &[QueryAnswer]) -> Vec<(SampleKey, Sample)> {
        let (Some(limits), Rule::Drop { good, total, .. }) = (Limits::of(&self.metric.rule), &self.metric.rule) else {
            return self.measured(before, &self.metric.measure(answers));
        };
        if !(good.is_comparable() && total.is_comparable()) {
            return self.measured(before, &Measurement::inconclusive(&format!("good and total {COMPARABLE}")));
        }
        let earlier = Sample::of_gate(before.get(&self.key), self.gate, &self.revision);
        let mut comparison = earlier.and_then(|sample| sample.comparison.clone()).unwrap_or_default();
        let measured = comparison.look((&self.compared, answers), limits, (self.at, self.interval));
        let mut samples = self.measured(before, &measured);
        if let Some((_, sample)) = samples.first_mut() {
            sample.comparison = Some(comparison);
        }
        samples
    }

    /// True if this only tries whether the default query finds any requests: no other metric of values has its name.
    pub(super) fn is_trial(&self) -> bool {
        self.metric.name == SUCCESS_RATE && matches!(self.metric.rule, Rule::Values { .. })
    }

    /// The samples with one more measurement, where nothing was asked.
    pub fn measured(&self, before: &Samples, measured: &Measurement) -> Vec<(SampleKey, Sample)> {
        let own = (self.key.clone(), self.gate);
        let sample = |(key, gate): (SampleKey, GateId)| {
            let sample =
                Sample::with(before.get(&key), (gate, &self.revision), measured.clone(), (&self.queries, self.at));
            (key, sample)
        };
        [Some(own), self.also.clone()].into_iter().flatten().map(sample).collect()
    }
}

/// The measurements of a rollout that are due now, and when the next one is. Measuring goes on while it is paused, its
/// object is invalid, or the hub is silent: stopping never disarms.
pub fn measurements_due(state: &RolloutState, inputs: &Inputs) -> DueMeasurements {
    // What is deleted goes nowhere any more.
    let run = state.run().filter(|_| !state.header.deleting);
    if let Some(trial) = run.and_then(OpenTrial::of) {
        return trial.due(inputs);
    }
    let (pause, background) = (run.and_then(OpenGate::of), run.and_then(OpenGate::in_background));
    // In a pause its gate sets the pace, and what it measures counts for both.
    let Some(open) = pause.or(background) else { return DueMeasurements::default() };
    // As in decisions, time never runs back behind the last one.
    let now = inputs.now.max(state.header.decided_at);
    let all = open.series(state, inputs);
    let obsolete = obsolete((pause, background), &all, inputs);
    let mut asked = DueMeasurements { obsolete, ..DueMeasurements::default() };
    for series in all {
        let at = due_at(&open, &series);
        let next = if at <= now { after(&open, now) } else { at };
        asked.next_at = asked.next_at.into_iter().chain([next]).min();
        if at <= now {
            asked.asks.push(ask(series, (&open, background.as_ref()), (state, inputs), now));
        }
    }
    asked
}

fn obsolete(
    (pause, background): (Option<OpenGate<'_>>, Option<OpenGate<'_>>),
    measured: &[Series<'_>],
    inputs: &Inputs,
) -> Vec<SampleKey> {
    let measured: BTreeSet<&SampleKey> = measured.iter().map(|series| &series.key).collect();
    let gate = |key: &SampleKey| if key.background { background } else { pause };
    let is_old = |key: &SampleKey, sample: &Sample| gate(key).is_none_or(|open| sample.gate != open.id);
    let old = inputs.samples.iter().filter(|(key, sample)| is_old(key, sample) && !measured.contains(key));
    old.map(|(key, _)| key.clone()).collect()
}

/// The time at which a series is to be measured next; the end of the pause is always among the times.
fn due_at(open: &OpenGate<'_>, series: &Series<'_>) -> Millis {
    after(open, series.sample.map_or(series.first_at, |sample| sample.at))
}

/// The next time after one measurement, or the beginning.
fn after(open: &OpenGate<'_>, before: Millis) -> Millis {
    let next = before + i64::from(open.gate.pace.interval_seconds.max(1)) * 1000;
    open.ends_at.filter(|ends_at| before < *ends_at).map_or(next, |ends_at| ends_at.min(next))
}

/// Namespace and name of the workload that queries are about; of whole objects the first workload among them.
fn subject(payload: &Payload) -> (&str, &str) {
    match &payload.content {
        Content::Images(workload) => (&workload.namespace, &workload.name),
        Content::Manifests(manifests) => {
            manifests.workload().map_or(("", ""), |object| (&object.namespace, &object.name))
        }
        Content::Fields(fields) => (&fields.object.namespace, &fields.object.name),
    }
}

/// The query of a run about one member, or about all of them.
pub(super) fn filled(
    template: &Template,
    run: &Run,
    (inputs, member): (&Inputs, Option<&str>),
    window_seconds: i64,
) -> Query {
    let (namespace, workload) = subject(&run.payload);
    // Of objects on the hub each member has its own.
    let workload = &member.map_or_else(|| workload.to_owned(), |member| workload.replace(CLUSTER, member));
    template.fill(Values {
        cluster: member.unwrap_or_default(),
        namespace,
        workload,
        revision: run.revision.as_str(),
        labels: inputs.labels_of(member.unwrap_or_default()),
        window_seconds,
    })
}

fn ask(
    series: Series<'_>,
    (open, background): (&OpenGate<'_>, Option<&OpenGate<'_>>),
    (state, inputs): (&RolloutState, &Inputs),
    now: Millis,
) -> Ask {
    let Series { metric, key, since, first_at: _, sample: _, run: _ } = series;
    let seconds = |since: Millis| now.saturating_sub(since).max(0) / 1000;
    let fill =
        |template: &Template, member: Option<&str>, window: i64| filled(template, open.run, (inputs, member), window);
    let member = key.member.as_deref();
    let window = rounded(seconds(since));
    let compared = match &metric.rule {
        Rule::Drop { .. } => groups(open, &open.updated(state, inputs), state, inputs),
        _ => Vec::new(),
    };
    let queries = match &metric.rule {
        Rule::SuccessRate { good, total, .. } => vec![fill(good, member, window), fill(total, member, window)],
        Rule::Values { query, .. } => vec![fill(query, member, window)],
        Rule::Drop { good, total, .. } => {
            // Counts that go on from look to look must all begin at the same moment.
            let both = |one: &GroupMember| [good, total].map(|query| fill(query, Some(&one.name), seconds(one.since)));
            compared.iter().flat_map(both).collect()
        }
    };
    let revision = open.run.revision.clone();
    let asked = match &key.member {
        Some(member) if !open.gate.from.is_hub() => Whom::Member(member.clone()),
        _ => Whom::Source(open.gate.source.clone()),
    };
    let interval = i64::from(open.gate.pace.interval_seconds) * 1000;
    let (gate, window_seconds) = (open.id, seconds(since));
    let counts = background.filter(|background| !open.background && background.measures(metric));
    let also = counts.map(|background| (SampleKey { background: true, ..key.clone() }, background.id));
    let metric = metric.clone();
    Ask { key, gate, also, revision, asked, queries, at: now, window_seconds, metric, compared, interval }
}

/// A window a little shorter, so that members that became healthy within some time of each other can be asked about in
/// one question: by a sixteenth at most.
fn rounded(window_seconds: i64) -> i64 {
    let magnitude = window_seconds.checked_ilog2().unwrap_or(0);
    let step = 1_i64 << magnitude.saturating_sub(4);
    window_seconds / step * step
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_window_is_never_rounded_up_nor_by_more_than_a_sixteenth() {
        for seconds in 0..100_000 {
            let rounded = rounded(seconds);
            assert!(rounded <= seconds && seconds - rounded <= seconds / 16, "{seconds} became {rounded}");
        }
        assert_eq!([10, 31, 300, 3600].map(rounded), [10, 31, 288, 3584]);
    }
}
