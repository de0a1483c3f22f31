//! Fits the spec of a rollout to its workload, so that a release can finish. The controller's plan is the judge.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use crds::pod_canary::check_workload;
use crds::{MemberCluster, ObjectRef, PlanResponse, Reason, RequestMetrics};
use kube::ResourceExt as _;
use serde_json::{Value, json};

use super::choice::Adoption;
use super::live::{Copies, WorkloadKey};
use super::strategy::{make_empty_stages_optional, remove_pod_limits};

/// The image of the release that is planned. A plan of the running images predicts no hold, because it changes nothing.
const NEXT_IMAGE: &str = "registry.example.com/next-release:1";

/// What the spec of each rollout depends on.
pub(super) struct Fitter<'a, P> {
    pub namespace: &'a str,
    /// The part of the spec that all rollouts have in common.
    pub shared: &'a Value,
    /// The spec of the strategy that `shared` refers to.
    pub strategy: &'a Value,
    /// The selected clusters.
    pub members: &'a [MemberCluster],
    /// All workloads of the namespace, including those that get no rollout.
    pub workloads: &'a BTreeMap<WorkloadKey, Copies>,
    /// Returns the plan of the rollout with this name and spec.
    pub plan: P,
    /// Whether the gate can measure a workload on all of its clusters, as far as that is known.
    pub is_measured: BTreeMap<WorkloadKey, bool>,
}

/// The spec of one rollout.
#[derive(Debug)]
pub(super) struct Fit {
    pub spec: Value,
    /// What was chosen for the workload, or could not be checked.
    pub warnings: Vec<String>,
    /// Why a release would still hold.
    pub hold: Option<String>,
}

impl Fit {
    /// Gives the rollout its own strategy.
    fn inline_strategy(&mut self, strategy: &Value) {
        self.spec["rolloutStrategy"] = strategy.clone();
        remove_field(&mut self.spec, "strategyRef");
    }

    /// Returns whether the strategy had a pod canary to remove.
    fn remove_pod_canary(&mut self, strategy: &mut Value, cause: &str) -> bool {
        let has_changed = remove_pod_limits(strategy);
        if has_changed {
            self.inline_strategy(strategy);
            self.warnings.push(format!(
                "a pod canary is not possible ({cause}). The rollout has its own strategy, which updates whole clusters."
            ));
        }
        has_changed
    }
}

