//! The traffic of a healthy service: synthetic series, and the load that a series puts on each cluster.

use std::f64::consts::TAU;

use crate::simulation::service::{Load, Pods, TICK};
use crate::traffic::Random;

pub const DAY: i64 = 86_400;

/// The requests of a service in one period.
#[derive(Clone, Copy, Debug)]
pub struct Row {
    pub seconds: i64,
    pub requests: f64,
    pub failed: f64,
    /// The mean duration of the successful requests.
    pub milliseconds: f64,
}

/// Returns a day of a service with 10 requests per second, of which 0.02% fail, and a steady duration.
pub fn calm(random: &mut Random) -> Vec<Row> {
    let mut row = || {
        let requests = random.normal(600.0, 20.0).round();
        let failed = random.requests(requests as u32, 0.0002).failed;
        Row { seconds: 60, requests, failed, milliseconds: random.normal(100.0, 3.0) }
    };
    (0..DAY / 60).map(|_| row()).collect()
}

/// Returns a day of a service with one request per minute, at random times.
pub fn night(random: &mut Random) -> Vec<Row> {
    let mut row = || {
        let requests = random.requests(1000, 1.0 / 6000.0).failed;
        Row { seconds: 10, requests, failed: 0.0, milliseconds: random.normal(100.0, 10.0) }
    };
    (0..DAY / 10).map(|_| row()).collect()
}

/// Returns a week of a service with 1.6 requests per second, whose errors come in bursts of five minutes. One burst a day is
/// an outage, in which most requests fail fast.
pub fn bursty(random: &mut Random) -> Vec<Row> {
    let mut row = |index: i64| {
        let requests = random.normal(480.0, 16.0).round();
        let usual = Row { seconds: 300, requests, failed: 0.0, milliseconds: random.normal(95.0, 5.0) };
        match random.uniform() {
            _ if index % 288 == 144 => Row { failed: (0.6 * requests).round(), milliseconds: 40.0, ..usual },
            draw if draw < 0.03 => Row { failed: (4 + random.below(6)) as f64, ..usual },
            draw if draw < 0.22 => Row { failed: (1 + random.below(2)) as f64, ..usual },
            _ => usual,
        }
    };
    (0..7 * DAY / 300).map(&mut row).collect()
}

/// Returns 30 days of a service whose mean duration has a daily cycle, drifts and spikes. The parameters were fitted to a
/// production Java service, in which one two-minute window in ten is 1.5 times slower than the ten minutes before it.
pub fn spiky(random: &mut Random) -> Vec<Row> {
    /// The minutes that a spike lasts, with their percentages.
    const SPIKE_MINUTES: [(u32, f64); 10] =
        [(1, 18.0), (2, 56.0), (3, 10.0), (4, 7.0), (5, 3.0), (6, 2.5), (7, 1.2), (8, 1.2), (10, 0.8), (14, 0.3)];
    let mut drift = 0.0;
    let mut noise = 0.0;
    let mut spike = 1.0;
    let mut spike_minutes = 0_u32;
    let mut rows = Vec::new();
    for minute in 0..30 * DAY / 60 {
        let daytime = (1.0 - (TAU * (minute % 1440 - 240) as f64 / 1440.0).cos()) / 2.0;
        drift = 0.97 * drift + random.normal(0.0, 0.045);
        noise = 0.6 * noise + random.normal(0.0, 0.12);
        if spike_minutes == 0 {
            spike = 1.0;
            if random.uniform() < 0.05 {
                spike = 1.5 / random.uniform().powf(1.0 / 2.1);
                let mut rest = 100.0 * random.uniform();
                let drawn = SPIKE_MINUTES.iter().find(|(_, percent)| {
                    rest -= percent;
                    rest < 0.0
                });
                spike_minutes = drawn.map_or(1, |(minutes, _)| *minutes);
            }
        }
        spike_minutes = spike_minutes.saturating_sub(1);
        let requests = ((1900.0 + 2500.0 * daytime) * random.normal(1.0, 0.04)).round();
        let failed = (-0.0003 * requests * random.uniform().ln()).round();
        let milliseconds = (6.5 + 9.0 * daytime) * f64::exp(drift + noise) * spike;
        rows.push(Row { seconds: 60, requests, failed, milliseconds });
    }
    rows
}

