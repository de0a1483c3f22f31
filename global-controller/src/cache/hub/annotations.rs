//! Selects the annotations of a `MemberCluster` that the controller keeps in memory.

use std::collections::BTreeMap;
use std::fmt;

use crds::{BINDING_ANNOTATION, MAX_VARIABLES_BYTES};
use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

use crate::common::records::ENROLLMENT_ANNOTATION;

/// The controller's own annotations. They are kept however many others there are.
const OWN_KEYS: [&str; 2] = [ENROLLMENT_ANNOTATION, BINDING_ANNOTATION];
/// A copy of the whole object, which nearly every member has.
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";
/// Maximum memory of the other annotations of one member. The API server allows 256 KiB.
const MAX_TOTAL_BYTES: usize = 32 * 1024;
/// The memory of a map entry, apart from its text.
const ENTRY_BYTES: usize = 64;

/// The annotations that are within the limits.
#[derive(Default)]
pub(super) struct Annotations {
    pub kept: BTreeMap<String, String>,
    bytes: usize,
}

impl Annotations {
    fn add(&mut self, key: &str, value: &str) {
        let bytes = if OWN_KEYS.contains(&key) { 0 } else { key.len() + value.len() + ENTRY_BYTES };
        if key != LAST_APPLIED && value.len() <= MAX_VARIABLES_BYTES && self.bytes + bytes <= MAX_TOTAL_BYTES {
            self.bytes += bytes;
            self.kept.insert(key.to_owned(), value.to_owned());
        }
    }
}

/// Returns the annotations that `spec.substitute` can refer to.
pub(crate) fn variable_annotations(all: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let mut annotations = Annotations::default();
    for (key, value) in all.iter().filter(|(key, _)| !OWN_KEYS.contains(&key.as_str())) {
        annotations.add(key, value);
    }
    annotations.kept
}

impl<'de> Deserialize<'de> for Annotations {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self::default())
    }
}

impl<'de> Visitor<'de> for Annotations {
    type Value = Self;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a map of annotations")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut entries: A) -> Result<Self, A::Error> {
        while let Some((key, json)) = entries.next_entry::<String, &RawValue>()? {
            if key != LAST_APPLIED
                && let Ok(value) = serde_json::from_str::<String>(json.get())
            {
                self.add(&key, &value);
            }
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rule_66_annotations_are_bounded_and_never_displace_the_binding() {
        let mut all: BTreeMap<_, _> = (0..5_000).map(|number| (format!("n{number}"), "x".to_owned())).collect();
        all.insert("large".to_owned(), "x".repeat(5_000));
        all.extend([LAST_APPLIED, "mirror", BINDING_ANNOTATION].map(|key| (key.to_owned(), "x".to_owned())));
        let mut kept = serde_json::from_str::<Annotations>(&serde_json::to_string(&all).unwrap()).unwrap().kept;
        assert!(kept.remove(BINDING_ANNOTATION).is_some() && kept.len() < 500);
        assert_eq!([LAST_APPLIED, "large", "mirror"].map(|key| kept.contains_key(key)), [false, false, true]);
        assert_eq!(variable_annotations(&all), kept, "a plan sees the same annotations in a member from a file");
    }
}
