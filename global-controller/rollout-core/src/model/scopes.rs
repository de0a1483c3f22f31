//! The scopes of a rollout's revisions, which decide who may read, replace or restore them (rule 44).

use std::collections::BTreeSet;

use crds::{Payload, Revision, Scopes};

use crate::model::RolloutState;

impl RolloutState {
    /// Returns the scopes of a revision, or none if its payload is no longer known.
    pub fn scopes_of(&self, revision: &Revision) -> Scopes {
        // The object of an image or field payload is immutable, so all revisions have the same scope.
        let same_object = || self.run().map(|run| &run.payload).filter(|payload| payload.manifests().is_none());
        self.find_payload(revision).or_else(same_object).map(Scopes::from_payload).unwrap_or_default()
    }

    /// Returns the scopes of the manifests that members have or are getting. The next revision deletes what it drops of them.
    pub(crate) fn deployed_scopes(&self) -> Scopes {
        let runs = self.accepted_run().into_iter().chain(self.active_runs()).map(|run| &run.revision);
        let scopes = self.join_scopes(runs.chain(self.header.revisions.unaccepted()).collect());
        if !scopes.is_empty() {
            return scopes;
        }
        // A rollout whose manifests were emptied stays with the owners of its last objects.
        let mut earlier = self.history.runs.iter().rev().map(|entry| self.join_scopes([&entry.revision].into()));
        earlier.find(|scopes| !scopes.is_empty()).unwrap_or_default()
    }

    /// Returns the scopes of the members' previous states, other than the `deployed` ones. `previous` has the revisions of
    /// those states.
    pub(crate) fn rollback_scopes<'a>(
        &'a self,
        deployed: &Scopes,
        previous: impl Iterator<Item = &'a Revision>,
    ) -> Scopes {
        if deployed.is_empty() {
            return Scopes::default();
        }
        let mut revisions = BTreeSet::new();
        revisions.extend(previous.chain(self.previous_revision()));
        let Scopes { namespaces, kinds } = self.join_scopes(revisions);
        Scopes { namespaces: &namespaces - &deployed.namespaces, kinds: &kinds - &deployed.kinds }
    }

    /// Returns the union of the scopes of those revisions that have manifests.
    fn join_scopes(&self, revisions: BTreeSet<&Revision>) -> Scopes {
        let payloads = revisions.into_iter().filter_map(|revision| self.find_payload(revision));
        let manifests = payloads.filter(|payload| payload.manifests().is_some());
        manifests.fold(Scopes::default(), |scopes, payload| scopes.union(&Scopes::from_payload(payload)))
    }

    fn find_payload(&self, revision: &Revision) -> Option<&Payload> {
        let of_run = || self.runs.iter().find(|run| run.revision == *revision).map(|run| &run.payload);
        self.history.payloads.get(revision).or_else(of_run)
    }
}
