//! `history --all` and `history --run`: archived runs and the details of one run.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use anyhow::{Result, anyhow};
use crds::{
    HistoryGaps, MetricRound, MetricUnit, PodEvidence, RolloutHistory, RunDetails, RunList, RunOutcome, RunRecord,
    Seconds, Verdict,
};
use jiff::Timestamp;

use crate::arguments::Format;
use crate::output::wrap;
use crate::time::{format_age, format_relative};
use crate::{controller, output};

/// The maximum number of results that are listed for a Job or web check.
const MAX_CHECKS: usize = 10;
/// The maximum number of clusters that are named for a metric.
const MAX_CLUSTERS: usize = 5;

/// The indentation of the lines below an event or a check.
const INDENT: &str = "          ";

/// How to print one run.
#[derive(Clone, Copy)]
pub(crate) struct RunOutput {
    pub format: Format,
    /// Whether to print the queries of failed metrics.
    pub verbose: bool,
}

/// Column headers of the run table.
const HEADER: [&str; 9] =
    ["RUN", "VERSION", "REVISION", "OUTCOME", "STARTED", "FINISHED", "PAYLOAD", "EXPEDITED-BY", "REASON"];

/// Prints all retained runs of a rollout, newest first, even if the rollout was deleted.
pub(crate) async fn print_all(controller_url: &str, name: &str, format: Format) -> Result<()> {
    // The controller's list contains only finished runs, so the run in progress is taken from the rollout's history.
    // That request fails for a deleted rollout, which has no run in progress.
    let history = controller::get_history(controller_url, name).await.ok();
    let mut all_runs = RunList { runs: history.iter().flat_map(runs_in_progress).collect(), ..RunList::default() };
    loop {
        let page = controller::list_runs(controller_url, name, all_runs.next.as_deref()).await?;
        all_runs.runs.extend(page.runs);
        all_runs.next = page.next;
        all_runs.gaps = page.gaps;
        if all_runs.next.is_none() {
            break;
        }
    }
    let now = Timestamp::now();
    match format {
        Format::Table if all_runs.runs.is_empty() => println!("No runs found for rollout {name}."),
        Format::Table => {
            print!("{}{}", format_table(&all_runs.runs, now), format_gaps(&all_runs.gaps, now));
        }
        Format::Json | Format::Yaml => output::print(&all_runs, format)?,
    }
    Ok(())
}

fn runs_in_progress(history: &RolloutHistory) -> impl Iterator<Item = RunRecord> {
    let unfinished = history.runs.iter().rev().filter(|run| run.outcome.is_none());
    unfinished.map(|run| RunRecord {
        rollout: history.rollout.clone(),
        uid: history.uid.clone(),
        payload: history.payloads.get(&run.revision).map(output::format_payload).into_iter().collect(),
        scopes: history.payloads.get(&run.revision).map(crds::Scopes::from_payload).unwrap_or_default(),
        run: run.clone(),
        members: 0,
        labels: std::collections::BTreeMap::new(),
        facts: None,
    })
}

/// Prints one run with its events and a summary of its gate measurements.
pub(crate) async fn print_run(controller_url: &str, name: &str, number: i64, options: RunOutput) -> Result<()> {
    let format = options.format;
    let uid = find_rollout_uid(controller_url, name, number).await?;
    let details = controller::get_run(controller_url, &uid, number).await?;
    match format {
        Format::Table => print!("{}", format_details(&details, options, Timestamp::now())),
        Format::Json | Format::Yaml => output::print(&details, format)?,
    }
    Ok(())
}

/// Returns the UID of the rollout that had this run: the current rollout with this name, or else the most recently
/// deleted one.
async fn find_rollout_uid(controller_url: &str, name: &str, number: i64) -> Result<String> {
    if let Ok(history) = controller::get_history(controller_url, name).await
        && history.runs.iter().any(|run| run.run == number)
    {
        return Ok(history.uid);
    }
    let mut next = None;
    loop {
        let page = controller::list_runs(controller_url, name, next.as_deref()).await?;
        if let Some(record) = page.runs.into_iter().find(|record| record.run.run == number) {
            return Ok(record.uid);
        }
        next = page.next;
        if next.is_none() {
            return Err(anyhow!("run {number} of rollout {name} not found"));
        }
    }
}

