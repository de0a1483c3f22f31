//! Tests that use a shared fleet at the same time.
//!
//! A cluster test mostly waits, so six tests that each have their own rollout take as long together as one alone.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use e2e::capacity;
use e2e::playground::Playground;
use futures::future::LocalBoxFuture;
use parking_lot::{Mutex, RwLock};

use super::{FleetGuard, RunningFleet, SharedFleet};

type Hook = fn(&Playground) -> LocalBoxFuture<'_, ()>;

/// Tests that take one turn on a fleet together. Each must use its own objects, and must also pass without the others.
pub struct Group {
    fleet: &'static SharedFleet,
    set_up: Option<Hook>,
    clean_up: Option<Hook>,
    turn: Mutex<Weak<Turn>>,
    /// Concurrent tests hold this for reading, and a test that runs alone holds it for writing.
    access: RwLock<()>,
}

/// The group's exclusive use of the fleet. The first test begins it, and the last one ends it.
struct Turn {
    running: Box<RunningFleet>,
    guard: FleetGuard<'static>,
    has_failed: AtomicBool,
}

impl Group {
    pub const fn new(fleet: &'static SharedFleet) -> Self {
        Self { fleet, set_up: None, clean_up: None, turn: Mutex::new(Weak::new()), access: RwLock::new(()) }
    }

    /// Runs `hook` before the first test.
    pub const fn with_set_up(mut self, hook: Hook) -> Self {
        self.set_up = Some(hook);
        self
    }

    /// Runs `hook` after the last test, if all have passed.
    pub const fn with_clean_up(mut self, hook: Hook) -> Self {
        self.clean_up = Some(hook);
        self
    }

    /// Runs the body of a `#[test]` at the same time as the other tests of the group.
    pub fn run(&self, test: impl AsyncFnOnce(&Playground)) {
        // Locking before the wait for the fleet keeps a test that runs alone from dividing the others into two batches.
        let _shared = self.access.read();
        self.run_in(self.join(), test);
    }

    /// Like [`Self::run`], for a test that would disturb the others, for example by killing an agent.
    pub fn run_alone(&self, test: impl AsyncFnOnce(&Playground)) {
        let turn = self.join();
        let _exclusive = self.access.write();
        self.run_in(turn, test);
    }

    fn join(&self) -> Arc<Turn> {
        let mut current = self.turn.lock();
        if let Some(turn) = current.upgrade() {
            return turn;
        }
        let (guard, running) = self.fleet.acquire(&capacity::current_test());
        let turn = Arc::new(Turn { running, guard, has_failed: AtomicBool::new(false) });
        if let Some(set_up) = self.set_up {
            turn.running.runtime.block_on(set_up(&turn.running.fleet));
        }
        *current = Arc::downgrade(&turn);
        turn
    }

    fn run_in(&self, turn: Arc<Turn>, test: impl AsyncFnOnce(&Playground)) {
        let result = catch_unwind(AssertUnwindSafe(|| turn.running.run(test)));
        turn.has_failed.fetch_or(result.is_err(), Ordering::SeqCst);
        self.leave(turn);
        if let Err(panic) = result {
            resume_unwind(panic);
        }
    }

    fn leave(&self, turn: Arc<Turn>) {
        // A late test must not queue for the fleet before the end of this turn. A fleet that only this group uses is
        // therefore always stopped, and never set up twice.
        let _current = self.turn.lock();
        let Some(Turn { guard, running, has_failed }) = Arc::into_inner(turn) else { return };
        if has_failed.into_inner() {
            running.discard();
            return;
        }
        if let Some(clean_up) = self.clean_up {
            running.runtime.block_on(clean_up(&running.fleet));
        }
        self.fleet.release(guard, running);
    }
}
