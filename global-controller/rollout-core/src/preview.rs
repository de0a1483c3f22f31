//! Previews a rollout against the current fleet without changing anything.

mod gate_queries;
mod pod_canary;
mod policies;
mod preflight;
pub(crate) mod strategy;
pub(crate) mod transitions;
mod variables;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crds::{
    AssignedManifests, Content, FieldValue, GateMode, IMPLICIT_STAGE, IntOrPercent, ObjectRef, Override, PlanResponse,
    PlannedContent, PlannedGate, PlannedMetric, PlannedObject, PlannedStep, PlannedVariables,
};

use crate::analysis::describe::warnings::readiness_probe_warning;
use crate::analysis::sources::missing_source;
use crate::common::{MemberName, Timestamp, format};
use crate::decide::build_run::{build_run, protect};
use crate::gate::{AlertRule, Metric, Rule};
use crate::holds::{check_removal, may_follow_spec, may_start};
use crate::model::content::MemberContent;
use crate::model::manifests::patch_for;
use crate::model::{DesiredState, Inputs, Payload, Prerequisites, Rollout, RolloutState, Run, RunPhase};
use crate::planning::approvals::order_canaries_first;
use crate::planning::canaries::{Canaries, swap_canary};
use crate::planning::dependencies::prerequisites;
use crate::planning::image_holds::hold_for_rolled_back_image;
use crate::planning::next_run::{NextRun, next_run, run_ahead_of_queue};
use crate::planning::policy::previous_namespaces;
use crate::planning::selection::select_members;
use crate::planning::stages::admit;
use crate::waiting::WaitingOn;

pub use preflight::PlanPreflight;

/// The note that replaces the steps when the spec returns to the accepted revision.
const REVERT_NOTE: &str = "this is the accepted revision: clusters that a later run updated roll back at once, without steps, gates or approvals, and clusters that never ran it then catch up";

/// Returns the plan that a rollout would follow if it started now. Only the parts of `state` that outlive a run are
/// used.
pub fn preview(state: &RolloutState, rollout: &Arc<Rollout>, inputs: &Inputs) -> PlanResponse {
    let members =
        order_canaries_first(state, &rollout.pipeline, select_members(rollout, &inputs.members).members, inputs);
    let mut plan = PlanResponse {
        name: rollout.name.to_string(),
        revision: rollout.payload.as_ref().map(|payload| payload.revision.clone()),
        members: members.len(),
        ..PlanResponse::default()
    };
    if let Some(waiting) = reason_blocking_start(state, rollout, inputs) {
        waiting.block_start(&mut plan, &with_rollout(inputs, rollout));
    }
    plan.notes.extend(rollout.hooks.describe_excluded(usize::MAX));
    plan.warnings.clone_from(&rollout.pipeline.resolution.warnings);
    if members.is_empty() {
        return plan;
    }
    let Some(payload) = rollout.payload.as_ref() else { return plan };
    variables::add_values(&payload.content, &members, inputs, &mut plan);
    plan.delivers = planned_content(&payload.content, &members, &plan.variables, inputs);
    if state.is_revert(&payload.revision) {
        plan.notes.push(REVERT_NOTE.to_owned());
        plan.notes.extend(rollout.paused.then(|| "the rollout stays paused until it is resumed".to_owned()));
        return plan;
    }
    plan.notes.extend(rollout.hooks.plan_notes());
    let waves = plan_waves(rollout, payload, &members, previous_namespaces(state, inputs), inputs);
    let mut offsets = Vec::new();
    for wave in &waves {
        offsets.push(plan.min_duration_seconds);
        let step = wave.planned_step(inputs);
        plan.min_duration_seconds += i64::from(wave.min_seconds(&step));
        plan.steps.push(step);
    }
    if let Some(run) = waves.first().map(|wave| &wave.run) {
        describe_stages(run, &members, inputs, &mut plan);
        policies::add_policies(run, &members, inputs, &mut plan);
        policies::estimate_starts(run, &offsets, inputs, &mut plan);
    }
    if let Some(run) = run_ahead_of_queue(state, &with_rollout(inputs, rollout)) {
        plan.notes.push(format!("the revision is queued until run {} ends", run.number));
    }
    plan.notes.extend(strategy_notes(state, rollout, &waves, inputs));
    let is_in_progress = |run: &&Run| run.is_progressing() && run.revision == payload.revision;
    if let Some(run) = state.run().filter(is_in_progress).filter(|run| rollout.has_newer_templates(&run.pipeline)) {
        let strategy = if run.pipeline.strategy_name().is_some() { "strategy and " } else { "" };
        plan.notes.push(format!(
            "run {} keeps the earlier {strategy}templates that it has pinned, unless it is retried",
            run.number
        ));
    }
    if rollout.window_seconds > 0 {
        let window = format::duration(rollout.window_seconds.into());
        plan.notes.push(format!("the analysis continues for {window} after the run succeeds (rollback.window)"));
    }
    if state.header.revisions.is_first(&payload.revision) && payload.content.workload().is_some() {
        plan.notes.push("if all clusters already run these images, the run skips these steps and succeeds".to_owned());
    }
    plan.notes.extend(plan_notes(rollout, &members, &waves, inputs));
    pod_canary::add_findings(&payload.content, &waves, inputs, &mut plan);
    variables::report_missing(&payload.content, &members, inputs, &mut plan);
    plan.notes.extend(unmatched_overrides(payload, &members, inputs));
    plan.warnings.extend(readiness_probe_warning(&members, inputs));
    plan.warnings.extend(unlabeled_for_overrides(payload, &members, inputs));
    plan
}

