//! Drives the real decision core: keeps the rollouts and their records, and commits each decision.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_agent::cluster::assignment::BundledObjects;
use cluster_agent::common::packed::PackedJson;
use crds::{
    ActionKind, ActionTarget, Fence, GateMode, Manifest, Revision, RolloutActionSpec, RolloutAssignmentSpec,
    RolloutAssignmentStatus, Scopes,
};
use rollout_core::{
    ActionInfo, AlertReadings, Claims, Command, Contender, Decider, DesiredState, Evidence, GateSettings, HubInfo,
    Inputs, MemberInfo, MemberMap, Reachability, Recipient, Rollout, RolloutState, RunNumber, SpecHash, Summary,
    Timestamp, dropped_targets, live_targets, reserved_by_older, summarize, targets,
};
use serde_json::json;

use crate::payload::{Payload, Strategy};

/// The names of the rollouts.
pub const ROLLOUTS: [&str; 2] = [MAIN, SECOND];
pub const MAIN: &str = "shop";
pub const SECOND: &str = "tools";
/// The number of decisions after which the hub is considered to never settle.
const MAX_DECISIONS: usize = 100;

#[derive(Clone, Default)]
pub struct Hub {
    pub now: i64,
    pub members: MemberMap<MemberInfo>,
    /// The rollouts in the order of their creation, including deleted ones that still have records.
    pub rollouts: Vec<HubRollout>,
    pub claims: Claims,
    /// The payload and the manifests of every revision that was ever written.
    pub revisions: BTreeMap<Revision, (Arc<Payload>, BundledObjects)>,
    /// Numbers fences, UIDs and actions.
    counter: i64,
    /// The Events that the trace does not have yet.
    pub events: Vec<String>,
    /// Set by a negative control.
    pub hides_recipients: bool,
    /// Whether the user has set `forceConflicts`.
    pub forces_conflicts: bool,
}

#[derive(Clone)]
pub struct HubRollout {
    pub name: &'static str,
    pub spec: Arc<Rollout>,
    pub is_deleted: bool,
    pub is_orphaned: bool,
    pub state: RolloutState,
    pub assignments: MemberMap<RolloutAssignmentSpec>,
    reports: MemberMap<RolloutAssignmentStatus>,
    actions: Vec<ActionInfo>,
    /// When to decide again.
    pub wake_at: Option<i64>,
}

impl HubRollout {
    /// Returns true while the object is on the hub, even if it is terminating.
    pub fn exists(&self) -> bool {
        !(self.is_deleted && self.state.header.finalizer_released)
    }

    pub fn revision(&self) -> &Revision {
        &self.spec.payload.as_ref().unwrap().revision
    }
}

impl Hub {
    pub fn find(&self, name: &str) -> Option<&HubRollout> {
        self.rollouts.iter().find(|rollout| rollout.name == name && rollout.exists())
    }

    fn find_mut(&mut self, name: &str) -> Option<&mut HubRollout> {
        self.rollouts.iter_mut().find(|rollout| rollout.name == name && rollout.exists())
    }

    fn wake_all(&mut self) {
        self.rollouts.iter_mut().for_each(|rollout| rollout.wake_at = Some(0));
    }

    /// Registers a member, or changes its label or reachability.
    pub fn set_member(&mut self, name: &str, is_selected: bool, is_connected: bool) {
        let info = MemberInfo {
            labels: [("env".to_owned(), if is_selected { "prod" } else { "idle" }.to_owned())].into(),
            annotations: BTreeMap::new(),
            reachable: if is_connected { Reachability::Reachable } else { Reachability::Unreachable },
            cordoned: false,
            uploaded: true,
            api_level: crds::AGENT_API_LEVEL,
            problem: None,
            binding: crds::Binding::default(),
            mismatch: None,
            is_leaving: false,
        };
        self.members.insert(name.into(), info);
        self.wake_all();
    }

