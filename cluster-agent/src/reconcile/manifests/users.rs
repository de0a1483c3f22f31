//! Pods, and what makes pods, that still name an object which is not wanted any more: without it they could not start
//! again. Does I/O.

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

use super::super::Reconciler;
use super::sight::Lives;
use super::stages::RIGHTS;
use crate::cluster::{Error, call};

impl Reconciler {
    /// Finds those of the objects that are in use, and by whom, for people.
    pub(super) async fn used(
        &self,
        objects: &[ObjectRef],
        lives: &Lives,
    ) -> Result<BTreeMap<ObjectRef, String>, Error> {
        let asked: Vec<&ObjectRef> = objects.iter().filter(|object| field_of(object).is_some()).collect();
        let mut used = BTreeMap::new();
        // Classes are in no namespace, and pods of all may name them.
        for namespace in asked.iter().map(|object| object.namespace.as_str()).collect::<BTreeSet<_>>() {
            let users = self.users(namespace).await?;
            for object in asked.iter().filter(|object| object.namespace == namespace) {
                if let Some((user, _)) = users.iter().find(|(_, pod)| names(pod, object)) {
                    used.insert((*object).clone(), user.clone());
                }
            }
        }
        add_rights(&mut used, objects, lives);
        Ok(used)
    }

    /// All that runs in a namespace or would be started again there, with the specification of its pods.
    async fn users(&self, namespace: &str) -> Result<Vec<User>, Error> {
        let mut users = Vec::new();
        for pod in self.all::<Pod>(namespace).await? {
            let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
            if !matches!(phase, Some("Succeeded" | "Failed")) {
                users.push(user(&pod, &pod.spec));
            }
        }
        for set in self.all::<ReplicaSet>(namespace).await? {
            if set.spec.replicas.unwrap_or(1) > 0 {
                users.push(user(&set, &set.spec.template));
            }
        }
        for job in self.all::<Job>(namespace).await? {
            let status = job.status.as_ref();
            let is_over = status
                .is_some_and(|status| status.conditions.iter().flatten().any(|one| ENDS.contains(&one.type_.as_str())));
            if !is_over {
                users.push(user(&job, &job.spec));
            }
        }
        // These may have no pods at present, and make some of this template later.
        users.extend(self.all::<CronJob>(namespace).await?.iter().map(|job| user(job, &job.spec)));
        users.extend(self.all::<Deployment>(namespace).await?.iter().map(|one| user(one, &one.spec)));
        users.extend(self.all::<DaemonSet>(namespace).await?.iter().map(|set| user(set, &set.spec)));
        let sets = self.all::<StatefulSet>(namespace).await?;
        users.extend(sets.iter().map(|set| user(set, &set.spec)));
        let status = |set: StatefulSet| {
            let namespace = set.namespace();
            let status = set.status.filter(|status| status.current_replicas.unwrap_or(0) > 0)?;
            Some((namespace, status.current_revision?))
        };
        let current: BTreeSet<_> = sets.into_iter().filter_map(status).collect();
        for revision in self.all::<ControllerRevision>(namespace).await? {
            if current.contains(&(revision.namespace(), revision.name_any())) {
                users.push(user(&revision, &revision.data));
            }
        }
        Ok(users)
    }

    /// Lists a kind in a namespace, or in all if that is empty. Where the agent may not, pods alone have to tell, which it
    /// may list everywhere.
    async fn all<K>(&self, namespace: &str) -> Result<Vec<K>, Error>
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + DeserializeOwned + Debug,
    {
        let api: Api<K> = match namespace {
            "" => Api::all(self.client.clone()),
            namespace => Api::namespaced(self.client.clone(), namespace),
        };
        match call("list what uses an object", api.list(&ListParams::default())).await {
            Err(error) if error.is_forbidden() && K::kind(&()) != "Pod" => Ok(Vec::new()),
            list => Ok(list?.items),
        }
    }
}

/// An object that has pods or makes them: its name, for people, and where these pods are specified.
type User = (String, Value);

fn user<K: Resource<DynamicType = ()>>(object: &K, pods: &impl Serialize) -> User {
    let name = format!("{} {}/{}", K::kind(&()), object.namespace().unwrap_or_default(), object.name_any());
    // It came as JSON, and it goes as JSON.
    (name, serde_json::to_value(pods).unwrap_or_default())
}

/// The field by which pods name an object of this kind; none where they don't, or where it is never deleted.
fn field_of(object: &ObjectRef) -> Option<&'static str> {
    match (object.group(), object.kind.as_str()) {
        // In volumes and variables: configMap, configMapRef, configMapKeyRef.
        ("", "ConfigMap") => Some("configMap"),
        ("", "ServiceAccount") => Some("serviceAccountName"),
        ("scheduling.k8s.io", "PriorityClass") => Some("priorityClassName"),
        ("node.k8s.io", "RuntimeClass") => Some("runtimeClassName"),
        ("resource.k8s.io", "ResourceClaim") => Some("resourceClaimName"),
        ("resource.k8s.io", "ResourceClaimTemplate") => Some("resourceClaimTemplateName"),
        ("secrets-store.csi.x-k8s.io", "SecretProviderClass") => Some("secretProviderClass"),
        _ => None,
    }
}

