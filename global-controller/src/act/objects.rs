//! Whole objects of an assignment, which the store has once for each payload: they are put into it when it is sent.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use crds::{FullPayload, Intent, Revision, RolloutAssignment};
use federated_store::{ReadError, Store};
use rollout_core::manifests::render;

use crate::keys;
use crate::mirror::Mirror;
use crate::records::read;

/// Payloads that are kept to be sent again: a wave asks for the same one many times. Each has at most 192 KiB of
/// objects.
const MAX_KEPT: usize = 32;

/// The payloads in the store.
pub(crate) struct Payloads {
    store: Store,
    /// Those that were read lately. They are immutable, so none grows stale; one whose objects are not known is not
    /// kept, as it may be written again with them.
    cache: Mutex<BTreeMap<(String, Revision), Arc<FullPayload>>>,
}

impl Payloads {
    pub fn new(store: Store) -> Self {
        Self { store, cache: Mutex::default() }
    }

    /// The payload of a rollout's revision as the store has it, with all that is in it.
    pub async fn get(&self, uid: &str, revision: &Revision) -> Result<Option<Arc<FullPayload>>, ReadError> {
        let of = (uid.to_owned(), revision.clone());
        if let Some(known) = self.cache.lock().unwrap_or_else(PoisonError::into_inner).get(&of) {
            return Ok(Some(Arc::clone(known)));
        }
        let key = keys::payload(uid, revision);
        let Some(stored) = self.store.get(&key).await? else { return Ok(None) };
        let found: Option<FullPayload> = read(&key, &stored.value);
        let found = found.map(Arc::new);
        if let Some(found) = found.as_ref().filter(|found| found.is_whole()) {
            let mut cache = self.cache.lock().unwrap_or_else(PoisonError::into_inner);
            if cache.len() >= MAX_KEPT {
                cache.clear();
            }
            cache.insert(of, Arc::clone(found));
        }
        Ok(found)
    }

    /// Puts in the objects of an assignment that needs them. Where nobody knows them any more it goes without: an agent
    /// that has had them goes on with them, and any other says so.
    pub async fn fill(&self, assignment: &mut RolloutAssignment) -> Result<(), ReadError> {
        let spec = &mut assignment.spec;
        let is_forward = matches!(spec.intent, Intent::Observe | Intent::Apply);
        // Single fields are in it already.
        let Some(manifests) = spec.manifests.as_mut().filter(|manifests| is_forward && manifests.fields.is_none())
        else {
            return Ok(());
        };
        let (rollout, revision) = (&spec.rollout.name, spec.revision.as_str());
        let Some(full) = self.get(&spec.rollout.uid, &spec.revision).await?.filter(|full| full.is_whole()) else {
            tracing::warn!(rollout, revision, "the objects of this revision are not known any more");
            return Ok(());
        };
        match render(&full.manifests, &full.payload.overrides, &manifests.overrides) {
            Ok(objects) => manifests.objects = objects,
            // What was checked before the run started.
            Err(error) => tracing::error!(rollout, revision, %error, "an override can't be applied"),
        }
        Ok(())
    }
}

/// True if a member's agent understands an assignment. An agent that is older than whole objects could not read it, and
/// would break off its stream, with the assignments of all other rollouts (rule 49).
pub(crate) fn is_understood(mirror: &Mirror, member: &str, assignment: &RolloutAssignment) -> bool {
    let info = mirror.member(member).and_then(|member| member.info.as_ref());
    // Nobody was told of whole objects before the agent had introduced itself.
    assignment.spec.manifests.is_none() || info.is_none_or(|info| info.api_level >= assignment.spec.api_level())
}

#[cfg(test)]
#[path = "objects_test.rs"]
mod objects_test;
