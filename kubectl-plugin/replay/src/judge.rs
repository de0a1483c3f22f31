//! Judges one release: wave after wave, and in each only the clusters whose data allows a verdict.

use std::collections::{BTreeMap, BTreeSet};

use crds::{MeasurementRound, QueryResult};
use futures::future::try_join_all;
use parking_lot::Mutex;
use prometheus_query::QueryFailure;
use rollout_core::{
    Evidence, MemberName, Obstacle, PastGate, Release, ReleasedCluster, SourceLabels, TimeDelta, Timestamp, Update,
    quote_label,
};

use crate::coverage::{BASELINE, Coverage, Limit, Needed, SampleQueries};
use crate::measurer::{Batches, Measurer, PodNames};
use crate::releases::{Ending, FoundRelease, FoundUpdate};
use crate::report::{FailedRequests, Verdict};
use crate::scan::SHORT_STEP;
use crate::server::{Server, Times, round_down, round_up};
use crate::signals::{Scope, Signal};
use crate::wave::{Decision, Schedule, format_span, run_gate, take_baselines};
use crate::workload::{Workload, cluster_name};

/// The longest time for which the gate measures an update (rule 23).
const LONGEST_UPDATE: TimeDelta = TimeDelta::from_hours(1);
/// The longest wait for a verdict after a pause. The gate holds after 15 minutes of doubt, and a hold counts after another 15.
const LONGEST_WAIT: TimeDelta = TimeDelta::from_mins(35);
/// How far the built-in queries read back: the hour of the usual duration, and the range of its first mean.
const LOOKBACK: TimeDelta = TimeDelta::from_mins(70);
/// The time after its pause in which a wave usually has its verdict.
const USUAL_DELAY: TimeDelta = TimeDelta::from_mins(5);
/// The time into a revert in which a failure still counts. The old version can only dilute it.
const REVERT_GRACE: TimeDelta = TimeDelta::from_secs(10);
/// The gate compares with at most this many unchanged clusters.
const MAX_UNCHANGED: usize = 5;

/// What the gate would have done to a release.
pub(crate) struct Outcome {
    pub decision: Decision,
    /// The success rates before its updates.
    pub usual_rates: Vec<f64>,
    /// Whether it holds because a cluster already fails.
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
    pub batches: Batches,
    /// The first evidence with the instrumentation of the workload, which spares later releases the search.
    pub known: Mutex<Option<Evidence>>,
}

/// A cluster of a wave.
struct Member<'a> {
    /// The value of the cluster label.
    value: &'a str,
    /// `None` for an unchanged cluster.
    update: Option<(&'a FoundUpdate, Update)>,
    limit: Option<Limit>,
}