/// A step of the rollout.
struct Wave {
    /// The run at this step. If the step has both a pause and the soak, the run is at the longer of the two.
    run: Run,
    /// The members of the stage, in update order.
    members: Arc<[MemberName]>,
    /// The number of those members that are updated before the step.
    start: usize,
    /// The number of those members that are updated after the step.
    end: usize,
    /// The number of members just before `start` whose pod canary the step promotes.
    promoted: usize,
    /// How much of each workload the step updates. `None` updates all pods.
    pods: Option<IntOrPercent>,
}

/// Walks a new run through all of its steps, and returns the run and its members at each.
fn plan_waves(
    rollout: &Rollout,
    payload: &Payload,
    members: &[MemberName],
    previous_namespaces: BTreeSet<String>,
    inputs: &Inputs,
) -> Vec<Wave> {
    let state = RolloutState::new(&rollout.name, &rollout.uid);
    let mut run = build_run(NextRun::New(payload), rollout, members, &state, inputs);
    run.previous_namespaces = previous_namespaces;
    protect(&mut run, members, &state, inputs);
    let mut waves = Vec::new();
    for index in 0..run.stages.len() {
        run.enter_stage(index);
        let stage = run.stage_spec().clone();
        let mut own: Arc<[MemberName]> =
            members.iter().filter(|name| inputs.stage_of(&run, name, None) == index).cloned().collect();
        let steps = if own.is_empty() { 0 } else { stage.steps.len() + usize::from(stage.has_implicit_step()) };
        let mut fully_updated = 0;
        let mut previous_pods = None;
        for step in 0..steps {
            run.step = step;
            if step + 1 == steps && stage.soak_seconds > run.pause_seconds() {
                run.step = stage.steps.len();
            }
            let start = run.admitted.len();
            let size = run.step_size();
            let end = start + admit(&mut run, size, members, &state, inputs);
            if start == 0 && end > 0 {
                own = replace_cordoned_canaries(&mut run, rollout, &own, members, inputs);
            }
            let pods = stage.steps.get(step).and_then(|step| step.pods);
            // If step 1 gives cluster a one pod and step 2 has no `pods`, step 2 promotes the canary on a (rule 89).
            let promoted =
                if previous_pods.is_some() && pods != previous_pods { start.saturating_sub(fully_updated) } else { 0 };
            previous_pods = pods;
            if pods.is_none() {
                fully_updated = end;
            }
            waves.push(Wave { run: run.clone(), members: Arc::clone(&own), start, end, promoted, pods });
        }
    }
    waves
}

