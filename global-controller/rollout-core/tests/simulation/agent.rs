//! Simulated agents and the workloads that they report on.

use std::collections::BTreeMap;

use crds::{
    CanaryPods, Cause, Fence, IntOrPercent, Intent, MeasuredWorkload, OnDeadline, OnDrift, PodCanarySupport, PodGroup,
    ReportOutcome, RevisionPods, RolloutAssignment, RolloutAssignmentSpec, RolloutAssignmentStatus,
    WorkloadObservation, images_hash, short_sha256,
};
use rollout_core::MemberName;

use super::Simulation;

type Images = BTreeMap<String, String>;

/// A Deployment's rolling update that is held at a pod limit.
#[derive(Clone, Debug)]
pub struct HeldUpdate {
    pub limit: IntOrPercent,
    /// The number of canary pods. They run in addition to the desired number of old pods.
    pub new_pods: i32,
    /// The images of the old pods.
    pub old_images: Option<Images>,
    /// Hash of the manifests that the old pods were created from.
    pub old_objects: String,
    /// Whether the member that applied it has been deleted.
    pub is_orphaned: bool,
}

/// A Deployment's rolling update that takes `Agent::update_seconds`.
#[derive(Clone, Debug)]
pub struct RollingUpdate {
    pub old_images: Option<Images>,
    seconds: i64,
}

impl RollingUpdate {
    /// Returns the share of the pods that have been replaced.
    pub fn share(&self, agent: &Agent) -> f64 {
        let replaced = self.seconds * i64::from(agent.desired) / agent.update_seconds;
        f64::from(i32::try_from(replaced).unwrap()) / f64::from(agent.desired)
    }
}

/// One member's workload and agent state.
#[derive(Clone, Debug)]
#[allow(clippy::struct_excessive_bools)] // The flags are independent of each other.
pub struct Agent {
    /// The images of all containers of the workload, or `None` if the workload does not exist.
    pub live_images: Option<Images>,
    /// Hash of the applied manifests. Empty if none of the objects exist.
    pub objects: String,
    /// The agent's snapshots of earlier objects: their hash by snapshot name.
    snapshots: BTreeMap<String, String>,
    /// UID of the workload.
    pub uid: String,
    /// Whether the workload's status is healthy.
    pub healthy: bool,
    /// Desired number of pods.
    pub desired: i32,
    /// Whether the workload is a `StatefulSet`. Its canary is the pod 1, and the pod 0 stands for all others.
    pub is_stateful: bool,
    /// Whether replaced pods keep serving for longer than the default grace period.
    pub drains_slowly: bool,
    /// How long it takes to replace all pods, one by one. Pod canaries and rollbacks take no time.
    pub update_seconds: i64,
    /// Set meanwhile.
    pub rolling: Option<RollingUpdate>,
    /// Whether most pods stay available meanwhile, unlike with the `Recreate` strategy.
    pub keeps_capacity: bool,
    /// Whether a partition keeps old pods of the workload running.
    pub partial: bool,
    /// The pod canary. While it is set, only the new pods run `live_images` and `objects`.
    pub held: Option<HeldUpdate>,
    /// What the agent reports before an update that replaces pods.
    pub pod_canary_support: PodCanarySupport,
    /// The state of the pods that the agent reports while the workload is unhealthy.
    pub pod_state: Option<crds::PodState>,
    /// The number of recent crashes that the agent reports.
    pub recent_crash: Option<i32>,
    /// The build that an update pulls, if the runtime reports one.
    pub pulled: Option<crds::ImageBuild>,
    /// The namespaces that Argo CD or Flux deploys to.
    pub target_namespaces: Vec<String>,
    /// Whether the member has an object that the revision drops, and that the agent deletes only with permission.
    pub has_dropped_service: bool,
    /// Whether every payload applied to this member stays unhealthy.
    pub never_healthy: bool,
    /// Whether someone has undone the update, until the next assignment of another intent.
    pub is_undone: bool,
    /// The cause that the agent reports while the workload is unhealthy.
    pub cause: Option<String>,
    /// The reason why the agent could not roll back the payload.
    pub rollback_rejection: Option<String>,
    /// The agent's local object: its current assignment and its latest report.
    pub assignment: Option<RolloutAssignment>,
    /// The assignment that the agent reverted on its own after the progress deadline.
    reverted: Option<RolloutAssignmentSpec>,
    /// The fence and content hash of the last apply.
    applied: Option<(Fence, String)>,
    /// The workload's images and the objects right after the last apply.
    left_behind: Option<(Option<Images>, String)>,
    /// The fence under which the assignment first arrived. Fields other than the payload may have changed since.
    first_fence: Fence,
    sequence: i64,
}

