//! What happened to a member since it first became healthy in a run: disruptions and pod failures (rule 28).

use crds::PodState;
use serde::{Deserialize, Serialize};

use crate::common::{TimeDelta, Timestamp};

/// The number of recent pod failures at which a member fails at once. Two can be a coincidence.
pub(crate) const MAX_POD_FAILURES: usize = 3;
/// How long a crash or an eviction counts. A memory leak takes a while to reach the limit again.
const CRASH_EXPIRY: TimeDelta = TimeDelta::from_hours(1);
/// How long a loss of readiness counts. It is shorter, because the pods of a good revision also miss a probe at times.
const UNREADY_EXPIRY: TimeDelta = TimeDelta::from_mins(10);

/// A member's recent pod failures, and what is known about its current unhealthy period.
#[allow(clippy::struct_excessive_bools)] // The flags are independent observations.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Stability {
    /// The times at which recent pod failures stop counting. At most `MAX_POD_FAILURES`, one per unhealthy period.
    failures: Vec<Timestamp>,
    /// Whether the current period has been counted as a pod failure.
    is_counted: bool,
    /// Whether a container keeps crashing, according to the latest report.
    pub(crate) is_crash_looping: bool,
    /// Whether a workload has lost all its ready pods to the update, according to the latest report.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_down: bool,
    /// Whether no pod is failing, according to the latest report.
    is_disrupted: bool,
    /// The time at which the last disruption of the current period turned into a failure.
    failing_since: Option<Timestamp>,
    /// The time at which the member had become healthy, if the current period has only been a disruption.
    pub(crate) healthy_since: Option<Timestamp>,
}

/// The reason that an unhealthy member fails if it does not recover.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Instability {
    /// No pod is failing, so the progress deadline applies.
    Disrupted,
    /// The grace period applies. It began no earlier than this time.
    Failing(Option<Timestamp>),
    /// Pods have failed too often, so the member fails at once.
    Flapping,
}

impl Stability {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Starts an unhealthy period of a member that had been healthy since `healthy_since`.
    pub(crate) fn begin(&mut self, healthy_since: Timestamp, pods: Option<PodState>) {
        self.healthy_since = (pods == Some(PodState::Disrupted)).then_some(healthy_since);
    }

    /// Records a report that the member is unhealthy. Repeating a report changes nothing.
    pub(crate) fn record(&mut self, pods: Option<PodState>, now: Timestamp) {
        let is_disrupted = matches!(pods, Some(PodState::Disrupted | PodState::Restarted | PodState::Evicted));
        // If a node is drained at 12:00 and a pod crashes at 12:05, the grace period starts at 12:05.
        if self.is_disrupted && !is_disrupted {
            self.failing_since = Some(now);
        }
        self.is_disrupted = is_disrupted;
        let expiry = match pods {
            Some(PodState::CrashLooping | PodState::Crashing | PodState::Restarted | PodState::Evicted) => CRASH_EXPIRY,
            Some(PodState::Unready) => UNREADY_EXPIRY,
            Some(PodState::Disrupted) | None => return,
        };
        self.healthy_since = None;
        // Three reports of the same crash are one failure. The next one counts after the member has recovered.
        if !self.is_counted {
            self.is_counted = true;
            self.failures.retain(|expires_at| *expires_at > now);
            self.failures.insert(0, now + expiry);
            self.failures.truncate(MAX_POD_FAILURES);
        }
    }

    /// Ends the unhealthy period. If it was only a disruption, returns the time at which the member had become healthy.
    pub(crate) fn end(&mut self) -> Option<Timestamp> {
        let Self { failures, healthy_since, .. } = std::mem::take(self);
        self.failures = failures;
        healthy_since
    }

    /// Classifies the current unhealthy period.
    pub(crate) fn instability(&self) -> Instability {
        if self.is_counted && self.failures.len() >= MAX_POD_FAILURES {
            Instability::Flapping
        } else if self.is_disrupted {
            Instability::Disrupted
        } else {
            Instability::Failing(self.failing_since)
        }
    }
}
