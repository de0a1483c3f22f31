//! The one path of a replay: find the workloads, judge their releases, and advise.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use gate_query::Batcher;
use parking_lot::Mutex;
use prometheus_query::QueryFailure;
use rollout_core::PastGate;

use crate::advice::Advisor;
use crate::error::Error;
use crate::judge::{Extras, Judge, Outcome};
use crate::options::{Options, Progress, Source, Task};
use crate::releases::{FoundRelease, find_releases};
use crate::report::{Advice, ReplayedRelease, Report, Verdict, WorkloadSummary};
use crate::server::Server;
use crate::survey::find_workloads;
use crate::workload::{Workload, cluster_name};

/// The releases of one workload, and what the gate does to those of the period.
struct Replayed<'a> {
    workload: &'a Workload,
    /// All releases that were found, including those before the period.
    releases: Vec<FoundRelease>,
    /// The index of the first release of the period.
    first: usize,
    /// One for each release of the period.
    outcomes: Vec<Outcome>,
    rejected: BTreeSet<usize>,
}

struct Replay<'a> {
    server: &'a Server<'a>,
    options: &'a Options,
    gate: &'a PastGate,
    batcher: &'a Batcher,
    progress: &'a (dyn Fn(Progress) + Sync),
}

/// Finds the releases of a period, and judges each. It only sends queries.
///
/// # Errors
///
/// Fails if the server cannot be queried, or has nothing of what the options name. A release without enough data is
/// [`Verdict::NotJudged`] instead.
pub async fn replay(
    source: &dyn Source,
    options: &Options,
    progress: &(dyn Fn(Progress) + Sync),
) -> Result<Report, Error> {
    let gate = PastGate::new(options.rollout.as_ref(), options.defaults.clone(), options.labels.clone());
    if !gate.has_metrics() {
        return Err(Error::NoMetrics { omitted: gate.list_omissions() });
    }
    let server = Server::new(source, options.concurrency);
    let mut notes = describe_gate(&gate);
    let workloads = find_workloads(&server, options, &gate, progress, &mut notes).await?;
    let replay = Replay { server: &server, options, gate: &gate, batcher: &Batcher::default(), progress };
    let (workloads, releases) = replay.run(&workloads).await.map_err(Error::Query)?;
    Ok(Report { workloads, releases, notes, queries: server.sent() })
}

fn describe_gate(gate: &PastGate) -> Vec<String> {
    let mut omitted = gate.list_omissions();
    omitted.extend(
        ["pod canaries", "retries of a cluster", "the agent's health checks", "the rollback window"].map(str::to_owned),
    );
    vec![format!("The gate: {}.", gate.describe()), format!("Not replayed: {}.", omitted.join(", "))]
}

impl<'a> Replay<'a> {
    async fn run(
        &self,
        workloads: &'a [Workload],
    ) -> Result<(Vec<WorkloadSummary>, Vec<ReplayedRelease>), QueryFailure> {
        let mut all: Vec<_> = workloads.iter().map(|workload| Replayed::new(workload, self.options)).collect();
        let total = all.iter().map(|one| one.releases.len() - one.first).sum();
        let on_judged = self.start(Task::Judge, total);
        self.run_all(all.iter_mut().map(|one| self.judge_all(one, &on_judged)).collect()).await?;

        let on_advised = self.start(Task::Advise, all.len());
        let summaries = self.run_all(all.iter().map(|one| self.summarize(one, &on_advised)).collect()).await?;
        let mut releases: Vec<_> =
            all.iter().flat_map(|one| one.judged().map(move |(found, outcome)| (one, found, outcome))).collect();
        releases.sort_by_key(|(_, found, _)| found.started_at());
        let mut described: Vec<_> =
            releases.iter().map(|(one, found, outcome)| describe(one.workload, found, outcome)).collect();

        let mut charted: Vec<_> = releases.iter().zip(&mut described).collect();
        charted.sort_by_key(|(_, one)| {
            (one.verdict == Verdict::Pass && one.reverted_at.is_none(), Reverse(one.started_at))
        });
        charted.truncate(self.options.max_charts);
        let on_charted = self.start(Task::Chart, charted.len());
        self.run_all(
            charted
                .into_iter()
                .map(|((one, found, _), release)| self.chart(one, found, release, &on_charted))
                .collect(),
        )
        .await?;
        Ok((summaries, described))
    }

    /// Runs some futures at a time, and returns their results in order.
    async fn run_all<T>(
        &self,
        futures: Vec<impl Future<Output = Result<T, QueryFailure>>>,
    ) -> Result<Vec<T>, QueryFailure> {
        stream::iter(futures).buffered(self.options.concurrency.max(1)).try_collect().await
    }

    /// Reports the start of a task, and returns the function that reports each of its parts.
    fn start(&self, task: Task, total: usize) -> impl Fn() + Sync {
        if total > 0 {
            (self.progress)(Progress { task, done: 0, total });
        }
        let done = AtomicUsize::new(0);
        move || (self.progress)(Progress { task, done: done.fetch_add(1, Ordering::Relaxed) + 1, total })
    }

