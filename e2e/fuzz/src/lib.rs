//! Fuzz targets for the parsers of untrusted input and for CEL evaluation. No input may cause a panic, or unbounded
//! time or memory use.
//!
//! Run them with `make fuzz`. The `seeds` directory holds the initial corpus and earlier findings.

use bytes::Bytes;
use crds::HealthCheckExpr;
use global_controller::fuzz;
use store_node::{PeerMessage, SnapshotMessage, Txn};

/// A fuzz target: its name, which is also the name of its seed directory, and its entry point.
pub type Target = (&'static str, fn(&[u8]));

/// All fuzz targets.
pub const TARGETS: [Target; 7] = [
    ("hub", fuzz::parse_hub_object),
    ("query", fuzz::parse_query),
    ("member", fuzz::parse_agent_request),
    ("replica", parse_peer_message),
    ("prometheus", parse_prometheus_response),
    ("cel", evaluate_health_check),
    ("artifact", parse_artifact),
];

/// Parses the input as the layer of an artifact, and as a file in it.
fn parse_artifact(input: &[u8]) {
    let _ = oci_artifact::unpack(input);
    oci_artifact::parse_manifests(&String::from_utf8_lossy(input)).for_each(drop);
}

/// Decodes input from a peer replica as a message, a snapshot header and a transaction.
fn parse_peer_message(input: &[u8]) {
    let bytes = Bytes::copy_from_slice(input);
    let _ = PeerMessage::decode(bytes.clone(), 1, 2);
    let _ = SnapshotMessage::decode(bytes.clone(), 1, 2);
    let _ = Txn::decode(bytes);
}

/// Parses a Prometheus response under several status codes.
fn parse_prometheus_response(input: &[u8]) {
    for status in [200, 400, 503] {
        let _ = prometheus_query::parse_response(status, input);
    }
}

/// Evaluates the first line as a CEL health check against the JSON object in the remaining lines, and fails if the
/// evaluation exceeds its memory bound.
fn evaluate_health_check(input: &[u8]) {
    let input = String::from_utf8_lossy(input);
    let (expression, object) = input.split_once('\n').unwrap_or((&input, ""));
    let check = HealthCheckExpr { current: expression.to_owned(), ..HealthCheckExpr::default() };
    let object = serde_json::from_str(object).unwrap_or_default();
    let (resident, earlier_peak) = (memory_status("VmRSS:"), memory_status("VmHWM:"));
    let _ = cel_health::evaluate(&check, &object, &mut cel_health::Budget::default());
    let peak = memory_status("VmHWM:");
    let bound = earlier_peak.max(resident + cel_health::MAX_MEMORY_BYTES);
    assert!(peak <= bound, "the evaluation used {} bytes", peak - resident);
}

/// Returns a field of `/proc/self/status` in bytes, or zero on other systems.
fn memory_status(field: &str) -> usize {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let value = status.lines().find_map(|line| line.strip_prefix(field)?.split_whitespace().next()?.parse().ok());
    value.unwrap_or(0) * 1024
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::*;

    #[test]
    fn all_seeds_parse_without_panicking() {
        for (name, parse) in TARGETS {
            let seeds = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("seeds").join(name)).unwrap();
            let seeds: Vec<_> = seeds.map(|seed| seed.unwrap().path()).collect();
            assert!(!seeds.is_empty(), "{name} has no seeds");
            for seed in seeds {
                parse(&fs::read(seed).unwrap());
            }
        }
    }
}
