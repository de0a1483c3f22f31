//! Builds a snapshot of a rollout: its stored state and all inputs of a decision.
//!
//! Decisions, the status on the hub and the dashboard all use the same snapshot, so they cannot disagree. Fleet-sized
//! data is shared rather than copied.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crds::{ActionKind, ClusterScopeRolloutStatus};
use rollout_core::{
    ActionInfo, Claims, Dependencies, DependencyInfo, DesiredState, GateSettings, HubInfo, HubMember, HubRestore,
    Inputs, MemberInfo, MemberMap, MemberName, Problem, ProblemScope, Reachability, Recovery, RolloutState, RunNumber,
    Summary, Timestamp, check_action_target, is_recovering, select_members, summarize, targets_of,
};
use tokio::time::Instant;

use super::{Caches, claims};
use crate::cache::hub::HubRollout;
use crate::cache::hub::rollout::unvalidated_problem;
use crate::cache::mirror::StoredRollout;
use crate::common::clock;

/// Maximum number of hub objects that the hub's agent manages. This is how many assignment fences the agent stores.
const MAX_HUB_OBJECTS: usize = 2_000;
/// Maximum time for which a decision waits for a validation. Otherwise an author who keeps changing the spec could
/// suspend failure handling. Far longer than a validation takes.
const MAX_VALIDATION_WAIT: Duration = Duration::from_secs(30);
/// Maximum time for which a rollback in progress waits for a validation. Users often edit the spec during a rollback,
/// and continuing at once would raise an alert for an invalid spec each time.
const ROLLBACK_VALIDATION_WAIT: Duration = Duration::from_secs(2);

/// A rollout's state and all inputs of a decision.
pub(crate) struct Snapshot {
    /// The rollout's state in the store.
    pub state: RolloutState,
    /// The store revision of the header, or `None` if nothing is stored yet. A decision only commits if it is
    /// unchanged.
    pub header_revision: Option<u64>,
    /// The store revision of the last change to any claim. A decision that changes claims only commits if it is unchanged.
    pub claims_version: Option<u64>,
    /// All other inputs of a decision.
    pub inputs: Inputs,
    /// False while the spec is waiting for validation. `inputs.desired` is then invalid, which must not be published.
    pub is_validated: bool,
    /// If set, no decision may be based on this snapshot, because a validation is outstanding. A notification announces
    /// its result. Try again at this time at the latest.
    pub postponed_until: Option<Instant>,
}

impl Caches {
    /// Returns a snapshot of a rollout with the given member facts.
    pub fn snapshot(&self, uid: &str, members: &MemberMap<MemberInfo>) -> Snapshot {
        let object = self.hub.read().rollout_by_uid(uid).cloned();
        self.snapshot_with(uid, object.as_deref(), members)
    }

