//! Putting fields of an object back to what they were, without the schema of its kind. No I/O.

use serde_json::{Map, Value};

use super::{FieldSet, Step, managed_of};

impl FieldSet {
    /// `live` with these fields as they are in `before`, a projection onto this set: those that are missing there are
    /// removed, and everything else stays. An element whose key a list has twice comes back as often as it was there.
    pub fn restored(&self, live: &Value, before: &Value) -> Value {
        let owned = managed_of(live);
        self.restore(Some(live), Some(before), Some(&owned)).unwrap_or_else(|| live.clone())
    }

    fn restore(&self, live: Option<&Value>, before: Option<&Value>, owned: Option<&Self>) -> Option<Value> {
        if self.is_empty() {
            return live.cloned();
        }
        if self.whole || self.below.is_empty() {
            let is_same = live.is_some_and(|live| self.pick(live, owned).as_ref() == before);
            return if is_same { live.cloned() } else { before.cloned() };
        }
        match live.or(before)? {
            Value::Object(_) => self.restore_map(live, before, owned),
            Value::Array(_) => self.restore_list(live, before, owned),
            _ => before.cloned(),
        }
    }

    fn restore_map(&self, live: Option<&Value>, before: Option<&Value>, owned: Option<&Self>) -> Option<Value> {
        let mut fields: Map<String, Value> = live.and_then(Value::as_object).cloned().unwrap_or_default();
        for (step, set) in &self.below {
            let Step::Field(name) = step else { continue };
            let owned = owned.and_then(|owned| owned.below.get(step));
            match set.restore(fields.get(name), before.and_then(|before| before.get(name)), owned) {
                Some(value) => fields.insert(name.clone(), value),
                None => fields.remove(name),
            };
        }
        // A map that the change has brought goes with the last field in it.
        (!fields.is_empty() || before.is_some()).then_some(Value::Object(fields))
    }

    fn restore_list(&self, live: Option<&Value>, before: Option<&Value>, owned: Option<&Self>) -> Option<Value> {
        let list = |value: Option<&Value>| value.and_then(Value::as_array).cloned().unwrap_or_default();
        let (mut elements, wanted) = (list(live), list(before));
        for (step, set) in &self.below {
            let was: Vec<&Value> = wanted.iter().filter(|one| step.is_to(one)).collect();
            let is: Vec<usize> = (0..elements.len()).filter(|at| step.is_to(&elements[*at])).collect();
            let owned = owned.and_then(|owned| owned.below.get(step)).filter(|_| !set.below.is_empty());
            if let ([was], [at]) = (was.as_slice(), is.as_slice()) {
                if let Some(element) = set.restore(Some(&elements[*at]), Some(was), owned) {
                    elements[*at] = element;
                }
                continue;
            }
            elements.retain(|one| !step.is_to(one));
            elements.extend(was.into_iter().cloned());
        }
        self.sort_as(&mut elements, &wanted);
        (!elements.is_empty() || before.is_some()).then_some(Value::Array(elements))
    }

    /// Puts the elements that were there before into the order that they had; others stay where they are.
    fn sort_as(&self, elements: &mut [Value], wanted: &[Value]) {
        let rank = |element: &Value| {
            let step = self.below.keys().find(|step| step.is_to(element))?;
            wanted.iter().position(|one| step.is_to(one))
        };
        let places: Vec<usize> = (0..elements.len()).filter(|at| rank(&elements[*at]).is_some()).collect();
        let mut sorted: Vec<Value> = places.iter().map(|at| elements[*at].clone()).collect();
        sorted.sort_by_key(rank);
        for (at, element) in places.into_iter().zip(sorted) {
            elements[at] = element;
        }
    }
}

#[cfg(test)]
#[path = "restore_test.rs"]
mod tests;