/// What one release has shown so far.
#[derive(Default)]
struct Findings {
    /// The first wave or cluster that could not be judged.
    not_judged: Option<Decision>,
    /// The first cluster that would not have been updated.
    obstacle: Option<(Decision, Obstacle)>,
    usual_rates: Vec<f64>,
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
            if findings.obstacle.is_some() || last.as_ref().is_some_and(|last| last.verdict != Verdict::Pass) {
                break;
            }
        }
        let Findings { not_judged, obstacle, usual_rates, baselines, rounds } = findings;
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
            if extras.counts_failures { self.count_failures(found, gate, &baselines, &decision).await } else { None };
        Ok(Outcome {
            decision,
            usual_rates,
            has_failing_baseline: matches!(obstacle, Some(Obstacle::BaselineFailing(_))),
            lacks_metrics: matches!(obstacle, Some(Obstacle::NoRequestMetrics(_))),
            failed_requests,
            rounds,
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
        let mut members: Vec<_> = wave.iter().map(|update| self.to_member(update, gate.pause())).collect();
        let Schedule { events, pause_ends_at, .. } = build_schedule(&members, gate.pause());
        let start = events.first().copied().unwrap_or(self.until);
        let last_end =
            members.iter().filter_map(|member| member.limit.as_ref()).map(|limit| limit.at + REVERT_GRACE).max();
        let end = last_end.unwrap_or(self.until).min(pause_ends_at + LONGEST_WAIT).min(self.until).max(start);
        members.extend(self.list_unchanged(wave, start, end));

        let pods = self.list_pods(gate, start - LOOKBACK, end).await?;
        let mut measurer = self.new_measurer(gate, members.iter().map(|member| member.value), pods.clone());
        let Some(release) = self.build_release(gate, &members) else { return Ok(None) };
        let mut evidence =
            self.known.lock().as_ref().map(|known| release.assume_instrumentation(known)).unwrap_or_default();
        take_baselines(&release, &mut measurer, &mut evidence).await?;

        let usual: Vec<_> =
            wave.iter().map(|update| release.usual_requests(&evidence, &name_of(&update.cluster))).collect();
        findings.usual_rates.extend(usual.iter().filter_map(|usual| usual.success_rate));
        findings.baselines = evidence.clone();
        let found = usual.iter().find_map(|usual| usual.instrumentation);
        if found.is_some() {
            self.known.lock().get_or_insert_with(|| evidence.clone());
        }
        let counter = found.map(|found| Signal::Pods(found.series_name(), found.labels()));
        let samples = SampleQueries { server: self.server, scope: self.scope(), pods: &pods, counter };
        self.limit_to_samples(&mut members, samples, start, end).await?;
        members.retain(|member| admit(member, &release, &evidence, extras, findings));

        // If the data of some clusters ends before the verdict, the others can still show that the release is bad.
        while members.iter().any(|member| member.update.is_some()) {
            let Some(release) = self.build_release(gate, &members) else { break };
            let mut schedule = build_schedule(&members, gate.pause());
            schedule.limit = schedule.limit.min(end);
            schedule.failure_limit = schedule.failure_limit.min(end);
            let mut rounds = Vec::new();
            let kept = extras.keeps_rounds.then_some(&mut rounds);
            let decision = run_gate(&release, &schedule, &mut measurer, evidence.clone(), kept).await?;
            let reach = schedule.limit.max(schedule.pause_ends_at);
            let ended: Vec<_> =
                members.extract_if(.., |member| member.limit.as_ref().is_some_and(|limit| limit.at <= reach)).collect();
            let first = ended.into_iter().filter_map(|member| member.limit).min_by_key(|limit| limit.at);
            if decision.is_some() || first.is_none() || members.iter().all(|member| member.update.is_none()) {
                findings.rounds.extend(rounds);
            }
            match (decision, first) {
                (Some(decision), _) => return Ok(Some(decision)),
                (None, Some(Limit { at, cause })) => findings.skip(at, cause),
                (None, None) => {
                    let evidence = format!("the gate had no verdict {} after its pause", format_span(LONGEST_WAIT));
                    return Ok(Some(Decision { verdict: Verdict::Hold, at: end, evidence }));
                }
            }
        }
        Ok(None)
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
            gate.is_promql().then_some(&self.batches),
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

    /// Returns an updated cluster, with the time until which it runs the release.
    fn to_member<'u>(&self, found: &'u FoundUpdate, pause: TimeDelta) -> Member<'u> {
        let FoundUpdate { cluster, change, settled_at, ending, .. } = found;
        let name = cluster_name(cluster);
        let finished_at = change.finished_at.filter(|at| *at <= change.started_at + LONGEST_UPDATE);
        let ran = format_span(change.ended_at - change.started_at);
        let state =
            if finished_at.is_some() { "before the gate had a verdict" } else { "before its update had finished" };
        let mut limit = Limit {
            at: change.ended_at,
            cause: match ending {
                Ending::Revert => format!("cluster {name} was reverted after {ran}, {state}"),
                Ending::NextRelease => format!("cluster {name} got the next release after {ran}, {state}"),
                Ending::LastSample => format!("the samples of cluster {name} end {ran} into the release, {state}"),
            },
        };
        if finished_at.is_none() && change.ended_at > change.started_at + LONGEST_UPDATE {
            let cause = format!("cluster {name} still had old pods after {}", format_span(LONGEST_UPDATE));
            limit = Limit { at: change.started_at + LONGEST_UPDATE, cause };
        }
        let mut update = Update {
            started_at: change.started_at,
            healthy_at: finished_at.unwrap_or(limit.at + REVERT_GRACE + SHORT_STEP),
            settled_at: *settled_at,
        };
        // If there is time for it, all clusters are measured at the same steps.
        if update.healthy_at + pause + USUAL_DELAY * 2 < limit.at.min(self.until) {
            update.started_at = round_down(update.started_at, SHORT_STEP);
            update.healthy_at = round_up(update.healthy_at, SHORT_STEP);
        }
        Member { value: cluster, update: Some((found, update)), limit: Some(limit) }
    }

    /// Returns some clusters that run the workload, and that nothing changes from the baseline of a wave until its `end`.
    fn list_unchanged(&self, wave: &[FoundUpdate], start: Timestamp, end: Timestamp) -> Vec<Member<'_>> {
        let released: BTreeSet<&str> = wave.iter().map(|update| update.change.to.as_str()).collect();
        let updated: BTreeSet<&str> = wave.iter().map(|update| update.cluster.as_str()).collect();
        let others = self.workload.timelines.iter().filter(|(cluster, _)| !updated.contains(cluster.as_str()));
        let unchanged = others.filter(|(_, timeline)| {
            matches!(timeline.list_templates(start - BASELINE, end).as_slice(), [only] if !released.contains(only))
        });
        unchanged.take(MAX_UNCHANGED).map(|(value, _)| Member { value, update: None, limit: None }).collect()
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

    /// Moves the limit of each cluster to the first gap in its samples.
    async fn limit_to_samples(
        &self,
        members: &mut [Member<'_>],
        samples: SampleQueries<'_>,
        start: Timestamp,
        end: Timestamp,
    ) -> Result<(), QueryFailure> {
        let coverage = samples.read_coverage(&self.workload.signals, start - BASELINE, end).await?;
        for member in members {
            let Some(timeline) = self.workload.timelines.get(member.value) else { continue };
            let started_at = member.update.map_or(start, |(_, update)| update.started_at);
            let first_at = timeline.start().unwrap_or(started_at);
            let interval = match member.update {
                Some((found, _)) => found.change.interval,
                None => timeline.find_interval(None, start - BASELINE, end).unwrap_or(SHORT_STEP),
            };
            let needed = Needed {
                start: first_at.max(started_at - BASELINE),
                end: member.limit.as_ref().map_or(end, |limit| limit.at.min(end)),
                interval,
            };
            let mut gap = coverage.get(member.value).unwrap_or(&Coverage::default()).find_limit(needed);
            if first_at > started_at - BASELINE && !samples.has_all_requests(member.value, started_at).await? {
                let cause = format!(
                    "has samples for only {} of its baseline, as at the end of the retention",
                    format_span(started_at - first_at)
                );
                gap = Some(Limit { at: first_at, cause });
            }
            if let Some(Limit { at, cause }) = gap {
                member.limit = Some(Limit { at, cause: format!("cluster {} {cause}", cluster_name(member.value)) });
            }
        }
        Ok(())
    }

    /// Counts the server errors of a reverted release. Returns `None` if the queries fail, because no verdict depends on them.
    async fn count_failures(
        &self,
        found: &FoundRelease,
        gate: &PastGate,
        baselines: &Evidence,
        decision: &Decision,
    ) -> Option<FailedRequests> {
        let reverted_at = found.reverted_at?;
        let members: Vec<_> = found.updates.iter().map(|update| self.to_member(update, gate.pause())).collect();
        let release = self.build_release(gate, &members)?;
        let pods = self.list_pods(gate, found.started_at() - SHORT_STEP, reverted_at).await.ok()?;
        let mut measurer = self.new_measurer(gate, members.iter().map(|member| member.value), pods);
        let mut count_until = async |end: Timestamp| {
            let seconds = (end - found.started_at()).as_secs().max(1);
            let pairs = members.iter().map(|member| release.count_requests(baselines, &name_of(member.value), seconds));
            let pairs: Vec<_> = pairs.collect::<Option<_>>()?;
            let queries: Vec<_> = pairs.iter().flatten().map(|query| (end, query)).collect();
            sum_failures(&measurer.run(&queries, end).await.ok()?)
        };
        let total = count_until(reverted_at).await?;
        let is_stopped = decision.verdict == Verdict::RollBack && decision.at < reverted_at;
        let before_rollback = if is_stopped { count_until(decision.at).await?.min(total) } else { total };
        Some(FailedRequests { total, before_rollback })
    }
}

