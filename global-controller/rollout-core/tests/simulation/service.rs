//! A fake Prometheus for the built-in queries. It counts the requests that a scenario sends to whatever each member runs.

use std::collections::BTreeMap;
use std::ops::Range;

use crds::QueryResult;
use rollout_core::{DefaultRate, Timestamp};

use super::agent::{Agent, tag_of};
use super::metrics::configured;
use super::{Simulation, secs};

/// The scrape interval in seconds.
pub const TICK: i64 = 10;
/// How long a pod drains with `Agent::drains_slowly`, and the time in which it loses half of its clients, in seconds.
const DRAIN_SECONDS: i64 = 3600;
const DRAIN_HALF_LIFE_SECONDS: f64 = 600.0;

/// The requests to one member in one tick, or their running totals.
#[derive(Clone, Copy, Debug, Default)]
pub struct Load {
    pub requests: f64,
    pub server_errors: f64,
    pub client_errors: f64,
    /// The requests that are counted without a status, or as 499.
    pub unanswered: f64,
    /// These are among the successful requests.
    pub redirects: f64,
    /// The sum of the durations of the successful requests, in seconds.
    pub seconds: f64,
}

impl Load {
    /// Returns a tick of successful requests.
    pub fn new(per_second: f64, milliseconds: f64) -> Self {
        let requests = per_second * 10.0;
        Self { requests, seconds: requests * milliseconds / 1000.0, ..Self::default() }
    }

    /// Turns this fraction of the requests into server errors.
    pub fn failing(self, share: f64) -> Self {
        Self { server_errors: self.requests * share, seconds: self.seconds * (1.0 - share), ..self }
    }

    /// Adds requests that get a client error.
    pub fn with_client_errors(self, per_second: f64) -> Self {
        Self { requests: self.requests + per_second * 10.0, client_errors: per_second * 10.0, ..self }
    }

    /// Turns this fraction of the successful requests into ones that are counted without an answer.
    pub fn unanswered(self, share: f64) -> Self {
        Self { unanswered: self.unanswered + share * self.successful(), seconds: self.seconds * (1.0 - share), ..self }
    }

    /// Turns this fraction of the successful requests into redirects.
    pub fn redirecting(self, share: f64) -> Self {
        Self { redirects: self.redirects + share * (self.successful() - self.redirects), ..self }
    }

    /// Returns what `pods` get of this load if all clients keep their connections to the old pods beside a canary.
    pub fn bypassing_canary(self, pods: Pods<'_>) -> Self {
        self.times(if pods.tag == pods.newest_tag && pods.share < 1.0 { 0.0 } else { 1.0 / pods.share })
    }

    pub fn times(self, factor: f64) -> Self {
        Self::default().combine(self, factor)
    }

    fn successful(self) -> f64 {
        (self.requests - self.server_errors - self.client_errors - self.unanswered).max(0.0)
    }

    pub fn combine(self, other: Self, sign: f64) -> Self {
        Self {
            requests: self.requests + sign * other.requests,
            server_errors: self.server_errors + sign * other.server_errors,
            client_errors: self.client_errors + sign * other.client_errors,
            unanswered: self.unanswered + sign * other.unanswered,
            redirects: self.redirects + sign * other.redirects,
            seconds: self.seconds + sign * other.seconds,
        }
    }
}

/// What a member runs during a tick. In a pod canary, the new and the old pods each get their share of their own [`Load`].
#[derive(Clone, Copy, Debug)]
pub struct Pods<'a> {
    pub member: &'a str,
    pub tag: &'a str,
    /// The tag of the member's newest pods, which can harm the others.
    pub newest_tag: &'a str,
    /// The share of the member's requests that these pods get.
    pub share: f64,
    /// Whether this is the last pod of a `StatefulSet`.
    pub is_last_pod: bool,
    /// Whether the pods have been replaced, and only serve their remaining clients.
    pub is_draining: bool,
    /// The seconds for which the member has run this tag.
    pub age: i64,
    /// The seconds since the first request.
    pub elapsed: i64,
}

/// How samples reach Prometheus. Times are in seconds.
#[derive(Clone, Debug, Default)]
pub struct Ingestion {
    /// The time from a scrape until its samples can be queried.
    pub lag: i64,
    /// The scrape interval, or 0 for one [`TICK`].
    pub scrape: i64,
    /// The time since the first request in which nothing arrives. All of it follows at the end.
    pub stall: Range<i64>,
    /// The only member whose samples are late, or `None` for all.
    pub member: Option<String>,
    /// Whether pods push their metrics, and stop doing so when they hang.
    pub is_pushed: bool,
    /// Whether the workload has the only series of its cluster.
    pub is_alone: bool,
}

