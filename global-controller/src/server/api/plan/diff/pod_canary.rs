//! Finds what the changes to manifests mean for a pod canary (rule 89). The agent decides later, from the live objects.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anyhow::Result;
use crds::pod_canary::{
    Obstacle, Update, check_workload, find_scaled_stateful_set, has_other_content, is_stateful_set, is_used_by,
    replaces_pods,
};
use crds::{Manifest, ObjectRef, PlanResponse, PodCanaryStatus, Reason, WaitingOnStatus};
use rollout_core::{MemberName, Transition};
use serde_json::Value;

use super::{Differ, Payloads, read_documents};

/// Whether the pods of a workload are replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::server::api::plan) enum Likelihood {
    Certain,
    /// The hub has no record of what the cluster runs.
    Possible,
}

/// The `StatefulSet`s whose pods a canary replaces, by member.
pub(in crate::server::api::plan) type UpdatedSets = BTreeMap<String, Arc<BTreeMap<ObjectRef, Likelihood>>>;

/// Adds the obstacles, the other objects that change, and those of them that old pods use. This can take seconds.
pub(in crate::server::api::plan) fn add_findings(
    transitions: &BTreeMap<Transition, Vec<MemberName>>,
    payloads: &Payloads,
    plan: &mut PlanResponse,
) -> UpdatedSets {
    let mut updated = UpdatedSets::new();
    let steps = plan.steps.iter().filter(|step| step.pods.is_some());
    let canaries: BTreeSet<&str> = steps.flat_map(|step| &step.adds).map(String::as_str).collect();
    if canaries.is_empty() {
        return updated;
    }
    let documents = read_documents(payloads);
    let mut differ = Differ { documents: &documents, common: BTreeMap::new(), parsed_bytes: 0, output_bytes: 0 };
    let mut findings = Findings::default();
    for (transition, members) in transitions {
        let members: Vec<_> = members.iter().filter(|member| canaries.contains(member.as_str())).collect();
        if members.is_empty() {
            continue;
        }
        match findings.add(&mut differ, transition).map(Arc::new) {
            Ok(sets) => updated.extend(members.iter().map(|member| (member.to_string(), Arc::clone(&sets)))),
            Err(error) => {
                findings.warnings.insert(format!("the pod canary was not checked on all clusters: {error}"));
            }
        }
    }
    for obstacle in findings.obstacles {
        plan.warnings.push(format!("a run would hold: {}: {obstacle}", Reason::PodCanaryUnsupported));
        plan.needs_action.get_or_insert_with(|| WaitingOnStatus::new(Reason::PodCanaryUnsupported, obstacle));
    }
    plan.warnings.extend(findings.warnings);
    if !findings.others.is_empty() {
        let objects = findings.others.into_iter().collect::<Vec<_>>().join(", ");
        plan.notes
            .push(format!("pods does not limit these objects, which change with a cluster's first step: {objects}"));
    }
    updated
}

#[derive(Default)]
struct Findings {
    /// What is certain to put a run on hold.
    obstacles: BTreeSet<String>,
    warnings: BTreeSet<String>,
    /// The objects that change without replacing pods.
    others: BTreeSet<String>,
}

