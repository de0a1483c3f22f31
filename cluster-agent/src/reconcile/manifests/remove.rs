//! Leaving objects that are not wanted any more. Does I/O.

use crds::ObjectRef;
use serde_json::Value;

use super::super::{Error, Reconciler};
use super::fields::FieldSet;
use super::hitches::Hitches;
use super::objects;
use super::state::{Entry, is_going, uid};
use super::{Halt, Look, phases};

/// Annotations by which people keep an object that no revision has any more: those of Helm, Argo CD and Flux.
const KEEPING: [(&str, &str); 3] = [
    ("helm.sh/resource-policy", "keep"),
    ("argocd.argoproj.io/sync-options", "Prune=false"),
    ("kustomize.toolkit.fluxcd.io/prune", "disabled"),
];

impl Reconciler {
    /// Leaves all objects that are not wanted any more and that nothing uses, and notes it.
    pub(super) async fn remove_all(&self, look: &mut Look<'_>) -> Result<(), Halt> {
        let used = self.used(&look.wanted.gone, &look.lives).await?;
        let removed = self.remove_each(look, |object| !used.contains_key(object)).await;
        let written = self.write(look).await;
        removed?;
        written?;
        let stays = |(object, user): (&ObjectRef, &String)| format!("{object} stays while {user} uses it");
        used.iter().next().map_or(Ok(()), |one| Err(Halt::Refused(stays(one))))
    }

    /// Leaves some of the objects that are not wanted any more, in the reverse order of applying, also those after one that
    /// fails; whoever calls it has to write the state.
    pub(super) async fn remove_each(
        &self,
        look: &mut Look<'_>,
        is_meant: impl Fn(&ObjectRef) -> bool,
    ) -> Result<Option<String>, Halt> {
        let mut hitches = Hitches::default();
        let mut gone: Vec<ObjectRef> = look.wanted.gone.iter().filter(|object| is_meant(object)).cloned().collect();
        phases::sort_for_deletion(&mut gone, Clone::clone);
        for object in gone {
            let removed = self.remove(look, &object).await.map_err(|error| Halt::of(&object, error));
            if matches!(removed, Ok(None)) {
                look.loaded.state.drop(&object);
                look.wanted.gone.retain(|one| *one != object);
            }
            hitches.note(removed)?;
        }
        hitches.first()
    }

    /// Deletes an object, gives it up, or leaves it with all marks. Returns what is waited for where it is not gone yet.
    async fn remove(&self, look: &mut Look<'_>, object: &ObjectRef) -> Result<Option<String>, Error> {
        let Some(live) = look.lives.value(object) else { return Ok(None) };
        let Some(kind) = self.kinds.find(&self.client, object).await? else { return Ok(None) };
        let rollout = &look.assignment.spec.rollout.name;
        // Until a revision has succeeded, all goes that was not there before.
        let was_missing = look.loaded.state.was_missing(look.assignment.snapshot(), object);
        let is_kept = !look.wanted.is_return && !was_missing && is_kept(live);
        let stays = is_kept || self.cache.is_wanted_by_another(rollout, object);
        match leaving(object, live, (look.loaded.state.entry(object), stays), &look.manager) {
            Leaving::Nothing => {}
            Leaving::Wait => return Ok(Some(waiting(object))),
            Leaving::LeaveBehind => look.loaded.state.leave(object),
            Leaving::Delete => {
                self.check_mark(look.assignment).await?;
                tracing::info!(rollout, %object, "deletes an object that is not wanted any more");
                let only = uid(live);
                self.under_lease(objects::delete(&self.client, object, &kind, &only)).await?;
                look.lives.put(object, None);
                let left = objects::read(&self.client, object, &kind).await?;
                if let Some(left) = left.filter(|left| uid(left) == only) {
                    let left = self.judge(left).await?;
                    look.lives.put(object, Some(left));
                    return Ok(Some(waiting(object)));
                }
            }
            Leaving::GiveUp => {
                tracing::info!(rollout, %object, "gives up an object, which stays as it is");
                self.give_up(look, (object, &kind), live).await?;
            }
        }
        Ok(None)
    }
}

fn waiting(object: &ObjectRef) -> String {
    format!("waiting until {object}, which is deleted, is gone")
}

/// The action for an object that is not wanted any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Leaving {
    /// Nothing is done: the object is none of ours.
    Nothing,
    /// The object stays as it is, with our marks, and people are told of it.
    LeaveBehind,
    /// The object is deleted: it was made by the rollout.
    Delete,
    /// The agent waits: the object was made by the rollout, and is being deleted.
    Wait,
    /// The object stays as it is, without our marks: it was made by others, or somebody still wants it.
    GiveUp,
}

