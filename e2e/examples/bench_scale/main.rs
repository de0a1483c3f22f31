//! Benchmarks the controller with many members and rollouts: `make bench-scale`.
//!
//! `docs/development/benchmarks/scale.md` describes the phases. Rows go to stdout and progress to stderr.

#![allow(clippy::unwrap_used, clippy::cast_precision_loss)]

mod agent;
mod analysis;
mod baseline;
#[path = "../../tests/clusters/common/browser.rs"]
mod browser;
mod dashboard;
mod fleet;
mod gated;
mod interfaces;
mod meter;
mod options;
mod overload;
mod phases;
mod policies;
mod proxy;
mod requests;
mod resources;
mod rollouts;
#[path = "../../tests/clusters/common/routes.rs"]
mod route_list;

use std::collections::BTreeSet;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, anyhow};
use clap::Parser as _;
use e2e::playground::fakes::Anomalies;
use e2e::signals::Signals;

use fleet::Fleet;
use meter::{Usage, print_row};
use options::{Arguments, Phase};
use resources::ResourceMonitor;

/// Timeout for the browser to start.
const TIMEOUT: Duration = Duration::from_mins(1);

#[tokio::main]
async fn main() -> ExitCode {
    let mut bench = Bench { arguments: Arguments::parse(), first_rollout: None, has_failed: false };
    let mut signals = Signals::new().unwrap();
    let monitor = match ResourceMonitor::start(&bench.arguments) {
        Ok(monitor) => monitor,
        Err(error) => return e2e::exit(Err(error)),
    };
    // Dropping the run kills its processes and removes its directory.
    let result = tokio::select! {
        result = Box::pin(bench.run()) => result,
        () = signals.recv() => Err(anyhow!("interrupted")),
        error = monitor.wait_until_low() => Err(error),
    };
    monitor.print_peaks();
    e2e::exit(result.map(|()| ExitCode::from(u8::from(bench.has_failed))))
}

struct Bench {
    arguments: Arguments,
    /// The cost that is compared with the baseline.
    first_rollout: Option<Usage>,
    has_failed: bool,
}

impl Bench {
    async fn run(&mut self) -> Result<()> {
        let arguments = self.arguments.clone();
        let last_shared = if arguments.controllers > 1 { Phase::Failover } else { Phase::Restart };
        let (shared, separate): (BTreeSet<Phase>, _) =
            arguments.phases.iter().partition(|phase| **phase <= last_shared);
        if !shared.is_empty() {
            self.run_fleet(arguments.clone(), shared).await?;
        }
        for phase in separate {
            let result = match phase {
                Phase::Baseline => baseline::measure(&arguments, self.first_rollout).await,
                Phase::Gated => gated::measure(&arguments).await,
                Phase::Interfaces => Box::pin(interfaces::measure(&arguments)).await,
                Phase::Agent => agent::measure(&arguments).await,
                Phase::Analysis => analysis::measure(&arguments).await,
                Phase::Overload => overload::measure(&arguments).await,
                _ => self.run_fleet(Arguments { controllers: 3, ..arguments.clone() }, [phase].into()).await,
            };
            self.record(phase, result);
        }
        Ok(())
    }

    async fn run_fleet(&mut self, arguments: Arguments, mut selected: BTreeSet<Phase>) -> Result<()> {
        let fleet = Fleet::start(arguments, |options| options).await?;
        selected.insert(Phase::Rollout);
        for phase in selected {
            fleet.settle().await;
            let result = fleet.supervise(Box::pin(self.run_phase(&fleet, phase))).await;
            self.record(phase, result);
        }
        let anomalies = fleet.ledger().anomalies();
        let Anomalies { updated_twice, stale_assignments, rejected_reports } = anomalies;
        print_row("members updated twice", updated_twice);
        print_row("stale assignments; rejected reports", format!("{stale_assignments}; {rejected_reports}"));
        self.has_failed |= anomalies != Anomalies::default();
        fleet.keep_if_requested().await;
        Ok(())
    }

    async fn run_phase(&mut self, fleet: &Fleet, phase: Phase) -> Result<()> {
        match phase {
            Phase::Rollout => {
                self.first_rollout.get_or_insert(phases::roll_out(fleet).await?);
                Ok(())
            }
            Phase::Idle => phases::idle(fleet).await,
            Phase::Labels => phases::change_labels(fleet).await,
            Phase::Dashboard => dashboard::measure(fleet).await,
            Phase::Rollback => phases::roll_back(fleet).await,
            Phase::Latency => phases::probe_latency(fleet).await,
            Phase::Restart => phases::restart(fleet).await,
            Phase::Failover => phases::fail_over(fleet).await,
            Phase::Baseline | Phase::Gated | Phase::Agent | Phase::Analysis | Phase::Overload | Phase::Interfaces => {
                unreachable!("these phases start their own clusters")
            }
        }
    }

    fn record(&mut self, phase: Phase, result: Result<()>) {
        if let Err(error) = result {
            print_row(&format!("{phase:?}").to_lowercase(), format!("not finished: {error:#}"));
            self.has_failed = true;
        }
    }
}