impl Default for Agent {
    fn default() -> Self {
        Self {
            live_images: Some(images("v1")),
            objects: String::new(),
            snapshots: BTreeMap::new(),
            uid: "w1".to_owned(),
            healthy: true,
            desired: 2,
            is_stateful: false,
            drains_slowly: false,
            update_seconds: 0,
            rolling: None,
            keeps_capacity: true,
            partial: false,
            held: None,
            pod_canary_support: PodCanarySupport::default(),
            pod_state: None,
            recent_crash: None,
            pulled: None,
            target_namespaces: Vec::new(),
            has_dropped_service: false,
            never_healthy: false,
            is_undone: false,
            cause: None,
            rollback_rejection: None,
            assignment: None,
            reverted: None,
            applied: None,
            left_behind: None,
            first_fence: Fence::default(),
            sequence: 0,
        }
    }
}

/// Returns the image map with `shop:<tag>` for the container `app`.
pub fn images(tag: &str) -> Images {
    BTreeMap::from([("app".to_owned(), format!("shop:{tag}"))])
}

/// Returns the tag of the container `app`, or an empty string.
pub fn tag_of(images: Option<&Images>) -> &str {
    images.and_then(|images| images.get("app")?.strip_prefix("shop:")).unwrap_or_default()
}

fn deployment() -> MeasuredWorkload {
    MeasuredWorkload { kind: "Deployment".into(), namespace: "shop".into(), name: "checkout".into() }
}

/// Returns a group of pods. The image tag or the hash of the manifests stands in for their template hash.
fn pod_group(count: i32, images: Option<&Images>, objects: &str) -> PodGroup {
    let id = if objects.is_empty() { tag_of(images) } else { objects };
    PodGroup { count, ids: vec![format!("{id:.10}")] }
}

/// Returns the images that an agent sets for an assignment, as `cluster-agent` does.
fn desired_images(spec: &RolloutAssignmentSpec) -> Images {
    let named = spec.images();
    match (spec.intent, &spec.previous) {
        (Intent::Rollback, Some(previous)) => {
            let restored = previous.images.iter().filter(|(container, _)| named.contains_key(*container));
            restored.map(|(container, image)| (container.clone(), image.clone())).collect()
        }
        _ => named.clone(),
    }
}

/// Returns the images that the agent has set when it reports `outcome`.
fn images_after(spec: &RolloutAssignmentSpec, outcome: ReportOutcome) -> Option<Images> {
    match outcome {
        ReportOutcome::Progressing | ReportOutcome::UpdateBlocked | ReportOutcome::Healthy => {
            Some(desired_images(spec))
        }
        ReportOutcome::Reverted => {
            Some(desired_images(&RolloutAssignmentSpec { intent: Intent::Rollback, ..spec.clone() }))
        }
        _ => None,
    }
}

/// Returns the snapshot name for a set of objects.
fn snapshot_name(objects: &str) -> String {
    short_sha256(&format!("objects {objects}"))
}

/// Returns true if pods with one of the images never become ready.
fn is_bad(images: &Images) -> bool {
    images.values().any(|image| image.contains("bad"))
}

impl Simulation {
    /// Reports `outcome` for the member's committed assignment, regardless of its intent. `Progressing`,
    /// `UpdateBlocked` and `Healthy` also set the assigned images.
    pub fn send_report(&mut self, member: &str, outcome: ReportOutcome) {
        self.send_report_with_message(member, outcome, "");
    }