fn format_table(runs: &[RunRecord], now: Timestamp) -> String {
    let mut lines = vec![HEADER.map(str::to_owned)];
    lines.extend(runs.iter().map(|RunRecord { run, payload, .. }| {
        [
            run.run.to_string(),
            run.info.version.clone(),
            run.revision.short().to_owned(),
            run.outcome.map_or("InProgress", RunOutcome::as_str).to_owned(),
            format_relative(run.started_at.0, now),
            run.finished_at.as_ref().map_or_else(|| "-".to_owned(), |at| format_relative(at.0, now)),
            payload.join(","),
            run.expedited_by.as_deref().map(output::sanitize_line).unwrap_or_default(),
            run.reason.clone(),
        ]
    }));
    output::align_columns(&lines, &["VERSION", "EXPEDITED-BY"])
}

/// Describes the missing history, with one line for each cause.
pub(super) fn format_gaps(gaps: &HistoryGaps, now: Timestamp) -> String {
    let mut text = String::new();
    if let Some(until) = &gaps.deleted_until {
        let age = format_age(now.as_second() - until.0.as_second());
        // Writing to a `String` cannot fail.
        let _ = writeln!(text, "History older than {age} was deleted because {}", gaps.deletion_reason);
    }
    if gaps.unreadable_records > 0 {
        let _ = writeln!(text, "History is incomplete: {} records cannot be read", gaps.unreadable_records);
    }
    if gaps.missing_files > 0 {
        let _ =
            writeln!(text, "History may be incomplete: the controller is still fetching {} files", gaps.missing_files);
    }
    text
}

fn format_details(details: &RunDetails, options: RunOutput, now: Timestamp) -> String {
    let RunDetails { record: RunRecord { rollout, run, payload, .. }, decisions, rounds, gaps, trace_id } = details;
    let outcome = run.outcome.map_or("InProgress", RunOutcome::as_str);
    // Print the exact time too, so that the user can correlate the run with logs. Events are shown as offsets from it.
    let started = run.started_at.0;
    let revision = run.revision.with_version(&run.info.version);
    let mut text = format!(
        "{rollout} {revision}, run {}: {outcome}, started {} ({started})\n",
        run.run,
        format_relative(started, now)
    );
    for item in payload {
        text += &wrap("  ", item);
    }
    if !run.reason.is_empty() {
        text += &wrap("  ", &run.reason);
    }
    if let Some(author) = &run.expedited_by {
        text += &wrap("  Expedited by ", author);
    }
    if !trace_id.is_empty() {
        text += &wrap("  Trace: ", trace_id);
    }
    for decision in decisions {
        let offset = Seconds((decision.at / 1_000 - started.as_second()).max(0));
        for event in &decision.events {
            text += &wrap(&format!("+{offset:<7}  {:<18}  ", event.reason), &event.message);
            text.extend(event.evidence.iter().map(|(cluster, evidence)| format_evidence(cluster, evidence)));
        }
    }
    // Stages can define different metrics with the same name.
    let metrics: BTreeSet<_> =
        rounds.iter().flat_map(|round| round.metrics.keys().map(move |metric| (&round.stage, metric))).collect();
    for (stage, metric) in metrics {
        let stage_rounds = rounds.iter().filter(|round| round.stage == *stage);
        let measurements: Vec<_> = stage_rounds.filter_map(|round| round.metrics.get(metric)).collect();
        let suffix = if stage.is_empty() { String::new() } else { format!(" (stage {stage})") };
        text += &format_metric(&format!("{metric}{suffix}"), &measurements, options);
    }
    text + &format_gaps(gaps, now)
}

