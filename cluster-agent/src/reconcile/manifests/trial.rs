//! Dry runs that tell what objects would become if they were applied: the API server tries it, and changes nothing.
//! Does I/O.

use std::collections::BTreeMap;

use crds::{ObjectRef, OnDrift};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use serde_json::{Value, json};

use super::super::{Error, Reconciler, ladder};
use super::fields::{Anew, FieldSet, managed};
use super::handover::{self, Handover, Heir};
use super::kinds::Kind;
use super::path::FieldPath;
use super::stages::Pending;
use super::wanted::WantedObject;
use super::{AT_ONCE, Look, objects, refusals, stages};
use crate::assignment::Assignment;
use crate::cluster;

/// The results of trying all objects.
#[derive(Debug, Default)]
pub(super) struct Trials {
    /// The objects that are there, as they would be with fields of others taken over.
    pub(super) would: BTreeMap<ObjectRef, Value>,
    /// The handovers of objects that are there.
    pub(super) handovers: BTreeMap<ObjectRef, Handover>,
    /// Objects that the API server may take once others of the same change are there.
    pub(super) pending: Vec<Pending>,
    /// Fields that belong to others.
    contested: Vec<String>,
    /// The messages about objects that the API server doesn't take.
    refused: Vec<String>,
}

impl Trials {
    /// The message about what must not be tried in earnest, for people.
    pub(super) fn contested_or_refused(&self) -> Option<String> {
        refusals::all(self.contested.clone(), self.refused.clone())
    }
}

/// The result of trying one object.
#[derive(Default)]
struct Trial {
    would: Option<Value>,
    handover: Option<Handover>,
    pending: Option<Pending>,
    contested: Option<String>,
    refused: Option<String>,
}

impl Reconciler {
    /// Tries all objects that are not as they are to be.
    pub(super) async fn tried(&self, look: &Look<'_>) -> Result<Trials, Error> {
        let (seen, are_needed) = (look.seen(), are_needed(look.assignment, look.wanted.is_return));
        let is_asked = |target: &&WantedObject| are_needed && !seen.is_there(target);
        let targets: Vec<&WantedObject> = look.wanted.objects.iter().filter(is_asked).collect();
        let tries: Vec<_> = targets.iter().map(|target| self.try_one(look, target)).collect();
        let tried: Vec<Trial> = stream::iter(tries).buffered(AT_ONCE).try_collect().await?;
        let hidden = look.hidden.iter().filter(|_| !look.wanted.is_return);
        let pending = hidden.filter_map(|(object, error)| look.pending(object, error)).collect();
        let mut trials = Trials { pending, ..Trials::default() };
        for (target, Trial { would, handover, pending, contested, refused }) in targets.into_iter().zip(tried) {
            // One that is missing has nothing that could differ.
            if let Some(would) = would.filter(|_| look.lives.get(&target.object).is_some()) {
                trials.would.insert(target.object.clone(), would);
            }
            if let Some(handover) = handover {
                trials.handovers.insert(target.object.clone(), handover);
            }
            trials.pending.extend(pending);
            trials.contested.extend(contested);
            trials.refused.extend(refused);
        }
        Ok(trials)
    }

    async fn try_one(&self, look: &Look<'_>, target: &WantedObject) -> Result<Trial, Error> {
        let object = &target.object;
        if target.is_part && look.lives.get(object).is_none() {
            return Ok(Trial::default());
        }
        let Some(kind) = self.kinds.find(&self.client, object).await? else {
            return Ok(unknown(look, object));
        };
        if look.wanted.is_return {
            // Nothing keeps it from going back; this only tells what has changed.
            let would = self.attempt(look, (target, &kind), true).await.ok();
            return Ok(Trial { would, ..Trial::default() });
        }
        if !self.rights.may_create(&self.client, (object, &kind)).await? {
            return Ok(Trial { refused: Some(refusals::not_enabled(object)), ..Trial::default() });
        }
        if let (Some((set, fields)), Some(live)) = (&target.fields, look.lives.value(object)) {
            let next = set.restored(live, fields);
            let tried = objects::change(&self.client, (object, &kind), (live, &next), &look.manager, true).await;
            // Nobody else's fields are in it that could be of interest.
            return look.judged(target, tried.map(|_| None));
        }
        let Some(live) = look.lives.value(object) else {
            return match self.attempt(look, (target, &kind), look.forces(target)).await {
                // It needs what comes before it: its namespace, or the role of a binding.
                Err(error) if error.is_missing() && is_about_missing(look, &error) => Ok(Trial::default()),
                tried => look.judged(target, tried.map(Some)),
            };
        };
        self.try_over(look, (target, &kind), live).await
    }