impl<P: AsyncFn(&str, Value) -> Result<PlanResponse>> Fitter<'_, P> {
    /// Returns the spec for a workload.
    pub async fn fit(&mut self, key: &WorkloadKey, copies: &Copies, adoption: &Adoption) -> Fit {
        let mut fit = Fit { spec: self.shared.clone(), warnings: Vec::new(), hold: None };
        fit.spec["workload"] = adoption.workload.clone();
        let mut strategy = self.strategy.clone();
        let members: Vec<_> = self.members.iter().filter(|member| copies.contains_key(&member.name_any())).collect();
        let skipped = make_empty_stages_optional(&mut strategy, &members);
        if !skipped.is_empty() {
            fit.inline_strategy(&strategy);
            fit.warnings.push(format!(
                "missing from stage {}, so a release is not tested there. The rollout has its own strategy, in which that \
                 stage is optional.",
                skipped.join(" and stage ")
            ));
        }
        if let Some(obstacle) = self.find_obstacle(key, copies) {
            fit.remove_pod_canary(&mut strategy, &obstacle);
        }
        if let Err(error) = self.follow_plan(key, copies, adoption, &mut strategy, &mut fit).await {
            fit.warnings.push(format!("a release may hold, because its plan could not be checked: {error:#}"));
        }
        fit
    }

    /// Returns what prevents a pod canary, as far as the workload itself shows it. This needs no controller.
    fn find_obstacle(&self, (name, kind): &WorkloadKey, copies: &Copies) -> Option<String> {
        let object = ObjectRef {
            api_version: "apps/v1".to_owned(),
            kind: kind.as_str().to_owned(),
            namespace: self.namespace.to_owned(),
            name: name.clone(),
        };
        let obstacle = copies.values().find_map(|copy| check_workload(&object, &copy.object).err())?;
        Some(format!("it {obstacle}"))
    }

    /// Removes the holds that the plan of a release predicts, or else records the first one.
    async fn follow_plan(
        &mut self,
        key: &WorkloadKey,
        copies: &Copies,
        adoption: &Adoption,
        strategy: &mut Value,
        fit: &mut Fit,
    ) -> Result<()> {
        let mut plan = self.plan_release(&adoption.name, &fit.spec, copies).await?;
        self.is_measured.insert(key.clone(), has_all_metrics(&plan));
        // Under Argo CD or Flux, an ignore rule allows the canary.
        if let Some(hold) = plan.needs_action.as_ref().filter(|hold| hold.reason == Reason::PodCanaryUnsupported)
            && !adoption.is_managed
            && fit.remove_pod_canary(strategy, &hold.message)
        {
            plan = self.plan_release(&adoption.name, &fit.spec, copies).await?;
        }
        // A gate that is only implied skips such a workload, and so has no fix.
        let holds_without_metrics = !plan.measurements.is_empty()
            && plan.measurements.iter().all(|one| one.request_metrics == RequestMetrics::Absent && one.fix.is_some());
        if holds_without_metrics && self.has_measured_neighbors(copies).await? {
            fit.spec["analysis"] = json!({"timerOnly": true});
            fit.warnings.push(
                "no request metrics were found, although other workloads in the namespace have them. The rollout has \
                 analysis.timerOnly, so a release is checked only for health. If the workload serves requests, remove that \
                 field and export their metrics."
                    .to_owned(),
            );
            plan = self.plan_release(&adoption.name, &fit.spec, copies).await?;
        }
        fit.hold = describe_hold(&plan);
        if fit.spec["analysis"].is_null() {
            fit.warnings.extend(describe_doubt(&plan));
        }
        Ok(())
    }

    /// Returns whether each of these clusters has a workload with request metrics, which shows that its monitoring works.
    async fn has_measured_neighbors(&mut self, copies: &Copies) -> Result<bool> {
        let mut unproven: BTreeSet<&String> = copies.keys().collect();
        for (key, others) in self.workloads {
            if others.keys().any(|cluster| unproven.contains(cluster)) && self.check_metrics(key, others).await? {
                unproven.retain(|cluster| !others.contains_key(*cluster));
            }
        }
        Ok(unproven.is_empty())
    }

    /// Returns whether the gate can measure a workload on all of its clusters.
    async fn check_metrics(&mut self, key: &WorkloadKey, copies: &Copies) -> Result<bool> {
        if let Some(is_measured) = self.is_measured.get(key) {
            return Ok(*is_measured);
        }
        let (name, kind) = key;
        let images = copies.values().next().map(|copy| copy.images());
        let mut spec = self.shared.clone();
        spec["workload"] = json!({"kind": kind, "namespace": self.namespace, "name": name, "images": images});
        let is_measured = has_all_metrics(&self.plan_release(self.namespace, &spec, copies).await?);
        self.is_measured.insert(key.clone(), is_measured);
        Ok(is_measured)
    }

    /// Plans a change of all images. A run skips the clusters that lack the workload, but a plan would query them.
    async fn plan_release(&self, name: &str, spec: &Value, copies: &Copies) -> Result<PlanResponse> {
        let mut spec = spec.clone();
        for image in spec["workload"]["images"].as_object_mut().into_iter().flat_map(|images| images.values_mut()) {
            *image = NEXT_IMAGE.into();
        }
        if copies.len() < self.members.len() {
            match spec.get_mut("targetClusters").and_then(Value::as_array_mut) {
                Some(names) => names.retain(|name| name.as_str().is_some_and(|name| copies.contains_key(name))),
                None => spec["targetClusters"] = copies.keys().cloned().collect(),
            }
            remove_field(&mut spec, "clusterSelector");
        }
        (self.plan)(name, spec).await
    }
}

fn remove_field(spec: &mut Value, name: &str) {
    if let Some(fields) = spec.as_object_mut() {
        fields.remove(name);
    }
}

fn has_all_metrics(plan: &PlanResponse) -> bool {
    !plan.measurements.is_empty()
        && plan.measurements.iter().all(|one| one.request_metrics == RequestMetrics::Found && one.fix.is_none())
}

/// Returns why the planned release would hold until a user changes something.
fn describe_hold(plan: &PlanResponse) -> Option<String> {
    if let Some(hold) = plan.needs_action.as_ref().filter(|one| one.reason.needs_user()) {
        return Some(format!("a release would hold with {}: {}", hold.reason, hold.message_with_steps()));
    }
    let (measurement, fix) = plan.measurements.iter().find_map(|one| Some((one, one.fix.as_ref()?)))?;
    Some(format!(
        "a release would hold without request metrics: {}: {}. {}. To check only health, set spec.analysis.timerOnly \
         to true in its rollout",
        measurement.workload,
        measurement.summary,
        fix.trim_end_matches('.')
    ))
}

/// Returns a warning if the plan shows neither that the gate can measure the workload, nor that it cannot.
fn describe_doubt(plan: &PlanResponse) -> Option<String> {
    let has_gate = plan.steps.iter().any(|step| step.gate.is_some());
    if !has_gate && plan.min_duration_seconds > 0 {
        let text = "no pause is measured. If the hub has no metric source, a release can hold with SourceMissing";
        return Some(text.to_owned());
    }
    if has_gate && plan.measurements.is_empty() {
        return Some("the request metrics were not checked, and a release cannot be measured without them".to_owned());
    }
    let idle =
        plan.measurements.iter().find(|one| one.request_metrics != RequestMetrics::Found && one.fix.is_none())?;
    Some(format!("a release cannot be measured while there are no requests: {}", idle.summary))
}

#[cfg(test)]
#[path = "fit_test.rs"]
mod tests;
