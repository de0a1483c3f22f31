//! Resolves the placeholders of a run's queries. A missing value is an error, never an empty string (rule 25).

use std::sync::Arc;

use crds::{
    CLUSTER_PLACEHOLDER, Check, CheckOperation, Content, MeasuredWorkload, ObjectRef, Payload, PodGroup, short_sha256,
};

use crate::common::{Diagnosis, MemberName};
use crate::gate::baseline::Discovery;
use crate::gate::queries::parts::PlaceholderValues;
use crate::gate::queries::pod_names::pod_group_pattern;
use crate::gate::queries::template::UnresolvedPlaceholder;
use crate::gate::{GateId, MAX_WORKLOADS, Metric, Query, Rule, Template, pod_name_pattern};
use crate::model::{Inputs, MemberRecord, Run};

/// What the queries of a metric are rendered for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct QueryScope<'a> {
    /// The name of the rollout.
    pub rollout: &'a str,
    /// The member, or `None` for all members.
    pub member: Option<&'a MemberName>,
    /// The pods of the workload, or `None` for all of them.
    pub pods: Option<&'a PodGroup>,
    pub window_seconds: i64,
    /// The gate of the measurement, or `None` for a preflight.
    pub gate: Option<GateId>,
}

impl Run {
    /// Returns the workloads for which a metric has separate series. The only entry is `None` if the metric selects no
    /// workload, or if the payload does not show which. An implied metric has no entry then. An empty `variant` stands for all
    /// of them.
    pub(crate) fn workloads_of(&self, metric: &Metric, variant: &str) -> Vec<Option<MeasuredWorkload>> {
        if !metric.rule.any_template(Template::selects_workload) {
            return vec![None];
        }
        if !metric.workloads.is_empty() {
            return metric.workloads.iter().cloned().map(Some).collect();
        }
        let mut workloads = list_workloads(&self.payload, variant);
        if metric.is_implied {
            workloads.retain(|workload| pod_name_pattern(workload).is_some());
        }
        // With workloads cart and checkout, a success rate measures each. A custom query has no value for
        // `{{workload}}` then (rules 25 and 26).
        let limit = if metric.rule.counts_requests() { MAX_WORKLOADS } else { 1 };
        if (1..=limit).contains(&workloads.len()) {
            return workloads.into_iter().map(Some).collect();
        }
        if metric.is_implied { Vec::new() } else { vec![None] }
    }

    /// Renders the queries of a metric for all of its workloads.
    pub(crate) fn render_metric(
        &self,
        metric: &Metric,
        scope: QueryScope<'_>,
        inputs: &Inputs,
    ) -> Result<Vec<Query>, UnresolvedPlaceholder> {
        let templates = metric.templates(Discovery::default());
        let mut queries = Vec::new();
        for workload in self.workloads_of(metric, self.measured_variant(scope.member, inputs)) {
            queries.extend(self.render_series(metric, workload.as_ref(), &templates, scope, inputs)?);
        }
        Ok(queries)
    }

    /// Returns the variant whose workloads are measured on a member. It is empty for a series of all members.
    pub(crate) fn measured_variant(&self, member: Option<&MemberName>, inputs: &Inputs) -> &str {
        member.and_then(|member| inputs.variant_of(&self.payload, member)).unwrap_or_default()
    }

