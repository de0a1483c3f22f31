//! Finds pods and pod templates that still reference an object to be pruned. They could not restart without it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use crds::ObjectRef;
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::apps::v1::{ControllerRevision, DaemonSet, Deployment, ReplicaSet, StatefulSet};
use k8s_openapi::api::batch::v1::{CronJob, Job};
use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use kube::{Api, Resource, ResourceExt as _};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::apply::Applier;
use crate::apply::dry_run::staged::RBAC_GROUP;
use crate::apply::plan::hooks::JOB_FINISHED_CONDITIONS;
use crate::apply::plan::needs::{binds_account, reference_field, references_object};
use crate::cluster::Error;
use crate::cluster::list::{OnOversized, list_mapped};
use crate::health::live_objects::LiveObjects;

impl Applier {
    /// Returns the objects that are in use, each with the display name of one referrer.
    pub(super) async fn find_in_use(
        &self,
        objects: &[ObjectRef],
        live_objects: &LiveObjects,
    ) -> Result<BTreeMap<ObjectRef, String>, Error> {
        let candidates: Vec<&ObjectRef> = objects.iter().filter(|object| reference_field(object).is_some()).collect();
        let mut in_use = BTreeMap::new();
        // `PriorityClass` and `RuntimeClass` are cluster-scoped. Their empty namespace lists the pods of all
        // namespaces.
        for namespace in candidates.iter().map(|object| object.namespace.as_str()).collect::<BTreeSet<_>>() {
            let local: Vec<&ObjectRef> =
                candidates.iter().copied().filter(|item| item.namespace == namespace).collect();
            for (referrer, referenced) in self.list_referrers(namespace, &local).await? {
                for index in referenced {
                    in_use.entry(local[index].clone()).or_insert_with(|| referrer.clone());
                }
            }
        }
        add_rbac_in_use(&mut in_use, objects, live_objects);
        Ok(in_use)
    }

    /// Lists everything in a namespace that runs or could start pods that reference one of `objects`.
    async fn list_referrers(&self, namespace: &str, objects: &[&ObjectRef]) -> Result<Vec<Referrer>, Error> {
        let running = |pod: Pod| {
            let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
            if matches!(phase, Some("Succeeded" | "Failed")) { None } else { referrer(&pod, &pod.spec, objects) }
        };
        let scaled_up = |set: ReplicaSet| {
            if set.spec.replicas.unwrap_or(1) > 0 { referrer(&set, &set.spec.template, objects) } else { None }
        };
        let unfinished = |job: Job| {
            let mut conditions = job.status.iter().flat_map(|status| status.conditions.iter().flatten());
            let is_finished = conditions.any(|item| JOB_FINISHED_CONDITIONS.contains(&item.type_.as_str()));
            if is_finished { None } else { referrer(&job, &job.spec, objects) }
        };
        let mut referrers = self.list_all(namespace, running).await?;
        referrers.extend(self.list_all(namespace, scaled_up).await?);
        referrers.extend(self.list_all(namespace, unfinished).await?);
        // These may have no pods now but can create some from the template later.
        referrers.extend(self.list_all(namespace, |job: CronJob| referrer(&job, &job.spec, objects)).await?);
        referrers.extend(self.list_all(namespace, |item: Deployment| referrer(&item, &item.spec, objects)).await?);
        referrers.extend(self.list_all(namespace, |set: DaemonSet| referrer(&set, &set.spec, objects)).await?);
        let with_revision = |set: StatefulSet| {
            let status = set.status.as_ref().filter(|status| status.current_replicas.unwrap_or(0) > 0);
            let revision = status.and_then(|status| Some((set.namespace(), status.current_revision.clone()?)));
            Some((referrer(&set, &set.spec, objects), revision))
        };
        let (sets, revisions): (Vec<_>, BTreeSet<_>) =
            self.list_all(namespace, with_revision).await?.into_iter().unzip();
        referrers.extend(sets.into_iter().flatten());
        let current = |revision: ControllerRevision| {
            let is_current = revisions.contains(&Some((revision.namespace(), revision.name_any())));
            if is_current { referrer(&revision, &revision.data, objects) } else { None }
        };
        referrers.extend(self.list_all(namespace, current).await?);
        Ok(referrers)
    }

