//! The parameters of an exploration: the fleet, the rollout, the fault budget and an optional injected bug.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::{Arc, Mutex};

use crds::{ClusterScopeRollout, OnNewRevision, RolloutAssignmentSpec, images_hash};
use rollout_core::{MemberName, Rollout, RolloutState, TimeDelta, Timestamp, validate};

use super::leader::Evaluation;
use super::spec::Spec;
use super::state::{Shared, StoreContents, Tag};

/// The current time in every state. Advancing time shifts all timestamps instead.
pub const NOW: Timestamp = Timestamp::from_secs(1_767_225_600);
/// One unit of time: the maximum delay of a report after the first heartbeat.
pub const UNIT: TimeDelta = TimeDelta::from_secs(15);
/// `progressDeadlineSeconds` in time units, for both the leader and the agents. The longest duration in the model.
pub const DEADLINE_UNITS: u8 = 2;
/// The pause of the explicit step, in time units.
pub const PAUSE_UNITS: u8 = 1;

/// The maximum number of faults of each kind on one path.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Faults {
    /// Leader crashes or partitions, at any time.
    pub crashes: u8,
    /// Delayed commits. Anything can happen between the decision and its commit, including a leader change.
    pub stalls: u8,
    /// Time units that pass while an actor still has pending work.
    pub delays: u8,
    /// Failures of a link between a member and the leader.
    pub partitions: u8,
    /// Agent crashes, possibly while accepting an assignment.
    pub restarts: u8,
}

/// The rollout's strategy, and what users do besides requesting images.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scenario {
    /// A new image supersedes the current run.
    Canary,
    /// The stage `staging` has the steps, and the optional stage `prod` has `approvalBefore`. Users approve `prod`, and
    /// may move one member to the other stage at any time.
    Stages,
    /// A new image is queued behind the current run.
    Queue,
    /// Users may roll back the second image at any time while it is accepted.
    LateRollback,
}

/// A fleet and a rollout with one explicit step that has a pause, and the implicit final step without a soak.
#[derive(Clone, Copy, Debug)]
pub struct Setup {
    pub name: &'static str,
    pub scenario: Scenario,
    /// The number of members: 1 to 3.
    pub members: usize,
    /// The images that users request, in order. Image 2 is good, and image 9 never becomes ready.
    pub images: &'static [Tag],
    /// Whether users request the next image by deleting the rollout and creating it again.
    pub recreates: bool,
    /// Weight of the explicit step, in percent.
    pub weight: u8,
    pub max_concurrency: u8,
    pub max_failures: u8,
    pub max_unreachable: u8,
    pub faults: Faults,
}

/// An injected bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// Assignments are sent when they are decided, before they are committed.
    ActsBeforeCommit,
    /// An agent accepts every assignment and applies it without checking its high-water mark. Either fault alone is
    /// harmless.
    AgentAcceptsLowerFence,
    /// An agent keeps its high-water mark and assignment only in memory.
    MarksLostAtRestart,
    /// An agent forgets on restart that it reverted an assignment.
    RevertLostAtRestart,
    /// The store commits a decision from an earlier term, regardless of later commits.
    DeposedCommits,
    /// Agents report a workload as healthy as soon as its images are set.
    AgentReportsHealthyEarly,
    /// The clock of the next leader is one hour ahead.
    ClockRunsAhead,
    /// Durable timers move with the clock, so they never expire.
    TimersNeverExpire,
    /// Commits lose the failure count.
    FailureCountLost,
    /// Commits lose the quarantine list.
    QuarantineLost,
    /// A recreated rollout does not find the previous states that the deleted one retained.
    RetainedStatesLost,
    /// The leader does not see label changes.
    RelabelMissed,
    /// The leader does not see `onNewRevision: Queue`.
    QueueIgnored,
    /// Commits lose the revision of an observed member.
    RevisionLost,
}

/// The model.
pub struct Fleet {
    pub setup: Setup,
    pub bug: Option<Bug>,
    pub names: Vec<MemberName>,
    /// The validated rollouts that users request.
    pub rollouts: Vec<Arc<Rollout>>,
    hashes: BTreeMap<String, Tag>,
    /// Digests of the states that are known to terminate under a fair schedule.
    pub terminating: Mutex<HashSet<u64>>,
    /// Memoized decisions by their inputs. `advanced_stores` memoizes the store one time unit later. Many states differ
    /// only in ways that affect neither.
    pub evaluations: Mutex<HashMap<u64, Arc<Evaluation>>>,
    pub advanced_stores: Mutex<HashMap<u64, Shared<StoreContents>>>,
}

