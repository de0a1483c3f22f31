//! Formats a report as one self-contained page, with the scripts and styles of the dashboard.
//!
//! Names and evidence come from label values, which anyone who exports a metric can choose. They pass through [`escape`] (rule 99).

use std::ops::Range;

use anyhow::Result;
use crds::Seconds;
use replay::{ReplayedRelease, Report, Verdict};
use rollout_core::Timestamp;
use serde_json::json;

use super::summary::{has_several_namespaces, seconds_until, summarize};
use super::tables::{WORKLOAD_HEADER, format_revert, format_time, list_advice, list_workload_rows, name_verdict};
use crate::stdio;

macro_rules! dashboard_file {
    ($name:literal) => {
        include_str!(concat!("../../../../global-controller/src/server/dashboard/", $name))
    };
}

const STYLES: [&str; 2] = [dashboard_file!("vendor/uPlot.min.css"), dashboard_file!("style.css")];
/// The modules of the page, each after those that it imports.
const MODULES: [&str; 3] = [dashboard_file!("common.js"), dashboard_file!("chart.js"), dashboard_file!("replay.js")];
/// A later revert is not marked in a chart, because it would squeeze the measurements into a few pixels.
const MAX_MARKED_REVERT_SECONDS: i64 = 2 * 3_600;

/// Returns the page for the report of a period.
pub(super) fn render_page(report: &Report, period: &Range<Timestamp>) -> Result<String> {
    let summary = render_workloads(report) + &render_all("p", &summarize(report));
    let advice: Vec<String> = list_advice(report)?.iter().map(|(title, yaml)| render_advice(title, yaml)).collect();
    let shows_namespace = has_several_namespaces(report);
    let releases = report.releases.iter().rev().map(|release| render_release(release, shows_namespace));
    let sections = [
        render_section("Summary", &summary),
        render_section("Advice", &advice.concat()),
        render_section("Notes", &render_all("p", &report.notes)),
        render_section("Releases, newest first", &releases.collect::<String>()),
    ];
    Ok(format!(
        include_str!("page.html"),
        styles = STYLES.join("\n"),
        since = format_time(period.start),
        until = format_time(period.end),
        sections = sections.concat(),
        uplot_license = dashboard_file!("vendor/uPlot.LICENSE"),
        uplot = dashboard_file!("vendor/uPlot.iife.min.js"),
        modules = MODULES.map(remove_imports).concat(),
    ))
}

/// Removes the import statements of a module. A page on disk cannot import, so all modules share one scope.
fn remove_imports(module: &str) -> String {
    let mut kept = String::new();
    let mut is_import = false;
    for line in module.split_inclusive('\n') {
        is_import |= line.starts_with("import ");
        if !is_import {
            kept.push_str(line);
        }
        is_import &= !line.trim_end().ends_with(';');
    }
    kept
}

