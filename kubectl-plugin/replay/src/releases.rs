//! Groups the changes of a workload's clusters into releases, and finds those that the team reverted.

use std::collections::{BTreeMap, BTreeSet};

use rollout_core::{TimeDelta, Timestamp};

use crate::timeline::Change;
use crate::workload::Workload;

/// The longest time between two updates of one release that have different templates.
const NEXT_CLUSTER: TimeDelta = TimeDelta::from_hours(1);
/// The same for a cluster that has templates of its own, as if it has its own environment variables.
const NEXT_OWN_TEMPLATE: TimeDelta = TimeDelta::from_days(1);

/// The updates of several clusters to one version.
#[derive(Clone, Debug, Default)]
pub(crate) struct FoundRelease {
    /// In the order of their start. There is at least one.
    pub updates: Vec<FoundUpdate>,
    pub images: BTreeSet<String>,
    pub reverted_at: Option<Timestamp>,
}

/// The update of one cluster.
#[derive(Clone, Debug)]
pub(crate) struct FoundUpdate {
    /// The value of the cluster label.
    pub cluster: String,
    pub change: Change,
    /// The time at which the change before it had finished.
    pub settled_at: Option<Timestamp>,
    /// The index of the release that the cluster ran before.
    pub replaces: Option<usize>,
    pub ending: Ending,
}

/// What happened at [`Change::ended_at`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    /// The samples end, as at the end of the period.
    LastSample,
    NextRelease,
    Revert,
}

impl FoundRelease {
    pub fn started_at(&self) -> Timestamp {
        self.updates.first().map_or(Timestamp::EPOCH, |update| update.change.started_at)
    }

    fn has_template(&self, template: &str) -> bool {
        self.updates.iter().any(|update| update.change.to == template)
    }

    fn has_cluster(&self, cluster: &str) -> bool {
        self.updates.iter().any(|update| update.cluster == cluster)
    }

    /// Returns the tags of the images that `before` lacks, or else the template on the first cluster.
    pub fn version(&self, workload: &Workload) -> String {
        let Some(FoundUpdate { change, .. }) = self.updates.first() else { return String::new() };
        let is_new = |image: &&String| workload.images.get(&change.from).is_none_or(|before| !before.contains(*image));
        let image = self.images.iter().find(is_new).map(|image| image.rsplit('/').next().unwrap_or(image));
        let tag = image.map(|image| image.split_once(':').map_or(image, |(_, tag)| tag));
        crds::truncate_middle(tag.unwrap_or(&change.to), 40)
    }
}

/// What one cluster has run so far.
#[derive(Default)]
struct ClusterState {
    /// The templates that were not reverted, oldest first, each with the index of its release.
    templates: Vec<(String, Option<usize>)>,
    /// The index of the latest release that has updated the cluster, even if that was reverted.
    latest: Option<usize>,
    settled_at: Option<Timestamp>,
}

/// The changes of all clusters, which are sorted into releases one by one.
struct Sorter<'a> {
    workload: &'a Workload,
    /// For each template, the clusters that have had it, each with the time at which it first got it.
    arrivals: BTreeMap<String, BTreeMap<&'a str, Timestamp>>,
    releases: Vec<FoundRelease>,
}

/// Returns the releases of a workload, oldest first.
pub(crate) fn find_releases(workload: &Workload) -> Vec<FoundRelease> {
    let mut sorter = Sorter { workload, arrivals: BTreeMap::new(), releases: Vec::new() };
    let mut states = BTreeMap::new();
    let mut changes = Vec::new();
    for (cluster, timeline) in &workload.timelines {
        let (initial, own) = timeline.list_changes();
        let at_start = initial.iter().map(|template| (template, Timestamp::MIN));
        for (template, at) in at_start.chain(own.iter().map(|change| (&change.to, change.started_at))) {
            sorter.arrivals.entry(template.clone()).or_default().entry(cluster).or_insert(at);
        }
        let templates = initial.into_iter().map(|template| (template, None)).collect();
        states.insert(cluster.as_str(), ClusterState { templates, ..ClusterState::default() });
        changes.extend(own.into_iter().map(|change| (cluster.as_str(), change)));
    }
    changes.sort_by_key(|(_, change)| change.started_at);
    for (index, (cluster, change)) in changes.iter().enumerate() {
        if let Some(state) = states.get_mut(cluster) {
            sorter.add(cluster, state, change, &changes[index + 1..]);
        }
    }
    sorter.releases
}

