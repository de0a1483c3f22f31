//! The releases that the benchmark replays. A scenario's name is a path, such as `own/errors/FAULT`.

use super::flagger;
use super::rollout::{
    BASELINE_SECONDS, Ending, PAUSE_SECONDS, ReleaseOutcome, Rollout, Steps, Timeline, cluster_index, on_pods,
};
use super::traces::{Fault, Row, Ticks, Traces, total_seconds};
use crate::simulation::service::{Load, Pods};
use crate::traffic::Random;

const HOUR: i64 = 3600;
const DAY: i64 = 24 * HOUR;
const RELEASES_PER_SERIES: usize = 100;
const RELEASES_PER_FAULT: usize = 10;
const RELEASES_PER_SITUATION: usize = 20;
/// The sizes of the fleets that replay `bursty.csv`, each with its number of releases.
pub const FLEETS: [(usize, usize); 3] = [(3, 400), (10, 200), (100, 50)];

/// A good release that no recording has. Its mean duration is otherwise 100 ms.
pub struct SimulatedRelease {
    pub name: &'static str,
    pub title: &'static str,
    window: i64,
    slowdown: fn(Pods<'_>) -> f64,
}

pub const SIMULATED: [SimulatedRelease; 6] = [
    SimulatedRelease {
        name: "simulated/warm-up-1m",
        title: "5 times slower for its first 1 min",
        window: 0,
        slowdown: |pods| warm_up(pods, 1),
    },
    SimulatedRelease {
        name: "simulated/warm-up-4m",
        title: "5 times slower for its first 4 min",
        window: 0,
        slowdown: |pods| warm_up(pods, 4),
    },
    SimulatedRelease {
        name: "simulated/warm-up-10m",
        title: "5 times slower for its first 10 min",
        window: 0,
        slowdown: |pods| warm_up(pods, 10),
    },
    SimulatedRelease {
        name: "simulated/fading",
        title: "5 times slower at first, fading over 10 min",
        window: 0,
        slowdown: |pods| if pods.tag == "v2" { 1.0 + 4.0 * (-pods.age as f64 / 240.0).exp() } else { 1.0 },
    },
    SimulatedRelease {
        name: "simulated/daily-cycle",
        title: "Daily cycle of 3 to 1, released at its steepest rise, with a 24h window",
        window: DAY,
        slowdown: |pods| 2.0 + (std::f64::consts::TAU * pods.elapsed as f64 / DAY as f64).sin(),
    },
    SimulatedRelease {
        name: "simulated/rush",
        title: "Every cluster doubles 15 min after the success, with a 24h window",
        window: DAY,
        slowdown: |pods| if pods.elapsed > 2400 { 2.0 } else { 1.0 },
    },
];

fn warm_up(pods: Pods<'_>, minutes: i64) -> f64 {
    if pods.tag == "v2" && pods.age < minutes * 60 { 5.0 } else { 1.0 }
}

pub struct Scenario<'a> {
    pub name: String,
    pub releases: usize,
    /// Replays one release. All its traffic is drawn before it starts, so that no decision changes a draw.
    pub replay: Box<dyn Fn(&mut Random) -> ReleaseOutcome + Sync + 'a>,
}

impl<'a> Scenario<'a> {
    fn new(
        name: impl Into<String>,
        releases: usize,
        replay: impl Fn(&mut Random) -> ReleaseOutcome + Sync + 'a,
    ) -> Self {
        Self { name: name.into(), releases, replay: Box::new(replay) }
    }
}

/// Where the clusters start in a recording.
#[derive(Clone, Copy)]
enum Position {
    /// Each cluster starts at its own random row.
    Separate,
    /// All clusters start at this row.
    Shared(usize),
}

/// The recorded load of each cluster in one release.
struct Traffic {
    clusters: Vec<Ticks>,
    /// Decides whether a failure hits the canary or the old pods.
    seed: u64,
}

impl Traffic {
    fn draw(rows: &[Row], position: Position, rollout: Rollout, random: &mut Random) -> Self {
        let seed = random.next();
        let expand = |_| {
            let first = match position {
                Position::Separate => random.next() as usize % rows.len(),
                Position::Shared(first) => first,
            };
            Ticks::expand(rows, first, BASELINE_SECONDS + rollout.follow, random)
        };
        Self { clusters: (0..rollout.clusters).map(expand).collect(), seed }
    }

    fn at(&self, pods: Pods<'_>, seconds: i64) -> Load {
        on_pods(self.clusters[cluster_index(pods)].at(seconds), pods, self.seed)
    }

    fn now(&self, pods: Pods<'_>) -> Load {
        self.at(pods, pods.elapsed)
    }
}

pub fn list_all(traces: &Traces) -> Vec<Scenario<'_>> {
    let mut all = list_faults(traces, "own", &traces.own_faults);
    all.extend(list_faults(traces, "front-end", &traces.front_end_faults));
    all.extend(list_good_releases(traces));
    all.extend(list_bursty(&traces.bursty));
    all.extend(list_situations(traces));
    all.extend(list_windows(traces));
    all.extend(SIMULATED.iter().map(|case| Scenario::new(case.name, 1, move |_| replay_simulated(case))));
    all
}

