//! Computes field sets by comparing values: the fields that a change alters, and stale fields that a freshly created
//! object would not have. No I/O.

use std::collections::BTreeSet;

use serde_json::{Map, Value};

use super::path::equals_json;
use super::{FieldSet, PathStep, all_managed_fields};

/// Fields that the control plane populates regardless of who applied the object, as (kind, parent field, field name).
/// An empty kind matches any kind. These fields are never considered stale.
const SERVER_POPULATED: [(&str, &str, &str); 9] = [
    ("Service", "spec", "clusterIP"),
    ("Service", "spec", "clusterIPs"),
    ("Service", "spec", "healthCheckNodePort"),
    ("Service", "spec", "ipFamilies"),
    ("Service", "spec", "ipFamilyPolicy"),
    ("Service", "ports", "nodePort"),
    ("PersistentVolumeClaim", "spec", "volumeName"),
    ("APIService", "spec", "caBundle"),
    ("", "clientConfig", "caBundle"),
];

/// The dry-run objects that a live object is compared with.
#[derive(Clone, Copy, Debug)]
pub struct Baseline<'a> {
    /// The object that the manifest alone would create.
    pub predicted_new: &'a Value,
    /// The object that all managed fields would create from scratch, if known.
    ///
    /// Unowned fields that are missing here are kept, such as a container that an admission policy added to this
    /// specific object.
    pub recreated: Option<&'a Value>,
}

impl FieldSet {
    /// Returns the fields that differ between two states of an object, excluding identity and status.
    ///
    /// List elements are matched by the keys in either state's managed fields. Lists without keys are atomic.
    pub fn difference(before: &Value, after: &Value) -> Self {
        let key_source = all_managed_fields(before).union(&all_managed_fields(after));
        diff_values(Some(before), Some(after), Some(&key_source)).without_identity()
    }

    /// Returns the fields that exist only because of earlier writes, excluding those in `others`.
    ///
    /// These are defaults that conflict with the manifest (such as `rollingUpdate` after a switch to the `Recreate`
    /// strategy), deprecated aliases, and previously applied fields that the manifest omits, even if they have a
    /// default.
    pub fn stale_fields(live: &Value, baseline: Baseline<'_>, others: &Self) -> Self {
        let managed = all_managed_fields(live);
        let applied = all_managed_fields(baseline.predicted_new);
        let cursor = Cursor {
            kind: live.get("kind").and_then(Value::as_str).unwrap_or_default(),
            parent: "",
            predicted_new: Some(baseline.predicted_new),
            recreated: baseline.recreated,
            others: Some(others),
            key_source: Some(&managed.union(&applied)),
            managed: Some(&managed),
            applied: Some(&applied),
        };
        cursor.stale_fields(live).without_identity()
    }

    /// Returns all managed fields of an object, excluding identity, status, finalizers and owner references.
    pub fn managed_in(object: &Value) -> Self {
        let mut set = all_managed_fields(object).without_identity();
        for name in ["finalizers", "ownerReferences"] {
            set.remove(&["metadata", name]);
        }
        set
    }

    /// Returns the fields of this set that appear in a manifest.
    #[must_use]
    pub fn named_in(&self, manifest: &Value) -> Self {
        let mut named = Self { is_member: self.is_member, ..Self::default() };
        for (step, set) in &self.children {
            // A key that the manifest omits has its default value.
            let is_selected = |element: &&Value| match step {
                PathStep::Key(keys) => {
                    keys.iter().all(|(name, text)| element.get(name).is_none_or(|value| equals_json(value, text)))
                }
                _ => step.selects(element),
            };
            let found = match step {
                PathStep::Field(name) => manifest.get(name),
                _ => manifest.as_array().and_then(|elements| elements.iter().find(is_selected)),
            };
            if let Some(found) = found {
                named.insert(step.clone(), set.named_in(found));
            }
        }
        named
    }

    /// Returns the intersection of the two sets.
    #[must_use]
    pub fn intersection(&self, other: &Self) -> Self {
        let mut common = Self { is_member: self.is_member && other.is_member, ..Self::default() };
        for (step, set) in &self.children {
            if let Some(other) = other.children.get(step) {
                common.insert(step.clone(), set.intersection(other));
            }
        }
        common
    }

    fn leaf() -> Self {
        Self { is_member: true, ..Self::default() }
    }
}

/// Returns the step to a list element, using the same keys as its siblings in `key_source`. Returns `None` if the list
/// is atomic.
fn step_to(element: &Value, key_source: Option<&FieldSet>) -> Option<PathStep> {
    key_source?.children.keys().find_map(|step| match step {
        PathStep::Field(_) => None,
        PathStep::Item(_) => Some(PathStep::Item(element.to_string())),
        PathStep::Key(keys) => {
            let key = |name: &String| Some((name.clone(), element.get(name)?.to_string()));
            Some(PathStep::Key(keys.keys().filter_map(key).collect())).filter(|step| *step != PathStep::Key([].into()))
        }
    })
}

fn steps_to_elements(list: &[Value], key_source: Option<&FieldSet>) -> Option<Vec<PathStep>> {
    list.iter().map(|element| step_to(element, key_source)).collect()
}

