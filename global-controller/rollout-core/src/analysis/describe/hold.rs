//! The headline, the evidence and the advice of each hold of the gate.

use super::numbers::{format_failures, format_number};
use super::report::{describe_failure, describe_spreading};
use super::series::describe_latest;
use crate::analysis::assess::hold::{GateHold, Hold, HoldEvidence};
use crate::analysis::series::state::{PodScope, Series};
use crate::common::format;
use crate::gate::Requests;

/// What the status says about a kind of hold.
pub(crate) struct HoldText {
    /// Precedes the evidence.
    pub headline: &'static str,
    /// What to check before the way out.
    pub advice: &'static str,
    pub way_out: WayOut,
}

/// How a user can continue, other than by a rollback.
pub(crate) enum WayOut {
    /// With `resume`, under this condition. The hold needs a waiver.
    Resume(&'static str),
    /// By cordoning the cluster.
    Cordon,
}

pub(crate) fn explain_hold(hold: GateHold) -> HoldText {
    match hold {
        GateHold::UnchangedFailing => HoldText {
            headline: "The revision may have broken the old version",
            advice: "Look for a change that the revision made to something shared, such as a schema, which a rollback does not undo. The run continues by itself if the clusters recover",
            way_out: WayOut::Resume("If they need the revision, or the cause is elsewhere"),
        },
        GateHold::NoData => HoldText {
            headline: "The request metrics have stopped",
            advice: "Check whether the pods hang, and whether their metrics reach Prometheus. The run continues by itself when the metrics return",
            way_out: WayOut::Cordon,
        },
        GateHold::TrafficDropped => HoldText {
            headline: "Traffic dropped after the update",
            advice: "Send a request to the updated pods to see whether they hang",
            way_out: WayOut::Resume("Only if they answer, and you know why the traffic has dropped"),
        },
        GateHold::PodCanaryNoTraffic => HoldText {
            headline: "The canary pods have answered too few requests",
            advice: "Send a request to the canary pods to see whether they hang",
            way_out: WayOut::Resume(
                "Only if they answer, and low traffic or long-lived connections explain the numbers",
            ),
        },
        GateHold::SlowerThanBaseline => HoldText {
            headline: "Slower than before the update",
            advice: "Look for a slow dependency. The run continues by itself when the cluster recovers",
            way_out: WayOut::Resume("If the revision is not the cause"),
        },
        GateHold::EarlierStageFailing => HoldText {
            headline: "Failing only in an earlier stage",
            advice: "Look for the cause in that stage. If its requests are missing, check whether the pods hang",
            way_out: WayOut::Resume("If the revision is not the cause"),
        },
    }
}

/// Describes the evidence of a hold, as a lowercase fragment.
pub(crate) fn describe_hold(hold: &Hold<'_>) -> String {
    match &hold.evidence {
        HoldEvidence::Failure(failure) => describe_failure(failure),
        HoldEvidence::Spreading(spreading) => describe_spreading(spreading),
        HoldEvidence::Series { series, failures } => describe_with_failures(series, *failures),
        HoldEvidence::NoPods { member, before } => format!(
            "cluster {member} has had no pods since its update, but served {} requests in the {} before it",
            before.requests.total.round(),
            format::duration(before.seconds)
        ),
    }
}

/// Describes a series, with the failed requests of its member.
fn describe_with_failures(series: &Series<'_>, failures: Option<Requests>) -> String {
    // The evidence of a success rate without data already has them.
    let is_counted =
        series.has_failures() && !series.has_lost_traffic() && series.latest.is_some_and(|one| !one.total_is_empty);
    match failures {
        Some(failures) if !is_counted => format!("{}; {}", describe_latest(series), format_failures(failures)),
        _ => describe_latest(series) + &describe_canary_share(series).unwrap_or_default(),
    }
}

/// Describes what a canary should get as a suffix, if its evidence has no such number.
fn describe_canary_share(series: &Series<'_>) -> Option<String> {
    let canary = series.canary.as_ref().filter(|_| series.scope == PodScope::Canary && !series.has_lost_traffic())?;
    let per_minute = 60.0 * series.baseline?.request_rate() * canary.pods.share();
    Some(format!(
        "; its share of the baseline is {} requests per minute",
        format_number((per_minute * 10.0).round() / 10.0)
    ))
}