/// Replaces the cordoned members of a stage's first wave as a run would, and returns the stage's `own` members in their new order.
fn replace_cordoned_canaries(
    run: &mut Run,
    rollout: &Rollout,
    own: &[MemberName],
    plan: &[MemberName],
    inputs: &Inputs,
) -> Arc<[MemberName]> {
    let state = &RolloutState::new(&rollout.name, &rollout.uid);
    loop {
        let cordoned = run.admitted.iter().filter(|name| inputs.is_cordoned(name));
        let found = Canaries { run, rollout, plan, state, inputs }.find_replacement(cordoned);
        let Some((canary, replacement)) = found else { break };
        swap_canary(run, &canary, replacement);
    }
    let mut ordered = own.to_vec();
    ordered.sort_by_key(|name| !run.admitted.contains(name));
    ordered.into()
}

/// Describes the referenced strategy, and what it means for the latest run.
fn strategy_notes(state: &RolloutState, rollout: &Arc<Rollout>, waves: &[Wave], inputs: &Inputs) -> Vec<String> {
    let named = rollout.pipeline.strategy_name().map(|name| format!("the steps are those of RolloutStrategy {name}"));
    let restart = "a new run continues the revision: updated clusters are left as they are, unchanged stages stay passed, and pending approvals stay pending";
    let is_successor = matches!(next_run(state, rollout, &with_rollout(inputs, rollout)), Some(NextRun::Successor(_)));
    let runs = waves.iter().map(|wave| &wave.run);
    let added = runs.filter(|run| run.current_step().is_some_and(|step| step.is_added)).map(|run| {
        format!(
            "an approval precedes the first step{}: a policy requires the strategy, and the rollout does not start with its canary clusters",
            format::in_stage(run.stage_name())
        )
    });
    named.into_iter().chain(is_successor.then(|| restart.to_owned())).chain(added).collect()
}

/// Adds what a user may not expect of the stages: empty ones, unmatched members, and names that have no effect.
fn describe_stages(run: &Run, members: &[MemberName], inputs: &Inputs, plan: &mut PlanResponse) {
    if let Some(stage) = run.empty_stage() {
        WaitingOn::StageEmpty { stage: stage.name.clone(), policy: stage.required_by.clone() }
            .block_start(plan, inputs);
    }
    for (index, stage) in run.pipeline.stages.iter().enumerate() {
        let name = &stage.name;
        let own: Vec<&MemberName> =
            members.iter().filter(|member| inputs.stage_of(run, member, None) == index).collect();
        match (name == IMPLICIT_STAGE, own.is_empty()) {
            (true, false) => plan.notes.push(format!(
                "no stage matches {}, so the implicit last stage {name} follows, without steps or approval",
                format::named_clusters(&own)
            )),
            (false, true) if stage.optional => {
                plan.notes.push(format!("optional stage {name} has no clusters and is skipped"));
            }
            _ => {}
        }
        let ignored: Vec<&MemberName> = stage.targets.keys().filter(|target| !own.contains(target)).collect();
        if !ignored.is_empty() {
            let names = format::named_clusters(&ignored);
            plan.warnings.push(format!(
                "stage {name} lists {names}, which the rollout does not select or an earlier stage matches"
            ));
        }
    }
}

/// Returns the inputs as they would be if the planned spec were on the hub.
fn with_rollout(inputs: &Inputs, rollout: &Arc<Rollout>) -> Inputs {
    Inputs { desired: DesiredState::Present { rollout: Arc::clone(rollout) }, ..inputs.clone() }
}

