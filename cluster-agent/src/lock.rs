//! The lock around small state in memory.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Locks a mutex, also after a panic of whoever held it: that ends the work on one assignment, and must not end that on
/// all others. It is for state that a panic can't leave half changed, or that heals by itself.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