impl Ingestion {
    /// Returns the time up to which a member's samples have arrived at the time `now`.
    fn arrived_until(&self, member: &str, now: i64) -> i64 {
        if self.member.as_ref().is_some_and(|late| late != member) {
            return now;
        }
        (if self.stall.contains(&now) { self.stall.start } else { now }) - self.lag
    }
}

/// The metrics of the workload on all members.
#[derive(Clone, Debug)]
pub struct Service {
    /// The name of the request counter.
    pub counter: &'static str,
    /// Another name that it has on the members that no longer run v1.
    pub renamed_counter: Option<&'static str>,
    /// The queries that contain this text are rejected.
    pub rejected: Option<&'static str>,
    /// Whether Prometheus has current samples. Without them, every result is empty.
    pub is_scraped: bool,
    /// The interval of a slow Prometheus, or 0. A range that may have only one of its scrapes is empty.
    pub scrape_seconds: i64,
    /// If set, a range has only the scrapes that have arrived, and is extrapolated as in Prometheus.
    pub ingestion: Option<Ingestion>,
    started_at: Timestamp,
    /// Each member's totals at the start, and at the end of each tick. The key `MEMBER/TAG` has those of the pods with one tag.
    totals: BTreeMap<String, Vec<Load>>,
    /// The most requests per second that one pod of each member has failed in the last tick.
    worst_pods: BTreeMap<String, f64>,
    /// Each member's tag, and the elapsed seconds when it got it.
    tags: BTreeMap<String, (String, i64)>,
    /// The pods of each member's Deployment by tag, including those that drain.
    replica_sets: BTreeMap<String, BTreeMap<String, ReplicaSet>>,
}

/// The share of a member's pods that one tag last had, and the elapsed seconds at that time.
#[derive(Clone, Copy, Debug)]
struct ReplicaSet {
    share: f64,
    elapsed: i64,
}

