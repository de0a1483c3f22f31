//! Objects that can't be read because of their kind: whoever converts them, or has them, doesn't answer. They keep nothing
//! from being set that may bring them back, and nothing from going back. No I/O.

use crds::ObjectRef;

use super::super::Error;
use super::super::ladder::Sight as _;
use super::Look;
use super::wanted::WantedObjects;
use crate::cluster;

/// An object that can't be read, with the reason.
pub(super) type HiddenObject = (ObjectRef, cluster::Error);

/// The error that hides one object; else what keeps the whole look from going on. Kinds of Kubernetes itself, whose groups
/// have no dot, need nobody else.
pub(super) fn hiding(object: &ObjectRef, error: Error) -> Result<cluster::Error, Error> {
    match error {
        Error::Cluster(source) | Error::Object { source, .. } if source.may_last() && object.group().contains('.') => {
            Ok(source)
        }
        error => Err(error),
    }
}

/// Leaves hidden objects out of what is wanted, for one look. To take them for missing would make or forget them.
pub(super) fn leave_out<'a>(wanted: &mut WantedObjects, hidden: impl Iterator<Item = &'a ObjectRef>) {
    let hidden: Vec<&ObjectRef> = hidden.collect();
    let is_seen = |object: &ObjectRef| !hidden.iter().any(|one| one.is_same(object));
    wanted.objects.retain(|target| is_seen(&target.object));
    wanted.gone.retain(is_seen);
}

impl Look<'_> {
    /// The reason why there is nothing to be done before a person has made the hidden objects readable: going forward, when
    /// nothing in the change may do so; on the way back, once all the rest is back.
    pub(super) fn blocked(&mut self) -> Option<Error> {
        let place = if self.wanted.is_return {
            self.seen().is_as_wanted().then_some(0)
        } else {
            self.hidden.iter().position(|(object, error)| self.pending(object, error).is_none())
        };
        let place = place.filter(|place| *place < self.hidden.len())?;
        let (object, source) = self.hidden.swap_remove(place);
        Some(Error::Object { object: object.to_string(), source })
    }
}

#[cfg(test)]
mod tests {
    use crds::Intent;
    use serde_json::{Value, json};

    use super::super::fixtures::{OURS, as_read, config, config_ref, lives, ours};
    use super::super::state::{ManifestState, SavedObject, Snapshot};
    use super::super::store::StoredState;
    use super::super::trial::Trials;
    use super::super::wanted::wanted;
    use super::super::{fields::FieldSet, sight::Lives};
    use super::*;
    use crate::assignment::Assignment;
    use crate::assignment::fixtures::accepted;

    fn valve() -> Value {
        json!({"apiVersion": "plant.example.com/v1", "kind": "Valve", "metadata": {"namespace": "shop", "name": "main"}})
    }

    fn definition() -> Value {
        json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": {"name": "valves.plant.example.com"},
            "spec": {"group": "plant.example.com", "names": {"kind": "Valve"}}})
    }

    /// The error of an API server (Kubernetes 1.37) that can no longer convert a stored object.
    fn error() -> cluster::Error {
        let message = "Internal error occurred: StorageError: corrupt object, Code: 7, Key: /plant.example.com/valves/shop/main, \
                       ResourceVersion: 0, AdditionalErrorMsg: object not decodable revision=1910: conversion webhook for \
                       plant.example.com/v1, Kind=Valve failed: Post \"https://operator.plant.svc:443/convert?timeout=30s\": \
                       service \"operator\" not found";
        cluster::api_error(500, message)
    }

    fn look(assignment: &Assignment, state: ManifestState, lives: Lives) -> Look<'_> {
        let mut wanted = wanted(assignment, &state, "").unwrap();
        let hidden = vec![(crds::Manifest(valve()).object(), error())];
        leave_out(&mut wanted, hidden.iter().map(|(object, _)| object));
        let mut loaded = StoredState::default();
        loaded.state = state;
        let manager = OURS.to_owned();
        Look { assignment, manager, wanted, loaded, lives, hidden, trials: Trials::default(), tried_back: None }
    }

    #[test]
    fn objects_that_a_broken_definition_hides_do_not_keep_it_from_being_mended() {
        let mends = Assignment::of(&accepted(&as_read(&[definition(), valve()]).spec, None));
        let mut look = look(&mends, ManifestState::default(), Lives::default());
        assert_eq!(look.wanted.objects.len(), 1, "the definition");
        assert!(look.blocked().is_none());
        let other = Assignment::of(&accepted(&as_read(&[config("a", json!({})), valve()]).spec, None));
        let error = self::look(&other, ManifestState::default(), Lives::default()).blocked().unwrap();
        assert!(error.to_string().contains("Valve shop/main") && error.may_last());
    }

    #[test]
    fn semantics_17_objects_that_cannot_be_read_keep_no_other_from_going_back() {
        let (old, new) = (ours("a", "u1", json!({"x": "old"})), ours("a", "u1", json!({"x": "new"})));
        let set = FieldSet::of(OURS, &old).unwrap();
        let kept = SavedObject::of(&config_ref("a"), Some(&old), set, true);
        let snapshot = Some(Snapshot { id: "before".to_owned(), objects: vec![kept] });
        let state = ManifestState { snapshot, ..ManifestState::default() };
        let mut spec = as_read(&[]).spec;
        spec.intent = Intent::Return;
        let back = Assignment::of(&accepted(&spec, None));
        assert!(look(&back, state.clone(), lives(&[("a", Some(new))])).blocked().is_none(), "it goes on");
        assert!(look(&back, state, lives(&[("a", Some(old))])).blocked().is_some(), "and is not back before all is");
    }

    #[test]
    fn only_kinds_that_others_have_hide_their_objects() {
        let failed = |error: cluster::Error| Error::Object { object: String::new(), source: error };
        let valve = crds::Manifest(valve()).object();
        assert!(hiding(&valve, failed(error())).is_ok());
        assert!(hiding(&config_ref("a"), failed(error())).is_err());
        assert!(hiding(&valve, Error::NotHeld).is_err());
    }
}
