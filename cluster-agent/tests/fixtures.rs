//! Finds every field that the agents of earlier commits have stored in their `ConfigMap`s. See `e2e/fixtures/README.md`.

#![allow(clippy::unwrap_used, missing_docs)]

use std::collections::BTreeSet;

use cluster_agent::apply::snapshot::ManifestState;
use cluster_agent::hub::accept::high_water_marks::HighWaterMarks;
use e2e::fixture::{Fixture, LostFields, MEMBERS};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// Checks the JSON under a key of the `ConfigMap`s. Returns the names of those that have the key.
fn check<T: Serialize + DeserializeOwned>(fixture: &Fixture, key: &str) -> BTreeSet<String> {
    let (mut lost, mut names) = (LostFields::default(), BTreeSet::new());
    for object in MEMBERS.iter().flat_map(|member| fixture.objects(member).unwrap()) {
        let Some(text) = object["data"][key].as_str() else { continue };
        let name = object["metadata"]["name"].as_str().unwrap();
        let stored: Value = serde_json::from_str(text).unwrap();
        lost.compare(name, key, &stored, &json!(serde_json::from_str::<T>(text).unwrap()));
        names.insert(name.to_owned());
    }
    assert!(lost.0.is_empty(), "{} needs a migration for: {lost:#?}", fixture.dir.display());
    names
}

#[test]
fn every_field_of_the_fences_and_the_manifest_states_is_found() {
    for fixture in Fixture::all() {
        assert!(check::<HighWaterMarks>(&fixture, "fences.json").contains("cluster-agent-fences"));
        assert!(check::<ManifestState>(&fixture, "state").contains("cluster-agent-manifests-manifests"));
    }
}