impl Fleet {
    pub fn new(setup: Setup, bug: Option<Bug>) -> Self {
        let names: Vec<MemberName> = (1..=setup.members).map(|number| format!("m{number}").into()).collect();
        let rollouts = (0..setup.images.len()).map(|index| Arc::new(rollout(&setup, bug, &names, index))).collect();
        let initial = (0..setup.members).map(initial_tag);
        let tags = initial.chain(setup.images.iter().copied());
        let hashes = tags.map(|tag| (images_hash(&images(tag)), tag)).collect();
        Self {
            setup,
            bug,
            names,
            rollouts,
            hashes,
            terminating: Mutex::default(),
            evaluations: Mutex::default(),
            advanced_stores: Mutex::default(),
        }
    }

    pub fn has_bug(&self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }

    /// Returns the image of the rollout's accepted revision.
    pub fn accepted_tag(&self, state: &RolloutState) -> Option<Tag> {
        let accepted = state.accepted_revision()?;
        let is_accepted = |rollout: &Arc<Rollout>| rollout.payload.iter().any(|payload| payload.revision == *accepted);
        self.rollouts.iter().position(is_accepted).map(|index| self.setup.images[index])
    }

    /// Returns the image with this hash.
    pub fn tag_of_hash(&self, hash: &str) -> Tag {
        self.hashes[hash]
    }
}

/// Returns a member's initial image, which is different for each member.
pub fn initial_tag(member: usize) -> Tag {
    Tag::try_from(101 + member).unwrap()
}

/// Returns true if pods with this image never become ready.
pub fn is_bad(tag: Tag) -> bool {
    tag == 9
}

/// Returns the image map with this image for the container `app`.
pub fn images(tag: Tag) -> BTreeMap<String, String> {
    BTreeMap::from([("app".to_owned(), image(tag))])
}

fn image(tag: Tag) -> String {
    format!("shop:{tag}")
}

/// Returns the image of the container `app`.
pub fn tag_of(images: &BTreeMap<String, String>) -> Tag {
    images["app"].rsplit(':').next().unwrap().parse().unwrap()
}

/// Returns the image that an assignment specifies.
pub fn tag_of_assignment(spec: &RolloutAssignmentSpec) -> Tag {
    tag_of(spec.images())
}

fn rollout(setup: &Setup, bug: Option<Bug>, names: &[MemberName], index: usize) -> Rollout {
    let targets: Vec<&str> = names.iter().map(MemberName::as_str).collect();
    let pause = UNIT.as_secs() * i64::from(PAUSE_UNITS);
    let mut spec = Spec::new(&targets, &format!("[{{setWeight: {}, pause: {pause}}}]", setup.weight));
    spec.image = Some(setup.images[index].to_string());
    spec.soak_seconds = Some(0);
    spec.max_concurrency = Some(setup.max_concurrency.to_string());
    spec.max_failures = Some(setup.max_failures.to_string());
    spec.max_unreachable = Some(setup.max_unreachable.to_string());
    spec.deadline_seconds = Some(UNIT.as_secs() * i64::from(DEADLINE_UNITS));
    spec.generation = i64::try_from(index).unwrap() + 1;
    spec.recreations = u32::from(setup.recreates && index > 0);
    let mut object: ClusterScopeRollout = crds::yaml::from_str(&spec.yaml()).unwrap();
    let strategy = object.spec.rollout_strategy.as_mut().unwrap();
    if setup.scenario == Scenario::Queue && bug != Some(Bug::QueueIgnored) {
        strategy.on_new_revision = OnNewRevision::Queue;
    }
    if setup.scenario == Scenario::Stages {
        let stages = format!(
            "
- {{name: staging, clusterSelector: {{matchLabels: {{env: staging}}}}, steps: {}, soak: 0}}
- {{name: prod, clusterSelector: {{matchLabels: {{env: prod}}}}, approvalBefore: Required, optional: true}}",
            spec.steps
        );
        strategy.canary = None;
        strategy.stages = crds::yaml::from_str(&stages).unwrap();
    }
    validate(&object).unwrap()
}
