//! Lists the objects that a rollout's spec changes, even if the spec is too large to parse.

use serde::Deserialize;

use crate::{Artifact, ClusterScopeRolloutSpec, Manifest, ObjectRef, Scopes, Workload};

/// The maximum length of any part of a valid object reference, in bytes: that of an API group and version.
const MAX_PART_BYTES: usize = 317;

/// The fields of a spec that identify objects. Serde skips all others without building them.
#[derive(Deserialize)]
struct SpecIdentities {
    workload: Option<WorkloadIdentity>,
    #[serde(default)]
    manifests: Vec<ManifestIdentity>,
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
struct ManifestIdentity {
    api_version: String,
    kind: String,
    metadata: Metadata,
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

    /// Returns the same objects as [`Self::objects`] from the JSON of a spec that an API server has stored, without
    /// parsing the rest. Each part of a reference is cut to 317 bytes, which affects no valid spec. Returns `None` if
    /// the fields that identify the objects are unreadable.
    pub fn objects_in_json(json: &str) -> Option<Vec<ObjectRef>> {
        let SpecIdentities { workload, manifests } = serde_json::from_str(json).ok()?;
        let workload = workload.map(|WorkloadIdentity { api_version, kind, namespace, name }| {
            [api_version.unwrap_or_else(|| "apps/v1".to_owned()), kind, namespace, name]
        });
        let manifests = manifests.into_iter().map(|ManifestIdentity { api_version, kind, metadata }| {
            [api_version, kind, metadata.namespace.unwrap_or_default(), metadata.name.unwrap_or_default()]
        });
        let objects = workload.into_iter().chain(manifests).map(|parts| {
            let [api_version, kind, namespace, name] =
                parts.map(|part| part[..part.floor_char_boundary(MAX_PART_BYTES)].to_owned());
            ObjectRef { api_version, kind, namespace, name }
        });
        Some(objects.collect())
    }
}

impl Scopes {
    /// Returns the scopes that a rollout with this spec changes. For an artifact, these are the declared ones.
    pub fn from_spec(spec: &ClusterScopeRolloutSpec) -> Self {
        spec.artifact.as_ref().map_or_else(|| Self::from_objects(&spec.objects()), Artifact::scopes)
    }
}
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn objects_in_json_match_those_of_the_parsed_spec() {
        for payload in [
            r#""paused": true"#,
            r#""workload": {"kind": "Deployment", "namespace": "shop", "name": "a", "images": {"app": "a"}}"#,
            r#""workload": {"apiVersion": "a.io/v1", "kind": "A", "name": "{{cluster}}", "location": "Hub"}"#,
            r#""manifests": [{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "a"}, "name": 7},
                             {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"namespace": "a", "name": "b"}}]"#,
        ] {
            let json = format!(r#"{{"rolloutStrategy": {{"canary": {{"steps": []}}}}, {payload}}}"#);
            let spec: ClusterScopeRolloutSpec = serde_json::from_str(&json).unwrap();
            assert_eq!(ClusterScopeRolloutSpec::objects_in_json(&json), Some(spec.objects()), "{payload}");
        }
    }
}