    /// Tries an object that is there.
    async fn try_over(&self, look: &Look<'_>, what: (&WantedObject, &Kind), live: &Value) -> Result<Trial, Error> {
        let (target, _) = what;
        let first = self.attempt(look, what, look.forces(target)).await;
        // While a webhook doesn't answer nothing else can be learned.
        if first.as_ref().is_err_and(|error| error.unanswered().is_some()) {
            return look.judged(target, first.map(Some));
        }
        let mut contested = first.as_ref().err().map(cluster::Error::contested).unwrap_or_default();
        let is_contested = !contested.is_empty();
        let is_untyped = first.as_ref().err().is_some_and(|error| error.untyped().is_some());
        let tried = if is_contested { self.attempt(look, what, true).await } else { first };
        let fresh = match self.fresh(look, what).await {
            Ok(fresh) => fresh,
            // Fields of others may have kept the first attempt from asking any webhook.
            Err(Error::Object { source, .. }) if source.unanswered().is_some() => {
                return look.judged(target, Err(source));
            }
            Err(error) => return Err(error),
        };
        let is_rollout = |name: &str| self.cache.get(name).is_some();
        let heir = Heir {
            clashes: tried.as_ref().err().map(clashes).unwrap_or_default(),
            ..look.heir(target, live, &is_rollout)
        };
        let moved = handover::in_one_version(live).filter(|_| is_untyped && fresh.is_some());
        let owned = self.owned(look, what, live).await?;
        let live = moved.as_ref().or(owned.as_ref()).unwrap_or(live);
        let remade = match &fresh {
            Some(fresh) => self.remade(look, what, (live, fresh)).await?,
            None => None,
        };
        let anew = fresh.as_ref().map(|fresh| Anew { fresh, remade: remade.as_ref() });
        let mut handover = heir.handover(live, anew);
        if let Some(moved) = &moved {
            handover.managed.get_or_insert_with(|| managed(moved).cloned().collect());
        }
        let removal = |path: FieldPath| refusals::removal(&path, live, fresh.as_ref());
        let removals: Vec<String> = handover.contested.drain(..).map(removal).collect();
        // What the way back has written is the rollout's own, and is taken over like the rest.
        contested.retain(|field| field.manager != look.manager && !heir.is_gone(&field.manager));
        // What the rollout owns itself is gone in this trial already.
        let is_in_the_way = handover.managed.is_some() || is_contested || !removals.is_empty();
        let tried = match (tried, fresh) {
            (_, Some(fresh)) if moved.is_some() => Ok(Some(fresh)),
            // What is left over of another branch stands in the way, and goes before it is tried again.
            (Err(error), Some(fresh))
                if error.unfit().is_some() && is_in_the_way && !handover.at_stake.is_empty() && !is_final(&error) =>
            {
                Ok(Some(fresh))
            }
            (tried, _) => tried.map(Some),
        };
        let mut trial = look.judged(target, tried)?;
        let would = trial.would.as_ref().unwrap_or(live);
        let mut claims: Vec<String> = contested.iter().map(|field| refusals::claim(field, live, would)).collect();
        if !look.forces(target) {
            claims.extend(removals);
        }
        if !claims.is_empty() {
            trial.contested = Some(refusals::contested(&target.object, claims));
        }
        if let Some(would) = &mut trial.would {
            note(would, &look.manager, &handover.at_stake);
        }
        trial.handover = Some(handover);
        Ok(trial)
    }
}

/// Notes in what an object would be that these fields go: so they are kept to return to.
fn note(would: &mut Value, manager: &str, left_over: &FieldSet) {
    let entries = would.pointer_mut("/metadata/managedFields").and_then(Value::as_array_mut);
    if let Some(entries) = entries.filter(|_| !left_over.is_empty()) {
        entries.push(json!({"manager": manager, "operation": "Apply", "fieldsV1": Value::from(left_over.clone())}));
    }
}

