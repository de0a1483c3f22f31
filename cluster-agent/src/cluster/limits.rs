//! Bounds the memory that a member's API server can make the agent use.
//!
//! A remote agent manages many members in one process, so it cannot trust any of their API servers. There are three
//! levels:
//!
//! 1. The client's [`layer`] limits each response and watch event before it is parsed.
//! 2. A scope limits what one task keeps: see [`hold_responses`], [`hold_packed`] and [`hold_buffers`].
//! 3. In a remote agent, a [`Budget`] limits the sum of all scopes of one member.
//!
//! Only the request that exceeds a limit fails. Scopes are task-local, so a spawned task must be wrapped in one.

pub mod layer;

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde::Serialize;
use serde::de::{DeserializeOwned, Error as _};
use tokio::sync::Notify;

/// One mebibyte, in bytes.
pub const MIB: usize = 1 << 20;
/// The maximum length of a response or watch event. An API server accepts objects of up to 3 MiB.
const MAX_RESPONSE_BYTES: usize = 8 * MIB;
/// The maximum length of a response that the API server proxies from a Service. Up to 256 can be in flight.
const MAX_PROXIED_BYTES: usize = 256 * 1024;
/// The maximum parsed size of a response or watch event. etcd stores up to 1.5 MiB, and real objects take up to 30
/// times their length.
const MAX_PARSED_BYTES: usize = 64 * MIB;
/// The maximum size of one scope. Applying the largest payload keeps about six packed versions of each object, at up to
/// 24 MiB for all objects with their managed fields.
const MAX_SCOPE_BYTES: usize = 192 * MIB;
/// The number of copies of a response that exist while it is received: in the layer, in the client, and as spare capacity.
const BUFFER_COPIES: usize = 3;
/// The maximum number of pages of one list. At 100 objects per page, it exceeds the Kubernetes limit of 150,000 pods.
pub(super) const MAX_PAGES: usize = 4_096;
/// The maximum number of object watches for an agentless member. Each one has a connection with up to 400 KiB of
/// buffers. The remaining objects are polled.
const MAX_REMOTE_WATCHES: usize = 256;
/// The assignment cache gets one of this many parts of a member's budget, and requests get the rest.
const BUDGET_PARTS: usize = 4;
/// How long a violation is reported. It exceeds the longest retry delay, so a lasting problem is reported without gaps.
const VIOLATION_TTL: Duration = Duration::from_secs(90);

/// A limit that data from the API server exceeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LimitError {
    /// One response or watch event is too long.
    #[error("the response is longer than {} MiB", MAX_RESPONSE_BYTES / MIB)]
    Length,
    /// The response of a Service is too long.
    #[error("the response is longer than {} KiB", MAX_PROXIED_BYTES / 1024)]
    ProxiedLength,
    /// One response or watch event would take too much memory.
    #[error("the response would take more than {} MiB of memory once parsed", MAX_PARSED_BYTES / MIB)]
    ParsedSize,
    /// A list does not end.
    #[error("the list has more than {MAX_PAGES} pages")]
    Pages,
    /// One task keeps too much.
    #[error("the responses for one operation need more than {} MiB of memory", MAX_SCOPE_BYTES / MIB)]
    Scope,
    /// All tasks of a member keep too much. Holds the limit in bytes.
    #[error("concurrent responses need more than {} MiB of memory; {RAISE_BUDGET}", .0 / MIB)]
    Budget(usize),
    /// The assignment cache of a member is full. Holds the limit in bytes.
    #[error("the RolloutAssignments need more than {} MiB of memory; {RAISE_BUDGET}", .0 / MIB)]
    Cache(usize),
}

const RAISE_BUDGET: &str = "if the cluster is healthy, raise remoteAgents.memberMemoryMiB in the hub's chart";

impl LimitError {
    /// Returns true if the limit applies to a single response, so that a smaller page can succeed.
    pub fn is_per_response(self) -> bool {
        matches!(self, Self::Length | Self::ParsedSize)
    }

    /// Returns the limit that caused a client error, if any.
    pub fn from_client_error(error: &kube::Error) -> Option<Self> {
        let kube::Error::Service(source) = error else { return None };
        source.downcast_ref().copied()
    }
}

