//! The preflight: the gate's queries run for a member before that member is updated (rule 26).
//!
//! The preflight has no state in the run. Each member has one sample, which counts while it is recent and its hash
//! matches the member's current queries. A corrected query, label or source therefore ends a hold without an action.

use crds::{Verdict, short_sha256};

use super::control_group::{MAX_COMPARED, control_group_candidates};
use super::missing_source_in_run;
use super::request::{DueMeasurements, MeasurementRequest, PreflightCheck, PreflightMetric, RequestPurpose};
use crate::model::placeholders::QueryScope;
use crate::progress::category::Category;
use crate::progress::reports::current_report;
use crate::progress::tally::Tally;
use crate::progress::view::{RolloutView, RunView};
use crate::{Gate, GateId, Inputs, MemberPhase, Millis, Query, RolloutState, Rule, Run, Sample, SampleKey};

/// The metric name in the keys of preflight samples. It is not a DNS label, so no metric has it.
pub(crate) const SERIES: &str = "_preflight";
/// The value of `{{window}}`, in seconds. It covers several scrapes of a slow Prometheus.
pub(crate) const WINDOW_SECONDS: i64 = 300;
/// The first delay before a failed preflight is repeated. It grows with each attempt, up to [`REFRESH_MILLIS`].
const RETRY_MILLIS: Millis = 5_000;
/// The age at which the preflight of a waiting member is repeated. It equals the default interval of a gate.
const REFRESH_MILLIS: Millis = 30_000;
/// How long a passed preflight counts. It outlasts a refresh by one query timeout, so that it does not expire while
/// the run waits for another member.
const VALID_MILLIS: Millis = 2 * REFRESH_MILLIS;

/// Why the preflight does not admit a member, in ascending order of precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Finding {
    /// The queries have no recent result.
    Pending,
    /// The source is unreachable, and the member's workload is healthy.
    SourceUnreachable,
    /// The source rejected a query, or the gate could not evaluate its result.
    QueryRejected,
    /// A placeholder has no value.
    PlaceholderUnresolved,
}

impl Finding {
    /// Returns the finding of a preflight sample with this verdict, regardless of the workload's health.
    pub(crate) fn of(verdict: Verdict) -> Option<Self> {
        match verdict {
            Verdict::Fail => Some(Self::QueryRejected),
            Verdict::Inconclusive => Some(Self::SourceUnreachable),
            Verdict::Pass | Verdict::NoData => None,
        }
    }
}

/// The preflight of the members of one stage, if something will measure them.
pub(crate) struct Preflight<'a> {
    run: &'a Run,
    stage: usize,
    /// The rollout's own gate. A catch-up has only the gates of policies.
    gate: Option<&'a Gate>,
    state: &'a RolloutState,
    inputs: &'a Inputs,
}

/// Adds the preflights that are due.
pub(super) fn add_due(state: &RolloutState, inputs: &Inputs, due: &mut DueMeasurements) {
    let Some(rollout) = inputs.desired.rollout() else { return };
    let mut tally = None;
    for run in state.live_runs().filter(|run| !(rollout.paused && run.is_progressing())) {
        for preflight in (0..run.stages.len()).filter_map(|stage| Preflight::of(run, stage, state, inputs)) {
            if tally.is_none() && !state.has_observed_members() {
                return;
            }
            let tally = tally.get_or_insert_with(|| Tally::of(state, inputs));
            if preflight.gate.is_none() || missing_source_in_run(run, &inputs.gates).is_none() {
                preflight.add_due(RolloutView::new(state, inputs, tally).of(run), due);
            }
        }
    }
}

impl<'a> Preflight<'a> {
    /// Returns the preflight of a run's stage with this index, or `None` if it needs none.
    pub fn of(run: &'a Run, stage: usize, state: &'a RolloutState, inputs: &'a Inputs) -> Option<Self> {
        let is_measured = run.is_progressing() && stage == run.stage_index && run.measures_from(run.step);
        let gate = run.gating.gate.as_ref().filter(|gate| {
            is_measured && (!gate.metrics.is_empty() || gate.alerts.iter().any(|rule| rule.watchdog.is_some()))
        });
        let has_policy = inputs.hub.policies.analyses_for(run).next().is_some();
        (gate.is_some() || has_policy).then_some(Self { run, stage, gate, state, inputs })
    }

