//! The host: a process beside the controller that looks after members without an agent, each with a kubeconfig.
//!
//! Every member that is its own has a task, [`charge`], with a [`Caretaker`](crate::caretaker::Caretaker) as an agent has
//! one: same work, same fences, same way back. Nothing but the connection to the hub is shared. Hosts divide the members
//! among themselves ([`peers`]), and the member's own Lease says who really acts.

mod access;
mod certificate;
mod charge;
pub mod folder;
mod options;
mod peers;
mod picture;
mod telling;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use mutual_tls::{Identity, Role};
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

pub use access::Access;
pub use options::{HostOptions, HostSettings};

use self::charge::Charge;
use self::folder::Folder;
use self::peers::Peers;
use self::picture::Picture;
use crate::agent::listen;
use crate::caretaker::PartFailure;
use crate::metrics::Metrics;
use crate::operations::{self, Probes, Vitals};
use crate::{agent, cluster, identity};

/// The time between two looks at everything when nothing is heard.
const LOOK_EVERY: Duration = Duration::from_secs(10);
/// The wait for further news: members come in bunches when a list arrives.
const SETTLE: Duration = Duration::from_millis(50);
/// The time for members to be let go at the end: a Lease is released within a second.
const GRACE: Duration = Duration::from_secs(3);

/// The access to a member, or why there is none, in words for people.
type AccessResult = Result<Access, String>;

/// A member that this host looks after, and the task that does it.
struct HostedMember {
    wanted: watch::Sender<Option<AccessResult>>,
    task: AbortOnDropHandle<()>,
}

/// Runs until `stop` fires.
pub async fn run(settings: HostSettings, stop: CancellationToken) -> Result<(), agent::Error> {
    mutual_tls::raise_open_files();
    let hub = cluster::client(settings.hub_kubeconfig.as_deref()).await?;
    let identity = identity::begin(settings.tls_dir.as_deref(), Role::Host, &settings.care.identity)?;
    let client = mutual_tls::client_for_host(&identity, settings.proxy.as_deref())?;
    let operations = listen(settings.operations).await?;
    let (metrics, vitals, news) = (Arc::<Metrics>::default(), Arc::<Vitals>::default(), Arc::<Notify>::default());
    metrics.watch_certificate(&identity);
    tracing::info!(identity = settings.care.identity, "the host starts");

    let mut parts: JoinSet<&'static str> = JoinSet::new();
    let picture = Arc::new(Picture::follow(&mut parts, &hub, &news));
    let peers = Arc::new(Peers::new(hub.clone(), &settings.care.identity));
    let folder = settings.folder.clone().map(|folder| Arc::new(Folder::new(folder)));
    let probed =
        HostProbes { vitals: Arc::clone(&vitals), picture: Arc::clone(&picture), identity: Arc::clone(&identity) };
    parts.spawn(operations::serve(operations, Arc::new(probed), Arc::clone(&metrics), stop.clone()));
    parts.spawn(certificate::keep(settings.clone(), hub.clone(), Arc::clone(&identity)));
    let (others, heard) = (Arc::clone(&peers), Arc::clone(&news));
    parts.spawn(async move { others.follow(&heard).await });
    if let Some(folder) = &folder {
        parts.spawn(Arc::clone(folder).follow(hub.clone(), Arc::clone(&news)));
    }
    let around = Arc::new(charge::Surroundings { settings, hub, client, identity, metrics });
    let mut held: BTreeMap<String, HostedMember> = BTreeMap::new();
    let work = async {
        loop {
            vitals.beat();
            divide(&mut held, &wanted(&picture, &peers, folder.as_deref()), &around);
            let _ = tokio::time::timeout(LOOK_EVERY, news.notified()).await;
            tokio::time::sleep(SETTLE).await;
        }
    };
    let ended = tokio::select! {
        () = stop.cancelled() => Ok(()),
        () = work => Ok(()),
        ended = parts.join_next() => Err(PartFailure(ended.and_then(Result::ok).unwrap_or("a part that panicked"))),
    };
    let is_told = stop.is_cancelled();
    stop.cancel();
    let _ = tokio::time::timeout(GRACE, let_go(held, &peers)).await;
    if is_told { Ok(()) } else { Ok(ended?) }
}

/// The members that this host is to look after, each with its access. Those of the folder are known to no other host, or
/// to one with the same folder; then the member's Lease decides.
fn wanted(picture: &Picture, peers: &Peers, folder: Option<&Folder>) -> BTreeMap<String, AccessResult> {
    let mut wanted = BTreeMap::new();
    for (member, secret) in picture.members() {
        match (secret, folder.and_then(|folder| folder.access(&member))) {
            (Some(secret), _) if picture.is_complete() && peers.is_ours(&member) => {
                drop(wanted.insert(member, picture.access(&secret)));
            }
            (None, Some(access)) => drop(wanted.insert(member, Ok(access))),
            _ => {}
        }
    }
    wanted
}

/// Begins to look after members that are new here, tells the others what has changed, and lets go of the rest.
fn divide(
    held: &mut BTreeMap<String, HostedMember>,
    wanted: &BTreeMap<String, AccessResult>,
    around: &Arc<charge::Surroundings>,
) {
    held.retain(|member, one| {
        let now = wanted.get(member);
        one.wanted.send_if_modified(|before| {
            let is_new = before.as_ref() != now;
            *before = now.cloned();
            is_new
        });
        // One that is let go of still has to release its Lease.
        !one.task.is_finished()
    });
    for (member, access) in wanted {
        held.entry(member.clone()).or_insert_with(|| {
            let (sender, receiver) = watch::channel(Some(access.clone()));
            let charge = Charge { member: member.clone(), wanted: receiver, around: Arc::clone(around) };
            HostedMember { wanted: sender, task: AbortOnDropHandle::new(tokio::spawn(charge.run())) }
        });
    }
}

/// Lets others have all members at once.
async fn let_go(held: BTreeMap<String, HostedMember>, peers: &Peers) {
    peers.leave().await;
    for one in held.values() {
        one.wanted.send_replace(None);
    }
    for one in held.into_values() {
        let _ = one.task.await;
    }
}

/// The parts of a host that probes look at.
struct HostProbes {
    vitals: Arc<Vitals>,
    picture: Arc<Picture>,
    identity: Arc<Identity>,
}

impl Probes for HostProbes {
    fn is_alive(&self) -> Result<(), &'static str> {
        if self.vitals.is_alive() { Ok(()) } else { Err("the main loop hangs") }
    }

    fn is_ready(&self) -> Result<(), &'static str> {
        if self.identity.credentials().is_none() {
            return Err("there is no certificate for the hub yet: the log says why");
        }
        if self.picture.is_complete() { Ok(()) } else { Err("the hub's members are not listed yet") }
    }
}
