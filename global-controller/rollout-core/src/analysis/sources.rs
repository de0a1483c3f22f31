//! Checks that a rollout may use the metric sources that its gates need (rules 46 and 69).

use crds::{GateMode, Payload};

use crate::gate::{Address, Analysis, GateSettings};
use crate::model::{Pipeline, Rollout, Run, TemplateProblem, targets_of};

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
    /// The analysis has alerts, but no Alertmanager is configured.
    Alertmanager,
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
    let has_alerts = rollout.pipeline.analyses().any(|(_, analysis)| analysis.alerts.is_some());
    missing_source_in(&rollout.pipeline, rollout.payload.as_ref().map(|payload| &payload.content), settings)
        .or((has_alerts && !settings.has_alertmanager).then_some(MissingSource::Alertmanager))
}

/// Like [`missing_source`], for a run that has started. Without an Alertmanager, its gate holds, but its metrics are
/// still measured.
pub(crate) fn missing_source_in_run(run: &Run, settings: &GateSettings) -> Option<MissingSource> {
    missing_source_in(&run.pipeline, Some(&run.payload), settings)
}

fn missing_source_in(pipeline: &Pipeline, payload: Option<&Payload>, settings: &GateSettings) -> Option<MissingSource> {
    if let Some(problem) = &pipeline.resolution.problem {
        return Some(MissingSource::Template(problem.clone()));
    }
    pipeline.analyses().find_map(|(_, analysis)| {
        let mut web_sources = analysis.checks().filter_map(|(_, check)| check.source());
        missing_prometheus_source(analysis, payload, settings)
            .or_else(|| web_sources.find_map(|name| missing_web_source(name, payload, settings)))
    })
}

/// Checks that a web source exists, and allows every namespace of the payload (rule 69).
fn missing_web_source(name: &str, payload: Option<&Payload>, settings: &GateSettings) -> Option<MissingSource> {
    let kind = SourceKind::Web;
    let name = name.to_owned();
    let Some(allowed) = settings.web_sources.get(&name) else {
        return Some(MissingSource::Unknown { kind, name, configured: settings.web_sources.keys().cloned().collect() });
    };
    let namespace = settings.find_denied_namespace(&name, payload?)?.clone();
    Some(MissingSource::NotForNamespace { kind, name, namespace, allowed: allowed.iter().cloned().collect() })
}

/// Checks the `address` of an analysis, or else its named source, or else the first configured one (rule 46).
fn missing_prometheus_source(
    analysis: &Analysis,
    payload: Option<&Payload>,
    settings: &GateSettings,
) -> Option<MissingSource> {
    if let Some(address) = &analysis.address {
        let allowed = settings.allowed_origins.iter().map(ToString::to_string).collect();
        return (!address.has_origin_in(&settings.allowed_origins))
            .then(|| MissingSource::NotAllowed { address: address.clone(), allowed });
    }
    if !analysis.needs_source(settings.from) {
        return None;
    }
    let requested_source = analysis.source.clone();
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
    // A source without a list of namespaces is open to every rollout.
    let allowed = settings.namespaces.get(&name)?;
    let disallowed_target = targets_of(payload?).into_iter().find(|target| !allowed.contains(&target.namespace))?;
    Some(MissingSource::NotForNamespace {
        kind: SourceKind::Prometheus,
        name,
        namespace: disallowed_target.namespace,
        allowed: allowed.iter().cloned().collect(),
    })
}

/// Returns how a pause ends in a run that has no gate.
pub(crate) fn mode_without_gate(run: &Run, settings: &GateSettings) -> GateMode {
    if run.is_timer_only() { GateMode::TimerOnly } else { settings.when_unconfigured }
}
