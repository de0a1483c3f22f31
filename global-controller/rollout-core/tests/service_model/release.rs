//! Runs one release of a [`Service`] through the decision core, and counts what its users get.

use crds::Phase;
use rollout_core::AlertKind;

use super::background::{Position, Row, Traffic, cluster_index, member_name};
use super::faults::{FIX, RELEASE, Service, Symptom};
use super::promises::{Experience, Harm, Observation, Oracle, Promise};
use crate::simulation::service::TICK;
use crate::simulation::transcript::Transcript;
use crate::simulation::{Simulation, Spec, images};
use crate::traffic::Random;

/// The seconds of traffic that the simulation serves before the rollout is applied.
pub const BASELINE_SECONDS: i64 = 600;
/// How long a person needs to end the harm, from the first alert on, in seconds.
pub const RESPONSE_SECONDS: i64 = 900;
pub const HOUR: i64 = 3600;
const REPLICAS: i32 = 10;

/// The steps of a rollout. A soak follows each stage.
#[derive(Clone, Copy, Debug)]
pub enum Steps {
    Readme,
    WithoutPodStep,
    /// One pod on half of the clusters, and then all pods of all clusters.
    WidePodStep,
    /// A third of the clusters.
    OneThird,
    /// A stage with the first third of the clusters, and then one with [`Self::WithoutPodStep`].
    TwoStages,
}

impl Steps {
    /// Returns the weight of each step, and whether it updates only one pod.
    fn weights(self) -> &'static [(u32, bool)] {
        match self {
            Self::Readme => &[(10, true), (10, false), (50, false)],
            Self::WithoutPodStep | Self::TwoStages => &[(10, false), (50, false)],
            Self::WidePodStep => &[(50, true)],
            Self::OneThird => &[(33, false)],
        }
    }
}

/// What a person or the controller does during a release.
#[derive(Clone, Copy, Debug)]
pub enum Action {
    Cordon(usize),
    Uncordon(usize),
    ChangeLeader,
    /// Submits a later revision that ends all harm.
    ReleaseFix,
}

#[derive(Clone, Debug)]
pub struct Rollout {
    pub clusters: usize,
    pub steps: Steps,
    /// The length of each pause and soak in seconds.
    pub pause: i64,
    /// Whether clusters are updated one at a time, and each takes a minute to become healthy.
    pub is_sequential: bool,
    /// The seconds in which a cluster replaces all of its pods.
    pub update: i64,
    /// `Supersede`, `Queue` or `Pipeline`.
    pub on_new_revision: &'static str,
    /// The rollback window in seconds.
    pub window: i64,
    /// The seconds after which the simulation stops, including the window.
    pub follow: i64,
    /// The actions, each with its seconds since the rollout was applied.
    pub actions: Vec<(i64, Action)>,
    /// Whether the traffic has spikes in its duration.
    pub has_spikes: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    Passed,
    /// The run had not ended when the simulation stopped.
    Held,
    /// All clusters were rolled back, with or without a quarantine.
    Rejected,
}

/// The result of one release. Times are in seconds.
#[derive(Clone, Debug)]
#[allow(clippy::struct_excessive_bools)] // The flags are independent facts.
pub struct Outcome {
    pub ending: Ending,
    /// From the start of the release until its ending, or until the simulation stops.
    pub duration: i64,
    /// From the first harm, or else the first update, until a cluster returns to the old image.
    pub first_rollback: Option<i64>,
    /// Whether a cluster returned to the old image while the release was not rejected.
    pub has_cluster_rollback: bool,
    pub has_held: bool,
    pub is_quarantined: bool,
    /// Whether the run has alerted, and ended neither in a success nor in a quarantine.
    pub needs_person: bool,
    /// The number of clusters that got the release.
    pub clusters_reached: usize,
    /// The requests that the fault made fail or hang, and those that it made slow, until a person has responded to an alert.
    pub failed_requests: f64,
    pub slow_requests: f64,
    pub violations: Vec<(Promise, String)>,
}

impl Rollout {
    /// Returns the README's rollout on ten clusters, followed for two hours.
    pub fn readme() -> Self {
        Self {
            clusters: 10,
            steps: Steps::Readme,
            pause: 300,
            is_sequential: false,
            update: 0,
            on_new_revision: "Supersede",
            window: 0,
            follow: 2 * HOUR,
            actions: Vec::new(),
            has_spikes: false,
        }
    }

