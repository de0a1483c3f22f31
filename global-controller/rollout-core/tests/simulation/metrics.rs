//! A fake Prometheus. It returns the results that a test stubs, and passing results otherwise.

use crds::{GateMode, QueryResult};
use rollout_core::{
    DataState, DefaultRate, Evidence, Fact, FactKey, GateSettings, MeasurementRequest, MemberName, PlanPreflight,
    SeriesKey, Timestamp, View, check_data, describe_fact, measurements_due, preview, record_results,
};

use super::transcript::format_request;
use super::{Simulation, secs};

/// Returns gate settings without a metrics source.
pub fn unconfigured(mode: GateMode) -> GateSettings {
    let query = |text: &str| text.parse().expect("the template is valid");
    GateSettings {
        when_unconfigured: mode,
        has_alertmanager: true,
        success_rate: DefaultRate {
            queries: Some((
                query("good{cluster=\"{{cluster}}\"}[{{window}}]"),
                query("total{cluster=\"{{cluster}}\"}[{{window}}]"),
            )),
            // These tests stub each series by name. Those with a `Service` use the built-in queries.
            keeps_built_in: false,
            ..DefaultRate::default()
        },
        ..GateSettings::default()
    }
}

/// Returns gate settings with two sources. The first is the default.
pub fn configured() -> GateSettings {
    GateSettings { sources: vec!["central".to_owned(), "other".to_owned()], ..unconfigured(GateMode::Hold) }
}

/// Returns a simulation of m1 to m4 with two canaries and a pause of `pause` seconds. Concurrency is unlimited, the
/// soak is the shortest possible, and sources are configured. An empty `analysis` omits the field.
pub fn canaries(pause: u32, analysis: &str) -> Simulation {
    let mut sim = Simulation::with_targets(&["m1", "m2", "m3", "m4"], &format!("[{{setWeight: 50, pause: {pause}}}]"));
    sim.edit(|spec| {
        spec.max_concurrency = Some("4".to_owned());
        spec.soak_seconds = Some(0);
        spec.analysis = (!analysis.is_empty()).then(|| analysis.to_owned());
    });
    sim.gates = configured();
    sim
}

/// Returns the key of a series, given its text in a transcript.
pub fn key(text: &str, member: Option<&str>) -> SeriesKey {
    let FactKey::Series(key) = fact_key(text, member) else { panic!("{text} is no series") };
    key
}

fn fact_key(text: &str, member: Option<&str>) -> FactKey {
    FactKey::decode(text, member.map(MemberName::from)).expect("the key is valid")
}

/// Returns the query results for `good` successful requests out of 1,000.
pub fn of_thousand(good: f64) -> Vec<QueryResult> {
    vec![QueryResult::Values(vec![good]), QueryResult::Values(vec![1000.0])]
}

pub fn single_value(value: f64) -> Vec<QueryResult> {
    vec![QueryResult::Values(vec![value])]
}

/// A constant rate of requests to a member.
#[derive(Clone, Copy, Debug)]
pub struct Traffic {
    from: Timestamp,
    per_second: f64,
    failure_rate: f64,
}

/// Returns the plan for the simulation's spec. `answer` returns the result of each query of its preflight.
pub fn plan(sim: &Simulation, answer: impl Fn(&str) -> QueryResult) -> crds::PlanResponse {
    let (rollout, inputs) = (sim.rollout().expect("the spec is valid"), sim.inputs());
    let mut plan = preview(&sim.state, rollout, &inputs);
    let preflight = PlanPreflight::of(&plan, &sim.state, rollout, &inputs).expect("the plan has a preflight");
    let mut evidence = Evidence::default();
    for _ in 0..PlanPreflight::MAX_ROUNDS {
        for request in preflight.requests(&evidence) {
            let results: Vec<_> = request.queries.iter().map(|query| answer(&query.text)).collect();
            evidence.extend(record_results(&request, &Evidence::default(), &results));
        }
    }
    assert_eq!(preflight.requests(&evidence), []);
    preflight.report(&evidence, &mut plan);
    sim.transcribe_detail(|| serde_json::json!(plan).to_string());
    plan
}

