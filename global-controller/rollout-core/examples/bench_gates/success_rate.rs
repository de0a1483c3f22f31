//! Compares the success rate test with a threshold on one-minute rates. Writes `success-rate.md` and its plot.

use std::fmt::Write as _;
use std::path::Path;

use crds::Verdict;

use crate::traffic::Random;
use crate::traffic::releases::{Outcome, Release};

/// Each rule's name and color, and the number of bad minutes at which a threshold rule fails.
const RULES: [(&str, &str, Option<usize>); 3] = [
    ("ClusterRollout", "#0072b2", None),
    ("first bad minute", "#d55e00", Some(1)),
    ("third bad minute", "#009e73", Some(3)),
];

fn simulate(release: Release) -> Vec<Outcome> {
    let mut random = Random(23);
    let runs = if release.pause_seconds > 3600 || release.clusters > 100 { 200 } else { 5000 };
    (0..runs).map(|_| release.simulate(&mut random)).collect()
}

#[allow(clippy::cast_precision_loss)] // A few thousand runs.
fn percent(outcomes: &[Outcome], counts: impl Fn(&Outcome) -> bool) -> f64 {
    100.0 * outcomes.iter().filter(|outcome| counts(outcome)).count() as f64 / outcomes.len() as f64
}

fn verdict_of(outcome: &Outcome, bad_minutes: Option<usize>) -> Verdict {
    bad_minutes
        .map_or(outcome.verdict, |limit| if outcome.bad_minutes >= limit { Verdict::Fail } else { Verdict::Pass })
}

/// Formats the share of `wrong` verdicts for each rule, and the time that the success rate test takes for a right one.
fn format_row(release: Release, wrong: Verdict) -> String {
    let Release { clusters, per_second, failure_rate, fails_from, pause_seconds, burst, is_scraped } = release;
    let conditions = [
        (fails_from > 0, format!(", from {fails_from}s on")),
        (pause_seconds > 300, format!(", for {}h", pause_seconds / 3600)),
        (burst > 1, format!(", bursts of {burst} errors")),
        (is_scraped, ", 30s scrapes".to_owned()),
    ];
    let conditions: String = conditions.into_iter().filter_map(|(applies, text)| applies.then_some(text)).collect();
    let outcomes = simulate(release);
    let shares = RULES.map(|(.., limit)| format!("{:.1}%", percent(&outcomes, |one| verdict_of(one, limit) == wrong)));
    let late = percent(&outcomes, |outcome| outcome.seconds > pause_seconds);
    let start = if wrong == Verdict::Fail { pause_seconds } else { fails_from };
    let mut seconds: Vec<u32> =
        outcomes.iter().filter(|one| one.verdict != wrong).map(|one| one.seconds.saturating_sub(start)).collect();
    seconds.sort_unstable();
    let times =
        [50, 95].map(|rank| seconds.get(seconds.len() * rank / 100).map_or("-".to_owned(), |time| format!("{time}s")));
    let rate = 100.0 * (1.0 - failure_rate);
    format!(
        "| {rate:.1}%{conditions} | {per_second} | {clusters} | {} | {late:.0}% | {} |\n",
        shares.join(" | "),
        times.join(", ")
    )
}

fn format_table(title: &str, time: &str, wrong: Verdict, releases: &[Release]) -> String {
    let rules = RULES.map(|(name, ..)| name).join(" | ");
    let rows: String = releases.iter().map(|release| format_row(*release, wrong)).collect();
    format!(
        "\n## {title}\n\n| success rate | requests/s | clusters | {rules} | outlasts the pause | {time} (median, p95) |\n|---|---|---|---|---|---|---|---|\n{rows}"
    )
}

