//! A model of a service and of what can go wrong with it, shared by the random scenarios and `make bench-gates`.
//!
//! | Module | Content |
//! |---|---|
//! | [`background`] | The traffic of a healthy service |
//! | [`routing`] | How that traffic is divided among clusters and pods |
//! | [`faults`] | What a bad release or an unrelated outage does to that traffic |
//! | [`release`] | Runs one release through the decision core, and counts the harm |
//! | [`promises`] | The oracle, which judges the run by what the users got |

// The test and the benchmark use different subsets, and counts and times are far below the limits of any type.
#![allow(
    dead_code,
    clippy::cast_precision_loss,
    clippy::cast_possible_wrap,
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss
)]

pub mod background;
pub mod faults;
pub mod promises;
pub mod release;
pub mod routing;

use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::simulation::transcript;

/// Returns `work` of each job, computed on all cores. The order of the results does not depend on the threads.
pub fn map_in_parallel<J: Sync, R: Send + Sync>(jobs: &[J], work: impl Fn(&J) -> R + Sync) -> Vec<R> {
    let results: Vec<OnceLock<R>> = jobs.iter().map(|_| OnceLock::new()).collect();
    let next = AtomicUsize::new(0);
    let test = transcript::thread_name();
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| {
                loop {
                    let index = next.fetch_add(1, Ordering::Relaxed);
                    let Some(job) = jobs.get(index) else { return };
                    transcript::set_name(format!("{test}/{index}"));
                    results[index].get_or_init(|| work(job));
                }
            });
        }
    });
    results.into_iter().map(|result| result.into_inner().unwrap()).collect()
}
