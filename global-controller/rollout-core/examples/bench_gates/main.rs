//! Benchmarks the statistical tests of gates: `make bench-gates`.
//!
//! This file measures the control group test against a z-test that is evaluated equally often. Requests are
//! simulated from fixed seeds, so the results are the same on every machine.
//!
//! Prints the tables and writes them to `gates.md` and `gates.json` in the directory named by `OUT`.

#![allow(clippy::print_stdout, clippy::unwrap_used, clippy::expect_used, clippy::panic, missing_docs)]

mod recorded;
#[allow(unused_imports)]
#[path = "../../tests/simulation/mod.rs"]
mod simulation;
mod success_rate;
#[path = "../../tests/traffic/mod.rs"]
mod traffic;

use std::fmt::Write as _;
use std::path::PathBuf;

use rollout_core::{DropTest, Requests};
use serde_json::{Value, json};
use traffic::Random;

/// The maximum allowed drop in success rate.
const MAX_DROP: f64 = 0.003;
/// Requests per second to each member.
const RATE: u32 = 20;
/// The duration of a pause: one hour.
const PAUSE_SECONDS: u32 = 3600;
const RUNS_FOR_ALARMS: u32 = 10_000;
const RUNS_FOR_DETECTION: u32 = 2000;
/// The one-sided critical value of the standard normal distribution, for 5% false positives in a single evaluation.
const Z: f64 = 1.644_853_626_951_472_2;

/// The size and failure rate of the control and updated groups, and the evaluation interval in seconds.
#[derive(Clone, Copy)]
struct Case {
    name: &'static str,
    members: (u32, u32),
    failure_rate: (f64, f64),
    interval: u32,
}

/// Runs the gate's test and the z-test on the same requests. Returns the seconds until each detected a drop.
fn run(case: Case, random: &mut Random) -> [Option<u32>; 2] {
    let mut test = DropTest::default();
    let mut sums = [Requests::default(); 2];
    let mut counted = [Requests::default(); 2];
    let mut detected_at = [None; 2];
    for evaluation in 1..=PAUSE_SECONDS / case.interval {
        let requests = |members: u32| members * RATE * case.interval;
        let new = [
            random.requests(requests(case.members.0), case.failure_rate.0),
            random.requests(requests(case.members.1), case.failure_rate.1),
        ];
        let mut block = [Requests::default(); 2];
        for group in 0..2 {
            sums[group].total += new[group].total;
            sums[group].failed += new[group].failed;
            // Like the gate, discount one interval of the window, because it may be extrapolated.
            let fraction = f64::from(evaluation - 1) / f64::from(evaluation);
            let current = Requests { total: sums[group].total * fraction, failed: sums[group].failed * fraction };
            block[group].total = current.total - counted[group].total;
            block[group].failed = (current.failed - counted[group].failed).max(0.0);
            counted[group] = current;
        }
        test.observe(MAX_DROP, block[0], block[1]);
        let seconds = evaluation * case.interval;
        detected_at[0] = detected_at[0].or_else(|| test.shows_drop().then_some(seconds));
        detected_at[1] = detected_at[1].or_else(|| z_shows_drop(sums).then_some(seconds));
        if detected_at.iter().all(Option::is_some) {
            break;
        }
    }
    detected_at
}

/// A two-proportion z-test with unpooled variances.
fn z_shows_drop([control, updated]: [Requests; 2]) -> bool {
    let failure_share = |group: Requests| group.failed / group.total;
    let variance = |group: Requests| failure_share(group) * (1.0 - failure_share(group)) / group.total;
    let deviation = (variance(control) + variance(updated)).sqrt();
    deviation > 0.0 && (failure_share(updated) - failure_share(control) - MAX_DROP) / deviation > Z
}

fn measure_false_alarms(case: Case, random: &mut Random) -> Value {
    let mut alarms = [0u32; 2];
    for _ in 0..RUNS_FOR_ALARMS {
        for (count, detected_at) in alarms.iter_mut().zip(run(case, random)) {
            *count += u32::from(detected_at.is_some());
        }
    }
    let [ours, z] = alarms.map(|count| rounded(100.0 * f64::from(count) / f64::from(RUNS_FOR_ALARMS)));
    let evaluations = PAUSE_SECONDS / case.interval;
    json!({"measure": "false_alarms_percent", "case": case.name, "intervalSeconds": case.interval, "evaluations": evaluations,
           "runs": RUNS_FOR_ALARMS, "ours": ours, "zTest": z})
}