/// Where the clusters start in a series.
#[derive(Clone, Copy)]
pub enum Position {
    /// Each cluster starts at its own random row.
    Separate,
    /// All clusters start at this row.
    Shared(usize),
}

/// The load of each cluster in each tick. It is drawn before a release starts, so that no decision changes a draw.
#[derive(Clone)]
pub struct Traffic {
    clusters: Vec<Vec<Load>>,
    /// Decides whether a failure hits the canary or the old pods.
    seed: u64,
}

impl std::fmt::Debug for Traffic {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "traffic of {} clusters", self.clusters.len())
    }
}

impl Traffic {
    /// Repeats the `rows` on each of the `clusters` for `seconds`.
    pub fn draw(rows: &[Row], position: Position, clusters: usize, seconds: i64, random: &mut Random) -> Self {
        let seed = random.next();
        let expand = |_| {
            let first = match position {
                Position::Separate => random.below(rows.len()),
                Position::Shared(first) => first,
            };
            // With its own generator, a longer replay starts with the same traffic, and changes no later draw.
            expand_rows(rows, first, seconds, &mut Random(random.next()))
        };
        Self { clusters: (0..clusters).map(expand).collect(), seed }
    }

    /// Gives one cluster 60% of the fleet's requests, at the same error rate.
    pub fn concentrate_on(&mut self, cluster: usize) {
        let factor = 1.5 * (self.clusters.len() - 1) as f64;
        for load in &mut self.clusters[cluster] {
            *load = Load { requests: load.requests * factor, seconds: load.seconds * factor, ..*load };
        }
    }

    /// Returns the load of some of a member's pods. The fake Prometheus gives them their share of it, but a request fails in
    /// one pod, so the few failures of a tick all go to the canary or all to the old pods.
    pub fn at(&self, pods: Pods<'_>, seconds: i64) -> Load {
        let cluster = cluster_index(pods.member);
        let load = self.clusters[cluster][(seconds / TICK) as usize];
        if load.server_errors * pods.share.min(1.0 - pods.share) >= 1.0 {
            return load;
        }
        let draw = Random(self.seed ^ ((pods.elapsed as u64) << 16 | cluster as u64)).uniform();
        let is_hit = if pods.tag == pods.newest_tag { draw < pods.share } else { draw >= 1.0 - pods.share };
        let server_errors = if is_hit { load.server_errors / pods.share } else { 0.0 };
        Load { requests: load.requests - load.server_errors + server_errors, server_errors, ..load }
    }
}

/// Returns the load of each tick, from the row `first` on. Each failure happens at a random time within its row.
fn expand_rows(rows: &[Row], first: usize, seconds: i64, random: &mut Random) -> Vec<Load> {
    let mut ticks = Vec::new();
    for row in rows[first..].iter().chain(rows.iter().cycle()) {
        if ticks.len() as i64 * TICK > seconds {
            break;
        }
        let mut failures = vec![0.0; (row.seconds / TICK) as usize];
        for _ in 0..row.failed as usize {
            let index = random.below(failures.len());
            failures[index] += 1.0;
        }
        let requests = row.requests / failures.len() as f64;
        ticks.extend(failures.into_iter().map(|failed: f64| Load {
            requests: requests.max(failed),
            server_errors: failed,
            seconds: (requests - failed).max(0.0) * row.milliseconds / 1000.0,
            ..Load::default()
        }));
    }
    ticks
}

/// Returns a name with three digits, so that the order of names is the order of indexes.
pub fn member_name(cluster: usize) -> String {
    format!("m{:03}", cluster + 1)
}

pub fn cluster_index(member: &str) -> usize {
    member[1..].parse::<usize>().unwrap() - 1
}