    /// Returns the gates that will measure a member, each with whether a policy requires it.
    fn gates(&self, member: &str) -> impl Iterator<Item = (&'a Gate, bool)> + use<'a> {
        let required = self.inputs.required_analyses(self.run, member, self.state.members.get(member));
        self.gate
            .map(|gate| (gate, false))
            .into_iter()
            .chain(required.into_iter().map(|(_, analysis)| (&analysis.gate, true)))
    }

    /// Returns a message if a placeholder has no value for a member of the control group.
    pub fn find_unresolved_control(&self) -> Option<String> {
        self.gate?.metrics.iter().find(|metric| metric.rule.is_comparison())?;
        let control =
            control_group_candidates(self.run, self.state, self.inputs).filter(|name| self.inputs.is_reachable(name));
        control.take(MAX_COMPARED).find_map(|name| self.run.find_unresolved(name, None, self.inputs))
    }

    /// Returns a predicate for the ready members that may be updated now.
    pub fn into_filter(self, view: RunView<'_>) -> impl Fn(&&String) -> bool + use<'a> {
        let finding = match self.find_unresolved_control() {
            Some(_) => Some(Finding::PlaceholderUnresolved),
            None => self.worst_finding(view).map(|(finding, ..)| finding),
        };
        // The revision may be what repairs the source.
        move |name| finding.is_none() || (finding == Some(Finding::SourceUnreachable) && self.is_down(name))
    }

    /// Returns the finding that keeps the next members from being updated, with its member and sample.
    pub fn worst_finding<'t>(&self, view: RunView<'t>) -> Option<(Finding, &'t String, Option<&'a Sample>)> {
        // One decision assigns no more members than this.
        let count = self.run.stage_at(self.stage).concurrency_limit().min(self.inputs.batch_size + 1);
        let findings = self.next_members(view, count).filter_map(|name| {
            self.gates(name).next()?;
            let sample = self.sample(name);
            let finding = match sample.map(|sample| (Finding::of(sample.verdict), sample.at)) {
                Some((None, at)) if self.inputs.now < at + VALID_MILLIS => return None,
                Some((Some(Finding::SourceUnreachable), _)) if self.is_down(name) => return None,
                // The member's health is not known yet.
                Some((Some(Finding::SourceUnreachable), _)) if self.is_serving(name).is_none() => Finding::Pending,
                Some((Some(finding), _)) => finding,
                Some((None, _)) | None => Finding::Pending,
            };
            Some((finding, name, sample))
        });
        findings.min_by_key(|(finding, ..)| std::cmp::Reverse(*finding))
    }

    /// Adds the preflights that are due. They cover twice as many members as can be updated at once, so that a member
    /// usually has its result before its turn.
    fn add_due(&self, view: RunView<'_>, due: &mut DueMeasurements) {
        let now = self.inputs.now;
        let concurrency = self.run.stage_at(self.stage).concurrency_limit();
        // An observed member needs a new preflight when its window opens, and nothing is written at that time.
        if let Some(at) = view.rollout.tally.next_due().filter(|at| *at > now && view.count(Category::WindowClosed) > 0)
        {
            due.wake_at(at);
        }
        // A run that waits for something else does not repeat its preflights.
        let can_update = view.can_update(self.stage) && !(self.run.is_progressing() && view.has_problems());
        let due_at = |name: &String| {
            self.gates(name).next()?;
            self.sample(name).map_or(Some(now), |sample| can_update.then(|| repeat_at(sample)))
        };
        let Some(at) = self.next_members(view, concurrency).filter_map(due_at).min() else { return };
        if at <= now {
            let members =
                self.next_members(view, 2 * concurrency).filter(|name| due_at(name).is_some_and(|at| at <= now));
            due.requests.extend(members.filter_map(|name| self.request(name)));
            due.obsolete.retain(|key| key.metric != SERIES);
        }
        let next_at = if at <= now { now + RETRY_MILLIS } else { at };
        due.wake_at(next_at);
    }

    /// Returns the `count` members that are updated next. Before the first change, and if failure domains decide the
    /// order, these are all waiting members.
    fn next_members<'t>(&self, view: RunView<'t>, count: usize) -> impl Iterator<Item = &'t String> + use<'t> {
        let (order, counts) = (self.run.pipeline.order.as_ref(), view.stage(self.stage));
        let is_first_change = counts.assigned + counts.failed == 0;
        let needs_all = is_first_change || order.is_some_and(|order| order.max_per_domain.is_some());
        let observing = view.in_stage(self.stage, Category::Observing).filter(move |_| is_first_change);
        view.in_stage(self.stage, Category::Ready).chain(observing).take(if needs_all { usize::MAX } else { count })
    }

