//! An agent's request for the manifests of a payload.

use serde::{Deserialize, Serialize};

use crate::{Intent, Revision, RolloutAssignmentSpec};

/// The body of `POST /v1/bundles`. The response is a [`crate::ManifestBundle`], provided that the request matches the
/// member's current assignment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BundleRequest {
    /// The requesting member.
    pub member: String,
    /// The rollout's metadata.name on the hub.
    pub rollout: String,
    /// The assigned revision.
    pub revision: Revision,
    /// The member's variant. Empty if the payload has none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub variant: String,
    /// The indexes of the overrides that apply to the member.
    pub overrides: Vec<i32>,
}

impl BundleRequest {
    /// Returns the request for an assignment, or `None` if the assignment needs no bundle.
    pub fn of(spec: &RolloutAssignmentSpec) -> Option<Self> {
        let manifests = spec.manifests.as_ref().filter(|manifests| manifests.fields.is_none() && !manifests.empty)?;
        matches!(spec.intent, Intent::Observe | Intent::Apply).then(|| Self {
            member: spec.member.clone(),
            rollout: spec.rollout.name.clone(),
            revision: spec.revision.clone(),
            variant: manifests.variant.clone(),
            overrides: manifests.overrides.clone(),
        })
    }

    /// Returns an identifier of the bundle's content, which is the same for every run and intent.
    pub fn content_id(&self) -> String {
        format!("{} {:?}{}", self.revision.as_str(), self.overrides, self.variant)
    }
}
