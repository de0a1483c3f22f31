//! An assignment about images of a workload: read it, decide, set them, answer. Does I/O; what to do is decided
//! in [`plan`].

use std::collections::BTreeMap;
use std::time::Instant;

use crds::{AssignedWorkload, Intent, ReportOutcome, RolloutAssignment, images_hash};

use super::git::{self, FieldsToSet};
use super::ladder::{Assessment, deed};
use super::plan::{self, Step, plan};
use super::workload::{self, Workload};
use super::{Error, Reconciler, apply, nodes, now, stuck};
use crate::assignment::Assignment;
use crate::cluster;
use crate::work::queue::Finish;

impl Reconciler {
    /// Reads the workload.
    pub(super) async fn read_workload(&self, target: &AssignedWorkload) -> Result<Option<Workload>, Error> {
        let Some(live) = workload::read(&self.client, target).await? else { return Ok(None) };
        Ok(Some(self.looked_into(&target.namespace, live).await?))
    }

    /// A workload without the nodes that don't count, and with what keeps its pods from serving.
    pub(super) async fn looked_into(&self, namespace: &str, live: Workload) -> Result<Workload, cluster::Error> {
        let now_millis = now().0.as_millisecond();
        let live = nodes::usable(&self.client, namespace, live, now_millis).await?;
        // Boxed, as it holds several calls, which few looks need.
        Ok(Box::pin(self.causes.explained(namespace, live, now_millis)).await)
    }

    /// Takes the next step of an assignment about this workload, of which `live` was read before the assignment was.
    pub(super) async fn step_images(
        &self,
        assignment: &Assignment,
        current: RolloutAssignment,
        (target, mut live): (&AssignedWorkload, Option<Workload>),
    ) -> Result<Finish, Error> {
        let refused = self.grounds.refuses_images(&target.namespace);
        if let Some(message) = refused.filter(|_| assignment.spec.intent != Intent::Withdraw) {
            let answer = plan::answer(assignment, None, ReportOutcome::Refused, message);
            return self.answer(assignment, current, answer).await;
        }
        if let Some(live) = &mut live {
            self.see_through(assignment, target, live).await;
            if let Some(message) = self.kept_by_git(assignment, target, live).await {
                let answer = plan::answer(assignment, Some(live), ReportOutcome::OwnedByGit, message);
                return self.answer(assignment, current, answer).await;
            }
        }
        match plan(assignment, live.as_ref()) {
            Step::Withdraw => self.withdraw(assignment, current).await,
            Step::Answer(answer) => {
                let answer =
                    self.unstick(assignment, (target, live.as_ref()), plan::wanted(assignment), *answer).await?;
                self.answer(assignment, current, answer).await
            }
            Step::Apply { images, drifted } => match live {
                Some(live) => self.apply(assignment, current, (target, &live), &images, drifted).await,
                // What is not there is never planned to be changed.
                None => Ok(Finish::Failed),
            },
        }
    }

    /// The reason, for people, why no image is set, if Argo CD or Flux brings them back to what Git says.
    async fn kept_by_git(&self, assignment: &Assignment, target: &AssignedWorkload, live: &Workload) -> Option<String> {
        let owner = live.git.as_ref().filter(|_| git::is_at_stake(assignment))?;
        let wanted = plan::wanted(assignment).filter(|wanted| !live.runs(wanted))?;
        let manager = apply::manager(&assignment.spec.rollout.name);
        let paths: Vec<String> = wanted.keys().filter_map(|name| live.places.get(name).cloned()).collect();
        let claimed =
            FieldsToSet { object: ("apps", target.kind.as_str(), &target.name), paths: &paths, manager: &manager };
        let set_back = |name: &String| live.set_by(name, &manager).is_some_and(|who| owner.is_manager(who));
        let was_set = assignment.applied_hash() == Some(&images_hash(&wanted));
        owner.keeps(&self.client, assignment, claimed, was_set && wanted.keys().any(set_back)).await
    }

    /// Notes images that a policy of the member has replaced. Such a policy may store another image than the one that
    /// is set, such as that of a mirror: what is there is as wanted when setting it again would change nothing. Where
    /// the API server doesn't say, the images count as they are.
    async fn see_through(&self, assignment: &Assignment, target: &AssignedWorkload, live: &mut Workload) {
        if let Some(known) = assignment.status.as_ref().and_then(|status| status.workload.as_ref()) {
            live.recall_rewritten(known);
        }
        let Some(wanted) = plan::wanted(assignment).filter(|wanted| !live.runs(wanted)) else { return };
        let there = live.images();
        if assignment.spec.intent == Intent::Observe || !wanted.keys().all(|name| there.contains_key(name)) {
            return;
        }
        let manager = apply::manager(&assignment.spec.rollout.name);
        let body = apply::body(target, live, &wanted, &manager);
        if let Ok(made) = apply::apply(&self.client, target, &body, (&manager, true)).await {
            live.note_rewritten(&wanted, &made);
        }
    }

