//! Runs a rollout's CEL health checks off the async runtime.

use analysis_provider::run_in_turn;
use cel_health::{Budget, Error, Health};
use crds::HealthCheckExpr;
use serde_json::Value;

/// Evaluates health checks for one assessment of a rollout's objects, which share one cost budget.
pub(super) struct CheckRunner<'a> {
    rollout: &'a str,
    budget: Budget,
}

impl<'a> CheckRunner<'a> {
    pub fn new(rollout: &'a str) -> Self {
        Self { rollout, budget: Budget::default() }
    }

    /// Evaluates a check. The object is moved to another thread and back, so it is null if the future is canceled.
    pub async fn evaluate(&mut self, check: &HealthCheckExpr, object: &mut Value) -> Result<Health, Error> {
        let check = check.clone();
        let value = std::mem::take(object);
        let mut budget = self.budget;
        let evaluate = move || (cel_health::evaluate(&check, &value, &mut budget), value, budget);
        let result;
        (result, *object, self.budget) = run_in_turn(self.rollout, evaluate).await.ok_or(Error::Internal)?;
        result
    }
}