fn measure_detection(case: Case, random: &mut Random) -> Value {
    let mut found = [Vec::new(), Vec::new()];
    for _ in 0..RUNS_FOR_DETECTION {
        for (all, detected_at) in found.iter_mut().zip(run(case, random)) {
            all.push(detected_at);
        }
    }
    let [ours, z] = found.map(|mut all| {
        // Runs without a detection sort last.
        all.sort_unstable_by_key(|detected_at| detected_at.unwrap_or(u32::MAX));
        let percentile = |percent: usize| all.get(all.len() * percent / 100).copied().flatten();
        json!({"medianSeconds": percentile(50), "p90Seconds": percentile(90)})
    });
    json!({"measure": "detection", "case": case.name, "intervalSeconds": case.interval,
           "membersControl": case.members.0, "membersUpdated": case.members.1, "runs": RUNS_FOR_DETECTION,
           "ours": ours, "zTest": z})
}

fn rounded(percent: f64) -> f64 {
    (percent * 100.0).round() / 100.0
}

fn main() {
    let default = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../docs/development/benchmarks");
    let out = std::env::var_os("OUT").map_or(default, PathBuf::from);
    recorded::write_report(&out);
    if recorded::is_filtered() {
        return;
    }
    let mut random = Random(20);
    let allowed = |name, members, failure_rate: f64, interval| Case {
        name,
        members,
        failure_rate: (failure_rate, failure_rate + MAX_DROP),
        interval,
    };
    let alarms: Vec<Value> = [
        allowed("99.9% and 99.6%, one member each", (1, 1), 0.001, 30),
        allowed("99.9% and 99.6%, one member each", (1, 1), 0.001, 10),
        allowed("99.9% and 99.6%, 20 against 1", (20, 1), 0.001, 30),
        allowed("100% and 99.7%, 5 each", (5, 5), 0.0, 30),
        allowed("98% and 97.7%, 5 each", (5, 5), 0.02, 30),
        Case { name: "99.9% and 99.9%, 5 each", members: (5, 5), failure_rate: (0.001, 0.001), interval: 30 },
    ]
    .map(|case| measure_false_alarms(case, &mut random))
    .into();
    let drops = [("99.9% to 99.0%", (0.001, 0.01)), ("99.95% to 99.55%", (0.0005, 0.0045))];
    let groups = [(1, 1), (5, 5), (20, 20), (20, 1)];
    let cases = drops.iter().flat_map(|(name, failure_rate)| {
        let cases_for =
            move |members| [10, 30].map(|interval| Case { name, members, failure_rate: *failure_rate, interval });
        groups.into_iter().flat_map(cases_for)
    });
    let detections: Vec<Value> = cases.map(|case| measure_detection(case, &mut random)).collect();
    let text = format_tables(&alarms, &detections);
    print!("{text}");
    success_rate::write_report(&out);
    std::fs::write(out.join("gates.md"), text).unwrap();
    let all: Vec<Value> = alarms.into_iter().chain(detections).collect();
    std::fs::write(out.join("gates.json"), serde_json::to_string_pretty(&all).unwrap() + "\n").unwrap();
}

fn format_tables(alarms: &[Value], detections: &[Value]) -> String {
    let mut text = format!(
        "# Control group test\n\nGenerated by `make bench-gates`: {RATE} simulated requests per second to each member, `maxDrop` 0.3%, one-hour pauses.\n\n"
    );
    let _ = write!(
        text,
        "## False positives\n\nShare of {RUNS_FOR_ALARMS} pauses in which a drop within the limit was reported as exceeding it. The nominal rate is 5%.\n\n| control and updated group | evaluations | sequential test | repeated z-test |\n|---|---|---|---|\n"
    );
    for line in alarms {
        let (case, interval) = (line["case"].as_str().unwrap_or_default(), &line["intervalSeconds"]);
        let _ = writeln!(
            text,
            "| {case} | {}, every {interval}s | {}% | {}% |",
            line["evaluations"], line["ours"], line["zTest"]
        );
    }
    let _ = write!(
        text,
        "\n## Detection time\n\nSeconds from the start of the pause, median and 90th percentile of {RUNS_FOR_DETECTION} runs. The z-test is faster at the cost of more false positives.\n\n| drop | members (control and updated) | interval | sequential test | repeated z-test |\n|---|---|---|---|---|\n"
    );
    for line in detections {
        let times = |which: &str| {
            let time = |name: &str| line[which][name].as_u64().map_or("over 3600".to_owned(), |time| time.to_string());
            format!("{}, {}", time("medianSeconds"), time("p90Seconds"))
        };
        let _ = writeln!(
            text,
            "| {} | {} and {} | {}s | {} | {} |",
            line["case"].as_str().unwrap_or_default(),
            line["membersControl"],
            line["membersUpdated"],
            line["intervalSeconds"],
            times("ours"),
            times("zTest")
        );
    }
    text
}
