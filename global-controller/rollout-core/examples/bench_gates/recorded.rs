//! Replays recorded traffic through the decision core, and writes `recorded.md`.
//!
//! | Variable | Effect |
//! |---|---|
//! | `TRACES=DIR` | Replays the recordings in another directory, and only prints the page. `bursty.csv` is optional. |
//! | `ONLY=TEXT` | Runs the scenarios whose name contains the text, and only prints their tables. |
//! | `RELEASES=FILE` | Also writes one tab-separated line per release, to compare two versions of the core. |

// Counts and times are far below the limits of any type.
#![allow(
    clippy::cast_precision_loss,
    clippy::cast_possible_wrap,
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss
)]

mod flagger;
mod page;
mod rollout;
mod scenarios;
mod traces;

use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use rollout::ReleaseOutcome;
use scenarios::Scenario;
use traces::Traces;

use crate::traffic::Random;

/// One replayed release.
struct Release<'a> {
    scenario: &'a str,
    seed: u64,
    outcome: ReleaseOutcome,
}

fn read_variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// Returns whether `ONLY` selects some of the scenarios.
pub fn is_filtered() -> bool {
    read_variable("ONLY").is_some()
}

/// Derives a release's seed from its scenario's name and its number, so that no other release changes its traffic.
fn derive_seed(scenario: &str, number: usize) -> u64 {
    scenario.bytes().fold(number as u64, |seed, byte| Random(seed).next() ^ u64::from(byte))
}

/// Replays all releases on all cores. The order of the result does not depend on the threads.
fn replay_all<'a>(scenarios: &'a [Scenario<'_>]) -> Vec<Release<'a>> {
    let mut jobs = Vec::new();
    for scenario in scenarios {
        jobs.extend(
            (0..scenario.releases).map(|number| (scenario, derive_seed(&scenario.name, number), OnceLock::new())),
        );
    }
    let next = AtomicUsize::new(0);
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| {
                while let Some((scenario, seed, outcome)) = jobs.get(next.fetch_add(1, Ordering::Relaxed)) {
                    outcome.get_or_init(|| (scenario.replay)(&mut Random(*seed)));
                }
            });
        }
    });
    jobs.into_iter()
        .map(|(scenario, seed, outcome)| Release {
            scenario: &scenario.name,
            seed,
            outcome: outcome.into_inner().unwrap(),
        })
        .collect()
}

fn format_releases(releases: &[Release<'_>]) -> String {
    let mut lines = vec!["scenario\tseed\tending\tfirst_rollback_seconds\tduration_seconds\n".to_owned()];
    for Release { scenario, seed, outcome } in releases {
        let rollback = outcome.first_rollback.map_or("-".to_owned(), |seconds| seconds.to_string());
        lines.push(format!("{scenario}\t{seed:016x}\t{:?}\t{rollback}\t{}\n", outcome.ending, outcome.duration));
    }
    lines.concat()
}

pub fn write_report(out: &Path) {
    let other = read_variable("TRACES").map(PathBuf::from);
    let included = Path::new(env!("CARGO_MANIFEST_DIR")).join("examples/bench_gates/traces");
    let traces = Traces::read(other.as_ref().unwrap_or(&included));
    let mut scenarios = scenarios::list_all(&traces);
    if let Some(text) = read_variable("ONLY") {
        scenarios.retain(|scenario| scenario.name.contains(&text));
        assert!(!scenarios.is_empty(), "no scenario's name contains {text:?}");
    }
    let releases = replay_all(&scenarios);
    if let Some(file) = read_variable("RELEASES") {
        std::fs::write(file, format_releases(&releases)).unwrap();
    }
    let text = page::format_page(&traces, &releases, !is_filtered());
    print!("{text}");
    if other.is_none() && !is_filtered() {
        std::fs::write(out.join("recorded.md"), text).unwrap();
    }
}
