//! Finds what the changes to manifests mean for a pod canary (rule 89). The agent decides later, from the live objects.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use crds::pod_canary::{Obstacle, check_workload, has_other_content, is_used_by, replaces_pods};
use crds::{Manifest, PlanResponse, PodCanaryStatus, Reason};
use rollout_core::{MemberName, Transition};
use serde_json::Value;

use super::{Differ, Payloads, read_documents};

/// Adds the obstacles, the other objects that change, and those of them that old pods use. This can take seconds.
pub(in crate::server::api::plan) fn add_findings(
    transitions: &BTreeMap<Transition, Vec<MemberName>>,
    payloads: &Payloads,
    plan: &mut PlanResponse,
) {
    let steps = plan.steps.iter().filter(|step| step.pods.is_some());
    let canaries: BTreeSet<&str> = steps.flat_map(|step| &step.adds).map(String::as_str).collect();
    if canaries.is_empty() {
        return;
    }
    let documents = read_documents(payloads);
    let mut differ = Differ { documents: &documents, common: BTreeMap::new(), parsed_bytes: 0, output_bytes: 0 };
    let mut findings = Findings::default();
    for (transition, members) in transitions {
        if members.iter().any(|member| canaries.contains(member.as_str()))
            && let Err(error) = findings.add(&mut differ, transition)
        {
            findings.warnings.insert(format!("the pod canary was not checked on all clusters: {error}"));
        }
    }
    plan.warnings.extend(findings.warnings);
    if !findings.others.is_empty() {
        let objects = findings.others.into_iter().collect::<Vec<_>>().join(", ");
        plan.notes
            .push(format!("pods does not limit these objects, which change with a cluster's first step: {objects}"));
    }
}

#[derive(Default)]
struct Findings {
    warnings: BTreeSet<String>,
    /// The objects that change without replacing pods.
    others: BTreeSet<String>,
}

impl Findings {
    fn add(&mut self, differ: &mut Differ<'_>, transition: &Transition) -> Result<()> {
        let Some(after) = differ.side(transition.after.as_ref())? else { return Ok(()) };
        let before = differ.side(transition.before.as_ref())?;
        let hold = format!("a run would hold: {}", Reason::PodCanaryUnsupported);
        let mut workloads = Vec::new();
        let mut others = Vec::new();
        for (key, document) in after.objects {
            let object = &document.object;
            let manifest = Manifest(differ.render(after, document)?);
            if manifest.hook().is_some() {
                continue;
            }
            let Manifest(next) = manifest;
            let previous = before.and_then(|side| Some((side, side.objects.get(key)?)));
            let old = previous.map(|(side, document)| differ.render(side, document)).transpose()?.unwrap_or_default();
            if next.is_null() || !has_other_content(&old, &next) {
                continue;
            }
            // Without a record of what the cluster runs, any object may exist there already.
            let may_exist = before.is_none() || !old.is_null();
            if may_exist && replaces_pods(object, &old, &next) {
                if let Err(obstacle) = check_workload(object, &next) {
                    let condition =
                        if old.is_null() { format!("if {object} exists and changes, ") } else { String::new() };
                    self.warnings.insert(format!("{condition}{hold}: {object} {obstacle}"));
                }
                workloads.push(if old.is_null() { next } else { old });
            } else {
                self.others.insert(object.to_string());
                others.push((object, old, next));
            }
        }
        for (object, old, next) in others {
            let users: Vec<&Value> = workloads.iter().filter(|workload| is_used_by(&old, workload)).collect();
            let shared = PodCanaryStatus::describe_shared_objects(&object.to_string());
            if object.kind == "Service" && users.iter().any(|workload| !is_used_by(&next, workload)) {
                self.warnings.insert(format!("{hold}: {object} {}", Obstacle::Selector));
            } else if !users.is_empty() {
                self.warnings.insert(shared);
            } else if before.is_none() && workloads.iter().any(|workload| is_used_by(&next, workload)) {
                self.warnings.insert(format!("unless the object is new or unchanged, {shared}"));
            }
        }
        Ok(())
    }
}
