//! What a wait means for the users of the service, and how much of the fleet runs the revision.
//!
//! A reader who knows neither the service nor this controller decides from four facts, in this order: whether users may be
//! affected, the evidence, the exposure, and the safe command. [`Impact::frame`] puts the first and the third around the
//! message of a reason, and [`super::steps`] begins with the fourth.

use std::fmt;

use crds::Verdict;

use super::WaitingOn;
use crate::analysis::assess::hold::GateHold;
use crate::analysis::assess::preflight::PreflightFinding;
use crate::common::{MemberName, RolloutName, format};
use crate::model::{MemberRecord, RolloutState, Run};

/// The number of exposed clusters up to which a message names them.
const MAX_NAMED_CLUSTERS: usize = 3;

/// What the evidence of a wait says about the users of the service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum UserImpact {
    /// The wait is a precaution, and no measurement has caused it.
    NoSign,
    /// The updated clusters cannot be judged.
    Unknown,
    /// A cluster fails without the revision, so a rollback is not expected to help.
    WithoutRevision,
    /// The evidence has both a harmless and a harmful explanation.
    Possible,
    /// Requests are missing, which is all that a hang shows.
    PossibleHang,
    /// Errors, slowness or failing pods have been observed.
    Probable,
}

impl UserImpact {
    /// Returns whether the revision may be hurting users now, so that a rollback is the safe choice.
    pub fn may_be_harmful(self) -> bool {
        matches!(self, Self::Possible | Self::PossibleHang | Self::Probable)
    }
}

impl WaitingOn {
    /// Returns what the wait says about users, or `None` if it gives no reason to ask.
    pub(crate) fn user_impact(&self) -> Option<UserImpact> {
        Some(match self {
            Self::GateHold { has_failures: true, .. }
            | Self::Gate { verdict: Some(Verdict::Fail), .. }
            | Self::CatchUpAnalysis { verdict: Some(Verdict::Fail), .. }
            | Self::DegradedAfterSuccess { .. }
            | Self::MemberFailed { .. } => UserImpact::Probable,
            Self::GateHold { lacks_requests: true, .. } => UserImpact::PossibleHang,
            Self::GateHold { hold, .. } => match hold {
                GateHold::UnchangedFailing | GateHold::SlowerThanBaseline => UserImpact::Probable,
                GateHold::NoData | GateHold::TrafficDropped | GateHold::PodCanaryNoTraffic => UserImpact::PossibleHang,
                GateHold::EarlierStageFailing => UserImpact::Possible,
            },
            Self::Delayed { delay, is_hold, .. } if delay.is_baseline_failing && !(*is_hold && delay.is_retry) => {
                UserImpact::WithoutRevision
            }
            Self::Delayed { is_hold: true, .. }
            | Self::Gate { is_hold: true, .. }
            | Self::CatchUpAnalysis { verdict: Some(_), .. }
            | Self::ProgressDeadlineExceeded { .. }
            | Self::ManualUndo { .. } => UserImpact::Possible,
            Self::CheckInconclusive { .. }
            | Self::GateUnconfigured
            | Self::Preflight { finding: PreflightFinding::SourceUnreachable, .. } => UserImpact::Unknown,
            Self::Preflight { finding: PreflightFinding::Pending, .. } => return None,
            Self::Preflight { .. } | Self::RollbackBlocked { .. } | Self::TagMoved { .. } => UserImpact::NoSign,
            _ => return None,
        })
    }

    /// Returns [`Self::user_impact`] with the `hidden_hold` of the gate, in a run that may have updated clusters.
    pub(crate) fn impact_in_run(&self, hidden_hold: Option<&Self>, is_exposed: bool) -> Option<UserImpact> {
        let users = hidden_hold.unwrap_or(self).user_impact()?;
        // A cluster that keeps failing beside updated ones may share a database with them.
        let may_share_cause = users == UserImpact::WithoutRevision && self.is_hold() && is_exposed;
        Some(if may_share_cause { UserImpact::Possible } else { users })
    }
}

/// What a wait means for users, in one run.
pub(crate) struct Impact {
    pub users: UserImpact,
    /// Whether the run installs its manifests, so that a rollback deletes them.
    pub is_installation: bool,
    /// The hold of the gate, if another reason takes precedence in the status.
    hidden_hold: Option<WaitingOn>,
    exposure: Exposure,
}

