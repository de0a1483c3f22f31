//! The probes of a container: whether it has started, is ready, and lives.

use std::time::{Duration, Instant};

use k8s_openapi::api::core::v1::{Container, Probe};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use crate::part::http_client;

/// The results of all probes of one process.
#[derive(Default)]
pub(super) struct Probes {
    startup: Results,
    readiness: Results,
    liveness: Results,
}

/// The results of one probe.
#[derive(Default)]
struct Results {
    /// The time of the last result that was counted.
    counted_at: Option<Instant>,
    /// Failures in a row.
    failures: i32,
    /// None until it has passed once, or failed as often as it may.
    passes: Option<bool>,
}

impl Probes {
    /// Asks what is due.
    pub async fn ask(&mut self, container: &Container, address: &str) {
        if self.startup.passes != Some(true) {
            self.startup.ask(container.startup_probe.as_ref(), container, address).await;
        }
        if self.startup.passes == Some(true) {
            self.readiness.ask(container.readiness_probe.as_ref(), container, address).await;
            self.liveness.ask(container.liveness_probe.as_ref(), container, address).await;
        }
    }

    pub fn is_ready(&self) -> bool {
        self.readiness.passes == Some(true)
    }

    /// True if a kubelet would kill the process.
    pub fn is_dead(&self) -> bool {
        [&self.startup, &self.liveness].iter().any(|results| results.passes == Some(false))
    }
}

impl Results {
    /// A probe that doesn't pass is asked at each look, so that nobody waits for a period; only its failures do.
    async fn ask(&mut self, probe: Option<&Probe>, container: &Container, address: &str) {
        let Some(probe) = probe else { return self.count(true, 0) };
        let period = Duration::from_secs(probe.period_seconds.unwrap_or(10).unsigned_abs().into());
        let is_due = self.counted_at.is_none_or(|at| at.elapsed() >= period);
        if is_due || self.passes != Some(true) {
            let passed = get(probe, container, address).await.is_some();
            if passed || is_due {
                self.count(passed, probe.failure_threshold.unwrap_or(3));
            }
        }
    }

    fn count(&mut self, passed: bool, threshold: i32) {
        self.counted_at = Some(Instant::now());
        self.failures = if passed { 0 } else { self.failures + 1 };
        if passed || self.failures >= threshold {
            self.passes = Some(passed);
        }
    }
}

/// The answer to a probe, if it is a success.
async fn get(probe: &Probe, container: &Container, address: &str) -> Option<reqwest::Response> {
    let ask = probe.http_get.as_ref()?;
    let mut ports = container.ports.iter().flatten();
    let port = match &ask.port {
        IntOrString::Int(port) => *port,
        IntOrString::String(name) => ports.find(|port| port.name.as_ref() == Some(name))?.container_port,
    };
    let url = format!("http://{address}:{port}{}", ask.path.as_deref().unwrap_or("/"));
    http_client(None).ok()?.get(url).send().await.ok()?.error_for_status().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_failures_in_a_row_end_a_process() {
        let mut probes = Probes::default();
        for passed in [false, false, true, false, false] {
            probes.liveness.count(passed, 3);
            assert!(!probes.is_dead());
        }
        probes.liveness.count(false, 3);
        assert!(probes.is_dead());
    }
}
