//! `report`: how the releases of a period went.

use anyhow::{Result, ensure};
use clap::Args;
use clap_complete::engine::ArgValueCandidates;
use crds::{ClusterSelector, ReleaseCounts, ReleaseReport, Seconds, parse_selector};
use jiff::Timestamp;

use super::runs::format_gaps;
use crate::arguments::{Connection, ControllerOptions, Format, parse_rollout_name, rollout_names};
use crate::namespaces::Namespaces;
use crate::port_forward::connect_to_controller;
use crate::time::format_remaining;
use crate::{controller, output};

/// Column headers. The first is replaced with what the rows are grouped by.
const HEADER: [&str; 10] = [
    "",
    "RELEASES",
    "SUCCEEDED",
    "STOPPED",
    "SUPERSEDED",
    "IN-PROGRESS",
    "FALSE-ALARMS",
    "MISSES",
    "ON-HOLD",
    "MEDIAN-TO-PROD",
];

/// Summarize past releases by rollout, namespace or label
///
/// Counts the releases that started in a period, including those of deleted rollouts. Takeovers are not releases, and a
/// retry belongs to the release that it repeats. A likely false alarm is a rollback by the gate whose retry passed. A
/// likely miss is a success that a user rolled back or undid.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  # Summarize the last 30 days by the rollouts' label team
  kubectl clusterrollout report --by team

  # Summarize the last week of the rollouts in namespace shop
  kubectl clusterrollout report --since 7d -n shop")]
pub(crate) struct ReportArguments {
    /// Names of the rollouts, which may have been deleted. Defaults to all that you may see
    #[arg(value_name = "NAME", value_parser = parse_rollout_name, add = ArgValueCandidates::new(rollout_names))]
    pub names: Vec<String>,
    /// Count the releases that started within this period, such as 12h, 7d or 365d
    #[arg(long, value_name = "DURATION", default_value = "30d")]
    pub since: Seconds,
    /// What each row stands for: rollout, namespace, or the key of a label of the rollouts, such as team
    #[arg(long, value_name = "GROUP", default_value = "rollout")]
    pub by: String,
    /// Select rollouts by label, such as team=shop
    #[arg(short = 'l', long, value_parser = parse_selector, conflicts_with = "names")]
    pub selector: Option<ClusterSelector>,
    #[command(flatten)]
    pub namespaces: Namespaces,
    #[command(flatten)]
    pub controller: ControllerOptions,
    #[arg(short, long, value_enum, default_value_t)]
    pub output: Format,
}

/// Prints the report. The reasons why it may be incomplete go to standard error.
pub(crate) async fn run(connection: &Connection, arguments: &ReportArguments) -> Result<()> {
    ensure!(arguments.since.0 > 0, "--since must be a positive duration, such as 30d");
    let address = connect_to_controller(connection, &arguments.controller).await?;
    let report = controller::get_report(&address.url, &build_query(arguments)).await?;
    match arguments.output {
        Format::Json | Format::Yaml => output::print(&report, arguments.output)?,
        Format::Table if report.rows.is_empty() => println!("No releases found in the last {}.", arguments.since),
        Format::Table => print!("{}", format_table(&report)),
    }
    let gaps = format_gaps(&report.gaps, Timestamp::now());
    for warning in gaps.lines().chain(report.warnings.iter().map(String::as_str)) {
        eprintln!("Warning: {}", output::sanitize_line(warning));
    }
    if is_label_missing(&report) {
        let keys: Vec<String> = report.label_keys.iter().map(|key| output::sanitize_line(key)).collect();
        eprintln!("Warning: No release has the label {}. Labels found: {}", arguments.by, output::format_names(&keys));
    }
    Ok(())
}

fn build_query(arguments: &ReportArguments) -> String {
    let mut query = form_urlencoded::Serializer::new(String::new());
    query.append_pair("sinceSeconds", &u32::try_from(arguments.since.0).unwrap_or(u32::MAX).to_string());
    query.append_pair("by", &arguments.by);
    query.append_pair("rollout", &arguments.names.join(","));
    query.append_pair("namespace", &arguments.namespaces.namespaces.join(","));
    if let Some(selector) = &arguments.selector {
        query.append_pair("selector", &selector.to_string());
    }
    query.finish()
}

/// Returns whether the report is grouped by a label that no release has, as after a typo.
fn is_label_missing(report: &ReleaseReport) -> bool {
    report.by != "namespace" && matches!(report.rows.as_slice(), [only] if only.name.is_empty())
}

fn format_table(report: &ReleaseReport) -> String {
    let mut header = HEADER.map(str::to_owned);
    header[0] = report.by.to_uppercase();
    let mut lines = vec![header];
    for row in &report.rows {
        lines.push(format_row(if row.name.is_empty() { "<none>" } else { &row.name }, &row.counts));
    }
    lines.push(format_row("TOTAL", &report.total));
    output::align_columns(&lines, &[])
}

fn format_row(name: &str, counts: &ReleaseCounts) -> [String; 10] {
    [
        name.to_owned(),
        counts.releases.to_string(),
        counts.succeeded.to_string(),
        format_stops(counts),
        counts.superseded.to_string(),
        counts.in_progress.to_string(),
        counts.likely_false_alarms.to_string(),
        counts.likely_misses.to_string(),
        format_remaining(counts.held_seconds),
        counts.median_seconds_to_production.map_or_else(|| "-".to_owned(), format_remaining),
    ]
}

/// Formats the stopped releases, for example "3 (prod: 1, staging: 2)".
fn format_stops(counts: &ReleaseCounts) -> String {
    let mut places: Vec<String> =
        counts.stopped_by_stage.iter().map(|(stage, count)| format!("{stage}: {count}")).collect();
    if counts.stopped_after_success > 0 {
        places.push(format!("after success: {}", counts.stopped_after_success));
    }
    if places.is_empty() { counts.stopped.to_string() } else { format!("{} ({})", counts.stopped, places.join(", ")) }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use crds::{HistoryGaps, ReportRow};

    use super::*;

    #[test]
    fn table_has_the_stages_a_row_without_the_label_and_a_total() {
        let counts = ReleaseCounts {
            releases: 3,
            stopped: 2,
            stopped_by_stage: [("prod".to_owned(), 1)].into(),
            stopped_after_success: 1,
            held_seconds: 330,
            ..ReleaseCounts::default()
        };
        let report = ReleaseReport {
            since: crds::time_from_millis(0),
            by: "team".to_owned(),
            rows: vec![ReportRow { name: String::new(), counts: counts.clone() }],
            total: ReleaseCounts { median_seconds_to_production: Some(90), ..counts },
            label_keys: BTreeSet::new(),
            warnings: Vec::new(),
            gaps: HistoryGaps::default(),
        };
        let table = format_table(&report);
        let lines: Vec<String> =
            table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
        assert!(lines[0].starts_with("TEAM RELEASES SUCCEEDED STOPPED "), "{table}");
        assert_eq!(lines[1], "<none> 3 0 2 (prod: 1, after success: 1) 0 0 0 0 5m30s -");
        assert_eq!(lines[2], "TOTAL 3 0 2 (prod: 1, after success: 1) 0 0 0 0 5m30s 90s");
        assert!(is_label_missing(&report));
    }
}
