//! Scenarios, and their generator. A scenario depends only on the seed and on its number.

use crds::ActionKind;

use crate::cluster::registry::Quality;
use crate::payload::{Extra, Hook, Strategy};

/// What the rollouts have deployed when a scenario starts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Content {
    /// A Deployment and its Service.
    #[default]
    App,
    /// Those, a volume and a bucket.
    AppWithData,
    /// Those, a worker and a second Service. A second rollout has a Deployment of its own.
    TwoRollouts,
    /// Only the image of an existing Deployment.
    Image,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Setup {
    pub content: Content,
    /// Whether the pods run the tag `latest`, which every release moves.
    pub runs_latest: bool,
    pub strategy: Strategy,
}

/// Something that a user or the environment does. An event that is impossible at its time does nothing. Events act on the
/// main rollout unless they say otherwise, and numbers identify members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// Pushes a build, and sets its tag in the spec.
    Release(Quality),
    /// Releases a good build with a pre-upgrade hook.
    ReleaseWithHook(Hook),
    /// Adds, changes or removes a label of the pods and of the Service's selector.
    SetTier(Option<&'static str>),
    RenameService,
    RenameDeployment,
    Add(Extra),
    Drop(Extra),
    /// Moves an object to the other rollout, in one commit.
    Move(Extra),
    /// Adds an object of the main rollout to the second one too.
    Share(Extra),
    /// Drops everything.
    Retire,
    /// Returns the spec to the accepted revision.
    Revert,
    /// Makes every build but the newest unable to start, so that a rollback cannot finish.
    BreakOldBuilds,
    Act(ActionKind),
    AbortSecond,
    Delete,
    /// Deletes with `--cascade=orphan`.
    Orphan,
    /// Creates the deleted rollout again, as soon as it is gone.
    Create,
    /// Runs `kubectl rollout undo`.
    Undo(usize),
    /// Deletes a pod of the application, whose replacement pulls its image again.
    Evict(usize),
    Deselect(usize),
    Disconnect(usize),
    DeleteMember(usize),
    /// Connects, registers and selects a member again.
    Return(usize),
    BackUp(usize),
    Restore(usize),
    /// Lets the hub, the agents and the controllers each act this many times.
    Rounds(u8),
    /// Lets this many seconds pass.
    Wait(i64),
    /// Lets time pass until nothing happens anymore.
    Finish,
    /// Repairs everything that users can, and releases a good build, which must reach all members.
    Fix,
}

#[derive(Clone, Debug)]
pub struct Scenario {
    pub setup: Setup,
    pub events: Vec<Event>,
}

/// The `SplitMix64` generator.
struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    fn below(&mut self, limit: usize) -> usize {
        usize::try_from(self.next() >> 32).unwrap() % limit
    }

    fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == 0
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }
}

pub fn generate(seed: u64, number: u64) -> Scenario {
    use Content::{App, AppWithData, Image, TwoRollouts};
    let random = &mut Random(Random(seed).next() ^ number);
    let setup = Setup {
        content: random.pick(&[App, App, App, AppWithData, TwoRollouts, TwoRollouts, Image, Image]),
        runs_latest: random.one_in(4),
        strategy: Strategy { has_pod_canary: random.one_in(5), max_failures: random.one_in(4).into() },
    };
    let mut events = generate_commit(random, setup);
    // Most disturbances need a later event to show their effect: a member that has left must return.
    let mut sequels = Vec::new();
    for _ in 0..=random.below(3) {
        events.push(generate_gap(random));
        if random.one_in(4) {
            events.extend(generate_commit(random, setup));
        } else {
            let (event, sequel) = generate_disturbance(random, setup);
            events.push(event);
            sequels.extend(sequel);
        }
        if random.one_in(3) && !sequels.is_empty() {
            events.extend([generate_gap(random), sequels.remove(0)]);
        }
    }
    for sequel in sequels {
        events.extend([generate_gap(random), sequel]);
    }
    match random.below(20) {
        0 => events.extend([Event::BreakOldBuilds, Event::Act(ActionKind::Rollback), Event::Wait(10), Event::Fix]),
        1..4 => events.extend([generate_gap(random), Event::Fix]),
        _ => {}
    }
    Scenario { setup, events }
}

/// Returns the edits of one commit.
fn generate_commit(random: &mut Random, setup: Setup) -> Vec<Event> {
    let broken = if setup.strategy.max_failures > 0 { Quality::BrokenOnSecond } else { Quality::Broken };
    let release = Event::Release(random.pick(&[Quality::Good, Quality::Good, broken]));
    if setup.content == Content::Image || random.one_in(4) {
        return vec![release];
    }
    let edit = match (setup.content, random.below(12)) {
        (Content::TwoRollouts, 0..6) => {
            Event::Move(random.pick(&[Extra::Worker, Extra::Worker, Extra::Admin, Extra::Api]))
        }
        (Content::TwoRollouts, 6) => Event::Share(Extra::Worker),
        (Content::TwoRollouts, 7..10) => Event::Drop(random.pick(&[Extra::Worker, Extra::Admin])),
        (Content::AppWithData, 0..6) => Event::Drop(random.pick(&[Extra::Bucket, Extra::Bucket, Extra::Volume])),
        (_, 0..3) => {
            return vec![Event::ReleaseWithHook(random.pick(&[
                Hook::Succeeds,
                Hook::Succeeds,
                Hook::Fails,
                Hook::Hangs,
            ]))];
        }
        (_, 3..6) => Event::SetTier(random.pick(&[Some("a"), Some("b"), None])),
        (_, 6..9) => Event::RenameService,
        (_, 9) => Event::Add(random.pick(&[Extra::Admin, Extra::Bucket, Extra::Settings, Extra::Worker])),
        (_, 10) => Event::RenameDeployment,
        _ => return vec![Event::Retire],
    };
    if random.one_in(2) { vec![edit, release] } else { vec![edit] }
}

/// Returns an event, and the one that should follow some time later.
fn generate_disturbance(random: &mut Random, setup: Setup) -> (Event, Option<Event>) {
    // The first member has a revision for the longest time, and only the second can fail alone.
    let member = random.pick(if setup.strategy.max_failures > 0 { &[0, 1, 1] } else { &[0, 0, 1] });
    match random.below(20) {
        0..3 => (Event::Act(ActionKind::Abort), None),
        3..5 => (Event::Act(ActionKind::Rollback), None),
        5 => (Event::Act(ActionKind::Retry), None),
        6..8 => (Event::Act(ActionKind::Resume), None),
        8 => (random.pick(&[Event::Revert, Event::Revert, Event::AbortSecond]), None),
        9..11 => (Event::Delete, random.pick(&[Some(Event::Create), Some(Event::Create), None])),
        11 => (Event::Orphan, Some(Event::Create)),
        12..14 => (Event::Undo(member), None),
        14..16 => (Event::Deselect(member), Some(Event::Return(member))),
        16 => (Event::Disconnect(member), Some(Event::Return(member))),
        17 => (Event::DeleteMember(member), Some(Event::Return(member))),
        _ => (Event::BackUp(member), Some(Event::Restore(member))),
    }
}

/// Returns the time between two events: within an update, a hook, the first pause, the soak or the cleanup, or after all.
fn generate_gap(random: &mut Random) -> Event {
    match random.below(10) {
        0..2 => Event::Rounds(random.pick(&[1, 2, 3, 4])),
        2..7 => Event::Wait(random.pick(&[10, 30, 30, 50, 90, 130, 190, 210])),
        _ => Event::Finish,
    }
}