impl Findings {
    /// Adds the findings of one transition. Returns the `StatefulSet`s whose pods it replaces.
    fn add(&mut self, differ: &mut Differ<'_>, transition: &Transition) -> Result<BTreeMap<ObjectRef, Likelihood>> {
        let mut sets = BTreeMap::new();
        let Some(after) = differ.side(transition.after.as_ref())? else { return Ok(sets) };
        let before = differ.side(transition.before.as_ref())?;
        let mut update = Update::default();
        let mut workloads = Vec::new();
        let mut others = Vec::new();
        let mut autoscalers = Vec::new();
        for (key, document) in after.objects {
            let object = &document.object;
            let manifest = Manifest(differ.render(after, document)?);
            if manifest.hook().is_some() {
                continue;
            }
            let Manifest(next) = manifest;
            autoscalers.extend(find_scaled_stateful_set(&next).map(|set| (object, set)));
            let previous = before.and_then(|side| Some((side, side.objects.get(key)?)));
            let old = previous.map(|(side, document)| differ.render(side, document)).transpose()?.unwrap_or_default();
            update.add(object, &old, &next);
            if next.is_null() || !has_other_content(&old, &next) {
                continue;
            }
            // Without a record of what the cluster runs, any object may exist there already.
            let may_exist = before.is_none() || !old.is_null();
            if may_exist && replaces_pods(object, &old, &next) {
                let likelihood = if old.is_null() { Likelihood::Possible } else { Likelihood::Certain };
                if let Err(obstacle) = check_workload(object, &next) {
                    self.add_obstacle(object, &obstacle, likelihood);
                }
                sets.extend(is_stateful_set(object).then(|| (object.clone(), likelihood)));
                workloads.push(if old.is_null() { next } else { old });
            } else {
                self.others.insert(object.to_string());
                others.push((object, old, next));
            }
        }
        if let Some(before) = before {
            let dropped = before.objects.iter().filter(|(key, _)| !after.objects.contains_key(key));
            for (_, document) in dropped.filter(|(_, document)| Update::involves(&document.object)) {
                let old = Manifest(differ.render(before, document)?);
                if old.hook().is_none() {
                    update.add(&document.object, &old.0, &Value::Null);
                }
            }
        }
        if let Some((object, obstacle)) = update.find_obstacle(&workloads).filter(|_| before.is_some()) {
            self.add_obstacle(object, &obstacle, Likelihood::Certain);
        }
        for (autoscaler, set) in autoscalers {
            // Once it is reported here, the agent's finding would only repeat it.
            if let Some(likelihood) = sets.remove(&set) {
                self.add_obstacle(&set, &Obstacle::Autoscaler(autoscaler.to_string()), likelihood);
            }
        }
        for (object, old, next) in others {
            let shared = PodCanaryStatus::describe_shared_objects(&object.to_string());
            if workloads.iter().any(|workload| is_used_by(&old, workload)) {
                self.warnings.insert(shared);
            } else if before.is_none() && workloads.iter().any(|workload| is_used_by(&next, workload)) {
                self.warnings.insert(format!("unless the object is new or unchanged, {shared}"));
            }
        }
        Ok(sets)
    }

