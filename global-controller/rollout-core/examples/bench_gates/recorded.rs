//! Replays recorded traffic through the decision core, with the README's rollout on ten clusters. Writes `recorded.md`.
//!
//! `TRACES` names another directory with `healthy.csv` and `faults.csv`. The report is then only printed.

// Counts and times are far below the limits of any type.
#![allow(
    clippy::cast_precision_loss,
    clippy::cast_possible_wrap,
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss
)]

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crds::Phase;

use crate::simulation::service::{Load, Pods, TICK};
use crate::simulation::{Simulation, Spec};
use crate::traffic::Random;

const STEPS: &str = "[{setWeight: 10, pods: 1, pause: 300}, {setWeight: 10, pause: 300}, {setWeight: 50, pause: 300}]";
const REPLICAS: i32 = 10;
/// A release that is undecided 30 minutes after its planned end counts as held.
const RELEASE_SECONDS: i64 = 1200 + 1800;
const DAY: i64 = 86_400;
const RELEASES_PER_SERIES: usize = 100;
const RELEASES_PER_FAULT: usize = 10;
/// The series that start with an unlabeled incident at 97%, and its length in rows.
const INCIDENT: ([&str; 2], usize) = (["petshop-low-site", "petshop-low-search"], 10);

/// One row of a recording.
#[derive(Clone, Copy)]
struct Row {
    seconds: i64,
    requests: f64,
    failed: f64,
    milliseconds: f64,
}

struct Fault {
    service: String,
    rows: Vec<Row>,
}

#[derive(Clone, Copy, PartialEq)]
enum Rule {
    /// The success rate alone, judged at all times as in a pause.
    ErrorsOnly,
    Default,
    Flagger,
}

#[derive(Clone, Copy, PartialEq)]
enum Ending {
    Passed,
    Held,
    RolledBack,
}

const RULES: [Rule; 3] = [Rule::ErrorsOnly, Rule::Default, Rule::Flagger];

/// Reads a file whose last five columns are `service,seconds,requests,failed,latency_ms`, with the columns before them.
fn read_rows(file: &Path) -> Vec<(Vec<String>, Row)> {
    let text = std::fs::read_to_string(file).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
    let parse = |line: &str| {
        let mut fields: Vec<String> = line.trim().split(',').map(str::to_owned).collect();
        let numbers: Vec<f64> =
            fields.split_off(fields.len() - 4).iter().map(|one| one.parse().unwrap_or(0.0)).collect();
        (fields, Row { seconds: numbers[0] as i64, requests: numbers[1], failed: numbers[2], milliseconds: numbers[3] })
    };
    text.lines().skip(1).filter(|line| !line.trim().is_empty()).map(parse).collect()
}

fn failure_rate(rows: &[Row]) -> f64 {
    rows.iter().map(|row| row.failed).sum::<f64>() / rows.iter().map(|row| row.requests).sum::<f64>()
}

fn slowdown(fault: &[Row], healthy: &[Row]) -> f64 {
    let mut usual: Vec<f64> = healthy.iter().map(|row| row.milliseconds).collect();
    usual.sort_by(f64::total_cmp);
    fault.iter().map(|row| row.milliseconds).sum::<f64>() / fault.len() as f64 / usual[usual.len() / 2]
}

/// Repeats the rows from `first` on for `seconds`. Each failure happens at a random time within its row.
fn expand(rows: &[Row], first: usize, seconds: i64, random: &mut Random) -> Vec<Load> {
    let mut ticks = Vec::new();
    for row in rows.iter().cycle().skip(first) {
        if ticks.len() as i64 * TICK > seconds {
            break;
        }
        let mut failures = vec![0.0; (row.seconds / TICK) as usize];
        for _ in 0..row.failed as usize {
            let index = random.next() as usize % failures.len();
            failures[index] += 1.0;
        }
        let requests = row.requests / failures.len() as f64;
        ticks.extend(failures.into_iter().map(|failed: f64| Load {
            requests: requests.max(failed),
            server_errors: failed,
            client_errors: 0.0,
            seconds: (requests - failed).max(0.0) * row.milliseconds / 1000.0,
        }));
    }
    ticks
}

fn tick_at(ticks: &[Load], seconds: i64) -> Load {
    ticks[(seconds / TICK) as usize]
}

/// Returns the load of some of a member's pods. The fake Prometheus gives them their share of it, but a request fails in
/// one pod, so the failures of a tick all go to the canary or all to the old pods.
fn on_pods(load: Load, pods: Pods<'_>) -> Load {
    let draw = Random((pods.elapsed as u64) << 8 | cluster_index(pods) as u64).uniform();
    let is_hit = if pods.tag == pods.newest_tag { draw < pods.share } else { draw >= 1.0 - pods.share };
    // With many failures, each group gets about its share.
    if load.server_errors * pods.share.min(1.0 - pods.share) >= 1.0 {
        return load;
    }
    let server_errors = if is_hit { load.server_errors / pods.share } else { 0.0 };
    Load { requests: load.requests - load.server_errors + server_errors, server_errors, ..load }
}

