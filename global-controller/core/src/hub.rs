//! The facts about the hub beside a rollout's own object, and the signs that it was restored from an older backup (rule
//! 43).

use crds::Places;
use serde::{Deserialize, Serialize};

use crate::{DesiredState, Header, MemberFacts, Millis};

/// The facts about the hub, beside the rollout's own object.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HubFacts {
    /// The rollout's specification; none when the object is gone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spec: Option<SpecHash>,
    /// True if it was seen how the object went: its finalizer was taken away, by whomever.
    pub let_go: bool,
    /// The number of times that people have accepted the hub as it is. What was seen before says nothing after that.
    pub accepted: u64,
    /// The finding that the hub went back, until a person accepts it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rewound: Option<Rewind>,
    /// The places where the rollout changes something, as its specification says.
    #[serde(default)]
    pub places: Places,
    /// The member that is the hub itself, where the rollout's objects are there: its agent speaks for all members.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member: Option<HubMember>,
}

/// The member that is the hub itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HubMember {
    /// Name of its `MemberCluster`.
    pub name: String,
    /// The facts about it.
    pub facts: MemberFacts,
}

/// The finding that the hub was restored from an older backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Rewind {
    /// The time since which that is known.
    pub since: Millis,
    /// The sign that shows it, in words: see [`went_back`].
    pub told: String,
}

/// The release and hash that tell two specifications apart.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SpecHash {
    /// Release of the controller that read it: another may know other fields and defaults.
    pub release: String,
    /// Hash of all that it read.
    pub hash: String,
}

impl SpecHash {
    fn contradicts(&self, other: &Self) -> bool {
        self.release == other.release && self.hash != other.hash
    }
}

/// The specification that was last decided on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SeenSpec {
    /// The rollout's metadata.generation.
    pub generation: i64,
    /// The specification, whatever its generation.
    pub spec: SpecHash,
    /// The number of times that people had accepted the hub by then.
    pub accepted: u64,
}

/// The sign that the hub went back, in words: something that it can only say of a rollout then; none when there is
/// nothing of the kind. Of a hub that is silent, or was not listed by this leader yet, there is none: what is seen of
/// it may be old.
pub fn went_back(header: &Header, desired: &DesiredState, hub: &HubFacts) -> Option<String> {
    let seen = header.seen.as_ref().filter(|seen| seen.accepted == hub.accepted)?;
    let Some(spec) = &hub.spec else {
        let left = header.deleting || header.finalizer_released || hub.let_go;
        return (!left).then(|| format!("{} is gone, though nobody took its finalizer away", header.name));
    };
    let generation = desired.generation();
    if generation < seen.generation {
        return Some(format!("{} has generation {generation}, and had {} before", header.name, seen.generation));
    }
    let other = generation == seen.generation && spec.contradicts(&seen.spec);
    other.then(|| format!("{} has generation {generation}, and had another specification with the same", header.name))
}
