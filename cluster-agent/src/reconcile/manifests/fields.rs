//! Sets of fields, as API servers write them down for each field manager, and what an object has in such a set. No I/O.
//!
//! A field that the API server takes as a whole – a plain value, an atomic list or map, an empty map – is a leaf.
//! Fields are named in one version of a kind: an object is to be read in the version in which it was applied.

use std::collections::BTreeMap;

use crds::ROLLOUT_LABEL;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::path::{FieldPath, Step};

mod difference;
mod restore;

pub use difference::Anew;

/// Fields of the metadata that say which object it is, or are the API server's own.
const IDENTITY: [&str; 8] =
    ["name", "namespace", "uid", "resourceVersion", "generation", "creationTimestamp", "selfLink", "managedFields"];

/// The mark of a field that counts as a whole. API servers have none such.
const WHOLE: &str = "=";

/// A set of fields. As JSON it is the `fieldsV1` of managed fields.
///
/// Keys of list elements belong to it with their element, whether they were written or are the API server's defaults
/// (the protocol of a port): an element could not be found again without them. So the set of what was projected onto a
/// set, and then applied, is that set again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Value", into = "Value")]
pub struct FieldSet {
    /// True if the field itself belongs to the set, and not only some of what is in it.
    itself: bool,
    /// True if the field counts as a whole, whoever owns what in it: a rollout names it.
    whole: bool,
    /// The sets of the fields below this one; none of these is empty.
    below: BTreeMap<Step, FieldSet>,
}

impl FieldSet {
    /// The fields that this field manager has applied to an object and still owns, but for those that say which object
    /// it is, its status and the label [`ROLLOUT_LABEL`]; none if it has applied nothing. Fields that are written down
    /// in another version of the kind have other names there, and are left out.
    pub fn of(manager: &str, object: &Value) -> Option<Self> {
        let is_ours = |entry: &&Value| {
            text(entry, "manager") == manager
                && text(entry, "operation") == "Apply"
                && text(entry, "subresource").is_empty()
        };
        let ours = managed(object).filter(is_ours);
        let ours = ours.map(|entry| if is_readable(entry, object) { fields(entry) } else { Self::default() });
        let mut set = ours.reduce(|all, set| all.union(&set))?.without_identity();
        for name in ["labels", "annotations"] {
            // API servers don't keep empty ones: that one was applied must not matter when somebody else adds the
            // first.
            set.remove_leaf(&["metadata", name]);
        }
        Some(set)
    }

    /// The set without the fields that say which object it is, its status and the label [`ROLLOUT_LABEL`].
    fn without_identity(mut self) -> Self {
        for name in ["apiVersion", "kind", "status"] {
            self.remove(&[name]);
        }
        for name in IDENTITY {
            self.remove(&["metadata", name]);
        }
        self.remove(&["metadata", "labels", ROLLOUT_LABEL]);
        self
    }

    /// The set of one field, which counts as a whole.
    pub(super) fn whole(path: &FieldPath) -> Self {
        let field = Self { itself: true, whole: true, below: BTreeMap::new() };
        path.0.iter().rev().fold(field, |within, step| {
            let mut set = Self::default();
            set.insert(step.clone(), within);
            set
        })
    }

    /// True if there is nothing in the set.
    pub fn is_empty(&self) -> bool {
        !self.itself && self.below.is_empty()
    }

    /// True if the set is one field that is taken as a whole.
    fn is_leaf(&self) -> bool {
        self.itself && (self.whole || self.below.is_empty())
    }

    /// The fields that are in at least one of the two sets.
    #[must_use]
    pub fn union(&self, other: &Self) -> Self {
        let mut union = self.clone();
        union.itself |= other.itself;
        union.whole |= other.whole;
        for (step, set) in &other.below {
            let known = union.below.get(step).map_or_else(|| set.clone(), |known| known.union(set));
            union.below.insert(step.clone(), known);
        }
        union
    }

    /// The fields that are not in the other set; keys stay with their element.
    #[must_use]
    pub fn minus(&self, other: &Self) -> Self {
        let mut rest = Self::default();
        for (step, set) in &self.below {
            let set = other.below.get(step).map_or_else(|| set.clone(), |known| set.minus(known));
            rest.insert(step.clone(), set);
        }
        rest
    }

