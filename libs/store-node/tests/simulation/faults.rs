//! Fault injection. Each seed enables a random subset of the faults (swarm testing), so some runs exercise a single
//! kind.

use store_node::{DiskState, Input};

use crate::network::Network;
use crate::rng::Rng;
use crate::simulator::{Event, Options, Simulator, TICK_MICROS};

/// Choices for the number of entries between snapshots. Small, so that every run takes several.
const SNAPSHOT_ENTRIES: [u64; 3] = [5, 15, 50];
/// Maximum downtime of a replica in microseconds. Spans several elections.
const DOWN_MICROS: u64 = 900_000;
/// Maximum duration of a disk stall or process pause in microseconds. Spans several election timeouts.
const STALL_MICROS: u64 = 500_000;
/// Maximum delay of a slow link in microseconds. Longer than the retry interval of a read.
const SLOW_LINK_MICROS: u64 = 150_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Isolate,
    CutOneWay,
    Split,
    HealNetwork,
    BreakConnection,
    SlowLink,
    Crash,
    PowerLoss,
    DiskStall,
    ClockDrift,
    Pause,
    TransferLeadership,
    Eligibility,
    MembershipChange,
}

const ALL_FAULTS: [Fault; 14] = [
    Fault::Isolate,
    Fault::CutOneWay,
    Fault::Split,
    Fault::HealNetwork,
    Fault::BreakConnection,
    Fault::SlowLink,
    Fault::Crash,
    Fault::PowerLoss,
    Fault::DiskStall,
    Fault::ClockDrift,
    Fault::Pause,
    Fault::TransferLeadership,
    Fault::Eligibility,
    Fault::MembershipChange,
];

/// The fault configuration of one run.
#[derive(Clone, Copy, Debug)]
pub struct FaultProfile {
    faults: [bool; ALL_FAULTS.len()],
    pub crashes: bool,
    pub corrupts_snapshots: bool,
    pub snapshot_entries: u64,
    /// Mean interval between faults, in microseconds.
    pub fault_interval: u64,
    loss_per_thousand: u64,
    slow_per_thousand: u64,
    slow_micros: u64,
    adversarial: bool,
}

impl FaultProfile {
    /// Generates a random profile. Crashes are enabled for odd seeds only.
    pub fn random(options: &Options, rng: &mut Rng) -> Self {
        let mut faults = ALL_FAULTS.map(|_| rng.chance(600));
        let crashes = options.seed % 2 == 1;
        for (enabled, fault) in faults.iter_mut().zip(ALL_FAULTS) {
            match fault {
                Fault::Crash => *enabled = crashes,
                Fault::PowerLoss => *enabled &= crashes,
                Fault::HealNetwork => *enabled = true,
                Fault::MembershipChange => *enabled = rng.chance(400),
                _ => {}
            }
        }
        Self {
            faults,
            crashes,
            corrupts_snapshots: crashes && rng.chance(500),
            snapshot_entries: SNAPSHOT_ENTRIES[rng.index(SNAPSHOT_ENTRIES.len())],
            fault_interval: rng.between(4, 30) * TICK_MICROS,
            loss_per_thousand: if rng.chance(500) { rng.below(150) } else { 0 },
            slow_per_thousand: if rng.chance(500) { rng.below(200) } else { 0 },
            slow_micros: rng.between(5_000, 200_000),
            adversarial: rng.chance(250),
        }
    }

    pub fn apply(&self, network: &mut Network) {
        network.loss_per_thousand = self.loss_per_thousand;
        network.slow_per_thousand = self.slow_per_thousand;
        network.slow_micros = self.slow_micros;
        network.adversarial = self.adversarial;
    }
}

impl Simulator {
    /// Injects one fault and schedules the next.
    pub fn inject_random_fault(&mut self) {
        if self.healing {
            return;
        }
        let enabled: Vec<_> = ALL_FAULTS.iter().zip(self.profile.faults).filter(|(_, enabled)| *enabled).collect();
        let (fault, _) = enabled[self.rng.index(enabled.len())];
        let ids = self.ids();
        // Favor the leader, because most bugs involve it.
        let leader = self.find_leader().filter(|_| self.rng.chance(400));
        let id = leader.unwrap_or(ids[self.rng.index(ids.len())]);
        self.trace.record(self.now, [3, id, 0, 0], || format!("fault {fault:?} at {id}"));
        self.inject_fault(*fault, id, &ids);
        let pause = self.rng.below(2 * self.profile.fault_interval) + 1;
        self.schedule(pause, Event::Fault);
    }

