//! A pause of a rollout as it would be, or would have been, at any moment: all its members are healthy and heard since it
//! began. What is measured in it, and how it would end, is said by the same functions as in a real one.

use std::sync::Arc;

use crds::Verdict;

use crate::gates::{Judgement, MAX_COMPARED};
use crate::{
    Ask, Campaign, Claims, Clock, DesiredState, DueMeasurements, Gate, HeardAlerts, HubFacts, Inputs, Map, Measurement,
    MemberFacts, MemberRecord, MemberStage, Millis, Reachability, RolloutState, Run, Sample, SampleKey, Samples, Stage,
    Template, measurements_due,
};

/// Members that are kept of those beyond the pause's: as many as a control group has, at most.
const MOST_BEYOND: usize = MAX_COMPARED;

/// A pause that is not on.
#[derive(Clone, Debug)]
pub struct Rehearsal {
    /// The run in that pause, with the members that are looked at. Its clock is set for each time that it is taken.
    campaign: Campaign,
    /// The members, all of them well.
    inputs: Inputs,
    /// Members that are updated in it, before any were left out.
    updated: usize,
    /// Seconds between two measurements, before they were put further apart.
    interval_seconds: u32,
    has_alerts: bool,
}

/// The outcome that a pause would have had.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RehearsalOutcome {
    /// In a word.
    pub verdict: Verdict,
    /// On what, for people.
    pub found: String,
}

impl Rehearsal {
    /// The pause of a run's present step, in which the members up to `end` are updated, of whom the first ones are measured;
    /// none where no metric is.
    pub(super) fn of(run: &Run, (members, end): (&[String], usize), most: usize, inputs: &Inputs) -> Option<Self> {
        let mut run = run.clone();
        let measured = |gate: &&mut Gate| !gate.metrics.is_empty();
        let gate = run.gating.gate.as_mut().filter(measured)?;
        // Which alerts fired then nobody has kept.
        let has_alerts = gate.alerts.take().is_some();
        // What comes before and after is not looked at.
        gate.pace.background = false;
        let interval_seconds = gate.pace.interval_seconds;
        let wave_end = end.min(most);
        let beyond = members.iter().skip(end).take(MOST_BEYOND);
        let members: Vec<String> = members.iter().take(wave_end).chain(beyond).cloned().collect();
        let well = |facts: &MemberFacts| MemberFacts {
            labels: facts.labels.clone(),
            reachable: Reachability::Reachable,
            cordoned: false,
            uploaded: true,
            api_level: facts.api_level,
        };
        let known = |name: &String| Some((name.clone(), well(inputs.members.get(name)?)));
        let inputs = all_well(members.iter().filter_map(known).collect(), inputs);
        let campaign = Campaign { wave_end, ..Campaign::new(run, members) };
        let rehearsal = Self { campaign, inputs, updated: end, interval_seconds, has_alerts };
        (rehearsal.pause_seconds() > 0).then_some(rehearsal)
    }

    /// A copy with so few measurements, further apart, if there would be more.
    pub(super) fn in_at_most(mut self, most: u32) -> Self {
        let least = self.pause_seconds().div_ceil(most.max(1));
        if let Some(gate) = &mut self.campaign.run.gating.gate {
            gate.pace.interval_seconds = gate.pace.interval_seconds.max(least);
        }
        self
    }

    /// Seconds that it lasts.
    pub fn pause_seconds(&self) -> u32 {
        self.campaign.run.pause_seconds()
    }

    /// Seconds between two measurements.
    pub fn interval_seconds(&self) -> u32 {
        self.campaign.run.gating.gate.as_ref().map_or(0, |gate| gate.pace.interval_seconds)
    }

    /// The interval before the measurements were put further apart, if they were.
    pub fn stretched_from(&self) -> Option<u32> {
        (self.interval_seconds < self.interval_seconds()).then_some(self.interval_seconds)
    }

    /// True if a query is about the revision.
    pub fn names_revision(&self) -> bool {
        let metrics = self.campaign.run.gating.gate.iter().flat_map(|gate| &gate.metrics);
        metrics.flat_map(|metric| metric.rule.templates()).any(Template::names_revision)
    }

