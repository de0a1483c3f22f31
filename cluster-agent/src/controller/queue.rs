//! The work queue of assignments.
//!
//! An assignment is reconciled by at most one task at a time. It is requeued if it was enqueued during a reconcile,
//! with backoff after an error, and periodically otherwise.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::common::backoff;

/// The interval between reconciles of an assignment that is in progress, or that no watch covers.
pub const RESYNC_INTERVAL: Duration = Duration::from_secs(10);
/// The same for a large payload that is not changing. Each reconcile reads all of its objects.
const SLOW_RESYNC_INTERVAL: Duration = Duration::from_mins(1);
/// The shortest and the longest interval for a settled assignment, before a jitter of up to half. Watches cover its
/// objects, so this only checks the stored state, the dry runs and the API server's watch cache.
const SETTLED_RANGE: (Duration, Duration) = (Duration::from_mins(5), Duration::from_mins(30));
/// The interval that each assignment of the member adds, so that together they cost about one request per second.
const SETTLED_INTERVAL_PER_NAME: Duration = Duration::from_secs(15);
/// The minimum interval between reconciles of one spec. It coalesces bursts of events and rate-limits fights with
/// another field manager.
const MIN_INTERVAL: Duration = Duration::from_millis(100);
/// The debounce delay for object events. Events for an assignment's many objects arrive one by one, and each reconcile
/// reads all of them.
const DEBOUNCE: Duration = Duration::from_millis(500);
/// The minimum and maximum backoff after an error.
const BACKOFF_RANGE: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(30));
/// The maximum number of queued names. A member stores fences for at most 2,000 targets, which keeps the number of
/// assignments to about half of this.
const MAX_NAMES: usize = 4_096;

/// The urgency of an assignment. Each level has workers that the levels below it cannot occupy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Priority {
    /// No deadline is running.
    Normal,
    /// The hub would take late reports for a lack of progress.
    Update,
    /// A rollback must not wait until a chart is installed.
    Rollback,
}

impl Priority {
    fn extra_workers(self) -> usize {
        match self {
            Self::Normal => 0,
            Self::Update => 4,
            Self::Rollback => 8,
        }
    }
}

/// Determines when an assignment is reconciled next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requeue {
    /// The reconcile succeeded. Requeue after [`RESYNC_INTERVAL`].
    Resync,
    /// The reconcile of a large payload succeeded, and nothing is in progress. Requeue after a longer interval.
    SlowResync,
    /// Nothing is in progress, and watches report every change. Requeue at this time if there is one, or else rarely.
    Settled(Option<Instant>),
    /// The reconcile succeeded. Requeue at this time, or after [`RESYNC_INTERVAL`] if that is sooner.
    At(Instant),
    /// The reconcile failed. Requeue with exponential backoff.
    Backoff,
    /// The assignment no longer exists. Do not requeue.
    Forget,
}

/// The next item in the queue, or the time at which one is due.
#[derive(Debug, PartialEq, Eq)]
enum NextItem {
    Now(String),
    At(Instant),
    Never,
}

/// The state of the queue. No I/O; the current time and the jitter are arguments.
#[derive(Debug, Default)]
struct Schedule {
    due: BTreeMap<String, Instant>,
    running: BTreeSet<String>,
    failures: BTreeMap<String, usize>,
    /// The earliest time at which each assignment may be reconciled again.
    not_before: BTreeMap<String, Instant>,
    /// The running assignments whose spec has changed since their reconcile started.
    replaced: BTreeSet<String>,
}

impl Schedule {
    /// Enqueues an assignment. Returns false if the queue is full.
    fn enqueue(&mut self, name: &str, now: Instant) -> bool {
        let now = self.not_before.get(name).map_or(now, |earliest| now.max(*earliest));
        if let Some(due) = self.due.get_mut(name) {
            *due = now.min(*due);
            return true;
        }
        let has_capacity = self.due.len() < MAX_NAMES;
        if has_capacity {
            self.due.insert(name.to_owned(), now);
        }
        has_capacity
    }

    /// Enqueues an assignment with a new spec, which does not wait for [`MIN_INTERVAL`].
    fn enqueue_new_spec(&mut self, name: &str, now: Instant) -> bool {
        self.not_before.remove(name);
        if self.running.contains(name) {
            self.replaced.insert(name.to_owned());
        }
        self.enqueue(name, now)
    }

    fn forget(&mut self, name: &str) {
        self.due.remove(name);
        self.failures.remove(name);
        self.not_before.remove(name);
    }

