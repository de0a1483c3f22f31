//! Reads the output of `replay -o json`, and compares it with what happened.

use anyhow::{Context as _, Result, ensure};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde::Deserialize;
use serde_json::Value;

use super::model::{History, Release};
use super::plugin::format_time;
use super::spec::{MINUTE, ReleaseKind};
use crate::kubectl::Output;

/// The fields of the output that tests and the benchmark read.
#[derive(Clone, Debug, Deserialize)]
pub struct Report {
    /// The workloads that had pods.
    pub workloads: Vec<WorkloadSummary>,
    /// The releases, oldest first.
    pub releases: Vec<ReplayedRelease>,
    /// What limits the result.
    pub notes: Vec<String>,
    /// The number of queries that were sent.
    pub queries: u32,
}

/// The result for one workload.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WorkloadSummary {
    /// Its name.
    pub workload: String,
    /// Its kind.
    pub kind: String,
    /// Its usual success rate, from 0 to 1.
    pub usual_rate: Option<f64>,
    /// What to change in its gate.
    pub advice: Advice,
}

/// What to change in the gate of a workload.
#[derive(Clone, Debug, Deserialize)]
pub struct Advice {
    /// The fields to merge into `analysis`.
    pub analysis: Option<Value>,
}

/// What the gate would have done to a release.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub enum Verdict {
    /// All clusters pass.
    Pass,
    /// A person would have been needed.
    Hold,
    /// The gate rolls back.
    RollBack,
    /// The data does not allow a verdict.
    NotJudged,
}

/// A release that the replay has found.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ReplayedRelease {
    /// The name of the workload.
    pub workload: String,
    /// The images, if kube-state-metrics shows them.
    pub images: Vec<String>,
    /// The updated clusters.
    pub clusters: Vec<String>,
    /// The start of the first update.
    pub started_at: Time,
    /// The start of the team's revert.
    pub reverted_at: Option<Time>,
    /// The time of the verdict.
    pub decided_at: Time,
    /// The verdict.
    pub verdict: Verdict,
    /// The gate's evidence, or the cause of [`Verdict::NotJudged`].
    pub evidence: String,
}

/// The differences between a report and a history, each as a sentence.
#[derive(Clone, Debug, Default)]
pub struct Comparison {
    /// The releases that were not found with their clusters, their start and their revert.
    pub missed: Vec<String>,
    /// The releases that did not happen.
    pub invented: Vec<String>,
    /// The good releases that did not pass, and the bad ones that were not stopped.
    pub wrong_verdicts: Vec<String>,
}

impl Comparison {
    /// Fails with all differences, if there are any.
    pub fn check(&self) -> Result<()> {
        let all = [&self.missed[..], &self.invented[..], &self.wrong_verdicts[..]].concat();
        ensure!(all.is_empty(), "the replay differs from the history:\n{}", all.join("\n"));
        Ok(())
    }
}

impl Report {
    /// Parses the output of a replay, which must have succeeded.
    pub fn parse(output: &Output) -> Result<Self> {
        ensure!(output.success, "the replay failed: {}", output.stderr);
        serde_json::from_str(&output.stdout).with_context(|| format!("failed to parse the report: {}", output.stdout))
    }

    /// Compares the releases with those of a history. A time may be off by a minute and a scrape interval.
    pub fn compare(&self, history: &History) -> Comparison {
        let mut comparison = Comparison::default();
        let mut unmatched: Vec<_> = self.releases.iter().collect();
        for release in &history.releases {
            let Release { workload, kind, started_at, reverted_at } = release;
            let revert = reverted_at.map(|at| format!(", reverted at {}", format_time(at))).unwrap_or_default();
            let name = format!("{workload} ({kind:?}) at {}{revert}", format_time(*started_at));
            let Some(index) = unmatched.iter().position(|found| found.matches(release, history)) else {
                comparison.missed.push(format!("missed {name}"));
                continue;
            };
            let found = unmatched.remove(index);
            let is_right = match kind {
                ReleaseKind::Good | ReleaseKind::HiddenFault => found.verdict == Verdict::Pass,
                _ => matches!(found.verdict, Verdict::RollBack | Verdict::Hold),
            };
            if !is_right {
                comparison.wrong_verdicts.push(format!("{:?} for {name}: {}", found.verdict, found.evidence));
            }
        }
        comparison.invented = unmatched.iter().map(|found| format!("invented {found:?}")).collect();
        comparison
    }
}

impl ReplayedRelease {
    fn matches(&self, release: &Release, history: &History) -> bool {
        let tolerance = u64::from(MINUTE + history.spec.scrape_interval);
        let is_near = |found: &Time, at: u32| found.0.as_second().abs_diff(at.into()) <= tolerance;
        let has_same_revert = match (&self.reverted_at, release.reverted_at) {
            (Some(found), Some(at)) => is_near(found, at),
            (found, at) => found.is_none() && at.is_none(),
        };
        self.workload == release.workload
            && u32::try_from(self.clusters.len()) == Ok(history.spec.clusters)
            && is_near(&self.started_at, release.started_at)
            && has_same_revert
    }
}
