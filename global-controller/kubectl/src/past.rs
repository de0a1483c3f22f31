//! Runs that lie further back than a rollout remembers, and one run with all that happened in it.

use std::fmt::Write as _;

use anyhow::{Result, anyhow};
use crds::{PastLimits, RolloutHistory, RunList, RunOutcome, RunRecord, RunStory};
use jiff::Timestamp;

use crate::arguments::Format;
use crate::controller;
use crate::output;

/// Columns of the table of runs.
const HEADER: [&str; 6] = ["RUN", "OUTCOME", "STARTED", "FINISHED", "PAYLOAD", "REASON"];

/// Prints every run of a rollout that is still known, the latest first, also when the rollout is gone.
pub(crate) async fn print_all(controller: &str, name: &str, format: Format) -> Result<()> {
    // One that is under way is not among those of the past. A rollout that is gone has none.
    let history = controller::history(controller, name).await.ok();
    let mut all = RunList { runs: history.iter().flat_map(under_way).collect(), ..RunList::default() };
    loop {
        let page = controller::runs(controller, name, all.next.as_deref()).await?;
        all.runs.extend(page.runs);
        (all.next, all.limits) = (page.next, page.limits);
        if all.next.is_none() {
            break;
        }
    }
    match format {
        Format::Table if all.runs.is_empty() => println!("no run of {name} is known"),
        Format::Table => output::show(&(table(&all.runs) + &lacking(&all.limits))),
        Format::Json | Format::Yaml => output::print(&all, format)?,
    }
    Ok(())
}

fn under_way(history: &RolloutHistory) -> impl Iterator<Item = RunRecord> {
    let open = history.runs.iter().rev().filter(|run| run.outcome.is_none());
    open.map(|run| RunRecord {
        rollout: history.rollout.clone(),
        uid: history.uid.clone(),
        payload: history.payloads.get(&run.revision).map(output::content).into_iter().collect(),
        run: run.clone(),
        members: 0,
    })
}

/// Prints one run: what was decided in it, when and why, and what its gates measured.
pub(crate) async fn print_run(controller: &str, name: &str, number: i64, format: Format) -> Result<()> {
    let uid = uid_of(controller, name, number).await?;
    let story = controller::story(controller, &uid, number).await?;
    match format {
        Format::Table => output::show(&text(&story)),
        Format::Json | Format::Yaml => output::print(&story, format)?,
    }
    Ok(())
}

/// The uid of the rollout that had this run: the present one of that name, or the latest that is gone.
async fn uid_of(controller: &str, name: &str, number: i64) -> Result<String> {
    if let Ok(history) = controller::history(controller, name).await
        && history.runs.iter().any(|run| run.run == number)
    {
        return Ok(history.uid);
    }
    let mut next = None;
    loop {
        let page = controller::runs(controller, name, next.as_deref()).await?;
        if let Some(found) = page.runs.into_iter().find(|record| record.run.run == number) {
            return Ok(found.uid);
        }
        next = page.next;
        if next.is_none() {
            return Err(anyhow!("nobody knows a run {number} of {name} any more"));
        }
    }
}

fn table(runs: &[RunRecord]) -> String {
    let mut lines = vec![HEADER.map(str::to_owned)];
    lines.extend(runs.iter().map(|RunRecord { run, payload, .. }| {
        [
            run.run.to_string(),
            run.outcome.map_or("under way", RunOutcome::as_str).to_owned(),
            run.started_at.0.to_string(),
            run.finished_at.as_ref().map_or_else(|| "-".to_owned(), |at| at.0.to_string()),
            payload.join(","),
            run.reason.clone(),
        ]
    }));
    output::aligned(&lines)
}

fn lacking(limits: &PastLimits) -> String {
    let mut text = String::new();
    if let Some(until) = &limits.gone_until {
        // Writing to a String cannot fail.
        let _ = writeln!(text, "what ended before {} was let go: {}", until.0, limits.gone_because);
    }
    if limits.missing_files > 0 {
        let _ = writeln!(text, "some may be missing: this controller still fetches {} files", limits.missing_files);
    }
    text
}

