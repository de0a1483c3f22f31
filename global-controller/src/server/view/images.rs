//! The images and workloads of one rollout, totaled over its members.
//!
//! Reports say what runs. Payloads add what may run without being reported, and anything else is declared unknown.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crds::{
    ClusterNames, ImageMatches, ImageUsage, ObjectRef, Payload, Revision, WorkloadObservation, WorkloadSummary,
    WorkloadTotals,
};
use rollout_core::{MemberName, MemberPhase, Reachability};
use serde::Serialize;

use super::membership::{manifests_version, may_have_old_pods, members_of};
use super::query::Search;
use crate::cache::Snapshot;

/// Maximum number of images per rollout. Every member may report its own.
const MAX_IMAGES: usize = 1_000;
/// Maximum number of workload rows per rollout: the largest report in four states.
const MAX_WORKLOADS: usize = 100;
/// Maximum number of images that a search lists per rollout or member.
pub(super) const MAX_MATCHES: usize = 20;

/// The stored payloads of a rollout, each with its images.
type Payloads<'a> = BTreeMap<&'a Revision, (&'a Payload, BTreeSet<String>)>;

/// An image on one member.
#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct FoundImage<'a> {
    rollout: &'a str,
    pub image: &'a str,
    /// Whether the member reports the image. Otherwise it may run it, as in old pods.
    is_running: bool,
}

/// What the members of a rollout run.
#[derive(Default)]
pub(super) struct RolloutImages {
    images: BTreeMap<String, ImageUsage>,
    /// The members by their images, each with whether it is reported. Most members have the same, so they cost only their names.
    members: BTreeMap<Vec<(String, bool)>, Vec<MemberName>>,
    /// By the workload without its pod counts, and the version.
    workloads: BTreeMap<(WorkloadSummary, Option<String>), WorkloadTotals>,
    /// Whether some workloads are not listed.
    pub workloads_truncated: bool,
    /// The first reason that the members may run other images.
    unknown: Option<String>,
}

impl RolloutImages {
    /// Totals a snapshot, which is `None` if it could not be taken.
    pub fn of(snapshot: Option<&Snapshot>) -> Self {
        let mut totals = Self::default();
        let spec = snapshot.and_then(|snapshot| snapshot.inputs.desired.rollout()?.payload.as_ref());
        if spec.is_none() {
            totals.mark_unknown("the spec has no valid payload, or its artifact is not loaded");
        }
        let Some(snapshot) = snapshot else { return totals };
        let of_spec = spec.map(|spec| (&spec.revision, &spec.content));
        let of_runs = snapshot.state.runs.iter().map(|run| (&run.revision, &run.payload));
        let mut payloads = Payloads::new();
        for (revision, payload) in of_spec.into_iter().chain(of_runs) {
            let (payload, images) = payloads.entry(revision).or_insert_with(|| (payload, payload.images()));
            totals.unknown = totals.unknown.take().or_else(|| describe_hidden_images(payload, images));
            for image in &*images {
                if let Some(usage) = totals.usage_of(image) {
                    usage.in_spec |= spec.is_some_and(|spec| spec.revision == *revision);
                }
            }
        }
        for (revision, payload) in &snapshot.state.history.payloads {
            payloads.entry(revision).or_insert_with(|| (payload, payload.images()));
        }
        for member in members_of(snapshot) {
            totals.add_images(snapshot, member, &payloads);
            totals.add_workloads(snapshot, member);
        }
        if snapshot.state.runs.is_empty() {
            totals.mark_unknown("no run has started, so no cluster has reported");
        }
        totals
    }

    /// Returns the images that contain a word of the search.
    pub fn find(&self, search: &Search) -> ImageMatches {
        let mut found: Vec<_> = self.images.values().filter(|usage| search.matches_image(&usage.image)).collect();
        found.sort_by_key(|usage| Reverse((usage.running.count, usage.possible.count)));
        let overflow = (found.len() > MAX_MATCHES).then(|| format!("more than {MAX_MATCHES} images match"));
        let images = found.into_iter().take(MAX_MATCHES).cloned().collect();
        ImageMatches { images, unknown: overflow.or_else(|| self.describe_gap(search)) }
    }