/// Escapes text for the content of an element.
fn escape(text: &str) -> String {
    stdio::escape(text).replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

/// Returns one element for each text.
fn render_all(tag: &str, texts: &[impl AsRef<str>]) -> String {
    texts.iter().map(|text| format!("<{tag}>{}</{tag}>", escape(text.as_ref()))).collect::<Vec<_>>().concat()
}

fn render_section(title: &str, content: &str) -> String {
    if content.is_empty() { String::new() } else { format!("<section><h2>{title}</h2>\n{content}</section>\n") }
}

fn render_workloads(report: &Report) -> String {
    let rows = list_workload_rows(report);
    if rows.is_empty() {
        return String::new();
    }
    let columns: Vec<usize> =
        (0..WORKLOAD_HEADER.len()).filter(|column| rows.iter().any(|row| !row[*column].is_empty())).collect();
    let head = render_all("th", &columns.iter().map(|column| WORKLOAD_HEADER[*column]).collect::<Vec<_>>());
    let cells =
        rows.iter().map(|row| render_all("td", &columns.iter().map(|column| &row[*column]).collect::<Vec<_>>()));
    let body = cells.collect::<Vec<_>>().join("</tr>\n<tr>");
    format!(
        r#"<div class="scroll" tabindex="0" role="region" aria-label="Verdicts by workload"><table>
<thead><tr>{head}</tr></thead><tbody><tr>{body}</tr></tbody></table></div>"#
    )
}

fn render_advice(title: &str, yaml: &str) -> String {
    format!(r#"<p>{}</p><div class="snippet"><pre><code>{}</code></pre></div>"#, escape(title), escape(yaml))
}

fn render_release(release: &ReplayedRelease, shows_namespace: bool) -> String {
    let (tone, icon) = match release.verdict {
        Verdict::Pass => ("good", '✓'),
        Verdict::Hold => ("person", '⚑'),
        Verdict::RollBack => ("bad", '↩'),
        Verdict::NotJudged => ("neutral", '?'),
    };
    let verdict = name_verdict(release.verdict);
    let namespace = if shows_namespace { format!("{}/", release.namespace) } else { String::new() };
    let title = escape(&format!("{namespace}{} {}", release.workload, release.version));
    let started = format_time(release.started_at);
    let revert = format_revert(release).map(|after| format!(" <b>You reverted it {after}</b>")).unwrap_or_default();
    let facts = [
        ("Time to the verdict", Seconds(seconds_until(release, release.decided_at)).to_string()),
        ("Clusters", release.clusters.join(", ")),
        ("Images", release.images.join(", ")),
    ];
    let facts = facts.iter().filter(|(_, value)| !value.is_empty());
    let facts: Vec<String> =
        facts.map(|(name, value)| format!("<div><dt>{name}</dt><dd>{}</dd></div>", escape(value))).collect();
    format!(
        r#"<details class="replayed"><summary><span class="phase tone-{tone}"><span aria-hidden="true">{icon}</span> {verdict}</span>
<b>{title}</b> <time class="muted">{started}</time>{revert}</summary>
<p>{}</p><dl class="facts">{}</dl>{}</details>
"#,
        escape(&release.evidence),
        facts.concat(),
        render_chart_data(release),
    )
}

/// Returns the place for the charts of a release, and the argument of `drawCharts` that `replay.js` reads.
fn render_chart_data(release: &ReplayedRelease) -> String {
    if release.rounds.is_empty() {
        return String::new();
    }
    let reverted_at = release.reverted_at.filter(|time| seconds_until(release, *time) <= MAX_MARKED_REVERT_SECONDS);
    let mut marks = vec![(release.started_at, "update"), (release.decided_at, "verdict")];
    marks.extend(reverted_at.map(|time| (time, "your revert")));
    marks.sort_unstable();
    let run = json!({
        "rounds": crds::judge_rounds(&release.rounds),
        "marks": marks.iter().map(|(at, label)| json!({"at": at.as_millis(), "label": label})).collect::<Vec<_>>(),
        "version": release.version,
        "isRolledBack": release.verdict == Verdict::RollBack,
    });
    // Without `<`, no string can end the element or start a comment.
    let data = stdio::escape(&run.to_string()).replace('<', "\\u003c");
    format!(r#"<div class="charts"></div><script type="application/json">{data}</script>"#)
}

#[cfg(test)]
mod tests {
    use crds::{MeasurementRound, MetricRound};

    use super::*;
    use crate::commands::replay::testing::report;

    const HOSTILE: &str = "</script><!--<img src=x>";

    fn render(report: &Report) -> String {
        render_page(report, &(Timestamp::EPOCH..Timestamp::from_secs(60))).unwrap()
    }

    #[test]
    fn rule_99_label_values_stay_text_in_the_page() {
        let mut report = report();
        let hostile = || HOSTILE.to_owned();
        report.notes.push(hostile());
        report.workloads[2].workload = hostile();
        report.workloads[1].namespace = hostile();
        let metric = MetricRound { members: [(hostile(), 1.0)].into(), ..MetricRound::default() };
        report.releases[0] = ReplayedRelease {
            namespace: hostile(),
            workload: hostile(),
            version: hostile(),
            images: vec![hostile()],
            clusters: vec![hostile()],
            evidence: hostile(),
            rounds: vec![MeasurementRound { metrics: [(hostile(), metric)].into(), ..MeasurementRound::default() }],
            ..report.releases[0].clone()
        };
        let page = render(&report);
        assert!(!page.contains("<!--") && !page.contains("<img"));
        assert_eq!(page.matches("</script").count(), 3);
        let (_, rest) = page.split_once(r#"<script type="application/json">"#).unwrap();
        let run: serde_json::Value = serde_json::from_str(rest.split_once("</script>").unwrap().0).unwrap();
        assert_eq!(run["version"], HOSTILE);
        assert_eq!([0, 1, 2].map(|index| run["marks"][index]["label"].clone()), ["update", "verdict", "your revert"]);
    }

    #[test]
    fn page_has_the_summary_and_every_module_that_its_scripts_import() {
        let page = render(&report());
        for expected in
            ["<td>99.96%</td>", "You reverted 2 releases", "minRequests: 20", "Permission is hereby granted"]
        {
            assert!(page.contains(expected), "{expected}");
        }
        assert!(!page.contains("NAMESPACE") && !page.contains("\nimport "));
        let imported = MODULES.iter().flat_map(|module| module.split(" from \"./").skip(1));
        let imported: Vec<_> = imported.filter_map(|rest| rest.split('"').next()).collect();
        assert_eq!(imported, ["common.js", "chart.js"]);
    }
}