    /// True if all fields of the other set are in this one.
    pub fn contains(&self, other: &Self) -> bool {
        let has = |(step, set): (&Step, &Self)| self.below.get(step).is_some_and(|ours| ours.contains(set));
        (self.itself || !other.itself) && other.below.iter().all(has)
    }

    /// The part of an object that is in these fields: an object again, without kind and name. Elements of lists are in
    /// the order in which they are there. Server-side apply takes it, with kind and name. A map that was applied as an
    /// empty one, and in which nobody owns a field, is there with the defaults that the API server has put into it.
    pub fn project(&self, object: &Value) -> Value {
        self.pick(object, Some(&managed_of(object))).unwrap_or_else(|| Value::Object(Map::new()))
    }

    /// `owned` is what anybody owns there: a map in which somebody owns fields is not taken as a whole, and what is a
    /// leaf here was applied as an empty one. Fields of others in it are no matter of this set.
    fn pick(&self, value: &Value, owned: Option<&Self>) -> Option<Value> {
        let is_whole = self.whole || (self.below.is_empty() && owned.is_none_or(|owned| owned.below.is_empty()));
        let (picked, is_found) = match value {
            Value::Object(fields) if !is_whole => {
                let pick = |(step, set): (&Step, &Self)| {
                    let Step::Field(name) = step else { return None };
                    let owned = owned.and_then(|owned| owned.below.get(step));
                    Some((name.clone(), set.pick(fields.get(name)?, owned)?))
                };
                let picked: Map<String, Value> = self.below.iter().filter_map(pick).collect();
                let is_found = !picked.is_empty();
                (Value::Object(picked), is_found)
            }
            Value::Array(elements) if !is_whole => {
                let pick = |element: &Value| {
                    let (step, set) = self.below.iter().find(|(step, _)| step.is_to(element))?;
                    let owned = owned.and_then(|owned| owned.below.get(step));
                    // An element without fields of its own is there as a whole.
                    set.pick(element, owned.filter(|_| !set.below.is_empty()))
                };
                let picked: Vec<Value> = elements.iter().filter_map(pick).collect();
                let is_found = !picked.is_empty();
                (Value::Array(picked), is_found)
            }
            whole => return self.is_leaf().then(|| whole.clone()),
        };
        (self.itself || is_found).then_some(picked)
    }

    /// `kept` with what it lacks of `more`: two projections onto parts of this set. What is in both stays as in `kept`.
    pub fn merge(&self, kept: &Value, more: &Value) -> Value {
        let mut merged = kept.clone();
        match (&mut merged, more) {
            (Value::Object(merged), Value::Object(more)) if !self.below.is_empty() => {
                for (name, value) in more {
                    let set = self.below.get(&Step::Field(name.clone()));
                    let value = match (merged.get(name), set) {
                        (Some(kept), Some(set)) => set.merge(kept, value),
                        (Some(kept), None) => kept.clone(),
                        (None, _) => value.clone(),
                    };
                    merged.insert(name.clone(), value);
                }
            }
            (Value::Array(merged), Value::Array(more)) => {
                for element in more {
                    let Some((step, set)) = self.below.iter().find(|(step, _)| step.is_to(element)) else { continue };
                    match merged.iter_mut().find(|kept| step.is_to(kept)) {
                        Some(kept) => *kept = set.merge(kept, element),
                        None => merged.push(element.clone()),
                    }
                }
            }
            _ => {}
        }
        merged
    }

    /// The paths of the fields, but for keys of list elements that have other fields in the set.
    pub fn paths(&self) -> Vec<FieldPath> {
        let mut paths = Vec::new();
        self.add_paths(&FieldPath::default(), &mut paths);
        paths
    }

    fn add_paths(&self, path: &FieldPath, paths: &mut Vec<FieldPath>) {
        let before = paths.len();
        for (step, set) in self.below.iter().filter(|(step, _)| !is_key(path, step)) {
            set.add_paths(&path.then(step), paths);
        }
        if self.itself && paths.len() == before {
            paths.push(path.clone());
        }
    }

