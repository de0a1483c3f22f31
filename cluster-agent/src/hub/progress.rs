//! Tracks what one assignment stream has delivered and when it must be restarted. No I/O; the current time is an
//! argument.
//!
//! A mark is the highest assignment fence that the member has stored for a target. The floor is the fence below which
//! assignments for targets without a mark are rejected.

use std::time::{Duration, Instant};

use crds::Fence;

use crate::hub::accept::Source;

/// The delay before relisting, counted from the first assignment that could not be accepted or from the end of its
/// list. The cause needs a manual fix, such as changing a CRD, a limit or the number of assignments.
const RELIST_DELAY: Duration = Duration::from_secs(30);

/// The result of processing an assignment from the stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum IntakeResult {
    /// The assignment was accepted, is stale, or is for another member. It does not need to be resent.
    Done,
    /// The API server rejected the assignment. Its mark has been stored.
    Rejected,
    /// The assignment's mark could not be stored because the limit was reached.
    MarksFull,
}

/// The progress of one stream.
#[derive(Debug)]
pub(super) struct StreamProgress {
    source: Source,
    highest_fence: Fence,
    all_marks_stored: bool,
    relist_at: Option<Instant>,
}

impl StreamProgress {
    /// Creates the state of a newly opened stream, which starts with the full list.
    pub(super) fn new() -> Self {
        Self { source: Source::List, highest_fence: Fence::default(), all_marks_stored: true, relist_at: None }
    }

    /// Returns the source of the next assignment.
    pub(super) fn source(&self) -> Source {
        self.source
    }

    /// Records the result of processing an assignment.
    pub(super) fn record(&mut self, fence: Fence, result: IntakeResult, now: Instant) {
        if self.source == Source::List {
            self.highest_fence = self.highest_fence.max(fence);
            self.all_marks_stored &= result != IntakeResult::MarksFull;
        }
        if result != IntakeResult::Done {
            self.relist_at.get_or_insert(now + RELIST_DELAY);
        }
    }

    /// Records that the list had an event that this release cannot read, which therefore has no mark.
    pub(super) fn record_gap_in_list(&mut self) {
        self.all_marks_stored = false;
    }

    /// Records that the list is complete. The relist delay for assignments that were not accepted restarts now.
    pub(super) fn mark_synced(&mut self, now: Instant) {
        self.source = Source::Stream;
        self.relist_at = self.relist_at.map(|_| now + RELIST_DELAY);
    }

    /// Returns true once the list is complete. Until then only an error ends the stream, because a long list might
    /// otherwise never finish.
    pub(super) fn is_synced(&self) -> bool {
        self.source == Source::Stream
    }

    /// Returns the highest fence in the list. If an assignment in the list has no mark, returns the lowest possible
    /// fence instead, because that assignment would otherwise stay below the floor forever.
    pub(super) fn highest_fence(&self) -> Fence {
        if self.all_marks_stored { self.highest_fence } else { Fence::default() }
    }

    /// Returns the time at which to relist in order to retry assignments that were not accepted.
    pub(super) fn relist_at(&self) -> Option<Instant> {
        self.relist_at.filter(|_| self.is_synced())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fence(generation: i64) -> Fence {
        Fence { epoch: 1, generation }
    }

    #[test]
    fn highest_fence_comes_from_the_list() {
        let mut progress = StreamProgress::new();
        let now = Instant::now();
        assert_eq!((progress.source(), progress.highest_fence()), (Source::List, Fence::default()));
        for generation in [3, 9, 5] {
            progress.record(fence(generation), IntakeResult::Done, now);
        }
        progress.mark_synced(now);
        progress.record(fence(12), IntakeResult::Done, now);
        assert_eq!(
            (progress.source(), progress.highest_fence(), progress.relist_at()),
            (Source::Stream, fence(9), None)
        );
    }

    #[test]
    fn assignment_without_mark_is_not_fenced_out_by_its_list() {
        let mut progress = StreamProgress::new();
        let now = Instant::now();
        progress.record(fence(3), IntakeResult::MarksFull, now);
        progress.record(fence(9), IntakeResult::Done, now);
        assert_eq!(progress.highest_fence(), Fence::default());
    }

    #[test]
    fn relist_is_scheduled_from_first_rejection() {
        for result in [IntakeResult::Rejected, IntakeResult::MarksFull] {
            let mut progress = StreamProgress::new();
            let now = Instant::now();
            progress.mark_synced(now);
            progress.record(fence(3), result, now);
            progress.record(fence(4), result, now + RELIST_DELAY / 2);
            assert_eq!(progress.relist_at(), Some(now + RELIST_DELAY), "{result:?}");
        }
    }

    #[test]
    fn relist_waits_until_list_is_complete() {
        let mut progress = StreamProgress::new();
        let now = Instant::now();
        progress.record(fence(3), IntakeResult::Rejected, now);
        assert_eq!((progress.is_synced(), progress.relist_at()), (false, None));
        progress.mark_synced(now + RELIST_DELAY * 2);
        assert_eq!((progress.is_synced(), progress.relist_at()), (true, Some(now + RELIST_DELAY * 3)));
    }
}
