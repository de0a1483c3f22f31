//! The errors that currently block a member, for the report to the hub.

use std::collections::BTreeMap;
use std::time::Duration;

use crds::{AgentProblem, ProblemReason};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::logging::with_causes;

/// How long a step must keep failing to be a problem. A conflict or one lost request is over sooner.
const MIN_DURATION: Duration = Duration::from_secs(3);
/// How long a problem lasts without another failure. Every step retries within a minute, and some, such as a watch
/// that resumes, have no success to record.
const LIFETIME: Duration = Duration::from_secs(75);

/// The failing steps of one agent.
#[derive(Debug, Default)]
pub struct Problems(Mutex<BTreeMap<ProblemReason, Failure>>);

#[derive(Debug)]
struct Failure {
    first: Instant,
    last: Instant,
    message: String,
}

impl Problems {
    /// Records the result of one attempt of a step.
    pub fn record<T, E: std::error::Error + 'static>(&self, reason: ProblemReason, result: &Result<T, E>) {
        match result {
            Ok(_) => self.clear(reason),
            Err(error) => self.fail(reason, with_causes(error)),
        }
    }

    /// Records a failed attempt.
    pub fn fail(&self, reason: ProblemReason, message: String) {
        let mut failures = self.0.lock();
        let last = Instant::now();
        let ongoing = failures.get(&reason).filter(|failure| failure.last.elapsed() < LIFETIME);
        let first = ongoing.map_or(last, |failure| failure.first);
        failures.insert(reason, Failure { first, last, message });
    }

    /// Records a successful attempt.
    pub fn clear(&self, reason: ProblemReason) {
        self.0.lock().remove(&reason);
    }

    /// Returns the most fundamental problem among those that are `relevant`.
    pub fn current(&self, relevant: impl Fn(ProblemReason) -> bool) -> Option<AgentProblem> {
        let lasts =
            |failure: &Failure| failure.last - failure.first >= MIN_DURATION && failure.last.elapsed() < LIFETIME;
        let failures = self.0.lock();
        let (reason, failure) = failures.iter().find(|(reason, failure)| relevant(**reason) && lasts(failure))?;
        Some(AgentProblem::new(*reason, &failure.message))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_failure_is_a_problem() {
        let ago = |seconds| Instant::now() - Duration::from_secs(seconds);
        for (first, last, is_problem) in [(0, 0, false), (60, 60, false), (5, 0, true), (90, 80, false)] {
            let failure = Failure { first: ago(first), last: ago(last), message: "a\n".repeat(9_000) };
            let problems = Problems(Mutex::new([(ProblemReason::LeaseFailed, failure)].into()));
            let problem = problems.current(|_| true);
            assert_eq!(problem.is_some(), is_problem, "{first} {last}");
            assert!(problem.is_none_or(|found| found.message.chars().count() <= 600 && !found.message.contains('\n')));
            problems.clear(ProblemReason::LeaseFailed);
            assert_eq!(problems.current(|_| true), None);
        }
    }
}
