//! How an agent recognizes the objects of a revision that it applied earlier.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Revision;

/// The objects that one revision changed, as they were once it was applied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RevisionFingerprint {
    /// The revision.
    pub revision: Revision,
    /// The hashes of the pod templates that it changed, by workload. One match identifies the revision. At most 8.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = RevisionFingerprint::MAX_OBJECTS))]
    pub templates: BTreeMap<String, String>,
    /// The hashes of the objects that it changed or added, if it changed no pod template. All of them must match. At most 8.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = RevisionFingerprint::MAX_OBJECTS))]
    pub objects: BTreeMap<String, String>,
}

impl RevisionFingerprint {
    /// The maximum number of hashes. Each costs the parsing of an object.
    pub const MAX_OBJECTS: usize = 8;
}
