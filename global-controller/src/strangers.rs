//! The controller's readers of what strangers send, for `fuzz`, which looks for input that they can't bear.

use crds::{Heartbeats, MemberCluster, Register, Reports, RolloutAction, Upload};
use serde_json::value::RawValue;

use crate::http::{reports, uploads};
use crate::hub::{HubRollout, Item};
use crate::measure::promql;

/// An object of the hub, as a list or a watch brings it.
pub fn read_object(input: &[u8]) {
    let Ok(json) = serde_json::from_slice::<Box<RawValue>>(input) else { return };
    let Ok(item) = Item::of(json) else { return };
    match HubRollout::read(&item) {
        Ok(rollout) => drop(rollout.with_news(&item)),
        Err(problem) => drop(HubRollout::unread(&item, problem)),
    }
    let _ = item.parse::<MemberCluster>();
    let _ = item.parse::<RolloutAction>();
}

/// A query of a rollout.
pub fn read_query(input: &[u8]) {
    if let Ok(query) = std::str::from_utf8(input) {
        let _ = promql::lookback(query);
    }
}

/// Reads what a member's agent sends.
pub fn read_member(input: &[u8]) {
    for report in serde_json::from_slice::<Reports>(input).into_iter().flat_map(|all| all.reports) {
        let _ = reports::check(&report);
    }
    for assignment in serde_json::from_slice::<Upload>(input).into_iter().flat_map(|all| all.assignments) {
        let _ = uploads::check(&assignment);
    }
    let _ = serde_json::from_slice::<Register>(input);
    let _ = serde_json::from_slice::<Heartbeats>(input);
}