fn format_metric(name: &str, measurements: &[&MetricRound], options: RunOutput) -> String {
    let failed_rounds = measurements.iter().filter(|round| round.failed > 0).count();
    let min_value = measurements.iter().filter_map(|round| Some(round.spread?[0])).fold(f64::INFINITY, f64::min);
    let max_value = measurements.iter().filter_map(|round| Some(round.spread?[2])).fold(f64::NEG_INFINITY, f64::max);
    let unit = measurements.iter().find_map(|round| round.unit);
    let [lowest, highest] = [min_value, max_value].map(|value| format_value(value, unit));
    let range = if min_value > max_value {
        String::new()
    } else if lowest == highest {
        format!(", value {lowest}")
    } else {
        format!(", range {lowest} to {highest}")
    };
    let baseline = measurements.iter().rev().find_map(|round| round.baseline);
    let baseline = baseline.map(|value| format!(", baseline {}", format_value(value, unit))).unwrap_or_default();
    let rounds = if measurements.len() == 1 { "1 round".to_owned() } else { format!("{} rounds", measurements.len()) };
    let mut text = format!("Metric {name}: {rounds}, {failed_rounds} failed{range}{baseline}\n");
    text += &format_clusters(measurements);
    match measurements.iter().rfind(|round| !round.queries.is_empty()) {
        // Queries are not wrapped, so that they can be copied.
        Some(round) if options.verbose => {
            text.extend(round.queries.iter().map(|query| format!("  Query: {}\n", output::sanitize_line(query))));
        }
        Some(_) => text += "  To print the queries that failed, add --verbose.\n",
        None => {}
    }
    // Failures, and the latest other result of each member.
    let checks = measurements.iter().flat_map(|round| &round.checks);
    let latest: BTreeMap<_, _> = checks.map(|check| ((check.verdict != Verdict::Fail, &check.member), check)).collect();
    let mut checks: Vec<_> = latest.into_values().collect();
    checks.sort_by_key(|check| check.verdict == Verdict::Pass);
    for check in checks.iter().take(MAX_CHECKS) {
        let cluster = check.member.as_ref().map(|member| format!(" on cluster {member}")).unwrap_or_default();
        text += &wrap("  ", &format!("{}{cluster}: {}", check.verdict.as_str(), check.detail));
        if let Some((member, evidence)) = check.member.as_ref().zip(check.evidence.as_ref()) {
            text += &format_evidence(member, evidence);
        }
    }
    text
}

/// Names the clusters that the values came from. Empty if the metric names none.
fn format_clusters(measurements: &[&MetricRound]) -> String {
    let known: BTreeSet<_> = measurements.iter().flat_map(|round| round.members.keys()).collect();
    let total = measurements.iter().map(|round| round.clusters).fold(known.len(), usize::max);
    let names: Vec<_> = known.into_iter().take(MAX_CLUSTERS).map(String::as_str).collect();
    match total - names.len() {
        _ if names.is_empty() => String::new(),
        0 => wrap("  Clusters: ", &names.join(", ")),
        more => wrap("  Clusters: ", &format!("{} and {more} more", names.join(", "))),
    }
}

/// Formats a measured value with its unit. A ratio is rounded down, so that a failing one never reads as its minimum.
fn format_value(value: f64, unit: Option<MetricUnit>) -> String {
    match unit {
        Some(MetricUnit::Ratio) => format!("{}%", (value * 1e4 + 1e-6).floor() / 100.0),
        Some(MetricUnit::Seconds) if value < 1.0 => format!("{}ms", (value * 1e4).round() / 10.0),
        Some(MetricUnit::Seconds) => format!("{}s", (value * 100.0).round() / 100.0),
        None => format!("{value:.4}"),
    }
}

