//! Judges one release: wave after wave, and in each only the clusters whose data allows a verdict.

use std::collections::{BTreeMap, BTreeSet};

use crds::{MeasurementRound, QueryResult};
use futures::future::try_join_all;
use gate_query::Batcher;
use parking_lot::Mutex;
use prometheus_query::QueryFailure;
use rollout_core::{
    Evidence, Instrumentation, Obstacle, PastGate, Release, ReleasedCluster, Requests, SourceLabels, TimeDelta,
    Timestamp, quote_label,
};

use crate::coverage::{Limit, SampleQueries};
use crate::measurer::{Measurer, PodNames, TimedQuery};
use crate::members::{
    Member, REVERT_GRACE, build_schedule, limit_to_samples, list_unchanged, name_of, remove_ended, split_waves,
};
use crate::releases::{FoundRelease, FoundUpdate};
use crate::report::{FailedRequests, Verdict};
use crate::scan::SHORT_STEP;
use crate::server::{Server, Times};
use crate::signals::{Scope, Signal};
use crate::wave::{Decision, Schedule, format_span, run_gate, take_baselines};
use crate::workload::Workload;

/// The longest wait for a verdict after a pause. The gate holds after 15 minutes of doubt, and a hold counts after another 15.
const LONGEST_WAIT: TimeDelta = TimeDelta::from_mins(35);
/// How far the built-in queries read back: the hour of the usual duration, and the range of its first mean.
const LOOKBACK: TimeDelta = TimeDelta::from_mins(70);

/// What the gate would have done to a release.
pub(crate) struct Outcome {
    pub decision: Decision,
    /// The success rates before its updates.
    pub usual_rates: Vec<f64>,
    /// Whether a cluster is postponed because it already fails, whatever the verdict on the others.
    pub has_failing_baseline: bool,
    /// Whether it holds because the workload has no request metrics.
    pub lacks_metrics: bool,
    pub failed_requests: Option<FailedRequests>,
    pub rounds: Vec<MeasurementRound>,
}

/// What to do besides judging a release.
#[derive(Clone, Copy, Default)]
pub(crate) struct Extras<'a> {
    /// The indices of the releases that the gate would have rolled back. What replaces them may be their fix (rule 91).
    pub rejected: Option<&'a BTreeSet<usize>>,
    pub counts_failures: bool,
    pub keeps_rounds: bool,
}

/// Judges the releases of one workload.
pub(crate) struct Judge<'a> {
    pub server: &'a Server<'a>,
    pub labels: &'a SourceLabels,
    pub workload: &'a Workload,
    /// The end of the period.
    pub until: Timestamp,
    pub batcher: &'a Batcher,
    /// The first evidence with the instrumentation of the workload, which spares later releases the search.
    pub known: Mutex<Option<(Evidence, Instrumentation)>>,
}

/// What one release has shown so far.
#[derive(Default)]
struct Findings {
    /// The first wave or cluster that could not be judged.
    not_judged: Option<Decision>,
    /// The first cluster that would not have been updated.
    obstacle: Option<(Decision, Obstacle)>,
    usual_rates: Vec<f64>,
    /// The baselines of the last wave.
    baselines: Evidence,
    rounds: Vec<MeasurementRound>,
}

impl Findings {
    fn skip(&mut self, at: Timestamp, evidence: String) {
        self.not_judged.get_or_insert(Decision { verdict: Verdict::NotJudged, at, evidence });
    }
}

