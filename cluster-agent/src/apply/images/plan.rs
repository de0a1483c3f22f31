//! Plans the next step of an image assignment by running the state machine on a workload. No I/O.

use std::collections::BTreeMap;

use crds::{Intent, ReportOutcome, images_hash};

use super::{drift, patch, pins};
use crate::apply::state_machine::{self, Assessment, LiveState, NO_PREVIOUS_STATE, NextStep, SCHEMA_PRUNED};
use crate::cluster::assignment::{Assignment, Target};
use crate::cluster::gitops::is_gitops_manager;
use crate::cluster::workload::Workload;
use crate::health::{Health, health};

/// The next step for an image assignment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ImageStep {
    /// Delete the assignment and report the withdrawal.
    Withdraw,
    /// Report this assessment without applying anything.
    Report(Box<Assessment>),
    /// Set these images.
    Apply {
        /// The image for each container, by container name.
        images: BTreeMap<String, String>,
        /// True if the images were applied before and have drifted since.
        drifted: bool,
    },
}

/// A live workload, compared with the desired images.
struct ImageDiff<'a> {
    workload: &'a Workload,
    /// The images that the hub has assigned.
    assigned: &'a BTreeMap<String, String>,
    /// The same with the digests that a rollback has pinned.
    desired: &'a BTreeMap<String, String>,
    /// The workload's display name.
    target: &'a str,
}

impl LiveState for ImageDiff<'_> {
    fn desired_hash(&self) -> String {
        images_hash(self.assigned)
    }

    fn is_in_sync(&self) -> bool {
        self.workload.runs_images(self.desired)
    }

    fn has_hash(&self, hash: &str) -> bool {
        images_hash(&self.workload.images()) == hash
    }

    /// All images are set in one request, which only a pin can follow.
    fn has_started_apply(&self) -> bool {
        self.workload.runs_images(self.assigned)
    }

    fn is_undone(&self, assignment: &Assignment) -> bool {
        let own_manager = patch::field_manager_name(&assignment.spec.rollout.name);
        let changed = self.desired.iter().filter(|(name, image)| self.workload.images().get(*name) != Some(*image));
        let is_previous = runs_previous_images(assignment, self.workload)
            || changed.clone().any(|(name, _)| self.workload.is_image_set_by_undo(name));
        let mut managers = changed.filter_map(|(name, _)| self.workload.last_image_manager(name, &own_manager));
        is_previous && !managers.any(is_gitops_manager)
    }

    /// Prefixes the cause with the workload's name, because the hub shows the cause on its own.
    fn health(&self) -> Health {
        let mut workload_health = health(self.workload);
        // The hub knows no pins, and confirms a rollback by the images that it has assigned.
        if self.is_in_sync() {
            let pinned = self.assigned.iter().filter(|(name, image)| self.desired.get(*name) != Some(*image));
            workload_health.observation.rewritten.extend(pinned.map(|(name, image)| (name.clone(), image.clone())));
        }
        Health { cause: workload_health.cause.map(|cause| format!("{}: {cause}", self.target)), ..workload_health }
    }

    fn mismatch_message(&self) -> String {
        let images: Vec<String> =
            self.workload.images().iter().map(|(name, image)| format!("{name}={image}")).collect();
        format!(
            "nothing was applied: the workload's images have changed since they were observed; it now runs {}",
            images.join(", ")
        )
    }

    fn drift_message(&self, assignment: &Assignment) -> String {
        drift::drift_message(assignment, self.workload, self.desired)
    }

    fn contention_message(&self, assignment: &Assignment) -> String {
        drift::contention_message(assignment, self.workload, self.desired)
    }
}