/// Places of an object in which the API server refuses a field: what stands beside it may be the other branch of a union,
/// and somebody else's. Of a whole specification it is the field alone.
fn clashes(error: &cluster::Error) -> Vec<Vec<String>> {
    let cluster::Error::Answer { causes, .. } = error else { return Vec::new() };
    let place = |field: &str| {
        let mut place: Vec<String> = Vec::new();
        for part in field.split('.') {
            let name = part.split('[').next().unwrap_or_default();
            place.push(name.to_owned());
            place.extend(part.contains('[').then(|| "[]".to_owned()));
        }
        let above = place.iter().rposition(|name| name != "[]").unwrap_or_default();
        let is_whole = place.last().is_some_and(|name| name == "[]") || above == 0 || place[above - 1] == "spec";
        place.truncate(if is_whole { place.len() } else { above });
        place
    };
    causes.iter().filter(|cause| !cause.field.is_empty()).map(|cause| place(&cause.field)).collect()
}

/// True if nothing that is done before can have the API server take the object.
fn is_final(error: &cluster::Error) -> bool {
    error.refusal().is_some_and(|message| message.contains("immutable"))
}

/// True if it matters what objects would become. It doesn't where an answer stands, nor on the way back: fields are
/// taken over there in any case, and what the API server doesn't take must not keep the rest from going back.
fn are_needed(assignment: &Assignment, is_return: bool) -> bool {
    let is_exact = assignment.spec.expected_hash.is_some() && !assignment.has_given_up();
    let goes_back = is_return && assignment.spec.on_drift == OnDrift::Repair && !is_exact;
    !ladder::stands(assignment) && !goes_back
}

impl Look<'_> {
    /// True if fields of others are taken over: when it is wanted so, on the way back, and when it was applied so
    /// before, and somebody has changed it since.
    pub(super) fn forces(&self, target: &WantedObject) -> bool {
        let entry = self.loaded.state.entry(&target.object);
        self.is_forced()
            || self.wanted.is_return
            || entry.is_some_and(|entry| entry.body.as_ref() == Some(&target.body))
    }

    fn is_forced(&self) -> bool {
        self.assignment.spec.manifests.as_ref().is_some_and(|manifests| manifests.force_conflicts)
    }

    fn heir<'a>(
        &'a self,
        target: &'a WantedObject,
        live: &Value,
        is_rollout: &'a (dyn Fn(&str) -> bool + Sync),
    ) -> Heir<'a> {
        let (manager, is_forced) = (self.manager.as_str(), self.is_forced());
        let kept_replicas = target.kept_replicas(live, &self.manager).map(|_| &target.replicas);
        Heir { manager, is_forced, is_rollout, kept_replicas, clashes: Vec::new(), clears: self.forces(target) }
    }

    /// The result of an attempt: an object that others of the same change may cure waits for them.
    fn judged(&self, target: &WantedObject, tried: Result<Option<Value>, cluster::Error>) -> Result<Trial, Error> {
        let object = &target.object;
        let error = match tried {
            Ok(would) => return Ok(Trial { would, ..Trial::default() }),
            Err(error) => error,
        };
        if let Some(pending) = self.pending(object, &error) {
            return Ok(Trial { pending: Some(pending), ..Trial::default() });
        }
        match refusals::refused(object, &error) {
            Some(refusal) => Ok(Trial { refused: Some(refusal), ..Trial::default() }),
            None => Err(Error::Object { object: object.to_string(), source: error }),
        }
    }

    /// The wait of an object that the API server doesn't take, or can't read, for others of the same change; none if
    /// none of them may help.
    pub(super) fn pending(&self, object: &ObjectRef, error: &cluster::Error) -> Option<Pending> {
        let needs = self.needs(object, error);
        let refusal = || refusals::refused(object, error).unwrap_or_else(|| format!("{object}: {error}"));
        (!needs.is_empty()).then(|| Pending { object: object.clone(), refusal: refusal(), needs })
    }

    /// Objects that are not as they are to be yet, and that may cure this error once they are.
    pub(super) fn needs(&self, object: &ObjectRef, error: &cluster::Error) -> Vec<ObjectRef> {
        let seen = self.seen();
        let others = self.wanted.objects.iter().filter(|other| !seen.is_there(other));
        others.filter(|other| stages::may_cure(other, object, error)).map(|other| other.object.clone()).collect()
    }
}

