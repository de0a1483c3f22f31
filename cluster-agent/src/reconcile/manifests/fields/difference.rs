//! Sets of fields by comparison of values: what a change alters in an object, and what would not be there if an object
//! were made anew. No I/O.

use std::collections::BTreeSet;

use serde_json::{Map, Value};

use super::super::path::reads;
use super::{FieldSet, Step, managed_of};

/// Fields that a control plane fills in by itself, whoever has applied the rest of the object: the kind (any, if it is
/// empty), the field that they are in, and their name. They are never taken for something that is left over.
const FILLED_IN: [(&str, &str, &str); 9] = [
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

/// The objects that one that is there is compared with.
#[derive(Clone, Copy, Debug)]
pub struct Anew<'a> {
    /// The object as its manifest alone would make it.
    pub fresh: &'a Value,
    /// The object as all that anybody has written in it would make it anew; none if that is not known. What nobody has
    /// written and what is missing here, such as a container that a policy adds to this very object, stays.
    pub remade: Option<&'a Value>,
}

impl FieldSet {
    /// Fields in which two states of one object differ, but for its identity and its status. Elements of lists are told
    /// apart by the keys that the managed fields of either state have for their list; other lists are taken as a whole.
    pub fn difference(before: &Value, after: &Value) -> Self {
        let known = managed_of(before).union(&managed_of(after));
        between(Some(before), Some(after), Some(&known)).without_identity()
    }

    /// Fields that are there only because of what was written before: defaults of another branch of a union, old
    /// aliases, and what somebody has applied and the manifest leaves out, also where it has a default. What is in
    /// `others` is somebody else's, and not among them.
    pub fn left_over(live: &Value, anew: Anew<'_>, others: &Self) -> Self {
        let (written, applied) = (managed_of(live), managed_of(anew.fresh));
        let place = Place {
            kind: live.get("kind").and_then(Value::as_str).unwrap_or_default(),
            parent: "",
            fresh: Some(anew.fresh),
            remade: anew.remade,
            others: Some(others),
            known: Some(&written.union(&applied)),
            written: Some(&written),
            applied: Some(&applied),
        };
        place.left_over(live).without_identity()
    }

    /// The fields of an object that anybody has written, but for its identity, its status, and who holds it.
    pub fn written(object: &Value) -> Self {
        let mut set = managed_of(object).without_identity();
        for name in ["finalizers", "ownerReferences"] {
            set.remove(&["metadata", name]);
        }
        set
    }

    /// The fields of this set that a manifest names.
    #[must_use]
    pub fn named_in(&self, manifest: &Value) -> Self {
        let mut named = Self { itself: self.itself, ..Self::default() };
        for (step, set) in &self.below {
            // A key that a manifest leaves out has its default.
            let has = |element: &&Value| match step {
                Step::Key(keys) => {
                    keys.iter().all(|(name, text)| element.get(name).is_none_or(|value| reads(value, text)))
                }
                _ => step.is_to(element),
            };
            let found = match step {
                Step::Field(name) => manifest.get(name),
                _ => manifest.as_array().and_then(|elements| elements.iter().find(has)),
            };
            if let Some(found) = found {
                named.insert(step.clone(), set.named_in(found));
            }
        }
        named
    }

    /// The fields that are in both sets.
    #[must_use]
    pub fn common(&self, other: &Self) -> Self {
        let mut common = Self { itself: self.itself && other.itself, ..Self::default() };
        for (step, set) in &self.below {
            if let Some(other) = other.below.get(step) {
                common.insert(step.clone(), set.common(other));
            }
        }
        common
    }

    fn leaf() -> Self {
        Self { itself: true, ..Self::default() }
    }
}

/// The step to an element of a list whose other elements are known by such steps; none: the list is one value.
fn step_to(element: &Value, known: Option<&FieldSet>) -> Option<Step> {
    known?.below.keys().find_map(|step| match step {
        Step::Field(_) => None,
        Step::Item(_) => Some(Step::Item(element.to_string())),
        Step::Key(keys) => {
            let key = |name: &String| Some((name.clone(), element.get(name)?.to_string()));
            Some(Step::Key(keys.keys().filter_map(key).collect())).filter(|step| *step != Step::Key([].into()))
        }
    })
}

fn steps(list: &[Value], known: Option<&FieldSet>) -> Option<Vec<Step>> {
    list.iter().map(|element| step_to(element, known)).collect()
}

