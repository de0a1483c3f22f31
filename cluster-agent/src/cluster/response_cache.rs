//! Carries responses from one reconcile pass of a rollout to the next, for a few seconds (ADR 25).
//!
//! An update takes several passes in quick succession. Each runs in [`ResponseCache::scope`], calls [`remember`] for
//! what it receives, and [`recall`] before it asks again. Outside such a scope, nothing is cached.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::limits::{self, MIB};
use crate::common::packed::PackedJson;

/// The age at which a response expires. It equals the interval of polling, so a poll always asks the API server.
const MAX_AGE: Duration = Duration::from_secs(10);
/// The longest gap after which an update still continues its observation. A slow pass has longer gaps between its own
/// dry runs and writes.
const MAX_GAP: Duration = Duration::from_secs(2);
/// The maximum length as JSON of the responses of one pass. It fits the dry runs of about 200 Deployments.
const MAX_PASS_BYTES: usize = 2 * MIB;
/// The same for all rollouts of a member. What does not fit is requested again.
const MAX_BYTES: usize = 4 * MIB;

/// The request that a response answers.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Key {
    /// The version of the rollout's assignment.
    Assignment,
    /// One of the agent's own `ConfigMap`s, by name.
    Head(String),
    /// An object of the payload, by its group, kind, namespace and name.
    Object(String),
    /// A dry run, by a hash of the request and of the version of the live object.
    DryRun(String),
}

/// What a pass takes from the previous one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reuse {
    /// It requests everything.
    Nothing,
    /// The first pass of an update takes the agent's own `ConfigMap`s and the dry runs from an observation that has
    /// just ended. It reads the objects and the assignment again.
    Observation,
    /// A pass that cannot write takes all reads.
    Reads,
}

#[derive(Debug)]
struct Response {
    body: PackedJson,
    received_at: Instant,
}

/// The responses of one pass.
#[derive(Debug, Default)]
struct Responses {
    by_key: BTreeMap<Key, Response>,
    bytes: usize,
}

impl Responses {
    fn insert(&mut self, key: Key, response: Response) {
        self.remove(&key);
        if self.bytes + response.body.json_len() <= MAX_PASS_BYTES {
            self.bytes += response.body.json_len();
            self.by_key.insert(key, response);
        }
    }

    fn remove(&mut self, key: &Key) -> Option<Response> {
        self.by_key.remove(key).inspect(|response| self.bytes -= response.body.json_len())
    }
}

#[derive(Default)]
struct Pass {
    previous: Responses,
    next: Responses,
}

tokio::task_local! {
    static PASS: RefCell<Pass>;
}

/// The responses of each rollout's latest pass, with the time at which it ended.
#[derive(Debug, Default)]
pub struct ResponseCache(Mutex<BTreeMap<String, (Responses, Instant)>>);

impl ResponseCache {
    /// Runs a pass. If it fails or is canceled, it leaves nothing for the next one, because a write may have succeeded
    /// without a response.
    pub async fn scope<T, E>(
        &self,
        rollout: &str,
        reuse: Reuse,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let pass = Pass { previous: self.take(rollout, reuse, Instant::now()), next: Responses::default() };
        let work = async { Ok((work.await?, PASS.with(RefCell::take).next)) };
        let (output, responses) = PASS.scope(RefCell::new(pass), work).await?;
        self.store(rollout, responses);
        Ok(output)
    }

    /// Returns a response of the rollout's latest pass, unless it has expired.
    pub fn peek<T: DeserializeOwned>(&self, rollout: &str, key: &Key) -> Option<T> {
        let all = self.0.lock();
        let response = all.get(rollout)?.0.by_key.get(key)?;
        serde_json::from_str(&response.body.json()).ok().filter(|_| response.received_at.elapsed() < MAX_AGE)
    }

    /// Drops the responses of a rollout.
    pub fn forget(&self, rollout: &str) {
        self.0.lock().remove(rollout);
    }

    /// Drops all responses. Another process may have held the Lease since they were received.
    pub fn clear(&self) {
        self.0.lock().clear();
    }

