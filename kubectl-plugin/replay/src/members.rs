//! The clusters of a wave: which updates belong to it, which clusters it is compared with, and until when each can be judged.

use std::collections::BTreeSet;

use prometheus_query::QueryFailure;
use rollout_core::{MemberName, TimeDelta, Timestamp, Update};

use crate::coverage::{BASELINE, Coverage, Limit, Needed, SampleQueries};
use crate::releases::{Ending, FoundUpdate};
use crate::scan::SHORT_STEP;
use crate::server::{round_down, round_up};
use crate::wave::{Schedule, format_span};
use crate::workload::{Workload, cluster_name};

/// The longest time for which the gate measures an update (rule 23).
const LONGEST_UPDATE: TimeDelta = TimeDelta::from_hours(1);
/// The longest time between two updates of a wave. After that, the gate no longer compares durations with the baseline.
const LONGEST_STEP: TimeDelta = TimeDelta::from_hours(1);
/// The time after its pause in which a wave usually has its verdict.
const USUAL_DELAY: TimeDelta = TimeDelta::from_mins(5);
/// The time into a revert in which a failure still counts. The old version can only dilute it.
pub(crate) const REVERT_GRACE: TimeDelta = TimeDelta::from_secs(10);
/// The longest gap in the request metrics that is told apart from their end.
const LONGEST_GAP: TimeDelta = TimeDelta::from_days(1);
/// The gate compares with at most this many unchanged clusters.
const MAX_UNCHANGED: usize = 5;

/// A cluster of a wave.
pub(crate) struct Member<'a> {
    /// The value of the cluster label.
    pub value: &'a str,
    /// `None` for an unchanged cluster.
    pub update: Option<(&'a FoundUpdate, Update)>,
    pub limit: Option<Limit>,
}

impl<'a> Member<'a> {
    /// Returns an updated cluster, with the time until which it runs the release.
    pub fn updated(found: &'a FoundUpdate, pause: TimeDelta) -> Self {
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
        if update.healthy_at + pause + USUAL_DELAY * 2 < limit.at {
            update.started_at = round_down(update.started_at, SHORT_STEP);
            update.healthy_at = round_up(update.healthy_at, SHORT_STEP);
        }
        Self { value: cluster, update: Some((found, update)), limit: Some(limit) }
    }
}

pub(crate) fn name_of(cluster: &str) -> MemberName {
    cluster_name(cluster).into()
}

/// Splits the updates of a release where one begins long after those before it. A wave also ends before its first clusters get
/// another version, so that a frequent release is still judged.
pub(crate) fn split_waves(updates: &[FoundUpdate], pause: TimeDelta) -> Vec<&[FoundUpdate]> {
    let mut waves = Vec::new();
    let mut rest = updates;
    while let Some(first) = rest.first() {
        let mut finished_at = first.change.started_at;
        let mut ended_at = Timestamp::MAX;
        let mut length = 0;
        for FoundUpdate { change, .. } in rest {
            let own_finish = change.finished_at.unwrap_or(change.started_at).min(change.started_at + LONGEST_UPDATE);
            let has_time = own_finish + pause + USUAL_DELAY <= ended_at;
            if change.started_at > finished_at && !(change.started_at <= finished_at + LONGEST_STEP && has_time) {
                break;
            }
            finished_at = finished_at.max(own_finish);
            ended_at = ended_at.min(change.ended_at);
            length += 1;
        }
        let (wave, later) = rest.split_at(length);
        waves.push(wave);
        rest = later;
    }
    waves
}

/// Returns some clusters that run the workload, and that nothing changes from the baseline of a wave until its pause has ended.
pub(crate) fn list_unchanged<'w>(
    workload: &'w Workload,
    wave: &[FoundUpdate],
    [start, pause_ends_at, end]: [Timestamp; 3],
) -> Vec<Member<'w>> {
    let released: BTreeSet<&str> = wave.iter().map(|update| update.change.to.as_str()).collect();
    let updated: BTreeSet<&str> = wave.iter().map(|update| update.cluster.as_str()).collect();
    let others = workload.timelines.iter().filter(|(cluster, _)| !updated.contains(cluster.as_str()));
    let unchanged = others.filter_map(|(value, timeline)| {
        let stays_until = |at: &Timestamp| {
            matches!(timeline.list_templates(start - BASELINE, *at).as_slice(), [only] if !released.contains(only))
        };
        let until = [end, pause_ends_at + USUAL_DELAY, pause_ends_at].into_iter().find(stays_until)?;
        Some(Member { value, update: None, limit: (until < end).then(|| Limit { at: until, cause: String::new() }) })
    });
    unchanged.take(MAX_UNCHANGED).collect()
}