fn list_faults<'a>(traces: &'a Traces, view: &str, faults: &'a [Fault]) -> Vec<Scenario<'a>> {
    let mut all = Vec::new();
    for fault in faults {
        let healthy = traces.background_of(fault);
        let kind = if fault.has_errors() {
            "errors"
        } else if fault.slowdown(healthy) >= 1.5 {
            "slower"
        } else {
            "faint"
        };
        let name = format!("{view}/{kind}/{}", fault.name);
        all.push(Scenario::new(name, RELEASES_PER_FAULT, move |random| replay_fault(healthy, fault, random)));
    }
    all
}

fn list_good_releases(traces: &Traces) -> Vec<Scenario<'_>> {
    let mut all = Vec::new();
    for series in &traces.healthy {
        let group = if series.meets_minimum() { "good" } else { "idle" };
        let name = format!("{group}/{}", series.name);
        all.push(Scenario::new(name, RELEASES_PER_SERIES, move |random| {
            replay_good(series.without_incident(), random)
        }));
        if series.has_incident() {
            let name = format!("incident/{}", series.name);
            all.push(Scenario::new(name, RELEASES_PER_SERIES, move |random| replay_good(&series.rows, random)));
        }
    }
    all
}

fn list_bursty(rows: &[Row]) -> Vec<Scenario<'_>> {
    let mut all = Vec::new();
    if rows.is_empty() {
        return all;
    }
    for (label, steps) in [("no-pod-step", Steps::WithoutPodStep), ("readme", Steps::Readme)] {
        for (clusters, releases) in FLEETS {
            let rollout = Rollout { clusters, steps, ..for_two_hours() };
            all.push(Scenario::new(format!("bursty/separate/{label}/{clusters}-clusters"), releases, move |random| {
                let traffic = Traffic::draw(rows, Position::Separate, rollout, random);
                rollout.run(|pods| traffic.now(pods))
            }));
            // The largest fleet takes the most time, and adds no bursts if all clusters share them.
            if clusters > 10 {
                continue;
            }
            all.push(Scenario::new(format!("bursty/shared/{label}/{clusters}-clusters"), releases, move |random| {
                let position = Position::Shared(random.next() as usize % rows.len());
                let traffic = Traffic::draw(rows, position, rollout, random);
                rollout.run(|pods| traffic.now(pods))
            }));
        }
    }
    all
}

fn list_situations(traces: &Traces) -> Vec<Scenario<'_>> {
    let rows = traces.busiest_series().without_incident();
    let releases = RELEASES_PER_SITUATION;
    let mut all = vec![
        Scenario::new("situation/half-fleet", releases, move |random| replay_half_fleet_fault(rows, random)),
        Scenario::new("situation/dependency", releases, move |random| replay_broken_dependency(rows, random)),
        Scenario::new("situation/outage-first-pause", releases, move |random| replay_outage(rows, 0, random)),
        Scenario::new("situation/outage-second-pause", releases, move |random| replay_outage(rows, 1, random)),
    ];
    for fault in traces.own_faults.iter().filter(|fault| fault.has_errors()) {
        let healthy = traces.background_of(fault);
        let name = format!("situation/one-cluster/{}", fault.name);
        all.push(Scenario::new(name, 2, move |random| replay_one_cluster_fault(healthy, fault, random)));
    }
    all
}

fn list_windows(traces: &Traces) -> Vec<Scenario<'_>> {
    let mut all = Vec::new();
    for fault in &traces.front_end_faults {
        if fault.has_errors() && fault.rows.iter().all(|row| row.failed < 0.05 * row.requests) {
            let healthy = traces.background_of(fault);
            let name = format!("window/burst/{}", fault.name);
            all.push(Scenario::new(name, RELEASES_PER_FAULT, move |random| replay_burst(healthy, &fault.rows, random)));
        }
    }
    for series in traces.healthy.iter().filter(|series| series.meets_minimum()) {
        let name = format!("window/day/{}", series.name);
        all.push(Scenario::new(name, 1, move |random| replay_day(series.without_incident(), random)));
        if series.has_incident() {
            let name = format!("window/incident/{}", series.name);
            all.push(Scenario::new(name, 1, move |random| replay_day(&series.rows, random)));
        }
    }
    all
}

fn for_two_hours() -> Rollout {
    Rollout { follow: 2 * HOUR, ..Rollout::readme() }
}

/// Turns this share of the successful requests into server errors.
fn add_errors(load: Load, share: f64) -> Load {
    let server_errors = load.server_errors + share * (load.requests - load.server_errors);
    Load { server_errors, seconds: load.seconds * (1.0 - share), ..load }
}

