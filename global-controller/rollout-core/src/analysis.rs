//! Applies gates to runs: which measurements are due, and how they are evaluated.
//!
//! ```text
//! analysis + configuration ──▶ Gate (stored in the run) ──▶ MeasurementRequest ──▶  provider  ──▶ QueryResult
//!                                        ▲                                                          │ Rule::measure
//!                                     decide ◀───── Inputs.samples ◀────── store ◀── Sample ◀────────┘
//! ```
//!
//! Only evidence can pass or fail a gate. Empty results, errors and non-numeric values do neither (rule 27).

mod cancel;
mod continuous;
pub(crate) mod control_group;
pub(crate) mod curve;
pub(crate) mod preflight;
mod received_alerts;
pub(crate) mod request;
pub(crate) mod required;
pub(crate) mod schedule;
pub(crate) mod series;
pub(crate) mod verdict;
pub(crate) mod warnings;
pub(crate) mod window;

use crds::GateMode;

use crate::model::claims::targets;
use crate::{
    Address, Analysis, Clock, Gate, GateId, GateSettings, Millis, Pipeline, RequiredAnalysis, Rollout, RolloutState,
    Run, RunPhase, TemplateProblem,
};

pub(crate) use control_group::MAX_COMPARED;
pub(crate) use preflight::{Finding, Preflight};
pub(crate) use verdict::{GateEvaluation, find_step_delay};

/// How long after a pause a metric with data may stay undecided before the run is on hold. At one request per second, an
/// unlucky cluster of a good release needs several minutes.
const UNDECIDED_GRACE_MILLIS: Millis = 900_000;
/// The time after which a pause, or its hold, is likely to contain a blip that the revision did not cause.
const LONG_PAUSE_MILLIS: Millis = 3_600_000;

impl GateSettings {
    /// Returns how a pause ends in a run that has no gate.
    pub(crate) fn mode_without_gate(&self, run: &Run) -> GateMode {
        if run.is_timer_only() { GateMode::TimerOnly } else { self.when_unconfigured }
    }
}

/// A gate that is being measured during a pause, during the soak, or outside of them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ActiveGate<'a> {
    pub run: &'a Run,
    pub gate: &'a Gate,
    /// The index of the stage whose members are measured.
    pub stage: usize,
    pub id: GateId,
    /// The time at which the gate's timer expires. `None` while the rollout is paused, and outside of pauses.
    pub ends_at: Option<Millis>,
    /// Whether the stage is in no pause or soak. The gate can then fail the run, but never advances it.
    pub is_outside_pause: bool,
    /// Set for the gate of a policy, which measures one member instead of a stage.
    pub policy: Option<PolicyScope<'a>>,
}

/// What the gate of a policy measures.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PolicyScope<'a> {
    pub member: &'a str,
    pub assigned_at: Millis,
    pub analysis: &'a RequiredAnalysis,
}

impl<'a> ActiveGate<'a> {
    /// Returns the gate of the current pause or soak, or `None` between pauses and for runs without a gate.
    pub fn of(run: &'a Run) -> Option<Self> {
        let gate = run.gating.gate.as_ref()?;
        let ends_at = match run.phase {
            RunPhase::Pausing(Clock::Running { ends_at }) | RunPhase::Soaking(Clock::Running { ends_at }) => {
                Some(ends_at)
            }
            RunPhase::Pausing(Clock::Stopped { .. }) | RunPhase::Soaking(Clock::Stopped { .. }) => None,
            // Measuring continues, because an approval applies only while the gate passes. A step without a pause has
            // no gate.
            RunPhase::AwaitingApproval if run.pause_seconds() > 0 => Some(run.gating.ended_at),
            _ => return None,
        };
        let id = GateId { run: run.number, step: run.step, started_at: run.gating.started_at };
        Some(Self { run, gate, stage: run.stage_index, id, ends_at, is_outside_pause: false, policy: None })
    }

    /// Identifies the analysis that this gate is a part of.
    pub fn analysis_id(&self) -> GateId {
        if self.policy.is_some() { self.id } else { self.run.analysis_id() }
    }

    /// Returns whether the run is in a wait that can take days: for something other than this gate, or in a long pause.
    pub fn is_waiting(&self, now: Millis) -> bool {
        let is_long = now > self.id.started_at + LONG_PAUSE_MILLIS;
        is_long || self.ends_at.is_none() || self.run.phase == RunPhase::AwaitingApproval
    }

    /// Returns whether the gate's timer has expired.
    pub fn is_expired(&self, now: Millis) -> bool {
        self.ends_at.is_some_and(|ends_at| ends_at <= now)
    }

    /// Returns the end of the gate's grace period (`maxPause`). Until then, insufficient evidence is not reported as a
    /// hold.
    pub fn grace_ends_at(&self) -> Millis {
        self.id.started_at + i64::from(self.gate.max_pause_seconds) * 1000
    }
}

/// A list of sources in the controller configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SourceKind {
    /// `prometheus.sources`.
    Prometheus,
    /// `web.sources`.
    Web,
}

