//! The command line.

use std::num::NonZeroUsize;

use clap::{Parser, ValueEnum};

/// Measure the controller with many members and rollouts. Set PROGRAMS to a directory to use prebuilt binaries.
#[derive(Clone, Parser)]
pub struct Arguments {
    /// Number of fake members.
    #[arg(long, default_value = "500")]
    pub members: NonZeroUsize,
    /// Number of rollouts.
    #[arg(long, default_value = "100")]
    pub rollouts: NonZeroUsize,
    /// Number of members that each rollout selects. Defaults to all.
    #[arg(long)]
    pub selected: Option<NonZeroUsize>,
    /// Roll out this many manifests of 1 kB instead of an image.
    #[arg(long, default_value_t = 0)]
    pub manifests: usize,
    /// The rollouts' maxConcurrency, in percent.
    #[arg(long, default_value_t = 100)]
    pub max_concurrency: u8,
    /// Number of policies, each with open windows and a required strategy.
    #[arg(long, default_value_t = 0)]
    pub policies: usize,
    /// Time until a fake's update is healthy. Above 0, each update is reported twice.
    #[arg(long, default_value_t = 0)]
    pub delay_millis: u32,
    /// Number of controller replicas. With 1, the failover phase starts a second fleet with 3.
    #[arg(long, default_value_t = 1)]
    pub controllers: usize,
    /// Use a one-member etcd instead of the embedded store.
    #[arg(long)]
    pub etcd: bool,
    /// Memory limit of each controller, such as 4Gi. Defaults to the chart's limit.
    #[arg(long)]
    pub memory_limit: Option<String>,
    /// Comma-separated phases. They run in a fixed order, and those up to failover include rollout.
    #[arg(long, value_delimiter = ',', default_value = DEFAULT_PHASES)]
    pub phases: Vec<Phase>,
    /// Seconds after which a phase is reported as not finished.
    #[arg(long, default_value_t = 240)]
    pub timeout: u64,
    /// Seconds over which a steady load is measured.
    #[arg(long, default_value_t = 30)]
    pub window: u64,
    /// CSS selector that matches once the dashboard shows its first view.
    #[arg(long, default_value = "body[data-ready=true]")]
    pub ready_selector: String,
    /// Maximum number of objects in the baseline.
    #[arg(long, default_value = "10000")]
    pub baseline_objects: NonZeroUsize,
    /// Number of rollouts in the agent phase.
    #[arg(long, default_value_t = 200)]
    pub agent_rollouts: usize,
    /// Number of samples of each case in the interfaces phase. The controller allows only 5 test notifications in a row.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u8).range(1..=5))]
    pub samples: u8,
    /// After the phases of the first fleet, keep it running until Ctrl-C.
    #[arg(long)]
    pub keep: bool,
}

const DEFAULT_PHASES: &str = "rollout,idle,labels,dashboard,rollback,latency,restart,failover,baseline";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Phase {
    Rollout,
    Idle,
    Labels,
    Dashboard,
    Rollback,
    Latency,
    Restart,
    Failover,
    Baseline,
    Agent,
    Analysis,
    Overload,
    Gated,
    Interfaces,
}

impl Arguments {
    /// Returns the number of members per rollout.
    pub fn selected(&self) -> usize {
        self.selected.unwrap_or(self.members).min(self.members).get()
    }

    /// Returns the number of pairs of member and rollout.
    pub fn assignments(&self) -> usize {
        self.selected() * self.rollouts.get()
    }
}