    pub fn send_report_with_message(&mut self, member: &str, outcome: ReportOutcome, message: &str) {
        let spec = self.assignments[member].spec.clone();
        let agent = self.agents.get_mut(member).expect("the member has an agent");
        agent.first_fence = agent.first_fence(&spec);
        agent.is_undone &= spec.intent == Intent::Apply;
        if let Some(images) = images_after(&spec, outcome) {
            agent.apply_payload(&spec, images, outcome);
            agent.left_behind = Some((agent.live_images.clone(), agent.objects.clone()));
            agent.healthy = !matches!(outcome, ReportOutcome::Progressing | ReportOutcome::UpdateBlocked);
        }
        agent.has_dropped_service &= !spec.manifests.as_ref().is_some_and(|manifests| manifests.delete_deferred);
        if outcome == ReportOutcome::Withdrawn {
            agent.held.take_if(|held| spec.previous.is_some() || !held.is_orphaned);
        }
        let report = agent.build_report(&spec, outcome, message);
        let mut local = RolloutAssignment::new("checkout", spec);
        local.status = Some(report.clone());
        agent.assignment = (outcome != ReportOutcome::Withdrawn).then_some(local);
        if let Some(workload) = &report.workload {
            self.hash_names.insert(images_hash(&workload.images), super::render::images_text(&workload.images));
        }
        self.reports.insert(member.into(), report);
    }

    pub fn send_reports(&mut self, members: &[impl AsRef<str>], outcome: ReportOutcome) {
        for member in members {
            self.send_report(member.as_ref(), outcome);
        }
    }

    /// Reports these members as observed and decides, which assigns Apply to as many as the limits allow. Returns the
    /// commands of that decision.
    pub fn observe_and_assign(&mut self, members: &[impl AsRef<str>]) -> Vec<String> {
        self.decide();
        self.send_reports(members, ReportOutcome::Observed);
        self.decide_commands()
    }

    /// Makes the agent carry out its assignment and report. Returns true if the report changed.
    pub fn reconcile_agent(&mut self, member: &str) -> bool {
        let acting = self.hub.member.as_ref().map(|hub| &hub.info).or(self.members.get(member));
        let reachable =
            acting.is_some_and(|info| info.uploaded && info.reachable == rollout_core::Reachability::Reachable);
        let Some(assignment) = self.assignments.get(member).filter(|_| reachable) else { return false };
        let spec = assignment.spec.clone();
        if self.is_withheld(&spec) {
            return false;
        }
        let outcome = self.agents[member].outcome(&spec);
        let unchanged = self.reports.get(member).is_some_and(|report| {
            let agent = &self.agents[member];
            report.fence == spec.fence
                && report.outcome == outcome
                && report.workload.as_ref().map(|workload| &*workload.images) == agent.images(&spec).as_ref()
                && report.workload.as_ref().is_none_or(|workload| workload.desired == agent.reported_pods())
                && report.workload.as_ref().is_none_or(|one| one.revision_pods == agent.revision_pods(&spec, outcome))
        });
        if !unchanged {
            self.send_report(member, outcome);
        }
        !unchanged
    }

    /// Returns true if the agent does not have the assignment, and a policy keeps the hub from sending it.
    fn is_withheld(&self, assignment: &RolloutAssignmentSpec) -> bool {
        let name = &assignment.member;
        let delivery =
            rollout_core::Delivery { assignment, report: self.reports.get(name.as_str()), state: &self.state };
        self.agents[name].assignment.as_ref().is_none_or(|local| local.spec.fence != assignment.fence)
            && delivery.starts_update()
            && self
                .members
                .get(name.as_str())
                .is_some_and(|member| delivery.is_blocked(&self.hub.policies, member.clone(), self.now))
    }