    fn take(&self, rollout: &str, reuse: Reuse, now: Instant) -> Responses {
        let mut usable = Responses::default();
        let Some((responses, ended_at)) = self.0.lock().remove(rollout) else { return usable };
        for (key, response) in responses.by_key {
            let is_wanted = match reuse {
                Reuse::Nothing => false,
                Reuse::Observation => matches!(key, Key::Head(_) | Key::DryRun(_)) && now < ended_at + MAX_GAP,
                Reuse::Reads => !matches!(key, Key::DryRun(_)),
            };
            if is_wanted && now < response.received_at + MAX_AGE {
                usable.insert(key, response);
            }
        }
        usable
    }

    fn store(&self, rollout: &str, responses: Responses) {
        let mut all = self.0.lock();
        all.retain(|_, (_, ended_at)| ended_at.elapsed() < MAX_AGE);
        let used: usize = all.values().map(|(other, _)| other.bytes).sum();
        if used + responses.bytes <= MAX_BYTES {
            all.insert(rollout.to_owned(), (responses, Instant::now()));
        }
    }
}

/// Keeps a response for the next pass.
pub fn remember(key: Key, body: &impl Serialize) {
    let _ = PASS.try_with(|pass| {
        let response = Response { body: PackedJson::of(body), received_at: Instant::now() };
        let mut pass = pass.borrow_mut();
        pass.previous.remove(&key);
        pass.next.insert(key, response);
    });
}

/// Drops a response that a write is about to outdate.
pub fn forget(key: &Key) {
    let _ = PASS.try_with(|pass| {
        let mut pass = pass.borrow_mut();
        pass.previous.remove(key);
        pass.next.remove(key);
    });
}

/// Returns a response of the previous pass, at most once. A pass that asks again expects a change.
pub fn recall<T: DeserializeOwned>(key: &Key) -> Option<T> {
    let take = |pass: &RefCell<Pass>| {
        let mut pass = pass.borrow_mut();
        // The pass may have waited for a slot since it began.
        let response = pass.previous.remove(key).filter(|response| response.received_at.elapsed() < MAX_AGE)?;
        let json = response.body.json();
        // The first write outdates a dry run.
        if !matches!(key, Key::DryRun(_)) {
            pass.next.insert(key.clone(), response);
        }
        Some(json)
    };
    let json = PASS.try_with(take).ok()??;
    limits::hold_bytes("reuse a response", crds::parsed_size(json.as_bytes())).ok()?;
    serde_json::from_str(&json).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys() -> [Key; 3] {
        [Key::Head("a".to_owned()), Key::Object("a".to_owned()), Key::DryRun("a".to_owned())]
    }

    async fn filled(result: Result<(), ()>) -> ResponseCache {
        let cache = ResponseCache::default();
        let pass = async {
            for key in keys() {
                remember(key, &1);
            }
            result
        };
        assert_eq!(cache.scope("web", Reuse::Nothing, pass).await, result);
        cache
    }

    async fn recall_all(cache: &ResponseCache, reuse: Reuse) -> [bool; 3] {
        let pass = async { Ok::<_, ()>(keys().map(|key| recall::<u8>(&key).is_some())) };
        cache.scope("web", reuse, pass).await.unwrap()
    }

    #[tokio::test]
    async fn rule_15_pass_that_can_write_reuses_no_object() {
        assert_eq!(recall_all(&filled(Ok(())).await, Reuse::Nothing).await, [false; 3]);
        assert_eq!(recall_all(&filled(Ok(())).await, Reuse::Reads).await, [true, true, false]);
        let cache = filled(Ok(())).await;
        assert_eq!(recall_all(&cache, Reuse::Observation).await, [true, false, true]);
        assert_eq!(recall_all(&cache, Reuse::Observation).await, [true, false, false]);
    }

    #[tokio::test]
    async fn failed_pass_leaves_nothing() {
        assert_eq!(recall_all(&filled(Err(())).await, Reuse::Reads).await, [false; 3]);
    }

    #[tokio::test]
    async fn responses_expire() {
        for (reuse, age) in [(Reuse::Observation, MAX_GAP), (Reuse::Reads, MAX_AGE)] {
            let cache = filled(Ok(())).await;
            assert_eq!(cache.take("web", reuse, Instant::now() + age).bytes, 0, "{reuse:?}");
        }
    }
}