    /// True if agents ask in it, each the Prometheus beside it, which the hub can't reach.
    pub fn is_asked_by_members(&self) -> bool {
        self.campaign.run.gating.gate.as_ref().is_some_and(|gate| !gate.from.is_hub())
    }

    /// True if the gate looks at alerts, which play no part here.
    pub fn left_alerts_out(&self) -> bool {
        self.has_alerts
    }

    /// Members that are updated in it, and how many of them are measured.
    pub fn members(&self) -> (usize, usize) {
        (self.updated, self.campaign.wave_end)
    }

    /// The questions that are asked first.
    pub(super) fn first_asks(&self, now: Millis) -> Vec<Ask> {
        let began_at = now - i64::from(self.interval_seconds().min(self.pause_seconds())) * 1000;
        self.due(&self.state(began_at), &Samples::new(), now).asks
    }

    /// All that is asked in one that begins at that moment.
    pub fn asks(&self, began_at: Millis) -> Vec<Ask> {
        let mut asks = Vec::new();
        self.take(began_at, |ask, before| {
            asks.push(ask.clone());
            // No answer ends it before its time.
            ask.measured(before, &Measurement::inconclusive(""))
        });
        asks
    }

    /// Takes it as if it had begun at that moment.
    pub fn take(
        &self,
        began_at: Millis,
        mut measure: impl FnMut(&Ask, &Samples) -> Vec<(SampleKey, Sample)>,
    ) -> RehearsalOutcome {
        let state = self.state(began_at);
        let ends_at = began_at + i64::from(self.pause_seconds()) * 1000;
        let (mut samples, mut now) = (Samples::new(), began_at);
        loop {
            let asked = self.due(&state, &samples, now);
            for ask in &asked.asks {
                let measured = measure(ask, &samples);
                samples.extend(measured);
            }
            let judged = Judgement::of(&state, &self.inputs_at(&samples, now));
            let next = asked.next_at.filter(|next| *next > now);
            match (judged, next) {
                (Some(judged), Some(next)) if now < ends_at && judged.failure().is_none() => now = next,
                (Some(judged), _) => {
                    let verdict = judged.verdict.unwrap_or(Verdict::Inconclusive);
                    return RehearsalOutcome { verdict, found: judged.text };
                }
                (None, _) => {
                    return RehearsalOutcome { verdict: Verdict::NoData, found: "nothing is measured".to_owned() };
                }
            }
        }
    }

    fn state(&self, began_at: Millis) -> RolloutState {
        let mut state = RolloutState::new("", "");
        let mut run = self.campaign.run.clone();
        let clock = Clock::Running { ends_at: began_at + i64::from(run.pause_seconds()) * 1000 };
        run.stage = if run.in_last_step() { Stage::Soaking(clock) } else { Stage::Pausing(clock) };
        (run.started_at, run.gating.began_at) = (began_at, began_at);
        let healthy = MemberRecord { stage: MemberStage::Healthy { since: began_at }, ..MemberRecord::new(run.number) };
        state.members = self.campaign.begun().iter().map(|name| (name.clone(), healthy.clone())).collect();
        state.latest = Some(Campaign { run, ..self.campaign.clone() });
        state
    }

    fn due(&self, state: &RolloutState, samples: &Samples, now: Millis) -> DueMeasurements {
        measurements_due(state, &self.inputs_at(samples, now))
    }

    fn inputs_at(&self, samples: &Samples, now: Millis) -> Inputs {
        Inputs { now, samples: samples.clone(), ..self.inputs.clone() }
    }
}

/// Inputs in which nothing but these members matters.
fn all_well(members: Map<MemberFacts>, inputs: &Inputs) -> Inputs {
    Inputs {
        now: 0,
        desired: DesiredState::Deleted { generation: 0 },
        members,
        assignments: Map::new(),
        reports: Map::new(),
        claims: Claims::default(),
        actions: Vec::new(),
        samples: Samples::new(),
        alerts: HeardAlerts::new(),
        gates: Arc::clone(&inputs.gates),
        hub_fresh: true,
        judging_since: 0,
        hub: HubFacts::default(),
        recovery: None,
    }
}