impl Service {
    /// Evaluates a built-in query for the time `at`, with the samples that have arrived by `now`. Returns `None` for any other.
    pub fn evaluate(&self, query: &str, at: Timestamp, now: Timestamp) -> Option<QueryResult> {
        // The workload has no series under other names.
        if query.contains("__name__") || query.contains("max(max_over_time(") {
            return Some(QueryResult::Values(Vec::new()));
        }
        let (member, _) = query.split_once("cluster=\"")?.1.split_once('"')?;
        let elapsed = (now - self.started_at).as_secs();
        let arrived = self.ingestion.as_ref().map_or(elapsed, |ingestion| ingestion.arrived_until(member, elapsed));
        if self.rejected.is_some_and(|text| query.contains(text)) {
            return Some(QueryResult::Failed("unsupported".to_owned()));
        }
        if query.contains("max(timestamp(") {
            let end = self.find_data_end(member, arrived).filter(|end| elapsed - end <= 300);
            let time = |end| (self.started_at + secs(end) - Timestamp::EPOCH).as_secs_f64();
            return Some(QueryResult::Values(end.map(time).into_iter().collect()));
        }
        let number_after = |text: &str, prefix: &str| -> Option<i64> {
            let (_, rest) = text.split_once(prefix)?;
            rest.split(|char: char| !char.is_ascii_digit()).next()?.parse().ok()
        };
        let keys = list_keys(member, query);
        let try_read = |seconds, offset: i64| {
            let loads = keys.iter().filter_map(|key| self.increase(key, at - secs(offset), seconds, arrived));
            loads.reduce(|sum, load| sum.combine(load, 1.0))
        };
        let read = |seconds, offset| try_read(seconds, offset).unwrap_or_default();
        let mean = |load: Load| load.seconds / load.successful();
        let Some(window) = number_after(query, "}[") else { return Some(QueryResult::Values(Vec::new())) };
        let is_earlier = !query.contains(") / (") && !query.contains(" unless ");
        let load = try_read(window, number_after(query, "s] offset ").filter(|_| is_earlier).unwrap_or(0));
        if window < 2 * self.scrape_seconds || (load.is_none() && !query.starts_with("quantile_over_time(")) {
            return Some(QueryResult::Values(Vec::new()));
        }
        let load = load.unwrap_or_default();
        let is_updated = self.tags.get(member).is_some_and(|(tag, _)| tag != "v1");
        let counter = self.renamed_counter.filter(|_| is_updated).unwrap_or(self.counter);
        let has_counter = query.contains(&format!("{counter}{{"));
        let value = if query.starts_with("quantile_over_time(0.1,") {
            let past = (at - self.started_at).as_secs() - 3 * window;
            let offsets = (at.as_secs() % 60..number_after(query, ")[")?.min(past + 1)).step_by(60);
            let falls =
                offsets.map(|offset| read(window, offset).requests / read(window, offset + 2 * window).requests);
            quantile(0.1, falls.filter(|factor| factor.is_finite()).collect())
        } else if query.starts_with("max(sum by") {
            self.worst_pods.get(member).copied()
        } else if let Some(arguments) = query.strip_prefix("quantile_over_time(") {
            // The steps of a subquery are whole minutes.
            let offsets = (at.as_secs() % 60..number_after(query, ")[")?).step_by(60);
            // The hour before the first request was like the minutes after it.
            let oldest = (at - self.started_at).as_secs() - window;
            let means = offsets.map(|offset| mean(read(window, offset.min(oldest)))).filter(|mean| *mean > 0.0);
            quantile(arguments.split_once(',')?.0.parse().ok()?, means.collect())
        } else if query.contains(") / (") {
            Some(mean(load) / mean(read(600, number_after(query, "s] offset ")?)))
        } else if query.contains("_sum{") {
            Some(mean(load))
        } else if query.starts_with("sum(increase(") && !query.contains(counter) {
            Some(load.successful())
        } else if !has_counter {
            None
        } else if query.starts_with("floor(") {
            let row = number_after(query.split_once(&format!("({counter}{{"))?.1, "* 64 + ")?;
            Some(load.requests.floor() * 64.0 + f64::from(u8::try_from(row).ok()?))
        } else if query.contains("irate(") {
            let seconds = self.ingestion.as_ref().map_or(TICK, |ingestion| 2 * ingestion.scrape.max(TICK));
            Some(read(seconds, 0).successful() / secs(seconds).as_secs_f64())
        } else if query.contains("3xx") {
            Some(load.successful() - load.redirects)
        } else if query.contains("499|5..") {
            Some(load.requests - load.server_errors - load.unanswered)
        } else if query.contains("[45]..") {
            Some(load.successful())
        } else if query.contains("!~\"5..\"") {
            Some(load.requests - load.server_errors)
        } else {
            Some(load.requests)
        };
        // A series appears with its first request.
        let has_series = keys.iter().filter_map(|key| self.totals.get(key)?.last()).any(|all| all.requests > 0.0);
        Some(QueryResult::Values(if has_series && self.is_scraped { value.into_iter().collect() } else { Vec::new() }))
    }