    /// Returns whether the member's workload is running and healthy, or `None` before the member has reported.
    fn is_serving(&self, member: &str) -> Option<bool> {
        let (_, report) = current_report(self.run, member, MemberPhase::Observing, self.inputs)?;
        Some(report.workload.as_ref()?.is_serving(&self.run.payload))
    }

    fn is_down(&self, member: &str) -> bool {
        self.is_serving(member) == Some(false)
    }

    /// Returns the member's sample, if it is for the member's current queries.
    fn sample(&self, member: &str) -> Option<&'a Sample> {
        let sample = Sample::if_in_gate(self.inputs.samples.get(&key(member)), self.gate_id(), &self.run.revision)?;
        (sample.preflight_hash == self.hash(member, &self.queries(member)?.1)).then_some(sample)
    }

    fn gate_id(&self) -> GateId {
        GateId { run: self.run.number, step: 0, started_at: 0 }
    }

    fn hash(&self, member: &str, queries: &[Query]) -> String {
        let watchdogs: Vec<_> = self
            .gates(member)
            .flat_map(|(gate, _)| &gate.alerts)
            .filter_map(|rule| Some((&rule.cluster_label, rule.watchdog.as_ref()?)))
            .collect();
        let texts: Vec<_> = queries.iter().map(|query| (&query.text, &query.check)).collect();
        let sources: Vec<_> =
            self.gates(member).flat_map(|(gate, _)| &gate.metrics).map(|metric| &metric.source.name).collect();
        // Serializing plain data cannot fail.
        short_sha256(&serde_json::to_string(&(sources, watchdogs, texts)).unwrap_or_default())
    }

    /// Returns the metrics and the queries for a member, or `None` if a placeholder has no value.
    fn queries(&self, member: &str) -> Option<(Vec<PreflightMetric>, Vec<Query>)> {
        // A comparison repeats the queries of the success rate, and an expedited run has no pause for a Job.
        let is_skipped =
            |rule: &Rule| rule.is_comparison() || (rule.runs_once() && self.run.stage_at(self.stage).is_expedited);
        let metrics = self
            .gates(member)
            .flat_map(|(gate, is_required)| gate.metrics.iter().map(move |metric| (metric, is_required)));
        let (mut owners, mut queries) = (Vec::new(), Vec::new());
        for (metric, is_required) in metrics.filter(|(metric, is_required)| *is_required || !is_skipped(&metric.rule)) {
            let scope = QueryScope {
                rollout: self.inputs.desired.rollout().map_or("", |rollout| &rollout.name),
                member: (is_required || metric.is_per_member()).then_some(member),
                window_seconds: WINDOW_SECONDS,
                gate: None,
            };
            queries.extend(self.run.render_metric(metric, scope, self.inputs).ok()?);
            let requires_one_series = metric.rule.requires_one_series();
            let workloads = self.run.workloads_of(metric, self.run.measured_variant(scope.member, self.inputs));
            let has_optional_workloads = metric.workloads.is_empty() && workloads.len() > 1;
            owners.resize(
                queries.len(),
                PreflightMetric { name: metric.name.clone(), requires_one_series, has_optional_workloads },
            );
        }
        Some((owners, queries))
    }

    /// Returns the request for a member's preflight, or `None` if a placeholder has no value.
    pub fn request(&self, member: &str) -> Option<MeasurementRequest> {
        let (metrics, queries) = self.queries(member)?;
        let missing_watchdog = self
            .gates(member)
            .flat_map(|(gate, _)| &gate.alerts)
            .find_map(|rule| rule.missing_watchdog([member].into_iter(), self.inputs));
        let purpose =
            RequestPurpose::Preflight(PreflightCheck { hash: self.hash(member, &queries), metrics, missing_watchdog });
        let request = MeasurementRequest::new(self.run, key(member), self.gate_id(), purpose, self.inputs.now);
        Some(MeasurementRequest { queries, window_seconds: WINDOW_SECONDS, ..request })
    }
}

/// Returns the time at which the preflight that produced `sample` is repeated.
fn repeat_at(sample: &Sample) -> Millis {
    let attempts = i64::from(sample.failed) + i64::from(sample.unknown);
    let retry = Finding::of(sample.verdict).map(|_| (attempts * RETRY_MILLIS).min(REFRESH_MILLIS));
    sample.at + retry.unwrap_or(REFRESH_MILLIS)
}

fn key(member: &str) -> SampleKey {
    SampleKey::new(SERIES, Some(member))
}