fn diff_values(before: Option<&Value>, after: Option<&Value>, key_source: Option<&FieldSet>) -> FieldSet {
    if before == after {
        return FieldSet::default();
    }
    let sides = [before, after];
    let child_key_source = |step: &PathStep| key_source.and_then(|key_source| key_source.children.get(step));
    // Record an empty value too, to distinguish it from an absent one.
    let is_empty = |value: &&Value| **value == Value::Array(Vec::new()) || **value == Value::Object(Map::new());
    let mut set = FieldSet { is_member: sides.iter().flatten().any(is_empty), ..FieldSet::default() };
    if sides.iter().flatten().all(|value| value.is_object()) {
        let maps = || sides.iter().flatten().filter_map(|value| value.as_object());
        for name in maps().flat_map(|map| map.keys()).collect::<BTreeSet<_>>() {
            let [before, after] = sides.map(|value| value.and_then(|value| value.get(name)));
            let step = PathStep::Field(name.clone());
            let child = diff_values(before, after, child_key_source(&step));
            set.insert(step, child);
        }
    } else if sides.iter().flatten().all(|value| value.is_array()) {
        let lists = sides.map(|value| value.and_then(Value::as_array).map_or(&[][..], Vec::as_slice));
        let [Some(first), Some(second)] = lists.map(|list| steps_to_elements(list, key_source)) else {
            return FieldSet::leaf();
        };
        let is_reordered = first != second;
        for step in first.iter().chain(&second).collect::<BTreeSet<_>>() {
            let [before, after] =
                lists.map(|list| list.iter().filter(|element| step.selects(element)).collect::<Vec<_>>());
            let mut child = match (before.as_slice(), after.as_slice()) {
                (before, after) if before == after => FieldSet::default(),
                ([] | [_], [] | [_]) => {
                    diff_values(before.first().copied(), after.first().copied(), child_key_source(step))
                }
                // Duplicate key: treat all elements with this key as one atomic value.
                _ => FieldSet::leaf(),
            };
            if let PathStep::Key(keys) = step
                && child.is_empty()
                && is_reordered
            {
                // Record only the key, which preserves the element's position.
                let key = |name: &String| (PathStep::Field(name.clone()), FieldSet::leaf());
                child = FieldSet { is_member: true, atomic: false, children: keys.keys().map(key).collect() };
            }
            set.insert(step.clone(), child);
        }
    }
    if set.is_empty() { FieldSet::leaf() } else { set }
}

/// A position in an object, with the values and field sets at that position.
#[derive(Clone, Copy)]
struct Cursor<'a> {
    /// The kind of the object.
    kind: &'a str,
    /// The name of the enclosing field. For a list element, the name of the list.
    parent: &'a str,
    /// The values at this position in the two [`Baseline`] objects.
    predicted_new: Option<&'a Value>,
    recreated: Option<&'a Value>,
    /// The fields that remain with other managers.
    others: Option<&'a FieldSet>,
    /// The fields from which list keys are derived.
    key_source: Option<&'a FieldSet>,
    /// The fields that any manager owns.
    managed: Option<&'a FieldSet>,
    /// The fields that the manifest sets.
    applied: Option<&'a FieldSet>,
}

impl<'a> Cursor<'a> {
    /// Returns the cursor one step deeper.
    fn descend(self, step: &'a PathStep) -> Self {
        let child = |set: Option<&'a FieldSet>| set.and_then(|set| set.children.get(step));
        let value = |value: Option<&'a Value>| value.and_then(|value| step.find(value));
        Self {
            kind: self.kind,
            parent: if let PathStep::Field(name) = step { name } else { self.parent },
            predicted_new: value(self.predicted_new),
            recreated: value(self.recreated),
            others: child(self.others),
            key_source: child(self.key_source),
            managed: child(self.managed),
            applied: child(self.applied),
        }
    }

    /// Returns true if the control plane populates this field. If the manifest omits the parent, the field is removed
    /// with it.
    fn is_server_populated(self, name: &str) -> bool {
        let is_here = |(kind, parent, field): &(&str, &str, &str)| {
            (kind.is_empty() || *kind == self.kind) && *parent == self.parent && *field == name
        };
        self.predicted_new.is_some() && SERVER_POPULATED.iter().any(is_here)
    }

    fn stale_fields(self, live: &Value) -> FieldSet {
        if self.others.is_some_and(FieldSet::is_leaf) || self.predicted_new == Some(live) {
            return FieldSet::default();
        }
        let is_unclaimed = self.others.is_none() && self.applied.is_none();
        if is_unclaimed && self.managed.is_some_and(FieldSet::is_leaf) {
            return FieldSet::leaf();
        }
        let mut set = FieldSet::default();
        match live {
            Value::Object(fields) if !fields.is_empty() => {
                for (name, live) in fields.iter().filter(|(name, _)| !self.is_server_populated(name)) {
                    let step = PathStep::Field(name.clone());
                    let found = self.descend(&step).stale_fields(live);
                    set.insert(step, found);
                }
            }
            Value::Array(elements)
                if !elements.is_empty() && steps_to_elements(elements, self.key_source).is_some() =>
            {
                for element in elements {
                    let Some(step) = step_to(element, self.key_source) else { continue };
                    let found = self.descend(&step).stale_fields(element);
                    set.insert(step, found);
                }
            }
            _ if self.predicted_new.is_none() && is_unclaimed && self.recreated.is_some() => return FieldSet::leaf(),
            _ => {}
        }
        set
    }
}
