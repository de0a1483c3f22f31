//! One look at a rollout: its records, and all that a decision about it is taken on.
//!
//! The same look feeds decisions, the hub's status and the dashboard, so they can't disagree. Nothing of the fleet is
//! copied for it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use crds::ClusterScopeRolloutStatus;
use rollout_core::{
    Claims, Concern, DesiredState, HeardAlerts, HubFacts, HubMember, Inputs, Map, MemberFacts, Problem, Reachability,
    Recovery, Rewind, RolloutState, Summary, order, summarize,
};
use tokio::time::Instant;

use super::{Pictures, claims};
use crate::clock;
use crate::hub::HubRollout;

/// Objects on the hub that its agent looks after: it keeps so many fences.
const MAX_ON_HUB: usize = 2_000;

/// A rollout with everything that a decision about it depends on.
pub(crate) struct Look {
    /// The rollout's state in the store.
    pub state: RolloutState,
    /// Revision of the header; `None`: nothing is stored yet. A decision commits only while that is still the present
    /// one.
    pub header_revision: Option<u64>,
    /// Revision of the store that all of it is as of, at least.
    pub revision: u64,
    /// All else that a decision depends on, as of now.
    pub inputs: Inputs,
}

impl Pictures {
    /// Looks at a rollout, among these members.
    pub fn look(&self, uid: &str, members: &Map<MemberFacts>) -> Look {
        let object = self.hub().rollout_by_uid(uid).cloned();
        self.look_as(uid, object.as_deref(), members)
    }

    /// Looks at a rollout as if the hub had this object of it.
    pub fn look_as(&self, uid: &str, object: Option<&HubRollout>, members: &Map<MemberFacts>) -> Look {
        let (actions, hub_fresh, let_go) = {
            let hub = self.hub();
            (hub.actions().open(uid), hub.is_fresh(Instant::now()), hub.has_ended(uid))
        };
        let desired = object.map_or(DesiredState::Deleted { generation: 0 }, |object| object.desired().clone());
        let (desired, hub_member) = self.with_hub_member(desired, uid, members);
        let mirror = self.mirror();
        let stored = mirror.rollout(uid).cloned();
        let header_revision = stored.as_ref().map(|stored| stored.header_revision);
        let state = stored.map_or_else(
            || {
                let name = object.and_then(|object| object.metadata.name.as_deref()).unwrap_or_default();
                RolloutState::new(name, uid)
            },
            |stored| stored.state,
        );
        let rewound = mirror.hub.rewound.as_ref();
        let inputs = Inputs {
            now: clock::now_millis(),
            members: members.clone(),
            assignments: mirror.assigned(uid),
            reports: mirror.reported(uid),
            claims: Claims {
                held: claims::held(&mirror, uid, desired.rollout().map(AsRef::as_ref)),
                ..Claims::default()
            },
            actions,
            samples: mirror.samples(uid),
            alerts: if state.heeds_alerts() { mirror.alerts().clone() } else { HeardAlerts::new() },
            gates: Arc::clone(&self.settings().gates),
            hub_fresh,
            judging_since: self.judging_since.load(Ordering::Relaxed),
            hub: HubFacts {
                spec: object.map(|object| object.hash().clone()),
                let_go,
                accepted: mirror.hub.accepted,
                rewound: rewound.map(|rewound| Rewind { since: rewound.since, told: rewound.told.clone() }),
                places: object.map(HubRollout::places).unwrap_or_default(),
                member: hub_member,
            },
            recovery: mirror.recovery.map(|recovery| {
                let (status, is_current) = status_of(object);
                Arc::new(Recovery { epoch: recovery.epoch, status, is_current, assignments: mirror.uploads(uid) })
            }),
            desired,
        };
        let revision = mirror.revision;
        drop(mirror);
        let inputs = self.with_older(inputs, &state);
        Look { state, header_revision, revision, inputs }
    }

