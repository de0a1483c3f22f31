//! Plans which pods ran when, and lists the releases that caused them.

use std::ops::Range;

use crds::WorkloadKind;
use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};

use super::spec::{HOUR, Loss, MINUTE, ReleaseKind, Spec, Workload};
use crate::playground::samples::image;

const REPLICAS: u32 = 3;
/// The characters of a template hash, which Kubernetes derives from decimal digits.
const HASH_ALPHABET: &[u8] = b"456789bcdf";
/// The characters of the random end of a pod name.
const NAME_ALPHABET: &[u8] = b"bcdfghjklmnpqrstvwxz2456789";
/// The time between the replacements of two pods.
const POD_INTERVAL: u32 = 20;
const RANDOM_KINDS: [ReleaseKind; 7] = {
    use ReleaseKind::{Errors, Good, Hang, Slow};
    [Good, Good, Good, Good, Errors, Slow, Hang]
};

/// The history of one namespace.
#[derive(Clone, Debug)]
pub struct History {
    /// Its parameters.
    pub spec: Spec,
    /// What happened, oldest first.
    pub releases: Vec<Release>,
    /// The samples that are left out.
    pub loss: Option<Loss>,
    pub(super) instances: Vec<Instance>,
}

/// A release to all clusters. Times are Unix seconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Release {
    /// The name of the workload.
    pub workload: String,
    /// What the release does.
    pub kind: ReleaseKind,
    /// The start of the first update.
    pub started_at: u32,
    /// The start of the team's revert.
    pub reverted_at: Option<u32>,
}

/// A workload on one cluster.
#[derive(Clone, Debug)]
pub(super) struct Instance {
    pub(super) workload: Workload,
    pub(super) cluster: String,
    /// All pods, oldest first.
    pub(super) pods: Vec<Pod>,
    /// All changes of the template, beginning with the first one.
    pub(super) updates: Vec<Update>,
    /// The periods in which a tenth of the requests fail, whatever the version.
    pub(super) outages: Vec<Range<u32>>,
}

#[derive(Clone, Debug)]
pub(super) struct Update {
    pub(super) hash: String,
    /// From the change of the template until the last pod is replaced.
    pub(super) period: Range<u32>,
}

#[derive(Clone, Debug)]
pub(super) struct Pod {
    pub(super) name: String,
    pub(super) template: Template,
    pub(super) life: Range<u32>,
    /// The seed of its traffic.
    pub(super) seed: u64,
}

/// A pod template on one cluster.
#[derive(Clone, Debug)]
pub(super) struct Template {
    pub(super) hash: String,
    pub(super) image: String,
    pub(super) kind: ReleaseKind,
}

impl History {
    /// Plans a history. Its samples are computed when a server loads it.
    pub fn generate(spec: Spec) -> Self {
        let mut planner = Planner { spec: &spec, random: SmallRng::seed_from_u64(spec.seed), releases: Vec::new() };
        let instances = spec.workloads.iter().flat_map(|workload| planner.plan_workload(workload)).collect();
        let mut releases = planner.releases;
        releases.sort_by_key(|release| release.started_at);
        Self { spec, releases, loss: None, instances }
    }

    /// Makes a tenth of the requests of a cluster fail in a period, whatever the version.
    pub fn add_outage(&mut self, cluster: &str, period: &Range<u32>) {
        for instance in self.instances.iter_mut().filter(|instance| instance.cluster == cluster) {
            instance.outages.push(period.clone());
        }
    }
}

struct Planner<'a> {
    spec: &'a Spec,
    random: SmallRng,
    releases: Vec<Release>,
}

