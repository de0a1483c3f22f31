//! The acceptance of an assignment: one function for webhook and stream. Does I/O.
//!
//! A fence is the number that orders assignments, and the mark is the highest fence seen for a workload. The mark is
//! stored first. The assignment is then written on condition that it is unchanged since it was read. So any crash and
//! any order of deliveries leave the highest fence in force.

pub mod fences;
pub mod marks;
pub mod webhook;

use std::sync::Arc;
use std::time::Duration;

use crds::{
    AGENT_MANAGER, Fence, Intent, Report, ReportOutcome, RolloutAssignment, RolloutAssignmentSpec,
    RolloutAssignmentStatus,
};
use k8s_openapi::jiff::Timestamp;
use kube::api::{ListParams, Patch, PatchParams};
use kube::{Api, Client, ResourceExt as _};
use tokio::sync::Mutex;
use tracing::Instrument as _;

use self::fences::{Fences, StoredMarks};
use self::marks::{Marks, Verdict};
use crate::assignment::{Assignment, completed, manifest};
use crate::cluster::{self, call};
use crate::metrics::Metrics;
use crate::retry;
use crate::work::cache::Cache;

/// Attempts to write the marks. Writes conflict when the hub posts to several pods; each attempt lets one of them
/// through.
const ATTEMPTS: u32 = 6;
/// The pause between attempts, at least and at most.
const PAUSE: (Duration, Duration) = (Duration::from_millis(20), Duration::from_millis(200));

/// The way by which an assignment came.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// The assignment was posted to the webhook.
    Webhook,
    /// The assignment came from the stream, before its first `Synced`: part of a complete, linearizable list.
    List,
    /// The assignment came from the stream, later.
    Stream,
}

impl Source {
    /// The way in one word, for the metrics.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Webhook => "webhook",
            Self::List => "list",
            Self::Stream => "stream",
        }
    }
}

/// The result of taking an assignment in.
#[derive(Clone, Debug, PartialEq)]
pub enum Acceptance {
    /// The assignment is durable in the local object: it was written, or was there already.
    Durable,
    /// The assignment withdraws one that this member doesn't have: there is nothing to do but to say so.
    Gone(Box<Report>),
}

