//! Lists the objects that a rollout's spec changes, even if the spec is too large to parse.

use serde::Deserialize;
use serde_json::json;
use serde_json::value::RawValue;

use crate::{
    ActionKind, ClusterScopeRollout, ClusterScopeRolloutSpec, Content, Manifest, ObjectRef, Payload, Revision, Scopes,
    Workload,
};

/// The maximum length of any part of a valid object reference, in bytes: that of an API group and version.
const MAX_PART_BYTES: usize = 317;

/// The fields of a spec that identify objects. Serde skips all others without building them.
#[derive(Deserialize)]
struct SpecIdentities<'a> {
    workload: Option<WorkloadIdentity>,
    #[serde(default, borrow)]
    manifests: Vec<ManifestIdentity<'a>>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct WorkloadIdentity {
    api_version: Option<String>,
    kind: String,
    namespace: String,
    name: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ManifestIdentity<'a> {
    api_version: String,
    kind: String,
    metadata: Metadata,
    /// The schema allows any value here, which must not make the object unreadable.
    #[serde(borrow)]
    spec: Option<&'a RawValue>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct TargetNamespaces {
    target_namespace: Option<String>,
    storage_namespace: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Metadata {
    namespace: Option<String>,
    name: Option<String>,
}

impl ClusterScopeRolloutSpec {
    /// Returns the objects that the spec changes in each member.
    pub fn objects(&self) -> Vec<ObjectRef> {
        self.workload.iter().map(Workload::object).chain(self.manifests.iter().map(Manifest::object)).collect()
    }

    /// Returns a manifest for each of [`Self::objects`] from the JSON of a spec that an API server has stored, without
    /// parsing the rest. It has only the fields that determine the object and its scopes. Each is cut to 317 bytes, which
    /// affects no valid spec. Returns `None` if the fields that identify the objects are unreadable.
    pub fn outlines_in_json(json: &str) -> Option<Vec<Manifest>> {
        let SpecIdentities { workload, manifests } = serde_json::from_str(json).ok()?;
        let workload = workload.map(|WorkloadIdentity { api_version, kind, namespace, name }| ManifestIdentity {
            api_version: api_version.unwrap_or_else(|| "apps/v1".to_owned()),
            kind,
            metadata: Metadata { namespace: Some(namespace), name: Some(name) },
            spec: None,
        });
        Some(workload.iter().chain(&manifests).map(ManifestIdentity::to_outline).collect())
    }
}

impl ManifestIdentity<'_> {
    fn to_outline(&self) -> Manifest {
        let targets: TargetNamespaces =
            self.spec.and_then(|spec| serde_json::from_str(spec.get()).ok()).unwrap_or_default();
        let [namespace, name, target, storage] =
            [&self.metadata.namespace, &self.metadata.name, &targets.target_namespace, &targets.storage_namespace]
                .map(|part| cut(part.as_deref().unwrap_or_default()));
        Manifest(json!({
            "apiVersion": cut(&self.api_version),
            "kind": cut(&self.kind),
            "metadata": {"namespace": namespace, "name": name},
            "spec": {"targetNamespace": target, "storageNamespace": storage},
        }))
    }
}

fn cut(part: &str) -> &str {
    &part[..part.floor_char_boundary(MAX_PART_BYTES)]
}

impl Scopes {
    /// Returns the scopes that contain these manifests, and the namespaces that Flux deploys them to.
    pub fn from_manifests(manifests: &[Manifest]) -> Self {
        let mut scopes = Self::from_objects(&manifests.iter().map(Manifest::object).collect::<Vec<_>>());
        let delivered = manifests.iter().flat_map(Manifest::target_namespaces);
        scopes.namespaces.extend(delivered.map(str::to_owned));
        scopes
    }