impl Judge<'_> {
    /// Judges a release. It fails only if the server is unreachable, because other failures concern only this release.
    pub async fn judge(
        &self,
        found: &FoundRelease,
        gate: &PastGate,
        extras: Extras<'_>,
    ) -> Result<Outcome, QueryFailure> {
        let mut findings = Findings::default();
        let mut last = None;
        for wave in split_waves(&found.updates, gate.pause()) {
            let started_at = wave.first().map_or(Timestamp::EPOCH, |update| update.change.started_at);
            match self.judge_wave(wave, gate, extras, &mut findings).await {
                Ok(decision) => last = decision.or(last),
                Err(failure @ QueryFailure::Unreachable(_)) => return Err(failure),
                Err(failure) => findings.skip(started_at, format!("a query failed: {failure}")),
            }
            // The live gate only postpones a cluster that already fails, and goes on with the others.
            let lacks_metrics = matches!(findings.obstacle, Some((_, Obstacle::NoRequestMetrics(_))));
            if lacks_metrics || last.as_ref().is_some_and(|last| last.verdict != Verdict::Pass) {
                break;
            }
        }
        let (not_judged, obstacle) = (findings.not_judged.take(), findings.obstacle.take());
        let has_failing_baseline = matches!(obstacle, Some((_, Obstacle::BaselineFailing(_))));
        let stop = last.take_if(|last| last.verdict != Verdict::Pass);
        let (hold, obstacle) =
            obstacle.filter(|_| stop.as_ref().is_none_or(|stop| stop.verdict != Verdict::RollBack)).unzip();
        let mut decision = hold.or(stop).or(not_judged).or(last).unwrap_or_else(|| Decision {
            verdict: Verdict::NotJudged,
            at: found.started_at(),
            evidence: "no cluster could be measured".to_owned(),
        });
        decision.at = decision.at.max(found.started_at());
        let failed_requests =
            if extras.counts_failures { self.count_failures(found, gate, &findings, &decision).await } else { None };
        Ok(Outcome {
            decision,
            usual_rates: findings.usual_rates,
            has_failing_baseline,
            lacks_metrics: matches!(obstacle, Some(Obstacle::NoRequestMetrics(_))),
            failed_requests,
            rounds: findings.rounds,
        })
    }

    /// Returns the verdict on the clusters of a wave that can be judged. The others are added to the `findings`.
    async fn judge_wave(
        &self,
        wave: &[FoundUpdate],
        gate: &PastGate,
        extras: Extras<'_>,
        findings: &mut Findings,
    ) -> Result<Option<Decision>, QueryFailure> {
        let mut members: Vec<_> = wave.iter().map(|update| Member::updated(update, gate.pause())).collect();
        let Schedule { events, pause_ends_at, .. } = build_schedule(&members, gate.pause());
        let start = events.first().copied().unwrap_or(self.until);
        let last_end =
            members.iter().filter_map(|member| member.limit.as_ref()).map(|limit| limit.at + REVERT_GRACE).max();
        let end = last_end.unwrap_or(self.until).min(pause_ends_at + LONGEST_WAIT).min(self.until).max(start);
        members.extend(list_unchanged(self.workload, wave, [start, pause_ends_at, end]));

        let pods = self.list_pods(gate, start - LOOKBACK, end).await?;
        let mut measurer = self.new_measurer(gate, members.iter().map(|member| member.value), pods.clone());
        let Some(release) = self.build_release(gate, &members) else { return Ok(None) };
        let known = self.find_instrumentation(gate, &members, &pods).await?;
        let mut evidence = known.as_ref().map(|(known, _)| release.assume_instrumentation(known)).unwrap_or_default();
        take_baselines(&release, &mut measurer, &mut evidence).await?;

        let usual: Vec<_> =
            wave.iter().map(|update| release.usual_requests(&evidence, &name_of(&update.cluster))).collect();
        findings.usual_rates.extend(usual.iter().filter_map(|usual| usual.success_rate));
        let found = usual.iter().find_map(|usual| usual.instrumentation);
        self.remember(&evidence, found);
        // If other releases have request metrics, their absence is a gap.
        let found = found.or(known.map(|(_, known)| known));
        let counter = found.map(|found| Signal::Pods(found.series_name(), found.labels()));
        let samples = SampleQueries { server: self.server, scope: self.scope(), pods: &pods, counter };
        limit_to_samples(&mut members, self.workload, samples, [start, end]).await?;
        members.retain(|member| admit(member, &release, &evidence, extras, findings));
        findings.baselines = evidence;

        // If the data of some clusters ends before the verdict, the others can still show that the release is bad.
        while members.iter().any(|member| member.update.is_some()) {
            let Some(release) = self.build_release(gate, &members) else { break };
            let mut schedule = build_schedule(&members, gate.pause());
            schedule.limit = schedule.limit.min(end);
            schedule.failure_limit = schedule.failure_limit.min(end);
            let mut rounds = Vec::new();
            let kept = extras.keeps_rounds.then_some(&mut rounds);
            let decision = run_gate(&release, &schedule, &mut measurer, findings.baselines.clone(), kept).await?;
            let first = remove_ended(&mut members, &schedule);
            let is_last = first.is_none() || members.iter().all(|member| member.update.is_none());
            if decision.is_some() || is_last {
                findings.rounds.extend(rounds);
            }
            match first {
                _ if decision.is_some() => return Ok(decision),
                Some(Member { update: Some(_), limit: Some(Limit { at, cause }), .. }) => findings.skip(at, cause),
                Some(_) => {}
                None => {
                    let evidence = format!("the gate had no verdict {} after its pause", format_span(LONGEST_WAIT));
                    return Ok(Some(Decision { verdict: Verdict::Hold, at: end, evidence }));
                }
            }
        }
        Ok(None)
    }

    /// Returns the known instrumentation. Until there is one, the first cluster searches for the others, as in a live run.
    async fn find_instrumentation(
        &self,
        gate: &PastGate,
        members: &[Member<'_>],
        pods: &PodNames,
    ) -> Result<Option<(Evidence, Instrumentation)>, QueryFailure> {
        let is_known = self.known.lock().is_some();
        if let [first, _, ..] = members
            && !is_known
            && let Some(release) = self.build_release(gate, std::slice::from_ref(first))
        {
            let mut evidence = Evidence::default();
            take_baselines(
                &release,
                &mut self.new_measurer(gate, [first.value].into_iter(), pods.clone()),
                &mut evidence,
            )
            .await?;
            self.remember(&evidence, release.usual_requests(&evidence, &name_of(first.value)).instrumentation);
        }
        Ok(self.known.lock().clone())
    }

    /// Keeps the first instrumentation that is found.
    fn remember(&self, evidence: &Evidence, found: Option<Instrumentation>) {
        if let Some(found) = found {
            self.known.lock().get_or_insert_with(|| (evidence.clone(), found));
        }
    }

    fn scope(&self) -> Scope<'_> {
        let Workload { id, pod_pattern, .. } = self.workload;
        Scope { labels: self.labels, namespace: &id.namespace, workload: Some((&id.name, pod_pattern)) }
    }

    fn new_measurer<'c>(
        &self,
        gate: &PastGate,
        clusters: impl Iterator<Item = &'c str>,
        pods: PodNames,
    ) -> Measurer<'_> {
        Measurer::new(
            self.server,
            gate.is_promql().then_some(self.batcher),
            clusters.map(str::to_owned).collect(),
            pods,
        )
    }

    fn build_release(&self, gate: &PastGate, members: &[Member<'_>]) -> Option<Release> {
        let to_cluster = |member: &Member<'_>| ReleasedCluster {
            name: name_of(member.value),
            labels: BTreeMap::new(),
            update: member.update.map(|(_, update)| update),
        };
        gate.release(&self.workload.id, members.iter().map(to_cluster).collect())
    }

    /// Returns the names of the pods from `start` until `end`. A user's query may read further back, and keeps the pattern.
    async fn list_pods(&self, gate: &PastGate, start: Timestamp, end: Timestamp) -> Result<PodNames, QueryFailure> {
        let pattern = self.workload.pod_pattern.clone();
        let signals = self.workload.signals.iter().filter(|signal| signal.has_pods() && gate.is_built_in());
        let list = async |signal: &Signal| {
            let label = signal.pod_label(self.labels);
            let samples = format!("count_over_time({}[{}s])", signal.select(self.scope()), (end - start).as_secs());
            let series =
                self.server.query(&format!("count by ({}) ({samples})", quote_label(label)), Times::once(end)).await?;
            Ok(series.into_iter().filter_map(|(mut labels, _)| labels.remove(label)).collect::<Vec<_>>())
        };
        let names: BTreeSet<String> = match try_join_all(signals.map(list)).await {
            Ok(names) => names.into_iter().flatten().collect(),
            Err(failure @ QueryFailure::Unreachable(_)) => return Err(failure),
            Err(_) => BTreeSet::new(),
        };
        let is_plain = !names.is_empty() && names.iter().all(|name| crds::is_dns_part(name));
        Ok(PodNames { pattern, names: is_plain.then(|| names.into_iter().collect::<Vec<_>>().join("|")) })
    }

    /// Counts the server errors of a reverted release, if they are over twice the usual. Returns `None` if the queries fail, because no
    /// verdict depends on them.
    async fn count_failures(
        &self,
        found: &FoundRelease,
        gate: &PastGate,
        findings: &Findings,
        decision: &Decision,
    ) -> Option<FailedRequests> {
        let Findings { baselines, usual_rates, .. } = findings;
        let usual_share = 1.0 - usual_rates.iter().copied().reduce(f64::min)?;
        let reverted_at = found.reverted_at?;
        let members: Vec<_> = found.updates.iter().map(|update| Member::updated(update, gate.pause())).collect();
        let release = self.build_release(gate, &members)?;
        let pods = self.list_pods(gate, found.started_at() - SHORT_STEP, reverted_at).await.ok()?;
        let mut measurer = self.new_measurer(gate, members.iter().map(|member| member.value), pods);
        let mut count_until = async |end: Timestamp| {
            let seconds = (end - found.started_at()).as_secs().max(1);
            let pairs = members.iter().map(|member| release.count_requests(baselines, &name_of(member.value), seconds));
            let pairs: Vec<_> = pairs.collect::<Option<_>>()?;
            let queries: Vec<_> =
                pairs.iter().flatten().map(|query| TimedQuery { query, at: end, again_until: end }).collect();
            sum_requests(&measurer.run(&queries).await.ok()?)
        };
        let Requests { failed, .. } =
            count_until(reverted_at).await.filter(|all| all.failed > 2.0 * usual_share * all.total)?;
        let is_stopped = decision.verdict == Verdict::RollBack && decision.at < reverted_at;
        let before_rollback = if is_stopped { count_until(decision.at).await?.failed.min(failed) } else { failed };
        Some(FailedRequests { total: to_count(failed), before_rollback: to_count(before_rollback) })
    }
}