fn cluster_index(pods: Pods<'_>) -> usize {
    pods.member[1..].parse::<usize>().unwrap() - 1
}

/// Runs the README's rollout, and then watches it for `window` seconds.
fn roll_out(rule: Rule, clusters: usize, window: i64, load: impl Fn(Pods<'_>) -> Load) -> Ending {
    if rule == Rule::Flagger {
        return roll_out_like_flagger(clusters, load);
    }
    let mut sim = Simulation::with_fleet(clusters, Spec::selecting(STEPS));
    sim.is_thorough = false;
    sim.agents.values_mut().for_each(|agent| agent.desired = REPLICAS);
    let load = |pods: Pods<'_>| on_pods(load(pods), pods);
    sim.edit(|spec| {
        spec.max_concurrency = Some("'100%'".to_owned());
        if rule == Rule::ErrorsOnly {
            spec.analysis = Some("{successRate: {maxSlowdown: Unlimited}}".to_owned());
            spec.soak_seconds = Some(300 + window);
        } else {
            spec.soak_seconds = Some(300);
            spec.rollback = Some(format!("{{window: {window}}}"));
        }
    });
    sim.start_service(load);
    let has_ended = |sim: &Simulation| {
        sim.state.run().is_some_and(|run| run.is_rolled_back() || (run.is_accepted() && run.window_ends_at().is_none()))
    };
    sim.serve_until(RELEASE_SECONDS + window, has_ended, load);
    match sim.phase() {
        Phase::Succeeded => Ending::Passed,
        Phase::RolledBack => Ending::RolledBack,
        _ => Ending::Held,
    }
}

/// Flagger's example: a cluster fails in its fifth minute below 99% or above 500 ms. The waves are those of the README, without its pod canary.
fn roll_out_like_flagger(clusters: usize, load: impl Fn(Pods<'_>) -> Load) -> Ending {
    let has_failed = |index: usize| {
        let member = &format!("m{:02}", index + 1);
        let updated_at = [0, 1, 5].iter().rposition(|first| index >= *first).unwrap() as i64 * 300;
        let is_bad = |minute: &i64| {
            let pods = |age: i64| Pods {
                member,
                tag: "v2",
                newest_tag: "v2",
                share: 1.0,
                is_last_pod: false,
                age,
                elapsed: 600 + updated_at + age,
            };
            let ticks: Vec<Load> = (0..60 / TICK).map(|tick| load(pods(minute * 60 + tick * TICK))).collect();
            let sum = |field: fn(&Load) -> f64| ticks.iter().map(field).sum::<f64>();
            let (requests, failed) = (sum(|load| load.requests), sum(|load| load.server_errors));
            failed > 0.01 * requests || sum(|load| load.seconds) > 0.5 * (requests - failed)
        };
        (0..(900 - updated_at) / 60).filter(is_bad).count() >= 5
    };
    if (0..clusters).any(has_failed) { Ending::RolledBack } else { Ending::Passed }
}

/// Returns each rule's outcome of one release. Each cluster replays its own part of the healthy rows, until it gets a fault.
fn replay(healthy: &[Row], fault: Option<&[Row]>, random: &mut Random) -> [Ending; 3] {
    let mut draw = |rows: &[Row], is_shuffled: bool| -> Vec<Vec<Load>> {
        let expand_one = |_| {
            let first = if is_shuffled { random.next() as usize % rows.len() } else { 0 };
            expand(rows, first, 600 + RELEASE_SECONDS, random)
        };
        (0..10).map(expand_one).collect()
    };
    let usual = draw(healthy, true);
    let faulty = fault.map(|rows| draw(rows, false));
    let load = |pods: Pods<'_>| match &faulty {
        Some(faulty) if pods.tag == "v2" => tick_at(&faulty[cluster_index(pods)], pods.age),
        _ => tick_at(&usual[cluster_index(pods)], pods.elapsed),
    };
    RULES.map(|rule| roll_out(rule, 10, 0, load))
}

/// Returns the outcomes of a good release on one cluster that gets a burst in its rollback window. Returns `None` if the healthy
/// rows alone would be rolled back, or would keep the run in a pause until the burst.
fn replay_burst(healthy: &[Row], burst: &[Row], random: &mut Random) -> Option<[Ending; 2]> {
    const WINDOW: i64 = 3600;
    let first = random.next() as usize % healthy.len();
    let usual = expand(healthy, first, 600 + RELEASE_SECONDS + WINDOW, random);
    let seconds = burst.iter().map(|row| row.seconds).sum::<i64>().min(600);
    let burst = expand(burst, 0, seconds, random);
    let with_burst = |pods: Pods<'_>| match pods.elapsed - 600 - RELEASE_SECONDS {
        since if (0..seconds).contains(&since) => tick_at(&burst, since),
        _ => tick_at(&usual, pods.elapsed),
    };
    let passes = |window| roll_out(Rule::Default, 1, window, |pods| tick_at(&usual, pods.elapsed)) == Ending::Passed;
    let is_healthy = passes(0) && passes(WINDOW);
    is_healthy.then(|| [Rule::ErrorsOnly, Rule::Default].map(|rule| roll_out(rule, 1, WINDOW, with_burst)))
}