    /// The member that is the hub, for a rollout of objects there; and the specification, unless something about its place
    /// speaks against it.
    fn with_hub_member(
        &self,
        desired: DesiredState,
        uid: &str,
        members: &Map<MemberFacts>,
    ) -> (DesiredState, Option<HubMember>) {
        let wanted = desired.rollout().and_then(|rollout| rollout.payload.as_ref());
        let is_on_hub = wanted.map(|payload| payload.content.is_on_hub()).or_else(|| {
            let mirror = self.mirror();
            Some(mirror.rollout(uid)?.state.run()?.payload.is_on_hub())
        });
        let is_on_hub = is_on_hub == Some(true);
        let desired = match self.out_of_place(&desired, is_on_hub, members) {
            Some(problem) => DesiredState::Invalid { generation: desired.generation(), problems: [problem].into() },
            None => desired,
        };
        if !is_on_hub {
            return (desired, None);
        }
        let (name, hub) = (self.hub_member.clone(), self.hub());
        let Some(member) = hub.member(&name).cloned() else {
            drop(hub);
            // Nobody else speaks for its objects. When the rollout goes, too, nobody is left to tell.
            let facts = MemberFacts {
                labels: BTreeMap::new(),
                reachable: Reachability::Unreachable,
                cordoned: false,
                uploaded: true,
                api_level: crds::HUB_API_LEVEL,
            };
            let member = (!desired.is_deleted()).then_some(HubMember { name, facts });
            return (desired, member);
        };
        drop(hub);
        (desired, Some(HubMember { name, facts: self.facts_of(&member) }))
    }

    /// The reason why a rollout can't be where its objects are said to be.
    fn out_of_place(&self, desired: &DesiredState, is_on_hub: bool, members: &Map<MemberFacts>) -> Option<Problem> {
        let rollout = desired.rollout()?;
        let problem = |message: String| Problem {
            field: "spec.workload.location".to_owned(),
            value: if is_on_hub { "Hub" } else { "Member" }.to_owned(),
            message,
            concern: Concern::Field,
        };
        let name = &self.hub_member;
        let is_missing = || {
            let hub = self.hub();
            hub.is_complete() && hub.member(name).is_none()
        };
        if is_on_hub && is_missing() {
            return Some(problem(format!(
                "needs the hub itself as a member, whose agent changes the objects there: run kubectl clusterrollout enroll \
                 {name} --member-context CONTEXT, with the context of the hub"
            )));
        }
        let mirror = self.mirror();
        if mirror.runs_started(&rollout.uid).unwrap_or(0) > 0 {
            return None;
        }
        // Its assignments would take the place of withdrawals that another agent has not heard yet.
        let is_elsewhere = |member: &&String| {
            let known = mirror.assignment(member, &rollout.name).map(|known| &known.spec);
            known.is_some_and(|spec| spec.rollout.uid != rollout.uid && spec.stands_for.is_some() != is_on_hub)
        };
        if let Some(member) = members.keys().find(is_elsewhere) {
            return Some(problem(format!(
                "an earlier rollout of this name had objects in the other place, and '{member}' has not let go of them yet: wait \
                 for that, or choose another name"
            )));
        }
        drop(mirror);
        let count = if is_on_hub { order(rollout, members).members.len() } else { 0 };
        (count > MAX_ON_HUB).then(|| {
            problem(format!(
                "{count} members are selected, and the hub's agent looks after {MAX_ON_HUB} objects at most"
            ))
        })
    }

    /// A rollout in words.
    pub fn summary(&self, uid: &str, members: &Map<MemberFacts>) -> Summary {
        let summary = self.contain(uid, || {
            let look = self.look(uid, members);
            summarize(&look.state, &look.inputs)
        });
        summary.unwrap_or_else(|| self.summary_of_incident(uid))
    }
}

/// The status that the hub has of a rollout, and whether it speaks of the specification of now.
fn status_of(object: Option<&HubRollout>) -> (ClusterScopeRolloutStatus, bool) {
    let status = object.and_then(|object| object.status.clone()).unwrap_or_default();
    let is_current = object.and_then(|object| object.metadata.generation) == Some(status.observed_generation);
    (status, is_current)
}