    /// Returns a snapshot of a rollout as if `object` were on the hub.
    pub fn snapshot_with(&self, uid: &str, object: Option<&HubRollout>, members: &MemberMap<MemberInfo>) -> Snapshot {
        let (mut actions, hub_fresh, finalizer_removed, policies) = {
            let hub = self.hub.read();
            (
                hub.actions().pending(uid),
                hub.is_fresh(Instant::now()),
                hub.was_deleted(uid),
                hub.policies.current().clone(),
            )
        };
        let gates = Arc::clone(&self.settings.get().gates);
        let desired =
            object.map_or(DesiredState::Deleted { generation: 0 }, |object| object.desired_with(&gates).clone());
        let (desired, hub_member) = self.with_hub_member(desired, uid, members);
        let dependencies = object.map(|object| self.dependencies(object, &gates)).unwrap_or_default();
        // If the finalizer was removed by force or by an uninstallation, no user has asked for a rollback.
        let is_orphaned = object.is_none() || self.hub.read().is_orphaned(uid);
        let replaced = object.is_none() && self.is_replaced(uid);
        let mirror = self.mirror.read();
        let hub_name = &self.hub.hub_member_name;
        let stored = mirror.rollout(uid).cloned();
        let header_revision = stored.as_ref().map(|stored| stored.header_revision);
        let state = stored.map_or_else(
            || {
                let name = object.and_then(|object| object.metadata.name.as_deref()).unwrap_or_default();
                RolloutState::new(&name.into(), uid)
            },
            |stored| stored.state,
        );
        let scopes = object.map(HubRollout::scopes).unwrap_or_default();
        // Any tenant can create an action that does not match, so the status publisher rejects those without a decision.
        actions.retain(|action| {
            state.header.handled.get(&action.uid).is_some()
                || check_action_target(&action.spec, &state.header.name, &scopes).is_ok()
        });
        let restored = mirror.hub_record.restored.as_ref();
        let inputs = Inputs {
            now: clock::now(),
            members: members.clone(),
            assignments: mirror.assignments_by_rollout(uid),
            reports: mirror.reports_by_rollout(uid),
            claims: Claims {
                held: claims::held_claims(&mirror, uid, desired.rollout().map(AsRef::as_ref), hub_name),
                retained: claims::retained_states(&mirror, &state, desired.rollout().map(AsRef::as_ref)),
                rejections: claims::retained_rejections(&mirror, desired.rollout().map(AsRef::as_ref)),
                ..Claims::default()
            },
            actions,
            evidence: mirror.evidence(uid),
            alerts: self.alerts.lock().get(uid).cloned().unwrap_or_default(),
            gates,
            batch_size: rollout_core::MIN_BATCH_SIZE,
            hub_fresh,
            leading_since: Timestamp::from_millis(self.deciding_since.load(Ordering::Relaxed)),
            hub: HubInfo {
                spec: object.map(|object| object.hash().clone()),
                provenance: object.map(|object| object.provenance.clone()),
                finalizer_removed,
                is_orphaned,
                replaced,
                accepted: mirror.hub_record.accepted,
                restored: restored
                    .map(|restored| HubRestore { since: restored.since, evidence: restored.evidence.clone() }),
                scopes,
                labels: object.map(HubRollout::owner_labels).unwrap_or_default(),
                member: hub_member,
                dependencies,
                policies: rollout_core::relevant_policies(&policies, &state, &desired).effective_at(clock::now()),
            },
            recovery: mirror.recovery.map(|recovery| {
                let (status, is_current) = hub_status(object);
                Arc::new(Recovery { epoch: recovery.epoch, status, is_current, assignments: mirror.uploads(uid) })
            }),
            desired,
        };
        let claims_version = mirror.claims().version;
        drop(mirror);
        let (mut inputs, competitor_unvalidated_since) = self.add_reserved_claims(inputs, &state);
        let unvalidated_since = self.apply_resolution(object, &state, &mut inputs);
        let recipient_unvalidated_since = self.add_recipients(&mut inputs, &state);
        let postponed_until = match unvalidated_since {
            Some(since) => {
                // Other actions would be rejected for an invalid spec, so they wait.
                let handled = &state.header.handled;
                inputs.actions.retain(|one| starts_rollback(one) || handled.get(&one.uid).is_some());
                postpone_for_validation(since, &state, &inputs)
            }
            None => competitor_unvalidated_since
                .and_then(|since| upcoming(since + MAX_VALIDATION_WAIT))
                .or_else(|| postpone_for_validation(recipient_unvalidated_since?, &state, &inputs)),
        };
        let is_validated = unvalidated_since.is_none();
        Snapshot { state, header_revision, claims_version, inputs, is_validated, postponed_until }
    }

    /// Replaces a spec that references templates with its resolution. Returns the time since which the spec has been
    /// waiting for its validation or its resolution, if it is.
    fn apply_resolution(
        &self,
        object: Option<&HubRollout>,
        state: &RolloutState,
        inputs: &mut Inputs,
    ) -> Option<Instant> {
        let templates = &self.hub.read().templates;
        let mut since = object.and_then(HubRollout::unvalidated_since);
        if let Some(needed) = templates.inputs(&inputs.desired, &inputs.gates) {
            inputs.desired = templates.result(&needed).cloned().unwrap_or_else(|| {
                since = Some(Instant::now());
                DesiredState::Invalid {
                    problems: [unvalidated_problem()].into(),
                    generation: needed.rollout.generation,
                }
            });
        }
        since.map(|since| templates.pending_since.get(&state.header.uid).map_or(since, |pending| since.min(*pending)))
    }