pub(crate) fn build_schedule(members: &[Member<'_>], pause: TimeDelta) -> Schedule {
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

/// Removes the clusters whose limit has stopped the gate, and returns the first. If that was updated, the others that cannot
/// finish the pause go too, because each attempt costs queries.
pub(crate) fn remove_ended<'m>(members: &mut Vec<Member<'m>>, schedule: &Schedule) -> Option<Member<'m>> {
    let ends_by = |member: &Member<'_>, at: Timestamp| member.limit.as_ref().is_some_and(|limit| limit.at <= at);
    let has_updated = members.iter().any(|member| member.update.is_some() && ends_by(member, schedule.limit));
    let reach = if has_updated { schedule.limit.max(schedule.pause_ends_at) } else { schedule.limit };
    let ended = members.extract_if(.., |member| ends_by(member, reach));
    ended.min_by_key(|member| (member.update.is_none(), member.limit.as_ref().map(|limit| limit.at)))
}

/// Moves the limit of each cluster to the first gap in its samples. An unchanged cluster with a gap would look like a failure that spreads.
pub(crate) async fn limit_to_samples(
    members: &mut [Member<'_>],
    workload: &Workload,
    samples: SampleQueries<'_>,
    [start, end]: [Timestamp; 2],
) -> Result<(), QueryFailure> {
    let coverage = samples.read_coverage(&workload.signals, start - BASELINE, end).await?;
    let nothing = Coverage::default();
    for member in members {
        let Some(timeline) = workload.timelines.get(member.value) else { continue };
        let coverage = coverage.get(member.value).unwrap_or(&nothing);
        let started_at = member.update.map_or(start, |(_, update)| update.started_at);
        let first_at = timeline.start().unwrap_or(started_at);
        let change = member.update.map(|(found, _)| &found.change);
        let interval =
            change.map(|change| change.interval).or_else(|| timeline.find_interval(None, start - BASELINE, end));
        let settled_at = member.update.and_then(|(_, update)| update.settled_at).unwrap_or(first_at);
        let needed = Needed {
            start: settled_at.max(started_at - BASELINE),
            end: member.limit.as_ref().map_or(end, |limit| limit.at.min(end)),
            interval: interval.unwrap_or(SHORT_STEP),
        };
        let mut gap = coverage.find_limit(needed);
        if let Some(change) = change.filter(|change| gap.is_none() && change.unseen > needed.longest_silence()) {
            let cause = format!("has a gap of {} in the samples that show its update", format_span(change.unseen));
            gap = Some(Limit { at: needed.start, cause });
        }
        // Pods that hang may stop to export. They have not if the samples end before the update, or return while the same pods run.
        if let Some(last) = coverage.find_end_of_requests(needed).filter(|_| gap.is_none() && samples.counter.is_some())
        {
            let until = change.map_or(end, |change| change.ended_at).min(last + LONGEST_GAP);
            if last + needed.longest_silence() < started_at
                || samples.has_requests(member.value, needed.end, until).await?
            {
                gap = Some(Limit {
                    at: last,
                    cause: format!("has a gap in its request metrics, from {}", last.to_time().0),
                });
            }
        }
        if first_at > started_at - BASELINE && !samples.has_all_requests(member.value, started_at).await? {
            let covered = format_span(started_at - first_at);
            let cause = format!("has samples for only {covered} of its baseline, as at the end of the retention");
            gap = Some(Limit { at: first_at, cause });
        }
        if let Some(Limit { at, cause }) = gap {
            member.limit = Some(Limit { at, cause: format!("cluster {} {cause}", cluster_name(member.value)) });
        }
    }
    Ok(())
}