    /// Expires the progress deadline on the agent's own clock, whether or not the member is reachable. The agent
    /// reverts unless the workload is healthy or the assignment says to hold.
    pub fn expire_agent_deadline(&mut self, member: &str) {
        let Some(assignment) = self.assignments.get(member) else { return };
        let spec = assignment.spec.clone();
        let agent = self.agents.get_mut(member).expect("the member has an agent");
        let applied = agent.applied.as_ref().is_some_and(|(fence, _)| *fence == spec.fence);
        let healthy = agent.outcome(&spec) == ReportOutcome::Healthy;
        if spec.intent == Intent::Apply && spec.on_deadline == OnDeadline::Rollback && applied && !healthy {
            let images = images_after(&spec, ReportOutcome::Reverted).expect("the assignment has a previous state");
            agent.apply_payload(&spec, images, ReportOutcome::Reverted);
            agent.left_behind = Some((agent.live_images.clone(), agent.objects.clone()));
            agent.reverted = Some(spec.clone());
            let report = agent.build_report(&spec, ReportOutcome::Reverted, "");
            if let Some(local) = agent.assignment.as_mut() {
                local.status = Some(report);
            }
            agent.healthy = true;
        }
    }

    /// Returns a member to its previous images, as `kubectl rollout undo` does.
    pub fn undo_by_hand(&mut self, member: &str) {
        let previous = self.assignments[member].spec.previous.clone().expect("the member was updated");
        let agent = self.agents.get_mut(member).expect("the member has an agent");
        agent.live_images = Some(previous.images.into_inner());
        agent.held = None;
        agent.is_undone = true;
        self.send_report_with_message(member, ReportOutcome::Undone, "kubectl set app to shop:v1 instead of shop:v2");
    }

    /// Makes all reachable agents carry out their assignments. Returns true if any report changed.
    pub fn reconcile_agents(&mut self) -> bool {
        let members: Vec<MemberName> = self.assignments.keys().cloned().collect();
        let changed = members.iter().filter(|member| self.reconcile_agent(member)).count();
        changed > 0
    }
}

impl Agent {
    /// Returns true if the agent has ever applied anything.
    pub fn has_applied(&self) -> bool {
        self.applied.is_some()
    }

    /// Returns true if someone else has changed the member since the agent's last apply.
    pub fn is_changed_by_hand(&self) -> bool {
        self.left_behind
            .as_ref()
            .is_some_and(|(images, objects)| (images, objects) != (&self.live_images, &self.objects))
    }

    /// Returns true if the assignment has an inherited previous state that is no longer valid.
    fn has_outdated_previous(&self, spec: &RolloutAssignmentSpec) -> bool {
        if spec.previous.is_none() || spec.inherited.is_none() {
            return false;
        }
        !self.runs_previous(spec) && (self.left_behind.is_none() || self.is_changed_by_hand())
    }

    /// Returns true if the member has the previous state of the assignment.
    fn runs_previous(&self, spec: &RolloutAssignmentSpec) -> bool {
        let Some(previous) = spec.previous.as_ref() else { return false };
        match &previous.snapshot {
            Some(snapshot) => *snapshot == snapshot_name(&self.objects),
            None => self.live_images.as_ref() == Some(&previous.images),
        }
    }

    /// Returns the hash to report. As in `cluster-agent`, it carries over to later fences of the same rollout UID and
    /// revision, until an observation finds the update undone.
    fn applied_hash(&self, spec: &RolloutAssignmentSpec) -> Option<String> {
        if let Some((_, hash)) = self.applied.as_ref().filter(|(fence, _)| *fence == spec.fence) {
            return Some(hash.clone());
        }
        let local = self.assignment.as_ref()?;
        if local.spec.rollout.uid != spec.rollout.uid || local.spec.revision != spec.revision {
            return None;
        }
        let last = local.status.as_ref()?;
        let is_undone =
            self.is_changed_by_hand() && (last.outcome == ReportOutcome::Undone || self.runs_previous(spec));
        if spec.intent == Intent::Observe && is_undone && last.applied_hash == spec.content_hash() {
            return None;
        }
        last.applied_hash.clone()
    }