    /// Returns the rollout on another number of clusters, followed until the end of a rollback window.
    pub fn with_window(self, clusters: usize, window: i64) -> Self {
        Self { clusters, window, follow: self.follow + window, ..self }
    }

    /// Draws enough traffic from a series for this rollout.
    pub fn draw_traffic(&self, rows: &[Row], position: Position, random: &mut Random) -> Traffic {
        Traffic::draw(rows, position, self.clusters, BASELINE_SECONDS + self.follow, random)
    }

    /// Returns a healthy service whose clusters replay separate parts of a series.
    pub fn draw_service(&self, rows: &[Row], random: &mut Random) -> Service {
        Service::new(self.draw_traffic(rows, Position::Separate, random))
    }

    pub fn run(&self, service: Service) -> Outcome {
        self.run_in(self.create_simulation(), service)
    }

    /// Runs a release, and returns its readable transcript.
    pub fn transcribe(&self, service: Service) -> String {
        let transcript = Transcript::readable();
        let mut sim = self.create_simulation();
        sim.transcript = transcript.clone();
        self.run_in(sim, service);
        transcript.text()
    }

    fn run_in(&self, sim: Simulation, service: Service) -> Outcome {
        let mut release = Release::start(self, sim, service);
        release.settle(&[]);
        while release.seconds() < self.follow && !release.is_over() {
            release.tick();
        }
        release.finish()
    }

    fn sum_of_pauses(&self) -> i64 {
        let soaks = if matches!(self.steps, Steps::TwoStages) { 2 } else { 1 };
        (self.steps.weights().len() as i64 + soaks) * self.pause
    }

    fn create_simulation(&self) -> Simulation {
        let pause = self.pause;
        let format_step = |(weight, is_pod_step): &(u32, bool)| {
            format!("{{setWeight: {weight}, pause: {pause}{}}}", if *is_pod_step { ", pods: 1" } else { "" })
        };
        let steps = format!("[{}]", self.steps.weights().iter().map(format_step).collect::<Vec<_>>().join(", "));
        let names: Vec<String> = (0..self.clusters).map(member_name).collect();
        let mut sim = Simulation::new(Spec::selecting(&steps), &names.iter().map(String::as_str).collect::<Vec<_>>());
        sim.is_thorough = false;
        for agent in sim.agents.values_mut() {
            agent.desired = REPLICAS;
            agent.update_seconds = self.update;
        }
        sim.edit(|spec| {
            spec.max_concurrency = Some(if self.is_sequential { "1" } else { "'100%'" }.to_owned());
            spec.min_ready_seconds = self.is_sequential.then_some(60);
            spec.soak_seconds = Some(pause);
            spec.rollback = Some(format!("{{window: {}}}", self.window));
            spec.queue = self.on_new_revision == "Queue";
            spec.pipeline = self.on_new_revision == "Pipeline";
            if matches!(self.steps, Steps::TwoStages) {
                let first =
                    format!("{{name: first, targetClusters: {:?}, soak: {pause}}}", &names[..names.len().div_ceil(3)]);
                let second = format!(
                    "{{name: second, clusterSelector: {{matchLabels: {{env: prod}}}}, steps: {steps}, soak: {pause}}}"
                );
                spec.stages = Some(format!("[{first}, {second}]"));
            }
        });
        sim
    }
}

/// A release in progress. Times are in seconds since the first request.
struct Release<'a> {
    rollout: &'a Rollout,
    sim: Simulation,
    service: Service,
    oracle: Oracle,
    elapsed: i64,
    /// The time since which each cluster has had a pod of the release.
    updated_at: Vec<Option<i64>>,
    is_reached: Vec<bool>,
    first_update_at: Option<i64>,
    first_harm_at: Option<i64>,
    first_alert_at: Option<i64>,
    ended_at: Option<i64>,
    has_fix: bool,
    /// Whether the fault affected any pod in the last tick.
    is_harming: bool,
    outcome: Outcome,
}

