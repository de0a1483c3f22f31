//! The simulated cluster of a fake: one workload per rollout, and the reports about them. No I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crds::{
    ChangeKind, ChangeLog, ChangeOutcome, Intent, PayloadFinding, PayloadQuery, Report, ReportOutcome, Revision,
    RolloutAssignment, RolloutAssignmentSpec, RolloutAssignmentStatus, Upload, WorkloadObservation, short_sha256,
};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use tokio::time::Instant;

use super::behavior::Behavior;
use super::ledger::Ledger;
use crate::playground::samples;
use crate::playground::traffic::{Traffic, simulated_deployment};

/// The version of every workload before its first update.
pub const INITIAL_VERSION: &str = "v1";
/// The label that gives the version of manifests.
pub const VERSION_LABEL: &str = "app.kubernetes.io/version";
/// Number of pods of each workload.
const PODS: u8 = 3;

/// What a workload runs.
#[derive(Clone, PartialEq)]
struct Content {
    version: String,
    images: BTreeMap<String, String>,
    /// Identifies the manifests. `None` for images.
    snapshot: Option<String>,
}

impl Content {
    fn initial(spec: &RolloutAssignmentSpec) -> Self {
        let image = samples::image(spec.workload.as_ref().map_or("", |workload| &workload.name), INITIAL_VERSION);
        Self {
            version: INITIAL_VERSION.to_owned(),
            images: spec.images().keys().map(|container| (container.clone(), image.clone())).collect(),
            snapshot: spec.manifests.as_ref().map(|_| short_sha256("")),
        }
    }

    fn assigned(spec: &RolloutAssignmentSpec, first: Option<&crds::Manifest>) -> Self {
        let tag = spec.images().values().next().and_then(|image| image.rsplit(':').next());
        let label = || first?.0["metadata"]["labels"][VERSION_LABEL].as_str();
        Self {
            version: tag.or_else(label).unwrap_or_default().to_owned(),
            images: spec.images().clone(),
            snapshot: spec.manifests.as_ref().map(|manifests| manifests.hash.clone()),
        }
    }
}

/// The state of one rollout on a fake.
struct Workload {
    /// The latest assignment.
    spec: RolloutAssignmentSpec,
    uid: String,
    content: Content,
    /// Earlier versions by snapshot, because a rollback of manifests names only the snapshot.
    snapshots: Vec<(String, String)>,
    /// The revision and run of the latest update.
    applied: Option<(Revision, i64)>,
    /// The hash of the content that was last applied for the rollout UID and revision of `spec`.
    applied_hash: Option<String>,
    generation: i64,
    sequence: i64,
    changed_at: Timestamp,
    healthy_at: Option<Timestamp>,
    change_log: ChangeLog,
}

impl Workload {
    fn new(spec: &RolloutAssignmentSpec) -> Self {
        Self {
            spec: spec.clone(),
            uid: short_sha256(&format!("{}/{}", spec.member, spec.rollout.name)),
            content: Content::initial(spec),
            snapshots: Vec::new(),
            applied: None,
            applied_hash: None,
            generation: 1,
            sequence: 0,
            changed_at: Timestamp::now(),
            healthy_at: Some(Timestamp::now()),
            change_log: ChangeLog::default(),
        }
    }

    /// Returns the content that an assignment asks for, unless the workload already has it.
    fn pending_change(&self, spec: &RolloutAssignmentSpec, first: Option<&crds::Manifest>) -> Option<Content> {
        if !matches!(spec.intent, Intent::Apply | Intent::Rollback) {
            return None;
        }
        let mut content = Content::assigned(spec, first);
        if let Some((_, version)) = self.snapshots.iter().find(|(id, _)| Some(id) == content.snapshot.as_ref()) {
            content.version.clone_from(version);
        }
        (content.images != self.content.images || content.snapshot != self.content.snapshot).then_some(content)
    }

    fn is_repeated_update(&self, spec: &RolloutAssignmentSpec, is_change: bool) -> bool {
        let is_copy = || RolloutAssignmentSpec { fence: self.spec.fence, ..spec.clone() } == self.spec;
        self.applied.as_ref().is_some_and(|(revision, run)| {
            *revision == spec.revision && (is_change || *run != spec.rollout.run || is_copy())
        })
    }

    /// Stores an assignment. As in a real agent, the applied hash lasts until the revision changes or is withdrawn.
    fn set_assignment(&mut self, spec: RolloutAssignmentSpec) {
        let is_same_revision = self.spec.rollout.uid == spec.rollout.uid && self.spec.revision == spec.revision;
        if matches!(spec.intent, Intent::Apply | Intent::Rollback) {
            self.applied_hash = spec.content_hash();
        } else if !is_same_revision || self.spec.intent == Intent::Withdraw {
            self.applied_hash = None;
        }
        self.spec = spec;
    }

