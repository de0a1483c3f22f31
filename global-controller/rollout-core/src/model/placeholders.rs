//! Resolves the placeholders of a run's queries. A missing value is an error, never an empty string (rule 25).

use std::borrow::Cow;

use crds::{CLUSTER_PLACEHOLDER, Content, ObjectRef, Payload};

use crate::gate::template::{PlaceholderValues, UnresolvedPlaceholder};
use crate::{Gate, Inputs, MemberRecord, Query, Run, RunPhase, Template, UpdateStatus};

impl Run {
    /// Renders a query template for one member, or for all members.
    pub(crate) fn render_query(
        &self,
        gate: &Gate,
        template: &Template,
        (inputs, member): (&Inputs, Option<&str>),
        window_seconds: i64,
    ) -> Result<Query, UnresolvedPlaceholder> {
        let (namespace, workload) = queried_workload(&self.payload);
        // If each member has its own object on the hub, the object's name contains a placeholder. For example,
        // `checkout-{{cluster}}` becomes `checkout-prod-us` in the query for member prod-us.
        let workload = match member {
            Some(member) => &workload.replace(CLUSTER_PLACEHOLDER, member),
            None if workload.contains(CLUSTER_PLACEHOLDER) => "",
            None => workload,
        };
        // Only a template that does not select a member is rendered without one.
        let (cluster, revision) = (member.unwrap_or_default(), self.revision.as_str());
        let labels = inputs.labels_of(cluster);
        let query =
            template.render(PlaceholderValues { cluster, namespace, workload, revision, labels, window_seconds })?;
        // Batching is exact only in PromQL. MetricsQL, for example, treats a series without labels as a scalar.
        let is_promql = inputs.gates.is_promql_source(gate.query_language, &gate.source);
        let member_pattern = query.member_pattern.filter(|_| is_promql);
        Ok(Query { member_pattern, ..query })
    }

    /// Returns whether the current stage measures anything from the 0-based `step` on.
    pub(crate) fn measures_from(&self, step: usize, gate: &Gate) -> bool {
        let has_pause = self.strategy.steps.iter().skip(step).any(|step| step.pause_seconds > 0);
        has_pause || self.strategy.soak_seconds > 0 || gate.schedule.background || self.expedited_by.is_some()
    }

    /// Returns the next step for a user if a placeholder has no value for a member that waits for the revision.
    pub(crate) fn find_unresolved(
        &self,
        member: &str,
        record: Option<&MemberRecord>,
        inputs: &Inputs,
    ) -> Option<String> {
        let index = inputs.stage_of(self, member, record);
        let gate = match self.phase {
            // Nothing delays the return of a changed member to the accepted revision.
            RunPhase::Succeeded if record.is_some_and(|record| record.updated != UpdateStatus::No) => return None,
            // The gate of a finished run no longer follows the spec, but correcting the spec must end the hold.
            RunPhase::Succeeded => Cow::Owned(self.build_gate(&inputs.desired.rollout()?.pipeline, index)?),
            _ if self.is_progressing() && !self.gating.skips_preflight => self.gate_of(index)?,
            _ => return None,
        };
        let has_pause = self.pipeline.stage(&self.stage_at(index).name).is_some_and(|stage| stage.longest_pause() > 0);
        gate.metrics.iter().filter(|_| has_pause || gate.schedule.background).find_map(|metric| {
            let scope = (metric.rule.is_comparison() || gate.is_per_member(metric)).then_some(member);
            let mut templates = metric.rule.templates().into_iter();
            let unresolved =
                templates.find_map(|template| self.render_query(&gate, template, (inputs, scope), 1).err())?;
            Some(format!("metric {} cannot be measured: {}", metric.name, unresolved.describe(member)))
        })
    }
}

impl UnresolvedPlaceholder {
    /// Describes what is missing on `member`, followed by the next step.
    pub(crate) fn describe(&self, member: &str) -> String {
        match self {
            Self::Label(key) => format!(
                "cluster {member} has no value for label {key}. Correct the query, or run: kubectl label --overwrite membercluster {member} {key}=VALUE"
            ),
            Self::Namespace => {
                "{{namespace}} needs a payload with exactly one namespace. Write the namespace in a query in spec.analysis".to_owned()
            }
            Self::Workload => {
                "{{workload}} needs a payload with exactly one workload. Write the name in a query in spec.analysis".to_owned()
            }
        }
    }
}

/// Returns the namespace and name of the workload that queries refer to. Each is empty unless it is unambiguous.
fn queried_workload(payload: &Payload) -> (&str, &str) {
    fn only<'a>(mut values: impl Iterator<Item = &'a str>) -> Option<&'a str> {
        let first = values.next()?;
        Some(if values.all(|value| value == first) { first } else { "" })
    }
    fn namespace(object: &ObjectRef) -> Option<&str> {
        (!object.namespace.is_empty()).then_some(&object.namespace)
    }
    match &payload.content {
        Content::Images(workload) => (&workload.namespace, &workload.name),
        Content::Fields(fields) => (&fields.object.namespace, &fields.object.name),
        Content::Manifests(manifests) => {
            let workloads = || manifests.objects.iter().filter(|object| object.serves_requests());
            let of_all_objects = || only(manifests.objects.iter().filter_map(namespace));
            let namespace = only(workloads().filter_map(namespace)).or_else(of_all_objects);
            (namespace.unwrap_or_default(), only(workloads().map(|object| object.name.as_str())).unwrap_or_default())
        }
    }
}
