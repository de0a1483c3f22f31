//! Reads what it can of a stream event that only a newer hub sends. No I/O.

use crds::{AssignedRollout, Fence, MemberQuery, OnBehalfOf, ProviderQuery, Report, ReportOutcome};
use k8s_openapi::jiff::Timestamp;
use serde::Deserialize;
use serde_json::Value;

use super::accept::unstored_status;

/// A batch in which each query that this release does not know is `None`.
pub type ReceivedQueries = MemberQuery<Option<ProviderQuery>>;

/// An event that is not a [`crds::AssignmentEvent`] of this release.
#[derive(Debug, Deserialize)]
pub(super) struct UnknownEvent {
    #[serde(rename = "type")]
    pub kind: String,
    #[serde(default, rename = "assignment")]
    content: Value,
}

/// The fields of an assignment that a report needs.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct AssignmentHeader {
    member: String,
    rollout: AssignedRollout,
    fence: Fence,
    on_behalf_of: Option<OnBehalfOf>,
}

impl UnknownEvent {
    /// Returns the batch, if the event is a query whose ID can be read.
    pub fn to_queries(&self) -> Option<ReceivedQueries> {
        if self.kind != "query" {
            return None;
        }
        if let Ok(batch) = MemberQuery::<Value>::deserialize(&self.content) {
            return Some(batch.map(|query| serde_json::from_value(query).ok()));
        }
        let id = self.content["id"].as_str()?.to_owned();
        let queries = vec![None; self.content["queries"].as_array().map_or(1, Vec::len)];
        Some(MemberQuery { id, tenant: String::new(), at_millis: 0, timeout_millis: 0, queries })
    }

    /// Returns the report that rejects the event, if it is an assignment for `member` whose fence can be read.
    pub fn to_rejection(&self, member: &str, error: &serde_json::Error, now: Timestamp) -> Option<Report> {
        let header = AssignmentHeader::deserialize(&self.content["spec"]).ok()?;
        if self.kind != "assign" || header.member != member {
            return None;
        }
        let message = format!("the agent cannot read the assignment ({error}); upgrade the agent to the hub's release");
        let status = unstored_status(header.fence, ReportOutcome::Rejected, &message, now);
        let AssignedRollout { name: rollout, uid: rollout_uid, run } = header.rollout;
        Some(Report { member: header.member, rollout, rollout_uid, run, on_behalf_of: header.on_behalf_of, status })
    }
}