/// Returns the query results for a member without traffic: no series at all.
pub fn no_series() -> Vec<QueryResult> {
    vec![QueryResult::Values(vec![]), QueryResult::Values(vec![])]
}

/// Returns the key of a request, whether or not its member is reachable. That makes no difference to Prometheus.
pub fn source_key(request: &MeasurementRequest) -> FactKey {
    match request.key() {
        FactKey::Series(key) if key.view == View::Unreachable => FactKey::Series(key.in_view(View::Updated)),
        key => key,
    }
}

impl Simulation {
    /// Stubs the query results of a series from now on.
    pub fn stub_metric(&mut self, metric: &str, member: Option<&str>, results: Vec<QueryResult>) {
        self.stubbed_results.insert(fact_key(metric, member), results);
    }

    /// Stubs the query results of a metric on all members. Only the updated ones are measured with it.
    pub fn stub_on_updated(&mut self, metric: &str, results: &[QueryResult]) {
        for member in self.member_names() {
            self.stub_metric(metric, Some(&member), results.to_vec());
        }
    }

    /// Starts sending `per_second` requests to each of these members, of which the fraction `failure_rate` fails.
    pub fn start_traffic(&mut self, members: &[&str], per_second: f64, failure_rate: f64) {
        for member in members {
            let from = self.now;
            self.traffic.entry((*member).to_owned()).or_default().push(Traffic { from, per_second, failure_rate });
        }
    }

    /// Evaluates a default query against the simulated traffic: the exact number of requests in its window.
    fn count_requests(&self, query: &str, at: Timestamp) -> Option<QueryResult> {
        let (metric, rest) = query.split_once("{cluster=\"")?;
        let (member, window) = rest.split_once("\"}[")?;
        let window: i64 = window.strip_suffix("s]")?.parse().ok()?;
        if self.traffic.is_empty() {
            return None;
        }
        let Some(traffic) = self.traffic.get(member) else { return Some(QueryResult::Values(vec![])) };
        let ends = traffic.iter().skip(1).map(|next| next.from).chain([at]);
        let requests_in = |(segment, end): (&Traffic, Timestamp)| {
            let overlap = end.min(at).saturating_since(segment.from.max(at - secs(window)));
            let fraction = if metric == "good" { 1.0 - segment.failure_rate } else { 1.0 };
            overlap.as_secs_f64() * segment.per_second * fraction
        };
        Some(QueryResult::Values(vec![traffic.iter().zip(ends).map(requests_in).sum()]))
    }

    pub fn due_measurements(&self) -> rollout_core::DueMeasurements {
        measurements_due(&self.state, &self.inputs())
    }

    /// Takes all measurements that are due and returns them as text.
    pub fn measure(&mut self) -> Vec<String> {
        let rollout_core::DueMeasurements { mut requests, obsolete, .. } = self.due_measurements();
        let mut lines = Vec::new();
        // As in the controller, a round is followed by the next one at once if that is due, as after a stall.
        for _ in 0..20 {
            lines.extend(self.run_round(requests));
            if lines.is_empty() || self.service.as_ref().is_none_or(|service| service.ingestion.is_none()) {
                break;
            }
            requests = self.due_measurements().requests;
            if requests.is_empty() {
                break;
            }
        }
        // A baseline must outlive the controller's cleanup, and a finished run must not need its measurements.
        if self.service.is_some() || rollout_core::needs_cleanup(&self.state, &self.evidence) {
            self.transcribe_deletions(&obsolete);
            for key in &obsolete {
                self.evidence.remove(key);
            }
        }
        lines
    }

