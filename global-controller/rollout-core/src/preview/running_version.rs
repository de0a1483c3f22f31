//! Measures the version that members run now, so that `plan` can show a gate that would fail it or would be blind.

use crds::{MetricConvention, Verdict};

use crate::analysis::preflight::WINDOW_SECONDS;
use crate::analysis::request::RequestPurpose;
use crate::analysis::series::format_workload;
use crate::gate::conventions::{CONVENTIONS, convention_queries};
use crate::model::placeholders::QueryScope;
use crate::{GateId, Inputs, MeasurementRequest, Metric, Rule, Run, Sample, SampleKey, Samples, Template};

/// The measurements of one stage's gate on members that are not updated yet.
pub(super) struct RunningVersion<'a> {
    pub run: &'a Run,
    /// The members to query. The conventions are tried only on the first.
    pub members: &'a [String],
    pub inputs: &'a Inputs,
}

impl RunningVersion<'_> {
    pub fn requests(&self) -> Vec<MeasurementRequest> {
        let mut requests = Vec::new();
        for metric in self.metrics() {
            requests.extend(self.members.iter().flat_map(|member| self.requests_on(member, metric)));
            for (_, alternative) in with_each_convention(metric) {
                requests.extend(self.members.iter().take(1).flat_map(|member| self.requests_on(member, &alternative)));
            }
        }
        requests
    }

    /// Returns the warnings, given the results of [`Self::requests`].
    pub fn warnings(&self, samples: &Samples) -> Vec<String> {
        let warnings = self
            .metrics()
            .flat_map(|metric| [self.find_failure(metric, samples), self.suggest_conventions(metric, samples)]);
        warnings.flatten().collect()
    }

    fn find_failure(&self, metric: &Metric, samples: &Samples) -> Option<String> {
        self.members.iter().flat_map(|member| self.requests_on(member, metric)).find_map(|request| {
            let sample = samples.get(&request.key)?;
            // One look rarely proves that a rate is below the minimum, but a whole run would.
            let is_below_minimum = sample.verdict == Verdict::Inconclusive && sample.history.counted_at > 0;
            (is_below_minimum || sample.verdict == Verdict::Fail).then(|| {
                format!(
                    "The running version would fail metric {} ({}). Unless the revision fixes that, it will not pass.",
                    request.key, sample.detail
                )
            })
        })
    }

    fn suggest_conventions(&self, metric: &Metric, samples: &Samples) -> Option<String> {
        let member = self.members.first()?;
        let results = |metric: &Metric| -> Vec<&Sample> {
            self.requests_on(member, metric).iter().filter_map(|request| samples.get(&request.key)).collect()
        };
        let own = results(metric);
        let is_missed = |(own, other): (&&Sample, &Sample)| own.total_is_empty && other.history.counted_at > 0;
        let mut found = with_each_convention(metric);
        found.retain(|(_, alternative)| own.iter().zip(results(alternative)).any(is_missed));
        let is_blind = !own.is_empty() && own.iter().all(|sample| sample.total_is_empty);
        if found.is_empty() && !is_blind {
            return None;
        }
        let scope = if is_blind { "" } else { " to some workloads" };
        let names: Vec<String> = found.iter().map(|(name, _)| format!("{name:?}")).collect();
        let advice = if names.is_empty() {
            "No convention has data for the workload. Check that its series have the labels cluster, namespace and pod."
                .to_owned()
        } else {
            format!("These conventions have data: {}. Set spec.analysis.successRate.convention.", names.join(", "))
        };
        Some(format!("Metric {} finds no requests{scope} on cluster {member}. {advice}", metric.name))
    }

    fn metrics(&self) -> impl Iterator<Item = &Metric> {
        let gate = self.run.gating.gate.iter().filter(|_| self.run.measures_from(0));
        gate.flat_map(|gate| &gate.metrics)
            .filter(|metric| matches!(metric.rule, Rule::SuccessRate { .. } | Rule::Values { .. }))
            .filter(|metric| !metric.rule.any_template(Template::selects_revision))
    }

    fn requests_on(&self, member: &str, metric: &Metric) -> Vec<MeasurementRequest> {
        let gate = GateId::default();
        let scope = QueryScope { rollout: "", member: Some(member), window_seconds: WINDOW_SECONDS, gate: Some(gate) };
        let requests =
            self.run.workloads_of(metric, self.run.measured_variant(Some(member), self.inputs)).into_iter().filter_map(
                |workload| {
                    let queries = self.run.render_series(metric, workload.as_ref(), scope, self.inputs).ok()?;
                    // The key is never stored, and names the series in a warning.
                    let suffix =
                        workload.map(|workload| format!(" for {}", format_workload(&workload))).unwrap_or_default();
                    let key = SampleKey::new(&format!("{}{suffix}", metric.name), Some(member));
                    let purpose = RequestPurpose::Measure(Box::new(metric.clone()));
                    let rate_count = u32::try_from(self.members.len()).unwrap_or(u32::MAX);
                    Some(MeasurementRequest {
                        queries,
                        rate_count,
                        window_seconds: WINDOW_SECONDS,
                        ..MeasurementRequest::new(self.run, key, gate, purpose, self.inputs.now)
                    })
                },
            );
        requests.collect()
    }
}

/// Returns a success rate with the queries of each convention. Empty for other metrics.
fn with_each_convention(metric: &Metric) -> Vec<(MetricConvention, Metric)> {
    let Rule::SuccessRate { minimum, min_requests, .. } = metric.rule else { return Vec::new() };
    let alternatives = CONVENTIONS.iter().map(|convention| {
        let (good, total) = convention_queries(convention.name, metric.measured_from());
        let rule = Rule::SuccessRate { good, total, minimum, min_requests };
        (convention.name, Metric { name: format!("{}:{:?}", metric.name, convention.name), rule, ..metric.clone() })
    });
    alternatives.collect()
}
