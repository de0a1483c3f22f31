//! Objects on the hub that stand for members (`workload.location: Hub`), and what the hub's own agent calls them.
//!
//! The store has such an assignment like any other: under the member and the rollout. The agent of the hub looks after
//! many members' objects on one API server, so there each assignment has a name of its own.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::fields::CLUSTER;
use crate::{Report, RolloutAssignment};

/// The member that an object on the hub stands for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct StandsFor {
    /// Name of the member.
    #[schemars(length(min = 1, max = 63))]
    pub member: String,
    /// metadata.name of the rollout on the hub.
    #[schemars(length(min = 1, max = 63))]
    pub rollout: String,
    /// Name of the object as the rollout has it, with a placeholder for the member's.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
}

impl StandsFor {
    /// The name of the assignment on the hub. It has a dot, and the member's name none.
    pub fn assignment(&self) -> String {
        format!("{}.{}", self.rollout, self.member)
    }
}

impl RolloutAssignment {
    /// The assignment as the agent of the hub gets it, whose member has this name. One of an object in the member stays
    /// as it is.
    #[must_use]
    pub fn to_hub(mut self, hub: &str) -> Self {
        let Some(stands_for) = &self.spec.stands_for else { return self };
        let (name, object) = (stands_for.assignment(), stands_for.name.replace(CLUSTER, &stands_for.member));
        self.rename(hub, name, object);
        self
    }

    /// The assignment as the store has it: the opposite of [`Self::to_hub`].
    #[must_use]
    pub fn from_hub(mut self) -> Self {
        let Some(stands_for) = self.spec.stands_for.clone() else { return self };
        self.rename(&stands_for.member, stands_for.rollout, stands_for.name);
        self
    }

    fn rename(&mut self, member: &str, name: String, object: String) {
        member.clone_into(&mut self.spec.member);
        self.spec.rollout.name.clone_from(&name);
        self.metadata.name = Some(name);
        if let Some(fields) = self.spec.manifests.as_mut().and_then(|manifests| manifests.fields.as_mut()) {
            fields.object.name = object;
        }
    }
}

impl Report {
    /// The report as the store has it: under the member that the object stands for.
    #[must_use]
    pub fn from_hub(mut self) -> Self {
        if let Some(stands_for) = &self.stands_for {
            (self.member, self.rollout) = (stands_for.member.clone(), stands_for.rollout.clone());
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assignment(stands_for: &str) -> RolloutAssignment {
        crate::yaml::from_str(&format!(
            "{{apiVersion: rollout.example.com/v1alpha1, kind: RolloutAssignment, metadata: {{name: checkout}}, spec: {{
                member: prod-eu, rollout: {{name: checkout, uid: u, run: 1}}, revision: r, intent: Apply,
                fence: {{epoch: 1, generation: 2}}, deadlineSeconds: 60, {stands_for} manifests: {{hash: h, fields: {{
                  object: {{apiVersion: argoproj.io/v1alpha1, kind: Application, namespace: argocd, name: '{{{{cluster}}}}-checkout'}},
                  set: [{{path: spec.source.targetRevision, value: v2}}]}}}}}}}}"
        ))
        .unwrap()
    }

    #[test]
    fn an_object_on_the_hub_has_names_of_its_own_there_and_comes_back_as_it_was() {
        let stored = assignment("standsFor: {member: prod-eu, rollout: checkout, name: '{{cluster}}-checkout'},");
        let sent = stored.clone().to_hub("hub");
        let object = &sent.spec.manifests.as_ref().unwrap().fields.as_ref().unwrap().object;
        assert_eq!((sent.spec.member.as_str(), object.name.as_str()), ("hub", "prod-eu-checkout"));
        assert_eq!(sent.metadata.name.as_deref(), Some("checkout.prod-eu"));
        assert_eq!(sent.from_hub(), stored);
        let of_member = assignment("");
        assert_eq!(of_member.clone().to_hub("hub"), of_member);
        assert_eq!(of_member.clone().from_hub(), of_member);
    }
}
