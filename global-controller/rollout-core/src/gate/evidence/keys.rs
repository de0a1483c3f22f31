//! What a fact is about.

use crds::MeasuredWorkload;
use smol_str::{SmolStr, format_smolstr};

use crate::common::{MemberName, RunNumber, StageName};

/// A metric, and its workload if it measures several.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct SeriesName {
    /// The name of the metric.
    pub metric: SmolStr,
    /// Identifies the workload. Only one of several needs that.
    pub workload: Option<Box<str>>,
}

impl SeriesName {
    /// Returns the name of a metric's series, for one of several workloads or else for the only one.
    pub fn new(metric: &str, workload: Option<&MeasuredWorkload>) -> Self {
        let identify = |MeasuredWorkload { kind, namespace, name }: &MeasuredWorkload| {
            [kind.as_str(), namespace, name].join(":").into()
        };
        Self { metric: metric.into(), workload: workload.map(identify) }
    }

    /// Returns the name of a series without a member. Stages are measured concurrently, so each has its own.
    pub(crate) fn in_stage(self, stage: &StageName) -> Self {
        if stage.is_empty() { self } else { Self { metric: format_smolstr!("{stage}.{}", self.metric), ..self } }
    }
}

/// Why a series is measured. The samples of one view never count in another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum View {
    /// The member has the revision.
    #[default]
    Updated,
    /// The member's pods are being replaced. Such a series can only fail (rule 23).
    Updating,
    /// The member has the revision, but is unreachable. Nothing from an outage counts once it has reconnected (rule 37).
    Unreachable,
    /// The member lacks the revision of the run that began with this number (rule 92).
    Unchanged(RunNumber),
    /// The member's pod canary was rolled back (rule 90). A member has one such series, which needs no name.
    Recheck,
}

/// Identifies a series.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SeriesKey {
    /// The metric and the workload.
    pub name: SeriesName,
    /// Whether only the canary pods are measured. A whole workload has the same key with and without a canary.
    pub is_canary: bool,
    /// Why the series is measured.
    pub view: View,
    /// The measured member, or `None` for a fleet-wide series.
    pub member: Option<MemberName>,
}

impl SeriesKey {
    /// Returns the key for all pods of an updated member, or of all members.
    pub fn new(name: SeriesName, member: Option<&MemberName>) -> Self {
        Self { name, is_canary: false, view: View::Updated, member: member.cloned() }
    }

    pub(crate) fn for_recheck(member: &MemberName) -> Self {
        Self { view: View::Recheck, ..Self::new(SeriesName::default(), Some(member)) }
    }

    /// Returns the key of the same series in another view.
    #[must_use]
    pub fn in_view(&self, view: View) -> Self {
        Self { view, ..self.clone() }
    }

    pub(crate) fn is_unchanged(&self) -> bool {
        matches!(self.view, View::Unchanged(_))
    }

    /// Returns what the series has in common with those of other members.
    pub(crate) fn across_members(&self) -> (&SeriesName, bool) {
        (&self.name, self.is_canary)
    }
}

/// Identifies a preflight.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PreflightKey {
    /// As in [`View::Unchanged`], if the preflight only takes the baselines of an unchanged cluster.
    pub unchanged_in: Option<RunNumber>,
    /// The member.
    pub member: MemberName,
}

impl PreflightKey {
    /// Returns the key of the preflight before a member's update.
    pub fn for_update(member: &MemberName) -> Self {
        Self { unchanged_in: None, member: member.clone() }
    }
}

/// Identifies the data of a success rate, and of its duration, on one member.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DataEndKey {
    /// The series of the success rate.
    pub rate: SeriesName,
    /// The member.
    pub member: MemberName,
}

/// Identifies a fact of any kind.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FactKey {
    /// The measurements of a series.
    Series(SeriesKey),
    /// The result of a preflight.
    Preflight(PreflightKey),
    /// The end of a member's data.
    DataEnd(DataEndKey),
    /// The images of a member.
    Images(MemberName),
}

impl FactKey {
    /// Returns the member that the fact is about, unless it is about all of them.
    pub fn member(&self) -> Option<&MemberName> {
        match self {
            Self::Series(key) => key.member.as_ref(),
            Self::Preflight(PreflightKey { member, .. })
            | Self::DataEnd(DataEndKey { member, .. })
            | Self::Images(member) => Some(member),
        }
    }
}
