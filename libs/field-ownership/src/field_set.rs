//! Field sets as recorded in `managedFields`, and projections of objects onto them. No I/O.
//!
//! A projection is a copy of an object that contains only the fields in a set. A field that the API server treats as
//! atomic (a scalar, an atomic list or map, or an empty map) is a leaf. Field names are specific to an API version, so
//! an object must be read in the version in which it was applied.

use std::collections::BTreeMap;

use crds::ROLLOUT_LABEL;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use path::{FieldPath, PathStep};

mod compare;
pub mod path;
mod restore;

pub use compare::Baseline;

/// Metadata fields that identify the object or are populated by the API server.
const IDENTITY_FIELDS: [&str; 8] =
    ["name", "namespace", "uid", "resourceVersion", "generation", "creationTimestamp", "selfLink", "managedFields"];

/// Marker for a field that is treated as atomic. This is an extension of the `fieldsV1` format.
const ATOMIC_MARKER: &str = "=";

/// A set of fields. Serializes to the `fieldsV1` format of managed fields.
///
/// The keys of a list element always belong to the set with that element, even if they were defaulted (such as a port's
/// protocol), because the element cannot be found without them. Applying a projection onto a set therefore yields the
/// same set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Value", into = "Value")]
pub struct FieldSet {
    /// True if the field itself is in the set, and not just some of its children.
    is_member: bool,
    /// True if the field is treated as atomic regardless of who owns its children, because a rollout patches it.
    atomic: bool,
    /// The sets of the child fields. None of them is empty.
    children: BTreeMap<PathStep, FieldSet>,
}

impl FieldSet {
    /// Returns the fields that `manager` has applied and still owns, or `None` if it has applied nothing.
    ///
    /// Excludes identity fields, the status and the [`ROLLOUT_LABEL`] label. Also excludes fields recorded in another
    /// API version, where their names may differ.
    pub fn applied_by(manager: &str, object: &Value) -> Option<Self> {
        let is_own_entry = |entry: &&Value| {
            entry_string(entry, "manager") == manager
                && entry_string(entry, "operation") == "Apply"
                && entry_string(entry, "subresource").is_empty()
        };
        let own = managed_entries(object).filter(is_own_entry);
        let own = own.map(|entry| if is_same_version(entry, object) { entry_fields(entry) } else { Self::default() });
        let mut set = own.reduce(|all, set| all.union(&set))?.without_identity();
        for name in ["labels", "annotations"] {
            // The API server drops empty maps. Ignore an applied empty map, so that the projection does not change when
            // another manager adds the first entry.
            set.remove_leaf(&["metadata", name]);
        }
        Some(set)
    }

    /// Returns the fields that `manager` owns through patches instead of applies, such as those that a rollback restored.
    pub fn patched_by(manager: &str, object: &Value) -> Self {
        let own = managed_entries(object).filter(|entry| {
            entry_string(entry, "manager") == manager
                && entry_string(entry, "operation") == "Update"
                && is_same_version(entry, object)
        });
        own.map(entry_fields).reduce(|all, set| all.union(&set)).unwrap_or_default().without_identity()
    }

    /// Removes identity fields, the status and the [`ROLLOUT_LABEL`] label.
    pub(crate) fn without_identity(mut self) -> Self {
        for name in ["apiVersion", "kind", "status"] {
            self.remove(&[name]);
        }
        for name in IDENTITY_FIELDS {
            self.remove(&["metadata", name]);
        }
        self.remove(&["metadata", "labels", ROLLOUT_LABEL]);
        self
    }

    /// Returns the top-level fields of a manifest, apart from its metadata, each as a whole.
    pub fn content_of(manifest: &Value) -> Self {
        let names =
            manifest.as_object().into_iter().flat_map(|fields| fields.keys()).filter(|name| *name != "metadata");
        let fields = names.map(|name| Self::atomic(&FieldPath(vec![PathStep::Field(name.clone())])));
        fields.fold(Self::default(), |all, field| all.union(&field)).without_identity()
    }

    /// Returns a set that contains one atomic field.
    pub fn atomic(path: &FieldPath) -> Self {
        let field = Self { is_member: true, atomic: true, children: BTreeMap::new() };
        path.0.iter().rev().fold(field, |child, step| {
            let mut set = Self::default();
            set.insert(step.clone(), child);
            set
        })
    }

    /// Returns true if the set contains the field or one of its children.
    pub fn contains_path(&self, path: &FieldPath) -> bool {
        self.subset_at(path).is_some()
    }

    /// Returns true if the set is empty.
    pub fn is_empty(&self) -> bool {
        !self.is_member && self.children.is_empty()
    }

