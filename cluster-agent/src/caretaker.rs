//! Looking after one member: what every process does that may, and what only the holder of the Lease does.

use std::sync::Arc;
use std::time::Duration;

use kube::{Api, Client};
use mutual_tls::Identity;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tracing::Instrument as _;

use crate::accept::Acceptor;
use crate::accept::fences::Fences;
use crate::definition;
use crate::hub::outbox::Outbox;
use crate::hub::resync::Resync;
use crate::hub::stream::Stream;
use crate::hub::{Hub, introduce};
use crate::lease::{Keeper, LeaseWatch};
use crate::metrics::{GaugeGuard, Metrics};
use crate::operations::Vitals;
use crate::options::Care;
use crate::prometheus::{Inquirer, MemberPrometheus};
use crate::reconcile::Reconciler;
use crate::reconcile::causes::Causes;
use crate::reconcile::contention::Repairs;
use crate::reconcile::deadline::Deadlines;
use crate::reconcile::manifests::kinds::Kinds;
use crate::reconcile::manifests::rights::Rights;
use crate::reconcile::manifests::store::Store;
use crate::reconcile::said::ReportedRollouts;
use crate::work::cache::{self, Cache, Writer};
use crate::work::queue::Queue;
use crate::work::{self, interests, watches};

/// The pause before the holder's tasks start again after one of them ended by a fault of ours.
const PAUSE: Duration = Duration::from_secs(1);