fn format_row<const N: usize>(title: &str, outcomes: &[[Ending; N]], counted: Ending) -> String {
    let share = |rule: usize| {
        let count = outcomes.iter().filter(|outcome| outcome.get(rule) == Some(&counted)).count();
        if rule < N { format!("{:.1}%", 100.0 * count as f64 / outcomes.len().max(1) as f64) } else { "-".to_owned() }
    };
    format!("| {title} | {} | {} | {} | {} |\n", outcomes.len(), share(0), share(1), share(2))
}

fn read_faults(dir: &Path, view: &str) -> BTreeMap<String, Fault> {
    let mut faults: BTreeMap<String, Fault> = BTreeMap::new();
    for (fields, row) in read_rows(&dir.join("faults.csv")).into_iter().filter(|(fields, _)| fields[2] == view) {
        let new = || Fault { service: fields[3].clone(), rows: Vec::new() };
        faults.entry(fields[0].clone()).or_insert_with(new).rows.push(row);
    }
    faults
}

/// Replays the faults that keep the faulty service's own requests above 0.5% errors, or 1.5 times slower.
fn replay_own_faults(dir: &Path, healthy: &BTreeMap<String, Vec<Row>>, random: &mut Random) -> Vec<[Ending; 3]> {
    let mut outcomes = Vec::new();
    for Fault { service, rows } in read_faults(dir, "own").values() {
        let usual = without_incident(service, &healthy[service]);
        if failure_rate(rows) > 0.005 || slowdown(rows, usual) >= 1.5 {
            outcomes.extend((0..RELEASES_PER_FAULT).map(|_| replay(usual, Some(rows), random)));
        }
    }
    outcomes
}

fn without_incident<'a>(service: &str, rows: &'a [Row]) -> &'a [Row] {
    let (services, length) = INCIDENT;
    let has_incident = services.contains(&service) && failure_rate(&rows[..length]) > 0.02;
    if has_incident { &rows[length..] } else { rows }
}

fn format_recorded(dir: &Path) -> String {
    let mut healthy: BTreeMap<String, Vec<Row>> = BTreeMap::new();
    for (fields, row) in read_rows(&dir.join("healthy.csv")) {
        healthy.entry(fields[0].clone()).or_default().push(row);
    }
    let faults = read_faults(dir, "entry");
    let mut random = Random(76);
    let (mut errors, mut slower, mut all, mut bursts) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    for Fault { service, rows } in faults.values() {
        let usual = &healthy[service];
        for _ in 0..RELEASES_PER_FAULT {
            let outcome = replay(usual, Some(rows), &mut random);
            all.push(outcome);
            if failure_rate(rows) > 0.005 {
                errors.push(outcome);
                if rows.iter().all(|row| row.failed < 0.05 * row.requests) {
                    bursts.extend(replay_burst(usual, rows, &mut random));
                }
            } else if slowdown(rows, usual) >= 1.5 {
                slower.push(outcome);
            }
        }
    }
    let own = replay_own_faults(dir, &healthy, &mut random);
    let (mut good, mut calm, mut days) = (Vec::new(), Vec::new(), Vec::new());
    for (service, rows) in healthy.iter().filter(|(_, rows)| failure_rate(rows) <= 0.005) {
        let mut replay_all =
            |rows| (0..RELEASES_PER_SERIES).map(|_| replay(rows, None, &mut random)).collect::<Vec<_>>();
        let outcomes = replay_all(rows);
        let calm_rows = without_incident(service, rows);
        calm.extend(if calm_rows.len() < rows.len() { replay_all(calm_rows) } else { outcomes.clone() });
        good.extend(outcomes);
        // The day starts in the middle, so that a burst at the start of the recording is not in the first pause.
        let day = expand(rows, rows.len() / 2, 600 + RELEASE_SECONDS + DAY, &mut random);
        days.push(
            [Rule::ErrorsOnly, Rule::Default].map(|rule| roll_out(rule, 1, DAY, |pods| tick_at(&day, pods.elapsed))),
        );
    }
    [
        "| on recorded traffic | releases | errors only | ClusterRollout | Flagger |\n|---|---|---|---|---|\n"
            .to_owned(),
        format_row(
            "At their own service: faults above 0.5% errors or 1.5 times slower that pass",
            &own,
            Ending::Passed,
        ),
        format_row("At their own service: those that are held instead of rolled back", &own, Ending::Held),
        format_row("At the front end: faults above 0.5% errors that pass", &errors, Ending::Passed),
        format_row("At the front end: faults at least 1.5 times slower that pass", &slower, Ending::Passed),
        format_row("At the front end: all faults that pass", &all, Ending::Passed),
        format_row("At the front end: all faults that are held instead of rolled back", &all, Ending::Held),
        format_row("Good releases rolled back, on series that meet 99.5%", &good, Ending::RolledBack),
        format_row("Good releases held", &good, Ending::Held),
        format_row("Good releases rolled back, without the 50-minute incident", &calm, Ending::RolledBack),
        format_row("Good releases held, without the 50-minute incident", &calm, Ending::Held),
        format_row(
            "Bursts above 95%, of up to 10 minutes, that roll back in a rollback window",
            &bursts,
            Ending::RolledBack,
        ),
        format_row("Whole recorded days that roll back in a 24h window", &days, Ending::RolledBack),
    ]
    .concat()
}

