//! `spec.manifests`, in which an empty list differs from no list.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::manifest::Manifest;

/// The manifests in a spec. An empty list is a payload that deletes the rollout's objects, and no list is no payload.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct InlineManifests(Option<Vec<Manifest>>);

impl InlineManifests {
    /// Returns whether the spec lacks the field.
    pub fn is_unset(&self) -> bool {
        self.0.is_none()
    }

    /// Removes the field from the spec.
    pub fn clear(&mut self) {
        self.0 = None;
    }
}

impl std::ops::Deref for InlineManifests {
    type Target = [Manifest];

    fn deref(&self) -> &Self::Target {
        self.0.as_deref().unwrap_or_default()
    }
}

impl From<Vec<Manifest>> for InlineManifests {
    fn from(manifests: Vec<Manifest>) -> Self {
        Self(Some(manifests))
    }
}

impl FromIterator<Manifest> for InlineManifests {
    fn from_iter<I: IntoIterator<Item = Manifest>>(manifests: I) -> Self {
        Vec::from_iter(manifests).into()
    }
}

impl JsonSchema for InlineManifests {
    fn schema_name() -> std::borrow::Cow<'static, str> {
        "InlineManifests".into()
    }

    fn inline_schema() -> bool {
        true
    }

    fn json_schema(generator: &mut schemars::SchemaGenerator) -> schemars::Schema {
        Vec::<Manifest>::json_schema(generator)
    }
}

#[cfg(test)]
mod tests {
    use crate::{ClusterScopeRolloutSpec, FullPayload, Manifests, Payload, spec_hash};

    fn spec(fields: &str) -> ClusterScopeRolloutSpec {
        crate::yaml::from_str(&format!("{{targetClusters: [m], {fields}}}")).unwrap()
    }

    #[test]
    fn rule_03_empty_list_is_a_payload_and_a_missing_list_is_none() {
        assert_eq!(Payload::from_spec(&spec("paused: false")), None);
        let payload = Payload::from_spec(&spec("manifests: []")).unwrap();
        assert!(payload.is_empty());
        assert!(FullPayload { payload, manifests: Vec::new() }.is_complete());
        assert_eq!(serde_json::to_value(spec("manifests: []")).unwrap()["manifests"], serde_json::json!([]));
    }

    #[test]
    fn rule_03_manifests_that_are_lost_or_not_pulled_are_not_empty() {
        let lost = Manifests { hash: String::new(), ..Manifests::of(&[]) };
        assert!(!Payload::from(crate::Content::Manifests(lost)).is_empty());
        let artifact = spec("manifests: [], artifact: {url: 'oci://a/b', digest: c, namespaces: [shop]}");
        assert!(!Payload::from_spec(&artifact).unwrap().is_empty());
    }

    #[test]
    fn rule_43_empty_list_keeps_the_spec_hash_of_earlier_releases() {
        assert_eq!(spec_hash(&spec("manifests: []")), spec_hash(&spec("paused: false")));
    }
}