fn text(story: &RunStory) -> String {
    let RunStory { record: RunRecord { rollout, run, payload, .. }, decisions, rounds, limits, trace_id } = story;
    let outcome = run.outcome.map_or("under way", RunOutcome::as_str);
    let mut text = format!("{rollout}, run {}: {outcome}, started {}\n", run.run, run.started_at.0);
    // Writing to a String cannot fail.
    let mut line = |words: &str| {
        let _ = writeln!(text, "{words}");
    };
    for what in payload {
        line(&format!("  {what}"));
    }
    if !run.reason.is_empty() {
        line(&format!("  {}", output::on_a_line(&run.reason)));
    }
    if !trace_id.is_empty() {
        line(&format!("  trace {trace_id}"));
    }
    for decision in decisions {
        let at = Timestamp::from_millisecond(decision.at).map_or_else(|_| decision.at.to_string(), |at| at.to_string());
        for event in &decision.events {
            line(&format!("{at:<24}  {:<18}  {}", event.reason, output::on_a_line(&event.message)));
        }
    }
    let metrics = rounds.iter().flat_map(|round| round.metrics.keys()).collect::<std::collections::BTreeSet<_>>();
    for metric in metrics {
        let measured: Vec<_> = rounds.iter().filter_map(|round| round.metrics.get(metric)).collect();
        let failed = measured.iter().filter(|one| one.failed > 0).count();
        let lowest = measured.iter().filter_map(|one| Some(one.spread?[0])).fold(f64::INFINITY, f64::min);
        let highest = measured.iter().filter_map(|one| Some(one.spread?[2])).fold(f64::NEG_INFINITY, f64::max);
        let between = if lowest <= highest { format!(", from {lowest:.4} to {highest:.4}") } else { String::new() };
        line(&format!("measured {metric}: {} rounds, {failed} with a failure{between}", measured.len()));
    }
    text + &lacking(limits)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_run_is_told_in_the_order_in_which_it_happened() {
        let event = |reason: &str| json!({"kind": "Normal", "reason": reason, "message": "in\nwords"});
        let decision = |number: i64, reason: &str| {
            json!({"number": number, "at": 1_767_225_600_000_i64 + number, "by": "controller-1", "term": 1,
                   "rollout": "checkout", "run": 2, "commands": [], "events": [event(reason)]})
        };
        let measured =
            |low: f64, failed: i32| json!({"passed": 1, "failed": failed, "unknown": 0, "spread": [low, 0.99, 1.0]});
        let story: RunStory = serde_json::from_value(json!({
            "rollout": "checkout", "uid": "u", "run": 2, "revision": "7a", "startedAt": "2026-01-01T00:00:00Z",
            "outcome": "RolledBack", "reason": "too bad", "payload": ["app=shop:v2"],
            "decisions": [decision(1, "RunStarted"), decision(2, "RolledBack")],
            "rounds": [{"at": 1, "step": 1, "metrics": {"errors": measured(0.98, 0)}},
                       {"at": 2, "step": 1, "metrics": {"errors": measured(0.9, 1)}}],
            "missingFiles": 0, "goneUntil": "2025-01-01T00:00:00Z", "goneBecause": "it was too old",
        }))
        .unwrap();
        assert_eq!(
            text(&story),
            "checkout, run 2: RolledBack, started 2026-01-01T00:00:00Z\n  app=shop:v2\n  too bad\n\
             2026-01-01T00:00:00.001Z  RunStarted          in words\n\
             2026-01-01T00:00:00.002Z  RolledBack          in words\n\
             measured errors: 2 rounds, 1 with a failure, from 0.9000 to 1.0000\n\
             what ended before 2025-01-01T00:00:00Z was let go: it was too old\n"
        );
    }
}
