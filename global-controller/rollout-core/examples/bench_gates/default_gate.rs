//! Runs good and bad releases through the decision core, and writes `default-gate.md`.
//!
//! | Variable | Effect |
//! |---|---|
//! | `TRACES=DIR` | Replays the recordings in a directory instead of synthetic traffic, and only prints the tables. |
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
mod lost_requests;
mod page;
mod recorded;
mod synthetic;
mod traces;

use std::path::Path;

use page::{Release, Section};
use traces::Traces;

use crate::service_model::map_in_parallel;
use crate::traffic::Random;

fn read_variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// Returns whether the run covers the synthetic scenarios in full, so that its results replace the published ones.
pub fn is_published() -> bool {
    read_variable("ONLY").or(read_variable("TRACES")).is_none()
}

/// Derives a release's seed from its scenario's name and its number, so that no other release changes its traffic.
fn derive_seed(scenario: &str, number: usize) -> u64 {
    scenario.bytes().fold(number as u64, |seed, byte| Random(seed).next() ^ u64::from(byte))
}

fn run_releases(sections: &[Section<'_>], filter: &str) -> Vec<Release> {
    let scenarios = sections.iter().flat_map(|section| &section.scenarios).filter(|one| one.name.contains(filter));
    let jobs: Vec<_> = scenarios.flat_map(|one| (0..one.releases).map(move |number| (one, number))).collect();
    assert!(!jobs.is_empty(), "no scenario's name contains {filter:?}");
    map_in_parallel(&jobs, |(scenario, number)| {
        let result = (scenario.run)(&mut Random(derive_seed(&scenario.name, *number)));
        Release { scenario: scenario.name.clone(), number: *number, result }
    })
}

fn format_releases(releases: &[Release]) -> String {
    let mut lines = vec!["scenario\trelease\tending\tseconds\thas_held\tfailed\tslow\tclusters\n".to_owned()];
    for Release { scenario, number, result } in releases {
        let Some(one) = &result.outcome else { continue };
        let harm = format!("{:.0}\t{:.0}\t{}", one.failed_requests, one.slow_requests, one.clusters_reached);
        lines.push(format!("{scenario}\t{number}\t{:?}\t{}\t{}\t{harm}\n", one.ending, one.duration, one.has_held));
    }
    lines.concat()
}

fn list_synthetic_sections<'a>() -> Vec<Section<'a>> {
    vec![
        synthetic::list_good_releases(),
        synthetic::list_outages(),
        synthetic::list_warm_ups(),
        lost_requests::list_lookalikes(),
        lost_requests::list_lost_requests(),
        synthetic::list_bad_releases(),
    ]
}

pub fn write_report(out: &Path) {
    let traces = read_variable("TRACES").map(|dir| Traces::read(Path::new(&dir)));
    let sections = traces.as_ref().map_or_else(list_synthetic_sections, recorded::list_sections);
    let releases = run_releases(&sections, &read_variable("ONLY").unwrap_or_default());
    if let Some(file) = read_variable("RELEASES") {
        std::fs::write(file, format_releases(&releases)).unwrap();
    }
    let text = page::format_sections(&sections, &releases);
    print!("{text}");
    if is_published() {
        std::fs::write(out.join("default-gate.md"), format!("{}\n{text}", synthetic::INTRODUCTION)).unwrap();
    }
}
