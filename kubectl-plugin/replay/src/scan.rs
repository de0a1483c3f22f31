//! Reads the timelines of a namespace: all of the period in long steps, and then only the changes in short ones.

use std::collections::{BTreeMap, BTreeSet};

use crds::{MeasuredWorkload, WorkloadKind};
use prometheus_query::{QueryFailure, RangeSeries};
use rollout_core::{SourceLabels, TimeDelta, Timestamp, pod_name_pattern};

use crate::server::{Server, Times, round_down};
use crate::signals::{Identity, Scope, Signal};
use crate::timeline::{Span, Timeline};
use crate::workload::Workload;

/// The step in which the whole period is read.
const LONG_STEP: TimeDelta = TimeDelta::from_mins(15);
/// The step in which a change is read. It is the gate's default interval, so that many measurements can share a range query.
pub(crate) const SHORT_STEP: TimeDelta = TimeDelta::from_secs(30);
/// The longest range of one query for a whole namespace.
pub(crate) const PART: TimeDelta = TimeDelta::from_days(1);

/// A scan of one namespace.
#[derive(Clone, Copy)]
pub(crate) struct Scan<'a> {
    pub server: &'a Server<'a>,
    pub labels: &'a SourceLabels,
    pub namespace: &'a str,
    pub since: Timestamp,
    pub until: Timestamp,
}

/// What the long steps show about one workload.
#[derive(Default)]
pub(crate) struct Outline {
    signals: BTreeSet<Signal>,
    /// The timeline of each cluster, for each way to identify a template.
    timelines: BTreeMap<Identity, BTreeMap<String, Timeline>>,
    images: BTreeMap<String, BTreeSet<String>>,
}

impl Outline {
    /// Returns whether the templates of the workload can be told apart.
    pub fn has_templates(&self) -> bool {
        !self.timelines.is_empty()
    }

    /// Gives each revision of a `StatefulSet` the newest images that ran when it began. No series has both.
    fn add_images_of_revisions(&mut self) {
        for (cluster, revisions) in self.timelines.get(&Identity::Hash).into_iter().flatten() {
            let containers = self.timelines.iter().filter(|(identity, _)| **identity != Identity::Hash);
            let containers: Vec<_> = containers.filter_map(|(_, all)| Some(all.get(cluster)?.list_runs())).collect();
            for (revision, Span { start, .. }) in revisions.list_runs().into_iter().filter(|_| !containers.is_empty()) {
                let images = containers.iter().filter_map(|runs| {
                    runs.iter().rfind(|(_, run)| (run.start..run.end).contains(&(start + LONG_STEP / 2)))
                });
                self.images
                    .entry(revision.to_owned())
                    .or_insert_with(|| images.map(|(image, _)| (*image).to_owned()).collect());
            }
        }
    }

    /// Returns the values of the cluster label.
    pub fn clusters(&self) -> impl Iterator<Item = &String> {
        self.timelines.values().flat_map(BTreeMap::keys)
    }
}

/// A period in which templates came or went.
#[derive(Clone, Copy)]
struct Window {
    start: Timestamp,
    end: Timestamp,
    step: TimeDelta,
}