    /// Renders `templates` for one series, or the metric's check. For a preflight, a check is a dry run, and queries
    /// have no fallback such as `or vector(0)`, which would hide that they find no series (rule 26).
    pub(crate) fn render_series(
        &self,
        metric: &Metric,
        measured: Option<&MeasuredWorkload>,
        templates: &[&Template],
        QueryScope { rollout, member, pods, window_seconds, gate }: QueryScope<'_>,
        inputs: &Inputs,
    ) -> Result<Vec<Query>, UnresolvedPlaceholder> {
        let pod_pattern = match measured.zip(pods) {
            Some((measured, group)) => pod_group_pattern(measured, group),
            None => measured.and_then(pod_name_pattern),
        };
        let (namespace, workload) = match measured {
            Some(measured) => (measured.namespace.as_str(), measured.name.as_str()),
            None => queried_workload(&self.payload, self.measured_variant(member, inputs)),
        };
        // If each member has its own object on the hub, the object's name contains a placeholder. For example,
        // `checkout-{{cluster}}` becomes `checkout-prod-us` in the query for member prod-us.
        let workload = match member {
            _ if !workload.contains(CLUSTER_PLACEHOLDER) => workload.to_owned(),
            Some(member) => workload.replace(CLUSTER_PLACEHOLDER, member),
            None => String::new(),
        };
        // Only a template that does not select a member is rendered without one.
        let cluster = &member.cloned().unwrap_or_default();
        let source = inputs.gates.labels_of(metric);
        let of_check = if let Rule::Check { check } = &metric.rule { Some(check.placeholders()) } else { None };
        let all_templates = templates.iter().copied().chain(of_check);
        let keys = all_templates.flat_map(Template::label_keys).chain(&source.cluster_value_from);
        let values = PlaceholderValues {
            cluster: cluster.clone(),
            namespace: namespace.to_owned(),
            workload,
            pods: pod_pattern.unwrap_or_default(),
            revision: self.revision.as_str().to_owned(),
            labels: keys.filter_map(|key| Some((key.clone(), inputs.labels_of(cluster).get(key)?.clone()))).collect(),
            source: source.clone(),
            window_seconds,
        };
        if let Rule::Check { check } = &metric.rule {
            // The result of a preflight counts only while its queries stay the same, so it does not use the current time.
            let spec = check.render(values, gate.map_or(window_seconds, |_| inputs.now.as_secs()))?;
            if let Some(source) = spec.source()
                && !self.all_payloads(inputs, |payload| inputs.gates.find_denied_namespace(source, payload).is_none())
            {
                return Err(UnresolvedPlaceholder::DeniedSource(source.to_owned()));
            }
            if let Some(namespace) = spec.namespace()
                && !self.all_payloads(inputs, |payload| has_namespace(payload, namespace))
            {
                return Err(UnresolvedPlaceholder::ForeignNamespace(namespace.to_owned()));
            }
            let (operation, started_at) =
                gate.map_or((CheckOperation::DryRun, 0), |gate| (CheckOperation::Start, gate.started_at.as_millis()));
            let run = self.number.get();
            let step = gate.map_or(0, |gate| gate.step);
            let id = short_sha256(&format!("{rollout}/{}/{step}/{started_at}/{}", self.id.first_number(), metric.name));
            let check = Check { operation, rollout: rollout.to_string(), run, metric: metric.name.clone(), id, spec };
            return Ok(vec![Query::of_check(metric.target(cluster), check)]);
        }
        // Batching is exact only in PromQL. MetricsQL, for example, treats a series without labels as a scalar.
        let source = metric.source.name.as_deref().unwrap_or_default();
        let is_promql = inputs.gates.is_promql_source(metric.source.query_language, source);
        let values = &Arc::new(values);
        let render = |template: &Template| {
            let query =
                if gate.is_some() { template.render(values) } else { template.without_fallbacks().render(values) }?;
            let member_pattern = query.member_pattern.filter(|_| is_promql);
            Ok(Query { target: metric.target(cluster), member_pattern, ..query })
        };
        templates.iter().copied().map(render).collect()
    }

    /// Returns whether the payloads allow a check (rule 67). A run that lost its pipeline with the store has the analysis of the
    /// spec, whose author was authorized only for the namespaces of the spec's payload.
    fn all_payloads(&self, inputs: &Inputs, allows: impl Fn(&Payload) -> bool) -> bool {
        let desired = inputs.desired.rollout().and_then(|rollout| rollout.payload.as_ref());
        allows(&self.payload) && (!self.pipeline.is_lost() || desired.is_some_and(|one| allows(&one.content)))
    }

