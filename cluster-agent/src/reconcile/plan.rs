//! The next step of an assignment about images, and the images that it means: the [`ladder`](super::ladder) climbed
//! with a workload in sight. No I/O.

use std::collections::BTreeMap;

use crds::{Intent, ReportOutcome, images_hash};

use super::drift;
use super::health::{Health, health};
use super::ladder::{self, Assessment, NOWHERE, Next, PRUNED, Sight, going};
use super::workload::Workload;
use crate::assignment::{Assignment, Target};

/// The next step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Delete the assignment and say so.
    Withdraw,
    /// There is nothing to apply; say this.
    Answer(Box<Assessment>),
    /// Set these images.
    Apply {
        /// The image of each container, by the container's name.
        images: BTreeMap<String, String>,
        /// True if the images were set before, and somebody changed them since.
        drifted: bool,
    },
}

/// A workload, held against the images that are wanted.
struct ImagesComparison<'a> {
    workload: &'a Workload,
    wanted: &'a BTreeMap<String, String>,
    /// The name of the workload, for people.
    target: &'a str,
}

impl Sight for ImagesComparison<'_> {
    fn wanted_hash(&self) -> String {
        images_hash(self.wanted)
    }

    fn is_as_wanted(&self) -> bool {
        self.workload.runs(self.wanted)
    }

    fn is(&self, hash: &str) -> bool {
        images_hash(&self.workload.images()) == hash
    }

    /// Never true: all images are set in one request.
    fn is_begun(&self) -> bool {
        false
    }

    /// The hub shows the cause alone, so it says what it is about.
    fn health(&self) -> Health {
        let judged = health(self.workload);
        Health { cause: judged.cause.map(|cause| format!("{}: {cause}", self.target)), ..judged }
    }

    fn unexpected(&self) -> String {
        let images: Vec<String> =
            self.workload.images().iter().map(|(name, image)| format!("{name}={image}")).collect();
        format!("nothing was applied: the workload no longer runs what was observed; it runs {}", images.join(", "))
    }

    fn reported(&self, assignment: &Assignment) -> String {
        drift::reported(assignment, self.workload, self.wanted)
    }

    fn contended(&self, assignment: &Assignment) -> String {
        drift::contended(assignment, self.workload, self.wanted)
    }
}

/// Decides the next step. `live` is the workload, if it exists.
pub fn plan(assignment: &Assignment, live: Option<&Workload>) -> Step {
    if assignment.spec.intent == Intent::Withdraw {
        return Step::Withdraw;
    }
    let answer = |outcome, message: String| Step::Answer(Box::new(answer(assignment, live, outcome, message)));
    if !assignment.intact {
        return answer(ReportOutcome::Refused, PRUNED.to_owned());
    }
    let target = Target::from(&assignment.spec);
    let Some(workload) = live else {
        return answer(ReportOutcome::WorkloadMissing, format!("{target} does not exist"));
    };
    let Some(images) = wanted(assignment) else {
        return answer(ReportOutcome::Refused, NOWHERE.to_owned());
    };
    let there = workload.images();
    let missing: Vec<&str> = images.keys().filter(|name| !there.contains_key(*name)).map(String::as_str).collect();
    if !missing.is_empty() {
        return answer(ReportOutcome::WorkloadMissing, format!("{target} has no container {}", quoted(&missing)));
    }
    match ladder::next(assignment, &ImagesComparison { workload, wanted: &images, target: &target.to_string() }) {
        Next::Answer(answer) => Step::Answer(Box::new(answer)),
        Next::Set { drifted } => Step::Apply { images, drifted },
    }
}

/// An answer that is not about health.
pub fn answer(assignment: &Assignment, live: Option<&Workload>, outcome: ReportOutcome, message: String) -> Assessment {
    ladder::answer(assignment, live.map(|workload| health(workload).observation), outcome, message)
}

/// The images that the assignment means by now. `None`: it is a return to nowhere.
pub fn wanted(assignment: &Assignment) -> Option<BTreeMap<String, String>> {
    match going(assignment) {
        Intent::Return => before(assignment),
        Intent::Observe | Intent::Apply | Intent::Withdraw => Some(assignment.spec.images().clone()),
    }
}

/// The images from before, of the containers that the assignment names. `None`: there is nowhere to return to.
pub fn before(assignment: &Assignment) -> Option<BTreeMap<String, String>> {
    let mut images = assignment.spec.previous.as_ref()?.images.clone();
    images.retain(|name, _| assignment.spec.images().contains_key(name));
    (!images.is_empty()).then_some(images)
}

fn quoted(names: &[&str]) -> String {
    names.iter().map(|name| format!("'{name}'")).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
#[path = "plan_test.rs"]
mod tests;