    fn new_judge(&self, workload: &'a Workload) -> Judge<'a> {
        let Options { labels, until, .. } = self.options;
        Judge { server: self.server, labels, workload, until: *until, batcher: self.batcher, known: Mutex::default() }
    }

    async fn judge_all(&self, one: &mut Replayed<'a>, on_judged: &(impl Fn() + Sync)) -> Result<(), QueryFailure> {
        let judge = self.new_judge(one.workload);
        let extras = Extras { counts_failures: true, ..Extras::default() };
        let mut judgments = one.releases.iter().skip(one.first).map(async |found| {
            let outcome = judge.judge(found, self.gate, extras).await;
            on_judged();
            outcome
        });
        // The first release finds the instrumentation for the others.
        one.outcomes = self.run_all(judgments.next().into_iter().collect()).await?;
        one.outcomes.extend(self.run_all(judgments.collect()).await?);
        for ((index, found), outcome) in one.releases.iter().enumerate().skip(one.first).zip(&mut one.outcomes) {
            let may_be_fix =
                found.updates.iter().filter_map(|update| update.replaces).any(|index| one.rejected.contains(&index));
            let has_gap = outcome.lacks_metrics && judge.known.lock().is_some();
            if has_gap || (may_be_fix && (outcome.has_failing_baseline || outcome.lacks_metrics)) {
                *outcome = judge.judge(found, self.gate, Extras { rejected: Some(&one.rejected), ..extras }).await?;
            }
            if outcome.decision.verdict == Verdict::RollBack {
                one.rejected.insert(index);
            }
        }
        Ok(())
    }

    async fn summarize(
        &self,
        one: &Replayed<'a>,
        on_advised: &(impl Fn() + Sync),
    ) -> Result<WorkloadSummary, QueryFailure> {
        let mut rates: Vec<f64> = one.outcomes.iter().flat_map(|outcome| outcome.usual_rates.iter().copied()).collect();
        rates.sort_by(f64::total_cmp);
        let usual_rate = rates.get(rates.len() / 2).copied();
        let advisor = Advisor {
            judge: &self.new_judge(one.workload),
            judged: one.judged().collect(),
            extras: Extras { rejected: Some(&one.rejected), ..Extras::default() },
            usual_rate,
            fits: if self.options.rollout.is_some() { "the gate fits" } else { "defaults fit" },
            concurrency: self.options.concurrency.max(1),
        };
        let advice: Advice = advisor.advise(self.gate).await?;
        on_advised();
        let count = |verdict| one.outcomes.iter().filter(|outcome| outcome.decision.verdict == verdict).count();
        let id = one.workload.id.clone();
        Ok(WorkloadSummary {
            namespace: id.namespace,
            workload: id.name,
            kind: id.kind,
            releases: one.outcomes.len(),
            pass: count(Verdict::Pass),
            hold: count(Verdict::Hold),
            roll_back: count(Verdict::RollBack),
            not_judged: count(Verdict::NotJudged),
            reverted: one.judged().filter(|(found, _)| found.reverted_at.is_some()).count(),
            usual_rate,
            advice,
        })
    }

    /// Judges a release again for its measurements. Keeping those of all releases would make the memory grow with the period.
    async fn chart(
        &self,
        one: &Replayed<'a>,
        found: &FoundRelease,
        release: &mut ReplayedRelease,
        on_charted: &(impl Fn() + Sync),
    ) -> Result<(), QueryFailure> {
        let extras = Extras { rejected: Some(&one.rejected), keeps_rounds: true, ..Extras::default() };
        release.rounds = self.new_judge(one.workload).judge(found, self.gate, extras).await?.rounds;
        on_charted();
        Ok(())
    }
}

impl<'a> Replayed<'a> {
    fn new(workload: &'a Workload, options: &Options) -> Self {
        let releases = find_releases(workload);
        let first = releases.partition_point(|release| release.started_at() < options.since);
        Self { workload, releases, first, outcomes: Vec::new(), rejected: BTreeSet::new() }
    }

    fn judged(&self) -> impl Iterator<Item = (&FoundRelease, &Outcome)> {
        self.releases.iter().skip(self.first).zip(&self.outcomes)
    }
}

fn describe(workload: &Workload, found: &FoundRelease, outcome: &Outcome) -> ReplayedRelease {
    ReplayedRelease {
        namespace: workload.id.namespace.clone(),
        workload: workload.id.name.clone(),
        version: found.version(workload),
        images: found.images.iter().cloned().collect(),
        clusters: found.updates.iter().map(|update| cluster_name(&update.cluster).to_owned()).collect(),
        started_at: found.started_at(),
        reverted_at: found.reverted_at,
        decided_at: outcome.decision.at,
        verdict: outcome.decision.verdict,
        evidence: outcome.decision.evidence.clone(),
        failed_requests: outcome.failed_requests,
        rounds: Vec::new(),
    }
}
