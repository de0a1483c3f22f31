//! The way of what members say into the store: introductions, reports and uploads, each within its member's budget.

use std::sync::Arc;

use federated_store::{Op, Store, TxnOutcome, When};
use tokio::time::Instant;

use super::refusal::Refusal;
use crate::budgets::{Budgets, Write};
use crate::measure::Inquiries;
use crate::metrics::Metrics;
use crate::pictures::Pictures;

/// The state of the routes by which members write.
#[derive(Clone)]
pub(super) struct Intake {
    pub pictures: Arc<Pictures>,
    pub store: Store,
    pub metrics: Arc<Metrics>,
    pub inquiries: Arc<Inquiries>,
    /// The writes that members may still bring about.
    pub budgets: Arc<Budgets>,
}

impl Intake {
    /// Takes a write from the member's budget, or refuses it.
    pub fn spend(&self, member: &str, write: Write) -> Result<(), Refusal> {
        self.budgets.spend(member, write, Instant::now()).map_err(|wait| {
            let seconds = wait.as_secs() + 1;
            Refusal::TooMuch(format!("member '{member}' says something new too often: try again in {seconds} s"))
        })
    }
}

/// Writes for a caller, who is to try again unless it was committed.
pub(super) async fn write(store: &Store, when: Vec<When>, then: Vec<Op>) -> Result<(), Refusal> {
    match store.txn(None, when, then).await? {
        TxnOutcome::Committed { .. } => Ok(()),
        other => Err(Refusal::Unavailable(format!("not written: {other:?}"))),
    }
}
