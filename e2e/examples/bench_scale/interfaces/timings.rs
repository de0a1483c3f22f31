//! The samples of each case, and the comparison of a small setup with a large one.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Display};
use std::time::Instant;

use anyhow::Result;

use crate::meter::{median, print_row};

const SLOWEST: usize = 10;
/// A time counts as growing if it exceeds what its answer explains by this factor and by this many seconds. Less is noise.
const NOISE_FACTOR: f64 = 1.5;
const NOISE_SECONDS: f64 = 0.005;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// A command or page about one rollout, whose time should not depend on the size of the hub.
    OneRollout,
    Other,
}

#[derive(Clone, Copy)]
pub struct Sample {
    pub seconds: f64,
    /// The bytes of the answer, or the objects of a chart.
    pub size: usize,
}

impl Sample {
    pub fn since(started: Instant, size: usize) -> Self {
        Self { seconds: started.elapsed().as_secs_f64(), size }
    }

    fn grows_faster_than_size(self, small: Self) -> bool {
        let explained = small.seconds * (self.size as f64 / small.size.max(1) as f64).max(1.0);
        self.seconds > explained * NOISE_FACTOR && self.seconds > explained + NOISE_SECONDS
    }
}

impl Display for Sample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.3}s", self.seconds)
    }
}

#[derive(Default)]
pub struct Timings {
    cases: BTreeMap<String, (Scope, Vec<Sample>)>,
    failed: BTreeSet<String>,
}

impl Timings {
    /// Adds a sample to a case, or prints its error. A case that has failed once has no time.
    pub fn record(&mut self, case: &str, scope: Scope, result: Result<Sample>) {
        match result {
            Ok(sample) => self.cases.entry(case.to_owned()).or_insert((scope, Vec::new())).1.push(sample),
            Err(error) => {
                print_row(case, format!("failed: {error:#}"));
                self.failed.insert(case.to_owned());
            }
        }
    }

    fn median(&self, case: &str) -> Option<Sample> {
        let (_, samples) = self.cases.get(case).filter(|_| !self.failed.contains(case))?;
        Some(Sample { seconds: median(samples.iter().map(|sample| sample.seconds))?, size: samples.last()?.size })
    }

    fn medians(&self) -> impl Iterator<Item = (&str, Sample)> {
        self.cases.keys().filter_map(|case| Some((case.as_str(), self.median(case)?)))
    }
}

/// The same cases in two setups.
pub struct Comparison {
    pub small: Timings,
    pub large: Timings,
}

impl Comparison {
    fn pairs(&self) -> impl Iterator<Item = Pair<'_>> {
        self.large.medians().filter_map(|(case, large)| Some(Pair { case, small: self.small.median(case)?, large }))
    }

    pub fn count_failures(&self) -> usize {
        self.small.failed.union(&self.large.failed).count()
    }

    pub fn print(&self, setups: &str, unit: &str) {
        println!("\nMedians: {setups} (ratio); {unit} of each");
        self.pairs().for_each(|pair| print_row(pair.case, &pair));
    }

    pub fn print_worst_ratio(&self) {
        let pairs = self.pairs().filter(|pair| self.large.cases[pair.case].0 == Scope::OneRollout);
        if let Some(worst) = pairs.max_by(|one, other| one.ratio().total_cmp(&other.ratio())) {
            println!();
            print_row("one rollout, worst ratio of large to small hub", format!("{}: {worst}", worst.case));
        }
    }
}

/// The medians of one case.
struct Pair<'a> {
    case: &'a str,
    small: Sample,
    large: Sample,
}

impl Pair<'_> {
    fn ratio(&self) -> f64 {
        self.large.seconds / self.small.seconds
    }
}

impl Display for Pair<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { small, large, .. } = self;
        write!(f, "{small}; {large} ({:.2}); {}; {}", self.ratio(), small.size, large.size)
    }
}

pub fn print_slowest(timings: &[&Timings]) {
    let mut medians: Vec<_> = timings.iter().flat_map(|timings| timings.medians()).collect();
    medians.sort_by(|(_, one), (_, other)| other.seconds.total_cmp(&one.seconds));
    println!("\nThe {SLOWEST} slowest, on the large hub");
    medians.into_iter().take(SLOWEST).for_each(|(case, sample)| print_row(case, sample));
}

pub fn print_growth(comparisons: &[&Comparison]) {
    println!("\nTimes that grow faster than the answer or the chart");
    let pairs = comparisons.iter().flat_map(|comparison| comparison.pairs());
    pairs.filter(|pair| pair.large.grows_faster_than_size(pair.small)).for_each(|pair| print_row(pair.case, &pair));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn case_that_failed_once_has_no_time() {
        let mut timings = Timings::default();
        timings.record("get", Scope::Other, Ok(Sample { seconds: 1.0, size: 1 }));
        timings.record("get", Scope::Other, Err(anyhow::anyhow!("forbidden")));
        assert_eq!(timings.medians().count(), 0);
    }

    #[test]
    fn larger_answer_explains_a_longer_time() {
        let small = Sample { seconds: 0.1, size: 100 };
        for (seconds, size, grows) in [(1.0, 1000, false), (1.0, 100, true), (0.12, 10, false)] {
            assert_eq!(Sample { seconds, size }.grows_faster_than_size(small), grows);
        }
    }
}