    /// Returns the outcome that a correct agent reports after carrying out `spec`.
    fn outcome(&self, spec: &RolloutAssignmentSpec) -> ReportOutcome {
        let desired = desired_images(spec);
        let (in_sync, started, expected) = if spec.manifests.is_some() {
            self.compare_objects(spec)
        } else {
            let Some(live_images) = &self.live_images else {
                return if spec.intent == Intent::Withdraw {
                    ReportOutcome::Withdrawn
                } else {
                    ReportOutcome::WorkloadMissing
                };
            };
            let in_sync = desired.iter().all(|(container, image)| live_images.get(container) == Some(image));
            (
                in_sync,
                self.has_set_images(spec, &desired),
                spec.expected_hash.as_ref() == Some(&images_hash(live_images)),
            )
        };
        match spec.intent {
            Intent::Observe => ReportOutcome::Observed,
            Intent::Withdraw => ReportOutcome::Withdrawn,
            Intent::Rollback if !started && self.has_outdated_previous(spec) => ReportOutcome::PreviousChanged,
            Intent::Apply | Intent::Rollback if spec.on_drift == OnDrift::Report && !in_sync => ReportOutcome::Drifted,
            Intent::Apply if self.has_reverted(spec) => ReportOutcome::Reverted,
            Intent::Apply if self.is_undone => ReportOutcome::Undone,
            Intent::Apply if !(started || in_sync || expected) => ReportOutcome::PreviousChanged,
            Intent::Apply if self.never_healthy || self.rolling.is_some() || self.starts_rolling(spec) => {
                ReportOutcome::Progressing
            }
            Intent::Apply | Intent::Rollback if is_bad(&desired) => ReportOutcome::Progressing,
            Intent::Apply | Intent::Rollback => ReportOutcome::Healthy,
        }
    }

    /// Returns whether the member's objects match the assignment, whether the agent has started applying it, and
    /// whether they match the expected hash.
    fn compare_objects(&self, spec: &RolloutAssignmentSpec) -> (bool, bool, bool) {
        let desired = spec.content_hash().expect("the assignment has manifests");
        let in_sync = if spec.intent == Intent::Rollback {
            snapshot_name(&self.objects) == desired
        } else {
            self.objects == desired
        };
        let started =
            self.applied.as_ref().is_some_and(|(fence, hash)| *fence >= self.first_fence(spec) && *hash == desired);
        (in_sync, started, spec.expected_hash.as_ref() == Some(&snapshot_name(&self.objects)))
    }

    /// Returns the images that the agent reports for this assignment.
    fn images(&self, spec: &RolloutAssignmentSpec) -> Option<Images> {
        if spec.manifests.is_some() { Some(Images::new()) } else { self.live_images.clone() }
    }

    /// Returns true if the assignment would replace existing pods, or an update is already held.
    fn replaces_pods(&self, spec: &RolloutAssignmentSpec) -> bool {
        let differs = match &spec.manifests {
            Some(manifests) => !self.objects.is_empty() && self.objects != manifests.hash,
            None => self
                .live_images
                .as_ref()
                .is_some_and(|live| spec.images().iter().any(|(container, image)| live.get(container) != Some(image))),
        };
        self.held.is_some() || (self.desired > 0 && differs)
    }

    fn starts_rolling(&self, spec: &RolloutAssignmentSpec) -> bool {
        self.update_seconds > 0 && spec.intent == Intent::Apply && spec.pod_limit.is_none() && self.replaces_pods(spec)
    }

    /// Lets a rolling update go on for some seconds.
    pub fn roll(&mut self, seconds: i64) {
        self.rolling.take_if(|rolling| {
            rolling.seconds += seconds;
            rolling.seconds >= self.update_seconds
        });
    }

    pub fn has_finished_rolling(&self) -> bool {
        self.update_seconds > 0 && self.rolling.is_none() && !self.healthy
    }