/// The memory that one agentless member may use, and its latest violation of any limit.
#[derive(Debug)]
pub struct Budget {
    cache_limit: usize,
    scopes_limit: usize,
    used: AtomicUsize,
    violation: Mutex<Option<(Instant, String)>>,
    violated: Notify,
}

impl Budget {
    /// Creates a budget of `limit` bytes.
    pub fn new(limit: usize) -> Arc<Self> {
        let cache_limit = limit / BUDGET_PARTS;
        Arc::new(Self {
            cache_limit,
            scopes_limit: limit - cache_limit,
            used: AtomicUsize::new(0),
            violation: Mutex::default(),
            violated: Notify::new(),
        })
    }

    /// Runs `work` like [`hold_buffers`], and charges it and all scopes that it creates to this budget.
    pub fn enter<F: Future>(self: &Arc<Self>, work: F) -> impl Future<Output = F::Output> + use<F> {
        SCOPE.scope(Scope::new(Some(Arc::clone(self)), Retention::Buffers), Box::pin(work))
    }

    /// Returns a message about the latest violation, if it is recent.
    pub fn violation(&self) -> Option<String> {
        let violation = self.violation.lock();
        violation.as_ref().filter(|(at, _)| at.elapsed() < VIOLATION_TTL).map(|(_, message)| message.clone())
    }

    /// Waits for a violation that does not follow another recent one.
    pub async fn violated(&self) {
        self.violated.notified().await;
    }
}

/// What a task keeps of the responses that it receives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Retention {
    Responses,
    Buffers,
}

/// The memory that one task keeps. Dropping the scope returns the memory to the budget.
#[derive(Debug)]
struct Scope {
    budget: Option<Arc<Budget>>,
    retention: Retention,
    /// The maximum of `held`.
    limit: usize,
    held: Cell<usize>,
    /// The length of the longest response.
    longest: Cell<usize>,
    /// The number of consecutive requests that continued a list.
    pages: Cell<usize>,
}

tokio::task_local! {
    static SCOPE: Scope;
}

impl Scope {
    fn new(budget: Option<Arc<Budget>>, retention: Retention) -> Self {
        Self {
            budget,
            retention,
            limit: MAX_SCOPE_BYTES,
            held: Cell::new(0),
            longest: Cell::new(0),
            pages: Cell::new(0),
        }
    }

    fn grow(&self, bytes: usize) -> Result<(), LimitError> {
        let held = self.held.get().saturating_add(bytes);
        if held > self.limit {
            return Err(LimitError::Scope);
        }
        if bytes > 0
            && let Some(budget) = self.budget.as_ref()
            && budget.used.fetch_add(bytes, Ordering::Relaxed) + bytes > budget.scopes_limit
        {
            budget.used.fetch_sub(bytes, Ordering::Relaxed);
            return Err(LimitError::Budget(budget.scopes_limit));
        }
        self.held.set(held);
        Ok(())
    }
}

impl Drop for Scope {
    fn drop(&mut self) {
        if let Some(budget) = &self.budget {
            budget.used.fetch_sub(self.held.get(), Ordering::Relaxed);
        }
    }
}

/// Runs an operation that may keep everything it receives, such as a reconcile. Its responses count until it ends.
///
/// The scope belongs to the budget of the caller, even if the future is spawned.
pub fn hold_responses<F: Future>(work: F) -> impl Future<Output = F::Output> {
    SCOPE.scope(Scope::new(current_budget(), Retention::Responses), Box::pin(work))
}

/// Runs a step of a [`hold_responses`] operation that keeps at most one response, without its parsed form. When the step
/// ends, only the length of its longest response still counts. If that exceeds a limit, the next response fails.
pub fn hold_packed<F: Future>(work: F) -> impl Future<Output = F::Output> {
    let work = Box::pin(work);
    async move {
        let mut step = Scope::new(current_budget(), Retention::Responses);
        step.limit = SCOPE.try_with(|outer| outer.limit.saturating_sub(outer.held.get())).unwrap_or(step.limit);
        let (output, kept) = SCOPE.scope(step, async { (work.await, SCOPE.with(|step| step.longest.get())) }).await;
        // Outside a scope, nothing is counted.
        let _ = SCOPE.try_with(|outer| {
            outer.held.set(outer.held.get() + kept);
            outer.budget.as_ref().map(|budget| budget.used.fetch_add(kept, Ordering::Relaxed))
        });
        output
    }
}