/// A metric source or template that a rollout needs but cannot use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MissingSource {
    /// The analysis templates cannot be resolved.
    Template(TemplateProblem),
    /// The source is not configured.
    Unknown {
        /// The list of sources.
        kind: SourceKind,
        /// The name of the source. Empty if the rollout names none and none is configured.
        name: String,
        /// The names of the configured sources.
        configured: Vec<String>,
    },
    /// The source is not allowed for a namespace that the rollout changes.
    NotForNamespace {
        /// The list of sources.
        kind: SourceKind,
        /// The source's name.
        name: String,
        /// The namespace. Empty for a cluster-scoped object.
        namespace: String,
        /// The namespaces for which the source is allowed.
        allowed: Vec<String>,
    },
    /// The configuration does not allow the source's address.
    NotAllowed {
        /// The address.
        address: Address,
        /// The allowed origins.
        allowed: Vec<String>,
    },
}

/// Returns the metric source that a rollout needs but cannot use, if any.
///
/// A rollout without `analysis` needs no source, and `gates.whenUnconfigured` applies instead. Addresses are checked
/// against the current configuration, not against the run's stored defaults.
pub(crate) fn missing_source(rollout: &Rollout, settings: &GateSettings) -> Option<MissingSource> {
    missing_source_in(&rollout.pipeline, rollout, settings)
}

/// Like [`missing_source`], with the templates that `run` has pinned.
pub(crate) fn missing_source_in_run(run: &Run, rollout: &Rollout, settings: &GateSettings) -> Option<MissingSource> {
    missing_source_in(&rollout.pipeline_for(&run.pipeline), rollout, settings)
}

fn missing_source_in(pipeline: &Pipeline, rollout: &Rollout, settings: &GateSettings) -> Option<MissingSource> {
    if let Some(problem) = &pipeline.resolution.problem {
        return Some(MissingSource::Template(problem.clone()));
    }
    pipeline.analyses().find_map(|(_, analysis)| missing_source_of_part(analysis, Some(rollout), settings))
}

/// Returns the source that one part of an analysis cannot use. Namespaces are checked only with a `rollout`.
pub(crate) fn missing_source_of_part(
    analysis: &Analysis,
    rollout: Option<&Rollout>,
    settings: &GateSettings,
) -> Option<MissingSource> {
    let mut web_sources = analysis.checks().filter_map(|(_, check)| check.source());
    missing_source_of(analysis, rollout, settings)
        .or_else(|| web_sources.find_map(|name| missing_web_source(name, rollout, settings)))
}

fn missing_web_source(name: &str, rollout: Option<&Rollout>, settings: &GateSettings) -> Option<MissingSource> {
    let (kind, name) = (SourceKind::Web, name.to_owned());
    let Some(allowed) = settings.web_sources.get(&name) else {
        return Some(MissingSource::Unknown { kind, name, configured: settings.web_sources.keys().cloned().collect() });
    };
    let namespace = settings.find_denied_namespace(&name, &rollout?.payload.as_ref()?.content)?.clone();
    Some(MissingSource::NotForNamespace { kind, name, namespace, allowed: allowed.iter().cloned().collect() })
}

fn missing_source_of(analysis: &Analysis, rollout: Option<&Rollout>, settings: &GateSettings) -> Option<MissingSource> {
    if let Some(address) = &analysis.address {
        let allowed = settings.allowed_origins.iter().map(ToString::to_string).collect();
        return (!address.has_origin_in(&settings.allowed_origins))
            .then(|| MissingSource::NotAllowed { address: address.clone(), allowed });
    }
    let requested_source = Some(analysis).filter(|analysis| analysis.needs_source())?.source.clone();
    let configured = settings.sources.clone();
    let is_configured = requested_source.as_ref().map_or(!configured.is_empty(), |name| configured.contains(name));
    if !is_configured {
        return Some(MissingSource::Unknown {
            kind: SourceKind::Prometheus,
            name: requested_source.unwrap_or_default(),
            configured,
        });
    }
    let name = requested_source.or_else(|| configured.into_iter().next())?;
    let allowed = settings.namespaces.get(&name)?;
    let disallowed_target = targets(rollout?).into_iter().find(|target| !allowed.contains(&target.namespace))?;
    Some(MissingSource::NotForNamespace {
        kind: SourceKind::Prometheus,
        name,
        namespace: disallowed_target.namespace,
        allowed: allowed.iter().cloned().collect(),
    })
}

impl RolloutState {
    /// Returns whether metrics are currently being measured, by a gate or its preflight.
    pub fn is_measured(&self) -> bool {
        let measures = |run: &Run| {
            ActiveGate::is_any_active(run)
                || (run.is_progressing() && run.gating.gate.is_some() && self.has_observed_members())
        };
        self.header.verifying
            || (!self.header.deleting && self.run().into_iter().chain(self.run_in_window()).any(measures))
    }

    /// Returns whether a member is observed and waits for its update, so that it may need a preflight.
    pub fn has_observed_members(&self) -> bool {
        self.latest.iter().chain(&self.catch_up).any(|campaign| preflight::has_candidates(campaign, self))
    }
}
