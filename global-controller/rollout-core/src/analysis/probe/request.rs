//! Measurement requests: the queries to run, and what is needed to read their results.

use std::sync::Arc;

use crds::Revision;

use super::data_checks::DataCheck;
use super::names::QueryName;
use super::preflight_check::PreflightCheck;
use crate::analysis::series::state::PodScope;
use crate::common::{RunId, StageName, TimeDelta, Timestamp};
use crate::gate::baseline::{BaselinePeriod, Discovery};
use crate::gate::shortfall::FleetTraffic;
use crate::gate::traffic::ObservedPods;
use crate::gate::{FactKey, GateId, Metric, Query, Requests, SeriesKey};
use crate::model::Run;

/// The measurements to take now, and the time at which the next one is due.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DueMeasurements {
    /// The measurements to take now.
    pub requests: Vec<MeasurementRequest>,
    /// The facts that no gate needs anymore, and that may be deleted.
    pub obsolete: Vec<FactKey>,
    /// The time at which the next measurement after `requests` is due, or `None` if no gate is active.
    pub next_at: Option<Timestamp>,
    /// Like `next_at`, but only for the series of updated members, and so without preflights.
    pub next_series_at: Option<Timestamp>,
}

impl DueMeasurements {
    /// Ensures that the measurements are computed again no later than `at`.
    pub(crate) fn wake_at(&mut self, at: Timestamp) {
        self.next_at = self.next_at.into_iter().chain([at]).min();
    }
}

/// A request to take one measurement.
#[derive(Clone, Debug, PartialEq)]
pub struct MeasurementRequest {
    /// The gate that the measurement counts toward.
    pub gate: GateId,
    /// The stage of the measured members, which the run may have left.
    pub stage: StageName,
    /// The 1-based step number under which the history lists the measurement.
    pub(crate) step_number: usize,
    /// The revision being measured.
    pub revision: Revision,
    /// The queries to run. The measurement needs one result per query, in this order.
    pub queries: Vec<Query>,
    /// The evaluation time of the queries. It is earlier than that of its round if the data is late, and for the baseline of an
    /// unchanged cluster.
    pub at: Timestamp,
    /// The time by which a preflight is evaluated before its round, because the data is late.
    pub lag: TimeDelta,
    /// The queries to run first. [`check_data`](crate::check_data) reads their results.
    pub data_checks: Vec<DataCheck>,
    /// The seconds for which the revision has been measurable. A longer query range would include earlier data.
    pub window_seconds: i64,
    /// The reason why the queries must not be sent, if their ranges would not measure the new revision (rule 25).
    pub range_violation: Option<String>,
    pub(crate) purpose: RequestPurpose,
}

/// What the results of a request are used for.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum RequestPurpose {
    Measure(Box<SeriesProbe>),
    /// The results are not compared with a condition.
    Preflight(Box<PreflightCheck>),
    /// The request cancels the check of a series whose gate has ended.
    Cancel(SeriesKey),
}

/// One measurement of a series.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct SeriesProbe {
    pub key: SeriesKey,
    pub metric: Arc<Metric>,
    /// The name of each query of the request.
    pub names: Vec<QueryName>,
    pub context: SeriesContext,
    /// Why there are no queries, if a placeholder has no value.
    pub unresolved: Option<String>,
}

/// Whose requests a series counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Observed {
    /// Those of a revision in progress, or of a member that catches up.
    #[default]
    Revision,
    /// Those of the old and the new pods, while a member is being updated (rule 23).
    Update,
    /// Those of the accepted revision, in its rollback window (rule 58).
    Window,
    /// Those of a cluster without the revision (rule 92).
    Unchanged,
    /// Those of the version that runs before a release, or after its rollback. It has no baseline of its own.
    OldVersion,
}