/// The trial of an object whose kind this cluster doesn't have. Others of the same change may bring it.
fn unknown(look: &Look<'_>, object: &ObjectRef) -> Trial {
    let others = &look.wanted.objects;
    if others.iter().any(|target| stages::defines(target, object)) {
        return Trial::default();
    }
    let refusal = format!("{object}: this cluster has no kind {} of {}", object.kind, object.api_version);
    let brings = others.iter().filter(|target| stages::brings(target, object));
    let needs: Vec<ObjectRef> = brings.map(|target| target.object.clone()).collect();
    if needs.is_empty() {
        return Trial { refused: Some(refusal), ..Trial::default() };
    }
    Trial { pending: Some(Pending { object: object.clone(), refusal, needs }), ..Trial::default() }
}

/// True if what the API server misses is one of the objects that are yet to come.
fn is_about_missing(look: &Look<'_>, error: &cluster::Error) -> bool {
    let message = error.refusal().unwrap_or_default();
    let names = |target: &WantedObject| message.contains(&format!("\"{}\"", target.object.name));
    look.wanted.objects.iter().any(|target| look.lives.get(&target.object).is_none() && names(target))
}

#[cfg(test)]
mod tests {
    use crds::{Intent, ReportOutcome};

    use super::super::fixtures::as_read;
    use super::*;
    use crate::assignment::fixtures::answered;

    fn of(intent: Intent, on_drift: OnDrift, outcome: ReportOutcome) -> Assignment {
        let mut spec = as_read(&[]).spec;
        (spec.intent, spec.on_drift) = (intent, on_drift);
        Assignment::of(&answered(&spec, outcome, None))
    }

    #[test]
    fn semantics_17_what_the_api_server_would_say_keeps_nothing_from_going_back() {
        let needed = |intent, on_drift| {
            let assignment = of(intent, on_drift, ReportOutcome::Progressing);
            are_needed(&assignment, intent == Intent::Return)
        };
        assert!(needed(Intent::Observe, OnDrift::Repair) && needed(Intent::Apply, OnDrift::Repair));
        assert!(!needed(Intent::Return, OnDrift::Repair));
        // Who has changed what is asked for.
        assert!(needed(Intent::Return, OnDrift::Report));
        let apply = of(Intent::Apply, OnDrift::Repair, ReportOutcome::Progressing);
        assert!(!are_needed(&apply, true), "it goes back by itself");
        let mut from = of(Intent::Return, OnDrift::Repair, ReportOutcome::Progressing);
        from.spec.expected_hash = Some("seen".to_owned());
        assert!(are_needed(&from, true), "what is there is compared with what the hub saw");
    }

    #[test]
    fn a_refused_field_leads_to_what_stands_beside_it() {
        let cause = |field: &str| kube::core::response::StatusCause {
            reason: "FieldValueForbidden".to_owned(),
            message: "no".to_owned(),
            field: field.to_owned(),
        };
        for (field, place) in [
            ("spec.strategy.rollingUpdate", "spec strategy"),
            ("spec.template.spec.containers[0].env[2].valueFrom", "spec template spec containers [] env []"),
            ("spec.template.spec.volumes[1]", "spec template spec volumes []"),
            ("spec.loadBalancerClass", "spec loadBalancerClass"),
            ("data", "data"),
        ] {
            let (code, message, causes) = (422, String::new(), vec![cause(field)]);
            let error = cluster::Error::Answer { what: "apply an object", code, message, causes };
            assert_eq!(clashes(&error)[0].join(" "), place);
        }
    }

    #[test]
    fn semantics_22_for_an_answer_that_stands_nothing_is_tried() {
        for outcome in [ReportOutcome::PreviousChanged, ReportOutcome::Contended] {
            assert!(!are_needed(&of(Intent::Apply, OnDrift::Repair, outcome), false), "{outcome:?}");
            assert!(!are_needed(&of(Intent::Return, OnDrift::Report, outcome), true), "{outcome:?}");
        }
        let mut next = of(Intent::Apply, OnDrift::Repair, ReportOutcome::PreviousChanged);
        next.spec.fence.generation += 1;
        assert!(are_needed(&next, false), "under another fence it doesn't stand");
    }
}