    fn add_obstacle(&mut self, object: &ObjectRef, obstacle: &Obstacle, likelihood: Likelihood) {
        // Every later change to an object of Argo CD or Flux holds, even if this one creates it.
        if likelihood == Likelihood::Certain || *obstacle == Obstacle::GitOps {
            self.obstacles.insert(format!("{object} {obstacle}"));
        } else {
            let hold = format!("a run would hold: {}", Reason::PodCanaryUnsupported);
            self.warnings.insert(format!("if {object} exists and changes, {hold}: {object} {obstacle}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use crds::{FullPayload, Payload, Revision};
    use rollout_core::ContentVersion;
    use serde_json::json;

    use super::*;
    use crate::testing::objects::{checkout, config_map};

    fn deployment(version: &str, strategy: &str) -> Value {
        let pod = json!({"volumes": [{"configMap": {"name": "theme"}}]});
        json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"namespace": "shop", "name": "web"}, "spec": {
            "strategy": {"type": strategy}, "template": {"metadata": {"labels": {"version": version}}, "spec": pod}}})
    }

    fn service(version: &str) -> Value {
        json!({"apiVersion": "v1", "kind": "Service", "metadata": {"namespace": "shop", "name": "web"},
               "spec": {"selector": {"version": version}}})
    }

    /// Plans a change on `member`. Only "canary" is in the step with `pods`. An empty `old` means that there is no record.
    fn plan_change(member: &str, old: &[Value], new: &[Value]) -> PlanResponse {
        let mut payloads = Payloads::new();
        let mut store = |name: &str, manifests: &[Value]| {
            let manifests = (!manifests.is_empty()).then_some(manifests);
            let spec = checkout(&json!({"spec": {"workload": null, "manifests": manifests}})).spec;
            let full = FullPayload { payload: Payload::from_spec(&spec)?, manifests: spec.manifests.to_vec() };
            let revision = Revision(name.into());
            payloads.insert(revision.clone(), (Arc::new(full), None));
            Some(ContentVersion::Manifests {
                revision,
                variant: String::new(),
                overrides: Vec::new(),
                variables: BTreeMap::new(),
            })
        };
        let transition =
            Transition { before: store("old", old), after: store("new", new), moved: [].into(), note: None };
        let step = json!({"number": 1, "weight": 10, "members": 1, "adds": ["canary"], "pods": 1, "maxConcurrency": 1,
                          "maxFailures": 0, "maxUnreachable": 0, "pauseSeconds": 0});
        let mut plan = PlanResponse { steps: vec![serde_json::from_value(step).unwrap()], ..PlanResponse::default() };
        add_findings(&BTreeMap::from([(transition, vec![member.into()])]), &payloads, &mut plan);
        plan
    }

    #[test]
    fn rule_89_obstacle_needs_action_only_if_a_canary_is_known_to_replace_pods() {
        let [old, new] = ["v1", "v2"].map(|version| [deployment(version, "Recreate")]);
        assert_eq!(plan_change("canary", &old, &new).needs_action.unwrap().reason, Reason::PodCanaryUnsupported);
        let unknown = plan_change("canary", &[], &new);
        assert_eq!((unknown.warnings.len(), unknown.needs_action), (1, None));
        assert!(plan_change("later", &old, &new).warnings.is_empty());
        assert!(plan_change("canary", &new, &new).warnings.is_empty());
        assert!(plan_change("canary", &[config_map("red")], &new).warnings.is_empty(), "the workload is new");
    }

    #[test]
    fn rule_89_helm_release_needs_action_without_a_record() {
        let release = json!({"apiVersion": "helm.toolkit.fluxcd.io/v2", "kind": "HelmRelease",
                             "metadata": {"namespace": "shop", "name": "web"}, "spec": {"interval": "5m"}});
        assert_eq!(plan_change("canary", &[], &[release]).needs_action.unwrap().reason, Reason::PodCanaryUnsupported);
    }

    #[test]
    fn rule_89_autoscaler_of_a_stateful_set_needs_action() {
        let autoscaler = json!({"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler",
            "metadata": {"namespace": "shop", "name": "web"}, "spec": {"scaleTargetRef": {"kind": "StatefulSet", "name": "web"}}});
        let [old, new] = ["v1", "v2"].map(|version| {
            let mut workload = deployment(version, "RollingUpdate");
            workload["kind"] = "StatefulSet".into();
            [workload, autoscaler.clone()]
        });
        let obstacle = Obstacle::Autoscaler("HorizontalPodAutoscaler shop/web".into());
        let hold = plan_change("canary", &old, &new).needs_action.unwrap();
        assert_eq!(hold.message, format!("StatefulSet shop/web {obstacle}"));
        assert!(plan_change("canary", &[], &new).warnings[0].ends_with(&hold.message));
    }

    #[test]
    fn rule_89_renamed_workload_needs_action() {
        let old = [deployment("v1", "RollingUpdate")];
        let mut new = old.clone();
        new[0]["metadata"]["name"] = "shop".into();
        let hold = plan_change("canary", &old, &new).needs_action.unwrap();
        assert_eq!(hold.message, format!("Deployment shop/shop {}", Obstacle::Successor("Deployment shop/web".into())));
    }

    #[test]
    fn rule_89_service_must_keep_selecting_the_old_pods() {
        let [old, new] = ["v1", "v2"].map(|version| [deployment(version, "RollingUpdate"), service(version)]);
        let hold = plan_change("canary", &old, &new).needs_action.unwrap();
        assert_eq!(hold.message, format!("Service shop/web {}", Obstacle::Selector));
    }

    #[test]
    fn rule_89_changed_object_that_old_pods_use_is_named() {
        let [old, new] = ["v1", "v2"].map(|version| [deployment(version, "RollingUpdate"), config_map(version)]);
        let plan = plan_change("canary", &old, &new);
        assert_eq!(plan.warnings, [PodCanaryStatus::describe_shared_objects("ConfigMap shop/theme")]);
        assert!(plan.notes[0].ends_with(": ConfigMap shop/theme") && plan.needs_action.is_none(), "{plan:?}");
    }
}