    fn inject_fault(&mut self, fault: Fault, id: u64, ids: &[u64]) {
        match fault {
            Fault::Isolate => self.partition(|from, to| from == id || to == id),
            Fault::CutOneWay => {
                let all = self.rng.chance(500);
                let other = ids[self.rng.index(ids.len())];
                let outbound = self.rng.chance(500);
                self.partition(|from, to| {
                    let (own, peer) = if outbound { (from, to) } else { (to, from) };
                    own == id && (all || peer == other)
                });
            }
            Fault::Split => {
                let side = self.rng.next();
                self.partition(|from, to| (side >> from) & 1 != (side >> to) & 1);
            }
            Fault::HealNetwork => {
                self.network.heal();
                self.profile.apply(&mut self.network);
            }
            Fault::BreakConnection => {
                let other = ids[self.rng.index(ids.len())];
                if other != id {
                    self.network.break_connection(id, other, self.now, &mut self.rng);
                    self.queue_input(id, Input::Unreachable { peer: other });
                }
            }
            Fault::SlowLink => {
                let delay = self.rng.below(SLOW_LINK_MICROS);
                let other = ids[self.rng.index(ids.len())];
                self.network.set_extra_delay(id, other, delay);
            }
            Fault::Crash => self.crash_and_restart(id),
            Fault::PowerLoss => ids.iter().for_each(|id| self.crash_and_restart(*id)),
            Fault::DiskStall => {
                let until = self.now + self.rng.below(STALL_MICROS);
                self.replicas.get_mut(&id).expect("all replicas exist").stalled_until = until;
            }
            Fault::ClockDrift => {
                let tick = self.rng.between(TICK_MICROS / 2, TICK_MICROS * 2);
                self.replicas.get_mut(&id).expect("all replicas exist").tick_micros = tick;
            }
            Fault::Pause => {
                let replica = self.replicas.get_mut(&id).expect("all replicas exist");
                if replica.node.is_some() && !replica.paused {
                    replica.paused = true;
                    let pause = self.rng.below(STALL_MICROS);
                    self.schedule(pause, Event::Resume { replica: id });
                }
            }
            Fault::TransferLeadership => self.queue_input(id, Input::TransferLeadership),
            Fault::Eligibility => {
                let eligible = self.rng.chance(400);
                // Both inputs change who may lead. The time picks one, so that a seed's other faults do not depend on it.
                let disk = if eligible { DiskState::Writable } else { DiskState::Full };
                let input =
                    if self.now.is_multiple_of(2) { Input::SetEligible(eligible) } else { Input::SetDiskState(disk) };
                self.queue_input(id, input);
            }
            Fault::MembershipChange => self.request_membership_change(),
        }
    }

    pub fn find_leader(&self) -> Option<u64> {
        let leads = |id: &u64| self.replicas[id].node.as_ref().is_some_and(store_node::Node::is_leader);
        self.ids().into_iter().find(leads)
    }

    fn partition(&mut self, mut is_cut: impl FnMut(u64, u64) -> bool) {
        self.counts.partitions += 1;
        let ids = self.ids();
        for from in &ids {
            for to in ids.iter().filter(|to| *to != from) {
                if is_cut(*from, *to) {
                    self.network.set_partitioned(*from, *to, true);
                }
            }
        }
    }

    pub fn crash_and_restart(&mut self, id: u64) {
        self.crash(id);
        let down = self.rng.below(DOWN_MICROS);
        self.schedule(down, Event::Restart { replica: id });
    }

    /// Stops all faults. From here on the cluster must recover.
    pub fn heal(&mut self) {
        self.healing = true;
        self.network.heal();
        self.trace.record(self.now, [4, 0, 0, 0], || "all faults stop".to_owned());
        for id in self.ids() {
            self.resume(id);
            let replica = self.replicas.get_mut(&id).expect("all replicas exist");
            (replica.tick_micros, replica.stalled_until) = (TICK_MICROS, 0);
            if replica.node.is_none() {
                self.start_replica(id);
            }
        }
        // One replica's clock may remain skewed indefinitely.
        let ids = self.ids();
        let ineligible = ids[self.rng.index(ids.len())];
        for id in ids {
            self.queue_input(id, Input::SetEligible(id != ineligible));
            self.queue_input(id, Input::SetDiskState(DiskState::Writable));
        }
    }
}
