//! Formats a report for a terminal. The page of `--html` has the same cells.

use anyhow::{Context as _, Result};
use crds::Seconds;
use replay::{ReplayedRelease, Report, Verdict, WorkloadSummary};
use rollout_core::{Timestamp, format_rate};
use serde_json::json;

use super::summary::{has_several_namespaces, name_workload, seconds_until, summarize};
use crate::output::{align_columns, format_names, sanitize_line, wrap};
use crate::time::format_remaining;

pub(super) const WORKLOAD_HEADER: [&str; 10] = [
    "NAMESPACE",
    "WORKLOAD",
    "RELEASES",
    "PASS",
    "HOLD",
    "ROLL BACK",
    "NOT JUDGED",
    "YOU REVERTED",
    "USUAL RATE",
    "ADVICE",
];
const RELEASE_HEADER: [&str; 8] =
    ["NAMESPACE", "STARTED", "VERSION", "CLUSTERS", "VERDICT", "AFTER", "YOU REVERTED", "EVIDENCE"];

/// Formats the workloads, optionally their releases, the comparison with the team's reverts, the advice and the notes.
pub(super) fn format_report(report: &Report, lists_releases: bool) -> Result<String> {
    let mut sections = vec![format_table(WORKLOAD_HEADER, list_workload_rows(report), &["NAMESPACE", "NOT JUDGED"])];
    if lists_releases {
        let shows_namespace = has_several_namespaces(report);
        let rows = report.releases.iter().map(|release| format_release(release, shows_namespace)).collect();
        sections.push(format_table(RELEASE_HEADER, rows, &["NAMESPACE"]));
    }
    sections.extend(summarize(report).iter().map(|paragraph| wrap("", paragraph)));
    for (title, yaml) in list_advice(report)? {
        sections.push(format!("# {}\n{yaml}", sanitize_line(&title)));
    }
    sections.push(report.notes.iter().map(|note| wrap("Note: ", note)).collect());
    let needs_reason = |one: &ReplayedRelease| one.verdict != Verdict::Pass && one.reverted_at.is_none();
    if !lists_releases && report.releases.iter().any(needs_reason) {
        sections.push("For the evidence of each release, name its workload after `replay`.\n".to_owned());
    }
    sections.retain(|section| !section.is_empty());
    Ok(sections.join("\n"))
}

fn format_table<const COLUMNS: usize>(
    header: [&str; COLUMNS],
    mut rows: Vec<[String; COLUMNS]>,
    optional: &[&str],
) -> String {
    if rows.is_empty() {
        return String::new();
    }
    rows.insert(0, header.map(str::to_owned));
    align_columns(&rows, optional)
}

/// Returns the cells of the workloads that have releases. A column that says nothing has only empty cells.
pub(super) fn list_workload_rows(report: &Report) -> Vec<[String; 10]> {
    let shows_namespace = has_several_namespaces(report);
    let shows_not_judged = report.workloads.iter().any(|workload| workload.not_judged > 0);
    let format_row = |workload: &WorkloadSummary| {
        [
            if shows_namespace { workload.namespace.clone() } else { String::new() },
            workload.workload.clone(),
            workload.releases.to_string(),
            workload.pass.to_string(),
            workload.hold.to_string(),
            workload.roll_back.to_string(),
            if shows_not_judged { workload.not_judged.to_string() } else { String::new() },
            workload.reverted.to_string(),
            workload.usual_rate.map_or_else(|| "-".to_owned(), format_rate),
            workload.advice.summary.clone(),
        ]
    };
    report.workloads.iter().filter(|workload| workload.releases > 0).map(format_row).collect()
}

fn format_release(release: &ReplayedRelease, shows_namespace: bool) -> [String; 8] {
    [
        if shows_namespace { release.namespace.clone() } else { String::new() },
        format_time(release.started_at),
        release.version.clone(),
        format_names(&release.clusters),
        name_verdict(release.verdict).to_owned(),
        Seconds(seconds_until(release, release.decided_at)).to_string(),
        format_revert(release).unwrap_or_else(|| "-".to_owned()),
        release.evidence.clone(),
    ]
}