    fn next(&mut self, now: Instant, limit: usize, priority: impl Fn(&str) -> Priority) -> NextItem {
        let running = self.running.len();
        let has_worker = |name: &str| running < limit || running < limit + priority(name).extra_workers();
        let idle = self.due.iter().filter(|(name, _)| !self.running.contains(*name) && has_worker(name));
        let first = idle.min_by_key(|(name, due)| (**due > now || priority(name) != Priority::Rollback, **due));
        let Some((name, due)) = first else { return NextItem::Never };
        if *due > now {
            return NextItem::At(*due);
        }
        let name = name.clone();
        self.due.remove(&name);
        self.running.insert(name.clone());
        NextItem::Now(name)
    }

    fn finish(&mut self, name: &str, requeue: Requeue, now: Instant, jitter: f64) {
        self.running.remove(name);
        let is_replaced = self.replaced.remove(name);
        let failures = self.failures.get(name).copied().unwrap_or(0);
        let wait = match requeue {
            Requeue::Forget => {
                self.failures.remove(name);
                self.not_before.remove(name);
                return;
            }
            Requeue::Resync => RESYNC_INTERVAL,
            Requeue::SlowResync => SLOW_RESYNC_INTERVAL,
            Requeue::Settled(Some(then)) => then.saturating_duration_since(now).clamp(MIN_INTERVAL, SETTLED_RANGE.0),
            Requeue::Settled(None) => {
                let names = u32::try_from(self.due.len() + self.running.len()).unwrap_or(u32::MAX);
                let interval = SETTLED_INTERVAL_PER_NAME.saturating_mul(names);
                interval.clamp(SETTLED_RANGE.0, SETTLED_RANGE.1).mul_f64(0.5 + 0.5 * jitter)
            }
            Requeue::At(then) => then.saturating_duration_since(now).clamp(MIN_INTERVAL, RESYNC_INTERVAL),
            Requeue::Backoff => backoff::backoff_delay(failures, BACKOFF_RANGE.0, BACKOFF_RANGE.1, jitter),
        };
        if requeue == Requeue::Backoff {
            self.failures.insert(name.to_owned(), failures.saturating_add(1));
        } else {
            self.failures.remove(name);
        }
        let earliest = if is_replaced { now } else { now + MIN_INTERVAL };
        self.not_before.insert(name.to_owned(), earliest);
        // An enqueue during the reconcile takes precedence.
        self.due.entry(name.to_owned()).and_modify(|due| *due = earliest.max(*due)).or_insert(now + wait);
    }
}

/// The work queue.
#[derive(Debug, Default)]
pub struct WorkQueue {
    /// The queue state. A panic during an update can at worst lose an enqueue, which the next resync repairs.
    schedule: Mutex<Schedule>,
    changed: Notify,
}

impl WorkQueue {
    /// Enqueues an assignment for immediate reconciliation. Returns false if the queue is full, in which case the next
    /// cache resync enqueues it.
    pub fn enqueue(&self, name: &str) -> bool {
        let has_capacity = self.schedule.lock().enqueue(name, Instant::now());
        self.changed.notify_one();
        has_capacity
    }

    /// Like [`Self::enqueue`], for an assignment whose spec has changed.
    pub fn enqueue_new_spec(&self, name: &str) -> bool {
        let has_capacity = self.schedule.lock().enqueue_new_spec(name, Instant::now());
        self.changed.notify_one();
        has_capacity
    }

    /// Enqueues an assignment after a short delay, to coalesce further events.
    pub fn enqueue_debounced(&self, name: &str) -> bool {
        let has_capacity = self.schedule.lock().enqueue(name, Instant::now() + DEBOUNCE);
        self.changed.notify_one();
        has_capacity
    }

    /// Removes a deleted assignment.
    pub fn forget(&self, name: &str) {
        self.schedule.lock().forget(name);
    }

    /// Resets the queue to the given assignments after the previous worker has stopped.
    ///
    /// `names` is called under the lock, so an enqueue of any other assignment happens after the reset and is not lost.
    pub fn restart(&self, names: impl FnOnce() -> Vec<String>) {
        let mut schedule = self.schedule.lock();
        *schedule = Schedule::default();
        let now = Instant::now();
        for name in names() {
            schedule.enqueue(&name, now);
        }
        drop(schedule);
        self.changed.notify_one();
    }