/// What a measurement needs to know about its series.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
// The flags are independent facts.
#[allow(clippy::struct_excessive_bools)]
pub(crate) struct SeriesContext {
    pub run: RunId,
    /// The analysis that the gate is a part of.
    pub analysis: GateId,
    pub observed: Observed,
    /// The number of success rate series that could fail the run.
    pub rate_count: u32,
    /// The seconds after a pass during which one blip can explain failures, so that they do not count.
    pub blip_seconds: i64,
    /// Whether a later run may have caused a failure, which then does not count against the failure limit.
    pub is_ambiguous: bool,
    pub discovery: Discovery,
    pub baseline: Option<BaselinePeriod>,
    /// Whether the baseline was so old at the update that the time of day can explain any difference.
    pub is_baseline_stale: bool,
    /// Whether a drop in traffic holds the run.
    pub may_hold: bool,
    /// Whether missing answers can fail the member.
    pub may_fail_by_silence: bool,
    /// What other clusters show, if answers were missing in the last measurement.
    pub fleet: FleetTraffic,
    /// The range of the query for all pods, if one is sent.
    pub all_pods_seconds: i64,
    /// Whether it is a finding if the requests stop at a later time.
    pub expects_requests: bool,
    /// Whether the member has passed, and nothing waits for its verdict, so that a short burst is tolerated (rule 83).
    pub has_passed: bool,
    /// Whether a failure only holds the run, and therefore ends when the series recovers (rule 83).
    pub can_recover: bool,
    /// The number of updated members on which the workload is slow, if it is on this one.
    pub slow_members: u32,
    /// The number of updated members that have a baseline for its duration.
    pub timed_members: u32,
    /// Whether the pods have replaced a pod canary that has passed.
    pub is_promoted: bool,
    /// The time at which the member was assigned the pods that are measured. Earlier samples are of other pods.
    pub assigned_at: Timestamp,
    /// Set once the pause has ended, to the number of measurements with which the series passes it.
    pub required_measurements: Option<u32>,
    /// The limit of the workload's pod canary.
    pub pod_limit: Option<crds::IntOrPercent>,
    pub scope: PodScope,
    /// How the measured pods relate to those of the baseline.
    pub pods: ObservedPods,
    /// The requests to a whole workload in the last window before its canary, if it had any.
    pub before_update: Option<Requests>,
    /// The successful requests per second in that window, if it was measured and the workload is older.
    pub rate_before_update: Option<f64>,
    /// Whether the canary is expected to get so few requests that only gross faults are checked (rule 90).
    pub is_quiet: bool,
    /// The length of the pause, if a quiet canary may pass it.
    pub quiet_pause_seconds: Option<f64>,
}

impl SeriesContext {
    /// Returns the context of a series that is measured apart from the gate's stages.
    pub fn apart(observed: Observed, run: &Run, analysis: GateId) -> Self {
        Self { run: run.id, analysis, observed, rate_count: 1, ..Self::default() }
    }

    pub fn is_in_window(&self) -> bool {
        self.observed == Observed::Window
    }

    pub fn is_updating(&self) -> bool {
        self.observed == Observed::Update
    }

    pub fn is_unchanged(&self) -> bool {
        self.observed == Observed::Unchanged
    }
}

impl MeasurementRequest {
    /// Returns a request for the current step of a run, without queries.
    pub(crate) fn new(run: &Run, gate: GateId, purpose: RequestPurpose, at: Timestamp) -> Self {
        Self {
            gate,
            stage: run.stage_name().clone(),
            step_number: run.step_number(),
            revision: run.revision.clone(),
            queries: Vec::new(),
            at,
            lag: TimeDelta::ZERO,
            data_checks: Vec::new(),
            window_seconds: 0,
            range_violation: None,
            purpose,
        }
    }

    /// Like [`Self::new`], for a measurement of a series.
    pub(crate) fn measuring(run: &Run, gate: GateId, probe: SeriesProbe, at: Timestamp) -> Self {
        Self::new(run, gate, RequestPurpose::Measure(Box::new(probe)), at)
    }

    /// Returns the key of the fact that the results replace.
    pub fn key(&self) -> FactKey {
        match &self.purpose {
            RequestPurpose::Measure(probe) => FactKey::Series(probe.key.clone()),
            RequestPurpose::Preflight(check) => FactKey::Preflight(check.key.clone()),
            RequestPurpose::Cancel(key) => FactKey::Series(key.clone()),
        }
    }

    /// Returns what is measured, unless the request is a preflight or a cancellation.
    pub(crate) fn probe(&self) -> Option<&SeriesProbe> {
        if let RequestPurpose::Measure(probe) = &self.purpose { Some(probe) } else { None }
    }

    /// Returns the query of a measurement that has this name.
    pub(crate) fn find_query(&self, name: QueryName) -> Option<&Query> {
        self.probe()?.names.iter().zip(&self.queries).find(|(other, _)| **other == name).map(|(_, query)| query)
    }

    /// Returns whether this is a preflight, which runs before the member has the revision.
    pub fn is_preflight(&self) -> bool {
        matches!(self.purpose, RequestPurpose::Preflight(_))
    }
}
