//! One member in the charge of this host: reaches its API server, prepares it, and looks after it until it is let go of.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use kube::Client;
use mutual_tls::Identity;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tracing::Instrument as _;

use super::telling::Telling;
use super::{AccessResult, HostSettings};
use crate::caretaker::{self, Caretaker};
use crate::cluster::{self, call};
use crate::definition;
use crate::hub::Hub;
use crate::logging::with_causes;
use crate::metrics::Metrics;
use crate::retry::{Backoff, chance};

/// The pauses before trying again with a member that can't be looked after: the first, and the longest.
const PAUSES: (Duration, Duration) = (Duration::from_secs(1), Duration::from_mins(1));
/// The time between two looks whether the member's API server still lets the host in.
const LOOK_EVERY: Duration = Duration::from_secs(15);

/// The parts that all charges of a host share.
pub(super) struct Surroundings {
    pub settings: HostSettings,
    /// The hub's API server.
    pub hub: Client,
    /// The connection to the controllers.
    pub client: reqwest::Client,
    pub identity: Arc<Identity>,
    pub metrics: Arc<Metrics>,
}

/// One member, and the access to it as it is at the moment; none: it is to be let go of.
pub(super) struct Charge {
    pub member: String,
    pub wanted: watch::Receiver<Option<AccessResult>>,
    pub around: Arc<Surroundings>,
}

impl Charge {
    /// Looks after the member until there is no access to it any more. Whatever fails is told and tried again.
    pub(super) async fn run(self) {
        let span = tracing::info_span!("hosted", member = self.member);
        Box::pin(self.follow()).instrument(span).await;
    }

    async fn follow(self) {
        let Self { member, mut wanted, around } = self;
        let mut telling = Telling::new(&around.hub, &member);
        let mut backoff = Backoff::new(PAUSES.0, PAUSES.1);
        loop {
            let Some(access) = wanted.borrow_and_update().clone() else { return };
            let stop = CancellationToken::new();
            let failure = {
                let mut care = pin!(look_after(&member, access, &around, &mut telling, &stop));
                tokio::select! {
                    failure = &mut care => failure,
                    // Its end: the host is gone, and this with it.
                    _ = wanted.changed() => {
                        stop.cancel();
                        care.await;
                        backoff.reset();
                        continue;
                    }
                }
            };
            if let Some(why) = failure {
                tracing::warn!(why, "the member can't be looked after, trying again");
                telling.say(false, &why).await;
            }
            tokio::select! {
                () = tokio::time::sleep(backoff.next(chance())) => {}
                _ = wanted.changed() => backoff.reset(),
            }
        }
    }
}

/// Looks after a member until `stop` fires, or something fails; answers what, for people.
async fn look_after(
    member: &str,
    access: AccessResult,
    around: &Surroundings,
    telling: &mut Telling,
    stop: &CancellationToken,
) -> Option<String> {
    let connect = async {
        let client = cluster::client_of(access?.kubeconfig()).await.map_err(|error| with_causes(&error))?;
        prepare(&client, &around.settings.care.namespace).await?;
        Ok(client)
    };
    let client = tokio::select! {
        () = stop.cancelled() => return None,
        connected = connect => match connected {
            Ok(client) => client,
            Err(why) => return Some(why),
        },
    };
    let hub = Hub::new(around.client.clone(), around.settings.hub.clone());
    let surroundings =
        caretaker::Surroundings { client: client.clone(), hub, prometheus: None, metrics: Arc::clone(&around.metrics) };
    let (caretaker, writer) = Caretaker::new(member, &around.settings.care, surroundings);
    tokio::select! {
        ended = caretaker.run(writer, &around.identity, stop) => ended.err().map(|ended| with_causes(&ended)),
        why = watch_connection(&client, telling) => Some(why),
    }
}

/// Says whether the member's API server lets the host in, for ever.
async fn watch_connection(client: &Client, telling: &mut Telling) -> String {
    loop {
        match call("reach the member's API server", client.apiserver_version()).await {
            Ok(version) => telling.say(true, &format!("its API server {} answers", version.git_version)).await,
            Err(error) => telling.say(false, &with_causes(&error)).await,
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// Makes sure that the member has the namespace for Lease and records, and the definition of assignments: all that it
/// needs beside rights.
async fn prepare(client: &Client, namespace: &str) -> Result<(), String> {
    let said = |error: &cluster::Error, forbidden: &str| {
        let why = with_causes(error);
        if error.is_forbidden() { format!("{forbidden}: {why}") } else { why }
    };
    let no_namespace = format!("the member has no namespace '{namespace}', and the kubeconfig's user may not make it");
    definition::ensure_namespace(client, namespace).await.map_err(|error| said(&error, &no_namespace))?;
    let undefined = "the member doesn't know RolloutAssignments, and the kubeconfig's user may not define them; apply \
                     deploy/crds/rolloutassignments.yaml there";
    definition::ensure(client).await.map_err(|error| said(&error, undefined))
}
