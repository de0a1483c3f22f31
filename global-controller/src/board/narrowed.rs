//! The board for a person who may see only some rollouts: those, and the members that have a part in them.
//!
//! Such a page gets none of the updates that all others share. Its own are made of what it may see, so a new sort of
//! update can't show it more by mistake.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::{Stream, StreamExt as _};
use tokio::time::Instant;

use super::{Board, ClusterView, Removal, TIME_EVERY, Time, Update, Views};
use crate::clock;

/// The updates of one page: first all that it may see, then each second what has changed.
pub(crate) fn narrowed_updates(board: Arc<Board>, names: Arc<BTreeSet<String>>) -> impl Stream<Item = Update> {
    let batches = futures::stream::unfold((board, names, None), |(board, names, told)| async move {
        if told.is_some() {
            tokio::time::sleep(TIME_EVERY).await;
        }
        let views = board.narrowed(&names);
        let updates = match &told {
            Some(told) => board.changes(told, &views),
            None => vec![board.snapshot(&views)],
        };
        Some((futures::stream::iter(updates), (board, names, Some(views))))
    });
    batches.flatten()
}

impl ClusterView {
    /// The member with its workloads of these rollouts alone; none if it has none.
    pub fn narrowed(&self, names: &BTreeSet<String>) -> Option<Self> {
        let workloads: Vec<_> = self.workloads.iter().filter(|one| names.contains(&one.rollout)).cloned().collect();
        (!workloads.is_empty()).then(|| Self { workloads, ..self.clone() })
    }
}

impl Board {
    fn narrowed(&self, names: &BTreeSet<String>) -> Views {
        let shown = self.shown();
        let rollouts = names.iter().filter_map(|name| Some((name.clone(), shown.rollouts.get(name)?.clone())));
        let clusters = shown.clusters.iter().filter_map(|(name, view)| Some((view.narrowed(names)?, name)));
        let clusters = clusters.map(|(view, name)| (name.clone(), view));
        Views { clusters: clusters.collect(), rollouts: rollouts.collect(), leader: None }
    }

    fn changes(&self, told: &Views, views: &Views) -> Vec<Update> {
        let mut updates = differences(("rollout", "rollout-removed"), &told.rollouts, &views.rollouts);
        updates.extend(differences(("cluster", "cluster-removed"), &told.clusters, &views.clusters));
        let (now, presence) = (Instant::now(), self.pictures.presence());
        let ages =
            views.clusters.keys().filter_map(|name| Some((name.clone(), clock::millis(presence.age(name, now)?))));
        let heartbeat_age_millis = ages.collect();
        drop(presence);
        let time = Time { now: clock::now_millis(), leader: self.leader(), heartbeat_age_millis };
        updates.push(Update::new("time", &time));
        updates
    }
}

fn differences<T: PartialEq + serde::Serialize>(
    (changed, removed): (&'static str, &'static str),
    told: &BTreeMap<String, T>,
    views: &BTreeMap<String, T>,
) -> Vec<Update> {
    let gone = told.keys().filter(|name| !views.contains_key(*name));
    let gone = gone.map(|name| Update::new(removed, &Removal { name: name.clone() }));
    let new = views.iter().filter(|(name, view)| told.get(*name) != Some(view));
    gone.chain(new.map(|(_, view)| Update::new(changed, view))).collect()
}