    /// The paths of the elements of lists in which there are fields of the set.
    pub(super) fn elements(&self) -> Vec<FieldPath> {
        let mut found = Vec::new();
        for (step, set) in &self.below {
            let path = FieldPath(vec![step.clone()]);
            found.extend(step.is_into_list().then(|| path.clone()));
            found.extend(set.elements().into_iter().map(|more| FieldPath([&path.0[..], &more.0[..]].concat())));
        }
        found
    }

    /// The paths at which two projections onto this set differ. An element of a list that only one of them has is one
    /// difference, and so is another order.
    pub fn changed(&self, expected: &Value, live: &Value) -> Vec<FieldPath> {
        let mut paths = Vec::new();
        self.add_changed(Some(expected), Some(live), &FieldPath::default(), &mut paths);
        paths
    }

    fn add_changed(
        &self,
        expected: Option<&Value>,
        live: Option<&Value>,
        path: &FieldPath,
        paths: &mut Vec<FieldPath>,
    ) {
        if expected == live {
            return;
        }
        let before = paths.len();
        let is_one_sided = expected.is_none() || live.is_none();
        if !(is_one_sided && path.0.last().is_some_and(Step::is_into_list)) {
            for (step, set) in &self.below {
                let [expected, live] = [expected, live].map(|value| value.and_then(|value| step.find(value)));
                set.add_changed(expected, live, &path.then(step), paths);
            }
        }
        if paths.len() == before {
            paths.push(path.clone());
        }
    }

    fn at(&self, path: &FieldPath) -> Option<&Self> {
        path.0.iter().try_fold(self, |set, step| set.below.get(step))
    }

    /// Adds what is in a field; its keys belong to an element of a list that is not there as a whole.
    fn insert(&mut self, step: Step, mut set: Self) {
        if let Step::Key(keys) = &step
            && !set.below.is_empty()
        {
            set.itself = true;
            for name in keys.keys() {
                set.below.entry(Step::Field(name.clone())).or_insert_with(|| Self { itself: true, ..Self::default() });
            }
        }
        if !set.is_empty() {
            self.below.insert(step, set);
        }
    }

    pub(super) fn remove(&mut self, names: &[&str]) {
        let [name, rest @ ..] = names else { return };
        let step = Step::Field((*name).to_owned());
        let Some(set) = self.below.get_mut(&step) else { return };
        if set.is_leaf() && !rest.is_empty() {
            return;
        }
        set.remove(rest);
        // Without what was in it, it must not become a leaf.
        if rest.is_empty() || set.below.is_empty() {
            self.below.remove(&step);
        }
    }

    /// Takes a field or an element out of the set, with all that is in it.
    pub(super) fn drop(&mut self, path: &[Step]) {
        match path {
            [] => *self = Self::default(),
            [step, rest @ ..] => {
                if let Some(set) = self.below.get_mut(step) {
                    set.drop(rest);
                }
                self.leave_out_empty();
            }
        }
    }

    /// Takes all that is in a place out of the set. `[]` stands for those elements of a list that `fresh` has, too.
    pub(super) fn release(&mut self, place: &[&str], fresh: Option<&Value>) {
        let [name, rest @ ..] = place else {
            *self = Self::default();
            return;
        };
        for (step, set) in &mut self.below {
            let fresh = fresh.and_then(|fresh| step.find(fresh));
            let is_there = match step {
                Step::Field(field) => field == name,
                Step::Key(_) | Step::Item(_) => *name == "[]" && fresh.is_some(),
            };
            if is_there {
                set.release(rest, fresh);
            }
        }
        self.leave_out_empty();
    }

    /// Removes the sets of which nothing is left. Without what was in it, this one must not become a leaf.
    fn leave_out_empty(&mut self) {
        let had_some = !self.below.is_empty();
        self.below.retain(|_, set| !set.is_empty());
        self.itself &= !(had_some && self.below.is_empty());
    }

    fn remove_leaf(&mut self, names: &[&str]) {
        let path = FieldPath(names.iter().map(|name| Step::Field((*name).to_owned())).collect());
        if self.at(&path).is_some_and(Self::is_leaf) {
            self.remove(names);
        }
    }

