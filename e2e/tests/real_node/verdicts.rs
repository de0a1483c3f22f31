//! Releases under the README's example, with shorter pauses and without its pod canary.

use crds::{ClusterScopeRolloutStatus, Phase};

use crate::cluster::{push_release, shell};
use crate::common::assert_contains_all;
use crate::workload::Workload;

/// With the default soak, a run takes three minutes.
const STRATEGY: &str = "{canary: {steps: [{setWeight: 10, pause: 60}, {setWeight: 50, pause: 60}]}}";

enum Expected {
    Succeeded,
    /// The gate finds the release slower than its baseline, and the run succeeds later.
    SucceededAfterWarmUp,
    /// The run succeeds, and the workload fails later.
    Degraded,
    /// The status contains this text.
    RolledBack(&'static str),
    /// The only evidence is silence, so the revision is not quarantined.
    RolledBackUntilRetry,
}

/// Defines a test for each release: its name, its flags, the requests per second, and a change to the Deployment.
macro_rules! releases {
    ($($name:ident: $flags:literal, $rate:literal, $edit:ident => $expected:expr;)*) => {$(
        #[tokio::test]
        async fn $name() {
            check(stringify!($name).replace('_', "-").leak(), $flags, $rate, $edit, $expected).await;
        }
    )*};
}

releases! {
    failing_requests: "--error-ratio=0.1", 5, unchanged => Expected::RolledBack("success-rate failed");
    late_failures: "--error-ratio=0.02,--errors-after=100s", 20, unchanged => Expected::RolledBack("success-rate failed");
    not_found: "--error-ratio=1,--error-code=404", 5, unchanged => Expected::RolledBack("client errors");
    slow_requests: "--extra-latency=2s", 5, unchanged => Expected::RolledBack("mean-duration failed");
    slow_first_minute: "--extra-latency=4s,--warm-up=60s", 5, unchanged => Expected::SucceededAfterWarmUp;
    hanging_requests: "--hang-ratio=1", 5, unchanged => Expected::RolledBackUntilRetry;
    mostly_hanging_requests: "--hang-ratio=0.7", 5, unchanged => Expected::RolledBackUntilRetry;
    no_metrics: "--no-metrics", 5, unchanged => Expected::RolledBackUntilRetry;
    crashes_every_20s: "--exit-code=2,--exit-after=20s", 5, unchanged => Expected::RolledBack("exit code 2");
    exits_at_once: "--exit-code=3", 5, without_probe => Expected::RolledBack("exit code 3");
    killed_by_liveness_probe: "--unready", 5, with_only_liveness_probe => Expected::RolledBack("crashing repeatedly");
    memory_leak: "--allocate-mib=128,--allocate-after=75s", 5, unchanged => Expected::RolledBack("exit code 137");
    slow_memory_leak: "--allocate-mib=128,--allocate-after=300s", 5, unchanged => Expected::Degraded;
    slow_start: "--start-delay=90s", 5, unchanged => Expected::Succeeded;
    one_restart: "--exit-code=2,--exit-after=45s,--exit-once", 5, unchanged => Expected::Succeeded;
}

#[tokio::test]
async fn rare_errors_beside_a_failing_neighbor() {
    let failing = |manifest: &str| manifest.replace("        env:", "        args: [--error-ratio=0.5]\n        env:");
    let neighbor = Workload::create_edited("Deployment", "cart-api", 5, failing).await;
    check("cart", "--error-ratio=0.002", 5, unchanged, Expected::Succeeded).await;
    neighbor.delete().await;
}

fn unchanged(manifest: &str) -> String {
    manifest.to_owned()
}

fn without_probe(manifest: &str) -> String {
    manifest.replace("readinessProbe", "#")
}

fn with_only_liveness_probe(manifest: &str) -> String {
    manifest.replace("readinessProbe", "livenessProbe").replace("periodSeconds: 5", "periodSeconds: 10")
}

fn is_warming_up(status: &ClusterScopeRolloutStatus) -> bool {
    status.gate.as_ref().is_some_and(|gate| gate.message.contains("may be a warm-up"))
}

async fn check(name: &'static str, flags: &str, rate: u32, edit: fn(&str) -> String, expected: Expected) {
    push_release(name, flags).await;
    let workload = Workload::create_edited("Deployment", name, rate, edit).await;
    workload.roll_out(name, STRATEGY, None).await;
    match expected {
        Expected::Succeeded => drop(workload.expect_outcome(Phase::Succeeded, name).await),
        Expected::SucceededAfterWarmUp => {
            let status = workload.wait_for_status(|status| is_warming_up(status) || status.finished_at.is_some()).await;
            assert!(is_warming_up(&status), "the gate never found the release slow: {status:#?}");
            workload.expect_outcome(Phase::Succeeded, name).await;
        }
        Expected::Degraded => {
            workload.expect_outcome(Phase::Succeeded, name).await;
            shell().run(&format!("kubectl wait csro {name} --for=condition=Degraded --timeout=280s")).await;
        }
        Expected::RolledBack(cause) => {
            assert_contains_all(&workload.expect_outcome(Phase::RolledBack, "v1").await, &[cause]);
        }
        Expected::RolledBackUntilRetry => {
            workload.expect_outcome(Phase::RolledBack, "v1").await;
            workload.wait_for_reason("RetryRequired").await;
            assert_eq!(workload.wait_for_status(|_| true).await.quarantined_revisions, []);
        }
    }
    workload.delete().await;
}