/// Groups the members by the content they receive. The group without overrides comes first, even if it is empty.
/// Images and fields are resolved for the members in `variables`.
fn planned_content(
    payload: &crds::Payload,
    members: &[MemberName],
    variables: &[PlannedVariables],
    inputs: &Inputs,
) -> Vec<PlannedContent> {
    let mut base = PlannedContent::default();
    match &payload.content {
        Content::Images(workload) => base.images.clone_from(&workload.images),
        Content::Manifests(_) => {
            base.variant = payload.variants.first().map(|variant| variant.name.clone()).unwrap_or_default();
            base.objects = planned_objects(payload, &base.variant, &[]);
        }
        Content::Fields(fields) => base.objects.push(planned_fields(&fields.object, &fields.set)),
    }
    let resolved: BTreeSet<&str> = variables.iter().flat_map(|group| &group.members).map(String::as_str).collect();
    let mut groups = vec![base];
    let mut index_by_hash = BTreeMap::new();
    for member in members.iter().filter(|member| inputs.variant_of(payload, member).is_some()) {
        let content = if resolved.contains(member.as_str()) {
            inputs.content_for(payload, member)
        } else {
            MemberContent::unresolved(payload, member, inputs.labels_of(member))
        };
        let index = match index_by_hash.entry(content.hash()) {
            Entry::Occupied(entry) => *entry.get(),
            Entry::Vacant(entry) => *entry.insert(find_or_add(&mut groups, describe_content(payload, content))),
        };
        groups[index].members.push(member.to_string());
    }
    groups
}

/// Returns the index of the group that shows the same as `new`. Two clusters whose manifests differ only in their
/// variables have different hashes, but share a group.
fn find_or_add(groups: &mut Vec<PlannedContent>, new: PlannedContent) -> usize {
    let is_same =
        |old: &PlannedContent| old.images == new.images && old.objects == new.objects && old.variant == new.variant;
    if let Some(index) = groups.iter().position(is_same) {
        return index;
    }
    groups.push(new);
    groups.len() - 1
}

fn describe_content(payload: &crds::Payload, content: MemberContent) -> PlannedContent {
    let mut planned = PlannedContent::default();
    match content {
        MemberContent::Workload(workload) => planned.images = workload.images,
        MemberContent::Manifests(AssignedManifests { fields: Some(fields), .. }) => {
            planned.objects.push(planned_fields(&fields.object, &fields.set));
        }
        MemberContent::Manifests(AssignedManifests { variant, overrides, .. }) => {
            planned.objects = planned_objects(payload, &variant, &overrides);
            planned.variant = variant;
        }
    }
    planned
}

fn planned_fields(object: &ObjectRef, set: &[FieldValue]) -> PlannedObject {
    PlannedObject { object: object.clone(), patches: set.iter().map(ToString::to_string).collect() }
}

fn planned_objects(payload: &crds::Payload, variant: &str, for_member: &[i32]) -> Vec<PlannedObject> {
    let planned = |object: &ObjectRef| {
        let patch = patch_for(&payload.overrides, for_member, object).unwrap_or_default();
        PlannedObject { object: object.clone(), patches: patch.iter().map(ToString::to_string).collect() }
    };
    payload.objects_in(variant).map(planned).collect()
}

/// Returns a warning for each override that matches no member, which usually indicates a wrong selector.
fn unmatched_overrides(payload: &Payload, members: &[MemberName], inputs: &Inputs) -> Vec<String> {
    let is_unmatched =
        |entry: &Override| !members.iter().any(|member| entry.applies_to(member, inputs.labels_of(member)));
    let overrides = payload.content.overrides.iter().enumerate().filter(|(_, entry)| is_unmatched(entry));
    overrides.map(|(index, _)| format!("spec.overrides[{index}] matches no cluster of the rollout")).collect()
}