    /// Tries by a dry run whether the images from before could be set again; for people, why not.
    async fn try_images_back(
        &self,
        assignment: &Assignment,
        target: &AssignedWorkload,
        live: &Workload,
    ) -> Option<String> {
        let images = plan::before(assignment)?;
        let manager = apply::manager(&assignment.spec.rollout.name);
        let body = apply::body(target, live, &images, &manager);
        let error = apply::apply(&self.client, target, &body, (&manager, true)).await.err()?;
        let place = format!("{} {}/{}", target.kind, target.namespace, target.name);
        error.refusal().map(|message| format!("{place}: {message}"))
    }

    /// After a return: deletes a pod that the `StatefulSet` would leave behind for ever, and says so (rule 18).
    /// None of `images`: nothing is known to have failed; an empty map: see [`stuck::next`].
    pub(super) async fn unstick(
        &self,
        assignment: &Assignment,
        (target, live): (&AssignedWorkload, Option<&Workload>),
        images: Option<BTreeMap<String, String>>,
        mut answer: Assessment,
    ) -> Result<Assessment, Error> {
        let healthy = answer.workload.as_ref().is_some_and(|workload| workload.healthy);
        let is_waiting = matches!(answer.outcome, ReportOutcome::Progressing | ReportOutcome::Reverted) && !healthy;
        let Some(live) = live.filter(|live| is_waiting && stuck::possible(assignment, live)) else { return Ok(answer) };
        let note = match self.delete_stuck(assignment, (target, live), images).await {
            Ok(None) => return Ok(answer),
            Ok(Some(pod)) => format!("deleted pod '{pod}' of the failed revision, which was not ready"),
            Err(Error::Cluster(error)) if error.refusal().is_some() && !error.is_missing() => {
                format!(
                    "NeedsPodDeletion: pods of the failed revision may be left that never become ready, and the agent may \
                     not delete pods in '{}' ({error}); delete them, or set stuckPods.delete in its chart",
                    target.namespace
                )
            }
            Err(error) => return Err(error),
        };
        answer.message = format!("{}; {note}", answer.message);
        Ok(answer)
    }

    /// Deletes the next stuck pod, if there is one, and returns its name.
    async fn delete_stuck(
        &self,
        assignment: &Assignment,
        (target, live): (&AssignedWorkload, &Workload),
        images: Option<BTreeMap<String, String>>,
    ) -> Result<Option<String>, Error> {
        let pods = stuck::pods_of(&self.client, target, live).await?;
        let Some(pod) = images.and_then(|images| stuck::next(&images, live, &pods)) else {
            return Ok(None);
        };
        self.check_mark(assignment).await?;
        self.check_lease()?;
        match stuck::delete(&self.client, target, pod).await {
            // It is gone, or another pod has its name.
            Err(error) if error.is_missing() || error.is_conflict() => return Ok(None),
            result => result?,
        }
        tracing::info!(rollout = assignment.spec.rollout.name, pod = pod.name, "deleted a pod that was stuck");
        Ok(Some(pod.name.clone()))
    }

    async fn apply(
        &self,
        assignment: &Assignment,
        current: RolloutAssignment,
        (target, live): (&AssignedWorkload, &Workload),
        images: &BTreeMap<String, String>,
        drifted: bool,
    ) -> Result<Finish, Error> {
        self.check_mark(assignment).await?;
        let manager = apply::manager(&assignment.spec.rollout.name);
        let body = apply::body(target, live, images, &manager);
        let change = apply::apply(&self.client, target, &body, (&manager, false));
        let mut applied = match self.held.during(change).await.ok_or(Error::NotHeld)? {
            Ok(applied) => applied,
            Err(error) => return self.not_applied(assignment, current, live, error).await,
        };
        self.metrics.applied(deed(assignment, drifted));
        let (rollout, intent) = (&assignment.spec.rollout.name, assignment.spec.intent.as_str());
        tracing::info!(rollout, intent, fence = %assignment.spec.fence, drifted, "set the images");
        if drifted {
            self.repairs.note(assignment, Instant::now());
        }
        // Whatever a policy has made of them is what the member runs for them.
        let made = applied.clone();
        applied.note_rewritten(images, &made);
        let refusal = match assignment.spec.intent {
            Intent::Apply if !assignment.has_given_up() => self.try_images_back(assignment, target, &applied).await,
            _ => None,
        };
        let Step::Answer(answer) = plan(assignment, Some(&applied)) else { return Ok(Finish::Failed) };
        self.answer(&assignment.with_return(refusal), current, *answer).await
    }

    /// Reports what the API server refuses as such; everything else starts over.
    async fn not_applied(
        &self,
        assignment: &Assignment,
        current: RolloutAssignment,
        live: &Workload,
        error: cluster::Error,
    ) -> Result<Finish, Error> {
        let Some(message) = error.refusal().filter(|_| !error.is_missing()).map(ToOwned::to_owned) else {
            self.metrics.applied(if error.is_conflict() { "conflict" } else { "failed" });
            return Err(error.into());
        };
        self.metrics.applied("refused");
        let answer = plan::answer(assignment, Some(live), ReportOutcome::Refused, message.clone());
        self.answer(assignment, current, answer).await?;
        Err(Error::Refused(message))
    }
}