    /// Returns each member that has a matching image, with those images. `rollout` is the name of this rollout.
    pub fn find_members<'a>(&'a self, rollout: &'a str, search: &Search) -> Vec<(&'a str, FoundImage<'a>)> {
        let mut found = Vec::new();
        for (images, members) in &self.members {
            for (image, is_running) in images.iter().filter(|(image, _)| search.matches_image(image)) {
                let image = FoundImage { rollout, image, is_running: *is_running };
                found.extend(members.iter().map(|member| (member.as_str(), image)));
            }
        }
        found
    }

    /// Returns the reason that a search may miss an image.
    pub fn describe_gap(&self, search: &Search) -> Option<String> {
        match self.names().find(|image| !image.contains('@')) {
            Some(image) if search.has_digest() => Some(format!("the digest of {image} is unknown; search by tag")),
            _ => self.unknown.clone(),
        }
    }

    pub fn names(&self) -> impl Iterator<Item = &String> {
        self.images.keys()
    }

    pub fn workloads(&self) -> Vec<&WorkloadTotals> {
        self.workloads.values().collect()
    }

    fn mark_unknown(&mut self, reason: impl std::fmt::Display) {
        self.unknown.get_or_insert_with(|| reason.to_string());
    }

    fn usage_of(&mut self, image: &str) -> Option<&mut ImageUsage> {
        if !self.images.contains_key(image) {
            if self.images.len() >= MAX_IMAGES {
                self.mark_unknown(format_args!("the rollout has more than {MAX_IMAGES} images"));
                return None;
            }
            self.images.insert(image.to_owned(), ImageUsage { image: image.to_owned(), ..ImageUsage::default() });
        }
        self.images.get_mut(image)
    }

    fn add_images(&mut self, snapshot: &Snapshot, member: &MemberName, payloads: &Payloads<'_>) {
        let unreached = rollout_core::unreached_images(member, &snapshot.inputs);
        let mut running: BTreeSet<&String> = unreached.iter().flat_map(BTreeMap::values).collect();
        if let Some(observed) = last_observation(snapshot, member) {
            running.extend(observed.images.values().chain(observed.rewritten.values()));
            running.extend(observed.workloads.iter().flat_map(|workload| &workload.images));
        } else if !was_looked_up(snapshot, member) && snapshot.state.phase_of(member) != MemberPhase::Skipped {
            self.mark_unknown(format_args!("cluster {member} has not reported its workloads"));
        }
        let possible = self.find_possible_images(snapshot, member, payloads, &running);
        let mut images = Vec::new();
        for &image in running.union(&possible) {
            let Some(usage) = self.usage_of(image) else { continue };
            let is_running = running.contains(image);
            let clusters = if is_running { &mut usage.running } else { &mut usage.possible };
            clusters.add(member);
            images.push((image.clone(), is_running));
        }
        self.members.entry(images).or_default().push(member.clone());
    }

    /// Returns the images of the revisions that a member has, and those of its old pods.
    fn find_possible_images<'a>(
        &mut self,
        snapshot: &'a Snapshot,
        member: &MemberName,
        payloads: &'a Payloads<'_>,
        running: &BTreeSet<&String>,
    ) -> BTreeSet<&'a String> {
        let mut possible = BTreeSet::new();
        let Some(record) = snapshot.state.members.get(member) else { return possible };
        let is_changing = may_have_old_pods(record);
        let mut revisions: Vec<&Revision> = record.content.revisions().collect();
        if is_changing && let Some(previous) = record.restore_point.as_ref().map(|point| &point.state) {
            possible.extend(previous.images.values());
            revisions.extend(&previous.revision);
            if previous.images.is_empty() && previous.revision.is_none() {
                self.mark_unknown(format_args!("cluster {member} may have pods from before the rollout"));
            }
        }
        let reported_names: BTreeSet<&str> = running.iter().map(|image| short_name(image)).collect();
        for revision in revisions {
            let Some((payload, images)) = payloads.get(revision) else {
                self.mark_unknown(format_args!(
                    "revision {} of cluster {member} is no longer stored",
                    revision.short()
                ));
                continue;
            };
            // A member that has settled on eu/shop:v2 does not have the us/shop:v2 of another variant or override.
            let has_alternatives = !is_changing && !payload.is_uniform();
            possible
                .extend(images.iter().filter(|image| !has_alternatives || !reported_names.contains(short_name(image))));
        }
        possible
    }

    fn add_workloads(&mut self, snapshot: &Snapshot, member: &MemberName) {
        let Some(observed) = last_observation(snapshot, member) else { return };
        if observed.workloads_truncated {
            self.workloads_truncated = true;
            self.mark_unknown(format_args!("cluster {member} has more workloads than fit in a report"));
        }
        let target = snapshot.inputs.assignments.get(member).and_then(|spec| spec.workload.as_ref());
        let target = target.map(|target| WorkloadSummary {
            name: target.object().to_string(),
            images: observed.images.values().cloned().collect(),
            ready: observed.ready,
            desired: observed.desired,
            healthy: Some(observed.healthy),
        });
        let info = snapshot.inputs.members.get(member);
        let is_current = info.is_some_and(|info| info.reachable == Reachability::Reachable && info.problem.is_none());
        let version = manifests_version(snapshot, member);
        for workload in target.iter().chain(&observed.workloads) {
            let healthy = workload.healthy.filter(|_| is_current);
            let key = (WorkloadSummary { ready: 0, desired: 0, healthy, ..workload.clone() }, version.clone());
            if self.workloads.len() >= MAX_WORKLOADS && !self.workloads.contains_key(&key) {
                self.workloads_truncated = true;
                continue;
            }
            let entry = self.workloads.entry(key);
            let totals = entry.or_insert_with_key(|(workload, version)| WorkloadTotals {
                workload: workload.clone(),
                version: version.clone(),
                clusters: ClusterNames::default(),
            });
            totals.workload.ready = totals.workload.ready.saturating_add(workload.ready.max(0));
            totals.workload.desired = totals.workload.desired.saturating_add(workload.desired.max(0));
            totals.clusters.add(member);
        }
    }
}