fn compare_with_flagger(healthy: &[Row], load: impl Fn(Pods<'_>) -> Load) -> ReleaseOutcome {
    ReleaseOutcome { flagger: Some(flagger::roll_out(healthy, &load)), ..Rollout::readme().run(&load) }
}

fn replay_good(healthy: &[Row], random: &mut Random) -> ReleaseOutcome {
    let traffic = Traffic::draw(healthy, Position::Separate, Rollout::readme(), random);
    compare_with_flagger(healthy, |pods| traffic.now(pods))
}

/// Replays a release whose pods repeat the fault's rows on every cluster.
fn replay_fault(healthy: &[Row], fault: &Fault, random: &mut Random) -> ReleaseOutcome {
    let usual = Traffic::draw(healthy, Position::Separate, Rollout::readme(), random);
    let faulty = Traffic::draw(&fault.rows, Position::Shared(0), Rollout::readme(), random);
    compare_with_flagger(healthy, |pods| if pods.tag == "v2" { faulty.at(pods, pods.age) } else { usual.now(pods) })
}

fn replay_one_cluster_fault(healthy: &[Row], fault: &Fault, random: &mut Random) -> ReleaseOutcome {
    let rollout = for_two_hours();
    let cluster = random.next() as usize % rollout.clusters;
    let usual = Traffic::draw(healthy, Position::Separate, rollout, random);
    let faulty = Traffic::draw(&fault.rows, Position::Shared(0), rollout, random);
    let load = |pods: Pods<'_>, _: &Timeline| {
        if pods.tag == "v2" && cluster_index(pods) == cluster { faulty.at(pods, pods.age) } else { usual.now(pods) }
    };
    rollout.run_with_onset(load, |timeline| timeline.updated_at[cluster])
}

fn replay_half_fleet_fault(healthy: &[Row], random: &mut Random) -> ReleaseOutcome {
    let traffic = Traffic::draw(healthy, Position::Separate, for_two_hours(), random);
    let load = |pods: Pods<'_>, timeline: &Timeline| {
        let is_faulty = pods.tag == "v2" && timeline.is_half_updated();
        add_errors(traffic.now(pods), if is_faulty { 0.05 } else { 0.0 })
    };
    for_two_hours().run_with_onset(load, |timeline| timeline.half_updated_at)
}

fn replay_broken_dependency(healthy: &[Row], random: &mut Random) -> ReleaseOutcome {
    let traffic = Traffic::draw(healthy, Position::Separate, for_two_hours(), random);
    let load = |pods: Pods<'_>, timeline: &Timeline| {
        add_errors(traffic.now(pods), if timeline.is_any_updated() { 0.1 } else { 0.0 })
    };
    for_two_hours().run_with_onset(load, Timeline::first_update)
}

/// Replays a good release. An outage of all clusters starts at a random time in the planned pause with this index.
fn replay_outage(healthy: &[Row], pause: i64, random: &mut Random) -> ReleaseOutcome {
    let traffic = Traffic::draw(healthy, Position::Separate, for_two_hours(), random);
    // The pause has at least a minute left, so that the outage is measured in it.
    let start = pause * PAUSE_SECONDS + 10 * (1 + random.next() % 24) as i64;
    let load = |pods: Pods<'_>, _: &Timeline| {
        let is_out = (start..start + 300).contains(&(pods.elapsed - BASELINE_SECONDS));
        add_errors(traffic.now(pods), if is_out { 0.1 } else { 0.0 })
    };
    for_two_hours().run_with_onset(load, |_| Some(start))
}

/// Replays a good release on one cluster that gets a burst in its rollback window. The release is excluded if the healthy
/// rows alone would be rolled back, or would keep the run in a pause until the burst.
fn replay_burst(healthy: &[Row], burst: &[Row], random: &mut Random) -> ReleaseOutcome {
    let rollout = Rollout::with_window(1, HOUR);
    let usual = Traffic::draw(healthy, Position::Separate, rollout, random);
    for control in [Rollout::with_window(1, 0), rollout] {
        let outcome = control.run(|pods| usual.now(pods));
        if outcome.ending != Ending::Passed {
            return ReleaseOutcome { ending: Ending::Excluded, ..outcome };
        }
    }
    let start = rollout.steps.late_after();
    let seconds = total_seconds(burst).min(600);
    let burst = Traffic::draw(burst, Position::Shared(0), rollout, random);
    let load = |pods: Pods<'_>, _: &Timeline| match pods.elapsed - BASELINE_SECONDS - start {
        since if (0..seconds).contains(&since) => burst.at(pods, since),
        _ => usual.now(pods),
    };
    rollout.run_with_onset(load, |_| Some(start))
}

fn replay_day(healthy: &[Row], random: &mut Random) -> ReleaseOutcome {
    let rollout = Rollout::with_window(1, DAY);
    // The day starts in the middle, so that a burst at the start of the recording is not in the first pause.
    let traffic = Traffic::draw(healthy, Position::Shared(healthy.len() / 2), rollout, random);
    rollout.run(|pods| traffic.now(pods))
}

fn replay_simulated(case: &SimulatedRelease) -> ReleaseOutcome {
    let rollout = if case.window > 0 { Rollout::with_window(3, case.window) } else { Rollout::readme() };
    rollout.run(|pods| Load::new(5.0, 100.0 * (case.slowdown)(pods)))
}
