//! The hooks of a payload, for `plan` and the `Accepted` condition.

use std::collections::BTreeMap;

use crds::{HookEvent, Manifest};

use crate::common::format;

/// The maximum length of a hook's display name. The names of excluded hooks are not validated.
const MAX_NAME_CHARS: usize = 253;
const SEMANTICS_NOTE: &str = "upgrade hooks run on clusters where the objects exist, even if no object changes, and install hooks elsewhere; a rollback or a drift repair runs no hook and undoes none";

/// The hooks of a payload by display name, such as "Job shop/migrate".
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HookSummary {
    /// The hooks that members never receive.
    excluded: Vec<String>,
    /// The hooks that run, by event, each with its weight.
    by_event: BTreeMap<HookEvent, Vec<(i64, String)>>,
}

impl HookSummary {
    /// Adds the object if it is a hook.
    pub(crate) fn add(&mut self, manifest: &Manifest) {
        let name = || format::truncate_middle(&manifest.object().to_string(), MAX_NAME_CHARS);
        if manifest.is_excluded_hook() {
            self.excluded.push(name());
        } else if let Some(hook) = manifest.hook() {
            for event in hook.events {
                let hooks = self.by_event.entry(event).or_default();
                hooks.insert(hooks.partition_point(|(weight, _)| *weight <= hook.weight), (hook.weight, name()));
            }
        }
    }

    /// Returns whether an update runs any hook.
    pub(crate) fn runs_any(&self) -> bool {
        !self.by_event.is_empty()
    }

    /// Returns a lowercase sentence that lists up to `max_names` excluded hooks, or `None` if there are none.
    pub(crate) fn describe_excluded(&self, max_names: usize) -> Option<String> {
        let names = format::list_bounded(&self.excluded, max_names);
        (!names.is_empty()).then(|| format!("hooks without an install or upgrade event are not applied: {names}"))
    }

    /// Returns the notes of a plan about the hooks that run.
    pub(crate) fn plan_notes(&self) -> impl Iterator<Item = String> {
        let events = self.by_event.iter().map(|(event, hooks)| {
            let groups = hooks.chunk_by(|(weight, _), (next_weight, _)| weight == next_weight);
            let names = groups.map(|group| group.iter().map(|(_, name)| name.as_str()).collect::<Vec<_>>().join(", "));
            format!("{event} hooks: {}", names.collect::<Vec<_>>().join("; then "))
        });
        events.chain((!self.by_event.is_empty()).then(|| SEMANTICS_NOTE.to_owned()))
    }
}
