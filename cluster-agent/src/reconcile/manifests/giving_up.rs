//! Giving an object up that the rollout has not made: it stays as it is, and belongs to no rollout any more. Client
//! required; what the object becomes is pure.

use crds::{ObjectRef, ROLLOUT_LABEL};
use serde_json::Value;

use super::super::{Error, Reconciler};
use super::Look;
use super::fields::{managed, text};
use super::handover::merge;
use super::kinds::Kind;
use super::objects;
use super::set::ATTEMPTS;
use super::state::{is_going, uid};

/// The field manager of what a rollout has given up. No rollout can have this name, so that the next one takes the fields
/// over as those of one that is gone. They need an owner: an API server takes an empty list of managers for "as before".
const NOBODY: &str = "rollout.example.com:(given up)";

impl Reconciler {
    /// Takes the rollout's marks off an object, and changes nothing else.
    pub(super) async fn give_up(
        &self,
        look: &Look<'_>,
        (object, kind): (&ObjectRef, &Kind),
        live: &Value,
    ) -> Result<(), Error> {
        let mut now = Some(live.clone());
        for _ in 1..ATTEMPTS {
            // Another one may have its name by now.
            let Some(there) = now.filter(|now| uid(now) == uid(live) && !is_going(now)) else { return Ok(()) };
            self.check_mark(look.assignment).await?;
            let next = given_up(&there, &look.manager, &look.assignment.spec.rollout.name);
            let change = objects::change(&self.client, (object, kind), (&there, &next), &look.manager, false);
            match self.under_lease(change).await {
                Err(error) if error.is_conflict() => now = objects::read(&self.client, object, kind).await?,
                changed => return changed.map(drop),
            }
        }
        Err(Error::Unsettled)
    }
}

/// The object without the marks of a rollout, which is known by its field manager and its name.
fn given_up(live: &Value, manager: &str, rollout: &str) -> Value {
    let mut next = live.clone();
    let mut entries = Vec::new();
    for entry in managed(live) {
        let mut entry = entry.clone();
        if text(&entry, "manager") == manager {
            entry["manager"] = NOBODY.into();
        }
        merge(&mut entries, entry);
    }
    next["metadata"]["managedFields"] = entries.into();
    let labels = next.pointer_mut("/metadata/labels").and_then(Value::as_object_mut);
    if let Some(labels) = labels.filter(|labels| labels.get(ROLLOUT_LABEL).is_some_and(|name| name == rollout)) {
        labels.remove(ROLLOUT_LABEL);
    }
    next
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::fields::{Anew, FieldSet};
    use super::super::fixtures::{OURS, live, managed};
    use super::super::handover::Heir;
    use super::*;

    /// A `ConfigMap` that was there before the rollout, which has taken its fields over.
    fn adopted() -> Value {
        let owners = vec![managed("kubelet", "Update", 1, &["y"]), managed(OURS, "Apply", 2, &["x"])];
        let mut adopted = live("a", "u1", json!({"x": "1", "y": "2"}), owners);
        adopted["metadata"]["labels"] = json!({ROLLOUT_LABEL: "checkout", "team": "a"});
        adopted
    }

    #[test]
    fn semantics_20_an_object_that_was_there_before_the_rollout_keeps_its_content_when_it_is_dropped() {
        let next = given_up(&adopted(), OURS, "checkout");
        assert_eq!(next["data"], json!({"x": "1", "y": "2"}));
        assert_eq!(next["metadata"]["labels"], json!({"team": "a"}));
        assert_eq!(FieldSet::of(OURS, &next), None);
        assert_eq!(
            FieldSet::of(NOBODY, &next),
            FieldSet::of(OURS, &adopted()),
            "none of its fields is without an owner"
        );
        assert_eq!(next["metadata"]["managedFields"][0], adopted()["metadata"]["managedFields"][0]);
    }

    #[test]
    fn semantics_07_the_next_rollout_takes_over_what_another_one_has_given_up() {
        let is_rollout = |name: &str| ["checkout", "cart"].contains(&name);
        let heir = Heir {
            manager: "rollout.example.com:cart",
            is_forced: false,
            is_rollout: &is_rollout,
            kept_replicas: None,
            clashes: Vec::new(),
            clears: false,
        };
        assert!(heir.is_gone(NOBODY) && !heir.is_gone(OURS));
        let fresh = live("a", "", json!({}), vec![]);
        let handover =
            heir.handover(&given_up(&adopted(), OURS, "checkout"), Some(Anew { fresh: &fresh, remade: None }));
        let owners: Vec<String> =
            handover.managed.unwrap().iter().map(|entry| text(entry, "manager").to_owned()).collect();
        assert_eq!((owners, handover.contested.len()), (vec!["kubelet".to_owned(), heir.manager.to_owned()], 0));
    }

    #[test]
    fn the_mark_of_another_rollout_stays() {
        let mut shared = adopted();
        shared["metadata"]["labels"][ROLLOUT_LABEL] = "cart".into();
        assert_eq!(given_up(&shared, OURS, "checkout")["metadata"]["labels"], shared["metadata"]["labels"]);
    }
}
