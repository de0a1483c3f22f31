//! The machine-readable reasons that the controller and its clients branch on, and the table of waiting reasons.

use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// What a waiting reason means for the rollout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitKind {
    /// Every healthy release passes through it, so `wait` does not print it.
    Routine,
    /// The controller is still at work, but later than usual. An overdue measurement becomes a hold.
    Delay,
    /// Nothing is wrong, and the controller has nothing to do. The `Reconciling` condition is false.
    Idle,
    /// Something is wrong. The `Stalled` condition is true, and an Event and an alert are sent.
    Hold,
    /// A hold on a spec that cannot be rolled out, so `wait` fails at once.
    InvalidSpec,
}

/// What ends a wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EndedBy {
    /// It can end without a user, as a timer, an outage or a lack of traffic does.
    Itself,
    /// A user must act on the rollout, a member cluster or the controller's configuration.
    User,
    /// A user must change another object on the hub, such as a strategy. An apply can thus start an unchanged rollout.
    OtherObject,
    /// A rollout in `dependsOn` must succeed. It may be applied together with this one, so `plan` does not fail.
    Dependency,
}

/// Who may read the message of a wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Disclosure {
    /// The receivers of the rollout's notifications may.
    Public,
    /// The message can name the rollouts or namespaces of other teams, so a notification has only the reason.
    Confidential,
}

/// What one `resume` releases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ResumeScope {
    /// The run that the action names.
    Run,
    /// All runs of the rollout.
    Rollout,
}

/// A row of the table of waiting reasons.
#[derive(Clone, Copy)]
struct Row {
    kind: WaitKind,
    ended_by: EndedBy,
    disclosure: Disclosure,
    title: &'static str,
    resume: &'static [ResumeScope],
}

/// Defines [`Reason`], so that the name of each variant is also its serialized form.
macro_rules! reasons {
    (
        waiting {
            $($name:ident: $kind:ident, $ended_by:ident, $disclosure:ident, $title:literal
                $(, resume $scope:ident)?;)*
        }
        other { $($other:ident,)* }
    ) => {
        /// A waiting reason, or the reason of a condition or an Event. `docs/troubleshooting/waiting-reasons.md`
        /// explains each waiting reason.
        ///
        /// Schemas declare a reason as a plain string, so that a release can add one.
        #[derive(Clone, Debug, PartialEq, Eq, Hash)]
        pub enum Reason {
            $(
                #[doc = concat!("The waiting reason `", stringify!($name), "`.")]
                $name,
            )*
            $(
                #[doc = concat!("The reason `", stringify!($other), "`.")]
                $other,
            )*
            /// A reason that is only displayed: that of an informational Event, or one that a newer release has added.
            Other(String),
        }

        impl Reason {
            /// All reasons except [`Self::Other`].
            pub const KNOWN: &[Self] = &[$(Self::$name,)* $(Self::$other,)*];

            /// Returns the value used in the status and in Events.
            pub fn as_str(&self) -> &str {
                match self {
                    $(Self::$name => stringify!($name),)*
                    $(Self::$other => stringify!($other),)*
                    Self::Other(name) => name,
                }
            }

            fn row(&self) -> Option<Row> {
                match self {
                    $(Self::$name => Some(Row {
                        kind: WaitKind::$kind,
                        ended_by: EndedBy::$ended_by,
                        disclosure: Disclosure::$disclosure,
                        title: $title,
                        resume: &[$(ResumeScope::$scope)?],
                    }),)*
                    $(Self::$other)|* | Self::Other(_) => None,
                }
            }
        }
    };
}

