//! What a plan can say about a pod canary without the content of the manifests (rules 89 and 90).

use std::collections::BTreeSet;

use crds::pod_canary::{Obstacle, check_workload};
use crds::{Content, Payload, PlanResponse, WorkloadKind};
use serde_json::Value;

use super::Wave;
use crate::analysis::assess::preflight::PreflightFinding;
use crate::common::{Diagnosis, RolloutName, format};
use crate::gate::Rule;
use crate::model::Inputs;
use crate::waiting::WaitingOn;

/// Warns of a payload that cannot have a pod canary, or else of the metrics that cannot measure one.
pub(super) fn add_findings(payload: &Payload, waves: &[Wave], inputs: &Inputs, plan: &mut PlanResponse) {
    let canaries: Vec<&Wave> =
        waves.iter().filter(|wave| wave.pods.is_some() && !wave.updated_members().is_empty()).collect();
    let Some(first) = canaries.first() else { return };
    if let Some(obstacle) = find_obstacle(payload) {
        let text = format!("on {}: {obstacle}", format::named_clusters(first.updated_members()));
        let hold =
            WaitingOn::Preflight { finding: PreflightFinding::PodCanaryUnsupported, diagnosis: Diagnosis::new(text) };
        hold.warn_of_hold(plan, inputs);
        plan.needs_action.get_or_insert_with(|| hold.status(&RolloutName::from(&plan.name), inputs));
        return;
    }
    let metrics = canaries.iter().filter_map(|wave| wave.run.gating.gate.as_ref()).flat_map(|gate| &gate.metrics);
    let diluted = metrics.filter(|metric| !matches!(metric.rule, Rule::Check { .. }) && !metric.rule.selects_pods());
    for name in diluted.map(|metric| &metric.name).collect::<BTreeSet<_>>() {
        plan.warnings.push(format!(
            "metric {name} has a query without {{{{pods}}}}, so the old pods can hide a failing pod canary"
        ));
    }
}

/// Describes why the payload cannot have a pod canary, if its kind alone shows that.
fn find_obstacle(payload: &Payload) -> Option<String> {
    match &payload.content {
        Content::Images(workload) if workload.kind == WorkloadKind::DaemonSet => {
            Some(format!("{} {}", format::workload(payload), Obstacle::Kind))
        }
        Content::Fields(fields) => {
            let obstacle = check_workload(&fields.object, &Value::Null).err().unwrap_or(Obstacle::FieldPatch);
            Some(format!("{} {obstacle}", fields.object))
        }
        Content::Images(_) | Content::Manifests(_) => None,
    }
}
