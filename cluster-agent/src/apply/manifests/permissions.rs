//! Finds all permissions that a change lacks, so that one update of the chart's values is enough (rule 65).

use crds::permissions::{ManifestRules, RequiredPermissions};
use crds::{Intent, PayloadFinding};
use kube::Client;

use crate::apply::Applier;
use crate::apply::desired::substituted_manifests;
use crate::apply::errors::{Error, Rejection};
use crate::apply::policy::Policy;
use crate::apply::snapshot::ManifestState;
use crate::cluster::assignment::Assignment;
use crate::cluster::discovery::DiscoveryCache;
use crate::cluster::permissions::PermissionCache;

impl Applier {
    /// Checks a change that has not started. This only improves the message: each request is checked again.
    pub(super) async fn find_missing_permissions(
        &self,
        assignment: &Assignment,
        state: &ManifestState,
    ) -> Result<Option<Rejection>, Error> {
        let hash = assignment.spec.content_hash().unwrap_or_default();
        let has_started =
            assignment.applied_hash() == Some(&hash) || state.has_started(&hash, &assignment.spec.rollout);
        if has_started || assignment.effective_intent() == Intent::Rollback {
            return Ok(None);
        }
        let mut required = RequiredPermissions::default();
        for manifest in substituted_manifests(assignment).map_while(Result::ok) {
            // No value allows such an object, and its own rejection says so.
            if self.policy.check_object(&manifest.object()).is_err() {
                return Ok(None);
            }
            required.add(&manifest);
        }
        let Self { client, policy, kinds, permissions, .. } = self;
        let finding = PermissionCheck { client, policy, kinds, permissions }.compare(&required).await?;
        Ok(if let PayloadFinding::Denied(message) = finding { Some(Rejection::Invalid(message)) } else { None })
    }
}

/// The agent's permissions, for a run or a plan.
pub(crate) struct PermissionCheck<'a> {
    pub client: &'a Client,
    pub policy: &'a Policy,
    pub kinds: &'a DiscoveryCache,
    pub permissions: &'a PermissionCache,
}

impl PermissionCheck<'_> {
    /// Compares what a payload requires with the policy and the member's RBAC.
    pub async fn compare(&self, required: &RequiredPermissions) -> Result<PayloadFinding, Error> {
        let granted = &self.policy.manifests;
        let mut missing = ManifestRules::default();
        let mut extended = granted.clone();
        for (object, defined) in required.kinds() {
            // The read of the object reports a discovery error, an unknown kind and a wrong scope.
            let kind = self.kinds.find(self.client, object).await.ok().flatten();
            let served = kind.filter(|kind| kind.check_scope(object).is_ok()).map(|kind| kind.resource.plural);
            let Some(resource) = served.as_deref().or(defined) else { continue };
            let namespace = object.namespace.as_str();
            let group = object.group();
            if !granted.allows_object(object, resource)
                || !self.permissions.may_create(self.client, object, resource).await?
            {
                missing.add(namespace, group, resource);
                extended.add(namespace, group, resource);
            }
        }
        let lacks_resources = missing != ManifestRules::default();
        missing.pod_security_labels = required.pod_security_labels && !granted.pod_security_labels;
        let escalating = required.escalating(&extended);
        for object in &escalating {
            missing.add_escalation(object);
        }
        // If only one of the two options is missing, the dry run names the label or the permission.
        Ok(if lacks_resources || (missing.pod_security_labels && !escalating.is_empty()) {
            PayloadFinding::Denied(self.policy.describe_missing(&missing))
        } else if missing == ManifestRules::default() {
            PayloadFinding::Allowed
        } else {
            PayloadFinding::MaybeDenied(self.policy.describe_missing(&missing))
        })
    }
}