/// True if an annotation of the object says that it stays when no revision has it any more.
fn is_kept(live: &Value) -> bool {
    KEEPING.iter().any(|(name, keeping)| {
        let options = live["metadata"]["annotations"][name].as_str().unwrap_or_default();
        options.split(',').any(|option| option.trim().eq_ignore_ascii_case(keeping))
    })
}

/// Decides about an object by its entry in the record, and by whether it stays whoever has made it.
fn leaving(object: &ObjectRef, live: &Value, (entry, stays): (Option<&Entry>, bool), manager: &str) -> Leaving {
    let is_made = entry.is_some_and(|entry| entry.created && entry.uid.as_deref() == Some(uid(live).as_str()));
    match (is_made, phases::may_delete(object)) {
        (false, _) if FieldSet::of(manager, live).is_none() => Leaving::Nothing,
        (_, false) => Leaving::LeaveBehind,
        (true, true) if is_going(live) => Leaving::Wait,
        (true, true) if stays => Leaving::GiveUp,
        (true, true) => Leaving::Delete,
        (false, true) => Leaving::GiveUp,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::fixtures::{OURS, config_ref, live, made, managed, ours};
    use super::*;

    #[test]
    fn semantics_20_what_is_never_deleted_is_left_with_its_fields_whoever_has_made_it() {
        let secret = ObjectRef { kind: "Secret".to_owned(), ..config_ref("a") };
        let (fields, none) = (
            ours("a", "u1", json!({"x": "1"})),
            live("a", "u1", json!({}), vec![managed("other", "Apply", 1, &["x"])]),
        );
        let entry = |uid: &str, created| Some(Entry { uid: Some(uid.to_owned()), created, ..made("a") });
        let rows = [
            (entry("u1", true), &fields, Leaving::Delete, Leaving::LeaveBehind),
            (entry("u1", true), &none, Leaving::Delete, Leaving::LeaveBehind),
            (entry("u1", false), &fields, Leaving::GiveUp, Leaving::LeaveBehind),
            (entry("another", true), &fields, Leaving::GiveUp, Leaving::LeaveBehind),
            (entry("another", true), &none, Leaving::Nothing, Leaving::Nothing),
            (entry("u1", false), &none, Leaving::Nothing, Leaving::Nothing),
            (None, &fields, Leaving::GiveUp, Leaving::LeaveBehind),
        ];
        for (entry, live, plain, kept) in rows {
            let said =
                [config_ref("a"), secret.clone()].map(|object| leaving(&object, live, (entry.as_ref(), false), OURS));
            assert_eq!(said, [plain, kept], "{entry:?} {live}");
        }
    }

    #[test]
    fn semantics_07_an_object_that_another_rollout_has_by_now_is_not_deleted() {
        let (object, live) = (config_ref("a"), ours("a", "u1", json!({"x": "1"})));
        let entry = made("a");
        let said = [false, true].map(|stays| leaving(&object, &live, (Some(&entry), stays), OURS));
        assert_eq!(said, [Leaving::Delete, Leaving::GiveUp]);
    }

    #[test]
    fn semantics_20_an_object_stays_where_an_annotation_of_a_deployer_says_so() {
        for (name, text, kept) in [
            ("helm.sh/resource-policy", "keep", true),
            ("argocd.argoproj.io/sync-options", "ServerSideApply=true, Prune=false", true),
            ("argocd.argoproj.io/sync-options", "Prune=confirm", false),
            ("kustomize.toolkit.fluxcd.io/prune", "Disabled", true),
            ("example.com/policy", "keep", false),
        ] {
            assert_eq!(is_kept(&json!({"metadata": {"annotations": {name: text}}})), kept, "{name}: {text}");
        }
        assert!(!is_kept(&json!({"metadata": {"name": "a"}})));
    }

    #[test]
    fn semantics_20_what_is_being_deleted_is_waited_for() {
        let mut live = ours("a", "u1", json!({"x": "1"}));
        live["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z".into();
        let object = config_ref("a");
        let mut entry = made("a");
        assert_eq!(leaving(&object, &live, (Some(&entry), false), OURS), Leaving::Wait);
        // Whoever has made it.
        entry.created = false;
        assert_eq!(leaving(&object, &live, (Some(&entry), false), OURS), Leaving::GiveUp);
    }
}