impl<'a> Release<'a> {
    fn start(rollout: &'a Rollout, mut sim: Simulation, service: Service) -> Self {
        sim.start_service(|pods| service.load(pods));
        sim.agents.values_mut().for_each(|agent| agent.drains_slowly = service.drains_slowly);
        sim.service.as_mut().unwrap().ingestion.clone_from(&service.ingestion);
        let mut oracle = Oracle::new(rollout.clusters, rollout.sum_of_pauses(), rollout.has_spikes);
        oracle.ingestion.clone_from(&service.ingestion);
        if let Some(outage) = service.outage.as_ref().filter(|outage| outage.period.start < BASELINE_SECONDS) {
            let experience = Experience { harm: Harm::of(&outage.symptom), ..Experience::default() };
            for at in (outage.period.start..outage.period.end.min(BASELINE_SECONDS)).step_by(TICK as usize) {
                outage.clusters.clone().for_each(|cluster| oracle.record_tick(cluster, at, experience));
            }
        }
        Self {
            rollout,
            sim,
            service,
            oracle,
            elapsed: BASELINE_SECONDS,
            updated_at: vec![None; rollout.clusters],
            is_reached: vec![false; rollout.clusters],
            first_update_at: None,
            first_harm_at: None,
            first_alert_at: None,
            ended_at: None,
            has_fix: false,
            is_harming: false,
            outcome: Outcome {
                ending: Ending::Held,
                duration: 0,
                first_rollback: None,
                has_cluster_rollback: false,
                has_held: false,
                is_quarantined: false,
                needs_person: false,
                clusters_reached: 0,
                failed_requests: 0.0,
                slow_requests: 0.0,
                violations: Vec::new(),
            },
        }
    }

    /// Returns the seconds since the rollout was applied.
    fn seconds(&self) -> i64 {
        self.elapsed - BASELINE_SECONDS
    }

    fn has_person_responded(&self) -> bool {
        self.first_alert_at.is_some_and(|at| self.elapsed >= at + RESPONSE_SECONDS)
    }

    /// Returns whether nothing that is left to simulate can change the outcome.
    fn is_over(&self) -> bool {
        if self.has_fix {
            return self.sim.status.queued_revision.is_none() && self.sim.status.runs.len() <= 1;
        }
        let has_actions = self.rollout.actions.iter().any(|(at, _)| *at >= self.seconds());
        match self.outcome.ending {
            // A bad release that has passed goes on hurting its users.
            Ending::Passed => self.service.fault.is_none() && !has_actions,
            Ending::Rejected => !self.is_harming || self.has_person_responded(),
            Ending::Held => false,
        }
    }

    fn tick(&mut self) {
        let actions = self.rollout.actions.iter().filter(|(at, _)| at / TICK == self.seconds() / TICK);
        let actions: Vec<Action> = actions.map(|(_, action)| *action).collect();
        for action in &actions {
            self.act(*action);
        }
        self.serve();
        let measurements = self.sim.measure();
        if !measurements.is_empty() || !actions.is_empty() || self.sim.is_due() {
            self.settle(&measurements);
        }
    }

    fn act(&mut self, action: Action) {
        match action {
            Action::Cordon(cluster) => {
                self.sim.cordon(&member_name(cluster), true);
                self.oracle.cordon(cluster, true);
            }
            Action::Uncordon(cluster) => {
                self.sim.cordon(&member_name(cluster), false);
                self.oracle.cordon(cluster, false);
            }
            Action::ChangeLeader => self.sim.start_term(),
            Action::ReleaseFix => {
                self.sim.edit(|spec| spec.image = Some(FIX.to_owned()));
                self.has_fix = true;
            }
        }
    }

    /// Serves the requests of one tick.
    fn serve(&mut self) {
        let elapsed = self.elapsed;
        self.service.set_ages(self.updated_at.iter().map(|at| at.map(|at| elapsed - at)).collect(), elapsed);
        let is_counted = !self.has_person_responded();
        let Self { sim, service, outcome, .. } = self;
        let mut felt = vec![Experience::default(); self.rollout.clusters];
        let mut is_harming = false;
        sim.serve_ticks(1, |pods| {
            let load = service.load(pods);
            let fault = service.find_fault(pods);
            is_harming |= fault.is_some();
            let usual_requests = service.usual_load(pods).requests * pods.share;
            if let Some(symptom) = fault.filter(|_| is_counted) {
                count_harm(outcome, symptom, usual_requests);
            }
            let Experience { harm, requests, has_errors, is_slow } = &mut felt[cluster_index(pods.member)];
            *has_errors |= load.server_errors > 0.0 || matches!(fault, Some(Symptom::Lost(..)));
            if !pods.is_draining {
                let symptoms = fault.into_iter().chain(service.find_outage(pods).map(|outage| &outage.symptom));
                *requests += symptoms.clone().map(Symptom::hit_share).fold(0.0, f64::max) * usual_requests;
                *is_slow |= symptoms.clone().any(|symptom| matches!(symptom, Symptom::Slowness(_)));
                *harm = symptoms
                    .filter_map(Harm::of)
                    .chain(*harm)
                    .max_by_key(|harm| (*harm == Harm::Hang, *harm == Harm::Errors));
            }
            load
        });
        for (cluster, experience) in felt.into_iter().enumerate() {
            self.oracle.record_tick(cluster, elapsed, experience);
            if experience.harm.is_some() || is_harming {
                self.first_harm_at.get_or_insert(elapsed);
            }
        }
        self.is_harming = is_harming;
        self.elapsed += TICK;
    }