/// Returns a warning for each label that an override selects by and that some members lack.
fn unlabeled_for_overrides(payload: &Payload, members: &[MemberName], inputs: &Inputs) -> Vec<String> {
    let selectors = payload.content.overrides.iter().map(|entry| &entry.cluster_selector);
    let keys = selectors.flat_map(|selector| {
        // A selector with `Exists` or `DoesNotExist` expects that some clusters lack the label.
        let by_value = selector.match_expressions.iter().filter(|requirement| !requirement.values.is_empty());
        selector.match_labels.keys().chain(by_value.map(|requirement| &requirement.key))
    });
    let warn = |key: &String| {
        let unlabeled: Vec<&MemberName> =
            members.iter().filter(|name| !inputs.labels_of(name).contains_key(key)).collect();
        let names = format::named_clusters(&unlabeled);
        (!unlabeled.is_empty()).then(|| format!("spec.overrides selects by label {key}, which is not set on {names}"))
    };
    keys.filter(|key| *key != crds::MEMBER_LABEL).collect::<BTreeSet<_>>().into_iter().filter_map(warn).collect()
}

/// Returns the reason the rollout could not start, as the status would show it.
fn reason_blocking_start(state: &RolloutState, rollout: &Arc<Rollout>, inputs: &Inputs) -> Option<WaitingOn> {
    let Some(payload) = crate::planning::next_run::payload_to_run(state, rollout) else {
        return Some(WaitingOn::NoPayload);
    };
    // The planned spec does not come from the hub's watch, so it is no evidence of a restore.
    let planned = Inputs { hub_fresh: false, ..with_rollout(inputs, rollout) };
    if let Err(hold @ (WaitingOn::HubRestored { .. } | WaitingOn::StoreRebuilt { .. })) =
        may_follow_spec(state, &planned)
    {
        return Some(hold);
    }
    let inputs = &Inputs { hub_fresh: true, ..planned };
    // A plan shows what remains after a rollback, and after the wait for dependencies that are applied at the same time.
    let mut settled = state.clone();
    hold_for_rolled_back_image(&mut settled, payload);
    settled.runs.retain(|run| run.phase != RunPhase::RollingBack);
    settled.header.prerequisites =
        prerequisites(state, rollout, inputs).map(|one| Prerequisites { not_before: Timestamp::EPOCH, ..one });
    let members = match may_start(NextRun::New(payload), rollout, &settled, inputs) {
        Ok(members) => members,
        Err(hold) => return Some(hold),
    };
    let live = state.live_runs().find(|run| run.revision == payload.revision).cloned();
    let run = live.unwrap_or_else(|| build_run(NextRun::New(payload), rollout, &members, state, inputs));
    check_removal(&run, inputs.now).err().filter(WaitingOn::is_hold)
}

impl Wave {
    /// Returns the members that the step promotes, followed by those that it adds.
    fn updated_members(&self) -> &[MemberName] {
        self.members.get(self.start - self.promoted..self.end).unwrap_or_default()
    }

    /// Returns the shortest duration of the step. A pause of 1m lasts longer if a metric has an `initialDelay` of 5m.
    fn min_seconds(&self, step: &PlannedStep) -> u32 {
        let timers = step.pause_seconds + step.soak_seconds;
        if self.run.pause_seconds() == 0 || self.updated_members().is_empty() {
            return timers;
        }
        let metrics = self.run.gating.gate.iter().flat_map(|gate| &gate.metrics);
        metrics.map(|metric| metric.first_measurement_seconds(0)).fold(timers, u32::max)
    }

    fn planned_step(&self, inputs: &Inputs) -> PlannedStep {
        let Self { run, members, start, end, promoted, pods } = self;
        let number = run.step_number();
        // The run may be at the soak, so `current_step` could miss the pause and the approval of the last step.
        let explicit_step = run.stage_spec().steps.get(number - usize::from(!run.stage_spec().has_approval_before()));
        PlannedStep {
            stage: run.stage_name().to_string(),
            number,
            weight: run.weight().percent(),
            members: *end,
            adds: members.get(*start..*end).unwrap_or_default().iter().map(ToString::to_string).collect(),
            pods: *pods,
            promotes: self.updated_members().iter().take(*promoted).map(ToString::to_string).collect(),
            earliest_start: None,
            max_concurrency: run.stage().concurrency_limit(),
            max_failures: run.stage().failure_limit(),
            max_unreachable: run.unreachable_limit(),
            pause_seconds: explicit_step.map_or(0, |step| step.pause_seconds),
            approval: explicit_step.and_then(|step| step.approval),
            soak_seconds: if number == run.stage_spec().step_count() { run.stage_spec().soak_seconds } else { 0 },
            gate: self.planned_gate(inputs),
        }
    }

