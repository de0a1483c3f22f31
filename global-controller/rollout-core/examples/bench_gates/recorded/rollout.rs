//! Runs one release in the simulation, and observes which image each cluster runs.

use std::cell::RefCell;

use crds::Phase;

use crate::simulation::service::{Load, Pods};
use crate::simulation::{Simulation, Spec, images};
use crate::traffic::Random;

/// The seconds of traffic that the simulation serves before the rollout is applied.
pub const BASELINE_SECONDS: i64 = 600;
pub const PAUSE_SECONDS: i64 = 300;
const REPLICAS: i32 = 10;

#[derive(Clone, Copy)]
pub enum Steps {
    Readme,
    WithoutPodStep,
}

impl Steps {
    fn yaml(self) -> &'static str {
        match self {
            Self::Readme => {
                "[{setWeight: 10, pods: 1, pause: 300}, {setWeight: 10, pause: 300}, {setWeight: 50, pause: 300}]"
            }
            Self::WithoutPodStep => "[{setWeight: 10, pause: 300}, {setWeight: 50, pause: 300}]",
        }
    }

    /// Returns the seconds after which a release is late: its pauses, its soak, and 30 more minutes.
    pub fn late_after(self) -> i64 {
        let pauses = match self {
            Self::Readme => 3,
            Self::WithoutPodStep => 2,
        };
        (pauses + 1) * PAUSE_SECONDS + 1800
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Ending {
    Passed,
    Held,
    Rejected,
    /// The release does not meet the precondition of its scenario.
    Excluded,
}

/// The result of one release. Times are in seconds.
#[derive(Clone, Copy)]
pub struct ReleaseOutcome {
    pub ending: Ending,
    /// From the start of the release until its ending, or until the replay stops.
    pub duration: i64,
    pub is_late: bool,
    /// From the onset of the fault, or the first update of a good release, until a cluster returns to the old image.
    pub first_rollback: Option<i64>,
    /// From the same onset until the rejection.
    pub rejection: Option<i64>,
    /// Whether a cluster returned to the old image while the release was not rejected.
    pub has_cluster_rollback: bool,
    /// Flagger's ending on the same traffic, in the scenarios that compare it.
    pub flagger: Option<Ending>,
}

/// What the clusters ran. Times are in seconds since the start of the release.
#[derive(Default)]
pub struct Timeline {
    /// Whether each cluster has a pod with the new image now.
    is_updated: Vec<bool>,
    /// When each cluster first got the new image.
    pub updated_at: Vec<Option<i64>>,
    /// When half of the fleet first had the new image.
    pub half_updated_at: Option<i64>,
    rollbacks: Vec<i64>,
    has_cluster_rollback: bool,
}

impl Timeline {
    pub fn is_any_updated(&self) -> bool {
        self.is_updated.contains(&true)
    }

    pub fn is_half_updated(&self) -> bool {
        2 * self.is_updated.iter().filter(|is_updated| **is_updated).count() >= self.is_updated.len()
    }

    pub fn first_update(&self) -> Option<i64> {
        self.updated_at.iter().flatten().min().copied()
    }

    fn observe(&mut self, sim: &Simulation, seconds: i64) {
        let new_images = Some(images("v2"));
        for (cluster, agent) in sim.agents.values().enumerate() {
            let is_updated = agent.live_images == new_images;
            if is_updated {
                self.updated_at[cluster].get_or_insert(seconds);
            } else if self.is_updated[cluster] {
                self.rollbacks.push(seconds);
                self.has_cluster_rollback |= !is_rejected(sim);
            }
            self.is_updated[cluster] = is_updated;
        }
        if self.is_half_updated() {
            self.half_updated_at.get_or_insert(seconds);
        }
    }
}

#[derive(Clone, Copy)]
pub struct Rollout {
    pub clusters: usize,
    pub steps: Steps,
    /// The rollback window in seconds.
    pub window: i64,
    /// The seconds after which the replay stops, including the window.
    pub follow: i64,
}

impl Rollout {
    /// Returns the README's rollout on ten clusters, followed until it is late.
    pub fn readme() -> Self {
        Self { clusters: 10, steps: Steps::Readme, window: 0, follow: Steps::Readme.late_after() }
    }

    /// Returns the README's rollout with a rollback window.
    pub fn with_window(clusters: usize, window: i64) -> Self {
        Self { clusters, window, follow: Steps::Readme.late_after() + window, ..Self::readme() }
    }

    /// Runs the release, and counts times from its first update.
    pub fn run(self, load: impl Fn(Pods<'_>) -> Load) -> ReleaseOutcome {
        self.run_with_onset(|pods, _| load(pods), Timeline::first_update)
    }

    /// Runs the release with a load that can depend on the whole fleet, and counts times from `onset`.
    pub fn run_with_onset(
        self,
        load: impl Fn(Pods<'_>, &Timeline) -> Load,
        onset: impl Fn(&Timeline) -> Option<i64>,
    ) -> ReleaseOutcome {
        let timeline = RefCell::new(Timeline {
            is_updated: vec![false; self.clusters],
            updated_at: vec![None; self.clusters],
            ..Timeline::default()
        });
        let load = |pods: Pods<'_>| load(pods, &timeline.borrow());
        let mut sim = self.create_simulation();
        sim.start_service(load);
        let started_at = sim.now;
        // Agents change images only while the simulation settles, and this runs after each time.
        let observe = |sim: &Simulation| {
            timeline.borrow_mut().observe(sim, (sim.now - started_at).as_secs());
            is_rejected(sim) || sim.state.run().is_some_and(|run| run.is_accepted() && run.window_ends_at().is_none())
        };
        sim.settle();
        observe(&sim);
        let duration = sim.serve_until(self.follow, observe, load);

        let timeline = timeline.into_inner();
        let ending = match sim.phase() {
            _ if is_rejected(&sim) => Ending::Rejected,
            Phase::Succeeded => Ending::Passed,
            _ => Ending::Held,
        };
        let onset = onset(&timeline);
        let since_onset = |at: i64| onset.filter(|onset| *onset <= at).map(|onset| at - onset);
        ReleaseOutcome {
            ending,
            duration,
            is_late: duration > self.steps.late_after(),
            first_rollback: timeline.rollbacks.iter().copied().find_map(since_onset),
            rejection: since_onset(duration).filter(|_| ending == Ending::Rejected),
            has_cluster_rollback: timeline.has_cluster_rollback,
            flagger: None,
        }
    }

    fn create_simulation(self) -> Simulation {
        let names: Vec<String> = (0..self.clusters).map(member_name).collect();
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        let mut sim = Simulation::new(Spec::selecting(self.steps.yaml()), &names);
        sim.is_thorough = false;
        sim.agents.values_mut().for_each(|agent| agent.desired = REPLICAS);
        sim.edit(|spec| {
            spec.max_concurrency = Some("'100%'".to_owned());
            spec.soak_seconds = Some(PAUSE_SECONDS);
            spec.rollback = Some(format!("{{window: {}}}", self.window));
        });
        sim
    }
}

fn is_rejected(sim: &Simulation) -> bool {
    sim.state.run().is_some_and(rollout_core::Run::is_rolled_back)
}

/// Returns a name with three digits, so that the order of names is the order of indexes.
pub fn member_name(cluster: usize) -> String {
    format!("m{:03}", cluster + 1)
}

pub fn cluster_index(pods: Pods<'_>) -> usize {
    pods.member[1..].parse::<usize>().unwrap() - 1
}

/// Returns the load of some of a member's pods. The fake Prometheus gives them their share of it, but a request fails in
/// one pod, so the failures of a tick all go to the canary or all to the old pods.
pub fn on_pods(load: Load, pods: Pods<'_>, seed: u64) -> Load {
    // With many failures, each group gets about its share.
    if load.server_errors * pods.share.min(1.0 - pods.share) >= 1.0 {
        return load;
    }
    let draw = Random(seed ^ ((pods.elapsed as u64) << 16 | cluster_index(pods) as u64)).uniform();
    let is_hit = if pods.tag == pods.newest_tag { draw < pods.share } else { draw >= 1.0 - pods.share };
    let server_errors = if is_hit { load.server_errors / pods.share } else { 0.0 };
    Load { requests: load.requests - load.server_errors + server_errors, server_errors, ..load }
}
