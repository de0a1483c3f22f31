//! Scenarios, and the tables that sum up their releases. The prose states methods, and only the tables state results.

use crate::service_model::release::{Ending, Outcome};
use crate::traffic::Random;

/// What one release of a scenario has shown.
pub struct ReleaseResult {
    /// `None` if the release does not meet the precondition of its scenario.
    pub outcome: Option<Outcome>,
    /// Flagger's ending on the same traffic, in the scenarios that compare it.
    pub flagger: Option<Ending>,
}

impl From<Outcome> for ReleaseResult {
    fn from(outcome: Outcome) -> Self {
        Self { outcome: Some(outcome), flagger: None }
    }
}

pub struct Release {
    pub scenario: String,
    pub number: usize,
    pub result: ReleaseResult,
}

pub struct Scenario<'a> {
    /// A path, such as `own/errors/FAULT`.
    pub name: String,
    pub releases: usize,
    pub run: Box<dyn Fn(&mut Random) -> ReleaseResult + Sync + 'a>,
}

#[derive(Clone, Copy)]
pub enum Column {
    Releases,
    Passed,
    Held,
    Rejected,
    EnteredHolding,
    NeedsPerson,
    ClusterRollback,
    FirstRollback,
    LatestRollback,
    Quarantined,
    TimeToPass,
    ClustersReached,
    FailedRequests,
    SlowRequests,
    Flagger(Ending),
}

impl Column {
    fn heading(self) -> &'static str {
        match self {
            Self::Releases => "releases",
            Self::Passed => "passed",
            Self::Held => "not ended",
            Self::Rejected => "rolled back everywhere",
            Self::EnteredHolding => "entered `Holding`",
            Self::NeedsPerson => "needed a person",
            Self::ClusterRollback => "retried a cluster",
            Self::FirstRollback => "first rollback: median",
            Self::LatestRollback => "latest",
            Self::Quarantined => "quarantined",
            Self::TimeToPass => "time to pass: median",
            Self::ClustersReached => "clusters reached",
            Self::FailedRequests => "failed requests",
            Self::SlowRequests => "slow requests",
            Self::Flagger(Ending::Passed) => "Flagger: passed",
            Self::Flagger(_) => "Flagger: rolled back",
        }
    }

    fn format_cell(self, results: &[&ReleaseResult]) -> String {
        let outcomes: Vec<&Outcome> = results.iter().filter_map(|result| result.outcome.as_ref()).collect();
        let count = outcomes.len().max(1) as f64;
        let percent = |matching: usize| format!("{:.1}%", 100.0 * matching as f64 / count);
        let share = |matches: fn(&Outcome) -> bool| percent(outcomes.iter().filter(|one| matches(one)).count());
        let mean = |value: fn(&Outcome) -> f64| outcomes.iter().map(|one| value(one)).sum::<f64>() / count;
        let minutes = |seconds: Option<i64>| {
            seconds.map_or("-".to_owned(), |seconds| format!("{:.1} min", seconds as f64 / 60.0))
        };
        let median_minutes = |seconds: fn(&Outcome) -> Option<i64>| {
            let mut all: Vec<i64> = outcomes.iter().filter_map(|one| seconds(one)).collect();
            all.sort_unstable();
            minutes(all.get(all.len() / 2).copied())
        };
        match self {
            Self::Releases => outcomes.len().to_string(),
            Self::Passed => share(|one| one.ending == Ending::Passed),
            Self::Held => share(|one| one.ending == Ending::Held),
            Self::Rejected => share(|one| one.ending == Ending::Rejected),
            Self::EnteredHolding => share(|one| one.has_held),
            Self::NeedsPerson => share(|one| one.needs_person),
            Self::ClusterRollback => share(|one| one.has_cluster_rollback),
            Self::FirstRollback => median_minutes(|one| one.first_rollback),
            Self::LatestRollback => minutes(outcomes.iter().filter_map(|one| one.first_rollback).max()),
            Self::Quarantined => share(|one| one.is_quarantined),
            Self::TimeToPass => median_minutes(|one| (one.ending == Ending::Passed).then_some(one.duration)),
            Self::ClustersReached => format!("{:.1}", mean(|one| one.clusters_reached as f64)),
            Self::FailedRequests => format!("{:.0}", mean(|one| one.failed_requests)),
            Self::SlowRequests => format!("{:.0}", mean(|one| one.slow_requests)),
            Self::Flagger(ending) => percent(results.iter().filter(|one| one.flagger == Some(ending)).count()),
        }
    }
}

/// A table with its scenarios.
pub struct Section<'a> {
    heading: &'static str,
    prose: &'static str,
    columns: Vec<Column>,
    /// The title of each row, and the path at or below which it sums up the scenarios.
    rows: Vec<(String, String)>,
    pub scenarios: Vec<Scenario<'a>>,
}

impl<'a> Section<'a> {
    pub fn new(heading: &'static str, prose: &'static str, columns: &[Column]) -> Self {
        Self { heading, prose, columns: columns.to_vec(), rows: Vec::new(), scenarios: Vec::new() }
    }

    pub fn add_row(&mut self, title: impl Into<String>, path: impl Into<String>) {
        self.rows.push((title.into(), path.into()));
    }

    pub fn add_scenario<R: Into<ReleaseResult>>(
        &mut self,
        name: impl Into<String>,
        releases: usize,
        run: impl Fn(&mut Random) -> R + Sync + 'a,
    ) {
        self.scenarios.push(Scenario { name: name.into(), releases, run: Box::new(move |random| run(random).into()) });
    }

    /// Adds a scenario with a row of its own.
    pub fn add<R: Into<ReleaseResult>>(
        &mut self,
        title: impl Into<String>,
        name: &str,
        releases: usize,
        run: impl Fn(&mut Random) -> R + Sync + 'a,
    ) {
        self.add_row(title, name);
        self.add_scenario(name, releases, run);
    }

    /// Returns the section without its rows that have no releases, or `None` if no row is left.
    fn format(&self, releases: &[Release]) -> Option<String> {
        let mut rows = Vec::new();
        for (title, path) in &self.rows {
            let prefix = format!("{path}/");
            let selected = releases.iter().filter(|one| one.scenario == *path || one.scenario.starts_with(&prefix));
            let results: Vec<&ReleaseResult> = selected.map(|release| &release.result).collect();
            if !results.is_empty() {
                let cells: Vec<String> = self.columns.iter().map(|column| column.format_cell(&results)).collect();
                rows.push(format!("| {title} | {} |\n", cells.join(" | ")));
            }
        }
        if rows.is_empty() {
            return None;
        }
        let headings: Vec<&str> = self.columns.iter().map(|column| column.heading()).collect();
        let header = format!("| scenario | {} |\n|{}", headings.join(" | "), "---|".repeat(headings.len() + 1));
        Some(format!("## {}\n\n{}\n\n{header}\n{}", self.heading, self.prose, rows.concat()))
    }
}

pub fn format_sections(sections: &[Section<'_>], releases: &[Release]) -> String {
    sections.iter().filter_map(|section| section.format(releases)).collect::<Vec<_>>().join("\n")
}
