//! What the measurements of a stage can reject, and which of its members count for that.

use super::Run;
use crate::model::MemberRecord;

/// What the measurements of a stage can reject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Subject {
    /// The run in progress.
    Run,
    /// The accepted revision, in its rollback window (rule 58).
    Window,
    /// The update of single members that catch up with the accepted revision (rule 35).
    CatchUp,
}

impl Run {
    /// Returns whether the measurements of the stage with this index can reject `subject`. A repeated stage can have both.
    pub(crate) fn can_reject(&self, subject: Subject, index: usize) -> bool {
        let stage = self.stage_at(index);
        match subject {
            _ if stage.reached == 0 => false,
            // If a successor of the accepted v2 runs a new stage, the stages that v2 has passed cannot reject it.
            Subject::Run => self.is_progressing() && !(self.is_accepted() && stage.has_succeeded()),
            Subject::Window => stage.has_passed() && self.window_ends_at().is_some(),
            Subject::CatchUp => stage.has_passed() && self.is_accepted() && self.gating.has_catch_up,
        }
    }

    /// Returns whether a member of the stage with this index counts for `subject`. A repeat judges only its own updates.
    pub(crate) fn counts_for(&self, subject: Subject, index: usize, record: &MemberRecord) -> bool {
        self.measures_catch_up(record) == (subject == Subject::CatchUp)
            && (!self.stage_at(index).is_repeated || self.can_undo(record) == (subject == Subject::Run))
    }

    /// Returns whether a query or alert without a member may show other members or untested content, instead of `subject`.
    pub(crate) fn is_masked(&self, subject: Subject) -> bool {
        subject == Subject::CatchUp || (subject == Subject::Window && self.stage().is_repeated)
    }
}
