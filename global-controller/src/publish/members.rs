//! A member's label and status: coarse, because heartbeats must not write to the hub.

use anyhow::Result;
use crds::{AgentInfo, CONNECTED, ConnectionType, MEMBER_LABEL, MemberCluster, MemberClusterStatus, time_from_millis};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{Client, ResourceExt as _};
use rollout_core::ConditionFact;
use serde_json::json;

use super::rollouts;
use super::write::{patch_metadata, write_status};
use crate::mirror::StoredMember;
use crate::pictures::Pictures;

/// The conditions that the controller sets.
const REGISTERED: &str = "Registered";
const REACHABLE: &str = "Reachable";

/// Brings one object up to date; false when it was.
pub(super) async fn publish(pictures: &Pictures, client: &Client, name: &str) -> Result<bool> {
    let Some(object) = pictures.hub().member(name).cloned() else { return Ok(false) };
    if object.metadata.deletion_timestamp.is_some() {
        return Ok(false);
    }
    let labelled = object.labels().get(MEMBER_LABEL).is_some_and(|value| value == name);
    if !labelled {
        let metadata = json!({"uid": object.uid(), "labels": {MEMBER_LABEL: name}});
        return patch_metadata::<MemberCluster>(client, name, metadata).await;
    }
    let (stored, ahead) = {
        let mirror = pictures.mirror();
        (mirror.member(name).cloned().unwrap_or_default(), mirror.is_ahead(name))
    };
    let mut before = object.status.clone().unwrap_or_default();
    let connected = before.conditions.iter().find(|one| one.type_ == CONNECTED).cloned();
    // Others have conditions there, too, such as a host.
    before.conditions.retain(|one| [REGISTERED, REACHABLE].contains(&one.type_.as_str()));
    let after = status(&before, &Caretaker::of(&object, connected), (&stored, ahead), object.metadata.generation);
    if after == before {
        return Ok(false);
    }
    write_status(client, &*object, &after).await
}

/// The program that looks after a member, in words for people.
struct Caretaker {
    /// "agent" or "host".
    noun: &'static str,
    /// The advice for a program that was never heard.
    missing: String,
    /// The advice for a program that is silent.
    silent: String,
}

impl Caretaker {
    /// The member's agent; or its host, which says itself why it can't reach the member.
    fn of(member: &MemberCluster, connected: Option<Condition>) -> Self {
        if member.spec.connection.connection_type == ConnectionType::Agent {
            let (missing, silent) = ("install rollout-member there", "look whether it runs and reaches the hub");
            return Self { noun: "agent", missing: missing.to_owned(), silent: silent.to_owned() };
        }
        let refused = connected.filter(|one| one.status == "False").map(|one| one.message);
        let looked = |otherwise: &str| refused.clone().unwrap_or_else(|| otherwise.to_owned());
        Self {
            noun: "host",
            missing: looked("set hosts.replicas in the hub's chart, or look at the pods in rollout-members"),
            silent: looked("look at the pods in rollout-members"),
        }
    }
}

fn status(
    before: &MemberClusterStatus,
    caretaker: &Caretaker,
    (stored, ahead): (&StoredMember, bool),
    generation: Option<i64>,
) -> MemberClusterStatus {
    // What it has told of its assignments shows in the rollouts.
    let StoredMember { info, reach, uploaded: _ } = stored;
    let reachable = if ahead { distrusted() } else { reachable(stored, caretaker) };
    let facts = [registered(info.as_ref(), caretaker), reachable];
    let heard = reach.as_ref().map(|reach| reach.last_heard).filter(|heard| *heard > 0);
    MemberClusterStatus {
        conditions: rollouts::conditions(&before.conditions, &facts, generation.unwrap_or_default()),
        agent_version: info.as_ref().map(|info| info.agent_version.clone()),
        kubernetes_version: info.as_ref().map(|info| info.kubernetes_version.clone()),
        nodes: info.as_ref().map(|info| info.nodes),
        ready_nodes: info.as_ref().map(|info| info.ready_nodes),
        last_heartbeat: heard.map(time_from_millis).or_else(|| before.last_heartbeat.clone()),
    }
}

fn registered(info: Option<&AgentInfo>, Caretaker { noun, missing, .. }: &Caretaker) -> ConditionFact {
    match info {
        Some(info) => {
            let text = format!("{noun} {} has introduced itself", info.agent_version);
            fact(REGISTERED, Some(true), "Registered", &text)
        }
        None => fact(REGISTERED, Some(false), "NoAgent", &format!("no {noun} has introduced itself: {missing}")),
    }
}

/// The condition of a member that is not trusted: nothing that it says can be used, and it gets nothing new.
fn distrusted() -> ConditionFact {
    let text = "the agent knows of an assignment that the controller's store never gave. If the store went back, restore it from a backup of now; else somebody else uses the member's certificate: replace that, then delete the MemberCluster and create it again";
    fact(REACHABLE, Some(false), "AheadOfStore", text)
}

fn reachable(stored: &StoredMember, Caretaker { noun, missing, silent }: &Caretaker) -> ConditionFact {
    match &stored.reach {
        Some(reach) if reach.reachable => fact(REACHABLE, Some(true), "Heard", &format!("the {noun} is heard")),
        Some(_) if stored.info.is_none() => {
            fact(REACHABLE, Some(false), "NeverHeard", &format!("no {noun} was ever heard: {missing}"))
        }
        Some(reach) => {
            let last = time_from_millis(reach.last_heard);
            let text = if reach.last_heard > 0 {
                format!("the {noun} was last heard at {}: {silent}", last.0)
            } else {
                format!("the {noun} is silent: {silent}")
            };
            fact(REACHABLE, Some(false), "Silent", &text)
        }
        None => fact(REACHABLE, None, "Unknown", "the controller has not judged yet"),
    }
}

fn fact(kind: &'static str, status: Option<bool>, reason: &str, message: &str) -> ConditionFact {
    ConditionFact { kind, status, reason: reason.to_owned(), message: message.to_owned() }
}

#[cfg(test)]
#[path = "members_test.rs"]
mod members_test;