/// A part that runs for ever, and ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("'{0}' ended")]
pub struct PartFailure(pub &'static str);

/// The surroundings of a caretaker.
pub struct Surroundings {
    /// The member's API server.
    pub client: Client,
    /// The hub.
    pub hub: Hub,
    /// The Prometheus beside the member, if there is one to ask.
    pub prometheus: Option<MemberPrometheus>,
    /// Figures about this process.
    pub metrics: Arc<Metrics>,
}

/// Looks after one member. It shares nothing with caretakers of other members but figures and the connection to the hub.
pub struct Caretaker {
    member: String,
    client: Client,
    /// The hub.
    pub hub: Arc<Hub>,
    /// The local assignments.
    pub cache: Arc<Cache>,
    queue: Arc<Queue>,
    /// Takes assignments in.
    pub acceptor: Arc<Acceptor>,
    /// Takes answers for the hub.
    pub outbox: Arc<Outbox>,
    lease: Arc<Keeper>,
    /// Tells whether this process holds the Lease.
    pub held: LeaseWatch,
    reconciler: Arc<Reconciler>,
    resync: Arc<Resync>,
    inquirer: Arc<Inquirer>,
    /// Signs of life.
    pub vitals: Arc<Vitals>,
    metrics: Arc<Metrics>,
}

impl Caretaker {
    /// A caretaker of the member of this name, and what fills its picture of the local assignments.
    pub fn new(member: &str, care: &Care, surroundings: Surroundings) -> (Self, Writer) {
        let Surroundings { client, hub, prometheus, metrics } = surroundings;
        let Care { namespace, identity, grounds, log_lines } = care;
        let vitals = Arc::new(Vitals::default());
        let (cache, writer) = Cache::new();
        let (lease, held) = Keeper::new(client.clone(), namespace, identity, Arc::clone(&vitals));
        let fences = Fences::new(client.clone(), namespace);
        let outbox = Arc::new(Outbox::new(Arc::clone(&metrics)));
        let resync = Arc::new(Resync::default());
        let (known, figures) = (Arc::clone(&cache), Arc::clone(&metrics));
        let acceptor = Acceptor::new(member, client.clone(), fences.clone(), known, figures);
        let reconciler = Reconciler {
            client: client.clone(),
            assignments: Api::all(client.clone()),
            causes: Causes { client: client.clone(), log_lines: *log_lines },
            cache: Arc::clone(&cache),
            fences,
            outbox: Arc::clone(&outbox),
            held: held.clone(),
            resync: Arc::clone(&resync),
            said: ReportedRollouts::default(),
            deadlines: Deadlines::default(),
            repairs: Repairs::default(),
            records: Store::new(client.clone(), namespace),
            kinds: Kinds::default(),
            rights: Rights::default(),
            grounds: grounds.clone(),
            interests: Arc::default(),
            metrics: Arc::clone(&metrics),
        };
        let hub = Arc::new(hub);
        let inquirer = Inquirer::new(member, Arc::clone(&hub), prometheus, Arc::clone(&metrics));
        let caretaker = Self {
            member: member.to_owned(),
            client,
            hub,
            cache,
            queue: Arc::default(),
            acceptor: Arc::new(acceptor),
            outbox,
            lease: Arc::new(lease),
            held,
            reconciler: Arc::new(reconciler),
            resync,
            inquirer: Arc::new(inquirer),
            vitals,
            metrics,
        };
        (caretaker, writer)
    }

    /// Looks after the member until `stop` fires or a part fails, and then lets others take the Lease at once. Acts only
    /// once there is a certificate for the hub.
    pub async fn run(&self, writer: Writer, identity: &Identity, stop: &CancellationToken) -> Result<(), PartFailure> {
        let mut parts: JoinSet<&'static str> = JoinSet::new();
        let (cache, queue) = (Arc::clone(&self.cache), Arc::clone(&self.queue));
        let (resync, metrics) = (Arc::clone(&self.resync), Arc::clone(&self.metrics));
        let follow = cache::follow(self.client.clone(), cache, writer, queue, resync, metrics);
        // With the span of whoever runs this, so that each line of the log says which member it is about.
        let follow = async move {
            follow.await;
            "the watch of assignments"
        };
        parts.spawn(follow.in_current_span());
        let lease = Arc::clone(&self.lease);
        let renewals = async move {
            lease.run().await;
            "the Lease"
        };
        parts.spawn(renewals.in_current_span());
        let definition = definition::apply(self.client.clone(), self.held.clone());
        let definition = async move {
            definition.await;
            std::future::pending().await
        };
        parts.spawn(definition.in_current_span());
        let work = async {
            identity.known().await;
            self.terms().await;
        };
        let ended = tokio::select! {
            () = stop.cancelled() => Ok(()),
            () = work => Ok(()),
            ended = parts.join_next() => Err(PartFailure(ended.and_then(Result::ok).unwrap_or("a part that panicked"))),
        };
        // Or it takes the Lease again.
        parts.shutdown().await;
        self.lease.release().await;
        ended
    }

    /// Does the holder's work whenever the Lease is held, for ever.
    async fn terms(&self) {
        let mut held = self.held.clone();
        loop {
            held.gained().await;
            let term = GaugeGuard::new(&self.metrics.lease_held);
            let mut tasks = self.term();
            tokio::select! {
                () = held.lost() => tracing::warn!("the Lease is not held any more: stopped acting"),
                ended = tasks.join_next() => {
                    tracing::error!(?ended, "a task of the holder ended, starting all again");
                }
            }
            tasks.shutdown().await;
            drop(term);
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// The tasks of the Lease's holder. None ends by itself; all end when the set is dropped.
    fn term(&self) -> JoinSet<()> {
        let connected = Arc::new(Notify::new());
        let stream = Stream {
            member: self.member.clone(),
            hub: Arc::clone(&self.hub),
            acceptor: Arc::clone(&self.acceptor),
            outbox: Arc::clone(&self.outbox),
            cache: Arc::clone(&self.cache),
            resync: Arc::clone(&self.resync),
            inquirer: Arc::clone(&self.inquirer),
            connected: Arc::clone(&connected),
            metrics: Arc::clone(&self.metrics),
        };
        let mut tasks = JoinSet::new();
        tasks.spawn(stream.run().in_current_span());
        tasks.spawn(introduce::heartbeat(self.member.clone(), Arc::clone(&self.hub)).in_current_span());
        let (client, hub) = (self.client.clone(), Arc::clone(&self.hub));
        let introduction = introduce::register(self.member.clone(), client, hub, self.inquirer.asks(), connected);
        tasks.spawn(introduction.in_current_span());
        let (outbox, hub) = (Arc::clone(&self.outbox), Arc::clone(&self.hub));
        tasks.spawn(async move { outbox.run(&hub).await }.in_current_span());
        let (cache, queue) = (Arc::clone(&self.cache), Arc::clone(&self.queue));
        tasks.spawn(watches::run(self.client.clone(), Arc::clone(&cache), Arc::clone(&queue)).in_current_span());
        let interests = Arc::clone(&self.reconciler.interests);
        tasks.spawn(interests::run(self.client.clone(), interests, Arc::clone(&queue)).in_current_span());
        tasks.spawn(work::run(cache, queue, Arc::clone(&self.reconciler)).in_current_span());
        tasks
    }
}
