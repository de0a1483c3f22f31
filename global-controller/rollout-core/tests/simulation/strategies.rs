//! The strategies on the hub.

use std::sync::Arc;

use crds::PlanResponse;
use rollout_core::{AnalysisTemplate, preview, strategy_key};

use super::Simulation;
use super::stages::staged;

/// Returns a rollout of v2 to the space-separated `members` that references the strategy `standard` with these fields.
pub fn referencing(members: &str, fields: &str) -> Simulation {
    let mut sim = staged(members, &[]);
    sim.edit(|spec| (spec.stages, spec.strategy_ref) = (None, Some("standard".to_owned())));
    sim.apply_strategy("standard", fields);
    sim
}

/// Returns the field `stages`. Each stage has its name and further YAML fields, and selects the label `env: NAME`.
pub fn stages(stages: &[(&str, &str)]) -> String {
    let yaml = |(name, fields): &(&str, &str)| {
        format!("{{name: {name}, clusterSelector: {{matchLabels: {{env: {name}}}}}, {fields}}}")
    };
    format!("stages: [{}]", stages.iter().map(yaml).collect::<Vec<_>>().join(", "))
}

impl Simulation {
    /// Creates or replaces a strategy.
    pub fn apply_strategy(&mut self, name: &str, fields: &str) {
        let mut spec: serde_json::Value = crds::yaml::from_str(&format!("{{{fields}}}")).unwrap();
        // The same default as in `Spec`.
        spec.as_object_mut().unwrap().entry("minReadySeconds").or_insert(0.into());
        let generation = self.templates.get(&strategy_key(name)).map_or(1, |strategy| strategy.generation + 1);
        let strategy = AnalysisTemplate::of_strategy(name, generation, &spec.to_string());
        self.templates.insert(strategy_key(name), Arc::new(strategy));
    }

    /// Sets `strategyRef`, or returns to the inline strategy.
    pub fn reference(&mut self, name: Option<&str>) {
        self.edit(|spec| spec.strategy_ref = name.map(str::to_owned));
    }

    /// Selects exactly the space-separated `members`, in this order.
    pub fn select_only(&mut self, members: &str) {
        self.edit(|spec| (spec.selector, spec.targets) = (None, members.split(' ').map(str::to_owned).collect()));
    }

    /// Runs until nothing more happens, and then asserts the state as `assert_fleet` does.
    #[track_caller]
    pub fn assert_ends(&mut self, reason: &str, tags: &str) {
        self.run_to_completion();
        self.assert_fleet(reason, tags);
    }

    /// Returns the plan of the resolved spec.
    pub fn resolved_plan(&self) -> PlanResponse {
        let inputs = self.inputs();
        preview(&self.state, inputs.desired.rollout().unwrap(), &inputs)
    }
}