impl Planner<'_> {
    fn plan_workload(&mut self, workload: &Workload) -> Vec<Instance> {
        let mut current = self.draw_templates(workload, 1, ReleaseKind::Good);
        let mut instances: Vec<_> =
            current.iter().zip(1_u32..).map(|(template, number)| self.install(workload, number, template)).collect();
        for ((started_at, kind), version) in self.draw_schedule(workload).into_iter().zip(2_u32..) {
            let templates = self.draw_templates(workload, version, kind);
            let stagger = self.choose(&[0, MINUTE, 4 * MINUTE]).min(20 * MINUTE / self.spec.clusters);
            self.update(&mut instances, &templates, started_at, self.spec.stagger.unwrap_or(stagger));
            let mut reverted_at = None;
            if kind == ReleaseKind::Good {
                current = templates;
            } else {
                let delay = self.spec.stagger.unwrap_or(0) * (self.spec.clusters - 1);
                let at = started_at + delay + self.random.random_range(35 * MINUTE..70 * MINUTE);
                self.update(&mut instances, &current, at, 0);
                reverted_at = Some(at);
            }
            self.releases.push(Release { workload: workload.name.clone(), kind, started_at, reverted_at });
            if workload.script.is_empty() {
                let index = self.random.random_range(0..instances.len());
                self.disturb(&mut instances[index], &current[index], started_at + 150 * MINUTE);
            }
        }
        instances
    }

    /// Returns the times and kinds of a workload's releases.
    fn draw_schedule(&mut self, workload: &Workload) -> Vec<(u32, ReleaseKind)> {
        let mut schedule = Vec::new();
        if workload.script.is_empty() {
            let mut at = self.spec.start() + self.random.random_range(2 * HOUR..4 * HOUR);
            while at < self.spec.end - 5 * HOUR {
                schedule.push((at, self.choose(&RANDOM_KINDS)));
                at += self.random.random_range(5 * HOUR..8 * HOUR);
            }
            return schedule;
        }
        let spacing = self.spec.hours * HOUR / u32::try_from(workload.script.len()).unwrap_or(u32::MAX);
        for (kind, index) in workload.script.iter().zip(0_u32..) {
            let delay = self.random.random_range(80 * MINUTE..90 * MINUTE);
            schedule.push((self.spec.start() + index * spacing + delay, *kind));
        }
        schedule
    }

    /// Returns the template of a version on each cluster.
    fn draw_templates(&mut self, workload: &Workload, version: u32, kind: ReleaseKind) -> Vec<Template> {
        let shared = self.draw_text(HASH_ALPHABET, 10);
        let clusters = 0..self.spec.clusters;
        let draw = |_| Template {
            hash: if workload.differs_by_cluster { self.draw_text(HASH_ALPHABET, 9) } else { shared.clone() },
            image: image(&workload.name, &format!("v{version}")),
            kind,
        };
        clusters.map(draw).collect()
    }

    fn install(&mut self, workload: &Workload, cluster_number: u32, template: &Template) -> Instance {
        let start = self.spec.start();
        let end = self.spec.end;
        Instance {
            workload: workload.clone(),
            cluster: format!("prod-{cluster_number}"),
            pods: (0..REPLICAS).map(|ordinal| self.create_pod(workload, template, ordinal, start..end)).collect(),
            updates: vec![Update { hash: template.hash.clone(), period: start..start }],
            outages: Vec::new(),
        }
    }

    /// Changes the template of one cluster after the other, `stagger` seconds apart.
    fn update(&mut self, instances: &mut [Instance], templates: &[Template], start: u32, stagger: u32) {
        for ((instance, template), index) in instances.iter_mut().zip(templates).zip(0_u32..) {
            let at = start + index * stagger;
            self.replace_pods(instance, template, at);
            instance.updates.push(Update { hash: template.hash.clone(), period: at..at + REPLICAS * POD_INTERVAL });
        }
    }

    fn replace_pods(&mut self, instance: &mut Instance, template: &Template, start: u32) {
        // Only a Deployment starts a pod before it stops the old one.
        let (stop_delay, start_delay) =
            if instance.workload.kind == WorkloadKind::Deployment { (15, 0) } else { (0, 10) };
        let end = self.spec.end;
        let running = instance.pods.iter_mut().filter(|pod| pod.life.end == end);
        let mut created = Vec::new();
        for (old, index) in running.zip(0..REPLICAS) {
            let at = start + index * POD_INTERVAL;
            old.life.end = at + stop_delay;
            created.push(self.create_pod(&instance.workload, template, index, at + start_delay..end));
        }
        instance.pods.extend(created);
    }

    /// Adds something that is no release: a drained node, an autoscaler's extra pods, or an outage.
    fn disturb(&mut self, instance: &mut Instance, template: &Template, at: u32) {
        match self.random.random_range(0..3_u8) {
            0 => self.replace_pods(instance, template, at),
            1 => {
                for ordinal in REPLICAS..REPLICAS + 2 {
                    let pod = self.create_pod(&instance.workload, template, ordinal, at..at + 40 * MINUTE);
                    instance.pods.push(pod);
                }
            }
            _ => instance.outages.push(at..at + 8 * MINUTE),
        }
    }

    fn create_pod(&mut self, workload: &Workload, template: &Template, ordinal: u32, life: Range<u32>) -> Pod {
        let suffix = match workload.kind {
            WorkloadKind::Deployment => format!("{}-{}", template.hash, self.draw_text(NAME_ALPHABET, 5)),
            WorkloadKind::StatefulSet => ordinal.to_string(),
            WorkloadKind::DaemonSet => self.draw_text(NAME_ALPHABET, 5),
        };
        let mut name = format!("{}-{suffix}", workload.name);
        // The API server shortens a generated name to 63 characters, and keeps its five random ones.
        if name.len() > 63 {
            name.replace_range(58..name.len() - 5, "");
        }
        Pod { name, template: template.clone(), life, seed: self.random.random() }
    }

    fn draw_text(&mut self, alphabet: &[u8], length: usize) -> String {
        (0..length).map(|_| char::from(self.choose(alphabet))).collect()
    }

    fn choose<T: Copy>(&mut self, options: &[T]) -> T {
        options[self.random.random_range(0..options.len())]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seed_determines_the_releases() {
        let releases = |seed| History::generate(Spec::new("shop", seed)).releases;
        assert_eq!(releases(1), releases(1));
        assert_ne!(releases(1), releases(2));
    }

    #[test]
    fn revert_returns_to_the_last_good_template() {
        let script = [ReleaseKind::Good, ReleaseKind::Hang];
        let history = History::generate(Spec::scripted("shop", vec![Workload::new("cart", &script)]));
        let hashes: Vec<_> = history.instances[0].updates.iter().map(|update| &update.hash).collect();
        assert_eq!(hashes.len(), 4);
        assert_eq!(hashes[3], hashes[1]);
        assert!(history.releases[1].reverted_at.unwrap() < history.spec.end - 10 * MINUTE);
    }
}
