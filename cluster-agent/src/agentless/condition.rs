//! The `Connected` condition of a `MemberCluster`, which reports whether the remote agent can reach the member, and the
//! error if it cannot.

use crds::{CONNECTED_CONDITION, MemberCluster};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::api::{DynamicObject, Patch, PatchParams};
use kube::core::ApiResource;
use kube::{Api, Client};
use serde_json::json;

use super::peers::FIELD_MANAGER;
use crate::cluster::call;
use crate::common::clock::now;
use crate::common::logging::with_causes;
use crate::inventory::sync::empty_apply_body;

/// The maximum length of the condition message, in characters. It is enough for an API server error.
const MAX_MESSAGE_CHARS: usize = 1_024;

/// The reason of the condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Connectivity {
    Succeeded,
    Failed,
    /// The member's API server sent more than the limits allow.
    LimitExceeded,
    /// The remote agent has no certificate for the controller, or cannot reach the controller.
    NoController,
}

impl Connectivity {
    fn status_and_reason(self) -> (&'static str, &'static str) {
        match self {
            Self::Succeeded => ("True", "ConnectionSucceeded"),
            Self::Failed => ("False", "ConnectionFailed"),
            Self::LimitExceeded => ("False", "ResponseLimitExceeded"),
            Self::NoController => ("False", "ControllerUnreachable"),
        }
    }
}

/// Writes the condition when it changes. `last_written` holds the reason and the message.
pub(super) struct ConnectedConditionWriter {
    members: Api<DynamicObject>,
    member: String,
    last_written: Option<(Connectivity, String)>,
    last_transition: Time,
}

impl ConnectedConditionWriter {
    pub(super) fn new(hub_kube_client: &Client, member: &str) -> Self {
        let members = Api::all_with(hub_kube_client.clone(), &ApiResource::erase::<MemberCluster>(&()));
        Self { members, member: member.to_owned(), last_written: None, last_transition: now() }
    }

    /// Writes the condition unless it is unchanged. A failed write is retried on the next call.
    pub(super) async fn set(&mut self, connectivity: Connectivity, message: &str) {
        let message = crds::shorten_message(&crds::one_line(message), MAX_MESSAGE_CHARS);
        let next = (connectivity, message);
        if self.last_written.as_ref() == Some(&next) {
            return;
        }
        let (status, reason) = connectivity.status_and_reason();
        if self.last_written.as_ref().is_some_and(|(before, _)| before.status_and_reason().0 != status) {
            self.last_transition = now();
        }
        let condition = json!({
            "type": CONNECTED_CONDITION, "status": status, "reason": reason, "message": next.1, "lastTransitionTime": self.last_transition,
        });
        let mut body = empty_apply_body(&self.member);
        body["status"] = json!({"conditions": [condition]});
        let parameters = PatchParams::apply(FIELD_MANAGER).force();
        let body = Patch::Apply(body);
        let request = self.members.patch_status(&self.member, &parameters, &body);
        match call("update the Connected condition", request).await {
            Ok(_) => self.last_written = Some(next),
            Err(error) => {
                tracing::warn!(error = with_causes(&error), "failed to update the Connected condition");
            }
        }
    }
}