    /// Returns what is held after the agent has written `spec`.
    fn plan_hold(&self, spec: &RolloutAssignmentSpec, outcome: ReportOutcome) -> Option<HeldUpdate> {
        let limit = spec.pod_limit.as_ref()?.pods;
        if spec.intent != Intent::Apply || outcome == ReportOutcome::Reverted || !self.replaces_pods(spec) {
            return None;
        }
        let replicas = usize::try_from(self.desired).unwrap();
        let new_pods = i32::try_from(limit.resolve_ceil(replicas).min(replicas)).unwrap();
        Some(match self.held.clone() {
            // A lower `maxSurge` removes no pod.
            Some(held) => HeldUpdate { limit, new_pods: new_pods.max(held.new_pods), is_orphaned: false, ..held },
            None => HeldUpdate {
                limit,
                new_pods,
                old_images: self.live_images.clone(),
                old_objects: self.objects.clone(),
                is_orphaned: false,
            },
        })
    }

    /// Returns the new and the old pods of a held update.
    pub fn canary(&self) -> Option<CanaryPods> {
        let held = self.held.as_ref()?;
        if self.is_stateful {
            return Some(CanaryPods {
                workload: MeasuredWorkload {
                    kind: "StatefulSet".into(),
                    namespace: "shop".into(),
                    name: "checkout".into(),
                },
                replicas: self.desired,
                new: PodGroup { count: 1, ids: vec!["1".to_owned()] },
                old: PodGroup { count: self.desired - 1, ids: vec!["0".to_owned()] },
            });
        }
        Some(CanaryPods {
            workload: deployment(),
            replicas: self.desired,
            new: pod_group(held.new_pods, self.live_images.as_ref(), &self.objects),
            old: pod_group(self.desired, held.old_images.as_ref(), &held.old_objects),
        })
    }

    /// Returns the pods that do not drain, once the update has been healthy.
    fn revision_pods(&self, spec: &RolloutAssignmentSpec, outcome: ReportOutcome) -> Vec<RevisionPods> {
        if !self.drains_slowly || self.is_stateful || spec.intent != Intent::Apply {
            return Vec::new();
        }
        match outcome {
            ReportOutcome::Healthy => {
                let mut templates = pod_group(self.desired, self.live_images.as_ref(), &self.objects).ids;
                templates.extend(self.canary().into_iter().flat_map(|canary| canary.old.ids));
                vec![RevisionPods { workload: deployment(), templates }]
            }
            ReportOutcome::Progressing => {
                let local = self.assignment.as_ref().filter(|local| local.spec.fence == spec.fence);
                let observed = local.and_then(|local| local.status.as_ref()?.workload.as_ref());
                observed.map(|observed| observed.revision_pods.clone()).unwrap_or_default()
            }
            _ => Vec::new(),
        }
    }

    /// Returns the number of pods that a report covers.
    fn reported_pods(&self) -> i32 {
        self.held.as_ref().map_or(self.desired, |held| held.new_pods)
    }

    /// Sets the images or applies the manifests.
    fn apply_payload(&mut self, spec: &RolloutAssignmentSpec, images: Images, outcome: ReportOutcome) {
        if self.starts_rolling(spec) {
            let old_images = self.held.as_ref().map_or(&self.live_images, |held| &held.old_images).clone();
            self.rolling = Some(RollingUpdate { old_images, seconds: 0 });
        }
        self.rolling.take_if(|_| spec.intent != Intent::Apply || outcome == ReportOutcome::Reverted);
        self.held = self.plan_hold(spec, outcome);
        let Some(hash) = spec.content_hash().filter(|_| spec.manifests.is_some()) else {
            return self.set_images(spec.fence, images);
        };
        let restored = match outcome {
            ReportOutcome::Reverted => spec.previous.as_ref().and_then(|previous| previous.snapshot.clone()),
            _ => (spec.intent == Intent::Rollback).then(|| hash.clone()),
        };
        if let Some(restored) = restored {
            if restored != snapshot_name(&self.objects) {
                self.objects = self.snapshots.get(&restored).expect("the agent has the snapshot").clone();
            }
            self.applied = Some((spec.fence, restored));
            return;
        }
        self.snapshots.insert(snapshot_name(&self.objects), self.objects.clone());
        // The real agent keeps only one.
        self.snapshots
            .retain(|name, _| spec.previous.as_ref().is_some_and(|previous| previous.snapshot.as_ref() == Some(name)));
        self.objects.clone_from(&hash);
        self.applied = Some((spec.fence, hash));
    }