    fn transcribe_deletions(&self, keys: &[FactKey]) {
        for key in keys.iter().map(ToString::to_string).collect::<std::collections::BTreeSet<_>>() {
            self.transcribe_detail(|| format!("Delete {key}"));
        }
    }

    /// Stubs the result of every query in a member's preflight from now on.
    pub fn stub_preflight(&mut self, member: &str, result: QueryResult) {
        self.stub_metric("_preflight", Some(member), vec![result]);
    }

    /// Runs the preflights that are due, and returns whether there were any.
    pub fn run_preflights(&mut self) -> bool {
        let mut due = self.due_measurements().requests;
        due.retain(MeasurementRequest::is_preflight);
        !self.run_round(due).is_empty()
    }

    /// Runs the requests whose data has arrived, and stores and describes all new facts. Stubbed results are never late.
    fn run_round(&mut self, requests: Vec<MeasurementRequest>) -> Vec<String> {
        let mut facts = Vec::new();
        for mut request in requests {
            self.transcribe_detail(|| format_request(&request));
            if let Some(service) = &self.service {
                let checks = request.data_checks.iter();
                let results: Vec<_> =
                    checks.filter_map(|check| service.evaluate(&check.query.text, check.at, self.now)).collect();
                if check_data(&mut request, &results, &mut facts) == DataState::Late {
                    continue;
                }
            }
            facts.extend(self.answer(&request));
        }
        let lines: Vec<String> = facts.iter().map(describe_fact).collect();
        self.transcribe(|| lines.clone());
        self.evidence.extend(facts);
        lines
    }

    fn answer(&self, measurement: &MeasurementRequest) -> Option<Fact> {
        if let Some(service) = &self.service {
            let evaluate = |query: &rollout_core::Query| match &query.check {
                // A user's own checks and metrics see nothing wrong.
                Some(_) => Some(QueryResult::Finished(crds::Verdict::Pass, "passed".to_owned())),
                None if query.text.starts_with("own_") => Some(QueryResult::Values(vec![0.1])),
                None => service.evaluate(&query.text, measurement.at, self.now),
            };
            let results: Option<Vec<_>> = measurement.queries.iter().map(evaluate).collect();
            let mut fact = record_results(measurement, &self.evidence, &results.expect("the queries are built in"))?;
            fact.set_received_at(self.now);
            return Some(fact);
        }
        let stub = self.stubbed_results.get(&source_key(measurement)).cloned();
        if measurement.is_preflight() {
            let result = stub.unwrap_or_else(|| single_value(1.0));
            let results: Vec<_> = result.into_iter().cycle().take(measurement.queries.len()).collect();
            return record_results(measurement, &self.evidence, &results);
        }
        let passing = || if measurement.queries.len() >= 2 { of_thousand(1000.0) } else { single_value(0.1) };
        let from_traffic = || {
            measurement
                .queries
                .iter()
                .map(|query| self.count_requests(&query.text, measurement.at))
                .collect::<Option<Vec<_>>>()
        };
        let mut results = stub.or_else(from_traffic).unwrap_or_else(passing);
        // A stub can include the result of a query that only some measurements send.
        results.truncate(measurement.queries.len());
        record_results(measurement, &self.evidence, &results)
    }

    /// Runs to the end of the soak in progress, if there is one.
    pub fn run_through_soak(&mut self) {
        if self.reason() == "Soak" {
            self.run_for(self.state.run().expect("a soak has a run").stage_spec().soak_seconds.into());
        }
    }

    /// Advances time second by second, measuring and deciding whenever due.
    pub fn run_for(&mut self, seconds: i64) -> Vec<String> {
        let mut lines = self.settle();
        for second in 1..=seconds {
            self.advance(1);
            // `check_idempotence` shows that any other decision would change nothing.
            if !self.measure().is_empty() || self.wake_at.is_some_and(|at| at <= self.now) || second == seconds {
                lines.extend(self.settle());
            }
        }
        lines
    }
}