fn last_observation<'a>(snapshot: &'a Snapshot, member: &MemberName) -> Option<&'a WorkloadObservation> {
    snapshot.inputs.reports.get(member)?.workload.as_ref()
}

/// Returns true if a member that no run has reached has named its images, or has said that it lacks the workload.
fn was_looked_up(snapshot: &Snapshot, member: &MemberName) -> bool {
    !snapshot.inputs.assignments.contains_key(member) && snapshot.inputs.evidence.images.contains_key(member)
}

/// Returns `shop` for `registry.example.com/team/shop:v2`.
fn short_name(image: &str) -> &str {
    image.rsplit('/').next().and_then(|name| name.split([':', '@']).next()).unwrap_or(image)
}

/// Returns the reason that a payload deploys images that it does not name.
fn describe_hidden_images(payload: &Payload, images: &BTreeSet<String>) -> Option<String> {
    let objects = payload.objects();
    if let Some(object) = objects.iter().rfind(|object| object.deploys_other_objects()) {
        return Some(format!("Flux or Argo CD chooses the images of {object}"));
    }
    if payload.manifests().is_some() && objects.is_empty() && !payload.is_empty() {
        return Some("the manifests are not loaded".to_owned());
    }
    let is_custom = |object: &&ObjectRef| object.group().contains('.') && !object.group().ends_with(".k8s.io");
    if images.is_empty() {
        return objects.iter().find(is_custom).map(|object| format!("an operator may choose the images of {object}"));
    }
    images.iter().find(|image| image.contains("{{")).map(|image| format!("image {image} depends on the cluster"))
}
