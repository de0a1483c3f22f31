//! A rollout of the hub, whatever is in it: one that can't be read or checked is invalid, and is known by its metadata.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use crds::{
    ClusterScopeRollout, ClusterScopeRolloutSpec, ClusterScopeRolloutStatus, FINALIZER, Places, short_sha256, spec_hash,
};
use kube::api::{ObjectMeta, PartialObjectMeta, PartialObjectMetaExt as _};
use rollout_core::{Concern, DesiredState, Problem, Rollout, SpecHash, Target, validate};

use super::item::Item;
use crate::measure::promql;

/// A rollout of the hub.
#[derive(Debug)]
pub(crate) struct HubRollout {
    object: PartialObjectMeta<ClusterScopeRollout>,
    /// The status of the rollout on the hub; none as well where that can't be read.
    pub status: Option<ClusterScopeRolloutStatus>,
    specified: Arc<ParsedSpec>,
}

/// The specification of a rollout. It is read and checked once, and not each time that a status or a finalizer is new.
#[derive(Debug)]
struct ParsedSpec {
    /// The specification as it is written; none where it can't be read.
    spec: Option<ClusterScopeRolloutSpec>,
    desired: DesiredState,
    hash: SpecHash,
    places: Places,
    /// Hash of the text that all of this was made of; none of a rollout that didn't come as text.
    text: Option<String>,
}

impl HubRollout {
    pub fn new(object: ClusterScopeRollout) -> Self {
        let desired = desired(&object.metadata, || check(&object));
        let hash = SpecHash { release: env!("CARGO_PKG_VERSION").to_owned(), hash: spec_hash(&object.spec) };
        let ClusterScopeRollout { metadata, spec, status } = object;
        let places = Places::of(&spec);
        let specified = Arc::new(ParsedSpec { spec: Some(spec), desired, hash, places, text: None });
        Self { object: metadata.into_response_partial(), status, specified }
    }

    /// The rollout that an object of the hub is.
    pub fn read(item: &Item) -> Result<Self, Problem> {
        let mut rollout = item.parse().map(Self::new)?;
        if let Some(specified) = Arc::get_mut(&mut rollout.specified) {
            specified.text = Some(short_sha256(item.spec()));
        }
        Ok(rollout)
    }

    /// This rollout with the metadata and status that it has by now; none when its specification is another one.
    pub fn with_news(&self, item: &Item) -> Option<Self> {
        let identity =
            |metadata: &ObjectMeta| (metadata.uid.clone(), metadata.generation, metadata.deletion_timestamp.is_some());
        // A hub that was restored may have another specification under the same generation.
        let is_same = identity(&self.metadata) == identity(&item.metadata)
            && self.specified.text.as_ref().is_some_and(|text| *text == short_sha256(item.spec()));
        let object = || item.metadata.clone().into_response_partial();
        is_same.then(|| Self { object: object(), status: item.status(), specified: Arc::clone(&self.specified) })
    }

    /// A rollout that can't be read, for this reason.
    pub fn unread(item: &Item, problem: Problem) -> Self {
        let desired = desired(&item.metadata, || Err(vec![problem]));
        // As of another release: what that reads of the same specification has another hash, and that shows nothing.
        let release = concat!(env!("CARGO_PKG_VERSION"), ", unread").to_owned();
        let hash = SpecHash { release, hash: short_sha256(item.spec()) };
        let object = item.metadata.clone().into_response_partial();
        let specified = Arc::new(ParsedSpec { spec: None, desired, hash, places: Places::unknown(), text: None });
        Self { object, status: item.status(), specified }
    }

    /// The hash that tells the rollout's specification from another one.
    pub fn hash(&self) -> &SpecHash {
        &self.specified.hash
    }

    /// The meaning of the object: a rollout, a deletion, or the problems that make it invalid.
    pub fn desired(&self) -> &DesiredState {
        &self.specified.desired
    }

    /// The rollout's specification as it is written, valid or not; none where it can't be read.
    pub fn spec(&self) -> Option<&ClusterScopeRolloutSpec> {
        self.specified.spec.as_ref()
    }

    /// The places where it changes something, as it says, valid or not.
    pub fn places(&self) -> Places {
        self.specified.places.clone()
    }

    /// The objects that it changes in each member, as it says, valid or not; none where it can't be read.
    pub fn targets(&self) -> Vec<Target> {
        let Some(spec) = &self.specified.spec else { return Vec::new() };
        let manifests = spec.manifests.iter().map(|manifest| Target::of_object(&manifest.object()));
        spec.workload.iter().map(|workload| Target::of_object(&workload.object())).chain(manifests).collect()
    }

    /// True if the rollout carries our finalizer, without which nothing is assigned: it could vanish unnoticed.
    pub fn has_finalizer(&self) -> bool {
        self.metadata.finalizers.iter().flatten().any(|name| name == FINALIZER)
    }
}

/// A rollout gives access to its metadata.
impl std::ops::Deref for HubRollout {
    type Target = PartialObjectMeta<ClusterScopeRollout>;

    fn deref(&self) -> &Self::Target {
        &self.object
    }
}

/// The meaning of an object: what a person asks for, all that is wrong with it, or that it is to go. If it is being
/// deleted, its specification says nothing any more, and nobody looks at it.
fn desired(metadata: &ObjectMeta, check: impl FnOnce() -> Result<Rollout, Vec<Problem>>) -> DesiredState {
    let generation = metadata.generation.unwrap_or_default();
    if metadata.deletion_timestamp.is_some() {
        return DesiredState::Deleted { generation };
    }
    // Every replica reads every object, again after each start: a panic must stay with the object that brings it about.
    match catch_unwind(AssertUnwindSafe(check)).unwrap_or_else(|_| Err(vec![unchecked()])) {
        Ok(rollout) => DesiredState::Present { rollout: Arc::new(rollout) },
        Err(problems) => DesiredState::Invalid { problems: problems.into(), generation },
    }
}

fn check(object: &ClusterScopeRollout) -> Result<Rollout, Vec<Problem>> {
    let rollout = validate(object)?;
    let mut problems = promql::problems(&rollout);
    problems.extend(health_checks::mistakes(&object.spec.health_check_exprs).into_iter().map(|mistake| Problem {
        field: format!("spec.healthCheckExprs{}", mistake.field),
        value: mistake.value,
        message: mistake.message,
        concern: Concern::Field,
    }));
    if problems.is_empty() { Ok(rollout) } else { Err(problems) }
}

fn unchecked() -> Problem {
    let message = "can't be checked, which is a fault of the controller: take the latest change back, and report it";
    Problem { field: "spec".to_owned(), value: String::new(), message: message.to_owned(), concern: Concern::Field }
}

#[cfg(test)]
#[path = "rollout_test.rs"]
mod tests;