    fn finish_change(&mut self, outcome: ChangeOutcome) {
        let version = self.change_log.next_version(Timestamp::now().as_millisecond());
        if let Some(entry) =
            self.change_log.entries.last_mut().filter(|entry| entry.outcome == ChangeOutcome::Progressing)
        {
            (entry.outcome, entry.updated_at) = (outcome, version);
        }
    }

    fn advance_sequence(&mut self) {
        self.changed_at = Timestamp::now();
        self.sequence = self.changed_at.as_millisecond().max(self.sequence + 1);
    }

    fn status(&self) -> RolloutAssignmentStatus {
        let (spec, healthy, pods) = (&self.spec, self.healthy_at.is_some(), i32::from(PODS));
        let outcome = match spec.intent {
            Intent::Observe => ReportOutcome::Observed,
            Intent::Withdraw => ReportOutcome::Withdrawn,
            Intent::Apply | Intent::Rollback if healthy => ReportOutcome::Healthy,
            Intent::Apply | Intent::Rollback => ReportOutcome::Progressing,
        };
        let is_applied = matches!(spec.intent, Intent::Apply | Intent::Rollback);
        let updated = if healthy { pods } else { 1 };
        RolloutAssignmentStatus {
            fence: spec.fence,
            sequence: self.sequence,
            outcome,
            applied_hash: self.applied_hash.clone(),
            workload: Some(WorkloadObservation {
                uid: self.uid.clone(),
                generation: self.generation,
                observed_generation: self.generation,
                images: self.content.images.clone().into(),
                desired: pods,
                updated,
                ready: pods,
                available: pods,
                healthy,
                serving: healthy && spec.manifests.is_some(),
                snapshot: self.content.snapshot.clone(),
                ..WorkloadObservation::default()
            }),
            message: format!("Simulated workload {}: {updated} of {pods} pods updated", spec.rollout.name),
            changed_at: Some(Time(self.changed_at)),
            healthy_at: self.healthy_at.filter(|_| is_applied).map(Time),
            change_log: self.change_log.clone(),
            ..RolloutAssignmentStatus::default()
        }
    }
}

/// The state of one fake, which outlives its connections.
pub(super) struct FakeCluster {
    pub member: String,
    pub ledger: Arc<Ledger>,
    traffic: Option<Arc<Traffic>>,
    workloads: BTreeMap<String, Box<Workload>>,
    /// When each slow workload becomes healthy.
    ready_at: BTreeMap<String, Instant>,
    /// Rollouts whose latest report the hub has not acknowledged.
    unreported: BTreeSet<String>,
}

impl FakeCluster {
    pub fn new(member: String, ledger: Arc<Ledger>, traffic: Option<Arc<Traffic>>) -> Self {
        let (workloads, ready_at, unreported) = Default::default();
        let cluster = Self { member, ledger, traffic, workloads, ready_at, unreported };
        cluster.publish_traffic();
        cluster
    }

    /// Carries out an assignment, unless it is a duplicate or stale.
    pub fn accept(&mut self, spec: RolloutAssignmentSpec, first: Option<&crds::Manifest>, behavior: Behavior) {
        let name = spec.rollout.name.clone();
        if let Some(known) = self.workloads.get(&name).filter(|known| known.spec.fence >= spec.fence) {
            self.ledger.anomalies.lock().stale_assignments += usize::from(known.spec.fence > spec.fence);
            return;
        }
        self.ledger.record_assignment(&spec);
        let workload = self.workloads.entry(name.clone()).or_insert_with(|| {
            self.ledger.record_version(&name, None, INITIAL_VERSION);
            Box::new(Workload::new(&spec))
        });
        let change = workload.pending_change(&spec, first);
        if spec.intent == Intent::Apply {
            let is_repeated = workload.is_repeated_update(&spec, change.is_some());
            self.ledger.anomalies.lock().updated_twice += usize::from(is_repeated);
            workload.applied = Some((spec.revision.clone(), spec.rollout.run));
        }
        if let Some(content) = change {
            self.ledger.record_version(&name, Some(&workload.content.version), &content.version);
            if spec.intent == Intent::Apply && (behavior.fail || content.version.starts_with("never-ready")) {
                self.ready_at.remove(&name);
            } else {
                self.ready_at
                    .insert(name.clone(), Instant::now() + Duration::from_millis(behavior.delay_millis.into()));
            }
            let kind = if spec.intent == Intent::Apply { ChangeKind::Update } else { ChangeKind::Rollback };
            let summary = format!("Simulated workload {name}: {} (was {})", content.version, workload.content.version);
            workload.finish_change(ChangeOutcome::Interrupted);
            workload.change_log.entries.reserve_exact(1);
            workload.change_log.push(&spec, kind, &summary, Timestamp::now().as_millisecond());
            let before = std::mem::replace(&mut workload.content, content);
            workload.snapshots.extend(before.snapshot.map(|id| (id, before.version)));
            workload.generation += 1;
            workload.healthy_at = None;
        }
        workload.set_assignment(spec);
        workload.advance_sequence();
        self.unreported.insert(name);
        if !behavior.frozen_traffic {
            self.publish_traffic();
        }
    }