    /// The set of what is in a field, of which `{}` is all that is said if the field is taken as a whole.
    fn within(fields: &Value) -> Self {
        let mut set = Self::from(fields);
        set.itself |= set.below.is_empty();
        set
    }
}

impl From<&Value> for FieldSet {
    fn from(fields: &Value) -> Self {
        let mut set = Self::default();
        for (text, within) in fields.as_object().into_iter().flatten() {
            match Step::parse(text) {
                Some(step) => set.insert(step, Self::within(within)),
                None if text == WHOLE => (set.itself, set.whole) = (true, true),
                None => set.itself |= text == ".",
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
        let itself = (set.itself && !set.below.is_empty()).then(|| (".".to_owned(), Self::Object(Map::new())));
        let whole = set.whole.then(|| (WHOLE.to_owned(), Self::Object(Map::new())));
        let below = set.below.into_iter().map(|(step, set)| (step.text(), Self::from(set)));
        Self::Object(itself.into_iter().chain(whole).chain(below).collect())
    }
}

/// The field manager other than `ours` that owns a field of an object; of several the one that wrote last.
pub fn owner_of<'a>(object: &'a Value, path: &FieldPath, ours: &str) -> Option<&'a str> {
    let text = |entry: &'a Value, name: &str| entry.get(name).and_then(Value::as_str);
    let others = managed(object).filter(|entry| text(entry, "manager") != Some(ours));
    // Times are all in UTC and of the same form: their texts are in the same order.
    let last = others.filter(|entry| fields(entry).at(path).is_some()).max_by_key(|entry| text(entry, "time"));
    last.and_then(|entry| text(entry, "manager"))
}

/// The paths of all fields of an object that have an owner.
pub(super) fn managed_paths(object: &Value) -> Vec<FieldPath> {
    managed_of(object).paths()
}

/// The fields of an object that have an owner, as far as they are written down in the version in which the object was
/// read.
fn managed_of(object: &Value) -> FieldSet {
    let readable = managed(object).filter(|entry| is_readable(entry, object));
    readable.map(fields).reduce(|all, set| all.union(&set)).unwrap_or_default()
}

/// True if the fields of an entry have the names that they have in this object.
pub(super) fn is_readable(entry: &Value, object: &Value) -> bool {
    entry.get("apiVersion").is_none_or(|version| Some(version) == object.get("apiVersion"))
}

/// A text in an entry of managed fields; empty where there is none.
pub(super) fn text<'a>(entry: &'a Value, name: &str) -> &'a str {
    entry.get(name).and_then(Value::as_str).unwrap_or_default()
}

/// The entries of an object's managed fields.
pub(super) fn managed(object: &Value) -> impl Iterator<Item = &Value> {
    object.pointer("/metadata/managedFields").and_then(Value::as_array).into_iter().flatten()
}

/// The fields of one entry.
pub(super) fn fields(entry: &Value) -> FieldSet {
    entry.get("fieldsV1").map(FieldSet::from).unwrap_or_default()
}

/// The elements of lists that the manager of an entry has put into an object, and not only changed.
pub(super) fn elements(entry: &Value) -> Vec<FieldPath> {
    let mut found = Vec::new();
    if let Some(fields) = entry.get("fieldsV1") {
        add_elements(fields, &FieldPath::default(), &mut found);
    }
    found
}

fn add_elements(fields: &Value, path: &FieldPath, found: &mut Vec<FieldPath>) {
    for (text, within) in fields.as_object().into_iter().flatten() {
        let Some(step) = Step::parse(text) else { continue };
        let path = path.then(&step);
        add_elements(within, &path, found);
        if matches!(step, Step::Key(_)) && within.get(".").is_some() {
            found.push(path);
        }
    }
}

/// True if the next step leads to a key by which the list element at the end of the path is found.
fn is_key(path: &FieldPath, step: &Step) -> bool {
    matches!((path.0.last(), step), (Some(Step::Key(keys)), Step::Field(name)) if keys.contains_key(name))
}

#[cfg(test)]
#[path = "fields_test.rs"]
mod tests;