fn name_of(cluster: &str) -> MemberName {
    cluster_name(cluster).into()
}

/// Returns the failed requests, given the results of `good` and `total` for each cluster.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the cast saturates")]
fn sum_failures(results: &[QueryResult]) -> Option<u64> {
    let mut failed = 0.0;
    for pair in results.chunks(2) {
        let [good, total] = pair else { return None };
        failed += total.values().ok()?.iter().sum::<f64>() - good.values().ok()?.iter().sum::<f64>();
    }
    Some(failed.round() as u64)
}

/// Splits the updates of a release where one begins after the pause of those before it. A wave also ends before its first clusters get
/// another version, so that a frequent release is still judged.
fn split_waves(updates: &[FoundUpdate], pause: TimeDelta) -> Vec<&[FoundUpdate]> {
    let mut waves = Vec::new();
    let mut rest = updates;
    while !rest.is_empty() {
        let mut finished_at = Timestamp::MAX;
        let mut ended_at = Timestamp::MAX;
        let mut length = 0;
        for FoundUpdate { change, .. } in rest {
            let own_finish = change.finished_at.unwrap_or(change.started_at).min(change.started_at + LONGEST_UPDATE);
            let has_time = own_finish + pause + USUAL_DELAY <= ended_at;
            if change.started_at > finished_at && !(change.started_at <= finished_at + pause && has_time) {
                break;
            }
            finished_at = if length == 0 { own_finish } else { finished_at.max(own_finish) };
            ended_at = ended_at.min(change.ended_at);
            length += 1;
        }
        let (wave, later) = rest.split_at(length);
        waves.push(wave);
        rest = later;
    }
    waves
}