    /// Makes the workloads healthy whose delay has passed, and returns when the next one is due.
    pub fn finish_updates(&mut self) -> Option<Instant> {
        let now = Instant::now();
        for (name, _) in self.ready_at.extract_if(.., |_, at| *at <= now) {
            if let Some(workload) = self.workloads.get_mut(&name) {
                workload.advance_sequence();
                workload.healthy_at = Some(workload.changed_at);
                workload.finish_change(ChangeOutcome::Healthy);
                self.unreported.insert(name);
            }
        }
        self.ready_at.values().min().copied()
    }

    /// Returns the images of a workload by container.
    pub fn images_of(&self, name: &str) -> BTreeMap<String, String> {
        let known = self.workloads.values().find(|one| one.spec.workload.as_ref().is_some_and(|own| own.name == name));
        let initial = || [("app".to_owned(), samples::image(name, INITIAL_VERSION))].into();
        known.map_or_else(initial, |workload| workload.content.images.clone())
    }

    /// Answers the query of a plan. Every workload exists, and every manifest is allowed.
    pub fn check_payload(&self, query: &PayloadQuery) -> PayloadFinding {
        match query {
            PayloadQuery::Manifests(_) => PayloadFinding::Allowed,
            PayloadQuery::Images { object, .. } | PayloadQuery::Fields { object, .. } => {
                let containers = self.images_of(&object.name).into_keys().collect();
                PayloadFinding::Found { containers, release: None, conflict: None, obstacle: None }
            }
        }
    }

    pub fn pending_reports(&self, limit: usize) -> Vec<Report> {
        let workloads = self.unreported.iter().take(limit).filter_map(|name| self.workloads.get(name));
        workloads.map(|workload| Report::new(&workload.spec, workload.status())).collect()
    }

    /// Marks reports as sent, unless their workload has changed since.
    pub fn acknowledge(&mut self, reports: &[Report]) {
        for Report { rollout, status, .. } in reports {
            if self.workloads.get(rollout).is_some_and(|workload| workload.sequence == status.sequence) {
                self.unreported.remove(rollout);
            }
        }
    }

    /// Queues the report of every assignment, as an agent does after it connects.
    pub fn resend_reports(&mut self) {
        let names: Vec<String> = self.assigned().map(|workload| workload.spec.rollout.name.clone()).collect();
        self.unreported.extend(names);
    }

    /// Returns the requests that upload all assignments.
    pub fn uploads(&self) -> Vec<Upload> {
        let highest_fence = self.workloads.values().map(|workload| workload.spec.fence).max().unwrap_or_default();
        let upload =
            |assignments, complete| Upload { member: self.member.clone(), highest_fence, assignments, complete };
        let pages = self.assigned().map(|workload| {
            let object = RolloutAssignment::new(&workload.spec.rollout.name, workload.spec.clone());
            upload(vec![RolloutAssignment { status: Some(workload.status()), ..object }], false)
        });
        pages.chain([upload(Vec::new(), true)]).collect()
    }

    fn assigned(&self) -> impl Iterator<Item = &Workload> {
        self.workloads.values().map(Box::as_ref).filter(|workload| workload.spec.intent != Intent::Withdraw)
    }

    /// Registers the pods of `checkout` and of every rollout's workload with the traffic simulator.
    fn publish_traffic(&self) {
        let Some(traffic) = &self.traffic else { return };
        let known = self.workloads.values().filter_map(|workload| {
            Some((workload.spec.workload.as_ref()?.name.as_str(), workload.content.version.as_str()))
        });
        let versions = [("checkout", INITIAL_VERSION)].into_iter().chain(known);
        let pods = versions.map(|(name, version)| simulated_deployment(name, version));
        traffic.set_pods(&self.member, pods.collect());
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn applied_hash_carries_over_within_a_revision() {
        let mut cluster = FakeCluster::new("east".to_owned(), Arc::default(), None);
        for (generation, intent, revision, has_hash) in
            [(1, "Observe", "a", false), (2, "Apply", "a", true), (3, "Observe", "a", true), (4, "Observe", "b", false)]
        {
            let spec = json!({
                "member": "east", "rollout": {"name": "checkout", "uid": "u", "run": 1}, "revision": revision,
                "intent": intent, "fence": {"epoch": 1, "generation": generation}, "deadlineSeconds": 600,
                "workload": {"kind": "Deployment", "namespace": "shop", "name": "checkout", "images": {"app": "shop:v2"}},
            });
            cluster.accept(serde_json::from_value(spec).unwrap(), None, Behavior::default());
            assert_eq!(cluster.pending_reports(1)[0].status.applied_hash.is_some(), has_hash, "{generation}");
        }
    }
}
