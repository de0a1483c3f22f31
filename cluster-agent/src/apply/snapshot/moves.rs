//! What the stored state knows about objects that move between rollouts (rule 7). No I/O.

use crds::{ObjectRef, ROLLOUT_LABEL};

use super::ManifestState;

impl ManifestState {
    /// Returns true if the rollout has created the object with this UID.
    pub fn is_created(&self, object: &ObjectRef, uid: &str) -> bool {
        self.entry(object).is_some_and(|entry| entry.created && entry.uid.as_deref() == Some(uid))
    }

    /// Returns true if another rollout has created the object with this UID, and has handed it over.
    pub fn is_received(&self, uid: &str) -> bool {
        self.received.contains(uid)
    }

    /// Makes the objects that a rejected revision has received count as adopted. The spec may still list them, so a later
    /// update to the accepted revision must not delete them.
    pub fn forget_received_since_snapshot(&mut self, rollout: &str) {
        for saved in self.snapshot.iter().flat_map(|snapshot| &snapshot.objects) {
            if let Some((uid, fields)) = saved.uid.as_ref().zip(saved.fields.as_ref())
                && self.received.contains(uid)
                && fields.unpack()["metadata"]["labels"][ROLLOUT_LABEL] != rollout
            {
                self.received.remove(uid);
            }
        }
    }

    /// Removes an object that belongs to another rollout now, so that no rollback restores or deletes it.
    pub fn forget(&mut self, object: &ObjectRef) {
        self.remove_entry(object);
        for list in [&mut self.retained, &mut self.hooks, &mut self.unlisted, &mut self.held] {
            list.retain(|other| !other.is_same(object));
        }
        self.last_hook.take_if(|last| last.object.is_same(object));
        if let Some(snapshot) = &mut self.snapshot {
            snapshot.objects.retain(|saved| !saved.object.is_same(object));
        }
    }
}