    /// Returns the tags of a member's draining pods, each with its weight relative to all `running` pods.
    fn track_draining(&mut self, member: &str, running: &[Pods<'_>], elapsed: i64) -> Vec<(String, f64)> {
        let sets = self.replica_sets.entry(member.to_owned()).or_default();
        sets.extend(running.iter().map(|pods| (pods.tag.to_owned(), ReplicaSet { share: pods.share, elapsed })));
        sets.retain(|_, set| elapsed - set.elapsed < DRAIN_SECONDS);
        let remaining =
            |set: &ReplicaSet| (-secs(elapsed - set.elapsed).as_secs_f64() / DRAIN_HALF_LIFE_SECONDS).exp2();
        let replaced = sets.iter().filter(|(_, set)| set.elapsed < elapsed);
        replaced.map(|(tag, set)| (tag.clone(), set.share * remaining(set))).collect()
    }

    /// Adds `load` to the tick with this number, which is the latest.
    fn record(&mut self, key: String, tick: usize, load: Load) {
        let totals = self.totals.entry(key).or_default();
        let before = totals.last().copied().unwrap_or_default();
        totals.resize(tick + 1, before);
        totals[tick] = before.combine(load, 1.0);
    }

    /// Returns the seconds from the first request until a member's latest sample, among those up to `arrived`.
    fn find_data_end(&self, member: &str, arrived: i64) -> Option<i64> {
        let Some(ingestion) = self.ingestion.as_ref().filter(|ingestion| ingestion.is_alone) else {
            return Some(arrived);
        };
        self.list_scrapes(member, ingestion, arrived - 600..arrived).last().map(|(at, _)| *at)
    }

    /// Returns the totals at each scrape after the start of a period, and up to its end.
    fn list_scrapes(&self, key: &str, ingestion: &Ingestion, period: Range<i64>) -> Vec<(i64, Load)> {
        let totals = self.totals.get(key).map_or(&[][..], Vec::as_slice);
        let total_at = |at: i64| totals.get(usize::try_from(at / TICK).ok()?).copied();
        let interval = ingestion.scrape.max(TICK);
        // Each target has its own phase.
        let phase = key.bytes().map(i64::from).sum::<i64>() * TICK % interval;
        let times = (period.start + 1..=period.end).filter(|at| at % interval == phase);
        let scrapes = times.filter_map(|at| Some((at, total_at(at)?)));
        let has_exported = |(at, total): &(i64, Load)| {
            total.requests > if ingestion.is_pushed { total_at(at - TICK).unwrap_or_default().requests } else { 0.0 }
        };
        scrapes.filter(has_exported).collect()
    }

    /// Returns the requests in a range, or `None` if it has fewer than two samples.
    fn increase(&self, key: &str, until: Timestamp, seconds: i64, arrived: i64) -> Option<Load> {
        let Some(ingestion) = &self.ingestion else { return Some(self.increase_at_once(key, until, seconds)) };
        let end = (until - self.started_at).as_secs();
        let scrapes = self.list_scrapes(key, ingestion, end - seconds..end.min(arrived));
        let [(first_at, first), .., (last_at, last)] = scrapes.as_slice() else { return None };
        let interval = ingestion.scrape.max(TICK);
        // Prometheus extrapolates to an end of the range only if a sample is near it.
        let extend = |gap: i64| if 10 * gap < 11 * interval { gap } else { interval / 2 };
        let covered = last_at - first_at;
        let extended = covered + extend(first_at - (end - seconds)) + extend(end - last_at);
        Some(
            Load::default()
                .combine(last.combine(*first, -1.0), secs(extended).as_secs_f64() / secs(covered).as_secs_f64()),
        )
    }

    fn increase_at_once(&self, key: &str, until: Timestamp, seconds: i64) -> Load {
        let Some(totals) = self.totals.get(key) else { return Load::default() };
        let total_at = |at: Timestamp| {
            let tick = usize::try_from((at - self.started_at).as_secs() / TICK).unwrap_or(0);
            totals[tick.min(totals.len() - 1)]
        };
        // Like `increase`, extrapolate from whole scrapes to the range.
        let scraped = (seconds / TICK * TICK).max(TICK);
        let factor = f64::from(u32::try_from(seconds).unwrap()) / f64::from(u32::try_from(scraped).unwrap());
        Load::default().combine(total_at(until).combine(total_at(until - secs(scraped)), -1.0), factor)
    }
}

/// Returns the keys in [`Service::totals`] of the pods that a query selects.
fn list_keys(member: &str, query: &str) -> Vec<String> {
    let Some((groups, _)) = query.split_once("pod=~\"checkout-(").and_then(|(_, pattern)| pattern.split_once(')'))
    else {
        return vec![member.to_owned()];
    };
    groups.split('|').filter_map(|group| Some(format!("{member}/{}", group.split('-').next()?))).collect()
}

#[allow(clippy::cast_possible_truncation, clippy::cast_precision_loss, clippy::cast_sign_loss)]
fn quantile(share: f64, mut values: Vec<f64>) -> Option<f64> {
    values.sort_by(f64::total_cmp);
    let rank = share * values.len().checked_sub(1)? as f64;
    let (below, above) = (values[rank.floor() as usize], values[rank.ceil() as usize]);
    Some(below + (above - below) * rank.fract())
}

impl Simulation {
    /// Switches to the shipped default gate, and serves ten minutes of requests before the rollout is applied.
    pub fn start_service(&mut self, load: impl FnMut(Pods<'_>) -> Load) {
        self.gates = configured();
        self.gates.success_rate = DefaultRate::default();
        let (totals, worst_pods, tags, replica_sets) = Default::default();
        self.service = Some(Service {
            counter: "http_requests_total",
            renamed_counter: None,
            rejected: None,
            is_scraped: true,
            scrape_seconds: 0,
            ingestion: None,
            started_at: self.now,
            totals,
            worst_pods,
            tags,
            replica_sets,
        });
        self.serve_ticks(600 / TICK, load);
    }

    /// Starts the run of v2 as a fix: with `resume`, if its first clusters are already failing (rule 91).
    pub fn resume_if_failing(&mut self) {
        self.settle();
        if self.reason() == "BaselineFailing" {
            self.apply_action(crds::ActionKind::Resume, "v2");
        }
    }

    /// Serves requests without measuring or deciding.
    pub fn serve_ticks(&mut self, ticks: i64, mut load: impl FnMut(Pods<'_>) -> Load) {
        for _ in 0..ticks {
            self.serve_tick(&mut load);
        }
    }

    /// Serves requests for `seconds`, and measures and decides whenever due.
    pub fn serve(&mut self, seconds: i64, load: impl FnMut(Pods<'_>) -> Load) {
        self.serve_until(seconds, |_| false, load);
    }

    /// Like [`Self::serve`], but stops after a decision for which `is_done`. Returns the seconds that have passed.
    pub fn serve_until(
        &mut self,
        seconds: i64,
        is_done: impl Fn(&Self) -> bool,
        mut load: impl FnMut(Pods<'_>) -> Load,
    ) -> i64 {
        self.settle();
        for tick in 1..=seconds / TICK {
            self.serve_tick(&mut load);
            if !self.measure().is_empty() || self.is_due() {
                self.settle();
                if is_done(self) {
                    return tick * TICK;
                }
            }
        }
        seconds
    }

    /// Returns whether the controller or an agent has something to do without a new measurement.
    pub fn is_due(&self) -> bool {
        self.wake_at.is_some_and(|at| at <= self.now) || self.agents.values().any(Agent::has_finished_rolling)
    }

    fn serve_tick(&mut self, load: &mut impl FnMut(Pods<'_>) -> Load) {
        let service = self.service.as_mut().expect("the service has started");
        let elapsed = (self.now - service.started_at).as_secs();
        for (member, agent) in &mut self.agents {
            let tag = tag_of(agent.live_images.as_ref());
            let running = service.tags.entry(member.clone()).or_default();
            if running.0 != tag {
                *running = (tag.to_owned(), elapsed);
            }
            let is_last_pod = agent.is_stateful;
            let share = match agent.canary() {
                Some(canary) => canary.share(),
                None if is_last_pod => 1.0 / f64::from(agent.desired),
                None => agent.rolling.as_ref().map_or(1.0, |rolling| rolling.share(agent)),
            };
            let age = elapsed - running.1;
            let pods = Pods { member, tag, newest_tag: tag, share, is_last_pod, is_draining: false, age, elapsed };
            let others = Pods { share: 1.0 - share, is_last_pod: false, ..pods };
            let mut groups = vec![pods];
            let rolling = agent.rolling.as_ref().map(|rolling| &rolling.old_images);
            match agent.held.as_ref().map(|held| &held.old_images).or(rolling) {
                Some(old_images) => groups.push(Pods { tag: tag_of(old_images.as_ref()), age: elapsed, ..others }),
                None if is_last_pod => groups.push(others),
                None => {}
            }
            let draining =
                if agent.drains_slowly { service.track_draining(member, &groups, elapsed) } else { Vec::new() };
            groups.extend(draining.iter().map(|(tag, share)| Pods {
                tag,
                share: *share,
                is_draining: true,
                age: elapsed,
                ..others
            }));
            let weight = 1.0 + draining.iter().map(|(_, share)| share).sum::<f64>();
            let tick = service.totals.get(member).map_or(1, Vec::len);
            // Each pod that is replaced hides one scrape interval of its requests.
            let scrape = service.ingestion.as_ref().map_or(TICK, |ingestion| ingestion.scrape.max(TICK));
            let hidden = rolling.map_or(0.0, |_| secs(scrape).as_secs_f64() / secs(agent.update_seconds).as_secs_f64());
            let mut worst_pod = 0.0_f64;
            for pods in groups.into_iter().filter(|pods| pods.share > 0.0) {
                let pods = Pods { share: pods.share / weight, ..pods };
                let whole = if agent.desired > 0 { load(pods) } else { Load::default() };
                worst_pod = worst_pod.max((whole.requests - whole.successful()) / f64::from(agent.desired.max(1)));
                let new = whole.times(pods.share * (1.0 - hidden).max(0.0));
                service.record(member.clone(), tick, new);
                let group = if agent.is_stateful { &u8::from(pods.is_last_pod).to_string() } else { pods.tag };
                service.record(format!("{member}/{group}"), tick, new);
            }
            service.worst_pods.insert(member.clone(), worst_pod / secs(TICK).as_secs_f64());
            agent.roll(TICK);
        }
        self.advance(TICK);
    }
}
