//! References to manifests in an OCI registry.

use std::collections::BTreeSet;
use std::fmt;

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

use crate::common::hash::short_sha256;
use crate::v1alpha1::scopes::{Scopes, names_schema};

/// An OCI artifact that contains manifests, and the scopes that they may change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("(has(self.namespaces) && size(self.namespaces) > 0) || (has(self.kinds) && size(self.kinds) > 0)").message("at least one of namespaces or kinds is required").reason(Reason::FieldValueRequired).field_path(".namespaces"))]
pub struct Artifact {
    /// The repository, without a tag or digest, for example oci://registry.example.com/shop/checkout. The controller
    /// must allow it (see registries in the hub chart's values). At most 255 characters.
    #[schemars(length(max = 255))]
    #[x_kube(validation = Rule::new("self.matches('^oci://[a-z0-9][-a-z0-9.]*(:[0-9]+)?(/[a-z0-9][-a-z0-9._]*)+$')").message("must be oci://HOST/REPOSITORY in lowercase, without a tag or digest").reason(Reason::FieldValueInvalid))]
    pub url: String,
    /// The digest of the artifact's OCI manifest: sha256: and 64 hexadecimal digits.
    #[schemars(length(max = 71), regex(pattern = "^sha256:[0-9a-f]{64}$"))]
    pub digest: String,
    /// The namespaces of the artifact's objects. The user needs the deploy verb on each. If the artifact has an object
    /// in another namespace, the run does not start. At most 100.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    #[schemars(schema_with = "names_schema")]
    pub namespaces: BTreeSet<String>,
    /// The kinds of the artifact's cluster-scoped objects, in lowercase and qualified with their API group, for example
    /// clusterrole.rbac.authorization.k8s.io. The user needs the deploy verb on each. If the artifact has a
    /// cluster-scoped object of another kind, the run does not start. At most 100.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    #[schemars(schema_with = "names_schema")]
    pub kinds: BTreeSet<String>,
}

impl Artifact {
    /// Returns the hash of the payload's content, as 32 hexadecimal digits. It depends only on the digest, so a client can
    /// compute the revision from a spec, and moving an artifact to another registry starts no run.
    pub fn hash(&self) -> String {
        short_sha256(&self.digest)
    }

    /// Returns the declared scopes.
    pub fn scopes(&self) -> Scopes {
        Scopes { namespaces: self.namespaces.clone(), kinds: self.kinds.clone() }
    }
}

/// Formats the reference as `oci://registry.example.com/shop/checkout@sha256:…`.
impl fmt::Display for Artifact {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.url, self.digest)
    }
}