    /// Returns the state of the rollouts that `object` depends on.
    fn dependencies(&self, object: &HubRollout, gates: &GateSettings) -> Dependencies {
        let hub = self.hub.read();
        let cycle = hub.find_cycle(object);
        let mirror = self.mirror.read();
        let rollouts = object.depends_on().iter().filter_map(|name| {
            let dependency = hub.rollout(name).filter(|dependency| !dependency.desired().is_deleted())?;
            let uid = dependency.metadata.uid.clone()?;
            let desired = dependency.desired_with(gates);
            let revision = desired.rollout().and_then(|rollout| Some(&rollout.payload.as_ref()?.revision));
            let stored = mirror.rollout(&uid);
            let info = DependencyInfo {
                uid,
                generation: desired.generation(),
                revision: revision.cloned(),
                is_quarantined: stored.zip(revision).is_some_and(|(stored, one)| stored.state.needs_retry(one)),
                accepted_revision: stored.and_then(|stored| stored.state.accepted_revision().cloned()),
                accepted_generation: stored.map_or(0, StoredRollout::accepted_generation),
                passed: stored.map(|stored| stored.state.passed_stages()).unwrap_or_default(),
            };
            Some((name.clone(), info))
        });
        Dependencies { rollouts: rollouts.collect(), cycle }
    }

    /// Returns true if a stored rollout is deleted or on hold as missing, and a rollout on the hub has its name or changes one of
    /// its objects.
    fn is_replaced(&self, uid: &str) -> bool {
        let state = self.mirror.read().rollout(uid).map(|stored| stored.state.clone());
        let Some(state) = state.filter(|state| state.header.missing_since.is_some() || state.header.deleting) else {
            return false;
        };
        let targets = state.history.payloads.values().flat_map(targets_of).collect();
        let is_name_reused = self.hub.read().rollout(&state.header.name).is_some();
        is_name_reused || !self.hub.rollouts_targeting(&targets).is_empty()
    }

    /// Returns the desired state and, if the rollout targets objects on the hub, the member that represents the hub.
    /// The desired state is marked invalid if `spec.workload.location` cannot be used.
    fn with_hub_member(
        &self,
        desired: DesiredState,
        uid: &str,
        members: &MemberMap<MemberInfo>,
    ) -> (DesiredState, Option<HubMember>) {
        let payload = desired.rollout().and_then(|rollout| rollout.payload.as_ref());
        let is_on_hub = payload.map(|payload| payload.content.is_on_hub()).or_else(|| {
            let mirror = self.mirror.read();
            Some(mirror.rollout(uid)?.state.run()?.payload.is_on_hub())
        });
        let is_on_hub = is_on_hub == Some(true);
        let desired = match self.location_problem(&desired, is_on_hub, members) {
            Some(problem) => DesiredState::Invalid { generation: desired.generation(), problems: [problem].into() },
            None => desired,
        };
        if !is_on_hub {
            return (desired, None);
        }
        let name = MemberName::from(&self.hub.hub_member_name);
        let hub = self.hub.read();
        let Some(member) = hub.member(&name).cloned() else {
            drop(hub);
            // The hub is not enrolled and no other agent can manage these objects, so treat it as unreachable. If the
            // rollout is deleted too, there is no agent left to notify.
            let facts = MemberInfo {
                binding: crds::Binding::default(),
                mismatch: None,
                annotations: BTreeMap::new(),
                labels: BTreeMap::new(),
                reachable: Reachability::Unreachable,
                cordoned: false,
                is_leaving: false,
                uploaded: true,
                api_level: crds::AGENT_API_LEVEL,
                problem: None,
            };
            let member = (!desired.is_deleted()).then_some(HubMember { name, info: facts });
            return (desired, member);
        };
        drop(hub);
        // Variables refer to the member that an object represents, never to the hub.
        let info = MemberInfo { annotations: BTreeMap::new(), ..self.facts_of(&member) };
        (desired, Some(HubMember { name, info }))
    }

