//! Adds the errors that block members to the message about them, and lists what a message leaves out.

use crds::WaitingOnStatus;

use super::WaitingOn;
use crate::common::{MemberName, RolloutName, ShortList, format};
use crate::model::Inputs;
use crate::progress::reports::MemberProblem;

/// The length of the part about blocked members. The rest of a message is left for the reason.
const MAX_PROBLEM_CHARS: usize = format::MAX_MESSAGE_CHARS * 2 / 3;

impl WaitingOn {
    /// Returns [`Self::message`], followed by the error of the first blocked member that it names.
    pub(super) fn message_with_problem(&self, rollout: &RolloutName, inputs: &Inputs) -> String {
        let message = self.message(rollout);
        let mut blocked = self.awaited_members().into_iter().filter_map(|name| Some((name, inputs.problem(name)?)));
        let Some((name, problem)) = blocked.next() else { return message };
        let problem = format::truncate_middle(&format!("Cluster {name} is blocked: {problem}"), MAX_PROBLEM_CHARS);
        let room = format::MAX_MESSAGE_CHARS - problem.chars().count() - ". ".len();
        let separator = if message.ends_with('.') { " " } else { ". " };
        format!("{}{separator}{problem}", format::truncate_middle(&message, room))
    }

    /// Returns the lists that the message may have shortened, and its background.
    pub(super) fn details(&self) -> Vec<String> {
        let details: Vec<String> = match self {
            Self::Invalid { problems } => problems.iter().skip(format::MAX_PROBLEMS).map(ToString::to_string).collect(),
            Self::RollbackIncomplete { members, cause, .. } if !cause.is_empty() => {
                [vec![format!("Reason for the rollback: {cause}")], list_reports(members)].concat()
            }
            Self::EarlierRevisionRejected { held_images, .. } => list_held_images(held_images),
            Self::Rollback { members, held_images, .. } => {
                [list_held_images(held_images), list_reports(members)].concat()
            }
            Self::RollbackIncomplete { members, .. }
            | Self::MemberRollback { members }
            | Self::ProgressDeadlineExceeded { members, .. }
            | Self::WorkloadMissing { members, .. }
            | Self::WorkloadMissingEverywhere { members, .. }
            | Self::Rejected { members }
            | Self::ManagedByGitOps { members }
            | Self::ManualUndo { members }
            | Self::Drifted { members, .. }
            | Self::MemberFailed { members, .. }
            | Self::MemberUnhealthy { members, .. }
            | Self::MemberDisrupted { members, .. }
            | Self::UpdateBlocked { members }
            | Self::MemberHealth { members, .. } => list_reports(members),
            Self::TargetMissing { names: members }
            | Self::VariantMissing { members }
            | Self::StoreRebuilt { unknown: members, .. }
            | Self::MemberUnreachable { members, .. }
            | Self::CatchUpHeld { members, .. }
            | Self::Cordoned { members }
            | Self::ClusterMismatch { members, .. }
            | Self::Policy { members, .. }
            | Self::AgentTooOld { members, .. } => {
                let omitted = &members.first[format::fit_list(&members.first).len()..];
                omitted.chunks(format::MAX_NAMES).map(|names| format!("Also: {}", format::list(names))).collect()
            }
            Self::DeletionUnconfirmed { objects } => {
                let omitted = &objects.first[format::fit_list(&objects.first).len()..];
                omitted.chunks(format::MAX_NAMES).map(|names| format!("Also: {}", format::list(names))).collect()
            }
            _ => Vec::new(),
        };
        let listed = details.iter().take(WaitingOnStatus::MAX_LISTED);
        listed.map(|detail| format::truncate_middle(detail, format::MAX_MESSAGE_CHARS)).collect()
    }

    /// Returns the members that a hold after the end of a run is about.
    pub(crate) fn affected_members(&self) -> ShortList<&MemberName> {
        match self {
            Self::ProgressDeadlineExceeded { members, .. }
            | Self::WorkloadMissing { members, .. }
            | Self::Rejected { members }
            | Self::ManagedByGitOps { members }
            | Self::ManualUndo { members }
            | Self::Drifted { members, .. }
            | Self::MemberFailed { members, .. }
            | Self::UpdateBlocked { members } => {
                ShortList { first: members.first.iter().map(|member| &member.name).collect(), total: members.total }
            }
            Self::CatchUpHeld { members, .. }
            | Self::CatchUpAnalysis { members, .. }
            | Self::Delayed { members, .. }
            | Self::ClusterMismatch { members, .. }
            | Self::Policy { members, .. }
            | Self::AgentTooOld { members, .. } => {
                ShortList { first: members.first.iter().collect(), total: members.total }
            }
            _ => ShortList::default(),
        }
    }

    /// Returns the first members whose agents must act before the wait ends.
    fn awaited_members(&self) -> Vec<&MemberName> {
        match self {
            Self::Withdrawal { members }
            | Self::StoreRebuilt { unknown: members, .. }
            | Self::MemberUnreachable { members, .. }
            | Self::AgentTooOld { members, .. }
            | Self::Deferred { members, .. }
            | Self::Observation { members } => members.first.iter().collect(),
            Self::RollbackIncomplete { members, .. }
            | Self::Rollback { members, .. }
            | Self::MemberRollback { members }
            | Self::ProgressDeadlineExceeded { members, .. }
            | Self::MemberHealth { members, .. } => members.first.iter().map(|member| &member.name).collect(),
            _ => Vec::new(),
        }
    }
}

/// Lists the reports of the first members. The report of a single member is already in the message.
fn list_reports(members: &ShortList<MemberProblem>) -> Vec<String> {
    let count = if members.len() > 1 { WaitingOnStatus::MAX_LISTED } else { 0 };
    members.first.iter().take(count).map(MemberProblem::format_with_report).collect()
}

/// Spreads the images over the available details. Four images with digests fit in one.
fn list_held_images(images: &[String]) -> Vec<String> {
    let lines = images.chunks(images.len().div_ceil(WaitingOnStatus::MAX_LISTED).max(4));
    lines.map(|images| format!("Rolled-back images that resume allows: {}", format::list(images))).collect()
}