impl Scan<'_> {
    /// Returns the workloads by name and kind. `on_part` gets the time up to which a signal has been read.
    pub async fn outline(
        &self,
        signals: &[Signal],
        on_part: impl Fn(usize, Timestamp),
    ) -> Result<BTreeMap<(String, WorkloadKind), Outline>, QueryFailure> {
        let mut outlines: BTreeMap<_, Outline> = BTreeMap::new();
        let scope = Scope { labels: self.labels, namespace: self.namespace, workload: None };
        for (index, &signal) in signals.iter().enumerate() {
            let mut read = |times: Times, all_series: Vec<RangeSeries>| {
                for (labels, points) in &all_series {
                    let Some(seen) = signal.read(labels, self.labels) else { continue };
                    let outline = outlines.entry((seen.name.to_owned(), seen.kind)).or_default();
                    outline.signals.insert(signal);
                    let Some((identity, template)) = seen.template else { continue };
                    if let Some(image) = seen.image {
                        outline.images.entry(template.to_owned()).or_default().insert(image.to_owned());
                    }
                    let timeline =
                        outline.timelines.entry(identity).or_default().entry(seen.cluster.to_owned()).or_default();
                    for &(at, samples) in points {
                        let end = Timestamp::from_secs_f64(at);
                        let interval =
                            Timestamp::from_secs_f64(LONG_STEP.as_secs_f64() / samples.max(1.0)) - Timestamp::EPOCH;
                        timeline.add(template, Span { start: end - LONG_STEP, end, interval });
                    }
                }
                on_part(index, times.last);
            };
            let query = signal.templates_query(scope, LONG_STEP);
            let times = Times::aligned(self.since, self.until, LONG_STEP);
            self.server.query_in_parts(&query, times, PART, &mut read).await?;
            let end = Times::once(self.until);
            read(end, self.server.query(&query, end).await?);
        }
        Ok(outlines)
    }

    /// Reads the exact times of a workload's changes. Returns `None` if its templates or its pods cannot be told apart.
    pub async fn refine(
        &self,
        name: String,
        kind: WorkloadKind,
        mut outline: Outline,
    ) -> Result<Option<Workload>, QueryFailure> {
        outline.add_images_of_revisions();
        let Outline { signals, timelines, images } = outline;
        let id = MeasuredWorkload { kind: kind.as_str().to_owned(), namespace: self.namespace.to_owned(), name };
        let rank = |(identity, timelines): &(Identity, BTreeMap<String, Timeline>)| {
            (*identity == Identity::Hash, timelines.values().map(Timeline::template_count).sum::<usize>())
        };
        let Some(((identity, timelines), pod_pattern)) =
            timelines.into_iter().max_by_key(rank).zip(pod_name_pattern(&id))
        else {
            return Ok(None);
        };
        let mut workload = Workload { id, pod_pattern, signals, timelines, images };
        let outline = workload.timelines.clone();
        for window in self.list_windows(&outline) {
            self.read_window(&mut workload, &identity, &outline, window).await?;
        }
        Ok(Some(workload))
    }

    /// Returns the long steps in which a template came or went, joined if they are close.
    fn list_windows(&self, timelines: &BTreeMap<String, Timeline>) -> Vec<Window> {
        let mut windows = Vec::new();
        for timeline in timelines.values().filter(|timeline| timeline.template_count() > 1) {
            for (_, run) in timeline.list_runs() {
                // The verdict on a release that was soon replaced can depend on seconds.
                let is_brief = run.end - run.start <= LONG_STEP * 2 && run.start >= self.since;
                let interval = timeline.find_interval(None, run.start - LONG_STEP, run.end).unwrap_or(SHORT_STEP);
                let step =
                    if is_brief { TimeDelta::from_secs((interval.as_secs() / 5).clamp(1, 5)) } else { SHORT_STEP };
                if run.start >= self.since {
                    windows.push(Window { start: round_down(run.start, LONG_STEP), end: run.start + LONG_STEP, step });
                }
                if run.end < self.until {
                    windows.push(Window { start: run.end - LONG_STEP, end: run.end, step });
                }
            }
        }
        windows.sort_by_key(|window| window.start);
        let mut joined: Vec<Window> = Vec::new();
        for mut window in windows {
            // The last long step overlaps the one before it.
            if window.end + LONG_STEP > self.until {
                window.end = self.until;
            }
            match joined.last_mut() {
                Some(last) if window.start <= last.end + LONG_STEP => {
                    last.end = last.end.max(window.end);
                    last.step = last.step.min(window.step);
                }
                _ => joined.push(window),
            }
        }
        joined
    }

    /// Replaces what the `outline` has in a window. A cluster keeps it if the server has only downsampled data, which short steps do not read.
    async fn read_window(
        &self,
        workload: &mut Workload,
        identity: &Identity,
        outline: &BTreeMap<String, Timeline>,
        Window { start, end, step }: Window,
    ) -> Result<(), QueryFailure> {
        let Workload { id, pod_pattern, signals, timelines, .. } = workload;
        let scope = Scope { labels: self.labels, namespace: self.namespace, workload: Some((&id.name, pod_pattern)) };
        let times = Times::aligned(start + step, end, step);
        let mut cleared = BTreeSet::new();
        for signal in signals.iter() {
            for (labels, points) in self.server.query_all(&signal.templates_query(scope, step), times).await? {
                let Some(seen) = signal.read(&labels, self.labels).filter(|seen| seen.name == id.name) else {
                    continue;
                };
                let Some((_, template)) = seen.template.filter(|(found, _)| found == identity) else { continue };
                let Some((timeline, known)) = timelines.get_mut(seen.cluster).zip(outline.get(seen.cluster)) else {
                    continue;
                };
                if cleared.insert(seen.cluster.to_owned()) {
                    timeline.clear(start, end);
                }
                let interval = known.find_interval(Some(template), start - LONG_STEP, end + LONG_STEP).unwrap_or(step);
                // A step rounds the time of each sample.
                let interval = interval.max(step / 2);
                for (at, _) in points {
                    let end = Timestamp::from_secs_f64(at);
                    timeline.add(template, Span { start: end - step, end, interval });
                }
            }
        }
        Ok(())
    }
}