/// Plots the share of releases that pass against their success rate, for 5 requests per second on 10 clusters.
fn plot() -> String {
    let mut svg =
        r##"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 640 310" font-family="sans-serif" font-size="13">
<rect width="640" height="310" fill="#fff"/>
<text x="60" y="22">Releases that pass: 10 clusters, 5 requests per second each</text>
<text x="335" y="298" text-anchor="middle">True success rate (dashed: the minimum)</text>
<path d="M335 50V250" stroke="#666" stroke-dasharray="4"/>
"##
        .to_owned();
    for tick in 0..=5 {
        let (x, y) = (60 + 110 * tick, 250 - 40 * tick);
        let _ = writeln!(
            svg,
            r##"<path d="M60 {y}H610" stroke="#ddd"/><text x="52" y="{y}" dy="4" text-anchor="end">{}%</text>"##,
            20 * tick
        );
        let _ =
            writeln!(svg, r#"<text x="{x}" y="272" text-anchor="middle">{:.1}%</text>"#, 99.0 + 0.2 * f64::from(tick));
    }
    let points: Vec<_> =
        (0..=20).map(|step| (step, simulate(Release::new(0.0005 * f64::from(20 - step), 5, 10)))).collect();
    for (y, (name, color, limit)) in [70, 110, 150].into_iter().zip(RULES) {
        let line = points.iter().map(|(step, outcomes)| {
            let passed = percent(outcomes, |outcome| verdict_of(outcome, limit) == Verdict::Pass);
            format!("{},{:.1}", 60.0 + 27.5 * f64::from(*step), 250.0 - 2.0 * passed)
        });
        let line = line.collect::<Vec<_>>().join(" ");
        let _ = writeln!(
            svg,
            r#"<polyline points="{line}" fill="none" stroke="{color}" stroke-width="2.5"/><text x="70" y="{y}" dy="4" fill="{color}">{name}</text>"#
        );
    }
    svg + "</svg>\n"
}

pub fn write_report(out: &Path) {
    let good = |per_second, clusters| Release::new(0.001, per_second, clusters);
    let for_a_day = |release| Release { pause_seconds: 86_400, ..release };
    let scraped = |release| Release { is_scraped: true, ..release };
    let in_bursts = |burst, release| Release { burst, ..release };
    let late = Release { fails_from: 240, ..Release::new(0.02, 50, 1) };
    let good_releases = [
        good(5, 10),
        good(1, 100),
        good(50, 10),
        good(1, 1),
        good(5, 1000),
        Release::new(0.003, 5, 10),
        scraped(good(5, 10)),
        scraped(good(1, 100)),
        for_a_day(good(5, 10)),
        for_a_day(scraped(good(1, 100))),
        in_bursts(5, good(5, 10)),
        in_bursts(5, good(50, 10)),
        in_bursts(20, good(50, 10)),
        for_a_day(in_bursts(5, good(5, 10))),
        for_a_day(in_bursts(20, good(50, 10))),
    ];
    let bad_releases = [
        Release::new(0.02, 1, 1),
        Release::new(0.008, 50, 1),
        late,
        Release::new(0.008, 5, 1),
        Release::new(0.008, 5, 10),
        scraped(Release::new(0.02, 1, 1)),
        scraped(late),
        in_bursts(20, Release::new(0.02, 5, 1)),
        Release::new(1.0, 50, 1),
        Release::new(1.0, 1, 1),
        Release { fails_from: 3000, pause_seconds: 3600, ..Release::new(1.0, 50, 1) },
    ];
    let text = [
        "# Success rate test\n\nGenerated by `make bench-gates`: simulated requests, the default settings, and one 300s pause unless stated.\nThe other rules compare each minute with 99.5%, as users of Argo Rollouts and Flagger do. The last two columns are those of\nClusterRollout, which is followed for an hour after the pause. Each row has 5,000 runs, or 200 for 24h or 1,000 clusters.\n\n![The share of releases that pass, by their true success rate](success-rate.svg)\n".to_owned(),
        format_table("Good releases rolled back", "delay", Verdict::Fail, &good_releases),
        format_table("Bad releases passed", "time to fail", Verdict::Pass, &bad_releases),
    ]
    .concat();
    print!("\n{text}");
    std::fs::write(out.join("success-rate.md"), text).unwrap();
    std::fs::write(out.join("success-rate.svg"), plot()).unwrap();
}