    /// Returns true if the set is a single atomic field.
    fn is_leaf(&self) -> bool {
        self.is_member && (self.atomic || self.children.is_empty())
    }

    /// Returns the union of the two sets.
    #[must_use]
    pub fn union(&self, other: &Self) -> Self {
        let mut union = self.clone();
        union.is_member |= other.is_member;
        union.atomic |= other.atomic;
        for (step, set) in &other.children {
            let existing = union.children.get(step).map_or_else(|| set.clone(), |existing| existing.union(set));
            union.children.insert(step.clone(), existing);
        }
        union
    }

    /// Returns the fields that are not in `other`. Remaining list elements keep their keys.
    #[must_use]
    pub fn minus(&self, other: &Self) -> Self {
        let mut rest = Self::default();
        for (step, set) in &self.children {
            let set = other.children.get(step).map_or_else(|| set.clone(), |existing| set.minus(existing));
            rest.insert(step.clone(), set);
        }
        rest
    }

    /// Returns true if `other` is a subset of this set.
    pub fn contains(&self, other: &Self) -> bool {
        let contains_child =
            |(step, set): (&PathStep, &Self)| self.children.get(step).is_some_and(|own| own.contains(set));
        (self.is_member || !other.is_member) && other.children.iter().all(contains_child)
    }

    /// Projects an object onto this set.
    ///
    /// The result has no kind or name. With those added, it is valid input for server-side apply. List elements keep
    /// their order. A map that was applied empty and has no owned fields includes the defaults that the API server
    /// added.
    pub fn project(&self, object: &Value) -> Value {
        self.project_value(object, Some(&all_managed_fields(object))).unwrap_or_else(|| Value::Object(Map::new()))
    }

    /// Projects one value. `owned` holds the fields that any manager owns at this position.
    ///
    /// A map with owned fields is not atomic: if it is a leaf in this set, it was applied empty, and other managers'
    /// fields in it are excluded.
    fn project_value(&self, value: &Value, owned: Option<&Self>) -> Option<Value> {
        let is_atomic =
            self.atomic || (self.children.is_empty() && owned.is_none_or(|owned| owned.children.is_empty()));
        let (picked, is_found) = match value {
            Value::Object(fields) if !is_atomic => {
                let pick = |(step, set): (&PathStep, &Self)| {
                    let PathStep::Field(name) = step else { return None };
                    let owned = owned.and_then(|owned| owned.children.get(step));
                    Some((name.clone(), set.project_value(fields.get(name)?, owned)?))
                };
                let picked: Map<String, Value> = self.children.iter().filter_map(pick).collect();
                let is_found = !picked.is_empty();
                (Value::Object(picked), is_found)
            }
            Value::Array(elements) if !is_atomic => {
                let pick = |element: &Value| {
                    let (step, set) = self.children.iter().find(|(step, _)| step.selects(element))?;
                    let owned = owned.and_then(|owned| owned.children.get(step));
                    // An element with no child fields in the set is atomic.
                    let owned = if set.children.is_empty() { None } else { owned };
                    set.project_value(element, owned)
                };
                let picked: Vec<Value> = elements.iter().filter_map(pick).collect();
                let is_found = !picked.is_empty();
                (Value::Array(picked), is_found)
            }
            atomic => return self.is_leaf().then(|| atomic.clone()),
        };
        (self.is_member || is_found).then_some(picked)
    }

    /// Merges two projections onto subsets of this set. Where both have a value, `base` wins.
    pub fn merge(&self, base: &Value, extra: &Value) -> Value {
        let mut merged = base.clone();
        match (&mut merged, extra) {
            (Value::Object(merged), Value::Object(extra)) if !self.children.is_empty() => {
                for (name, value) in extra {
                    let set = self.children.get(&PathStep::Field(name.clone()));
                    let value = match (merged.get(name), set) {
                        (Some(base), Some(set)) => set.merge(base, value),
                        (Some(base), None) => base.clone(),
                        (None, _) => value.clone(),
                    };
                    merged.insert(name.clone(), value);
                }
            }
            (Value::Array(merged), Value::Array(extra)) => {
                for element in extra {
                    let Some((step, set)) = self.children.iter().find(|(step, _)| step.selects(element)) else {
                        continue;
                    };
                    match merged.iter_mut().find(|base| step.selects(base)) {
                        Some(base) => *base = set.merge(base, element),
                        None => merged.push(element.clone()),
                    }
                }
            }
            _ => {}
        }
        merged
    }

    /// Returns the field paths, omitting the keys of list elements that have other fields in the set.
    pub fn paths(&self) -> Vec<FieldPath> {
        let mut paths = Vec::new();
        self.add_paths(&FieldPath::default(), &mut paths);
        paths
    }