/// Decides the next step. `live` is the workload, if it exists.
pub fn plan_image_step(assignment: &Assignment, live: Option<&Workload>) -> ImageStep {
    if assignment.spec.intent == Intent::Withdraw {
        return ImageStep::Withdraw;
    }
    let report =
        |outcome, message: String| ImageStep::Report(Box::new(build_assessment(assignment, live, outcome, message)));
    if !assignment.is_intact {
        return report(ReportOutcome::Rejected, SCHEMA_PRUNED.to_owned());
    }
    let target = Target::from(&assignment.spec);
    let Some(workload) = live else {
        return report(ReportOutcome::WorkloadMissing, format!("{target} does not exist"));
    };
    let Some((assigned, mut images)) = assigned_images(assignment).zip(desired_images(assignment)) else {
        return report(ReportOutcome::Rejected, NO_PREVIOUS_STATE.to_owned());
    };
    let inherits_previous = inherits_previous(assignment, workload);
    let is_first_rollback = assignment.spec.intent == Intent::Rollback && assignment.applied_hash().is_none();
    if inherits_previous == Some(false) && is_first_rollback {
        let message = format!(
            "nothing was restored: {target} was changed after a deleted rollout updated it; check it, then retry or change the spec"
        );
        return report(ReportOutcome::PreviousChanged, message);
    }
    let live_images = workload.images();
    let missing_containers: Vec<&str> =
        images.keys().filter(|name| !live_images.contains_key(*name)).map(String::as_str).collect();
    if !missing_containers.is_empty() {
        return report(
            ReportOutcome::WorkloadMissing,
            format!(
                "{target} has no container {}; its containers are {}",
                quote_names(&missing_containers),
                live_images.into_keys().collect::<Vec<_>>().join(", ")
            ),
        );
    }
    pins::keep_live_pins(assignment, workload, &mut images);
    let diff = ImageDiff { workload, assigned: &assigned, desired: &images, target: &target.to_string() };
    match state_machine::next_step(assignment, &diff) {
        NextStep::Report(mut report) => {
            if report.outcome == ReportOutcome::Observed
                && let Some(observed) = report.workload.as_mut()
            {
                observed.inherits_previous = inherits_previous == Some(true);
            }
            ImageStep::Report(Box::new(report))
        }
        NextStep::Apply { drifted } => {
            if !drifted && assignment.effective_intent() == Intent::Apply {
                pins::remove_pins(assignment, workload, &mut images);
            }
            ImageStep::Apply { images, drifted }
        }
    }
}

/// Returns whether an inherited previous state is still valid, or `None` if there is none (rule 51). It is valid if
/// this is the same workload, and rollouts set every image that a rollback would restore.
fn inherits_previous(assignment: &Assignment, workload: &Workload) -> Option<bool> {
    let (inherited, previous) = assignment.spec.inherited.as_ref().zip(assignment.spec.previous.as_ref())?;
    let live = workload.images();
    let is_as_left =
        |name: &String| live.get(name) == previous.images.get(name) || workload.is_image_set_by_rollout(name);
    Some(workload.uid == previous.uid && inherited.containers.iter().all(is_as_left))
}

/// Builds an assessment whose outcome does not depend on health.
pub fn build_assessment(
    assignment: &Assignment,
    live: Option<&Workload>,
    outcome: ReportOutcome,
    message: String,
) -> Assessment {
    state_machine::build_assessment(assignment, live.map(|workload| health(workload).observation), outcome, message)
}

/// Returns the currently desired images, or `None` for a rollback without a previous state.
pub fn desired_images(assignment: &Assignment) -> Option<BTreeMap<String, String>> {
    let mut images = assigned_images(assignment)?;
    pins::add_pins(assignment, &mut images);
    Some(images)
}

/// Returns the hash that is reported once the desired images are applied.
pub fn assigned_hash(assignment: &Assignment) -> String {
    images_hash(&assigned_images(assignment).unwrap_or_default())
}

/// Returns the desired images without their pins.
fn assigned_images(assignment: &Assignment) -> Option<BTreeMap<String, String>> {
    match assignment.effective_intent() {
        Intent::Rollback => assignment.previous_images(),
        Intent::Observe | Intent::Apply | Intent::Withdraw => Some(assignment.spec.images().clone()),
    }
}

/// Returns true if every container of the assignment has its previous image.
pub fn runs_previous_images(assignment: &Assignment, live: &Workload) -> bool {
    let previous = assignment.previous_images();
    previous.is_some_and(|images| images.len() == assignment.spec.images().len() && live.runs_images(&images))
}

fn quote_names(names: &[&str]) -> String {
    names.iter().map(|name| format!("'{name}'")).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
#[path = "plan_test.rs"]
mod tests;
