//! Trying the way back right after a change, by a dry run: a change that can't be taken back is known before the next
//! member gets it. Does I/O.

use super::super::{Error, Reconciler};
use super::objects;
use super::wanted::{WantedObject, before};
use super::{Halt, Look, refusals, stages};

impl Reconciler {
    /// Tries whether all objects that were there before could be put back now; for people, why not.
    pub(super) async fn try_back(&self, look: &Look<'_>) -> Result<Option<String>, Halt> {
        let snapshot = look.assignment.snapshot().and_then(|name| look.loaded.state.snapshot(name));
        let targets = snapshot.map(before).unwrap_or_default();
        let mut refused = Vec::new();
        for target in &targets {
            let Err(halt) = self.try_one_back(look, target, &targets).await else { continue };
            match halt {
                Halt::Refused(message) => refused.push(message),
                halt @ Halt::Failed(_) => return Err(halt),
            }
        }
        Ok(refusals::way_back(refused))
    }

    async fn try_one_back(&self, look: &Look<'_>, target: &WantedObject, all: &[WantedObject]) -> Result<(), Halt> {
        let object = &target.object;
        // What was pruned, or is missing for another reason, is made anew on the way back.
        let (Some(live), Some((set, fields))) = (look.lives.value(object), &target.fields) else { return Ok(()) };
        let Some(kind) = self.kinds.find(&self.client, object).await.map_err(Error::from)? else { return Ok(()) };
        let next = set.restored(live, fields);
        let goes_too = |other: &&WantedObject| !other.is_there(None, look.lives.value(&other.object), &look.manager);
        match objects::change(&self.client, (object, &kind), (live, &next), &look.manager, true).await {
            // Others that go back, too, are in the way.
            Err(error) if all.iter().filter(goes_too).any(|other| stages::may_cure(other, object, &error)) => Ok(()),
            // It is another one by now.
            Err(error) if error.is_conflict() => Ok(()),
            tried => tried.map(drop).map_err(|error| Halt::of(object, error.into())),
        }
    }
}