    fn planned_gate(&self, inputs: &Inputs) -> Option<PlannedGate> {
        if self.run.pause_seconds() == 0 {
            return None;
        }
        let gate = self.run.gating.gate.as_ref()?;
        let requests = gate_queries::first_requests(&self.run, &self.members, self.end, inputs);
        let variant = self.run.measured_variant(self.members.first(), inputs);
        let series_count = |metric: &Metric| if metric.is_per_member() { self.end } else { 1 };
        let planned_metric = |metric: &Metric| {
            // A duration has no request until there is a baseline.
            let own =
                requests.iter().filter(|request| request.probe().is_some_and(|own| own.metric.name == metric.name));
            PlannedMetric {
                name: metric.name.clone(),
                member: own.clone().find_map(|request| request.probe()?.key.member.as_ref()).map(ToString::to_string),
                queries: own.flat_map(|request| &request.queries).map(|query| query.text.to_string()).collect(),
                condition: describe_criteria(&metric.rule)
                    + if metric.is_implied && metric.rule.is_success_rate() {
                        ", if the workload has requests"
                    } else {
                        ""
                    },
                schedule: describe_schedule(metric, self.run.pause_seconds()),
            }
        };
        let alerts = gate.alerts.iter().map(planned_alerts);
        let series =
            gate.metrics.iter().map(|metric| series_count(metric) * self.run.workloads_of(metric, variant).len()).sum();
        Some(PlannedGate {
            series,
            metrics: gate.metrics.iter().map(Arc::as_ref).map(planned_metric).chain(alerts).collect(),
        })
    }
}

fn planned_alerts(rule: &AlertRule) -> PlannedMetric {
    let labels: Vec<String> = rule.labels.iter().map(|(key, value)| format!("{key}=\"{value}\"")).collect();
    PlannedMetric {
        name: "alerts".to_owned(),
        member: None,
        queries: Vec::new(),
        condition: format!("no alert with {} is firing", format::list(&labels)),
        schedule: "during the whole run".to_owned(),
    }
}

/// Describes where and how often a metric is measured in a pause of this length.
fn describe_schedule(metric: &Metric, pause_seconds: u32) -> String {
    let source =
        metric.source.name.as_ref().map_or_else(|| "in each cluster".to_owned(), |name| format!("source \"{name}\""));
    let delay = match metric.schedule.initial_delay_seconds {
        0 => String::new(),
        seconds => format!(", after {}", format::duration(seconds.into())),
    };
    if metric.rule.runs_once() {
        return format!("{source}{delay}, once");
    }
    let interval = format::duration(metric.schedule.interval_seconds.into());
    let count = metric.required_measurements(pause_seconds);
    format!("{source}{delay}, every {interval}, {count} required")
}

/// Describes the pass criteria of a rule.
fn describe_criteria(rule: &Rule) -> String {
    match rule {
        _ if rule.ignores_server_errors() => "client errors and traffic as before the update".to_owned(),
        Rule::SuccessRate { minimum, min_requests, .. } => {
            format!("success rate at least {minimum} over at least {min_requests} requests")
        }
        Rule::Duration { .. } => {
            format!("mean duration at most {}x the baseline, if there is one", rule.max_slowdown().unwrap_or_default())
        }
        Rule::Values { condition, .. } => condition.as_str().to_owned(),
        Rule::Check { check } => check.spec().criteria().to_owned(),
    }
}

