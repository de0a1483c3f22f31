//! Reads a container's resource limits.

use anyhow::{Context as _, Result, ensure};
use k8s_openapi::api::core::v1::{Container, ResourceFieldSelector};

/// Suffixes of a memory quantity in the canonical form that the API server returns, with their factors.
const SUFFIXES: [(&str, u64); 9] = [
    ("Ki", 1 << 10),
    ("Mi", 1 << 20),
    ("Gi", 1 << 30),
    ("Ti", 1 << 40),
    ("k", 1_000),
    ("M", 1_000_000),
    ("G", 1_000_000_000),
    ("T", 1_000_000_000_000),
    ("", 1),
];

/// Returns `resources.limits.memory` in bytes, or `None` if the container has no limit.
pub(super) fn memory_limit(container: &Container) -> Result<Option<u64>> {
    let limits = container.resources.as_ref().and_then(|resources| resources.limits.as_ref());
    let Some(quantity) = limits.and_then(|limits| limits.get("memory")) else { return Ok(None) };
    let parse = |(suffix, factor)| quantity.0.strip_suffix(suffix)?.parse::<u64>().ok()?.checked_mul(factor);
    SUFFIXES.into_iter().find_map(parse).map(Some).with_context(|| format!("unsupported memory limit {}", quantity.0))
}

/// Resolves a `resourceFieldRef` to the container's own memory limit in bytes. Like the kubelet, returns the node's
/// memory if the container has no limit.
pub(super) fn resolve_field(container: &Container, field: &ResourceFieldSelector) -> Result<u64> {
    // The API server returns an omitted divisor as 0.
    let in_bytes = field.divisor.as_ref().is_none_or(|divisor| matches!(divisor.0.as_str(), "0" | "1"));
    ensure!(field.resource == "limits.memory" && in_bytes, "unsupported resourceFieldRef {field:?}");
    memory_limit(container)?.map_or_else(read_node_memory, Ok)
}

/// Returns the memory of this machine in bytes.
fn read_node_memory() -> Result<u64> {
    let text = std::fs::read_to_string("/proc/meminfo").context("failed to read /proc/meminfo")?;
    let kibibytes = text.lines().find_map(|line| line.strip_prefix("MemTotal:")?.split_whitespace().next());
    Ok(kibibytes.context("/proc/meminfo has no MemTotal entry")?.parse::<u64>()? * 1024)
}