    /// Lets the controller and the agents act, and observes the result.
    fn settle(&mut self, measurements: &[String]) {
        let lines = self.sim.settle();
        let Self { sim, elapsed, .. } = self;
        if std::env::var_os("LOG").is_some() {
            for line in measurements.iter().chain(&lines) {
                println!("{:>5}s {line}", *elapsed - BASELINE_SECONDS);
            }
        }
        if self.has_fix {
            return self.oracle.observe_fix(*elapsed, &sim.status);
        }
        let release = Some(images(RELEASE));
        let count_pods = |agent: &crate::simulation::Agent| {
            if agent.live_images == release {
                agent.held.as_ref().map_or(agent.desired, |held| held.new_pods)
            } else {
                0
            }
        };
        let pods: Vec<i32> = sim.agents.values().map(count_pods).collect();
        let is_rejected = matches!(sim.status.phase, Some(Phase::RollingBack | Phase::RolledBack | Phase::Failed));
        let is_alerting =
            sim.alerts().iter().any(|alert| alert.until.is_none() && alert.kind != AlertKind::ApprovalWaiting);
        let seen =
            Observation { pods: &pods, lines: &lines, measurements, status: &sim.status, is_alerting, is_rejected };
        self.oracle.observe(*elapsed, &seen);
        if is_alerting {
            self.first_alert_at.get_or_insert(*elapsed);
        }
        self.record_pods(&pods, is_rejected);
        self.outcome.has_held |= self.sim.status.phase == Some(Phase::Holding);
        let has_passed = self.sim.state.run().is_some_and(|run| run.is_accepted() && run.window_ends_at().is_none());
        if is_rejected || has_passed {
            self.outcome.ending = if is_rejected { Ending::Rejected } else { Ending::Passed };
            self.ended_at.get_or_insert(self.seconds());
        }
    }

    fn record_pods(&mut self, pods: &[i32], is_rejected: bool) {
        for (cluster, pods) in pods.iter().enumerate() {
            if *pods > 0 {
                self.is_reached[cluster] = true;
                self.updated_at[cluster].get_or_insert(self.elapsed);
                self.first_update_at.get_or_insert(self.elapsed);
            } else if self.updated_at[cluster].take().is_some() {
                let onset = self.first_harm_at.or(self.first_update_at).unwrap_or(self.elapsed);
                self.outcome.first_rollback.get_or_insert(self.elapsed - onset);
                self.outcome.has_cluster_rollback |= !is_rejected;
            }
        }
    }

    fn finish(mut self) -> Outcome {
        if self.outcome.ending == Ending::Passed {
            self.oracle.finish();
        }
        // Without a rollback window, the success ends the run even if the simulation went on.
        let has_succeeded = self.sim.status.phase == Some(Phase::Succeeded);
        let is_quarantined = !self.sim.status.quarantined_revisions.is_empty();
        let is_decided = has_succeeded || is_quarantined;
        Outcome {
            ending: if has_succeeded { Ending::Passed } else { self.outcome.ending },
            duration: self.ended_at.unwrap_or(self.seconds()),
            is_quarantined,
            needs_person: self.first_alert_at.is_some() && !is_decided,
            clusters_reached: self.is_reached.iter().filter(|is_reached| **is_reached).count(),
            violations: self.oracle.violations,
            ..self.outcome
        }
    }
}

fn count_harm(outcome: &mut Outcome, symptom: &Symptom, requests: f64) {
    match symptom {
        Symptom::Slowness(_) => outcome.slow_requests += requests,
        _ => outcome.failed_requests += symptom.hit_share() * requests,
    }
}