/// Simulates what no recording has. The releases are good, and their mean duration is otherwise 100 ms.
fn format_simulated() -> String {
    let row = |title: &str, window: i64, factor: &dyn Fn(Pods<'_>) -> f64| {
        let clusters = if window > 0 { 3 } else { 10 };
        let outcome = match roll_out(Rule::Default, clusters, window, |pods| Load::new(5.0, 100.0 * factor(pods))) {
            Ending::Passed => "Passes",
            Ending::Held => "**Held**",
            Ending::RolledBack => "**Rolled back**",
        };
        format!("| {title} | {outcome} |\n")
    };
    let mut text = "| simulated good release | result |\n|---|---|\n".to_owned();
    for minutes in [1, 4, 10] {
        let factor = |pods: Pods<'_>| if pods.tag == "v2" && pods.age < minutes * 60 { 5.0 } else { 1.0 };
        text += &row(&format!("5 times slower for its first {minutes} min"), 0, &factor);
    }
    let fading = |pods: Pods<'_>| if pods.tag == "v2" { 1.0 + 4.0 * (-pods.age as f64 / 240.0).exp() } else { 1.0 };
    text += &row("5 times slower at first, fading over 10 min", 0, &fading);
    let daily = |pods: Pods<'_>| 2.0 + (std::f64::consts::TAU * pods.elapsed as f64 / DAY as f64).sin();
    text += &row("Daily cycle of 3 to 1, released at its steepest rise, with a 24h window", DAY, &daily);
    let rush = |pods: Pods<'_>| if pods.elapsed > 2400 { 2.0 } else { 1.0 };
    text + &row("Every cluster doubles 15 min after the success, with a 24h window", DAY, &rush)
}

pub fn write_report(out: &Path) {
    let other = std::env::var_os("TRACES").filter(|dir| !dir.is_empty()).map(PathBuf::from);
    let included = Path::new(env!("CARGO_MANIFEST_DIR")).join("examples/bench_gates/traces");
    let text = format!(
        "# Default gate on recorded traffic

Generated by `make bench-gates`, which replays recordings of two demo shops through the controller's decision logic. The rollout is
the README's, with its pod canary, on ten clusters of ten replicas. `TRACES=DIR` replays other recordings. The sources and licenses are in
`global-controller/rollout-core/examples/bench_gates/traces`.

{}
*Errors only* is the gate without the duration check, judged at all times as strictly as in a pause. *Flagger* is our
reimplementation of its example: five minutes below 99% or above 500 ms, applied to the recorded mean or 90th percentile instead
of the 99th. A release is *held* if it is undecided 30 minutes after its planned end.

A *burst* is a recorded fault, replayed in a rollback window of one hour. The rule is the same in every hour of a longer one. In the
included recordings, two healthy series have an incident of 50 minutes at 97%. It causes the rollbacks of whole days, and most of
those of good releases, because each of the ten clusters replays another part. The faults at their own service are replayed without it.

A failed request hits either the canary or the old pods, at random. A canary gets the mean duration of its recording, without
sampling noise. Flagger has no pod step.

No recording has a warm-up or a daily cycle, so these are simulated. `initialDelay` covers a longer warm-up.

{}",
        format_recorded(other.as_ref().unwrap_or(&included)),
        format_simulated()
    );
    print!("\n{text}");
    if other.is_none() {
        std::fs::write(out.join("recorded.md"), text).unwrap();
    }
}