    /// Returns the scopes of a revision.
    pub fn from_payload(payload: &Payload) -> Self {
        match &payload.content {
            Content::Images(workload) => Self { namespaces: [workload.namespace.clone()].into(), ..Self::default() },
            Content::Fields(fields) => Self::from_objects(std::slice::from_ref(&fields.object)),
            Content::Manifests(manifests) => {
                let mut scopes = Self::from_objects(&manifests.objects);
                scopes.namespaces.extend(manifests.target_namespaces.iter().cloned());
                scopes
            }
        }
    }

    /// Returns the scopes that an artifact with these manifests must declare. The gate reads the metrics of declared workloads.
    pub fn for_artifact(manifests: &[Manifest]) -> Self {
        let mut scopes = Self::from_manifests(manifests);
        let deployers = manifests.iter().filter(|manifest| manifest.object().deploys_other_objects());
        let declared = deployers.filter_map(Manifest::declared_workloads).flatten().flatten();
        scopes.namespaces.extend(declared.map(|workload| workload.namespace));
        scopes
    }

    /// Returns the scopes of a rollout on the hub: those of its spec, and those that its clusters still have objects in.
    pub fn from_rollout(rollout: &ClusterScopeRollout) -> Self {
        Self::from_spec(&rollout.spec).with_deployed(rollout.status.as_ref())
    }

    /// Returns the scopes that an action on a revision must list. The rollback of a finished run also restores earlier revisions.
    pub fn for_action(rollout: &ClusterScopeRollout, action: ActionKind, revision: &Revision) -> Self {
        let scopes = Self::from_rollout(rollout);
        let Some(status) = rollout.status.as_ref().filter(|_| action == ActionKind::Rollback) else { return scopes };
        let is_in_progress = status.accepted_revision.as_ref() != Some(revision)
            && status.runs.iter().any(|run| run.revision == *revision);
        if is_in_progress { scopes } else { scopes.union(&status.rollback_scopes) }
    }

    /// Adds `status.deployedScopes` to these scopes of a spec.
    #[must_use]
    pub fn with_deployed(self, status: Option<&crate::ClusterScopeRolloutStatus>) -> Self {
        match status {
            Some(status) => self.union(&status.deployed_scopes),
            None => self,
        }
    }

    /// Returns the scopes that a rollout with this spec changes. For an artifact, these are the declared ones.
    pub fn from_spec(spec: &ClusterScopeRolloutSpec) -> Self {
        if let Some(artifact) = &spec.artifact {
            return artifact.scopes();
        }
        let mut scopes = Self::from_objects(&spec.objects());
        scopes.namespaces.extend(Self::from_manifests(&spec.manifests).namespaces);
        scopes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outlines_have_the_objects_and_scopes_of_the_parsed_spec() {
        for payload in [
            r#""paused": true"#,
            r#""workload": {"kind": "Deployment", "namespace": "shop", "name": "a", "images": {"app": "a"}}"#,
            r#""workload": {"apiVersion": "a.io/v1", "kind": "A", "name": "{{cluster}}", "location": "Hub"}"#,
            r#""manifests": [{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "a"}, "name": 7},
                             {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"namespace": "a", "name": "b"}}]"#,
            r#""manifests": [{"apiVersion": "helm.toolkit.fluxcd.io/v2", "kind": "HelmRelease",
                              "metadata": {"namespace": "a"}, "spec": {"targetNamespace": "b", "storageNamespace": "c"}},
                             {"apiVersion": "a.io/v1", "kind": "A", "spec": 7},
                             {"apiVersion": "a.io/v1", "kind": "A", "spec": {"targetNamespace": "d"}}]"#,
        ] {
            let json = format!(r#"{{"rolloutStrategy": {{"canary": {{"steps": []}}}}, {payload}}}"#);
            let spec: ClusterScopeRolloutSpec = serde_json::from_str(&json).unwrap();
            let outlines = ClusterScopeRolloutSpec::outlines_in_json(&json).unwrap();
            assert_eq!(outlines.iter().map(Manifest::object).collect::<Vec<_>>(), spec.objects(), "{payload}");
            assert_eq!(Scopes::from_manifests(&outlines), Scopes::from_spec(&spec), "{payload}");
        }
    }
}
