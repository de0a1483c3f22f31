//! The changes that a plan would make to the objects on members.

use serde::{Deserialize, Serialize};

use crate::common::copy_on_write::CopyOnWrite;

/// The changes for one group of members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedDiff {
    /// The members that get exactly these changes.
    pub members: Vec<String>,
    /// The objects that change. Empty if nothing changes, and unset if the members could not be compared.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub objects: Option<Vec<ObjectDiff>>,
    /// The reason why the diff is missing, or why it may not reflect the live objects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
}

/// The changes to one object.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ObjectDiff {
    /// The object, such as "Deployment shop/checkout".
    pub object: String,
    /// How the object changes.
    pub change: ObjectChange,
    /// Each changed field's path, followed by its old lines (-) and new lines (+) as YAML. Cut off after 64 KiB.
    pub text: CopyOnWrite<String>,
    /// The part of the text that `plan` shows even without a diff.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// How an object differs between two payloads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ObjectChange {
    /// The object is new in the payload.
    Added,
    /// Fields of the object change.
    Changed,
    /// The object is no longer in the payload.
    Removed,
    /// No field of the object changes, but a ConfigMap that its pods read does.
    Reconfigured,
}