    /// Returns the problem with a rollout's `spec.workload.location`, if there is one.
    fn location_problem(
        &self,
        desired: &DesiredState,
        is_on_hub: bool,
        members: &MemberMap<MemberInfo>,
    ) -> Option<Problem> {
        let rollout = desired.rollout()?;
        let problem = |message: String| Problem {
            field: "spec.workload.location".to_owned(),
            value: if is_on_hub { "Hub" } else { "Member" }.to_owned(),
            message,
            scope: ProblemScope::Field,
        };
        let name = &self.hub.hub_member_name;
        let is_hub_unenrolled = || {
            let hub = self.hub.read();
            hub.is_complete() && hub.member(name).is_none()
        };
        if is_on_hub && is_hub_unenrolled() {
            return Some(problem(format!(
                "requires the hub to be enrolled as a member, so that its agent can change objects there. Run: {}, where CONTEXT is the hub's context",
                crds::command!("kubectl clusterrollout enroll {name} --member-context CONTEXT", name)
            )));
        }
        let mirror = self.mirror.read();
        if mirror.runs_started(&rollout.uid).is_some_and(|runs| runs > RunNumber::NONE) {
            return None;
        }
        // The new assignments would overwrite withdrawals that another agent has not received yet.
        let has_other_location = |member: &&MemberName| {
            let assignment = mirror.assignment(member, &rollout.name);
            assignment.is_some_and(|spec| spec.rollout.uid != rollout.uid && spec.on_behalf_of.is_some() != is_on_hub)
        };
        if let Some(member) = members.keys().find(has_other_location) {
            return Some(problem(format!(
                "an earlier rollout with this name used the other location, and cluster '{member}' has not released its objects yet. Wait or choose another name"
            )));
        }
        drop(mirror);
        let count = if is_on_hub { select_members(rollout, members).members.len() } else { 0 };
        (count > MAX_HUB_OBJECTS).then(|| {
            problem(format!(
                "{count} clusters are selected, but the hub's agent manages at most {MAX_HUB_OBJECTS} objects"
            ))
        })
    }

    /// Returns whether a rollout is rolling back, or a user has asked it to.
    pub fn is_rolling_back(&self, uid: &str) -> bool {
        let hub = self.hub.read();
        let mirror = self.mirror.read();
        mirror.rollout(uid).is_some_and(|stored| {
            stored.state.rolling_back_run().is_some() || hub.actions().pending(uid).iter().any(starts_rollback)
        })
    }

    /// Returns the status and conditions of a rollout, or `None` while its spec is waiting for validation.
    pub fn summary(&self, uid: &str, members: &MemberMap<MemberInfo>) -> Option<Summary> {
        if let Some(summary) = self.unreadable_summary(uid) {
            return Some(summary);
        }
        let summary = self.catch_panic(uid, || {
            let snapshot = self.snapshot(uid, members);
            snapshot.is_validated.then(|| summarize(&snapshot.state, &snapshot.inputs))
        });
        summary.unwrap_or_else(|| Some(self.incident_summary(uid)))
    }
}

/// Returns until when to postpone decisions on a rollout whose spec has been waiting for validation `since` then.
///
/// An `Abort` or `Rollback` action never waits. A rollback in progress and failure handling wait for a limited time. They
/// all proceed as for an invalid spec. Recovery always waits, because it rebuilds the run from the spec.
fn postpone_for_validation(since: Instant, state: &RolloutState, inputs: &Inputs) -> Option<Instant> {
    if state.run().is_none() || is_recovering(state, inputs) {
        return Some(Instant::now() + MAX_VALIDATION_WAIT);
    }
    let is_urgent = inputs.actions.iter().any(starts_rollback);
    let wait = if state.rolling_back_run().is_some() { ROLLBACK_VALIDATION_WAIT } else { MAX_VALIDATION_WAIT };
    if is_urgent { None } else { upcoming(since + wait) }
}

fn starts_rollback(action: &ActionInfo) -> bool {
    matches!(action.spec.action, ActionKind::Abort | ActionKind::Rollback)
}

/// Returns the deadline, unless it has passed.
fn upcoming(deadline: Instant) -> Option<Instant> {
    (deadline > Instant::now()).then_some(deadline)
}

/// Returns the rollout's status on the hub and whether it reflects the current generation.
fn hub_status(object: Option<&HubRollout>) -> (ClusterScopeRolloutStatus, bool) {
    let status = object.and_then(|object| object.status.clone()).unwrap_or_default();
    let is_current = object.and_then(|object| object.metadata.generation) == Some(status.observed_generation);
    (status, is_current)
}