    fn add_paths(&self, path: &FieldPath, paths: &mut Vec<FieldPath>) {
        let initial_len = paths.len();
        for (step, set) in self.children.iter().filter(|(step, _)| !is_key(path, step)) {
            set.add_paths(&path.join(step), paths);
        }
        if self.is_member && paths.len() == initial_len {
            paths.push(path.clone());
        }
    }

    /// Returns the paths of the list elements that contain fields of this set.
    pub fn element_paths(&self) -> Vec<FieldPath> {
        let mut found = Vec::new();
        for (step, set) in &self.children {
            let path = FieldPath(vec![step.clone()]);
            found.extend(step.is_list_element().then(|| path.clone()));
            found.extend(set.element_paths().into_iter().map(|extra| FieldPath([&path.0[..], &extra.0[..]].concat())));
        }
        found
    }

    /// Returns the paths at which two projections onto this set differ. An added or removed list element counts as one
    /// difference, as does a reordered list.
    pub fn changed_paths(&self, expected: &Value, live: &Value) -> Vec<FieldPath> {
        let mut paths = Vec::new();
        self.add_changed_paths(Some(expected), Some(live), &FieldPath::default(), &mut paths);
        paths
    }

    fn add_changed_paths(
        &self,
        expected: Option<&Value>,
        live: Option<&Value>,
        path: &FieldPath,
        paths: &mut Vec<FieldPath>,
    ) {
        if expected == live {
            return;
        }
        let initial_len = paths.len();
        let is_one_sided = expected.is_none() || live.is_none();
        if !(is_one_sided && path.0.last().is_some_and(PathStep::is_list_element)) {
            for (step, set) in &self.children {
                let [expected, live] = [expected, live].map(|value| value.and_then(|value| step.find(value)));
                set.add_changed_paths(expected, live, &path.join(step), paths);
            }
        }
        if paths.len() == initial_len {
            paths.push(path.clone());
        }
    }

    fn subset_at(&self, path: &FieldPath) -> Option<&Self> {
        path.0.iter().try_fold(self, |set, step| set.children.get(step))
    }

    /// Inserts a child set. A non-atomic list element also gets its key fields.
    fn insert(&mut self, step: PathStep, mut set: Self) {
        if let PathStep::Key(keys) = &step
            && !set.children.is_empty()
        {
            set.is_member = true;
            for name in keys.keys() {
                set.children
                    .entry(PathStep::Field(name.clone()))
                    .or_insert_with(|| Self { is_member: true, ..Self::default() });
            }
        }
        if !set.is_empty() {
            self.children.insert(step, set);
        }
    }

    /// Removes the field with this path of names, and all of its children.
    pub fn remove(&mut self, names: &[&str]) {
        let [name, rest @ ..] = names else { return };
        let step = PathStep::Field((*name).to_owned());
        let Some(set) = self.children.get_mut(&step) else { return };
        if set.is_leaf() && !rest.is_empty() {
            return;
        }
        set.remove(rest);
        // Remove an emptied parent, which would otherwise become a leaf.
        if rest.is_empty() || set.children.is_empty() {
            self.children.remove(&step);
        }
    }

    /// Removes a field or list element and all of its children.
    pub fn remove_path(&mut self, path: &[PathStep]) {
        match path {
            [] => *self = Self::default(),
            [step, rest @ ..] => {
                if let Some(set) = self.children.get_mut(step) {
                    set.remove_path(rest);
                }
                self.remove_empty_children();
            }
        }
    }

    /// Removes everything below `location`. `[]` matches the list elements that also exist in `predicted_new`.
    pub fn remove_below(&mut self, location: &[&str], predicted_new: Option<&Value>) {
        let [name, rest @ ..] = location else {
            *self = Self::default();
            return;
        };
        for (step, set) in &mut self.children {
            let predicted_new = predicted_new.and_then(|predicted_new| step.find(predicted_new));
            let is_match = match step {
                PathStep::Field(field) => field == name,
                PathStep::Key(_) | PathStep::Item(_) => *name == "[]" && predicted_new.is_some(),
            };
            if is_match {
                set.remove_below(rest, predicted_new);
            }
        }
        self.remove_empty_children();
    }

    /// Removes empty child sets. If none remain, this set becomes empty instead of turning into a leaf.
    fn remove_empty_children(&mut self) {
        let had_children = !self.children.is_empty();
        self.children.retain(|_, set| !set.is_empty());
        self.is_member &= !(had_children && self.children.is_empty());
    }

    fn remove_leaf(&mut self, names: &[&str]) {
        let path = FieldPath(names.iter().map(|name| PathStep::Field((*name).to_owned())).collect());
        if self.subset_at(&path).is_some_and(Self::is_leaf) {
            self.remove(names);
        }
    }