    /// Creates or updates a rollout, as `kubectl apply` does.
    pub fn apply(&mut self, name: &'static str, payload: &Payload, strategy: Strategy) {
        self.counter += 1;
        let current = self.find(name).map(|rollout| &rollout.spec);
        let metadata = json!({
            "name": name,
            "uid": current.map_or_else(|| format!("uid-{:04}", self.counter), |spec| spec.uid.clone()),
            "generation": current.map_or(1, |spec| spec.generation + 1),
            "creationTimestamp": current.map_or(Timestamp::from_secs(self.now), |spec| spec.created_at).to_time(),
        });
        let mut object = json!({
            "apiVersion": "rollout.example.com/v1alpha1", "kind": "ClusterScopeRollout",
            "metadata": metadata, "spec": payload.to_spec(strategy),
        });
        if self.forces_conflicts {
            object["spec"]["forceConflicts"] = true.into();
        }
        let spec = Arc::new(rollout_core::validate(&serde_json::from_value(object).unwrap()).unwrap());
        let manifests = payload.manifests().into_iter().filter(|_| !payload.is_image).map(Manifest);
        let bundled = manifests.map(|manifest| (manifest.object(), PackedJson::new(manifest.0))).collect();
        self.revisions.insert(spec.payload.as_ref().unwrap().revision.clone(), (Arc::new(payload.clone()), bundled));
        match self.find_mut(name) {
            Some(rollout) => rollout.spec = spec,
            None => self.rollouts.push(HubRollout {
                name,
                state: RolloutState::new(&name.into(), &spec.uid),
                spec,
                is_deleted: false,
                is_orphaned: false,
                assignments: MemberMap::new(),
                reports: MemberMap::new(),
                actions: Vec::new(),
                wake_at: None,
            }),
        }
        self.wake_all();
    }

    pub fn delete(&mut self, name: &str, is_orphaned: bool) {
        let rollout = self.find_mut(name).unwrap();
        rollout.is_deleted = true;
        rollout.is_orphaned = is_orphaned;
        self.wake_all();
    }

    /// Starts the deletion of a `MemberCluster`.
    pub fn mark_leaving(&mut self, name: &str) {
        self.members.get_mut(name).unwrap().is_leaving = true;
        self.wake_all();
    }

    pub fn remove_member(&mut self, name: &str) {
        self.members.remove(name);
        self.wake_all();
    }

    /// Submits an action as the plugin does: only if the status offers it. Returns whether it did.
    pub fn submit(&mut self, name: &str, action: ActionKind) -> bool {
        let Some(rollout) = self.find(name) else { return false };
        let status = self.summarize(rollout).status;
        if !status.available_actions.contains(&action) {
            return false;
        }
        // An inherited rejection can hold a rollout that has no run yet.
        let of_run = status.revision.filter(|_| action != ActionKind::Retry);
        let spec = RolloutActionSpec {
            rollout: ActionTarget { name: name.to_owned(), uid: rollout.spec.uid.clone() },
            run: status.run.max(1),
            stage: status.stage,
            step: status.step,
            revision: of_run.unwrap_or_else(|| rollout.revision().clone()),
            action,
            scopes: Scopes::default(),
            user: "alice".to_owned(),
            reason: "testing".to_owned(),
            effect: String::new(),
        };
        self.counter += 1;
        let action =
            ActionInfo { uid: format!("a{:04}", self.counter), created_at: Timestamp::from_secs(self.now), spec };
        self.find_mut(name).unwrap().actions.push(action);
        self.wake_all();
        true
    }

    /// Stores a report, unless the hub has a newer one. Returns whether it did.
    pub fn report(&mut self, member: &str, uid: &str, status: &RolloutAssignmentStatus) -> bool {
        let Some(rollout) = self.rollouts.iter_mut().find(|rollout| rollout.spec.uid == uid) else { return false };
        let order = |status: &RolloutAssignmentStatus| (status.fence, status.sequence);
        let is_new = rollout.assignments.get(member).is_some()
            && rollout.reports.get(member).is_none_or(|stored| order(stored) < order(status));
        if is_new {
            rollout.reports.insert(member.into(), status.clone());
            rollout.wake_at = Some(0);
        }
        is_new
    }

    /// Decides until nothing changes. Returns false if no decision was due.
    pub fn settle(&mut self) -> bool {
        for count in 0..MAX_DECISIONS {
            let is_due = |rollout: &HubRollout| rollout.wake_at.is_some_and(|at| at <= self.now);
            let Some(index) = self.rollouts.iter().position(is_due) else { return count > 0 };
            self.decide(index);
            self.rollouts.retain(|rollout| !rollout.state.is_fully_deleted());
        }
        panic!("the hub never settles");
    }