reasons! {
    // Name: WaitKind, EndedBy, Disclosure, title on the dashboard. If `resume` ends the wait, the row also has its
    // ResumeScope.
    waiting {
        // Normal progress.
        Pause: Routine, Itself, Public, "Waiting for the step to end";
        Soak: Routine, Itself, Public, "Soak after the last step";
        PruneDelay: Routine, Itself, Public, "Waiting before objects are deleted";
        StageBusy: Delay, Itself, Public, "Waiting for the stage to be free";
        WindowClosed: Delay, Itself, Public, "Waiting for a deployment window";
        Frozen: Delay, Itself, Public, "Updates frozen";
        Measurement: Routine, Itself, Public, "Waiting for measurements";
        Observation: Routine, Itself, Public, "Waiting for clusters to report their state";
        Cleanup: Delay, Itself, Public, "Deleting dropped objects";
        MemberHealth: Routine, Itself, Public, "Waiting for clusters to become healthy";
        MemberDisrupted: Delay, Itself, Public, "Waiting for pods after scaling or replacement";
        MemberUnhealthy: Delay, Itself, Public, "Cluster no longer healthy";
        Deferred: Idle, Itself, Public, "Update deferred";
        MemberRollback: Delay, Itself, Public, "Rolling back a cluster";
        MemberRetry: Delay, Itself, Public, "Retrying a cluster";
        BaselineFailing: Delay, Itself, Public, "Cluster is failing without the release", resume Run;
        Rollback: Delay, Itself, Public, "Rolling back";
        Withdrawal: Delay, Itself, Public, "Withdrawing assignments";
        DependencyNotReady: Delay, Dependency, Public, "Waiting for a dependency";
        Decision: Routine, Itself, Public, "Waiting for the controller";

        // Waiting for a user.
        Approval: Idle, User, Public, "Waiting for approval";
        Paused: Idle, User, Public, "Paused by a user";
        NoPayload: Idle, User, Public, "Nothing to roll out";
        NoMembersSelected: Idle, OtherObject, Public, "No clusters selected";

        // On hold: the spec.
        Invalid: InvalidSpec, User, Public, "Invalid spec";
        StrategyMissing: Hold, OtherObject, Public, "Strategy not found";
        StrategyInvalid: InvalidSpec, OtherObject, Public, "Invalid strategy";
        StrategyNotAllowed: Hold, OtherObject, Public, "Strategy not allowed";
        ArtifactUnavailable: Hold, Itself, Public, "Artifact unavailable";
        TargetMissing: Hold, OtherObject, Public, "Target cluster not found";
        VariantMissing: Hold, OtherObject, Public, "Cluster matches no variant";
        Conflicted: Hold, OtherObject, Confidential, "Conflict with another rollout";
        DeletionUnconfirmed: Hold, User, Public, "Deletion needs confirmation", resume Run;
        Quarantined: Hold, User, Public, "Revision quarantined";
        RetryRequired: Hold, User, Public, "Rolled back, but the cause may be elsewhere";
        StageEmpty: Hold, OtherObject, Public, "Stage has no clusters";
        DependencyMissing: Hold, Dependency, Public, "Dependency not found";
        DependencyCycle: Hold, OtherObject, Confidential, "Dependency cycle";

        // On hold: member clusters.
        WorkloadMissing: Hold, User, Public, "Workload missing";
        Rejected: Hold, User, Public, "Change rejected";
        ManagedByGitOps: Hold, User, Public, "Workload managed by GitOps";
        ManualUndo: Hold, User, Public, "Update undone manually", resume Run;
        Drifted: Hold, User, Public, "Drift is not repaired";
        // Some causes need a user, but a slow update under Argo CD or Flux, or a timed pause of Argo Rollouts, just ends.
        UpdateBlocked: Hold, Itself, Public, "Update blocked";
        RollbackBlocked: Hold, User, Public, "Rollback would fail", resume Run;
        TagMoved: Hold, User, Public, "Image tag has moved", resume Run;
        AgentTooOld: Hold, User, Public, "Agent too old";
        ClusterMismatch: Hold, User, Public, "Wrong or duplicate cluster";
        Cordoned: Hold, OtherObject, Public, "Clusters cordoned";
        MemberUnreachable: Hold, Itself, Public, "Cluster unreachable";

        // On hold: failures.
        ProgressDeadlineExceeded: Hold, User, Public, "Progress deadline exceeded";
        MemberFailed: Hold, User, Public, "Cluster failed";
        CatchUpHeld: Hold, User, Public, "Catch-up on hold";
        DependencyFailed: Hold, Dependency, Public, "Dependency failed";
        DegradedAfterSuccess: Hold, Itself, Public, "Degraded after success";
        RollbackIncomplete: Hold, Itself, Public, "Rollback incomplete";
        EarlierRevisionRejected: Hold, User, Public, "Earlier revision rejected", resume Rollout;
        StageFailed: Hold, User, Public, "Accepted revision failed on further clusters";

        // On hold: metric analysis.
        GateNoData: Hold, Itself, Public, "Gate has no data";
        GateInconclusive: Hold, Itself, Public, "Gate inconclusive";
        NoRequestMetrics: Hold, User, Public, "No request metrics", resume Run;
        UnchangedClustersFailing: Hold, Itself, Public, "Clusters without the release are failing", resume Run;
        TrafficDropped: Hold, Itself, Public, "Traffic dropped", resume Run;
        PodCanaryUnsupported: Hold, User, Public, "Pod canary not possible", resume Run;
        PodCanaryNoTraffic: Hold, Itself, Public, "Too few requests reach the canary pods", resume Run;
        SlowerThanBaseline: Hold, Itself, Public, "Slower than before", resume Run;
        EarlierStageFailing: Hold, Itself, Public, "Earlier stage failing", resume Run;
        GateFailed: Hold, User, Public, "Gate failed";
        PlaceholderUnresolved: Hold, User, Public, "A variable or query placeholder has no value";
        QueryRejected: Hold, User, Public, "Metric rejected in the preflight";
        SourceUnreachable: Hold, Itself, Public, "Source unreachable in the preflight";
        SourceMissing: Hold, User, Public, "Analysis source not configured";
        SourceNotAllowed: Hold, User, Confidential, "Analysis source not allowed";
        TemplateMissing: Hold, OtherObject, Public, "Analysis template not found";
        TemplateInvalid: Hold, OtherObject, Public, "Invalid analysis template or argument";

        // On hold: the hub and the store.
        PolicyUnreadable: Hold, OtherObject, Public, "Policy cannot be read";
        HubUnreachable: Hold, Itself, Public, "Hub unreachable";
        HubRestored: Hold, User, Confidential, "Hub restored from a backup";
        RolloutMissing: Hold, Itself, Public, "Rollout missing from the hub";
        RecordsUnreadable: Hold, User, Public, "Stored records cannot be read", resume Rollout;
        StoreRebuilt: Hold, User, Public, "Controller store rebuilt", resume Rollout;
    }

    other {
        // The Ready condition of a rollout.
        Queued,

        // The conditions of a member.
        NeverConnected,
        DuplicateIgnored,
        Unknown,

        // The Events that cause notifications.
        RunStarted,
        ApprovalRequired,
        StageSucceeded,
        Succeeded,
        NothingToDo,
        RolledBack,
        RevertCompleted,
    }
}

