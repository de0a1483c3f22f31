//! Asks the agents of members that no run has reached which images they run. Runs on the leader.
//!
//! This is separate from the measurement rounds, so that a slow agent delays no gate.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crds::{ProviderQuery, QueryResult, Verdict};
use futures::future::join_all;
use futures::stream::{FuturesUnordered, StreamExt as _};
use rollout_core::{ImageLookup, LiveImages, image_lookups};
use store::TermFence;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::facts::{fact_ops, write_facts};
use super::providers::Measurer;
use crate::common::clock;

/// The time between searches for rollouts with such members.
const SEARCH_INTERVAL: Duration = Duration::from_secs(2);
/// The time after which a rollout's members are asked again, and the time that each of them adds. An idle rollout therefore causes
/// at most ten queries per second.
const REFRESH_INTERVAL: Duration = Duration::from_mins(1);
const REFRESH_PER_MEMBER: Duration = Duration::from_millis(100);
/// The members of one rollout that are asked at once.
const BATCH_SIZE: usize = 16;
/// The batches in flight, which leave nearly all pending queries to the gates. Rollouts take turns.
const MAX_BATCHES: usize = 8;
/// The maximum size of an answer. It fits about 20 images with digests.
const MAX_ANSWER_BYTES: usize = 4096;

/// Keeps the images up to date. Never returns.
pub(super) async fn run(measurer: Arc<Measurer>, term_fence: TermFence) {
    let permits = Semaphore::new(MAX_BATCHES);
    let mut passes = FuturesUnordered::new();
    // By rollout UID. `None` while its members are being asked.
    let mut next_pass: BTreeMap<String, Option<Instant>> = BTreeMap::new();
    let mut search = tokio::time::interval(SEARCH_INTERVAL);
    loop {
        tokio::select! {
            Some((uid, delay)) = passes.next() => drop(next_pass.insert(uid, Some(Instant::now() + delay))),
            _ = search.tick() => {
                next_pass.retain(|_, at| at.is_none_or(|at| at > Instant::now()));
                for uid in find_rollouts(&measurer) {
                    if !next_pass.contains_key(&uid) {
                        next_pass.insert(uid.clone(), None);
                        passes.push(ask_members(&measurer, &permits, term_fence, uid));
                    }
                }
            }
        }
    }
}

fn find_rollouts(measurer: &Measurer) -> Vec<String> {
    let mirror = measurer.caches.mirror.read();
    let uids =
        mirror.rollout_uids().filter(|uid| mirror.rollout(uid).is_some_and(|one| one.state.has_unreached_members()));
    uids.cloned().collect()
}

/// Stores the answers that have changed. Returns the UID, and the time until the next pass.
async fn ask_members(
    measurer: &Measurer,
    permits: &Semaphore,
    term_fence: TermFence,
    uid: String,
) -> (String, Duration) {
    let caches = &measurer.caches;
    let found = caches.catch_panic(&uid, || {
        let snapshot = caches.snapshot(&uid, &caches.member_facts());
        (image_lookups(&snapshot.state, &snapshot.inputs), snapshot)
    });
    let Some((lookups, snapshot)) = found else { return (uid, REFRESH_INTERVAL) };
    let tenant = caches.hub.read().rollout_by_uid(&uid).map(|rollout| rollout.tenant()).unwrap_or_default();
    for batch in lookups.chunks(BATCH_SIZE) {
        // The semaphore is never closed.
        let _permit = permits.acquire().await;
        let answers = join_all(batch.iter().map(|lookup| ask_member(measurer, &tenant, lookup))).await;
        let answered = batch.iter().zip(answers);
        let facts: Vec<_> =
            answered.filter_map(|(lookup, images)| lookup.record(images?, &snapshot.inputs.evidence)).collect();
        // The next pass repeats a write that fails.
        write_facts(&caches.mirror, &measurer.store, term_fence, &uid, fact_ops(&uid, &facts, &[])).await;
    }
    let count = u32::try_from(lookups.len()).unwrap_or(u32::MAX);
    (uid, REFRESH_INTERVAL + REFRESH_PER_MEMBER * count)
}

async fn ask_member(measurer: &Measurer, tenant: &str, lookup: &ImageLookup) -> Option<LiveImages> {
    let queries = vec![ProviderQuery::Images(Box::new(lookup.workload.clone()))];
    let results = measurer.agent_queries(tenant).send(&lookup.member, queries, clock::now()).await;
    match results.ok()?.pop()? {
        QueryResult::Finished(Verdict::Pass, images) if images.len() <= MAX_ANSWER_BYTES => {
            Some(LiveImages { images: serde_json::from_str(&images).ok()? })
        }
        _ => None,
    }
}