/// Returns notes about missing pauses, canaries and metrics, and about what would delay the run.
fn plan_notes(rollout: &Rollout, members: &[MemberName], waves: &[Wave], inputs: &Inputs) -> Vec<String> {
    let mut notes = Vec::new();
    if rollout.paused {
        notes.push(
            "the rollout is paused: it plans and observes, but updates no cluster until it is resumed".to_owned(),
        );
    }
    for wave in waves.iter().filter(|wave| wave.end > 0) {
        let number = wave.run.step_number();
        let steps = wave.run.stage_spec().step_count();
        let stage = format::in_stage(wave.run.stage_name());
        let label = if number == steps { "soak" } else { "pause" };
        if wave.run.pause_seconds() == 0 {
            notes.push(format!("step {number}{stage} has no {label}: it waits only for health, not for metrics"));
        }
        if wave.start == wave.end && wave.promoted == 0 {
            notes.push(format!("step {number}{stage} adds no clusters"));
        }
    }
    if waves.iter().find(|wave| wave.end > 0).is_some_and(|first| first.end == members.len() && first.pods.is_none()) {
        notes.push("the first step updates all clusters at once, so there is no canary".to_owned());
    }
    let has_gate = waves.iter().any(|wave| wave.run.gating.gate.is_some());
    if let Some(note) = rollout.describe_health_only() {
        notes.push(note.to_owned());
    } else if missing_source(rollout, &inputs.gates).is_none() {
        notes.extend(describe_unmeasured(waves, inputs));
    }
    if has_gate && rollout.hooks.runs_any() && rollout.failures.retry == crds::ClusterRetry::Once {
        notes.push(
            "the manifests have hooks, so a failed success rate on any cluster rejects the revision without a retry"
                .to_owned(),
        );
    }
    notes.extend(unavailable_member_notes(members, waves, inputs));
    notes
}

/// Says what keeps the default gate from being measured in any of the steps.
fn describe_unmeasured(waves: &[Wave], inputs: &Inputs) -> Option<String> {
    let lacks_source = |run: &Run| run.pause_seconds() > 0 && run.gating.gate.is_none() && !run.is_timer_only();
    if waves.iter().any(|wave| lacks_source(&wave.run)) {
        let effect = match inputs.gates.when_unconfigured {
            GateMode::Hold => "the run goes on hold at the end of its first pause (gates.whenUnconfigured: Hold)",
            GateMode::TimerOnly => "pauses end on their timer (gates.whenUnconfigured: TimerOnly)",
        };
        return Some(format!("no Prometheus source is configured: {effect}"));
    }
    let gap = waves.iter().find_map(|wave| wave.run.describe_missing_default_gate(wave.run.stage_index))?;
    Some(format!("not measured: {gap}"))
}

/// Returns notes about members that cannot currently be updated.
fn unavailable_member_notes(members: &[MemberName], waves: &[Wave], inputs: &Inputs) -> Vec<String> {
    let (cordoned, others): (Vec<&MemberName>, Vec<&MemberName>) =
        members.iter().partition(|name| inputs.is_cordoned(name));
    let unreachable: Vec<&MemberName> = others.iter().copied().filter(|name| inputs.is_unreachable(name)).collect();
    let allowed = waves.last().map_or(0, |wave| wave.run.unreachable_limit());
    let mut notes = Vec::new();
    if !cordoned.is_empty() {
        let is_blocked =
            |wave: &Wave| wave.end > 0 && wave.members.iter().take(wave.end).all(|name| inputs.is_cordoned(name));
        let hold_suffix =
            if waves.iter().any(is_blocked) { "; a step has no other cluster, so the run will go on hold" } else { "" };
        notes.push(format!("cordoned, so their update is deferred: {}{hold_suffix}", format::list(&cordoned)));
    }
    if !unreachable.is_empty() {
        let hold_suffix = if unreachable.len() > allowed { ", so the run will go on hold" } else { "" };
        let names = format::list(&unreachable);
        notes.push(format!(
            "currently unreachable: {names}; maxUnreachable allows {allowed} in the last step{hold_suffix}"
        ));
    }
    let blocked =
        others.iter().filter_map(|name| Some(format!("cluster {name} is blocked: {}", inputs.problem(name)?)));
    notes.extend(blocked.take(format::MAX_PROBLEMS));
    notes
}
