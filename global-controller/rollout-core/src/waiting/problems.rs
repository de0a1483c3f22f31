//! Adds the errors that block members to the message about them.

use super::WaitingOn;
use crate::common::format;
use crate::{Inputs, MemberName, RolloutName};

/// The length of the part about blocked members. The rest of a message is left for the reason and the next step.
const MAX_PROBLEM_CHARS: usize = format::MAX_MESSAGE_CHARS * 2 / 3;

impl WaitingOn {
    /// Returns [`Self::message`], followed by the error of the first blocked member that it names.
    pub(crate) fn message_with_problem(&self, rollout: &RolloutName, inputs: &Inputs) -> String {
        let message = self.message(rollout);
        let mut blocked = self.awaited_members().into_iter().filter_map(|name| Some((name, inputs.problem(name)?)));
        let Some((name, problem)) = blocked.next() else { return message };
        let problem = format::truncate_middle(&format!("Cluster {name} is blocked: {problem}"), MAX_PROBLEM_CHARS);
        let room = format::MAX_MESSAGE_CHARS - problem.chars().count() - ". ".len();
        let separator = if message.ends_with('.') { " " } else { ". " };
        format!("{}{separator}{problem}", format::truncate_middle(&message, room))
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