    /// Lists and summarizes a kind in a namespace, or in all namespaces if it is empty. Forbidden kinds are skipped,
    /// except Pods, which the agent may list everywhere.
    async fn list_all<K, T>(&self, namespace: &str, summarize: impl Fn(K) -> Option<T>) -> Result<Vec<T>, Error>
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + DeserializeOwned + Debug,
        T: Serialize,
    {
        let api: Api<K> = match namespace {
            "" => Api::all(self.client.clone()),
            namespace => Api::namespaced(self.client.clone(), namespace),
        };
        match list_mapped("list referencing workloads", &api, ListParams::default(), OnOversized::Fail, summarize).await
        {
            Err(error) if error.is_forbidden() && K::kind(&()) != "Pod" => Ok(Vec::new()),
            found => found,
        }
    }
}

/// A pod or workload: its display name and the indexes of the objects that it references.
type Referrer = (String, Vec<usize>);

/// Returns `owner` as a referrer if `pods`, which contains its pod spec, references any of `objects`.
fn referrer<K: Resource<DynamicType = ()>>(
    owner: &K,
    pods: &impl Serialize,
    objects: &[&ObjectRef],
) -> Option<Referrer> {
    // Cannot fail: the value was parsed from JSON.
    let pods = serde_json::to_value(pods).unwrap_or_default();
    let referenced: Vec<usize> = (0..objects.len()).filter(|index| references_object(&pods, objects[*index])).collect();
    let name = format!("{} {}/{}", K::kind(&()), owner.namespace().unwrap_or_default(), owner.name_any());
    (!referenced.is_empty()).then_some((name, referenced))
}

/// Marks the bindings of in-use service accounts, and the roles of those bindings, as in use.
fn add_rbac_in_use(in_use: &mut BTreeMap<ObjectRef, String>, objects: &[ObjectRef], live_objects: &LiveObjects) {
    let string_field = |value: &Value, name: &str| value[name].as_str().unwrap_or_default().to_owned();
    let accounts: Vec<ObjectRef> = in_use.keys().filter(|object| object.kind == "ServiceAccount").cloned().collect();
    for binding in objects.iter().filter(|object| object.group() == RBAC_GROUP && object.kind.ends_with("Binding")) {
        let Some(live) = live_objects.value(binding) else { continue };
        let is_subject = |account: &&ObjectRef| binds_account(&live, &account.namespace, &account.name);
        let Some(account) = accounts.iter().find(is_subject) else { continue };
        in_use.insert(binding.clone(), account.to_string());
        let kind = string_field(&live["roleRef"], "kind");
        let name = string_field(&live["roleRef"], "name");
        let namespace = if kind == "Role" { binding.namespace.as_str() } else { "" };
        let is_role = |object: &&ObjectRef| {
            object.group() == RBAC_GROUP && object.kind == kind && object.name == name && object.namespace == namespace
        };
        if let Some(role) = objects.iter().find(is_role) {
            in_use.insert(role.clone(), binding.to_string());
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::health::live_objects::LiveObject;
    use crate::health::readiness::Readiness;
    use crate::testing::objects::object_ref;

    #[test]
    fn in_use_service_account_keeps_its_rbac() {
        let rbac_ref = |kind: &str, name: &str| object_ref("rbac.authorization.k8s.io/v1", kind, "shop", name);
        let binding = |account: &str, role: &str| {
            let value = json!({"subjects": [{"kind": "ServiceAccount", "name": account, "namespace": "shop"}],
                "roleRef": {"apiGroup": RBAC_GROUP, "kind": "Role", "name": role}});
            Some(LiveObject::new(value, Readiness::Unchecked))
        };
        let bindings = [rbac_ref("RoleBinding", "old"), rbac_ref("RoleBinding", "other")];
        let live_objects =
            LiveObjects(bindings.iter().cloned().zip([binding("old", "reader"), binding("other", "writer")]).collect());
        let objects = [&bindings[..], &[rbac_ref("Role", "reader"), rbac_ref("Role", "writer")]].concat();
        let account = object_ref("v1", "ServiceAccount", "shop", "old");
        let mut in_use = BTreeMap::from([(account, "Pod shop/old-1".to_owned())]);
        add_rbac_in_use(&mut in_use, &objects, &live_objects);
        let actual: Vec<String> = in_use.iter().map(|(object, referrer)| format!("{object}: {referrer}")).collect();
        let expected = ["Role shop/reader: RoleBinding shop/old", "RoleBinding shop/old: ServiceAccount shop/old"]
            .map(str::to_owned);
        assert!(expected.iter().all(|item| actual.contains(item)) && actual.len() == 3, "{actual:?}");
    }
}