impl Sorter<'_> {
    /// Adds a change as a revert, to a release, or as a new one. `later` has the changes that follow it.
    fn add(&mut self, cluster: &str, state: &mut ClusterState, change: &Change, later: &[(&str, Change)]) {
        let replaces = state.templates.last().and_then(|(_, release)| *release);
        let kept = self.count_kept(state, change);
        let updates =
            replaces.and_then(|index| self.releases.get_mut(index)).into_iter().flat_map(|one| &mut one.updates);
        for update in updates.filter(|update| update.cluster == cluster && update.ending == Ending::LastSample) {
            update.ending = if kept.is_some() { Ending::Revert } else { Ending::NextRelease };
        }
        let settled_at = state.settled_at.replace(change.finished_at.unwrap_or(change.ended_at));
        if let Some(kept) = kept {
            for index in state.templates.drain(kept..).filter_map(|(_, release)| release) {
                self.releases[index].reverted_at.get_or_insert(change.started_at);
            }
            if state.templates.last().is_none_or(|(template, _)| *template != change.to) {
                state.templates.push((change.to.clone(), None));
            }
            return;
        }
        let images = self.workload.images.get(&change.to).cloned().unwrap_or_default();
        let index = self.find_same_release(state.latest, change, &images, later).unwrap_or_else(|| {
            self.releases.push(FoundRelease { images, ..FoundRelease::default() });
            self.releases.len() - 1
        });
        state.templates.push((change.to.clone(), Some(index)));
        state.latest = state.latest.max(Some(index));
        let ending = Ending::LastSample;
        let update = FoundUpdate { cluster: cluster.to_owned(), change: change.clone(), settled_at, replaces, ending };
        self.releases[index].updates.push(update);
    }

    /// Returns the number of a cluster's templates that a change does not revert, or `None` if it is no revert.
    fn count_kept(&self, state: &ClusterState, change: &Change) -> Option<usize> {
        if let Some(position) = state.templates.iter().position(|(template, _)| *template == change.to) {
            return Some(position + 1);
        }
        // The cluster may have joined after that template, or have skipped it.
        let was_reverted = |release: &FoundRelease| release.reverted_at.is_some() && release.has_template(&change.to);
        let kept = state.templates.iter().position(|(template, _)| self.is_earlier(change, template))?;
        (!self.releases.iter().any(was_reverted)).then_some(kept)
    }

    /// Returns whether some cluster had the new template of a change, and had moved on to `other` by the time of that change.
    fn is_earlier(&self, change: &Change, other: &str) -> bool {
        let Some((own, others)) = self.arrivals.get(&change.to).zip(self.arrivals.get(other)) else { return false };
        own.iter()
            .any(|(cluster, at)| others.get(cluster).is_some_and(|later| at < later && *later < change.started_at))
    }

    /// Returns the index of the release that a change belongs to. Its cluster has had the releases up to `latest`, or skipped them.
    fn find_same_release(
        &self,
        latest: Option<usize>,
        change: &Change,
        images: &BTreeSet<String>,
        later: &[(&str, Change)],
    ) -> Option<usize> {
        let soon = change.started_at + NEXT_CLUSTER;
        let is_open =
            |release: &FoundRelease| release.reverted_at.is_none_or(|at| change.started_at <= at + NEXT_CLUSTER);
        let candidates = || {
            let all = self.releases.iter().enumerate().skip(latest.map_or(0, |latest| latest + 1));
            all.rev().filter(|(_, release)| is_open(release))
        };
        let clusters_of = |template: &String| self.arrivals.get(template).into_iter().flat_map(BTreeMap::keys);
        let has_own_templates = clusters_of(&change.from).count() == 1 && clusters_of(&change.to).count() == 1;
        let is_close = |release: &FoundRelease| {
            let Some(last) = release.updates.last().map(|last| last.change.started_at) else { return false };
            let has_images = !images.is_empty() && !release.images.is_empty();
            // A cluster that has missed a release gets the next one at about the same time as the others.
            let is_next_due = || {
                let mut upcoming = later.iter().take_while(|(_, next)| next.started_at <= soon);
                !has_images && upcoming.any(|(cluster, _)| release.has_cluster(cluster))
            };
            let is_late = has_own_templates && change.started_at <= last + NEXT_OWN_TEMPLATE && !is_next_due();
            (change.started_at <= last + NEXT_CLUSTER || is_late)
                && (!has_images || names(images).eq(names(&release.images)))
                && !clusters_of(&change.to).any(|cluster| release.has_cluster(cluster))
        };
        let found = candidates().find(|(_, release)| release.has_template(&change.to));
        found.or_else(|| candidates().find(|(_, release)| is_close(release))).map(|(index, _)| index)
    }
}

/// Returns the images without their registries, because each region may have its own.
fn names(images: &BTreeSet<String>) -> impl Iterator<Item = &str> {
    images.iter().filter_map(|image| image.rsplit('/').next()).collect::<BTreeSet<_>>().into_iter()
}

#[cfg(test)]
mod tests {
    use crds::MeasuredWorkload;