fn format_evidence(cluster: &str, evidence: &PodEvidence) -> String {
    let PodEvidence { namespace, pod, container, exit_code, reason, events, log_lines, termination_message } = evidence;
    let mut summary = vec![format!("Pod {namespace}/{pod} on cluster {cluster}")];
    summary.extend(container.as_ref().map(|name| format!("container {name}")));
    summary.extend(exit_code.map(|code| format!("exit code {code}")));
    summary.extend(reason.clone());
    let field = |label: &str, value: &str| wrap(&format!("{INDENT}  {label}: "), value);
    let mut text = wrap(INDENT, &summary.join(", "));
    text.extend(events.iter().map(|event| field("Event", event)));
    text.extend(termination_message.iter().map(|message| field("Termination message", message)));
    match log_lines.as_deref() {
        None if exit_code.is_none() => {}
        None => {
            text +=
                &field("Logs not kept", "set failures.logLines in the member chart (agentless: remoteAgents.logLines)");
        }
        Some([]) => text += &field("No logs", "the log was empty, or the agent could not read pods/log"),
        Some(lines) => text.extend(lines.iter().map(|line| field("Log", line))),
    }
    text
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn evidence_has_the_log_or_names_its_setting() {
        let mut evidence = PodEvidence { exit_code: Some(2), ..PodEvidence::default() };
        assert!(format_evidence("east", &evidence).contains("failures.logLines"));
        evidence.log_lines = Some(vec!["no\ndatabase".to_owned()]);
        assert!(format_evidence("east", &evidence).ends_with("exit code 2\n            Log: no database\n"));
    }

    #[test]
    fn values_of_built_in_metrics_have_units() {
        for (unit, spread, expected) in [
            (MetricUnit::Ratio, [0.488_49; 3], "value 48.84%, baseline 99.77%"),
            (MetricUnit::Seconds, [0.046_71, 1.0, 2.5], "range 46.7ms to 2.5s, baseline 997.7ms"),
        ] {
            let round = MetricRound {
                unit: Some(unit),
                spread: Some(spread),
                baseline: Some(0.9977),
                ..MetricRound::default()
            };
            let text = format_metric("m", &[&round], RunOutput { format: Format::Table, verbose: false });
            assert_eq!(text, format!("Metric m: 1 round, 0 failed, {expected}\n"));
        }
    }

    #[test]
    fn metric_names_the_clusters_that_it_measured() {
        for (clusters, expected) in [(2, "  Clusters: east, west\n"), (200, "  Clusters: east, west and 198 more\n")] {
            let members = [("east".to_owned(), 1.0), ("west".to_owned(), 1.0)].into();
            assert_eq!(format_clusters(&[&MetricRound { members, clusters, ..MetricRound::default() }]), expected);
        }
    }

    #[test]
    fn failed_query_is_printed_on_request() {
        let round = MetricRound { queries: vec!["sum(up)".to_owned()], ..MetricRound::default() };
        for verbose in [false, true] {
            let text = format_metric("errors", &[&round], RunOutput { format: Format::Table, verbose });
            assert_eq!(text.contains("sum(up)"), verbose);
        }
    }

    #[test]
    fn run_details_are_printed_in_chronological_order() {
        let event = |reason: &str| json!({"kind": "Normal", "reason": reason, "message": "two\nlines"});
        let decision = |number: i64, reason: &str| {
            json!({"number": number, "at": 1_767_225_600_000_i64 + number * 65_000, "by": "controller-1", "term": 1,
                   "rollout": "checkout", "run": 2, "commands": [], "events": [event(reason)]})
        };
        let measured =
            |low: f64, failed: i32| json!({"passed": 1, "failed": failed, "unknown": 0, "spread": [low, 0.99, 1.0]});
        let details: RunDetails = serde_json::from_value(json!({
            "rollout": "checkout", "uid": "u", "run": 2, "revision": "7a", "version": "v2", "startedAt": "2026-01-01T00:00:00Z",
            "outcome": "RolledBack", "reason": "too bad", "payload": ["app=shop:v2"],
            "decisions": [decision(1, "RunStarted"), decision(2, "RolledBack")],
            "rounds": [{"at": 1, "step": 1, "metrics": {"errors": measured(0.98, 0)}},
                       {"at": 2, "step": 1, "metrics": {"errors": measured(0.9, 1)}}],
            "missingFiles": 0, "deletedUntil": "2025-01-01T00:00:00Z", "deletionReason": "it was too old",
        }))
        .unwrap();
        assert_eq!(
            format_details(
                &details,
                RunOutput { format: Format::Table, verbose: false },
                "2026-01-01T00:05:00Z".parse().unwrap()
            ),
            "checkout v2 (7a), run 2: RolledBack, started 5m ago (2026-01-01T00:00:00Z)\n  app=shop:v2\n  too bad\n\
             +65s      RunStarted          two lines\n\
             +2m10s    RolledBack          two lines\n\
             Metric errors: 2 rounds, 1 failed, range 0.9000 to 1.0000\n\
             History older than 365d was deleted because it was too old\n"
        );
    }
}