fn between(before: Option<&Value>, after: Option<&Value>, known: Option<&FieldSet>) -> FieldSet {
    if before == after {
        return FieldSet::default();
    }
    let sides = [before, after];
    let below = |step: &Step| known.and_then(|known| known.below.get(step));
    // That one was there and empty must be known as well.
    let is_empty = |value: &&Value| **value == Value::Array(Vec::new()) || **value == Value::Object(Map::new());
    let mut set = FieldSet { itself: sides.iter().flatten().any(is_empty), ..FieldSet::default() };
    if sides.iter().flatten().all(|value| value.is_object()) {
        let maps = || sides.iter().flatten().filter_map(|value| value.as_object());
        for name in maps().flat_map(|map| map.keys()).collect::<BTreeSet<_>>() {
            let [before, after] = sides.map(|value| value.and_then(|value| value.get(name)));
            let step = Step::Field(name.clone());
            let within = between(before, after, below(&step));
            set.insert(step, within);
        }
    } else if sides.iter().flatten().all(|value| value.is_array()) {
        let lists = sides.map(|value| value.and_then(Value::as_array).map_or(&[][..], Vec::as_slice));
        let [Some(first), Some(second)] = lists.map(|list| steps(list, known)) else { return FieldSet::leaf() };
        let is_reordered = first != second;
        for step in first.iter().chain(&second).collect::<BTreeSet<_>>() {
            let [before, after] = lists.map(|list| list.iter().filter(|one| step.is_to(one)).collect::<Vec<_>>());
            let mut within = match (before.as_slice(), after.as_slice()) {
                (before, after) if before == after => FieldSet::default(),
                ([] | [_], [] | [_]) => between(before.first().copied(), after.first().copied(), below(step)),
                // The key is there twice: only all of its elements together say what is meant.
                _ => FieldSet::leaf(),
            };
            if let Step::Key(keys) = step
                && within.is_empty()
                && is_reordered
            {
                // Its key alone, which says where it is.
                let key = |name: &String| (Step::Field(name.clone()), FieldSet::leaf());
                within = FieldSet { itself: true, whole: false, below: keys.keys().map(key).collect() };
            }
            set.insert(step.clone(), within);
        }
    }
    if set.is_empty() { FieldSet::leaf() } else { set }
}

/// One place in an object, with what is known of it.
#[derive(Clone, Copy)]
struct Place<'a> {
    /// The kind of the object.
    kind: &'a str,
    /// The name of the field that this place is in; elements of a list are in that of the list.
    parent: &'a str,
    /// The values that are here in the objects of [`Anew`].
    fresh: Option<&'a Value>,
    remade: Option<&'a Value>,
    /// The fields that stay with others.
    others: Option<&'a FieldSet>,
    /// The fields by which elements of lists are known.
    known: Option<&'a FieldSet>,
    /// The fields that somebody has written.
    written: Option<&'a FieldSet>,
    /// The fields that the manifest sets.
    applied: Option<&'a FieldSet>,
}

impl<'a> Place<'a> {
    /// The place that is one step further.
    fn then(self, step: &'a Step) -> Self {
        let within = |set: Option<&'a FieldSet>| set.and_then(|set| set.below.get(step));
        let value = |value: Option<&'a Value>| value.and_then(|value| step.find(value));
        Self {
            kind: self.kind,
            parent: if let Step::Field(name) = step { name } else { self.parent },
            fresh: value(self.fresh),
            remade: value(self.remade),
            others: within(self.others),
            known: within(self.known),
            written: within(self.written),
            applied: within(self.applied),
        }
    }

    /// True if a control plane fills in the field of this name. Where the manifest has nothing of the kind, it goes with
    /// the rest.
    fn is_filled_in(self, name: &str) -> bool {
        let is_here = |(kind, parent, field): &(&str, &str, &str)| {
            (kind.is_empty() || *kind == self.kind) && *parent == self.parent && *field == name
        };
        self.fresh.is_some() && FILLED_IN.iter().any(is_here)
    }

    fn left_over(self, live: &Value) -> FieldSet {
        if self.others.is_some_and(FieldSet::is_leaf) || self.fresh == Some(live) {
            return FieldSet::default();
        }
        let is_free = self.others.is_none() && self.applied.is_none();
        if is_free && self.written.is_some_and(FieldSet::is_leaf) {
            return FieldSet::leaf();
        }
        let mut set = FieldSet::default();
        match live {
            Value::Object(fields) if !fields.is_empty() => {
                for (name, live) in fields.iter().filter(|(name, _)| !self.is_filled_in(name)) {
                    let step = Step::Field(name.clone());
                    let found = self.then(&step).left_over(live);
                    set.insert(step, found);
                }
            }
            Value::Array(elements) if !elements.is_empty() && steps(elements, self.known).is_some() => {
                for element in elements {
                    let Some(step) = step_to(element, self.known) else { continue };
                    let found = self.then(&step).left_over(element);
                    set.insert(step, found);
                }
            }
            _ if self.fresh.is_none() && is_free && self.remade.is_some() => return FieldSet::leaf(),
            _ => {}
        }
        set
    }
}