    fn decide(&mut self, index: usize) {
        let rollout = &self.rollouts[index];
        let mut inputs = self.inputs(rollout);
        let mut decider = Decider::default();
        let decision = decider.decide(&rollout.state, &inputs);
        assert_eq!(decider.lint(&rollout.state, &decision, &inputs), [""; 0], "the decision fails the lint");
        self.counter += 1;
        inputs.claims = self.claims.clone();
        inputs.apply_commands(&decision.commands, Fence { epoch: 1, generation: self.counter });
        if inputs.claims != self.claims {
            self.claims = inputs.claims;
            self.wake_all();
        }
        let rollout = &mut self.rollouts[index];
        for command in &decision.commands {
            if let Command::EmitEvent { event } = command {
                self.events.push(format!("{}: {}: {}", rollout.name, event.reason, event.message));
            }
        }
        let is_changed = decision.has_more || decision.state != rollout.state;
        let wake_at = decision.wake_at.map(|at| (at.as_millis() + 999) / 1000);
        rollout.wake_at = if is_changed { Some(0) } else { wake_at.map(|at| at.max(self.now + 1)) };
        rollout.actions.retain(|action| decision.state.header.handled.get(&action.uid).is_none());
        rollout.state = decision.state;
        rollout.assignments = inputs.assignments;
        rollout.reports = inputs.reports;
    }

    pub fn summarize(&self, rollout: &HubRollout) -> Summary {
        summarize(&rollout.state, &self.inputs(rollout))
    }

    pub fn inputs(&self, rollout: &HubRollout) -> Inputs {
        let generation = if rollout.exists() { rollout.spec.generation } else { 0 };
        let desired = if rollout.is_deleted {
            DesiredState::Deleted { generation }
        } else {
            DesiredState::Present { rollout: Arc::clone(&rollout.spec) }
        };
        let hash = SpecHash { release: String::new(), hash: rollout.revision().to_string() };
        Inputs {
            now: Timestamp::from_secs(self.now),
            desired,
            members: self.members.clone(),
            assignments: rollout.assignments.clone(),
            reports: rollout.reports.clone(),
            claims: self.claims_for(rollout),
            actions: rollout.actions.clone(),
            evidence: Evidence::default(),
            alerts: AlertReadings::new(),
            gates: Arc::new(GateSettings { when_unconfigured: GateMode::TimerOnly, ..GateSettings::default() }),
            batch_size: rollout_core::MIN_BATCH_SIZE,
            hub_fresh: true,
            leading_since: Timestamp::EPOCH,
            hub: HubInfo {
                spec: rollout.exists().then_some(hash),
                finalizer_removed: !rollout.exists(),
                is_orphaned: rollout.is_orphaned || !rollout.exists(),
                replaced: !rollout.exists() && self.find(rollout.name).is_some(),
                ..HubInfo::default()
            },
            recovery: None,
        }
    }

    fn find_recipients(&self, rollout: &HubRollout) -> Vec<Recipient> {
        let claimed = self.claims.held_by(&rollout.spec.uid).flat_map(|(_, targets)| targets);
        let dropped = dropped_targets(&rollout.spec, &rollout.state, claimed);
        let mut recipients = Vec::new();
        for other in self.rollouts.iter().filter(|other| !other.is_deleted && other.name != rollout.name) {
            let objects = targets(&other.spec).into_iter().filter(|target| dropped.contains(target)).collect();
            recipients.push(Recipient { rollout: other.name.into(), objects, spec: Some(Arc::clone(&other.spec)) });
        }
        recipients.retain(|recipient| !recipient.objects.is_empty());
        recipients
    }

    /// Returns the claims that the controller's caches would pass to a decision.
    fn claims_for(&self, rollout: &HubRollout) -> Claims {
        let mut claims = Claims { held: self.claims.held.clone(), ..Claims::default() };
        if rollout.is_deleted {
            return claims;
        }
        let has_started = |rollout: &HubRollout| rollout.state.header.runs_started != RunNumber::NONE;
        claims.retained =
            self.claims.retained.for_targets(&[targets(&rollout.spec), live_targets(&rollout.state)].concat());
        claims.rejections = self.claims.rejections.for_targets(&targets(&rollout.spec));
        if !self.hides_recipients {
            claims.recipients = self.find_recipients(rollout);
        }
        if !has_started(rollout) {
            let others = self.rollouts.iter().filter(|other| !other.is_deleted && other.name != rollout.name);
            let contenders: Vec<_> =
                others.map(|other| Contender { rollout: &other.spec, started: has_started(other) }).collect();
            claims.reserved = reserved_by_older(&rollout.spec, &contenders, &self.members, &claims.held);
        }
        claims
    }
}