impl Impact {
    /// Returns the impact of a wait in `run`, if it has any. This reads the record of every member.
    pub fn of(waiting: &WaitingOn, hidden_hold: Option<WaitingOn>, run: &Run, state: &RolloutState) -> Option<Self> {
        // Most waits have no impact, and need no exposure.
        hidden_hold.as_ref().unwrap_or(waiting).user_impact()?;
        let exposure = Exposure::of(run, state);
        let users = waiting.impact_in_run(hidden_hold.as_ref(), exposure.clusters > 0)?;
        let is_installation = state.accepted_revision().is_none() && run.payload.manifests().is_some();
        Some(Self { users, is_installation, hidden_hold, exposure })
    }

    /// Returns `message` between the impact on users and the exposure. Only the evidence is ever shortened.
    pub(super) fn frame(&self, message: &str, rollout: &RolloutName) -> String {
        let headline = match self.users {
            UserImpact::NoSign | UserImpact::Unknown if self.exposure.clusters == 0 => {
                "This revision affects no users."
            }
            UserImpact::NoSign => "This hold is no sign that users are affected.",
            UserImpact::Unknown => "It is unknown whether users are affected.",
            UserImpact::WithoutRevision => "Users may be affected, but on a cluster without this revision.",
            UserImpact::Possible => "Users may be affected.",
            UserImpact::PossibleHang => "Users may be affected: requests may hang, and those are not counted.",
            UserImpact::Probable => "Users are probably affected.",
        };
        let hidden = self.hidden_hold.as_ref().map(|hold| format!("{} ", hold.message(rollout))).unwrap_or_default();
        let evidence = format!("{hidden}{}", message.trim_end_matches('.'));
        let exposure = self.exposure.to_string();
        let room = format::MAX_MESSAGE_CHARS.saturating_sub(headline.len() + exposure.len() + " . .".len());
        format!("{headline} {}. {exposure}.", format::truncate_middle(&evidence, room))
    }
}

/// How much of the fleet may run a revision.
#[derive(Default)]
struct Exposure {
    /// The number of planned members.
    fleet: usize,
    /// The number of members with the revision, including `canary_clusters`.
    clusters: usize,
    /// The first of them.
    names: Vec<MemberName>,
    /// The number of members on which only a pod canary has the revision.
    canary_clusters: usize,
    /// The number of pods with the revision in those canaries.
    new_pods: i64,
    /// The number of other pods in the workloads of those canaries.
    old_pods: i64,
    /// Whether a canary has yet to become healthy, so that its pods are unknown.
    has_uncounted_pods: bool,
}

impl Exposure {
    fn of(run: &Run, state: &RolloutState) -> Self {
        let mut exposure = Self { fleet: state.plan.len(), ..Self::default() };
        for (name, record) in state.plan.iter().filter_map(|name| state.members.get_key_value(name)) {
            // A member that is rolling back may still serve requests with the revision.
            if record.content.revisions().any(|revision| *revision == run.revision) {
                exposure.add(name, record, run);
            }
        }
        exposure
    }

    fn add(&mut self, name: &MemberName, record: &MemberRecord, run: &Run) {
        self.clusters += 1;
        if self.names.len() < MAX_NAMED_CLUSTERS {
            self.names.push(name.clone());
        }
        let Some(canary) = &record.pod_canary else { return };
        // The canary of a later revision leaves this one on the other pods.
        if record.content.revision() != Some(&run.revision) {
            return;
        }
        if canary.workloads.is_empty() {
            // A healthy member that has kept no old pods is updated in full.
            if record.content.converged_revision().is_some() {
                return;
            }
            self.has_uncounted_pods = true;
        }
        self.canary_clusters += 1;
        for pods in &canary.workloads {
            self.new_pods += i64::from(pods.new.count);
            self.old_pods += i64::from(pods.old.count);
        }
    }
}

/// Formats the exposure as "Exposed: 1 of 11 pods on 1 of 10 clusters (prod-eu)".
impl fmt::Display for Exposure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.clusters == 0 {
            return write!(f, "Exposed: 0 of {}", format::clusters(self.fleet));
        }
        let fleet = format::clusters(self.fleet);
        let canary = if self.has_uncounted_pods {
            "a pod canary".to_owned()
        } else {
            format!("{} of {} pods", self.new_pods, self.new_pods + self.old_pods)
        };
        match (self.clusters - self.canary_clusters, self.canary_clusters) {
            (full, 0) => write!(f, "Exposed: all pods on {full} of {fleet}")?,
            (0, limited) => write!(f, "Exposed: {canary} on {limited} of {fleet}")?,
            (full, limited) => write!(f, "Exposed: all pods on {full} of {fleet}, and {canary} on {limited} more")?,
        }
        if self.clusters == self.names.len() {
            write!(f, " ({})", format::list(&self.names))?;
        }
        Ok(())
    }
}
