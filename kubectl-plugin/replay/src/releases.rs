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

/// Returns the releases of a workload, oldest first.
pub(crate) fn find_releases(workload: &Workload) -> Vec<FoundRelease> {
    let mut states = BTreeMap::new();
    let mut changes = Vec::new();
    let mut clusters_by_template: BTreeMap<String, BTreeSet<&str>> = BTreeMap::new();
    for (cluster, timeline) in &workload.timelines {
        let (initial, own) = timeline.list_changes();
        for template in initial.iter().chain(own.iter().map(|change| &change.to)) {
            clusters_by_template.entry(template.clone()).or_default().insert(cluster);
        }
        let templates = initial.into_iter().map(|template| (template, None)).collect();
        states.insert(cluster, ClusterState { templates, ..ClusterState::default() });
        changes.extend(own.into_iter().map(|change| (cluster, change)));
    }
    changes.sort_by_key(|(_, change)| change.started_at);

    let mut releases: Vec<FoundRelease> = Vec::new();
    for (cluster, change) in changes {
        let Some(state) = states.get_mut(cluster) else { continue };
        let replaces = state.templates.last().and_then(|(_, release)| *release);
        let earlier = state.templates.iter().position(|(template, _)| *template == change.to);
        let updates =
            replaces.and_then(|index| releases.get_mut(index)).into_iter().flat_map(|release| &mut release.updates);
        for update in updates.filter(|update| update.cluster == *cluster && update.ending == Ending::LastSample) {
            update.ending = if earlier.is_some() { Ending::Revert } else { Ending::NextRelease };
        }
        let settled_at = state.settled_at.replace(change.finished_at.unwrap_or(change.ended_at));
        if let Some(position) = earlier {
            for index in state.templates.drain(position + 1..).filter_map(|(_, release)| release) {
                releases[index].reverted_at.get_or_insert(change.started_at);
            }
            continue;
        }
        let images = workload.images.get(&change.to).cloned().unwrap_or_default();
        let is_shared = |template| clusters_by_template.get(template).is_some_and(|clusters| clusters.len() > 1);
        let has_own_templates = !is_shared(&change.from) && !is_shared(&change.to);
        let index =
            find_same_release(&releases, state.latest, &change, &images, has_own_templates).unwrap_or_else(|| {
                releases.push(FoundRelease { images, ..FoundRelease::default() });
                releases.len() - 1
            });
        state.templates.push((change.to.clone(), Some(index)));
        state.latest = state.latest.max(Some(index));
        let update = FoundUpdate { cluster: cluster.clone(), change, settled_at, replaces, ending: Ending::LastSample };
        releases[index].updates.push(update);
    }
    releases
}

/// Returns the index of the release that a change belongs to. Its cluster has had the releases up to `latest`, or skipped them.
fn find_same_release(
    releases: &[FoundRelease],
    latest: Option<usize>,
    change: &Change,
    images: &BTreeSet<String>,
    has_own_templates: bool,
) -> Option<usize> {
    let candidates = || releases.iter().enumerate().skip(latest.map_or(0, |latest| latest + 1)).rev();
    let has_template = |release: &FoundRelease| release.updates.iter().any(|update| update.change.to == change.to);
    let is_close = |release: &FoundRelease| {
        let longest = if has_own_templates && release.reverted_at.is_none() { NEXT_OWN_TEMPLATE } else { NEXT_CLUSTER };
        let is_recent =
            release.updates.last().is_some_and(|last| change.started_at <= last.change.started_at + longest);
        is_recent && (images.is_empty() || release.images.is_empty() || names(images).eq(names(&release.images)))
    };
    let found = candidates().find(|(_, release)| has_template(release));
    found.or_else(|| candidates().find(|(_, release)| is_close(release))).map(|(index, _)| index)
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