fn build_schedule(members: &[Member<'_>], pause: TimeDelta) -> Schedule {
    let updates = || members.iter().filter_map(|member| member.update);
    let mut events: Vec<_> = updates().flat_map(|(_, update)| [update.started_at, update.healthy_at]).collect();
    events.sort();
    let pause_ends_at = events.last().map_or(Timestamp::EPOCH, |healthy_at| *healthy_at + pause);
    let mut schedule = Schedule { events, pause_ends_at, limit: Timestamp::MAX, failure_limit: Timestamp::MAX };
    for member in members {
        let Some(Limit { at, .. }) = member.limit else { continue };
        let is_revert =
            member.update.is_some_and(|(found, _)| found.ending == Ending::Revert && found.change.ended_at == at);
        schedule.limit = schedule.limit.min(at);
        schedule.failure_limit = schedule.failure_limit.min(if is_revert { at + REVERT_GRACE } else { at });
    }
    schedule
}

/// Returns whether a cluster takes part in its wave. Otherwise the reason is added to the `findings`.
fn admit(
    member: &Member<'_>,
    release: &Release,
    evidence: &Evidence,
    extras: Extras<'_>,
    findings: &mut Findings,
) -> bool {
    // An unchanged cluster with a gap would look like a failure that spreads.
    let Some((found, update)) = member.update else { return member.limit.is_none() };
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