    /// Waits for the next assignment. Of those that are due, rollbacks come first. `limit` is the number of workers
    /// for [`Priority::Normal`]. The caller must [finish](Self::finish) each one.
    pub async fn next(&self, limit: usize, priority: impl Fn(&str) -> Priority) -> String {
        loop {
            let next = self.schedule.lock().next(Instant::now(), limit, &priority);
            match next {
                NextItem::Now(name) => return name,
                NextItem::At(due) => tokio::select! {
                    () = tokio::time::sleep_until(due.into()) => {}
                    () = self.changed.notified() => {}
                },
                NextItem::Never => self.changed.notified().await,
            }
        }
    }

    /// Records the end of a reconcile and requeues the assignment accordingly.
    pub fn finish(&self, name: &str, requeue: Requeue) {
        self.schedule.lock().finish(name, requeue, Instant::now(), backoff::jitter());
        self.changed.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn priority(name: &str) -> Priority {
        match name {
            "urgent" => Priority::Rollback,
            name if name.starts_with("update") => Priority::Update,
            _ => Priority::Normal,
        }
    }

    fn name(name: &str) -> NextItem {
        NextItem::Now(name.to_owned())
    }

    #[test]
    fn enqueue_during_reconcile_requeues_once() {
        let mut schedule = Schedule::default();
        let now = Instant::now();
        schedule.enqueue("a", now);
        schedule.enqueue("a", now);
        assert_eq!(schedule.next(now, 2, priority), name("a"));
        assert_eq!(schedule.next(now, 2, priority), NextItem::Never);
        schedule.enqueue("a", now);
        assert_eq!(schedule.next(now, 2, priority), NextItem::Never);
        schedule.finish("a", Requeue::Resync, now, 1.0);
        assert_eq!(schedule.next(now, 2, priority), NextItem::At(now + MIN_INTERVAL));
        assert_eq!(schedule.next(now + MIN_INTERVAL, 2, priority), name("a"));
        schedule.finish("a", Requeue::Resync, now, 1.0);
        assert_eq!(schedule.next(now, 2, priority), NextItem::At(now + RESYNC_INTERVAL));
    }

    #[test]
    fn new_spec_does_not_wait_for_the_minimum_interval() {
        let mut schedule = Schedule::default();
        let now = Instant::now();
        for _ in 0..2 {
            schedule.enqueue_new_spec("a", now);
            assert_eq!(schedule.next(now, 2, priority), name("a"));
            schedule.enqueue_new_spec("a", now);
            schedule.finish("a", Requeue::Resync, now, 1.0);
            assert_eq!(schedule.next(now, 2, priority), name("a"));
            schedule.finish("a", Requeue::Resync, now, 1.0);
        }
    }

    #[test]
    fn frequent_enqueues_are_rate_limited() {
        let mut schedule = Schedule::default();
        let start = Instant::now();
        let mut reconciles = 0;
        for milli in 0..1_000 {
            let now = start + Duration::from_millis(milli);
            schedule.enqueue("a", now);
            if schedule.next(now, 2, priority) == name("a") {
                reconciles += 1;
                schedule.finish("a", Requeue::Resync, now, 1.0);
            }
        }
        assert_eq!(reconciles, 10);
    }

    #[test]
    fn errors_back_off_up_to_max_and_success_resets() {
        let mut schedule = Schedule::default();
        let now = Instant::now();
        let mut waits = Vec::new();
        let mut now = now;
        for _ in 0..9 {
            now += MIN_INTERVAL;
            schedule.enqueue("a", now);
            assert_eq!(schedule.next(now, 2, priority), name("a"));
            schedule.finish("a", Requeue::Backoff, now, 1.0);
            let NextItem::At(due) = schedule.next(now, 2, priority) else { continue };
            waits.push((due - now).as_millis());
        }
        assert_eq!(waits, [250, 500, 1000, 2000, 4000, 8000, 16000, 30000, 30000]);
        schedule.enqueue("a", now + MIN_INTERVAL);
        assert_eq!(schedule.next(now + MIN_INTERVAL, 2, priority), name("a"));
        schedule.finish("a", Requeue::Resync, now, 1.0);
        assert!(schedule.failures.is_empty());
    }

    #[test]
    fn requeue_at_is_clamped_to_interval_bounds() {
        for (seconds, wait) in [(0, MIN_INTERVAL), (3, Duration::from_secs(3)), (600, RESYNC_INTERVAL)] {
            let mut schedule = Schedule::default();
            let now = Instant::now();
            schedule.enqueue("a", now);
            schedule.next(now, 2, priority);
            schedule.finish("a", Requeue::At(now + Duration::from_secs(seconds)), now, 1.0);
            assert_eq!(schedule.next(now, 2, priority), NextItem::At(now + wait), "{seconds}");
        }
    }

    #[test]
    fn settled_assignments_share_a_resync_rate() {
        let mut schedule = Schedule::default();
        let start = Instant::now();
        for index in 0..100 {
            schedule.enqueue(&index.to_string(), start);
        }
        let mut resyncs = 0;
        for second in 0..3_600 {
            let now = start + Duration::from_secs(second);
            while let NextItem::Now(name) = schedule.next(now, 2, priority) {
                resyncs += usize::from(second > 0);
                schedule.finish(&name, Requeue::Settled(None), now, 0.5);
            }
        }
        assert_eq!(resyncs, 300);
    }

    #[test]
    fn debounced_enqueues_coalesce_without_starving() {
        let mut schedule = Schedule::default();
        let start = Instant::now();
        let mut reconciles = 0;
        for milli in 0..1_000 {
            let now = start + Duration::from_millis(milli);
            schedule.enqueue("a", now + DEBOUNCE);
            if schedule.next(now, 2, priority) == name("a") {
                reconciles += 1;
                schedule.finish("a", Requeue::Resync, now, 1.0);
            }
        }
        assert_eq!(reconciles, 1);
        assert_eq!(schedule.next(start + Duration::from_secs(1) + MIN_INTERVAL, 2, priority), name("a"));
    }

    #[test]
    fn earliest_due_comes_first() {
        let mut schedule = Schedule::default();
        let now = Instant::now();
        schedule.enqueue("b", now);
        schedule.enqueue("a", now + RESYNC_INTERVAL);
        assert_eq!(schedule.next(now + RESYNC_INTERVAL, 2, priority), name("b"));
        assert_eq!(schedule.next(now + RESYNC_INTERVAL, 2, priority), name("a"));
    }

    #[test]
    fn restart_lists_names_under_the_lock() {
        let queue = WorkQueue::default();
        queue.enqueue("gone");
        queue.restart(|| {
            assert!(queue.schedule.try_lock().is_none());
            vec!["a".to_owned()]
        });
        let now = Instant::now();
        assert_eq!(queue.schedule.lock().next(now, 2, priority), name("a"));
        assert_eq!(queue.schedule.lock().next(now, 2, priority), NextItem::Never);
    }

    #[test]
    fn enqueue_during_reconcile_overrides_forget() {
        let mut schedule = Schedule::default();
        let now = Instant::now();
        schedule.enqueue("a", now);
        schedule.next(now, 2, priority);
        schedule.enqueue("a", now);
        schedule.finish("a", Requeue::Forget, now, 1.0);
        assert_eq!(schedule.next(now, 2, priority), name("a"));
    }

    #[test]
    fn forgotten_assignment_is_not_requeued() {
        let mut schedule = Schedule::default();
        let now = Instant::now();
        schedule.enqueue("a", now);
        schedule.next(now, 2, priority);
        schedule.finish("a", Requeue::Forget, now, 1.0);
        assert_eq!(schedule.next(now, 2, priority), NextItem::Never);
        schedule.enqueue("b", now);
        schedule.forget("b");
        assert_eq!(schedule.next(now, 2, priority), NextItem::Never);
    }

    #[test]
    fn rule_62_each_priority_has_workers_of_its_own() {
        let mut schedule = Schedule::default();
        let now = Instant::now();
        let started = ["a", "b", "update-1", "update-2", "update-3", "update-4", "update-5", "urgent"].map(|next| {
            schedule.enqueue(next, now);
            schedule.next(now, 1, priority) == name(next)
        });
        assert_eq!(started, [true, false, true, true, true, true, false, true]);
    }

    #[test]
    fn urgent_assignment_goes_first_once_it_is_due() {
        let mut schedule = Schedule::default();
        let now = Instant::now();
        for (name, due) in [("a", now), ("b", now), ("urgent", now + DEBOUNCE)] {
            schedule.enqueue(name, due);
        }
        assert_eq!(schedule.next(now, 1, priority), name("a"));
        assert_eq!(schedule.next(now, 1, priority), NextItem::At(now + DEBOUNCE), "b has no worker");
        assert_eq!(schedule.next(now + DEBOUNCE, 1, priority), name("urgent"));
    }
}