/// The reason why an assignment is not taken.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The assignment is for another member.
    #[error("the assignment is for member '{wanted}', this is '{here}'")]
    Foreign {
        /// The member that it names.
        wanted: String,
        /// The name of this member.
        here: String,
    },
    /// Something newer was seen.
    #[error("fence {fence} is stale: {seen} was seen")]
    Stale {
        /// The fence of the assignment.
        fence: Fence,
        /// The fence that was seen.
        seen: Fence,
    },
    /// The marks are lost.
    #[error("the fences are not known here; the hub's complete list on the stream has to come first")]
    Unsynced,
    /// There is no room for another mark.
    #[error(transparent)]
    Full(#[from] marks::Full),
    /// The local API server rejects the object as invalid. The mark is raised already.
    #[error("the member's API server refuses the assignment: {message}")]
    Refused {
        /// The API server's message.
        message: String,
    },
    /// Others were faster each time.
    #[error("writing the assignment conflicted with another write {ATTEMPTS} times")]
    Busy,
    /// The local API server is not there.
    #[error(transparent)]
    Cluster(#[from] cluster::Error),
}

/// Takes assignments of one member in.
pub struct Acceptor {
    member: String,
    api: Api<RolloutAssignment>,
    fences: Fences,
    cache: Arc<Cache>,
    metrics: Arc<Metrics>,
    /// The lock that lets one assignment in at a time in this process, as all write the same marks.
    turn: Mutex<()>,
}

impl Acceptor {
    /// An acceptor for this member.
    pub fn new(member: &str, client: Client, fences: Fences, cache: Arc<Cache>, metrics: Arc<Metrics>) -> Self {
        Self { member: member.to_owned(), api: Api::all(client), fences, cache, metrics, turn: Mutex::new(()) }
    }

    /// Takes one assignment in; when this returns `Ok`, it is durable.
    pub async fn accept(&self, assignment: &RolloutAssignment, source: Source) -> Result<Acceptance, Error> {
        let of = &assignment.spec.rollout;
        self.take_in(assignment, source).instrument(telemetry::span("accept", &of.uid, of.run)).await
    }

    async fn take_in(&self, assignment: &RolloutAssignment, source: Source) -> Result<Acceptance, Error> {
        let spec = &assignment.spec;
        if spec.member != self.member {
            return Err(Error::Foreign { wanted: spec.member.clone(), here: self.member.clone() });
        }
        let _turn = self.turn.lock().await;
        for attempt in 0..ATTEMPTS {
            match self.attempt(assignment, source).await {
                Err(Error::Cluster(error)) if error.is_conflict() => {
                    tokio::time::sleep(retry::after(attempt, PAUSE.0, PAUSE.1, retry::chance())).await;
                }
                Err(Error::Stale { fence, seen }) => {
                    self.metrics.fences_refused.inc();
                    return Err(Error::Stale { fence, seen });
                }
                Ok(accepted) => {
                    self.metrics.accepted(source.as_str());
                    return Ok(accepted);
                }
                Err(error) => return Err(error),
            }
        }
        Err(Error::Busy)
    }

    /// Notes that a complete list of the hub was taken in, so that the marks can be trusted to detect stale
    /// assignments. `highest` is the highest fence of the list, see [`Marks::sync`].
    pub async fn confirm(&self, highest: Fence) -> Result<(), Error> {
        let _turn = self.turn.lock().await;
        for attempt in 0..ATTEMPTS {
            let loaded = self.fences.read().await?;
            let mut marks = match &loaded.marks {
                Some(marks) if marks.synced => return Ok(()),
                Some(marks) => marks.clone(),
                None => Marks::default(),
            };
            marks.sync(highest);
            match self.fences.write(loaded, &marks).await {
                Err(error) if error.is_conflict() => {
                    tokio::time::sleep(retry::after(attempt, PAUSE.0, PAUSE.1, retry::chance())).await;
                }
                result => return Ok(result?),
            }
        }
        Err(Error::Busy)
    }

    /// All stored assignments, by a consistent read, and the highest fence that this member has seen. An assignment
    /// that somebody edited, or that the API server did not keep as it was sent, is left out.
    pub async fn told(&self) -> Result<(Fence, Vec<RolloutAssignment>), Error> {
        let _turn = self.turn.lock().await;
        let marks = self.fences.read().await?.marks.unwrap_or_default();
        let list = call("list the assignments", self.api.list(&ListParams::default())).await?;
        let mut assignments = list.items;
        assignments.retain(|assignment| {
            let intact = Assignment::of(assignment).intact;
            if !intact {
                tracing::error!(
                    rollout = assignment.name_any(),
                    "an assignment was edited here; the hub is not told of it"
                );
            }
            intact
        });
        let fences = assignments.iter().map(|assignment| assignment.spec.fence);
        let seen = fences.chain(marks.marks.values().map(|mark| mark.fence)).chain([marks.floor]).max();
        Ok((seen.unwrap_or_default(), assignments))
    }

    /// True if the marks are there and complete.
    pub async fn is_synced(&self) -> Result<bool, Error> {
        Ok(self.fences.read().await?.marks.is_some_and(|marks| marks.synced))
    }

    async fn attempt(&self, assignment: &RolloutAssignment, source: Source) -> Result<Acceptance, Error> {
        let spec = &assignment.spec;
        let loaded = self.fences.read().await?;
        let marks = match &loaded.marks {
            Some(marks) if marks.synced || source == Source::List => marks.clone(),
            None if source == Source::List => Marks::default(),
            _ => return Err(Error::Unsynced),
        };
        let current = call("read the assignment", self.api.get_opt(&spec.rollout.name)).await?;
        match marks.judge(spec, current.as_ref().map(|current| current.spec.fence)) {
            Verdict::Stale { seen } => return Err(Error::Stale { fence: spec.fence, seen }),
            Verdict::Known => {}
            Verdict::Newer => self.raise(loaded, marks, assignment).await?,
        }
        let spec = completed(spec, current.as_ref());
        match &current {
            Some(current) if current.spec == spec && Assignment::of(current).intact => Ok(Acceptance::Durable),
            None if spec.intent == Intent::Withdraw => Ok(Acceptance::Gone(Box::new(gone(assignment)))),
            _ => self.write(&spec, current.as_ref()).await,
        }
    }

    async fn raise(&self, loaded: StoredMarks, mut marks: Marks, assignment: &RolloutAssignment) -> Result<(), Error> {
        // Until the local assignments are listed, nobody knows which marks belong to withdrawn ones.
        if marks.marks.len() >= marks::MAX_MARKS && !self.cache.is_listed() {
            return Err(Error::Full(marks::Full));
        }
        let dropped = marks.raise(&assignment.spec, &self.cache.targets())?;
        if dropped > 0 {
            self.metrics.fences_dropped.inc_by(dropped as u64);
            tracing::warn!(dropped, "dropped the oldest fences of withdrawn assignments");
        }
        Ok(self.fences.write(loaded, &marks).await?)
    }

    async fn write(
        &self,
        spec: &RolloutAssignmentSpec,
        current: Option<&RolloutAssignment>,
    ) -> Result<Acceptance, Error> {
        let (name, fence) = (&spec.rollout.name, spec.fence);
        let body = manifest(spec, current);
        let parameters = PatchParams::apply(AGENT_MANAGER).force();
        let written = call("write the assignment", self.api.patch(name, &parameters, &Patch::Apply(body))).await;
        let written = written.map_err(not_written)?;
        if Assignment::of(&written).intact {
            tracing::info!(rollout = name, intent = spec.intent.as_str(), %fence, "took an assignment in");
        } else {
            tracing::error!(rollout = name, %fence, "the API server did not keep the assignment as it was sent");
        }
        Ok(Acceptance::Durable)
    }
}

/// The error of an assignment that could not be written. Only what the API server says about the object as it was sent
/// is told to the hub as a refusal.
fn not_written(error: cluster::Error) -> Error {
    match error.unfit() {
        Some(message) => Error::Refused { message: message.to_owned() },
        None => Error::Cluster(error),
    }
}

/// The answer to a withdrawal of what is not there.
fn gone(assignment: &RolloutAssignment) -> Report {
    unstored_report(assignment, ReportOutcome::Withdrawn, "there was no assignment any more", Timestamp::now())
}

/// A report that is not stored as a status in the member. Its sequence number is the time in milliseconds, which is above
/// those of all earlier statuses and below those of all later ones: see [`Assignment::next_sequence`].
pub(crate) fn unstored_report(
    assignment: &RolloutAssignment,
    outcome: ReportOutcome,
    message: &str,
    now: Timestamp,
) -> Report {
    let status = RolloutAssignmentStatus {
        fence: assignment.spec.fence,
        sequence: now.as_millisecond(),
        outcome,
        message: crate::reconcile::status::bounded(message),
        changed_at: Some(crds::time_from_millis(now.as_millisecond())),
        ..RolloutAssignmentStatus::default()
    };
    Report::new(&assignment.spec, status)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::api_error;

    #[test]
    fn only_an_unfit_object_is_refused_and_only_when_it_is_written() {
        for code in [400, 413, 422] {
            assert!(
                matches!(not_written(api_error(code, "no")), Error::Refused { message } if message == "no"),
                "{code}"
            );
        }
        for code in [401, 403, 404, 408, 409, 429, 500, 503] {
            assert!(matches!(not_written(api_error(code, "no")), Error::Cluster(_)), "{code}");
        }
        for code in [400, 401, 403, 404, 413, 422, 500] {
            assert!(matches!(Error::from(api_error(code, "no")), Error::Cluster(_)), "{code}");
        }
    }
}