/// Adds the rights of accounts that stay because they are in use: bindings that name them, and the roles of these.
fn add_rights(used: &mut BTreeMap<ObjectRef, String>, objects: &[ObjectRef], lives: &Lives) {
    let text = |value: &Value, name: &str| value[name].as_str().unwrap_or_default().to_owned();
    let accounts: Vec<ObjectRef> = used.keys().filter(|object| object.kind == "ServiceAccount").cloned().collect();
    for binding in objects.iter().filter(|object| object.group() == RIGHTS && object.kind.ends_with("Binding")) {
        let Some(live) = lives.value(binding) else { continue };
        let has = |account: &&ObjectRef| {
            let subjects = live["subjects"].as_array().into_iter().flatten();
            subjects.filter(|one| one["kind"] == "ServiceAccount").any(|one| {
                let namespace = one["namespace"].as_str().unwrap_or(&binding.namespace);
                (text(one, "name"), namespace) == (account.name.clone(), account.namespace.as_str())
            })
        };
        let Some(account) = accounts.iter().find(has) else { continue };
        used.insert(binding.clone(), account.to_string());
        let (kind, name) = (text(&live["roleRef"], "kind"), text(&live["roleRef"], "name"));
        let namespace = if kind == "Role" { binding.namespace.as_str() } else { "" };
        let is_role = |object: &&ObjectRef| {
            object.group() == RIGHTS && object.kind == kind && object.name == name && object.namespace == namespace
        };
        if let Some(role) = objects.iter().find(is_role) {
            used.insert(role.clone(), binding.to_string());
        }
    }
}

/// Conditions of a Job that is over.
const ENDS: [&str; 2] = ["Complete", "Failed"];

/// True if a pod's specification, or what holds one, names an object.
fn names(value: &Value, object: &ObjectRef) -> bool {
    let Some(named_by) = field_of(object) else { return false };
    match value {
        Value::Object(fields) => fields.iter().any(|(field, value)| {
            let name = if named_by == "configMap" { &value["name"] } else { value };
            (field.starts_with(named_by) && *name == object.name.as_str()) || names(value, object)
        }),
        Value::Array(elements) => elements.iter().any(|element| names(element, object)),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::fixtures::{config_ref, reference};
    use super::super::readiness::Readiness;
    use super::super::sight::Live;
    use super::*;

    #[test]
    fn classes_are_in_use_while_a_pod_or_a_template_names_them() {
        let cron_job = json!({"jobTemplate": {"spec": {"template": {"spec":
            {"priorityClassName": "slow", "runtimeClassName": "gvisor", "containers": [],
            "volumes": [{"csi": {"volumeAttributes": {"secretProviderClass": "keys-h1"}}}]}}}}});
        for (api_version, kind, name, expected) in [
            ("scheduling.k8s.io/v1", "PriorityClass", "slow", true),
            ("scheduling.k8s.io/v1", "PriorityClass", "gvisor", false),
            ("node.k8s.io/v1", "RuntimeClass", "gvisor", true),
            ("example.com/v1", "PriorityClass", "slow", false),
            ("secrets-store.csi.x-k8s.io/v1", "SecretProviderClass", "keys-h1", true),
        ] {
            assert_eq!(names(&cron_job, &reference(api_version, kind, "", name)), expected, "{api_version} {kind}");
        }
    }

    #[test]
    fn an_account_that_stays_keeps_its_rights() {
        let rights = |kind: &str, name: &str| reference("rbac.authorization.k8s.io/v1", kind, "shop", name);
        let binding = |account: &str, role: &str| {
            let value = json!({"subjects": [{"kind": "ServiceAccount", "name": account, "namespace": "shop"}],
                "roleRef": {"apiGroup": RIGHTS, "kind": "Role", "name": role}});
            Some(Live { value, readiness: Readiness::Unchecked, is_partial: false })
        };
        let bindings = [rights("RoleBinding", "old"), rights("RoleBinding", "other")];
        let lives =
            Lives(bindings.iter().cloned().zip([binding("old", "reader"), binding("other", "writer")]).collect());
        let objects = [&bindings[..], &[rights("Role", "reader"), rights("Role", "writer")]].concat();
        let account = reference("v1", "ServiceAccount", "shop", "old");
        let mut used = BTreeMap::from([(account, "Pod shop/old-1".to_owned())]);
        add_rights(&mut used, &objects, &lives);
        let said: Vec<String> = used.iter().map(|(object, user)| format!("{object}: {user}")).collect();
        let expected = ["Role shop/reader: RoleBinding shop/old", "RoleBinding shop/old: ServiceAccount shop/old"]
            .map(str::to_owned);
        assert!(expected.iter().all(|one| said.contains(one)) && said.len() == 3, "{said:?}");
    }

    #[test]
    fn pods_name_configuration_in_volumes_and_variables_and_the_account_that_they_have() {
        let account = ObjectRef { kind: "ServiceAccount".to_owned(), ..config_ref("a") };
        for (pod, expected) in [
            (json!({"containers": [{"envFrom": [{"configMapRef": {"name": "a"}}]}]}), [true, false]),
            (
                json!({"containers": [{"env": [{"valueFrom": {"configMapKeyRef": {"name": "a", "key": "x"}}}]}]}),
                [true, false],
            ),
            (json!({"volumes": [{"projected": {"sources": [{"configMap": {"name": "a"}}]}}]}), [true, false]),
            (json!({"volumes": [{"secret": {"name": "a"}}, {"configMap": {"name": "b"}}]}), [false, false]),
            (json!({"spec": {"template": {"spec": {"serviceAccountName": "a"}}}}), [false, true]),
        ] {
            assert_eq!([&config_ref("a"), &account].map(|object| names(&pod, object)), expected, "{pod}");
        }
    }
}
