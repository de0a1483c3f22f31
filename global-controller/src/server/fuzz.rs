//! Fuzz targets for the controller's parsers of untrusted input.

use crds::{Heartbeats, MemberCluster, RegisterRequest, Reports, RolloutAction, Upload};

use crate::cache::hub::{HubRollout, RawObject};
use crate::server::agent::{reports, uploads};

/// Parses a hub object as received from a list or watch.
pub fn parse_hub_object(input: &[u8]) {
    let Ok(json) = std::str::from_utf8(input) else { return };
    let Ok(item) = RawObject::from_json(json) else { return };
    match HubRollout::read(&item) {
        Ok(rollout) => drop(rollout.validated().with_metadata_and_status(&item)),
        Err(problem) => drop(HubRollout::unreadable(&item, problem)),
    }
    let _ = item.parse::<MemberCluster>();
    let _ = item.parse::<RolloutAction>();
}

/// Parses a rollout's PromQL query.
pub fn parse_query(input: &[u8]) {
    if let Ok(query) = std::str::from_utf8(input) {
        let _ = gate_query::check_syntax(query);
        let _ = query.parse().map(|template| rollout_core::QueryRanges::of(&template).problem(60, 120));
    }
}

/// Parses and validates the request bodies that agents send.
pub fn parse_agent_request(input: &[u8]) {
    for report in serde_json::from_slice::<Reports>(input).into_iter().flat_map(|body| body.reports) {
        let _ = reports::validate(&report);
    }
    for assignment in serde_json::from_slice::<Upload>(input).into_iter().flat_map(|body| body.assignments) {
        let _ = uploads::validate(&assignment);
    }
    let _ = serde_json::from_slice::<RegisterRequest>(input);
    let _ = serde_json::from_slice::<Heartbeats>(input);
}
