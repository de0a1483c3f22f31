//! Programs of a release have no places at which they can be made to die, and no clock that can be set wrong: see the
//! feature `faults`.

mod stage;

pub(crate) use self::stage::Stage;

pub(crate) fn arm(_: &federated_store::Store) {}

pub(crate) fn pass(_: Stage) {}

pub(crate) fn clock_skew(_: &str) -> i64 {
    0
}