    /// Parses the children of a field. `{}` denotes a leaf.
    fn parse_children(fields: &Value) -> Self {
        let mut set = Self::from(fields);
        set.is_member |= set.children.is_empty();
        set
    }
}

impl From<&Value> for FieldSet {
    fn from(fields: &Value) -> Self {
        let mut set = Self::default();
        for (text, child) in fields.as_object().into_iter().flatten() {
            match PathStep::parse(text) {
                Some(step) => set.insert(step, Self::parse_children(child)),
                None if text == ATOMIC_MARKER => {
                    set.is_member = true;
                    set.atomic = true;
                }
                None => set.is_member |= text == ".",
            }
        }
        set
    }
}

impl From<Value> for FieldSet {
    fn from(fields: Value) -> Self {
        Self::from(&fields)
    }
}

impl From<FieldSet> for Value {
    fn from(set: FieldSet) -> Self {
        let is_member = (set.is_member && !set.children.is_empty()).then(|| (".".to_owned(), Self::Object(Map::new())));
        let atomic = set.atomic.then(|| (ATOMIC_MARKER.to_owned(), Self::Object(Map::new())));
        let children = set.children.into_iter().map(|(step, set)| (step.encode(), Self::from(set)));
        Self::Object(is_member.into_iter().chain(atomic).chain(children).collect())
    }
}

/// Returns the field manager other than `own_manager` that owns a field. If there are several, returns the latest
/// writer.
pub fn owner_of<'a>(object: &'a Value, path: &FieldPath, own_manager: &str) -> Option<&'a str> {
    let string_field = |entry: &'a Value, name: &str| entry.get(name).and_then(Value::as_str);
    let others = managed_entries(object).filter(|entry| string_field(entry, "manager") != Some(own_manager));
    // Timestamps are all UTC in the same format, so they sort correctly as strings.
    let last = others
        .filter(|entry| entry_fields(entry).subset_at(path).is_some())
        .max_by_key(|entry| string_field(entry, "time"));
    last.and_then(|entry| string_field(entry, "manager"))
}

/// Returns the paths of all owned fields of an object.
pub fn managed_paths(object: &Value) -> Vec<FieldPath> {
    all_managed_fields(object).paths()
}

/// Returns all owned fields that are recorded in the object's API version.
fn all_managed_fields(object: &Value) -> FieldSet {
    let same_version = managed_entries(object).filter(|entry| is_same_version(entry, object));
    same_version.map(entry_fields).reduce(|all, set| all.union(&set)).unwrap_or_default()
}

/// Returns true if a managed fields entry is recorded in the object's API version.
pub fn is_same_version(entry: &Value, object: &Value) -> bool {
    entry.get("apiVersion").is_none_or(|version| Some(version) == object.get("apiVersion"))
}

/// Returns a string field of a managed fields entry, or `""` if it is absent.
pub fn entry_string<'a>(entry: &'a Value, name: &str) -> &'a str {
    entry.get(name).and_then(Value::as_str).unwrap_or_default()
}

/// Returns the entries of an object's `managedFields`.
pub fn managed_entries(object: &Value) -> impl Iterator<Item = &Value> {
    object.pointer("/metadata/managedFields").and_then(Value::as_array).into_iter().flatten()
}

/// Returns the fields of one managed fields entry.
pub fn entry_fields(entry: &Value) -> FieldSet {
    entry.get("fieldsV1").map(FieldSet::from).unwrap_or_default()
}

/// Returns the list elements that an entry's manager created, as opposed to only modified.
pub fn created_list_elements(entry: &Value) -> Vec<FieldPath> {
    let mut found = Vec::new();
    if let Some(fields) = entry.get("fieldsV1") {
        add_elements(fields, &FieldPath::default(), &mut found);
    }
    found
}

fn add_elements(fields: &Value, path: &FieldPath, found: &mut Vec<FieldPath>) {
    for (text, child) in fields.as_object().into_iter().flatten() {
        let Some(step) = PathStep::parse(text) else { continue };
        let path = path.join(&step);
        add_elements(child, &path, found);
        if matches!(step, PathStep::Key(_)) && child.get(".").is_some() {
            found.push(path);
        }
    }
}

/// Returns true if `step` leads to a key field of the list element at the end of `path`.
fn is_key(path: &FieldPath, step: &PathStep) -> bool {
    matches!((path.0.last(), step), (Some(PathStep::Key(keys)), PathStep::Field(name)) if keys.contains_key(name))
}

#[cfg(test)]
#[path = "field_set/field_set_test.rs"]
mod tests;
