//! The interface of analysis providers, which the controller and the agent share.
//!
//! The core decides which measurement is due and what its result means for the run. A provider only takes it.

mod cel_pool;
mod named_semaphores;
pub mod web;

use crds::{CheckOperation, QueryResult};
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _, stream};
pub use named_semaphores::NamedSemaphores;

pub use cel_pool::run_in_turn;

/// The maximum number of concurrent calls in one batch, which limits the load on the system behind a provider.
const MAX_CONCURRENT_CALLS: usize = 16;

/// Takes measurements that are described by a query of type `Q`.
///
/// Every method returns within its own deadline, and can be called again with the same query, because a response can be
/// lost. A provider reports `Pass` or `Fail` only with evidence about the revision. Its own errors are
/// [`QueryResult::Failed`] or [`QueryResult::Unavailable`], which neither advance nor roll back a run (rule 27).
pub trait Provider<Q: Sync>: Sync {
    /// Starts a measurement and returns its result, or [`QueryResult::Running`] if it continues after the call.
    fn start(&self, query: &Q) -> impl Future<Output = QueryResult> + Send;

    /// Returns the state of a measurement that was running, and never starts one.
    fn poll(&self, _query: &Q) -> impl Future<Output = QueryResult> + Send {
        async { QueryResult::Failed("the provider has no running measurements".to_owned()) }
    }

    /// Stops a measurement and releases its resources. [`QueryResult::Unavailable`] asks for another attempt.
    fn cancel(&self, _query: &Q) -> impl Future<Output = QueryResult> + Send {
        async { QueryResult::DONE }
    }

    /// Verifies that a measurement could start, without side effects. The member does not have the revision yet.
    fn dry_run(&self, _query: &Q) -> impl Future<Output = QueryResult> + Send {
        async { QueryResult::DONE }
    }

    /// Calls the method for an operation.
    fn call<'a>(&'a self, operation: CheckOperation, query: &'a Q) -> BoxFuture<'a, QueryResult> {
        match operation {
            CheckOperation::DryRun => self.dry_run(query).boxed(),
            CheckOperation::Start => self.start(query).boxed(),
            CheckOperation::Poll => self.poll(query).boxed(),
            CheckOperation::Cancel => self.cancel(query).boxed(),
        }
    }

    /// Starts several measurements and returns their results in order. A provider that can combine queries into one
    /// request overrides this method.
    fn start_all<'a>(&'a self, queries: &'a [Q]) -> BoxFuture<'a, Vec<QueryResult>> {
        run_calls(queries.iter().map(|query| self.start(query).boxed()).collect())
    }
}

/// Runs calls to providers, at most 16 at a time, and returns their results in order.
pub fn run_calls(calls: Vec<BoxFuture<'_, QueryResult>>) -> BoxFuture<'_, Vec<QueryResult>> {
    stream::iter(calls).buffered(MAX_CONCURRENT_CALLS).collect().boxed()
}