    use super::*;
    use crate::timeline::tests::timeline;

    /// Returns each release as "clusters start[-revert]", given the minutes at which each cluster got a template.
    fn releases(clusters: &[(&str, &[(&str, i64)])], images: &[(&str, &str)]) -> Vec<String> {
        let to_timeline = |starts: &[(&str, i64)]| {
            let ends = starts.iter().skip(1).map(|(_, next)| next + 1).chain([10_000]);
            timeline(
                &starts.iter().zip(ends).map(|((template, start), end)| (*template, *start, end)).collect::<Vec<_>>(),
            )
        };
        let workload = Workload {
            id: MeasuredWorkload { kind: "Deployment".into(), namespace: "shop".into(), name: "cart".into() },
            pod_pattern: String::new(),
            signals: BTreeSet::new(),
            timelines: clusters.iter().map(|(name, starts)| ((*name).to_owned(), to_timeline(starts))).collect(),
            images: images
                .iter()
                .map(|(template, image)| ((*template).to_owned(), [(*image).to_owned()].into()))
                .collect(),
        };
        let describe = |release: FoundRelease| {
            let clusters: String = release.updates.iter().map(|update| update.cluster.as_str()).collect();
            let revert = release.reverted_at.map(|at| format!("-{}", at.as_secs() / 60)).unwrap_or_default();
            format!("{clusters} {}{revert}", release.started_at().as_secs() / 60)
        };
        find_releases(&workload).into_iter().map(describe).collect()
    }

    #[test]
    fn rule_100_same_template_is_one_release_however_late_a_cluster_gets_it() {
        let staging: &[_] = &[("a", 0), ("b", 100), ("c", 300), ("d", 500)];
        assert_eq!(releases(&[("s", staging), ("p", &[("a", 0), ("c", 5000)])], &[]), ["s 100", "sp 300", "s 500"]);
    }

    #[test]
    fn rule_100_clusters_with_their_own_templates_share_a_release() {
        let first: &[_] = &[("a1", 0), ("b1", 100), ("c1", 120)];
        assert_eq!(releases(&[("1", first), ("2", &[("a2", 0), ("b2", 104), ("c2", 400)])], &[]), ["12 100", "12 120"]);
        let images = [("b1", "eu/cart:2"), ("c1", "eu/cart:3"), ("b2", "us/cart:2")];
        assert_eq!(releases(&[("1", first), ("2", &[("a2", 0), ("b2", 400)])], &images), ["12 100", "1 120"]);
    }

    #[test]
    fn rule_100_cluster_with_its_own_templates_can_miss_a_release() {
        let second: &[_] = &[("a2", 0), ("b2", 100), ("c2", 504), ("d2", 904)];
        let found = releases(&[("1", &[("a1", 0), ("c1", 500), ("d1", 900)]), ("2", second)], &[]);
        assert_eq!(found, ["2 100", "12 500", "12 900"]);
    }

    #[test]
    fn rule_100_return_of_the_fleet_reverts_a_cluster_that_never_had_the_template() {
        let first: &[_] = &[("a", 0), ("b", 100), ("c", 300), ("b", 500)];
        assert_eq!(releases(&[("1", first), ("2", &[("a", 0), ("c", 301), ("b", 499)])], &[]), ["1 100", "12 300-499"]);
        assert_eq!(releases(&[("1", first), ("2", &[("c", 350), ("b", 501)])], &[]), ["1 100", "1 300-500"]);
    }

    #[test]
    fn rule_100_next_release_and_second_attempt_may_begin_on_another_cluster() {
        let first: &[_] = &[("a", 0), ("b", 100), ("c", 135)];
        assert_eq!(releases(&[("1", first), ("2", &[("a", 0), ("c", 130)])], &[]), ["1 100", "21 130"]);
        let first: &[_] = &[("a", 0), ("b", 100), ("a", 130), ("b", 905)];
        assert_eq!(releases(&[("1", first), ("2", &[("a", 0), ("b", 900)])], &[]), ["1 100-130", "21 900"]);
    }

    #[test]
    fn rule_100_unrelated_changes_of_two_clusters_are_two_releases() {
        assert_eq!(
            releases(&[("1", &[("a", 0), ("b", 100)]), ("2", &[("a", 0), ("c", 400)])], &[]),
            ["1 100", "2 400"]
        );
    }

    #[test]
    fn rule_100_return_reverts_all_later_releases_and_a_second_attempt_is_a_release() {
        let starts: &[_] = &[("a", 0), ("b", 100), ("c", 200), ("a", 300), ("b", 400)];
        assert_eq!(releases(&[("1", starts), ("2", starts)], &[]), ["12 100-300", "12 200-300", "12 400"]);
    }
}