impl Reason {
    /// Returns what the wait means for the rollout, or `None` if this is not a known waiting reason.
    pub fn kind(&self) -> Option<WaitKind> {
        self.row().map(|row| row.kind)
    }

    /// Returns what ends the wait, or `None` if this is not a known waiting reason.
    pub fn ended_by(&self) -> Option<EndedBy> {
        self.row().map(|row| row.ended_by)
    }

    /// Returns a few words for a heading, such as "Waiting for approval". Any other reason has its name.
    pub fn title(&self) -> &str {
        self.row().map_or(self.as_str(), |row| row.title)
    }

    /// Returns whether one resume ends the wait for all runs, so that a user need not choose a run.
    pub fn is_resumed_for_all_runs(&self) -> bool {
        self.row().is_some_and(|row| matches!(row.resume, [ResumeScope::Rollout]))
    }

    /// Returns whether the message can name the rollouts or namespaces of other teams.
    pub fn is_confidential(&self) -> bool {
        self.row().is_some_and(|row| row.disclosure == Disclosure::Confidential)
    }

    /// Returns whether the reason puts a rollout on hold.
    pub fn is_hold(&self) -> bool {
        matches!(self.kind(), Some(WaitKind::Hold | WaitKind::InvalidSpec))
    }

    /// Returns whether a revision that waits for this reason continues only after a user acts.
    pub fn needs_user(&self) -> bool {
        match self.ended_by() {
            Some(EndedBy::User | EndedBy::OtherObject) => true,
            Some(EndedBy::Dependency) => self.is_hold(),
            Some(EndedBy::Itself) | None => false,
        }
    }
}

impl From<&str> for Reason {
    fn from(name: &str) -> Self {
        let known = Self::KNOWN.iter().find(|reason| reason.as_str() == name);
        known.cloned().unwrap_or_else(|| Self::Other(name.to_owned()))
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.pad(self.as_str())
    }
}

/// Orders reasons by name, so that all releases agree on the order.
impl Ord for Reason {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        self.as_str().cmp(other.as_str())
    }
}

impl PartialOrd for Reason {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Serialize for Reason {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

impl<'de> Deserialize<'de> for Reason {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Self::from(String::deserialize(deserializer)?.as_str()))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn troubleshooting_page_has_a_section_for_each_waiting_reason() {
        let page = include_str!("../../../docs/troubleshooting/waiting-reasons.md");
        let sections: BTreeSet<&str> = page.lines().filter_map(|line| line.strip_prefix("### ")).collect();
        let waiting = Reason::KNOWN.iter().filter(|reason| reason.kind().is_some());
        let reasons: BTreeSet<&str> = waiting.map(Reason::as_str).collect();
        let missing: Vec<_> = reasons.difference(&sections).collect();
        assert!(missing.is_empty(), "add a ### section to docs/troubleshooting/waiting-reasons.md for {missing:?}");
        let obsolete: Vec<_> = sections.difference(&reasons).collect();
        assert!(obsolete.is_empty(), "these sections are not about a waiting reason: {obsolete:?}");
    }

    #[test]
    fn reason_of_a_newer_release_is_only_displayed() {
        let reason = Reason::from("Newer");
        assert_eq!((reason.title(), reason.is_hold(), reason.needs_user()), ("Newer", false, false));
    }
}