/// Runs a long-lived task that drops each response before the next one, such as a watch. Its longest response counts
/// until it ends, because buffers keep their capacity.
///
/// The scope belongs to the budget of the caller, even if the future is spawned.
pub fn hold_buffers<F: Future>(work: F) -> impl Future<Output = F::Output> {
    SCOPE.scope(Scope::new(current_budget(), Retention::Buffers), Box::pin(work))
}

/// Counts a value that did not come from a response of the current [`hold_responses`] scope until that scope ends.
///
/// # Errors
///
/// Fails if the scope or the budget is full.
pub fn hold_value(subject: &str, value: &impl Serialize) -> Result<(), LimitError> {
    hold_bytes(subject, value_size(value))
}

/// Like [`hold_value`], for data whose size is known.
pub fn hold_bytes(subject: &str, bytes: usize) -> Result<(), LimitError> {
    reserve_parsed(bytes).inspect_err(|exceeded| report(subject, *exceeded))
}

/// Estimates the heap memory of a value, in bytes.
pub fn value_size(value: &impl Serialize) -> usize {
    serde_json::to_vec(value).map_or(usize::MAX, |json| crds::parsed_size(&json))
}

/// Parses JSON that an object stores in a string, which the [`layer`] counts only as text.
///
/// # Errors
///
/// Fails if the JSON is malformed or would take more memory than a response may.
pub fn parse_embedded<T: DeserializeOwned>(json: &str) -> serde_json::Result<T> {
    if !can_parse(json) {
        return Err(serde_json::Error::custom(LimitError::ParsedSize));
    }
    serde_json::from_str(json)
}

/// Returns true if the JSON is small enough for [`parse_embedded`].
pub fn can_parse(json: &str) -> bool {
    crds::parsed_size(json.as_bytes()) <= MAX_PARSED_BYTES
}

/// Returns the maximum size of the current member's assignment cache in bytes, or `None` in an in-cluster agent.
pub fn cache_limit() -> Option<usize> {
    current_budget().map(|budget| budget.cache_limit)
}

/// Returns the maximum number of object watches for the current member.
pub fn max_watches() -> usize {
    current_budget().map_or(usize::MAX, |_| MAX_REMOTE_WATCHES)
}

/// Records a violation in the current member's budget. `subject` names the request or the data.
pub fn report(subject: &str, exceeded: LimitError) {
    let Some(budget) = current_budget() else { return };
    let is_first = budget.violation().is_none();
    let message = format!("The cluster's API server exceeded a limit of the remote agent: {subject}: {exceeded}");
    *budget.violation.lock() = Some((Instant::now(), message));
    if is_first {
        budget.violated.notify_one();
    }
}

fn current_budget() -> Option<Arc<Budget>> {
    SCOPE.try_with(|scope| scope.budget.clone()).ok().flatten()
}

fn with_scope(check: impl FnOnce(&Scope) -> Result<(), LimitError>) -> Result<(), LimitError> {
    SCOPE.try_with(check).unwrap_or(Ok(()))
}

/// Reserves memory for a buffer that grows by `added` bytes to `total` bytes.
fn reserve_buffer(added: usize, total: usize) -> Result<(), LimitError> {
    with_scope(|scope| match scope.retention {
        Retention::Responses => {
            scope.longest.set(scope.longest.get().max(total / BUFFER_COPIES));
            scope.grow(added)
        }
        Retention::Buffers => scope.grow(total.saturating_sub(scope.held.get())),
    })
}

/// Reserves memory for a parsed value, if the scope may keep it.
fn reserve_parsed(bytes: usize) -> Result<(), LimitError> {
    with_scope(|scope| if scope.retention == Retention::Responses { scope.grow(bytes) } else { Ok(()) })
}

/// Counts the pages of a list that a watcher drives.
fn count_request(continues_list: bool) -> Result<(), LimitError> {
    with_scope(|scope| {
        scope.pages.set(if continues_list { scope.pages.get() + 1 } else { 0 });
        if scope.pages.get() < MAX_PAGES { Ok(()) } else { Err(LimitError::Pages) }
    })
}

#[cfg(test)]
#[path = "limits/limits_test.rs"]
mod tests;