pub(super) fn format_time(time: Timestamp) -> String {
    time.to_time().0.to_string()
}

/// Says when the team reverted a release, as in "after 41m".
pub(super) fn format_revert(release: &ReplayedRelease) -> Option<String> {
    release.reverted_at.map(|time| format!("after {}", format_remaining(seconds_until(release, time))))
}

pub(super) fn name_verdict(verdict: Verdict) -> &'static str {
    match verdict {
        Verdict::Pass => "Pass",
        Verdict::Hold => "Hold",
        Verdict::RollBack => "Roll back",
        Verdict::NotJudged => "Not judged",
    }
}

/// Returns a title and the YAML to paste for each workload whose gate should change.
pub(super) fn list_advice(report: &Report) -> Result<Vec<(String, String)>> {
    let mut advice = Vec::new();
    for workload in &report.workloads {
        let Some(analysis) = &workload.advice.analysis else { continue };
        let yaml = crds::yaml::to_string(&json!({"spec": {"analysis": analysis}}))
            .context("failed to serialize the advice")?;
        advice.push((format!("Merge into the rollout of {}:", name_workload(report, workload)), yaml));
    }
    Ok(advice)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::replay::testing::{kept, report};

    #[test]
    fn summary_has_the_table_the_reverts_the_advice_and_the_notes() {
        let expected = r#"WORKLOAD   RELEASES   PASS   HOLD   ROLL BACK   YOU REVERTED   USUAL RATE   ADVICE
cart       14         12     0      2           2              99.96%       defaults fit
reco       9          0      9      0           0              99.05%       set minimum: "98.5%" (then 9 of 9 pass)

No release in this period: redis.

You reverted 2 releases, after 41 and 63 minutes. The gate would have stopped both within 2 minutes, before 96% of their 18,400 failed requests.

# Merge into the rollout of reco:
spec:
  analysis:
    successRate:
      minRequests: 20

Note: Pod canaries are not replayed.
"#;
        assert_eq!(format_report(&report(), false).unwrap(), expected);
    }

    #[test]
    fn namespaces_and_releases_without_a_verdict_get_a_column_if_there_are_any() {
        let mut report = report();
        report.workloads[0].not_judged = 1;
        report.workloads[1].namespace = "data".to_owned();
        let text = format_report(&report, false).unwrap();
        assert!(
            text.starts_with("NAMESPACE   WORKLOAD   RELEASES   PASS   HOLD   ROLL BACK   NOT JUDGED   YOU"),
            "{text}"
        );
        assert!(text.contains("No release in this period: data/redis.") && text.contains("of shop/reco:"), "{text}");
    }

    #[test]
    fn stopped_release_that_was_not_reverted_points_to_its_evidence() {
        let report = Report { releases: vec![kept(Verdict::Hold)], ..report() };
        let hints =
            [false, true].map(|is_named| format_report(&report, is_named).unwrap().contains("name its workload"));
        assert_eq!(hints, [true, false]);
    }

    #[test]
    fn named_workload_lists_its_releases() {
        let mut report = report();
        report.releases[1] = ReplayedRelease { evidence: "a gap\nof 5m".to_owned(), ..kept(Verdict::NotJudged) };
        let expected = "
STARTED                VERSION   CLUSTERS   VERDICT      AFTER   YOU REVERTED   EVIDENCE
2026-01-01T00:00:00Z   v2        eu, us     Roll back    90s     after 41m      the evidence
2026-01-01T00:00:00Z   v2        eu, us     Not judged   90s     -              a gap of 5m
";
        let text = format_report(&report, true).unwrap();
        assert!(text.contains(expected), "{text}");
    }
}