/// Returns all requests and the failed ones, given the results of `good` and `total` for each cluster.
fn sum_requests(results: &[QueryResult]) -> Option<Requests> {
    let mut sum = Requests::default();
    for pair in results.chunks(2) {
        let [good, total] = pair else { return None };
        let total: f64 = total.values().ok()?.iter().sum();
        sum.total += total;
        sum.failed += total - good.values().ok()?.iter().sum::<f64>();
    }
    Some(sum)
}

#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the cast saturates")]
fn to_count(requests: f64) -> u64 {
    requests.round() as u64
}

/// Returns whether a cluster takes part in its wave. Otherwise the reason is added to the `findings`.
fn admit(
    member: &Member<'_>,
    release: &Release,
    evidence: &Evidence,
    extras: Extras<'_>,
    findings: &mut Findings,
) -> bool {
    let Some((found, update)) = member.update else { return true };
    if let Some(limit) = member.limit.as_ref().filter(|limit| limit.at <= update.started_at) {
        findings.skip(update.started_at, limit.cause.clone());
        return false;
    }
    let name = name_of(member.value);
    let is_fix = found.replaces.zip(extras.rejected).is_some_and(|(replaced, rejected)| rejected.contains(&replaced));
    let Some(obstacle) = release.find_obstacle(evidence, &name) else { return true };
    let text = match &obstacle {
        Obstacle::Unmeasurable(cause) => {
            findings.skip(update.started_at, format!("cluster {name} cannot be measured: {cause}"));
            return false;
        }
        _ if is_fix => return true,
        Obstacle::BaselineFailing(fault) => format!("cluster {name} was failing before its update: {fault}"),
        Obstacle::NoRequestMetrics(found) => found.clone(),
    };
    findings
        .obstacle
        .get_or_insert((Decision { verdict: Verdict::Hold, at: update.started_at, evidence: text }, obstacle));
    false
}