    /// Returns whether the current stage depends on measurements from the 0-based `step` on.
    pub(crate) fn measures_from(&self, step: usize) -> bool {
        let has_pause = self.stage_spec().steps.iter().skip(step).any(|step| step.pause_seconds > 0);
        // An expedited run skips its pauses, but its members are still measured (rule 59).
        has_pause || self.stage_spec().soak_seconds > 0 || self.expedited_by.is_some()
    }

    /// Returns the next step for a user if a placeholder has no value for a member that waits for the revision.
    pub(crate) fn find_unresolved(
        &self,
        member: &MemberName,
        record: Option<&MemberRecord>,
        inputs: &Inputs,
    ) -> Option<Diagnosis> {
        let index = inputs.stage_of(self, member, record);
        // A member that returns from v3 to the accepted v2 must not be held because a query needs a label that it
        // lacks.
        let is_return = self.is_accepted() && record.is_some_and(|record| record.content.revision().is_some());
        if is_return || self.pipeline.stage_at(index).longest_pause() == 0 {
            return None;
        }
        // A built-in duration has the placeholders of its success rate.
        let is_derived = |metric: &Metric| metric.rule.max_slowdown().is_some() && metric.built_in.is_some();
        self.gate_of(index)?.metrics.iter().filter(|metric| !is_derived(metric)).find_map(|metric| {
            let scope = QueryScope {
                rollout: "",
                pods: None,
                member: metric.is_per_member().then_some(member),
                window_seconds: 1,
                gate: None,
            };
            let unresolved = self.render_metric(metric, scope, inputs).err()?;
            Some(unresolved.describe(member).with_context(&format!("metric {} cannot be measured", metric.name)))
        })
    }
}

/// Returns the workloads of a payload, or none if it also deploys workloads that it neither contains nor declares.
pub(crate) fn list_workloads(payload: &Payload, variant: &str) -> Vec<MeasuredWorkload> {
    if let Some(crds::WorkloadPayload { kind, namespace, name, .. }) = payload.workload() {
        return vec![MeasuredWorkload { kind: kind.to_string(), namespace: namespace.clone(), name: name.clone() }];
    }
    let by_variant = payload.manifests().into_iter().flat_map(|manifests| &manifests.declared_workloads);
    let mut declared = by_variant.filter(|(name, _)| variant.is_empty() || *name == variant).peekable();
    if declared.peek().is_none() && payload.objects_in(variant).any(ObjectRef::deploys_other_objects) {
        return Vec::new();
    }
    let mut workloads: Vec<_> = payload.objects_in(variant).filter_map(MeasuredWorkload::of).collect();
    for workload in declared.flat_map(|(_, workloads)| workloads) {
        if !workloads.contains(workload) {
            workloads.push(workload.clone());
        }
    }
    workloads
}

/// Returns the namespace and name of the workload that queries refer to. Each is empty unless it is unambiguous.
fn queried_workload<'p>(payload: &'p Payload, variant: &str) -> (&'p str, &'p str) {
    /// Returns the value if all are equal, an empty string if they differ, and `None` if there are none.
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
        Content::Manifests(_) => {
            let workloads = || payload.objects_in(variant).filter(|object| object.serves_requests());
            let of_all_objects = || only(payload.objects_in(variant).filter_map(namespace));
            let namespace = only(workloads().filter_map(namespace)).or_else(of_all_objects);
            (namespace.unwrap_or_default(), only(workloads().map(|object| object.name.as_str())).unwrap_or_default())
        }
    }
}

/// Returns whether a payload changes an object in this namespace of a member.
pub(crate) fn has_namespace(payload: &Payload, namespace: &str) -> bool {
    !namespace.is_empty()
        && match &payload.content {
            Content::Images(workload) => workload.namespace == namespace,
            Content::Fields(fields) => fields.location != crds::Location::Hub && fields.object.namespace == namespace,
            Content::Manifests(manifests) => manifests.objects.iter().any(|object| object.namespace == namespace),
        }
}