    /// Returns true if the agent has set these images for this assignment, or for an equivalent one with an earlier
    /// fence.
    fn has_set_images(&self, spec: &RolloutAssignmentSpec, desired: &Images) -> bool {
        let first_fence = self.first_fence(spec);
        self.applied.as_ref().is_some_and(|(fence, hash)| {
            *fence == spec.fence || (*fence >= first_fence && *hash == images_hash(desired))
        })
    }

    /// Returns the fence under which the agent first received this assignment.
    fn first_fence(&self, spec: &RolloutAssignmentSpec) -> Fence {
        let same = |current: &RolloutAssignment| {
            let current = &current.spec;
            current.intent == spec.intent && current.rollout == spec.rollout && current.revision == spec.revision
        };
        if self.assignment.as_ref().is_some_and(same) { self.first_fence } else { spec.fence }
    }

    /// Returns true if the agent has reverted this assignment. The same assignment in a later epoch is not a new
    /// attempt.
    fn has_reverted(&self, spec: &RolloutAssignmentSpec) -> bool {
        self.reverted.as_ref().is_some_and(|reverted| {
            let same = reverted.rollout == spec.rollout && reverted.revision == spec.revision;
            reverted.fence == spec.fence || (same && reverted.fence.epoch < spec.fence.epoch)
        })
    }

    fn set_images(&mut self, fence: Fence, images: Images) {
        self.applied = Some((fence, images_hash(&images)));
        self.live_images.get_or_insert_default().extend(images);
    }

    fn build_report(
        &mut self,
        spec: &RolloutAssignmentSpec,
        outcome: ReportOutcome,
        message: &str,
    ) -> RolloutAssignmentStatus {
        self.sequence += 1;
        let observation = |images: &Images| WorkloadObservation {
            uid: self.uid.clone(),
            generation: 7,
            observed_generation: 7,
            images: images.clone().into(),
            rewritten: Images::new(),
            builds: self.pulled.iter().filter(|_| spec.intent == Intent::Apply && !spec.accepted).cloned().collect(),
            desired: self.reported_pods(),
            updated: self.reported_pods(),
            ready: self.reported_pods(),
            available: self.reported_pods(),
            pod_canary_support: (outcome == ReportOutcome::Observed && self.replaces_pods(spec))
                .then(|| Box::new(self.pod_canary_support.clone())),
            canaries: self.canary().into_iter().collect(),
            revision_pods: self.revision_pods(spec, outcome),
            healthy: self.healthy,
            serving: self.healthy,
            keeps_capacity: self.rolling.is_some() && self.keeps_capacity,
            partial: self.healthy && self.partial,
            pod_state: self.pod_state.filter(|_| !self.healthy),
            recent_crash: self
                .recent_crash
                .map(|count| Box::new(crds::RecentCrash { count, message: "exit code 2".to_owned() })),
            has_deferred_deletions: self.has_dropped_service && spec.intent == Intent::Apply,
            target_namespaces: self.target_namespaces.clone(),
            snapshot: spec.manifests.is_some().then(|| snapshot_name(&self.objects)),
            matches_payload: spec.manifests.as_ref().is_some_and(|manifests| manifests.hash == self.objects),
            has_handed_over: spec.manifests.as_ref().is_some_and(|manifests| !manifests.hand_over.is_empty()),
            inherits_previous: spec.inherited.is_some() && !self.has_outdated_previous(spec),
            ..WorkloadObservation::default()
        };
        RolloutAssignmentStatus {
            fence: spec.fence,
            sequence: self.sequence,
            outcome,
            applied_hash: self.applied_hash(spec),
            workload: self.images(spec).as_ref().filter(|_| outcome != ReportOutcome::WorkloadMissing).map(observation),
            message: message.to_owned(),
            rollback_rejection: self.rollback_rejection.clone(),
            cause: self.cause.clone().map(|message| Cause {
                message,
                since: crds::time_from_millis(0),
                partially_applied: false,
                outage: false,
                evidence: None,
            }),
            ..RolloutAssignmentStatus::default()
        }
    }
}
