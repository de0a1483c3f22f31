//! Restores fields of an object to their previous values, without needing its schema. No I/O.

use serde_json::{Map, Value};

use super::{FieldSet, PathStep, all_managed_fields};

impl FieldSet {
    /// Returns `live` with these fields restored from `before`, a projection onto this set.
    ///
    /// Fields missing from `before` are removed, and fields outside the set are unchanged. List elements with a
    /// duplicate key are all restored.
    pub fn restore_fields(&self, live: &Value, before: &Value) -> Value {
        let owned = all_managed_fields(live);
        self.restore_value(Some(live), Some(before), Some(&owned)).unwrap_or_else(|| live.clone())
    }

    fn restore_value(&self, live: Option<&Value>, before: Option<&Value>, owned: Option<&Self>) -> Option<Value> {
        if self.is_empty() {
            return live.cloned();
        }
        if self.atomic || self.children.is_empty() {
            let is_same = live.is_some_and(|live| self.project_value(live, owned).as_ref() == before);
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
        for (step, set) in &self.children {
            let PathStep::Field(name) = step else { continue };
            let owned = owned.and_then(|owned| owned.children.get(step));
            match set.restore_value(fields.get(name), before.and_then(|before| before.get(name)), owned) {
                Some(value) => fields.insert(name.clone(), value),
                None => fields.remove(name),
            };
        }
        // A map that the change added is removed together with its last field.
        (!fields.is_empty() || before.is_some()).then_some(Value::Object(fields))
    }

    fn restore_list(&self, live: Option<&Value>, before: Option<&Value>, owned: Option<&Self>) -> Option<Value> {
        let list = |value: Option<&Value>| value.and_then(Value::as_array).cloned().unwrap_or_default();
        let mut elements = list(live);
        let previous = list(before);
        for (step, set) in &self.children {
            let saved: Vec<&Value> = previous.iter().filter(|item| step.selects(item)).collect();
            let live_indexes: Vec<usize> =
                (0..elements.len()).filter(|index| step.selects(&elements[*index])).collect();
            let owned = if set.children.is_empty() { None } else { owned.and_then(|owned| owned.children.get(step)) };
            if let ([saved], [index]) = (saved.as_slice(), live_indexes.as_slice()) {
                if let Some(element) = set.restore_value(Some(&elements[*index]), Some(saved), owned) {
                    elements[*index] = element;
                }
                continue;
            }
            elements.retain(|item| !step.selects(item));
            elements.extend(saved.into_iter().cloned());
        }
        self.restore_order(&mut elements, &previous);
        (!elements.is_empty() || before.is_some()).then_some(Value::Array(elements))
    }

    /// Restores the previous order of the elements that existed before. Other elements keep their positions.
    fn restore_order(&self, elements: &mut [Value], previous: &[Value]) {
        let rank = |element: &Value| {
            let step = self.children.keys().find(|step| step.selects(element))?;
            previous.iter().position(|item| step.selects(item))
        };
        let indexes: Vec<usize> = (0..elements.len()).filter(|index| rank(&elements[*index]).is_some()).collect();
        let mut sorted: Vec<Value> = indexes.iter().map(|index| elements[*index].clone()).collect();
        sorted.sort_by_key(rank);
        for (index, element) in indexes.into_iter().zip(sorted) {
            elements[index] = element;
        }
    }
}
