//! Handles objects that cannot be read because their conversion webhook or aggregated API server is down. No I/O.
//!
//! Such objects do not block a change that could fix them, or the rollback of other objects.

use crds::ObjectRef;

use crate::apply::SyncContext;
use crate::apply::desired::DesiredObjects;
use crate::apply::errors::Error;
use crate::apply::state_machine::LiveState as _;
use crate::cluster;

/// Returns `Ok` if the error makes only this object unreadable, and `Err` if it must abort the reconcile. Kinds whose
/// group has no dot are built in and need no webhook or aggregated API server, so their errors always abort it.
pub(super) fn classify_read_error(object: &ObjectRef, error: Error) -> Result<cluster::Error, Error> {
    match error {
        Error::Cluster(source) | Error::Object { source, .. }
            if source.may_persist() && object.group().contains('.') =>
        {
            Ok(source)
        }
        error => Err(error),
    }
}

/// Excludes unreadable objects from the desired state for one reconcile. Treating them as missing would recreate or
/// forget them.
pub(super) fn exclude_unreadable<'a>(desired: &mut DesiredObjects, unreadable: impl Iterator<Item = &'a ObjectRef>) {
    let unreadable: Vec<&ObjectRef> = unreadable.collect();
    let is_readable = |object: &ObjectRef| !unreadable.iter().any(|other| other.is_same(object));
    desired.objects.retain(|target| is_readable(&target.object));
    desired.to_prune.retain(is_readable);
}

impl SyncContext<'_> {
    /// Returns an error if a user must make an unreadable object readable before the agent can continue.
    ///
    /// During an apply, that is when nothing in the change could fix the object. During a rollback, it is when all
    /// other objects are restored.
    pub(super) fn take_blocking_error(&mut self) -> Option<Error> {
        let index = if self.desired.is_rollback {
            self.diff().is_in_sync().then_some(0)
        } else {
            self.unreadable_objects.iter().position(|(object, error)| self.pending_object(object, error).is_none())
        };
        let index = index.filter(|index| *index < self.unreadable_objects.len())?;
        let (object, source) = self.unreadable_objects.swap_remove(index);
        Some(Error::Object { object: object.to_string(), source })
    }
}

#[cfg(test)]
mod tests {
    use crds::Intent;
    use serde_json::{Value, json};

    use super::*;
    use crate::apply::desired::desired_state;
    use crate::apply::dry_run::DryRunResults;
    use crate::apply::snapshot::config_map::StoredState;
    use crate::apply::snapshot::{ManifestState, SavedObject, Snapshot};
    use crate::cluster::assignment::Assignment;
    use crate::cluster::assignment::fixtures::accepted;
    use crate::health::live_objects::LiveObjects;
    use crate::testing::objects::{
        OWN_MANAGER, config_map, config_map_ref, live_config_maps, manifest_assignment, owned_config_map, with_bundle,
    };
    use field_ownership::FieldSet;

    fn valve() -> Value {
        json!({"apiVersion": "plant.example.com/v1", "kind": "Valve", "metadata": {"namespace": "shop", "name": "main"}})
    }

    fn crd() -> Value {
        json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": {"name": "valves.plant.example.com"},
            "spec": {"group": "plant.example.com", "names": {"kind": "Valve"}}})
    }

    /// Returns the error of an API server (Kubernetes 1.37) that cannot convert a stored object.
    fn error() -> cluster::Error {
        let message = "Internal error occurred: StorageError: corrupt object, Code: 7, Key: /plant.example.com/valves/shop/main, \
                       ResourceVersion: 0, AdditionalErrorMsg: object not decodable revision=1910: conversion webhook for \
                       plant.example.com/v1, Kind=Valve failed: Post \"https://operator.plant.svc:443/convert?timeout=30s\": \
                       service \"operator\" not found";
        cluster::api_error(500, message)
    }

    fn context(assignment: &Assignment, state: ManifestState, live_objects: LiveObjects) -> SyncContext<'_> {
        let mut desired = desired_state(assignment, &state, "").unwrap();
        let unreadable = vec![(crds::Manifest(valve()).object(), error())];
        exclude_unreadable(&mut desired, unreadable.iter().map(|(object, _)| object));
        let mut stored = StoredState::default();
        stored.state = state;
        let manager = OWN_MANAGER.to_owned();
        SyncContext {
            assignment,
            manager,
            desired,
            stored,
            live_objects,
            unreadable_objects: unreadable,
            dry_runs: DryRunResults::default(),
            transition: crate::apply::plan::selectors::Transition::default(),
            spared_hook: None,
            has_finished_hook: false,
            hook_evidence: None,
            rollback_checked: None,
            config: crate::apply::snapshot::ConfigRestarts::default(),
        }
    }

    #[test]
    fn unreadable_objects_do_not_block_crd_fix() {
        let crd_fix =
            with_bundle(Assignment::from_object(&accepted(&manifest_assignment().spec, None)), &[crd(), valve()]);
        let mut context = context(&crd_fix, ManifestState::default(), LiveObjects::default());
        assert_eq!(context.desired.objects.len(), 1, "only the CRD remains");
        assert!(context.take_blocking_error().is_none());
        let other = with_bundle(
            Assignment::from_object(&accepted(&manifest_assignment().spec, None)),
            &[config_map("a", json!({})), valve()],
        );
        let error =
            self::context(&other, ManifestState::default(), LiveObjects::default()).take_blocking_error().unwrap();
        assert!(error.to_string().contains("Valve shop/main") && error.is_persistent());
    }

    #[test]
    fn rule_17_unreadable_objects_do_not_block_rollback_of_others() {
        let old = owned_config_map("a", "u1", json!({"x": "old"}));
        let new = owned_config_map("a", "u1", json!({"x": "new"}));
        let set = FieldSet::applied_by(OWN_MANAGER, &old).unwrap();
        let saved = SavedObject::capture(&config_map_ref("a"), Some(&old), set).with_ready(true);
        let snapshot = Some(Snapshot { id: "before".to_owned(), objects: vec![saved] });
        let state = ManifestState { snapshot, ..ManifestState::default() };
        let mut spec = manifest_assignment().spec;
        spec.intent = Intent::Rollback;
        let rollback = Assignment::from_object(&accepted(&spec, None));
        assert!(
            context(&rollback, state.clone(), live_config_maps(&[("a", Some(new))])).take_blocking_error().is_none(),
            "the rollback proceeds"
        );
        assert!(
            context(&rollback, state, live_config_maps(&[("a", Some(old))])).take_blocking_error().is_some(),
            "the rollback is incomplete while an object is unreadable"
        );
    }

    #[test]
    fn only_extension_kinds_can_be_unreadable() {
        let failed = |error: cluster::Error| Error::Object { object: String::new(), source: error };
        let valve = crds::Manifest(valve()).object();
        assert!(classify_read_error(&valve, failed(error())).is_ok());
        assert!(classify_read_error(&config_map_ref("a"), failed(error())).is_err());
        assert!(classify_read_error(&valve, Error::LeaseNotHeld).is_err());
    }
}
