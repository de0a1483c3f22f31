//! The condition `Connected` of a `MemberCluster`: whether the member lets its host in, and if not, in whose words.

use crds::{CONNECTED, MemberCluster};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::api::{DynamicObject, Patch, PatchParams};
use kube::core::ApiResource;
use kube::{Api, Client};
use serde_json::json;

use super::peers::MANAGER;
use crate::cluster::call;
use crate::inventory::keeper::bare;
use crate::logging::with_causes;
use crate::reconcile::now;

/// Longest message of a condition in characters: enough for the API server's words.
const MAX_MESSAGE_CHARS: usize = 1_024;

/// Writes the condition when it changes.
pub(super) struct Telling {
    members: Api<DynamicObject>,
    member: String,
    said: Option<(bool, String)>,
    since: Time,
}

impl Telling {
    pub(super) fn new(hub: &Client, member: &str) -> Self {
        let members = Api::all_with(hub.clone(), &ApiResource::erase::<MemberCluster>(&()));
        Self { members, member: member.to_owned(), said: None, since: now() }
    }

    /// Says it, unless it was said. A hub that can't be told hears it next time.
    pub(super) async fn say(&mut self, is_connected: bool, message: &str) {
        let message = crds::shortened(&crds::one_line(message), MAX_MESSAGE_CHARS);
        let next = (is_connected, message);
        if self.said.as_ref() == Some(&next) {
            return;
        }
        if self.said.as_ref().is_some_and(|(before, _)| *before != is_connected) {
            self.since = now();
        }
        let (status, reason) = if is_connected { ("True", "Reached") } else { ("False", "NotReached") };
        let condition = json!({
            "type": CONNECTED, "status": status, "reason": reason, "message": next.1, "lastTransitionTime": self.since,
        });
        let mut body = bare(&self.member);
        body["status"] = json!({"conditions": [condition]});
        let (parameters, body) = (PatchParams::apply(MANAGER).force(), Patch::Apply(body));
        let told = self.members.patch_status(&self.member, &parameters, &body);
        match call("say whether the member is reached", told).await {
            Ok(_) => self.said = Some(next),
            Err(error) => {
                tracing::warn!(error = with_causes(&error), "the hub wasn't told whether the member is reached");
            }
        }
    }
}
