//! Policies that every update must satisfy, but that delay none.

use anyhow::Result;
use crds::{RolloutPolicy, RolloutStrategy};
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};
use serde_json::json;

use crate::fleet::Fleet;
use crate::meter::print_row;
use crate::rollouts::{GATE_PAUSE, LONG_PAUSE, strategy_name};

/// The number of values of the fakes' label `region`.
const REGIONS: usize = 9;

impl Fleet {
    /// Applies `--policies` policies, each with windows and required strategies. The first selects all members, and the
    /// others one region each.
    pub async fn apply_policies(&self) -> Result<()> {
        if self.arguments.policies == 0 {
            return Ok(());
        }
        let pauses = [0, GATE_PAUSE, LONG_PAUSE];
        for pause in pauses {
            self.apply_object::<RolloutStrategy>(&strategy_name(pause), self.strategy(pause)).await?;
        }
        let hour_from_now =
            |hours| (Timestamp::now() + SignedDuration::from_hours(hours)).to_zoned(TimeZone::UTC).hour();
        let windows = json!([
            {"kind": "Allow", "schedule": format!("0 {} * * *", hour_from_now(-1)), "duration": "12h"},
            {"kind": "Deny", "schedule": format!("0 {} * * FRI", hour_from_now(6)), "duration": "2h"},
        ]);
        for index in 0..self.arguments.policies {
            let mut spec = json!({"windows": windows, "allowedStrategies": pauses.map(strategy_name)});
            if index > 0 {
                spec["clusterSelector"] = json!({"matchLabels": {"region": format!("r{}", index % REGIONS + 1)}});
            }
            self.apply_object::<RolloutPolicy>(&format!("policy-{index}"), spec).await?;
        }
        print_row("policies", self.arguments.policies);
        Ok(())
    }
}
